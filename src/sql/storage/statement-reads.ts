/**
 * A running statement's access to stored rows. Contract only; `sql-statement.ts` implements it on
 * `txn/transaction-service.ts`.
 *
 * Every statement has one snapshot for all of its reads, however many calls they take, and it does not see its own
 * writes. Otherwise an UPDATE that moves rows forward in an index would visit them again (the Halloween problem), and
 * `INSERT INTO t SELECT … FROM t` would never end. The writes of the transaction's earlier statements are visible.
 */
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import type { RangeScans, RowLockState, RowPage } from "../../txn/transaction-service.ts";
import type { MaybePromise } from "../maybe-promise.ts";

export type StoredValues = readonly (Uint8Array | undefined)[];
export type StoredRow = readonly [key: Uint8Array, value: Uint8Array];

/** All methods fail with `SqlError`. */
export interface StatementReads {
  /** One value per key, undefined for a missing one. Synchronous unless it has to wait. Calls may overlap. */
  get(keys: readonly Uint8Array[]): MaybePromise<StoredValues>;
  /** Yields pages of rows in key order. The next page is prefetched while the caller processes the current one. */
  scan(range: KeyRange, options?: StatementScanOptions): AsyncIterable<readonly StoredRow[]>;
  /** Reads the first page of many ranges in one round trip. A range without a page has to be read with `scan`. */
  firstPages(scans: RangeScans): MaybePromise<readonly (RowPage | undefined)[]>;
}

export interface StatementScanOptions {
  readonly isReversed?: boolean;
  /** How many rows the caller will need at most. Default: all. */
  readonly limit?: number;
  /** How many rows the caller probably needs. Limits the size of the first page. */
  readonly firstRows?: number | undefined;
  /** The range probably has many rows, so `program` is used after a few raw ones (sql-txn/raw-rows-first). */
  readonly isLarge?: boolean | undefined;
  /**
   * Builds a row program (`query/programs/`) for a scan in key order. Called once the scan turns out to be large. From
   * then on, any page may contain the program's output instead of raw rows.
   */
  readonly program?: (() => MaybePromise<Uint8Array | undefined>) | undefined;
}

/** What to do if another transaction has locked a row: wait, fail with 55P03, or skip the row. */
export type LockWait = "wait" | "nowait" | "skip";

/** NOWAIT or SKIP LOCKED, for the reads that find the rows to lock. `storages`: those of the rows and their indexes. */
export interface ReadsForLock {
  readonly wait: Exclude<LockWait, "wait">;
  readonly storages: readonly number[];
}

export interface StatementWrites extends StatementReads {
  /**
   * Locks rows that the statement has read. `changed`: another transaction has written or deleted the row since the
   * statement's snapshot. At READ COMMITTED the statement is then retried as a new one; at higher levels this fails
   * with 40001. `busy`: only with `skip`; the row was not locked.
   */
  lock(keys: readonly Uint8Array[], strength: LockStrength, wait: LockWait): MaybePromise<readonly RowLockState[]>;
  /** Locks keys, existing or not, and reads their values, which at READ COMMITTED may be newer than the snapshot. */
  getLocked(keys: readonly Uint8Array[], strength: LockStrength): Promise<readonly (Uint8Array | undefined)[]>;

  /**
   * Waits for transactions that write these keys, and reads their current values. If none has a value, all stay locked
   * for an insert. Otherwise no new lock is kept.
   */
  reserve(keys: readonly Uint8Array[]): Promise<StoredValues>;

  // The order of writes does not matter: a row may take a key that another row of the statement vacates. A large
  // statement (`write-set.ts`) reports its duplicates later, and cannot look up its writes.

  /** Inserts an entry that must not exist. Returns false for a duplicate within this statement. */
  insert(key: Uint8Array, value: Uint8Array): boolean;
  /** Like `insert`, for a key that no other row can have. Needs no existence check and no lock. */
  add(key: Uint8Array, value: Uint8Array): void;
  /**
   * Sets a new value for an entry that the statement has locked, or that is protected by another lock. Returns false
   * for a duplicate: another row of the statement has taken this key with `insert`. `locks`: acquire or upgrade the
   * lock at the end of the statement.
   */
  update(key: Uint8Array, value: Uint8Array, strength?: "update" | "no-key-update", locks?: boolean): boolean;
  /** `locks`: as for `update`. Use it for a key that another row may take, so that its inserter waits. */
  remove(key: Uint8Array, locks?: boolean): void;
  /** Whether the statement has overwritten or removed this entry. DML in WITH may visit a row twice. */
  hasReplaced(key: Uint8Array): boolean;
  /** Whether the statement has removed the entry without replacing it. Its reads still see the old entry. */
  hasRemoved(key: Uint8Array): boolean;
}
