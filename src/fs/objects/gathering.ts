/**
 * The pause after a batch. Clients that have just got their answers usually send their next requests at once. If the next batch began with the first
 * of them, the others would need a further one, and each batch costs the same messages between the nodes.
 * Source  PostgreSQL's `commit_delay` and `commit_siblings`.
 *
 * Example: 20 clients have their answers, and the pause is 2 ms at most.
 *     all 20 are back after 0.7 ms      the pause ends then
 *     5 of them have nothing more       it ends after 2 ms. The next one waits for 15
 */
import type { Clock, Timer } from "../../ports/clock.ts";

export class Gathering {
  readonly #clock: Pick<Clock, "timer">;
  readonly #onEnd: () => void;
  #expected = 0;
  #timer: Timer | undefined;

  constructor(clock: Pick<Clock, "timer">, onEnd: () => void) {
    this.#clock = clock;
    this.#onEnd = onEnd;
  }

  get isOn(): boolean {
    return this.#timer !== undefined;
  }

  /** `count` requests were answered. A pause that has begun waits for them too, but does not get longer. */
  begin(count: number, limitMs: number): void {
    this.#expected += count;
    this.#timer ??= this.#clock.timer(limitMs, () => this.#end());
  }

  /** A request has come. */
  arrived(): void {
    if (this.isOn && --this.#expected === 0) this.#end();
  }

  #end(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#expected = 0;
    this.#onEnd();
  }
}
