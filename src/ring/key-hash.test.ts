/** The published test vectors of XXH32, and key-hash/string-equals-utf8. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { hashBytes, hashKey, hashString, mix, rehash } from "./key-hash.ts";

/** The byte sequence of xxHash's own self-test: the upper bytes of the squares of a prime, modulo 2^32. */
function selfTestBytes(length: number): Uint8Array {
  const bytes = new Uint8Array(length);
  let state = 2_654_435_761;
  for (let i = 0; i < length; i++) {
    bytes[i] = state >>> 24;
    state = Math.imul(state, state) >>> 0;
  }
  return bytes;
}

describe("hashBytes()", () => {
  it.each([
    [0, 0, 0x02cc5d05],
    [0, 2_654_435_761, 0x36b78ae7],
    [1, 0, 0xb85cbee5],
    [1, 2_654_435_761, 0xd5845d64],
    [14, 0, 0xe5aa0ab4],
    [14, 2_654_435_761, 0x4481951d],
    [101, 0, 0x1f1aa412],
    [101, 2_654_435_761, 0x498ec8e2],
  ])("of the self-test's first %i bytes under the seed %i is the published number", (length, seed, hash) => {
    expect(hashBytes(selfTestBytes(length), seed)).toBe(hash);
  });
});

describe("hashString()", () => {
  it("of abc is the published number", () => expect(hashString("abc")).toBe(0x32d153ff));
  it("key-hash/string-equals-utf8: a string has the hash of its UTF-8 bytes, for any characters at any place", async () => {
    const seeds = fc.integer({ min: 0, max: 2 ** 32 - 1 });
    const texts = fc.oneof(fc.string({ maxLength: 80 }), fc.string({ unit: "binary", maxLength: 60 }));
    await fc.assert(
      fc.property(texts, seeds, (text, seed) => {
        expect(hashString(text, seed)).toBe(hashBytes(new TextEncoder().encode(text), seed));
      }),
      { seed: 1, numRuns: 200 },
    );
  });
  it.each(Array.from({ length: 40 }, (_, i) => i))(
    "key-hash/string-equals-utf8: handles a non-ASCII character at place %i",
    (place) => {
      for (const odd of ["\u0080", "é", "猫", "🜁", "\ud800"]) {
        const text = `${"a".repeat(place)}${odd}${"b".repeat(39 - place)}`;
        expect(hashString(text)).toBe(hashBytes(new TextEncoder().encode(text)));
      }
    },
  );
  it("is the same for a view into the middle of a buffer", () => {
    const bytes = new TextEncoder().encode("xxsome key of some lengthyy");
    expect(hashKey(bytes.subarray(2, -2))).toBe(hashKey("some key of some length"));
  });
});

describe("mix()", () => {
  it("never maps two numbers to the same one", () => {
    const seen = new Set<number>();
    for (let i = 0; i < 100_000; i++) seen.add(mix(i));
    expect(seen.size).toBe(100_000);
  });
  it("changes about half of the bits for each bit that changes", () => {
    for (let bit = 0; bit < 32; bit++) {
      let changed = 0;
      for (let i = 0; i < 1_000; i++) {
        let difference = (mix(i * 7_919) ^ mix((i * 7_919) ^ (1 << bit))) >>> 0;
        for (; difference !== 0; difference = (difference & (difference - 1)) >>> 0) changed++;
      }
      expect(changed / 1_000).toBeGreaterThan(14);
      expect(changed / 1_000).toBeLessThan(18);
    }
  });
});

describe("rehash()", () => {
  it("gives different numbers for different salts", () => {
    const hashes = Array.from({ length: 1_000 }, (_, salt) => rehash(12_345, salt));
    expect(new Set(hashes).size).toBe(1_000);
  });
});
