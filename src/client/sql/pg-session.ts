/**
 * One connection of the `pg` driver to a node, with all values as strings. `connect().sql` and `althing sql` use it.
 * Source  PostgreSQL's documentation, section 55.2 (message flow).
 *
 * Statements are submitted as custom query objects, as `pg-cursor` does: `pg`'s own results lack the complete command
 * tag and the data of COPY TO STDOUT, and report an error before the transaction status is known.
 */

import { connect } from "node:net";
import type { Client, Connection, FieldDef } from "pg";
import { AlthingError } from "../../base/errors.ts";
import { SqlError, type SqlErrorFields } from "../../sql/sql-error.ts";
import { GENERATION_PARAMETER, POOLED_PARAMETER, SAFE_INTEGER_ROWS, TOKEN_PARAMETER } from "../../wire/pg-startup.ts";
import { type Credentials, tlsOptionsOf, tokenOf } from "../credentials.ts";
import { reasonOf } from "../socket-error.ts";
import { connectionLost } from "./failover-socket.ts";
import type { NotificationInbox } from "./notification-inbox.ts";
import { type CopyConnection, PgCopy } from "./pg-copy.ts";
import type { CopyData, SqlRequest, SqlResponse } from "./sql-service.ts";

export interface PgSessionOptions {
  readonly user: string;
  readonly database: string;
  readonly applicationName: string;
  /** Called only if the node requires a password. */
  readonly password: () => string;
  /** A token takes the place of `user` and `password`. */
  readonly credentials?: Credentials | undefined;
  /** The timeout for each node, including the login. */
  readonly connectTimeoutMs: number;
  /** Ends the attempts to connect. `open` then fails with its reason. */
  readonly signal?: AbortSignal;
  /** The node reports `hasState`, and keeps `currval` only until the end of a transaction. */
  readonly isPooled?: boolean;
  readonly onNotice?: (severity: string, notice: SqlError) => void;
}

export interface PgResponse extends SqlResponse {
  /** The data of COPY TO STDOUT, which may be binary. */
  readonly copied: readonly Uint8Array[];
}

/** An ErrorResponse or NoticeResponse, as `pg` parses it. */
type ServerMessage = Omit<SqlErrorFields, "position" | "internalPosition"> & {
  readonly severity?: string | undefined;
  readonly code?: string | undefined;
  readonly message?: string | undefined;
  readonly position?: string | undefined;
  readonly internalPosition?: string | undefined;
};

/** Members of `pg` that its type declarations omit. */
type Driver = Client & {
  readonly processID: number;
  readonly secretKey: number;
  ref(): void;
  unref(): void;
  getStartupConf(): object;
};

const CANCEL_REQUEST_CODE = 80_877_102;
/** A node that ignores a cancel request for this long loses the connection. */
export const CANCEL_MS = 5_000;

export class PgSession {
  /** The node of this session. */
  readonly url: string;
  /** As in `SqlConnection`. */
  endedBy: SqlError | undefined;
  readonly #client: Driver;
  #isLost = false;
  #hasState = false;

  private constructor(url: string, client: Driver) {
    this.url = url;
    this.#client = client;
    client.on("error", (error: ServerMessage) => {
      this.#isLost = true; // a running statement fails too
      if (error.severity !== undefined) this.endedBy ??= sqlErrorOf(error);
    });
    client.connection.on("parameterStatus", ({ parameterName }: { readonly parameterName: string }) => {
      this.#hasState ||= parameterName === POOLED_PARAMETER;
    });
  }

