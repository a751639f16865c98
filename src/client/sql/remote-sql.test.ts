import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import { NodeClock } from "../../host/node-clock.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { remoteSqlSessions } from "./remote-sql.ts";
import type { Sql } from "../../database/sql-api.ts";
import { openSql } from "./sql.ts";

function message(type: string, body: string): Buffer {
  const bytes = Buffer.from(`${type}\0\0\0\0${body}`);
  bytes.writeInt32BE(bytes.length - 1, 1);
  return bytes;
}

const READY = message("Z", "I");

/** Accepts every login, and completes every statement with its own name as the command tag. */
async function fakeNode(name: string) {
  const sockets: Socket[] = [];
  const server = createServer((socket) => {
    sockets.push(socket);
    socket.on("error", () => undefined);
    socket.on("data", (bytes: Buffer) => {
      if (node.onSuspendedInput !== undefined) return node.onSuspendedInput();
      const isLogin = bytes[0] === 0;
      socket.write(Buffer.concat([isLogin ? message("R", "\0\0\0\0") : message("C", `${name}\0`), READY]));
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  const node: { readonly url: string; readonly sockets: readonly Socket[]; onSuspendedInput?: () => void } = {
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
