/**
 * Checks that writers keep already, while an ALTER TABLE looks at the rows that were there (ADR 43).
 *
 * O1. What is announced is published or withdrawn, whatever happens to its statement. That one holds the lock of the catalog while it looks (L4), so whoever
 *     else has this lock may withdraw it: the next statement of DDL, or any node whose writers keep it.
 *
 * Withdrawing needs no lock of the table. A writer with the older catalog only checks more than it has to.
 */
import { type Clock, sleep } from "../../ports/clock.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { SqlError } from "../sql-error.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { CatalogChange } from "./catalog-change.ts";
import type { CatalogStore } from "./catalog-store.ts";
import type { CatalogVersion } from "./catalog-version.ts";
import type { Oid, Table } from "./relation.ts";

const LOCK_MS = 1_000;
const PAUSE_MS = 5_000;

export const announcedTables = (catalog: CatalogVersion): readonly Table[] =>
  [...catalog.objects()].filter((it): it is Table => it.kind === "table" && it.announced !== undefined);

/** All but the announcement with the id `own`. */
export function withdrawChecks(change: CatalogChange, own?: number): void {
  for (const { announced, ...table } of announcedTables(change.catalog)) {
    if (announced === undefined || announced.id === own) continue;
    change.put({ ...table, constraints: table.constraints.filter(({ oid }) => !announced.constraints.includes(oid)) });
  }
}

/** O1, in a transaction of its own. Does nothing if the catalog is busy or cannot be reached: `withdrawAbandoned` comes again. */
export async function tryWithdrawing(service: TransactionService, store: CatalogStore, database: Oid): Promise<void> {
  const transaction = new SqlTransaction(service, { level: "read-committed", lockTimeoutMs: LOCK_MS });
  try {
    if (announcedTables(await store.current(database)).length === 0) return;
    const statement = transaction.statement();
    const change = await CatalogChange.begin(database, store, statement, undefined);
    withdrawChecks(change);
    change.finish();
    await statement.finish();
    await transaction.commit();
  } catch (error) {
    if (!(error instanceof SqlError)) throw error;
  } finally {
    transaction.rollBack();
  }
}

/** O1, for statements whose node has died. Asks nobody as long as no catalog of this node has an announcement. */
export async function withdrawAbandoned(
  service: TransactionService,
  store: CatalogStore,
  clock: Clock,
  signal: AbortSignal,
): Promise<void> {
  const clean = new WeakSet<CatalogVersion>();
  for (;;) {
    await sleep(clock, PAUSE_MS, signal);
    if (signal.aborted) return;
    for (const [database, catalog] of [...store.allNewest()]) {
      if (clean.has(catalog) || announcedTables(catalog).length === 0) clean.add(catalog);
      else await tryWithdrawing(service, store, database);
    }
  }
}
