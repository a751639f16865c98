import { expect, test } from "vitest";
import { noopObserver } from "../../ports/observer.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { FreeSpaceMonitor } from "./free-space-monitor.ts";

test("take() leaves a margin above the reserve, so that the log has space when others have none", async () => {
  const disk = { freeBytes: () => Promise.resolve(200) };
  const monitor = new FreeSpaceMonitor({ disk, clock: new ManualClock(), observer: noopObserver }, 100);
  await monitor.check();
  expect([monitor.tryReserve(51), monitor.tryReserve(50), monitor.tryReserve(1)]).toEqual([false, true, false]);
  expect(monitor.hasSpaceFor(50, 0)).toBe(true);
});

test("space is needed for half a minute after a rejection", async () => {
  const clock = new ManualClock();
  const disk = { freeBytes: () => Promise.resolve(200) };
  const monitor = new FreeSpaceMonitor({ disk, clock, observer: noopObserver }, 100);
  expect(monitor.isSpaceNeeded).toBe(false);
  monitor.noteRejection();
  await clock.advance(29_000);
  expect(monitor.isSpaceNeeded).toBe(true);
  await clock.advance(1_000);
  expect(monitor.isSpaceNeeded).toBe(false);
});
