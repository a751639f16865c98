/**
 * Changes every byte of a small idle log, one at a time. Each change must be harmless or reported; the log must never
 * become shorter silently. Without `ALTHING_LONG=1` it changes every third byte, which hits every field of four bytes.
 */
// @slow
import { describe, expect, it } from "vitest";
import { logIndex } from "../../base/ids.ts";
import { type LogRecord, RecordKind } from "../../consensus/contract/record.ts";
import { nodeKernels as kernels } from "../../host/node-kernels.ts";
import { isLong } from "../../sim/testing/engines.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import type { CrashDisk } from "./testing/crash-disk.ts";
import { GROUP_A, GROUP_B, isSame, WalWorld } from "./testing/wal-world.ts";

const { command, vote, start } = RecordKind;
const STRIDE = isLong ? 1 : 3;

/** An idle log with several segments, one of them reused. */
async function makeLog(): Promise<{
  readonly disk: CrashDisk;
  readonly all: ReadonlyMap<number, readonly LogRecord[]>;
}> {
  const world = new WalWorld(kernels);
  world.segmentBytes = 4_096;
  await world.open();
  await world.write(GROUP_A, world.record(vote, 0, 9, 1), world.record(start, 2, 30, 1));
  for (let index = 3; index <= 8; index++) await world.write(GROUP_A, world.record(command, index, 1_200));
  world.wal.trim(GROUP_A, logIndex(6));
  await settle();
  for (let index = 9; index <= 11; index++) {
    world.wal.append(GROUP_B, [world.record(command, index, 40), world.record(command, index + 100, 0)]);
    await world.write(GROUP_A, world.record(command, index, 300), world.record(vote, 0, 9, index));
  }
  expect(world.wal.stats.recycled).toBeGreaterThan(0);
  await world.wal.close();
  const disk = world.disk.copy();
  world.disk.killProcess();
  const recovery = await world.open();
  expect(recovery.damage).toEqual([]);
  return { disk, all: recovery.groups };
}

describe("a flipped byte in an idle log", () => {
  it("is harmless or reported, and never makes the log shorter silently", async () => {
    const { disk, all } = await makeLog();
    const pristine = disk.names().map((path) => disk.content(path));
    const fates = { harmless: 0, reported: 0 };
    for (const path of disk.names()) {
      const length = disk.content(path).length;
      for (let offset = 0; offset < length; offset += STRIDE) {
        const world = new WalWorld(kernels);
        world.segmentBytes = 4_096;
        world.disk = disk;
        const mask = 1 << (offset % 8);
        disk.rot(path, offset, mask);
        const recovery = await world.open();
        // Recovery changes nothing in an idle log, so the next flip starts from the same bytes.
        disk.rot(path, offset, mask);
        const whole = [...all].every(([group, records]) => hasAll(recovery.groups.get(group as never) ?? [], records));
        if (recovery.damage.length > 0) fates.reported++;
        else if (whole) fates.harmless++;
        else expect.fail(`a flip at ${path}:${offset} went unnoticed`);
        for (const [group, records] of recovery.groups) {
          const known = all.get(group) ?? [];
          if (!records.every((r) => known.some((k) => isSame(k, r))))
            expect.fail(`${path}:${offset} invented a record`);
        }
        if (recovery.tornBytes > 0) expect.fail(`a flip at ${path}:${offset} passed as a torn tail`);
      }
    }
    expect(disk.names().map((path) => disk.content(path))).toEqual(pristine);
    expect(fates.reported).toBeGreaterThan(3_000 / STRIDE);
    expect(fates.harmless).toBeGreaterThan(1_000 / STRIDE);
  }, 600_000);
});

describe("a byte of the last batch that is misread at one start", () => {
  it.each([0, 100, 1_500])("does not hide what is written afterwards, with a last body of %i bytes", async (bytes) => {
    const first = new WalWorld(kernels);
    first.segmentBytes = 4_096;
    await first.open();
    await first.write(GROUP_A, first.record(command, 1, 20));
    await first.write(GROUP_A, first.record(command, 2, 20), first.record(command, 3, bytes));
    first.disk.killProcess();
    const [path = ""] = first.disk.names();
    for (let offset = 512; offset < 1_100; offset += STRIDE) {
      const world = new WalWorld(kernels);
      [world.segmentBytes, world.disk] = [4_096, first.disk.copy()];
      world.disk.rot(path, offset, 0x5a);
      const misread = world.disk.content(path)[offset];
      await world.open();
      const record = world.record(command, 1, 30);
      await world.write(GROUP_B, record);
      world.disk.killProcess();
      if (world.disk.content(path)[offset] === misread && misread !== 0) world.disk.rot(path, offset, 0x5a);
      const { groups, damage } = await world.open();
      expect([damage, hasAll(groups.get(GROUP_B) ?? [], [record])], `byte ${offset}`).toEqual([[], true]);
    }
  });
});

it("recovery does not write back a record that it has misread", async () => {
  const world = new WalWorld(kernels);
  await world.open();
  const record = world.record(command, 1, 400);
  await world.write(GROUP_A, record);
  world.disk.killProcess();
  const [path = ""] = world.disk.names();
  let opened = 0;
  world.disk.before = (operation, file) => {
    if (operation === "open" && file === path && ++opened === 2) world.disk.rot(path, 300, 1);
  };
  await expect(world.open()).rejects.toMatchObject({ code: "DISK_FAILED" });
  world.disk.rot(path, 300, 1);
  expect(hasAll((await world.open()).groups.get(GROUP_A) ?? [], [record])).toBe(true);
});

/**
 * Checks that all entries are there in order, and the newest sticky record of each kind. Older sticky ones may be
 * missing.
 */
function hasAll(found: readonly LogRecord[], wanted: readonly LogRecord[]): boolean {
  const entries = (records: readonly LogRecord[]): readonly LogRecord[] => records.filter((r) => r.kind < 16);
  const newest = (records: readonly LogRecord[], kind: number): LogRecord | undefined =>
    records.findLast((r) => r.kind === kind);
  const a = entries(found);
  const b = entries(wanted);
  return (
    a.length === b.length &&
    b.every((record, i) => isSame(record, a[i] ?? record) && a[i] !== undefined) &&
    [vote, start].every((kind) => {
      const last = newest(wanted, kind);
      const here = newest(found, kind);
      return last === undefined ? here === undefined : here !== undefined && isSame(here, last);
    })
  );
}
