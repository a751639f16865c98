import { expect, test } from "vitest";
import { ObjectWorld } from "../testing/object-world.ts";
import type { ObjectStore } from "./object-store.ts";
import { pinBucket } from "./pinned-bucket.ts";

const bucket = "photos";

const requests: Readonly<Record<string, (store: ObjectStore) => Promise<unknown>>> = {
  list: (store) => store.list({ bucket, limit: 9 }),
  listVersions: (store) => store.listVersions({ bucket, limit: 9 }),
  listUploads: (store) => store.listUploads({ bucket, limit: 9 }),
  usage: (store) => store.usage(bucket),
  folderQuotas: (store) => store.folderQuotas(bucket, "", 9),
  changeFolderQuota: (store) => store.changeFolderQuota(bucket, "d/", () => ({ bytes: 99 })),
  "rename of a file": (store) => store.rename(bucket, "d/a", "b"),
  "rename of a folder": (store) => store.rename(bucket, "d/", "e/"),
  "snapshots.list": (store) => store.snapshots.list(bucket),
  "snapshots.create": (store) => store.snapshots.create(bucket, "", "s"),
  "trash.list": (store) => store.trash.list(bucket, { limit: 9 }),
  "trash.removeSome": (store) => store.trash.removeSome(bucket, {}),
};

test.each(Object.entries(requests))("pinned-bucket/same-bucket: %s does not reach a new bucket", async (_, send) => {
  const world = new ObjectWorld();
  const pinned = async (): Promise<ObjectStore> =>
    pinBucket(world.store, await world.until(world.store.bucket(bucket)));
  await world.bucket();
  const old = await pinned();
  await world.until(world.store.deleteBucket(bucket));
  await expect(world.until(send(old))).rejects.toMatchObject({ reason: "no-such-bucket" });
  await world.bucket();
  await expect(world.until(old.deleteBucket(bucket))).rejects.toMatchObject({ reason: "no-such-bucket" });
  await world.until(world.put("d/a", "private"));
  await expect(world.until(send(old))).rejects.toMatchObject({ reason: "no-such-bucket" });
  await world.until(send(await pinned()));
});
