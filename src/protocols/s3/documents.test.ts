/** ACLs, forms and XML documents are obeyed or rejected as a whole, and listings are the same in pages of any size. */
// @slow
import { createHmac, hash } from "node:crypto";
import * as s3 from "@aws-sdk/client-s3";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type MemoryKeyspace, memoryKeyspace } from "../testing/memory-keyspace.ts";
import { type RawCall, type RawResponse, rawCall, S3Rig } from "../testing/s3-rig.ts";
import { FORM_HEADERS, formBody, SAMPLE_KEY, sampleBucket, sampleRequest } from "../testing/s3-samples.ts";
import { headerBytes } from "./s3-request.ts";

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
const signOld = (text: string): string => createHmac("sha1", rig.admin.secret).update(text).digest("base64");

test.each([
  ["<ExposeHeader>a&#10;b</ExposeHeader>", "InvalidRequest"],
  ["<ExposeHeader>&#26085;</ExposeHeader>", "InvalidRequest"],
  ["<AllowedHeaders>*</AllowedHeaders>", "NotImplemented"],
])("a CORS rule with %s is rejected", async (element, code) => {
  const rule = `<CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>${element}</CORSRule>`;
  const body = `<CORSConfiguration>${rule}</CORSConfiguration>`;
  expect(await outcomeOf({ method: "PUT", path: "/photos?cors", body })).toBe(code);
});

test("an ACL document is stored only if its grantees exist, and it keeps the owner", async () => {
  const user = (ID: string, Permission: s3.Permission = "FULL_CONTROL"): s3.Grant => ({
    Grantee: { Type: "CanonicalUser", ID },
    Permission,
  });
  const byMail: s3.Grant = {
    Grantee: { Type: "AmazonCustomerByEmail", EmailAddress: "a@b.test" },
    Permission: "FULL_CONTROL",
  };
  const put = async (Grants: s3.Grant[], ID = "ada", more = {}): Promise<string> => {
    const command = new s3.PutBucketAclCommand({ Bucket, AccessControlPolicy: { Owner: { ID }, Grants }, ...more });
    return await client.send(command).then(
      () => "stored",
      (error: unknown) => (error as Error).name,
    );
  };
  expect(await put([user("ada"), user("bo", "READ")])).toBe("InvalidArgument");
  expect(await put([user("ada"), byMail])).toBe("UnresolvableGrantByEmailAddress");
  expect(await put(Array.from({ length: 101 }, () => user("ada")))).toBe("MalformedACLError");
  expect(await put([user("ada")], "bo")).toBe("AccessDenied");
  expect(await put([user("ada")], "ada", { ACL: "public-read" })).toBe("InvalidRequest");
  expect(await put([user("ada")])).toBe("stored");
});

