/**
 * Exponential backoff with jitter. This is the only backoff formula in the code base: `ports/retry.ts` applies it to
 * asynchronous calls, and the pure state machines call it with their own attempt counters and random numbers.
 * Source  Metcalfe & Boggs 1976 (Ethernet), section 4 (binary exponential backoff).
 */

export interface Backoff {
  /** The delay after the first failure, before jitter. */
  readonly initialDelayMs: number;
  /** The upper bound of the delay, before jitter. Equal to `initialDelayMs` for a constant delay. */
  readonly maxDelayMs: number;
  /** The growth of the delay with each failure. Default 2. */
  readonly factor?: number;
  /** The fraction of the delay that is random, from 0 (the default) to 1. Jitter only shortens a delay. */
  readonly jitter?: number;
}

/** Keeps the power finite, because `0 * Infinity` is NaN. */
const MAX_EXPONENT = 64;

/**
 * Returns the delay in milliseconds after `failures` consecutive failures, counted from 1. `random` is uniform in
 * [0, 1), and is needed only with jitter.
 *
 * With `{ initialDelayMs: 100, maxDelayMs: 500, jitter: 0.5 }` the delays are 50–100, 100–200, 200–400, 250–500, ….
 */
export function backoffMs(backoff: Backoff, failures: number, random = 1): number {
  const { initialDelayMs, maxDelayMs, factor = 2, jitter = 0 } = backoff;
  const delayMs = Math.min(maxDelayMs, initialDelayMs * factor ** Math.min(failures - 1, MAX_EXPONENT));
  return delayMs * (1 - jitter + jitter * random);
}

/** A backoff with the same delay after every failure. */
export const constantDelay = (delayMs: number): Backoff => ({ initialDelayMs: delayMs, maxDelayMs: delayMs });
