/** Plans GROUP BY and window functions. Their operators buffer rows and evaluate only synchronous closures. */

import type { AggregateCall, Expression, FrameBound, QueryNode, SortKey, Variable } from "../bound/bound-tree.ts";
import { operationOf } from "../bound/cross-type.ts";
import {
  conjunction,
  conjunctsOf,
  constantOf,
  differsPerCall,
  isVolatile,
  keyOf,
  nullTest,
  sortTypeOf,
  variableOf,
} from "../bound/expression.ts";
import { variablesOf } from "../bound/query-node.ts";
import { typedAggregate } from "../loops/typed-aggregate.ts";
import { isPure } from "../loops/typed-operators.ts";
import { statesColumn } from "../programs/row-program.ts";
import type { AggregateSpec } from "../run/aggregate.ts";
import { compile, compileAsync, isAsync } from "../run/compile-expression.ts";
import type { AsyncCompute, Compute } from "../run/compute.ts";
import type { Operator } from "../run/operator.ts";
import type { Frame } from "../run/row-layout.ts";
import { firstValues, projectAsync } from "../run/row-operators.ts";
import type { CompiledSortKey } from "../run/sort.ts";
import { window } from "../run/window.ts";
import type { CompiledBound } from "../run/window-frames.ts";
import { planFirstGroups } from "./order-plans.ts";
import { hiddenVariable, type Planning, type RequiredProperties, withColumns } from "./planning.ts";

type Aggregate = QueryNode & { readonly type: "aggregate" };

const MANY_ROWS = 1_000;

const isTable = (node: QueryNode): boolean =>
  node.type === "scan" || (node.type === "filter" && node.input.type === "scan");

/** Plans min(x) and max(x) as reads of the ends of an index on x. Undefined without one, or for other queries. */
function planMinMax(
  planner: Planning,
  { input, keys, sets, setNumber }: Aggregate,
  aggregates: readonly AggregateCall[],
  frame: Frame | undefined,
): Operator | undefined {
  if (!isTable(input) || keys.length > 0 || sets.length !== 1 || setNumber !== undefined || aggregates.length === 0)
    return undefined;
  const ends: { readonly operator: Operator; readonly position: number }[] = [];
  for (const { aggregate, args, filter, isDistinct, order } of aggregates) {
    const [value] = args;
    const isPlain = filter === undefined && !isDistinct && order.length === 0;
    const name = operationOf(aggregate);
    if (!isPlain || !["min", "max"].includes(name) || value?.type !== "variable") return undefined;
    const isDescending = name === "max";
    const isNotNull = nullTest(value, true, value.dataType);
    const condition =
      conjunction([...(input.type === "filter" ? conjunctsOf(input.condition) : []), isNotNull]) ?? isNotNull;
    const scan = input.type === "filter" ? input.input : input;
    const key = { expression: value, isDescending, nullsFirst: isDescending, sortType: aggregate.collated?.type };
    const required = { needed: new Set([value.variable.id]), frame, order: [key], limit: () => 1, rowGoal: 1 };
    const { operator, isOrdered } = planner.plan({ type: "filter", input: scan, condition }, required);
    const position = operator.variables.findIndex(({ id }) => id === value.variable.id);
    if (!isOrdered) return undefined;
    ends.push({ operator, position });
  }
  const inputs = ends.map(({ operator }) => operator);
  const variables = aggregates.map(({ variable }) => variable);
  return firstValues(ends, variables, planner.describe("Result", inputs, 1, 0));
}

/**
 * Rewrites `count(DISTINCT x) … GROUP BY k` over many rows to a count of the groups of `k, x`. Both levels can use
 * typed batches, and tablets remove most duplicates. Returns undefined if there is any other aggregate.
 */
