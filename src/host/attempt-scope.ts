/** Tracks which run a step's code belongs to, across `await`, to detect a step that waits for its own run. */
import { AsyncLocalStorage } from "node:async_hooks";

const attempts = new AsyncLocalStorage<{ run: string | undefined }>();

export const attemptScope = {
  /** The scope ends with the promise of `work`. A timer or a queue that it has created may later serve other code. */
  within: <T>(run: string, work: () => T): T => {
    const attempt: { run: string | undefined } = { run };
    const result = attempts.run(attempt, work);
    const end = (): void => void (attempt.run = undefined);
    if (result instanceof Promise) result.then(end, end);
    // Another thenable may execute a query for each call of `then`, so its scope stays.
    else if (typeof result !== "object" || result === null || !("then" in result)) end();
    return result;
  },
  current: (): string | undefined => attempts.getStore()?.run,
};
