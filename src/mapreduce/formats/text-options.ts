/** What the text formats have in common: encodings, and columns from Hive-style directories. */
import { AlthingError } from "../../base/errors.ts";
import { FormatError } from "../../formats/format-error.ts";
import { partitionValues } from "../../formats/hive.ts";
import type { RecordSink } from "../../formats/text/record-reader.ts";
import { type Encoding, encodings, Transcoder } from "../../formats/text/transcode.ts";
import { isSqlPath } from "../sql-locations.ts";
import type { Format } from "./format.ts";

export interface TextOptions {
  /** Default `utf-8`. A file in UTF-16 is read by one task. */
  readonly encoding?: Encoding;
}

export interface HiveOptions {
  /** Whether directories named `column=value` add that column to the records below them. Default true. */
  readonly hive?: boolean;
}

/** UTF-16 is converted to UTF-8 before the reader of `create`, which needs newlines that are one byte. */
export function encoded<R>({ encoding = "utf-8" }: TextOptions, create: (encoding: Encoding) => Format<R>): Format<R> {
  if (!encodings.includes(encoding))
    throw new AlthingError("REQUEST_INVALID", `Cannot read text: \`encoding\` must be one of ${encodings.join(", ")}`);
  const format = encoding.startsWith("utf-16") ? transcoded(encoding, create(encoding)) : create(encoding);
  return {
    ...format,
    open(range, sink, options) {
      if (options.path.endsWith(".parquet"))
        throw new FormatError(`Cannot read ${options.path} as text: use \`parquet()\`, or remove it from the input`);
      return format.open(range, sink, options);
    },
  };
}

function transcoded<R>(encoding: Encoding, format: Format<R>): Format<R> {
  return {
    canSplit: false,
    headBytes: 0,
    open(range, sink, options) {
      const reader = format.open(range, sink, options);
      const transcoder = new Transcoder(encoding);
      return {
        from: 0,
        get offset() {
          return reader.offset;
        },
        push: (bytes) => reader.push(transcoder.push(bytes)),
        end() {
          reader.push(transcoder.end());
          reader.end();
        },
      };
    },
  };
}

/** A key prefix, and the output of an earlier stage, which is in a directory next to the job's output. */
const NO_DIRECTORIES = /^\s*\[|\/\.althing-job-/;

/** The columns that the records of an input file get from its directories. */
export function partitionsOf(path: string, { hive = true }: HiveOptions): ReadonlyMap<string, string | null> {
  return hive && !isSqlPath(path) && !NO_DIRECTORIES.test(path) ? partitionValues(path) : new Map();
}

/** Adds the columns of the file's directories to records that are objects, unless they have them already. */
export function withPartitions<R>(sink: RecordSink<R>, path: string, options: HiveOptions): RecordSink<R> {
  const values = [...partitionsOf(path, options)].filter(([name]) => name !== "__proto__");
  if (values.length === 0) return sink;
  return {
    bad: (reason, raw) => sink.bad(reason, raw),
    record(record) {
      if (typeof record === "object" && record !== null && !Array.isArray(record))
        for (const [name, value] of values) if (!Object.hasOwn(record, name)) Reflect.set(record, name, value);
      sink.record(record);
    },
  };
}
