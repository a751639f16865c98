/**
 * Orders joins. FROM a, b, c allows any order; the cheapest has the smallest intermediate results.
 * Source  Selinger et al. 1979, section 5: the best plan for a set of tables is built from the best plans for its
 *         subsets.
 * Leaves  which orders are valid to `join-graph.ts`.
 *
 * One table is added at a time. Up to `exhaustiveMax` steps the search is exhaustive. Beyond that it is greedy: the
 * next step is the one that yields the fewest rows.
 *
 * An added table is either scanned once, or looked up in an index for each row so far. So in `FROM posts JOIN users …
 * WHERE email = $1`, users comes first. With `ORDER BY posts.created_at LIMIT 20`, posts does, because the join stops
 * after about twenty posts.
 */

import type { Table } from "../../catalog/relation.ts";
import { isOrderedIndex } from "../../catalog/relation.ts";
import type { Computed, Expression, QueryNode, Variable } from "../bound/bound-tree.ts";
import { operationOf } from "../bound/cross-type.ts";
import { conjunction, conjunctsOf, mapSubqueries, mayFail, readsAny, variablesIn } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import { idsOf, inputsOf, mapExpressions, mapInputs, variablesOf } from "../bound/query-node.ts";
import { isLeakproof } from "./barriers.ts";
import { rowGoalOf } from "./cardinality.ts";
import { forAccessPaths, isKeyColumn, selectivityOf, tableRows, variableIn } from "./estimate.ts";
import { hashJoinCost, LOOKUP_COST, outputCost, PAIR_COST, ROW_COST, SUBQUERY_COST, scanCost } from "./join-costs.ts";
import { type JoinGraph, type JoinStep, joinGraphOf } from "./join-graph.ts";
import { supportsLookup } from "./join-plans.ts";
import { restrictionOf } from "./or-factors.ts";
import type { Planning } from "./planning.ts";
import { pushDown } from "./push-down.ts";
import { isVirtual } from "./virtual-plans.ts";
import { distanceOperands } from "./vector-plans.ts";

const exhaustiveMax = 8;
const PRODUCT_ROWS_MIN = 100;
/** A restriction that an OR implies is applied twice, so it has to remove a part of the rows. */
const RESTRICTION_SELECTIVITY_MAX = 0.9;

interface Predicate {
  readonly condition: Expression;
  /** The steps whose variables it reads. */
  readonly reads: readonly number[];
}

interface Step {
  readonly step: JoinStep;
  /** join-graph/after-its-inputs */
  readonly after: readonly number[];
  /** The predicates that may join it. */
  readonly predicates: readonly Predicate[];
  readonly ids: ReadonlySet<number>;
  readonly rows: number;
  /** The cost of reading the relation alone. */
  readonly cost: number;
  /** By the positions of the predicates that apply. */
  readonly joins: Map<string, JoinEstimate>;
}

interface JoinEstimate {
  /** Result rows for each row so far. */
  readonly factor: number;
  /** The cost of finding the matches of one row in an index. Infinite without one. */
  readonly lookupCost: number;
  readonly hasEquality: boolean;
}

interface RowGoal {
  readonly count: number;
  /** The key by which they are sorted first. "other": an order that no index can provide. */
  readonly key: Variable | "other" | undefined;
}

/** The best order for a set of steps, with its row count and cost. */
interface JoinOrder {
  readonly order: readonly number[];
  readonly rows: number;
  readonly cost: number;
}

