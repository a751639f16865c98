/**
 * Joins by equality: the rows of the right side are kept in a table by their keys. If they do not fit into memory, both sides are divided into files by
 * their keys, and the files are joined pair by pair. The rows of one key cannot be divided: their file is read again for each left row with that key.
 * If the order of the left side is needed, its rows get numbers before they go to files, and the result is sorted by them.
 * Source  DeWitt et al. 1984, "Implementation Techniques for Main Memory Database Systems", section 3.4 (the GRACE join)
 */
import { isVariableSize } from "../../functions/metered-calls.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Compute } from "./compute.ts";
import { allPairs, type JoinParts, nulls, Output } from "./join.ts";
import { type Batch, batchesOf, batchRows, fromGenerator, type Operator } from "./operator.ts";
import { canDivide, Partitions, type RowFile, rowFormat } from "./row-file.ts";
import { isSameKey, keyMaker, type RowKey, RowMap } from "./row-map.ts";
import { bytesOf, type Runtime } from "./runtime.ts";
import { byNumbers, numberType } from "./sort.ts";

export interface HashKeys {
  readonly left: readonly Compute[];
  readonly right: readonly Compute[];
  readonly types: readonly SqlType[];
  /** Somebody relies on the order of the left side, which files would lose. Never with RIGHT and FULL. */
  readonly isOrderNeeded: boolean;
}

type Source = AsyncIterable<Batch>;

const noRow = -1;

