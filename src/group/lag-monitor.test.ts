import { expect, test } from "vitest";
import { FakeObserver } from "../sim/testing/fake-ports.ts";
import { PausableClock } from "../sim/testing/pausable-clock.ts";
import { LagMonitor } from "./lag-monitor.ts";

function monitor(): { clock: PausableClock; lag: LagMonitor; logged: () => readonly string[] } {
  const clock = new PausableClock();
  const observer = new FakeObserver();
  return {
    clock,
    lag: new LagMonitor({ clock, observer }, 500),
    logged: () => observer.events.map(({ type }) => type),
  };
}

test("one pause extends no timeout, and repeated ones do until they are over (lag/repeated-pauses-extend)", async () => {
  const { clock, lag, logged } = monitor();
  clock.pause(5_000);
  await clock.advance(1_000);
  expect([lag.extensionMs, logged()]).toEqual([0, []]);
  for (let i = 0; i < 200; i++) {
    clock.pause(300);
    await clock.advance(100);
  }
  expect([lag.extensionMs, logged()]).toEqual([1_200, ["cpu-starved"]]);
  await clock.advance(31_000);
  expect([lag.extensionMs, logged()]).toEqual([0, ["cpu-starved", "cpu-recovered"]]);
  lag.close();
  expect(clock.timerCount).toBe(0);
});

test("long pauses extend timeouts by at most eight election timeouts (lag/bounded-extension)", async () => {
  const { clock, lag } = monitor();
  for (let i = 0; i < 3; i++) {
    clock.pause(10_000);
    await clock.advance(100);
  }
  expect(lag.extensionMs).toBe(4_000);
});

test("pausedWithin() counts the part of each pause that lies in the span", async () => {
  const { clock, lag } = monitor();
  clock.pause(1_000);
  await clock.advance(300); // the probe runs after the first 100 ms
  expect([200, 700, 5_000].map((ms) => lag.pausedWithin(ms))).toEqual([0, 500, 1_000]);
  clock.pause(2_100); // the next probe has not run yet
  expect(lag.pausedWithin(2_100)).toBe(2_000);
});
