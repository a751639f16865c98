import { expect, test } from "vitest";
import type { NodeSpec } from "../../ring/ring-node.ts";
import { ShardTable } from "./shard-placement.ts";

const layout = { dataShards: 4, parityShards: 2 };
/** A letter is the zone of a node. */
const nodesIn = (zones: string): readonly NodeSpec[] => zones.split("").map((zone, at) => ({ id: `${at + 1}`, zone }));

function ownersOf(holders: readonly NodeSpec[], eligible = holders): readonly (readonly number[])[] {
  const table = new ShardTable(layout, holders, eligible);
  return Array.from({ length: 256 }, (_, slot) => table.owners(slot));
}

test("erasure/failure-domains: six nodes for each slot, two in each of three uneven zones", () => {
  const zones = "aaaaabbbcc";
  for (const owners of ownersOf(nodesIn(zones))) {
    expect(new Set(owners).size).toBe(6);
    expect(
      owners
        .map((node) => zones.charAt(node - 1))
        .toSorted()
        .join(""),
    ).toBe("aabbcc");
  }
});

test("a node that joins six moves less than a third of the shards", () => {
  const [before, after] = [ownersOf(nodesIn("aaaaaa")).flat(), ownersOf(nodesIn("aaaaaaa")).flat()];
  expect(after.filter((node) => node === 7).length / after.length).toBeCloseTo(1 / 7, 1);
  expect(after.filter((node, at) => node !== before[at]).length / after.length).toBeLessThan(1 / 3);
});

test("a dead node that none can replace moves no shard; too few nodes own none", () => {
  const nodes = nodesIn("aaaaaa");
  expect(ownersOf(nodes.slice(1), nodes)).toEqual(ownersOf(nodes));
  expect(ownersOf(nodes.slice(1)).flat()).toEqual([]);
});
