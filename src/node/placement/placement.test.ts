/**
 * Slot tables and places from a directory in memory. The controllers and real moves are tested by `test/sim/keyspace*`.
 */
import { describe, expect, test } from "vitest";
import { groupId, nodeId } from "../../base/ids.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { DirectoryUpdate } from "../../coordination/directory.ts";
import { defaultNodeRecord, eligibleNodes, nodeRecord, nodeRecordUpdate } from "./node-records.ts";
import { firstSlotTable, nextSlotTable, nodesFor, slotHolders, slotTable, slotTableUpdate } from "./placement.ts";
import { MapDirectory } from "./testing/map-directory.ts";

const member = (id: number, more: Partial<Member> = {}): Member => ({
  id: nodeId(id),
  incarnation: 2 * id,
  role: "voter",
  promote: false,
  name: `n${id}`,
  address: `n${id}:1`,
  clientUrls: [],
  ...more,
});

const members = (...ids: readonly number[]): readonly Member[] => ids.map((id) => member(id));

const sorted = (ids: readonly number[]): readonly number[] => ids.toSorted((a, b) => a - b);

const demand = <T>(value: T | undefined): T => {
  if (value === undefined) throw new Error("a value");
  return value;
};

async function apply(directory: MapDirectory, update: DirectoryUpdate | undefined): Promise<void> {
  expect(await directory.update(demand(update))).toBe(true);
}

describe("placesOf()", () => {
  test("leaves out members whose data directory is not known, acceptors, and drained nodes", async () => {
    const directory = new MapDirectory();
    await apply(directory, nodeRecordUpdate(directory, nodeId(4), { ...defaultNodeRecord, drained: true }));
    await apply(directory, nodeRecordUpdate(directory, nodeId(5), { ...defaultNodeRecord, zone: "b", weight: 2_500 }));
    const all = [member(1), member(2, { incarnation: 0 }), member(3, { acceptor: true }), member(4), member(5)];
    expect(eligibleNodes(directory, all)).toEqual([
      { id: "1", zone: "", weight: 1 },
      { id: "5", zone: "b", weight: 2.5 },
    ]);
    expect(nodeRecord(directory, nodeId(5))).toEqual({ zone: "b", weight: 2_500, drained: false, fenced: false });
  });

  test("an update of a record is rejected if another node has changed the record", async () => {
    const directory = new MapDirectory();
    const stale = nodeRecordUpdate(directory, nodeId(1), defaultNodeRecord);
    await apply(directory, nodeRecordUpdate(directory, nodeId(1), { ...defaultNodeRecord, drained: true }));
    expect(await directory.update(stale)).toBe(false);
  });
});

describe("slot table of tablets", () => {
  const directory = new MapDirectory();
  const places = (...ids: readonly number[]) => eligibleNodes(directory, members(...ids));

  test("three nodes hold every tablet, in different orders; four share them", () => {
    const three = demand(firstSlotTable(places(1, 2, 3)));
    const firsts = new Set<number>();
    for (let id = 1_000; id < 1_050; id++) {
      const nodes = nodesFor(three, groupId(id));
      expect(sorted(nodes)).toEqual([1, 2, 3]);
      firsts.add(demand(nodes[0]));
    }
    expect(firsts.size).toBe(3);
    const four = nextSlotTable(three, places(1, 2, 3, 4));
    const onFourth = Array.from({ length: 400 }, (_, i) => nodesFor(four, groupId(1_000 + i))).filter((nodes) =>
      nodes.includes(nodeId(4)),
    );
    expect(onFourth.length).toBeGreaterThan(240); // three quarters are its share
    expect(onFourth.length).toBeLessThan(360);
  });

  test("stays the same object if the nodes are the same, and if no node is left", () => {
    const table = demand(firstSlotTable(places(1, 2, 3)));
    expect(nextSlotTable(table, places(3, 2, 1))).toBe(table);
    expect(nextSlotTable(table, [])).toBe(table);
    expect(firstSlotTable([])).toBeUndefined();
  });

  test("a cluster of one or two nodes has a replica on each, and a larger one has three", () => {
    const one = demand(firstSlotTable(places(1)));
    expect(nodesFor(one, groupId(1_000))).toEqual([1]);
    const three = nextSlotTable(one, places(1, 2, 3));
    expect(sorted(nodesFor(three, groupId(1_000)))).toEqual([1, 2, 3]);
  });

  test("is read from the directory as it was written", async () => {
    const kept = new MapDirectory();
    expect(slotTable(kept)).toBeUndefined();
    const table = demand(firstSlotTable(places(1, 2, 3, 4, 5)));
    await apply(kept, slotTableUpdate(kept, table));
    for (let id = 1_000; id < 1_020; id++) {
      expect(nodesFor(demand(slotTable(kept)), groupId(id))).toEqual(nodesFor(table, groupId(id)));
    }
  });

  test("another replication factor keeps the owners that it can", () => {
    const all = places(1, 2, 3, 4, 5, 6, 7, 8, 9);
    const three = demand(firstSlotTable(all));
    const five = nextSlotTable(three, all, 5);
    const again = nextSlotTable(five, all, 3);
    const slots = Array.from({ length: three.slots }, (_, slot) => slot);
    expect([five.replicas, again.replicas]).toEqual([5, 3]);
    expect(slots.filter((slot) => three.ownerIds(slot).some((id) => !five.ownerIds(slot).includes(id)))).toEqual([]);
    const copied = slots.flatMap((slot) => again.ownerIds(slot).filter((id) => !five.ownerIds(slot).includes(id)));
    expect(copied.length).toBeLessThan(three.slots / 10);
  });

  test.each([
    { nodes: [1, 2, 3, 4], factor: 3, dead: [2], holders: "1,3,4" },
    { nodes: [1, 2, 3], factor: 3, dead: [2], holders: "1,2,3" },
    { nodes: [1, 2, 3, 4, 5, 6], factor: 5, dead: [2, 3], holders: "1,3,4,5,6" },
    { nodes: [1, 2, 3], factor: 1, dead: [2], holders: "1,2,3" },
  ])("a dead node leaves only if it can be replaced: %j", ({ nodes, factor, dead, holders }) => {
    const left = slotHolders(places(...nodes), factor, (node) => dead.includes(node));
    expect(left.map(({ id }) => id).join()).toBe(holders);
  });
});
