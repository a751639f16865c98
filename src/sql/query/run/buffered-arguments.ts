/**
 * Buffers the arguments of one aggregate with ORDER BY or DISTINCT, for all groups of a table, until the groups are
 * complete. If they do not fit in memory, they spill to a file with their group numbers, which is sorted once.
 */
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { AggregateCall } from "../bound/bound-tree.ts";
import { type Batch, spendAtOnce } from "./operator.ts";
import { RowFile, RowFormat } from "./row-file.ts";
import { isSameKey, keyEncoder, type RowKey, RowMap } from "./row-map.ts";
import { bytesOf, type Runtime } from "./runtime.ts";
import {
  ascending,
  type CompiledSortKey,
  columnKeys,
  compareKeys,
  type Sortable,
  sequenceType,
  sortAtOnce,
  sortedRows,
  sortItems,
} from "./sort.ts";

interface GroupBuffer {
  readonly rows: Sortable<readonly SqlValue[]>[];
  /** Deduplicates the rows in memory. */
  readonly seen: RowMap<true> | undefined;
}

export class BufferedArguments {
  readonly #call: AggregateCall;
  readonly #order: readonly CompiledSortKey[];
  /**
   * The ORDER BY keys, followed by the arguments for DISTINCT. Duplicates are then adjacent, and `array_agg(DISTINCT
   * x)` is sorted as in PostgreSQL.
   */
  readonly #keys: readonly Omit<CompiledSortKey, "compute">[];
  readonly #keyOf: ((values: readonly SqlValue[]) => RowKey) | undefined;
  readonly #runtime: Runtime;
  readonly #groups = new RowMap<GroupBuffer>();
  #bytes = 0;
  /** Row layout: group number, sort key values, arguments. */
  #file: RowFile | undefined;
  #sorted: AsyncGenerator<Batch, void> | undefined;
  #batch: Batch = [];
  #at = 0;

  constructor(call: AggregateCall, order: readonly CompiledSortKey[], runtime: Runtime) {
    const types = call.args.map(({ dataType }) => dataType);
    this.#call = call;
    this.#order = order;
    this.#keys = call.isDistinct ? [...order, ...types.map(ascending)] : order;
    this.#keyOf = call.isDistinct ? keyEncoder(types) : undefined;
    this.#runtime = runtime;
  }

  /** Returns how many bytes it has grown by. */
  add(group: number, args: readonly SqlValue[], row: SqlRow): number {
    if (this.#keyOf !== undefined) this.#runtime.chargeKey(args);
    const key = this.#keyOf?.(args);
    let buffer = this.#groups.get(group);
    if (buffer === undefined)
      this.#groups.set(group, (buffer = { rows: [], seen: key === undefined ? undefined : new RowMap() }));
    if (key !== undefined) {
      if (buffer.seen?.has(key) === true) return 0;
      buffer.seen?.set(key, true);
    }
    const values = this.#order.map(({ compute }) => compute(row, this.#runtime));
    const bytes = 32 + bytesOf(args) + bytesOf(values);
    buffer.rows.push({
      item: args,
      values: key === undefined ? values : values.length === 0 ? args : [...values, ...args],
    });
    this.#bytes += bytes;
    return bytes;
  }

  /** Spills the buffered arguments. Returns the number of bytes freed. */
  async write(): Promise<number> {
    if (this.#groups.size === 0) return 0;
    this.#file ??= new RowFile(this.#format(), this.#runtime);
    for (const [group, { rows }] of this.#groups) {
      for (const { item, values } of rows) {
        const written = this.#file.add([group, ...values, ...item]);
        if (written !== undefined) await written;
      }
    }
    this.#groups.clear();
    const bytes = this.#bytes;
    this.#bytes = 0;
    return bytes;
  }

  #format(): RowFormat {
    const types = [...this.#keys.map(({ type }) => type), ...this.#call.args.map(({ dataType }) => dataType)];
    return new RowFormat([sequenceType(this.#runtime), ...types], this.#runtime.environment.types);
  }

  /** Adds the arguments of a group to `start`, in order. Call it after the last `add`, with ascending group numbers. */
  async stateOf(group: number, start: unknown): Promise<unknown> {
    const runtime = this.#runtime;
    const { aggregate } = this.#call;
    let state = start;
    if (this.#file === undefined) {
      const rows = await sortItems(this.#groups.get(group)?.rows ?? [], compareKeys(this.#keys), runtime);
      for (const { item } of rows) {
        state = aggregate.add(state, runtime.environment, ...item);
        const pause = runtime.spend(1);
        if (pause !== undefined) await pause;
      }
      return state;
    }
    if (this.#sorted === undefined) {
      await this.write();
      const keys = columnKeys([ascending(sequenceType(runtime)), ...this.#keys], 0);
      this.#sorted = sortedRows(this.#file.rows(), () => this.#format(), keys, runtime);
    }
    let before: RowKey | undefined;
    for (;;) {
      const row = this.#batch[this.#at];
      if (row === undefined) {
        await runtime.spend(this.#batch.length);
        const next = await this.#sorted.next();
        if (next.done === true) return state;
        [this.#batch, this.#at] = [next.value, 0];
        continue;
      }
      if (row[0] !== group) return state;
      this.#at++;
      if (runtime.budget.isDue) await runtime.spend(0);
      const args = row.slice(1 + this.#keys.length);
      const key = this.#keyOf?.(args);
      if (key === undefined || !isSameKey(key, before)) state = aggregate.add(state, runtime.environment, ...args);
      before = key;
    }
  }

  /** Like `stateOf`, for a point program, which never spills. */
  stateAtOnce(group: number, start: unknown): unknown {
    const { environment } = this.#runtime;
    let state = start;
    for (const { item } of sortAtOnce(this.#groups.get(group)?.rows ?? [], compareKeys(this.#keys))) {
      state = this.#call.aggregate.add(state, environment, ...item);
      spendAtOnce(this.#runtime, 1);
    }
    return state;
  }

  /** Idempotent. */
  async close(): Promise<void> {
    const file = this.#file;
    this.#file = undefined;
    this.#groups.clear();
    await this.#sorted?.return();
    await file?.remove();
  }
}
