/**
 * The catalog change of one DDL statement: a new version visible only to its transaction, and the rows that publish it
 * at commit.
 *
 * catalog/serialized-ddl. A transaction that changes the catalog locks the catalog header until it ends. So the catalog
 *     changes of a database are serialized.
 * catalog/table-lock. A transaction that alters a table locks and writes the table's first key; a transaction that
 *     writes rows holds a weaker lock on the same key. So no row is written under an outdated schema: the writer waits
 *     for the change, or the change waits for the writer.
 * catalog/temporary-unlocked. A statement that changes only temporary objects takes neither lock, revokes no lease, and
 *     leaves the version of the shared catalog unchanged.
 * catalog/index-after-snapshot. An index is built from the newest rows. Above READ COMMITTED they may differ from those
 *     of the transaction's snapshot, so its queries do not scan that index. Unique keys and ON CONFLICT use it.
 *     PostgreSQL has `pg_index.indcheckxmin` for this.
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
  databaseDropped,
  decodeHeader,
  encodeCatalogValue,
  encodeObject,
  garbageKey,
  headerKey,
  objectKey,
  storageIdsOf,
} from "./catalog-store.ts";
import type { CatalogVersion, CatalogChange as Change } from "./catalog-version.ts";
import { type DdlLock, waitingLock } from "./ddl-locks.ts";
import { type CatalogObject, type Index, isTemporary, type Oid, type Table, TEMPORARY_SCHEMA_OID } from "./relation.ts";
import { roleKey } from "./role-locks.ts";
import { asShared, TemporaryObjects, type TemporarySchema } from "./temporary-objects.ts";

const BOOL = 16;

/** A transaction's catalog changes so far. Immutable, so a savepoint can keep it. */
export interface CatalogDraft {
  readonly catalog: CatalogVersion;
  /** The transaction has allocated the OIDs from `firstOid` to before `nextOid`. A rollback frees them. */
  readonly firstOid: Oid;
  readonly nextOid: Oid;
  /** The catalog version after the commit. */
  readonly committedVersion: number;
  /** Storages that the transaction has created. No other transaction reads them before the commit. */
  readonly storageIds: ReadonlySet<number>;
  /** The storages of the indexes that its queries must not scan (catalog/index-after-snapshot). */
  readonly unscannableIndexes?: ReadonlySet<number>;
}

/** The temporary schema of the statement's session, and its objects in the statement's transaction. */
export interface TemporaryState {
  readonly schema: TemporarySchema;
  readonly objects: TemporaryObjects;
}

/** catalog/temporary-unlocked: the statement changes a shared object, so it has to start again with `begin`. */
export class CatalogLockNeeded extends Error {
  override readonly name = "CatalogLockNeeded";
}

interface ChangeContext extends Pick<CatalogChange, "database" | "store" | "statement"> {
  /** undefined: the statement may change only temporary objects. */
  readonly lock: DdlLock | undefined;
  readonly temporary: TemporaryState | undefined;
}

export class CatalogChange {
  readonly database: Oid;
  readonly store: CatalogStore;
  readonly statement: SqlStatement;
  readonly #lock: DdlLock | undefined;
  /** Without the temporary objects. */
  #catalog: CatalogVersion;
  readonly #session: TemporaryState | undefined;
  #temporary: TemporaryObjects;
  readonly #firstOid: Oid;
  #nextOid: Oid;
  readonly #committedVersion: number;
  readonly #storageIds: Set<number>;
  readonly #unscannableIndexes: Set<number>;
  /** Storages that this statement has created. */
  readonly #created = new Set<number>();
  /** The arguments of `asShared` since the last `takeUnshared`. */
  readonly #unshared: CatalogObject[] = [];
  readonly #hadDraft: boolean;
  #isChanged = false;
  /** Names of the tables that must not be altered, keyed by their row storage. */
  readonly #busy = new Map<number, string>();

  private constructor(context: ChangeContext, draft: CatalogDraft, hadDraft: boolean) {
    this.#session = context.temporary;
    this.#temporary = context.temporary?.objects.pruned(draft.catalog) ?? TemporaryObjects.none;
    this.#hadDraft = hadDraft;
    this.database = context.database;
    this.store = context.store;
    this.statement = context.statement;
    this.#lock = context.lock;
    this.#catalog = draft.catalog;
    this.#firstOid = draft.firstOid;
    this.#nextOid = draft.nextOid;
    this.#committedVersion = draft.committedVersion;
    this.#storageIds = new Set(draft.storageIds);
    this.#unscannableIndexes = new Set(draft.unscannableIndexes);
  }

