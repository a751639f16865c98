/** UPDATE. */
import type { UpdateStmt } from "@pgsql/types";
import type { ChangeBinding } from "../query/change-rows.ts";
import type { Assigned, PlanContext } from "../query/query-plan.ts";
import type { SqlRow } from "../session/sql-session.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { ColumnDefaults } from "./column-defaults.ts";
import { lockTargets } from "./lock-targets.ts";
import type { PlannedChange } from "./planned-change.ts";
import { isKey, TableWriter } from "./table-writer.ts";

export function planUpdate(statement: UpdateStmt, change: ChangeBinding, context: PlanContext): PlannedChange {
  const targets = change.update(statement);
  const { table, returning, assigned, assignedAt } = targets;
  const writer = new TableWriter(context, table);
  const assign = assignments(writer, assigned, context);
  const width = table.columns.length;
  const keys = new Set(table.indexes.filter(isKey).flatMap(({ key }) => key.map(({ column }) => column)));
  const changesKeys = assigned.some(({ column }) => keys.has(column)) || keys.has(undefined);
  return {
    columns: returning?.columns,
    shown: { title: `Update on ${table.name}`, source: targets.shown },
    async *run(plain) {
      let count = 0;
      for await (const { rows, execution } of lockTargets(targets, plain, changesKeys ? "update" : "no-key-update")) {
        const results: SqlRow[] = [];
        for (const row of rows) {
          const before = row.slice(2, 2 + width);
          const after = await assign(before, row.slice(assignedAt), execution);
          await writer.update(row[0] as Uint8Array, before, after, execution); // the key
          if (returning === undefined) continue;
          results.push(
            await returning.evaluate([row[0] ?? null, row[1] ?? null, ...after, ...row.slice(2 + width)], execution),
          );
        }
        count += rows.length;
        yield results;
      }
      return count;
    },
  };
}

/** The row after SET, complete and checked. */
export function assignments(
  writer: TableWriter,
  assigned: readonly Assigned[],
  context: PlanContext,
): (before: SqlRow, values: SqlRow, execution: ChangeExecution) => Promise<SqlRow> {
  const { table } = writer;
  const places = assigned.map(({ column }) => table.columns.findIndex(({ number }) => number === column));
  for (const [i, place] of places.entries()) {
    const column = table.columns[place];
    if (assigned[i]?.isDefault === true || column === undefined) continue;
    if (column.generated !== undefined) {
      throw new SqlError("428C9", `column "${column.name}" can only be updated to DEFAULT`, {
        detail: `Column "${column.name}" is a generated column.`,
      });
    }
    if (column.identity === "always") {
      throw new SqlError("428C9", `column "${column.name}" can only be updated to DEFAULT`, {
        detail: `Column "${column.name}" is an identity column defined as GENERATED ALWAYS.`,
      });
    }
  }
  const defaults = new ColumnDefaults(context, table);
  return async (before, values, execution) => {
    const after: SqlValue[] = [...before];
    for (const [i, place] of places.entries()) {
      if (assigned[i]?.isDefault === true) {
        const value = defaults.value(place, execution);
        after[place] = value instanceof Promise ? await value : value;
      } else after[place] = values[i] ?? null;
    }
    await writer.complete(after, execution);
    return after;
  };
}
