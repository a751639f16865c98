import { expect, test } from "vitest";
import { FakeObserver } from "../sim/testing/fake-ports.ts";
import { PausableClock } from "../sim/testing/pausable-clock.ts";
import { DiskWatchdog, type WatchedDriver } from "./disk-watchdog.ts";
import { LagMonitor } from "./lag-monitor.ts";

/**
 * Checks every 100 ms of running time, and says after each check whether the disk counts as stalled. `pausedMs`: a pause
 * of the process before the check. `openMs`: the age of the oldest write.
 */
async function run(checks: readonly { readonly pausedMs: number; readonly openMs: number }[]): Promise<boolean[]> {
  const ports = { clock: new PausableClock(), observer: new FakeObserver() };
  let openMs = 0;
  let isStalled = false;
  const driver = {
    settings: {
      group: 1,
      timings: { diskStallMs: 400 },
      lag: new LagMonitor(ports, 500),
      wal: { oldestOpenMs: () => openMs, flush: async () => undefined },
    },
    ports,
    isFlushing: true,
    failed: () => undefined,
    step: (input: { stalled: boolean }) => void (isStalled = input.stalled),
  } as unknown as WatchedDriver; // only what the watchdog uses
  const watchdog = new DiskWatchdog(driver);
  const seen: boolean[] = [];
  for (const check of checks) {
    ports.clock.pause(check.pausedMs);
    await ports.clock.advance(100);
    openMs = check.openMs;
    watchdog.check();
    seen.push(isStalled);
  }
  return seen;
}

test("a write that stays open for 400 ms is a stalled disk, until it ends", async () => {
  const checks = [50, 150, 250, 350, 450, 0].map((openMs) => ({ pausedMs: 0, openMs }));
  expect(await run(checks)).toEqual([false, false, false, false, true, false]);
});

test("a late event loop is no stalled disk (disk-watchdog/lag-is-not-latency)", async () => {
  expect(
    await run([
      { pausedMs: 0, openMs: 5 },
      { pausedMs: 1_200, openMs: 1_305 },
      { pausedMs: 0, openMs: 0 },
    ]),
  ).toEqual([false, false, false]);
});

test("writes that each span a pause are no stalled disk, however many follow each other", async () => {
  expect(await run(Array.from({ length: 50 }, () => ({ pausedMs: 700, openMs: 790 })))).not.toContain(true);
});

test("a disk that hangs is found although the event loop is late again and again", async () => {
  const checks = Array.from({ length: 40 }, (_, i) => ({ pausedMs: 700, openMs: 800 * (i + 1) }));
  expect((await run(checks)).indexOf(true)).toBe(32); // 400 ms and the extension of 2,800 ms, of running time
});
