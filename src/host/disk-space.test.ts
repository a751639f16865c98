import { statfsSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect, onTestFinished, test, vi } from "vitest";
import { spaceOf } from "./disk-space.ts";

const MIB = 2 ** 20;

test("spaceOf() counts blocks in units of frsize, as the bind mounts of Docker Desktop need", () => {
  const counts = { blocks: 1_024, bavail: 256, bsize: MIB, frsize: 4_096 };
  expect(spaceOf("/data", counts)).toEqual({ capacityBytes: 4 * MIB, freeBytes: MIB });
});

test("spaceOf() finds the unit itself if Node.js omits it and bsize is too large to be one", () => {
  vi.stubEnv("PATH", "/usr/bin:/bin"); // where the system has its `stat`
  onTestFinished(() => void vi.unstubAllEnvs());
  const unit = process.platform === "linux" ? statfsSync(tmpdir()).bsize : MIB;
  expect(spaceOf(tmpdir(), { blocks: 4, bavail: 1, bsize: MIB }).freeBytes).toBe(unit);
  expect(spaceOf(tmpdir(), { blocks: 4, bavail: 1, bsize: 512 }).freeBytes).toBe(512);
});
