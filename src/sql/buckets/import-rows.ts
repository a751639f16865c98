/** Reads a client's CSV or JSON file by the rules of `read_csv` and `read_json`, and writes it as the data of COPY. */
import { messageOf } from "../../base/errors.ts";
import { type Candidates, EXPONENT, isNumberType, isTimeType, narrowest } from "../../formats/text/column-types.ts";
import { CsvColumns } from "../../formats/text/csv-columns.ts";
import { columnNames, CsvFile } from "../../formats/text/csv-file.ts";
import { type CsvLayout, hasOnlyNames, isBlank } from "../../formats/text/csv-layout.ts";
import type { CsvRow } from "../../formats/text/csv-reader.ts";
import { type Encoding, NOT_UTF8, notUtf8 } from "../../formats/text/encoding.ts";
import { type FileOptions, shown, UnclearError, widthAdvice } from "../../formats/text/file-options.ts";
import { JsonFile } from "../../formats/text/json-file.ts";
import { RECORD_BYTES_MAX, type RecordReader, WHOLE_FILE } from "../../formats/text/record-reader.ts";
import { checkNotSerial, type ValueStyle } from "../../formats/text/value-styles.ts";
import { type JsonSlice, jsonSlices, kindOfJson, unquoteJson } from "../functions/json-slices.ts";
import { withJson } from "./json-types.ts";

export interface ImportOptions extends FileOptions {
  readonly path: string;
  readonly format: "csv" | "json";
  readonly encoding?: Encoding | undefined;
}

export interface ImportColumn {
  readonly name: string;
  /** The name of a base type, such as `int8`. */
  readonly type: string;
}

export interface FileColumns {
  readonly columns: readonly ImportColumn[];
  readonly header?: boolean | undefined;
}

/** One pass over a file. Its methods throw UnclearError. */
export interface FilePass {
  readonly reader: RecordReader;
  /** Such as `line 7`, for a line of the file or the current one. */
  position(line?: number): string;
}

export interface CopyPass extends FilePass {
  /** The columns of COPY, or none for all. Undefined until the file has shown them. */
  names(): readonly string[] | undefined;
  /** The line of the file that has become this line of the data. */
  lineOf(line: number): number;
}

const correct = (reason: string): UnclearError =>
  reason === NOT_UTF8 ? notUtf8() : new UnclearError(reason, () => "Correct the file");

function csvPass(
  options: ImportOptions & { readonly widthMin?: number },
  begin: (layout: CsvLayout, first: CsvRow) => (row: CsvRow) => void,
): FilePass {
  const all = { ...options, recordBytesMax: RECORD_BYTES_MAX, isEmptyNull: true };
  const reader = new CsvFile(WHOLE_FILE, all, (layout) => {
    let table: { readonly width: number; readonly add: (row: CsvRow) => void } | undefined;
    return {
      row(row) {
        if (table === undefined) table = { width: row.length, add: begin(layout, row) };
        else if (row.length === table.width) table.add(row);
        else {
          const reason = `the row has ${row.length} fields instead of ${table.width}`;
          throw new UnclearError(reason, (spell) => widthAdvice(spell, layout.delimiter));
        }
        return undefined;
      },
      bad(reason) {
        throw correct(reason);
      },
    };
  });
  return { reader, position: (line = reader.lineNumber) => `line ${line}` };
}

function jsonPass(options: ImportOptions, visit: (line: string, style: ValueStyle | undefined) => void): FilePass {
  let number = 1;
  const sink = {
    record(line: string): void {
      visit(line, reader.style);
      number++;
    },
    bad(reason: string): void {
      throw correct(reason);
    },
  };
  const limits = { recordBytesMax: RECORD_BYTES_MAX, headBytes: 64 * 1024 };
  const reader: JsonFile = new JsonFile(WHOLE_FILE, sink, { ...options, ...limits });
  return { reader, position: (line = number) => `${reader.isArray ? "element" : "line"} ${line}` };
}

