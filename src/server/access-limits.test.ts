/** No permission can be widened, and a revoked one ends what has used it. On a complete node in memory. */
// @slow
import { createHmac, hash } from "node:crypto";
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { GetObjectCommand, S3Client } from "@aws-sdk/client-s3";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { RequestSigner } from "../client/request-signer.ts";
import { defaultLimits } from "../config/limits.ts";
import { LeaseService } from "../coordination/lease-service.ts";
import { TxnRequest } from "../coordination/messages.ts";
import { encodeKey, encodeSpan } from "../database/database-key.ts";
import { API_PREFIX } from "../database/remote/api-path.ts";
import { CALL_KEYS_MAX, type CallAction, decodeCallResponse, encodeCall } from "../database/remote/call-wire.ts";
import { SQL_ROWS } from "../database/reserved-rows.ts";
import { frame, GrpcClient } from "../protocols/testing/grpc-client.ts";
import { type Account, PASSWORD, permissionsOf, SecuredNode } from "./testing/secured-node.ts";

let node: SecuredNode;
let count = 0;
const addUser = (...grants: readonly string[]): Promise<Account> => node.addUser(`user-${count++}`, ...grants);
const statusOf = async (who: Account, path: string, body: object): Promise<number> =>
  (await node.post(who, path, body)).status;

beforeAll(async () => {
  node = await SecuredNode.open();
  await node.administer("/v3/kv/put", { key: btoa("secret"), value: btoa("canary") });
});
afterAll(() => node.close());

/** Opens a stream of the JSON gateway. Each call of the result returns the next line, or undefined at the end. */
async function openStream(who: Account, path: string, ...requests: object[]): Promise<() => Promise<unknown>> {
  const body = requests.map((one) => JSON.stringify(one)).join("\n");
  const reader = (await node.fetch(who, path, { method: "POST", body })).body
    ?.pipeThrough(new TextDecoderStream())
    .getReader();
  let text = "";
  return async () => {
    while (!text.includes("\n")) {
      const part = await reader?.read();
      if (part?.done !== false) return undefined;
      text += part.value;
    }
    const [line = "", ...rest] = text.split("\n");
    text = rest.join("\n");
    return JSON.parse(line) as unknown;
  };
}

/** Sends the head of a request, and waits for 100 Continue. The result sends the body and returns the status. */
async function withholdBody(
  { method, path, headers }: { readonly method: string; readonly path: string; readonly headers: object },
  body: string,
): Promise<() => Promise<number | undefined>> {
  const all = { ...headers, expect: "100-continue", "content-length": Buffer.byteLength(body) };
  const held = request(node.endpoint + path, { method, headers: all, agent: false });
  const responded = new Promise<IncomingMessage | undefined>((resolve) => {
    held.on("response", resolve).on("error", () => resolve(undefined));
  });
  held.flushHeaders();
  await once(held, "continue");
  return async () => {
    held.end(body);
    return (await responded)?.resume().statusCode;
  };
}

describe("a request whose body arrives after a revocation", () => {
  const withhold = ({ token }: Account, path: string, body: object) =>
    withholdBody(
      { method: "POST", path: API_PREFIX + path, headers: { authorization: `Bearer ${token}` } },
      JSON.stringify(body),
    );

  test("creates no administrator", async () => {
    const anna = await addUser("users cluster");
    const finish = await withhold(anna, "users", { name: "backdoor", admin: true, password: PASSWORD });
    await node.revoke(anna, "users cluster");
    expect([await finish(), node.users.user("backdoor")]).toEqual([403, undefined]);
  });

  test("does not replace the password whose change has ended its login", async () => {
    const { name } = await addUser();
    const token = String((await node.post({ name, token: "" }, "login", { name, password: PASSWORD })).json["token"]);
    const finish = await withhold({ name, token }, `users/${name}/password`, { password: "stolen" });
    await node.users.setPassword(name, "another");
    expect(await finish()).toBe(401);
  });
});

