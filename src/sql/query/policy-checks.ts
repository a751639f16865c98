/** The policies that each new or updated row must satisfy (row-security/default-deny). */
import type { Table } from "../catalog/relation.ts";
import { andThen, eachInOrder, type MaybePromise } from "../maybe-promise.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { Binding } from "./bind/binding.ts";
import { scanOf } from "./bind/from.ts";
import { isOn } from "./bind/privileges.ts";
import { isRestricted, type PolicyCommand, policyConditions } from "./bind/row-security.ts";
import type { Execution } from "./query-plan.ts";
import { rowExpression } from "./row-expressions.ts";
import type { BoundTarget } from "./view-targets.ts";

/** Fails with 42501. The row has the columns of the table. */
export type PolicyCheck = (row: SqlRow, execution: Execution) => MaybePromise<void>;

/**
 * `new`: a row that is written. `conflict` and `merge`: the stored row that ON CONFLICT or MERGE is about to change.
 */
export type CheckedRow = "new" | "conflict" | "merge";

/** Undefined: no policy restricts the role. */
export function planPolicyCheck(
  binding: Binding,
  table: Table,
  commands: readonly PolicyCommand[],
  checked: CheckedRow,
): PolicyCheck | undefined {
  if (!isRestricted(binding.authority, table)) return undefined;
  const { columns } = scanOf(binding, table, table.name);
  const checks = commands.flatMap((command) => {
    const clause = checked === "new" && command !== "select" ? "check" : "using";
    return policyConditions(binding, table, columns, command, clause).map(({ name, condition }) => ({
      name,
      expression: rowExpression(binding, condition, columns),
    }));
  });
  return (row, execution) =>
    eachInOrder(checks, ({ name, expression }) =>
      andThen(expression.evaluate(row, execution), (holds) => {
        if (holds === true) return;
        const policy = `policy${name === undefined ? "" : ` "${name}"`}${checked === "new" ? "" : " (USING expression)"}`;
        const message = `${checked === "merge" ? "target" : "new"} row violates row-level security ${policy}`;
        throw new SqlError("42501", `${message} for table "${table.name}"`);
      }),
    );
}

/**
 * ON CONFLICT DO UPDATE finds its row in the table, so it must check that the views show it. Only those with
 * `security_barrier` and the views beneath them count, and not for their owners.
 */
export function barrierChecks(binding: Binding, { levels, variables }: BoundTarget): readonly PolicyCheck[] {
  const last = levels.findLastIndex(
    ({ view, authority }) => isOn(view, "security_barrier") && authority?.owns(view) === false,
  );
  const name = levels[last]?.view.name;
  return levels.slice(0, last + 1).flatMap(({ condition }): readonly PolicyCheck[] => {
    if (condition === undefined) return [];
    const { evaluate } = rowExpression(binding, condition, variables);
    return [
      (row, execution) =>
        andThen(evaluate(row, execution), (isShown) => {
          if (isShown !== true) throw new SqlError("42501", `new row conflicts with a row that view "${name}" hides`);
        }),
    ];
  });
}

/** Passes on the row that `make` returns, after checking it. */
export function withPolicyCheck<Args extends readonly [...unknown[], Execution]>(
  check: PolicyCheck | undefined,
  make: (...args: Args) => MaybePromise<SqlRow | undefined>,
): typeof make {
  if (check === undefined) return make;
  return (...args) =>
    // The last argument is the execution.
    andThen(make(...args), (row) => row && andThen(check(row, args.at(-1) as Execution), () => row));
}
