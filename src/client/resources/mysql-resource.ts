/**
 * `mysqlResource`: a branch on a connection of the application's `mysql2` pool.
 * Source  the documentation of mysql2: "Using Connection Pools" and "Promise Wrappers".
 */
import { withoutLeadingComments } from "../../database/mysql-statement.ts";
import { failCall, isCallback } from "../../database/running-statements.ts";
import type { Resource } from "../../tm/resource.ts";
import { SPARE_CONNECTIONS } from "../sql/sql-service.ts";
import type { BranchGuard } from "./branch-guard.ts";
import {
  type Connection,
  closedPool,
  fieldOf,
  invalidArgument,
  type Result,
  type SqlResourceOptions,
  settingsOf,
} from "./dialect.ts";
import { errno, MysqlDialect } from "./mysql-dialect.ts";
import { SqlResource } from "./sql-resource.ts";

/** The part of a pool of `mysql2/promise` that the resource uses. */
export interface MysqlPool<Client> {
  getConnection(): Promise<Client>;
}

/** The part of a pool of `mysql2` that the resource uses. */
export interface MysqlCallbackPool<Client> {
  getConnection(callback: (error: Error | null, connection: Client) => unknown): void;
  promise(): unknown;
}

type Callback = (error: Error | null, ...results: readonly unknown[]) => void;
type Method = (...args: readonly unknown[]) => unknown;

/** A connection with callbacks. A connection with promises wraps one, so the guard goes between the two. */
interface CoreConnection {
  readonly threadId: number;
  readonly stream?: { destroy(error: Error): unknown };
  query(...args: readonly unknown[]): unknown;
  execute(...args: readonly unknown[]): unknown;
  prepare(...args: readonly unknown[]): unknown;
  promise(): unknown;
  release(): void;
  destroy(): void;
  on(event: "error", listener: (error: Error) => void): unknown;
  off(event: "error", listener: (error: Error) => void): unknown;
}

interface WrappingPool extends MysqlPool<{ readonly connection: CoreConnection }> {
  readonly pool?: Partial<CorePool>;
}

/** The part of a pool with callbacks that spare connections need. A pool of a cluster lacks it, and has none. */
interface CorePool {
  readonly _closed?: boolean;
  readonly config: { readonly connectionLimit: number; readonly connectionConfig: object };
  /** mysql2 has no public counters. */
  readonly _allConnections: { readonly length: number };
  readonly _freeConnections: { readonly length: number };
  promise(): WrappingPool;
  on(event: "connection", listener: (connection: unknown) => void): unknown;
  emit(event: "connection", connection: unknown): unknown;
}

/**
 * A MariaDB or MySQL database behind a pool of the `mysql2` package. `tx.use` returns the pool's `PoolConnection`: with
 * promises for a pool of `mysql2/promise`, and otherwise with callbacks. Its tables must use InnoDB.
 */
export function mysqlResource<Client>(pool: MysqlPool<Client>, options?: SqlResourceOptions): Resource<Client>;
export function mysqlResource<Client>(pool: MysqlCallbackPool<Client>, options?: SqlResourceOptions): Resource<Client>;
export function mysqlResource(
  pool: MysqlPool<unknown> | MysqlCallbackPool<unknown>,
  options?: SqlResourceOptions,
): Resource {
  const settings = settingsOf(options);
  if (typeof pool?.getConnection !== "function")
    throw invalidArgument("mysqlResource needs a pool of mysql2, not a connection or a URL");
  const hasCallbacks = "promise" in pool;
  const promises = (hasCallbacks ? pool.promise() : pool) as WrappingPool; // as mysql2 documents it
  let spare: WrappingPool | undefined;
  const connectSpare = async (full: CorePool): ReturnType<WrappingPool["getConnection"]> => {
    spare ??= sparePoolOf(full);
    return await spare.getConnection();
  };
  const connect = async (isUrgent: boolean): Promise<Connection> => {
    if (promises.pool?._closed === true) throw closedPool();
    const full = isUrgent ? asFull(promises.pool) : undefined;
    const extra = full && (await connectSpare(full).catch(() => undefined)); // the server may have none left
    const { connection } = extra ?? (await promises.getConnection());
    return new MysqlConnection(connection, hasCallbacks, extra !== undefined);
  };
  return new SqlResource("mysql", connect, new MysqlDialect(settings), settings);
}

/** Returns the pool if the next caller would have to wait for another one's connection. */
function asFull(pool: Partial<CorePool> = {}): CorePool | undefined {
  const limit = pool.config?.connectionLimit ?? 0;
  const used = (pool._allConnections?.length ?? 0) - (pool._freeConnections?.length ?? 0);
  return limit > 0 && used >= limit ? (pool as CorePool) : undefined;
}

/** resource/spare-connection. Its connections are closed after one use, so the application need not end it. */
function sparePoolOf(pool: CorePool): WrappingPool {
  const settings = pool.config.connectionConfig;
  const connectionConfig: unknown = Object.create(
    Reflect.getPrototypeOf(settings),
    Object.getOwnPropertyDescriptors(settings),
  );
  const config = { connectionConfig, connectionLimit: SPARE_CONNECTIONS, waitForConnections: true };
  const spare = Reflect.construct(pool.constructor, [{ config }]) as CorePool;
  spare.on("connection", (connection) => pool.emit("connection", connection));
  return spare.promise();
}

