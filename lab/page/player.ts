/**
 * Plays, stops, steps and rewinds a run. Rewinding replays the same commands from the start up to the earlier time.
 *
 * Operations are serialized: one that is requested while another is running is queued. Each ends at a time that a
 * permalink can name.
 */
import type { SimCommand } from "../../src/sim/steered-run.ts";
import type { SimHost } from "../../src/sim/world.ts";
import type { Exhibit, Speed, System } from "../systems/system.ts";
import { nameableMs, type Permalink } from "./permalink.ts";

/** The maximum length of a step in which no event is logged. */
const STEP_MS_MAX = 3_000;
/** The maximum real time that one frame accounts for, so that a late frame does not make time jump. */
const FRAME_MS_MAX = 100;

export class Player {
  readonly system: System;
  readonly size: number;
  readonly seed: number;
  speed: Speed;
  isPlaying = false;
  /** The target time while a seek is in progress. */
  destinationMs: number | undefined;
  #exhibit: Exhibit;
  readonly #host: SimHost;
  readonly #failed: (error: unknown) => void;
  #work: Promise<void> = Promise.resolve();
  #waiting = 0;
  #owedMs = 0;
  /** The time at which the last operation ended. */
  #settledMs: number;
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
    this.#settledMs = address.atMs;
    this.#exhibit = this.#open(address.commands);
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
    return {
      system: this.system.id,
      size: this.size,
      seed: this.seed,
      atMs: this.destinationMs ?? this.#settledMs,
      commands: [...run.commands],
    };
  }

  /** Resolves when all queued operations have finished. */
  settled(): Promise<void> {
    return this.#work;
  }

  /** Advances the run by `elapsedMs` of real time, plus the time left over from earlier frames. */
  frame(elapsedMs: number): void {
    this.#owedMs = this.isPlaying ? Math.min(this.#owedMs + elapsedMs, FRAME_MS_MAX) : 0;
    if (!this.isPlaying || this.isBusy) return;
    const { run } = this.#exhibit;
    const untilMs = run.nowMs + (this.#owedMs * this.speed) / 1_000;
    this.#owedMs = 0;
    this.#enqueue(() => run.advance(nameableMs(untilMs)));
  }

  /** Starts or stops playback. During a seek, which can take long, it stops where the run is. */
  toggle(): void {
    this.isPlaying = !this.isPlaying && this.destinationMs === undefined;
    this.destinationMs = undefined;
  }

  /** Sends a command to the cluster and advances to the time at which it takes effect. */
  submit(command: SimCommand): void {
    this.#enqueue(() => {
      const { run } = this.#exhibit;
      const { atMs } = run.submit(command);
      return run.advance(atMs);
    });
  }

  /** Advances to the next logged event. */
  step(): void {
    this.isPlaying = false;
    this.#enqueue(async () => {
      const { run, journal } = this.#exhibit;
      const { length } = journal.log;
      await run.advance(run.nowMs + STEP_MS_MAX, () => journal.log.length > length);
      await run.advance(nameableMs(run.nowMs));
    });
  }

  /** Rewinds to the previous logged event. */
  back(): void {
    this.isPlaying = false;
    this.#enqueue(() => {
      const { run, journal } = this.#exhibit;
      const before = journal.log.findLast(({ atMs }) => nameableMs(atMs) < run.nowMs)?.atMs ?? 0;
      const { beginsAtMs } = this.system;
      return this.#seek(run.nowMs > beginsAtMs ? Math.max(before, beginsAtMs) : before);
    });
  }

  seek(atMs: number): void {
    this.#enqueue(() => this.#seek(atMs));
  }

  /** Also aborts a seek in progress, which would slow down the next page. */
  close(): void {
    this.isPlaying = false;
    this.#isClosed = true;
  }

  async #seek(toMs: number): Promise<void> {
    const atMs = nameableMs(toMs);
    if (atMs < this.#exhibit.run.nowMs) this.#exhibit = this.#open(this.#exhibit.run.commands);
    const { run } = this.#exhibit;
    this.destinationMs = atMs;
    try {
      await run.advance(atMs, () => this.#isClosed || this.destinationMs === undefined);
      await run.advance(nameableMs(run.nowMs));
    } finally {
      this.destinationMs = undefined;
    }
  }

  #open(commands: Permalink["commands"]): Exhibit {
    return this.system.open({ seed: this.seed, size: this.size, commands, host: this.#host });
  }

  #enqueue(work: () => Promise<void>): void {
    this.#waiting++;
    this.#work = this.#work
      .then(work)
      .finally(() => {
        this.#settledMs = nameableMs(this.#exhibit.run.nowMs); // also that of a failure, which the URL then reproduces
      })
      .catch((error: unknown) => {
        this.isPlaying = false;
        this.#failed(error);
      })
      .finally(() => {
        this.#waiting--;
      });
  }
}
