/** SSE-S3 and SSE-C over HTTP, with `@aws-sdk/client-s3`. A trusted proxy's header stands for TLS. */
// @slow
import { createHash, randomBytes } from "node:crypto";
import * as s3 from "@aws-sdk/client-s3";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { rawCall, S3Rig } from "../testing/s3-rig.ts";

vi.setConfig({ testTimeout: 120_000 });

let rig: S3Rig;
let client: s3.S3Client;
let count = 0;

function overTls(plain: s3.S3Client): s3.S3Client {
  plain.middlewareStack.add(
    (next) => (args) => {
      (args.request as { headers: Record<string, string> }).headers["x-forwarded-proto"] = "https";
      return next(args);
    },
    { step: "build" },
  );
  return plain;
}

beforeAll(async () => {
  rig = await S3Rig.open({ trustedProxies: ["127.0.0.1"] });
  client = overTls(rig.client());
});

afterAll(() => rig.close());

async function newBucket(): Promise<string> {
  const Bucket = `bucket-${++count}`;
  await client.send(new s3.CreateBucketCommand({ Bucket }));
  return Bucket;
}

const refused = (status: number, name: string): unknown =>
  expect.objectContaining({ name, $metadata: expect.objectContaining({ httpStatusCode: status }) });
const digest = (name: string, bytes: Uint8Array | string, as: "hex" | "base64"): string =>
  createHash(name).update(bytes).digest(as);

interface Mode {
  /** For the request that creates an object. */
  readonly create: { readonly ServerSideEncryption?: "AES256" } & Mode["key"];
  /** For every other request. */
  readonly key: { readonly SSECustomerAlgorithm?: string; readonly SSECustomerKey?: string };
  readonly source: object;
  readonly reported: readonly unknown[];
}

function customer(): Mode {
  const bytes = randomBytes(32);
  const key = { SSECustomerAlgorithm: "AES256", SSECustomerKey: bytes.toString("base64") };
  const source = { CopySourceSSECustomerAlgorithm: "AES256", CopySourceSSECustomerKey: key.SSECustomerKey };
  return { create: key, key, source, reported: [undefined, "AES256", digest("md5", bytes, "base64")] };
}

const modes = {
  none: { create: {}, key: {}, source: {}, reported: [undefined, undefined, undefined] },
  managed: {
    create: { ServerSideEncryption: "AES256" },
    key: {},
    source: {},
    reported: ["AES256", undefined, undefined],
  },
  customer: customer(),
  otherCustomer: customer(),
} as const satisfies Record<string, Mode>;

const reportedBy = (response: Omit<s3.UploadPartCopyOutput, "RequestCharged">): readonly unknown[] => [
  response.ServerSideEncryption,
  response.SSECustomerAlgorithm,
  response.SSECustomerKeyMD5,
];

/** Also checks the response's headers, the checksum, and what is stored. */
async function expectObject(name: { Bucket: string; Key: string }, mode: Mode, expected: Buffer): Promise<void> {
  const response = await client.send(new s3.GetObjectCommand({ ...name, ...mode.key, ChecksumMode: "ENABLED" }));
  expect(expected.equals((await response.Body?.transformToByteArray()) ?? expect.unreachable())).toBe(true);
  expect(reportedBy(response)).toEqual(mode.reported);
  const { content } = await rig.store.get({ bucket: name.Bucket, key: name.Key });
  const stored = Buffer.from(rig.contents.bytesOf(content));
  const samples = expected.length === 0 ? [] : [expected.subarray(0, 16), expected.subarray(-16)];
  for (const sample of samples) expect(stored.includes(sample)).toBe(mode === modes.none);
}

