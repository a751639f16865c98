/**
 * A block: a few thousand bytes of sorted rows, the unit in which a segment is read and verified.
 *
 *     values · key suffixes · flags · stamps · offsets · key prefix · trailer
 *     trailer: u53 lowest stamp, u32 rows, u16 prefix length, u8 stamp width, u8 offset width, u8 flags, u8 properties
 *
 * There are 2 × rows + 1 offsets: the bounds of the values, and then those of the key suffixes. A stamp is stored as
 * its distance from the lowest one. Flags and stamps take no space if all rows have the same. Integers are
 * little-endian. The rows of a key are in descending order of their stamps, and in one block or its continuations.
 * Source  Chang et al. 2006 (Bigtable), section 4; attributes stored together within a page: Ailamaki et al. 2001.
 */
import { ByteReader } from "../../base/bytes.ts";

/** A put has a value. A lock has no effect on the versions of its key. */
export const RowKind = { put: 0, delete: 1, lock: 2 } as const;
export type RowKind = (typeof RowKind)[keyof typeof RowKind];

/** The flags of a row are its kind, and above it a tag of six bits that only the transaction layer interprets. */
export const KIND_BITS = 2;
export const KIND_MASK = 3;
export const TAG_MAX = 63;

export const TRAILER_BYTES = 18;
/** Properties of a block. */
export const HAS_FLAGS = 1;
export const HAS_REPEATED_KEYS = 2;

export class Block {
  readonly bytes: Uint8Array;
  readonly count: number;
  /** All keys begin with it. */
  readonly prefixAt: number;
  readonly prefixLength: number;
  readonly hasRepeatedKeys: boolean;
  /** The flags of all rows; -1 if they differ. */
  readonly commonFlags: number;
  readonly #lowestStamp: number;
  readonly #stampBytes: number;
  readonly #isWide: boolean;
  readonly #flagsAt: number;
  readonly #stampsAt: number;
  readonly #offsetsAt: number;

  /** `bytes` must have passed their checksum. */
  constructor(bytes: Uint8Array) {
    const trailerAt = bytes.length - TRAILER_BYTES;
    const trailer = new ByteReader(bytes, trailerAt);
    this.bytes = bytes;
    this.#lowestStamp = trailer.u53();
    const count = trailer.u32();
    const prefixAt = trailerAt - trailer.u16();
    this.#stampBytes = trailer.u8();
    const offsetBytes = trailer.u8();
    const flags = trailer.u8();
    const properties = trailer.u8();
    this.count = count;
    this.prefixAt = prefixAt;
    this.prefixLength = trailerAt - prefixAt;
    this.hasRepeatedKeys = (properties & HAS_REPEATED_KEYS) !== 0;
    this.commonFlags = (properties & HAS_FLAGS) === 0 ? flags : -1;
    this.#isWide = offsetBytes === 4;
    this.#offsetsAt = prefixAt - (2 * count + 1) * offsetBytes;
    this.#stampsAt = this.#offsetsAt - count * this.#stampBytes;
    this.#flagsAt = this.#stampsAt - count;
  }

  get prefix(): Uint8Array {
    return this.bytes.subarray(this.prefixAt, this.prefixAt + this.prefixLength);
  }

  /** The value of row i is at [offset(i), offset(i + 1)). Its key suffix is found likewise, at `count` + i. */
  offset(index: number): number {
    const { bytes } = this;
    const at = this.#offsetsAt + (this.#isWide ? index << 2 : index << 1);
    const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8); // within the block; also below
    return this.#isWide ? low | ((bytes[at + 2] as number) << 16) | ((bytes[at + 3] as number) << 24) : low;
  }

  /** Copies the offsets from `first` to `last`, both inclusive, to the beginning of `out`. */
  copyOffsets(first: number, last: number, out: Int32Array): void {
    if (this.#isWide) {
      for (let i = first; i <= last; i++) out[i - first] = this.offset(i);
      return;
    }
    const { bytes } = this;
    for (let i = 0, at = this.#offsetsAt + 2 * first; i <= last - first; i++, at += 2)
      out[i] = (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
  }

  flags(row: number): number {
    return this.commonFlags >= 0 ? this.commonFlags : (this.bytes[this.#flagsAt + row] as number);
  }

  stamp(row: number): number {
    const { bytes } = this;
    const width = this.#stampBytes;
    const at = this.#stampsAt + row * width;
    let distance = 0;
    for (let i = width - 1; i >= 0; i--) distance = distance * 0x100 + (bytes[at + i] as number);
    return this.#lowestStamp + distance;
  }

  /** The first row whose key is not less than the first `length` bytes of `key`; `count` if there is none. */
  lowerBound(key: Uint8Array, length: number = key.length): number {
    const order = this.#comparePrefix(key, length);
    if (order !== 0) return order > 0 ? 0 : this.count;
    let low = 0;
    for (let high = this.count; low < high;) {
      const middle = (low + high) >>> 1;
      if (this.#compareSuffix(middle, key, length) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Compares the key of `row` with the first `length` bytes of `key`. */
  compareKey(row: number, key: Uint8Array, length: number = key.length): number {
    const order = this.#comparePrefix(key, length);
    return order === 0 ? this.#compareSuffix(row, key, length) : order;
  }

  /** The last row with the key of `row`, or with a `step` of -1 the first. A hot key has hundreds. */
  edgeOfKey(row: number, step: 1 | -1): number {
    const start = this.offset(this.count + row);
    const length = this.offset(this.count + row + 1) - start;
    let edge = row;
    for (let stride = 1, isGrowing = true; stride > 0; stride = isGrowing ? stride << 1 : stride >> 1) {
      const next = edge + step * stride;
      if (next >= 0 && next < this.count && this.#hasSuffix(next, start, length)) edge = next;
      else isGrowing = false;
    }
    return edge;
  }

  /** The first of the rows [first, end) of one key whose stamp is at most `stamp`; `end` if there is none. */
  firstUpTo(first: number, end: number, stamp: number): number {
    if (this.stamp(first) <= stamp) return first;
    let low = first + 1;
    for (let high = end; low < high;) {
      const middle = (low + high) >>> 1;
      if (this.stamp(middle) > stamp) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Whether the key suffix of `row` equals the `length` bytes at `start`. Neighbors usually differ in the last one. */
  #hasSuffix(row: number, start: number, length: number): boolean {
    const { bytes, count } = this;
    const from = this.offset(count + row + 1) - length;
    for (let i = length - 1; i >= 0; i--) if (bytes[start + i] !== bytes[from + i]) return false;
    return this.offset(count + row) === from;
  }

  /** 0: `key` begins with the prefix. */
  #comparePrefix(key: Uint8Array, length: number): number {
    const { bytes, prefixAt, prefixLength } = this;
    for (let i = 0; i < prefixLength; i++) {
      if (i === length) return 1;
      const difference = (bytes[prefixAt + i] as number) - (key[i] as number);
      if (difference !== 0) return difference;
    }
    return 0;
  }

  #compareSuffix(row: number, key: Uint8Array, length: number): number {
    const { bytes, count } = this;
    const end = this.offset(count + row + 1);
    let at = this.offset(count + row);
    let i = this.prefixLength;
    for (; at < end && i < length; at++, i++) {
      const difference = (bytes[at] as number) - (key[i] as number);
      if (difference !== 0) return difference;
    }
    return end - at - (length - i);
  }
}
