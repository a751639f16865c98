/**
 * ALTER TABLE of a parent or an heir (inheritance/parents-parts). Each heir is altered once, after all its parents.
 * Source  PostgreSQL 15, section 5.10 of its documentation, and the reference page of ALTER TABLE.
 */
import type { AlterTableCmd } from "@pgsql/types";
import type { Catalog } from "../../catalog/catalog.ts";
import { forebearsOf, heirsOf, inheritableChecks, parentsWith } from "../../catalog/inheritance.ts";
import type { Column, Table } from "../../catalog/relation.ts";
import { SqlError } from "../../sql-error.ts";
import type { DdlContext } from "../ddl-context.ts";
import {
  type Alteration,
  type Altered,
  dropDefaults,
  withCopiedColumn,
  withRequiredColumns,
} from "../partitions/alter-partitions.ts";
import { changeRows, noWork } from "../table-changes.ts";
import { checkSameType, withInheritedChecks, withOwnParts } from "./parents.ts";

const REPEATED = /^AT_(AlterColumnType|ColumnDefault|(Set|Drop)NotNull|DropExpression|Set(Statistics|Storage))$/;

/** Rejects what would make an heir differ from its parents. */
export function checkKeepsInherited(catalog: Catalog, table: Table, { subtype, name = "" }: AlterTableCmd): void {
  if (parentsWith(catalog, table, subtype === "AT_DropConstraint" ? "check" : "column", name).length === 0) return;
  const problems: Readonly<Record<string, string>> = {
    AT_DropColumn: `cannot drop inherited column "${name}"`,
    AT_AlterColumnType: `cannot alter inherited column "${name}"`,
    AT_DropExpression: "cannot drop generation expression from inherited column",
    AT_DropConstraint: `cannot drop inherited constraint "${name}" of relation "${table.name}"`,
  };
  const problem = problems[subtype ?? ""];
  if (problem !== undefined) throw new SqlError("42P16", problem);
}

/** The heirs in which a column or check is renamed or retyped too. Fails with 42P16 if it also has another origin. */
export function heirsToChange(
  catalog: Catalog,
  table: Table,
  [verb, part, name]: readonly [verb: "rename" | "alter", part: "column" | "check", name: string],
): readonly Table[] {
  const heirs = heirsOf(catalog, table);
  const oids = new Set([table, ...heirs].map(({ oid }) => oid));
  const other = [table, ...heirs].find((it) => parentsWith(catalog, it, part, name).some(({ oid }) => !oids.has(oid)));
  if (other === undefined) return heirs;
  const place = verb === "alter" ? ` of relation "${other.name}"` : "";
  throw new SqlError("42P16", `cannot ${verb} inherited ${part === "check" ? "constraint" : part} "${name}"${place}`);
}

const addedColumns = ({ before, after }: Altered): readonly Column[] =>
  after.columns.filter(({ number }) => number >= before.columnNumberNext);

function checkOnly(parent: Altered, commands: readonly AlterTableCmd[]): void {
  const isNew = ({ oid }: { readonly oid: number }): boolean => !parent.before.constraints.some((it) => it.oid === oid);
  const checks = inheritableChecks(parent.after);
  const retyped = commands.find(({ subtype }) => subtype === "AT_AlterColumnType")?.name;
  const problem = [
    addedColumns(parent).length > 0 && "column must be added to child tables too",
    retyped !== undefined && `type of inherited column "${retyped}" must be changed in child tables too`,
    checks.some(isNew) && "constraint must be added to child tables too",
    checks.some(({ oid }) => parent.work.newConstraints.some((it) => it.oid === oid)) &&
      "constraint must be validated on child tables too",
  ].find((it) => it !== false);
  if (problem !== undefined) throw new SqlError("42P16", problem);
}

