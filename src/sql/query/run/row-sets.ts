/**
 * DISTINCT, UNION, INTERSECT and EXCEPT: operators that compare whole rows.
 *
 * Keys are kept in memory as long as there is room. After that, rows with other keys go to files, equal keys to the same one, and each file is done by
 * itself.
 * Source  Graefe 1993, "Query Evaluation Techniques for Large Databases", sections 4.3 and 5.3 (hybrid hashing)
 */
import { BATCH_BYTES } from "../../budget/budget.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Variable } from "../bound/bound-tree.ts";
import type { Compute } from "./compute.ts";
import { type Batch, batchesOf, fromGenerator, type Operator, type ShownOperator } from "./operator.ts";
import { canDivide, Partitions, RowFormat } from "./row-file.ts";
import { keyMaker, type RowKey, RowMap } from "./row-map.ts";
import { bytesOf, type Runtime } from "./runtime.ts";
import { byNumbers, numberType } from "./sort.ts";

type Source = AsyncIterable<Batch>;

/** The memory of one table of keys, and the files that begin when it is full. */
class Overflow {
  files: Partitions | undefined;
  readonly #runtime: Runtime;
  readonly #columns: readonly SqlType[];
  readonly #level: number;
  #held = 0;

  constructor(runtime: Runtime, columns: readonly SqlType[], level: number) {
    this.#runtime = runtime;
    this.#columns = columns;
    this.#level = level;
  }

