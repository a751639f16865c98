/** Buckets, their settings, listings and versions over HTTP, with `@aws-sdk/client-s3`. */
// @slow
import * as s3 from "@aws-sdk/client-s3";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { S3Rig } from "../testing/s3-rig.ts";

let rig: S3Rig;
let client: s3.S3Client;
let count = 0;

beforeAll(async () => {
  rig = await S3Rig.open();
  client = rig.client();
});

afterAll(() => rig.close());

async function newBucket(...keys: readonly string[]): Promise<string> {
  const Bucket = `bucket-${++count}`;
  await client.send(new s3.CreateBucketCommand({ Bucket }));
  for (const Key of keys) await client.send(new s3.PutObjectCommand({ Bucket, Key, Body: Key }));
  return Bucket;
}
const refused = (status: number, name: string): unknown =>
  expect.objectContaining({ name, $metadata: expect.objectContaining({ httpStatusCode: status }) });

describe("buckets", () => {
  test("are created, listed, found and deleted", async () => {
    const Bucket = await newBucket("a");
    const { Buckets, Owner } = await client.send(new s3.ListBucketsCommand({}));
    expect(Buckets?.map(({ Name }) => Name)).toContain(Bucket);
    expect(Owner?.ID).toBe("ada");
    expect(await client.send(new s3.HeadBucketCommand({ Bucket }))).toMatchObject({ BucketRegion: "us-east-1" });
    expect((await client.send(new s3.GetBucketLocationCommand({ Bucket }))).LocationConstraint ?? "").toBe("");
    await expect(client.send(new s3.CreateBucketCommand({ Bucket }))).rejects.toEqual(
      refused(409, "BucketAlreadyOwnedByYou"),
    );
    await expect(client.send(new s3.DeleteBucketCommand({ Bucket }))).rejects.toEqual(refused(409, "BucketNotEmpty"));
    await client.send(new s3.DeleteObjectCommand({ Bucket, Key: "a" }));
    await client.send(new s3.DeleteBucketCommand({ Bucket }));
    await expect(client.send(new s3.HeadBucketCommand({ Bucket }))).rejects.toEqual(refused(404, "NotFound"));
  });

  test("may name any region", async () => {
    const CreateBucketConfiguration = { LocationConstraint: "eu-north-1" } as const;
    await client.send(new s3.CreateBucketCommand({ Bucket: "in-a-region", CreateBucketConfiguration }));
  });

  test.each(["v3beta", "_althing", "A", "a", "a..b"])("cannot be named %s", async (Bucket) => {
    const failure = await client.send(new s3.CreateBucketCommand({ Bucket })).catch((error: unknown) => error);
    expect(failure).toMatchObject({
      $metadata: { httpStatusCode: expect.toSatisfy((status: number) => status >= 400) },
    });
  });

  test("keep tags, CORS rules, a policy, an ACL and lifecycle rules", async () => {
    const Bucket = await newBucket();
    await expect(client.send(new s3.GetBucketTaggingCommand({ Bucket }))).rejects.toEqual(refused(404, "NoSuchTagSet"));
    const TagSet = [{ Key: "team", Value: "a & b" }];
    await client.send(new s3.PutBucketTaggingCommand({ Bucket, Tagging: { TagSet } }));
    expect(await client.send(new s3.GetBucketTaggingCommand({ Bucket }))).toMatchObject({ TagSet });
    await client.send(new s3.DeleteBucketTaggingCommand({ Bucket }));
    await expect(client.send(new s3.GetBucketTaggingCommand({ Bucket }))).rejects.toEqual(refused(404, "NoSuchTagSet"));

    await expect(client.send(new s3.GetBucketCorsCommand({ Bucket }))).rejects.toEqual(
      refused(404, "NoSuchCORSConfiguration"),
    );
    const CORSRules = [
      {
        ID: "one",
        AllowedOrigins: ["https://*.example.com"],
        AllowedMethods: ["GET", "PUT"],
        AllowedHeaders: ["*"],
        ExposeHeaders: ["etag"],
        MaxAgeSeconds: 60,
      },
    ];
    await client.send(new s3.PutBucketCorsCommand({ Bucket, CORSConfiguration: { CORSRules } }));
    expect(await client.send(new s3.GetBucketCorsCommand({ Bucket }))).toMatchObject({ CORSRules });
    await client.send(new s3.DeleteBucketCorsCommand({ Bucket }));
    await expect(client.send(new s3.GetBucketCorsCommand({ Bucket }))).rejects.toEqual(
      refused(404, "NoSuchCORSConfiguration"),
    );

    await expect(client.send(new s3.GetBucketPolicyCommand({ Bucket }))).rejects.toEqual(
      refused(404, "NoSuchBucketPolicy"),
    );
    const Statement = [
      { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: `arn:aws:s3:::${Bucket}/*` },
    ];
    const Policy = JSON.stringify({ Version: "2012-10-17", Statement });
    await client.send(new s3.PutBucketPolicyCommand({ Bucket, Policy }));
    expect(await client.send(new s3.GetBucketPolicyCommand({ Bucket }))).toMatchObject({ Policy });
    const status = await client.send(new s3.GetBucketPolicyStatusCommand({ Bucket }));
    expect(status.PolicyStatus?.IsPublic).toBe(true);
    await client.send(new s3.DeleteBucketPolicyCommand({ Bucket }));
    await expect(client.send(new s3.GetBucketPolicyCommand({ Bucket }))).rejects.toEqual(
      refused(404, "NoSuchBucketPolicy"),
    );

    await client.send(new s3.PutBucketAclCommand({ Bucket, ACL: "public-read" }));
    const { Grants, Owner } = await client.send(new s3.GetBucketAclCommand({ Bucket }));
    expect(Grants).toHaveLength(2);
    // What a client has read, it may write back.
    await client.send(new s3.PutBucketAclCommand({ Bucket, AccessControlPolicy: { Grants, Owner } }));
    expect((await client.send(new s3.GetBucketAclCommand({ Bucket }))).Grants).toEqual(Grants);

    const Rules: s3.LifecycleRule[] = [
      { ID: "old", Status: "Enabled", Filter: { Prefix: "logs/" }, Expiration: { Days: 30 } },
      {
        ID: "rest",
        Status: "Disabled",
        Filter: { And: { Prefix: "tmp/", Tags: [{ Key: " a", Value: "b " }], ObjectSizeGreaterThan: 100 } },
        Expiration: { ExpiredObjectDeleteMarker: true },
        NoncurrentVersionExpiration: { NoncurrentDays: 3, NewerNoncurrentVersions: 2 },
      },
      {
        ID: "uploads",
        Status: "Enabled",
        Filter: { Prefix: "tmp/" },
        AbortIncompleteMultipartUpload: { DaysAfterInitiation: 1 },
      },
    ];
    const lifecycle = new s3.PutBucketLifecycleConfigurationCommand({ Bucket, LifecycleConfiguration: { Rules } });
    await client.send(lifecycle);
    expect(await client.send(new s3.GetBucketLifecycleConfigurationCommand({ Bucket }))).toMatchObject({ Rules });
    await client.send(new s3.DeleteBucketLifecycleCommand({ Bucket }));
    await expect(client.send(new s3.GetBucketLifecycleConfigurationCommand({ Bucket }))).rejects.toEqual(
      refused(404, "NoSuchLifecycleConfiguration"),
    );
  });

  test("have no notifications at first, and accept none for an unknown webhook", async () => {
    const Bucket = await newBucket();
    const queue: s3.QueueConfiguration = { QueueArn: "arn:minio:sqs::none:webhook", Events: ["s3:ObjectCreated:*"] };
    const NotificationConfiguration = { QueueConfigurations: [queue] };
    await expect(
      client.send(new s3.PutBucketNotificationConfigurationCommand({ Bucket, NotificationConfiguration })),
    ).rejects.toThrow("there is no webhook none");
    const { QueueConfigurations } = await client.send(new s3.GetBucketNotificationConfigurationCommand({ Bucket }));
    expect(QueueConfigurations).toBeUndefined();
  });

  test("reject unsupported features with NotImplemented", async () => {
    const Bucket = await newBucket();
    for (const command of [
      new s3.GetBucketWebsiteCommand({ Bucket }),
      new s3.GetBucketReplicationCommand({ Bucket }),
    ]) {
      await expect(client.send(command as s3.GetBucketWebsiteCommand)).rejects.toEqual(refused(501, "NotImplemented"));
    }
    const encrypted = { Bucket, Key: "a", Body: "x", ServerSideEncryption: "aws:kms" } as const;
    await expect(client.send(new s3.PutObjectCommand(encrypted))).rejects.toEqual(refused(501, "NotImplemented"));
  });
});

