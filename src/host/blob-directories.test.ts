import { existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { blobDirectories, checkBlobDirectories } from "./blob-directories.ts";

test.each([[["/data"]], [["/data/x"]], [["/"]], [["/a", "/a/"]], [["/a/b", "/a"]]])(
  "blob-directories/disjoint: rejects %j beside /data",
  (blobDirs) => expect(() => checkBlobDirectories("/data", blobDirs)).toThrow(/one is inside the other/),
);

test("blob-directories/disjoint, blob-directories/never-created: follows links, and creates nothing", async () => {
  const root = mkdtempSync(join(tmpdir(), "althing-disks-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const names = ["data-2", "link", "missing"].map((name) => join(root, name));
  for (const name of ["data/inner", "data-2"]) mkdirSync(join(root, name), { recursive: true });
  symlinkSync(join(root, "data/inner"), join(root, "link"));
  checkBlobDirectories(join(root, "data"), names);
  const { data, further } = await blobDirectories(join(root, "data"), names);
  expect((await further[0]?.open())?.fileSystem).toBe(data.fileSystem);
  await expect(further[1]?.open()).rejects.toMatchObject({ code: "CONFIG_INVALID" });
  await expect(further[2]?.open()).rejects.toMatchObject({ code: "DISK_FAILED" });
  expect(existsSync(join(root, "missing"))).toBe(false);
});
