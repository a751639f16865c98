/**
 * Counts the groups of a node that are awake, and lets those that nobody waits for wake in turns.
 * Source  ADR 37.
 * Owns    the queue. Leaves what it means to be awake to `quiescence.ts`.
 *
 * An awake group costs heartbeats and timers. When a node fails or returns, every group has something to do. If ten thousand
 * woke at once, their heartbeats would come too late, they would hold elections, and none would become quiescent again.
 *
 * Z5. Only a change of a connection and the start of the node wait for a turn. A request or a message wakes its group at once.
 * Z6. Every round gives a turn, however many groups are awake. So groups that are in use all the time starve nobody.
 * Z8. Requests can wake any number of groups. From twice the limit on, ticks come later the more groups are awake, so all
 *     of them together send no more heartbeats than before. A late tick is always safe (Z1 of `quiescence.ts`).
 *
 * Example for Z8: the limit is 64, and a heartbeat is due every 50 ms. With 640 groups awake each tick comes 400 ms late. A
 * leader sends a heartbeat every 450 ms, and its followers wait 400 ms longer than their election timeout.
 */
import type { Clock, Timer } from "../ports/clock.ts";

const ROUND_MS = 100;
/** Z6. */
const TURNS_MIN = 1;
/** The other nodes give turns at the same time, and their groups wake here only a moment later. */
const TURNS_MAX = 16;

export interface WaitingGroup {
  /** It wakes now, unless that would be of no use. */
  takeTurn(): void;
}

export class AwakeGroups {
  readonly #clock: Clock;
  readonly #countMax: number;
  readonly #heartbeatMs: number;
  readonly #awake = new Set<WaitingGroup>();
  /** In the order of their arrival. */
  readonly #waiting = new Set<WaitingGroup>();
  #timer: Timer | undefined;

  constructor(clock: Clock, { countMax, heartbeatMs }: { readonly countMax: number; readonly heartbeatMs: number }) {
    this.#clock = clock;
    this.#countMax = Math.max(1, countMax);
    this.#heartbeatMs = heartbeatMs;
  }

  /** No further group should wake without need, and those that are awake should not stay so for long. */
  get isCrowded(): boolean {
    return this.#awake.size >= this.#countMax || this.#waiting.size > 0;
  }

  /** Z8: how much later ticks and rounds come. */
  get slackMs(): number {
    return Math.max(0, Math.floor(this.#awake.size / this.#countMax) - 2) * this.#heartbeatMs;
  }

  add(group: WaitingGroup): void {
    this.#waiting.delete(group);
    this.#awake.add(group);
  }

  /** The group is quiescent or closed. */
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
      const untilCount = size + Math.min(Math.max(this.#countMax - size, TURNS_MIN), TURNS_MAX);
      for (const group of this.#waiting) {
        if (this.#awake.size >= untilCount) return this.#schedule();
        this.#waiting.delete(group);
        group.takeTurn();
      }
    });
  }
}