  /** The table has grown. What the last batch has brought stays, because it is little. */
  async grown(bytes: number): Promise<void> {
    const [runtime, before] = [this.#runtime, this.#held];
    this.#held += bytes;
    if (!canDivide(this.#level)) runtime.hold(bytes);
    else if (!runtime.holdIfRoom(bytes, before)) {
      runtime.holdAnyway(bytes);
      this.files = await this.newFiles();
    }
  }

  async newFiles(): Promise<Partitions> {
    const { types } = this.#runtime.environment;
    return await Partitions.create(this.#runtime, new RowFormat(this.#columns, types), this.#level);
  }

  release(): void {
    this.#runtime.release(this.#held);
    this.#held = 0;
  }
}

interface Keyed {
  readonly columns: readonly SqlType[];
  readonly valuesOf: (row: SqlRow, runtime: Runtime) => readonly SqlValue[];
  readonly keyOf: (values: readonly SqlValue[]) => RowKey;
}

/**
 * The first row of each key. `keepsOrder`: in the order of the source, also if files are needed. For that the rows in files get a number as their last
 * column, and those that are left are sorted by it.
 */
async function* firstRows(
  source: Source,
  keyed: Keyed,
  { level, keepsOrder }: { readonly level: number; readonly keepsOrder: boolean },
  runtime: Runtime,
): AsyncGenerator<Batch, void> {
  const { types } = runtime.environment;
  const columns = keepsOrder ? [...keyed.columns, numberType(runtime)] : keyed.columns;
  const overflow = new Overflow(runtime, columns, level);
  const seen = new RowMap<true>();
  let count = 0;
  try {
    for await (const batch of source) {
      const pause = runtime.spend(batch.length);
      if (pause !== undefined) await pause;
      const rows: SqlRow[] = [];
      let bytes = 0;
      for (const row of batch) {
        if (runtime.budget.isDue) await runtime.spend(0);
        const values = keyed.valuesOf(row, runtime);
        runtime.touch(values);
        const key = keyed.keyOf(values);
        if (seen.has(key)) continue;
        if (overflow.files === undefined) {
          seen.set(key, true);
          bytes += bytesOf(values);
          rows.push(row);
          if (bytes < BATCH_BYTES) continue;
          await overflow.grown(bytes);
          bytes = 0;
          continue;
        }
        const written = overflow.files.add(key, keepsOrder ? [...row, count++] : row);
        if (written !== undefined) await written;
      }
      if (bytes > 0) await overflow.grown(bytes);
      yield rows;
    }
    if (overflow.files === undefined) return;
    seen.clear();
    overflow.release();
    const { files } = overflow.files;
    const rest = (async function* () {
      const below = { level: level + 1, keepsOrder: false };
      for (const file of files) yield* firstRows(file.rows(), { ...keyed, columns }, below, runtime);
    })();
    if (!keepsOrder) return yield* rest;
    yield* byNumbers(rest, new RowFormat(columns, types), runtime);
  } finally {
    overflow.release();
    await overflow.files?.remove();
  }
}

/** The first row of each key, in the order of the input. */
export function distinct(
  input: Operator,
  on: readonly Compute[],
  types: readonly SqlType[],
  shown: ShownOperator,
): Operator {
  const keyed: Keyed = {
    columns: input.variables.map(({ type }) => type),
    valuesOf: (row, runtime) => on.map((compute) => compute(row, runtime)),
    keyOf: keyMaker(types),
  };
  return {
    variables: input.variables,
    shown,
    open: (runtime) =>
      fromGenerator(firstRows(batchesOf(input, runtime), keyed, { level: 0, keepsOrder: true }, runtime)),
  };
}

export interface SetOperationParts {
  readonly operation: "union" | "intersect" | "except";
  readonly isAll: boolean;
  readonly left: Operator;
  readonly right: Operator;
  /** Where each column of the result stands in the rows of both sides. */
  readonly leftAt: readonly number[];
  readonly rightAt: readonly number[];
  readonly variables: readonly Variable[];
  readonly shown: ShownOperator;
}

/** A row as the other positions say. The same array if they are its own. */
export function pick(positions: readonly number[], width: number): (row: SqlRow) => SqlRow {
  const isSame = positions.length === width && positions.every((position, i) => position === i);
  return isSame ? (row) => row : (row) => positions.map((position) => row[position] ?? null);
}

export function setOperation(parts: SetOperationParts): Operator {
  const { operation, isAll, left, right, variables, shown } = parts;
  const columns = variables.map(({ type }) => type);
  const keyOf = keyMaker(columns);
  const fromLeft = pick(parts.leftAt, left.variables.length);
  const fromRight = pick(parts.rightAt, right.variables.length);

  async function* rowsOf(side: Operator, map: typeof fromLeft, runtime: Runtime): AsyncGenerator<Batch, void> {
    for await (const batch of batchesOf(side, runtime)) {
      const pause = runtime.spend(batch.length);
      if (pause !== undefined) await pause;
      yield batch.map(map);
    }
  }

  /** Counts the rows of the right side, then goes through the left one. With ALL a right row is used up by one left row. */
  async function* compare(lefts: Source, rights: Source, level: number, runtime: Runtime): AsyncGenerator<Batch, void> {
    const counts = new RowMap<number>();
    const overflow = new Overflow(runtime, columns, level);
    let leftFiles: Partitions | undefined;
    try {
      for await (const batch of rights) {
        const later: SqlRow[] = [];
        let bytes = 0;
        for (const row of batch) {
          if (runtime.budget.isDue) await runtime.spend(0);
          runtime.touch(row);
          const key = keyOf(row);
          const count = counts.get(key);
          if (count === undefined && overflow.files !== undefined) later.push(row);
          else {
            counts.set(key, (count ?? 0) + 1);
            if (count === undefined) bytes += bytesOf(row);
          }
        }
        await overflow.files?.addAll(later, keyOf);
        if (bytes > 0) await overflow.grown(bytes);
      }
      if (overflow.files !== undefined) leftFiles = await overflow.newFiles();
      for await (const batch of lefts) {
        const [rows, later]: [SqlRow[], SqlRow[]] = [[], []];
        for (const row of batch) {
          if (runtime.budget.isDue) await runtime.spend(0);
          runtime.touch(row);
          const key = keyOf(row);
          const count = counts.get(key);
          if (count === undefined && leftFiles !== undefined) later.push(row);
          else {
            const isThere = count !== undefined && count > 0;
            if (isThere && isAll) counts.set(key, count - 1);
            if (isThere === (operation === "intersect")) rows.push(row);
          }
        }
        await leftFiles?.addAll(later, keyOf);
        yield rows;
      }
      counts.clear();
      overflow.release();
      for (const [i, file] of leftFiles?.files.entries() ?? []) {
        const other = overflow.files?.files[i] as typeof file; // both have as many
        yield* compare(file.rows(), other.rows(), level + 1, runtime);
      }
    } finally {
      overflow.release();
      await overflow.files?.remove();
      await leftFiles?.remove();
    }
  }

  async function* all(runtime: Runtime): AsyncGenerator<Batch, void> {
    const [lefts, rights] = [rowsOf(left, fromLeft, runtime), rowsOf(right, fromRight, runtime)];
    if (operation !== "union") return yield* compare(lefts, rights, 0, runtime);
    yield* lefts;
    yield* rights;
  }
  const keyed: Keyed = { columns, valuesOf: (row) => row, keyOf };
  return {
    variables,
    shown,
    open: (runtime) =>
      fromGenerator(isAll ? all(runtime) : firstRows(all(runtime), keyed, { level: 0, keepsOrder: false }, runtime)),
  };
}
