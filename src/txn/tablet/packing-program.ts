/**
 * The row program that returns all rows in one value, for DDL that reads a whole table. It copies the rows of a block
 * together. Its one result row has an empty key, unlike stored rows, and its value has these parts for each batch:
 *
 *     rows · length of the key prefix · length of the data · for each row: key start, key end, value start, value end ·
 *     key prefix · data
 *
 * All numbers are little-endian u32. The bounds of a row are offsets in the data.
 * Source  blocks of rows with an array of offsets: Gray & Reuter 1993, chapter 14.
 */
import { EMPTY_BYTES, utf8 } from "../../base/bytes.ts";
import { freeMemory, isExclusive, markExclusive } from "../../base/exclusive-memory.ts";
import { viewOf } from "../../base/slice-copier.ts";
import type { RowBatch } from "../../keyspace/runs/row-batch.ts";
import { copy } from "../../keyspace/runs/segment-writer.ts";
import type { Row } from "../transaction-service.ts";
import type { ProgramRun } from "./row-programs.ts";
import { VALUE_OFFSET } from "./stored-value.ts";

/** Not a valid `RowProgram`, so a node that does not know this program rejects it. */
export const PACKING_PROGRAM: Uint8Array = utf8("pack batches");
/** row-program/bounded: the bytes of a response, for each row of its limit. */
const BYTES_PER_ROW = 512;
const HEADER_BYTES = 12;
const BOUNDS_BYTES = 16;

// The four arrays of a batch have an element for each of its rows.

export class PackingRun implements ProgramRun {
  readonly #bytesMax: number;
  #out: Uint8Array = EMPTY_BYTES;
  #length = 0;

  constructor(limit: number) {
    this.#bytesMax = BYTES_PER_ROW * Math.min(limit, 2_048);
  }

  get isFull(): boolean {
    return this.#length >= this.#bytesMax;
  }

