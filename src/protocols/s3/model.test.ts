/**
 * Random requests against S3 and against flat maps in memory, results equal: bodies cut anywhere, ranges, conditions,
 * copies, ACLs, uploads in parts, listings in pages. The database and the contents are in memory; parts, blobs and
 * pages are tiny. The bucket has default encryption in one run.
 */
// @slow

import { createHash } from "node:crypto";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { memoryAccess } from "../../access/testing/memory-access.ts";
import { compareBytes, concatBytes, utf8 } from "../../base/bytes.ts";
import { ObjectWorld } from "../../fs/testing/object-world.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { noopObserver } from "../../ports/observer.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { childrenOf, readXml, requiredText, textOf } from "../../wire/aws/xml-reader.ts";
import type { ByteSource, S3Response } from "./s3-request.ts";
import { S3Service } from "./s3-service.ts";

/** Keys that lie inside each other, and sort differently as text and as bytes. */
const keys = [
  "a",
  "a/",
  "a/b",
  "a/b/c",
  "a b",
  "b",
  "é",
  "\u{1f600}",
  "￿",
  "../a",
  "%2F",
  "猫/é",
  "\u{1f600}/a",
  "a+b",
];
const body = fc.string({ maxLength: 15, unit: fc.constantFrom("a", "\n", "\0", "é", "猫", "\u{1f600}") });

type Step =
  | {
      readonly type: "put";
      readonly key: string;
      readonly body: string;
      readonly cuts: readonly number[];
      readonly condition: "none" | "new" | "same";
    }
  | {
      readonly type: "get";
      readonly key: string;
      readonly range: readonly [number | undefined, number | undefined] | undefined;
      readonly isHead: boolean;
    }
  | { readonly type: "delete"; readonly key: string }
  | { readonly type: "acl"; readonly key: string; readonly isPublic: boolean }
  | { readonly type: "conditions"; readonly key: string }
  | { readonly type: "delete-many"; readonly keys: readonly string[] }
  | { readonly type: "copy"; readonly from: string; readonly to: string }
  | { readonly type: "parts"; readonly key: string; readonly parts: readonly string[] }
  | {
      readonly type: "list";
      readonly prefix: string;
      readonly delimiter: string;
      readonly limit: number;
      readonly version: 1 | 2;
    };

const key = fc.constantFrom(...keys);
const edge = fc.option(fc.nat(35), { nil: undefined });
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({
      type: fc.constant("put" as const),
      key,
      body,
      cuts: fc.array(fc.nat(30), { maxLength: 3 }),
      condition: fc.constantFrom("none" as const, "new" as const, "same" as const),
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({
      type: fc.constant("get" as const),
      key,
      range: fc.option(fc.tuple(edge, edge), { nil: undefined }),
      isHead: fc.boolean(),
    }),
  },
  { weight: 1, arbitrary: fc.record({ type: fc.constant("delete" as const), key }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("acl" as const), key, isPublic: fc.boolean() }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("conditions" as const), key }) },
  {
    weight: 1,
    arbitrary: fc.record({
      type: fc.constant("delete-many" as const),
      keys: fc.array(key, { minLength: 1, maxLength: 4 }),
    }),
  },
  { weight: 2, arbitrary: fc.record({ type: fc.constant("copy" as const), from: key, to: key }) },
  {
    weight: 1,
    arbitrary: fc.record({
      type: fc.constant("parts" as const),
      key,
      parts: fc.array(fc.string({ minLength: 5, maxLength: 9 }), { minLength: 1, maxLength: 4 }),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      type: fc.constant("list" as const),
      prefix: fc.constantFrom("", "a", "a/", "é", "x", "猫/"),
      delimiter: fc.constantFrom("", "/", "b", "é"),
      limit: fc.integer({ min: 1, max: 5 }),
      version: fc.constantFrom(1 as const, 2 as const),
    }),
  },
);

