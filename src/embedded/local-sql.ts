/** The connections of `node.sql`: sessions of the node's own SQL server, without the wire protocol. */
import { EMPTY_RESPONSE, type SqlRequest, type SqlResponse } from "../client/sql/sql-service.ts";
import { type SqlConnection, SqlSessions, throwIfCancelled } from "../client/sql/sql-sessions.ts";
import { HELD_OVERHEAD_BYTES } from "../sql/budget/size-limits.ts";
import type { RowsResult, SqlResult, SqlServer, SqlSession } from "../sql/contract/sql-session.ts";
import { SqlError } from "../sql/sql-error.ts";

const ignore = (): undefined => undefined;

export function localSqlSessions(server: SqlServer): SqlSessions {
  return new SqlSessions(async () => {
    const listener = { notice: ignore, notification: ignore, setting: ignore };
    const session = await server.open({ user: "althing", database: "althing", settings: new Map(), listener });
    return new LocalConnection(session);
  });
}

class LocalConnection implements SqlConnection {
  readonly #session: SqlSession;
  hasState = false;

  constructor(session: SqlSession) {
    this.#session = session;
  }

  get isBroken(): boolean {
    return this.#session.isClosed;
  }

  get inTransaction(): boolean {
    return this.#session.transaction !== "none";
  }

  async run({ text, parameters, needsSafeIntegers }: SqlRequest, signal?: AbortSignal): Promise<SqlResponse> {
    const session = this.#session;
    try {
      if (parameters === undefined) return await runScript(session, text, signal);
      await bind(session, text, parameters);
      throwIfCancelled(signal);
      const reserved = { bytes: 0 };
      const result = await session.execute("", 0, true, { limits: { needsSafeIntegers, reserved } });
      return await responseOf(session, result, reserved.bytes);
    } catch (error) {
      session.fail(); // the session has not seen an invalid parameter or a cancellation between two calls
      throw error;
    } finally {
      await this.#sync();
    }
  }

  async #sync(): Promise<void> {
    try {
      await this.#session.sync();
    } finally {
      this.hasState = !this.inTransaction && this.#session.endPooledUse();
    }
  }

  cancel(): void {
    this.#session.cancel();
  }

  close(): Promise<void> {
    return this.#session.close();
  }
}

async function runScript(session: SqlSession, text: string, signal: AbortSignal | undefined): Promise<SqlResponse> {
  throwIfCancelled(signal);
  for await (const result of session.query(text)) {
    if (result.type !== "rows") await responseOf(session, result);
    else while ((await result.next()) !== undefined); // the rows are discarded
  }
  return EMPTY_RESPONSE;
}

async function bind(session: SqlSession, text: string, parameters: readonly (string | null)[]): Promise<void> {
  const { parameterTypes } = await session.prepare("", text, []);
  if (parameters.length !== parameterTypes.length) {
    const counts = `the statement has ${parameterTypes.length} parameters, and ${parameters.length} were given`;
    throw new SqlError("08P01", counts);
  }
  const values = parameters.map((value, i) => {
    if (value?.includes("\0") === true) throw new SqlError("22021", 'invalid byte sequence for encoding "UTF8": 0x00');
    return value === null ? null : (parameterTypes[i]?.parse(value, -1, session.environment) ?? null);
  });
  await session.bind("", "", values);
}

async function responseOf(session: SqlSession, result: SqlResult, reservedBytes = 0): Promise<SqlResponse> {
  switch (result.type) {
    case "empty":
      return EMPTY_RESPONSE;
    case "done":
      return { columns: [], rows: [], tag: result.tag };
    case "rows": {
      const rows = await readRows(session, result, reservedBytes);
      const columns = result.columns.map(({ name, type }) => ({
        name,
        oid: (type.base ?? type).oid,
        ...(type.element === undefined ? {} : { element: (type.element.base ?? type.element).oid }),
      }));
      return { columns, rows, tag: result.end?.type === "done" ? result.end.tag : "" };
    }
    case "copy-in":
      return await result.fail("COPY FROM STDIN needs a PostgreSQL driver");
    case "copy-out":
      throw new SqlError("0A000", "COPY TO STDOUT needs a PostgreSQL driver");
  }
}

/** The whole result is in memory immediately, so it counts against the statement's budget. */
async function readRows(
  { environment }: SqlSession,
  result: RowsResult,
  reservedBytes: number,
): Promise<SqlResponse["rows"]> {
  const rows: (readonly (string | null)[])[] = [];
  const { budget } = environment;
  budget.hold(reservedBytes);
  let [bytes, heldBytes] = [0, reservedBytes];
  try {
    for (let batch = await result.next(); batch !== undefined; batch = await result.next()) {
      for (const row of batch) {
        if (budget.isDue) await budget.pause();
        const strings = row.map((value, i) =>
          value === null ? null : (result.columns[i]?.type.textOf(value, environment) ?? null),
        );
        const size = strings.reduce(
          (sum, text) => sum + HELD_OVERHEAD_BYTES + (text?.length ?? 0),
          HELD_OVERHEAD_BYTES,
        );
        bytes += size;
        if (bytes > heldBytes) budget.hold(bytes - heldBytes);
        heldBytes = Math.max(heldBytes, bytes);
        rows.push(strings);
      }
    }
    return rows;
  } finally {
    budget.release(heldBytes);
  }
}
