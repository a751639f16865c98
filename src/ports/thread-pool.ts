/**
 * A pool of worker threads. Each thread serves one caller at a time.
 * Owns    starting threads on demand, replacing those that fail to start, and stopping idle ones.
 * Leaves  the messages, and detecting that a busy thread has exited or hangs, to the callers.
 *
 * thread-pool/exclusive. A thread has at most one user, so ending it fails only that user's work.
 * thread-pool/bounded. At most `threadsMax` threads exist, including those that are starting.
 *
 * A caller gets the first thread that becomes available, not a particular one: a start takes hundreds of milliseconds,
 * and a busy thread is often free sooner. The most recently used thread is preferred, because its code is compiled.
 */
import { assert } from "../base/assert.ts";
import { type Backoff, backoffMs } from "../base/backoff.ts";
import type { Clock, Timer } from "./clock.ts";
import type { Observer } from "./observer.ts";

export interface PooledThread {
  /** Resolves when the thread accepts work. Rejects if it exits or is ended before that. */
  readonly ready: Promise<void>;
  /** Terminates the thread, even if it is busy. Idempotent. */
  end(): void;
}

export interface ThreadPoolOptions<T> {
  /** The `pool` field of its events. */
  readonly name: string;
  readonly start: () => T;
  readonly threadsMax: number;
  readonly clock: Pick<Clock, "timer">;
  readonly observer: Observer;
}

export interface AcquireOptions {
  readonly signal?: AbortSignal;
  /** How long to wait for busy threads. Waiting for a thread that is starting has no limit. Default: no limit. */
  readonly waitMs?: number;
}

const IDLE_MS = 60_000;
/** While there is a thread, a further one starts only for a caller that has waited this long. */
const GROW_MS = 20;
/** A start is slow on an overloaded machine, and starting again only adds to the load. */
const START_MS = 30_000;
const START_BACKOFF: Backoff = { initialDelayMs: 100, maxDelayMs: 60_000 };
/** After this many failed starts in a row, callers do not wait for the next attempt. */
const START_FAILURES_MAX = 3;

type Waiter<T> = (thread: T | undefined) => void;

export class ThreadPool<T extends PooledThread> {
  readonly #options: ThreadPoolOptions<T>;
  /** The most recently released thread is last. */
  readonly #idle: { readonly thread: T; readonly timer: Timer }[] = [];
  readonly #busy = new Set<T>();
  readonly #starting = new Set<T>();
  readonly #waiting = new Set<Waiter<T>>();
  /** The delay before the next start. */
  #delay: Timer | undefined;
  #startFailures = 0;
  #isClosed = false;

  constructor(options: ThreadPoolOptions<T>) {
    this.#options = options;
  }

  get hasIdleThread(): boolean {
    return this.#idle.length > 0;
  }

  get #size(): number {
    return this.#idle.length + this.#busy.size + this.#starting.size;
  }

  /**
   * Returns a thread, which the caller must `release` or `discard`. Returns undefined if the signal has aborted,
   * `waitMs` has passed, threads cannot be started, or the pool is closed.
   */
  acquire({ signal, waitMs }: AcquireOptions = {}): Promise<T | undefined> {
    const idle = signal?.aborted === true ? undefined : this.#idle.pop();
    if (idle !== undefined) {
      idle.timer.cancel();
      this.#busy.add(idle.thread);
      return Promise.resolve(idle.thread);
    }
    if (this.#isClosed || signal?.aborted === true) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      let timer: Timer | undefined;
      const waiter: Waiter<T> = (thread) => {
        timer?.cancel();
        signal?.removeEventListener("abort", giveUp);
        this.#waiting.delete(waiter);
        resolve(thread);
      };
      const giveUp = (): void => waiter(undefined);
      const limit = (ms: number): void => {
        timer = this.#options.clock.timer(ms, () => (this.#starting.size > 0 ? limit(ms) : giveUp()));
      };
      if (waitMs !== undefined) limit(waitMs);
      signal?.addEventListener("abort", giveUp);
      this.#waiting.add(waiter);
      this.#grow();
    });
  }

  /** Starts a thread for later callers, if there is none. */
  warmUp(): void {
    if (this.#size === 0 && this.#delay === undefined && !this.#isClosed) this.#start();
  }

  release(thread: T): void {
    if (!this.#busy.has(thread)) return; // discarded, or the pool is closed
    const [waiter] = this.#waiting;
    if (waiter !== undefined) return waiter(thread);
    this.#busy.delete(thread);
    this.#idle.push({ thread, timer: this.#options.clock.timer(IDLE_MS, () => this.discard(thread)) });
  }

  /** Ends a busy or idle thread. `why`: it has failed, which is reported. */
  discard(thread: T, why?: unknown): void {
    const index = this.#idle.findIndex((idle) => idle.thread === thread);
    if (index >= 0) this.#idle.splice(index, 1)[0]?.timer.cancel();
    else if (!this.#busy.delete(thread)) return;
    this.#end(thread, why);
    this.#grow();
  }

  /** Ends all threads. */
  close(): void {
    this.#isClosed = true;
    this.#delay?.cancel();
    for (const waiter of this.#waiting) waiter(undefined);
    for (const thread of [...this.#idle.map((idle) => idle.thread), ...this.#busy]) this.discard(thread);
    for (const thread of this.#starting) thread.end();
  }

  get #needsThread(): boolean {
    return this.#waiting.size > this.#starting.size && this.#size < this.#options.threadsMax;
  }

  #grow(): void {
    if (this.#delay === undefined && this.#needsThread) {
      if (this.#size === 0) this.#start();
      else this.#startAfter(GROW_MS);
    }
    if (this.#size === 0 && this.#startFailures >= START_FAILURES_MAX)
      for (const waiter of this.#waiting) waiter(undefined);
  }

  #startAfter(delayMs: number): void {
    this.#delay?.cancel();
    this.#delay = this.#options.clock.timer(delayMs, () => {
      this.#delay = undefined;
      if (this.#needsThread) this.#start();
      this.#grow();
    });
  }

  #start(): void {
    const { start, clock, threadsMax } = this.#options;
    assert(this.#size < threadsMax, "thread-pool/bounded: a thread starts only below the limit", { threadsMax });
    let thread: T;
    try {
      thread = start();
    } catch (error) {
      return this.#startFailed(undefined, error); // the system has no memory or no thread for it
    }
    this.#starting.add(thread);
    this.#report("thread-started");
    const timer = clock.timer(START_MS, () => thread.end());
    const started = (): void => {
      timer.cancel();
      this.#starting.delete(thread);
      this.#startFailures = 0;
      if (this.#isClosed) return;
      this.#busy.add(thread);
      this.release(thread);
    };
    thread.ready.then(started, (error: unknown) => {
      timer.cancel();
      this.#starting.delete(thread);
      if (!this.#isClosed) this.#startFailed(thread, error);
    });
  }

  #startFailed(thread: T | undefined, error: unknown): void {
    if (thread === undefined) this.#reportLoss(error);
    else this.#end(thread, error);
    this.#startAfter(backoffMs(START_BACKOFF, ++this.#startFailures));
    this.#grow();
  }

  #end(thread: T, why: unknown): void {
    thread.end();
    this.#report("thread-stopped");
    if (why !== undefined) this.#reportLoss(why);
  }

  #report(type: string): void {
    this.#options.observer.observe({ type, pool: this.#options.name, threads: this.#size });
  }

  #reportLoss(cause: unknown): void {
    const why = cause instanceof Error ? cause.message : String(cause);
    this.#options.observer.observe({ type: "thread-lost", level: "warn", pool: this.#options.name, why });
  }
}