  /** `draft`: the changes of earlier statements. Waits for other DDL transactions (catalog/serialized-ddl). */
  static async begin(
    database: Oid,
    store: CatalogStore,
    statement: SqlStatement,
    draft: CatalogDraft | undefined,
    lock: DdlLock = waitingLock,
    temporary?: TemporaryState,
  ): Promise<CatalogChange> {
    const context = { database, store, statement, lock, temporary };
    if (draft !== undefined) return new CatalogChange(context, draft, true);
    const bytes = await lock(statement, headerKey(database));
    if (bytes === undefined) throw databaseDropped(); // restores and background tasks have no session in it
    const { version, nextOid } = decodeHeader(bytes);
    // The statement has no snapshot yet, so it takes one now, under the lock. No newer catalog can appear.
    const catalog = await store.load(database, statement);
    return new CatalogChange(
      context,
      { catalog, firstOid: nextOid, nextOid, committedVersion: version + 1, storageIds: new Set() },
      false,
    );
  }

  /** catalog/temporary-unlocked. The methods fail with `CatalogLockNeeded` for any other object. */
  static beginTemporary(
    context: Omit<ChangeContext, "lock">,
    catalog: CatalogVersion,
    draft: CatalogDraft | undefined,
  ): CatalogChange {
    const unchanged = draft ?? { catalog, firstOid: 0, nextOid: 0, committedVersion: 0, storageIds: new Set<number>() };
    return new CatalogChange({ ...context, lock: undefined }, unchanged, draft !== undefined);
  }

  get catalog(): CatalogVersion {
    return this.#temporary.over(this.#catalog);
  }

  /** The session's temporary objects after the statement. */
  get temporary(): TemporaryObjects {
    return this.#temporary.pruned(this.#catalog);
  }

  #requireLock(): DdlLock {
    if (this.#lock === undefined) throw new CatalogLockNeeded();
    return this.#lock;
  }

