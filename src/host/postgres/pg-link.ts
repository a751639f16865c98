/**
 * `ports/postgres.ts` with the npm package `pg`.
 * Owns    connections, and retries while the server restarts.
 *
 * pg-link/retry-until-timeout. A statement is retried until the server has responded, or until it has been unavailable
 *     for `retryTimeoutMs`.
 * pg-link/unknown-stays-unknown. If the connection broke after a statement was sent, and its retry is then denied, or
 *     the link is closed, the statement fails with OUTCOME_UNKNOWN.
 * pg-link/no-crash. A broken connection never ends the process, whether it was in use or not.
 * pg-link/fence-lost-backend. An attempt whose connection broke takes no effect after a later statement. It may still
 *     be in flight, or wait in the server; so that connection's backend is terminated first.
 */
import type { Client, ClientConfig, Pool, PoolClient } from "pg";
import { type Backoff } from "../../base/backoff.ts";
import { AlthingError } from "../../base/errors.ts";
import { durableCommits, type PostgresLink, type SqlRow, type SqlStatement } from "../../ports/postgres.ts";
import { Retries } from "../../ports/retry.ts";
import { NodeClock } from "../node-clock.ts";
import { classifyError } from "./postgres-error.ts";

/** A restart takes some seconds, and longer after a crash. */
const RETRY_TIMEOUT_MS = 15_000;
const BACKOFF: Backoff = { initialDelayMs: 50, maxDelayMs: 1_000 };
const ports = { clock: new NodeClock({ keepsAlive: true }) };
const CONNECT_MS = 5_000;
/** A server that does not respond for this long counts as down, even though the connection is still open. */
const RESPONSE_TIMEOUT_MS = 30_000;
const CONNECTIONS = 4;
/**
 * The journal's statements find each row by its key. A sequential-scan plan that was chosen while a table was small
 * would stay cached after it has grown. The statements rely on row locks, so a database with another default isolation
 * level must not change theirs. Times have fractions, which must not be rounded, because they become parts of keys.
 */
const SETTINGS = `set default_transaction_isolation = 'read committed'; set enable_seqscan = off;
  set enable_hashjoin = off; set enable_mergejoin = off; set jit = off; set plan_cache_mode = force_generic_plan;
  set extra_float_digits = 3; ${durableCommits("session")}`;

/** Identifies a backend. Its pid alone may be reused later, and behind a pooler it may serve another application. */
const BACKEND = "concat_ws(' ', pid, extract(epoch from backend_start), application_name)";
const OWN_BACKEND = `select ${BACKEND} as name from pg_stat_activity where pid = pg_backend_pid()`;
/** Returns a row for each backend that still existed. */
const TERMINATE_BACKENDS = `select pg_terminate_backend(pid) from pg_stat_activity where ${BACKEND} = any($1) and pid <> pg_backend_pid()`;

const [BOOL, INT2, INT4, FLOAT8] = [16, 21, 23, 701];

/** Replaces the driver's parsers, which the application may have changed for the whole process. */
function parserOf(type: number): (text: string) => unknown {
  if (type === BOOL) return (text) => text === "t";
  return type === INT2 || type === INT4 || type === FLOAT8 ? Number : String;
}

type Driver = Pick<typeof import("pg"), "Client" | "Pool">;

export interface PgLinkOptions {
  /** How long a statement waits for an unavailable server. Default 15,000. */
  readonly retryTimeoutMs?: number;
}

export class PgLink implements PostgresLink {
  readonly #driver: Driver;
  readonly #retryTimeoutMs: number;
  readonly #config: ClientConfig;
  readonly #pool: Pool;
  /** The backend of each prepared connection. */
  readonly #backends = new WeakMap<PoolClient, string>();
  /** pg-link/fence-lost-backend: backends that may still execute a statement. */
  readonly #lostBackends = new Set<string>();
  readonly #listeners = new Set<Listener>();
  #isClosed = false;