function countOfGroups(
  planner: Planning,
  node: Aggregate,
  aggregates: readonly AggregateCall[],
): Aggregate | undefined {
  const { input, keys, sets, setNumber } = node;
  const [call] = aggregates;
  const value = call?.args[0];
  if (call === undefined || value === undefined || aggregates.length > 1) return undefined;
  const isCount = call.aggregate.name === "count" && call.isDistinct && call.order.length === 0;
  const isPlain = sets.length === 1 && setNumber === undefined && keys.every((_, i) => sets[0]?.includes(i) === true);
  const expressions = [...keys.map(({ expression }) => expression), value];
  if (!isCount || !isPlain || call.filter !== undefined || !expressions.every(isPure)) return undefined;
  if (!planner.cardinality.isReliable(input) || planner.cardinality.rowsOf(input) < MANY_ROWS) return undefined;
  const inner = expressions.map((expression) => ({
    variable: hiddenVariable(planner, expression.dataType, expression.typmod),
    expression,
  }));
  const columns = inner.map(({ variable }) => variableOf(variable));
  return {
    ...node,
    input: { ...node, keys: inner, sets: [[...inner.keys()]], aggregates: [] },
    keys: keys.map(({ variable }, i) => ({ variable, expression: columns[i] as Expression })), // one for each key
    aggregates: [{ ...call, args: columns.slice(-1), isDistinct: false }],
  };
}

/** `array_agg(random() ORDER BY random())` sorts by its argument. `prepareInput` evaluates a shared object once. */
function withSharedKeys(call: AggregateCall): AggregateCall {
  const order = call.order.map((key) => {
    if (call.args.includes(key.expression) || !differsPerCall(key.expression)) return key;
    return { ...key, expression: call.args.find((arg) => keyOf(arg) === keyOf(key.expression)) ?? key.expression };
  });
  return { ...call, order };
}

export function planAggregate(planner: Planning, node: Aggregate, required: RequiredProperties): Operator {
  const { needed, frame } = required;
  const aggregates = node.aggregates.filter(({ variable }) => needed.has(variable.id)).map(withSharedKeys);
  const ends = planMinMax(planner, node, aggregates, frame);
  if (ends !== undefined) return ends;
  const groupBy = node.keys.map(({ expression }) => expression);
  const expressions = [
    ...groupBy,
    ...aggregates.flatMap((call) => [
      ...call.args,
      ...call.directArgs,
      ...call.order.map(({ expression }) => expression),
      call.filter,
    ]),
  ];
  const states = hiddenVariable(planner, statesColumn.type, -1);
  const grouping = { keys: groupBy, aggregates, states };
  const read = withColumns(new Set(), expressions);
  const firstGroups = planFirstGroups(planner, node, { ...required, needed: read });
  const counted = firstGroups === undefined ? countOfGroups(planner, node, aggregates) : undefined;
  if (counted !== undefined) return planAggregate(planner, counted, { needed, frame });
  const below =
    firstGroups ??
    planner.plan(node.input, { needed: read, frame, grouping: isTable(node.input) ? grouping : undefined }).operator;
  // A spilled row is grouped again, and WITHIN GROUP reads its key both for sorting and as the argument.
  const sortKeys = aggregates.flatMap(({ order }) => order.map(({ expression }) => expression));
  // Each grouping set reads the arguments and the FILTER.
  const perSet = node.sets.length > 1 ? aggregates.flatMap(({ args, filter }) => args.concat(filter ?? [])) : [];
  const reread = new Set([...groupBy, ...sortKeys, ...perSet]);
  const input = prepareInput(planner, below, expressions, aggregates, frame, reread);
  const keys = node.keys.map(({ expression }) => input.compile(expression));
  const isPlain = node.keys.length === 0;
  const groups = Math.min(planner.cardinality.rowsOf(node), input.operator.info.rows);
  const info = planner.describe(
    isPlain ? "Aggregate" : "HashAggregate",
    [input.operator],
    groups,
    input.operator.info.rows * 0.02,
    isPlain ? [] : [["Group Key", groupBy]],
  );
  const spec: AggregateSpec = {
    input: input.operator,
    keys,
    keyTypes: node.keys.map(({ expression }) => expression.dataType),
    sets: node.sets,
    aggregates: aggregates.map((call) => ({
      call,
      args: call.args.map(input.compile),
      directArgs: call.directArgs.map(input.compile),
      filter: call.filter && input.compile(call.filter),
      order: call.order.map(input.compileKey),
    })),
    statesAt: input.operator.variables.indexOf(states),
    hasSetNumber: node.setNumber !== undefined,
    variables: variablesOf({ ...node, aggregates }),
    info,
  };
  return typedAggregate(spec, groupBy, planner.layoutOf(input.operator, frame));
}

interface PreparedInput {
  readonly operator: Operator;
  readonly compile: (e: Expression) => Compute;
  readonly compileKey: (key: SortKey) => CompiledSortKey;
}

