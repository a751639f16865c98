/**
 * The main thread's side of a reader thread: scheduling reads on it, and handling its exit or hang.
 * Owns    the thread. It starts on the first read, and stops after a minute of inactivity to free its memory.
 *
 * reader-lane/one-at-a-time. One response is built at a time, and nothing is prepared for queued reads. So at most one
 *     unfinished response is in memory, however many were requested concurrently.
 * reader-lane/failure-isolated. If the thread exits or hangs, only its current read fails. The next read gets a new
 *     thread.
 * reader-lane/bounded-wait. No read waits long for an unresponsive thread. Queued reads fall back to the main thread.
 * reader-lane/opened-once. A job's `opened` is called exactly once: when the thread has its view of the engine, or when
 *     it is certain that it will get none. Until then the caller retains the data that the view must contain.
 *
 * Example: B is queued while the thread reads for A, and then the disk hangs.
 *     0 s  A's slice begins   2 s  B falls back to the main thread   10 s  the thread is terminated, and A fails
 *
 * The timeouts count timer ticks rather than milliseconds. A node that was itself suspended for a minute sees one tick
 * afterwards, and then the response.
 */
import { Deferred } from "../../base/deferred.ts";
import { AlthingError, messageOf } from "../../base/errors.ts";
import { markExclusive } from "../../base/exclusive-memory.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Observer } from "../../ports/observer.ts";
import type { ReaderRequest, ReaderResponse, ReaderThread } from "./reader-thread.ts";

const TICK_MS = 500;
/** reader-lane/bounded-wait. */
const STUCK_TICKS = 4;
/** reader-lane/failure-isolated. */
const LOST_TICKS = 20;
const IDLE_MS = 60_000;
/** Each stream keeps a view of the engine open, and the engine allows only a few hundred. */
const STREAMS_MAX = 16;
/** The backoff after the thread has failed to start. */
const BACKOFF_MS = 60_000;

export interface ReaderJob {
  readonly work: string;
  /** The underlying buffers are transferred to the thread, so they must hold nothing else. */
  readonly input: readonly Uint8Array[];
  /** reader-lane/opened-once. If it throws, the read ends with that error. */
  readonly opened: () => void;
}

export type ReadOutcome =
  | { readonly type: "done"; readonly response: readonly Uint8Array[] }
  /** The thread is currently unavailable. The caller must read on the main thread, in slices. */
  | { readonly type: "fallback" }
  /** reader-lane/failure-isolated. The read might crash or block the caller's thread too: never retry it there. */
  | { readonly type: "lost"; readonly cause: unknown };

type RequestResult = ReaderResponse | Exclude<ReadOutcome, { readonly type: "done" }>;

const FALLBACK = { type: "fallback" } as const;

export class ReaderLane {
  readonly #start: () => ReaderThread;
  readonly #clock: Clock;
  readonly #observer: Observer;
  #thread: ReaderThread | undefined;
  /** Whether the current thread became ready in time. */
  #started: Deferred<boolean> | undefined;
  /** reader-lane/one-at-a-time. True while a read has the thread. */
  #isBusy = false;
  /** reader-lane/one-at-a-time. The queued reads, mostly in call order. Each resolves to whether it gets the thread. */
  #waiting: Deferred<boolean>[] = [];
  #isStuck = false;
  #isClosed = false;
  #backoffUntilMs = Number.NEGATIVE_INFINITY;
  #lastRun = 0;
  #streams = 0;
  /** Resolves when the last request has its response. */
  #lastRequest: Promise<void> = Promise.resolve();
  #idle: Timer | undefined;

  constructor(start: () => ReaderThread, { clock, observer }: { readonly clock: Clock; readonly observer: Observer }) {
    this.#start = start;
    this.#clock = clock;
    this.#observer = observer;
  }

