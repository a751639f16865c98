/** The same results for every size of a page or step, and beyond every internal threshold. */
// @slow
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import { referenceCounts } from "../testing/reference-counts.ts";
import type { ObjectStoreTuning } from "./database-object-store.ts";
import { DAY_MS } from "./lifecycle-rules.ts";
import type { BucketSettings, ObjectStore, VersionPage } from "./object-store.ts";
import { references } from "./references.ts";

const bucket = "photos";
const NO_ATTRIBUTES = { headers: {}, metadata: {}, tags: {}, owner: "ada" };
const SIZES = [1, 2, 3, 4, 7];
/** A name of the tree has 200 characters. Longer ones continue behind all further rows of this one. */
const LONG = "é".repeat(200);

async function worldWith(settings: Partial<BucketSettings>, tuning: ObjectStoreTuning = {}): Promise<ObjectWorld> {
  const world = new ObjectWorld({ tuning: { blobBytes: 4, partBytesMin: 1, ...tuning } });
  await world.bucket();
  await world.until(world.store.changeBucket(bucket, (old) => ({ ...old, ...settings })));
  return world;
}

const times = <T>(length: number, make: (i: number) => T): readonly T[] => Array.from({ length }, (_, i) => make(i));

/** Follows `next` to the end. */
async function pages<Next, Item>(
  page: (next: Next | undefined) => Promise<readonly [items: readonly Item[], next: Next | undefined]>,
): Promise<readonly Item[]> {
  const all: Item[] = [];
  for (let next: Next | undefined, count = 0; count === 0 || next !== undefined; count++) {
    expect(count).toBeLessThan(1_000);
    const [items, suffix] = await page(next);
    all.push(...items);
    next = suffix;
  }
  return all;
}

const keysOf = (store: ObjectStore, limit: number, more: { prefix?: string; delimiter?: string } = {}) =>
  pages<string, string>(async (continuation) => {
    const page = await store.list({ bucket, limit, ...more, ...(continuation !== undefined && { continuation }) });
    return [page.objects.map(({ key }) => key), page.next];
  });

const versionsOf = (store: ObjectStore, limit: number) =>
  pages<VersionPage["next"], string>(async (from) => {
    const page = await store.listVersions({ bucket, limit, ...(from !== undefined && { from }) });
    return [page.versions.map(({ key, etag }) => `${key} ${etag}`), page.next];
  });

const trashOf = (store: ObjectStore, limit: number) =>
  pages<string, string>(async (next) => {
    const page = await store.trash.list(bucket, { limit, ...(next !== undefined && { next }) });
    return [page.objects.map(({ key, byteCount }) => `${key} ${byteCount}`), page.next];
  });

/** Background work is done, and no blob or reference is left over. Returns the kinds of rows. */
async function settled(world: ObjectWorld): Promise<ReadonlySet<unknown>> {
  await world.cluster.pass(10_000);
  const { named, problems, kinds } = await world.until(referenceCounts(world.cluster.db, 4));
  expect([problems, new Set(world.contents.blobs.keys())]).toEqual([[], named]);
  return kinds;
}

test.each([1, 8, 9, 10, 31, 32, 33, 70])(
  "listings are complete if each object has %d versions and as many append tokens",
  async (count) => {
    const world = await worldWith({ versioning: "enabled" });
    const { store, contents } = world;
    const keys = ["a", "d/b", LONG, `${LONG}/c`, `${LONG}z`, "\u{1f600}"];
    await world.until(Promise.all(keys.flatMap((key) => times(count, (i) => world.put(key, `${i}`)))));
    const versions = keys.flatMap((key) => times(count, (i) => `${key} etag-${count - 1 - i}`));
    for (const limit of [count < 20 ? 1 : 7, count, count + 1, 1_000]) {
      expect(await world.until(versionsOf(store, limit)), `limit ${limit}`).toEqual(versions);
    }
    const append = (i: number) => store.append(world.nameOf(LONG), contents.store(utf8("")), { token: `${i}` });
    await world.until(Promise.all(times(count, append)));
    await world.until(store.snapshots.create(bucket, "", "s"));
    await world.until(world.put(LONG, "new"));
    for (const limit of [1, 2, 3, 1_000]) {
      expect(await world.until(keysOf(store, limit)), `limit ${limit}`).toEqual(keys);
      const flat = keys.filter((key) => !key.includes("/"));
      expect(await world.until(keysOf(store, limit, { delimiter: "/" }))).toEqual(flat);
      const prefix = ".snapshot/s/";
      expect(await world.until(keysOf(store, limit, { prefix }))).toEqual(keys.map((key) => prefix + key));
    }
    expect(await world.until(versionsOf(store, 5))).toHaveLength(versions.length + count + 1);
  },
);

