/**
 * The statements that an application's function runs in a transaction, such as on a client of `pg` or `mysql2`.
 *
 * A missing `await` must not commit half of the function's work. So the transaction waits for the statements that are
 * still running when the function returns, and for those that start immediately after them.
 */
import { Deferred } from "../base/deferred.ts";

/**
 * Simulations await their statements, so there is no port. It is read once, because tests may install fake timers. A
 * browser lacks it, and loads this module without using it.
 */
const afterIteration = Reflect.get(globalThis, "setImmediate") as (callback: () => void) => unknown;

/** Resolves after all promise continuations that are due, however long their chains are. */
export const nextIteration = (): Promise<void> => new Promise((resolve) => afterIteration(resolve));

/** Ends the wait for a loop that never stops. */
const WAITS_MAX = 1_000;
/** Ends such a loop if it never yields to the event loop: a node in the caller's thread can respond in microtasks. */
export const LATE_CALLS_MAX = 10_000;

type Callback = (...results: unknown[]) => void;

export const isCallback = (arg: unknown): arg is Callback => typeof arg === "function";

/** Fails a call of a callback API: through its callback, or by throwing if it has none. */
export function failCall(error: Error, args: readonly unknown[]): undefined {
  const callback = args.find(isCallback);
  if (callback === undefined) throw error;
  queueMicrotask(() => callback(error));
  return undefined;
}

export class RunningStatements {
  #count = 0;
  #idle: Deferred<void> | undefined;

  get isIdle(): boolean {
    return this.#count === 0;
  }

  /** Returns `statement` itself, so its caller resumes no later than without this call. */
  add<T>(statement: Promise<T>): Promise<T> {
    const end = (): void => {
      if (--this.#count === 0) this.#idle?.resolve();
    };
    this.#count++;
    statement.then(end, end);
    return statement;
  }

  /** Returns the result of `send`. Its statement runs until that promise settles, or its callback is called. */
  track(args: readonly unknown[], send: (args: readonly unknown[]) => unknown): unknown {
    let hasEnded = false; // both drivers call some callbacks twice after an error
    const end = (): void => {
      if (!hasEnded && --this.#count === 0) this.#idle?.resolve();
      hasEnded = true;
    };
    const ending =
      (callback: Callback): Callback =>
      (...results) => {
        end();
        callback(...results);
      };
    const result = send(args.map((arg) => (isCallback(arg) ? ending(arg) : arg)));
    if (result instanceof Promise || args.some(isCallback)) this.#count++;
    return result instanceof Promise ? result.finally(end) : result;
  }

  /** Resolves when no statement runs. Calls `check` before each wait, and at the end. Fails if they never stop. */
  async drain(check?: () => void): Promise<void> {
    for (let waits = 0; waits < WAITS_MAX; waits++) {
      // A query builder sends a statement, or closes a stream, some microtasks or ticks after its call.
      await nextIteration();
      check?.();
      if (this.#count === 0) return;
      this.#idle = new Deferred();
      await this.#idle.promise;
    }
    throw new Error("statements keep starting after its function has returned; add the missing await");
  }
}
