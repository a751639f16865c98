/**
 * Verified blocks and filter pages of all tablets of a node, for point reads and short scans. Long scans bypass it.
 *
 * A full cache admits only a fraction of the blocks that were missing. Frequently read blocks still get in soon, and
 * random reads of a large table do not replace the whole cache several times a second. Each replaced block is garbage
 * that only a full collection of the heap frees.
 */
import { Prng } from "../../base/prng.ts";
import { Block } from "./block.ts";

const ADMITTED_ONE_IN = 16;
/** The blocks that were read last, for lookups of neighbouring keys. */
const RECENT_BYTES = 256 * 1024;
/** The memory of a cached block, in addition to its bytes. */
const BLOCK_OVERHEAD_BYTES = 400;
/** Later blocks of a segment are not cached. */
const BLOCKS_MAX = 2 ** 13;

/** A block, or a page of a filter. The pages of a segment have the numbers after those of its blocks. */
type Cached = Block | Uint8Array;

/** Evicts the oldest block that has not been read since its last chance (CLOCK). A hit changes only a flag. */
class ClockBlocks {
  bytes = 0;
  readonly #bytesMax: number;
  /** The oldest first. */
  readonly #entries = new Map<number, { readonly block: Cached; isUsed: boolean }>();

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get(name: number): Cached | undefined {
    const entry = this.#entries.get(name);
    if (entry !== undefined) entry.isUsed = true;
    return entry?.block;
  }

  set(name: number, block: Cached): void {
    if (sizeOf(block) > this.#bytesMax / 4) return;
    const entries = this.#entries;
    this.bytes += sizeOf(block);
    for (const [oldest, entry] of this.bytes > this.#bytesMax ? entries : []) {
      entries.delete(oldest);
      if (entry.isUsed) entries.set(oldest, { block: entry.block, isUsed: false });
      else if ((this.bytes -= sizeOf(entry.block)) <= this.#bytesMax) break;
    }
    entries.set(name, { block, isUsed: false });
  }

  evict(segments: ReadonlySet<number>): void {
    for (const [name, { block }] of this.#entries) {
      if (!segments.has(Math.floor(name / BLOCKS_MAX))) continue;
      this.#entries.delete(name);
      this.bytes -= sizeOf(block);
    }
  }
}

const sizeOf = (cached: Cached): number =>
  (cached instanceof Block ? cached.bytes : cached).length + BLOCK_OVERHEAD_BYTES;

export class BlockCache {
  readonly #bytesMax: number;
  readonly #blocks: ClockBlocks;
  readonly #recent: ClockBlocks;
  readonly #random = new Prng(1);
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

  get(segment: number, number: number): Block | undefined {
    if (number >= BLOCKS_MAX) return undefined;
    const name = segment * BLOCKS_MAX + number;
    const block = this.#blocks.get(name) ?? this.#recent.get(name);
    if (block instanceof Block) {
      this.hits++;
      return block;
    }
    this.misses++;
    return undefined;
  }

  filterPage(segment: number, number: number): Uint8Array | undefined {
    const page = number < BLOCKS_MAX ? this.#blocks.get(segment * BLOCKS_MAX + number) : undefined;
    return page instanceof Block ? undefined : page;
  }

  /** Called after a miss. A page serves thousands of keys, so it is always admitted. */
  addFilterPage(segment: number, number: number, page: Uint8Array): void {
    if (number < BLOCKS_MAX) this.#blocks.set(segment * BLOCKS_MAX + number, page);
  }

  /** Called for deleted segments. Their blocks would otherwise fill the cache, however little data the node has. */
  evict(segments: ReadonlySet<number>): void {
    this.#blocks.evict(segments);
    this.#recent.evict(segments);
  }

  /** Called after a miss. */
  offer(segment: number, number: number, block: Block): void {
    if (number >= BLOCKS_MAX) return;
    const hasSpace = this.#blocks.bytes + sizeOf(block) <= this.#bytesMax;
    const target = hasSpace || this.#random.below(ADMITTED_ONE_IN) === 0 ? this.#blocks : this.#recent;
    target.set(segment * BLOCKS_MAX + number, block);
  }
}
