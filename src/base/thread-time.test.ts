import { describe, expect, it } from "vitest";
import { ThreadTime } from "./thread-time.ts";

/** Runs steps of one account back to back, and returns the share of the time that it was made to wait. */
async function waitingShare(stepMs: number, { isAlone }: { readonly isAlone: boolean }): Promise<number> {
  let [nowMs, waitedMs] = [0, 0];
  const time = new ThreadTime({
    monotonicMs: () => nowMs,
    timer: (delayMs, callback) => {
      nowMs += delayMs;
      waitedMs += delayMs;
      queueMicrotask(callback);
    },
  });
  for (let step = 0; step < 2_000; step++) {
    if (!isAlone) time.record("light", 0);
    expect(time.turn("light")).toBeUndefined();
    await time.turn("heavy");
    time.run("heavy", () => (nowMs += stepMs));
  }
  return waitedMs / nowMs;
}

describe("thread-time/pauses", () => {
  it.each([
    { stepMs: 5, isAlone: true, share: 0 },
    { stepMs: 5, isAlone: false, share: 0.11 },
    { stepMs: 200, isAlone: true, share: 0.11 },
    { stepMs: 200, isAlone: false, share: 0.52 },
  ])("steps of $stepMs ms, alone: $isAlone, wait for $share of the time", async ({ stepMs, isAlone, share }) => {
    expect(await waitingShare(stepMs, { isAlone })).toBeCloseTo(share, 2);
  });
});
