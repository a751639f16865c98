import { describe, expect, it } from "vitest";
import { nodeId } from "../../base/ids.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import { BLOB_SLOTS } from "../../fs/contents/blob-nodes.ts";
import { defaultNodeRecord, eligibleNodes, nodeRecordUpdate } from "../placement/node-records.ts";
import { firstSlotTable, nextSlotTable, slotTable, slotTableUpdate } from "../placement/placement.ts";
import { MapDirectory } from "../placement/testing/map-directory.ts";
import { SlotPlacement } from "./blob-placement.ts";

const memberOf = (id: number, more: Partial<Member> = {}): Member => ({
  id: nodeId(id),
  name: `n${id}`,
  address: "",
  clientUrls: [],
  incarnation: id,
  role: "voter",
  promote: false,
  ...more,
});

async function clusterOf(count: number, more: readonly Member[] = []) {
  const directory = new MapDirectory();
  const members = [...Array.from({ length: count }, (_, i) => memberOf(i + 1)), ...more];
  const table = firstSlotTable(eligibleNodes(directory, members));
  if (table !== undefined) await directory.update(slotTableUpdate(directory, table));
  return { directory, members, placement: new SlotPlacement(directory, () => members) };
}

describe("SlotPlacement", () => {
  it.each([
    [1, 1],
    [2, 2],
    [3, 2],
    [5, 2],
  ])("of %i nodes, %i must have a blob", async (nodes, needed) => {
    const { placement } = await clusterOf(nodes, [memberOf(9, { acceptor: true })]);
    expect(placement.copiesNeeded).toBe(needed);
    expect(placement.allNodes).toHaveLength(nodes);
    for (let slot = 0; slot < BLOB_SLOTS; slot++) {
      const all = [...placement.owners(slot), ...placement.substitutes(slot)];
      expect([new Set(all).size, all.length]).toEqual([nodes, nodes]);
    }
  });

  it("counts members that the first table did not know yet: one copy of three would be too few", async () => {
    const { directory, members } = await clusterOf(1);
    const all = [...members, memberOf(2, { incarnation: 0 }), memberOf(3, { incarnation: 0 })];
    expect(new SlotPlacement(directory, () => all).copiesNeeded).toBe(2);
  });

  it("does not count a learner that has never started", async () => {
    const { placement } = await clusterOf(1, [memberOf(2, { incarnation: 0, role: "learner" })]);
    expect(placement.copiesNeeded).toBe(1);
  });

  it("knows that an acceptor and a learner that has never started have no blobs", async () => {
    const { members, placement } = await clusterOf(1, [
      memberOf(2, { role: "learner" }),
      memberOf(3, { incarnation: 0 }), // a restored node has blobs before it starts
      memberOf(4, { incarnation: 0, role: "learner" }),
      memberOf(5, { acceptor: true }),
    ]);
    expect(members.map(({ id }) => placement.mayHaveBlobs(id))).toEqual([true, true, true, false, false]);
  });

  it("follows the slot table; a drained node gives its copies away, and can still be asked", async () => {
    const { directory, members, placement } = await clusterOf(4);
    const before = placement.version;
    await directory.update(nodeRecordUpdate(directory, nodeId(2), { ...defaultNodeRecord, drained: true }));
    const table = slotTable(directory);
    if (table === undefined) throw new Error("there is a table");
    await directory.update(slotTableUpdate(directory, nextSlotTable(table, eligibleNodes(directory, members))));
    expect(placement.version).toBeGreaterThan(before);
    for (let slot = 0; slot < BLOB_SLOTS; slot++) expect(placement.owners(slot)).not.toContain(2);
    expect(placement.allNodes).toContain(2);
  });

  it("has no owners before there is a table", () => {
    const placement = new SlotPlacement(new MapDirectory(), () => [memberOf(1)]);
    expect([placement.version, placement.owners(3), placement.substitutes(3)]).toEqual([0, [], []]);
  });
});
