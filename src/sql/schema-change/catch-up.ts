/**
 * Brings what DDL has made of a table at one snapshot up to date, in rounds over the table's change log, and takes the table's lock for the last one (ADR 49).
 * Owns    the order of rounds, the pace of writers, and the locks at the end.
 * Leaves  what is made of a row to its `Follower`; the log to `change-log.ts`.
 *
 * G3. After a round, each follower has exactly what belongs to the rows of the round's snapshot. First all that belonged to changed rows goes, and only then
 *     the new entries come. So a duplicate is one that the table had at that snapshot.
 * G4. The last round has a snapshot that is newer than the lock of the table.
 * G5. Rounds get shorter. While writers are more than half as fast as a round, it holds the table's lock until it is ahead again. Then they wait for about twice
 *     the work that they have just caused, whatever the size of the table.
 * G6. Each snapshot has the catalog that the statement began with. The lock of the catalog can be lost with a leader; then rows may have a newer shape, and the
 *     log may have been withdrawn.
 *
 * Why G3: rows 1 and 2 swap the values a and b of a unique column, and are in different portions. If row 1 got b before row 2 had lost it, the statement would
 * fail for a duplicate that never was.
 */
import { FURTHER_LOCK_MS, LOCK_ATTEMPTS_MAX } from "../catalog/ddl-locks.ts";
import { SqlError } from "../sql-error.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";
import type { StatementReads, StoredRow } from "../storage/statement-reads.ts";
import { type LoggedChanges, LogReader } from "../dml/change-log.ts";

export interface RoundReads {
  /** The snapshot of the round before. */
  readonly before: StatementReads;
  /** That of this round. It also shows the followers' storages as the round before has left them. */
  readonly now: StatementReads;
}

/** A copy of the table, a new index, or a check of its rows. Both methods may get the same row several times in a round. */
export interface Follower {
  /** Removes what was written for the rows with these keys. */
  remove(keys: readonly Uint8Array[], reads: RoundReads): Promise<void>;
  /** Checks these rows, and writes what belongs to them. */
  add(rows: readonly StoredRow[], reads: RoundReads): Promise<void>;
}

export interface CatchUpOptions {
  /** That of the statement, at READ COMMITTED. */
  readonly transaction: SqlTransaction;
  /** The storages of the table's rows, and of its log. */
  readonly rows: number;
  readonly log: number;
  readonly portionRows: number;
  /** G6. Fails with 40001. */
  readonly checkCatalog: (reads: StatementReads) => Promise<void>;
  /** Between parts of long work. Fails if the client has cancelled. */
  readonly pause: () => Promise<void>;
}

export class CatchUp {
  readonly #options: CatchUpOptions;
  readonly #log: LogReader;
  readonly #followers: Follower[] = [];
  #reads: StatementReads;
  /** G5: entries that have come during this round, less half of those that it has done. */
  #debt = 0;
  /** G5: the savepoint before the lock, while writers are held back. */
  #brake: number | undefined;

  private constructor(options: CatchUpOptions) {
    this.#options = options;
    this.#log = new LogReader(options.log, options.portionRows);
    this.#reads = options.transaction.statement();
  }

