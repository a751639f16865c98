import { expect, test } from "vitest";
import { nodeId } from "../../base/ids.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { NodeSpec } from "../../ring/ring-node.ts";
import { SlotTable } from "../../ring/slot-table.ts";
import { defaultNodeRecord, nodeRecordUpdate } from "../placement/node-records.ts";
import { slotTableUpdate } from "../placement/placement.ts";
import { MapDirectory } from "../placement/testing/map-directory.ts";
import { SlotPlacement } from "./blob-placement.ts";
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

test("erasure/placeable: the zones that are checked are those of the nodes that get shards", async () => {
  const nodes = nodesIn("aaabbcc");
  const directory = new MapDirectory();
  const members = nodes.map(({ id }): Member => {
    return {
      id: nodeId(Number(id)),
      incarnation: 1,
      role: "voter",
      promote: false,
      name: "",
      address: "",
      clientUrls: [],
    };
  });
  for (const { id, zone = "" } of nodes)
    await directory.update(nodeRecordUpdate(directory, nodeId(Number(id)), { ...defaultNodeRecord, zone }));
  await directory.update(
    slotTableUpdate(directory, new SlotTable({ nodes: nodes.slice(0, 6), slots: 8, replicas: 3 })),
  );
  const placement = new SlotPlacement(directory, () => members);
  expect(placement.shardOwners(0, layout).toSorted((a, b) => a - b)).toEqual([1, 2, 3, 4, 5, 6]);
  expect(placement.shardZones(layout).toSorted().join("")).toBe("aaabbc");
  expect(placement.shardZones(layout, nodeId(1)).toSorted().join("")).toBe("aabbcc");
});
