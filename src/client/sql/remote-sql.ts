/** The connections of `connect().sql`: PostgreSQL sessions over TCP, on the first node that responds. */

import { AlthingError, messageOf } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { Credentials } from "../credentials.ts";
import { copiesOut } from "./copy.ts";
import type { NotificationInbox } from "./notification-inbox.ts";
import { CANCEL_MS, PgSession } from "./pg-session.ts";
import { EMPTY_RESPONSE, type SqlRequest, type SqlResponse } from "./sql-service.ts";
import { type SqlConnection, SqlSessions, throwIfCancelled } from "./sql-sessions.ts";

export interface SqlLogin {
  /** Default: the name in the client certificate, else `althing`. */
  readonly user?: string;
  /** Default: the environment variable `PGPASSWORD`, else the profile's `passwordFile`. */
  readonly password?: string;
  /** Default `althing`. */
  readonly database?: string;
}

/** The first login also loads the node's SQL modules. */
export const CONNECT_MS = 10_000;
const NO_QUORUM = "57P03";

/** Throws AlthingError REQUEST_INVALID. */
export function checkSqlLogin(login: SqlLogin = {}): void {
  checkKnownOptions("connect: sql", login, ["user", "password", "database"]);
  for (const [name, value] of Object.entries(login)) {
    if (value === undefined || typeof value === "string") continue;
    throw new AlthingError("REQUEST_INVALID", `Cannot connect: sql.${name} must be a string`);
  }
}

export interface ResolvedLogin {
  readonly user: string;
  readonly database: string;
  /** Throws SqlError 28P01 if there is none. */
  readonly password: () => string;
  readonly credentials: Credentials;
}

export function resolveLogin(login: SqlLogin = {}, given: Credentials = {}): ResolvedLogin {
  // An explicit login takes precedence over a token.
  const credentials = (login.user ?? login.password) === undefined ? given : { ...given, token: undefined };
  const { user = credentials.user ?? "althing", database = "althing" } = login;
  const password = (): string => {
    const known = login.password ?? credentials.password;
    if (known !== undefined) return known;
    throw new SqlError("28P01", `user "${user}" needs a password`, {
      hint: "Set the option sql.password of connect().",
    });
  };
  return { user, database, password, credentials };
}

/** Opens no connection yet. */
export function remoteSqlSessions(urls: readonly string[], login?: SqlLogin, given?: Credentials): SqlSessions {
  const options = { ...resolveLogin(login, given), applicationName: "althing client", connectTimeoutMs: CONNECT_MS };
  const endpoints = new Endpoints(urls);
  return new SqlSessions(async (signal) => {
    const order = endpoints.inOrder();
    const suspect = (): void => endpoints.suspect(order[0] ?? "");
    signal?.addEventListener("abort", suspect, { once: true });
    try {
      const session = await PgSession.open(order, { ...options, isPooled: true });
      endpoints.prefer(session.url);
      return new RemoteConnection(session, endpoints);
    } finally {
      signal?.removeEventListener("abort", suspect);
    }
  }, CANCEL_MS);
}

/**
 * Chooses the node for new connections. A suspended node keeps its connections open and accepts new ones, so the only
 * sign of it is a caller that gives up. A node is suspected from then until it responds. So is a node that reports
 * that it has no quorum, because a partition may have cut it off from the others.
 */
export class Endpoints {
  readonly #urls: readonly string[];
  /** The latest suspect is last. */
  readonly #suspects = new Set<string>();
  #first = 0;

  constructor(urls: readonly string[]) {
    this.#urls = urls;
  }

