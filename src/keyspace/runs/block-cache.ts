/**
 * Verified blocks of all tablets of a node, for point reads and short scans. Long scans bypass it.
 *
 * A full cache admits only a fraction of the blocks that were missing. Frequently read blocks still get in soon, and
 * random reads of a large table do not replace the whole cache several times a second. Each replaced block is garbage
 * that only a full collection of the heap frees.
 */
import { Prng } from "../../base/prng.ts";
import type { Block } from "./block.ts";

const ADMITTED_ONE_IN = 16;
/** The blocks that were read last, for lookups of neighbouring keys. */
const RECENT_BYTES = 256 * 1024;
/** The memory of a cached block, in addition to its bytes. */
const BLOCK_OVERHEAD_BYTES = 400;
/** Later blocks of a segment are not cached. */
const BLOCKS_MAX = 2 ** 12;

/** Evicts the least recently used blocks. */
class LruBlocks {
  bytes = 0;
  readonly #bytesMax: number;
  /** The least recently used first. */
  readonly #blocks = new Map<number, Block>();
  #lastName = -1;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get(name: number): Block | undefined {
    const block = this.#blocks.get(name);
    if (block === undefined || name === this.#lastName) return block;
    this.#blocks.delete(name);
    this.#blocks.set(name, block);
    this.#lastName = name;
    return block;
  }

  set(name: number, block: Block): void {
    if (sizeOf(block) > this.#bytesMax / 4) return;
    this.#blocks.set(name, block);
    this.#lastName = name;
    this.bytes += sizeOf(block);
    if (this.bytes <= this.#bytesMax) return;
    for (const [oldest, evicted] of this.#blocks) {
      this.#blocks.delete(oldest);
      this.bytes -= sizeOf(evicted);
      if (this.bytes <= this.#bytesMax) break;
    }
  }
}

const sizeOf = ({ bytes }: Block): number => bytes.length + BLOCK_OVERHEAD_BYTES;

export class BlockCache {
  readonly #bytesMax: number;
  readonly #blocks: LruBlocks;
  readonly #recent = new LruBlocks(RECENT_BYTES);
  readonly #random = new Prng(1);
  hits = 0;
  misses = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#blocks = new LruBlocks(bytesMax);
  }

  get bytes(): number {
    return this.#blocks.bytes + this.#recent.bytes;
  }

  get(segment: number, number: number): Block | undefined {
    if (number >= BLOCKS_MAX) return undefined;
    const name = segment * BLOCKS_MAX + number;
    const block = this.#blocks.get(name) ?? this.#recent.get(name);
    if (block === undefined) this.misses++;
    else this.hits++;
    return block;
  }

  /** Called after a miss. */
  offer(segment: number, number: number, block: Block): void {
    if (number >= BLOCKS_MAX) return;
    const hasSpace = this.#blocks.bytes + sizeOf(block) <= this.#bytesMax;
    const target = hasSpace || this.#random.below(ADMITTED_ONE_IN) === 0 ? this.#blocks : this.#recent;
    target.set(segment * BLOCKS_MAX + number, block);
  }
}
