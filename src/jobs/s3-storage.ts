/**
 * Objects in any S3 as job input: `s3://bucket/folder`. Not for output: S3 cannot publish a folder atomically.
 * Source  Amazon S3 API Reference: ListObjectsV2, GetObject; "Best practices design patterns" (timeouts and retries).
 *
 * job-s3/one-version. All bytes of an object come from the version that was listed. An interrupted download resumes at
 *     its offset, with the same precondition.
 */
import { AlthingError, hasCode } from "../base/errors.ts";
import { type HttpResponse, HttpTransport } from "../client/http/transport.ts";
import type { AccessKey } from "../client/request-signer.ts";
import { NodeClock } from "../host/node-clock.ts";
import {
  fixedPart,
  inputChanged,
  isHidden,
  type JobStorage,
  patternOf,
  type StoredFile,
} from "../mapreduce/job-storage.ts";
import { Retries } from "../ports/retry.ts";
import { encode } from "../protocols/aws/signature.ts";
import { childOf, childrenOf, readXml, textOf } from "../protocols/aws/xml-reader.ts";

export interface S3Access {
  /** As in `https://s3.example.com`. Default: Amazon's for the region. */
  readonly endpoint?: string | undefined;
  /** Default: us-east-1. */
  readonly region?: string | undefined;
  /** Default: requests are not signed, which is enough for public buckets. */
  readonly accessKey?: AccessKey | undefined;
  /** The session token of temporary credentials. */
  readonly sessionToken?: string | undefined;
}

interface S3Request {
  /** For messages. */
  readonly path: string;
  readonly bucket: string;
  /** The part after the bucket, percent-encoded. */
  readonly target: string;
  readonly headers?: Readonly<Record<string, string>>;
}

const SCHEME = "s3://";
const IDLE_TIMEOUT_MS = 30_000;
/** For one request. After the last attempt the task fails, and the master retries it. */
const RETRY_POLICY = { maxAttempts: 5, initialDelayMs: 50, maxDelayMs: 3_000, factor: 5 } as const;
const ports = { clock: new NodeClock({ keepsAlive: true }) };
/** A page of a list has 1,000 names of up to 1 KiB, each of them encoded. */
const RESPONSE_BYTES_MAX = 8 * 1024 * 1024;

export class S3Storage implements JobStorage {
  readonly #access: S3Access;
  readonly #transport: HttpTransport;

  constructor(access: S3Access) {
    const { accessKey, region } = access;
    this.#access = access;
    this.#transport = new HttpTransport({ credentials: { accessKey }, region, idleTimeoutMs: IDLE_TIMEOUT_MS });
  }

