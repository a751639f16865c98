/** Expressions that DML statements evaluate directly on their rows, outside any operator. */

import type { Node } from "@pgsql/types";
import type { Binding } from "./bind/binding.ts";
import { resolveUnknown } from "./bind/coercion.ts";
import type { NameScope } from "./bind/scope.ts";
import { bindTargets, outputVariable } from "./bind/select.ts";
import type { Expression, Variable } from "./bound/bound-tree.ts";
import { dependsOnOrder, variablesInAll } from "./bound/expression.ts";
import { checkTargetCount, expressionPlanner, resultColumn } from "./plan-query.ts";
import type { ReturningRows, RowExpression } from "./query-plan.ts";
import { compileAsync } from "./run/compile-expression.ts";
import { mapInOrder } from "./run/operator.ts";
import { runtimeOf } from "./run/runtime.ts";

/** `variables` describe the layout of the row. */
export function rowExpression(binding: Binding, e: Expression, variables: readonly Variable[]): RowExpression {
  const { layout, prepare } = expressionPlanner(binding, variables);
  const compute = compileAsync(prepare(e), layout);
  return {
    type: e.dataType,
    typmod: e.typmod,
    evaluate: (row, execution) => {
      const runtime = runtimeOf(execution);
      // Callers loop over rows and count only rows.
      const pause = runtime.budget.isDue ? runtime.spend(0) : undefined;
      return pause === undefined ? compute(row, runtime) : pause.then(() => compute(row, runtime));
    },
  };
}

/** The result also has the ids of the variables that the list reads. */
export function returningRows(
  binding: Binding,
  scope: NameScope,
  list: readonly Node[],
  variables: readonly Variable[],
): ReturningRows & { readonly variables: ReadonlySet<number> } {
  const targets = bindTargets(binding, scope, list, "RETURNING").map(({ name, expression }) => ({
    name,
    expression: resolveUnknown(binding, expression),
  }));
  checkTargetCount(targets.length);
  const computes = targets.map(({ expression }) => rowExpression(binding, expression, variables));
  return {
    variables: variablesInAll(targets.map(({ expression }) => expression)),
    seesLaterRows: targets.some(({ expression }) => dependsOnOrder(expression)),
    columns: targets.map(({ name, expression }) => resultColumn(outputVariable(binding, name, expression))),
    evaluate: (row, execution) => mapInOrder(computes, ({ evaluate }) => evaluate(row, execution)),
  };
}
