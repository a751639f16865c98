/**
 * Copies of side files that are in the cluster. Whole jobs with such files: `run-job.test.ts` and
 * `test/e2e/jobs/jobs-cluster.test.ts`.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import type { JobStorage } from "../mapreduce/job-storage.ts";
import { SideFiles } from "./side-files.ts";
import { TaskDisk } from "./task-disk.ts";

const directory = mkdtempSync(join(tmpdir(), "althing-side-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

test("task-disk/reserve a side file leaves the reserve on the disk, and shows that its task continues", async () => {
  const read = async function* (): AsyncGenerator<Uint8Array> {
    yield await Promise.resolve(utf8("ab"));
    yield utf8("c");
  };
  const storage = { read } as unknown as JobStorage; // nothing else is used
  const shared = join(directory, "shared");
  const sides = new SideFiles({ at: () => Promise.resolve(storage) }, shared);
  const files = { list: { type: "cluster", file: { path: "lists/a", size: 3, version: "1" } } } as const;
  let heartbeats = 0;
  const copy = {
    heartbeat: () => {
      heartbeats++;
    },
  };
  const full = new TaskDisk(directory, Number.MAX_SAFE_INTEGER);
  await expect(sides.pathsOf(files, { ...copy, disk: full })).rejects.toMatchObject({ code: "DISK_FULL" });
  expect(readdirSync(shared)).toEqual([]);
  const { list = "" } = await sides.pathsOf(files, { ...copy, disk: new TaskDisk(directory, 1) });
  expect(readFileSync(list, "utf8")).toBe("abc");
  expect(heartbeats).toBe(2);
});

test("side-files/same-bytes: a local side file is checked for every task", async () => {
  const file = { path: "/lists/a", size: 3, version: "1" };
  const now = { ...file };
  const storage = { list: () => Promise.resolve([now]) } as unknown as JobStorage; // nothing else is used
  const sides = new SideFiles({ at: () => Promise.resolve(storage) }, directory);
  const copy = { disk: new TaskDisk(directory, 1), heartbeat: undefined };
  expect(await sides.pathsOf({ list: { type: "local", file } }, copy)).toEqual({ list: file.path });
  now.version = "2";
  await expect(sides.pathsOf({ list: { type: "local", file } }, copy)).rejects.toThrow("changed");
});
