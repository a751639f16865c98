/**
 * The catalog change of one DDL statement: a new version visible only to its transaction, and the rows that publish it
 * at commit.
 *
 * catalog/object-locks. A statement locks what it has changed and what that depends on (`object-locks.ts`), until its
 *     transaction ends. After it has got a lock, it compares its version with the newest one, and starts again if they
 *     differ in what the lock protects. Above READ COMMITTED it fails with 40001 instead.
 * catalog/locked-before-rows. A statement locks a table's descriptor and types before it reads the rows, so these have
 *     the schema that it knows.
 * catalog/table-lock. A transaction that alters a table locks and writes the table's first key; a transaction that
 *     writes rows holds a weaker lock on the same key. So no row is written under an outdated schema: the writer waits
 *     for the change, or the change waits for the writer.
 * catalog/temporary-unlocked. A statement that changes only temporary objects takes no lock, revokes no lease, and
 *     leaves the version of the shared catalog unchanged.
 * catalog/index-after-snapshot. An index is built from the newest rows. Above READ COMMITTED they may differ from those
 *     of the transaction's snapshot, so its queries do not scan that index. Unique keys and ON CONFLICT use it.
 *     PostgreSQL has `pg_index.indcheckxmin` for this.
 *
 * Without catalog/table-lock: T1 plans an INSERT. T2 adds an index and backfills it. If T1 could commit now, its row
 * would be missing from the index.
 */
