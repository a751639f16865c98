/**
 * The in-memory buffer of map output: keys and values packed in an arena, and columns of their offsets. When it is
 * full, it is sorted and spilled as a run.
 *
 * record-buffer/memory-budget. The buffer reports full before it exceeds its budget, unless one record is larger.
 */
import { prefixEnd } from "../codecs.ts";
import { Arena, ArenaCursor } from "./arena.ts";
import type { Partitioner } from "./partitioner.ts";
import { RecordRows, ROW_BYTES } from "./record-rows.ts";
import type { ShufflePlan } from "./shuffle-plan.ts";
import type { SortedRecords } from "./sorted-records.ts";

/** `RecordBuffer`, or `NumberTable` and `GroupBuffer`, which have each key once. */
export interface MapBuffer {
  readonly isEmpty: boolean;
  /** record-buffer/memory-budget */
  readonly isFull: boolean;
  /** Whether each key has one record. */
  readonly isCombined: boolean;
  /** Whether there were so many distinct keys that a `RecordBuffer` is better. */
  readonly isWasteful: boolean;
  add(key: unknown, value: unknown): void;
  /** Like `add` for each word of `bytes[from, to)`. Returns the word count, or undefined if it did not add them. */
  addWords?(bytes: Uint8Array, from: number, to: number, value: unknown): number | undefined;
  /** All records in order. The buffer must not change until they are read. */
  sorted(): SortedRecords;
  clear(): void;
  close(): void;
}

export class RecordBuffer implements MapBuffer {
  readonly isCombined = false;
  readonly isWasteful = false;
  readonly #plan: ShufflePlan;
  readonly #partitioner: Partitioner;
  readonly #budget: number;
  readonly #arena = new Arena();
  readonly #rows = new RecordRows();

  constructor(plan: ShufflePlan, partitioner: Partitioner, budgetBytes: number) {
    this.#plan = plan;
    this.#partitioner = partitioner;
    this.#budget = budgetBytes;
  }

  get isEmpty(): boolean {
    return this.#rows.count === 0;
  }

  get isFull(): boolean {
    return this.#arena.length + this.#rows.count * ROW_BYTES >= this.#budget;
  }

  add(key: unknown, value: unknown): void {
    const arena = this.#arena;
    const keyAt = arena.length;
    const plan = this.#plan;
    try {
      plan.key.write(arena, key, true);
      const keyEnd = arena.length;
      plan.value.write(arena, plan.start === undefined ? value : plan.start(value), true);
      this.#rows.add(
        arena.bytes,
        keyAt,
        keyEnd,
        arena.length,
        partitionOf(plan, this.#partitioner, arena.bytes, keyAt, keyEnd, key),
      );
    } catch (error) {
      arena.length = keyAt; // drop the partial record
      throw error;
    }
  }

  /** Adds the records of another buffer. */
  addAll(records: SortedRecords): void {
    const arena = this.#arena;
    while (records.next()) {
      const { view, keyAt, keyEnd, valueEnd, partition } = records;
      const at = arena.length;
      arena.appendWords(view, keyAt, valueEnd);
      this.#rows.add(arena.bytes, at, at + keyEnd - keyAt, arena.length, partition);
    }
  }

  sorted(): SortedRecords {
    return this.#rows.sorted(this.#arena, this.#partitioner.count);
  }

  clear(): void {
    this.#arena.length = 0;
    this.#rows.count = 0;
  }

  close(): void {
    this.#arena.release();
  }
}

const cursor = new ArenaCursor(new Uint8Array(0));

/** `bytes[from, to)` is the whole key. With `groupBy` its first elements decide. */
export function partitionOf(
  { groupBy, key: codec }: ShufflePlan,
  partitioner: Partitioner,
  bytes: Uint8Array,
  from: number,
  to: number,
  key: unknown,
): number {
  if (partitioner.count === 1) return 0;
  const end = groupBy === undefined ? to : prefixEnd(codec, groupBy, cursor.move(bytes, from, to));
  return partitioner.partitionOf(bytes, from, end, key);
}
