/**
 * Builds columns. Each value is preceded by its length, so the bytes alone can be sent to another node.
 *
 *     0: NULL      1 to 254: length + 1, then the value      255: four bytes of length, then the value
 */
import { ByteWriter, EMPTY_BYTES } from "../../../base/bytes.ts";
import type { SqlType, SqlTypes } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { writeStored } from "../../values/stored-value.ts";
import {
  type Column,
  columnAt,
  columnOf,
  NO_INTEGERS,
  nullColumn,
  type TypedBatch,
  type Values,
} from "./typed-batch.ts";

export const LONG_VALUE = 255;
const PREFIX_BYTES_MAX = 5;
/** Shorter values are copied with a loop, which is faster than creating a view. */
const COPIED_BY_LOOP_MAX = 48;
const SCRATCH_BYTES_MAX = 2 ** 20;

let scratch = new ByteWriter(256);
const floatView = new DataView(new ArrayBuffer(8));
const floatBytes = new Uint8Array(floatView.buffer);

export class ColumnWriter implements Values {
  bytes: Uint8Array = EMPTY_BYTES;
  spans: Int32Array = NO_INTEGERS;
  longest = 0;
  /** The number of values, and of used bytes. */
  count = 0;
  size = 0;

  get allocatedBytes(): number {
    return this.bytes.length + this.spans.byteLength;
  }

  clear(): void {
    this.count = 0;
    this.size = 0;
    this.longest = 0;
  }

  addNull(): void {
    this.#reserve(0);
    this.bytes[this.size++] = 0;
    this.spans[2 * this.count] = -1;
    this.spans[2 * this.count++ + 1] = -1;
  }

  addBoolean(value: boolean): void {
    const at = this.#begin(1);
    this.bytes[at] = value ? 1 : 0;
  }

  /** A safe integer of a type whose representation is `bigint`, or one that fits in 32 bits. */
  addInteger(value: number): void {
    const length = lengthOf(value);
    const at = this.#begin(length);
    putInteger(this.bytes, at, value, length);
  }

  addNumeric(coefficient: number, scale: number): void {
    const length = lengthOf(coefficient);
    const at = this.#begin(2 + length);
    putInteger(this.bytes, at, scale, 2);
    putInteger(this.bytes, at + 2, coefficient, length);
  }

  addFloat(value: number): void {
    floatView.setFloat64(0, value, true);
    this.addBytes(floatBytes, 0, 8);
  }

  addBytes(source: Uint8Array, start: number, end: number): void {
    const at = this.#begin(end - start);
    copy(source, start, end, this.bytes, at);
  }

  addValue(value: SqlValue, type: SqlType, types: SqlTypes): void {
    if (value === null) return this.addNull();
    const out = scratch.clear();
    writeStored(out, value, type, types);
    if (out.length > SCRATCH_BYTES_MAX) scratch = new ByteWriter(256);
    const at = this.#begin(out.length);
    out.copyTo(this.bytes, at);
  }

  /** Appends the values of the rows from `from` to before `to`. */
  addRows({ bytes, spans, rows }: Column, from: number, to: number): void {
    for (let i = from; i < to; i++) {
      const at = 2 * (rows[i] as number); // in bounds, here and below
      const start = spans[at] as number;
      if (start < 0) this.addNull();
      else this.addBytes(bytes, start, spans[at + 1] as number);
    }
  }

  /** Appends a value without its content, and returns where that belongs. May replace `bytes`. */
  #begin(length: number): number {
    this.#reserve(length);
    const { bytes, spans } = this;
    let at = this.size;
    if (length < LONG_VALUE - 1) bytes[at++] = length + 1;
    else {
      bytes[at] = LONG_VALUE;
      putInteger(bytes, at + 1, length, 4);
      at += PREFIX_BYTES_MAX;
    }
    spans[2 * this.count] = at;
    spans[2 * this.count++ + 1] = at + length;
    this.size = at + length;
    if (length > this.longest) this.longest = length;
    return at;
  }

  #reserve(length: number): void {
    if (this.size + length + PREFIX_BYTES_MAX > this.bytes.length || 2 * this.count === this.spans.length)
      this.#grow(this.size + length + PREFIX_BYTES_MAX);
  }

  #grow(size: number): void {
    const { bytes, spans } = this;
    if (size > bytes.length) {
      this.bytes = new Uint8Array(Math.max(64, size, 2 * bytes.length));
      this.bytes.set(bytes);
    }
    if (2 * this.count === spans.length) {
      this.spans = new Int32Array(Math.max(16, 2 * spans.length));
      this.spans.set(spans);
    }
  }
}

/** As `writeStored` encodes integers. */
const lengthOf = (value: number): number =>
  value >= -0x80 && value < 0x80 ? 1 : value >= -0x8000 && value < 0x8000 ? 2 : (value | 0) === value ? 4 : 8;

function putInteger(bytes: Uint8Array, at: number, value: number, length: number): void {
  const low = value | 0;
  bytes[at] = low;
  if (length === 1) return;
  bytes[at + 1] = low >> 8;
  if (length === 2) return;
  bytes[at + 2] = low >> 16;
  bytes[at + 3] = low >> 24;
  if (length === 8) putInteger(bytes, at + 4, Math.floor(value / 2 ** 32), 4);
}

function copy(source: Uint8Array, start: number, end: number, target: Uint8Array, at: number): void {
  if (end - start > COPIED_BY_LOOP_MAX) target.set(source.subarray(start, end), at);
  else for (let from = start, to = at; from < end;) target[to++] = source[from++] as number;
}

/** Copies of rows, with only some of their columns. */
export class ColumnStore {
  /** One for each column; undefined for those that are not kept. */
  readonly writers: readonly (ColumnWriter | undefined)[];
  count = 0;

  constructor(width: number, kept: Iterable<number>) {
    const positions = new Set(kept);
    this.writers = Array.from({ length: width }, (_, at) => (positions.has(at) ? new ColumnWriter() : undefined));
  }

  get size(): number {
    return this.writers.reduce((sum, writer) => sum + (writer?.size ?? 0), 0);
  }

  get allocatedBytes(): number {
    return this.writers.reduce((sum, writer) => sum + (writer?.allocatedBytes ?? 0), 0);
  }

  add(batch: TypedBatch, from = 0, to: number = batch.length): void {
    const { writers } = this;
    for (let at = 0; at < writers.length; at++) writers[at]?.addRows(columnAt(batch, at), from, to);
    this.count += to - from;
  }

  addNulls(): void {
    for (const writer of this.writers) writer?.addNull();
    this.count++;
  }

  /** The columns of a batch that has these rows of the store. */
  columns(rows: Int32Array): readonly Column[] {
    return this.writers.map((writer) => (writer === undefined ? nullColumn : columnOf(writer, rows)));
  }

  /** Consecutive rows, no more than a batch may have. */
  slice(from: number, to: number): TypedBatch {
    const columns = this.writers.map((writer) =>
      writer === undefined
        ? nullColumn
        : columnOf({ bytes: writer.bytes, spans: writer.spans.subarray(2 * from, 2 * to), longest: writer.longest }),
    );
    return { length: to - from, columns };
  }
}
