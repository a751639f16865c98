/**
 * The checks and the work of Parse, Bind, Describe and Execute.
 * Leaves  timeouts, cancellation and the effect of an error on the transaction to `session.ts`, which wraps each call.
 * Source  exec_parse_message(), exec_bind_message() and exec_execute_message() in PostgreSQL's
 *         src/backend/tcop/postgres.c, for the order of checks and the messages.
 */
import type { StatementDescription } from "../contract/sql-session.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { SqlError, transactionFailed } from "../sql-error.ts";
import { inMemoryRows, Portal } from "../state/portal.ts";
import { portalBytes, storePrepared } from "../utility/prepared-statements.ts";
import { describe, resultColumnsOf } from "../utility/utility.ts";
import { isLongRow } from "../values/long-output.ts";
import type { ResultColumn } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { parseText } from "./parse-text.ts";

/** The unnamed portal is charged only if its parameters are larger. Each of them counts as at least 64 bytes. */
const FREE_PARAMETER_BYTES = 64 * 1024;

export interface ParseMessage {
  readonly name: string;
  readonly text: string;
  readonly parameterTypes: readonly number[];
}

export interface BindMessage {
  readonly portal: string;
  readonly statement: string;
  readonly parameters: readonly SqlValue[];
  readonly formats: readonly number[] | undefined;
}

export async function prepareStatement(
  session: SessionContext,
  { name, text, parameterTypes }: ParseMessage,
): Promise<StatementDescription> {
  if (name === "") session.prepared.delete(""); // if Parse fails, Bind must not find the previous statement
  const statements = await parseText(session, text, true);
  const { count } = statements;
  if (count > 1) throw new SqlError("42601", "cannot insert multiple commands into a prepared statement");
  const shared = count === 0 ? undefined : statements.at(0);
  // statement-plan/own-and-shared
  const statement = shared === undefined || name === "" ? shared : { ...shared, shared };
  session.checkNotFailed(statement);
  const description = await describe(session, statement, parameterTypes);
  storePrepared(session, { name, text, statement, parameterTypes, description });
  return description;
}

/**
 * Whether the portal counts against the session's memory. Call it before the budget begins again: decoding the
 * parameters has already counted the long ones, unless it has paused.
 */
export function isChargedPortal({ budget }: SessionContext, { portal, parameters }: BindMessage): boolean {
  return portal !== "" || budget.stepBytes + 64 * parameters.length > FREE_PARAMETER_BYTES || isLongRow(parameters);
}

export function bindPortal(session: SessionContext, message: BindMessage, isCharged: boolean): void {
  const { portal, statement, parameters, formats } = message;
  const prepared = session.preparedStatement(statement);
  const { length } = prepared.description.parameterTypes;
  if (parameters.length !== length) {
    const supplied = `bind message supplies ${parameters.length} parameters`;
    throw new SqlError("08P01", `${supplied}, but prepared statement "${statement}" requires ${length}`);
  }
  if (prepared.statement === undefined && session.block?.isFailed === true) throw transactionFailed();
  session.checkNotFailed(prepared.statement);
  if (portal !== "" && session.portals.has(portal)) throw new SqlError("42P03", `cursor "${portal}" already exists`);
  const bound = Portal.bound(portal, prepared, parameters);
  if (formats !== undefined) bound.formats = formats;
  if (isCharged) {
    const { budget } = session;
    const bytes = portalBytes(bound, prepared);
    budget.hold(bytes);
    bound.onClose = () => budget.release(bytes);
  }
  session.portals.set(portal, bound);
}

export function portalColumns(session: SessionContext, portal: Portal): readonly ResultColumn[] | undefined {
  const node = portal.isStarted ? undefined : portal.prepared?.statement?.node;
  // The columns of FETCH and EXECUTE depend on what their name refers to now.
  return node !== undefined && ("FetchStmt" in node || "ExecuteStmt" in node)
    ? resultColumnsOf(session, node)
    : portal.columns;
}

/** Execute for a portal that has run before, or for a cursor, which keeps its own position. */
export async function resumePortal(session: SessionContext, portal: Portal, rowsMax: number): Promise<Portal> {
  if (portal.prepared === undefined && session.block?.isFailed === true) throw transactionFailed();
  session.checkNotFailed(portal.prepared?.statement);
  portal.checkResumable();
  const cursor = session.cursors.get(portal.name);
  if (cursor === undefined) return portal;
  const rows = inMemoryRows(await cursor.fetch("forward", rowsMax === 0 ? Number.POSITIVE_INFINITY : rowsMax));
  return new Portal("", { type: "rows", columns: cursor.columns, rows, tag: "SELECT" }, { isHeld: false });
}
