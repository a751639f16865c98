/**
 * The calls with which jobs read queries and load tables (design/jobs.md#outputs), for `jobs/table-sink.ts` and
 * `query-input.ts`.
 * Leaves  the statements to `sql/session/job-session.ts`.
 *
 * job-sql/as-caller. Each call runs in its own SQL session with the caller's permissions, and ends with its connection.
 * job-sql/outlives-job-token. A session does not end when the token that a node has issued to a job expires. The job
 *     has a new token by then, but a load or a query cannot be resumed. A revocation does end the session.
 * job-sql/own-receipt. The key of a receipt includes its user, so a user cannot withdraw another user's load.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import { isJobToken, isUser, type Principal } from "../../access/principal.ts";
import { parseRequest } from "../../api/fields.ts";
import { type jobSqlRoutes, type LoadResponse, loadRequest, rowsRequest } from "../../api/jobs.ts";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError, type ErrorCode } from "../../base/errors.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import { newSnapshot } from "../../database/held-snapshot.ts";
import { API_PREFIX } from "../../database/remote/api-path.ts";
import { QUERY, QUERY_SUCCEEDED, queryOf, ROWS_END, tableNameOf } from "../../mapreduce/sql-locations.ts";
import type { Observer } from "../../ports/observer.ts";
import { LoadReceipts } from "../../services/load-receipts.ts";
import { SessionPermissions } from "../../services/sql-permissions.ts";
import type { JobSession, JobSessions } from "../../sql/contract/job-session.ts";
import { isRaised, SqlError } from "../../sql/sql-error.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { S3Error } from "../../wire/aws/s3-error.ts";
import type { ClientBudget } from "../client-budget.ts";
import { apiFailure } from "../http/api-error.ts";
import type { HttpAccess } from "../http/http-access.ts";
import { respondJson } from "../http/respond.ts";
import { discardBody, HttpBody } from "../s3/http-body.ts";
import { jsonOf, verified } from "./api.ts";
import { BINARY_HEADERS, failDownload, receiveApiBody, sendDownload } from "./api-body.ts";
import { signedDigest } from "./file-guard.ts";
import type { Handlers } from "./route.ts";

export const LOAD_PATH: string = `${API_PREFIX}job-sql/load`;
export const ROWS_PATH: string = `${API_PREFIX}job-sql/rows`;

export interface JobSqlOptions {
  readonly sql: JobSessions;
  readonly service: TransactionService;
  readonly http: HttpAccess;
  readonly budget: ClientBudget;
  readonly observer: Observer;
}

/** A load is rolled back if its client sends nothing for this long. */
const IDLE_MS = 60_000;
/** As for the header of a job, which contains the query. */
const QUERY_BYTES_MAX = 256 * 1024;

/** What a session is opened for. `action` completes "Cannot …". */
interface Call {
  readonly principal: Principal;
  readonly database: string;
  readonly action: string;
  readonly signal: AbortSignal;
}

export class JobSql {
  readonly #options: JobSqlOptions;
  readonly #receipts: LoadReceipts;

  constructor(options: JobSqlOptions) {
    this.#options = options;
    this.#receipts = new LoadReceipts(options.service, options.http.access);
  }

