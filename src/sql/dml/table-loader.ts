/** Loads the rows of COPY into one table. */

import type { Node } from "@pgsql/types";
import { ancestorsOf } from "../catalog/partitions.ts";
import type { Column, Table } from "../catalog/relation.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { DEFAULT_VALUE, type PlanContext, type TableExpression } from "../query/query-plan.ts";
import { mapInOrder } from "../query/run/operator.ts";
import { planInputCheck, planTableExpression } from "../query/table-expressions.ts";
import { hasState, SqlError } from "../sql-error.ts";
import { involvesDomain } from "../values/domain-type.ts";
import type { RowReader, StoredColumn } from "../values/row-codec.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { referencesOf } from "./change-work.ts";
import { ColumnDefaults } from "./column-defaults.ts";
import { becomeLarge, spillWrites } from "./large-writes.ts";
import { isPackable, PackedRows } from "./packed-rows.ts";
import { planPartitionCheck } from "./partition-keys.ts";
import { type RowCompletion, rowCompletion } from "./plan-insert.ts";
import { planChecks } from "./row-rules.ts";
import { TableWriter } from "./table-writer.ts";

/** A few milliseconds of work, after which the loader yields. */
const BATCH_ROWS = 512;

export interface TableLoaderOptions {
  readonly table: Table;
  /** `table` stands for a view, whose INSTEAD OF triggers receive the rows. */
  readonly isView?: boolean;
  /** The statement's column list, in order. Empty means all columns. */
  readonly names: readonly string[];
  /** The WHERE clause. The locations in the node refer to `text`. */
  readonly where?: { readonly node: Node; readonly text: string } | undefined;
  readonly context: PlanContext;
  /** Has locked the table for writes. */
  readonly execution: ChangeExecution;
  /** Ends the statement, and enforces foreign keys. */
  readonly finish: () => Promise<void>;
}

type InputCheck = ReturnType<typeof planInputCheck> & { readonly at: number };

/** domain/checked-on-entry */
function withInputChecks(checks: readonly InputCheck[], complete: RowCompletion): RowCompletion {
  if (checks.length === 0) return complete;
  return (input, execution) =>
    andThen(
      mapInOrder(checks, ({ at, evaluate }) =>
        input[at] === DEFAULT_VALUE ? null : evaluate([input[at] ?? null], execution),
      ),
      () => complete(input, execution),
    );
}

function planCondition(
  context: PlanContext,
  table: Table,
  where: NonNullable<TableLoaderOptions["where"]>,
): TableExpression {
  const condition = planTableExpression(context, table, where, { clause: "COPY FROM WHERE conditions" });
  const generated = table.columns.find((it) => it.generated !== undefined && condition.columns.includes(it.number));
  if (generated === undefined) return condition;
  throw new SqlError("42P10", "generated columns are not supported in COPY FROM WHERE conditions", {
    detail: `Column "${generated.name}" is a generated column.`,
  });
}

/** Keeps the defaults of one row, so that a row that changes to the general path takes one value of a sequence. */
class KeptDefaults extends ColumnDefaults {
  readonly #kept: (MaybePromise<SqlValue> | undefined)[] = [];
  /** Settles with the last default that had to wait. */
  pending: Promise<unknown> | undefined;

  /** Returns undefined if the value has to wait, or has failed. */
  peek(position: number, execution: ChangeExecution): SqlValue | undefined {
    let value = this.#kept[position];
    try {
      if (value === undefined) value = super.value(position, execution);
    } catch (error) {
      value = Promise.reject(error); // evaluated again, it might succeed with the next value of a sequence
    }
    this.#kept[position] = value;
    if (!(value instanceof Promise)) return value;
    this.pending = value.catch(() => undefined); // the caller of `value` sees the failure
    return undefined;
  }

  override value(position: number, execution: ChangeExecution): MaybePromise<SqlValue> {
    const kept = this.#kept[position];
    if (kept === undefined) return super.value(position, execution);
    this.#kept[position] = undefined;
    return kept;
  }

  /** The row has been added. */
  forget(positions: readonly number[]): void {
    for (const position of positions) this.#kept[position] = undefined;
  }
}

