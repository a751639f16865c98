/**
 * Checks that writers keep already, while an ALTER TABLE looks at the rows that were there (ADR 43).
 *
 * O1. What is announced is published or withdrawn, whatever happens to its statement. That one holds the lock of the catalog while it looks (L4), so whoever
 *     else has this lock may withdraw it: the next statement of DDL, or any node whose writers keep it.
 *
 * Withdrawing needs no lock of the table. A writer with the older catalog only checks more than it has to.
 *
 * O3. The index of an ADD UNIQUE is withdrawn if its statement ends without publishing it. It is filled in many transactions, which cannot hold the lock of the
 *     catalog. So the statement holds a lock of its own, its claim, from before the announcement. If that is free, the statement has ended.
 *
 * O4. A change log (ADR 49) is withdrawn if no statement uses it. One that does holds the lock of the catalog, as in O1. Its storage is discarded only under
 *     the lock of the table, or a writer could add an entry after it was cleaned. The wait for that lock is short, because new writers queue behind it.
 *     Without the lock the log only stops growing, and its storage waits for a later try.
 */
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import { BLOCKED_MS } from "../../txn/deadlock.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { SqlError } from "../sql-error.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { CatalogChange } from "./catalog-change.ts";
import { type CatalogStore, garbageKey } from "./catalog-store.ts";
import type { CatalogVersion } from "./catalog-version.ts";
import type { Oid, Table } from "./relation.ts";

const LOCK_MS = 1_000;
/** O4. Shorter than it takes to find a deadlock, whose victim might be a writer. */
const TABLE_LOCK_MS = BLOCKED_MS / 2;
const PAUSE_MS = 5_000;
/** After so many pauses a node also looks for announcements that none of its statements has met. */
const PAUSES_TO_LOOK = 4;

export const announcedTables = (catalog: CatalogVersion): readonly Table[] =>
  [...catalog.objects()].filter((it): it is Table => it.kind === "table" && it.announced !== undefined);

/** All but the announcement with the id `own`. */
export function withdrawChecks(change: CatalogChange, own?: number): void {
  for (const { announced, ...table } of announcedTables(change.catalog)) {
    if (announced === undefined || announced.id === own) continue;
    change.put({ ...table, constraints: table.constraints.filter(({ oid }) => !announced.constraints.includes(oid)) });
  }
}

const loggedTables = (catalog: CatalogVersion): readonly Table[] =>
  [...catalog.objects()].filter((it): it is Table => it.kind === "table" && (it.changeLog ?? it.oldLogs) !== undefined);

/** O4. The table without its change logs. The statement holds the lock of the table before it commits. */
export function withoutLog(change: CatalogChange, { changeLog, oldLogs = [], ...table }: Table): Table {
  if (changeLog !== undefined) change.discardStorage(changeLog);
  change.discardStorage(...oldLogs);
  return table;
}

/** O4 */
async function withdrawLog(transaction: SqlTransaction, change: CatalogChange, table: Table): Promise<void> {
  const savepoint = await transaction.savepoint();
  try {
    await change.statement.getLocked([storagePrefix(table.rows.storage)], "update", TABLE_LOCK_MS);
  } catch (error) {
    if (!(error instanceof SqlError) || error.sqlState !== "55P03") throw error;
    await transaction.rollBackTo(savepoint);
    const { changeLog, oldLogs = [], ...plain } = table;
    if (changeLog !== undefined) change.put({ ...plain, oldLogs: [...oldLogs, changeLog] });
    return;
  }
  await change.lockTable(table.rows);
  change.put(withoutLog(change, table));
}

/** O3: the indexes that have a claim. */
function claimedIndexes(catalog: CatalogVersion): readonly { table: Oid; index: Oid; claim: number }[] {
  return [...catalog.objects()].flatMap((it) =>
    it.kind === "table"
      ? it.indexes.flatMap(({ oid, claim }) => (claim === undefined ? [] : { table: it.oid, index: oid, claim }))
      : [],
  );
}

