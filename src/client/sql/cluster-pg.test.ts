/** `connect().pgConfig()` against scripted nodes. `test/e2e/package/frameworks.test.ts` kills a real one. */
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import pg from "pg";
import { expect, onTestFinished, test, vi } from "vitest";
import { PROBE_AFTER_MS, PROBE_TIMEOUT_MS } from "../http/hang-probe.ts";
import { ClusterPg } from "./cluster-pg.ts";
import { resolveLogin } from "./remote-sql.ts";

function message(type: string, body: string): Buffer {
  const bytes = Buffer.from(`${type}\0\0\0\0${body}`);
  bytes.writeInt32BE(bytes.length - 1, 1);
  return bytes;
}

const READY = message("Z", "I");
const error = (severity: string, code: string): Buffer => message("E", `S${severity}\0C${code}\0Mno\0\0`);

/** Completes every statement with its own name as the command tag. */
async function fakeNode(name: string) {
  const node = { url: "", state: "up", startups: [] as string[], statements: 0, sockets: [] as Socket[] };
  const server = createServer((socket) => {
    node.sockets.push(socket.on("error", () => undefined));
    socket.on("data", (request: Buffer) => {
      if (request[0] === 0) node.startups.push(request.toString());
      else if (request.toString().startsWith("Q")) node.statements++;
      else return;
      if (node.state === "hung") return;
      if (request[0] !== 0) {
        socket.write(
          Buffer.concat([node.state === "cut off" ? error("ERROR", "57P03") : message("C", `${name}\0`), READY]),
        );
      } else if (node.state === "up") socket.write(Buffer.concat([message("R", "\0\0\0\0"), READY]));
      else socket.end(error("FATAL", node.state === "denying" ? "28000" : "57P03"));
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  node.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const kill = (): void => {
    server.close();
    for (const socket of node.sockets) socket.destroy();
  };
  onTestFinished(kill);
  return Object.assign(node, { kill });
}

async function rig() {
  const [a, b] = await Promise.all([fakeNode("A"), fakeNode("B")]);
  const cluster = new ClusterPg([a.url, b.url], resolveLogin({}, { token: "secret" }));
  const pool = new pg.Pool(cluster.config());
  onTestFinished(() => pool.end());
  return { a, b, cluster, pool, ask: async () => (await pool.query("select")).command };
}

test("pg-failover/no-crash: idle connections of a dead node leave the pool, with or without a last error", async () => {
  const { a, b, pool, ask } = await rig();
  expect(await Promise.all([ask(), ask()])).toEqual(["A", "A"]);
  a.sockets[0]?.end(error("FATAL", "57P01"));
  await vi.waitFor(() => expect(pool.totalCount).toBe(1));
  const reported = once(pool, "error");
  a.kill();
  expect(await reported).toMatchObject([{ code: "08006" }, {}]);
  expect(await ask()).toBe("B");
  expect(b.startups[0]).toContain("althing_token\0secret\0\0");
  b.kill();
  await vi.waitFor(() => expect(pool.totalCount).toBe(0));
  await expect(ask()).rejects.toMatchObject({ code: "UNREACHABLE" });
});

test("all connections leave a node without a quorum, and a login skips it", async () => {
  const { a, b, ask } = await rig();
  await Promise.all([ask(), ask()]);
  a.state = "cut off";
  await expect(ask()).rejects.toMatchObject({ code: "57P03" });
  expect(await Promise.all([ask(), ask()])).toEqual(["B", "B"]);
  const other = await rig();
  other.a.state = "cut off";
  expect([await other.ask(), a.statements, b.statements]).toEqual(["B", 3, 2]);
});

test("cluster-pg/named-user: the token is not sent for another user", async () => {
  const { a, cluster } = await rig();
  const client = new pg.Client({ ...cluster.config(), user: "tenant" });
  await client.connect();
  await client.end();
  expect(a.startups).toEqual([expect.not.stringContaining("secret")]);
});

test("a rejected login is final, and a closed client opens no connection", async () => {
  const { a, b, cluster, ask } = await rig();
  a.state = "denying";
  await expect(ask()).rejects.toMatchObject({ code: "28000" });
  cluster.close();
  await expect(ask()).rejects.toMatchObject({ code: "CLOSED" });
  expect(b.startups).toEqual([]);
});

test("pg-failover/never-resends: a statement on a hung node fails, and the next one goes elsewhere", async () => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] });
  onTestFinished(() => void vi.useRealTimers());
  const { a, b, ask } = await rig();
  await Promise.all([ask(), ask()]);
  a.state = "hung";
  const lost = ask().catch((thrown: unknown) => thrown);
  while (a.statements < 3) await new Promise(setImmediate);
  await vi.advanceTimersByTimeAsync(PROBE_AFTER_MS + PROBE_TIMEOUT_MS);
  expect(await lost).toMatchObject({ code: "08006" });
  expect([await ask(), b.statements]).toEqual(["B", 1]);
});
