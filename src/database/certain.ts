/** Retries an idempotent operation while its outcome is unknown. */
import { hasCode } from "../base/errors.ts";

/** Each attempt has already waited for a response. */
const TRIES_MAX = 5;

/** Fails with OUTCOME_UNKNOWN after the last attempt, and immediately with any other error. */
export async function certain<T>(work: () => Promise<T>): Promise<T> {
  for (let tries = 1; ; tries++) {
    try {
      return await work();
    } catch (error) {
      if (!hasCode(error, "OUTCOME_UNKNOWN") || tries === TRIES_MAX) throw error;
    }
  }
}
