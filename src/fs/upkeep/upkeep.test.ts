/** Audits, fetches and sweeps of four nodes. */
import { beforeEach, expect, it } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import { nodeId } from "../../base/ids.ts";
import { contentOf } from "../../storage/blobs/testing/blob-world.ts";
import { slotOfBlob } from "../contents/blob-nodes.ts";
import { FIRST_RUN, RUN_BLOBS } from "../contents/content-blobs.ts";
import { CopyFetcher, QUEUE_MAX } from "../contents/copy-fetcher.ts";
import { audit } from "./audit.ts";
import { BYTES, blob, ids, UpkeepWorld, WRITER } from "./testing/upkeep-world.ts";
import { BRANCH_HOLD } from "./holds.ts";

let world: UpkeepWorld;

beforeEach(async () => {
  world = await UpkeepWorld.open();
});

it("counts no orphan that another task deletes during the sweep", async () => {
  await world.put(1, blob(5));
  world.duringSweep = () => world.site(1).blobs.store.delete([blob(5)]);
  await world.untilAudited();
  expect(world.placesOf(blob(5))).toEqual([]);
  expect((await world.site(1).upkeep.state()).orphanBytes).toBe(0);
});

it("counts a released blob once while a backup keeps it", async () => {
  await world.put(1, blob(5));
  world.holds = ["backup"];
  await world.untilAudited();
  const { orphanBytes } = await world.site(1).upkeep.state();
  expect(orphanBytes).toBeGreaterThan(0);
  world.releasedBytes = orphanBytes;
  expect((await world.site(1).upkeep.state()).orphanBytes).toBe(orphanBytes);
});

it("survey/known-gaps: a node that has a blob to fetch reports no audit", async () => {
  await world.untilAudited();
  const { upkeep, fetcher } = world.site(1);
  expect((await upkeep.slotCopies()).auditedVersion).toBeGreaterThan(0);
  fetcher.add([blob(5)]); // no node has it, so it stays in the backlog
  expect((await upkeep.slotCopies()).auditedVersion).toBe(0);
});

it("blob-fetch/bounded-retry: after many attempts, an audit decides whether a blob is needed", async () => {
  await world.untilAudited();
  const { upkeep, fetcher } = world.site(1);
  await world.put(2, blob(5)); // unreferenced
  world.silent.add(nodeId(2));
  fetcher.add([blob(5)]);
  await world.clock.advance(200_000);
  expect((await upkeep.slotCopies()).auditedVersion).toBe(0);
  await world.clock.advance(200_000);
  expect([fetcher.hasBacklog, fetcher.abandonedCount]).toEqual([false, 1]);
  expect((await upkeep.slotCopies()).auditedVersion).toBeGreaterThan(0);
  expect((await upkeep.state()).missing).toBe(0);
});

it("blob-fetch/bounded-retry: blobs that do not fit in the queue are missing until the next audit", async () => {
  await world.untilAudited();
  const { upkeep, fetcher } = world.site(1);
  fetcher.add(Array.from({ length: QUEUE_MAX + 1 }, (_, counter) => blob(counter)));
  expect((await upkeep.state()).missing).toBe(1);
  await world.untilAudited();
  expect((await upkeep.state()).missing).toBe(0);
});

it("survey/real-copies: a damaged copy counts as missing", async () => {
  await world.putDamaged(1, blob(1));
  const { slots } = await world.site(1).upkeep.slotCopies();
  const counts = [...slots.values()];
  expect(counts.reduce((sum, { held }) => sum + held, 0)).toBe(world.site(1).blobs.store.stats.blobs - 1);
  expect(slots.get(slotOfBlob(blob(1)))?.missing).toBe(1);
});

