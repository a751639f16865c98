/**
 * Restores into a staging directory: what a killed restore leaves, and what is never deleted. A real `kill -9`:
 * `test/e2e/cli/cli-backup.test.ts`.
 */
import { promises as files } from "node:fs";
import { mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { StagingDirectory } from "./staging-directory.ts";

describe("StagingFolder", () => {
  let directory = "";
  const at = (...names: readonly string[]): string => path.join(directory, ...names);
  const write = async (...names: readonly string[]): Promise<void> => {
    await mkdir(path.dirname(at(...names)), { recursive: true });
    await writeFile(at(...names), "x");
  };

  beforeEach(async () => {
    directory = await mkdtemp(path.join(os.tmpdir(), "althing-site-"));
  });
  afterEach(async () => {
    await rm(directory, { recursive: true, force: true });
  });

  test("takes the place of its destination, which may be empty, and leaves nothing next to it", async () => {
    await mkdir(at("new"));
    const site = await StagingDirectory.open(at("new"));
    expect(site.clearedLeftovers).toBe(false);
    await write("new.restoring", "node-1", "log");
    await site.finish({ isLocalCluster: false });
    expect(await readdir(directory)).toEqual(["new"]);
    expect(await readdir(at("new"))).toEqual(["node-1"]);
  });

  test("staging/one-restore: one restore at a time; a local cluster cannot start before the restore ends", async () => {
    const site = await StagingDirectory.open(at("new"));
    await expect(StagingDirectory.open(at("new"))).rejects.toMatchObject({
      exit: "conflict",
      message: expect.stringMatching(
        new RegExp(`^Cannot restore into .*/new: process ${process.pid} on .* is restoring`),
      ),
    });
    await site.finish({ isLocalCluster: true });
    expect(await readdir(at("new"))).toEqual(["dev.lock"]);
    const next = await StagingDirectory.open(at("new"));
    await next.abandon();
    expect(await readdir(directory)).toEqual(["new"]);
  });

  test("staging/deletes-only-own-files: what a killed restore left is deleted", async () => {
    await write("new.restoring", "dev.lock.owner");
    await write("new.restoring", "node-1", "wal", "1.wal");
    await write("new.restoring", "node-12", "identity");
    await write("new.restoring", "cluster.json.new");
    await writeFile(at("new.restoring", "dev.lock"), "");
    const site = await StagingDirectory.open(at("new"));
    expect(site.clearedLeftovers).toBe(true);
    expect((await readdir(at("new.restoring"))).toSorted()).toEqual(["dev.lock", "dev.lock.owner"]);
    await site.abandon();
    expect(await readdir(directory)).toEqual([]);
  });

  test.each(["open", "abandon"])("staging/marks-last: an interrupted %s leaves the marks", async (call) => {
    const node = at("new.restoring", "node-1");
    const data = path.join(node, "wal");
    const marks = [at("new.restoring", "dev.lock"), path.join(node, "incomplete")];
    const site = call === "abandon" ? await StagingDirectory.open(at("new")) : undefined;
    await mkdir(data, { recursive: true });
    for (const mark of marks) await writeFile(mark, "");
    // A recursive deletion is interrupted in the data, after it has deleted the small files.
    const remove = files.rm;
    const spy = vi.spyOn(files, "rm").mockImplementation(async (target, options) => {
      if (!data.startsWith(String(target))) return await remove(target, options);
      for (const mark of marks) if (mark.startsWith(String(target))) await remove(mark);
      throw new Error("interrupted");
    });
    syncBuiltinESMExports();
    try {
      await expect(site?.abandon() ?? StagingDirectory.open(at("new"))).rejects.toThrow("interrupted");
    } finally {
      spy.mockRestore();
      syncBuiltinESMExports();
    }
    expect(await readdir(at("new.restoring"))).toContain("dev.lock");
    expect(await readdir(node)).toContain("incomplete");
    await (site ?? (await StagingDirectory.open(at("new")))).abandon();
    expect(await readdir(directory)).toEqual([]);
  });

  test("staging/deletes-only-own-files: a symbolic link is not followed", async () => {
    for (const name of ["dev.lock", "node-1"]) await write("stopped", name);
    await symlink(at("stopped"), at("new.restoring"));
    await expect(StagingDirectory.open(at("new"))).rejects.toMatchObject({ exit: "conflict" });
    expect(await readdir(at("stopped"))).toEqual(["dev.lock", "node-1"]);
  });

  test.each([
    ["a directory that it did not create", ["node-1"]],
    ["something else beside a lock", ["dev.lock", "node-1", "photos"]],
  ])("staging/deletes-only-own-files: %s is rejected and stays as it is", async (_, names) => {
    for (const name of names) await write("new.restoring", name);
    if (names.includes("dev.lock")) await writeFile(at("new.restoring", "dev.lock"), "");
    await expect(StagingDirectory.open(at("new"))).rejects.toMatchObject({
      exit: "conflict",
      next: expect.stringContaining("nothing was deleted"),
    });
    expect((await readdir(at("new.restoring"))).filter((name) => !name.endsWith(".owner"))).toEqual(names);
    expect(await readFile(at("new.restoring", "node-1"), "utf8")).toBe("x");
  });

  test("a file in the way is rejected", async () => {
    await write("new.restoring");
    await expect(StagingDirectory.open(at("new"))).rejects.toMatchObject({ exit: "conflict" });
    expect(await readFile(at("new.restoring"), "utf8")).toBe("x");
  });
});
