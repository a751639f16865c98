/**
 * Stores the catalog as rows, and caches its newest version in memory.
 *
 *     60 00000000 · database · 00000000      the header: version, next OID
 *     60 00000000 · database · OID           one object, as JSON
 *     60 00000000 · 00000000 · OID           a database
 *     60 00000000 · fffffff0 · …             catalog leases (`lease-rows.ts`)
 *     60 00000000 · fffffff1 · …             table statistics (`statistics/statistics-store.ts`)
 *     60 00000000 · fffffff2 · …             restores from backups (`restore/staged-rows.ts`)
 *     60 00000000 · fffffff3 · gid           only locked: a prepared transaction (`storage/prepared-names.ts`)
 *     60 00000000 · fffffff4 · OID           the lock of a role (`role-locks.ts`)
 *     60 00000000 · fffffff5 · …             the OIDs that recent versions have changed (`version-log.ts`)
 *     60 00000000 · fffffff6 · …             only locked: objects and names (`object-locks.ts`)
 *     60 00000000 · fffffff7 · database      the OIDs that nodes have reserved (`oid-blocks.ts`)
 *     60 00000000 · ffffffff · storage id    a dropped or temporary storage (`dropped-storages.ts`)
 *
 * catalog/own-snapshot. A statement uses the catalog of its own snapshot: it reads the header at the snapshot, and the
 *     version there is the one it was planned with. A lease that covers the snapshot replaces that read.
 * catalog/loaded-once. A node loads a version once for all its sessions, and decodes only the objects that differ from
 *     an earlier version that it has.
 * catalog/ids-not-reused. Storage ids and database OIDs are never reused, so they are allocated in separate
 *     transactions, which no rollback undoes.
 * catalog/known-formats. An object that uses a gated feature is stored with the cluster version of that feature. A
 *     build that does not support it rejects the object, instead of ignoring the fields that it does not know.
 *
 * Without catalog/ids-not-reused: T1 creates a table with storage 7, fills it, and rolls back. Rows of a bulk load may
 * already be stored. If 7 were allocated again, the next table would start with these rows.
 */

import { DATABASE_OWNER } from "../../access/role-oids.ts";
import { assert } from "../../base/assert.ts";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { type FeatureGates, featureVersions, supportedVersions } from "../../config/cluster-version.ts";
import { type KeyRange, prefixRange } from "../../keyspace/key-range.ts";
import type { Row, TransactionService } from "../../txn/transaction-service.ts";
import { hasState, SqlError } from "../sql-error.ts";
import { readAtOnce } from "../storage/read-at-once.ts";
import { CATALOG_STORAGE, CHUNK_STORAGES, storagePrefix } from "../storage/row-keys.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import type { StatementReads } from "../storage/statement-reads.ts";
import { markCommitted } from "../values/enum-type.ts";
import { type Acl, type DefaultAcl, PUBLIC } from "./acl.ts";
import { changedSince } from "./catalog-indexes.ts";
import { type CatalogChange, CatalogVersion } from "./catalog-version.ts";
import { DEFAULT_COLLATION, databaseLocaleIn } from "./collations.ts";
import { FIRST_OID, PUBLIC_SCHEMA, partsOf } from "./descriptor-parts.ts";
import { withMaintainReversed } from "./maintain-privilege.ts";
import { newerBuiltinIn } from "./newer-builtins.ts";
import type { CatalogObject, DatabaseLocale, Oid, Schema } from "./relation.ts";
import { EVENT_TRIGGER_TYPE } from "./routine.ts";
import { PG_CATALOG } from "./system-relations.ts";
import { changedOids } from "./version-log.ts";
import { usesVectorsOrRanges } from "./vector-formats.ts";

export interface CatalogHeader {
  readonly version: number;
  readonly nextOid: Oid;
}

export interface SqlDatabase {
  readonly oid: Oid;
  readonly name: string;
  readonly owner: string;
  readonly acl?: Acl | undefined;
  readonly defaultAcls?: readonly DefaultAcl[] | undefined;
  /** ALTER DATABASE … SET */
  readonly settings?: readonly (readonly [name: string, value: string])[] | undefined;
  readonly comment?: string;
  /** A copy of its default collation, for those who do not load its catalog. Absent: "C". */
  readonly locale?: DatabaseLocale | undefined;
}

