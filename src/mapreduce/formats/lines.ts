/** Lines of text as strings. `line-blocks.ts` says which lines belong to a split. */
import { checkKnownOptions } from "../../base/known-options.ts";
import { LineReader } from "../../formats/text/line-reader.ts";
import type { Input } from "../job.ts";
import { textWords } from "../kernel/text-words.ts";
import { inputPaths } from "../paths.ts";
import { encoded, type TextOptions } from "./text-options.ts";

/** One string for each line, without its terminator (LF or CR LF) and without a leading byte order mark. */
export function lines(paths: string | readonly string[] = [], options: TextOptions = {}): Input<string> {
  // `paths.map(lines)` passes an index.
  if (typeof options !== "number") checkKnownOptions("read lines", options, ["encoding"]);
  const format = encoded<string>(options, (encoding) => ({
    canSplit: true,
    headBytes: 0,
    open: (range, sink, { recordBytesMax }) =>
      new LineReader(range, recordBytesMax, sink, { encoding, dropsReturn: true }),
  }));
  return { format, paths: inputPaths("lines", paths) };
}

const none: readonly string[] = [];

/** Splits a line into words: runs of Unicode letters, digits and underscores. */
export function words(line: string): readonly string[] {
  return textWords().find(line) ?? line.match(/[^\0-\x7f]/.test(line) ? /[\p{L}\p{N}\p{M}_]+/gu : /\w+/g) ?? none;
}
