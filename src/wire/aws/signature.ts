/**
 * Request authentication with AWS Signature Version 4, in the `Authorization` header or in the query of a presigned
 * URL.
 * Source  "Authenticating Requests (AWS Signature Version 4)" of the Amazon S3 API reference; its examples are tests.
 * Leaves  the secret of an access key to the caller; the chunks of a signed body to `chunked-body.ts`.
 *
 * sigv4/covers-request. The signature covers the method, the path, the whole query, each header that it names and the
 *     digest of the body. Changing one bit in any of them invalidates it.
 * sigv4/required-headers. `host` and every `x-amz-` header must be signed, or an intermediary could add one.
 * sigv4/validity-period. A request is valid within 15 minutes of its timestamp, a presigned URL for its stated
 *     duration, at most seven days.
 * sigv4/non-ascii-headers. Non-ASCII header values are accepted if signed in either of two ways. Most clients sign the
 *     bytes that they send. Clients on Node.js send `é` as the byte E9, and sign its UTF-8. Clients also differ in
 *     whether a tab counts as a space.
 */
import { hash } from "node:crypto";
import { BoundedMap } from "../../base/bounded-map.ts";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { encodedHmacSha256 } from "../../host/node-digests.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { S3Error } from "./s3-error.ts";

export const UNSIGNED_PAYLOAD = "UNSIGNED-PAYLOAD";
export const ALGORITHM = "AWS4-HMAC-SHA256";
const SKEW_MS = 15 * 60 * 1_000;
const PRESIGNED_SECONDS_MAX = 7 * 24 * 3_600;
/** Cache size for signing keys, each derived from a secret for one day and region. */
const DERIVED_MAX = 1_000;
/** Cache size for signers parsed from headers. */
const CACHED_SIGNERS_MAX = 1_000;
const CACHED_SIGNER_BYTES_MAX = 1_024;

/** A raw request: nothing is decoded. */
export interface SignedRequest {
  readonly method: string;
  /** The path before `?`. */
  readonly path: string;
  /** The part after `?`, or an empty string. */
  readonly query: string;
  /** Names in lower case. The values of repeated headers, joined by commas. */
  readonly headers: Readonly<Record<string, string | undefined>>;
}

/** The signature fields of a request, not yet verified. */
export interface SignatureClaim {
  readonly accessKeyId: string;
  /** The day as `20130524`. */
  readonly day: string;
  readonly region: string;
  /** The time as `20130524T000000Z`. */
  readonly time: string;
  readonly signedHeaders: readonly string[];
  /** 64 hexadecimal digits. */
  readonly signature: string;
  /** The digest of the body in hexadecimal digits, `UNSIGNED-PAYLOAD`, or a word that begins with `STREAMING-`. */
  readonly payload: string;
  /** Default: `s3`. */
  readonly service?: "sts" | undefined;
}

export const scopeOf = ({ day, region, service }: Omit<Scope, "accessKeyId">): string =>
  `${day}/${region}/${service ?? "s3"}/aws4_request`;

/**
 * Undefined: the request is anonymous. Fails if the claim is malformed, expired, or omits a required header.
 * `stsPayload`: the request is for STS, whose clients do not send the digest of the body, and this is that digest.
 */
export function readClaim(request: SignedRequest, nowMs: number, stsPayload?: string): SignatureClaim | undefined {
  const { authorization } = request.headers;
  const query = splitQuery(request.query);
  const claim =
    authorization !== undefined
      ? stsPayload === undefined
        ? headerClaim(authorization, request)
        : parseHeader(authorization, request, stsPayload)
      : stsPayload === undefined && (query.has("X-Amz-Algorithm") || query.has("X-Amz-Signature"))
        ? queryClaim(query, nowMs)
        : undefined;
  if (claim === undefined) return undefined;
  const ageMs = nowMs - timeMsOf(claim.time);
  const isPresigned = authorization === undefined;
  if (isPresigned ? -ageMs > SKEW_MS : !(Math.abs(ageMs) <= SKEW_MS)) {
    const now = new Date(nowMs).toISOString().replace(/[-:]|\.\d+/g, "");
    throw new S3Error(
      "RequestTimeTooSkewed",
      `The difference between the request time ${claim.time} and the server's time ${now} is too large; synchronize the clocks`,
    );
  }
  const signed = namesOf(claim.signedHeaders).set;
  // With its own If-Match, the holder of a URL for a change could test guesses of the object's contents.
  const isChangeByUrl = isPresigned && request.method !== "GET" && request.method !== "HEAD";
  const needsSignature = (name: string): boolean => name.startsWith("x-amz-") || (isChangeByUrl && name === "if-match");
  const missing = signed.has("host")
    ? Object.keys(request.headers).find((name) => !signed.has(name) && needsSignature(name))
    : "host";
  if (missing !== undefined) {
    throw new S3Error("AccessDenied", `There were headers present in the request which were not signed: ${missing}`);
  }
  return claim;
}

