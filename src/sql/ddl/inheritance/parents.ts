/**
 * INHERITS, and ALTER TABLE … INHERIT and NO INHERIT (inheritance/parents-parts).
 * Source  PostgreSQL 15, the reference pages of CREATE TABLE and ALTER TABLE.
 */
import type { AlterTableCmd, RangeVar } from "@pgsql/types";
import { type Check, heirsOf, inheritableChecks, parentsOf, parentsWith } from "../../catalog/inheritance.ts";
import { type Column, isTemporary, type Table } from "../../catalog/relation.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { as } from "../../syntax/node-tag.ts";
import { checkColumnNumber } from "../column-definitions.ts";
import type { DdlContext } from "../ddl-context.ts";
import { withoutTable } from "../like-table.ts";
import { checkColumns, inheritedColumn, isSameExpression } from "../partitions/inherited-parts.ts";

/** Returns the child with one more parent. */
export async function withParent(ddl: DdlContext, child: Table, range: RangeVar | undefined): Promise<Table> {
  ddl.change.store.requireSqlObjects("table inheritance");
  const parent = ddl.table({ ...range, location: -1 });
  const { name } = parent;
  ddl.checkKind(parent, "OBJECT_TABLE");
  ddl.authority.requireOwner(parent);
  if (parent.partitioning !== undefined) throw new SqlError("42809", `cannot inherit from partitioned table "${name}"`);
  if (parent.partitionOf !== undefined) throw new SqlError("42809", `cannot inherit from partition "${name}"`);
  if (isTemporary(parent) && !isTemporary(child))
    throw new SqlError("42809", `cannot inherit from temporary relation "${name}"`);
  // The DDL of other sessions could not reach it.
  if (isTemporary(child) && !isTemporary(parent)) throw notSupported("a temporary heir of a permanent table");
  const { inherits = [] } = child;
  if (inherits.includes(parent.oid))
    throw new SqlError("42P07", `relation "${name}" would be inherited from more than once`);
  await ddl.change.lockTable(parent.rows);
  return { ...child, inherits: [...inherits, parent.oid] };
}

/** Fails with 42804 or 42P21. `noun`: how the message names the column. */
export function checkSameType(a: Column, b: Column, noun: string): void {
  if (a.type !== b.type || a.typmod !== b.typmod)
    throw new SqlError("42804", `${noun} "${a.name}" has a type conflict`);
  if (a.collation !== b.collation) throw new SqlError("42P21", `${noun} "${a.name}" has a collation conflict`);
}

/** The columns of a new table before its own. `conflicts` have different defaults, which the table must override. */
export function inheritedColumns(
  ddl: DdlContext,
  table: Table,
): { readonly columns: readonly Column[]; readonly conflicts: ReadonlySet<string> } {
  const [columns, conflicts] = [new Map<string, Column>(), new Set<string>()];
  for (const parent of parentsOf(ddl.change.catalog, table)) {
    for (const model of parent.columns) {
      const { name } = model;
      const known = columns.get(name);
      const column = inheritedColumn(parent, model, known?.number ?? columns.size + 1);
      checkColumnNumber(ddl, column.number);
      if (known !== undefined) {
        ddl.notice("00000", `merging multiple inherited definitions of column "${name}"`);
        checkSameType(known, column, "inherited column");
        if ("generated" in known !== "generated" in column)
          throw new SqlError("42804", `inherited column "${name}" has a generation conflict`);
        const [a, b] = [known, column].map((it) => it.default ?? it.generated);
        if (a !== undefined && b !== undefined && !isSameExpression(ddl, parent, a, b)) conflicts.add(name);
      }
      const isNotNull = column.isNotNull || known?.isNotNull === true;
      columns.set(name, { ...column, ...known, isNotNull, isInherited: true });
    }
  }
  return { columns: [...columns.values()], conflicts };
}

