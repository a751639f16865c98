/** The ids and the times of new runs and messages, for engines and for the nodes that start runs for their clients. */
import type { Clock } from "../ports/clock.ts";
import type { Random } from "../ports/random.ts";

const APART_MS = 2 ** -10;
const LEAD_MAX_MS = 1_000;

/** Ids start with the time: adjacent rows are read and written faster, and listings start with the oldest run. */
export const newRunId = (random: Random, nowMs: number): string =>
  Math.floor(nowMs).toString(16).padStart(11, "0") + random.bytes(8).toHex();

/**
 * Returns a strictly increasing wall clock. Queues and inboxes are ordered by time, which has only milliseconds. The
 * exception: it follows a wall clock that steps back by more than `LEAD_MAX_MS`, so that a wrong time does not persist.
 */
export function increasingClock(clock: Pick<Clock, "wallMs">): () => number {
  let lastMs = 0;
  return () => {
    const wallMs = clock.wallMs();
    lastMs = lastMs - wallMs > LEAD_MAX_MS ? wallMs : Math.max(wallMs, lastMs + APART_MS);
    return lastMs;
  };
}
