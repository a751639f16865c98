import { crc32 as zlibCrc32 } from "node:zlib";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { nodeKernels } from "../host/node-kernels.ts";
import { crc32, latin1, simKernels } from "./sim-kernels.ts";

describe("crc32()", () => {
  it("gives the check value of the standard", () => {
    expect(crc32(new TextEncoder().encode("123456789"))).toBe(0xcbf43926);
    expect(crc32(new Uint8Array(0))).toBe(0);
  });

  it("equals zlib's for any bytes and any seed", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 100 }), fc.nat(0xffff_ffff), (bytes, seed) => {
        expect(crc32(bytes, seed)).toBe(zlibCrc32(bytes, seed));
      }),
    );
  });

  it("continues a CRC: the parts give the CRC of the whole", async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 64 }), fc.nat(64), (bytes, cut) => {
        expect(crc32(bytes.subarray(cut), crc32(bytes.subarray(0, cut)))).toBe(crc32(bytes));
      }),
    );
  });
});

describe("latin1()", () => {
  it("equals Buffer's result, even for more than one chunk", () => {
    const bytes = Uint8Array.from({ length: 10_000 }, (_, i) => (i * 7) & 0xff);
    expect(latin1(bytes)).toBe(Buffer.from(bytes).toString("latin1"));
  });
});

describe.each(["md5", "sha1", "sha256"] as const)("%s()", (name) => {
  it("equals Node's, for parts of any length", async () => {
    await fc.assert(
      fc.property(fc.array(fc.uint8Array({ maxLength: 130 }), { maxLength: 3 }), (parts) => {
        const [sim, host] = [simKernels[name](), nodeKernels[name]()];
        for (const part of parts) {
          sim.update(part);
          host.update(part);
        }
        expect([...sim.digest()]).toEqual([...host.digest()]);
      }),
    );
  });
});
