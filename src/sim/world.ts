/**
 * A simulated world: virtual time, one heap of events, and one rolling hash. Everything that happens to a node is an
 * event in this heap, and every random choice comes from the seed. So the same seed gives the same run, bit for bit.
 * Source  the simulation method of FoundationDB (Zhou et al. 2021, section 4) and of TigerBeetle's VOPR.
 *
 * world/event-order. Events run in the order of (time, a tiebreak drawn from the seed, number). Time never goes back.
 * world/microtasks-drained. All microtasks run between two events, so their order depends on the seed too.
 * world/process-state. Events of a dead process are dropped, and those of a paused process are held
 *     (sim-process/dead-never-runs and sim-process/paused-is-held).
 * world/failure-ends-run. An exception in a node's code, an unhandled rejection, or `fail` ends the run. No event runs
 *     after it.
 *
 * Why world/microtasks-drained holds: microtasks form one FIFO queue, which the host drains completely before it takes
 * the next macrotask.
 * `SimHost.turns` and `drain` continue in a macrotask, so the queue is empty then, including nested and detached
 * promise chains of any length. Awaiting the promise of the event would be faster, but would miss detached promises. A
 * `quiet` event runs only the simulator's own code, so it can queue no microtask and needs no drain.
 */
import { assert } from "../base/assert.ts";
import { Heap } from "../base/heap.ts";
import { addToList } from "../base/maps.ts";
import { Prng } from "../base/prng.ts";
import { RollingHash } from "./rolling-hash.ts";
import type { SimProcess } from "./sim-process.ts";

/** The world's interface to the real host. This is the only part of a run that is not simulated. */
export interface SimHost {
  /** Resolves in a later macrotask. In Node.js: `new Promise((resolve) => setImmediate(resolve))`. */
  drain(): Promise<void>;
  /**
   * Calls `step` repeatedly, each time in its own macrotask, until it returns false. `step` must not throw. It does the
   * same as a loop over `drain`, but several times as fast (`macrotask-host.ts`).
   */
  turns?(step: () => boolean): Promise<void>;
  /** Starts to report unhandled promise rejections; returns the function that stops it. */
  watchRejections?(report: (error: unknown) => void): () => void;
  /** Real milliseconds, only for limits on real time (shrinking); never part of a run. */
  realMs?(): number;
}

export const EventKind = {
  boot: 1,
  timer: 2,
  turn: 3,
  frames: 4,
  accept: 5,
  connected: 6,
  close: 7,
  kernel: 8,
  disk: 9,
  fault: 10,
  call: 11,
  response: 12,
  observed: 13,
} as const;
export type EventKind = (typeof EventKind)[keyof typeof EventKind];

export interface ScheduledEvent {
  timeMs: number;
  tie: number;
  readonly number: number;
  readonly kind: EventKind;
  /** The process whose code it runs; undefined for the world's own code. */
  readonly process: SimProcess | undefined;
  readonly payload: number;
  /** True if no node code is called, so no microtasks need to run. */
  readonly quiet: boolean;
  /** undefined: cancelled. */
  run: (() => void) | undefined;
}

export type StopReason = "condition" | "time" | "idle";

interface RunOptions {
  readonly untilMs: number;
  readonly until?: () => boolean;
}

interface DeferredWork {
  readonly process: SimProcess;
  readonly run: () => void;
}

const NEXT_ITERATION_MS = 0.001;

export class World {
  readonly seed: number;
  /** The root of all randomness. Fork it once for each consumer, in a fixed order. */
  readonly prng: Prng;
  #now = 0;
  #count = 0;
  #events = 0;
  readonly #host: SimHost;
  readonly #ties: Prng;
  readonly #hash = new RollingHash();
  readonly #heap = new Heap<ScheduledEvent>(before);
  /** Pauses that wait for the end of an input (`pauseInTurn`). */
  readonly #pauses = new Map<SimProcess, () => void>();
  /** Events for paused processes, in order (sim-process/paused-is-held). */
  readonly #held = new WeakMap<SimProcess, ScheduledEvent[]>();
  #deferred: DeferredWork[] = [];
  #afterMicrotasks: DeferredWork[] = [];
  #inDeferredWork = false;
  #flushes: (() => void)[] = [];
  #failure: { readonly error: unknown; readonly node: number | undefined } | undefined;
  #onFail: (error: unknown, node: number | undefined) => void = () => undefined;

