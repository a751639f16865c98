/**
 * The retry policy of steps and compensations.
 * Source  Metcalfe & Boggs 1976 (Ethernet), section 4 (binary exponential backoff).
 */

import { backoffMs } from "../../base/backoff.ts";
import { checkKnownOptions, isAtLeast } from "../../base/known-options.ts";
import type { RetryOptions } from "../context.ts";
import { invalid } from "../failure.ts";

/** `initialDelayMs` doubles with each attempt. */
export interface RetryRule {
  readonly maxAttempts: number;
  readonly initialDelayMs: number;
  readonly maxDelayMs: number;
}

const INITIAL_DELAY_MS = 100;
const MAX_DELAY_MS = 30_000;

/** Validates the `retry` option and applies the defaults. Fails with AlthingError REQUEST_INVALID. */
export function retryOf(doing: string, { retry = {} }: { readonly retry?: RetryOptions }): RetryRule {
  checkKnownOptions(doing, retry, ["maxAttempts", "initialDelayMs", "maxDelayMs"]);
  const {
    maxAttempts = Number.POSITIVE_INFINITY,
    initialDelayMs = INITIAL_DELAY_MS,
    maxDelayMs = MAX_DELAY_MS,
  } = retry;
  if (!isAtLeast(maxAttempts, 1)) throw invalid(doing, "retry.maxAttempts must be a number of at least 1");
  if (!isAtLeast(initialDelayMs, 0) || !isAtLeast(maxDelayMs, 0))
    throw invalid(doing, "retry.initialDelayMs and retry.maxDelayMs must be at least 0");
  // JSON has no infinity
  return { maxAttempts, initialDelayMs, maxDelayMs: Math.min(maxDelayMs, Number.MAX_SAFE_INTEGER) };
}

/** A compensation is retried until it succeeds. */
export const undoRetry: RetryRule = { maxAttempts: Number.POSITIVE_INFINITY, initialDelayMs: 200, maxDelayMs: 60_000 };

/** Returns the delay after a failed attempt. Jitter keeps runs from overloading a service that has just recovered. */
export function retryDelayMs(attempt: number, rule: RetryRule, random: number): number {
  return Math.round(backoffMs({ ...rule, jitter: 0.5 }, attempt, random));
}
