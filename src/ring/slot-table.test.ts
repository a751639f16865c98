/**
 * The invariants of the slot table over random histories of changes, with the moves checked against an exact oracle.
 * ALTHING_LONG=1 runs ten thousand histories, otherwise a few hundred run.
 */
// @slow
import { describe, expect, it } from "vitest";
import { Prng } from "../base/prng.ts";
import { analyze } from "./analyze.ts";
import { PlacementError } from "./placement-error.ts";
import type { NodeChange, NodeSpec } from "./ring-node.ts";
import { fairQuotas, quotaBounds } from "./slot-quotas.ts";
import { type SlotPlan, SlotTable } from "./slot-table.ts";
import { maxRetained } from "./testing/least-movement.ts";
import { someNodes } from "./testing/placements.ts";

const LONG = process.env["ALTHING_LONG"] === "1";

/** Checks slot-table/distinct-zones and slot-table/fair-quota. */
function checkRules(table: SlotTable): void {
  const { nodes, slots, replicas, minZones } = table;
  const quotas = fairQuotas(nodes, { slots, replicas, minZones });
  const held = nodes.map(() => 0);
  const first = nodes.map(() => 0);
  for (let slot = 0; slot < slots; slot++) {
    const owners = table.owners(slot);
    expect(new Set(owners).size).toBe(replicas);
    expect(new Set(owners.map((node) => nodes[node]?.zone)).size).toBeGreaterThanOrEqual(minZones);
    for (const node of owners) held[node] = (held[node] ?? 0) + 1;
    first[owners[0] ?? 0] = (first[owners[0] ?? 0] ?? 0) + 1;
  }
  for (const [node, count] of held.entries()) {
    const { floor, ceil } = quotaBounds(quotas[node] ?? 0);
    expect(count).toBeGreaterThanOrEqual(floor);
    expect(count).toBeLessThanOrEqual(ceil);
    expect(first[node]).toBeGreaterThanOrEqual(Math.floor(count / replicas));
    expect(first[node]).toBeLessThanOrEqual(Math.ceil(count / replicas));
  }
}

/** The least number of copies that must move from a table to the next list of nodes, computed by the oracle. */
function leastMoves(old: SlotTable, next: SlotTable): number {
  const { nodes, slots, replicas, minZones } = next;
  const zones = [...new Set(nodes.map(({ zone }) => zone))];
  const bounds = [...fairQuotas(nodes, { slots, replicas, minZones })].map(quotaBounds);
  const before = Array.from({ length: slots }, (_, slot) =>
    old
      .ownerIds(slot)
      .map((id) => nodes.findIndex((node) => node.id === id))
      .filter((index) => index !== -1),
  );
  const kept = maxRetained({
    slots,
    replicas,
    minZones,
    zoneOf: nodes.map(({ zone }) => zones.indexOf(zone)),
    floors: bounds.map(({ floor }) => floor),
    ceilings: bounds.map(({ ceil }) => ceil),
    before,
  });
  return slots * replicas - (kept ?? Number.NaN);
}

/** A random change that is possible: enough nodes and zones remain. */
function randomChange(random: Prng, table: SlotTable, serial: number): NodeChange {
  const zone = `z${random.below(4)}`;
  const kind = random.below(3);
  const victim = random.pick(table.nodes);
  if (kind === 0 && table.nodes.length > table.replicas) return { type: "remove", id: victim.id };
  if (kind === 1) return { type: "reweight", id: victim.id, weight: random.between(1, 6) };
  return { type: "add", node: { id: `n${serial}`, weight: random.between(1, 6), zone } };
}

function playHistory(seed: number): { readonly moved: number; readonly least: number } {
  const random = new Prng(seed);
  const nodes = Array.from({ length: random.between(1, 7) }, (_, i): NodeSpec => {
    return { id: `n${i}`, weight: random.between(1, 6), zone: `z${random.below(4)}` };
  });
  const replicas = random.between(1, Math.min(4, nodes.length));
  const zones = new Set(nodes.map(({ zone }) => zone)).size;
  const minZones = random.chance(0.3) ? { minZones: random.between(1, Math.min(zones, replicas)) } : {};
  let table = new SlotTable({ nodes, replicas, slots: 2 ** random.between(2, 5), seed, ...minZones });
  checkRules(table);
  let moved = 0;
  let least = 0;
  for (let step = 0; step < 4; step++) {
    const changes = Array.from({ length: random.chance(0.2) ? 2 : 1 }, (_, i) =>
      randomChange(random, table, 100 + step * 2 + i),
    );
    if (changes.length === 2 && (changes[0]?.type === "remove" || changes[1]?.type === "remove")) changes.pop();
    const plan = random.chance(0.1) ? nodeToAnotherZone(random, table) : nextIfPossible(table, changes);
    if (plan === undefined) continue;
    checkRules(plan.table);
    const needed = leastMoves(table, plan.table);
    expect(plan.moves.length, `seed ${seed}, step ${step}`).toBe(needed);
    checkMoves(table, plan.table, plan.moves);
    moved += plan.moves.length;
    least += needed;
    table = plan.table;
  }
  return { moved, least };
}

