import { expect, test } from "vitest";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { HangProbe } from "./hang-probe.ts";

test("hang-probe/busy-is-not-hung: requests share a probe, whose failure counts only without any response", async () => {
  const clock = new ManualClock();
  const timeouts: (() => void)[] = [];
  const probe = new HangProbe(clock, 100, () => new Promise((_, reject) => timeouts.push(() => reject(new Error()))));
  const unanswered = (signal: AbortSignal): Promise<never> =>
    new Promise((_, reject) => signal.addEventListener("abort", () => reject(new Error("aborted"))));
  const failures: unknown[] = [];
  for (let i = 0; i < 3; i++) probe.unlessHung("a", undefined, unanswered).catch((error) => failures.push(error));
  await clock.advance(100);
  expect(timeouts).toHaveLength(1);

  await probe.unlessHung("a", undefined, () => Promise.resolve());
  timeouts[0]?.();
  await clock.advance(150);
  expect({ failures, probes: timeouts.length }).toEqual({ failures: [], probes: 2 });

  await probe.unlessHung("b", undefined, () => Promise.resolve());
  timeouts[1]?.();
  await clock.advance(1);
  expect(failures).toMatchObject(Array.from({ length: 3 }, () => ({ code: "TIMEOUT" })));
});
