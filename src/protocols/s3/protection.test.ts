/** Object lock, public access blocks, ownership, ACL grants and the conditions of policies on them, through the SDK. */
// @slow
import * as s3 from "@aws-sdk/client-s3";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parsePolicy } from "../../access/policy/policy.ts";
import type { AccessKey } from "../../access/users.ts";
import { type MemoryKeyspace, memoryKeyspace } from "../testing/memory-keyspace.ts";
import { rawCall, S3Rig } from "../testing/s3-rig.ts";

const Key = "a";
let keyspace: MemoryKeyspace;
let rig: S3Rig;
let boKey: AccessKey;
/** An administrator, and a user without permissions. */
let ada: s3.S3;
let bo: s3.S3;
let count = 0;

beforeAll(async () => {
  keyspace = memoryKeyspace();
  rig = await S3Rig.open({ keyspace });
  boKey = await rig.addUser({ name: "bo", isAdmin: false, permissions: [] });
  const clientOf = ({ id, secret }: AccessKey): s3.S3 =>
    new s3.S3({
      endpoint: rig.endpoint,
      region: "us-east-1",
      credentials: { accessKeyId: id, secretAccessKey: secret },
      maxAttempts: 1,
    });
  [ada, bo] = [clientOf(rig.admin), clientOf(boKey)];
});
afterAll(async () => {
  for (const client of [ada, bo]) client.destroy();
  await rig.close();
  await keyspace.close();
});

async function newBucket(more: Partial<s3.CreateBucketCommandInput> = {}): Promise<string> {
  const Bucket = `bucket-${count++}`;
  await ada.createBucket({ Bucket, ...more });
  return Bucket;
}

const outcome = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => "ok",
    (error: unknown) => (error as Error).name,
  );
const anonymous = async (path: string): Promise<number> => (await rawCall(rig.endpoint, { path })).status;
const inDays = (days: number): Date => new Date(Date.now() + days * 86_400_000);
const policyOf = (bucket: string, ...statements: readonly object[]): string =>
  JSON.stringify({
    Statement: statements.map((one) => ({
      Effect: "Allow",
      Principal: "*",
      Action: "s3:GetObject",
      Resource: `arn:aws:s3:::${bucket}/*`,
      ...one,
    })),
  });
const allow = (Bucket: string, ...statements: readonly object[]): Promise<unknown> =>
  ada.putBucketPolicy({ Bucket, Policy: policyOf(Bucket, ...statements) });
const block = (Bucket: string, PublicAccessBlockConfiguration: s3.PublicAccessBlockConfiguration): Promise<unknown> =>
  ada.putPublicAccessBlock({ Bucket, PublicAccessBlockConfiguration });

