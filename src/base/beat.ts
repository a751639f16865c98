/** Recurring work that is due at the same time shares one wake-up, which costs an idle node more than the work does. */

/** The interval at which a node with the default timings wakes at rest (`group/pace.ts`). */
const BEAT_MS = 200;

/** The first multiple of `periodMs` after `nowMs`. */
export const nextBeatMs = (nowMs: number, periodMs: number): number => (Math.floor(nowMs / periodMs) + 1) * periodMs;

/** Moves the end of an interval of whole beats to the nearest beat. Any other interval is returned as it is. */
export function alignedDelayMs(nowMs: number, intervalMs: number): number {
  return intervalMs % BEAT_MS === 0 ? nextBeatMs(nowMs + intervalMs - BEAT_MS / 2, BEAT_MS) - nowMs : intervalMs;
}
