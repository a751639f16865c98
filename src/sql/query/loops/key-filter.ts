/**
 * Key filters. A hash join that has read one input sends a Bloom filter of its keys to the scans of the other input, so
 * tablets drop most rows without a match.
 * Source  Bernstein & Chiu 1981, "Using Semi-Joins to Solve Relational Queries"; Putze, Sanders & Singler 2007,
 *         "Cache-, Hash- and Space-Efficient Bloom Filters" (all bits of a key are in one word)
 *
 * key-filter/only-unmatched. A filter is applied only where dropping a row removes nothing but rows with its key from
 *     the join's input, and only if the join would drop those too. Any operator may ignore it.
 */
import type { SqlType, SqlTypes } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { ColumnWriter } from "./column-writer.ts";
import { hashKeys, isCanonical } from "./key-index.ts";
import { columnOf, type KeyFilter, NO_INTEGERS, RowSelector, type TypedBatch, withCapacity } from "./typed-batch.ts";

/** A filter has 256 KiB at most, and then 8 bits for each of this many keys. */
export const FILTERED_KEYS_MAX: number = 256 * 1024;
const WORDS_MAX = 64 * 1024;
/** A scan stops using a filter that has passed nine tenths of this many rows. */
const TRIAL_ROWS = 8_192;

/** At least 16 bits per key, for about 1 % of false positives. */
export const wordsFor = (keys: number): Int32Array =>
  new Int32Array(Math.min(WORDS_MAX, 2 ** (32 - Math.clz32(Math.max(8, keys >> 1)))));

function bitsOf(hash: number): number {
  const mixed = Math.imul(hash, 0x9e37_79b1 | 0);
  return (1 << (mixed >>> 27)) | (1 << (mixed >>> 22)) | (1 << (mixed >>> 17));
}

export function addHashes(words: Int32Array, hashes: Int32Array, count: number): void {
  const shift = Math.clz32(words.length) + 1;
  for (let i = 0; i < count; i++) {
    const hash = hashes[i] as number; // in bounds, here and below
    words[hash >>> shift] = (words[hash >>> shift] as number) | bitsOf(hash);
  }
}

/** A filter that passes these values at a column. Undefined if equal values of the type may have different bytes. */
export function filterOfValues(
  values: readonly SqlValue[],
  { position, type }: { readonly position: number; readonly type: SqlType },
  types: SqlTypes,
): KeyFilter | undefined {
  if (!isCanonical(type)) return undefined;
  const writer = new ColumnWriter();
  for (const value of values) writer.addValue(value, type, types);
  const { length } = values;
  const [hashes, words] = [new Int32Array(length), wordsFor(length)];
  const isPadded = type.representation === "padded-text";
  const rows = hashes.map((_, i) => i);
  hashKeys({ length, columns: [columnOf(writer, rows)] }, [{ position: 0, isPadded }], hashes);
  addHashes(words, hashes, length);
  return { position, isPadded, words };
}

/** Overwrites `hashes` with the numbers of the rows that pass, and returns how many there are. */
function select(words: Int32Array, hashes: Int32Array, length: number): number {
  const shift = Math.clz32(words.length) + 1;
  let count = 0;
  for (let i = 0; i < length; i++) {
    const hash = hashes[i] as number; // in bounds, here and below
    const bits = bitsOf(hash);
    if (((words[hash >>> shift] as number) & bits) === bits) hashes[count++] = i;
  }
  return count;
}

/** The filters for an input of an operator. `inputPosition` is undefined for a column that is not that input's. */
export const passedDown = (
  filters: readonly KeyFilter[],
  inputPosition: (position: number) => number | undefined,
): KeyFilter[] =>
  filters.flatMap((filter) => {
    const position = inputPosition(filter.position);
    return position === undefined ? [] : [{ ...filter, position }];
  });

export class KeyFilterRun {
  readonly #filter: KeyFilter;
  readonly #selector = new RowSelector();
  #hashes = NO_INTEGERS;
  #tested = 0;
  #passed = 0;

  constructor(filter: KeyFilter) {
    this.#filter = filter;
  }

  apply(batch: TypedBatch): TypedBatch {
    if (this.#tested >= TRIAL_ROWS && this.#passed > 0.9 * this.#tested) return batch;
    const hashes = withCapacity(this.#hashes, batch.length);
    this.#hashes = hashes;
    hashKeys(batch, [this.#filter], hashes);
    const count = select(this.#filter.words, hashes, batch.length);
    this.#tested += batch.length;
    this.#passed += count;
    return count === batch.length ? batch : this.#selector.select(batch, hashes, count);
  }
}