  /**
   * Runs a job in the thread. `prepare` is called when this read reaches the front of the queue, and returns undefined
   * if the job cannot run there. `isNeeded` is checked before each slice. `isFirst`: skip the queue, because the job's
   * input is already in memory.
   * Throws the job's error, ABORTED if the response is no longer needed, or CLOSED.
   */
  async read(
    prepare: () => Promise<ReaderJob | undefined>,
    isNeeded: () => boolean,
    { isFirst = false }: { readonly isFirst?: boolean } = {},
  ): Promise<ReadOutcome> {
    if (!(await this.#acquire(isFirst))) return FALLBACK;
    try {
      if (!isNeeded()) throw aborted();
      const thread = await this.#running();
      const job = thread === undefined ? undefined : await prepare();
      if (thread === undefined || job === undefined) return FALLBACK;
      return await this.#execute(thread, job, isNeeded);
    } finally {
      this.#release();
    }
  }

  /**
   * Streams a job's response at the caller's pace, interleaved with other reads. The job should need little memory.
   * Returns false if the thread cannot start or continue it; the caller then produces the rest itself.
   */
  async *stream(prepare: () => Promise<ReaderJob | undefined>): AsyncGenerator<Uint8Array, boolean, void> {
    if (this.#streams >= STREAMS_MAX || !(await this.#acquire(true))) return false;
    this.#streams++;
    const run = ++this.#lastRun;
    let isInProgress = false;
    try {
      const begun = await this.#begin(prepare, run);
      if (begun === undefined) return false;
      const { thread, work } = begun;
      for (let { slice } = begun; ; slice = await this.#request(thread, work, { type: "next", run })) {
        isInProgress = slice.type === "slice" && !slice.isDone;
        if (slice.type !== "slice") return false;
        if (slice.output.length > 0) yield slice.output;
        if (!slice.isDone) continue;
        this.#observer.observe({ type: "read-in-thread", work });
        return true;
      }
    } finally {
      this.#streams--;
      if (isInProgress && this.#thread !== undefined) await this.#request(this.#thread, "drop", { type: "drop", run });
    }
  }

  /** Runs the first slice of a stream. The caller holds the thread, which is released here. */
  async #begin(
    prepare: () => Promise<ReaderJob | undefined>,
    run: number,
  ): Promise<{ thread: ReaderThread; work: string; slice: RequestResult } | undefined> {
    try {
      const thread = await this.#running();
      const job = thread === undefined ? undefined : await prepare();
      if (thread === undefined || job === undefined) return undefined;
      const { work, input, opened } = job;
      try {
        return {
          thread,
          work,
          slice: await this.#request(thread, work, { type: "begin", run, work, input, isStream: true }),
        };
      } finally {
        opened();
      }
    } finally {
      this.#release();
    }
  }

  /** Stops the thread. Running and queued reads fail with CLOSED. */
  close(): void {
    this.#isClosed = true;
    this.#idle?.cancel();
    this.#thread?.end();
    this.#thread = undefined;
    this.#started?.resolve(false);
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const one of waiting) one.reject(closed());
  }

  // reader-lane/one-at-a-time: the queue

  #acquire(isFirst: boolean): Promise<boolean> | boolean {
    if (this.#isClosed) throw closed();
    if (this.#isStuck || this.#clock.monotonicMs() < this.#backoffUntilMs) return false;
    this.#idle?.cancel();
    if (!this.#isBusy) {
      this.#isBusy = true;
      return true;
    }
    const waiter = new Deferred<boolean>();
    if (isFirst) this.#waiting.unshift(waiter);
    else this.#waiting.push(waiter);
    return waiter.promise;
  }

  #release(): void {
    const next = this.#waiting.shift();
    if (next !== undefined) return next.resolve(true); // `#isBusy` stays true
    this.#isBusy = false;
    this.#scheduleIdleStop();
  }

  /** Schedules the shutdown of an idle thread. */
  #scheduleIdleStop(): void {
    if (this.#thread === undefined) return;
    this.#idle = this.#clock.timer(IDLE_MS, () => {
      if (this.#streams > 0) return this.#scheduleIdleStop();
      this.#thread?.end();
      this.#thread = undefined;
    });
  }

  // The thread

  /** Returns the thread once it is ready. Undefined: it failed to start, or is slow and left for a later read. */
  async #running(): Promise<ReaderThread | undefined> {
    if (this.#thread !== undefined) return this.#thread; // ready: `#isStuck` keeps reads away until then
    const thread = this.#start();
    const started = new Deferred<boolean>();
    this.#thread = thread;
    this.#started = started;
    this.#watch(thread, thread.ready).then(
      () => started.resolve(true),
      (cause: unknown) => {
        this.#lost(thread, "start", cause);
        this.#backoffUntilMs = this.#clock.monotonicMs() + BACKOFF_MS;
        this.#fallBackAll();
      },
    );
    const isReady = await started.promise;
    if (this.#isClosed) throw closed();
    return isReady ? thread : undefined;
  }

  async #execute(thread: ReaderThread, job: ReaderJob, isNeeded: () => boolean): Promise<ReadOutcome> {
    const { work, input, opened } = job;
    const run = ++this.#lastRun;
    const response: Uint8Array[] = [];
    let isOpen = false;
    const open = (): void => {
      if (isOpen) return;
      isOpen = true;
      opened();
    };
    let isInProgress = false;
    try {
      for (let request: ReaderRequest = { type: "begin", run, work, input }; ; request = { type: "next", run }) {
        isInProgress = false;
        const slice = await this.#request(thread, work, request);
        if (slice.type === "lost" || slice.type === "fallback") return slice;
        isInProgress = slice.type === "slice" && !slice.isDone;
        open();
        if (slice.type === "failed") throw new AlthingError(slice.code, slice.message, { details: slice.details });
        if (slice.output.length > 0) response.push(slice.output);
        markExclusive(slice.output);
        if (slice.isDone) {
          this.#observer.observe({ type: "read-in-thread", work });
          return { type: "done", response };
        }
        if (!isNeeded()) throw aborted();
      }
    } finally {
      if (isInProgress) await this.#request(thread, work, { type: "drop", run });
      open();
    }
  }

