/** Converts between object attributes and the headers of requests and responses. */
import { isUtf8 } from "node:buffer";
import type { ObjectAttributes, ObjectInfo } from "../../fs/objects/object-store.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import { checksumHeaders } from "./checksums.ts";
import { httpDate } from "./http-date.ts";
import { headerBytes, type S3Request, versionText } from "./s3-request.ts";
import { checkTags } from "./tags.ts";

/** S3 stores these headers and returns them with the object. */
const storedHeaders = [
  "content-type",
  "cache-control",
  "content-disposition",
  "content-encoding",
  "content-language",
  "expires",
] as const;

export const METADATA_PREFIX = "x-amz-meta-";
/** Names and values together. */
const METADATA_BYTES_MAX = 2 * 1024;

/** Fails with MetadataTooLarge, InvalidTag, InvalidArgument. */
export function attributesOf({ headers, acl }: Pick<S3Request, "headers" | "acl">): ObjectAttributes {
  const stored: Record<string, string> = {};
  for (const name of storedHeaders) {
    const value = name === "content-encoding" ? withoutChunks(headers[name]) : headers[name];
    if (value !== undefined && value !== "") stored[name] = value;
  }
  stored["content-type"] ??= "binary/octet-stream";
  const metadata: [string, string][] = [];
  let bytes = 0;
  for (const name of Object.keys(headers)) {
    if (!name.startsWith(METADATA_PREFIX)) continue;
    const value = headers[name] ?? "";
    const key = name.slice(METADATA_PREFIX.length);
    bytes += key.length + value.length; // Node.js decodes headers as one character per byte
    metadata.push([key, value]);
  }
  if (bytes > METADATA_BYTES_MAX) throw new S3Error("MetadataTooLarge");
  return {
    headers: stored,
    metadata: Object.fromEntries(metadata), // an assignment would drop `__proto__`
    tags: tagsOfHeader(headers["x-amz-tagging"]),
    ...(acl === undefined ? {} : { acl }),
  };
}

/** `aws-chunked` describes the transfer of the body, not the object. */
function withoutChunks(encoding: string | undefined): string | undefined {
  return encoding
    ?.split(",")
    .filter((one) => one.trim() !== "aws-chunked")
    .join(",")
    .trim();
}

export function tagsOfHeader(text: string | undefined): Readonly<Record<string, string>> {
  return text === undefined
    ? {}
    : checkTags([...new URLSearchParams(Buffer.from(text, "latin1").toString())], "object");
}

/** The parameters of GetObject that override response headers. */
export const responseOverrides: readonly (readonly [string, string])[] = storedHeaders.map(
  (name) => [`response-${name}`, name] as const,
);

export function objectHeaders(info: ObjectInfo, request: S3Request): Record<string, string | undefined> {
  const { query, headers, caller } = request;
  const out: Record<string, string | undefined> = {};
  for (const name in info.headers) out[name] = headerText(info.headers[name] ?? "");
  for (const [parameter, name] of query.size === 0 ? [] : responseOverrides) {
    const value = query.get(parameter);
    if (value === undefined) continue;
    if (caller.type === "anonymous") {
      throw new S3Error(
        "InvalidRequest",
        "Request specific response headers cannot be used for anonymous GET requests",
      );
    }
    const bytes = headerBytes(value);
    if (!/^[\t\x20-\x7e\x80-\xff]*$/.test(bytes))
      throw new S3Error("InvalidArgument", `${parameter} is not a header value`);
    out[name] = bytes;
  }
  let missing = 0;
  for (const name in info.metadata) {
    if (/^[\w!#$%&'*+.^`|~-]+$/.test(name)) out[`${METADATA_PREFIX}${name}`] = headerText(info.metadata[name] ?? "");
    else missing++;
  }
  if (missing > 0) out["x-amz-missing-meta"] = String(missing);
  out["etag"] = `"${info.etag}"`;
  out["last-modified"] = httpDate(info.modifiedMs);
  out["accept-ranges"] = "bytes";
  out["x-amz-version-id"] = info.versionId === null ? undefined : versionText(info.versionId);
  const tagCount = Object.keys(info.tags).length;
  if (tagCount > 0) out["x-amz-tagging-count"] = String(tagCount);
  return headers["x-amz-checksum-mode"]?.toUpperCase() === "ENABLED"
    ? { ...out, ...checksumHeaders(info.checksum) }
    : out;
}

/** Forms and other protocols can write attributes that are invalid in HTTP headers. S3 encodes them as in RFC 2047. */
export function headerText(value: string): string {
  if (/^[\t\x20-\x7e\x80-\xff]*$/.test(value)) return value;
  // A value from a form or a query is UTF-8 already, with one character for each byte.
  const bytes = Buffer.from(value, "latin1");
  const isEncoded = bytes.toString("latin1") === value && isUtf8(bytes);
  return `=?UTF-8?B?${(isEncoded ? bytes : Buffer.from(value)).toString("base64")}?=`;
}
