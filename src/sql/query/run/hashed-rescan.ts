/**
 * Runs a correlated subplan that has no usable index. Instead of scanning its table for each outer row, it computes the
 * rows for all values of the correlation keys once, and looks each outer row up (`plan/decorrelate.ts`).
 *
 * hashed-rescan/same-result. The result for an outer row, including an error, is that of the correlated plan. The
 *     uncorrelated plan evaluates rows that no outer row may need, so after an error in it the correlated plan is used.
 * hashed-rescan/known-keys. If all remaining outer rows are known, the first run of the uncorrelated plan has key
 *     filters for them (`loops/key-filter.ts`). It serves exactly their keys, because the rows of other keys may be
 *     incomplete. Any other key, as in the next round of a recursive query, starts a run without filters.
 */
import { partitionPoint } from "../../../base/partition-point.ts";
import { andThen, type MaybePromise } from "../../maybe-promise.ts";
import { hashOf } from "../../values/comparison.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlType } from "../../values/sql-type.ts";
import { filterOfValues } from "../loops/key-filter.ts";
import { decoded, typedBatchesOf } from "../loops/typed-source.ts";
import { outerRowsOf } from "./batched-reads.ts";
import type { Compute } from "./compute.ts";
import {
  type Batch,
  type BatchCursor,
  batchesOf,
  batchRows,
  fromGenerator,
  fromRows,
  isDeferrable,
  type Operator,
  type OperatorInfo,
  open,
} from "./operator.ts";
import { type RowFormat, rowFormat } from "./row-file.ts";
import type { Frame } from "./row-layout.ts";
import { isSameKey, keyEncoder, type RowKey, RowMap } from "./row-map.ts";
import { isLastBatch } from "./row-operators.ts";
import { RowStore } from "./row-store.ts";
import { bytesOf, type Closer, type Runtime } from "./runtime.ts";
import { sequenceType, sortBySequence } from "./sort.ts";

/** The uncorrelated plan costs about as much as this many complete executions of the correlated one. */
const BUILD_RUNS = 2;
/** The outer query needs memory too. */
const MEMORY_FRACTION = 0.5;
/** The keys of the next outer rows are collected only if they are smaller. */
const KNOWN_KEYS_BYTES_MAX = 1024 * 1024;
/** One hash of this many spilled rows stays in memory. */
const FENCE_ROWS = 64;

export interface RescanSpec {
  readonly frame: Frame;
  readonly correlated: Operator;
  /** Its rows have the variables of `correlated`, followed by the keys. */
  readonly uncorrelated: Operator;
  /** Computes the keys of the outer row. */
  readonly probes: readonly Compute[];
  readonly types: readonly SqlType[];
  /** For an aggregate: its result for no rows, such as a count of 0. */
  readonly unmatched: Operator | undefined;
  /** The expected number of rows that a complete execution reads. */
  readonly scannedRows: number;
  readonly info: OperatorInfo;
}

type KeyOfRow = (row: SqlRow) => RowKey | undefined;

/** Rows by key: a hash table, or a file sorted by hash if they do not fit in memory. */
class KeyedRows implements Closer {
  readonly #runtime: Runtime;
  readonly #keyOf: KeyOfRow;
  readonly #table = new RowMap<SqlRow[]>();
  #reserved = 0;
  #spilled: RowStore | undefined;
  /** The hash of every `FENCE_ROWS`th spilled row. */
  readonly #fences: number[] = [];

  constructor(runtime: Runtime, keyOf: KeyOfRow) {
    this.#runtime = runtime;
    this.#keyOf = keyOf;
  }

