/** Tracks which savepoints enclose the current code, across `await`, to tell their calls from concurrent ones. */
import { AsyncLocalStorage } from "node:async_hooks";

const enclosing = new AsyncLocalStorage<readonly object[]>();

export const savepointScope = {
  within: <T>(savepoint: object, work: () => T): T => enclosing.run([...(enclosing.getStore() ?? []), savepoint], work),
  isInside: (savepoint: object): boolean => enclosing.getStore()?.includes(savepoint) === true,
  enclosing: (): readonly object[] => enclosing.getStore() ?? [],
};
