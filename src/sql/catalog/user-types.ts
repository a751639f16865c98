/**
 * Builds the types that a catalog's objects define, each after the types that it is made of. Every DDL statement
 * creates a catalog version, and most versions use few types, so enums and simple row types are built on first use.
 */

import { assert } from "../../base/assert.ts";
import { domainType } from "../values/domain-type.ts";
import { RangeAlgebra } from "../values/range.ts";
import { rangeTypesOf, type TypeIdentity } from "../values/range-types.ts";
import { requireType } from "../values/sql-type.ts";
import type { TypeRegistry } from "../values/type-registry.ts";
import { withDeclaredCollation } from "./collations.ts";
import type { CatalogObject, Oid, UserType } from "./relation.ts";

type Definition = Omit<UserType, "kind">;

function definitionOf(object: CatalogObject): Definition | undefined {
  if (object.kind !== "table" && object.kind !== "view")
    return isUserType(object) && object.kind !== "multirange" ? object : undefined;
  const { rowType, rowArrayType, name, schema, owner, columns } = object;
  return { oid: rowType, arrayOid: rowArrayType, name, schema, owner, fields: columns };
}

export const isUserType = (object: CatalogObject | undefined): object is UserType =>
  object !== undefined && ["enum", "composite", "domain", "range", "multirange"].includes(object.kind);

const partsOf = ({ fields = [], domain, range }: Definition): readonly Oid[] =>
  domain === undefined ? (range === undefined ? fields.map(({ type }) => type) : [range.subtype]) : [domain.base];

export function addUserTypes(types: TypeRegistry, objects: ReadonlyMap<Oid, CatalogObject>): void {
  const catalog = { objectOf: (oid: Oid) => objects.get(oid) };
  const identityOf = ({ oid, arrayOid, name, schema }: Definition): TypeIdentity => {
    return { oid, arrayOid, name, schema: objects.get(schema)?.name ?? "public" };
  };
  const add = (definition: Definition): void => {
    const { labels, fields = [], domain, range } = definition;
    const identity = identityOf(definition);
    const multirange = objects.get(range?.multirange ?? 0);
    if (labels !== undefined) types.addEnum({ ...identity, labels });
    else if (domain !== undefined)
      types.addBaseType(
        withDeclaredCollation(
          catalog,
          domainType(identity, requireType(types, domain.base), domain.typmod),
          domain.collation,
        ),
      );
    else if (range === undefined)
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
      const other = isUserType(multirange) ? identityOf(multirange) : identity;
      const algebra = new RangeAlgebra(requireType(types, range.subtype));
      for (const type of rangeTypesOf(identity, other, algebra, types).toReversed()) types.addBaseType(type);
    }
  };
  const definitions: Definition[] = [];
  for (const object of objects.values()) {
    const definition = definitionOf(object);
    if (definition !== undefined) definitions.push(definition);
  }
  const defer = (definition: Definition): void => {
    const { oid, arrayOid, name, schema } = definition;
    types.defer({ oid, arrayOid, name, schema: objects.get(schema)?.name ?? "public", add: () => add(definition) });
  };
  for (const definition of definitions) if (definition.labels !== undefined) defer(definition);
  // A deferred row type contains no other row type, so building one does not recurse.
  const { simple = [], nested = [] } = Object.groupBy(
    definitions.filter(({ labels }) => labels === undefined),
    ({ fields }) => (fields?.every(({ type }) => types.has(type)) === true ? "simple" : "nested"),
  );
  for (const definition of simple) defer(definition);
  const waiting = new Set(nested.sort((a, b) => a.oid - b.oid));
  for (let before = -1; waiting.size !== before; ) {
    before = waiting.size;
    for (const definition of waiting) {
      if (partsOf(definition).some((oid) => !types.has(oid))) continue;
      add(definition);
      waiting.delete(definition);
    }
  }
  assert(waiting.size === 0, "the types of columns exist", { types: Array.from(waiting, ({ oid }) => oid) });
}