const md5 = (bytes: Uint8Array): string => createHash("md5").update(bytes).digest("hex");
const byBytes = (a: string, b: string): number => compareBytes(utf8(a), utf8(b));

interface Result {
  readonly status: number;
  readonly code: string | undefined;
  readonly headers: NonNullable<S3Response["headers"]>;
  /** XML as it is; an object with one character for each byte. */
  readonly text: string;
}

class Rig {
  readonly #world = new ObjectWorld({ masterKeys: () => Promise.resolve([new Uint8Array(32).fill(7)]) });
  readonly #service = new S3Service({
    store: this.#world.store,
    kernels: nodeKernels,
    region: "us-east-1",
    observer: noopObserver,
    trustHosts: false,
    authenticator: memoryAccess().authenticator,
  });

  async send(
    method: string,
    path: string,
    {
      query = "",
      headers = {},
      body: text = "",
      cuts = [],
    }: { query?: string; headers?: Record<string, string>; body?: string; cuts?: readonly number[] } = {},
  ): Promise<Result> {
    const bytes = utf8(text);
    const edges = [0, ...[...cuts].filter((cut) => cut <= bytes.length).sort((a, b) => a - b), bytes.length];
    const parts = edges.slice(1).map((to, i) => bytes.slice(edges[i], to));
    const source: ByteSource = { next: () => Promise.resolve(parts.shift()) };
    const sent = { host: "localhost", "content-length": String(bytes.length), ...headers };
    const raw = {
      method,
      path: path.split("/").map(encodeURIComponent).join("/"),
      query,
      headers: sent,
      body: source,
      address: "127.0.0.1",
      isForwarded: false,
      isSecure: false,
    };
    const answer = await this.#world.until(this.#service.handle(raw));
    if (answer instanceof S3Error)
      return { status: answer.status, code: answer.code, headers: answer.headers, text: "" };
    const found: Uint8Array[] = [];
    if (answer.body instanceof Uint8Array) found.push(answer.body);
    else if (typeof answer.body === "object") for await (const part of answer.body.parts) found.push(part);
    const content = typeof answer.body === "string" ? answer.body : Buffer.from(concatBytes(found)).toString("latin1");
    return { status: answer.status, code: undefined, headers: answer.headers ?? {}, text: content };
  }
}

/** What S3 must returns, over one map. */
class Model {
  readonly objects = new Map<string, Uint8Array>();
  /** That of an upload in parts is not the MD5 of its bytes. */
  readonly #etags = new Map<string, string>();

  async check(rig: Rig, one: Step): Promise<void> {
    switch (one.type) {
      case "put":
        return this.#put(rig, one);
      case "get":
        return this.#get(rig, one);
      case "delete":
        expect((await rig.send("DELETE", `/photos/${one.key}`)).status).toBe(204);
        this.objects.delete(one.key);
        return;
      case "delete-many": {
        const text = `<Delete>${one.keys.map((name) => `<Object><Key>${name}</Key></Object>`).join("")}</Delete>`;
        const { text: answer } = await rig.send("POST", "/photos", { query: "delete", body: text });
        const deleted = childrenOf(await readXml(answer, "DeleteResult"), "Deleted").map((done) =>
          requiredText(done, "Key"),
        );
        expect(deleted).toEqual(one.keys);
        for (const name of one.keys) this.objects.delete(name);
        return;
      }
      case "copy": {
        const headers = { "x-amz-copy-source": `/photos/${encodeURIComponent(one.from)}` };
        const { status, code } = await rig.send("PUT", `/photos/${one.to}`, { headers });
        const source = this.objects.get(one.from);
        if (one.from === one.to) expect(code).toBe("InvalidRequest");
        else if (source === undefined) expect(code).toBe("NoSuchKey");
        else {
          expect(status).toBe(200);
          this.objects.set(one.to, source);
          this.#etags.set(one.to, this.#etags.get(one.from) ?? "");
        }
        return;
      }
      case "acl": {
        const headers = { "x-amz-acl": one.isPublic ? "public-read" : "private" };
        const { code } = await rig.send("PUT", `/photos/${one.key}`, { query: "acl", headers });
        expect(code).toBe(this.objects.has(one.key) ? undefined : "NoSuchKey");
        const { text } = await rig.send("GET", `/photos/${one.key}`, { query: "acl" });
        return expect(text.includes("AllUsers")).toBe(one.isPublic && code === undefined);
      }
      case "conditions":
        return this.#conditions(rig, one.key);
      case "parts":
        return this.#parts(rig, one);
      case "list":
        return this.#list(rig, one);
    }
  }

