/**
 * Passes the changed rows of a table to its subscribers (`execution/captured-changes.ts`).
 *
 * feed/every-write. Every row that a statement inserts, updates or deletes is recorded once. The paths of COPY and of
 *     large statements that bypass `table-writer.ts` are not used for a table with subscribers.
 */
import type { TableCapture } from "../catalog/publications.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { ChangeExecution } from "./change-execution.ts";

/** Fails with 55000 or 42P10 if a publication could not identify the old row. */
export function captureRow(
  capture: TableCapture,
  before: SqlRow | undefined,
  after: SqlRow | undefined,
  execution: ChangeExecution,
  isMoved = false,
): void {
  const action = after === undefined ? "delete" : "update";
  if (isMoved && capture.unidentified.includes("update")) throw unidentifiedRow(capture, "update");
  if (before !== undefined && capture.unidentified.includes(action)) throw unidentifiedRow(capture, action);
  if (capture.slotLogs.length + capture.tableLogs.length > 0)
    execution.session.capturedChanges(execution).add(capture, before, after);
}

function unidentifiedRow({ table, identity }: TableCapture, action: "update" | "delete"): SqlError {
  const [verb, doing] = action === "update" ? ["update", "updating"] : ["delete from", "deleting from"];
  const start = `cannot ${verb} table "${table.name}"`;
  if (identity.length > 0)
    return new SqlError("42P10", start, {
      detail: "Column list used by the publication does not cover the replica identity.",
    });
  return new SqlError("55000", `${start} because it does not have a replica identity and publishes ${action}s`, {
    hint: `To enable ${doing} the table, set REPLICA IDENTITY using ALTER TABLE.`,
  });
}
