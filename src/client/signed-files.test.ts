/** Permissions over the file API: who signs with an access key may do what its user may, and strangers nothing. */

import { PutBucketPolicyCommand } from "@aws-sdk/client-s3";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { UNRESTRICTED_GUEST } from "../access/principal.ts";
import { memoryAccess } from "../access/testing/memory-access.ts";
import type { AccessKey } from "../access/users.ts";
import type { Files } from "../fs/files/files.ts";
import { callApi } from "../protocols/testing/json-client.ts";
import { type MemoryKeyspace, memoryKeyspace } from "../protocols/testing/memory-keyspace.ts";
import { rawCall, S3Rig } from "../protocols/testing/s3-rig.ts";
import { openHttpFiles } from "./http-files.ts";
import { RequestSigner } from "./request-signer.ts";

let keyspace: MemoryKeyspace;
let rig: S3Rig;
const opened: Files[] = [];
const filesOf = (accessKey: Pick<AccessKey, "id" | "secret">): Files => {
  const files = openHttpFiles([rig.endpoint], { accessKey });
  opened.push(files);
  return files;
};

async function firstIn(files: Files, folder: string): Promise<string | undefined> {
  for await (const { path } of files.list(folder)) return path;
  return undefined;
}

beforeAll(async () => {
  keyspace = memoryKeyspace();
  rig = await S3Rig.open({ keyspace });
  const admin = filesOf(rig.admin);
  for (const bucket of ["open", "closed"]) await admin.createBucket(bucket);
  await admin.write("open/a/1 ü.txt", "one");
});
afterAll(async () => {
  for (const files of opened) files.close();
  await rig.close();
  await keyspace.close();
});

test("a user may do what the permissions say, with each path of a call", async () => {
  const permissions = [{ actions: ["read", "list"], resource: { type: "bucket", name: "open", prefix: "" } }] as const;
  const files = filesOf(await rig.addUser({ name: "ben", isAdmin: false, permissions }));
  expect(await files.text("open/a/1 ü.txt", { from: 1 })).toBe("ne");
  expect((await files.buckets()).map(({ name }) => name)).toEqual(["open"]);
  expect(await files.usage("open/a/")).toEqual({ bytes: 3, files: 1 });
  const denied = [
    () => files.write("open/a/2", "x"),
    () => files.append("open/a/1 ü.txt", "x"),
    () => files.remove("open/a/1 ü.txt"),
    () => files.copy("open/a/1 ü.txt", "open/b"),
    () => files.rename("open/a/", "open/b/"),
    () => files.setQuota("open", { bytes: 1 }),
    () => files.stat("closed/x"),
    () => files.createBucket("new"),
  ];
  for (const call of denied) await expect(call()).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  await expect(files.write("open/a/2", "x")).rejects.toThrow(
    "ben lacks the permission write on the bucket open; `althing user show ben` lists",
  );
  expect(await files.text("open/a/1 ü.txt")).toBe("one");
});

test("a right for a prefix lets its user list there, and nowhere else", async () => {
  const permissions = [{ actions: ["list"], resource: { type: "bucket", name: "open", prefix: "a/" } }] as const;
  const files = filesOf(await rig.addUser({ name: "cleo", isAdmin: false, permissions }));
  expect(await firstIn(files, "open/a/")).toBe("open/a/1 ü.txt");
  await expect(firstIn(files, "open/")).rejects.toMatchObject({ code: "ACCESS_DENIED" });
});

