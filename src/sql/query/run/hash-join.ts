/**
 * Equi-joins: builds a hash table on the right input and probes it with the left. If the table does not fit in memory,
 * both inputs are partitioned into files by key, and the files are joined in pairs. Rows with the same hash cannot be
 * partitioned, so their file is read again for each matching left row. If the order of the left input is required,
 * its rows are numbered before they are spilled, and the result is sorted by that number.
 * Source  DeWitt et al. 1984, "Implementation Techniques for Main Memory Database Systems", section 3.4 (the GRACE
 *         join)
 */
import { isVariableSize } from "../../functions/metered-calls.ts";
import { stopProgram } from "../../storage/point-reads.ts";
import { hashOf } from "../../values/comparison.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Compute } from "./compute.ts";
import { allPairs, type JoinSpec, nulls, Output, type PointMatches, pointJoin } from "./join.ts";
import { type Batch, batchesOf, batchRows, countFiltered, fromGenerator, type Operator } from "./operator.ts";
import { Partitions, type RowFile, rowFormat } from "./row-file.ts";
import { isSameKey, keyEncoder, type RowKey, RowMap } from "./row-map.ts";
import { bytesOf, type Runtime } from "./runtime.ts";
import { sequenceType, sortBySequence } from "./sort.ts";

export interface HashKeys {
  readonly left: readonly Compute[];
  readonly right: readonly Compute[];
  readonly types: readonly SqlType[];
  /** The parent relies on the order of the left input. Never set for RIGHT and FULL joins. */
  readonly isOrderNeeded: boolean;
}

type Source = AsyncIterable<Batch>;

const noRow = -1;

const hashOfKey = (key: RowKey | undefined): number | undefined =>
  key === undefined || key === null ? undefined : hashOf(key);

/** The rows of one key form a chain of positions: `table` has the first, and `next` the successor of each. */
interface HashTable {
  readonly table: RowMap<number>;
  readonly next: Int32Array;
}

export function hashJoin(spec: JoinSpec, keys: HashKeys): Operator {
  const { left, right, variables, info } = spec;
  const joiner = new HashJoin(spec, keys);
  return {
    variables,
    info,
    point: pointJoin(spec, (runtime) => joiner.matchesAtOnce(runtime)),
    open: (runtime) => fromGenerator(joiner.join(batchesOf(left, runtime), batchesOf(right, runtime), 0, runtime)),
  };
}

/** Holds no execution state, because sessions share plans. */
class HashJoin {
  readonly #spec: JoinSpec;
  readonly #keys: HashKeys;
  readonly #keyOfValues: ReturnType<typeof keyEncoder>;
  readonly #hasLongKeys: boolean;
  readonly #keepsRight: boolean;
  readonly #emptyLeft: SqlRow;
  readonly #emptyRight: SqlRow;

  constructor(spec: JoinSpec, keys: HashKeys) {
    this.#spec = spec;
    this.#keys = keys;
    this.#keyOfValues = keyEncoder(keys.types);
    this.#hasLongKeys = keys.types.some(isVariableSize);
    this.#keepsRight = spec.kind === "right" || spec.kind === "full";
    this.#emptyLeft = nulls(spec.left.variables.length);
    this.#emptyRight = nulls(spec.right.variables.length);
  }