describe.each(Object.entries<Mode>(modes).slice(0, 3))("with the mode %s", (label, mode) => {
  test.each([0, 20, 70_001])("an object of %i bytes is written and read, whole and in ranges", async (size) => {
    const [name, Body] = [{ Bucket: await newBucket(), Key: "größe" }, randomBytes(size)];
    const put = await client.send(
      new s3.PutObjectCommand({ ...name, Body, ...mode.create, ChecksumAlgorithm: "SHA256" }),
    );
    expect(reportedBy(put)).toEqual(mode.reported);
    expect(put.ETag === `"${digest("md5", Body, "hex")}"`).toBe(label !== "customer");
    await expectObject(name, mode, Body);
    const read = { ...name, ...mode.key };
    const head = await client.send(new s3.HeadObjectCommand({ ...read, IfMatch: put.ETag, ChecksumMode: "ENABLED" }));
    expect([head.ETag, head.ContentLength, head.ChecksumSHA256]).toEqual([
      put.ETag,
      size,
      digest("sha256", Body, "base64"),
    ]);
    const { Contents } = await client.send(new s3.ListObjectsV2Command(name));
    const { Versions } = await client.send(new s3.ListObjectVersionsCommand(name));
    expect([Contents?.[0]?.ETag, Versions?.[0]?.ETag]).toEqual([put.ETag, put.ETag]);
    const unchanged = client.send(new s3.GetObjectCommand({ ...read, IfNoneMatch: put.ETag }));
    await expect(unchanged).rejects.toMatchObject({ $metadata: { httpStatusCode: 304 } });
    if (size > 0) {
      const range = await client.send(new s3.GetObjectCommand({ ...read, Range: "bytes=17-" }));
      expect(await range.Body?.transformToString("hex")).toBe(Body.subarray(17).toString("hex"));
    }
    const replace = (IfMatch: string | undefined) =>
      client.send(new s3.PutObjectCommand({ ...name, Body, IfMatch, ...mode.create }));
    await expect(replace('"other"')).rejects.toEqual(refused(412, "PreconditionFailed"));
    const { ETag: IfMatch } = await replace(put.ETag);
    await client.send(new s3.DeleteObjectCommand({ ...name, IfMatch }));
  });

  test.each(Object.entries<Mode>(modes))("an object is copied to the mode %s, whole and as a part", async (_, to) => {
    const [Bucket, Body] = [await newBucket(), randomBytes(9_000)];
    const { ETag } = await client.send(new s3.PutObjectCommand({ Bucket, Key: "a", Body, ...mode.create }));
    const source = { CopySource: `${Bucket}/a`, CopySourceIfMatch: ETag, ...mode.source };
    const name = { Bucket, Key: "b" };
    const copy = await client.send(
      new s3.CopyObjectCommand({ ...name, ...source, ...to.create, ChecksumAlgorithm: "SHA1" }),
    );
    expect([...reportedBy(copy), copy.CopyObjectResult?.ChecksumSHA1]).toEqual([
      ...to.reported,
      digest("sha1", Body, "base64"),
    ]);
    await expectObject(name, to, Body);

    const { UploadId } = await client.send(new s3.CreateMultipartUploadCommand({ ...name, ...to.create }));
    const upload = { ...name, UploadId, ...to.key };
    const part = await client.send(
      new s3.UploadPartCopyCommand({ ...upload, ...source, PartNumber: 1, CopySourceRange: "bytes=21-8000" }),
    );
    expect(reportedBy(part)).toEqual(to.reported);
    const Parts = [{ PartNumber: 1, ETag: part.CopyPartResult?.ETag }];
    await client.send(new s3.CompleteMultipartUploadCommand({ ...name, UploadId, MultipartUpload: { Parts } }));
    await client.send(new s3.DeleteObjectCommand({ Bucket, Key: "a" }));
    await expectObject(name, to, Body.subarray(21, 8_001));
  });

  test("a multipart upload has its parts and their checksums", async () => {
    const name = { Bucket: await newBucket(), Key: "film" };
    const bodies = [Buffer.alloc(5 * 1024 * 1024 + 1, "a film of five megabytes"), randomBytes(33)];
    const { UploadId } = await client.send(
      new s3.CreateMultipartUploadCommand({ ...name, ...mode.create, ChecksumAlgorithm: "SHA1" }),
    );
    const upload = { ...name, UploadId, ...mode.key };
    const sums = bodies.map((body) => digest("sha1", body, "base64"));
    for (const [i, Body] of bodies.entries())
      await client.send(new s3.UploadPartCommand({ ...upload, PartNumber: i + 1, Body, ChecksumSHA1: sums[i] }));
    const { Parts } = await client.send(new s3.ListPartsCommand(upload));
    // A delayed duplicate keeps the ETag valid.
    const again = { PartNumber: 2, Body: bodies[1] ?? "", ChecksumSHA1: sums[1] };
    await client.send(new s3.UploadPartCommand({ ...upload, ...again }));
    expect(Parts?.map(({ ChecksumSHA1 }) => ChecksumSHA1)).toEqual(sums);
    const complete = () =>
      client.send(new s3.CompleteMultipartUploadCommand({ ...upload, MultipartUpload: { Parts } }));
    const [done, retried] = [await complete(), await complete()];
    expect([retried.ETag, retried.ChecksumSHA1]).toEqual([done.ETag, done.ChecksumSHA1]);
    await expectObject(name, mode, Buffer.concat(bodies));
    const read = { ...name, ...mode.key };
    const second = await client.send(new s3.GetObjectCommand({ ...read, PartNumber: 2, ChecksumMode: "ENABLED" }));
    expect([await second.Body?.transformToString("hex"), second.ChecksumSHA1]).toEqual([
      bodies[1]?.toString("hex"),
      sums[1],
    ]);
    const about = await client.send(
      new s3.GetObjectAttributesCommand({ ...read, ObjectAttributes: ["ETag", "ObjectParts"] }),
    );
    expect([`"${about.ETag}"`, about.ObjectParts?.Parts?.map((it) => it.ChecksumSHA1)]).toEqual([done.ETag, sums]);
  });
});

