/** A summary of tables and views for the console. Unlike `information_schema`, it needs no session. */
import type { Catalog } from "../catalog/catalog.ts";
import type { Column, DatabaseStatistics, Index, Table, View } from "../catalog/relation.ts";
import { quoteIdentifier } from "../functions/quote.ts";

export interface ColumnOutline {
  readonly name: string;
  /** As `format_type` writes it: `character varying(20)`. */
  readonly type: string;
  readonly isNotNull: boolean;
  /** True if the column is part of the primary key. */
  readonly isKey: boolean;
  /** The default expression as SQL text, or the `generated …` clause. */
  readonly default?: string | undefined;
}

export interface IndexOutline extends Pick<Index, "name" | "isPrimary" | "isUnique"> {
  /** The key columns and expressions as SQL text, such as `"user" desc`. */
  readonly key: readonly string[];
  /** The predicate of a partial index. */
  readonly where?: string | undefined;
}

export interface RelationOutline {
  readonly schema: string;
  readonly name: string;
  readonly kind: "table" | "view";
  readonly columns: readonly ColumnOutline[];
  readonly indexes: readonly IndexOutline[];
  /** The row count from the last ANALYZE, if any. */
  readonly rowCount?: number;
}

/** Lists the tables and views, ordered by schema and name. */
export function outlineOf(catalog: Catalog, { tables }: DatabaseStatistics): readonly RelationOutline[] {
  const found: RelationOutline[] = [];
  for (const object of catalog.objects()) {
    if (object.kind === "table" || object.kind === "view")
      found.push(
        relationOutline(
          catalog,
          object,
          object.kind === "table" ? tables.get(object.rows.storage)?.rowCount : undefined,
        ),
      );
  }
  const sortKey = ({ schema, name }: RelationOutline): string => `${schema}\0${name}`;
  return found.sort((a, b) => (sortKey(a) < sortKey(b) ? -1 : 1));
}

function relationOutline(catalog: Catalog, relation: Table | View, rowCount: number | undefined): RelationOutline {
  const table = relation.kind === "table" ? relation : undefined;
  const columns: readonly (View["columns"][number] & Partial<Column>)[] = relation.columns;
  const indexes = table?.indexes.filter(({ state }) => state === "public") ?? [];
  const keys = new Set(indexes.find(({ isPrimary }) => isPrimary)?.key.map(({ column }) => column));
  const names = new Map(columns.map(({ number, name }) => [number, quoteIdentifier(name)]));
  return {
    schema: catalog.schemaOf(relation.schema)?.name ?? "",
    name: relation.name,
    kind: relation.kind,
    columns: columns.map((column) => ({
      name: column.name,
      type: catalog.types.byOid(column.type)?.nameWith(column.typmod) ?? "",
      isNotNull: column.isNotNull === true,
      isKey: keys.has(column.number),
      default: defaultOf(column),
    })),
    indexes: indexes.map(({ name, isPrimary, isUnique, isDeferrable, key, where }) => ({
      name,
      isPrimary,
      isUnique: isUnique || isDeferrable === true,
      key: key.map(
        (part) => `${part.expression?.sql ?? names.get(part.column ?? 0) ?? ""}${part.isDescending ? " desc" : ""}`,
      ),
      where: where?.sql,
    })),
    ...(rowCount === undefined ? {} : { rowCount }),
  };
}

function defaultOf({ identity, generated, default: value }: Partial<Column>): string | undefined {
  if (identity !== undefined) return `generated ${identity.replace("-", " ")} as identity`;
  return generated === undefined ? value?.sql : `generated always as (${generated.sql})`;
}
