/**
 * Conditional requests and ranges.
 * Source  RFC 9110, sections 13 and 14; "Conditional requests" of the Amazon S3 user guide.
 */
import type { ObjectInfo, ReadConditions, WriteConditions } from "../../fs/objects/object-store.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";

type Headers = Readonly<Record<string, string | undefined>>;

/**
 * The conditions of a read or, with the prefix `x-amz-copy-source-`, of the source of a copy. An ETag is more precise
 * than a date, so `If-Match` overrides `If-Unmodified-Since`, and `If-None-Match` overrides `If-Modified-Since`.
 */
export function readConditions(headers: Headers, prefix = ""): ReadConditions {
  const any =
    headers["if-match"] ?? headers["if-none-match"] ?? headers["if-modified-since"] ?? headers["if-unmodified-since"];
  if (prefix === "" && any === undefined) return {}; // the common case
  const ifMatch = etagsOf(headers[`${prefix}if-match`]);
  const ifNoneMatch = etagsOf(headers[`${prefix}if-none-match`]);
  const modified = ifNoneMatch === undefined ? timeOf(headers[`${prefix}if-modified-since`]) : undefined;
  const unmodified = ifMatch === undefined ? timeOf(headers[`${prefix}if-unmodified-since`]) : undefined;
  return {
    ...(ifMatch === undefined ? {} : { ifMatch }),
    ...(ifNoneMatch === undefined ? {} : { ifNoneMatch }),
    ...(modified === undefined ? {} : { ifModifiedSinceMs: modified }),
    ...(unmodified === undefined ? {} : { ifUnmodifiedSinceMs: unmodified }),
  };
}

/** `If-Modified-Since` applies only to reads (RFC 9110, section 13.1.3). Fails with NotImplemented, InvalidArgument. */
export function writeConditions(headers: Headers): { readonly conditions?: WriteConditions } {
  const match = headers["if-match"];
  const noneMatch = headers["if-none-match"];
  const unmodified = timeOf(headers["if-unmodified-since"]);
  const size = headers["x-amz-if-match-size"];
  const time = headers["x-amz-if-match-last-modified-time"];
  if ((match ?? noneMatch ?? unmodified ?? size ?? time) === undefined) return {};
  if (noneMatch !== undefined && noneMatch.trim() !== "*") {
    throw new S3Error("NotImplemented", "If-None-Match on writes supports only *");
  }
  return {
    conditions: {
      ...(match === undefined ? {} : { ifMatch: bareEtag(match) }),
      ...(noneMatch === undefined ? {} : { ifNoneMatch: "*" }),
      ...(unmodified === undefined ? {} : { ifUnmodifiedSinceMs: unmodified }),
      ...exactConditions(size, time),
    },
  };
}

/** Conditions on the size and the time of the last change. Fails with InvalidArgument. */
export function exactConditions(size: string | undefined, time: string | undefined): WriteConditions {
  if (size !== undefined && !/^\d{1,15}$/.test(size)) {
    throw new S3Error("InvalidArgument", "The size in a condition is not an integer");
  }
  return {
    ...(size === undefined ? {} : { ifByteCount: Number(size) }),
    ...(time === undefined ? {} : { ifModifiedAtMs: requiredTime(time) }),
  };
}

/** For S3's own conditions, which unlike those of HTTP must be valid. Fails with InvalidArgument. */
export function requiredTime(value: string): number {
  const ms = timeOf(value);
  if (ms === undefined) throw new S3Error("InvalidArgument", "The time in a condition is not a date");
  return ms;
}

/** Clients send ETags with and without quotes. */
export function bareEtag(text: string): string {
  return text
    .trim()
    .replace(/^W\//, "")
    .replace(/^"(.*)"$/, "$1");
}

function etagsOf(value: string | undefined): readonly string[] | undefined {
  return value?.split(",").map(bareEtag);
}

/** An invalid date is ignored (RFC 9110, section 13.1.3). */
function timeOf(value: string | undefined): number | undefined {
  if (value === undefined) return undefined;
  const ms = Date.parse(value);
  return Number.isNaN(ms) ? undefined : ms;
}

/** The byte range of a response, from `from` up to `to`. Undefined: the whole object. */
export interface ByteRange {
  readonly from: number;
  readonly to: number;
}

/**
 * Parses `Range`. Multiple ranges are ignored, as in S3, and so are units other than bytes. Fails with InvalidRange.
 */
export function rangeOf(
  headers: Headers,
  info: Pick<ObjectInfo, "byteCount" | "etag" | "modifiedMs">,
): ByteRange | undefined {
  const { range } = headers;
  if (range === undefined) return undefined;
  const [, first = "", last = ""] = /^bytes=(\d*)-(\d*)$/.exec(range.replaceAll(" ", "")) ?? [];
  if ((first === "" && last === "") || !isFresh(headers["if-range"], info)) return undefined;
  const { byteCount } = info;
  const from = first === "" ? Math.max(0, byteCount - Number(last)) : Number(first);
  const to = first === "" || last === "" ? byteCount : Math.min(byteCount, Number(last) + 1);
  if (first !== "" && last !== "" && Number(last) < Number(first)) return undefined; // not a valid range, per the RFC
  if (from >= byteCount || (first === "" && Number(last) === 0)) {
    throw new S3Error("InvalidRange", undefined, { "content-range": `bytes */${byteCount}` });
  }
  return { from, to };
}

/** `If-Range`: the range applies only if the object is unchanged. */
export function isFresh(value: string | undefined, info: Pick<ObjectInfo, "etag" | "modifiedMs">): boolean {
  if (value === undefined) return true;
  const ms = /^(W\/)?"/.test(value) ? Number.NaN : Date.parse(value);
  return Number.isNaN(ms) ? bareEtag(value) === info.etag : Math.floor(info.modifiedMs / 1_000) * 1_000 <= ms;
}
