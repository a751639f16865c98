/**
 * Builds the types that a catalog's objects define, each after the types that it is made of. Every DDL statement
 * creates a catalog version, and most versions use few types, so a type is built on first use.
 */

import { assert } from "../../base/assert.ts";
import { domainType } from "../values/domain-type.ts";
import { RangeAlgebra } from "../values/range.ts";
import { rangeTypesOf, type TypeIdentity } from "../values/range-types.ts";
import { requireType } from "../values/sql-type.ts";
import { builtinTypes, type DeferredTypes, type TypeRegistry } from "../values/type-registry.ts";
import type { Catalog, CatalogIndex } from "./catalog.ts";
import { referrersOf } from "./catalog-indexes.ts";
import { withDeclaredCollation } from "./collations.ts";
import { FIRST_OID } from "./descriptor-parts.ts";
import type { CatalogObject, Oid, UserType } from "./relation.ts";

type Definition = Omit<UserType, "kind">;

function definitionOf(object: CatalogObject | undefined): Definition | undefined {
  if (object?.kind !== "table" && object?.kind !== "view") return isUserType(object) ? object : undefined;
  const { rowType, rowArrayType, name, schema, owner, columns } = object;
  return { oid: rowType, arrayOid: rowArrayType, name, schema, owner, fields: columns };
}

export const isUserType = (object: CatalogObject | undefined): object is UserType =>
  object !== undefined && ["enum", "composite", "domain", "range", "multirange"].includes(object.kind);

const partsOf = ({ fields = [], domain, range }: Definition): readonly Oid[] =>
  domain === undefined ? (range === undefined ? fields.map(({ type }) => type) : [range.subtype]) : [domain.base];

const byTypeOid: CatalogIndex = (object) => {
  const definition = definitionOf(object);
  return definition === undefined ? [] : [`${definition.oid}`, `${definition.arrayOid}`];
};

/** The table, view or user-defined type that defines the type with this OID, or its array type. */
export const definerOf = (catalog: Catalog, type: Oid): CatalogObject | undefined =>
  type < FIRST_OID ? undefined : catalog.find(byTypeOid, `${type}`)[0];

/** Asserts that no object is left with a type that the change has dropped, or is made of one that never existed. */
export function checkTypesExist(before: Catalog, after: Catalog): void {
  for (const [old, now] of after.changesSince(before)) {
    const dropped = now === undefined ? definitionOf(old) : undefined;
    const users =
      dropped === undefined ? [now] : [dropped.oid, dropped.arrayOid].flatMap((it) => referrersOf(after, it));
    const types = users.flatMap((it) => definitionOf(it) ?? []).flatMap(partsOf);
    const missing = types.filter(
      (oid) => (builtinTypes.byOid(oid) ?? definerOf(after, oid) ?? after.types.byOid(oid)) === undefined,
    );
    assert(missing.length === 0, "the types of columns exist", { missing });
  }
}

export function userTypesOf(catalog: Catalog, types: TypeRegistry): DeferredTypes {
  const started = new Set<Oid>();
  /** A multirange type is built with its range type. */
  const unbuilt = (object: CatalogObject | undefined): Definition | undefined => {
    const definition = definitionOf(object?.kind === "multirange" ? catalog.objectOf(object.rangeType ?? 0) : object);
    return definition === undefined || started.has(definition.oid) ? undefined : definition;
  };
  /** It has its own stack, because types can be nested to any depth. */
  const build = (object: CatalogObject | undefined): void => {
    const first = unbuilt(object);
    const stack = first === undefined ? [] : [first];
    const waiting = new Set<Oid>();
    for (let next = stack.at(-1); next !== undefined; next = stack.at(-1)) {
      const parts = started.has(next.oid) ? [] : partsOf(next).flatMap((oid) => unbuilt(definerOf(catalog, oid)) ?? []);
      if (parts.length > 0) {
        assert(!waiting.has(next.oid), "no type contains itself", { type: next.oid });
        waiting.add(next.oid);
        stack.push(...parts);
        continue;
      }
      stack.pop();
      if (started.has(next.oid)) continue;
      started.add(next.oid);
      add(catalog, types, next);
    }
  };
  return {
    addByOid: (oid) => build(definerOf(catalog, oid)),
    addByName(name, schema) {
      build(catalog.relation(name, [schema]));
      build(catalog.userType(name, [schema]));
    },
    addAll() {
      for (const object of catalog.objects()) build(object);
    },
  };
}

function add(catalog: Catalog, types: TypeRegistry, definition: Definition): void {
  const identityOf = ({ oid, arrayOid, name, schema }: Definition): TypeIdentity => {
    return { oid, arrayOid, name, schema: catalog.schemaOf(schema)?.name ?? "public" };
  };
  const { labels, fields = [], domain, range } = definition;
  const identity = identityOf(definition);
  if (labels !== undefined) types.addEnum({ ...identity, labels });
  else if (domain !== undefined) {
    const type = domainType(identity, requireType(types, domain.base), domain.typmod);
    types.addBaseType(withDeclaredCollation(catalog, type, domain.collation));
  } else if (range === undefined)
    types.addComposite({
      ...identity,
      fields: fields.map(({ name, type, typmod, collation }) => ({
        name,
        type: withDeclaredCollation(catalog, requireType(types, type), collation),
        typmod,
      })),
    });
  else {
    // DROP removes the two types one after the other.
    const multirange = catalog.objectOf(range.multirange);
    const other = isUserType(multirange) ? identityOf(multirange) : identity;
    const algebra = new RangeAlgebra(requireType(types, range.subtype));
    for (const type of rangeTypesOf(identity, other, algebra, types).toReversed()) types.addBaseType(type);
  }
}