describe("a form", () => {
  function post(
    conditions: readonly unknown[],
    fields: Readonly<Record<string, string>>,
    encoding: BufferEncoding = "utf8",
  ): Promise<RawResponse> {
    const policy = Buffer.from(JSON.stringify({ expiration: "2200-01-01T00:00:00Z", conditions })).toString("base64");
    const body = formBody(
      { ...fields, AWSAccessKeyId: rig.admin.id, policy, signature: signOld(policy) },
      encoding === "utf8" ? "scan-猫.txt" : "résumé.pdf",
    );
    return rawCall(rig.endpoint, {
      method: "POST",
      path: `/${Bucket}`,
      headers: FORM_HEADERS,
      body: Buffer.from(body, encoding),
    });
  }
  const anyValues = (fields: object): readonly unknown[] => [
    { bucket: Bucket },
    ...Object.keys(fields).map((name) => ["starts-with", `$${name}`, ""]),
  ];

  test("has the file name substituted before its policy is checked, and keeps its tags", async () => {
    const tagging = "<Tagging><TagSet><Tag><Key>größe</Key><Value>a&amp;b</Value></Tag></TagSet></Tagging>";
    const fields = { key: "${filename}", tagging, "x-amz-meta-name": "${filename}" };
    expect((await post([...anyValues(fields), ["starts-with", "$key", "$"]], fields)).status).toBe(403);
    expect((await post([...anyValues(fields), ["Starts-With", "$KEY", "scan"]], fields)).status).toBe(204);
    const { info } = await rig.store.get({ bucket: Bucket, key: "scan-猫.txt" });
    expect(info).toMatchObject({ tags: { größe: "a&b" }, metadata: { name: headerBytes("scan-猫.txt") } });
  });

  test.each([
    ["fixed", undefined],
    ["é", "MalformedPOSTRequest"],
    ["${filename}", "MalformedPOSTRequest"],
  ])("in Latin-1 is rejected only if it uses such text: the key %s", async (key, code) => {
    const response = await post(anyValues({ key }), { key }, "latin1");
    expect([response.status, response.code]).toEqual([code === undefined ? 204 : 400, code]);
  });

  test("returns metadata with line breaks as the text that was sent", async () => {
    const fields = { key: "note", "x-amz-meta-note": "Grüße\r\n猫" };
    expect((await post(anyValues(fields), fields)).status).toBe(204);
    const { Metadata } = await client.send(new s3.HeadObjectCommand({ Bucket, Key: "note" }));
    expect(Metadata).toEqual({ note: `=?UTF-8?B?${Buffer.from("Grüße\r\n猫").toString("base64")}?=` });
  });

  test.each([
    [{ "x-amz-checksum-sha256": hash("sha256", "new", "base64") }, undefined],
    [{ "x-amz-checksum-sha256": hash("sha256", "old", "base64") }, "BadDigest"],
    [{ "content-md5": hash("md5", "old", "base64") }, "BadDigest"],
    [{ "x-amz-checksum-sha512": "x" }, "NotImplemented"],
    [{ "if-none-match": "*" }, "NotImplemented"],
    [{ "x-amz-expected-bucket-owner": "bo" }, "AccessDenied"],
  ])("enforces or rejects %j", async (more, code) => {
    const fields = { key: "form", ...more };
    expect((await post(anyValues(fields), fields)).code).toBe(code);
  });

  test("s3-form/every-field-allowed: is bound to one bucket, to all its size ranges, and to one content type", async () => {
    const fields = { key: "form", "content-type": "image/png,text/html" };
    const [, ...withoutBucket] = anyValues(fields);
    for (const conditions of [
      withoutBucket,
      [{ bucket: "other" }, ...withoutBucket],
      [...anyValues(fields), ["starts-with", "$Content-Type", "image/"]],
    ]) {
      expect((await post(conditions, fields)).code).toBe("AccessDenied");
    }
    const ranges = [
      ["content-length-range", 0, 2],
      ["content-length-range", 0, 9],
    ];
    expect((await post([...anyValues(fields), ...ranges], fields)).code).toBe("EntityTooLarge");
  });
});

test("DeleteObjects deletes nothing if an entry repeats an element", async () => {
  await send({ method: "PUT", path: "/photos/kept", body: "kept" });
  const body = "<Delete><Object><Key>kept</Key></Object><Object><Key>x</Key><Key>y</Key></Object></Delete>";
  expect((await send({ method: "POST", path: "/photos?delete", body })).code).toBe("MalformedXML");
  expect((await send({ method: "GET", path: "/photos/kept" })).text).toBe("kept");
});

test("DeleteObjects does not take a key that is not UTF-8 for another one", async () => {
  await send({ method: "PUT", path: "/photos/a%EF%BF%BD", body: "kept" });
  const body = Buffer.from("<Delete><Object><Key>a\xff</Key></Object></Delete>", "latin1");
  expect((await send({ method: "POST", path: "/photos?delete", body })).code).toBe("InvalidRequest");
  expect((await send({ method: "GET", path: "/photos/a%EF%BF%BD" })).text).toBe("kept");
});

describe("lifecycle rules", () => {
  const expire = "<Expiration><Days>1</Days></Expiration>";
  const tag = (value: string): string => `<Tag><Key>k</Key><Value>${value}</Value></Tag>`;

  test.each([
    `<Filter><Suffix>.tmp</Suffix></Filter>${expire}`,
    `<Filter>tmp/</Filter>${expire}`,
    `<Filter><And>tmp/</And></Filter>${expire}`,
    `<Prefix>tmp/</Prefix><Filter></Filter>${expire}`,
    `<Filter><Prefix>tmp/</Prefix><And>${tag("a")}</And></Filter>${expire}`,
    `<Filter><And>${tag("a")}${tag("b")}</And></Filter>${expire}`,
    `<Filter><And><Prefix>tmp/</Prefix></And><And>${tag("a")}</And></Filter>${expire}`,
    `<Filter><Tag><Key>k</Key><Value>a</Value><Key>l</Key><Value>b</Value></Tag></Filter>${expire}`,
    "<Expiration><Days>1</Days><Days>100</Days></Expiration>",
    `<Filter>${tag("a")}</Filter><AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>`,
    "<NoncurrentVersionExpiration><NewerNoncurrentVersions>1</NewerNoncurrentVersions></NoncurrentVersionExpiration>",
    "<Expiration><Days>30</Days><Date>2020-01-01T00:00:00Z</Date></Expiration>",
    "<Expiration><Hours>1</Hours></Expiration>",
  ])("are rejected if a part would be ignored: %s", async (rule) => {
    const body = `<LifecycleConfiguration><Rule><Status>Enabled</Status>${rule}</Rule></LifecycleConfiguration>`;
    expect([400, 501]).toContain((await send({ method: "PUT", path: "/photos?lifecycle", body })).status);
  });

  test("show the earliest expiry in x-amz-expiration", async () => {
    const rule = { isEnabled: true, prefix: "dir/", tags: {} };
    const lifecycle = [
      { ...rule, id: "late", expireAfterDays: 9 },
      { ...rule, id: "früh", expireAfterDays: 2 },
      { ...rule, id: "off", expireAfterDays: 1, isEnabled: false },
      { ...rule, id: "large", expireAfterDays: 1, bytesOver: 100 },
    ];
    for (const name of [
      "GetObject",
      "HeadObject",
      "PutObject",
      "PostObject",
      "CopyObject",
      "CompleteMultipartUpload",
    ]) {
      const sample = await sampleBucket(rig.store);
      expect((await send(sampleRequest(sample, "GetObject"))).headers["x-amz-expiration"]).toBeUndefined();
      await rig.store.changeBucket(sample.bucket, (settings) => ({ ...settings, lifecycle }));
      const { headers } = await send(sampleRequest(sample, name));
      const { modifiedMs } = (await rig.store.get({ bucket: sample.bucket, key: SAMPLE_KEY })).info;
      const due = new Date((Math.ceil(modifiedMs / 86_400_000) + 2) * 86_400_000).toUTCString();
      expect(headers["x-amz-expiration"], name).toBe(`expiry-date="${due}", rule-id="fr%C3%BCh"`);
    }
  });
});

