/**
 * A statement wrapper with two checks. The first read verifies that the plan's catalog version is the one at the
 * statement's snapshot (catalog/own-snapshot). The first write to a table locks it
 * against concurrent schema changes (catalog/table-lock).
 *
 * A statement that reads only rows that it locks, or no rows, does both with a locked read
 * (`txn/gateway/locked-read.ts`) guarded by the catalog version row. That suffices for writes, which take effect only
 * if the transaction commits. `check` takes a snapshot even then, because it precedes effects that a rollback cannot
 * undo, such as reporting an error or advancing a sequence.
 *
 * If the node has a lease on the version (`catalog/catalog-lease.ts`), neither check sends a request.
 *
 * table-lock/before-read. At READ COMMITTED a statement locks the tables that it changes, or whose rows it locks,
 *     before it takes its snapshot, and even if no row matches. So it sees the rows and the catalog that the previous
 *     holder of a table lock has committed.
 *
 * Without it: T1 runs LOCK TABLE, and copies the rows to a new table. T2 plans an INSERT, and waits. T1 swaps the
 * schemas of both tables, and commits. T2 inserts into the old table, which is then dropped.
 */

import { equalBytes } from "../../base/bytes.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import { strengthCovers } from "../../txn/lock-strength.ts";
import type { LockStrength, RowLockStrength } from "../../txn/tablet-protocol.ts";
import type { RangeScans, RowLockState, RowPage } from "../../txn/transaction-service.ts";
import type { CatalogLease } from "../catalog/catalog-lease.ts";
import type { Table } from "../catalog/relation.ts";
import type { RowsByKey } from "../dml/planned-change.ts";
import { andThen, awaited, type MaybePromise } from "../maybe-promise.ts";
import { type Producer, ProducerCursor } from "../producer.ts";
import { concurrentUpdate } from "../sql-error.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import type { LockedReadOptions, SqlStatement } from "../storage/sql-statement.ts";
import type {
  LockWait,
  StatementScanOptions,
  StatementWrites,
  StoredRow,
  StoredValues,
} from "../storage/statement-reads.ts";
import { isLargeRow } from "../values/large-row.ts";
import type { CatalogHeaderRow } from "./catalog-header.ts";

/** The statement has had no effect yet, and is retried with the newest catalog. */
export class CatalogOutdated extends Error {
  override readonly name = "CatalogOutdated";
}

export interface CheckedCatalog {
  readonly header: CatalogHeaderRow;
  /** undefined: the statement is DDL, which locks what it uses, or reads at a past time. */
  readonly version: number | undefined;
}

/** A table, or the storage of a sequence (sequence/current-storage). */
export interface Lockable {
  readonly rows: { readonly storage: number };
}

interface ReadOptions extends LockedReadOptions {
  readonly isByKey: boolean;
  /** The statement may not need all rows if it reads more keys. */
  readonly keysMax?: number;
}

export class CheckedStatement implements StatementWrites {
  readonly #inner: SqlStatement;
  readonly #header: CatalogHeaderRow;
  readonly #version: number | undefined;
  #check: MaybePromise<void> | undefined;
  #isChecked: boolean;
  /** The parameters of the statement's locked read. undefined: it makes no (further) locked read. */
  #readOptions: ReadOptions | undefined;
  /** The parameters of a locked read that has succeeded. */
  #guarded: ReadOptions | undefined;
  #mayLockByKey = false;

  constructor(inner: SqlStatement, { header, version }: CheckedCatalog) {
    this.#inner = inner;
    this.#header = header;
    this.#version = version;
    this.#isChecked = version === undefined;
    // catalog-lease/covers-timestamp: DDL has passed the transaction's lease, so its writes must not be shown.
    if (version !== undefined && inner.hasLeaseBefore(version)) throw concurrentUpdate();
  }

  /** True once the catalog version has been verified. */
  get isChecked(): boolean {
    return this.#isChecked;
  }

