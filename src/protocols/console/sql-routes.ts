/**
 * The console's SQL routes. Each request runs in its own session, like `psql -c`.
 *
 * console/sql-as-caller. The session has the permissions of the caller, as a PostgreSQL connection would.
 * console/sql-result-limit. A response has at most `ROWS_MAX` rows and about `BYTES_MAX` bytes, regardless of the
 *     result size.
 */

import type { IncomingMessage } from "node:http";
import type { Authorizer } from "../../access/authorizer.ts";
import { isUser, type Principal } from "../../access/principal.ts";
import type { sqlPageRoutes } from "../../api/console.ts";
import type { SqlFailure, SqlOutcome, SqlOutline, SqlTable } from "../../api/console-pages.ts";
import { AlthingError, isCoreError } from "../../base/errors.ts";
import { SessionPermissions } from "../../services/sql-permissions.ts";
import type { ClientConnection } from "../../sql/contract/activity.ts";
import type {
  RowsResult,
  SqlResult,
  SqlServer,
  SqlSession,
  SqlSessionOptions,
} from "../../sql/contract/sql-session.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { TrustedProxies } from "../../wire/trusted-proxies.ts";
import type { Handlers } from "../api/route.ts";
import { connectionOf } from "../pg/client-connection.ts";

export interface SqlRoutesOptions {
  readonly sql: SqlServer;
  readonly access: Authorizer;
  readonly proxies: TrustedProxies;
}

export const ROWS_MAX = 1_000;
const BYTES_MAX = 4 * 1024 * 1024;
/** The maximum length of one value. Longer values are truncated and marked. */
const VALUE_MAX = 100_000;
/** The maximum length of the remaining values in the row that exceeds `BYTES_MAX`. */
const LATE_VALUE_MAX = 100;
const NOTICES_MAX = 100;
/** Characters of a notice, and of each part of an error. */
const MESSAGE_MAX = 10_000;
const RELATIONS_MAX = 1_000;

export function sqlPageHandlers({ sql, access, proxies }: SqlRoutesOptions): Handlers<typeof sqlPageRoutes> {
  return {
    outline: async ({ input: { database: name }, principal }) => {
      for (const action of ["connect", "read"] as const)
        access.require(principal, action, { type: "database", name }, "list the tables");
      const found = await outline(sql, name);
      const mayConnect = (one: string): boolean => access.allow(principal, "connect", { type: "database", name: one });
      return { ...found, databases: found.databases.filter(mayConnect) };
    },
    run: async ({ input, signal, principal, request }) => {
      access.require(principal, "connect", { type: "database", name: input.database }, "run the statements");
      return await run({ sql, access }, principal, { ...input, connection: transportOf(request, proxies) }, signal);
    },
  };
}

