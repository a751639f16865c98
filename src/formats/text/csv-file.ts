/**
 * The rows of the table in a CSV file, for `read_csv`, the jobs' `csv()` and `althing sql import`. Titles, empty rows
 * and padding are removed here. The callers convert values with the `ValueStyle` of their column.
 */
import { FormatError } from "../format-error.ts";
import { type CsvLayout, hasOnlyNames, isBlank, layoutOf, type LayoutOptions } from "./csv-layout.ts";
import { CsvReader, type CsvRow, distinctNames, type RowSink } from "./csv-reader.ts";
import type { CsvScanner } from "./csv-scanner.ts";
import { beginsLabel, mayBeginTotal, Totals, unclearTotal } from "./csv-totals.ts";
import type { Encoding } from "./encoding.ts";
import type { UnclearError } from "./file-options.ts";
import { RowStarts } from "./quoted-rows.ts";
import type { Range, RecordReader } from "./record-reader.ts";
import { emptyReader, TextFile } from "./text-file.ts";

/** The bytes that decide the layout of a file. If it has several splits, its header must end within them. */
export const CSV_HEAD_BYTES: number = 64 * 1024;

export interface CsvFileOptions extends LayoutOptions {
  readonly recordBytesMax: number;
  readonly encoding?: Encoding | undefined;
  /** The first `CSV_HEAD_BYTES` of the file, if the range does not start at 0. */
  readonly head?: Uint8Array | undefined;
  /** Whether an empty field without quotes is null, as in PostgreSQL. A blank line is then a row of one column. */
  readonly isEmptyNull?: boolean | undefined;
  readonly quotedNewlines?: boolean | undefined;
}

/** `hasFirstRow`: the sink gets the table's first row, which may be its header. `take` gets only tidy rows. */
export type SinkOf = (layout: CsvLayout, hasFirstRow: boolean) => Pick<RowSink, "row" | "take" | "marked" | "bad">;

/** Its methods throw UnclearError. */
export class CsvFile implements RecordReader {
  readonly #file: TextFile;
  readonly #options: CsvFileOptions;
  #reader: CsvReader | undefined;
  #hasLines = true;
  #hasEnd = true;
  /** A row that is a total if the file ends before `nextLine`. */
  #suspect: { readonly error: UnclearError; nextLine: number } | undefined;