  /** undefined if the transaction has changed nothing and still uses the shared catalog. */
  get draft(): CatalogDraft | undefined {
    if (!this.#isChanged && !this.#hadDraft) return undefined;
    return {
      catalog: this.#catalog,
      firstOid: this.#firstOid,
      nextOid: this.#nextOid,
      committedVersion: this.#committedVersion,
      storageIds: new Set(this.#storageIds),
      unscannableIndexes: new Set(this.#unscannableIndexes),
    };
  }

  /**
   * Fails with 40001 if this snapshot has a newer catalog, which means that the catalog/serialized-ddl lock was lost
   * and the commit would fail too. Only for the first statement of a transaction.
   */
  async checkNoOtherChange(reads: StatementReads): Promise<void> {
    this.#requireLock();
    const [bytes] = await reads.get([headerKey(this.database)]);
    if (bytes !== undefined && decodeHeader(bytes).version === this.#committedVersion - 1) return;
    throw concurrentUpdate();
  }

  newOid(): Oid {
    if (this.#lock === undefined && this.#session !== undefined) return this.#session.schema.newOid(this.catalog);
    if (this.#nextOid >= TEMPORARY_SCHEMA_OID)
      throw new SqlError("54000", "the database has used all OIDs", { hint: "Copy it to a new one with pg_dump." });
    this.#isChanged = true; // the header has to record the OID, even if a temporary object gets it
    return this.#nextOid++;
  }

  put(...objects: readonly CatalogObject[]): void {
    for (const object of this.#temporary.isEmpty ? [] : objects) {
      const before = this.catalog.objectOf(object.oid);
      if (before !== undefined && isTemporary(before) !== isTemporary(object))
        throw new SqlError("0A000", "cannot move objects into or out of temporary schemas");
    }
    const others = objects.filter((object) => !isTemporary(object));
    if (others.length > 0) this.#requireLock();
    const shared = this.#temporary.isEmpty ? others : others.map(asShared);
    if (shared !== others) for (const object of others) this.#unshared.push(object);
    this.#change(shared);
    this.#changeTemporary(objects.filter(isTemporary));
    for (const object of shared) {
      this.statement.update(objectKey(this.database, object.oid), encodeObject(object));
    }
  }

  /** The permanent objects put since the last call, with `pg_temp` still in their search paths (temporary/private). */
  takeUnshared(): readonly CatalogObject[] {
    return this.#unshared.splice(0);
  }

  drop(...oids: readonly Oid[]): void {
    const dropped = (oid: Oid): Change => ({ kind: "dropped", oid });
    const shared = oids.filter((oid) => !this.#temporary.objects.has(oid));
    this.#change(shared.map(dropped));
    this.#changeTemporary(oids.filter((oid) => this.#temporary.objects.has(oid)).map(dropped));
    for (const oid of shared) this.statement.remove(objectKey(this.database, oid));
  }

  /** Allocates a storage id for new rows or index entries. */
  async newStorage(): Promise<number> {
    const storage = await this.store.allocateStorageId();
    if (this.#lock !== undefined) this.#storageIds.add(storage);
    this.#created.add(storage);
    return storage;
  }

  /** Whether this statement allocated the id with `newStorage`. */
  hasCreated(storage: number): boolean {
    return this.#created.has(storage);
  }

  /** catalog/index-after-snapshot. No other transaction can have changed a temporary table or a new storage. */
  markBuiltAfterSnapshot(table: Table, index: Index): void {
    if (!isTemporary(table) && !this.#storageIds.has(table.rows.storage)) this.#unscannableIndexes.add(index.storage);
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
    if (storagesOf(this.#temporary).has(storage)) return;
    const key = storagePrefix(storage);
    await this.revokeLeases();
    await this.lockKey(key);
    this.statement.remove(key); // the key has no value; only the new version matters
  }

  /** Takes SHARE UPDATE EXCLUSIVE, which waits for LOCK TABLE in that or a stronger mode, and not for writers. */
  async excludeTableLocks({ storage }: { readonly storage: number }): Promise<void> {
    if (storagesOf(this.#temporary).has(storage)) return;
    await this.#requireLock()(this.statement, storagePrefix(storage), "no-key-update");
  }

  /** role-locks/shared-by-users. Call before looking for the uses of a role that is to lose its name. */
  async lockRole(name: string): Promise<void> {
    const key = roleKey(name);
    await this.lockKey(key);
    this.statement.remove(key); // the new version fails a transaction that has lost its shared lock
  }

  /** catalog/no-hold-and-wait. Locks a key outside this catalog, and returns its value. */
  async lockKey(key: Uint8Array): Promise<Uint8Array | undefined> {
    return await this.#requireLock()(this.statement, key);
  }

  /** catalog-lease/gate: writers may hold the lock of a table under a lease, which no tablet knows. */
  async revokeLeases(): Promise<void> {
    this.#requireLock();
    await this.store.leases.revoke(this.database, this.statement);
  }

  #changeTemporary(changes: readonly Change[]): void {
    if (changes.length > 0) this.#temporary = this.#temporary.with(changes, this.#catalog);
  }

  #change(changes: readonly Change[]): void {
    if (changes.length === 0) return;
    this.#requireLock();
    this.#catalog = this.#catalog.withUncommitted(changes);
    this.#isChanged = true;
  }

  /** Call once, after the last change and before the statement's own `finish`. */
  async finish(): Promise<void> {
    this.#listTemporaryStorages();
    if (!this.#isChanged) return;
    await this.revokeLeases();
    // A catalog with a missing type could not even be repaired. Fail this statement rather than all later ones.
    assert(this.#catalog.types.byOid(BOOL) !== undefined, "a catalog has types");
    const header: CatalogHeader = { version: this.#committedVersion, nextOid: this.#nextOid };
    this.statement.update(headerKey(this.database), encodeCatalogValue(header));
  }

  /** dropped-storage/owned */
  #listTemporaryStorages(): void {
    if (this.#session === undefined) return;
    const [before, after] = [storagesOf(this.#session.objects), storagesOf(this.temporary)];
    for (const storage of before) if (!after.has(storage)) this.discardStorage(storage);
    for (const storage of after)
      if (!before.has(storage))
        this.statement.update(garbageKey(storage), encodeCatalogValue(this.#session.schema.owner));
  }
}

const storagesOf = ({ objects }: TemporaryObjects): ReadonlySet<number> =>
  new Set([...objects.values()].flatMap((object) => [...storageIdsOf(object)]));
