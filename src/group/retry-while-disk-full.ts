/** Retries mandatory disk writes until the disk has free space again. */
import { constantDelay } from "../base/backoff.ts";
import { hasCode } from "../base/errors.ts";
import { retry } from "../ports/retry.ts";
import type { CoreDriver } from "./driver.ts";

/** Milliseconds between two attempts. */
export const FULL_RETRY_MS = 1_000;

/** Calls `onDelay` each time the disk is full. Fails if `work` fails for another reason, or if the group closes. */
export function retryWhileDiskFull(driver: CoreDriver, onDelay: () => void, work: () => Promise<void>): Promise<void> {
  const retryIf = (error: unknown): boolean => hasCode(error, "DISK_FULL") && !driver.closed;
  let lastError: unknown;
  const onRetry = (error: unknown): void => {
    lastError = error;
    onDelay();
  };
  return retry(driver.ports, { ...constantDelay(FULL_RETRY_MS), retryIf, onRetry }, (attempt) => {
    if (attempt > 1 && driver.closed) throw lastError;
    return work();
  });
}
