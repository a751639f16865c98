/** Attaches the logs of subscriptions to tables, in a SQL session of their own. */
import { AlthingError, type ErrorCode } from "../../base/errors.ts";
import type { SqlListener, SqlPermissions, SqlServer } from "../../sql/contract/sql-session.ts";
import type { TableSubscriptions } from "../../sql/contract/table-changes.ts";
import { hasState, SqlError } from "../../sql/sql-error.ts";
import type { TableLogs } from "./subscriptions.ts";

export interface TableClient {
  readonly user: string;
  /** Undefined: all permissions. */
  permissionsOf(database: string): SqlPermissions | undefined;
}

const NODE: TableClient = { user: "althing", permissionsOf: () => undefined };
const ignore = (): void => undefined;
const listener: SqlListener = { notice: ignore, notification: ignore, setting: ignore };

export function tableLogs(sql: Pick<SqlServer, "open">, client: TableClient = NODE): TableLogs {
  const inSession = async (database: string, work: (tables: TableSubscriptions) => Promise<unknown>): Promise<void> => {
    const permissions = client.permissionsOf(database);
    const session = await sql.open({ user: client.user, database, settings: new Map(), listener, permissions });
    try {
      await work(session.subscriptions);
    } finally {
      await session.close();
    }
  };
  return {
    attach: (database, table, log) =>
      inSession(database, (tables) => tables.subscribe(table, log)).catch((error: unknown) => {
        throw translated(`subscribe to the table ${table}`, error);
      }),
    detach: (database, log) =>
      inSession(database, (tables) => tables.unsubscribe(log)).catch((error: unknown) => {
        if (!hasState(error, "3D000")) throw translated("remove the subscription", error); // else it was dropped
      }),
  };
}

function translated(action: string, error: unknown): unknown {
  if (!(error instanceof SqlError)) return error;
  const code = codeOf(error.sqlState);
  const next = code === "NOT_FOUND" ? "; create it before the engine opens" : "";
  return new AlthingError(code, `Cannot ${action}: ${error.message}${next}`, { cause: error });
}

function codeOf(state: string): ErrorCode {
  if (["42P01", "3D000", "3F000"].includes(state)) return "NOT_FOUND";
  if (state === "42501" || state.startsWith("28")) return "ACCESS_DENIED";
  return /^(40|5)/.test(state) ? "UNREACHABLE" : "REQUEST_INVALID";
}
