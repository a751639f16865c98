/**
 * Requests to any S3 server, for jobs and for backups.
 * Source  Amazon S3 API Reference: ListObjectsV2; "Best practices design patterns" (timeouts and retries); "Error
 *         responses" (redirects and expired tokens).
 */

import { AlthingError, hasCode, messageOf } from "../base/errors.ts";
import { redactedUrl } from "../base/redacted-url.ts";
import { NodeClock } from "../host/node-clock.ts";
import { Retries } from "../ports/retry.ts";
import { encode } from "../wire/aws/signature.ts";
import { childOf, childrenOf, readXml, textOf } from "../wire/aws/xml-reader.ts";
import { type HttpResponse, HttpTransport } from "./http/transport.ts";
import { type AccessKey, RequestSigner } from "./request-signer.ts";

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

/** Returns the access for the next request. `expiredToken`: a session token that the server has rejected. */
export type S3Source = (expiredToken?: string) => Promise<ExpiringS3Access>;

export interface ExpiringS3Access extends S3Access {
  /** Set if the source of the credentials names that time. */
  readonly expiresAtMs?: number;
}

export interface S3Call {
  /** Completes "Cannot …" in error messages. */
  readonly action: string;
  readonly bucket: string;
  /** Returns the error for a response that is not retried. `reason` has the server's status, code and message. */
  readonly rejected: (status: number, reason: string) => AlthingError;
  readonly signal?: AbortSignal | undefined;
  /** The deadline of each request, including its retries and the body of its response. */
  readonly timeoutMs?: number;
}

export interface S3Request extends S3Call {
  /** Default: GET. The request must be idempotent. */
  readonly method?: string;
  /** The part after the bucket, percent-encoded. */
  readonly target: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
}

export interface S3Object {
  readonly key: string;
  readonly size: number;
  readonly etag: string;
}

export const S3_ATTEMPTS = 5;
const RETRY_POLICY = { maxAttempts: S3_ATTEMPTS, initialDelayMs: 50, maxDelayMs: 3_000, factor: 5 } as const;
const IDLE_TIMEOUT_MS = 30_000;
const DEFAULT_REGION = "us-east-1";
const EXPIRED: readonly unknown[] = ["ExpiredToken", "TokenRefreshRequired"];
const NOT_SIGNED =
  "the request was not signed, because no AWS credentials were found (a role needs @aws-sdk/credential-providers)";
const NOT_IMPLEMENTED = 501;
const INSUFFICIENT_STORAGE = 507;
const ports = { clock: new NodeClock({ keepsAlive: true }) };
/** A page of a list has 1,000 names of up to 1 KiB, each of them encoded. */
const RESPONSE_BYTES_MAX = 8 * 1024 * 1024;

export const objectTarget = (key: string): string => `/${key.split("/").map(encode).join("/")}`;

export class S3Client {
  readonly #source: S3Source;
  readonly #transport: HttpTransport;
  /** The regions of the buckets for which the server has named another one than the access does. */
  readonly #regions = new Map<string, string>();
  /** A signer caches its derived key. */
  #signing: { readonly key: AccessKey; readonly region: string; readonly signer: RequestSigner } | undefined;

  /** `ca`: the certificates that verify the server, in PEM. Default: those of Node.js. */
  constructor(
    access: S3Access | S3Source,
    options: { readonly ca?: string | undefined; readonly idleTimeoutMs?: number } = {},
  ) {
    const { ca, idleTimeoutMs = IDLE_TIMEOUT_MS } = options;
    this.#source = typeof access === "function" ? access : () => Promise.resolve(access);
    this.#transport = new HttpTransport({ credentials: { ca }, idleTimeoutMs });
  }

  /** Resolves with a successful response. Fails with the error of `rejected`, ABORTED, or TIMEOUT after retries. */
  send(request: S3Request): Promise<HttpResponse> {
    return this.#request(request, (response) => response);
  }

  /** As `send`, but also retries a body that breaks off. */
  download(request: S3Request): Promise<{ readonly status: number; readonly bytes: Uint8Array }> {
    return this.#request(request, async (response) => ({ status: response.status, bytes: await response.bytes() }));
  }

