/**
 * CREATE INDEX CONCURRENTLY: other transactions read and write the table while the index is backfilled.
 * Source  the intermediate states of a schema change: Rae et al. 2013, section 3.2; PostgreSQL's documentation, CREATE
 *         INDEX, "Building Indexes Concurrently".
 *
 * 1. The index is announced. From then on every writer maintains it for the rows that it changes.
 * 2. The existing rows are backfilled in batches, each in its own transaction.
 * 3. The index is published, and queries use it.
 *
 * backfill/complete. When the index is published, every row has its entry. Example: the backfill reads row 7, and
 *     another transaction updates it before the entry is written. The batch has locked the row, so the update waits and
 *     then replaces the entry.
 * backfill/failed-index. If the backfill fails because of a row, the index is dropped. Otherwise that row could not be
 *     updated or deleted, because writers compute its old entry. After a cancel or a node crash the index remains:
 *     writers maintain it, queries do not use it, and DROP INDEX removes it. PostgreSQL leaves an invalid index too.
 * backfill/no-hold-and-wait. A batch never waits while it holds a row or entry lock, so it cannot deadlock with a
 *     writer. It ends before the first busy key, and the next batch begins by waiting for that key.
 */

import type { IndexStmt } from "@pgsql/types";
import { equalBytes } from "../../base/bytes.ts";
import { successor } from "../../keyspace/key-range.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import { limitErrorOf } from "../budget/budget.ts";
import { withdrawIndex } from "../catalog/announced-checks.ts";
import { hasEntries } from "../catalog/relation.ts";
import { type AnnouncedIndex, announceIndex, publishIndex } from "../ddl/indexes.ts";
import type { TableEntry } from "../dml/table-indexes.ts";
import { TableWriter } from "../dml/table-writer.ts";
import type { SessionContext, SessionExecution } from "../execution/session-context.ts";
import { forEvaluation, type PlanContext } from "../query/query-plan.ts";
import { concurrentUpdate, isRaised, SqlError } from "../sql-error.ts";
import { newestChunks } from "../storage/large-values.ts";
import { tableRange } from "../storage/row-keys.ts";
import type { StoredValues } from "../storage/statement-reads.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { duplicateInIndex } from "./stored-rows.ts";

export const BACKFILL_BATCH_ROWS = 500;
/** A batch of a GIN index ends early if its rows have more entries than this on average. */
const ENTRIES_PER_ROW = 4;

/** Whether the error does not depend on the rows: connections, conflicts, resources and cancels. */
const isInterruption = (error: SqlError): boolean =>
  /^(08|40|53|55P03|57|58|XX001)/.test(error.sqlState) && !isRaised(error);

/** Where the next batch begins. A rewritten table has a new storage, so its backfill restarts. */
interface BackfillPosition {
  readonly storage: number;
  readonly after: Uint8Array | undefined;
  /** backfill/no-hold-and-wait */
  readonly busy?: { readonly key: Uint8Array; readonly strength: LockStrength };
}

export async function createIndexOnline(
  session: SessionContext,
  statement: ParsedStatement,
  node: IndexStmt,
): Promise<string> {
  const { runner } = session;
  await session.roles.refresh(); // access/current-before-changing
  session.check();
  const index = await runner.runDdlSeparately(statement, (ddl) => announceIndex(ddl, node));
  if (index === undefined) return "CREATE INDEX";
  await fillOnline(session, statement, index);
  const published = await runner.runDdlSeparately(statement, async (ddl) => publishIndex(ddl, index));
  if (published === undefined) throw new SqlError("42704", `index "${index.name}" was dropped before it was filled`);
  return "CREATE INDEX";
}

/** Step 2. Also returns if the index is dropped. */
async function fillOnline(session: SessionContext, statement: ParsedStatement, index: AnnouncedIndex): Promise<void> {
  const { runner, services } = session;
  const { backfillBatchRows = BACKFILL_BATCH_ROWS } = services;
  try {
    let position: BackfillPosition | undefined = { storage: 0, after: undefined };
    while (position !== undefined) {
      const from: BackfillPosition = position;
      position = await runner.runDmlSeparately(statement, (execution, context) =>
        fill(index, from, backfillBatchRows, execution, forEvaluation(context)),
      );
      session.check();
    }
  } catch (error) {
    const failure = limitErrorOf(error) ?? error;
    if (failure instanceof SqlError && !isInterruption(failure)) {
      await runner.runDdlSeparately(statement, (ddl) => withdrawIndex(ddl.change, index)); // backfill/failed-index
    }
    throw error;
  }
}

