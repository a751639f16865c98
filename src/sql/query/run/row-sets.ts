/**
 * DISTINCT, UNION, INTERSECT and EXCEPT: operators that compare whole rows.
 *
 * Keys are held in memory while they fit. After that, rows with new keys spill to files, partitioned by key, and each
 * file is processed separately.
 * Source  Graefe 1993, "Query Evaluation Techniques for Large Databases", sections 4.3 and 5.3 (hybrid hashing)
 */
import { BATCH_BYTES } from "../../budget/budget.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Variable } from "../bound/bound-tree.ts";
import type { Compute } from "./compute.ts";
import { type Batch, batchesOf, fromGenerator, type Operator, type OperatorInfo, type PointRows } from "./operator.ts";
import { canPartition, Partitions, RowFormat } from "./row-file.ts";
import { keyEncoder, type RowKey, RowMap } from "./row-map.ts";
import { bytesOf, type Runtime } from "./runtime.ts";
import { sequenceType, sortBySequence } from "./sort.ts";

type Source = AsyncIterable<Batch>;

/** Tracks the memory of one key table, and creates spill files when it is full. */
class Overflow {
  files: Partitions | undefined;
  readonly #runtime: Runtime;
  readonly #columns: readonly SqlType[];
  readonly #level: number;
  #reserved = 0;

  constructor(runtime: Runtime, columns: readonly SqlType[], level: number) {
    this.#runtime = runtime;
    this.#columns = columns;
    this.#level = level;
  }

