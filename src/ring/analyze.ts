/**
 * Measures the quality of a placement at evenly spaced hashes over the whole hash space. So the result describes the
 * placement and does not depend on a random sample of keys.
 * Source  Copysets and scatter width: Cidon et al. 2013 (*Copysets*), sections 2 and 3.
 */

import { checkKnownOptions } from "../base/known-options.ts";
import { chooseIndexes, type Placement, type SpreadOptions } from "./placement.ts";
import { checkInteger } from "./placement-error.ts";
import type { RingNode } from "./ring-node.ts";
import { SlotTable } from "./slot-table.ts";

export interface AnalyzeOptions extends SpreadOptions {
  /** The number of hashes to check, 1 to 2^24. Default 65 536. A multiple of a slot table's slots is exact. */
  readonly keys?: number;
  /** The number of copies of a key. Default: as in the slot table, else 1. */
  readonly replicas?: number;
  /** An earlier placement. If given, the result includes how many keys have moved. */
  readonly before?: Placement;
}

export interface NodeAnalysis {
  readonly id: string;
  readonly weight: number;
  readonly zone: string;
  /** The node's fraction of all copies, from 0 to 1. */
  readonly share: number;
  /** The node's share of the keys divided by its share of the weight. 1 is perfectly balanced. */
  readonly load: number;
}

export interface Disruption {
  /** The fraction of all copies that is now on another node, from 0 to 1. */
  readonly moved: number;
  /** The smallest possible `moved` for any placement with the same new shares. */
  readonly minimum: number;
  /**
   * Copies that moved between two nodes that exist before and after with the same weight. In a monotone placement this
   * is 0 as long as nodes were only added or only removed.
   */
  readonly betweenUnchanged: number;
}

export interface Analysis {
  readonly nodes: readonly NodeAnalysis[];
  /** The highest load; 1 is perfect. */
  readonly peakToAverage: number;
  /** The lowest load. */
  readonly min: number;
  /** Standard deviation of the loads. */
  readonly deviation: number;
  /** The number of different node sets that hold all copies of some key. If one whole set fails, data are lost. */
  readonly copysets: number;
  /** The average number of nodes with which a node shares copies. They can help to rebuild it. */
  readonly scatterWidth: number;
  readonly disruption: Disruption | undefined;
}

/** Fails with `bad-setting`, `not-enough-nodes` or `not-enough-zones`. */
export function analyze(placement: Placement, options: AnalyzeOptions = {}): Analysis {
  checkKnownOptions("analyze the placement", options, ["keys", "replicas", "before", "spread", "minZones"]);
  const keys = checkInteger("keys", options.keys ?? 65_536, 1, 2 ** 24);
  const replicas = options.replicas ?? (placement instanceof SlotTable ? placement.replicas : 1);
  const { nodes } = placement;
  const before = options.before === undefined ? undefined : new Before(options.before, placement, replicas, options);
  const counts = new Float64Array(nodes.length);
  const copysets = new Set<string>();
  const partners = nodes.map(() => new Set<number>());
  for (let i = 0; i < keys; i++) {
    const hash = Math.floor(((i + 0.5) * 2 ** 32) / keys);
    const owners = copiesOf(placement, hash, replicas, options);
    for (const owner of owners) {
      counts[owner] = (counts[owner] as number) + 1; // owners are indexes of nodes
      for (const other of owners) if (other !== owner) partners[owner]?.add(other);
    }
    copysets.add(owners.toSorted((a, b) => a - b).join(" "));
    before?.compare(hash, owners);
  }
  const copies = keys * replicas;
  const totalWeight = nodes.reduce((sum, { weight }) => sum + weight, 0);
  const analyses = nodes.map(({ id, weight, zone }, index): NodeAnalysis => {
    const share = (counts[index] as number) / copies;
    return { id, weight, zone, share, load: share / (weight / totalWeight) };
  });
  const loads = analyses.map(({ load }) => load);
  const mean = loads.reduce((sum, load) => sum + load, 0) / loads.length;
  return {
    nodes: analyses,
    peakToAverage: loads.reduce((max, load) => Math.max(max, load), 0),
    min: loads.reduce((min, load) => Math.min(min, load), Number.POSITIVE_INFINITY),
    deviation: Math.sqrt(loads.reduce((sum, load) => sum + (load - mean) ** 2, 0) / loads.length),
    copysets: copysets.size,
    scatterWidth: partners.reduce((sum, set) => sum + set.size, 0) / nodes.length,
    disruption: before?.result(counts, copies),
  };
}

/** The nodes of a hash. Skips building a multi-node list if there is only one copy. */
function copiesOf(placement: Placement, hash: number, replicas: number, options: AnalyzeOptions): readonly number[] {
  if (replicas === 1) return [placement.locate(hash)];
  if (placement instanceof SlotTable && replicas === placement.replicas)
    return placement.owners(placement.slotOf(hash));
  return chooseIndexes(placement, hash, replicas, options);
}

/** The earlier placement, with the node indexes of the new one. */
class Before {
  readonly #placement: Placement;
  readonly #replicas: number;
  readonly #options: AnalyzeOptions;
  /** By old index: the new index, or −1 if the node has left. */
  readonly #after: readonly number[];
  /** By new index: true if the node exists in both placements with the same weight. */
  readonly #unchanged: readonly boolean[];
  readonly #counts: Float64Array;
  #moved = 0;
  #between = 0;

  constructor(placement: Placement, after: Placement, replicas: number, options: AnalyzeOptions) {
    this.#placement = placement;
    this.#replicas = replicas;
    this.#options = options;
    const indexes = new Map(after.nodes.map(({ id }, index) => [id, index]));
    this.#after = placement.nodes.map(({ id }) => indexes.get(id) ?? -1);
    const weights = new Map(placement.nodes.map(({ id, weight }) => [id, weight]));
    this.#unchanged = after.nodes.map(({ id, weight }: RingNode) => weights.get(id) === weight);
    this.#counts = new Float64Array(after.nodes.length);
  }

  compare(hash: number, owners: readonly number[]): void {
    const previous = copiesOf(this.#placement, hash, this.#replicas, this.#options).map(
      (index) => this.#after[index] ?? -1,
    );
    for (const owner of previous) if (owner !== -1) this.#counts[owner] = (this.#counts[owner] as number) + 1;
    const added = owners.filter((owner) => !previous.includes(owner));
    const removed = previous.filter((owner) => !owners.includes(owner));
    this.#moved += added.length;
    const isUnchanged = (owner: number): boolean => owner !== -1 && this.#unchanged[owner] === true;
    this.#between += Math.min(added.filter(isUnchanged).length, removed.filter(isUnchanged).length);
  }

  result(counts: Float64Array, copies: number): Disruption {
    let minimum = 0;
    for (let i = 0; i < counts.length; i++) minimum += Math.max(0, (counts[i] as number) - (this.#counts[i] as number));
    return { moved: this.#moved / copies, minimum: minimum / copies, betweenUnchanged: this.#between / copies };
  }
}
