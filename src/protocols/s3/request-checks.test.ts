/**
 * Every operation of the AWS SDK's model, and every header and parameter of those that we implement: each has an effect
 * or is rejected. A new SDK version brings new cases automatically.
 */
// @slow
import * as s3 from "@aws-sdk/client-s3";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { keyForUpload } from "../../fs/encryption/encrypted-writes.ts";
import { type RawCall, type RawResponse, rawCall, S3Rig } from "../testing/s3-rig.ts";
import {
  SAMPLE_KEY,
  SAMPLE_PATH,
  type SampleBucket,
  sampleBucket,
  sampleRequest,
  sampleRequests,
  stateOf,
  withHeaders,
  withParameter,
} from "../testing/s3-samples.ts";
import { operations } from "./operations.ts";

interface Binding {
  readonly httpHeader?: string;
  readonly httpQuery?: string;
}
type Structure = readonly [3, string, string, unknown, readonly string[], readonly unknown[]];
type Modeled = readonly [9, string, string, { readonly http: readonly [string, string] }, unknown];

/** The SDK exports the schema of each operation, as `PutObject$`. */
const model = (Object.values(s3) as unknown[])
  .filter((value): value is Modeled => Array.isArray(value) && value[0] === 9)
  .map(([, , name, { http }, input]) => {
    const structure = (typeof input === "function" ? (input as () => unknown)() : input) as Structure;
    const bindings = structure[5].flatMap((member) => (Array.isArray(member) ? [member[1] as Binding] : []));
    return { name, method: http[0], uri: http[1], bindings };
  });
const ours = new Set(operations.map(({ name }) => name));

let rig: S3Rig;
beforeAll(async () => {
  rig = await S3Rig.open();
});
afterAll(() => rig.close());

const send = (call: RawCall): Promise<RawResponse> => rawCall(rig.endpoint, { ...call, key: rig.admin });

test("s3-checks/strict-writes, s3-checks/lenient-reads: every other operation of the SDK is rejected, and changes nothing", async () => {
  const { bucket } = await sampleBucket(rig.store);
  await rig.store.createBucket("empty", { owner: "ada" });
  const before = await stateOf(rig.store, bucket);
  const others = model.filter(({ name }) => !ours.has(name));
  expect(others.length).toBeGreaterThan(45);
  for (const { name, method, uri } of others) {
    const paths = uri.startsWith("/{Key+}")
      ? [uri.replace("{Key+}", `${bucket}/${SAMPLE_PATH}`)]
      : uri.startsWith("/?") && name !== "ListDirectoryBuckets"
        ? [bucket, "empty"].flatMap((one) => [`/${one}${uri}`, `/${one}${uri.slice(1)}`])
        : [uri];
    // Other SDKs do not send `x-id`.
    for (const path of paths.flatMap((one) => [one, one.replace(/&x-id=\w+/, "")])) {
      const { code } = await send({ method, path });
      expect([name, code]).toEqual([name, name === "WriteGetObjectResponse" ? "NoSuchBucket" : "NotImplemented"]);
    }
  }
  expect(await stateOf(rig.store, bucket)).toBe(before);
  expect(await rig.store.bucket("empty")).toMatchObject({ name: "empty" });
});

test("s3-checks/strict-writes, s3-checks/lenient-reads: no operation accepts a sub-resource or header that a later SDK may add", async () => {
  const sample = await sampleBucket(rig.store);
  const before = await stateOf(rig.store, sample.bucket);
  expect(new Set(Object.keys(sampleRequests(sample)))).toEqual(ours);
  for (const [name, call] of Object.entries(sampleRequests(sample))) {
    const calls = ["future", "future=", "caf%C3%A9", "constructor"].map((parameter) => withParameter(call, parameter));
    if (call.method !== "GET" && call.method !== "HEAD") {
      calls.push(
        withParameter(call, "future=1"),
        withParameter(call, "x-amz-future=1"),
        withParameter(call, "x-id=Future"),
      );
      calls.push(withHeaders(call, { "x-amz-future": "1" }), withHeaders(call, { "content-range": "bytes 0-2/9" }));
    }
    for (const one of calls) expect([name, one.path, (await send(one)).status]).toEqual([name, one.path, 501]);
  }
  expect(await stateOf(rig.store, sample.bucket)).toBe(before);
});

test("s3-checks/strict-writes: a write with a condition that is false changes nothing, whether or not its operation has conditions", async () => {
  const sample = await sampleBucket(rig.store);
  const before = await stateOf(rig.store, sample.bucket);
  const past = new Date(-1e9).toUTCString();
  const conditions = {
    "if-match": "x",
    "if-none-match": "*",
    "if-unmodified-since": past,
    "x-amz-if-match-size": "9",
    "x-amz-if-match-last-modified-time": past,
    "x-amz-if-match-initiated-time": past,
  };
  for (const [name, call] of Object.entries(sampleRequests(sample))) {
    if (call.method === "GET" || call.method === "HEAD") continue;
    for (const [header, value] of Object.entries(conditions)) {
      expect([412, 501], `${name} ${header}`).toContain((await send(withHeaders(call, { [header]: value }))).status);
    }
  }
  expect(await stateOf(rig.store, sample.bucket)).toBe(before);
});

