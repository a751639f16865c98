/** Chooses the join algorithm, and the order of the inputs. */

import type { Table } from "../../catalog/relation.ts";
import { storagePrefix } from "../../storage/row-keys.ts";
import { hasLocaleOrder } from "../../values/collation.ts";
import type { Expression, QueryNode, SortKey, Variable } from "../bound/bound-tree.ts";
import { equalityKeys, operationOf } from "../bound/cross-type.ts";
import {
  conjunction,
  conjunctsOf,
  differsPerRun,
  hasSideEffects,
  hasVolatile,
  isVolatile,
  mapChildren,
  readsAny,
  some,
  variableOf,
  variablesIn,
} from "../bound/expression.ts";
import { hasLocks, idsOf, inputsOf, someExpression, variablesOf } from "../bound/query-node.ts";
import { typedHashJoin } from "../loops/typed-join.ts";
import { adaptiveJoin } from "../run/adaptive-join.ts";
import { compile, compileAsync, isAsync } from "../run/compile-expression.ts";
import { hashJoin } from "../run/hash-join.ts";
import { nestedLoop } from "../run/join.ts";
import { mergeJoin } from "../run/merge-join.ts";
import { type Operator, positionsOf } from "../run/operator.ts";
import { Frame } from "../run/row-layout.ts";
import { project } from "../run/row-operators.ts";
import { fillerOf } from "../run/subquery.ts";
import {
  hashJoinCost,
  LOOKUP_COST,
  outputCost,
  PAIR_COST,
  RANGE_EXTRA_COST,
  ROW_COST,
  scanCost,
} from "./join-costs.ts";
import { entriesOf } from "./key-spans.ts";
import { hiddenVariable, isOrderOf, type Planned, type Planning, type RequiredProperties } from "./planning.ts";
import { pushDown } from "./push-down.ts";
import { startCost } from "./scan-plans.ts";
import { isVirtual, looksUpBy } from "./virtual-plans.ts";

/** Over large scans a hash join on typed batches is much faster than a merge join, unless it has to spill. */
const TYPED_JOIN_ROWS_MIN = 10_000;
const TYPED_JOIN_ROWS_MAX = 1_000_000;
/** Fewer lookups take no longer than starting a large scan. */
const MANY_RANGES = 500;
const TRIED_LEVELS_MAX = 2;

type Join = QueryNode & { readonly type: "join" };

/** An equi-join predicate `left = right`, where each operand reads only its own side. */
export interface Pair {
  readonly left: Expression;
  readonly right: Expression;
  readonly condition: Expression;
  /** The right operand as written in the predicate, which may compare two different types. */
  readonly original: Expression;
}

const titles = { inner: "", left: " Left", right: " Right", full: " Full", semi: " Semi", anti: " Anti" } as const;

const mirroredKinds: Partial<Record<Join["kind"], Join["kind"]>> = { inner: "inner", left: "right", right: "left" };
/** Inputs of a similar size keep their sides, and so the order of the left one. */
const SWAP_RATIO = 2;

const loopTitle = (kind: Join["kind"]): string => `Nested Loop${titles[kind]}${kind === "inner" ? "" : " Join"}`;

