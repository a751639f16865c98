/**
 * The OIDs of system rows that have no `CatalogObject`. They are derived from the OID of the object that they belong
 * to, and differ from those of all objects, because pgAdmin joins `pg_depend` with each system table by the OID alone.
 */
import type { Catalog } from "./catalog.ts";
import { objectsOfKind } from "./catalog-indexes.ts";
import type { Oid, UserType } from "./relation.ts";

/** Above the OIDs of objects. Clients cast OIDs to int4, so derived ones stay below 2^31. */
const FIRST_DERIVED = 2 ** 30;

/** For a column default or an enum label. Two objects share values only if their OIDs are half a million apart. */
export const partOid = (owner: Oid, number: number): Oid =>
  FIRST_DERIVED + ((owner * 2_048 + number) % (FIRST_DERIVED - 1));

/** The modulus above is odd, so no two views share this. */
export const ruleOid = (view: Oid): Oid => partOid(view, 0);

/** The NOT NULL constraint of a domain, whose descriptor has only a flag. */
export const notNullOid = (domain: Oid): Oid => partOid(domain, 0);

/** The OID in `pg_class` and as a `regclass`. It differs from the object's only for a composite type. */
export const relationOid = (catalog: Catalog, oid: Oid): Oid =>
  catalog.objectOf(oid)?.kind === "composite" ? partOid(oid, 0) : oid;

/** The inverse of `relationOid`. */
export const objectOidOf = (catalog: Catalog, relation: Oid): Oid =>
  relation < FIRST_DERIVED
    ? relation
    : (objectsOfKind(catalog, "composite").find(({ oid }) => partOid(oid, 0) === relation)?.oid ?? relation);

const TEXT = 25;

export interface RangeConstructor {
  readonly oid: Oid;
  readonly type: UserType;
  readonly argumentTypes: readonly Oid[];
}

/** The functions that are named after a range type or a multirange type. None for another type. */
export function constructorsOf(catalog: Catalog, type: UserType): readonly RangeConstructor[] {
  const [bound, range] = [type.range?.subtype, catalog.types.byOid(type.rangeType ?? 0)];
  const ofRange = bound === undefined ? [] : [[], [TEXT]].map((flags) => [bound, bound, ...flags]);
  const lists = range === undefined ? ofRange : [[], [range.oid], [range.arrayOid]];
  return lists.map((argumentTypes, i) => ({ oid: partOid(type.oid, i), type, argumentTypes }));
}

export const constructorOf = (catalog: Catalog, oid: Oid): RangeConstructor | undefined =>
  [...objectsOfKind(catalog, "range"), ...objectsOfKind(catalog, "multirange")]
    .flatMap((type) => constructorsOf(catalog, type))
    .find((it) => it.oid === oid);
