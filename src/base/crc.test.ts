import { crc32 as zlibCrc32 } from "node:zlib";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  CRC32_POLYNOMIAL,
  CRC32C_POLYNOMIAL,
  CrcCombiner,
  type CrcName,
  crc32Of,
  crc32With,
  crc64nvme,
} from "./crc.ts";
import { Prng } from "./prng.ts";

const check = new TextEncoder().encode("123456789");
const crc32 = crc32With(CRC32_POLYNOMIAL);
const crc32c = crc32With(CRC32C_POLYNOMIAL);

const sums: { readonly [Name in CrcName]: (bytes: Uint8Array, seed?: bigint) => bigint } = {
  crc32: (bytes, seed = 0n) => BigInt(crc32(bytes, Number(seed))),
  crc32c: (bytes, seed = 0n) => BigInt(crc32c(bytes, Number(seed))),
  crc64nvme,
};

/** One bit after the other, as the definition says. */
function slowCrc64(bytes: Uint8Array): bigint {
  let crc = 0xffff_ffff_ffff_ffffn;
  for (const byte of bytes) {
    crc ^= BigInt(byte);
    for (let bit = 0; bit < 8; bit++) crc = (crc & 1n) !== 0n ? (crc >> 1n) ^ 0x9a6c9329ac4bc9b5n : crc >> 1n;
  }
  return crc ^ 0xffff_ffff_ffff_ffffn;
}

describe("CRCs", () => {
  it("give the check values of the catalogue", () => {
    expect(crc32(check)).toBe(0xcbf43926);
    expect(crc32c(check)).toBe(0xe3069283);
    expect(crc64nvme(check)).toBe(0xae8b14860a799888n);
  });

  it("equal zlib's and the definition for any bytes", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 100 }), fc.nat(0xffff_ffff), (bytes, seed) => {
        expect(crc32(bytes, seed)).toBe(zlibCrc32(bytes, seed));
        expect(crc64nvme(bytes)).toBe(slowCrc64(bytes));
      }),
    );
  });
});

describe.each(["crc32", "crc32c", "crc64nvme"] as const)("%s of parts", (name) => {
  it("is that of the whole, continued or joined", async () => {
    await fc.assert(
      fc.property(fc.array(fc.uint8Array({ maxLength: 70 }), { maxLength: 5 }), (parts) => {
        const joiner = new CrcCombiner(name);
        let continued = 0n;
        for (const part of parts) {
          joiner.add(sums[name](part), part.length);
          continued = sums[name](part, continued);
        }
        const whole = sums[name](Uint8Array.from(parts.flatMap((part) => [...part])));
        expect([joiner.crc, continued]).toEqual([whole, whole]);
      }),
    );
  });
});

it("crc32Of() equals the native CRC-32 for every position and seed", () => {
  const prng = new Prng(17);
  const bytes = Uint8Array.from({ length: 700 }, () => prng.below(256));
  expect(crc32Of(new TextEncoder().encode("123456789"), 0, 9, 0)).toBe(0xcbf43926);
  for (let length = 0; length <= 300; length++) {
    const from = prng.below(bytes.length - length + 1);
    const seed = prng.below(0x1_0000_0000);
    expect(crc32Of(bytes, from, from + length, seed)).toBe(zlibCrc32(bytes.subarray(from, from + length), seed));
  }
  for (let from = 0; from < 16; from++) {
    expect(crc32Of(bytes, from, from + 68, 7)).toBe(zlibCrc32(bytes.subarray(from, from + 68), 7));
  }
});
