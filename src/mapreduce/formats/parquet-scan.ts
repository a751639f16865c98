/**
 * Reads a split of a Parquet file as the records of a job. It is loaded on first use.
 *
 * job-input/row-group-ownership. A row group belongs to the split that contains its first byte.
 */
import { type Column, type ColumnType, typeName } from "../../formats/columns.ts";
import type { Compression } from "../../formats/compression.ts";
import { comparisonWith, holds } from "../../formats/conditions.ts";
import { FormatError } from "../../formats/format-error.ts";
import type { Condition, FileSource, ParquetFile, RowBatch } from "../../formats/parquet/parquet.ts";
import { openParquet } from "../../formats/parquet/parquet-reader.ts";
import { recordOfColumns, recordOfFields } from "../../formats/record-maker.ts";
import type { Range, RecordSink } from "../../formats/text/record-reader.ts";
import type { ScanPosition } from "./format.ts";
import { partitionsOf, withPartitions } from "./text-options.ts";

export interface ScanOptions {
  readonly compression: Compression;
  /** Undefined: all. */
  readonly columns: readonly string[] | undefined;
  readonly conditions: readonly Condition[];
  readonly hive: boolean;
  /** Whether a record is a `ParquetBatch` instead of a row. */
  readonly isBatched: boolean;
}

interface Selection {
  readonly file: ParquetFile;
  /** The file's columns that are read: first the `shown` ones of the records, then those that only conditions need. */
  readonly columns: readonly Column[];
  readonly shown: number;
  readonly conditions: readonly Condition[];
}

/** Their values are strings that do not compare as text. Only the file can tell that a directory has one of them. */
const STRING_TYPES: readonly ColumnType[] = [
  { type: "decimal", precision: 76, scale: 76 },
  { type: "time" },
  { type: "uuid" },
];

/** Directories have no types. Their times have a space, as in `at=2026-01-31 12%3A00%3A00`, and records have a `T`. */
function compareDirectory(text: string, value: Condition["value"]): number {
  if (typeof value === "number" || typeof value === "bigint") {
    const number = /^-?\d+$/.test(text) ? BigInt(text) : text.trim() === "" ? Number.NaN : Number(text);
    return comparisonWith({ type: "double" }, value)?.(number) ?? Number.NaN;
  }
  if (typeof value === "boolean") return comparisonWith({ type: "string" }, String(value))?.(text.toLowerCase()) ?? 0;
  const byTime = comparisonWith({ type: "timestamp", isUtc: true }, value)?.(text) ?? Number.NaN;
  return Number.isNaN(byTime) ? (comparisonWith({ type: "string" }, value)?.(text) ?? Number.NaN) : byTime;
}

/** Undefined: the conditions exclude the file's directory. It is opened only if that depends on a type. */
async function select(source: FileSource, options: ScanOptions): Promise<Selection | undefined> {
  const partitions = partitionsOf(source.path, options);
  const isExcluded = ({ column, operator, value }: Condition, types: readonly ColumnType[]): boolean => {
    const text = partitions.get(column);
    if (typeof text !== "string") return text === null;
    const signs = types.map((type) => comparisonWith(type, value)?.(text) ?? Number.NaN);
    return ![compareDirectory(text, value), ...signs].some((sign) => holds(operator, sign));
  };
  if (options.conditions.some((condition) => isExcluded(condition, STRING_TYPES))) return undefined;
  const file = await openParquet(source, options);
  const stored = new Map(file.columns.map((column) => [column.name, column]));
  const typesOf = ({ column }: Condition): readonly ColumnType[] =>
    STRING_TYPES.filter(({ type }) => type === stored.get(column)?.type.type);
  if (options.conditions.some((condition) => isExcluded(condition, typesOf(condition)))) return undefined;
  // A record has the file's value where a directory has one too, so that must also meet the condition.
  const conditions = options.conditions.filter(({ column }) => stored.has(column) || !partitions.has(column));
  const shown = new Set(options.columns?.filter((name) => stored.has(name) || !partitions.has(name)) ?? stored.keys());
  const columns = [...new Set([...shown, ...conditions.map(({ column }) => column)])].map((name) => {
    const column = stored.get(name);
    if (column !== undefined) return column;
    const known = [...stored.keys(), ...partitions.keys()].slice(0, 50).join(", ");
    throw new FormatError(`Cannot read ${source.path}: it has no column "${name}"; choose from ${known}`);
  });
  return { file, columns, shown: shown.size, conditions };
}

