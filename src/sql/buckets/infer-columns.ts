/**
 * Infers the columns of files: from the schemas of Parquet files, or from a sample of the first text file that has
 * rows. A column with only NULLs there gets its type from later values, however far they are. A value that does not fit
 * its column is an error. `formats/text/column-types.ts` has the rules for one column.
 */
import { type Candidates, commonTypes, isTimeType, narrowest, typesOfText } from "../../formats/text/column-types.ts";
import { CsvColumns } from "../../formats/text/csv-columns.ts";
import type { CsvLayout } from "../../formats/text/csv-layout.ts";
import { UnclearError } from "../../formats/text/file-options.ts";
import type { JsonFile } from "../../formats/text/json-file.ts";
import { SqlError } from "../sql-error.ts";
import { nameOfText } from "../values/text-types.ts";
import { COLUMNS_MAX, type CsvOptions, csvPump } from "./csv-files.ts";
import { FILENAME, pathValues, type ReadOptions } from "./file-rows.ts";
import { withJson } from "./json-types.ts";
import { linePump, withMembers } from "./json-lines.ts";
import { ParquetMemory } from "./parquet-files.ts";
import { sqlTypeText } from "./parquet-values.ts";
import {
  checkUnambiguous,
  located,
  missingColumn,
  type RecordPump,
  slicesOf,
  spellForSql,
  withoutNul,
} from "./record-pump.ts";
import { type BucketFile, type FileContext, fileError, filesAt, urlOf } from "./sql-buckets.ts";

export interface InferredColumns extends CsvOptions {
  /** The type of each column, as in a column definition. */
  readonly columns: ReadonlyMap<string, string>;
  readonly isHeaderOnly?: boolean;
  /** Some Parquet files lack columns that others have. */
  readonly isUnion?: boolean;
  /** Of a text file. */
  readonly candidates?: ReadonlyMap<string, Candidates>;
}

interface InferOptions extends ReadOptions {
  readonly isAllText?: boolean | undefined;
  /** The statement uses no other columns. Default: it may use all. */
  readonly usedNames?: ReadonlySet<string> | undefined;
  /** The only columns whose types are inferred. Default: all. */
  readonly examined?: ReadonlySet<string>;
  /** The sample continues until each of these columns has a value. */
  readonly sought?: ReadonlySet<string>;
}

/** The sample ends after this many bytes, if it has two records by then. */
const SAMPLE_BYTES = 1024 * 1024;
/** The files after the first that are sampled for columns with only NULLs. */
const LATER_FILES_MAX = 9;
/** The Parquet files whose schemas are united. They include the first and the last. */
const SCHEMAS_MAX = 100;

export async function inferColumns(context: FileContext, url: string, options: InferOptions): Promise<InferredColumns> {
  try {
    const files = await filesAt(context, url, options.isGlob);
    const [file, found] = (await firstColumns(context, files, options)) ?? [];
    if (file === undefined || found === undefined)
      throw new SqlError("22023", `cannot infer the columns of "${url}", because it has no rows`, { hint: LIST_HINT });
    if (options.hasFilename === true && found.columns.has(FILENAME)) {
      throw new SqlError("42701", `${urlOf(file)} already has a column "${FILENAME}"`, {
        hint: "Omit the option filename.",
      });
    }
    const { textColumns = [], isAllText = false } = options;
    const unknown = textColumns.find((name) => !found.columns.has(name));
    if (unknown !== undefined) throw missingColumn(urlOf(file), unknown, [...found.columns.keys()]);
    const own = [...found.columns].map(
      ([name, type]) => [name, isAllText || textColumns.includes(name) ? "text" : type] as const,
    );
    const columns = new Map([...own, ...(await pathColumns(context, files, options))]);
    const names = [...columns.keys()];
    checkUnambiguous(names, names.keys(), options.format, urlOf(file));
    const invalid = names.find((name) => name === "" || name.includes("\0"));
    if (invalid === undefined)
      return { ...found, columns: new Map([...columns].map(([name, type]) => [nameOfText(name), type])) };
    throw new SqlError("42622", `"${invalid.slice(0, 100)}" in ${urlOf(file)} is not a valid column name`, {
      hint: LIST_HINT,
    });
  } catch (error) {
    throw fileError(error);
  }
}

