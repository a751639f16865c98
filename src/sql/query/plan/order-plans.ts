/**
 * Plans ORDER BY and LIMIT. The cost of a page of a large table should depend only on the rows in the page, so as
 * little as possible is read, sorted and computed for rows that LIMIT discards.
 */
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Computed, Expression, QueryNode, SortKey, Variable } from "../bound/bound-tree.ts";
import { isVolatile, passThrough, sortTypeOf, variablesIn, variablesInAll } from "../bound/expression.ts";
import { mayReplan, stepsSpent } from "../bound/planning-steps.ts";
import { idsOf, variablesOf } from "../bound/query-node.ts";
import { compile, compileAsync, isAsync } from "../run/compile-expression.ts";
import type { Operator } from "../run/operator.ts";
import type { RowLayout } from "../run/row-layout.ts";
import { type FirstGroupsSpec, firstGroups, type LimitSpec, limit } from "../run/row-operators.ts";
import type { Runtime } from "../run/runtime.ts";
import type { CompiledSortKey } from "../run/sort.ts";
import { isLeakproof } from "./barriers.ts";
import { rowGoalOf } from "./cardinality.ts";
import { isKeyColumn } from "./estimate.ts";
import { isOrderOf, type Planned, type Planning, type RequiredProperties, withColumns } from "./planning.ts";
import { isDistance } from "./vector-plans.ts";

type Node<T extends QueryNode["type"]> = QueryNode & { readonly type: T };

const expressionsOf = (keys: readonly SortKey[]): readonly Expression[] => keys.map(({ expression }) => expression);

export const compileKeys = (keys: readonly SortKey[], layout: RowLayout): readonly CompiledSortKey[] =>
  keys.map((key) => ({
    compute: compile(key.expression, layout),
    type: sortTypeOf(key),
    isDescending: key.isDescending,
    nullsFirst: key.nullsFirst,
  }));

/** A required order may reference subqueries, and columns that only a projection above computes. */
export function isComputable(
  planner: Planning,
  order: readonly SortKey[] | undefined,
  variables: readonly Variable[],
): boolean {
  const ids = idsOf(variables);
  const keys = expressionsOf(order ?? []);
  if (planner.hasBarrier && !keys.every(isLeakproof)) return false; // barrier/leakproof-order
  return keys.every((e) => !isAsync(e) && [...variablesIn(e)].every((id) => ids.has(id)));
}

export function planSort(planner: Planning, node: Node<"sort">, required: RequiredProperties): Planned {
  const postponed = postponeColumns(node, node.keys, () => true);
  if (postponed !== undefined) return planner.plan(postponed, required);
  const keys = node.keys.filter(({ expression }) => expression.type !== "constant");
  const isOrdered = isOrderOf(keys, required.order);
  // A parent that sorts by other keys may need any row. So may one with more keys, which `isOrderOf` also rejects.
  const { limit: count, rowGoal, goalFactor } = required;
  const limits = isOrdered || required.order === undefined ? { limit: count, rowGoal, goalFactor } : {};
  const inputRequired: RequiredProperties = {
    needed: withColumns(required.needed, expressionsOf(keys)),
    frame: required.frame,
    order: keys,
    ...limits,
  };
  const steps = stepsSpent();
  const input = planner.plan(node.input, inputRequired);
  if (input.isOrdered || keys.length === 0) return { operator: input.operator, isOrdered };
  const presorted = mayReplan(steps)
    ? (planNearestRows(planner, node.input, keys, inputRequired) ??
      planFirstRows(planner, node.input, keys, inputRequired))
    : undefined;
  return { operator: planner.sorted(presorted ?? input.operator, keys, inputRequired), isOrdered };
}