  /** Accounts for growth of the table. The keys of the last batch stay in memory, because they are small. */
  grown(bytes: number): void {
    const [runtime, before] = [this.#runtime, this.#reserved];
    this.#reserved += bytes;
    if (!canPartition(this.#level)) runtime.reserve(bytes);
    else if (!runtime.tryReserve(bytes, before)) {
      runtime.forceReserve(bytes);
      this.files = this.newFiles();
    }
  }

  newFiles(): Partitions {
    const { types } = this.#runtime.environment;
    return new Partitions(this.#runtime, new RowFormat(this.#columns, types), this.#level);
  }

  release(): void {
    this.#runtime.release(this.#reserved);
    this.#reserved = 0;
  }
}

interface Keyed {
  readonly columns: readonly SqlType[];
  readonly valuesOf: (row: SqlRow, runtime: Runtime) => readonly SqlValue[];
  readonly keyOf: (values: readonly SqlValue[]) => RowKey;
}

/**
 * Returns the first row of each key. `keepsOrder` preserves the input order even after spilling: spilled rows get a
 * sequence number as their last column, and the surviving rows are sorted by it.
 */
async function* firstRows(
  source: Source,
  keyed: Keyed,
  { level, keepsOrder }: { readonly level: number; readonly keepsOrder: boolean },
  runtime: Runtime,
): AsyncGenerator<Batch, void> {
  const { types } = runtime.environment;
  const columns = keepsOrder ? [...keyed.columns, sequenceType(runtime)] : keyed.columns;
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
        runtime.chargeKey(values);
        const key = keyed.keyOf(values);
        if (seen.has(key)) continue;
        if (overflow.files === undefined) {
          seen.set(key, true);
          bytes += bytesOf(values);
          rows.push(row);
          if (bytes < BATCH_BYTES) continue;
          overflow.grown(bytes);
          bytes = 0;
          continue;
        }
        const written = overflow.files.add(key, keepsOrder ? [...row, count++] : row);
        if (written !== undefined) await written;
      }
      if (bytes > 0) overflow.grown(bytes);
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
    yield* sortBySequence(rest, new RowFormat(columns, types), runtime);
  } finally {
    overflow.release();
    await overflow.files?.remove();
  }
}

const pointDistinct =
  (source: PointRows, keyed: Keyed): PointRows =>
  (runtime, take) => {
    const seen = new Set<RowKey>();
    source(runtime, (row) => {
      const values = keyed.valuesOf(row, runtime);
      runtime.chargeKey(values);
      const { size } = seen;
      return seen.add(keyed.keyOf(values)).size === size || take(row);
    });
  };

/** The first row of each key, in the order of the input. */
export function distinct(
  input: Operator,
  on: readonly Compute[],
  types: readonly SqlType[],
  info: OperatorInfo,
): Operator {
  const keyed: Keyed = {
    columns: input.variables.map(({ type }) => type),
    valuesOf: (row, runtime) => on.map((compute) => compute(row, runtime)),
    keyOf: keyEncoder(types),
  };
  return {
    variables: input.variables,
    info,
    point: input.point && pointDistinct(input.point, keyed),
    open: (runtime) =>
      fromGenerator(firstRows(batchesOf(input, runtime), keyed, { level: 0, keepsOrder: true }, runtime)),
  };
}

export interface SetOperationSpec {
  readonly operation: "union" | "intersect" | "except";
  readonly isAll: boolean;
  readonly left: Operator;
  readonly right: Operator;
  /** The position of each result column in the left and right rows. */
  readonly leftAt: readonly number[];
  readonly rightAt: readonly number[];
  readonly variables: readonly Variable[];
  readonly info: OperatorInfo;
}

/** Returns a function that selects these positions of a row. It returns the row itself if nothing changes. */
export function pick(positions: readonly number[], width: number): (row: SqlRow) => SqlRow {
  const isSame = positions.length === width && positions.every((position, i) => position === i);
  return isSame ? (row) => row : (row) => positions.map((position) => row[position] ?? null);
}

export function setOperation(spec: SetOperationSpec): Operator {
  const { operation, isAll, left, right, variables, info } = spec;
  const columns = variables.map(({ type }) => type);
  const keyOf = keyEncoder(columns);
  const fromLeft = pick(spec.leftAt, left.variables.length);
  const fromRight = pick(spec.rightAt, right.variables.length);

  async function* rowsOf(side: Operator, map: typeof fromLeft, runtime: Runtime): AsyncGenerator<Batch, void> {
    for await (const batch of batchesOf(side, runtime)) {
      const pause = runtime.spend(batch.length);
      if (pause !== undefined) await pause;
      yield batch.map(map);
    }
  }

  /** Counts the right rows per key, then streams the left side. With ALL, each left row consumes one right row. */
  async function* compare(lefts: Source, rights: Source, level: number, runtime: Runtime): AsyncGenerator<Batch, void> {
    const counts = new RowMap<number>();
    const overflow = new Overflow(runtime, columns, level);
    let leftFiles: Partitions | undefined;
    try {
      for await (const batch of rights) {
        const spilled: SqlRow[] = [];
        let bytes = 0;
        for (const row of batch) {
          if (runtime.budget.isDue) await runtime.spend(0);
          runtime.chargeKey(row);
          const key = keyOf(row);
          const count = counts.get(key);
          if (count === undefined && overflow.files !== undefined) spilled.push(row);
          else {
            counts.set(key, (count ?? 0) + 1);
            if (count === undefined) bytes += bytesOf(row);
          }
        }
        await overflow.files?.addAll(spilled, keyOf);
        if (bytes > 0) overflow.grown(bytes);
      }
      if (overflow.files !== undefined) leftFiles = overflow.newFiles();
      for await (const batch of lefts) {
        const [rows, spilled]: [SqlRow[], SqlRow[]] = [[], []];
        for (const row of batch) {
          if (runtime.budget.isDue) await runtime.spend(0);
          runtime.chargeKey(row);
          const key = keyOf(row);
          const count = counts.get(key);
          if (count === undefined && leftFiles !== undefined) spilled.push(row);
          else {
            const isPresent = count !== undefined && count > 0;
            if (isPresent && isAll) counts.set(key, count - 1);
            if (isPresent === (operation === "intersect")) rows.push(row);
          }
        }
        await leftFiles?.addAll(spilled, keyOf);
        yield rows;
      }
      counts.clear();
      overflow.release();
      for (const [i, file] of leftFiles?.files.entries() ?? []) {
        const other = overflow.files?.files[i] as typeof file; // both sides have the same number of files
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
  const [first, second] = operation === "union" ? [left.point, right.point] : [];
  const union: PointRows | undefined =
    first &&
    second &&
    ((runtime, take) => {
      let wantsMore = true;
      first(runtime, (row) => (wantsMore = take(fromLeft(row))));
      if (wantsMore) second(runtime, (row) => take(fromRight(row)));
    });
  return {
    variables,
    info,
    point: isAll ? union : union && pointDistinct(union, keyed),
    open: (runtime) =>
      fromGenerator(isAll ? all(runtime) : firstRows(all(runtime), keyed, { level: 0, keepsOrder: false }, runtime)),
  };
}
