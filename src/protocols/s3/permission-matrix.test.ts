/**
 * Each operation of S3 and each call of the file API × versioning state × version id × policy action and user right.
 * The expected actions are written down here, independently of `actions.ts`.
 */
// @slow
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type ActionOn, actionsOn } from "../../access/principal.ts";
import type { AccessKey } from "../../access/users.ts";
import type { BucketSettings } from "../../fs/objects/object-store.ts";
import { accessesOf } from "../api/file-guard.ts";
import { type MemoryKeyspace, memoryKeyspace } from "../testing/memory-keyspace.ts";
import { type RawCall, rawCall, S3Rig } from "../testing/s3-rig.ts";
import {
  SAMPLE_KEY,
  SAMPLE_PATH,
  type SampleBucket,
  sampleBucket,
  sampleRequest,
  stateOf,
  withHeaders,
  withParameter,
} from "../testing/s3-samples.ts";
import { operations } from "./operations.ts";

interface Case {
  readonly name: string;
  readonly call: (sample: SampleBucket) => RawCall;
  /** Without `s3:`, each with the right that stands for it. All are needed. */
  readonly needs: Readonly<Record<string, Permission>>;
  /** Needed as well if the bucket has versions. */
  readonly withVersions?: Readonly<Record<string, Permission>>;
  /** The status once it is allowed, if the sample bucket makes it fail. */
  readonly status?: number;
  /** It needs a bucket with object lock, whatever the versioning state of the test. */
  readonly isLocked?: boolean;
}

const op = (name: string, needs: Case["needs"], change = (call: RawCall, _: SampleBucket): RawCall => call): Case => ({
  name,
  needs,
  call: (sample) => change(sampleRequest(sample, name), sample),
});
const same = (right: Permission, ...names: string[]): readonly Case[] =>
  names.map((name) => op(name, { [name]: right }));
const ofVersion = (call: RawCall, { versionId }: SampleBucket): RawCall =>
  withParameter(call, `versionId=${versionId}`);
const ofNull = (call: RawCall): RawCall => withParameter(call, "versionId=null");
const fromVersion = (call: RawCall, { versionId }: SampleBucket): RawCall =>
  withHeaders(call, { "x-amz-copy-source": `${call.headers?.["x-amz-copy-source"] ?? ""}?versionId=${versionId}` });
const put = { PutObject: "write" } as const;
const get = { GetObject: "read" } as const;
const list = { ListBucket: "list" } as const;

const bypassing = (call: RawCall): RawCall => withHeaders(call, { "x-amz-bypass-governance-retention": "true" });
const bypass = { BypassGovernanceRetention: "manage" } as const;
const retained = {
  "x-amz-object-lock-mode": "GOVERNANCE",
  "x-amz-object-lock-retain-until-date": "2999-01-01T00:00:00Z",
};

const lockCases: readonly Case[] = [
  op("GetObjectLockConfiguration", { GetBucketObjectLockConfiguration: "list" }),
  op("PutObjectLockConfiguration", { PutBucketObjectLockConfiguration: "manage" }),
  ...same("read", "GetObjectRetention", "GetObjectLegalHold"),
  ...same("write", "PutObjectRetention"),
  ...same("manage", "PutObjectLegalHold"),
  op("PutObjectRetention", { PutObjectRetention: "write", ...bypass }, bypassing),
  ...["DeleteObject", "DeleteObjects"].map((name) => op(name, { DeleteObject: "delete", ...bypass }, bypassing)),
  op("PutObject", { ...put, PutObjectRetention: "write" }, (call) => withHeaders(call, retained)),
  op("CreateMultipartUpload", { ...put, PutObjectLegalHold: "manage" }, (call) =>
    withHeaders(call, { "x-amz-object-lock-legal-hold": "ON" }),
  ),
];

