/**
 * Types created by CREATE DOMAIN. A domain has the values and formats of its base type. Its constraints are SQL, so the
 * binder enforces them (`query/bind/domain-checks.ts`): the input functions here do not.
 */
import { SqlError } from "../sql-error.ts";
import { collatedType } from "./collation.ts";
import { isRangeType, type TypeIdentity } from "./range-types.ts";
import { isComposite } from "./record-type.ts";
import { baseTypeOf, type SqlType } from "./sql-type.ts";

/** `parent` may be a domain too. */
export function domainType(identity: TypeIdentity, parent: SqlType, parentTypmod: number): SqlType {
  if (parent.uncollated !== undefined)
    return collatedType(domainType(identity, parent.uncollated, parentTypmod), parent.collationUse);
  const { oid, arrayOid, name, schema } = identity;
  const base = baseTypeOf(parent);
  const baseTypmod = parent.baseTypmod ?? parentTypmod;
  return {
    ...base,
    ...{ oid, arrayOid, name, schema, base, baseTypmod },
    kind: "domain",
    sqlName: name,
    isPreferred: false,
    casts: undefined,
    parse: (text, _typmod, environment) => base.parse(text, baseTypmod, environment),
    readBinary: (bytes, _typmod, environment) => base.readBinary(bytes, baseTypmod, environment),
    coerce: (value) => value,
    typmodOf: () => {
      throw new SqlError("42601", `type modifier is not allowed for type "${name}"`);
    },
    nameWith: () => name,
  };
}

/** The types of the elements, fields or bounds of a value. A domain has those of its base type. */
export function partTypesOf(type: SqlType): readonly SqlType[] {
  const base = baseTypeOf(type);
  if (base.element !== undefined) return [base.element];
  if (isRangeType(base)) return [base.algebra.subtype];
  return isComposite(base) ? base.fields.map((field) => field.type) : [];
}

/** Tests the type and its parts at any depth. Each is visited once: 30 composite types can form 2^30 paths. */
export function hasPart(type: SqlType, test: (part: SqlType) => boolean): boolean {
  const parts = new Set([type]);
  for (const part of parts) {
    if (test(part)) return true;
    for (const inner of partTypesOf(part)) parts.add(inner);
  }
  return false;
}

const domainHolders = new WeakMap<SqlType, boolean>();

/** Whether the type is a domain, or has one as a part at any depth. */
export function involvesDomain(type: SqlType): boolean {
  if (type.schema === "pg_catalog") return false;
  let found = domainHolders.get(type);
  if (found === undefined) domainHolders.set(type, (found = type.base !== undefined || hasDomainParts(type)));
  return found;
}

export const hasDomainParts = (type: SqlType): boolean => partTypesOf(type).some(involvesDomain);
