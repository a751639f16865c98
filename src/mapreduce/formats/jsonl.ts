/** One JSON value per line. Blank lines are skipped. */
import { jsonLinesReader } from "../../formats/text/json-lines.ts";
import type { Input } from "../job.ts";
import { inputPaths } from "../paths.ts";
import type { Format } from "./format.ts";

/** One JSON value for each line. `T` is an unchecked assertion by the caller. */
export function jsonl<T = unknown>(paths: string | readonly string[] = [], ...extra: never[]): Input<T> {
  return { format: format as Format<T>, paths: inputPaths("jsonl", paths, extra) };
}

const format: Format<unknown> = {
  canSplit: true,
  headBytes: 0,
  open: (range, sink, options) => jsonLinesReader(range, options.recordBytesMax, sink),
};
