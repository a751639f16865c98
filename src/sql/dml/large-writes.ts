/** Keeps the memory of a statement's writes and pending checks bounded, and reports the duplicates found meanwhile. */

import { rowOfEntry } from "../catalog/table-entries.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import { concurrentUpdate, type SqlError } from "../sql-error.ts";
import { storageOfKey } from "../storage/row-keys.ts";
import type { StoredValues } from "../storage/statement-reads.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { columnValues, type UniqueEntry } from "./change-work.ts";
import { verifyOldEntries } from "./old-entries.ts";
import type { TableWriter } from "./table-writer.ts";

/** Call after each row of `writer`. The caller must await the promise, if one is returned. Fails with 23505. */
export function spillWrites(writer: TableWriter, execution: ChangeExecution): Promise<void> | undefined {
  if (writer.mayRunSql) return flushWrites(execution);
  const { work, statement } = execution;
  const { isDue, stream } = statement.writes;
  if ((isDue || stream !== undefined) && work.describers?.has(writer) !== true) addDescriber(writer, execution);
  return isDue || hasManyChecks(execution) ? bound(execution, isDue ? "spill" : undefined) : undefined;
}

/** As `spillWrites`, for a statement that has written a row, and knows that it will be large. */
export function becomeLarge(writer: TableWriter, execution: ChangeExecution): Promise<void> | undefined {
  if (writer.mayRunSql) return undefined; // `spillWrites` would end the stream
  addDescriber(writer, execution);
  return bound(execution, "spill");
}

/** Replaces `spillWrites` in a statement that has to find its own rows: they are in its map, or in the transaction. */
export function flushWrites(execution: ChangeExecution): Promise<void> | undefined {
  const { isDue, stream } = execution.statement.writes;
  if (isDue || stream !== undefined) return bound(execution, "flush");
  return hasManyChecks(execution) ? bound(execution, undefined) : undefined;
}

/** Sends the writes so far, for a nested statement. Fails with 23505. */
export const sendWrites = (execution: ChangeExecution): Promise<void> => bound(execution, "flush");

/** The same as segments, for many writes whose keys are locked in a run. */
export async function ingestWrites(execution: ChangeExecution): Promise<void> {
  await rejectDuplicate(execution.statement.writes.spill(), execution);
  await sendWrites(execution);
}

const hasManyChecks = ({ work, session }: ChangeExecution): boolean => work.newChecks >= session.batchSizes.checks;

async function bound(execution: ChangeExecution, method: "spill" | "flush" | undefined): Promise<void> {
  const { statement, work } = execution;
  if (work.oldEntries !== undefined) await verifyOldEntries(execution);
  if (hasManyChecks(execution)) await work.spillChecks(statement.large);
  await work.changedRows?.spillIfFull();
  if (method !== undefined) await rejectDuplicate(statement.writes[method](), execution);
  if (method === "flush") await work.forgetKeys(statement.large);
  else if (method === "spill") await work.affected?.spill(statement.large);
}

/** Ends the statement's writes. Fails with 23505, 21000 or 55000. */
export function finishWrites(execution: ChangeExecution): MaybePromise<void> {
  const { statement, work } = execution;
  if (work.oldEntries !== undefined) return verifyOldEntries(execution).then(() => finishWrites(execution));
  const duplicate = work.affected?.hasSpilled === true ? finishUpsert(execution) : statement.finish();
  return duplicate === undefined ? undefined : rejectDuplicate(duplicate, execution);
}

async function finishUpsert({ statement, work }: ChangeExecution): Promise<Uint8Array | undefined> {
  await work.affected?.verify(statement.large);
  return await statement.finish();
}

async function rejectDuplicate(found: MaybePromise<Uint8Array | undefined>, execution: ChangeExecution): Promise<void> {
  const key = await found;
  if (key !== undefined) throw await duplicateError(key, execution);
}

async function duplicateError(key: Uint8Array, { statement, work }: ChangeExecution): Promise<SqlError> {
  try {
    if (statement.writes.stream === undefined || work.hasInserted(key)) return work.duplicateOf(key);
    for (const describe of work.describers?.values() ?? []) {
      const entry = await describe(key);
      if (entry !== undefined) return work.duplicate(entry);
    }
    return concurrentUpdate(); // a generated key, such as a row number that another node has issued too
  } finally {
    statement.writes.close();
  }
}

function addDescriber(writer: TableWriter, execution: ChangeExecution): void {
  (execution.work.describers ??= new Map()).set(writer, (key: Uint8Array) => uniqueEntry(key, writer, execution));
}

/** A large statement does not remember the values of its keys, so it reads a row that has them. */
async function uniqueEntry(
  key: Uint8Array,
  writer: TableWriter,
  execution: ChangeExecution,
): Promise<UniqueEntry | undefined> {
  const leaf = (writer.partitions ?? writer.heirs)?.writerOfStorage(storageOfKey(key));
  if (leaf !== undefined) return await uniqueEntry(key, leaf, execution);
  const [{ table }, { statement }] = [writer, execution];
  const index = table.indexes.find(({ storage }) => storage === storageOfKey(key));
  if (index === undefined) return undefined;
  const read = async (at: Uint8Array): Promise<Uint8Array | undefined> =>
    (await statement.writes.stream?.find(at)) ?? (await statement.getNewest([at]))[0];
  const isRow = index.storage === table.rows.storage;
  const value = await read(key);
  const rowKey = isRow || value === undefined ? key : rowOfEntry(table.rows, value);
  // Other entries end with the key of their row, so that is the duplicate. Only an insert sends them before the row.
  const describeRow = async (): Promise<UniqueEntry | undefined> =>
    rowKey === key || statement.writes.mode !== "early" ? undefined : await uniqueEntry(rowKey, writer, execution);
  if (!index.isUnique) return await describeRow();
  const stored = rowKey === key ? value : await read(rowKey);
  if (stored === undefined) return { table, index, values: [] }; // another transaction has deleted it meanwhile
  const get = async (keys: readonly Uint8Array[]): Promise<StoredValues> => {
    const chunks: (Uint8Array | undefined)[] = [];
    for (const at of keys) chunks.push(await read(at));
    return chunks;
  };
  const row = await writer.loader("entries").values(stored, { ...execution, reads: { get } });
  const numbers = index.key.map(({ column }) => column ?? 0);
  const values = isRow
    ? columnValues(table, numbers, row)
    : (await writer.entryFor(index, row, rowKey, execution))?.values;
  if (values?.includes(null) === true && !index.nullsAreEqual) return await describeRow();
  return { table, index, values: values ?? [] };
}
