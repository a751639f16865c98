/**
 * Maintains the entries of one table's rows in its secondary indexes.
 * Leaves  uniqueness to the transaction, which rejects an existing entry; deferrable keys to `deferrable-keys.ts`;
 *         index/old-entry-exists to `old-entries.ts`.
 *
 * index/one-entry-per-row. After a statement each row has exactly one entry in each index, unless the index predicate
 *     excludes it. A GIN index has one for each term, and GiST and vector indexes have their own rules.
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
import { RangeLayout } from "../catalog/range-entries.ts";
import { hasEntries, type Index, isOrderedIndex, type Table, vectorMetricOf } from "../catalog/relation.ts";
import { type EncodedEntry, indexEntry, valuesOfEntry } from "../catalog/table-entries.ts";
import { modelOf, vectorEntry } from "../catalog/vector-entries.ts";
import { andThen, awaited, type Coroutine, eachInOrder, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import type { PlanContext, TableExpression } from "../query/query-plan.ts";
import { mapInOrder } from "../query/run/operator.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import { SqlError } from "../sql-error.ts";
import { stopProgram } from "../storage/point-reads.ts";
import { encodeRow, type StoredColumn } from "../values/row-codec.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { sizeOf } from "../values/value-size.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { recordOldEntry } from "./old-entries.ts";
import { areIdentical } from "./same-value.ts";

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
  /** The positions of all columns that its entries depend on. undefined: an expression reads the whole row. */
  readonly inputs: readonly number[] | undefined;
  readonly gin: ReturnType<typeof ginEncoder> | undefined;
  readonly exclusion: ExclusionLayout | undefined;
  readonly ranges: RangeLayout | undefined;
  readonly isVector: boolean;
}

export interface TableEntry extends EncodedEntry {
  readonly index: Index;
  readonly values: readonly SqlValue[];
}

export interface UpdatedRow {
  readonly key: Uint8Array;
  /** `key` itself, unless the row moves. */
  readonly newKey: Uint8Array;
  readonly before: SqlRow;
  readonly after: SqlRow;
}

export class TableIndexes {
  /** True if the entries of some index need expression evaluation. */
  readonly hasExpressions: boolean;
  readonly verifiesOldEntries: boolean;
  /** Maintaining the entries of a row reads no other entry. */
  readonly areIndependent: boolean;
  /** The positions of the plain and the INCLUDE columns of all indexes. */
  readonly usedPositions: readonly number[];
  readonly #table: Table;
  readonly #columns: readonly StoredColumn[];
  readonly #types: SqlTypes;
  readonly #writers: readonly IndexWriter[];
  /** Each index has exactly one ordered entry for each row, which consists of columns. */
  readonly #arePlain: boolean;
  /** The indexes whose old entries are verified. One that is not built yet may lack entries, like a vector index. */
  readonly #verified: readonly IndexWriter[];

  constructor(context: PlanContext, table: Table, columns: readonly StoredColumn[]) {
    this.#table = table;
    this.#columns = columns;
    this.#types = context.catalog.types;
    const indexes = table.indexes.filter((index) => index.storage !== table.rows.storage && hasEntries(index));
    const positions = new Map(table.columns.map(({ number }, i) => [number, i]));
    const writers = indexes.map((index) => this.#plan(context, index, (number) => positions.get(number) ?? -1));
    this.#writers = writers;
    this.hasExpressions = writers.some(
      ({ parts, where }) => where !== undefined || parts.some(({ expression }) => expression !== undefined),
    );
    this.#arePlain = !this.hasExpressions && indexes.every(isOrderedIndex);
    this.#verified = writers.filter(
      ({ index, parts, where, isVector }) =>
        index.state === "public" && !isVector && (where?.mayDrift === true || parts.some(mayDrift)),
    );
    this.verifiesOldEntries = this.#verified.length > 0;
    this.areIndependent =
      !this.verifiesOldEntries && table.indexes.every((index) => index.state === "public" && !isWaitedFor(index));
    this.usedPositions = writers.flatMap(({ parts, included }) => [...parts.map((it) => it.position), ...included]);
  }

