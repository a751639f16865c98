/** A signature binds a request to its target, its method and its headers. */
// @slow
import { createHmac } from "node:crypto";
import * as s3 from "@aws-sdk/client-s3";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";
import * as fc from "fast-check";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type MemoryKeyspace, memoryKeyspace } from "../testing/memory-keyspace.ts";
import { type RawCall, type RawResponse, rawCall, S3Rig, withV2Urls } from "../testing/s3-rig.ts";
import { sampleBucket, sampleRequests, stateOf } from "../testing/s3-samples.ts";
import { headerBytes } from "./s3-request.ts";

let keyspace: MemoryKeyspace;
let rig: S3Rig;
let client: s3.S3Client;
const Bucket = "photos";

beforeAll(async () => {
  keyspace = memoryKeyspace();
  rig = await S3Rig.open({ keyspace, s3Settings: withV2Urls, domains: ["s3.test"] });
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
      fc.property(values, fc.constantFrom(1, 9_000), async (value, size) => {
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

  test("in a URL keeps the content headers of its query, although others are sent unsigned", async () => {
    const path = `/${Bucket}/avatar?Content-Type=image%2Fpng&Content-Disposition=attachment`;
    const unsigned = { "content-type": "text/html", "content-disposition": "inline" };
    const tamper = ({ headers }: Request): unknown => Object.assign(headers, unsigned);
    expect(await outcomeOf({ method: "PUT", path, isPresigned: true, tamper })).toBe(200);
    const stored = await client.send(new s3.HeadObjectCommand({ Bucket, Key: "avatar" }));
    expect([stored.ContentType, stored.ContentDisposition]).toEqual(["image/png", "attachment"]);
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