it("blob-upkeep/disk-change: a blob that returns during an audit is no orphan, and a lost one is fetched", async () => {
  world.name(blob(5));
  for (const node of [1, 2, 3]) await world.put(node, blob(5));
  await world.untilAudited();
  await world.site(1).blobs.store.delete([blob(5)]);
  world.site(1).upkeep.noteDiskChange();
  expect((await world.site(1).upkeep.slotCopies()).auditedVersion).toBe(0);
  await world.untilAudited();
  expect(world.placesOf(blob(5))).toEqual([1, 2, 3]);

  world.named = [];
  world.name(blob(6));
  await world.put(4, blob(7)); // its session is known to the audit
  for (const node of [1, 2, 3]) world.site(node).upkeep.close();
  world.silent = new Set([1, 2, 3]);
  world.duringScan = async () => {
    world.duringScan = async () => undefined;
    await world.put(4, blob(6));
    world.site(4).upkeep.noteDiskChange();
  };
  world.site(4).upkeep.noteDiskChange();
  await world.untilAudited();
  expect([world.placesOf(blob(6)), world.placesOf(blob(7))]).toEqual([[4], []]);
});

it("blob-audit/no-partial-sweep: a copy that arrives during the audit stays if its node becomes an owner", async () => {
  world.owners = [1, 2];
  world.name(blob(5));
  for (const node of [1, 2]) await world.put(node, blob(5));
  await world.untilAudited();
  // The old owners ask nodes 3 and 4 to fetch the blob before these have received the new slot table.
  const [scan, sweep] = [new Deferred<void>(), new Deferred<void>()];
  [world.duringScan, world.duringSweep] = [() => scan.promise, () => sweep.promise];
  for (const node of [3, 4]) await world.put(node, blob(7)); // its session is known to the audit
  world.sessions++;
  await world.untilAudited();
  for (const node of [3, 4]) await world.put(node, blob(5));
  scan.resolve();
  await world.untilAudited();
  [world.owners, world.version] = [[3, 4], 2];
  await world.untilAudited();
  expect(world.placesOf(blob(5))).toEqual([3, 4]);
  sweep.resolve();
  await world.untilAudited();
  expect([world.placesOf(blob(5)), world.placesOf(blob(7))]).toEqual([[3, 4], []]);
});

it("updates the metrics between audits", async () => {
  await world.put(1, blob(5));
  world.observer.events.length = 0;
  await world.clock.advance(100);
  const { bytes } = await world.site(1).upkeep.state();
  expect(bytes).toBeGreaterThan(0);
  expect(world.observer.of("files-audited")).toEqual([]);
  expect(world.observer.of("files-checked").map((event) => event["bytes"])).toContain(bytes);
});

it("blob-upkeep/audit-triggers: fetches what is missing after the start, after changes of the table, and for a lost disk", async () => {
  for (const node of [1, 2]) await world.put(node, blob(1));
  world.name(blob(1));
  await world.untilAudited();
  expect(world.placesOf(blob(1))).toEqual([1, 2, 3]);
  [world.owners, world.version] = [[2, 3, 4], 2];
  await world.untilAudited();
  expect(world.placesOf(blob(1))).toContain(4);
  expect((await world.site(4).upkeep.state()).auditedVersion).toBe(2);
});

it("replaces damaged copies by good ones (SeaweedFS 9530)", async () => {
  for (const node of [1, 2, 3]) await world.put(node, blob(1));
  world.name(blob(1));
  await world.untilAudited();
  const { disk, store } = world.site(2).blobs;
  disk.rot("blobs/000000000001.blobs", 1_500, 1);
  await store.read(blob(1)).catch(() => undefined);
  expect(world.placesOf(blob(1))).toEqual([1, 3]);
  await world.untilAudited();
  expect(world.placesOf(blob(1))).toEqual([1, 2, 3]);
  expect(await store.read(blob(1))).toEqual(contentOf(blob(1), BYTES));
});

it("blob-audit/orphan: deletes what nothing names, if its session has ended, and never by a clock (SeaweedFS 3879)", async () => {
  for (const id of [blob(1), blob(2), blob(3, 8)]) await world.put(1, id);
  world.name(blob(1));
  world.live.add(8);
  await world.untilAudited();
  expect([blob(1), blob(2), blob(3, 8)].map((id) => world.placesOf(id).includes(1))).toEqual([true, false, true]);
});

