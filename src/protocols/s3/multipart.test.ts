/** Uploads in parts and copies, with `@aws-sdk/client-s3` and `lib-storage`. */
// @slow
import { createHash } from "node:crypto";
import * as s3 from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { S3Rig } from "../testing/s3-rig.ts";

let rig: S3Rig;
let client: s3.S3Client;
const Bucket = "photos";
const MIB = 1024 ** 2;
/** Parts that differ, so that a wrong order is seen. */
const large = (seed: number, bytes = 5 * MIB): Buffer => Buffer.alloc(bytes, `part ${seed} `);
const md5 = (bytes: Uint8Array): string => createHash("md5").update(bytes).digest("hex");

beforeAll(async () => {
  rig = await S3Rig.open();
  client = rig.client();
  await client.send(new s3.CreateBucketCommand({ Bucket }));
});

afterAll(() => rig.close());

const refused = (status: number, name: string): unknown =>
  expect.objectContaining({ name, $metadata: expect.objectContaining({ httpStatusCode: status }) });

async function start(
  Key: string,
  more: Partial<s3.CreateMultipartUploadCommandInput> = {},
): Promise<{ Bucket: string; Key: string; UploadId: string }> {
  const { UploadId = "" } = await client.send(new s3.CreateMultipartUploadCommand({ Bucket, Key, ...more }));
  return { Bucket, Key, UploadId };
}
const bytesOf = async (Key: string, more: Partial<s3.GetObjectCommandInput> = {}): Promise<Buffer> => {
  const { Body } = await client.send(new s3.GetObjectCommand({ Bucket, Key, ...more }));
  return Buffer.from((await Body?.transformToByteArray()) ?? []);
};

