/** Operators that process one row at a time: projection, filter, VALUES, LIMIT. */

import { BATCH_BYTES } from "../../budget/budget.ts";
import { andThen, awaited, type MaybePromise } from "../../maybe-promise.ts";
import type { Producer } from "../../producer.ts";
import { SqlError } from "../../sql-error.ts";
import { atOnce, POINT_ROWS_MAX, stopProgram } from "../../storage/point-reads.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { sizeOf } from "../../values/value-size.ts";
import type { Variable } from "../bound/bound-tree.ts";
import type { AsyncCompute, Compute } from "./compute.ts";
import {
  type Batch,
  type BatchCursor,
  batchesOf,
  batchRows,
  concatRows,
  countFiltered,
  failAfter,
  firstRow,
  fromGenerator,
  fromProducer,
  fromRows,
  havePointForms,
  isDeferrable,
  type Operator,
  type OperatorInfo,
  open,
  type PointRows,
} from "./operator.ts";
import { type BatchPosition, bytesOf, type Runtime } from "./runtime.ts";

/** A wide row costs more than the base charge per row. */
const COLUMN_WORK = 500;

export function oneRow(info: OperatorInfo): Operator {
  return { variables: [], info, open: () => fromRows([[]]), point: (_, take) => void take([]) };
}

/**
 * Maps each batch to a new one. Waits only if the input or `map` does, so a point read costs one promise per operator.
 * `map` appends its results to `rows` and returns the number of input rows consumed; it stops when the budget is due.
 */
function mapped(
  input: Operator,
  runtime: Runtime,
  map: (batch: Batch, rows: SqlRow[]) => MaybePromise<number>,
): BatchCursor {
  const cursor = open(input, runtime);
  let rest: Batch | undefined;
  let deferred: { readonly error: unknown } | undefined;
  const pull = (): MaybePromise<Batch | undefined> => {
    if (deferred !== undefined) throw deferred.error;
    const batch = rest ?? cursor.next();
    return batch instanceof Promise ? batch.then(consume) : consume(batch);
  };
  const consume = (batch: Batch | undefined): MaybePromise<Batch | undefined> => {
    if (batch === undefined) return undefined;
    const pause = runtime.spend(batch === rest ? 0 : batch.length);
    const rows: SqlRow[] = [];
    try {
      const used = pause === undefined ? map(batch, rows) : pause.then(() => map(batch, rows));
      if (!(used instanceof Promise)) return emit(batch, used, rows);
      return used.then(
        (count) => emit(batch, count, rows),
        (error: unknown) => defer(rows, error),
      );
    } catch (error) {
      return defer(rows, error);
    }
  };
  /** operator/rows-before-error */
  const defer = (rows: Batch, error: unknown): Batch => {
    if (rows.length === 0 || !isDeferrable(error, runtime)) throw error;
    deferred = { error };
    return rows;
  };
  const emit = (batch: Batch, used: number, rows: Batch): MaybePromise<Batch | undefined> => {
    rest = used < batch.length ? batch.slice(used) : undefined;
    return rows.length > 0 ? rows : later();
  };
  // many consecutive empty batches must not grow the stack
  const later = (): Promise<Batch | undefined> => Promise.resolve().then(pull);
  return { next: pull, close: () => cursor.close() };
}

/** Runs `map`, which advances the position, so that subqueries can read ahead for the next rows of the batch. */
async function withPosition(
  batch: Batch,
  { positions }: Runtime,
  map: (position: BatchPosition) => Promise<number>,
): Promise<number> {
  const position = { rows: batch, at: -1 };
  positions.push(position);
  try {
    return await map(position);
  } finally {
    positions.splice(positions.lastIndexOf(position), 1);
  }
}

function computeRow(computes: readonly AsyncCompute[], row: SqlRow, runtime: Runtime): SqlRow {
  if (runtime.budget.isDue) stopProgram();
  const out = new Array<SqlValue>(computes.length);
  for (let i = 0; i < computes.length; i++) out[i] = atOnce((computes[i] as AsyncCompute)(row, runtime));
  return out;
}

const pointProjection = ({ point }: Operator, computes: readonly AsyncCompute[]): PointRows | undefined =>
  point && ((runtime, take) => point(runtime, (row) => take(computeRow(computes, row, runtime))));

function pointValues(rows: readonly (readonly AsyncCompute[])[]): PointRows | undefined {
  if (rows.length > POINT_ROWS_MAX) return undefined;
  const none: SqlRow = [];
  return (runtime, take) => {
    for (const computes of rows) if (!take(computeRow(computes, none, runtime))) return;
  };
}

