/** Turns stored rows (`values/row-codec.ts`) into typed batches: it locates the columns in use, and decodes nothing. */

import { ByteWriter, EMPTY_BYTES } from "../../../base/bytes.ts";
import { inlineOffset } from "../../values/large-row.ts";
import { END_WIDTH_SHIFT, HEADER, LAYOUT_FLAGS, type StoredColumn, VERSION, WIDE_IDS } from "../../values/row-codec.ts";
import type { SqlTypes } from "../../values/sql-type.ts";
import { writeStored } from "../../values/stored-value.ts";
import { columnOf, NO_INTEGERS, TYPED_BYTES_MAX, type TypedBatch, withCapacity } from "./typed-batch.ts";

/** The rows of a batch stay in the CPU's second-level cache. */
const BUFFER_BYTES = 192 * 1024;

/** Collects the rows of several small blocks or pages, because a batch has a fixed cost. */
export class StoredRowBuffer {
  count = 0;
  readonly #capacity: number;
  readonly #ids: Int32Array;
  /** For each column, the span of its value in rows that were written before it was added. */
  readonly #missing: Int32Array;
  /** The position of each column in the previous row, which usually applies to the next row too. */
  readonly #positions: Int32Array;
  /** The missing values, then the rows. */
  #bytes: Uint8Array;
  readonly #missingBytes: number;
  #size: number;
  #longest = 0;
  #starts = NO_INTEGERS;
  #spans = NO_INTEGERS;

  /** `capacity`: the maximum number of rows. */
  constructor(columns: readonly StoredColumn[], types: SqlTypes, capacity: number) {
    this.#ids = Int32Array.from(columns, ({ id }) => id);
    this.#positions = this.#ids.map((id) => id - 1);
    this.#missing = new Int32Array(2 * columns.length).fill(-1);
    let out: ByteWriter | undefined;
    for (const [i, { missing, type }] of columns.entries()) {
      if (missing === null) continue;
      out ??= new ByteWriter(32);
      this.#missing[2 * i] = out.length;
      writeStored(out, missing, type, types);
      this.#missing[2 * i + 1] = out.length;
    }
    this.#bytes = out?.finish() ?? EMPTY_BYTES;
    this.#missingBytes = this.#bytes.length;
    this.#size = this.#missingBytes;
    this.#capacity = Math.min(capacity, Math.ceil(TYPED_BYTES_MAX / this.#missingBytes)); // typed-batch/bounded
  }

  get isFull(): boolean {
    return this.count === this.#capacity || this.#size - this.#missingBytes >= BUFFER_BYTES / 2;
  }

  addRow(row: Uint8Array): void {
    this.#reserve(1, row.length);
    this.#bytes.set(row, this.#size);
    this.#starts[this.count++] = this.#size;
    this.#size += row.length;
    this.#longest = Math.max(this.#longest, row.length);
  }