  /**
   * Sends a request after all earlier ones have their responses. `lost`: the thread exited or hung during this request.
   * `fallback`: another request has brought the thread down.
   */
  async #request(thread: ReaderThread, work: string, request: ReaderRequest): Promise<RequestResult> {
    const before = this.#lastRequest;
    const responded = new Deferred<void>();
    this.#lastRequest = responded.promise;
    await before;
    try {
      if (this.#isClosed) throw closed();
      if (thread !== this.#thread) return FALLBACK;
      return await this.#watch(thread, thread.request(request));
    } catch (cause) {
      if (this.#isClosed) throw closed();
      this.#lost(thread, work, cause);
      return { type: "lost", cause };
    } finally {
      responded.resolve();
    }
  }

  #lost(thread: ReaderThread, work: string, cause: unknown): void {
    thread.end(); // it may still be running
    if (this.#isClosed) return;
    this.#thread = undefined;
    const why = messageOf(cause);
    this.#observer.observe({ type: "reader-thread-lost", level: "warn", work, why });
  }

  /** Terminates the thread if it does not respond. The promise then rejects. */
  async #watch<T>(thread: ReaderThread, response: Promise<T>): Promise<T> {
    let ticks = 0;
    const tick = (): void => {
      ticks++;
      if (ticks === STUCK_TICKS) {
        this.#isStuck = true;
        this.#fallBackAll();
      }
      if (ticks === LOST_TICKS) thread.end();
      else timer = this.#clock.timer(TICK_MS, tick);
    };
    let timer = this.#clock.timer(TICK_MS, tick);
    try {
      return await response;
    } finally {
      timer.cancel();
      this.#isStuck = false;
    }
  }

  /** reader-lane/bounded-wait. */
  #fallBackAll(): void {
    this.#started?.resolve(false); // has no effect if the thread is ready
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const one of waiting) one.resolve(false);
  }
}

function aborted(): AlthingError {
  return new AlthingError("ABORTED", "Cannot finish the read: its result is no longer needed");
}

function closed(): AlthingError {
  return new AlthingError("CLOSED", "Cannot finish the read: the node is being closed; nothing was changed");
}
