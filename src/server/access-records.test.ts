/** What a node records about access: changes of ACLs in the audit log, and metrics. */
// @slow
import { once } from "node:events";
import { afterAll, beforeAll, expect, test } from "vitest";
import { RequestSigner } from "../client/request-signer.ts";
import { rawCall } from "../protocols/testing/s3-rig.ts";
import { SecuredNode } from "./testing/secured-node.ts";

let node: SecuredNode;
beforeAll(async () => {
  node = await SecuredNode.open();
});
afterAll(() => node.close());

test("changes of ACLs, and creations with an ACL that grants access, are in the audit log", async () => {
  const { name } = await node.addUser("anna", "admin");
  const signer = new RequestSigner(await node.users.createKey(name));
  const put = async (path: string, acl: string, more: Readonly<Record<string, string>> = {}): Promise<void> => {
    const head = { method: "PUT", path, headers: { host: node.server.address, "x-amz-acl": acl, ...more } };
    expect((await fetch(node.endpoint + path, { method: "PUT", headers: signer.signed(head) })).status).toBe(200);
  };
  await put("/quiet", "private");
  await put("/site", "public-read");
  await put("/site?acl", "public-read-write");
  await put("/site/private", "private");
  await put("/site/%C3%A4", "public-read");
  await put("/site/copy", "authenticated-read", { "x-amz-copy-source": "site/private" });
  await put("/site/%C3%A4?acl", "private");
  const form = new FormData();
  for (const [field, value] of Object.entries({ key: "form", acl: "public-read" })) form.set(field, value);
  form.set("file", new Blob(["contents"]));
  expect((await fetch(`${node.endpoint}/site`, { method: "POST", body: form })).status).toBe(204);
  const records = async (): Promise<readonly string[]> =>
    (await node.server.node.audit.list({ limit: 100, category: "permission", outcome: "success" }))
      .filter(({ details }) => "acl" in details)
      .map(({ chain, user, action, target, details }) => `${chain} ${user} ${action} ${target} ${details["acl"]}`)
      .sort();
  await expect
    .poll(records)
    .toEqual([
      "activity anna bucket.put-acl site public-read",
      "activity anna bucket.put-acl site public-read-write",
      "failures null object.put-acl site/form public-read",
      "objects anna object.put-acl site/copy authenticated-read",
      "objects anna object.put-acl site/ä private",
      "objects anna object.put-acl site/ä public-read",
    ]);
});

test("metrics count logins, checks, denials and revocations", async () => {
  const bo = await node.addUser("bo", "connect,read database:althing");
  await expect(node.connectSql("bo", "althing", "wrong")).rejects.toMatchObject({ code: "28P01" });
  const session = await node.connectSql("bo");
  await expect(session.query("create table t (n int)")).rejects.toMatchObject({ code: "42501" });
  for (const _ of [1, 2]) await node.post(bo, "/v3/kv/put", { key: btoa("a") });
  const ended = once(session, "error");
  await node.users.remove("bo");
  await ended;
  const lines = (await (await node.fetch(node.root, "/metrics")).text()).split("\n");
  expect(lines).toEqual(
    expect.arrayContaining([
      'althing_logins_total{protocol="postgresql",method="password",outcome="failure"} 1',
      'althing_logins_total{protocol="postgresql",method="password",outcome="success"} 1',
      'althing_logins_total{protocol="etcd",method="token",outcome="success"} 2',
      'althing_access_denials_total{permission="database.ddl"} 1',
      'althing_access_denials_total{permission="etcd.write"} 2',
      "althing_access_revocations_total 1",
      expect.stringMatching(/^althing_access_checks_total [1-9]/),
    ]),
  );
});

test("the audit log has object lock from the file API, and what SQL has changed in a role", async () => {
  const admin = await node.addUser("carl", "admin");
  await node.administer("files/create-bucket", { bucket: "locked" });
  for (const change of [{}, { defaultRetention: null }])
    expect((await node.post(admin, "files/object-lock", { bucket: "locked", ...change })).status).toBe(200);
  const sql = await node.connectSql("carl");
  for (const text of ["create role x superuser", "alter role x password 'secret-secret'", "grant pg_monitor to x"])
    await sql.query(text);
  const records = async (): Promise<readonly string[]> =>
    (await node.server.node.audit.list({ limit: 100, category: "permission", outcome: "success" }))
      .filter(({ user }) => user === "carl")
      .map(({ action, target, details }) => `${action} ${target} ${JSON.stringify(details)}`)
      .sort();
  await expect
    .poll(records)
    .toEqual([
      'bucket.put-object-lock locked {"defaultRetention":"none"}',
      'user.alter x {"granted":"pg_monitor"}',
      'user.alter x {"password":"set"}',
      'user.create x {"superuser":true,"login":false}',
    ]);
});

test("revoked temporary credentials do not count as guesses of their address", async () => {
  const key = await node.users.createKey((await node.addUser("dora", "admin")).name);
  const { text } = await rawCall(node.endpoint, {
    ...{ key, method: "POST", path: "/", service: "sts", body: "Action=AssumeRole&Version=2011-06-15" },
    headers: { "content-type": "application/x-www-form-urlencoded" },
  });
  const value = (name: string): string => new RegExp(`<${name}>(.*?)<`).exec(text)?.[1] ?? expect.unreachable(text);
  const temporary = { ...key, id: value("AccessKeyId"), secret: value("SecretAccessKey") };
  const request = { key: temporary, path: "/", headers: { "x-amz-security-token": value("SessionToken") } };
  await node.users.removeKey(key.id);
  for (let i = 0; i < 60; i++) expect((await rawCall(node.endpoint, request)).code).toBe("ExpiredToken");
});