function nextIfPossible(table: SlotTable, changes: readonly NodeChange[]): SlotPlan | undefined {
  try {
    return table.next(...changes);
  } catch (error) {
    if (error instanceof PlacementError && error.reason === "not-enough-zones") return undefined;
    throw error;
  }
}

function nodeToAnotherZone(random: Prng, table: SlotTable): SlotPlan | undefined {
  const victim = random.pick(table.nodes);
  const nodes = table.nodes.map((node) => (node === victim ? { ...node, zone: `z${random.below(4)}` } : node));
  try {
    return table.nextFor(nodes);
  } catch (error) {
    if (error instanceof PlacementError && error.reason === "not-enough-zones") return undefined;
    throw error;
  }
}

function checkMoves(
  old: SlotTable,
  next: SlotTable,
  moves: readonly { slot: number; from: string; to: string }[],
): void {
  const sets = Array.from({ length: old.slots }, (_, slot) => new Set(old.ownerIds(slot)));
  for (const { slot, from, to } of moves) {
    expect(sets[slot]?.delete(from)).toBe(true);
    sets[slot]?.add(to);
  }
  for (const [slot, owners] of sets.entries()) expect([...owners].sort()).toEqual([...next.ownerIds(slot)].sort());
}

describe("SlotTable", () => {
  it(
    "slot-table/distinct-zones, slot-table/fair-quota, slot-table/fewest-moves: random histories keep the rules and move as little as the exact oracle says",
    () => {
      let moved = 0;
      for (let seed = 1; seed <= (LONG ? 10_000 : 150); seed++) moved += playHistory(seed).moved;
      expect(moved).toBeGreaterThan(1_000); // the histories must contain real moves
    },
    LONG ? 3_600_000 : 20_000,
  );

  it("slot-table/fewest-moves: one node of a hundred moves its own copies and no others", () => {
    const table = new SlotTable({ nodes: someNodes(100, 5), slots: 1_024 });
    const leaving = table.nodes.findIndex(({ id }) => id === "node-42");
    const held = Array.from({ length: 1_024 }, (_, slot) => table.owners(slot)).filter((owners) =>
      owners.includes(leaving),
    );
    const { table: next, moves } = table.next({ type: "remove", id: "node-42" });
    checkRules(next);
    expect(moves).toHaveLength(held.length);
    expect(moves.every(({ from }) => from === "node-42")).toBe(true);
    expect(new Set(moves.map(({ to }) => to)).size).toBeGreaterThan(15); // many nodes help to rebuild it
  });

  it("slot-table/fair-quota: is even within 2 % by weight and zone", () => {
    const nodes = someNodes(100, 5).map((node, i) => ({ ...node, weight: 1 + (Math.floor(i / 5) % 4) }));
    const table = new SlotTable({ nodes, slots: 16_384 });
    expect(analyze(table, { keys: 16_384 }).peakToAverage).toBeLessThanOrEqual(1.02);
    expect(analyze(table, { keys: 16_384, replicas: 1 }).peakToAverage).toBeLessThanOrEqual(1.03);
  });

  it("slot-table/deterministic: depends on the set of nodes, not on their order", () => {
    const nodes = someNodes(20, 3);
    const a = new SlotTable({ nodes, slots: 64 });
    const b = new SlotTable({ nodes: nodes.toReversed(), slots: 64 });
    expect(b.snapshot()).toEqual(a.snapshot());
  });

  it("moves nothing if nothing changes, and returns to the same table after a node was added and removed", () => {
    const table = new SlotTable({ nodes: someNodes(9, 3), slots: 256 });
    expect(table.next().moves).toEqual([]);
    const there = table.next({ type: "add", node: { id: "x", zone: "zone-1" } });
    const back = there.table.next({ type: "remove", id: "x" });
    expect(back.moves).toHaveLength(there.moves.length);
    checkRules(back.table);
  });

  it("spreads over two zones if two are required, and over one if there is only one", () => {
    const two = new SlotTable({ nodes: someNodes(9, 3), slots: 64, minZones: 2 });
    checkRules(two);
    const one = new SlotTable({ nodes: someNodes(9), slots: 64 });
    expect(one.minZones).toBe(1);
    checkRules(one);
    const lost = new SlotTable({ nodes: someNodes(6, 3), slots: 64 });
    const plan = lost.next({ type: "remove", id: "node-2" }, { type: "remove", id: "node-5" });
    expect(plan.table.minZones).toBe(2);
    checkRules(plan.table);
  });

  it("slot-table/distinct-zones: holds if every node has its own zone, and with as many zones as memory allows", () => {
    const alone = Array.from({ length: 12 }, (_, i) => ({ id: `n${i}`, zone: `z${i}`, weight: 1 + (i % 3) }));
    const table = new SlotTable({ nodes: alone, slots: 64 });
    expect(table.minZones).toBe(3);
    checkRules(table);
    const plan = table.next({ type: "add", node: { id: "x", zone: "z3" } }); // now two nodes are in one zone
    checkRules(plan.table);
    expect(plan.moves).toHaveLength(leastMoves(table, plan.table));
    const nodes = someNodes(600, 300);
    expect(() => new SlotTable({ nodes, slots: 65_536 })).toThrow("Cannot place 65536 slots over 300 zones");
  });

  it.each([
    ["bad-setting", { slots: 100 }],
    ["bad-setting", { slots: 1 }],
    ["bad-setting", { replicas: 0 }],
    ["bad-setting", { minZones: 4 }],
    ["bad-setting", { seed: -1 }],
    ["not-enough-nodes", { replicas: 10 }],
    ["not-enough-zones", { minZones: 3 }],
  ] as const)("rejects with %s: %j", (reason, options) => {
    expect(() => new SlotTable({ nodes: someNodes(9, 2), ...options })).toThrow(expect.objectContaining({ reason }));
  });

  it("rejects a change that would leave too few nodes or zones, and does not change", () => {
    const table = new SlotTable({ nodes: someNodes(3, 3), slots: 16, minZones: 3 });
    const before = table.snapshot().slice();
    const refused = (reason: string, ...changes: NodeChange[]): void => {
      expect(() => table.next(...changes)).toThrow(expect.objectContaining({ reason }));
    };
    refused("not-enough-nodes", { type: "remove", id: "node-0" });
    refused("not-enough-zones", { type: "remove", id: "node-0" }, { type: "add", node: { id: "x", zone: "zone-1" } });
    refused("unknown-node", { type: "remove", id: "x" });
    refused("node-exists", { type: "add", node: { id: "node-1" } });
    refused("bad-weight", { type: "reweight", id: "node-1", weight: 0 });
    expect(table.snapshot()).toEqual(before);
    expect(() => table.owners(16)).toThrow("Cannot place with slot 16");
  });
});

