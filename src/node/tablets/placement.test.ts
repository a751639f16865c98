/**
 * Slot tables and places from a directory in memory. The controllers and real moves are tested by `test/sim/keyspace*`.
 */
import { describe, expect, test } from "vitest";
import { groupId, nodeId } from "../../base/ids.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { DirectoryUpdate } from "../../coordination/directory.ts";
import { EVERY_KEY } from "../../keyspace/key-range.ts";
import type { TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import { defaultNodeRecord, eligibleNodes, nodeRecord, nodeRecordUpdate } from "./node-records.ts";
import { firstSlotTable, nextSlotTable, nodesFor, slotTable, slotTableUpdate, targetReplicas } from "./placement.ts";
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

const descriptor = (id: number, replicas: readonly number[], pinned = false): TabletDescriptor => ({
  tablet: groupId(id),
  range: EVERY_KEY,
  epoch: 1,
  replicas: replicas.map(nodeId),
  pinned,
  hasStickyEnd: false,
  bootstrap: undefined,
  change: undefined,
});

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
    await apply(directory, nodeRecordUpdate(directory, nodeId(5), { zone: "b", weight: 2_500, drained: false }));
    const all = [member(1), member(2, { incarnation: 0 }), member(3, { acceptor: true }), member(4), member(5)];
    expect(eligibleNodes(directory, all)).toEqual([
      { id: "1", zone: "", weight: 1 },
      { id: "5", zone: "b", weight: 2.5 },
    ]);
    expect(nodeRecord(directory, nodeId(5))).toEqual({ zone: "b", weight: 2_500, drained: false });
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

  test("betterReplicas() moves a tablet that is on other nodes, unless an operator has placed it", () => {
    const all = places(1, 2, 3, 4);
    const table = demand(firstSlotTable(all));
    const wanted = nodesFor(table, groupId(1_000));
    expect(targetReplicas(table, descriptor(1_000, wanted), all)).toBeUndefined();
    const other = [1, 2, 3, 4].filter((id) => id !== wanted[0]);
    expect(targetReplicas(table, descriptor(1_000, other), all)).toEqual(wanted);
    expect(targetReplicas(table, descriptor(1_000, other, true), all)).toBeUndefined();
    // A pinned tablet must leave a node that may not hold tablets any more.
    expect(targetReplicas(table, descriptor(1_000, [1, 2, 9], true), all)).toEqual(wanted);
    const two = places(1, 2);
    const few = demand(firstSlotTable(two));
    expect(targetReplicas(few, descriptor(1_000, [1, 2, 3], true), two)).toEqual(nodesFor(few, groupId(1_000)));
  });
});
