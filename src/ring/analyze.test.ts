/** analyze() on placements whose figures are known by counting. */
import { describe, expect, it } from "vitest";
import { analyze } from "./analyze.ts";
import { Ring } from "./hash-ring.ts";
import { SlotTable } from "./slot-table.ts";
import { someNodes } from "./testing/placements.ts";

describe("analyze()", () => {
  it("a single node holds everything", () => {
    const analysis = analyze(new Ring({ nodes: [{ id: "a" }] }), { keys: 100 });
    expect(analysis).toMatchObject({ peakToAverage: 1, min: 1, deviation: 0, copysets: 1, scatterWidth: 0 });
    expect(analysis.nodes).toEqual([{ id: "a", weight: 1, zone: "", share: 1, load: 1 }]);
    expect(analysis.disruption).toBeUndefined();
  });
  it("counts a slot table exactly: loads, copysets, scatter width", () => {
    const table = new SlotTable({ nodes: someNodes(6, 3), slots: 16 });
    const groups = Array.from({ length: 16 }, (_, slot) =>
      table
        .owners(slot)
        .toSorted((a, b) => a - b)
        .join(),
    );
    const analysis = analyze(table, { keys: 32 });
    expect(analysis.copysets).toBe(new Set(groups).size);
    expect(analysis).toMatchObject({ peakToAverage: 1, min: 1, deviation: 0, scatterWidth: 4 });
  });
  it("measures the load against the weight", () => {
    const { nodes, peakToAverage } = analyze(
      new SlotTable({ nodes: [{ id: "a", weight: 3 }, { id: "b" }], slots: 8, replicas: 1 }),
    );
    expect(nodes.map(({ share }) => share)).toEqual([0.75, 0.25]);
    expect(peakToAverage).toBe(1);
  });
  it("counts the moved copies, and how many had to move", () => {
    const before = new SlotTable({ nodes: someNodes(4), slots: 64, replicas: 2 });
    const { table, moves } = before.next({ type: "add", node: { id: "x" } });
    const { disruption } = analyze(table, { before, keys: 64 });
    expect(disruption?.moved).toBeCloseTo(moves.length / 128);
    expect(disruption?.minimum).toBeCloseTo(moves.length / 128);
    expect(disruption?.betweenUnchanged).toBe(0);
    const anew = new SlotTable({ nodes: [...someNodes(4), { id: "x" }], slots: 64, replicas: 2 });
    const careless = analyze(anew, { before, keys: 64 }).disruption;
    expect(careless?.moved).toBeGreaterThan(disruption?.moved ?? 1);
    expect(careless?.betweenUnchanged).toBeGreaterThan(0.01);
  });
  it("rejects zero keys, and more copies than nodes", () => {
    const ring = new Ring({ nodes: someNodes(2) });
    expect(() => analyze(ring, { keys: 0 })).toThrow(expect.objectContaining({ reason: "bad-setting" }));
    expect(() => analyze(ring, { replicas: 3 })).toThrow(expect.objectContaining({ reason: "not-enough-nodes" }));
  });
});
