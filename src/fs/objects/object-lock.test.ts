/** Object lock in the store: every way to remove or change a version, with right and wrong clocks. */
// @slow
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import { encodeTuple } from "../../keyspace/tuple.ts";
import { storedRows } from "../namespace/transaction-rows.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import { type BucketSource, restoreBucket } from "./bucket-restore.ts";
import type { ObjectStoreOptions } from "./database-object-store.ts";
import { DAY_MS } from "./lifecycle-rules.ts";
import type { TimeBounds } from "./object-lock.ts";
import { type BucketSettings, type LockOptions, ObjectStoreError } from "./object-store.ts";
import type { BucketLock, RetentionMode, VersionLock } from "./retention.ts";

const KEY = "dir/猫";
const name = { bucket: "photos", key: KEY };
const tuning = { blobBytes: 4, everyMs: 1_000, pageRows: 2, joinMin: 3, partBytesMin: 1 };
const attributes = { headers: {}, metadata: {}, tags: {} };

class LockWorld extends ObjectWorld {
  static async create(objectLock: BucketLock = {}, options: Partial<ObjectStoreOptions> = {}): Promise<LockWorld> {
    const world = new LockWorld({ tuning, ...options });
    await world.until(
      world.store.createBucket("photos", { owner: "ada", settings: { versioning: "enabled", objectLock } }),
    );
    return world;
  }

  retained(mode: RetentionMode, days: number): VersionLock {
    return { retention: { mode, untilMs: this.cluster.link.clock.wallMs() + days * DAY_MS } };
  }

  async add(lock: VersionLock | undefined, key = KEY): Promise<string | null> {
    return (await this.until(this.put(key, "abc", { lock }))).versionId ?? null;
  }

  /** `ok`, or the reason of the rejection. */
  outcome(work: Promise<unknown>): Promise<string> {
    const reasonOf = (error: unknown): string => (error instanceof ObjectStoreError ? error.reason : String(error));
    return this.until(work.then(() => "ok", reasonOf));
  }

  remove(options: LockOptions): Promise<string> {
    return this.outcome(this.store.delete(name, options));
  }

  configure(change: Partial<BucketSettings>): Promise<string> {
    return this.outcome(this.store.changeBucket("photos", (settings) => ({ ...settings, ...change })));
  }

  async lockOf(key: string, bucket = "photos"): Promise<VersionLock | undefined> {
    return (await this.until(this.store.get({ bucket, key }))).info.lock;
  }

  /** The wall clock jumps, and the voters are asked again. */
  async passDays(days: number): Promise<void> {
    this.cluster.link.clock.wallOffsetMs += days * DAY_MS;
    await this.cluster.pass(61_000);
  }
}

test.each([
  ["governance", "ok"],
  ["compliance", "locked"],
  ["hold", "locked"],
] as const)("object-lock/write-once: a version under %s survives every request", async (kind, bypassed) => {
  const world = await LockWorld.create();
  const { store } = world;
  const versionId = await world.add(kind === "hold" ? { legalHold: true } : world.retained(kind, 1));
  await world.until(store.snapshots.create("photos", "", "before"));
  expect(await world.remove({ versionId })).toBe("locked");
  expect(await world.outcome(store.rename("photos", "dir/", "other/"))).toBe("locked");
  expect(await world.outcome(store.setAttributes(name, { tags: { a: "1" } }))).toBe("ok");

  // These add versions, which do not inherit the lock.
  const before = await world.text(KEY, versionId);
  await world.until(store.append(name, world.contents.store(utf8("d"))));
  expect([await world.text(KEY, versionId), await world.lockOf(KEY)]).toEqual([before, undefined]);
  await world.until(store.rename("photos", KEY, "moved"));
  await world.until(store.copy({ ...name, versionId }, name, {}));
  expect([await world.lockOf("moved"), await world.lockOf(KEY)]).toEqual([undefined, undefined]);
  await world.until(store.rename("photos", "moved", KEY, { replace: true }));
  await world.until(store.delete(name));
  await world.until(store.snapshots.remove("photos", "", "before"));

  expect(await world.remove({ versionId })).toBe("locked"); // now as an older version
  expect(await world.outcome(store.deleteBucket("photos"))).toBe("bucket-not-empty");
  expect(await world.text(KEY, versionId)).toBe("abc");
  expect(await world.remove({ versionId, bypassGovernance: true })).toBe(bypassed);
  if (bypassed === "ok") return;
  await world.passDays(2);
  expect(await world.remove({ versionId })).toBe(kind === "hold" ? "locked" : "ok");
});