test("s3-checks/lenient-reads: a read accepts the parameters with which pages bypass caches, and no sub-resource of buckets", async () => {
  const { bucket } = await sampleBucket(rig.store);
  await rig.store.setAttributes({ bucket, key: SAMPLE_KEY }, { acl: "public-read" });
  const get = (query: string): Promise<RawResponse> =>
    rawCall(rig.endpoint, { path: `/${bucket}/${SAMPLE_PATH}?${query}` });
  for (const query of ["v=2", "1712345678", "utm_source=x"]) expect((await get(query)).text).toBe("precious");
  for (const query of ["policy", "versions", "annotation"]) expect((await get(query)).text).toContain("<Error>");
});

describe("each header and parameter of an operation", () => {
  /** Invalid wherever values are checked. Elsewhere it must show up in the response or in the store. */
  const MARK = "zq9";
  const [past, future] = [new Date(-1e9).toUTCString(), new Date(4e12).toUTCString()];
  /** Members for which the mark is not enough: a value, and the evidence of its effect. No evidence: an error. */
  const probes: readonly (readonly [RegExp, string, RegExp?])[] = [
    [/if-none-match$/, "*"],
    [/if-modified-since$/, future],
    [/if-unmodified-since$/, past],
    [/^range$/, "bytes=99-"],
    [/^x-amz-checksum-mode$/, "ENABLED", /x-amz-checksum-crc32/],
    [/^fetch-owner$/, "true", /<Owner>/],
    [/^bucket-region$/, MARK, /<Buckets><\/Buckets>/],
    [/^continuation-token$/, "!"],
  ];
  /** They modify features that cannot be switched on: requester pays, transitions, restores. */
  const withoutEffect = /request-payer|transition-default-minimum|optional-object-attributes/;

  /** Attributes of an upload, and pages of parts, become visible only in a completed upload. */
  async function completeUploads({ bucket }: SampleBucket): Promise<void> {
    for (const { key, uploadId } of (await rig.store.listUploads({ bucket, limit: 9 })).uploads) {
      const encryption = await keyForUpload(rig.store, { bucket, key, uploadId });
      const writer = rig.store.contents.write({ encryption });
      await writer.write(Buffer.from("x"));
      const content = await writer.finish();
      await rig.store.putPart({ bucket, key, uploadId }, { partNumber: 1, content, etag: "e", encryption });
      await rig.store.completeUpload({ bucket, key, uploadId }, [{ partNumber: 1, etag: "e" }]);
    }
  }

  test.each(model.filter(({ name }) => ours.has(name)))("$name", async ({ name, bindings }) => {
    const fresh = async (): Promise<SampleBucket> => {
      const sample = await sampleBucket(rig.store, "locked");
      if (name === "GetObjectAttributes") await completeUploads(sample);
      return sample;
    };
    let sample = await fresh();
    let before = await stateOf(rig.store, sample.bucket);
    for (const { httpHeader, httpQuery } of bindings) {
      const member = httpHeader?.toLowerCase() ?? httpQuery;
      if (member === undefined || member === "content-length" || withoutEffect.test(member)) continue;
      const [, value = MARK, evidence = new RegExp(MARK)] = probes.find(([names]) => names.test(member)) ?? [];
      const base = sampleRequest(sample, name);
      const answer = await send(
        httpHeader === undefined
          ? withParameter(
              {
                ...base,
                path: base.path
                  .replace(new RegExp(`${member}=[^&]*`), "")
                  .replace(/\?&/, "?")
                  .replace(/[?&]$/, ""),
              },
              `${member}=${value}`,
            )
          : withHeaders(base, { [member]: value }),
      );
      if (answer.status >= 300) {
        expect([304, 400, 403, 404, 412, 416, 501], member).toContain(answer.status);
        expect(await stateOf(rig.store, sample.bucket), member).toBe(before);
        continue;
      }
      if (name === "CreateMultipartUpload") await completeUploads(sample);
      const after = await stateOf(rig.store, sample.bucket);
      expect(JSON.stringify(answer) + after, member).toMatch(evidence);
      if (after === before) continue;
      sample = await fresh();
      before = await stateOf(rig.store, sample.bucket);
    }
    // The errors above are those of the members: without them the request is valid.
    expect((await send(sampleRequest(sample, name))).status).toBeOneOf(name === "DeleteBucket" ? [409] : [200, 204]);
  });
});