  inOrder(): readonly string[] {
    const rotated = [...this.#urls.slice(this.#first), ...this.#urls.slice(0, this.#first)];
    return [...rotated.filter((url) => !this.#suspects.has(url)), ...this.#suspects];
  }

  /** True if the node is suspected, and another one is not, or was suspected earlier and may have recovered. */
  avoids(url: string): boolean {
    return this.#suspects.has(url) && this.inOrder()[0] !== url;
  }

  prefer(url: string): void {
    this.#first = this.#urls.indexOf(url);
    this.trust(url);
  }

  suspect(url: string): void {
    this.#suspects.delete(url);
    this.#suspects.add(url);
  }

  trust(url: string): void {
    this.#suspects.delete(url);
  }
}

/** json, jsonb, text, char and varchar: their values may look like arrays. */
const SCALAR_TYPES = [114, 3802, 25, 1042, 1043];
/** The protocol does not describe types. Asking `pg_type` would take another request. */
const ELEMENT_TYPE =
  "SELECT CASE WHEN name LIKE '%[]' THEN left(name, -2)::regtype::oid END FROM (SELECT $1::oid::regtype::text AS name) t";
/** The elements of an array of a domain are values of its base type. */
const BASE_TYPE = "SELECT typbasetype FROM pg_catalog.pg_type WHERE oid = $1 AND typtype = 'd'";
const FIRST_USER_OID = 16_384;

class RemoteConnection implements SqlConnection {
  readonly pipelines = true;
  readonly #session: PgSession;
  readonly #endpoints: Endpoints;
  /** By type OID: the element type, or undefined if the type is not an array. */
  readonly #elements = new Map<number, number | undefined>(SCALAR_TYPES.map((oid) => [oid, undefined]));
  #isRunning = false;
  #wasCancelled = false;
  #hasListened = false;
  /** Lasts until the end of the transaction, because a node without a quorum still responds to ROLLBACK. */
  #hasNoQuorum = false;
  #cancelTimer: NodeJS.Timeout | undefined;

  constructor(session: PgSession, endpoints: Endpoints) {
    this.#session = session;
    this.#endpoints = endpoints;
  }

  get inTransaction(): boolean {
    return this.#session.transaction !== "none";
  }

  get hasState(): boolean {
    return this.#session.hasState;
  }

  get endedBy(): SqlConnection["endedBy"] {
    return this.#session.endedBy;
  }

  /** A late cancel request must not hit another caller's statement. */
  get isBroken(): boolean {
    return this.#session.isLost || this.#wasCancelled || this.#hasListened || this.#endpoints.avoids(this.#session.url);
  }

  async run(request: SqlRequest, signal?: AbortSignal): Promise<SqlResponse> {
    const { text, parameters, needsSafeIntegers, copy, before } = request;
    throwIfCancelled(signal);
    if (copy === undefined && copiesOut(text)) throw new SqlError("0A000", "COPY TO STDOUT needs sql.copyTo()");
    this.#isRunning = true;
    this.#hasNoQuorum &&= this.inTransaction;
    try {
      if (copy !== undefined) return { ...EMPTY_RESPONSE, tag: await this.#session.copy(text, copy) };
      const [result] = await this.#session.query(text, parameters, needsSafeIntegers, before);
      return parameters === undefined || result === undefined ? EMPTY_RESPONSE : await this.#withElementTypes(result);
    } catch (error) {
      this.#hasNoQuorum ||= error instanceof SqlError && error.code === NO_QUORUM;
      throw error;
    } finally {
      this.#isRunning = false;
      if (this.#hasNoQuorum) this.#endpoints.suspect(this.#session.url);
      else if (!this.#session.isLost) this.#endpoints.trust(this.#session.url);
      clearTimeout(this.#cancelTimer);
    }
  }

  cancel(): void {
    if (!this.#isRunning) return;
    this.#wasCancelled = true;
    this.#endpoints.suspect(this.#session.url);
    this.#session.cancel();
    clearTimeout(this.#cancelTimer);
    this.#cancelTimer = setTimeout(() => void this.close(), CANCEL_MS);
  }

  deliverTo(inbox: NotificationInbox): void {
    this.#hasListened = true;
    this.#session.deliverTo(inbox);
  }

  close(): Promise<void> {
    return this.#session.close();
  }

  async #withElementTypes({ columns, rows, tag }: SqlResponse): Promise<SqlResponse> {
    for (const [i, { oid }] of columns.entries()) {
      if (this.#elements.has(oid) || !/^[{[]/.test(rows.find((row) => row[i] !== null)?.[i] ?? "")) continue;
      let element = await this.#lookUp(ELEMENT_TYPE, oid);
      for (let type = element; type !== undefined && type >= FIRST_USER_OID; element = type ?? element)
        type = await this.#lookUp(BASE_TYPE, type);
      this.#elements.set(oid, element);
    }
    return { columns: columns.map((column) => ({ ...column, element: this.#elements.get(column.oid) })), rows, tag };
  }

  async #lookUp(text: string, oid: number): Promise<number | undefined> {
    const isCommitted = !this.inTransaction;
    const [found] = await this.#session.query(text, [String(oid)]).catch((cause: unknown) => {
      if (!isCommitted) throw cause;
      // The cause may claim that nothing was changed.
      const message = `Cannot read the result of the statement, which has taken effect: ${messageOf(cause)}`;
      throw new AlthingError("OUTCOME_UNKNOWN", message, { cause });
    });
    const type = found?.rows[0]?.[0] ?? null;
    return type === null ? undefined : Number(type);
  }
}
