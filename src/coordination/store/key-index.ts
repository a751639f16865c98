/**
 * The in-memory index: which revisions each key has in the history on disk (`treeIndex` in etcd). A key is a string
 * here, with one character per byte, so that `<` compares the bytes.
 *
 * Cost with n keys: `get` O(1); a new key O(log n) and moving at most BLOCK_KEYS pointers; a range O(log n + its keys).
 *
 * key-index/sorted-blocks. Every name in the map is in exactly one block, and vice versa. Blocks are sorted, and none
 *     is empty.
 * key-index/ascending-revisions. The revisions of an entry ascend. The fields of the entry belong to the newest one.
 */
import { assert } from "../../base/assert.ts";
import { lowerBound } from "../../base/partition-point.ts";
import type { HistoryRecord } from "./record.ts";

const BLOCK_KEYS = 512;

export interface KeyRevision {
  readonly main: number;
  readonly sub: number;
}

/** The revisions of one key. The fields describe the newest one; `#older` has the others. */
export class KeyEntry {
  readonly name: string;
  main: number;
  sub: number;
  tombstone: boolean;
  /** When the key was created, after its last deletion if there was one. 0 while it is deleted. */
  createRevision: number;
  version: number;
  lease: bigint;
  /** The newest record, if it was read from disk recently. `RecordCache` manages this field. */
  cached: HistoryRecord | undefined = undefined;
  cacheMark = 0;
  /** Ascending pairs (main, sub · 2 + tombstone). Undefined for most keys after a compaction. */
  #older: number[] | undefined = undefined;

  constructor(name: string, main: number, sub: number) {
    this.name = name;
    this.main = main;
    this.sub = sub;
    this.tombstone = false;
    this.createRevision = 0;
    this.version = 0;
    this.lease = 0n;
  }

  /** Makes (main, sub) the newest revision. The caller must set the other fields. */
  advance(main: number, sub: number): void {
    const isNewer = main > this.main || (main === this.main && sub > this.sub);
    assert(isNewer, "key-index/ascending-revisions: revisions of a key ascend", { main, sub, newest: this.main });
    const flagged = this.sub * 2 + (this.tombstone ? 1 : 0);
    if (this.#older === undefined) this.#older = [this.main, flagged];
    else this.#older.push(this.main, flagged);
    this.main = main;
    this.sub = sub;
  }

  /** The revision whose value a read at `revision` sees; undefined if the key did not exist then. */
  at(revision: number): KeyRevision | undefined {
    if (this.main <= revision) return this.tombstone ? undefined : this;
    const older = this.#older;
    if (older === undefined) return undefined;
    let low = 0;
    let high = older.length / 2; // ends as the index of the first pair after `revision`
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((older[2 * middle] ?? 0) <= revision) low = middle + 1;
      else high = middle;
    }
    if (low === 0) return undefined;
    const main = older[2 * (low - 1)] ?? 0;
    const flagged = older[2 * (low - 1) + 1] ?? 0;
    return (flagged & 1) === 1 ? undefined : { main, sub: Math.floor(flagged / 2) };
  }

  /**
   * Removes every revision that no read at `revision` or later can see, and calls `drop` for each. A change made *at*
   * `revision` stays, even a deletion, so that a watch that starts there misses nothing. Returns true if the key has no
   * revision left.
   */
  compact(revision: number, drop: (main: number, sub: number) => void): boolean {
    const older = this.#older;
    if (older !== undefined) {
      const retained: number[] = [];
      for (let i = 0; i < older.length; i += 2) {
        const main = older[i] ?? 0;
        const flagged = older[i + 1] ?? 0;
        const nextMain = i + 2 < older.length ? (older[i + 2] ?? 0) : this.main;
        const superseded = main < revision && (nextMain <= revision || (flagged & 1) === 1);
        if (superseded) drop(main, Math.floor(flagged / 2));
        else retained.push(main, flagged);
      }
      this.#older = retained.length === 0 ? undefined : retained;
    }
    if (!this.tombstone || this.main >= revision) return false;
    drop(this.main, this.sub);
    return this.#older === undefined;
  }
}

