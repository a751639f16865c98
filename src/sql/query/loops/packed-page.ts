/**
 * A packed page has many rows of a row program in one value, by column. Its key is empty, unlike that of a stored row.
 *
 *     number of rows · for each column: number of bytes, 0 if it is left out · the bytes of a `ColumnWriter`
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../../base/bytes.ts";
import type { StoredRow } from "../../storage/statement-reads.ts";
import { readInteger } from "../../values/stored-value.ts";
import { type ColumnWriter, LONG_VALUE } from "./column-writer.ts";
import { type Column, columnOf, nullColumn, type TypedBatch } from "./typed-batch.ts";

export const isPacked = ([key]: StoredRow): boolean => key.length === 0;

export function pack(count: number, writers: readonly (ColumnWriter | undefined)[]): StoredRow {
  const out = new ByteWriter(writers.reduce((sum, writer) => sum + 8 + (writer?.size ?? 0), 8)).varint(count);
  for (const writer of writers) out.bytes(writer?.bytes.subarray(0, writer.size) ?? EMPTY_BYTES);
  return [EMPTY_BYTES, out.finish()];
}

export const packedRowCount = (page: Uint8Array): number => new ByteReader(page).varint();

/** Yields the rows of a page as batches of `width` columns. Those that the page lacks are NULL. */
export function* unpack(page: Uint8Array, width: number, batchRows: number): Generator<TypedBatch, void> {
  const input = new ByteReader(page);
  const count = input.varint();
  const readers = Array.from({ length: width }, () => {
    const bytes = input.remaining === 0 ? EMPTY_BYTES : input.bytes();
    return bytes.length === 0 ? undefined : new ColumnReader(bytes, Math.min(count, batchRows));
  });
  for (let from = 0; from < count; from += batchRows) {
    const length = Math.min(batchRows, count - from);
    yield { length, columns: readers.map((reader) => reader?.next(length) ?? nullColumn) };
  }
}

class ColumnReader {
  readonly #bytes: Uint8Array;
  readonly #spans: Int32Array;
  #at = 0;

  constructor(bytes: Uint8Array, batchRows: number) {
    this.#bytes = bytes;
    this.#spans = new Int32Array(2 * batchRows);
  }

  next(count: number): Column {
    const bytes = this.#bytes;
    const spans = this.#spans;
    let at = this.#at;
    let longest = 0;
    for (let i = 0; i < 2 * count; i += 2) {
      let length = (bytes[at++] as number) - 1; // the page has a value for each row
      if (length < 0) {
        spans[i] = -1;
        spans[i + 1] = -1;
        continue;
      }
      if (length === LONG_VALUE - 1) {
        length = readInteger(bytes, at, at + 4);
        at += 4;
      }
      spans[i] = at;
      at += length;
      spans[i + 1] = at;
      if (length > longest) longest = length;
    }
    this.#at = at;
    return columnOf({ bytes, spans, longest });
  }
}
