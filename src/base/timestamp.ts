/**
 * Transaction timestamps from the timestamp oracle: microseconds since 1970, unique and monotonically increasing.
 * `coordination/timestamps/timestamp-window.ts` describes how they are allocated. No safety-critical decision compares
 * a node's own clock with a timestamp.
 * Source  the timestamp oracle of Peng & Dabek 2010 (Percolator), section 2.3.
 */
import { assert } from "./assert.ts";

declare const brand: unique symbol;
export type Timestamp = number & { readonly [brand]: "Timestamp" };

/** Checks that `value` is a safe integer and not negative. */
export function timestamp(value: number): Timestamp {
  assert(Number.isSafeInteger(value) && value >= 0, "not a timestamp", { value });
  return value as Timestamp; // timestamps are constructed only here
}

/** Before all other timestamps. Nothing is ever written at it. */
export const TIMESTAMP_ZERO: Timestamp = timestamp(0);

/** After all other timestamps: a read at it sees the newest version. The oracle never returns it. */
export const TIMESTAMP_MAX: Timestamp = timestamp(Number.MAX_SAFE_INTEGER);

export const TIMESTAMP_BYTES = 8;

const HALF = 0x1_0000_0000;

/** Eight bytes, big-endian: with memcmp earlier timestamps come first. */
export function putTimestamp(bytes: Uint8Array, at: number, value: Timestamp): void {
  putHalf(bytes, at, Math.floor(value / HALF));
  putHalf(bytes, at + 4, value % HALF);
}

/** Eight bytes with all bits inverted: with memcmp later timestamps come first. */
export function putTimestampDescending(bytes: Uint8Array, at: number, value: Timestamp): void {
  putHalf(bytes, at, ~Math.floor(value / HALF));
  putHalf(bytes, at + 4, ~(value % HALF));
}

/** Reads what `putTimestamp` wrote at `at`. */
export function getTimestamp(bytes: Uint8Array, at: number): Timestamp {
  return timestamp(getHalf(bytes, at) * HALF + getHalf(bytes, at + 4));
}

/** Reads what `putTimestampDescending` wrote at `at`. */
export function getTimestampDescending(bytes: Uint8Array, at: number): Timestamp {
  return timestamp((~getHalf(bytes, at) >>> 0) * HALF + (~getHalf(bytes, at + 4) >>> 0));
}

function putHalf(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

/** The callers have checked that the bytes exist. */
function getHalf(bytes: Uint8Array, at: number): number {
  return (
    (((bytes[at] as number) << 24) |
      ((bytes[at + 1] as number) << 16) |
      ((bytes[at + 2] as number) << 8) |
      (bytes[at + 3] as number)) >>>
    0
  );
}
