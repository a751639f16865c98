/** One node's blobs on several disks. `test/sim/disks.test.ts` has whole clusters. */
// @slow
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { Deferred } from "../../../base/deferred.ts";
import { AlthingError } from "../../../base/errors.ts";
import { MemoryDisk } from "../../../host/memory-disk.ts";
import { TaskRegistry } from "../../../ports/task-registry.ts";
import { FakeObserver, fakeKernels, fakeRandom } from "../../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../../sim/testing/manual-clock.ts";
import { INDEX_PARTS } from "../../../storage/blobs/blob-index.ts";
import { OPEN_FILES_MAX } from "../../../storage/blobs/blob-store.ts";
import { blob, codeOf, contentOf } from "../../../storage/blobs/testing/blob-world.ts";
import { LocalBlobs } from "../local-blobs.ts";
import type { DiskOwner } from "./disk-identity.ts";
import type { SpreadBlobs } from "./spread-blobs.ts";
import { diskFaults, FaultyDirectory } from "./testing/faulty-directory.ts";

const BYTES = 1_000;
const RESERVE_BYTES = 10_000;
const GB = 1e9;
const OWNER: DiskOwner = { cluster: "größe", nodeId: 1, clusterIdentity: "aa" };

let base: MemoryDisk;
let data: MemoryDisk;
let clock: ManualClock;
let observer: FakeObserver;
let owner: DiskOwner;
let a: FaultyDirectory;
let b: FaultyDirectory;
let dataFreeBytes: number;
let failures: unknown[];
let changes: number;
let blobs: LocalBlobs;

/** Ends the previous process without closing anything. */
async function open(paths: Readonly<Record<string, FaultyDirectory>> = { "/ä": a, "/b": b }): Promise<void> {
  clock = new ManualClock();
  data.freeBytes = async () => dataFreeBytes;
  const further = Object.entries(paths).map(([path, directory]) => directory.at(path, base));
  const directories = { data: { path: "/data", fileSystem: "data" }, further };
  blobs = await LocalBlobs.open({
    ports: { disk: data, clock, observer, kernels: fakeKernels, random, tasks: new TaskRegistry() },
    disks: { directories, owner: () => owner, reserveBytes: RESERVE_BYTES },
    hasSpaceFor: () => dataFreeBytes > 0,
    logWaitsMs: () => 0,
    fail: (error) => failures.push(error),
    tuning: { segmentBytes: 4_096, copyBytes: 2_000 },
  });
  blobs.onDiskChange = () => changes++;
}
const random = fakeRandom();
const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i);
const put = (n: number): Promise<void> =>
  blobs.put({ id: blob(n), slot: n % 7, parts: [contentOf(blob(n), BYTES)], replaces: true });
const putAll = async (numbers: readonly number[]): Promise<void> => {
  for (const n of numbers) await put(n);
};
const states = (): string => blobs.disks.map(({ state }) => state).join();
const counts = (): number[] => blobs.disks.map((disk) => disk.blobs);
const touch = (path: string): Promise<unknown> => base.open(path, { create: true });

/** Those of the blobs that can be read, with the right content. */
async function readable(numbers: readonly number[]): Promise<number[]> {
  const found: number[] = [];
  for (const n of numbers) {
    const read = blobs.read(blob(n), 0, BYTES);
    if ((await codeOf(read)) === undefined && Buffer.compare(await read, contentOf(blob(n), BYTES)) === 0)
      found.push(n);
  }
  return found;
}

/** Damages the first blob. Another one must follow it, or the store would discard it as a torn write. */
async function rot(root: string): Promise<void> {
  const file = await base.open(`${root}/blobs/000000000001.blobs`, { create: false });
  await file?.write([new Uint8Array(16)], 1_000);
}

beforeEach(() => {
  [base, data] = [new MemoryDisk({ pageBytes: 512 }), new MemoryDisk({ pageBytes: 512 })];
  [a, b] = [new FaultyDirectory("a"), new FaultyDirectory("b")];
  [a.freeBytes, b.freeBytes, dataFreeBytes] = [GB, GB, 0];
  [observer, owner, failures, changes] = [new FakeObserver(), OWNER, [], 0];
});
afterEach(() => expect(failures, "further-disk/contained-failure").toEqual([]));

