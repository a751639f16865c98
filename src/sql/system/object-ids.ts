/**
 * The OIDs of rows that have no `CatalogObject`. They are derived from the OID of the object that they belong to, and
 * are unique within their system table.
 *
 * A view's rule, and a composite type's row in `pg_class`, have the OID of the object itself.
 */
import { FIRST_OID } from "../catalog/catalog-store.ts";
import type { Oid } from "../catalog/relation.ts";
import { systemRelation } from "../catalog/system-relations.ts";

export const BOOTSTRAP_USER: Oid = 10;
export const C_COLLATION: Oid = 950;
export const DEFAULT_TABLESPACE: Oid = 1663;

/** The OID of a system table, as in `pg_depend.classid`. */
export const classOid = (name: string): Oid => systemRelation("pg_catalog", name)?.oid ?? 0;

/** Clients cast OIDs to int4, so derived ones stay below 2^31. */
const DERIVED_OIDS = 2 ** 31 - FIRST_OID - 1;

/** For a column default or an enum label. Two objects share values only if their OIDs are about a million apart. */
export const partOid = (owner: Oid, number: number): Oid =>
  FIRST_OID + (((owner - FIRST_OID) * 2_048 + number) % DERIVED_OIDS);