export { FIRST_OID };
export const HEADER = 0;
export const FIRST_HEADER: CatalogHeader = { version: 1, nextOid: FIRST_OID };
/** Databases are listed as the objects of database 0. */
export const CLUSTER = 0;
export const STORAGE_COUNTER = 1;
/** Where the statistics of tables are stored, by database. */
export const statisticsDatabase = 0xffff_fff1;
/** Where the OIDs that recent catalog versions have changed are stored, by database. */
export const versionLogDatabase = 0xffff_fff5;
/** Where the counters of reserved OIDs are stored, by database. */
export const oidCounterDatabase = 0xffff_fff7;
/** Where the queues of notifications are stored, by database. */
export const queuesDatabase = 0xffff_fffe;
/** Where dropped storages are listed. */
export const garbageDatabase = 0xffff_ffff;
/** How many storage ids a process reserves per batch: as many as it has used so far, within these bounds. */
const STORAGE_BATCH_MIN = 32;
const STORAGE_BATCH_MAX = 512;
const OBJECTS_PER_READ = 256;
/** How many earlier versions of a database a node keeps, for statements with an older snapshot. */
const EARLIER_VERSIONS_MAX = 8;

const PREFIX = storagePrefix(CATALOG_STORAGE);

export function objectKey(database: Oid, object: Oid): Uint8Array {
  const key = new Uint8Array(PREFIX.length + 8);
  key.set(PREFIX);
  // A DataView would move the bytes out of the heap.
  for (let i = 0; i < 4; i++) {
    key[PREFIX.length + i] = database >>> (24 - 8 * i);
    key[PREFIX.length + 4 + i] = object >>> (24 - 8 * i);
  }
  return key;
}

/** Returns the OID of the object whose row has this key. */
export const oidOfKey = (key: Uint8Array): Oid =>
  new DataView(key.buffer, key.byteOffset + key.length - 4, 4).getUint32(0);

export const headerKey = (database: Oid): Uint8Array => objectKey(database, HEADER);

export const garbageKey = (storage: number): Uint8Array => objectKey(garbageDatabase, storage);

/** The header and all objects of a database. */
export const databaseRange = (database: Oid): KeyRange => prefixRange(objectKey(database, 0).subarray(0, -4));

export const encodeCatalogValue = (value: unknown): Uint8Array => utf8(withMaintainReversed(JSON.stringify(value)));

/** Decodes what `encodeCatalogValue` wrote for the same type of row. */
export function decodeCatalogValue<T>(bytes: Uint8Array): T {
  return JSON.parse(withMaintainReversed(fromUtf8(bytes))) as T; // only SQL's own modules write such rows
}

/** catalog/known-formats */
export function encodeObject(object: CatalogObject): Uint8Array {
  if (newerBuiltinIn(object) !== undefined)
    return encodeCatalogValue({ ...object, clusterVersion: featureVersions.builtins });
  const hasBindings = partsOf(object).texts.some(({ bindings }) => bindings !== undefined);
  if (usesSqlObjects(object)) return encodeCatalogValue({ ...object, clusterVersion: featureVersions["sql-objects"] });
  const text = JSON.stringify(object);
  if (usesVectorsOrRanges(text))
    return encodeCatalogValue({ ...object, clusterVersion: featureVersions["vectors-and-ranges"] });
  if (usesCollations(object, text))
    return encodeCatalogValue({ ...object, clusterVersion: featureVersions.collations });
  return hasBindings
    ? encodeCatalogValue({ ...object, clusterVersion: featureVersions["safe-defaults"] })
    : utf8(withMaintainReversed(text));
}

const usesSqlObjects = (object: CatalogObject): boolean =>
  object.kind === "event-trigger" ||
  object.kind === "operator" ||
  (object.kind === "table" &&
    (object.inherits !== undefined || object.constraints.some((it) => "isNoInherit" in it))) ||
  (object.kind === "routine" && object.resultType === EVENT_TRIGGER_TYPE);

/** `text`: the object as JSON, where quotes within strings are escaped. */
function usesCollations(object: CatalogObject, text: string): boolean {
  if (object.kind !== "collation")
    return /"order":"(icu|libc) |"isHashed":true|"collation":"([a-z]+_[A-Z]{2}|C\.utf8)/.test(text);
  return object.ctype !== undefined || object.isNondeterministic === true;
}

