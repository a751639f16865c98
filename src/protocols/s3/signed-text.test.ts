/** Two requests that differ in a signed part, and that are both accepted, never have the same signature. */
import { createHmac } from "node:crypto";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { nodeKernels } from "../../host/node-kernels.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { SignatureVerifier, UNSIGNED_PAYLOAD } from "../../wire/aws/signature.ts";
import { withAllHoistedHeaders } from "./request-checks.ts";
import { addressOf } from "./s3-address.ts";
import { headerBytes } from "./s3-request.ts";
import { verifyV2Url } from "./signature-v2.ts";

const secret = "secret";
const textsOf = (...pieces: readonly string[]): fc.Arbitrary<string> =>
  fc.array(fc.constantFrom(...pieces), { maxLength: 3 }).map((chosen) => chosen.join(""));

describe("sigv2/unambiguous", () => {
  interface Url {
    readonly bucketInHost?: string | undefined;
    readonly path: string;
    /** Signed parameters, and headers that are in the query. */
    readonly query: Readonly<Record<string, string>>;
  }

  /** What a client signs. It escapes nothing. */
  function textOf({ bucketInHost, path, query }: Url): Buffer {
    const { "content-md5": md5 = "", "content-type": type = "", Expires = "", ...others } = query;
    let [amz, search] = ["", ""];
    for (const [name, value] of Object.entries(others).sort(([a], [b]) => (a < b ? -1 : 1))) {
      if (name.startsWith("x-amz-")) amz += `${name}:${headerBytes(value.replaceAll(/^ +| +$/g, ""))}\n`;
      else search += headerBytes(`${search === "" ? "?" : "&"}${name}${value === "" ? "" : "="}${value}`);
    }
    const resource = `${bucketInHost === undefined ? "" : `/${bucketInHost}`}${path}`;
    return Buffer.from(`PUT\n${headerBytes(`${md5}\n${type}`)}\n${Expires}\n${amz}${resource}${search}`, "latin1");
  }

  function isAccepted(url: Url, signed: Url = url): boolean {
    const query = new Map(Object.entries(url.query));
    const request = { method: "PUT", path: url.path, query: "", headers: withAllHoistedHeaders({}, query) };
    const signature = createHmac("sha1", secret).update(textOf(signed)).digest("base64");
    try {
      verifyV2Url(request, { query, bucketInHost: url.bucketInHost }, { signature, secret });
      return true;
    } catch (error) {
      if (error instanceof S3Error) return false;
      throw error;
    }
  }

  /** Parses a string to sign into its request. */
  function requestOf(text: Buffer): unknown {
    const [, md5, type, Expires, ...amz] = text.toString().split("\n");
    const [path = "", search] = (amz.pop() ?? "").split(/\?(.*)/s);
    const headers = amz.map((line) => line.split(/:(.*)/s));
    const parameters = search?.split(/&(?=response-|(?:acl|versionId)(?:[=&]|$))/).map((one) => one.split(/=(.*)/s));
    const others = [...headers, ...(parameters ?? [])].map(([name = "", value = ""]) => [name, value] as const);
    const query = { "content-md5": md5, "content-type": type, Expires, ...Object.fromEntries(others) };
    return { ...addressOf(path, undefined), query };
  }

  test("an accepted request can be restored from its signed text, so no other has that text", async () => {
    // The low bytes of the last two characters are a line break and a colon.
    const hostile = textsOf("\n", "&", "=", "?", ":", "/", " ", "a", "acl", "&versionId", "x-amz-acl", "上", "为");
    const values = fc.oneof({ arbitrary: fc.constant("1"), weight: 3 }, hostile);
    const names = fc.oneof(
      fc.constantFrom("acl", "versionId", "x-amz-copy-source"),
      fc.tuple(fc.constantFrom("response-", "x-amz-"), values).map((both) => both.join("").toLowerCase()),
    );
    const urls = fc.record({
      bucketInHost: fc.option(fc.constantFrom("b", "b/a", "b?acl", "%62"), { nil: undefined, freq: 2 }),
      path: textsOf("a", "/", "%3F", "%0A", "&", "=").map((key) => `/b/${key}`),
      query: fc
        .tuple(
          fc.record({ "content-md5": values, "content-type": values, Expires: fc.constantFrom("7", "7", "\n7") }),
          fc.dictionary(names, values, { maxKeys: 3 }),
        )
        .map(([lines, others]) => ({ ...lines, ...others })),
    });
    let accepted = 0;
    await fc.assert(
      fc.property(urls, (url) => {
        if (!isAccepted(url)) return;
        accepted++;
        expect(requestOf(textOf(url))).toEqual({ ...addressOf(url.path, url.bucketInHost), query: url.query });
      }),
      { seed: 1, numRuns: 5_000 },
    );
    expect(accepted).toBeGreaterThan(1_000);
  });

  test.each<readonly [string, Url, Url]>([
    [
      "a file name",
      { path: "/b/a", query: { Expires: "1", "response-content-disposition": "x\n9\n/secret/a" } },
      { path: "/secret/a", query: { Expires: "9", "content-type": "\n1\n/b/a?response-content-disposition=x" } },
    ],
    [
      "a content type",
      { path: "/b/a", query: { Expires: "1", "content-type": "x\n9\n/secret/a?response-expires=" } },
      { path: "/secret/a", query: { Expires: "9", "content-type": "x", "response-expires": "\n1\n/b/a" } },
    ],
    [
      "the name of a header",
      { path: "/b/a", query: { Expires: "1", "x-amz-meta-a": "1", "x-amz-tagging": "new" } },
      { path: "/b/a", query: { Expires: "1", "x-amz-meta-a为1上x-amz-tagging": "new" } },
    ],
    [
      "the spaces after a source",
      { path: "/b/a", query: { Expires: "1", "x-amz-copy-source": "b/c" } },
      { path: "/b/a", query: { Expires: "1", "x-amz-copy-source": "b/c " } },
    ],
  ])("another request cannot be hidden in %s", (_, signed, forged) => {
    expect(textOf(forged)).toEqual(textOf(signed));
    expect(isAccepted(forged, signed)).toBe(false);
  });

  test("file names and metadata may contain separators that hide nothing", () => {
    const query = {
      Expires: "1",
      "content-type": "text/plain; charset=utf-8",
      "response-content-disposition": 'attachment; filename="Q&A=猫?.pdf"',
      "x-amz-meta-title": " a: b & c ",
    };
    expect(isAccepted({ bucketInHost: "my.bucket-1", path: "/a%0A%3F", query })).toBe(true);
  });
});

