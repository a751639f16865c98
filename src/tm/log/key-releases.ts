/** Batches the releases of held idempotency keys. A key whose release is lost in a crash is never deleted. */
import type { ManagerContext } from "../manager-settings.ts";
import { releaseKeys } from "./idempotency-keys.ts";
import { ROWS_PER_STEP } from "./retention.ts";

const DELAY_MS = 500;

export class KeyReleases {
  readonly #context: ManagerContext;
  readonly #pending: string[] = [];
  #flushing: Promise<void> = Promise.resolve();

  constructor(context: ManagerContext) {
    this.#context = context;
  }

  add(keys: readonly string[]): void {
    const { lifetime } = this.#context;
    if (lifetime.isStopped) return;
    if (this.#pending.length === 0) void lifetime.sleep(DELAY_MS).then(() => this.flush());
    this.#pending.push(...keys);
  }

  /** Resolves when all keys so far are released, or the manager has stopped. */
  flush(): Promise<void> {
    const { lifetime, emit } = this.#context;
    const failed = (error: unknown): void => emit({ type: "log-failed", operation: "release keys", error });
    this.#flushing = this.#flushing.then(async () => {
      while (this.#pending.length > 0) {
        const keys = this.#pending.splice(0, ROWS_PER_STEP);
        await lifetime.persist(() => releaseKeys(this.#context, keys), failed);
      }
    });
    return this.#flushing;
  }
}