/** backfill/complete. Backfills one batch. Returns undefined if there are no more rows. */
async function fill(
  { table: tableOid, index: indexOid }: AnnouncedIndex,
  position: BackfillPosition,
  batchRows: number,
  execution: SessionExecution,
  context: PlanContext,
): Promise<BackfillPosition | undefined> {
  const { reads, writes, session } = execution;
  const table = context.catalog.tableOf(tableOid);
  const index = table?.indexes.find(({ oid }) => oid === indexOid);
  if (table === undefined || index === undefined || !hasEntries(index)) return undefined;
  const { storage } = table.rows;
  const after = position.storage === storage ? position.after : undefined;
  await session.lockForWrites(table);
  if (position.busy !== undefined) await writes.getLocked([position.busy.key], position.busy.strength);
  const { from, to } = tableRange(storage);
  const keys: Uint8Array[] = [];
  for await (const page of reads.scan(
    { from: after === undefined ? from : successor(after), to },
    { limit: batchRows },
  )) {
    keys.push(...page.map(([key]) => key));
    if (keys.length >= batchRows) break;
  }
  if (keys.length === 0) return undefined;
  const lockPrefix = async (candidates: readonly Uint8Array[], strength: LockStrength): Promise<number> => {
    const busy = (await writes.lock(candidates, strength, "skip")).indexOf("busy");
    return busy < 0 ? candidates.length : busy;
  };
  const locked = keys.slice(0, await lockPrefix(keys, "share"));
  const rows = await writes.getLocked(locked, "share"); // they may have changed since the scan
  const writer = new TableWriter(context, { ...table, indexes: [index] });
  const [loader, source] = [writer.loader("entries"), { ...execution, reads: newestChunks(execution.statement) }];
  const entries: (TableEntry & { readonly row: number })[] = [];
  let filled = 0;
  for (const key of locked) {
    if (entries.length > ENTRIES_PER_ROW * batchRows) break;
    const [row, stored] = [filled, rows[filled++]];
    const values = stored && (await loader.values(stored, source));
    const found = values && (await session.runRestricted(table, async () => writer.entriesOf(values, key, execution)));
    for (const entry of found ?? []) entries.push({ ...entry, row });
    if (execution.environment.budget.isDue) await execution.pause?.();
  }
  const entryKeys = entries.map(({ key }) => key);
  const count = await lockPrefix(entryKeys, "update");
  const found = await writes.getLocked(entryKeys.slice(0, count), "update");
  for (const [i, entry] of entries.slice(0, count).entries()) {
    const stored = found[i];
    const isOther = stored === undefined ? !writes.insert(entry.key, entry.value) : !equalBytes(stored, entry.value);
    if (!isOther) continue;
    await checkUnchanged(locked, rows, execution);
    throw duplicateInIndex(entry, table, execution);
  }
  const [busyEntry, busyRow] = [entries[count], filled < locked.length ? undefined : keys[filled]];
  const next = { storage, after: keys[(busyEntry?.row ?? filled) - 1] ?? after };
  if (busyEntry !== undefined) return { ...next, busy: { key: busyEntry.key, strength: "update" } };
  return busyRow === undefined ? next : { ...next, busy: { key: busyRow, strength: "share" } };
}

/** row-lock/lost-lock. Fails with 40001 if a locked row has changed. No commit checks the locks of a failed batch. */
async function checkUnchanged(
  keys: readonly Uint8Array[],
  rows: StoredValues,
  { statement }: SessionExecution,
): Promise<void> {
  for (const [i, newest] of (await statement.getNewest(keys)).entries()) {
    const row = rows[i];
    if (row !== undefined && (newest === undefined || !equalBytes(newest, row))) throw concurrentUpdate();
  }
}