describe("SSE-C", () => {
  test("rejects a missing, a wrong and an unneeded key", async () => {
    const Bucket = await newBucket();
    await client.send(new s3.PutObjectCommand({ Bucket, Key: "c", Body: "secret", ...modes.customer.create }));
    await client.send(new s3.PutObjectCommand({ Bucket, Key: "plain", Body: "public" }));
    const { UploadId } = await client.send(
      new s3.CreateMultipartUploadCommand({ Bucket, Key: "u", ...modes.customer.create }),
    );
    for (const { key, source } of [modes.none, modes.otherCustomer]) {
      const part = { Bucket, Key: "u", UploadId, PartNumber: 1 };
      for (const command of [
        new s3.GetObjectCommand({ Bucket, Key: "c", ...key }),
        new s3.GetObjectAttributesCommand({ Bucket, Key: "c", ObjectAttributes: ["ETag"], ...key }),
        new s3.CopyObjectCommand({ Bucket, Key: "d", CopySource: `${Bucket}/c`, ...source }),
        new s3.UploadPartCommand({ ...part, Body: "x", ...key }),
        new s3.UploadPartCopyCommand({ ...part, CopySource: `${Bucket}/c`, ...modes.customer.key, ...source }),
        new s3.GetObjectCommand({ Bucket, Key: "plain", ...modes.customer.key }),
      ])
        await expect(client.send(command as s3.GetObjectCommand)).rejects.toEqual(refused(400, "InvalidRequest"));
    }
  });

  test("s3-encryption/customer-key-needs-tls", async () => {
    const put = new s3.PutObjectCommand({ Bucket: await newBucket(), Key: "c", Body: "x", ...modes.customer.create });
    await expect(rig.client().send(put)).rejects.toThrow("secure connection");
  });
});

test("s3-encryption/used-headers-only: SSE-KMS and misplaced or malformed headers change nothing", async () => {
  const Bucket = await newBucket();
  const sse = "x-amz-server-side-encryption";
  const key = { [`${sse}-customer-algorithm`]: "AES256", [`${sse}-customer-key`]: Buffer.alloc(32).toString("base64") };
  const whole = { ...key, [`${sse}-customer-key-md5`]: digest("md5", Buffer.alloc(32), "base64") };
  for (const [method, query, headers, code] of [
    ["PUT", "", { [sse]: "aws:kms" }, "NotImplemented"],
    ["PUT", "", { [`${sse}-aws-kms-key-id`]: "k" }, "NotImplemented"],
    ["PUT", "", { [sse]: "AES128" }, "InvalidArgument"],
    ["PUT", "", key, "InvalidArgument"],
    ["PUT", "", { ...whole, [`${sse}-customer-key`]: "AAAA" }, "InvalidArgument"],
    ["PUT", "", { ...whole, [`${sse}-customer-key-md5`]: "AAAA" }, "InvalidArgument"],
    ["PUT", "", { ...whole, [sse]: "AES256" }, "InvalidArgument"],
    ["PUT", "?tagging", { [sse]: "AES256" }, "InvalidArgument"],
    ["GET", "", { [sse]: "AES256" }, "InvalidArgument"],
  ] as const) {
    const call = { method, path: `/${Bucket}/a${query}`, headers: { ...headers, "x-forwarded-proto": "https" } };
    expect((await rawCall(rig.endpoint, { ...call, key: rig.admin })).code, JSON.stringify(headers)).toBe(code);
  }
  expect((await client.send(new s3.ListObjectsV2Command({ Bucket }))).KeyCount).toBe(0);
});

