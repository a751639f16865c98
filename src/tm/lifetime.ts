/**
 * The waits of one manager, which all end when it stops. One shared AbortSignal would do the same, but Node.js warns
 * when a signal has more than ten listeners.
 */
import { AssertionError } from "../base/assert.ts";
import { type Backoff, backoffMs } from "../base/backoff.ts";
import { AlthingError } from "../base/errors.ts";
import type { RunPorts } from "../database/transaction-runner.ts";

/** For the second phase and for writes of the log. The cap bounds the delay after a resource has returned. */
export const BACKOFF: Backoff = { initialDelayMs: 50, maxDelayMs: 5_000, jitter: 0.5 };

export class Lifetime {
  readonly #ports: RunPorts;
  readonly #waits = new Set<() => void>();
  #isStopped = false;

  constructor(ports: RunPorts) {
    this.#ports = ports;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  stop(): void {
    this.#isStopped = true;
    for (const end of this.#waits) end();
  }

  /** Resolves after the delay, or when the manager stops. */
  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.#wait(delayMs, resolve));
  }

  /** Settles like `work`. Fails with TIMEOUT or CLOSED if that takes too long, and aborts the signal of `work`. */
  call<T>(action: string, timeoutMs: number, work: (signal: AbortSignal) => T | PromiseLike<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const controller = new AbortController();
      const cancel = this.#wait(timeoutMs, () => {
        const error = this.#isStopped
          ? new AlthingError("CLOSED", `Cannot ${action}: the transaction manager is closed`)
          : new AlthingError("TIMEOUT", `Cannot ${action}: no response after ${timeoutMs} ms`);
        reject(error);
        controller.abort(error);
      });
      if (controller.signal.aborted) return;
      void (async () => await work(controller.signal))().then(resolve, reject).finally(cancel);
    });
  }

  /** Calls `work` until it succeeds, with capped backoff. Resolves with undefined when the manager stops. */
  async persist<T>(
    work: () => Promise<T>,
    onError: (error: unknown, failures: number) => void,
  ): Promise<T | undefined> {
    for (let failures = 1; !this.#isStopped; failures++) {
      try {
        return await work();
      } catch (error) {
        if (error instanceof AssertionError) throw error;
        if (!this.isStopped) onError(error, failures);
      }
      await this.sleep(backoffMs(BACKOFF, failures, this.#ports.random.unit()));
    }
    return undefined;
  }

  /** Returns a function that cancels the wait. */
  #wait(delayMs: number, callback: () => void): () => void {
    if (this.#isStopped) {
      callback();
      return () => undefined;
    }
    const cancel = (): void => {
      timer.cancel();
      this.#waits.delete(end);
    };
    const end = (): void => {
      cancel();
      callback();
    };
    const timer = this.#ports.clock.timer(delayMs, end);
    this.#waits.add(end);
    return cancel;
  }
}
