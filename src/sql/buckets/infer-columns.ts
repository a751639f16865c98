/**
 * Infers the columns of files: from the schemas of Parquet files, or from a sample of the first text file that has
 * rows. A column with only NULLs there gets its type from later values, however far they are. A value that does not fit
 * its column is an error.
 * Source  DuckDB's documentation, "CSV Auto Detection".
 *
 * Each value has a list of the types that accept it. A column gets the narrowest type that is in all its lists.
 */
import { kindOfJson, unquoteJson } from "../functions/json-slices.ts";
import { hasState, SqlError } from "../sql-error.ts";
import { dateType, timestampType, timestamptzType } from "../values/date-types.ts";
import { float8Type } from "../values/number-types.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlType } from "../values/sql-type.ts";
import { nameOfText } from "../values/text-types.ts";
import { COLUMNS_MAX, type CsvOptions, type CsvRow, csvPump, headerNames, isTsv } from "./csv-files.ts";
import { HeaderEvidence } from "./csv-header.ts";
import { isRounded } from "./exact-text.ts";
import { FILENAME, pathValues, type ReadOptions } from "./file-rows.ts";
import { linePump, withMembers } from "./json-lines.ts";
import { ParquetMemory } from "./parquet-files.ts";
import { sqlTypeText } from "./parquet-values.ts";
import { checkUnambiguous, located, type RecordPump, slicesOf } from "./record-pump.ts";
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

/** The names of the types that accept all values so far, narrowest first. Undefined: there were only NULLs. */
type Candidates = readonly string[] | undefined;

/** The sample ends after this many bytes, if it has two records by then. */
const SAMPLE_BYTES = 1024 * 1024;
/** The files after the first that are sampled for columns with only NULLs. */
const LATER_FILES_MAX = 9;
/** The Parquet files whose schemas are united. They include the first and the last. */
const SCHEMAS_MAX = 100;
const DELIMITERS = [",", "\t", ";", "|"];
/** The rows that decide the delimiter. */
const DIALECT_BYTES = 32 * 1024;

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
    const own = [...found.columns].map(([name, type]) => [name, options.isAllText === true ? "text" : type] as const);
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
      if (types !== undefined) sparse.set(name, common(known, types));
    }
  }
  return { ...first, columns: new Map([...first.columns, ...typedColumns([...sparse]).columns]) };
}

export const LIST_HINT = "Give the columns after the call, as in AS t(id bigint, name text).";

/** A directory's value is a key: `version=1.10` differs from `version=1.1`, and `status=F` is not false. */
function typesOfKey(text: string, environment: SqlEnvironment): readonly string[] {
  const isBoolean = text === "true" || text === "false";
  return typesOfText(text, environment).filter((type) => type === "int8" || isTime(type) || isBoolean);
}

async function pathColumns(
  { pause, environment }: FileContext,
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
      else if (text !== null) types.set(name, common(known, name === FILENAME ? [] : typesOfKey(text, environment)));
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
  readonly bytesMax?: number;
  /** The bytes count only once this is false. */
  readonly isSeeking?: () => boolean;
}

async function sample<R>(
  { buckets, pause }: FileContext,
  file: BucketFile,
  { pump, bytesMax = SAMPLE_BYTES, isSeeking }: SampleOptions<R>,
  visit: (record: R, number: number) => void,
): Promise<void> {
  let [bytes, number] = [0, 0];
  try {
    for await (const chunk of buckets.contents(file)) {
      for (const slice of slicesOf(chunk)) {
        for (const record of pump.push(slice)) visit(record, ++number);
        if (isSeeking?.() !== true && (bytes += slice.length) >= bytesMax && number >= 2) return;
        await pause();
      }
    }
    for (const record of pump.push(undefined)) visit(record, ++number);
  } finally {
    pump.close();
  }
}

