/**
 * How a running statement reaches stored rows. Contract only; `sql-statement.ts` implements it on `txn/transaction-service.ts`.
 *
 * Every statement has one snapshot for all of its reads, however many calls they take, and it does not see its own writes: an UPDATE that moves rows
 * forward in an index would meet them again (the Halloween problem), and `INSERT INTO t SELECT … FROM t` would never end. What earlier statements of
 * the transaction wrote is there.
 */
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import type { RowLockState } from "../../txn/transaction-service.ts";
import type { Soon } from "../soon.ts";

export type StoredValues = readonly (Uint8Array | undefined)[];
export type StoredRow = readonly [key: Uint8Array, value: Uint8Array];

/** All of it fails with `SqlError`. */
export interface StatementReads {
  /** One value for each key; undefined: there is none. A promise only if it has to wait. Several calls at once are fine. */
  get(keys: readonly Uint8Array[]): Soon<StoredValues>;
  /** Pages of rows in the order of their keys; the next page is on its way while the caller works on one. */
  scan(range: KeyRange, options?: ScanOptions): AsyncIterable<readonly StoredRow[]>;
}

export interface ScanOptions {
  readonly isReversed?: boolean;
  /** How many rows the caller will need at most. Default: all. */
  readonly limit?: number;
  /** How many it probably needs: the first page is no larger. */
  readonly firstRows?: number | undefined;
  /**
   * Makes a row program (`query/programs/`), for a scan in the order of keys. It is called once the scan has turned out to be large. From then on any
   * page may be what the program has made of its rows.
   */
  readonly program?: (() => Uint8Array | undefined) | undefined;
}

/** What to do about a row that another transaction has locked: wait, fail with 55P03, or leave it out. */
export type LockWait = "wait" | "nowait" | "skip";

export interface StatementWrites extends StatementReads {
  /**
   * Locks rows that the statement has read. `changed`: somebody has written or deleted the row since the statement's snapshot. Then a statement at READ
   * COMMITTED begins again as a new one; at the higher levels this fails with 40001. `busy`: only with `skip`, and the row is not locked.
   */
  lock(keys: readonly Uint8Array[], strength: LockStrength, wait: LockWait): Soon<readonly RowLockState[]>;
  /** Locks keys, whether they exist or not, and reads what they hold now: newer than the snapshot at READ COMMITTED. */
  getLocked(keys: readonly Uint8Array[], strength: LockStrength): Promise<readonly (Uint8Array | undefined)[]>;

  /**
   * Waits for transactions that write these keys, and reads what they hold now. If none has a value, all stay locked for
   * an insert. Otherwise no new lock is kept.
   */
  reserve(keys: readonly Uint8Array[]): Promise<StoredValues>;

  // Writes wait for the end of the statement, so their order does not matter: a row may take the key that another row of the statement leaves.

  /** A new entry, which must not exist. False: this statement has made the same one already, so it is a duplicate. */
  insert(key: Uint8Array, value: Uint8Array): boolean;
  /** The same under a key that no other row can have: nobody has to look whether it exists, or to wait for it. */
  add(key: Uint8Array, value: Uint8Array): void;
  /**
   * A new value for an entry that the statement has locked, or that only the holder of another lock may write. False: another row of the statement has
   * taken this key with `insert`, so it is a duplicate. `locks`: the end of the statement takes or upgrades the lock.
   */
  update(key: Uint8Array, value: Uint8Array, strength?: "update" | "no-key-update", locks?: boolean): boolean;
  /** `locks`: as for `update`. For a key that another row may take: a transaction that inserts it waits for this one. */
  remove(key: Uint8Array, locks?: boolean): void;
  /** Whether the statement has already written over or removed what is stored there: INSERT, UPDATE and DELETE in WITH may meet a row twice. */
  hasReplaced(key: Uint8Array): boolean;
  /** The statement has removed the entry, and added none in its place. Its reads still find the old one. */
  hasRemoved(key: Uint8Array): boolean;
}
