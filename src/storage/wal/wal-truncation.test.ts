/**
 * Log files that were truncated or removed externally. Acknowledged records that are gone are reported, at this start
 * and at later ones. A cut in unused space does no harm. `wal-crash.test.ts` and `test/sim/wal.test.ts` show that no
 * crash looks like a cut: they expect no damage.
 */
// @slow
import { beforeEach, describe, expect, it } from "vitest";
import { logIndex } from "../../base/ids.ts";
import { Prng } from "../../base/prng.ts";
import { RecordKind } from "../../consensus/contract/record.ts";
import { nodeKernels as kernels } from "../../host/node-kernels.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import { HEADER_BYTES, SECTOR_BYTES } from "./record-header.ts";
import type { CrashDisk } from "./testing/crash-disk.ts";
import { DIRECTORY, GROUP_A, WalWorld } from "./testing/wal-world.ts";
import type { WalRecovery } from "./write-ahead-log.ts";

const { command, vote } = RecordKind;
const SEGMENT_BYTES = 8_192;

let world: WalWorld;
beforeEach(async () => {
  world = new WalWorld(kernels);
  world.segmentBytes = SEGMENT_BYTES;
  await world.open();
});

const path = (number: number): string => `${DIRECTORY}/${String(number).padStart(12, "0")}.wal`;
const entries = (recovery: WalRecovery): number[] =>
  (recovery.groups.get(GROUP_A) ?? []).filter((r) => r.kind === command).map((r) => r.index);
const upTo = (last: number): number[] => Array.from({ length: last }, (_, i) => i + 1);

async function fill(from: number, to: number, bytes = 1_000): Promise<void> {
  for (let index = from; index <= to; index++) await world.write(GROUP_A, world.record(command, index, bytes));
}

/** `ALTHING_LONG=1` tries every length. */
const STEP = process.env["ALTHING_LONG"] === "1" ? 1 : 7;

/** Opens a copy of the log with one file cut to `length`. */
async function cut(disk: CrashDisk, number: number, length: number): Promise<WalRecovery> {
  world.disk = disk.copy();
  world.disk.cut(path(number), length);
  return world.open();
}

/** The damage must still be found after more was written and the process was killed. */
async function staysDamaged(): Promise<void> {
  await fill(101, 108);
  world.disk.crash(new Prng(5));
  let recovery = await world.open();
  expect(recovery.damage.length).toBeGreaterThan(0);
  expect(entries(recovery).slice(-8)).toEqual(upTo(108).slice(-8));
  await world.wal.close();
  recovery = await world.open();
  expect(recovery.damage.length).toBeGreaterThan(0);
}

describe.each(["closed", "in use"])("the last segment of a log that is %s, cut at any byte", (when) => {
  it("is damage if a record is gone, whole or in part, and harmless if none is", async () => {
    await fill(1, 6, 700); // two sectors each; the first also has the head, and still ends in its second sector
    world.wal.append(GROUP_A, [world.record(command, 7, 100), world.record(vote, 0, 9), world.record(command, 8, 300)]);
    await world.wal.flush();
    await settle();
    if (when === "closed") await world.wal.close();
    const disk = world.disk.copy();
    const usedBytes = 6 * 2 * SECTOR_BYTES + recordEnd([100, 9, 300]);
    expect(disk.names()).toEqual([path(1), path(2)]);
    // At the edges of sectors and records each length, elsewhere a sample.
    const edges = [usedBytes, 7 * 2 * SECTOR_BYTES + HEADER_BYTES, SEGMENT_BYTES];
    const isNear = (length: number): boolean =>
      [length % SECTOR_BYTES, ...edges.map((edge) => length - edge)].some((off) => Math.abs(off) < 3);
    const lengths = Array.from({ length: SEGMENT_BYTES }, (_, i) => i).filter((i) => i % STEP === 0 || isNear(i));
    for (const length of lengths) {
      const recovery = await cut(disk, 1, length);
      expect(recovery.tornBytes, `cut to ${length}`).toBe(0);
      const whole = entries(recovery).length === 8;
      expect(whole).toBe(length >= usedBytes);
      // Only if the place of the next header is in the file, it can be seen to be empty.
      const isHarmless = length >= 7 * 2 * SECTOR_BYTES + HEADER_BYTES;
      expect(recovery.damage.length > 0, `cut to ${length}`).toBe(!isHarmless);
      expect(world.wal.isDamaged).toBe(!isHarmless);
      const lost = 9 - entries(recovery).length;
      const told = recovery.damage.reduce((sum, { records }) => sum + records, 0);
      if (!whole) expect(told).toBeGreaterThanOrEqual(lost);
      if (isHarmless) expect(world.disk.content(path(1))).toHaveLength(SEGMENT_BYTES);
      if (length % (331 * STEP) !== 0) continue;
      if (!isHarmless) await staysDamaged();
      else await staysWhole();
    }
  });

  async function staysWhole(): Promise<void> {
    await fill(9, 12);
    world.disk.crash(new Prng(3));
    const recovery = await world.open();
    expect(entries(recovery)).toEqual(upTo(12));
    expect(recovery).toMatchObject({ damage: [], tornBytes: 0 });
  }
});

/** The end of a batch with such bodies, counted from its start. */
const recordEnd = (bodies: readonly number[]): number =>
  bodies.reduce((end, bytes, i) => {
    const padded = Math.ceil((HEADER_BYTES + bytes) / 8) * 8;
    return end + (i === bodies.length - 1 ? HEADER_BYTES + bytes : padded);
  }, 0);

