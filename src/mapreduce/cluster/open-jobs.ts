/**
 * Reports whether there are open jobs, and rarely reads the database while there are none. A read every second would
 * keep the tablet from becoming quiescent, which is much of the cost of an idle cluster.
 * Leaves  waiting to `database/key-watch.ts`. Each submission writes the row `channel` in its transaction
 *         (`job-store.ts`).
 */
import type { Database } from "../../database/database.ts";
import type { KeyWatch } from "../../database/key-watch.ts";
import { textValues } from "../../database/value-codec.ts";
import type { Clock } from "../../ports/clock.ts";
import { key } from "./job-rows.ts";
import { JobStore } from "./job-store.ts";

/** The jobs are read again after this time even without a notification. */
const RECHECK_MS = 60_000;

export class OpenJobs {
  readonly #jobStore: JobStore;
  readonly #watch: KeyWatch;
  readonly #clock: Clock;
  #isNotified = false;
  #isWatched = false;
  #recheckAtMs = 0;

  constructor(db: Pick<Database, "withValues">, clock: Clock, onSubmitted: () => void = () => undefined) {
    this.#jobStore = new JobStore(db);
    this.#clock = clock;
    this.#watch = db.withValues(textValues, "reserved").watch(({ type }) => {
      this.#isNotified = true;
      this.#isWatched = false;
      if (type === "changed") onSubmitted();
    });
  }

  /** One call at a time. Fails as a read does. */
  async exist(): Promise<boolean> {
    if (!this.#isNotified && this.#clock.monotonicMs() < this.#recheckAtMs) return false;
    this.#isNotified = false;
    this.#recheckAtMs = 0;
    // Before the read, or a job between the two would be missed
    const isWatched = await this.#watch.add([key("channel")]);
    if (await this.#jobStore.hasOpenJobs()) return true;
    if (isWatched) this.#recheckAtMs = this.#clock.monotonicMs() + RECHECK_MS;
    return false;
  }

  /** Instead of `exist`, while the node has a worker: keeps the notifications coming, without a read. */
  async listen(): Promise<void> {
    if (this.#isWatched) return;
    this.#isWatched = true;
    // After a failure, the worker still polls.
    if (!(await this.#watch.add([key("channel")]).catch(() => false))) this.#isWatched = false;
  }

  close(): void {
    this.#watch.close();
  }
}
