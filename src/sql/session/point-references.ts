/** The foreign keys of a point program (foreign-key/parent-exists). It runs no cascades. */
import type { Catalog } from "../catalog/catalog.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { ConstraintCheck, ParentCheck } from "../dml/constraint-check.ts";
import { childQueryOf, lockParentAtOnce } from "../dml/references.ts";
import { isEnforced, isPostponed } from "../execution/constraint-checks.ts";
import { planStatement } from "../execution/planned-statement.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { type PointProgram, withoutPrivileges } from "../query/query-plan.ts";
import { stopProgram } from "../storage/point-reads.ts";
import { parseStatements } from "../syntax/parse-statement.ts";

/** By the OIDs of the foreign key and of the parent, which may be a partition. */
const childQueries = new WeakMap<Catalog, Map<string, PointProgram | undefined>>();

/** Runs the checks of a program whose writes are in the transaction. Returns those that wait for the commit. */
export function checkAtOnce(
  checks: readonly ConstraintCheck[],
  execution: SessionExecution,
  mayDefer: boolean,
): readonly ConstraintCheck[] {
  const { block, point = stopProgram() } = execution;
  const deferred: ConstraintCheck[] = [];
  for (const check of checks) {
    if (check.type === "key" || check.more !== undefined) stopProgram();
    if (!isEnforced(check, block)) continue;
    if (mayDefer && isPostponed(check, block)) deferred.push(check);
    else if (check.type === "child") lockParentAtOnce(check, execution, point);
    else if (!isChildless(check, execution)) stopProgram();
  }
  return deferred;
}

/**
 * The parent is locked, so no transaction is adding a child. Only at READ COMMITTED does the snapshot have all children
 * that were added before.
 */
function isChildless(check: ParentCheck, execution: SessionExecution): boolean {
  const { block, catalog } = execution;
  if (block.level !== "read-committed") return false;
  if (catalog.tableOf(check.child.oid) !== check.child || catalog.tableOf(check.table.oid) !== check.table)
    return false;
  let queries = childQueries.get(catalog);
  if (queries === undefined) childQueries.set(catalog, (queries = new Map<string, PointProgram | undefined>()));
  const name = `${check.reference.oid} ${check.table.oid}`;
  if (!queries.has(name)) queries.set(name, planChildQuery(check, execution));
  return queries.get(name)?.({ ...execution, parameters: check.from }, []) === 0;
}

function planChildQuery(check: ParentCheck, execution: SessionExecution): PointProgram | undefined {
  const { owner, block, catalog } = execution;
  const query = childQueryOf(check, execution);
  const [statement] = query === undefined ? [] : parseStatements(query.sql);
  if (query === undefined || statement === undefined) return undefined;
  // The session creates every execution with a version.
  const context = withoutPrivileges(owner.runner.setup.context(block, catalog as CatalogVersion, query.types));
  const planned = planStatement(statement, 0, { ...context, hasStoredParameters: true }, owner.services.plans);
  return planned.type === "query" ? planned.plan.point : undefined;
}
