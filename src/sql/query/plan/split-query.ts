/**
 * Splits a query by the key ranges of one of its tables, so that several tasks of a job can compute its result.
 *
 * split-query/union-of-parts. A query is split only by a scan that all operators above it distribute over: the result
 *     for a union of rows is the union of the results. So the parts together have each row of the whole query once.
 *
 * Example: `orders LEFT JOIN users` is split by `orders`. Split by `users`, each part would return a row with nulls for
 * every order whose user is in another part.
 */
import type { KeyRange } from "../../../keyspace/key-range.ts";
import type { QueryNode } from "../bound/bound-tree.ts";
import { hasVolatile, some } from "../bound/expression.ts";
import { inputsOf, mapInputs, someExpression } from "../bound/query-node.ts";
import type { Scan } from "./scan-plans.ts";

/** Undefined: the query cannot be split. A volatile expression would have another value in each part. */
export const drivingScan = (node: QueryNode): Scan | undefined =>
  hasVolatile(node) || dependsOnOrder(node) ? undefined : scanBelow(node);

/** Each part has its own plan, so it may choose other rows among ties, even on the unsplit side of a join. */
const dependsOnOrder = (node: QueryNode): boolean =>
  hasOrderedNode(node) ||
  someExpression(node, (e) => some(e, (at) => at.type === "subquery" && dependsOnOrder(at.query)));

const hasOrderedNode = (node: QueryNode): boolean =>
  node.type === "window" ||
  (node.type === "limit" && (node.count ?? node.offset) !== undefined) ||
  (node.type === "distinct" && node.on !== undefined) ||
  inputsOf(node).some(hasOrderedNode);

/** split-query/union-of-parts */
function scanBelow(node: QueryNode): Scan | undefined {
  if (node.type === "scan") return node;
  if (node.type === "project" || node.type === "project-set" || node.type === "filter" || node.type === "with")
    return scanBelow(node.input);
  if (node.type !== "join" || node.kind === "full") return undefined;
  if (node.kind === "inner") return scanBelow(node.left) ?? scanBelow(node.right);
  return scanBelow(node.kind === "right" ? node.right : node.left);
}

/** Other scans of the same table, as in a self-join, still read all of it. */
export const withRange = (node: QueryNode, scan: Scan, range: KeyRange): QueryNode =>
  node === scan ? { ...scan, range } : mapInputs(node, (input) => withRange(input, scan, range));
