import * as fc from "fast-check";
import { expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import type { Cipher } from "../ports/kernels.ts";
import { simKernels } from "./sim-kernels.ts";

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");

test.each([
  ["simKernels", simKernels],
  ["nodeKernels", nodeKernels],
])("%s.encrypt() gives the result of RFC 8439, section 2.8.2", (_, kernels) => {
  const cipher: Cipher = {
    key: Uint8Array.from({ length: 32 }, (__, i) => 0x80 + i),
    nonce: new Uint8Array(Buffer.from("070000004041424344454647", "hex")),
    context: new Uint8Array(Buffer.from("50515253c0c1c2c3c4c5c6c7", "hex")),
  };
  const text =
    "Ladies and Gentlemen of the class of '99: If I could offer you only one tip for the future, sunscreen would be it.";
  const sealed = hex(kernels.encrypt(cipher, utf8(text)));
  expect(sealed.slice(0, 32)).toBe("d31a8d34648e60db7b86afbc53ef7ec2");
  expect(sealed.slice(-32)).toBe("1ae10b594f09e26a7e902ecbd0600691");
});

test("both hosts encrypt alike, and reject a ciphertext with one flipped bit", async () => {
  const bytes = (length: number): fc.Arbitrary<Uint8Array> => fc.uint8Array({ minLength: length, maxLength: length });
  const cipher = fc.record({ key: bytes(32), nonce: bytes(12), context: fc.uint8Array({ maxLength: 40 }) });
  await fc.assert(
    fc.property(cipher, fc.uint8Array({ maxLength: 200 }), fc.nat(), (secret, plain, at) => {
      const sealed = nodeKernels.encrypt(secret, plain);
      expect(hex(simKernels.encrypt(secret, plain))).toBe(hex(sealed));
      const changed = sealed.slice();
      const bit = at % (8 * sealed.length);
      changed[bit >> 3] = (changed[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      for (const kernels of [simKernels, nodeKernels]) {
        expect(hex(kernels.decrypt(secret, sealed) ?? new Uint8Array(1))).toBe(hex(plain));
        expect(kernels.decrypt(secret, changed)).toBeUndefined();
        expect(kernels.decrypt(secret, sealed.subarray(0, 15))).toBeUndefined();
      }
    }),
    { numRuns: 50 },
  );
});

test.each([
  ["nodeKernels", nodeKernels],
  ["simKernels", simKernels],
])("%s.aes256Ctr() gives the result of NIST SP 800-38A, F.5.5, wherever the input is cut", (_, kernels) => {
  const key = Buffer.from("603deb1015ca71be2b73aef0857d77811f352c073b6108d72d9810a30914dff4", "hex");
  const plain = Buffer.from("6bc1bee22e409f96e93d7e117393172aae2d8a571e03ac9c9eb76fac45af8e51", "hex");
  for (let cut = 0; cut <= plain.length; cut++) {
    const next = kernels.aes256Ctr(
      key,
      Uint8Array.from({ length: 16 }, (_, i) => 0xf0 + i),
    );
    expect(hex(next(plain.subarray(0, cut))) + hex(next(plain.subarray(cut)))).toBe(
      "601ec313775789a5b7a7f504bbf3d228f443e3ca4d62b59aca84e990cacaf5c5",
    );
  }
});

test("aes256Gcm() is the same on both hosts, and rejects one flipped bit", async () => {
  const bytes = (length: number): fc.Arbitrary<Uint8Array> => fc.uint8Array({ minLength: length, maxLength: length });
  await fc.assert(
    fc.property(bytes(32), bytes(12), fc.uint8Array({ maxLength: 200 }), fc.nat(), (key, nonce, plain, at) => {
      const sealed = Buffer.concat(nodeKernels.aes256Gcm(key).seal(nonce, plain));
      expect(hex(Buffer.concat(simKernels.aes256Gcm(key).seal(nonce, plain)))).toBe(hex(sealed));
      const changed = new Uint8Array(sealed);
      const bit = at % (8 * sealed.length);
      changed[bit >> 3] = (changed[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      for (const cipher of [simKernels.aes256Gcm(key), nodeKernels.aes256Gcm(key)]) {
        expect(hex(cipher.open(nonce, sealed) ?? new Uint8Array(1))).toBe(hex(plain));
        expect([cipher.open(nonce, changed), cipher.open(nonce, sealed.subarray(0, 15))]).toEqual([
          undefined,
          undefined,
        ]);
      }
    }),
    { numRuns: 30 },
  );
});
