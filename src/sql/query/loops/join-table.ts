/** The buffered rows of one input of a hash join, and their hash table. */

import { BYTE_WORK } from "../../budget/budget.ts";
import type { TypedBatches } from "../run/operator.ts";
import type { Runtime } from "../run/runtime.ts";
import { ColumnStore, type ColumnWriter } from "./column-writer.ts";
import { addHashes, FILTERED_KEYS_MAX, wordsFor } from "./key-filter.ts";
import { hashKeys, KeyIndex, type KeyLayout, type KeyPair, NO_ENTRY, NO_SLOT } from "./key-index.ts";
import type { KeyColumn, KeyFilter } from "./typed-batch.ts";
import { columnAt, NO_INTEGERS, rowsThatFit, type TypedBatch, withCapacity } from "./typed-batch.ts";
import { spendOn } from "./typed-source.ts";

export class JoinTable {
  readonly rows: ColumnStore;
  /** For each row, the next one with the same key. */
  next: Int32Array = NO_INTEGERS;
  readonly #keys: readonly KeyColumn[];
  readonly #runtime: Runtime;
  #index: KeyIndex | undefined;
  #hashes = NO_INTEGERS;
  #reserved = 0;

  /** `kept`: the columns to keep, in addition to the keys. */
  constructor({ keys, width }: KeyLayout, kept: readonly number[], runtime: Runtime) {
    this.rows = new ColumnStore(width, [...kept, ...keys.map(({ position }) => position)]);
    this.#keys = keys;
    this.#runtime = runtime;
  }

  /**
   * Returns true at the end of the source, and false as soon as the rows exceed `bytesMax` or the available memory.
   * `isIndexed`: also reserves the memory for `index`.
   */
  async fill(source: TypedBatches, bytesMax: number, isIndexed: boolean): Promise<boolean> {
    const { rows } = this;
    const runtime = this.#runtime;
    for (let next = await source.next(); next.done !== true; next = await source.next()) {
      const before = rows.size;
      rows.add(next.value);
      runtime.budget.spend(rows.size - before);
      const bytes = rows.allocatedBytes + (isIndexed ? KeyIndex.bytesFor(rows.count) + 4 * rows.count : 0);
      if (bytes > bytesMax || !runtime.tryReserve(bytes - this.#reserved, this.#reserved)) return false;
      this.#reserved = bytes;
      const pause = spendOn(next.value.length, runtime);
      if (pause !== undefined) await pause;
    }
    return true;
  }

  /** The number of distinct keys without a NULL, after `index`. */
  get keyCount(): number {
    return this.#index?.count ?? 0;
  }

  /** Builds the hash table. Returns false for typed-keys/bounded-probes. */
  async index(): Promise<boolean> {
    const { count } = this.rows;
    const index = (this.#index = new KeyIndex(count));
    this.next = new Int32Array(count);
    const size = this.#batchRows();
    // Backwards, so that the rows of a key are chained in their order.
    for (let to = count; to > 0; to -= size) {
      const from = Math.max(0, to - size);
      if (!this.#insert(index, this.rows.slice(from, to), from)) return false;
      const pause = spendOn(to - from, this.#runtime);
      if (pause !== undefined) await pause;
    }
    return true;
  }

  #insert(index: KeyIndex, batch: TypedBatch, first: number): boolean {
    const { next } = this;
    const hashes = this.#hash(batch, this.#keys);
    const pairs = this.#pairs(batch, this.#keys);
    for (let i = batch.length - 1; i >= 0; i--) {
      if (hasNull(pairs, i)) continue; // it equals nothing
      const hash = hashes[i] as number; // in bounds
      const slot = index.slotOf(pairs, i, hash);
      if (slot === NO_SLOT) return false;
      next[first + i] = index.entryAt(slot);
      index.set(slot, hash, first + i);
    }
    return true;
  }

  /** For each row of a batch of the other input, the first row with its key, or `NO_ENTRY`. Reuses the array. */
  lookUp(batch: TypedBatch, keys: readonly KeyColumn[]): Int32Array {
    const index = this.#index;
    const hashes = this.#hash(batch, keys);
    if (index === undefined) return hashes.fill(NO_ENTRY);
    const pairs = this.#pairs(batch, keys);
    for (let i = 0; i < batch.length; i++) hashes[i] = index.entryAt(index.slotOf(pairs, i, hashes[i] as number));
    return hashes;
  }

  /** One filter for each key of the other input that is among its first `width` columns. */
  async keyFilters(others: readonly KeyColumn[], width: number): Promise<KeyFilter[]> {
    const count = this.#index?.count ?? this.rows.count;
    const filters: KeyFilter[] = [];
    for (const [k, key] of this.#keys.entries()) {
      const other = others[k] as KeyColumn; // both inputs have the same number
      if (other.position >= width || count > FILTERED_KEYS_MAX) continue;
      const words = wordsFor(count);
      for (const batch of this.batches()) {
        addHashes(words, this.#hash(batch, [key]), batch.length);
        const pause = spendOn(batch.length, this.#runtime);
        if (pause !== undefined) await pause;
      }
      filters.push({ ...other, words });
    }
    return filters;
  }

  *batches(): Generator<TypedBatch, void> {
    const { count } = this.rows;
    const size = this.#batchRows();
    for (let from = 0; from < count; from += size) yield this.rows.slice(from, Math.min(count, from + size));
  }

  /** Releases the memory. Idempotent. */
  close(): void {
    this.#runtime.release(this.#reserved);
    this.#reserved = 0;
  }

  #batchRows(): number {
    return rowsThatFit(this.rows.writers, this.#runtime.loops.batchRows);
  }

  #hash(batch: TypedBatch, keys: readonly KeyColumn[]): Int32Array {
    this.#hashes = withCapacity(this.#hashes, batch.length);
    this.#runtime.budget.spendOnKey(hashKeys(batch, keys, this.#hashes) * BYTE_WORK);
    return this.#hashes;
  }

  #pairs(batch: TypedBatch, keys: readonly KeyColumn[]): readonly KeyPair[] {
    return keys.map(({ position, isPadded }, k) => ({
      stored: this.rows.writers[(this.#keys[k] as KeyColumn).position] as ColumnWriter, // keys are kept
      column: columnAt(batch, position),
      isPadded,
    }));
  }
}

function hasNull(pairs: readonly KeyPair[], i: number): boolean {
  for (const { column } of pairs) if (column.spans[2 * (column.rows[i] as number)] === -1) return true;
  return false;
}
