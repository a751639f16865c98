/** The result of a query whose first rows have already been read. */
import { awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import type { QueryPlan, QueryRows } from "../query/query-plan.ts";
import { bytesOf } from "../query/run/runtime.ts";
import { runOfRows, type StatementRun } from "../state/portal.ts";
import type { SqlRow } from "../values/sql-row.ts";

/** A first batch within both limits is usually the last one. */
const SHORT_ROWS = 128;
const SHORT_BYTES = 64 * 1024;

type Batch = readonly SqlRow[];

/** `needsAll`: the client has requested all rows. A short result is then complete, if its end needs no wait. */
export function runFrom(
  { columns, usesSession }: Pick<QueryPlan, "columns" | "usesSession">,
  first: Batch,
  rest: QueryRows,
  needsAll: boolean,
): MaybePromise<StatementRun> {
  if (!needsAll || !isShort(first)) return { type: "rows", columns, rows: withFirst([first], rest), tag: "SELECT" };
  const second = runCoroutine(nextBatch(rest));
  if (second === undefined) return runOfRows(columns, first, "SELECT", false);
  const run: StatementRun = { type: "rows", columns, rows: withFirst([first, second], rest), tag: "SELECT" };
  if (!(second instanceof Promise)) return run;
  // The client sees an error after the first rows (operator/rows-before-error), or never if it disconnects.
  const settled = second.catch(() => undefined);
  return usesSession ? settled.then(() => run) : run; // session-roles/one-at-a-time: the client may not ask for more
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
