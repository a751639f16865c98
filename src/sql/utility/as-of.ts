/**
 * AS OF SYSTEM TIME: replaces the session's unused transaction by a read-only one at a past time.
 * Leaves  the reads to `database/past-reads.ts`, and privileges to `catalog/past-catalog.ts`.
 */

import { hasCode } from "../../base/errors.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import { pastTimestamp, timeText } from "../../database/past-reads.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import { pastCatalog } from "../catalog/past-catalog.ts";
import type { StatementDescription } from "../contract/sql-session.ts";
import type { RunOptions, SessionContext } from "../execution/session-context.ts";
import { microsOfTimestamp } from "../execution/wall-micros.ts";
import { issuedBefore } from "../feed/lsn.ts";
import { addToInstant } from "../functions/interval-arithmetic.ts";
import { hasState, SqlError } from "../sql-error.ts";
import type { StatementRun } from "../state/portal.ts";
import type { AsOfStmt } from "../syntax/as-of-clause.ts";
import { innerStatement, type ParsedStatement } from "../syntax/parse-statement.ts";
import { timestamptzType } from "../values/date-types.ts";
import { parseIntervalAs } from "../values/interval-typmod.ts";
import { parseLsn } from "../values/lsn-type.ts";

export async function runAsOf(
  session: SessionContext,
  { statement: node, time }: AsOfStmt,
  enclosing: ParsedStatement,
  options: RunOptions,
): Promise<StatementRun> {
  const statement = innerStatement(node, enclosing);
  if (session.runner.routines.isRunning)
    throw new SqlError("25001", "AS OF SYSTEM TIME cannot be executed from a function");
  if ("TransactionStmt" in node || "VariableSetStmt" in node) {
    const run = await session.runner.run(statement, options);
    if (!session.isInBlock) return run; // SET TRANSACTION has warned
    const { isUsed, hasSavepoints, transaction } = session.begin();
    if (isUsed || hasSavepoints || transaction.holder !== undefined)
      throw new SqlError("25001", "AS OF SYSTEM TIME must be set before any query");
    await enterPast(session, time, false);
    return run;
  }
  checkOutsideTransaction(session);
  await enterPast(session, time, true);
  const run = await session.runner.run(statement, options);
  session.begin().isUsed = true;
  return run;
}

/** Describes a query with the columns that it had at its time. */
export async function describeAsOf(
  session: SessionContext,
  { statement: node, time }: AsOfStmt,
  enclosing: ParsedStatement,
  parameterTypes: readonly number[],
): Promise<StatementDescription> {
  checkOutsideTransaction(session);
  await enterPast(session, time, true);
  try {
    return await session.runner.describe(innerStatement(node, enclosing), parameterTypes);
  } finally {
    session.rollBack();
  }
}

/** The next statement of a pipeline would otherwise read at the time of the previous one. */
export function checkAloneInPast({ block, runner }: SessionContext): void {
  if (block?.past?.isOfStatement === true && block.isUsed && !runner.routines.isRunning) throw notAlone();
}

function checkOutsideTransaction({ isInBlock, block }: SessionContext): void {
  if (isInBlock || block?.isUntouched === false) throw notAlone();
}

const notAlone = (): SqlError =>
  new SqlError("25001", "a query with AS OF SYSTEM TIME must be the only statement of its transaction", {
    hint: "For several statements, use BEGIN AS OF SYSTEM TIME.",
  });

async function enterPast(session: SessionContext, time: string, isOfStatement: boolean): Promise<void> {
  const { transactions, clock } = session.services;
  const [micros, presentUs] = [microsOf(session, time), since1970(session.runner.setup.now())];
  const at = await pastTimestamp(transactions, clock, micros, presentUs).catch((error: unknown) => {
    throw hasCode(error, "REQUEST_INVALID") ? new SqlError("22023", error.message, { cause: error }) : error;
  });
  await enterSnapshot(session, at, isOfStatement);
}

/** SET TRANSACTION SNAPSHOT. The name of a snapshot is the LSN of a replication slot or of a commit. */
export async function setSnapshot(session: SessionContext, name: string): Promise<StatementRun> {
  checkSnapshotSettable(session, "SET TRANSACTION SNAPSHOT");
  if (!/^[\da-f]{1,8}\/[\da-f]{1,8}$/i.test(name))
    throw new SqlError("22023", `invalid snapshot identifier: "${name}"`);
  await enterSnapshot(session, timestamp(await issuedBefore(session.services.transactions, parseLsn(name))));
  return { type: "done", tag: "SET" };
}

export function checkSnapshotSettable({ block, runner }: SessionContext, what: string): void {
  if (block?.isExplicit !== true || block.level === "read-committed" || runner.routines.isRunning)
    throw new SqlError("25001", `${what} must be called in a transaction at REPEATABLE READ or SERIALIZABLE`);
  if (block.isUsed || block.isFailed || block.hasSavepoints || block.transaction.holder !== undefined)
    throw new SqlError("25001", `${what} must be called before any query`);
}

/** The session's transaction continues at `at`, and is read-only. */
export async function enterSnapshot(session: SessionContext, at: Timestamp, isOfStatement = false): Promise<void> {
  // The current catalog is loaded first, so that the past one does not enter the node's cache.
  const current = await session.services.store.current(session.database.oid);
  const catalog = pastCatalog(await catalogAt(session, at), current, session.roles.catalog);
  session.check();
  session.restartBlock("repeatable-read", { at, catalog, isOfStatement });
}

async function catalogAt(session: SessionContext, at: Timestamp): Promise<CatalogVersion> {
  const { database, services, runner } = session;
  const transaction = runner.setup.transaction("repeatable-read", at);
  session.alsoCancel(transaction);
  try {
    return await services.store.load(database.oid, transaction.statement());
  } catch (error) {
    if (!hasState(error, "3D000")) throw error;
    throw new SqlError("3D000", `database "${database.name}" did not exist at ${timeText(at)}`);
  } finally {
    transaction.rollBack();
  }
}

const since1970 = (micros: bigint): number => Number(micros - microsOfTimestamp(0));

/** Returns microseconds since 1970. A time without a zone is in the session's time zone. */
function microsOf({ environment, runner }: SessionContext, time: string): number {
  if (/^\s*-|\bago\s*$/i.test(time))
    return since1970(addToInstant(runner.setup.now(), parseIntervalAs(time, -1, environment.settings), environment));
  try {
    return since1970(timestamptzType.parse(time, -1, environment) as bigint); // the type's representation
  } catch (error) {
    if (!(error instanceof SqlError)) throw error;
    throw error.with({ hint: "Give a timestamp, or a negative interval such as '-5m'." });
  }
}
