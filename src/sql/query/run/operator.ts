/**
 * Operators execute a plan. Each pulls batches of rows from its inputs.
 *
 * `next` returns a promise only if it has to wait. A point read therefore costs one promise, and the operators above it
 * none.
 *
 * A consumer may stop early (LIMIT, EXISTS, a cursor), and batching must not be observable until then:
 * operator/rows-before-error. An operator that fails for a row first returns the rows before it. The error is raised by
 *     the next call, if any.
 * operator/effects-row-by-row. An operator whose expressions have side effects returns one row per batch, and from then
 *     on no streaming operator buffers rows.
 *
 * An operator may also have a point form, which pushes single rows to its consumer and never waits. A plan whose
 * operators all have one is also a point program (design/sql.md#point-programs).
 */
import { BATCH_BYTES } from "../../budget/budget.ts";
import { andThen, type MaybePromise } from "../../maybe-promise.ts";
import { type Producer, ProducerCursor } from "../../producer.ts";
import { SqlError } from "../../sql-error.ts";
import { atOnce, type PointReads, stopProgram } from "../../storage/point-reads.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { Expression, SortKey, Variable } from "../bound/bound-tree.ts";
import type { KeyFilter, TypedBatch } from "../loops/typed-batch.ts";
import type { Execution, Measure, PointSource, QueryRows } from "../query-plan.ts";
import { bytesOf, Runtime, runtimeOf } from "./runtime.ts";

export type Batch = readonly SqlRow[];

/** Computes the values sequentially, so side effects keep their order. Asynchronous only if a value is. */
export function mapInOrder<T, R>(
  items: readonly T[],
  compute: (item: T) => MaybePromise<R>,
  done: R[] = [],
): MaybePromise<R[]> {
  while (done.length < items.length) {
    const value = compute(items[done.length] as T); // the index is in bounds
    if (value instanceof Promise) {
      return value.then((known: R) => {
        done.push(known);
        return mapInOrder(items, compute, done);
      });
    }
    done.push(value);
  }
  return done;
}

/** Small enough to block the event loop only briefly, large enough to amortize the overhead of a batch. */
export const batchRows = 500;

export interface BatchCursor {
  /** Returns a non-empty batch, or undefined at the end. */
  next(): MaybePromise<Batch | undefined>;
  /** May be called at any time. Idempotent. */
  close(): MaybePromise<void>;
}

export interface Operator {
  /** The layout of its rows. */
  readonly variables: readonly Variable[];
  /** For EXPLAIN. */
  readonly info: OperatorInfo;
  open(runtime: Runtime): BatchCursor;
  /** Set for lookups by key, so that a join can batch the lookups of many rows. */
  readonly keyed?: KeyedRows;
  /** The operator reads rows by key, and does nothing else that may wait. */
  readonly isDirect?: boolean;
  /** The operator is direct, and returns every row that it finds. */
  readonly isByKey?: boolean;
  /** The operator locks the rows of a read by key, and reads nothing after that. */
  readonly locksByKey?: boolean;
  /** Set if the operator can return the same rows as typed batches (`loops/`). */
  readonly typed?: TypedSource | undefined;
  readonly point?: PointRows | undefined;
}

/** Passes each row to `take`, until that returns false. */
export type PointRows = (runtime: Runtime, take: (row: SqlRow) => boolean) => void;

export const pointReadsOf = ({ execution }: Runtime): PointReads => execution.point ?? stopProgram();

/** Appends all rows of a point form. */
export function collectRows(point: PointRows, runtime: Runtime, rows: SqlRow[] = []): SqlRow[] {
  point(runtime, (row) => rows.push(row) > 0);
  return rows;
}

/** point/bounded, for rows that are computed and not read. Stops the program where an operator would yield. */
export const spendAtOnce = (runtime: Runtime, rows: number): void => atOnce(runtime.spend(rows));

/** Passes on the rows of the inputs, one input after the other. An input without a point form stops the program. */
export function concatRows(inputs: readonly Operator[], runtime: Runtime, take: (row: SqlRow) => boolean): void {
  let wantsMore = true;
  for (const { point = stopProgram } of inputs) if (wantsMore) point(runtime, (row) => (wantsMore = take(row)));
}