test.each([
  ["compliance", "compliance", 3, false, "ok"],
  ["compliance", "compliance", 1, true, "locked"],
  ["compliance", "governance", 3, true, "locked"],
  ["compliance", undefined, 0, true, "locked"],
  ["governance", "governance", 3, false, "ok"],
  ["governance", "governance", 1, false, "locked"],
  ["governance", "compliance", 3, false, "locked"],
  ["governance", undefined, 0, false, "locked"],
  ["governance", "governance", 1, true, "ok"],
  ["governance", undefined, 0, true, "ok"],
] as const)(
  "object-lock/only-longer: 2 days of %s to %s for %i, bypass %s: %s",
  async (old, mode, days, bypassGovernance, expected) => {
    const world = await LockWorld.create();
    const versionId = await world.add(world.retained(old, 2));
    const retention = mode === undefined ? null : (world.retained(mode, days).retention ?? null);
    const set = (): Promise<string> =>
      world.outcome(world.store.setLock(name, { retention }, { versionId, bypassGovernance }));
    expect(await set()).toBe(expected);
    await world.add(undefined);
    expect(await set()).toBe(expected);
  },
);

test("object-lock/permanent: the lock needs versioning, and neither can be turned off", async () => {
  const world = new LockWorld({ tuning });
  await world.bucket();
  expect(await world.outcome(world.put(KEY, "a", { lock: { legalHold: true } }))).toBe("no-object-lock");
  expect(await world.configure({ objectLock: {} })).toBe("invalid-bucket-state");
  await world.add(undefined);
  expect(await world.configure({ objectLock: {}, versioning: "enabled" })).toBe("ok");
  await world.until(world.store.setLock(name, { legalHold: true }));
  expect(await world.remove({ versionId: null })).toBe("locked");
  expect(await world.configure({ versioning: "suspended" })).toBe("invalid-bucket-state");
  const disabling = world.store.changeBucket("photos", ({ objectLock: _, ...settings }) => settings);
  expect(await world.outcome(disabling)).toBe("invalid-bucket-state");
  const defaultRetention = { mode: "compliance", count: 101, unit: "years" } as const;
  expect(await world.configure({ objectLock: { defaultRetention } })).toBe("invalid-retention");
  for (const rule of [
    { mode: "compliance", count: 30 },
    { mode: "compliance", unit: "days" },
    { mode: "GOVERNANCE", count: 1, unit: "years" },
  ])
    expect(await world.configure({ objectLock: { defaultRetention: rule as never } })).toBe("invalid-retention");
});

test("a default retention applies to every new version immediately, also on a node that has cached the bucket", async () => {
  const world = new LockWorld({ tuning });
  const { store } = world;
  await world.bucket();
  await world.configure({ trashDays: 1 });
  for (const key of ["trashed", "log"]) await world.add(undefined, key);
  await world.until(store.delete(world.nameOf("trashed")));
  const upload = {
    ...world.nameOf("parts"),
    uploadId: await world.until(store.startUpload(world.nameOf("parts"), { ...attributes, owner: "" })),
  };
  await world.until(
    store.putPart(upload, { partNumber: 1, content: world.contents.store(utf8("p"), false), etag: "p" }),
  );
  await world.until(store.bucket("photos"));
  const objectLock = { defaultRetention: { mode: "compliance", count: 2, unit: "days" } } as const;
  await world.until(
    world.open().changeBucket("photos", (settings) => ({ ...settings, versioning: "enabled", objectLock })),
  );
  const earliestMs = world.retained("compliance", 2).retention?.untilMs ?? 0;

  await world.add(undefined, "put");
  expect((await world.until(store.bucket("photos"))).settings.objectLock).toBeUndefined();
  await world.until(store.copy(world.nameOf("log"), world.nameOf("copy"), {}));
  await world.until(store.append(world.nameOf("log"), world.contents.store(utf8("d")), { token: "t" }));
  await world.until(store.completeUpload(upload, [{ partNumber: 1, etag: "p" }]));
  await world.until(store.trash.restore(world.nameOf("trashed")));
  for (const key of ["put", "copy", "log", "parts", "trashed"]) {
    expect((await world.lockOf(key))?.retention?.untilMs, key).toBeGreaterThanOrEqual(earliestMs);
  }
  const { versionId = null } = await world.until(store.delete(name));
  expect(await world.remove({ versionId })).toBe("ok"); // a delete marker is never locked
});