/** Plans the rows that a vector index finds for an order by distance (`vector-plans.ts`), if it serves that order. */
function planNearestRows(
  planner: Planning,
  input: QueryNode,
  [key, ...others]: readonly SortKey[],
  required: RequiredProperties,
): Operator | undefined {
  const { limit: count, rowGoal } = required;
  if (count === undefined || key === undefined || !isDistance(key.expression, input)) return undefined;
  const order = [{ ...key, isApproximate: true }];
  const withTies = others.length === 0 ? {} : { limit: undefined, rowGoal: withNextRow(rowGoal) };
  const { operator, isOrdered } = planner.plan(input, { ...required, order, ...withTies });
  if (!isOrdered) return undefined;
  if (others.length > 0) return limitPresorted(planner, operator, order, { count, counts: "rows" }, required);
  const first: LimitSpec = {
    count: (_, runtime) => (Number.isFinite(count(runtime)) ? count(runtime) : null),
    offset: undefined,
    isTie: undefined,
  };
  return limit(operator, first, planner.describe("Limit", [operator], rowGoal ?? operator.info.rows, 0));
}

/**
 * Plans `ORDER BY created_at, id LIMIT 20` with an index on `created_at` alone: only the first 20 entries and the ties
 * of the last are sorted. Returns undefined if no index helps.
 */
function planFirstRows(
  planner: Planning,
  input: QueryNode,
  keys: readonly SortKey[],
  required: RequiredProperties,
): Operator | undefined {
  const { limit: count, ...rest } = required;
  if (count === undefined || keys.length < 2 || !isIndexed(planner, keys[0], input)) return undefined;
  for (const length of new Set([keys.length - 1, 1])) {
    const order = keys.slice(0, length);
    const { operator, isOrdered } = planner.plan(input, { ...rest, order, rowGoal: withNextRow(rest.rowGoal) });
    if (isOrdered) return limitPresorted(planner, operator, order, { count, counts: "rows" }, required);
  }
  return undefined;
}

/**
 * Plans the input of `GROUP BY u.id ORDER BY u.id LIMIT 20`: if it can be read in that order, the rows with the first
 * 20 values suffice. Returns undefined if it cannot, or for other kinds of query.
 */
export function planFirstGroups(
  planner: Planning,
  node: Node<"aggregate">,
  required: RequiredProperties,
): Operator | undefined {
  const { limit: count, order: [requiredOrder] = [], needed, frame, goalFactor } = required;
  if (count === undefined || requiredOrder?.expression.type !== "variable") return undefined;
  const { id } = requiredOrder.expression.variable;
  const at = node.keys.findIndex(({ variable }) => variable.id === id);
  const key = node.keys[at];
  if (key === undefined || node.sets.length !== 1 || node.sets[0]?.includes(at) !== true) return undefined;
  const order = [{ ...requiredOrder, expression: key.expression }];
  if (!isIndexed(planner, order[0], node.input) || !isFlat(node.input) || !mayReplan()) return undefined;
  const rowGoal = withNextRow(required.rowGoal);
  const { operator, isOrdered } = planner.plan(node.input, { needed, frame, order, rowGoal, goalFactor });
  return isOrdered ? limitPresorted(planner, operator, order, { count, counts: "groups" }, required) : undefined;
}

/** Only the row after the last group shows that this group is complete. */
const withNextRow = (rowGoal: number | undefined): number | undefined =>
  rowGoal === undefined ? undefined : rowGoal + 1;

/** Whether the node is only tables and joins, so that planning it cannot reach `planFirstGroups` again. */
const isFlat = (node: QueryNode): boolean =>
  node.type === "join" ? isFlat(node.left) : node.type === "filter" ? isFlat(node.input) : node.type === "scan";

function limitPresorted(
  planner: Planning,
  input: Operator,
  order: readonly SortKey[],
  parts: Omit<FirstGroupsSpec, "isTie">,
  { frame, rowGoal = Number.POSITIVE_INFINITY }: RequiredProperties,
): Operator {
  const isTie = tieTest(compileKeys(order, planner.layoutOf(input, frame)));
  const info = planner.describe("Limit", [input], Math.min(rowGoal, input.info.rows), 0, [["Presorted Key", order]]);
  return firstGroups(input, { ...parts, isTie }, info);
}

const tieTest =
  (keys: readonly CompiledSortKey[]) =>
  (a: SqlRow, b: SqlRow, runtime: Runtime): boolean =>
    keys.every(({ compute, type }) => {
      const [left, right] = [compute(a, runtime), compute(b, runtime)];
      return left === null || right === null ? left === right : type.equals(left, right);
    });

function isIndexed(planner: Planning, key: SortKey | undefined, input: QueryNode): boolean {
  const column = key && columnOf(key.expression, input);
  return column !== undefined && isKeyColumn(column, planner);
}

