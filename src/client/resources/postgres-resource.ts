/**
 * `postgresResource`: a branch on a client of the application's `pg` pool.
 * Source  the documentation of node-postgres: "pg.Pool" and "pg.Client".
 */

import { hasEndedTransaction } from "../../database/transaction-control.ts";
import { abortable } from "../../ports/deadline.ts";
import type { Resource } from "../../tm/resource.ts";
import { SPARE_CONNECTIONS } from "../sql/sql-service.ts";
import type { BranchGuard } from "./branch-guard.ts";
import {
  type Connection,
  closedPool,
  invalidArgument,
  type Result,
  type SqlResourceOptions,
  settingsOf,
} from "./dialect.ts";
import { LateBegin, type OnSent } from "./late-begin.ts";
import { PostgresDialect } from "./postgres-dialect.ts";
import { SqlResource } from "./sql-resource.ts";

/** The part of `pg.Pool` that the resource uses. The second signature lets TypeScript infer `Client` from `pg`'s. */
export interface PostgresPool<Client> {
  connect(): Promise<Client>;
  connect(callback: never): unknown;
  readonly totalCount: number;
  readonly ending?: boolean;
  on(event: "error", listener: () => void): unknown;
}

interface PgResult extends Result {
  readonly rowCount: number | null;
}

type PgResults = PgResult | readonly PgResult[];

/** The part of `pg.PoolClient` that the resource uses. */
interface PgClient {
  readonly processID?: number | null;
  query(...args: readonly unknown[]): unknown;
  getTransactionStatus?(): string | null;
  release(isBroken?: boolean): void;
  on(event: "error", listener: (error: Error) => void): unknown;
  off(event: "error", listener: (error: Error) => void): unknown;
}

/** For a pool without `connectionTimeoutMillis`. */
const SPARE_CONNECT_MS = 30_000;

const ignore = (): undefined => undefined;
const guardedPools = new WeakSet<object>();

/**
 * A PostgreSQL database, or an Althing cluster, behind a pool of the `pg` package. `tx.use` returns a `pg.PoolClient`.
 * PostgreSQL needs `max_prepared_transactions` above 0.
 */
export function postgresResource<Client>(pool: PostgresPool<Client>, options?: SqlResourceOptions): Resource<Client> {
  const settings = settingsOf(options);
  if (typeof pool?.connect !== "function" || typeof pool.totalCount !== "number")
    throw invalidArgument("postgresResource needs a pg.Pool, not a client or a URL");
  // Scans leave an idle client in the pool. Without a listener, a restart of the server would end the process.
  if (!guardedPools.has(pool)) pool.on("error", ignore);
  guardedPools.add(pool);
  const connectUrgently = urgentConnector(pool);
  const connect = async (isUrgent: boolean, signal: AbortSignal): Promise<Connection<Client>> => {
    if (pool.ending === true) throw closedPool();
    return new PgConnection((await (isUrgent ? connectUrgently(signal) : pool.connect())) as PgClient);
  };
  return new SqlResource("postgres", connect, new PostgresDialect(settings), settings);
}

/** The part of `pg.Pool` that spare connections need. A wrapper of a pool may lack it, and then has none. */
interface PgPool {
  readonly options: { readonly max: number; readonly password?: unknown; readonly connectionTimeoutMillis?: number };
  readonly totalCount: number;
  readonly idleCount: number;
  readonly waitingCount: number;
  connect(): Promise<unknown>;
  on(event: "connect" | "error", listener: (client: unknown) => void): unknown;
  emit(event: "connect", client: unknown): unknown;
}

/**
 * `pg` cannot cancel `connect`, and by default waits forever for a login. Recovery therefore has at most one such
 * call pending in the application's pool. Otherwise its retries would take every slot (resource/spare-connection).
 */
function urgentConnector(given: PostgresPool<unknown>): (signal: AbortSignal) => Promise<unknown> {
  if ((given as Partial<PgPool>).options === undefined) return () => given.connect();
  const pool = given as unknown as PgPool;
  let spare: PgPool | undefined;
  let isPending = false;
  const waiters = new Set<() => void>();
  const connectSpare = async (): Promise<unknown> => await (spare ??= sparePoolOf(pool)).connect();
  return async (signal) => {
    for (;;) {
      const { options, totalCount, idleCount, waitingCount } = pool;
      if (idleCount > waitingCount) return await pool.connect();
      const isFull = totalCount - idleCount + waitingCount >= options.max;
      const client = isFull || isPending ? await connectSpare().catch(ignore) : undefined;
      if (client !== undefined) return client; // the server may have none left
      signal.throwIfAborted();
      if (!isPending) break;
      const { promise, resolve } = Promise.withResolvers<void>();
      waiters.add(resolve);
      await abortable(promise, signal).finally(() => waiters.delete(resolve));
    }
    isPending = true;
    try {
      return await pool.connect();
    } finally {
      isPending = false;
      for (const wake of waiters) wake();
    }
  };
}