  /** `formatOf`: for the rows with their hash as an extra column. */
  async load(source: AsyncGenerator<Batch, void>, formatOf: () => RowFormat): Promise<void> {
    const runtime = this.#runtime;
    for await (const batch of source) {
      const bytes = batch.reduce((sum, row) => sum + 2 * bytesOf(row), 0);
      if (!runtime.tryReserve(bytes, this.#reserved, MEMORY_FRACTION))
        return await this.#spill(batch, source, formatOf());
      this.#reserved += bytes;
      for (const row of batch) {
        if (runtime.budget.isDue) await runtime.spend(0);
        const key = this.#keyOf(row);
        if (key !== undefined && this.#table.get(key)?.push(row) === undefined) this.#table.set(key, [row]);
      }
      await runtime.spend(batch.length);
    }
  }

  async #spill(last: Batch, rest: AsyncGenerator<Batch, void>, format: RowFormat): Promise<void> {
    const runtime = this.#runtime;
    const keyOf = this.#keyOf;
    const table = this.#table;
    const hashed = (batch: Batch): Batch =>
      batch.flatMap((row) => {
        const key = keyOf(row);
        return key === undefined || key === null ? [] : [[...row, hashOf(key) >>> 1]];
      });
    runtime.release(this.#reserved); // the sort charges the same rows
    this.#reserved = 0;
    async function* all(): AsyncGenerator<Batch, void> {
      for (const [, rows] of table)
        for (let at = 0; at < rows.length; at += batchRows) yield hashed(rows.slice(at, at + batchRows));
      table.clear();
      yield hashed(last);
      for await (const batch of rest) yield hashed(batch);
    }
    const store = (this.#spilled = new RowStore(runtime, () => format));
    for await (const batch of sortBySequence(all(), format, runtime)) {
      const rows = hashed(batch);
      for (const [i, row] of rows.entries())
        if ((store.count + i) % FENCE_ROWS === 0) this.#fences.push(row.at(-1) as number);
      await store.add(rows);
    }
  }

  /** The rows with this key, each cut to `width` columns. */
  find(key: RowKey, width: number): BatchCursor {
    const rows = this.#table.get(key) ?? [];
    if (this.#spilled === undefined && rows.length <= batchRows)
      return fromRows(rows.map((row) => row.slice(0, width)));
    return fromGenerator(this.#batches(key, rows, width));
  }

  async *#batches(key: RowKey, rows: Batch, width: number): AsyncGenerator<Batch, void> {
    for (let at = 0; at < rows.length; at += batchRows)
      yield rows.slice(at, at + batchRows).map((row) => row.slice(0, width));
    const [store, fences] = [this.#spilled, this.#fences];
    if (store === undefined || key === null) return;
    const hash = hashOf(key) >>> 1;
    const low = partitionPoint(1, fences.length, (i) => (fences[i] as number) < hash) - 1;
    for (let at = low * FENCE_ROWS; at < store.count;) {
      const batch = await store.from(at);
      await this.#runtime.spend(batch.length);
      at += batch.length;
      yield batch
        .filter((row) => row.at(-1) === hash && isSameKey(this.#keyOf(row), key))
        .map((row) => row.slice(0, width));
      if ((batch.at(-1)?.at(-1) as number) > hash) return;
    }
  }

  close(): Promise<void> | undefined {
    this.#runtime.release(this.#reserved);
    this.#reserved = 0;
    this.#table.clear();
    return this.#spilled?.close();
  }
}

interface RescanState {
  /** Executions of the correlated plan. One that stops early, as under EXISTS, counts by the rows that it has read. */
  completed: number;
  rows: KeyedRows | "failed" | undefined;
  /** hashed-rescan/known-keys. Undefined: `rows` serves all keys. */
  keys: ReadonlySet<RowKey> | undefined;
}

export function hashedRescan(spec: RescanSpec): Operator {
  const { frame, correlated, uncorrelated, probes, types, unmatched, scannedRows, info } = spec;
  const { variables } = correlated;
  const width = variables.length;
  const encode = keyEncoder(types);
  const keyOf = (values: SqlRow, runtime: Runtime): RowKey | undefined => {
    if (values.includes(null)) return undefined;
    runtime.chargeKey(values);
    return encode(values);
  };

  const probeValues = (runtime: Runtime): SqlRow => probes.map((probe) => probe([], runtime));

  /** The keys of the current outer row and of the following ones. Undefined if further rows may follow those. */
  const knownKeys = async (runtime: Runtime): Promise<ReadonlyMap<RowKey, SqlRow> | undefined> => {
    const { position, fill } = outerRowsOf(frame, runtime);
    if (position === undefined || fill === undefined || !isLastBatch(position.rows)) return undefined;
    const keys = new Map<RowKey, SqlRow>();
    let bytes = 0;
    try {
      for (const row of position.rows.slice(position.at)) {
        if (runtime.budget.isDue) await runtime.spend(0);
        fill(row, runtime);
        const values = probeValues(runtime);
        if ((bytes += bytesOf(values)) > KNOWN_KEYS_BYTES_MAX) return undefined;
        const key = keyOf(values, runtime);
        if (key !== undefined) keys.set(key, values);
      }
      return keys;
    } catch (error) {
      if (!isDeferrable(error, runtime)) throw error;
      return undefined;
    } finally {
      fill(position.rows[position.at] as SqlRow, runtime); // the current row
    }
  };

  /** hashed-rescan/known-keys. Sets `state.keys`. */
  const sourceOf = async (state: RescanState, runtime: Runtime): Promise<AsyncGenerator<Batch, void>> => {
    const { typed } = uncorrelated;
    const isLarge = typed !== undefined && typed.scannedRows >= runtime.loops.scannedRowsMin;
    const known = isLarge && state.rows === undefined ? await knownKeys(runtime) : undefined;
    const rows = [...(known?.values() ?? [])];
    const filters = (known === undefined ? [] : types).flatMap((type, i) => {
      const values = rows.map((row) => row[i] ?? null);
      return filterOfValues(values, { position: width + i, type }, runtime.environment.types) ?? [];
    });
    state.keys = filters.length === 0 ? undefined : new Set(known?.keys());
    if (filters.length === 0) return batchesOf(uncorrelated, runtime);
    const all = [...uncorrelated.variables.keys()];
    return decoded(typedBatchesOf(uncorrelated, all, filters, runtime), uncorrelated.variables, all, runtime);
  };

  const build = async (state: RescanState, runtime: Runtime): Promise<void> => {
    if (typeof state.rows === "object") await runtime.close(state.rows);
    const rows = runtime.register(
      new KeyedRows(runtime, (row) => keyOf(row.slice(width, width + types.length), runtime)),
    );
    try {
      await rows.load(await sourceOf(state, runtime), () => rowFormat(uncorrelated, runtime, [sequenceType(runtime)]));
      state.rows = rows;
    } catch (error) {
      if (!isDeferrable(error, runtime)) throw error;
      state.rows = "failed"; // hashed-rescan/same-result
      await runtime.close(rows);
    }
  };

  const find = ({ rows, keys }: RescanState, runtime: Runtime): BatchCursor | undefined => {
    if (typeof rows !== "object") return undefined;
    try {
      const key = keyOf(probeValues(runtime), runtime);
      if (key !== undefined && keys?.has(key) === false) return undefined; // hashed-rescan/known-keys
      return key === undefined ? fromRows([]) : rows.find(key, width);
    } catch (error) {
      if (!isDeferrable(error, runtime)) throw error;
      return undefined; // the correlated plan may not evaluate the key at all
    }
  };

  /** An aggregate reads all its input, so the outer rows that are known to follow count as completed executions. */
  const isWorthBuilding = ({ completed, rows, keys }: RescanState, runtime: Runtime): boolean => {
    if ((rows !== undefined && keys === undefined) || !runtime.hasEnd) return false;
    const { position } = outerRowsOf(frame, runtime);
    const following = unmatched === undefined || position === undefined ? 0 : position.rows.length - position.at - 1;
    return completed + following >= BUILD_RUNS;
  };

  async function* run(state: RescanState, runtime: Runtime): AsyncGenerator<Batch, void> {
    if (isWorthBuilding(state, runtime)) await build(state, runtime);
    const found = find(state, runtime);
    if (found === undefined) {
      const { spent } = runtime;
      let isComplete = false;
      try {
        yield* batchesOf(correlated, runtime);
        isComplete = true;
      } finally {
        state.completed += isComplete ? 1 : Math.min(1, (runtime.spent - spent) / scannedRows);
      }
      return;
    }
    yield* batchesOf({ variables, info: { ...info }, open: () => orUnmatched(found, runtime) }, runtime);
  }

  /** An aggregate has at most one row for a key. */
  const orUnmatched = (found: BatchCursor, runtime: Runtime): BatchCursor => {
    if (unmatched === undefined) return found;
    let cursor = found;
    let isFirst = true;
    const next = (): MaybePromise<Batch | undefined> =>
      andThen(cursor.next(), (batch) => {
        const isMissing = isFirst && batch === undefined;
        isFirst = false;
        return isMissing ? (cursor = open(unmatched, runtime)).next() : batch;
      });
    return { next, close: () => cursor.close() };
  };

  return {
    variables,
    info,
    point: correlated.point,
    open: (runtime) => {
      const state = runtime.stateOf<RescanState>(spec, () => ({ completed: 0, rows: undefined, keys: undefined }));
      const found = find(state, runtime);
      return found === undefined ? fromGenerator(run(state, runtime)) : orUnmatched(found, runtime);
    },
  };
}
