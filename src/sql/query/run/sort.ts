/**
 * A stable merge sort that never blocks the event loop for long: short runs are sorted synchronously, then merged
 * pairwise. Rows that do not fit in memory spill to files as sorted runs, which are merged at the end.
 * Source  Knuth, The Art of Computer Programming, volume 3, section 5.4.1
 */
import { Heap } from "../../../base/heap.ts";
import { BATCH_BYTES } from "../../budget/budget.ts";
import { stopProgram } from "../../storage/point-reads.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { comparePadded, trimTrailing } from "../../values/text-order.ts";
import type { Compute } from "./compute.ts";
import {
  type Batch,
  batchesOf,
  batchRows,
  fromGenerator,
  type Operator,
  type OperatorInfo,
  type PointRows,
} from "./operator.ts";
import { RowFile, type RowFormat, rowFormat } from "./row-file.ts";
import { bytesOf, type Runtime, workOf } from "./runtime.ts";

/** Rows sorted in one synchronous call, which takes less than a millisecond. */
const runRows = 1000;
/** A run ends early when comparing each of its rows once is this much work. */
const runWork = 4_000_000;
/** The merge fan-in: this many files of one size are merged into one, because each needs a descriptor and a buffer. */
const mergeFanIn = 32;

export interface CompiledSortKey {
  readonly compute: Compute;
  readonly type: SqlType;
  readonly isDescending: boolean;
  readonly nullsFirst: boolean;
}

export type CompareRows = (a: readonly SqlValue[], b: readonly SqlValue[]) => number;

export function compareKey(
  { type, isDescending, nullsFirst }: Omit<CompiledSortKey, "compute">,
  a: SqlValue,
  b: SqlValue,
): number {
  if (typeof a !== "string" && a === b) return 0; // strings of one length are not compared twice
  if (a === null) return nullsFirst ? -1 : 1;
  if (b === null) return nullsFirst ? 1 : -1;
  const order = type.compare(a, b);
  return isDescending ? -order : order;
}

/** Compares rows of sort values, one for each key. */
export function compareKeys(keys: readonly Omit<CompiledSortKey, "compute">[]): CompareRows {
  const [only] = keys;
  if (only !== undefined && keys.length === 1) return (a, b) => compareKey(only, a[0] as SqlValue, b[0] as SqlValue);
  return (a, b) => {
    for (let i = 0; i < keys.length; i++) {
      const order = compareKey(keys[i] as CompiledSortKey, a[i] as SqlValue, b[i] as SqlValue);
      if (order !== 0) return order;
    }
    return 0;
  };
}

export interface Sortable<T> {
  readonly values: readonly SqlValue[];
  readonly item: T;
}

export async function sortItems<T>(
  items: Sortable<T>[],
  compare: CompareRows,
  runtime: Runtime,
): Promise<Sortable<T>[]> {
  const by = (a: Sortable<T>, b: Sortable<T>): number => compare(a.values, b.values);
  if (items.length < 2) return items;
  let runs: Sortable<T>[][] = [];
  /** Rows of the shortest run. Long values take long to compare, so they make runs and the steps of merging shorter. */
  let stepRows = runRows;
  for (let at = 0, end = 0; at < items.length; at = end) {
    for (let work = 0; end < items.length && end - at < runRows && work < runWork; end++)
      for (const value of (items[end] as Sortable<T>).values) work += workOf(value);
    if (end - at === items.length) return items.sort(by);
    if (end < items.length) stepRows = Math.min(stepRows, end - at);
    runs.push(items.slice(at, end).sort(by));
    const pause = runtime.spend(runRows);
    if (pause !== undefined) await pause;
  }
  while (runs.length > 1) {
    const merged: Sortable<T>[][] = [];
    for (let i = 0; i < runs.length; i += 2) {
      const [left, right] = [runs[i] as Sortable<T>[], runs[i + 1]];
      merged.push(right === undefined ? left : await mergeRuns(left, right, by, stepRows, runtime));
    }
    runs = merged;
  }
  return runs[0] ?? [];
}

/** Like `sortItems`, for a point program. */
export function sortAtOnce<T>(items: Sortable<T>[], compare: CompareRows): Sortable<T>[] {
  let work = 0;
  for (const { values } of items) for (const value of values) work += workOf(value);
  if (work > runWork / 8) stopProgram();
  return items.sort((a, b) => compare(a.values, b.values));
}

