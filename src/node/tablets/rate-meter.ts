/**
 * Measures a rate in windows of a second, without a timer.
 * Source  the request counters of CockroachDB's load-based splitting (design notes, 2018).
 */
import type { Clock } from "../../ports/clock.ts";

const WINDOW_MS = 1_000;
/** A rate counts as sustained after this many windows in a row, so a short peak moves nothing. */
const WINDOWS = 5;

export class RateMeter {
  readonly #clock: Pick<Clock, "monotonicMs">;
  #count = 0;
  #sinceMs: number;
  /** The rates per second of the last windows, the newest last. */
  #rates: readonly number[] = [];

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
    this.#sinceMs = clock.monotonicMs();
  }

  /** Does not read the clock. The caller calls `closeWindow` now and then. */
  add(count: number): void {
    this.#count += count;
  }

  /** The minimum of the last windows, per second. */
  get sustained(): number {
    this.closeWindow();
    return this.#rates.length < WINDOWS ? 0 : Math.min(...this.#rates);
  }

  /** The rate of the last complete window, per second. */
  get last(): number {
    this.closeWindow();
    return Math.round(this.#rates.at(-1) ?? 0);
  }

  /** Begins a new window if the current one is complete. */
  closeWindow(): void {
    const nowMs = this.#clock.monotonicMs();
    const forMs = nowMs - this.#sinceMs;
    if (forMs < WINDOW_MS) return;
    this.#rates = [...this.#rates, (this.#count * 1_000) / forMs].slice(-WINDOWS);
    this.#count = 0;
    this.#sinceMs = nowMs;
  }
}
