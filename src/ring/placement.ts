/**
 * The common interface of all placements, and the choice of n nodes with or without spreading over zones. (The zone
 * rule is CRUSH's separation over failure domains, Weil et al. 2006, section 3.2, applied to a preference order.)
 *
 * ring/immutable. A placement and its results never change. A change of nodes makes a new placement. (BoundedLoads is
 *     the exception, because it counts the keys that it has placed.)
 * ring/deterministic. Results depend only on the nodes and the settings, not on a clock, a random source or the order
 *     in which nodes were added. (Jump and Anchor depend on the order of nodes and of changes, as in their papers.)
 */
import { checkChoice, checkKnownOptions } from "../base/known-options.ts";
import { hashKey, type Key } from "./key-hash.ts";
import { checkInteger, PlacementError } from "./placement-error.ts";
import { NODES_MAX, type NodeChange, type RingNode } from "./ring-node.ts";

export type PlacementType =
  "ring" | "rendezvous" | "jump" | "multi-probe" | "maglev" | "anchor" | "bounded-loads" | "slot-table" | "ketama";

export interface SpreadOptions {
  /**
   * `zone`: the copies are in as many zones as possible, and no zone gets a second copy before every other zone with
   * free nodes has one. `none`: plain preference order. Default `zone`; without zone names both give the same result.
   */
  readonly spread?: "zone" | "none";
  /** The minimum number of zones for the copies; with fewer the call fails with `not-enough-zones`. Default 1. */
  readonly minZones?: number;
}

const spreads: readonly SpreadOptions["spread"][] = ["zone", "none"];
const spreadOptions: readonly (keyof SpreadOptions)[] = ["spread", "minZones"];

export interface Placement {
  readonly type: PlacementType;
  /** `locate` returns an index into this list. */
  readonly nodes: readonly RingNode[];
  /** The hash that `locate` takes, in [0, 2^32). */
  hash(key: Key): number;
  /** The index of the node for a hash. Allocates no memory. */
  locate(hash: number): number;
  /** Calls `visit` with node indexes, best first and possibly repeated, until it returns true or has seen all. */
  walk(hash: number, visit: (node: number) => boolean): void;
  /** The id of the node for a key. */
  get(key: Key): string;
  /** The ids of `n` different nodes for a key, best first. Fails with `not-enough-nodes` or `not-enough-zones`. */
  getN(key: Key, n: number, options?: SpreadOptions): readonly string[];
  /** Returns the placement after the changes. If one of them is impossible, it fails and nothing changes. */
  with(...changes: readonly NodeChange[]): Placement;
  /** The whole placement as one block of bytes, in shared memory if available: see `snapshot.ts`. */
  snapshot(): Uint8Array;
}

/** What the placements that hash keys with `hashKey` have in common. */
export abstract class SeededPlacement {
  abstract readonly nodes: readonly RingNode[];
  abstract readonly seed: number;
  abstract locate(hash: number): number;
  abstract walk(hash: number, visit: (node: number) => boolean): void;

  hash(key: Key): number {
    return hashKey(key, this.seed);
  }

  get(key: Key): string {
    return (this.nodes[this.locate(hashKey(key, this.seed))] as RingNode).id; // `locate` returns an index of this list
  }

  getN(key: Key, n: number, options?: SpreadOptions): readonly string[] {
    return chooseN(this, key, n, options);
  }
}

type Preferences = Pick<Placement, "nodes" | "hash" | "walk">;

/** Implements `getN` for every placement. */
export function chooseN(placement: Preferences, key: Key, n: number, options: SpreadOptions = {}): readonly string[] {
  checkKnownOptions("choose nodes", options, spreadOptions);
  const { nodes } = placement;
  // ring/immutable
  return chooseIndexes(placement, placement.hash(key), n, options).map((index) => (nodes[index] as RingNode).id);
}

/** Like `chooseN`, for a hash. Returns node indexes. */
export function chooseIndexes(placement: Preferences, hash: number, n: number, options: SpreadOptions = {}): number[] {
  const { nodes } = placement;
  const { spread = "zone", minZones = 1 } = options;
  checkChoice("choose nodes", "spread", spread, spreads);
  checkInteger("minZones", minZones, 0, NODES_MAX);
  if (!Number.isSafeInteger(n) || n < 1) {
    throw new PlacementError("bad-setting", `Cannot choose ${n} nodes: it must be an integer of at least 1`, { n });
  }
  if (n > nodes.length) {
    const message = `Cannot choose ${n} different nodes: there are ${nodes.length}`;
    throw new PlacementError("not-enough-nodes", message, { n, nodes: nodes.length });
  }
  const zoneSizes = countZones(nodes);
  const zonesPossible = spread === "zone" ? Math.min(n, zoneSizes.size) : zoneSizes.size;
  if (zonesPossible < minZones) {
    const message = `Cannot spread ${n} copies over ${minZones} zones: at most ${zonesPossible} are possible`;
    throw new PlacementError("not-enough-zones", message, { n, zones: zoneSizes.size, minZones });
  }
  const chosen =
    spread === "none" || zoneSizes.size === 1 ? firstN(placement, hash, n) : spreadN(placement, hash, n, zoneSizes);
  if (minZones > 1 && spread === "none") checkZonesOf(chosen, nodes, minZones);
  return chosen;
}

function firstN(placement: Preferences, hash: number, n: number): number[] {
  const chosen: number[] = [];
  placement.walk(hash, (node) => {
    if (!chosen.includes(node)) chosen.push(node);
    return chosen.length === n;
  });
  return chosen;
}

/** Works in rounds: in round L a zone may have up to L copies, so the first round visits each zone once. */
function spreadN(placement: Preferences, hash: number, n: number, zoneSizes: ReadonlyMap<string, number>): number[] {
  const { nodes } = placement;
  const chosen: number[] = [];
  const counts = new Map<string, number>();
  for (let level = 1; chosen.length < n; level++) {
    let left = 0;
    for (const size of zoneSizes.values()) if (size >= level) left++;
    placement.walk(hash, (node) => {
      const { zone } = nodes[node] as RingNode; // ring/immutable
      const count = counts.get(zone) ?? 0;
      if (count >= level || chosen.includes(node)) return false;
      counts.set(zone, count + 1);
      chosen.push(node);
      left--;
      return left === 0 || chosen.length === n;
    });
  }
  return chosen;
}

function checkZonesOf(chosen: readonly number[], nodes: readonly RingNode[], minZones: number): void {
  const zones = new Set(chosen.map((index) => (nodes[index] as RingNode).zone));
  if (zones.size >= minZones) return;
  const message = `Cannot keep ${minZones} zones without spreading: the key's nodes are in ${zones.size}`;
  throw new PlacementError("not-enough-zones", message, { minZones });
}

/** The number of nodes in each zone. */
export function countZones(nodes: readonly RingNode[]): ReadonlyMap<string, number> {
  const sizes = new Map<string, number>();
  for (const { zone } of nodes) sizes.set(zone, (sizes.get(zone) ?? 0) + 1);
  return sizes;
}
