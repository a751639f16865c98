/** The objects that stored SQL needs. */
import type { StoredExpression, Table } from "../catalog/relation.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { type Dependency, dependsOn } from "./object-kind.ts";
import { objectsIn } from "./stored-names.ts";

/** The types, functions, relations and columns that an expression uses. `table` has the columns that it may read. */
export function expressionDependencies(
  context: PlanContext,
  stored: StoredExpression,
  _table?: Table,
): readonly Dependency[] {
  return dependsOn(...objectsIn(context.catalog, stored));
}

export function queryDependencies(context: PlanContext, stored: StoredExpression): readonly Dependency[] {
  return dependsOn(...objectsIn(context.catalog, stored, "query"));
}
