/**
 * Compares a placement before and after a change of nodes. A slot table is compared slot by slot. Other algorithms are
 * sampled at evenly spaced hashes, so each replica represents a small share of all keys.
 */
import { type Analysis, analyze } from "../../ring/analyze.ts";
import { Ring } from "../../ring/hash-ring.ts";
import { Maglev } from "../../ring/maglev.ts";
import { MultiProbe } from "../../ring/multi-probe.ts";
import { chooseIndexes, type Placement } from "../../ring/placement.ts";
import { Rendezvous } from "../../ring/rendezvous.ts";
import type { NodeChange, NodeSpec } from "../../ring/ring-node.ts";
import { SlotTable, type SlotTableOptions } from "../../ring/slot-table.ts";
import type { PlanAlgorithm } from "../choices.ts";

export interface PlacementChange {
  readonly nodes: readonly NodeChangeRow[];
  readonly moves: readonly ReplicaMove[];
  /** The total number of replicas. */
  readonly copies: number;
  /** The minimum number of replicas that any placement with the same new loads must move. */
  readonly minimum: number;
  /** The number of units whose primary moved to another node. */
  readonly firstChanged: number;
  /** The number of slots or sampled hashes. */
  readonly units: number;
  readonly before: Analysis;
  readonly after: Analysis;
}

export interface NodeChangeRow {
  readonly id: string;
  readonly zone: string;
  readonly weight: number;
  readonly state: "unchanged" | "added" | "removed";
  /** The number of replicas before the change. */
  readonly before: number;
  readonly after: number;
  readonly incoming: number;
  readonly outgoing: number;
}

export interface ReplicaMove {
  /** The number of a slot or of a sampled hash. */
  readonly unit: number;
  readonly from: string;
  readonly to: string;
}

export interface PlanOptions extends Omit<SlotTableOptions, "nodes"> {
  readonly algorithm: PlanAlgorithm;
  readonly nodes: readonly NodeSpec[];
  readonly changes: readonly NodeChange[];
}

const SAMPLES = 65_536;

/** Fails with PlacementError for impossible nodes, changes or settings. */
export function planChange(options: PlanOptions): PlacementChange {
  const old = createPlacement(options);
  const next = old.with(...options.changes);
  const replicas = options.replicas ?? (old instanceof SlotTable ? old.replicas : 1);
  const units = old instanceof SlotTable ? old.slots : SAMPLES;
  const tally = new Tally();
  let firstChanged = 0;
  for (let unit = 0; unit < units; unit++) {
    const hash = Math.floor(((unit + 0.5) * 2 ** 32) / units);
    const [oldOwners, has] = [ownersOf(old, hash, replicas), ownersOf(next, hash, replicas)];
    if (oldOwners[0] !== has[0]) firstChanged++;
    tally.compare(unit, oldOwners, has);
  }
  const nodes = tally.rows(old, next);
  return {
    nodes,
    moves: tally.moves,
    copies: units * replicas,
    minimum: nodes.reduce((sum, { before, after }) => sum + Math.max(0, after - before), 0),
    firstChanged,
    units,
    before: analyze(old, { keys: units, replicas }),
    after: analyze(next, { keys: units, replicas }),
  };
}

function createPlacement(options: PlanOptions): Placement {
  const { algorithm, nodes, changes: _, ...settings } = options;
  const { seed = 0 } = settings;
  switch (algorithm) {
    case "slot-table":
      return new SlotTable({ nodes, ...settings });
    case "ring":
      return new Ring({ nodes, seed });
    case "rendezvous":
      return new Rendezvous({ nodes, seed });
    case "maglev":
      return new Maglev({ nodes, seed });
    case "multi-probe":
      return new MultiProbe({ nodes, seed });
  }
}

function ownersOf(placement: Placement, hash: number, replicas: number): readonly string[] {
  if (placement instanceof SlotTable) return placement.ownerIds(placement.slotOf(hash));
  return chooseIndexes(placement, hash, replicas).map((index) => placement.nodes[index]?.id ?? "");
}

/** Counts the replicas of each node before and after the change. */
class Tally {
  readonly moves: ReplicaMove[] = [];
  readonly #before = new Map<string, number>();
  readonly #after = new Map<string, number>();
  readonly #incoming = new Map<string, number>();
  readonly #outgoing = new Map<string, number>();

  compare(unit: number, oldOwners: readonly string[], has: readonly string[]): void {
    for (const id of oldOwners) count(this.#before, id);
    for (const id of has) count(this.#after, id);
    const removed = oldOwners.filter((id) => !has.includes(id));
    const added = has.filter((id) => !oldOwners.includes(id));
    for (const [i, to] of added.entries()) {
      const from = removed[i] ?? ""; // both lists have the same length, because the replica count is unchanged
      count(this.#outgoing, from);
      count(this.#incoming, to);
      this.moves.push({ unit, from, to });
    }
  }

  rows(old: Placement, next: Placement): readonly NodeChangeRow[] {
    const before = new Set(old.nodes.map(({ id }) => id));
    const after = new Set(next.nodes.map(({ id }) => id));
    const outgoing = old.nodes.filter(({ id }) => !after.has(id));
    return [...next.nodes, ...outgoing].map(({ id, zone, weight }) => ({
      id,
      zone,
      weight,
      state: !before.has(id) ? "added" : after.has(id) ? "unchanged" : "removed",
      before: this.#before.get(id) ?? 0,
      after: this.#after.get(id) ?? 0,
      incoming: this.#incoming.get(id) ?? 0,
      outgoing: this.#outgoing.get(id) ?? 0,
    }));
  }
}

function count(counts: Map<string, number>, id: string): void {
  counts.set(id, (counts.get(id) ?? 0) + 1);
}
