/**
 * The stored row format: column ids, end offsets of the values, and the values. A column can be read without decoding
 * the others, and adding or dropping a column needs no table rewrite.
 *
 *     version 1 · flags · number of values · number of NULLs · value ids · NULL ids · value ends · values
 *
 *     (id 1: 7, id 2: NULL, id 3: 'ab')    01 00 | (2) (1) | 01 03 | 02 | 01 03 | 07 61 62
 *
 * The two counts, shown in parentheses, have two bytes each.
 * Ids and ends have one byte each, or two or four in rows that need them. A column in neither list was added after the
 * row was written, and has the default that it had when it was added.
 *
 * The upper five bits of the flags count the updates of the row, so that each of its versions has other bytes. From 31
 * on they are all set, and the count follows the values in four bytes. It is always 0 before the feature `builtins`.
 * Source  TiDB's row format, version 2, for the layout.
 */
import { fromBase64 } from "../../base/base64.ts";
import { BytesError, ByteWriter } from "../../base/bytes.ts";
import { Slab } from "../../base/slab.ts";
import { checkRowLength } from "../budget/size-limits.ts";
import type { SqlType, SqlTypes } from "./sql-type.ts";
import type { SqlValue } from "./sql-value.ts";
import { type StoredReader, storedReader, writeStored } from "./stored-value.ts";

export interface StoredColumn {
  /** Starts at 1, and is never reused for another column of the table. */
  readonly id: number;
  readonly type: SqlType;
  /** The value for rows written before the column was added: its default at that time. */
  readonly missing: SqlValue;
}

export const VERSION = 1;
export const WIDE_IDS = 1;
/** Two bits: 0 one byte, 1 two bytes, 2 four bytes. */
export const END_WIDTH_SHIFT = 1;
/** The flags without the count of updates. */
export const LAYOUT_FLAGS = 0b111;
export const HEADER = 6;
const UPDATES_SHIFT = 3;
const MANY_UPDATES = 31;

/** Reused for every row, because allocating buffers would cost more than filling them. */
const scratch = { head: new ByteWriter(256), body: new ByteWriter(4_096) };
/** Rows that are written together are freed together. */
const slab = new Slab();
/** A buffer that a long row has grown beyond this size is released. */
const SCRATCH_BYTES_MAX = 2 ** 20;

/** Encodes values in the order of `columns`, which have ascending ids. */
export function encodeRow(
  values: readonly SqlValue[],
  columns: readonly StoredColumn[],
  types: SqlTypes,
  updates = 0,
): Uint8Array {
  const out = scratch.body.clear();
  const ends: number[] = [];
  let count = 0;
  for (let i = 0; i < columns.length; i++) {
    const value = values[i] ?? null;
    if (value === null) continue;
    writeStored(out, value, (columns[i] as StoredColumn).type, types); // i is below the length, here and below
    if (out.length > SCRATCH_BYTES_MAX) {
      scratch.body = new ByteWriter(4_096);
      checkRowLength(out.length); // many columns may share one large value
    }
    ends.push(out.length);
    count++;
  }
  const areIdsWide = (columns.at(-1)?.id ?? 0) > 0xff;
  const widthCode = out.length <= 0xff ? 0 : out.length <= 0xffff ? 1 : 2;
  const front = scratch.head.clear();
  const layout = (areIdsWide ? WIDE_IDS : 0) | (widthCode << END_WIDTH_SHIFT);
  front.u8(VERSION).u8(layout | (Math.min(updates, MANY_UPDATES) << UPDATES_SHIFT));
  if (updates >= MANY_UPDATES) out.u32(updates);
  front.u16(count).u16(columns.length - count);
  writeIds(front, values, columns, areIdsWide, false);
  if (count < columns.length) writeIds(front, values, columns, areIdsWide, true);
  for (const end of ends) put(front, end, widthCode);
  const bytes = slab.allocate(front.length + out.length);
  front.copyTo(bytes, 0);
  out.copyTo(bytes, front.length);
  return bytes;
}

/** The count of updates for the version that replaces `row`. It wraps around after 32 bits. */
export function updatesAfter(row: Uint8Array): number {
  const updates = (row[1] as number) >> UPDATES_SHIFT; // the shortest row has six bytes, here and below
  if (updates < MANY_UPDATES) return updates + 1;
  let count = 0;
  for (let at = row.length - 1; at >= row.length - 4; at--) count = (count << 8) | (row[at] as number);
  return (count + 1) >>> 0;
}

