/**
 * Rendezvous hashing, or highest random weight (Thaler & Ravishankar 1998). Every node draws a number from the key and
 * its own id, and the highest number wins. With weights the number is exponential, −ln(u)/weight, and the lowest wins
 * (Schindelhauer & Schomaker 2005, section 3: the logarithmic method). This makes the shares exactly proportional to
 * the weights.
 *
 * rendezvous/independent-scores. A node's number depends only on the key, its id, its weight and the seed. So a change
 *     moves only keys that the changed node gains or loses. If all weights are equal, the numbers themselves are
 *     compared, which gives the same order without logarithms.
 */
import { checkKnownOptions } from "../base/known-options.ts";
import { mix } from "./key-hash.ts";
import { lnOfFraction } from "./natural-logarithm.ts";
import { type Placement, SeededPlacement } from "./placement.ts";
import { checkInteger } from "./placement-error.ts";
import { nodeSeeds } from "./rehash-walk.ts";
import { applyChanges, checkNodes, type NodeChange, type NodeSpec, type RingNode } from "./ring-node.ts";
import { decodeSnapshotOf, encodeSnapshot, numberOf } from "./snapshot.ts";

export interface RendezvousOptions {
  readonly nodes: readonly NodeSpec[];
  /** Default 0. */
  readonly seed?: number;
}

export class Rendezvous extends SeededPlacement implements Placement {
  readonly type = "rendezvous";
  readonly nodes: readonly RingNode[];
  readonly seed: number;
  /** Two hashes per node. With one, two nodes would always draw the same in 1 of 10,000 clusters of 1,000 nodes. */
  readonly #seeds: Int32Array;
  readonly #shifts: Int32Array;
  readonly #weights: Float64Array;
  readonly #isEven: boolean;

  /** Fails with `bad-node`, `bad-weight` or `bad-setting`. */
  constructor(options: RendezvousOptions) {
    super();
    checkKnownOptions("create the placement", options, ["nodes", "seed"]);
    this.nodes = checkNodes(options.nodes);
    this.seed = checkInteger("seed", options.seed ?? 0, 0, 2 ** 32 - 1);
    this.#seeds = Int32Array.from(nodeSeeds(this.nodes, this.seed));
    this.#shifts = Int32Array.from(nodeSeeds(this.nodes, ~this.seed));
    this.#weights = Float64Array.from(this.nodes, ({ weight }) => weight);
    this.#isEven = this.nodes.every(({ weight }) => weight === this.nodes[0]?.weight);
  }

  static from(snapshot: Uint8Array): Rendezvous {
    const parts = decodeSnapshotOf("rendezvous", snapshot);
    return new Rendezvous({ nodes: parts.nodes, seed: numberOf(parts, "seed") });
  }

  locate(hash: number): number {
    return this.#isEven ? this.#locateEven(hash) : this.#locateWeighted(hash);
  }

  walk(hash: number, visit: (node: number) => boolean): void {
    const weights = this.#weights;
    const draws = Float64Array.from(weights, (weight, i) => -lnOfFraction(this.#draw(hash, i)) / weight);
    const order = Array.from(draws.keys()).sort((a, b) => (draws[a] as number) - (draws[b] as number));
    for (const node of order) if (visit(node)) return;
  }

  with(...changes: readonly NodeChange[]): Rendezvous {
    return new Rendezvous({ nodes: applyChanges(this.nodes, changes), seed: this.seed });
  }

  snapshot(): Uint8Array {
    const { type, nodes, seed } = this;
    return encodeSnapshot({ type, nodes, settings: { seed }, tables: {} });
  }

  /** The number that a node draws for a key, in [0, 2^32). */
  #draw(hash: number, node: number): number {
    return mix(((hash + (this.#shifts[node] as number)) | 0) ^ (this.#seeds[node] as number)); // one of each per node
  }

  /** `#draw` and the search for the maximum in one loop. An inverted sign bit makes signed order unsigned. */
  #locateEven(hash: number): number {
    const seeds = this.#seeds;
    const shifts = this.#shifts;
    const key = hash | 0;
    let best = 0;
    let bestDraw = -0x8000_0000;
    for (let i = 0; i < seeds.length; i++) {
      let draw = ((key + (shifts[i] as number)) | 0) ^ (seeds[i] as number); // i is in range
      draw = Math.imul(draw ^ (draw >>> 16), 0x21f0aaad);
      draw = Math.imul(draw ^ (draw >>> 15), 0x735a2d97);
      draw = draw ^ (draw >>> 15) ^ 0x8000_0000;
      if (draw > bestDraw) {
        best = i;
        bestDraw = draw;
      }
    }
    return best;
  }

  #locateWeighted(hash: number): number {
    const weights = this.#weights;
    let best = 0;
    let bestDraw = Number.POSITIVE_INFINITY;
    for (let i = 0; i < weights.length; i++) {
      const number = this.#draw(hash, i);
      const weight = weights[i] as number; // one per node
      // −ln(u) ≥ 1 − u, so most nodes lose without computing a logarithm. The margin covers the rounding on both sides.
      if ((0xffff_ffff - number) * 2.328306436538696e-10 > bestDraw * weight * 1.000001) continue;
      const draw = -lnOfFraction(number) / weight;
      if (draw < bestDraw) {
        best = i;
        bestDraw = draw;
      }
    }
    return best;
  }
}
