/**
 * Runs reads of an engine on a pool of reader threads, one read per thread. It is for many short reads whose responses
 * are bounded, such as the pages of large scans. `reader-lane.ts` is for reads whose responses are not.
 *
 * reader-pool/retried-once. A read whose thread exits or hangs is repeated once in another thread. So the loss of a
 *     thread does not move the read to the caller's thread, and a read that ends every thread ends at most two.
 */
import { AlthingError } from "../../base/errors.ts";
import { markExclusive } from "../../base/exclusive-memory.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Observer } from "../../ports/observer.ts";
import { ThreadPool } from "../../ports/thread-pool.ts";
import type { ReaderJob, ReadOutcome } from "./reader-lane.ts";
import type { ReaderRequest, ReaderResponse, ReaderThread } from "./reader-thread.ts";

/** A slice takes about 20 ms. The timeout counts ticks, so a node that was suspended does not end its threads. */
const TICK_MS = 500;
const LOST_TICKS = 20;

export class ReaderPool {
  readonly #threads: ThreadPool<ReaderThread>;
  readonly #clock: Clock;
  readonly #observer: Observer;
  #lastRun = 0;
  #isClosed = false;

  constructor(
    start: () => ReaderThread,
    threadsMax: number,
    { clock, observer }: { readonly clock: Clock; readonly observer: Observer },
  ) {
    this.#threads = new ThreadPool({ name: "scan", start, threadsMax, clock, observer });
    this.#clock = clock;
    this.#observer = observer;
  }

  /**
   * Runs a job in the next free thread. `prepare` is called when the read has a thread, once per attempt, and returns
   * undefined if the job cannot run there. `isNeeded` is checked before each slice.
   * Throws the job's error, ABORTED if the response is no longer needed, or CLOSED.
   */
  async read(prepare: () => Promise<ReaderJob | undefined>, isNeeded: () => boolean): Promise<ReadOutcome> {
    const first = await this.#attempt(prepare, isNeeded);
    const outcome = first.type === "lost" ? await this.#attempt(prepare, isNeeded) : first; // reader-pool/retried-once
    if (outcome.type === "lost") this.reportFallback();
    return outcome;
  }

  /** Counts a read that its caller must do without a thread. */
  reportFallback(): void {
    this.#observer.observe({ type: "thread-fallback", pool: "scan" });
  }

  /** Stops the threads. Running and queued reads fail with CLOSED. */
  close(): void {
    this.#isClosed = true;
    this.#threads.close();
  }

  async #attempt(prepare: () => Promise<ReaderJob | undefined>, isNeeded: () => boolean): Promise<ReadOutcome> {
    const thread = await this.#threads.acquire();
    this.#checkOpen();
    if (thread === undefined) {
      this.reportFallback();
      return { type: "fallback" };
    }
    try {
      if (!isNeeded()) throw aborted();
      const job = await prepare();
      return job === undefined ? { type: "fallback" } : await this.#execute(thread, job, isNeeded);
    } finally {
      this.#threads.release(thread);
    }
  }

  async #execute(thread: ReaderThread, job: ReaderJob, isNeeded: () => boolean): Promise<ReadOutcome> {
    const { work, input } = job;
    const run = ++this.#lastRun;
    const response: Uint8Array[] = [];
    let slice = await this.#request(thread, { type: "begin", run, work, input }).finally(job.opened);
    for (; slice.type === "slice"; slice = await this.#request(thread, { type: "next", run })) {
      if (slice.output.length > 0) response.push(slice.output);
      markExclusive(slice.output);
      if (slice.isDone) {
        this.#observer.observe({ type: "read-in-thread", work });
        return { type: "done", response };
      }
      if (!isNeeded()) {
        await this.#request(thread, { type: "drop", run });
        throw aborted();
      }
    }
    if (slice.type === "failed") throw new AlthingError(slice.code, slice.message, { details: slice.details });
    return slice;
  }

  /** Discards the thread if it exits or does not respond. */
  async #request(
    thread: ReaderThread,
    request: ReaderRequest,
  ): Promise<ReaderResponse | Extract<ReadOutcome, { readonly type: "lost" }>> {
    let ticks = 0;
    const tick = (): void => {
      if (++ticks === LOST_TICKS) thread.end();
      else timer = this.#clock.timer(TICK_MS, tick);
    };
    let timer = this.#clock.timer(TICK_MS, tick);
    try {
      return await thread.request(request);
    } catch (cause) {
      this.#checkOpen();
      this.#threads.discard(thread, cause);
      return { type: "lost", cause };
    } finally {
      timer.cancel();
    }
  }

  #checkOpen(): void {
    if (this.#isClosed)
      throw new AlthingError("CLOSED", "Cannot finish the read: the node is being closed; nothing was changed");
  }
}

const aborted = (): AlthingError =>
  new AlthingError("ABORTED", "Cannot finish the read: its result is no longer needed");
