/** The checks of `althing doctor` on a disk that fails. */
import { mkdtemp, open, readdir, rm } from "node:fs/promises";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { getSystemErrorName } from "node:util";
import { expect, onTestFinished, test, vi } from "vitest";
import { checkSync } from "./checks.ts";

test.for([
  ["datasync", "EIO"],
  ["datasync", "EDQUOT"],
  ["write", "ENOSPC"],
  ["write", "EROFS"],
] as const)("the sync check fails if %s fails with %s", async ([call, name]) => {
  const directory = await mkdtemp(join(tmpdir(), "althing-doctor-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  await using handle = await open(import.meta.filename);
  const errno = -constants.errno[name];
  const error = Object.assign(new Error(name), { errno, code: getSystemErrorName(errno) });
  using _ = vi.spyOn(Object.getPrototypeOf(handle) as typeof handle, call).mockRejectedValue(error);
  expect(await checkSync(directory)).toMatchObject({ result: "fail", text: expect.stringContaining(name) });
  expect(await readdir(directory)).toEqual([]);
});
