/**
 * Schedules work that grows with the data concurrently with a node's other work: one slice per event-loop iteration.
 * Timers, heartbeats and small requests run in between. A node has one lane, so ten long reads delay them no
 * more than one does.
 *
 * lane/one-slice-per-turn. All jobs together run at most about one slice per iteration (`base/slices.ts`): an iteration
 *     starts no slice once its budget is used up.
 * lane/short-jobs-first. Jobs that have run few slices have priority over those that have run many, but the latter get
 *     every second iteration. So a list of 1,000 rows does not wait for a list of a million, and neither starves.
 * lane/one-long-job. Of the jobs that have run many slices, only the oldest continues. So at most one large response is
 *     partially built at any time, however many were requested concurrently. But a job whose slice recorded no work
 *     moves to the back of the queue: it is blocked, possibly by a later job. A checksum waits for a compaction, and
 *     the compaction for a read.
 * lane/ends-once. Each job ends exactly once, with its result, its error, or CLOSED. Its `finally` blocks have run by
 *     then.
 *
 * Example: a client lists 60 MB (A), and meanwhile another one lists 1 MB (B).
 *     iteration 1: A   2: A   …   9: B   10: A   11: B, which is done   12: A   …
 */
import { AlthingError } from "../base/errors.ts";
import { SliceMeter, type Steps } from "../base/slices.ts";
import { type Clock, named } from "./clock.ts";

/** lane/short-jobs-first. After this many slices a job counts as long. */
const SHORT_SLICES = 4;

export type JobResult<T> =
  { readonly type: "done"; readonly value: T } | { readonly type: "failed"; readonly error: unknown };

interface Job {
  /** Names the job in reports of a blocked event loop. */
  readonly cause: string;
  /** Runs one slice. True: the job has ended. */
  readonly slice: () => boolean;
  readonly drop: (error: AlthingError) => void;
  slices: number;
}

export class BackgroundLane {
  /** The meter on which jobs record their work. */
  readonly meter: SliceMeter;
  readonly #clock: Clock;
  /** In scheduling order. */
  #short: Job[] = [];
  /** lane/one-long-job. */
  #long: Job[] = [];
  #longIsNext = false;
  #isScheduled = false;
  #isClosed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.meter = new SliceMeter(clock.sliceUnits);
  }

  /**
   * Runs `steps` in slices and then calls `onEnd`. The first slice runs synchronously if this iteration has budget
   * left, so a small job ends before `run` returns.
   */
  run<T>(cause: string, steps: Steps<T>, onEnd: (end: JobResult<T>) => void): void {
    const job: Job = {
      cause,
      slices: 0,
      slice: () => {
        let step: IteratorResult<void, T>;
        try {
          step = steps.next();
        } catch (error) {
          onEnd({ type: "failed", error });
          return true;
        }
        if (step.done === true) onEnd({ type: "done", value: step.value });
        return step.done === true;
      },
      drop: (error) => {
        steps.return(undefined as T); // runs its `finally` blocks; the value is unused
        onEnd({ type: "failed", error });
      },
    };
    if (this.#isClosed) {
      this.#clock.afterIteration(() => job.drop(closed()));
      return;
    }
    if (this.#hasJobs || this.meter.isExhausted || !this.#slice(job)) this.#short.push(job);
    this.#schedule();
  }

  /** Like `run`, but returns a promise. */
  do<T>(cause: string, steps: Steps<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.run(cause, steps, (end) => (end.type === "done" ? resolve(end.value) : reject(end.error)));
    });
  }

  /**
   * Resolves when a slice may begin. For asynchronous work, which awaits this before each of its slices. After `close`
   * there are no other jobs, and it resolves in the next iteration.
   */
  pause(cause: string): Promise<void> {
    return new Promise((resolve) => {
      if (this.#isClosed) {
        this.#clock.afterIteration(resolve);
        return;
      }
      this.#short.push({
        cause,
        slices: 0,
        slice: () => {
          this.meter.spend(this.#clock.sliceUnits); // the caller's work counts as this iteration's slice
          resolve();
          return true;
        },
        drop: () => resolve(),
      });
      this.#schedule();
    });
  }

  /** lane/ends-once: ends all jobs with CLOSED. */
  close(): void {
    this.#isClosed = true;
    const jobs = [...this.#short, ...this.#long];
    this.#short = [];
    this.#long = [];
    for (const job of jobs) job.drop(closed());
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    const iterate = (): void => {
      this.#isScheduled = false;
      this.meter.refill();
      this.#runSlices();
      if (this.meter.isTouched || this.#hasJobs) this.#schedule();
    };
    if (this.#hasJobs) this.#clock.laterIteration(iterate);
    else this.#clock.afterIteration(iterate); // only to refill the budget for the next iteration
  }

  get #hasJobs(): boolean {
    return this.#short.length + this.#long.length > 0;
  }

  /** lane/one-slice-per-turn. */
  #runSlices(): void {
    while (!this.meter.isExhausted) {
      const isLong = this.#short.length === 0 || (this.#longIsNext && this.#long.length > 0);
      const job = (isLong ? this.#long : this.#short).shift();
      if (job === undefined) return;
      this.#longIsNext = !isLong;
      const before = this.meter.total;
      if (this.#slice(job)) continue;
      if (this.#isClosed) job.drop(closed());
      else if (isLong && this.meter.total > before) this.#long.unshift(job);
      else (job.slices < SHORT_SLICES ? this.#short : this.#long).push(job); // lane/short-jobs-first
      return; // even with budget left: the job may be waiting for an event between iterations
    }
  }

  #slice(job: Job): boolean {
    job.slices++;
    return named(this.#clock, job.cause, job.slice);
  }
}

function closed(): AlthingError {
  return new AlthingError("CLOSED", "Cannot finish: the node is being closed; nothing was changed");
}
