/**
 * When the next attempt begins.
 * Source  Metcalfe & Boggs 1976 (Ethernet), section 4 (binary exponential backoff).
 */

import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import type { RetryOptions } from "../context.ts";

/** `pauseMs` doubles with each attempt. */
export interface RetryRule {
  readonly attemptsMax: number;
  readonly pauseMs: number;
  readonly pauseMsMax: number;
}

const PAUSE_MS = 100;
const PAUSE_MS_MAX = 30_000;

/** What the program has set, and what it has not. Fails with AlthingError REQUEST_INVALID. */
export function retryOf(doing: string, { retry = {} }: { readonly retry?: RetryOptions }): RetryRule {
  checkKnownOptions(doing, retry, ["attemptsMax", "pauseMs", "pauseMsMax"]);
  const { attemptsMax = Number.POSITIVE_INFINITY, pauseMs = PAUSE_MS, pauseMsMax = PAUSE_MS_MAX } = retry;
  const invalid = (why: string): AlthingError => new AlthingError("REQUEST_INVALID", `Cannot ${doing}: ${why}`);
  if (!(attemptsMax >= 1)) throw invalid("retry.attemptsMax must be a number from 1");
  if (!(pauseMs >= 0 && pauseMsMax >= 0)) throw invalid("the pauses of retry must be numbers from 0");
  return { attemptsMax, pauseMs, pauseMsMax: Math.min(pauseMsMax, Number.MAX_SAFE_INTEGER) }; // JSON has no infinity
}

/** A compensation is repeated until it succeeds. */
export const undoRetry: RetryRule = { attemptsMax: Number.POSITIVE_INFINITY, pauseMs: 200, pauseMsMax: 60_000 };

/** Half of it is random (`unit`, in [0, 1)), so that a service that comes back is not asked by everybody at once. */
export function pauseAfter(attempt: number, { pauseMs, pauseMsMax }: RetryRule, unit: number): number {
  const longest = Math.min(pauseMsMax, pauseMs * 2 ** Math.min(attempt - 1, 30));
  return Math.round(longest * (0.5 + unit / 2));
}
