/** The report on the files of four nodes, and whether one of them can be removed. */
import { beforeEach, expect, it, vi } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import { FIRST_RUN } from "../contents/content-blobs.ts";
import { FilesReporter } from "./files-report.ts";
import { blob, ids, restartCoded, UpkeepWorld } from "./testing/upkeep-world.ts";
import type { UpkeepState } from "./upkeep-nodes.ts";

let world: UpkeepWorld;

beforeEach(async () => {
  world = await UpkeepWorld.open();
});

const NEVER_STARTED = 9;
const reporter = (copiesNeeded = 2): FilesReporter => {
  const placement = {
    version: world.version,
    mayHaveBlobs: (node: NodeId) => node !== NEVER_STARTED,
    owners: () => world.owners.map(nodeId),
    substitutes: () => [],
    copiesNeeded,
    allNodes: ids,
  };
  const state = async (node: NodeId): Promise<UpkeepState> => {
    if (world.silent.has(node)) throw new AlthingError("UNREACHABLE", "Cannot ask: no answer");
    return await world.site(node).upkeep.state();
  };
  return new FilesReporter({
    nodes: { state },
    placement,
    sessionCount: async () => world.sessions,
    holds: async () => world.holds,
  });
};
const rejection = (node: number): Promise<string> =>
  reporter()
    .checkRemovable(nodeId(node))
    .then(
      () => "removable",
      (error: unknown) => (error instanceof AlthingError ? error.message : String(error)),
    );

it("blob-upkeep/safe-removal: a node stays until the others have copies of all its files", async () => {
  for (const node of [1, 2]) await world.put(node, blob(1));
  world.name(blob(1));
  expect(await rejection(1)).toMatch(/has parts of files/);
  [world.owners, world.version] = [[2, 3, 4], 2]; // drained
  world.silent.add(2); // and who has the only other copy does not respond
  expect(await rejection(1)).toMatch(/node 2 does not say/);
  world.silent.clear();
  expect(await rejection(1)).toMatch(/is still getting copies/);
  await world.untilAudited();
  expect(await rejection(1)).toBe("removable");
  expect(world.placesOf(blob(1))).toEqual(expect.arrayContaining([2, 3, 4]));
});

it("blob-upkeep/safe-removal: a member that cannot have blobs does not wait for the other nodes", async () => {
  await world.put(1, blob(1));
  world.name(blob(1));
  for (const node of [4, NEVER_STARTED]) world.silent.add(node);
  expect(await rejection(4)).toMatch(/node 1 is still getting copies/);
  expect(await rejection(NEVER_STARTED)).toBe("removable");
  world.silent.add(1);
  expect(await rejection(NEVER_STARTED)).toBe("removable");
});

it("blob-upkeep/held-handover: the contents of a deleted file follow a drain while a backup holds them", async () => {
  await world.put(1, blob(1));
  world.holds = ["backup"];
  await world.untilAudited();
  expect(world.placesOf(blob(1))).toEqual([1]);
  [world.owners, world.version] = [[2, 3, 4], 2];
  world.lagging.add(1);
  await world.untilAudited();
  expect(await rejection(1)).toMatch(/contents that the next backup may need/);
  world.lagging.clear();
  for (let i = 0; i < 2; i++) await world.untilAudited();
  expect(world.placesOf(blob(1))).toEqual([2, 3, 4]);
  expect(await rejection(1)).toBe("removable");
  world.holds = [];
  for (let i = 0; i < 2; i++) await world.untilAudited();
  expect(world.placesOf(blob(1))).toEqual([]);
});

