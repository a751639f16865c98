/**
 * The catalog change of one DDL statement: a new version visible only to its transaction, and the rows that publish it
 * at commit.
 *
 * catalog/serialized-ddl. A transaction that changes the catalog locks the catalog header until it ends. So the catalog
 *     changes of a database are serialized.
 * catalog/table-lock. A transaction that alters a table locks and writes the table's first key; a transaction that
 *     writes rows holds a weaker lock on the same key. So no row is written under an outdated schema: the writer waits
 *     for the change, or the change waits for the writer.
 *
 * Without catalog/table-lock: T1 plans an INSERT. T2 adds an index and backfills it. If T1 could commit now, its row
 * would be missing from the index.
 */
import { assert } from "../../base/assert.ts";
import { concurrentUpdate, SqlError } from "../sql-error.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { StatementReads } from "../storage/statement-reads.ts";
import {
  type CatalogHeader,
  type CatalogStore,
  decodeHeader,
  encodeCatalogValue,
  garbageKey,
  headerKey,
  objectKey,
} from "./catalog-store.ts";
import type { CatalogVersion, CatalogChange as Change } from "./catalog-version.ts";
import { type DdlLock, waitingLock } from "./ddl-locks.ts";
import type { CatalogObject, Oid, Table } from "./relation.ts";

const BOOL = 16;

/** A transaction's catalog changes so far. Immutable, so a savepoint can keep it. */
export interface CatalogDraft {
  readonly catalog: CatalogVersion;
  readonly nextOid: Oid;
  /** The catalog version after the commit. */
  readonly committedVersion: number;
  /** Storages that the transaction has created. No other transaction reads them before the commit. */
  readonly storageIds: ReadonlySet<number>;
}

export class CatalogChange {
  readonly database: Oid;
  readonly store: CatalogStore;
  readonly statement: SqlStatement;
  readonly #lock: DdlLock;
  #catalog: CatalogVersion;
  #nextOid: Oid;
  readonly #committedVersion: number;
  readonly #storageIds: Set<number>;
  /** Storages that this statement has created. */
  readonly #created = new Set<number>();
  readonly #hadDraft: boolean;
  #isChanged = false;
  /** Names of the tables that must not be altered, keyed by their row storage. */
  readonly #busy = new Map<number, string>();

  private constructor(
    context: Pick<CatalogChange, "database" | "store" | "statement"> & { readonly lock: DdlLock },
    draft: CatalogDraft,
    hadDraft: boolean,
  ) {
    this.#hadDraft = hadDraft;
    this.database = context.database;
    this.store = context.store;
    this.statement = context.statement;
    this.#lock = context.lock;
    this.#catalog = draft.catalog;
    this.#nextOid = draft.nextOid;
    this.#committedVersion = draft.committedVersion;
    this.#storageIds = new Set(draft.storageIds);
  }

  /** `draft`: the changes of earlier statements. Waits for other DDL transactions (catalog/serialized-ddl). */
  static async begin(
    database: Oid,
    store: CatalogStore,
    statement: SqlStatement,
    draft: CatalogDraft | undefined,
    lock: DdlLock = waitingLock,
  ): Promise<CatalogChange> {
    const context = { database, store, statement, lock };
    if (draft !== undefined) return new CatalogChange(context, draft, true);
    const bytes = await lock(statement, headerKey(database));
    assert(bytes !== undefined, "a database has a catalog as long as sessions use it", { database });
    const { version, nextOid } = decodeHeader(bytes);
    // The statement has no snapshot yet, so it takes one now, under the lock. No newer catalog can appear.
    const catalog = await store.load(database, statement);
    return new CatalogChange(
      context,
      { catalog, nextOid, committedVersion: version + 1, storageIds: new Set() },
      false,
    );
  }

  get catalog(): CatalogVersion {
    return this.#catalog;
  }