const s3Cases: readonly Case[] = [
  ...lockCases.map((one) => ({ ...one, isLocked: true })),
  op("GetPublicAccessBlock", { GetBucketPublicAccessBlock: "manage" }),
  ...["Put", "Delete"].map((verb) => op(`${verb}PublicAccessBlock`, { PutBucketPublicAccessBlock: "manage" })),
  ...same("manage", "GetBucketOwnershipControls", "PutBucketOwnershipControls"),
  op("DeleteBucketOwnershipControls", { PutBucketOwnershipControls: "manage" }),
  op("PutObject", { ...put, PutObjectAcl: "manage" }, (call) => withHeaders(call, { "x-amz-grant-read": "id=ada" })),
  ...same("list", "GetBucketLocation", "GetBucketVersioning"),
  ...same(
    "manage",
    "PutBucketVersioning",
    "GetBucketPolicyStatus",
    "GetBucketPolicy",
    "PutBucketPolicy",
    "DeleteBucketPolicy",
  ),
  ...same(
    "manage",
    "GetBucketAcl",
    "PutBucketAcl",
    "GetBucketTagging",
    "PutBucketTagging",
    "GetObjectAcl",
    "PutObjectAcl",
  ),
  ...same("read", "GetObject", "GetObjectTagging"),
  ...same("write", "PutObjectTagging", "DeleteObjectTagging", "AbortMultipartUpload"),
  ...same("delete", "DeleteObject"),
  { ...op("DeleteBucket", { DeleteBucket: "manage" }), status: 409 },
  op("GetBucketEncryption", { GetEncryptionConfiguration: "manage" }),
  ...["Put", "Delete"].map((verb) => op(`${verb}BucketEncryption`, { PutEncryptionConfiguration: "manage" })),
  op("GetBucketCors", { GetBucketCORS: "manage" }),
  op("PutBucketCors", { PutBucketCORS: "manage" }),
  op("DeleteBucketCors", { PutBucketCORS: "manage" }),
  op("DeleteBucketTagging", { PutBucketTagging: "manage" }),
  op("GetBucketLifecycleConfiguration", { GetLifecycleConfiguration: "manage" }),
  op("PutBucketLifecycleConfiguration", { PutLifecycleConfiguration: "manage" }),
  op("DeleteBucketLifecycle", { PutLifecycleConfiguration: "manage" }),
  op("GetBucketNotificationConfiguration", { GetBucketNotification: "manage" }),
  op("PutBucketNotificationConfiguration", { PutBucketNotification: "manage" }),
  op("ListObjectVersions", { ListBucketVersions: "list" }),
  op("ListMultipartUploads", { ListBucketMultipartUploads: "list" }),
  op("ListParts", { ListMultipartUploadParts: "write" }),
  ...["ListObjects", "ListObjectsV2", "HeadBucket"].map((name) => op(name, list)),
  op("HeadObject", get),
  op("GetObjectAttributes", { ...get, GetObjectAttributes: "read" }),
  op("GetObjectAttributes", { GetObjectVersion: "read", GetObjectVersionAttributes: "read" }, ofVersion),
  ...["PutObject", "PostObject", "CreateMultipartUpload", "UploadPart", "CompleteMultipartUpload"].map((name) =>
    op(name, put),
  ),
  ...["CopyObject", "UploadPartCopy"].flatMap((name) => [
    op(name, { ...put, ...get }),
    op(name, { ...put, GetObjectVersion: "read" }, fromVersion),
  ]),
  ...["PutObject", "CreateMultipartUpload", "CopyObject"].flatMap((name) => {
    const needs = name === "CopyObject" ? { ...put, ...get } : put;
    return [
      op(name, needs, (call) => withHeaders(call, { "x-amz-acl": "private" })),
      op(name, { ...needs, PutObjectAcl: "manage" }, (call) => withHeaders(call, { "x-amz-acl": "public-read" })),
      op(name, { ...needs, PutObjectAcl: "manage" }, (call) => withParameter(call, "X-Amz-Acl=authenticated-read")),
      op(name, { ...needs, PutObjectTagging: "write" }, (call) => withHeaders(call, { "x-amz-tagging": "a=b" })),
    ];
  }),
  op("PostObject", { ...put, PutObjectAcl: "manage" }, (call) => ({
    ...call,
    body: Buffer.from(
      `--edge\r\nContent-Disposition: form-data; name="acl"\r\n\r\npublic-read\r\n${String(call.body)}`,
    ),
  })),
  ...["GetObject", "HeadObject"].map((name) => op(name, { GetObjectVersion: "read" }, ofVersion)),
  op("GetObjectTagging", { GetObjectVersionTagging: "read" }, ofVersion),
  op("PutObjectTagging", { PutObjectVersionTagging: "write" }, ofVersion),
  op("DeleteObjectTagging", { DeleteObjectVersionTagging: "write" }, ofVersion),
  op("GetObjectAcl", { GetObjectVersionAcl: "manage" }, ofVersion),
  op("PutObjectAcl", { PutObjectVersionAcl: "manage" }, ofVersion),
  op("DeleteObject", { DeleteObjectVersion: "delete" }, ofVersion),
  op("DeleteObject", { DeleteObjectVersion: "delete" }, ofNull),
  op("DeleteObjects", { DeleteObject: "delete" }),
  op("DeleteObjects", { DeleteObjectVersion: "delete" }, (call, { versionId }) => ({
    ...call,
    body: Buffer.from(String(call.body).replace("</Key>", `</Key><VersionId>${versionId}</VersionId>`)),
  })),
];