describe("etcd", () => {
  const [own, secret] = [{ key: btoa("a/1") }, { key: btoa("secret") }];

  test("etcd-access/whole-txn: comparisons, the branch that is not taken, and nested transactions", async () => {
    const anna = await addUser("all etcd:a/*");
    const denied = [
      { compare: [{ ...secret, target: "VALUE", value: btoa("canary") }] },
      { compare: [{ ...own, range_end: btoa("\0"), target: "VERSION", version: 0 }] },
      { failure: [{ request_range: secret }] },
      { success: [{ request_txn: { failure: [{ request_delete_range: secret }] } }] },
      { success: [{ request_put: own }, { request_range: { ...own, range_end: btoa("b") } }] },
    ];
    for (const txn of denied) expect(await statusOf(anna, "/v3/kv/txn", txn), JSON.stringify(txn)).toBe(403);
    expect((await node.post(anna, "/v3/kv/range", own)).json["kvs"]).toBeUndefined();
    expect(
      await statusOf(anna, "/v3/kv/txn", { success: [{ request_range: { ...own, range_end: btoa("a0") } }] }),
    ).toBe(200);
  });

  test("etcd-access/previous-values: a writer cannot read through prev_kv or an election", async () => {
    const anna = await addUser("write etcd:secret", "all etcd:a/*");
    expect(await statusOf(anna, "/v3/kv/put", { ...secret, ignore_value: true, prev_kv: true })).toBe(403);
    expect(await statusOf(anna, "/v3/kv/deleterange", { ...secret, prev_kv: true })).toBe(403);
    expect(await statusOf(anna, "/v3/election/resign", { leader: { name: btoa("a/e"), ...secret, rev: 2 } })).toBe(403);
    expect(await statusOf(anna, "/v3/kv/put", { ...secret, ignore_value: true })).toBe(200);
  });

  test("etcd-access/lease-owner: another user can neither use nor list a lease, and its keys stay protected", async () => {
    const [anna, bo] = [await addUser("all etcd:a/*"), await addUser("all etcd:a/*")];
    const { ID } = (await node.post(anna, "/v3/lease/grant", { TTL: 600 })).json;
    expect(await statusOf(anna, "/v3/kv/put", { ...own, lease: ID })).toBe(200);
    for (const path of ["revoke", "timetolive", "keepalive"])
      expect(await statusOf(bo, `/v3/lease/${path}`, { ID }), path).toBe(403);
    expect(await statusOf(bo, "/v3/kv/put", { ...own, lease: ID })).toBe(403);
    expect(await statusOf(bo, "/v3/lock/lock", { name: btoa("a/l"), lease: ID })).toBe(403);
    const leasesOf = async (who: Account): Promise<unknown> =>
      (await node.post(who, "/v3/lease/leases", {})).json["leases"];
    expect([await leasesOf(anna), await leasesOf(bo)]).toEqual([[{ ID }], undefined]);
    await node.administer("/v3/kv/put", { key: btoa("attached"), lease: ID });
    expect(await statusOf(anna, "/v3/lease/timetolive", { ID })).toBe(200);
    expect(await statusOf(anna, "/v3/lease/timetolive", { ID, keys: true })).toBe(403);
    expect(await statusOf(anna, "/v3/lease/revoke", { ID })).toBe(403);
    await node.administer("/v3/kv/deleterange", { key: btoa("attached") });
    expect(await statusOf(anna, "/v3/lease/revoke", { ID })).toBe(200);
  });

  test("etcd-access/lease-owner: nor can it use a lease that is granted after the check of its request", async () => {
    const [anna, bo] = [await addUser("all etcd:a/*"), await addUser("all etcd:a/*")];
    const name = btoa("a/late");
    const { leader } = (await node.post(bo, "/v3/election/campaign", { name })).json as { leader: object };
    const { ID } = (await node.post(anna, "/v3/lease/grant", { TTL: 600 })).json;
    using find = vi.spyOn(LeaseService.prototype, "find").mockReturnValue(undefined);
    const requests = {
      "kv/put": { ...own, lease: ID },
      "kv/txn": { success: [{ request_txn: { success: [{ request_put: { ...own, lease: ID } }] } }] },
      "lock/lock": { name: btoa("a/late-lock"), lease: ID },
      "election/campaign": { name: btoa("a/late-election"), lease: ID },
      "election/proclaim": { leader: { ...leader, lease: ID } },
    };
    for (const [path, body] of Object.entries(requests))
      expect.soft(await statusOf(bo, `/v3/${path}`, body), path).toBe(404);
    expect.soft((await node.post(bo, "/v3/lease/timetolive", { ID })).json["TTL"]).toBe("-1");
    expect.soft((await node.post(bo, "/v3/lease/keepalive", { ID })).json["result"]).not.toHaveProperty("TTL");
    await node.administer("/v3/kv/put", { key: btoa("attached"), lease: ID });
    expect.soft(await statusOf(anna, "/v3/lease/timetolive", { ID, keys: true })).toBe(403);
    find.mockRestore();
    expect(await statusOf(bo, "/v3/election/resign", { leader })).toBe(200);
  });

  test("a watcher needs all of its keys, and is canceled alone when they are revoked", async () => {
    const anna = await addUser("read etcd:w/1", "read etcd:w/2");
    const watchers = [{ key: btoa("w/1") }, { key: btoa("w/2") }, { key: btoa("w/1"), range_end: btoa("w/3") }];
    const next = await openStream(anna, "/v3/watch", ...watchers.map((one) => ({ create_request: one })));
    const denied = { result: { canceled: true, cancel_reason: expect.stringContaining("permission denied") } };
    expect([await next(), await next(), await next()]).toMatchObject([{}, { result: { watch_id: "1" } }, denied]);
    await node.revoke(anna, "read etcd:w/1");
    for (const key of ["w/1", "w/2"]) await node.administer("/v3/kv/put", { key: btoa(key) });
    expect([await next(), await next()]).toMatchObject([
      denied,
      { result: { events: [{ kv: { key: btoa("w/2") } }] } },
    ]);
    await node.users.remove(anna.name);
    expect([await next(), await next()]).toMatchObject([{ error: { grpc_code: 16 } }, undefined]);
  });

  test("etcd-access/revocable: an observer and a waiter for a lock end, and the waiter leaves the queue", async () => {
    const anna = await addUser("all etcd:q/*");
    const name = btoa("q/lock");
    await node.administer("/v3/lock/lock", { name });
    const next = await openStream(anna, "/v3/election/observe", { name });
    await next();
    const waiting = statusOf(anna, "/v3/lock/lock", { name });
    const queued = async (): Promise<unknown> =>
      (await node.administer("/v3/kv/range", { key: name, range_end: btoa("r") }))["count"];
    await expect.poll(queued).toBe("2");
    await node.revoke(anna, "all etcd:q/*");
    expect([await waiting, await next()]).toMatchObject([403, { error: { grpc_code: 7 } }]);
    await expect.poll(queued).toBe("1");
  });

  test("Authenticate returns a token that ends with the password, and accepts a token as the password", async () => {
    const anna = await addUser("read etcd:a/*");
    const logIn = (name: string, password: string) =>
      node.post({ name, token: "" }, "/v3/auth/authenticate", { name, password });
    expect(await logIn("nobody", PASSWORD)).toEqual(await logIn(anna.name, "wrong"));
    expect((await logIn("any", anna.token)).json["token"]).toBe(anna.token);
    const login = { ...anna, token: String((await logIn(anna.name, PASSWORD)).json["token"]) };
    expect(await statusOf(login, "/v3/kv/range", own)).toBe(200);
    await node.users.setPassword(anna.name, "another");
    expect((await node.post(login, "/v3/kv/range", own)).json).toMatchObject({
      message: "etcdserver: invalid auth token",
    });
  });
});

