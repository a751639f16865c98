/**
 * Keys and key ranges. A key is any byte string of up to `keyBytesMax` bytes; keys are ordered bytewise (memcmp). A
 * range contains its first key and does not contain its end. It may be empty. An end that is `undefined` means that the
 * range has no end.
 */
import { type ByteReader, type ByteWriter, compareBytes, EMPTY_BYTES, equalBytes } from "../base/bytes.ts";
import { Codec } from "../base/codec.ts";

export interface KeyRange {
  /** Inclusive. Empty: from the first possible key. */
  readonly from: Uint8Array;
  /** Exclusive. undefined: no end. */
  readonly to: Uint8Array | undefined;
}

export const EVERY_KEY: KeyRange = { from: EMPTY_BYTES, to: undefined };

/** The range that contains `key` alone. */
export function singleKeyRange(key: Uint8Array): KeyRange {
  return { from: key, to: successor(key) };
}

/** Whether the range has the form that `singleKeyRange` returns. */
export function isOneKey({ from, to }: KeyRange): boolean {
  if (to === undefined || to.length !== from.length + 1 || to[from.length] !== 0) return false;
  for (let i = 0; i < from.length; i++) if (from[i] !== to[i]) return false;
  return true;
}

/** The smallest key that is greater than `key`. */
export function successor(key: Uint8Array): Uint8Array {
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return next;
}

export function prefixRange(prefix: Uint8Array): KeyRange {
  return { from: prefix, to: afterPrefix(prefix) };
}

/** The smallest key that is greater than all keys with `prefix`; undefined: there is none. */
function afterPrefix(prefix: Uint8Array): Uint8Array | undefined {
  let { length } = prefix;
  while (length > 0 && prefix[length - 1] === 0xff) length--;
  if (length === 0) return undefined;
  const after = prefix.slice(0, length);
  after[length - 1] = (after[length - 1] as number) + 1; // below 255, by the loop
  return after;
}

export function isEmptyRange({ from, to }: KeyRange): boolean {
  return to !== undefined && compareBytes(from, to) >= 0;
}

export function containsKey({ from, to }: KeyRange, key: Uint8Array): boolean {
  return compareBytes(from, key) <= 0 && (to === undefined || compareBytes(key, to) < 0);
}

export function containsKeys(range: KeyRange, keys: readonly Uint8Array[]): boolean {
  for (const key of keys) if (!containsKey(range, key)) return false;
  return true;
}

/** Whether every key of `inner` is in `outer`. */
export function containsRange(outer: KeyRange, inner: KeyRange): boolean {
  return isEmptyRange(inner) || (compareBytes(outer.from, inner.from) <= 0 && compareEnds(inner.to, outer.to) <= 0);
}

/** The keys that are in both ranges; undefined: there are none. */
export function intersectRanges(a: KeyRange, b: KeyRange): KeyRange | undefined {
  const both: KeyRange = {
    from: compareBytes(a.from, b.from) >= 0 ? a.from : b.from,
    to: compareEnds(a.to, b.to) <= 0 ? a.to : b.to,
  };
  return isEmptyRange(both) ? undefined : both;
}

export function rangesOverlap(a: KeyRange, b: KeyRange): boolean {
  return intersectRanges(a, b) !== undefined;
}

export function equalRanges(a: KeyRange, b: KeyRange): boolean {
  return equalBytes(a.from, b.from) && compareEnds(a.to, b.to) === 0;
}

/** Compares the ends of two ranges. No end is the greatest. */
export function compareEnds(a: Uint8Array | undefined, b: Uint8Array | undefined): number {
  if (a === undefined) return b === undefined ? 0 : 1;
  return b === undefined ? -1 : compareBytes(a, b);
}

/** Format: from, then 0 for no end, or 1 and to. Each key has its length before it. */
export function encodeRange(out: ByteWriter, { from, to }: KeyRange): void {
  out.bytes(from);
  if (to === undefined) out.u8(0);
  else out.u8(1).bytes(to);
}

/** Decodes the output of `encodeRange` into a copy. Throws `BytesError`. */
export function decodeRange(input: ByteReader): KeyRange {
  const from = input.bytes().slice();
  return { from, to: input.u8() === 0 ? undefined : input.bytes().slice() };
}

export const keyRange: Codec<KeyRange> = new Codec(encodeRange, decodeRange);
