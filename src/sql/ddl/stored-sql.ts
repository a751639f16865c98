/** Finds the SQL text that an object of the catalog stores. */
import { isDomain, mapDomainExpressions } from "../catalog/domains.ts";
import type { CatalogObject, Column, IndexPart, Oid, StoredExpression, Table, View } from "../catalog/relation.ts";
import { bodyTexts, type Routine } from "../catalog/routine.ts";
import type { Trigger } from "../catalog/trigger.ts";
import { viewAsTable } from "../query/view-targets.ts";

type Target = Pick<Column, "name" | "type" | "typmod"> & Partial<Pick<Column, "number" | "sequence">>;

/** The place of stored SQL. With a table it is an expression over its rows, and otherwise a statement. */
export interface SqlOwner extends Pick<Trigger, "inheritedFrom"> {
  readonly table?: Table;
  /** The column or parameter that receives the expression's value. */
  readonly column?: Target | undefined;
  /** A policy may have subqueries, and the condition of a trigger reads OLD and NEW. */
  readonly part?: "policy" | "trigger" | undefined;
  /** That of the policy. */
  readonly name?: string;
  /** The routine, if the text belongs to its body. */
  readonly body?: Routine;
  /** For the query of a view. */
  readonly reads?: readonly Oid[];
}

export const isStatement = ({ table, body }: SqlOwner): boolean =>
  body === undefined ? table === undefined : body.standardBody?.form === "atomic";

type MapSql = (stored: StoredExpression, owner: SqlOwner) => StoredExpression;

/** Returns the same object if `map` changes nothing. */
export function mapStoredSql<T extends CatalogObject>(object: T, map: MapSql): T {
  let changes = 0;
  const mapped = mapObject(object, (stored, owner) => {
    const now = map(stored, owner);
    if (now !== stored) changes++;
    return now;
  });
  return changes === 0 ? object : (mapped as T); // it has the same kind
}

export function storedSqlOf(object: CatalogObject): readonly (readonly [StoredExpression, SqlOwner])[] {
  const found: (readonly [StoredExpression, SqlOwner])[] = [];
  mapObject(object, (stored, owner) => {
    found.push([stored, owner]);
    return stored;
  });
  return found;
}

function mapObject(object: CatalogObject, map: MapSql): CatalogObject {
  if (object.kind === "table") return mapTable(object, map);
  if (object.kind === "routine") return mapRoutine(object, map);
  if (isDomain(object)) return mapDomainExpressions(object, (stored, table, column) => map(stored, { table, column }));
  if (object.kind !== "view") return object;
  const { triggers, columns } = mapTable(viewAsTable(object), map);
  return {
    ...object,
    query: map(object.query, { reads: object.reads }),
    columns: object.columns.map((it, i) => ({ ...it, ...(columns[i]?.default && { default: columns[i].default }) })),
    ...(triggers && { triggers }),
  };
}

function mapTable(table: Table, map: MapSql): Table {
  const { materialized, partitioning } = table;
  const mapPart = <T extends Pick<IndexPart, "expression">>(part: T): T =>
    part.expression === undefined ? part : { ...part, expression: map(part.expression, { table }) };
  const policies = table.policies?.map((it) => {
    const owner = { table, part: "policy", name: it.name } as const;
    return { ...it, using: it.using && map(it.using, owner), check: it.check && map(it.check, owner) };
  });
  const triggers = table.triggers?.map((it) => ({
    ...it,
    condition: it.condition && map(it.condition, conditionOwner(table, it.inheritedFrom)),
  }));
  const columns = table.columns.map((column) => {
    const field = column.generated === undefined ? "default" : "generated";
    const now = column[field] && map(column[field], { table, column });
    return now === column[field] ? column : { ...column, [field]: now };
  });
  return {
    ...table,
    columns: columns.every((it, i) => it === table.columns[i]) ? table.columns : columns,
    constraints: table.constraints.map((it) =>
      it.type === "check" ? { ...it, expression: map(it.expression, { table }) } : it,
    ),
    indexes: table.indexes.map((index) => ({
      ...index,
      key: index.key.map(mapPart),
      ...(index.where && { where: map(index.where, { table }) }),
    })),
    ...(partitioning && { partitioning: { ...partitioning, key: partitioning.key.map(mapPart) } }),
    ...(materialized && {
      materialized: { ...materialized, query: map(materialized.query, { reads: materialized.reads }) },
    }),
    ...(policies && { policies }),
    ...(triggers && { triggers }),
  };
}

export const conditionOwner = (relation: Table | View, inheritedFrom: Oid | undefined): SqlOwner => ({
  table: relation.kind === "view" ? viewAsTable(relation) : relation,
  part: "trigger",
  ...(inheritedFrom !== undefined && { inheritedFrom }),
});

/** For a default, which reads no columns. */
export const NO_TABLE: Table = { oid: 0, name: "", columns: [] } as unknown as Table;

/** Maps the defaults of a routine, and a body in the standard's syntax. */
function mapRoutine(routine: Routine, map: MapSql): Routine {
  const parameters = routine.parameters.map((it) => {
    const column = { name: it.name, type: it.type, typmod: -1 };
    return it.default === undefined ? it : { ...it, default: map(it.default, { table: NO_TABLE, column }) };
  });
  if (routine.standardBody === undefined) return { ...routine, parameters };
  const parts = bodyTexts(routine).map((stored) => map(stored, { body: routine }));
  const bindings = parts.some((it) => it.bindings !== undefined) ? parts.map((it) => it.bindings ?? null) : undefined;
  const searchPath = [...new Set(parts.flatMap((it) => it.searchPath))];
  const standardBody = { ...routine.standardBody, searchPath, statements: parts.map(({ sql }) => sql), bindings };
  return { ...routine, parameters, standardBody };
}