  async list(path: string): Promise<readonly StoredFile[]> {
    if (path.includes("*")) {
      const [folder, pattern] = [fixedPart(path), patternOf(path)];
      return (await this.#below(folder)).filter((file) => pattern.test(file.path));
    }
    if (!path.endsWith("/") && partsOf(path).key !== "") {
      // An object sorts first among all that have its name as a prefix.
      for await (const file of this.#objects(path, 1)) {
        if (file.path === path) return [file];
        break;
      }
    }
    return await this.#below(path.endsWith("/") ? path : `${path}/`);
  }

  /** job-s3/one-version */
  async *read({ path, size, version }: StoredFile, from: number): AsyncGenerator<Uint8Array, void, undefined> {
    const { bucket, key } = partsOf(path);
    const target = `/${key.split("/").map(encode).join("/")}`;
    for (let at = from, breaks = 0; at < size; ) {
      const before = at;
      const response = await this.#get({
        path,
        bucket,
        target,
        headers: { range: `bytes=${at}-`, "if-match": version },
      });
      const isRequestedRange = response.status === 206 || at === 0;
      if (!isRequestedRange || (response.headers.etag ?? version) !== version) {
        response.close();
        throw isRequestedRange
          ? inputChanged(path)
          : new AlthingError("JOB_FAILED", `Cannot read ${path}: the server does not support range requests`);
      }
      let cause: unknown;
      try {
        for await (const chunk of response.chunks()) {
          at += chunk.length;
          yield chunk;
        }
      } catch (error) {
        cause = error;
      }
      breaks = at === before ? breaks + 1 : 0;
      if (breaks >= RETRY_POLICY.maxAttempts)
        throw new AlthingError("TIMEOUT", `Cannot read ${path}: the download keeps failing at byte ${at}`, { cause });
    }
  }

  readonly exists: JobStorage["exists"] = rejectOutput;
  readonly put: JobStorage["put"] = rejectOutput;
  readonly renameFile: JobStorage["renameFile"] = rejectOutput;
  readonly renameFolder: JobStorage["renameFolder"] = rejectOutput;
  readonly removeFolder: JobStorage["removeFolder"] = rejectOutput;

  close(): void {
    this.#transport.close();
  }

  async #below(folder: string): Promise<readonly StoredFile[]> {
    const found: StoredFile[] = [];
    for await (const file of this.#objects(folder, 1_000)) {
      if (!file.path.endsWith("/") && !isHidden(file.path.slice(folder.length))) found.push(file);
    }
    return found;
  }

  async *#objects(path: string, pageSize: number): AsyncGenerator<StoredFile, void, undefined> {
    const { bucket, key } = partsOf(path);
    const first = `/?list-type=2&encoding-type=url&max-keys=${pageSize}&prefix=${encode(key)}`;
    for (let target: string | undefined = first; target !== undefined; ) {
      const text = await this.#textOf(await this.#get({ path, bucket, target }));
      const page = await readXml(text, "ListBucketResult").catch((cause: unknown) => {
        throw new AlthingError("REQUEST_INVALID", `Cannot list ${path}: the response is not from an S3 server`, {
          cause,
        });
      });
      const isEncoded = textOf(page, "EncodingType") === "url";
      for (const object of childrenOf(page, "Contents")) {
        const name = childOf(object, "Key")?.text ?? "";
        yield {
          path: `${SCHEME}${bucket}/${isEncoded ? decodeURIComponent(name.replaceAll("+", " ")) : name}`,
          size: Number(textOf(object, "Size")),
          version: textOf(object, "ETag") ?? "",
        };
      }
      const next: string | undefined =
        textOf(page, "IsTruncated") === "true" ? textOf(page, "NextContinuationToken") : undefined;
      target = next === undefined ? undefined : `${first}&continuation-token=${encode(next)}`;
    }
  }

  /** Resolves with a successful response. Fails with JOB_FAILED, or with TIMEOUT if the error may be transient. */
  async #get({ path, bucket, target, headers = {} }: S3Request): Promise<HttpResponse> {
    const { sessionToken } = this.#access;
    const { url, front } = addressOf(this.#access, bucket);
    const all = sessionToken === undefined ? headers : { ...headers, "x-amz-security-token": sessionToken };
    const retries = new Retries(ports, RETRY_POLICY);
    for (;;) {
      let reason: string;
      try {
        const response = await this.#transport.open(url, { method: "GET", path: `${front}${target}`, headers: all });
        const { status } = response;
        if (status === 200 || status === 206) return response;
        const text = await this.#textOf(response);
        const details = ["Code", "Message"].flatMap(
          (name) => new RegExp(`<${name}>([^<]{0,300}[^<.])`).exec(text)?.[1] ?? [],
        );
        reason = `${url} responded with ${[status, ...details].join(", ")}`;
        if ("if-match" in headers && [404, 412, 416].includes(status)) throw inputChanged(path);
        if (status < 500 && status !== 429)
          throw new AlthingError("JOB_FAILED", `Cannot read ${path}: ${reason}. ${NEXT}`);
      } catch (error) {
        if (hasCode(error, "JOB_FAILED")) throw error;
        reason = error instanceof Error ? error.message.replace(/^Cannot .*? (?=https?:)/, "") : String(error);
      }
      if (!(await retries.wait()))
        throw new AlthingError("TIMEOUT", `Cannot read ${path}: ${reason}, ${retries.attempt} times`);
    }
  }

  async #textOf(response: HttpResponse): Promise<string> {
    const chunks: Uint8Array[] = [];
    let length = 0;
    for await (const chunk of response.chunks()) {
      chunks.push(chunk);
      length += chunk.length;
      if (length > RESPONSE_BYTES_MAX) break; // a truncated response is not valid XML
    }
    return Buffer.concat(chunks).toString();
  }
}

const NEXT = "Check the path, and AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

/** Amazon has the bucket in the hostname, unless a dot in it would break the certificate; others in the path. */
export function addressOf(
  { endpoint, region = "us-east-1" }: S3Access,
  bucket: string,
): { readonly url: string; readonly front: string } {
  if (endpoint === undefined && !bucket.includes("."))
    return { url: `https://${bucket}.s3.${region}.amazonaws.com`, front: "" };
  const url = URL.parse(endpoint ?? `https://s3.${region}.amazonaws.com`);
  if (url === null || !/^https?:$/.test(url.protocol))
    throw new AlthingError(
      "REQUEST_INVALID",
      `Cannot use the S3 at ${endpoint}: write it as http://HOST:PORT or https://HOST`,
    );
  return { url: url.origin, front: `${url.pathname.replace(/\/$/, "")}/${bucket}` };
}

function partsOf(path: string): { readonly bucket: string; readonly key: string } {
  const [, bucket, key = ""] = /^s3:\/\/([\w.-]+)(?:\/(.*))?$/s.exec(path) ?? [];
  if (bucket !== undefined) return { bucket, key };
  throw new AlthingError("REQUEST_INVALID", `Cannot read ${path}: it names no bucket; write s3://BUCKET/FOLDER`);
}

function rejectOutput(): Promise<never> {
  const reason =
    "output must appear atomically, which S3 does not support; use a local directory or a folder of the cluster";
  return Promise.reject(new AlthingError("REQUEST_INVALID", `Cannot write to s3://: ${reason}`));
}
