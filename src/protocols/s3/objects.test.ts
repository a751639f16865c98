/**
 * Objects over HTTP, as `@aws-sdk/client-s3` asks for them with its defaults: checksums in trailers, signed headers.
 */
import { Readable } from "node:stream";
import * as s3 from "@aws-sdk/client-s3";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { rawCall, S3Rig } from "../testing/s3-rig.ts";

let rig: S3Rig;
let client: s3.S3Client;
const Bucket = "photos";

beforeAll(async () => {
  rig = await S3Rig.open({ domains: ["localhost", "s3.example.com"] });
  client = rig.client();
  await client.send(new s3.CreateBucketCommand({ Bucket }));
});

afterAll(() => rig.close());

function put(
  Key: string,
  Body: NonNullable<s3.PutObjectCommandInput["Body"]>,
  more: Partial<s3.PutObjectCommandInput> = {},
) {
  return client.send(new s3.PutObjectCommand({ Bucket, Key, Body, ...more }));
}
const get = (Key: string, more: Partial<s3.GetObjectCommandInput> = {}) =>
  client.send(new s3.GetObjectCommand({ Bucket, Key, ...more }));
const head = (Key: string, more: Partial<s3.HeadObjectCommandInput> = {}) =>
  client.send(new s3.HeadObjectCommand({ Bucket, Key, ...more }));
const textOf = async (output: s3.GetObjectCommandOutput): Promise<string> =>
  (await output.Body?.transformToString()) ?? "";
const refused = (status: number, name?: string): unknown =>
  expect.objectContaining({
    ...(name === undefined ? {} : { name }),
    $metadata: expect.objectContaining({ httpStatusCode: status }),
  });

const HELLO = '"5d41402abc4b2a76b9719d911017c592"';

describe("an object", () => {
  test("comes back as it was stored, with its headers and metadata", async () => {
    const attributes = {
      ContentType: "text/plain",
      CacheControl: "no-cache",
      ContentLanguage: "is",
      ContentDisposition: "attachment",
      ContentEncoding: "gzip",
      Metadata: { color: "red", "with-dash": "a, b" },
    };
    expect((await put("a/b c+ü&<>.txt", "hello", attributes)).ETag).toBe(HELLO);
    const read = await get("a/b c+ü&<>.txt");
    expect(read).toMatchObject({ ...attributes, ContentLength: 5, ETag: HELLO, AcceptRanges: "bytes" });
    expect(await textOf(read)).toBe("hello");
    expect(await head("a/b c+ü&<>.txt")).toMatchObject({ ...attributes, ContentLength: 5, ETag: HELLO });
  });

  test("may be empty, and may come as a stream of unknown length", async () => {
    await put("empty", "");
    expect(await textOf(await get("empty"))).toBe("");
    const bytes = Buffer.alloc(300_000, "0123456789");
    await put("stream", Readable.from([bytes.subarray(0, 100_001), bytes.subarray(100_001)]), {
      ContentLength: 300_000,
    });
    expect(await textOf(await get("stream"))).toBe(bytes.toString());
  });

  test.each(["../..", "/a", "a//b", "a/", "./x", " ", "%41", "a?b#c", "k".repeat(1_024)])(
    "can have the key %j",
    async (key) => {
      await put(key, key);
      expect(await textOf(await get(key))).toBe(key);
      const { Contents } = await client.send(new s3.ListObjectsV2Command({ Bucket, Prefix: key }));
      expect(Contents?.map(({ Key }) => Key)).toContain(key);
    },
  );

  test("that is missing, deleted or in no bucket has S3's errors", async () => {
    await put("gone", "x");
    await client.send(new s3.DeleteObjectCommand({ Bucket, Key: "gone" }));
    await client.send(new s3.DeleteObjectCommand({ Bucket, Key: "gone" })); // again: that is no error
    await expect(get("gone")).rejects.toEqual(refused(404, "NoSuchKey"));
    await expect(head("gone")).rejects.toEqual(refused(404, "NotFound"));
    await expect(get("gone", { Bucket: "nowhere" })).rejects.toEqual(refused(404, "NoSuchBucket"));
    await expect(put("k".repeat(1_025), "x")).rejects.toEqual(refused(400, "KeyTooLongError"));
  });

  test("can have tags and a canned ACL", async () => {
    await put("tagged", "x", { Tagging: "a=1&b=two+words", ACL: "public-read" });
    const tagsOf = async () => (await client.send(new s3.GetObjectTaggingCommand({ Bucket, Key: "tagged" }))).TagSet;
    expect(await tagsOf()).toEqual([
      { Key: "a", Value: "1" },
      { Key: "b", Value: "two words" },
    ]);
    expect(await get("tagged")).toMatchObject({ TagCount: 2 });
    const TagSet = [{ Key: "<c>", Value: "&" }];
    await client.send(new s3.PutObjectTaggingCommand({ Bucket, Key: "tagged", Tagging: { TagSet } }));
    expect(await tagsOf()).toEqual(TagSet);
    await client.send(new s3.DeleteObjectTaggingCommand({ Bucket, Key: "tagged" }));
    expect(await tagsOf()).toEqual([]);

    const aclOf = async () => (await client.send(new s3.GetObjectAclCommand({ Bucket, Key: "tagged" }))).Grants;
    expect(await aclOf()).toMatchObject([
      { Grantee: { ID: "ada", Type: "CanonicalUser" }, Permission: "FULL_CONTROL" },
      { Grantee: { URI: "http://acs.amazonaws.com/groups/global/AllUsers", Type: "Group" }, Permission: "READ" },
    ]);
    expect((await fetch(`${rig.endpoint}/photos/tagged`)).status).toBe(200);
    await client.send(new s3.PutObjectAclCommand({ Bucket, Key: "tagged", ACL: "private" }));
    expect(await aclOf()).toHaveLength(1);
    expect((await fetch(`${rig.endpoint}/photos/tagged`)).status).toBe(403);
  });
});

