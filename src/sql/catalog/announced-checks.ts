/**
 * Announced checks: constraints that writers already enforce while an ALTER TABLE validates the existing rows
 * (design/sql.md#online-schema-changes).
 *
 * online-ddl/check-resolved. An announcement is eventually published or withdrawn, whatever happens to its statement.
 *     The statement holds the lock of the table's descriptor while it validates (catalog/object-locks), so any other
 *     holder of that lock may withdraw the announcement: the next ALTER TABLE, or any node whose writers enforce it.
 *
 * Withdrawing needs no table lock. A writer with the older catalog only checks more than it has to.
 *
 * online-ddl/log-withdrawn. A change log (design/sql.md#online-schema-changes) is withdrawn if no statement uses it. A
 *     statement that uses it holds that lock, as in online-ddl/check-resolved. The log's storage is discarded only
 *     under the table lock, or a writer could add an entry after the cleanup. The wait for that lock is short, because
 *     new writers queue behind it. Without the lock the log only stops growing, and its storage is left for a later
 *     attempt.
 *
 * The periodic cleanup does not wait for the descriptor's lock. Its holder is alive, or loses it soon. A waiter would
 * get it whenever that statement retries, and make it start from the beginning.
 */
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import { BLOCKED_MS } from "../../txn/deadlock.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { hasState } from "../sql-error.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import type { CatalogIndex } from "./catalog.ts";
import { type CatalogChange, changeCatalog } from "./catalog-change.ts";
import { type CatalogStore } from "./catalog-store.ts";
import type { CatalogVersion } from "./catalog-version.ts";
import { ignoreSqlError } from "./lease-rows.ts";
import { lockNameOf, objectLockKey } from "./object-locks.ts";
import type { Oid, Table } from "./relation.ts";

const LOCK_MS = 1_000;
/** online-ddl/log-withdrawn. Shorter than the deadlock detection delay, because the victim might be a writer. */
const TABLE_LOCK_MS = BLOCKED_MS / 2;
const INTERVAL_MS = 5_000;
/** Once per this many pauses, a node also checks for announcements that none of its statements has seen. */
const ROUNDS_PER_REFRESH = 4;
/** The longest pause, in rounds, between attempts to discard the storage of logs that no longer grow. */
const OLD_LOG_ROUNDS_MAX = 60;

const byAnnouncement: CatalogIndex = (object) => {
  const { announced, changeLog, oldLogs }: Partial<Table> = object.kind === "table" ? object : {};
  return [...(announced === undefined ? [] : ["checks"]), ...((changeLog ?? oldLogs) === undefined ? [] : ["log"])];
};

export const announcedTables = (catalog: CatalogVersion): readonly Table[] =>
  catalog.find(byAnnouncement, "checks").filter((it) => it.kind === "table");

/** Withdraws the table's announcement, unless it has the id `own`. The statement has locked the descriptor. */
export function withdrawChecks(change: CatalogChange, oid: Oid, own?: number): void {
  const found = change.catalog.tableOf(oid);
  if (found?.announced === undefined || found.announced.id === own) return;
  const { announced, ...table } = found;
  change.put({ ...table, constraints: table.constraints.filter((it) => !announced.constraints.includes(it.oid)) });
}

const loggedTables = (catalog: CatalogVersion): readonly Table[] =>
  catalog.find(byAnnouncement, "log").filter((it) => it.kind === "table");

/** online-ddl/log-withdrawn: discards the table's change logs. The statement must lock the table before it commits. */
export function withoutLog(change: CatalogChange, { changeLog, oldLogs = [], ...table }: Table): Table {
  if (changeLog !== undefined) change.discardStorage(changeLog);
  change.discardStorage(...oldLogs);
  return table;
}

/** online-ddl/log-withdrawn */
async function withdrawLog(transaction: SqlTransaction, change: CatalogChange, table: Table): Promise<void> {
  await change.revokeLeases();
  const savepoint = await transaction.savepoint();
  try {
    await change.statement.getLocked([storagePrefix(table.rows.storage)], "update", TABLE_LOCK_MS);
  } catch (error) {
    if (!hasState(error, "55P03")) throw error;
    await transaction.rollBackTo(savepoint);
    const { changeLog, oldLogs = [], ...plain } = table;
    if (changeLog !== undefined) change.put({ ...plain, oldLogs: [...oldLogs, changeLog] });
    return;
  }
  await change.lockTable(table.rows);
  change.put(withoutLog(change, table));
}

