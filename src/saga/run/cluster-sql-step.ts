/**
 * `ctx.sql`: a SQL transaction in the cluster that commits together with its record in the journal
 * (design/sagas.md#sagas-and-sql).
 * Leaves  the record and the fence to the node (`services/sql-sagas.ts`), the compensation to `tx-step.ts`.
 *
 *     BEGIN
 *     SELECT althing.begin_step(…)     locks the record; returns it if an earlier attempt has committed
 *     …                                the work
 *     SELECT althing.end_step(…)       the result, and the entries that were lent to the step
 *     COMMIT                           writes both, and fails if the worker was ended
 *
 * The last two share a round trip. In a step's first attempt, so do the first two and the work's first statement.
 *
 * saga-sql/record-first. If an earlier attempt may have committed, the work starts only after its record was read. It
 *     could otherwise fail on that attempt's rows, and the step would count as failed.
 * saga-sql/entries-with-step. A step that begins before its entry is durable commits only together with that entry and
 *     all earlier ones that are not durable. None of them is the outcome of a step without a record. So consecutive
 *     SQL steps take one commit each, and whatever has taken effect is still in the journal (saga/write-ahead).
 */
import { type IsolationOption, isolationLevelOf } from "../../database/isolation-level.ts";
import type { Sql, SqlParameter } from "../../database/sql-api.ts";
import { LATE_BEGIN, type PipelinedSql, type PipelineOptions, SEND_WITH_NEXT } from "../../database/sql-pipeline.ts";
import type { Attempt, ClusterSqlOptions } from "../context.ts";
import { SagaAbort, UsageError } from "../failure.ts";
import { parseStored } from "../stored-data.ts";
import { recordedStep, type TxHost, type TxStep } from "./tx-step.ts";

export interface SqlTarget {
  readonly sql?: Sql | undefined;
  readonly namespace?: string;
  readonly worker: string | undefined;
  /** See `chain-depth.ts`. */
  readonly origin: string;
}

/** One row of the journal. The worker may write the same row too (saga-batch/same-row). */
export interface LentEntries {
  /** The number of the first entry. */
  readonly from: number;
  /** A string from `joinEntries`. */
  readonly entries: string;
  /** Called when the row is durable. */
  committed(): void;
}

export interface SqlStepHost extends Pick<TxHost, "run" | "stored"> {
  readonly sqlTarget: SqlTarget;
  /** Whether no process has made another attempt of the step at this path. */
  isFirstAttempt(path: string): boolean;
  /** What the attempt that begins now has to commit. */
  takeLent(path: string): LentEntries | undefined;
}

interface Settings<T, I> {
  readonly compensate: ClusterSqlOptions<T, I>["compensate"];
  readonly isolation: IsolationOption | undefined;
  readonly timeoutMs: number;
}

const BEGIN = "SELECT althing.begin_step($1, $2, $3, $4, $5, $6) AS record";
const END = "SELECT althing.end_step($1, $2, $3, $4, $5)";
const END_WITH_ENTRIES = "SELECT althing.end_step($1, $2, $3, $4, $5, $6, $7)";
/** PostgreSQL's limit for a timeout. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1;
/** Invalid data, a violated constraint, and RAISE EXCEPTION. The same statement would fail again. */
export const FINAL_STATES: RegExp = /^(?:2[23][0-9A-Z]{3}|P0001)$/;
const TRANSACTION_ENDED = "2D000";
/** How many causes of an error are searched for a final state. */
export const CAUSES_MAX = 8;

/** Throws AlthingError REQUEST_INVALID for an invalid isolation level. */
export function clusterSqlStep<T, I>(
  host: SqlStepHost,
  work: (sql: Sql) => T | Promise<T>,
  { compensate, isolation, timeoutMs }: Settings<T, I>,
): TxStep<T, I> {
  if (isolation !== undefined) isolationLevelOf(isolation);
  const once = async ({ signal }: Attempt, path: string, inner: (sql: Sql) => unknown): Promise<unknown> => {
    const { sql: cluster, namespace, worker, origin } = host.sqlTarget;
    if (cluster === undefined) {
      const next = "pass a node or a client to openEngine, or use ctx.tx(name, pool, work)";
      throw new UsageError(
        `Cannot begin the transaction ${path}: this engine has no SQL of an Althing cluster; ${next}`,
      );
    }
    const step = [namespace, worker, host.run, path];
    const beginning = [...step, Math.min(Math.ceil(timeoutMs), TIMEOUT_MS_MAX), origin];
    const isFirst = host.isFirstAttempt(path); // saga-sql/record-first
    const lent = host.takeLent(path);
    const attempt = async (sql: Sql): Promise<unknown> => {
      if (isFirst) await sendWithNext(sql, BEGIN, beginning);
      else {
        const [{ record = null } = {}] = await sql.query<{ record?: string | null }>(BEGIN, beginning);
        if (record !== null) return record === "" ? undefined : (parseStored(record, () => true) ?? null);
      }
      const result = await inner(sql);
      const ending = [...step, result === undefined ? "" : JSON.stringify(result)];
      if (lent === undefined) await sendWithNext(sql, END, ending);
      else await sendWithNext(sql, END_WITH_ENTRIES, [...ending, lent.from, lent.entries]);
      return result;
    };
    const options: PipelineOptions = { signal, ...(isolation !== undefined && { isolation }), [LATE_BEGIN]: true };
    try {
      const result = await cluster.transaction(attempt, options);
      lent?.committed();
      return result;
    } catch (error) {
      throw finalError(error) ?? error;
    }
  };
  return recordedStep<T, I, Sql>(host, once, work, compensate && ((sql, undo) => compensate(sql, undo)));
}

/** An application may have wrapped the `sql`. */
function sendWithNext(sql: PipelinedSql, text: string, parameters: readonly SqlParameter[]): unknown {
  return sql[SEND_WITH_NEXT] === undefined ? sql.query(text, parameters) : sql[SEND_WITH_NEXT](text, parameters);
}

/** Undefined: the error is not a final one of SQL. Drizzle wraps the errors of its driver. */
function finalError(thrown: unknown): Error | undefined {
  let error = thrown;
  for (let depth = 0; error instanceof Error && depth < CAUSES_MAX; error = error.cause, depth++) {
    if (error instanceof SagaAbort) return undefined; // the work has converted it
    const { sqlState: code, constraint, table, column, detail } = error as Partial<Record<string, string>> & Error;
    if (code === TRANSACTION_ENDED) return new UsageError(error.message);
    if (!FINAL_STATES.test(code ?? "")) continue;
    return new SagaAbort(error.message, { code, constraint, table, column, detail }, { code, cause: error });
  }
  return undefined;
}
