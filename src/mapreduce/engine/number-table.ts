/**
 * A map output buffer for numeric values that can be combined: a hash table finds the row of a key, and its number is
 * updated in place. So a word count stores each word once, however long the text is.
 *
 * number-table/one-record-per-key. A key has one record, with all its numbers merged in arrival order.
 */
import { picked } from "../../formats/text/scanner.ts";
import { f64, str } from "../codecs.ts";
import {
  ENTRIES,
  ENTRIES_MAX,
  ENTRY_BYTES,
  KEY_ADDRESS,
  KeyTable,
  LENGTH,
  NUMBER,
  PIECE_BYTES,
  ROW,
  ROWS_MAX,
  SHORT_BYTES,
  TEXT,
  TEXT_BYTES,
} from "../kernel/key-table.ts";
import { pieceEnd, type SumOwner, textWords } from "../kernel/text-words.ts";
import { Slice, slice } from "../slice.ts";
import { Arena, copyWords } from "./arena.ts";
import type { Partitioner } from "./partitioner.ts";
import { type MapBuffer, partitionOf } from "./record-buffer.ts";
import { RecordRows } from "./record-rows.ts";
import type { NumberMerge, ShufflePlan } from "./shuffle-plan.ts";
import type { SortedRecords } from "./sorted-records.ts";

/** With fewer values per key, the table costs more than it saves. */
const WORTHWHILE = 1.3;
const SEEN_MIN = 10_000;
/** After this many repetitions of a key, its numbers go straight to its row. */
const REPEATS_MIN = 3;
/** Only the first keys of a batch are compared with the previous one. Each repeated key starts a batch. */
const COMPARED_KEYS = 16;
/** Bytes per row: its space in the table, and what `sorted` needs. */
const ROW_COST = 120;

export class NumberTable implements MapBuffer, SumOwner {
  readonly isCombined = true;
  readonly #plan: ShufflePlan;
  readonly #partitioner: Partitioner;
  readonly #budget: number;
  readonly #merge: NumberMerge;
  readonly #first: ((number: number) => number) | undefined;
  /** Whether the bytes of a slice are its encoded key. */
  readonly #hasSliceKeys: boolean;
  /** Whether `text-words.ts` pre-sums words. That reorders the additions, so it stops at the first non-integer. */
  #countsWords: boolean;
  /** The number of words that have a sum there. */
  #countedWords = 0;
  readonly #keys: KeyTable = KeyTable.acquire();
  /** Partitions by row, if a user partitioner chose them. It is called when a key is inserted. */
  readonly #partitions: number[] = [0];
  readonly #words = textWords();
  /** The number of pending keys, and the end of the bytes of the long ones. */
  #waiting = 0;
  #longEnd = TEXT;
  /** The address of the latest entry. */
  #lastEntry = 0;
  /** The latest key that was encoded, and how often it has been repeated. */
  #lastKey: unknown;
  #repeats = 0;
  /** The index in `floats` of that key's number, as long as no other key has arrived and none is pending. Or 0. */
  #runAt = 0;
  /** The encoded key being looked up. */
  readonly #scratch = new Arena(1024);
  /** The array with the latest keys, and a view of its buffer. Reading `buffer` costs as much as scanning a word. */
  #seen: Uint8Array = this.#scratch.bytes;
  #seenAt = 0;
  #view: DataView = this.#scratch.view;
  /** Numbers that were added since the table was empty. */
  #added = 0;
  /** The encoded records for `sorted`. */
  readonly #arena = new Arena(1024);
  /** The memory of its keys, apart from pending ones. */
  byteCount = 0;
  isFull = false;

  /** `first` converts the number of a new key, if `merge` is a function. */
  constructor(
    plan: ShufflePlan,
    merge: NumberMerge,
    partitioner: Partitioner,
    budgetBytes: number,
    first?: (number: number) => number,
  ) {
    this.#first = first;
    this.#plan = plan;
    this.#merge = merge;
    this.#hasSliceKeys = plan.key === slice;
    this.#partitioner = partitioner;
    this.#budget = budgetBytes;
    this.#countsWords = plan.key === str && merge === "sum" && !partitioner.needsKey;
  }

  get isEmpty(): boolean {
    return this.#keys.count === 0 && this.#waiting === 0 && this.#countedWords === 0;
  }

  /** The number of keys, as if all pending ones were new. */
  get count(): number {
    return this.#keys.count + this.#waiting;
  }

  get isWasteful(): boolean {
    return this.#added >= SEEN_MIN && this.#added < this.#keys.count * WORTHWHILE;
  }

