/** object-lock/write-once through the POSIX calls. */
import { expect, test } from "vitest";
import type { BucketLock } from "../objects/retention.ts";
import { outcomeOf } from "../testing/inode-paths.ts";
import { type InodeWorld, inWorld } from "../testing/inode-world.ts";

const PATH = "dir/猫";
const TEXT = "longer than one blob";

const enable = ({ store }: InodeWorld, objectLock: BucketLock): Promise<void> =>
  store.changeBucket("photos", (settings) => ({ ...settings, versioning: "enabled", objectLock }));

test("a locked version keeps its bytes and attributes, whatever is done to its file", () =>
  inWorld(async (world, paths) => {
    const { store } = world;
    const name = world.nameOf(PATH);
    await enable(world, {});
    await paths.mkdir("dir");
    const file = await paths.create(PATH, { mode: 0o644 });
    await paths.write(file, [0, TEXT]); // a draft, which the next write would replace
    const { versionId } = await store.setLock(name, { legalHold: true });
    for (const change of [{ mode: 0 }, { uid: 7 }, { gid: 7 }, { modified: [5, 0] as const }]) {
      expect(await outcomeOf(paths.call("setattr", { file, ...change }))).toBe("EPERM");
    }
    expect(await outcomeOf(paths.call("setxattr", { file, name: "user.a", value: "YQ==" }))).toBe("EPERM");
    expect(await outcomeOf(paths.rename("dir", "other"))).toBe("EXDEV"); // `mv` then copies

    // These add versions and delete markers.
    await paths.link(PATH, "link");
    await paths.write("link", [0, "L"]);
    expect(await paths.read(PATH)).toBe(`L${TEXT.slice(1)}`);
    await paths.truncate(PATH, 3);
    await paths.create("new");
    await paths.rename("new", PATH);
    await paths.unlink(PATH);
    await paths.rmdir("dir");
    await world.quiet();
    expect(world.textOf(await store.get(name, { versionId }))).toBe(TEXT);
    expect(await outcomeOf(store.delete(name, { versionId }))).toBe("EPERM");
  }));

test("with a default retention every write is a locked version, and a deleted open file is still released", () =>
  inWorld(async (world, paths) => {
    await enable(world, {});
    const early = await paths.create("early");
    await enable(world, { defaultRetention: { mode: "compliance", count: 1, unit: "days" } });
    await paths.write(early, [0, "x"]); // replaces the draft
    expect((await world.store.get(world.nameOf("early"))).info.lock?.retention?.mode).toBe("compliance");

    await paths.mkdir("dir");
    const file = await paths.create(PATH);
    await paths.truncate(file, 0); // O_TRUNC
    for (const text of ["a", "b"]) await paths.write(file, ["end", text]);
    const { kept = file } = await paths.unlink(PATH, [file.inode]);
    await paths.write(kept, ["end", "c"]);
    expect(await paths.read(kept)).toBe("abc");
    await world.inodes.releaseKept("photos", "s1");
    expect(await outcomeOf(paths.read(kept))).toBe("ESTALE");
    const { versions } = await world.store.listVersions({ bucket: "photos", prefix: PATH, limit: 9 });
    const locked = versions.filter(({ lock }) => lock?.retention !== undefined);
    expect(locked.map(({ byteCount }) => byteCount)).toEqual([2, 1, 0, 0]);
  }));
