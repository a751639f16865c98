/**
 * The index of blob locations: a hash table in typed arrays, because a node has millions of blobs and an object for
 * each would take five times the memory. An entry takes 32 bytes, or 43 to 85 including empty buckets.
 *
 * The table is split into shards that resize independently, so that no insertion has to rehash millions of entries.
 */
import { assert } from "../../base/assert.ts";
import { mix32 } from "../../base/murmur.ts";
import { UNIT_BYTES } from "./blob-format.ts";
import type { BlobId } from "./blob-id.ts";

export const INDEX_PARTS = 256;
const WORDS = 8;
const CAPACITY_MIN = 8;

/** The position of a record. */
export interface BlobLocation {
  readonly segment: number;
  readonly offset: number;
}

export interface IndexEntry extends BlobLocation {
  readonly id: BlobId;
  readonly slot: number;
  readonly bodyBytes: number;
}

export class BlobIndex {
  readonly #shards: readonly Shard[] = Array.from({ length: INDEX_PARTS }, () => new Shard());
  readonly #slotCounts = new Map<number, number>();

  /** The number of blobs in each slot that has any. */
  get slotCounts(): ReadonlyMap<number, number> {
    return this.#slotCounts;
  }

  get size(): number {
    let sum = 0;
    for (const shard of this.#shards) sum += shard.size;
    return sum;
  }

  get(id: BlobId): IndexEntry | undefined {
    return this.#shardOf(id).get(id);
  }

  /** Adds the blob, or replaces its entry. */
  set(entry: IndexEntry): void {
    const shard = this.#shardOf(entry.id);
    this.#count(shard.slotOf(entry.id), -1);
    shard.set(entry);
    this.#count(entry.slot, 1);
  }

  delete(id: BlobId): boolean {
    const shard = this.#shardOf(id);
    this.#count(shard.slotOf(id), -1);
    return shard.delete(id);
  }

  /** False if the blob was deleted, replaced or moved since `entry` was read. */
  isCurrent({ id, segment, offset }: IndexEntry): boolean {
    const now = this.get(id);
    return now?.segment === segment && now.offset === offset;
  }

  /** Returns the entries of one of the `INDEX_PARTS` shards, unordered. Incremental work takes one shard per step. */
  entriesOf(shard: number): IndexEntry[] {
    return this.#shards[shard]?.entries() ?? [];
  }

  #count(slot: number | undefined, change: 1 | -1): void {
    if (slot === undefined) return;
    const count = (this.#slotCounts.get(slot) ?? 0) + change;
    if (count === 0) this.#slotCounts.delete(slot);
    else this.#slotCounts.set(slot, count);
  }

  #shardOf(id: BlobId): Shard {
    return this.#shards[hash(id) >>> 24] as Shard; // there are 256
  }
}

/** An open-addressing hash table with linear probing. An empty bucket has segment 0. */
class Shard {
  #words = new Uint32Array(CAPACITY_MIN * WORDS);
  #mask = CAPACITY_MIN - 1;
  size = 0;

  get(id: BlobId): IndexEntry | undefined {
    const at = this.#find(id);
    return this.#words[at + 4] === 0 ? undefined : this.#read(at);
  }

  slotOf(id: BlobId): number | undefined {
    const at = this.#find(id);
    return this.#words[at + 4] === 0 ? undefined : this.#words[at + 7];
  }