describe("the keyspace", () => {
  const put = (text: string) => ({ type: "put", key: { text }, value: { text: "1" } });
  const stored = (key: string | readonly string[]): Uint8Array => encodeKey("use", key, 100);
  async function send(
    who: Account,
    action: CallAction,
    number = 1,
    handle = crypto.getRandomValues(new Uint8Array(16)),
  ) {
    const body = Buffer.from(
      encodeCall({ handle, number, isRetry: false, options: { level: "serializable" }, action }),
    );
    const response = await node.fetch(who, "calls", { method: "POST", body });
    return response.ok ? decodeCallResponse(new Uint8Array(await response.arrayBuffer())) : response.status;
  }

  test("keyspace-access/every-key: reads, scans, locks, watches and buffered writes", async () => {
    const anna = await addUser("all keyspace:a/*", "read keyspace:r/*");
    const scan = { type: "scan", reverse: false, limit: 1 } as const;
    const own = { type: "read", keys: [stored("a/1")] } as const;
    const denied: readonly CallAction[] = [
      { type: "read", step: { type: "read", keys: [stored("a/1"), stored("b/1")] } },
      { type: "read", step: { ...scan, range: encodeSpan("scan", { prefix: "a" }, 100) } },
      { type: "watch", watcher: 1, keys: [{ key: stored("b/1"), after: 0 as never }] },
      { type: "run", writes: [], step: { type: "read", keys: [stored("r/1")], lock: "update" } },
      { type: "run", writes: [], step: { type: "lock", keys: [stored("r/1")], strength: "update" } },
      { type: "run", writes: [{ key: stored("r/1"), value: undefined }], step: own },
      { type: "commit", writes: [{ key: stored("r/1"), value: undefined }] },
    ];
    for (const [i, action] of denied.entries()) expect(await send(anna, action), `call ${i}`).toBe(403);
    expect(await send(anna, { type: "read", step: own })).toMatchObject({ type: "result" });
    expect(await statusOf(anna, "transactions/run", { statements: [put("a/partial"), put("r/1")] })).toBe(403);
    const { json } = await node.post(anna, "transactions/run", {
      statements: [{ type: "get", key: { text: "a/partial" } }],
    });
    expect(json).toEqual({ results: [{ value: null }] });
  });

  test("keyspace-access/application-rows: the whole keyspace includes no tables, sagas or jobs", async () => {
    const anna = await addUser("all keyspace:*");
    expect(await send(anna, { type: "read", step: { type: "scan", range: SQL_ROWS, reverse: false, limit: 1 } })).toBe(
      403,
    );
    for (const space of ["althing saga", "althing job", "althing history", "fs"])
      expect(
        await send(anna, { type: "commit", writes: [{ key: stored([space, "x"]), value: undefined }] }),
        space,
      ).toBe(403);
  });

  test("open-txn/owned: a handle is useless to others, and to a narrowed token of its user", async () => {
    const [anna, bo] = [await addUser("all keyspace:a/*"), await addUser("all keyspace:a/*")];
    const narrowed = await node.post(anna, "tokens/narrow", { ttlMs: 600_000, permissions: [] });
    const path = `transactions/${String((await node.post(anna, "transactions/begin", {})).json["handle"])}`;
    for (const other of [bo, { ...anna, token: String(narrowed.json["token"]) }])
      expect(await statusOf(other, `${path}/commit`, { statements: [put("a/2")] })).toBe(520); // as for any unknown handle
    expect(await statusOf(anna, `${path}/commit`, { statements: [put("a/2")] })).toBe(200);
    const handle = new Uint8Array(16).fill(7);
    await send(anna, { type: "run", writes: [], step: { type: "read", keys: [stored("a/2")] } }, 1, handle);
    await send(bo, { type: "abort" }, 2, handle);
    expect(await send(anna, { type: "commit", writes: [] }, 2, handle)).toMatchObject({
      outcome: { type: "committed" },
    });
  });

  test("open-txn/owned: a revocation rolls back what was written before it", async () => {
    const anna = await addUser("all keyspace:a/*");
    const handle = new Uint8Array(16).fill(8);
    const writes = [{ key: stored("a/3"), value: Uint8Array.of(1) }];
    await send(anna, { type: "run", writes, step: { type: "read", keys: [stored("a/3")] } }, 1, handle);
    const path = `transactions/${String((await node.post(anna, "transactions/begin", {})).json["handle"])}`;
    expect(
      await statusOf(anna, `${path}/run`, { statements: [put("a/4"), { type: "get", key: { text: "a/5" } }] }),
    ).toBe(200);
    await node.revoke(anna, "write keyspace:a/*");
    expect(await send(anna, { type: "commit", writes: [] }, 2, handle)).toMatchObject({ outcome: { type: "retry" } });
    expect(await statusOf(anna, `${path}/commit`, {})).toBe(404);
  });
});

