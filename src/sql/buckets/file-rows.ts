/**
 * The rows of the files that a path matches, for `read_csv`, `read_json`, `read_parquet` and COPY.
 *
 * bucket-sql/bounded-steps. Files are decoded in slices, between which the statement yields to the event loop and
 *     checks for cancellation. What the decoder retains is charged to the statement's memory budget.
 * bucket-sql/one-version. The scans of one execution of a statement read one version of a file, or the statement
 *     fails. To bound its memory, it remembers only as many files as one path may match.
 * bucket-sql/no-lost-column. A statement that uses whole rows with inferred columns fails at a column that they lack.
 */
import { partitionValues } from "../../formats/hive.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { CsvFiles, type CsvOptions } from "./csv-files.ts";
import { checkExact } from "./exact-text.ts";
import { JsonLines } from "./json-lines.ts";
import { ParquetFiles } from "./parquet-files.ts";
import {
  checkUnambiguous,
  type FileBatch,
  type FileField,
  type FileRead,
  located,
  positionsOf,
  slicesOf,
  withoutNul,
} from "./record-pump.ts";
import {
  type BucketFile,
  checkVersion,
  type FileContext,
  type FileFormat,
  fileError,
  filesAt,
  urlOf,
} from "./sql-buckets.ts";

export interface ReadOptions extends CsvOptions {
  readonly format: FileFormat;
  /** The column `filename` has the path of each row's file. */
  readonly hasFilename?: boolean | undefined;
  /** False: the path names one file, and is no pattern. Default true. */
  readonly isGlob?: boolean | undefined;
  readonly isExact?: FileRead["isExact"];
  readonly isComplete?: FileRead["isComplete"];
  readonly isUnion?: FileRead["isUnion"];
  readonly comparisons?: FileRead["comparisons"];
  /** Set for COPY. A field that the file lacks gets `missing`. With `isStrict`, each of its columns needs a field. */
  readonly load?: FileRead["load"];
}

export const FILENAME = "filename";

/** The columns that a file gets from its path. */
export function pathValues(file: BucketFile, { hasFilename }: ReadOptions): ReadonlyMap<string, string | null> {
  const values = new Map(partitionValues(file.path.slice(file.path.indexOf("/") + 1)));
  return hasFilename === true ? values.set(FILENAME, urlOf(file)) : values;
}

/** Rows have a value for each field, which may be NULL if the field is not needed. */
export async function* fileRows(
  context: FileContext,
  url: string,
  options: ReadOptions,
  fields: readonly FileField[],
  isNeeded: readonly boolean[],
): AsyncGenerator<FileBatch, void, undefined> {
  const longKeys = new Map<number, string>();
  const reader =
    options.format === "parquet"
      ? new ParquetFiles(context)
      : options.format === "csv"
        ? new CsvFiles(context, options)
        : { read: (read: FileRead) => jsonBatches(context, read, options, longKeys) };
  try {
    for (const file of await filesAt(context, url, options.isGlob)) {
      checkVersion(context, file);
      const fixed = fixedValues(context, file, options, fields);
      const { load, comparisons, isExact, isComplete, isUnion } = options;
      const read = {
        file,
        fields,
        isNeeded,
        load,
        comparisons,
        isExact,
        isComplete,
        isUnion,
        isFixed: fixed.map((value) => value !== undefined),
      };
      const hasFixed = read.isFixed.includes(true);
      // COPY loads what the file has: a table may have been exported to a directory that is named after a column.
      const isKept = (value: SqlValue): boolean => load !== undefined && value !== load.missing;
      const complete = (row: SqlRow): SqlRow =>
        row.map((value, i) => (fixed[i] === undefined || isKept(value) ? value : fixed[i]));
      for await (const batch of reader.read(read)) {
        if (batch.rows.length > 0) yield hasFixed ? { ...batch, rows: batch.rows.map(complete) } : batch;
        await context.pause(); // bucket-sql/bounded-steps
      }
    }
  } catch (error) {
    throw fileError(error);
  }
}

function fixedValues(
  { environment }: FileContext,
  file: BucketFile,
  options: ReadOptions,
  fields: readonly FileField[],
): readonly (SqlValue | undefined)[] {
  const values = pathValues(file, options);
  const [names, texts] = [[...values.keys()], [...values.values()]];
  if (options.hasFilename === true && !fields.some(({ name }) => name === FILENAME))
    throw new SqlError("42703", `the column definition list has no column "${FILENAME}"`);
  const exactNames = new Set(fields.map(({ name }) => name));
  const positions = positionsOf(fields, names);
  checkUnambiguous(names, positions, options.format, urlOf(file));
  return fields.map((field, i) => {
    const { name, type, typmod } = field;
    const at = positions[i] ?? -1;
    // An exact name takes precedence over one that differs in case.
    const text = names[at] !== name && exactNames.has(names[at] ?? "") ? undefined : texts[at];
    try {
      if (typeof text !== "string") return text;
      const value = type.parse(withoutNul(text), typmod, environment);
      if (options.isExact === true) checkExact(text, field, environment);
      return value;
    } catch (error) {
      throw located(error, `${urlOf(file)}, column ${name} in its path`);
    }
  });
}

async function* jsonBatches(
  { buckets, environment }: FileContext,
  { file, fields, load, isExact, isComplete, isNeeded }: FileRead,
  options: ReadOptions,
  longKeys: Map<number, string>,
): AsyncGenerator<FileBatch, void, undefined> {
  const { missing = null, isStrict = false } = load ?? {};
  const lines = new JsonLines({
    label: urlOf(file),
    fields,
    missing,
    isStrict,
    isComplete,
    isExact,
    longKeys,
    file: options,
    convertsDates: load === undefined ? isNeeded : undefined,
    environment,
  });
  try {
    for await (const chunk of buckets.contents(file)) for (const slice of slicesOf(chunk)) yield lines.push(slice);
    yield lines.push(undefined);
  } finally {
    lines.close();
  }
}
