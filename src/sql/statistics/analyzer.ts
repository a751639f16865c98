/**
 * Keeps the statistics of a node current: counts the rows that its transactions change, analyzes tables whose
 * statistics are outdated, and loads what other nodes have computed (design/sql.md#statistics).
 * Leaves  the thresholds to `analyze-policy.ts`, and the stored rows to `statistics-store.ts`.
 *
 * auto-analyze/quiescent. Only statements start the task. Once the tables that they have changed are analyzed, it has
 *     no timer and sends no request.
 * auto-analyze/changes-kept. Changes that are reported during an analysis count toward the next one.
 * auto-analyze/own-catalog. An analysis reads the catalog at the snapshot of its rows. An older one would lack an enum
 *     value that was added while other tables were analyzed.
 * auto-analyze/failed-last. A step ends at its first error, so an outage costs one timeout per step. The next step
 *     visits that database and table last, so a tablet without a quorum does not block the tables in other tablets.
 *
 * Counts that a node has not reported are lost when it stops. That delays an analysis by at most an eighth of its
 * threshold.
 */
import { BackgroundTask, type StepResult } from "../../ports/background-task.ts";
import { Budget } from "../budget/budget.ts";
import type { CatalogStore } from "../catalog/catalog-store.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { DatabaseStatistics, Oid, Table } from "../catalog/relation.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import { hasState, SqlError } from "../sql-error.ts";
import type { ChangedRows } from "../state/transaction-block.ts";
import { defaultBatchSizes } from "../storage/batch-sizes.ts";
import { tableRange } from "../storage/row-keys.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { CLAIM_MS, dueAtMs, isAutoAnalyzed, thresholdOf } from "./analyze-policy.ts";
import { StatisticsStore, type TableActivity } from "./statistics-store.ts";
import { type SampleSource, statisticsOf } from "./table-sample.ts";

/** How old the cache may be when a statement uses it, before it is refreshed. */
const REFRESH_MS = 10_000;
/** The delay after a commit, so that a burst of changes is analyzed once, or by the client's own ANALYZE. */
const DELAY_MS = 3_000;
/** The share of a table's threshold that a node counts before it reports. */
const REPORTED_SHARE = 1 / 8;
/**
 * ANALYZE may store statistics before the transaction that creates the table commits, so such rows are kept a while.
 */
const UNUSED_MS = 3_600_000;
const RENEW_MS = CLAIM_MS / 4;
const REMOVED_TABLES_MAX = 1_000;

/** The rows that this node has changed and not reported. */
interface Unreported extends ChangedRows {
  /** The task is woken above this count. */
  changedMax: number;
}

interface DatabaseUse {
  /** On the monotonic clock. */
  refreshAtMs: number;
  /** The task has work in this database. */
  isPending: boolean;
  /** By storage id. */
  readonly unreported: Map<number, Unreported>;
  /** Storages without statistics that were found empty. */
  readonly empty: Set<number>;
  /** auto-analyze/failed-last: storages whose last check or analysis has failed, the oldest failure first. */
  readonly failed: Set<number>;
  readonly loaded: Promise<void>;
  /** Set while counts are being stored that `unreported` still has. */
  reporting?: Promise<void> | undefined;
}

export type AnalyzerOptions = SqlServerOptions & {
  readonly store: CatalogStore;
  /** Called when the statistics of a database's tables may have changed. */
  readonly onVisited?: (database: Oid, tables: Iterable<Table>) => void;
  /** An environment with default settings. */
  readonly environmentOf: (catalog: CatalogVersion, budget: Budget) => SqlEnvironment;
};

export class Analyzer {
  readonly task: BackgroundTask;
  /** One object for each automatic analysis in progress, whose snapshot must be retained (`long-transactions.ts`). */
  readonly running: Set<object> = new Set();
  readonly #options: AnalyzerOptions;
  readonly #store: StatisticsStore;
  /** 0: automatic ANALYZE is off. */
  readonly #intervalMs: number;
  readonly #databases = new Map<Oid, DatabaseUse>();
  #backlog = 0;

  constructor(options: AnalyzerOptions) {
    this.#options = options;
    this.#store = new StatisticsStore(options.transactions);
    this.#intervalMs = options.analyzeMs ?? 0;
    this.task = new BackgroundTask(options, {
      name: "sql-analyze",
      step: () => this.#step(),
      backlog: () => this.#backlog,
    });
  }

