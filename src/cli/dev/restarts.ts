/**
 * Decides when a node that ended by itself is restarted: soon at first, then later each time, and not forever. A node
 * that ends again and again has a problem, and nobody looks for it while the node seems to come back.
 */
import { backoffMs } from "../../base/backoff.ts";
export interface RestartPolicy {
  /** Milliseconds before the first restart; the delay doubles with each further restart in a row. */
  readonly firstMs: number;
  /** The number of restarts in a row. */
  readonly maxAttempts: number;
  /** After serving for so many milliseconds, a node's next end counts as the first again. */
  readonly steadyMs: number;
}

export const devRestarts: RestartPolicy = { firstMs: 1_000, maxAttempts: 5, steadyMs: 10_000 };

export interface Restart {
  /** Counts from 1. */
  readonly attempt: number;
  readonly inMs: number;
}

export class Restarts {
  readonly #policy: RestartPolicy;
  /** Restarts in a row, by node. */
  readonly #attempts = new Map<number, number>();

  constructor(policy: RestartPolicy) {
    this.#policy = policy;
  }

  get maxAttempts(): number {
    return this.#policy.maxAttempts;
  }

  /** True if the node's last start was a restart from here. */
  isTrying(id: number): boolean {
    return this.#attempts.has(id);
  }

  /** The node ended after it had served for `servedMs`. Undefined: there were enough restarts. */
  next(id: number, servedMs: number): Restart | undefined {
    const before = servedMs >= this.#policy.steadyMs ? 0 : (this.#attempts.get(id) ?? 0);
    if (before >= this.#policy.maxAttempts) {
      this.forget(id);
      return undefined;
    }
    this.#attempts.set(id, before + 1);
    const backoff = { initialDelayMs: this.#policy.firstMs, maxDelayMs: Number.POSITIVE_INFINITY };
    return { attempt: before + 1, inMs: backoffMs(backoff, before + 1) };
  }

  /** Starts the count over, because the node was started or killed on purpose. */
  forget(id: number): void {
    this.#attempts.delete(id);
  }
}
