/**
 * Decides when this process serves its queues, and the due list that all workers share.
 * Leaves  the work to `admission/admitter.ts` and `early-wakes.ts`, and the execution of an admitted run to any worker.
 *
 * A process that writes an entry serves it when it is due. The others find it with a poll, in case that process dies.
 */

import { type Backoff, backoffMs } from "../../base/backoff.ts";
import { checkKnownOptions, isAtLeast } from "../../base/known-options.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { Admitter, type AdmitterOptions } from "../admission/admitter.ts";
import { SOON_END_MS } from "../admission/due-list.ts";
import { type EarlyHost, EarlyWakes } from "../admission/early-wakes.ts";
import { invalid } from "../failure.ts";
import { checkName } from "../saga.ts";
import {
  type EnginePorts,
  type EngineSettings,
  EVICT_AFTER_MS,
  type Limits,
  leadMsOf,
  type QueueOptions,
} from "./engine-options.ts";

const POLL_BACKOFF: Backoff = { initialDelayMs: 50, maxDelayMs: 1_000, factor: 1.5 };
/** A busy worker polls for runs continuously, and for entries of other processes at most this often. */
const POLL_MS_MIN = 100;
/** Host timers have a maximum delay, and wall clocks can be adjusted. */
const TIMER_MS_MAX = 60_000;

/** Fails with AlthingError REQUEST_INVALID. */
export function checkQueues(queues: Readonly<Record<string, QueueOptions>>): void {
  for (const [name, options] of Object.entries(queues)) {
    const doing = `serve the queue ${name}`;
    checkName(doing, name);
    checkLimits(doing, options, ["perKey"]);
    if (options.perKey !== undefined) checkLimits(`${doing}: perKey`, options.perKey, []);
  }
}

function checkLimits(doing: string, limits: Limits, others: readonly string[]): void {
  checkKnownOptions(doing, limits, ["concurrency", "rate", ...others]);
  const { concurrency = 1, rate = { count: 1, perMs: 1 } } = limits;
  checkKnownOptions(`${doing}: rate`, rate, ["count", "perMs"]);
  const bounds = { concurrency, "rate.count": rate.count, "rate.perMs": rate.perMs };
  const wrong = Object.entries(bounds).find(([, bound]) => !isAtLeast(bound, 1));
  if (wrong !== undefined) throw invalid(doing, `${wrong[0]} must be a number of at least 1`);
}

/** Infinity is no limit, and the journals read at most this many rows. */
const finite = ({ concurrency, rate }: Limits): Limits => ({
  ...(concurrency !== undefined && concurrency < 2 ** 31 ? { concurrency } : {}),
  ...(rate === undefined ? {} : { rate }),
});

type QueuesHost = Pick<AdmitterOptions, "handlers" | "onWork"> & EarlyHost;

export class Queues {
  readonly #served: ReadonlyMap<string, Rounds>;
  /** Undefined: this process has no sagas. */
  readonly #common: Rounds | undefined;
  /** Undefined: it evicts no runs either. */
  readonly #early: Rounds | undefined;
  readonly #leadMs: number;

