/**
 * Locking clauses such as FOR UPDATE. Rows are locked as they are consumed, so LIMIT 1 locks one row. The table is
 * locked as for a write (catalog/table-lock), because a table rewrite gives rows new keys, which their
 * locks would not protect.
 *
 * lock-rows/few-restarts. A query that finds a changed row after many others locks the remaining ones before it
 *     restarts. Otherwise concurrent writers could make it read the table again for each batch.
 */
import type { RowLockState } from "../../../txn/transaction-service.ts";
import type { Catalog } from "../../catalog/catalog.ts";
import { spansTables } from "../../catalog/inheritance.ts";
import { leavesOf } from "../../catalog/partitions.ts";
import { awaited, type Coroutine, type MaybePromise, runCoroutine } from "../../maybe-promise.ts";
import type { Producer } from "../../producer.ts";
import { SqlError } from "../../sql-error.ts";
import { defaultBatchSizes } from "../../storage/batch-sizes.ts";
import type { ReadsForLock } from "../../storage/statement-reads.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { RowLock } from "../bound/bound-tree.ts";
import { rowChanged } from "../query-plan.ts";
import {
  type Batch,
  fromProducer,
  type Operator,
  type OperatorInfo,
  open,
  type PointRows,
  pointReadsOf,
} from "./operator.ts";
import type { Runtime } from "./runtime.ts";

/** The number of rows locked in one batch if the query has no limit. */
const lockBatchMax = 100;

export interface LockOptions {
  readonly catalog: Catalog;
  /** How many rows the consumer takes at most. */
  readonly limit: ((runtime: Runtime) => number) | undefined;
  /** The consumer may stop after any row, so rows are locked one at a time. */
  readonly mayStop: boolean;
  /** The operator is part of a subquery or a lateral join, which runs for each outer row. */
  readonly isRepeated: boolean;
}

export function lockRows(
  input: Operator,
  locks: readonly RowLock[],
  { catalog, limit, mayStop, isRepeated }: LockOptions,
  info: OperatorInfo,
): Operator {
  const positions = locks.map(({ key }) => input.variables.findIndex(({ id }) => id === key.id));
  // A join is locked row by row, not table by table.
  const batchSize = locks.length > 1 ? 1 : lockBatchMax;
  const byKey = locks.length === 1 && input.isByKey === true && !isRepeated ? locks[0] : undefined;
  const forLock = readsForLock(catalog, locks);
  function* run(runtime: Runtime): Producer<Batch> {
    const { writes, session } = runtime.execution;
    if (writes === undefined)
      throw new SqlError("25006", "cannot execute SELECT FOR UPDATE in a read-only transaction");
    if (mayStop || isRepeated) runtime.isRowByRow = true; // operator/effects-row-by-row
    let remaining = limit?.(runtime) ?? Number.POSITIVE_INFINITY;
    if (byKey !== undefined) session?.willLockByKey?.(byKey.table, byKey.strength, byKey.wait, mayStop ? 1 : remaining);
    const { largeKeys } = runtime.execution.batchSizes ?? defaultBatchSizes;
    let count = 0;
    let mustRestart = false;
    const cursor = open(input, runtime);
    const next = (): MaybePromise<Batch | undefined> =>
      forLock === undefined ? cursor.next() : runCoroutine(readForLock(forLock, runtime, () => cursor.next()));
    try {
      for (let batch = yield* awaited(next()); batch !== undefined; batch = yield* awaited(next())) {
        for (let at = 0; at < batch.length && remaining > 0;) {
          let rows = batch.slice(at, at + Math.min(mayStop ? 1 : batchSize, remaining));
          at += rows.length;
          for (const [i, { strength, wait, table }] of locks.entries()) {
            const position = positions[i] as number; // one for each lock
            const keys = rows.map((row) => row[position] as Uint8Array);
            let states: readonly RowLockState[];
            // As in PostgreSQL, NOWAIT and SKIP LOCKED apply only to rows
            if (wait !== "wait") yield* awaited(session?.lockForWrites(table, keys));
            try {
              const withTable = wait === "wait" ? session?.lockRows(table, keys, strength) : undefined;
              states = yield* awaited(withTable ?? writes.lock(keys, strength, wait));
            } catch (error) {
              throw error instanceof SqlError && error.sqlState === "55P03" && wait === "nowait"
                ? new SqlError("55P03", `could not obtain lock on row in relation "${table.name}"`, error.fields)
                : error;
            }
            mustRestart ||= states.includes("changed");
            // lock-rows/few-restarts
            if (mustRestart && (count < largeKeys || mayStop || wait !== "wait")) throw rowChanged;
            rows = rows.filter((_row: SqlRow, r) => states[r] === "locked");
          }
          remaining -= rows.length;
          count += rows.length;
          if (rows.length > 0 && !mustRestart) yield rows;
        }
        if (remaining <= 0) break;
      }
      if (mustRestart) throw rowChanged;
    } finally {
      yield* awaited(cursor.close());
    }
  }
  // The rows of a partitioned table also need the locks of their partitions.
  const source = locks.every(({ table }) => !spansTables(table)) ? input.point : undefined;
  const point: PointRows | undefined =
    source &&
    ((runtime, take) => {
      const reads = pointReadsOf(runtime);
      if (byKey?.wait === "wait") reads.lockOnRead = byKey.strength;
      source(runtime, (row) => {
        for (const [i, { strength, wait }] of locks.entries()) {
          const key = row[positions[i] as number] as Uint8Array; // one for each lock
          if (reads.lock(key, strength, wait) === undefined) return true;
        }
        return take(row);
      });
    });
  return {
    variables: input.variables,
    info,
    point,
    locksByKey: byKey !== undefined,
    open: (runtime) => fromProducer(run(runtime)),
  };
}

function readsForLock(catalog: Catalog, locks: readonly RowLock[]): ReadsForLock | undefined {
  if (locks.some(({ wait }) => wait === "nowait")) return { wait: "nowait", storages: [] };
  const tables = locks.flatMap(({ wait, table }) => (wait === "skip" ? leavesOf(catalog, table) : []));
  const storages = tables.flatMap(({ rows, indexes }) => [rows, ...indexes].map(({ storage }) => storage));
  return tables.length === 0 ? undefined : { wait: "skip", storages };
}

/** A row whose writer is undecided already blocks the read that finds it, so the clause applies there too. */
function* readForLock<T>(forLock: ReadsForLock, { execution }: Runtime, read: () => MaybePromise<T>): Coroutine<T> {
  const { statement } = execution;
  const outer = statement?.readsForLock;
  if (statement !== undefined) statement.readsForLock = forLock;
  try {
    return yield* awaited(read());
  } finally {
    if (statement !== undefined) statement.readsForLock = outer;
  }
}
