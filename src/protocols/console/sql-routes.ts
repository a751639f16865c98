/** The console's SQL routes. Each request runs in its own session, like `psql -c`. */

import type { sqlPageRoutes } from "../../api/console.ts";
import type { ExportEvent, SqlOutcome, SqlOutline, SqlTable } from "../../api/console-pages.ts";
import { AlthingError, isCoreError } from "../../base/errors.ts";
import type { SqlServer } from "../../sql/contract/sql-session.ts";
import { SqlError } from "../../sql/sql-error.ts";
import { EventStream, type ServerEvent } from "../api/event-stream.ts";
import type { Handlers } from "../api/route.ts";
import { importCsv } from "./sql-import.ts";
import { columnsOf, failureOf, MESSAGE_MAX, ResultReader, textRows, truncate } from "./sql-results.ts";
import { type OpenSession, SqlSessions, type SqlSessionsOptions, startStatement } from "./sql-sessions.ts";

const NOTICES_MAX = 100;
const RELATIONS_MAX = 1_000;

export function sqlPageHandlers(options: SqlSessionsOptions): Handlers<typeof sqlPageRoutes> {
  const { sql, access } = options;
  const sessions = new SqlSessions(options);
  return {
    outline: async ({ input: { database: name }, principal }) => {
      for (const action of ["connect", "read"] as const)
        access.require(principal, action, { type: "database", name }, "list the tables");
      const found = await outline(sql, name);
      const mayConnect = (one: string): boolean => access.allow(principal, "connect", { type: "database", name: one });
      return { ...found, databases: found.databases.filter(mayConnect) };
    },
    run: async (call) => await run(sessions.admit(call, "run the statements"), call.input.text),
    cancel: ({ input: { id }, principal }) => ({ wasRunning: sessions.cancel(principal, id) }),
    plan: async (call) => await plan(sessions.admit(call, "plan the statement"), call.input.text),
    export: (call) => new EventStream(exportRows(sessions.admit(call, "export the rows"), call.input.text)),
    import: async (call) => await importCsv(sessions.admit(call, "import the file"), call.input),
  };
}

async function outline(sql: SqlServer, database: string): Promise<SqlOutline> {
  try {
    const [databases, relations] = await Promise.all([sql.databases(), sql.outline(database)]);
    return { databases, relations: relations.slice(0, RELATIONS_MAX), total: relations.length };
  } catch (error) {
    if (!(error instanceof SqlError)) throw error;
    const code = isCoreError(error.cause) ? error.cause.code : "NOT_FOUND";
    throw new AlthingError(code, `Cannot list the tables: ${error.message}`, { cause: error });
  }
}

async function run(open: OpenSession, text: string): Promise<SqlOutcome> {
  const from = performance.now();
  const results: SqlTable[] = [];
  const notices: string[] = [];
  const outcome = (failure: SqlOutcome["failure"], isCommitted: boolean): SqlOutcome => {
    const uncommittedFrom = results.findLastIndex(({ tag }) => tag === "COMMIT" || tag === "PREPARE TRANSACTION") + 1;
    const isAll = isCommitted || uncommittedFrom === results.length;
    return { results, notices, ms: performance.now() - from, failure, ...(isAll ? {} : { uncommittedFrom }) };
  };
  try {
    await using opened = await open(({ severity, message }) => {
      if (notices.length < NOTICES_MAX) notices.push(`${severity}: ${truncate(message, MESSAGE_MAX)}`);
    });
    const { session } = opened;
    const reader = new ResultReader(session);
    for await (const result of session.query(text)) {
      const table = await reader.read(result, isOneQuery(text));
      results.push(table);
      if (table.tag === "") break;
    }
    if (session.transaction === "none") return outcome(null, true);
    notices.push("WARNING: the open transaction was rolled back, because each run uses a new session");
    return outcome(null, false);
  } catch (error) {
    return outcome(failureOf(error), false);
  }
}

/**
 * True if the text is a single query, whose result can be abandoned early. Abandoning other statements would roll back
 * their writes. A semicolon inside a string literal gives a false negative, which only costs time.
 */
const isOneQuery = (text: string): boolean => /^\s*(select|table|values)\b[^;]*(;\s*)?$/i.test(text);

/** A plan does not depend on the values of its parameters, so they are all NULL. */
async function plan(open: OpenSession, text: string): Promise<SqlOutcome> {
  const from = performance.now();
  try {
    await using opened = await open();
    const { session } = opened;
    await startStatement(session, "begin read only");
    const result = await startStatement(session, `explain (format json) ${text}`);
    const results = [await new ResultReader(session).read(result, false)];
    return { results, notices: [], ms: performance.now() - from, failure: null };
  } catch (error) {
    return { results: [], notices: [], ms: performance.now() - from, failure: failureOf(error) };
  }
}

async function* exportRows(open: OpenSession, text: string): AsyncGenerator<readonly ServerEvent[]> {
  const events = (event: ExportEvent): readonly ServerEvent[] => [{ type: event.type, json: JSON.stringify(event) }];
  try {
    await using opened = await open();
    const { session } = opened;
    await startStatement(session, "begin read only");
    const result = await startStatement(session, text);
    if (result.type !== "rows") throw new SqlError("42809", "the statement returns no rows to export");
    yield events({ type: "columns", columns: columnsOf(result) });
    for await (const rows of textRows(result, session)) yield events({ type: "rows", rows });
    yield events({ type: "end", failure: null });
  } catch (error) {
    yield events({ type: "end", failure: failureOf(error) });
  }
}
