/**
 * A prefix in a bucket of any S3 server as a backup target. It needs only PUT, GET, DELETE and ListObjectsV2.
 *
 * s3-target/bounded-time. Every request has a deadline. A response that trickles is never idle, and would keep its job
 *     from failing.
 */
import { concatBytes } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { HttpResponse } from "../../client/http/transport.ts";
import { objectTarget, type S3Call, S3Client, type S3Request } from "../../client/s3-client.ts";
import { type BackupTarget, backupError, type TargetFile, type TargetSpec } from "./target.ts";

/** s3-target/bounded-time. As long as a job may go without progress. */
const REQUEST_MS = 300_000;
const ADVICE = "check the bucket, and AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

export class S3Target implements BackupTarget {
  readonly url: string;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #client: S3Client;
  readonly #signal: AbortSignal | undefined;
  readonly #timeoutMs: number;

  /** `url` is from `canonicalUrl`. */
  constructor({ url, s3 = {}, source }: TargetSpec, signal?: AbortSignal, timeoutMs: number = REQUEST_MS) {
    const [bucket = "", ...folders] = url.slice("s3://".length).split("/");
    this.url = url;
    this.#bucket = bucket;
    this.#prefix = folders.map((folder) => `${folder}/`).join("");
    this.#client = new S3Client(source ?? s3, { ca: s3.ca });
    this.#signal = signal;
    this.#timeoutMs = timeoutMs;
  }

  put(name: string, ...parts: readonly Uint8Array[]): Promise<void> {
    return this.#put(name, concatBytes(parts));
  }

  async putIfAbsent(name: string, bytes: Uint8Array): Promise<void> {
    try {
      await this.#put(name, bytes, { "if-none-match": "*" });
    } catch (error) {
      if (!hasCode(error, "REQUEST_INVALID")) throw error;
      const { status } = error.details;
      if (status === 400 || status === 501)
        await this.#put(name, bytes); // it has no conditional writes
      else if (status !== 409 && status !== 412) throw error; // 409: a concurrent write
    }
  }

  /** The server verifies the checksum, which buckets with Object Lock require. WebCrypto computes it in a thread. */
  async #put(name: string, bytes: Uint8Array, condition: S3Request["headers"] = {}): Promise<void> {
    const unshared = bytes as Uint8Array<ArrayBuffer>; // the files of a backup are never in shared memory
    const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", unshared)).toBase64();
    const headers = { ...condition, "x-amz-checksum-sha256": digest };
    (await this.#send("write to", name, { method: "PUT", body: bytes, headers })).close();
  }

  /** A visible object is durable. */
  sync(): Promise<void> {
    return Promise.resolve();
  }

  async get(name: string, part?: { offset: number; length: number }): Promise<Uint8Array | undefined> {
    const headers = part === undefined ? {} : { range: `bytes=${part.offset}-${part.offset + part.length - 1}` };
    try {
      const target = objectTarget(`${this.#prefix}${name}`);
      const { status, bytes } = await this.#client.download({ ...this.#call("read"), target, headers });
      const isWhole = part !== undefined && status !== 206;
      return isWhole ? bytes.subarray(part.offset, part.offset + part.length) : bytes;
    } catch (error) {
      if (hasCode(error, "NOT_FOUND")) return error.details["status"] === 416 ? new Uint8Array(0) : undefined;
      throw error;
    }
  }

  async *list(folder: string): AsyncGenerator<TargetFile, void, undefined> {
    for await (const { key, size } of this.#client.list(this.#call("list"), `${this.#prefix}${folder}`))
      if (!key.endsWith("/")) yield { name: key.slice(this.#prefix.length), bytes: size };
  }

  async delete(name: string): Promise<void> {
    try {
      (await this.#send("delete from", name, { method: "DELETE" })).close();
    } catch (error) {
      if (!hasCode(error, "NOT_FOUND")) throw error;
    }
  }

  close(): void {
    this.#client.close();
  }

  #send(verb: string, name: string, request: Pick<S3Request, "method" | "headers" | "body">): Promise<HttpResponse> {
    return this.#client.send({ ...this.#call(verb), target: objectTarget(`${this.#prefix}${name}`), ...request });
  }

  #call(verb: string): S3Call {
    const action = `${verb} the backup target ${this.url}`;
    const rejected = (status: number, reason: string): AlthingError => {
      const message = `Cannot ${action}: ${reason}`;
      if (status === 507 || /Quota|StorageFull/.test(reason))
        return backupError("QUOTA_EXCEEDED", message, "free space on the target, or raise its quota");
      if (status === 416 || (status === 404 && reason.includes("NoSuchKey")))
        return new AlthingError("NOT_FOUND", message, { details: { status } });
      // S3 reports an upload that was damaged in transit as an error of the client.
      const code = reason.includes("BadDigest") ? "TIMEOUT" : "REQUEST_INVALID";
      return new AlthingError(code, message, { details: { next: ADVICE, status } });
    };
    return { action, bucket: this.#bucket, rejected, signal: this.#signal, timeoutMs: this.#timeoutMs };
  }
}
