/** The foreign keys of a point program (foreign-key/parent-exists). Of the actions it runs those of a DELETE. */
import type { Catalog } from "../catalog/catalog.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { ConstraintCheck, ParentCheck } from "../dml/constraint-check.ts";
import { actionOf } from "../dml/parent-batches.ts";
import { actionStatementOf, childQueryOf, lockParentAtOnce } from "../dml/references.ts";
import { isEnforced, isPostponed } from "../execution/constraint-checks.ts";
import { planStatement } from "../execution/planned-statement.ts";
import type { NestedPlan, SessionExecution } from "../execution/session-context.ts";
import { withoutPrivileges } from "../query/query-plan.ts";
import { afterPending, atOnce, stopProgram } from "../storage/point-reads.ts";
import { parseStatements } from "../syntax/parse-statement.ts";
import type { SqlValue } from "../values/sql-value.ts";

export interface ReferenceSteps {
  /** Runs the statement of a referential action, and leaves its checks and triggers in the result. */
  runAction(planned: NestedPlan, parameters: readonly SqlValue[]): SessionExecution;
}

/** `actions` receives those that have run. */
export interface ActionRunner {
  readonly steps: ReferenceSteps;
  readonly actions: SessionExecution[];
}

interface CachedPlan {
  readonly statistics: object;
  readonly planned: NestedPlan | undefined;
}

/** By the OIDs of the foreign key and of the parent, which may be a partition, and by the purpose. */
const plans = new WeakMap<Catalog, Map<string, CachedPlan>>();

/**
 * Runs the checks of a statement whose writes are in the transaction. Returns those that wait for the commit. Without
 * `runner`, a parent with children stops the program.
 */
export function checkAtOnce(
  checks: readonly ConstraintCheck[],
  execution: SessionExecution,
  mayDefer: boolean,
  runner?: ActionRunner,
): readonly ConstraintCheck[] {
  const { block, point = stopProgram() } = execution;
  const deferred: ConstraintCheck[] = [];
  for (const check of checks) {
    if (check.type === "key" || check.more !== undefined) stopProgram();
    if (!isEnforced(check, block)) continue;
    if (mayDefer && isPostponed(check, block)) deferred.push(check);
    else if (check.type === "child") lockParentAtOnce(check, execution, point);
    else if (runner !== undefined && removesChildren(check)) runAction(check, execution, runner);
    else if (!isChildless(check, execution)) stopProgram();
  }
  return deferred;
}

/** After the action, no child has the key. */
const removesChildren = (check: ParentCheck): boolean =>
  check.to === undefined && (actionOf(check) === "cascade" || actionOf(check) === "set-null");

function runAction(check: ParentCheck, execution: SessionExecution, { steps, actions }: ActionRunner): void {
  const { roles, runner } = execution.owner;
  const run = (): Promise<never> | undefined => {
    try {
      const planned = planOf(check, execution, `action ${roles.authority.key}`, actionStatementOf);
      // An action without a program has nothing to do either if there is no child.
      if (planned?.plan.point !== undefined) actions.push(steps.runAction(planned, check.from));
      else if (!isChildless(check, execution)) stopProgram();
      return undefined;
    } catch (error) {
      return afterPending(error);
    }
  };
  runner.constraints.actionDepth++;
  try {
    atOnce(roles.runAsOwner(check.child, run));
  } finally {
    runner.constraints.actionDepth--;
  }
}

function isChildless(check: ParentCheck, execution: SessionExecution): boolean {
  const program = planOf(check, execution, "query", childQueryOf)?.plan.point;
  return program?.({ ...execution, parameters: check.from }, []) === 0;
}

/**
 * The parent is locked, so no transaction is adding a child. Only at READ COMMITTED does the snapshot have all children
 * that were added before.
 */
function planOf(
  check: ParentCheck,
  execution: SessionExecution,
  purpose: string,
  statementOf: typeof childQueryOf,
): NestedPlan | undefined {
  const { owner, block, catalog } = execution;
  const { services, database, roles, runner } = owner;
  if (block.level !== "read-committed") return undefined;
  if (catalog.tableOf(check.child.oid) !== check.child || catalog.tableOf(check.table.oid) !== check.table)
    return undefined;
  let known = plans.get(catalog);
  if (known === undefined) plans.set(catalog, (known = new Map<string, CachedPlan>()));
  const name = `${check.reference.oid} ${check.table.oid} ${purpose}`;
  const [cached, statistics] = [known.get(name), services.analyzer.statistics(database.oid)];
  if (cached?.statistics === statistics) return cached.planned;
  const { sql = "", types = [] } = statementOf(check, execution) ?? {};
  const [statement] = parseStatements(sql);
  let planned: NestedPlan | undefined;
  if (statement !== undefined) {
    const context = {
      // The session creates every execution with a version.
      ...withoutPrivileges(runner.setup.context(block, catalog as CatalogVersion, types)),
      routineAuthority: "UpdateStmt" in statement.node ? roles.authority : undefined,
      hasStoredParameters: true,
    };
    planned = planStatement(statement, 0, context, services.plans) as NestedPlan; // it reads or changes rows
  }
  known.set(name, { statistics, planned });
  return planned;
}
