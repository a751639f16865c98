/**
 * Signatures of requests between a saga and a service, with a secret that both know.
 * Source  RFC 9421 (HTTP Message Signatures), sections 2.5 and 3.3.3 (HMAC); RFC 9530 (Digest Fields), section 2.
 *
 * H1. The signature covers method, path, query, body, idempotency key, run, branch and operation. So a signed request for an action is
 *     no request for its compensation, and none for another path.
 * H2. Old signatures do not count: who has recorded a request cannot send it next year.
 */
import { toBase64 } from "../../base/base64.ts";
import { equalBytes, utf8 } from "../../base/bytes.ts";
import { hmacSha256, sha256 } from "../../base/sha256.ts";

export interface SignedRequest {
  readonly method: string;
  /** Path and query, as they stand in the first line of the request. */
  readonly target: string;
  /** With names in lower case. */
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly body: Uint8Array;
}

const covered = ["content-digest", "idempotency-key", "saga-run", "saga-branch", "saga-op"] as const;
const components = ["@method", "@path", "@query", ...covered].map((name) => `"${name}"`).join(" ");
/** Clocks of two machines differ a little, and a request may wait in a queue. */
const AGE_S_MAX = 300;

/** The headers that a request gets on top of its own. */
export function signed(request: SignedRequest, secret: string, nowMs: number): Readonly<Record<string, string>> {
  const digest = digestOf(request.body);
  const parameters = parametersOf(Math.floor(nowMs / 1_000));
  const headers = { ...request.headers, "content-digest": digest };
  const mac = hmacSha256(utf8(secret), utf8(baseOf({ ...request, headers }, parameters)));
  return { "content-digest": digest, "signature-input": `saga=${parameters}`, signature: `saga=:${toBase64(mac)}:` };
}

/** undefined: the signature is right. Otherwise: what is wrong with it. */
export function signatureFault(request: SignedRequest, secret: string, nowMs: number): string | undefined {
  const { headers, body } = request;
  const input = headers["signature-input"];
  const mac = headers["signature"];
  if (input === undefined || mac === undefined) return "it is not signed";
  const created = /;created=(\d{1,12});/.exec(input)?.[1];
  const parameters = parametersOf(Number(created));
  if (input !== `saga=${parameters}`) return "its signature does not cover what it should";
  if (headers["content-digest"] !== digestOf(body)) return "its body is not the one that was signed"; // H1
  const right = `saga=:${toBase64(hmacSha256(utf8(secret), utf8(baseOf(request, parameters))))}:`;
  if (!isSame(right, mac)) return "its signature is wrong";
  if (Math.abs(nowMs / 1_000 - Number(created)) > AGE_S_MAX) return "its signature is too old, or the clocks differ"; // H2
  return undefined;
}

const parametersOf = (createdS: number): string => `(${components});created=${createdS};alg="hmac-sha256"`;

const digestOf = (body: Uint8Array): string => `sha-256=:${toBase64(sha256(body))}:`;

function baseOf({ method, target, headers }: SignedRequest, parameters: string): string {
  const at = target.indexOf("?");
  const lines = [
    `"@method": ${method}`,
    `"@path": ${at < 0 ? target : target.slice(0, at)}`,
    `"@query": ${at < 0 ? "?" : target.slice(at)}`,
    ...covered.map((name) => `"${name}": ${headers[name] ?? ""}`),
    `"@signature-params": ${parameters}`,
  ];
  return lines.join("\n");
}

/** Takes as long whichever character is the first wrong one: hashes of both are compared. */
const isSame = (a: string, b: string): boolean => equalBytes(sha256(utf8(a)), sha256(utf8(b)));
