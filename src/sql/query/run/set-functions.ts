/** Set-returning functions in FROM and in the select list. */
import type { FieldComparison } from "../../buckets/record-pump.ts";
import { atOnce, POINT_ROWS_MAX } from "../../storage/point-reads.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlRecord, SqlValue } from "../../values/sql-value.ts";
import type { SetFunction, Variable } from "../bound/bound-tree.ts";
import { differsPerCall, isVolatile } from "../bound/expression.ts";
import type { AsyncCompute, Compute } from "./compute.ts";
import {
  type Batch,
  batchesOf,
  batchRows,
  failAfter,
  fromGenerator,
  type Operator,
  type OperatorInfo,
  type PointRows,
  spendAtOnce,
} from "./operator.ts";
import { rowFormat } from "./row-file.ts";
import { RowStore } from "./row-store.ts";
import { bytesOf, type Runtime, workUnitsMax } from "./runtime.ts";

export interface CompiledSet {
  readonly set: SetFunction;
  readonly args: readonly AsyncCompute[];
  /** Whether the call's result is kept for the statement, and used whenever its operator is opened. */
  readonly isKept?: (() => boolean) | undefined;
}

interface Call {
  readonly values: readonly SqlValue[];
  /** undefined: a built-in function computes them from `values`. */
  readonly rows: readonly SqlValue[] | undefined;
}

/** The rows of one call, each with one value for each of the set's variables. */
function* rowsOf(set: SetFunction, { values, rows }: Call, runtime: Runtime): Generator<SqlRow, void> {
  const isSpread = set.variables.length > 1;
  for (const value of rows ?? set.call.rows(runtime.environment, ...values)) {
    if (!isSpread) yield [value];
    else yield value === null ? set.variables.map(() => null) : (value as SqlRecord).fields;
  }
}

/** Keeps a result for rescans. If memory is short, a volatile call spills, and any other is repeated instead. */
async function keep(set: SetFunction, call: Call, runtime: Runtime): Promise<Call | RowStore | undefined> {
  const bytes = bytesOf(call.values) + bytesOf(call.rows ?? []);
  if (!runtime.budget.hasCapacity(bytes)) {
    if (set.call.volatility !== "volatile" && !set.args.some(isVolatile)) return undefined;
    if (call.rows !== undefined && runtime.hasEnd && runtime.execution.temporaryFiles !== undefined) {
      const store = runtime.register(new RowStore(runtime, () => rowFormat(set, runtime)));
      for (const row of rowsOf(set, call, runtime)) {
        await store.add([row]);
        await runtime.spend(1);
      }
      return store;
    }
  }
  runtime.retain(bytes);
  return call;
}

async function start(compiled: CompiledSet, row: SqlRow, runtime: Runtime): Promise<Iterator<SqlRow>> {
  const { set, args, isKept } = compiled;
  const saved =
    isKept?.() === true ? runtime.stateOf<{ result?: Call | RowStore | undefined }>(compiled, () => ({})) : undefined;
  if (saved?.result instanceof RowStore) {
    const rows: SqlRow[] = [];
    for await (const batch of saved.result.batches()) {
      rows.push(...batch);
      await runtime.spend(batch.length);
    }
    return rows.values();
  }
  let call = saved?.result;
  if (call === undefined) {
    const given: SqlValue[] = [];
    for (const arg of args) given.push(await arg(row, runtime));
    const isEmpty = set.call.isStrict && given.includes(null);
    call = { values: given, rows: isEmpty ? [] : set.sessionRows && (await set.sessionRows(runtime.execution, given)) };
    if (saved !== undefined) saved.result = await keep(set, call, runtime);
  }
  return rowsOf(set, call, runtime);
}

/** A built-in function of its arguments alone, so calling it again is like keeping its result. */
const isPlain = ({ set }: CompiledSet): boolean =>
  (set.sessionRows ?? set.batches) === undefined &&
  set.call.volatility !== "volatile" &&
  !set.args.some((arg) => isVolatile(arg) || differsPerCall(arg));

/** point/bounded: a program gets no more rows from functions than it may read. */
const SET_ROW_WORK = Math.ceil(workUnitsMax / POINT_ROWS_MAX);

