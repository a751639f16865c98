/**
 * Writes the rows of one table. The streaming executor and point programs call the same steps, which return a promise
 * only if they wait.
 * Owns    the row's key and stored form, and the order of the steps.
 * Leaves  per-row constraints to `row-rules.ts`; index entries to `table-indexes.ts`; uniqueness to the transaction,
 *         which rejects an existing entry; foreign keys to `references.ts`.
 */

import { equalBytes } from "../../base/bytes.ts";
import { captureOf, type TableCapture } from "../catalog/publications.ts";
import type { Index, Oid, Table } from "../catalog/relation.ts";
import { countersOf, type RelationCounters } from "../catalog/relation-counters.ts";
import { numberedRowKey, rowKey } from "../catalog/table-entries.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { RowLoader } from "../storage/large-values.ts";
import { moveMarkerOf } from "../storage/row-keys.ts";
import { isLargeRow } from "../values/large-row.ts";
import { decodeConstant, RowReader, type StoredColumn } from "../values/row-codec.ts";
import { NOT_LOADED, type SqlRow } from "../values/sql-row.ts";
import { requireType, type SqlType, type SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { referencesOf } from "./change-work.ts";
import { HeirRouter } from "./heir-router.ts";
import { RowEncoder, removeChunks, updatesOf } from "./large-rows.ts";
import { recordOldRow } from "./old-entries.ts";
import { PartitionRouter } from "./partition-router.ts";
import { RelationTriggers } from "./relation-triggers.ts";
import { captureRow } from "./row-capture.ts";
import { RowRules } from "./row-rules.ts";
import { areIdentical, isSame } from "./same-value.ts";
import { isKey, type TableEntry, TableIndexes } from "./table-indexes.ts";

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
  /** Set for the result of `withHeirs`. The methods of UPDATE and DELETE then delegate to it. */
  readonly heirs: HeirRouter<TableWriter> | undefined;
  /** A BEFORE ROW trigger may read the table, or one of its partitions. */
  readonly mayRunSql: boolean;
  readonly #rules: RowRules;
  readonly #types: SqlTypes;
  readonly #keyPositions: readonly number[];
  readonly #primary: Index;
  readonly #indexes: TableIndexes;
  /** The positions of the columns in any index or foreign key. */
  readonly #usedPositions: readonly number[];

  /** `assigned`: the names of the columns that the statement updates, for triggers with UPDATE OF. */
  constructor(context: PlanContext, table: Table, assigned?: readonly string[], target: Table = table) {
    this.table = table;
    this.counters = countersOf(context, table.oid);
    this.triggers = RelationTriggers.of(context, table, assigned, target);
    this.capture = captureOf(context.catalog, table);
    const newWriter = (inner: PlanContext, leaf: Table): TableWriter => new TableWriter(inner, leaf, assigned, table);
    this.partitions = table.partitioning && new PartitionRouter<TableWriter>(context, this, newWriter);
    this.heirs = table.members && new HeirRouter(context, table, newWriter);
    this.mayRunSql = this.triggers?.mayRunSql === true || (this.partitions ?? this.heirs)?.mayRunSql === true;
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
    this.#indexes = new TableIndexes(context, table, this.storedColumns);
    this.#usedPositions = [
      ...this.#keyPositions,
      ...this.#indexes.usedPositions,
      ...referencesOf(table).flatMap(({ columns }) => columns.map(positionOf)),
    ];
    this.#rules = new RowRules(context, table, this.columnTypes);
  }

  /** Whether a point program can write the table: no index reads other entries, and no trigger is for the statement. */
  get isPointTarget(): boolean {
    return this.heirs === undefined && this.#indexes.areIndependent && this.triggers?.hasStatementWork !== true;
  }

  /** Returns a reader for rows that are not large. */
  reader(): RowReader {
    return new RowReader(this.storedColumns, this.#types);
  }

  /** Returns a reader for all rows. `entries`: it loads only the large values that keys and index entries need. */
  loader(use: "entries" | "all"): RowLoader {
    const unused = this.storedColumns.filter((_, position) => !this.#usedPositions.includes(position));
    const skipped = use === "all" || this.#indexes.hasExpressions ? undefined : new Set(unused.map(({ id }) => id));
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
    const isEvaluated = (this.triggers ?? this.capture) !== undefined || (isUpdate && this.#rules.hasExpressions);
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
    if (this.heirs !== undefined) return this.heirs.beforeUpdate(key, before, after, execution);
    if (this.partitions !== undefined) return this.partitions.beforeUpdate(key, before, after, execution, mayMove);
    if (this.triggers === undefined) return this.complete(after, execution);
    return this.#completed(this.triggers.beforeRow("UPDATE", before, after, execution), execution);
  }

  /** Returns the row. undefined: a trigger has skipped it. */
  beforeDelete(key: Uint8Array, values: SqlRow, execution: ChangeExecution): MaybePromise<SqlRow | undefined> {
    if (this.heirs !== undefined) return this.heirs.beforeDelete(key, values, execution);
    if (this.partitions !== undefined) return this.partitions.beforeDelete(key, values, execution);
    return this.triggers === undefined ? values : this.triggers.beforeRow("DELETE", values, undefined, execution);
  }

  #completed(result: MaybePromise<SqlRow | undefined>, execution: ChangeExecution): MaybePromise<SqlRow | undefined> {
    return andThen(result, (row) => row && this.complete([...row], execution));
  }

  /** The volatile functions that `complete` calls. */
  get volatileRoutines(): readonly Oid[] {
    return this.#rules.volatileRoutines;
  }

  /** Computes generated columns in place, and checks the row. Fails with 23502 or 23514. Usually synchronous. */
  complete(values: SqlValue[], execution: ChangeExecution): MaybePromise<SqlRow> {
    return this.#rules.complete(values, execution);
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

  /**
   * The row must be complete. Returns its key. A promise only for a large row, or for an expression of an index.
   * `moved`: its stored form in the partition that it has left.
   */
  insert(values: SqlRow, execution: ChangeExecution, moved?: Uint8Array): MaybePromise<Uint8Array> {
    const { triggers, partitions } = this;
    if (partitions !== undefined) return partitions.insert(values, execution);
    const written = this.#insertRow(values, updatesOf(moved, execution), execution);
    if (triggers === undefined) return written;
    return andThen(written, (key) =>
      andThen(triggers.afterRow("INSERT", undefined, values, execution, moved !== undefined), () => key),
    );
  }

  #insertRow(values: SqlRow, updates: number, execution: ChangeExecution): MaybePromise<Uint8Array> {
    const bytes = this.encoder.encode(values, execution, updates);
    if (bytes !== undefined) return this.#insert(values, bytes, execution);
    return this.encoder.write(values, execution, updates).then((large) => this.#insert(values, large, execution));
  }

  #insert(values: SqlRow, bytes: Uint8Array, execution: ChangeExecution): MaybePromise<Uint8Array> {
    const { writes, work } = execution;
    const key = this.keyOf(values, execution);
    work.lastKey = key;
    work.lastRow = bytes;
    work.affected?.written(key);
    this.counters.inserted++;
    if (this.table.rows.key.length === 0) writes.add(key, bytes);
    else {
      this.#recordUnique(key, this.#primary, values, execution);
      if (!writes.insert(key, bytes)) throw work.duplicateOf(key);
    }
    this.#log(key, execution);
    if (this.capture !== undefined) captureRow(this.capture, undefined, values, execution);
    const inserted = this.#indexes.insert(key, values, execution);
    if (inserted instanceof Promise) return inserted.then(() => work.recordInsert(this.table, values)).then(() => key);
    work.recordInsert(this.table, values);
    return key;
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
      !this.#indexes.hasExpressions &&
      areIdentical(this.#usedPositions, before, after)
    );
  }

  /** Returns `key` itself unless the row moves. */
  #newKey(key: Uint8Array, before: SqlRow, after: SqlRow): Uint8Array {
    if (areIdentical(this.#keyPositions, before, after)) return key;
    const newKey = rowKey(this.table.rows, this.#keyValues(after), this.#types);
    return equalBytes(key, newKey) ? key : newKey;
  }

  /** `before`: the values of the row `stored`, which is locked. Usually synchronous. */
  update(
    key: Uint8Array,
    stored: Uint8Array,
    before: SqlRow,
    after: SqlRow,
    execution: ChangeExecution,
  ): MaybePromise<void> {
    if (this.heirs !== undefined) return this.heirs.update(key, stored, before, execution);
    if (this.partitions !== undefined) return this.partitions.update(key, stored, before, after, execution);
    return this.#updated(this.#updateRow(key, stored, before, after, execution), before, after, execution);
  }

  /** The rest of `update` for a row whose own key has been written. `bytes`: the new row. Neither version is large. */
  completeUpdate(
    key: Uint8Array,
    bytes: Uint8Array,
    before: SqlRow,
    after: SqlRow,
    execution: ChangeExecution,
  ): MaybePromise<void> {
    return this.#updated(this.#update(key, bytes, before, after, execution, true), before, after, execution);
  }

  #updated(written: MaybePromise<void>, before: SqlRow, after: SqlRow, execution: ChangeExecution): MaybePromise<void> {
    const { triggers } = this;
    if (triggers === undefined) return written;
    return andThen(written, () => triggers.afterRow("UPDATE", before, after, execution));
  }

  #updateRow(
    key: Uint8Array,
    stored: Uint8Array,
    before: SqlRow,
    after: SqlRow,
    execution: ChangeExecution,
  ): MaybePromise<void> {
    this.counters.updated++;
    if (this.#indexes.verifiesOldEntries) recordOldRow(key, stored, execution);
    const updates = updatesOf(stored, execution);
    const bytes = isLargeRow(stored) ? undefined : this.encoder.encode(after, execution, updates);
    if (bytes !== undefined) return this.#update(key, bytes, before, after, execution);
    const written = this.encoder.write(after, execution, updates, { stored, values: before });
    return written.then((large) => this.#update(key, large, before, after, execution));
  }

  /** `bytes`: the new row. `isWritten`: the old key has been written. */
  #update(
    key: Uint8Array,
    bytes: Uint8Array,
    before: SqlRow,
    after: SqlRow,
    execution: ChangeExecution,
    isWritten = false,
  ): MaybePromise<void> {
    const { writes, work } = execution;
    const newKey = this.#newKey(key, before, after);
    const isMoved = newKey !== key;
    work.lastKey = newKey;
    work.lastRow = bytes;
    work.changedRows?.add(key);
    if (isMoved) {
      work.affected?.written(newKey);
      execution.session.rowMoved(key, newKey);
      this.#recordUnique(newKey, this.#primary, after, execution);
      if (!isWritten) writes.remove(key, true);
      writes.remove(moveMarkerOf(key), true);
      if (!writes.insert(newKey, bytes)) throw work.duplicateOf(newKey);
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
    const updated = this.#indexes.update({ key, newKey, before, after }, execution);
    return andThen(updated, () => work.recordUpdate(this.table, before, after, this));
  }

  /** Without `stored`, the row itself has been deleted, and was not large. `movedTo`: see `recordDelete`. */
  remove(
    key: Uint8Array,
    stored: Uint8Array | undefined,
    values: SqlRow,
    execution: ChangeExecution,
    movedTo?: SqlRow,
  ): MaybePromise<void> {
    if (this.heirs !== undefined) return this.heirs.remove(key, stored, values, execution);
    if (this.partitions !== undefined) return this.partitions.remove(key, stored, values, execution);
    if (stored !== undefined) execution.writes.remove(key);
    if (stored !== undefined) this.counters.deleted++;
    if (stored !== undefined && this.#indexes.verifiesOldEntries) recordOldRow(key, stored, execution);
    if (stored !== undefined && isLargeRow(stored)) removeChunks(stored, execution);
    execution.work.changedRows?.add(key);
    this.#log(key, execution);
    if (this.capture !== undefined) captureRow(this.capture, values, undefined, execution, movedTo !== undefined);
    return andThen(this.#indexes.remove(key, values, execution), () => {
      execution.work.recordDelete(this.table, values, this, movedTo);
      return this.triggers?.afterRow("DELETE", values, undefined, execution, movedTo !== undefined);
    });
  }

  /** rewrite-log/complete. */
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

  #recordUnique(key: Uint8Array, index: Index, values: SqlRow, execution: ChangeExecution): void {
    if (execution.statement.writes.stream !== undefined) return; // `large-writes.ts` finds the values again
    execution.work.recordUnique(key, this.table, index, this.#keyValues(values));
  }

  #changesKeys(before: SqlRow, after: SqlRow): boolean {
    if (areIdentical(this.referablePositions, before, after)) return false;
    return this.referablePositions.some((at) => !isSame(this.columnTypes[at], before[at] ?? null, after[at] ?? null));
  }

  /** See `TableIndexes`. */
  indexedValues(values: SqlRow, execution: ChangeExecution): MaybePromise<readonly SqlValue[] | undefined> {
    return this.#indexes.indexedValues(values, execution);
  }

  /** The entries that a stored row has in the other indexes. */
  entriesOf(values: SqlRow, key: Uint8Array, execution: ChangeExecution): MaybePromise<readonly TableEntry[]> {
    return this.#indexes.entriesOf(values, key, execution);
  }
}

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
