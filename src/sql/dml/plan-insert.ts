/**
 * INSERT, with ON CONFLICT.
 * Source  PostgreSQL 15, transformInsertStmt() and ExecOnConflictUpdate(), for the rules and the messages.
 *
 * change/one-row-at-a-time. If an expression could observe the difference, a row is computed, written and returned
 *     before the next one is computed. Examples are `currval`, and a volatile function in RETURNING.
 * change/columns-in-order. The values and the defaults of a single row of VALUES are then evaluated in the order of the
 *     table's columns, so `currval` in a later column returns the row's own id.
 */

import type { InsertStmt } from "@pgsql/types";
import { BATCH_BYTES } from "../budget/budget.ts";
import type { Column } from "../catalog/relation.ts";
import { andThen, awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import type { ChangeBinding } from "../query/change-rows.ts";
import { withPolicyCheck } from "../query/policy-checks.ts";
import {
  DEFAULT_VALUE,
  type InsertRows,
  type PlanContext,
  type PointProgram,
  type ReturningRows,
  type RowExpression,
} from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { atOnce } from "../storage/point-reads.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { type ChangeExecution, changing } from "./change-execution.ts";
import { ColumnDefaults } from "./column-defaults.ts";
import { insertInstead } from "./instead-of.ts";
import { spillWrites } from "./large-writes.ts";
import { joinedBatches, planConflict, returnedRow } from "./on-conflict.ts";
import { assignedNames } from "./plan-update.ts";
import type { ChangeRun, PlannedChange } from "./planned-change.ts";
import { withStatementTriggers } from "./relation-triggers.ts";
import { TableWriter } from "./table-writer.ts";

export function planInsert(statement: InsertStmt, change: ChangeBinding, context: PlanContext): PlannedChange {
  const relation = statement.relation ?? {};
  const table = change.table(relation);
  const isListed = (statement.cols ?? []).length > 0;
  const columns = isListed ? change.listedColumns(table, statement.cols ?? []) : change.allColumns(table);
  const defaults = new ColumnDefaults(context, table);
  const defaultsReadSequences = defaults.readSequences(context);
  const source = statement.selectStmt && change.insert(statement, columns, isListed, defaultsReadSequences);
  change.requireWrite(table, "a", columns.slice(0, change.suppliedCount));
  const view = change.instead;
  if (view !== undefined) {
    if (statement.onConflictClause?.infer !== undefined)
      throw new SqlError("42P10", "there is no unique or exclusion constraint matching the ON CONFLICT specification");
    const returning = change.returning(statement.returningClause?.exprs, relation);
    return insertInstead(context, { view, table, columns, source, returning });
  }
  const writer = new TableWriter(context, table, assignedNames(change, table, statement.onConflictClause?.targetList));
  const completion = rowCompletion(writer, columns, statement.override, context, { defaults, cells: source?.cells });
  const conflict =
    statement.onConflictClause && planConflict(statement.onConflictClause, relation, change, writer, context);
  const returning = change.returning(statement.returningClause?.exprs, relation);
  const complete = withPolicyCheck(change.policyCheck(table, "insert"), completion);
  const isOnlyChange = !change.binding.locksRows;
  const allDefaults = columns.map(() => DEFAULT_VALUE);
  // A trigger sees the rows that the statement has written before it.
  const hasReadingTriggers = writer.mayRunSql || (writer.triggers !== undefined && conflict !== undefined);
  const seesOrder = defaultsReadSequences || change.binding.readsSequence || returning?.seesLaterRows === true;
  const isRowByRow = hasReadingTriggers || seesOrder;
  const plan = { writer, source, allDefaults, complete, conflict, returning, isOnlyChange, isRowByRow };
  const isUpsert = statement.onConflictClause?.action === "ONCONFLICT_UPDATE";
  const run: ChangeRun = (execution, emit) => runCoroutine(insertRows(plan, changing(execution), emit));
  return {
    columns: returning?.columns,
    table,
    description: { title: `Insert on ${table.name}`, source: source?.operator },
    run: withStatementTriggers(writer.triggers, isUpsert ? ["INSERT", "UPDATE"] : ["INSERT"], run),
    point: seesOrder ? undefined : pointInsert(plan),
  };
}

interface InsertPlan {
  readonly writer: TableWriter;
  /** undefined: DEFAULT VALUES. */
  readonly source: InsertRows | undefined;
  readonly allDefaults: SqlRow;
  readonly complete: RowCompletion;
  readonly conflict: ReturnType<typeof planConflict> | undefined;
  readonly returning: ReturningRows | undefined;
  /** No other part of the statement removes rows, so a duplicate is final. */
  readonly isOnlyChange: boolean;
  /** change/one-row-at-a-time */
  readonly isRowByRow: boolean;
}

function pointInsert(plan: InsertPlan): PointProgram | undefined {
  const { writer, source, allDefaults, complete, conflict, returning } = plan;
  const input = source === undefined ? () => [allDefaults] : source.point;
  if (input === undefined || !writer.isPointTarget || (conflict && writer.partitions) !== undefined) return undefined;
  return (given, results) => {
    const execution = changing(given);
    const batch = input(execution);
    execution.point?.willCount(writer.counters);
    let count = 0;
    let rows: SqlRow[] = [];
    for (let i = 0; i < batch.length; i++) {
      execution.session.rowsLeft = plan.isRowByRow ? 1 : batch.length - i;
      const completed = atOnce(complete(batch[i] as SqlRow, execution)); // in bounds
      if (completed !== undefined) rows.push(completed);
      if (!plan.isRowByRow && i < batch.length - 1) continue;
      execution.session.rowsLeft = 0;
      for (const row of rows) {
        let written: SqlRow | undefined = row;
        if (conflict !== undefined) written = conflict.point(row, execution);
        else {
          atOnce(writer.insert(row, execution));
          if (returning !== undefined) written = returnedRow(row, execution);
        }
        if (written === undefined) continue;
        const result = returning && atOnce(returning.evaluate(written, execution));
        if (result !== undefined && returning?.columns !== undefined) results.push(result);
        count++;
      }
      rows = [];
    }
    return count;
  };
}

function* insertRows(
  { writer, source, allDefaults, complete, conflict, returning, isOnlyChange, isRowByRow }: InsertPlan,
  execution: ChangeExecution,
  emit: Parameters<ChangeRun>[1],
): Coroutine<number> {
  const { table } = writer;
  if (conflict !== undefined) yield* awaited(execution.session.lockForWrites(table));
  else if (isOnlyChange) execution.statement.writes.mode = "early";
  const input = source?.run(execution);
  const isJoined = conflict?.isBatched === true && isOnlyChange && !isRowByRow;
  const joined = isJoined && input !== undefined ? joinedBatches(input, execution) : undefined;
  const { budget } = execution.environment;
  let count = 0;
  /** The row of DEFAULT VALUES, or rows postponed because the defaults and generated columns are large. */
  let rest: readonly SqlRow[] | undefined = input === undefined ? [allDefaults] : undefined;
  try {
    for (;;) {
      const next: MaybePromise<readonly SqlRow[] | undefined> =
        rest ?? joined?.() ?? input?.next(isRowByRow ? 1 : undefined);
      const batch: readonly SqlRow[] | undefined = next instanceof Promise ? yield* awaited(next) : next;
      if (conflict === undefined && count === 0) {
        const locked = execution.session.lockForWrites(table);
        if (locked instanceof Promise) yield* awaited(locked);
      }
      if (batch === undefined) return count;
      const rows: SqlRow[] = [];
      let fullAt = budget.createdBytes + BATCH_BYTES;
      let taken = 0;
      for (const values of batch) {
        execution.session.rowsLeft = isRowByRow ? 1 : batch.length - taken;
        const completed = complete(values, execution);
        const row = completed instanceof Promise ? yield* awaited(completed) : completed;
        if (row !== undefined) rows.push(row);
        taken++;
        if (isRowByRow || execution.statement.hasNestedStatements || budget.createdBytes >= fullAt) break;
      }
      execution.session.rowsLeft = 0;
      rest = taken < batch.length ? batch.slice(taken) : undefined;
      const written = conflict === undefined ? rows : yield* awaited(conflict.run(rows, execution));
      const returned: SqlRow[] = [];
      for (const row of conflict === undefined ? rows : []) {
        const inserted = writer.insert(row, execution);
        if (inserted instanceof Promise) yield* awaited(inserted);
        if (returning !== undefined) returned.push(returnedRow(row, execution));
        const spilled = spillWrites(writer, execution);
        if (spilled !== undefined) yield* awaited(spilled);
      }
      count += written.length;
      if (returning !== undefined && written.length > 0) {
        const results: SqlRow[] = [];
        for (const row of conflict === undefined ? returned : written) {
          const result = returning.evaluate(row, execution);
          results.push(result instanceof Promise ? yield* awaited(result) : result);
          if (budget.createdBytes < fullAt) continue;
          yield* awaited(emit(results.splice(0)));
          fullAt = budget.createdBytes + BATCH_BYTES;
        }
        if (results.length > 0) yield* awaited(emit(results));
      }
      execution.check?.();
      const pause = execution.session.spend(taken);
      if (pause !== undefined) yield* awaited(pause);
    }
  } finally {
    const closed = input?.close();
    if (closed !== undefined) yield* awaited(closed);
  }
}

/**
 * Expands the listed columns to a full row. undefined: a trigger has skipped it. Synchronous if possible, because a
 * load may have a million rows.
 */
export type RowCompletion = (input: SqlRow, execution: ChangeExecution) => MaybePromise<SqlRow | undefined>;

interface CompletionOptions {
  /** Skips the rows that do not satisfy it. */
  readonly where?: Pick<RowExpression, "evaluate"> | undefined;
  readonly defaults?: ColumnDefaults;
  readonly cells?: InsertRows["cells"] | undefined;
}

/** Applies defaults, BEFORE ROW triggers, generated columns and checks. Also used by COPY. */
export function rowCompletion(
  writer: TableWriter,
  columns: readonly Column[],
  override: InsertStmt["override"],
  context: PlanContext,
  { where, defaults = new ColumnDefaults(context, writer.table), cells }: CompletionOptions = {},
): RowCompletion {
  const { table } = writer;
  const finish = (row: SqlValue[], execution: ChangeExecution): ReturnType<RowCompletion> =>
    where === undefined
      ? writer.beforeInsert(row, execution)
      : andThen(where.evaluate(row, execution), (it) =>
          it === true ? writer.beforeInsert(row, execution) : undefined,
        );
  const positions = columns.map((column) => table.columns.indexOf(column));
  const others = table.columns.flatMap((column, position) => (columns.includes(column) ? [] : position));
  const isUserIgnored = override === "OVERRIDING_USER_VALUE";
  const isIgnored = (column: Column | undefined): boolean => isUserIgnored && column?.identity !== undefined;
  const cellAt = new Map(cells?.map((cell, i) => [positions[i], isIgnored(columns[i]) ? undefined : cell]));
  // session-roles/one-at-a-time
  const withDefaults = (
    row: SqlValue[],
    defaulted: readonly number[],
    from: number,
    execution: ChangeExecution,
  ): ReturnType<RowCompletion> => {
    for (let i = from; i < defaulted.length; i++) {
      const position = defaulted[i] as number; // in bounds
      const cell = cells && cellAt.get(position);
      const value = cell === undefined ? defaults.value(position, execution) : cell.evaluate([], execution);
      if (value instanceof Promise) {
        return value.then((computed) => {
          row[position] = computed;
          return withDefaults(row, defaulted, i + 1, execution);
        });
      }
      row[position] = value;
    }
    return finish(row, execution);
  };
  // `fill` is a call into V8's runtime, and takes four times as long as a copy.
  const nulls: readonly SqlValue[] = table.columns.map(() => null);
  return (input, execution) => {
    const row = nulls.slice();
    let defaulted: number[] | undefined;
    for (let i = 0; i < positions.length; i++) {
      const position = positions[i] as number; // in bounds
      const value = input[i] ?? null;
      const column = table.columns[position] as Column; // they come from this table
      if (value === DEFAULT_VALUE || isIgnored(column)) {
        (defaulted ??= []).push(position);
        continue;
      }
      if (column.generated !== undefined) throw fixedColumn(column, "is a generated column");
      if (column.identity === "always" && override !== "OVERRIDING_SYSTEM_VALUE") {
        throw fixedColumn(column, "is an identity column defined as GENERATED ALWAYS");
      }
      if (cells?.[i] === undefined) row[position] = value;
      else (defaulted ??= []).push(position);
    }
    if (cells !== undefined) defaulted = [...(defaulted ?? []), ...others].sort((a, b) => a - b);
    else defaulted = defaulted?.concat(others);
    return withDefaults(row, defaulted ?? others, 0, execution);
  };
}

function fixedColumn({ name, identity }: Column, reason: string): SqlError {
  return new SqlError("428C9", `cannot insert a non-DEFAULT value into column "${name}"`, {
    detail: `Column "${name}" ${reason}.`,
    hint: identity === undefined ? undefined : "Use OVERRIDING SYSTEM VALUE to override.",
  });
}
