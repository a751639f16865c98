/**
 * REFRESH MATERIALIZED VIEW. The rows are written by an INSERT of the view's owner, in the session's transaction.
 * CONCURRENTLY deletes the old rows instead of replacing the storage, so it does not lock the catalog.
 * Source  PostgreSQL 15, ExecRefreshMatView(), for the rules and the messages.
 *
 * refresh/no-own-rows. The old rows are gone when the query runs, so it fails if it reads the view itself.
 */

import type { Node, RangeVar, RefreshMatViewStmt } from "@pgsql/types";
import type { Catalog } from "../catalog/catalog.ts";
import type { Table } from "../catalog/relation.ts";
import { emptyMaterializedView } from "../ddl/materialized-views.ts";
import { couldNotCreate } from "../dml/change-work.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { checkWritable } from "../execution/statement-permissions.ts";
import { missingRelation } from "../execution/statement-setup.ts";
import { REFRESHED } from "../query/bind/from.ts";
import { SqlError } from "../sql-error.ts";
import { innerStatement, type ParsedStatement } from "../syntax/parse-statement.ts";
import { lockTable } from "./lock-table.ts";

/** The mode of LOCK TABLE that admits only readers. */
const EXCLUSIVE = 7;

export async function refreshMaterializedView(
  session: SessionContext,
  { relation, concurrent = false, skipData = false }: RefreshMatViewStmt,
  statement: ParsedStatement,
): Promise<string> {
  const { runner } = session;
  const block = session.begin();
  checkWritable(session, block, "REFRESH MATERIALIZED VIEW");
  const find = (catalog: Catalog): RefreshedView => {
    const view = runner.setup.relation(catalog, relation);
    if (view === undefined) throw missingRelation(relation);
    session.roles.authority.requireMaintainer(view);
    if (view.kind !== "table" || view.materialized === undefined)
      throw new SqlError("0A000", `"${view.name}" is not a materialized view`);
    return refreshedView(view, catalog);
  };
  let refreshed: RefreshedView;
  if (concurrent) {
    block.isUsed = true;
    refreshed = find(await runner.setup.current(block));
    checkConcurrent(refreshed, skipData);
    await lockTable(session, block, refreshed.range, EXCLUSIVE, false);
    await runAsOwner(session, refreshed, { DeleteStmt: { relation: refreshed.range } }, statement);
  } else {
    refreshed = await runner.define(statement, async (ddl) => {
      const found = find(ddl.change.catalog);
      await emptyMaterializedView(ddl, found.view, !skipData);
      return found;
    });
  }
  try {
    if (!skipData) await fillView(session, refreshed, statement);
  } catch (error) {
    if (concurrent || !(error instanceof SqlError) || error.sqlState !== "23505") throw error;
    const index = refreshed.view.indexes.find(({ name }) => name === error.fields.constraint);
    throw index === undefined ? error : couldNotCreate(index, error);
  }
  return "REFRESH MATERIALIZED VIEW";
}

export interface RefreshedView {
  readonly view: Table;
  readonly range: RangeVar;
}

export const refreshedView = (view: Table, catalog: Catalog): RefreshedView => ({
  view,
  range: { schemaname: catalog.schemaOf(view.schema)?.name ?? "", relname: view.name, relpersistence: REFRESHED },
});

function checkConcurrent({ view, range }: RefreshedView, skipData: boolean): void {
  if (view.materialized?.isPopulated !== true)
    throw new SqlError("0A000", "CONCURRENTLY cannot be used when the materialized view is not populated");
  if (skipData) throw new SqlError("42601", "CONCURRENTLY and WITH NO DATA options cannot be used together");
  const hasKey = view.indexes.some(
    ({ isUnique, where, key }) => isUnique && where === undefined && key.every(({ column }) => column !== undefined),
  );
  if (hasKey) return;
  throw new SqlError(
    "55000",
    `cannot refresh materialized view "${range.schemaname ?? ""}.${view.name}" concurrently`,
    {
      hint: "Create a unique index with no WHERE clause on one or more columns of the materialized view.",
    },
  );
}

/** Inserts the rows of the view's query, and returns the command tag. */
export async function fillView(
  session: SessionContext,
  refreshed: RefreshedView,
  outer: ParsedStatement,
): Promise<string> {
  const { range: relation } = refreshed;
  const targetList = [{ ResTarget: { val: { ColumnRef: { fields: [{ A_Star: {} }] } } } }];
  const selectStmt: Node = {
    SelectStmt: { targetList, fromClause: [{ RangeVar: { ...relation, inh: true } }], op: "SETOP_NONE" },
  };
  const insert: Node = { InsertStmt: { relation, selectStmt, override: "OVERRIDING_NOT_SET" } };
  const block = session.begin();
  const { filledView } = block;
  block.filledView = refreshed.view;
  try {
    return await runAsOwner(session, refreshed, insert, outer);
  } finally {
    block.filledView = filledView;
  }
}

async function runAsOwner(
  { runner, roles }: SessionContext,
  { view }: RefreshedView,
  node: Node,
  outer: ParsedStatement,
): Promise<string> {
  const options = { index: 0, parameters: [], parameterTypes: [], mayCommit: false };
  const run = await roles.runRestricted(view, () => runner.run(innerStatement(node, outer), options));
  return run.type === "done" ? run.tag : "";
}
