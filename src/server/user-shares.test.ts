/** One user, or a client without credentials, takes all that it can of a resource, and others are still served. */
// @slow

import { connect, type Socket } from "node:net";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { openHttpFiles } from "../client/http-files.ts";
import { defaultLimits } from "../config/limits.ts";
import { API_PREFIX } from "../database/remote/api-path.ts";
import { UPLOAD_BYTES_MAX } from "../protocols/client-budget.ts";
import { type Account, SecuredNode } from "./testing/secured-node.ts";

const MB = 1_000_000;
const sockets: Socket[] = [];
let node: SecuredNode;
let greedy: Account;
let modest: Account;

beforeAll(async () => {
  const limits = {
    pendingBytesMax: 8 * MB,
    unreadBytesMax: 16 * MB,
    openTransactionsMax: 18,
    etcdIndexBytesMax: MB,
    memoryBytesMax: 64 * MB,
  };
  node = await SecuredNode.open({}, { ...defaultLimits, ...limits });
  const grants = ["read,write keyspace:*", "read,write etcd:*", "read,write,manage bucket:*"];
  [greedy, modest] = [await node.addUser("greedy", ...grants), await node.addUser("modest", ...grants)];
});
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy();
});
afterAll(() => node.close());

/** Sends a request whose body may be shorter than `length`, and reads nothing. */
function send(token: string, path: string, body: string, length = body.length, method = "POST"): Socket {
  const socket = connect(Number(new URL(node.endpoint).port), "127.0.0.1").on("error", () => undefined);
  const credentials = token === "" ? "" : `authorization: Bearer ${token}\r\n`;
  socket.write(
    `${method} ${path} HTTP/1.1\r\nhost: localhost\r\n${credentials}content-length: ${length}\r\n\r\n${body}`,
  );
  sockets.push(socket);
  return socket;
}

async function metric(name: "used" | "rejections_total", resource: string): Promise<number> {
  const text = await (await node.fetch(node.root, "/metrics")).text();
  return Number(new RegExp(`^althing_resource_${name}{resource="${resource}"} (.*)$`, "m").exec(text)?.[1]);
}

const poll = (name: "used" | "rejections_total", resource: string) =>
  expect.poll(() => metric(name, resource), { timeout: 30_000 });

const run = (who: Account, statements: readonly object[]) => node.post(who, "transactions/run", { statements });

test.each(["a client without credentials", "a user"])("unfinished requests of %s", async (who) => {
  const token = who === "a user" ? greedy.token : "";
  const rejected = await metric("rejections_total", "pending_request_bytes");
  for (let i = 0; i < 20; i++) send(token, "/v3/kv/put", " ".repeat(MB / 2), MB);
  await poll("rejections_total", "pending_request_bytes").toBeGreaterThanOrEqual(rejected + 6);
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
  await poll("rejections_total", "unread_response_bytes").toBe(6);
  expect(await metric("used", "unread_response_bytes")).toBeLessThan(30 * MB);
  const message = expect.stringMatching(/user greedy holds \d+ bytes of unread responses.*limits\.unreadBytesMax/);
  const write = { type: "put", key: { text: "rejected" }, value: { text: "v" } };
  expect(await run(greedy, [write, ...gets])).toMatchObject({ status: 429, json: { error: { message } } });
  expect(JSON.stringify(await run(greedy, [{ type: "get", key: write.key }]))).toMatch(/^\{"status":200.*null/);
  expect(await run(modest, gets.slice(0, 1))).toMatchObject({ status: 200 });
  for (const socket of sockets) socket.destroy();
  await poll("used", "unread_response_bytes").toBe(0);
});

test("stalled uploads and downloads", async () => {
  const files = openHttpFiles([node.endpoint], { token: node.root.token });
  await files.createBucket("public").finally(() => files.close());
  const path = `${API_PREFIX}files/public/large`;
  expect((await node.fetch(modest, path, { method: "PUT", body: new Uint8Array(20 * MB) })).status).toBe(200);
  for (let i = 0; i < 2; i++) send(greedy.token, path, "", 20 * MB, "PUT");
  await poll("used", "file_transfer_bytes").toBe(2 * UPLOAD_BYTES_MAX);
  for (let i = 0; i < 8; i++) send(greedy.token, path, "", 0, "GET");
  await poll("rejections_total", "file_transfer_bytes").toBe(5);
  expect((await (await node.fetch(modest, path)).bytes()).length).toBe(20 * MB);
  for (const socket of sockets) socket.destroy();
  await poll("used", "file_transfer_bytes").toBe(0);
});

test("requests that wait for a lock", async () => {
  const lock = { type: "get", key: { text: "locked" }, lock: "update" };
  const { handle } = (await node.post(modest, "transactions/begin", { idleMs: 60_000 })).json;
  await node.post(modest, `transactions/${String(handle)}/run`, { statements: [lock] });
  const body = JSON.stringify({ statements: [lock] }).padEnd(3 * MB);
  for (let i = 1; i <= 3; i++) {
    send(greedy.token, `${API_PREFIX}transactions/run`, body);
    await poll("used", "running_request_bytes").toBe(i * body.length);
  }
  const put = { type: "put", key: { text: "other" }, value: { text: "v".repeat(MB) } };
  expect([(await run(greedy, [put])).status, (await run(modest, [put])).status]).toEqual([429, 200]);
  await node.post(modest, `transactions/${String(handle)}/rollback`, {});
  await poll("used", "running_request_bytes").toBe(0);
});

test("open-txn/charged-memory: the writes of open transactions", async () => {
  const put = { type: "put", key: { text: "held" }, value: { text: "v".repeat(MB) } };
  const open: string[] = [];
  const write = async (who: Account): Promise<number> => {
    const path = `transactions/${String((await node.post(who, "transactions/begin", {})).json["handle"])}`;
    open.push(path);
    return (await node.post(who, `${path}/run`, { statements: [put, put] })).status;
  };
  while ((await write(greedy)) === 200);
  expect(open.length).toBeLessThan(16);
  await poll("used", "running_request_bytes").toBeGreaterThan((open.length - 1) * 2 * MB);
  for (const path of open.splice(0)) await node.post(greedy, `${path}/rollback`, {});
  await poll("used", "running_request_bytes").toBe(0);
  expect(await write(greedy)).toBe(200);
  await node.post(greedy, `${open[0]}/commit`, {});
  await poll("used", "running_request_bytes").toBe(0);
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
