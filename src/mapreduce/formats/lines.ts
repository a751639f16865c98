/** Lines of text as strings. `line-blocks.ts` says which lines belong to a split. */
import { LineReader } from "../../formats/text/line-reader.ts";
import type { Input } from "../job.ts";
import { textWords } from "../kernel/text-words.ts";
import { inputPaths } from "../paths.ts";
import type { Format } from "./format.ts";

/** One string for each line, without its terminator (LF or CR LF) and without a leading byte order mark. */
export function lines(paths: string | readonly string[] = [], ...extra: never[]): Input<string> {
  return { format: linesFormat, paths: inputPaths("lines", paths, extra) };
}

const linesFormat: Format<string> = {
  canSplit: true,
  headBytes: 0,
  open: (range, sink, options) =>
    new LineReader(range, options.recordBytesMax, {
      bad: (reason, raw) => sink.bad(reason, raw),
      record: (line) => sink.record(line.endsWith("\r") ? line.slice(0, -1) : line),
    }),
};

const none: readonly string[] = [];

/** Splits a line into words: runs of Unicode letters, digits and underscores. */
export function words(line: string): readonly string[] {
  return textWords().find(line) ?? line.match(/[^\0-\x7f]/.test(line) ? /[\p{L}\p{N}\p{M}_]+/gu : /\w+/g) ?? none;
}
