/** Lifecycle rules: their verdicts, and several nodes of which one carries them out. */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import type { TreeListing } from "../namespace/tree-list.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import { type AgingVersion, DAY_MS, verdictOn } from "./lifecycle-rules.ts";
import type { LifecycleRule } from "./object-store.ts";

const rule = (more: Partial<LifecycleRule>): LifecycleRule => ({
  id: "r",
  isEnabled: true,
  prefix: "",
  tags: {},
  ...more,
});
const HOUR_MS = DAY_MS / 24;
const BEGIN_MS = 20_000 * DAY_MS;

describe("verdictOn()", () => {
  const version: AgingVersion = {
    key: "logs/a",
    tags: { kind: "log" },
    byteCount: 100,
    modifiedMs: BEGIN_MS + 15 * HOUR_MS,
    isDeleteMarker: false,
    isAlone: true,
  };
  const marker = { ...version, isDeleteMarker: true, tags: {}, byteCount: 0 };
  const older = { ...version, isAlone: false, noncurrent: { sinceMs: BEGIN_MS, newerCount: 1 } };
  const days = (count: number): number => BEGIN_MS + count * DAY_MS;

  test.each<[string, AgingVersion, Partial<LifecycleRule>, number, string]>([
    ["the midnight after two days", version, { expireAfterDays: 2 }, days(3), "delete"],
    ["a moment before it", version, { expireAfterDays: 2 }, days(3) - 1, "keep"],
    ["a date", version, { expireAtMs: days(5) }, days(5), "delete"],
    ["a rule that is off", version, { expireAfterDays: 2, isEnabled: false }, days(9), "keep"],
    ["another prefix", version, { expireAfterDays: 2, prefix: "log/" }, days(9), "keep"],
    ["the right tag", version, { expireAfterDays: 2, tags: { kind: "log" } }, days(9), "delete"],
    ["another tag", version, { expireAfterDays: 2, tags: { kind: "log", of: "x" } }, days(9), "keep"],
    ["a size that is not over the limit", version, { expireAfterDays: 2, bytesOver: 100 }, days(9), "keep"],
    ["a size under the limit", version, { expireAfterDays: 2, bytesUnder: 101 }, days(9), "delete"],
    ["a delete marker that is alone", marker, { removeLoneDeleteMarkers: true }, days(1), "remove"],
    [
      "a delete marker over versions",
      { ...marker, isAlone: false },
      { removeLoneDeleteMarkers: true },
      days(1),
      "keep",
    ],
    ["an older version", older, { expireNoncurrentAfterDays: 1 }, days(1), "remove"],
    [
      "an older version that is to be kept",
      older,
      { expireNoncurrentAfterDays: 1, keepNoncurrent: 2 },
      days(1),
      "keep",
    ],
    ["an older version, with a rule for the newest", older, { expireAfterDays: 1 }, days(9), "keep"],
  ])("%s", (_, judged, more, nowMs, verdict) => {
    expect(verdictOn(judged, [rule(more)], nowMs)).toBe(verdict);
  });
});

const tuning = { blobBytes: 4, everyMs: 1_000, pageRows: 2 };

async function worldWith(lifecycle: readonly LifecycleRule[], versioning: "never" | "enabled"): Promise<ObjectWorld> {
  const world = new ObjectWorld({ tuning });
  await world.bucket();
  await world.until(world.store.changeBucket("photos", (settings) => ({ ...settings, lifecycle, versioning })));
  return world;
}

const keysIn = async (world: ObjectWorld): Promise<readonly string[]> => {
  const { versions } = await world.until(world.store.listVersions({ bucket: "photos", limit: 100 }));
  return versions.map(
    ({ key, isLatest, isDeleteMarker }) => `${key}${isLatest ? "" : " older"}${isDeleteMarker ? " marker" : ""}`,
  );
};

/** Hours pass for the rules. The nodes look every second. */
async function pass(world: ObjectWorld, hours: number): Promise<void> {
  world.cluster.link.clock.wallOffsetMs += hours * HOUR_MS;
  await world.cluster.pass(6_000);
}