export async function columnsOf(source: FileSource, options: ScanOptions): Promise<readonly Column[] | undefined> {
  return (await select(source, options))?.columns;
}

/** Yields after each batch, with the part of the split's bytes that the batch stands for. */
export async function* scan(
  source: FileSource,
  { start, end }: Range,
  sink: RecordSink<unknown>,
  position: ScanPosition,
  options: ScanOptions,
): AsyncGenerator<number, void, undefined> {
  const selection = await select(source, options);
  if (selection === undefined) return;
  const { file, columns, shown, conditions } = selection;
  const names = columns.map(({ name }) => name);
  const matches = matcherOf(source.path, selection);
  const target = { sink, position, matches, names: names.slice(0, shown), path: source.path };
  const deliver = options.isBatched ? batchDelivery(target, options) : rowDelivery(target, options);
  for (const [index, { offset, firstRow, rowCount }] of file.rowGroups.entries()) {
    if (offset < start || offset >= end) continue; // job-input/row-group-ownership
    const bytes = Math.max(0, (file.rowGroups[index + 1]?.offset ?? source.size) - offset);
    position.row = firstRow;
    if (!file.mayMatch(index, conditions)) yield bytes;
    else {
      for await (const batch of file.read(index, names)) {
        deliver(batch);
        yield Math.floor((bytes * batch.rowCount) / rowCount);
      }
    }
  }
}

type Matcher = (columns: RowBatch["columns"], row: number) => boolean;

function matcherOf(path: string, { columns, conditions }: Selection): Matcher | undefined {
  const tests = conditions.map(({ column, operator, value }): Matcher => {
    const index = columns.findIndex(({ name }) => name === column);
    const { type } = columns[index] as Column; // `select` has added it
    const compare = comparisonWith(type, value);
    if (compare !== undefined) return (values, row) => holds(operator, compare(values[index]?.[row]));
    throw new FormatError(
      `Cannot read ${path}: its column "${column}" of type ${typeName(type)} cannot be compared with ` +
        `the ${typeof value} ${String(value)}; change \`where\`, or filter in \`map\``,
    );
  });
  return tests.length === 0 ? undefined : (values, row) => tests.every((test) => test(values, row));
}

interface Target {
  readonly sink: RecordSink<unknown>;
  readonly position: ScanPosition;
  readonly matches: Matcher | undefined;
  /** Of the first columns of a batch, which are those of the records. */
  readonly names: readonly string[];
  readonly path: string;
}

type Delivery = (batch: RowBatch) => void;

function rowDelivery({ sink: given, position, matches, names, path }: Target, options: ScanOptions): Delivery {
  const make = recordOfColumns(names);
  const sink = withPartitions(given, path, options);
  return ({ columns, rowCount }) => {
    for (let row = 0; row < rowCount; row++, position.row++)
      if (matches === undefined || matches(columns, row)) sink.record(make(columns, row));
  };
}

function batchDelivery({ sink, position, matches, names, path }: Target, options: ScanOptions): Delivery {
  const partitions = [...partitionsOf(path, options)].filter(([name]) => !names.includes(name));
  const make = recordOfFields([...names, ...partitions.map(([name]) => name)]);
  return ({ columns, rowCount: all }) => {
    const rows = matches && Array.from({ length: all }, (_, row) => row).filter((row) => matches(columns, row));
    const rowCount = rows?.length ?? all;
    const arrays = columns.slice(0, names.length).map((values) => rows?.map((row) => values[row]) ?? arrayOf(values));
    for (const [, value] of partitions) arrays.push(new Array<unknown>(rowCount).fill(value));
    if (rowCount > 0) sink.record({ rowCount, columns: make(arrays, 0) });
    position.row += all;
  };
}

/** The encoding of a page decides whether its numbers are in a typed array, which a map should not notice. */
function arrayOf(values: ArrayLike<unknown>): unknown[] {
  if (Array.isArray(values)) return values;
  const array = new Array<unknown>(values.length);
  for (let i = 0; i < array.length; i++) array[i] = values[i];
  return array;
}
