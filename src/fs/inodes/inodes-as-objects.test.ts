/** The features of buckets on files with holes, slices and links. On a real node: `backup/saved-inodes.test.ts`. */
// @slow
import { expect, it } from "vitest";
import { sleep } from "../../ports/clock.ts";
import { type InodePaths, outcomeOf } from "../testing/inode-paths.ts";
import { type InodeWorld, inWorld } from "../testing/inode-world.ts";
import { referenceCounts } from "../testing/reference-counts.ts";

const TEXT = `abXdefghijYlmnop${"\0".repeat(24)}end\0\0`;
const STORED_BYTES = 19;

/** Creates `d/größe` with `TEXT`, its hard link `d/link`, and the symbolic link `d/symlink`. */
async function createFiles(world: InodeWorld, paths: InodePaths): Promise<void> {
  await world.put("d/größe", "abcdefghijklmnop");
  await paths.link("d/größe", "d/link");
  await paths.write("d/link", [2, "X"], [10, "Y"], [40, "end"]);
  await paths.truncate("d/größe", TEXT.length);
  await paths.create("d/symlink", { type: "symlink", target: "YQ==" });
}

async function expectAllFreed(world: InodeWorld): Promise<void> {
  const { store, cluster, contents } = world;
  for (const { key } of (await store.list({ bucket: "photos", limit: 99 })).objects)
    await store.delete(world.nameOf(key));
  while ((await store.trash.removeSome("photos", {})).removed > 0);
  await world.quiet();
  const { problems } = await referenceCounts(cluster.db, 8);
  expect([problems, contents.blobs.size, await store.usage("photos")]).toEqual([[], 0, { bytes: 0, objects: 0 }]);
}

it("a listing shows the full size, a copy is independent, and quotas count no holes", () =>
  inWorld(async (world, paths) => {
    const { store } = world;
    await createFiles(world, paths);
    await store.changeFolderQuota("photos", "d/", () => ({ bytes: 3 * STORED_BYTES }));
    await store.copy(world.nameOf("d/link"), world.nameOf("d/copy"), {});
    expect(await outcomeOf(paths.link("d/link", "d/third"))).toBe("QUOTA_EXCEEDED");
    expect(await outcomeOf(paths.write("d/copy", [20, "in the hole"]))).toBe("QUOTA_EXCEEDED");
    await paths.write("d/link", [0, "Z"]);
    expect([await world.objectText("d/copy"), await world.objectText("d/größe")]).toEqual([TEXT, `Z${TEXT.slice(1)}`]);
    const { objects } = await store.list({ bucket: "photos", limit: 9 });
    expect(objects.map(({ key, byteCount }) => `${key} ${byteCount}`)).toEqual([
      "d/ 0",
      "d/copy 45",
      "d/größe 45",
      "d/link 45",
      "d/symlink 0",
    ]);
    await expectAllFreed(world);
  }));

it("a copied part may begin, end or lie in a hole", () =>
  inWorld(
    async (world, paths) => {
      const { store } = world;
      await createFiles(world, paths);
      const attributes = { headers: {}, metadata: {}, tags: {}, owner: "ada" };
      const uploadId = await store.startUpload(world.nameOf("joined"), attributes);
      const upload = { ...world.nameOf("joined"), uploadId };
      const ranges = [
        { from: 1, to: 20 },
        { from: 22, to: 30 },
        { from: 35, to: 44 },
      ];
      const parts = await Promise.all(
        ranges.map((range, i) =>
          store.copyPart({ ...world.nameOf("d/link"), range }, { ...upload, partNumber: i + 1 }),
        ),
      );
      for (const path of ["d/link", "d/größe"]) await paths.unlink(path);
      await store.completeUpload(
        upload,
        parts.map(({ partNumber, etag }) => ({ partNumber, etag })),
      );
      expect(await paths.read("joined")).toBe(ranges.map(({ from, to }) => TEXT.slice(from, to)).join(""));
      await expectAllFreed(world);
    },
    { blobBytes: 8, extentsMax: 3, partBytesMin: 5 },
  ));

