/** bounded-loads/capacity under random traffic, and for whole sets of keys. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { assignBounded, BoundedLoads } from "./bounded-loads.ts";
import { Ring } from "./hash-ring.ts";
import { mix } from "./key-hash.ts";
import { someNodes } from "./testing/placements.ts";

const weighted = fc
  .array(fc.integer({ min: 1, max: 9 }), { minLength: 1, maxLength: 9 })
  .map((weights) => weights.map((weight, i) => ({ id: `n${i}`, weight })));

describe("BoundedLoads", () => {
  it("rejects a key in place of its hash", () => {
    const ring = new Ring({ nodes: someNodes(3) });
    const key = "popular" as never; // as JavaScript would pass it
    expect(() => new BoundedLoads(ring).acquire(key)).toThrow("Cannot place with hash popular");
    expect(() => assignBounded(ring, [key])).toThrow("Cannot place with hash popular");
  });

  it("bounded-loads/capacity: acquire() never brings a node above its bound, whatever is acquired and released", async () => {
    const steps = fc.array(fc.integer({ min: 0, max: 2 ** 32 - 1 }), { minLength: 1, maxLength: 300, size: "max" });
    await fc.assert(
      fc.property(weighted, fc.double({ min: 0.01, max: 2, noNaN: true }), steps, (nodes, epsilon, hashes) => {
        const bounded = new BoundedLoads(new Ring({ nodes, virtualNodes: 10 }), { epsilon });
        const totalWeight = nodes.reduce((sum, { weight }) => sum + weight, 0);
        const held: number[] = [];
        for (const hash of hashes) {
          if (hash % 3 === 0 && held.length > 0) {
            bounded.release(held.splice(hash % held.length, 1)[0] ?? 0);
            continue;
          }
          const node = bounded.acquire(hash);
          held.push(node);
          const share = ((bounded.nodes[node]?.weight ?? 0) * held.length) / totalWeight;
          expect(bounded.load(node)).toBeLessThanOrEqual(Math.ceil((1 + epsilon) * share + 1e-9));
          expect(bounded.load(node)).toBe(held.filter((one) => one === node).length);
        }
      }),
      { seed: 1, numRuns: 40 },
    );
  });
  it("places keys like the ring while no node is full", () => {
    const ring = new Ring({ nodes: someNodes(10) });
    const bounded = new BoundedLoads(ring, { epsilon: 50 });
    for (let i = 0; i < 500; i++) expect(bounded.acquire(mix(i))).toBe(ring.locate(mix(i)));
  });
  it("places a popular key on the next node with capacity", () => {
    const bounded = new BoundedLoads(new Ring({ nodes: someNodes(4) }), { epsilon: 0.1 });
    const nodes = Array.from({ length: 400 }, () => bounded.acquire(7));
    for (let node = 0; node < 4; node++) {
      expect(nodes.filter((one) => one === node).length).toBeLessThanOrEqual(Math.ceil(1.1 * 100));
    }
  });
  it("does not release a key that no node holds, and an epsilon out of range", () => {
    const ring = new Ring({ nodes: someNodes(2) });
    expect(() => new BoundedLoads(ring).release(0)).toThrow("it has none");
    expect(() => new BoundedLoads(ring).release(2)).toThrow("it must be an integer from 0 to 1");
    for (const epsilon of [0, -1, Number.NaN, 101, "0.25" as never]) {
      expect(() => new BoundedLoads(ring, { epsilon })).toThrow(/^Cannot bound loads/);
    }
  });
  it("keeps loads through a change of nodes and in a snapshot", () => {
    const bounded = new BoundedLoads(new Ring({ nodes: someNodes(3) }));
    for (let i = 0; i < 90; i++) bounded.acquire(mix(i));
    const next = bounded.with({ type: "remove", id: "node-1" });
    expect([0, 1].map((node) => next.load(node))).toEqual([bounded.load(0), bounded.load(2)]);
    const again = BoundedLoads.from(bounded.snapshot(), (inner) => Ring.from(inner));
    expect([0, 1, 2].map((node) => again.load(node))).toEqual([0, 1, 2].map((node) => bounded.load(node)));
  });

  it.each([0, 1, 2, 3])("reads a snapshot from a Buffer at offset %i", (offset) => {
    const snapshot = new BoundedLoads(new Ring({ nodes: someNodes(3) })).snapshot();
    const buffer = Buffer.concat([new Uint8Array(offset), snapshot]).subarray(offset);
    expect(BoundedLoads.from(buffer, (inner) => Ring.from(inner)).snapshot()).toEqual(snapshot);
  });
});

describe("assignBounded()", () => {
  it("bounds every node of a whole set by its weight", async () => {
    await fc.assert(
      fc.property(weighted, fc.integer({ min: 1, max: 500 }), (nodes, count) => {
        const ring = new Ring({ nodes, virtualNodes: 5 });
        const hashes = Array.from({ length: count }, (_, i) => mix(i));
        const owners = assignBounded(ring, hashes, { epsilon: 0.1 });
        const totalWeight = nodes.reduce((sum, { weight }) => sum + weight, 0);
        for (const [node, { weight }] of ring.nodes.entries()) {
          const held = owners.filter((owner) => owner === node).length;
          expect(held).toBeLessThanOrEqual(Math.ceil((1.1 * count * weight) / totalWeight + 1e-9));
        }
      }),
      { seed: 1, numRuns: 60 },
    );
  });
});