it("blob-audit/orphan: deletes the settled blobs of a live session, and none that is open or not given out yet", async () => {
  const [second, third] = [FIRST_RUN + RUN_BLOBS, FIRST_RUN + 2 * RUN_BLOBS];
  const [settled, unsettled] = [
    [0, 2, 3, FIRST_RUN, second - 1],
    [1, 4, second, third - 1, third],
  ];
  for (const counter of [...settled, ...unsettled]) await world.put(1, blob(counter));
  world.name(blob(2));
  world.live.add(7);
  world.progress = [{ session: 7, nextSingle: 4, nextRun: third, open: [1, second] }];
  await world.untilAudited();
  expect(settled.filter((counter) => world.placesOf(blob(counter)).includes(1))).toEqual([2]);
  expect(unsettled.filter((counter) => world.placesOf(blob(counter)).includes(1))).toEqual(unsettled);
});

it("blob-audit/orphan: keeps a blob that is named and settled during the scan", async () => {
  await world.put(1, blob(0));
  world.live.add(7);
  const report = { session: 7, nextSingle: 1, nextRun: FIRST_RUN };
  world.progress = [{ ...report, open: [0] }];
  world.duringScan = async () => {
    world.name(blob(0)); // too late for the first page of this scan
    world.progress = [{ ...report, open: [] }];
  };
  await world.untilAudited();
  expect(world.placesOf(blob(0))).toContain(1);
});

it("blob-upkeep/undecided-session: audits again when a writer is back, and not while it is away", async () => {
  await world.put(1, blob(0));
  world.live.add(7);
  world.progress = [{ session: 7, nextSingle: 1, nextRun: FIRST_RUN, open: [] }];
  world.silent.add(WRITER);
  await world.untilAudited();
  const audits = world.observer.of("files-audited").length;
  await world.untilAudited();
  expect([world.placesOf(blob(0)), world.observer.of("files-audited").length]).toEqual([[1], audits]);
  world.silent.clear();
  await world.untilAudited();
  expect(world.placesOf(blob(0))).toEqual([]);
});

it("blob-upkeep/audit-triggers: continues until all garbage and all surplus copies are gone, however many there are", async () => {
  const counters = Array.from({ length: 25 }, (_, i) => i + 1);
  for (const counter of counters) await world.put(1, blob(counter));
  for (const counter of counters) for (const node of ids) await world.put(node, blob(counter, 8));
  for (const counter of counters) world.name(blob(counter, 8));
  for (let i = 0; i < 4; i++) await world.untilAudited();
  expect(counters.filter((counter) => world.placesOf(blob(counter)).length > 0)).toEqual([]);
  expect(counters.filter((counter) => world.placesOf(blob(counter, 8)).length !== 3)).toEqual([]);
});

it("blob-audit/no-partial-sweep: deletes nothing if the scan fails, or if the table changes meanwhile (JuiceFS 6479, SeaweedFS 8004)", async () => {
  await world.put(1, blob(2));
  world.duringScan = () => Promise.reject(new AlthingError("GROUP_NO_LEADER", "Cannot read on"));
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([1]);
  expect(world.observer.of("task-delayed").length).toBeGreaterThan(0);
  world.duringScan = async () => {
    world.version++;
  };
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([1]);
  world.duringScan = async () => undefined;
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([]);
});

it("sees orphans that still wait for the disk when the audit begins", async () => {
  const { store } = world.site(1).blobs;
  for (let session = 100; session < 200; session++) void world.put(1, blob(1, session));
  const { orphans } = await audit({
    ...{
      clock: { laterIteration: (next) => next() },
      store,
      seed: 1,
      blobBytes: 8_000,
      signal: new AbortController().signal,
    },
    references: async function* () {},
    liveSessions: async () => new Map([...world.live].map((session) => [session, undefined])),
    mustHave: () => true,
    version: () => 1,
  });
  expect(orphans).toHaveLength(100);
});