async function mergeRuns<T>(
  left: readonly T[],
  right: readonly T[],
  by: (a: T, b: T) => number,
  stepRows: number,
  runtime: Runtime,
): Promise<T[]> {
  // Preallocated, because growing would copy it repeatedly without yielding
  const out = new Array<T>(left.length + right.length);
  let [i, j] = [0, 0];
  while (i + j < out.length) {
    for (let at = i + j, end = Math.min(out.length, at + stepRows); at < end; at++) {
      const isLeft = j === right.length || (i < left.length && by(left[i] as T, right[j] as T) <= 0);
      out[at] = (isLeft ? left[i++] : right[j++]) as T;
    }
    const pause = runtime.spend(runRows);
    if (pause !== undefined) await pause;
  }
  return out;
}

/** Runs of sorted rows in files, and the last one in memory. */
class SortedRuns {
  readonly #files: RowFile[] = [];
  #added = 0;
  readonly #keys: readonly CompiledSortKey[];
  readonly #compare: CompareRows;
  readonly #runtime: Runtime;

  constructor(keys: readonly CompiledSortKey[], compare: CompareRows, runtime: Runtime) {
    this.#keys = keys;
    this.#compare = compare;
    this.#runtime = runtime;
  }

  get isEmpty(): boolean {
    return this.#files.length === 0;
  }

