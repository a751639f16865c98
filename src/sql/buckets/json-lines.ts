/** JSON lines as rows: each line is an object, whose members are converted as by `json_populate_record`. */
import { LineReader } from "../../formats/text/line-reader.ts";
import { LONG_WORK } from "../budget/budget.ts";
import { type JsonFile, valueOfJson } from "../functions/json-records.ts";
import { type JsonSlice, jsonSlices, kindOfJson } from "../functions/json-slices.ts";
import { SqlError } from "../sql-error.ts";
import { jsonType } from "../values/json-types.ts";
import { FORMAT_WORK } from "../values/metered-types.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { nameOfText } from "../values/text-types.ts";
import { checkExactJson } from "./exact-text.ts";
import { TRUNCATING } from "./nanoseconds.ts";
import { type FileBatch, type FileField, located, malformed, RecordPump, unlistedColumn } from "./record-pump.ts";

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
  readonly environment: SqlEnvironment;
}

export const linePump = (label: string, { budget }: SqlEnvironment): RecordPump<string> =>
  new RecordPump({
    open: (range, sink) => new LineReader(range, LINE_BYTES_MAX, sink),
    recordBytesMax: LINE_BYTES_MAX,
    budget,
    whereOf: (line) => `${label}, line ${line}`,
  });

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
  #isEnded = false;

  constructor(options: JsonLinesOptions) {
    this.#options = options;
    this.#pump = linePump(options.label, options.environment);
    this.#longKeys = options.longKeys ?? new Map<number, string>();
    const { fields } = options;
    // An exact name takes precedence over one that differs in case.
    this.#positions = new Map([
      ...fields.map(({ name }, i) => [name.toLowerCase(), i] as const),
      ...fields.map(({ name }, i) => [name, i] as const),
    ]);
    this.#file = options.truncatesTimes === true ? TRUNCATING : {};
    this.#hasLongName = fields.some(({ name }) => nameOfText(`${name}1234`) !== `${name}1234`);
  }

  /** Returns the rows that these bytes complete. Undefined: the input has ended. Blank lines are skipped. */
  push(bytes: Uint8Array | undefined): FileBatch {
    const { label, environment, hasEndMarker = false } = this.#options;
    const first = this.#pump.count + 1;
    const rows: SqlRow[] = [];
    const numbers: number[] = [];
    for (const [i, line] of this.#pump.push(bytes).entries()) {
      if (line.trim() === "") continue;
      const where = `${label}, line ${first + i}`;
      if (this.#isEnded) throw malformed("it follows the end marker", where, "Remove the line that has only \\.");
      this.#isEnded = hasEndMarker && line.trim() === "\\.";
      if (this.#isEnded) continue;
      try {
        rows.push(withMembers(line, environment, (members) => this.#rowOf(members, where)));
      } catch (error) {
        throw located(error, where);
      }
      numbers.push(first + i);
    }
    return { rows, whereOf: (index) => `${label}, line ${numbers[index]}` };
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
        row[at] = valueOfJson(text, field, environment, null, this.#file);
        if (isExact === true) checkExactJson(text, row[at], field, environment);
      } catch (error) {
        throw located(error, `${where}, column ${field.name}`);
      }
    }
    return row;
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