test("the metadata key __proto__ is stored", async () => {
  await put("proto", "", { Metadata: Object.fromEntries([["__proto__", "x"]]) });
  expect(Object.keys((await rig.store.get({ bucket: Bucket, key: "proto" })).info.metadata)).toEqual(["__proto__"]);
});

test("attributes that no header can have are encoded or counted", async () => {
  const content = rig.contents.store(new Uint8Array(1));
  const metadata = { "two words": "x", name: "日本", line: "a\r\nb: c" };
  const object = {
    bucket: Bucket,
    key: "odd",
    content,
    etag: "x",
    headers: { "content-type": "a\nb" },
    metadata,
    tags: {},
  };
  await rig.store.put(object);
  const { Metadata, MissingMeta } = await head("odd");
  const encoded = (text: string): string => `=?UTF-8?B?${Buffer.from(text).toString("base64")}?=`;
  expect([Metadata, MissingMeta]).toEqual([{ name: encoded("日本"), line: encoded("a\r\nb: c") }, 1]);
});

describe("a range", () => {
  beforeAll(() => put("digits", "0123456789"));

  test.each([
    ["bytes=0-0", "0", "bytes 0-0/10"],
    ["bytes=3-5", "345", "bytes 3-5/10"],
    ["bytes=8-", "89", "bytes 8-9/10"],
    ["bytes=8-100", "89", "bytes 8-9/10"],
    ["bytes=-3", "789", "bytes 7-9/10"],
    ["bytes=-100", "0123456789", "bytes 0-9/10"],
  ])("%s is %s", async (Range, text, ContentRange) => {
    const read = await get("digits", { Range });
    expect(read).toMatchObject({ ContentRange, ContentLength: text.length, $metadata: { httpStatusCode: 206 } });
    expect(await textOf(read)).toBe(text);
    expect(await head("digits", { Range })).toMatchObject({
      ContentLength: text.length,
      $metadata: { httpStatusCode: 206 },
    });
  });

  test.each(["bytes=10-", "bytes=10-20", "bytes=-0"])("%s is not satisfiable", async (Range) => {
    await expect(get("digits", { Range })).rejects.toEqual(refused(416, "InvalidRange"));
  });

  test.each(["bytes=0-1,4-5", "bytes=5-3", "lines=1-2", "bytes=a-b"])("%s is ignored", async (Range) => {
    expect(await textOf(await get("digits", { Range }))).toBe("0123456789");
  });
});