test("old objects, older versions and forgotten uploads go, page by page, whichever node is there", async () => {
  const rules = [
    rule({ prefix: "old/", expireAfterDays: 1 }),
    rule({ expireNoncurrentAfterDays: 3, keepNoncurrent: 1, removeLoneDeleteMarkers: true, abortUploadsAfterDays: 2 }),
  ];
  const world = await worldWith(rules, "enabled");
  for (const key of ["a", "a", "a", "a", "old/1", "old/2", "old/3", "z"])
    await world.until(world.put(key, `the text of ${key}`));
  const attributes = { headers: {}, metadata: {}, tags: {}, owner: "" };
  const uploadId = await world.until(world.store.startUpload(world.nameOf("a"), attributes));
  const content = world.contents.store(utf8("a part"), false);
  await world.until(world.store.putPart({ ...world.nameOf("a"), uploadId }, { partNumber: 1, content, etag: "p" }));
  const stores = [world.store, world.open({ tuning }), world.open({ tuning })];
  for (const store of stores) store.beginLifecycle();

  await pass(world, 12);
  expect(await keysIn(world)).toHaveLength(8);
  await pass(world, 48);
  const [first] = stores;
  await world.until(first?.close() ?? Promise.resolve()); // another node has to continue
  expect(await keysIn(world)).toEqual([
    ...["a", "a older", "a older", "a older"],
    ...["old/1 marker", "old/1 older", "old/2 marker", "old/2 older", "old/3 marker", "old/3 older", "z"],
  ]);
  expect((await world.until(world.store.listUploads({ bucket: "photos", limit: 9 }))).uploads).toEqual([]);
  await pass(world, 96);
  expect(await keysIn(world)).toEqual([
    "a",
    "a older",
    "old/1 marker",
    "old/1 older",
    "old/2 marker",
    "old/2 older",
    "old/3 marker",
    "old/3 older",
    "z",
  ]);
  for (const store of stores) await world.until(store.close());
});

test("lifecycle/majority-time: a node whose clock is ahead deletes nothing early", async () => {
  const world = await worldWith([rule({ expireAfterDays: 1, abortUploadsAfterDays: 1 })], "never");
  await world.until(world.put("a", "the text"));
  const attributes = { headers: {}, metadata: {}, tags: {}, owner: "" };
  await world.until(world.store.startUpload(world.nameOf("b"), attributes));
  const left = async (): Promise<readonly unknown[]> => {
    const { uploads } = await world.until(world.store.listUploads({ bucket: "photos", limit: 9 }));
    return [...(await keysIn(world)), ...uploads.map(({ key }) => key)];
  };
  let earliestMs = world.cluster.link.clock.wallMs();
  const store = world.open({ tuning, timeBounds: () => Promise.resolve({ earliestMs, latestMs: 1e15 }) });
  store.beginLifecycle();
  await pass(world, 365 * 24);
  expect(await left()).toEqual(["a", "b"]);
  earliestMs += 3 * DAY_MS;
  await pass(world, 0);
  expect(await left()).toEqual([]);
  await world.until(store.close());
});

test("restore-hold/until-released: no rule is applied during the hold", async () => {
  const world = await worldWith([rule({ expireAfterDays: 1 })], "never");
  await world.until(world.put("a", "the text"));
  let isHeld = true;
  const store = world.open({ tuning, isHeld: () => isHeld });
  store.beginLifecycle();
  await pass(world, 365 * 24);
  expect(await keysIn(world)).toEqual(["a"]);
  isHeld = false;
  await pass(world, 0);
  expect(await keysIn(world)).toEqual([]);
  await world.until(store.close());
});

test("lifecycle/only-if-unchanged: an object that is put while a rule removes the old one stays", async () => {
  const world = await worldWith([rule({ expireAfterDays: 1 })], "never");
  const keys = Array.from({ length: 12 }, (_, i) => `old/${i + 10}`);
  for (const key of keys) await world.until(world.put(key, "the old text"));
  const other = world.open({ tuning });
  world.cluster.link.clock.wallOffsetMs += 3 * DAY_MS;
  world.store.beginLifecycle();
  const { link } = world.cluster;
  const puts: Promise<unknown>[] = [];
  link.onSend = (request) => {
    // The rule's own transaction has read the object, or is about to.
    const key = request.type === "scan" || request.type === "one-phase-commit" ? keys.shift() : undefined;
    if (key !== undefined) puts.push(other.put(world.objectOf(key, "the new text")));
    return undefined;
  };
  await world.cluster.pass(10_000);
  await world.until(Promise.all(puts));
  expect(puts).toHaveLength(12);
  expect(await keysIn(world)).toHaveLength(12);
  expect(await world.text("old/21")).toBe("the new text");
  await world.until(world.store.close());
});

