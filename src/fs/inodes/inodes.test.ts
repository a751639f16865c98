import { describe, expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { sleep } from "../../ports/clock.ts";
import { outcomeOf } from "../testing/inode-paths.ts";
import { CAPACITY, inWorld } from "../testing/inode-world.ts";
import { LINKS_MAX, XATTR_BYTES_MAX } from "./inode-requests.ts";
import type { ChangeGuard } from "./inode-store.ts";

describe("names", () => {
  it("that POSIX does not allow are hidden, and inode/directory-wins", () =>
    inWorld(async (world, paths) => {
      const keys = ["a//b", "./c", "..", "n".repeat(256), "nul\0", "foo", "foo+1", "foo+2", "foo/bar", "größe"];
      for (const key of keys) await world.put(key, "x");
      for (const limit of [1, 2, 100]) {
        const entries = (await paths.list("", limit)).map(({ name, attributes }) => `${name} ${attributes.type}`);
        expect(entries).toEqual(["a directory", "foo directory", "foo+1 file", "foo+2 file", "größe file"]);
      }
      expect([await paths.names("a"), await outcomeOf(paths.rmdir("a"))]).toEqual([[], "ENOTEMPTY"]);
      const created = ["..", "é".repeat(128), "\ud800"].map((name) => outcomeOf(paths.create(name)));
      expect(await Promise.all(created)).toEqual(["EINVAL", "ENAMETOOLONG", "EINVAL"]);
    }));

  it("of a directory are not removed or replaced while its marker has data", () =>
    inWorld(async (world, paths) => {
      for (const key of ["backups/", "other/a"]) await world.put(key, "x");
      expect(await outcomeOf(paths.rmdir("backups"))).toBe("ENOTEMPTY");
      expect(await outcomeOf(paths.rename("other", "backups"))).toBe("ENOTEMPTY");
    }));

  it("are not exchanged if that would replace a file that a directory hides", () =>
    inWorld(async (world, paths) => {
      const keys = ["foo", "foo/bar", "file", "other/baz"];
      for (const key of keys) await world.put(key, key);
      const exchange = (a: string, b: string): Promise<unknown> => paths.rename(a, b, { mode: "exchange" });
      expect(await outcomeOf(exchange("foo", "file"))).toBe("EEXIST");
      expect(await outcomeOf(exchange("file", "foo"))).toBe("EEXIST");
      expect(await Promise.all(keys.map((key) => world.objectText(key)))).toEqual(keys);
      await exchange("foo", "other");
      expect([await world.objectText("foo"), await paths.names("foo")]).toEqual(["foo", ["baz"]]);
    }));

  it("may be longer than an S3 key, up to 8,192 bytes", () =>
    inWorld(async (_, paths) => {
      let path = "d".repeat(255);
      for (let depth = 1; depth < 32; depth++) path = `${(await paths.mkdir(path)).path}/${"d".repeat(255)}`;
      await paths.mkdir(path);
      expect(await outcomeOf(paths.create(`${path}/f`))).toBe("ENAMETOOLONG");
    }));

  it("inode/lasting-directory: a folder that S3 has implied outlasts its last file", () =>
    inWorld(async (world, paths) => {
      await world.put("d/f", "x");
      const { inode } = await paths.stat("d");
      await paths.unlink("d/f");
      expect([(await paths.stat("d")).inode, await world.objectText("d/")]).toEqual([inode, ""]);
    }));

  it("inode/lasting-directory: a marker that exceeds the quota leaves the version that it would replace", () =>
    inWorld(async (world, paths) => {
      const { store } = world;
      for (const key of ["d/", "d/f", "other"]) await world.put(key, "longer than a row");
      await store.changeBucket("photos", (settings) => ({ ...settings, versioning: "enabled" }));
      await store.delete(world.nameOf("d/"));
      await store.changeBucket("photos", (all) => ({ ...all, versioning: "suspended", quota: { objects: 1 } }));
      await paths.unlink("d/f");
      await world.quiet();
      expect(world.textOf(await store.get(world.nameOf("d/"), { versionId: null }))).toBe("longer than a row");
    }));

  it("inode/visible-directory: a folder of delete markers does not exist, and cannot be replaced", () =>
    inWorld(async ({ store }, paths) => {
      await store.changeBucket("photos", (old) => ({ ...old, versioning: "enabled" }));
      for (const name of ["d", "e"]) await paths.mkdir(name);
      await paths.rmdir("d");
      expect([await paths.names(""), await outcomeOf(paths.stat("d"))]).toEqual([["e"], "ENOENT"]);
      expect(await outcomeOf(paths.rename("e", "d"))).toBe("EXDEV");
    }));

  it("cannot be created in a directory that the same batch has removed", () =>
    inWorld(async (_, paths) => {
      const [directory, entry] = [await paths.mkdir("d"), await paths.entry("d")];
      const calls = [paths.call("rmdir", entry), paths.call("create", { parent: directory, name: "f", type: "file" })];
      expect(await Promise.all(calls.map(outcomeOf))).toEqual(["ok", "ESTALE"]);
    }));

  it("inode/atomic-rename: a rejected rename changes nothing", () =>
    inWorld(async ({ store }, paths) => {
      for (const name of ["a", "b"]) await paths.write(await paths.create(name), [0, name.repeat(20)]);
      await paths.mkdir("small");
      await store.changeFolderQuota("photos", "small/", () => ({ bytes: 10 }));
      expect(await outcomeOf(paths.rename("a", "b", { mode: "no-replace" }))).toBe("EEXIST");
      expect(await outcomeOf(paths.rename("a", "small/a"))).toBe("QUOTA_EXCEEDED");
      expect([await paths.read("a"), await paths.read("b")]).toEqual(["a".repeat(20), "b".repeat(20)]);
    }));
});

describe("inode numbers", () => {
  it("inode/found-by-number: an object is found after its ancestors were renamed, and not after a put", () =>
    inWorld(async (world, paths) => {
      await world.put("a/b/f", "old");
      const file = await paths.ref("a/b/f");
      await world.store.rename("photos", "a/", "z/");
      await paths.rename("z/b", "y");
      await paths.rename("z", "w");
      await world.put("a/b/f", "other");
      expect([(await paths.call("getattr", { file })).path, await paths.read(file)]).toEqual(["y/f", "old"]);
      await world.put("y/f", "new");
      expect(await outcomeOf(paths.read(file))).toBe("ESTALE");
    }));

  it("inode/found-by-number: a file is found after any number of renames, when its old path is gone", () =>
    inWorld(async (world, paths) => {
      const long = "x".repeat(230);
      await world.put(`a/${long}/c/put`, "put");
      const refs = [await paths.ref(`a/${long}/c/put`), await paths.create(`a/${long}/c/new`)];
      refs.push(await paths.ref(`a/${long}/c`));
      await paths.rename(`a/${long}`, "0");
      await paths.mkdir("other");
      await paths.rename("other", "a");
      for (let i = 0; i < 10; i++) await paths.rename(`${i}`, `${i + 1}`);
      const found = await Promise.all(refs.map((file) => paths.call("getattr", { file })));
      expect(found.map(({ path }) => path)).toEqual(["10/c/put", "10/c/new", "10/c"]);
    }));

  it.each(["never", "enabled"] as const)(
    "of a snapshot outlast changes of the live files, versioning %s",
    (versioning) =>
      inWorld(async (world, paths) => {
        await world.store.changeBucket("photos", (settings) => ({ ...settings, versioning }));
        const names = ["renamed", "unlinked", "written"];
        for (const name of names) await world.put(name, name);
        await world.store.snapshots.create("photos", "", "s");
        const files = await Promise.all(names.map((name) => paths.ref(`.snapshot/s/${name}`)));
        await paths.rename("renamed", "other");
        await paths.unlink("unlinked", [(await paths.ref("unlinked")).inode]);
        await paths.write("written", [0, "X"]);
        expect(await Promise.all(files.map((file) => paths.read(file)))).toEqual(names);
        const listed = await paths.list(".snapshot/s");
        expect(listed.map(({ attributes }) => attributes.inode)).toEqual(files.map(({ inode }) => inode));
      }),
  );

  it("inode/number-stays-live: a copy, a revived version and a restored file have their own", () =>
    inWorld(async (world, paths) => {
      const { store } = world;
      await store.changeBucket("photos", (old) => ({ ...old, trashDays: 1 }));
      await world.put("a", "x");
      await paths.link("a", "b");
      await paths.unlink("a");
      await store.trash.restore(world.nameOf("a"));
      await store.copy(world.nameOf("b"), world.nameOf("c"), {});
      await store.changeBucket("photos", (old) => ({ ...old, versioning: "enabled" }));
      await world.put("d", "x");
      await paths.rename("d", "e");
      const { versions } = await store.listVersions({ bucket: "photos", prefix: "d", limit: 1 });
      await store.delete(world.nameOf("d"), { versionId: versions[0]?.versionId ?? null });
      const all = (await paths.list("")).map(({ attributes }) => attributes);
      expect([new Set(all.map(({ inode }) => inode)).size, all.map(({ links }) => links)]).toEqual([
        5,
        [1, 1, 1, 1, 1],
      ]);
    }));
});

describe("attributes", () => {
  it("have the times that POSIX prescribes", () =>
    inWorld(async ({ store }, paths) => {
      await paths.mkdir("d");
      const file = await paths.create("d/f");
      const times = async (): Promise<readonly string[]> =>
        [await paths.stat("d"), await paths.stat(file)].flatMap(({ modified, changed }) => [
          modified.join(),
          changed.join(),
        ]);
      /** Which have changed, of the directory's mtime and ctime and the file's. */
      const after = async (change: () => Promise<unknown>): Promise<string> => {
        const before = await times();
        await sleep(store.parts.clock, 10);
        await change();
        return (await times()).map((time, i) => (time === before[i] ? "-" : "MCmc"[i])).join("");
      };
      expect(await after(() => paths.write(file, [0, "x"]))).toBe("--mc");
      expect(await after(() => paths.truncate(file, 1))).toBe("--mc");
      expect(await after(() => paths.call("setattr", { file, mode: 0o600 }))).toBe("---c");
      expect(await after(() => paths.link("d/f", "d/g"))).toBe("MC-c");
      expect(await after(() => paths.rename("d/f", "d/g"))).toBe("----");
      expect(await after(() => paths.unlink("d/f"))).toBe("MC-c");
      expect(await after(() => paths.rename("d/g", "h"))).toBe("MC-c");
      expect(await after(() => paths.mkdir("d/e"))).toBe("MC--");
      expect(await after(() => paths.rmdir("d/e"))).toBe("MC--");
      await paths.call("setattr", { file, modified: [-5, 999_999_999] });
      expect((await paths.stat(file)).modified).toEqual([-5, 999_999_999]);
    }));

  it("include special files, the root's owner, inherited groups and the links of small directories", () =>
    inWorld(async (_, paths) => {
      await paths.call("setattr", { file: await paths.ref(""), mode: 0o2775, gid: 7 });
      const target = utf8("../größe").toBase64();
      await paths.create("s", { type: "symlink", target });
      await paths.create("c", { type: "character-device", device: 259, gid: 1 });
      await paths.create("d", { type: "directory", mode: 0o700 });
      expect(await paths.stat("s")).toMatchObject({ type: "symlink", target, size: 10 });
      expect(await paths.stat("c")).toMatchObject({ type: "character-device", device: 259, gid: 7 });
      expect(await paths.stat("d")).toMatchObject({ mode: 0o2700, gid: 7, links: 2 });
      expect([await outcomeOf(paths.write("s", [0, "x"])), await outcomeOf(paths.read("d"))]).toEqual([
        "EINVAL",
        "EISDIR",
      ]);
      expect((await paths.stat("")).links).toBe(3);
      for (let i = 0; i < 6; i++) await paths.mkdir(`d${i}`);
      expect((await paths.stat("")).links).toBe(1);
    }));

  it("are extended within a limit, for all links", () =>
    inWorld(async (_, paths) => {
      const file = await paths.create("f");
      await paths.link("f", "g");
      const set = (name: string, value: string | null, more = {}): Promise<unknown> =>
        outcomeOf(paths.call("setxattr", { file, name, value, ...more }));
      const large = new Uint8Array(XATTR_BYTES_MAX).toBase64();
      expect([await set("__proto__", "YQ=="), await set("user.ü", "")]).toEqual(["ok", "ok"]);
      expect([await set("user.ü", "", { only: "create" }), await set("b", null)]).toEqual(["EEXIST", "ENODATA"]);
      expect([await set("b", large), await set("b", "!")]).toEqual(["E2BIG", "EINVAL"]);
      const { xattrs } = await paths.call("xattrs", { file: await paths.ref("g") });
      expect(Object.entries(xattrs).flat()).toEqual(["__proto__", "YQ==", "user.ü", ""]);
      for (const name of Object.keys(xattrs)) await set(name, null);
      expect((await paths.stat("g")).hasXattrs).toBeUndefined();
    }));

  if (process.env["ALTHING_LONG"] === "1")
    it("count at most 255 links", { timeout: 120_000 }, () =>
      inWorld(async (_, paths) => {
        await paths.create("0");
        for (let i = 1; i < LINKS_MAX; i++) await paths.link("0", `${i}`);
        expect([(await paths.stat("7")).links, await outcomeOf(paths.link("0", "x"))]).toEqual([LINKS_MAX, "EMLINK"]);
      }),
    );
});

describe("a bucket", () => {
  it("inode/read-only-snapshots: shows its snapshots below an unlisted .snapshot", () =>
    inWorld(async ({ store }, paths) => {
      await paths.mkdir("d");
      await paths.write(await paths.create("d/f"), [0, "before the snapshot"]);
      await store.snapshots.create("photos", "d/", "monday");
      await paths.write("d/f", [0, "after "]);
      const old = "d/.snapshot/monday/f";
      expect([await paths.names("d"), await paths.names("d/.snapshot")]).toEqual([["f"], ["monday"]]);
      expect(await paths.read(old)).toBe("before the snapshot");
      const changes = [
        paths.write(old, [0, "x"]),
        paths.unlink(old),
        paths.link(old, "g"),
        paths.rename("d/f", `${old}2`),
        paths.rename("d/.snapshot", "e"),
        paths.mkdir("d/.snapshot/tuesday"),
        paths.call("setattr", { file: await paths.ref(old), mode: 0 }),
      ];
      expect(new Set(await Promise.all(changes.map(outcomeOf)))).toEqual(new Set(["EROFS"]));
    }));

  it("kept-inode/until-released: counts an open file, and cannot be deleted, until the session ends", () =>
    inWorld(async (world, paths) => {
      const { store, inodes } = world;
      const file = await paths.create("f");
      await paths.unlink("f", [file.inode]);
      await paths.write(file, [0, "x".repeat(20)]);
      expect([await paths.names(""), await store.usage("photos")]).toEqual([[], { bytes: 20, objects: 1 }]);
      expect(await outcomeOf(store.deleteBucket("photos"))).toBe("CONFLICT");
      const other = { bucket: "photos", session: "s2", slot: 0, sequence: 1, file };
      expect(await outcomeOf(inodes.call("release", other))).toBe("EINVAL");
      await inodes.releaseKept("photos", "s1");
      expect([await outcomeOf(paths.read(file)), world.contents.blobs.size]).toEqual(["ESTALE", 0]);
      await store.deleteBucket("photos");
    }));

  it("enforces and reports the tightest quota, and lets a file shrink above it", () =>
    inWorld(async (world, paths) => {
      expect(await paths.call("statfs", { path: "" })).toEqual({ ...CAPACITY, files: 0 });
      await world.put("d/f", "x".repeat(30));
      await world.store.changeBucket("photos", (old) => ({ ...old, quota: { bytes: 100, objects: 9 } }));
      await world.store.changeFolderQuota("photos", "d/", () => ({ bytes: 40 }));
      expect(await paths.call("statfs", { path: "d" })).toEqual({ bytes: 40, freeBytes: 10, files: 1, freeFiles: 8 });
      expect(await outcomeOf(paths.write("d/f", ["end", "y".repeat(11)]))).toBe("QUOTA_EXCEEDED");
      expect(world.contents.blobs.size).toBe(4);
      await world.store.changeFolderQuota("photos", "d/", () => ({ bytes: 5 }));
      await paths.truncate("d/f", 20);
      await paths.write("d/f", [3, "y"]);
      expect(await world.store.usage("photos", "d/")).toEqual({ bytes: 20, objects: 1 });
    }));

  it("folder-quota/counts-kept: a deleted file counts until it is released, also after a rename of its folder", () =>
    inWorld(async (world, paths) => {
      const { store } = world;
      const used = (...folders: readonly string[]): Promise<readonly number[]> =>
        Promise.all(folders.map(async (folder) => (await store.usage("photos", folder)).bytes));
      for (const folder of ["a/", "a/d/", "b/"]) await store.changeFolderQuota("photos", folder, () => ({ bytes: 40 }));
      await world.put("a/d/f", "x".repeat(30));
      const file = await paths.ref("a/d/f");
      const { kept = file } = await paths.unlink("a/d/f", [file.inode]);
      expect(await outcomeOf(world.put("a/d/g", "x".repeat(11)))).toBe("QUOTA_EXCEEDED");
      await store.rename("photos", "a/d/", "b/d/");
      await paths.write(kept, ["end", "y".repeat(5)]);
      expect(await outcomeOf(paths.write(kept, ["end", "y".repeat(6)]))).toBe("QUOTA_EXCEEDED");
      expect(await used("a/", "b/", "b/d/")).toEqual([35, 0, 35]);
      await paths.call("release", { file: kept });
      expect(await used("a/", "b/", "b/d/")).toEqual([0, 0, 0]);

      await world.put("a/large", "x".repeat(30));
      await store.changeFolderQuota("photos", "a/", () => ({ bytes: 5 }));
      expect(await paths.unlink("a/large", [(await paths.ref("a/large")).inode])).toHaveProperty("kept");
    }));
});

describe("the options of a call", () => {
  it("inode/authorized-first: authorize the current key, before an error reveals a name", () =>
    inWorld(async (_, paths) => {
      await paths.mkdir("secret");
      await paths.create("secret/old");
      const [file, parent] = [await paths.create("f"), await paths.ref("secret")];
      await paths.rename("f", "secret/f");
      const { kept = file } = await paths.unlink("secret/old", [(await paths.ref("secret/old")).inode]);
      paths.options = {
        authorize: (key) => {
          if (key.startsWith("secret/")) throw new AlthingError("ACCESS_DENIED", "Cannot: denied");
          return Promise.resolve([]);
        },
      };
      const calls = [
        paths.read(file),
        paths.read(kept),
        paths.write(file, [0, "x".repeat(20)]),
        paths.call("lookup", { parent, name: "missing" }),
        paths.call("create", { parent, name: "f", type: "file" }),
        paths.call("readdir", { directory: parent, limit: 1 }),
        paths.call("link", { file, ...(await paths.entry("public")) }),
        paths.call("rename", { from: await paths.entry("secret"), to: await paths.entry("public") }),
      ];
      expect(new Set(await Promise.all(calls.map(outcomeOf)))).toEqual(new Set(["ACCESS_DENIED"]));
    }));

  it("release the blobs of a write that the guard replays", () =>
    inWorld(async (world, paths) => {
      const file = await paths.create("f");
      const first = await paths.write(file, ["end", "x".repeat(16)]);
      const guard: ChangeGuard = { keys: () => [], run: <R>() => Promise.resolve(first as R) };
      paths.options = { guard };
      expect(await paths.write(file, ["end", "x".repeat(16)])).toEqual(first);
      expect([(await paths.stat(file)).size, world.contents.blobs.size]).toEqual([16, 2]);
    }));
});
