/** Parquet files as rows. Only the needed columns are read, and only the row groups that may have matching rows. */
import { type Column, checkSameColumns, type FileColumns } from "../../formats/columns.ts";
import type { Condition, ParquetFile } from "../../formats/parquet/parquet.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { extraColumn } from "./json-lines.ts";
import { exactConverter, parquetConditions, sqlConverter } from "./parquet-values.ts";
import {
  checkUnambiguous,
  type FileBatch,
  type FileRead,
  located,
  missingColumn,
  positionsOf,
  unlistedColumn,
} from "./record-pump.ts";
import { type BucketFile, type FileContext, urlOf } from "./sql-buckets.ts";

const BATCH_ROWS = 512;
/** The row groups whose statistics are checked in one step. */
const SKIPPED_GROUPS = 64;
const COMPARISONS_MAX = 32;

/** The memory of one open file (bucket-sql/bounded-steps). */
export class ParquetMemory {
  readonly #context: FileContext;
  heldBytes = 0;

  constructor(context: FileContext) {
    this.#context = context;
  }

  async open(file: BucketFile): Promise<ParquetFile> {
    const { buckets, environment, pause } = this.#context;
    const { openParquet } = await import("../../formats/parquet/parquet-reader.ts");
    const source = {
      path: urlOf(file),
      size: file.size,
      read: (from: number, to: number) => buckets.read(file, from, to),
    };
    const onMemory = (bytes: number): void => {
      if (bytes < 0) environment.budget.release(-bytes);
      else environment.budget.hold(bytes);
      this.heldBytes += bytes;
    };
    return await openParquet(source, { compression: buckets.compression, pause, onMemory });
  }

  releaseTo(bytes: number): void {
    this.#context.environment.budget.release(this.heldBytes - bytes);
    this.heldBytes = bytes;
  }
}

export class ParquetFiles {
  readonly #context: FileContext;
  #first: FileColumns | undefined;
  /** With `isUnion`, by the position of a field: its column in the first file that has it. */
  readonly #firstOfField = new Map<number, FileColumns>();

  constructor(context: FileContext) {
    this.#context = context;
  }

  async *read(read: FileRead): AsyncGenerator<FileBatch, void, undefined> {
    const memory = new ParquetMemory(this.#context);
    try {
      const parquet = await memory.open(read.file);
      const footerBytes = memory.heldBytes;
      const sources = this.#sourcesOf(read, parquet);
      const names = [...new Set(sources.map(({ name }) => name))];
      const conditions = this.#conditionsOf(read, sources);
      for (const [group, { firstRow }] of parquet.rowGroups.entries()) {
        if (!parquet.mayMatch(group, conditions)) {
          if (group % SKIPPED_GROUPS === SKIPPED_GROUPS - 1) await this.#context.pause();
          continue;
        }
        let first = firstRow;
        for await (const { rowCount, columns } of parquet.read(group, names)) {
          const filled = sources.map((source) => ({ ...source, values: columns[names.indexOf(source.name)] ?? [] }));
          for (let at = 0; at < rowCount;) {
            const batch = this.#batchOf(read, filled, { first, from: at, to: Math.min(rowCount, at + BATCH_ROWS) });
            at += batch.rows.length;
            yield batch;
          }
          first += rowCount;
        }
        memory.releaseTo(footerBytes);
      }
    } finally {
      memory.releaseTo(0);
    }
  }

  #sourcesOf(
    { file, fields, isNeeded, isFixed, isExact, isComplete, isUnion, load }: FileRead,
    { columns }: ParquetFile,
  ): readonly Source[] {
    const path = urlOf(file);
    const names = columns.map(({ name }) => name);
    const positions = positionsOf(fields, names);
    checkUnambiguous(names, positions, "parquet", path);
    const fieldNames = new Set(isUnion === true ? fields.map(({ name }) => name) : []);
    // A column whose exact name another field has does not also fill one that differs in case.
    const found = positions.map((at, i) =>
      names[at] !== fields[i]?.name && fieldNames.has(names[at] ?? "") ? undefined : columns[at],
    );
    const used = { path, columns: columns.filter((column) => found.includes(column)) };
    const first = (this.#first ??= used);
    // COPY gives a missing column its default.
    if (load?.isStrict === true) checkSameColumns(sharedWith(first, used), sharedWith(used, first));
    else if (isUnion !== true) checkSameColumns(first, used);
    const extra =
      (load?.isStrict ?? isComplete) === true ? columns.find((column) => !found.includes(column)) : undefined;
    if (extra !== undefined) throw (load === undefined ? unlistedColumn : extraColumn)(extra.name, path);
    return fields.flatMap((field, position) => {
      const column = found[position];
      if (isFixed[position] === true && (load === undefined || column === undefined)) return [];
      if (column === undefined && (load?.isStrict ?? isUnion) === true) return [];
      if (column === undefined) throw missingColumn(path, field.name, names);
      if (isNeeded[position] !== true) return [];
      if (isUnion === true) this.#checkSameType(position, { path, columns: [{ ...column, name: field.name }] });
      const converter = isExact === true ? exactConverter : sqlConverter;
      return { ...column, position, convert: converter(column.type, field, this.#context.environment) };
    });
  }

  #checkSameType(position: number, own: FileColumns): void {
    const first = this.#firstOfField.get(position);
    if (first === undefined) this.#firstOfField.set(position, own);
    else checkSameColumns(first, own);
  }

  #conditionsOf({ fields, comparisons = [] }: FileRead, sources: readonly Source[]): readonly Condition[] {
    return comparisons.slice(0, COMPARISONS_MAX).flatMap((comparison) => {
      const column = sources.find(({ position }) => position === comparison.position);
      const field = fields[comparison.position];
      return column && field ? parquetConditions(column, field, comparison, this.#context.environment) : [];
    });
  }

  /** Ends early when the statement is due to yield. `first`: the number of rows before the values. */
  #batchOf(
    { file, fields, load }: FileRead,
    sources: readonly (Source & { readonly values: ArrayLike<unknown> })[],
    { first, from, to }: { readonly first: number; readonly from: number; readonly to: number },
  ): FileBatch {
    const { budget } = this.#context.environment;
    const whereOf = (index: number): string => `${urlOf(file)}, row ${first + from + index + 1}`;
    const rows: SqlValue[][] = [];
    for (let at = from; at < to && (at === from || !budget.isDue); at++) {
      const row = new Array<SqlValue>(fields.length).fill(load?.missing ?? null);
      for (const { name, position, convert, values } of sources) {
        const value = values[at] ?? null;
        try {
          row[position] = value === null ? null : convert(value);
        } catch (error) {
          throw located(error, `${whereOf(at - from)}, column ${name}`, "Use a type that fits the values of the file.");
        }
      }
      budget.spend(VALUE_WORK * sources.length);
      rows.push(row);
    }
    return { rows, whereOf };
  }
}

function sharedWith({ path, columns }: FileColumns, other: FileColumns): FileColumns {
  const names = new Set(other.columns.map(({ name }) => name));
  return { path, columns: columns.filter(({ name }) => names.has(name)) };
}

/** About 200 nanoseconds. */
const VALUE_WORK = 200;

/** A column of the file, and the position of its field. */
interface Source extends Column {
  readonly position: number;
  readonly convert: (value: unknown) => SqlValue;
}
