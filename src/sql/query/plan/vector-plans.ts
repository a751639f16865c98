/**
 * Plans `ORDER BY column <-> $1 LIMIT k`, as an exact scan or through a vector index.
 *
 * An index provides the order only roughly. So it serves only an order whose consumer takes k rows and sorts them:
 *
 *     Limit → Sort → Limit → joins and filters → Index Scan
 */
import { type Index, vectorMetricOf } from "../../catalog/relation.ts";
import { isMetric, type Metric } from "../../extensions/vector-distances.ts";
import { Vector } from "../../extensions/vector-type.ts";
import { andThen } from "../../maybe-promise.ts";
import { baseTypeOf } from "../../values/sql-type.ts";
import type { Expression, QueryNode, SortKey } from "../bound/bound-tree.ts";
import { conjunction, hasSideEffects, keyOf, readsAny, variableOf } from "../bound/expression.ts";
import { inputsOf } from "../bound/query-node.ts";
import type { NearestSpec } from "../programs/nearest-rows.ts";
import { compile, compileAsync, isAsync } from "../run/compile-expression.ts";
import type { Compute } from "../run/compute.ts";
import type { Operator } from "../run/operator.ts";
import type { RowLayout } from "../run/row-layout.ts";
import type { Runtime } from "../run/runtime.ts";
import type { KeyedSpec } from "../run/scan.ts";
import { sort } from "../run/sort.ts";
import { RANKED_PER_ROW, rankOf, vectorScan } from "../run/vector-scan.ts";
import { LOOKUP_COST } from "./join-costs.ts";
import { type IndexColumn, isRowIndependent } from "./key-spans.ts";
import type { Planning, RequiredProperties } from "./planning.ts";

/** In the unit of `join-costs.ts`: choosing the partitions and estimating the distances in them. */
const SEARCH_COST = 0.3;
const RANKED_MIN = 40;

/** An ascending order by the distance between a value of the row and one that is the same for all rows. */
export interface DistanceOrder {
  readonly key: SortKey;
  readonly metric: Metric;
  readonly value: Expression;
  readonly query: Expression;
}

/** The two operands, if the expression is a distance between vectors. */
export function distanceOperands(e: Expression): readonly Expression[] | undefined {
  const isDistance = e.type === "call" && isMetric(e.call.name) && e.call.oid !== undefined;
  return isDistance && e.args.every(({ dataType }) => /^(vector|halfvec)$/.test(baseTypeOf(dataType).name))
    ? e.args
    : undefined;
}

/** Whether a column of the node is a distance, which a projection computes. */
export function isDistance(e: Expression, node: QueryNode): boolean {
  if (e.type !== "variable") return distanceOperands(e) !== undefined;
  if (node.type !== "project") return inputsOf(node).some((input) => isDistance(e, input));
  const output = node.outputs.find(({ variable }) => variable.id === e.variable.id);
  return output !== undefined && isDistance(output.expression, node.input);
}

const withoutRelabel = (e: Expression): Expression => (e.type === "relabel" ? withoutRelabel(e.argument) : e);

/** `tableIds`: the variables of the table. */
export function distanceOrderOf(
  { order }: RequiredProperties,
  tableIds: ReadonlySet<number>,
): DistanceOrder | undefined {
  const key = order?.[0];
  if (key?.expression.type !== "call" || key.isDescending || key.nullsFirst) return undefined;
  const operands = distanceOperands(key.expression);
  const value = operands?.find((e) => readsAny(e, tableIds) && !isAsync(e));
  const query = operands?.find((e) => isRowIndependent(e, tableIds) && !hasSideEffects(e));
  const metric = key.expression.call.name as Metric; // it has operands
  return value && query && { key, metric, value: withoutRelabel(value), query };
}

export const servesOrder = (index: Index, [column]: readonly IndexColumn[], order: DistanceOrder): boolean =>
  order.key.isApproximate === true &&
  vectorMetricOf(index) === order.metric &&
  column !== undefined &&
  keyOf(withoutRelabel(column.expression)) === keyOf(order.value);

export function searchCost(planner: Planning, conditions: readonly Expression[], rowGoal = 1): number {
  const condition = conjunction(conditions);
  const passing = condition === undefined ? 1 : planner.selectivityOf(condition);
  return SEARCH_COST + (Math.max(RANKED_MIN, RANKED_PER_ROW * rowGoal) / passing) * LOOKUP_COST;
}

/** pushdown/nearest-rows. Undefined unless the value is a stored column, and the query is known without waiting. */
export function planNearest(
  { table, columns }: QueryNode & { readonly type: "scan" },
  given: DistanceOrder | VectorSearch | undefined,
  limit: (runtime: Runtime) => number,
  outerLayout: RowLayout,
): ((runtime: Runtime) => NearestSpec | undefined) | undefined {
  if (given === undefined || ("query" in given && isAsync(given.query))) return undefined;
  const { metric, value } = "order" in given ? given.order : given;
  const query = "order" in given ? queryOf(given) : compile(given.query, outerLayout);
  // In a partition, the order has the column numbers of the parent.
  const own = columns.find(({ id }) => value.type === "variable" && id === value.variable.id);
  const column = table.columns.find(({ number }) => number === own?.columnNumber);
  if (column === undefined || column.missing !== undefined) return undefined;
  const isHalf = baseTypeOf(value.dataType).name === "halfvec";
  return (runtime) => {
    const [vector, count] = [query([], runtime), limit(runtime)];
    if (!(vector instanceof Vector) || count < 1 || !Number.isFinite(count)) return undefined;
    const { buffer, byteOffset, byteLength } = vector.items;
    const floats = new Uint8Array(buffer, byteOffset, byteLength).toBase64();
    return { column: column.number, isHalf, metric, query: floats, count };
  };
}

export interface VectorSearch {
  readonly index: Index;
  readonly order: DistanceOrder;
  /** Holds the value of `order.query` during a scan. */
  readonly slot: number;
}

const queryOf =
  ({ slot }: VectorSearch): Compute =>
  (_, { slots }) =>
    slots[slot] ?? null;

/** `others` reads the same rows without the index. `limit`: the most rows that the consumer takes. */
export function planVectorScan(
  planner: Planning,
  { table, identity }: QueryNode & { readonly type: "scan" },
  search: VectorSearch,
  spec: KeyedSpec,
  others: Operator,
  { frame, limit, rowGoal = 1, goalFactor }: RequiredProperties,
): Operator {
  const { index, order, slot } = search;
  const { metric } = order;
  const layout = planner.layoutOf(spec, frame);
  const [value, query] = [compile(order.value, layout), queryOf(search)];
  const operand = compileAsync(order.query, planner.layoutOf({ variables: [] }, frame));
  const rank: Compute = (row, runtime) => rankOf(metric, value(row, runtime), query(row, runtime));
  const keys = [{ compute: rank, type: order.key.expression.dataType, isDescending: false, nullsFirst: false }];
  const exact = sort(
    others,
    keys,
    limit,
    planner.describe("Sort", [others], others.info.rows, 0, [["Sort Key", [order.key]]]),
  );
  return vectorScan({
    ...spec,
    table,
    index,
    metric,
    value,
    key: compile(variableOf(identity.key), layout),
    query: (runtime) => andThen(operand([], runtime), (found) => (runtime.slots[slot] = found)),
    exact,
    wanted: limit ?? ((runtime) => Math.ceil(rowGoal * (goalFactor?.(runtime) ?? 1))),
    info: { ...spec.info, delegates: [exact] },
  });
}