describe("conditions", () => {
  const day = 86_400_000;
  let modified: number;
  beforeAll(async () => {
    await put("hello", "hello");
    modified = (await head("hello")).LastModified?.getTime() ?? 0;
  });

  test("of reads", async () => {
    const [before, after] = [new Date(modified - day), new Date(modified + day)];
    for (const conditions of [
      { IfMatch: HELLO },
      { IfNoneMatch: '"x"' },
      { IfModifiedSince: before },
      { IfUnmodifiedSince: after },
    ]) {
      expect(await textOf(await get("hello", conditions))).toBe("hello");
    }
    // An ETag is more exact than a date.
    expect(await textOf(await get("hello", { IfMatch: HELLO, IfUnmodifiedSince: before }))).toBe("hello");
    for (const conditions of [{ IfMatch: '"x"' }, { IfUnmodifiedSince: before }]) {
      await expect(get("hello", conditions)).rejects.toEqual(refused(412));
    }
    for (const conditions of [
      { IfNoneMatch: HELLO },
      { IfModifiedSince: after },
      { IfNoneMatch: HELLO, IfModifiedSince: before },
    ]) {
      await expect(get("hello", conditions)).rejects.toEqual(refused(304));
      await expect(head("hello", conditions)).rejects.toEqual(refused(304));
    }
  });

  test("of writes", async () => {
    await put("once", "1", { IfNoneMatch: "*" });
    await expect(put("once", "2", { IfNoneMatch: "*" })).rejects.toEqual(refused(412, "PreconditionFailed"));
    const { ETag = "" } = await head("once");
    await put("once", "3", { IfMatch: ETag });
    await expect(put("once", "4", { IfMatch: ETag })).rejects.toEqual(refused(412, "PreconditionFailed"));
    await expect(put("never", "5", { IfMatch: ETag })).rejects.toEqual(refused(404, "NoSuchKey"));
    expect(await textOf(await get("once"))).toBe("3");
    const drop = (IfMatch: string) => client.send(new s3.DeleteObjectCommand({ Bucket, Key: "once", IfMatch }));
    await expect(drop(ETag)).rejects.toEqual(refused(412, "PreconditionFailed"));
    await drop((await head("once")).ETag ?? "");
    await expect(head("once")).rejects.toEqual(refused(404));
    await expect(drop("*")).rejects.toEqual(refused(404, "NoSuchKey"));
  });

  test("of a delete fails at a delete marker, and adds no second one", async () => {
    const name = { Bucket: "claims", Key: "job" };
    await client.send(new s3.CreateBucketCommand(name));
    await client.send(new s3.PutBucketVersioningCommand({ ...name, VersioningConfiguration: { Status: "Enabled" } }));
    const { ETag = "" } = await client.send(new s3.PutObjectCommand({ ...name, Body: "1" }));
    const claim = () => client.send(new s3.DeleteObjectCommand({ ...name, IfMatch: ETag }));
    await claim();
    await expect(claim()).rejects.toEqual(refused(412, "PreconditionFailed"));
    const batch = new s3.DeleteObjectsCommand({ ...name, Delete: { Objects: [{ Key: name.Key, ETag }] } });
    expect((await client.send(batch)).Errors).toMatchObject([{ Code: "PreconditionFailed" }]);
    expect((await client.send(new s3.ListObjectVersionsCommand(name))).DeleteMarkers).toHaveLength(1);
  });

  test("of writes, by date", async () => {
    const statusOf = async (method: string, sinceMs: number, more = {}): Promise<number> => {
      const headers = { "if-unmodified-since": new Date(sinceMs).toUTCString(), ...more };
      return (await rawCall(rig.endpoint, { method, path: "/photos/dated", headers, key: rig.admin })).status;
    };
    expect(await statusOf("PUT", 0), "there is nothing that could be newer").toBe(200);
    const { LastModified, ETag } = await head("dated");
    const ms = Number(LastModified);
    for (const method of ["PUT", "DELETE"]) expect(await statusOf(method, ms - 1_000)).toBe(412);
    expect(await statusOf("PUT", ms)).toBe(200);
    expect(await statusOf("DELETE", 0, { "if-match": ETag }), "an ETag is more exact").toBe(204);
  });
});

