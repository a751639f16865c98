/**
 * What a run needs from its worker to start, await and cancel child runs.
 *
 * saga-child/expired. Release 0.1.0 deletes children and jobs that are still awaited (saga-retention/awaited), together
 *     with the records that make their transactions exactly-once. So a run that misses one after the retention is
 *     parked, and starts it again only when resumed.
 */
import type { Entry } from "../entry.ts";
import type { AnySaga } from "../saga.ts";
import type { CallOutcome } from "./outcome.ts";

export interface ChildId {
  readonly id: string;
  readonly parent: string;
  /** The instance and the depth of its parent. */
  readonly instance: string;
  readonly depth?: number | undefined;
}

export interface ChildRuns {
  /** Runs another saga under this id, or waits for it if it is already running. `sinceMs` is from `childTimesOf`. */
  child(id: ChildId, saga: AnySaga, input: unknown, signal: AbortSignal, sinceMs?: number): Promise<unknown>;
  /** The locks that a completed run has acquired, with those of its children (saga-lock/recorded). */
  locksOf(id: string): Promise<readonly string[]>;
  /** Whether that run exists, and has neither ended nor been parked. */
  isPending(id: string): Promise<boolean>;
  /** Cancels that run and waits for its end. Undefined: there is none, or `isNeeded` has become false. */
  withdraw(id: string, isNeeded: () => boolean): Promise<CallOutcome | undefined>;
}

/** Part of the note of a run that is parked by saga-child/expired. */
export const EXPIRED_CHILD = "it may have ended and been deleted";
/** A run is parked once for all its missing children and jobs (`childTimesOf`). */
export const EXPIRED_NEXT: string =
  "resume this run to execute every missing child and job again, including their transactions, " +
  "or cancel it, and their compensations receive no output; after the pivot, cancelling also resumes it";

/** For each child or job step, the time of its start, or of the last parking by saga-child/expired if that is later. */
export function childTimesOf(entries: readonly (Entry & { readonly atMs?: number })[]): Map<string, number> {
  const toldMs = entries.findLast((entry) => entry.type === "parked" && entry.reason.includes(EXPIRED_CHILD))?.atMs;
  const times = new Map<string, number>();
  for (const entry of entries) {
    if (entry.type !== "step" || entry.child !== true || entry.atMs === undefined) continue;
    times.set(entry.path, Math.max(entry.atMs, toldMs ?? entry.atMs));
  }
  return times;
}
