/** Quotas of folders. `object-model.test.ts` compares what they count with flat lists, after any requests. */
// @slow
import { describe, expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { SnapshotHolds } from "../../database/held-snapshot.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import type { ObjectStore, QuotaLimits } from "./object-store.ts";

async function withBucket(): Promise<ObjectWorld> {
  const world = new ObjectWorld();
  await world.bucket();
  return world;
}

const limit = (world: ObjectWorld, folder: string, limits: QuotaLimits): Promise<void> =>
  world.until(world.store.changeFolderQuota("photos", folder, () => limits));

async function summedUp(world: ObjectWorld, prefix: string): Promise<{ bytes: number; objects: number }> {
  const { objects } = await world.until(world.store.list({ bucket: "photos", prefix, limit: 1_000 }));
  return { bytes: objects.reduce((sum, { byteCount }) => sum + byteCount, 0), objects: objects.length };
}

const reasonOf = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => undefined,
    (error: AlthingError) => error.details["reason"] ?? error.code,
  );

test("folder-quota/exact-count: the count is exact from the first quota on, at whichever request others store and delete objects", async () => {
  const world = await withBucket();
  const other = world.open();
  let requests = 1;
  let at = 0;
  for (; at < requests; at++) {
    const folder = `${at}/`;
    for (const name of ["kept", "deleted"]) await world.until(world.put(folder + name, "there"));
    requests = 0;
    let changed: Promise<unknown> = Promise.resolve();
    world.cluster.link.onSend = () => {
      if (requests++ === at) {
        const stored = other.put(world.objectOf(`${folder}new`, "meanwhile"));
        changed = Promise.all([stored, other.delete(world.nameOf(`${folder}deleted`))]);
        return "lost"; // so the quota waits for the change, and not the other way round
      }
      return undefined;
    };
    await limit(world, folder, { bytes: 10_000 }).catch(() => limit(world, folder, { bytes: 10_000 }));
    world.cluster.link.onSend = () => undefined;
    await world.until(changed);
    expect(await world.until(world.store.usage("photos", folder)), `request ${at}`).toEqual(
      await summedUp(world, folder),
    );
  }
  expect(at, "some of the changes came while the quota was set").toBeGreaterThan(6);
});

test("nodes that fill a folder at the same time stop exactly at its quota, and the error names the limit", async () => {
  const world = await withBucket();
  await limit(world, "a/b/", { objects: 40, bytes: 1_000 });
  await limit(world, "a/", { bytes: 100 });
  const fill = async (store: ObjectStore, writer: number): Promise<unknown> => {
    for (let i = 0; ; i++) {
      try {
        await store.put(world.objectOf(`a/b/${writer} ${i}`, "x"));
      } catch (error) {
        return error instanceof AlthingError ? error.message : error;
      }
      await sleep(world.cluster.link.clock, 1);
    }
  };
  const errors = await world.until(Promise.all([world.store, world.open(), world.open()].map(fill)));
  const text =
    "Cannot store the object: the quota of the folder a/b/ is 40 objects, and 40 are there; nothing was changed";
  expect(errors).toEqual([text, text, text]);
  expect(await summedUp(world, "a/")).toEqual({ bytes: 40, objects: 40 });
  await expect(world.until(world.put("a/large", "x".repeat(61)))).rejects.toThrow(
    "the quota of the folder a/ is 100 bytes, and 40 are there",
  );
  await world.until(world.put("a/large", "x".repeat(60)));
  await world.until(world.put("b", "x".repeat(600))); // another folder
});

describe("folder-quota/follows-rename: a rename", () => {
  test("takes the quotas along, and counts in those around it", async () => {
    const world = await withBucket();
    for (const folder of ["in/", "in/x/", "out/"]) await limit(world, folder, { bytes: 10 });
    await world.until(world.put("in/x/1", "12345678"));
    await world.until(world.put("out/1", "123"));
    expect(await reasonOf(world.until(world.store.rename("photos", "in/x/", "out/x/")))).toBe("quota-exceeded");
    expect(await world.text("in/x/1")).toBe("12345678");
    await world.until(world.store.delete(world.nameOf("out/1")));
    await world.until(world.store.rename("photos", "in/x/", "out/x/"));
    expect(await world.until(world.store.folderQuotas("photos", "", 9))).toEqual([
      { folder: "in/", bytes: 10 },
      { folder: "out/", bytes: 10 },
      { folder: "out/x/", bytes: 10 },
    ]);
    await world.until(world.put("in/2", "1234567890"));
    expect(await reasonOf(world.until(world.put("out/2", "123")))).toBe("quota-exceeded");
    expect(await reasonOf(world.until(world.put("out/x/2", "123")))).toBe("quota-exceeded");
  });

  test("gives a folder any path that a file can have", async () => {
    const world = await withBucket();
    await limit(world, "in/", { bytes: 10 });
    await world.until(world.put("in/x/1", "123"));
    const long = `${"x".repeat(1_020)}/`;
    await world.until(world.store.rename("photos", "in/x/", long));
    expect(await world.text(`${long}1`)).toBe("123");
    await world.until(world.store.rename("photos", long, "in/y/"));
    expect(await world.until(world.store.usage("photos", "in/"))).toEqual({ bytes: 3, objects: 1 });
  });

  test("is rejected if the new path has a quota, or if too much would have to be counted", async () => {
    const world = new ObjectWorld({ tuning: { movedMax: 2 } });
    await world.bucket();
    await limit(world, "in/", { bytes: 100 });
    await limit(world, "free/", { bytes: 100 });
    for (const key of ["in/x/1", "in/x/2", "in/x/3"]) await world.until(world.put(key, "123"));
    expect(await reasonOf(world.until(world.store.rename("photos", "in/x/", "free/")))).toBe("precondition-failed");
    expect(await reasonOf(world.until(world.store.rename("photos", "in/x/", "x/")))).toBe("precondition-failed");
    await limit(world, "in/x/", { bytes: 100 }); // then its size is known
    await world.until(world.store.rename("photos", "in/x/", "x/"));
    expect(await world.until(world.store.usage("photos", "in/"))).toEqual({ bytes: 0, objects: 0 });
    expect(await world.until(world.store.usage("photos", "x/"))).toEqual({ bytes: 9, objects: 3 });
  });
});

