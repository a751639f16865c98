/**
 * A row program is the plan fragment that a tablet applies to the rows of a large scan before it sends them (ADR 31):
 * filter, projection or partial aggregation. This file runs it in a reader thread. `plan-program.ts` builds it.
 *
 * pushdown/stored-row-format. The output is in the stored row format, so the gateway treats it like any other rows, and
 *     one scan may receive pages of both kinds.
 * pushdown/partial-group-row. A group is output as its first row, with its aggregate states in an extra column. The
 *     aggregation on the gateway merges that column instead of adding the row.
 *
 *     SELECT city, sum(n) FROM t WHERE n > 0 GROUP BY city
 *     in    (1, Oslo, 5) (2, Bern, 0) (3, Oslo, 2)
 *     out   (Oslo, 5, states: 7)
 */
import { equalBytes, fromUtf8 } from "../../../base/bytes.ts";
import type { Kernels } from "../../../ports/kernels.ts";
import type { ProgramRun } from "../../../txn/tablet/row-programs.ts";
import { Budget } from "../../budget/budget.ts";
import type { StoredRow } from "../../storage/statement-reads.ts";
import { encodeRow, RowReader, type StoredColumn } from "../../values/row-codec.ts";
import type { SqlEnvironment } from "../../values/sql-environment.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { byteaType } from "../../values/text-types.ts";
import { builtinTypes } from "../../values/type-registry.ts";
import type { AggregateCall, Expression } from "../bound/bound-tree.ts";
import { compile } from "../run/compile-expression.ts";
import type { Compute } from "../run/compute.ts";
import { RowLayout, Slots } from "../run/row-layout.ts";
import { keyEncoder, type RowKey } from "../run/row-map.ts";
import { Runtime } from "../run/runtime.ts";
import { deserialize } from "./expression-codec.ts";
import { encodeStates } from "./partial-states.ts";
import { openSizeProgram, SIZE_PROGRAM } from "./size-program.ts";

export interface RowProgram {
  /** Changes whenever a node of another version would interpret a program differently. */
  readonly version: number;
  /** The columns to read, by ascending id. `missing` is as in `StoredColumn`, and has the column's type. */
  readonly columns: readonly {
    readonly id: number;
    readonly variableId: number;
    readonly missing: Expression & { readonly type: "constant" };
  }[];
  /** If false, output rows have all their columns. */
  readonly isProjected: boolean;
  readonly condition: Expression | undefined;
  readonly grouping: Grouping | undefined;
}

export interface Grouping {
  readonly keys: readonly Expression[];
  readonly aggregates: readonly Pick<AggregateCall, "aggregate" | "args" | "filter">[];
}

export const PROGRAM_VERSION = 1;
/** pushdown/partial-group-row. No column of a table has this id, so it is null in their rows. */
export const statesColumn: StoredColumn = { id: 0, type: byteaType, missing: null };

/** Throws if this node cannot run the program. */
export function openRowProgram(bytes: Uint8Array, kernels: Kernels): ProgramRun {
  if (equalBytes(bytes, SIZE_PROGRAM)) return openSizeProgram();
  const program = deserialize(fromUtf8(bytes)) as RowProgram; // built by `plan-program.ts` on another member
  if (program.version !== PROGRAM_VERSION) throw new RangeError(`a row program of version ${program.version}`);
  const columns = program.columns.map(({ id, missing }) => ({ id, type: missing.dataType, missing: missing.value }));
  const positions = new Map(program.columns.map(({ variableId }, i) => [variableId, i]));
  const layout = new RowLayout(positions, { slots: new Slots(), frame: undefined, planInner: unavailable });
  const budget = new ProgramBudget();
  const runtime = runtimeWith(kernels, budget);
  const reader = new RowReader(columns, builtinTypes);
  const condition = program.condition && compile(program.condition, layout);
  const output =
    program.grouping === undefined
      ? new Rows(program.isProjected ? columns : undefined)
      : new Groups(program.grouping, columns, layout, runtime);
  return {
    add(key, stored) {
      const row = reader.open(stored).values();
      if (condition === undefined || condition(row, runtime) === true) output.add(key, stored, row);
    },
    get rows() {
      return output.count;
    },
    get bytes() {
      return budget.isExhausted ? Number.POSITIVE_INFINITY : output.bytes; // marks the response as full
    },
    finish: () => output.finish(),
  };
}

