/** The WHEN condition of a trigger. */
import type { Node } from "@pgsql/types";
import type { Catalog } from "../catalog/catalog.ts";
import { withDeclaredCollation } from "../catalog/collations.ts";
import { parentOf } from "../catalog/partitions.ts";
import type { Table, View } from "../catalog/relation.ts";
import type { Trigger } from "../catalog/trigger.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { toBoolean } from "../query/bind/coercion.ts";
import { NameScope } from "../query/bind/scope.ts";
import { ownRow } from "../query/bind/stored-names.ts";
import type { Expression, Variable } from "../query/bound/bound-tree.ts";
import { some } from "../query/bound/expression.ts";
import { forStored, type PlanContext, type RowExpression } from "../query/query-plan.ts";
import { rowExpression } from "../query/row-expressions.ts";
import { parseStored } from "../syntax/stored-text.ts";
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
    ...ownRow(binding, relation, variables),
    name: tableName,
    currentSchema: undefined,
    ...(relation.kind === "table" ? { relation } : {}),
  }));
  const condition = toBoolean(binding, binders.expression(binding, scope, node), "WHEN");
  some(condition, ({ type, location }) => {
    if (type === "subquery") throw binding.error("0A000", "cannot use subquery in trigger WHEN condition", location);
    return false;
  });
  return { condition, variables: rows.flatMap(({ variables }) => variables) };
}

/** The table on which the trigger was created. A partition has a copy. */
export function originOf(
  catalog: Catalog,
  relation: Table | View,
  { inheritedFrom }: Pick<Trigger, "inheritedFrom">,
): Table | View {
  const parent = relation.kind === "table" && inheritedFrom !== undefined ? parentOf(catalog, relation) : undefined;
  const original = parent?.triggers?.find(({ oid }) => oid === inheritedFrom);
  return parent === undefined || original === undefined ? relation : originOf(catalog, parent, original);
}

/** It takes rows with the columns of `relation`. A whole row in it has the type of the table that defines it. */
export function planTriggerCondition(
  context: PlanContext,
  relation: Table | View,
  trigger: Pick<Trigger, "condition" | "inheritedFrom">,
): RowExpression | undefined {
  if (trigger.condition === undefined) return undefined;
  const { node, text } = parseStored(trigger.condition.sql);
  const binding = new Binding({ ...forStored(context, trigger.condition, text), parameterTypes: [] }, text, binders);
  const { condition, variables } = bindTriggerCondition(binding, originOf(context.catalog, relation, trigger), node);
  const byName = new Map(variables.map((it) => [`${it.tableName}.${it.name}`, it]));
  const row = ["old", "new"].flatMap((side) =>
    relation.columns.flatMap(({ name }) => byName.get(`${side}.${name}`) ?? []),
  );
  return rowExpression(binding, condition, row);
}