describe("a segment cut short", () => {
  it("names the file, the lengths and the most that can be lost", async () => {
    await fill(1, 2);
    const recovery = await cut(world.disk, 1, 1_600);
    expect(recovery.damage).toEqual([
      {
        segment: "000000000001.wal",
        offset: 1_600,
        why: "the file was truncated from 8192 to 1600 bytes",
        records: Math.ceil((8_192 - 1_536) / HEADER_BYTES),
        record: undefined,
        isAtMost: true,
      },
    ]);
    await fill(2, 4);
    world.disk.crash(new Prng(9));
    expect((await world.open()).damage).toMatchObject([{ why: "records 2 to 94 cannot be read", isAtMost: true }]);
  });

  it("in the middle of the log is damage only if records are missing", async () => {
    await fill(1, 12);
    await world.wal.close();
    const disk = world.disk;
    expect(disk.content(path(2)).length).toBe(SEGMENT_BYTES);
    const last = disk.content(path(1)).findLastIndex((byte) => byte !== 0);
    expect(last).toBeLessThan(SEGMENT_BYTES - 100);
    let recovery = await cut(disk, 1, last + 1);
    expect(entries(recovery)).toEqual(upTo(12));
    expect(recovery.damage).toEqual([]);
    recovery = await cut(disk, 1, last);
    expect(entries(recovery)).toEqual(upTo(12).filter((index) => index !== 5));
    expect(recovery.damage).toMatchObject([{ record: { index: 5 } }]);
    recovery = await cut(disk, 1, 0);
    expect(recovery.damage).toMatchObject([{ records: 5, record: undefined }]);
  });

  it("is harmless if the segment was full, with space only for a note after its records", async () => {
    await fill(1, 15, 300);
    const disk = world.disk.copy();
    for (const length of [7_540, 7_600, 7_680, 7_700, 8_191]) {
      const recovery = await cut(disk, 1, length);
      expect(entries(recovery)).toEqual(upTo(15));
      expect(recovery.damage).toEqual([]);
    }
    expect((await cut(disk, 1, 7_539)).damage.length).toBeGreaterThan(0);
  });

  it("is noticed even if another segment length is configured now", async () => {
    await fill(1, 3);
    const disk = world.disk.copy();
    for (const segmentBytes of [4_096, 8_192, 16_384]) {
      world.segmentBytes = segmentBytes;
      const recovery = await cut(disk, 1, 4_679); // nothing was written after it, but that cannot be known
      expect(recovery).toMatchObject({ damage: [{ record: undefined }], tornBytes: 0 });
      expect((await cut(disk, 1, 4_680)).damage).toEqual([]);
    }
  });

  it("keeps its original length when another one is configured", async () => {
    await fill(1, 2);
    for (const segmentBytes of [16_384, 4_096]) {
      await world.wal.close();
      world.segmentBytes = segmentBytes;
      await world.open();
      await fill(3, 20);
      world.disk.killProcess();
      const recovery = await world.open();
      expect(entries(recovery).at(-1)).toBe(20);
      expect(recovery.damage).toEqual([]);
      expect(world.disk.content(path(1))).toHaveLength(SEGMENT_BYTES);
    }
  });

  it("is noticed in the file of one huge record", async () => {
    await fill(1, 1);
    await world.write(GROUP_A, world.record(command, 2, 30_000));
    const disk = world.disk.copy();
    const length = disk.content(path(2)).length;
    expect(length).toBeGreaterThan(30_000);
    for (const cutTo of [0, 71, 72, 100, 200, 8_192, 29_999, 30_143]) {
      const recovery = await cut(disk, 2, cutTo);
      expect(entries(recovery)).toEqual([1]);
      expect(recovery.damage.length, `cut to ${cutTo}`).toBeGreaterThan(0);
    }
    const recovery = await cut(disk, 2, length - 1);
    expect(entries(recovery)).toEqual([1, 2]);
    expect(recovery.damage).toEqual([]);
  });

  it("is noticed if nothing is left of the first segment, or of the next one", async () => {
    await fill(1, 1);
    expect((await cut(world.disk, 1, 0)).damage).toHaveLength(1);
    world = new WalWorld(kernels);
    await world.open();
    await fill(1, 5);
    await settle();
    const disk = world.disk.copy();
    expect(entries(await cut(disk, 2, 100))).toEqual(upTo(5));
    expect(world.wal.isDamaged).toBe(false); // its first header is known to be missing
    expect((await cut(disk, 2, 71)).damage).toMatchObject([{ segment: "000000000002.wal" }]);
    await staysDamaged();
  });

  it("is kept until everything that may have been lost is trimmed", async () => {
    await fill(1, 2);
    world.disk.cut(path(1), 2_000);
    world.disk.killProcess();
    const recovery = await world.open();
    const lost = recovery.damage.reduce((sum, { records }) => sum + records, 0);
    await fill(2, 6);
    world.wal.trim(GROUP_A, logIndex(6));
    await settle();
    expect(world.wal.isDamaged).toBe(true);
    world.wal.trim(GROUP_A, logIndex(1 + lost));
    await settle();
    expect(world.wal.isDamaged).toBe(false);
  });
});

describe("a file that was removed", () => {
  it("is damage if it was the last one with records, even if a prepared one follows", async () => {
    await fill(1, 8);
    await settle();
    expect(world.disk.names()).toEqual([path(1), path(2), path(3)]);
    await world.wal.close();
    await world.disk.boot().remove(path(2));
    const recovery = await world.open();
    expect(entries(recovery)).toEqual(upTo(5));
    expect(recovery.damage).toMatchObject([{ why: "the file 000000000002.wal is missing", record: undefined }]);
    await staysDamaged();
  });
});
