/** The checksums, sizes and conditions that a request declares are enforced. */
// @slow
import { hash } from "node:crypto";
import * as s3 from "@aws-sdk/client-s3";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ObjectWorld } from "../../fs/testing/object-world.ts";
import { type MemoryKeyspace, memoryKeyspace } from "../testing/memory-keyspace.ts";
import { type RawCall, type RawResponse, rawCall, S3Rig } from "../testing/s3-rig.ts";
import { SAMPLE_KEY, SAMPLE_PATH, sampleBucket, sampleRequest, stateOf, withHeaders } from "../testing/s3-samples.ts";

let keyspace: MemoryKeyspace;
let rig: S3Rig;
let client: s3.S3Client;
const Bucket = "photos";

beforeAll(async () => {
  keyspace = memoryKeyspace();
  rig = await S3Rig.open({ keyspace });
  client = rig.client();
  await client.send(new s3.CreateBucketCommand({ Bucket }));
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

describe("a checksum", () => {
  test("in a presigned URL is verified", async () => {
    const digests = {
      "x-amz-checksum-sha256": hash("sha256", "right", "base64"),
      "Content-MD5": hash("md5", "right", "base64"),
    };
    for (const [name, value] of Object.entries(digests)) {
      const call = { method: "PUT", path: `/photos/sum?${name}=${encodeURIComponent(value)}`, isPresigned: true };
      expect([await outcomeOf({ ...call, body: "wrong" }), await outcomeOf({ ...call, body: "right" })]).toEqual([
        "BadDigest",
        200,
      ]);
    }
  });

  test("of an object cannot be guessed with If-Match by the holder of a presigned PUT", async () => {
    const { ETag = "" } = await client.send(new s3.PutObjectCommand({ Bucket, Key: "pin", Body: "1234" }));
    const statusWith = async (signed: Partial<s3.PutObjectCommandInput>): Promise<number> => {
      const url = await getSignedUrl(client, new s3.PutObjectCommand({ Bucket, Key: "pin", ...signed }));
      return (await fetch(url, { method: "PUT", body: "new", headers: { "if-match": ETag } })).status;
    };
    expect([await statusWith({}), await statusWith({ IfMatch: ETag })]).toEqual([403, 200]);
  });

  test("of an empty body in a presigned URL is verified, unless the SDK has added it", async () => {
    const statusWith = async (input: Partial<s3.PutObjectCommandInput>): Promise<number> => {
      const url = await getSignedUrl(client, new s3.PutObjectCommand({ Bucket, Key: "sum", ...input }));
      return (await fetch(url, { method: "PUT", body: "not empty" })).status;
    };
    expect(await statusWith({})).toBe(200);
    expect(await statusWith({ ChecksumAlgorithm: "SHA256" })).toBe(200);
    expect(await statusWith({ ChecksumSHA256: hash("sha256", "", "base64") })).toBe(400);
  });

  test.each([
    ["x-amz-checksum-sha512", "x-amz-checksum-sha512", "NotImplemented"],
    [undefined, "x-amz-checksum-crc32", "MalformedTrailerError"],
    ["x-amz-checksum-sha1", "x-amz-checksum-crc32", "MalformedTrailerError"],
  ])("in a trailer is rejected if it cannot be verified: announced %s, sent %s", async (clientChecksum, sent, code) => {
    const headers = {
      "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
      "x-amz-decoded-content-length": "1",
      ...(clientChecksum === undefined ? {} : { "x-amz-trailer": clientChecksum }),
    };
    expect(
      await outcomeOf({ method: "PUT", path: "/photos/sum", headers, body: `1\r\nx\r\n0\r\n${sent}:AAAAAQ==\r\n\r\n` }),
    ).toBe(code);
  });

  test("of the body in a signature is verified by the file API too", async () => {
    const calls = [
      { method: "PUT", path: "/_althing/v1/files/photos/swapped", body: "aaa" },
      { method: "POST", path: "/_althing/v1/files/list", body: '{"path":"photos/a"}' },
    ];
    for (const call of calls) {
      expect(
        await outcomeOf({ ...call, tamper: (request) => (request.body = call.body.replace(/a(?=.{2}$)/, "b")) }),
      ).toBe(400);
      expect(await outcomeOf(call)).toBe(200);
    }
  });

  test("http-api/body-digest: of the body in a signature is verified before a binary call is decoded", async () => {
    const call = { method: "POST", path: "/_althing/v1/calls", body: "aaa" };
    expect((await send({ ...call, tamper: (request) => (request.body = "aab") })).text).toContain("SHA-256");
    expect((await send(call)).text).toContain("Cannot read the call");
  });
});

test("conditions that are true let a delete or an abort pass", async () => {
  const sample = await sampleBucket(rig.store);
  const { info } = await rig.store.get({ bucket: sample.bucket, key: SAMPLE_KEY });
  const { upload } = await rig.store.listParts({ ...sample, key: SAMPLE_KEY }, { limit: 1 });
  const at = (ms: number): string => new Date(ms).toUTCString();
  const deleteOne = async (condition: Partial<s3.ObjectIdentifier>): Promise<unknown> => {
    const Delete = { Objects: [{ Key: SAMPLE_KEY, ...condition }] };
    return (await client.send(new s3.DeleteObjectsCommand({ Bucket: sample.bucket, Delete }))).Errors?.[0]?.Code;
  };
  for (const off of [-1, 1]) {
    for (const condition of [
      { Size: 8 + off },
      { LastModifiedTime: new Date(info.modifiedMs + 1_000 * off) },
      { ETag: "x" },
    ]) {
      expect(await deleteOne(condition)).toBe("PreconditionFailed");
    }
  }
  const conditions = {
    "x-amz-if-match-size": "8",
    "x-amz-if-match-last-modified-time": at(info.modifiedMs),
    "x-amz-expected-bucket-owner": "ada",
  };
  expect(await outcomeOf(withHeaders(sampleRequest(sample, "DeleteObject"), conditions))).toBe(204);
  const initiated = { "x-amz-if-match-initiated-time": at(upload.startedMs) };
  expect(await outcomeOf(withHeaders(sampleRequest(sample, "AbortMultipartUpload"), initiated))).toBe(204);
});

test("x-amz-mp-object-size counts the chosen parts on every page of a long upload", async () => {
  const name = { bucket: Bucket, key: "long" };
  const uploadId = await rig.store.startUpload(name, { headers: {}, metadata: {}, tags: {}, owner: "ada" });
  const content = { type: "inline", bytes: Buffer.from("abc") } as const;
  await Promise.all(
    Array.from({ length: 1_002 }, (_, i) =>
      rig.store.putPart({ ...name, uploadId }, { partNumber: i + 1, content, etag: "e" }),
    ),
  );
  const complete = (parts: readonly number[], size: number): Promise<string | number> => {
    const listed = parts.map((part) => `<Part><PartNumber>${part}</PartNumber><ETag>e</ETag></Part>`).join("");
    const path = `/photos/long?uploadId=${encodeURIComponent(uploadId)}`;
    const body = `<CompleteMultipartUpload>${listed}</CompleteMultipartUpload>`;
    return outcomeOf({ method: "POST", path, body, headers: { "x-amz-mp-object-size": String(size) } });
  };
  // With the right size it gets as far as the check that parts are large enough.
  expect(await complete([1, 1_000, 1_001, 1_002], 12)).toBe("EntityTooSmall");
  expect([await complete([1_001], 0), await complete([1_001], 3)]).toEqual(["InvalidRequest", 200]);
});

test.each([1, 3, 7])(
  "each of %d parts keeps its checksum, in the object's row or beside it, and in a copy",
  async (count) => {
    const world = new ObjectWorld(); // parts are tiny, and long lists begin at 7 entries
    const { store } = world;
    const name = { bucket: Bucket, key: "parts" };
    const values = Array.from({ length: count }, (_, i) => hash("sha1", `part ${i}`, "base64"));
    const work = async (): Promise<unknown> => {
      await store.createBucket(Bucket, { owner: "" });
      const checksum = { algorithm: "sha1", type: "composite" } as const;
      const uploadId = await store.startUpload(name, { headers: {}, metadata: {}, tags: {}, owner: "", checksum });
      for (const [i, value] of values.entries()) {
        const content = { type: "inline", bytes: Buffer.from(`part ${i}`) } as const;
        await store.putPart(
          { ...name, uploadId },
          { partNumber: i + 1, content, etag: "e", checksum: { ...checksum, value } },
        );
      }
      await store.completeUpload(
        { ...name, uploadId },
        values.map((_, i) => ({ partNumber: i + 1, etag: "e" })),
      );
      const copy = { ...name, key: "copy" };
      await store.copy(name, copy, {});
      await store.append(name, { type: "inline", bytes: Buffer.from("more") });
      return [(await store.get(copy)).info.partChecksums, (await store.get(name)).info.partChecksums];
    };
    expect(await world.until(work())).toEqual([values.map((value) => `sha1:${value}`), undefined]);
  },
);

test.each(["CRC32", "CRC64NVME", "SHA256"] as const)("the %s of each part is reported", async (ChecksumAlgorithm) => {
  const name = { Bucket, Key: "archive" };
  const field = `Checksum${ChecksumAlgorithm}` as const;
  const { UploadId } = await client.send(new s3.CreateMultipartUploadCommand({ ...name, ChecksumAlgorithm }));
  const Parts: s3.CompletedPart[] = [];
  for (const [i, Body] of [Buffer.alloc(5 * 1024 * 1024), Buffer.from("end")].entries()) {
    const part = await client.send(
      new s3.UploadPartCommand({ ...name, UploadId, PartNumber: i + 1, Body, ChecksumAlgorithm }),
    );
    Parts.push({ PartNumber: i + 1, ETag: part.ETag, [field]: part[field] });
  }
  await client.send(new s3.CompleteMultipartUploadCommand({ ...name, UploadId, MultipartUpload: { Parts } }));
  for (const [i, part] of Parts.entries()) {
    const page = { ObjectAttributes: ["ObjectParts" as const], PartNumberMarker: String(i), MaxParts: 1 };
    const { ObjectParts } = await client.send(new s3.GetObjectAttributesCommand({ ...name, ...page }));
    const head = await client.send(new s3.HeadObjectCommand({ ...name, PartNumber: i + 1, ChecksumMode: "ENABLED" }));
    expect([ObjectParts?.Parts?.map((one) => one[field]), head[field]]).toEqual([[expect.any(String)], part[field]]);
    expect(ObjectParts?.Parts?.[0]?.[field]).toBe(part[field]);
  }
});

test("reads have the same conditions in S3 and the file API", async () => {
  const etag = String((await send({ method: "PUT", path: "/photos/if", body: "hello" })).headers["etag"]);
  const [past, future] = [new Date(0).toUTCString(), new Date(2 ** 42).toUTCString()];
  const cases: readonly (readonly [Readonly<Record<string, string>>, number])[] = [
    [{ "if-match": `"other", ${etag}` }, 200],
    [{ "if-match": '"other"' }, 412],
    [{ "if-none-match": `"other", ${etag}` }, 304],
    [{ "if-none-match": "*" }, 304],
    [{ "if-none-match": '"other"' }, 200],
    [{ "if-unmodified-since": past }, 412],
    [{ "if-unmodified-since": future }, 200],
    [{ "if-modified-since": past }, 200],
    [{ "if-modified-since": future }, 304],
    ...[etag, '"other"', past, future].map((value) => [{ "if-range": value }, 200] as const),
  ];
  for (const [conditions, status] of cases) {
    const attributes = { ...conditions, "x-amz-object-attributes": "ETag" };
    expect([conditions, (await send({ path: "/photos/if?attributes", headers: attributes })).status]).toEqual([
      conditions,
      status,
    ]);
    for (const range of [{}, { range: "bytes=1-2" }, { range: "bytes=-2" }]) {
      const headers = { ...conditions, ...range };
      const read = async (path: string): Promise<readonly unknown[]> => {
        const answer = await send({ path, headers });
        return answer.status === 412 ? [headers, 412] : [headers, answer.status, answer.text, answer.headers["etag"]];
      };
      expect(await read("/_althing/v1/files/photos/if")).toEqual(await read("/photos/if"));
    }
  }
  expect((await send({ path: "/_althing/v1/files/photos/if?versionId=1" })).status).toBe(400);
  const misspelt = { method: "PUT", path: "/_althing/v1/files/photos/if", headers: { "x-althing-meta": "{}" } };
  expect((await send(misspelt)).status).toBe(400);
});

test("file-http/nothing-ignored: the file API rejects a parameter or condition that it would ignore", async () => {
  const { bucket, versionId, uploadId } = await sampleBucket(rig.store, "enabled");
  const before = await stateOf(rig.store, bucket);
  const path = `/_althing/v1/files/${bucket}/${SAMPLE_PATH}`;
  const calls: readonly RawCall[] = [
    { method: "DELETE", path: `${path}?version=${versionId}` },
    { method: "DELETE", path, headers: { "if-match": "x" } },
    { method: "PUT", path: `${path}?part=1` },
    { method: "PUT", path: `${path}?append=t&upload=${encodeURIComponent(uploadId)}` },
    { method: "PUT", path: `${path}?append=true` },
    { method: "PUT", path, headers: { "content-encoding": "gzip" } },
    { method: "POST", path: "/_althing/v1/files/buckets", headers: { "if-none-match": "*" } },
    { method: "PUT", path: `${path}?append=t`, headers: { "if-match": "x" } },
    { method: "PUT", path, headers: { "x-amz-checksum-crc32": "AAAAAQ==" } },
  ];
  for (const call of calls) expect([call, await outcomeOf(call)]).toEqual([call, 400]);
  expect(await stateOf(rig.store, bucket)).toBe(before);
});
