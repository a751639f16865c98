/**
 * The catch-up phase of an online schema change. It updates what DDL built from one snapshot of a table by replaying
 * the table's change log in rounds, and takes the table lock for the last round (design/sql.md#online-schema-changes).
 * Owns    the order of rounds, throttling writers, and the final locks.
 * Leaves  what is derived from a row to its `CatchUpTarget`; the log to `rewrite-log.ts`.
 *
 * catch-up/exact-snapshot. After a round, each target reflects exactly the rows of the round's snapshot. The writes of
 *     a round are one statement, in which their order does not matter. So any duplicate existed in the table at that
 *     snapshot.
 * catch-up/last-round-locked. The last round's snapshot is newer than the table lock.
 * catch-up/converges. Rounds get shorter. While writers are more than half as fast as a round, it holds the table lock
 *     until it is ahead again. Writers then wait for about twice the work that they have just caused, regardless of
 *     table size.
 * catch-up/same-catalog. Every snapshot has the table's definition that the statement started with. Its lock can be
 *     lost in a leader change; rows may then have a newer schema, and the log may have been withdrawn.
 *
 * Without catch-up/exact-snapshot: rows 1 and 2 swap the values a and b of a unique column, and are in different
 * batches. If row 1 got b before row 2 lost it, the statement would fail on a duplicate that never existed.
 */
import { EXTRA_LOCK_TIMEOUT_MS, LOCK_ATTEMPTS_MAX } from "../catalog/ddl-locks.ts";
import { LogReader } from "../dml/rewrite-log.ts";
import { hasState } from "../sql-error.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";
import type { StatementReads, StoredRow } from "../storage/statement-reads.ts";

export interface RoundReads {
  /** The snapshot of the previous round. */
  readonly before: StatementReads;
  /** The snapshot of this round. It also shows the targets' storages as the previous round left them. */
  readonly now: StatementReads;
}

/** A table copy, a new index, or a row validation. Begins a round. */
export type CatchUpTarget = (reads: RoundReads) => TargetRound;

export interface TargetRound {
  /** Replaces what was written for the rows with these keys. `rows`: those that exist now. Each key comes once. */
  replace(keys: readonly Uint8Array[], rows: readonly StoredRow[]): Promise<void>;
  /** Sends the writes. Until then none is sent, because releasing the table lock rolls back to a savepoint. */
  finish(): Promise<void>;
}

export interface CatchUpOptions {
  /** The statement's transaction, at READ COMMITTED. */
  readonly transaction: SqlTransaction;
  /** The storage ids of the table's rows and of its change log. */
  readonly rows: number;
  readonly log: number;
  readonly batchRows: number;
  /** catch-up/same-catalog, for all snapshots so far. Fails with 40001. */
  readonly checkCatalog: () => Promise<void>;
  /** Called before a table is locked (catalog-lease/gate). */
  readonly revokeLeases: () => Promise<void>;
  /** Yields during long work. Fails if the client has cancelled. */
  readonly pause: () => Promise<void>;
}

export class CatchUp {
  readonly #options: CatchUpOptions;
  readonly #log: LogReader;
  readonly #targets: CatchUpTarget[] = [];
  #reads: StatementReads;
  /** catch-up/converges: the entries that arrived during this round, minus half of those that it has processed. */
  #debt = 0;
  /** catch-up/converges: the savepoint before the table lock, set while writers are blocked. */
  #throttle: number | undefined;

  private constructor(options: CatchUpOptions) {
    this.#options = options;
    this.#log = new LogReader(options.log, options.batchRows);
    this.#reads = options.transaction.statement();
  }

  /** Takes the first snapshot. The log must already be announced. */
  static async begin(options: CatchUpOptions): Promise<CatchUp> {
    const catchUp = new CatchUp(options);
    await catchUp.#reads.get([storagePrefix(options.rows)]); // takes the snapshot
    await options.checkCatalog();
    await catchUp.#log.poll(catchUp.#reads, options.pause);
    catchUp.#log.take(); // the snapshot already includes these changes
    return catchUp;
  }

  /** The snapshot that the targets reflect. */
  get reads(): StatementReads {
    return this.#reads;
  }

