/**
 * The time of day for schedules, held history and retention.
 * Source  Marzullo & Owicki 1983 (Maintaining the time in a distributed system).
 *
 * cluster-time/majority. This node's clock is corrected by those of the meta group's voters, and a backup expires only
 *     at a time that a majority of them has reached. Timestamps would not do: they follow any leader that is ahead.
 */
import type { TimeBounds } from "../../coordination/timestamps/clock-quorum.ts";
import type { Clock } from "../../ports/clock.ts";

const SYNC_MS = 10_000;

export class ClusterTime {
  readonly #clock: Pick<Clock, "wallMs" | "monotonicMs">;
  readonly #bounds: () => Promise<TimeBounds | undefined>;
  #last: { readonly monotonicMs: number; readonly nowMs: number; readonly earliestMs: number } | undefined;

  constructor(clock: Pick<Clock, "wallMs" | "monotonicMs">, bounds: () => Promise<TimeBounds | undefined>) {
    this.#clock = clock;
    this.#bounds = bounds;
  }

  /** Asks the voters, unless it has just done so. Never rejects. */
  async sync(): Promise<void> {
    if (this.#last !== undefined && this.#elapsedMs < SYNC_MS) return;
    const bounds = await this.#bounds();
    if (bounds === undefined) return;
    const { earliestMs, latestMs } = bounds;
    const nowMs = Math.min(Math.max(this.nowMs(), earliestMs), latestMs);
    this.#last = { monotonicMs: this.#clock.monotonicMs(), nowMs, earliestMs };
  }

  /** The best estimate. Before the first `sync` it is this node's clock. */
  nowMs(): number {
    return Math.round(this.#last === undefined ? this.#clock.wallMs() : this.#last.nowMs + this.#elapsedMs);
  }

  /** A time that a majority has reached, or 0 if none is known. */
  earliestMs(): number {
    return this.#last === undefined ? 0 : this.#last.earliestMs + this.#elapsedMs;
  }

  get #elapsedMs(): number {
    return this.#clock.monotonicMs() - (this.#last?.monotonicMs ?? 0);
  }
}