export function planJoin(planner: Planning, node: Join, required: RequiredProperties): Planned {
  const { kind, condition } = node;
  const conditions = conjunctsOf(condition);
  const needed = new Set(required.needed);
  for (const e of conditions) variablesIn(e, needed);
  const leftIds = idsOf(variablesOf(node.left));
  const keepsOrder = kind === "inner" || kind === "left" || kind === "semi" || kind === "anti";
  const isLeftOrder =
    required.order?.every(({ expression }) => [...variablesIn(expression)].every((id) => leftIds.has(id))) === true;
  // a lateral right side reads columns of the left one, too
  if (node.isLateral) for (const id of leftIds) needed.add(id);
  const mayStopEarly = keepsOrder && (required.order === undefined || isLeftOrder);
  const rowGoal =
    mayStopEarly && required.rowGoal !== undefined ? required.rowGoal / matchSelectivity(planner, node) : undefined;
  const left = planner.plan(node.left, {
    needed,
    frame: required.frame,
    order: keepsOrder && isLeftOrder ? required.order : undefined,
    rowGoal,
    goalFactor: required.goalFactor,
  });
  const isOrdered = keepsOrder && isLeftOrder && left.isOrdered;
  if (node.isLateral)
    return { operator: lateral(planner, node, left.operator, node.right, condition, needed, required), isOrdered };

  const rightIds = idsOf(variablesOf(node.right));
  if (keepsOrder && isVirtual(node.right)) {
    const isMovable = (e: Expression): boolean => !isAsync(e) && !isVolatile(e) && readsAny(e, rightIds);
    const inside = pushDown(node.right, conditions.filter(isMovable));
    const rest = conjunction(conditions.filter((e) => !isMovable(e)));
    if (looksUpBy(inside, leftIds))
      return { operator: lateral(planner, node, left.operator, inside, rest, needed, required), isOrdered };
  }
  const pairs = conditions.flatMap((e) => pairOf(e, leftIds, rightIds) ?? []);
  if (keepsOrder && conditions.length > 0 && supportsLookup(node.right)) {
    const lookupGoal = isOrdered || required.order === undefined ? rowGoal : undefined;
    // with non-equality predicates, a hash join may compare many more pairs than an index finds
    const hashed = (lefts: Operator, rights: Operator): Operator =>
      joined(planner, node, lefts, rights, pairs, undefined, required, isOrdered ? "ordered-hash" : "hash");
    const lookupRequired = { needed, frame: required.frame, rowGoal: lookupGoal };
    // barrier/no-adaptive-joins
    const fallback = pairs.length === conditions.length && !planner.hasBarrier ? hashed : undefined;
    const lookups = planLookupJoin(planner, node, left.operator, conditions, lookupRequired, fallback);
    if (lookups !== undefined) return { operator: lookups, isOrdered };
  }
  const right = planner.plan(node.right, { needed, frame: required.frame }).operator;
  if (kind === "semi" && pairs.length === conditions.length && isTable(node.left)) {
    const swapped = planReversedSemiJoin(planner, node, right, pairs, needed, required);
    if (swapped !== undefined) return { operator: swapped, isOrdered: false };
  }
  const paired = new Set(pairs.map((pair) => pair.condition));
  const rest = conjunction(conditions.filter((e) => !paired.has(e)));
  const isLarge = (left.operator.typed?.scannedRows ?? 0) + (right.typed?.scannedRows ?? 0) >= TYPED_JOIN_ROWS_MIN;
  const prefersHash =
    isLarge && rowGoal === undefined && right.info.rows <= TYPED_JOIN_ROWS_MAX && planner.cardinality.isReliable(node);
  // The two sides may have different collations.
  const canMerge =
    pairs.length > 0 && !pairs.some((it) => hasLocaleOrder(it.left.dataType) || hasLocaleOrder(it.right.dataType));
  const hasHiddenRows = node.hasHiddenRows === true; // barrier/hidden-rows-probe
  if (keepsOrder && canMerge && !hasHiddenRows && !prefersHash && isTable(node.left) && isTable(node.right)) {
    const order = orderOf(pairs, "left");
    const hasRequiredOrder = isOrderOf(order, required.order);
    const lefts = inOrder(planner, node.left, left.operator, { needed, frame: required.frame, order });
    const rights = inOrder(planner, node.right, right, {
      needed,
      frame: required.frame,
      order: orderOf(pairs, "right"),
    });
    if (lefts !== undefined && rights !== undefined && (hasRequiredOrder || !isOrdered))
      return {
        operator: joined(planner, node, lefts, rights, pairs, rest, required, "merge"),
        isOrdered: hasRequiredOrder,
      };
  }
  // The hash table is built on the right input, so that should be the smaller one.
  const isSmaller = pairs.length > 0 && !isOrdered && SWAP_RATIO * left.operator.info.rows < right.info.rows;
  // barrier/ordered-joins: a right join has no order to keep.
  const isBetter = planner.hasBarrierView && kind !== "inner" ? kind === "right" : isSmaller;
  const isMirrored = hasHiddenRows ? pairs.length > 0 : isBetter && !hasVolatile(node.left) && !hasLocks(node.left);
  const mirrored = isMirrored ? mirroredKinds[kind] : undefined;
  if (mirrored !== undefined) {
    const swapped = pairs.map((pair) => ({ ...pair, left: pair.right, right: pair.left }));
    const mirror = { ...node, kind: mirrored, left: node.right, right: node.left };
    const operator = joined(planner, mirror, right, left.operator, swapped, rest, required, "hash");
    return { operator, isOrdered: false };
  }
  const method = isOrdered ? "ordered-hash" : "hash";
  return { operator: joined(planner, node, left.operator, right, pairs, rest, required, method), isOrdered };
}