describe("listings", () => {
  const keys = ["a", "a b+&", "a/1", "a/2", "b/x/1", "b/y", "c", "ü"];
  let Bucket: string;
  beforeAll(async () => {
    Bucket = await newBucket(...keys);
  });

  test.each([1, 2, 3, 1_000])("are whole in pages of %i, in both versions", async (MaxKeys) => {
    for (const Delimiter of [undefined, "/"]) {
      const expected = Delimiter === undefined ? keys : ["a", "a b+&", "a/", "b/", "c", "ü"];
      const second: string[] = [];
      for (let ContinuationToken: string | undefined, isOver = false; !isOver;) {
        const page = await client.send(new s3.ListObjectsV2Command({ Bucket, MaxKeys, Delimiter, ContinuationToken }));
        const found = [
          ...(page.Contents ?? []).map(({ Key }) => Key ?? ""),
          ...(page.CommonPrefixes ?? []).map(({ Prefix }) => Prefix ?? ""),
        ];
        expect(page.KeyCount).toBe(found.length);
        second.push(...found);
        ContinuationToken = page.NextContinuationToken;
        isOver = page.IsTruncated !== true;
      }
      expect(second.sort()).toEqual(expected);
      const first: string[] = [];
      for (let Marker: string | undefined, isOver = false; !isOver;) {
        const page = await client.send(new s3.ListObjectsCommand({ Bucket, MaxKeys, Delimiter, Marker }));
        const found = [
          ...(page.Contents ?? []).map(({ Key }) => Key ?? ""),
          ...(page.CommonPrefixes ?? []).map(({ Prefix }) => Prefix ?? ""),
        ];
        first.push(...found);
        Marker = page.NextMarker ?? page.Contents?.at(-1)?.Key;
        isOver = page.IsTruncated !== true;
      }
      expect(first.sort()).toEqual(expected);
    }
  });

  test("begin behind a key, below a prefix, and encode keys if requested", async () => {
    const page = await client.send(new s3.ListObjectsV2Command({ Bucket, StartAfter: "a/1", FetchOwner: true }));
    expect(page.Contents?.map(({ Key }) => Key)).toEqual(keys.slice(3));
    expect(page.Contents?.[0]).toMatchObject({ Owner: { ID: "ada" }, Size: 3, StorageClass: "STANDARD" });
    const below = await client.send(new s3.ListObjectsV2Command({ Bucket, Prefix: "b/", Delimiter: "/" }));
    expect(below).toMatchObject({ CommonPrefixes: [{ Prefix: "b/x/" }], Contents: [{ Key: "b/y" }] });
    const encoded = await client.send(new s3.ListObjectsV2Command({ Bucket, EncodingType: "url", Prefix: "a " }));
    expect(encoded).toMatchObject({ Prefix: "a%20", Contents: [{ Key: "a%20b%2B%26" }], EncodingType: "url" });
    const none = await client.send(new s3.ListObjectsV2Command({ Bucket, MaxKeys: 0 }));
    expect(none).toMatchObject({ KeyCount: 0, IsTruncated: false });
    const wrong = new s3.ListObjectsV2Command({ Bucket, ContinuationToken: "?" });
    await expect(client.send(wrong)).rejects.toEqual(refused(400, "InvalidArgument"));
    const first = await client.send(new s3.ListObjectsV2Command({ Bucket, ContinuationToken: "" }));
    expect(first.ContinuationToken).toBe("");
  });
});

