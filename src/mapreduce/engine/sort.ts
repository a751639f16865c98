/**
 * Sorts records by partition and key without moving them: only their indexes move.
 *
 * The first four bytes of a key are sorted as a number, eleven bits at a time (LSD radix sort). Keys that are still
 * equal are sorted by their next four bytes, and so on. This is multikey quicksort with a radix sort for each step.
 * Source  Bentley & Sedgewick 1997 (sorting strings by their next characters); Seward 1954 (radix sort).
 *
 * shuffle/stable-sort. The order is by partition, then by key bytes. Equal keys stay in arrival order.
 */
import { commonLength, compareViews, prefixAt, viewOf } from "./arena.ts";

/** The positions of a record's columns in its four cells. They are adjacent, so a lookup costs one cache miss. */
export const KEY_AT = 0;
export const KEY_LENGTH = 1;
/** The end of the value, which follows the key. */
export const END = 2;
export const PARTITION = 3;

const DIGIT_BITS = 11;
const DIGITS = 1 << DIGIT_BITS;
/** Shorter ranges are sorted by comparing whole keys. */
const SHORT = 24;
/** Smaller ranges use the native sort, because a radix pass costs more. */
const NATIVE_SORT_MAX = 1_024;

const ALL_EQUAL = -1;

export interface SortedColumns {
  readonly cells: Uint32Array;
  /** The first four bytes of each key, saved while the key was in the CPU cache. */
  readonly prefixes: Uint32Array;
  readonly count: number;
}

/** Returns the indexes of the records, in sorted order. */
export function sortRecords(bytes: Uint8Array, columns: SortedColumns, partitionCount: number): Uint32Array {
  const { cells, count } = columns;
  const [order, prefix] = [new Uint32Array(count), new Uint32Array(count)];
  // First by partition, with one counting pass, and then each partition separately.
  const offsets = new Uint32Array(partitionCount);
  countPartitions(cells, count, offsets);
  toStarts(offsets, 0);
  scatter(columns, offsets, order, prefix);
  const sorter = new Sorter(bytes, cells, order, prefix);
  for (const [p, end] of offsets.entries()) sorter.sortPartition(offsets[p - 1] ?? 0, end);
  return order;
}

// One function per long loop: Node.js compiles a function during its first loop, and again for each further one.

function countPartitions(cells: Uint32Array, count: number, counts: Uint32Array): void {
  for (let i = 0; i < count; i++) (counts[cells[i * 4 + PARTITION] as number] as number) += 1;
}

/** Converts each count to the start offset of its records. */
export function toStarts(counts: Uint32Array | Int32Array, first: number): void {
  for (let i = 0, at = first; i < counts.length; i++) {
    const count = counts[i] as number;
    counts[i] = at;
    at += count;
  }
}

/** Afterwards `offsets` has the end of each partition. */
function scatter(
  { cells, prefixes, count }: SortedColumns,
  offsets: Uint32Array,
  order: Uint32Array,
  prefix: Uint32Array,
): void {
  for (let i = 0; i < count; i++) {
    const target = (offsets[cells[i * 4 + PARTITION] as number] as number)++;
    order[target] = i;
    prefix[target] = prefixes[i] as number;
  }
}

function countDigits(prefix: Uint32Array, from: number, to: number, shift: number, counts: Uint32Array): void {
  for (let i = from; i < to; i++) (counts[((prefix[i] as number) >>> shift) & (DIGITS - 1)] as number) += 1;
}

/** Record indexes with their current four key bytes. The bytes move along, because a lookup would miss the cache. */
interface Lane {
  readonly order: Uint32Array;
  readonly prefix: Uint32Array;
}

function moveByDigit(source: Lane, target: Lane, from: number, to: number, shift: number, offsets: Uint32Array): void {
  const { order, prefix } = source;
  const { order: orderTarget, prefix: prefixTarget } = target;
  for (let i = from; i < to; i++) {
    const value = prefix[i] as number;
    const position = (offsets[(value >>> shift) & (DIGITS - 1)] as number)++;
    prefixTarget[position] = value;
    orderTarget[position] = order[i] as number;
  }
}

