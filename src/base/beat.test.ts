import { expect, test } from "vitest";
import { alignedDelayMs, nextBeatMs } from "./beat.ts";

test("the next beat is always in the future", () => {
  expect([0, 1, 199.5, 200].map((nowMs) => nextBeatMs(nowMs, 200))).toEqual([200, 200, 200, 400]);
});

test("an interval of whole beats ends on the nearest one, so a late timer does not drift", () => {
  expect([0, 3, 99, 100, 199].map((nowMs) => nowMs + alignedDelayMs(nowMs, 1_000))).toEqual([
    1_000, 1_000, 1_000, 1_200, 1_200,
  ]);
});

test("other intervals stay as they are", () => {
  const intervals = [50, 1_050, Number.POSITIVE_INFINITY];
  expect(intervals.map((intervalMs) => alignedDelayMs(3, intervalMs))).toEqual(intervals);
});
