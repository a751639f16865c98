/** JSON lines as rows: each line is an object, whose members are converted as by `json_populate_record`. */
import { isTimeType } from "../../formats/text/column-types.ts";
import { UnclearError } from "../../formats/text/file-options.ts";
import { JsonFile as FileOfJson } from "../../formats/text/json-file.ts";
import { LineReader } from "../../formats/text/line-reader.ts";
import { checkNotSerial } from "../../formats/text/value-styles.ts";
import { LONG_WORK } from "../budget/budget.ts";
import { type JsonFile, valueOfJson } from "../functions/json-records.ts";
import { type JsonSlice, jsonSlices, kindOfJson, unquoteJson } from "../functions/json-slices.ts";
import { SqlError } from "../sql-error.ts";
import { jsonType } from "../values/json-types.ts";
import { FORMAT_WORK } from "../values/metered-types.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { nameOfText } from "../values/text-types.ts";
import type { CsvOptions } from "./csv-files.ts";
import { checkExactJson } from "./exact-text.ts";
import { TRUNCATING } from "./nanoseconds.ts";
import {
  type FileBatch,
  type FileField,
  located,
  malformed,
  RecordPump,
  unclearValue,
  unlistedColumn,
} from "./record-pump.ts";

/** The default of DuckDB's `maximum_object_size`. */
const LINE_BYTES_MAX = 16 * 1024 * 1024;

export interface JsonLinesOptions {
  /** Begins the context of errors. */
  readonly label: string;
  readonly fields: readonly FileField[];
  /** The value of a field that has no member. */
  readonly missing: SqlValue;
  /** Whether a member without a field is an error. */
  readonly isStrict: boolean;
  /** The same for `read_json`. */
  readonly isComplete?: boolean | undefined;
  /** See `exact-text.ts`. */
  readonly isExact?: boolean | undefined;
  /** Whether times are truncated to microseconds instead of rounded. */
  readonly truncatesTimes?: boolean;
  /** Whether a line `\.` ends the data. psql sends it after the rows of a script. */
  readonly hasEndMarker?: boolean;
  /** By the position of a field: the member whose truncated name it has. The files of one scan share it. */
  readonly longKeys?: Map<number, string>;
  /** Set for a file, which may also be one array, or have another encoding. */
  readonly file?: JsonFileOptions;
  /** For each field, whether its dates may be in other styles than ISO 8601. COPY reads those by `DateStyle`. */
  readonly convertsDates?: readonly boolean[] | undefined;
  readonly environment: SqlEnvironment;
}

/** The bytes in which a file's dates must show their order. */
const HEAD_BYTES = 64 * 1024;

export type JsonFileOptions = Pick<CsvOptions, "encoding" | "dateFormat">;

/** Without `file`, the lines come from a client. `onOpen` gets the reader of a file. */
export function linePump(
  label: string,
  { budget }: SqlEnvironment,
  file?: JsonFileOptions,
  onOpen?: (reader: FileOfJson) => void,
): RecordPump<string> {
  let reader: FileOfJson | undefined;
  const limits = { recordBytesMax: LINE_BYTES_MAX, headBytes: HEAD_BYTES };
  return new RecordPump({
    open(range, sink) {
      if (file === undefined) return new LineReader(range, LINE_BYTES_MAX, sink);
      const { encoding, dateFormat } = file;
      reader = new FileOfJson(range, sink, { ...limits, encoding, dateFormat });
      onOpen?.(reader);
      return reader;
    },
    recordBytesMax: LINE_BYTES_MAX,
    budget,
    whereOf: (line) => `${label}, ${reader?.isArray === true ? "element" : "line"} ${line}`,
  });
}

/** Calls `read` with the members of a line, within the statement's CPU budget. Fails with 22P02 or 22P04. */
export function withMembers<T>(
  line: string,
  environment: SqlEnvironment,
  read: (members: Iterable<JsonSlice>) => T,
): T {
  if (kindOfJson(line) !== "object")
    throw new SqlError("22P04", "a line is not a JSON object", { hint: "Write one object on each line." });
  jsonType.parse(line, -1, environment);
  const work = line.length * FORMAT_WORK;
  if (work >= LONG_WORK) return environment.budget.watched(line.length, () => read(jsonSlices(line)), work);
  return read(jsonSlices(line));
}

export class JsonLines {
  readonly #options: JsonLinesOptions;
  readonly #pump: RecordPump<string>;
  readonly #positions: ReadonlyMap<string, number>;
  /** Whether the name of a field may be the start of a longer one. A character has at most four bytes. */
  readonly #hasLongName: boolean;
  readonly #longKeys: Map<number, string>;
  readonly #file: JsonFile;
  /** For each field, whether it has dates to convert. */
  readonly #hasDates: readonly boolean[];
  #reader: FileOfJson | undefined;
  #isEnded = false;

