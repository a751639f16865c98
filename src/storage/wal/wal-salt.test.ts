/** The salt of the headers: stored values that imitate a header, and a log that is opened with a wrong salt. */
import { crc32 } from "node:zlib";
import { beforeEach, describe, expect, it } from "vitest";
import { logIndex } from "../../base/ids.ts";
import { Prng } from "../../base/prng.ts";
import { RecordKind } from "../../consensus/contract/record.ts";
import { nodeKernels as kernels } from "../../host/node-kernels.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import { HEADER_BYTES, HeaderCodec, SALT_BOUND } from "./record-header.ts";
import { DIRECTORY, GROUP_A, SALT, WalWorld } from "./testing/wal-world.ts";
import type { WalRecovery } from "./write-ahead-log.ts";

const { command } = RecordKind;

let world: WalWorld;
beforeEach(async () => {
  world = new WalWorld(kernels);
  await world.open();
});

const entries = (recovery: WalRecovery): number[] => (recovery.groups.get(GROUP_A) ?? []).map(({ index }) => index);

describe("wal/unforgeable-headers: a stored value that contains a header", () => {
  // The log's own salt is the control: it shows that recovery does search these bytes.
  const salts = [
    { salt: 0, isMisread: false },
    { salt: SALT + 65_521, isMisread: false }, // only the seed differs
    { salt: SALT + 2 ** 32, isMisread: false }, // only the residue differs
    { salt: SALT, isMisread: true },
  ];

  /** Writes entry 1. Its body ends with a note that claims a million durable records. */
  async function writeForged(salt: number, segment: number): Promise<void> {
    const body = new Uint8Array(6_000 + HEADER_BYTES);
    body.set(new HeaderCodec(salt).note({ segment, durable: 1_000_000, batch: 1 }).subarray(0, HEADER_BYTES), 6_000);
    await world.write(GROUP_A, { ...world.record(command, 1, 0), body, bodyCrc: crc32(body) });
  }

  it.each(salts)("with the salt $salt, in a recycled file", async ({ salt, isMisread }) => {
    await writeForged(salt, 4); // the first file is released when the third is prepared
    await world.write(GROUP_A, world.record(command, 2, 5_000));
    await settle();
    world.wal.trim(GROUP_A, logIndex(1));
    await settle();
    expect(world.events).toContainEqual({ type: "wal-segment-released", segment: 1, fate: "reused" });
    await world.wal.close();
    const recovery = await world.open();
    expect(recovery.damage.length > 0).toBe(isMisread);
    expect(entries(recovery)).toEqual([2]);
  });

  it.each(salts)("with the salt $salt, behind a torn header", async ({ salt, isMisread }) => {
    await writeForged(salt, 1);
    world.disk.rot(`${DIRECTORY}/000000000001.wal`, HEADER_BYTES + 33, 1);
    world.disk.crash(new Prng(1));
    const recovery = await world.open();
    expect(recovery.damage.length > 0).toBe(isMisread);
    expect(entries(recovery)).toEqual([]);
  });
});

describe("wal/unreadable-log-kept: with a wrong salt", () => {
  /** Writes entries 1 to 3. The file of the second is longer than a segment, so it cannot pass for a prepared one. */
  beforeEach(async () => {
    for (const [i, bytes] of [100, 20_000, 100].entries())
      await world.write(GROUP_A, world.record(command, i + 1, bytes));
    await world.wal.close();
  });

  it("of another directory, the log does not open", async () => {
    await expect(world.open(SALT + 2 ** 32)).rejects.toMatchObject({ code: "DATA_FOREIGN" });
    expect(entries(await world.open())).toEqual([1, 2, 3]);
  });

  it("that has one corrupt digit, the log does not open", async () => {
    const digits = String(SALT);
    for (let at = 0; at < digits.length; at++) {
      for (let digit = 0; digit < 10; digit++) {
        const salt = Number(`${digits.slice(0, at)}${digit}${digits.slice(at + 1)}`);
        if (salt === SALT || salt >= SALT_BOUND) continue;
        await expect(world.open(salt), `${salt}`).rejects.toMatchObject({ code: "DATA_FOREIGN" });
      }
    }
    expect(entries(await world.open())).toEqual([1, 2, 3]);
  });

  it("that happens to have the same residue, no file is removed", async () => {
    expect(entries(await world.open(SALT + 65_521))).toEqual([]);
    await world.wal.close();
    expect(entries(await world.open())).toEqual([1, 2, 3]);
  });
});
