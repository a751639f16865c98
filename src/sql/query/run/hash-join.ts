/**
 * Joins by equality: the rows of the right side are kept in a table by their keys. If they do not fit into memory, both sides are divided into files by
 * their keys, and the files are joined pair by pair.
 * Source  DeWitt et al. 1984, "Implementation Techniques for Main Memory Database Systems", section 3.4 (the GRACE join)
 */
import type { SqlRow } from "../../session/sql-session.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Compute } from "./compute.ts";
import { type JoinParts, nulls, Output } from "./join.ts";
import { type Batch, batchesOf, batchRows, fromGenerator, type Operator } from "./operator.ts";
import { canDivide, Partitions, rowFormat } from "./row-file.ts";
import { keyMaker, type RowKey } from "./row-map.ts";
import { bytesOf, type Runtime } from "./runtime.ts";

export interface HashKeys {
  readonly left: readonly Compute[];
  readonly right: readonly Compute[];
  readonly types: readonly SqlType[];
  /** Somebody relies on the order of the left side, which files would lose. */
  readonly isOrderNeeded: boolean;
}

type Source = AsyncIterable<Batch>;

export function hashJoin(parts: JoinParts, keys: HashKeys): Operator {
  const { kind, left, right, variables, condition, shown } = parts;
  const keyOfValues = keyMaker(keys.types);
  /** undefined: a null in it, which equals nothing. */
  const keyOf = (computes: readonly Compute[], row: SqlRow, runtime: Runtime): RowKey | undefined => {
    const values = new Array<SqlValue>(computes.length);
    for (let i = 0; i < computes.length; i++) {
      const value = (computes[i] as Compute)(row, runtime);
      if (value === null) return undefined;
      values[i] = value;
    }
    return keyOfValues(values);
  };
  const emptyRight = nulls(right.variables.length);
  const emptyLeft = nulls(left.variables.length);

  async function* join(lefts: Source, rights: Source, level: number, runtime: Runtime): AsyncGenerator<Batch, void> {
    const { temporaryFiles } = runtime.execution;
    const canSpill = temporaryFiles !== undefined && !keys.isOrderNeeded && canDivide(level);
    let rows: SqlRow[] = [];
    let files: Partitions | undefined;
    let held = 0;
    try {
      for await (const batch of rights) {
        const pause = runtime.spend(batch.length);
        if (pause !== undefined) await pause;
        for (const row of batch) rows.push(row);
        if (files === undefined) {
          const bytes = batch.reduce((sum, row) => sum + bytesOf(row), 0);
          if (!canSpill) runtime.hold(bytes);
          if (!canSpill || runtime.holdIfRoom(bytes, held)) {
            held += bytes;
            continue;
          }
          files = await Partitions.create(temporaryFiles, rowFormat(right, runtime), level);
        }
        await files.addAll(rows, (row) => keyOf(keys.right, row, runtime));
        rows = [];
        runtime.release(held);
        held = 0;
      }
      if (files === undefined) yield* probe(lefts, rows, runtime);
      else if (temporaryFiles !== undefined) {
        const others = await Partitions.create(temporaryFiles, rowFormat(left, runtime), level);
        try {
          for await (const batch of lefts) await others.addAll(batch, (row) => keyOf(keys.left, row, runtime));
          for (const [i, file] of files.files.entries()) {
            const other = others.files[i] as (typeof others.files)[number]; // both have as many
            yield* join(other.rows(), file.rows(), level + 1, runtime);
          }
        } finally {
          await others.remove();
        }
      }
    } finally {
      runtime.release(held);
      await files?.remove();
    }
  }

  async function* probe(lefts: Source, rows: readonly SqlRow[], runtime: Runtime): AsyncGenerator<Batch, void> {
    const table = new Map<RowKey, SqlRow[]>();
    for (const [i, row] of rows.entries()) {
      const key = keyOf(keys.right, row, runtime);
      const bucket = key === undefined ? undefined : table.get(key);
      if (bucket !== undefined) bucket.push(row);
      else if (key !== undefined) table.set(key, [row]);
      if (i % 1000 === 999) {
        const pause = runtime.spend(1000);
        if (pause !== undefined) await pause;
      }
    }
    if (table.size === 0 && (kind === "inner" || kind === "semi")) return;
    const matched = kind === "right" || kind === "full" ? new Set<SqlRow>() : undefined;
    const output = new Output(runtime);
    for await (const batch of lefts) {
      const pause = output.pause(batch.length);
      if (pause !== undefined) await pause;
      for (const row of batch) {
        const key = keyOf(keys.left, row, runtime);
        const bucket = key === undefined ? undefined : table.get(key);
        let hasMatch = false;
        if (bucket !== undefined) {
          for (const other of bucket) {
            if ((kind === "semi" || kind === "anti") && condition === undefined) {
              hasMatch = true;
              break;
            }
            const joined = [...row, ...other];
            if (condition !== undefined) {
              const value = condition(joined, runtime);
              if ((value instanceof Promise ? await value : value) !== true) continue;
            }
            hasMatch = true;
            if (kind === "semi" || kind === "anti") break;
            matched?.add(other);
            output.push(joined);
            if (!output.isFull) continue;
            yield output.take();
            const rest = output.pause(batchRows);
            if (rest !== undefined) await rest;
          }
        }
        if (kind === "semi" ? hasMatch : kind === "anti" && !hasMatch) output.push(row);
        if (!hasMatch && (kind === "left" || kind === "full")) output.push([...row, ...emptyRight]);
      }
      if (output.isFull) yield output.take();
    }
    if (matched !== undefined) {
      for (const row of rows) {
        if (!matched.has(row)) output.push([...emptyLeft, ...row]);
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
