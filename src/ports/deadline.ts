/**
 * The `signal` and `timeoutMs` options of public calls.
 * Source  AbortSignal: DOM Standard, section 3.2.
 */
import { AlthingError } from "../base/errors.ts";
import type { Clock, Timer } from "./clock.ts";

export interface WaitOptions {
  /** Cancels the call, which then fails with ABORTED. A write may still have taken effect. */
  readonly signal?: AbortSignal | undefined;
  /** After this time the call is cancelled and fails with TIMEOUT. A write may still have taken effect. */
  readonly timeoutMs?: number | undefined;
}

export const waitOptionNames = ["signal", "timeoutMs"] as const;

/** Throws AlthingError REQUEST_INVALID. `action` completes the message "Cannot …". */
export function checkWaitOptions(action: string, { signal, timeoutMs }: WaitOptions): void {
  const invalid = (reason: string): AlthingError => new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${reason}`);
  if (timeoutMs !== undefined && (typeof timeoutMs !== "number" || !(timeoutMs >= 0)))
    throw invalid("timeoutMs must be a non-negative number");
  if (signal !== undefined && typeof signal?.addEventListener !== "function")
    throw invalid("signal must be an AbortSignal");
}

/** Settles like `work`, or rejects with the signal's reason as soon as it is aborted. */
export function abortable<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const onAbort = (): void => reject(signal.reason);
    if (signal.aborted) onAbort();
    signal.addEventListener("abort", onAbort, { once: true });
    void work.then(resolve, reject).finally(() => signal.removeEventListener("abort", onAbort));
  });
}

/** Combines the caller's signal and timeout into one signal. The owner must call `close`. */
export class Deadline {
  readonly #controller = new AbortController();
  readonly #callerSignal: AbortSignal | undefined;
  readonly #timer: Timer | undefined;
  readonly #onAbort: () => void;

  /** Throws REQUEST_INVALID for invalid options, and ABORTED if the signal is already aborted. */
  constructor(clock: Pick<Clock, "timer">, action: string, options: WaitOptions) {
    checkWaitOptions(action, options);
    const { signal, timeoutMs } = options;
    const aborted = (): AlthingError =>
      new AlthingError("ABORTED", `Cannot ${action}: the signal was aborted`, { cause: signal?.reason });
    if (signal?.aborted === true) throw aborted();
    this.#callerSignal = signal;
    this.#onAbort = () => this.#controller.abort(aborted());
    signal?.addEventListener("abort", this.#onAbort, { once: true });
    if (timeoutMs === undefined) return;
    this.#timer = clock.timer(timeoutMs, () => {
      this.#controller.abort(new AlthingError("TIMEOUT", `Cannot ${action}: timed out after ${timeoutMs} ms`));
    });
  }

  /** Its reason is the error for the caller. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** Settles like `work`, or rejects as soon as the deadline passes. */
  race<T>(work: Promise<T>): Promise<T> {
    return abortable(work, this.signal);
  }

  /** Acts like the caller's signal. */
  abort(): void {
    this.#onAbort();
  }

  close(): void {
    this.#timer?.cancel();
    this.#callerSignal?.removeEventListener("abort", this.#onAbort);
  }
}

/** Runs `work` under a `Deadline`. Without a signal and a timeout it only calls `work`. */
export function withDeadline<T>(
  clock: Pick<Clock, "timer">,
  action: string,
  options: WaitOptions,
  work: (signal: AbortSignal | undefined) => Promise<T>,
): Promise<T> {
  if (options.signal === undefined && options.timeoutMs === undefined) return work(undefined);
  const run = async (): Promise<T> => {
    const deadline = new Deadline(clock, action, options);
    try {
      return await deadline.race(work(deadline.signal));
    } finally {
      deadline.close();
    }
  };
  return run();
}