function writeIds(
  out: ByteWriter,
  values: readonly SqlValue[],
  columns: readonly StoredColumn[],
  areWide: boolean,
  areNulls: boolean,
): void {
  for (let i = 0; i < columns.length; i++) {
    if (((values[i] ?? null) === null) === areNulls) put(out, (columns[i] as StoredColumn).id, areWide ? 1 : 0);
  }
}

const put = (out: ByteWriter, value: number, width: number): ByteWriter =>
  width === 0 ? out.u8(value) : width === 1 ? out.u16(value) : out.u32(value);

/** Assembles rows in one reused buffer from values that are already encoded. The bytes are those of `encodeRow`. */
export class RowBuilder {
  readonly bytes: Uint8Array;
  /** The end of each column's value in `bytes`, or −1 for NULL. The caller sets them between `begin` and `finish`. */
  readonly ends: Int32Array;
  readonly #ids: Int32Array;
  readonly #idWidth: number;
  /** The width of the ends in the previous row, which usually fits the next row too. */
  #endWidth = 1;
  /** The last row had no NULL, so `bytes` has the ids of every such row. */
  #wasFull = false;
  #count = 0;

  /** The values of a row must end at or before `capacity`, and have fewer than 65,536 bytes. */
  constructor(columns: readonly StoredColumn[], capacity: number) {
    this.bytes = new Uint8Array(capacity + columns.length);
    this.ends = new Int32Array(columns.length);
    this.#ids = Int32Array.from(columns, ({ id }) => id);
    this.#idWidth = (columns.at(-1)?.id ?? 0) > 0xff ? 2 : 1;
  }

  /** Starts a row with `count` values that are not NULL. Returns the offset of the first. */
  begin(count: number): number {
    this.#count = count;
    return HEADER + this.#ids.length * this.#idWidth + count * this.#endWidth;
  }

  /** `end`: the end of the last value. Returns the length of the row, which begins at offset 0. */
  finish(end: number): number {
    const { bytes, ends } = this;
    const ids = this.#ids;
    const idWidth = this.#idWidth;
    const count = this.#count;
    const start = this.begin(count);
    const width = end - start <= 0xff ? 1 : 2;
    let idAt = HEADER;
    let nullAt = HEADER + count * idWidth;
    let endAt = HEADER + ids.length * idWidth;
    if (width !== this.#endWidth) bytes.copyWithin(endAt + count * width, start, end);
    this.#endWidth = width;
    bytes[0] = VERSION;
    bytes[1] = (idWidth === 2 ? WIDE_IDS : 0) | ((width - 1) << END_WIDTH_SHIFT);
    const keepsIds = this.#wasFull && count === ids.length;
    this.#wasFull = count === ids.length;
    if (!keepsIds) putShort(bytes, putShort(bytes, 2, count, 2), ids.length - count, 2);
    for (let i = 0; i < ids.length; i++) {
      const valueEnd = ends[i] as number; // both have one element per column
      if (valueEnd < 0) nullAt = putShort(bytes, nullAt, ids[i] as number, idWidth);
      else {
        if (!keepsIds) idAt = putShort(bytes, idAt, ids[i] as number, idWidth);
        endAt = putShort(bytes, endAt, valueEnd - start, width);
      }
    }
    return endAt + end - start;
  }
}

function putShort(bytes: Uint8Array, at: number, value: number, width: number): number {
  bytes[at] = value;
  if (width === 2) bytes[at + 1] = value >>> 8;
  return at + width;
}

/** Encodes a value for the catalog. Unlike the type's text format, this depends on no setting or enum label. */
export const encodeConstant = (value: SqlValue, type: SqlType, types: SqlTypes): string =>
  encodeRow([value], [{ id: 1, type, missing: null }], types).toBase64();

export const decodeConstant = (text: string, type: SqlType, types: SqlTypes): SqlValue =>
  new RowReader([{ id: 1, type, missing: null }], types).open(fromBase64(text)).value(0);

/** Decodes the rows of one table, one after another. `open` reads only the header, and `value(i)` one column. */
export class RowReader {
  /** The result of `locate`. */
  from = 0;
  to = 0;
  readonly #columns: readonly StoredColumn[];
  readonly #readers: readonly StoredReader[];
  /** The position of each column in the previous row, which usually applies to the next row too. */
  readonly #positions: Int32Array;
  #bytes: Uint8Array = new Uint8Array(0);
  #idWidth = 1;
  #endWidth = 1;
  #count = 0;
  #nullCount = 0;
  #idsAt = 0;
  #endsAt = 0;
  #valuesAt = 0;

