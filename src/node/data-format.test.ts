/** Data directories of other formats, on a real disk. */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { openNodeDisk } from "../host/node-disk.ts";
import { fakeRandom } from "../sim/testing/fake-ports.ts";
import {
  checkDataFormat,
  DATA_FORMAT,
  DIRECTORY_FORMAT,
  openDataDirectory,
  openStoppedDirectory,
} from "./data-directory.ts";

const owner = { nodeId: 1, cluster: "althing", consensus: "raft" } as const;

let dir = "";
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "althing-format-"));
});
afterEach(() => rmSync(dir, { recursive: true }));

/** The name, modification time and contents of everything in the directory. */
const contents = (): readonly unknown[] =>
  [".", ...readdirSync(dir, { recursive: true, encoding: "utf8" }).sort()].map((name) => {
    const stats = statSync(join(dir, name));
    return [name, stats.mtimeMs, stats.isFile() ? readFileSync(join(dir, name), "hex") : undefined];
  });

test.each([
  [1, "DATA_OLDER"],
  [2, "DATA_OLDER"],
  [3, "DATA_OLDER"],
  [DIRECTORY_FORMAT + 1, "DATA_NEWER"],
])("data-directory/format-checked-first: format %i fails with %s, and nothing changes", async (format, code) => {
  writeFileSync(join(dir, "identity"), JSON.stringify({ format, ...owner, incarnation: 4, joined: true }));
  writeFileSync(join(dir, "lock.owner"), "process 7 on a host that crashed\n");
  mkdirSync(join(dir, "wal"));
  writeFileSync(join(dir, "wal", "segment"), "records");
  const before = contents();
  const disk = await openNodeDisk(dir);
  const message = expect.stringMatching(
    `format ${format} was written by .* formats ${DATA_FORMAT} and ${DIRECTORY_FORMAT}; nothing was changed`,
  );
  await expect(openDataDirectory({ disk, random: fakeRandom() }, owner)).rejects.toMatchObject({ code, message });
  await expect(openStoppedDirectory(disk)).rejects.toMatchObject({ code, message });
  expect(contents()).toEqual(before);
});

test("checkDataFormat() names the guide for format 2, and not for other formats", () => {
  const page = "docs/guide/data-format-2.md";
  expect(() => checkDataFormat(2)).toThrow(page);
  expect(existsSync(new URL(`../../${page}`, import.meta.url))).toBe(true);
  expect(() => checkDataFormat(3)).toThrow(/export the data with that build, or use an empty directory$/);
});
