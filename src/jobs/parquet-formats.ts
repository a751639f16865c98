/** Parquet as the input and output of a job. The file of every job imports this module, so it loads the rest late. */
import { AlthingError } from "../base/errors.ts";
import { checkKnownOptions } from "../base/known-options.ts";
import { type Column, type ColumnType, simpleTypes } from "../formats/columns.ts";
import type { Operator } from "../formats/conditions.ts";
import { type Condition, parquetCodecs } from "../formats/parquet/parquet.ts";
import type { Format } from "../mapreduce/formats/format.ts";
import type { HiveOptions } from "../mapreduce/formats/text-options.ts";
import type { Input } from "../mapreduce/job.ts";
import type { OutputFormat } from "../mapreduce/outputs.ts";
import { inputPaths, outputPath } from "../mapreduce/paths.ts";

type Constant = Condition["value"];

export interface ParquetOptions extends HiveOptions {
  /** The columns to read. Default: all. */
  readonly columns?: readonly string[];
  /** Only rows that meet all conditions: `{ country: "DE", day: { gte: "2026-01-01", lt: "2026-02-01" } }`. */
  readonly where?: Readonly<Record<string, Constant | { readonly [Name in "lt" | "lte" | "gt" | "gte"]?: Constant }>>;
}

/** Consecutive rows, as an array for each column. */
export interface ParquetBatch<T> {
  /** From 1 to 4,096. */
  readonly rowCount: number;
  readonly columns: { readonly [Name in keyof T]: readonly T[Name][] };
}

/** `["string"]` is a list, and `{ x: "double" }` a struct. */
export type ParquetType =
  | (typeof simpleTypes)[number]
  | "timestamp"
  | "timestamptz"
  | `decimal(${number},${number})`
  | readonly [ParquetType]
  | { readonly [field: string]: ParquetType };

export interface ParquetOutputOptions {
  /** The columns in order. The key fills the first ones, and the value the rest. */
  readonly columns: Readonly<Record<string, ParquetType>>;
  /** Default `snappy`. */
  readonly compression?: (typeof parquetCodecs)[number];
}

const operators: Readonly<Record<string, Operator>> = { lt: "<", lte: "<=", gt: ">", gte: ">=" };
const invalid = (message: string): AlthingError => new AlthingError("REQUEST_INVALID", message);

/** One object for each row. `T` is an unchecked assertion by the caller. Fails with REQUEST_INVALID. */
export function parquet<T = Readonly<Record<string, unknown>>>(
  paths: string | readonly string[] = [],
  options: ParquetOptions = {},
): Input<T> {
  return { format: formatOf(options, false) as Format<T>, paths: inputPaths("parquet", paths) };
}

/** As `parquet`, but `map` is called once for many rows. */
export function parquetBatches<T = Readonly<Record<string, unknown>>>(
  paths: string | readonly string[] = [],
  options: ParquetOptions = {},
): Input<ParquetBatch<T>> {
  return { format: formatOf(options, true) as Format<ParquetBatch<T>>, paths: inputPaths("parquetBatches", paths) };
}

function formatOf(options: ParquetOptions, isBatched: boolean): Format<unknown> {
  checkKnownOptions("read Parquet", options, ["columns", "where", "hive"]);
  const { columns, where = {}, hive = true } = options;
  if (columns !== undefined && !(Array.isArray(columns) && columns.every((name) => typeof name === "string")))
    throw invalid("Cannot read Parquet: `columns` must be an array of names");
  const conditions = conditionsOf(where);
  const load = async () => {
    const { nodeCompression } = await import("../host/node-compression.ts");
    const module = await import("../mapreduce/formats/parquet-scan.ts");
    return { module, settings: { compression: nodeCompression, columns, conditions, hive, isBatched } };
  };
  return {
    canSplit: true,
    headBytes: 0,
    open(_range, _sink, { path }) {
      throw invalid(`Cannot read ${path} as a stream: Parquet needs an uncompressed file, and \`althing job run\``);
    },
    columnar: {
      async columnsOf(source) {
        const { module, settings } = await load();
        return await module.columnsOf(source, settings);
      },
      async *scan(source, range, sink, position) {
        const { module, settings } = await load();
        yield* module.scan(source, range, sink, position, settings);
      },
    },
  };
}