test("a new bucket may have tags and decline object lock, and buckets are listed in pages of any size", async () => {
  const names = ["page-a", "page-b", "page-c", "page-d"];
  const Tags = [{ Key: "größe", Value: "大" }];
  for (const name of names) {
    await client.send(
      new s3.CreateBucketCommand({
        Bucket: name,
        ObjectLockEnabledForBucket: false,
        CreateBucketConfiguration: { Tags },
      }),
    );
  }
  expect((await client.send(new s3.GetBucketTaggingCommand({ Bucket: "page-a" }))).TagSet).toEqual(Tags);
  const CreateBucketConfiguration = { Bucket: { Type: "Directory" } } as const;
  await expect(
    client.send(new s3.CreateBucketCommand({ Bucket: "page-e", CreateBucketConfiguration })),
  ).rejects.toMatchObject({ name: "NotImplemented" });
  for (const pageSize of [1, 2, 3, 4, 5]) {
    const pages: unknown[][] = [];
    for await (const { Buckets = [] } of s3.paginateListBuckets({ client, pageSize }, { Prefix: "page-" }))
      pages.push(Buckets.map(({ Name }) => Name));
    expect([pages.length, pages.flat()]).toEqual([Math.ceil(names.length / pageSize), names]);
  }
});

test("listings are the same for every page size where UTF-8 and UTF-16 order keys differently", async () => {
  await rig.store.createBucket("order", { owner: "ada" });
  const names = ["z", "é/", "\ue000", "\uf000/", "\uff21", "😀/", "😁", "😂/"];
  for (const name of names) {
    const Key = name.endsWith("/") ? `${name}x` : name;
    await client.send(new s3.PutObjectCommand({ Bucket: "order", Key, Body: "x" }));
    await client.send(new s3.CreateMultipartUploadCommand({ Bucket: "order", Key }));
  }
  const listings = [
    ["", "max-keys", { marker: "NextMarker" }],
    ["list-type=2", "max-keys", { "continuation-token": "NextContinuationToken" }],
    ["versions", "max-keys", { "key-marker": "NextKeyMarker", "version-id-marker": "NextVersionIdMarker" }],
    ["uploads", "max-uploads", { "key-marker": "NextKeyMarker", "upload-id-marker": "NextUploadIdMarker" }],
  ] as const;
  for (const [kind, limitName, markers] of listings) {
    for (let limit = 1; limit <= names.length; limit++) {
      const query = new URLSearchParams(`${kind}&delimiter=/&${limitName}=${limit}`);
      const found: string[] = [];
      for (let isTruncated = true; isTruncated && found.length <= names.length;) {
        const { text } = await send({ path: `/order?${String(query)}` });
        const page = [...text.matchAll(/<(?:Key|CommonPrefixes><Prefix)>([^<]+)/g)].map(([, name = ""]) => name);
        found.push(...page.sort((a, b) => names.indexOf(a) - names.indexOf(b)));
        isTruncated = text.includes("<IsTruncated>true");
        for (const [name, field] of Object.entries(markers))
          query.set(name, new RegExp(`<${field}>([^<]*)`).exec(text)?.[1] ?? "");
      }
      expect([kind, limit, found]).toEqual([kind, limit, names]);
    }
  }
});
