/**
 * The catalog changes of CREATE and REFRESH MATERIALIZED VIEW. `utility/refresh.ts` writes the rows.
 * Source  PostgreSQL 15, transformCreateTableAsStmt() and ExecRefreshMatView(), for the rules and the messages.
 */
import type { CreateStmt, SelectStmt } from "@pgsql/types";
import { storageIdsOf } from "../catalog/catalog-store.ts";
import { isTemporary, type Table } from "../catalog/relation.ts";
import { planQuery } from "../query/plan-query.ts";
import type { StarColumn } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { defineTable } from "./create-table.ts";
import type { DdlContext } from "./ddl-context.ts";
import { withNewStorage } from "./table-changes.ts";
import { withoutStars } from "./views.ts";

/** Returns undefined if IF NOT EXISTS finds the name in use. */
export async function defineMaterializedView(
  ddl: DdlContext,
  statement: CreateStmt,
  select: SelectStmt,
  isPopulated: boolean,
): Promise<Table | undefined> {
  const reject = (what: string): never => {
    throw new SqlError("0A000", `materialized views ${what}`);
  };
  if (
    select.withClause?.ctes?.some(
      (cte) => "CommonTableExpr" in cte && !("SelectStmt" in (cte.CommonTableExpr.ctequery ?? {})),
    ) === true
  )
    reject("must not use data-modifying statements in WITH");
  const stars = new Map<object, readonly StarColumn[]>();
  const onStar = (star: object, found: readonly StarColumn[]): void => void stars.set(star, found);
  const { reads, parameterTypes } = planQuery(select, ddl.text, { ...ddl.plan, onStar });
  if (reads.some((oid) => isTemporary(ddl.change.catalog.objectOf(oid) ?? { oid })))
    reject("must not use temporary tables or views");
  if (parameterTypes.length > 0) reject("may not be defined using bound parameters");
  if (statement.relation?.relpersistence === "u") reject("cannot be unlogged");
  const table = await defineTable(ddl, statement);
  if (table === undefined) return undefined;
  const query = ddl.stored(withoutStars({ SelectStmt: select }, stars));
  const view = { ...table, materialized: { query, reads, isPopulated } };
  ddl.change.put(view);
  return view;
}

/** Gives the view an empty storage, as TRUNCATE does. Readers see the old rows until the commit. */
export async function emptyMaterializedView(ddl: DdlContext, view: Table, isPopulated: boolean): Promise<void> {
  if (view.materialized === undefined) return;
  await ddl.change.lockTable(view.rows);
  ddl.change.discardStorage(...storageIdsOf(view));
  ddl.change.put({ ...(await withNewStorage(ddl, view)), materialized: { ...view.materialized, isPopulated } });
}
