/**
 * Rules for every kind of placement: one suite, with a row for each kind (`testing/placements.ts`). Frozen results:
 * `golden.test.ts`.
 */
// @slow
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { analyze } from "./analyze.ts";
import { Anchor } from "./anchor.ts";
import { Ring } from "./hash-ring.ts";
import { hashString, mix } from "./key-hash.ts";
import { Maglev } from "./maglev.ts";
import { MultiProbe } from "./multi-probe.ts";
import type { Placement } from "./placement.ts";
import { PlacementError, type PlacementReason } from "./placement-error.ts";
import { restorePlacement } from "./restore-placement.ts";
import type { NodeChange } from "./ring-node.ts";
import { kinds, someNodes, spacedHashes } from "./testing/placements.ts";

const HASHES = [...spacedHashes(1_000), ...Array.from({ length: 1_000 }, (_, i) => mix(i)), 0, 2 ** 32 - 1];

function refuses(reason: PlacementReason, act: () => unknown): void {
  expect(act).toThrow(PlacementError);
  expect(act).toThrow(expect.objectContaining({ reason, message: expect.stringMatching(/^Cannot [^\n]*[^.]$/) }));
}

const idOf = (placement: Placement, hash: number): string => placement.nodes[placement.locate(hash)]?.id ?? "no node";
const owners = (placement: Placement): readonly string[] => HASHES.map((hash) => idOf(placement, hash));

