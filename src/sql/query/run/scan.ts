/** Reads stored rows: table scans, index scans and point lookups. */

import { type KeyRange, successor } from "../../../keyspace/key-range.ts";
import { BYTE_WORK } from "../../budget/budget.ts";
import type { Table } from "../../catalog/relation.ts";
import { rowOfEntry } from "../../catalog/table-entries.ts";
import { andThen, awaited, type MaybePromise } from "../../maybe-promise.ts";
import { cursorOf, type Producer } from "../../producer.ts";
import { RowLoader } from "../../storage/large-values.ts";
import { atOnce, POINT_ROWS_MAX, stopProgram } from "../../storage/point-reads.ts";
import type { StatementReads, StoredRow, StoredValues } from "../../storage/statement-reads.ts";
import { inlineRow, isLargeRow } from "../../values/large-row.ts";
import { RowReader, type StoredColumn } from "../../values/row-codec.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlTypes } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Variable } from "../bound/bound-tree.ts";
import { isPacked } from "../loops/packed-page.ts";
import { BatchedKeys, BatchedRanges, type RangeSource } from "./batched-reads.ts";
import type { Compute } from "./compute.ts";
import {
  type Batch,
  type BatchCursor,
  batchesOf,
  batchRows,
  countFiltered,
  failAfter,
  fromGenerator,
  fromProducer,
  type Operator,
  type PointRows,
  pointReadsOf,
  type TypedSource,
} from "./operator.ts";
import type { Frame } from "./row-layout.ts";
import { type Runtime, workUnitsMax } from "./runtime.ts";
import { type CountedScan, countSkipped } from "./scan-counts.ts";

/** The cost of starting a range scan, in rows. */
const rangeWork = 10;
/** The base charge per row covers decoding a shorter row. */
const LONG_ROW_BYTES = 256;

export interface RowSpec {
  readonly columns: readonly StoredColumn[];
  /** `key` and `stored` follow the columns. */
  readonly hasKey: boolean;
  readonly hasStored: boolean;
  readonly types: SqlTypes;
  /** The ids of columns that stay NULL if their values are out of line. */
  readonly unread?: ReadonlySet<number> | undefined;
}

/** For rows that need no chunks. */
function rowDecoder({ columns, hasKey, hasStored, types }: RowSpec): (key: Uint8Array, value: Uint8Array) => SqlRow {
  const reader = new RowReader(columns, types);
  const count = columns.length;
  return (key, value) => {
    const row = new Array<SqlValue>(count);
    if (count > 0) reader.open(inlineRow(value));
    for (let i = 0; i < count; i++) row[i] = reader.value(i);
    if (hasKey) row.push(key);
    if (hasStored) row.push(value);
    return row;
  };
}

/** The rows that have a needed value out of line. Each becomes a batch of its own, which bounds the memory. */
class LargeRows {
  readonly #parts: RowSpec;
  readonly #condition: Compute | undefined;
  readonly #scan: CountedScan;
  #loader: RowLoader | undefined;

  constructor(parts: RowSpec, condition: Compute | undefined, counted: CountedScan) {
    this.#scan = counted;
    this.#parts = parts;
    this.#condition = condition;
  }

  get #rows(): RowLoader {
    const { columns, types, unread } = this.#parts;
    return (this.#loader ??= new RowLoader(columns, types, unread));
  }

  includes(stored: Uint8Array | undefined): boolean {
    // Without columns the value may be a key
    return (
      stored !== undefined && isLargeRow(stored) && this.#parts.columns.length > 0 && this.#rows.needsChunks(stored)
    );
  }

