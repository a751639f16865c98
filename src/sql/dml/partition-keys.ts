/** Evaluates partition keys over rows: to find the partition of a row, and to check that a row belongs in one. */
import { type PartitionMap, parentOf, partitionMapOf } from "../catalog/partitions.ts";
import { namesOfColumns, type Table } from "../catalog/relation.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { Execution, PlanContext } from "../query/query-plan.ts";
import { mapInOrder } from "../query/run/operator.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { keyNames, tableFields } from "./change-work.ts";

type Evaluate<T> = (row: SqlRow, execution: Execution) => MaybePromise<T>;

/** The key of one partitioned table, over the rows of any table of its tree. */
export class PartitionKey {
  readonly #table: Table;
  readonly #map: PartitionMap;
  readonly #parts: readonly Evaluate<SqlValue>[];

  constructor(context: PlanContext, table: Table, layout: Table) {
    this.#table = table;
    this.#map = partitionMapOf(context.catalog, table) as PartitionMap; // the table is partitioned
    this.#parts = (table.partitioning?.key ?? []).map(({ column = 0, expression }): Evaluate<SqlValue> => {
      if (expression !== undefined)
        return planStoredExpression(context, layout, expression, { clause: "partition key expressions" }).evaluate;
      const [name] = namesOfColumns(table, [column]);
      const position = layout.columns.findIndex((it) => it.name === name);
      return (row) => row[position] ?? null;
    });
  }

  #values(row: SqlRow, execution: Execution): MaybePromise<readonly SqlValue[]> {
    return mapInOrder(this.#parts, (evaluate) => evaluate(row, execution));
  }

  find(row: SqlRow, execution: Execution): MaybePromise<Table | undefined> {
    return andThen(this.#values(row, execution), (values) => this.#map.find(values, execution.environment));
  }

  /** Fails with 23514. */
  route(row: SqlRow, execution: Execution): MaybePromise<Table> {
    const { environment } = execution;
    return andThen(this.#values(row, execution), (values) => {
      const found = this.#map.find(values, environment);
      if (found !== undefined) return found;
      const table = this.#table;
      const names = keyNames(table, table.partitioning?.key ?? []);
      const texts = values.map((value, i) =>
        value === null ? "null" : this.#map.keyTypes[i]?.textOf(value, environment).slice(0, 64),
      );
      throw new SqlError("23514", `no partition of relation "${table.name}" found for row`, {
        detail: `Partition key of the failing row contains (${names}) = (${texts.join(", ")}).`,
        ...tableFields(table, environment.types),
      });
    });
  }
}

/** partition/row-in-bounds, for rows of this table. Returns undefined if it is no partition. */
export function planPartitionCheck(
  context: PlanContext,
  table: Table,
  layout: Table = table,
): Evaluate<boolean> | undefined {
  const parent = parentOf(context.catalog, table);
  if (parent === undefined) return undefined;
  const key = new PartitionKey(context, parent, layout);
  const above = planPartitionCheck(context, parent, layout);
  return (row, execution) =>
    andThen(key.find(row, execution), (found) => found?.oid === table.oid && (above?.(row, execution) ?? true));
}