test.each(["rename", "restore"])("a version ages from the %s that puts an older file in its place", async (how) => {
  const world = await worldWith([rule({ expireNoncurrentAfterDays: 30 })], "never");
  const { store } = world;
  await world.until(store.changeBucket("photos", (settings) => ({ ...settings, trashDays: 365 })));
  await world.until(world.put(how === "rename" ? "b" : "a", "the old text"));
  await world.until(store.delete(world.nameOf("a")));
  await world.until(store.changeBucket("photos", (settings) => ({ ...settings, versioning: "enabled" })));
  await pass(world, 100 * 24);
  const { versionId } = await world.until(world.put("a", "the new text"));
  const options = { replace: true };
  await world.until(
    how === "rename" ? store.rename("photos", "b", "a", options) : store.trash.restore(world.nameOf("a"), options),
  );
  store.beginLifecycle();
  await pass(world, 29 * 24);
  expect([await world.text("a"), await world.text("a", versionId)]).toEqual(["the old text", "the new text"]);
  await pass(world, 3 * 24);
  expect(await keysIn(world)).not.toContain("a older");
  await world.until(store.close());
});

test("lifecycle/current-rules: a rule that is removed during a pass deletes nothing more", async () => {
  const world = await worldWith([rule({ expireAfterDays: 1, abortUploadsAfterDays: 1 })], "never");
  for (let i = 10; i < 40; i++) await world.until(world.put(`old/${i}`, "the text"));
  const attributes = { headers: {}, metadata: {}, tags: {}, owner: "" };
  await world.until(world.store.startUpload(world.nameOf("a"), attributes));
  const other = world.open({ tuning });
  world.cluster.link.clock.wallOffsetMs += 3 * DAY_MS;
  world.store.beginLifecycle();
  while ((await keysIn(world)).length === 30) await world.cluster.pass(10);
  await world.until(other.changeBucket("photos", (settings) => ({ ...settings, lifecycle: [] })));
  const left = await keysIn(world);
  expect(left.length).toBeGreaterThan(20);
  await pass(world, 0);
  expect(await keysIn(world)).toEqual(left);
  expect((await world.until(other.listUploads({ bucket: "photos", limit: 9 }))).uploads).toHaveLength(1);
  await world.until(world.store.close());
});

/** The versions in the result of a snapshot, if it is a page of a pass. */
const filesOf = (result: unknown) => (result as Partial<TreeListing> | undefined)?.files;

describe("lifecycle/noncurrent-since-evaluation", () => {
  const rules = [rule({ expireNoncurrentAfterDays: 30 })];

  /** Starts a pass 100 days later, and returns a function that resumes it. It stops after it has read a page. */
  async function pausedPass(world: ObjectWorld, pageRows: number): Promise<() => Promise<void>> {
    const store = world.open({ tuning: { ...tuning, pageRows } });
    const { database } = store.parts;
    const snapshot = database.snapshot.bind(database);
    const [paused, resumed] = [new Deferred<void>(), new Deferred<void>()];
    database.snapshot = async (work, options) => {
      const result = await snapshot(work, options);
      if (filesOf(result)?.[0] !== undefined) {
        paused.resolve();
        await resumed.promise;
      }
      return result;
    };
    world.cluster.link.clock.wallOffsetMs += 100 * DAY_MS;
    store.beginLifecycle();
    await world.until(paused.promise);
    return async () => {
      resumed.resolve();
      await pass(world, 0);
      await world.until(store.close());
    };
  }

  test.each([1, 2])("no version that is replaced between two pages is removed (puts: %i)", async (count) => {
    const world = await worldWith(rules, "enabled");
    await world.until(world.put("a", "expired"));
    const ids = [(await world.until(world.put("a", "replaced"))).versionId];
    const resume = await pausedPass(world, 1);
    for (let i = 0; i < count; i++) ids.push((await world.until(world.put("a", "new"))).versionId);
    await resume();
    const { versions } = await world.until(world.store.listVersions({ bucket: "photos", limit: 9 }));
    expect(versions.map(({ versionId }) => versionId)).toEqual(ids.toReversed());
  });

  test("a version that is restored and replaced again after its evaluation stays", async () => {
    const world = await worldWith(rules, "enabled");
    const { versionId } = await world.until(world.put("a", "restored"));
    const marker = await world.until(world.store.delete(world.nameOf("a")));
    const resume = await pausedPass(world, 9);
    await world.until(world.store.delete(world.nameOf("a"), { versionId: marker.versionId ?? null }));
    await world.until(world.put("a", "new"));
    await resume();
    expect(await world.text("a", versionId)).toBe("restored");
  });

  test.each([
    { deleted: 5, keep: [2], left: [6, 4, 3] },
    { deleted: 6, keep: [2], left: [5, 4, 3] },
    { deleted: 5, keep: [3, 2], left: [6, 4, 3] },
    { deleted: 5, keep: [2, 0], left: [6] },
  ])("lifecycle/keeps-newer: version $deleted is deleted during a pass that keeps $keep", async (example) => {
    const keeping = example.keep.map((keepNoncurrent) => rule({ expireNoncurrentAfterDays: 30, keepNoncurrent }));
    const world = await worldWith(keeping, "enabled");
    const ids: (string | null | undefined)[] = [];
    for (let i = 0; i <= 6; i++) ids.push((await world.until(world.put("a", `${i}`))).versionId);
    const resume = await pausedPass(world, 9);
    await world.until(world.store.delete(world.nameOf("a"), { versionId: ids[example.deleted] ?? null }));
    await resume();
    const { versions } = await world.until(world.store.listVersions({ bucket: "photos", limit: 9 }));
    expect(versions.map(({ versionId }) => ids.indexOf(versionId))).toEqual(example.left);
  });
});