  set(entry: IndexEntry): void {
    assert(entry.segment > 0 && entry.offset % UNIT_BYTES === 0, "the location fits the index", {
      segment: entry.segment,
      offset: entry.offset,
    });
    if (4 * (this.size + 1) > 3 * (this.#mask + 1)) this.#grow();
    const at = this.#find(entry.id);
    if (this.#words[at + 4] === 0) this.size++;
    const { session, counter } = entry.id;
    this.#words[at] = session; // a typed array takes the value modulo 2^32
    this.#words[at + 1] = Math.floor(session / 0x1_0000_0000);
    this.#words[at + 2] = counter;
    this.#words[at + 3] = Math.floor(counter / 0x1_0000_0000);
    this.#words[at + 4] = entry.segment;
    this.#words[at + 5] = entry.offset / UNIT_BYTES;
    this.#words[at + 6] = entry.bodyBytes;
    this.#words[at + 7] = entry.slot;
  }

  /** Backward-shift deletion: moves later entries of the same run into the gap, so that no probe stops there. */
  delete(id: BlobId): boolean {
    let gap = this.#find(id);
    if (this.#words[gap + 4] === 0) return false;
    this.size--;
    const end = (this.#mask + 1) * WORDS;
    for (let at = (gap + WORDS) % end; this.#words[at + 4] !== 0; at = (at + WORDS) % end) {
      const home = this.#homeOf(at);
      const isBetween = gap <= at ? gap < home && home <= at : gap < home || home <= at;
      if (isBetween) continue;
      this.#words.copyWithin(gap, at, at + WORDS);
      gap = at;
    }
    this.#words.fill(0, gap, gap + WORDS);
    return true;
  }

  entries(): IndexEntry[] {
    const found: IndexEntry[] = [];
    for (let at = 0; at < this.#words.length; at += WORDS) if (this.#words[at + 4] !== 0) found.push(this.#read(at));
    return found;
  }

  #read(at: number): IndexEntry {
    const word = (index: number): number => this.#words[at + index] as number; // an entry has eight words
    return {
      id: { session: word(1) * 0x1_0000_0000 + word(0), counter: word(3) * 0x1_0000_0000 + word(2) },
      segment: word(4),
      offset: word(5) * UNIT_BYTES,
      bodyBytes: word(6),
      slot: word(7),
    };
  }

  #homeOf(at: number): number {
    const word = (index: number): number => this.#words[at + index] as number;
    return (hashWords(word(0), word(1), word(2), word(3)) & this.#mask) * WORDS;
  }

  /** Returns the entry's bucket, or the empty bucket where it would be inserted. */
  #find(id: BlobId): number {
    const [a, b] = [id.session >>> 0, Math.floor(id.session / 0x1_0000_0000)];
    const [c, d] = [id.counter >>> 0, Math.floor(id.counter / 0x1_0000_0000)];
    const words = this.#words;
    const end = (this.#mask + 1) * WORDS;
    for (let at = (hashWords(a, b, c, d) & this.#mask) * WORDS; ; at = (at + WORDS) % end) {
      if (words[at + 4] === 0) return at;
      if (words[at] === a && words[at + 2] === c && words[at + 1] === b && words[at + 3] === d) return at;
    }
  }

  #grow(): void {
    const old = this.#words;
    this.#mask = 2 * this.#mask + 1;
    this.#words = new Uint32Array((this.#mask + 1) * WORDS);
    for (let from = 0; from < old.length; from += WORDS) {
      if (old[from + 4] === 0) continue;
      const word = (index: number): number => old[from + index] as number;
      let at = (hashWords(word(0), word(1), word(2), word(3)) & this.#mask) * WORDS;
      while (this.#words[at + 4] !== 0) at = (at + WORDS) % this.#words.length;
      this.#words.set(old.subarray(from, from + WORDS), at);
    }
  }
}

function hash(id: BlobId): number {
  return hashWords(
    id.session >>> 0,
    Math.floor(id.session / 0x1_0000_0000),
    id.counter >>> 0,
    Math.floor(id.counter / 0x1_0000_0000),
  );
}

/** The MurmurHash3 finalizer, applied to each word in turn. */
function hashWords(a: number, b: number, c: number, d: number): number {
  let h = mix32(a ^ 0x9e3779b9);
  h = mix32(h ^ b);
  h = mix32(h ^ c);
  return mix32(h ^ d) >>> 0;
}
