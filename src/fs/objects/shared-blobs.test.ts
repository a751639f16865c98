/**
 * Everything that lets rows share blobs, concurrently and through two nodes, with drawn batch and row sizes. In half of
 * the runs messages to the database are lost. At the end the blobs are exactly those that rows name.
 */
// @slow
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { sleep } from "../../ports/clock.ts";
import { FIRST_RUN } from "../contents/content-blobs.ts";
import { MemoryContents } from "../testing/memory-contents.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import { RandomRequests } from "../testing/random-requests.ts";
import { referenceCounts } from "../testing/reference-counts.ts";
import type { BucketSettings } from "./object-store.ts";
import { GROUP_BLOBS } from "./shared-blobs.ts";

const SEEDS = process.env["ALTHING_LONG"] === "1" ? 600 : 16;
const BLOB_BYTES = 4;
const NO_ATTRIBUTES = { headers: {}, metadata: {}, tags: {}, owner: "ada" };
const kinds: readonly Partial<BucketSettings>[] = [
  {},
  { versioning: "enabled" },
  { versioning: "suspended" },
  { trashDays: 1 },
];

test.each(Array.from({ length: SEEDS }, (_, i) => i + 1))(
  "shared-blob/released-once, shared-blob/flagged: blobs are released with their last reference, seed %d",
  async (seed) => {
    const prng = new Prng(seed);
    const drawn = (): number => prng.pick([1, 2, 3, 7]);
    const sizes = {
      batchMax: drawn(),
      extentsMax: drawn(),
      rowExtents: drawn(),
      stepRows: drawn(),
      joinMin: 1 + drawn(),
    };
    const tuning = { ...sizes, blobBytes: BLOB_BYTES, partBytesMin: 1 };
    const wrong: unknown[] = [];
    // The blobs of a large content share rows of counts. These contents cross the border of such a row.
    const contents = new MemoryContents({ first: prng.pick([1, FIRST_RUN + GROUP_BLOBS - 20]) });
    const { release } = contents;
    contents.release = (released) => {
      try {
        release.call(contents, released);
      } catch (error) {
        wrong.push(error);
      }
    };
    const world = new ObjectWorld({ tuning, contents });
    const { store, cluster } = world;
    const stores = [store, world.open({ tuning, contents })];
    const set = (settings: Partial<BucketSettings> | undefined): Promise<void> =>
      world.until(store.changeBucket("photos", (old) => ({ ...old, ...settings })));
    const requests = new RandomRequests({
      bucket: "photos",
      below: (bound) => prng.below(bound),
      write: async (_, inline) => contents.store(utf8(`${prng.below(100)}${"·".repeat(prng.below(12))}`), inline),
    });
    const work = async (): Promise<void> => {
      for (let i = 0; i < 20; i++) {
        await requests.send(prng.pick(stores));
        await sleep(cluster.link.clock, prng.below(20));
      }
    };
    const check = async (): Promise<ReadonlySet<unknown>> => {
      await cluster.pass(30_000);
      if (isLossy) store.removeGarbage(); // as a node does every minute
      await cluster.pass(30_000);
      const { named, problems, kinds: rows } = await world.until(referenceCounts(cluster.db, BLOB_BYTES));
      expect([...wrong, ...problems, ...contents.unsettled]).toEqual([]);
      for (const name of contents.blobs.keys())
        if (contents.needsAudit && !named.has(name)) contents.blobs.delete(name);
      expect(new Set(contents.blobs.keys())).toEqual(named);
      contents.needsAudit = false;
      return rows;
    };

    await world.bucket();
    const settings = kinds[seed % kinds.length];
    if (settings?.versioning === "suspended") {
      await set({ versioning: "enabled" });
      await world.until(store.put({ ...world.objectOf("a", ""), content: contents.store(utf8("an old version")) }));
    }
    await set(settings);
    const isLossy = seed % 8 >= 4;
    cluster.link.onSend = () => (isLossy ? (["lost", "lost-response"] as const)[prng.below(40)] : undefined);
    await world.until(Promise.all([work(), work(), work()]), 3_600_000);
    cluster.link.onSend = () => undefined;
    expect(contents.needsAudit && !isLossy).toBe(false);
    await check();
    const { versions } = await world.until(store.listVersions({ bucket: "photos", limit: 1_000 }));
    for (const { key, versionId, isDeleteMarker, byteCount } of versions) {
      if (isDeleteMarker) continue;
      const { content } = await world.until(store.get(world.nameOf(key), { versionId }));
      expect(contents.bytesOf(content)).toHaveLength(byteCount);
    }

    await world.until(requests.removeAll(store));
    expect(await check()).toEqual(new Set(["b", "c"])); // the bucket and its counts
    expect(await world.until(store.usage("photos"))).toEqual({ bytes: 0, objects: 0 });
  },
);

test("deleting the source of a copied range releases all its other blobs in one step", async () => {
  const world = new ObjectWorld();
  const { store, contents } = world;
  await world.bucket();
  await world.until(world.put("source", "0123456789abcdefghij"));
  const upload = {
    ...world.nameOf("cut"),
    uploadId: await world.until(store.startUpload(world.nameOf("cut"), NO_ATTRIBUTES)),
  };
  const source = { ...world.nameOf("source"), range: { from: 7, to: 12 } };
  const { etag } = await world.until(store.copyPart(source, { ...upload, partNumber: 1 }));
  await world.until(store.completeUpload(upload, [{ partNumber: 1, etag }]));
  await world.until(store.delete(world.nameOf("source")));
  expect([[...contents.blobs.keys()], await world.text("cut")]).toEqual([["1/2", "1/3"], "789ab"]);
  await world.until(store.delete(world.nameOf("cut")));
  expect(contents.blobs.size).toBe(0);
});

test("multipart/parts-counted: parts count in the quota of their bucket until they are removed", async () => {
  const world = new ObjectWorld();
  const { store, contents } = world;
  await world.bucket();
  await world.until(store.changeBucket("photos", (old) => ({ ...old, quota: { bytes: 20 } })));
  const upload = {
    ...world.nameOf("a"),
    uploadId: await world.until(store.startUpload(world.nameOf("a"), NO_ATTRIBUTES)),
  };
  const put = (partNumber: number, bytes: number): Promise<unknown> =>
    world.until(store.putPart(upload, { partNumber, content: contents.store(new Uint8Array(bytes)), etag: "e" }));
  await put(1, 15);
  await put(1, 12); // replaces it
  await put(2, 8);
  await expect(put(3, 1)).rejects.toMatchObject({ reason: "quota-exceeded" });
  expect(await world.until(store.usage("photos"))).toEqual({ bytes: 20, objects: 0 });
  await world.until(store.completeUpload(upload, [{ partNumber: 1, etag: "e" }]));
  await world.cluster.pass(100);
  expect([await world.until(store.usage("photos")), contents.blobs.size]).toEqual([{ bytes: 12, objects: 1 }, 3]);
});
