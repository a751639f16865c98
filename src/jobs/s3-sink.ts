/**
 * A folder in any S3 as the output of a job. S3 cannot publish several objects atomically, so this follows Hadoop's S3A
 * committers: all files are uploaded as incomplete multipart uploads, which are then completed, and `_SUCCESS` is last.
 * Source  Amazon S3 API Reference: multipart uploads, conditional writes.
 *
 * s3-output/claimed. A job writes and deletes only in a folder whose object `_STARTED` has its id. It creates that
 *     object conditionally, and only in an empty folder. On a server without conditional writes, a job that began at
 *     the same time may replace the object, so it is read again before any file is published.
 * s3-output/success-last. `_SUCCESS` exists only if all files do. Jobs reject a folder with `_STARTED` but without it.
 *     It is a multipart upload too, begun before the others. A withdrawal aborts it before it deletes a file, so a
 *     master that was suspended cannot complete it afterwards.
 */

import { createHash } from "node:crypto";
import { allFinished } from "../base/all-finished.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { redactedUrl } from "../base/redacted-url.ts";
import {
  objectTarget,
  type S3Access,
  type S3Call,
  S3Client,
  type S3Request,
  type S3Source,
  textIn,
} from "../client/s3-client.ts";
import { PARTS_MAX } from "../fs/objects/object-store.ts";
import type { OutputSink, StagedOutput } from "../mapreduce/output-sink.ts";
import { encode } from "../wire/aws/signature.ts";
import { childOf, childrenOf, readXml, textOf } from "../wire/aws/xml-reader.ts";

export const STARTED = "_STARTED";
export const SUCCESS = "_SUCCESS";

/** S3 allows 10,000 parts of at least 5 MiB. */
const PART_BYTES = 8 * 1024 * 1024;
const CONCURRENT_FILES = 4;
/** Longer than all attempts of a request to a silent server, so it only ends a response that trickles. */
const REQUEST_MS = 180_000;
const GRACE_MS = 60_000;
/** The file names of `mapreduce/master/stage-execution.ts`. Other clients may have stored objects meanwhile. */
const OUTPUT_FILE = /^(?:_bad\/[^/]+|(?:[^/]+\/)?part-\d{5}[^/]*)$/;

interface Upload {
  readonly target: string;
  readonly etags: readonly string[];
}

export class S3Sink implements OutputSink {
  readonly #client: S3Client;
  readonly #path: string;
  readonly #prefix: string;
  readonly #call: S3Call;
  /** The names of the files that this sink delivers. */
  #names: readonly string[] = [];
  #hasConditionalWrites = true;

  constructor(access: S3Access | S3Source, path: string) {
    const [, bucket, key] = /^s3:\/\/([\w.-]+)\/(.+)$/s.exec(path) ?? [];
    if (bucket === undefined || key === undefined || key.includes("*"))
      throw new AlthingError(
        "REQUEST_INVALID",
        `Cannot write ${redactedUrl(path)}: name a folder, as in s3://BUCKET/result`,
      );
    this.#client = new S3Client(access);
    this.#path = path;
    this.#prefix = `${key}/`;
    const next = "Check the path, the endpoint and the permissions of your AWS credentials";
    const rejected: S3Call["rejected"] = (status, reason) => {
      // Another master of this job has aborted the upload, or is writing the same object.
      const isRace = reason.includes("NoSuchUpload") || status === 409;
      const code = isRace ? "TXN_RETRY" : status === 412 ? "ALREADY_EXISTS" : "JOB_FAILED";
      return new AlthingError(code, `Cannot write ${path}: ${reason}. ${next}`, { details: { status } });
    };
    this.#call = { action: `write ${path}`, bucket, rejected };
  }

  async check(): Promise<undefined> {
    await this.#bounded((call) => this.#checkEmpty(call));
  }