describe("versions", () => {
  test("a write has no version id while they are suspended", async () => {
    const Bucket = await newBucket();
    await client.send(new s3.PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: "Suspended" } }));
    expect((await client.send(new s3.PutObjectCommand({ Bucket, Key: "k", Body: "" }))).VersionId).toBeUndefined();
  });

  test("are kept, listed, read and deleted one by one", async () => {
    const Bucket = await newBucket("k");
    const versioning = async () => (await client.send(new s3.GetBucketVersioningCommand({ Bucket }))).Status;
    expect(await versioning()).toBeUndefined();
    await client.send(new s3.PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: "Enabled" } }));
    expect(await versioning()).toBe("Enabled");
    const second = await client.send(new s3.PutObjectCommand({ Bucket, Key: "k", Body: "second" }));
    const marker = await client.send(new s3.DeleteObjectCommand({ Bucket, Key: "k" }));
    expect(marker).toMatchObject({ DeleteMarker: true, VersionId: expect.any(String) });

    const { Versions, DeleteMarkers } = await client.send(new s3.ListObjectVersionsCommand({ Bucket }));
    expect(Versions).toMatchObject([
      { Key: "k", VersionId: second.VersionId, IsLatest: false, Size: 6 },
      { Key: "k", VersionId: "null", IsLatest: false, Size: 1 },
    ]);
    expect(DeleteMarkers).toMatchObject([{ Key: "k", VersionId: marker.VersionId, IsLatest: true }]);
    const paged: string[] = [];
    for (let KeyMarker: string | undefined, VersionIdMarker: string | undefined, isOver = false; !isOver;) {
      const page = await client.send(
        new s3.ListObjectVersionsCommand({ Bucket, MaxKeys: 1, KeyMarker, VersionIdMarker }),
      );
      paged.push(...[...(page.Versions ?? []), ...(page.DeleteMarkers ?? [])].map(({ VersionId }) => VersionId ?? ""));
      [KeyMarker, VersionIdMarker] = [page.NextKeyMarker, page.NextVersionIdMarker];
      isOver = page.IsTruncated !== true;
    }
    expect(paged).toEqual([marker.VersionId, second.VersionId, "null"]);

    const read = async (VersionId?: string) =>
      (await client.send(new s3.GetObjectCommand({ Bucket, Key: "k", VersionId }))).Body?.transformToString();
    await expect(read()).rejects.toMatchObject({ name: "NoSuchKey" });
    await expect(read(marker.VersionId)).rejects.toEqual(refused(405, "MethodNotAllowed"));
    expect([await read(second.VersionId), await read("null")]).toEqual(["second", "k"]);
    await client.send(new s3.DeleteObjectCommand({ Bucket, Key: "k", VersionId: marker.VersionId }));
    expect(await read()).toBe("second");
    await client.send(new s3.DeleteObjectCommand({ Bucket, Key: "k", VersionId: second.VersionId }));
    expect(await read()).toBe("k");
  });
});