/** A file with only a header has no types, so it decides only if no file has rows. */
async function firstColumns(
  context: FileContext,
  files: readonly BucketFile[],
  options: InferOptions,
): Promise<readonly [BucketFile, InferredColumns] | undefined> {
  let untyped: readonly [BucketFile, InferredColumns] | undefined;
  for (const [i, file] of files.entries()) {
    const found = await columnsOf(context, file, options);
    if (found.columns.size === 0) continue;
    if (options.format === "parquet")
      return [file, options.isUnion === true ? await withLaterColumns(context, found, files.slice(i + 1)) : found];
    if (found.isHeaderOnly !== true)
      return [file, options.isAllText === true ? found : await withLaterTypes(context, found, files.slice(i), options)];
    untyped ??= [file, found];
  }
  return untyped;
}

function columnsOf(context: FileContext, file: BucketFile, options: InferOptions): Promise<InferredColumns> {
  return { csv: csvColumns, json: jsonColumns, parquet: parquetColumns }[options.format](context, file, options);
}

/** A malformed file is reported if the statement reads it. */
function unlessMalformed(error: unknown): undefined {
  const failure = fileError(error);
  if (!(failure instanceof SqlError) || !/^(22|54)/.test(failure.sqlState)) throw error;
}

async function withLaterColumns(
  context: FileContext,
  first: InferredColumns,
  files: readonly BucketFile[],
): Promise<InferredColumns> {
  const columns = new Map(first.columns);
  const stride = Math.ceil(files.length / (SCHEMAS_MAX - 1));
  let isUnion = false;
  for (const file of files.filter((_, i) => (files.length - 1 - i) % stride === 0)) {
    const later = await parquetColumns(context, file).catch(unlessMalformed);
    const known = new Set([...columns.keys()].map((name) => name.toLowerCase()));
    for (const [name, type] of later?.columns ?? []) {
      isUnion ||= !columns.has(name);
      if (!known.has(name.toLowerCase())) columns.set(name, type);
    }
    isUnion ||= later !== undefined && later.columns.size !== columns.size;
    if (columns.size > COLUMNS_MAX) throw tooMany(file);
    await context.pause();
  }
  return { columns, isUnion };
}

/** As `text`, the numbers of a sparse column would be compared as strings. `files` begin with that of `first`. */
async function withLaterTypes(
  context: FileContext,
  first: InferredColumns,
  files: readonly BucketFile[],
  options: InferOptions,
): Promise<InferredColumns> {
  const sparse = new Map([...(first.candidates ?? [])].filter(([, known]) => known === undefined));
  const { header, delimiter } = first;
  const isUsed = (name: string): boolean => options.usedNames?.has(nameOfText(name)) ?? true;
  for (const [i, file] of sparse.size === 0 ? [] : files.entries()) {
    const sought = new Set([...sparse].flatMap(([name, known]) => (known === undefined && isUsed(name) ? name : [])));
    if (sought.size === 0 && i > LATER_FILES_MAX) break;
    if (sought.size === 0 && i === 0) continue;
    const examined = { ...options, header, delimiter, examined: new Set(sparse.keys()), sought };
    const later = await columnsOf(context, file, examined).catch(unlessMalformed);
    for (const [name, known] of sparse) {
      const types = later?.candidates?.get(name);
      if (types !== undefined) sparse.set(name, commonTypes(known, types));
    }
  }
  return { ...first, columns: new Map([...first.columns, ...typedColumns([...sparse]).columns]) };
}

export const LIST_HINT = "Give the columns after the call, as in AS t(id bigint, name text).";

/** A directory's value is a key: `version=1.10` differs from `version=1.1`, and `status=F` is not false. */
function typesOfKey(text: string): readonly string[] {
  const isBoolean = text === "true" || text === "false";
  return typesOfText(text).filter((type) => type === "int8" || isTimeType(type) || isBoolean);
}

async function pathColumns(
  { pause }: FileContext,
  files: readonly BucketFile[],
  options: ReadOptions,
): Promise<ReadonlyMap<string, string>> {
  const types = new Map<string, Candidates>();
  for (const [i, file] of files.entries()) {
    const values = pathValues(file, options);
    if (i === 0) for (const name of values.keys()) types.set(name, undefined);
    for (const [name, known] of types) {
      const text = values.get(name);
      if (text === undefined) types.delete(name);
      else if (text !== null) types.set(name, commonTypes(known, name === FILENAME ? [] : typesOfKey(text)));
    }
    if (i % 500 === 499) await pause();
  }
  return new Map([...types].map(([name, known]) => [name, narrowest(known)]));
}

