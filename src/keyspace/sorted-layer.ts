/**
 * A sorted map in memory. Its entries carry their own names and are kept in sorted chunks. Costs, with n entries in
 * about n/96 chunks: `get` and `put` take O(log n), and `put` moves a part of one chunk. `view` takes O(n/96), and
 * after it each chunk is copied before its first change. Names have one character for each byte, so that they sort as
 * the bytes do (memcmp).
 *
 * New entries wait in a hash map until a cursor or a view needs their order. Most are replaced or deleted before that.
 */
import { assert } from "../base/assert.ts";
import { lowerBound } from "../base/partition-point.ts";
import { RenewedMap } from "../base/renewed-map.ts";

const CHUNK_MAX = 128;
const UNSORTED_MAX = 512;

export interface Named {
  readonly name: string;
}

interface Chunk<E> {
  readonly entries: E[];
  /** The era in which the chunk was created. Chunks of earlier eras are shared with a view and must not be changed. */
  readonly generation: number;
}

/** Iterates over a part of the map. `current` is undefined at the end. */
export interface LayerCursor<E> {
  readonly current: E | undefined;
  advance(): void;
}

export class SortedLayer<E extends Named> {
  readonly #chunks: Chunk<E>[];
  /** The lower bound of each chunk but the first. A search here touches far less memory than one in the chunks. */
  readonly #starts: string[];
  #generation = 0;
  #count: number;
  /** Entries whose names are in no chunk. */
  #unsorted: RenewedMap<string, E> | undefined;

  constructor(chunks: Chunk<E>[] = [], starts: string[] = [], count = 0) {
    this.#starts = starts;
    this.#chunks = chunks;
    this.#count = count;
  }

  get count(): number {
    return this.#count;
  }

  get(name: string): E | undefined {
    return this.#count === 0 ? undefined : (this.#unsorted?.get(name) ?? this.#search(name));
  }

