/**
 * Rebuilds the vector indexes that no longer fit their tables, with an online REINDEX in a session of its own.
 * Leaves  the thresholds to `statistics/vector-policy.ts`.
 *
 * index-upkeep/after-analysis. An index is checked once for each analysis of its table. So an idle table costs nothing.
 * index-upkeep/yields. A rebuild is cancelled if it keeps another session waiting, on any node, and is tried again
 *     later. It also gives up if it has to wait itself, for example for the rebuild of another node.
 */
import { BOOTSTRAP_ROLE } from "../../access/role-oids.ts";
import { BackgroundTask, type StepResult } from "../../ports/background-task.ts";
import { sleep } from "../../ports/clock.ts";
import { databaseDropped } from "../catalog/catalog-store.ts";
import { type Index, type Oid, type Table, vectorMetricOf } from "../catalog/relation.ts";
import type { SqlSession, SqlSessionOptions } from "../contract/sql-session.ts";
import { qualifiedName } from "../definitions/sql-names.ts";
import type { SharedServices } from "../execution/session-context.ts";
import { hasState, SqlError } from "../sql-error.ts";
import { needsRebuild, REBUILD_APPLICATION } from "../statistics/vector-policy.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";

/** A session that waits at two such checks in a row ends the rebuild. */
const WAITERS_MS = 500;
const LOCK_TIMEOUT = "2s";
/** Rebuilds take at most this share of the time. */
const DUTY_CYCLE = 0.2;
const RETRY_MS = 10_000;

/** The statement has yielded, or its index or database is gone. */
const isPostponed = (error: unknown): boolean =>
  error instanceof SqlError && /^(57014|57P01|55P03|40|42P01|3F000)/.test(error.sqlState);

export class IndexUpkeep {
  readonly task: BackgroundTask;
  readonly #services: SharedServices;
  readonly #open: (options: SqlSessionOptions) => Promise<SqlSession>;
  /** The databases whose statistics may have changed. */
  readonly #pending = new Set<Oid>();
  /** index-upkeep/after-analysis: by database and OID of the index, the storage and its analysis. */
  readonly #checked = new Map<Oid, Map<Oid, string>>();
  /** On the monotonic clock. */
  #restUntilMs = 0;