  /** Empty if the row fails the condition. */
  async batchOf([key, stored]: StoredRow, runtime: Runtime): Promise<Batch> {
    const row = await this.#rows.values(stored, runtime.execution);
    if (this.#parts.hasKey) row.push(key);
    if (this.#parts.hasStored) row.push(stored);
    this.#scan.counters.rows++;
    if (this.#condition === undefined || this.#condition(row, runtime) === true) return [row];
    countFiltered(this.#scan.info, 1, runtime);
    return [];
  }
}

/** For a point form: passes on a stored row if it satisfies the condition. False: the consumer has enough. */
function pointDecoder(
  parts: RowSpec,
  decode: ReturnType<typeof rowDecoder>,
  condition: Compute | undefined,
  counters: CountedScan["counters"],
): (key: Uint8Array, value: Uint8Array, runtime: Runtime, take: (row: SqlRow) => boolean) => boolean {
  const needsValue = parts.columns.length > 0 || parts.hasStored;
  return (key, value, runtime, take) => {
    if ((needsValue && isLargeRow(value)) || runtime.budget.isDue) stopProgram();
    counters.rows++;
    const row = decode(key, value);
    if (value.length > LONG_ROW_BYTES) runtime.budget.created(value.length);
    return (condition !== undefined && condition(row, runtime) !== true) || take(row);
  };
}

export interface ScanSpec extends CountedScan {
  readonly table: Table;
  readonly parts: RowSpec;
  readonly variables: readonly Variable[];
  /** The ranges in key order. Empty if no rows can match. */
  readonly ranges: (runtime: Runtime) => MaybePromise<readonly KeyRange[]>;
  /** The frame whose next outer rows `ranges` may be computed for (`batched-reads.ts`). */
  readonly frame: Frame | undefined;
  /** The ranges belong to a secondary index, whose entries point to the rows. */
  readonly isIndex: boolean;
  readonly isReversed: boolean;
  readonly condition: Compute | undefined;
  /** The maximum number of rows that the query takes, if known. */
  readonly limit: ((runtime: Runtime) => number) | undefined;
  /** The expected number of rows read, if the query stops early. */
  readonly firstRows: ((runtime: Runtime) => number) | undefined;
  /** The row program that tablets run if the scan is large. */
  readonly program: ((runtime: Runtime) => Uint8Array | undefined) | undefined;
  /** Decodes the program's output, if that is packed. */
  readonly unpacker: { rowsOf(page: readonly StoredRow[], runtime: Runtime): AsyncIterable<Batch> } | undefined;
  readonly typed: TypedSource | undefined;
  /** False if it is known to read more rows than a point program may. */
  readonly mayBeShort: boolean;
}

export function scan({
  table,
  parts,
  variables,
  ranges,
  frame,
  isIndex,
  isReversed,
  condition,
  limit,
  firstRows: expectedRows,
  program,
  unpacker,
  typed,
  counters,
  mayBeShort,
  info,
}: ScanSpec): Operator {
  const counted = { counters, info };
  const decode = rowDecoder(parts);
  const needsRow = parts.columns.length > 0 || parts.hasStored;
  const large = new LargeRows(parts, condition, counted);
  /** Adds the rows from `from` on to `batch`, until the budget is due or one is large. Returns the next position. */
  const decodeRows = (rows: readonly StoredRow[], from: number, batch: SqlRow[], runtime: Runtime): number => {
    const { budget } = runtime;
    const before = batch.length;
    let at = from;
    while (at < rows.length) {
      const [key, value] = rows[at] as StoredRow;
      if (large.includes(value)) break;
      at++;
      const row = decode(key, value);
      if (value.length > LONG_ROW_BYTES) budget.spend(value.length * BYTE_WORK);
      if (condition === undefined || condition(row, runtime) === true) batch.push(row);
      if (budget.isDue) break;
    }
    counters.rows += at - from;
    countFiltered(info, at - from - (batch.length - before), runtime);
    return at;
  };
  /** Continues where `decodeRows` has stopped. */
  function* decodeRest(rows: readonly StoredRow[], from: number, batch: SqlRow[], runtime: Runtime): Producer<Batch> {
    for (let at = from; at < rows.length; at = decodeRows(rows, at, batch, runtime)) {
      yield* awaited(runtime.spend(0));
      if (!large.includes(rows[at]?.[1])) continue;
      if (batch.length > 0) yield batch.splice(0);
      const loaded = yield* awaited(large.batchOf(rows[at++] as StoredRow, runtime)); // in bounds
      if (loaded.length > 0) yield loaded;
    }
  }
  const fetch: NonNullable<RangeSource["fetch"]> = (entries, runtime) => {
    const keys = entries.map(([, value]) => rowOfEntry(table.rows, value));
    if (!needsRow) return keys.map((key) => [key, key]);
    // an entry without its row would mean a corrupt index; the row is authoritative
    return andThen(runtime.execution.reads.get(keys), (values) => keys.map((key, i) => values[i] && [key, values[i]]));
  };
  const source: RangeSource = { frame, items: ranges, isReversed, fetch: isIndex ? fetch : undefined };
  function* run(runtime: Runtime): Producer<Batch> {
    const found = ranges(runtime);
    const ordered = found instanceof Promise ? yield* awaited(found) : found;
    const all = isReversed ? ordered.toReversed() : ordered;
    const maxRows = limit?.(runtime);
    const firstRows = expectedRows?.(runtime);
    // with a filter, the scan may have to read more rows than the limit
    const entriesMax = maxRows === undefined || condition !== undefined ? Number.POSITIVE_INFINITY : maxRows;
    const batched =
      runtime.hasEnd && entriesMax > 0 && (frame !== undefined || all.length > 1)
        ? runtime.stateOf(source, () => new BatchedRanges(source, runtime, firstRows))
        : undefined;
    // The rows of several prefetched ranges form one batch, so that the parent can batch its reads too.
    let batch: SqlRow[] = [];
    try {
      for (let i = 0; i < all.length; i++) {
        const due = batched === undefined && all.length === 1 ? undefined : runtime.spend(rangeWork); // even if empty
        if (due !== undefined) yield* awaited(due);
        if (batch.length > 0 && (batch.length >= batchRows || batched?.has(all[i] as KeyRange) !== true)) {
          yield batch;
          batch = [];
        }
        counters.scans++;
        const pending = batched?.firstPage(all, i, entriesMax);
        const { rows: first, rest } = (pending instanceof Promise ? yield* awaited(pending) : pending) ?? {
          rows: [],
          rest: all[i],
        };
        const paused = runtime.spend(first.length);
        if (paused !== undefined) yield* awaited(paused);
        const stop = decodeRows(first, 0, batch, runtime);
        if (stop < first.length) yield* decodeRest(first, stop, batch, runtime);
        if (rest === undefined || first.length >= entriesMax) continue;
        if (batch.length > 0) yield batch;
        batch = [];
        if (first.length > 0) batched?.pageWasTooShort();
        const options = {
          isReversed,
          limit: entriesMax - first.length,
          firstRows,
          program: program && (() => program(runtime)),
        };
        const pages = cursorOf(runtime.execution.reads.scan(rest, options));
        try {
          for (let sent = yield* awaited(pages.next()); sent !== undefined; sent = yield* awaited(pages.next())) {
            const page = countSkipped(sent, counted, runtime);
            if (unpacker !== undefined && page.some(isPacked)) {
              const unpacked = cursorOf(unpacker.rowsOf(page, runtime));
              try {
                for (let rows: Batch | undefined; (rows = yield* awaited(unpacked.next())) !== undefined;) yield rows;
              } finally {
                yield* awaited(unpacked.close());
              }
              continue;
            }
            const pause = runtime.spend(page.length);
            if (pause !== undefined) yield* awaited(pause);
            const rows = isIndex ? (yield* awaited(fetch(page, runtime))).filter((row) => row !== undefined) : page;
            const end = decodeRows(rows, 0, batch, runtime);
            if (end < rows.length) yield* decodeRest(rows, end, batch, runtime);
            if (batch.length > 0) yield batch;
            batch = [];
          }
        } finally {
          yield* awaited(pages.close());
        }
      }
    } catch (error) {
      yield* failAfter(batch, error, runtime);
    }
    if (batch.length > 0) yield batch;
  }
  const pass = pointDecoder(parts, decode, condition, counters);
  const point: PointRows = (runtime, take) => {
    const reads = pointReadsOf(runtime);
    const ordered = atOnce(ranges(runtime));
    reads.willCount(counters);
    const maxRows = condition === undefined ? limit?.(runtime) : undefined;
    let size = Math.max(1, maxRows ?? expectedRows?.(runtime) ?? POINT_ROWS_MAX);
    for (let range of isReversed ? ordered.toReversed() : ordered) {
      counters.scans++;
      for (; ; size *= 4) {
        const { rows, isComplete } = reads.scan(range, isReversed, size);
        for (const [entry, pointer] of rows) {
          const key = isIndex ? rowOfEntry(table.rows, pointer) : entry;
          const value = !isIndex ? pointer : needsRow ? reads.get([key])[0] : key;
          if (value !== undefined && !pass(key, value, runtime, take)) return;
        }
        const last = rows.at(-1)?.[0];
        if (isComplete || last === undefined) break;
        range = isReversed ? { from: range.from, to: last } : { from: successor(last), to: range.to };
      }
    }
  };
  return {
    variables,
    info,
    typed,
    point: mayBeShort ? point : undefined,
    open: (runtime) => fromProducer(run(runtime)),
  };
}

export interface LookupSpec extends CountedScan {
  readonly parts: RowSpec;
  readonly variables: readonly Variable[];
  readonly keys: (runtime: Runtime) => MaybePromise<readonly Uint8Array[]>;
  readonly condition: Compute | undefined;
  /** As for a scan. */
  readonly frame: Frame | undefined;
  /** `keys` never waits. */
  readonly isDirect: boolean;
  /** The keys are the result of one search, which the caller counts. */
  readonly isSearched?: boolean;
}

/** Point lookups by full key, with at most one promise for all of them. */
export function lookup(spec: LookupSpec): Operator {
  const { parts, variables, keys, frame, condition, isDirect, counters, info } = spec;
  const scansPerKey = spec.isSearched === true ? 0 : 1;
  const decode = rowDecoder(parts);
  const source = { frame, items: keys };
  const readerOf = (runtime: Runtime): Pick<StatementReads, "get"> =>
    frame === undefined || !runtime.hasEnd
      ? runtime.execution.reads
      : runtime.stateOf(source, () => new BatchedKeys(source, runtime));
  const large = new LargeRows(parts, condition, spec);
  const hasLarge = (values: StoredValues): boolean => values.some((value) => large.includes(value));
  async function* oneByOne(
    requested: readonly Uint8Array[],
    values: StoredValues,
    runtime: Runtime,
  ): AsyncGenerator<Batch, void> {
    for (const [i, key] of requested.entries()) {
      const value = values[i];
      counters.scans += scansPerKey;
      if (value === undefined) continue;
      await runtime.spend(1);
      yield await large.batchOf([key, value], runtime);
    }
  }
  const decodeInSteps = (
    requested: readonly Uint8Array[],
    values: readonly (Uint8Array | undefined)[],
    runtime: Runtime,
    rows: SqlRow[] = [],
    from = 0,
  ): MaybePromise<Batch | undefined> => {
    for (let i = from; i < requested.length; i++) {
      const pause = runtime.budget.isDue ? runtime.spend(0) : undefined;
      if (pause !== undefined) return pause.then(() => decodeInSteps(requested, values, runtime, rows, i));
      addRow(requested[i] as Uint8Array, values[i], rows, runtime);
    }
    return rows.length === 0 ? undefined : rows;
  };
  const addRow = (key: Uint8Array, value: Uint8Array | undefined, rows: SqlRow[], runtime: Runtime): void => {
    counters.scans += scansPerKey;
    if (value === undefined) return;
    counters.rows++;
    const row = decode(key, value);
    if (value.length > LONG_ROW_BYTES) runtime.budget.created(value.length, 0);
    if (condition === undefined || condition(row, runtime) === true) rows.push(row);
    else countFiltered(info, 1, runtime);
  };
  const decodeRows = (
    requested: readonly Uint8Array[],
    values: readonly (Uint8Array | undefined)[],
    runtime: Runtime,
  ): AsyncIterable<Batch> | readonly Batch[] => {
    if (hasLarge(values)) return oneByOne(requested, values, runtime);
    const rows: SqlRow[] = [];
    for (let i = 0; i < requested.length; i++) addRow(requested[i] as Uint8Array, values[i], rows, runtime);
    return rows.length === 0 ? [] : [rows];
  };
  /** Reads in batches, because asynchronously computed keys may be numerous, as in `id = any($1)`. */
  async function* inBatches(requested: Promise<readonly Uint8Array[]>, runtime: Runtime): AsyncGenerator<Batch, void> {
    const all = await requested;
    for (let at = 0; at < all.length; at += batchRows) {
      if (at > 0) await runtime.spend(workUnitsMax);
      const some = all.slice(at, at + batchRows);
      const values = await readerOf(runtime).get(some);
      if (hasLarge(values)) yield* oneByOne(some, values, runtime);
      else yield (await decodeInSteps(some, values, runtime)) ?? [];
    }
  }
  const pass = pointDecoder(parts, decode, condition, counters);
  return {
    variables,
    info,
    point: (runtime, take) => {
      const requested = atOnce(keys(runtime));
      const reads = pointReadsOf(runtime);
      const values = reads.get(requested);
      reads.willCount(counters);
      counters.scans += requested.length;
      for (let i = 0; i < requested.length; i++) {
        const value = values[i];
        if (value !== undefined && !pass(requested[i] as Uint8Array, value, runtime, take)) return; // in bounds
      }
    },
    keyed: { keys, decodeRows },
    isDirect,
    isByKey: isDirect && condition === undefined,
    open: (runtime) => {
      let isRead = false;
      let rest: BatchCursor | undefined;
      return {
        next: () => {
          if (isRead) return rest?.next();
          isRead = true;
          const requested = keys(runtime); // not in `open`: if the cursor is never read, a rejection would be unhandled
          if (requested instanceof Promise) return (rest = fromGenerator(inBatches(requested, runtime))).next();
          if (requested.length === 0) return undefined;
          return andThen(readerOf(runtime).get(requested), (values) => {
            if (!hasLarge(values)) return decodeInSteps(requested, values, runtime);
            return (rest = fromGenerator(oneByOne(requested, values, runtime))).next();
          });
        },
        close: () => rest?.close(),
      };
    },
  };
}

export type KeyedSpec = Pick<LookupSpec, "parts" | "variables" | "condition" | "counters" | "info">;

/** For a search that finds the keys of rows: reads those that exist and satisfy the condition. */
export function rowsByKey(
  spec: KeyedSpec,
): (keys: readonly Uint8Array[], runtime: Runtime) => AsyncGenerator<Batch, void> {
  /** Passes the keys to the lookup, which reads them when it is opened. */
  const next = (runtime: Runtime): { keys: readonly Uint8Array[] } => runtime.stateOf(next, () => ({ keys: [] }));
  const keys = (runtime: Runtime): readonly Uint8Array[] => next(runtime).keys;
  const found = lookup({ ...spec, keys, frame: undefined, isDirect: false, isSearched: true });
  const operator = { ...found, info: { ...spec.info } }; // so that EXPLAIN ANALYZE counts no row twice
  return async function* (all, runtime) {
    for (let at = 0; at < all.length; at += batchRows) {
      next(runtime).keys = all.slice(at, at + batchRows);
      yield* batchesOf(operator, runtime);
      await runtime.spend(Math.min(batchRows, all.length));
    }
  };
}