function membersOf(line: string): readonly JsonSlice[] {
  if (line.trim() === "") return [];
  try {
    JSON.parse(line);
  } catch (error) {
    throw correct(`it is not JSON: ${messageOf(error)}`);
  }
  if (kindOfJson(line) !== "object") throw correct("it is not a JSON object");
  return [...jsonSlices(line)];
}

/** A table stores plain decimals as `numeric`, because they may be money. */
const typeOf = (known: Candidates, isScientific: boolean): string =>
  narrowest(known) === "float8" && !isScientific ? "numeric" : narrowest(known);

/** Infers the columns from all rows. Call `result` after the pass. */
export function inferencePass(options: ImportOptions): FilePass & { result(): FileColumns } {
  const typed = (all: readonly (readonly [string, string])[]): readonly ImportColumn[] => {
    const { textColumns = [] } = options;
    const unknown = textColumns.find((one) => !all.some(([name]) => name === one));
    if (unknown !== undefined) {
      const advice = (): string => `Its columns are ${all.map(([name]) => name).join(", ")}`;
      throw new UnclearError(`the file has no column ${shown(unknown)}`, advice, 1);
    }
    return all.map(([name, type]) => ({ name, type: textColumns.includes(name) ? "text" : type }));
  };
  if (options.format === "json") {
    const types = new Map<string, Candidates>();
    const scientific = new Set<string>();
    const pass = jsonPass(options, (line, style) => {
      for (const { key = "", text } of membersOf(line)) {
        const known = withJson(types.get(key), text, style);
        types.set(key, known);
        if (known?.[0] === "float8" && EXPONENT.test(text)) scientific.add(key);
      }
    });
    const result = (): FileColumns => ({
      columns: typed(Array.from(types, ([key, known]) => [key, typeOf(known, scientific.has(key))])),
    });
    return { ...pass, result };
  }
  let evidence: CsvColumns | undefined;
  const pass = csvPass(options, (layout, first) => {
    const columns = (evidence = new CsvColumns(layout, first, options.header));
    return (row) => columns.add(row);
  });
  const result = (): FileColumns => {
    const { names = [], candidates = [], header } = evidence?.result() ?? {};
    return {
      header,
      columns: typed(names.map((name, i) => [name, typeOf(candidates[i], evidence?.isScientific(i) === true)])),
    };
  };
  return { ...pass, result };
}

/** By the exact name, or else regardless of case. SQL truncates names to 63 bytes. */
function columnNamed(columns: readonly ImportColumn[], name: string): ImportColumn | undefined {
  return (
    columns.find((one) => one.name === name) ??
    columns.find((one) => one.name.toLowerCase() === name.toLowerCase()) ??
    columns.find(
      (one) => name.startsWith(one.name) && new TextEncoder().encode(name.slice(0, one.name.length + 1)).length > 63,
    )
  );
}

function converted(text: string, { name, type }: ImportColumn, style: ValueStyle): string {
  try {
    if (isTimeType(type)) return style.isPlainDate(text) ? text : (style.date(text) ?? text);
    return style.isPlainNumber(text) ? text : (style.number(text) ?? text);
  } catch (error) {
    if (!(error instanceof UnclearError)) throw error;
    throw new UnclearError(`in the column ${shown(name)}, ${error.message}`, error.advice);
  }
}

/** `write` gets each line of the data, in COPY's text format for CSV, and in its JSON format otherwise. */
export function copyPass(
  options: ImportOptions,
  columns: readonly ImportColumn[],
  write: (line: string) => void,
): CopyPass {
  return (options.format === "json" ? jsonCopyPass : csvCopyPass)(options, columns, write);
}