const API = "/_althing/v1/";
const api = (name: string, needs: Case["needs"], input: (path: string, sample: SampleBucket) => object): Case => ({
  name: name.includes("/") ? name : `files/${name}`,
  needs,
  call: (sample) => ({
    method: "POST",
    path: `${API}${name.includes("/") ? name : `files/${name}`}`,
    body: Buffer.from(JSON.stringify(input(`${sample.bucket}/${SAMPLE_KEY}`, sample))),
  }),
});
const bytes = (method: string, needs: Case["needs"], query = (_: SampleBucket): string => "", headers = {}): Case => ({
  name: `${method} files`,
  needs,
  call: (sample) => ({ method, path: `${API}files/${sample.bucket}/${SAMPLE_PATH}${query(sample)}`, headers }),
});
const file = (path: string): object => ({ path });
const directory = (_: string, { bucket }: SampleBucket): object => ({ path: `${bucket}/dir/` });
const upload = (path: string, { uploadId }: SampleBucket): object => ({ path, upload: uploadId });
const move = { ...get, ...put, DeleteObject: "delete" } as const;
const manage = { ManageBucket: "manage" } as const;
const version = ({ versionId }: SampleBucket): string => `?version=${versionId}`;

const fileCases: readonly Case[] = [
  ...["GET", "HEAD"].flatMap((method) => [bytes(method, get), bytes(method, { GetObjectVersion: "read" }, version)]),
  bytes("GET", { GetObjectVersion: "read" }, version, { range: "bytes=-2" }),
  bytes("PUT", put),
  bytes("PUT", put, () => "?append=token"),
  bytes("PUT", put, ({ uploadId }) => `?upload=${encodeURIComponent(uploadId)}&part=2`),
  bytes("DELETE", { DeleteObject: "delete" }),
  ...["stat", "locate"].map((name) => api(name, get, file)),
  ...["list", "usage", "quota", "quotas", "snapshots"].map((name) => api(name, list, directory)),
  { ...api("remove-bucket", { DeleteBucket: "manage" }, (_, { bucket }) => ({ bucket })), status: 409 },
  api("copy", { ...get, ...put }, (from) => ({ from, to: `${from}2` })),
  api("rename", move, (from) => ({ from, to: `${from}2` })),
  {
    ...api("rename", { ...move, ...list }, (_, { bucket }) => ({ from: `${bucket}/dir/`, to: `${bucket}/dir2/` })),
    withVersions: { GetObjectVersion: "read", DeleteObjectVersion: "delete" },
  },
  api("remove", { DeleteObject: "delete" }, (path) => ({ paths: [path] })),
  api("quota", manage, (_, { bucket }) => ({ path: bucket, files: 100 })),
  api("make-snapshot", manage, (_, { bucket }) => ({ path: bucket, name: "s" })),
  { ...api("remove-snapshot", manage, (_, { bucket }) => ({ path: bucket, name: "s" })), status: 404 },
  api("erasure", list, (_, { bucket }) => ({ bucket })),
  api("erasure", manage, (_, { bucket }) => ({ bucket, layout: null })),
  api("trash-days", list, (_, { bucket }) => ({ bucket })),
  { ...api("trash-days", manage, (_, { bucket }) => ({ bucket, days: 1 })), status: 400 },
  api("cors", { GetBucketCORS: "manage" }, (_, { bucket }) => ({ bucket })),
  api("cors", { PutBucketCORS: "manage" }, (_, { bucket }) => ({ bucket, rules: [] })),
  api("presign", get, (path) => ({ path, method: "GET", expiresInMs: 1 })),
  api("presign", put, (path) => ({ path, method: "PUT", expiresInMs: 1 })),
  api("object-lock", { GetBucketObjectLockConfiguration: "list" }, (_, { bucket }) => ({ bucket })),
  api(
    "object-lock",
    { PutBucketObjectLockConfiguration: "manage", PutBucketVersioning: "manage" },
    (_, { bucket }) => ({ bucket, defaultRetention: null }),
  ),
  api("trash", { ...list, ListBucketVersions: "list" }, directory),
  { ...api("restore", { ...get, ...put, GetObjectVersion: "read" }, file), status: 404 },
  api("empty-trash", { DeleteObject: "delete", DeleteObjectVersion: "delete" }, directory),
  api("uploads", { ListBucketMultipartUploads: "list" }, directory),
  api("start-upload", put, file),
  api("parts", { ListMultipartUploadParts: "write" }, upload),
  { ...api("complete-upload", put, (path, sample) => ({ ...upload(path, sample), parts: [] })), status: 400 },
  api("abort-upload", { AbortMultipartUpload: "write" }, upload),
  api("console/versions", { ListBucketVersions: "list" }, file),
  { ...api("console/parquet", get, file), status: 400 },
];