  /**
   * Adds rows from `from` to before `to`, until the buffer is full, and returns the next row. Row `i` is in `bytes`
   * from `starts[i] + skipped` to `ends[i]`. The rows ascend in `bytes`.
   */
  addRows(bytes: Uint8Array, starts: Int32Array, ends: Int32Array, skipped: number, from: number, to: number): number {
    const first = starts[from] as number; // in bounds, here and below
    const last = Math.min(to, from + this.#capacity - this.count);
    let next = last;
    if ((ends[last - 1] as number) - first > BUFFER_BYTES)
      for (next = from + 1; (ends[next] as number) - first <= BUFFER_BYTES;) next++;
    const end = ends[next - 1] as number;
    this.#reserve(next - from, end - first);
    if (this.#ids.length > 0) {
      this.#bytes.set(bytes.subarray(first, end), this.#size);
      const target = this.#starts;
      const shift = this.#size - first + skipped;
      let longest = this.#longest;
      for (let i = from, at = this.count; i < next; i++) {
        const start = starts[i] as number;
        target[at++] = start + shift;
        longest = Math.max(longest, (ends[i] as number) - start);
      }
      this.#longest = longest;
      this.#size += end - first;
    }
    this.count += next - from;
    return next;
  }

  /** Returns the rows, and empties the buffer. They are valid until the next row is added. */
  take(): TypedBatch {
    const length = this.count;
    this.#spans = withCapacity(this.#spans, 2 * length * this.#ids.length);
    if (this.#ids.length > 0) this.#locate();
    const [bytes, longest] = [this.#bytes, Math.max(this.#longest, this.#missingBytes)];
    const columns = Array.from(this.#ids, (_, j) =>
      columnOf({ bytes, spans: this.#spans.subarray(2 * length * j, 2 * length * (j + 1)), longest }),
    );
    this.count = 0;
    this.#size = this.#missingBytes;
    this.#longest = 0;
    return { length, columns };
  }

  #reserve(rows: number, bytes: number): void {
    if (this.count + rows > this.#starts.length) {
      const starts = this.#starts;
      this.#starts = withCapacity(starts, Math.max(16, this.count + rows));
      this.#starts.set(starts);
    }
    if (this.#size + bytes <= this.#bytes.length) return;
    const grown = new Uint8Array(Math.max(2_048, this.#size + bytes, 4 * Math.min(BUFFER_BYTES / 2, this.#size)));
    grown.set(this.#bytes.subarray(0, this.#size));
    this.#bytes = grown;
  }

  #locate(): void {
    const bytes = this.#bytes;
    const starts = this.#starts;
    const spans = this.#spans;
    const ids = this.#ids;
    const positions = this.#positions;
    const width = ids.length;
    const lastId = ids.reduce((a, b) => Math.max(a, b));
    const stride = 2 * this.count;
    for (let out = 0; out < stride; out += 2) {
      let row = starts[out >> 1] as number; // in bounds, here and below
      if (bytes[row] !== VERSION) row = inlineOffset(bytes, row, ids);
      const flags = (bytes[row + 1] as number) & LAYOUT_FLAGS;
      const count = (bytes[row + 2] as number) | ((bytes[row + 3] as number) << 8);
      const idsAt = row + HEADER;
      const endsAt = idsAt + count + ((bytes[row + 4] as number) | ((bytes[row + 5] as number) << 8));
      const valuesAt = endsAt + count;
      // Ids ascend from 1, so if the last column in use is at its own position, all before it are.
      if (flags === 0 && lastId <= count && bytes[idsAt + lastId - 1] === lastId) {
        for (let j = 0, at = out; j < width; j++, at += stride) {
          const id = ids[j] as number;
          spans[at] = id === 1 ? valuesAt : valuesAt + (bytes[endsAt + id - 2] as number);
          spans[at + 1] = valuesAt + (bytes[endsAt + id - 1] as number);
        }
        continue;
      }
      for (let j = 0, at = out; j < width; j++, at += stride) {
        const position = positions[j] as number;
        if (flags === 0 && position < count && bytes[idsAt + position] === ids[j]) {
          spans[at] = position === 0 ? valuesAt : valuesAt + (bytes[endsAt + position - 1] as number);
          spans[at + 1] = valuesAt + (bytes[endsAt + position] as number);
        } else this.#search(row, j, at);
      }
    }
  }

  /** Locates a column in a long row, or one that is not where it was in the previous row. */
  #search(row: number, column: number, at: number): void {
    const bytes = this.#bytes;
    const spans = this.#spans;
    const id = this.#ids[column] as number; // in bounds, here and below
    const flags = (bytes[row + 1] as number) & LAYOUT_FLAGS;
    const idWidth = (flags & WIDE_IDS) === 0 ? 1 : 2;
    const endWidth = 1 << (flags >> END_WIDTH_SHIFT);
    const count = numberAt(bytes, row + 2, 2);
    const all = count + numberAt(bytes, row + 4, 2);
    const idsAt = row + HEADER;
    let position = this.#positions[column] as number;
    if (position >= count || numberAt(bytes, idsAt + position * idWidth, idWidth) !== id)
      position = find(bytes, idsAt, idWidth, id, 0, count);
    if (position < 0) {
      const missing = this.#missing;
      const isNull = missing[2 * column] === -1 || find(bytes, idsAt, idWidth, id, count, all) >= 0;
      spans[at] = isNull ? -1 : (missing[2 * column] as number);
      spans[at + 1] = isNull ? -1 : (missing[2 * column + 1] as number);
      return;
    }
    this.#positions[column] = position;
    const endsAt = idsAt + all * idWidth;
    const valuesAt = endsAt + count * endWidth;
    spans[at] = position === 0 ? valuesAt : valuesAt + numberAt(bytes, endsAt + (position - 1) * endWidth, endWidth);
    spans[at + 1] = valuesAt + numberAt(bytes, endsAt + position * endWidth, endWidth);
  }
}

function numberAt(bytes: Uint8Array, at: number, width: number): number {
  if (width === 1) return bytes[at] as number; // within the row's header, here and below
  const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
  return width === 2 ? low : low | ((bytes[at + 2] as number) << 16) | ((bytes[at + 3] as number) << 24);
}

/** The position of an id between `from` and `to`, which are sorted; −1 if it is not there. */
function find(bytes: Uint8Array, idsAt: number, width: number, id: number, from: number, to: number): number {
  while (from < to) {
    const middle = (from + to) >>> 1;
    const found = numberAt(bytes, idsAt + middle * width, width);
    if (found === id) return middle;
    if (found < id) from = middle + 1;
    else to = middle;
  }
  return -1;
}
