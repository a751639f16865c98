/**
 * Records with a key, a value and a tag, packed into one buffer and sorted without an object per record.
 * Source  MSD radix sort: McIlroy, Bostic & McIlroy 1993, "Engineering radix sort".
 *
 *     tag (1 byte) · key length (2) · value length (4) · key · value
 *
 * sort-buffer/stable. The order is by key bytes. Records with equal keys stay in the order in which they were added.
 */
import type { Steps } from "../../base/slices.ts";

export const RECORD_HEADER = 7;
/** Shorter ranges are sorted by insertion. */
const INSERTION_MAX = 24;
/** Records that are inspected between two yields: about a millisecond. */
const SLICE_RECORDS = 100_000;
/** Up to this length a loop is faster than `set`, which needs a view. */
const COPIED_BY_LOOP_MAX = 40;

// All offsets in this file point into records that `add` has written, so indexing never fails.

export const keyEndAt = (bytes: Uint8Array, at: number): number =>
  at + RECORD_HEADER + ((bytes[at + 1] as number) | ((bytes[at + 2] as number) << 8));

export const valueLengthAt = (bytes: Uint8Array, at: number): number =>
  (bytes[at + 3] as number) |
  ((bytes[at + 4] as number) << 8) |
  ((bytes[at + 5] as number) << 16) |
  ((bytes[at + 6] as number) << 24);

/** Returns the offset after the copy. */
export function copySlice(source: Uint8Array, from: number, to: number, target: Uint8Array, at: number): number {
  if (to - from > COPIED_BY_LOOP_MAX) target.set(source.subarray(from, to), at);
  else for (let i = from, j = at; i < to; i++, j++) target[j] = source[i] as number;
  return at + to - from;
}

/** Compares two slices as `compareBytes` would. */
export function compareSlices(
  a: Uint8Array,
  aFrom: number,
  aTo: number,
  b: Uint8Array,
  bFrom: number,
  bTo: number,
): number {
  let i = aFrom;
  let j = bFrom;
  for (; i < aTo && j < bTo; i++, j++) {
    const difference = (a[i] as number) - (b[j] as number);
    if (difference !== 0) return difference;
  }
  return aTo - i - (bTo - j);
}

export class SortBuffer {
  bytes: Uint8Array;
  /** The bytes in use. */
  length = 0;
  /** The offset of each record: in the order of `add`, and after `sort` in key order. */
  offsets: Int32Array = new Int32Array(16);
  count = 0;
  /** Each key is above the previous one. */
  isAscending = true;
  readonly #expectedBytes: number;

  /** Up to `expectedBytes` the buffer grows in larger steps, which leaves less garbage. */
  constructor(capacity = 256, expectedBytes = 0) {
    this.bytes = new Uint8Array(capacity);
    this.#expectedBytes = expectedBytes;
  }

  /** Copies both slices. The key has fewer than 65,536 bytes. */
  add(tag: number, key: Uint8Array, keyFrom: number, keyTo: number, value: Uint8Array, from: number, to: number): void {
    const { length: at, count } = this;
    const keyLength = keyTo - keyFrom;
    const valueLength = to - from;
    const end = at + RECORD_HEADER + keyLength + valueLength;
    if (end > this.bytes.length || count === this.offsets.length) this.#grow(end);
    const { bytes, offsets } = this;
    if (this.isAscending && count > 0) {
      const last = offsets[count - 1] as number;
      this.isAscending = compareSlices(bytes, last + RECORD_HEADER, keyEndAt(bytes, last), key, keyFrom, keyTo) < 0;
    }
    bytes[at] = tag;
    bytes[at + 1] = keyLength;
    bytes[at + 2] = keyLength >>> 8;
    bytes[at + 3] = valueLength;
    bytes[at + 4] = valueLength >>> 8;
    bytes[at + 5] = valueLength >>> 16;
    bytes[at + 6] = valueLength >>> 24;
    copySlice(value, from, to, bytes, copySlice(key, keyFrom, keyTo, bytes, at + RECORD_HEADER));
    offsets[count] = at;
    this.count = count + 1;
    this.length = end;
  }

  /** Removes all records. Their memory is reused. */
  clear(): void {
    this.length = 0;
    this.count = 0;
    this.isAscending = true;
  }