  /** undefined if the transaction has changed nothing and still uses the shared catalog. */
  get draft(): CatalogDraft | undefined {
    if (!this.#isChanged && !this.#hadDraft) return undefined;
    return {
      catalog: this.#catalog,
      nextOid: this.#nextOid,
      committedVersion: this.#committedVersion,
      storageIds: new Set(this.#storageIds),
    };
  }

  /**
   * Fails with 40001 if this snapshot has a newer catalog, which means that the catalog/serialized-ddl lock was lost
   * and the commit would fail too. Only for the first statement of a transaction.
   */
  async checkNoOtherChange(reads: StatementReads): Promise<void> {
    const [bytes] = await reads.get([headerKey(this.database)]);
    if (bytes !== undefined && decodeHeader(bytes).version === this.#committedVersion - 1) return;
    throw concurrentUpdate();
  }

  newOid(): Oid {
    return this.#nextOid++;
  }

  put(...objects: readonly CatalogObject[]): void {
    this.#change(objects);
    for (const object of objects) {
      this.statement.update(objectKey(this.database, object.oid), encodeCatalogValue(object));
    }
  }

  drop(...oids: readonly Oid[]): void {
    this.#change(oids.map((oid) => ({ kind: "dropped", oid })));
    for (const oid of oids) this.statement.remove(objectKey(this.database, oid));
  }

  /** Allocates a storage id for new rows or index entries. */
  async newStorage(): Promise<number> {
    const storage = await this.store.allocateStorageId();
    this.#storageIds.add(storage);
    this.#created.add(storage);
    return storage;
  }

  /** Whether this statement allocated the id with `newStorage`. */
  hasCreated(storage: number): boolean {
    return this.#created.has(storage);
  }

  /** Marks storages as unused from the commit on. Their rows are removed in the background. */
  discardStorage(...storageIds: readonly number[]): void {
    for (const storage of storageIds) this.statement.update(garbageKey(storage), encodeCatalogValue({}));
  }

  /** Forbids altering a table that has deferred checks pending, because those hold the rows' old values. */
  markPendingChecks({ name, rows }: Table): void {
    this.#busy.set(rows.storage, name);
  }

  checkNoPendingChecks({ storage }: { readonly storage: number }): void {
    const busy = this.#busy.get(storage);
    if (busy === undefined) return;
    throw new SqlError("55006", `cannot ALTER TABLE "${busy}" because it has pending trigger events`, {
      hint: "SET CONSTRAINTS ALL IMMEDIATE checks them now.",
    });
  }

  /**
   * Locks the table (catalog/table-lock). Call before reading a table's rows for the change. Tables that the
   * transaction created need it too, because their rows may have been committed. Fails with 55006 for tables passed to
   * `markPendingChecks`.
   */
  async lockTable({ storage }: { readonly storage: number }): Promise<void> {
    this.checkNoPendingChecks({ storage });
    await this.blockWriters({ storage });
  }

  /** Like `lockTable`, for a table that is not altered and so may have pending checks. */
  async blockWriters({ storage }: { readonly storage: number }): Promise<void> {
    const key = storagePrefix(storage);
    await this.revokeLeases();
    await this.#lock(this.statement, key);
    this.statement.remove(key); // the key has no value; only the new version matters
  }

  /** catalog-lease/gate: writers may hold the lock of a table under a lease, which no tablet knows. */
  async revokeLeases(): Promise<void> {
    await this.store.leases.revoke(this.database, this.statement);
  }

  #change(changes: readonly Change[]): void {
    // A negative version is private: only this transaction uses it and its plans.
    const version = Math.min(this.#catalog.version, 0) - 1;
    this.#catalog = this.#catalog.with(version, changes);
    this.#isChanged = true;
  }

  /** Call once, after the last change and before the statement's own `finish`. */
  async finish(): Promise<void> {
    if (!this.#isChanged) return;
    await this.revokeLeases();
    // A catalog with a missing type could not even be repaired. Fail this statement rather than all later ones.
    assert(this.#catalog.types.byOid(BOOL) !== undefined, "a catalog has types");
    const header: CatalogHeader = { version: this.#committedVersion, nextOid: this.#nextOid };
    this.statement.update(headerKey(this.database), encodeCatalogValue(header));
  }
}
