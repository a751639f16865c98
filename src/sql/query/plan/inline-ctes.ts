/** Inlines CTEs that have a single reference, so that predicates can be pushed into them. */
import type { Cte, Expression, QueryNode } from "../bound/bound-tree.ts";
import { differsPerRun, hasVolatile, mapChildren, mapSubqueries, variableOf } from "../bound/expression.ts";
import { hasLocks, inputsOf, mapExpressions, mapInputs } from "../bound/query-node.ts";

export function inlineCtes(node: QueryNode): QueryNode {
  const counts = new Map<Cte, number>();
  count(node, counts);
  return inline(node, counts);
}

function count(node: QueryNode, counts: Map<Cte, number>): void {
  if (node.type === "cte-scan") counts.set(node.cte, (counts.get(node.cte) ?? 0) + 1);
  const inside = (e: Expression): Expression => {
    if (e.type === "subquery") count(e.query, counts);
    return mapChildren(e, inside);
  };
  mapExpressions(node, inside);
  for (const input of inputsOf(node)) count(input, counts);
}

function inline(node: QueryNode, counts: ReadonlyMap<Cte, number>): QueryNode {
  const inside = (query: QueryNode): QueryNode => inline(query, counts);
  if (node.type === "with") {
    const materialized = node.ctes.filter((cte) => node.isStatementLevel || !isInlined(cte, counts));
    for (const cte of materialized) if (cte.query !== undefined) cte.query = inline(cte.query, counts);
    const input = inline(node.input, counts);
    return materialized.length === 0 && node.changes.length === 0 ? input : { ...node, ctes: materialized, input };
  }
  if (node.type === "cte-scan" && node.cte.query !== undefined && isInlined(node.cte, counts)) {
    const outputs = node.variables.map((variable, i) => ({
      variable,
      expression: variableOf(node.cte.variables[i] as (typeof node.variables)[number]), // one for each
    }));
    const query = node.cte.withBarriers ?? node.cte.query; // barrier/final-ctes
    return { type: "project", input: inline(query, counts), outputs };
  }
  return mapExpressions(mapInputs(node, inside), (e) => mapSubqueries(e, inside));
}

function isInlined(cte: Cte, counts: ReadonlyMap<Cte, number>): boolean {
  if (cte.isMaterialized || cte.isRecursive || cte.query === undefined || (counts.get(cte) ?? 0) !== 1) return false;
  if (hasLocks(cte.query)) return false; // its rows are locked once, whatever is joined with them
  return !hasVolatile(cte.query) && !differsPerRun(cte.query);
}