/** Like `start`, for a plain set in a point program. */
function startAtOnce({ set, args }: CompiledSet, row: SqlRow, runtime: Runtime): Iterator<SqlRow> {
  const values = args.map((arg) => atOnce(arg(row, runtime)));
  return rowsOf(set, { values, rows: set.call.isStrict && values.includes(null) ? [] : undefined }, runtime);
}

/** Advances all sets in lockstep. Exhausted sets yield nulls. Returns undefined when all are exhausted. */
function advance(
  sets: readonly CompiledSet[],
  iterators: readonly Iterator<readonly SqlValue[]>[],
): SqlValue[] | undefined {
  const out: SqlValue[] = [];
  let isEnd = true;
  for (const [i, iterator] of iterators.entries()) {
    const next = iterator.next();
    if (next.done !== true) isEnd = false;
    const width = (sets[i] as CompiledSet).set.variables.length;
    for (let at = 0; at < width; at++) out.push(next.done === true ? null : (next.value[at] ?? null));
  }
  return isEnd ? undefined : out;
}

export function functionScan(
  sets: readonly CompiledSet[],
  variables: readonly Variable[],
  hasOrdinality: boolean,
  info: OperatorInfo,
): Operator {
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const iterators: Iterator<readonly SqlValue[]>[] = [];
    for (const set of sets) iterators.push(await start(set, [], runtime));
    let batch: SqlRow[] = [];
    for (let number = 1n; ; number++) {
      const row = advance(sets, iterators);
      if (row === undefined) break;
      if (hasOrdinality) row.push(number);
      batch.push(row);
      if (batch.length < batchRows && !runtime.budget.isDue) continue;
      const pause = runtime.spend(batch.length);
      if (pause !== undefined) await pause;
      yield batch;
      batch = [];
    }
    yield batch;
  }
  const point: PointRows = (runtime, take) => {
    const iterators = sets.map((set) => startAtOnce(set, [], runtime));
    for (let number = 1n, row = advance(sets, iterators); row !== undefined; row = advance(sets, iterators)) {
      spendAtOnce(runtime, SET_ROW_WORK);
      if (hasOrdinality) row.push(number++);
      if (!take(row)) return;
    }
  };
  return {
    variables,
    info,
    point: sets.every(isPlain) ? point : undefined,
    open: (runtime) => fromGenerator(run(runtime)),
  };
}

/** Scans the only function of a FROM item, if it has `batches`. */
export function batchScan(
  { set, args }: CompiledSet,
  needed: ReadonlySet<number>,
  comparisons: readonly (Omit<FieldComparison, "value"> & { readonly value: Compute })[],
  info: OperatorInfo,
): Operator {
  const { variables } = set;
  const isNeeded = variables.map(({ id }) => needed.has(id));
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const values: SqlValue[] = [];
    for (const arg of args) values.push(await arg([], runtime));
    const known = comparisons.map((one) => ({ ...one, value: one.value([], runtime) }));
    for await (const batch of set.batches?.(runtime.execution, values, isNeeded, known) ?? []) {
      await runtime.spend(batch.length);
      yield batch;
    }
  }
  return { variables, info, open: (runtime) => fromGenerator(run(runtime)) };
}

/** SELECT unnest(a): each input row as often as the longest set has rows. */
export function projectSet(
  input: Operator,
  sets: readonly CompiledSet[],
  variables: readonly Variable[],
  info: OperatorInfo,
): Operator {
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    let batch: SqlRow[] = [];
    try {
      for await (const rows of batchesOf(input, runtime)) {
        for (const row of rows) {
          if (runtime.budget.isDue) await runtime.spend(0);
          const iterators: Iterator<readonly SqlValue[]>[] = [];
          for (const set of sets) iterators.push(await start(set, row, runtime));
          for (let more = advance(sets, iterators); more !== undefined; more = advance(sets, iterators)) {
            batch.push([...row, ...more]);
            // operator/effects-row-by-row
            if (batch.length < batchRows && !runtime.budget.isDue && !runtime.isRowByRow) continue;
            const pause = runtime.spend(batch.length);
            if (pause !== undefined) await pause;
            yield batch;
            batch = [];
          }
        }
      }
    } catch (error) {
      yield* failAfter(batch, error, runtime);
    }
    yield batch;
  }
  return { variables, info, open: (runtime) => fromGenerator(run(runtime)) };
}
