/**
 * The places of runs in queues, as rows that all processes share.
 * Leaves  who is let in, and when, to `queues.ts`.
 *
 *     queue/<name>/turn/<number>   waits, or waits again     `shared-rows.ts`
 *     active/<name>/<run>          has a place. Its value is another one each time
 *     queued/<run>                 the name of its queue, until it has ended
 *
 * A run that rests loses its place when somebody notices, and one that is resumed needs a place. Both may happen at the same time, so the place has a
 * value of its own:
 *
 *     process 1    looks: run 7 is paused, its place has the value a
 *     a person     resumes run 7, which still has the place: the value is b now
 *     process 1    takes the place a away, finds b, and leaves it
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { Journal, Resumption } from "../journal.ts";
import { begun, notParkedError, queuedIn } from "../journals/journal-rules.ts";
import { NAME_MAX } from "../saga.ts";
import { enterLine, enterLineFirst, leaveLine, type SharedRows } from "../shared-rows.ts";
import { isId } from "../stored-data.ts";

export const lineOf = (queue: string): string => `queue/${queue}`;
export const placesOf = (queue: string): string => `active/${queue}/`;

/** Undefined: it has none, or the row is corrupt. Then it resumes without a place. */
async function queueOf(rows: SharedRows, run: string): Promise<string | undefined> {
  const queue = await rows.get(`queued/${run}`);
  return isId(queue) && queue.length <= NAME_MAX ? queue : undefined;
}

/** Of a new run. It may be asked for again, after a crash. */
export async function enterQueue(rows: SharedRows, queue: string, run: string): Promise<void> {
  if ((await rows.get(placesOf(queue) + run)) !== undefined) return;
  rows.put(`queued/${run}`, queue);
  await enterLine(rows, lineOf(queue), run);
}

export async function takePlace(rows: SharedRows, queue: string, run: string, value: string): Promise<void> {
  await leaveLine(rows, lineOf(queue), run);
  rows.put(placesOf(queue) + run, value);
}

/** `hasEnded`: it will never need a place again. */
export function losePlace(rows: SharedRows, queue: string, run: string, hasEnded: boolean): void {
  rows.delete(placesOf(queue) + run);
  if (hasEnded) rows.delete(`queued/${run}`);
}

/** A run that has got a place begins, or goes on. */
export const withPlace =
  (queue: string, run: string): Resumption =>
  async (rows, status) => {
    if (status === "queued" && (await rows.get(placesOf(queue) + run)) !== undefined) return begun;
    throw new AlthingError("CONFLICT", `Cannot begin the run ${run}: it has no place in the queue ${queue} any more`);
  };

/** A person resumes a run. In a queue it goes on if it still has its place, and is the next one otherwise, because it came before all that wait. */
export const byPerson =
  (run: string, value: string): Resumption =>
  async (rows, status) => {
    const queue = await queueOf(rows, run);
    if (queue === undefined) return begun;
    if ((await rows.get(placesOf(queue) + run)) !== undefined) {
      rows.put(placesOf(queue) + run, value);
      return begun;
    }
    if (status === "queued") throw notParkedError(run, status);
    await enterLineFirst(rows, lineOf(queue), run);
    return queuedIn(queue);
  };

/** A cancelled run that rests goes on, unless somebody else has resumed it. */
export async function resumeToUndo(journal: Journal, run: string): Promise<void> {
  try {
    await journal.resume(run, toBeUndone(run));
  } catch (error) {
    if (!hasCode(error, "CONFLICT")) throw error;
  }
}

/** A cancelled run goes on without a place: it begins nothing new, and what it has done should not wait for others to be undone. */
const toBeUndone =
  (run: string): Resumption =>
  async (rows) => {
    const queue = await queueOf(rows, run);
    if (queue === undefined) return begun;
    await leaveLine(rows, lineOf(queue), run);
    rows.delete(`queued/${run}`);
    return begun;
  };