test("lifecycle/only-if-unchanged: a delete marker stays if a rename has hidden its older version from a page", async () => {
  const world = await worldWith([rule({ removeLoneDeleteMarkers: true })], "enabled");
  const { versionId } = await world.until(world.put("d/a", "deleted"));
  await world.until(world.store.delete(world.nameOf("d/a")));
  const store = world.open({ tuning: { ...tuning, pageRows: 1 } });
  const renames = [
    { from: "d/", to: "c/" },
    { from: "c/", to: "d/" },
  ];
  const { database } = store.parts;
  const snapshot = database.snapshot.bind(database);
  database.snapshot = async (work, options) => {
    const result = await snapshot(work, options);
    const rename = filesOf(result)?.length === renames.length - 1 ? renames.shift() : undefined;
    if (rename !== undefined) await world.store.rename("photos", rename.from, rename.to);
    return result;
  };
  store.beginLifecycle();
  await pass(world, 0);
  expect([renames, await keysIn(world)]).toEqual([[], ["d/a marker", "d/a older"]]);
  await world.until(world.store.delete(world.nameOf("d/a"), { versionId: versionId ?? null }));
  await pass(world, 0);
  expect(await keysIn(world)).toEqual([]);
  await world.until(store.close());
});

test("lifecycle/current-rules: an upload stays if its rule is removed after its evaluation", async () => {
  const world = await worldWith([rule({ abortUploadsAfterDays: 1 })], "never");
  await world.until(world.store.startUpload(world.nameOf("a"), { headers: {}, metadata: {}, tags: {}, owner: "" }));
  const store = world.open({ tuning });
  const { changes } = store.parts;
  const submit = changes.submit.bind(changes);
  changes.submit = async (change) => {
    await world.store.changeBucket("photos", (settings) => ({ ...settings, lifecycle: [] }));
    return await submit(change);
  };
  world.cluster.link.clock.wallOffsetMs += 3 * DAY_MS;
  store.beginLifecycle();
  await pass(world, 0);
  expect((await world.until(world.store.bucket("photos"))).settings.lifecycle).toEqual([]);
  expect((await world.until(world.store.listUploads({ bucket: "photos", limit: 9 }))).uploads).toHaveLength(1);
  await world.until(store.close());
});

test.each(["bucket", "garbage"])("lifecycle/buckets-isolated: a pass continues after a timeout: %s", async (where) => {
  const lifecycle = [rule({ expireAfterDays: 1 })];
  const world = await worldWith(lifecycle, "never");
  await world.bucket("archive");
  await world.until(world.store.changeBucket("archive", (settings) => ({ ...settings, lifecycle })));
  for (const bucket of ["archive", "photos"]) await world.until(world.put("a", "old", { bucket }));
  const store = world.open({ tuning });
  const { changes } = store.parts;
  const timeout = () => Promise.reject(new AlthingError("TIMEOUT", "Cannot commit: the tablet does not respond"));
  const submit = changes.submit.bind(changes);
  if (where === "garbage") changes.alone = timeout;
  else changes.submit = (change) => (change.objects[0]?.bucket === "archive" ? timeout() : submit(change));
  store.beginLifecycle();
  await pass(world, 72);
  expect([await keysIn(world), world.observer.of("task-delayed").length > 0]).toEqual([[], true]);
  await world.until(store.close());
});

