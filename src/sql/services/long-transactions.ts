/**
 * Keeps old versions of rows for the transactions of this node that stay open for long, such as that of `pg_dump`. Without it a transaction ends with
 * 40001 after ten minutes, when the GC horizon passes its start.
 * Leaves  the hold itself, and its end when this node dies, to `database/held-snapshot.ts`.
 *
 * Short transactions pay nothing for it. Each round looks which transactions are open, and then takes a timestamp. A transaction that a round sees for the
 * first time began after the round before had looked, so the timestamp of the round before that one is older than its snapshot:
 *
 *     round 1 takes 100;  round 2 looks;  T begins at 195;  round 2 takes 200;  round 3 sees T;  round 4 sees T again, and holds 100
 */
import { isCoreError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { openDatabase } from "../../database/database.ts";
import { type Holding, keepHolding, newSnapshot } from "../../database/held-snapshot.ts";
import { sleep } from "../../ports/clock.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";

const ROUND_MS = 30_000;

export class LongTransactions {
  readonly #options: Pick<SqlServerOptions, "transactions" | "clock" | "random">;
  readonly #open: () => readonly object[];
  readonly #stop = new AbortController();
  #hold: { readonly at: Timestamp; readonly holding: Holding } | undefined;

  /** `open`: one object for each open transaction, the same as long as it is open. */
  constructor(options: Pick<SqlServerOptions, "transactions" | "clock" | "random">, open: () => readonly object[]) {
    this.#options = options;
    this.#open = open;
  }

  /** Until `close`. `first`: a timestamp from before the first transaction. */
  async run(first: Timestamp): Promise<void> {
    const { transactions, clock } = this.#options;
    const { signal } = this.#stop;
    const starts = new WeakMap<object, Timestamp>();
    let [older, newer] = [first, first];
    for (await sleep(clock, ROUND_MS, signal); !signal.aborted; await sleep(clock, ROUND_MS, signal)) {
      let oldest: Timestamp | undefined;
      for (const transaction of this.#open()) {
        const start = starts.get(transaction);
        if (start === undefined) starts.set(transaction, older);
        else if (oldest === undefined || start < oldest) oldest = start;
      }
      this.#holdAt(oldest);
      older = newer;
      try {
        newer = await newSnapshot(transactions);
      } catch (error) {
        if (!isCoreError(error)) throw error; // otherwise the last one has to do
      }
    }
  }

  /** The hold ends by itself after some minutes. */
  close(): void {
    this.#stop.abort();
    this.#hold?.holding.leave();
  }

  /** The hold before is only left, so it lasts until the new one is written. */
  #holdAt(at: Timestamp | undefined): void {
    if (at === this.#hold?.at) return;
    const { transactions, clock, random } = this.#options;
    this.#hold?.holding.leave();
    this.#hold = undefined;
    if (at === undefined) return;
    const db = openDatabase(transactions, { clock, random });
    this.#hold = { at, holding: keepHolding(db, { clock, random }, { at }) };
  }
}
