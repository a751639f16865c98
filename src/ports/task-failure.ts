/** The error path of background tasks that read rows. */
import { AssertionError } from "../base/assert.ts";
import { isCoreError, messageOf } from "../base/errors.ts";
import type { Observer } from "./observer.ts";

/**
 * Ends one round or item of a task that is repeated later. Operating errors are expected, and are not reported. Others
 * come from a row that the task cannot read, and are logged. Only a failed assertion is rethrown, and stops the node.
 */
export function reportTaskFailure(observer: Observer, task: string, error: unknown): void {
  if (error instanceof AssertionError) throw error;
  if (isCoreError(error) && error.code !== "REQUEST_INVALID" && error.code !== "DATA_CORRUPT") return;
  observer.observe({
    type: "task-failed",
    level: isCoreError(error) ? "warn" : "error",
    task,
    why: messageOf(error),
  });
}
