/**
 * Jump consistent hash (Lamping & Veach 2014), which needs no table. The key seeds a random generator, which jumps from
 * bucket to bucket until it would jump past the last one. Nodes have an order, only the last one can be removed, and
 * all have the same weight.
 */
import { checkKnownOptions } from "../base/known-options.ts";
import { mix } from "./key-hash.ts";
import { type Placement, SeededPlacement } from "./placement.ts";
import { checkInteger, PlacementError } from "./placement-error.ts";
import { nodeSeeds, walkByRehash } from "./rehash-walk.ts";
import {
  applyChanges,
  checkNodesInOrder,
  type NodeChange,
  type NodeSpec,
  type RingNode,
  rejectWeights,
} from "./ring-node.ts";
import { decodeSnapshotOf, encodeSnapshot, numberOf } from "./snapshot.ts";

export interface JumpOptions {
  /** The nodes in the order in which they were added. */
  readonly nodes: readonly NodeSpec[];
  /** Default 0. */
  readonly seed?: number;
}

const TWO_31 = 2 ** 31;

/**
 * Returns the bucket, from 0, of a 64-bit key given as two halves: figure 1 of the paper. The generator is k ←
 * 2862933555777941757·k + 1 modulo 2^64; its upper 31 bits are used.
 */
export function jumpHash(high: number, low: number, buckets: number): number {
  let bucket = -1;
  let next = 0;
  while (next < buckets) {
    bucket = next;
    // The full product of the low halves, in parts of 16 bits. The multiplier is 0x27bb2ee687b0b0fd.
    const low0 = low & 0xffff;
    const low1 = low >>> 16;
    const p00 = low0 * 0xb0fd;
    const p01 = low0 * 0x87b0;
    const p10 = low1 * 0xb0fd;
    const middle = (p00 >>> 16) + (p01 & 0xffff) + (p10 & 0xffff);
    const carry = low1 * 0x87b0 + (p01 >>> 16) + (p10 >>> 16) + (middle >>> 16);
    const nextLow = ((p00 & 0xffff) | (middle << 16)) >>> 0;
    high = (carry + Math.imul(low, 0x27bb2ee6) + Math.imul(high, 0x87b0b0fd)) >>> 0;
    low = nextLow + 1;
    if (low === 2 ** 32) {
      low = 0;
      high = (high + 1) >>> 0;
    }
    next = Math.floor((bucket + 1) * (TWO_31 / ((high >>> 1) + 1)));
  }
  return bucket;
}

export class Jump extends SeededPlacement implements Placement {
  readonly type = "jump";
  readonly nodes: readonly RingNode[];
  readonly seed: number;
  readonly #seeds: Uint32Array;

  /** Fails with `bad-node`, `bad-weight`, `bad-setting`, and `unsupported` for weights. */
  constructor(options: JumpOptions) {
    super();
    checkKnownOptions("create the placement", options, ["nodes", "seed"]);
    this.nodes = checkNodesInOrder(options.nodes);
    rejectWeights("jump", this.nodes);
    this.seed = checkInteger("seed", options.seed ?? 0, 0, 2 ** 32 - 1);
    this.#seeds = nodeSeeds(this.nodes, this.seed);
  }

  static from(snapshot: Uint8Array): Jump {
    const parts = decodeSnapshotOf("jump", snapshot);
    return new Jump({ nodes: parts.nodes, seed: numberOf(parts, "seed") });
  }

  locate(hash: number): number {
    return jumpHash(mix(hash), hash, this.nodes.length);
  }

  walk(hash: number, visit: (node: number) => boolean): void {
    walkByRehash(hash, (next) => this.locate(next), this.#seeds, visit);
  }

  /** Adds new nodes at the end. Fails with `unsupported` when any node but the last one is removed. */
  with(...changes: readonly NodeChange[]): Jump {
    let nodes: readonly NodeSpec[] = this.nodes;
    for (const change of changes) {
      const next = applyChanges(nodes, [change]);
      if (change.type === "remove" && nodes.at(-1)?.id !== change.id) {
        const message = `Cannot remove the node ${change.id}: with jump hashing only the last node can be removed`;
        throw new PlacementError("unsupported", message, { id: change.id });
      }
      nodes = next;
    }
    return new Jump({ nodes, seed: this.seed });
  }

  snapshot(): Uint8Array {
    const { type, nodes, seed } = this;
    return encodeSnapshot({ type, nodes, settings: { seed }, tables: {} });
  }
}
