/** The context in which system functions and computed cells bind stored SQL. */
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import type { PlanContext } from "../query/query-plan.ts";

/** Has the statement's catalog and the session's current search path. Reading a definition needs no privileges. */
export const planContextOf = ({ owner, block, catalog }: SessionExecution): PlanContext => ({
  ...owner.runner.setup.context(block, catalog as CatalogVersion, []), // an execution is created with a version
  authority: undefined,
});
