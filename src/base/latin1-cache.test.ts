import { expect, it } from "vitest";
import { cachedLatin1 } from "./latin1-cache.ts";

it("cachedLatin1 names the current bytes of a reused buffer, and converts a repeated key once", () => {
  let conversions = 0;
  const convert = (bytes: Uint8Array): string => {
    conversions++;
    return String.fromCharCode(...bytes);
  };
  const key = new Uint8Array(2);
  const wrong: number[] = [];
  // More keys than slots, so that keys of one length collide.
  for (let n = 0; n < 4_096; n++) {
    key.set([n >> 4, n & 15]);
    for (const _ of [1, 2]) if (cachedLatin1(key, convert) !== String.fromCharCode(n >> 4, n & 15)) wrong.push(n);
  }
  expect(wrong).toEqual([]);
  expect(conversions).toBeLessThanOrEqual(4_096);
});
