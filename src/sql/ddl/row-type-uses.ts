/** Stored values of composite types and row types, which limit how those types can change. */
import type { CatalogObject, Oid } from "../catalog/relation.ts";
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

/**
 * Stored values of a row type are not rewritten when its columns change. A new null column is the exception
 * (`isNullAdded`): it is added when a value is read, which only index keys cannot do. `ignored`: dropped tables.
 */
export function checkRowTypeUnused(
  ddl: DdlContext,
  holder: CatalogObject,
  { isNullAdded = false, ignored }: { readonly isNullAdded?: boolean; readonly ignored?: ReadonlySet<Oid> } = {},
): void {
  for (const other of ddl.change.catalog.tables()) {
    if (ignored?.has(other.oid) === true) continue;
    const stored = isNullAdded ? [other.rows, ...other.indexes].flatMap(({ key }) => key) : other.columns;
    const found = stored.find(({ type }) => containsRow(ddl, type, holder));
    if (found === undefined) continue;
    const user = "name" in found ? `column "${other.name}.${found.name}"` : `table "${other.name}"`;
    const [noun, what] = holder.kind === "table" ? ["table", "its row type"] : ["type", "it"];
    throw ddl.error("0A000", `cannot alter ${noun} "${holder.name}" because ${user} uses ${what}`);
  }
}
