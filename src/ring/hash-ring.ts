/**
 * The hash ring (Karger, Lehman, Leighton, Panigrahy, Levine & Lewin 1997; virtual nodes as in Chord, Stoica et al.
 * 2001, section 6.1, and Dynamo, DeCandia et al. 2007, section 4.2). Each node has many points on a circle. A key
 * belongs to the node of the first point at or after its hash.
 *
 * hash-ring/independent-points. The points of a node depend on its id, its weight, `virtualNodes` and the seed, never
 *     on the other nodes. So a new node only takes keys from others, and a removed node only gives its keys to others.
 *
 * The load of a node deviates by about 1/sqrt(virtualNodes · weight): 8 % with 160 points, 3 % with 1 000.
 */
import { checkKnownOptions } from "../base/known-options.ts";
import { type Placement, SeededPlacement } from "./placement.ts";
import { checkInteger, PlacementError } from "./placement-error.ts";
import { applyChanges, checkNodes, type NodeChange, type NodeSpec, type RingNode } from "./ring-node.ts";
import { decodeSnapshotOf, encodeSnapshot, numberOf } from "./snapshot.ts";
import { TokenCircle } from "./token-circle.ts";

export interface RingOptions {
  readonly nodes: readonly NodeSpec[];
  /** The number of points of a node with weight 1. Default 160. */
  readonly virtualNodes?: number;
  /** Another seed gives another placement. Default 0. */
  readonly seed?: number;
}

/** Sixteen million points, which take 96 MiB. */
export const TOKENS_MAX: number = 2 ** 24;

export class Ring extends SeededPlacement implements Placement {
  readonly type = "ring";
  readonly nodes: readonly RingNode[];
  readonly virtualNodes: number;
  readonly seed: number;
  readonly #circle: TokenCircle;

  /** Fails with `bad-node`, `bad-weight` or `bad-setting`. */
  constructor(options: RingOptions, circle?: TokenCircle) {
    super();
    checkKnownOptions("create the placement", options, ["nodes", "virtualNodes", "seed"]);
    this.nodes = checkNodes(options.nodes);
    this.virtualNodes = checkInteger("virtualNodes", options.virtualNodes ?? 160, 1, 1_000_000);
    this.seed = checkInteger("seed", options.seed ?? 0, 0, 2 ** 32 - 1);
    this.#circle = circle ?? TokenCircle.hashed(this.nodes, pointCounts(this.nodes, this.virtualNodes), this.seed);
  }

  static from(snapshot: Uint8Array): Ring {
    const parts = decodeSnapshotOf("ring", snapshot);
    const { nodes } = parts;
    const options = { nodes, virtualNodes: numberOf(parts, "virtualNodes"), seed: numberOf(parts, "seed") };
    return new Ring(options, TokenCircle.from(parts));
  }

  locate(hash: number): number {
    return this.#circle.ownerOf(hash);
  }

  walk(hash: number, visit: (node: number) => boolean): void {
    this.#circle.walk(hash, visit);
  }

  with(...changes: readonly NodeChange[]): Ring {
    const { virtualNodes, seed } = this;
    return new Ring({ nodes: applyChanges(this.nodes, changes), virtualNodes, seed });
  }

  snapshot(): Uint8Array {
    const { type, nodes, virtualNodes, seed } = this;
    const { tokens, owners } = this.#circle;
    return encodeSnapshot({ type, nodes, settings: { virtualNodes, seed }, tables: { tokens, owners } });
  }
}

function pointCounts(nodes: readonly RingNode[], virtualNodes: number): readonly number[] {
  const counts = nodes.map(({ weight }) => Math.max(1, Math.round(virtualNodes * weight)));
  const total = counts.reduce((sum, count) => sum + count, 0);
  if (total > TOKENS_MAX) {
    const message = `Cannot put ${total} points on the ring: ${TOKENS_MAX} is the limit; use smaller weights or virtualNodes`;
    throw new PlacementError("bad-setting", message, { total });
  }
  return counts;
}