export function firstRow({ point = stopProgram }: Operator, runtime: Runtime): SqlRow | undefined {
  let first: SqlRow | undefined;
  point(runtime, (row) => {
    first = row;
    return false;
  });
  return first;
}

export const havePointForms = (inputs: readonly Operator[]): boolean =>
  inputs.every(({ point }) => point !== undefined);

export const pointSourceOf = ({ point }: Operator): PointSource | undefined =>
  point && ((execution) => collectRows(point, runtimeOf(execution)));

/** No batch is empty. */
export type TypedBatches = AsyncGenerator<TypedBatch, void>;

export interface TypedSource {
  /** The expected number of rows that the largest scan beneath the operator reads. */
  readonly scannedRows: number;
  /** May leave out the rows that a filter rejects. */
  open(runtime: Runtime, filters: readonly KeyFilter[]): TypedBatches;
}

export interface KeyedRows {
  keys(runtime: Runtime): MaybePromise<readonly Uint8Array[]>;
  /** Builds the rows from the values that were read for the keys. */
  decodeRows(
    keys: readonly Uint8Array[],
    values: readonly (Uint8Array | undefined)[],
    runtime: Runtime,
  ): AsyncIterable<Batch> | readonly Batch[];
}

export type ExplainDetail = readonly [name: string, value: string | readonly Expression[] | readonly SortKey[]];

export interface OperatorInfo {
  /** `Seq Scan on users u` */
  readonly title: string;
  /** Lines such as `Filter: (age > 30)`, in order. Formatted on demand. */
  readonly details: readonly ExplainDetail[];
  readonly inputs: readonly Operator[];
  readonly rows: number;
  readonly cost: number;
  /** Set for a scan of the rows of a table that no equality narrows. */
  readonly isSequential?: boolean;
  /** The operators to which it leaves its work at run time. EXPLAIN ANALYZE shows those that ran in its place. */
  readonly delegates?: readonly Operator[];
  /** Inputs that are plans for the same rows. EXPLAIN ANALYZE shows those that ran, or else the first. */
  readonly alternatives?: readonly Operator[];
  /** The subqueries of its expressions, which the planner adds. One expression may have been planned several times. */
  subplans?: readonly Subplan[] | undefined;
}

export interface Subplan {
  readonly expression: Expression;
  readonly operator: Operator;
  readonly frame: { readonly isUncorrelated: boolean };
}

/** Starts one execution of a plan. Its temporary files are removed after the last row, after an error, and on close. */
export function start(operator: Operator, execution: Execution): QueryRows {
  const isDirect = operator.isDirect === true;
  const runtime = new Runtime(execution, !isDirect);
  runtime.defersErrors = !isDirect;
  const cursor = open(operator, runtime);
  if (isDirect) return cursor;
  let isAtEnd = false;
  // operator/effects-row-by-row ends here: the caller receives full batches, up to `maxRows`.
  const filled = async (first: Batch, maxRows: number): Promise<Batch> => {
    const rows = [...first];
    for (let bytes = 0; rows.length < Math.min(maxRows, batchRows) && bytes < BATCH_BYTES;) {
      if (execution.statement?.hasNestedStatements === true) break;
      bytes += bytesOf(rows.at(-1) ?? []);
      const batch = await cursor.next();
      isAtEnd = batch === undefined;
      if (batch === undefined) break;
      for (const row of batch) rows.push(row);
    }
    runtime.chargeBatch(rows);
    return rows;
  };
  const deliver = (batch: Batch | undefined, maxRows: number): MaybePromise<Batch | undefined> => {
    if (batch === undefined) return runtime.end()?.then(() => undefined);
    if (runtime.isRowByRow && batch.length === 1) return filled(batch, maxRows).catch(failed);
    runtime.chargeBatch(batch);
    return batch;
  };
  const failed = async (error: unknown): Promise<never> => {
    await runtime.end();
    throw error;
  };
  return {
    next: (maxRows = batchRows) => {
      try {
        runtime.releaseBatch();
        const batch = isAtEnd ? undefined : cursor.next();
        return batch instanceof Promise
          ? batch.then((rows) => deliver(rows, maxRows), failed)
          : deliver(batch, maxRows);
      } catch (error) {
        return failed(error);
      }
    },
    close: () => andThen(cursor.close(), () => runtime.end()),
  };
}