  constructor(ports: EnginePorts, settings: EngineSettings, host: QueuesHost) {
    const { queues = {}, sagas, onEvent: emit, evictAfterMs = EVICT_AFTER_MS } = settings;
    this.#leadMs = leadMsOf(evictAfterMs);
    const roundsOf = (queue: string | undefined, options: QueueOptions): Rounds => {
      const limits = { ...finite(options), ...(options.perKey && { perKey: finite(options.perKey) }) };
      const operation = queue === undefined ? "serve timers and keys" : `serve the queue ${queue}`;
      const failed = (error: unknown): void => emit({ type: "journal-failed", operation, error });
      const admitter = new Admitter(ports, { ...host, queue, limits, emit, onLaneFree: () => rounds.expect(0) });
      const round = async (isExpected: boolean): Promise<number> => {
        const nextMs = await admitter.round(isExpected);
        if (queue === undefined && nextMs > 0) this.#expectEarly(nextMs);
        return nextMs;
      };
      const work = { round, close: () => admitter.close() };
      const rounds: Rounds = new Rounds(ports.clock, work, queue !== undefined, failed);
      return rounds;
    };
    this.#served = new Map(Object.entries(queues).map(([name, options]) => [name, roundsOf(name, options)]));
    this.#common = sagas.length === 0 ? undefined : roundsOf(undefined, {});
    if (this.#common === undefined || this.#leadMs === 0 || !Number.isFinite(evictAfterMs)) return;
    const failed = (error: unknown): void =>
      emit({ type: "journal-failed", operation: "serve timers and keys", error });
    this.#early = new Rounds(ports.clock, new EarlyWakes(ports, this.#leadMs, host), false, failed);
  }

  /** Called at startup, and when a run has left a queue or entered it. */
  changed(queue?: string): void {
    for (const [name, rounds] of this.#served) if (name === (queue ?? name)) rounds.expect(0);
  }

  /** This process has written an entry of the common list with this wall time. */
  expect(atMs: number): void {
    this.#common?.expect(atMs);
    if (atMs >= SOON_END_MS) this.#expectEarly(atMs);
  }

  /** The list has an entry with this wall time. */
  #expectEarly(atMs: number): void {
    this.#early?.expect(atMs - this.#leadMs, POLL_MS_MIN);
  }

  /** The worker has spare slots again. */
  hasRoom(): void {
    this.#early?.expect(0);
  }

  /** Another process may have written an entry of the common list. */
  poll(): void {
    this.#common?.poll(POLL_MS_MIN);
  }

  /** Another process has started a run, perhaps in a queue. */
  notified(): void {
    for (const rounds of this.#served.values()) rounds.poll(POLL_MS_MIN);
  }

  close(): void {
    for (const rounds of this.#served.values()) rounds.close();
    this.#common?.close();
    this.#early?.close();
  }
}

interface RoundWork {
  /** As `Admitter.round`. */
  round(isExpected: boolean): Promise<number>;
  close?(): void;
}

/** Runs the rounds of one list, one at a time. */
class Rounds {
  readonly #clock: Clock;
  readonly #work: RoundWork;
  readonly #pollsItself: boolean;
  readonly #failed: (error: unknown) => void;
  #timer: Timer | undefined;
  /** The monotonic time of the next round. */
  #nextMs = Number.POSITIVE_INFINITY;
  #lastMs = Number.NEGATIVE_INFINITY;
  /** The wall time of the earliest entry that is known. */
  #expectedMs = Number.POSITIVE_INFINITY;
  /** Rounds since the last change. */
  #polls = 0;
  #state: "waiting" | "busy" | "closed" = "waiting";

  constructor(clock: Clock, work: RoundWork, pollsItself: boolean, failed: (error: unknown) => void) {
    this.#clock = clock;
    this.#work = work;
    this.#pollsItself = pollsItself;
    this.#failed = failed;
  }

  /** `intervalMs`: the least time since the last round began. */
  expect(atMs: number, intervalMs = 0): void {
    if (atMs === 0) this.#polls = 0;
    if (atMs === Number.POSITIVE_INFINITY) return;
    this.#expectedMs = Math.min(this.#expectedMs, atMs);
    const pauseMs = this.#lastMs + intervalMs - this.#clock.monotonicMs();
    this.#arm(Math.max(pauseMs, Math.min(atMs - this.#clock.wallMs(), TIMER_MS_MAX)));
  }

  poll(intervalMs: number): void {
    this.#arm(this.#lastMs + intervalMs - this.#clock.monotonicMs());
  }

  close(): void {
    this.#state = "closed";
    this.#work.close?.();
    this.#timer?.cancel();
  }

  #arm(delayMs: number): void {
    const atMs = this.#clock.monotonicMs() + Math.max(0, delayMs);
    if (atMs >= this.#nextMs) return;
    this.#nextMs = atMs;
    this.#setTimer();
  }

  #setTimer(): void {
    if (this.#state !== "waiting" || this.#nextMs === Number.POSITIVE_INFINITY) return;
    this.#timer?.cancel();
    const delayMs = Math.max(0, Math.ceil(this.#nextMs - this.#clock.monotonicMs()));
    this.#timer = this.#clock.timer(delayMs, () => void this.#round());
  }

  async #round(): Promise<void> {
    const isExpected = this.#expectedMs <= this.#clock.wallMs();
    this.#state = "busy";
    this.#lastMs = this.#clock.monotonicMs();
    this.#nextMs = Number.POSITIVE_INFINITY;
    this.#expectedMs = Number.POSITIVE_INFINITY;
    let hasFailed = false;
    try {
      this.expect(await this.#work.round(isExpected));
    } catch (error) {
      hasFailed = true;
      if (this.#isOpen) this.#failed(error);
    }
    if (!this.#isOpen) return;
    if (this.#pollsItself || hasFailed) this.#arm(backoffMs(POLL_BACKOFF, ++this.#polls));
    this.#state = "waiting";
    this.#setTimer();
  }

  get #isOpen(): boolean {
    return this.#state !== "closed";
  }
}