  matchesAtOnce(runtime: Runtime): ReturnType<PointMatches> {
    const { point = stopProgram } = this.#spec.right;
    const table = new Map<RowKey | undefined, SqlRow[]>();
    point(runtime, (row) => {
      const key = this.#keyOf(this.#keys.right, row, runtime);
      if (key !== undefined && table.get(key)?.push(row) === undefined) table.set(key, [row]);
      return true;
    });
    return (row, take) => void table.get(this.#keyOf(this.#keys.left, row, runtime))?.every((other) => take(other));
  }

  /** `level`: how often these inputs have been partitioned. After the last level all their hashes are equal. */
  async *join(lefts: Source, rights: Source, level: number, runtime: Runtime): AsyncGenerator<Batch, void> {
    const { right } = this.#spec;
    const rightKey = (row: SqlRow): RowKey | undefined => this.#keyOf(this.#keys.right, row, runtime);
    let rows: SqlRow[] = [];
    let files: Partitions | undefined;
    /** Up to two distinct keys of the spilled rows, enough to detect whether there are several. */
    const sampleKeys = new Set<RowKey | undefined>();
    /** The same for their hashes. */
    const sampleHashes = new Set<number | undefined>();
    let reserved = 0;
    try {
      for await (const batch of rights) {
        const pause = runtime.spend(batch.length);
        if (pause !== undefined) await pause;
        for (const row of batch) rows.push(row);
        if (files === undefined) {
          const bytes = batch.reduce((sum, row) => sum + bytesOf(row), 0);
          if (runtime.tryReserve(bytes, reserved)) {
            reserved += bytes;
            continue;
          }
          files = new Partitions(runtime, rowFormat(right, runtime), level);
        }
        await files.addAll(rows, (row) => {
          const key = rightKey(row);
          if (sampleKeys.size < 2) sampleKeys.add(key);
          if (sampleHashes.size < 2) sampleHashes.add(hashOfKey(key));
          // Nulls must not share their file with the same key at each level.
          return key ?? level;
        });
        rows = [];
        runtime.release(reserved);
        reserved = 0;
      }
      const output = new Output(runtime, this.#keys.isOrderNeeded && level > 0);
      if (files === undefined) return yield* output.flushedOnError(this.#probe(lefts, rows, output, runtime));
      if (sampleHashes.size > 1) return yield* this.#joinPartitions(lefts, files, level, runtime);
      const [key] = sampleKeys;
      const file = files.files.find(({ count }) => count > 0) as RowFile; // there are rows
      const hasCollision = sampleKeys.size > 1;
      const mayMatch = (row: SqlRow): boolean => {
        if (key === undefined) return false;
        const own = this.#keyOf(this.#keys.left, row, runtime);
        return hasCollision ? sampleHashes.has(hashOfKey(own)) : isSameKey(own, key);
      };
      const spec = hasCollision ? this.#withKeysCompared() : this.#spec;
      yield* allPairs(spec, lefts, { count: file.count, batches: () => file.rows(), mayMatch }, output, runtime);
    } finally {
      runtime.release(reserved);
      await files?.remove();
    }
  }

  /** The join with the equality of its keys as a part of the condition. Neither key may be null. */
  #withKeysCompared(): JoinSpec {
    const { left, condition } = this.#spec;
    return {
      ...this.#spec,
      condition: (joined, runtime) => {
        const key = this.#keyOf(this.#keys.left, joined, runtime);
        const other = this.#keyOf(this.#keys.right, joined.slice(left.variables.length), runtime);
        return isSameKey(key, other) && (condition === undefined || condition(joined, runtime));
      },
    };
  }

  async *#joinPartitions(
    lefts: Source,
    rights: Partitions,
    level: number,
    runtime: Runtime,
  ): AsyncGenerator<Batch, void> {
    const { left } = this.#spec;
    const extraTypes = this.#keys.isOrderNeeded ? [sequenceType(runtime)] : [];
    const addsNumbers = this.#keys.isOrderNeeded && level === 0;
    const others = new Partitions(runtime, rowFormat(left, runtime, extraTypes), level);
    try {
      let count = 0;
      for await (const batch of lefts) {
        await runtime.spend(batch.length);
        const rows = addsNumbers ? batch.map((row) => [...row, count++]) : batch;
        await others.addAll(rows, (row) => this.#keyOf(this.#keys.left, row, runtime));
      }
      const joined = (async function* (self: HashJoin) {
        for (const [i, file] of rights.files.entries()) {
          const other = others.files[i] as RowFile; // both sides have the same number of files
          if (other.count > 0 || self.#keepsRight) yield* self.join(other.rows(), file.rows(), level + 1, runtime);
        }
      })(this);
      yield* addsNumbers ? sortBySequence(joined, rowFormat(this.#spec, runtime, extraTypes), runtime) : joined;
    } finally {
      await others.remove();
    }
  }

  async *#probe(lefts: Source, rows: readonly SqlRow[], output: Output, runtime: Runtime): AsyncGenerator<Batch, void> {
    const { kind, condition } = this.#spec;
    const { table, next } = await this.#buildTable(rows, runtime);
    if (table.size === 0 && (kind === "inner" || kind === "semi")) return;
    const matched = this.#keepsRight ? new Uint8Array(rows.length) : undefined;
    for await (const batch of lefts) {
      const pause = output.pause(batch.length);
      if (pause !== undefined) await pause;
      for (const leftRow of batch) {
        if (runtime.budget.isDue) await runtime.spend(0);
        const row = output.begin(leftRow);
        const key = this.#keyOf(this.#keys.left, row, runtime);
        const first = key === undefined ? undefined : table.get(key);
        let hasMatch = false;
        if (first !== undefined) {
          for (let at = first; at !== noRow; at = next[at] as number) {
            if ((kind === "semi" || kind === "anti") && condition === undefined) {
              hasMatch = true;
              break;
            }
            const joined = [...row, ...(rows[at] as SqlRow)];
            if (condition !== undefined) {
              const due = runtime.spend(1);
              if (due !== undefined) await due;
              const value = condition(joined, runtime);
              if ((value instanceof Promise ? await value : value) !== true) {
                countFiltered(this.#spec.info, 1, runtime);
                continue;
              }
            }
            hasMatch = true;
            if (kind === "semi" || kind === "anti") break;
            if (matched !== undefined) matched[at] = 1;
            output.push(joined);
            if (!output.isFull) continue;
            yield output.flush();
            const rest = output.pause(batchRows);
            if (rest !== undefined) await rest;
          }
        }
        if (kind === "semi" ? hasMatch : kind === "anti" && !hasMatch) output.push(row);
        if (!hasMatch && (kind === "left" || kind === "full")) output.push([...row, ...this.#emptyRight]);
        if (output.isFull) yield output.flush();
      }
    }
    if (matched !== undefined) {
      for (const [at, row] of rows.entries()) {
        const pause = runtime.spend(1);
        if (pause !== undefined) await pause;
        if (matched[at] === 0) output.push([...this.#emptyLeft, ...row]);
        if (output.isFull) yield output.flush();
      }
    }
    yield output.flush();
  }

  async #buildTable(rows: readonly SqlRow[], runtime: Runtime): Promise<HashTable> {
    const table = new RowMap<number>();
    const next = new Int32Array(rows.length);
    for (let i = rows.length - 1; i >= 0; i--) {
      const key = this.#keyOf(this.#keys.right, rows[i] as SqlRow, runtime);
      if (key !== undefined) {
        next[i] = table.get(key) ?? noRow;
        table.set(key, i);
      }
      if (i % 1000 === 999 || runtime.budget.isDue) {
        const pause = runtime.spend(1000);
        if (pause !== undefined) await pause;
      }
    }
    return { table, next };
  }

  /** Undefined if the key contains a null, which equals nothing. */
  #keyOf(computes: readonly Compute[], row: SqlRow, runtime: Runtime): RowKey | undefined {
    const values = new Array<SqlValue>(computes.length);
    for (let i = 0; i < computes.length; i++) {
      const value = (computes[i] as Compute)(row, runtime);
      if (value === null) return undefined;
      values[i] = value;
    }
    if (this.#hasLongKeys) runtime.chargeKey(values);
    return this.#keyOfValues(values);
  }
}