test.each(["restored", "deleted"])("the trash lists each deletion once if a page's last name is %s", async (how) => {
  const world = await worldWith({ trashDays: 1 });
  const { store } = world;
  const putAndDelete = async (body: string): Promise<void> => {
    await world.put("a", body);
    await store.delete(world.nameOf("a"));
  };
  for (const body of ["x", "xx", "xxx"]) await world.until(putAndDelete(body));
  const listed = pages<string, string>(async (next) => {
    const page = await store.trash.list(bucket, { limit: 1, ...(next !== undefined && { next }) });
    if (next === undefined) await (how === "restored" ? store.trash.restore(world.nameOf("a")) : putAndDelete("xxxx"));
    return [page.objects.map(({ key, byteCount }) => `${key} ${byteCount}`), page.next];
  });
  expect(await world.until(listed)).toEqual(["a 3", "a 2", "a 1"]);
});

describe.each(SIZES)("with pages and steps of %d", (size) => {
  test.each([0, 1, 2, 4])("the trash removes exactly the %d oldest deletions of each name", async (due) => {
    const world = await worldWith({ trashDays: 1 }, { stepRows: size });
    const { store, cluster } = world;
    const keys = ["a", "b/é", "c"];
    for (let round = 0; round < 4; round++) {
      if (round === due) cluster.link.clock.wallOffsetMs += DAY_MS;
      const body = "x".repeat(5 + round);
      await world.until(Promise.all(keys.flatMap((key) => [world.put(key, body), store.delete(world.nameOf(key))])));
    }
    const left = (count: number) => keys.flatMap((key) => times(count, (i) => `${key} ${8 - i}`));
    expect(await world.until(trashOf(store, size))).toEqual(left(4));
    const dueMs = cluster.link.clock.wallMs() + (due === 4 ? DAY_MS : DAY_MS / 2);
    const removed = pages<string, number>(async (next) => {
      const step = await store.trash.removeSome(bucket, { dueMs, ...(next !== undefined && { next }) });
      return [[step.removed], step.next];
    });
    expect((await world.until(removed)).reduce((sum, one) => sum + one)).toBe(due * keys.length);
    expect(await world.until(trashOf(store, size))).toEqual(left(4 - due));
    await settled(world);
  });

  test("a lifecycle rule keeps the same versions, also if another node takes over", async () => {
    const rule = { id: "r", isEnabled: true, prefix: "", tags: {}, expireNoncurrentAfterDays: 1, keepNoncurrent: 2 };
    const tuning = { blobBytes: 4, pageRows: size, everyMs: 1_000 };
    const world = await worldWith({ versioning: "enabled", lifecycle: [rule] }, tuning);
    const counts = [1, 3, 4, 5, 11];
    await world.until(
      Promise.all(counts.flatMap((count, key) => times(count, (i) => world.put(`é${key}`, `body ${i}`)))),
    );
    world.cluster.link.clock.wallOffsetMs += 3 * DAY_MS;
    const blobs = world.contents.blobs.size;
    world.store.beginLifecycle();
    while (world.contents.blobs.size === blobs) await world.cluster.pass(5);
    await world.until(world.store.close());
    const other = world.open({ tuning });
    other.beginLifecycle();
    await world.cluster.pass(5_000);
    await world.until(other.close());
    const kept = counts.flatMap((count, key) => times(Math.min(3, count), (i) => `é${key} etag-body ${count - 1 - i}`));
    expect(await world.until(versionsOf(other, 100))).toEqual(kept);
    await settled(world);
  });

  test("parts and uploads are listed completely, and removed with their bucket", async () => {
    const world = await worldWith({}, { stepRows: size });
    const { store, contents } = world;
    const start = async (key: string) => ({
      ...world.nameOf(key),
      uploadId: await world.until(store.startUpload(world.nameOf(key), NO_ATTRIBUTES)),
    });
    const uploads = [await start("a"), await start("a"), await start("a"), await start("d/é"), await start("e")];
    for (const [i, upload] of uploads.entries()) {
      const numbers = [...times(size - 1 + i, (n) => 2 * n + 1), 10_000];
      const put = (partNumber: number) =>
        store.putPart(upload, { partNumber, content: contents.store(utf8("12345")), etag: "e" });
      await world.until(Promise.all(numbers.map(put)));
      const listed = pages<number, number>(async (after = 0) => {
        const { parts, isTruncated } = await store.listParts(upload, { after, limit: size });
        expect(parts).not.toEqual([]);
        return [parts.map(({ partNumber }) => partNumber), isTruncated ? parts.at(-1)?.partNumber : undefined];
      });
      expect(await world.until(listed)).toEqual(numbers);
      await world.until(store.changeFolderQuota(bucket, `${i}/`, () => ({ objects: 1 })));
    }
    const listed = pages<{ readonly key: string; readonly uploadId: string }, string>(async (after) => {
      const page = await store.listUploads({ bucket, limit: size, ...(after !== undefined && { after }) });
      return [page.uploads.map(({ uploadId }) => uploadId), page.isTruncated ? page.uploads.at(-1) : undefined];
    });
    expect(await world.until(listed)).toEqual(uploads.map(({ uploadId }) => uploadId));
    await world.until(store.deleteBucket(bucket));
    expect(await settled(world)).toEqual(new Set());
  });

  test("append/idempotent: an object remembers exactly its last appends, also if they are repeated while in flight", async () => {
    const world = await worldWith({}, { tokensMax: size, joinMin: 2 });
    const append = (i: number) =>
      world.store.append(world.nameOf("log"), world.contents.store(utf8(`line ${i % 10}`)), { token: `é${i}` });
    for (let i = 0; i <= 2 * size; i++) {
      const oldest = Math.max(0, i - size + 1);
      const results = await world.until(Promise.all([append(i), append(i), append(oldest)]));
      expect(results.map(({ offset }) => offset)).toEqual([6 * i, 6 * i, 6 * oldest]);
    }
    expect((await world.until(append(size))).offset).toBe(6 * (2 * size + 1)); // forgotten
    await world.until(world.store.delete(world.nameOf("log")));
    expect(await settled(world)).toEqual(new Set(["b", "c"]));
  });

  test("layout/copy-on-write: an object that grows after each snapshot and copy leaves those as they were", async () => {
    const world = await worldWith({}, { extentsMax: 2, rowExtents: size, stepRows: size, joinMin: 100 });
    const { store, contents } = world;
    const texts = new Map<string, string>();
    let text = "";
    for (let round = 0; round < 4; round++) {
      for (let i = 0; i < 4; i++) {
        text += `${round}é${i}`;
        await world.until(store.append(world.nameOf("log"), contents.store(utf8(`${round}é${i}`), false)));
      }
      await world.until(store.snapshots.create(bucket, "", `s${round}`));
      await world.until(store.copy(world.nameOf("log"), world.nameOf(`copy${round}`), {}));
      texts.set(`.snapshot/s${round}/log`, text).set(`copy${round}`, text).set("log", text);
    }
    for (const [key, expected] of texts) expect(await world.text(key)).toBe(expected);
    for (const key of ["copy1", "log", "copy3", "copy0"]) await world.until(store.delete(world.nameOf(key)));
    for (const round of [2, 0, 3, 1]) await world.until(store.snapshots.remove(bucket, "", `s${round}`));
    await settled(world);
    expect([await world.text("copy2"), contents.blobs.size]).toEqual([texts.get("copy2"), 12]);
  });
});

test.each([254, 255, 256, 257, 513])(
  "blob-audit/complete-scan: the audit sees the blobs of each of %d rows once",
  async (count) => {
    const world = await worldWith({});
    await world.until(Promise.all(times(count, (i) => world.put(`${i}`, "12345"))));
    const found = await world.cluster.collect(references(world.cluster.db, world.cluster.link.clock));
    expect(
      found
        .flat()
        .flatMap((extent) => world.contents.namesOf(extent))
        .sort(),
    ).toEqual([...world.contents.blobs.keys()].sort());
  },
);
