import { expect, it } from "vitest";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { increasingClock } from "./run-ids.ts";

it("increasingClock() increases while the wall clock stands still or steps back a little", () => {
  const clock = new ManualClock();
  const now = increasingClock(clock);
  const [first, second] = [now(), now()];
  expect(second).toBeGreaterThan(first);
  clock.wallOffsetMs -= 500;
  expect(now()).toBeGreaterThan(second);
});

it("increasingClock() follows a wall clock that was ahead and is corrected", () => {
  const clock = new ManualClock();
  const now = increasingClock(clock);
  now();
  clock.wallOffsetMs -= 3_600_000;
  expect(now()).toBe(clock.wallMs());
  expect(now()).toBeGreaterThan(clock.wallMs());
});
