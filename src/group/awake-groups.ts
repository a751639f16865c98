/**
 * Counts a node's awake groups, and staggers the wake-up of groups that no caller is waiting for.
 * Source  design/consensus.md#groups.
 * Owns    the queue. Leaves the meaning of "awake" to `quiescence.ts`.
 *
 * An awake group costs heartbeats and timers. When a node fails or returns, every group has work. If ten thousand woke
 * simultaneously, their heartbeats would be late, they would hold elections, and none would become quiescent again.
 *
 * awake/requests-never-queue. Only wake-ups caused by a connection change or node startup are queued. A request or a
 *     message wakes its group immediately.
 * awake/no-starvation. Every round admits a queued group, however many are awake. So busy groups starve no others.
 * awake/bounded-tick-rate. Requests can wake any number of groups. From twice the limit, ticks are delayed more as more
 *     groups are awake, so the total heartbeat rate does not grow. A late tick is safe (quiescence/only-delays-ticks).
 *
 * Example: the limit is 64, and a heartbeat is due every 50 ms. With 640 groups awake each tick is 400 ms late. A
 * leader sends a heartbeat every 450 ms, and its followers wait 400 ms longer than their election timeout.
 */
import type { Clock, Timer } from "../ports/clock.ts";

const ROUND_MS = 100;
/** awake/no-starvation. */
const ADMITTED_MIN = 1;
/** Other nodes admit groups at the same time, and those groups wake here only shortly afterwards. */
const ADMITTED_MAX = 16;

export interface WaitingGroup {
  /** Wakes the group now, unless that would be useless. */
  admit(): void;
}

export class AwakeGroups {
  readonly #clock: Clock;
  readonly #countMax: number;
  readonly #heartbeatMs: number;
  readonly #awake = new Set<WaitingGroup>();
  /** In FIFO order. */
  readonly #waiting = new Set<WaitingGroup>();
  #timer: Timer | undefined;

  constructor(clock: Clock, { countMax, heartbeatMs }: { readonly countMax: number; readonly heartbeatMs: number }) {
    this.#clock = clock;
    this.#countMax = Math.max(1, countMax);
    this.#heartbeatMs = heartbeatMs;
  }

  /** True if no further group should wake unnecessarily, and awake groups should quiesce soon. */
  get isSaturated(): boolean {
    return this.#awake.size >= this.#countMax || this.#waiting.size > 0;
  }

  get isEmpty(): boolean {
    return this.#awake.size === 0 && this.#waiting.size === 0;
  }

  /** awake/bounded-tick-rate: the extra delay of ticks and rounds. */
  get slackMs(): number {
    return Math.max(0, Math.floor(this.#awake.size / this.#countMax) - 2) * this.#heartbeatMs;
  }

  add(group: WaitingGroup): void {
    this.#waiting.delete(group);
    this.#awake.add(group);
  }

  /** Removes a group that is quiescent or closed. */
  remove(group: WaitingGroup): void {
    this.#waiting.delete(group);
    this.#awake.delete(group);
    if (this.#waiting.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  enqueue(group: WaitingGroup): void {
    this.#awake.delete(group);
    this.#waiting.add(group);
    this.#schedule();
  }

  #schedule(): void {
    this.#timer ??= this.#clock.timer(ROUND_MS + this.slackMs, () => {
      this.#timer = undefined;
      const { size } = this.#awake;
      const untilCount = size + Math.min(Math.max(this.#countMax - size, ADMITTED_MIN), ADMITTED_MAX);
      for (const group of this.#waiting) {
        if (this.#awake.size >= untilCount) return this.#schedule();
        this.#waiting.delete(group);
        group.admit();
      }
    });
  }
}