export function project(
  input: Operator,
  variables: readonly Variable[],
  computes: readonly Compute[],
  info: OperatorInfo,
): Operator {
  const [only] = computes;
  const map =
    only !== undefined && computes.length === 1
      ? (row: SqlRow, runtime: Runtime): SqlRow => [only(row, runtime)]
      : (row: SqlRow, runtime: Runtime): SqlRow => {
          if (computes.length > 16) runtime.budget.spend(computes.length * COLUMN_WORK);
          const out = new Array<SqlValue>(computes.length);
          for (let i = 0; i < computes.length; i++) out[i] = (computes[i] as Compute)(row, runtime);
          return out;
        };
  return {
    variables,
    info,
    isDirect: input.isDirect === true,
    isByKey: input.isByKey === true,
    locksByKey: input.locksByKey === true,
    point: pointProjection(input, computes),
    open: (runtime) =>
      mapped(input, runtime, (batch, rows) => {
        for (const row of batch) {
          rows.push(map(row, runtime));
          if (runtime.budget.isDue) break;
        }
        return rows.length;
      }),
  };
}

/** A projection with asynchronous expressions. */
export function projectAsync(
  input: Operator,
  variables: readonly Variable[],
  computes: readonly AsyncCompute[],
  info: OperatorInfo,
  hasSideEffects = false,
): Operator {
  return {
    variables,
    info,
    point: pointProjection(input, computes),
    open: (runtime) =>
      mapped(input, runtime, (batch, rows) =>
        withPosition(batch, runtime, async (position) => {
          let bytes = 0;
          runtime.isRowByRow ||= hasSideEffects; // operator/effects-row-by-row
          for (const row of batch) {
            position.at++;
            const out: SqlValue[] = [];
            for (const compute of computes) {
              const next = compute(row, runtime);
              const value = next instanceof Promise ? await next : next;
              out.push(value);
              bytes += sizeOf(value); // a subquery may have paused, so the current step has not counted its value
              if (bytes >= BATCH_BYTES) runtime.budget.checkCapacity(bytes);
            }
            rows.push(out);
            if (hasSideEffects || bytes >= BATCH_BYTES || runtime.budget.isDue) break;
          }
          return rows.length;
        }),
      ),
  };
}

/** Returns one row, with a value from the first row of each input, or null. */
export function firstValues(
  inputs: readonly { readonly operator: Operator; readonly position: number }[],
  variables: readonly Variable[],
  info: OperatorInfo,
): Operator {
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const row: SqlValue[] = [];
    for (const { operator, position } of inputs) {
      const cursor = open(operator, runtime);
      const batch = await cursor.next();
      await cursor.close();
      row.push(batch?.[0]?.[position] ?? null);
    }
    yield [row];
  }
  const point: PointRows = (runtime, take) =>
    void take(inputs.map(({ operator, position }) => firstRow(operator, runtime)?.[position] ?? null));
  const isShort = havePointForms(inputs.map(({ operator }) => operator));
  return { variables, info, point: isShort ? point : undefined, open: (runtime) => fromGenerator(run(runtime)) };
}

export function filter(
  input: Operator,
  condition: AsyncCompute,
  { isAsync, hasSideEffects }: { readonly isAsync: boolean; readonly hasSideEffects: boolean },
  info: OperatorInfo,
): Operator {
  const keep = (batch: Batch, rows: SqlRow[], runtime: Runtime): number => {
    let used = 0;
    for (const row of batch) {
      used++;
      if (condition(row, runtime) === true) rows.push(row);
      if (runtime.budget.isDue) break;
    }
    countFiltered(info, used - rows.length, runtime);
    return used;
  };
  const keepAsync = (batch: Batch, rows: SqlRow[], runtime: Runtime): Promise<number> =>
    withPosition(batch, runtime, async (position) => {
      runtime.isRowByRow ||= hasSideEffects; // operator/effects-row-by-row
      for (const row of batch) {
        position.at++;
        if (runtime.budget.isDue) await runtime.spend(0);
        const value = condition(row, runtime);
        if ((value instanceof Promise ? await value : value) === true) rows.push(row);
        if (hasSideEffects && rows.length > 0) break;
      }
      countFiltered(info, position.at + 1 - rows.length, runtime);
      return position.at + 1;
    });
  const { point } = input;
  return {
    variables: input.variables,
    info,
    point: point && ((runtime, take) => point(runtime, (row) => atOnce(condition(row, runtime)) !== true || take(row))),
    isDirect: input.isDirect === true && !isAsync,
    open: (runtime) => mapped(input, runtime, (batch, rows) => (isAsync ? keepAsync : keep)(batch, rows, runtime)),
  };
}