/**
 * Returns an input over which all these expressions are synchronous: asynchronous ones are precomputed as columns. The
 * arguments of a call are evaluated only for rows that pass its FILTER. `reread`: expressions that the operator may
 * evaluate several times for one row, which are precomputed if they are volatile.
 */
function prepareInput(
  planner: Planning,
  below: Operator,
  expressions: readonly (Expression | undefined)[],
  calls: readonly (Pick<AggregateCall, "args" | "filter"> & { readonly order?: readonly SortKey[] })[],
  frame: Frame | undefined,
  reread: ReadonlySet<Expression> = new Set(),
): PreparedInput {
  const columns = new Map<Expression, Variable>();
  const plain = (e: Expression): Expression => {
    const column = columns.get(e);
    return column === undefined ? e : variableOf(column);
  };
  const filters = new Map(
    calls.flatMap(({ args, order = [], filter }) =>
      [...args, ...order.map(({ expression }) => expression)].map((e) => [e, filter] as const),
    ),
  );
  const guarded = (e: Expression): Expression => {
    const filter = filters.get(e);
    if (filter === undefined) return e;
    const { dataType, typmod } = e;
    const branches = [{ when: plain(filter), result: e }];
    return { type: "case", branches, otherwise: constantOf(null, dataType), dataType, typmod };
  };
  const needsColumn = (e: Expression): boolean => isAsync(e) || (reread.has(e) && isVolatile(e));
  // The guard of a precomputed argument and the operator both read its FILTER.
  const guards = new Set([...filters].flatMap(([e, filter]) => (filter !== undefined && needsColumn(e) ? filter : [])));
  let operator = below;
  for (const stage of [calls.map(({ filter }) => filter), expressions]) {
    const precomputed = [...new Set(stage)].flatMap((e) =>
      e !== undefined && !columns.has(e) && (needsColumn(e) || (guards.has(e) && isVolatile(e))) ? [e] : [],
    );
    if (precomputed.length === 0) continue;
    const layout = planner.layoutOf(operator, frame);
    const computes: AsyncCompute[] = [
      ...operator.variables.map((variable) => compile(variableOf(variable), layout)),
      ...precomputed.map((e) => compileAsync(guarded(e), layout)),
    ];
    for (const e of precomputed) columns.set(e, hiddenVariable(planner, e.dataType, e.typmod));
    operator = projectAsync(operator, [...below.variables, ...columns.values()], computes, below.info);
  }
  const layout = planner.layoutOf(operator, frame);
  const compileOne = (e: Expression): Compute => compile(plain(e), layout);
  const compileKey: PreparedInput["compileKey"] = (key) => ({
    ...key,
    compute: compileOne(key.expression),
    type: sortTypeOf(key),
  });
  return { operator, compile: compileOne, compileKey };
}

export function planWindow(
  planner: Planning,
  node: QueryNode & { readonly type: "window" },
  { needed, frame }: RequiredProperties,
): Operator {
  const offsets = [node.frame.start, node.frame.end].flatMap((bound) =>
    bound.type === "offset" ? [bound.offset] : [],
  );
  const expressions = [
    ...node.partition,
    ...node.order.map(({ expression }) => expression),
    ...node.calls.flatMap(({ args, filter: condition }) => [...args, condition]),
  ];
  const all = [...expressions, ...offsets];
  const below = planner.plan(node.input, { needed: withColumns(needed, all), frame }).operator;
  const input = prepareInput(planner, below, all, node.calls, frame);
  const bound = (at: FrameBound): CompiledBound =>
    at.type === "offset"
      ? { ...at, offset: input.compile(at.offset) }
      : { type: at.type, isFollowing: false, offset: undefined };
  return window({
    input: input.operator,
    partition: node.partition.map(input.compile),
    partitionTypes: node.partition.map(({ dataType }) => dataType),
    order: node.order.map(input.compileKey),
    frame: node.frame,
    start: bound(node.frame.start),
    end: bound(node.frame.end),
    calls: node.calls.map((call) => ({
      call,
      args: call.args.map(input.compile),
      filter: call.filter && input.compile(call.filter),
    })),
    variables: [...input.operator.variables, ...node.calls.map(({ variable }) => variable)],
    info: planner.describe("WindowAgg", [input.operator], input.operator.info.rows, input.operator.info.rows * 0.05),
  });
}