  add(batch: RowBatch, from: number, to: number): number {
    const { bytes, keyPrefix, keyStarts, keyEnds, valueStarts, valueEnds, isInPlace } = batch;
    const firstKey = keyStarts[from] as number;
    const firstValue = valueStarts[from] as number;
    let end = to;
    while (end > from + 1 && (valueStarts[end - 1] as number) - firstValue > this.#bytesMax - this.#length) end--;
    // A block has its keys after its values. In a batch of copied rows they alternate.
    const keys = bytes.subarray(firstKey, isInPlace ? keyEnds[end - 1] : firstValue);
    const values = bytes.subarray(firstValue, valueEnds[end - 1]);
    const prefixAt = this.#length + HEADER_BYTES + BOUNDS_BYTES * (end - from);
    const dataAt = prefixAt + keyPrefix.length;
    const out = this.#reserve(dataAt + keys.length + values.length);
    const view = viewOf(out);
    view.setUint32(this.#length, end - from, true);
    view.setUint32(this.#length + 4, keyPrefix.length, true);
    view.setUint32(this.#length + 8, keys.length + values.length, true);
    const valueShift = keys.length - firstValue;
    for (let i = from, at = this.#length + HEADER_BYTES; i < end; i++, at += BOUNDS_BYTES) {
      view.setInt32(at, (keyStarts[i] as number) - firstKey, true);
      view.setInt32(at + 4, (keyEnds[i] as number) - firstKey, true);
      view.setInt32(at + 8, (valueStarts[i] as number) + valueShift + VALUE_OFFSET, true);
      view.setInt32(at + 12, (valueEnds[i] as number) + valueShift, true);
    }
    out.set(keyPrefix, prefixAt);
    out.set(keys, dataAt);
    out.set(values, dataAt + keys.length);
    this.#length = dataAt + keys.length + values.length;
    return end;
  }

  #reserve(length: number): Uint8Array {
    if (length <= this.#out.length) return this.#out;
    // A small table has one batch.
    const larger = new Uint8Array(
      this.#length === 0 ? length : Math.max(length, this.#bytesMax) + (this.#bytesMax >> 3),
    );
    larger.set(this.#out.subarray(0, this.#length));
    return (this.#out = larger);
  }

  finish(): readonly Row[] {
    if (this.#length === 0) return [];
    markExclusive(this.#out);
    return [[EMPTY_BYTES, this.#out.subarray(0, this.#length)]];
  }
}

/** A cursor over a page of such a scan, whether or not the program ran. It creates no object for a row. */
export class PackedPage {
  /** False after the last row. Otherwise the value of the current row is `bytes[start, end)`. */
  isValid = true;
  bytes: Uint8Array = EMPTY_BYTES;
  start = 0;
  end = 0;
  /** The length of the key that `key` has returned. */
  keyLength = 0;
  readonly #page: readonly Row[];
  /** Undefined: the program did not run. */
  readonly #view: DataView | undefined;
  #key: Uint8Array = new Uint8Array(64);
  /** The number of the current row, or the offset of its bounds. */
  #position = -1;
  #prefixAt = 0;
  #dataAt = 0;
  #nextBatchAt = 0;
  #hasLent = false;

  constructor(page: readonly Row[]) {
    const [key, packed] = page[0] ?? [];
    this.#page = page;
    if (key?.length === 0 && packed !== undefined) [this.bytes, this.#view] = [packed, viewOf(packed)];
    this.next();
  }

  next(): void {
    const view = this.#view;
    if (view === undefined) return this.#nextPlain();
    let at = this.#position + BOUNDS_BYTES;
    if (at >= this.#prefixAt) {
      const batchAt = this.#nextBatchAt;
      if (batchAt === view.byteLength) return void (this.isValid = false);
      at = batchAt + HEADER_BYTES;
      this.#prefixAt = at + BOUNDS_BYTES * view.getInt32(batchAt, true);
      this.#dataAt = this.#prefixAt + view.getInt32(batchAt + 4, true);
      this.#nextBatchAt = this.#dataAt + view.getInt32(batchAt + 8, true);
    }
    this.#position = at;
    this.start = this.#dataAt + view.getInt32(at + 8, true);
    this.end = this.#dataAt + view.getInt32(at + 12, true);
  }

  #nextPlain(): void {
    const value = this.#page[++this.#position]?.[1];
    this.isValid = value !== undefined;
    this.bytes = value ?? EMPTY_BYTES;
    this.end = this.bytes.length;
  }

  /** The number of rows in the page. */
  get count(): number {
    const view = this.#view;
    if (view === undefined) return this.#page.length;
    let count = 0;
    for (let at = 0; at < view.byteLength;) {
      const rows = view.getInt32(at, true);
      count += rows;
      at += HEADER_BYTES + BOUNDS_BYTES * rows + view.getInt32(at + 4, true) + view.getInt32(at + 8, true);
    }
    return count;
  }

  /** The current key is the first `keyLength` bytes of the result, until the next call. */
  key(): Uint8Array {
    const view = this.#view;
    if (view === undefined) {
      const key = this.#page[this.#position]?.[0] ?? EMPTY_BYTES;
      this.keyLength = key.length;
      return key;
    }
    const dataAt = this.#dataAt;
    const prefixLength = dataAt - this.#prefixAt;
    const from = dataAt + view.getInt32(this.#position, true);
    const to = dataAt + view.getInt32(this.#position + 4, true);
    this.keyLength = prefixLength + to - from;
    if (this.keyLength > this.#key.length) this.#key = new Uint8Array(2 * this.keyLength);
    copy(this.bytes, this.#prefixAt, dataAt, this.#key, 0);
    copy(this.bytes, from, to, this.#key, prefixLength);
    return this.#key;
  }

  /** Returns up to `count` rows from the current one on, and moves past them. They stay valid. */
  take(count: number): readonly Row[] {
    const rows: Row[] = [];
    this.#hasLent = true;
    for (; this.isValid && rows.length < count; this.next())
      rows.push([this.key().slice(0, this.keyLength), this.bytes.subarray(this.start, this.end)]);
    return rows;
  }

  /** Frees the page if nothing else uses it. Left to V8, the pages of a large table would cause full collections. */
  close(): void {
    if (this.#view !== undefined && !this.#hasLent && isExclusive(this.bytes)) freeMemory(this.bytes);
  }
}
