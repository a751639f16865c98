/**
 * Retries an idempotent operation while its outcome is unknown.
 *
 * retry-idempotent/unknown-stays-unknown. Once an attempt may have committed, a retry that is rejected before it has
 *     read the state fails with OUTCOME_UNKNOWN. Its own error would tell the caller that nothing was changed.
 */
import { AlthingError, hasCode } from "../base/errors.ts";

/** Each attempt has already waited for a response. */
const ATTEMPTS_MAX = 5;

/** Fails with OUTCOME_UNKNOWN after the last attempt, and immediately after any other error. */
export async function retryIdempotent<T>(operation: () => Promise<T>): Promise<T> {
  let unknown: AlthingError | undefined;
  for (let attempt = 1; ; attempt++) {
    try {
      return await operation();
    } catch (error) {
      if (unknown !== undefined && isRejected(error)) {
        const message = `${unknown.message}; a retry failed with ${error.code}`;
        throw new AlthingError("OUTCOME_UNKNOWN", message, { cause: error });
      }
      if (!hasCode(error, "OUTCOME_UNKNOWN") || attempt === ATTEMPTS_MAX) throw error;
      unknown = error;
    }
  }
}

/** CONFLICT comes from the operation itself, which has read the state. */
const isRejected = (error: unknown): error is AlthingError =>
  error instanceof AlthingError &&
  (error.retry === "safe" ? error.code !== "CONFLICT" : ["ACCESS_DENIED", "UNAUTHENTICATED"].includes(error.code));