export function orderJoins(node: QueryNode, planning: Planning, goal?: RowGoal): QueryNode {
  const inside = (e: Expression): Expression => mapSubqueries(e, (query) => orderJoins(query, planning));
  const graph = joinGraphOf(node);
  if (graph === undefined) {
    return mapExpressions(
      mapInputs(node, (input) => orderJoins(input, planning, goalFor(input, node, goal))),
      inside,
    );
  }
  const isSingle = graph.steps.filter(({ kind }) => kind === "inner").length === 1;
  const steps = graph.steps.map((step): JoinStep => {
    if (step.kind === "inner") return { ...step, node: orderJoins(step.node, planning, isSingle ? goal : undefined) };
    if (step.kind === "filter") return { ...step, condition: inside(step.condition) };
    return { ...step, node: orderJoins(step.node, planning), condition: step.condition && inside(step.condition) };
  });
  const restricted = withRestrictions({ steps, conditions: graph.conditions.map(inside) }, planning);
  return new JoinSearch(restricted, planning, planning.cardinality.isReliable(node)).tree(goal);
}

/** Returns undefined if probably all input rows are consumed. */
function goalFor(input: QueryNode, node: QueryNode, goal: RowGoal | undefined): RowGoal | undefined {
  if (node.type === "limit") {
    const count = rowGoalOf(node);
    return count === undefined ? undefined : { count, key: undefined };
  }
  if (goal === undefined) return undefined;
  const { count, key } = goal;
  const by = (e: Expression | undefined): RowGoal => {
    // A vector index on the column of a distance provides its order.
    const column = (e && distanceOperands(e)?.find(({ type }) => type === "variable")) ?? e;
    return { count, key: column?.type === "variable" ? column.variable : "other" };
  };
  const source = (computed: readonly Computed[], { id }: Variable): RowGoal =>
    by(computed.find(({ variable }) => variable.id === id)?.expression);
  if (node.type === "sort") return key === undefined ? by(node.keys[0]?.expression) : undefined;
  if (node.type === "project") return typeof key === "object" ? source(node.outputs, key) : goal;
  if (node.type === "aggregate") return typeof key === "object" ? source(node.keys, key) : undefined;
  if (node.type === "join") return input === node.left ? goal : undefined;
  const isPassed = node.type === "filter" || node.type === "distinct" || node.type === "lock" || node.type === "with";
  return isPassed && input === node.input ? goal : undefined;
}

/** Filters each table by what the ORs over several tables imply for it. */
function withRestrictions({ steps, conditions: original }: JoinGraph, planning: Planning): JoinGraph {
  const conditions = original.map((condition) => {
    if (condition.type !== "or" || condition.selectivity !== undefined) return condition;
    let selectivity = planning.selectivityOf(condition);
    for (const [i, step] of steps.entries()) {
      const restriction = step.kind === "inner" ? restrictionOf(condition, idsOf(variablesOf(step.node))) : undefined;
      const share = restriction === undefined ? 1 : planning.selectivityOf(restriction);
      if (step.kind !== "inner" || restriction === undefined || share > RESTRICTION_SELECTIVITY_MAX) continue;
      if (!supportsLookup(step.node)) continue; // anything else is in its final order
      steps[i] = { ...step, node: pushDown(step.node, [restriction]) };
      selectivity /= share;
    }
    return { ...condition, selectivity: Math.min(1, selectivity) };
  });
  return { steps, conditions };
}

class JoinSearch {
  readonly #planning: Planning;
  readonly #isReliable: boolean;
  readonly #steps: readonly Step[];
  readonly #predicates: readonly Predicate[];
  /** The positions of the steps that hide rows. */
  readonly #guards: readonly number[];