  #grow(length: number): void {
    if (length > this.bytes.length) {
      const capacity = this.bytes.length;
      const next = capacity < this.#expectedBytes ? Math.min(8 * capacity, this.#expectedBytes) : 2 * capacity;
      const bytes = new Uint8Array(Math.max(length, next));
      bytes.set(this.bytes.subarray(0, this.length));
      this.bytes = bytes;
    }
    if (this.count < this.offsets.length) return;
    const offsets = new Int32Array(2 * this.count);
    offsets.set(this.offsets);
    this.offsets = offsets;
  }

  /** A view of the key at this position of `offsets`. */
  keyAt(position: number): Uint8Array {
    const at = this.offsets[position] as number;
    return this.bytes.subarray(at + RECORD_HEADER, keyEndAt(this.bytes, at));
  }

  valueAt(position: number): Uint8Array {
    const at = this.offsets[position] as number;
    const from = keyEndAt(this.bytes, at);
    return this.bytes.subarray(from, from + valueLengthAt(this.bytes, at));
  }

  /** sort-buffer/stable */
  *sort(): Steps<void> {
    if (this.isAscending) return;
    const { bytes, offsets, count } = this;
    const [moved, digits, counts] = [new Int32Array(count), new Uint16Array(count), new Int32Array(257)];
    /** Ranges whose keys agree in their first bytes: from, to, and the number of these bytes. */
    const stack = [0, count, commonLength(bytes, offsets, 0, count, 0)];
    for (let work = 0; stack.length > 0;) {
      const depth = stack.pop() as number;
      const to = stack.pop() as number;
      const from = stack.pop() as number;
      if ((work += 4 * (to - from)) >= SLICE_RECORDS) {
        work = 0;
        yield;
      }
      if (to - from <= INSERTION_MAX) {
        insertionSort(bytes, offsets, from, to, depth);
        continue;
      }
      countDigits(bytes, offsets, from, to, depth, digits, counts.fill(0));
      const first = digits[from] as number;
      if (counts[first] === to - from) {
        if (first > 0) stack.push(from, to, commonLength(bytes, offsets, from, to, depth + 1));
        continue;
      }
      for (let digit = 0, at = from; digit < counts.length; digit++) {
        const size = counts[digit] as number;
        if (size > 1 && digit > 0) stack.push(at, at + size, depth + 1); // keys with digit 0 have ended
        counts[digit] = at;
        at += size;
      }
      distribute(offsets, from, to, digits, counts, moved);
    }
  }
}

/** The length of the common prefix of keys that agree in their first `depth` bytes. */
function commonLength(bytes: Uint8Array, offsets: Int32Array, from: number, to: number, depth: number): number {
  const first = (offsets[from] as number) + RECORD_HEADER;
  let common = keyEndAt(bytes, first - RECORD_HEADER) - first;
  for (let i = from + 1; i < to && common > depth; i++) {
    const at = (offsets[i] as number) + RECORD_HEADER;
    const end = Math.min(common, keyEndAt(bytes, at - RECORD_HEADER) - at);
    let same = depth;
    while (same < end && bytes[at + same] === bytes[first + same]) same++;
    common = same;
  }
  return common;
}

/** A digit is the key's byte at `depth` plus 1, or 0 if the key is shorter. */
function countDigits(
  bytes: Uint8Array,
  offsets: Int32Array,
  from: number,
  to: number,
  depth: number,
  digits: Uint16Array,
  counts: Int32Array,
): void {
  for (let i = from; i < to; i++) {
    const record = offsets[i] as number;
    const at = record + RECORD_HEADER + depth;
    const digit = at < keyEndAt(bytes, record) ? (bytes[at] as number) + 1 : 0;
    digits[i] = digit;
    (counts[digit] as number)++;
  }
}

function distribute(
  offsets: Int32Array,
  from: number,
  to: number,
  digits: Uint16Array,
  starts: Int32Array,
  moved: Int32Array,
): void {
  for (let i = from; i < to; i++) moved[(starts[digits[i] as number] as number)++] = offsets[i] as number;
  offsets.set(moved.subarray(from, to), from);
}

function insertionSort(bytes: Uint8Array, offsets: Int32Array, from: number, to: number, depth: number): void {
  const skipped = RECORD_HEADER + depth;
  for (let i = from + 1; i < to; i++) {
    const record = offsets[i] as number;
    const end = keyEndAt(bytes, record);
    let hole = i;
    for (; hole > from; hole--) {
      const other = offsets[hole - 1] as number;
      if (compareSlices(bytes, other + skipped, keyEndAt(bytes, other), bytes, record + skipped, end) <= 0) break;
      offsets[hole] = other;
    }
    offsets[hole] = record;
  }
}
