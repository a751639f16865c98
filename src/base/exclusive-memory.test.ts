import { expect, onTestFinished, test } from "vitest";
import { freeIfLarge } from "./exclusive-memory.ts";

test.each([64 * 1024, 1024 * 1024])("freeIfLarge() spares a padded pool of %i bytes, and frees more", (poolSize) => {
  const before = Buffer.poolSize;
  onTestFinished(() => void (Buffer.poolSize = before));
  Buffer.poolSize = poolSize;
  const [pooled, own] = [new Uint8Array(poolSize + 64).subarray(64, 100), new Uint8Array(3 * poolSize)];
  for (const bytes of [pooled, own]) freeIfLarge(bytes);
  expect([pooled.length, own.length]).toEqual([36, 0]);
});
