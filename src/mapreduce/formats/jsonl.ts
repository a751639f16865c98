/** JSON lines as the input of a job. */
import { checkKnownOptions } from "../../base/known-options.ts";
import { jsonLinesReader } from "../../formats/text/json-lines.ts";
import type { Input } from "../job.ts";
import { inputPaths } from "../paths.ts";
import type { Format } from "./format.ts";
import { encoded, type HiveOptions, type TextOptions, withPartitions } from "./text-options.ts";

/** One JSON value for each line. Blank lines are skipped. `T` is an unchecked assertion by the caller. */
export function jsonl<T = unknown>(
  paths: string | readonly string[] = [],
  options: TextOptions & HiveOptions = {},
): Input<T> {
  // `paths.map(jsonl)` passes an index.
  if (typeof options !== "number") checkKnownOptions("read JSON lines", options, ["encoding", "hive"]);
  const format = encoded<unknown>(options, (encoding) => ({
    canSplit: true,
    headBytes: 0,
    open: (range, sink, { path, recordBytesMax }) =>
      jsonLinesReader(range, recordBytesMax, withPartitions(sink, path, options), encoding),
  }));
  return { format: format as Format<T>, paths: inputPaths("jsonl", paths) };
}
