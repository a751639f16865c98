/**
 * Follows the updates of a run by polling its journal: often while the run publishes, and twice a second otherwise.
 *
 * saga-stream/no-silent-gap. A reader receives the updates after its position in order, each once, or an error.
 * saga-stream/complete. The stream ends only with an empty read that began after the run was seen to have ended.
 * saga-stream/same-run. The run is read after each page, because it may have been deleted, and its id reused.
 */
import { type Backoff, backoffMs } from "../../base/backoff.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { WaitOptions } from "../../ports/deadline.ts";
import type { RunStore, RunView } from "../journal.ts";
import { hasEnded, unknownRunError } from "../journals/journal-rules.ts";
import { type StoredUpdate, UPDATES_RETAINED } from "../updates.ts";

export interface RunUpdate<T = unknown> {
  /** Counts from 1. Pass it as `after` to resume a stream. */
  readonly id: number;
  /** `state`: from `ctx.setState`. `progress`: from `ctx.progress`. */
  readonly type: "state" | "progress";
  readonly data: T;
}

export interface StreamOptions extends WaitOptions {
  /** The id of the last update that the caller has received. Default: begin with the oldest retained update. */
  readonly after?: number | undefined;
}

export interface StreamSource {
  readonly journal: Pick<RunStore, "views" | "updates">;
  readonly clock: Clock;
  /** Throws CLOSED if the journal may no longer be used. */
  checkOpen?(): void;
  /** After transient errors for this many milliseconds, the stream fails with the last one. Default: never. */
  readonly unavailableMs?: number;
}

export const RUN_POLL_BACKOFF: Backoff = { initialDelayMs: 10, maxDelayMs: 500 };

/** Whether a read has failed only because a node or a leader is briefly unavailable. */
export const isTransient = (error: unknown): boolean =>
  error instanceof AlthingError && error.retry !== "never" && !hasCode(error, "ABORTED");

/**
 * Yields pages of updates, and an empty page before each wait. Fails with the reason of `signal`, with NOT_FOUND, or
 * with SNAPSHOT_TOO_OLD if the next update was deleted.
 */
export async function* updatePages(
  source: StreamSource,
  run: string,
  after: number | undefined,
  signal: AbortSignal,
): AsyncGenerator<readonly StoredUpdate[], void> {
  const { journal, clock, unavailableMs = Number.POSITIVE_INFINITY } = source;
  let failingSinceMs: number | undefined;
  let last = after;
  let isEnded = false;
  let seed: string | undefined;
  const read = async (): Promise<RunView> => {
    const [view] = await journal.views([run], !isEnded); // a brief view does not show that a purge has begun
    seed ??= view?.seed;
    if (view === undefined || view.seed !== seed) throw unknownRunError(run); // saga-stream/same-run
    return view;
  };
  for (let idle = 0; ;) {
    signal.throwIfAborted();
    source.checkOpen?.();
    let page: readonly StoredUpdate[] = [];
    try {
      if (seed === undefined) await read();
      const updates = await journal.updates(run, last ?? 0);
      const view = await read();
      page = updates;
      if (page.length === 0) {
        if (isEnded) return; // saga-stream/complete
        isEnded = hasEnded(view.status);
        if (isEnded) continue;
      }
      failingSinceMs = undefined;
    } catch (error) {
      failingSinceMs ??= clock.monotonicMs();
      if (!isTransient(error) || clock.monotonicMs() - failingSinceMs >= unavailableMs) throw error;
    }
    for (const { id } of page) {
      if (last !== undefined && id !== last + 1) throw gapError(run, last, id); // saga-stream/no-silent-gap
      last = id;
    }
    yield page;
    idle = page.length === 0 ? idle + 1 : 0;
    if (idle > 0) await sleep(clock, backoffMs(RUN_POLL_BACKOFF, idle), signal);
  }
}

function gapError(run: string, last: number, oldest: number): AlthingError {
  const reason = `only its newest ${UPDATES_RETAINED} updates are retained, and the oldest is ${oldest}`;
  const message = `Cannot resume the stream of the run ${run} after ${last}: ${reason}; read its state, and begin again`;
  return new AlthingError("SNAPSHOT_TOO_OLD", message, { details: { run, oldest } });
}