  async add(items: readonly Sortable<SqlRow>[], format: RowFormat): Promise<void> {
    const file = new RowFile(format, this.#runtime);
    this.#files.push(file);
    for (const { item } of items) {
      const written = file.add(item);
      if (written !== undefined) await written;
    }
    // Merges cascade like the carries of a counter.
    for (let count = ++this.#added; count % mergeFanIn === 0; count /= mergeFanIn) {
      const parts = this.#files.slice(-mergeFanIn);
      const output = new RowFile(format, this.#runtime);
      this.#files.push(output);
      for await (const batch of this.merged([], parts)) for (const row of batch) await output.add(row);
      this.#files.splice(-mergeFanIn - 1, mergeFanIn);
      await Promise.all(parts.map((part) => part.remove()));
    }
  }

  /** Merges all runs. Ties are returned in the order of their runs. */
  async *merged(
    last: readonly Sortable<SqlRow>[],
    files: readonly RowFile[] = this.#files,
  ): AsyncGenerator<Batch, void> {
    const valuesOf = (row: SqlRow): readonly SqlValue[] => this.#keys.map(({ compute }) => compute(row, this.#runtime));
    const sources = [
      ...files.map((file) => file.rows()),
      (async function* () {
        for (let at = 0; at < last.length; at += batchRows)
          yield last.slice(at, at + batchRows).map(({ item }) => item);
      })(),
    ];
    interface Head {
      readonly run: number;
      rows: Batch;
      at: number;
      values: readonly SqlValue[];
    }
    const heap = new Heap<Head>((a, b) => {
      const order = this.#compare(a.values, b.values);
      return order === 0 ? a.run < b.run : order < 0;
    });
    const advance = async (head: Head): Promise<void> => {
      while (head.at >= head.rows.length) {
        const next = await (sources[head.run] as AsyncGenerator<Batch, void>).next(); // one for each run
        if (next.done === true) return;
        head.rows = next.value;
        head.at = 0;
      }
      head.values = valuesOf(head.rows[head.at] as SqlRow);
      heap.push(head);
    };
    try {
      for (const run of sources.keys()) await advance({ run, rows: [], at: 0, values: [] });
      let out: SqlRow[] = [];
      for (let head = heap.pop(); head !== undefined; head = heap.pop()) {
        out.push(head.rows[head.at++] as SqlRow);
        for (const value of head.values) this.#runtime.budget.spend(workOf(value));
        if (head.at < head.rows.length) {
          head.values = valuesOf(head.rows[head.at] as SqlRow);
          heap.push(head);
        } else await advance(head);
        if (out.length < batchRows && !this.#runtime.budget.isDue) continue;
        const pause = this.#runtime.spend(out.length);
        if (pause !== undefined) await pause;
        yield out;
        out = [];
      }
      yield out;
    } finally {
      for (const source of sources) await source.return(); // each may hold the memory of a long row
    }
  }

  async remove(): Promise<void> {
    await Promise.all(this.#files.map((file) => file.remove()));
  }
}

/** A trimmed string is a slice, which is slower to compare than a value with less padding than this. */
const LONG_PADDING = "    ";

/** Trims a char(n) once for its row, and not in each comparison. */
function withoutPadding(key: CompiledSortKey): CompiledSortKey {
  if (key.type.compare !== comparePadded) return key;
  const compute: Compute = (row, runtime) => {
    const value = key.compute(row, runtime);
    return typeof value === "string" && value.endsWith(LONG_PADDING) ? trimTrailing(value, " ") : value;
  };
  return { ...key, compute };
}

/** With `limit`, the sort holds not many more rows in memory than the query takes (top-N). */
export function sort(
  input: Operator,
  given: readonly CompiledSortKey[],
  limit: ((runtime: Runtime) => number) | undefined,
  info: OperatorInfo,
): Operator {
  const keys = given.map(withoutPadding);
  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    yield* sortedRows(batchesOf(input, runtime), () => rowFormat(input, runtime), keys, runtime, limit?.(runtime));
  }
  const [source, compare] = [input.point, compareKeys(keys)];
  const point: PointRows | undefined =
    source &&
    ((runtime, take) => {
      const items: Sortable<SqlRow>[] = [];
      source(runtime, (item) => items.push({ item, values: keys.map(({ compute }) => compute(item, runtime)) }) > 0);
      for (const { item } of sortAtOnce(items, compare)) if (!take(item)) return;
    });
  return { variables: input.variables, info, point, open: (runtime) => fromGenerator(run(runtime)) };
}

/** The type of a sequence number column. */
export const sequenceType = ({ environment }: Runtime): SqlType => environment.types.byName("float8") as SqlType;

/** Sorts rows by the sequence number in their last column, and removes that column. */
export async function* sortBySequence(
  source: AsyncIterable<Batch>,
  format: RowFormat,
  runtime: Runtime,
): AsyncGenerator<Batch, void> {
  const key = { ...ascending(sequenceType(runtime)), compute: (row: SqlRow) => row.at(-1) ?? null };
  for await (const batch of sortedRows(source, () => format, [key], runtime))
    yield batch.map((row) => row.slice(0, -1));
}

export const ascending = (type: SqlType): Omit<CompiledSortKey, "compute"> => ({
  type,
  isDescending: false,
  nullsFirst: false,
});

/** Sort keys that read their values from consecutive columns, starting at `first`. */
export const columnKeys = (
  keys: readonly Omit<CompiledSortKey, "compute">[],
  first: number,
): readonly CompiledSortKey[] => keys.map((key, i) => ({ ...key, compute: (row) => row[first + i] ?? null }));

/** `maxRows`: the maximum number of rows that the caller takes. */
export async function* sortedRows(
  source: AsyncIterable<Batch>,
  formatOf: () => RowFormat,
  keys: readonly CompiledSortKey[],
  runtime: Runtime,
  maxRows: number = Number.POSITIVE_INFINITY,
): AsyncGenerator<Batch, void> {
  const compare = compareKeys(keys);
  const { budget } = runtime;
  const { temporaryFiles } = runtime.execution;
  const runs = new SortedRuns(keys, compare, runtime);
  let format: RowFormat | undefined;
  let items: Sortable<SqlRow>[] = [];
  /** The keys of the last row that the caller would take so far. A row that does not precede it is dropped. */
  let cutoff: readonly SqlValue[] | undefined;
  let reserved = 0;
  const account = async (bytes: number): Promise<void> => {
    if (runtime.tryReserve(bytes, reserved)) reserved += bytes;
    else if (temporaryFiles !== undefined) {
      format ??= formatOf();
      await runs.add(await sortItems(items, compare, runtime), format);
      items = [];
      runtime.release(reserved);
      reserved = 0;
    }
  };
  try {
    for await (const batch of source) {
      let bytes = 0;
      for (const row of batch) {
        if (budget.isDue) await runtime.spend(0);
        const before = budget.createdBytes;
        const values = keys.map(({ compute }) => compute(row, runtime));
        if (cutoff !== undefined) {
          for (const value of values) budget.spend(workOf(value));
          if (compare(values, cutoff) >= 0) continue;
        }
        items.push({ item: row, values });
        bytes += bytesOf(row) + 32 + 8 * keys.length + budget.createdBytes - before; // includes the computed keys
        if (bytes < BATCH_BYTES) continue;
        await account(bytes);
        bytes = 0;
      }
      await account(bytes);
      if (items.length < 2 * maxRows + runRows) continue;
      const before = items.length;
      items = (await sortItems(items, compare, runtime)).slice(0, maxRows);
      cutoff = items.at(-1)?.values;
      const freed = Math.floor(reserved * (1 - items.length / before));
      reserved -= freed;
      runtime.release(freed);
    }
    const sorted = await sortItems(items, compare, runtime);
    if (!runs.isEmpty) {
      yield* runs.merged(sorted); // the LIMIT operator stops early
      return;
    }
    const end = Math.min(sorted.length, maxRows);
    for (let at = 0; at < end; at += batchRows) {
      yield sorted.slice(at, Math.min(at + batchRows, end)).map(({ item }) => item);
    }
  } finally {
    runtime.release(reserved);
    await runs.remove();
  }
}
