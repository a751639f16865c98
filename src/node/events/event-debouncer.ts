/**
 * `on.debounceMs`: the run of an event waits for its start time, and a later event of the same row or file replaces its
 * input and postpones it.
 *
 * event-debounce/last-event-runs. An event replaces the input only of a run that is still in its delay, in the
 *     transaction that acknowledges the event. Otherwise it gets its own run. So the last event always has a run.
 *
 * The waiting runs are known only in memory. After a change of the dispatcher, a row may get one more run.
 */
import type { RunHeader } from "../../saga/journal.ts";
import { type JournalTransaction, replaceDelayedIn, startIn } from "../../saga/journals/run-writes.ts";

/** A row that changes continuously gets a run after this many times `debounceMs`. */
const DELAYS_MAX = 10;
/** Beyond this, the oldest runs are forgotten, and no longer replaced. */
const WAITING_MAX = 100_000;

type Waiting = Pick<RunHeader, "id" | "createdMs" | "startMs">;

export class EventDebouncer {
  /** By subscription and by row or file, in the order of their last events. */
  readonly #waiting = new Map<string, Waiting>();

  /** Resolves with the run that has the event. Pass it to `committed`. */
  async start(rows: JournalTransaction, item: string, header: RunHeader, debounceMs: number): Promise<RunHeader> {
    const waiting = this.#waiting.get(item);
    if (waiting !== undefined) {
      const { id, createdMs } = waiting;
      const startMs = Math.min(header.startMs ?? 0, Math.ceil(createdMs + DELAYS_MAX * debounceMs));
      const replacement = { ...header, id, createdMs, startMs };
      if (await replaceDelayedIn(rows, replacement)) return replacement; // event-debounce/last-event-runs
    }
    await startIn(rows, header, true);
    return header;
  }

  committed(runs: ReadonlyMap<string, Waiting>, nowMs: number): void {
    const waiting = this.#waiting;
    for (const [item, { id, createdMs, startMs }] of runs) {
      waiting.delete(item);
      waiting.set(item, { id, createdMs, startMs });
    }
    for (const [item, { startMs = 0 }] of waiting) {
      if (startMs > nowMs && waiting.size <= WAITING_MAX) return;
      waiting.delete(item);
    }
  }
}