describe("mostKept()", () => {
  it("agrees with trying every table", () => {
    for (let seed = 1; seed <= 40; seed++) {
      const random = new Prng(seed);
      const zoneOf = Array.from({ length: 4 }, () => random.below(2));
      const minZones = new Set(zoneOf).size === 2 && random.chance(0.5) ? 2 : 1;
      if (Math.max(...zoneOf) === 1 && !zoneOf.includes(0)) zoneOf[0] = 0;
      const pairs = [
        [0, 1],
        [0, 2],
        [0, 3],
        [1, 2],
        [1, 3],
        [2, 3],
      ].filter((pair) => new Set(pair.map((node) => zoneOf[node])).size >= minZones);
      const before = Array.from({ length: 3 }, () => random.pick([[0, 1], [0, 2], [1, 3], [2, 3], [3], []]));
      const floors = Array.from({ length: 4 }, () => random.below(3));
      const ceilings = floors.map((floor) => floor + random.below(3));
      let best: number | undefined;
      for (const a of pairs) {
        for (const b of pairs) {
          for (const c of pairs) {
            const table = [a, b, c];
            const counts = [0, 1, 2, 3].map((node) => table.filter((pair) => pair.includes(node)).length);
            if (counts.some((count, i) => count < (floors[i] ?? 0) || count > (ceilings[i] ?? 0))) continue;
            const kept = table.reduce(
              (sum, pair, i) => sum + pair.filter((node) => before[i]?.includes(node)).length,
              0,
            );
            best = Math.max(best ?? 0, kept);
          }
        }
      }
      const found = maxRetained({ slots: 3, replicas: 2, minZones, zoneOf, floors, ceilings, before });
      const isPossible = best !== undefined;
      if (isPossible) expect(found, `seed ${seed}`).toBe(best);
    }
  });
});

it.each([{ replicas: 4 }, { replicas: 3, minZones: 1 }])("getN() returns the nodes of the slot with %j", (options) => {
  const nodes = ["a", "b", "c", "d", "e", "f"].map((id, index) => ({ id, zone: index < 3 ? "x" : "y" }));
  const table = new SlotTable({ nodes, slots: 256, ...options });
  for (let i = 0; i < 500; i++) {
    const key = `key-${i}`;
    const owners = table.ownerIds(table.slotOf(table.hash(key)));
    expect(table.getN(key, options.replicas).toSorted()).toEqual(owners.toSorted());
    expect(owners).toEqual(expect.arrayContaining([...table.getN(key, 2)]));
    expect(table.getN(key, 3, { minZones: 2 })).toHaveLength(3);
  }
});

it("places slots on nodes with the largest and very small weights", () => {
  for (const heavy of [1, 2, 3]) {
    for (const replicas of [1, 2, 3, 4]) {
      const nodes = ["a", "b", "c", "d", "e", "f"].map((id, index) => ({ id, weight: index < heavy ? 2 ** 32 : 1e-9 }));
      expect(new Set(new SlotTable({ nodes, slots: 64, replicas }).owners(0)).size).toBe(replicas);
    }
  }
});
