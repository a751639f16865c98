/**
 * The rules for each new or updated row of a table, as a list of steps that planning chooses: generated columns, NOT
 * NULL, CHECK constraints, and the bounds of a partition.
 */
import type { Column, Constraint, Oid, Table } from "../catalog/relation.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { PlanContext, TableExpression } from "../query/query-plan.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import { SqlError, type SqlErrorFields } from "../sql-error.ts";
import { failingRowText, type SqlRow } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { tableFields } from "./change-work.ts";
import { planPartitionCheck } from "./partition-keys.ts";

type RowStep = (values: SqlValue[], execution: ChangeExecution) => MaybePromise<void>;

interface PlannedCheck {
  readonly name: string;
  readonly expression: TableExpression;
}

export class RowRules {
  /** A step evaluates an expression, which may read any column. */
  readonly hasExpressions: boolean;
  /** The volatile functions that the steps call. */
  readonly volatileRoutines: readonly Oid[];
  readonly #steps: readonly RowStep[];

  constructor(context: PlanContext, table: Table, types: readonly SqlType[]) {
    const isInBounds = planPartitionCheck(context, table);
    const checks = planChecks(context, table, table.constraints);
    const generated = planGenerated(context, table, types);
    const fieldsOf = (values: SqlRow, { environment }: ChangeExecution): SqlErrorFields => ({
      detail: `Failing row contains ${failingRowText(types, values, environment)}.`,
      ...tableFields(table, context.catalog.types),
    });
    const condition =
      (test: (row: SqlRow, execution: ChangeExecution) => MaybePromise<SqlValue>, constraint?: string): RowStep =>
      (values, execution) =>
        andThen(test(values, execution), (found) => {
          if (found !== false) return;
          const what = constraint === undefined ? "partition constraint" : `check constraint "${constraint}"`;
          throw new SqlError("23514", `new row for relation "${table.name}" violates ${what}`, {
            ...fieldsOf(values, execution),
            ...(constraint !== undefined && { constraint }),
          });
        });
    this.#steps = [
      ...generated.map(generatedStep),
      notNullStep(table, fieldsOf),
      ...checks.map(({ name, expression }) => condition(expression.evaluate, name)),
      ...(isInBounds === undefined ? [] : [condition(isInBounds)]),
    ];
    this.hasExpressions = this.#steps.length > 1;
    this.volatileRoutines = [...generated, ...checks].flatMap(({ expression }) => expression.volatileRoutines);
  }

  /** Computes generated columns in place, and checks the row. Fails with 23502 or 23514. Usually synchronous. */
  complete(values: SqlValue[], execution: ChangeExecution, from = 0): MaybePromise<SqlRow> {
    const steps = this.#steps;
    for (let i = from; i < steps.length; i++) {
      const done = (steps[i] as RowStep)(values, execution); // in bounds
      if (done instanceof Promise) return done.then(() => this.complete(values, execution, i + 1));
    }
    return values;
  }
}

interface GeneratedColumn {
  readonly position: number;
  readonly expression: TableExpression;
}

function planGenerated(context: PlanContext, table: Table, types: readonly SqlType[]): readonly GeneratedColumn[] {
  return table.columns.flatMap(({ name, typmod, generated }, position) => {
    if (generated === undefined) return [];
    const column = { name, type: types[position] as SqlType, typmod }; // one for each column
    const use = { clause: "column generation expressions", column } as const;
    return { position, expression: planStoredExpression(context, table, generated, use) };
  });
}

const generatedStep =
  ({ position, expression }: GeneratedColumn): RowStep =>
  (values, execution) =>
    andThen(expression.evaluate(values, execution), (value) => void (values[position] = value));

function notNullStep(table: Table, fieldsOf: (values: SqlRow, execution: ChangeExecution) => SqlErrorFields): RowStep {
  const { columns, announced } = table;
  const positions = columns.flatMap((column, i) =>
    column.isNotNull || announced?.notNull.includes(column.number) === true ? i : [],
  );
  return (values, execution) => {
    for (const position of positions) {
      if ((values[position] ?? null) !== null) continue;
      const { name } = columns[position] as Column; // it comes from there
      const message = `null value in column "${name}" of relation "${table.name}" violates not-null constraint`;
      throw new SqlError("23502", message, { ...fieldsOf(values, execution), column: name });
    }
  };
}

/** Plans the CHECK constraints among `constraints`. */
export function planChecks(
  context: PlanContext,
  table: Table,
  constraints: readonly Constraint[],
): readonly PlannedCheck[] {
  const use = { clause: "check constraints" } as const;
  return constraints
    .filter((constraint) => constraint.type === "check")
    .map(({ name, expression }) => ({ name, expression: planStoredExpression(context, table, expression, use) }));
}
