// @slow
import { expect, it, vi } from "vitest";
import { Prng } from "../../base/prng.ts";
import { containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import { encodeTuple, type Tuple } from "../../keyspace/tuple.ts";
import { BLOB_BYTES_MAX } from "../../storage/blobs/blob-format.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { storedRows } from "../namespace/transaction-rows.ts";
import { stagingName } from "../objects/bucket-names.ts";
import { abandonBucket, type BucketSource, restoreBucket } from "../objects/bucket-restore.ts";
import { BucketTable } from "../objects/bucket-table.ts";
import { LAYOUTS } from "../objects/object-keys.ts";
import { InodeModel } from "../testing/inode-model.ts";
import { InodePaths } from "../testing/inode-paths.ts";
import { type InodeWorld, inWorld } from "../testing/inode-world.ts";
import { referenceCounts } from "../testing/reference-counts.ts";

async function backupOf({ cluster, contents }: InodeWorld): Promise<BucketSource> {
  const rows: (readonly [Uint8Array, Uint8Array])[] = [];
  const scan = cluster.db.withValues(storedRows, "reserved").scan<Tuple>({ prefix: ["fs"] });
  for await (const [key, value] of scan) rows.push([encodeTuple(key), value]);
  const blobs = new Map(contents.blobs);
  return {
    async *pages(range: KeyRange) {
      yield rows.filter(([key]) => containsKey(range, key));
    },
    readBlob: ({ session, counter }: BlobId) => Promise.resolve(blobs.get(`${session}/${counter}`)),
  } as unknown as BucketSource; // a bucket needs no more
}

/** Includes staging buckets. */
const bucketsOf = ({ store: { parts } }: InodeWorld): Promise<readonly string[]> =>
  new BucketTable(parts.database, parts.clock).names();

/** Everything that a restore preserves. */
async function treeOf(paths: InodePaths, path = ""): Promise<readonly unknown[]> {
  const { type, size, storedBytes, links, mode, uid, target, etag, modified } = await paths.stat(path);
  const { xattrs } = await paths.call("xattrs", { file: await paths.ref(path) });
  const own = { path, type, size, storedBytes, links, mode, uid, target, etag, xattrs };
  const tree: unknown[] = [own, mode !== undefined && uid !== undefined && modified];
  if (type === "file") tree.push(await paths.read(path, Math.max(0, size - 100_000), size));
  for (const name of type === "directory" ? await paths.names(path) : []) {
    tree.push(...(await treeOf(paths, path === "" ? name : `${path}/${name}`)));
  }
  return tree;
}

it("bucket-restore/inodes: a restore keeps attributes, links, holes and long paths", () =>
  inWorld(
    async (world, paths) => {
      const { store: objects } = world;
      const model = new InodeModel(
        { paths, objects, bucket: "photos", isVersioned: false, writeBytes: 2_000 },
        new Prng(3),
      );
      for (let step = 0; step < 60; step++) await model.step();
      const file = await paths.create("sparse", { uid: 5, mode: 0o600 });
      for (let i = 0; i < 6; i++) await paths.write(file, [2 ** 40 + 9 * i, "data"]);
      await paths.call("setxattr", { file, name: "user.größe", value: "YQ==" });
      await paths.create("symlink", { type: "symlink", target: "YQ==" });
      let deep = "n".repeat(250);
      for (let depth = 0; depth < 4; depth++) deep = `${(await paths.mkdir(deep)).path}/${"n".repeat(250)}`;
      await paths.link("sparse", deep);
      await paths.call("setattr", { file: await paths.ref(""), uid: 9, mode: 0o700 });

      const signal = new AbortController().signal;
      const control = { id: "1", signal, progress: () => {}, commit: () => Promise.resolve() };
      await restoreBucket(objects, { bucket: "photos", newName: "copy" }, await backupOf(world), control);

      const copy = new InodePaths(world.inodes, "copy");
      expect(await treeOf(copy)).toEqual(await treeOf(paths));
      await copy.write(deep, [2 ** 40, "D"]);
      expect([await copy.read("sparse", 2 ** 40, 2 ** 40 + 4), await paths.read(file, 2 ** 40, 2 ** 40 + 4)]).toEqual([
        "Data",
        "data",
      ]);
      await world.quiet();
      const { named, problems } = await referenceCounts(world.cluster.db, BLOB_BYTES_MAX);
      expect([problems, [...world.contents.blobs.keys()].sort()]).toEqual([[], [...named].sort()]);
    },
    { extentsMax: 3 },
  ));

it("bucket-restore/no-truncation: files whose layout rows are lost are omitted, and reported", () =>
  inWorld(
    async (world, paths) => {
      const { store, cluster } = world;
      await paths.create("damaged");
      for (let i = 0; i < 6; i++) await paths.write("damaged", [2 ** 20 + 9 * i, "data"]);
      for (let i = 10; i < 31; i++) await store.copy(world.nameOf("damaged"), world.nameOf(`later${i}`), {});
      await world.put("intact", "text");
      const database = cluster.db.withValues(storedRows, "reserved");
      const lost: Tuple[] = [];
      for await (const [key] of database.scan<Tuple>({ prefix: LAYOUTS })) if (key.length === 4) lost.push(key);
      expect(lost).not.toEqual([]);
      for (const key of lost) await database.transaction((tx) => tx.delete(key));

      const commit = vi.fn(() => Promise.resolve());
      const control = { id: "1", signal: new AbortController().signal, progress: () => {}, commit };
      const source = await backupOf(world);
      const restore = () => restoreBucket(store, { bucket: "photos", newName: "copy" }, source, control);
      const result = await restore();
      expect(await new InodePaths(world.inodes, "copy").names("")).toEqual(["intact"]);
      const { objects, warnings } = result;
      expect([objects, warnings.length, warnings[0], warnings.at(-1)]).toEqual([
        1,
        21,
        'Object "damaged" is not restored: its list of blobs is incomplete in the backup',
        "Objects that are not restored for this reason: 22 in total",
      ]);
      expect(commit.mock.calls).toEqual([[{ name: "copy", count: 1, warnings }]]);
      expect(await restore()).toEqual(result); // an attempt that finds the bucket published
    },
    { extentsMax: 3 },
  ));

it("bucket-restore/atomic: a delayed attempt does not publish a bucket that is being abandoned", () =>
  inWorld(async (world, paths) => {
    const { store } = world;
    for (const name of ["a", "b"]) await paths.create(name);
    const [committed, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const commit = (): Promise<void> => {
      committed.resolve();
      return resumed.promise;
    };
    const control = { id: "1", signal: new AbortController().signal, progress: () => {}, commit };
    const delayed = restoreBucket(store, { bucket: "photos", newName: "copy" }, await backupOf(world), control);
    await committed.promise;
    const deleteBucket = store.deleteBucket.bind(store);
    vi.spyOn(store, "deleteBucket").mockImplementation(async (name) => {
      resumed.resolve();
      await Promise.allSettled([delayed]);
      await deleteBucket(name);
    });
    const isAbandoned = await abandonBucket(store, "1", "copy");
    expect(await bucketsOf(world)).toEqual(["photos"]);
    expect(isAbandoned).toBe(true);
  }));

it("bucket-restore/atomic: a delayed attempt does not publish a staging bucket that was created again", () =>
  inWorld(async (world, paths) => {
    const { store } = world;
    await paths.create("a");
    const commit = async (): Promise<void> => {
      await abandonBucket(store, "1", "copy");
      await store.stageBucket(stagingName("1"), "copy");
    };
    const control = { id: "1", signal: new AbortController().signal, progress: () => {}, commit };
    const delayed = restoreBucket(store, { bucket: "photos", newName: "copy" }, await backupOf(world), control);
    await expect(delayed).rejects.toMatchObject({ code: "NOT_FOUND" });
    expect(await bucketsOf(world)).not.toContain("copy");
  }));

it("abandonBucket() keeps and reports a bucket that was published", () =>
  inWorld(async (world) => {
    const { store } = world;
    const control = { id: "1", signal: new AbortController().signal, progress: () => {}, commit: async () => {} };
    await restoreBucket(store, { bucket: "photos", newName: "copy" }, await backupOf(world), control);
    expect([await abandonBucket(store, "1", "copy"), await abandonBucket(store, "2", "copy")]).toEqual([false, true]);
    expect(await bucketsOf(world)).toEqual(["copy", "photos"]);
  }));

it.each([
  ["ObjectWriter", true],
  ["BucketOwnerEnforced", false],
])("a copy without its policy warns about its ACLs if they apply: %s", (ownership, warns) =>
  inWorld(async (world) => {
    await world.store.changeBucket("photos", (settings) => ({ ...settings, documents: { policy: "{}", ownership } }));
    const control = { id: "1", signal: new AbortController().signal, progress: () => {}, commit: async () => {} };
    const names = { bucket: "photos", newName: "copy" };
    const { warnings } = await restoreBucket(world.store, names, await backupOf(world), control);
    expect(warnings.some((warning) => warning.startsWith("ACLs are restored"))).toBe(warns);
  }),
);
