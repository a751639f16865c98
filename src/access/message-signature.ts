/**
 * Signs the requests of sagas and transaction managers to a service, with a shared secret.
 * Source  RFC 9421 (HTTP Message Signatures), sections 2.5 and 3.3.3 (HMAC); RFC 9530 (Digest Fields), section 2.
 *
 * signature/covers-request. The signature covers method, path, query, body and the headers of its protocol. So a
 *     signed request is not valid for another operation or path.
 * signature/expiry. Signatures expire, so a captured request cannot be replayed much later.
 */
import { equalBytes, utf8 } from "../base/bytes.ts";
import { hmacSha256, sha256 } from "../base/sha256.ts";

export interface SignedRequest {
  readonly method: string;
  /** Path and query, as in the request line. */
  readonly target: string;
  /** Header names are lowercase. */
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly body: Uint8Array;
}

/** Allows for clock skew, and for requests that wait in a queue. */
const AGE_S_MAX = 300;

export class MessageSignature {
  readonly #label: string;
  readonly #covered: readonly string[];

  /** `headers`: the lowercase names of the headers that the signature covers, besides the digest of the body. */
  constructor(label: string, headers: readonly string[]) {
    this.#label = label;
    this.#covered = ["content-digest", ...headers];
  }

  /** Returns the headers to add to the request. */
  sign(request: SignedRequest, secret: string, nowMs: number): Readonly<Record<string, string>> {
    const digest = digestOf(request.body);
    const parameters = this.#parametersOf(Math.floor(nowMs / 1_000));
    const headers = { ...request.headers, "content-digest": digest };
    const signature = this.#signatureOf({ ...request, headers }, parameters, secret);
    return { "content-digest": digest, "signature-input": `${this.#label}=${parameters}`, signature };
  }

  /** Returns why the signature is invalid, or undefined if it is valid. */
  fault(request: SignedRequest, secret: string, nowMs: number): string | undefined {
    const { headers, body } = request;
    const input = headers["signature-input"];
    const mac = headers["signature"];
    if (input === undefined || mac === undefined) return "it is not signed";
    const created = /;created=(\d{1,12});/.exec(input)?.[1];
    const parameters = this.#parametersOf(Number(created));
    if (created === undefined || input !== `${this.#label}=${parameters}`)
      return "its signature does not cover what it should";
    // signature/covers-request
    if (headers["content-digest"] !== digestOf(body)) return "its body is not the one that was signed";
    if (!isSame(this.#signatureOf(request, parameters, secret), mac)) return "its signature is wrong";
    // signature/expiry
    if (Math.abs(nowMs / 1_000 - Number(created)) > AGE_S_MAX) return "its signature is too old, or the clocks differ";
    return undefined;
  }

  #parametersOf(createdS: number): string {
    const components = ["@method", "@path", "@query", ...this.#covered].map((name) => `"${name}"`).join(" ");
    return `(${components});created=${createdS};alg="hmac-sha256"`;
  }

  #signatureOf({ method, target, headers }: SignedRequest, parameters: string, secret: string): string {
    const at = target.indexOf("?");
    const lines = [
      `"@method": ${method}`,
      `"@path": ${at < 0 ? target : target.slice(0, at)}`,
      `"@query": ${at < 0 ? "?" : target.slice(at)}`,
      ...this.#covered.map((name) => `"${name}": ${headers[name] ?? ""}`),
      `"@signature-params": ${parameters}`,
    ];
    return `${this.#label}=:${(hmacSha256(utf8(secret), utf8(lines.join("\n")))).toBase64()}:`;
  }
}

const digestOf = (body: Uint8Array): string => `sha-256=:${(sha256(body)).toBase64()}:`;

/** A timing-safe comparison: it compares the hashes of both strings. */
const isSame = (a: string, b: string): boolean => equalBytes(sha256(utf8(a)), sha256(utf8(b)));
