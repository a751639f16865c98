/** The judgement of a soak run. */
import { expect, test } from "vitest";
import { growthOf } from "../lib/soak.ts";

const MIB = 2 ** 20;

test.each([
  ["a plateau after a warm-up", (minute: number) => Math.min(100 + 10 * minute, 500), true],
  ["a sawtooth", (minute: number) => 200 + 10 * (minute % 15), true],
  ["a leak of 1 MiB a minute", (minute: number) => 150 + minute, false],
])("growthOf() judges %s", (_, mibAt, isFlat) => {
  const samples = Array.from({ length: 120 }, (_, i) => ({ atMs: (i + 1) * 60_000, bytes: mibAt(i) * MIB }));
  expect(growthOf(samples).isFlat).toBe(isFlat);
});
