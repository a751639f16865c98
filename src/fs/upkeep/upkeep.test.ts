/** Audits of four nodes with real blob stores. The test says what metadata name, who owns a slot, and who is silent. */
import { beforeEach, describe, expect, it, vi } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import { FakeObserver, fakeKernels, fakeRandom } from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import { BlobWorld, contentOf } from "../../storage/blobs/testing/blob-world.ts";
import { type SessionProgress, slotOfBlob } from "../contents/blob-nodes.ts";
import { FIRST_RUN, RUN_BLOBS } from "../contents/content-blobs.ts";
import type { Extent } from "../contents/content-store.ts";
import { CopyFetcher, QUEUE_MAX } from "../contents/copy-fetcher.ts";
import { LocalPieces } from "../erasure/local-pieces.ts";
import { combinePlain } from "../erasure/reed-solomon.ts";
import { ShardUpkeep } from "../erasure/shard-upkeep.ts";
import { audit } from "./audit.ts";
import { FilesReporter } from "./files-report.ts";
import { Upkeep } from "./upkeep.ts";
import type { UpkeepState } from "./upkeep-nodes.ts";

const BYTES = 900;
const WRITER = 4;
const ids = [1, 2, 3, 4].map(nodeId);

class Site {
  readonly world = new BlobWorld(fakeKernels);
  readonly fetched: string[] = [];
  absentDisks = 0;
  upkeep!: Upkeep;
  fetcher!: CopyFetcher;
  shards: ShardUpkeep | undefined;
}

let clock: ManualClock;
let sites: Map<NodeId, Site>;
let observer: FakeObserver;
let releasedBytes: number;
/** What the rest of the cluster is like. */
let named: Extent[];
let live: Set<number>;
/** What the node of all live sessions reports. */
let progress: readonly SessionProgress[];
let owners: readonly number[];
let version: number;
let sessions: number;
let silent: Set<number>;
/** They still have the first slot table. */
let lagging: Set<number>;
let reading: readonly number[];
let holds: readonly string[];
let duringScan: () => Promise<void>;
let duringSessionCount: () => Promise<void>;
let duringSweep: () => Promise<unknown>;

const blob = (counter: number, session = 7): BlobId => ({ session, counter });
const site = (node: number): Site => sites.get(nodeId(node)) as Site;
const put = (node: number, id: BlobId): Promise<void> => site(node).world.put(id, BYTES);
const name = (id: BlobId): void => void named.push({ session: id.session, first: id.counter, byteCount: BYTES });
/** On which nodes the blob is. */
const placesOf = (id: BlobId): readonly number[] => ids.filter((node) => site(node).world.store.isIntact(id));

beforeEach(async () => {
  clock = new ManualClock();
  observer = new FakeObserver();
  releasedBytes = 0;
  [named, live, owners, version, sessions] = [[], new Set<number>(), [1, 2, 3], 1, 1];
  [silent, reading, duringScan] = [new Set<number>(), [], async () => undefined];
  holds = [];
  progress = [];
  lagging = new Set();
  duringSweep = async () => undefined;
  duringSessionCount = async () => undefined;
  sites = new Map(ids.map((id) => [id, new Site()]));
  for (const [self, one] of sites) {
    await one.world.open();
    await one.world.store.put({ id: blob(0, 99), slot: 0, parts: [new Uint8Array(1)] }); // a session that lives
    start(self, one);
  }
  live.add(99);
});