  #search(name: string): E | undefined {
    const last = this.#chunks.at(-1)?.entries.at(-1);
    if (last === undefined || last.name < name) return undefined; // names often come in ascending order
    const entries = this.#chunks[this.#chunkOf(name)]?.entries;
    if (entries === undefined) return undefined;
    const entry = entries[lowerBound(entries, name)];
    return entry?.name === name ? entry : undefined;
  }

  /** Replaces an entry of the same name. */
  put(entry: E): void {
    if (this.#search(entry.name) !== undefined) return this.#insert(entry);
    const unsorted = (this.#unsorted ??= new RenewedMap<string, E>());
    const { size } = unsorted;
    unsorted.set(entry.name, entry);
    this.#count += unsorted.size - size;
    if (size >= UNSORTED_MAX) this.#sort();
  }

  #sort(): void {
    const unsorted = this.#unsorted;
    if (unsorted === undefined || unsorted.size === 0) return;
    for (const entry of unsorted.values()) this.#insert(entry);
    unsorted.clear();
  }

  #insert(entry: E): void {
    const { name } = entry;
    if (this.#chunks.length === 0) this.#chunks.push({ entries: [], generation: this.#generation });
    const index = this.#chunkOf(name);
    const entries = this.#writable(index);
    const { length } = entries;
    const last = entries[length - 1];
    const at = last !== undefined && last.name < name ? length : lowerBound(entries, name); // keys often come in order
    if (at < length && entries[at]?.name === name) {
      entries[at] = entry;
      return;
    }
    if (at === length) entries.push(entry);
    else entries.splice(at, 0, entry);
    if (entries.length <= CHUNK_MAX) return;
    // A chunk that grew at its end keeps seven eighths of its entries: names often come in order, and then nothing more
    // is added to it.
    const upper = entries.splice(at === length ? CHUNK_MAX - (CHUNK_MAX >> 3) : CHUNK_MAX >> 1);
    this.#chunks.splice(index + 1, 0, { entries: upper, generation: this.#generation });
    this.#starts.splice(index, 0, (upper[0] as E).name); // both parts have entries
  }

  delete(name: string): void {
    if (this.#unsorted?.delete(name) === true) {
      this.#count--;
      return;
    }
    if (this.#search(name) === undefined) return;
    const index = this.#chunkOf(name);
    const entries = this.#writable(index);
    entries.splice(lowerBound(entries, name), 1);
    this.#count--;
    if (entries.length > 0) return;
    this.#chunks.splice(index, 1);
    this.#starts.splice(Math.max(0, index - 1), 1);
  }

  /** Returns a read-only view of the current content. Later changes of this map do not affect it. */
  view(): SortedLayer<E> {
    this.#sort();
    this.#generation++;
    return new SortedLayer(this.#chunks.slice(), this.#starts.slice(), this.#count);
  }

  /** Iterates over [from, to), or to the end if `to` is undefined. The map must not change meanwhile. */
  cursor(from: string, to: string | undefined, reverse = false): LayerCursor<E> {
    this.#sort();
    return reverse
      ? new Backward(this.#chunks, from, this.#position(to))
      : new Forward(this.#chunks, this.#position(from), to);
  }

  /** The position of the first entry that is not below `name`; `name` undefined: the position after the last entry. */
  #position(name: string | undefined): Position {
    if (name === undefined) return { chunk: this.#chunks.length, at: 0 };
    const chunk = this.#chunkOf(name);
    return { chunk, at: lowerBound(this.#chunks[chunk]?.entries ?? [], name) };
  }

  /** The index of the last chunk whose lower bound is not above `name`; 0 if there is none. */
  #chunkOf(name: string): number {
    const starts = this.#starts;
    let low = 0;
    let high = starts.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((starts[middle] as string) <= name)
        low = middle + 1; // in bounds
      else high = middle;
    }
    return low;
  }

  #writable(index: number): E[] {
    const chunk = this.#chunks[index];
    assert(chunk !== undefined, "a chunk below the count");
    if (chunk.generation === this.#generation) return chunk.entries;
    const copy = { entries: chunk.entries.slice(), generation: this.#generation };
    this.#chunks[index] = copy;
    return copy.entries;
  }
}

/** The position of an entry. If `at` is the length of the chunk, it is before the next chunk's first entry. */
interface Position {
  readonly chunk: number;
  readonly at: number;
}

class Forward<E extends Named> implements LayerCursor<E> {
  current: E | undefined;
  readonly #chunks: readonly Chunk<E>[];
  readonly #to: string | undefined;
  #chunk: number;
  #at: number;

  constructor(chunks: readonly Chunk<E>[], { chunk, at }: Position, to: string | undefined) {
    this.#chunks = chunks;
    this.#chunk = chunk;
    this.#at = at - 1;
    this.#to = to;
    this.advance();
  }

  advance(): void {
    this.#at++;
    for (;;) {
      const entries = this.#chunks[this.#chunk]?.entries;
      const next = entries?.[this.#at];
      if (next !== undefined) {
        this.current = this.#to === undefined || next.name < this.#to ? next : undefined;
        return;
      }
      if (entries === undefined) {
        this.current = undefined;
        return;
      }
      this.#chunk++;
      this.#at = 0;
    }
  }
}

class Backward<E extends Named> implements LayerCursor<E> {
  current: E | undefined;
  readonly #chunks: readonly Chunk<E>[];
  readonly #from: string;
  #chunk: number;
  /** The position of `current`; the next entry is before it. */
  #at: number;

  constructor(chunks: readonly Chunk<E>[], from: string, { chunk, at }: Position) {
    this.#chunks = chunks;
    this.#from = from;
    this.#chunk = chunk;
    this.#at = at;
    this.advance();
  }

  advance(): void {
    this.#at--;
    while (this.#at < 0 && this.#chunk > 0) {
      this.#chunk--;
      this.#at = (this.#chunks[this.#chunk]?.entries.length ?? 0) - 1;
    }
    const next = this.#chunks[this.#chunk]?.entries[this.#at];
    this.current = next !== undefined && next.name >= this.#from ? next : undefined;
  }
}