describe("SQL", () => {
  test("a session ends when a permission that it has used is revoked, or its user is removed", async () => {
    const anna = await addUser("all database:althing");
    const [writer, reader] = [await node.connectSql(anna.name), await node.connectSql(anna.name)];
    await writer.query("create table notes (n int primary key)");
    await writer.query("begin; insert into notes values (1)");
    const [writerEnded, readerEnded] = [once(writer, "error"), once(reader, "error")];
    await node.revoke(anna, "write database:althing");
    expect(await writerEnded).toMatchObject([{ code: "57P01" }]);
    expect((await reader.query("select * from notes")).rows).toEqual([]);
    await expect(reader.query("insert into notes values (1)")).rejects.toMatchObject({ code: "42501" });
    await node.users.remove(anna.name);
    expect(await readerEnded).toMatchObject([{ code: "57P01" }]);
    await expect(node.connectSql(anna.name)).rejects.toMatchObject({ code: "28P01" });
  });

  test("connect alone reads nothing, describes nothing, and signals no other user", async () => {
    const [anna, bo] = [await addUser("connect database:althing"), await addUser("connect,read database:althing")];
    const [client, other] = [await node.connectSql(anna.name), await node.connectSql(bo.name)];
    for (const text of ["select 1", "copy notes to stdout", "listen c", "explain select * from notes"])
      await expect(client.query(text), text).rejects.toMatchObject({ code: "42501" });
    await expect(client.query("select * from none where n = $1", [1])).rejects.toMatchObject({ code: "42501" });
    const { processID } = client as unknown as { readonly processID: number };
    await expect(other.query(`select pg_terminate_backend(${processID})`)).rejects.toMatchObject({ code: "42501" });
    await expect(node.connectSql(anna.name, "none")).rejects.toMatchObject({ code: "42501" });
  });

  test("a narrowed token ends no session of its user on another database", async () => {
    await (await node.connectSql((await addUser("admin")).name)).query("create database other");
    const anna = await addUser("all database:*");
    const permissions = permissionsOf(["all database:althing"]);
    const token = String((await node.post(anna, "tokens/narrow", { ttlMs: 600_000, permissions })).json["token"]);
    const { processID } = (await node.connectSql(anna.name, "other")) as unknown as { readonly processID: number };
    const text = `select pg_terminate_backend(${processID}) as ended`;
    await expect((await node.connectSql({ ...anna, token })).query(text)).rejects.toMatchObject({ code: "42501" });
    expect((await (await node.connectSql(anna)).query(text)).rows).toEqual([{ ended: true }]);
  });

  test("activity/read-only-signals: a read-only token signals only the sessions of such tokens", async () => {
    const anna = await addUser("all database:althing");
    const permissions = permissionsOf(["connect,read database:althing"]);
    const token = String((await node.post(anna, "tokens/narrow", { ttlMs: 600_000, permissions })).json["token"]);
    const [reader, peer, writer] = await Promise.all(
      [{ ...anna, token }, { ...anna, token }, anna].map((it) => node.connectSql(it)),
    );
    const signal = (name: string, target: unknown) =>
      reader?.query(`select pg_${name}_backend(${(target as { readonly processID: number }).processID}) as sent`);
    for (const name of ["cancel", "terminate"]) {
      await expect(signal(name, writer)).rejects.toMatchObject({ code: "42501" });
      expect((await signal(name, peer))?.rows).toEqual([{ sent: true }]);
    }
  });

  test("feed/own-acknowledgements: a read-only token advances only the slots of its user", async () => {
    const [anna, bert] = [await addUser("all database:althing"), await addUser("all database:althing")];
    for (const [name, user] of Object.entries({ own: anna, foreign: bert }))
      await (await node.connectSql(user)).query(`select pg_create_logical_replication_slot('${name}', 'pgoutput')`);
    const permissions = permissionsOf(["connect,read database:althing"]);
    const token = String((await node.post(anna, "tokens/narrow", { ttlMs: 600_000, permissions })).json["token"]);
    const admin = await node.connectSql(await addUser("admin"));
    await admin.query(`alter role "${anna.name}" replication; create publication nothing`);
    const reader = await node.connectSql({ ...anna, token });
    const changes = (verb: string, slot: string): string =>
      `select pg_logical_slot_${verb}_binary_changes('${slot}', null, null,
        'proto_version', '1', 'publication_names', 'nothing')`;
    const advance = (slot: string): string => `select pg_replication_slot_advance('${slot}', pg_current_wal_lsn())`;
    for (const text of [advance("foreign"), changes("get", "foreign")])
      await expect(reader.query(text)).rejects.toMatchObject({ code: "42501" });
    for (const text of [advance("own"), changes("get", "own"), changes("peek", "foreign")]) await reader.query(text);
    await admin.query("select pg_drop_replication_slot(slot_name) from pg_replication_slots");
  });

  test("a guest needs no password until authentication is enabled, whichever users exist", async () => {
    const open = await SecuredNode.open({ guestAccess: "data" });
    try {
      await open.addUser("ann", "admin");
      await expect(open.connectSql("ann", "althing", "wrong")).rejects.toMatchObject({ code: "28P01" });
      const guestEnded = once(await open.connectSql("anybody", "althing", "wrong"), "error");
      await open.administer("auth/enable", {});
      expect(await guestEnded).toMatchObject([{ code: "57P01" }]);
      await open.users.remove("ann");
      await expect(open.connectSql("anybody")).rejects.toMatchObject({ code: "28P01" });
    } finally {
      await open.close();
    }
  });
});

