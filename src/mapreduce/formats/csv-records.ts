/**
 * The records of `csv()`. Their values are strings, in which `Number()` and `Date.parse()` find what the file means:
 * `1.250,75` becomes `1250.75`, and `25.11.2023` becomes `2023-11-25`. The first rows decide which columns have numbers
 * or dates. Another value in such a column is a bad record, because `map` would get NaN from it.
 */
import { FormatError } from "../../formats/format-error.ts";
import { type RecordMaker, recordOfFields, recordOfHeader } from "../../formats/record-maker.ts";
import {
  CODE,
  isNumberType,
  isTimeType,
  narrowest,
  NOT_FINITE,
  TypeEvidence,
} from "../../formats/text/column-types.ts";
import type { CsvFileOptions, SinkOf } from "../../formats/text/csv-file.ts";
import type { CsvLayout } from "../../formats/text/csv-layout.ts";
import { type CsvRow, distinctNames } from "../../formats/text/csv-reader.ts";
import { bitOf, type CsvScanner } from "../../formats/text/csv-scanner.ts";
import { misfitAdvice, shown, UnclearError, widthAdvice } from "../../formats/text/file-options.ts";
import type { RecordSink } from "../../formats/text/record-reader.ts";
import type { ValueStyle } from "../../formats/text/value-styles.ts";
import type { ReadOptions } from "./format.ts";
import { type HiveOptions, partitionAdder, spellForJob, withPartitions } from "./text-options.ts";

interface TypedColumn {
  readonly at: number;
  readonly name: string;
  readonly style: ValueStyle;
  /** Undefined: it is empty in the first rows. */
  readonly type: string | undefined;
  readonly isTime: boolean;
  /** Its bit in the `dates` or `numbers` of a scanned row, if those need no conversion. Otherwise 0. */
  readonly bit: number;
}

const isPlain = ({ isTime, style }: TypedColumn, text: string): boolean =>
  isTime ? style.isPlainDate(text) : style.isPlainNumber(text);

export function csvRecords(
  layout: CsvLayout,
  hasFirstRow: boolean,
  given: RecordSink<unknown>,
  options: CsvFileOptions & HiveOptions & Pick<ReadOptions, "projection">,
): ReturnType<SinkOf> {
  const { header = true, path, isRaw = false, projection } = options;
  const sink = withPartitions(given, path, options);
  let width = layout.width ?? layout.rows[0]?.length ?? 0;
  let columns: readonly TypedColumn[] = [];
  const marked = { numbers: 0, dates: 0 };
  let make: RecordMaker<readonly unknown[]> | undefined;
  /** The columns that the map reads, and the maker of records with only those. */
  let read: readonly number[] = [];
  let makeRead: RecordMaker<readonly unknown[]> | undefined;
  /** The scanner of the record that the sink is receiving, if `makeRead` has made that. */
  let taken: CsvScanner | undefined;
  const begin = (first: readonly (string | null)[]): void => {
    const texts = first.map((name, i) => (!header ? String(i) : isRaw ? (name ?? "") : (name ?? "").trim()));
    const names = distinctNames(texts);
    width = names.length;
    if (!isRaw) columns = typedColumns(layout, names, options);
    for (const { isTime, bit } of columns) marked[isTime ? "dates" : "numbers"] |= bit;
    if (!header) return;
    const isRead = (name: string): boolean =>
      projection === undefined || projection.names.has(name) || projection.names.has(name.toLowerCase());
    const makerOf = isRaw ? recordOfFields : recordOfHeader;
    make = makerOf(names);
    makeRead = makerOf(names.filter(isRead));
    read = names.flatMap((name, i) => (isRead(name) ? i : []));
  };
  if (projection !== undefined) {
    const addPartitions = partitionAdder(path, options) ?? ((record: unknown) => record);
    projection.whole = () => taken && addPartitions(make?.(taken.fields(), 0));
  }
  let awaitsHeader = header && hasFirstRow;
  if (!awaitsHeader) begin(layout.rows[0]?.slice(0, width) ?? []);
  return {
    marked,
    take(row) {
      if (row.count !== width) return false;
      const marks = row.numbers | row.dates;
      for (let i = 0; i < columns.length; i++) {
        const column = columns[i] as TypedColumn; // in range by the loop's bound
        if ((marks & column.bit) === 0 && !isPlain(column, row.field(column.at) ?? "")) return false;
      }
      if (makeRead === undefined) sink.record(row.fields());
      else {
        if (taken !== row) taken = row; // a store costs a write barrier
        sink.record(makeRead(row.pick(read), 0));
      }
      return true;
    },
    row(fields) {
      taken = undefined;
      if (awaitsHeader) {
        awaitsHeader = false;
        begin(fields);
        return undefined;
      }
      if (fields.length === width) {
        for (let i = 0; i < columns.length; i++) {
          const column = columns[i] as TypedColumn; // in range by the loop's bound
          const text = fields[column.at] ?? "";
          const problem = isPlain(column, text) ? undefined : convert(fields, column, text);
          if (problem !== undefined) return problem;
        }
      } else if (header)
        return `it has ${fields.length} fields, and the header has ${width}. ${widthAdvice(spellForJob, layout.delimiter)}`;
      sink.record(make === undefined ? fields : make(fields, 0));
      return undefined;
    },
    bad(reason, raw) {
      if (awaitsHeader) throw new FormatError(`Cannot read the header of ${path}: ${reason}`);
      sink.bad(reason, raw);
    },
  };
}

