/**
 * ORDER BY and LIMIT. A page of a large table should cost what its rows cost: so as little as possible is read, sorted and computed for rows that the
 * LIMIT leaves out.
 */
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Computed, Expression, QueryNode, SortKey, Variable } from "../bound/bound-tree.ts";
import { isVolatile, keyOf, variableOf, variablesIn } from "../bound/expression.ts";
import { mayPlanAgain, stepsSpent } from "../bound/planning-steps.ts";
import { variablesOf } from "../bound/query-node.ts";
import { compile, compileSoon, mayWait } from "../run/compile-expression.ts";
import type { Operator } from "../run/operator.ts";
import type { Place } from "../run/place.ts";
import { type FirstGroupsParts, firstGroups, limit } from "../run/row-operators.ts";
import type { Runtime } from "../run/runtime.ts";
import type { CompiledSortKey } from "../run/sort.ts";
import { isKeyColumn } from "./estimate.ts";
import { firstRowsOf, isOrderOf, type Planned, type Planning, type Wish, withColumns } from "./planning.ts";

type Node<T extends QueryNode["type"]> = QueryNode & { readonly type: T };

const expressionsOf = (keys: readonly SortKey[]): readonly Expression[] => keys.map(({ expression }) => expression);

export const compileKeys = (keys: readonly SortKey[], place: Place): readonly CompiledSortKey[] =>
  keys.map(({ expression, isDescending, nullsFirst }) => ({
    compute: compile(expression, place),
    type: expression.dataType,
    isDescending,
    nullsFirst,
  }));

export function planSort(planner: Planning, node: Node<"sort">, wish: Wish): Planned {
  const late = withLateColumns(node, node.keys, () => true);
  if (late !== undefined) return planner.plan(late, wish);
  const keys = node.keys.filter(({ expression }) => expression.type !== "constant");
  const isOrdered = isOrderOf(keys, wish.order, keyOf);
  // A caller that sorts by other keys may want any of the rows. So may one with more keys, which `isOrderOf` refuses too.
  const taken = isOrdered || wish.order === undefined ? { limit: wish.limit, first: wish.first } : {};
  const own: Wish = { needed: withColumns(wish.needed, expressionsOf(keys)), frame: wish.frame, order: keys, ...taken };
  const steps = stepsSpent();
  const input = planner.plan(node.input, own);
  if (input.isOrdered || keys.length === 0) return { operator: input.operator, isOrdered };
  const first = mayPlanAgain(steps) ? planFirstRows(planner, node.input, keys, own) : undefined;
  return { operator: planner.sorted(first ?? input.operator, keys, own), isOrdered };
}

/**
 * `ORDER BY created_at, id LIMIT 20` with an index of `created_at` alone: the first 20 entries, and those with the same value as the last, are all that
 * has to be sorted. undefined: no index helps.
 */
function planFirstRows(
  planner: Planning,
  input: QueryNode,
  keys: readonly SortKey[],
  wish: Wish,
): Operator | undefined {
  const { limit: count, ...rest } = wish;
  if (count === undefined || keys.length < 2 || !isIndexed(planner, keys[0], input)) return undefined;
  for (const length of new Set([keys.length - 1, 1])) {
    const order = keys.slice(0, length);
    const { operator, isOrdered } = planner.plan(input, { ...rest, order });
    if (isOrdered) return cut(planner, operator, order, { count, counts: "rows" }, wish);
  }
  return undefined;
}

/**
 * The input of `GROUP BY u.id ORDER BY u.id LIMIT 20`: if it can come in that order, the rows with the first 20 values are enough. undefined: it cannot,
 * or the query is of another kind.
 */
export function planFirstGroups(planner: Planning, node: Node<"aggregate">, wish: Wish): Operator | undefined {
  const { limit: count, order: [wished] = [], needed, frame, first } = wish;
  if (count === undefined || wished?.expression.type !== "variable") return undefined;
  const { id } = wished.expression.variable;
  const at = node.keys.findIndex(({ variable }) => variable.id === id);
  const key = node.keys[at];
  if (key === undefined || node.sets.length !== 1 || node.sets[0]?.includes(at) !== true) return undefined;
  const order = [{ ...wished, expression: key.expression }];
  if (!isIndexed(planner, order[0], node.input) || !isFlat(node.input) || !mayPlanAgain()) return undefined;
  const { operator, isOrdered } = planner.plan(node.input, { needed, frame, order, first });
  return isOrdered ? cut(planner, operator, order, { count, counts: "groups" }, wish) : undefined;
}