let keyspace: MemoryKeyspace;
let rig: S3Rig;
const keys = new Map<string, Promise<AccessKey>>();

beforeAll(async () => {
  keyspace = memoryKeyspace();
  rig = await S3Rig.open({ keyspace });
});
afterAll(async () => {
  await rig.close();
  await keyspace.close();
});

type Permission = ActionOn<"bucket">;
const allRights: readonly Permission[] = actionsOn.bucket;

function userWith(actions: readonly Permission[]): Promise<AccessKey> {
  const name = ["user", ...actions].join("-");
  const permissions =
    actions.length === 0 ? [] : [{ actions, resource: { type: "bucket", name: "*", prefix: "" } as const }];
  const key = keys.get(name) ?? rig.addUser({ name, isAdmin: false, permissions });
  keys.set(name, key);
  return key;
}

async function check(one: Case, versioning: BucketSettings["versioning"]): Promise<void> {
  const needs = { ...one.needs, ...(versioning === "never" ? {} : one.withVersions) };
  const actions = Object.keys(needs).map((name) => `s3:${name}`);
  const permissions = allRights.filter((right) => Object.values(needs).includes(right));
  const sample = await sampleBucket(rig.store, one.isLocked === true ? "locked" : versioning);
  const arn = `arn:aws:s3:::${sample.bucket}`;
  const store = (statement: object): Promise<void> => {
    const policy = JSON.stringify({ Statement: { Principal: "*", Resource: [arn, `${arn}/dir*`], ...statement } });
    return rig.store.changeBucket(sample.bucket, (old) => ({ ...old, documents: { ...old.documents, policy } }));
  };
  const statusFor = async (user: readonly Permission[]): Promise<number> => {
    const { status, code } = await rawCall(rig.endpoint, { ...one.call(sample), key: await userWith(user) });
    return code === "AccessDenied" ? 403 : status; // DeleteObjects has its errors in a 200
  };
  const before = await stateOf(rig.store, sample.bucket);
  const { documents } = (await rig.store.bucket(sample.bucket)).settings;
  for (const right of permissions) {
    expect(await statusFor(allRights.filter((other) => other !== right)), `every right but ${right}`).toBe(403);
  }
  for (const action of actions) {
    await store({ Effect: "Allow", NotAction: action });
    expect(await statusFor([]), `every action but ${action}`).toBe(403);
    await store({ Effect: "Deny", Action: action });
    expect(await statusFor(allRights), `every right, and a Deny of ${action}`).toBe(403);
  }
  await store({ Effect: "Allow", Action: "s3:*", Resource: `${arn}/other/*` });
  expect(await statusFor([]), "every action on other keys").toBe(403);
  await rig.store.changeBucket(sample.bucket, (old) => ({ ...old, documents }));
  expect(await stateOf(rig.store, sample.bucket)).toBe(before);

  // The request may succeed only once: by the permissions in one versioning state, by the policy in the others.
  const isByRights = versioning === "suspended";
  await store(isByRights ? { Effect: "Deny", NotAction: actions } : { Effect: "Allow", Action: actions });
  expect([200, 204, 206, one.status]).toContain(await statusFor(isByRights ? permissions : []));
}

