/**
 * Raises the counters of the SQL catalog above the ids that the recovered rows use. A counter's tablet may be lost, or
 * may lag behind the tablets of those rows.
 *
 * recover/ids-not-reused. The new cluster allocates no storage id or OID that a surviving row or role still uses. Rows
 *     that the catalog does not reference are retained.
 *
 * Example: the catalog's tablet ends before CREATE TABLE a, which got storage 33, and another tablet has rows of a. If
 * the counter continued at 33, the next table would start with these rows.
 *
 * The ids of folders, inodes, blob sessions, change logs and hidden rows have a random or a clock part, and the OID of
 * a role is a hash. Sequences are not raised, because the catalog does not show which values are theirs.
 */
import { decodeUser, USER_PREFIX } from "../access/user-rows.ts";
import type { Directory } from "../coordination/directory.ts";
import {
  type CatalogHeader,
  CLUSTER,
  decodeHeader,
  decodeObject,
  decodeStorageCounter,
  encodeCatalogValue,
  encodeStorageCounter,
  FIRST_HEADER,
  FIRST_OID,
  garbageDatabase,
  HEADER,
  headerKey,
  objectKey,
  oidOfKey,
  queuesDatabase,
  STORAGE_COUNTER,
  statisticsDatabase,
  storageIdsOf,
} from "../sql/catalog/catalog-store.ts";
import { type Oid, TEMPORARY_SCHEMA_OID } from "../sql/catalog/relation.ts";
import { RESTORES, stateIn } from "../sql/restore/staged-rows.ts";
import { CATALOG_STORAGE, CHUNK_STORAGES, isSqlKey, PREFIX_BYTES, storageOfKey } from "../sql/storage/row-keys.ts";
import { addedKeysOf, type KeyspaceRows, type RowChange, withChanges } from "./keyspace-rows.ts";

const OID_FIELDS: ReadonlySet<string> = new Set(["oid", "rowType", "rowArrayType", "arrayOid"]);

const OID_BYTES = 4;
const OBJECT_KEY_BYTES = PREFIX_BYTES + 2 * OID_BYTES;
/** From here on, the first OID of a catalog key is not that of a database. */
const RESERVED_DATABASES = 0xffff_fff0;

export class RecoveredCounters {
  /** The stored headers, by database. That of `CLUSTER` counts the databases. */
  readonly #headers = new Map<Oid, CatalogHeader>();
  /** The highest OID in use, by database. */
  readonly #highestOids = new Map<Oid, Oid>();
  #nextStorage = decodeStorageCounter(undefined);
  #highestStorage = CATALOG_STORAGE;

  /** Roles are stored in `directory`. Their privileges and settings refer to databases by OID. */
  constructor(directory: Pick<Directory, "list">) {
    for (const { name, bytes } of directory.list(USER_PREFIX)) {
      const { grantedIn = [], settings = [] } = decodeUser(name.slice(USER_PREFIX.length), bytes).sql ?? {};
      for (const oid of [...grantedIn, ...settings.map(({ database }) => database)]) this.#useOid(CLUSTER, oid);
    }
  }

  /** Passes the rows on unchanged, and records their ids. */
  observing(rows: KeyspaceRows): KeyspaceRows {
    return (visitor) =>
      rows((key, keyLength, bytes, start, end) => {
        if (keyLength >= PREFIX_BYTES && isSqlKey(key)) {
          const storage = storageOfKey(key);
          if (storage === CATALOG_STORAGE) this.#observeCatalog(key.subarray(0, keyLength), bytes.subarray(start, end));
          else this.#useStorage(storage % CHUNK_STORAGES); // also for chunks and move markers
        }
        visitor(key, keyLength, bytes, start, end);
      });
  }

  /** The number of rows that `rowsOf` adds. Requires that all rows were observed. */
  get addedKeys(): number {
    return addedKeysOf(this.#raisedRows());
  }

  /** recover/ids-not-reused. Replaces or adds the counters that are too low. Requires that all rows were observed. */
  rowsOf(rows: KeyspaceRows): KeyspaceRows {
    return withChanges(rows, this.#raisedRows());
  }

  #observeCatalog(key: Uint8Array, value: Uint8Array): void {
    if (key.length < OBJECT_KEY_BYTES) return;
    const database = oidOfKey(key.subarray(0, PREFIX_BYTES + OID_BYTES));
    const oid = oidOfKey(key.subarray(0, OBJECT_KEY_BYTES));
    if (database < RESERVED_DATABASES) return this.#observeObject(database, oid, value);
    if (database === garbageDatabase) this.#useStorage(oid);
    if (database === statisticsDatabase || database === queuesDatabase) this.#useOid(CLUSTER, oid);
    if (database === statisticsDatabase) this.#useStorage(oidOfKey(key));
    // The restore will list its storages as garbage.
    const restore = database === RESTORES ? stateIn(value) : undefined;
    if (restore?.type === "loading") for (const [, storage] of restore.storages) this.#useStorage(storage);
  }

  #observeObject(database: Oid, oid: Oid, value: Uint8Array): void {
    this.#useOid(CLUSTER, database);
    this.#useOid(database, oid);
    if (oid === HEADER) this.#headers.set(database, decodeHeader(value));
    else if (database !== CLUSTER) {
      const object = decodeObject(value);
      for (const storage of storageIdsOf(object)) this.#useStorage(storage);
      this.#useInnerOids(database, object);
    } else if (oid === STORAGE_COUNTER) this.#nextStorage = decodeStorageCounter(value);
  }

  /** Those of the object's types, indexes, constraints, triggers and policies. */
  #useInnerOids(database: Oid, part: unknown): void {
    if (typeof part !== "object" || part === null || part instanceof Uint8Array) return;
    for (const [name, value] of Object.entries(part)) {
      if (typeof value !== "number") this.#useInnerOids(database, value);
      else if (OID_FIELDS.has(name) && value < TEMPORARY_SCHEMA_OID) this.#useOid(database, value);
    }
  }

  #useOid(database: Oid, oid: Oid): void {
    if (oid >= FIRST_OID) this.#highestOids.set(database, Math.max(oid, this.#highestOids.get(database) ?? 0));
  }

  #useStorage(storage: number): void {
    this.#highestStorage = Math.max(this.#highestStorage, storage);
  }

  #raisedRows(): readonly RowChange[] {
    const rows = [...this.#highestOids].flatMap(([database, highest]) => {
      const stored = this.#headers.get(database);
      // A database without a header counts as dropped, and allocates nothing.
      const header = stored ?? (database === CLUSTER ? FIRST_HEADER : undefined);
      if (header === undefined || header.nextOid > highest) return [];
      const value = encodeCatalogValue({ ...header, nextOid: highest + 1 } satisfies CatalogHeader);
      return [{ key: headerKey(database), value, isNew: stored === undefined }];
    });
    if (this.#nextStorage <= this.#highestStorage) {
      const isNew = this.#nextStorage === decodeStorageCounter(undefined);
      rows.push({
        key: objectKey(CLUSTER, STORAGE_COUNTER),
        value: encodeStorageCounter(this.#highestStorage + 1),
        isNew,
      });
    }
    return rows;
  }
}
