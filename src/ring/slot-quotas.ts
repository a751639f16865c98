/**
 * How many replicas each node should hold: as evenly by weight as the rules allow. The rules for `slots` slots of
 * `replicas` copies in at least `minZones` zones are:
 * - a node holds a slot at most once;
 * - a set of j zones holds at most slots · (j + replicas − minZones) copies, because every slot must be in minZones
 *   zones.
 *
 * The second rule is submodular in the set of zones. So the fairest shares (lexicographically best, Fujishige 1980) can
 * be found like this: fill all nodes to one level, split at the set of zones that exceeds its limit most, and do the
 * same on both sides (the decomposition of Groenevelt 1991, section 4). At a common level that set is a prefix of the
 * zones sorted by load.
 */
import { assert } from "../base/assert.ts";
import type { RingNode } from "./ring-node.ts";

export interface QuotaRules {
  readonly slots: number;
  readonly replicas: number;
  readonly minZones: number;
}

/** Sums have at most 65 535 terms, each exact to about 1e-16 of its size. */
const TOLERANCE = 1e-9;

/** The share of each node in copies. The shares add up to slots · replicas. There must be enough nodes and zones. */
export function fairQuotas(nodes: readonly RingNode[], rules: QuotaRules): Float64Array {
  const zones = Map.groupBy(nodes.keys(), (index) => nodes[index]?.zone);
  assert(zones.size >= rules.minZones && nodes.length >= rules.replicas, "quotas need enough zones and nodes");
  const quotas = new Float64Array(nodes.length);
  const fill = (members: readonly (readonly number[])[], total: number, spare: number): void => {
    const inside = members.flat();
    const level = levelFor(nodes, inside, rules.slots, total);
    for (const index of inside) quotas[index] = shareAt(nodes, index, level, rules.slots);
    const loads = members
      .map((zone) => ({ zone, load: zone.reduce((sum, index) => sum + (quotas[index] ?? 0), 0) }))
      .sort((a, b) => b.load - a.load);
    let excess = TOLERANCE * total;
    let cut = 0;
    let sum = 0;
    for (const [i, { load }] of loads.slice(0, -1).entries()) {
      sum += load;
      const over = sum - rules.slots * (i + 1 + spare);
      if (over > excess) {
        excess = over;
        cut = i + 1;
      }
    }
    if (cut === 0) return;
    const bound = rules.slots * (cut + spare);
    const parts = loads.map(({ zone }) => zone);
    fill(parts.slice(0, cut), bound, spare);
    fill(parts.slice(cut), total - bound, 0);
  };
  fill([...zones.values()], rules.slots * rules.replicas, rules.replicas - rules.minZones);
  return quotas;
}

function shareAt(nodes: readonly RingNode[], index: number, level: number, slots: number): number {
  return Math.min(slots, level * (nodes[index]?.weight ?? 0));
}

/** The level at which the shares add up to the total. Heavy nodes are full first, so they are tried first. */
function levelFor(nodes: readonly RingNode[], inside: readonly number[], slots: number, total: number): number {
  const weights = inside.map((index) => nodes[index]?.weight ?? 0).sort((a, b) => b - a);
  let left = total;
  // Summed from the lightest: subtracting a heavy node from the total would lose the light ones to rounding.
  const sums = [...weights];
  for (let i = sums.length - 2; i >= 0; i--) sums[i] = (weights[i] ?? 0) + (sums[i + 1] ?? 0);
  for (const [i, weight] of weights.entries()) {
    const level = left / (sums[i] ?? weight);
    if (level * weight <= slots) return level;
    left -= slots;
  }
  return slots / (weights.at(-1) ?? 1); // every node holds every slot
}

/** The floor and ceiling of a share, which bound a node's load. If the share is an integer, both are equal. */
export function quotaBounds(quota: number): { readonly floor: number; readonly ceil: number } {
  const nearest = Math.round(quota);
  if (Math.abs(quota - nearest) <= TOLERANCE * Math.max(1, quota)) return { floor: nearest, ceil: nearest };
  return { floor: Math.floor(quota), ceil: Math.ceil(quota) };
}
