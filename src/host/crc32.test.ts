import { crc32 as native } from "node:zlib";
import { expect, it } from "vitest";
import { Prng } from "../base/prng.ts";
import { crc32 } from "./crc32.ts";

it("crc32() equals zlib's around every threshold, at any alignment and with any seed", () => {
  const prng = new Prng(32);
  const bytes = new Uint8Array(Uint32Array.from({ length: 60_000 }, () => prng.below(2 ** 32)).buffer);
  const wrong: number[] = [];
  // Longer inputs first, so that the shorter ones find their leftovers in the kernel's memory.
  for (const around of [224 * 1024, 128 * 1024, 96 * 1024, 64 * 1024, 32 * 1024, 96, 33]) {
    for (let length = around + 33; length >= around - 33; length--) {
      const part = bytes.subarray(prng.below(64)).subarray(0, length);
      const seeds = [0, 0xffff_ffff, prng.below(2 ** 32)];
      if (seeds.some((seed) => crc32(part, seed) !== native(part, seed))) wrong.push(length);
    }
  }
  expect(wrong).toEqual([]);
});
