/** The connections of `node.sql`: sessions of the node's own SQL server, without the wire protocol. */
import { ByteWriter, utf8 } from "../base/bytes.ts";
import type { NotificationInbox } from "../client/sql/notification-inbox.ts";
import {
  COPY_CHUNK_BYTES,
  type CopyData,
  EMPTY_RESPONSE,
  type SqlRequest,
  type SqlResponse,
} from "../client/sql/sql-service.ts";
import { type SqlConnection, SqlSessions, throwIfCancelled } from "../client/sql/sql-sessions.ts";
import { HELD_OVERHEAD_BYTES } from "../sql/budget/size-limits.ts";
import type {
  CopyInResult,
  CopyOutResult,
  ParameterReader,
  RowsResult,
  SqlListener,
  SqlResult,
  SqlServer,
  SqlSession,
} from "../sql/contract/sql-session.ts";
import { SqlError } from "../sql/sql-error.ts";

const ignore = (): undefined => undefined;
const NONE: readonly never[] = [];

export function localSqlSessions(server: Pick<SqlServer, "open">): SqlSessions {
  return new SqlSessions(async () => {
    const listener = new Listener();
    const session = await server.open({ user: "althing", database: "althing", settings: new Map(), listener });
    return new LocalConnection(session, listener);
  });
}

class Listener implements SqlListener {
  inbox: NotificationInbox | undefined;
  endedBy: SqlError | undefined;
  readonly notice: SqlListener["notice"] = ({ severity, message }) => this.inbox?.notice(severity, message);
  readonly setting = ignore;
  readonly notification: SqlListener["notification"] = (notification) => this.inbox?.push(notification);
  readonly terminated = (error: SqlError): void => {
    this.endedBy = error;
    this.inbox?.fail(error);
  };
}

class LocalConnection implements SqlConnection {
  readonly #session: SqlSession;
  readonly #listener: Listener;
  hasState = false;

  constructor(session: SqlSession, listener: Listener) {
    this.#session = session;
    this.#listener = listener;
  }

  get isBroken(): boolean {
    return this.#session.isClosed || this.#listener.inbox !== undefined;
  }

  get endedBy(): SqlError | undefined {
    return this.#listener.endedBy;
  }

  get inTransaction(): boolean {
    return this.#session.transaction !== "none";
  }

  async run({ text, parameters, needsSafeIntegers, copy }: SqlRequest, signal?: AbortSignal): Promise<SqlResponse> {
    const session = this.#session;
    try {
      if (parameters === undefined) return await runScript(session, text, copy, signal);
      throwIfCancelled(signal);
      const reserved = { bytes: 0 };
      const limits = { needsSafeIntegers, reserved };
      const read = readerOf(parameters);
      const called =
        session.call({ name: "", parse: { text, parameterTypes: NONE }, read, formats: NONE, limits }) ??
        bind(session, text, read).then(() => {
          throwIfCancelled(signal);
          return session.execute("", 0, true, { limits });
        });
      const result = called instanceof Promise ? await called : called;
      if (result.type === "done") return { columns: NONE, rows: NONE, tag: result.tag };
      return await responseOf(session, result, reserved.bytes);
    } catch (error) {
      session.fail(); // the session has not seen an invalid parameter or a cancellation between two calls
      throw error;
    } finally {
      try {
        const synced = session.sync();
        if (synced !== undefined) await synced;
      } finally {
        this.hasState = session.transaction === "none" && session.endPooledUse();
      }
    }
  }

  cancel(): void {
    this.#session.cancel();
  }

  deliverTo(inbox: NotificationInbox): void {
    this.#listener.inbox = inbox;
  }

  close(): Promise<void> {
    return this.#session.close();
  }
}

async function runScript(
  session: SqlSession,
  text: string,
  { read, write }: CopyData = {},
  signal?: AbortSignal,
): Promise<SqlResponse> {
  throwIfCancelled(signal);
  let tag = "";
  for await (const result of session.query(text)) {
    if (result.type === "copy-in" && read !== undefined) tag = await copyIn(result, read);
    else if (result.type === "copy-out" && write !== undefined) tag = await copyOut(session, result, write);
    else if (result.type !== "rows") await responseOf(session, result);
    else while ((await result.next()) !== undefined); // the rows are discarded
  }
  return { ...EMPTY_RESPONSE, tag };
}

async function copyIn(result: CopyInResult, read: NonNullable<CopyData["read"]>): Promise<string> {
  for (;;) {
    const chunk = await read().catch(() => result.fail("the source of the data has failed"));
    if (chunk === undefined) return await result.finish();
    await result.write(chunk);
  }
}

async function copyOut(
  { environment }: SqlSession,
  result: CopyOutResult,
  write: NonNullable<CopyData["write"]>,
): Promise<string> {
  let chunk = new ByteWriter();
  for (let lines = await result.next(); lines !== undefined; lines = await result.next()) {
    for (const line of lines) {
      for (const piece of typeof line === "function" ? line(environment) : [line]) {
        chunk.raw(typeof piece === "string" ? utf8(piece) : piece);
        if (chunk.length < COPY_CHUNK_BYTES) continue;
        await write(chunk.finish());
        chunk = new ByteWriter(COPY_CHUNK_BYTES);
      }
    }
  }
  if (chunk.length > 0) await write(chunk.finish());
  return result.tag;
}

const readerOf =
  (parameters: readonly (string | null)[]): ParameterReader =>
  ({ parameterTypes }, environment) => {
    if (parameters.length !== parameterTypes.length) {
      const counts = `the statement has ${parameterTypes.length} parameters, and ${parameters.length} were given`;
      throw new SqlError("08P01", counts);
    }
    return parameters.map((value, i) => {
      if (value?.includes("\0") === true)
        throw new SqlError("22021", 'invalid byte sequence for encoding "UTF8": 0x00');
      return value === null ? null : (parameterTypes[i]?.parse(value, -1, environment) ?? null);
    });
  };

async function bind(session: SqlSession, text: string, read: ParameterReader): Promise<void> {
  const description = await session.prepare("", text, []);
  await session.bind("", "", read(description, session.environment));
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
      return await result.fail("COPY FROM STDIN needs sql.copyFrom() or a PostgreSQL driver");
    case "copy-out":
      throw new SqlError("0A000", "COPY TO STDOUT needs sql.copyTo()");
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