  /** Takes the first snapshot. The log was announced before. */
  static async begin(options: CatchUpOptions): Promise<CatchUp> {
    const catchUp = new CatchUp(options);
    await options.checkCatalog(catchUp.#reads);
    await catchUp.#log.look(catchUp.#reads, options.pause);
    catchUp.#log.take(); // the snapshot has these changes
    return catchUp;
  }

  /** The snapshot that the followers have. */
  get reads(): StatementReads {
    return this.#reads;
  }

  /** It has all rows of `reads`. */
  follow(follower: Follower): void {
    this.#followers.push(follower);
  }

  /** Ends with the locks of the table and of `others`, which are storages of rows too, and with followers that have all changes. */
  async finish(others: readonly number[]): Promise<void> {
    const { transaction, rows, portionRows } = this.#options;
    let order = [rows, ...others];
    for (let attempt = 1; ; attempt++) {
      await this.#comeClose();
      const isLast = attempt === LOCK_ATTEMPTS_MAX;
      const savepoint = await transaction.savepoint();
      const busy = await this.#lock(order, isLast ? undefined : FURTHER_LOCK_MS);
      if (busy === undefined) {
        const now = await this.#look(); // G4
        // While it waited for another table, the writers of this one went on.
        if (isLast || order[0] === rows || this.#log.backlog <= portionRows) return await this.#round(now, false);
      }
      await transaction.rollBackTo(savepoint);
      // Writers take these locks in any order. Whoever was in the way may be waiting for one that this has got.
      const first = busy ?? rows;
      order = [first, ...order.filter((storage) => storage !== first)];
    }
  }

  /** Returns the storage whose lock did not come in time. */
  async #lock(storages: readonly number[], furtherMs: number | undefined): Promise<number | undefined> {
    for (const [i, storage] of storages.entries()) {
      const waitMs = i === 0 ? undefined : furtherMs;
      try {
        await this.#options.transaction.statement().getLocked([storagePrefix(storage)], "update", waitMs);
      } catch (error) {
        if (waitMs === undefined || !(error instanceof SqlError) || error.sqlState !== "55P03") throw error;
        return storage;
      }
    }
    return undefined;
  }

  /** Until one portion is left, or only what writers commit at once: by G5 anything more would have been halved. */
  async #comeClose(): Promise<void> {
    for (let last = Number.POSITIVE_INFINITY; ; ) {
      const now = await this.#look();
      const { backlog } = this.#log;
      if (backlog <= this.#options.portionRows || backlog > 0.75 * last) return;
      last = backlog;
      await this.#round(now, true);
    }
  }

  /** A new snapshot, up to which the log is read. A long look is followed by another, or what came meanwhile would count as debt. */
  async #look(): Promise<StatementReads> {
    const { transaction, portionRows, pause } = this.#options;
    for (let last = Number.POSITIVE_INFINITY; ; ) {
      const now = transaction.statement();
      const found = await this.#log.look(now, pause);
      if (found <= portionRows || found > last / 2) return now;
      last = found;
    }
  }

  /** G3. The log was read up to `now`, and no further. */
  async #round(now: StatementReads, hasWriters: boolean): Promise<void> {
    await this.#options.checkCatalog(now);
    const reads = { before: this.#reads, now };
    const changes = this.#log.take();
    this.#debt = 0;
    const remove = async (keys: readonly Uint8Array[]): Promise<void> => {
      for (const follower of this.#followers) await follower.remove(keys, reads);
    };
    const add = async (keys: readonly Uint8Array[]): Promise<void> => {
      const values = await now.get(keys);
      const rows = keys.flatMap((key, i): StoredRow[] => (values[i] === undefined ? [] : [[key, values[i]]]));
      for (const follower of this.#followers) await follower.add(rows, reads);
    };
    for (const step of [remove, add]) await this.#pass(changes, now, step, hasWriters);
    await this.#releaseBrake();
    this.#reads = now;
  }

  async #pass(
    changes: LoggedChanges,
    now: StatementReads,
    step: (keys: readonly Uint8Array[]) => Promise<void>,
    hasWriters: boolean,
  ): Promise<void> {
    const { transaction, rows, portionRows, pause } = this.#options;
    for await (const keys of changes.portions(now)) {
      await step(keys);
      await pause();
      if (!hasWriters) continue;
      // G5. A pass is half of the work. Being ahead is not saved up, or writers would wait for it later.
      const done = portionRows / 2;
      this.#debt = Math.max(0, this.#debt + (await this.#log.look(transaction.statement(), pause)) - done / 2);
      if (this.#debt === 0) await this.#releaseBrake();
      else if (this.#debt > portionRows && this.#brake === undefined) {
        this.#brake = await transaction.savepoint();
        await this.#lock([rows], undefined);
      }
    }
  }

  async #releaseBrake(): Promise<void> {
    if (this.#brake === undefined) return;
    await this.#options.transaction.rollBackTo(this.#brake);
    await this.#options.transaction.release(this.#brake);
    this.#brake = undefined;
  }
}