export class TableLoader {
  readonly table: Table;
  readonly columns: readonly Column[];
  readonly types: readonly SqlType[];
  /** True if a row needs no expression except its defaults and checks, and those have no effects but `nextval`. */
  readonly acceptsStoredRows: boolean;
  /** The positions of the columns that are not listed, and have a default. */
  readonly defaulted: readonly number[];
  readonly #defaults: KeptDefaults;
  readonly #isView: boolean;
  readonly #writer: TableWriter;
  readonly #inputChecks: readonly InputCheck[];
  readonly #complete: RowCompletion;
  readonly #execution: ChangeExecution;
  readonly #end: () => Promise<void>;
  readonly #checks: readonly Pick<TableExpression, "evaluate" | "isVolatile">[];
  readonly #reader: RowReader;
  readonly #hasParents: boolean;
  #packed: PackedRows | undefined;
  #count = 0;
  #pausedAt = 0;

  constructor({ table, isView = false, names, where, context, execution, finish }: TableLoaderOptions) {
    this.table = table;
    this.#isView = isView;
    this.columns = copiedColumns(table, names);
    this.#writer = new TableWriter(context, table);
    this.types = this.columns.flatMap((column) => context.catalog.types.byOid(column.type) ?? []);
    const condition = where && planCondition(context, table, where);
    this.#defaults = new KeptDefaults(context, table);
    this.defaulted = table.columns.flatMap((it, i) =>
      this.columns.includes(it) || (it.default ?? it.identity) === undefined ? [] : i,
    );
    // COPY may write identity columns, as with OVERRIDING SYSTEM VALUE.
    const complete = rowCompletion(this.#writer, this.columns, "OVERRIDING_SYSTEM_VALUE", context, {
      where: condition,
      defaults: this.#defaults,
    });
    this.#inputChecks = this.types.flatMap((type, at) =>
      involvesDomain(type) ? { at, ...planInputCheck(context, type) } : [],
    );
    this.#complete = withInputChecks(this.#inputChecks, complete);
    this.#execution = execution;
    this.#end = finish;
    this.#checks = planChecks(context, table, table.constraints).map(({ expression }) => expression);
    const isInBounds = planPartitionCheck(context, table);
    // session-roles/one-at-a-time: `passesChecks` cannot wait for a routine in a partition key.
    const isVolatile = ancestorsOf(context.catalog, table).some(({ partitioning }) =>
      partitioning?.key.some(({ expression }) => expression !== undefined),
    );
    if (isInBounds !== undefined) this.#checks = [...this.#checks, { evaluate: isInBounds, isVolatile }];
    this.#reader = this.#writer.reader();
    this.#hasParents = referencesOf(table).length > 0;
    this.acceptsStoredRows =
      (where ?? table.changeLog ?? table.announced ?? table.partitioning ?? this.#writer.triggers) === undefined &&
      this.#writer.capture === undefined &&
      table.columns.every(({ generated }) => generated === undefined) &&
      (this.defaulted.length === 0 || this.#defaults.volatileRoutines.length === 0) &&
      !this.#writer.columnTypes.some(involvesDomain) &&
      this.#checks.every(({ isVolatile }) => !isVolatile) &&
      table.indexes.every((index) => isPackable(index) && index.isDeferrable !== true);
    execution.statement.writes.mode = "early";
    execution.work.addTarget(table);
  }

  /** Fires the BEFORE STATEMENT triggers. Call before adding rows. */
  async begin(): Promise<this> {
    await this.#writer.triggers?.begin(["INSERT"], this.#execution);
    return this;
  }

  get storedColumns(): readonly StoredColumn[] {
    return this.#writer.storedColumns;
  }

  get isLarge(): boolean {
    return this.#execution.statement.writes.stream !== undefined;
  }

  /** The caller must pass a longer row to `add`, which stores values out of line. */
  get rowBytesMax(): number {
    return this.#execution.statement.rowBytesMax;
  }

  /** `whereOf`: the context of a violated NOT NULL or CHECK constraint in the row with this index. */
  async add(rows: readonly SqlRow[], whereOf: (index: number) => string): Promise<void> {
    const execution = this.#execution;
    if (rows.length > 0) this.#packed?.discardNumbers();
    for (const [index, given] of rows.entries()) {
      let row: SqlRow | undefined;
      try {
        const completed = this.#complete(given, execution);
        row = completed instanceof Promise ? await completed : completed;
      } catch (error) {
        throw error instanceof SqlError
          ? error.with({ where: [error.fields.where ?? [], whereOf(index)].flat().join("\n") })
          : error;
      }
      const written = this.#isView ? undefined : row && this.#writer.insert(row, execution);
      if (written instanceof Promise) await written;
      if (row !== undefined) this.#count++;
      const pause = this.pause();
      if (pause !== undefined) await pause;
    }
    execution.check?.();
  }

  /** The input has about `rows` rows or more. If those make the statement large, it is large once it has a row. */
  expect(rows: number): Promise<void> | undefined {
    const keys = rows * (1 + this.table.indexes.filter(({ storage }) => storage !== this.table.rows.storage).length);
    return keys < this.#execution.session.batchSizes.largeKeys ? undefined : becomeLarge(this.#writer, this.#execution);
  }

  /** The default of one of `defaulted` for the next row. Undefined: the caller must pass that row to `add`. */
  defaultOf(position: number): SqlValue | undefined {
    return this.#defaults.peek(position, this.#execution);
  }

  /** False: the caller must pass the row to `add`, which reports a violation. */
  passesChecks(row: Uint8Array): boolean {
    if (this.#checks.length === 0) return true;
    const values = this.#reader.open(row).values();
    try {
      for (const { evaluate } of this.#checks) {
        const result = evaluate(values, this.#execution);
        if (result instanceof Promise) result.catch(() => undefined); // `add` evaluates it again
        if (result !== true && result !== null) return false;
      }
      return true;
    } catch (error) {
      if (error instanceof SqlError && !error.sqlState.startsWith("5")) return false;
      throw error;
    }
  }

  /** Adds the row `row[0, length)`. Requires `isLarge`, `acceptsStoredRows` and `passesChecks`. Fails with 54000. */
  addStored(row: Uint8Array, length: number): void {
    const packed = (this.#packed ??= new PackedRows(this.#writer, this.table.indexes, this.#execution));
    packed.addRow(row, 0, length);
    this.#writer.counters.inserted++;
    if (this.defaulted.length > 0) this.#defaults.forget(this.defaulted);
    // Values may be views of the row, whose buffer is reused
    if (this.#hasParents)
      this.#execution.work.recordInsert(this.table, packed.reader.open(row.slice(0, length)).values());
    this.#count++;
  }

  /** Call after adding rows. Bounds the memory, and yields when due. The caller must await the promise, if any. */
  pause(): Promise<void> | undefined {
    const { pending } = this.#defaults;
    this.#defaults.pending = undefined;
    if (pending !== undefined) return pending.then(() => this.pause()); // session-roles/one-at-a-time
    const spilled = spillWrites(this.#writer, this.#execution);
    const isDue = this.#count - this.#pausedAt >= BATCH_ROWS || this.#execution.environment.budget.isDue;
    return isDue ? this.#yield(spilled) : spilled;
  }

  async #yield(spilled: Promise<void> | undefined): Promise<void> {
    await spilled;
    this.#pausedAt = this.#count;
    this.#execution.check?.();
    await this.#execution.pause?.();
  }

  /** Returns the number of rows. */
  async finish(): Promise<number> {
    await this.#end();
    return this.#count;
  }

  /** The first value of a row that its domain rejects. */
  async domainViolation(row: SqlRow): Promise<{ readonly at: number; readonly error: SqlError } | undefined> {
    for (const { at, evaluate } of this.#inputChecks) {
      if (row[at] === DEFAULT_VALUE) continue;
      try {
        await evaluate([row[at] ?? null], this.#execution);
      } catch (error) {
        if (hasState(error, "23502", "23514")) return { at, error };
        throw error;
      }
    }
    return undefined;
  }
}

/** Resolves the column list of COPY. Without one, returns all but the generated columns. */
export const copiedColumns = (table: Table, names: readonly string[]): readonly Column[] =>
  names.length === 0
    ? table.columns.filter((column) => column.generated === undefined)
    : names.map((name) => columnOf(table, name));

function columnOf(table: Table, name: string): Column {
  const column = table.columns.find((candidate) => candidate.name === name);
  if (column === undefined) throw new SqlError("42703", `column "${name}" of relation "${table.name}" does not exist`);
  if (column.generated !== undefined)
    throw new SqlError("42P10", `column "${name}" is a generated column`, {
      detail: "Generated columns cannot be used in COPY.",
    });
  return column;
}
