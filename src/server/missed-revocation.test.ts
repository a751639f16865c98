/** A node that was paused has not applied the demotion of an administrator, who now tries to keep some access. */
// @slow
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { RequestSigner } from "../client/request-signer.ts";
import { type Account, SecuredNode } from "./testing/secured-node.ts";

let node: SecuredNode;
beforeAll(async () => {
  node = await SecuredNode.open();
  await node.addUser("root", "admin");
});
afterAll(() => node.close());

let count = 0;
const administrator = (): Promise<Account> => node.addUser(`admin${++count}`, "admin");

/** The node learns of the demotion only when it catches up. */
function missDemotion({ name }: Account): void {
  const refresh = vi.spyOn(node.users, "refresh").mockImplementationOnce(async () => {
    await node.users.change(name, () => ({ isAdmin: false }));
  });
  onTestFinished(() => refresh.mockRestore());
}

test.each([
  ["backups/schedules", {}],
  ["backups/jobs", {}],
  ["backups/restores", {}],
  ["events/subscribe", { namespace: "default", saga: "copy", version: 1, source: { bucket: "secrets" } }],
  ["saga-runs", { saga: "transfer" }],
  ["/v3/cluster/member/add", { peerURLs: ["http://127.0.0.1:1"] }],
  ["/v3/cluster/member/update", { ID: "1", peerURLs: ["http://127.0.0.1:1"] }],
  ["/v3/auth/user/add", { name: "heir", password: "secret" }],
])("access/current-before-changing: POST %s is denied", async (path, body) => {
  const account = await administrator();
  missDemotion(account);
  expect((await node.post(account, path, body)).status).toBe(403);
});

const publicRead = (bucket: string): string =>
  JSON.stringify({
    Version: "2012-10-17",
    Statement: [{ Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: `arn:aws:s3:::${bucket}/*` }],
  });

test.each([
  ["PUT", "?policy"],
  ["PUT", "?acl"],
  ["PUT", "/secret?acl"],
  ["PUT", "/shared"],
  ["POST", "/shared?uploads"],
  ["PUT", "-shared"],
  ["DELETE", "?policy"],
  ["DELETE", "?publicAccessBlock"],
])("access/current-before-changing: S3's %s %s is denied", async (method, suffix) => {
  const account = await administrator();
  const signer = new RequestSigner(await node.users.createKey(account.name));
  const bucket = `of-${account.name}`;
  const send = async (verb: string, path: string, body: string | null = null): Promise<number> => {
    const acl = /\?acl|shared/.test(path) ? { "x-amz-acl": "public-read" } : {};
    const headers = signer.signed({ method: verb, path, headers: { host: node.server.address, ...acl } });
    return (await fetch(node.endpoint + path, { method: verb, headers, body })).status;
  };
  expect([await send("PUT", `/${bucket}`), await send("PUT", `/${bucket}/secret`, "text")]).toEqual([200, 200]);
  missDemotion(account);
  const body = method === "PUT" && suffix === "?policy" ? publicRead(bucket) : null;
  expect(await send(method, `/${bucket}${suffix}`, body)).toBe(403);
});

test("access/current-before-changing: an ACL without a Content-Length, as curl sends it, is denied", async () => {
  const account = await administrator();
  await node.administer("files/create-bucket", { bucket: "bodiless" });
  const signer = new RequestSigner(await node.users.createKey(account.name));
  const [method, path] = ["PUT", "/bodiless?acl"];
  const headers = signer.signed({ method, path, headers: { host: node.server.address, "x-amz-acl": "public-read" } });
  missDemotion(account);
  const sent = request(node.endpoint + path, { method, headers });
  for (const name of ["content-length", "transfer-encoding"]) sent.removeHeader(name);
  const [response] = (await once(sent.end(), "response")) as [IncomingMessage];
  expect(response.resume().statusCode).toBe(403);
});

test.each([
  ["create role heir superuser", "select from pg_roles where rolname = 'heir'"],
  ["grant select on secrets to public", "select from pg_class where relname = 'secrets' and relacl is not null"],
  [
    "alter table secrets disable row level security",
    "select from pg_class where relname = 'secrets' and not relrowsecurity",
  ],
  ["create view leak as table secrets", "select from pg_class where relname = 'leak'"],
  // These change the row of a database, and no catalog.
  ["grant create on database postgres to public", "select from pg_database where datacl is not null"],
  ["alter database postgres set search_path = planted", "table pg_db_role_setting"],
  ["alter default privileges for role root grant select on tables to public", "table pg_default_acl"],
])("access/current-before-changing: %s does not commit", async (statement, effect) => {
  const [root, account] = [await node.connectSql("root"), await administrator()];
  await root.query("create table if not exists secrets (n int); alter table secrets enable row level security");
  const client = await node.connectSql(account);
  client.on("error", () => undefined);
  await client.query(`begin; ${statement}`);
  missDemotion(account);
  await expect(client.query("commit")).rejects.toMatchObject({ code: "57P01" });
  expect((await root.query(effect)).rowCount).toBe(0);
});

test("access/current-before-changing: a transaction with DDL is not prepared", async () => {
  const [root, account] = [await node.connectSql("root"), await administrator()];
  const client = await node.connectSql(account);
  client.on("error", () => undefined);
  await client.query("begin; create table planted (n int)");
  missDemotion(account);
  await expect(client.query("prepare transaction 'later'")).rejects.toMatchObject({ code: "57P01" });
  expect((await root.query("table pg_prepared_xacts")).rowCount).toBe(0);
});

test("access/current-before-changing: a database is not copied", async () => {
  const [root, account] = [await node.connectSql("root"), await administrator()];
  await root.query("create database original");
  const client = await node.connectSql(account);
  client.on("error", () => undefined);
  missDemotion(account);
  await expect(client.query("create database stolen template original")).rejects.toMatchObject({ code: "57P01" });
  expect((await root.query("select from pg_database where datname = 'stolen'")).rowCount).toBe(0);
});

test.each([
  ["drop database kept", "select where not exists (select from pg_database where datname = 'kept')"],
  ["create index concurrently late on plain (n)", "select from pg_class where relname = 'late'"],
  ["alter table plain add constraint late check (n < 0)", "select from pg_constraint where conname = 'late'"],
  ["select pg_create_logical_replication_slot('late', 'pgoutput')", "table pg_replication_slots"],
])("access/current-before-changing: %s does not begin", async (statement, effect) => {
  const [root, account] = [await node.connectSql("root"), await administrator()];
  await root.query(statement.startsWith("drop") ? "create database kept" : "create table if not exists plain (n int)");
  const client = await node.connectSql(account);
  client.on("error", () => undefined);
  missDemotion(account);
  await expect(client.query(statement)).rejects.toMatchObject({ code: "57P01" });
  expect((await root.query(effect)).rowCount).toBe(0);
});

test("saga-access/current-at-start: a start in a SQL transaction does not commit", async () => {
  const [root, account] = [await node.connectSql("root"), await administrator()];
  const client = await node.connectSql(account);
  client.on("error", () => undefined);
  missDemotion(account);
  await expect(client.query("select althing.start('transfer', '{}')")).rejects.toThrow(/permission|terminat/i);
  expect((await root.query("select from althing.runs")).rowCount).toBe(0);
});