  handlers(): Handlers<typeof jobSqlRoutes> {
    return {
      check: async ({ input: { table, mode }, ...call }) => {
        const name = tableNameOf(table);
        const check = (session: JobSession) => session.check({ ...name, mode });
        return { columns: await this.#inSession({ ...call, ...name, action: `write ${table}` }, check) };
      },
      withdraw: async ({ input: { table, job: id }, ...call }) => {
        const receipt = this.#receipts.of(call.principal, id, "withdrawn");
        const put = (session: JobSession) => session.putReceipt(receipt);
        const found = await this.#inSession({ ...call, ...tableNameOf(table), action: `write ${table}` }, put);
        await this.#receipts.removeExpired(id);
        return { outcome: this.#receipts.outcomeIn(found ?? receipt.value) };
      },
      ranges: async ({ input: { input, at }, ...call }) => {
        const { database, sql, action } = queryOf(input);
        const snapshot = await this.#snapshot(call.principal, database, at);
        const ranges = await this.#inSession({ ...call, database, action }, (session) => session.ranges(sql, snapshot));
        return { ranges: ranges?.map(({ from, to = from }) => ({ from: from.toBase64(), to: to.toBase64() })) ?? null };
      },
    };
  }

  /** Call it before the snapshot of a job's input. A new cluster creates its databases only for the first session. */
  async prepareInput(call: Pick<Call, "principal" | "signal">, input: string): Promise<void> {
    if (input.startsWith(QUERY)) await this.#inSession({ ...call, ...queryOf(input) }, () => Promise.resolve());
  }

  /** `PUT job-sql/load?table=…&mode=…&job=…`, with JSON lines as its body. */
  serveLoad(request: IncomingMessage, response: ServerResponse): boolean {
    if (request.method !== "PUT") return false;
    const body = new HttpBody(request, response, IDLE_MS);
    const discard = (): void => {
      if (!request.complete && !response.destroyed) discardBody(request, response, body.expectsContinue);
    };
    this.#load(response, body).then(
      (result) => {
        discard();
        respondJson(response, 200, `${JSON.stringify(result)}\n`);
      },
      (error: unknown) => {
        discard();
        failDownload(response, error, LOAD_PATH, this.#options.observer);
      },
    );
    return true;
  }

  async #load(response: ServerResponse, body: HttpBody): Promise<LoadResponse> {
    const { url = "", headers } = response.req;
    const signal = closeOf(response);
    const principal = await this.#options.http.authorize(response.req, "handler", "load a table");
    const given = Object.fromEntries(new URLSearchParams(url.slice(LOAD_PATH.length)));
    const { table, mode, job: id } = parseRequest(loadRequest, given, "load the table");
    if ((signedDigest(headers) ?? headers["content-md5"]) !== undefined)
      throw new AlthingError("REQUEST_INVALID", `Cannot write ${table}: a digest of the body is not supported here`);
    const name = tableNameOf(table);
    const receipt = this.#receipts.of(principal, id, "delivered");
    return await this.#inSession(
      { principal, signal, ...name, action: `write ${table}` },
      async (session): Promise<LoadResponse> => {
        try {
          const known = await this.#receipts.get(principal, id); // saves the work; the load checks it again
          const found = known ?? (await session.load({ ...name, mode }, chunksOf(body, table), receipt));
          await this.#receipts.removeExpired(id);
          return { outcome: this.#receipts.outcomeIn(found ?? receipt.value) };
        } catch (error) {
          if (!(error instanceof SqlError && /^(22|23|P0)/.test(error.sqlState))) throw error;
          const {
            message,
            detail,
            fields: { where },
          } = error;
          return { outcome: "rejected", message, detail: detail?.slice(0, 1_000), where };
        }
      },
    );
  }

  /** `POST job-sql/rows` responds with JSON lines, the byte `ROWS_END`, and the outcome of the query. */
  serveRows(request: IncomingMessage, response: ServerResponse): boolean {
    if (request.method !== "POST") return false;
    const { http, budget, observer } = this.#options;
    const signal = closeOf(response);
    const fail = (error: unknown): void => {
      request.resume();
      failDownload(response, error, ROWS_PATH, observer);
    };
    http.authorize(request, "handler", "read a query").then((principal) => {
      receiveApiBody(response, { bytesMax: QUERY_BYTES_MAX, budget, principal, what: "query" }, (bytes) => {
        this.#rows({ principal, signal }, () => jsonOf(verified(bytes(), request.headers)), response).catch(fail);
      });
    }, fail);
    return true;
  }

  async #rows(call: Pick<Call, "principal" | "signal">, read: () => unknown, response: ServerResponse): Promise<void> {
    const { input, at, range } = parseRequest(rowsRequest, read(), "read the query");
    const { database, sql, action } = queryOf(input);
    const snapshot = await this.#snapshot(call.principal, database, at);
    const { observer } = this.#options;
    async function* pages(session: JobSession): AsyncGenerator<Uint8Array, void, undefined> {
      let outcome = QUERY_SUCCEEDED;
      try {
        for await (const page of session.lines(sql, snapshot, range)) yield utf8(page);
      } catch (error) {
        if (!response.headersSent) throw error;
        outcome = JSON.stringify(apiFailure(translated(error, action), ROWS_PATH, observer).body);
      }
      yield utf8(`${String.fromCharCode(ROWS_END)}${outcome}`);
    }
    await this.#inSession({ ...call, database, action }, (session) =>
      sendDownload(response, pages(session), 200, BINARY_HEADERS),
    );
  }

  /** A read at a future timestamp would block all writes before it. */
  async #snapshot(principal: Principal, name: string, at: number): Promise<Timestamp> {
    const { http, service } = this.#options;
    const resource = { type: "database", name } as const;
    await http.access.whenCurrent(principal, http.access.allow(principal, "read", resource));
    http.access.require(principal, "read", resource, "read the query");
    if (at <= (await newSnapshot(service))) return timestamp(at);
    throw new AlthingError("REQUEST_INVALID", "Cannot read the query: its snapshot is in the future");
  }

  /** job-sql/as-caller */
  async #inSession<T>(call: Call, work: (session: JobSession) => Promise<T>): Promise<T> {
    const { principal, database, action, signal } = call;
    const { sql, http } = this.#options;
    const resource = { type: "database", name: database } as const;
    await http.access.whenCurrent(principal, http.access.allow(principal, "connect", resource));
    http.access.require(principal, "connect", resource, action);
    let session: JobSession | undefined;
    const close = (): void => void session?.close();
    const permissions = new SessionPermissions(http.access, withoutJobExpiry(principal), database);
    const stopWatching = permissions.watch(close);
    signal.addEventListener("abort", close);
    try {
      session = await sql.openForJob({
        user: isUser(principal) ? principal.user : "althing",
        permissions,
        database,
        settings: new Map([
          ["application_name", "althing job"],
          // A query would count as idle while it runs. The request's own timeouts end the session of a stalled client.
          ["idle_in_transaction_session_timeout", "0"],
        ]),
        listener: { notice: () => undefined, notification: () => undefined, setting: () => undefined },
      });
      if (signal.aborted) throw new AlthingError("ABORTED", `Cannot ${action}: the client has disconnected`);
      return await work(session);
    } catch (error) {
      throw translated(error, action);
    } finally {
      stopWatching();
      signal.removeEventListener("abort", close);
      await session?.close();
    }
  }
}

