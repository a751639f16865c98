/** For tests that delete runs without a worker. */
import { storedTime } from "../admission/due-list.ts";
import { RETENTION_MS } from "../engine/engine-options.ts";
import type { Purge } from "../journal.ts";

/**
 * Selects the runs with the default retention or a shorter one that ended before this time, even if they are awaited.
 */
export function endedBefore(endedMs: number): Purge {
  const nowMs = storedTime(endedMs + RETENTION_MS);
  return { nowMs, endedMs: storedTime(endedMs), recheckMs: nowMs, keepsUntil: () => Promise.resolve(undefined) };
}