describe("lifecycle/removals-isolated", () => {
  const attributes = { headers: {}, metadata: {}, tags: {}, owner: "" };
  const timeout = () => Promise.reject(new AlthingError("TXN_TIMEOUT", "Cannot commit: the transaction timed out"));
  const uploadsIn = async (world: ObjectWorld): Promise<readonly string[]> =>
    (await world.until(world.store.listUploads({ bucket: "photos", limit: 99 }))).uploads.map(({ key }) => key);

  /** The store of a node for which 3 days have passed. */
  function laterStore(world: ObjectWorld): ObjectWorld["store"] {
    const timeBounds = () => {
      const earliestMs = world.cluster.link.clock.wallMs() + 3 * DAY_MS;
      return Promise.resolve({ earliestMs, latestMs: earliestMs });
    };
    return world.open({ tuning: { ...tuning, stepRows: 2, everyMs: 60_000 }, timeBounds });
  }

  async function runFailingPass(world: ObjectWorld, store: ObjectWorld["store"]): Promise<void> {
    store.beginLifecycle();
    await world.cluster.pass(85_000);
    await world.until(store.close());
    expect(world.observer.of("task-delayed").at(-1)).toMatchObject({ task: "file-lifecycle" });
  }

  /** Runs one pass in which the chosen changes time out. Returns the keys of those changes. */
  async function failingPass(world: ObjectWorld, fails: (key: string) => boolean): Promise<readonly string[]> {
    const store = laterStore(world);
    const { changes } = store.parts;
    const submit = changes.submit.bind(changes);
    const failed: string[] = [];
    changes.submit = (change) => {
      const key = change.objects[0]?.key ?? "an upload";
      if (!fails(key)) return submit(change);
      failed.push(key);
      return timeout();
    };
    await runFailingPass(world, store);
    return failed;
  }

  test("a removal that times out blocks neither later pages nor uploads", async () => {
    const world = await worldWith([rule({ expireAfterDays: 1, abortUploadsAfterDays: 1 })], "never");
    for (const key of "abcdefg") await world.until(world.put(key, "old"));
    await world.until(world.store.startUpload(world.nameOf("u"), attributes));
    await failingPass(world, (key) => key === "a");
    expect([await keysIn(world), await uploadsIn(world)]).toEqual([["a"], []]);
  });

  test("a failure in the trash does not block the rules", async () => {
    const world = await worldWith([rule({ expireAfterDays: 1 })], "never");
    await world.until(world.put("a", "old"));
    const store = world.open({ tuning });
    store.trash.removeSome = timeout;
    store.beginLifecycle();
    await pass(world, 72);
    expect([await keysIn(world), world.observer.of("task-delayed").length > 0]).toEqual([[], true]);
    await world.until(store.close());
  });

  test.each([
    ["a page of the trash that times out does not block later pages", 1, { left: 2, pages: 10 }],
    ["if every page of the trash times out, a pass tries 8", 99, { left: 20, pages: 8 }],
  ])("%s", async (_, failures, expected) => {
    const world = await worldWith([], "never");
    await world.until(world.store.changeBucket("photos", (old) => ({ ...old, trashDays: 1 })));
    for (let i = 10; i < 30; i++) {
      await world.until(world.put(`${i}`, "old"));
      await world.until(world.store.delete(world.nameOf(`${i}`)));
    }
    const store = laterStore(world);
    const { changes } = store.parts;
    const alone = changes.alone.bind(changes);
    let pages = 0;
    changes.alone = (change) => (change.objects.length > 0 && pages++ < failures ? timeout() : alone(change));
    await runFailingPass(world, store);
    const { objects } = await world.until(world.store.trash.list("photos", { limit: 99 }));
    expect({ left: objects.length, pages }).toEqual(expected);
  });

  test("if every removal times out, a pass tries 8 pages of versions and 8 pages of uploads", async () => {
    const world = await worldWith([rule({ expireAfterDays: 1, abortUploadsAfterDays: 1 })], "never");
    for (let i = 10; i < 40; i++) {
      await world.until(world.put(`old/${i}`, "old"));
      await world.until(world.store.startUpload(world.nameOf(`upload/${i}`), attributes));
    }
    const failed = await failingPass(world, () => true);
    // The last version of a page is evaluated with the next page.
    expect([failed.filter((key) => key.startsWith("old/")).length, failed.length]).toEqual([15, 15 + 16]);
  });

  test("a delete marker stays above a version whose removal has failed", async () => {
    const world = await worldWith([rule({ expireNoncurrentAfterDays: 1, removeLoneDeleteMarkers: true })], "enabled");
    for (let i = 0; i < 5; i++) await world.until(world.put("a", "deleted"));
    await world.until(world.store.delete(world.nameOf("a")));
    let count = 0;
    await failingPass(world, () => ++count === 1);
    expect(await keysIn(world)).toEqual(["a marker", "a older"]);
    count = 0;
    await failingPass(world, () => ++count === 1);
    expect(await keysIn(world)).toEqual(["a marker", "a older"]);
  });
});