test("many objects are deleted in one request, each with its own result", async () => {
  const keys = Array.from({ length: 30 }, (_, i) => `k${i}`);
  const Bucket = await newBucket(...keys, " <&>");
  const Objects = [...keys, " <&>", "never there"].map((Key) => ({ Key }));
  const { Deleted, Errors } = await client.send(new s3.DeleteObjectsCommand({ Bucket, Delete: { Objects } }));
  expect(Deleted?.map(({ Key }) => Key)).toEqual(Objects.map(({ Key }) => Key));
  expect(Errors ?? []).toEqual([]);
  expect(await client.send(new s3.ListObjectsV2Command({ Bucket }))).toMatchObject({ KeyCount: 0 });
  const Delete = { Objects: [{ Key: "k1" }, { Key: "k".repeat(1_025) }], Quiet: true };
  const quiet = await client.send(new s3.DeleteObjectsCommand({ Bucket, Delete }));
  expect(quiet.Deleted).toBeUndefined();
  expect(quiet.Errors).toMatchObject([{ Code: "KeyTooLongError" }]);
});

test.each([false, true])(
  "an empty version id among many objects deletes nothing (versioned: %s)",
  async (isVersioned) => {
    const Bucket = await newBucket("blank", "empty", "other");
    const VersioningConfiguration = { Status: "Enabled" } as const;
    if (isVersioned) await client.send(new s3.PutBucketVersioningCommand({ Bucket, VersioningConfiguration }));
    const Objects = [{ Key: "blank", VersionId: " " }, { Key: "empty", VersionId: "" }, { Key: "other" }];
    const { Deleted, Errors } = await client.send(new s3.DeleteObjectsCommand({ Bucket, Delete: { Objects } }));
    expect(Deleted).toMatchObject([{ Key: "other" }]);
    expect(Errors).toMatchObject(["blank", "empty"].map((Key) => ({ Key, Code: "NoSuchVersion" })));
    const { Contents } = await client.send(new s3.ListObjectsV2Command({ Bucket }));
    expect(Contents).toMatchObject([{ Key: "blank" }, { Key: "empty" }]);
  },
);
