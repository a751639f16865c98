/**
 * ALTER TABLE in a partition tree. A command on the columns of a partitioned table is repeated for each partition. New
 * columns, indexes and constraints are copied, and dropped constraints follow their dependencies.
 * Source  PostgreSQL 15, section 5.11.2.3 of its documentation, and ATPrepCmd(), for the rules and the messages.
 */

import type { AlterTableCmd } from "@pgsql/types";
import { descendantsOf, parentOf, partitionsOf } from "../../catalog/partitions.ts";
import { type Column, namesOfColumns, type Table } from "../../catalog/relation.ts";
import { SqlError } from "../../sql-error.ts";
import { as } from "../../syntax/node-tag.ts";
import { checkColumnNumber } from "../column-definitions.ts";
import type { DdlContext } from "../ddl-context.ts";
import { checkNotOwnMember, checkRowTypeExtensible } from "../row-type-uses.ts";
import { changeRows, noWork, type TableWork } from "../table-changes.ts";
import { enableTriggers, isTriggerCommand } from "../trigger-kind.ts";
import { inheritedColumn, inheritParts, withIncompleteIndexes } from "./inherited-parts.ts";
import { checkPartitioned, keyColumnsOf } from "./partition-key.ts";

/** Applies commands to a descriptor. */
type ApplyCommands = (table: Table, commands: readonly AlterTableCmd[], work: TableWork) => Promise<Table>;

const repeated =
  /^AT_(DropColumn|AlterColumnType|ColumnDefault|(Set|Drop)NotNull|DropExpression|Set(Statistics|Storage)|(Validate|Alter)Constraint)$/;

/** Rejects what would make a partition differ from its parent. */
export function checkInherited(ddl: DdlContext, table: Table, { subtype, name = "" }: AlterTableCmd): void {
  const parent = parentOf(ddl.change.catalog, table);
  if (parent === undefined) return;
  const column = parent.columns.find((it) => it.name === name);
  if (subtype === "AT_AddColumn") throw new SqlError("42809", "cannot add column to a partition");
  if (column !== undefined && (subtype === "AT_DropColumn" || subtype === "AT_AlterColumnType"))
    throw new SqlError("42P16", `cannot ${subtype === "AT_DropColumn" ? "drop" : "alter"} inherited column "${name}"`);
  if (column?.isNotNull === true && subtype === "AT_DropNotNull")
    throw new SqlError("42P16", `column "${name}" is marked NOT NULL in parent table`);
  if (column?.generated !== undefined && subtype === "AT_DropExpression")
    throw new SqlError("42P16", "cannot drop generation expression from inherited column");
  if (subtype === "AT_DropConstraint" && table.constraints.some((it) => it.name === name && "inheritedFrom" in it))
    throw new SqlError("42P16", `cannot drop inherited constraint "${name}" of relation "${table.name}"`);
}

function checkKeyKept(ddl: DdlContext, table: Table, { subtype, name = "" }: AlterTableCmd): void {
  if (subtype !== "AT_DropColumn" && subtype !== "AT_AlterColumnType") return;
  if (!namesOfColumns(table, keyColumnsOf(ddl, table)).includes(name)) return;
  const action = `${subtype === "AT_DropColumn" ? "drop" : "alter"} column "${name}"`;
  throw new SqlError("42P16", `cannot ${action} because it is part of the partition key of relation "${table.name}"`);
}

/** For a partitioned table with partitions. */
function checkOnly(table: Table, { subtype, name = "", def }: AlterTableCmd): void {
  const isCheck = table.constraints.some((it) => it.name === name && it.type === "check");
  const added = as(def, "Constraint")?.contype;
  if (added === "CONSTR_FOREIGN")
    throw new SqlError("42809", `cannot use ONLY for foreign key on partitioned table "${table.name}"`);
  const fromOnly = "from only the partitioned table when partitions exist";
  const problems: Readonly<Record<string, string | false>> = {
    AT_AddColumn: "column must be added to child tables too",
    AT_DropColumn: `cannot drop column ${fromOnly}`,
    AT_AlterColumnType: `type of inherited column "${name}" must be changed in child tables too`,
    AT_DropNotNull: `cannot remove constraint ${fromOnly}`,
    AT_DropConstraint: isCheck && `cannot remove constraint ${fromOnly}`,
    AT_DropExpression: "ALTER TABLE / DROP EXPRESSION must be applied to child tables too",
    AT_ValidateConstraint: "constraint must be validated on child tables too",
    AT_AddConstraint: added === "CONSTR_CHECK" && "constraint must be added to child tables too",
  };
  const problem = problems[subtype ?? ""];
  if (typeof problem === "string") throw new SqlError("42P16", problem);
}

export interface Alteration {
  readonly ddl: DdlContext;
  readonly commands: readonly AlterTableCmd[];
  readonly apply: ApplyCommands;
}

/** The versions of one table before and after the statement. */
export interface Altered {
  readonly before: Table;
  readonly after: Table;
  readonly work: TableWork;
}