  constructor(seed: number, host: SimHost) {
    this.seed = seed;
    this.prng = new Prng(seed);
    this.#ties = this.prng.fork();
    this.#host = host;
  }

  /** Milliseconds of virtual time since the start of the world. */
  get nowMs(): number {
    return this.#now;
  }

  /** The number of events so far. */
  get eventCount(): number {
    return this.#events;
  }

  /** The rolling hash of (time, node, kind, payload) of all events so far. */
  get hash(): string {
    return this.#hash.digest();
  }

  get failure(): { readonly error: unknown; readonly node: number | undefined } | undefined {
    return this.#failure;
  }

  /** Called at the first failure, before the run ends. */
  onFail(listener: (error: unknown, node: number | undefined) => void): void {
    this.#onFail = listener;
  }

  /** Ends the run as failed (world/failure-ends-run). Only the first failure counts. */
  fail(error: unknown, node: number | undefined): void {
    if (this.#failure !== undefined) return;
    this.#failure = { error, node };
    this.#onFail(error, node);
  }

  /** Adds something to the hash that is not an event in the heap: an event that a node reported to its Observer. */
  note(node: number, payload: number): void {
    this.#hash.mix(Math.imul(node, 31) + EventKind.observed);
    this.#hash.mix(payload);
  }

  /** Runs `run` in `delayMs`, as part of `process`. `payload` is a hash of the event's content. */
  schedule(
    process: SimProcess | undefined,
    delayMs: number,
    kind: EventKind,
    payload: number,
    run: () => void,
    quiet = false,
  ): ScheduledEvent {
    assert(delayMs >= 0, "an event cannot be in the past", { delayMs, kind });
    const event: ScheduledEvent = {
      timeMs: this.#now + delayMs,
      tie: this.#ties.u32(),
      number: this.#count++,
      kind,
      process,
      payload,
      quiet,
      run,
    };
    this.#heap.push(event);
    return event;
  }

  /**
   * Runs `run` after the current input and the microtasks that it queued. If such work calls this again, the new work
   * belongs to the next event-loop iteration, slightly later, so that an endless chain cannot stop time.
   */
  afterIteration(process: SimProcess, run: () => void): void {
    if (this.#inDeferredWork) this.schedule(process, NEXT_ITERATION_MS, EventKind.turn, 0, run);
    else this.#deferred.push({ process, run });
  }

  /** Runs `run` when the microtasks are done, before the work of `afterIteration`. No time passes. */
  afterMicrotasks(process: SimProcess, run: () => void): void {
    this.#afterMicrotasks.push({ process, run });
  }

  /**
   * Calls `pause` after the next input of `process`, before the work that this input defers to the end of its
   * event-loop iteration. Real pauses occur there too, and what was true for the input may no longer be true
   * afterwards.
   */
  pauseInTurn(process: SimProcess, pause: () => void): void {
    this.#pauses.set(process, pause);
  }

  /** Runs the simulator's own `run` at the end of the event-loop iteration, when a real process flushes writes. */
  atTurnEnd(run: () => void): void {
    this.#flushes.push(run);
  }

  /** Ends a pause: the held events run now, in their order. */
  resume(process: SimProcess): void {
    process.resume();
    const held = this.#held.get(process) ?? [];
    this.#held.delete(process);
    let order = 0;
    for (const event of held) {
      if (event.run === undefined) continue;
      event.timeMs = this.#now;
      // The small numbers put held events before nearly all others, whose ties are drawn from 2^32 numbers.
      event.tie = order++;
      this.#heap.push(event);
    }
  }

  /**
   * Runs events until `until` is true, until virtual time `untilMs`, or until there are none. After "time" the clock
   * shows `untilMs`. Throws the failure if there is one (world/failure-ends-run).
   */
  async run(options: RunOptions): Promise<StopReason> {
    const stopWatching = this.#host.watchRejections?.((error) => this.fail(error, undefined));
    try {
      return await this.#loop(options);
    } finally {
      stopWatching?.();
    }
  }

  async #loop(options: RunOptions): Promise<StopReason> {
    const host = this.#host;
    if (host.turns === undefined) {
      for (;;) {
        await host.drain(); // world/microtasks-drained; the first time for work that was started outside of any event
        const reason = this.#advance(options);
        if (reason !== undefined) return reason;
      }
    }
    const end: { reason?: StopReason; thrown?: { readonly error: unknown } } = {};
    await host.turns(() => {
      try {
        const reason = this.#advance(options);
        if (reason === undefined) return true;
        end.reason = reason;
      } catch (error) {
        end.thrown = { error };
      }
      return false;
    });
    if (end.thrown !== undefined) throw end.thrown.error;
    assert(end.reason !== undefined, "the host continues until a step stops it");
    return end.reason;
  }

  /** Runs events from one point where all microtasks are done to the next; undefined: there are more events. */
  #advance(options: RunOptions): StopReason | undefined {
    if (this.#afterMicrotasks.length > 0 && this.#failure === undefined) {
      for (const work of this.#afterMicrotasks.splice(0)) this.#runOrDefer(work);
      return undefined;
    }
    if (this.#inDeferredWork) this.#inDeferredWork = false;
    else if (this.#deferred.length > 0 && this.#failure === undefined) {
      this.#runDeferredWork();
      return undefined;
    }
    this.#flush();
    for (;;) {
      if (this.#failure !== undefined) throw this.#failure.error;
      if (options.until?.() === true) return "condition";
      const event = this.#heap.peek();
      if (event === undefined || event.timeMs > options.untilMs) {
        if (options.untilMs !== Number.POSITIVE_INFINITY) this.#now = Math.max(this.#now, options.untilMs);
        return event === undefined ? "idle" : "time";
      }
      this.#heap.pop();
      if (this.#step(event)) return undefined;
    }
  }

  /** Runs one event. Returns true if it may have queued microtasks or `afterIteration` work. */
  #step(event: ScheduledEvent): boolean {
    const { process, run } = event;
    if (run === undefined) return false;
    if (process !== undefined && !process.running) {
      // sim-process/paused-is-held; the events of a dead life are dropped (sim-process/dead-never-runs)
      if (process.alive) this.#hold(process, event);
      return false;
    }
    assert(event.timeMs >= this.#now, "world/event-order: time never goes back", {
      now: this.#now,
      event: event.timeMs,
    });
    this.#now = event.timeMs;
    this.#events++;
    this.#hash.mixNumber(event.timeMs);
    this.#hash.mix(Math.imul(process?.node ?? 0, 31) + event.kind);
    this.#hash.mix(event.payload);
    event.run = undefined;
    this.#guard(process, run);
    return !event.quiet || this.#flushes.length > 0 || this.#deferred.length > 0;
  }

  #hold(process: SimProcess, event: ScheduledEvent): void {
    addToList(this.#held, process, event);
  }

  #runDeferredWork(): void {
    const work = this.#deferred;
    this.#deferred = [];
    this.#inDeferredWork = true;
    for (const { process, run } of work) {
      const pause = this.#pauses.get(process);
      if (pause !== undefined) {
        this.#pauses.delete(process);
        pause();
      }
      this.#runOrDefer({ process, run });
    }
  }

  #runOrDefer({ process, run }: DeferredWork): void {
    if (process.running) this.#guard(process, run);
    else if (process.alive) this.schedule(process, 0, EventKind.turn, 0, run);
  }

  #flush(): void {
    while (this.#flushes.length > 0) {
      const flushes = this.#flushes;
      this.#flushes = [];
      for (const flush of flushes) flush();
    }
  }

  #guard(process: SimProcess | undefined, run: () => void): void {
    try {
      run();
    } catch (error) {
      this.fail(error, process?.node);
    }
  }
}

function before(a: ScheduledEvent, b: ScheduledEvent): boolean {
  if (a.timeMs !== b.timeMs) return a.timeMs < b.timeMs;
  if (a.tie !== b.tie) return a.tie < b.tie;
  return a.number < b.number;
}

/** Draws from the exponential distribution with the given mean. */
export function exponential(prng: Prng, mean: number): number {
  return mean === 0 ? 0 : -Math.log(1 - prng.unit()) * mean;
}
