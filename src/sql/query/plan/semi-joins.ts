/**
 * Decorrelates EXISTS and IN predicates into semi and anti joins.
 *
 *     WHERE EXISTS (SELECT 1 FROM b WHERE b.x = a.x AND b.y > 3)
 *     a SEMI JOIN (b WHERE b.y > 3) ON b.x = a.x
 *
 * Predicates that reference outer columns are pulled out of the subquery. If it is still correlated afterwards, it
 * stays unchanged and runs for each outer row. NOT IN is not rewritten either: a null in its list makes it null, which
 * no join does.
 */

import type { Expression, QueryNode } from "../bound/bound-tree.ts";
import { operationOf } from "../bound/cross-type.ts";
import { conjunction, conjunctsOf, isVolatile, passThrough, readsAny } from "../bound/expression.ts";
import { idsOf, someExpression, variablesOf } from "../bound/query-node.ts";

type Join = QueryNode & { readonly type: "join" };

export function asSemiJoin(left: QueryNode, condition: Expression): Join | undefined {
  const isNegated = condition.type === "not";
  const e = isNegated ? condition.argument : condition;
  if (e.type !== "subquery" || (e.kind !== "exists" && (e.kind !== "any" || isNegated)) || isVolatile(e))
    return undefined;
  if (e.isFinal === true) return undefined; // barrier/final-subqueries
  const outer = idsOf(variablesOf(left));
  const correlated: Expression[] = e.test === undefined ? [] : [...conjunctsOf(e.test)];
  const right = withoutCorrelation(e.query, outer, correlated, e.kind === "exists");
  if (right === undefined || someExpression(right, (part) => readsAny(part, outer))) return undefined;
  // without an equality the join compares all pairs, whereas the subquery may stop early
  if (!correlated.some((part) => part.type === "call" && operationOf(part.call) === "=")) return undefined;
  const ids = new Set([...variablesOf(right).map(({ id }) => id), ...outer]);
  if (correlated.some((part) => part.type === "subquery" || !readsAny(part, ids))) return undefined;
  const kind = isNegated ? "anti" : "semi";
  return { type: "join", kind, left, right, condition: conjunction(correlated), isLateral: false };
}

/**
 * Moves the query's outermost correlated predicates to `correlated`, and returns the rest. `isUnread`: its columns are
 * not used. Returns undefined if that is not possible.
 */
export function withoutCorrelation(
  node: QueryNode,
  outer: ReadonlySet<number>,
  correlated: Expression[],
  isUnread: boolean,
): QueryNode | undefined {
  const reads = (e: Expression): boolean => readsAny(e, outer);
  switch (node.type) {
    case "filter": {
      const parts = conjunctsOf(node.condition);
      const input = withoutCorrelation(node.input, outer, correlated, false);
      if (input === undefined) return undefined;
      correlated.push(...parts.filter(reads));
      const condition = conjunction(parts.filter((part) => !reads(part)));
      return condition === undefined ? input : { ...node, input, condition };
    }
    case "project": {
      const input = withoutCorrelation(node.input, outer, correlated, isUnread);
      if (input === undefined) return undefined;
      // EXISTS ignores the output columns, and the predicates need the input columns
      if (isUnread) return input;
      const has = new Set(node.outputs.map(({ variable }) => variable.id));
      const omitted = variablesOf(input).filter(({ id }) => !has.has(id));
      return { ...node, input, outputs: [...node.outputs, ...omitted.map(passThrough)] };
    }
    case "join": {
      if (node.kind !== "inner" || node.isLateral) return node;
      const left = withoutCorrelation(node.left, outer, correlated, false);
      const right = left && withoutCorrelation(node.right, outer, correlated, false);
      if (left === undefined || right === undefined) return undefined;
      const parts = conjunctsOf(node.condition);
      correlated.push(...parts.filter(reads));
      return { ...node, left, right, condition: conjunction(parts.filter((part) => !reads(part))) };
    }
    case "sort":
      return withoutCorrelation(node.input, outer, correlated, isUnread);
    default:
      return node;
  }
}
