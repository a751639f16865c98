/**
 * The text of indexes and constraints, as `pg_get_indexdef` and `pg_get_constraintdef` return it.
 * Source  PostgreSQL 15, src/backend/utils/adt/ruleutils.c, for the forms.
 */

import {
  accessMethodOf,
  type Constraint,
  deleteSetColumns,
  type ForeignKey,
  type Index,
  type IndexPart,
  namesOfColumns,
  type StorageParameters,
  type Table,
} from "../catalog/relation.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import { asKeyPart } from "../query/bind/stored-expressions.ts";
import { expressionText } from "./expression-text.ts";
import type { DefinitionOptions } from "./printer.ts";
import { collationName, fullName, operatorClassName, relationName, stringLiteral } from "./sql-names.ts";

const BOOL = 16;

/** `column`: only this column of the index, counted from 1; 0 for the whole CREATE INDEX. */
export function indexText(options: DefinitionOptions, table: Table, index: Index, column = 0): string {
  if (column !== 0) {
    const part = index.key[column - 1];
    if (part !== undefined) return partValue(options, table, part);
    const included = index.included[column - 1 - index.key.length];
    return included === undefined ? "" : columnNames(table, [included]);
  }
  const on = (options.isPretty ? relationName : fullName)(options.plan, table);
  const start = `CREATE ${index.isUnique || index.isDeferrable ? "UNIQUE " : ""}INDEX ${quoteIdentifier(index.name)}`;
  const where = index.where === undefined ? "" : ` WHERE ${predicateText(options, table, index)}`;
  return `${start} ON ${table.partitioning === undefined ? "" : "ONLY "}${on} ${indexBody(options, table, index, [])}${where}`;
}

const predicateText = (options: DefinitionOptions, table: Table, { where }: Index): string =>
  where === undefined ? "" : expressionText(options, where, { table, type: BOOL });

/** `operators`: those of an exclusion constraint. */
function indexBody(options: DefinitionOptions, table: Table, index: Index, operators: readonly string[]): string {
  const parts = index.key.map(
    (part, i) => partText(options, table, part) + (operators[i] === undefined ? "" : ` WITH ${operators[i]}`),
  );
  const nulls = index.nullsAreEqual ? " NULLS NOT DISTINCT" : "";
  const list = parameterList(index.parameters ?? {});
  const parameters = list === "" ? "" : ` WITH (${list})`;
  return `USING ${accessMethodOf(index)} (${parts.join(", ")})${includedText(table, index)}${nulls}${parameters}`;
}

const includedText = (table: Table, { included }: Index): string =>
  included.length === 0 ? "" : ` INCLUDE (${columnNames(table, included)})`;

const columnNames = (table: Table, numbers: readonly number[]): string =>
  namesOfColumns(table, numbers).map(quoteIdentifier).join(", ");

const parameterList = (parameters: StorageParameters): string =>
  Object.entries(parameters)
    .map(
      ([name, value]) => `${quoteIdentifier(name)}=${quoteIdentifier(value) === value ? value : stringLiteral(value)}`,
    )
    .join(", ");

/** A column, or an expression in the form that a list of keys requires. */
export function partValue(
  options: DefinitionOptions,
  table: Table,
  { column, expression }: Pick<IndexPart, "column" | "expression">,
): string {
  if (expression === undefined) return columnNames(table, [column ?? 0]);
  return asKeyPart(expression, expressionText(options, expression, { table }));
}

function partText(options: DefinitionOptions, table: Table, part: IndexPart): string {
  const { collation, operatorClass, operatorClassParameters: parameters, isDescending, nullsFirst } = part;
  const inherited = table.columns.find(({ number }) => number === part.column)?.collation;
  let text = partValue(options, table, part);
  if (collation !== undefined && collation !== inherited) text += ` COLLATE ${collationName(options.plan, collation)}`;
  if (operatorClass !== undefined) text += ` ${operatorClassName(options.plan, operatorClass)}`;
  if (parameters !== undefined) text += ` (${parameterList(parameters)})`;
  if (isDescending) text += " DESC";
  return nullsFirst === isDescending ? text : `${text} NULLS ${nullsFirst ? "FIRST" : "LAST"}`;
}

export function constraintText(options: DefinitionOptions, table: Table, constraint: Constraint): string {
  const deferrable = constraint.isDeferrable ? " DEFERRABLE" : "";
  const deferred = constraint.isInitiallyDeferred ? " INITIALLY DEFERRED" : "";
  return `${constraintBody(options, table, constraint)}${deferrable}${deferred}${constraint.isValidated ? "" : " NOT VALID"}`;
}

function constraintBody(options: DefinitionOptions, table: Table, constraint: Constraint): string {
  if (constraint.type === "check")
    return `CHECK (${expressionText(options, constraint.expression, { table, type: BOOL })})${constraint.isNoInherit ? " NO INHERIT" : ""}`;
  if (constraint.type === "foreign-key") return foreignKeyText(options, table, constraint);
  const index = table.indexes.find(({ oid }) => oid === constraint.index);
  if (index === undefined) return "";
  if (constraint.type === "exclusion") {
    const where = index.where === undefined ? "" : ` WHERE (${predicateText(options, table, index)})`;
    return `EXCLUDE ${indexBody(options, table, index, index.exclusionOperators ?? [])}${where}`;
  }
  const unique = index.nullsAreEqual ? "UNIQUE NULLS NOT DISTINCT" : "UNIQUE";
  const columns = columnNames(
    table,
    index.key.map(({ column = 0 }) => column),
  );
  return `${constraint.type === "unique" ? unique : "PRIMARY KEY"} (${columns})${includedText(table, index)}`;
}

function foreignKeyText({ plan }: DefinitionOptions, table: Table, key: ForeignKey): string {
  const parent = plan.catalog.tableOf(key.parent) ?? table;
  const set = deleteSetColumns(key);
  const action = (event: string, name: ForeignKey["onUpdate"]): string =>
    name === "no-action" ? "" : ` ON ${event} ${name.replace("-", " ").toUpperCase()}`;
  return (
    `FOREIGN KEY (${columnNames(table, key.columns)}) ` +
    `REFERENCES ${relationName(plan, parent)}(${columnNames(parent, key.parentColumns)})` +
    `${key.match === "full" ? " MATCH FULL" : ""}${action("UPDATE", key.onUpdate)}${action("DELETE", key.onDelete)}` +
    (set === undefined ? "" : ` (${columnNames(table, set)})`)
  );
}