  private constructor(driver: Driver, url: string, retryTimeoutMs: number) {
    this.#driver = driver;
    this.#retryTimeoutMs = retryTimeoutMs;
    this.#config = {
      connectionString: url,
      application_name: "althing",
      connectionTimeoutMillis: CONNECT_MS,
      query_timeout: RESPONSE_TIMEOUT_MS,
      keepAlive: true,
      keepAliveInitialDelayMillis: 10_000,
      types: { getTypeParser: parserOf },
    };
    // Listeners and timers keep the process alive.
    this.#pool = new driver.Pool({
      ...this.#config,
      max: CONNECTIONS,
      idleTimeoutMillis: 60_000,
      allowExitOnIdle: true,
    });
    // pg-link/no-crash: an idle connection broke; the next query opens another one
    this.#pool.on("error", () => undefined);
  }

  /** Fails with AlthingError CONFIG_INVALID if the URL is invalid. It does not connect yet. */
  static async open(url: string, { retryTimeoutMs = RETRY_TIMEOUT_MS }: PgLinkOptions = {}): Promise<PgLink> {
    if (!/^postgres(ql)?:\/\//.test(url)) {
      throw new AlthingError(
        "CONFIG_INVALID",
        "Cannot use PostgreSQL: its URL must look like postgres://user@host:5432/database",
      );
    }
    return new PgLink((await import("pg")).default, url, retryTimeoutMs);
  }

  async query({ name, text, runsOnce }: SqlStatement, values: readonly unknown[]): Promise<readonly SqlRow[]> {
    return await this.#withRetries(async (client) => {
      const { rows } = await client.query<SqlRow>({ name, text, values: [...values] });
      return rows;
    }, runsOnce);
  }

  async script(text: string): Promise<void> {
    await this.#withRetries(async (client) => {
      await client.query(text);
    });
  }

  listen(channel: string, onNotification: (payload: string | undefined) => void): void {
    this.#listeners.add(new Listener(() => new this.#driver.Client(this.#config), channel, onNotification));
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await Promise.all([...this.#listeners].map((listener) => listener.close()));
    await this.#pool.end();
  }

  /** pg-link/retry-until-timeout */
  async #withRetries<T>(work: (client: PoolClient) => Promise<T>, runsOnce = false): Promise<T> {
    const retries = new Retries(ports, { ...BACKOFF, timeoutMs: this.#retryTimeoutMs });
    let mayHaveRun = false;
    for (;;) {
      let sentTo: string | undefined;
      let error: unknown;
      try {
        if (this.#isClosed) throw new AlthingError("CLOSED", "Cannot use PostgreSQL: the journal was closed");
        const client = await this.#pool.connect();
        try {
          const backend = await this.#prepare(client);
          await this.#terminateLost(client);
          sentTo = backend;
          const result = await work(client);
          client.release();
          return result;
        } catch (cause) {
          client.release(true); // it may be broken, or in the middle of a response
          throw cause;
        }
      } catch (cause) {
        error = cause;
      }
      const classification = error instanceof AlthingError ? error : classifyError(error, sentTo !== undefined);
      if (mayHaveRun && classification instanceof AlthingError) throw this.#unavailableError(classification, true);
      if (classification instanceof Error) throw classification;
      mayHaveRun ||= classification === "lost";
      if (classification === "lost" && sentTo !== undefined) this.#lostBackends.add(sentTo);
      if ((runsOnce && mayHaveRun) || !(await retries.wait())) throw this.#unavailableError(error, mayHaveRun);
    }
  }

  /** Resolves with the name of its backend. */
  async #prepare(client: PoolClient): Promise<string> {
    const known = this.#backends.get(client);
    if (known !== undefined) return known;
    client.on("error", () => undefined); // pg-link/no-crash: the query fails too, and that is enough
    Reflect.set(client, "binary", false); // no option overrides `pg.defaults.binary`
    await client.query(SETTINGS);
    const { rows } = await client.query<SqlRow>(OWN_BACKEND);
    const backend = String(rows[0]?.["name"]);
    this.#backends.set(client, backend);
    return backend;
  }

  /** pg-link/fence-lost-backend. Fails until the lost backends exit, so the caller retries after a delay. */
  async #terminateLost(client: PoolClient): Promise<void> {
    if (this.#lostBackends.size === 0) return;
    const lost = [...this.#lostBackends];
    const { rows } = await client.query(TERMINATE_BACKENDS, [lost]);
    if (rows.length > 0) throw new Error("the backend of a broken connection has not exited yet");
    for (const backend of lost) this.#lostBackends.delete(backend);
  }

  #unavailableError(cause: unknown, mayHaveRun: boolean): AlthingError {
    const host = URL.parse(String(this.#config.connectionString))?.host; // without user and password
    const reason = cause instanceof Error && cause.message !== "" ? cause.message : String(cause);
    const where = host === undefined || host === "" ? "PostgreSQL" : `PostgreSQL at ${host}`;
    if (!mayHaveRun) return new AlthingError("UNREACHABLE", `Cannot reach ${where}: ${reason}`, { cause });
    return new AlthingError("OUTCOME_UNKNOWN", `Cannot determine whether ${where} executed the statement: ${reason}`, {
      cause,
    });
  }
}

const END_MS = 1_000;

/** One connection that listens for notifications. It reconnects automatically. */
class Listener {
  readonly #connect: () => Client;
  readonly #channel: string;
  readonly #onNotification: (payload: string | undefined) => void;
  #client: Client | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isClosed = false;

  constructor(connect: () => Client, channel: string, onNotification: (payload: string | undefined) => void) {
    this.#connect = connect;
    this.#channel = channel;
    this.#onNotification = onNotification;
    void this.#open();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    const client = this.#client;
    // `end` waits for the server to close the connection, which a frozen or unreachable one never does.
    const limit = setTimeout(() => client?.connection.stream.destroy(), END_MS);
    await client?.end().catch(() => undefined);
    clearTimeout(limit);
  }

  async #open(): Promise<void> {
    const client = this.#connect();
    this.#client = client;
    let isDisconnected = false;
    const reconnect = (): void => {
      if (isDisconnected) return;
      isDisconnected = true;
      client.end().catch(() => undefined); // it is broken already
      if (!this.#isClosed) this.#timer = setTimeout(() => void this.#open(), BACKOFF.maxDelayMs).unref();
    };
    client.on("error", reconnect);
    client.on("end", reconnect);
    client.on("notification", ({ payload = "" }) => this.#onNotification(payload));
    try {
      await client.connect();
      await client.query(`listen ${this.#channel}`);
      this.#onNotification(undefined);
    } catch {
      reconnect();
    }
  }
}
