/** The result of a query whose first rows have already been read. */
import { awaited, type Coroutine, runCoroutine } from "../maybe-promise.ts";
import type { QueryRows } from "../query/query-plan.ts";
import { bytesOf } from "../query/run/runtime.ts";
import { runOfRows, type StatementRun } from "../state/portal.ts";
import type { ResultColumn, SqlRow } from "../values/sql-row.ts";

/** A first batch within both limits is usually the last one. */
const SHORT_ROWS = 128;
const SHORT_BYTES = 64 * 1024;

type Batch = readonly SqlRow[];

/** `needsAll`: the client has requested all rows. A short result is then complete, if its end needs no wait. */
export function runFrom(
  columns: readonly ResultColumn[],
  first: Batch,
  rest: QueryRows,
  needsAll: boolean,
): StatementRun {
  if (!needsAll || !isShort(first)) return { type: "rows", columns, rows: withFirst([first], rest), tag: "SELECT" };
  const second = runCoroutine(nextBatch(rest));
  if (second === undefined) return runOfRows(columns, first, "SELECT", false);
  // The client sees an error after the first rows (operator/rows-before-error), or never if it disconnects.
  if (second instanceof Promise) second.catch(() => undefined);
  return { type: "rows", columns, rows: withFirst([first, second], rest), tag: "SELECT" };
}

function isShort(batch: Batch): boolean {
  return batch.length <= SHORT_ROWS && batch.reduce((bytes, row) => bytes + bytesOf(row), 0) <= SHORT_BYTES;
}

function* nextBatch(rows: QueryRows): Coroutine<Batch | undefined> {
  const next = rows.next();
  return next instanceof Promise ? yield* awaited(next) : next;
}

export function withFirst(first: readonly (Batch | Promise<Batch | undefined>)[], rest: QueryRows): QueryRows {
  const left = first.filter((batch) => batch instanceof Promise || batch.length > 0);
  return { next: (rowsRequested) => left.shift() ?? rest.next(rowsRequested), close: () => rest.close() };
}