describe("placement", () => {
  it("spreads blobs by free space, and finds them with the directories in another order", async () => {
    [dataFreeBytes, a.freeBytes, b.freeBytes] = [GB, 2 * GB, 7 * GB];
    await open();
    await putAll(range(0, 300));
    for (const [at, expected] of [30, 60, 210].entries())
      expect(Math.abs((counts()[at] ?? 0) - expected)).toBeLessThan(30);
    await blobs.close();
    expect([a.handles, b.handles, clock.timerCount]).toEqual([0, 0, 0]);
    await open({ "/ä": b, "/c": a });
    expect(await readable(range(0, 300))).toEqual(range(0, 300));
    expect(observer.of("blob-disk-removed").map((event) => event["path"])).toEqual(["/b"]);
  });

  it("open-files/reserved-for-data: all disks together keep no more files open than one would", async () => {
    await open();
    for (const n of range(0, 400)) await blobs.put({ id: blob(n), slot: 0, parts: [new Uint8Array(4_096)] });
    expect((await blobs.store())?.stats.segments).toBe(400);
    expect(a.handles + b.handles).toBeLessThanOrEqual(OPEN_FILES_MAX);
  });

  it("spread-blobs/next-disk: a full disk leaves blobs to the others, until all are full", async () => {
    a.freeBytes = RESERVE_BYTES;
    await open();
    await putAll(range(0, 10));
    expect([counts(), states()]).toEqual([[0, 0, 10], "full,full,ok"]);
    b.freeBytes = 0;
    await clock.advance(1_000);
    expect(await codeOf(put(10))).toBe("DISK_FULL");
    a.freeBytes = GB;
    await clock.advance(1_000);
    await put(10);
    expect(counts()).toEqual([0, 1, 10]);
  });

  it("spread-blobs/delete-everywhere: deletes a blob whose put is in flight, and compacts every disk", async () => {
    await open();
    await putAll(range(0, 40));
    const store = await blobs.store();
    const ids = range(0, 41).map((n) => blob(n));
    await Promise.all([store?.put({ id: blob(40), slot: 0, parts: [new Uint8Array(9)] }), store?.delete(ids)]);
    await clock.advance(1_000);
    expect(counts()).toEqual([0, 0, 0]);
    for (const disk of blobs.disks) expect(disk.garbageBytes).toBeLessThan(8_192);
  });
});