/** catalog/known-formats. Fails with 55000. */
export function decodeObject(bytes: Uint8Array): CatalogObject {
  const { clusterVersion = 0, ...object } = decodeCatalogValue<CatalogObject & { clusterVersion?: number }>(bytes);
  if (clusterVersion <= supportedVersions.max) return object;
  const why = `this node supports only versions up to ${supportedVersions.max}`;
  throw new SqlError(
    "55000",
    `${object.kind} "${object.name}" requires cluster version ${clusterVersion}, and ${why}`,
    {
      hint: "Upgrade this node.",
    },
  );
}

export const decodeHeader = (bytes: Uint8Array): CatalogHeader => decodeCatalogValue<CatalogHeader>(bytes);

export const encodeStorageCounter = (nextStorage: number): Uint8Array => encodeCatalogValue({ nextStorage });

/** Returns the lowest storage id that no process has reserved. */
export const decodeStorageCounter = (bytes: Uint8Array | undefined): number =>
  bytes === undefined ? 1 : decodeCatalogValue<{ readonly nextStorage: number }>(bytes).nextStorage;

export const databaseDropped = (): SqlError => new SqlError("3D000", "the database has been dropped");

/** The schema that every new database has. */
export const publicSchema: Schema = {
  oid: PUBLIC_SCHEMA,
  kind: "schema",
  name: "public",
  owner: DATABASE_OWNER,
  acl: [
    { grantee: DATABASE_OWNER, grantor: DATABASE_OWNER, privileges: "UC", grantable: "" },
    { grantee: PUBLIC, grantor: DATABASE_OWNER, privileges: "U", grantable: "" },
  ],
  comment: "standard public schema",
};

export interface LeaseRevoker {
  /**
   * Waits until no node has a lease on the database's catalog, and prevents new ones until the statement's transaction
   * ends. Call it before changing the catalog's header, and before a table lock that conflicts with writers.
   */
  revoke(database: Oid, statement: SqlStatement): Promise<void>;
}

const readOnly: LeaseRevoker = {
  revoke: () => Promise.resolve(assert(false, "a store without leases changes no catalog")),
};

/** What a node knows about a database besides its newest catalog. */
interface DatabaseState {
  /** The newest first. */
  earlier: readonly CatalogVersion[];
  /** That of the newest header that the node has read. */
  nextOid: Oid;
}

/** The list of databases, and a cache of the newest catalog of each database in use. */
export class CatalogStore {
  readonly leases: LeaseRevoker;
  readonly #features: FeatureGates | undefined;
  readonly #service: TransactionService;
  readonly #newest = new Map<Oid, CatalogVersion>();
  readonly #states = new Map<Oid, DatabaseState>();
  /** By database and version. They resolve when the load has ended, also if it has failed. */
  readonly #loading = new Map<string, Promise<CatalogVersion | undefined>>();
  #storageIds: number[] = [];
  #reservedCount = 0;
  #reserving: Promise<void> | undefined;

  constructor(service: TransactionService, leases: LeaseRevoker = readOnly, features?: FeatureGates) {
    this.#features = features;
    this.leases = leases;
    this.#service = service;
  }

  /** False while the cluster may have a node that knows only the lock of the whole catalog, and no version log. */
  get isUpgraded(): boolean {
    return this.#features?.isActive("safe-defaults") !== false;
  }

  /** False while the cluster may have a node that knows neither locales of the C library nor keys in their order. */
  get hasCollations(): boolean {
    return this.#features?.isActive("collations") !== false;
  }

  /** False while the cluster may have a node that lacks what `newer-builtins.ts` lists. */
  get hasNewerBuiltins(): boolean {
    return this.#features?.isActive("builtins") !== false;
  }

  /** False while the cluster may have a node that maintains neither vector indexes nor GiST indexes on ranges. */
  get hasVectorsAndRanges(): boolean {
    return this.#features?.isActive("vectors-and-ranges") !== false;
  }

