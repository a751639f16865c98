/**
 * Retains old row versions for the long-running transactions of this node, such as that of `pg_dump`. Otherwise a
 * transaction would fail with 40001 after ten minutes, when the GC horizon passes its start.
 * Leaves  the hold itself, and its expiry when this node dies, to `database/held-snapshot.ts`.
 *
 * Short transactions pay nothing for this. Each round lists the open transactions, and then takes a timestamp. A
 * transaction that a round sees for the first time began after the previous round had made its list, so the timestamp
 * of the round before that one is older than its snapshot:
 *
 *     round 1 takes 100; round 2 lists; T begins at 195; round 2 takes 200; round 3 sees T; round 4 sees T, holds 100
 */
import type { Timestamp } from "../../base/timestamp.ts";
import { openDatabase } from "../../database/database.ts";
import { type Holding, newSnapshot, renewHold } from "../../database/held-snapshot.ts";
import { BackgroundTask, type StepResult } from "../../ports/background-task.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";

type Options = Pick<SqlServerOptions, "transactions" | "clock" | "random" | "observer" | "tasks">;

/** `past`: the snapshot of AS OF SYSTEM TIME, which is older than the transaction. */
type OpenTransaction = { readonly past?: { readonly at: Timestamp } | undefined };

const ROUND_MS = 30_000;

export class LongTransactions {
  readonly #options: Options;
  readonly #open: () => readonly OpenTransaction[];
  readonly #afterRound: (() => Promise<void>) | undefined;
  readonly #task: BackgroundTask;
  readonly #starts = new WeakMap<object, Timestamp>();
  /** The timestamps of the last two rounds. Undefined before `start`. */
  #rounds: { readonly older: Timestamp; readonly newer: Timestamp } | undefined;
  #hold: { readonly at: Timestamp; readonly holding: Holding } | undefined;

  /** `open`: one object for each open transaction, the same as long as it is open. `afterRound` shares the wake-up. */
  constructor(options: Options, open: () => readonly OpenTransaction[], afterRound?: () => Promise<void>) {
    this.#afterRound = afterRound;
    this.#options = options;
    this.#open = open;
    this.#task = new BackgroundTask(options, {
      name: "sql-long-transactions",
      step: () => this.#round(),
      intervalMs: () => (this.#rounds === undefined ? undefined : ROUND_MS),
    });
  }

  /** `first`: a timestamp from before the first transaction. */
  start(first: Timestamp): void {
    this.#rounds = { older: first, newer: first };
    this.#task.wake(ROUND_MS);
  }

  /** The hold expires after some minutes. */
  close(): void {
    this.#task.stop();
    this.#hold?.holding.leave();
  }

  async #round(): Promise<StepResult> {
    if (this.#rounds === undefined) return "idle";
    const { older, newer } = this.#rounds;
    let oldest: Timestamp | undefined;
    const open = this.#open();
    for (const transaction of open) {
      const start = this.#starts.get(transaction);
      if (start === undefined) this.#starts.set(transaction, transaction.past?.at ?? older);
      else if (oldest === undefined || start < oldest) oldest = start;
    }
    // A full disk may be waiting for the release. A new reader of the past needs the hold until it has its own.
    if (oldest === undefined && open.every(({ past }) => past === undefined)) void this.#hold?.holding.end();
    this.#holdAt(oldest);
    const next = await newSnapshot(this.#options.transactions).catch((error: unknown) => {
      this.#task.reportError(error);
      return newer; // an older timestamp only retains more
    });
    this.#rounds = { older: newer, newer: next };
    await this.#afterRound?.().catch((error: unknown) => this.#task.reportError(error));
    return "idle";
  }

  /** The previous hold is abandoned instead of released, so that it lasts until the new one is written. */
  #holdAt(at: Timestamp | undefined): void {
    if (at === this.#hold?.at) return;
    const { transactions, clock, random } = this.#options;
    this.#hold?.holding.leave();
    this.#hold = undefined;
    if (at === undefined) return;
    const db = openDatabase(transactions, { clock, random });
    this.#hold = { at, holding: renewHold(db, { clock, random }, { at }) };
  }
}