it("multipart/bounded-extents: a copied part shares few extents, and does not read terabytes of holes", () =>
  inWorld(
    async (world, paths) => {
      const { store } = world;
      const start = async (key: string, more = {}) => {
        const options = { headers: {}, metadata: {}, tags: {}, owner: "ada", ...more };
        return { ...world.nameOf(key), uploadId: await store.startUpload(world.nameOf(key), options), partNumber: 1 };
      };
      const file = await paths.create("sparse");
      await paths.write(file, ...Array.from({ length: 50 }, (_, i) => [2 * i + 1, "x"] as const));
      const upload = await start("copy");
      const { partNumber, etag } = await store.copyPart(world.nameOf("sparse"), upload);
      await store.completeUpload(upload, [{ partNumber, etag }]);
      expect(await paths.read("copy")).toBe("\0x".repeat(50));
      expect((await store.get(world.nameOf("copy"))).content).toMatchObject({ extents: [{ byteCount: 100 }] });

      await paths.truncate(file, 2 ** 42);
      const summed = await start("summed", { checksum: { algorithm: "crc32", type: "composite" } });
      expect(await outcomeOf(store.copyPart(world.nameOf("sparse"), summed))).toBe("REQUEST_TOO_LARGE");
      await store.abortUpload(summed);
      await expectAllFreed(world);
    },
    { blobBytes: 8 },
  ));

it("multipart/bounded-extents: copied parts exceed neither the size of a part nor the extents of a file", () =>
  inWorld(
    async (world, paths) => {
      const { store } = world;
      const options = { headers: {}, metadata: {}, tags: {}, owner: "ada" };
      const upload = { ...world.nameOf("copy"), uploadId: await store.startUpload(world.nameOf("copy"), options) };
      const copy = (partNumber: number) => store.copyPart(world.nameOf("sparse"), { ...upload, partNumber });
      const file = await paths.create("sparse");
      await paths.write(file, ...Array.from({ length: 8 }, (_, i) => [2 * i + 1, "x"] as const));
      const parts = (await Promise.all([1, 2, 3].map(copy))).map(({ partNumber, etag }) => ({ partNumber, etag }));
      await paths.truncate(file, 5 * 2 ** 30 + 1);
      expect(await outcomeOf(copy(4))).toBe("REQUEST_TOO_LARGE");
      expect(await outcomeOf(store.completeUpload(upload, parts))).toBe("REQUEST_TOO_LARGE");
      await store.completeUpload(upload, parts.slice(1));
      expect(await paths.read("copy")).toBe("\0x".repeat(16));
      await expectAllFreed(world);
    },
    { blobBytes: 8, partBytesMin: 5, fileExtentsMax: 40 },
  ));

it("appends reach every link, leave a hole alone, and are rejected for a symbolic link", () =>
  inWorld(
    async (world, paths) => {
      const append = (key: string): Promise<unknown> =>
        world.store.append(world.nameOf(key), world.objectOf(key, "123456789").content);
      await createFiles(world, paths);
      for (let i = 0; i < 4; i++) await append("d/link");
      await world.quiet();
      expect(await paths.read("d/größe")).toBe(TEXT + "123456789".repeat(4));
      expect((await paths.stat("d/größe")).storedBytes).toBe(STORED_BYTES + 36);
      expect(await outcomeOf(append("d/symlink"))).toBe("CHECK_FAILED");
      await expectAllFreed(world);
    },
    { blobBytes: 8, extentsMax: 64, joinMin: 3 },
  ));

it("a link keeps what was appended to a small file, after the name that was appended to is deleted", () =>
  inWorld(async (world, paths) => {
    await paths.create("log");
    await paths.link("log", "link");
    await world.store.append(world.nameOf("log"), world.objectOf("log", "123456789").content);
    await paths.unlink("log");
    expect(await paths.read("link")).toBe("123456789");
    await expectAllFreed(world);
  }));

it("a new link does not get the ACL of its source", () =>
  inWorld(async ({ store }, paths) => {
    await paths.create("public");
    await store.setAttributes({ bucket: "photos", key: "public" }, { acl: "public-read" });
    await paths.link("public", "link");
    expect((await store.get({ bucket: "photos", key: "link" })).info.acl).toBeUndefined();
  }));