/** The fraction of left rows that the join returns, estimated from the predicates on the right side. */
function matchSelectivity(planner: Planning, { kind, right }: Join): number {
  const passing = (node: QueryNode): number =>
    node.type === "filter" ? planner.selectivityOf(node.condition) : node.type === "project" ? passing(node.input) : 1;
  return kind === "left" ? 1 : kind === "anti" ? 0.5 : passing(right);
}

const orderOf = (pairs: readonly Pair[], side: "left" | "right"): readonly SortKey[] =>
  pairs.map((pair) => ({ expression: pair[side], isDescending: false, nullsFirst: false }));

/** Plans a table scan in the required order, if that costs no more than the unordered scan `other`. */
function inOrder(
  planner: Planning,
  table: QueryNode,
  other: Operator,
  required: RequiredProperties,
): Operator | undefined {
  const { operator, isOrdered } = planner.plan(table, required);
  return isOrdered && operator.info.cost <= other.info.cost ? operator : undefined;
}

/** Comparing join methods replans a table with its subqueries, so the time would multiply with each nesting level. */
const isTable = (node: QueryNode): boolean => isScanned(node) && !isDeeper(node, TRIED_LEVELS_MAX);

const isScanned = (node: QueryNode): boolean =>
  node.type === "scan" || ((node.type === "filter" || node.type === "project") && isScanned(node.input));

/**
 * Whether the node is a single table, possibly grouped, so that a join predicate can use its indexes. It would run once
 * per left row, so it must return the same rows each time.
 */
export function supportsLookup(node: QueryNode): boolean {
  const isOverTable = (at: QueryNode): boolean =>
    at.type === "scan" || (passesConditions.has(at.type) && inputsOf(at).every(isOverTable));
  return isOverTable(node) && !isDeeper(node, TRIED_LEVELS_MAX) && !(hasVolatile(node) && differsPerRun(node));
}

const passesConditions: ReadonlySet<QueryNode["type"]> = new Set(["filter", "project", "aggregate"]);

/** Whether subqueries are nested more than `levels` deep. */
function isDeeper(node: QueryNode, levels: number): boolean {
  const isDeep = (e: Expression): boolean => e.type === "subquery" && (levels === 0 || isDeeper(e.query, levels - 1));
  return someExpression(node, (e) => some(e, isDeep));
}

/** A volatile condition is not a pair, because a join may evaluate the key of a row more than once. */
export function pairOf(condition: Expression, left: ReadonlySet<number>, right: ReadonlySet<number>): Pair | undefined {
  if (condition.type !== "call" || operationOf(condition.call) !== "=" || condition.args.length !== 2) return undefined;
  if (isAsync(condition) || isVolatile(condition)) return undefined;
  const [a, b] = condition.args as readonly [Expression, Expression];
  const [onLeft, onRight] = readsAny(a, right) ? [b, a] : [a, b];
  if (readsAny(onLeft, right) || !readsAny(onRight, right) || readsAny(onRight, left) || !readsAny(onLeft, left))
    return undefined;
  const keys = equalityKeys(onLeft, onRight, condition.call.collated?.type);
  return keys && { ...keys, condition, original: onRight };
}

const variablesOfJoin = (kind: Join["kind"], left: Operator, right: Operator): readonly Variable[] =>
  kind === "semi" || kind === "anti" ? left.variables : [...left.variables, ...right.variables];

/** Starts from the rows of the planned left input, which a LIMIT may have reduced. */
function joinedRows({ cardinality }: Planning, node: Join, left: Operator): number {
  return (cardinality.rowsOf(node) * left.info.rows) / Math.max(1, Math.round(cardinality.rowsOf(node.left)));
}