it("blob-audit/orphan: sees each blob of an extent that is longer than a step", async () => {
  const counters = [0, 999, 1_000, 1_999, 2_000];
  for (const counter of [...counters, 2_001]) await world.put(1, blob(counter));
  const { orphans, missing } = await audit({
    ...{ clock: { laterIteration: (next) => next() }, store: world.site(1).blobs.store, seed: 1, blobBytes: 8 },
    signal: new AbortController().signal,
    references: async function* () {
      yield [{ session: 7, first: 0, skip: 7, byteCount: 2_000 * 8 - 6 }];
    },
    liveSessions: async () => new Map([[99, undefined]]),
    mustHave: () => true,
    version: () => 1,
  });
  expect([orphans, missing.length]).toEqual([[blob(2_001)], 2_001 - counters.length]);
});

it("continues after a row that the audit cannot decode, and deletes nothing meanwhile", async () => {
  await world.put(1, blob(2));
  world.duringScan = () => Promise.reject(new SyntaxError("not JSON"));
  await world.untilAudited();
  expect([world.placesOf(blob(2)), world.observer.of("task-failed").length > 0]).toEqual([[1], true]);
  world.duringScan = async () => undefined;
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([]);
});

it("blob-upkeep/partial-repair: fetches damaged and known missing copies while every scan fails", async () => {
  for (const id of [blob(1), blob(2)]) world.name(id);
  await world.putDamaged(1, blob(2));
  for (const node of [2, 3]) for (const id of [blob(1), blob(2)]) await world.put(node, id);
  world.duringScan = () => Promise.reject(new AlthingError("GROUP_NO_LEADER", "Cannot scan: no leader"));
  await world.untilAudited();
  for (const id of [blob(1), blob(2)]) expect(world.placesOf(id)).toEqual([1, 2, 3]);
  expect((await world.site(1).upkeep.state()).auditedVersion).toBe(0);
});

it("blob-upkeep/partial-repair: repairs a damaged copy while no audit can start", async () => {
  await world.putDamaged(1, blob(2));
  await world.put(2, blob(2));
  world.duringSessionCount = () => Promise.reject(new AlthingError("GROUP_NO_LEADER", "Cannot read: no leader"));
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([1, 2]);
});

it("blob-audit/new-session: does not touch a session that has begun during the audit", async () => {
  world.duringScan = async () => {
    if (world.live.has(9)) return;
    world.live.add(9); // the audits under way have asked before
    for (const node of ids) await world.put(node, blob(5, 9));
  };
  world.owners = [1, 2, 3, 4]; // or a later audit would move a copy (blob-upkeep/unsettled-handover)
  await world.untilAudited();
  expect(world.placesOf(blob(5, 9))).toEqual([1, 2, 3, 4]);
});

it("leaves a deleted file to the client that still reads it", async () => {
  await world.put(1, blob(2));
  world.reading = [0];
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([1]);
  world.reading = [];
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([]);
});

it("blob-upkeep/not-while-held: leaves garbage to a backup, and deletes it afterwards", async () => {
  await world.put(1, blob(2));
  world.holds = ["backup"];
  await world.untilAudited();
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([1]);
  world.holds = [];
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([]);
});

it("blob-hold/earlier-holds-only: deletes garbage once the holds that it was found under have ended", async () => {
  await world.put(1, blob(2));
  world.holds = ["monday"];
  await world.untilAudited();
  await world.put(1, blob(3));
  world.holds = ["monday", "tuesday"];
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([1]);
  world.holds = ["tuesday"];
  await world.untilAudited();
  expect([world.placesOf(blob(2)), world.placesOf(blob(3))]).toEqual([[], [1]]);
});

it("blob-upkeep/surplus: gives a copy up only when every owner has one (Garage 39)", async () => {
  for (const node of [1, 2, 4]) await world.put(node, blob(1));
  world.name(blob(1));
  world.silent.add(3);
  await world.untilAudited();
  expect(world.placesOf(blob(1))).toContain(4);
  world.silent.clear();
  world.sessions++;
  await world.untilAudited();
  world.sessions++;
  await world.untilAudited();
  expect(world.placesOf(blob(1))).toEqual([1, 2, 3]);
});

