/**
 * A weighted semaphore. It limits bytes in memory or concurrent operations, and callers wait in a queue for capacity.
 *
 * semaphore/capacity. The held weight never exceeds the capacity, except for a single larger request, which runs alone.
 * semaphore/fifo. Requests are granted in order of arrival, so small requests cannot starve a large one.
 */
import { assert } from "./assert.ts";

export class Semaphore {
  readonly #capacity: number;
  readonly #waiting: { readonly weight: number; readonly grant: () => void }[] = [];
  #held = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /**
   * Returns undefined if the weight is granted immediately, otherwise a promise. The caller must release it. If
   * `signal` aborts the wait, the promise rejects with its reason, and nothing is held.
   */
  acquire(weight = 1, signal?: AbortSignal): Promise<void> | undefined {
    if (this.#waiting.length === 0 && this.#fits(weight)) {
      this.#held += weight;
      return undefined;
    }
    if (signal === undefined) return new Promise((grant) => void this.#waiting.push({ weight, grant }));
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const leave = (): void => {
        this.#waiting.splice(this.#waiting.indexOf(request), 1);
        this.release(0); // the next request may fit
        reject(signal.reason);
      };
      const grant = (): void => {
        signal.removeEventListener("abort", leave);
        resolve();
      };
      const request = { weight, grant };
      this.#waiting.push(request);
      signal.addEventListener("abort", leave, { once: true });
    });
  }

  release(weight = 1): void {
    assert(weight <= this.#held, "semaphore/capacity: released more than was acquired");
    this.#held -= weight;
    for (let next = this.#waiting[0]; next !== undefined && this.#fits(next.weight); next = this.#waiting[0]) {
      this.#waiting.shift();
      this.#held += next.weight;
      next.grant();
    }
  }

  /** Holds `weight` while `work` runs. `signal` aborts only the wait. */
  async run<T>(work: () => Promise<T>, weight = 1, signal?: AbortSignal): Promise<T> {
    await this.acquire(weight, signal);
    try {
      return await work();
    } finally {
      this.release(weight);
    }
  }

  #fits(weight: number): boolean {
    return this.#held === 0 || this.#held + weight <= this.#capacity;
  }
}