export function hashJoin(parts: JoinParts, keys: HashKeys): Operator {
  const { kind, left, right, variables, condition, shown } = parts;
  const keyOfValues = keyMaker(keys.types);
  const hasLongKeys = keys.types.some(isVariableSize);
  /** undefined: a null in it, which equals nothing. */
  const keyOf = (computes: readonly Compute[], row: SqlRow, runtime: Runtime): RowKey | undefined => {
    const values = new Array<SqlValue>(computes.length);
    for (let i = 0; i < computes.length; i++) {
      const value = (computes[i] as Compute)(row, runtime);
      if (value === null) return undefined;
      values[i] = value;
    }
    if (hasLongKeys) runtime.touch(values);
    return keyOfValues(values);
  };
  const emptyRight = nulls(right.variables.length);
  const emptyLeft = nulls(left.variables.length);

  const keepsRight = kind === "right" || kind === "full";
  const isNumbered = (level: number): boolean => keys.isOrderNeeded && level > 0;

  async function* join(lefts: Source, rights: Source, level: number, runtime: Runtime): AsyncGenerator<Batch, void> {
    const rightKey = (row: SqlRow): RowKey | undefined => keyOf(keys.right, row, runtime);
    let rows: SqlRow[] = [];
    let files: Partitions | undefined;
    /** Of the rows in files. Two are enough to know. */
    const someKeys = new Set<RowKey | undefined>();
    let held = 0;
    try {
      for await (const batch of rights) {
        const pause = runtime.spend(batch.length);
        if (pause !== undefined) await pause;
        for (const row of batch) rows.push(row);
        if (files === undefined) {
          const bytes = batch.reduce((sum, row) => sum + bytesOf(row), 0);
          if (!canDivide(level)) runtime.hold(bytes);
          if (!canDivide(level) || runtime.holdIfRoom(bytes, held)) {
            held += bytes;
            continue;
          }
          files = await Partitions.create(runtime, rowFormat(right, runtime), level);
        }
        await files.addAll(rows, (row) => {
          const key = rightKey(row);
          if (someKeys.size < 2) someKeys.add(key);
          // Nulls must not share their file with the same key at each level.
          return key ?? level;
        });
        rows = [];
        runtime.release(held);
        held = 0;
      }
      const output = new Output(runtime, isNumbered(level));
      if (files === undefined) return yield* output.keptOnError(probe(lefts, rows, output, runtime));
      if (someKeys.size > 1) return yield* divided(lefts, files, level, runtime);
      const [key] = someKeys;
      const file = files.files.find(({ count }) => count > 0) as RowFile; // there are rows
      const mayFit = (row: SqlRow): boolean => key !== undefined && isSameKey(keyOf(keys.left, row, runtime), key);
      yield* allPairs(parts, lefts, { count: file.count, batches: () => file.rows(), mayFit }, output, runtime);
    } finally {
      runtime.release(held);
      await files?.remove();
    }
  }

  async function* divided(
    lefts: Source,
    rights: Partitions,
    level: number,
    runtime: Runtime,
  ): AsyncGenerator<Batch, void> {
    const more = keys.isOrderNeeded ? [numberType(runtime)] : [];
    const addsNumbers = keys.isOrderNeeded && level === 0;
    const others = await Partitions.create(runtime, rowFormat(left, runtime, more), level);
    try {
      let count = 0;
      for await (const batch of lefts) {
        await runtime.spend(batch.length);
        const rows = addsNumbers ? batch.map((row) => [...row, count++]) : batch;
        await others.addAll(rows, (row) => keyOf(keys.left, row, runtime));
      }
      const joined = (async function* () {
        for (const [i, file] of rights.files.entries()) {
          const other = others.files[i] as RowFile; // both have as many
          if (other.count > 0 || keepsRight) yield* join(other.rows(), file.rows(), level + 1, runtime);
        }
      })();
      yield* addsNumbers ? byNumbers(joined, rowFormat(parts, runtime, more), runtime) : joined;
    } finally {
      await others.remove();
    }
  }

  async function* probe(
    lefts: Source,
    rows: readonly SqlRow[],
    output: Output,
    runtime: Runtime,
  ): AsyncGenerator<Batch, void> {
    // The rows of one key are a chain of positions: `table` has the first one, and `next` the one behind each.
    const table = new RowMap<number>();
    const next = new Int32Array(rows.length);
    for (let i = rows.length - 1; i >= 0; i--) {
      const key = keyOf(keys.right, rows[i] as SqlRow, runtime);
      if (key !== undefined) {
        next[i] = table.get(key) ?? noRow;
        table.set(key, i);
      }
      if (i % 1000 === 999 || runtime.budget.isDue) {
        const pause = runtime.spend(1000);
        if (pause !== undefined) await pause;
      }
    }
    if (table.size === 0 && (kind === "inner" || kind === "semi")) return;
    const matched = keepsRight ? new Uint8Array(rows.length) : undefined;
    for await (const batch of lefts) {
      const pause = output.pause(batch.length);
      if (pause !== undefined) await pause;
      for (const given of batch) {
        if (runtime.budget.isDue) await runtime.spend(0);
        const row = output.begin(given);
        const key = keyOf(keys.left, row, runtime);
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
              if ((value instanceof Promise ? await value : value) !== true) continue;
            }
            hasMatch = true;
            if (kind === "semi" || kind === "anti") break;
            if (matched !== undefined) matched[at] = 1;
            output.push(joined);
            if (!output.isFull) continue;
            yield output.take();
            const rest = output.pause(batchRows);
            if (rest !== undefined) await rest;
          }
        }
        if (kind === "semi" ? hasMatch : kind === "anti" && !hasMatch) output.push(row);
        if (!hasMatch && (kind === "left" || kind === "full")) output.push([...row, ...emptyRight]);
        if (output.isFull) yield output.take();
      }
    }
    if (matched !== undefined) {
      for (const [at, row] of rows.entries()) {
        const pause = runtime.spend(1);
        if (pause !== undefined) await pause;
        if (matched[at] === 0) output.push([...emptyLeft, ...row]);
        if (output.isFull) yield output.take();
      }
    }
    yield output.take();
  }
  return {
    variables,
    shown,
    open: (runtime) => fromGenerator(join(batchesOf(left, runtime), batchesOf(right, runtime), 0, runtime)),
  };
}