it("blob-upkeep/verify-before-delete: keeps the last intact copy until the owners have replaced theirs", async () => {
  world.owners = [1, 2];
  for (const node of [1, 2, 3]) await world.put(node, blob(1));
  world.name(blob(1));
  for (const node of [1, 2]) world.site(node).blobs.disk.rot("blobs/000000000001.blobs", 1_500, 1);
  for (let i = 0; i < 3; i++) await world.untilAudited();
  expect(world.placesOf(blob(1))).toEqual([1, 2]);
  for (const node of [1, 2])
    expect(await world.site(node).blobs.store.read(blob(1))).toEqual(contentOf(blob(1), BYTES));
});

it("blob-upkeep/every-missing-blob: repairs the blobs behind more lost ones than an audit records", async () => {
  for (let i = 1; i <= 25; i++) world.name(blob(i));
  for (const node of [2, 3]) await world.put(node, blob(25));
  for (let i = 0; i < 3; i++) await world.untilAudited();
  expect(world.placesOf(blob(25))).toEqual([1, 2, 3]);
  expect((await world.site(1).upkeep.state()).lost).toBeGreaterThanOrEqual(10);
  world.named = world.named.slice(24);
  for (let i = 0; i < 2; i++) await world.untilAudited();
  expect(await world.site(1).upkeep.state()).toMatchObject({ lost: 0, missing: 0, auditedVersion: 1 });
});

it("blob-upkeep/surplus: forgets a copy that waits for its owners when its file is deleted", async () => {
  await world.site(4).blobs.store.delete([blob(0, 99)]); // it would wait too (blob-upkeep/unsettled-handover)
  await world.put(4, blob(1));
  world.name(blob(1));
  world.silent.add(3);
  await world.untilAudited();
  expect((await world.site(4).upkeep.state()).surplus).toBe(1);
  world.named = [];
  for (const node of ids) await world.site(node).blobs.store.delete([blob(1)]);
  await world.untilAudited();
  expect((await world.site(4).upkeep.state()).surplus).toBe(0);
});

it("blob-upkeep/surplus: gives no copy up while a slot has fewer owners than a blob needs copies", async () => {
  world.owners = [1]; // the first table was made when the others were not there yet
  for (const node of [1, 2]) await world.put(node, blob(1));
  world.name(blob(1));
  await world.untilAudited();
  await world.untilAudited();
  expect(world.placesOf(blob(1))).toEqual([1, 2]);
});

it("blob-upkeep/surplus: does not promise to keep a copy under another table, or one that it does not own", async () => {
  for (const node of [1, 4]) await world.put(node, blob(1));
  expect(await world.site(1).upkeep.keeps([blob(9), blob(1)], world.version)).toEqual([1]);
  expect(await world.site(1).upkeep.keeps([blob(1)], world.version + 1)).toEqual([]);
  expect(await world.site(4).upkeep.keeps([blob(1)], world.version)).toEqual([]);
});

it("blob-upkeep/second-audit: a file that gets its name just after the audit of a new table moves too", async () => {
  await world.untilAudited();
  for (const node of [1, 2, 3]) await world.put(node, blob(1));
  world.live.add(7);
  [world.owners, world.version] = [[2, 3, 4], 2];
  await world.clock.advance(900);
  for (const node of ids) expect((await world.site(node).upkeep.state()).auditedVersion).toBe(2);
  world.name(blob(1));
  await world.untilAudited();
  await world.untilAudited();
  expect(world.placesOf(blob(1))).toEqual([2, 3, 4]);
});

