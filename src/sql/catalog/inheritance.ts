/**
 * The tables that inherit from a table, which are its heirs.
 * Source  PostgreSQL 15, section 5.10 of its documentation.
 *
 * inheritance/parents-parts. An heir has each column of its parents with the same type, and each of their checks
 *     without NO INHERIT. They correspond by name.
 */
import type { Catalog, CatalogIndex } from "./catalog.ts";
import type { Constraint, Table } from "./relation.ts";

export type Check = Constraint & { readonly type: "check" };

const byInherited: CatalogIndex = (it) => (it.kind === "table" ? (it.inherits ?? []).map(String) : []);

export const childrenOf = (catalog: Catalog, { oid }: Table): readonly Table[] =>
  catalog.find(byInherited, `${oid}`).filter((it) => it.kind === "table");

export const parentsOf = (catalog: Catalog, { inherits = [] }: Table): readonly Table[] =>
  inherits.flatMap((oid) => catalog.tableOf(oid) ?? []);

/** Level by level, each once. */
function reached(table: Table, next: (table: Table) => readonly Table[]): readonly Table[] {
  const found = new Set(next(table));
  for (const each of found) for (const other of next(each)) found.add(other); // the loop visits them too
  return [...found];
}

export const heirsOf = (catalog: Catalog, table: Table): readonly Table[] =>
  reached(table, (it) => childrenOf(catalog, it));

export const forebearsOf = (catalog: Catalog, table: Table): readonly Table[] =>
  reached(table, (it) => parentsOf(catalog, it));

export const inheritableChecks = ({ constraints }: Table): readonly Check[] =>
  constraints.filter((it): it is Check => it.type === "check" && it.isNoInherit !== true);

/** The parents that have this column or check. */
export const parentsWith = (catalog: Catalog, table: Table, part: "column" | "check", name: string): readonly Table[] =>
  parentsOf(catalog, table).filter((parent) =>
    (part === "column" ? parent.columns : inheritableChecks(parent)).some((it) => it.name === name),
  );

/** What the table's name means without ONLY. It has no keys, because those of a parent do not hold for its heirs. */
export function withHeirs(catalog: Catalog, table: Table): Table {
  const heirs = heirsOf(catalog, table);
  if (heirs.length === 0) return table;
  return { ...table, rows: { ...table.rows, key: [] }, indexes: [], constraints: [], members: [table, ...heirs] };
}

/** Whether other tables store rows of this one. */
export const spansTables = ({ partitioning, members }: Table): boolean => (partitioning ?? members) !== undefined;
