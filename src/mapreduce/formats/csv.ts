/** CSV as the input of a job. `formats/text/csv-reader.ts` has the dialect. */
import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { CSV_HEAD_BYTES, CsvReader } from "../../formats/text/csv-reader.ts";
import { RowStarts } from "../../formats/text/quoted-rows.ts";
import type { Input } from "../job.ts";
import { inputPaths } from "../paths.ts";
import { hasHeaderRow } from "./format.ts";
import { encoded, type HiveOptions, type TextOptions, withPartitions } from "./text-options.ts";

export interface CsvOptions extends TextOptions, HiveOptions {
  /** Whether the first row names the columns. If so, a record is an object, and otherwise an array. */
  readonly header?: boolean;
  /** One character, a comma by default. */
  readonly separator?: string;
  readonly quotedNewlines?: boolean;
}

export function csv(
  paths: string | readonly string[] | undefined,
  options: CsvOptions & { readonly header: false },
): Input<readonly string[]>;
export function csv(paths?: string | readonly string[], options?: CsvOptions): Input<Readonly<Record<string, string>>>;
export function csv(paths: string | readonly string[] = [], options: CsvOptions = {}): Input<unknown> {
  checkKnownOptions("read CSV", options, ["header", "separator", "quotedNewlines", "encoding", "hive"]);
  const { header = true, separator = ",", quotedNewlines = true } = options;
  if (separator.length !== 1 || '"\r\n'.includes(separator)) {
    throw new AlthingError(
      "REQUEST_INVALID",
      "Cannot read CSV: `separator` must be one character, and no quote or line end",
    );
  }
  if (separator > "\x7f" && options.encoding?.startsWith("utf") === false)
    throw new AlthingError("REQUEST_INVALID", `Cannot read CSV: in ${options.encoding}, \`separator\` must be ASCII`);
  const format = encoded<unknown>(options, (encoding) => ({
    canSplit: true,
    headBytes: header ? CSV_HEAD_BYTES : 0,
    ...(quotedNewlines ? { startsOf: (offsets, bytesMax) => new RowStarts(offsets, bytesMax, separator) } : {}),
    open: (range, sink, read) =>
      new CsvReader(range, withPartitions(sink, read.path, options), {
        ...read,
        header: hasHeaderRow(read.path, options),
        separator,
        quotedNewlines,
        encoding,
      }),
  }));
  return { format: { ...format, hasHeader: header }, paths: inputPaths("csv", paths) };
}