it("blob-upkeep/second-audit: so does a file from a node that learns of the new table much later", async () => {
  await world.untilAudited();
  world.live.add(7);
  world.lagging.add(1);
  [world.owners, world.version] = [[2, 3, 4], 2];
  await world.clock.advance(10_000);
  for (const node of [2, 3]) await world.put(node, blob(1)); // both stay owners, so neither notifies node 4
  world.name(blob(1));
  world.lagging.delete(1);
  await world.untilAudited();
  await world.untilAudited();
  expect(world.placesOf(blob(1))).toEqual([2, 3, 4]);
});

it("blob-fetch/bounded-retry: a fetch is not retried once the node has lost the slot", async () => {
  const readPart = () => Promise.reject(new AlthingError("UNREACHABLE", "Cannot read: no response"));
  const placement = { owners: () => world.owners.map(nodeId) };
  const fetcher = new CopyFetcher({
    clock: world.clock,
    observer: world.observer,
    self: nodeId(3),
    placement,
    readPart,
    put: async () => undefined,
  });
  fetcher.add([blob(1)]);
  await world.clock.advance(6_000);
  expect(fetcher.hasBacklog).toBe(true);
  world.owners = [1, 2, 4];
  await world.clock.advance(6_000);
  expect(fetcher.hasBacklog).toBe(false);
});

it("a node that shuts down fetches nothing, although others still ask it to", async () => {
  await world.put(1, blob(1));
  world.site(2).fetcher.close();
  world.site(2).fetcher.add([blob(1)]);
  await world.untilAudited();
  expect(world.placesOf(blob(1))).not.toContain(2);
});

it("shows what is lost after a second audit, because the file may have been deleted during the first", async () => {
  world.name(blob(1));
  await world.clock.advance(900);
  expect((await world.site(1).upkeep.state()).lost).toBe(0);
  await world.untilAudited();
  await world.untilAudited();
  expect((await world.site(1).upkeep.state()).lost).toBe(1);
  expect(world.observer.of("files-audited").some(({ level }) => level === "warn")).toBe(true);
});

it.each([{ damaged: [1, 2, 3] }, { damaged: [1] }, { damaged: [2] }, { damaged: [] }])(
  "blob-upkeep/lost: a blob with only the damaged copies $damaged is lost until its file is deleted",
  async ({ damaged }) => {
    const lost = (): Promise<number[]> =>
      Promise.all(world.owners.map(async (node) => (await world.site(node).upkeep.state()).lost));
    world.holds = ["backup"];
    for (const node of damaged) await world.putDamaged(node, blob(1));
    world.name(blob(1));
    for (let i = 0; i < 2; i++) await world.untilAudited();
    expect(await lost()).toEqual([1, 1, 1]);
    await world.untilAudited();
    expect(world.observer.of("files-audited").filter(({ level }) => level === "warn")).toHaveLength(3); // once on each node
    world.named = [];
    await world.untilAudited();
    expect(await lost()).toEqual([0, 0, 0]);
  },
);

it("blob-upkeep/lost: a damaged blob is not lost while a node with a copy does not respond", async () => {
  await world.putDamaged(1, blob(1));
  await world.put(2, blob(1));
  world.name(blob(1));
  world.silent.add(2);
  for (let i = 0; i < 2; i++) await world.untilAudited();
  expect(await world.site(1).upkeep.state()).toMatchObject({ damaged: 1, lost: 0 });
});

it("blob-hold/new-branch: deletes no garbage while a branch is created, however long it has waited", async () => {
  await world.put(1, blob(2));
  world.holds = ["monday"];
  await world.untilAudited();
  world.holds = [`${BRANCH_HOLD}1`];
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([1]);
});

it("branch-blob/revival: a new branch voids the scan, and the wait of earlier garbage", async () => {
  await world.put(1, blob(2));
  world.branches.isScanCurrent = false;
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([1]);
  world.branches.isScanCurrent = true;
  world.holds = ["monday"];
  await world.untilAudited();
  // The branch had the blob for a while, and Tuesday's hold is for its snapshots of that time.
  world.branches.revivals++;
  world.holds = ["tuesday"];
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([1]);
  world.holds = [];
  await world.untilAudited();
  expect(world.placesOf(blob(2))).toEqual([]);
});