/** Opens an operator. Under EXPLAIN ANALYZE, also measures its output. */
export function open(operator: Operator, runtime: Runtime): BatchCursor {
  if (runtime.execution.point !== undefined) stopProgram(); // a subquery without a point form
  const counted = measureOf(operator.info, runtime);
  if (counted === undefined) return operator.open(runtime);
  // a projection shares the line of its input and is opened first, so only it is measured
  const above = runtime.measured;
  runtime.measured = operator.info;
  const cursor = operator.open(runtime);
  runtime.measured = above;
  if (above === operator.info) return cursor;
  counted.loops++;
  const clock = runtime.environment.clock;
  const count = (batch: Batch | undefined, from: bigint): Batch | undefined => {
    counted.rows += batch?.length ?? 0;
    counted.milliseconds += Number(clock() - from) / 1000;
    return batch;
  };
  return {
    next: () => {
      const from = clock();
      const batch = cursor.next();
      return batch instanceof Promise ? batch.then((rows) => count(rows, from)) : count(batch, from);
    },
    close: () => cursor.close(),
  };
}

/** Undefined except under EXPLAIN ANALYZE. */
export function measureOf(
  info: OperatorInfo,
  { measures }: Pick<Execution, "measures"> | Runtime,
): Measure | undefined {
  if (measures === undefined) return undefined;
  return measures.getOrInsertComputed(info, () => ({ rows: 0, loops: 0, milliseconds: 0, filtered: 0, unmatched: 0 }));
}

/** For EXPLAIN ANALYZE: the operator's condition has rejected these rows. */
export function countFiltered(info: OperatorInfo, rows: number, runtime: Runtime): void {
  const measure = measureOf(info, runtime);
  if (measure !== undefined) measure.filtered += rows;
}

/** Stands for an input in one execution, which has already opened and measured it. */
export const operatorOver = ({ variables, info }: Operator, rows: AsyncGenerator<Batch, void>): Operator => ({
  variables,
  info: { ...info },
  open: () => fromGenerator(rows),
});

/** A cursor over a generator, for operators whose work outweighs the overhead of promises. */
export function fromGenerator(batches: AsyncGenerator<Batch, void>): BatchCursor {
  return {
    next: async () => {
      for (;;) {
        const { done, value } = await batches.next();
        if (done === true) return undefined;
        if (value.length > 0) return value;
      }
    },
    close: async () => {
      await batches.return();
    },
  };
}

/** A cursor for operators that short statements use. The producer yields no empty batch. */
export const fromProducer = (batches: Producer<Batch>): BatchCursor => new ProducerCursor(batches);

/** Errors that a row's values cause, unlike cancellation, conflicts or resource limits (operator/rows-before-error). */
export const isDeferrable = (error: unknown, runtime: Runtime): boolean =>
  runtime.defersErrors && error instanceof SqlError && /^(0A|21|22|42|54)/.test(error.sqlState);

/** For a generator that catches an error: first yields its remaining `rows` (operator/rows-before-error). */
export function* failAfter(rows: Batch, error: unknown, runtime: Runtime): Generator<Batch, never> {
  if (rows.length > 0 && isDeferrable(error, runtime)) yield rows;
  throw error;
}

export const emptyCursor: BatchCursor = { next: () => undefined, close: () => undefined };

/** A cursor that returns these rows as one batch. */
export function fromRows(rows: Batch): BatchCursor {
  let remaining: Batch | undefined = rows.length === 0 ? undefined : rows;
  return {
    next: () => {
      const batch = remaining;
      remaining = undefined;
      return batch;
    },
    close: () => undefined,
  };
}

/** Iterates over the batches of an operator, and closes it however the loop ends. */
export async function* batchesOf(operator: Operator, runtime: Runtime): AsyncGenerator<Batch, void> {
  const cursor = open(operator, runtime);
  try {
    for (;;) {
      const next = cursor.next();
      const batch = next instanceof Promise ? await next : next;
      if (batch === undefined) return;
      yield batch;
    }
  } finally {
    const closed = cursor.close();
    if (closed !== undefined) await closed;
  }
}

export const positionsOf = (variables: readonly Pick<Variable, "id">[]): ReadonlyMap<number, number> =>
  new Map(variables.map(({ id }, i) => [id, i]));
