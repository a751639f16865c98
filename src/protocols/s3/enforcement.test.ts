/** What a request promises or demands is enforced: signatures, conditions, checksums, ACLs, forms and XML documents. */
import { createHmac, hash } from "node:crypto";
import * as s3 from "@aws-sdk/client-s3";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";
import fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { ObjectWorld } from "../../fs/testing/object-world.ts";
import { type MemoryKeyspace, memoryKeyspace } from "../testing/memory-keyspace.ts";
import { type RawCall, type RawResponse, rawCall, S3Rig } from "../testing/s3-rig.ts";
import {
  FORM_HEADERS,
  formBody,
  SAMPLE_KEY,
  SAMPLE_PATH,
  sampleBucket,
  sampleRequest,
  sampleRequests,
  stateOf,
  withHeaders,
} from "../testing/s3-samples.ts";
import { headerBytes } from "./s3-request.ts";

let keyspace: MemoryKeyspace;
let rig: S3Rig;
let client: s3.S3Client;
const Bucket = "photos";

beforeAll(async () => {
  keyspace = memoryKeyspace();
  rig = await S3Rig.open({ keyspace, domains: ["s3.test"] });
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

describe("a valid signature", () => {
  type Request = Parameters<NonNullable<RawCall["tamper"]>>[0];
  const add = (request: Request, parameter: string): string =>
    (request.path += `${request.path.includes("?") ? "&" : "?"}${parameter}`);
  const redirections: Readonly<Record<string, (request: Request) => unknown>> = {
    bucket: (request) => (request.path = request.path.replace(/^\/[^/?]*/, `/${Bucket}`)),
    key: (request) => (request.path = request.path.replace(/\?|$/, (end) => `/%C3%A9${end}`)),
    method: (request) => (request.method = request.method === "DELETE" ? "PUT" : "DELETE"),
    host: ({ headers }) => (headers["host"] = `${Bucket}.s3.test`),
    ...Object.fromEntries(
      ["versionId=null", "partNumber=7", "uploadId=x", "torrent", "response-content-type=x", "x-amz-acl=x"].map(
        (parameter) => [parameter, (request: Request) => add(request, parameter)],
      ),
    ),
  };

  /** The request as a URL of signature version 2. Undefined: that version does not sign its sub-resource. */
  function asOldUrl({ method = "GET", path, headers = {}, body = "" }: RawCall): RawCall | undefined {
    if (/list-type|attributes|policyStatus/.test(path)) return undefined;
    const Expires = String(Math.floor(Date.now() / 1_000) + 600);
    const amz = Object.entries(headers).filter(([name]) => name.startsWith("x-amz-"));
    const lines = amz.map(([name, value]) => `${name}:${value}\n`).sort();
    const resource = path.replace(/\?.*/, decodeURIComponent);
    const Signature = signOld(
      `${method}\n\n${headers["content-type"] ?? ""}\n${Expires}\n${lines.join("")}${resource}`,
    );
    const query = String(new URLSearchParams({ AWSAccessKeyId: rig.admin.id, Signature, Expires }));
    return { method, path: `${path}${path.includes("?") ? "&" : "?"}${query}`, headers, body };
  }

  test.each(["header", "URL", "URL of version 2"])(
    "in a %s is rejected for another target or method",
    async (scheme) => {
      const sample = await sampleBucket(rig.store, "locked");
      const before = await stateOf(rig.store, sample.bucket);
      for (const [name, plain] of Object.entries(sampleRequests(sample))) {
        const call =
          scheme === "URL of version 2" ? asOldUrl(plain) : { ...plain, key: rig.admin, isPresigned: scheme === "URL" };
        if (call === undefined) continue;
        for (const [part, spoil] of Object.entries(redirections)) {
          // In version 2 a header that is sent hides the parameter, from the signature and from the operation.
          if (part === "x-amz-acl=x" && scheme === "URL of version 2" && plain.headers?.["x-amz-acl"] !== undefined)
            continue;
          // HEAD has no code
          const { status, code = "SignatureDoesNotMatch" } = await rawCall(rig.endpoint, { ...call, tamper: spoil });
          expect([name, part, status, code]).toEqual([name, part, 403, "SignatureDoesNotMatch"]);
        }
        if (plain.method === "GET") expect([name, (await rawCall(rig.endpoint, call)).status]).toEqual([name, 200]);
      }
      expect(await stateOf(rig.store, sample.bucket)).toBe(before);
    },
  );

  test("sigv4/non-ascii-headers: covers header values that are not ASCII, which come back byte for byte", async () => {
    const letters = fc.constantFrom("é", "à", "猫", "😀", "\u00a0x", "ß", "a", " b", "\tc", "  d");
    const values = fc
      .array(letters, { minLength: 1, maxLength: 5 })
      .map((parts) => `x${parts.join("").replaceAll("\u00a0", "à")}`);
    const names = ["content-disposition", "content-type", "x-amz-meta-name"];
    await fc.assert(
      fc.asyncProperty(values, fc.constantFrom(1, 9_000), async (value, size) => {
        const headersOf = (text: string): Record<string, string> =>
          Object.fromEntries(names.map((name) => [name, text]));
        const put = (sent: string): Promise<string | number> =>
          outcomeOf({
            method: "PUT",
            path: "/photos/menu",
            body: Buffer.alloc(size),
            headers: headersOf(value),
            tamper: ({ headers }) => Object.assign(headers, headersOf(sent)),
          });
        expect(await put(headerBytes(`${value}é`))).toBe("SignatureDoesNotMatch");
        // Clients on Node.js send Latin-1, others UTF-8.
        for (const sent of [headerBytes(value), ...(/^[\t -ÿ]*$/.test(value) ? [value] : [])]) {
          expect(await put(sent)).toBe(200);
          // A connection that stays open is served without node:http.
          for (const [method, connection] of [
            ["GET", "close"],
            ["HEAD", "close"],
            ["GET", "keep-alive"],
          ] as const) {
            expect((await send({ method, path: "/photos/menu", headers: { connection } })).headers).toMatchObject(
              headersOf(sent),
            );
          }
        }
      }),
      { seed: 1, numRuns: process.env["ALTHING_LONG"] === "1" ? 300 : 20 },
    );
  });

  test("in a URL carries metadata and response headers that are not ASCII", async () => {
    const [name, ResponseContentDisposition] = ["猫 é", 'attachment; filename="猫 é.txt"'];
    const upload = await getSignedUrl(client, new s3.PutObjectCommand({ Bucket, Key: name, Metadata: { name } }));
    expect((await fetch(upload, { method: "PUT", body: "1" })).status).toBe(200);
    const { headers } = await fetch(
      await getSignedUrl(client, new s3.GetObjectCommand({ Bucket, Key: name, ResponseContentDisposition })),
    );
    expect([headers.get("x-amz-meta-name"), headers.get("content-disposition")]).toEqual(
      [name, ResponseContentDisposition].map(headerBytes),
    );
  });
});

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

test.each([
  ["<ExposeHeader>a&#10;b</ExposeHeader>", "InvalidRequest"],
  ["<ExposeHeader>&#26085;</ExposeHeader>", "InvalidRequest"],
  ["<AllowedHeaders>*</AllowedHeaders>", "NotImplemented"],
])("a CORS rule with %s is rejected", async (element, code) => {
  const rule = `<CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>${element}</CORSRule>`;
  const body = `<CORSConfiguration>${rule}</CORSConfiguration>`;
  expect(await outcomeOf({ method: "PUT", path: "/photos?cors", body })).toBe(code);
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
    { method: "PUT", path: `${path}?append=t`, headers: { "if-match": "x" } },
    { method: "PUT", path, headers: { "x-amz-checksum-crc32": "AAAAAQ==" } },
  ];
  for (const call of calls) expect([call, await outcomeOf(call)]).toEqual([call, 400]);
  expect(await stateOf(rig.store, bucket)).toBe(before);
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
  function post(conditions: readonly unknown[], fields: Readonly<Record<string, string>>): Promise<RawResponse> {
    const policy = Buffer.from(JSON.stringify({ expiration: "2200-01-01T00:00:00Z", conditions })).toString("base64");
    const body = formBody(
      { ...fields, AWSAccessKeyId: rig.admin.id, policy, signature: signOld(policy) },
      "scan-猫.txt",
    );
    return rawCall(rig.endpoint, {
      method: "POST",
      path: `/${Bucket}`,
      headers: FORM_HEADERS,
      body: Buffer.from(body),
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

describe("lifecycle rules", () => {
  const expire = "<Expiration><Days>1</Days></Expiration>";
  const tag = (value: string): string => `<Tag><Key>k</Key><Value>${value}</Value></Tag>`;

  test.each([
    `<Filter><Suffix>.tmp</Suffix></Filter>${expire}`,
    `<Prefix>tmp/</Prefix><Filter></Filter>${expire}`,
    `<Filter><Prefix>tmp/</Prefix><And>${tag("a")}</And></Filter>${expire}`,
    `<Filter><And>${tag("a")}${tag("b")}</And></Filter>${expire}`,
    `<Filter><And><Prefix>tmp/</Prefix></And><And>${tag("a")}</And></Filter>${expire}`,
    `<Filter><Tag><Key>k</Key><Value>a</Value><Key>l</Key><Value>b</Value></Tag></Filter>${expire}`,
    "<Expiration><Days>1</Days><Days>100</Days></Expiration>",
    `<Filter>${tag("a")}</Filter><AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>`,
    "<NoncurrentVersionExpiration><NewerNoncurrentVersions>1</NewerNoncurrentVersions></NoncurrentVersionExpiration>",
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
      for (let isTruncated = true; isTruncated && found.length <= names.length; ) {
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