  #plan(context: PlanContext, index: Index, positionOf: (number: number) => number): IndexWriter {
    const table = this.#table;
    const parts = index.key.map(({ column, expression }) => ({
      position: column === undefined ? -1 : positionOf(column),
      expression: expression && planStoredExpression(context, table, expression, { clause: "index expressions" }),
    }));
    const where = index.where && planStoredExpression(context, table, index.where, { clause: "index predicates" });
    const included = index.included.map(positionOf);
    const inputs = [
      ...parts.flatMap(({ position, expression }) => expression?.columns.map(positionOf) ?? position),
      ...(where?.columns.map(positionOf) ?? []),
      ...included,
    ];
    return {
      index,
      parts,
      where,
      included,
      includedColumns: index.included
        .toSorted((a, b) => a - b)
        .map((number) => this.#columns[positionOf(number)] as StoredColumn), // a column of the table
      inputs: inputs.includes(-1) ? undefined : inputs,
      gin: index.method === "gin" ? ginEncoder(index, this.#types) : undefined,
      exclusion: index.exclusionOperators && new ExclusionLayout(index, this.#types),
      ranges: index.storesRanges === true ? new RangeLayout(index, this.#types) : undefined,
      isVector: vectorMetricOf(index) !== undefined,
    };
  }

  insert(key: Uint8Array, values: SqlRow, execution: ChangeExecution): MaybePromise<void> {
    if (this.#writers.length === 0) return;
    return andThen(this.entriesOf(values, key, execution), (entries) => {
      for (const entry of entries) if (entry.index.state !== "delete-only") this.#insertEntry(entry, execution);
    });
  }

  update(row: UpdatedRow, execution: ChangeExecution): MaybePromise<void> {
    const { key, newKey, before, after } = row;
    const changed =
      newKey === key
        ? this.#writers.filter(({ inputs }) => inputs === undefined || !areIdentical(inputs, before, after))
        : this.#writers;
    if (changed.length === 0) return;
    return andThen(this.#oldEntries(before, key, execution, changed), (previous) =>
      andThen(this.entriesOf(after, newKey, execution, changed), (entries) => {
        const old = new Map(previous.map((entry) => [identityOf(entry), entry]));
        const replaced = eachInOrder(entries, (entry) => {
          const identity = identityOf(entry);
          const found = old.get(identity);
          old.delete(identity);
          return this.#replaceEntry(found, entry, row, execution);
        });
        // The index predicate now excludes the row, or it has lost these terms.
        return andThen(replaced, () => this.#removeEntries([...old.values()], execution));
      }),
    );
  }

  #replaceEntry(
    previous: TableEntry | undefined,
    entry: TableEntry,
    { key, newKey }: UpdatedRow,
    execution: ChangeExecution,
  ): MaybePromise<void> {
    if (previous === undefined || !equalBytes(previous.key, entry.key)) {
      return andThen(previous && this.#removeEntry(previous, execution), () => {
        if (entry.index.state !== "delete-only") this.#insertEntry(entry, execution);
      });
    }
    if (equalBytes(previous.value, entry.value)) return;
    this.#recordExclusion(entry, execution);
    return andThen(!mayBeShared(previous) || this.#owns(previous, execution), (isOwn) => {
      if (isOwn) {
        // Foreign keys and upserts lock key entries without holding the row lock.
        const locks = isKey(entry.index) || isWaitedFor(entry.index);
        if (!execution.writes.update(entry.key, entry.value, "no-key-update", locks))
          throw execution.work.duplicateOf(entry.key);
      } else if (!equalBytes(key, newKey)) this.#insertEntry(entry, execution); // index/moved-row
    });
  }

  remove(key: Uint8Array, values: SqlRow, execution: ChangeExecution): MaybePromise<void> {
    if (this.#writers.length === 0) return;
    const entries = this.#oldEntries(values, key, execution, this.#writers);
    return andThen(entries, (found) => this.#removeEntries(found, execution));
  }

  /** Like `entriesOf`, for a row that is updated or deleted. */
  #oldEntries(
    values: SqlRow,
    key: Uint8Array,
    execution: ChangeExecution,
    indexes: readonly IndexWriter[],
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
    const table = this.#table;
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
      const entries = yield* awaited(this.entriesOf(values, key, execution, [{ ...writer, where: undefined }]));
      return entries.filter((entry) => entry.key.length <= execution.statement.large.limits.keyBytesMax);
    } catch (error) {
      // A row whose key is invalid or too large has never been in the index. Input functions use many codes for that.
      if (error instanceof SqlError && !/^(?:08|40|53|57|58|XX00[12])/.test(error.sqlState)) return [];
      throw error;
    }
  }

  #insertEntry(entry: TableEntry, execution: ChangeExecution): void {
    const { index, key, value, values } = entry;
    this.#recordExclusion(entry, execution);
    if (index.isDeferrable === true && (index.nullsAreEqual || !values.includes(null)))
      execution.work.recordDeferrable(this.#table, index, { values: valuesOfEntry(key, value) });
    if (!entry.isUnique) return execution.statement.writes.add(key, value, false); // its key includes the row's key
    if (execution.statement.writes.stream === undefined)
      execution.work.recordUnique(entry.key, this.#table, entry.index, entry.values);
    if (!execution.writes.insert(entry.key, entry.value)) throw execution.work.duplicateOf(entry.key);
  }

  #recordExclusion({ index, key }: TableEntry, { work }: ChangeExecution): void {
    if (index.exclusionOperators !== undefined) work.recordDeferrable(this.#table, index, { values: key });
  }

  #removeEntries(entries: readonly TableEntry[], execution: ChangeExecution): MaybePromise<void> {
    return eachInOrder(entries, (entry) => this.#removeEntry(entry, execution));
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

  /** The entries that a stored row has. */
  entriesOf(
    values: SqlRow,
    key: Uint8Array,
    execution: ChangeExecution,
    indexes: readonly IndexWriter[] = this.#writers,
  ): MaybePromise<readonly TableEntry[]> {
    if (indexes.length === 0) return NO_ENTRIES;
    if (!this.#arePlain) return this.#evaluateEntries(values, key, execution, indexes);
    return indexes.map((writer) => {
      const columns = writer.parts.map(({ position }) => values[position] ?? null);
      return this.#entry(writer, columns, values, key);
    });
  }

  /** The values of the parts of the first index. undefined: its predicate excludes the row. */
  indexedValues(values: SqlRow, execution: ChangeExecution): MaybePromise<readonly SqlValue[] | undefined> {
    return this.#writers[0] && partsOf(this.#writers[0], values, execution);
  }

  #evaluateEntries(
    values: SqlRow,
    key: Uint8Array,
    execution: ChangeExecution,
    indexes: readonly IndexWriter[],
  ): MaybePromise<readonly TableEntry[]> {
    const entries: TableEntry[] = [];
    const add = (writer: IndexWriter, columns: readonly SqlValue[]): MaybePromise<void> => {
      const { index, gin, exclusion, ranges } = writer;
      if (writer.isVector) {
        return andThen(newestModel(index, execution), (model) => {
          if (model === null) return;
          execution.environment.budget.spend(model.quantizer.encodingWork);
          const entry = vectorEntry(index, model, columns[0], key);
          if (entry !== undefined) entries.push({ ...entry, index, values: columns });
        });
      }
      if (ranges !== undefined) {
        for (const entry of ranges.entriesOf(columns, key)) entries.push({ ...entry, index, values: columns });
      } else if (exclusion !== undefined) {
        for (const value of columns) checkIncludedSize(value);
        const entry = exclusion.entryOf(columns, key);
        if (entry !== undefined) entries.push({ ...entry, index, values: columns });
      } else if (gin === undefined) entries.push(this.#entry(writer, columns, values, key));
      for (const term of gin?.(columns, key, execution.environment.budget) ?? [])
        entries.push({ key: term, value: GIN_VALUE, isUnique: false, index, values: columns });
    };
    const added = eachInOrder(indexes, (writer) =>
      andThen(partsOf(writer, values, execution), (columns) => columns && add(writer, columns)),
    );
    return andThen(added, () => entries);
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
            includedColumns.map((column) => values[this.#columns.indexOf(column)] ?? null),
            includedColumns,
            this.#types,
          );
    const entry = indexEntry(index, columns, key, this.#types, more);
    return { key: entry.key, value: entry.value, isUnique: entry.isUnique, index, values: columns };
  }
}

function partsOf(
  { where, parts }: IndexWriter,
  values: SqlRow,
  execution: ChangeExecution,
): MaybePromise<readonly SqlValue[] | undefined> {
  const valueOf = ({ position, expression }: IndexPartWriter): MaybePromise<SqlValue> =>
    expression === undefined ? (values[position] ?? null) : expression.evaluate(values, execution);
  return andThen(where === undefined || where.evaluate(values, execution), (isIncluded) =>
    isIncluded === true ? mapInOrder(parts, valueOf) : undefined,
  );
}

const newestModel = (index: Index, execution: ChangeExecution): ReturnType<typeof modelOf> =>
  modelOf(index, (keys) => (execution.point === undefined ? execution.statement.getNewest(keys) : stopProgram()), true);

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
const identityOf = ({ index, key }: TableEntry): number | string =>
  index.method === "gin" || index.storesRanges === true ? keyName(key) : index.oid;

/** index/entry-owner: another row may have this entry. */
const mayBeShared = ({ index, isUnique }: TableEntry): boolean => isUnique && index.state !== "public";
