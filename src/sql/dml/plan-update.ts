/** UPDATE. */

import type { Node, UpdateStmt } from "@pgsql/types";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import type { Table } from "../catalog/relation.ts";
import { andThen, eachInOrder, type MaybePromise } from "../maybe-promise.ts";
import type { ChangeBinding } from "../query/change-rows.ts";
import { withPolicyCheck } from "../query/policy-checks.ts";
import type { Assigned, PlanContext } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { nodesOf } from "../syntax/node-tag.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { ColumnDefaults } from "./column-defaults.ts";
import { changeInstead } from "./instead-of.ts";
import { changeLocked, pointChange } from "./lock-targets.ts";
import type { PlannedChange } from "./planned-change.ts";
import { withStatementTriggers } from "./relation-triggers.ts";
import { isSame } from "./same-value.ts";
import { TableWriter } from "./table-writer.ts";
import { mayRunSql } from "./trigger-functions.ts";

export function planUpdate(statement: UpdateStmt, change: ChangeBinding, context: PlanContext): PlannedChange {
  const targets = change.update(statement);
  if (change.instead !== undefined) return changeInstead(context, change.instead, "UPDATE", targets);
  const { table, returning, assigned, assignedAt } = targets;
  const writer = new TableWriter(context, table, assignedNames(change, table, statement.targetList));
  const defaults = defaultsOf(writer, assigned, context);
  const assign = withPolicyCheck(
    change.policyCheck(table, "update"),
    assignments(writer, assigned, context, { defaults }),
  );
  const assignRunsSql = assignmentsRunSql(change, writer, defaults, context);
  // As in PostgreSQL, the lock strength depends on the values, because many applications assign every column.
  const keys = assignedKeys(writer, assigned);
  const strengthOf = (row: SqlRow): LockStrength =>
    keys.some(
      ({ position, at }) =>
        !isSame(writer.columnTypes[position], row[2 + position] ?? null, row[assignedAt + at] ?? null),
    )
      ? "update"
      : "no-key-update";
  const strength =
    keys.length === 0
      ? "no-key-update"
      : keys.some(({ at }) => assigned[at]?.isDefault === true)
        ? "update"
        : strengthOf;
  const plan = { targets, writer, strength, assign, assignRunsSql } as const;
  return {
    columns: returning?.columns,
    table,
    description: { title: `Update on ${table.name}`, source: targets.operator },
    byKey: targets.isByKey && typeof strength === "string" ? { table, strength } : undefined,
    run: withStatementTriggers(writer.triggers, ["UPDATE"], changeLocked(plan)),
    point: pointChange(plan),
  };
}

/** The names that the columns of SET have in the table. */
export const assignedNames = (
  change: ChangeBinding,
  table: Table,
  list: readonly Node[] | undefined,
): readonly string[] =>
  nodesOf(list, "ResTarget").map(({ name = "", location }) => change.column(table, name, location).name);

/** The assigned columns that a foreign key could refer to: their `position` in the row, and their index `at` in SET. */
export function assignedKeys(
  { table, referablePositions }: TableWriter,
  assigned: readonly Assigned[],
): readonly { readonly position: number; readonly at: number }[] {
  return assigned
    .map(({ column }, at) => ({ position: table.columns.findIndex(({ number }) => number === column), at }))
    .filter(({ position }) => referablePositions.includes(position));
}

/** Whether computing a new row may write or lock. Call it after binding the policies for new rows. */
export const assignmentsRunSql = (
  { binding }: ChangeBinding,
  writer: TableWriter,
  defaults: ColumnDefaults,
  context: PlanContext,
): boolean =>
  binding.locksRows ||
  [...defaults.volatileRoutines, ...writer.volatileRoutines].some((routine) => mayRunSql(context, { routine }));

/** The defaults of the columns that are SET to DEFAULT. */
export function defaultsOf(
  { table }: Pick<TableWriter, "table">,
  assigned: readonly Assigned[],
  context: PlanContext,
): ColumnDefaults {
  const positions = assigned
    .filter(({ isDefault }) => isDefault)
    .map(({ column }) => table.columns.findIndex(({ number }) => number === column));
  return new ColumnDefaults(context, table, positions);
}

/** The row after SET and the BEFORE ROW triggers, complete and checked. undefined: a trigger has skipped it. */
export function assignments(
  writer: TableWriter,
  assigned: readonly Assigned[],
  context: PlanContext,
  {
    mayMove = true,
    defaults = defaultsOf(writer, assigned, context),
  }: { readonly mayMove?: boolean; readonly defaults?: ColumnDefaults } = {},
): (key: Uint8Array, before: SqlRow, values: SqlRow, execution: ChangeExecution) => MaybePromise<SqlRow | undefined> {
  const { table } = writer;
  const positions = assigned.map(({ column }) => table.columns.findIndex(({ number }) => number === column));
  for (const [i, position] of positions.entries()) {
    const column = table.columns[position];
    if (assigned[i]?.isDefault === true || column === undefined) continue;
    if (column.generated === undefined && column.identity !== "always") continue;
    const kind =
      column.generated === undefined ? "an identity column defined as GENERATED ALWAYS" : "a generated column";
    throw new SqlError("428C9", `column "${column.name}" can only be updated to DEFAULT`, {
      detail: `Column "${column.name}" is ${kind}.`,
    });
  }
  const byDefault = positions.filter((_, i) => assigned[i]?.isDefault === true);
  const setDefaults = (after: SqlValue[], execution: ChangeExecution): MaybePromise<void> =>
    eachInOrder(byDefault, (at) => andThen(defaults.value(at, execution), (value) => void (after[at] = value)));
  return (key, before, values, execution) => {
    const after: SqlValue[] = [...before];
    for (let i = 0; i < positions.length; i++) after[positions[i] as number] = values[i] ?? null; // in bounds
    if (byDefault.length === 0) return writer.beforeUpdate(key, before, after, execution, mayMove);
    return andThen(setDefaults(after, execution), () => writer.beforeUpdate(key, before, after, execution, mayMove));
  };
}
