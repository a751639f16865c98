import { expect, test } from "vitest";
import { LoneSyncs } from "./lone-syncs.ts";

/** Runs syncs with these durations, and returns how many of them blocked. */
function blockedOf(tookMs: readonly number[], { idleShare = 1, gapMs = 0.1 } = {}): number {
  const lone = new LoneSyncs();
  let [nowMs, blocked] = [0, 0];
  for (const ms of tookMs) {
    if (lone.mayBlock(nowMs)) {
      blocked++;
      lone.blocked(nowMs, nowMs + ms);
    } else lone.pooled(nowMs, nowMs + ms, idleShare * ms);
    nowMs += ms + gapMs;
  }
  return blocked;
}

const times = (count: number, ms: number): number[] => Array.from({ length: count }, () => ms);

test("lone-syncs/only-when-idle: most syncs of a lone client block, and some check for other work", () => {
  expect(blockedOf(times(5 + 2 * 65, 0.2))).toBe(2 * 64);
});

test("lone-syncs/only-when-idle: none blocks with other work, on a slow disk, or after a pause", () => {
  expect(blockedOf(times(100, 0.2), { idleShare: 0.3 })).toBe(0);
  expect(blockedOf(times(100, 3))).toBe(0);
  expect(blockedOf(times(100, 0.2), { gapMs: 10 })).toBe(0);
  expect(blockedOf([...times(5, 0.2), ...times(100, 50)])).toBe(1);
});
