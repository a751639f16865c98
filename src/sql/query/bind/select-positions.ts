/** `ORDER BY 2`: the second column of the select list. */
import type { A_Const, Node } from "@pgsql/types";
import { as, isSameTree } from "../../syntax/node-tag.ts";
import type { Computed, Expression } from "../bound/bound-tree.ts";
import { keyOf, some } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import type { Binding } from "./binding.ts";
import type { NameScope } from "./scope.ts";

export function atPosition(
  binding: Binding,
  constant: A_Const,
  outputs: readonly Computed[],
  clause: string,
): Computed {
  if (constant.ival === undefined) throw binding.error("42601", `non-integer constant in ${clause}`, constant.location);
  const position = constant.ival.ival ?? 0;
  const found = outputs[position - 1];
  if (found !== undefined) return found;
  throw binding.error("42P10", `${clause} position ${position} is not in select list`, constant.location);
}

/** The name, if the node is an unqualified column reference. */
export function bareName(node: Node | undefined): string | undefined {
  const fields = as(node, "ColumnRef")?.fields;
  return fields?.length === 1 ? as(fields[0], "String")?.sval : undefined;
}

/** `ORDER BY total`: the column of the select list that the node names, if any. */
export function byAlias(
  binding: Binding,
  node: Node,
  outputs: readonly Computed[],
  clause: string,
): Computed | undefined {
  spend(outputs.length >> 2);
  const name = bareName(node);
  const [first, ...others] = outputs.filter(({ variable }) => variable.name === name);
  if (first === undefined || others.every(({ expression }) => keyOf(expression) === keyOf(first.expression)))
    return first;
  throw binding.error("42702", `${clause} "${name}" is ambiguous`, as(node, "ColumnRef")?.location);
}

/**
 * A key that repeats an item of the select list, as in each view of `pg_dump`, is that item. Subqueries, window calls
 * and GROUPING get new variables each time, so only their text shows it. The key is bound anyway, because a view
 * depends on its names.
 */
export function bindKey(binding: Binding, scope: NameScope, node: Node): Expression {
  const e = binding.binders.expression(binding, scope, node);
  if (scope.windows.length + scope.groupings.length === 0 && !some(e, ({ type }) => type === "subquery")) return e;
  spend(scope.targets.length);
  const same = scope.targets.find((target) => isSameTree(target.node, node));
  if (same === undefined) scope.targets.push({ node, expression: e });
  return same?.expression ?? e;
}

/** A constant key stands for the first equal item of the select list, which a grouping set may make null. */
export function listedConstant(key: Expression, outputs: readonly Computed[]): Expression {
  if (key.type !== "constant") return key;
  spend(outputs.length >> 2);
  const constants = outputs.map(({ expression }) => expression).filter(({ type }) => type === "constant");
  return constants.includes(key) ? key : (constants.find((e) => keyOf(e) === keyOf(key)) ?? key);
}