  /** `read` is part of each attempt, so a body that breaks off while it reads is requested again. */
  async #request<T>(request: S3Request, read: (response: HttpResponse) => T | Promise<T>): Promise<T> {
    const { action, signal, timeoutMs } = request;
    if (timeoutMs === undefined) return await this.#attempts(request, read);
    const deadline = AbortSignal.timeout(timeoutMs);
    try {
      return await this.#attempts(
        { ...request, signal: AbortSignal.any(signal ? [signal, deadline] : [deadline]) },
        read,
      );
    } catch (cause) {
      if (!deadline.aborted || signal?.aborted === true || !hasCode(cause, "ABORTED")) throw cause;
      throw new AlthingError("TIMEOUT", `Cannot ${action}: the request took more than ${timeoutMs} ms`, { cause });
    }
  }

  async #attempts<T>(request: S3Request, read: (response: HttpResponse) => T | Promise<T>): Promise<T> {
    const { action, bucket, method = "GET", target, headers = {}, body, signal } = request;
    const retries = new Retries(ports, { ...RETRY_POLICY, signal });
    let expiredToken: string | undefined;
    let isRedirected = false;
    for (;;) {
      const access = await this.#source(expiredToken);
      const { accessKey, sessionToken } = access;
      const region = this.#regions.get(bucket) ?? access.region ?? DEFAULT_REGION;
      const { url, front } = addressOf({ ...access, region }, bucket);
      const all = sessionToken === undefined ? headers : { ...headers, "x-amz-security-token": sessionToken };
      const signer = accessKey && this.#signerFor(accessKey, region);
      const sent = { method, path: `${front}${target}`, headers: all, body, signal, signer, readOnly: true };
      let reason: string;
      let rejectedWith: number | undefined;
      try {
        const response = await this.#transport.open(url, sent);
        const { status } = response;
        if (status >= 200 && status < 300) return await read(response);
        const text = await textIn(response);
        const details = ["Code", "Message"].flatMap(
          (name) => new RegExp(`<${name}>([^<]{0,300}[^<.])`).exec(text)?.[1] ?? [],
        );
        reason = `${url} responded with ${[status, ...details].join(", ")}`;
        const actual = redirectedRegion(response, text) ?? region;
        if (actual !== region && !isRedirected) {
          this.#regions.set(bucket, actual);
          isRedirected = true;
          continue;
        }
        if (actual !== region) reason += `; it names the region ${actual}`;
        if (status === 403 && accessKey === undefined) reason += `; ${NOT_SIGNED}`;
        if (EXPIRED.includes(details[0]) && sessionToken !== undefined && expiredToken === undefined) {
          expiredToken = sessionToken;
          continue;
        }
        // S3 reports an upload that stalled as an error of the client, with the status 400.
        const isTransient = status >= 500 || status === 429 || details[0] === "RequestTimeout";
        if (!isTransient || status === NOT_IMPLEMENTED || status === INSUFFICIENT_STORAGE) rejectedWith = status;
      } catch (error) {
        if (hasCode(error, "ABORTED")) throw error;
        reason = messageOf(error).replace(/^Cannot .*? (?=https?:)/, "");
      }
      if (rejectedWith !== undefined) throw request.rejected(rejectedWith, reason);
      if (!(await retries.wait()))
        throw new AlthingError("TIMEOUT", `Cannot ${action}: ${reason}, ${retries.attempt} times`);
    }
  }

  #signerFor(key: AccessKey, region: string): RequestSigner {
    const last = this.#signing;
    if (last?.key.id === key.id && last.key.secret === key.secret && last.region === region) return last.signer;
    this.#signing = { key, region, signer: new RequestSigner(key, region) };
    return this.#signing.signer;
  }

  /** The objects whose keys begin with `prefix`, in key order. Fails as `send` does, and with REQUEST_INVALID. */
  async *list(call: S3Call, prefix: string, pageSize = 1_000): AsyncGenerator<S3Object, void, undefined> {
    const first = `/?list-type=2&encoding-type=url&max-keys=${pageSize}&prefix=${encode(prefix)}`;
    for (let target = first; ;) {
      const text = await this.#request({ ...call, target }, textIn);
      const page = await readXml(text, "ListBucketResult").catch((cause: unknown) => {
        const message = `Cannot ${call.action}: the response is not from an S3 server`;
        throw new AlthingError("REQUEST_INVALID", message, { cause });
      });
      const isEncoded = textOf(page, "EncodingType") === "url";
      for (const object of childrenOf(page, "Contents")) {
        const name = childOf(object, "Key")?.text ?? "";
        yield {
          key: isEncoded ? decodeURIComponent(name.replaceAll("+", " ")) : name,
          size: Number(textOf(object, "Size")),
          etag: textOf(object, "ETag") ?? "",
        };
      }
      if (textOf(page, "IsTruncated") !== "true") return;
      const token = textOf(page, "NextContinuationToken") ?? "";
      const following = `${first}&continuation-token=${encode(token)}`;
      // A server that has only ListObjects ignores `list-type=2`. Its first page must not pass for the whole list.
      // One that ignores the token would return the same page forever.
      if (token === "" || following === target) {
        const reason = "the list of objects is truncated, and has no new continuation token";
        const next = "use a server that supports ListObjectsV2";
        throw new AlthingError("REQUEST_INVALID", `Cannot ${call.action}: ${reason}; ${next}`);
      }
      target = following;
    }
  }

  close(): void {
    this.#transport.close();
  }
}

/** The region that a redirect, or the rejection of a signature, names. It becomes part of a hostname. */
function redirectedRegion({ status, headers }: HttpResponse, text: string): string | undefined {
  if (status !== 301 && status !== 307 && status !== 400) return undefined;
  const region = headers["x-amz-bucket-region"] ?? /<Region>([^<]*)/.exec(text)?.[1];
  return typeof region === "string" && /^[\w-]{1,63}$/.test(region) ? region : undefined;
}

export async function textIn(response: HttpResponse): Promise<string> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of response.chunks()) {
    chunks.push(chunk);
    length += chunk.length;
    if (length > RESPONSE_BYTES_MAX) break; // a truncated response is not valid XML
  }
  return new TextDecoder().decode(Buffer.concat(chunks));
}

/** Amazon has the bucket in the hostname, unless a dot in it would break the certificate; others in the path. */
export function addressOf(
  { endpoint, region = DEFAULT_REGION }: S3Access,
  bucket: string,
): { readonly url: string; readonly front: string } {
  const domain = `amazonaws.${region.startsWith("cn-") ? "com.cn" : region.startsWith("eusc-") ? "eu" : "com"}`;
  if (endpoint === undefined && !bucket.includes("."))
    return { url: `https://${bucket}.s3.${region}.${domain}`, front: "" };
  const url = URL.parse(endpoint ?? `https://s3.${region}.${domain}`);
  if (url === null || !/^https?:$/.test(url.protocol))
    throw new AlthingError(
      "REQUEST_INVALID",
      `Cannot use the S3 at ${redactedUrl(endpoint ?? region)}: write it as http://HOST:PORT or https://HOST`,
    );
  return { url: url.origin, front: `${url.pathname.replace(/\/$/, "")}/${bucket}` };
}