describe("object lock", () => {
  test("object-lock/write-once: binds administrators, who may bypass only governance", async () => {
    const Bucket = await newBucket({ ObjectLockEnabledForBucket: true });
    for (const [ObjectLockMode, bypassed] of [
      ["COMPLIANCE", "AccessDenied"],
      ["GOVERNANCE", undefined],
    ] as const) {
      const lock = { ObjectLockMode, ObjectLockRetainUntilDate: new Date("2999-01-01") };
      const { VersionId } = await ada.putObject({ Bucket, Key, Body: "x", ...lock });
      expect(await ada.headObject({ Bucket, Key })).toMatchObject(lock);
      await expect(ada.deleteObject({ Bucket, Key, VersionId })).rejects.toThrow(/mode until 2999-01-01/);
      const append = {
        method: "PUT",
        path: `/_althing/v1/files/${Bucket}/${Key}?append=${ObjectLockMode}`,
        body: "y",
        key: rig.admin,
      };
      expect((await rawCall(rig.endpoint, append)).status).toBe(200);
      expect(await ada.headObject({ Bucket, Key, VersionId })).toMatchObject({ ...lock, ContentLength: 1 });
      const { Errors } = await ada.deleteObjects({
        Bucket,
        Delete: { Objects: [{ Key, VersionId }] },
        BypassGovernanceRetention: true,
      });
      expect(Errors?.[0]?.Code).toBe(bypassed);
    }
  });

  test("is set by copies, multipart uploads and the bucket's default, and shown only with permission", async () => {
    const Bucket = await newBucket({ ObjectLockEnabledForBucket: true });
    const ObjectLockConfiguration = {
      ObjectLockEnabled: "Enabled",
      Rule: { DefaultRetention: { Mode: "GOVERNANCE", Years: 1 } },
    } as const;
    await ada.putObjectLockConfiguration({ Bucket, ObjectLockConfiguration });
    expect(await ada.getObjectLockConfiguration({ Bucket })).toMatchObject({ ObjectLockConfiguration });
    const { UploadId } = await ada.createMultipartUpload({ Bucket, Key, ObjectLockLegalHoldStatus: "ON" });
    const { ETag } = await ada.uploadPart({ Bucket, Key, UploadId, PartNumber: 1, Body: "x" });
    await ada.completeMultipartUpload({ Bucket, Key, UploadId, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } });
    await ada.copyObject({ Bucket, Key: "b", CopySource: `${Bucket}/${Key}`, ObjectLockLegalHoldStatus: "OFF" });
    expect((await ada.getObjectLegalHold({ Bucket, Key })).LegalHold).toEqual({ Status: "ON" });
    expect((await ada.getObjectLegalHold({ Bucket, Key: "b" })).LegalHold).toEqual({ Status: "OFF" });
    expect((await ada.getObjectRetention({ Bucket, Key })).Retention?.Mode).toBe("GOVERNANCE");
    await allow(Bucket, { Action: ["s3:GetObject", "s3:GetObjectLegalHold"] });
    const head = await bo.headObject({ Bucket, Key });
    expect([head.ObjectLockMode, head.ObjectLockLegalHoldStatus]).toEqual([undefined, "ON"]);
  });

  test("rejects what it cannot apply", async () => {
    const [Bucket, plain] = [await newBucket({ ObjectLockEnabledForBucket: true }), await newBucket()];
    const put = (more: Partial<s3.PutObjectCommandInput>): Promise<string> =>
      outcome(ada.putObject({ Bucket, Key, Body: "x", ...more }));
    expect(await put({ ObjectLockMode: "COMPLIANCE" })).toBe("InvalidArgument");
    expect(await put({ ObjectLockRetainUntilDate: inDays(1) })).toBe("InvalidArgument");
    expect(await put({ ObjectLockMode: "COMPLIANCE", ObjectLockRetainUntilDate: inDays(-1) })).toBe("InvalidArgument");
    expect(await put({ Bucket: plain, ObjectLockLegalHoldStatus: "ON" })).toBe("InvalidRequest");
    expect(await outcome(ada.putBucketVersioning({ Bucket, VersioningConfiguration: { Status: "Suspended" } }))).toBe(
      "InvalidBucketState",
    );
  });

  test("is limited by a policy, in headers and in bodies", async () => {
    const Bucket = await newBucket({ ObjectLockEnabledForBucket: true });
    const deny = (Condition: object): object => ({ Effect: "Deny", Action: "s3:*", Condition });
    await allow(
      Bucket,
      { Action: "s3:*" },
      deny({ NumericGreaterThan: { "s3:object-lock-remaining-retention-days": 10 } }),
      deny({ StringEquals: { "s3:object-lock-mode": "COMPLIANCE" } }),
      deny({ StringEquals: { "s3:object-lock-legal-hold": "OFF" } }),
    );
    for (const [Mode, days, expected] of [
      ["GOVERNANCE", 9.5, "ok"],
      ["GOVERNANCE", 10.5, "AccessDenied"],
      ["COMPLIANCE", 1, "AccessDenied"],
    ] as const) {
      const date = inDays(days);
      expect(
        await outcome(bo.putObject({ Bucket, Key, Body: "x", ObjectLockMode: Mode, ObjectLockRetainUntilDate: date })),
      ).toBe(expected);
      await bo.putObject({ Bucket, Key, Body: "x" });
      expect(await outcome(bo.putObjectRetention({ Bucket, Key, Retention: { Mode, RetainUntilDate: date } }))).toBe(
        expected,
      );
    }
    expect(await outcome(bo.putObjectLegalHold({ Bucket, Key, LegalHold: { Status: "ON" } }))).toBe("ok");
    expect(await outcome(bo.putObjectLegalHold({ Bucket, Key, LegalHold: { Status: "OFF" } }))).toBe("AccessDenied");
  });
});

