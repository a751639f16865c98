/**
 * A statement that makes sure, with its first read, that the catalog it was planned with is that of its snapshot (L2 of `catalog/catalog-store.ts`), and
 * before its first write to a table, that nobody changes the table meanwhile (L5 of `catalog/catalog-change.ts`).
 *
 * A statement that reads only rows that it locks, or none, does both with a locked read (`txn/gateway/locked-read.ts`), whose guard is the row with the
 * catalog's version. That is enough for writes, which count only if the transaction commits. `check` takes a snapshot even then: it comes before
 * what a rollback does not take back, such as an error or the next value of a sequence.
 */
import { equalBytes } from "../../base/bytes.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { Guard, LockStrength } from "../../txn/tablet-protocol.ts";
import type { RowLockState } from "../../txn/transaction-service.ts";
import { decodeHeader, headerKey } from "../catalog/catalog-store.ts";
import type { Oid, Table } from "../catalog/relation.ts";
import type { RowsByKey } from "../dml/planned-change.ts";
import { follow, type Soon } from "../soon.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import type { LockedReadWish, SqlStatement } from "../storage/sql-statement.ts";
import type { LockWait, ScanOptions, StatementWrites, StoredRow, StoredValues } from "../storage/statement-reads.ts";

/** The statement has done nothing yet, and runs again with the newest catalog. */
export class CatalogOutdated extends Error {
  override readonly name = "CatalogOutdated";
}

/** The row that has the version of a database's catalog. Each statement reads it, and it hardly ever changes. */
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

  /** The row as it is at this version. undefined: the session has not read that. */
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
  #check: Soon<void> | undefined;
  #isChecked: boolean;
  /** What its locked read would be. undefined: it makes none, or no further one. */
  #wish: (LockedReadWish & { readonly isByKey: boolean }) | undefined;
  /** A locked read has succeeded. */
  #isGuarded = false;

  constructor(inner: SqlStatement, { header, version }: CheckedCatalog) {
    this.#inner = inner;
    this.#header = header;
    this.#version = version;
    this.#isChecked = version === undefined;
  }

  /** The catalog is known to be right. */
  get isChecked(): boolean {
    return this.#isChecked;
  }

  /** The catalog is right, or the transaction cannot commit. */
  get mayWrite(): boolean {
    return this.#isChecked || this.#isGuarded;
  }

  /** It changes rows. `byKey`: it begins with a `get`, and changes each row that it finds. `isShown`: the client gets rows before the commit. */
  willChange(byKey: RowsByKey | undefined, isShown: boolean): void {
    const lock = byKey && { shared: storagePrefix(byKey.table.rows.storage), strength: byKey.strength };
    this.#wish = { lock, isShown, isByKey: lock !== undefined };
  }

  /** It is a query that makes one `get`, perhaps of rows that its transaction has written. */
  willReadByKey(): void {
    this.#wish = { lock: undefined, isShown: true, isByKey: true };
  }

  get(keys: readonly Uint8Array[]): Soon<StoredValues> {
    const wish = this.#wish;
    if (wish?.isByKey === true) return follow(this.#lockedRead(keys, wish), (values) => values ?? this.get(keys));
    return this.#isChecked ? this.#inner.get(keys) : this.#firstGet(keys);
  }

  #lockedRead(keys: readonly Uint8Array[], wish: LockedReadWish): Soon<StoredValues | undefined> {
    this.#wish = undefined;
    const guard = this.#header.guardFor(this.#version);
    if (guard === undefined) return undefined;
    return follow(this.#inner.lockedRead(keys, guard, wish), (values) => {
      this.#isGuarded ||= values !== undefined;
      return values;
    });
  }

  /** Without a snapshot it has read no other rows than those of its locked read. */
  get #hasLockedAll(): boolean {
    return this.#isGuarded && !this.#inner.hasSnapshot;
  }

  /** One call for the rows and the version. */
  #firstGet(keys: readonly Uint8Array[]): Soon<StoredValues> {
    return follow(this.#inner.get([...keys, this.#header.key]), (values) => {
      this.#compare(values.at(-1));
      return values.slice(0, -1);
    });
  }

  async *scan(range: KeyRange, options?: ScanOptions): AsyncGenerator<readonly StoredRow[]> {
    if (!this.#isChecked) await this.check();
    yield* this.#inner.scan(range, options);
  }

  lock(keys: readonly Uint8Array[], strength: LockStrength, wait: LockWait): Soon<readonly RowLockState[]> {
    if (this.#hasLockedAll) return keys.map(() => "locked");
    return follow(this.check(), () => this.#inner.lock(keys, strength, wait));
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
  check(): Soon<void> {
    if (!this.#isChecked) return (this.#check ??= follow(this.#firstGet([]), () => undefined));
  }

  #compare(bytes: Uint8Array | undefined): void {
    if (bytes === undefined || this.#header.versionIn(bytes) !== this.#version) {
      throw new CatalogOutdated("the catalog has another version at the statement's snapshot");
    }
    this.#isChecked = true;
  }

  /** L5. Once for each table in a transaction. */
  lockForWrites(table: Table): Soon<void> {
    return follow(this.guard(table), (isLocked) => (isLocked ? undefined : this.#lockTable(table)));
  }

  /** A locked read of no rows, if the statement may make one. True: the table is locked, and the statement may write. */
  guard({ rows }: Table): Soon<boolean> {
    if (this.#wish?.isByKey !== false) return false;
    const lock = { shared: storagePrefix(rows.storage), strength: "update" } as const;
    return follow(this.#lockedRead([], { lock, isShown: this.#wish.isShown }), (found) => found !== undefined);
  }

  #lockTable({ rows }: Table): Soon<void> {
    const inner = this.#inner;
    const key = storagePrefix(rows.storage);
    // A lock compares with the snapshot, so there has to be one.
    const read = follow(this.check(), () => (inner.hasSnapshot ? undefined : inner.get([key])));
    const locked = follow(read, () => inner.lock([key], "key-share", "wait"));
    return follow(locked, (states) => void withoutTable(states));
  }

  /** The same, and the first rows in one call. The statement has read them, so the catalog was right at its snapshot. */
  lockFirstRows({ rows }: Table, keys: readonly Uint8Array[], strength: LockStrength): Soon<readonly RowLockState[]> {
    if (this.#hasLockedAll) return keys.map(() => "locked");
    return follow(this.#inner.lock(keys, strength, "wait", storagePrefix(rows.storage)), withoutTable);
  }
}

/** The last state is that of the table's key. */
function withoutTable(states: readonly RowLockState[]): readonly RowLockState[] {
  if (states.at(-1) !== "locked") throw new CatalogOutdated("the table has been changed");
  return states.slice(0, -1);
}