describe("files and backups", () => {
  const SIZE = 24 * 1024 * 1024; // more than the socket buffers hold
  beforeAll(async () => {
    await node.administer("files/create-bucket", { bucket: "big" });
    await node.fetch(node.root, "files/big/file", { method: "PUT", body: Buffer.alloc(SIZE) });
    await node.fetch(node.root, "files/big/small", { method: "PUT", body: "small" });
  });

  test("a download of the file API and one of S3 end when their permission is revoked", async () => {
    const anna = await addUser("read bucket:big");
    const { id, secret } = await node.users.createKey(anna.name);
    const credentials = { accessKeyId: id, secretAccessKey: secret };
    const s3 = new S3Client({ endpoint: node.endpoint, region: "us-east-1", credentials, maxAttempts: 1 });
    const object = await s3.send(new GetObjectCommand({ Bucket: "big", Key: "file" }));
    const response = await node.fetch(anna, "files/big/file");
    await node.revoke(anna, "read bucket:big");
    const ends = await Promise.allSettled([object.Body?.transformToByteArray(), response.bytes()]);
    expect(ends.map(({ status }) => status)).toEqual(["rejected", "rejected"]);
    s3.destroy();
  });

  test("a bucket policy that arrives after the revocation of manage is not stored", async () => {
    const anna = await addUser("manage,write bucket:big");
    const head = { method: "PUT", path: "/big?policy", headers: { host: new URL(node.endpoint).host } };
    const headers = new RequestSigner(await node.users.createKey(anna.name)).signed(head);
    const statement = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::big/*" };
    const policy = JSON.stringify({ Version: "2012-10-17", Statement: [statement] });
    const finish = await withholdBody({ ...head, headers }, policy);
    await node.revoke(anna, "manage bucket:big");
    expect(await finish()).toBe(403);
  });

  test.each([
    ["manage", "/big/shared", { "x-amz-acl": "public-read" }, 403],
    ["read", "/big/small", { "if-match": hash("md5", "small") }, 403],
    ["read", `${API_PREFIX}files/big/small`, { "if-match": hash("md5", "small") }, undefined],
  ])("the revocation of %s ends an upload to %s that needs it for %j", async (action, path, given, status) => {
    const anna = await addUser("all bucket:big");
    const head = { method: "PUT", path, headers: { host: new URL(node.endpoint).host, ...given } };
    const headers = new RequestSigner(await node.users.createKey(anna.name)).signed(head);
    const finish = await withholdBody({ ...head, headers }, "small");
    await node.revoke(anna, `${action} bucket:big`);
    expect(await finish()).toBe(status);
  });

  test.each([
    ["permitted", 200],
    ["revoked", 404],
  ])("an upload from a form that is %s while it arrives", async (key, status) => {
    const anna = await addUser("write bucket:big");
    const { id, secret } = await node.users.createKey(anna.name);
    const conditions = [{ bucket: "big" }, { key }];
    const policy = btoa(JSON.stringify({ expiration: "2100-01-01T00:00:00Z", conditions }));
    const signature = createHmac("sha1", secret).update(policy).digest("base64");
    const field = (name: string): string => `--edge\r\nContent-Disposition: form-data; name=${name}\r\n\r\n`;
    const fields = Object.entries({ key, AWSAccessKeyId: id, policy, signature });
    const head = fields.map(([name, value]) => `${field(`"${name}"`)}${value}\r\n`).join("");
    const start = Buffer.concat([Buffer.from(head + field('"file"; filename="file"')), Buffer.alloc(SIZE)]);
    const end = "last\r\n--edge--\r\n";
    const headers = {
      "content-type": "multipart/form-data; boundary=edge",
      "content-length": start.length + end.length,
    };
    const upload = request(`${node.endpoint}/big`, { method: "POST", headers, agent: false });
    const ended = new Promise((resolve) => upload.on("response", resolve).on("error", resolve));
    await new Promise((resolve) => upload.write(start, resolve));
    if (key === "revoked") await node.revoke(anna, "write bucket:big");
    upload.end(end);
    await ended;
    upload.destroy();
    expect(await statusOf(node.root, "files/stat", { path: `big/${key}` })).toBe(status);
  });

  test("authenticate/audience: a URL may carry only a link's token, which downloads one file", async () => {
    const anna = await addUser("all bucket:big");
    for (const key of ["small2", "*"]) await node.fetch(node.root, `files/big/${key}`, { method: "PUT", body: key });
    const linkTo = async (path: string): Promise<string> =>
      String((await node.post(anna, "files/link", { path, ttlMs: 600_000 })).json["token"]);
    const [token, star] = [await linkTo("big/small"), await linkTo("big/*")];
    const permissions = permissionsOf(["read bucket:big/small"]);
    const narrowed = String((await node.post(anna, "tokens/narrow", { ttlMs: 600_000, permissions })).json["token"]);
    const status = async (path: string, given: string, method = "GET"): Promise<number> =>
      (await node.fetch({ name: "", token: "" }, `${path}?access_token=${given}`, { method })).status;
    expect([await status("files/big/small", token), await status("files/big/*", star)]).toEqual([200, 200]);
    expect([await status("files/big/small2", token), await status("files/big/small", star)]).toEqual([401, 401]);
    expect([await status("files/big/small", anna.token), await status("files/big/small", narrowed)]).toEqual([
      401, 401,
    ]);
    expect([await status("whoami", token), await status("files/big/small", token, "DELETE")]).toEqual([401, 400]);
    expect((await node.fetch({ ...anna, token }, "files/big/small2")).status).toBe(401);
    await node.revoke(anna, "read bucket:big");
    expect(await status("files/big/small", token)).toBe(403);
  });

  test("a snapshot contains nothing that authenticates: no password, token or key secret", async () => {
    const anna = await addUser("backup cluster");
    const { secret } = await node.users.createKey(anna.name);
    const next = await openStream(anna, "/v3/maintenance/snapshot", {});
    const parts: Buffer[] = [];
    for (let line = await next(); line !== undefined; line = await next())
      parts.push(Buffer.from((line as { result: { blob?: string } }).result.blob ?? "", "base64"));
    const snapshot = Buffer.concat(parts);
    const signature = Buffer.from(anna.token.slice("alt_".length), "base64url").subarray(-32);
    const found = ["canary", PASSWORD, secret, anna.token, signature, node.root.token].map((one) =>
      snapshot.includes(one),
    );
    expect(found).toEqual([true, false, false, false, false, false]);
    const password = node.users.passwordVerifier(anna.name) ?? "";
    expect(await statusOf(anna, "login", { name: anna.name, password })).toBe(401);
  });
});

describe("a request whose cost is out of proportion to its bytes", () => {
  const times = <T>(length: number, item: T): readonly T[] => Array.from({ length }, () => item);

  test("etcd-access/bounded-decoding: is rejected before etcd's API decodes it", async () => {
    const anonymous = { name: "", token: "" };
    const { json } = await node.post(anonymous, "/v3/kv/txn", { success: times(6_000, {}) });
    expect(json["message"]).toBe("the JSON has more than 10000 items");
    const grpc = new GrpcClient(node.server.address);
    onTestFinished(() => grpc.session.destroy());
    const messageFor = async (width: number): Promise<string | undefined> => {
      const inner = { success: times(width, {}), compare: times(60, { key: new Uint8Array(10) }) };
      const bytes = TxnRequest.encode({
        failure: times(60, { request: { type: "requestTxn", value: inner } } as const),
      });
      return (await grpc.call("/etcdserverpb.KV/Txn", { chunks: [frame(bytes)], timeoutMs: 60_000 })).grpcMessage;
    };
    expect(await messageFor(60)).toBe("etcdserver: user name is empty");
    expect(await messageFor(120)).toBe("etcdserver: too many operations in txn request");
  });

  test("is rejected before the keys of a transaction call are decoded", async () => {
    const anna = await addUser();
    const key = new Uint8Array();
    const keys = times(CALL_KEYS_MAX + 1, key);
    const writes = times(CALL_KEYS_MAX + 1, { key, value: undefined });
    const statusFor = async (action: CallAction, more?: object): Promise<number> => {
      const options = { level: "serializable", ...more } as const;
      const body = Buffer.from(encodeCall({ handle: new Uint8Array(16), number: 1, isRetry: false, options, action }));
      return (await node.fetch(anna, "calls", { method: "POST", body })).status;
    };
    expect(await statusFor({ type: "read", step: { type: "read", keys } })).toBe(413);
    expect(await statusFor({ type: "run", writes: [], step: { type: "lock", keys, strength: "update" } })).toBe(413);
    expect(await statusFor({ type: "run", writes: [], step: { type: "write", writes } })).toBe(413);
    expect(await statusFor({ type: "commit", writes })).toBe(413);
    expect(await statusFor({ type: "commit", writes: [] }, { readBefore: { at: 1, keys } })).toBe(413);
  });

  test("is rejected before the input of a run is encoded", async () => {
    const input = { $type: "a".repeat(2_000_000) };
    const { status, json } = await node.post(await addUser(), "saga-runs", { saga: "order", input });
    expect(status).toBe(413);
    expect(JSON.stringify(json)).toContain("input has too many characters; at most 2000000 are allowed");
  });

  test("is rejected before the JSON API parses it, or stores it for every listing", async () => {
    const body = `{"statements":[${"{},".repeat(800_000)}{}]}`;
    expect((await node.fetch(await addUser(), "transactions/run", { method: "POST", body })).status).toBe(413);
    await node.administer("files/create-bucket", { bucket: "described" });
    const start = (attributes: object) =>
      statusOf(node.root, "files/start-upload", { path: "described/a", ...attributes });
    expect(await start({ metadata: { a: "é".repeat(1_023) } })).toBe(200);
    expect(await start({ metadata: { a: "é".repeat(1_024) } })).toBe(413);
    expect(await start({ contentType: "a".repeat(1_025) })).toBe(413);
    const headers = {
      authorization: `Bearer ${node.root.token}`,
      "x-althing-metadata": `{"a":"${"b".repeat(2_048)}"}`,
    };
    expect((await node.fetch(node.root, "files/described/a", { method: "PUT", headers })).status).toBe(413);
  });
});

test.each([
  ["in descending order", [5, 1]],
  ["twice", [1, 5, 1]],
])("a client that uses savepoint numbers %s does not end the node", async (_, numbers) => {
  const anna = await addUser();
  const call = { handle: new Uint8Array(16), isRetry: false, options: { level: "serializable" } } as const;
  let calls = 0;
  const run = async (type: "savepoint" | "release", number: number): Promise<unknown> => {
    const action = { type: "run", writes: [], step: { type, number } } as const;
    const body = Buffer.from(encodeCall({ ...call, number: ++calls, action }));
    const response = await node.fetch(anna, "calls", { method: "POST", body });
    return decodeCallResponse(new Uint8Array(await response.arrayBuffer()));
  };
  for (const number of numbers) await run("savepoint", number);
  expect(await run("release", 5)).toMatchObject({ result: { type: "done" } });
  expect(await run("release", 1)).toMatchObject({ result: { type: "rejected" } });
});

test("an administrator can open a SQL session while another user has all of them", async () => {
  const small = await SecuredNode.open({}, { ...defaultLimits, connectionsMax: 20 });
  onTestFinished(() => small.close());
  await small.addUser("greedy", "connect database:althing");
  await small.addUser("root", "admin");
  const refusals: unknown[] = [];
  for (let i = 0; i < 20; i++) await small.connectSql("greedy").catch((error: unknown) => refusals.push(error));
  expect(refusals[0]).toMatchObject({ code: "53300", detail: expect.stringMatching(/^user greedy holds 1[678] conn/) });
  const admin = await small.connectSql("root");
  const { rowCount } = await admin.query("select from pg_stat_activity where usename = 'greedy'");
  expect(rowCount).toBe(20 - refusals.length);
});
