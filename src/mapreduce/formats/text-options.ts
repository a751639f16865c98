/** What the text formats have in common: encodings, errors, and columns from Hive-style directories. */
import { AlthingError } from "../../base/errors.ts";
import { FormatError } from "../../formats/format-error.ts";
import { partitionValues } from "../../formats/hive.ts";
import { type Encoding, encodings } from "../../formats/text/encoding.ts";
import { type OptionName, type Spelling, UnclearError } from "../../formats/text/file-options.ts";
import type { RecordReader, RecordSink } from "../../formats/text/record-reader.ts";
import { isSqlPath } from "../sql-locations.ts";

export interface TextOptions {
  /** Default `utf-8`. A byte order mark takes precedence. A file in UTF-16 is read by one task. */
  readonly encoding?: Encoding;
}

export interface HiveOptions {
  /** Whether directories named `column=value` add that column to the records below them. Default true. */
  readonly hive?: boolean;
}

export function checkEncoding({ encoding = "utf-8" }: TextOptions): void {
  if (!encodings.includes(encoding))
    throw new AlthingError("REQUEST_INVALID", `Cannot read text: \`encoding\` must be one of ${encodings.join(", ")}`);
}

/** Enough for a byte order mark, or for some lines with which to check a given encoding. */
export const headBytesOf = ({ encoding = "utf-8" }: TextOptions, min = 3): number =>
  encoding === "utf-8" ? min : 64 * 1024;

const OPTION_NAMES: Readonly<Partial<Record<OptionName, string>>> = { delimiter: "separator", nullTexts: "nullText" };

export const spellForJob: Spelling = (option, value) =>
  option === "textColumns"
    ? `\`raw: [${JSON.stringify(value)}]\``
    : `\`${OPTION_NAMES[option] ?? option}: ${JSON.stringify(value)}\``;

/** Opens a text file whose reader throws UnclearError. That fails the job, regardless of `badRecords`. */
export function explained(path: string, open: () => RecordReader): RecordReader {
  if (path.endsWith(".parquet"))
    throw new FormatError(`Cannot read ${path} as text: use \`parquet()\`, or remove it from the input`);
  let opened: RecordReader | undefined;
  const guarded = <T>(action: () => T): T => {
    try {
      return action();
    } catch (error) {
      if (!(error instanceof UnclearError)) throw error;
      const line = error.line ?? opened?.lineNumber;
      const where = line === undefined ? `at byte ${opened?.offset ?? 0}` : `line ${line}`;
      throw new FormatError(`Cannot read ${path}, ${where}: ${error.message}. ${error.advice(spellForJob)}`);
    }
  };
  const reader = (opened = guarded(open));
  return {
    from: reader.from,
    get offset() {
      return reader.offset;
    },
    push: (bytes) => guarded(() => reader.push(bytes)),
    end: () => guarded(() => reader.end()),
  };
}

/** A key prefix, and the output of an earlier stage, which is in a directory next to the job's output. */
const NO_DIRECTORIES = /^\s*\[|\/\.althing-job-/;

/** The columns that the records of an input file get from its directories. */
export function partitionsOf(path: string, { hive = true }: HiveOptions): ReadonlyMap<string, string | null> {
  return hive && !isSqlPath(path) && !NO_DIRECTORIES.test(path) ? partitionValues(path) : new Map();
}

/** Adds the columns of the file's directories to a record that is an object, unless it has them. Undefined: none. */
export function partitionAdder(path: string, options: HiveOptions): (<R>(record: R) => R) | undefined {
  const values = [...partitionsOf(path, options)].filter(([name]) => name !== "__proto__");
  if (values.length === 0) return undefined;
  return (record) => {
    if (typeof record === "object" && record !== null && !Array.isArray(record))
      for (const [name, value] of values) if (!Object.hasOwn(record, name)) Reflect.set(record, name, value);
    return record;
  };
}

export function withPartitions<R>(sink: RecordSink<R>, path: string, options: HiveOptions): RecordSink<R> {
  const add = partitionAdder(path, options);
  return add === undefined
    ? sink
    : { bad: (reason, raw) => sink.bad(reason, raw), record: (one) => sink.record(add(one)) };
}
