/**
 * Limits the share of time in which a node copies data for a backup while it also serves clients.
 * Source  design/storage.md#backup-jobs.
 *
 * backup-pace/yields-to-clients. On a busy node, each slice of work is followed by a pause in proportion to its length.
 *     An idle node does not pause.
 */
import { type Clock, sleep } from "../../ports/clock.ts";

export interface PacerOptions {
  readonly clock: Pick<Clock, "monotonicMs" | "timer">;
  /** A counter of the node's other work. Only its increase matters. */
  readonly activity: () => number;
  /** 1 to 100. */
  readonly busyPercent: () => number;
  readonly signal: AbortSignal;
}

const SLICE_MS = 200;
/** A longer slice has mostly waited, for example for a slow target. */
const SLICE_MS_MAX = 500;
/** Above what background tasks and the backup itself cause. */
const BUSY_PER_SECOND = 100;

/** One per node, so that concurrent requests pause together. */
export class Pacer {
  readonly #options: PacerOptions;
  #slice: { readonly startMs: number; readonly activity: number } | undefined;
  #pause: Promise<void> | undefined;

  constructor(options: PacerOptions) {
    this.#options = options;
  }

  /** Called between two pages. Resolves when the work may continue, or the signal has aborted. */
  async pace(): Promise<void> {
    if (this.#pause !== undefined) return this.#pause;
    const { clock, activity, busyPercent, signal } = this.#options;
    const slice = this.#slice;
    if (slice !== undefined) {
      const workedMs = clock.monotonicMs() - slice.startMs;
      if (workedMs < SLICE_MS) return;
      if (activity() - slice.activity >= (BUSY_PER_SECOND * workedMs) / 1_000) {
        this.#pause = sleep(clock, Math.min(workedMs, SLICE_MS_MAX) * (100 / busyPercent() - 1), signal);
        await this.#pause;
        this.#pause = undefined;
      }
    }
    this.#slice = { startMs: clock.monotonicMs(), activity: activity() };
  }
}