  async deliver(job: string, { storage, folder }: StagedOutput, signal: AbortSignal | undefined): Promise<void> {
    const call = { ...this.#call, signal };
    if ((await this.#read(call, SUCCESS)) === job) return await this.#delete(call, STARTED);
    await this.#claim(call, job);
    const files = [...(await storage.list(folder)), ...(await storage.list(`${folder}/_bad`))];
    const nameOf = ({ path }: { readonly path: string }): string => path.slice(folder.length + 1);
    this.#names = files.map(nameOf);
    await this.#abortUploads(call); // those of earlier attempts
    if (files.length === 0) throw new AlthingError("JOB_FAILED", `Cannot write ${this.#path}: ${folder} was removed`);
    const id = Buffer.from(job);
    const success = await this.#upload(call, SUCCESS, id.length, [id]);
    const uploads: Upload[] = [];
    await inGroups(files, async (file) => {
      uploads.push(await this.#upload(call, nameOf(file), file.size, storage.read(file, 0)));
    });
    // s3-output/claimed
    if (!this.#hasConditionalWrites && (await this.#read(call, STARTED)) !== job) throw this.#exists();
    await inGroups(uploads, (upload) => withGrace(call, (late) => this.#complete(late, upload)));
    await withGrace(call, async (late) => {
      await this.#complete(late, success); // s3-output/success-last
      await this.#delete(late, STARTED);
    });
  }

  withdraw(job: string): Promise<"delivered" | "withdrawn"> {
    return this.#bounded((call) => this.#withdraw(call, job));
  }

  async #withdraw(call: S3Call, job: string): Promise<"delivered" | "withdrawn"> {
    // First, because it is deleted after `_SUCCESS` is written.
    const isClaimed = (await this.#read(call, STARTED)) === job;
    if ((await this.#read(call, SUCCESS)) === job) return "delivered";
    if (!isClaimed) return "withdrawn"; // s3-output/claimed
    await this.#abortUploads(call);
    if ((await this.#read(call, SUCCESS)) === job) return "delivered"; // its upload was completed before the abort
    for await (const { key } of this.#client.list(call, this.#prefix)) {
      const name = key.slice(this.#prefix.length);
      if (OUTPUT_FILE.test(name)) await this.#delete(call, name);
    }
    await this.#delete(call, STARTED);
    return "withdrawn";
  }

  /** For work that has no signal. The deadline applies to each request, so a large folder may take longer. */
  async #bounded<T>(work: (call: S3Call) => Promise<T>): Promise<T> {
    try {
      return await work({ ...this.#call, timeoutMs: REQUEST_MS });
    } catch (cause) {
      if (!hasCode(cause, "ABORTED")) throw cause;
      const reason = `the server did not complete a response within ${REQUEST_MS / 1_000} s`;
      throw new AlthingError("TIMEOUT", `Cannot write ${this.#path}: ${reason}`, { cause });
    }
  }

  async #checkEmpty(call: S3Call): Promise<void> {
    for await (const { key } of this.#client.list(call, this.#prefix, 2)) {
      if (key !== this.#prefix) throw this.#exists(); // consoles create an object for an empty folder
    }
  }

  /** s3-output/claimed */
  async #claim(call: S3Call, job: string): Promise<void> {
    if ((await this.#read(call, STARTED)) === job) return;
    await this.#checkEmpty(call);
    // The grace covers the checks too: a withdrawal trusts `_STARTED`, and would delete the files of the other job.
    await withGrace(call, async (late) => {
      const request = { method: "PUT", target: this.#targetOf(STARTED), body: Buffer.from(job) };
      await this.#send(late, { ...request, headers: { "if-none-match": "*" } }).catch(async (error: unknown) => {
        if (hasCode(error, "ALREADY_EXISTS")) return; // it may be ours, after a lost response
        if (statusOf(error) !== 400 && statusOf(error) !== 501) throw error;
        this.#hasConditionalWrites = false;
        await this.#send(late, request);
      });
      if ((await this.#read(late, STARTED)) !== job) throw this.#exists();
      // Another job may have begun and finished since the check.
      if ((await this.#read(late, SUCCESS)) === undefined) return;
      await this.#delete(late, STARTED);
      throw this.#exists();
    });
  }

  async #upload(
    call: S3Call,
    name: string,
    size: number,
    chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  ): Promise<Upload> {
    const object = this.#targetOf(name);
    const started = await this.#send(call, { method: "POST", target: `${object}?uploads=` });
    const id = textOf(await readXml(started.text, "InitiateMultipartUploadResult"), "UploadId") ?? "";
    const target = `${object}?uploadId=${encode(id)}`;
    const etags: string[] = [];
    const part = Buffer.allocUnsafe(Math.min(size, Math.max(PART_BYTES, Math.ceil(size / PARTS_MAX))));
    let length = 0;
    const flush = async (): Promise<void> => {
      const body = part.subarray(0, length);
      const headers = { "content-md5": createHash("md5").update(body).digest("base64") };
      const request = { method: "PUT", target: `${target}&partNumber=${etags.length + 1}`, headers, body };
      etags.push((await this.#send(call, request)).etag);
      length = 0;
    };
    for await (const chunk of chunks) {
      for (let at = 0; at < chunk.length;) {
        if (length === part.length) await flush();
        const piece = chunk.subarray(at, at + part.length - length);
        part.set(piece, length);
        length += piece.length;
        at += piece.length;
      }
    }
    await flush();
    return { target, etags };
  }

  async #complete(call: S3Call, { target, etags }: Upload): Promise<void> {
    const parts = etags.map((etag, i) => `<Part><PartNumber>${i + 1}</PartNumber><ETag>${etag}</ETag></Part>`);
    const body = Buffer.from(`<CompleteMultipartUpload>${parts.join("")}</CompleteMultipartUpload>`);
    const { text } = await this.#send(call, { method: "POST", target, body });
    // S3 sends the status 200 before it knows the outcome.
    if (!text.includes("<CompleteMultipartUploadResult"))
      throw new AlthingError(
        "TIMEOUT",
        `Cannot write ${this.#path}: an upload was not completed: ${text.slice(0, 300)}`,
      );
  }

  /** MinIO lists uploads only for a whole key. That of `_SUCCESS` is the first to begin and the last to complete. */
  async #abortUploads(call: S3Call): Promise<void> {
    if ((await this.#abortListed(call, "")) || !(await this.#abortListed(call, SUCCESS))) return;
    await inGroups(this.#names, async (name) => {
      await this.#abortListed(call, name);
    });
  }

  /** Aborts the uploads whose names begin with `name`. Returns whether there were any. */
  async #abortListed(call: S3Call, name: string): Promise<boolean> {
    let hasFound = false;
    for (let isTruncated = true; isTruncated;) {
      const { text } = await this.#send(call, { target: `/?uploads=&prefix=${encode(this.#prefix + name)}` });
      const page = await readXml(text, "ListMultipartUploadsResult");
      const uploads = childrenOf(page, "Upload");
      for (const upload of uploads) {
        const id = encode(textOf(upload, "UploadId") ?? "");
        await this.#sendIfExists(call, {
          method: "DELETE",
          target: `${objectTarget(childOf(upload, "Key")?.text ?? "")}?uploadId=${id}`,
        });
      }
      hasFound ||= uploads.length > 0;
      isTruncated = uploads.length > 0 && textOf(page, "IsTruncated") === "true";
    }
    return hasFound;
  }

  async #read(call: S3Call, name: string): Promise<string | undefined> {
    return (await this.#sendIfExists(call, { target: this.#targetOf(name) }))?.text;
  }

  async #delete(call: S3Call, name: string): Promise<void> {
    await this.#sendIfExists(call, { method: "DELETE", target: this.#targetOf(name) });
  }

  #sendIfExists(call: S3Call, request: Request): Promise<Reply | undefined> {
    return this.#send(call, request).catch((error: unknown) => {
      if (statusOf(error) === 404) return undefined;
      throw error;
    });
  }

  async #send(call: S3Call, request: Request): Promise<Reply> {
    const response = await this.#client.send({ ...call, ...request });
    return { etag: response.headers.etag ?? "", text: await textIn(response) };
  }

  #targetOf(name: string): string {
    return objectTarget(this.#prefix + name);
  }

  #exists(): AlthingError {
    const next = "remove it, or name another output";
    return new AlthingError(
      "ALREADY_EXISTS",
      `Cannot write ${this.#path}: it exists, and a job replaces nothing; ${next}`,
    );
  }
}

type Request = Omit<S3Request, keyof S3Call>;

const statusOf = (error: unknown): unknown => (error instanceof AlthingError ? error.details["status"] : undefined);

interface Reply {
  readonly etag: string;
  readonly text: string;
}

/**
 * For requests that create an object. A cancellation prevents `work`, but interrupts it only after `GRACE_MS`: the
 * server would still process the request, and the object could appear after the withdrawal has listed the folder.
 */
async function withGrace(call: S3Call, work: (late: S3Call) => Promise<void>): Promise<void> {
  const { signal } = call;
  signal?.throwIfAborted();
  const late = new AbortController();
  let timer: NodeJS.Timeout | undefined;
  const onAbort = (): void => void (timer = setTimeout(() => late.abort(signal?.reason), GRACE_MS));
  signal?.addEventListener("abort", onAbort);
  try {
    await work({ ...call, signal: late.signal });
  } finally {
    signal?.removeEventListener("abort", onAbort);
    clearTimeout(timer);
  }
}

/** Fails only when no call is running, so that a withdrawal finds all that they have written. */
async function inGroups<T>(items: readonly T[], work: (item: T) => Promise<void>): Promise<void> {
  for (let at = 0; at < items.length; at += CONCURRENT_FILES)
    await allFinished(items.slice(at, at + CONCURRENT_FILES).map(work));
}
