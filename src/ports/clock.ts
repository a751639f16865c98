/** Time for the node. `host/` reads the machine's clocks; `sim/` computes time from the seed. */
import { alignedDelayMs } from "../base/beat.ts";

export interface Timer {
  cancel(): void;
}

export interface Clock {
  /** Milliseconds, with fractions, on a clock that never jumps. Protocols use only this clock. */
  monotonicMs(): number;
  /** Milliseconds since 1970, for display. It may jump, so no guarantee depends on it. */
  wallMs(): number;
  /** Calls back once, not before `delayMs` have passed. */
  timer(delayMs: number, callback: () => void): Timer;
  /** Calls back once, after the I/O of this event-loop iteration. For work that is batched per iteration. */
  afterIteration(callback: () => void): void;
  /**
   * For a callback of `afterIteration`: calls back once in the same iteration, when the frames that were sent so far
   * have left. Absent: they leave immediately.
   */
  afterSends?(callback: () => void): void;
  /**
   * Calls back once, as soon as the microtask queue is empty: every promise chain that waits for neither a timer nor
   * I/O has run to its end. Absent: `afterIteration` guarantees that.
   */
  afterMicrotasks?(callback: () => void): void;
  /**
   * Calls back once in a later event-loop iteration, after timers and I/O. For long, sliced work
   * (`background-lane.ts`). The simulator advances time until then, to model the slice's duration.
   */
  laterIteration(callback: () => void): void;
  /**
   * The budget of one slice, in the units of `base/slices.ts`. The simulator's slices are tiny, so that even small
   * inputs yield and interleave with other events.
   */
  readonly sliceUnits: number;
  /** Runs `work`, and names it in reports of a blocked event loop. Absent: there are no such reports. */
  during?<T>(cause: string, work: () => T): T;
}

/** Runs `work`, and names it if the clock reports a blocked event loop. */
export function named<T>(clock: Clock, cause: string, work: () => T): T {
  return clock.during === undefined ? work() : clock.during(cause, work);
}

/** As `Clock.afterMicrotasks`, for any clock. */
export function afterMicrotasks(clock: Clock, callback: () => void): void {
  if (clock.afterMicrotasks === undefined) clock.afterIteration(callback);
  else clock.afterMicrotasks(callback);
}

/** Calls back about every `intervalMs` until it is cancelled, at times when an idle node wakes anyway. */
export function every(clock: Pick<Clock, "timer" | "monotonicMs">, intervalMs: number, callback: () => void): Timer {
  const arm = (): Timer =>
    clock.timer(alignedDelayMs(clock.monotonicMs(), intervalMs), () => {
      timer = arm();
      callback();
    });
  let timer = arm();
  return { cancel: () => timer.cancel() };
}

/** Resolves after `delayMs`, or early when the signal aborts: the caller then checks the signal. */
export function sleep(clock: Pick<Clock, "timer">, delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted === true) {
      resolve();
      return;
    }
    const done = (): void => {
      timer.cancel();
      signal?.removeEventListener("abort", done);
      resolve();
    };
    const timer = clock.timer(delayMs, done);
    signal?.addEventListener("abort", done, { once: true });
  });
}