  /** Fails with 55000 while the cluster may have a node that does not know this kind of object. */
  requireSqlObjects(what: string): void {
    if (this.#features?.isActive("sql-objects") !== false) return;
    throw new SqlError("55000", `${what} requires cluster version ${featureVersions["sql-objects"]}`, {
      hint: "Upgrade all nodes, and finalize the upgrade.",
    });
  }

  /** Returns the last loaded version. It may be stale, which `load` detects. */
  newest(database: Oid): CatalogVersion | undefined {
    return this.#newest.get(database);
  }

  /** Like `newest`, for all databases that this node has used. */
  allNewest(): ReadonlyMap<Oid, CatalogVersion> {
    return this.#newest;
  }

  cachedDatabases(): Iterable<Oid> {
    return this.#states.keys();
  }

  stateOf(database: Oid): DatabaseState {
    const state = this.#states.get(database) ?? { earlier: [], nextOid: 0 };
    this.#states.set(database, state);
    return state;
  }

  /** Called when the database has been dropped. */
  forget(database: Oid): void {
    this.#newest.delete(database);
    this.#states.delete(database);
  }

  /** catalog/own-snapshot. The catalog at the snapshot of a statement. */
  async load(database: Oid, reads: StatementReads): Promise<CatalogVersion> {
    const [bytes] = await reads.get([headerKey(database)]);
    const version = this.#versionIn(database, bytes);
    const id = `${database}/${version}`;
    // catalog/loaded-once. A load ends with the statement that runs it, so another one may have to take over.
    for (;;) {
      const known = this.#versionsOf(database).find((it) => it.version <= version);
      if (known?.version === version) return known;
      const running = this.#loading.get(id);
      if (running === undefined) {
        const loading = this.#read(database, version, known, reads).finally(() => this.#loading.delete(id));
        this.#loading.set(
          id,
          loading.catch(() => undefined),
        );
        return await loading;
      }
      const loaded = await running;
      if (loaded !== undefined) return loaded;
    }
  }

