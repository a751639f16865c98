/** Stored values of composite types and row types, which limit how those types can change. */
import { containersOf } from "../catalog/name-mentions.ts";
import type { CatalogObject, Column, Index, Oid, StoredExpression, Table } from "../catalog/relation.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import { hasState, type SqlError } from "../sql-error.ts";
import { hasPart } from "../values/domain-type.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { DdlContext } from "./ddl-context.ts";

export const rowTypeOf = (holder: CatalogObject): Oid => ("rowType" in holder ? holder.rowType : holder.oid);

/** Whether values of a type contain one of these row types. */
export const containsAny = (type: SqlType | undefined, rows: ReadonlySet<Oid>): boolean =>
  type !== undefined && hasPart(type, ({ oid, base }) => rows.has(oid) || rows.has(base?.oid ?? 0));

/** Whether values of a type contain the row type of a table, or a composite type. */
export const containsRow = (ddl: DdlContext, type: Oid, holder: CatalogObject): boolean =>
  containsAny(ddl.change.catalog.types.byOid(type), new Set([rowTypeOf(holder)]));

/** Fails with 42P16 if a column of this type would make the table contain its own row. */
export function checkNotOwnMember(ddl: DdlContext, table: Table, type: Oid): void {
  if (containsRow(ddl, type, table))
    throw ddl.error("42P16", `composite type ${table.name} cannot be made a member of itself`);
}

/** Whether the row type can get this column. `isComputed`: the rows are rewritten with a value for it. */
export function checkRowTypeExtensible(ddl: DdlContext, table: Table, added: Column, isComputed: boolean): void {
  checkRowTypeUnused(ddl, table, { isNullAdded: added.missing === undefined && !isComputed });
  if (isComputed) checkOwnRowUnused(ddl, table);
  else checkOwnRowUnindexed(ddl, ddl.change.catalog.tableOf(table.oid) ?? table, table);
}

/**
 * Stored values of a row type are not rewritten when its columns change. A new null column is the exception
 * (`isNullAdded`): it is added when a value is read, which index entries cannot do. `ignored`: dropped tables.
 */
export function checkRowTypeUnused(
  ddl: DdlContext,
  holder: CatalogObject,
  { isNullAdded = false, ignored }: { readonly isNullAdded?: boolean; readonly ignored?: ReadonlySet<Oid> } = {},
): void {
  const contains = (type: Oid): boolean => containsRow(ddl, type, holder);
  for (const other of containersOf(ddl.change.catalog, [holder]).filter((it) => it.kind === "table")) {
    if (ignored?.has(other.oid) === true || !storedTypesOf(other).some(contains)) continue;
    const keys = [other.rows, ...other.indexes].flatMap(({ key }) => key);
    const holders = other.columns.filter(({ type }) => contains(type));
    const found =
      holders.find((column) => !isNullAdded || isIndexedWhole(ddl, other, column)) ??
      keys.find(({ type }) => contains(type));
    if (found === undefined) continue;
    const user = "name" in found ? `column "${other.name}.${found.name}"` : `table "${other.name}"`;
    const [noun, what] = holder.kind === "table" ? ["table", "its row type"] : ["type", "it"];
    throw ddl.error("0A000", `cannot alter ${noun} "${holder.name}" because ${user} uses ${what}`);
  }
}

const storedTypes = new WeakMap<Table, readonly Oid[]>();

/** The distinct types of the columns and keys. */
function storedTypesOf(table: Table): readonly Oid[] {
  let types = storedTypes.get(table);
  if (types === undefined) {
    const parts = [...table.columns, ...[table.rows, ...table.indexes].flatMap(({ key }) => key)];
    storedTypes.set(table, (types = [...new Set(parts.map(({ type }) => type))]));
  }
  return types;
}

/** `p IS NULL` and `p::text` change when the type of `p` gets a field, but `(p).a` with a scalar `a` does not. */
function isIndexedWhole({ plan }: DdlContext, table: Table, { number }: Column): boolean {
  const planned = (it: StoredExpression) => planStoredExpression(plan, table, it, { clause: "UPDATE" });
  return table.indexes.flatMap(expressionsOf).some((it) => planned(it).wholeColumns().includes(number));
}

/**
 * While a table is rewritten, its row type still has the old columns. So an index on `f(t)` would be built from rows
 * that were converted back to the old types. `table`: with the earlier commands of the statement. `old`: the
 * version whose definitions are checked. After all commands it is `table` itself, which includes the new ones.
 */
export function checkOwnRowUnused(
  ddl: DdlContext,
  table: Table,
  old: Table = ddl.change.catalog.tableOf(table.oid) ?? table,
): void {
  const remaining = new Set(checksAndIndexesOf(table));
  if (checksAndIndexesOf(old).some((it) => remaining.has(it) && rowUse(ddl, old, it) === "converts"))
    throw rowUsed(ddl, table, "a check or an index");
}

/**
 * An added or a dropped column changes the value of `f(t)` in every row, so an index on it would keep stale entries.
 * `old`: the table as the catalog has it before the command.
 */
export function checkOwnRowUnindexed(ddl: DdlContext, old: Table, table: Table): void {
  const remaining = old.indexes.filter(({ oid }) => table.indexes.some((index) => index.oid === oid));
  if (remaining.flatMap(expressionsOf).some((it) => rowUse(ddl, old, it) !== undefined))
    throw rowUsed(ddl, table, "an index");
}

const rowUsed = (ddl: DdlContext, table: Table, user: string): SqlError =>
  ddl.error("0A000", `cannot alter table "${table.name}" because ${user} uses its row type`).with({
    hint: "Nothing was changed. Drop that definition, and recreate it afterwards.",
  });

/**
 * How an expression uses the whole row: `f(t)` converts it to the row type, and `t IS NULL` expands it. Inlining can
 * remove the conversion from the bound tree. But the conversion fails if the row has one more column.
 */
function rowUse({ plan }: DdlContext, table: Table, expression: StoredExpression): "converts" | "expands" | undefined {
  const number = table.columnNumberNext;
  const columns = [...table.columns, ...table.columns.slice(0, 1).map((column) => ({ ...column, name: "", number }))];
  try {
    const bound = planStoredExpression(plan, { ...table, columns }, expression, { clause: "UPDATE" });
    return bound.columns.includes(number) ? "expands" : undefined;
  } catch (error) {
    if (hasState(error, "42846")) return "converts";
    throw error;
  }
}

const expressionsOf = ({ key, where }: Index): readonly StoredExpression[] =>
  [where, ...key.map(({ expression }) => expression)].filter((it) => it !== undefined);

const checksAndIndexesOf = ({ constraints, indexes }: Table): readonly StoredExpression[] => [
  ...constraints.flatMap((it) => (it.type === "check" ? it.expression : [])),
  ...indexes.flatMap(expressionsOf),
];
