/**
 * Detects rows that a trigger or function has changed while the statement that called it was about to change them.
 * Source  PostgreSQL 15, the case TM_SelfModified in src/backend/executor/nodeModifyTable.c, for the message.
 *
 * trigger/row-unchanged. A statement does not update or delete a row that a nested statement has changed since the
 *     snapshot. It would overwrite that change, and remove index entries that the row no longer has.
 */
import { equalBytes } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import type { ChangeExecution } from "./change-execution.ts";

/** The row must be locked. Fails with 27000. Returns a promise only if a nested statement has changed any row. */
export function checkNotNested(
  key: Uint8Array,
  stored: Uint8Array,
  verb: "updated" | "deleted" | "updated or deleted",
  { session, statement }: ChangeExecution,
): Promise<void> | undefined {
  if (!session.hasNestedChanges) return undefined;
  return statement.getNewest([key]).then(([newest]) => {
    if (newest !== undefined && equalBytes(newest, stored)) return;
    const message = `tuple to be ${verb} was already modified by an operation triggered by the current command`;
    throw new SqlError("27000", message, {
      hint: "Consider using an AFTER trigger instead of a BEFORE trigger to propagate changes to other rows.",
    });
  });
}

/** For ON CONFLICT, which may also find a row that another transaction has written since the snapshot. */
export async function isWrittenByNested(key: Uint8Array, { statement }: ChangeExecution): Promise<boolean> {
  const [[before], [after]] = [await statement.get([key]), await statement.getWithLaterWrites([key])];
  return after !== undefined && (before === undefined || !equalBytes(before, after));
}