  async #put(rig: Rig, { key: name, body: text, cuts, condition }: Extract<Step, { type: "put" }>): Promise<void> {
    const old = this.objects.get(name);
    const headers: Record<string, string> =
      condition === "new"
        ? { "if-none-match": "*" }
        : condition === "same"
          ? { "if-match": this.#etags.get(name) ?? "x" }
          : {};
    const { code, headers: given } = await rig.send("PUT", `/photos/${name}`, { body: text, cuts, headers });
    if (condition === "new" && old !== undefined)
      expect([code, given["etag"]]).toEqual(["PreconditionFailed", undefined]);
    else if (condition === "same" && old === undefined) expect(code).toBe("NoSuchKey");
    else {
      expect(given["etag"]).toBe(`"${md5(utf8(text))}"`);
      this.objects.set(name, utf8(text));
      this.#etags.set(name, given["etag"] ?? "");
    }
  }

  /** Each kind of request compares with the ETag that clients have. */
  async #conditions(rig: Rig, name: string): Promise<void> {
    if (!this.objects.has(name)) return;
    const [path, etag] = [`/photos/${name}`, this.#etags.get(name) ?? ""];
    const statusOf = async (method: string, headers: Record<string, string>, to = path): Promise<number> =>
      (await rig.send(method, to, { headers })).status;
    const copy = { "x-amz-copy-source": `/photos/${encodeURIComponent(name)}` };
    const inPlace = { ...copy, "x-amz-metadata-directive": "REPLACE", "x-amz-copy-source-if-match": etag };
    expect(await statusOf("GET", { "if-none-match": etag })).toBe(304);
    const failed = await rig.send("DELETE", path, { headers: { "if-match": "other" } });
    expect([failed.status, failed.headers["etag"]]).toEqual([412, undefined]);
    expect(await statusOf("PUT", { ...inPlace, "if-match": "other" })).toBe(412);
    expect(await statusOf("PUT", { ...inPlace, "if-match": etag })).toBe(200);
    expect(await statusOf("PUT", copy, "/photos/copy")).toBe(200);
    expect(await statusOf("DELETE", { "if-match": etag }, "/photos/copy")).toBe(204);
  }

