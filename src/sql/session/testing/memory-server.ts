/** SQL over in-memory tablets, for tests. The clock advances while a test waits. */

import { MemoryCluster } from "../../../database/testing/memory-database.ts";
import { noopObserver } from "../../../ports/observer.ts";
import type { TxnLimits } from "../../../txn/txn-limits.ts";
import { MemoryRoles } from "../../catalog/memory-roles.ts";
import type { QueryThreadOptions } from "../../contract/query-threads.ts";
import type { SqlServerOptions } from "../../contract/sql-server-options.ts";
import type { SqlNotification, SqlResult, SqlSession } from "../../contract/sql-session.ts";
import { openRowProgram } from "../../query/programs/row-program.ts";
import { SqlError } from "../../sql-error.ts";
import { type BatchSizes, defaultBatchSizes } from "../../storage/batch-sizes.ts";
import { loadParser } from "../../syntax/parse-statement.ts";
import { type LocalThreadOptions, localThreads } from "../../threads/testing/local-threads.ts";
import type { SqlNotice } from "../../values/sql-row.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { testEnvironment } from "../../values/testing/test-environment.ts";
import { LocalSqlServer } from "../sql-server.ts";
import { type ExecutionPath, statementCacheOf, transactionsOf } from "./execution-paths.ts";

// It is read and compiled in other threads, which the clock of `until` does not wait for.
await loadParser();

/** Options for a node on which every batch and page has this size. Rows stay inline, unless `chunkBytes` is given. */
export function withBatchesOf(size: number, chunkBytes?: number): Partial<SqlServerOptions> {
  const batchSizes = { ...defaultBatchSizes };
  for (const name of Object.keys(batchSizes) as (keyof BatchSizes)[]) batchSizes[name] = size; // these are its keys
  return { batchSizes: { ...batchSizes, ...chunkSizes(chunkBytes) }, backfillBatchRows: size };
}

const chunkSizes = (bytes?: number): Pick<BatchSizes, "rowBytes" | "chunkBytes"> => ({
  rowBytes: bytes ?? defaultBatchSizes.rowBytes,
  chunkBytes: bytes ?? defaultBatchSizes.chunkBytes,
});

/** Options for a node that stores the values of longer rows out of line, in chunks of this size. */
export const withChunksOf = (bytes: number): Partial<SqlServerOptions> => ({
  batchSizes: { ...defaultBatchSizes, ...chunkSizes(bytes) },
});

/** Options for a node that leases the catalog for its first statement. */
export const eagerLeases: Partial<SqlServerOptions> = { catalogLeases: { checksMin: 1, pauseMs: 0 } };

/** One tablet for the catalog, and one for the rows of each of the first storages, apart from the table's own key. */
export const eightTablets: readonly string[] = [1, 2, 3, 4, 5, 6, 7].map((id) =>
  String.fromCharCode(0x60, 0, 0, 0, id, 0),
);

export class MemoryServer {
  readonly cluster: MemoryCluster;
  readonly server: LocalSqlServer;
  readonly #roles = new MemoryRoles();

  constructor(splits: readonly string[] = [], options: Partial<SqlServerOptions> = {}, limits?: TxnLimits) {
    this.cluster = new MemoryCluster(splits, {}, limits);
    this.cluster.link.programs = (program, limit) => openRowProgram(program, testEnvironment().kernels, limit);
    this.server = this.newServer(1, options);
  }

  /** Creates the server of another node. Without `path`, each statement takes the path that it takes in production. */
  newServer(node: number, options: Partial<SqlServerOptions> = {}, path?: ExecutionPath): LocalSqlServer {
    const { random, kernels, timeZones } = testEnvironment();
    return new LocalSqlServer(
      {
        transactions: transactionsOf(path, this.cluster.newGateway()),
        clock: this.cluster.link.clock,
        random,
        kernels,
        timeZones,
        node,
        observer: noopObserver,
        roles: this.#roles,
        firstDatabase: { name: "althing", owner: "althing" },
        queryThreads: path === "threads" ? this.queryThreads({ heavySlices: 0, chunkBytes: 40 }) : undefined,
        ...options,
      },
      path === undefined ? undefined : statementCacheOf(path),
    );
  }

  /** Query threads that run on this thread. */
  queryThreads(options: Partial<QueryThreadOptions>, faults: Partial<LocalThreadOptions> = {}): QueryThreadOptions {
    const { random, kernels, timeZones } = testEnvironment();
    const ports = { clock: this.cluster.link.clock, random, kernels, timeZones, later: queueMicrotask };
    return { start: localThreads({ ...ports, ...faults }), threadsMax: 2, ...options };
  }