  add(key: unknown, value: unknown): void {
    const number = this.#numberOf(value);
    const at = this.#runAt;
    if (at === 0 || key !== this.#lastKey) return this.#addKey(key, number);
    // Sorted input and global sums repeat their key, which then need not be encoded.
    const { floats } = this.#keys;
    const merge = this.#merge;
    floats[at] = merge === "sum" ? (floats[at] as number) + number : merge(floats[at] as number, number);
    this.#added++;
  }

  #addKey(key: unknown, number: number): void {
    if (this.#runAt !== 0) this.#endRun();
    // First, because checking the key's type would load it from memory.
    if (this.#countsWords && this.#countWord(key, number)) return;
    if (key instanceof Slice && this.#hasSliceKeys) {
      this.#add(key.bytes, key.from, key.to, key, number);
      return;
    }
    const { row } = picked;
    if (row !== undefined && this.#plan.key === str && typeof key === "string" && row.find(key))
      this.#addFrom(row.view, row.from, row.to - row.from, key, number);
    else {
      const scratch = this.#scratch;
      scratch.length = 0;
      this.#plan.key.write(scratch, key, true);
      this.#addFrom(scratch.view, 0, scratch.length, key, number);
    }
    if (this.#waiting <= COMPARED_KEYS) this.#detectRun(key);
  }

  #detectRun(key: unknown): void {
    this.#repeats = typeof key !== "object" && key === this.#lastKey ? this.#repeats + 1 : 0; // an object may change
    this.#lastKey = key;
    if (this.#repeats < REPEATS_MIN || this.#countedWords > 0 || key === 0) return; // a codec may tell 0 from −0
    this.#settle(key);
    this.#runAt = this.#keys.numberAt(Math.abs(this.#keys.ints[(this.#lastEntry + ROW) / 4] as number));
  }

  #endRun(): void {
    if (!Number.isSafeInteger(this.#keys.floats[this.#runAt])) this.#countsWords = false;
    this.#runAt = 0;
  }

  addWords(bytes: Uint8Array, from: number, to: number, value: unknown): number | undefined {
    if (this.#partitioner.needsKey || !this.#hasSliceKeys) return undefined;
    const number = this.#numberOf(value);
    const keys = this.#keys;
    let count = 0;
    for (let at = from; at < to;) {
      const end = pieceEnd(bytes, at, to);
      const length = end - at;
      if (length > PIECE_BYTES) {
        this.#add(bytes, at, end, undefined, number); // a single word
        count++;
      } else {
        // Every second byte may be a word.
        const isTight = this.#waiting + length / 2 + 1 > ENTRIES_MAX || this.#longEnd + length > TEXT + TEXT_BYTES;
        if (isTight) this.#settle(undefined);
        const source = this.#viewOf(bytes);
        copyWords(keys.view, this.#longEnd, source, this.#seenAt + at, this.#seenAt + end);
        const words = keys.gather(this.#longEnd, this.#longEnd + length, number, this.#waiting);
        this.#longEnd += length;
        this.#waiting += words;
        count += words;
        if (this.#waiting === ENTRIES_MAX) this.#settle(undefined);
      }
      at = end;
    }
    return count;
  }

  #numberOf(value: unknown): number {
    const { start } = this.#plan;
    const number = start === undefined ? value : start(value);
    if (typeof number === "number") return number;
    throw new TypeError(`Cannot combine a ${typeof number}: the job's values are numbers`);
  }

  /** `number` may be the first non-integer. */
  #countWord(word: unknown, number: number): boolean {
    if ((number | 0) !== number) {
      this.#countsWords = false;
      this.takeSums();
      return false;
    }
    const isFirst = this.#words.count(word, number, this);
    if (isFirst === undefined) return false;
    this.#added++;
    if (isFirst) {
      this.#countedWords++;
      this.#measure();
    }
    return true;
  }

  takeSums(): void {
    if (this.#countedWords === 0) return;
    this.#countedWords = 0;
    this.#words.drain((bytes, from, to, sum) => this.#add(bytes, from, to, undefined, sum));
  }

  sorted(): SortedRecords {
    this.takeSums();
    this.#settle(undefined);
    const keys = this.#keys;
    const arena = this.#arena;
    arena.length = 0;
    const records = new RecordRows(keys.count);
    for (let row = 1; row <= keys.count; row++) {
      const from = keys.keyAt(row);
      const to = from + keys.lengthOf(row);
      const keyAt = arena.length;
      arena.appendWords(keys.view, from, to);
      const keyEnd = arena.length;
      f64.write(arena, keys.floats[keys.numberAt(row)] as number, true); // each row has one
      const partition =
        this.#partitions[row] ?? partitionOf(this.#plan, this.#partitioner, keys.bytes, from, to, undefined);
      records.add(arena.bytes, keyAt, keyEnd, arena.length, partition);
    }
    return records.sorted(arena, this.#partitioner.count);
  }

  clear(): void {
    this.#keys.clear();
    this.#partitions.length = 1;
    this.#waiting = 0;
    this.#runAt = 0;
    this.#longEnd = TEXT;
    this.#added = 0;
    this.byteCount = 0;
    this.isFull = false;
  }

  close(): void {
    this.#keys.release();
  }

  /** The key is `bytes[from, to)`. It may change afterwards. */
  #add(bytes: Uint8Array, from: number, to: number, key: unknown, number: number): void {
    const source = this.#viewOf(bytes);
    this.#addFrom(source, this.#seenAt + from, to - from, key, number);
  }

  #addFrom(source: DataView, at: number, length: number, key: unknown, number: number): void {
    if (length > SHORT_BYTES) this.#storeLong(source, at, length);
    const { view } = this.#keys;
    const entry = (this.#lastEntry = ENTRIES + this.#waiting * ENTRY_BYTES);
    if (at + 16 <= source.byteLength) {
      // The bytes after a short key are ignored.
      view.setBigInt64(entry, source.getBigInt64(at, true), true);
      view.setBigInt64(entry + 8, source.getBigInt64(at + 8, true), true);
    } else for (let i = 0; i < length && i < 16; i++) view.setUint8(entry + i, source.getUint8(at + i));
    view.setFloat64(entry + NUMBER, number, true);
    view.setInt32(entry + LENGTH, length, true);
    this.#waiting++;
    if (this.#waiting === ENTRIES_MAX || length > TEXT_BYTES || this.#partitioner.needsKey) this.#settle(key);
  }

  /** `#seenAt` is where the bytes begin in it. */
  #viewOf(bytes: Uint8Array): DataView {
    if (bytes !== this.#seen) {
      this.#seen = bytes;
      this.#seenAt = bytes.byteOffset;
      this.#view = new DataView(bytes.buffer);
    }
    return this.#view;
  }

  /** Stores a key that does not fit in its entry. */
  #storeLong(source: DataView, from: number, length: number): void {
    const keys = this.#keys;
    if (this.#longEnd + length > TEXT + TEXT_BYTES) this.#settle(undefined);
    let address = this.#longEnd;
    if (length > TEXT_BYTES) {
      // It is inserted immediately, so copy it to where it will stay if it is new.
      keys.reserve(1, length);
      address = keys.keysEnd;
    } else this.#longEnd += length;
    copyWords(keys.view, address, source, from, from + length);
    keys.view.setInt32(ENTRIES + this.#waiting * ENTRY_BYTES + KEY_ADDRESS, address, true);
  }

  /** Merges the pending numbers. `key` is passed to a user partitioner, in which case only one is pending. */
  #settle(key: unknown): void {
    const count = this.#waiting;
    if (count === 0) return;
    const keys = this.#keys;
    keys.reserve(count, this.#longEnd - TEXT);
    this.#waiting = 0;
    this.#longEnd = TEXT;
    this.#added += count;
    const before = keys.count;
    const merge = this.#merge;
    const rows = keys.settle(count, merge === "sum");
    if (merge !== "sum") this.#join(count, merge);
    if (rows > before && this.#partitioner.needsKey) this.#choose(rows, key);
    this.#measure();
  }

  /** record-buffer/memory-budget */
  #measure(): void {
    const { count, keyBytes } = this.#keys;
    const rows = count + this.#countedWords;
    this.byteCount = keyBytes * 2 + rows * ROW_COST;
    this.isFull = this.byteCount >= this.#budget || rows + ENTRIES_MAX > ROWS_MAX;
  }

  #join(count: number, merge: (a: number, b: number) => number): void {
    const { ints, floats } = this.#keys;
    for (let at = ENTRIES; at < ENTRIES + count * ENTRY_BYTES; at += ENTRY_BYTES) {
      const row = ints[(at + ROW) / 4] as number; // each entry has one now
      const address = this.#keys.numberAt(Math.abs(row));
      const number = floats[(at + NUMBER) / 8] as number;
      floats[address] = row < 0 ? (this.#first?.(number) ?? number) : merge(floats[address] as number, number);
    }
  }

  /** Chooses the partition of a new key. If the user's function throws, the key is removed again. */
  #choose(row: number, key: unknown): void {
    const keys = this.#keys;
    const from = keys.keyAt(row);
    try {
      const to = from + keys.lengthOf(row);
      this.#partitions[row] = partitionOf(this.#plan, this.#partitioner, keys.bytes, from, to, key);
    } catch (error) {
      keys.removeLast();
      throw error;
    }
  }
}