async function parquetColumns(context: FileContext, file: BucketFile): Promise<InferredColumns> {
  const memory = new ParquetMemory(context);
  try {
    const { columns } = await memory.open(file);
    if (columns.length > COLUMNS_MAX) throw tooMany(file);
    return { columns: new Map(columns.map(({ name, type }) => [name, sqlTypeText(type)])) };
  } finally {
    memory.releaseTo(0);
  }
}

const tooMany = (file: BucketFile): SqlError =>
  new SqlError("54011", `${urlOf(file)} has more than ${COLUMNS_MAX} columns`, { hint: LIST_HINT });

interface SampleOptions<R> {
  readonly pump: RecordPump<R>;
  /** The bytes count only once this is false. */
  readonly isSeeking?: () => boolean;
}

async function sample<R>(
  { buckets, pause }: FileContext,
  file: BucketFile,
  { pump, isSeeking }: SampleOptions<R>,
  visit: (record: R, line: number) => void,
): Promise<void> {
  let bytes = 0;
  const push = (slice: Uint8Array | undefined): void => {
    for (const [i, record] of pump.push(slice).entries()) visit(record, pump.lines[i] ?? 0);
  };
  try {
    for await (const chunk of buckets.contents(file)) {
      for (const slice of slicesOf(chunk)) {
        push(slice);
        if (isSeeking?.() !== true && (bytes += slice.length) >= SAMPLE_BYTES && pump.count >= 2) return;
        await pause();
      }
    }
    push(undefined);
  } finally {
    pump.close();
  }
}

async function jsonColumns(context: FileContext, file: BucketFile, options: InferOptions): Promise<InferredColumns> {
  const { examined, sought = [] } = options;
  const types = new Map<string, Candidates>();
  const isSeeking = (): boolean => [...sought].some((name) => types.get(name) === undefined);
  let reader: JsonFile | undefined;
  const pump = linePump(urlOf(file), context.environment, options, (opened) => void (reader = opened));
  await sample(context, file, { pump, isSeeking }, (line, number) => {
    if (line.trim() === "") return;
    try {
      withMembers(line, context.environment, (members) => {
        for (const { key = "", text } of members) {
          if (examined?.has(key) === false) continue;
          if (types.set(key, withJson(types.get(key), text, reader?.style)).size > COLUMNS_MAX) throw tooMany(file);
        }
      });
    } catch (error) {
      throw located(error, pump.whereOf(number));
    }
  });
  return typedColumns([...types]);
}

function typedColumns(types: readonly (readonly [string, Candidates])[]): InferredColumns {
  return {
    columns: new Map(types.map(([name, known]) => [name, narrowest(known)])),
    candidates: new Map(types),
  };
}

async function csvColumns(context: FileContext, file: BucketFile, options: InferOptions): Promise<InferredColumns> {
  const { examined, sought } = options;
  let layout: CsvLayout | undefined;
  let columns: CsvColumns | undefined;
  let ownNames: readonly string[] = [];
  const isSeeking = (): boolean =>
    ownNames.some((name, i) => sought?.has(name) === true && columns?.hasValue(i) === false);
  const pump = csvPump(context, file, options, (found) => void (layout = found));
  await sample(context, file, { pump, isSeeking }, (row) => {
    if (columns !== undefined || layout === undefined) return columns?.add(row);
    if (row.length > COLUMNS_MAX) throw tooMany(file);
    columns = new CsvColumns(layout, row, options.header, examined);
    ownNames = columns.namesOf(options.header ?? true);
  });
  try {
    const { header = true, names = [], candidates = [] } = columns?.result() ?? {};
    const found = typedColumns(names.map((name, i) => [withoutNul(name), candidates[i]]));
    return { ...found, header, delimiter: layout?.delimiter, isHeaderOnly: header && pump.count < 2 };
  } catch (error) {
    if (!(error instanceof UnclearError)) throw error;
    throw new SqlError("22023", error.message, {
      where: pump.whereOf(error.line ?? 1),
      hint: `${error.advice(spellForSql)}.`,
    });
  }
}