function start(self: NodeId, one: Site): void {
  const reach = (node: NodeId): Site => {
    if (silent.has(node)) throw new AlthingError("UNREACHABLE", "Cannot ask: no answer");
    return site(node);
  };
  one.fetcher = new CopyFetcher({
    clock,
    observer,
    self,
    placement: { owners: () => owners.map(nodeId) },
    readPart: async ({ id, from, to }) => {
      const source = ids.find((node) => node !== self && !silent.has(node) && site(node).world.store.isIntact(id));
      if (source === undefined && ids.some((node) => node !== self && site(node).world.store.find(id) !== undefined))
        throw new AlthingError(silent.size > 0 ? "UNREACHABLE" : "DATA_CORRUPT", "Cannot read: no intact copy");
      if (source === undefined) throw new AlthingError("NOT_FOUND", "Cannot read: no node has it");
      return await site(source).world.store.read(id, from, to);
    },
    put: (copy) => one.world.store.put(copy),
  });
  one.upkeep = new Upkeep({
    ports: { clock, observer, random: fakeRandom(self) },
    nodes: {
      self,
      beingRead: async () => {
        await duringSweep();
        return reading;
      },
      fetch: async (node, blobs) => {
        reach(node).fetched.push(...blobs.map(blobIdText));
        reach(node).fetcher.add(blobs);
      },
      keeps: async (node, blobs, at) => await reach(node).upkeep.keeps(blobs, at),
      state: async (node) => await reach(node).upkeep.state(),
      progress: async () => progress,
    },
    placement: {
      get version() {
        return lagging.has(self) ? 1 : version;
      },
      owners: () => owners.map(nodeId),
      substitutes: () => ids.filter((id) => !owners.includes(id)),
      copiesNeeded: 2,
      allNodes: ids,
    },
    isConnected: (node) => !silent.has(node),
    losses: () => 0,
    store: async () => one.world.store,
    absentDisks: () => one.absentDisks,
    fetcher: one.fetcher,
    ...(one.shards && { shards: one.shards }),
    references: async function* () {
      yield named.slice(0, 1);
      await duringScan();
      yield named.slice(1);
    },
    liveSessions: async () => new Map([...live].map((session) => [session, WRITER])),
    removeGarbage: () => undefined,
    releasedBytes: () => releasedBytes,
    sessionCount: () => duringSessionCount().then(() => sessions),
    renewSession: async () => undefined,
    holds: async () => holds,
    blobBytes: 8_000,
    tuning: { checkMs: 1_000, restShare: 0, listMax: 10 },
  });
}

/** Restarts the node with the policy 2+1 for all files. The owners of copies also own the shards. */
function restartCoded(self: NodeId, one: Site): void {
  const layout = { dataShards: 2, parityShards: 1 };
  const ownerIds = (): readonly NodeId[] => owners.map(nodeId);
  const piecesOn = (node: NodeId): LocalPieces => site(node).shards?.pieces ?? expect.unreachable();
  const rows = async function* () {
    yield { extents: named, isShared: false };
  };
  one.upkeep.close();
  one.shards = new ShardUpkeep({
    ...{ combine: combinePlain, blobBytes: 8_000, codedBytesMin: 1, fetchedCopies: () => 0, recycle: () => undefined },
    ports: { clock, observer },
    pieces: new LocalPieces(clock, async () => one.world.store),
    nodes: {
      self,
      read: (node, id, from, to) => site(node).world.store.read(id, from, to),
      shardTags: (node) => piecesOn(node).storedTags(),
      pieces: async (node, blobs) => ({ version, pieces: await piecesOn(node).piecesOf(blobs) }),
    },
    placement: {
      get version() {
        return version;
      },
      ...{ copiesNeeded: 2, allNodes: ids, eligible: [], substitutes: () => [], shardZones: () => [] },
      ...{ owners: ownerIds, shardOwners: ownerIds, shardNodes: ownerIds },
    },
    policies: async () => [{ bucket: "coded", layout }],
    withBuckets: (work) => work([{ layout, rows }]),
    readBlob: async function* (id) {
      yield contentOf(id, BYTES);
    },
    put: (shard) => one.world.store.put(shard),
  });
  start(self, one);
}

const untilAudited = (): Promise<void> => clock.advance(2_500);

/** Stores a damaged copy, and lets the node notice that. */
async function putDamaged(node: number, id: BlobId): Promise<void> {
  await put(node, id);
  const { disk, store } = site(node).world;
  disk.rot("blobs/000000000001.blobs", 1_500, 1);
  await expect(store.read(id)).rejects.toMatchObject({ code: "DATA_CORRUPT" });
}

it("counts no orphan that another task deletes during the sweep", async () => {
  await put(1, blob(5));
  duringSweep = () => site(1).world.store.delete([blob(5)]);
  await untilAudited();
  expect(placesOf(blob(5))).toEqual([]);
  expect((await site(1).upkeep.state()).orphanBytes).toBe(0);
});

it("counts a released blob once while a backup keeps it", async () => {
  await put(1, blob(5));
  holds = ["backup"];
  await untilAudited();
  const { orphanBytes } = await site(1).upkeep.state();
  expect(orphanBytes).toBeGreaterThan(0);
  releasedBytes = orphanBytes;
  expect((await site(1).upkeep.state()).orphanBytes).toBe(orphanBytes);
});