  /**
   * Connects to the first of `urls` that responds. Fails with `SqlError` if a node rejects the login, and with
   * AlthingError UNREACHABLE if none responds.
   */
  static async open(urls: readonly string[], options: PgSessionOptions): Promise<PgSession> {
    const { default: pg } = await import("pg");
    let failure: unknown;
    for (const url of urls) {
      options.signal?.throwIfAborted();
      const { hostname, port, protocol } = new URL(url);
      let passwordError: unknown;
      const host = hostname.replace(/^\[|\]$/g, "");
      const client = new pg.Client({
        host,
        port: port === "" ? (protocol === "https:" ? 443 : 80) : Number(port), // a URL omits the default port
        // Without `host`, `pg` verifies the certificate of an IP address against `localhost`.
        ssl: protocol === "https:" && { ...tlsOptionsOf(options.credentials), host },
        enableChannelBinding: true,
        keepAlive: true,
        keepAliveInitialDelayMillis: 10_000,
        user: options.user,
        database: options.database,
        application_name: options.applicationName,
        connectionTimeoutMillis: options.connectTimeoutMs,
        password: () => {
          try {
            return options.password();
          } catch (error) {
            throw (passwordError = error);
          }
        },
      });
      const token = tokenOf(options.credentials);
      if (token !== undefined) addStartupParameter(client as Driver, TOKEN_PARAMETER, token);
      const generation = options.credentials?.generation;
      if (generation !== undefined) addStartupParameter(client as Driver, GENERATION_PARAMETER, generation);
      if (options.isPooled === true) addStartupParameter(client as Driver, POOLED_PARAMETER, "on");
      client.on("notice", (notice) => options.onNotice?.(notice.severity ?? "NOTICE", sqlErrorOf(notice)));
      const session = new PgSession(url, client as Driver);
      const onAbort = (): void => void client.connection.stream.destroy();
      options.signal?.addEventListener("abort", onAbort);
      try {
        await client.connect();
        session.#client.unref(); // see `query`
        return session;
      } catch (error) {
        client.connection.stream.destroy();
        options.signal?.throwIfAborted();
        if (error === passwordError) throw error;
        failure = error instanceof pg.DatabaseError ? sqlErrorOf(error) : error;
        // Another node would reject the login too, unless this one is stopping, partitioned or out of connections.
        if (failure instanceof SqlError && !/^(?:57P0|53300)/.test(failure.code)) throw failure;
      } finally {
        options.signal?.removeEventListener("abort", onAbort);
      }
    }
    if (failure instanceof SqlError) throw failure;
    const message = `Cannot reach a node at ${urls.join(", ")}: ${reasonOf(failure)}`;
    throw new AlthingError("UNREACHABLE", message, { cause: failure });
  }

  get transaction(): "none" | "open" | "failed" {
    const status = this.#client.getTransactionStatus();
    return status === "T" ? "open" : status === "E" ? "failed" : "none";
  }

  /** As `SqlConnection.hasState`. */
  get hasState(): boolean {
    return this.#hasState;
  }

  get isLost(): boolean {
    return this.#isLost;
  }