function jsonCopyPass(
  options: ImportOptions,
  columns: readonly ImportColumn[],
  write: (line: string) => void,
): CopyPass {
  const hasDates = columns.some(({ type }) => isTimeType(type));
  const pass = jsonPass(options, (line, style) => {
    const members = membersOf(line);
    if (!hasDates || style === undefined || members.length === 0) return write(`${line}\n`);
    const texts = members.map(({ key = "", text }) => {
      const column = columnNamed(columns, key);
      const isTime = column !== undefined && isTimeType(column.type);
      if (isTime) checkNotSerial(text);
      const isDate = isTime && text.startsWith('"');
      return `${JSON.stringify(key)}:${isDate ? JSON.stringify(converted(unquoteJson(text) ?? "", column, style)) : text}`;
    });
    write(`{${texts.join(",")}}\n`);
  });
  return { ...pass, names: () => [], lineOf: (line) => line };
}

const ESCAPES: Readonly<Record<string, string>> = { "\\": "\\\\", "\t": "\\t", "\n": "\\n", "\r": "\\r" };
const SPECIAL = /[\\\t\n\r]/;

const UNESCAPED = new Map(Object.entries(ESCAPES).map(([character, escaped]) => [escaped, character]));

/** The values of a line that `copyPass` has written for a CSV file. */
export const fieldsOf = (line: string): readonly (string | null)[] =>
  line
    .slice(0, -1)
    .split("\t")
    .map((field) => (field === "\\N" ? null : field.replace(/\\./g, (one) => UNESCAPED.get(one) ?? one)));

function csvCopyPass(
  options: ImportOptions,
  columns: readonly ImportColumn[],
  write: (line: string) => void,
): CopyPass {
  let targets: readonly ImportColumn[] | undefined;
  let count = 0;
  /** From each of these lines of the data on, the line of the file is greater by `shift`. */
  const shifts: { readonly from: number; readonly shift: number }[] = [];
  const pass = csvPass({ ...options, widthMin: columns.length }, (layout, first) => {
    const { found, hasHeader } = targetsOf(first, columns, options);
    targets = found;
    const writers = found.map((column, i): ((text: string) => string | null) => {
      const style = layout.styleOf(i);
      if (isNumberType(column.type) || isTimeType(column.type))
        return (text) => (isBlank(text) ? null : converted(text, column, style));
      return (text) => (column.type === "bool" && isBlank(text) ? null : text);
    });
    const add = (row: CsvRow): void => {
      const shift = (pass.reader.lineNumber ?? 0) - ++count;
      if (shift !== shifts.at(-1)?.shift) shifts.push({ from: count, shift });
      let line = "";
      for (const [i, writer] of writers.entries()) {
        const field = row[i] ?? null;
        const text = field === null ? null : writer(field);
        line += i === 0 ? "" : "\t";
        line +=
          text === null ? "\\N" : SPECIAL.test(text) ? text.replace(/[\\\t\n\r]/g, (one) => ESCAPES[one] ?? "") : text;
      }
      write(`${line}\n`);
    };
    if (!hasHeader) add(first);
    return add;
  });
  return {
    ...pass,
    names: () => targets?.map(({ name }) => name),
    lineOf: (line) => line + (shifts.findLast(({ from }) => from <= line)?.shift ?? 0),
  };
}

/** The column of the table for each field: by name if the first row is a header, and otherwise by position. */
function targetsOf(
  first: CsvRow,
  columns: readonly ImportColumn[],
  { header }: ImportOptions,
): { readonly found: readonly ImportColumn[]; readonly hasHeader: boolean } {
  const names = columnNames(first);
  const byName = names.map((name) => columnNamed(columns, name));
  const list = columns.map(({ name }) => name).join(", ");
  if (header ?? (hasOnlyNames(first) || byName.some((column) => column !== undefined))) {
    const unknown = names.find((_, i) => byName[i] === undefined);
    if (unknown === undefined) return { found: byName.filter((column) => column !== undefined), hasHeader: true };
    throw new UnclearError(
      `the table has no column ${shown(unknown)}`,
      (spell) =>
        `Its columns are ${list}. To fill them by position, pass ${spell("header", false)}, and ${spell("skip", 1)} to omit a header`,
    );
  }
  if (first.length === columns.length) return { found: columns, hasHeader: false };
  throw new UnclearError(
    `the row has ${first.length} fields, and the table has ${columns.length} columns`,
    () => `Add a header with some of ${list}`,
  );
}