/** `gathered` ends a batch at this many rows. */
const GATHERED_ROWS = 4 * batchRows;
const lastBatches = new WeakSet<Batch>();

/** Whether the batch comes from `gathered`, whose input has ended. */
export const isLastBatch = (batch: Batch): boolean => lastBatches.has(batch);

/**
 * Joins small batches, so that the subqueries of the consumer know more outer rows in advance. Reading the input must
 * have no side effects.
 */
export function gathered(input: Operator): Operator {
  function* run(runtime: Runtime): Producer<Batch> {
    const cursor = open(input, runtime);
    let [rows, bytes]: [SqlRow[], number] = [[], 0];
    try {
      for (let batch = yield* awaited(cursor.next()); batch !== undefined; batch = yield* awaited(cursor.next())) {
        for (const row of batch) {
          rows.push(row);
          bytes += bytesOf(row);
        }
        // operator/effects-row-by-row
        if (rows.length < GATHERED_ROWS && bytes < BATCH_BYTES && !runtime.isRowByRow) continue;
        yield rows;
        [rows, bytes] = [[], 0];
      }
      lastBatches.add(rows);
      if (rows.length > 0) yield rows;
    } catch (error) {
      yield* failAfter(rows, error, runtime);
    } finally {
      yield* awaited(cursor.close());
    }
  }
  // A copy of `info`, so that EXPLAIN ANALYZE counts no row twice.
  return {
    variables: input.variables,
    info: { ...input.info },
    point: input.point,
    open: (runtime) => fromProducer(run(runtime)),
  };
}

/** At most one batch of rows with synchronous values, as in most INSERT statements. */
export function syncValues(
  variables: readonly Variable[],
  rows: readonly (readonly Compute[])[],
  info: OperatorInfo,
): Operator {
  const none: SqlRow = [];
  const begin = (runtime: Runtime): BatchCursor => {
    let at = 0;
    const next = (): MaybePromise<Batch | undefined> => {
      if (at === rows.length) return undefined;
      const batch: SqlRow[] = [];
      do batch.push((rows[at++] as readonly Compute[]).map((compute) => compute(none, runtime)));
      while (at < rows.length && !runtime.budget.isDue);
      return runtime.spend(batch.length)?.then(() => batch) ?? batch;
    };
    return { next, close: () => undefined };
  };
  return { variables, info, open: begin, point: pointValues(rows) };
}

export function values(
  variables: readonly Variable[],
  rows: readonly (readonly AsyncCompute[])[],
  info: OperatorInfo,
  hasSideEffects: boolean,
): Operator {
  const none: SqlRow = [];
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    for (let at = 0; at < rows.length;) {
      const batch: SqlRow[] = [];
      for (const row of rows.slice(at, at + batchRows)) {
        const out: SqlValue[] = [];
        for (const compute of row) {
          const value = compute(none, runtime);
          out.push(value instanceof Promise ? await value : value);
        }
        batch.push(out);
        at++;
        if (hasSideEffects || runtime.budget.isDue) break; // operator/effects-row-by-row
      }
      const pause = runtime.spend(batch.length);
      if (pause !== undefined) await pause;
      yield batch;
    }
  }
  return { variables, info, open: (runtime) => fromGenerator(run(runtime)), point: pointValues(rows) };
}

/** The rows of the first input if `test` is true, else those of the second. Both have the same variables. */
export function either(test: Compute, inputs: readonly [Operator, Operator], info: OperatorInfo): Operator {
  const chosen = (runtime: Runtime): Operator => inputs[test([], runtime) === true ? 0 : 1];
  const point: PointRows = (runtime, take) => concatRows([chosen(runtime)], runtime, take);
  return {
    variables: inputs[0].variables,
    info,
    point: inputs.some((input) => input.point !== undefined) ? point : undefined,
    open: (runtime) => open(chosen(runtime), runtime),
  };
}

/** Concatenates the inputs, which all have these variables. */
export function append(inputs: readonly Operator[], variables: readonly Variable[], info: OperatorInfo): Operator {
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    for (const input of inputs) yield* batchesOf(input, runtime);
  }
  const point: PointRows = (runtime, take) => concatRows(inputs, runtime, take);
  return {
    variables,
    info,
    point: havePointForms(inputs) ? point : undefined,
    open: (runtime) => fromGenerator(run(runtime)),
  };
}