it("a snapshot keeps holes and links through writes, compaction and deletion", () =>
  inWorld(async (world, paths) => {
    const { store } = world;
    await createFiles(world, paths);
    await store.snapshots.create("photos", "d/", "monday");
    await world.quiet();
    await paths.write("d/link", [1, "overwritten, and in the hole"]);
    await paths.truncate("d/größe", 5);
    await world.quiet();
    for (const name of ["größe", "link", "symlink"]) await paths.unlink(`d/${name}`);
    await world.quiet();
    const old = "d/.snapshot/monday";
    expect([await paths.read(`${old}/größe`), await world.objectText(`${old}/link`)]).toEqual([TEXT, TEXT]);
    expect(await paths.stat(`${old}/symlink`)).toMatchObject({ type: "symlink", target: "YQ==" });
    await store.snapshots.remove("photos", "d/", "monday");
    await expectAllFreed(world);
  }));

it("the trash returns a file with its holes and attributes, and a symbolic link", () =>
  inWorld(async (world, paths) => {
    const { store } = world;
    await store.changeBucket("photos", (old) => ({ ...old, trashDays: 1 }));
    await createFiles(world, paths);
    await paths.call("setattr", { file: await paths.ref("d/link"), mode: 0o600 });
    for (const path of ["d/link", "d/symlink"]) await paths.unlink(path);
    await paths.truncate("d/größe", 1);
    await world.quiet();
    for (const key of ["d/link", "d/symlink"]) await store.trash.restore(world.nameOf(key));
    expect([await paths.read("d/link"), await paths.read("d/größe")]).toEqual([TEXT, "a"]);
    expect(await paths.stat("d/link")).toMatchObject({ mode: 0o600, links: 1, storedBytes: STORED_BYTES });
    expect(await paths.stat("d/symlink")).toMatchObject({ type: "symlink", target: "YQ==" });
    await expectAllFreed(world);
  }));

it.each(["write", "truncate", "append"] as const)("%s removes the metadata about the old contents", (change) =>
  inWorld(async (world, paths) => {
    const metadata = { mtime: "1000", md5chksum: "kAFQmDzST7DWlj99KOF/cg==", author: "ada" };
    const metadataOf = async (key: string): Promise<object> => (await world.store.get(world.nameOf(key))).info.metadata;
    await world.put("größe", "abc", { metadata });
    await paths.link("größe", "link");
    expect(await metadataOf("größe")).toEqual(metadata);
    const key = change === "truncate" ? "link" : "größe";
    if (change === "write") await paths.write(key, [0, "X"]);
    else if (change === "truncate") await paths.truncate(key, 1);
    else await world.store.append(world.nameOf(key), world.objectOf(key, "d").content);
    expect(await metadataOf("größe")).toEqual({ author: "ada" });
  }),
);

it("inode/keeps-access: an upload keeps the mode and the owner of the file that it replaces", () =>
  inWorld(async (world, paths) => {
    await paths.create("secret", { type: "file", mode: 0o4600, uid: 7, gid: 8 });
    for (const text of ["new", "newer"]) await world.put("secret", text);
    expect(await paths.stat("secret")).toMatchObject({ mode: 0o600, uid: 7, gid: 8, size: 5 });
  }));

it("lifecycle/keeps-directory-mode: a private directory expires after its files", () =>
  inWorld(
    async (world, paths) => {
      const { store } = world;
      await paths.create("d", { type: "directory", mode: 0o700 });
      await world.put("d/kept", "long text");
      const lifecycle = [{ id: "r", isEnabled: true, prefix: "", tags: {}, expireAtMs: 0, bytesUnder: 3 }];
      await store.changeBucket("photos", (settings) => ({ ...settings, lifecycle }));
      store.beginLifecycle();
      await sleep(store.parts.clock, 30_000);
      expect(await paths.stat("d")).toMatchObject({ mode: 0o700 });
      await paths.unlink("d/kept");
      await sleep(store.parts.clock, 30_000);
      expect(await outcomeOf(paths.stat("d"))).toBe("ENOENT");
    },
    { everyMs: 10_000 },
  ));
