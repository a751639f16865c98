/** The rows of UPDATE and DELETE, locked before anything happens to them. */
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import { type Execution, rowChanged, type TargetRows } from "../query/query-plan.ts";
import type { SqlRow } from "../session/sql-session.ts";
import { type ChangeExecution, changing } from "./change-execution.ts";

/**
 * Fails with RowChanged if a row has changed since the statement has read it: the session runs it again.
 * A row that another part of the statement has changed is left out: `WITH u AS (UPDATE t …) UPDATE t …` changes each row once.
 */
export async function* lockTargets(
  targets: TargetRows,
  plain: Execution,
  strength: LockStrength,
): AsyncGenerator<{ readonly rows: readonly SqlRow[]; readonly execution: ChangeExecution }, void> {
  const execution = changing(plain);
  const source = targets.run(execution);
  try {
    for (;;) {
      const next = source.next();
      const rows = next instanceof Promise ? await next : next;
      if (rows === undefined) return;
      const keys = rows.map(([key]) => key as Uint8Array); // the first column of target rows
      const states = await execution.session.lockRows(targets.table, keys, strength);
      if (states.includes("changed")) throw rowChanged;
      const isFirst = ([key]: SqlRow): boolean => !execution.writes.hasReplaced(key as Uint8Array);
      yield { rows: rows.every(isFirst) ? rows : rows.filter(isFirst), execution };
      execution.check?.();
      await execution.pause?.();
    }
  } finally {
    await source.close();
  }
}
