/**
 * The order of inner joins. FROM a, b, c means any order; the cheapest has the smallest results on the way.
 * Source  Selinger et al. 1979, section 5: the best plan for each set of tables is made of the best plans for its parts.
 *
 * Left-deep trees only: one table is added at a time. Up to `exactMax` tables all orders are looked at, beyond that the next table is always the one that
 * gives the fewest rows.
 */
import type { Expression, QueryNode } from "../bound/bound-tree.ts";
import { conjunction, conjunctsOf, mapChildren, variablesIn } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import { mapExpressions, mapInputs, variablesOf } from "../bound/query-node.ts";
import { rowsOf } from "./estimate.ts";
import type { Planning } from "./planning.ts";

const exactMax = 8;

interface Relation {
  readonly node: QueryNode;
  readonly ids: ReadonlySet<number>;
  readonly rows: number;
  /** The conditions that name one of its variables, and all variables of each. */
  readonly conditions: readonly { readonly condition: Expression; readonly ids: readonly number[] }[];
}

/** What one set of relations gives when it is joined in the best order. */
interface Best {
  readonly order: readonly number[];
  readonly rows: number;
  /** All rows on the way. */
  readonly cost: number;
}

type Estimates = Pick<Planning, "shareOf">;

export function orderJoins(node: QueryNode, planning: Estimates): QueryNode {
  const inside = (e: Expression): Expression => {
    const mapped = mapChildren(e, inside);
    return mapped.type === "subquery" ? { ...mapped, query: orderJoins(mapped.query, planning) } : mapped;
  };
  const relations: QueryNode[] = [];
  const conditions: Expression[] = [];
  if (node.type !== "join" || !collect(node, relations, conditions) || relations.length < 2) {
    return mapExpressions(
      mapInputs(node, (input) => orderJoins(input, planning)),
      inside,
    );
  }
  return ordered(
    relations.map((relation) => orderJoins(relation, planning)),
    conditions.map(inside),
    planning,
  );
}

/** The inputs and conditions of inner joins that stand directly in each other. False: one of them is lateral, so its place matters. */
function collect(node: QueryNode, relations: QueryNode[], conditions: Expression[]): boolean {
  if (node.type !== "join" || node.kind !== "inner") {
    relations.push(node);
    return true;
  }
  if (node.isLateral) return false;
  conditions.push(...conjunctsOf(node.condition));
  return collect(node.left, relations, conditions) && collect(node.right, relations, conditions);
}

function ordered(nodes: readonly QueryNode[], conditions: readonly Expression[], planning: Estimates): QueryNode {
  let left = conditions.map((condition) => ({ condition, ids: [...variablesIn(condition)] }));
  spend(nodes.length * conditions.length);
  const relations = nodes.map((node): Relation => {
    const ids = new Set(variablesOf(node).map(({ id }) => id));
    const own = left.filter((it) => it.ids.some((id) => ids.has(id)));
    return { node, ids, rows: guess(node, planning), conditions: own };
  });
  const order = relations.length <= exactMax ? exact(relations, planning) : greedy(relations, planning);
  const have = new Set<number>();
  const all = new Set(relations.flatMap(({ ids }) => [...ids]));
  let tree: QueryNode | undefined;
  for (const number of order) {
    const { node, ids } = relations[number] as Relation;
    for (const id of ids) have.add(id);
    if (tree === undefined) {
      tree = node;
      continue;
    }
    const isReady = (it: { readonly ids: readonly number[] }): boolean =>
      it.ids.every((id) => have.has(id) || !all.has(id));
    const ready = left.filter(isReady).map(({ condition }) => condition);
    left = left.filter((it) => !isReady(it));
    tree = { type: "join", kind: "inner", left: tree, right: node, condition: conjunction(ready), isLateral: false };
  }
  const rest = conjunction(left.map(({ condition }) => condition));
  const whole = tree as QueryNode; // there are two relations at least
  return rest === undefined ? whole : { type: "filter", input: whole, condition: rest };
}

/** A rough number of rows, without planning. */
function guess(node: QueryNode, planning: Estimates): number {
  switch (node.type) {
    case "scan":
      return rowsOf(node.table);
    case "filter":
      return Math.max(1, guess(node.input, planning) * planning.shareOf(node.condition));
    case "one-row":
      return 1;
    case "values":
      return node.rows.length;
    case "join":
      return Math.max(guess(node.left, planning), guess(node.right, planning));
    case "aggregate":
      return node.keys.length === 0 ? 1 : Math.max(1, guess(node.input, planning) / 10);
    case "project":
    case "sort":
    case "distinct":
    case "window":
    case "with":
    case "lock":
      return guess(node.input, planning);
    case "limit":
      return node.count?.type === "constant" && node.count.value !== null
        ? Number(node.count.value)
        : guess(node.input, planning);
    case "set-operation":
      return guess(node.left, planning) + guess(node.right, planning);
    case "functions":
    case "project-set":
    case "cte-scan":
    case "recursive-union":
      return 100;
  }
}

/** The rows when one more relation joins those of `have`. */
function joinedRows(rows: number, have: ReadonlySet<number>, next: Relation, planning: Estimates): number {
  spend(3 + next.conditions.length);
  const between = next.conditions.filter(
    ({ ids }) => ids.some((id) => have.has(id)) && ids.every((id) => have.has(id) || next.ids.has(id)),
  );
  return Math.max(
    1,
    between.reduce((product, { condition }) => product * planning.shareOf(condition), rows * next.rows),
  );
}

function idsOf(relations: readonly Relation[], order: readonly number[]): ReadonlySet<number> {
  const ids = order.flatMap((number) => [...(relations[number] as Relation).ids]);
  spend(2 * ids.length);
  return new Set(ids);
}

function exact(relations: readonly Relation[], planning: Estimates): readonly number[] {
  const best = new Map<number, Best>(relations.map(({ rows }, i) => [1 << i, { order: [i], rows, cost: rows }]));
  const all = (1 << relations.length) - 1;
  for (let set = 1; set <= all; set++) {
    const from = best.get(set);
    if (from === undefined) continue;
    const have = idsOf(relations, from.order);
    for (const [i, relation] of relations.entries()) {
      if ((set & (1 << i)) !== 0) continue;
      const rows = joinedRows(from.rows, have, relation, planning);
      const cost = from.cost + rows + relation.rows;
      const known = best.get(set | (1 << i));
      if (known === undefined || cost < known.cost) best.set(set | (1 << i), { order: [...from.order, i], rows, cost });
    }
  }
  return best.get(all)?.order ?? relations.map((_, i) => i);
}

function greedy(relations: readonly Relation[], planning: Estimates): readonly number[] {
  const left = new Set(relations.keys());
  const first = [...left].reduce((a, b) => ((relations[b] as Relation).rows < (relations[a] as Relation).rows ? b : a));
  const order = [first];
  left.delete(first);
  let { rows } = relations[first] as Relation;
  while (left.size > 0) {
    const have = idsOf(relations, order);
    const sizes = [...left].map((i) => [i, joinedRows(rows, have, relations[i] as Relation, planning)] as const);
    const [next, size] = sizes.reduce((a, b) => (b[1] < a[1] ? b : a));
    order.push(next);
    left.delete(next);
    rows = size;
  }
  return order;
}
