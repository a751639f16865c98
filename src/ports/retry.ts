/**
 * Retries asynchronous work with a limit on attempts, a deadline, backoff and cancellation.
 * Owns    whether another attempt starts, and the delay before it.
 * Leaves  the formula to `base/backoff.ts`, and the decision whether an error is safe to retry to the caller.
 * Source  Metcalfe & Boggs 1976 (Ethernet), section 4 (binary exponential backoff).
 */
import { assert } from "../base/assert.ts";
import { type Backoff, backoffMs } from "../base/backoff.ts";
import { type Clock, sleep } from "./clock.ts";
import type { Random } from "./random.ts";

export interface RetryPorts {
  readonly clock: Pick<Clock, "monotonicMs" | "timer">;
  /** Required with jitter. Without jitter no random number is drawn. */
  readonly random?: Pick<Random, "unit">;
}

export interface RetryPolicy extends Backoff {
  /** The maximum number of attempts, including the first one. Default: no limit. */
  readonly maxAttempts?: number | undefined;
  /** No attempt starts later than this after the first one. A running attempt is not interrupted. Default: no limit. */
  readonly timeoutMs?: number | undefined;
  /** Ends the current delay and prevents further attempts. The first attempt always runs. */
  readonly signal?: AbortSignal | undefined;
}

export interface RetryCallOptions extends RetryPolicy {
  /** Returns true if the work may be retried after this error. `attempt` counts from 1. */
  readonly retryIf: (error: unknown, attempt: number) => boolean;
  /** Called before each delay, for logs and metrics. */
  readonly onRetry?: (error: unknown, attempt: number) => void;
}

/**
 * Calls `work` until it succeeds. Rejects with the error of the last attempt if `retryIf` returns false, a limit is
 * reached, or the signal is aborted.
 *
 * ```ts
 * await retry(ports, { ...constantDelay(100), maxAttempts: 5, retryIf: (error) => hasCode(error, "TIMEOUT") }, send);
 * ```
 */
export async function retry<T>(
  ports: RetryPorts,
  options: RetryCallOptions,
  work: (attempt: number) => T | Promise<T>,
): Promise<T> {
  const retries = new Retries(ports, options);
  for (;;) {
    const { attempt } = retries;
    try {
      return await work(attempt);
    } catch (error) {
      const delayMs = options.retryIf(error, attempt) ? retries.nextDelayMs() : undefined;
      if (delayMs === undefined) throw error;
      options.onRetry?.(error, attempt);
      await sleep(ports.clock, delayMs, options.signal);
      if (options.signal?.aborted === true) throw error;
    }
  }
}

/**
 * The attempts of one operation, for loops that `retry` cannot express: those that retry on a result, or that fail
 * over to another node between attempts. The deadline starts at construction.
 *
 * ```ts
 * const retries = new Retries(ports, policy);
 * while (!(await tryToLock())) if (!(await retries.wait())) throw timeoutError();
 * ```
 */
export class Retries {
  readonly #ports: RetryPorts;
  readonly #policy: RetryPolicy;
  readonly #deadlineMs: number;
  #attempt = 1;

  constructor(ports: RetryPorts, policy: RetryPolicy) {
    assert((policy.jitter ?? 0) === 0 || ports.random !== undefined, "jitter requires the random port");
    this.#ports = ports;
    this.#policy = policy;
    const { timeoutMs } = policy;
    this.#deadlineMs = timeoutMs === undefined ? Number.POSITIVE_INFINITY : ports.clock.monotonicMs() + timeoutMs;
  }

  /** The number of the current attempt, from 1. */
  get attempt(): number {
    return this.#attempt;
  }

  /** Records a failed attempt. Returns the delay before the next one, or undefined if there must be none. */
  nextDelayMs(): number | undefined {
    const { maxAttempts = Number.POSITIVE_INFINITY, jitter = 0, signal } = this.#policy;
    const remainingMs = this.#deadlineMs - this.#ports.clock.monotonicMs();
    if (this.#attempt >= maxAttempts || remainingMs <= 0 || signal?.aborted === true) return undefined;
    const random = jitter === 0 ? undefined : this.#ports.random?.unit();
    return Math.min(remainingMs, backoffMs(this.#policy, this.#attempt++, random));
  }

  /** Records a failed attempt and waits for the delay. Resolves with false if there must be no further attempt. */
  async wait(): Promise<boolean> {
    const delayMs = this.nextDelayMs();
    if (delayMs === undefined) return false;
    await sleep(this.#ports.clock, delayMs, this.#policy.signal);
    return this.#policy.signal?.aborted !== true;
  }
}