describe("a failing disk", () => {
  it.each(diskFaults)("%s: costs only its own blobs, and can be replaced at run time", async (fault) => {
    await open();
    await putAll(range(0, 30));
    const [, , kept] = counts();
    a.fault = fault;
    const more = Promise.all(range(30, 50).map(put));
    await clock.advance(33_000); // disk-guard/no-endless-wait
    await more;
    expect([states(), changes]).toEqual(["full,failed,ok", 1]);
    expect(await readable(range(0, 30))).toHaveLength(kept ?? -1);
    expect(await base.list("a-mount-point")).toEqual([]);
    if (fault === "stall") return expect(a.stalled, "disk-guard/bounded-threads").toBeLessThanOrEqual(4);
    expect(a.handles).toBe(0);
    a.fault = undefined;
    await clock.advance(3_000);
    expect(states(), "further-disk/no-second-chance").toBe("full,failed,ok");
    a.replace();
    await clock.advance(1_000);
    await putAll(range(0, 50));
    expect([states(), changes, counts()[1] === 0]).toEqual(["full,ok,ok", 2, false]);
    expect(await readable(range(0, 50))).toEqual(range(0, 50));
  });

  it.each(diskFaults)("%s: is found on an idle node, and does not prevent the next start", async (fault) => {
    await open();
    a.fault = fault;
    await clock.advance(33_000);
    expect(states()).toBe("full,failed,ok");
    await blobs.close();
    const opening = open();
    await clock.advance(33_000);
    await opening;
    expect(states()).toBe("full,failed,ok");
  });

  it.each(["before", "after"] as const)("spread-blobs/next-disk: failing %s each write of a put", async (when) => {
    let write = 1;
    for (; ; write++) {
      [base, data, a] = [new MemoryDisk({ pageBytes: 512 }), new MemoryDisk(), new FaultyDirectory("a")];
      [a.freeBytes, b.freeBytes] = [GB, 2 * RESERVE_BYTES];
      await open();
      await putAll([0, 1]);
      a.failAt = { changesLeft: write, when };
      await put(2); // it starts a new segment
      await clock.advance(1_000);
      if (a.fault === undefined) break;
      expect(states()).toBe("full,failed,ok");
      await putAll([0, 1, 2].filter((n) => n < 2 || counts()[2] === 0)); // the repair
      a.fault = undefined;
      await open();
      await clock.advance(1_000);
      expect([await readable([0, 1, 2]), (await blobs.store())?.stats.blobs]).toEqual([[0, 1, 2], 3]);
    }
    expect(write).toBeGreaterThan(10);
  });

  it("disk-guard/bounded-threads: many disks that hang leave threads for the log", async () => {
    const all = range(0, 8).map((n) => new FaultyDirectory(`d${n}`));
    for (const one of all) one.freeBytes = GB;
    await open(Object.fromEntries(all.map((one) => [`/${one.root}`, one])));
    await putAll(range(0, 120));
    for (const one of all) one.fault = "stall";
    dataFreeBytes = GB;
    const work = Promise.all([...range(120, 200).map(put), ...range(0, 120).map((n) => readable([n]))]);
    await clock.advance(200_000);
    await work;
    expect(all.reduce((sum, { stalled }) => sum + stalled, 0)).toBeLessThanOrEqual(14);
    expect([states(), await readable(range(120, 200))]).toEqual([`ok${",failed".repeat(8)}`, range(120, 200)]);
  });

  it.each(["data", "further"])("a read that lacks a file descriptor does not fail the %s disk", async (kind) => {
    dataFreeBytes = kind === "data" ? GB : 0;
    await open(kind === "data" ? {} : { "/ä": a });
    await putAll(range(0, 4 * (OPEN_FILES_MAX + 1))); // the first segment is no longer open
    const error = new AlthingError("DISK_FAILED", "too many open files", { details: { errno: "EMFILE" } });
    const spy = vi.spyOn(kind === "data" ? data : base, "open").mockRejectedValue(error);
    expect(await readable([0])).toEqual([]);
    spy.mockRestore();
    expect(await readable(range(0, 9))).toEqual(range(0, 9));
  });

  it("disk-guard/missing-segment: a deleted segment fails the disk", async () => {
    await open({ "/ä": a });
    await putAll(range(0, 9));
    await blobs.close();
    await open({ "/ä": a });
    await base.remove("a/blobs/000000000002.blobs");
    await readable(range(0, 9));
    expect(blobs.disks[1]?.reason).toMatch(/000000000002.blobs has disappeared/);
  });

  it("disk-identity/unmounted: an empty mount point is not used, and the disk is once it is mounted", async () => {
    await open({ "/ä": a });
    await put(1);
    a.fault = "unmounted";
    await open({ "/ä": a });
    await clock.advance(2_000);
    expect([blobs.disks[1]?.reason, await base.list("a-mount-point")]).toEqual([expect.stringMatching(/mount it/), []]);
    a.fault = undefined;
    await clock.advance(1_000);
    expect([await readable([1]), changes]).toEqual([[1], 1]);
  });
});

