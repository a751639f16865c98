/**
 * An ordered map from byte keys to byte values in memory: a list of sorted chunks. Costs for n entries in about n/128
 * chunks: get, put and delete O(log n), plus moving one chunk's entries; view O(n/128), and then each chunk is copied
 * before its first change. Keys are compared as strings with one character per byte, which is the order of memcmp.
 */
import { assert } from "../../base/assert.ts";
import { lowerBound, partitionPoint } from "../../base/partition-point.ts";

const CHUNK_ENTRIES_MAX = 256;

export interface MapEntry {
  /** One character per byte. */
  readonly name: string;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

interface Chunk {
  readonly entries: MapEntry[];
  /**
   * For copy-on-write: the era in which the chunk was created. Each view begins a new era, and only chunks of the
   * current era may be changed, because views share the others.
   */
  readonly generation: number;
}

/** An immutable view of the map. */
export interface MapView {
  get(name: string): MapEntry | undefined;
  /** Entries in [from, to); `to` undefined: to the end. Backwards with `reverse`. */
  range(from: string, to: string | undefined, reverse: boolean): Iterable<MapEntry>;
}

export class SortedMap implements MapView {
  #chunks: Chunk[] = [];
  #generation = 0;
  #count = 0;
  #bytes = 0;

  get count(): number {
    return this.#count;
  }

  /** Sum of the lengths of keys and values. */
  get bytes(): number {
    return this.#bytes;
  }

  get(name: string): MapEntry | undefined {
    return findEntry(this.#chunks, name);
  }

  range(from: string, to: string | undefined, reverse: boolean): Iterable<MapEntry> {
    return rangeOf(this.#chunks, from, to, reverse);
  }

  /** Returns an immutable view of the current contents. */
  view(): MapView {
    const chunks = this.#chunks.slice();
    this.#generation++;
    return {
      get: (name) => findEntry(chunks, name),
      range: (from, to, reverse) => rangeOf(chunks, from, to, reverse),
    };
  }

  put(entry: MapEntry): void {
    if (this.#chunks.length === 0) this.#chunks.push({ entries: [], generation: this.#generation });
    const index = chunkIndex(this.#chunks, entry.name);
    const { entries } = this.#writable(index);
    const at = lowerBound(entries, entry.name);
    const before = entries[at];
    this.#bytes += entry.key.length + entry.value.length;
    if (before?.name === entry.name) {
      this.#bytes -= before.key.length + before.value.length;
      entries[at] = entry;
      return;
    }
    entries.splice(at, 0, entry);
    this.#count++;
    if (entries.length > CHUNK_ENTRIES_MAX) {
      const upper = entries.splice(entries.length >> 1);
      this.#chunks.splice(index + 1, 0, { entries: upper, generation: this.#generation });
    }
  }

  delete(name: string): void {
    if (this.get(name) !== undefined) this.deleteRange(name, `${name}\0`);
  }

  /** Removes all entries in [from, to). */
  deleteRange(from: string, to: string): void {
    for (let index = chunkIndex(this.#chunks, from); ;) {
      const chunk = this.#chunks[index];
      if (chunk === undefined) return;
      const { length } = chunk.entries;
      const first = lowerBound(chunk.entries, from);
      const end = lowerBound(chunk.entries, to);
      if (first < end) this.#remove(index, first, end);
      if (end < length) return; // the rest of this chunk is at or above `to`
      if (first > 0 || length === 0) index++; // otherwise the chunk was removed, and the next one has its index
    }
  }

  #remove(index: number, first: number, end: number): void {
    const { entries } = this.#writable(index);
    for (const { key, value } of entries.splice(first, end - first)) this.#bytes -= key.length + value.length;
    this.#count -= end - first;
    if (entries.length === 0) this.#chunks.splice(index, 1);
  }

  #writable(index: number): Chunk {
    const chunk = this.#chunks[index];
    assert(chunk !== undefined, "a chunk below the count");
    if (chunk.generation === this.#generation) return chunk;
    const copy = { entries: chunk.entries.slice(), generation: this.#generation };
    this.#chunks[index] = copy;
    return copy;
  }
}

/** The last chunk whose first entry is not above `name`; 0 if there is none. */
function chunkIndex(chunks: readonly Chunk[], name: string): number {
  const isNotAbove = (at: number): boolean => {
    const first = chunks[at]?.entries[0];
    return first !== undefined && first.name <= name;
  };
  return Math.max(0, partitionPoint(0, chunks.length, isNotAbove) - 1);
}

function findEntry(chunks: readonly Chunk[], name: string): MapEntry | undefined {
  const entries = chunks[chunkIndex(chunks, name)]?.entries;
  if (entries === undefined) return undefined;
  const entry = entries[lowerBound(entries, name)];
  return entry?.name === name ? entry : undefined;
}

function* rangeOf(
  chunks: readonly Chunk[],
  from: string,
  to: string | undefined,
  reverse: boolean,
): Generator<MapEntry, void, undefined> {
  if (reverse) {
    let index = to === undefined ? chunks.length - 1 : chunkIndex(chunks, to);
    for (; index >= 0; index--) {
      const entries = chunks[index]?.entries ?? [];
      for (let at = (to === undefined ? entries.length : lowerBound(entries, to)) - 1; at >= 0; at--) {
        const entry = entries[at];
        if (entry === undefined || entry.name < from) return;
        yield entry;
      }
    }
    return;
  }
  for (let index = chunkIndex(chunks, from); index < chunks.length; index++) {
    const entries = chunks[index]?.entries ?? [];
    for (let at = lowerBound(entries, from); at < entries.length; at++) {
      const entry = entries[at];
      if (entry === undefined || (to !== undefined && entry.name >= to)) return;
      yield entry;
    }
  }
}