  /** Loads the statistics of a database, when its first session starts. Never fails: statistics/only-hints. */
  async open(database: Oid): Promise<void> {
    if (!this.#databases.has(database)) {
      const loaded = this.#store.refresh(database).catch(ignoreSqlError);
      const refreshAtMs = this.#options.clock.monotonicMs() + REFRESH_MS;
      const storages = { unreported: new Map(), empty: new Set<number>(), failed: new Set<number>() };
      this.#databases.set(database, { refreshAtMs, isPending: false, ...storages, loaded });
    }
    await this.#databases.get(database)?.loaded;
  }

  cachedDatabases(): Iterable<Oid> {
    return this.#databases.keys();
  }

  /** Called when the database has been dropped. */
  forget(database: Oid): void {
    this.#databases.delete(database);
    this.#store.forget(database);
  }

  /** statistics/no-reads-in-statements. Called for each statement. */
  statistics(database: Oid): DatabaseStatistics {
    const use = this.#databases.get(database);
    if (use !== undefined && this.#options.clock.monotonicMs() >= use.refreshAtMs) {
      use.refreshAtMs = this.#options.clock.monotonicMs() + REFRESH_MS;
      use.isPending = true;
      this.task.wake();
    }
    return this.#store.statistics(database);
  }

  /** Like `statistics`, for a background task (auto-analyze/quiescent). */
  cached(database: Oid): DatabaseStatistics {
    return this.#store.statistics(database);
  }

