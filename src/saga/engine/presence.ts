/**
 * Tells the other processes that this one lives, and knows how long they count on it.
 * Owns    the beats of a worker, and until when its attempts may begin.
 * Leaves  noticing that others are silent to `worker.ts`.
 * Source  Gray & Cheriton 1989 (Leases), section 2. The invariants O1 and O2 are in `worker.ts`.
 *
 * O3. A worker without runs rests: it says so with a negative beat, and beats once a minute. Nobody takes its silence for its death. Before it writes or
 *     claims anything, it beats as others do.
 *
 *     beat 7, 8, 9       it has runs: a silence of three seconds ends it
 *     beat -10           it has had none for ten seconds
 *     … a run is started here
 *     beat 11            durable before the run is. If the process dies now, others miss the next beat
 */
import { Deferred } from "../../base/deferred.ts";
import { sleep, type Timer } from "../../ports/clock.ts";
import { type EnginePorts, FAILURE_PAUSE_MS, type WorkerTimings } from "./engine-options.ts";

/** So long it has had no runs. */
export const REST_AFTER_MS = 10_000;
const REST_BEAT_MS = 60_000;
/** Silence of a worker that rests. What it leaves behind is one row. */
const REST_SILENCE_MS = 5 * REST_BEAT_MS;

/** An event loop that is blocked for longer than this, and than the `timeoutMs` of every step so far, is considered hung. */
const BLOCK_MS_MAX = 600_000;

export interface PresenceHost {
  /** It owns no run, and nothing is under way that would give it one. */
  isIdle(): boolean;
  /** Tells of the error if `work` fails. */
  guard(doing: string, work: () => Promise<void>): Promise<void>;
}

export class Presence {
  readonly #ports: EnginePorts;
  readonly #timings: WorkerTimings;
  readonly #worker: string;
  readonly #host: PresenceHost;
  #beats = 0;
  /** O1: until then attempts may begin. */
  #trustedUntilMs = 0;
  #trusted = new Deferred<void>();
  #busyAtMs = 0;
  /** O3. True before the others know it, so that whoever needs the worker waits for its next beat. */
  #isResting = false;
  #beating: Promise<unknown> = Promise.resolve();
  #waking: Promise<void> | undefined;
  #timer: Timer | undefined;
  #blockMsMax = BLOCK_MS_MAX;
  #isOver = false;

  constructor(ports: EnginePorts, timings: WorkerTimings, worker: string, host: PresenceHost) {
    this.#ports = ports;
    this.#timings = timings;
    this.#worker = worker;
    this.#host = host;
  }

  /** The worker has joined. `beganMs`: just before, when others could see its beat 0 at the earliest. */
  begin(beganMs: number): void {
    this.#busyAtMs = beganMs;
    this.#trustFrom(beganMs);
    this.#cover(true);
    this.#beatIn(this.#timings.beatMs);
  }

  stop(): void {
    this.#cover(false);
    this.#isOver = true;
    this.#timer?.cancel();
  }

  /** An attempt begins that may take this long. */
  allow(timeoutMs: number): void {
    if (timeoutMs <= this.#blockMsMax) return;
    this.#blockMsMax = timeoutMs;
    this.#cover(true);
  }

  #cover(isNeeded: boolean): void {
    if (!this.#isOver) this.#ports.standby?.cover(isNeeded ? this.#worker : undefined, this.#blockMsMax);
  }

  /** O1 */
  get isTrusted(): boolean {
    return this.#ports.clock.monotonicMs() < this.#trustedUntilMs && !this.#isOver;
  }

  async mayBegin(): Promise<void> {
    while (!this.isTrusted) await this.#trusted.promise;
  }

  /** O3. Undefined: it does not rest. */
  awake(): Promise<void> | undefined {
    if (!this.#isResting) return undefined;
    this.#waking ??= this.#wake();
    return this.#waking;
  }

  async #wake(): Promise<void> {
    this.#timer?.cancel();
    await this.#beating;
    while (!this.#isOver && !(await this.#beat(false))) await sleep(this.#ports.clock, FAILURE_PAUSE_MS);
    this.#isResting = false;
    this.#waking = undefined;
    this.#busyAtMs = this.#ports.clock.monotonicMs();
    this.#beatIn(this.#timings.beatMs);
  }

  #beatIn(delayMs: number): void {
    if (this.#isOver) return;
    this.#timer = this.#ports.clock.timer(delayMs, () => {
      const nowMs = this.#ports.clock.monotonicMs();
      if (!this.#host.isIdle()) this.#busyAtMs = nowMs;
      this.#isResting = nowMs - this.#busyAtMs >= REST_AFTER_MS;
      const beating = this.#beat(this.#isResting);
      this.#beating = beating;
      void beating.then((isTold) => {
        if (this.#waking === undefined) this.#beatIn(isTold && this.#isResting ? REST_BEAT_MS : this.#timings.beatMs);
      });
    });
  }

  /** Resolves with whether the others know it. */
  async #beat(isResting: boolean): Promise<boolean> {
    const { clock, journal } = this.#ports;
    let isTold = false;
    await this.#host.guard("beat", async () => {
      const beganMs = clock.monotonicMs();
      const number = ++this.#beats;
      if (isResting) this.#cover(false); // a heartbeat of the standby would end the rest
      await journal.beat(this.#worker, isResting ? -number : number, this.#isResting && !isResting);
      isTold = true;
      if (!this.#isOver) this.#trustFrom(beganMs);
    });
    if (!isResting) this.#cover(true);
    return isTold;
  }

  /** O1 */
  #trustFrom(beganMs: number): void {
    this.#trustedUntilMs = beganMs + this.#timings.trustMs;
    this.#trusted.resolve();
    this.#trusted = new Deferred();
  }
}

export const isAtRest = (beat: number): boolean => beat < 0;

/** O1, O3: how long a worker with this last beat may be silent. */
export const silenceMs = (beat: number, { leaseMs }: WorkerTimings): number =>
  isAtRest(beat) ? REST_SILENCE_MS : leaseMs;
