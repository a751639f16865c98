/** Operators that can produce typed batches, and the conversions from and to the rows of the other operators. */

import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { Variable } from "../bound/bound-tree.ts";
import type { Measure } from "../query-plan.ts";
import {
  type Batch,
  batchesOf,
  batchRows,
  fromGenerator,
  measureOf,
  type Operator,
  type TypedBatches,
  type TypedSource,
} from "../run/operator.ts";
import type { Runtime } from "../run/runtime.ts";
import { ColumnStore } from "./column-writer.ts";
import { type ProjectionLoop, ProjectionRun } from "./projection-loop.ts";
import { RowDecoder } from "./row-loop.ts";
import type { KeyFilter } from "./typed-batch.ts";
import { sliceOf, TYPED_BYTES_MAX, type TypedBatch } from "./typed-batch.ts";

/** This many rows of a typed batch cost about as much as one row elsewhere. */
const ROWS_PER_UNIT = 8;

/** executor/yield-regularly */
export const spendOn = (rows: number, runtime: Runtime): Promise<void> | undefined =>
  runtime.spend(Math.ceil(rows / ROWS_PER_UNIT));

/** Computes a value when it is first needed. Most plans never use their typed batches. */
export function lazily<T>(create: () => T): () => T {
  let value: T | undefined;
  return () => (value ??= create());
}

/** An operator that runs `rows` instead of its own cursor above a large scan. */
export function withTyped(
  operator: Operator,
  typed: TypedSource,
  rows: (runtime: Runtime) => AsyncGenerator<Batch, void>,
): Operator {
  return {
    ...operator,
    typed,
    open: (runtime) =>
      typed.scannedRows >= runtime.loops.scannedRowsMin ? fromGenerator(rows(runtime)) : operator.open(runtime),
  };
}

/** The typed batches of any operator. Only the columns at `needed` are certain to have their values. */
export function typedBatchesOf(
  operator: Operator,
  needed: readonly number[],
  filters: readonly KeyFilter[],
  runtime: Runtime,
): TypedBatches {
  const { typed, variables } = operator;
  if (typed === undefined) return encoded(batchesOf(operator, runtime), variables, needed, runtime);
  const batches = typed.open(runtime, filters);
  const measure = measureOf(operator.info, runtime);
  if (measure === undefined) return batches;
  measure.loops++;
  return measured(batches, measure, runtime);
}

/** For EXPLAIN ANALYZE. */
async function* measured(batches: TypedBatches, measure: Measure, runtime: Runtime): TypedBatches {
  const { clock } = runtime.environment;
  let from = clock();
  for await (const batch of batches) {
    measure.rows += batch.length;
    measure.milliseconds += Number(clock() - from) / 1000;
    yield batch;
    from = clock();
  }
  measure.milliseconds += Number(clock() - from) / 1000;
}

/** Never joins two batches (operator/effects-row-by-row). */
export async function* encoded(
  source: AsyncIterable<Batch>,
  variables: readonly Variable[],
  needed: readonly number[],
  runtime: Runtime,
): TypedBatches {
  const store = new ColumnStore(variables.length, needed);
  const types = variables.map(({ type }) => type);
  for await (const batch of source) {
    for (let from = 0; from < batch.length;) {
      const length = encodeRows(batch, from, store, types, runtime);
      from += length;
      runtime.budget.spend(store.size);
      const pause = runtime.spend(length);
      if (pause !== undefined) await pause;
      yield store.slice(0, length);
    }
  }
}

/** Replaces the content of the store with one batch, and returns its length. */
function encodeRows(
  rows: Batch,
  from: number,
  { writers }: ColumnStore,
  types: readonly SqlType[],
  runtime: Runtime,
): number {
  for (const writer of writers) writer?.clear();
  const end = Math.min(rows.length, from + runtime.loops.batchRows);
  let i = from;
  for (let size = 0; i < end && size < TYPED_BYTES_MAX; i++) {
    const row = rows[i] as SqlRow; // in bounds, here and below
    size = 0;
    for (let at = 0; at < writers.length; at++) {
      const writer = writers[at];
      if (writer === undefined) continue;
      writer.addValue(row[at] ?? null, types[at] as SqlType, runtime.environment.types);
      size += writer.size;
      if (size >= TYPED_BYTES_MAX) runtime.budget.checkCapacity(size); // typed-batch/bounded
    }
  }
  return i - from;
}

/** The rows of typed batches. Columns that are not at `needed` are NULL. */
export async function* decoded(
  source: AsyncIterable<TypedBatch>,
  variables: readonly Variable[],
  needed: readonly number[],
  runtime: Runtime,
): AsyncGenerator<Batch, void> {
  const decoder = new RowDecoder(variables, needed, runtime.environment.types);
  for await (const batch of source) {
    for (let from = 0; from < batch.length;) {
      const rows = decodeRows(decoder, batch, from, runtime);
      from += rows.length;
      const pause = runtime.spend(rows.length);
      if (pause !== undefined) await pause;
      yield rows;
    }
  }
}

/** Decodes at least one row, and stops when the budget is due. */
export function decodeRows(decoder: RowDecoder, batch: TypedBatch, from: number, runtime: Runtime): SqlRow[] {
  const rows: SqlRow[] = [];
  for (let i = from, end = Math.min(batch.length, from + batchRows); i < end; i++) {
    rows.push(decoder.row(batch, i, runtime));
    if (runtime.budget.isDue) break;
  }
  return rows;
}

export function projected(
  source: TypedBatches,
  projection: ProjectionLoop | undefined,
  runtime: Runtime,
): TypedBatches {
  return projection === undefined ? source : project(source, new ProjectionRun(projection, runtime), runtime);
}

async function* project(source: TypedBatches, projection: ProjectionRun, runtime: Runtime): TypedBatches {
  for await (const batch of source) {
    for (let from = 0; from < batch.length;) {
      const result = await projection.apply(sliceOf(batch, from));
      from += result.length;
      if (result.length > 0) yield result;
      projection.run.throwIfFailed();
      if (runtime.budget.isDue) await runtime.spend(0);
    }
  }
}
