/**
 * The OIDs of rows that have no `CatalogObject`. They are derived from the OID of the object that they belong to, and
 * differ from those of all objects, because pgAdmin joins `pg_depend` with each system table by the OID alone.
 *
 * A composite type's row in `pg_class` has the OID of the type itself.
 */
import type { Oid } from "../catalog/relation.ts";
import { systemRelation } from "../catalog/system-relations.ts";

export const BOOTSTRAP_USER: Oid = 10;
export const C_COLLATION: Oid = 950;
export const DEFAULT_TABLESPACE: Oid = 1663;

/** The OID of a system table, as in `pg_depend.classid`. */
export const classOid = (name: string): Oid => systemRelation("pg_catalog", name)?.oid ?? 0;

/** Above the OIDs of objects. Clients cast OIDs to int4, so derived ones stay below 2^31. */
const FIRST_DERIVED = 2 ** 30;

/** For a column default or an enum label. Two objects share values only if their OIDs are half a million apart. */
export const partOid = (owner: Oid, number: number): Oid =>
  FIRST_DERIVED + ((owner * 2_048 + number) % (FIRST_DERIVED - 1));

/** The modulus above is odd, so no two views share this. */
export const ruleOid = (view: Oid): Oid => partOid(view, 0);

/** The NOT NULL constraint of a domain, whose descriptor has only a flag. */
export const notNullOid = (domain: Oid): Oid => partOid(domain, 0);