export async function alterPartitioned(alteration: Alteration, before: Table, isOnly: boolean): Promise<void> {
  const { ddl, commands, apply } = alteration;
  const children = partitionsOf(ddl.change.catalog, before);
  for (const command of commands) {
    if (isOnly && children.length > 0) checkOnly(before, command);
    checkKeyKept(ddl, before, command);
  }
  await ddl.change.lockTable(before.rows);
  for (const { subtype, name } of commands)
    if (subtype === "AT_DropColumn") dropDefaults(ddl, descendantsOf(ddl.change.catalog, before), name);
  const work = noWork();
  const after = await apply(before, commands, work);
  checkPartitioned(after);
  if (!isOnly) {
    await finish(alteration, { before, after, work });
    for (const command of commands.filter(isTriggerCommand))
      ddl.change.put(...descendantsOf(ddl.change.catalog, after).map((it) => enableTriggers(ddl, it, command, after)));
    return;
  }
  const required = namesOfColumns(after, work.newNotNull);
  if (children.some(({ columns }) => columns.some(({ name, isNotNull }) => !isNotNull && required.includes(name))))
    throw new SqlError("42P16", "constraint must be added to child tables too", {
      hint: "Do not specify the ONLY keyword.",
    });
  await changeRows(ddl, before, withIncompleteIndexes(ddl, after, before), work);
}

/** The default of a partition's column must not keep the parent from dropping the sequence of that column. */
export function dropDefaults({ change }: DdlContext, tables: readonly Table[], name: string | undefined): void {
  const withoutDefault = ({ default: _, ...column }: Column): Column => column;
  change.put(
    ...tables.map((it) => ({
      ...it,
      columns: it.columns.map((one) => (one.name === name ? withoutDefault(one) : one)),
    })),
  );
}

/** Alters the partitions before `changeRows` validates foreign keys, which may read them through the parent. */
async function finish(alteration: Alteration, altered: Altered): Promise<void> {
  const { ddl } = alteration;
  const { before, after, work } = altered;
  const children = partitionsOf(ddl.change.catalog, after);
  if (children.length > 0) ddl.change.put(after);
  for (const child of children) {
    const current = ddl.change.catalog.tableOf(child.oid) ?? child;
    await finish(alteration, await alterChild(alteration, altered, current));
  }
  await changeRows(ddl, before, after, work);
}

async function alterChild({ ddl, commands, apply }: Alteration, parent: Altered, before: Table): Promise<Altered> {
  await ddl.change.lockTable(before.rows);
  const added = parent.after.columns.filter(({ number }) => number >= parent.before.columnNumberNext);
  // A new column is copied in its final form, also if it replaces a dropped one of the same name.
  const isCopied = ({ subtype, name }: AlterTableCmd): boolean =>
    !/Constraint$|DropColumn/.test(subtype ?? "") && added.some((column) => column.name === name);
  const own = commands.flatMap((command) =>
    isCopied(command) ? [] : (commandFor(command, parent.before, before) ?? []),
  );
  if (own.length + added.length + parent.work.newNotNull.length > 0) ddl.authority.requireOwner(before);
  for (const command of own) checkKeyKept(ddl, before, command);
  const work = noWork();
  let table = await apply(before, own, work);
  for (const model of added) table = withCopiedColumn(ddl, parent, model, table, work);
  table = withRequiredColumns(parent, table, work);
  const { table: after, indexes, constraints } = await inheritParts(ddl, parent.after, table, parent.before);
  if (indexes.length > 0) ddl.requireCreate(table.schema);
  work.newIndexes.push(...indexes);
  work.newConstraints.push(...constraints);
  return { before, after, work };
}

/** Adds a column that the statement has added to `parent`. */
export function withCopiedColumn(
  ddl: DdlContext,
  parent: Altered,
  model: Column,
  table: Table,
  work: TableWork,
): Table {
  const number = table.columnNumberNext;
  checkColumnNumber(ddl, number);
  const { missing } = model;
  const column: Column = {
    ...inheritedColumn(parent.after, model, number),
    ...(missing !== undefined && { missing }),
    ...(table.inherits !== undefined && { isInherited: true }),
  };
  const value = parent.work.values.get(model.number);
  if (value !== undefined) work.values.set(number, column.generated ?? value);
  checkNotOwnMember(ddl, table, column.type);
  checkRowTypeExtensible(ddl, table, column, value !== undefined);
  if (column.isNotNull && missing === undefined) work.newNotNull.push(number);
  return { ...table, columns: [...table.columns, column], columnNumberNext: number + 1 };
}

/** A new primary key makes its columns NOT NULL. */
export function withRequiredColumns(parent: Altered, table: Table, work: TableWork): Table {
  const required = namesOfColumns(parent.after, parent.work.newNotNull);
  const nullable = table.columns.filter(({ name, isNotNull }) => !isNotNull && required.includes(name));
  work.newNotNull.push(...nullable.map(({ number }) => number));
  return { ...table, columns: table.columns.map((it) => (nullable.includes(it) ? { ...it, isNotNull: true } : it)) };
}

/** Returns undefined if the partition does not repeat the command. */
function commandFor(command: AlterTableCmd, parent: Table, child: Table): AlterTableCmd | undefined {
  const { subtype = "", name, def } = command;
  if (!repeated.test(subtype)) return undefined;
  if (!subtype.endsWith("Constraint")) return child.columns.some((it) => it.name === name) ? command : undefined;
  const altered = as(def, "ATAlterConstraint");
  const oid = parent.constraints.find((it) => it.name === (altered?.conname ?? name))?.oid ?? 0;
  const copy = child.constraints.find(({ inheritedFrom }) => inheritedFrom === oid)?.name;
  if (copy === undefined) return undefined;
  return altered === undefined
    ? { ...command, name: copy }
    : { ...command, def: { ATAlterConstraint: { ...altered, conname: copy } } };
}
