/**
 * Lines as bytes, for jobs in which strings would cost more than the work itself. Word count is three times as fast.
 * Nothing is copied: a map gets a view of the input page, which is valid until the map returns.
 */

import { LineBlocks, type LineTarget } from "../../formats/text/line-blocks.ts";
import { excerptOf, LayeredReader, type Range, type RecordSink } from "../../formats/text/record-reader.ts";
import type { Input } from "../job.ts";
import { MARKED_BYTES } from "../kernel/key-table.ts";
import { textWords } from "../kernel/text-words.ts";
import { inputPaths } from "../paths.ts";
import { Slice } from "../slice.ts";
import type { Format } from "./format.ts";

const NEWLINE = 10;
const RETURN = 13;
/** For `marks`. */
const NEWLINES = NEWLINE * 0x01_01_01;

/** One slice for each line, without its terminator. The bytes are not validated as UTF-8. */
export function byteLines(paths: string | readonly string[] = [], ...extra: never[]): Input<Slice> {
  return { format, paths: inputPaths("byteLines", paths, extra) };
}

const format: Format<Slice> = {
  canSplit: true,
  hasByteRecords: true,
  headBytes: 0,
  open: (range, sink, { recordBytesMax }) => new ByteLineReader(range, recordBytesMax, sink),
};

class ByteLineReader extends LayeredReader implements LineTarget {
  protected readonly source: LineBlocks;
  readonly #sink: RecordSink<Slice>;
  readonly #line = new Slice();
  readonly #words = textWords();
  /** The positions of newlines. */
  readonly #positions = new Int32Array(MARKED_BYTES);
  offset = 0;

  constructor(range: Range, bytesMax: number, sink: RecordSink<Slice>) {
    super();
    this.source = new LineBlocks(range, bytesMax, this);
    this.#sink = sink;
  }

  lines(bytes: Uint8Array, from: number, to: number, offset: number): void {
    const positions = this.#positions;
    let start = from;
    for (let at = from; at < to; at += MARKED_BYTES) {
      const count = this.#words.marks(bytes, at, to, NEWLINES, positions);
      for (let i = 0; i < count; i++) {
        const end = positions[i] as number; // below the count
        this.offset = offset + start - from;
        this.#deliver(bytes, start, end);
        start = end + 1;
      }
    }
  }

  line(line: Uint8Array, offset: number): void {
    this.offset = offset;
    this.#deliver(line, 0, line.length);
  }

  tooLong(beginning: Uint8Array, length: number, offset: number): void {
    this.offset = offset;
    this.#sink.bad(`a line of ${length} bytes is too long`, excerptOf(beginning));
  }

  #deliver(bytes: Uint8Array, from: number, end: number): void {
    const line = this.#line;
    line.bytes = bytes;
    line.from = from;
    line.to = end > from && bytes[end - 1] === RETURN ? end - 1 : end;
    this.#sink.record(line);
  }
}
