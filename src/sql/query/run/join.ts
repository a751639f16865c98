/** Nested loop joins, which compare all pairs or re-execute a correlated right side for each left row. */
import { BATCH_BYTES } from "../../budget/budget.ts";
import { atOnce, stopProgram } from "../../storage/point-reads.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { JoinKind, Variable } from "../bound/bound-tree.ts";
import type { Measure } from "../query-plan.ts";
import { outerRowsOf } from "./batched-reads.ts";
import type { AsyncCompute } from "./compute.ts";
import {
  type Batch,
  batchesOf,
  batchRows,
  collectRows,
  countFiltered,
  failAfter,
  fromGenerator,
  isDeferrable,
  type KeyedRows,
  measureOf,
  type Operator,
  type OperatorInfo,
  type PointRows,
  spendAtOnce,
} from "./operator.ts";
import { rowFormat } from "./row-file.ts";
import type { Frame } from "./row-layout.ts";
import { RowStore } from "./row-store.ts";
import { bytesOf, type Runtime } from "./runtime.ts";

export interface JoinSpec {
  readonly kind: JoinKind;
  readonly left: Operator;
  readonly right: Operator;
  readonly variables: readonly Variable[];
  /** Evaluated on the joined row. Undefined: always true. */
  readonly condition: AsyncCompute | undefined;
  readonly info: OperatorInfo;
}

/** Each left row may cost a request, and a LIMIT above may want only a few. */
const FIRST_LATERAL_ROWS = 8;

export const nulls = (count: number): readonly SqlValue[] => Array.from({ length: count }, () => null);

