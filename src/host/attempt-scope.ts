/** Tracks which run a step's code belongs to, across `await`, to detect a step that waits for its own run. */
import { AsyncLocalStorage } from "node:async_hooks";

const runs = new AsyncLocalStorage<string>();

export const attemptScope = {
  within: <T>(run: string, work: () => T): T => runs.run(run, work),
  current: (): string | undefined => runs.getStore(),
};