  constructor({ steps, conditions }: JoinGraph, planning: Planning, isReliable: boolean) {
    this.#planning = planning;
    this.#isReliable = isReliable;
    const ids = steps.map((step) => idsOf(step.kind === "filter" ? [] : variablesOf(step.node)));
    const owners = new Map(ids.flatMap((own, i) => [...own].map((id) => [id, i] as const)));
    const predicateOf = (condition: Expression): Predicate => ({
      condition,
      reads: [...new Set([...variablesIn(condition)].flatMap((id) => owners.get(id) ?? []))],
    });
    this.#predicates = conditions.map(predicateOf);
    this.#guards = steps.flatMap(({ isGuard }, i) => (isGuard === true ? i : []));
    spend(steps.length * conditions.length);
    this.#steps = steps.map((step, i): Step => {
      const own = step.kind === "inner" ? [] : conjunctsOf(step.condition).map(predicateOf);
      return {
        step,
        after: own.flatMap(({ reads }) => reads.filter((other) => other !== i)),
        predicates: step.kind === "inner" ? this.#predicates.filter(({ reads }) => reads.includes(i)) : own,
        ids: ids[i] ?? new Set(),
        rows: step.kind === "filter" ? 1 : planning.cardinality.rowsOf(step.node),
        cost: step.kind === "filter" ? 0 : this.#readCost(step.node),
        joins: new Map(),
      };
    });
  }

  tree(goal: RowGoal | undefined): QueryNode {
    const done = new Set<number>();
    let remaining = this.#predicates;
    let tree: QueryNode | undefined;
    for (const number of this.#bestOrder(goal)) {
      const { step } = this.#steps[number] as Step; // an order has only valid positions
      done.add(number);
      if (tree === undefined) {
        tree = (step as JoinStep & { readonly kind: "inner" }).node; // only such a step starts an order
        continue;
      }
      const has = (i: number): boolean => done.has(i);
      const hasHiddenRows = this.#dueGuard(has) !== undefined;
      const { ready = [], later = [] } = Object.groupBy(remaining, ({ reads, condition }) =>
        reads.every(has) && (!hasHiddenRows || isLeakproof(condition)) ? "ready" : "later",
      );
      remaining = later;
      const conditions = ready.map(({ condition }) => condition);
      const condition = conjunction([...conditions.filter((e) => !mayFail(e)), ...conditions.filter(mayFail)]);
      const { isGuard = false } = step;
      if (step.kind === "filter") tree = { type: "filter", input: tree, condition: step.condition, isGuard };
      else {
        const on = step.kind === "inner" ? condition : step.condition;
        tree = {
          type: "join",
          kind: step.kind,
          left: tree,
          right: step.node,
          condition: on,
          isLateral: false,
          isGuard,
          hasHiddenRows: hasHiddenRows && step.kind === "inner",
        };
      }
      if (step.kind !== "inner" && condition !== undefined) tree = { type: "filter", input: tree, condition };
    }
    return tree as QueryNode; // there are two steps at least
  }

  /** The step that has to come next, if any (barrier/guards-first). */
  #dueGuard(has: (step: number) => boolean): number | undefined {
    return this.#guards.find((i) => !has(i) && this.#steps[i]?.after.every(has) === true);
  }

  #bestOrder(goal: RowGoal | undefined): readonly number[] {
    const steps = this.#steps;
    // Left joins keep all rows, so their order among each other hardly matters.
    if (steps.slice(1).every(({ step }) => step.kind === "left")) return [...steps.keys()];
    const search = (starts: readonly JoinOrder[]): JoinOrder =>
      steps.length <= exhaustiveMax ? this.#exhaustive(starts) : this.#greedy(starts);
    const starts = steps.flatMap(({ step, rows, cost }, i) =>
      step.kind === "inner" ? { order: [i], rows, cost } : [],
    );
    const full = search(starts);
    if (goal === undefined || goal.key === "other" || goal.count >= full.rows) return full.order;
    const { key } = goal;
    const fraction = goal.count / full.rows;
    const isInOrder = ({ order: [first = 0] }: JoinOrder): boolean =>
      key === undefined || (steps[first]?.ids.has(key.id) === true && isKeyColumn(key, this.#planning));
    const early = starts.filter(isInOrder).map(({ order, rows, cost }) => ({
      order,
      rows: Math.max(1, rows * fraction),
      cost: Math.max(cost / ROW_COST, rows) * fraction * LOOKUP_COST,
    }));
    const fastStart = early.length === 0 ? full : search(early);
    return (fastStart.cost < full.cost + (key === undefined ? 0 : full.rows * ROW_COST) ? fastStart : full).order;
  }

  /** `starts`: the steps that may come first. Not empty. */
  #exhaustive(starts: readonly JoinOrder[]): JoinOrder {
    const count = this.#steps.length;
    const best = new Map<number, JoinOrder>(starts.map((start) => [1 << (start.order[0] ?? 0), start]));
    const all = (1 << count) - 1;
    for (let set = 1; set < all; set++) {
      const from = best.get(set);
      if (from === undefined) continue;
      const has = (i: number): boolean => (set & (1 << i)) !== 0;
      for (let i = 0; i < count; i++) {
        const next = has(i) ? undefined : this.#joined(from, has, i);
        const known = best.get(set | (1 << i));
        if (next !== undefined && (known === undefined || next.cost < known.cost)) best.set(set | (1 << i), next);
      }
    }
    return best.get(all) as JoinOrder; // every start reaches the full set, in the order of the query
  }

  #greedy(starts: readonly JoinOrder[]): JoinOrder {
    const fewer = (a: JoinOrder, b: JoinOrder): JoinOrder => (b.rows < a.rows ? b : a);
    let best = starts.reduce(fewer);
    const remaining = new Set(this.#steps.keys());
    const has = (i: number): boolean => !remaining.has(i);
    while (remaining.delete(best.order.at(-1) ?? 0) && remaining.size > 0) {
      const from = best;
      best = [...remaining].flatMap((i) => this.#joined(from, has, i) ?? []).reduce(fewer);
    }
    return best;
  }

  /** Adds one step to `from`, whose steps are those for which `has` holds. Undefined: it cannot come yet. */
  #joined(from: JoinOrder, has: (step: number) => boolean, number: number): JoinOrder | undefined {
    const next = this.#steps[number] as Step; // a valid position
    spend(3 + next.predicates.length + (from.order.length >> 2));
    if (!next.after.every(has)) return undefined;
    if ((this.#dueGuard(has) ?? number) !== number) return undefined;
    const applying = [...next.predicates.keys()].filter((at) =>
      next.predicates[at]?.reads.every((i) => i === number || has(i)),
    );
    const name = applying.join();
    let estimate = next.joins.get(name);
    if (estimate === undefined)
      next.joins.set(
        name,
        (estimate = this.#estimate(
          next,
          applying.flatMap((at) => next.predicates[at]?.condition ?? []),
        )),
      );
    const rows = Math.max(1, from.rows * estimate.factor);
    const order = [...from.order, number];
    if (next.step.kind === "filter") return { order, rows, cost: from.cost + from.rows * SUBQUERY_COST };
    const hasHiddenRows = this.#dueGuard((i) => i === number || has(i)) !== undefined; // barrier/hidden-rows-probe
    const isSwapped = next.step.kind === "inner" && (from.rows < next.rows || hasHiddenRows);
    const [build, probe] = isSwapped ? [from.rows, next.rows] : [next.rows, from.rows];
    const once =
      next.cost + (estimate.hasEquality ? hashJoinCost(build, probe, this.#isReliable) : build * probe * PAIR_COST);
    const cost = from.cost + outputCost(rows, this.#isReliable) + Math.min(once, from.rows * estimate.lookupCost);
    // A Cartesian product with an estimate of one row looks free, but multiplies every later step if that is wrong.
    return { order, rows, cost: applying.length === 0 ? cost + Math.max(PRODUCT_ROWS_MIN, rows) * LOOKUP_COST : cost };
  }

  #estimate({ step, ids }: Step, conditions: readonly Expression[]): JoinEstimate {
    const planning = this.#planning;
    const lookupCost = Number.POSITIVE_INFINITY;
    if (step.kind === "filter")
      return { factor: planning.selectivityOf(step.condition), lookupCost, hasEquality: false };
    const { kind, node } = step;
    const hasEquality = conditions.some((e) => e.type === "call" && operationOf(e.call) === "=");
    const factor = planning.cardinality.joinFactor(kind, node, conjunction(conditions));
    if (hasEquality && isVirtual(node)) return { factor, lookupCost: ROW_COST, hasEquality };
    return {
      factor,
      lookupCost: supportsLookup(node) ? this.#indexCost(node, conditions, ids) : lookupCost,
      hasEquality,
    };
  }

  /** The cost of reading all rows of the node. */
  #readCost(node: QueryNode): number {
    const { cardinality } = this.#planning;
    if (node.type === "project" || node.type === "aggregate") return this.#readCost(node.input);
    const scan = node.type === "filter" ? node.input : node;
    if (scan.type !== "scan") return scanCost(cardinality.rowsOf(node), this.#isReliable);
    const rows = tableRows(scan.table, this.#planning);
    return Math.min(scanCost(rows, this.#isReliable), this.#indexCost(node, [], new Set()));
  }

  /**
   * The cost of the cheapest index scan of a node that `supportsLookup`, with its own filter and the join predicates
   * `between`. `ids`: the variables of the node.
   */
  #indexCost(node: QueryNode, between: readonly Expression[], ids: ReadonlySet<number>): number {
    const tables = forAccessPaths(this.#planning);
    const { table, conditions, columnIds } = scanBelow(node);
    const comparisons = [
      ...between.flatMap((e) => comparisonOf(e, ids)),
      ...conditions.flatMap((e) => comparisonOf(e, columnIds)),
    ];
    let best = Number.POSITIVE_INFINITY;
    for (const { key, storage } of this.#planning.scannableIndexes(table).filter(isOrderedIndex)) {
      spend(1 + comparisons.length);
      const used: Expression[] = [];
      for (const { column } of key) {
        const found = comparisons.filter(
          ({ variable }) => variable.tableOid === table.oid && variable.columnNumber === column,
        );
        const equality = found.find(({ isEquality }) => isEquality);
        used.push(...(equality === undefined ? found : [equality]).map(({ condition }) => condition));
        if (equality === undefined) break;
      }
      const narrowing = conjunction(used);
      if (narrowing === undefined) continue;
      const rows = Math.max(1, tableRows(table, tables) * selectivityOf(narrowing, tables));
      best = Math.min(best, LOOKUP_COST + rows * (storage === table.rows.storage ? ROW_COST : ROW_COST + LOOKUP_COST));
    }
    return best;
  }
}

/** The table of a node that satisfies `supportsLookup`, and the filter on its scan. */
function scanBelow(
  node: QueryNode,
  conditions: readonly Expression[] = [],
): { readonly table: Table; readonly conditions: readonly Expression[]; readonly columnIds: ReadonlySet<number> } {
  if (node.type === "scan") return { table: node.table, conditions, columnIds: idsOf(node.columns) };
  // it has one input
  return scanBelow(inputsOf(node)[0] as QueryNode, node.type === "filter" ? conjunctsOf(node.condition) : []);
}

/** Recognizes a comparison of a column among `ids` with a value that reads none of them. */
function comparisonOf(
  condition: Expression,
  ids: ReadonlySet<number>,
): readonly { readonly variable: Variable; readonly isEquality: boolean; readonly condition: Expression }[] {
  const isComparison = condition.type === "call" && /^[<>]?=$|^[<>]$/.test(condition.call.name);
  const sides = isComparison
    ? condition.args
    : condition.type === "quantified"
      ? [condition.left, condition.array]
      : [];
  const isEquality = "call" in condition && operationOf(condition.call) === "=";
  return sides.flatMap((side, i) => {
    const [variable, other] = [variableIn(side), sides[1 - i]];
    const isUsable = variable !== undefined && ids.has(variable.id) && other !== undefined && !readsAny(other, ids);
    return isUsable ? { variable, isEquality, condition } : [];
  });
}
