/** Fixed OIDs, and the addresses that `pg_depend` uses. */
import type { Catalog } from "../catalog/catalog.ts";
import { partOid, relationOid } from "../catalog/derived-oids.ts";
import type { Oid } from "../catalog/relation.ts";
import { systemRelation } from "../catalog/system-relations.ts";
import type { ObjectAddress } from "../ddl/object-kind.ts";
import type { SystemRow } from "./system-part.ts";

export const BOOTSTRAP_USER: Oid = 10;
export const C_COLLATION: Oid = 950;
export const DEFAULT_TABLESPACE: Oid = 1663;
export const GLOBAL_TABLESPACE: Oid = 1664;

/** The OID of a system table, as in `pg_depend.classid`. */
export const classOid = (name: string): Oid => systemRelation("pg_catalog", name)?.oid ?? 0;

export type Address = readonly [table: string, oid: Oid, column?: number | undefined];

/** The address of an object of the dependency graph. `table`: the system table that lists it. */
export function addressOf(catalog: Catalog, table: string, { oid, column }: ObjectAddress): Address {
  if (table === "pg_attrdef") return [table, partOid(oid, column ?? 0)];
  return [table, table === "pg_class" ? relationOid(catalog, oid) : oid, column];
}

export const dependRow = (from: Address, to: Address, deptype: string): SystemRow => ({
  classid: classOid(from[0]),
  objid: from[1],
  objsubid: from[2] ?? 0,
  refclassid: classOid(to[0]),
  refobjid: to[1],
  refobjsubid: to[2] ?? 0,
  deptype,
});