  /**
   * Runs one statement with `parameters`, or any number of statements without. Fails with `SqlError`: 08006 if the
   * connection is lost. `needsSafeIntegers`, and with `parameters` also `before`: as in `SqlRequest`.
   */
  async query(
    text: string,
    parameters?: readonly (string | null)[],
    needsSafeIntegers = false,
    before: SqlRequest["before"] = [],
  ): Promise<readonly PgResponse[]> {
    return (await this.#submit({ text, parameters, needsSafeIntegers, before })).slice(before.length);
  }

  /** Runs one COPY, whose data passes through `data`. Returns its tag. Fails as `query` and `data.write` do. */
  async copy(text: string, data: CopyData): Promise<string> {
    const copy = new PgCopy(this.#client.connection as CopyConnection, data);
    try {
      return (await this.#submit({ text, parameters: undefined }, copy))[0]?.tag ?? "";
    } finally {
      copy.end();
      await copy.flushed();
    }
  }

  deliverTo(inbox: NotificationInbox): void {
    this.#client.on("notification", ({ channel, payload = "" }) => inbox.push({ channel, payload }));
    this.#client.on("notice", ({ severity, message }) => inbox.notice(severity, message));
    this.#client.on("error", (cause) => inbox.fail(connectionLost(cause)));
    if (this.#isLost) inbox.fail(connectionLost(undefined));
  }

  async #submit(request: SqlRequest, copy?: PgCopy): Promise<readonly PgResponse[]> {
    // In the protocol, it would end the text.
    if (request.text.includes("\0")) throw new SqlError("22021", 'invalid byte sequence for encoding "UTF8": 0x00');
    const client = this.#client;
    client.ref();
    this.#hasState = false; // the response reports it again
    try {
      return await new Promise((resolve, reject) => {
        client.query(this.#submittable(request, copy, resolve, reject));
      });
    } finally {
      client.unref(); // an idle connection does not keep the process alive
    }
  }

  /** The running statement fails with 57014. The request uses a new connection, so it may also hit the next one. */
  cancel(): void {
    const { host, port, processID, secretKey } = this.#client;
    const request = Buffer.alloc(16);
    for (const [i, value] of [16, CANCEL_REQUEST_CODE, processID, secretKey].entries())
      request.writeInt32BE(value | 0, i * 4);
    // A suspended node never closes the connection, which would keep this process alive.
    connect({ host, port, signal: AbortSignal.timeout(CANCEL_MS) })
      .on("error", () => undefined)
      .end(request);
  }

  /** Rolls back an open transaction, and ends a running statement. */
  async close(): Promise<void> {
    this.#client.ref();
    const ended = this.#client.end();
    this.#client.connection.stream.destroy(); // does not wait for a node that may be unresponsive
    await ended;
  }

  #submittable(
    { text, parameters, needsSafeIntegers, before = [] }: SqlRequest,
    copy: PgCopy | undefined,
    resolve: (results: readonly PgResponse[]) => void,
    reject: (error: SqlError) => void,
  ) {
    const results: PgResponse[] = [];
    let columns: SqlResponse["columns"] = [];
    let rows: (readonly (string | null)[])[] = [];
    let copied: Uint8Array[] = [];
    return {
      submit: (connection: Connection): void => {
        if (parameters === undefined) return connection.query(text);
        connection.stream.cork();
        // sql-pool/begin-first: they share one Sync, up to which the server skips everything after an error.
        for (const statement of before) {
          connection.parse({ name: "", text: statement.text, types: [] }, true);
          connection.bind({ values: [...statement.parameters] }, true);
          connection.execute({}, true);
        }
        connection.parse({ name: "", text, types: [] }, true);
        connection.bind({ values: [...parameters] }, true);
        connection.describe({ type: "P" }, true);
        connection.execute(needsSafeIntegers === true ? { rows: String(SAFE_INTEGER_ROWS >>> 0) } : {}, true);
        connection.sync();
        connection.stream.uncork();
      },
      handleRowDescription: ({ fields }: { readonly fields: readonly FieldDef[] }): void => {
        columns = fields.map(({ name, dataTypeID }) => ({ name, oid: dataTypeID }));
      },
      handleDataRow: ({ fields }: { readonly fields: readonly (string | null)[] }) => rows.push(fields),
      // `pg` reuses the memory of the chunk.
      handleCopyData: ({ chunk }: { readonly chunk: Buffer }) =>
        copy === undefined ? copied.push(Buffer.from(chunk)) : copy.receive(chunk),
      handleCopyInResponse: (connection: CopyConnection): void => {
        if (copy !== undefined) return void copy.send();
        connection.sendCopyFail("COPY FROM STDIN needs sql.copyFrom() or a PostgreSQL driver");
        if (parameters !== undefined) connection.sync(); // the server ignores a Sync that arrives during COPY
      },
      handleCommandComplete: ({ text: tag }: { readonly text: string }): void => {
        results.push({ columns, rows, tag, copied });
        [columns, rows, copied] = [[], [], []];
      },
      handleEmptyQuery: () => undefined,
      handleReadyForQuery: () => resolve(results),
      handleError: (error: ServerMessage, connection: Connection): void => {
        if (error.severity !== "ERROR") {
          this.#isLost = true;
          return reject(error.severity === undefined ? connectionLost(error) : sqlErrorOf(error));
        }
        const done = (): void => {
          connection.off("readyForQuery", done).off("end", done);
          reject(sqlErrorOf(error));
        };
        connection.on("readyForQuery", done).on("end", done);
      },
    };
  }
}

/** `pg` has no option for parameters of other servers. */
function addStartupParameter(client: Driver, name: string, value: string): void {
  const parameters = { ...client.getStartupConf(), [name]: value };
  client.getStartupConf = () => parameters;
}

function sqlErrorOf(error: ServerMessage): SqlError {
  const { code = "XX000", message = "", detail, hint, where, schema, table, column, dataType, constraint } = error;
  const position = error.position === undefined ? undefined : Number(error.position);
  const internalPosition = error.internalPosition === undefined ? undefined : Number(error.internalPosition);
  const internal = { internalQuery: error.internalQuery, internalPosition };
  const fields = { detail, hint, position, ...internal, where, schema, table, column, dataType, constraint };
  return new SqlError(code, message, Object.fromEntries(Object.entries(fields).filter(([, v]) => v !== undefined)));
}
