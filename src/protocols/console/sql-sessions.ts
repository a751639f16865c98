/**
 * The SQL sessions of the console's requests.
 *
 * console/sql-as-caller. The session has the permissions of the caller, as a PostgreSQL connection would.
 * console/sql-at-most-once. A browser silently repeats a POST if its connection breaks before the response. A node
 *     rejects a request whose id is among its last `IDS_MAX`, so the statements do not run twice.
 */

import type { IncomingMessage } from "node:http";
import type { Authorizer } from "../../access/authorizer.ts";
import { isUser, type Principal } from "../../access/principal.ts";
import { AlthingError } from "../../base/errors.ts";
import { SessionPermissions } from "../../services/sql-permissions.ts";
import type { ClientConnection } from "../../sql/contract/activity.ts";
import type { SqlListener, SqlResult, SqlServer, SqlSession } from "../../sql/contract/sql-session.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { TrustedProxies } from "../../wire/trusted-proxies.ts";
import type { ApiCall } from "../api/route.ts";
import { connectionOf } from "../pg/client-connection.ts";

export interface SqlSessionsOptions {
  readonly sql: SqlServer;
  readonly access: Authorizer;
  readonly proxies: TrustedProxies;
}

export interface OpenedSession extends AsyncDisposable {
  readonly session: SqlSession;
  /** For work between statements. Fails with 57014 if the request was canceled. */
  readonly check: () => void;
}

/** Fails with `SqlError`. */
export type OpenSession = (notice?: SqlListener["notice"]) => Promise<OpenedSession>;

interface SqlCall extends ApiCall {
  readonly input: { readonly database: string; readonly id?: string };
}

const IDS_MAX = 10_000;

export class SqlSessions {
  readonly #options: SqlSessionsOptions;
  /** By user and id, oldest first: the function that cancels the request, while it has a session. */
  readonly #requests = new Map<string, (() => void) | undefined>();

  constructor(options: SqlSessionsOptions) {
    this.#options = options;
  }

  /** Fails with ACCESS_DENIED, and with OUTCOME_UNKNOWN (console/sql-at-most-once). */
  admit(call: SqlCall, operation: string): OpenSession {
    const { database: name, id } = call.input;
    this.#options.access.require(call.principal, "connect", { type: "database", name }, operation);
    const key = id === undefined ? undefined : keyOf(call.principal, id);
    if (key !== undefined) {
      if (this.#requests.has(key))
        throw new AlthingError("OUTCOME_UNKNOWN", `Cannot ${operation} again: the first response was lost`);
      this.#requests.set(key, undefined);
      if (this.#requests.size > IDS_MAX) this.#requests.delete(this.#requests.keys().next().value ?? "");
    }
    return (notice = () => undefined) => this.#open(call, key, notice);
  }

  /** False: this node is not running the request. Otherwise its response says what has happened. */
  cancel(principal: Principal, id: string): boolean {
    const cancel = this.#requests.get(keyOf(principal, id));
    cancel?.();
    return cancel !== undefined;
  }

  /** Aborting the request cancels the running statement too. */
  async #open(
    { input: { database }, principal, request, signal }: SqlCall,
    key: string | undefined,
    notice: SqlListener["notice"],
  ): Promise<OpenedSession> {
    const { sql, access, proxies } = this.#options;
    let session: SqlSession | undefined;
    let isCanceled = signal.aborted;
    const cancel = (): void => {
      isCanceled = true;
      session?.cancel();
    };
    const check = (): void => {
      if (isCanceled) throw new SqlError("57014", "canceling statement due to user request");
    };
    const register = (value: typeof cancel | undefined): void => {
      if (key !== undefined && this.#requests.has(key)) this.#requests.set(key, value);
    };
    const permissions = new SessionPermissions(access, principal, database); // console/sql-as-caller
    const stopWatching = permissions.watch(() => void session?.close());
    const close = async (): Promise<void> => {
      stopWatching();
      register(undefined);
      signal.removeEventListener("abort", cancel);
      await session?.close();
    };
    register(cancel);
    signal.addEventListener("abort", cancel);
    try {
      session = await sql.open({
        ...{ user: userOf(principal), permissions, database, connection: transportOf(request, proxies) },
        // A role's or a database's own setting could round the floats that are edited or exported.
        settings: new Map(Object.entries({ application_name: "console", extra_float_digits: "1" })),
        listener: { notice, notification: () => undefined, setting: () => undefined },
      });
      check();
      return { session, check, [Symbol.asyncDispose]: close };
    } catch (error) {
      await close();
      throw error;
    }
  }
}

const userOf = (principal: Principal): string => (isUser(principal) ? principal.user : "althing");
const keyOf = (principal: Principal, id: string): string => JSON.stringify([userOf(principal), id]);

/** Behind a trusted proxy, the TLS of the client counts, because bucket policies test it. Its cipher is unknown. */
function transportOf({ socket, headers }: IncomingMessage, proxies: TrustedProxies): ClientConnection {
  const { tls, ...plain } = connectionOf(socket);
  const { isSecure } = proxies.clientOf(plain.address ?? "", headers, tls !== undefined);
  return isSecure ? { ...plain, tls: tls ?? { version: "", cipher: "" } } : plain;
}

/** Starts exactly one statement. The caller ends it with `sync`, or closes the session. Missing parameters are NULL. */
export async function startStatement(
  session: SqlSession,
  text: string,
  parameters: readonly string[] = [],
): Promise<SqlResult> {
  const { parameterTypes } = await session.prepare("", text, []);
  await session.bind(
    "",
    "",
    parameterTypes.map((_, i) => parameters[i] ?? null),
  );
  return await session.execute("", 0);
}
