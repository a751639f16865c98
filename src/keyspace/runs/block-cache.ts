/**
 * Verified blocks and filter pages of all tablets of a node, for point reads and short scans. Long scans bypass it.
 * Each segment has an array of its cached blocks, so a hit needs no hash table.
 *
 * A full cache admits only a fraction of the blocks that were missing. Frequently read blocks still get in soon, and
 * random reads of a large table do not replace the whole cache several times a second. Each replaced block is garbage
 * that only a full collection of the heap frees. For the same reason, a block's first point read does not offer it.
 */
import { Prng } from "../../base/prng.ts";
import { Block } from "./block.ts";

const ADMITTED_ONE_IN = 16;
/** The blocks that were read last, for lookups of neighbouring keys. */
const RECENT_BYTES = 256 * 1024;
/** The memory of a cached block, in addition to its bytes. */
const BLOCK_OVERHEAD_BYTES = 300;

/** The loaded indexes that may have served only scans. With many more, a scan would fill the old generation. */
export const SCANNED_INDEXES_MAX = 32;

/** A block, or a page of a filter. The pages of a segment have the numbers after those of its blocks. */
type Cached = Block | Uint8Array;

/** What the cache has of one segment, by number. */
export class CachedBlocks {
  readonly slots: (Cached | undefined)[];
  /** 1: read since its last chance, or since its eviction. */
  readonly used: Uint8Array;

  constructor(count: number) {
    this.slots = new Array<Cached | undefined>(count).fill(undefined);
    this.used = new Uint8Array(count);
  }

  get(number: number): Cached | undefined {
    this.used[number] = 1;
    return this.slots[number];
  }
}

/** Evicts the next block in a circle that has not been read since its last chance (CLOCK). */
class ClockBlocks {
  bytes = 0;
  readonly #bytesMax: number;
  /** The circle, as two parallel lists. */
  readonly #segments: CachedBlocks[] = [];
  readonly #numbers: number[] = [];
  #hand = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** The slot is empty. */
  add(segment: CachedBlocks, number: number, block: Cached): void {
    if (sizeOf(block) > this.#bytesMax / 4) return;
    this.bytes += sizeOf(block);
    let at = this.#numbers.length;
    while (this.bytes > this.#bytesMax) {
      if (at < this.#numbers.length) this.#close(at);
      at = this.#nextVictim();
      this.#release(at);
    }
    this.#segments[at] = segment;
    this.#numbers[at] = number;
    segment.slots[number] = block;
    segment.used[number] = 0;
  }

  evict(segments: ReadonlySet<CachedBlocks>): void {
    for (let at = this.#segments.length - 1; at >= 0; at--) {
      if (!segments.has(this.#segments[at] as CachedBlocks)) continue; // a position in the circle; also below
      this.#release(at);
      this.#close(at);
    }
  }

  #nextVictim(): number {
    for (;;) {
      const at = this.#hand < this.#numbers.length ? this.#hand : 0;
      const { used } = this.#segments[at] as CachedBlocks;
      const number = this.#numbers[at] as number;
      this.#hand = at + 1;
      if (used[number] === 0) return at;
      used[number] = 0;
    }
  }

  #release(at: number): void {
    const { slots } = this.#segments[at] as CachedBlocks;
    const number = this.#numbers[at] as number;
    this.bytes -= sizeOf(slots[number] as Cached);
    slots[number] = undefined;
  }

  /** Removes a released position from the circle. */
  #close(at: number): void {
    const segment = this.#segments.pop() as CachedBlocks;
    const number = this.#numbers.pop() as number;
    if (at === this.#numbers.length) return;
    this.#segments[at] = segment;
    this.#numbers[at] = number;
  }
}

const sizeOf = (cached: Cached): number =>
  (cached instanceof Block ? cached.bytes : cached).length + BLOCK_OVERHEAD_BYTES;

export class BlockCache {
  readonly #bytesMax: number;
  readonly #segments = new Map<number, CachedBlocks>();
  readonly #blocks: ClockBlocks;
  readonly #recent: ClockBlocks;
  readonly #random = new Prng(1);
  /** A circle of the functions that drop the indexes that were loaded last. */
  readonly #indexes: (() => void)[] = [];
  #nextIndex = 0;
  hits = 0;
  misses = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#blocks = new ClockBlocks(bytesMax);
    this.#recent = new ClockBlocks(Math.min(RECENT_BYTES, bytesMax));
  }

  get bytes(): number {
    return this.#blocks.bytes + this.#recent.bytes;
  }

  /** `count`: the number of the segment's blocks and filter pages. */
  of(segment: number, count: number): CachedBlocks {
    let blocks = this.#segments.get(segment);
    if (blocks === undefined) this.#segments.set(segment, (blocks = new CachedBlocks(count)));
    return blocks;
  }

  /** Calls `drop` when many more have been loaded, so that the scan of a large table does not leave all in memory. */
  indexLoaded(drop: () => void): void {
    const at = this.#nextIndex;
    this.#nextIndex = (at + 1) % SCANNED_INDEXES_MAX;
    this.#indexes[at]?.();
    this.#indexes[at] = drop;
  }

  /** Called after a miss. A page serves thousands of keys, so it is always admitted. */
  addFilterPage(segment: CachedBlocks, number: number, page: Uint8Array): void {
    this.#blocks.add(segment, number, page);
  }

  /** Called after a miss. */
  offer(segment: CachedBlocks, number: number, block: Block): void {
    const hasSpace = this.#blocks.bytes + sizeOf(block) <= this.#bytesMax;
    const target = hasSpace || this.#random.below(ADMITTED_ONE_IN) === 0 ? this.#blocks : this.#recent;
    target.add(segment, number, block);
  }

  /** Called for deleted segments. Their blocks would otherwise fill the cache, however little data the node has. */
  evict(ids: readonly number[]): void {
    const segments = new Set(ids.flatMap((id) => this.#segments.get(id) ?? []));
    if (segments.size === 0) return;
    for (const id of ids) this.#segments.delete(id);
    this.#blocks.evict(segments);
    this.#recent.evict(segments);
  }
}
