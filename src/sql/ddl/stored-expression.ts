/** Validates expressions before the catalog stores them. */
import type { Column, StoredExpression, Table } from "../catalog/relation.ts";
import type { PlanContext, TableExpression } from "../query/query-plan.ts";
import { planStoredExpression, type TableExpressionUse } from "../query/table-expressions.ts";
import { SqlError } from "../sql-error.ts";
import { baseTypeOf, requireType } from "../values/sql-type.ts";

/** An expression that becomes the value of a column. */
export function columnExpression(
  context: PlanContext,
  table: Table,
  expression: StoredExpression,
  column: Pick<Column, "name" | "type" | "typmod">,
  clause: TableExpressionUse["clause"],
): TableExpression {
  return planStoredExpression(context, table, expression, valueUse(context, column, clause));
}

export function valueUse(
  { catalog }: PlanContext,
  column: Pick<Column, "name" | "type" | "typmod">,
  clause: TableExpressionUse["clause"],
): TableExpressionUse {
  const type = requireType(catalog.types, column.type);
  return { clause, column: { name: column.name, type, typmod: column.typmod } };
}

const BOOL = 16;

/** CHECK, or the WHERE of an index. */
export function conditionExpression(
  context: PlanContext,
  table: Table,
  expression: StoredExpression,
  clause: "check constraints" | "index predicates",
): TableExpression {
  const bound = planStoredExpression(context, table, expression, { clause });
  if (baseTypeOf(bound.type).oid === BOOL) return bound;
  const name = clause === "check constraints" ? "CHECK" : "WHERE";
  throw new SqlError("42804", `argument of ${name} must be type boolean, not type ${bound.type.sqlName}`);
}

/** An expression in the key of an index. */
export function indexExpression(context: PlanContext, table: Table, expression: StoredExpression): TableExpression {
  const bound = planStoredExpression(context, table, expression, { clause: "index expressions" });
  if (!bound.isImmutable) throw new SqlError("42P17", "functions in index expression must be marked IMMUTABLE");
  return bound;
}

export function checkIndexPredicate(context: PlanContext, table: Table, where: StoredExpression): void {
  if (!conditionExpression(context, table, where, "index predicates").isImmutable)
    throw new SqlError("42P17", "functions in index predicate must be marked IMMUTABLE");
}