/** Drops an index whose backfill failed. The table lock waits for writers that are still adding entries. */
export async function withdrawIndex(change: CatalogChange, of: { table: Oid; index: Oid }): Promise<void> {
  const table = change.catalog.tableOf(of.table);
  const index = table?.indexes.find((one) => one.oid === of.index);
  // REINDEX may have completed it while this transaction waited for the table.
  if (table === undefined || index === undefined || index.state === "public") return;
  await change.lockTable(table.rows);
  change.discardStorage(index.storage);
  change.put({ ...table, indexes: table.indexes.filter((one) => one !== index) });
}

/** Withdraws in separate transactions. If a table is locked or unavailable, `withdrawAbandoned` retries. */
export async function tryWithdrawing(
  service: TransactionService,
  store: CatalogStore,
  database: Oid,
  descriptorWaitMs: number = LOCK_MS,
): Promise<void> {
  const catalog = await store.current(database).catch(ignoreSqlError);
  for (const { oid } of catalog ? new Set([...announcedTables(catalog), ...loggedTables(catalog)]) : []) {
    const transaction = new SqlTransaction(service, { level: "read-committed", lockTimeoutMs: LOCK_MS });
    try {
      await changeCatalog(store, database, transaction, async (change) => {
        await change.statement.getLocked([objectLockKey(database, lockNameOf(oid))], "update", descriptorWaitMs);
        await withdrawFrom(transaction, change, oid);
      });
      await transaction.commit();
    } catch (error) {
      ignoreSqlError(error);
    } finally {
      transaction.rollBack();
    }
  }
}

async function withdrawFrom(transaction: SqlTransaction, change: CatalogChange, oid: Oid): Promise<void> {
  const found = change.catalog.tableOf(oid);
  if (found === undefined) return;
  await change.lockObject(found);
  withdrawChecks(change, oid);
  const table = loggedTables(change.catalog).find((it) => it.oid === oid);
  if (table !== undefined) await withdrawLog(transaction, change, table);
}

/** Keeps state for each database that this node has used. */
interface DatabaseCache {
  cachedDatabases(): Iterable<Oid>;
  forget(database: Oid): void;
}

/**
 * Withdraws the announcements of statements whose node has died, in the databases that this node has used. Also removes
 * dropped databases from `store` and from the other `caches`.
 */
export function withdrawAbandoned(
  ports: TaskPorts,
  service: TransactionService,
  store: CatalogStore,
  caches: readonly DatabaseCache[],
): BackgroundTask {
  const clean = new WeakSet<CatalogVersion>();
  const oldLogs = new WeakMap<CatalogVersion, { readonly since: number; next: number }>();
  let rounds = 0;
  // Each attempt ends the database's catalog leases, and a prepared transaction can make attempts fail for days.
  const isDue = (catalog: CatalogVersion): boolean => {
    if (announcedTables(catalog).length > 0 || loggedTables(catalog).some((it) => it.changeLog !== undefined))
      return true;
    const wait = oldLogs.get(catalog) ?? { since: rounds, next: rounds };
    oldLogs.set(catalog, wait);
    if (rounds < wait.next) return false;
    wait.next = rounds + Math.min(OLD_LOG_ROUNDS_MAX, (rounds - wait.since) / 2);
    return true;
  };
  const step = async (): Promise<StepResult> => {
    if (++rounds % ROUNDS_PER_REFRESH === 0)
      await refresh(store, caches).catch((error: unknown) => task.reportError(error));
    for (const [database, catalog] of [...store.allNewest()]) {
      if (clean.has(catalog) || hasNoAnnouncement(catalog)) clean.add(catalog);
      else if (isDue(catalog)) await tryWithdrawing(service, store, database, 0);
    }
    return "idle";
  };
  const task = new BackgroundTask(ports, { name: "sql-abandoned-ddl", step, intervalMs: INTERVAL_MS });
  return task;
}

const hasNoAnnouncement = (catalog: CatalogVersion): boolean =>
  announcedTables(catalog).length + loggedTables(catalog).length === 0;

/** Reloads the catalogs. Otherwise the first writer would hit the announcement, however long ago its node died. */
async function refresh(store: CatalogStore, caches: readonly DatabaseCache[]): Promise<void> {
  const all = [store, ...caches];
  const dropped = new Set(all.flatMap((cache) => [...cache.cachedDatabases()])); // first, or a new one would count
  const databases = await store.databases();
  for (const { oid } of databases) dropped.delete(oid);
  for (const oid of dropped) for (const cache of all) cache.forget(oid);
  for (const { oid } of databases) if (store.newest(oid) !== undefined) await store.current(oid);
}
