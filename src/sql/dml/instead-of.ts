/** INSERT, UPDATE and DELETE on a view with INSTEAD OF triggers, which receive the rows instead of a table. */
import type { Column, View } from "../catalog/relation.ts";
import type { RowOperation } from "../catalog/trigger.ts";
import {
  DEFAULT_VALUE,
  type InsertRows,
  type PlanContext,
  type ReturningRows,
  type TargetRows,
} from "../query/query-plan.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { type ChangeExecution, changing } from "./change-execution.ts";
import { ColumnDefaults } from "./column-defaults.ts";
import type { PlannedChange } from "./planned-change.ts";
import { RelationTriggers, withStatementTriggers } from "./relation-triggers.ts";

interface InsteadPlan extends Pick<TargetRows, "table" | "returning"> {
  readonly view: View;
  readonly operation: RowOperation;
  readonly assigned?: readonly string[];
  /** undefined: one row of defaults. */
  readonly source: InsertRows | undefined;
  /** Returns OLD and NEW for a row of the source. */
  rowsOf(input: SqlRow, execution: ChangeExecution): Promise<readonly [SqlRow | undefined, SqlRow | undefined]>;
  /** Returns the input of RETURNING, given the row that the triggers have returned. */
  returned(input: SqlRow, result: SqlRow): SqlRow;
}

export function insertInstead(
  context: PlanContext,
  plan: Pick<InsteadPlan, "view" | "table" | "source"> & {
    readonly columns: readonly Column[];
    readonly returning: ReturningRows | undefined;
  },
): PlannedChange {
  const defaults = new ColumnDefaults(context, plan.table);
  const places = plan.table.columns.map((column) => plan.columns.indexOf(column));
  return planInstead(context, {
    ...plan,
    operation: "INSERT",
    async rowsOf(input, execution) {
      const row: SqlValue[] = [];
      for (const [position, at] of places.entries()) {
        const value = input[at];
        row.push(value === undefined || value === DEFAULT_VALUE ? await defaults.value(position, execution) : value);
      }
      return [undefined, row];
    },
    returned: (_, result) => [...result, 0],
  });
}

export function changeInstead(
  context: PlanContext,
  view: View,
  operation: "UPDATE" | "DELETE",
  targets: TargetRows,
): PlannedChange {
  const { table, assigned, assignedAt } = targets;
  const defaults = new ColumnDefaults(context, table);
  const end = 2 + table.columns.length;
  return planInstead(context, {
    view,
    table,
    operation,
    source: targets,
    returning: targets.returning,
    async rowsOf(input, execution) {
      const old = input.slice(2, end);
      const row = [...old];
      for (const [i, { column, isDefault }] of assigned.entries())
        row[column - 1] = isDefault ? await defaults.value(column - 1, execution) : (input[assignedAt + i] ?? null);
      return [old, operation === "DELETE" ? undefined : row];
    },
    returned: (input, result) => [null, null, ...result, ...input.slice(end)],
    assigned: assigned.map(({ column }) => table.columns[column - 1]?.name ?? ""),
  });
}

const titles = { INSERT: "Insert", UPDATE: "Update", DELETE: "Delete" } as const;

function planInstead(context: PlanContext, plan: InsteadPlan): PlannedChange {
  const { view, table, operation, source, returning } = plan;
  const triggers = RelationTriggers.of(context, view, plan.assigned);
  const change = async (batch: readonly SqlRow[], execution: ChangeExecution): Promise<readonly SqlRow[]> => {
    const results: SqlRow[] = [];
    for (const input of batch) {
      const [old, row] = await plan.rowsOf(input, execution);
      const result = await triggers?.beforeRow(operation, old, row, execution);
      if (result !== undefined)
        results.push((await returning?.evaluate(plan.returned(input, result), execution)) ?? []);
      execution.check?.();
      await execution.session.spend(1);
    }
    return results;
  };
  const run: PlannedChange["run"] = async (given, emit) => {
    const execution = changing(given);
    const rows = source?.run(execution);
    let count = 0;
    try {
      for (let batch = rows === undefined ? [[]] : await rows.next(); batch !== undefined; batch = await rows?.next()) {
        const results = await change(batch, execution);
        count += results.length;
        if (returning !== undefined && results.length > 0) await emit(results);
      }
      return count;
    } finally {
      await rows?.close();
    }
  };
  return {
    table,
    columns: returning?.columns,
    description: { title: `${titles[operation]} on ${view.name}`, source: source?.operator },
    run: withStatementTriggers(triggers, [operation], run),
  };
}
