/**
 * Ends a cancelled run that has no owner and no entries (saga-journal/cancel-unstarted). Nothing of it can have
 * happened (saga/write-ahead), so it has nothing to compensate, and no locks or children.
 * Leaves  to each journal the check for an owner and for entries, which must still hold when the end commits.
 */
import { leavingWrites, toBeUndone } from "../engine/queue-slots.ts";
import { type Entry, encodeEntry, joinEntries } from "../entry.ts";
import type { Failure } from "../failure.ts";
import type { RunHeader, RunState } from "../journal.ts";
import type { SharedRows } from "../shared-rows.ts";
import { corruptState } from "./journal-rules.ts";

export interface UnstartedEnd {
  readonly state: RunState;
  /** The whole history, as a worker would have written it. */
  readonly entries: string;
  readonly endedMs: number;
}

/** Whether a run that has not ended may have no entries. An evicted run has some. */
export const mayBeUnstarted = ({ owner, wakeMs, note }: RunState): boolean =>
  owner === "" && wakeMs === undefined && note !== corruptState.note;

/** Takes the run out of its delay, key and queue, and wakes its parent. The caller stores the result with the rows. */
export async function endUnstarted(
  rows: SharedRows,
  run: RunHeader & Pick<RunState, "status">,
  reason: string,
  nowMs: number,
): Promise<UnstartedEnd> {
  const failure: Failure = { type: "abort", message: reason };
  const entries: readonly Entry[] = [{ type: "unwinding", failure }, { type: "ended" }];
  await toBeUndone(run.id)(rows, run.status, run);
  // The entries of the due lists are due immediately, also if the canceller's clock is ahead.
  for (const { key, value } of leavingWrites(run, "aborted", entries.length, 0)) {
    if (value === undefined) rows.delete(key);
    else rows.put(key, value);
  }
  const endedMs = Math.floor(nowMs);
  return {
    state: { status: "aborted", data: JSON.stringify(failure), note: reason, owner: "" },
    entries: joinEntries(entries.map((entry) => encodeEntry(entry, endedMs))),
    endedMs,
  };
}
