/** Lines of text as strings. `line-blocks.ts` says which lines belong to a split. */
import { checkKnownOptions } from "../../base/known-options.ts";
import { LineReader } from "../../formats/text/line-reader.ts";
import type { Range } from "../../formats/text/record-reader.ts";
import { type FileHead, TextFile } from "../../formats/text/text-file.ts";
import type { Input } from "../job.ts";
import { textWords } from "../kernel/text-words.ts";
import { inputPaths } from "../paths.ts";
import type { Format } from "./format.ts";
import { checkEncoding, explained, headBytesOf, type TextOptions } from "./text-options.ts";

/** One string for each line, without its terminator (LF or CR LF) and without a leading byte order mark. */
export function lines(paths: string | readonly string[] = [], options: TextOptions = {}): Input<string> {
  // `paths.map(lines)` passes an index.
  if (typeof options !== "number") checkKnownOptions("read lines", options, ["encoding"]);
  checkEncoding(options);
  const headBytes = headBytesOf(options);
  const format: Format<string> = {
    canSplit: true,
    headBytes,
    isHeadOptional: true,
    open(range, sink, { path, head, recordBytesMax }) {
      const open = ({ encoding }: FileHead, own: Range): LineReader =>
        new LineReader(own, recordBytesMax, sink, { encoding, dropsReturn: true });
      return explained(path, () => new TextFile(range, { ...options, head, headBytes }, open));
    },
  };
  return { format, paths: inputPaths("lines", paths) };
}

const none: readonly string[] = [];

/** Splits a line into words: runs of Unicode letters, digits and underscores. */
export function words(line: string): readonly string[] {
  return textWords().find(line) ?? line.match(/[^\0-\x7f]/.test(line) ? /[\p{L}\p{N}\p{M}_]+/gu : /\w+/g) ?? none;
}
