/** Columns with the offsets of records in an arena, and iteration in sorted order. */
import { type Arena, prefixAt } from "./arena.ts";
import { END, KEY_AT, KEY_LENGTH, PARTITION, sortRecords } from "./sort.ts";
import type { SortedRecords } from "./sorted-records.ts";

/** The memory that the columns and the sort need per record, besides its bytes. */
export const ROW_BYTES = 44;

export class RecordRows {
  /** `sort.ts` defines the layout. */
  cells: Uint32Array;
  prefixes: Uint32Array;
  count = 0;

  constructor(capacity = 1024) {
    this.cells = new Uint32Array(4 * Math.max(1, capacity));
    this.prefixes = new Uint32Array(Math.max(1, capacity));
  }

  add(bytes: Uint8Array, keyAt: number, keyEnd: number, end: number, partition: number): number {
    const row = this.count++;
    const at = row * 4;
    if (at === this.cells.length) {
      this.cells = doubled(this.cells);
      this.prefixes = doubled(this.prefixes);
    }
    this.prefixes[row] = prefixAt(bytes, keyAt, keyEnd);
    const { cells } = this;
    cells[at + KEY_AT] = keyAt;
    cells[at + KEY_LENGTH] = keyEnd - keyAt;
    cells[at + END] = end;
    cells[at + PARTITION] = partition;
    return row;
  }

  sorted(arena: Arena, partitionCount: number): SortedRecords {
    return new OrderedRows(arena, this.cells, sortRecords(arena.bytes, this, partitionCount));
  }
}

function doubled(column: Uint32Array): Uint32Array {
  const longer = new Uint32Array(column.length * 2);
  longer.set(column);
  return longer;
}

/** The number of records to prefetch. */
const AHEAD = 32;

/** Iterates in sorted order. Each record would be a cache miss, so a short loop prefetches the next ones. */
class OrderedRows implements SortedRecords {
  partition = -1;
  readonly bytes: Uint8Array;
  readonly view: DataView;
  keyAt = 0;
  keyEnd = 0;
  valueEnd = 0;
  readonly isRepeat = false;
  /** Only there so that the loop is not optimized away. */
  touched = 0;
  readonly #cells: Uint32Array;
  readonly #order: Uint32Array;
  /** The cells of the next records. */
  readonly #ahead = new Uint32Array(4 * AHEAD);
  #next = 0;

  constructor({ bytes, view }: Arena, cells: Uint32Array, order: Uint32Array) {
    this.bytes = bytes;
    this.view = view;
    this.#cells = cells;
    this.#order = order;
  }

  next(): boolean {
    if (this.#next === this.#order.length) return false;
    const at = (this.#next % AHEAD) * 4;
    if (at === 0) this.#prefetch();
    this.#next++;
    const ahead = this.#ahead;
    this.keyAt = ahead[at] as number; // in range: `at` is below its length
    this.keyEnd = this.keyAt + (ahead[at + KEY_LENGTH] as number);
    this.valueEnd = ahead[at + END] as number;
    this.partition = ahead[at + PARTITION] as number;
    return true;
  }

  /** Indexes are in range: the order holds rows of the cells, and the cells hold offsets in the arena. */
  #prefetch(): void {
    const order = this.#order;
    const cells = this.#cells;
    const ahead = this.#ahead;
    const { bytes } = this;
    const count = Math.min(AHEAD, order.length - this.#next);
    for (let i = 0; i < count; i++) {
      const from = (order[this.#next + i] as number) * 4;
      const to = i * 4;
      ahead[to] = cells[from] as number;
      ahead[to + KEY_LENGTH] = cells[from + KEY_LENGTH] as number;
      ahead[to + END] = cells[from + END] as number;
      ahead[to + PARTITION] = cells[from + PARTITION] as number;
    }
    let touched = 0;
    for (let i = 0; i < count * 4; i += 4) {
      const first = ahead[i] as number;
      const last = (ahead[i + END] as number) - 1;
      touched ^= (bytes[first] as number) ^ (bytes[(first + last) >>> 1] as number) ^ (bytes[last] as number);
    }
    this.touched = touched;
  }
}
