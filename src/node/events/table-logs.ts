/** Attaches the logs of subscriptions to tables, and drops replication slots, in a SQL session of their own. */
import { AlthingError, type ErrorCode } from "../../base/errors.ts";
import type { SqlListener, SqlPermissions, SqlServer, SqlSession } from "../../sql/contract/sql-session.ts";
import type { WrittenTable } from "../../sql/contract/table-changes.ts";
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

type Server = Pick<SqlServer, "open">;

async function inSession<T>(
  sql: Server,
  client: TableClient,
  database: string,
  work: (session: SqlSession) => Promise<T>,
  { isAccessCheck = false } = {},
) {
  const { user } = client;
  const permissions = client.permissionsOf(database);
  const session = await sql.open({ user, database, settings: new Map(), listener, permissions, isAccessCheck });
  try {
    return await work(session);
  } finally {
    await session.close();
  }
}

export function tableLogs(sql: Server, client: TableClient = NODE): TableLogs {
  return {
    attach: (database, table, log, column) =>
      inSession(sql, client, database, async (it) => {
        await it.subscriptions.subscribe(table, log, column);
      }).catch((error: unknown) => {
        throw translated(`subscribe to the table ${table}`, error, "; create it before the engine opens");
      }),
    detach: (database, log) =>
      inSession(sql, client, database, (it) => it.subscriptions.unsubscribe(log)).catch((error: unknown) => {
        if (!hasState(error, "3D000")) throw translated("remove the subscription", error); // else it was dropped
      }),
  };
}

/** As `TableSubscriptions.authorize`, but fails with ACCESS_DENIED. */
export function authorizeTableLog(
  sql: Server,
  client: TableClient,
  database: string,
  log: string,
  written: readonly WrittenTable[],
): Promise<boolean> {
  return inSession(sql, client, database, (it) => it.subscriptions.authorize(log, written), { isAccessCheck: true })
    .catch((error: unknown) => {
      if (!hasState(error, "3D000")) throw error;
      // The database was dropped. feed/written-under-policies: `ddl` counts as ownership only together with `read`.
      if (written.some((it) => it.hasRowSecurity)) client.permissionsOf(database)?.require("read", database);
      return false;
    })
    .catch((error: unknown) => {
      throw translated("subscribe to the table", error);
    });
}

/** Fails with NOT_FOUND, ACCESS_DENIED, and with CONFLICT while the slot has a consumer. */
export function dropSlot(sql: Server, client: TableClient, database: string, slot: string): Promise<void> {
  return inSession(sql, client, database, (it) => it.replication.dropSlot(slot, false)).catch((error: unknown) => {
    throw translated(`drop the replication slot ${slot}`, error);
  });
}

/** Drops the slots of all databases, while `isWanted` holds. Fails with AlthingError. */
export async function dropSlots(
  sql: Pick<SqlServer, "open" | "databases">,
  isWanted: () => Promise<boolean>,
): Promise<void> {
  const dropAll = async (session: SqlSession): Promise<void> => {
    const names: string[] = [];
    const query = "SELECT slot_name::text FROM pg_catalog.pg_replication_slots WHERE database = current_database()";
    for await (const result of session.query(query)) {
      if (result.type !== "rows") continue;
      for (let rows = await result.next(); rows !== undefined; rows = await result.next())
        for (const [name] of rows) names.push(name as string); // the column is text
    }
    for (const name of names) {
      if (!(await isWanted())) return;
      await session.replication.dropSlot(name, true).catch((error: unknown) => {
        if (!hasState(error, "42704")) throw error; // another node has dropped it
      });
    }
  };
  try {
    for (const database of await sql.databases())
      await inSession(sql, NODE, database, dropAll, { isAccessCheck: true });
  } catch (error) {
    throw translated("drop the replication slots of the parent", error);
  }
}

function translated(action: string, error: unknown, ifMissing = ""): unknown {
  if (!(error instanceof SqlError)) return error;
  const code = codeOf(error.sqlState);
  const next = code === "NOT_FOUND" ? ifMissing : "";
  return new AlthingError(code, `Cannot ${action}: ${error.message}${next}`, { cause: error });
}

function codeOf(state: string): ErrorCode {
  if (["42P01", "3D000", "3F000", "42704"].includes(state)) return "NOT_FOUND";
  if (state === "55006") return "CONFLICT";
  if (state === "42501" || state.startsWith("28")) return "ACCESS_DENIED";
  return /^(40|5)/.test(state) ? "UNREACHABLE" : "REQUEST_INVALID";
}
