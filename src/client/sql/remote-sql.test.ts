import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { Sql } from "../../database/sql-api.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { POOLED_PARAMETER } from "../../wire/pg-startup.ts";
import { CANCEL_MS } from "./pg-session.ts";
import { remoteSqlSessions } from "./remote-sql.ts";
import { openSql } from "./sql.ts";

function message(type: string, body: string): Buffer {
  const bytes = Buffer.from(`${type}\0\0\0\0${body}`);
  bytes.writeInt32BE(bytes.length - 1, 1);
  return bytes;
}

const READY = message("Z", "I");

interface FakeNode {
  readonly url: string;
  readonly sockets: readonly Socket[];
  onSuspendedInput?: () => void;
  isCutOff?: boolean;
}

/** BEGIN and ROLLBACK need no other node. */
function withoutQuorum(request: Buffer): Buffer {
  if (request.includes("BEGIN")) return Buffer.concat([message("C", "BEGIN\0"), message("Z", "T")]);
  if (request.includes("ROLLBACK")) return Buffer.concat([message("C", "ROLLBACK\0"), READY]);
  const status = request.includes("in a transaction") ? "E" : "I";
  return Buffer.concat([message("E", "SERROR\0C57P03\0Mno majority\0\0"), message("Z", status)]);
}

/** Accepts every login, and completes every statement with its own name as the command tag. */
async function fakeNode(name: string) {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket);
    socket.on("error", () => undefined);
    socket.on("data", (bytes: Buffer) => {
      if (node.onSuspendedInput !== undefined) return node.onSuspendedInput();
      const isLogin = bytes[0] === 0;
      if (node.isCutOff === true && !isLogin) return void socket.write(withoutQuorum(bytes));
      socket.write(Buffer.concat([isLogin ? message("R", "\0\0\0\0") : message("C", `${name}\0`), READY]));
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  const node: FakeNode = {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    sockets,
  };
  return node;
}

function sqlAt(...nodes: readonly { readonly url: string }[]): Sql {
  const sessions = remoteSqlSessions(nodes.map(({ url }) => url));
  onTestFinished(() => sessions.end());
  return openSql(sessions, { clock: new NodeClock(), random: new NodeRandom() });
}

const nodeOf = async (sql: Sql): Promise<string> => (await sql.query("select", [], { timeoutMs: 4_000 })).command;

describe.each<[string, (sql: Sql, signal: AbortSignal) => Promise<unknown>]>([
  ["a statement", (sql, signal) => sql.query("select", [], { signal })],
  ["a transaction", (sql, signal) => sql.transaction(nodeOf, { signal })],
])("after %s was cancelled without a response", (_, call) => {
  test.each([0, 3])("the next call uses another node, with %i idle connections", async (idle) => {
    const [a, b] = [await fakeNode("A"), await fakeNode("B")];
    const sql = sqlAt(a, b);
    await Promise.all(Array.from({ length: idle }, () => nodeOf(sql)));
    const stop = new AbortController();
    a.onSuspendedInput = () => stop.abort();
    await expect(call(sql, stop.signal)).rejects.toMatchObject({ code: "ABORTED" });
    expect(await nodeOf(sql)).toBe("B");
  });

  test("the idle connections to the only node stay in use", async () => {
    const a = await fakeNode("A");
    const sql = sqlAt(a);
    await Promise.all([nodeOf(sql), nodeOf(sql)]);
    const stop = new AbortController();
    a.onSuspendedInput = () => stop.abort();
    await expect(call(sql, stop.signal)).rejects.toMatchObject({ code: "ABORTED" });
    delete a.onSuspendedInput;
    expect(await nodeOf(sql)).toBe("A");
    expect(a.sockets.length).toBeLessThanOrEqual(3); // the third carries the cancel request
  });
});

describe.each<[string, (sql: Sql) => Promise<unknown>]>([
  ["a statement", nodeOf],
  ["a transaction", (sql) => sql.transaction((tx) => tx.query("select 'in a transaction'", []))],
])("after %s failed because its node has no quorum", (_, call) => {
  test("the next call uses another node", async () => {
    const [a, b] = [await fakeNode("A"), await fakeNode("B")];
    const sql = sqlAt(a, b);
    await Promise.all([nodeOf(sql), nodeOf(sql), nodeOf(sql)]);
    a.isCutOff = true;
    await expect(call(sql)).rejects.toMatchObject({ sqlState: "57P03" });
    expect(await nodeOf(sql)).toBe("B");
    [a.isCutOff, b.isCutOff] = [false, true];
    await expect(call(sql)).rejects.toMatchObject({ sqlState: "57P03" });
    expect(await nodeOf(sql)).toBe("A");
  });

  test("the connection to the only node stays in use", async () => {
    const a = await fakeNode("A");
    const sql = sqlAt(a);
    a.isCutOff = true;
    await expect(call(sql)).rejects.toMatchObject({ sqlState: "57P03" });
    a.isCutOff = false;
    expect(await nodeOf(sql)).toBe("A");
    expect(a.sockets).toHaveLength(1);
  });
});

test.each(["ROLLBACK", "DISCARD ALL"])("a connection is closed if the pool's %s gets no response", async (reset) => {
  const a = await fakeNode("A");
  const sessions = remoteSqlSessions([a.url]);
  const session = await sessions.open();
  const [socket] = a.sockets as [Socket];
  const state = reset === "ROLLBACK" ? [message("Z", "T")] : [message("S", `${POOLED_PARAMETER}\0on\0`), READY];
  a.onSuspendedInput = () => socket.write(Buffer.concat(state));
  await sessions.run({ session, text: "select", parameters: undefined });
  a.onSuspendedInput = () => undefined;
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  onTestFinished(() => void vi.useRealTimers());
  const released = sessions.close(session);
  expect(String(await once(socket, "data"))).toContain(reset);
  expect(vi.getTimerCount()).toBe(1);
  const closed = new Promise((resolve) => socket.on("close", resolve));
  await vi.advanceTimersByTimeAsync(2 * CANCEL_MS);
  await Promise.all([released, closed]);
});

test("a NUL in the text fails as on an embedded node, and nothing of the text is sent", async () => {
  const node = await fakeNode("ONE");
  await expect(sqlAt(node).query("delete from t\0 where id = 1")).rejects.toMatchObject({ code: "22021" });
});