describe("an upload in parts", () => {
  test("becomes one object, whatever the order, also if a part comes twice", async () => {
    const upload = await start("whole", { Metadata: { a: "1" }, ContentType: "text/x" });
    const send = async (PartNumber: number, Body: Buffer): Promise<s3.CompletedPart> => {
      const { ETag } = await client.send(new s3.UploadPartCommand({ ...upload, PartNumber, Body }));
      return { PartNumber, ETag };
    };
    const third = await send(30, Buffer.from("the end"));
    await send(2, large(1));
    const [first, second] = [await send(1, large(1)), await send(2, large(2))];
    const listed = await client.send(new s3.ListPartsCommand({ ...upload, MaxParts: 2 }));
    expect(listed).toMatchObject({
      IsTruncated: true,
      NextPartNumberMarker: "2",
      Parts: [{ PartNumber: 1, Size: 5 * MIB }, { PartNumber: 2 }],
    });
    const rest = await client.send(new s3.ListPartsCommand({ ...upload, PartNumberMarker: "2" }));
    expect(rest).toMatchObject({ IsTruncated: false, Parts: [{ PartNumber: 30, Size: 7, ETag: third.ETag }] });
    expect((await client.send(new s3.ListMultipartUploadsCommand({ Bucket }))).Uploads).toMatchObject([
      { Key: "whole", UploadId: upload.UploadId },
    ]);

    const complete = (Parts: s3.CompletedPart[]) =>
      client.send(new s3.CompleteMultipartUploadCommand({ ...upload, MultipartUpload: { Parts } }));
    await expect(complete([second, first])).rejects.toEqual(refused(400, "InvalidPartOrder"));
    await expect(complete([first, { PartNumber: 3, ETag: '"x"' }])).rejects.toEqual(refused(400, "InvalidPart"));
    await expect(complete([first, { ...second, ETag: first.ETag }])).rejects.toEqual(refused(400, "InvalidPart"));
    await expect(complete([first, third, { ...third, PartNumber: 31 }])).rejects.toEqual(refused(400, "InvalidPart"));
    const wrongSize = { ...upload, MultipartUpload: { Parts: [first, third] }, MpuObjectSize: 5 * MIB };
    await expect(client.send(new s3.CompleteMultipartUploadCommand(wrongSize))).rejects.toEqual(
      refused(400, "InvalidRequest"),
    );
    const done = await complete([first, second, third]);
    const bytes = Buffer.concat([large(1), large(2), Buffer.from("the end")]);
    const digests = [large(1), large(2), Buffer.from("the end")].map((part) => createHash("md5").update(part).digest());
    expect(done.ETag).toBe(`"${md5(Buffer.concat(digests))}-3"`);
    expect((await bytesOf("whole")).equals(bytes)).toBe(true);
    expect(await complete([first, second, third]), "repeated, because the answer was lost").toMatchObject({
      ETag: done.ETag,
    });
    const head = await client.send(new s3.HeadObjectCommand({ Bucket, Key: "whole", PartNumber: 3 }));
    expect(head).toMatchObject({ PartsCount: 3, ContentLength: 7, Metadata: { a: "1" }, ContentType: "text/x" });
    expect((await bytesOf("whole", { Range: `bytes=${10 * MIB - 3}-${10 * MIB + 2}` })).toString()).toBe(
      bytes.subarray(10 * MIB - 3, 10 * MIB + 3).toString(),
    );
    const ObjectAttributes: s3.ObjectAttributes[] = ["ObjectParts"];
    const attributes = new s3.GetObjectAttributesCommand({
      Bucket,
      Key: "whole",
      ObjectAttributes,
      PartNumberMarker: "2",
    });
    expect((await client.send(attributes)).ObjectParts).toMatchObject({
      TotalPartsCount: 3,
      IsTruncated: false,
      Parts: [{ PartNumber: 3, Size: 7 }],
    });
    expect((await client.send(new s3.ListMultipartUploadsCommand({ Bucket }))).Uploads).toBeUndefined();
  });

  test("is listed once, also on pages that end in a folder", async () => {
    const keys = ["a/1", "a/2", "b", "b", "c/1", "d/1", "e"];
    const uploads = await Promise.all(keys.map((key) => start(`paged/${key}`)));
    for (const MaxUploads of [1, 2, 3, 4]) {
      const found: string[] = [];
      let page: Partial<s3.ListMultipartUploadsOutput> = { IsTruncated: true };
      while (page.IsTruncated === true && found.length < 20) {
        const after = { KeyMarker: page.NextKeyMarker, UploadIdMarker: page.NextUploadIdMarker };
        const asked = { Bucket, Prefix: "paged/", Delimiter: "/", MaxUploads, ...after };
        page = await client.send(new s3.ListMultipartUploadsCommand(asked));
        const { Uploads = [], CommonPrefixes = [] } = page;
        found.push(...Uploads.map(({ Key = "" }) => Key), ...CommonPrefixes.map(({ Prefix = "" }) => Prefix));
      }
      expect(found.sort()).toEqual(["a/", "b", "b", "c/", "d/", "e"].map((name) => `paged/${name}`));
    }
    for (const upload of uploads) await client.send(new s3.AbortMultipartUploadCommand(upload));
  });

  test("that is aborted is gone", async () => {
    const upload = await start("aborted");
    await client.send(new s3.UploadPartCommand({ ...upload, PartNumber: 1, Body: "x" }));
    await client.send(new s3.AbortMultipartUploadCommand(upload));
    await expect(client.send(new s3.ListPartsCommand(upload))).rejects.toEqual(refused(404, "NoSuchUpload"));
    await expect(client.send(new s3.UploadPartCommand({ ...upload, PartNumber: 1, Body: "x" }))).rejects.toEqual(
      refused(404, "NoSuchUpload"),
    );
    await expect(client.send(new s3.HeadObjectCommand({ Bucket, Key: "aborted" }))).rejects.toEqual(
      refused(404, "NotFound"),
    );
  });

  test("has parts from 1 to 10,000, and all but the last are large enough", async () => {
    const upload = await start("limits");
    for (const PartNumber of [0, 10_001]) {
      await expect(client.send(new s3.UploadPartCommand({ ...upload, PartNumber, Body: "x" }))).rejects.toEqual(
        refused(400, "InvalidArgument"),
      );
    }
    const Parts: s3.CompletedPart[] = [];
    for (const PartNumber of [1, 2]) {
      const { ETag } = await client.send(
        new s3.UploadPartCommand({ ...upload, PartNumber, Body: PartNumber === 1 ? "small" : "" }),
      );
      Parts.push({ PartNumber, ETag });
    }
    const complete = (chosen: s3.CompletedPart[]) =>
      client.send(new s3.CompleteMultipartUploadCommand({ ...upload, MultipartUpload: { Parts: chosen } }));
    await expect(complete(Parts)).rejects.toEqual(refused(400, "EntityTooSmall"));
    await expect(complete([])).rejects.toEqual(refused(400, "MalformedXML"));
    const many = Array.from({ length: 10_001 }, (_, i) => ({ PartNumber: i + 1, ETag: "x" }));
    await expect(complete(many)).rejects.toEqual(refused(400, "MalformedXML"));
    await complete(Parts.slice(1)); // a single part may be empty
    expect(await bytesOf("limits")).toHaveLength(0);
  });

  test.each([
    ["CRC32", "FULL_OBJECT"],
    ["CRC32", "COMPOSITE"],
    ["CRC32C", "FULL_OBJECT"],
    ["CRC64NVME", "FULL_OBJECT"],
    ["SHA256", "COMPOSITE"],
  ] as const)("has the checksum %s, %s", async (ChecksumAlgorithm, ChecksumType) => {
    const name = `Checksum${ChecksumAlgorithm}` as const;
    const upload = await start("sum", { ChecksumAlgorithm, ChecksumType });
    const Parts: s3.CompletedPart[] = [];
    for (const [i, Body] of [large(1), Buffer.from("rest")].entries()) {
      const part = await client.send(
        new s3.UploadPartCommand({ ...upload, PartNumber: i + 1, Body, ChecksumAlgorithm }),
      );
      Parts.push({ PartNumber: i + 1, ETag: part.ETag, [name]: part[name] });
    }
    const done = await client.send(
      new s3.CompleteMultipartUploadCommand({ ...upload, MultipartUpload: { Parts }, ChecksumType }),
    );
    expect(done.ChecksumType).toBe(ChecksumType);
    const whole = Buffer.concat([large(1), Buffer.from("rest")]);
    const single = await client.send(
      new s3.PutObjectCommand({ Bucket, Key: "single", Body: whole, ChecksumAlgorithm }),
    );
    if (ChecksumType === "FULL_OBJECT") expect(done[name]).toBe(single[name]);
    else expect(done[name]).toMatch(/=-2$/);
    expect(await client.send(new s3.HeadObjectCommand({ Bucket, Key: "sum", ChecksumMode: "ENABLED" }))).toMatchObject({
      [name]: done[name],
      ChecksumType,
    });
  });

  test("is what lib-storage makes of a large stream", async () => {
    const Body = Buffer.concat([large(1), large(2), large(3, 1_000)]);
    await new Upload({ client, params: { Bucket, Key: "lib", Body }, queueSize: 3, partSize: 5 * MIB }).done();
    expect((await bytesOf("lib")).equals(Body)).toBe(true);
  });
});