test("default encryption applies to puts, forms and a copy onto itself, until it is deleted", async () => {
  const [Bucket, Body] = [await newBucket(), Buffer.from("twenty bytes of text")];
  const configure = (SSEAlgorithm: s3.ServerSideEncryption) => {
    const Rules = [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm } }];
    return client.send(new s3.PutBucketEncryptionCommand({ Bucket, ServerSideEncryptionConfiguration: { Rules } }));
  };
  const configuration = () => client.send(new s3.GetBucketEncryptionCommand({ Bucket }));
  await client.send(new s3.PutObjectCommand({ Bucket, Key: "old", Body }));
  await client.send(new s3.PutBucketAclCommand({ Bucket, ACL: "public-read-write" }));
  await expect(configure("aws:kms")).rejects.toEqual(refused(501, "NotImplemented"));
  await expect(configuration()).rejects.toEqual(refused(404, "ServerSideEncryptionConfigurationNotFoundError"));
  await configure("AES256");
  expect(JSON.stringify((await configuration()).ServerSideEncryptionConfiguration)).toContain("AES256");
  await client.send(new s3.PutObjectCommand({ Bucket, Key: "put", Body }));
  await client.send(
    new s3.CopyObjectCommand({ Bucket, Key: "old", CopySource: `${Bucket}/old`, ...modes.managed.create }),
  );
  const body = new FormData();
  body.set("key", "form");
  body.set("file", new Blob([Body]));
  const headers = { "x-amz-server-side-encryption": "AES256" };
  const misplaced = await fetch(`${rig.endpoint}/${Bucket}`, { method: "POST", body, headers });
  expect([misplaced.status, await misplaced.text()]).toEqual([400, expect.stringContaining("as a field of the form")]);
  expect((await fetch(`${rig.endpoint}/${Bucket}`, { method: "POST", body })).status).toBe(204);
  await client.send(new s3.DeleteBucketEncryptionCommand({ Bucket }));
  await client.send(new s3.PutObjectCommand({ Bucket, Key: "later", Body }));
  for (const Key of ["put", "old", "form"]) await expectObject({ Bucket, Key }, modes.managed, Body);
  await expectObject({ Bucket, Key: "later" }, modes.none, Body);
});

test("a policy requires encryption, and judges the parts of an upload by its start", async () => {
  const name = { Bucket: await newBucket(), Key: "a" };
  const permissions = [{ actions: ["write"], resource: { type: "bucket", name: name.Bucket, prefix: "" } }] as const;
  const bob = rig.client(await rig.addUser({ name: "bob", isAdmin: false, permissions }));
  const early = await bob.send(new s3.CreateMultipartUploadCommand(name));
  const Condition = { Null: { "s3:x-amz-server-side-encryption": true } };
  const Statement = {
    Effect: "Deny",
    Principal: "*",
    Action: "s3:PutObject",
    Resource: `arn:aws:s3:::${name.Bucket}/*`,
    Condition,
  };
  await client.send(new s3.PutBucketPolicyCommand({ ...name, Policy: JSON.stringify({ Statement }) }));
  await expect(bob.send(new s3.PutObjectCommand({ ...name, Body: "x" }))).rejects.toEqual(refused(403, "AccessDenied"));
  await bob.send(new s3.PutObjectCommand({ ...name, Body: "x", ...modes.managed.create }));
  const part = (UploadId: string | undefined) =>
    bob.send(new s3.UploadPartCommand({ ...name, UploadId, PartNumber: 1, Body: "x" }));
  await expect(part(early.UploadId)).rejects.toEqual(refused(403, "AccessDenied"));
  const { UploadId } = await bob.send(new s3.CreateMultipartUploadCommand({ ...name, ...modes.managed.create }));
  const Parts = [{ PartNumber: 1, ETag: (await part(UploadId)).ETag }];
  await bob.send(new s3.CompleteMultipartUploadCommand({ ...name, UploadId, MultipartUpload: { Parts } }));
});