it("survey/known-gaps: a node that has a blob to fetch reports no audit", async () => {
  await untilAudited();
  const { upkeep, fetcher } = site(1);
  expect((await upkeep.slotCopies()).auditedVersion).toBeGreaterThan(0);
  fetcher.add([blob(5)]); // no node has it, so it stays in the backlog
  expect((await upkeep.slotCopies()).auditedVersion).toBe(0);
});

it("blob-fetch/bounded-retry: after many attempts, an audit decides whether a blob is needed", async () => {
  await untilAudited();
  const { upkeep, fetcher } = site(1);
  await put(2, blob(5)); // unreferenced
  silent.add(nodeId(2));
  fetcher.add([blob(5)]);
  await clock.advance(200_000);
  expect((await upkeep.slotCopies()).auditedVersion).toBe(0);
  await clock.advance(200_000);
  expect([fetcher.hasBacklog, fetcher.abandonedCount]).toEqual([false, 1]);
  expect((await upkeep.slotCopies()).auditedVersion).toBeGreaterThan(0);
  expect((await upkeep.state()).missing).toBe(0);
});

it("blob-fetch/bounded-retry: blobs that do not fit in the queue are missing until the next audit", async () => {
  await untilAudited();
  const { upkeep, fetcher } = site(1);
  fetcher.add(Array.from({ length: QUEUE_MAX + 1 }, (_, counter) => blob(counter)));
  expect((await upkeep.state()).missing).toBe(1);
  await untilAudited();
  expect((await upkeep.state()).missing).toBe(0);
});

it("survey/real-copies: a damaged copy counts as missing", async () => {
  await putDamaged(1, blob(1));
  const { slots } = await site(1).upkeep.slotCopies();
  const counts = [...slots.values()];
  expect(counts.reduce((sum, { held }) => sum + held, 0)).toBe(site(1).world.store.stats.blobs - 1);
  expect(slots.get(slotOfBlob(blob(1)))?.missing).toBe(1);
});

it("blob-upkeep/disk-change: a blob that returns during an audit is no orphan, and a lost one is fetched", async () => {
  name(blob(5));
  for (const node of [1, 2, 3]) await put(node, blob(5));
  await untilAudited();
  await site(1).world.store.delete([blob(5)]);
  site(1).upkeep.noteDiskChange();
  expect((await site(1).upkeep.slotCopies()).auditedVersion).toBe(0);
  await untilAudited();
  expect(placesOf(blob(5))).toEqual([1, 2, 3]);

  named = [];
  name(blob(6));
  await put(4, blob(7)); // its session is known to the audit
  for (const node of [1, 2, 3]) site(node).upkeep.close();
  silent = new Set([1, 2, 3]);
  duringScan = async () => {
    duringScan = async () => undefined;
    await put(4, blob(6));
    site(4).upkeep.noteDiskChange();
  };
  site(4).upkeep.noteDiskChange();
  await untilAudited();
  expect([placesOf(blob(6)), placesOf(blob(7))]).toEqual([[4], []]);
});

it("blob-audit/no-partial-sweep: a copy that arrives during the audit stays if its node becomes an owner", async () => {
  owners = [1, 2];
  name(blob(5));
  for (const node of [1, 2]) await put(node, blob(5));
  await untilAudited();
  // The old owners ask nodes 3 and 4 to fetch the blob before these have received the new slot table.
  const [scan, sweep] = [new Deferred<void>(), new Deferred<void>()];
  [duringScan, duringSweep] = [() => scan.promise, () => sweep.promise];
  for (const node of [3, 4]) await put(node, blob(7)); // its session is known to the audit
  sessions++;
  await untilAudited();
  for (const node of [3, 4]) await put(node, blob(5));
  scan.resolve();
  await untilAudited();
  [owners, version] = [[3, 4], 2];
  await untilAudited();
  expect(placesOf(blob(5))).toEqual([3, 4]);
  sweep.resolve();
  await untilAudited();
  expect([placesOf(blob(5)), placesOf(blob(7))]).toEqual([[3, 4], []]);
});

it("updates the metrics between audits", async () => {
  await put(1, blob(5));
  observer.events.length = 0;
  await clock.advance(100);
  const { bytes } = await site(1).upkeep.state();
  expect(bytes).toBeGreaterThan(0);
  expect(observer.of("files-audited")).toEqual([]);
  expect(observer.of("files-checked").map((event) => event["bytes"])).toContain(bytes);
});