it("blob-upkeep/unsettled-handover: contents that are committed after a removal have followed the drain", async () => {
  world.live.add(7);
  world.progress = [{ session: 7, nextSingle: 2, nextRun: FIRST_RUN, open: [1] }];
  await world.put(1, blob(1));
  await world.untilAudited();
  [world.owners, world.version] = [[2, 3, 4], 2];
  world.lagging.add(1);
  await world.untilAudited();
  expect(await rejection(1)).toMatch(/still moving its copies/);
  world.lagging.clear();
  for (let i = 0; i < 2; i++) await world.untilAudited();
  expect([await rejection(1), world.placesOf(blob(1))]).toEqual(["removable", [2, 3, 4]]);
});

it("blob-upkeep/safe-removal: a node stays while it has the only copy of a blob that is to be encoded", async () => {
  for (const [self, one] of world.sites) restartCoded(world, self, one);
  for (let i = 0; i < 2; i++) await world.untilAudited();
  await world.put(4, blob(1));
  world.name(blob(1)); // committed after the audits of the owners, and before that of node 4
  world.site(4).upkeep.noteDiskChange();
  await world.untilAudited();
  expect(world.placesOf(blob(1))).toEqual([4]);
  expect(await rejection(4)).toMatch(/still moving its copies/);
  world.sessions++;
  await world.untilAudited();
  expect(await rejection(4)).toBe("removable");
  expect(world.placesOf(blob(1))).not.toContain(4);
});

it("blob-upkeep/held-handover: garbage that no backup holds is not moved", async () => {
  await world.put(4, blob(1));
  await world.untilAudited();
  expect([world.placesOf(blob(1)), world.site(1).fetched]).toEqual([[], []]);
});

it("blob-upkeep/safe-removal: a node stays while its absent disk may have only copies", async () => {
  for (let i = 0; i < 2; i++) await world.untilAudited();
  world.site(4).absentDisks = 1;
  await expect(reporter(1).checkRemovable(nodeId(4))).rejects.toThrow("is not mounted may have the only copies");
  expect(await rejection(4)).toBe("removable");
});

it("blob-upkeep/failed-fetches: a missed write is a problem from its first failed fetch until it ends", async () => {
  for (let i = 0; i < 2; i++) await world.untilAudited();
  await world.put(4, blob(2, 99));
  const verdicts = async () => [(await reporter().report()).problems, await rejection(4)];
  const { fetcher } = world.site(1);
  const stalled = new Deferred<"not-found">();
  const fetch = vi.spyOn(fetcher, "fetch").mockResolvedValueOnce("retry").mockReturnValue(stalled.promise);
  fetcher.add([blob(1)]);
  for (const ms of [100, 6_000]) {
    await world.clock.advance(ms); // before and during the second attempt
    expect(await verdicts()).toEqual([
      ["node 1: missing copies that are being fetched: 1"],
      expect.stringContaining("node 1 is still getting copies"),
    ]);
  }
  stalled.resolve("not-found"); // the file was deleted
  await world.clock.advance(100);
  expect(await verdicts()).toEqual([[], "removable"]);
  fetch.mockReturnValue(new Deferred<"fetched">().promise);
  fetcher.add([blob(2)]); // a first attempt is normal under write load
  expect(await verdicts()).toEqual([[], "removable"]);
});

it("names an irreparable blob as the reason that a node stays", async () => {
  for (const node of [1, 2, 3]) await world.putDamaged(node, blob(1));
  world.name(blob(1));
  for (let i = 0; i < 2; i++) await world.untilAudited();
  await world.put(4, blob(2, 99));
  expect(await rejection(4)).toMatch(/node 1 cannot repair parts of files/);
});

it("says what is wrong, and nothing of clusters without files", async () => {
  world.name(blob(1));
  world.silent.add(4);
  for (let i = 0; i < 3; i++) await world.untilAudited();
  const { healthy, problems } = await reporter().report();
  expect(healthy).toBe(false);
  expect(problems.join()).toMatch(/node 1: parts of files without an intact copy: 1;.*node 4 is unreachable/);
  world.sessions = 0;
  expect((await reporter().report()).healthy).toBe(true);
  expect(await rejection(1)).toBe("removable");
});