  #versionIn(database: Oid, header: Uint8Array | undefined): number {
    if (header === undefined) throw databaseDropped(); // by another node
    const { version, nextOid } = decodeHeader(header);
    const state = this.stateOf(database);
    state.nextOid = Math.max(state.nextOid, nextOid);
    return version;
  }

  /** The newest first. */
  #versionsOf(database: Oid): readonly CatalogVersion[] {
    const newest = this.#newest.get(database);
    return newest === undefined ? [] : [newest, ...this.stateOf(database).earlier];
  }

  /** `earlier`: the newest cached version before this one. */
  async #read(
    database: Oid,
    version: number,
    earlier: CatalogVersion | undefined,
    reads: StatementReads,
  ): Promise<CatalogVersion> {
    const oids =
      earlier && (await changedOids(reads, objectKey(versionLogDatabase, database), earlier.version, version));
    let loaded: CatalogVersion;
    if (earlier !== undefined && oids !== undefined)
      loaded = earlier.with(version, await objectsAt(reads, database, oids));
    else {
      const objects = await objectsIn(reads.scan(databaseRange(database)));
      const similar = earlier ?? this.#newest.get(database);
      loaded = similar?.with(version, changesTo(similar, objects)) ?? new CatalogVersion(version, objects);
    }
    this.cacheVersion(database, loaded);
    return loaded;
  }

  /** Loads the current catalog, outside any statement. */
  async current(database: Oid): Promise<CatalogVersion> {
    const known = this.#newest.get(database);
    const read = known && readAtOnce(this.#service, { type: "read", keys: [headerKey(database)] });
    if (read?.type === "values" && this.#versionIn(database, read.values[0]) === known?.version) return known;
    return await this.transaction((transaction) => this.load(database, transaction.statement()));
  }

  /** Caches a version. Called after a DDL commit, so that this process need not load its own change. */
  cacheVersion(database: Oid, catalog: CatalogVersion): void {
    const cached = this.#newest.get(database);
    for (const object of cached === undefined ? catalog.objects() : changedSince(cached, catalog))
      if (object.kind === "enum") markCommitted(object.labels ?? []);
    if (cached !== undefined && cached.version >= catalog.version) return;
    this.#newest.set(database, catalog);
    if (cached === undefined) return;
    // The copy does not keep what other modules have cached for that version.
    const state = this.stateOf(database);
    state.earlier = [cached.with(cached.version, []), ...state.earlier].slice(0, EARLIER_VERSIONS_MAX);
  }

  /** Creates the databases of a new cluster, in one transaction. Does nothing later, so a dropped one stays dropped. */
  async initialize(names: readonly string[], owner: string): Promise<void> {
    while ((await this.databases()).length === 0) await this.createDatabases(names, owner).catch(ignoreConflict);
  }

  async databases(): Promise<readonly SqlDatabase[]> {
    for (;;) {
      // After an outage the snapshot may be too old.
      const found = await this.transaction((transaction) => listDatabases(transaction)).catch(ignoreConflict);
      if (found !== undefined) return found;
    }
  }

  /** Returns false if one of the databases already exists. */
  async createDatabases(names: readonly string[], owner: string, locale?: DatabaseLocale): Promise<boolean> {
    const collation = { oid: DEFAULT_COLLATION, kind: "collation", schema: PG_CATALOG, name: "default" } as const;
    const own = locale === undefined ? [] : [{ ...collation, owner: DATABASE_OWNER, ...locale }];
    const contents = { header: FIRST_HEADER, objects: [...own, publicSchema] };
    return await this.transaction((transaction) => this.addDatabases(transaction, names, owner, contents));
  }

  /** Like `createDatabases`, with this catalog, as the last statement of the caller's transaction. */
  async addDatabases(
    transaction: SqlTransaction,
    names: readonly string[],
    owner: string,
    contents: {
      readonly header: CatalogHeader;
      readonly objects: readonly CatalogObject[];
      readonly attributes?: Omit<SqlDatabase, "oid" | "name">;
    },
  ): Promise<boolean> {
    const statement = transaction.statement();
    const [bytes] = await statement.getLocked([headerKey(CLUSTER)], "update");
    const header = bytes === undefined ? FIRST_HEADER : decodeHeader(bytes);
    if ((await listDatabases(transaction)).some((database) => names.includes(database.name))) return false;
    statement.update(headerKey(CLUSTER), encodeCatalogValue({ ...header, nextOid: header.nextOid + names.length }));
    const locale = databaseLocaleIn(contents.objects.find(({ oid }) => oid === DEFAULT_COLLATION));
    for (const [i, name] of names.entries()) {
      const oid = header.nextOid + i;
      statement.update(
        objectKey(CLUSTER, oid),
        encodeCatalogValue({ ...contents.attributes, oid, name, owner, locale } satisfies SqlDatabase),
      );
      statement.update(headerKey(oid), encodeCatalogValue(contents.header));
      for (const object of contents.objects) statement.update(objectKey(oid, object.oid), encodeObject(object));
    }
    await statement.finish();
    return true;
  }

  /** The tables disappear immediately; their rows are removed in the background. */
  async dropDatabase({ oid }: SqlDatabase): Promise<void> {
    await this.transaction(async (transaction) => {
      const statement = transaction.statement();
      await statement.getLocked([headerKey(CLUSTER), headerKey(oid)], "update");
      await this.leases.revoke(oid, statement);
      for await (const page of transaction.statement().scan(databaseRange(oid))) {
        for (const [key, value] of page) {
          statement.remove(key);
          if (oidOfKey(key) === HEADER) continue;
          for (const storage of storageIdsOf(decodeObject(value)))
            statement.update(garbageKey(storage), encodeCatalogValue({}));
        }
      }
      for (const reserved of [statisticsDatabase, queuesDatabase, versionLogDatabase, oidCounterDatabase]) {
        for await (const page of transaction.statement().scan(prefixRange(objectKey(reserved, oid))))
          for (const [key] of page) statement.remove(key);
      }
      statement.remove(objectKey(CLUSTER, oid));
      await statement.finish();
    });
    this.forget(oid);
  }

  /** catalog/ids-not-reused. Allocates a storage id for a new index. */
  async allocateStorageId(): Promise<number> {
    for (;;) {
      const number = this.#storageIds.shift();
      if (number !== undefined) return number;
      this.#reserving ??= this.#reserveStorageIds().finally(() => {
        this.#reserving = undefined;
      });
      await this.#reserving;
    }
  }

  async #reserveStorageIds(): Promise<void> {
    const size = Math.min(Math.max(STORAGE_BATCH_MIN, this.#reservedCount), STORAGE_BATCH_MAX);
    const first = await this.transaction(async (transaction) => {
      const statement = transaction.statement().useLocalSteps();
      const key = objectKey(CLUSTER, STORAGE_COUNTER);
      const [bytes] = await statement.getLocked([key], "update");
      const next = decodeStorageCounter(bytes);
      if (next + size > CHUNK_STORAGES) {
        const hint = "Copy the databases to a new cluster with pg_dump.";
        throw new SqlError("54000", "the cluster has used all storage ids for tables and indexes", { hint });
      }
      statement.update(key, encodeStorageCounter(next + size));
      await statement.finish();
      return next;
    });
    this.#reservedCount += size;
    for (let i = 0; i < size; i++) this.#storageIds.push(first + i);
  }

  /** Runs and commits a separate transaction at READ COMMITTED. */
  async transaction<T>(work: (transaction: SqlTransaction) => Promise<T>): Promise<T> {
    const transaction = new SqlTransaction(this.#service, { level: "read-committed", lockTimeoutMs: 30_000 });
    try {
      const result = await work(transaction);
      await transaction.commit();
      return result;
    } catch (error) {
      transaction.rollBack();
      throw error;
    }
  }
}

type Pages = AsyncIterable<readonly Row[]>;

/** Loads a catalog without a session. `scan` must read one snapshot. undefined: the database does not exist. */
export async function catalogIn(scan: (range: KeyRange) => Pages, name: string): Promise<CatalogVersion | undefined> {
  const database = (await databasesAt(scan)).find((one) => one.name === name);
  return database && new CatalogVersion(0, await objectsIn(scan(databaseRange(database.oid))));
}

export async function objectsIn(pages: Pages): Promise<ReadonlyMap<Oid, CatalogObject>> {
  const objects = new Map<Oid, CatalogObject>();
  for await (const page of pages) {
    for (const [key, value] of page) {
      if (oidOfKey(key) !== HEADER) objects.set(oidOfKey(key), decodeObject(value));
    }
  }
  return objects;
}

async function objectsAt(
  reads: StatementReads,
  database: Oid,
  oids: readonly Oid[],
): Promise<readonly CatalogChange[]> {
  const changes: CatalogChange[] = [];
  for (let at = 0; at < oids.length; at += OBJECTS_PER_READ) {
    const batch = oids.slice(at, at + OBJECTS_PER_READ);
    const values = await reads.get(batch.map((oid) => objectKey(database, oid)));
    for (const [i, oid] of batch.entries())
      changes.push(values[i] ? decodeObject(values[i]) : { kind: "dropped", oid });
  }
  return changes;
}

/** Whether two descriptors are equal, although they may have been decoded separately. */
export const isSameObject = (a: CatalogObject | undefined, b: CatalogObject | undefined): boolean =>
  a === b || (a !== undefined && b !== undefined && JSON.stringify(a) === JSON.stringify(b));

const changesTo = (catalog: CatalogVersion, objects: ReadonlyMap<Oid, CatalogObject>): readonly CatalogChange[] => [
  ...[...catalog.objects()].flatMap(({ oid }) => (objects.has(oid) ? [] : { kind: "dropped" as const, oid })),
  ...[...objects.values()].filter((object) => !isSameObject(object, catalog.objectOf(object.oid))),
];

const listDatabases = (transaction: SqlTransaction): Promise<readonly SqlDatabase[]> =>
  databasesIn(transaction.statement().scan(databaseRange(CLUSTER)));

export async function databasesIn(pages: Pages): Promise<readonly SqlDatabase[]> {
  const found: SqlDatabase[] = [];
  for await (const page of pages) {
    for (const [key, value] of page) if (oidOfKey(key) >= FIRST_OID) found.push(decodeCatalogValue<SqlDatabase>(value));
  }
  return found;
}

/** Returns the storages that hold an object's rows or values. */
export function storageIdsOf(object: CatalogObject): ReadonlySet<number> {
  if (object.kind === "sequence") return new Set([object.storage]);
  if (object.kind !== "table") return new Set();
  const { rows, indexes, changeLog, oldLogs = [] } = object;
  const storageIds = new Set([rows.storage, ...indexes.map(({ storage }) => storage), ...oldLogs]);
  return changeLog === undefined ? storageIds : storageIds.add(changeLog);
}

/** Ignores 40001: nothing was changed, and a connecting client has no transaction to retry. */
function ignoreConflict(error: unknown): undefined {
  if (!hasState(error, "40001")) throw error;
}

export const databasesAt = (scan: (range: KeyRange) => Pages): Promise<readonly SqlDatabase[]> =>
  databasesIn(scan(databaseRange(CLUSTER)));