test("the cases cover every operation and call that names a bucket", () => {
  const covered = new Set([...s3Cases, ...fileCases].map(({ name }) => name));
  const all = [...operations.map(({ name }) => name), ...Object.keys(accessesOf).map((name) => `files/${name}`)];
  expect(all.filter((name) => !covered.has(name))).toEqual([
    ...["ListBuckets", "CreateBucket"],
    ...["files/buckets", "files/create-bucket", "files/health"],
  ]);
});

describe.each(["never", "enabled", "suspended"] as const)("with versioning %s", (versioning) => {
  const cases = [...s3Cases, ...fileCases].map((one) => [one.name, Object.keys(one.needs).join(", "), one] as const);
  test.concurrent.each(cases)("%s needs %s", (_name, _needs, one) => check(one, versioning));
});

test("a bucket is created with the permission manage, through both APIs", async () => {
  const calls = [
    { method: "PUT", path: "/by-s3" },
    { method: "POST", path: `${API}files/create-bucket`, body: '{"bucket":"by-api"}' },
  ];
  for (const call of calls) {
    const others = await userWith(allRights.filter((right) => right !== "manage"));
    expect((await rawCall(rig.endpoint, { ...call, key: others })).status).toBe(403);
    expect((await rawCall(rig.endpoint, { ...call, key: await userWith(["manage"]) })).status).toBe(200);
  }
});

test("public ACLs allow anonymous clients exactly what they do on Amazon S3", async () => {
  const allowed = ["ListBucket", "ListBucketVersions", "ListBucketMultipartUploads", "GetBucketLocation", "GetObject"];
  allowed.push("PutObject", "DeleteObject", "AbortMultipartUpload", "ListMultipartUploadParts", "GetObjectAttributes");
  const open = async (): Promise<SampleBucket> => {
    const sample = await sampleBucket(rig.store, "enabled"); // only the current version becomes public
    await rig.store.changeBucket(sample.bucket, (old) => ({ ...old, documents: { acl: "public-read-write" } }));
    await rig.store.setAttributes({ bucket: sample.bucket, key: SAMPLE_KEY }, { acl: "public-read" });
    return sample;
  };
  let sample = await open();
  for (const { name, needs, call } of s3Cases.filter(
    (one) => !(one.isLocked === true && "DeleteObject" in one.needs),
  )) {
    const { status, code } = await rawCall(rig.endpoint, call(sample));
    const ofUpload = "PutObject" in needs ? ["PutObjectAcl", "PutObjectTagging"] : [];
    const isAllowed = Object.keys(needs).every((action) => [...allowed, ...ofUpload].includes(action));
    expect([name, needs, status < 300 && code === undefined]).toEqual([name, needs, isAllowed]);
    if (isAllowed) sample = await open();
  }
});
