/**
 * Flattens a tree of joins into relations and predicates, whose order `join-order.ts` chooses.
 * Source  Rao et al. 2001, "Using EELs, a Practical Approach to Outerjoin and Antijoin Reordering".
 *
 * join-graph/after-its-inputs. A left, semi or anti join handles each left row independently, so it commutes with every
 *     step that does not read its right side. It may come at any position after the relations that its condition reads.
 *     The same holds for a predicate with a correlated subquery.
 *
 *     FROM post LEFT JOIN tag ON tag.post = post.id JOIN author ON author.id = post.author WHERE author.name = $1
 *     author, then post, then LEFT JOIN tag
 */
import type { Expression, QueryNode } from "../bound/bound-tree.ts";
import { conjunction, conjunctsOf, hasSideEffects, isVolatile, readsAny, some } from "../bound/expression.ts";
import { idsOf, variablesOf } from "../bound/query-node.ts";

export type JoinStep = { readonly isGuard?: boolean } & (
  | { readonly kind: "inner"; readonly node: QueryNode }
  | { readonly kind: "left" | "semi" | "anti"; readonly node: QueryNode; readonly condition: Expression | undefined }
  /** A predicate that is expensive for each row. */
  | { readonly kind: "filter"; readonly condition: Expression }
);

export interface JoinGraph {
  /** In the order of the query, so each step comes after those that it reads. */
  readonly steps: JoinStep[];
  /** The predicates of inner joins, and filters between joins. */
  readonly conditions: Expression[];
}

const isMovable = (e: Expression | undefined): boolean => e === undefined || (!isVolatile(e) && !hasSideEffects(e));

/** Whether a subquery of the expression reads one of these variables. */
export const hasCorrelatedSubquery = (e: Expression, ids: ReadonlySet<number>): boolean =>
  some(e, (at) => at.type === "subquery" && readsAny({ ...at, test: undefined }, ids));

const isFlattened = (node: QueryNode): boolean =>
  node.type === "join"
    ? !node.isLateral &&
      (node.kind === "inner" || (node.kind !== "right" && node.kind !== "full" && isMovable(node.condition)))
    : node.type === "filter" && isMovable(node.condition) && isFlattened(node.input);

/** Returns undefined if the node is no join, or one whose position matters. */
export function joinGraphOf(node: QueryNode): JoinGraph | undefined {
  if (!isFlattened(node)) return undefined;
  const graph: JoinGraph = { steps: [], conditions: [] };
  collect(node, graph);
  return graph;
}

function collect(node: QueryNode, graph: JoinGraph): void {
  const isGuard = "isGuard" in node && node.isGuard;
  if (node.type === "join" && isFlattened(node)) {
    const { kind, left, right, condition } = node;
    if (kind === "inner") graph.conditions.push(...conjunctsOf(condition));
    collect(left, graph);
    if (kind === "left" || kind === "semi" || kind === "anti")
      graph.steps.push({ kind, node: right, condition, isGuard });
    else collect(right, graph);
    return;
  }
  if (node.type !== "filter" || !isMovable(node.condition)) return void graph.steps.push({ kind: "inner", node });
  const ids = idsOf(variablesOf(node.input));
  // A guard stays one step, because a predicate of the graph has no fixed position.
  const isStep = isGuard && isFlattened(node.input);
  const { expensive = [], cheap = [] } = Object.groupBy(conjunctsOf(node.condition), (e) =>
    isStep || hasCorrelatedSubquery(e, ids) ? "expensive" : "cheap",
  );
  const condition = conjunction(cheap);
  if (isFlattened(node.input)) {
    collect(node.input, graph);
    graph.conditions.push(...cheap);
  } else graph.steps.push({ kind: "inner", node: condition === undefined ? node.input : { ...node, condition } });
  // As one step, so that each still guards the next.
  const all = conjunction(expensive);
  if (all !== undefined) graph.steps.push({ kind: "filter", condition: all, isGuard });
}
