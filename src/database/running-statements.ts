/**
 * The statements that an application's function runs on a borrowed client of `pg` or `mysql2`.
 *
 * A missing `await` must not commit half of the function's work. So the transaction waits for the statements that are
 * still running when the function returns, and for those that follow them directly.
 */
import { Deferred } from "../base/deferred.ts";

declare const setImmediate: (callback: () => void) => unknown;

/** No simulation has such a client, so there is no port. It is read once, because tests may install fake timers. */
const afterIteration = setImmediate;

type Callback = (...results: unknown[]) => void;

export const isCallback = (arg: unknown): arg is Callback => typeof arg === "function";

export class RunningStatements {
  #count = 0;
  #idle: Deferred<void> | undefined;

  /** Returns the result of `send`. Its statement runs until that promise settles, or its callback is called. */
  track(args: readonly unknown[], send: (args: readonly unknown[]) => unknown): unknown {
    const end = (): void => {
      if (--this.#count === 0) this.#idle?.resolve();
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

  /** Resolves when no statement runs. Calls `check` before each wait, and at the end. */
  async drain(check?: () => void): Promise<void> {
    for (;;) {
      // A query builder sends a statement, or closes a stream, some microtasks or ticks after its call.
      await new Promise<void>((resolve) => afterIteration(resolve));
      check?.();
      if (this.#count === 0) return;
      this.#idle = new Deferred();
      await this.#idle.promise;
    }
  }
}