describe.each(kinds)("$name", ({ make, hasWeights, isMonotone, ignoresOrder, peakMax }) => {
  it("ring/immutable, ring/deterministic: gives the same result again, from an equal placement, and for a key and its hash", () => {
    const placement = make(someNodes(10));
    const twin = make(someNodes(10));
    expect(owners(twin)).toEqual(owners(placement));
    for (const key of ["", "a", "user:7", "猫", "a longer key, of more than sixteen bytes"]) {
      expect(placement.get(key)).toBe(idOf(placement, placement.hash(key)));
      expect(placement.get(new TextEncoder().encode(key))).toBe(placement.get(key));
    }
  });

  it("rejects a key or a change of another type, instead of ignoring it", () => {
    const placement = make(someNodes(10));
    for (const key of [7, 7n, { id: 7 }, new ArrayBuffer(4), undefined]) {
      refuses("bad-setting", () => placement.get(key as never)); // as JavaScript would pass it
      refuses("bad-setting", () => placement.getN(key as never, 2));
    }
    refuses("bad-setting", () => placement.with({ type: "delete", id: "node-9" } as never));
  });

  it("ring/deterministic: accepts nodes in any order", () => {
    const nodes = someNodes(10);
    const turned = make(nodes.toReversed());
    if (ignoresOrder) expect(owners(turned)).toEqual(owners(make(nodes)));
    else expect(turned.nodes.map(({ id }) => id)).toEqual(nodes.toReversed().map(({ id }) => id));
  });

  it("a monotone placement moves nothing between unchanged nodes, the others little", () => {
    const before = make(someNodes(100));
    const after = before.with({ type: "remove", id: "node-99" });
    const { disruption } = analyze(after, { before, keys: 16_384 });
    expect(disruption?.moved).toBeGreaterThan(0.005);
    expect(disruption?.moved).toBeLessThan(isMonotone ? 0.016 : 0.03);
    if (isMonotone) expect(disruption?.betweenUnchanged).toBe(0);
  });

  it("loads of 100 nodes are as even as promised", () => {
    const { peakToAverage, nodes } = analyze(make(someNodes(100)), { keys: 131_072 });
    expect(peakToAverage).toBeLessThan(peakMax);
    expect(nodes.reduce((sum, { share }) => sum + share, 0)).toBeCloseTo(1);
  });

  it("respects weights, or rejects them", () => {
    const nodes = someNodes(30).map((node, i) => ({ ...node, weight: 1 + (i % 4) * 2 }));
    if (!hasWeights) {
      refuses("unsupported", () => make(nodes));
      return;
    }
    const loads = [1, 3, 5, 7].map((weight) => {
      const alike = analyze(make(nodes), { keys: 16_384 }).nodes.filter((node) => node.weight === weight);
      return alike.reduce((sum, { load }) => sum + load, 0) / alike.length;
    });
    for (const load of loads) expect(Math.abs(load - 1)).toBeLessThan(0.15);
  });

  it("getN() returns different nodes, the owner first, and can return all", () => {
    const placement = make(someNodes(12, 3));
    for (let i = 0; i < 50; i++) {
      const key = `key-${i}`;
      for (const n of [1, 3, 12]) {
        const ids = placement.getN(key, n);
        expect(new Set(ids).size).toBe(n);
        expect(ids[0]).toBe(placement.get(key));
      }
    }
  });

  it("getN() spreads over zones: no zone twice before each one once", () => {
    const zoneOf = new Map(someNodes(12, 3).map(({ id, zone }) => [id, zone]));
    const placement = make(someNodes(12, 3));
    for (let i = 0; i < 50; i++) {
      for (const n of [2, 3, 5, 7]) {
        const counts = new Map<string | undefined, number>();
        for (const id of placement.getN(`key-${i}`, n))
          counts.set(zoneOf.get(id), (counts.get(zoneOf.get(id)) ?? 0) + 1);
        expect(counts.size).toBe(Math.min(n, 3));
        expect(Math.max(...counts.values()) - Math.min(...counts.values())).toBeLessThanOrEqual(1);
      }
    }
  });

  it("getN() fills small zones and continues with the others", () => {
    const nodes = ["a", "b", "b", "b", "b"].map((zone, i) => ({ id: `n${i}`, zone }));
    expect(make(nodes).getN("key", 4)).toContain("n0");
    expect(new Set(make(nodes).getN("key", 5)).size).toBe(5);
  });

  it("getN() keeps most of its nodes when another one leaves", () => {
    const before = make(someNodes(20));
    const after = before.with({ type: "remove", id: "node-19" });
    let kept = 0;
    for (let i = 0; i < 200; i++) {
      const rest = before.getN(`key-${i}`, 3).filter((id) => id !== "node-19");
      const now = after.getN(`key-${i}`, 3);
      kept += rest.filter((id) => now.includes(id)).length / rest.length;
    }
    expect(kept / 200).toBeGreaterThan(placementIsSlotTable(before) ? 0.3 : 0.85);
  });

  it("is equal after a snapshot and a restore", () => {
    const placement = make(someNodes(10, 3)).with({ type: "add", node: { id: "x", zone: "zone-1" } });
    const again = restorePlacement(placement.snapshot());
    expect(again.type).toBe(placement.type);
    expect(again.nodes).toEqual(placement.nodes);
    expect(owners(again)).toEqual(owners(placement));
    expect(again.getN("key", 5)).toEqual(placement.getN("key", 5));
    expect(again.snapshot()).toEqual(placement.snapshot());
  });

  it("rejects wrong changes before anything changes", () => {
    const placement = make(someNodes(5, 2));
    const before = owners(placement);
    refuses("bad-node", () => make([]));
    refuses("bad-node", () => make([{ id: "a" }, { id: "b" }, { id: "a" }]));
    refuses("bad-node", () => make([{ id: "" }]));
    for (const weight of [0, -1, Number.NaN, Number.POSITIVE_INFINITY]) {
      refuses("bad-weight", () => make([{ id: "a" }, { id: "b", weight }]));
    }
    refuses("unknown-node", () => placement.with({ type: "remove", id: "x" }));
    refuses("unknown-node", () => placement.with({ type: "reweight", id: "x", weight: 1 }));
    refuses("node-exists", () => placement.with({ type: "add", node: { id: "node-1" } }));
    refuses("bad-weight", () => placement.with({ type: "add", node: { id: "x", weight: 0 } }));
    refuses("bad-weight", () => placement.with({ type: "reweight", id: "node-1", weight: -2 }));
    refuses("unknown-node", () => placement.with({ type: "add", node: { id: "x" } }, { type: "remove", id: "y" }));
    refuses("not-enough-nodes", () => placement.getN("key", 6));
    refuses("bad-setting", () => placement.getN("key", 0));
    refuses("bad-setting", () => placement.getN("key", 1.5));
    refuses("not-enough-zones", () => placement.getN("key", 3, { minZones: 3 }));
    refuses("not-enough-zones", () => placement.getN("key", 1, { minZones: 2 }));
    expect(owners(placement)).toEqual(before);
  });

  it("does not remove the last node", () => {
    const alone = make([{ id: "only" }]);
    expect(alone.get("key")).toBe("only");
    refuses("bad-node", () => alone.with({ type: "remove", id: "only" }));
  });

  it("its nodes cannot be changed from outside", () => {
    const { nodes } = make(someNodes(3));
    expect(Object.isFrozen(nodes) && nodes.every((node) => Object.isFrozen(node))).toBe(true);
  });
});

