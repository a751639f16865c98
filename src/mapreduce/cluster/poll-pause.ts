/**
 * The pause between two polls. An event in the same process ends it early, so a small job does not wait for every poll.
 *
 * poll-pause/no-lost-wake. After `wake`, the current pause ends immediately, or the next one if a poll is running.
 */
import { type Clock, sleep } from "../../ports/clock.ts";

export class PollPause {
  #wake = new AbortController();

  wake(): void {
    this.#wake.abort();
  }

  async wait(clock: Pick<Clock, "timer">, delayMs: number, signal: AbortSignal): Promise<void> {
    const wake = (): void => this.wake();
    signal.addEventListener("abort", wake);
    if (!signal.aborted) await sleep(clock, delayMs, this.#wake.signal);
    signal.removeEventListener("abort", wake);
    if (this.#wake.signal.aborted) this.#wake = new AbortController();
  }
}