class Rows {
  bytes = 0;
  readonly #columns: readonly StoredColumn[] | undefined;
  readonly #rows: StoredRow[] = [];

  /** Without `columns`, rows are not projected. */
  constructor(columns: readonly StoredColumn[] | undefined) {
    this.#columns = columns;
  }

  get count(): number {
    return this.#rows.length;
  }

  add(key: Uint8Array, stored: Uint8Array, row: SqlRow): void {
    const output = this.#columns === undefined ? stored : encodeRow(row, this.#columns, builtinTypes);
    this.#rows.push([key, output]);
    this.bytes += key.length + output.length;
  }

  finish(): readonly StoredRow[] {
    return this.#rows;
  }
}

/** pushdown/partial-group-row */
class Groups {
  bytes = 0;
  readonly #columns: readonly StoredColumn[];
  readonly #runtime: Runtime;
  readonly #keys: readonly Compute[];
  readonly #keyOf: (values: readonly SqlValue[]) => RowKey;
  readonly #calls: readonly (Pick<AggregateCall, "aggregate"> & {
    readonly argument: Compute | undefined;
    readonly filter: Compute | undefined;
  })[];
  readonly #groups = new Map<
    RowKey,
    { readonly key: Uint8Array; readonly first: SqlRow; readonly states: unknown[] }
  >();

  constructor({ keys, aggregates }: Grouping, columns: readonly StoredColumn[], layout: RowLayout, runtime: Runtime) {
    this.#columns = columns;
    this.#runtime = runtime;
    this.#keys = keys.map((key) => compile(key, layout));
    this.#keyOf = keyEncoder(keys.map(({ dataType }) => dataType));
    this.#calls = aggregates.map(({ aggregate, args: [argument], filter }) => ({
      aggregate,
      argument: argument && compile(argument, layout),
      filter: filter && compile(filter, layout),
    }));
  }

  get count(): number {
    return this.#groups.size;
  }

  add(key: Uint8Array, stored: Uint8Array, row: SqlRow): void {
    const runtime = this.#runtime;
    const name = this.#keys.length === 0 ? 0 : this.#keyOf(this.#keys.map((compute) => compute(row, runtime)));
    let group = this.#groups.get(name);
    if (group === undefined) {
      group = { key, first: row, states: this.#calls.map(({ aggregate }) => aggregate.start()) };
      this.#groups.set(name, group);
      this.bytes += key.length + stored.length * (1 + this.#calls.length); // min and max keep a value each
    }
    const { states } = group;
    let i = -1;
    for (const { aggregate, argument, filter } of this.#calls) {
      i++;
      if (filter !== undefined && filter(row, runtime) !== true) continue;
      const value = argument === undefined ? null : argument(row, runtime);
      if (value !== null || !aggregate.isStrict) states[i] = aggregate.add(states[i], runtime.environment, value);
    }
  }

  finish(): readonly StoredRow[] {
    const columns = [statesColumn, ...this.#columns];
    const aggregates = this.#calls.map(({ aggregate }) => aggregate);
    return Array.from(this.#groups.values(), ({ key, first, states }) => [
      key,
      encodeRow([encodeStates(aggregates, states), ...first], columns, builtinTypes),
    ]);
  }
}

/** The work limit of one request, after which it returns a partial result. */
const REQUEST_WORK = 1_000_000_000;

/** A reader thread has no watchdog and no timeout, so it leaves long calls to the gateway, as it does errors. */
class ProgramBudget extends Budget {
  #work = 0;

  get isExhausted(): boolean {
    return this.#work >= REQUEST_WORK;
  }

  override spend(work: number): void {
    this.#work += work;
    if (this.#work > 2 * REQUEST_WORK) throw this.stepTooLong();
  }

  override watched(): never {
    throw this.stepTooLong();
  }
}

function unavailable(): never {
  throw new TypeError("a row program has no session");
}

const throwing = new Proxy({}, { get: unavailable });

/** Some functions that PostgreSQL marks immutable do read a setting. They throw here, so the gateway evaluates them. */
function runtimeWith(kernels: Kernels, budget: Budget): Runtime {
  // Own properties, because each call reads the budget and a proxy is slow.
  const known = { __proto__: throwing, kernels, types: builtinTypes, budget };
  const environment = known as unknown as SqlEnvironment; // missing properties throw
  return new Runtime({
    environment,
    parameters: [],
    reads: { get: unavailable, scan: unavailable, firstPages: unavailable },
    memoryBytesMax: 0,
  });
}