test("a policy also holds for calls about a whole folder or bucket", async () => {
  const admin = filesOf(rig.admin);
  await admin.createBucket("ruled");
  for (const key of ["docs/secret/plan", "notes/a", "only/a"]) await admin.write(`ruled/${key}`, "text");
  const rule = (Effect: string, user: string, Action: string, path: string): object => ({
    Effect,
    Principal: { AWS: user },
    Action,
    Resource: `arn:aws:s3:::ruled${path}`,
  });
  const Statement = [
    rule("Deny", "dan", "s3:*", "/docs/secret/*"),
    rule("Deny", "dan", "s3:DeleteBucket", ""),
    { ...rule("Deny", "dan", "s3:ListBucket", ""), Condition: { StringLike: { "s3:prefix": "docs/*" } } },
    { ...rule("Deny", "fay", "s3:ListBucket", ""), Condition: { StringLike: { "s3:prefix": "docs/*" } } },
    rule("Allow", "eva", "s3:*", "/only/"),
    rule("Allow", "eva", "s3:*", "/eva/*"),
    { ...rule("Allow", "eva", "s3:ListBucket", ""), Condition: { StringLike: { "s3:prefix": ["eva/*", "only/*"] } } },
  ];
  await rig.client().send(new PutBucketPolicyCommand({ Bucket: "ruled", Policy: JSON.stringify({ Statement }) }));
  const permissions = [
    { actions: ["read", "write", "delete", "list", "manage"], resource: { type: "bucket", name: "ruled", prefix: "" } },
  ] as const;
  const dan = filesOf(await rig.addUser({ name: "dan", isAdmin: false, permissions }));
  const eva = filesOf(await rig.addUser({ name: "eva", isAdmin: false, permissions: [] }));
  const denied = [
    () => dan.rename("ruled/docs/", "ruled/mine/"),
    () => dan.removeBucket("ruled"),
    () => firstIn(dan, "ruled/docs/"),
    () => eva.rename("ruled/only/", "ruled/eva/only/"),
  ];
  for (const call of denied) await expect(call()).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  const inDocs = [{ actions: ["list"], resource: { type: "bucket", name: "ruled", prefix: "docs/" } }] as const;
  const fay = filesOf(await rig.addUser({ name: "fay", isAdmin: false, permissions: inDocs }));
  await expect(firstIn(fay, "ruled/docs/")).rejects.toThrow("the bucket's policy denies it");
  await expect(firstIn(fay, "ruled/notes/")).rejects.toThrow("fay lacks the permission list");
  await dan.rename("ruled/notes/", "ruled/eva/notes/");
  await eva.rename("ruled/eva/notes/", "ruled/eva/old/");
});

test("a signature with another secret, for another body or from an unknown key is rejected", async () => {
  const wrong = { ...rig.admin, secret: "x".repeat(40) };
  await expect(filesOf(wrong).text("open/a/1 ü.txt")).rejects.toMatchObject({ code: "UNAUTHENTICATED" });
  await expect(filesOf({ id: "nobody", secret: "x" }).buckets()).rejects.toMatchObject({ code: "UNAUTHENTICATED" });
  const path = "/_althing/v1/files/stat";
  const headers = { host: rig.server.address, "content-md5": Buffer.alloc(16).toString("base64") };
  const signed = new RequestSigner(rig.admin).signed({ method: "POST", path, headers });
  expect(await callApi(rig.server.address, "POST", "files/stat", "{}", { headers: signed })).toMatchObject({
    status: 400,
  });
});

test("the token of an append may be a sequence number, or any other text", async () => {
  const files = filesOf(rig.admin);
  const tokens = ["0", "1", "2", "true", "%31", "a b+ü"];
  for (const token of [...tokens, ...tokens]) await files.append("closed/log", token, { token });
  expect(await files.text("closed/log")).toBe(tokens.join(""));
  await files.remove("closed/log");
});

test("http-access/no-presigned-urls: a URL that was presigned for S3 calls no route of the API", async () => {
  const calls = [
    { method: "POST", path: "/_althing/v1/files/create-bucket?uploads", body: '{"bucket":"planted"}' },
    { path: "/_althing/v1/files/closed/secret" },
  ];
  await filesOf(rig.admin).write("closed/secret", "x");
  for (const call of calls) {
    const { status } = await rawCall(rig.endpoint, { ...call, key: rig.admin, isPresigned: true });
    expect([call.path, status]).toEqual([call.path, 401]);
  }
  await filesOf(rig.admin).remove("closed/secret");
});

test("a key that this node has not learned of yet is accepted when it has caught up", async () => {
  const key = { ...rig.admin, id: "AKIALATE" };
  const late = vi.spyOn(rig.users, "refresh");
  late.mockImplementationOnce(async () => {
    await rig.users.createKey(key.user, key);
  });
  expect(await filesOf(key).text("open/a/1 ü.txt")).toBe("one");
  late.mockRestore();
});

test("s3-access/narrowed-tokens: a token that was narrowed from a guest has only its own files", async () => {
  const permissions = [{ actions: ["read"], resource: { type: "bucket", name: "open", prefix: "a/" } }] as const;
  const { access } = memoryAccess(); // with the rig's cluster secret
  const headers = { authorization: `Bearer ${access.issueToken(UNRESTRICTED_GUEST, { ttlMs: 600_000, permissions })}` };
  const statusOf = async (path: string): Promise<number> =>
    (await callApi(rig.server.address, "POST", "files/stat", JSON.stringify({ path }), { headers })).status;
  expect([await statusOf("open/a/1 ü.txt"), await statusOf("ruled/only/a")]).toEqual([200, 403]);
});

test("unsigned requests are served only while the node admits guests, and never through a proxy", async () => {
  const status = async (headers = {}): Promise<number> =>
    (await callApi(rig.server.address, "POST", "files/buckets", "{}", { headers })).status;
  expect([await status(), await status({ "x-forwarded-for": "127.0.0.1" })]).toEqual([200, 401]);
  await rig.users.setAuthEnabled(true);
  expect(await status()).toBe(401);
});
