/** Copies, conditions, snapshots and unsigned payloads do not bypass a permission. */
// @slow
import { createHmac, hash } from "node:crypto";
import * as s3 from "@aws-sdk/client-s3";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type MemoryKeyspace, memoryKeyspace } from "../testing/memory-keyspace.ts";
import { type RawCall, type RawResponse, rawCall, S3Rig, withV2Urls } from "../testing/s3-rig.ts";
import { FORM_HEADERS, formBody, SAMPLE_KEY, sampleBucket } from "../testing/s3-samples.ts";

let keyspace: MemoryKeyspace;
let rig: S3Rig;
const Bucket = "photos";

beforeAll(async () => {
  keyspace = memoryKeyspace();
  rig = await S3Rig.open({ keyspace, s3Settings: withV2Urls });
  await rig.client().send(new s3.CreateBucketCommand({ Bucket }));
});
afterAll(async () => {
  await rig.close();
  await keyspace.close();
});

const send = (call: RawCall): Promise<RawResponse> => rawCall(rig.endpoint, { key: rig.admin, ...call });
const outcomeOf = async (call: RawCall): Promise<string | number> => {
  const { code, status } = await send(call);
  return code ?? status;
};

test("a copy through the file API is private, like one through S3", async () => {
  const { bucket } = await sampleBucket(rig.store);
  await rig.store.setAttributes({ bucket, key: SAMPLE_KEY }, { acl: "public-read" });
  const body = Buffer.from(JSON.stringify({ from: `${bucket}/${SAMPLE_KEY}`, to: `${bucket}/copy` }));
  expect(await outcomeOf({ method: "POST", path: "/_althing/v1/files/copy", body })).toBe(200);
  expect((await rawCall(rig.endpoint, { path: `/${bucket}/copy` })).status).toBe(403);
});

test("a change with If-Match needs the permission to read, because it confirms the ETag", async () => {
  const bucket = "drop-box";
  const key = await rig.addUser({
    name: "will",
    isAdmin: false,
    permissions: [
      { actions: ["write", "delete"], resource: { type: "bucket", name: bucket, prefix: "" } },
      { actions: ["read"], resource: { type: "bucket", name: bucket, prefix: "own" } },
    ],
  });
  await rig.store.createBucket(bucket, { owner: "" });
  for (const name of ["own", "other"]) await send({ method: "PUT", path: `/${bucket}/${name}`, body: "a" });
  const headers = { "if-match": "guess" };
  const api = (call: string, request: object): RawCall => ({
    method: "POST",
    path: `/_althing/v1/files/${call}`,
    body: Buffer.from(JSON.stringify({ ...request, ifMatch: "guess" })),
  });
  for (const name of ["own", "other"]) {
    const path = `${bucket}/${name}`;
    const calls: readonly RawCall[] = [
      { method: "PUT", path: `/${path}`, headers, body: "b" },
      { method: "PUT", path: `/${path}`, headers: { ...headers, "x-amz-copy-source": `${bucket}/own` } },
      { method: "POST", path: `/${path}?uploadId=u`, headers, body: "<CompleteMultipartUpload/>" },
      { method: "DELETE", path: `/${path}`, headers },
      {
        method: "POST",
        path: `/${bucket}?delete`,
        body: `<Delete><Object><Key>${name}</Key><ETag>guess</ETag></Object></Delete>`,
      },
      { method: "PUT", path: `/_althing/v1/files/${path}`, headers, body: Buffer.from("b") },
      api("copy", { from: `${bucket}/own`, to: path }),
      api("complete-upload", { path, upload: "u", parts: [] }),
    ];
    const responses = await Promise.all(calls.map((call) => send({ ...call, key })));
    const denials = responses.map(({ text }) => /AccessDenied|ACCESS_DENIED/.test(text));
    expect(denials).toEqual(calls.map(() => name === "other"));
  }
  expect(await outcomeOf({ method: "DELETE", path: `/${bucket}/other`, headers: { "if-match": "*" }, key })).toBe(204);
});