/** O3. `holder` has it until it ends. The number is that of a storage without rows, so it is never used again. */
export async function takeClaim(holder: SqlTransaction, store: CatalogStore): Promise<number> {
  const claim = await store.storageNumber();
  await holder.statement().getLocked([garbageKey(claim)], "update");
  return claim;
}

/** A transaction that waits for a lock only for a moment. */
export const impatientTransaction = (service: TransactionService): SqlTransaction =>
  new SqlTransaction(service, { level: "read-committed", lockTimeoutMs: LOCK_MS });

async function isFree(service: TransactionService, claim: number): Promise<boolean> {
  const transaction = impatientTransaction(service);
  try {
    await transaction.statement().getLocked([garbageKey(claim)], "share");
    return true;
  } catch (error) {
    if (error instanceof SqlError && error.sqlState === "55P03") return false;
    throw error;
  } finally {
    transaction.rollBack();
  }
}

/** An index that could not be filled. The lock of the table waits for writers that still add entries. */
export async function withdrawIndex(change: CatalogChange, of: { table: Oid; index: Oid }): Promise<void> {
  const table = change.catalog.relationOf(of.table);
  const index = table?.kind === "table" ? table.indexes.find((one) => one.oid === of.index) : undefined;
  if (table?.kind !== "table" || index === undefined) return;
  await change.lockTable(table.rows);
  change.discardStorage(index.storage);
  change.put({ ...table, indexes: table.indexes.filter((one) => one !== index) });
}

/** O1, O3 and O4, in a transaction of its own. Does nothing if the catalog is busy or cannot be reached: `withdrawAbandoned` comes again. */
export async function tryWithdrawing(service: TransactionService, store: CatalogStore, database: Oid): Promise<void> {
  const transaction = impatientTransaction(service);
  try {
    const catalog = await store.current(database);
    const free = new Set<number>();
    for (const { claim } of claimedIndexes(catalog)) if (await isFree(service, claim)) free.add(claim);
    if (announcedTables(catalog).length + loggedTables(catalog).length + free.size === 0) return;
    const statement = transaction.statement();
    const change = await CatalogChange.begin(database, store, statement, undefined);
    withdrawChecks(change);
    for (const it of claimedIndexes(change.catalog)) if (free.has(it.claim)) await withdrawIndex(change, it);
    for (const table of loggedTables(change.catalog)) await withdrawLog(transaction, change, table);
    change.finish();
    await statement.finish();
    await transaction.commit();
  } catch (error) {
    if (!(error instanceof SqlError)) throw error;
  } finally {
    transaction.rollBack();
  }
}

/** O1, O3 and O4, for statements whose node has died. Only in databases that this node has used. */
export function withdrawAbandoned(ports: TaskPorts, service: TransactionService, store: CatalogStore): BackgroundTask {
  const clean = new WeakSet<CatalogVersion>();
  let pauses = 0;
  const step = async (): Promise<StepResult> => {
    if (++pauses % PAUSES_TO_LOOK === 0) await refresh(store).catch((error: unknown) => task.reportError(error));
    for (const [database, catalog] of [...store.allNewest()]) {
      if (clean.has(catalog) || hasNoAnnouncement(catalog)) clean.add(catalog);
      else await tryWithdrawing(service, store, database);
    }
    return "idle";
  };
  const task = new BackgroundTask(ports, { name: "sql-abandoned-ddl", step, intervalMs: PAUSE_MS });
  return task;
}

const hasNoAnnouncement = (catalog: CatalogVersion): boolean =>
  announcedTables(catalog).length + loggedTables(catalog).length + claimedIndexes(catalog).length === 0;

/** Otherwise the first writer would meet the announcement, however long ago its node has died. */
async function refresh(store: CatalogStore): Promise<void> {
  for (const { oid } of await store.databases()) if (store.newest(oid) !== undefined) await store.current(oid);
}
