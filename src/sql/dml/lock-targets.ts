/** Locks the target rows of UPDATE and DELETE before they are changed. */

import type { LockStrength } from "../../txn/tablet-protocol.ts";
import { BATCH_BYTES } from "../budget/budget.ts";
import { awaited, type Coroutine, runCoroutine } from "../maybe-promise.ts";
import { type PointProgram, rowChanged } from "../query/query-plan.ts";
import { atOnce, stopProgram } from "../storage/point-reads.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { type ChangeExecution, changing } from "./change-execution.ts";
import { spillWrites } from "./large-writes.ts";
import { checkNotNested } from "./nested-changes.ts";
import type { ChangeRun } from "./planned-change.ts";
import { applyChange, changeOf, keyOfTarget, storedOfTarget, type TargetChange } from "./target-change.ts";
import { TargetStream } from "./target-stream.ts";

/**
 * The run fails with RowChanged if a row has changed since the statement read it, and the session retries. It locks the
 * remaining rows first, so that none of them can cause another retry. A statement with many rows leaves the rest of
 * them to `target-stream.ts`, and is retried for those only if one has moved.
 * A row that another part of the statement has changed is skipped: `WITH u AS (UPDATE t …) UPDATE t …` changes each row
 * once.
 */
export function changeLocked(plan: LockedChange): ChangeRun {
  return (execution, emit) => runCoroutine(changeRows(plan, changing(execution), emit));
}

/** A program runs without a pause, so no row changes between its read and its lock. */
export function pointChange(plan: LockedChange): PointProgram | undefined {
  const { targets, writer, strength } = plan;
  const { point: source, returning } = targets;
  if (source === undefined || !writer.isPointTarget || targets.isRowByRow) return undefined;
  const lockOnRead = targets.isByKey && typeof strength === "string" ? strength : undefined;
  return (given, results) => {
    const execution = changing(given);
    const reads = execution.point ?? stopProgram();
    reads.lockOnRead = lockOnRead;
    const rows = source(execution);
    for (const row of rows) {
      const locked = reads.lock(keyOfTarget(row), typeof strength === "string" ? strength : strength(row), "wait");
      if (locked === undefined) stopProgram();
    }
    reads.willCount(writer.counters);
    let count = 0;
    for (const row of rows) {
      const change = atOnce(changeOf(plan, row, execution));
      if (change === undefined) continue;
      const result = atOnce(applyChange(plan, change, execution));
      if (result !== undefined && returning?.columns !== undefined) results.push(result);
      count++;
    }
    return count;
  };
}

interface LockedChange extends TargetChange {
  readonly strength: LockStrength | ((row: SqlRow) => LockStrength);
  /** A function in a default, a check or a policy may read or change the table. */
  readonly assignRunsSql?: boolean;
}

function* changeRows(
  plan: LockedChange,
  execution: ChangeExecution,
  emit: Parameters<ChangeRun>[1],
): Coroutine<number> {
  const { targets, writer, strength } = plan;
  const { table } = targets;
  const { session, work } = execution;
  const { budget } = execution.environment;
  const source = targets.run(execution);
  const verb = plan.assign === undefined ? "deleted" : "updated";
  let count = 0;
  let seen = 0;
  let isOutdated = false;
  try {
    for (;;) {
      const next = source.next(targets.isRowByRow ? 1 : undefined); // change/one-row-at-a-time
      const rows = next instanceof Promise ? yield* awaited(next) : next;
      if (rows === undefined && isOutdated) throw rowChanged;
      if (rows === undefined) return count;
      seen += rows.length;
      if (targets.mayStream && seen >= session.batchSizes.largeKeys && !runsSql(plan, execution)) {
        if (isOutdated) throw rowChanged;
        return count + (yield* awaited(new TargetStream(plan, execution, emit).run(rows, source)));
      }
      for (const run of runsOf(rows, strength)) {
        const locked = session.lockRows(table, run.keys, run.strength);
        const states = locked instanceof Promise ? yield* awaited(locked) : locked;
        isOutdated ||= states.includes("changed");
      }
      const results: SqlRow[] = [];
      let fullAt = budget.createdBytes + BATCH_BYTES;
      const { changedRows } = work;
      for (const row of isOutdated ? [] : rows) {
        if (changedRows !== undefined && (yield* awaited(changedRows.has(keyOfTarget(row))))) continue;
        const found = changeOf(plan, row, execution);
        const change = found instanceof Promise ? yield* awaited(found) : found;
        if (change === undefined) continue;
        const checked = checkNotNested(keyOfTarget(row), storedOfTarget(row), verb, execution);
        if (checked !== undefined) yield* awaited(checked);
        const applied = applyChange(plan, change, execution);
        const result = applied instanceof Promise ? yield* awaited(applied) : applied;
        count++;
        const spilled = spillWrites(writer, execution);
        if (spilled !== undefined) yield* awaited(spilled);
        if (result === undefined) continue;
        results.push(result);
        if (budget.createdBytes < fullAt) continue;
        yield* awaited(emit(results.splice(0)));
        fullAt = budget.createdBytes + BATCH_BYTES;
      }
      if (results.length > 0) yield* awaited(emit(results));
      execution.check?.();
      const pause = session.spend(rows.length);
      if (pause !== undefined) yield* awaited(pause);
    }
  } finally {
    const closed = source.close();
    if (closed !== undefined) yield* awaited(closed);
  }
}

/** A stream writes a row before it checks it, which trigger/row-unchanged forbids. */
const runsSql = ({ writer, assignRunsSql = false }: LockedChange, { session }: ChangeExecution): boolean =>
  assignRunsSql || writer.mayRunSql || session.hasNestedChanges;

/** Splits the row keys, in order, into runs with the same lock strength. */
function runsOf(
  rows: readonly SqlRow[],
  strengthOf: LockStrength | ((row: SqlRow) => LockStrength),
): readonly { readonly strength: LockStrength; readonly keys: readonly Uint8Array[] }[] {
  const runs: { readonly strength: LockStrength; readonly keys: Uint8Array[] }[] = [];
  for (const row of rows) {
    const key = keyOfTarget(row);
    const strength = typeof strengthOf === "string" ? strengthOf : strengthOf(row);
    const last = runs.at(-1);
    if (last?.strength === strength) last.keys.push(key);
    else runs.push({ strength, keys: [key] });
  }
  return runs;
}