test("sigv4/covers-request: URLs with the same signature have the same key and parameters", async () => {
  const verifier = new SignatureVerifier(nodeKernels);
  const scope = { accessKeyId: "id", day: "20130524", region: "us-east-1", time: "20130524T000000Z" };
  const claim = { ...scope, signedHeaders: ["host"], payload: UNSIGNED_PAYLOAD };
  const pieces = ["a", "%61", "%0A", "/", "%2F", "%252F", "%3F", "&", "%26", "=", "%3D", "+", "%2B", "%20"];
  const paths = textsOf(...pieces).map((key) => ({ path: `/b/${key}`, query: "" }));
  const queries = textsOf(...pieces, "?", "%", "%FF").map((end) => ({ path: "/b/a", query: `x=${end}` }));
  const meanings = new Map<string, unknown>();
  for (const { path, query } of await fc.sample(fc.oneof(paths, queries), { seed: 1, numRuns: 5_000 })) {
    const signature = verifier.signatureOf({ method: "GET", path, query, headers: { host: "h" } }, claim, secret);
    const parameters = [...new URLSearchParams(query)].filter(([name]) => name !== "");
    const meaning = { ...addressOf(path, undefined), query: new Map(parameters) };
    expect(meanings.get(signature) ?? meaning, `${path}?${query}`).toEqual(meaning);
    meanings.set(signature, meaning);
  }
});
