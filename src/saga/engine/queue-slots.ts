/**
 * The slots of runs in queues, stored in shared rows.
 * Leaves  which run is admitted, and when, to `queues.ts`.
 *
 *     queue/<name>/waiter/<number> waits, or waits again     `shared-rows.ts`
 *     active/<name>/<run>          holds a slot. The value is different each time
 *     queued/<run>                 the name of its queue, until it has ended
 *
 * A suspended run loses its slot when a process notices the suspension, and a resumed run needs a slot. The two can
 * race, so each slot has a distinct value:
 *
 *     process 1    reads: run 7 is paused, its slot has the value a
 *     operator     resumes run 7, which still holds the slot: the value is now b
 *     process 1    tries to release slot a, finds b, and leaves it
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { Journal, Resumption } from "../journal.ts";
import { begun, notParkedError, queuedIn } from "../journals/journal-rules.ts";
import { NAME_MAX } from "../saga.ts";
import { dequeue, enqueue, enqueueFirst, type SharedRows } from "../shared-rows.ts";
import { isId } from "../stored-data.ts";

export const waitQueueOf = (queue: string): string => `queue/${queue}`;
export const slotsOf = (queue: string): string => `active/${queue}/`;

/** Undefined if the run has no queue or the row is corrupt. It then resumes without a slot. */
async function queueOf(rows: SharedRows, run: string): Promise<string | undefined> {
  const queue = await rows.get(`queued/${run}`);
  return isId(queue) && queue.length <= NAME_MAX ? queue : undefined;
}

/** Enqueues a new run. May be called again after a crash. */
export async function enterQueue(rows: SharedRows, queue: string, run: string): Promise<void> {
  if ((await rows.get(slotsOf(queue) + run)) !== undefined) return;
  rows.put(`queued/${run}`, queue);
  await enqueue(rows, waitQueueOf(queue), run);
}

export async function acquireSlot(rows: SharedRows, queue: string, run: string, value: string): Promise<void> {
  await dequeue(rows, waitQueueOf(queue), run);
  rows.put(slotsOf(queue) + run, value);
}

/** `hasEnded`: the run will never need a slot again. */
export function releaseSlot(rows: SharedRows, queue: string, run: string, hasEnded: boolean): void {
  rows.delete(slotsOf(queue) + run);
  if (hasEnded) rows.delete(`queued/${run}`);
}

/** Starts or resumes a run that was given a slot. */
export const withSlot =
  (queue: string, run: string): Resumption =>
  async (rows, status) => {
    if (status === "queued" && (await rows.get(slotsOf(queue) + run)) !== undefined) return begun;
    throw new AlthingError("CONFLICT", `Cannot begin the run ${run}: it has no slot in the queue ${queue} any more`);
  };

/** An operator resumes a run. If it has lost its slot, it moves to the front: it arrived before all waiting runs. */
export const byOperator = (run: string, value: string): Resumption =>
  withReason("operator", async (rows, status) => {
    const queue = await queueOf(rows, run);
    if (queue === undefined) return begun;
    if ((await rows.get(slotsOf(queue) + run)) !== undefined) {
      rows.put(slotsOf(queue) + run, value);
      return begun;
    }
    if (status === "queued") throw notParkedError(run, status);
    await enqueueFirst(rows, waitQueueOf(queue), run);
    return queuedIn(queue);
  });

/** Resumes a suspended run that was cancelled, unless it has already been resumed. */
export async function resumeToUndo(journal: Pick<Journal, "resume">, run: string): Promise<void> {
  try {
    await journal.resume(run, toBeUndone(run));
  } catch (error) {
    if (!hasCode(error, "CONFLICT")) throw error;
  }
}

/** A cancelled run resumes without a slot: it starts nothing new, and its compensation should not have to wait. */
export const toBeUndone = (run: string): Resumption =>
  withReason("cancel", async (rows) => {
    const queue = await queueOf(rows, run);
    if (queue === undefined) return begun;
    await dequeue(rows, waitQueueOf(queue), run);
    rows.delete(`queued/${run}`);
    return begun;
  });

const withReason = (reason: "operator" | "cancel", decide: Resumption): Resumption => Object.assign(decide, { reason });