  async connect(server: LocalSqlServer = this.server, database = "althing", user = "althing"): Promise<TestSession> {
    const notices: SqlNotice[] = [];
    const notifications: SqlNotification[] = [];
    const settings = new Map<string, string>();
    const session = await this.until(
      server.open({
        user,
        database,
        settings: new Map(),
        listener: {
          notice: (notice) => notices.push(notice),
          notification: (notification) => notifications.push(notification),
          setting: (name, value) => settings.set(name, value),
        },
      }),
    );
    return new TestSession(this, session, { notices, notifications, settings });
  }

  until<T>(work: T | Promise<T>): Promise<T> {
    return this.cluster.until(work);
  }
}

export interface Received {
  readonly notices: SqlNotice[];
  readonly notifications: SqlNotification[];
  readonly settings: Map<string, string>;
}

export class TestSession {
  readonly session: SqlSession;
  readonly received: Received;
  readonly #server: MemoryServer;

  constructor(server: MemoryServer, session: SqlSession, received: Received) {
    this.#server = server;
    this.session = session;
    this.received = received;
  }

  /**
   * Returns one string per statement: rows with `|` between columns, the tag of a statement without rows, or an error
   * as `SQLSTATE message`.
   */
  async run(text: string): Promise<readonly string[]> {
    return await this.#server.until(this.start(text));
  }

  /** Makes a node with `eagerLeases` acquire its lease, by a statement that checks the catalog version. */
  async lease(): Promise<void> {
    await this.run("select from no_such_table");
    await this.#server.cluster.pass(10);
  }

  /** The rows of one statement as text, or `SQLSTATE message @position`. */
  async rows(text: string): Promise<readonly (readonly (string | null)[])[] | string> {
    return await this.#server.until(this.#rows(text));
  }

  async #rows(text: string): Promise<readonly (readonly (string | null)[])[] | string> {
    const found: (readonly (string | null)[])[] = [];
    try {
      for await (const result of this.#query(text)) {
        if (result.type !== "rows") continue;
        for (let rows = await result.next(); rows !== undefined; rows = await result.next()) {
          const { environment } = this.session;
          for (const row of rows) {
            found.push(
              row.map((value, i) =>
                value === null ? null : (result.columns[i]?.type.textOf(value, environment) ?? null),
              ),
            );
          }
        }
      }
      return found;
    } catch (error) {
      if (!(error instanceof SqlError)) throw error;
      const { position } = error.fields;
      return `${error.sqlState} ${error.message}${position === undefined ? "" : ` @${position}`}`;
    }
  }

  /** As `run`, for a statement that waits for another one. */
  async start(text: string): Promise<readonly string[]> {
    const results: string[] = [];
    try {
      for await (const result of this.#query(text)) results.push(await this.textOf(result));
    } catch (error) {
      if (!(error instanceof SqlError)) throw error;
      results.push(`${error.sqlState} ${error.message}`);
    }
    return results;
  }

  /** Runs a prepared statement as a connection does, with one call if it can. Returns what `start` would. */
  async call(name: string, parameters: readonly SqlValue[] = []): Promise<string> {
    const { session } = this;
    const separately = async (): Promise<SqlResult> => {
      await session.bind("", name, parameters);
      return await session.execute("", 0, true);
    };
    try {
      const call = { name, parse: undefined, read: () => parameters, formats: [], limits: undefined };
      return await this.textOf(await (session.call(call) ?? separately()));
    } catch (error) {
      if (!(error instanceof SqlError)) throw error;
      return `${error.sqlState} ${error.message}`;
    } finally {
      await session.sync();
    }
  }

  /** Prepares a statement and runs it once, so that it has a plan. */
  async prepare(name: string, text: string, parameters: readonly SqlValue[] = []): Promise<string> {
    await this.#server.until(this.session.prepare(name, text, []));
    await this.#server.until(this.session.sync());
    return await this.#server.until(this.call(name, parameters));
  }

  /** Prefers the cached statement, as a connection does. */
  async *#query(text: string): AsyncGenerator<SqlResult> {
    const started = this.session.queryCached(text) ?? this.session.query(text);
    const results = started instanceof Promise ? await started : started;
    yield* "type" in results ? [results] : results;
  }

  async textOf(result: SqlResult): Promise<string> {
    if (result.type === "done") return result.tag;
    if (result.type !== "rows") return result.type;
    const lines: string[] = [];
    for (let rows = await result.next(); rows !== undefined; rows = await result.next()) {
      for (const row of rows) {
        const { environment } = this.session;
        lines.push(
          row
            .map((value, i) => (value === null ? "∅" : (result.columns[i]?.type.textOf(value, environment) ?? "")))
            .join("|"),
        );
      }
    }
    return lines.join("\n");
  }
}