class MysqlConnection implements Connection {
  cleanup: readonly string[] = [];
  readonly #core: CoreConnection;
  readonly #hasCallbacks: boolean;
  readonly #isSpare: boolean;
  #loss: Error | undefined;
  readonly #onError = (error: Error): void => {
    this.#loss ??= error;
  };

  constructor(core: CoreConnection, hasCallbacks: boolean, isSpare: boolean) {
    this.#core = core;
    this.#hasCallbacks = hasCallbacks;
    this.#isSpare = isSpare;
    core.on("error", this.#onError);
  }

  get serverId(): number | undefined {
    return this.#loss === undefined ? this.#core.threadId : undefined;
  }

  /** One round trip each: several statements in a message need a setting of the pool. */
  async run(...statements: readonly string[]): Promise<Result> {
    let rows: unknown;
    for (const sql of statements) {
      if (this.#loss !== undefined) throw this.#loss;
      rows = await new Promise((resolve, reject) => {
        const done: Callback = (error, result) => (error === null ? resolve(result) : reject(error));
        this.#core.query({ sql, rowsAsArray: true, nestTables: false, typeCast: asText }, done);
      });
    }
    return { command: "", rows: Array.isArray(rows) ? (rows as Result["rows"]) : [] };
  }

  guarded(guard: BranchGuard): unknown {
    const core = this.#core;
    const forbidden =
      (name: string): Method =>
      (...args) =>
        failCall(guard.rejection() ?? guard.rejectControl(`connection.${name}()`), args);
    const overrides: Readonly<Record<PropertyKey, Method>> = {
      query: guardedMethod(guard, (...args) => core.query(...args)),
      execute: guardedMethod(guard, (...args) => core.execute(...args)),
      prepare: guardedMethod(guard, (options, callback) =>
        core.prepare(options, withGuardedStatement(guard, callback)),
      ),
      reset: forbidden("reset"),
      changeUser: forbidden("changeUser"),
      end: forbidden("end"),
      release: () => undefined, // Kysely calls it after each statement
      destroy: () => (guard.isClosed ? undefined : guard.rejectControl("connection.destroy()")),
    };
    const get = (target: CoreConnection, name: PropertyKey): unknown =>
      Object.hasOwn(overrides, name) ? overrides[name] : Reflect.get(target, name);
    const proxy = new Proxy(core, { get });
    return this.#hasCallbacks ? proxy : proxy.promise();
  }

  release(): void {
    if (this.#isSpare) return this.destroy();
    this.#core.off("error", this.#onError);
    this.#core.release();
  }

  /** After `destroy` alone, a statement in flight would never call back. */
  destroy(): void {
    this.#loss ??= new Error("The connection was closed");
    this.#core.destroy();
    this.#core.stream?.destroy(this.#loss);
  }
}

/** The application may have configured other conversions. */
const asText = (field: { string(encoding: string): string | null }): string | null => field.string("utf8");

/** The server accepts XA END and XA COMMIT for the branch's own xid. */
const isXa = (statement: unknown): boolean =>
  /^xa\b/i.test(withoutLeadingComments(String(Reflect.get(Object(statement), "sql") ?? statement)));

function guardedMethod(guard: BranchGuard, method: Method): Method {
  return (...args) => {
    const rejection = guard.rejection() ?? (isXa(args[0]) ? guard.rejectControl("XA") : undefined);
    if (rejection !== undefined) return failCall(rejection, args);
    const observed =
      (callback: Callback): Callback =>
      (error, ...results) => {
        guard.running--;
        callback(error === null ? null : observeError(guard, error), ...results);
      };
    const command = method(...args.map((arg) => (isCallback(arg) ? observed(arg) : arg))); // throws for a bad argument
    // A stream has no callback, and so counts as running: a rollback then closes the connection.
    guard.running++;
    if (!args.some(isCallback)) guard.streams++;
    return command;
  };
}

/** The last error of each branch after which the server may have rolled it back. */
const lastErrors = new WeakMap<BranchGuard, Error>();

/**
 * A deadlock, and a write conflict under `innodb_snapshot_isolation`, roll back the whole branch. For other errors that
 * depends on settings such as `innodb_rollback_on_timeout`, and only the next statement shows it. The server itself
 * rejects COMMIT, ROLLBACK and DDL in a branch.
 */
function observeError(guard: BranchGuard, error: Error): Error {
  const number = fieldOf(error, "errno");
  if (number === errno.deadlock || number === errno.recordChanged) guard.failure ??= error;
  if (number !== errno.wrongXaState) {
    lastErrors.set(guard, error);
    return error;
  }
  if (!error.message.includes("ROLLBACK ONLY")) return guard.rejectControl("BEGIN, COMMIT, ROLLBACK or DDL", error);
  guard.failure ??= lastErrors.get(guard) ?? error;
  return guard.failure;
}

/** A prepared statement refers to the connection itself, and outlives the branch. */
function withGuardedStatement(guard: BranchGuard, callback: unknown): Callback {
  return (error, result) => {
    if (!isCallback(callback)) return;
    if (error !== null) return callback(error);
    const statement = result as { execute(...args: readonly unknown[]): unknown };
    const execute = guardedMethod(guard, (...args) => statement.execute(...args));
    callback(null, Object.create(statement, { execute: { value: execute } }));
  };
}
