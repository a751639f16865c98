/** Column defaults, for columns that a statement gives no value. */
import { defaultOf } from "../catalog/domains.ts";
import type { Oid, Table } from "../catalog/relation.ts";
import type { PlanContext, TableExpression } from "../query/query-plan.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import { hasState, SqlError } from "../sql-error.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { ChangeExecution } from "./change-execution.ts";

export class ColumnDefaults {
  readonly #table: Table;
  readonly #expressions: readonly (Pick<TableExpression, "evaluate" | "volatileRoutines"> | undefined)[];

  /** `positions`: the columns whose defaults are needed. Default: all. */
  constructor(context: PlanContext, table: Table, positions?: readonly number[]) {
    this.#table = table;
    this.#expressions = table.columns.map((column, position) => {
      if (positions?.includes(position) === false) return undefined;
      const type = context.catalog.types.byOid(column.type);
      const stored = defaultOf(context.catalog, column);
      if (stored === undefined || type === undefined) return undefined;
      const target = { name: column.name, type, typmod: column.typmod };
      try {
        return planStoredExpression(context, table, stored, { clause: "DEFAULT expressions", column: target });
      } catch (error) {
        if (!hasState(error, "42501")) throw error;
        // It fails only if the default is used.
        return { evaluate: () => Promise.reject(new SqlError("42501", error.message)), volatileRoutines: [] };
      }
    });
  }

  get volatileRoutines(): readonly Oid[] {
    return this.#expressions.flatMap((expression) => expression?.volatileRoutines ?? []);
  }

  /** Whether a default names `currval` or `lastval`, or calls a volatile function that does. */
  readSequences({ catalog }: PlanContext): boolean {
    const routines = this.volatileRoutines.map((oid) => catalog.objectOf(oid));
    return [
      ...this.#table.columns.map((column) => defaultOf(catalog, column)?.sql ?? ""),
      ...routines.map((routine) => (routine?.kind === "routine" ? routine.source : "")),
    ].some((text) => /\b(?:currval|lastval)\b/i.test(text));
  }

  /** Null for generated columns: they are computed when the row is complete. */
  value(position: number, execution: ChangeExecution): SqlValue | Promise<SqlValue> {
    const column = this.#table.columns[position];
    if (column?.identity !== undefined && column.sequence !== undefined) {
      const next = execution.session.nextValue(column.sequence);
      const INT8 = 20;
      const typed = (value: bigint): SqlValue => (column.type === INT8 ? value : Number(value));
      return next instanceof Promise ? next.then(typed) : typed(next);
    }
    return this.#expressions[position]?.evaluate([], execution) ?? null;
  }
}