function typedColumns(
  { rows, styleOf }: CsvLayout,
  names: readonly string[],
  { header, textColumns = [], nullTexts = [], path }: CsvFileOptions,
): readonly TypedColumn[] {
  const unknown = textColumns.find((name) => !names.includes(name));
  if (unknown !== undefined && names.length > 0)
    throw new FormatError(
      `Cannot read ${path}: \`raw\` has ${shown(unknown)}, and its columns are ${names.join(", ")}`,
    );
  const below = rows.slice(header === false ? 0 : 1).filter((row) => row.length >= names.length);
  return names.flatMap((name, at) => {
    if (textColumns.includes(name)) return [];
    const style = styleOf(at);
    const evidence = new TypeEvidence(style);
    for (const { [at]: text = "" } of below) if (!nullTexts.includes(text.trim())) evidence.add(text);
    const { candidates } = evidence;
    const type = candidates && narrowest(candidates);
    const isTime = type !== undefined && isTimeType(type);
    const bit = (isTime ? style.isPlainDate("2026-01-31") : style.isPlainNumber("1.5")) ? bitOf(at) : 0;
    return type === undefined || isTime || isNumberType(type) ? { at, name, style, type, isTime, bit } : [];
  });
}

/** Returns the reason if the value does not fit. Throws UnclearError, because no row should be skipped for that. */
function convert(fields: CsvRow, { at, name, style, type, isTime }: TypedColumn, text: string): string | undefined {
  let value: string | undefined;
  try {
    value = isTime ? style.date(text) : (style.number(text) ?? (type === undefined ? style.date(text) : undefined));
  } catch (error) {
    if (!(error instanceof UnclearError)) throw error;
    throw new UnclearError(
      `in the column ${shown(name)}, ${error.message}`,
      (spell) => `${error.advice(spell)}, or pass ${spell("textColumns", name)} if the column is text`,
    );
  }
  if (value === undefined && type === undefined) return undefined;
  if (text.trim() === "") value = "";
  else if (!isTime && NOT_FINITE.test(text))
    value = /nan/i.test(text) ? "NaN" : `${text.includes("-") ? "-" : ""}Infinity`;
  else if (type === "int8" && CODE.test(text)) value ??= text;
  if (value === undefined) {
    const reason = `${shown(text)} is not a ${isTime ? "date" : "number"}, as the column ${shown(name)} requires`;
    return `${reason}. ${misfitAdvice(spellForJob, text, name)}`;
  }
  fields[at] = value;
  return undefined;
}
