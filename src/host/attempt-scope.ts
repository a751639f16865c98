/** Tracks which run a step's code belongs to, across `await`, to detect a step that waits for its own run. */
import { AsyncLocalStorage } from "node:async_hooks";

const attempts = new AsyncLocalStorage<{ readonly run: string; hasEnded: boolean }>();

export const attemptScope = {
  /** With the run "", `work` belongs to no step. */
  within: <T>(run: string, work: () => T): T => {
    const attempt = { run, hasEnded: false };
    const result = attempts.run(attempt, work);
    if (run === "") return result; // its rejection must remain unhandled
    const end = (): void => void (attempt.hasEnded = true);
    if (result instanceof Promise) result.then(end, end);
    // Another thenable may execute a query for each call of `then`, so it never counts as ended.
    else if (typeof result !== "object" || result === null || !("then" in result)) end();
    return result;
  },
  current: (): string | undefined => attempts.getStore()?.run,
  running: (): string | undefined => (attempts.getStore()?.hasEnded === true ? undefined : attempts.getStore()?.run),
};
