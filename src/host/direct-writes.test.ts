/** On a file system without direct writes, the same must hold (direct-io/permanent-fallback). */
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { DiskFile } from "../ports/disk.ts";
import { AlignedBuffers } from "./aligned-memory.ts";
import { DirectWrites } from "./direct-writes.ts";
import { type NodeDisk, openNodeDisk } from "./node-disk.ts";

const MIB = 2 ** 20;
let directory = "";
let disk: NodeDisk;
beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "althing-direct-"));
  disk = await openNodeDisk(directory);
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

async function create(path: string): Promise<DiskFile> {
  const file = await disk.open(path, { create: true });
  if (file === undefined) throw new Error("not created");
  return file;
}

test("direct-io/whole-pages: cold writes of any length and offset are read back, also over bytes in the page cache, and two concurrent ones", async () => {
  const written = ["a", "b"].map(async (name) => {
    const all = randomBytes(13 * MIB);
    const file = await create(name);
    await file.write([new Uint8Array(3 * MIB).fill(1)], 0);
    let at = 0;
    for (const length of [MIB, 512, MIB + 1, 9 * MIB + 77, 2 * MIB - 590]) {
      const bytes = all.subarray(at, at + length);
      await file.write([bytes.subarray(0, 3), bytes.subarray(3, 70_000), bytes.subarray(70_000)], at, { isCold: true });
      at += length;
    }
    await file.sync();
    await file.close();
    return all.equals(readFileSync(join(directory, name)));
  });
  expect(await Promise.all(written)).toEqual([true, true]);
});

test("direct-io/in-place: a record in aligned memory is read back, wherever it begins in the file and in the memory", async () => {
  const file = await create("a");
  const memory = new AlignedBuffers(2 * MIB).take();
  const cases = [0, 512, 65_024, 65_536, 1_000].flatMap((offset) => [0, 64, 65].map((at) => ({ offset, at })));
  for (const { offset, at } of cases) {
    const record = randomBytes(576 + MIB + 70_001);
    const body = memory.subarray(at, at + record.length - 580);
    body.set(record.subarray(576, -4));
    await file.write([record.subarray(0, 576), body, record.subarray(-4)], offset, { isCold: true });
    const stored = readFileSync(join(directory, "a")).subarray(offset, offset + record.length);
    expect(record.equals(stored), `${offset} ${at}`).toBe(true);
  }
  await file.close();
});

test("a cold write goes into its own file, also if another one has its name by now", async () => {
  const file = await create("a");
  await disk.rename("a", "b");
  writeFileSync(join(directory, "a"), "other");
  const bytes = randomBytes(MIB);
  await file.write([bytes], 0, { isCold: true });
  await file.close();
  expect([readFileSync(join(directory, "a"), "utf8"), bytes.equals(readFileSync(join(directory, "b")))]).toEqual([
    "other",
    true,
  ]);
});

test("direct-io/permanent-fallback: if a file cannot be opened for direct writes, the caller is left to write as usual", async () => {
  expect(await new DirectWrites().write(2 ** 30, [new Uint8Array(MIB)], 0, MIB)).toBeUndefined();
});
