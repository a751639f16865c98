/**
 * Adds stored rows and their index entries to a large statement, without decoding the rows or creating objects.
 *
 * packed-rows/same-bytes. The keys and values are those of `table-writer.ts` and `catalog/table-entries.ts`.
 */
import { assert } from "../../base/assert.ts";
import { ByteWriter } from "../../base/bytes.ts";
import type { PackedPage } from "../../txn/tablet/packing-program.ts";
import { type Index, isOrderedIndex, type StoredIndex, type Table } from "../catalog/relation.ts";
import { keyColumnsOf } from "../catalog/table-entries.ts";
import { PREFIX_BYTES, putPrefix } from "../storage/row-keys.ts";
import { copySlice } from "../storage/sort-buffer.ts";
import { WriteKind, type WriteStream } from "../storage/write-stream.ts";
import { type KeyColumn, putStoredKey, writeKey } from "../values/key-codec.ts";
import type { RowReader } from "../values/row-codec.ts";
import type { SqlTypes } from "../values/sql-type.ts";
import type { ChangeExecution } from "./change-execution.ts";
import type { TableWriter } from "./table-writer.ts";

/** Row numbers that are reserved together. */
const NUMBERS = 256;

/** Whether the entries of an index consist of columns only. */
export function isPackable(index: Index): boolean {
  const { key, where, included, state } = index;
  const isPlain = where === undefined && included.length === 0 && key.every(({ column }) => column !== undefined);
  return isPlain && state === "public" && isOrderedIndex(index);
}

/** Encodes the keys of one storage into a reused buffer. */
class KeyEncoder {
  bytes = new Uint8Array(256);
  hasNull = false;
  readonly #columns: readonly KeyColumn[];
  readonly #positions: readonly number[];
  readonly #types: SqlTypes;
  readonly #scratch = new ByteWriter();

  constructor(index: StoredIndex, { columns }: Table, types: SqlTypes) {
    this.#columns = keyColumnsOf(index, types);
    this.#positions = index.key.map(({ column }) => columns.findIndex(({ number }) => number === column));
    this.#types = types;
    putPrefix(this.bytes, index.storage);
  }

  /** `reader` has opened `row`. Returns the length of the key. */
  encode(reader: RowReader, row: Uint8Array): number {
    const columns = this.#columns;
    const positions = this.#positions;
    let at = PREFIX_BYTES;
    this.hasNull = false;
    for (let i = 0; i < columns.length; i++) {
      const column = columns[i] as KeyColumn; // both have one element per key column
      const position = positions[i] as number;
      const end = reader.locate(position) ? putStoredKey(column, row, reader.from, reader.to, this.bytes, at) : -1;
      at = end < 0 ? this.#putDecoded(reader, position, column, at) : end;
    }
    return at;
  }

  #putDecoded(reader: RowReader, position: number, column: KeyColumn, at: number): number {
    const value = reader.value(position);
    const out = this.#scratch.clear();
    this.hasNull ||= value === null;
    writeKey(out, value, column, this.#types);
    out.copyTo(this.reserve(at + out.length), at);
    return at + out.length;
  }

  reserve(length: number): Uint8Array {
    if (length + 16 <= this.bytes.length) return this.bytes;
    const bytes = new Uint8Array(2 * length + 16);
    bytes.set(this.bytes.subarray(0, length));
    return (this.bytes = bytes);
  }
}

export class PackedRows {
  /** The row that was added last is open. */
  readonly reader: RowReader;
  readonly #stream: WriteStream;
  readonly #execution: ChangeExecution;
  readonly #rows: KeyEncoder;
  readonly #isNumbered: boolean;
  readonly #indexes: readonly { readonly index: Index; readonly keys: KeyEncoder }[];
  #value = new Uint8Array(256);
  /** The halves of the next row number, the step between numbers, and how many are reserved. */
  #high = 0;
  #low = 0;
  #step = 0;
  #numbersLeft = 0;

  /** The statement is large, and all `indexes` are packable. Deferrable ones are not checked. */
  constructor(writer: TableWriter, indexes: readonly Index[], execution: ChangeExecution) {
    const { table } = writer;
    const { types } = execution.environment;
    this.reader = writer.reader();
    const { stream } = execution.statement.writes;
    assert(stream !== undefined, "only a large statement packs its rows");
    this.#stream = stream;
    this.#execution = execution;
    this.#rows = new KeyEncoder(table.rows, table, types);
    this.#isNumbered = table.rows.key.length === 0;
    this.#indexes = indexes
      .filter(({ storage }) => storage !== table.rows.storage)
      .map((index) => ({ index, keys: new KeyEncoder(index, table, types) }));
  }

  /** Inserts the row `row[start, end)` with its entries. Fails with 54000. */
  addRow(row: Uint8Array, start: number, end: number): void {
    const reader = this.reader.open(row, start);
    const keyLength = this.#isNumbered ? this.#putNumber() : this.#rows.encode(reader, row);
    const key = this.#rows.bytes;
    this.#stream.addSlice(WriteKind.insert, key, keyLength, row, start, end);
    if (this.#indexes.length > 0) this.#addEntries(key, keyLength, row);
  }

  /** Another writer numbers a row. Later rows get higher numbers, so that the keys ascend in the order of the input. */
  discardNumbers(): void {
    this.#numbersLeft = 0;
  }

  /** Whether the current row of `page` has values that are not NULL at these positions. */
  hasValues({ bytes, start }: PackedPage, positions: readonly number[]): boolean {
    this.reader.open(bytes, start);
    for (const position of positions)
      if (!this.reader.locate(position) && this.reader.value(position) === null) return false;
    return true;
  }

  /** Inserts the entries of the current row of `page`. Fails with 54000. */
  addEntries(page: PackedPage): void {
    this.reader.open(page.bytes, page.start);
    this.#addEntries(page.key(), page.keyLength, page.bytes);
  }

  #addEntries(key: Uint8Array, keyLength: number, row: Uint8Array): void {
    const length = keyLength - PREFIX_BYTES;
    if (this.#value.length < 2 + length) this.#value = new Uint8Array(2 * (2 + length));
    const value = this.#value;
    value[0] = length;
    value[1] = length >>> 8;
    copySlice(key, PREFIX_BYTES, keyLength, value, 2);
    for (const { index, keys } of this.#indexes) {
      let end = keys.encode(this.reader, row);
      const isUnique = index.isUnique && (index.nullsAreEqual || !keys.hasNull);
      if (!isUnique) end = copySlice(key, PREFIX_BYTES, keyLength, keys.reserve(end + length), end);
      this.#stream.add(isUnique ? WriteKind.insert : WriteKind.put, keys.bytes, end, value, 2 + length);
    }
  }

  #putNumber(): number {
    if (this.#numbersLeft-- === 0) {
      const { first, step } = this.#execution.session.rowNumbers(NUMBERS);
      [this.#high, this.#low] = [Number(first >> 32n), Number(first & 0xffff_ffffn)];
      [this.#step, this.#numbersLeft] = [step, NUMBERS - 1];
    } else if ((this.#low += this.#step) > 0xffff_ffff) {
      this.#low -= 0x1_0000_0000;
      this.#high++;
    }
    const { bytes } = this.#rows;
    for (let i = 0; i < 4; i++) {
      bytes[PREFIX_BYTES + i] = this.#high >>> (24 - 8 * i);
      bytes[PREFIX_BYTES + 4 + i] = this.#low >>> (24 - 8 * i);
    }
    return PREFIX_BYTES + 8;
  }
}