test.each(["photos.localhost:7400", "photos.s3.example.com"])("the bucket may be in the host: %s", async (host) => {
  const call = { headers: { host }, key: rig.admin };
  expect((await rawCall(rig.endpoint, { ...call, method: "PUT", path: "/by/host", body: host })).status).toBe(200);
  expect(await textOf(await get("by/host"))).toBe(host);
  expect((await rawCall(rig.endpoint, { ...call, path: "/?list-type=2&prefix=by" })).text).toContain(
    "<Key>by/host</Key>",
  );
});

describe("checksums", () => {
  test.each([
    ["CRC32", "NhCmhg=="],
    ["CRC32C", "mnG7TA=="],
    ["CRC64NVME", "M3eFcAZSQlc="],
    ["SHA1", "qvTGHdzF6KLavt4PO0gs2a6pQ00="],
    ["SHA256", "LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ="],
  ] as const)("%s is verified, stored and sent again", async (algorithm, value) => {
    const name = `Checksum${algorithm}` as const;
    expect(await put("sum", "hello", { ChecksumAlgorithm: algorithm })).toMatchObject({ [name]: value });
    expect(await head("sum", { ChecksumMode: "ENABLED" })).toMatchObject({
      [name]: value,
      ChecksumType: "FULL_OBJECT",
    });
    expect(await textOf(await get("sum", { ChecksumMode: "ENABLED" }))).toBe("hello"); // the client checks it too
    const ObjectAttributes = ["Checksum", "ETag", "ObjectSize", "StorageClass"] as const;
    const command = new s3.GetObjectAttributesCommand({ Bucket, Key: "sum", ObjectAttributes: [...ObjectAttributes] });
    expect(await client.send(command)).toMatchObject({
      Checksum: { [name]: value, ChecksumType: "FULL_OBJECT" },
      ETag: HELLO.slice(1, -1),
      ObjectSize: 5,
      StorageClass: "STANDARD",
    });
    const wrong = Buffer.from(value, "base64").reverse().toString("base64");
    await expect(put("wrong", "hello", { [name]: wrong })).rejects.toEqual(refused(400, "BadDigest"));
    await expect(head("wrong")).rejects.toEqual(refused(404));
  });

  test("a wrong Content-MD5 is rejected, and nothing stays of it", async () => {
    const ContentMD5 = Buffer.alloc(16).toString("base64");
    await expect(put("wrong", "x".repeat(100), { ContentMD5 })).rejects.toEqual(refused(400, "BadDigest"));
    await expect(put("wrong", "x", { ContentMD5: "abc" })).rejects.toEqual(refused(400, "InvalidDigest"));
    await expect(head("wrong")).rejects.toEqual(refused(404));
  });
});

test("a snapshot is read like a folder and cannot be changed, and a full folder is QuotaExceeded with the name of the limit", async () => {
  await put("past/a", "hello");
  await rig.store.snapshots.create(Bucket, "past/", "monday");
  await put("past/a", "bye");
  const list = { Bucket, Prefix: "past/.snapshot/", Delimiter: "/" };
  const folders = await client.send(new s3.ListObjectsV2Command(list));
  expect(folders.CommonPrefixes).toEqual([{ Prefix: "past/.snapshot/monday/" }]);
  const files = await client.send(new s3.ListObjectsV2Command({ ...list, Prefix: "past/.snapshot/monday/" }));
  expect(files.Contents).toMatchObject([{ Key: "past/.snapshot/monday/a", ETag: HELLO }]);
  await expect(put("past/.snapshot/monday/a", "x")).rejects.toEqual(refused(403, "AccessDenied"));
  const CopySource = `${Bucket}/past/.snapshot/monday/a`;
  await client.send(new s3.CopyObjectCommand({ Bucket, Key: "past/a", CopySource }));
  expect(await textOf(await get("past/a"))).toBe("hello");
  await rig.store.changeFolderQuota(Bucket, "past/", () => ({ bytes: 6 }));
  const full = put("past/b", "xx");
  await expect(full).rejects.toEqual(refused(403, "QuotaExceeded"));
  await expect(full).rejects.toThrow("the quota of the folder past/ is 6 bytes, and 5 are there");
});