  constructor(range: Range, options: CsvFileOptions, sinkOf: SinkOf) {
    this.#options = options;
    this.#file = new TextFile(range, { ...options, headBytes: CSV_HEAD_BYTES }, (head, { start, end }) => {
      const layout = layoutOf(head, options);
      if (end <= layout.start) return emptyReader({ start, end });
      this.#hasLines = start <= layout.start;
      if (!this.#hasLines && options.header === true && layout.rows.length === 0 && !head.isWhole)
        throw new FormatError(`Cannot read ${options.path}: its first row is not within ${CSV_HEAD_BYTES} bytes`);
      const sink = this.#tidied(
        layout,
        totalsOf(layout, options),
        sinkOf(withoutTotals(layout, options), this.#hasLines),
      );
      const { delimiter, isPadded } = layout;
      const line = this.#hasLines ? layout.line : undefined;
      const dialect = { ...options, delimiter, isPadded, line, encoding: head.encoding };
      this.#reader = new CsvReader({ start: Math.max(start, layout.start), end }, sink, dialect);
      return this.#reader;
    });
  }

  get from(): number {
    return this.#file.from;
  }

  get offset(): number {
    return this.#file.offset;
  }

  /** The first line of the current row, from 1. Undefined in a split that does not begin the table. */
  get lineNumber(): number | undefined {
    return this.#hasLines ? (this.#reader?.line ?? 1) : undefined;
  }

  push(bytes: Uint8Array): boolean {
    return (this.#hasEnd = this.#file.push(bytes));
  }

  end(): void {
    this.#file.end();
    if (this.#hasEnd && this.#suspect !== undefined && this.#suspect.nextLine >= (this.#reader?.line ?? 0))
      throw this.#suspect.error;
  }

  /** Throws UnclearError for a total, unless totals are skipped. */
  #isSkipped(fields: CsvRow, totals: Totals): boolean {
    if (totals.isTotal(fields)) {
      if (this.#options.skipTotals === true) return true;
      throw unclearTotal(fields);
    }
    if (totals.mayBeLastTotal(fields)) {
      const error = unclearTotal(fields, this.lineNumber, false);
      this.#suspect = { error, nextLine: (this.#reader?.line ?? 0) + 1 };
    }
    return false;
  }

  #passEmptyRow(): undefined {
    if (this.#suspect !== undefined) this.#suspect.nextLine++;
  }

  #tidied({ width, rows }: CsvLayout, totals: Totals | undefined, sink: ReturnType<SinkOf>): RowSink {
    const { isRaw = false, isEmptyNull = false, header } = this.#options;
    const nullTexts = this.#options.nullTexts && new Set(this.#options.nullTexts);
    const isSingle = rows[0]?.length === 1;
    const checksAllRows = totals?.needsAllRows === true;
    let isFirst = this.#hasLines;
    const row = (fields: CsvRow): string | undefined => {
      const label = fields[0] ?? "";
      const code = label === "" ? 0 : label.charCodeAt(0);
      if (code <= 32 && !isRaw && (!isSingle || (isFirst && header !== false)) && fields.every(isBlank))
        return this.#passEmptyRow();
      if (width !== undefined && fields.length > width && fields.slice(width).every(isBlank)) fields.length = width;
      const isHeader = isFirst && (header ?? hasOnlyNames(fields));
      isFirst = false;
      if (isHeader) return sink.row(fields);
      if ((beginsLabel(code) || code <= 32 || checksAllRows) && totals !== undefined && this.#isSkipped(fields, totals))
        return undefined;
      if (nullTexts !== undefined)
        for (const [i, text] of fields.entries())
          if (nullTexts.has(text?.trim() ?? "")) fields[i] = isEmptyNull ? null : "";
      return sink.row(fields);
    };
    const take = (scanned: CsvScanner): boolean => {
      if (isFirst || (width !== undefined && scanned.count > width)) return false;
      const code = scanned.firstByte;
      if ((code <= 32 || beginsLabel(code)) && mayBeginTotal(scanned.field(0))) return false;
      return sink.take?.(scanned) === true;
    };
    const mayTake = sink.take !== undefined && !checksAllRows && nullTexts === undefined;
    // PostgreSQL and DuckDB write NULL in the only column as a blank line.
    const blank = (): void => {
      if (isSingle && isEmptyNull && !isFirst) sink.row([null]);
    };
    return {
      row,
      take: mayTake ? take : undefined,
      marked: sink.marked,
      blank: isSingle ? blank : () => this.#passEmptyRow(),
      bad: sink.bad,
    };
  }
}

function totalsOf(layout: CsvLayout, { skipTotals, isRaw = false, header }: CsvFileOptions): Totals | undefined {
  const { rows } = layout;
  const seeksTotals = skipTotals ?? (!isRaw && header !== false && rows[0]?.length !== 1 && rows.length > 2);
  return seeksTotals ? new Totals(layout, skipTotals === true) : undefined;
}

/** The labels of skipped rows must not make a column text. */
function withoutTotals(layout: CsvLayout, { skipTotals }: CsvFileOptions): CsvLayout {
  if (skipTotals !== true) return layout;
  const totals = new Totals(layout, true);
  return { ...layout, rows: layout.rows.filter((row, i) => i === 0 || !totals.isTotal(row)) };
}

/** The names of the columns that a header defines. A column without one is `column0`, `column1` and so on. */
export const columnNames = (header: readonly (string | null)[]): readonly string[] =>
  distinctNames(header.map((name, i) => (isBlank(name) ? `column${i}` : (name ?? "").trim())));

/** Aligns `offsets` to the rows of a file, as `RowStarts` does. `push` throws UnclearError. */
export function csvRowStarts(
  offsets: readonly number[],
  options: Omit<CsvFileOptions, "head">,
): { push(bytes: Uint8Array): boolean; end(): void; readonly found: readonly number[] } {
  const found: number[] = [];
  const whole = { start: 0, end: Number.POSITIVE_INFINITY };
  const file = new TextFile(whole, { ...options, headBytes: CSV_HEAD_BYTES }, (head) => {
    if (head.wasUtf16) return emptyReader(whole); // job-input/same-head
    const layout = layoutOf(head, options);
    const starts = new RowStarts(offsets, options.recordBytesMax, layout, found);
    return { ...emptyReader({ ...whole, start: layout.start }), push: (bytes) => starts.push(bytes) };
  });
  return { found, push: (bytes) => file.push(bytes), end: () => file.end() };
}
