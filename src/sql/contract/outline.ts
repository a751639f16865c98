/** What a database has, for people who look around in it: `information_schema` would start the schema mirror for that. */
import type { Catalog } from "../catalog/catalog.ts";
import type { Table, View } from "../catalog/relation.ts";

export interface ColumnOutline {
  readonly name: string;
  /** As `format_type` writes it: `character varying(20)`. */
  readonly type: string;
  readonly isNotNull: boolean;
  /** It belongs to the primary key. */
  readonly isKey: boolean;
}

export interface RelationOutline {
  readonly schema: string;
  readonly name: string;
  readonly kind: "table" | "view";
  readonly columns: readonly ColumnOutline[];
  /** As the last ANALYZE has counted them. Undefined: there was none. */
  readonly rowCount?: number;
}

/** Tables and views by schema and name. */
export function outlineOf(catalog: Catalog): readonly RelationOutline[] {
  const found: RelationOutline[] = [];
  for (const object of catalog.objects()) {
    if (object.kind === "table" || object.kind === "view") found.push(relationOutline(catalog, object));
  }
  const place = ({ schema, name }: RelationOutline): string => `${schema}\0${name}`;
  return found.sort((a, b) => (place(a) < place(b) ? -1 : 1));
}

function relationOutline(catalog: Catalog, relation: Table | View): RelationOutline {
  const primary = relation.kind === "table" ? relation.indexes.find(({ isPrimary }) => isPrimary) : undefined;
  const keys = new Set(primary?.key.map(({ column }) => column));
  const required = new Set(
    relation.kind === "table" ? relation.columns.filter(({ isNotNull }) => isNotNull).map(({ number }) => number) : [],
  );
  const rowCount = relation.kind === "table" ? relation.statistics?.rowCount : undefined;
  return {
    schema: catalog.schemaOf(relation.schema)?.name ?? "",
    name: relation.name,
    kind: relation.kind,
    columns: relation.columns.map(({ number, name, type, typmod }) => ({
      name,
      type: catalog.types.byOid(type)?.nameWith(typmod) ?? "",
      isNotNull: required.has(number),
      isKey: keys.has(number),
    })),
    ...(rowCount === undefined ? {} : { rowCount }),
  };
}