/** Fills the lane with the start and the length of each key. */
function gatherKeys(cells: Uint32Array, order: Uint32Array, from: number, to: number, target: Lane): void {
  const { order: starts, prefix: lengths } = target;
  for (let i = from; i < to; i++) {
    const cell = (order[i] as number) * 4;
    starts[i] = cells[cell + KEY_AT] as number;
    lengths[i] = cells[cell + KEY_LENGTH] as number;
  }
}

/** The word is meaningless for a key that ends before it does. */
function gatherWords(
  view: DataView,
  starts: Uint32Array,
  from: number,
  to: number,
  depth: number,
  words: Uint32Array,
): void {
  const last = view.byteLength - 4;
  if (last >= 0)
    for (let i = from; i < to; i++) words[i] = view.getUint32(Math.min(last, (starts[i] as number) + depth));
}

/** All indexes are in range: they come from `order`, and loops go over what their caller has counted. */
class Sorter {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #cells: Uint32Array;
  readonly #order: Uint32Array;
  readonly #prefix: Uint32Array;
  readonly #scratch: Lane;
  readonly #counts = new Uint32Array(DIGITS);
  readonly #packed = new Float64Array(NATIVE_SORT_MAX);

  constructor(bytes: Uint8Array, cells: Uint32Array, order: Uint32Array, prefix: Uint32Array) {
    this.#bytes = bytes;
    this.#view = viewOf(bytes);
    this.#cells = cells;
    this.#order = order;
    this.#prefix = prefix;
    this.#scratch = { order: new Uint32Array(order.length), prefix: new Uint32Array(order.length) };
  }

  /** Expects the prefixes to be loaded already. */
  sortPartition(from: number, to: number): void {
    this.#radix(from, to);
    this.sort(...this.#ranges(from, to, 0), 4);
  }

  /** Sorts `order[from, to)`, whose keys are equal in their first `depth` bytes. */
  sort(from: number, to: number, depth: number): void {
    // Loop instead of recursing for the longest range: long keys with a common prefix must not overflow the stack.
    for (; to - from > SHORT; depth += 4) {
      const common = this.#commonPrefix(from, to, depth);
      if (common === ALL_EQUAL) return; // shuffle/stable-sort: they are in arrival order
      depth = common;
      const { isSorted, isEqual, longest } = this.#load(from, to, depth);
      if (!isSorted) this.#radix(from, to);
      if (longest <= depth) return this.#insert(from, to, depth); // they differ in trailing zeros at most
      if (isEqual) continue;
      [from, to] = this.#ranges(from, to, depth);
    }
    this.#insert(from, to, depth);
  }

  /** Skips what all keys share, such as a directory, in one pass. It stops early if there is little to gain. */
  #commonPrefix(from: number, to: number, depth: number): number {
    const [view, cells, order] = [this.#view, this.#cells, this.#order];
    const first = (order[from] as number) * 4;
    const firstAt = cells[first + KEY_AT] as number;
    const firstLength = cells[first + KEY_LENGTH] as number;
    let common = Math.max(0, firstLength - depth);
    let isEqual = true;
    for (let i = from + 1; i < to; i++) {
      const cell = (order[i] as number) * 4;
      const length = cells[cell + KEY_LENGTH] as number;
      const most = Math.max(0, Math.min(common, length - depth));
      const same = commonLength(view, firstAt + depth, view, (cells[cell + KEY_AT] as number) + depth, most);
      isEqual &&= same === common && length === firstLength;
      common = same;
      if (!isEqual && common < 4) return depth;
    }
    return isEqual ? ALL_EQUAL : depth + common;
  }

  /**
   * Sorts each range of equal prefixes further, but returns the longest, so a recursion has at most half the records.
   */
  #ranges(from: number, to: number, depth: number): readonly [from: number, to: number] {
    const prefixes = this.#prefix;
    let longestFrom = from;
    let longestTo = from;
    let start = from;
    while (start < to) {
      const prefix = prefixes[start];
      let end = start + 1;
      while (end < to && prefixes[end] === prefix) end++;
      // The prefixes of a range are overwritten when it is sorted, and are not needed any more.
      if (end - start > longestTo - longestFrom) {
        if (longestTo - longestFrom > 1) this.sort(longestFrom, longestTo, depth + 4);
        longestFrom = start;
        longestTo = end;
      } else if (end - start > 1) this.sort(start, end, depth + 4);
      start = end;
    }
    return [longestFrom, longestTo];
  }

