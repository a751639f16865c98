/** The functions that generated code calls. Strings are UTF-8 bytes from `start` to before `end`. */
import { EMPTY_BYTES } from "../../../base/bytes.ts";
import { civilOfDays } from "../../../base/civil-days.ts";
import { readFloat, readInteger } from "../../values/stored-value.ts";

/** Generated code leaves a numeric with a larger scale to the closures. */
export const SCALE_MAX = 22;
/** All are exact as doubles. */
const POWERS = Float64Array.from({ length: SCALE_MAX + 1 }, (_, exponent) => Number(10n ** BigInt(exponent)));

/** The items of a LIKE pattern that are not bytes. */
export const ANY_STRING = -1;
export const ANY_CHARACTER = -2;

export const DATE_FIELDS: readonly ["year", "month", "day"] = ["year", "month", "day"];

const SPACE = 0x20;

/** A stored bigint of eight bytes. NaN if it is not a safe integer, or is the longer form of a numeric. */
function readLong(bytes: Uint8Array, start: number, end: number): number {
  if (end - start !== 8) return Number.NaN;
  const value = readInteger(bytes, start + 4, end) * 2 ** 32 + (readInteger(bytes, start, start + 4) >>> 0);
  return Math.abs(value) <= Number.MAX_SAFE_INTEGER ? value : Number.NaN;
}

/** The end of a `char(n)` without its padding. */
export function unpadded(bytes: Uint8Array, start: number, end: number): number {
  while (end > start && bytes[end - 1] === SPACE) end--;
  return end;
}

export function isEqual(a: Uint8Array, from: number, to: number, b: Uint8Array, start: number, end: number): boolean {
  if (to - from !== end - start) return false;
  while (from < to) if (a[from++] !== b[start++]) return false;
  return true;
}

/** The order of UTF-8 bytes is that of code points. */
function compare(a: Uint8Array, from: number, to: number, b: Uint8Array, start: number, end: number): number {
  for (; from < to && start < end; from++, start++) {
    const difference = (a[from] as number) - (b[start] as number); // both are in bounds
    if (difference !== 0) return difference;
  }
  return to - from - (end - start);
}

function isListed(bytes: Uint8Array, start: number, end: number, list: readonly Uint8Array[]): boolean {
  for (const item of list) if (isEqual(bytes, start, end, item, 0, item.length)) return true;
  return false;
}

/** The position after `count` characters, or `end`. */
function skip(bytes: Uint8Array, start: number, end: number, count: number): number {
  let at = start;
  for (let left = count; left > 0 && at < end; left--) {
    at++;
    while (at < end && (bytes[at] as number) >> 6 === 2) at++;
  }
  return at;
}

/**
 * After a mismatch, the last `%` takes one more byte. It may then end inside a character: no literal matches there, and
 * `_` takes the rest of that character, as it has in an earlier attempt.
 */
function isLike(bytes: Uint8Array, start: number, end: number, pattern: Int16Array): boolean {
  let at = start;
  let item = 0;
  let retryAt = 0;
  let retryItem = -1;
  while (at < end) {
    const wanted = item < pattern.length ? (pattern[item] as number) : 256;
    if (wanted === bytes[at] || wanted === ANY_CHARACTER) {
      at = wanted === ANY_CHARACTER ? skip(bytes, at, end, 1) : at + 1;
      item++;
      continue;
    }
    if (wanted === ANY_STRING) {
      retryItem = ++item;
      if (item === pattern.length) return true;
    } else if (retryItem < 0) return false;
    else at = retryAt + 1;
    item = retryItem;
    const first = pattern[item] as number;
    if (first >= 0) while (at < end && bytes[at] !== first) at++;
    retryAt = at;
  }
  while (item < pattern.length && pattern[item] === ANY_STRING) item++;
  return item === pattern.length;
}

/** `field`: a position in `DATE_FIELDS`. The date is after the year 0. */
function datePart(field: number, days: number): number {
  const { year, month, day } = civilOfDays(days);
  return field === 0 ? year : field === 1 ? month : day;
}

/** `%` on doubles calls a C function, which is ten times slower than an integer division. */
const remainder = (a: number, b: number): number =>
  (a | 0) === a && (b | 0) === b ? ((a | 0) % (b | 0)) | 0 : (a % b) + 0;

export const loopHelpers: Readonly<Record<string, unknown>> = {
  POWERS,
  noBytes: EMPTY_BYTES,
  SAFE: Number.MAX_SAFE_INTEGER,
  readLong,
  readFloat,
  unpadded,
  isEqual,
  compare,
  isListed,
  skip,
  isLike,
  datePart,
  remainder,
};
