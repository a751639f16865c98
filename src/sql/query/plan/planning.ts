/** Types and helpers that the parts of the planner share. */
import type { Catalog } from "../../catalog/catalog.ts";
import type { Index, StoredExpression, Table } from "../../catalog/relation.ts";
import type { RelationCounters } from "../../catalog/relation-counters.ts";
import type { SqlType, SqlTypes } from "../../values/sql-type.ts";
import type { Expression, QueryNode, SortKey, Variable } from "../bound/bound-tree.ts";
import { keyOf, sortTypeOf, variablesIn } from "../bound/expression.ts";
import type { GroupingRequest } from "../programs/plan-program.ts";
import type { Operator, OperatorInfo } from "../run/operator.ts";
import type { Frame, RowLayout, Slots } from "../run/row-layout.ts";
import type { Runtime } from "../run/runtime.ts";
import type { Cardinality } from "./cardinality.ts";
import type { Tables } from "./estimate.ts";

export interface RequiredProperties {
  /** Variables that the caller reads. */
  readonly needed: ReadonlySet<number>;
  readonly frame: Frame | undefined;
  /** The order that the caller would sort by. */
  readonly order?: readonly SortKey[] | undefined;
  /** The caller takes no more rows than this; with an `order`, the first ones in it. */
  readonly limit?: ((runtime: Runtime) => number) | undefined;
  /** The expected number of rows that the caller takes if they are in its order. Only for costing: it may take more. */
  readonly rowGoal?: number | undefined;
  /** If `rowGoal` comes from a LIMIT that is no constant: the real count divided by the assumed one. */
  readonly goalFactor?: ((runtime: Runtime) => number) | undefined;
  /** Only for a scan, with or without a filter. */
  readonly grouping?: GroupingRequest | undefined;
}

export interface Planned {
  readonly operator: Operator;
  /** The rows are in the required order. */
  readonly isOrdered: boolean;
}

export interface Planning extends Tables {
  readonly catalog: Catalog;
  /** DDL only resolves the names of the query. A partitioned table may then differ from its partitions. */
  readonly isAnalysis: boolean;
  /** A policy or a `security_barrier` view hides rows from the statement. */
  readonly hasBarrier: boolean;
  /** Such a view hides rows that the user may not read. */
  readonly hasBarrierView: boolean;
  readonly types: SqlTypes;
  readonly slots: Slots;
  readonly cardinality: Cardinality;
  plan(node: QueryNode, required: RequiredProperties): Planned;
  layoutOf(operator: { readonly variables: readonly Variable[] }, frame: Frame | undefined): RowLayout;
  /** `mayReadAhead`: all input rows will probably be consumed, and computing them has no side effects. */
  filtered(input: Operator, condition: Expression, frame: Frame | undefined, mayReadAhead?: boolean): Operator;
  /** Projects exactly these variables, in this order. */
  ordered(operator: Operator, variables: readonly Variable[]): Operator;
  /** The first row for each value of `on`. */
  unique(input: Operator, on: readonly Expression[], frame: Frame | undefined): Operator;
  /** `required`: its order and limit. */
  sorted(input: Operator, keys: readonly SortKey[], required: RequiredProperties): Operator;
  describe(
    title: string,
    inputs: readonly Operator[],
    rows: number,
    cost: number,
    details?: OperatorInfo["details"],
  ): OperatorInfo;
  /** The table's indexes that have the rows of the statement's snapshot. */
  scannableIndexes(table: Table): readonly Index[];
  countersOf(relation: Table | Index): RelationCounters;
  selectivityOf(condition: Expression): number;
  /** Binds an index expression over the columns of one scan. It checks no privileges: compare it, never evaluate it. */
  bindStored(stored: StoredExpression, columns: readonly Variable[], tableName: string): Expression;
}

/** The union of `needed` and the variables that these expressions read. */
export function withColumns(
  needed: ReadonlySet<number>,
  expressions: readonly (Expression | undefined)[],
): ReadonlySet<number> {
  const all = new Set(needed);
  for (const e of expressions) if (e !== undefined) variablesIn(e, all);
  return all;
}

/** Whether the caller probably consumes all rows. The owner of a subquery may need only the first. */
export const takesAllRows = ({ frame, order, rowGoal }: RequiredProperties, isOrdered: boolean): boolean =>
  frame === undefined && (rowGoal === undefined || (order !== undefined && !isOrdered));

/** Creates an internal column that queries cannot reference. */
export function hiddenVariable(planner: Planning, type: SqlType, typmod: number): Variable {
  return { id: -1_000_000 - planner.slots.allocate(), name: "value", type, typmod, tableOid: 0, columnNumber: 0 };
}

/** Whether the order `keys` satisfies `requiredOrder`. */
export function isOrderOf(keys: readonly SortKey[], requiredOrder: readonly SortKey[] | undefined): boolean {
  if (requiredOrder === undefined) return false;
  return requiredOrder.every((required, i) => {
    const key = keys[i];
    return (
      key !== undefined &&
      key.isDescending === required.isDescending &&
      key.nullsFirst === required.nullsFirst &&
      sortTypeOf(key).order?.name === sortTypeOf(required).order?.name &&
      keyOf(key.expression) === keyOf(required.expression)
    );
  });
}