export class KeyIndex {
  readonly #entries = new Map<string, KeyEntry>();
  #blocks: KeyEntry[][] = [];
  /** Incremented when a block changes. A sliced range read must then seek to its position again. */
  #changes = 0;
  /** The length of all names. */
  nameBytes = 0;

  get size(): number {
    return this.#entries.size;
  }

  get(name: string): KeyEntry | undefined {
    return this.#entries.get(name);
  }

  /** Adds an entry whose name is new. */
  add(entry: KeyEntry): void {
    assert(!this.#entries.has(entry.name), "key-index/sorted-blocks: a name is in the index only once");
    this.#entries.set(entry.name, entry);
    this.nameBytes += entry.name.length;
    this.#changes++;
    const at = this.#blockOf(entry.name);
    const block = this.#blocks[at];
    if (block === undefined) {
      this.#blocks.push([entry]);
      return;
    }
    const last = block[block.length - 1];
    if (last !== undefined && last.name < entry.name) block.push(entry);
    else block.splice(lowerBound(block, entry.name), 0, entry);
    if (block.length <= BLOCK_KEYS) return;
    // After an append at the end, split off only the new key. So keys that arrive in order fill their blocks.
    const cut = block[block.length - 1] === entry ? BLOCK_KEYS : BLOCK_KEYS >> 1;
    this.#blocks.splice(at + 1, 0, block.splice(cut));
  }

  remove(name: string): void {
    const existed = this.#entries.delete(name);
    assert(existed, "key-index/sorted-blocks: the removed name is in the index");
    this.nameBytes -= name.length;
    this.#changes++;
    const at = this.#blockOf(name);
    const block = this.#blocks[at];
    assert(block !== undefined, "key-index/sorted-blocks: a name in the map is in a block");
    const i = lowerBound(block, name);
    assert(block[i]?.name === name, "key-index/sorted-blocks: a name in the map is in its block");
    block.splice(i, 1);
    if (block.length === 0) this.#blocks.splice(at, 1);
  }

  clear(): void {
    this.#entries.clear();
    this.nameBytes = 0;
    this.#blocks = [];
    this.#changes++;
  }

  /** The entries with from ≤ name < to, sorted. After a change of the index, it resumes after the last one. */
  *range(from: string, to: string | undefined): Generator<KeyEntry, void, undefined> {
    if (to !== undefined && from >= to) return;
    let at = this.#blockOf(from);
    let block = this.#blocks[at];
    let i = lowerBound(block ?? [], from);
    while (block !== undefined) {
      // Computed once per block, because comparing each name costs as much as the rest of a deletion.
      const end = to === undefined ? block.length : lowerBound(block, to);
      const isLast = end < block.length;
      const changes = this.#changes;
      let last: KeyEntry | undefined;
      while (i < end && changes === this.#changes) {
        last = block[i++];
        if (last !== undefined) yield last; // always: `i` was below the length
      }
      if (changes !== this.#changes && last !== undefined) {
        const next = `${last.name}\0`; // the least name greater than this one
        at = this.#blockOf(next);
        block = this.#blocks[at];
        i = lowerBound(block ?? [], next);
        continue;
      }
      if (isLast) return;
      block = this.#blocks[++at];
      i = 0;
    }
  }

  /** The next `count` entries after the name `after`; without `after`, the first ones. */
  page(after: string | undefined, count: number): KeyEntry[] {
    const page: KeyEntry[] = [];
    const from = after === undefined ? "" : `${after}\0`; // the least name greater than `after`
    for (const entry of this.range(from, undefined)) {
      page.push(entry);
      if (page.length === count) break;
    }
    return page;
  }

  /** The index of the block in which `name` is or would be: the last block that begins at or before it, or 0. */
  #blockOf(name: string): number {
    const blocks = this.#blocks;
    let low = 0;
    let high = blocks.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const first = blocks[middle]?.[0];
      if (first !== undefined && first.name <= name) low = middle + 1;
      else high = middle;
    }
    return low === 0 ? 0 : low - 1;
  }
}
