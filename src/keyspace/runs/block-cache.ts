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

/** An approximation of LRU: when the young generation is full, it replaces the old one. */
class Generations {
  readonly #bytesMax: number;
  #young = new Map<number, Block>();
  #old = new Map<number, Block>();
  #youngBytes = 0;
  #oldBytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#youngBytes + this.#oldBytes;
  }

  get(name: number): Block | undefined {
    const young = this.#young.get(name);
    if (young !== undefined) return young;
    const old = this.#old.get(name);
    if (old === undefined) return undefined;
    this.#old.delete(name);
    this.#oldBytes -= sizeOf(old);
    this.#young.set(name, old);
    this.#youngBytes += sizeOf(old);
    return old;
  }

  set(name: number, block: Block): void {
    if (sizeOf(block) > this.#bytesMax / 4) return;
    for (const [oldest, evicted] of this.#old) {
      if (this.bytes + sizeOf(block) <= this.#bytesMax) break;
      this.#old.delete(oldest);
      this.#oldBytes -= sizeOf(evicted);
    }
    if (this.bytes + sizeOf(block) > this.#bytesMax) {
      [this.#old, this.#oldBytes] = [this.#young, this.#youngBytes];
      [this.#young, this.#youngBytes] = [new Map<number, Block>(), 0];
    }
    this.#young.set(name, block);
    this.#youngBytes += sizeOf(block);
  }
}

const sizeOf = ({ bytes }: Block): number => bytes.length + BLOCK_OVERHEAD_BYTES;

export class BlockCache {
  readonly #bytesMax: number;
  readonly #blocks: Generations;
  readonly #recent = new Generations(RECENT_BYTES);
  readonly #random = new Prng(1);
  hits = 0;
  misses = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#blocks = new Generations(bytesMax);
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
