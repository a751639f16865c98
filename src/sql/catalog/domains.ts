/** Lookups in the descriptors of domains. */
import type { Catalog } from "./catalog.ts";
import type { CatalogObject, Column, DomainDefinition, Oid, StoredExpression, Table, UserType } from "./relation.ts";

export type Domain = UserType & { readonly domain: DomainDefinition };

export const isDomain = (object: CatalogObject | undefined): object is Domain => object?.kind === "domain";

/** The domain and those that it is based on, the innermost first. Empty for another type. */
export function domainChain(catalog: Catalog, type: Oid): readonly Domain[] {
  const chain: Domain[] = [];
  for (let at = catalog.objectOf(type); isDomain(at); at = catalog.objectOf(at.domain.base)) chain.push(at);
  return chain.reverse();
}

/** A column of a domain always has a default, because even NULL must satisfy its constraints. */
export function defaultOf(catalog: Catalog, column: Column): StoredExpression | undefined {
  const type = column.default === undefined && column.generated === undefined && catalog.objectOf(column.type);
  if (type === false || !isDomain(type)) return column.default;
  return type.domain.default ?? { sql: "NULL", searchPath: [catalog.schemaOf(type.schema)?.name ?? ""] };
}

/** A table whose only column is VALUE, so that the code for a table's expressions also serves those of a domain. */
export function valueTable({ schema, name, owner, domain }: Domain): Table & { readonly columns: readonly [Column] } {
  const { base: type, typmod } = domain;
  return {
    ...{ oid: 0, kind: "table", schema, name, owner, rowType: 0, rowArrayType: 0, columnNumberNext: 2 },
    columns: [{ number: 1, name: "value", type, typmod, isNotNull: false }],
    rows: { storage: 0, key: [] },
    indexes: [],
    constraints: [],
  };
}

/** Maps the default and the checks. Returns the same object if none has changed. */
export function mapDomainExpressions(
  type: Domain,
  map: (expression: StoredExpression, table: Table, column: Column | undefined) => StoredExpression,
): Domain {
  const table = valueTable(type);
  const { domain } = type;
  const value = domain.default && map(domain.default, table, table.columns[0]);
  const checks = domain.checks.map((check) => ({ ...check, expression: map(check.expression, table, undefined) }));
  const isSame = value === domain.default && checks.every((it, i) => it.expression === domain.checks[i]?.expression);
  return isSame ? type : { ...type, domain: { ...domain, default: value, checks } };
}