test("a copy cannot bring tags that its caller may not set", async () => {
  const [bucket, Resource] = ["tagging", "arn:aws:s3:::tagging/*"];
  const permissions = [
    { actions: ["read", "write", "delete"], resource: { type: "bucket", name: bucket, prefix: "" } },
  ] as const;
  const key = await rig.addUser({ name: "tom", isAdmin: false, permissions });
  await rig.store.createBucket(bucket, { owner: "" });
  await send({ method: "PUT", path: `/${bucket}/a`, headers: { "x-amz-tagging": "public=yes" }, body: "a" });
  const allow = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource };
  const statusesWith = async (statement: object, calls: readonly RawCall[]): Promise<readonly number[]> => {
    const Condition = { StringEquals: { "s3:ExistingObjectTag/public": "yes" } };
    const Statement = [
      { ...allow, Condition },
      { ...allow, Effect: "Deny", ...statement },
    ];
    expect(await outcomeOf({ method: "PUT", path: `/${bucket}?policy`, body: JSON.stringify({ Statement }) })).toBe(
      204,
    );
    return await Promise.all(calls.map(async (call) => (await send({ ...call, key })).status));
  };
  const copy = { method: "PUT", path: `/${bucket}/b`, headers: { "x-amz-copy-source": `${bucket}/a` } };
  const untagged = { ...copy, headers: { ...copy.headers, "x-amz-tagging-directive": "REPLACE" } };
  const body = Buffer.from(JSON.stringify({ from: `${bucket}/a`, to: `${bucket}/c` }));
  const files = ["copy", "rename"].map((call) => ({ method: "POST", path: `/_althing/v1/files/${call}`, body }));
  expect(await statusesWith({ Action: "s3:PutObjectTagging" }, [copy, untagged, ...files])).toEqual([
    403, 200, 403, 403,
  ]);
  const self = { ...copy, path: `/${bucket}/a`, headers: { ...copy.headers, "x-amz-metadata-directive": "REPLACE" } };
  expect(await statusesWith({ Action: "s3:PutObjectTagging" }, [self])).toEqual([200]);
  const Condition = { StringEquals: { "s3:RequestObjectTag/public": "yes" } };
  expect(await statusesWith({ Action: "s3:PutObject", Condition }, [copy, untagged])).toEqual([403, 200]);
});

test("the ACL of an object does not outlive its revocation in a snapshot", async () => {
  const bucket = "revoked";
  await rig.store.createBucket(bucket, { owner: "" });
  await send({ method: "PUT", path: `/${bucket}/a`, body: "a" });
  await rig.store.setAttributes({ bucket, key: "a" }, { acl: "public-read" });
  await rig.store.snapshots.create(bucket, "", "daily");
  const statusOf = async (key: string): Promise<number> =>
    (await rawCall(rig.endpoint, { path: `/${bucket}/${key}` })).status;
  expect([await statusOf("a"), await statusOf(".snapshot/daily/a")]).toEqual([200, 403]);
});

test("s3-access/null-version: versionId=null evades no Deny in a bucket without versions", async () => {
  const permissions = [
    { actions: ["read", "write", "delete"], resource: { type: "bucket", name: "denying", prefix: "" } },
  ] as const;
  const key = await rig.addUser({ name: "grace", isAdmin: false, permissions });
  await rig.store.createBucket("denying", { owner: "" });
  await send({ method: "PUT", path: "/denying/a", body: "secret" });
  const calls: readonly RawCall[] = [
    { path: "/denying/a?versionId=null" },
    { path: "/denying/a?tagging&versionId=null" },
    { path: "/_althing/v1/files/denying/a?version=null" },
    { method: "PUT", path: "/denying/b", headers: { "x-amz-copy-source": "denying/a?versionId=null" } },
    { method: "DELETE", path: "/denying/a?versionId=null" },
  ];
  const Action = ["s3:GetObject", "s3:GetObjectTagging", "s3:DeleteObject"];
  for (const denied of ["a", "other"]) {
    const Statement = { Effect: "Deny", Principal: "*", Action, Resource: `arn:aws:s3:::denying/${denied}` };
    await send({ method: "PUT", path: "/denying?policy", body: JSON.stringify({ Statement }) });
    for (const call of calls) {
      const { status } = await send({ ...call, key });
      expect([call, denied === "a" ? status === 403 : status < 300]).toEqual([call, true]);
    }
  }
});