test("lifecycle rules skip locked versions, and remove them once the lock has ended", async () => {
  const world = await LockWorld.create();
  await world.configure({
    lifecycle: [{ id: "r", isEnabled: true, prefix: "", tags: {}, expireNoncurrentAfterDays: 1 }],
  });
  const ids: unknown[] = [];
  for (const lock of [undefined, undefined, { legalHold: true }, world.retained("governance", 5), undefined])
    ids.push(await world.add(lock));
  const remaining = async (): Promise<readonly number[]> =>
    (await world.until(world.store.listVersions({ bucket: "photos", limit: 9 }))).versions.map(({ versionId }) =>
      ids.indexOf(versionId),
    );
  world.store.beginLifecycle();
  await world.passDays(3);
  expect(await remaining()).toEqual([4, 3, 2]);
  await world.passDays(3);
  expect(await remaining()).toEqual([4, 2]);
  await world.until(world.store.close());
});

test("object-lock/majority-time: a wrong clock neither ends a retention nor shortens a default one", async () => {
  const startMs = 20_000 * DAY_MS;
  let bounds: TimeBounds | undefined = { earliestMs: startMs, latestMs: startMs + DAY_MS };
  const defaultRetention = { mode: "compliance", count: 1, unit: "days" } as const;
  const world = await LockWorld.create({ defaultRetention }, { timeBounds: () => Promise.resolve(bounds) });
  const versionId = await world.add(undefined);
  expect(Math.floor(((await world.lockOf(KEY))?.retention?.untilMs ?? 0) / DAY_MS)).toBe(20_002);

  bounds = { earliestMs: startMs + DAY_MS, latestMs: startMs + 9 * DAY_MS }; // one voter is down, and one is ahead
  await world.passDays(50_000);
  expect(await world.remove({ versionId })).toBe("locked");
  bounds = undefined;
  await world.passDays(0);
  expect(await world.remove({ versionId })).toBe("time-unknown");
  bounds = { earliestMs: startMs + 3 * DAY_MS, latestMs: startMs + 3 * DAY_MS };
  expect(await world.remove({ versionId })).toBe("ok");
});

test("a restore never replaces a locked bucket, and keeps the locks only under the same name", async () => {
  const world = await LockWorld.create();
  const lock = world.retained("compliance", 1);
  const versionId = await world.add(lock);
  const stored = await world.cluster.collect(
    world.cluster.db.withValues(storedRows, "reserved").scan({ prefix: ["fs"] }),
  );
  const rows = stored.map(([key, value]) => [encodeTuple(key), value] as const);
  const source = {
    async *pages(range: KeyRange) {
      yield rows.filter(([key]) => containsKey(range, key));
    },
  } as unknown as BucketSource; // the object is stored in its row
  const restore = (into: LockWorld, newName: string): Promise<string> => {
    const control = {
      id: newName,
      signal: new AbortController().signal,
      progress: () => {},
      commit: () => Promise.resolve(),
    };
    return into.outcome(restoreBucket(into.store, { bucket: "photos", newName }, source, control));
  };
  expect(await restore(world, "photos")).toBe("bucket-exists");
  expect(await world.text(KEY, versionId)).toBe("abc");
  expect(await restore(world, "copy")).toBe("ok");
  expect(await world.lockOf(KEY, "copy")).toBeUndefined();
  const empty = new LockWorld({ tuning });
  expect(await restore(empty, "photos")).toBe("ok");
  expect(await empty.lockOf(KEY)).toEqual(lock);
  expect(await empty.remove({ versionId: null })).toBe("locked");
});