describe("FilesReporter", () => {
  const NEVER_STARTED = 9;
  const reporter = (copiesNeeded = 2): FilesReporter => {
    const placement = {
      version,
      mayHaveBlobs: (node: NodeId) => node !== NEVER_STARTED,
      owners: () => owners.map(nodeId),
      substitutes: () => [],
      copiesNeeded,
      allNodes: ids,
    };
    const state = async (node: NodeId): Promise<UpkeepState> => {
      if (silent.has(node)) throw new AlthingError("UNREACHABLE", "Cannot ask: no answer");
      return await site(node).upkeep.state();
    };
    return new FilesReporter({
      nodes: { state },
      placement,
      sessionCount: async () => sessions,
      holds: async () => holds,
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
    for (const node of [1, 2]) await put(node, blob(1));
    name(blob(1));
    expect(await rejection(1)).toMatch(/has parts of files/);
    [owners, version] = [[2, 3, 4], 2]; // drained
    silent.add(2); // and who has the only other copy does not respond
    expect(await rejection(1)).toMatch(/node 2 does not say/);
    silent.clear();
    expect(await rejection(1)).toMatch(/is still getting copies/);
    await untilAudited();
    expect(await rejection(1)).toBe("removable");
    expect(placesOf(blob(1))).toEqual(expect.arrayContaining([2, 3, 4]));
  });

  it("blob-upkeep/safe-removal: a member that cannot have blobs does not wait for the other nodes", async () => {
    await put(1, blob(1));
    name(blob(1));
    for (const node of [4, NEVER_STARTED]) silent.add(node);
    expect(await rejection(4)).toMatch(/node 1 is still getting copies/);
    expect(await rejection(NEVER_STARTED)).toBe("removable");
    silent.add(1);
    expect(await rejection(NEVER_STARTED)).toBe("removable");
  });

  it("blob-upkeep/held-handover: the contents of a deleted file follow a drain while a backup holds them", async () => {
    await put(1, blob(1));
    holds = ["backup"];
    await untilAudited();
    expect(placesOf(blob(1))).toEqual([1]);
    [owners, version] = [[2, 3, 4], 2];
    lagging.add(1);
    await untilAudited();
    expect(await rejection(1)).toMatch(/contents that the next backup may need/);
    lagging.clear();
    for (let i = 0; i < 2; i++) await untilAudited();
    expect(placesOf(blob(1))).toEqual([2, 3, 4]);
    expect(await rejection(1)).toBe("removable");
    holds = [];
    for (let i = 0; i < 2; i++) await untilAudited();
    expect(placesOf(blob(1))).toEqual([]);
  });

  it("blob-upkeep/unsettled-handover: contents that are committed after a removal have followed the drain", async () => {
    live.add(7);
    progress = [{ session: 7, nextSingle: 2, nextRun: FIRST_RUN, open: [1] }];
    await put(1, blob(1));
    await untilAudited();
    [owners, version] = [[2, 3, 4], 2];
    lagging.add(1);
    await untilAudited();
    expect(await rejection(1)).toMatch(/still moving its copies/);
    lagging.clear();
    for (let i = 0; i < 2; i++) await untilAudited();
    expect([await rejection(1), placesOf(blob(1))]).toEqual(["removable", [2, 3, 4]]);
  });

  it("blob-upkeep/safe-removal: a node stays while it has the only copy of a blob that is to be encoded", async () => {
    for (const [self, one] of sites) restartCoded(self, one);
    for (let i = 0; i < 2; i++) await untilAudited();
    await put(4, blob(1));
    name(blob(1)); // committed after the audits of the owners, and before that of node 4
    site(4).upkeep.noteDiskChange();
    await untilAudited();
    expect(placesOf(blob(1))).toEqual([4]);
    expect(await rejection(4)).toMatch(/still moving its copies/);
    sessions++;
    await untilAudited();
    expect(await rejection(4)).toBe("removable");
    expect(placesOf(blob(1))).not.toContain(4);
  });

  it("blob-upkeep/held-handover: garbage that no backup holds is not moved", async () => {
    await put(4, blob(1));
    await untilAudited();
    expect([placesOf(blob(1)), site(1).fetched]).toEqual([[], []]);
  });

  it("blob-upkeep/safe-removal: a node stays while its absent disk may have only copies", async () => {
    for (let i = 0; i < 2; i++) await untilAudited();
    site(4).absentDisks = 1;
    await expect(reporter(1).checkRemovable(nodeId(4))).rejects.toThrow("is not mounted may have the only copies");
    expect(await rejection(4)).toBe("removable");
  });

  it("blob-upkeep/failed-fetches: a missed write is a problem from its first failed fetch until it ends", async () => {
    for (let i = 0; i < 2; i++) await untilAudited();
    await put(4, blob(2, 99));
    const verdicts = async () => [(await reporter().report()).problems, await rejection(4)];
    const { fetcher } = site(1);
    const stalled = new Deferred<"not-found">();
    const fetch = vi.spyOn(fetcher, "fetch").mockResolvedValueOnce("retry").mockReturnValue(stalled.promise);
    fetcher.add([blob(1)]);
    for (const ms of [100, 6_000]) {
      await clock.advance(ms); // before and during the second attempt
      expect(await verdicts()).toEqual([
        ["node 1: missing copies that are being fetched: 1"],
        expect.stringContaining("node 1 is still getting copies"),
      ]);
    }
    stalled.resolve("not-found"); // the file was deleted
    await clock.advance(100);
    expect(await verdicts()).toEqual([[], "removable"]);
    fetch.mockReturnValue(new Deferred<"fetched">().promise);
    fetcher.add([blob(2)]); // a first attempt is normal under write load
    expect(await verdicts()).toEqual([[], "removable"]);
  });

  it("names an irreparable blob as the reason that a node stays", async () => {
    for (const node of [1, 2, 3]) await putDamaged(node, blob(1));
    name(blob(1));
    for (let i = 0; i < 2; i++) await untilAudited();
    await put(4, blob(2, 99));
    expect(await rejection(4)).toMatch(/node 1 cannot repair parts of files/);
  });

  it("says what is wrong, and nothing of clusters without files", async () => {
    name(blob(1));
    silent.add(4);
    for (let i = 0; i < 3; i++) await untilAudited();
    const { healthy, problems } = await reporter().report();
    expect(healthy).toBe(false);
    expect(problems.join()).toMatch(/node 1: parts of files without an intact copy: 1;.*node 4 is unreachable/);
    sessions = 0;
    expect((await reporter().report()).healthy).toBe(true);
    expect(await rejection(1)).toBe("removable");
  });
});

describe("Upkeep", () => {
  it("blob-upkeep/audit-triggers: fetches what is missing after the start, after changes of the table, and for a lost disk", async () => {
    for (const node of [1, 2]) await put(node, blob(1));
    name(blob(1));
    await untilAudited();
    expect(placesOf(blob(1))).toEqual([1, 2, 3]);
    [owners, version] = [[2, 3, 4], 2];
    await untilAudited();
    expect(placesOf(blob(1))).toContain(4);
    expect((await site(4).upkeep.state()).auditedVersion).toBe(2);
  });

  it("replaces damaged copies by good ones (SeaweedFS 9530)", async () => {
    for (const node of [1, 2, 3]) await put(node, blob(1));
    name(blob(1));
    await untilAudited();
    const { disk, store } = site(2).world;
    disk.rot("blobs/000000000001.blobs", 1_500, 1);
    await store.read(blob(1)).catch(() => undefined);
    expect(placesOf(blob(1))).toEqual([1, 3]);
    await untilAudited();
    expect(placesOf(blob(1))).toEqual([1, 2, 3]);
    expect(await store.read(blob(1))).toEqual(contentOf(blob(1), BYTES));
  });

  it("blob-audit/orphan: deletes what nothing names, if its session has ended, and never by a clock (SeaweedFS 3879)", async () => {
    for (const id of [blob(1), blob(2), blob(3, 8)]) await put(1, id);
    name(blob(1));
    live.add(8);
    await untilAudited();
    expect([blob(1), blob(2), blob(3, 8)].map((id) => placesOf(id).includes(1))).toEqual([true, false, true]);
  });

  it("blob-audit/orphan: deletes the settled blobs of a live session, and none that is open or not given out yet", async () => {
    const [second, third] = [FIRST_RUN + RUN_BLOBS, FIRST_RUN + 2 * RUN_BLOBS];
    const [settled, unsettled] = [
      [0, 2, 3, FIRST_RUN, second - 1],
      [1, 4, second, third - 1, third],
    ];
    for (const counter of [...settled, ...unsettled]) await put(1, blob(counter));
    name(blob(2));
    live.add(7);
    progress = [{ session: 7, nextSingle: 4, nextRun: third, open: [1, second] }];
    await untilAudited();
    expect(settled.filter((counter) => placesOf(blob(counter)).includes(1))).toEqual([2]);
    expect(unsettled.filter((counter) => placesOf(blob(counter)).includes(1))).toEqual(unsettled);
  });

  it("blob-audit/orphan: keeps a blob that is named and settled during the scan", async () => {
    await put(1, blob(0));
    live.add(7);
    const report = { session: 7, nextSingle: 1, nextRun: FIRST_RUN };
    progress = [{ ...report, open: [0] }];
    duringScan = async () => {
      name(blob(0)); // too late for the first page of this scan
      progress = [{ ...report, open: [] }];
    };
    await untilAudited();
    expect(placesOf(blob(0))).toContain(1);
  });

  it("blob-upkeep/undecided-session: audits again when a writer is back, and not while it is away", async () => {
    await put(1, blob(0));
    live.add(7);
    progress = [{ session: 7, nextSingle: 1, nextRun: FIRST_RUN, open: [] }];
    silent.add(WRITER);
    await untilAudited();
    const audits = observer.of("files-audited").length;
    await untilAudited();
    expect([placesOf(blob(0)), observer.of("files-audited").length]).toEqual([[1], audits]);
    silent.clear();
    await untilAudited();
    expect(placesOf(blob(0))).toEqual([]);
  });

  it("blob-upkeep/audit-triggers: continues until all garbage and all surplus copies are gone, however many there are", async () => {
    const counters = Array.from({ length: 25 }, (_, i) => i + 1);
    for (const counter of counters) await put(1, blob(counter));
    for (const counter of counters) for (const node of ids) await put(node, blob(counter, 8));
    for (const counter of counters) name(blob(counter, 8));
    for (let i = 0; i < 4; i++) await untilAudited();
    expect(counters.filter((counter) => placesOf(blob(counter)).length > 0)).toEqual([]);
    expect(counters.filter((counter) => placesOf(blob(counter, 8)).length !== 3)).toEqual([]);
  });

  it("blob-audit/no-partial-sweep: deletes nothing if the scan fails, or if the table changes meanwhile (JuiceFS 6479, SeaweedFS 8004)", async () => {
    await put(1, blob(2));
    duringScan = () => Promise.reject(new AlthingError("GROUP_NO_LEADER", "Cannot read on"));
    await untilAudited();
    expect(placesOf(blob(2))).toEqual([1]);
    expect(observer.of("task-delayed").length).toBeGreaterThan(0);
    duringScan = async () => void version++;
    await untilAudited();
    expect(placesOf(blob(2))).toEqual([1]);
    duringScan = async () => undefined;
    await untilAudited();
    expect(placesOf(blob(2))).toEqual([]);
  });

  it("sees orphans that still wait for the disk when the audit begins", async () => {
    const { store } = site(1).world;
    for (let session = 100; session < 200; session++) void put(1, blob(1, session));
    const { orphans } = await audit({
      ...{
        clock: { laterIteration: (next) => next() },
        store,
        seed: 1,
        blobBytes: 8_000,
        signal: new AbortController().signal,
      },
      references: async function* () {},
      liveSessions: async () => new Map([...live].map((session) => [session, undefined])),
      mustHave: () => true,
      version: () => 1,
    });
    expect(orphans).toHaveLength(100);
  });

  it("blob-audit/orphan: sees each blob of an extent that is longer than a step", async () => {
    const named = [0, 999, 1_000, 1_999, 2_000];
    for (const counter of [...named, 2_001]) await put(1, blob(counter));
    const { orphans, missing } = await audit({
      ...{ clock: { laterIteration: (next) => next() }, store: site(1).world.store, seed: 1, blobBytes: 8 },
      signal: new AbortController().signal,
      references: async function* () {
        yield [{ session: 7, first: 0, skip: 7, byteCount: 2_000 * 8 - 6 }];
      },
      liveSessions: async () => new Map([[99, undefined]]),
      mustHave: () => true,
      version: () => 1,
    });
    expect([orphans, missing.length]).toEqual([[blob(2_001)], 2_001 - named.length]);
  });

  it("continues after a row that the audit cannot decode, and deletes nothing meanwhile", async () => {
    await put(1, blob(2));
    duringScan = () => Promise.reject(new SyntaxError("not JSON"));
    await untilAudited();
    expect([placesOf(blob(2)), observer.of("task-failed").length > 0]).toEqual([[1], true]);
    duringScan = async () => undefined;
    await untilAudited();
    expect(placesOf(blob(2))).toEqual([]);
  });

  it("blob-upkeep/partial-repair: fetches damaged and known missing copies while every scan fails", async () => {
    for (const id of [blob(1), blob(2)]) name(id);
    await putDamaged(1, blob(2));
    for (const node of [2, 3]) for (const id of [blob(1), blob(2)]) await put(node, id);
    duringScan = () => Promise.reject(new AlthingError("GROUP_NO_LEADER", "Cannot scan: no leader"));
    await untilAudited();
    for (const id of [blob(1), blob(2)]) expect(placesOf(id)).toEqual([1, 2, 3]);
    expect((await site(1).upkeep.state()).auditedVersion).toBe(0);
  });

  it("blob-upkeep/partial-repair: repairs a damaged copy while no audit can start", async () => {
    await putDamaged(1, blob(2));
    await put(2, blob(2));
    duringSessionCount = () => Promise.reject(new AlthingError("GROUP_NO_LEADER", "Cannot read: no leader"));
    await untilAudited();
    expect(placesOf(blob(2))).toEqual([1, 2]);
  });

  it("blob-audit/new-session: does not touch a session that has begun during the audit", async () => {
    duringScan = async () => {
      if (live.has(9)) return;
      live.add(9); // the audits under way have asked before
      for (const node of ids) await put(node, blob(5, 9));
    };
    owners = [1, 2, 3, 4]; // or a later audit would move a copy (blob-upkeep/unsettled-handover)
    await untilAudited();
    expect(placesOf(blob(5, 9))).toEqual([1, 2, 3, 4]);
  });

  it("leaves a deleted file to the client that still reads it", async () => {
    await put(1, blob(2));
    reading = [0];
    await untilAudited();
    expect(placesOf(blob(2))).toEqual([1]);
    reading = [];
    await untilAudited();
    expect(placesOf(blob(2))).toEqual([]);
  });

  it("blob-upkeep/not-while-held: leaves garbage to a backup, and deletes it afterwards", async () => {
    await put(1, blob(2));
    holds = ["backup"];
    await untilAudited();
    await untilAudited();
    expect(placesOf(blob(2))).toEqual([1]);
    holds = [];
    await untilAudited();
    expect(placesOf(blob(2))).toEqual([]);
  });

  it("blob-hold/earlier-holds-only: deletes garbage once the holds that it was found under have ended", async () => {
    await put(1, blob(2));
    holds = ["monday"];
    await untilAudited();
    await put(1, blob(3));
    holds = ["monday", "tuesday"];
    await untilAudited();
    expect(placesOf(blob(2))).toEqual([1]);
    holds = ["tuesday"];
    await untilAudited();
    expect([placesOf(blob(2)), placesOf(blob(3))]).toEqual([[], [1]]);
  });

  it("blob-upkeep/surplus: gives a copy up only when every owner has one (Garage 39)", async () => {
    for (const node of [1, 2, 4]) await put(node, blob(1));
    name(blob(1));
    silent.add(3);
    await untilAudited();
    expect(placesOf(blob(1))).toContain(4);
    silent.clear();
    sessions++;
    await untilAudited();
    sessions++;
    await untilAudited();
    expect(placesOf(blob(1))).toEqual([1, 2, 3]);
  });

  it("blob-upkeep/surplus: forgets a copy that waits for its owners when its file is deleted", async () => {
    await site(4).world.store.delete([blob(0, 99)]); // it would wait too (blob-upkeep/unsettled-handover)
    await put(4, blob(1));
    name(blob(1));
    silent.add(3);
    await untilAudited();
    expect((await site(4).upkeep.state()).surplus).toBe(1);
    named = [];
    for (const node of ids) await site(node).world.store.delete([blob(1)]);
    await untilAudited();
    expect((await site(4).upkeep.state()).surplus).toBe(0);
  });

  it("blob-upkeep/surplus: gives no copy up while a slot has fewer owners than a blob needs copies", async () => {
    owners = [1]; // the first table was made when the others were not there yet
    for (const node of [1, 2]) await put(node, blob(1));
    name(blob(1));
    await untilAudited();
    await untilAudited();
    expect(placesOf(blob(1))).toEqual([1, 2]);
  });

  it("blob-upkeep/surplus: does not promise to keep a copy under another table, or one that it does not own", async () => {
    for (const node of [1, 4]) await put(node, blob(1));
    expect(await site(1).upkeep.keeps([blob(9), blob(1)], version)).toEqual([1]);
    expect(await site(1).upkeep.keeps([blob(1)], version + 1)).toEqual([]);
    expect(await site(4).upkeep.keeps([blob(1)], version)).toEqual([]);
  });

  it("blob-upkeep/second-audit: a file that gets its name just after the audit of a new table moves too", async () => {
    await untilAudited();
    for (const node of [1, 2, 3]) await put(node, blob(1));
    live.add(7);
    [owners, version] = [[2, 3, 4], 2];
    await clock.advance(900);
    for (const node of ids) expect((await site(node).upkeep.state()).auditedVersion).toBe(2);
    name(blob(1));
    await untilAudited();
    await untilAudited();
    expect(placesOf(blob(1))).toEqual([2, 3, 4]);
  });

  it("blob-upkeep/second-audit: so does a file from a node that learns of the new table much later", async () => {
    await untilAudited();
    live.add(7);
    lagging.add(1);
    [owners, version] = [[2, 3, 4], 2];
    await clock.advance(10_000);
    for (const node of [2, 3]) await put(node, blob(1)); // both stay owners, so neither notifies node 4
    name(blob(1));
    lagging.delete(1);
    await untilAudited();
    await untilAudited();
    expect(placesOf(blob(1))).toEqual([2, 3, 4]);
  });

  it("blob-fetch/bounded-retry: a fetch is not retried once the node has lost the slot", async () => {
    const readPart = () => Promise.reject(new AlthingError("UNREACHABLE", "Cannot read: no response"));
    const placement = { owners: () => owners.map(nodeId) };
    const fetcher = new CopyFetcher({
      clock,
      observer,
      self: nodeId(3),
      placement,
      readPart,
      put: async () => undefined,
    });
    fetcher.add([blob(1)]);
    await clock.advance(6_000);
    expect(fetcher.hasBacklog).toBe(true);
    owners = [1, 2, 4];
    await clock.advance(6_000);
    expect(fetcher.hasBacklog).toBe(false);
  });

  it("a node that shuts down fetches nothing, although others still ask it to", async () => {
    await put(1, blob(1));
    site(2).fetcher.close();
    site(2).fetcher.add([blob(1)]);
    await untilAudited();
    expect(placesOf(blob(1))).not.toContain(2);
  });

  it("shows what is lost after a second audit, because the file may have been deleted during the first", async () => {
    name(blob(1));
    await clock.advance(900);
    expect((await site(1).upkeep.state()).lost).toBe(0);
    await untilAudited();
    await untilAudited();
    expect((await site(1).upkeep.state()).lost).toBe(1);
    expect(observer.of("files-audited").some(({ level }) => level === "warn")).toBe(true);
  });

  it.each([{ damaged: [1, 2, 3] }, { damaged: [1] }, { damaged: [2] }, { damaged: [] }])(
    "blob-upkeep/lost: a blob with only the damaged copies $damaged is lost until its file is deleted",
    async ({ damaged }) => {
      const lost = (): Promise<number[]> =>
        Promise.all(owners.map(async (node) => (await site(node).upkeep.state()).lost));
      holds = ["backup"];
      for (const node of damaged) await putDamaged(node, blob(1));
      name(blob(1));
      for (let i = 0; i < 2; i++) await untilAudited();
      expect(await lost()).toEqual([1, 1, 1]);
      await untilAudited();
      expect(observer.of("files-audited").filter(({ level }) => level === "warn")).toHaveLength(3); // once on each node
      named = [];
      await untilAudited();
      expect(await lost()).toEqual([0, 0, 0]);
    },
  );

  it("blob-upkeep/lost: a damaged blob is not lost while a node with a copy does not respond", async () => {
    await putDamaged(1, blob(1));
    await put(2, blob(1));
    name(blob(1));
    silent.add(2);
    for (let i = 0; i < 2; i++) await untilAudited();
    expect(await site(1).upkeep.state()).toMatchObject({ damaged: 1, lost: 0 });
  });
});
