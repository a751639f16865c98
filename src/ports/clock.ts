/** Time for the node. `host/` reads the machine's clocks; `sim/` computes time from the seed. */
export interface Timer {
  cancel(): void;
}

export interface Clock {
  /**
   * Milliseconds on a clock that never jumps and is independent of wall time; fractions are allowed. Protocols use this
   * clock only.
   */
  monotonicMs(): number;
  /** Milliseconds since 1970, for people to read. It may jump, so no protocol decides by it. */
  wallMs(): number;
  /** Calls back once, not before `delayMs` have passed. */
  timer(delayMs: number, callback: () => void): Timer;
  /**
   * Calls back once, after the input of this turn of the event loop was handled: for work that is collected during a
   * turn and done together.
   */
  afterTurn(callback: () => void): void;
  /**
   * Calls back once, as soon as the microtask queue is empty: every promise chain that waits for neither a timer nor
   * I/O has run to its end. Absent: `afterTurn` guarantees that.
   */
  afterMicrotasks?(callback: () => void): void;
  /**
   * Calls back once in a later turn: timers and input come first. For long work in slices (`background-lane.ts`). In the
   * simulator some time passes until then, as if the slice had taken it.
   */
  laterTurn(callback: () => void): void;
  /**
   * How much work one slice has, in the units of `base/slices.ts`. Slices of the simulator are tiny, so that also little
   * data is cut, and other events come in between.
   */
  readonly sliceUnits: number;
  /** Does `work`, and names it in the report of a turn that took too long. Absent: nobody reports that. */
  during?<T>(cause: string, work: () => T): T;
}

/** Does `work`, and names it if the clock reports long turns. */
export function named<T>(clock: Clock, cause: string, work: () => T): T {
  return clock.during === undefined ? work() : clock.during(cause, work);
}

/** As `Clock.afterMicrotasks`, for any clock. */
export function afterMicrotasks(clock: Clock, callback: () => void): void {
  if (clock.afterMicrotasks === undefined) clock.afterTurn(callback);
  else clock.afterMicrotasks(callback);
}

/** Resolves after `delayMs`, or early when the signal aborts: the caller then looks at the signal. */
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
