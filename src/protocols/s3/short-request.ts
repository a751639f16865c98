/**
 * Parses a short HTTP/1.1 request that has arrived completely.
 * Source  RFC 9112, sections 3 (request line), 5 (fields) and 6.3 (length of the body); section 11.2 for why
 *         short-request/unambiguous matters.
 *
 * short-request/unambiguous. A request is parsed here only if it is unambiguous: `HTTP/1.1`, one `Host`, no duplicate
 *     field, and a numeric body length or no body at all. So this parser never disagrees with a proxy in front of it
 *     about where a request ends. Everything else, valid or not, is `other` and left to `node:http`.
 *
 *     "GET /photos/a HTTP/1.1", "Host: localhost"                 parsed here
 *     the same with "Content-Length: 5", and 3 bytes after it     incomplete: two bytes are in flight
 *     the same with "Transfer-Encoding: chunked"                  other
 */

export interface ShortRequest {
  readonly method: string;
  /** As it was sent, from `/` on. */
  readonly url: string;
  /** By their names in lower case. */
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly body: Uint8Array;
  /** The number of received bytes that the request consumes. */
  readonly byteCount: number;
}

/** The same limit as for `node:http` on this port. */
const HEAD_BYTES_MAX: number = 16 * 1024;
const BODY_BYTES_MAX: number = 16 * 1024;
/** A longer request is never `incomplete`. */
export const SHORT_REQUEST_BYTES_MAX: number = HEAD_BYTES_MAX + BODY_BYTES_MAX;

const requestLine = /^(GET|HEAD|PUT|POST|DELETE) (\/[\x21-\x7e]*) HTTP\/1\.1\r\n/;
/**
 * The value includes its surrounding white space: two overlapping quantifiers would take seconds for 16 KiB of spaces.
 */
const fieldLine = /[\w!#$%&'*+.^`|~-]+:[\t\x20-\x7e\x80-\xff]*\r\n/y;
/** The lower case of frequent names. V8 has interned these strings, so they are faster as keys than computed ones. */
const usualFields: ReadonlyMap<string, string> = new Map(
  (
    [
      ["Host", "host"],
      ["Authorization", "authorization"],
      ["Content-Length", "content-length"],
      ["Content-Type", "content-type"],
      ["User-Agent", "user-agent"],
      ["X-Amz-Date", "x-amz-date"],
      ["X-Amz-Content-Sha256", "x-amz-content-sha256"],
    ] as const
  ).flatMap(([name, lower]) => [[name, lower] as const, [lower, lower] as const]),
);
/** Fields that change how the body is sent, or what happens to the connection. */
const unsupportedField = /^(?:transfer-encoding|expect|upgrade|trailer|te|proxy-connection)$/;
const HEAD_END = Buffer.from("\r\n\r\n");
const NO_BODY = new Uint8Array(0);

export function readShortRequest(bytes: Buffer): ShortRequest | "incomplete" | "other" {
  const end = bytes.indexOf(HEAD_END);
  if (end < 0) return bytes.length < HEAD_BYTES_MAX ? "incomplete" : "other";
  if (end > HEAD_BYTES_MAX) return "other";
  const text = bytes.toString("latin1", 0, end + 2);
  const line = requestLine.exec(text);
  if (line === null) return "other";
  const headers = fieldsIn(text, line[0].length);
  if (headers?.["host"] === undefined) return "other";
  const { connection, "content-length": declared } = headers;
  if (connection !== undefined && connection.toLowerCase() !== "keep-alive") return "other";
  if (declared !== undefined && !/^\d{1,5}$/.test(declared)) return "other";
  const bodyBytes = Number(declared ?? 0);
  if (bodyBytes > BODY_BYTES_MAX) return "other";
  const byteCount = end + 4 + bodyBytes;
  if (byteCount > bytes.length) return "incomplete";
  const body = bodyBytes === 0 ? NO_BODY : bytes.subarray(end + 4, byteCount);
  return { method: line[1] ?? "", url: line[2] ?? "", headers, body, byteCount };
}

/** Undefined: a field is duplicated, malformed or unsupported. */
function fieldsIn(text: string, from: number): Record<string, string | undefined> | undefined {
  const headers: Record<string, string | undefined> = {};
  for (let at = from; at < text.length; at = fieldLine.lastIndex) {
    fieldLine.lastIndex = at;
    if (!fieldLine.test(text)) return undefined;
    const colon = text.indexOf(":", at);
    const name = text.slice(at, colon);
    const usual = usualFields.get(name);
    const lower = usual ?? name.toLowerCase();
    if (usual === undefined && unsupportedField.test(lower)) return undefined;
    if (headers[lower] !== undefined) return undefined; // also names that every object has, such as `constructor`
    headers[lower] = withoutSpace(text, colon + 1, fieldLine.lastIndex - 2);
  }
  return headers;
}

/** A slice without spaces and tabs at its ends. `trim()` would strip more, such as the byte 0xA0. */
function withoutSpace(text: string, start: number, end: number): string {
  let from = start;
  let to = end;
  while (from < to && isSpace(text.charCodeAt(from))) from++;
  while (to > from && isSpace(text.charCodeAt(to - 1))) to--;
  return text.slice(from, to);
}

const isSpace = (code: number): boolean => code === 0x20 || code === 0x09;
