/** Decides whether a reader without a session may scan a range of stored rows. */

import type { SqlRoles } from "../../access/sql-roles.ts";
import { BoundedMap } from "../../base/bounded-map.ts";
import { containsRange, type KeyRange, singleKeyRange } from "../../keyspace/key-range.ts";
import type { Row } from "../../txn/transaction-service.ts";
import { CHUNK_STORAGES, isChunkKey, PREFIX_BYTES, storageOfKey, storageRange } from "../storage/row-keys.ts";
import { Authority } from "./authority.ts";
import {
  CLUSTER,
  databaseRange,
  databasesIn,
  decodeHeader,
  headerKey,
  objectsIn,
  type SqlDatabase,
} from "./catalog-store.ts";
import type { Oid, Table } from "./relation.ts";
import { RoleCatalog } from "./roles.ts";

type Scan = (range: KeyRange) => AsyncIterable<readonly Row[]>;

type Scans = Readonly<Record<"current" | "snapshot", Scan>>;

const CACHED_MAX = 10_000;
const DATABASES_MAX = 16;

/** A reader of stored rows. Policies cannot filter them, so it must not be subject to any. */
export interface RowReader {
  mayRead(database: string): boolean;
  /** Undefined: no policy applies to the reader. */
  readonly role: { readonly name: string; readonly roles: SqlRoles } | undefined;
}

/** `snapshot-only`: the table has been dropped, so its policies after the snapshot are unknown. */
export type RangeAccess = "allowed" | "snapshot-only" | "no-permission" | "row-security";

export class RangeOwners {
  /** The database of each storage id. An entry never becomes wrong (catalog/ids-not-reused). */
  readonly #owners = new BoundedMap<Oid, number>(CACHED_MAX);
  /** The tables of each database by their storage ids, at the newest catalog version that has been read. */
  readonly #tables = new BoundedMap<{ readonly version: number; readonly tables: ReadonlyMap<number, Table> }, Oid>(
    DATABASES_MAX,
  );

  /**
   * The range must lie within the catalog or one table of a readable database, or within the list of databases.
   * Names are read with `current`, because a database can be renamed, and tables with `snapshot`.
   */
  async accessTo(range: KeyRange, reader: RowReader, scans: Scans): Promise<RangeAccess> {
    if (containsRange(databaseRange(CLUSTER), range)) return "allowed";
    const databases = await databasesIn(scans.current(databaseRange(CLUSTER)));
    const readable = databases.filter(({ name }) => reader.mayRead(name));
    if (readable.some(({ oid }) => containsRange(databaseRange(oid), range))) return "allowed";
    if (range.from.length < PREFIX_BYTES) return "no-permission";
    const scanned = storageOfKey(range.from);
    // Values that are stored out of line belong to the table of their rows.
    const storage = isChunkKey(range.from) ? scanned - CHUNK_STORAGES : scanned;
    const database = containsRange(storageRange(scanned), range)
      ? await this.#owner(storage, readable, scans)
      : undefined;
    if (database === undefined) return "no-permission";
    if (reader.role === undefined) return "allowed";
    // An older snapshot does not escape a policy that has been enabled since.
    const current = await this.#currentTables(database.oid, scans.current);
    const tables = current.has(storage) ? current : await tablesIn(database.oid, scans.snapshot);
    const roles = new RoleCatalog(reader.role.roles, undefined, undefined);
    const authority = new Authority({ roles, database, appliesPolicies: true }, reader.role.name);
    // The rows of a dropped or rewritten storage remain for a while, and no catalog has their policies.
    if (!tables.has(storage)) return "no-permission";
    // The rows of a partitioned table are scanned in its partitions.
    const isProtected = (table: Table | undefined, all: typeof tables): boolean =>
      table !== undefined &&
      (authority.isSubjectToPolicies(table) ||
        isProtected(tableOf(table.partitionOf?.parent, all), all) ||
        (all !== current && isProtected(tableOf(table.oid, current), current)));
    if (isProtected(tables.get(storage), tables)) return "row-security";
    const isDropped = tables !== current && tableOf(tables.get(storage)?.oid, current) === undefined;
    return isDropped ? "snapshot-only" : "allowed";
  }

  async #owner(
    storage: number,
    databases: readonly SqlDatabase[],
    { snapshot }: Scans,
  ): Promise<SqlDatabase | undefined> {
    const known = this.#owners.get(storage);
    if (known !== undefined) return databases.find(({ oid }) => oid === known);
    for (const database of databases) {
      if (!(await tablesIn(database.oid, snapshot)).has(storage)) continue;
      this.#owners.put(storage, database.oid);
      return database;
    }
    return undefined;
  }

  async #currentTables(database: Oid, scan: Scan): Promise<ReadonlyMap<number, Table>> {
    let version = 0;
    for await (const page of scan(singleKeyRange(headerKey(database))))
      for (const [, bytes] of page) ({ version } = decodeHeader(bytes));
    const known = this.#tables.get(database);
    if (known?.version === version) return known.tables;
    const tables = await tablesIn(database, scan);
    this.#tables.put(database, { version, tables });
    return tables;
  }
}

const tableOf = (oid: Oid | undefined, tables: ReadonlyMap<number, Table>): Table | undefined =>
  oid === undefined ? undefined : [...tables.values()].find((table) => table.oid === oid);

async function tablesIn(database: Oid, scan: Scan): Promise<ReadonlyMap<number, Table>> {
  const objects = [...(await objectsIn(scan(databaseRange(database)))).values()];
  return new Map(objects.flatMap((one) => (one.kind === "table" ? [[one.rows.storage, one] as const] : [])));
}