async function jsonColumns(context: FileContext, file: BucketFile, options: InferOptions): Promise<InferredColumns> {
  const { examined, sought = [] } = options;
  const types = new Map<string, Candidates>();
  const isSeeking = (): boolean => [...sought].some((name) => types.get(name) === undefined);
  await sample(context, file, { pump: linePump(urlOf(file), context.environment), isSeeking }, (line, number) => {
    if (line.trim() === "") return;
    try {
      withMembers(line, context.environment, (members) => {
        for (const { key = "", text } of members) {
          if (examined?.has(key) === false) continue;
          if (types.set(key, withJson(types.get(key), text, context.environment)).size > COLUMNS_MAX)
            throw tooMany(file);
        }
      });
    } catch (error) {
      throw located(error, `${urlOf(file)}, line ${number}`);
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

const isTime = (type: string): boolean => /^(date|timestamp)/.test(type);

function withJson(known: Candidates, json: string, environment: SqlEnvironment): Candidates {
  const kind = kindOfJson(json);
  if (kind === "null") return known;
  if (kind === "object" || kind === "array") return ["jsonb"];
  if (kind !== "string") {
    const types = typesOfText(json, environment);
    return common(known, [...(types.length > 0 ? types : ["text"]), "jsonb"]);
  }
  const types = json.length < 50 ? typesOfText(unquoteJson(json) ?? "", environment) : [];
  return common(known, [...types.filter(isTime), "text", "jsonb"]);
}

async function csvColumns(context: FileContext, file: BucketFile, options: InferOptions): Promise<InferredColumns> {
  const { delimiter = await delimiterOf(context, file), examined, sought } = options;
  let first: CsvRow = [];
  let evidence: HeaderEvidence | undefined;
  /** Set if only some columns are examined. */
  let ownNames: readonly string[] = [];
  let known: readonly Candidates[] = [];
  const withRow = (row: CsvRow): typeof known =>
    first.map((_, i) => {
      const text = examined?.has(ownNames[i] ?? "") === false ? null : (row[i] ?? null);
      return text === null || known[i]?.length === 0
        ? known[i]
        : common(known[i], typesOfText(text, context.environment));
    });
  const namesOf = (header: boolean): readonly string[] => headerNames(header ? first : first.map(() => null), file);
  const isSeeking = (): boolean => ownNames.some((name, i) => known[i] === undefined && sought?.has(name) === true);
  await sample(context, file, { pump: csvPump(context, file, delimiter), isSeeking }, (row, number) => {
    if (number > 1) {
      known = withRow(row);
      return evidence?.add(row);
    }
    if ((first = row).length > COLUMNS_MAX) throw tooMany(file);
    if (options.header === undefined) evidence = new HeaderEvidence(row);
    else if (examined !== undefined) ownNames = namesOf(options.header);
  });
  const types = known.map((candidates) => candidates && narrowest(candidates));
  const { header = evidence?.hasHeader(types, withRow(first).map(narrowest), urlOf(file)) ?? true } = options;
  const names = namesOf(header);
  const ofData = header ? known : withRow(first);
  const found = typedColumns(names.map((name, i) => [name, ofData[i]]));
  return { ...found, header, delimiter, isHeaderOnly: header && types.length === 0 };
}

/**
 * The one that gives the most columns, and the same number in each row. Of two such, one that leaves no quotes, and
 * then the one that gives more numbers and other values with a type.
 */
async function delimiterOf(context: FileContext, file: BucketFile): Promise<string> {
  let best = { delimiter: ",", score: 0 };
  for (const delimiter of DELIMITERS) {
    let [width, rows, regular, fitsQuotes, leavesQuotes] = [0, 0, 0, true, false];
    let [values, typed] = [0, 0];
    const pump = csvPump(context, file, delimiter, (row) => {
      for (const text of values < COLUMNS_MAX ? row.slice(0, COLUMNS_MAX) : []) {
        values++;
        if (text !== null && typesOfText(text, context.environment).length > 0) typed++;
      }
      if (rows++ === 0) width = row.length;
      if (row.length === width) regular++;
      leavesQuotes ||= row.some((text) => text?.includes('"'));
    });
    await sample(context, file, { pump, bytesMax: DIALECT_BYTES }, () => undefined).catch((error: unknown) => {
      if (!hasState(error, "22P04")) throw error;
      fitsQuotes = false;
    });
    // A few malformed rows must be reported, and not turn the file into one column.
    if (width < 2 || 2 * regular <= rows) continue;
    if (delimiter === "\t" && isTsv(file)) return delimiter;
    // A decimal comma gives numbers too, as in `1;1,50`, so those count a little less.
    const tieBreaker = (leavesQuotes ? 0 : 0.5) + ((delimiter === "," ? 0.24 : 0.25) * typed) / values;
    const score = width + tieBreaker + (fitsQuotes ? COLUMNS_MAX * (regular === rows ? 2 : 1) : 0);
    if (score > best.score) best = { delimiter, score };
  }
  return best.delimiter;
}

const ISO_TIME = /^\d{4}-\d\d-\d\d([T ]\d\d:\d\d(?::\d\d(?:\.\d{1,30})?)?(Z|[+-]\d\d(?::?\d\d)?)?)?$/;

/** The types other than `text` that accept it. A number with a leading zero, such as a postal code, has none. */
function typesOfText(text: string, environment: SqlEnvironment): readonly string[] {
  if (text.length > 400) return [];
  if (/^-?(0|[1-9]\d*)$/.test(text)) {
    if (BigInt.asIntN(64, BigInt(text)) !== BigInt(text)) return ["numeric"];
    return isRounded(text) ? ["int8", "numeric"] : ["int8", "float8", "numeric"];
  }
  if (/^-?((0|[1-9]\d*)(\.\d*)?|\.\d+)(e[+-]?\d{1,3})?$/i.test(text))
    return !isRounded(text) && isValid(text, float8Type, environment) ? ["float8", "numeric"] : ["numeric"];
  if (/^(true|false|t|f)$/i.test(text)) return ["bool"];
  const [date, time, zone] = ISO_TIME.exec(text) ?? [];
  if (date === undefined) return [];
  if (time === undefined) return isValid(text, dateType, environment) ? ["date", "timestamp", "timestamptz"] : [];
  if (zone === undefined) return isValid(text, timestampType, environment) ? ["timestamp", "timestamptz"] : [];
  return isValid(text, timestamptzType, environment) ? ["timestamptz"] : [];
}

function isValid(text: string, type: SqlType, environment: SqlEnvironment): boolean {
  try {
    type.parse(text, -1, environment);
    return true;
  } catch (error) {
    if (error instanceof SqlError && error.sqlState.startsWith("22")) return false;
    throw error;
  }
}

const common = (known: Candidates, types: readonly string[]): Candidates =>
  known?.filter((type) => types.includes(type)) ?? types;

const narrowest = (known: Candidates): string => known?.[0] ?? "text";
