/**
 * Verifies the index entries that UPDATE and DELETE compute for old rows, if the result of an expression may have
 * changed since the row was written (`TableExpression.mayDrift`).
 *
 * index/old-entry-exists. A statement removes or overwrites such an entry only if it is stored, and points to the row.
 *
 *     Rows 1 and 2 have the entries Jan 1 and Jan 2 in a unique index on `day_of(at)`. A session in another time zone
 *     deletes row 1, and computes Jan 2. Without the check it would remove the entry of row 2.
 *
 * The entries are read in batches, and before the statement sends its writes (`large-writes.ts`). Their rows are
 * locked, so the entries change meanwhile only if a lock is lost. They may be newer than the statement's snapshot.
 */

import { equalBytes } from "../../base/bytes.ts";
import { rowOfEntry } from "../catalog/table-entries.ts";
import { concurrentUpdate, SqlError } from "../sql-error.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { type OldEntry, tableFields } from "./change-work.ts";

export function recordOldRow(key: Uint8Array, stored: Uint8Array, { work }: ChangeExecution): void {
  (work.oldRows ??= new WeakMap()).set(key, stored);
}

/** The caller must await the promise, if one is returned. Fails with 55000. */
export function recordOldEntry(entry: OldEntry, execution: ChangeExecution): Promise<void> | undefined {
  const { work, session } = execution;
  work.oldEntries ??= [];
  return work.oldEntries.push(entry) >= session.batchSizes.keys ? verifyOldEntries(execution) : undefined;
}

/** Fails with 55000, or with 40001 if another transaction has changed the row. */
export async function verifyOldEntries({ work, statement, environment }: ChangeExecution): Promise<void> {
  const { oldEntries: entries = [] } = work;
  work.oldEntries = undefined;
  const values = await statement.getNewest(entries.map(({ key }) => key));
  for (const [i, { table, index, row, isUnique, isExpected }] of entries.entries()) {
    const value = values[i];
    // The key of any other entry includes that of its row.
    const exists = value !== undefined && (!isUnique || equalBytes(rowOfEntry(table.rows, value), row));
    if (exists === isExpected) continue;
    const stored = work.oldRows?.get(row);
    if (stored !== undefined) {
      const [newest] = await statement.getNewest([row]);
      if (newest === undefined || !equalBytes(newest, stored)) throw concurrentUpdate(); // row-lock/lost-lock
    }
    throw new SqlError("55000", `index "${index.name}" does not match a row of table "${table.name}"`, {
      detail: "A function in the index returns a different result than when the row was written.",
      hint:
        "Use the settings, such as TimeZone, with which the row was written, or run REINDEX. " +
        "A SET clause makes a function independent of the session's settings.",
      ...tableFields(table, environment.types),
    });
  }
}