export interface FirstGroupsSpec {
  /** Ties are adjacent and form a group. */
  readonly isTie: (a: SqlRow, b: SqlRow, runtime: Runtime) => boolean;
  readonly count: (runtime: Runtime) => number;
  readonly counts: "rows" | "groups";
}

/** Whole groups, until there are `count` rows or groups. */
export function firstGroups(input: Operator, { isTie, count, counts }: FirstGroupsSpec, info: OperatorInfo): Operator {
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    let remaining = count(runtime);
    let last: SqlRow | undefined;
    for await (const batch of batchesOf(input, runtime)) {
      for (const [at, row] of batch.entries()) {
        const isNew = last === undefined || !isTie(last, row, runtime);
        if (isNew && remaining <= 0) {
          yield batch.slice(0, at);
          return;
        }
        if (isNew || counts === "rows") remaining--;
        last = row;
      }
      yield batch;
    }
  }
  const source = input.point;
  const point: PointRows | undefined =
    source &&
    ((runtime, take) => {
      let remaining = count(runtime);
      let last: SqlRow | undefined;
      source(runtime, (row) => {
        const isNew = last === undefined || !isTie(last, row, runtime);
        if (isNew && remaining <= 0) return false;
        if (isNew || counts === "rows") remaining--;
        return take((last = row));
      });
    });
  return { variables: input.variables, info, point, open: (runtime) => fromGenerator(run(runtime)) };
}

export interface LimitSpec {
  readonly count: AsyncCompute | undefined;
  readonly offset: AsyncCompute | undefined;
  /** WITH TIES: whether two rows are equal in the sort order. */
  readonly isTie: ((a: SqlRow, b: SqlRow, runtime: Runtime) => boolean) | undefined;
}

export function limit(input: Operator, { count, offset, isTie }: LimitSpec, info: OperatorInfo): Operator {
  const numberOf = (
    compute: AsyncCompute | undefined,
    name: "LIMIT" | "OFFSET",
    runtime: Runtime,
  ): MaybePromise<number | undefined> =>
    andThen(compute === undefined ? null : compute([], runtime), (value) => {
      if (value === null) return undefined;
      const number = Number(value);
      if (number >= 0) return number;
      throw new SqlError(name === "LIMIT" ? "2201W" : "2201X", `${name} must not be negative`);
    });
  function* run(runtime: Runtime): Producer<Batch> {
    let skip = (yield* awaited(numberOf(offset, "OFFSET", runtime))) ?? 0;
    let remaining = (yield* awaited(numberOf(count, "LIMIT", runtime))) ?? Number.POSITIVE_INFINITY;
    if (remaining === 0) return;
    let last: SqlRow | undefined;
    const cursor = open(input, runtime);
    try {
      for (let batch = yield* awaited(cursor.next()); batch !== undefined; batch = yield* awaited(cursor.next())) {
        if (skip >= batch.length) {
          skip -= batch.length;
          continue;
        }
        let rows = skip === 0 ? batch : batch.slice(skip);
        skip = 0;
        if (remaining > 0) {
          const emitted = rows.length <= remaining ? rows : rows.slice(0, remaining);
          remaining -= emitted.length;
          last = emitted.at(-1);
          yield emitted;
          if (remaining > 0) continue;
          if (isTie === undefined) return;
          rows = rows.slice(emitted.length);
        }
        const ties = tiesOf(rows, last, runtime);
        if (ties.length > 0) yield ties;
        if (ties.length < rows.length) return;
      }
    } finally {
      yield* awaited(cursor.close());
    }
  }
  const tiesOf = (rows: Batch, last: SqlRow | undefined, runtime: Runtime): Batch => {
    const end = rows.findIndex((row) => last === undefined || isTie?.(row, last, runtime) !== true);
    return end < 0 ? rows : rows.slice(0, end);
  };
  const source = isTie === undefined ? input.point : undefined;
  const point: PointRows | undefined =
    source &&
    ((runtime, take) => {
      let skip = atOnce(numberOf(offset, "OFFSET", runtime)) ?? 0;
      let remaining = atOnce(numberOf(count, "LIMIT", runtime)) ?? Number.POSITIVE_INFINITY;
      if (remaining > 0) source(runtime, (row) => skip-- > 0 || (take(row) && --remaining > 0));
    });
  const locksByKey = input.locksByKey === true;
  return { variables: input.variables, info, locksByKey, point, open: (runtime) => fromProducer(run(runtime)) };
}