function joined(
  planner: Planning,
  node: Join,
  left: Operator,
  right: Operator,
  pairs: readonly Pair[],
  rest: Expression | undefined,
  { needed, frame, rowGoal, order }: RequiredProperties,
  method: "merge" | "hash" | "ordered-hash",
): Operator {
  const all = planner.layoutOf({ variables: [...left.variables, ...right.variables] }, frame);
  const condition = rest && compileAsync(rest, all);
  const product = left.info.rows * right.info.rows;
  const { kind } = node;
  const rows = joinedRows(planner, node, left);
  const filterLine = rest === undefined ? [] : [["Join Filter", [rest]] as const];
  const base = { kind, left, right, variables: variablesOfJoin(kind, left, right), condition };
  if (pairs.length === 0) {
    const info = planner.describe(loopTitle(kind), [left, right], rows, product * PAIR_COST, filterLine);
    return nestedLoop({ ...base, info }, undefined);
  }
  const leftLayout = planner.layoutOf(left, frame);
  const rightLayout = planner.layoutOf(right, frame);
  const name = method === "merge" ? "Merge" : "Hash";
  const details = [[`${name} Cond`, pairs.map((pair) => pair.condition)] as const, ...filterLine];
  const cost = (left.info.rows + right.info.rows) * 0.001;
  const info = planner.describe(`${name}${titles[kind]} Join`, [left, right], rows, cost, details);
  const keys = {
    left: pairs.map((pair) => compile(pair.left, leftLayout)),
    right: pairs.map((pair) => compile(pair.right, rightLayout)),
    types: pairs.map((pair) => pair.left.dataType),
  };
  if (method === "merge") return mergeJoin({ ...base, info }, keys);
  // barrier/ordered-joins
  const isOrderNeeded = method === "ordered-hash" || (planner.hasBarrierView && kind !== "right" && kind !== "full");
  // barrier/hidden-rows-probe
  if (node.hasHiddenRows === true) return hashJoin({ ...base, info }, { ...keys, isOrderNeeded });
  const mayStopEarly = rowGoal !== undefined && (order === undefined || isOrderNeeded);
  return typedHashJoin({
    join: { ...base, info },
    overRows: (join) => hashJoin(join, { ...keys, isOrderNeeded }),
    keys: pairs,
    condition: rest,
    needed,
    layoutOf: (variables) => all.over(positionsOf(variables)),
    // barrier/hidden-rows-probe: reading ahead may build the hash table on the left input.
    mayReadAhead: () => !mayStopEarly && node.isGuard !== true && !planner.hasBarrierView && hasNoEffects(node.left),
  });
}

/** Whether it is unobservable when and how far the node's rows are computed. */
export const hasNoEffects = (node: QueryNode): boolean =>
  !hasVolatile(node) && !differsPerRun(node) && !hasLocks(node) && !someExpression(node, hasSideEffects);

/** A nested loop that re-executes the right side for each left row. */
function lateral(
  planner: Planning,
  node: Join,
  left: Operator,
  right: QueryNode,
  condition: Expression | undefined,
  needed: ReadonlySet<number>,
  { frame, rowGoal }: RequiredProperties,
): Operator {
  const layout = planner.layoutOf(left, frame);
  const inside = new Frame(layout);
  const inner = planner.plan(right, { needed, frame: inside }).operator;
  const fill = fillerOf(inside, layout, compile);
  const all = planner.layoutOf({ variables: [...left.variables, ...inner.variables] }, frame);
  const { kind } = node;
  const rows = node.isLateral ? left.info.rows * inner.info.rows : joinedRows(planner, node, left);
  const variables = variablesOfJoin(kind, left, inner);
  const details = condition === undefined ? [] : [["Join Filter", [condition]] as const];
  const info = planner.describe(loopTitle(kind), [left, inner], rows, left.info.rows * inner.info.cost, details);
  const test = condition && compileAsync(condition, all);
  const spec = { kind, left, right: inner, variables, condition: test, info };
  return nestedLoop(spec, { frame: inside, fill, mayStopEarly: rowGoal !== undefined });
}

