// @slow
import { execFileSync } from "node:child_process";
import { closeSync, mkdtempSync, openSync, readdirSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { type FileHandle, open, stat } from "node:fs/promises";
import { tmpdir } from "node:os";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { DirectoryTarget } from "./directory-target.ts";

test("directory-target/no-second-sync: a failed sync leaves no new entry that a retry would take for durable", async () => {
  const directory = mkdtempSync(path.join(tmpdir(), "althing-target-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const target = new DirectoryTarget(directory);
  await using handle = await open(directory);
  const sync = vi.spyOn(Object.getPrototypeOf(handle) as FileHandle, "sync");
  onTestFinished(() => sync.mockRestore());
  const entriesAfterFailure = async (syncs: number): Promise<unknown> => {
    for (let i = 0; i < syncs; i++) sync.mockResolvedValueOnce();
    sync.mockRejectedValueOnce(new Error("EIO"));
    await expect(target.put("backups/a", Uint8Array.of(1))).rejects.toThrow("EIO");
    return readdirSync(directory, { recursive: true });
  };
  // A put syncs the parent of its folder, its file, and its folder.
  expect([await entriesAfterFailure(0), await entriesAfterFailure(2)]).toEqual([[], ["backups"]]);
  await target.put("backups/a", Uint8Array.of(1));
  expect(await entriesAfterFailure(2)).toEqual(["backups", path.join("backups", "a")]);
});

test("directory-target/bounded-threads: a directory that hangs times out, and other files stay usable", async () => {
  const directory = mkdtempSync(path.join(tmpdir(), "althing-target-"));
  const pipe = path.join(directory, "pipe");
  execFileSync("mkfifo", [pipe]); // opening it blocks until there is a writer
  try {
    const target = new DirectoryTarget(directory, undefined, 20);
    const reads = await Promise.allSettled(Array.from({ length: 64 }, () => target.get("pipe")));
    for (const read of reads) expect(read).toMatchObject({ reason: { code: "TIMEOUT" } });
    expect(await Promise.race([stat(directory), sleep(30_000, "blocked", { ref: false })])).not.toBe("blocked");
  } finally {
    const writer = openSync(pipe, "r+");
    rmSync(directory, { recursive: true });
    closeSync(writer);
  }
  expect(await new DirectoryTarget(directory).get("pipe")).toBeUndefined();
});

test("backup-target/bounded-reads: a huge file is rejected, and a part ends with its file", async () => {
  const directory = mkdtempSync(path.join(tmpdir(), "althing-target-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  for (const name of ["small", "huge"]) writeFileSync(path.join(directory, name), "abc");
  truncateSync(path.join(directory, "huge"), 2 ** 31); // sparse
  const target = new DirectoryTarget(directory);
  await expect(target.get("huge")).rejects.toMatchObject({ code: "DATA_CORRUPT" });
  expect(await target.get("huge", { offset: 2, length: 2 })).toEqual(Uint8Array.of(99, 0));
  expect(await target.get("small", { offset: 2, length: 2 ** 31 })).toEqual(Uint8Array.of(99));
  expect(await target.get("small", { offset: 4, length: 1 })).toEqual(new Uint8Array(0));
});

test("DirectoryTarget.sync() creates nothing, and fails if the directory is gone", async () => {
  const directory = mkdtempSync(path.join(tmpdir(), "althing-target-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const target = new DirectoryTarget(directory);
  await target.put("backups/a", Uint8Array.of(1));
  await target.sync("backups/a");
  await expect(target.sync("data/a")).rejects.toMatchObject({ code: "UNREACHABLE" });
});

test("DirectoryTarget.putIfAbsent() keeps the first file, and leaves no other", async () => {
  const directory = mkdtempSync(path.join(tmpdir(), "althing-target-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const target = new DirectoryTarget(directory);
  for (const byte of [1, 2]) await target.putIfAbsent("a", Uint8Array.of(byte));
  expect([await target.get("a"), readdirSync(directory)]).toEqual([Uint8Array.of(1), ["a"]]);
});