/**
 * Compares key by key. `slot-table.test.ts` counts the slot table's moves:
 * its copies are monotone, but not the first copy of a slot.
 */
const monotone = kinds.filter(({ name, isMonotone }) => isMonotone && name !== "slot table");

describe.each(monotone)("$name, monotone", ({ make, hasWeights, removes }) => {
  it("moves no key between nodes that stay, over random changes", async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 9 }),
        fc.array(fc.record({ isAdd: fc.boolean(), at: fc.nat(100), weight: fc.integer({ min: 1, max: 4 }) }), {
          maxLength: 4,
        }),
        (count, steps) => {
          let placement = make(someNodes(count));
          for (const [serial, { isAdd, at, weight }] of steps.entries()) {
            const { nodes } = placement;
            const gone = removes === "last" ? nodes.at(-1) : nodes[at % nodes.length];
            if (gone === undefined || (!isAdd && nodes.length === 1)) continue;
            const id = isAdd ? `new-${serial}` : gone.id;
            const change: NodeChange = isAdd
              ? { type: "add", node: hasWeights ? { id, weight } : { id } }
              : { type: "remove", id };
            const next = placement.with(change);
            for (const hash of HASHES) {
              const [before, after] = [idOf(placement, hash), idOf(next, hash)];
              if (before !== after) expect(isAdd ? after : before).toBe(id);
            }
            placement = next;
          }
        },
      ),
      { seed: 1, numRuns: 15 },
    );
  });
});

describe.each(monotone.filter(({ hasWeights }) => hasWeights))("$name, weighted", ({ make }) => {
  it("moves only keys of a node that gets another weight, even when weights were equal before", () => {
    const before = make(someNodes(8));
    for (const weight of [2, 5]) {
      const heavier = before.with({ type: "reweight", id: "node-3", weight });
      const back = heavier.with({ type: "reweight", id: "node-3", weight: 1 });
      let gained = 0;
      for (const hash of HASHES) {
        const [had, has] = [idOf(before, hash), idOf(heavier, hash)];
        if (had === has) continue;
        expect(has).toBe("node-3");
        gained++;
      }
      expect(gained).toBeGreaterThan(100);
      expect(owners(back)).toEqual(owners(before));
    }
  });
});

/** A slot table's order after its copies depends only on the hash. */
const placementIsSlotTable = (placement: Placement): boolean => placement.type === "slot-table";

