/** The WHEN condition of a trigger. */
import type { Node } from "@pgsql/types";
import { withDeclaredCollation } from "../catalog/collations.ts";
import type { Table, View } from "../catalog/relation.ts";
import type { Trigger } from "../catalog/trigger.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { toBoolean } from "../query/bind/coercion.ts";
import { NameScope } from "../query/bind/scope.ts";
import { parseStored } from "../query/bind/stored-expressions.ts";
import type { Expression, Variable } from "../query/bound/bound-tree.ts";
import { some, variableOf } from "../query/bound/expression.ts";
import type { PlanContext, RowExpression } from "../query/query-plan.ts";
import { rowExpression } from "../query/row-expressions.ts";
import { requireType } from "../values/sql-type.ts";

/** `variables`: the columns of the old row, and then those of the new one. Their `tableName` is `old` or `new`. */
export function bindTriggerCondition(
  binding: Binding,
  relation: Table | View,
  node: Node,
): { readonly condition: Expression; readonly variables: readonly Variable[] } {
  const { catalog } = binding;
  const rows = ["old", "new"].map((tableName) => ({
    tableName,
    variables: relation.columns.map(({ name, type, typmod, number, collation }) =>
      binding.variable(name, withDeclaredCollation(catalog, requireType(catalog.types, type), collation), typmod, {
        tableName,
        tableOid: relation.oid,
        columnNumber: number,
      }),
    ),
  }));
  const scope = new NameScope(undefined);
  scope.clause = "trigger WHEN conditions";
  scope.tables = rows.map(({ tableName, variables }) => ({
    name: tableName,
    columns: variables.map((variable) => ({ name: variable.name, expression: variableOf(variable) })),
    hasPlainColumns: true,
    ...(relation.kind === "table" ? { relation } : {}),
  }));
  const condition = toBoolean(binding, binders.expression(binding, scope, node), "WHEN");
  some(condition, ({ type, location }) => {
    if (type === "subquery") throw binding.error("0A000", "cannot use subquery in trigger WHEN condition", location);
    return false;
  });
  return { condition, variables: rows.flatMap(({ variables }) => variables) };
}

export function planTriggerCondition(
  context: PlanContext,
  relation: Table | View,
  { sql, searchPath }: NonNullable<Trigger["condition"]>,
): RowExpression {
  const { node, text } = parseStored(sql);
  const binding = new Binding({ ...context, searchPath, parameterTypes: [], isStored: true }, text, binders);
  const { condition, variables } = bindTriggerCondition(binding, relation, node);
  return rowExpression(binding, condition, variables);
}
