/** One user, or a client without credentials, takes all that it can of a resource, and others are still served. */
// @slow
import { connect, type Socket } from "node:net";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { defaultLimits } from "../config/limits.ts";
import { API_PREFIX } from "../database/remote/api-path.ts";
import { type Account, SecuredNode } from "./testing/secured-node.ts";

const MB = 1_000_000;
const sockets: Socket[] = [];
let node: SecuredNode;
let greedy: Account;
let modest: Account;

beforeAll(async () => {
  const limits = { pendingBytesMax: 8 * MB, unreadBytesMax: 16 * MB, openTransactionsMax: 18, etcdIndexBytesMax: MB };
  node = await SecuredNode.open({}, { ...defaultLimits, ...limits });
  const grants = ["read,write keyspace:*", "read,write etcd:*"];
  [greedy, modest] = [await node.addUser("greedy", ...grants), await node.addUser("modest", ...grants)];
});
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy();
});
afterAll(() => node.close());

/** Sends a request whose body may be shorter than `length`, and reads nothing. */
function send(token: string, path: string, body: string, length = body.length): Socket {
  const socket = connect(Number(new URL(node.endpoint).port), "127.0.0.1").on("error", () => undefined);
  const credentials = token === "" ? "" : `authorization: Bearer ${token}\r\n`;
  socket.write(`POST ${path} HTTP/1.1\r\nhost: localhost\r\n${credentials}content-length: ${length}\r\n\r\n${body}`);
  sockets.push(socket);
  return socket;
}

async function metric(name: "used" | "refusals_total", resource: string): Promise<number> {
  const text = await (await node.fetch(node.root, "/metrics")).text();
  return Number(new RegExp(`^althing_resource_${name}{resource="${resource}"} (.*)$`, "m").exec(text)?.[1]);
}

const poll = (name: "used" | "refusals_total", resource: string) =>
  expect.poll(() => metric(name, resource), { timeout: 30_000 });

const run = (who: Account, statements: readonly object[]) => node.post(who, "transactions/run", { statements });

test.each(["a client without credentials", "a user"])("unfinished requests of %s", async (who) => {
  const token = who === "a user" ? greedy.token : "";
  const refused = await metric("refusals_total", "pending_request_bytes");
  for (let i = 0; i < 20; i++) send(token, "/v3/kv/put", " ".repeat(MB / 2), MB);
  await poll("refusals_total", "pending_request_bytes").toBeGreaterThanOrEqual(refused + 6);
  const put = { key: btoa("k"), value: btoa("v".repeat(token === "" ? MB : MB / 2)) };
  await expect.poll(() => node.post(modest, "/v3/kv/put", put)).toMatchObject({ status: 200 });
  for (const socket of sockets) socket.destroy();
  await poll("used", "pending_request_bytes").toBe(0);
});

test("unread responses", async () => {
  const key = { text: "large" };
  await run(modest, [{ type: "put", key, value: { text: "v".repeat(MB) } }]);
  const gets = Array.from({ length: 10 }, () => ({ type: "get", key }));
  for (let i = 0; i < 8; i++) send(greedy.token, `${API_PREFIX}transactions/run`, JSON.stringify({ statements: gets }));
  await poll("refusals_total", "unread_response_bytes").toBe(6);
  expect(await metric("used", "unread_response_bytes")).toBeLessThan(30 * MB);
  const message = expect.stringMatching(/user greedy holds \d+ bytes of unread responses.*limits\.unreadBytesMax/);
  const write = { type: "put", key: { text: "refused" }, value: { text: "v" } };
  expect(await run(greedy, [write, ...gets])).toMatchObject({ status: 429, json: { error: { message } } });
  expect(JSON.stringify(await run(greedy, [{ type: "get", key: write.key }]))).toMatch(/^\{"status":200.*null/);
  expect(await run(modest, gets.slice(0, 1))).toMatchObject({ status: 200 });
  for (const socket of sockets) socket.destroy();
  await poll("used", "unread_response_bytes").toBe(0);
});

test("open transactions", async () => {
  const statuses: number[] = [];
  for (let i = 0; i < 18; i++) statuses.push((await node.post(greedy, "transactions/begin", {})).status);
  expect(statuses.indexOf(429)).toBe(16);
  expect(await node.post(modest, "transactions/begin", {})).toMatchObject({ status: 200 });
  expect(await metric("used", "open_transactions")).toBe(17);
});

test("index-quota/rationed: the keys of a user who may write only some", async () => {
  const put = (who: Account, key: string) => node.post(who, "/v3/kv/put", { key: btoa(key) });
  const [a, b] = [await node.addUser("a", "write etcd:a/*"), await node.addUser("b", "write etcd:b/*")];
  let stored = 0;
  while ((await put(a, `a/${stored}`.padEnd(50_000))).status === 200) stored++;
  expect(stored).toBe(18);
  const detail = expect.stringContaining("limits.etcdIndexBytesMax");
  const txn = { success: [{ requestPut: { key: btoa("a/".padEnd(50_000)) } }] };
  expect(await node.post(a, "/v3/kv/txn", txn)).toMatchObject({ status: 429, json: { detail } });
  expect(await put(b, "b/key")).toMatchObject({ status: 200 });
  expect((await node.post(node.root, "/v3/maintenance/alarm", {})).json).toEqual({});
});