  constructor(services: SharedServices, open: (options: SqlSessionOptions) => Promise<SqlSession>) {
    this.#services = services;
    this.#open = open;
    this.task = new BackgroundTask(services, { name: "sql-reindex", step: () => this.#step() });
  }

  /** Called when the analyzer has visited the tables of a database. */
  visit(database: Oid, tables: Iterable<Table>): void {
    if (!Iterator.from(tables).some(({ indexes }) => indexes.some(isMaintained)))
      return void this.#checked.delete(database);
    this.#pending.add(database);
    this.task.wake(Math.max(0, this.#restUntilMs - this.#services.clock.monotonicMs()));
  }

  async #step(): Promise<StepResult> {
    for (const database of this.#pending) {
      this.#pending.delete(database);
      try {
        if (!this.#services.store.hasVectorsAndRanges || !(await this.#rebuildOne(database))) continue;
      } catch (error) {
        if (hasState(error, "3D000")) this.#checked.delete(database);
        if (hasState(error, "3D000") || this.task.signal.aborted) continue;
        if (!isPostponed(error)) throw error; // the next visit tries again
        this.#restUntilMs = Math.max(this.#restUntilMs, this.#services.clock.monotonicMs() + RETRY_MS);
      }
      this.#pending.add(database);
      this.task.wake(Math.max(0, this.#restUntilMs - this.#services.clock.monotonicMs()));
      break;
    }
    return "idle";
  }

  /** False: no index needs it. */
  async #rebuildOne(database: Oid): Promise<boolean> {
    const { store, analyzer } = this.#services;
    const catalog = await store.current(database);
    const activity = await analyzer.activity(database, false);
    const checked = this.#checked.getOrInsertComputed(database, () => new Map());
    for (const table of catalog.tables()) {
      const analysis = activity.get(table.rows.storage)?.analyzed;
      const id = analysis && `${table.rows.storage} ${analysis.id}`; // a rewritten table inherits its analysis
      for (const index of table.partitioning === undefined ? table.indexes.filter(isMaintained) : []) {
        if (id === undefined || checked.get(index.oid) === id || this.task.signal.aborted) continue;
        const isDue = await this.#isDue(database, table, index);
        checked.set(index.oid, id); // also if the rebuild fails for a row
        if (!isDue) continue;
        const schema = catalog.objectOf(table.schema)?.name ?? "";
        await this.#rebuild(database, qualifiedName([schema, index.name])).catch((error: unknown) => {
          if (isPostponed(error) || (error instanceof SqlError && /^(08|5[378])/.test(error.sqlState)))
            checked.delete(index.oid);
          throw error;
        });
        return true;
      }
    }
    return false;
  }

  async #isDue(database: Oid, table: Table, index: Index): Promise<boolean> {
    const { analyzer, transactions, plainRows, batchSizes } = this.#services;
    const statistics = analyzer.cached(database).tables.get(table.rows.storage);
    if (statistics === undefined) return false;
    const options = { level: "read-committed", lockTimeoutMs: 0, plainRows, batchSizes } as const;
    const transaction = new SqlTransaction(transactions, options);
    try {
      return await needsRebuild(index, statistics, transaction.statement());
    } finally {
      transaction.rollBack();
    }
  }

  async #rebuild(oid: Oid, index: string): Promise<void> {
    const { clock, store } = this.#services;
    const database = (await store.databases()).find((it) => it.oid === oid)?.name;
    if (database === undefined) throw databaseDropped();
    const ignore = (): void => undefined;
    const options: SqlSessionOptions = {
      user: BOOTSTRAP_ROLE,
      database,
      settings: new Map([
        ["application_name", REBUILD_APPLICATION],
        ["default_transaction_isolation", "read committed"],
        ["default_transaction_read_only", "off"],
        ["statement_timeout", "0"],
        ["lock_timeout", LOCK_TIMEOUT],
      ]),
      listener: { notice: ignore, notification: ignore, setting: ignore },
      isAccessCheck: true,
    };
    const startMs = clock.monotonicMs();
    const session = await this.#open(options);
    const ended = new AbortController();
    const watched = this.#cancelForWaiters(session, options, ended.signal).catch((error: unknown) => {
      if (!ended.signal.aborted) session.cancel();
      if (!(error instanceof SqlError) && !ended.signal.aborted) throw error;
    });
    try {
      await countRows(session, `REINDEX INDEX CONCURRENTLY ${index}`);
    } finally {
      this.#restUntilMs = startMs + (clock.monotonicMs() - startMs) / DUTY_CYCLE;
      ended.abort();
      await session.close();
      await watched;
    }
  }

  /** index-upkeep/yields */
  async #cancelForWaiters(rebuild: SqlSession, options: SqlSessionOptions, ended: AbortSignal): Promise<void> {
    const waiters = `SELECT FROM pg_catalog.pg_stat_activity
      WHERE wait_event_type = 'Lock' AND ${rebuild.processId} = ANY (pg_catalog.pg_blocking_pids(pid))`;
    let session: SqlSession | undefined;
    try {
      for (let checks = 0; ;) {
        await sleep(this.#services.clock, WAITERS_MS, ended);
        if (ended.aborted) return;
        session ??= await this.#open({ ...options, settings: new Map([...options.settings, ["search_path", ""]]) });
        checks = (await countRows(session, waiters)) > 0 ? checks + 1 : 0;
        if (checks >= 2) rebuild.cancel();
      }
    } finally {
      await session?.close();
    }
  }
}

const isMaintained = (index: Index): boolean => vectorMetricOf(index) !== undefined && index.state === "public";

async function countRows(session: SqlSession, sql: string): Promise<number> {
  let count = 0;
  for await (const result of session.query(sql))
    if (result.type === "rows") for (let rows; (rows = await result.next()) !== undefined;) count += rows.length;
  return count;
}
