/**
 * The views of `information_schema` for the constraints of tables.
 * Source  PostgreSQL 15, chapter 37 of its documentation.
 */
import type { Catalog } from "../catalog/catalog.ts";
import { type Constraint, namesOfColumns, type Table } from "../catalog/relation.ts";
import { constraintText } from "../definitions/table-definitions.ts";
import { checkColumns } from "./constraint-rows.ts";
import { definitionOptions } from "./definition-functions.ts";
import { databaseName, yesOrNo } from "./row-values.ts";
import type { SystemCall, SystemPart, SystemRow } from "./system-part.ts";
import { objectsOf } from "./type-rows.ts";

/** The names of a constraint, and of its table unless `about` is another one. */
function namesOf(catalog: Catalog, table: Table, name: string, about: Table = table): SystemRow {
  return {
    relid: about.oid,
    constraint_catalog: databaseName,
    constraint_schema: catalog.schemaOf(table.schema)?.name,
    constraint_name: name,
    table_catalog: databaseName,
    table_schema: catalog.schemaOf(about.schema)?.name,
    table_name: about.name,
  };
}

const tablesOf = (catalog: Catalog): readonly Table[] =>
  objectsOf(catalog).filter((it): it is Table => it.kind === "table" && it.materialized === undefined);

type RowsOf = (catalog: Catalog, table: Table, constraint: Constraint) => readonly SystemRow[];

const each =
  (rowsOf: RowsOf) =>
  (catalog: Catalog): readonly SystemRow[] =>
    tablesOf(catalog).flatMap((table) => table.constraints.flatMap((it) => rowsOf(catalog, table, it)));

/** NOT NULL appears as a check, under a generated name. */
const notNullRows = (catalog: Catalog): readonly SystemRow[] =>
  tablesOf(catalog).flatMap((table) =>
    table.columns
      .filter(({ isNotNull }) => isNotNull)
      .map(({ number, name }) => ({
        ...namesOf(catalog, table, `${table.schema}_${table.oid}_${number}_not_null`),
        constraint_type: "CHECK",
        is_deferrable: "NO",
        initially_deferred: "NO",
        enforced: "YES",
        check_clause: `${name} IS NOT NULL`,
      })),
  );

const keywords = (name: string): string => name.replace("-", " ").toUpperCase();

const keyColumns = ({ indexes }: Table, index: number): readonly number[] =>
  indexes.find(({ oid }) => oid === index)?.key.map(({ column }) => column ?? 0) ?? [];

const constraintRows = each((catalog, table, constraint) => {
  if (constraint.type === "exclusion") return [];
  const index = constraint.type === "unique" ? table.indexes.find(({ oid }) => oid === constraint.index) : undefined;
  return [
    {
      ...namesOf(catalog, table, constraint.name),
      constraint_type: keywords(constraint.type),
      is_deferrable: yesOrNo(constraint.isDeferrable),
      initially_deferred: yesOrNo(constraint.isInitiallyDeferred),
      enforced: "YES",
      nulls_distinct: index && yesOrNo(!index.nullsAreEqual),
    },
  ];
});

const checkRows = each((catalog, table, constraint) => {
  if (constraint.type !== "check") return [];
  const check_clause: SystemRow[string] = (execution) =>
    constraintText(definitionOptions(execution), table, constraint).replace(/^CHECK \((.*)\)[ A-Z]*$/s, "$1");
  return [{ ...namesOf(catalog, table, constraint.name), check_clause }];
});

const keyColumnRows = each((catalog, table, constraint) => {
  if (constraint.type === "check" || constraint.type === "exclusion") return [];
  const key = constraint.type === "foreign-key" ? constraint : undefined;
  const columns = constraint.type === "foreign-key" ? constraint.columns : keyColumns(table, constraint.index);
  const parent = key && catalog.tableOf(key.parent);
  const parentKey = key && parent && keyColumns(parent, key.parentIndex);
  return namesOfColumns(table, columns).map((column_name, i) => ({
    ...namesOf(catalog, table, constraint.name),
    attnum: columns[i],
    column_name,
    ordinal_position: i + 1,
    position_in_unique_constraint: parentKey && parentKey.indexOf(key.parentColumns[i] ?? 0) + 1,
  }));
});

const referenceRows = each((catalog, table, constraint) => {
  if (constraint.type !== "foreign-key") return [];
  const parent = catalog.tableOf(constraint.parent);
  // A unique index may serve in place of a constraint.
  const unique = parent?.constraints.find((it) => "index" in it && it.index === constraint.parentIndex);
  return [
    {
      ...namesOf(catalog, table, constraint.name),
      unique_constraint_catalog: unique && databaseName,
      unique_constraint_schema: unique && catalog.schemaOf(parent?.schema ?? 0)?.name,
      unique_constraint_name: unique?.name,
      match_option: constraint.match === "full" ? "FULL" : "NONE",
      update_rule: keywords(constraint.onUpdate),
      delete_rule: keywords(constraint.onDelete),
    },
  ];
});

/** A foreign key uses the table that it refers to. */
const usedTable = (catalog: Catalog, table: Table, constraint: Constraint): Table =>
  (constraint.type === "foreign-key" ? catalog.tableOf(constraint.parent) : undefined) ?? table;

const usedTableRows = each((catalog, table, constraint) =>
  constraint.type === "check" || constraint.type === "exclusion"
    ? []
    : [namesOf(catalog, table, constraint.name, usedTable(catalog, table, constraint))],
);

function columnUsage(catalog: Catalog, table: Table, constraint: Constraint, columns: readonly number[]): SystemRow[] {
  const used = usedTable(catalog, table, constraint);
  const numbers = columns.toSorted((a, b) => a - b);
  return namesOfColumns(used, numbers).map((column_name) => ({
    ...namesOf(catalog, table, constraint.name, used),
    column_name,
  }));
}

const usedKeyColumnRows = each((catalog, table, constraint) => {
  if (constraint.type === "check" || constraint.type === "exclusion") return [];
  const columns = constraint.type === "foreign-key" ? constraint.parentColumns : keyColumns(table, constraint.index);
  return columnUsage(catalog, table, constraint, columns);
});

const usedCheckColumnRows = ({ catalog, execution }: SystemCall): readonly SystemRow[] =>
  each((_, table, constraint) =>
    constraint.type === "check"
      ? columnUsage(catalog, table, constraint, checkColumns(execution, table, constraint))
      : [],
  )(catalog);

export const standardConstraintPart: SystemPart = {
  rows: {
    "information_schema.table_constraints": (catalog) => [...constraintRows(catalog), ...notNullRows(catalog)],
    "information_schema.check_constraints": (catalog) => [...checkRows(catalog), ...notNullRows(catalog)],
    "information_schema.key_column_usage": keyColumnRows,
    "information_schema.referential_constraints": referenceRows,
    "information_schema.constraint_table_usage": usedTableRows,
    "information_schema.constraint_column_usage": usedKeyColumnRows,
  },
  liveRows: { "information_schema.constraint_column_usage": usedCheckColumnRows },
};
