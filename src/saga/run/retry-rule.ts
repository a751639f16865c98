/**
 * When the next attempt begins.
 * Source  Metcalfe & Boggs 1976 (Ethernet), section 4 (binary exponential backoff).
 */

import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import type { RetryOptions } from "../context.ts";

/** `initialDelayMs` doubles with each attempt. */
export interface RetryRule {
  readonly maxAttempts: number;
  readonly initialDelayMs: number;
  readonly maxDelayMs: number;
}

const PAUSE_MS = 100;
const PAUSE_MS_MAX = 30_000;

/** What the program has set, and what it has not. Fails with AlthingError REQUEST_INVALID. */
export function retryOf(doing: string, { retry = {} }: { readonly retry?: RetryOptions }): RetryRule {
  checkKnownOptions(doing, retry, ["maxAttempts", "initialDelayMs", "maxDelayMs"]);
  const { maxAttempts = Number.POSITIVE_INFINITY, initialDelayMs = PAUSE_MS, maxDelayMs = PAUSE_MS_MAX } = retry;
  const invalid = (why: string): AlthingError => new AlthingError("REQUEST_INVALID", `Cannot ${doing}: ${why}`);
  if (!(maxAttempts >= 1)) throw invalid("retry.maxAttempts must be a number from 1");
  if (!(initialDelayMs >= 0 && maxDelayMs >= 0)) throw invalid("the pauses of retry must be numbers from 0");
  return { maxAttempts, initialDelayMs, maxDelayMs: Math.min(maxDelayMs, Number.MAX_SAFE_INTEGER) }; // JSON has no infinity
}

/** A compensation is repeated until it succeeds. */
export const undoRetry: RetryRule = { maxAttempts: Number.POSITIVE_INFINITY, initialDelayMs: 200, maxDelayMs: 60_000 };

/** Half of it is random (`unit`, in [0, 1)), so that a service that comes back is not asked by everybody at once. */
export function pauseAfter(attempt: number, { initialDelayMs, maxDelayMs }: RetryRule, unit: number): number {
  const longest = Math.min(maxDelayMs, initialDelayMs * 2 ** Math.min(attempt - 1, 30));
  return Math.round(longest * (0.5 + unit / 2));
}