/** A column of a new table that its parents have too. */
export function mergedColumn(ddl: DdlContext, inherited: Column, own: Column): Column {
  const { name, number, generated, default: value } = inherited;
  ddl.notice("00000", `merging column "${name}" with inherited definition`);
  checkSameType(inherited, own, "column");
  if (generated !== undefined && (own.default ?? own.identity) !== undefined) {
    const given = own.identity === undefined ? "default" : "identity";
    throw new SqlError("42611", `column "${name}" inherits from generated column but specifies ${given}`);
  }
  const hasOwn = (own.default ?? own.generated ?? own.identity) !== undefined;
  const values = hasOwn ? {} : { ...(value && { default: value }), ...(generated && { generated }) };
  return { ...own, ...values, number, isNotNull: own.isNotNull || inherited.isNotNull };
}

/** Adds the checks of its parents that the table lacks. A check of the same name must be the same. */
export function withInheritedChecks(ddl: DdlContext, given: Table, isEmpty = false): Table {
  let table = given;
  for (const parent of parentsOf(ddl.change.catalog, table)) {
    for (const { comment: _, ...model } of inheritableChecks(parent)) {
      const own = table.constraints.find(({ name }) => name === model.name);
      const expression = withoutTable(parent.columns, model.expression);
      if (own === undefined) {
        const isValidated = isEmpty || model.isValidated;
        const copy: Check = { ...model, oid: ddl.change.newOid(), expression, isValidated, isInherited: true };
        table = { ...table, constraints: [...table.constraints, copy] };
      } else if (own.type !== "check" || !isSameExpression(ddl, table, own.expression, expression))
        throw new SqlError("42710", `constraint "${own.name}" for relation "${table.name}" already exists`);
      else checkMergeable(table, own, model);
    }
  }
  return table;
}

function checkMergeable({ name }: Table, own: Check, model: Check): void {
  const kind = own.isNoInherit === true ? "non-inherited" : model.isValidated && !own.isValidated && "NOT VALID";
  if (kind !== false)
    throw new SqlError("42P17", `constraint "${own.name}" conflicts with ${kind} constraint on relation "${name}"`);
}

/** What none of its parents has becomes the table's own. */
export function withOwnParts(ddl: DdlContext, table: Table): Table {
  const owned = <T extends Pick<Column, "name" | "isInherited">>(part: "column" | "check", it: T): T =>
    it.isInherited === true && parentsWith(ddl.change.catalog, table, part, it.name).length === 0
      ? { ...it, isInherited: undefined }
      : it;
  return {
    ...table,
    columns: table.columns.map((it) => owned("column", it)),
    constraints: table.constraints.map((it) => (it.type === "check" ? owned("check", it) : it)),
  };
}

export async function alterParents(ddl: DdlContext, table: Table, { subtype, def }: AlterTableCmd): Promise<Table> {
  const range = as(def, "RangeVar");
  if (table.partitionOf !== undefined) throw new SqlError("42809", "cannot change inheritance of a partition");
  if (table.partitioning !== undefined) throw new SqlError("42809", "cannot change inheritance of partitioned table");
  const parent = ddl.table({ ...range, location: -1 });
  if (subtype === "AT_DropInherit") {
    if (table.inherits?.includes(parent.oid) !== true)
      throw new SqlError("42P01", `relation "${parent.name}" is not a parent of relation "${table.name}"`);
    await ddl.change.lockTable(parent.rows);
    const inherits = table.inherits.filter((oid) => oid !== parent.oid);
    return withOwnParts(ddl, { ...table, inherits: inherits.length === 0 ? undefined : inherits });
  }
  if ([table, ...heirsOf(ddl.change.catalog, table)].some(({ oid }) => oid === parent.oid)) {
    throw new SqlError("42P07", "circular inheritance not allowed", {
      detail: `"${parent.name}" is already a child of "${table.name}".`,
    });
  }
  const child = await withParent(ddl, withOwnParts(ddl, table), range);
  checkColumns(ddl, parent, child);
  for (const model of inheritableChecks(parent)) {
    const own = child.constraints.find(({ name }) => name === model.name);
    if (own?.type !== "check") throw new SqlError("42804", `child table is missing constraint "${model.name}"`);
    if (!isSameExpression(ddl, child, own.expression, withoutTable(parent.columns, model.expression)))
      throw new SqlError(
        "42804",
        `child table "${child.name}" has different definition for check constraint "${own.name}"`,
      );
    checkMergeable(child, own, model);
  }
  return child;
}