/** Plans x IN (SELECT y …) as one index lookup per distinct y. Undefined if a full scan is faster. */
function planReversedSemiJoin(
  planner: Planning,
  node: Join,
  inner: Operator,
  pairs: readonly Pair[],
  needed: ReadonlySet<number>,
  required: RequiredProperties,
): Operator | undefined {
  // Distinct local times can be the same instant, whose rows would then be returned twice.
  if (pairs.some(({ right, original }) => right !== original && right.dataType.name === "timestamptz"))
    return undefined;
  const variables = pairs.map(({ original }) => hiddenVariable(planner, original.dataType, original.typmod));
  const values = variables.map((variable) => variableOf(variable));
  const conditions = pairs.map(({ condition, original }, i) =>
    mapChildren(condition, (arg) => (arg === original ? (values[i] as Expression) : arg)),
  );
  const layout = planner.layoutOf(inner, required.frame);
  const computes = pairs.map(({ original }) => compile(original, layout));
  const left = planner.unique(project(inner, variables, computes, inner.info), values, required.frame);
  const ids = new Set([...needed, ...variables.map(({ id }) => id)]);
  const swapped: Join = { ...node, kind: "inner", left: node.right, right: node.left };
  return planLookupJoin(planner, swapped, left, conditions, { needed: ids, frame: required.frame });
}

/**
 * Plans a lookup join, for few left rows and an index on the right. Returns undefined if reading the right side once is
 * cheaper. `hashed` takes over if that only becomes apparent at run time.
 */
function planLookupJoin(
  planner: Planning,
  node: Join,
  left: Operator,
  conditions: readonly Expression[],
  required: RequiredProperties,
  hashed?: (left: Operator, right: Operator) => Operator,
): Operator | undefined {
  const { needed, rowGoal = Number.POSITIVE_INFINITY } = required;
  const right = idsOf(variablesOf(node.right));
  // a predicate on the left row alone applies to the whole row, not to its matches
  const movable = conditions.filter((e) => !isAsync(e) && !isVolatile(e) && readsAny(e, right));
  const moved = new Set(movable);
  const rest = conjunction(conditions.filter((e) => !moved.has(e)));
  const layout = planner.layoutOf(left, required.frame);
  const inside = pushDown(node.right, movable);
  const trial = planner.plan(inside, { needed, frame: new Frame(layout) }).operator;
  const fullScan = planner.plan(node.right, { needed, frame: required.frame }).operator;
  const lefts = Math.min(rowGoal, left.info.rows);
  // Inside a subquery, the join runs many times, and its estimates depend on the outer row.
  const isReliable = (required.frame?.reads.length ?? 0) === 0 && planner.cardinality.isReliable(node);
  const sizes = [lefts, fullScan.info.rows];
  const readCost = readCostOf(fullScan, isReliable);
  const hashCost = readCost + hashJoinCost(Math.min(...sizes), Math.max(...sizes), isReliable);
  const isEquiJoin = conditions.some((e) => e.type === "call" && operationOf(e.call) === "=");
  // lookups are batched for many left rows
  const extraCost = isReliable && trial.keyed === undefined && lefts >= MANY_RANGES ? RANGE_EXTRA_COST : 0;
  const cost = trial.info.cost - startCost + LOOKUP_COST + extraCost;
  // without a usable index the right side is read once, even if one left row is expected: that is only an estimate
  if (trial.keyed === undefined && trial.info.cost >= fullScan.info.cost) return undefined;
  if (lefts * cost >= (isEquiJoin ? hashCost : readCost + lefts * fullScan.info.rows * PAIR_COST)) return undefined;
  if (hashed === undefined || trial.keyed !== undefined)
    return lateral(planner, node, left, inside, rest, needed, required);
  return adaptiveJoin(left, entriesOf(storagePrefix(tableBelow(node.right).rows.storage)), (first, others) => {
    const [lookups, once] = [lateral(planner, node, first, inside, rest, needed, required), hashed(others, fullScan)];
    const common = lookups.variables.filter(({ id }) => once.variables.some((other) => other.id === id));
    return [planner.ordered(lookups, common), planner.ordered(once, common)];
  });
}

/** The cost of reading a planned table once, in the units of `join-costs.ts`. It may have operators above its scan. */
function readCostOf({ info, typed }: Operator, isReliable: boolean): number {
  const [input] = info.inputs;
  if (info.isSequential === true) return scanCost(info.cost / ROW_COST, isReliable);
  if (!isReliable || typed === undefined || input === undefined) return info.cost;
  return readCostOf(input, isReliable) + outputCost(input.info.rows, isReliable);
}

/** The table of a node that satisfies `supportsLookup`. */
const tableBelow = (node: QueryNode): Table =>
  node.type === "scan" ? node.table : tableBelow(inputsOf(node)[0] as QueryNode); // it has one input
