/**
 * Runs garbage collection on this node's disk, in bounded steps, one tablet after the other.
 * Owns    when it is done. Leaves which versions are removed to `keyspace/gc-pass.ts`, and the rows of destroyed
 *         replicas to `keyspace/shared-engine.ts`.
 * Source  the compactions of Chang et al. 2006 (Bigtable), section 5.4; here there are no files to compact.
 */
import { AlthingError } from "../../base/errors.ts";
import { sleep, type Timer } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import type { TabletEngine } from "./tablet-engine.ts";
import type { TabletReplica } from "./tablet-replicas.ts";

export interface GcWorkerOptions {
  readonly ports: Pick<Ports, "clock" | "observer">;
  readonly engine: Pick<TabletEngine, "opened">;
  readonly replicas: () => Iterable<TabletReplica>;
  readonly everyMs: number;
  /** While this is true, one round follows the other soon. */
  readonly isRoomWanted: () => boolean;
}

const PAUSE_MS = 5;
const HURRIED_MS = 1_000;

export class GcWorker {
  readonly #options: GcWorkerOptions;
  #timer: Timer | undefined;
  #round: Promise<void> | undefined;
  /** `hurry` has nothing to do: a round is under way, or comes soon. */
  #isSoon = false;
  #isClosed = false;

  constructor(options: GcWorkerOptions) {
    this.#options = options;
    this.#schedule(options.everyMs);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#round;
  }

  /** A disk is full: the next round comes soon. */
  hurry(): void {
    if (this.#isSoon) return;
    this.#timer?.cancel();
    this.#schedule(HURRIED_MS);
  }

  #schedule(delayMs: number): void {
    if (this.#isClosed) return;
    this.#isSoon = delayMs <= HURRIED_MS;
    this.#timer = this.#options.ports.clock.timer(delayMs, () => {
      this.#isSoon = true;
      const { everyMs, isRoomWanted } = this.#options;
      this.#round = this.#collectAll().then(() =>
        this.#schedule(isRoomWanted() ? Math.min(everyMs, HURRIED_MS) : everyMs),
      );
    });
  }

  async #collectAll(): Promise<void> {
    const { engine, replicas } = this.#options;
    const { opened } = engine;
    if (opened === undefined) return;
    for (const { store } of replicas()) await this.#repeat(async () => store.isReady && (await store.gcStep()));
    await this.#repeat(() => opened.gcStep());
  }

  async #repeat(step: () => Promise<boolean>): Promise<void> {
    const { clock, observer } = this.#options.ports;
    try {
      while (!this.#isClosed && (await step())) await sleep(clock, PAUSE_MS);
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      // The disk is full, or there is damage, which is reported elsewhere. The next round tries again.
      observer.observe({ type: "gc-delayed", level: "warn", why: error.message });
    }
  }
}