type Scope = Pick<SignatureClaim, "accessKeyId" | "day" | "region" | "service">;

interface Derived {
  readonly secret: string;
  readonly key: Uint8Array;
}

let lastNames = { list: [] as readonly string[], set: new Set<string>(), text: "" };

/** The signed headers as a set and as a string. Cached by identity: requests of a known signer share one list. */
function namesOf(list: readonly string[]): { readonly set: ReadonlySet<string>; readonly text: string } {
  if (list !== lastNames.list) lastNames = { list, set: new Set(list), text: list.join(";") };
  return lastNames;
}

export class SignatureVerifier {
  readonly #kernels: Kernels;
  /** By access key, day and region. The oldest entry is evicted first. */
  readonly #derived = new BoundedMap<Derived>(DERIVED_MAX);
  /** The most recently used key. */
  #last: (Scope & Derived) | undefined;

  constructor(kernels: Kernels) {
    this.#kernels = kernels;
  }

  /** Compares the claim's signature with the one that `secret` gives. Fails with SignatureDoesNotMatch. */
  verify(request: SignedRequest, claim: SignatureClaim, secret: string): void {
    if (timingSafeEqualStrings(this.signatureOf(request, claim, secret), claim.signature)) return;
    for (const [spaces, encoding] of alternateEncodings) {
      const text = canonicalRequest(request, claim, (value) => value.replaceAll(spaces, " ").replaceAll(/^ | $/g, ""));
      // sigv4/non-ascii-headers
      if (timingSafeEqualStrings(this.#signCanonical(Buffer.from(text, encoding), claim, secret), claim.signature))
        return;
    }
    throw new S3Error(
      "SignatureDoesNotMatch",
      "The request signature we calculated does not match the signature you provided. Check your key and signing method",
    );
  }

  /** Computes the expected `claim.signature`. `client/request-signer.ts` signs with it. */
  signatureOf(request: SignedRequest, claim: Omit<SignatureClaim, "signature">, secret: string): string {
    return this.#signCanonical(canonicalRequest(request, claim, trimmed), claim, secret);
  }

  #signCanonical(canonical: string | Uint8Array, claim: Omit<SignatureClaim, "signature">, secret: string): string {
    const digest = hash("sha256", canonical);
    return this.sign(claim, secret, `${ALGORITHM}\n${claim.time}\n${scopeOf(claim)}\n${digest}`);
  }

  /** Like `verify`, for the policy of a form. */
  verifyText(text: string, claim: SignatureClaim, secret: string): void {
    if (timingSafeEqualStrings(this.sign(claim, secret, text), claim.signature)) return;
    throw new S3Error("SignatureDoesNotMatch");
  }

  /** Signs a string with the key of the claim's day and region. Returns hexadecimal digits. */
  sign({ accessKeyId, day, region, service }: Omit<SignatureClaim, "signature">, secret: string, text: string): string {
    let last = this.#last;
    if (
      last?.accessKeyId !== accessKeyId ||
      last.day !== day ||
      last.region !== region ||
      last.secret !== secret ||
      last.service !== service
    ) {
      const scope = { accessKeyId, day, region, service };
      last = { ...scope, secret, key: this.#keyOf(scope, secret) };
      this.#last = last;
    }
    return encodedHmacSha256(last.key, text, "hex");
  }

  #keyOf(scope: Scope, secret: string): Uint8Array {
    const name = `${scope.accessKeyId}/${scopeOf(scope)}`;
    let derived = this.#derived.get(name);
    if (derived?.secret !== secret) {
      const mac = (key: Uint8Array, part: string): Uint8Array => this.#kernels.hmacSha256(key, utf8(part));
      derived = {
        secret,
        key: scopeOf(scope)
          .split("/")
          .reduce(mac, utf8(`AWS4${secret}`)),
      };
      this.#derived.put(name, derived);
    }
    return derived.key;
  }
}

/** sigv4/non-ascii-headers: the white space and the encoding of header values. Tried only after a mismatch. */
const alternateEncodings = [
  [/ +/g, "latin1"],
  [/[ \t]+/g, "latin1"],
  [/\s+/g, "utf8"],
] as const;

function trimmed(header: string): string {
  const value = header.trim();
  return value.includes("  ") ? value.replaceAll(/ {2,}/g, " ") : value;
}

/** The canonical request, which both sides hash. */
function canonicalRequest(
  { method, path, query, headers }: SignedRequest,
  { signedHeaders, payload }: Omit<SignatureClaim, "signature">,
  normalize: (value: string) => string,
): string {
  let lines = "";
  for (const name of signedHeaders) lines += `${name}:${normalize(headers[name] ?? "")}\n`;
  return `${method}\n${canonicalPath(path)}\n${canonicalQuery(query)}\n${lines}\n${namesOf(signedHeaders).text}\n${payload}`;
}

/** Upper-case escapes: of the ASCII characters that need one, and of most UTF-8 sequences of two or three bytes. */
const ASCII_ESCAPE = /%(?:2[\dA-C]|3[A-F]|[46]0|5[B-E]|7[B-D])/;
const UTF8_ESCAPE = /%(?:C[2-9A-F]|D[\dA-F]|E[1-9A-CEF]%[89AB][\dA-F])%[89AB][\dA-F]/;
const CANONICAL_PATH = new RegExp(`^(?:[\\w.~/-]|${ASCII_ESCAPE.source}|${UTF8_ESCAPE.source})*$`);

/** Most clients send the canonical form. */
function canonicalPath(path: string): string {
  return CANONICAL_PATH.test(path) ? path : encode(decode(path)).replaceAll("%2F", "/");
}

function canonicalQuery(query: string): string {
  if (query === "") return "";
  return [...splitQuery(query)]
    .filter(([name]) => name !== "X-Amz-Signature")
    .flatMap(([name, values]) => values.map((value) => [encode(name), encode(value)] as const))
    .sort(([a, x], [b, y]) => (a === b ? compareStrings(x, y) : compareStrings(a, b)))
    .map(([name, value]) => `${name}=${value}`)
    .join("&");
}

/** The fields of an `Authorization` header before the signature. */
type Signer = Pick<SignatureClaim, "accessKeyId" | "day" | "region" | "signedHeaders">;

/** Keyed by the header up to its signature, which is the same all day. Nothing in it is secret or verified. */
const signerCache = new BoundedMap<Signer>(CACHED_SIGNERS_MAX);
/** Comparing a string costs less than hashing it. */
let lastSigner: { readonly before: string; readonly signer: Signer } | undefined;

function headerClaim(authorization: string, request: SignedRequest): SignatureClaim {
  const before = authorization.slice(0, -SIGNATURE_DIGITS);
  const signature = authorization.slice(-SIGNATURE_DIGITS);
  if (before !== lastSigner?.before) {
    const signer = signerCache.get(before);
    lastSigner = signer === undefined ? undefined : { before, signer };
  }
  const known = lastSigner?.signer;
  const { "x-amz-date": time, "x-amz-content-sha256": payload } = request.headers;
  if (known !== undefined && time !== undefined && payload !== undefined) {
    const isValid = isSignature(signature) && time.startsWith(known.day) && !Number.isNaN(timeMsOf(time));
    const { accessKeyId, day, region, signedHeaders } = known;
    if (isValid) return { accessKeyId, day, region, time, signedHeaders, signature, payload };
  }
  const claim = parseHeader(authorization, request);
  if (/[ ,]Signature=$/.test(before) && before.length <= CACHED_SIGNER_BYTES_MAX) {
    const { accessKeyId, day, region, signedHeaders } = claim;
    signerCache.put(before, { accessKeyId, day, region, signedHeaders });
  }
  return claim;
}

const SIGNATURE_DIGITS = 64;
const isSignature = (text: string): boolean => /^[0-9a-f]{64}$/.test(text);

function parseHeader(authorization: string, { headers }: SignedRequest, stsPayload?: string): SignatureClaim {
  const malformed = (what: string): S3Error =>
    new S3Error("AuthorizationHeaderMalformed", `The authorization header is malformed; ${what}`);
  if (!authorization.startsWith(`${ALGORITHM} `)) {
    throw new S3Error("InvalidRequest", `The authorization mechanism is not supported: use ${ALGORITHM}`);
  }
  const fields = new Map(
    authorization
      .slice(ALGORITHM.length)
      .split(",")
      .map((field) => {
        const [name = "", ...value] = field.trim().split("=");
        return [name, value.join("=")] as const;
      }),
  );
  const time = headers["x-amz-date"];
  const payload = stsPayload ?? headers["x-amz-content-sha256"];
  if (time === undefined) throw new S3Error("AccessDenied", "A signed request needs the header x-amz-date");
  if (payload === undefined)
    throw new S3Error("InvalidRequest", "Missing required header for this request: x-amz-content-sha256");
  return claimOf(
    { credential: fields.get("Credential"), headers: fields.get("SignedHeaders"), signature: fields.get("Signature") },
    time,
    payload,
    malformed,
    stsPayload === undefined ? "s3" : "sts",
  );
}

function queryClaim(query: ReadonlyMap<string, readonly string[]>, nowMs: number): SignatureClaim {
  const malformed = (what: string): S3Error =>
    new S3Error("AuthorizationQueryParametersError", `Error parsing the query parameters for authentication; ${what}`);
  const one = (name: string): string | undefined => query.get(name)?.[0];
  if (one("X-Amz-Algorithm") !== ALGORITHM) throw malformed(`X-Amz-Algorithm must be ${ALGORITHM}`);
  const time = one("X-Amz-Date") ?? "";
  const seconds = Number(one("X-Amz-Expires"));
  if (!Number.isSafeInteger(seconds) || seconds < 1 || seconds > PRESIGNED_SECONDS_MAX) {
    throw malformed(`X-Amz-Expires must be from 1 to ${PRESIGNED_SECONDS_MAX} seconds`);
  }
  const claim = claimOf(
    { credential: one("X-Amz-Credential"), headers: one("X-Amz-SignedHeaders"), signature: one("X-Amz-Signature") },
    time,
    one("X-Amz-Content-Sha256") ?? UNSIGNED_PAYLOAD,
    malformed,
  );
  if (nowMs > timeMsOf(time) + 1_000 * seconds) throw new S3Error("AccessDenied", "Request has expired");
  return claim;
}

/** The signature of an HTML form covers its policy field verbatim. Undefined: the form is anonymous. */
export function formClaim(fields: ReadonlyMap<string, string>): SignatureClaim | undefined {
  if (!fields.has("x-amz-signature") && !fields.has("x-amz-credential")) return undefined;
  const malformed = (what: string): S3Error =>
    new S3Error("InvalidArgument", `The form is not signed correctly; ${what}`);
  if (fields.get("x-amz-algorithm") !== ALGORITHM) throw malformed(`x-amz-algorithm must be ${ALGORITHM}`);
  if (!fields.has("policy")) throw malformed("a signed form needs a policy");
  const [credential, signature] = [fields.get("x-amz-credential"), fields.get("x-amz-signature")];
  return claimOf(
    { credential, headers: "host", signature },
    fields.get("x-amz-date") ?? "",
    UNSIGNED_PAYLOAD,
    malformed,
  );
}

function claimOf(
  fields: {
    readonly credential: string | undefined;
    readonly headers: string | undefined;
    readonly signature: string | undefined;
  },
  time: string,
  payload: string,
  malformed: (what: string) => S3Error,
  service: "s3" | "sts" = "s3",
): SignatureClaim {
  const { credential, headers, signature } = fields;
  const [, accessKeyId = "", day = "", region = "", named] =
    /^(.+)\/(\d{8})\/([^/]*)\/(s3|sts)\/aws4_request$/.exec(credential ?? "") ?? [];
  if (named !== service) throw malformed(`the credential must be KEY/YYYYMMDD/REGION/${service}/aws4_request`);
  if (!isSignature(signature ?? "")) throw malformed("the signature must have 64 hexadecimal digits");
  if (Number.isNaN(timeMsOf(time))) throw malformed("the date must be like 20130524T000000Z");
  if (!time.startsWith(day)) throw malformed("the credential must have the day of the request");
  const signedHeaders = (headers ?? "").split(";");
  if (signedHeaders.some((name) => name === "" || name !== name.toLowerCase())) {
    throw malformed("the signed headers must be in lower case and separated by semicolons");
  }
  if (signedHeaders.some((name) => name in Object.prototype)) throw malformed("a signed header has a reserved name");
  const claim = { accessKeyId, day, region, time, signedHeaders, signature: signature ?? "", payload };
  return service === "s3" ? claim : { ...claim, service };
}

/** Caches the last parsed time, which all requests within one second share. */
let lastTime = { text: "", ms: Number.NaN };

/** Milliseconds since 1970 of a time like `20130524T000000Z`, or NaN. */
function timeMsOf(time: string): number {
  if (time === lastTime.text) return lastTime.ms;
  const match = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/.exec(time);
  if (match === null) return Number.NaN;
  const [, year, month, day, hour, minute, second] = match;
  lastTime = { text: time, ms: Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`) };
  return lastTime.ms;
}

const NO_PARAMETERS: ReadonlyMap<string, readonly string[]> = new Map();

/** The decoded parameters, in their order. `a&b=` are two with an empty value. */
function splitQuery(query: string): ReadonlyMap<string, readonly string[]> {
  if (query === "") return NO_PARAMETERS;
  const found = new Map<string, string[]>();
  // The query parser reads `+` as a space. If it were signed as `%2B`, one could be substituted for the other.
  for (const part of query.replaceAll("+", " ").split("&")) {
    const at = part.indexOf("=");
    const name = decode(at < 0 ? part : part.slice(0, at));
    const value = at < 0 ? "" : decode(part.slice(at + 1));
    const values = found.get(name);
    if (values === undefined) found.set(name, [value]);
    else values.push(value);
  }
  return found;
}

/** Clients encode differently, so both sides sign this form: all but letters, digits and `-._~` is percent-encoded. */
export function encode(text: string): string {
  return encodeURIComponent(text).replaceAll(/[!'()*]/g, (one) => `%${one.charCodeAt(0).toString(16).toUpperCase()}`);
}

/** Like `decodeURIComponent`, but a `%` without two digits stays as it is. */
function decode(text: string): string {
  if (!text.includes("%")) return text;
  try {
    return decodeURIComponent(text);
  } catch {
    return decodeMalformed(text);
  }
}

function decodeMalformed(text: string): string {
  const bytes = utf8(text);
  let length = 0;
  for (let i = 0; i < bytes.length; i++) {
    const digits = bytes[i] === PERCENT ? fromUtf8(bytes.subarray(i + 1, i + 3)) : "";
    const isCode = /^[0-9a-fA-F]{2}$/.test(digits);
    bytes[length++] = isCode ? Number.parseInt(digits, 16) : (bytes[i] ?? 0);
    if (isCode) i += 2;
  }
  return fromUtf8(bytes.subarray(0, length));
}

const PERCENT = 0x25;

const compareStrings = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);

/** Compares in constant time, wherever the strings differ. */
export function timingSafeEqualStrings(a: string, b: string): boolean {
  if (a.length !== b.length) return false;
  let difference = 0;
  for (let i = 0; i < a.length; i++) difference |= a.charCodeAt(i) ^ b.charCodeAt(i);
  return difference === 0;
}
