/**
 * Multi-probe consistent hashing (Appleton & O'Reilly 2015). Each node has one point on the circle, but a key is hashed
 * k times. It goes to the node whose point is nearest after any of the k hashes (probes). The peak load is about 1 +
 * 2/k times the average, and the memory is one point per node.
 *
 * multi-probe/nearest-point. The owner of a key is the smallest pair (distance, node id) over all probes and points. So
 *     a new point can only take keys, and a removed point can only give its own keys away.
 */
import { checkKnownOptions } from "../base/known-options.ts";
import { rehash } from "./key-hash.ts";
import { type Placement, SeededPlacement } from "./placement.ts";
import { checkInteger, PlacementError } from "./placement-error.ts";
import { applyChanges, checkNodes, type NodeChange, type NodeSpec, type RingNode } from "./ring-node.ts";
import { decodeSnapshotOf, encodeSnapshot, numberOf } from "./snapshot.ts";
import { TokenCircle } from "./token-circle.ts";

export interface MultiProbeOptions {
  /** Weights must be integers up to 1 000: a node gets that many points. */
  readonly nodes: readonly NodeSpec[];
  /** The number of hashes of each key. Default 21, which the paper chooses for an average peak of 1.05. */
  readonly probes?: number;
  /** Default 0. */
  readonly seed?: number;
}

const WEIGHT_MAX = 1_000;

export class MultiProbe extends SeededPlacement implements Placement {
  readonly type = "multi-probe";
  readonly nodes: readonly RingNode[];
  readonly probes: number;
  readonly seed: number;
  readonly #circle: TokenCircle;

  /** Fails with `bad-node`, `bad-weight` or `bad-setting`. */
  constructor(options: MultiProbeOptions, circle?: TokenCircle) {
    super();
    checkKnownOptions("create the placement", options, ["nodes", "probes", "seed"]);
    this.nodes = checkNodes(options.nodes);
    for (const { id, weight } of this.nodes) {
      if (Number.isInteger(weight) && weight <= WEIGHT_MAX) continue;
      const message = `Cannot give the node ${id} the weight ${weight}: multi-probe hashing needs integers up to ${WEIGHT_MAX}`;
      throw new PlacementError("bad-weight", message, { id, weight });
    }
    this.probes = checkInteger("probes", options.probes ?? 21, 1, 1_000);
    this.seed = checkInteger("seed", options.seed ?? 0, 0, 2 ** 32 - 1);
    const counts = this.nodes.map(({ weight }) => weight);
    this.#circle = circle ?? TokenCircle.hashed(this.nodes, counts, this.seed);
    rejectHiddenNodes(this.#circle, this.nodes);
  }

  static from(snapshot: Uint8Array): MultiProbe {
    const parts = decodeSnapshotOf("multi-probe", snapshot);
    const { nodes } = parts;
    const options = { nodes, probes: numberOf(parts, "probes"), seed: numberOf(parts, "seed") };
    return new MultiProbe(options, TokenCircle.from(parts));
  }

  locate(hash: number): number {
    const circle = this.#circle;
    let best = 0;
    let bestDistance = 2 ** 32;
    for (let probe = 0; probe < this.probes; probe++) {
      const point = rehash(hash, probe);
      const at = circle.successor(point);
      const distance = ((circle.tokens[at] as number) - point) >>> 0; // a position of the circle
      const owner = circle.owners[at] as number;
      if (distance < bestDistance || (distance === bestDistance && owner < best)) {
        best = owner;
        bestDistance = distance;
      }
    }
    return best;
  }

  /** After the owner: the nearest node of each other probe, then all nodes clockwise from the first probe. */
  walk(hash: number, visit: (node: number) => boolean): void {
    const circle = this.#circle;
    if (visit(this.locate(hash))) return;
    // This order does not depend on any node that leaves.
    const nearest: { readonly owner: number; readonly distance: number }[] = [];
    for (let probe = 0; probe < this.probes; probe++) {
      const point = rehash(hash, probe);
      const at = circle.successor(point);
      nearest.push({ owner: circle.owners[at] as number, distance: ((circle.tokens[at] as number) - point) >>> 0 });
    }
    nearest.sort((a, b) => (a.distance === b.distance ? a.owner - b.owner : a.distance - b.distance));
    for (const { owner } of nearest) if (visit(owner)) return;
    circle.walk(rehash(hash, 0), visit);
  }

  with(...changes: readonly NodeChange[]): MultiProbe {
    const { probes, seed } = this;
    return new MultiProbe({ nodes: applyChanges(this.nodes, changes), probes, seed });
  }

  snapshot(): Uint8Array {
    const { type, nodes, probes, seed } = this;
    const { tokens, owners } = this.#circle;
    return encodeSnapshot({ type, nodes, settings: { probes, seed }, tables: { tokens, owners } });
  }
}

/**
 * The second of two nodes with equal points gets no keys from that point. A node without another point is rejected,
 * which hits 1 in 10,000 clusters of 1,000 nodes of weight 1.
 */
function rejectHiddenNodes({ tokens, owners }: TokenCircle, nodes: readonly RingNode[]): void {
  const hiddenPoints = new Map<number, number>();
  for (let i = 1; i < tokens.length; i++) {
    if (tokens[i] !== tokens[i - 1]) continue;
    const owner = owners[i] ?? 0;
    const hidden = (hiddenPoints.get(owner) ?? 0) + 1;
    hiddenPoints.set(owner, hidden);
    if (hidden < (nodes[owner]?.weight ?? 0)) continue;
    const [a, b] = [owners[i - 1], owner].map((node) => nodes[node ?? 0]?.id);
    const message = `Cannot use the nodes ${a} and ${b} together: their points are equal under this seed; choose another one`;
    throw new PlacementError("bad-node", message, { a, b });
  }
}