/** Joined rows in batches of about the same size, with pauses between them. */
export class Output {
  #rows: SqlRow[] = [];
  readonly #runtime: Runtime;
  readonly #isNumbered: boolean;
  #number: SqlValue = null;
  #fullRows: number;
  #bytes = 0;
  /** `createdBytes` of the budget at the last flush. The inputs may load or compute a large value for each row. */
  #createdBytes: number;
  /**
   * `isNumbered`: left rows have a sequence number as their last column, which is copied to the joined rows.
   * `firstRows`: the size of the first batch; it doubles with each batch, up to the normal size.
   */
  constructor(runtime: Runtime, isNumbered = false, firstRows: number = batchRows) {
    this.#fullRows = firstRows;
    this.#createdBytes = runtime.budget.createdBytes;
    this.#runtime = runtime;
    this.#isNumbered = isNumbered;
  }
  /** Starts the next left row, and returns it without its number. */
  begin(row: SqlRow): SqlRow {
    if (!this.#isNumbered) return row;
    this.#number = row.at(-1) ?? null;
    return row.slice(0, -1);
  }
  /** Counts rows that the right side of a lateral join computed for one left row, because nothing else holds them. */
  computed(batch: Batch): void {
    for (const row of batch) this.#bytes += bytesOf(row);
  }
  push(row: SqlRow): void {
    this.#rows.push(this.#isNumbered ? [...row, this.#number] : row);
  }
  get isFull(): boolean {
    const { length } = this.#rows;
    const bytes = Math.max(this.#bytes, this.#runtime.budget.createdBytes - this.#createdBytes);
    // operator/effects-row-by-row
    return length >= this.#fullRows || (length > 0 && (bytes >= BATCH_BYTES || this.#runtime.isRowByRow));
  }
  flush(): Batch {
    const rows = this.#rows;
    this.#rows = [];
    this.#bytes = 0;
    this.#createdBytes = this.#runtime.budget.createdBytes;
    this.#fullRows = Math.min(batchRows, 2 * this.#fullRows);
    return rows;
  }
  /** operator/rows-before-error: the batches of `source`, which writes to this output. */
  async *flushedOnError(source: AsyncGenerator<Batch, void>): AsyncGenerator<Batch, void> {
    try {
      yield* source;
    } catch (error) {
      yield* failAfter(this.flush(), error, this.#runtime);
    }
  }
  pause(rows: number): Promise<void> | undefined {
    return this.#runtime.spend(rows);
  }
}

/** Joins one left row with right rows. Sets `matched` to 1 at the position of each matching right row. */
async function* probe(
  { kind, right, condition, info }: JoinSpec,
  row: SqlRow,
  rows: AsyncIterable<Batch> | readonly Batch[],
  output: Output,
  runtime: Runtime,
  { matched, isLateral = false }: { readonly matched?: Uint8Array | undefined; readonly isLateral?: boolean } = {},
): AsyncGenerator<Batch, void> {
  let hasMatch = false;
  let position = -1;
  search: for await (const batch of rows) {
    if (isLateral) output.computed(batch);
    const pause = output.pause(batch.length);
    if (pause !== undefined) await pause;
    for (const other of batch) {
      position++;
      const joined = [...row, ...other];
      if (condition !== undefined) {
        if (runtime.budget.isDue) await runtime.spend(0);
        const value = condition(joined, runtime);
        if ((value instanceof Promise ? await value : value) !== true) {
          countFiltered(info, 1, runtime);
          continue;
        }
      }
      hasMatch = true;
      if (kind === "semi" || kind === "anti") break search;
      if (matched !== undefined) matched[position] = 1;
      output.push(joined);
      if (output.isFull) yield output.flush();
    }
  }
  if (kind === "semi" ? hasMatch : kind === "anti" && !hasMatch) output.push(row);
  if (!hasMatch && (kind === "left" || kind === "full")) output.push([...row, ...nulls(right.variables.length)]);
  if (output.isFull) yield output.flush();
}

/** A materialized right side that can be rescanned. */
export interface MaterializedSide {
  readonly count: number;
  batches(): AsyncIterable<Batch> | readonly Batch[];
  /** False if no right row can match this left row. */
  mayMatch(row: SqlRow): boolean;
}

/** Compares all pairs. Preserves the order of the left side. */
export async function* allPairs(
  spec: JoinSpec,
  lefts: AsyncIterable<Batch>,
  rights: MaterializedSide,
  output: Output,
  runtime: Runtime,
): AsyncGenerator<Batch, void> {
  const matched = spec.kind === "right" || spec.kind === "full" ? new Uint8Array(rights.count) : undefined;
  for await (const batch of lefts) {
    for (const row of batch) {
      yield* probe(spec, output.begin(row), rights.mayMatch(row) ? rights.batches() : [], output, runtime, { matched });
    }
  }
  yield output.flush();
  if (matched === undefined) return;
  const emptyLeft = nulls(spec.left.variables.length);
  let position = 0;
  for await (const batch of rights.batches()) {
    yield batch.filter(() => matched[position++] === 0).map((row) => [...emptyLeft, ...row]);
  }
}

/** The right side of a lateral join is re-executed for each left row, which `fill` passes to it through `frame`. */
export interface Lateral {
  readonly frame: Frame;
  readonly fill: (row: SqlRow, runtime: Runtime) => void;
  /** The rows of each left batch are returned before the next one is read, because they may be enough. */
  readonly mayStopEarly: boolean;
}

export function nestedLoop(spec: JoinSpec, lateral: Lateral | undefined): Operator {
  const { kind, left, right, variables, condition, info } = spec;
  const fill = lateral?.fill;

  async function* run(output: Output, runtime: Runtime): AsyncGenerator<Batch, void> {
    if (fill !== undefined && right.keyed !== undefined) {
      const measure = measureOf(right.info, runtime);
      for await (const batch of batchesOf(left, runtime)) {
        const found = lookupMatches(batch, right.keyed, fill, runtime);
        for (const [row, matches] of await (measure === undefined ? found : timed(found, measure, runtime))) {
          yield* probe(spec, row, measure === undefined ? matches : counted(matches, measure), output, runtime);
        }
        if (lateral?.mayStopEarly === true) yield output.flush();
      }
      yield output.flush();
      return;
    }
    if (lateral !== undefined) {
      const outerRows = outerRowsOf(lateral.frame, runtime);
      outerRows.fill = lateral.fill;
      outerRows.needsOneRow = (kind === "semi" || kind === "anti") && condition === undefined;
      for await (const batch of batchesOf(left, runtime)) {
        const position = { rows: batch, at: -1 };
        outerRows.position = position;
        for (const row of batch) {
          position.at++;
          lateral.fill(row, runtime);
          yield* probe(spec, row, batchesOf(right, runtime), output, runtime, { isLateral: true });
        }
        if (lateral.mayStopEarly) yield output.flush();
      }
      yield output.flush();
      return;
    }
    const store = new RowStore(runtime, () => rowFormat(right, runtime));
    try {
      for await (const batch of batchesOf(right, runtime)) await store.add(batch);
      const buffered = store.count <= batchRows ? store.inMemory : undefined;
      const rights = {
        count: store.count,
        batches: () => (buffered === undefined ? store.batches() : [buffered]),
        mayMatch: () => true,
      };
      yield* allPairs(spec, batchesOf(left, runtime), rights, output, runtime);
    } finally {
      await store.close();
    }
  }
  return {
    variables,
    info,
    point: pointJoin(spec, nestedMatches(right, lateral)),
    open: (runtime) => {
      const output = new Output(runtime, false, fill === undefined ? batchRows : FIRST_LATERAL_ROWS);
      return fromGenerator(output.flushedOnError(run(output, runtime)));
    },
  };
}

/** For EXPLAIN ANALYZE. The join does the work of its right side, which is never opened. */
async function timed<T>(work: Promise<T>, measure: Measure, { environment: { clock } }: Runtime): Promise<T> {
  const from = clock();
  const result = await work;
  measure.milliseconds += Number(clock() - from) / 1000;
  return result;
}

async function* counted(
  matches: AsyncIterable<Batch> | readonly Batch[],
  measure: Measure,
): AsyncGenerator<Batch, void> {
  measure.loops++;
  for await (const batch of matches) {
    measure.rows += batch.length;
    yield batch;
  }
}

/** Starts a join in a point program. The result passes on the right rows that may match a left row. */
export type PointMatches = (runtime: Runtime) => (row: SqlRow, take: (other: SqlRow) => boolean) => void;

/** `matches` uses the point form of the right side. */
export function pointJoin({ kind, left, right, condition }: JoinSpec, matches: PointMatches): PointRows | undefined {
  const outer = left.point;
  if (outer === undefined || right.point === undefined || kind === "right" || kind === "full") return undefined;
  const padding = nulls(right.variables.length);
  return (runtime, take) => {
    const candidates = matches(runtime);
    outer(runtime, (row) => {
      const found: SqlRow[] = [];
      candidates(row, (other) => {
        spendAtOnce(runtime, 1);
        const joined = [...row, ...other];
        if (condition !== undefined && atOnce(condition(joined, runtime)) !== true) return true;
        return found.push(joined) > 0 && kind !== "semi" && kind !== "anti";
      });
      if (kind === "semi" || kind === "anti") return found.length > 0 === (kind === "anti") || take(row);
      if (kind === "left" && found.length === 0) return take([...row, ...padding]);
      return found.every((joined) => take(joined));
    });
  };
}

function nestedMatches({ point = stopProgram }: Operator, lateral: Lateral | undefined): PointMatches {
  if (lateral !== undefined) {
    return (runtime) => (row, take) => {
      lateral.fill(row, runtime);
      point(runtime, take);
    };
  }
  return (runtime) => {
    const rows = collectRows(point, runtime);
    return (_, take) => void rows.every((other) => take(other));
  };
}

/** Fetches the matches of all rows in one request. Each step of the iterator leaves the slots filled for its row. */
async function lookupMatches(
  rows: Batch,
  keyed: KeyedRows,
  fill: (row: SqlRow, runtime: Runtime) => void,
  runtime: Runtime,
): Promise<Iterable<readonly [SqlRow, AsyncIterable<Batch> | readonly Batch[]]>> {
  const keys: Uint8Array[] = [];
  const ends: number[] = [];
  let deferred: { readonly error: unknown } | undefined;
  try {
    for (const row of rows) {
      fill(row, runtime);
      const rowKeys = keyed.keys(runtime);
      for (const key of rowKeys instanceof Promise ? await rowKeys : rowKeys) keys.push(key);
      ends.push(keys.length);
    }
  } catch (error) {
    if (!isDeferrable(error, runtime)) throw error;
    deferred = { error }; // operator/rows-before-error
  }
  const values = keys.length === 0 ? [] : await runtime.execution.reads.get(keys);
  return (function* () {
    let start = 0;
    for (const [i, end] of ends.entries()) {
      const row = rows[i] as SqlRow; // each end has a row
      fill(row, runtime);
      const found = keyed.decodeRows(keys.slice(start, end), values.slice(start, end), runtime);
      start = end;
      yield [row, found] as const;
    }
    if (deferred !== undefined) throw deferred.error;
  })();
}
