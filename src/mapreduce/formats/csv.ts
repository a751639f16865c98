/** CSV as the input of a job. `formats/text/csv-file.ts` has the rules, which are those of SQL's `read_csv`. */
import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { CSV_HEAD_BYTES, CsvFile, type CsvFileOptions, csvRowStarts } from "../../formats/text/csv-file.ts";
import { datePattern } from "../../formats/text/value-styles.ts";
import type { Input } from "../job.ts";
import { inputPaths } from "../paths.ts";
import { csvRecords } from "./csv-records.ts";
import { type Format, hasHeaderRow, isCsvOutput } from "./format.ts";
import { checkEncoding, explained, type HiveOptions, type TextOptions } from "./text-options.ts";

export interface CsvOptions extends TextOptions, HiveOptions {
  /** Whether the first row names the columns. If so, a record is an object, and otherwise an array. */
  readonly header?: boolean;
  /** One character. By default, a comma, semicolon, tab or `|` is detected. */
  readonly separator?: string;
  /** The number of lines above the table. By default, a title is detected. */
  readonly skip?: number;
  /** Records have numbers with a decimal point and without groups. */
  readonly decimalSeparator?: "." | ",";
  /** Such as `%d/%m/%Y`. Records have dates in ISO 8601. */
  readonly dateFormat?: string;
  /** Values that become the empty string. */
  readonly nullText?: string | readonly string[];
  /** Whether totals and subtotals are skipped. By default, they fail the job. */
  readonly skipTotals?: boolean;
  /** The columns whose values are neither converted nor checked. True: all, and no row or space is removed either. */
  readonly raw?: boolean | readonly string[];
  readonly quotedNewlines?: boolean;
}

const KNOWN = [
  ...["header", "separator", "skip", "decimalSeparator", "dateFormat", "nullText", "skipTotals", "raw"],
  ...["quotedNewlines", "encoding", "hive"],
];

export function csv(
  paths: string | readonly string[] | undefined,
  options: CsvOptions & { readonly header: false },
): Input<readonly string[]>;
export function csv(paths?: string | readonly string[], options?: CsvOptions): Input<Readonly<Record<string, string>>>;
export function csv(paths: string | readonly string[] = [], options: CsvOptions = {}): Input<unknown> {
  checkKnownOptions("read CSV", options, KNOWN);
  checkOptions(options);
  const { header = true, quotedNewlines = true } = options;
  const format: Format<unknown> = {
    canSplit: true,
    hasHeader: header,
    headBytes: CSV_HEAD_BYTES,
    isHeadOptional: !header && options.skip === undefined,
    open(range, sink, { path, head, recordBytesMax, projection }) {
      const all = { ...fileOptions(options, path, recordBytesMax), head, projection };
      const open = (): CsvFile =>
        new CsvFile(range, all, (layout, hasFirstRow) => csvRecords(layout, hasFirstRow, sink, all));
      return explained(path, open);
    },
  };
  const startsOf: Format<unknown>["startsOf"] = (offsets, bytesMax, path) => {
    const starts = csvRowStarts(offsets, fileOptions(options, path, bytesMax));
    const reader = explained(path, () => ({ ...starts, from: 0, offset: 0 }));
    return { found: starts.found, push: (bytes) => reader.push(bytes), end: () => reader.end() };
  };
  return { format: quotedNewlines ? { ...format, startsOf } : format, paths: inputPaths("csv", paths) };
}

function fileOptions(options: CsvOptions, path: string, recordBytesMax: number): CsvFileOptions {
  const header = hasHeaderRow(path, options);
  // A job reads back exactly what another job has written.
  const { separator = isCsvOutput(path) ? "," : undefined, raw = isCsvOutput(path), nullText } = options;
  return {
    ...options,
    path,
    recordBytesMax,
    header,
    delimiter: separator,
    nullTexts: typeof nullText === "string" ? [nullText] : nullText,
    textColumns: typeof raw === "boolean" ? undefined : raw,
    isRaw: raw === true,
  };
}

function checkOptions(options: CsvOptions): void {
  const { separator = ",", skip = 0, decimalSeparator = ".", dateFormat, raw = false, nullText = [] } = options;
  const invalid = (problem: string): AlthingError => new AlthingError("REQUEST_INVALID", `Cannot read CSV: ${problem}`);
  const isList = (value: unknown): boolean => Array.isArray(value) && value.every((one) => typeof one === "string");
  checkEncoding(options);
  if (separator.length !== 1 || '"\r\n'.includes(separator))
    throw invalid("`separator` must be one character, and no quote or line end");
  if (separator > "\x7f" && options.encoding?.startsWith("utf") === false)
    throw invalid(`in ${options.encoding}, \`separator\` must be ASCII`);
  if (!Number.isSafeInteger(skip) || skip < 0) throw invalid("`skip` must be a number of lines");
  if (![".", ","].includes(decimalSeparator)) throw invalid('`decimalSeparator` must be "." or ","');
  if (dateFormat !== undefined && datePattern(dateFormat) === undefined)
    throw invalid("`dateFormat` must have %d, %m or %b, and %Y or %y, as in %d/%m/%Y");
  if (typeof nullText !== "string" && !isList(nullText)) throw invalid("`nullText` must be a string or a list of them");
  if (typeof raw !== "boolean" && !isList(raw)) throw invalid("`raw` must be a boolean or a list of columns");
  if (raw === true && (options.decimalSeparator ?? dateFormat) !== undefined)
    throw invalid("`raw: true` converts no values, so it excludes `decimalSeparator` and `dateFormat`");
}
