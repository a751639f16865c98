// @slow
import { describe, expect, it } from "vitest";
import { Prng } from "../../base/prng.ts";
import type { BucketSettings } from "../objects/object-store.ts";
import { InodeModel } from "../testing/inode-model.ts";
import { InodeWorld } from "../testing/inode-world.ts";
import { referenceCounts } from "../testing/reference-counts.ts";

const SEEDS = process.env["ALTHING_LONG"] === "1" ? 40 : 1;
const FIRST = Number(process.env["ALTHING_INODES_SEED"] ?? 1);
const STEPS = SEEDS > 1 ? 400 : 120;

const kinds: Readonly<Record<string, Partial<BucketSettings>>> = {
  plain: {},
  "with a trash": { trashDays: 1 },
  versioned: { versioning: "enabled" },
};

/** slices/references: the stored counts are right, and exactly the referenced blobs exist. */
async function checkBlobs(world: InodeWorld): Promise<ReadonlySet<unknown>> {
  await world.quiet();
  const { named, problems, kinds: rows } = await referenceCounts(world.cluster.db, 8);
  expect(problems).toEqual([]);
  expect([...world.contents.blobs.keys()].sort()).toEqual([...named].sort());
  expect([...world.contents.unsettled]).toEqual([]);
  return rows;
}

async function purge({ store }: InodeWorld): Promise<void> {
  while ((await store.trash.removeSome("photos", {})).removed > 0);
  for (const { key, versionId } of (await store.listVersions({ bucket: "photos", limit: 1e4 })).versions) {
    await store.delete({ bucket: "photos", key }, { versionId });
  }
}

describe.each(Object.entries(kinds))("the inodes of a bucket, %s", (kind, settings) => {
  const seeds = Array.from({ length: SEEDS }, (_, i) => FIRST + i);

  // inode/stable-number, inode/found-by-number, hard-link/same-inode, hard-link/count, inode-index/exact,
  // inode-index/no-leak, compaction/same-content, layout-page/immutable, layout-page/moves-references
  it.each(seeds)("behave like a plain tree, and leave nothing behind, seed %i", { timeout: 120_000 }, async (seed) => {
    const world = new InodeWorld();
    const { store: objects, paths } = world;
    await world.bucket();
    const target = { paths, objects, bucket: "photos", isVersioned: kind === "versioned", writeBytes: 6 };
    const model = new InodeModel(target, new Prng(seed * 100 + kind.length));
    const run = async (): Promise<void> => {
      await objects.changeBucket("photos", (old) => ({ ...old, ...settings }));
      for (let step = 1; step <= STEPS; step++) {
        await model.step();
        if (step % 60 === 0) await checkBlobs(world);
        if (step % 60 === 0) await model.compare();
      }
      await model.clear();
      await purge(world);
      const rows = await checkBlobs(world);
      expect([world.contents.blobs.size, await objects.usage("photos")]).toEqual([0, { bytes: 0, objects: 0 }]);
      expect([...rows].map(String).sort()).toEqual(["b", "c", "j"]); // the bucket, its counters and its root directory
    };
    await world.until(run(), 3_600_000);
    expect(model.counts.size).toBe(8);
    expect(world.observer.events.filter(({ type }) => type === "task-failed")).toEqual([]);
  });
});