  async #get(rig: Rig, { key: name, range, isHead }: Extract<Step, { type: "get" }>): Promise<void> {
    const headers: Record<string, string> =
      range === undefined ? {} : { range: `bytes=${range[0] ?? ""}-${range[1] ?? ""}` };
    const found = await rig.send(isHead ? "HEAD" : "GET", `/photos/${name}`, { headers });
    const whole = this.objects.get(name);
    if (whole === undefined) return expect(found.code).toBe("NoSuchKey");
    const expected = sliceOf(whole, range);
    if (expected === undefined) return expect(found.code).toBe("InvalidRange");
    expect([found.status, found.headers["content-length"]]).toEqual([
      expected.isPart ? 206 : 200,
      String(expected.bytes.length),
    ]);
    if (!isHead) expect(found.text).toBe(Buffer.from(expected.bytes).toString("latin1"));
  }

  async #parts(rig: Rig, { key: name, parts }: Extract<Step, { type: "parts" }>): Promise<void> {
    const started = await readXml(
      (await rig.send("POST", `/photos/${name}`, { query: "uploads" })).text,
      "InitiateMultipartUploadResult",
    );
    const uploadId = encodeURIComponent(requiredText(started, "UploadId"));
    const listed: string[] = [];
    for (const [i, text] of [...parts.entries()].reverse()) {
      const { headers } = await rig.send("PUT", `/photos/${name}`, {
        query: `partNumber=${i + 1}&uploadId=${uploadId}`,
        body: text,
      });
      listed.unshift(`<Part><PartNumber>${i + 1}</PartNumber><ETag>${headers["etag"] ?? ""}</ETag></Part>`);
    }
    const text = `<CompleteMultipartUpload>${listed.join("")}</CompleteMultipartUpload>`;
    const done = await rig.send("POST", `/photos/${name}`, { query: `uploadId=${uploadId}`, body: text });
    expect([done.status, done.code]).toEqual([200, undefined]);
    this.objects.set(name, utf8(parts.join("")));
    this.#etags.set(name, requiredText(await readXml(done.text, "CompleteMultipartUploadResult"), "ETag"));
  }

  async #list(rig: Rig, { prefix, delimiter, limit, version }: Extract<Step, { type: "list" }>): Promise<void> {
    const found: string[] = [];
    for (let from = "", isOver = false; !isOver;) {
      const query = new URLSearchParams({
        prefix,
        delimiter,
        "max-keys": String(limit),
        ...(version === 2 ? { "list-type": "2" } : {}),
      });
      if (from !== "") query.set(version === 2 ? "continuation-token" : "marker", from);
      const page = await readXml((await rig.send("GET", "/photos", { query: String(query) })).text, "ListBucketResult");
      const names = childrenOf(page, "Contents").map((one) => requiredText(one, "Key"));
      const groups = childrenOf(page, "CommonPrefixes").map((one) => requiredText(one, "Prefix"));
      expect(names.length + groups.length).toBeLessThanOrEqual(limit);
      found.push(...[...names, ...groups].sort(byBytes));
      isOver = textOf(page, "IsTruncated") !== "true";
      from = textOf(page, version === 2 ? "NextContinuationToken" : "NextMarker") ?? names.at(-1) ?? "";
    }
    const all = [...this.objects.keys()].filter((name) => name.startsWith(prefix));
    const shown = all.map((name) => {
      const at = delimiter === "" ? -1 : name.indexOf(delimiter, prefix.length);
      return at < 0 ? name : name.slice(0, at + delimiter.length);
    });
    expect(found).toEqual([...new Set(shown)].sort(byBytes));
  }
}

function sliceOf(
  whole: Uint8Array,
  range: Extract<Step, { type: "get" }>["range"],
): { readonly bytes: Uint8Array; readonly isPart: boolean } | undefined {
  const [first, last] = range ?? [];
  if (first === undefined && last === undefined) return { bytes: whole, isPart: false };
  if (first !== undefined && last !== undefined && last < first) return { bytes: whole, isPart: false };
  const bytes =
    first === undefined
      ? last === 0
        ? new Uint8Array(0)
        : whole.slice(-(last ?? 0))
      : whole.slice(first, last === undefined ? undefined : last + 1);
  return bytes.length === 0 ? undefined : { bytes, isPart: true };
}

const ENCRYPTION =
  "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";

test.each(["none", "SSE-S3"])(
  "random requests have the results of the model (encryption: %s)",
  async (encryption) => {
    await fc.assert(
      fc.property(fc.array(step, { minLength: 5, maxLength: 40, size: "max" }), async (steps) => {
        const rig = new Rig();
        const model = new Model();
        await rig.send("PUT", "/photos");
        if (encryption !== "none")
          expect((await rig.send("PUT", "/photos", { query: "encryption", body: ENCRYPTION })).status).toBe(200);
        for (const one of steps) await model.check(rig, one);
      }),
      { numRuns: process.env["ALTHING_LONG"] === "1" ? 500 : 40 },
    );
  },
  600_000,
);