function conditionsOf(where: unknown): readonly Condition[] {
  const wrong = invalid.bind(
    undefined,
    'Cannot read Parquet: `where` must have strings, numbers or booleans, as in { country: "DE", year: { gte: 2020 } }',
  );
  if (typeof where !== "object" || where === null || Array.isArray(where)) throw wrong();
  return Object.entries(where).flatMap(([column, test]: [string, unknown]) => {
    if (test === null || Array.isArray(test))
      throw invalid(
        `Cannot compare the column "${column}": \`where\` has no test for null or a list; filter in \`map\``,
      );
    const tests = typeof test === "object" ? Object.entries(test) : [[undefined, test] as const];
    if (tests.length === 0) throw wrong();
    if (typeof test === "object") checkKnownOptions(`compare the column "${column}"`, test, Object.keys(operators));
    return tests.map(([name, value]: readonly [string | undefined, unknown]) => {
      if (!["string", "number", "bigint", "boolean"].includes(typeof value)) throw wrong();
      return { column, operator: operators[name ?? ""] ?? "=", value: value as Constant }; // as just checked
    });
  });
}

/** One row for each record. Fails with REQUEST_INVALID. */
export function parquetOutput(path: string | undefined, options: ParquetOutputOptions): OutputFormat {
  const checkedPath = outputPath("parquetOutput", path);
  checkKnownOptions("write Parquet", options, ["columns", "compression"]);
  const { columns: given, compression: codec = "snappy" } = { ...options };
  if (!parquetCodecs.includes(codec))
    throw invalid(`Cannot write Parquet: \`compression\` must be one of ${parquetCodecs.join(", ")}`);
  const columns = columnsIn(given);
  return {
    type: "parquet",
    path: checkedPath,
    suffix: ".parquet",
    isCopy: false,
    write() {
      throw invalid("Cannot write Parquet one record at a time: it needs a file of its own");
    },
    async loadEncoder() {
      const { nodeCompression: compression } = await import("../host/node-compression.ts");
      const { parquetEncoder } = await import("../mapreduce/formats/parquet-rows.ts");
      return (write) => parquetEncoder({ columns, codec, compression, write });
    },
  };
}

function columnsIn(given: unknown): readonly Column[] {
  const entries = typeof given === "object" && given !== null && !Array.isArray(given) ? Object.entries(given) : [];
  if (entries.length === 0)
    throw invalid('Cannot write Parquet: `columns` must name its columns, as in { word: "string", count: "int64" }');
  return entries.map(([name, type]: [string, unknown]) => ({ name, type: typeOf(name, type) }));
}

function typeOf(name: string, given: unknown): ColumnType {
  if (Array.isArray(given) && given.length === 1) return { type: "list", element: typeOf(name, given[0]) };
  if (typeof given === "object" && !Array.isArray(given)) return { type: "struct", fields: columnsIn(given) };
  const simple = simpleTypes.find((type) => type === given);
  if (simple !== undefined) return { type: simple };
  if (given === "timestamp" || given === "timestamptz") return { type: "timestamp", isUtc: given === "timestamptz" };
  const [, precision = 0, scale = 0] = (
    /^decimal\((\d+), ?(\d+)\)$/.exec(typeof given === "string" ? given : "") ?? []
  ).map(Number);
  if (precision >= 1 && precision <= 38 && scale <= precision) return { type: "decimal", precision, scale };
  const known = `${simpleTypes.join(", ")}, timestamp, timestamptz, decimal(P,S) with at most 38 digits`;
  throw invalid(`Cannot write Parquet: the type of "${name}" must be one of ${known}, a [list] or a { struct }`);
}
