/**
 * Plays a run: time goes on, stops, steps and goes back. Going back is another run with the same orders, up to the earlier moment.
 *
 * Only one thing happens at a time: a run advances, or another one is made. What is asked for meanwhile waits.
 */
import type { Order } from "../../src/sim/steered-run.ts";
import type { SimHost } from "../../src/sim/world.ts";
import type { Exhibit, Speed, System } from "../systems/system.ts";
import type { Permalink } from "./permalink.ts";

/** A step ends here if nothing worth a sentence happens. */
const STEP_MS_MAX = 3_000;
/** A frame that comes late does not make time jump. */
const FRAME_MS_MAX = 100;

export class Player {
  readonly system: System;
  readonly size: number;
  readonly seed: number;
  speed: Speed;
  isPlaying = false;
  /** Where it is on its way to, if that may be far: the first moment, or an earlier one. */
  destinationMs: number | undefined;
  #exhibit: Exhibit;
  readonly #host: SimHost;
  readonly #failed: (error: unknown) => void;
  #work: Promise<void> = Promise.resolve();
  #waiting = 0;
  #owedMs = 0;
  #isClosed = false;

  constructor(
    system: System,
    address: Permalink,
    parts: { readonly host: SimHost; readonly failed: (error: unknown) => void },
  ) {
    this.system = system;
    this.speed = system.speed;
    this.size = address.size;
    this.seed = address.seed;
    this.#host = parts.host;
    this.#failed = parts.failed;
    this.#exhibit = this.#open(address.orders);
    this.seek(address.atMs);
  }

  get exhibit(): Exhibit {
    return this.#exhibit;
  }

  get isBusy(): boolean {
    return this.#waiting > 0;
  }

  get address(): Permalink {
    const { run } = this.#exhibit;
    return { system: this.system.id, size: this.size, seed: this.seed, atMs: run.nowMs, orders: run.orders };
  }

  /** Resolves when everything asked for so far has happened. */
  settled(): Promise<void> {
    return this.#work;
  }

  /** A frame of the screen: lets `elapsedMs` of real time pass, and what earlier frames could not use. */
  frame(elapsedMs: number): void {
    this.#owedMs = this.isPlaying ? Math.min(this.#owedMs + elapsedMs, FRAME_MS_MAX) : 0;
    if (!this.isPlaying || this.isBusy) return;
    const { run } = this.#exhibit;
    const untilMs = run.nowMs + (this.#owedMs * this.speed) / 1_000;
    this.#owedMs = 0;
    this.#do(() => run.advance(untilMs));
  }

  /** Does something to the cluster, and lets the moment pass in which it happens. */
  give(order: Order): void {
    this.#do(() => {
      const { run } = this.#exhibit;
      const { atMs } = run.give(order);
      return run.advance(atMs);
    });
  }

  /** Goes on until something has happened. */
  step(): void {
    this.isPlaying = false;
    this.#do(async () => {
      const { run, log } = this.#exhibit;
      const { length } = log;
      await run.advance(run.nowMs + STEP_MS_MAX, () => log.length > length);
      await run.advance(run.nowMs); // the rest of this moment: an address cannot name half of one
    });
  }

  /** Goes to the moment of the sentence before the present one. */
  back(): void {
    this.isPlaying = false;
    this.#do(() => {
      const { run, log } = this.#exhibit;
      const before = log.findLast(({ atMs }) => atMs < run.nowMs)?.atMs ?? 0;
      const { beginsAtMs } = this.system;
      return this.#seek(run.nowMs > beginsAtMs ? Math.max(before, beginsAtMs) : before);
    });
  }

  seek(atMs: number): void {
    this.#do(() => this.#seek(atMs));
  }

  /** Also ends a journey to a far moment, which would slow down the next page. */
  close(): void {
    this.isPlaying = false;
    this.#isClosed = true;
  }

  async #seek(atMs: number): Promise<void> {
    const { run } = this.#exhibit;
    if (atMs < run.nowMs) this.#exhibit = this.#open(run.orders);
    this.destinationMs = atMs;
    try {
      await this.#exhibit.run.advance(atMs, () => this.#isClosed);
    } finally {
      this.destinationMs = undefined;
    }
  }

  #open(orders: Permalink["orders"]): Exhibit {
    return this.system.open({ seed: this.seed, size: this.size, orders, host: this.#host });
  }

  #do(work: () => Promise<void>): void {
    this.#waiting++;
    this.#work = this.#work
      .then(work)
      .catch((error: unknown) => {
        this.isPlaying = false;
        this.#failed(error);
      })
      .finally(() => {
        this.#waiting--;
      });
  }
}