import { combineStrengths, strengthCovers } from "../../txn/lock-strength.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import { concurrentUpdate, SqlError } from "../sql-error.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";
import { type CatalogDraft, conflictOf, emptyDraft, rebased, writeVersion } from "./catalog-draft.ts";
import { tableOfStorage } from "./catalog-indexes.ts";
import {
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
import { type DdlLock, DdlRestart, withDdlLocks } from "./ddl-locks.ts";
import { rolesNamedBy } from "./named-roles.ts";
import { checkNewerBuiltins, newerBuiltinIn } from "./newer-builtins.ts";
import { lockNameOf, ObjectLocks, objectLockKey } from "./object-locks.ts";
import { OidBlock, oidCounterKey } from "./oid-blocks.ts";
import type { IntegerMap, StringMap } from "./persistent-map.ts";
import { type CatalogObject, type Index, isTemporary, type Oid, type Table, TEMPORARY_SCHEMA_OID } from "./relation.ts";
import { roleKey } from "./role-locks.ts";
import { asShared, TemporaryObjects, type TemporarySchema } from "./temporary-objects.ts";
import { checkTypesExist } from "./user-types.ts";
import { checkWithoutHalfvec } from "./vector-formats.ts";

const LOCKS_PER_CALL = 256;

/** The temporary schema of the statement's session, and its objects in the statement's transaction. */
export interface TemporaryState {
  readonly schema: TemporarySchema;
  readonly objects: TemporaryObjects;
}

/** catalog/temporary-unlocked: the statement changes a shared object, so it has to start again with `begin`. */
export class CatalogLockNeeded extends Error {
  override readonly name = "CatalogLockNeeded";
}

export interface ChangeOptions {
  readonly lock: DdlLock;
  readonly temporary?: TemporaryState | undefined;
  /** Above READ COMMITTED: the statement uses the catalog of the transaction's snapshot. */
  readonly usesSnapshot?: boolean;
  /** The object that the statement alters. It is locked first, so the statement sees its newest definition. */
  readonly target?: (catalog: CatalogVersion) => CatalogObject | undefined;
}

interface ChangeContext extends Pick<CatalogChange, "database" | "store" | "statement">, Omit<ChangeOptions, "lock"> {
  /** undefined: the statement may change only temporary objects. */
  readonly lock: DdlLock | undefined;
  /** undefined: the OIDs come from the header (oid-blocks/or-header). */
  readonly oids?: OidBlock | undefined;
}

export class CatalogChange {
  readonly database: Oid;
  readonly store: CatalogStore;
  readonly statement: SqlStatement;
  readonly #lock: DdlLock | undefined;
  readonly #usesSnapshot: boolean;
  /** Before the statement. */
  readonly #draft: CatalogDraft;
  #locks: StringMap<LockStrength>;
  /** Without the temporary objects. */
  #catalog: CatalogVersion;
  readonly #session: TemporaryState | undefined;
  #temporary: TemporaryObjects;
  readonly #oids: OidBlock | undefined;
  #oidCount = 0;
  #nextOid: Oid;
  #storageIds: IntegerMap<true>;
  readonly #unscannableIndexes: Set<number>;
  /** The shared objects that this statement has put or dropped. */
  readonly #written = new Set<Oid>();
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
    this.#usesSnapshot = context.usesSnapshot === true;
    this.#oids = context.oids;
    this.#draft = draft;
    this.#locks = draft.locks;
    this.#catalog = draft.catalog;
    this.#nextOid = draft.nextOid;
    this.#storageIds = draft.storageIds;
    this.#unscannableIndexes = new Set(draft.unscannableIndexes);
  }

  /** `draft`: the changes of earlier statements. Call it inside `withDdlLocks`. */
  static async begin(
    database: Oid,
    store: CatalogStore,
    statement: SqlStatement,
    draft: CatalogDraft | undefined,
    options: ChangeOptions,
  ): Promise<CatalogChange> {
    const { lock, temporary, usesSnapshot = false, target } = options;
    statement.useLocalSteps();
    const isExclusive = draft?.firstOid !== undefined || !store.isUpgraded;
    const firstOid = draft?.firstOid ?? (isExclusive ? await lockHeader(database, statement, lock) : undefined);
    const targetIn = ({ catalog }: CatalogDraft): CatalogObject | undefined => {
      const object = target?.(temporary?.objects.over(catalog) ?? catalog);
      return object === undefined || isTemporary(object) ? undefined : object;
    };
    const newest = async (): Promise<CatalogDraft> => {
      if (draft === undefined) return emptyDraft(await store.current(database));
      return usesSnapshot ? draft : rebased(draft, await store.current(database));
    };
    let start = await newest();
    const named = targetIn(start);
    if (named !== undefined && start.locks.get(lockNameOf(named.oid)) !== "update") {
      const key = objectLockKey(database, lockNameOf(named.oid));
      await (usesSnapshot ? statement.lockKey(key, "update") : lock(statement, key)); // `lockKey` takes no snapshot
      start = await newest();
    }
    // If this is the transaction's first statement, its snapshot is newer than that lock.
    if (usesSnapshot && draft === undefined) start = emptyDraft(await store.load(database, statement));
    if (firstOid !== undefined) start = { ...start, firstOid, nextOid: Math.max(start.nextOid, firstOid) };
    const oids = firstOid === undefined ? await OidBlock.ready(store, database) : undefined;
    const change = new CatalogChange({ ...options, database, store, statement, oids }, start, draft !== undefined);
    const altered = targetIn(start);
    if (altered !== undefined) await change.lockObject(altered);
    return change;
  }

  /** catalog/temporary-unlocked. The methods fail with `CatalogLockNeeded` for any other object. */
  static beginTemporary(
    context: Omit<ChangeContext, "lock">,
    catalog: CatalogVersion,
    draft: CatalogDraft | undefined,
  ): CatalogChange {
    return new CatalogChange({ ...context, lock: undefined }, draft ?? emptyDraft(catalog), draft !== undefined);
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
      ...this.#draft,
      catalog: this.#catalog,
      locks: this.#locks,
      nextOid: this.#nextOid,
      storageIds: this.#storageIds,
      unscannableIndexes: new Set(this.#unscannableIndexes),
    };
  }

  /** Fails with 40001 if another transaction has changed what this one has locked, as the commit would. */
  async checkNoOtherChange(): Promise<void> {
    rebased({ ...this.#draft, locks: this.#locks }, await this.store.current(this.database));
  }

  newOid(): Oid {
    if (this.#lock === undefined && this.#session !== undefined) return this.#session.schema.newOid(this.catalog);
    const oid = this.#oids === undefined ? this.#nextOid : this.#oids.take(this.#oidCount++);
    if (oid === undefined) throw new DdlRestart("the statement needs more OIDs");
    if (oid >= TEMPORARY_SCHEMA_OID)
      throw new SqlError("54000", "the database has used all OIDs", { hint: "Copy it to a new one with pg_dump." });
    if (this.#oids === undefined) this.#isChanged = true; // the header has to record it, even for a temporary object
    this.#nextOid = Math.max(this.#nextOid, oid + 1);
    return oid;
  }

  put(...objects: readonly CatalogObject[]): void {
    for (const object of this.#temporary.isEmpty ? [] : objects) {
      const before = this.catalog.objectOf(object.oid);
      if (before !== undefined && isTemporary(before) !== isTemporary(object))
        throw new SqlError("0A000", "cannot move objects into or out of temporary schemas");
    }
    const others = objects.filter((object) => !isTemporary(object));
    if (!this.store.hasNewerBuiltins) for (const it of objects) checkNewerBuiltins(this.store, newerBuiltinIn(it));
    if (!this.store.hasVectorsAndRanges) for (const object of others) checkWithoutHalfvec(object);
    if (others.length > 0) this.#requireLock();
    const shared = this.#temporary.isEmpty ? others : others.map(asShared);
    if (shared !== others) for (const object of others) this.#unshared.push(object);
    this.#change(shared);
    this.#changeTemporary(objects.filter(isTemporary));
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
  }

  /** Allocates a storage id for new rows or index entries. */
  async newStorage(): Promise<number> {
    const storage = await this.store.allocateStorageId();
    if (this.#lock !== undefined) this.#storageIds = this.#storageIds.with(storage, true);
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
    await this.#lockDescriptor(storage, "update");
    await this.blockWriters({ storage });
  }

  /** Like `lockTable`, for a table that is not altered and so may have pending checks. */
  async blockWriters({ storage }: { readonly storage: number }): Promise<void> {
    if (storagesOf(this.#temporary).has(storage)) return;
    await this.#lockDescriptor(storage, "key-share");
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
  async lockRole({ name, serial }: { readonly name: string; readonly serial: number }): Promise<void> {
    const key = roleKey(name);
    await this.lockKey(key);
    // role-locks/unused-when-removed. The new version also fails a transaction that has lost its shared lock.
    this.statement.update(key, encodeCatalogValue(serial));
    const changes = (await this.store.current(this.database)).changesSince(this.#draft.base);
    if (changes.flat().some((it) => it !== undefined && rolesNamedBy(it).includes(name))) this.#restart(key, "update");
  }

  /** catalog/locked-before-rows. Excludes other changes of the object, and of the types that it is made of. */
  async lockObject(object: CatalogObject, strength: LockStrength = "update"): Promise<void> {
    if (!isTemporary(object)) await this.#acquire(ObjectLocks.onObject(this.#catalog, object, strength));
  }

  async #lockDescriptor(storage: number, strength: LockStrength): Promise<void> {
    const table = tableOfStorage(this.#catalog, storage) ?? tableOfStorage(this.#draft.catalog, storage);
    if (table !== undefined) await this.lockObject(table, strength);
  }

  /** catalog/object-locks. Call once, after the last change and inside `withDdlLocks`. */
  async lockChanges(): Promise<void> {
    if (this.#written.size > 0) await this.#acquire(ObjectLocks.of(this.#draft.catalog, this.#catalog, this.#written));
  }

  /** catalog/object-locks */
  async #acquire({ strengths }: ObjectLocks): Promise<void> {
    const lock = this.#requireLock();
    const missing = [...strengths].filter(([name, strength]) => {
      const held = this.#locks.get(name);
      return held === undefined || !strengthCovers(held, strength);
    });
    if (missing.length === 0 && !this.#usesSnapshot) return;
    // The strongest first: two statements that had both taken the weaker lock of a key would wait for each other.
    missing.sort((a, b) => {
      const isWeak = a[1] === "key-share";
      return (isWeak === (b[1] === "key-share") ? a[0] > b[0] : isWeak) ? 1 : -1;
    });
    const keyOf = (name: string): Uint8Array => objectLockKey(this.database, name);
    const [first, ...others] = missing;
    if (first !== undefined) await lock(this.statement, keyOf(first[0]), first[1]); // `lock` counts those that it takes
    for (const [strength, group] of Map.groupBy(others, ([, it]) => it)) {
      for (let at = 0; at < group.length; at += LOCKS_PER_CALL) {
        const keys = group.slice(at, at + LOCKS_PER_CALL).map(([name]) => keyOf(name));
        if ((await this.statement.getLockedIfFree(keys, strength)) !== undefined) continue;
        for (const key of keys) await lock(this.statement, key, strength);
      }
    }
    const batch = {};
    for (const [name, strength] of missing)
      this.#locks = this.#locks.with(name, combineStrengths(this.#locks.get(name) ?? strength, strength), batch);
    const newest = await this.store.current(this.database);
    if (newest === this.#draft.base) return;
    const committed = ObjectLocks.of(this.#draft.base, newest);
    // newest-privileges/each-statement: the snapshot may have privileges that were revoked since.
    const isRevoked = (name: string): boolean =>
      this.#usesSnapshot && committed.strengths.get(name) === "no-key-update";
    const name = conflictOf(strengths, committed) ?? [...strengths.keys()].find(isRevoked);
    if (name !== undefined) this.#restart(keyOf(name), strengths.get(name) ?? "update");
  }

  #restart(key: Uint8Array, strength: LockStrength): never {
    throw this.#usesSnapshot ? concurrentUpdate() : new DdlRestart("the catalog has changed", { key, strength });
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
    for (const { oid } of changes) this.#written.add(oid);
    this.#isChanged = true;
  }

  /** Call once, after the last change and before the statement's own `finish`. */
  async finish(): Promise<void> {
    this.#listTemporaryStorages();
    if (!this.#isChanged) return;
    // Only now, because a statement changes most objects several times.
    for (const oid of this.#written) {
      const [key, object] = [objectKey(this.database, oid), this.#catalog.objectOf(oid)];
      if (object === undefined) this.statement.remove(key);
      else this.statement.update(key, encodeObject(object));
    }
    await this.revokeLeases();
    // A catalog with a missing type could not even be repaired. Fail this statement rather than all later ones.
    checkTypesExist(this.#draft.catalog, this.#catalog);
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

/** oid-blocks/or-header. An older build expects that DDL locks the whole catalog. Returns the header's next OID. */
async function lockHeader(database: Oid, statement: SqlStatement, lock: DdlLock): Promise<Oid | undefined> {
  const bytes = await lock(statement, headerKey(database));
  if (bytes === undefined) throw databaseDropped(); // restores and background tasks have no session in it
  const [counter] = await statement.getNewest([oidCounterKey(database)]);
  return counter === undefined ? decodeHeader(bytes).nextOid : undefined;
}

/**
 * Changes the catalog outside a session, in a transaction at READ COMMITTED that the caller commits next. `work` may be
 * called again. `version` is for `CatalogStore.cacheVersion`.
 */
export async function changeCatalog<T>(
  store: CatalogStore,
  database: Oid,
  transaction: SqlTransaction,
  work: (change: CatalogChange) => Promise<T>,
): Promise<{ readonly result: T; readonly version: CatalogVersion | undefined }> {
  const attempt = async (lock: DdlLock): Promise<readonly [CatalogChange, T]> => {
    const begun = await CatalogChange.begin(database, store, transaction.statement(), undefined, { lock });
    const done = await work(begun);
    await begun.lockChanges();
    return [begun, done];
  };
  const revokeLeases = (statement: SqlStatement): Promise<void> => store.leases.revoke(database, statement);
  const [change, result] = await withDdlLocks(transaction, attempt, { revokeLeases });
  await change.finish();
  await change.statement.finish();
  const { draft } = change;
  return { result, version: draft && (await writeVersion(store, database, transaction.statement(), draft)) };
}

const storagesOf = ({ objects }: TemporaryObjects): ReadonlySet<number> =>
  new Set([...objects.values()].flatMap((object) => [...storageIdsOf(object)]));