/** Tables and joins of them. Nothing in it asks for the first groups again. */
const isFlat = (node: QueryNode): boolean =>
  node.type === "join" ? isFlat(node.left) : node.type === "filter" ? isFlat(node.input) : node.type === "scan";

function cut(
  planner: Planning,
  input: Operator,
  order: readonly SortKey[],
  parts: Omit<FirstGroupsParts, "isTie">,
  { frame, first = Number.POSITIVE_INFINITY }: Wish,
): Operator {
  const isTie = tieTest(compileKeys(order, planner.placeOver(input, frame)));
  const shown = planner.shown("Limit", [input], Math.min(first, input.shown.rows), 0, [["Presorted Key", order]]);
  return firstGroups(input, { ...parts, isTie }, shown);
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

/** The variable below the select list that an expression over it stands for. undefined: it is computed. */
export function columnOf(e: Expression, node: QueryNode): Variable | undefined {
  if (e.type !== "variable") return undefined;
  if (node.type === "distinct") return columnOf(e, node.input);
  if (node.type !== "project") return e.variable;
  const output = node.outputs.find(({ variable }) => variable.id === e.variable.id);
  return output && columnOf(output.expression, node.input);
}

/**
 * Sub-queries and volatile calls of a select list are computed after the sort and the limit, unless those need them. That saves work, and users of
 * PostgreSQL rely on it: `SELECT pg_try_advisory_lock(id) FROM jobs ORDER BY run_at LIMIT 1` takes one lock. undefined: there is nothing to move.
 */
function withLateColumns(
  node: Node<"sort" | "limit">,
  keys: readonly SortKey[],
  mayMove: (e: Expression) => boolean,
): QueryNode | undefined {
  const list = node.input;
  if (list.type !== "project") return undefined;
  const sorted = withColumns(new Set(), expressionsOf(keys));
  const isLate = ({ variable, expression }: Computed): boolean =>
    !sorted.has(variable.id) && (mayWait(expression) || isVolatile(expression)) && mayMove(expression);
  const late = new Set(list.outputs.filter(isLate));
  if (late.size === 0) return undefined;
  const early = list.outputs.filter((output) => !late.has(output));
  const missing = new Set<number>();
  for (const { expression } of late) variablesIn(expression, missing);
  for (const { variable } of early) missing.delete(variable.id);
  const unchanged = (variable: Variable): Computed => ({ variable, expression: variableOf(variable) });
  const passed = variablesOf(list.input).filter(({ id }) => missing.has(id));
  return {
    type: "project",
    input: { ...node, input: { ...list, outputs: [...early, ...passed.map(unchanged)] } },
    outputs: list.outputs.map((output) => (late.has(output) ? output : unchanged(output.variable))),
  };
}

export function planLimit(planner: Planning, written: Node<"limit">, wish: Wish): Planned {
  const { input: below } = written;
  const sorted = below.type === "sort" ? withLateColumns(below, below.keys, () => true) : undefined;
  const node = { ...written, input: sorted ?? below };
  const keys = node.ties ?? [];
  // PostgreSQL computes the rows that OFFSET skips, and `nextval` shows that.
  const late = withLateColumns(node, keys, (e) => node.offset === undefined || !isVolatile(e));
  if (late !== undefined) return planner.plan(late, wish);

  const outside = planner.placeOver({ variables: [] }, wish.frame);
  const count = node.count && compileSoon(node.count, outside);
  const offset = node.offset && compileSoon(node.offset, outside);
  const isPlain = [node.count, node.offset].every((e) => e === undefined || (!mayWait(e) && !isVolatile(e)));
  const most = (runtime: Runtime): number => {
    const number = (value: SqlValue | Promise<SqlValue> | undefined, none: number): number =>
      value === undefined || value === null || value instanceof Promise ? none : Math.max(0, Number(value));
    return number(count?.([], runtime), Number.POSITIVE_INFINITY) + number(offset?.([], runtime), 0);
  };
  const first = firstRowsOf(node);
  const { operator: input } = planner.plan(node.input, {
    needed: withColumns(wish.needed, expressionsOf(keys)),
    frame: wish.frame,
    limit: isPlain && count !== undefined && node.ties === undefined ? most : undefined,
    first,
  });
  const isTie = node.ties && tieTest(compileKeys(keys, planner.placeOver(input, wish.frame)));
  const rows = Math.min(firstRowsOf({ ...node, offset: undefined }) ?? Number.POSITIVE_INFINITY, input.shown.rows);
  const operator = limit(input, { count, offset, isTie }, planner.shown("Limit", [input], rows, 0));
  return { operator, isOrdered: false };
}