describe("settings", () => {
  it.each([
    ["virtualNodes", () => new Ring({ nodes: someNodes(1), virtualNodes: 0 })],
    ["seed", () => new Ring({ nodes: someNodes(1), seed: 2 ** 32 })],
    ["too many points", () => new Ring({ nodes: [{ id: "a", weight: 2 ** 30 }] })],
    ["probes", () => new MultiProbe({ nodes: someNodes(1), probes: 1.5 })],
    ["a table size that is not a prime", () => new Maglev({ nodes: someNodes(1), tableSize: 1_000 })],
    ["a table smaller than the number of nodes", () => new Maglev({ nodes: someNodes(9), tableSize: 7 })],
    ["capacity", () => new Anchor({ nodes: someNodes(9), capacity: 8 })],
  ])("out of range are rejected: %s", (_, act) => refuses("bad-setting", act));
  it("of Anchor limit its nodes", () => {
    const full = new Anchor({ nodes: someNodes(4), capacity: 4 });
    refuses("unsupported", () => full.with({ type: "add", node: { id: "x" } }));
    expect(full.with({ type: "remove", id: "node-0" }, { type: "add", node: { id: "x" } }).nodes).toHaveLength(4);
  });
  it("of multi-probe need whole weights", () => {
    refuses("bad-weight", () => new MultiProbe({ nodes: [{ id: "a", weight: 1.5 }] }));
  });
});

describe("two ids with one hash", () => {
  /** By the birthday paradox there is such a pair among these ids. */
  const seen = new Map<number, string>();
  let pair: readonly string[] = [];
  for (let i = 0; pair.length === 0 && i < 1_000_000; i++) {
    const other = seen.get(hashString(`n${i}`));
    if (other !== undefined) pair = [other, `n${i}`];
    seen.set(hashString(`n${i}`), `n${i}`);
  }
  const nodes = pair.map((id) => ({ id }));

  it.each(kinds.filter(({ name }) => name !== "multi-probe"))("both get their share: $name", ({ make }) => {
    expect(pair).toHaveLength(2);
    for (const { load } of analyze(make(nodes)).nodes) expect(Math.abs(load - 1)).toBeLessThan(0.25);
  });
  it("are rejected by multi-probe hashing, which would give both one point; another seed helps", () => {
    refuses("bad-node", () => new MultiProbe({ nodes }));
    expect(new MultiProbe({ nodes, seed: 1 }).nodes).toHaveLength(2);
  });
  it("are accepted by multi-probe hashing if they have other points", () => {
    const heavy = Array.from({ length: 200 }, (_, i) => ({ id: `n${i}`, weight: 1_000 })); // about 5 equal pairs
    expect(new MultiProbe({ nodes: heavy }).nodes).toHaveLength(200);
  });
});

describe("getN()", () => {
  it("without spreading follows the plain preference order, and can still require zones", () => {
    const ring = new Ring({
      nodes: [
        { id: "a", zone: "1" },
        { id: "b", zone: "1" },
        { id: "c", zone: "2" },
      ],
    });
    const keys = Array.from({ length: 100 }, (_, i) => `key-${i}`);
    const plain = keys.map((key) => ring.getN(key, 2, { spread: "none" }).toSorted().join());
    expect(new Set(plain)).toEqual(new Set(["a,b", "a,c", "b,c"]));
    const key = keys[plain.indexOf("a,b")] ?? "";
    refuses("not-enough-zones", () => ring.getN(key, 2, { spread: "none", minZones: 2 }));
    expect(ring.getN(key, 2)).toContain("c");
  });
});

it("point 11 of node1 is not point 1 of node11 (buraksezer/consistent)", () => {
  const nodes = [{ id: "node1", weight: 2 }, { id: "node11" }];
  const ring = new Ring({ nodes, virtualNodes: 10 });
  const points = Array.from({ length: 20 }, (_, i) => Math.imul(i, 0x9e3779b1));
  for (const seed of points) expect(ring.nodes[ring.locate(hashString("node1", seed))]?.id).toBe("node1");
  for (const seed of points.slice(0, 10))
    expect(ring.nodes[ring.locate(hashString("node11", seed))]?.id).toBe("node11");
});