test("a folder that is renamed while its first quota is set leaves no rows, at whichever request", async () => {
  const world = await withBucket();
  const other = world.open();
  let requests = 1;
  let conflicts = 0;
  for (let at = 0; at < requests; at++) {
    const [from, to] = [`${at}/`, `${at} renamed/`];
    await world.until(world.put(`${from}a`, "there"));
    requests = 0;
    let renamed: Promise<unknown> = Promise.resolve();
    world.cluster.link.onSend = () => {
      if (requests++ !== at) return undefined;
      renamed = other.put(world.objectOf(`${from}b`, "counted")).then(() => other.rename("photos", from, to));
      return "lost"; // so the quota waits for the rename
    };
    if ((await reasonOf(limit(world, from, { bytes: 10_000 }))) === "CONFLICT") conflicts++;
    await world.until(renamed);
    world.cluster.link.onSend = () => undefined;
    for (const folder of [from, to]) {
      for (const name of ["a", "b"]) await world.until(world.store.delete(world.nameOf(folder + name)));
      await limit(world, folder, {});
    }
  }
  expect(conflicts).toBeGreaterThan(0);
  await world.until(world.store.deleteBucket("photos"));
  await world.cluster.pass(1_000);
  expect(await world.cluster.collect(world.cluster.db.scan({ prefix: ["fs"] }))).toEqual([]);
});

test("a quota ends when its limits are removed, and leaves no rows when its bucket goes", async () => {
  const world = await withBucket();
  await limit(world, "a/", { bytes: 3 });
  expect(await reasonOf(world.until(world.put("a/1", "1234")))).toBe("quota-exceeded");
  await limit(world, "a/", {});
  await world.until(world.put("a/1", "1234"));
  expect(await reasonOf(limit(world, "a", { bytes: 3 }))).toBe("REQUEST_INVALID");
  await limit(world, "a/", { bytes: 3 });
  await world.until(world.store.delete(world.nameOf("a/1")));
  await world.until(world.store.deleteBucket("photos"));
  await world.cluster.pass(1_000);
  expect(await world.cluster.collect(world.cluster.db.scan({ prefix: ["fs"] }))).toEqual([]);
});

test.each(["usage", "quota", "canceled usage"])("a slow sum (%s) holds the GC horizon until it ends", async (use) => {
  const world = await withBucket();
  const { cluster } = world;
  const { clock } = cluster.link;
  await world.until(Promise.all(Array.from({ length: 520 }, (_, i) => world.put(`a/${i % 40}/${i}`, "x"))), 600_000);
  const slow: Clock = {
    sliceUnits: clock.sliceUnits,
    monotonicMs: () => clock.monotonicMs(),
    wallMs: () => clock.wallMs(),
    timer: (ms, callback) => clock.timer(ms, callback),
    afterIteration: (callback) => clock.afterIteration(callback),
    laterIteration: (callback) => void clock.timer(100_000, callback),
  };
  const store = world.open({ clock: slow });
  const holds = new SnapshotHolds(cluster.db, { clock, observer: world.observer });
  const caller = new AbortController();
  const summing: Promise<unknown> =
    use === "quota"
      ? store.changeFolderQuota("photos", "a/", () => ({ objects: 999 }))
      : store.usage("photos", "a/", { signal: caller.signal });
  await cluster.pass(150_000);
  expect(await world.until(holds.oldest())).toBeDefined();
  if (use === "canceled usage") {
    caller.abort();
    await expect(world.until(summing, 1_000)).rejects.toMatchObject({ code: "ABORTED" });
  } else await world.until(summing, 600_000);
  await cluster.pass(1_000);
  expect(await world.until(holds.oldest())).toBeUndefined();
});
