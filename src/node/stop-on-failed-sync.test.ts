import { expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { FakeDisk } from "../sim/testing/fake-ports.ts";
import { readSmallFile, replaceFile } from "./small-files.ts";
import { stopOnFailedSync } from "./stop-on-failed-sync.ts";

test("stopOnFailedSync() reports failed syncs of files and directories, and no other error", async () => {
  const disk = new FakeDisk();
  const failures: string[] = [];
  const watched = stopOnFailedSync(disk, ({ message }) => failures.push(message));
  await replaceFile(watched, "cursor", utf8("1"));
  disk.failsAt = "cursor";
  await expect(readSmallFile(watched, "cursor", 8)).rejects.toMatchObject({ code: "DISK_FAILED" });
  expect(failures).toEqual([]);

  await expect(replaceFile(watched, "cursor", utf8("2"))).rejects.toMatchObject({ code: "DISK_FAILED" });
  disk.syncDirectory = () => Promise.reject(new AlthingError("DISK_FAILED", "Cannot sync the directory"));
  await expect(watched.syncDirectory("")).rejects.toMatchObject({ code: "DISK_FAILED" });
  expect(failures).toEqual([expect.stringContaining("cursor"), "Cannot sync the directory"]);
});
