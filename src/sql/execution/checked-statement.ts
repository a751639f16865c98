/**
 * A statement wrapper with two checks. The first read verifies that the plan's catalog version is the one at the
 * statement's snapshot (catalog/own-snapshot). The first write to a table locks it
 * against concurrent schema changes (catalog/table-lock).
 *
 * A statement that reads only rows that it locks, or no rows, does both with a locked read
 * (`txn/gateway/locked-read.ts`) guarded by the catalog version row. That suffices for writes, which take effect only
 * if the transaction commits. `check` takes a snapshot even then, because it precedes effects that a rollback cannot
 * undo, such as reporting an error or advancing a sequence.
 */
import { equalBytes } from "../../base/bytes.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { Guard, LockStrength } from "../../txn/tablet-protocol.ts";
import type { RangeScans, RowLockState, RowPage } from "../../txn/transaction-service.ts";
import { decodeHeader, headerKey } from "../catalog/catalog-store.ts";
import type { Oid, Table } from "../catalog/relation.ts";
import type { RowsByKey } from "../dml/planned-change.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import type { LockedReadOptions, SqlStatement } from "../storage/sql-statement.ts";
import type {
  LockWait,
  StatementScanOptions,
  StatementWrites,
  StoredRow,
  StoredValues,
} from "../storage/statement-reads.ts";

/** The statement has had no effect yet, and is retried with the newest catalog. */
export class CatalogOutdated extends Error {
  override readonly name = "CatalogOutdated";
}

/** The row that stores a database's catalog version. Every statement reads it, and it rarely changes. */
export class CatalogHeaderRow {
  readonly key: Uint8Array;
  #bytes: Uint8Array | undefined;
  #version = 0;

  constructor(database: Oid) {
    this.key = headerKey(database);
  }

  versionIn(bytes: Uint8Array): number {
    if (this.#bytes === undefined || !equalBytes(this.#bytes, bytes)) {
      this.#version = decodeHeader(bytes).version;
      this.#bytes = bytes;
    }
    return this.#version;
  }

  /** Returns the row's value at this version, or undefined if the session has not read that version. */
  guardFor(version: number | undefined): Guard | undefined {
    return this.#bytes === undefined || version !== this.#version ? undefined : { key: this.key, value: this.#bytes };
  }
}

export interface CheckedCatalog {
  readonly header: CatalogHeaderRow;
  /** undefined: the transaction has changed the catalog itself, and holds its lock. */
  readonly version: number | undefined;
}

export class CheckedStatement implements StatementWrites {
  readonly #inner: SqlStatement;
  readonly #header: CatalogHeaderRow;
  readonly #version: number | undefined;
  #check: MaybePromise<void> | undefined;
  #isChecked: boolean;
  /** The parameters of the statement's locked read. undefined: it makes no (further) locked read. */
  #readOptions: (LockedReadOptions & { readonly isByKey: boolean }) | undefined;
  /** A locked read has succeeded. */
  #isGuarded = false;

  constructor(inner: SqlStatement, { header, version }: CheckedCatalog) {
    this.#inner = inner;
    this.#header = header;
    this.#version = version;
    this.#isChecked = version === undefined;
  }

  /** True once the catalog version has been verified. */
  get isChecked(): boolean {
    return this.#isChecked;
  }

  /** True if the catalog version is verified, or a mismatch would prevent the commit. */
  get mayWrite(): boolean {
    return this.#isChecked || this.#isGuarded;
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

  get(keys: readonly Uint8Array[]): MaybePromise<StoredValues> {
    const readOptions = this.#readOptions;
    if (readOptions?.isByKey === true)
      return andThen(this.#lockedRead(keys, readOptions), (values) => values ?? this.get(keys));
    return this.#isChecked ? this.#inner.get(keys) : this.#firstGet(keys);
  }

  #lockedRead(keys: readonly Uint8Array[], readOptions: LockedReadOptions): MaybePromise<StoredValues | undefined> {
    this.#readOptions = undefined;
    const guard = this.#header.guardFor(this.#version);
    if (guard === undefined) return undefined;
    return andThen(this.#inner.lockedRead(keys, guard, readOptions), (values) => {
      this.#isGuarded ||= values !== undefined;
      return values;
    });
  }

  /** Without a snapshot, the statement has read only the rows of its locked read. */
  get #hasLockedAll(): boolean {
    return this.#isGuarded && !this.#inner.hasSnapshot;
  }

  /** Reads the rows and the catalog version in one call. */
  #firstGet(keys: readonly Uint8Array[]): MaybePromise<StoredValues> {
    return andThen(this.#inner.get([...keys, this.#header.key]), (values) => {
      this.#compare(values.at(-1));
      return values.slice(0, -1);
    });
  }

  async *scan(range: KeyRange, options?: StatementScanOptions): AsyncGenerator<readonly StoredRow[]> {
    if (!this.#isChecked) await this.check();
    yield* this.#inner.scan(range, options);
  }

  firstPages(scans: RangeScans): MaybePromise<readonly (RowPage | undefined)[]> {
    return andThen(this.check(), () => this.#inner.firstPages(scans));
  }

  lock(keys: readonly Uint8Array[], strength: LockStrength, wait: LockWait): MaybePromise<readonly RowLockState[]> {
    if (this.#hasLockedAll) return keys.map(() => "locked");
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

  #compare(bytes: Uint8Array | undefined): void {
    if (bytes === undefined || this.#header.versionIn(bytes) !== this.#version) {
      throw new CatalogOutdated("the catalog has another version at the statement's snapshot");
    }
    this.#isChecked = true;
  }

  /** catalog/table-lock. Locks each table once per transaction. */
  lockForWrites(table: Table): MaybePromise<void> {
    return andThen(this.guard(table), (isLocked) => (isLocked ? undefined : this.#lockTable(table)));
  }

  /** Makes a locked read of no rows, if allowed. Returns true if the table is locked and the statement may write. */
  guard({ rows }: Table): MaybePromise<boolean> {
    if (this.#readOptions?.isByKey !== false) return false;
    const lock = { shared: storagePrefix(rows.storage), strength: "update" } as const;
    return andThen(
      this.#lockedRead([], { lock, isClientVisible: this.#readOptions.isClientVisible }),
      (found) => found !== undefined,
    );
  }

  #lockTable({ rows }: Table): MaybePromise<void> {
    const inner = this.#inner;
    const key = storagePrefix(rows.storage);
    // Locking checks for changes since the snapshot, so a snapshot must exist.
    const read = andThen(this.check(), () => (inner.hasSnapshot ? undefined : inner.get([key])));
    const locked = andThen(read, () => inner.lock([key], "key-share", "wait"));
    return andThen(locked, (states) => void withoutTable(states));
  }

  /** Locks the table and the first rows in one call. The read of these rows has verified the catalog. */
  lockFirstRows(
    { rows }: Table,
    keys: readonly Uint8Array[],
    strength: LockStrength,
  ): MaybePromise<readonly RowLockState[]> {
    if (this.#hasLockedAll) return keys.map(() => "locked");
    return andThen(this.#inner.lock(keys, strength, "wait", storagePrefix(rows.storage)), withoutTable);
  }
}

/** Checks and removes the last state, which belongs to the table's key. */
function withoutTable(states: readonly RowLockState[]): readonly RowLockState[] {
  if (states.at(-1) !== "locked") throw new CatalogOutdated("the table has been changed");
  return states.slice(0, -1);
}
