/** WITH CHECK OPTION. It is checked where RETURNING is evaluated: for each row, after the row has been written. */
import { SqlError } from "../sql-error.ts";
import { failingRowText } from "../values/sql-row.ts";
import type { Binding } from "./bind/binding.ts";
import type { Variable } from "./bound/bound-tree.ts";
import { dependsOnOrder, variablesInAll } from "./bound/expression.ts";
import type { ReturningRows } from "./query-plan.ts";
import { rowExpression } from "./row-expressions.ts";
import { type BoundTarget, checkOptions } from "./view-targets.ts";

type Returning = ReturningRows & { readonly variables: ReadonlySet<number> };

/** `row`: the layout of the rows that RETURNING gets. Without RETURNING the result has no `columns`. */
export function withCheckOptions(
  binding: Binding,
  target: BoundTarget,
  row: readonly Variable[],
  returning: Returning | undefined,
): Returning | undefined {
  const levels = checkOptions(target);
  if (levels.length === 0) return returning;
  const checks = levels.map(({ view, condition }) => ({ view, ...rowExpression(binding, condition, row) }));
  const { authority } = binding.context;
  const { base } = target;
  const mayShowRow =
    authority === undefined ||
    (authority.has(base, "r") && !(base.kind === "table" && authority.isSubjectToPolicies(base)));
  return {
    columns: returning?.columns,
    seesLaterRows: returning?.seesLaterRows === true || levels.some(({ condition }) => dependsOnOrder(condition)),
    variables: new Set([...(returning?.variables ?? []), ...variablesInAll(levels.map(({ condition }) => condition))]),
    async evaluate(values, execution) {
      for (const { view, evaluate } of checks) {
        if ((await evaluate(values, execution)) === true) continue;
        const types = target.variables.map(({ type }) => type);
        const failing = target.variables.map(({ id }) => values[row.findIndex((it) => it.id === id)] ?? null);
        throw new SqlError("44000", `new row violates check option for view "${view.name}"`, {
          detail: mayShowRow
            ? `Failing row contains ${failingRowText(types, failing, execution.environment)}.`
            : undefined,
        });
      }
      return (await returning?.evaluate(values, execution)) ?? [];
    },
  };
}
