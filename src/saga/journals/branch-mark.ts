/**
 * The row that a branch gets at its first opening. Forks do not copy it. Only nodes write it, and any client reads it.
 *
 * saga-branch/paused-schedules. Unless a branch was created to run schedules, those that it inherits, and those that
 *     are declared or created in it, are paused until they are resumed there.
 */
import type { Database } from "../../database/database.ts";
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import { jsonOf } from "../../database/value-codec.ts";
import type { Tuple } from "../../keyspace/tuple.ts";

export const BRANCH_MARK: Tuple = ["althing branch"];

export interface BranchMark {
  readonly pausesSchedules: boolean;
  /** False until the inherited workers, runs and schedules have been stopped. */
  readonly isComplete: boolean;
}

const marks = jsonOf<BranchMark>();

/** Undefined: this is `main`, or a branch that was never opened. */
export function branchMark(rows: Database<unknown> | DatabaseTransaction<unknown>): Promise<BranchMark | undefined> {
  return rows.withValues(marks, "reserved").get(BRANCH_MARK);
}

export function putBranchMark(tx: DatabaseTransaction<unknown>, mark: BranchMark): void {
  tx.withValues(marks, "reserved").put(BRANCH_MARK, mark);
}
