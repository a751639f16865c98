/** Binds index expressions from the catalog over the columns of a scanned table. */
import type { Node } from "@pgsql/types";
import { BoundedMap } from "../../../base/bounded-map.ts";
import type { StoredExpression } from "../../catalog/relation.ts";
import { SqlError } from "../../sql-error.ts";
import { as, tagOf } from "../../syntax/node-tag.ts";
import { parseStatements } from "../../syntax/parse-statement.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import { variableOf } from "../bound/expression.ts";
import type { PlanContext } from "../query-plan.ts";
import { binders } from "./binders.ts";
import { Binding } from "./binding.ts";
import { resolveUnknown } from "./coercion.ts";
import { NameScope } from "./scope.ts";

export function bindStored(
  context: PlanContext,
  { sql, searchPath }: StoredExpression,
  columns: readonly Variable[],
  tableName: string,
): Expression {
  const { node, text } = sharedTree(sql);
  // A view does not depend on the columns of an index that the planner considers
  const { onColumn: _, ...untracked } = context;
  const binding = new Binding({ ...untracked, searchPath, parameterTypes: [], isStored: true }, text, binders);
  return resolveUnknown(binding, binding.binders.expression(binding, tableScope(tableName, columns), node));
}

/** The locations in `node` refer to `text`. */
export function parseStored(sql: string): { readonly node: Node; readonly text: string } {
  const text = `SELECT ${sql}`;
  const select = as(parseStatements(text)[0]?.node, "SelectStmt");
  const node = as(select?.targetList?.[0], "ResTarget")?.val;
  if (node === undefined) throw new SqlError("XX000", `the catalog has no expression in "${sql}"`);
  return { node, text };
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

/** Parenthesizes `text`, the text of `stored`, unless a list of keys accepts it as a function call. */
export function asKeyPart(stored: StoredExpression, text: string = stored.sql): string {
  const { node } = parseStored(stored.sql);
  const isNullIf = "A_Expr" in node && node.A_Expr.kind === "AEXPR_NULLIF";
  return isNullIf || ["FuncCall", "CoalesceExpr", "MinMaxExpr"].includes(tagOf(node)) ? text : `(${text})`;
}

export function tableScope(name: string, variables: readonly Variable[]): NameScope {
  const scope = new NameScope(undefined);
  const columns = variables.map((variable) => ({ name: variable.name, expression: variableOf(variable) }));
  scope.tables = [{ name, columns, hasPlainColumns: true }];
  return scope;
}
