/**
 * Encodes sorted rows as a segment, without an object per row.
 *
 *     blocks (`block.ts`) · filter · index · u32 length of the index · u32 checksum of the index
 *     index: u32 blocks · for each block: u32 end, u32 checksum, u32 rows so far, u32 end of its separator ·
 *            separators · u53 lowest stamp · u53 highest stamp · varint obsolete rows · varint spans · spans ·
 *            in version 2: u8 2 · varint length of the filter · u32 checksum of each of its pages ·
 *                          varint continuations · for each: varint block, u53 highest stamp
 *
 * Version 1 is the format of log entries and backups. Version 2 never leaves the node that wrote it. It has a filter
 * (`key-filter.ts`), and a key whose rows exceed a block has the older ones in *continuations*: the next blocks, which
 * hold only rows of that key, and repeat the separator of the block in which it begins.
 *
 * The separator of a block is the shortest prefix of its first key that is greater than all keys before it.
 *
 * A span is a range of keys with the same first bytes, such as the rows of one table. A segment with the next rows of a
 * table and of its index has two spans. Neither overlaps the spans of the previous segment, although the segments do.
 */
import { assert } from "../../base/assert.ts";
import { ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import { SliceCopier } from "../../base/slice-copier.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { successor } from "../key-range.ts";
import { STORED_KEY_BYTES_MAX } from "../stored-keys.ts";
import { HAS_FLAGS, HAS_REPEATED_KEYS, KIND_BITS, RowKind, TRAILER_BYTES } from "./block.ts";
import { buildFilter, FILTER_PAGE_BYTES, hashKey } from "./key-filter.ts";
import type { CursorRow } from "./provisional-run.ts";

export const BLOCK_BYTES: number = 8 * 1024;
export const LOCAL_VERSION = 2;
/** The length of the key prefix that the rows of a span share: that of a SQL table or index. */
const SPAN_PREFIX_BYTES = 5;
const SQL_KEY = 0x60;
/** The same for other keys in version 2. Short tuples would get a span each, and each span is a part of a manifest. */
const TUPLE_SPAN_PREFIX_BYTES = 2;
const SPANS_MAX = 16;
/** The offsets of a row. */
const ROW_BYTES = 4;
const COPIED_BY_LOOP_MAX = 48;

export interface SegmentWriterOptions {
  readonly kernels: Pick<Kernels, "crc32">;
  /** A block ends after the key with which it reaches this size. Default: 8 KiB. */
  readonly blockBytes?: number | undefined;
  /** The expected size of the segment in bytes, to avoid copying while it grows. */
  readonly capacity?: number;
  /** Writes version 2, for committed versions that stay on this node. */
  readonly isLocal?: boolean;
}

export class SegmentWriter {
  readonly #kernels: Pick<Kernels, "crc32">;
  readonly #blockBytes: number;
  /** The finished blocks, and the values of the current one. */
  #out: Uint8Array;
  readonly #values = new SliceCopier();
  #length = 0;
  #blockStart = 0;
  /** The keys of the current block. */
  #keys: Uint8Array = new Uint8Array(1_024);
  #keysLength = 0;
  #count = 0;
  readonly #keyEnds: number[] = [];
  readonly #valueEnds: number[] = [];
  readonly #flags: number[] = [];
  readonly #stamps: number[] = [];
  #hasRepeatedKeys = false;
  /** The position of the previous row's key in `#keys`. It stays there until the next key is copied. */
  #lastStart = 0;
  #lastLength = 0;
  #lastStamp = 0;
  /** The length of the common prefix of the current and the previous key; -1 if they are equal. */
  #shared = 0;
  #prefixLength = 0;
  readonly #table = new ByteWriter();
  readonly #separators = new ByteWriter();
  readonly #spanBounds: Uint8Array[] = [];
  #rows = 0;
  #obsoleteRows = 0;
  #lowestStamp = Number.MAX_SAFE_INTEGER;
  #highestStamp = 0;
  /** The hash of each key. Undefined: version 1. */
  readonly #hashes: number[] | undefined;
  /** `bytes` before the current key's first row in this block. */
  #keyStart = 0;
  #separatorLength = 0;
  #separator: Uint8Array = new Uint8Array(64);
  #isContinuation = false;
  readonly #continuations: { readonly block: number; readonly stamp: number }[] = [];

  constructor({ kernels, blockBytes = BLOCK_BYTES, capacity = 4_096, isLocal = false }: SegmentWriterOptions) {
    this.#hashes = isLocal ? [] : undefined;
    this.#kernels = kernels;
    this.#blockBytes = blockBytes;
    this.#out = new Uint8Array(capacity);
  }

  get rows(): number {
    return this.#rows;
  }

  /** The approximate size of the segment so far. */
  get bytes(): number {
    return this.#length + this.#keysLength + ROW_BYTES * this.#count;
  }

  /**
   * Adds a row. Keys must ascend, and the stamps of one key must descend. The bytes are copied.
   * `stamp` is a safe integer that is not negative. `tag` is at most `TAG_MAX`.
   */
  add(key: Uint8Array, value: Uint8Array | undefined, kind: RowKind, stamp = 0, tag = 0): void {
    this.addKey(key, 0, key.length);
    this.addValue(value ?? EMPTY_BYTES, 0, value?.length ?? 0);
    this.endRow(kind, stamp, tag);
  }

  /** Adds a row whose key is the first `length` bytes of `key`. Version 2 has no tags. */
  addRow(key: Uint8Array, length: number, { kind, stamp, tag, bytes, start, end }: CursorRow): void {
    this.addKey(key, 0, length);
    this.addValue(bytes, start, end);
    this.endRow(kind, stamp, this.#hashes === undefined ? tag : 0);
  }

  /** Whether the last row has the key that is the first `length` bytes of `key`. That key is not less. */
  endsWith(key: Uint8Array, length: number): boolean {
    return this.#rows > 0 && this.#sharedBytes(key, 0, length) < 0;
  }

  /** Whether the first `length` bytes of `key` are greater than the last key. There must be a row. */
  endsBefore(key: Uint8Array, length: number): boolean {
    const keys = this.#keys;
    const lastStart = this.#lastStart;
    const shorter = Math.min(length, this.#lastLength);
    let i = 0;
    while (i < shorter && key[i] === keys[lastStart + i]) i++;
    return i < shorter ? (key[i] as number) > (keys[lastStart + i] as number) : length > shorter; // within both
  }

  /** Begins a row whose key is `bytes[start, end)`. Any number of `addValue` and one `endRow` follow. */
  addKey(bytes: Uint8Array, start: number, end: number): void {
    const length = end - start;
    assert(length <= STORED_KEY_BYTES_MAX, "a key within the limit");
    const shared = this.#rows === 0 ? 0 : this.#sharedBytes(bytes, start, length);
    this.#shared = shared;
    if (shared < 0) this.#repeatKey(length);
    else {
      const prefixBytes =
        this.#hashes === undefined || bytes[start] === SQL_KEY ? SPAN_PREFIX_BYTES : TUPLE_SPAN_PREFIX_BYTES;
      const isNewSpan = this.#rows === 0 || (shared < prefixBytes && this.#spanBounds.length < 2 * SPANS_MAX - 1);
      if (isNewSpan) {
        if (this.#rows > 0) this.#spanBounds.push(successor(this.lastKey()));
        this.#spanBounds.push(new Uint8Array(bytes.subarray(start, end)));
      }
      const endsBlock = isNewSpan || this.#isContinuation || this.bytes - this.#blockStart >= this.#blockBytes;
      if (this.#count > 0 && endsBlock) this.#endBlock();
      if (this.#count === 0) {
        this.#separatorLength = this.#rows === 0 ? 0 : shared + 1;
        if (shared >= this.#separator.length) this.#separator = new Uint8Array(2 * shared);
        copy(bytes, start, start + this.#separatorLength, this.#separator, 0);
        this.#prefixLength = length;
      } else if (shared < this.#prefixLength) this.#prefixLength = shared;
      this.#hashes?.push(hashKey(bytes, start, end));
      this.#keyStart = this.bytes;
    }
    const at = this.#keysLength;
    if (at + length > this.#keys.length) this.#keys = grown(this.#keys, at, at + length);
    copy(bytes, start, end, this.#keys, at);
    this.#lastStart = at;
    this.#lastLength = length;
    this.#keysLength = at + length;
  }

  #repeatKey(length: number): void {
    if (this.#hashes === undefined || this.bytes - this.#keyStart < this.#blockBytes) {
      this.#hasRepeatedKeys = true;
      return;
    }
    this.#endBlock();
    this.#isContinuation = true;
    this.#prefixLength = length;
    this.#keyStart = this.bytes;
  }

  /** Appends `bytes[start, end)` to the value of the current row. */
  addValue(bytes: Uint8Array, start: number, end: number): void {
    const at = this.#length;
    this.#reserve(end - start);
    this.#values.copy(bytes, start, end, this.#out, at);
    this.#length = at + end - start;
  }

  addByte(byte: number): void {
    this.#reserve(1);
    this.#out[this.#length++] = byte;
  }

  endRow(kind: RowKind, stamp = 0, tag = 0): void {
    const isRepeated = this.#shared < 0;
    assert(!isRepeated || stamp < this.#lastStamp, "the stamps of a key descend");
    if (isRepeated || kind !== RowKind.put) this.#obsoleteRows++;
    const row = this.#count++;
    this.#keyEnds[row] = this.#keysLength;
    this.#valueEnds[row] = this.#length - this.#blockStart;
    this.#flags[row] = kind | (tag << KIND_BITS);
    this.#stamps[row] = stamp;
    this.#lastStamp = stamp;
    this.#rows++;
  }

  /** Returns the segment, which has at least one row. The writer must not be used afterwards. */
  finish(): Uint8Array {
    assert(this.#count > 0, "a segment has a row");
    this.#spanBounds.push(successor(this.lastKey()));
    this.#endBlock();
    const index = new ByteWriter(this.#table.length + this.#separators.length + 256);
    index.u32(this.#table.length / 16).raw(this.#table.finish());
    index.raw(this.#separators.finish()).u53(this.#lowestStamp).u53(this.#highestStamp);
    index.varint(this.#obsoleteRows).varint(this.#spanBounds.length / 2);
    for (const bound of this.#spanBounds) index.bytes(bound);
    if (this.#hashes !== undefined) this.#addLocalParts(index, buildFilter(this.#hashes));
    const crc = this.#kernels.crc32(index.finish());
    const tail = index.u32(index.length).u32(crc).finish();
    this.addValue(tail, 0, tail.length);
    return this.#out.subarray(0, this.#length);
  }

  #addLocalParts(index: ByteWriter, filter: Uint8Array): void {
    this.addValue(filter, 0, filter.length);
    index.u8(LOCAL_VERSION).varint(filter.length);
    for (let at = 0; at < filter.length; at += FILTER_PAGE_BYTES)
      index.u32(this.#kernels.crc32(filter.subarray(at, at + FILTER_PAGE_BYTES)));
    index.varint(this.#continuations.length);
    for (const { block, stamp } of this.#continuations) index.varint(block).u53(stamp);
  }

  /** The length of the common prefix with the previous key; -1 if the keys are equal. */
  #sharedBytes(bytes: Uint8Array, start: number, length: number): number {
    const keys = this.#keys;
    const lastStart = this.#lastStart;
    const lastLength = this.#lastLength;
    const shorter = length < lastLength ? length : lastLength;
    let i = 0;
    while (i < shorter && bytes[start + i] === keys[lastStart + i]) i++;
    const order = i < shorter ? (bytes[start + i] as number) - (keys[lastStart + i] as number) : length - lastLength;
    assert(order >= 0, "the keys of a segment ascend");
    return order === 0 ? -1 : i;
  }

  /** A view, valid until the next row is added. */
  lastKey(): Uint8Array {
    return this.#keys.subarray(this.#lastStart, this.#lastStart + this.#lastLength);
  }

  #endBlock(): void {
    const [count, start, prefixLength] = [this.#count, this.#blockStart, this.#prefixLength];
    const [keys, keyEnds, valueEnds, flags, stamps] = [
      this.#keys,
      this.#keyEnds,
      this.#valueEnds,
      this.#flags,
      this.#stamps,
    ];
    let lowest = Number.MAX_SAFE_INTEGER;
    let highest = 0;
    let hasFlags = false;
    for (let i = 0; i < count; i++) {
      const stamp = stamps[i] as number; // below `count`; also below
      if (stamp < lowest) lowest = stamp;
      if (stamp > highest) highest = stamp;
      if (flags[i] !== flags[0]) hasFlags = true;
    }
    let stampBytes = 0;
    while (highest - lowest >= 0x100 ** stampBytes) stampBytes++;
    this.#reserve(this.#keysLength + (9 + stampBytes) * count + 4 + TRAILER_BYTES);
    const out = this.#out;
    let at = this.#length;
    for (let i = 0, from = 0; i < count; i++) {
      const end = keyEnds[i] as number;
      copy(keys, from + prefixLength, end, out, at);
      at += end - from - prefixLength;
      keyEnds[i] = at - start;
      from = end;
    }
    const offsetBytes = at - start > 0xffff ? 4 : 2;
    if (hasFlags) for (let i = 0; i < count; i++) out[at++] = flags[i] as number;
    if (stampBytes > 0) for (let i = 0; i < count; i++) at = put(out, at, (stamps[i] as number) - lowest, stampBytes);
    at = putOffset(out, at, 0, offsetBytes);
    for (let i = 0; i < count; i++) at = putOffset(out, at, valueEnds[i] as number, offsetBytes);
    for (let i = 0; i < count; i++) at = putOffset(out, at, keyEnds[i] as number, offsetBytes);
    copy(keys, 0, prefixLength, out, at);
    at = put(out, put(out, put(out, at + prefixLength, lowest, 8), count, 4), prefixLength, 2);
    out[at++] = stampBytes;
    out[at++] = offsetBytes;
    out[at++] = flags[0] as number;
    out[at++] = (hasFlags ? HAS_FLAGS : 0) | (this.#hasRepeatedKeys ? HAS_REPEATED_KEYS : 0);
    const crc = this.#kernels.crc32(out.subarray(start, at));
    if (this.#isContinuation) this.#continuations.push({ block: this.#table.length / 16, stamp: highest });
    this.#isContinuation = false;
    this.#separators.raw(this.#separator.subarray(0, this.#separatorLength));
    this.#table.u32(at).u32(crc).u32(this.#rows).u32(this.#separators.length);
    this.#lowestStamp = Math.min(this.#lowestStamp, lowest);
    this.#highestStamp = Math.max(this.#highestStamp, highest);
    this.#length = at;
    this.#blockStart = at;
    this.#keysLength = 0;
    this.#count = 0;
    this.#hasRepeatedKeys = false;
  }

  #reserve(size: number): void {
    const length = this.#length;
    if (length + size > this.#out.length) this.#out = grown(this.#out, length, length + size);
  }
}

function grown(bytes: Uint8Array, used: number, needed: number): Uint8Array {
  const larger = new Uint8Array(Math.max(needed + 1_024, 2 * bytes.length));
  larger.set(bytes.subarray(0, used));
  return larger;
}

/** Copies `from[start, end)`. A loop is faster for a few bytes, because it creates no view. */
export function copy(from: Uint8Array, start: number, end: number, to: Uint8Array, at: number): void {
  if (end - start > COPIED_BY_LOOP_MAX) to.set(from.subarray(start, end), at);
  else for (let i = start, j = at; i < end; i++, j++) to[j] = from[i] as number; // below `end`
}

/** Writes a little-endian integer, and returns the position after it. */
function put(out: Uint8Array, at: number, value: number, width: number): number {
  for (let i = 0, rest = value >>> 0; i < width; i++, rest >>>= 8) {
    if (i === 4) rest = Math.floor(value / 0x1_0000_0000);
    out[at + i] = rest;
  }
  return at + width;
}

function putOffset(out: Uint8Array, at: number, value: number, width: number): number {
  if (width === 4) return put(out, at, value, 4);
  out[at] = value;
  out[at + 1] = value >>> 8;
  return at + 2;
}