describe("a copy", () => {
  const copy = (Key: string, CopySource: string, more: Partial<s3.CopyObjectCommandInput> = {}) =>
    client.send(new s3.CopyObjectCommand({ Bucket, Key, CopySource, ...more }));

  test("has the bytes, headers, metadata and tags of its source, or new ones", async () => {
    await client.send(
      new s3.PutObjectCommand({
        Bucket,
        Key: "a b+ü",
        Body: "hello",
        Metadata: { a: "1" },
        Tagging: "t=1",
        ContentType: "text/x",
      }),
    );
    const CopySource = encodeURIComponent("photos/a b+ü");
    const { CopyObjectResult } = await copy("copy", CopySource);
    expect(CopyObjectResult?.ETag).toBe(`"${md5(Buffer.from("hello"))}"`);
    const head = (Key: string) => client.send(new s3.GetObjectCommand({ Bucket, Key }));
    expect(await head("copy")).toMatchObject({
      Metadata: { a: "1" },
      TagCount: 1,
      ContentType: "text/x",
      ContentLength: 5,
    });
    await copy("replaced", CopySource, {
      MetadataDirective: "REPLACE",
      Metadata: { b: "2" },
      TaggingDirective: "REPLACE",
    });
    expect(await head("replaced")).toMatchObject({ Metadata: { b: "2" }, ContentType: "binary/octet-stream" });
    expect((await head("replaced")).TagCount).toBeUndefined();
  });

  test("onto itself changes the metadata, as rclone sets times", async () => {
    await client.send(new s3.PutObjectCommand({ Bucket, Key: "self", Body: "hello", Tagging: "t=1" }));
    await expect(copy("self", "photos/self")).rejects.toEqual(refused(400, "InvalidRequest"));
    await copy("self", "photos/self", { MetadataDirective: "REPLACE", Metadata: { mtime: "5" } });
    expect((await bytesOf("self")).toString()).toBe("hello");
    expect(await client.send(new s3.HeadObjectCommand({ Bucket, Key: "self" }))).toMatchObject({
      Metadata: { mtime: "5" },
    });
  });

  test("obeys conditions on both sides, and names what is missing", async () => {
    await client.send(new s3.PutObjectCommand({ Bucket, Key: "source", Body: "hello" }));
    const ETag = `"${md5(Buffer.from("hello"))}"`;
    await copy("target", "photos/source", { CopySourceIfMatch: ETag, IfNoneMatch: "*" });
    for (const more of [{ CopySourceIfMatch: '"x"' }, { CopySourceIfNoneMatch: ETag }, { IfNoneMatch: "*" }]) {
      await expect(copy("target", "photos/source", more)).rejects.toEqual(refused(412, "PreconditionFailed"));
    }
    await expect(copy("target", "photos/none")).rejects.toEqual(refused(404, "NoSuchKey"));
    await expect(copy("target", "nowhere/source")).rejects.toEqual(refused(404, "NoSuchBucket"));
    await expect(copy("target", "photos")).rejects.toEqual(refused(400, "InvalidArgument"));
  });

  test("can have a checksum that its source has not", async () => {
    await client.send(new s3.PutObjectCommand({ Bucket, Key: "source", Body: "hello" }));
    const { CopyObjectResult } = await copy("target", "photos/source", { ChecksumAlgorithm: "SHA256" });
    expect(CopyObjectResult?.ChecksumSHA256).toBe("LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=");
  });

  test("of a range becomes a part", async () => {
    await client.send(new s3.PutObjectCommand({ Bucket, Key: "source", Body: large(1, 6 * MIB) }));
    const upload = await start("joined");
    const Parts: s3.CompletedPart[] = [];
    for (const [i, CopySourceRange] of [`bytes=0-${5 * MIB - 1}`, "bytes=3-5"].entries()) {
      const part = new s3.UploadPartCopyCommand({
        ...upload,
        PartNumber: i + 1,
        CopySource: "photos/source",
        CopySourceRange,
      });
      Parts.push({ PartNumber: i + 1, ETag: (await client.send(part)).CopyPartResult?.ETag });
    }
    await client.send(new s3.CompleteMultipartUploadCommand({ ...upload, MultipartUpload: { Parts } }));
    const joined = await bytesOf("joined");
    expect(joined.equals(Buffer.concat([large(1), large(1).subarray(3, 6)]))).toBe(true);
  });
});