/** job-sql/outlives-job-token */
function withoutJobExpiry(principal: Principal): Principal {
  return isJobToken(principal) ? { ...principal, expiresAtMs: undefined } : principal;
}

function closeOf(response: ServerResponse): AbortSignal {
  const closed = new AbortController();
  response.once("close", () => closed.abort());
  return closed.signal;
}

async function* chunksOf(body: HttpBody, table: string): AsyncGenerator<Uint8Array, void, undefined> {
  try {
    // COPY retains what it is given, and the body frees it.
    for (let chunk = await body.next(); chunk !== undefined; chunk = await body.next()) yield new Uint8Array(chunk);
  } catch (cause) {
    if (!(cause instanceof S3Error)) throw cause;
    throw new AlthingError("TIMEOUT", `Cannot write ${table}: its rows did not arrive`, { cause });
  }
}

/** By the beginning of an SQLSTATE. The job fails after any other error. */
const codes: readonly (readonly [RegExp, ErrorCode])[] = [
  [/^(42501|28)/, "ACCESS_DENIED"],
  [/^(42P01|3D000|3F000|58P01)/, "NOT_FOUND"],
  [/^(40001|40P01|55P03)/, "TXN_RETRY"],
  [/^(57P03|53300|53400)/, "GROUP_OVERLOADED"],
  [/^(40003|57P01|58)/, "OUTCOME_UNKNOWN"],
  [/^42/, "REQUEST_INVALID"],
];

function translated(error: unknown, action: string): unknown {
  if (!(error instanceof SqlError)) return error;
  const { sqlState, message, detail, hint } = error;
  const found = codes.find(([pattern]) => pattern.test(sqlState))?.[1];
  const code = found === undefined || (found === "OUTCOME_UNKNOWN" && isRaised(error)) ? "JOB_FAILED" : found;
  const notes = [detail, hint].flatMap((note) => note?.slice(0, 1_000).replace(/\.$/, "") ?? []);
  return new AlthingError(code, [`Cannot ${action}: ${message}`, ...notes].join(". "), { cause: error });
}