  constructor(options: JsonLinesOptions) {
    this.#options = options;
    this.#pump = linePump(options.label, options.environment, options.file, (reader) => void (this.#reader = reader));
    this.#longKeys = options.longKeys ?? new Map<number, string>();
    const { fields } = options;
    // An exact name takes precedence over one that differs in case.
    this.#positions = new Map([
      ...fields.map(({ name }, i) => [name.toLowerCase(), i] as const),
      ...fields.map(({ name }, i) => [name, i] as const),
    ]);
    this.#hasDates = fields.map(
      ({ type }) => options.convertsDates !== undefined && isTimeType((type.base ?? type).name),
    );
    this.#file = options.truncatesTimes === true ? TRUNCATING : {};
    this.#hasLongName = fields.some(({ name }) => nameOfText(`${name}1234`) !== `${name}1234`);
  }

  /** Returns the rows that these bytes complete. Undefined: the input has ended. Blank lines are skipped. */
  push(bytes: Uint8Array | undefined): FileBatch {
    const { environment, hasEndMarker = false } = this.#options;
    const pump = this.#pump;
    const rows: SqlRow[] = [];
    const numbers: number[] = [];
    for (const [i, line] of pump.push(bytes).entries()) {
      if (line.trim() === "") continue;
      const number = pump.lines[i] ?? 0;
      const where = pump.whereOf(number);
      if (this.#isEnded) throw malformed("it follows the end marker", where, "Remove the line that has only \\.");
      this.#isEnded = hasEndMarker && line.trim() === "\\.";
      if (this.#isEnded) continue;
      try {
        rows.push(withMembers(line, environment, (members) => this.#rowOf(members, where)));
      } catch (error) {
        throw located(error, where);
      }
      numbers.push(number);
    }
    return { rows, whereOf: (index) => pump.whereOf(numbers[index] ?? 0) };
  }

  close(): void {
    this.#pump.close();
  }

  #rowOf(members: Iterable<JsonSlice>, where: string): SqlRow {
    const { fields, missing, isStrict, isComplete, isExact, environment } = this.#options;
    const extraError = isStrict ? extraColumn : isComplete === true ? unlistedColumn : undefined;
    const row = new Array<SqlValue>(fields.length).fill(missing);
    /** By the position of a field: the member that has filled it. */
    const keys: (string | undefined)[] = [];
    for (const { key = "", text } of members) {
      const at = this.#positionOf(key) ?? this.#positionOfLong(key) ?? -1;
      const field = fields[at];
      if (field === undefined) {
        if (extraError !== undefined) throw extraError(key);
        continue;
      }
      const earlier = keys[at] ?? key;
      if (earlier !== key && extraError !== undefined) throw extraError(key === field.name ? earlier : key);
      if (earlier !== key && earlier === field.name) continue;
      keys[at] = key;
      try {
        const json = this.#hasDates[at] === true ? this.#withIsoDate(text, at) : text;
        row[at] = valueOfJson(json, field, environment, null, this.#file);
        if (isExact === true) checkExactJson(json, row[at], field, environment);
      } catch (error) {
        if (error instanceof UnclearError) throw unclearValue(error, `${where}, column ${field.name}`, field.name);
        throw located(error, `${where}, column ${field.name}`);
      }
    }
    return row;
  }

  #withIsoDate(json: string, at: number): string {
    const style = this.#reader?.style;
    if (style !== undefined && this.#options.convertsDates?.[at] === true) checkNotSerial(json);
    if (style === undefined || !json.startsWith('"') || style.isPlainDate(json.slice(1))) return json;
    // An ambiguous date is no error in a column that the statement does not use.
    if (this.#options.convertsDates?.[at] !== true) return "null";
    const date = style.date(unquoteJson(json) ?? "");
    return date === undefined ? json : JSON.stringify(date);
  }

  #positionOf(key: string): number | undefined {
    return this.#positions.get(key) ?? this.#positions.get(key.toLowerCase());
  }

  /** SQL truncates names to 63 bytes. */
  #positionOfLong(key: string): number | undefined {
    const at = this.#hasLongName ? this.#positionOf(nameOfText(key)) : undefined;
    if (at === undefined) return undefined;
    if ((this.#longKeys.get(at) ?? key) !== key) {
      throw new SqlError("42702", `the names of two members are truncated to "${nameOfText(key)}"`, {
        hint: "Give the members names that differ in their first 63 bytes.",
      });
    }
    this.#longKeys.set(at, key);
    return at;
  }
}

export const extraColumn = (name: string, where?: string): SqlError =>
  new SqlError("22P04", `the table has no column for "${name.slice(0, 100)}"`, {
    hint: "Add the column, or list the columns to load, as in COPY t (a, b) FROM.",
    where,
  });