describe("a public access block", () => {
  test("s3-public/blocked-when-set: rejects public ACLs and policies, and no others", async () => {
    const Bucket = await newBucket();
    await ada.putObject({ Bucket, Key, Body: "x", ACL: "private" });
    await block(Bucket, { BlockPublicAcls: true, BlockPublicPolicy: true });
    for (const attempt of [
      () => ada.putBucketAcl({ Bucket, ACL: "authenticated-read" }),
      () => ada.putObjectAcl({ Bucket, Key, GrantRead: 'uri="http://acs.amazonaws.com/groups/global/AllUsers"' }),
      () => ada.putObject({ Bucket, Key, Body: "x", ACL: "public-read" }),
      () => ada.createMultipartUpload({ Bucket, Key, ACL: "public-read" }),
      () => allow(Bucket, {}),
    ])
      expect(await outcome(attempt())).toBe("AccessDenied");
    await ada.putObjectAcl({ Bucket, Key, GrantRead: "id=bo" });
    await allow(Bucket, { Principal: { AWS: "bo" } });
  });

  test("s3-public/ignored-when-used: disables existing public grants in both APIs until it is removed", async () => {
    const Bucket = await newBucket({ ACL: "public-read" });
    for (const key of ["by-policy", "for-bo"]) await ada.putObject({ Bucket, Key: key, Body: "x" });
    await ada.putObject({ Bucket, Key: "by-acl", Body: "x", ACL: "public-read" });
    const Resource = (key: string): string => `arn:aws:s3:::${Bucket}/${key}`;
    await allow(
      Bucket,
      { Resource: Resource("by-policy") },
      { Resource: Resource("for-bo"), Principal: { AWS: "bo" } },
    );
    const statuses = (): Promise<readonly number[]> =>
      Promise.all([
        ...["", "by-acl", "by-policy"].map((key) => anonymous(`/${Bucket}/${key}`)),
        ...["by-acl", "by-policy", "for-bo"].map(
          async (key) =>
            (await rawCall(rig.endpoint, { path: `/_althing/v1/files/${Bucket}/${key}`, key: boKey })).status,
        ),
      ]);
    await block(Bucket, { IgnorePublicAcls: true });
    expect(await statuses()).toEqual([403, 403, 200, 403, 200, 200]);
    await block(Bucket, { RestrictPublicBuckets: true });
    expect(await statuses()).toEqual([200, 200, 403, 200, 403, 200]);
    await ada.deletePublicAccessBlock({ Bucket });
    expect(await statuses()).toEqual([200, 200, 200, 200, 200, 200]);
  });

  test.each([
    [{ IpAddress: { "aws:SourceIp": ["10.0.0.0/8", "2001:db8::/32"] } }, false],
    [{ StringEquals: { "aws:username": "bo" } }, false],
    [{ IpAddress: { "aws:SourceIp": ["10.0.0.0/8", "0.0.0.0/1"] } }, true],
    [{ NotIpAddress: { "aws:SourceIp": "10.0.0.1" } }, true],
    [{ StringEqualsIfExists: { "aws:username": "bo" } }, true],
    [{ Bool: { "aws:SecureTransport": true } }, true],
  ])("with the condition %j, a policy for all principals is public: %s", (Condition, isPublic) => {
    expect(parsePolicy(policyOf("b", { Condition }), "b").isPublic).toBe(isPublic);
  });
});

describe("ACLs", () => {
  test.each(["GrantRead", "GrantWrite", "GrantReadACP", "GrantWriteACP", "GrantFullControl"])(
    "%s allows its own operations",
    async (grant) => {
      const Bucket = await newBucket({ [grant]: 'id="bo"' });
      const outcomes = {
        GrantRead: await outcome(bo.listObjects({ Bucket })),
        GrantWrite: await outcome(bo.putObject({ Bucket, Key, Body: "x" })),
        GrantReadACP: await outcome(bo.getBucketAcl({ Bucket })),
        GrantWriteACP: await outcome(bo.putBucketAcl({ Bucket, ACL: "private" })),
      };
      for (const [name, result] of Object.entries(outcomes)) {
        expect(result, name).toBe(name === grant || grant === "GrantFullControl" ? "ok" : "AccessDenied");
      }
    },
  );

  test("s3-acl/creator-has-no-grant", async () => {
    await rig.store.createBucket("of-bo", { owner: "bo" });
    await ada.putBucketAcl({ Bucket: "of-bo", GrantFullControl: "id=bo, id=ada" });
    expect((await ada.getBucketAcl({ Bucket: "of-bo" })).Grants?.map(({ Grantee }) => Grantee?.ID)).toEqual([
      "bo",
      "ada",
    ]);
    expect(await outcome(bo.listObjects({ Bucket: "of-bo" }))).toBe("AccessDenied");
  });

  test("s3-ownership/acls-disabled: a writer owns its objects only while the ownership says so", async () => {
    const Bucket = await newBucket({ ObjectOwnership: "BucketOwnerPreferred", GrantWrite: "id=bo" });
    await bo.putObject({ Bucket, Key, Body: "x" });
    await bo.putObject({ Bucket, Key: "given", Body: "x", ACL: "bucket-owner-full-control" });
    const state = async (): Promise<unknown> => [
      (await ada.listObjects({ Bucket })).Contents?.map(({ Owner }) => Owner?.ID),
      await outcome(bo.getObjectAcl({ Bucket, Key })),
    ];
    expect(await state()).toEqual([["bo", "ada"], "ok"]);
    const enforce = (): Promise<string> =>
      outcome(
        ada.putBucketOwnershipControls({
          Bucket,
          OwnershipControls: { Rules: [{ ObjectOwnership: "BucketOwnerEnforced" }] },
        }),
      );
    expect(await enforce()).toBe("InvalidBucketAclWithObjectOwnership");
    await ada.putBucketAcl({ Bucket, ACL: "private" });
    expect(await enforce()).toBe("ok");
    expect(await state()).toEqual([["ada", "ada"], "AccessDenied"]);
    expect(await outcome(ada.putObject({ Bucket, Key, Body: "x", ACL: "public-read" }))).toBe(
      "AccessControlListNotSupported",
    );
  });

  test("s3/no-key-disclosure: a missing object is reported only to those who may list", async () => {
    const [listed, closed] = [await newBucket({ ACL: "public-read" }), await newBucket()];
    await ada.putObject({ Bucket: listed, Key, Body: "x" });
    expect(await Promise.all([`/${listed}/none`, `/${listed}/${Key}`, `/${closed}/none`].map(anonymous))).toEqual([
      404, 403, 403,
    ]);
  });
});

