import { ManualClock } from "./manual-clock.ts";

/** A manual clock for a process that is descheduled: during a pause time passes, and every pending timer runs late. */
export class PausableClock extends ManualClock {
  #pausedMs = 0;

  pause(ms: number): void {
    this.#pausedMs += ms;
  }

  override monotonicMs(): number {
    return super.monotonicMs() + this.#pausedMs;
  }
}