  #load(
    from: number,
    to: number,
    depth: number,
  ): { readonly isSorted: boolean; readonly isEqual: boolean; readonly longest: number } {
    // Each record costs two cache misses. Loops without unpredictable branches let the CPU wait for many at a time.
    const { order: starts, prefix: lengths } = this.#scratch;
    const prefixes = this.#prefix;
    gatherKeys(this.#cells, this.#order, from, to, this.#scratch);
    gatherWords(this.#view, starts, from, to, depth, prefixes);
    let isSorted = true;
    let isEqual = true;
    let longest = 0;
    let before = -1;
    for (let i = from; i < to; i++) {
      const at = starts[i] as number;
      const length = lengths[i] as number;
      if (length < depth + 4) prefixes[i] = prefixAt(this.#bytes, at + depth, at + length);
      const prefix = prefixes[i] as number;
      if (length > longest) longest = length;
      if (before !== -1 && prefix !== before) isEqual = false;
      if (prefix < before) isSorted = false;
      before = prefix;
    }
    return { isSorted, isEqual, longest };
  }

  /** The native sort, with positions in the low bits: each radix pass costs as much as a thousand records. */
  #sortNative(from: number, to: number): void {
    const sortKeys = this.#packed.subarray(0, to - from);
    const order = this.#order;
    const prefix = this.#prefix;
    const scratch = this.#scratch.order;
    for (let i = from; i < to; i++) {
      sortKeys[i - from] = (prefix[i] as number) * NATIVE_SORT_MAX + i - from; // 42 bits: exact
      scratch[i] = order[i] as number;
    }
    sortKeys.sort();
    for (let i = from; i < to; i++) {
      const packed = sortKeys[i - from] as number;
      const value = Math.floor(packed / NATIVE_SORT_MAX);
      prefix[i] = value;
      order[i] = scratch[from + packed - value * NATIVE_SORT_MAX] as number;
    }
  }

  #radix(from: number, to: number): void {
    if (to - from <= NATIVE_SORT_MAX) return this.#sortNative(from, to);
    const counts = this.#counts;
    let source: Lane = { order: this.#order, prefix: this.#prefix };
    let target = this.#scratch;
    for (let shift = 0; shift < 32; shift += DIGIT_BITS) {
      countDigits(source.prefix, from, to, shift, counts.fill(0));
      // All have the same digit
      if (counts[((source.prefix[from] as number) >>> shift) & (DIGITS - 1)] === to - from) continue;
      toStarts(counts, from);
      moveByDigit(source, target, from, to, shift, counts);
      [source, target] = [target, source];
    }
    const { order, prefix } = source;
    if (order === this.#order) return;
    this.#order.set(order.subarray(from, to), from);
    this.#prefix.set(prefix.subarray(from, to), from);
  }

  #insert(from: number, to: number, depth: number): void {
    const order = this.#order;
    if (to - from > SHORT) {
      // A million equal keys are in order already, and a comparison sort would not notice.
      let i = from + 1;
      while (i < to && this.#compare(order[i - 1] as number, order[i] as number, depth) < 0) i++;
      if (i === to) return;
      order.subarray(from, to).sort((a, b) => this.#compare(a, b, depth));
      return;
    }
    for (let i = from + 1; i < to; i++) {
      const record = order[i] as number;
      let hole = i;
      for (; hole > from && this.#compare(order[hole - 1] as number, record, depth) > 0; hole--) {
        order[hole] = order[hole - 1] as number;
      }
      order[hole] = record;
    }
  }

  /** The keys are equal in their first `depth` bytes, if they are padded with zeros. */
  #compare(a: number, b: number, depth: number): number {
    const view = this.#view;
    const cells = this.#cells;
    const aAt = cells[a * 4 + KEY_AT] as number;
    const bAt = cells[b * 4 + KEY_AT] as number;
    const aEnd = aAt + (cells[a * 4 + KEY_LENGTH] as number);
    const bEnd = bAt + (cells[b * 4 + KEY_LENGTH] as number);
    const known = Math.min(depth, aEnd - aAt, bEnd - bAt);
    const keys = compareViews(view, aAt + known, aEnd, view, bAt + known, bEnd);
    return keys !== 0 ? keys : a - b;
  }
}
