import { expect, test } from "vitest";
import { FakeObserver } from "../sim/testing/fake-ports.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { DiskWatchdog, type WatchedDriver } from "./disk-watchdog.ts";

/**
 * Checks at the given times, and says after each whether the disk counts as stalled. `openMs`: the age of the oldest
 * write.
 */
async function run(checks: readonly { readonly afterMs: number; readonly openMs: number }[]): Promise<boolean[]> {
  const clock = new ManualClock();
  let openMs = 0;
  let isStalled = false;
  const driver = {
    settings: {
      group: 1,
      timings: { diskStallMs: 400 },
      wal: { oldestOpenMs: () => openMs, flush: async () => undefined },
    },
    ports: { clock, observer: new FakeObserver() },
    isFlushing: true,
    failed: () => undefined,
    step: (input: { stalled: boolean }) => void (isStalled = input.stalled),
  } as unknown as WatchedDriver; // only what the watchdog uses
  const watchdog = new DiskWatchdog(driver);
  const seen: boolean[] = [];
  for (const check of checks) {
    await clock.advance(check.afterMs);
    openMs = check.openMs;
    watchdog.check();
    seen.push(isStalled);
  }
  return seen;
}

test("a write that stays open for 400 ms is a stalled disk, until it ends", async () => {
  const checks = [50, 150, 250, 350, 450, 0].map((openMs) => ({ afterMs: 100, openMs }));
  expect(await run(checks)).toEqual([false, false, false, false, true, false]);
});

test("a late event loop is no stalled disk", async () => {
  expect(
    await run([
      { afterMs: 100, openMs: 5 },
      { afterMs: 1_300, openMs: 1_305 },
      { afterMs: 100, openMs: 0 },
    ]),
  ).toEqual([false, false, false]);
});

test("a disk that hangs is found although the event loop is late again and again", async () => {
  const checks = [800, 1_600, 2_400].map((openMs) => ({ afterMs: 800, openMs }));
  expect(await run(checks)).toEqual([false, false, true]);
});
