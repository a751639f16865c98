/** Binds index expressions from the catalog over the columns of a scanned table. */
import { BoundedMap } from "../../../base/bounded-map.ts";
import type { StoredExpression } from "../../catalog/relation.ts";
import { as, tagOf } from "../../syntax/node-tag.ts";
import { parseStored, rewrittenText } from "../../syntax/stored-text.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import { forStored, type PlanContext } from "../query-plan.ts";
import { binders } from "./binders.ts";
import { Binding } from "./binding.ts";
import { resolveUnknown } from "./coercion.ts";
import { NameScope } from "./scope.ts";
import { ownRow } from "./stored-names.ts";

export function bindStored(
  context: PlanContext,
  stored: StoredExpression,
  columns: readonly Variable[],
  tableName: string,
): Expression {
  const { node, text } = sharedTree(stored.sql);
  const binding = new Binding({ ...forStored(context, stored, text), parameterTypes: [] }, text, binders);
  return resolveUnknown(binding, binding.binders.expression(binding, tableScope(binding, tableName, columns), node));
}

const SHARED_TEXT_MAX = 200;
const trees = new BoundedMap<ReturnType<typeof parseStored>>(512);

/** Like `parseStored`, for a caller that does not change the tree. Tables repeat defaults such as `now()`. */
export function sharedTree(sql: string): ReturnType<typeof parseStored> {
  let tree = trees.get(sql);
  if (tree !== undefined) return tree;
  tree = parseStored(sql);
  // A binding finds a subquery by its node.
  if (sql.length <= SHARED_TEXT_MAX && !/select|values|table/i.test(sql)) trees.put(sql, tree);
  return tree;
}

/** The text of an expression without subqueries, with the current names of its columns. */
export function withCurrentColumns({ sql, bindings }: StoredExpression): string {
  const renamed = new Map(bindings?.row?.columns.filter(([written, current]) => written !== current));
  if (renamed.size === 0) return sql;
  return rewrittenText(sql, "expression", (node) => {
    const name = as(as(node, "ColumnRef")?.fields?.at(-1), "String");
    const current = renamed.get(name?.sval ?? "");
    if (name !== undefined && current !== undefined) name.sval = current;
    return current !== undefined;
  });
}

/** Parenthesizes `text`, the text of `stored`, unless a list of keys accepts it as a function call. */
export function asKeyPart(stored: StoredExpression, text: string = withCurrentColumns(stored)): string {
  const { node } = parseStored(stored.sql);
  const isNullIf = "A_Expr" in node && node.A_Expr.kind === "AEXPR_NULLIF";
  return isNullIf || ["FuncCall", "CoalesceExpr", "MinMaxExpr", "JsonFuncExpr"].includes(tagOf(node))
    ? text
    : `(${text})`;
}

export function tableScope(binding: Binding, name: string, variables: readonly Variable[]): NameScope {
  const scope = new NameScope(undefined);
  scope.tables = [ownRow(binding, { name }, variables)];
  return scope;
}