  /** True if the catalog version is verified, or a mismatch would prevent the commit. */
  get mayWrite(): boolean {
    return this.#isChecked || this.#guarded !== undefined;
  }

  /**
   * Declares that the statement changes rows. `byKey`: it begins with a `get` and changes each row that it finds.
   * `isClientVisible`: the client receives rows before the commit.
   */
  willChange(byKey: RowsByKey | undefined, isClientVisible: boolean): void {
    const lock = byKey && { shared: storagePrefix(byKey.table.rows.storage), strength: byKey.strength };
    this.#readOptions = { lock, isClientVisible, isByKey: lock !== undefined };
  }

  /** Declares a query that makes one `get`, possibly of rows that its transaction has written. */
  willReadByKey(): void {
    this.#readOptions = { lock: undefined, isClientVisible: true, isByKey: true };
  }

  /** Declares a query that reads and locks rows by key, and reads nothing after that. */
  mayLockByKey(): void {
    this.#mayLockByKey = true;
  }

  /** The next `get` reads rows that the query locks, unless there are more than `keysMax`. */
  willLockByKey({ rows }: Table, strength: RowLockStrength, wait: LockWait, keysMax: number): void {
    if (!this.#mayLockByKey) return;
    this.#mayLockByKey = false;
    const lock = { shared: storagePrefix(rows.storage), strength };
    this.#readOptions = { lock, isClientVisible: true, isByKey: true, keysMax, neverWaits: wait !== "wait" };
  }

  get(keys: readonly Uint8Array[]): MaybePromise<StoredValues> {
    const readOptions = this.#readOptions;
    if (readOptions?.isByKey !== true) return this.#isChecked ? this.#inner.get(keys) : this.#firstGet(keys);
    return andThen(
      this.#lockedRead(keys, readOptions),
      (values) => values ?? andThen(this.#lockBeforeSnapshot(readOptions.lock?.shared), () => this.get(keys)),
    );
  }

  /** table-lock/before-read. False: the table is not locked yet, because a read by key does that, or it is too late. */
  lockBeforeRead(table: Lockable): MaybePromise<boolean> {
    const key = storagePrefix(table.rows.storage);
    const byKey = this.#readOptions?.lock?.shared;
    if (this.#mayLockByKey || (byKey !== undefined && equalBytes(byKey, key))) return false;
    // Without a lease, one request can lock the table and verify the catalog.
    const isGuarded = this.#header.lease(this.#version) === undefined && this.guard(table);
    return andThen(isGuarded, (isLocked) => isLocked || this.#lockBeforeSnapshot(key));
  }

  #lockBeforeSnapshot(key: Uint8Array | undefined): MaybePromise<boolean> {
    const inner = this.#inner;
    if (key === undefined || inner.hasSnapshot || !inner.isReadCommitted) return false;
    this.#guarded = undefined; // an earlier guard has verified a catalog that may change during this wait
    return andThen(this.#lockByLease(key), (isLeased) => isLeased || this.#requestLock(key));
  }

  /** A request that may wait has no time limit, so the first one does not wait: the tablet may not respond at all. */
  async #requestLock(key: Uint8Array): Promise<boolean> {
    if (!(await this.#inner.lockKeyIfFree(key, "key-share"))) await this.#inner.lockKey(key, "key-share");
    return true;
  }

  #lockedRead(keys: readonly Uint8Array[], readOptions: ReadOptions): MaybePromise<StoredValues | undefined> {
    this.#readOptions = undefined;
    const lease = this.#header.lease(this.#version);
    const guard = lease?.guard ?? this.#header.guardFor(this.#version);
    if (guard === undefined || keys.length > (readOptions.keysMax ?? keys.length)) return undefined;
    return andThen(this.#inner.lockedRead(keys, guard, readOptions, lease), (found) => {
      if (found === undefined) return undefined;
      // locked-read/precondition. The statement continues with a snapshot, which shows whether the catalog has changed.
      if (found.at !== undefined && lease?.covers(found.at) !== true) return undefined;
      // This lock lets others replace a value, so its chunks have to be read at the snapshot of the row.
      if (
        readOptions.lock?.strength === "key-share" &&
        found.values.some((row) => row !== undefined && isLargeRow(row))
      )
        return undefined;
      this.#guarded = readOptions;
      return found.values;
    });
  }

  /** Without a snapshot, the statement has read only the rows of its locked read. */
  #hasLockedAll(strength: LockStrength): boolean {
    const lock = this.#guarded?.lock;
    return lock !== undefined && !this.#inner.hasSnapshot && strengthCovers(lock.strength, strength);
  }

  /** Reads the rows and, without a lease, the catalog version in the same call. */
  #firstGet(keys: readonly Uint8Array[]): MaybePromise<StoredValues> {
    const lease = this.#header.lease(this.#version);
    if (lease !== undefined)
      return andThen(this.#inner.get(keys), (values) => andThen(this.#checkWith(lease), () => values));
    return andThen(this.#inner.get([...keys, this.#header.key]), (values) => {
      this.#compare(values.at(-1));
      return values.slice(0, -1);
    });
  }

  scan(range: KeyRange, options?: StatementScanOptions): AsyncIterable<readonly StoredRow[]> {
    return this.#isChecked ? this.#inner.scan(range, options) : new ProducerCursor(this.#firstScan(range, options));
  }

  *#firstScan(range: KeyRange, options: StatementScanOptions | undefined): Producer<readonly StoredRow[]> {
    const lease = this.#header.lease(this.#version);
    if (lease === undefined) yield* awaited(this.check());
    const pages = this.#inner.scan(range, options);
    try {
      for (;;) {
        const page = yield* awaited(pages.next());
        // The first page takes the snapshot.
        if (lease !== undefined && !this.#isChecked) yield* awaited(this.#checkWith(lease));
        if (page === undefined) return;
        yield page;
      }
    } finally {
      yield* awaited(pages.close());
    }
  }

  firstPages(scans: RangeScans): MaybePromise<readonly (RowPage | undefined)[]> {
    const lease = this.#isChecked ? undefined : this.#header.lease(this.#version);
    if (lease === undefined) return andThen(this.check(), () => this.#inner.firstPages(scans));
    return andThen(this.#inner.firstPages(scans), (pages) => andThen(this.#checkWith(lease), () => pages));
  }

  lock(keys: readonly Uint8Array[], strength: LockStrength, wait: LockWait): MaybePromise<readonly RowLockState[]> {
    if (this.#hasLockedAll(strength)) return keys.map(() => "locked");
    return andThen(this.check(), () => this.#inner.lock(keys, strength, wait));
  }

  async getLocked(keys: readonly Uint8Array[], strength: LockStrength): Promise<readonly (Uint8Array | undefined)[]> {
    if (!this.mayWrite) await this.check();
    return await this.#inner.getLocked(keys, strength);
  }

  async reserve(keys: readonly Uint8Array[]): Promise<StoredValues> {
    if (!this.mayWrite) await this.check();
    return await this.#inner.reserve(keys);
  }

  insert(key: Uint8Array, value: Uint8Array): boolean {
    return this.#inner.insert(key, value);
  }

  add(key: Uint8Array, value: Uint8Array): void {
    this.#inner.add(key, value);
  }

  update(key: Uint8Array, value: Uint8Array, strength?: "update" | "no-key-update", locks?: boolean): boolean {
    return this.#inner.update(key, value, strength, locks);
  }

  hasReplaced(key: Uint8Array): boolean {
    return this.#inner.hasReplaced(key);
  }

  hasRemoved(key: Uint8Array): boolean {
    return this.#inner.hasRemoved(key);
  }

  remove(key: Uint8Array, locks?: boolean): void {
    this.#inner.remove(key, locks);
  }

  /** Fails with CatalogOutdated. */
  check(): MaybePromise<void> {
    if (!this.#isChecked) return (this.#check ??= andThen(this.#firstGet([]), () => undefined));
  }

  /** Verifies the catalog version by the lease alone. Returns false if the header has to be read. */
  checkByLease(lease: CatalogLease | undefined = this.#header.lease(this.#version)): MaybePromise<boolean> {
    if (lease === undefined) return false;
    return andThen(this.#inner.timestamp(), (at) => {
      if (!lease.covers(at)) return false;
      return andThen(this.#inner.readUnder(lease, this.#header.key), (isLeased) => (this.#isChecked ||= isLeased));
    });
  }

  #checkWith(lease: CatalogLease): MaybePromise<void> {
    return andThen(this.checkByLease(lease), (isChecked) =>
      isChecked ? undefined : andThen(this.#inner.get([this.#header.key]), ([bytes]) => this.#compare(bytes)),
    );
  }

  #compare(bytes: Uint8Array | undefined): void {
    if (bytes === undefined || this.#header.versionIn(bytes) !== this.#version) {
      throw new CatalogOutdated("the catalog has another version at the statement's snapshot");
    }
    this.#isChecked = true;
  }

  /** catalog/table-lock. Locks each table once per transaction. */
  lockForWrites(table: Lockable): MaybePromise<void> {
    if (this.#hasLockedTable(table)) return;
    return andThen(this.guard(table), (isLocked) => (isLocked ? undefined : this.#lockTable(table)));
  }

  /** Makes a locked read of no rows, if allowed. Returns true if the table is locked and the statement may write. */
  guard({ rows }: Lockable): MaybePromise<boolean> {
    if (this.#readOptions?.isByKey !== false) return false;
    const lock = { shared: storagePrefix(rows.storage), strength: "update" } as const;
    return andThen(this.#lockedRead([], { ...this.#readOptions, lock }), (found) => found !== undefined);
  }

  #lockTable({ rows }: Lockable): MaybePromise<void> {
    const inner = this.#inner;
    const key = storagePrefix(rows.storage);
    // Locking checks for changes since the snapshot, so a snapshot must exist.
    const read = andThen(this.check(), () => (inner.hasSnapshot ? undefined : inner.get([key])));
    const locked = andThen(
      andThen(read, () => this.#lockByLease(key)),
      (isLeased) => (isLeased ? LOCKED : inner.lock([key], "key-share", "wait")),
    );
    return andThen(locked, (states) => void withoutTable(states));
  }

  /** The table is unchanged since the statement was planned, because the leased version is still the newest. */
  #lockByLease(key: Uint8Array): MaybePromise<boolean> {
    const lease = this.#header.lease(this.#version);
    return lease !== undefined && this.#inner.lockUnder(lease, key);
  }

  #hasLockedTable({ rows }: Lockable): boolean {
    const shared = this.#guarded?.lock?.shared;
    return shared !== undefined && equalBytes(shared, storagePrefix(rows.storage));
  }

  /** Locks the table and the first rows in one call. The read of these rows has verified the catalog. */
  lockFirstRows(
    { rows }: Table,
    keys: readonly Uint8Array[],
    strength: LockStrength,
  ): MaybePromise<readonly RowLockState[]> {
    if (this.#hasLockedAll(strength)) return keys.map(() => "locked");
    const key = storagePrefix(rows.storage);
    return andThen(
      andThen(this.check(), () => this.#lockByLease(key)),
      (isLeased) =>
        isLeased
          ? this.#inner.lock(keys, strength, "wait")
          : andThen(this.#inner.lock(keys, strength, "wait", key), withoutTable),
    );
  }
}

const LOCKED: readonly RowLockState[] = ["locked"];

/** Checks and removes the last state, which belongs to the table's key. */
function withoutTable(states: readonly RowLockState[]): readonly RowLockState[] {
  if (states.at(-1) !== "locked") throw new CatalogOutdated("the table has been changed");
  return states.slice(0, -1);
}