  /** Adds a target, which must reflect all rows of `reads`. */
  follow(target: CatchUpTarget): void {
    this.#targets.push(target);
  }

  /** On return, the targets have all changes, and the table and `others` (row storages) are locked. */
  async finish(others: readonly number[]): Promise<void> {
    const { transaction, rows, batchRows } = this.#options;
    let order = [rows, ...others];
    for (let attempt = 1; ; attempt++) {
      await this.#converge();
      const isLast = attempt === LOCK_ATTEMPTS_MAX;
      const savepoint = await transaction.savepoint();
      const busy = await this.#lock(order, isLast ? undefined : EXTRA_LOCK_TIMEOUT_MS);
      if (busy === undefined) {
        const now = await this.#poll(); // catch-up/last-round-locked
        // Writers of this table continued while we waited for another table.
        if (isLast || order[0] === rows || this.#log.backlog <= batchRows) return await this.#round(now, false);
      }
      await transaction.rollBackTo(savepoint);
      // Writers take these locks in any order, so the blocking writer may be waiting for a lock that we held.
      const first = busy ?? rows;
      order = [first, ...order.filter((storage) => storage !== first)];
    }
  }

  /** Returns the storage whose lock timed out, if any. */
  async #lock(storageIds: readonly number[], extraTimeoutMs: number | undefined): Promise<number | undefined> {
    await this.#options.revokeLeases();
    for (const [i, storage] of storageIds.entries()) {
      const waitMs = i === 0 ? undefined : extraTimeoutMs;
      try {
        await this.#options.transaction.statement().getLocked([storagePrefix(storage)], "update", waitMs);
      } catch (error) {
        if (waitMs === undefined || !hasState(error, "55P03")) throw error;
        return storage;
      }
    }
    return undefined;
  }

  /**
   * Runs rounds until the backlog is one batch, or only what writers commit in one burst: by catch-up/converges any
   * more would have been halved.
   */
  async #converge(): Promise<void> {
    for (let last = Number.POSITIVE_INFINITY; ;) {
      const now = await this.#poll();
      const { backlog } = this.#log;
      if (backlog <= this.#options.batchRows || backlog > 0.75 * last) return;
      last = backlog;
      await this.#round(now, true);
    }
  }

  /**
   * Takes a new snapshot and reads the log up to it. A long read is followed by another, or the entries that arrived
   * meanwhile would count as debt.
   */
  async #poll(): Promise<StatementReads> {
    const { transaction, batchRows, pause } = this.#options;
    for (let last = Number.POSITIVE_INFINITY; ;) {
      const now = transaction.statement();
      const found = await this.#log.poll(now, pause);
      if (found <= batchRows || found > last / 2) return now;
      last = found;
    }
  }

  /** catch-up/exact-snapshot. The log must have been read exactly up to `now`. */
  async #round(now: StatementReads, hasWriters: boolean): Promise<void> {
    await this.#options.checkCatalog();
    const { transaction, rows, batchRows, pause } = this.#options;
    const rounds = this.#targets.map((target) => target({ before: this.#reads, now }));
    this.#debt = 0;
    for await (const keys of this.#log.take().batches(now, transaction.large)) {
      const values = await now.get(keys);
      const found = keys.flatMap((key, i): StoredRow[] => (values[i] === undefined ? [] : [[key, values[i]]]));
      for (const round of rounds) await round.replace(keys, found);
      await pause();
      if (!hasWriters) continue;
      // catch-up/converges. A lead earns no credit, or writers would wait for it later.
      this.#debt = Math.max(0, this.#debt + (await this.#log.poll(transaction.statement(), pause)) - batchRows / 2);
      if (this.#debt === 0) await this.#releaseThrottle();
      else if (this.#debt > batchRows && this.#throttle === undefined) {
        this.#throttle = await transaction.savepoint();
        await this.#lock([rows], undefined);
      }
    }
    await this.#releaseThrottle();
    for (const round of rounds) await round.finish();
    this.#reads = now;
  }

  async #releaseThrottle(): Promise<void> {
    if (this.#throttle === undefined) return;
    await this.#options.transaction.rollBackTo(this.#throttle);
    await this.#options.transaction.release(this.#throttle);
    this.#throttle = undefined;
  }
}