export async function alterWithHeirs(alteration: Alteration, before: Table, isOnly: boolean): Promise<void> {
  const { ddl, commands, apply } = alteration;
  const old = ddl.change.catalog;
  const depths = new Map(heirsOf(old, before).map((it) => [it, forebearsOf(old, it).length]));
  const heirs = [...depths].sort(([, a], [, b]) => a - b).map(([heir]) => heir);
  for (const { rows } of [before, ...heirs]) await ddl.change.lockTable(rows);
  for (const { subtype, name = "" } of isOnly ? [] : commands) {
    if (subtype === "AT_AlterColumnType") heirsToChange(old, before, ["alter", "column", name]);
    if (subtype === "AT_DropColumn") dropDefaults(ddl, losing(ddl, before, heirs, "column", name), name);
  }
  const work = noWork();
  const parent = { before, after: await apply(before, commands, work), work };
  if (isOnly) checkOnly(parent, commands);
  if (addedColumns(parent).some(({ identity }) => identity !== undefined))
    throw new SqlError("42P16", "cannot recursively add identity column to table that has child tables");
  const drops = new Map(
    commands.flatMap((command) => {
      const { subtype, name = "" } = command;
      if (isOnly || (subtype !== "AT_DropColumn" && subtype !== "AT_DropConstraint")) return [];
      const tables = losing(ddl, before, heirs, subtype === "AT_DropColumn" ? "column" : "check", name);
      return [[command, new Set(tables.map(({ oid }) => oid))] as const];
    }),
  );
  await changeRows(ddl, before, parent.after, work);
  for (const { oid } of heirs) {
    const heir = ddl.change.catalog.tableOf(oid);
    if (heir === undefined) continue; // CASCADE has dropped it
    const own = commands.filter((it) => drops.get(it)?.has(oid) ?? isRepeated(parent, it));
    if (!isOnly) await alterHeir({ ddl, apply, commands: own }, parent, heir);
    else if (commands.some(({ subtype }) => subtype === "AT_DropColumn" || subtype === "AT_DropConstraint"))
      ddl.change.put(withOwnParts(ddl, heir));
  }
}

/** The current versions of the heirs that have this part only through `parent`. `heirs` follow their parents. */
function losing(
  { change: { catalog } }: DdlContext,
  parent: Table,
  heirs: readonly Table[],
  part: "column" | "check",
  name: string,
): readonly Table[] {
  const oids = new Set([parent.oid]);
  for (const heir of heirs) {
    const own = (part === "column" ? heir.columns : inheritableChecks(heir)).find((it) => it.name === name);
    if (own?.isInherited === true && parentsWith(catalog, heir, part, name).every(({ oid }) => oids.has(oid)))
      oids.add(heir.oid);
  }
  return [...oids].slice(1).flatMap((oid) => catalog.tableOf(oid) ?? []);
}

/** A new column or check is copied in its final form instead. */
function isRepeated(parent: Altered, { subtype, name }: AlterTableCmd): boolean {
  if (subtype === "AT_ValidateConstraint") return inheritableChecks(parent.before).some((it) => it.name === name);
  return REPEATED.test(subtype ?? "") && !addedColumns(parent).some((it) => it.name === name);
}

async function alterHeir({ ddl, commands, apply }: Alteration, parent: Altered, before: Table): Promise<void> {
  const work = noWork();
  let table = await apply(before, commands, work);
  for (const model of addedColumns(parent)) {
    const own = table.columns.find(({ name }) => name === model.name);
    if (own === undefined) table = withCopiedColumn(ddl, parent, model, table, work);
    else {
      checkSameType(own, model, "column");
      ddl.notice("00000", `merging definition of column "${own.name}" for child "${table.name}"`);
    }
  }
  const known = withRequiredColumns(parent, table, work);
  table = withOwnParts(ddl, withInheritedChecks(ddl, known));
  work.newConstraints.push(...table.constraints.slice(known.constraints.length).filter((it) => it.isValidated));
  if (JSON.stringify(table) === JSON.stringify(before) && work.values.size === 0) return;
  ddl.authority.requireOwner(before); // its rows are checked and computed as its owner
  await changeRows(ddl, before, table, work);
}
