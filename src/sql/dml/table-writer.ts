/**
 * Writes the rows of one table, with their entries in all indexes.
 * Owns    per-row constraints (NOT NULL, CHECK, generated columns), and the keys of index entries.
 * Leaves  uniqueness to the transaction, which rejects an existing entry; deferrable keys to `deferrable-keys.ts`;
 *         foreign keys to `references.ts`; index/old-entry-exists to `old-entries.ts`.
 *
 * index/one-entry-per-row. After a statement each row has exactly one entry in each index, unless the index predicate
 *     excludes it. In a GIN index it has one for each of its terms.
 * index/entry-owner. While a unique index is being backfilled, two rows may map to one entry, and one of them has none.
 *     Only the row that owns the entry changes or removes it. So the backfill finds the entry, and fails.
 * index/moved-row. A row without an entry gets one when its primary key changes, because the backfill may already have
 *     passed its new position.
 */

import { equalBytes } from "../../base/bytes.ts";
import { keyName } from "../../txn/key-name.ts";
import { BATCH_BYTES } from "../budget/budget.ts";
import { ExclusionLayout } from "../catalog/exclusion-entries.ts";
import { GIN_VALUE, ginEncoder } from "../catalog/gin-entries.ts";
import { captureOf, type TableCapture } from "../catalog/publications.ts";
import {
  type Column,
  type Constraint,
  hasEntries,
  type Index,
  isOrderedIndex,
  type Oid,
  type Table,
} from "../catalog/relation.ts";
import { countersOf, type RelationCounters } from "../catalog/relation-counters.ts";
import { type EncodedEntry, indexEntry, numberedRowKey, rowKey, valuesOfEntry } from "../catalog/table-entries.ts";
import { andThen, awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import type { PlanContext, TableExpression } from "../query/query-plan.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import { SqlError } from "../sql-error.ts";
import { RowLoader } from "../storage/large-values.ts";
import { moveMarkerOf } from "../storage/row-keys.ts";
import { isLargeRow } from "../values/large-row.ts";
import { decodeConstant, encodeRow, RowReader, type StoredColumn } from "../values/row-codec.ts";
import { failingRowText, NOT_LOADED, type SqlRow } from "../values/sql-row.ts";
import { requireType, type SqlType, type SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { sizeOf } from "../values/value-size.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { referencesOf, tableFields } from "./change-work.ts";
import { RowEncoder, removeChunks } from "./large-rows.ts";
import { recordOldEntry, recordOldRow } from "./old-entries.ts";
import { planPartitionCheck } from "./partition-keys.ts";
import { PartitionRouter } from "./partition-router.ts";
import { RelationTriggers } from "./relation-triggers.ts";
import { captureRow } from "./row-capture.ts";
import { areIdentical, isSame } from "./same-value.ts";

interface IndexPartWriter {
  readonly position: number;
  readonly expression: TableExpression | undefined;
}

interface IndexWriter {
  readonly index: Index;
  readonly parts: readonly IndexPartWriter[];
  readonly where: TableExpression | undefined;
  /** The positions of the INCLUDE columns in the row. */
  readonly included: readonly number[];
  readonly includedColumns: readonly StoredColumn[];
  readonly gin: ReturnType<typeof ginEncoder> | undefined;
  readonly exclusion: ExclusionLayout | undefined;
}

interface PlannedCheck {
  readonly name: string;
  readonly expression: TableExpression;
}

export interface TableEntry extends EncodedEntry {
  readonly index: Index;
  readonly values: readonly SqlValue[];
}

export class TableWriter {
  readonly table: Table;
  readonly columnTypes: readonly SqlType[];
  readonly storedColumns: readonly StoredColumn[];
  /** Positions of the columns that a foreign key could refer to. Changing one takes the row lock `update`. */
  readonly referablePositions: readonly number[];
  readonly encoder: RowEncoder;
  /** A caller that writes a stored row itself also counts it. */
  readonly counters: RelationCounters;
  readonly triggers: RelationTriggers | undefined;
  /** Set if the table has subscribers. Every row must then pass through this class. */
  readonly capture: TableCapture | undefined;
  /** Set for a partitioned table. The methods that take or write a row then delegate to it. */
  readonly partitions: PartitionRouter<TableWriter> | undefined;
  /** A BEFORE ROW trigger may read the table, or one of its partitions. */
  readonly mayRunSql: boolean;
  readonly #isInBounds: ReturnType<typeof planPartitionCheck>;
  readonly #types: SqlTypes;
  readonly #keyPositions: readonly number[];
  readonly #primary: Index;
  readonly #indexes: readonly IndexWriter[];
  /** True if the entries of some index need expression evaluation. */
  readonly #hasExpressions: boolean;
  /** True if some index does not have exactly one ordered entry for each row. */
  readonly #hasOtherForms: boolean;
  /** The indexes whose old entries are verified. One that is not built yet may lack entries. */
  readonly #verified: readonly IndexWriter[];
  /** The positions of the columns in any index or foreign key. */
  readonly #usedPositions: readonly number[];
  readonly #checks: readonly PlannedCheck[];
  readonly #generated: readonly { readonly position: number; readonly expression: TableExpression }[];

  /** `assigned`: the names of the columns that the statement updates, for triggers with UPDATE OF. */
  constructor(context: PlanContext, table: Table, assigned?: readonly string[]) {
    this.table = table;
    this.counters = countersOf(context, table.oid);
    this.triggers = RelationTriggers.of(context, table, assigned);
    this.capture = captureOf(context.catalog, table);
    this.partitions =
      table.partitioning &&
      new PartitionRouter<TableWriter>(context, this, (inner, leaf) => new TableWriter(inner, leaf, assigned));
    this.mayRunSql = this.triggers?.mayRunSql === true || this.partitions?.mayRunSql === true;
    this.#isInBounds = planPartitionCheck(context, table);
    this.#types = context.catalog.types;
    this.columnTypes = table.columns.map((column) => requireType(this.#types, column.type));
    this.storedColumns = table.columns.map((column, i) => {
      const type = this.columnTypes[i] as SqlType; // one for each column
      const missing = column.missing === undefined ? null : decodeConstant(column.missing, type, this.#types);
      return { id: column.number, type, missing };
    });
    this.encoder = new RowEncoder(table.rows.storage, this.storedColumns, this.#types);
    const positions = new Map(table.columns.map(({ number }, i) => [number, i]));
    const positionOf = (number: number): number => positions.get(number) ?? -1;
    this.#keyPositions = table.rows.key.map((part) => positionOf(part.column ?? 0));
    this.referablePositions = table.indexes
      .filter(
        (index) => isKey(index) && index.where === undefined && index.key.every((part) => part.column !== undefined),
      )
      .flatMap(({ key }) => key.map((part) => positionOf(part.column ?? 0)));
    this.#primary = rowsAsIndex(table);
    this.#indexes = table.indexes
      .filter((index) => index.storage !== table.rows.storage && hasEntries(index))
      .map((index) => ({
        index,
        parts: index.key.map((part) => ({
          position: part.column === undefined ? -1 : positionOf(part.column),
          expression:
            part.expression && planStoredExpression(context, table, part.expression, { clause: "index expressions" }),
        })),
        where: index.where && planStoredExpression(context, table, index.where, { clause: "index predicates" }),
        included: index.included.map(positionOf),
        includedColumns: index.included
          .toSorted((a, b) => a - b)
          .map((number) => this.storedColumns[positionOf(number)] as StoredColumn),
        gin: index.method === "gin" ? ginEncoder(index, this.#types) : undefined,
        exclusion: index.exclusionOperators && new ExclusionLayout(index, this.#types),
      }));
    this.#hasOtherForms = this.#indexes.some(({ index }) => !isOrderedIndex(index));
    this.#hasExpressions = this.#indexes.some(
      ({ parts, where }) => where !== undefined || parts.some(({ expression }) => expression !== undefined),
    );
    this.#verified = this.#indexes.filter(
      ({ index, parts, where }) => index.state === "public" && (where?.mayDrift === true || parts.some(mayDrift)),
    );
    this.#usedPositions = [
      ...this.#keyPositions,
      ...this.#indexes.flatMap(({ parts, included }) => [...parts.map(({ position }) => position), ...included]),
      ...referencesOf(table).flatMap(({ columns }) => columns.map(positionOf)),
    ];
    this.#checks = planChecks(context, table, table.constraints);
    this.#generated = table.columns.flatMap((column, position) =>
      column.generated === undefined
        ? []
        : {
            position,
            expression: planStoredExpression(context, table, column.generated, {
              clause: "column generation expressions",
              column: { name: column.name, type: this.columnTypes[position] as SqlType, typmod: column.typmod },
            }),
          },
    );
  }

  /** Returns a reader for rows that are not large. */
  reader(): RowReader {
    return new RowReader(this.storedColumns, this.#types);
  }

  /** Returns a reader for all rows. `entries`: it loads only the large values that keys and index entries need. */
  loader(use: "entries" | "all"): RowLoader {
    const unused = this.storedColumns.filter((_, position) => !this.#usedPositions.includes(position));
    const skipped = use === "all" || this.#hasExpressions ? undefined : new Set(unused.map(({ id }) => id));
    return new RowLoader(this.storedColumns, this.#types, skipped);
  }

  /** large-value/kept: completes the values of a large target row, in which those that nothing has read are NULL. */
  async loadTarget(
    stored: Uint8Array,
    values: SqlValue[],
    execution: ChangeExecution,
    isUpdate: boolean,
  ): Promise<void> {
    if (this.partitions !== undefined) return; // the scans of its partitions load all values
    const isEvaluated = (this.triggers ?? this.capture) !== undefined || (isUpdate && this.#hasRowExpressions);
    await this.loader(isEvaluated ? "all" : "entries").load(stored, values, execution);
    for (const { position } of this.loader("all").missing(stored)) values[position] ??= NOT_LOADED;
  }

  /** Fires the BEFORE ROW triggers, and then completes the row. undefined: a trigger has skipped it. */
  beforeInsert(values: SqlValue[], execution: ChangeExecution): MaybePromise<SqlRow | undefined> {
    if (this.partitions !== undefined) return this.partitions.beforeInsert(values, execution);
    if (this.triggers === undefined) return this.complete(values, execution);
    return this.#completed(this.triggers.beforeRow("INSERT", undefined, values, execution), execution);
  }

  beforeUpdate(
    key: Uint8Array,
    before: SqlRow,
    after: SqlValue[],
    execution: ChangeExecution,
    mayMove: boolean,
  ): MaybePromise<SqlRow | undefined> {
    if (this.partitions !== undefined) return this.partitions.beforeUpdate(key, before, after, execution, mayMove);
    if (this.triggers === undefined) return this.complete(after, execution);
    return this.#completed(this.triggers.beforeRow("UPDATE", before, after, execution), execution);
  }

  /** Returns the row. undefined: a trigger has skipped it. */
  beforeDelete(key: Uint8Array, values: SqlRow, execution: ChangeExecution): MaybePromise<SqlRow | undefined> {
    if (this.partitions !== undefined) return this.partitions.beforeDelete(key, values, execution);
    return this.triggers === undefined ? values : this.triggers.beforeRow("DELETE", values, undefined, execution);
  }

  #completed(result: MaybePromise<SqlRow | undefined>, execution: ChangeExecution): MaybePromise<SqlRow | undefined> {
    return andThen(result, (row) => row && this.complete([...row], execution));
  }

  /** The volatile functions that `complete` calls. */
  get volatileRoutines(): readonly Oid[] {
    return [...this.#generated, ...this.#checks].flatMap(({ expression }) => expression.volatileRoutines);
  }

  get #hasRowExpressions(): boolean {
    return this.#generated.length + this.#checks.length > 0 || this.#isInBounds !== undefined;
  }

  /** Computes generated columns in place, and checks the row. Fails with 23502 or 23514. Usually synchronous. */
  complete(values: SqlValue[], execution: ChangeExecution): MaybePromise<SqlRow> {
    if (this.#hasRowExpressions) return runCoroutine(this.#evaluate(values, execution));
    this.#checkNulls(values, execution);
    return values;
  }

  *#evaluate(values: SqlValue[], execution: ChangeExecution): Coroutine<SqlRow> {
    for (const { position, expression } of this.#generated) {
      const value = expression.evaluate(values, execution);
      values[position] = value instanceof Promise ? yield* awaited(value) : value;
    }
    this.#checkNulls(values, execution);
    for (const { name, expression } of this.#checks) {
      const found = expression.evaluate(values, execution);
      if ((found instanceof Promise ? yield* awaited(found) : found) === false) {
        throw new SqlError("23514", `new row for relation "${this.table.name}" violates check constraint "${name}"`, {
          detail: `Failing row contains ${this.#textOf(values, execution)}.`,
          ...this.#names,
          constraint: name,
        });
      }
    }
    if ((yield* awaited(this.#isInBounds?.(values, execution))) !== false) return values;
    throw new SqlError("23514", `new row for relation "${this.table.name}" violates partition constraint`, {
      detail: `Failing row contains ${this.#textOf(values, execution)}.`,
      ...this.#names,
    });
  }

  #checkNulls(values: SqlRow, execution: ChangeExecution): void {
    const { columns, announced } = this.table;
    for (let i = 0; i < columns.length; i++) {
      const column = columns[i] as Column; // in bounds
      const isNotNull = column.isNotNull || announced?.notNull.includes(column.number) === true;
      if (isNotNull && (values[i] ?? null) === null) throw this.#nullError(column, values, execution);
    }
  }

  get #names(): ReturnType<typeof tableFields> {
    return tableFields(this.table, this.#types);
  }

  #nullError(column: Column, values: SqlRow, execution: ChangeExecution): SqlError {
    const message = `null value in column "${column.name}" of relation "${this.table.name}" violates not-null constraint`;
    return new SqlError("23502", message, {
      detail: `Failing row contains ${this.#textOf(values, execution)}.`,
      ...this.#names,
      column: column.name,
    });
  }

  #textOf(values: SqlRow, { environment }: ChangeExecution): string {
    return failingRowText(this.columnTypes, values, environment);
  }

  /** The key of a new row. */
  keyOf(values: SqlRow, execution: ChangeExecution): Uint8Array {
    const { rows } = this.table;
    if (rows.key.length === 0) return numberedRowKey(rows, execution.session.rowNumber());
    return rowKey(rows, this.#keyValues(values), this.#types);
  }

  #keyValues(values: SqlRow): readonly SqlValue[] {
    return this.#keyPositions.map((at) => values[at] ?? null);
  }

  /** The row must be complete. Returns its key. A promise only for a large row, or for an expression of an index. */
  insert(values: SqlRow, execution: ChangeExecution, isMoved = false): MaybePromise<Uint8Array> {
    const { triggers, partitions } = this;
    if (partitions !== undefined) return partitions.insert(values, execution);
    const written = this.#insertRow(values, execution);
    if (triggers === undefined) return written;
    return andThen(written, (key) =>
      andThen(triggers.afterRow("INSERT", undefined, values, execution, isMoved), () => key),
    );
  }

  #insertRow(values: SqlRow, execution: ChangeExecution): MaybePromise<Uint8Array> {
    const bytes = this.encoder.encode(values, execution);
    if (bytes !== undefined) return this.#insert(values, bytes, execution);
    return this.encoder.write(values, execution).then((large) => this.#insert(values, large, execution));
  }

  #insert(values: SqlRow, bytes: Uint8Array, execution: ChangeExecution): MaybePromise<Uint8Array> {
    const { writes, work } = execution;
    const key = this.keyOf(values, execution);
    work.lastKey = key;
    work.affected?.written(key);
    this.counters.inserted++;
    if (this.table.rows.key.length === 0) writes.add(key, bytes);
    else {
      this.#recordUnique(key, this.#primary, values, execution);
      if (!writes.insert(key, bytes)) throw work.duplicateOf(key);
    }
    this.#log(key, execution);
    if (this.capture !== undefined) captureRow(this.capture, undefined, values, execution);
    const insertAll = (entries: readonly TableEntry[]): Uint8Array => {
      for (const entry of entries) if (entry.index.state !== "delete-only") this.#insertEntry(entry, execution);
      work.recordInsert(this.table, values);
      return key;
    };
    const entries = this.entriesOf(values, key, execution);
    return entries instanceof Promise ? entries.then(insertAll) : insertAll(entries);
  }

  /** The strength of the write that `update` makes to the row's own key. undefined: the row moves to another key. */
  strengthOf(key: Uint8Array, before: SqlRow, after: SqlRow): "update" | "no-key-update" | undefined {
    if (this.#newKey(key, before, after) !== key) return undefined;
    return this.#changesKeys(before, after) ? "update" : "no-key-update";
  }

  /** True if every change of a key moves the row. */
  get hasOnlyRowKey(): boolean {
    const keys = this.#keyPositions;
    if (this.partitions !== undefined) return false; // a partition may have keys of its own
    return keys.length > 0 && this.referablePositions.every((position) => keys.includes(position));
  }

  /** True if `update` would change nothing but the stored row, and record no check. */
  changesOnlyRow(before: SqlRow, after: SqlRow): boolean {
    return (
      (this.table.changeLog ?? this.capture) === undefined &&
      !this.#hasExpressions &&
      areIdentical(this.#usedPositions, before, after)
    );
  }

  /** Returns `key` itself unless the row moves. */
  #newKey(key: Uint8Array, before: SqlRow, after: SqlRow): Uint8Array {
    if (areIdentical(this.#keyPositions, before, after)) return key;
    const newKey = rowKey(this.table.rows, this.#keyValues(after), this.#types);
    return equalBytes(key, newKey) ? key : newKey;
  }

  /**
   * `before`: the values of the row `stored`, which is locked. Without `stored`, its own key has been written, and the
   * row is not large before or after. Usually synchronous.
   */
  update(
    key: Uint8Array,
    stored: Uint8Array | undefined,
    before: SqlRow,
    after: SqlRow,
    execution: ChangeExecution,
  ): MaybePromise<void> {
    const { triggers, partitions } = this;
    if (partitions !== undefined) return partitions.update(key, stored, before, after, execution);
    const written = this.#updateRow(key, stored, before, after, execution);
    if (triggers === undefined) return written;
    return andThen(written, () => triggers.afterRow("UPDATE", before, after, execution));
  }

  #updateRow(
    key: Uint8Array,
    stored: Uint8Array | undefined,
    before: SqlRow,
    after: SqlRow,
    execution: ChangeExecution,
  ): MaybePromise<void> {
    if (stored === undefined) return this.#update(key, undefined, before, after, execution);
    this.counters.updated++;
    if (this.#verified.length > 0) recordOldRow(key, stored, execution);
    const bytes = isLargeRow(stored) ? undefined : this.encoder.encode(after, execution);
    if (bytes !== undefined) return this.#update(key, bytes, before, after, execution);
    const written = this.encoder.write(after, execution, { stored, values: before });
    return written.then((large) => this.#update(key, large, before, after, execution));
  }

  /** `bytes`: the new row, unless the old key has been written. */
  #update(
    key: Uint8Array,
    bytes: Uint8Array | undefined,
    before: SqlRow,
    after: SqlRow,
    execution: ChangeExecution,
  ): MaybePromise<void> {
    const { writes, work } = execution;
    const isWritten = bytes === undefined;
    const newKey = this.#newKey(key, before, after);
    const isMoved = newKey !== key;
    work.lastKey = newKey;
    work.changedRows?.add(key);
    if (isMoved) {
      work.affected?.written(newKey);
      this.#recordUnique(newKey, this.#primary, after, execution);
      if (!isWritten) writes.remove(key, true);
      writes.remove(moveMarkerOf(key), true);
      if (!writes.insert(newKey, bytes ?? encodeRow(after, this.storedColumns, this.#types)))
        throw work.duplicateOf(newKey);
    } else if (!isWritten) {
      // The row's lock is too weak if a generated column has changed a key.
      const changesKeys = this.#changesKeys(before, after);
      if (!writes.update(key, bytes, changesKeys ? "update" : "no-key-update", changesKeys))
        throw work.duplicateOf(key);
    }
    this.#log(key, execution);
    if (isMoved) this.#log(newKey, execution);
    if (this.capture !== undefined) captureRow(this.capture, before, after, execution);
    if (this.changesOnlyRow(before, after)) return;
    if (this.#indexes.length === 0) return work.recordUpdate(this.table, before, after, this);
    return runCoroutine(this.#updateEntries({ key, newKey }, before, after, execution));
  }

  *#updateEntries(
    { key, newKey }: { readonly key: Uint8Array; readonly newKey: Uint8Array },
    before: SqlRow,
    after: SqlRow,
    execution: ChangeExecution,
  ): Coroutine<void> {
    const { writes, work } = execution;
    // Splitting a value into terms is expensive, and so is verifying an entry.
    const isExpensive = (writer: IndexWriter): boolean => writer.gin !== undefined || this.#verified.includes(writer);
    const indexes =
      (this.#hasOtherForms || this.#verified.length > 0) && newKey === key
        ? this.#indexes.filter((writer) => !isExpensive(writer) || !this.#isUnchanged(writer, before, after))
        : this.#indexes;
    const old = new Map(
      (yield* awaited(this.#oldEntries(before, key, execution, indexes))).map((entry) => [identityOf(entry), entry]),
    );
    for (const entry of yield* awaited(this.entriesOf(after, newKey, execution, indexes))) {
      const identity = identityOf(entry);
      const previous = old.get(identity);
      old.delete(identity);
      if (previous !== undefined && equalBytes(previous.key, entry.key)) {
        if (equalBytes(previous.value, entry.value)) continue;
        this.#recordExclusion(entry, execution);
        if (!mayBeShared(previous) || (yield* awaited(this.#owns(previous, execution)))) {
          // Foreign keys and upserts lock key entries without holding the row lock.
          if (!writes.update(entry.key, entry.value, "no-key-update", isKey(entry.index) || isWaitedFor(entry.index)))
            throw work.duplicateOf(entry.key);
        } else if (!equalBytes(key, newKey)) this.#insertEntry(entry, execution); // index/moved-row
        continue;
      }
      if (previous !== undefined) {
        const removed = this.#removeEntry(previous, execution);
        if (removed !== undefined) yield* awaited(removed);
      }
      if (entry.index.state !== "delete-only") this.#insertEntry(entry, execution);
    }
    yield* this.#removeEntries(old.values(), execution); // the index predicate now excludes the row
    work.recordUpdate(this.table, before, after, this);
  }

  /** Whether all columns that the index reads are identical. */
  #isUnchanged({ parts, where, included }: IndexWriter, before: SqlRow, after: SqlRow): boolean {
    const numbers = [where, ...parts.map(({ expression }) => expression)].flatMap((it) => it?.columns ?? []);
    const positions = numbers.map((number) => this.table.columns.findIndex((column) => column.number === number));
    if (positions.includes(-1)) return false; // the whole row
    return areIdentical(
      [...positions, ...included, ...parts.flatMap(({ position }) => (position < 0 ? [] : position))],
      before,
      after,
    );
  }

  /** Without `stored`, the row itself has been deleted, and was not large. `movedTo`: see `recordDelete`. */
  remove(
    key: Uint8Array,
    stored: Uint8Array | undefined,
    values: SqlRow,
    execution: ChangeExecution,
    movedTo?: SqlRow,
  ): MaybePromise<void> {
    if (this.partitions !== undefined) return this.partitions.remove(key, stored, values, execution);
    if (stored !== undefined) execution.writes.remove(key);
    if (stored !== undefined) this.counters.deleted++;
    if (stored !== undefined && this.#verified.length > 0) recordOldRow(key, stored, execution);
    if (stored !== undefined && isLargeRow(stored)) removeChunks(stored, execution);
    execution.work.changedRows?.add(key);
    this.#log(key, execution);
    if (this.capture !== undefined) captureRow(this.capture, values, undefined, execution, movedTo !== undefined);
    if (this.#indexes.length === 0 && this.triggers === undefined)
      return execution.work.recordDelete(this.table, values, this, movedTo);
    return runCoroutine(this.#remove(key, values, execution, movedTo));
  }

  *#remove(key: Uint8Array, values: SqlRow, execution: ChangeExecution, movedTo: SqlRow | undefined): Coroutine<void> {
    yield* this.#removeEntries(yield* awaited(this.#oldEntries(values, key, execution)), execution);
    execution.work.recordDelete(this.table, values, this, movedTo);
    if (this.triggers !== undefined)
      yield* awaited(this.triggers.afterRow("DELETE", values, undefined, execution, movedTo !== undefined));
  }

  /** Like `entriesOf`, for a row that is updated or deleted. */
  #oldEntries(
    values: SqlRow,
    key: Uint8Array,
    execution: ChangeExecution,
    indexes: readonly IndexWriter[] = this.#indexes,
  ): MaybePromise<readonly TableEntry[]> {
    if (this.#verified.length === 0) return this.entriesOf(values, key, execution, indexes);
    return runCoroutine(this.#recordOldEntries(values, key, execution, indexes));
  }

  /** index/old-entry-exists */
  *#recordOldEntries(
    values: SqlRow,
    row: Uint8Array,
    execution: ChangeExecution,
    indexes: readonly IndexWriter[],
  ): Coroutine<readonly TableEntry[]> {
    const { table } = this;
    const entries = yield* awaited(this.entriesOf(values, row, execution, indexes));
    for (const writer of this.#verified) {
      if (!indexes.includes(writer)) continue;
      const own = entries.filter(({ index }) => index === writer.index);
      const isExpected = own.length > 0;
      const checked = isExpected ? own : yield* this.#excludedEntries(writer, values, row, execution);
      for (const { key, isUnique, index } of checked) {
        const verified = recordOldEntry({ key, isUnique, table, index, row, isExpected }, execution);
        if (verified !== undefined) yield* awaited(verified);
      }
    }
    return entries;
  }

  /**
   * The entries that a row has if the index predicate was true when it was written. A user-defined function in the key
   * is not called, because it may rely on the predicate.
   */
  *#excludedEntries(
    writer: IndexWriter,
    values: SqlRow,
    key: Uint8Array,
    execution: ChangeExecution,
  ): Coroutine<readonly TableEntry[]> {
    if (writer.where?.mayDrift !== true || writer.parts.some(mayDrift)) return [];
    try {
      const entries = yield* this.#evaluateEntries(values, key, execution, [{ ...writer, where: undefined }]);
      return entries.filter((entry) => entry.key.length <= execution.statement.large.limits.keyBytesMax);
    } catch (error) {
      // A row whose key is invalid or too large has never been in the index. Input functions use many codes for that.
      if (error instanceof SqlError && !/^(?:08|40|53|57|58|XX00[12])/.test(error.sqlState)) return [];
      throw error;
    }
  }

  /** change-log/complete. */
  #log(key: Uint8Array, execution: ChangeExecution): void {
    const { changeLog } = this.table;
    if (changeLog !== undefined) execution.writes.add(execution.session.logKey(changeLog), key);
  }

  /** Returns an existing row's entry in one new index. */
  async entryFor(
    index: Index,
    values: SqlRow,
    key: Uint8Array,
    execution: ChangeExecution,
  ): Promise<TableEntry | undefined> {
    return (await this.entriesOf(values, key, execution)).find((entry) => entry.index.oid === index.oid);
  }

  /** All entries of a new row, and first the row itself, whose stored form is `value`. */
  allEntries(values: SqlRow, execution: ChangeExecution, value: Uint8Array): MaybePromise<readonly TableEntry[]> {
    const key = this.keyOf(values, execution);
    // Hidden row numbers never collide, so they need no existence check.
    const isUnique = this.table.rows.key.length > 0;
    const row = { key, value, isUnique, index: this.#primary, values: this.#keyValues(values) };
    const entries = this.entriesOf(values, key, execution);
    return entries instanceof Promise ? entries.then((others) => [row, ...others]) : [row, ...entries];
  }

  #insertEntry(entry: TableEntry, execution: ChangeExecution): void {
    const { index, key, value, values } = entry;
    this.#recordExclusion(entry, execution);
    if (index.isDeferrable === true && (index.nullsAreEqual || !values.includes(null)))
      execution.work.recordDeferrable(this.table, index, { values: valuesOfEntry(key, value) });
    if (!entry.isUnique) return execution.writes.add(entry.key, entry.value); // its key includes the row's key
    if (execution.statement.writes.stream === undefined)
      execution.work.recordUnique(entry.key, this.table, entry.index, entry.values);
    if (!execution.writes.insert(entry.key, entry.value)) throw execution.work.duplicateOf(entry.key);
  }

  #recordExclusion({ index, key }: TableEntry, { work }: ChangeExecution): void {
    if (index.exclusionOperators !== undefined) work.recordDeferrable(this.table, index, { values: key });
  }

  *#removeEntries(entries: Iterable<TableEntry>, execution: ChangeExecution): Coroutine<void> {
    for (const entry of entries) {
      const removed = this.#removeEntry(entry, execution);
      if (removed !== undefined) yield* awaited(removed);
    }
  }

  /** Returns a promise only while the index is being backfilled. */
  #removeEntry(entry: TableEntry, execution: ChangeExecution): Promise<void> | undefined {
    const remove = (): void => execution.writes.remove(entry.key, entry.isUnique || isWaitedFor(entry.index));
    if (mayBeShared(entry)) return this.#owns(entry, execution).then((isOwn) => (isOwn ? remove() : undefined));
    remove();
    return undefined;
  }

  /** index/entry-owner */
  async #owns(entry: TableEntry, { writes }: ChangeExecution): Promise<boolean> {
    const [stored] = await writes.getLocked([entry.key], "update");
    return stored !== undefined && equalBytes(stored, entry.value);
  }

  #recordUnique(key: Uint8Array, index: Index, values: SqlRow, execution: ChangeExecution): void {
    if (execution.statement.writes.stream !== undefined) return; // `large-writes.ts` finds the values again
    execution.work.recordUnique(key, this.table, index, this.#keyValues(values));
  }

  #changesKeys(before: SqlRow, after: SqlRow): boolean {
    if (areIdentical(this.referablePositions, before, after)) return false;
    return this.referablePositions.some((at) => !isSame(this.columnTypes[at], before[at] ?? null, after[at] ?? null));
  }

  /** The entries that a stored row has in the other indexes. */
  entriesOf(
    values: SqlRow,
    key: Uint8Array,
    execution: ChangeExecution,
    indexes: readonly IndexWriter[] = this.#indexes,
  ): MaybePromise<readonly TableEntry[]> {
    if (indexes.length === 0) return NO_ENTRIES;
    if (this.#hasExpressions || this.#hasOtherForms)
      return runCoroutine(this.#evaluateEntries(values, key, execution, indexes));
    return indexes.map((writer) => {
      const columns = writer.parts.map(({ position }) => values[position] ?? null);
      return this.#entry(writer, columns, values, key);
    });
  }

  *#evaluateEntries(
    values: SqlRow,
    key: Uint8Array,
    execution: ChangeExecution,
    indexes: readonly IndexWriter[],
  ): Coroutine<readonly TableEntry[]> {
    const entries: TableEntry[] = [];
    for (const writer of indexes) {
      const { index, parts, where, gin, exclusion } = writer;
      if (where !== undefined && (yield* awaited(where.evaluate(values, execution))) !== true) continue;
      const columns: SqlValue[] = [];
      for (const { position, expression } of parts) {
        const value = expression === undefined ? (values[position] ?? null) : expression.evaluate(values, execution);
        columns.push(value instanceof Promise ? yield* awaited(value) : value);
      }
      if (exclusion !== undefined) {
        for (const value of columns) checkIncludedSize(value);
        const entry = exclusion.entryOf(columns, key);
        if (entry !== undefined) entries.push({ ...entry, index, values: columns });
      } else if (gin === undefined) entries.push(this.#entry(writer, columns, values, key));
      for (const term of gin?.(columns, key, execution.environment.budget) ?? [])
        entries.push({ key: term, value: GIN_VALUE, isUnique: false, index, values: columns });
    }
    return entries;
  }

  #entry(
    { index, included, includedColumns }: IndexWriter,
    columns: readonly SqlValue[],
    values: SqlRow,
    key: Uint8Array,
  ): TableEntry {
    for (const at of included) checkIncludedSize(values[at]);
    const more =
      included.length === 0
        ? undefined
        : encodeRow(
            includedColumns.map((column) => values[this.storedColumns.indexOf(column)] ?? null),
            includedColumns,
            this.#types,
          );
    return { ...indexEntry(index, columns, key, this.#types, more), index, values: columns };
  }
}

/** Whether no two committed rows can have the same values in the index. */
export const isKey = ({ isUnique, isDeferrable }: Index): boolean => isUnique || isDeferrable === true;

/** An entry stores nothing out of line. Encoding a far too long value would block the event loop. */
function checkIncludedSize(value: SqlValue | undefined): void {
  if (sizeOf(value) > BATCH_BYTES) throw new SqlError("54000", "index row is too large for its INCLUDE columns");
}

const mayDrift = ({ expression }: IndexPartWriter): boolean => expression?.mayDrift === true;

const NO_ENTRIES: readonly TableEntry[] = [];

/** A check that finds a conflicting entry of such an index waits for the entry's lock. */
const isWaitedFor = ({ isDeferrable, exclusionOperators }: Index): boolean =>
  isDeferrable === true || exclusionOperators !== undefined;

/** Pairs the old and the new entries of an updated row. */
const identityOf = ({ index, key }: TableEntry): number | string => (index.method === "gin" ? keyName(key) : index.oid);

/** index/entry-owner: another row may have this entry. */
const mayBeShared = ({ index, isUnique }: TableEntry): boolean => isUnique && index.state !== "public";

/** The index that stores the rows. Without a primary key it is synthetic, and invisible: rows cannot collide. */
function rowsAsIndex(table: Table): Index {
  const found = table.indexes.find((index) => index.storage === table.rows.storage);
  return (
    found ?? {
      oid: 0,
      name: `${table.name}_rows`,
      ...table.rows,
      isUnique: true,
      isPrimary: false,
      nullsAreEqual: false,
      included: [],
      state: "public",
    }
  );
}

/** Plans the CHECK constraints among `constraints`. */
export function planChecks(
  context: PlanContext,
  table: Table,
  constraints: readonly Constraint[],
): readonly PlannedCheck[] {
  const use = { clause: "check constraints" } as const;
  return constraints
    .filter((constraint) => constraint.type === "check")
    .map(({ name, expression }) => ({ name, expression: planStoredExpression(context, table, expression, use) }));
}
