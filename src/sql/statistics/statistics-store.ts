/**
 * Stores table statistics as rows, and caches them on the node (design/sql.md#statistics).
 *
 *     60 00000000 · fffffff1 · database · 00 · storage id    the activity of a table, which is small
 *     60 00000000 · fffffff1 · database · 01 · storage id    its statistics
 *
 * statistics/only-hints. No result depends on statistics. So they are outside the catalog version, are written in their
 *     own transactions, and may be stale on any node.
 * statistics/own-storage. Statistics belong to the storage of a table's rows. TRUNCATE and a rewrite replace it. A
 *     rewrite passes on the statistics of the columns that it keeps, so no plan sees values of another type.
 * statistics/no-reads-in-statements. A statement uses the cache as it is, and at most requests a refresh.
 */
import { concatBytes } from "../../base/bytes.ts";
import { type KeyRange, prefixRange } from "../../keyspace/key-range.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import {
  decodeCatalogValue,
  encodeCatalogValue,
  objectKey,
  oidOfKey,
  statisticsDatabase,
} from "../catalog/catalog-store.ts";
import type { DatabaseStatistics, Oid, TableStatistics } from "../catalog/relation.ts";
import type { ChangedRows } from "../state/transaction-block.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import { inOwnTransaction } from "../storage/sql-transaction.ts";

export interface AnalyzeHistory {
  readonly count: number;
  /** Milliseconds since 1970, like all times here. */
  readonly lastAtMs: number;
}

/** `changed` and `grown` count since the last ANALYZE. */
export interface TableActivity extends Readonly<ChangedRows> {
  readonly writtenAtMs: number;
  /** Describes the stored statistics. `id` is random. */
  readonly analyzed?: {
    readonly id: number;
    readonly atMs: number;
    readonly durationMs: number;
    readonly rowCount: number;
  };
  readonly manual?: AnalyzeHistory;
  readonly automatic?: AnalyzeHistory;
  /** A node has started to analyze the table, so the others do not. */
  readonly claimedAtMs?: number | undefined;
}

interface Cached {
  statistics: DatabaseStatistics;
  /** By storage id. */
  activity: Map<number, TableActivity>;
  /** Counts the writes of this node, which a refresh that began earlier may have missed. */
  writes: number;
}

const ACTIVITY = 0;
const STATISTICS = 1;
/** Statistics per request, each up to 100 kB. */
const READ_ROWS = 16;
const NONE: DatabaseStatistics = { version: 0, tables: new Map() };

const prefixOf = (database: Oid, kind: number): Uint8Array =>
  concatBytes([objectKey(statisticsDatabase, database), Uint8Array.of(kind)]);
const rangeOf = (database: Oid, kind: number): KeyRange => prefixRange(prefixOf(database, kind));
const keyOf = (database: Oid, kind: number, storage: number): Uint8Array =>
  concatBytes([prefixOf(database, kind), objectKey(0, storage).subarray(-4)]);

export class StatisticsStore {
  readonly #service: TransactionService;
  readonly #cache = new Map<Oid, Cached>();
  #version = 0;

  constructor(service: TransactionService) {
    this.#service = service;
  }

  /** The same object until statistics change. */
  statistics(database: Oid): DatabaseStatistics {
    return this.#cache.get(database)?.statistics ?? NONE;
  }

  activity(database: Oid): ReadonlyMap<number, TableActivity> {
    return this.#cached(database).activity;
  }

  forget(database: Oid): void {
    this.#cache.delete(database);
  }

  /** Reads the activity of all tables, and the statistics that have changed. */
  async refresh(database: Oid): Promise<void> {
    const cached = this.#cached(database);
    const { writes, activity: known, statistics } = cached;
    const activity = new Map<number, TableActivity>();
    const tables = new Map<number, TableStatistics>();
    const outdated: number[] = [];
    await this.#transaction(async (statement) => {
      for await (const page of statement.scan(rangeOf(database, ACTIVITY))) {
        for (const [key, value] of page) activity.set(oidOfKey(key), decodeCatalogValue<TableActivity>(value));
      }
      for (const [storage, { analyzed }] of activity) {
        const own = statistics.tables.get(storage);
        const before = known.get(storage)?.analyzed;
        if (own !== undefined && before?.id === analyzed?.id && before?.atMs === analyzed?.atMs)
          tables.set(storage, own);
        else if (analyzed !== undefined) outdated.push(storage);
      }
      for (let at = 0; at < outdated.length; at += READ_ROWS) {
        const some = outdated.slice(at, at + READ_ROWS);
        const values = await statement.get(some.map((storage) => keyOf(database, STATISTICS, storage)));
        for (const [i, storage] of some.entries()) {
          const value = values[i];
          if (value !== undefined) tables.set(storage, decodeCatalogValue<TableStatistics>(value));
        }
      }
    });
    if (cached.writes !== writes) return; // the next refresh sees both
    cached.writes++;
    cached.activity = activity;
    if (outdated.length > 0 || tables.size !== statistics.tables.size)
      cached.statistics = { version: ++this.#version, tables };
  }

  /**
   * Changes the activity of one table under its lock. `change` returns undefined to leave it. With `statistics`, also
   * replaces those. Returns what was written.
   */
  async update(
    database: Oid,
    storage: number,
    change: (before: TableActivity | undefined) => TableActivity | undefined,
    statistics?: TableStatistics,
  ): Promise<TableActivity | undefined> {
    const key = keyOf(database, ACTIVITY, storage);
    const after = await this.#transaction(async (statement) => {
      const [bytes] = await statement.getLocked([key], "update");
      const changed = change(bytes && decodeCatalogValue<TableActivity>(bytes));
      if (changed === undefined) return undefined;
      statement.update(key, encodeCatalogValue(changed));
      if (statistics !== undefined)
        statement.update(keyOf(database, STATISTICS, storage), encodeCatalogValue(statistics));
      return changed;
    });
    if (after === undefined) return undefined;
    const cached = this.#cached(database);
    cached.writes++;
    // Without `statistics` the row may describe newer ones than the cache has, which a refresh has to notice.
    const { analyzed: newest, ...counts } = after;
    const analyzed = statistics === undefined ? cached.activity.get(storage)?.analyzed : newest;
    cached.activity.set(storage, analyzed === undefined ? counts : { ...counts, analyzed });
    if (statistics !== undefined)
      cached.statistics = {
        version: ++this.#version,
        tables: new Map(cached.statistics.tables).set(storage, statistics),
      };
    return after;
  }

  /** Deletes the rows of storages that no table uses. */
  async remove(database: Oid, storages: readonly number[]): Promise<void> {
    await this.#transaction(async (statement) => {
      await statement.getLocked(
        storages.map((storage) => keyOf(database, ACTIVITY, storage)),
        "update",
      );
      for (const storage of storages)
        for (const kind of [ACTIVITY, STATISTICS]) statement.remove(keyOf(database, kind, storage));
    });
  }

  #cached(database: Oid): Cached {
    return this.#cache.getOrInsertComputed(database, () => ({ statistics: NONE, activity: new Map(), writes: 0 }));
  }

  #transaction<T>(work: (statement: SqlStatement) => Promise<T>): Promise<T> {
    return inOwnTransaction(this.#service, 30_000, work);
  }
}