describe("moves", () => {
  /** Puts blobs on `a`, and again on `b` while `a` is absent. */
  async function duplicate(numbers: readonly number[]): Promise<void> {
    for (const paths of [{ "/ä": a }, { "/b": b }]) {
      await open(paths);
      await putAll(numbers);
    }
  }

  it("spread-blobs/delete-everywhere: second copies are listed once, deleted with the blob, and removed", async () => {
    await duplicate(range(0, 600));
    await open();
    const store = await blobs.store();
    expect(range(0, INDEX_PARTS).flatMap((part) => store?.blobsOf(part) ?? [])).toHaveLength(600);
    await store?.delete(range(0, 100).map((n) => blob(n)));
    await clock.advance(1_000);
    expect([store?.stats.blobs, await readable(range(0, 600))]).toEqual([500, range(100, 600)]);
  });

  it.each(["a", "b"])("disk-mover/verified-copy: of two copies the intact one stays if %s has rotted", async (root) => {
    await duplicate([1, 2]);
    await rot(root);
    await open();
    expect(counts()).toEqual([0, 2, 2]);
    await clock.advance(11_000);
    expect([counts(), await readable([1])]).toEqual([root === "a" ? [0, 0, 2] : [0, 1, 1], [1]]);
  });

  it("disk-mover/verified-copy: a copy stays if the verified one is found damaged before its batch ends", async () => {
    await open({ "/ä": a });
    await putAll([1, 2, 3]);
    await open({ "/b": b, "/ä": a });
    const store = (await blobs.store()) as SpreadBlobs; // the node has further disks
    const [copy, slow] = [store.copy.bind(store), new Deferred<void>()];
    store.copy = async (from, entry) => {
      if (entry.id.counter === blob(3).counter) await slow.promise;
      await copy(from, entry);
    };
    await touch("a/drain");
    await clock.advance(2_000);
    await rot("b");
    expect([counts(), await readable([1, 2, 3])]).toEqual([[0, 2, 3], range(1, 4)]);
    slow.resolve();
    await clock.advance(11_000);
    expect([states(), await readable([1, 2, 3])]).toEqual(["full,ok,drained", range(1, 4)]);
  });

  it("a drained disk can be removed without a loss, and draining waits for free space", async () => {
    b.freeBytes = 0;
    await open();
    await putAll(range(0, 300));
    await touch("a/drain");
    await clock.advance(2_000);
    expect([states(), counts()]).toEqual(["full,draining,full", [0, 300, 0]]);
    b.freeBytes = GB;
    await clock.advance(30_000);
    expect(states()).toBe("full,drained,ok");
    await open({ "/b": b });
    expect(await readable(range(0, 300))).toEqual(range(0, 300));
  });

  it("the data directory can be drained, and the repair moves a damaged blob off a draining disk", async () => {
    dataFreeBytes = GB;
    await open({});
    await put(1);
    await data.open("drain", { create: true });
    await open({ "/ä": a });
    await clock.advance(1_000);
    await put(2);
    await Promise.all([rot("a"), touch("a/drain")]);
    await open();
    await clock.advance(1_000);
    expect([counts(), (await blobs.store())?.damagedBlobs]).toEqual([[0, 1, 1], [blob(1)]]);
    await put(1);
    expect([counts(), await readable([1])]).toEqual([[0, 0, 2], [1]]);
  });
});

describe("disk-identity/own-blobs-only", () => {
  beforeEach(async () => {
    await open({ "/ä": a });
    await put(1);
    await blobs.close();
  });

  it.each<[Partial<DiskOwner>, RegExp]>([
    [{ nodeId: 2 }, /belongs to node 1 of cluster "größe"/],
    [{ cluster: "other" }, /belongs to node 1/],
    [{ clusterIdentity: "bb" }, /another cluster of that name/],
  ])("rejects the disk for %o, and changes no directory", async (other, message) => {
    [data, owner] = [new MemoryDisk(), { ...OWNER, ...other }];
    await expect(open()).rejects.toMatchObject({ code: "DATA_FOREIGN", message });
    expect([await base.list("b"), a.handles, clock.timerCount]).toEqual([[], 0, 0]);
  });

  it("rejects a disk that is listed twice, and a data directory", async () => {
    await expect(open({ "/ä": a, "/copy": a })).rejects.toThrow(/a copy or another name of/);
    await touch("b/identity");
    await expect(open()).rejects.toThrow(/data directory of a node/);
  });

  it.each([
    ["aa", "full,ok", [1]],
    ["bb", "full,failed", []],
  ])("a node with a new data directory waits until it has joined cluster %s", async (clusterIdentity, after, found) => {
    [data, owner] = [new MemoryDisk(), { ...OWNER, clusterIdentity: undefined }];
    await open({ "/ä": a });
    expect([states(), await readable([1])]).toEqual(["full,waiting", []]);
    owner = { ...OWNER, clusterIdentity };
    await clock.advance(1_000);
    expect([states(), await readable([1])]).toEqual([after, found]);
  });

  it("a recovered data directory takes its disks into the new cluster", async () => {
    owner = { ...OWNER, cluster: "new", clusterIdentity: "bb" };
    await open({ "/ä": a });
    data = new MemoryDisk();
    await open({ "/ä": a });
    expect(await readable([1])).toEqual([1]);
  });
});