  /** The activity of each table by storage id, with this node's unreported changes. `isFresh`: reads it first. */
  async activity(database: Oid, isFresh: boolean): Promise<ReadonlyMap<number, TableActivity>> {
    if (isFresh) await this.#store.refresh(database);
    const use = this.#databases.get(database);
    while (isFresh && use?.reporting !== undefined) await use.reporting; // they would count twice
    const all = new Map(this.#store.activity(database));
    for (const [storage, own] of use?.unreported ?? []) all.set(storage, this.#added(all.get(storage), own));
    return all;
  }

  /** Called after a commit, with its changes by storage id. */
  committed(database: Oid, changes: ReadonlyMap<number, ChangedRows>): void {
    const use = this.#databases.get(database);
    if (use === undefined || this.#intervalMs === 0) return;
    for (const [storage, { changed, grown }] of changes) {
      let own = use.unreported.get(storage);
      if (own === undefined) use.unreported.set(storage, (own = { changed: 0, grown: 0, changedMax: 0 }));
      own.changed += changed;
      own.grown += grown;
      if (own.changed <= own.changedMax) continue;
      own.changedMax = Number.POSITIVE_INFINITY; // until the task has seen it
      use.isPending = true;
      this.task.wake(Math.min(DELAY_MS, this.#intervalMs));
    }
  }

  /**
   * Computes and stores the statistics of a table. `claim`: its activity when the automatic analysis began; undefined
   * for the ANALYZE statement. Fails with SqlError.
   */
  async analyze(
    database: Oid,
    catalog: CatalogVersion,
    table: Table,
    source: Pick<SampleSource, "reads" | "pause">,
    claim?: TableActivity,
  ): Promise<void> {
    const { clock, random, observer, environmentOf, batchSizes } = this.#options;
    const { storage } = table.rows;
    const startMs = clock.monotonicMs();
    const own = claim === undefined ? this.#databases.get(database)?.unreported.get(storage) : undefined;
    if (own !== undefined) Object.assign(own, { changed: 0, grown: 0, changedMax: 0 });
    const environment = environmentOf(catalog, new Budget());
    const statistics = await statisticsOf(table, {
      ...source,
      environment,
      sampleRows: (batchSizes ?? defaultBatchSizes).sampleRows,
    });
    const { rowCount } = statistics;
    const durationMs = Math.round(clock.monotonicMs() - startMs);
    const atMs = Math.round(clock.wallMs());
    const analyzed = { id: random.below(2 ** 31), atMs, durationMs, rowCount };
    const kind = claim === undefined ? "manual" : "automatic";
    const change = (before: TableActivity | undefined): TableActivity => {
      // auto-analyze/changes-kept
      const changed = claim === undefined ? 0 : Math.max(0, (before?.changed ?? 0) - claim.changed);
      const grown = claim === undefined || changed === 0 ? 0 : (before?.grown ?? 0) - claim.grown;
      const history = { count: (before?.[kind]?.count ?? 0) + 1, lastAtMs: atMs };
      return { ...before, changed, grown, writtenAtMs: atMs, analyzed, [kind]: history, claimedAtMs: undefined };
    };
    await this.#store.update(database, storage, change, statistics);
    observer.observe({ type: "table-analyzed", table: table.name, kind, rows: rowCount, durationMs });
  }

  /**
   * Gives the storage of a rewritten table the statistics of its old one, except those of the columns that have new
   * values. Never fails: statistics/only-hints.
   */
  async inherit(database: Oid, from: Table, to: Table, changedColumns: ReadonlySet<number>): Promise<void> {
    const known = this.#store.statistics(database).tables.get(from.rows.storage);
    const activity = (await this.activity(database, false)).get(from.rows.storage);
    if (known === undefined || activity === undefined) return;
    const typeOf = ({ columns }: Table, number: number): Oid | undefined =>
      columns.find((it) => it.number === number)?.type;
    const columns = known.columns.filter(
      ({ number }) =>
        !changedColumns.has(number) && typeOf(to, number) !== undefined && typeOf(to, number) === typeOf(from, number),
    );
    // The other columns need an analysis, as if each row had changed.
    const changed = columns.length < to.columns.length ? Math.ceil(thresholdOf(to, activity)) + 1 : 0;
    const inherited = { ...this.#added(activity, { changed, grown: 0 }), claimedAtMs: undefined };
    await this.#store.update(database, to.rows.storage, () => inherited, { ...known, columns }).catch(ignoreSqlError);
  }

  async #step(): Promise<StepResult> {
    for (const [database, use] of this.#databases) {
      if (!use.isPending) continue;
      use.isPending = false;
      try {
        await this.#store.refresh(database);
        if (this.#intervalMs > 0) await this.#maintain(database, use);
        else if (this.#oldStorages(database).length > 0)
          await this.#removeUnused(database, await this.#tables(database));
      } catch (error) {
        use.isPending = true;
        if (!hasState(error, "3D000")) {
          if (this.#databases.delete(database)) this.#databases.set(database, use); // auto-analyze/failed-last
          throw error;
        }
        this.forget(database);
      }
    }
    return "idle";
  }

  async #maintain(database: Oid, use: DatabaseUse): Promise<void> {
    const { clock } = this.#options;
    const tables = await this.#tables(database);
    for (const known of [use.unreported, use.empty, use.failed])
      for (const storage of known.keys()) if (!tables.has(storage)) known.delete(storage);
    const activity = (table: Table): TableActivity | undefined =>
      this.#store.activity(database).get(table.rows.storage);
    for (const table of tables.values())
      if (!this.task.signal.aborted) await this.#report(database, use, table, activity(table));
    const isDue = (table: Table): boolean => dueAtMs(table, activity(table), this.#intervalMs) <= clock.wallMs();
    const isUnknown = (table: Table): boolean =>
      activity(table) === undefined && isAutoAnalyzed(table) && !use.empty.has(table.rows.storage);
    const waiting = inVisitOrder(tables, use).filter((table) => isUnknown(table) || isDue(table));
    for (const [i, table] of waiting.entries()) {
      if (this.task.signal.aborted) break;
      const { storage } = table.rows;
      this.#backlog = waiting.length - i;
      use.failed.delete(storage);
      try {
        if (isUnknown(table)) await this.#checkUnknown(database, use, storage);
        if (isDue(table) && !this.task.signal.aborted) await this.#analyzeIfClaimed(database, table);
      } catch (error) {
        use.failed.add(storage);
        throw error;
      } finally {
        this.#backlog = 0;
      }
    }
    // auto-analyze/quiescent. A claim that expires is found by the next statement's refresh.
    const unclaimed = [...tables.values()].filter((table) => activity(table)?.claimedAtMs === undefined);
    const nextMs = unclaimed.reduce(
      (first, table) => Math.min(first, dueAtMs(table, activity(table), this.#intervalMs)),
      Number.POSITIVE_INFINITY,
    );
    if (Number.isFinite(nextMs)) {
      use.isPending = true;
      this.task.wake(Math.min(UNUSED_MS, Math.max(Math.min(DELAY_MS, this.#intervalMs), nextMs - clock.wallMs())));
    }
    this.#options.onVisited?.(database, tables.values());
    await this.#removeUnused(database, tables);
  }

  /** By storage id. */
  async #tables(database: Oid): Promise<ReadonlyMap<number, Table>> {
    const catalog = await this.#options.store.current(database);
    return new Map(
      [...catalog.objects()].flatMap((it) => (it.kind === "table" ? [[it.rows.storage, it] as const] : [])),
    );
  }

  /** The storages whose activity has not been written for `UNUSED_MS`. */
  #oldStorages(database: Oid): readonly number[] {
    const beforeMs = this.#options.clock.wallMs() - UNUSED_MS;
    return [...this.#store.activity(database)].flatMap(([storage, it]) => (it.writtenAtMs < beforeMs ? storage : []));
  }

  async #removeUnused(database: Oid, tables: ReadonlyMap<number, Table>): Promise<void> {
    const unused = this.#oldStorages(database).filter((storage) => !tables.has(storage));
    if (unused.length > 0) await this.#store.remove(database, unused.slice(0, REMOVED_TABLES_MAX));
  }

  /** Adds this node's changes to the stored count, if there are enough. */
  async #report(database: Oid, use: DatabaseUse, table: Table, known: TableActivity | undefined): Promise<void> {
    const { storage } = table.rows;
    const own = use.unreported.get(storage);
    const changedMax = thresholdOf(table, known) * REPORTED_SHARE;
    if (own !== undefined && own.changed > changedMax && isAutoAnalyzed(table)) {
      const { changed, grown } = own;
      const reported = Promise.withResolvers<void>();
      use.reporting = reported.promise;
      try {
        await this.#store.update(database, storage, (before) => this.#added(before, { changed, grown }));
        own.changed = Math.max(0, own.changed - changed);
        own.grown -= grown;
      } finally {
        use.reporting = undefined;
        reported.resolve();
      }
    }
    if (own === undefined) return;
    own.changedMax = isAutoAnalyzed(table) ? changedMax : Number.POSITIVE_INFINITY;
    if (own.changed > own.changedMax) this.committed(database, new Map([[storage, { changed: 0, grown: 0 }]]));
  }

  /** A rewrite or a restore may have filled the table, or the node that counted its rows may have stopped. */
  async #checkUnknown(database: Oid, use: DatabaseUse, storage: number): Promise<void> {
    if (await this.#isEmpty(storage)) use.empty.add(storage);
    else
      await this.#store.update(database, storage, (before) => before ?? this.#added(before, { changed: 1, grown: 0 }));
  }

  #added(before: TableActivity | undefined, { changed, grown }: ChangedRows): TableActivity {
    const writtenAtMs = Math.round(this.#options.clock.wallMs());
    return { ...before, changed: (before?.changed ?? 0) + changed, grown: (before?.grown ?? 0) + grown, writtenAtMs };
  }

  async #isEmpty(storage: number): Promise<boolean> {
    const transaction = this.#transaction();
    try {
      for await (const page of transaction.statement().scan(tableRange(storage), { limit: 1 }))
        return page.length === 0;
      return true;
    } finally {
      transaction.rollBack();
    }
  }

  async #analyzeIfClaimed(database: Oid, table: Table): Promise<void> {
    const { clock } = this.#options;
    const nowMs = Math.round(clock.wallMs());
    const claim = await this.#store.update(database, table.rows.storage, (before) =>
      before !== undefined && dueAtMs(table, before, this.#intervalMs) <= nowMs
        ? { ...before, claimedAtMs: nowMs }
        : undefined,
    );
    if (claim === undefined) return; // another node was faster
    const transaction = this.#transaction();
    let renewAtMs = clock.monotonicMs() + RENEW_MS;
    const renew = async (): Promise<void> => {
      renewAtMs = clock.monotonicMs() + RENEW_MS;
      const renewed = (before: TableActivity | undefined): TableActivity | undefined =>
        before?.claimedAtMs === undefined ? undefined : { ...before, claimedAtMs: Math.round(clock.wallMs()) };
      await this.#store.update(database, table.rows.storage, renewed).catch(ignoreSqlError);
    };
    const pause = (): Promise<void> | undefined => {
      if (this.task.signal.aborted) throw new SqlError("57P01", "the node is shutting down");
      return clock.monotonicMs() >= renewAtMs ? renew() : this.#options.pause?.();
    };
    this.running.add(transaction);
    try {
      const reads = transaction.statement();
      // auto-analyze/own-catalog
      const catalog = await this.#options.store.load(database, reads);
      const current = catalog.tableOf(table.oid);
      if (current?.rows.storage === table.rows.storage)
        await this.analyze(database, catalog, current, { reads, pause }, claim);
    } finally {
      this.running.delete(transaction);
      transaction.rollBack();
    }
  }

  #transaction(): SqlTransaction {
    const { transactions, plainRows, batchSizes } = this.#options;
    return new SqlTransaction(transactions, { level: "read-committed", lockTimeoutMs: 0, plainRows, batchSizes });
  }
}

/** auto-analyze/failed-last. The tables that this node has changed come first: their tablets have accepted writes. */
function inVisitOrder(tables: ReadonlyMap<number, Table>, { unreported, failed }: DatabaseUse): readonly Table[] {
  const others = [...new Set([...unreported.keys(), ...tables.keys()])].filter((storage) => !failed.has(storage));
  return [...others, ...failed].flatMap((storage) => tables.get(storage) ?? []);
}

function ignoreSqlError(error: unknown): void {
  if (!(error instanceof SqlError)) throw error;
}
