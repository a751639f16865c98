/** What UPDATE or DELETE does with one of its target rows. */

import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { TargetRows } from "../query/query-plan.ts";
import { isLargeRow } from "../values/large-row.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { ChangeExecution } from "./change-execution.ts";
import type { TableWriter } from "./table-writer.ts";

export interface TargetChange {
  readonly targets: TargetRows;
  readonly writer: TableWriter;
  /** Returns the row after SET, or undefined if a trigger skips it. Absent for DELETE. */
  readonly assign:
    | ((
        key: Uint8Array,
        before: SqlRow,
        values: SqlRow,
        execution: ChangeExecution,
      ) => MaybePromise<SqlRow | undefined>)
    | undefined;
}

export interface RowChange {
  /** As `TargetRows` describes it. Only its key is needed without RETURNING. */
  readonly row: SqlRow;
  readonly before: SqlRow;
  /** undefined: the row is deleted. */
  readonly after: SqlRow | undefined;
  /** Set if the stored row is already replaced: the new one, which is empty for DELETE. */
  readonly written?: Uint8Array;
}

export const keyOfTarget = (row: SqlRow): Uint8Array => row[0] as Uint8Array; // the first column of target rows

export const storedOfTarget = (row: SqlRow): Uint8Array => row[1] as Uint8Array; // their second column

/** Fires the BEFORE ROW triggers. undefined: one of them has skipped the row. */
export function changeOf(
  plan: TargetChange,
  row: SqlRow,
  execution: ChangeExecution,
): MaybePromise<RowChange | undefined> {
  const before = row.slice(2, 2 + plan.targets.table.columns.length);
  const { heirs } = plan.writer;
  if (heirs !== undefined) {
    const whole = heirs.load(keyOfTarget(row), storedOfTarget(row), before, execution);
    return andThen(whole, () => assigned(plan, row, before, execution));
  }
  if (!isLargeRow(storedOfTarget(row))) return assigned(plan, row, before, execution);
  const loaded = plan.writer.loadTarget(storedOfTarget(row), before, execution, plan.assign !== undefined);
  return loaded.then(() => assigned(plan, row, before, execution));
}

function assigned(
  { targets, writer, assign }: TargetChange,
  row: SqlRow,
  before: SqlRow,
  execution: ChangeExecution,
): MaybePromise<RowChange | undefined> {
  const result =
    assign === undefined
      ? writer.beforeDelete(keyOfTarget(row), before, execution)
      : assign(keyOfTarget(row), before, row.slice(targets.assignedAt), execution);
  if (result instanceof Promise) return result.then((values) => values && { row, before, after: assign && values });
  return result && { row, before, after: assign && result };
}

/** Makes the writes of a change, and returns its row of RETURNING. */
export function applyChange(
  { targets: { returning }, writer }: TargetChange,
  { row, before, after, written }: RowChange,
  execution: ChangeExecution,
): MaybePromise<SqlRow | undefined> {
  const key = keyOfTarget(row);
  const done =
    after === undefined
      ? writer.remove(key, written === undefined ? storedOfTarget(row) : undefined, before, execution)
      : written === undefined
        ? writer.update(key, storedOfTarget(row), before, after, execution)
        : writer.completeUpdate(key, written, before, after, execution);
  if (returning === undefined) return done instanceof Promise ? done.then(() => undefined) : undefined;
  const { work } = execution;
  const input = (): SqlRow =>
    after === undefined ? row : [work.lastKey, work.lastRow, ...after, ...row.slice(2 + before.length)];
  return andThen(done, () => returning.evaluate(input(), execution));
}