test("s3-access/deny-in-snapshots: what an Allow excludes is not allowed in a snapshot", async () => {
  const [bucket, arn] = ["excluding", "arn:aws:s3:::excluding"];
  await rig.store.createBucket(bucket, { owner: "" });
  for (const key of ["open/a", "private/a"]) await send({ method: "PUT", path: `/${bucket}/${key}`, body: key });
  await rig.store.snapshots.create(bucket, "", "daily");
  const statusesWith = async (statement: object, paths: readonly string[]): Promise<readonly number[]> => {
    const body = JSON.stringify({ Statement: { Effect: "Allow", Principal: "*", ...statement } });
    expect(await outcomeOf({ method: "PUT", path: `/${bucket}?policy`, body })).toBe(204);
    return await Promise.all(paths.map(async (path) => (await rawCall(rig.endpoint, { path })).status));
  };
  const folders = ["open/", "private/", ".snapshot/daily/open/", ".snapshot/daily/private/"];
  const files = folders.map((folder) => `/${bucket}/${folder}a`);
  const lists = folders.map((folder) => `/${bucket}?prefix=${folder}`);
  const get = { Action: "s3:GetObject" };
  const list = { Action: "s3:ListBucket", Resource: arn, Condition: { StringNotLike: { "s3:prefix": "private/*" } } };
  expect.soft(await statusesWith({ ...get, NotResource: `${arn}/private/*` }, files)).toEqual([200, 403, 200, 403]);
  expect.soft(await statusesWith(list, lists)).toEqual([200, 403, 200, 403]);
  expect(await statusesWith({ ...get, Resource: `${arn}/.snapshot/*` }, files)).toEqual([403, 403, 200, 200]);
});

test("a Deny of unsigned payloads applies to URLs and forms that declare no digest", async () => {
  const permissions = [{ actions: ["write"], resource: { type: "bucket", name: "signed", prefix: "" } }] as const;
  const key = await rig.addUser({ name: "hedy", isAdmin: false, permissions });
  await rig.store.createBucket("signed", { owner: "" });
  const Expires = String(Math.floor(Date.now() / 1_000) + 600);
  const sign = (text: string): string => createHmac("sha1", key.secret).update(text).digest("base64");
  const query = new URLSearchParams({
    AWSAccessKeyId: key.id,
    Expires,
    Signature: sign(`PUT\n\n\n${Expires}\n/signed/a`),
  });
  const fields = { key: "a", "x-amz-content-sha256": hash("sha256", "new") };
  const conditions = [{ bucket: "signed" }, fields];
  const policy = btoa(JSON.stringify({ expiration: "2999-01-01T00:00:00Z", conditions }));
  const form = formBody({ ...fields, AWSAccessKeyId: key.id, policy, signature: sign(policy) });
  const calls: readonly RawCall[] = [
    { method: "PUT", path: "/signed/a", body: "new", key },
    { method: "PUT", path: `/signed/a?${String(query)}`, body: "new" },
    { method: "POST", path: "/signed", headers: FORM_HEADERS, body: form },
  ];
  const statuses = () => Promise.all(calls.map(async (call) => (await rawCall(rig.endpoint, call)).status));
  expect(await statuses()).toEqual([200, 200, 204]);
  const Condition = { StringEquals: { "s3:x-amz-content-sha256": "UNSIGNED-PAYLOAD" } };
  const Statement = { Effect: "Deny", Principal: "*", Action: "s3:*", Resource: "arn:aws:s3:::signed/*", Condition };
  await send({ method: "PUT", path: "/signed?policy", body: JSON.stringify({ Statement }) });
  expect(await statuses()).toEqual([200, 403, 403]);
});