/** Behind a trusted proxy, the TLS of the client counts, because bucket policies test it. Its cipher is unknown. */
function transportOf({ socket, headers }: IncomingMessage, proxies: TrustedProxies): ClientConnection {
  const { tls, ...plain } = connectionOf(socket);
  const { isSecure } = proxies.clientOf(plain.address ?? "", headers, tls !== undefined);
  return isSecure ? { ...plain, tls: tls ?? { version: "", cipher: "" } } : plain;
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

/** Runs the statements. Aborting the request cancels the running statement. */
async function run(
  { sql, access }: Pick<SqlRoutesOptions, "sql" | "access">,
  principal: Principal,
  { database, text, connection }: Pick<SqlSessionOptions, "database" | "connection"> & { readonly text: string },
  signal: AbortSignal,
): Promise<SqlOutcome> {
  const from = performance.now();
  const results: SqlTable[] = [];
  const notices: string[] = [];
  const budget = { rows: ROWS_MAX, bytes: BYTES_MAX };
  let failure: SqlFailure | null = null;
  let session: SqlSession | undefined;
  const cancel = (): void => session?.cancel();
  signal.addEventListener("abort", cancel);
  const permissions = new SessionPermissions(access, principal, database); // console/sql-as-caller
  const stopWatching = permissions.watch(() => void session?.close());
  try {
    session = await sql.open({
      user: isUser(principal) ? principal.user : "althing",
      permissions,
      database,
      ...(connection && { connection }),
      settings: new Map([["application_name", "console"]]),
      listener: {
        notice: ({ severity, message }) =>
          notices.length < NOTICES_MAX && notices.push(`${severity}: ${truncate(message, MESSAGE_MAX)}`),
        notification: () => undefined,
        setting: () => undefined,
      },
    });
    if (signal.aborted) return { results, notices, ms: 0, failure };
    for await (const result of session.query(text)) {
      const table = await read(result, session, { budget, canStopEarly: isOneQuery(text) });
      results.push(table);
      if (table.tag === "") break;
    }
    if (session.transaction !== "none")
      notices.push("WARNING: the open transaction was rolled back, because each run uses a new session");
  } catch (error) {
    if (!(error instanceof SqlError)) throw error;
    const { message, sqlState, fields } = error;
    const [detail, hint] = [fields.detail, fields.hint].map((it) =>
      it === undefined ? it : truncate(it, MESSAGE_MAX),
    );
    failure = { sqlState, message: truncate(message, MESSAGE_MAX), detail, hint, position: fields.position };
  } finally {
    stopWatching();
    signal.removeEventListener("abort", cancel);
    await session?.close();
  }
  return { results, notices, ms: performance.now() - from, failure };
}

/**
 * True if the text is a single query, whose result can be abandoned early. Abandoning other statements would roll back
 * their writes. A semicolon inside a string literal gives a false negative, which only costs time.
 */
const isOneQuery = (text: string): boolean => /^\s*(select|table|values)\b[^;]*(;\s*)?$/i.test(text);

interface ReadOptions {
  /** The remaining capacity of the response. Reading decrements it. */
  readonly budget: { rows: number; bytes: number };
  readonly canStopEarly: boolean;
}

async function read(result: SqlResult, session: SqlSession, options: ReadOptions): Promise<SqlTable> {
  switch (result.type) {
    case "empty":
      return { columns: [], rows: [], isTruncated: false, tag: "nothing to run" };
    case "done":
      return { columns: [], rows: [], isTruncated: false, tag: result.tag };
    case "copy-in":
      return await result.fail("COPY requires a PostgreSQL client such as psql");
    case "copy-out":
      throw new SqlError("0A000", "COPY TO STDOUT requires a PostgreSQL client such as psql");
    case "rows":
      return await readRows(result, session, options);
  }
}

/** Reads rows until the budget of the response is used up (console/sql-result-limit). */
async function readRows(
  result: RowsResult,
  session: SqlSession,
  { budget, canStopEarly }: ReadOptions,
): Promise<SqlTable> {
  const rows: (readonly (string | null)[])[] = [];
  const columns = result.columns.map(({ name, type, typmod }) => ({ name, type: type.nameWith(typmod) }));
  let isTruncated = false;
  for (let batch = await result.next(); batch !== undefined; batch = await result.next()) {
    for (const row of batch) {
      isTruncated = budget.rows === 0 || budget.bytes <= 0;
      if (isTruncated) break;
      if (session.environment.budget.isDue) await session.environment.budget.pause();
      const listed = row.map((value, i) => {
        const text = value === null ? null : (result.columns[i]?.type.textOf(value, session.environment) ?? "");
        const short = text === null ? null : truncate(text, budget.bytes > 0 ? VALUE_MAX : LATE_VALUE_MAX);
        budget.bytes -= 4 + (short?.length ?? 0);
        return short;
      });
      rows.push(listed);
      budget.rows--;
    }
    if (isTruncated && canStopEarly) break;
  }
  return { columns, rows, isTruncated, tag: result.end?.type === "done" ? result.end.tag : "" };
}

const truncate = (value: string, lengthMax: number): string =>
  value.length <= lengthMax ? value : `${value.slice(0, lengthMax)} … (${value.length} characters)`;
