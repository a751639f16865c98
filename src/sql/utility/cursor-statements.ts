/** DECLARE, FETCH, MOVE and CLOSE. */
import type { DeclareCursorStmt, FetchStmt } from "@pgsql/types";
import { treeBytes } from "../budget/session-memory.ts";
import type { BoundParameters, SessionContext } from "../execution/session-context.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { Cursor, type FetchDirection } from "../state/cursor.ts";
import { inMemoryRows, PORTAL_BYTES, Portal, type StatementRun } from "../state/portal.ts";
import { as } from "../syntax/node-tag.ts";
import { innerStatement, type ParsedStatement } from "../syntax/parse-statement.ts";

// Bits of DeclareCursorStmt.options in parsenodes.h.
const BINARY = 1;
const SCROLL = 2;
const NO_SCROLL = 4;
const HOLD = 32;
/** The count of FETCH ALL in the parse tree. */
const ALL = 2_147_483_647;

export async function declareCursor(
  session: SessionContext,
  node: DeclareCursorStmt,
  enclosing: ParsedStatement,
  bound: BoundParameters,
): Promise<string> {
  const { portalname: name = "", options = 0, query } = node;
  const isHeld = (options & HOLD) !== 0;
  if (!session.isInBlock && !isHeld) {
    throw new SqlError("25P01", "DECLARE CURSOR can only be used in transaction blocks");
  }
  if (session.portals.has(name)) throw new SqlError("42P03", `cursor "${name}" already exists`);
  if (query === undefined) throw new SqlError("42601", "DECLARE needs a query");
  const ctes = as(query, "SelectStmt")?.withClause?.ctes ?? [];
  if (ctes.some((cte) => as(as(cte, "CommonTableExpr")?.ctequery, "SelectStmt") === undefined))
    throw new SqlError("0A000", "DECLARE CURSOR must not contain data-modifying statements in WITH");
  const { setup } = session.runner;
  const isLocking = as(query, "SelectStmt")?.lockingClause !== undefined;
  const stored = isLocking && !isHeld ? setup.cursorRows(await setup.current(session.begin()), query) : undefined;
  const statement = { ...innerStatement(query, enclosing), node: stored?.query ?? query };
  const whole = await session.runner.run(statement, { index: 0, ...bound, mayCommit: false, rowsRequested: 0 });
  if (whole.type !== "rows") throw new SqlError("42P11", "cannot open a statement without rows as cursor");
  const visible = await stored?.visible(whole, session.begin().transaction);
  const run = visible === undefined ? whole : { type: whole.type, tag: whole.tag, ...visible };
  const portal = new Portal(name, run, { isHeld });
  portal.declared = {
    text: enclosing.text,
    at: session.runner.setup.now(),
    isScrollable: (options & NO_SCROLL) === 0,
    isBinary: (options & BINARY) !== 0,
    reads: whole.reads ?? [],
  };
  const cursor = new Cursor(portal, run.columns, {
    isForwardOnly: (options & NO_SCROLL) !== 0,
    budget: session.budget,
    stored,
    keepsAll: (options & SCROLL) !== 0 || isHeld,
  });
  try {
    // With its plan and operators
    cursor.hold(10 * PORTAL_BYTES + 2 * enclosing.text.length + 3 * treeBytes(statement));
    // A held cursor outlives the transaction whose snapshot it reads, so all its rows are materialized now.
    if (isHeld) await cursor.materialize();
  } catch (error) {
    await portal.close(); // frees the rows fetched so far
    throw error;
  }
  session.cursors.set(name, cursor);
  session.portals.set(name, portal);
  return "DECLARE CURSOR";
}

function cursorOf(session: SessionContext, name: string): Cursor {
  const cursor = session.cursors.get(name);
  if (cursor !== undefined && session.portals.has(name)) return cursor;
  if (session.portals.has(name)) throw notSupported("FETCH or MOVE in a portal that was created with Bind");
  throw new SqlError("34000", `cursor "${name}" does not exist`);
}

const directions: Readonly<Record<string, FetchDirection>> = {
  FETCH_FORWARD: "forward",
  FETCH_BACKWARD: "backward",
  FETCH_ABSOLUTE: "absolute",
  FETCH_RELATIVE: "relative",
};

/** `isSimpleQuery`: the rows go to the client, and no Bind message has chosen their format. */
export async function fetchRows(
  session: SessionContext,
  statement: FetchStmt,
  isSimpleQuery: boolean,
): Promise<StatementRun> {
  const { portalname = "", direction = "FETCH_FORWARD", howMany = 0, ismove } = statement;
  const cursor = cursorOf(session, portalname);
  session.roles.checkCursor(cursor.portal);
  if (isSimpleQuery && ismove !== true && cursor.portal.declared?.isBinary === true)
    throw notSupported("FETCH from a BINARY cursor in a simple query", {
      hint: "Omit BINARY, or request the binary format in the extended protocol.",
    });
  const count = Number(howMany);
  const rows = await cursor.fetch(
    directions[direction] ?? "forward",
    Math.abs(count) >= ALL ? count * Number.POSITIVE_INFINITY : count,
  );
  if (ismove === true) return { type: "done", tag: `MOVE ${rows.length}` };
  return {
    type: "rows",
    columns: cursor.columns,
    rows: inMemoryRows(rows),
    tag: "FETCH",
  };
}

export async function closeCursor(session: SessionContext, name: string | undefined): Promise<string> {
  session.runner.routines.checkUnpinned(name);
  if (name === undefined) {
    for (const [each, { isActive }] of session.portals) if (!isActive) await closeCursor(session, each);
    return "CLOSE CURSOR ALL";
  }
  const portal = session.portals.get(name) ?? cursorOf(session, name).portal;
  portal.checkInactive();
  session.cursors.delete(name);
  session.portals.delete(name);
  await portal.close();
  return "CLOSE CURSOR";
}
