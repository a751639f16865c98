/** The ids and the times of new runs and messages, for engines and for the nodes that start runs for their clients. */
import { hexOf } from "../base/bytes.ts";
import type { Clock } from "../ports/clock.ts";
import type { Random } from "../ports/random.ts";

const APART_MS = 2 ** -10;

/** Ids start with the time: adjacent rows are read and written faster, and listings start with the oldest run. */
export const newRunId = (random: Random, nowMs: number): string =>
  Math.floor(nowMs).toString(16).padStart(11, "0") + hexOf(random.bytes(8));

/** Returns a strictly increasing wall clock. Queues and inboxes are ordered by time, which has only milliseconds. */
export function increasingClock(clock: Pick<Clock, "wallMs">): () => number {
  let lastMs = 0;
  return () => (lastMs = Math.max(clock.wallMs(), lastMs + APART_MS));
}
