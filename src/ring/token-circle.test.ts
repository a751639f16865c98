/** The search against a simple one: the first token at or after the hash, else the very first token. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { TokenCircle } from "./token-circle.ts";

const u32 = fc.oneof(
  fc.integer({ min: 0, max: 2 ** 32 - 1 }),
  fc.integer({ min: 0, max: 20 }),
  fc.constant(2 ** 32 - 1),
);

describe("TokenCircle", () => {
  it("finds the same owner as a search through all tokens, at every token, next to it, and elsewhere", async () => {
    await fc.assert(
      fc.property(
        fc.array(u32, { minLength: 1, maxLength: 60, size: "max" }),
        fc.array(u32, { maxLength: 20 }),
        (tokens, hashes) => {
          const list = tokens.map((token, owner) => ({ token, owner }));
          const sorted = list.toSorted((a, b) => a.token - b.token);
          const circle = TokenCircle.of(list);
          for (const hash of [...hashes, ...tokens, ...tokens.map((token) => (token + 1) % 2 ** 32)]) {
            const at = Math.max(
              0,
              sorted.findIndex(({ token }) => token >= hash),
            );
            expect(circle.ownerOf(hash)).toBe(sorted[at]?.owner);
            const walked: number[] = [];
            circle.walk(hash, (owner) => walked.push(owner) === sorted.length + 1);
            expect(walked).toEqual([...sorted.slice(at), ...sorted.slice(0, at)].map(({ owner }) => owner));
          }
        },
      ),
      { seed: 1, numRuns: 30 },
    );
  });
});