/** resource/spare-connection: it keeps no idle client, so the application need not end it. */
function sparePoolOf(pool: PgPool): PgPool {
  const { options } = pool;
  const { password } = options; // not enumerable
  const { connectionTimeoutMillis: timeoutMs = 0 } = options;
  const connectionTimeoutMillis = timeoutMs > 0 ? timeoutMs : SPARE_CONNECT_MS;
  const spare = Reflect.construct(pool.constructor, [
    { ...options, password, connectionTimeoutMillis, max: SPARE_CONNECTIONS, maxUses: 1 },
  ]) as PgPool;
  spare.on("connect", (client) => pool.emit("connect", client));
  spare.on("error", ignore);
  return spare;
}

/** The application may have installed type parsers. */
const asText = { getTypeParser: () => (text: string) => text };

class PgConnection<Client> implements Connection<Client> {
  cleanup: readonly string[] = [];
  readonly #client: PgClient;
  #loss: Error | undefined;
  #begin: LateBegin | undefined;
  /** A client that is checked out has no listener, so an error between two statements would end the process. */
  readonly #onError = (error: Error): void => {
    this.#loss ??= error;
  };

  constructor(client: PgClient) {
    this.#client = client;
    client.on("error", this.#onError);
  }

  get serverId(): number | undefined {
    return this.#loss === undefined ? (this.#client.processID ?? undefined) : undefined;
  }

  async run(...statements: readonly string[]): Promise<Result> {
    if (this.#loss !== undefined) throw this.#loss;
    const query = { text: statements.join("; "), rowMode: "array", types: asText };
    return listOf(await this.#send([query])).at(-1) ?? { command: "", rows: [] };
  }

  runWithNext(statements: readonly string[], onSent: OnSent): boolean {
    this.#begin = this.#loss === undefined ? LateBegin.of(this.#client, statements, onSent) : undefined;
    return this.#begin !== undefined;
  }

  #takeBegin(): LateBegin | undefined {
    const begin = this.#begin;
    this.#begin = undefined;
    return begin;
  }

  #send(args: readonly unknown[]): Promise<PgResults> {
    return (this.#takeBegin()?.query(args) ?? this.#client.query(...args)) as Promise<PgResults>;
  }

  guarded(guard: BranchGuard): Client {
    const overrides: Readonly<Record<PropertyKey, unknown>> = {
      query: (...args: readonly unknown[]) => this.#query(guard, args),
      release: ignore, // Kysely calls it after each statement
      end: () => Promise.reject(guard.rejection() ?? guard.rejectControl("client.end()")),
    };
    const get = (client: PgClient, name: PropertyKey): unknown =>
      Object.hasOwn(overrides, name) ? overrides[name] : Reflect.get(client, name);
    return new Proxy(this.#client, { get }) as Client; // it is the pool's client
  }

  /** `client.query` returns a promise, takes a callback, or takes an object with `submit`, such as a cursor. */
  #query(guard: BranchGuard, args: readonly unknown[]): unknown {
    const config = (typeof args[0] === "string" ? { text: args[0] } : (args[0] ?? {})) as QueryConfig;
    const callback = [...args, config.callback].find((arg): arg is Callback => typeof arg === "function");
    const rejection = guard.rejection(config.text ?? config.cursor?.text);
    if (typeof config.submit === "function") {
      if (rejection !== undefined) throw rejection;
      guard.running++; // its end cannot be observed, so a rollback closes the connection
      guard.streams++;
      this.#takeBegin()?.send();
      return this.#client.query(...args);
    }
    const withoutCallback = args.filter((arg) => arg !== callback);
    if (config.callback !== undefined) withoutCallback[0] = { ...config, callback: undefined };
    const result =
      rejection === undefined ? this.#observed(guard, config.text, withoutCallback) : Promise.reject(rejection);
    if (callback === undefined) return result;
    result.then(
      (value) => process.nextTick(callback, null, value),
      (error: unknown) => process.nextTick(callback, error),
    );
    return undefined;
  }

  async #observed(guard: BranchGuard, script: unknown, args: readonly unknown[]): Promise<PgResults> {
    guard.running++;
    try {
      const results = await this.#send(args);
      for (const { command, rowCount } of listOf(results)) guard.observe(command, rowCount ?? 0);
      if (!guard.isClosed && hasEndedTransaction(this.#client, script, results)) guard.escaped();
      return results;
    } finally {
      guard.running--;
    }
  }

  release(): void {
    this.#client.release();
    this.#client.off("error", this.#onError);
  }

  destroy(): void {
    this.#loss ??= new Error("The connection was closed");
    this.#client.release(true);
  }
}

type Callback = (error: unknown, result?: unknown) => void;

interface QueryConfig {
  readonly text?: unknown;
  /** Of `pg-query-stream`. */
  readonly cursor?: { readonly text?: unknown };
  readonly submit?: unknown;
  readonly callback?: unknown;
}

const listOf = (results: PgResults): readonly PgResult[] => ("command" in results ? [results] : results);