  constructor(columns: readonly StoredColumn[], types: SqlTypes) {
    this.#columns = columns;
    this.#readers = columns.map(({ type }) => storedReader(type, types));
    this.#positions = new Int32Array(columns.length);
  }

  /** The row begins at `at`. The bytes must not change while it is in use: bytea values are views of them. */
  open(bytes: Uint8Array, at = 0): this {
    if (bytes[at] !== VERSION) throw new BytesError(`a row with the unknown version ${bytes[at] ?? "none"}`);
    const flags = (bytes[at + 1] as number) & LAYOUT_FLAGS; // the shortest row has six bytes, here and below
    this.#bytes = bytes;
    this.#idWidth = (flags & WIDE_IDS) === 0 ? 1 : 2;
    this.#endWidth = 1 << (flags >> END_WIDTH_SHIFT);
    this.#count = (bytes[at + 2] as number) | ((bytes[at + 3] as number) << 8);
    this.#nullCount = (bytes[at + 4] as number) | ((bytes[at + 5] as number) << 8);
    this.#idsAt = at + HEADER;
    this.#endsAt = this.#idsAt + (this.#count + this.#nullCount) * this.#idWidth;
    this.#valuesAt = this.#endsAt + this.#count * this.#endWidth;
    return this;
  }

  /** Decodes the column at `index` in the constructor's list. */
  value(index: number): SqlValue {
    const { id, missing } = this.#columns[index] as StoredColumn; // the caller knows the columns
    let position = this.#positions[index] as number;
    if (position >= this.#count || this.#number(this.#idsAt, position, this.#idWidth) !== id) {
      position = this.#find(id, 0, this.#count);
      if (position < 0) return this.#find(id, this.#count, this.#count + this.#nullCount) < 0 ? missing : null;
      this.#positions[index] = position;
    }
    const from = position === 0 ? 0 : this.#number(this.#endsAt, position - 1, this.#endWidth);
    const to = this.#number(this.#endsAt, position, this.#endWidth);
    const read = this.#readers[index] as StoredReader; // one for each column
    return read(this.#bytes, this.#valuesAt + from, this.#valuesAt + to);
  }

  /** Sets `from` and `to` to the bytes of a column's value. False: it is null, or newer than the row. */
  locate(index: number): boolean {
    const { id } = this.#columns[index] as StoredColumn; // the caller knows the columns
    let position = this.#positions[index] as number;
    if (position >= this.#count || this.#number(this.#idsAt, position, this.#idWidth) !== id) {
      position = this.#find(id, 0, this.#count);
      if (position < 0) return false;
      this.#positions[index] = position;
    }
    this.from = this.#valuesAt + (position === 0 ? 0 : this.#number(this.#endsAt, position - 1, this.#endWidth));
    this.to = this.#valuesAt + this.#number(this.#endsAt, position, this.#endWidth);
    return true;
  }

  /** All columns. */
  values(): SqlValue[] {
    const values = new Array<SqlValue>(this.#columns.length);
    for (let i = 0; i < values.length; i++) values[i] = this.value(i);
    return values;
  }

  #number(at: number, position: number, width: number): number {
    const bytes = this.#bytes;
    if (width === 1) return bytes[at + position] as number; // within the header, here and below
    const from = at + position * width;
    const low = (bytes[from] as number) | ((bytes[from + 1] as number) << 8);
    return width === 2 ? low : low + ((bytes[from + 2] as number) | ((bytes[from + 3] as number) << 8)) * 0x1_0000;
  }

  /** The position of an id between `from` and `to`, which are sorted; −1 if it is not there. */
  #find(id: number, from: number, to: number): number {
    while (from < to) {
      const middle = (from + to) >>> 1;
      const found = this.#number(this.#idsAt, middle, this.#idWidth);
      if (found === id) return middle;
      if (found < id) from = middle + 1;
      else to = middle;
    }
    return -1;
  }
}
