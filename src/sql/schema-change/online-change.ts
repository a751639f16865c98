/**
 * Online schema change for an ALTER TABLE, CREATE INDEX or REINDEX that is alone in its transaction and has to read a
 * large table. Other transactions can write the table meanwhile (design/sql.md#online-schema-changes).
 * Source  a snapshot, then a change log, then a short lock: Mohan & Narang 1992, section 3 (the side-file).
 *
 * 1. The statement runs normally. If it needs the rows of a large table that has no change log, it is rolled back.
 * 2. The log is announced in a separate transaction, under the table lock.
 * 3. The statement runs again. It locks the descriptor, works at one snapshot, and catches up (`catch-up.ts`). Its
 *    commit removes the log.
 *
 * Step 3 is the statement's own transaction, so it is atomic, and is retried after a leader change like any other.
 *
 * Example: `CREATE INDEX ON t (email)`, where row 7 has the email 'a'. Without the log, the index would keep 'a'.
 *
 *     ts 10   Step 2 commits. From now on, writers of t log the key of each row that they change.
 *     ts 20   Step 3 takes its snapshot and backfills the index, including the entry ('a', 7).
 *     ts 25   A writer sets the email of row 7 to 'b', logs key 7, and commits without waiting for the backfill.
 *     ts 30   A catch-up round finds key 7, removes ('a', 7) and adds ('b', 7).
 *     ts 35   The backlog is small. The statement locks t, runs the last round, and commits the index.
 */

import type { Node } from "@pgsql/types";
import { assert } from "../../base/assert.ts";
import { tryWithdrawing } from "../catalog/announced-checks.ts";
import type { Oid, Table } from "../catalog/relation.ts";
import { alterTable } from "../ddl/alter-table.ts";
import type { DdlContext, OnlineRows, OnlineStart } from "../ddl/ddl-context.ts";
import { createIndex } from "../ddl/indexes.ts";
import { changing } from "../dml/change-execution.ts";
import { checkKeys } from "../dml/deferrable-keys.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { ATTEMPTS_MAX } from "../execution/statement-setup.ts";
import { forEvaluation, type PlanContext } from "../query/query-plan.ts";
import { concurrentUpdate, hasState } from "../sql-error.ts";
import type { StatementRun } from "../state/portal.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { Definition } from "./alter-table-online.ts";
import { CatchUp } from "./catch-up.ts";
import { BACKFILL_BATCH_ROWS } from "./create-index-online.ts";
import { StoredRows } from "./stored-rows.ts";

/** Ends step 1. */
class LogNeeded extends Error {
  override readonly name = "LogNeeded";
  readonly table: Oid;

  constructor(table: Oid) {
    super("the table has no change log");
    this.table = table;
  }
}

/** Returns the command tag. */
export type OnlineWork = (ddl: DdlContext, startOnline: OnlineStart) => Promise<string>;

/** `define` runs and commits the session's transaction. */
export async function changeOnline(
  session: SessionContext,
  statement: ParsedStatement,
  define: (definition: Definition) => Promise<StatementRun>,
  change: OnlineWork = (ddl, startOnline) => runOnce(ddl, statement.node, startOnline),
): Promise<StatementRun> {
  const { runner, services, database } = session;
  let announcements = 0;
  const work = (ddl: DdlContext): Promise<string> => {
    if (announcements > 0) ddl.mute(); // step 1 has already sent the notices
    return change(ddl, onlineStart(session, ddl));
  };
  try {
    // Another statement may withdraw the log between steps 2 and 3.
    while (announcements < ATTEMPTS_MAX) {
      try {
        return await define({ work });
      } catch (error) {
        if (!(error instanceof LogNeeded)) throw error;
        session.rollBack();
        announcements++;
        await runner.runDdlSeparately(statement, (ddl) => announceLog(ddl, error.table)).catch(ignoreUnknown);
      }
    }
    throw concurrentUpdate();
  } catch (error) {
    if (announcements === 0) throw error;
    session.rollBack(); // it holds the lock of the table's descriptor
    await tryWithdrawing(services.transactions, services.store, database.oid);
    throw error;
  }
}

/** Ignores an unknown commit outcome: the next attempt sees whether the log exists. */
function ignoreUnknown(error: unknown): void {
  if (!hasState(error, "40003")) throw error;
}

/**
 * rewrite-log/complete: the lock waits for writers that are unaware of the log. Reading does not
 * modify a log, so an existing one can be reused.
 */
async function announceLog({ change }: DdlContext, oid: Oid): Promise<void> {
  const table = change.catalog.tableOf(oid);
  if (table === undefined || table.changeLog !== undefined) return;
  await change.lockTable(table.rows);
  change.put({ ...table, changeLog: await change.newStorage() });
}

function onlineStart(session: SessionContext, ddl: DdlContext): OnlineStart {
  const { backfillBatchRows: batchRows = BACKFILL_BATCH_ROWS } = session.services;
  return async (table) => {
    await ddl.change.lockObject(table); // online-ddl/log-withdrawn
    if (table.changeLog === undefined) {
      if (await ddl.rows.hasMoreRows(table, batchRows)) throw new LogNeeded(table.oid);
      return undefined;
    }
    return await onlineRows(session, ddl, table, { log: table.changeLog, batchRows });
  };
}

async function runOnce(ddl: DdlContext, node: Node, startOnline: OnlineStart): Promise<string> {
  if ("IndexStmt" in node) return await createIndex(ddl, node.IndexStmt, startOnline);
  assert("AlterTableStmt" in node, "only these two statements come here");
  return (await alterTable(ddl, node.AlterTableStmt, undefined, startOnline)).tag;
}

async function onlineRows(
  session: SessionContext,
  ddl: DdlContext,
  table: Table,
  { log, batchRows }: { readonly log: number; readonly batchRows: number },
): Promise<OnlineRows> {
  const { setup } = session.runner;
  const block = session.begin();
  const { transaction } = block;
  const execution = changing(ddl.execution);
  const context = (): PlanContext => forEvaluation(setup.context(block, ddl.change.catalog, []));
  const pause = async (): Promise<void> => {
    await execution.pause?.();
    execution.check?.();
  };
  // Runs early, because at the end of the statement writers would wait for it.
  const checkDeferrable = async (): Promise<void> => {
    const checks = execution.work.takeChecks().filter((check) => check.type === "key");
    const { work, session: changes } = execution;
    const statement = (): SqlStatement => transaction.statement();
    await checkKeys(checks, { plan: context(), work, checksMax: changes.batchSizes.keyChecks, statement, pause });
  };
  const catchUp = await CatchUp.begin({
    transaction,
    rows: table.rows.storage,
    log,
    batchRows,
    checkCatalog: () => ddl.change.checkNoOtherChange(),
    revokeLeases: () => ddl.change.revokeLeases(),
    pause,
  });
  const rows = new StoredRows({
    hasVectorsAndRanges: session.services.store.hasVectorsAndRanges,
    onCopy: (...copy) => session.services.analyzer.inherit(session.database.oid, ...copy),
    context,
    execution,
    newStatement: () => transaction.statement(),
    hooks: {
      reads: () => catchUp.reads,
      follow: (target) => catchUp.follow(target),
      checkDeferrable,
      scratchStorage: () => ddl.change.newStorage(),
    },
  });
  return {
    rows,
    finish: async (others) => {
      await checkDeferrable();
      await catchUp.finish(others.map(({ rows }) => rows.storage));
    },
  };
}