test("a policy tests the tags of an object, and those of a request", async () => {
  const Bucket = await newBucket();
  await allow(
    Bucket,
    { Condition: { StringEquals: { "s3:ExistingObjectTag/Größe": "klein" } } },
    {
      Action: ["s3:PutObject", "s3:PutObjectTagging"],
      Condition: { StringLike: { "s3:RequestObjectTag/Größe": "k*" } },
    },
  );
  const tag = (Value: string): Promise<string> =>
    outcome(bo.putObjectTagging({ Bucket, Key, Tagging: { TagSet: [{ Key: "Größe", Value }] } }));
  expect(await outcome(bo.putObject({ Bucket, Key, Body: "x" }))).toBe("AccessDenied");
  await bo.putObject({ Bucket, Key, Body: "x", Tagging: `${encodeURIComponent("Größe")}=kurz` });
  expect([await anonymous(`/${Bucket}/${Key}`), await tag("groß"), await tag("klein")]).toEqual([
    403,
    "AccessDenied",
    "ok",
  ]);
  expect(await anonymous(`/${Bucket}/${Key}`)).toBe(200);
});

test("each configuration is read back as it was written, and is missing before and after", async () => {
  const [Bucket, client] = [await newBucket({ ObjectLockEnabledForBucket: true }), rig.client()];
  await ada.putObject({ Bucket, Key, Body: "x" });
  const reads = [
    () => client.send(new s3.GetPublicAccessBlockCommand({ Bucket })),
    () => client.send(new s3.GetBucketOwnershipControlsCommand({ Bucket })),
    () => client.send(new s3.GetObjectRetentionCommand({ Bucket, Key })),
    () => client.send(new s3.GetObjectLegalHoldCommand({ Bucket, Key })),
    () => client.send(new s3.GetObjectLockConfigurationCommand({ Bucket })),
  ];
  const outcomes = (): Promise<readonly string[]> => Promise.all(reads.map((read) => outcome(read())));
  const missing = [
    "NoSuchPublicAccessBlockConfiguration",
    "OwnershipControlsNotFoundError",
    "NoSuchObjectLockConfiguration",
  ];
  expect(await outcomes()).toEqual([...missing, "NoSuchObjectLockConfiguration", "ok"]);

  const flags = { PublicAccessBlockConfiguration: { BlockPublicAcls: true, IgnorePublicAcls: false } };
  const ownership = { OwnershipControls: { Rules: [{ ObjectOwnership: "ObjectWriter" as const }] } };
  const retention = { Retention: { Mode: "GOVERNANCE", RetainUntilDate: new Date("2999-01-01") } } as const;
  const hold = { LegalHold: { Status: "OFF" } } as const;
  const lock = {
    ObjectLockConfiguration: {
      ObjectLockEnabled: "Enabled",
      Rule: { DefaultRetention: { Mode: "COMPLIANCE", Days: 3 } },
    },
  } as const;
  await client.send(new s3.PutPublicAccessBlockCommand({ Bucket, ...flags }));
  await client.send(new s3.PutBucketOwnershipControlsCommand({ Bucket, ...ownership }));
  await client.send(new s3.PutObjectRetentionCommand({ Bucket, Key, ...retention }));
  await client.send(new s3.PutObjectLegalHoldCommand({ Bucket, Key, ...hold }));
  await client.send(new s3.PutObjectLockConfigurationCommand({ Bucket, ...lock }));
  expect(await Promise.all(reads.map((read) => read()))).toMatchObject([flags, ownership, retention, hold, lock]);

  await client.send(new s3.DeletePublicAccessBlockCommand({ Bucket }));
  await client.send(new s3.DeleteBucketOwnershipControlsCommand({ Bucket }));
  await ada.putObjectRetention({ Bucket, Key, Retention: {}, BypassGovernanceRetention: true });
  expect(await outcomes()).toEqual([...missing, "ok", "ok"]);
});
