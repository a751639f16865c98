/** Lines of UTF-8 as strings, with their CR if they end in CR LF. */
import { LineBlocks, type LineTarget } from "./line-blocks.ts";
import { RowBlocks, type RowRules } from "./quoted-rows.ts";
import { excerptOf, type Range, type RecordReader, type RecordSink } from "./record-reader.ts";

const NEWLINE = 10;
const strict = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** The ASCII line that a map is processing, and its bytes: copying them is faster than encoding the string. */
export const currentLine: { text: string | undefined; view: DataView; from: number } = {
  text: undefined,
  view: new DataView(new ArrayBuffer(0)),
  from: 0,
};

/** Decodes many lines in one call and slices the resulting string: several times faster than decoding each line. */
export class LineReader implements RecordReader, LineTarget {
  readonly #blocks: LineBlocks | RowBlocks;
  readonly #sink: RecordSink<string>;
  readonly #bytesMax: number;
  offset = 0;

  /** With `rows`, a newline inside a quoted CSV field does not end a record. */
  constructor(range: Range, bytesMax: number, sink: RecordSink<string>, rows?: RowRules) {
    this.#blocks =
      rows === undefined ? new LineBlocks(range, bytesMax, this) : new RowBlocks(range, bytesMax, this, rows);
    this.#bytesMax = bytesMax;
    this.#sink = sink;
  }

  get from(): number {
    return this.#blocks.from;
  }

  push(bytes: Uint8Array): boolean {
    return this.#blocks.push(bytes);
  }

  end(): void {
    this.#blocks.end();
  }

  lines(bytes: Uint8Array, from: number, to: number, offset: number): void {
    const text = strictText(bytes.subarray(from, to));
    if (text === undefined) {
      // Some line is not UTF-8, but the others are valid.
      for (let at = from; at < to; ) {
        const end = bytes.indexOf(NEWLINE, at);
        this.line(bytes.subarray(at, end), offset + at - from);
        at = end + 1;
      }
      return;
    }
    const isAscii = text.length === to - from;
    currentLine.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    let byteAt = from;
    for (let at = 0; at < text.length; ) {
      const end = text.indexOf("\n", at);
      const byteEnd = isAscii ? from + end : bytes.indexOf(NEWLINE, byteAt);
      this.offset = offset + byteAt - from;
      if (byteEnd - byteAt > this.#bytesMax)
        this.tooLong(bytes.subarray(byteAt, byteEnd), byteEnd - byteAt, this.offset);
      else {
        const line = text.slice(at, end);
        currentLine.text = byteEnd - byteAt === end - at ? line : undefined;
        currentLine.from = byteAt;
        this.#deliver(line);
      }
      at = end + 1;
      byteAt = byteEnd + 1;
    }
    currentLine.text = undefined; // the page is reused
  }

  line(line: Uint8Array, offset: number): void {
    if (line.length > this.#bytesMax) return this.tooLong(line, line.length, offset);
    this.offset = offset;
    const text = strictText(line);
    if (text !== undefined) return this.#deliver(text);
    // A CSV row may have several lines. Each counts, so `badRecords.max` bounds the number of skipped lines.
    for (let at = 0; at < line.length; ) {
      const newline = line.indexOf(NEWLINE, at);
      const end = newline === -1 ? line.length : newline;
      if (end > at) this.#sink.bad("it is not UTF-8", excerptOf(line.subarray(at, end)));
      at = end + 1;
    }
  }

  tooLong(beginning: Uint8Array, length: number, offset: number): void {
    this.offset = offset;
    this.#sink.bad(`a line of ${length} bytes is longer than ${this.#bytesMax}`, excerptOf(beginning));
  }

  #deliver(line: string): void {
    this.#sink.record(this.offset === 0 && line.startsWith("\ufeff") ? line.slice(1) : line);
  }
}

/** Undefined: these bytes are not UTF-8. */
export function strictText(bytes: Uint8Array): string | undefined {
  try {
    return strict.decode(bytes);
  } catch {
    return undefined; // the decoder has no other error
  }
}
