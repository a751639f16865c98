import * as fc from "fast-check";
import { expect, test } from "vitest";
import { runToEnd, SliceMeter, type Steps, sortInSlices, unlimited } from "./slices.ts";

test("SliceMeter.spend() is true once the slice is used up, until it is refilled", () => {
  const meter = new SliceMeter(100);
  expect([meter.isTouched, meter.spend(60), meter.isTouched, meter.spend(40), meter.isExhausted]).toEqual([
    false,
    false,
    true,
    true,
    true,
  ]);
  meter.refill();
  expect([meter.isExhausted, meter.isTouched, meter.spend(99)]).toEqual([false, false, false]);
});

test("runToEnd() does all the work in one step", () => {
  const steps = function* (): Steps<number> {
    yield;
    yield;
    return 7;
  };
  expect(runToEnd(steps())).toBe(7);
});

test("sortInSlices() sorts as `sort` does, equal entries in their order, and pauses", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 5_000 }), fc.integer(), (length, seed) => {
      const entries = Array.from({ length }, (_, i) => ({ i, by: Math.imul(i + 1, seed) % 50 }));
      const compare = (a: { by: number }, b: { by: number }): number => a.by - b.by;
      expect(runToEnd(sortInSlices(entries, compare, unlimited))).toEqual(entries.toSorted(compare));
    }),
    { numRuns: 30 },
  );
  const steps = sortInSlices(
    Array.from({ length: 5_000 }, (_, i) => -i),
    (a, b) => a - b,
    new SliceMeter(1),
  );
  let pauses = 0;
  while (steps.next().done !== true) pauses++;
  expect(pauses).toBeGreaterThan(5); // one for each run of 1,024, and more while they are merged
});