/** Traces an expression through projections to its source variable. Returns undefined if it is computed. */
function columnOf(e: Expression, node: QueryNode): Variable | undefined {
  if (e.type !== "variable") return undefined;
  if (node.type === "distinct") return columnOf(e, node.input);
  if (node.type !== "project") return e.variable;
  const output = node.outputs.find(({ variable }) => variable.id === e.variable.id);
  return output && columnOf(output.expression, node.input);
}

/**
 * Postpones the subqueries and volatile calls of a select list until after the sort and the limit, unless those need
 * them. That saves work, and PostgreSQL users rely on it: `SELECT pg_try_advisory_lock(id) FROM jobs ORDER BY run_at
 * LIMIT 1` takes one lock. Returns undefined if there is nothing to postpone.
 */
function postponeColumns(
  node: Node<"sort" | "limit">,
  keys: readonly SortKey[],
  mayMove: (e: Expression) => boolean,
): QueryNode | undefined {
  const list = node.input;
  if (list.type !== "project") return undefined;
  const sorted = variablesInAll(expressionsOf(keys));
  const isPostponed = ({ variable, expression }: Computed): boolean =>
    !sorted.has(variable.id) && (isAsync(expression) || isVolatile(expression)) && mayMove(expression);
  const postponed = new Set(list.outputs.filter(isPostponed));
  if (postponed.size === 0) return undefined;
  const early = list.outputs.filter((output) => !postponed.has(output));
  const missing = new Set<number>();
  for (const { expression } of postponed) variablesIn(expression, missing);
  for (const { variable } of early) missing.delete(variable.id);
  const passed = variablesOf(list.input).filter(({ id }) => missing.has(id));
  return {
    type: "project",
    input: { ...node, input: { ...list, outputs: [...early, ...passed.map(passThrough)] } },
    outputs: list.outputs.map((output) => (postponed.has(output) ? output : passThrough(output.variable))),
  };
}

export function planLimit(planner: Planning, original: Node<"limit">, required: RequiredProperties): Planned {
  const { input: below } = original;
  const sorted = below.type === "sort" ? postponeColumns(below, below.keys, () => true) : undefined;
  const node = { ...original, input: sorted ?? below };
  const keys = node.ties ?? [];
  // PostgreSQL evaluates the rows that OFFSET skips, which is observable with `nextval`.
  const postponed = postponeColumns(node, keys, (e) => node.offset === undefined || !isVolatile(e));
  if (postponed !== undefined) return planner.plan(postponed, required);

  const outerLayout = planner.layoutOf({ variables: [] }, required.frame);
  const count = node.count && compileAsync(node.count, outerLayout);
  const offset = node.offset && compileAsync(node.offset, outerLayout);
  const isPlain = [node.count, node.offset].every((e) => e === undefined || (!isAsync(e) && !isVolatile(e)));
  const maxRows = (runtime: Runtime): number => {
    const number = (value: SqlValue | Promise<SqlValue> | undefined, none: number): number =>
      value === undefined || value === null || value instanceof Promise ? none : Math.max(0, Number(value));
    return number(count?.([], runtime), Number.POSITIVE_INFINITY) + number(offset?.([], runtime), 0);
  };
  const rowGoal = rowGoalOf(node);
  const isAssumed = isPlain && [node.count, node.offset].some((e) => e !== undefined && e.type !== "constant");
  const { operator: input } = planner.plan(node.input, {
    needed: withColumns(required.needed, expressionsOf(keys)),
    frame: required.frame,
    limit: isPlain && count !== undefined && node.ties === undefined ? maxRows : undefined,
    rowGoal,
    goalFactor: isAssumed && rowGoal !== undefined ? (runtime) => maxRows(runtime) / rowGoal : undefined,
  });
  const isTie = node.ties && tieTest(compileKeys(keys, planner.layoutOf(input, required.frame)));
  const rows = Math.min(rowGoalOf({ ...node, offset: undefined }) ?? Number.POSITIVE_INFINITY, input.info.rows);
  const operator = limit(input, { count, offset, isTie }, planner.describe("Limit", [input], rows, 0));
  return { operator, isOrdered: false };
}
