/** Lines of text as strings, without a leading byte order mark. */
import { fromValidUtf8, textOfFile, utf8 } from "../../base/bytes.ts";
import { decoderOf, type Encoding, NOT_UTF8 } from "./encoding.ts";
import { LineBlocks, type LineTarget } from "./line-blocks.ts";
import { RowBlocks, type RowRules } from "./quoted-rows.ts";
import { excerptOf, LayeredReader, type Range, type RecordSink } from "./record-reader.ts";

const NEWLINE = 10;
const RETURN = 13;
/** Small blocks stay in the CPU cache, and one accented letter does not make a whole page slow to decode. */
const BLOCK_BYTES = 16 * 1024;

/** The ASCII line that a map is processing, and its bytes: copying them is faster than encoding the string. */
export const currentLine: { text: string | undefined; view: DataView; from: number } = {
  text: undefined,
  view: new DataView(new ArrayBuffer(0)),
  from: 0,
};

export interface LineOptions {
  /** Default `utf-8`. The caller must convert UTF-16 to UTF-8, because its newlines are not single bytes. */
  readonly encoding?: Encoding | undefined;
  /** Whether the range is known to start with a line. */
  readonly startsLine?: boolean;
  /** Whether a CR at the end of a line is removed. */
  readonly dropsReturn?: boolean;
  /** Set if a newline inside a quoted CSV field does not end a record. */
  readonly rows?: RowRules | undefined;
  /**
   * Replaces the sink for blocks of whole lines, unless it returns false. It sets `lineAt` before it delivers a record.
   * `bytes` are those of `text`.
   */
  readonly onBlock?: (text: string, bytes: Uint8Array) => boolean;
}

/** Decodes many lines in one call and slices the resulting string: several times faster than decoding each line. */
export class LineReader extends LayeredReader implements LineTarget {
  protected readonly source: LineBlocks | RowBlocks;
  readonly #sink: RecordSink<string>;
  readonly #bytesMax: number;
  readonly #options: LineOptions;
  /** For an encoding with one byte for each character. */
  readonly #decoder: ((bytes: Uint8Array) => string) | undefined;
  /** The start of the current line in the current block. */
  lineAt = 0;
  /** The current block if it has multibyte characters, and a position in it whose file offset is known. */
  #multibyte: string | undefined;
  #knownAt = 0;
  #knownOffset = 0;

  constructor(range: Range, bytesMax: number, sink: RecordSink<string>, options: LineOptions = {}) {
    super();
    const { rows, startsLine, encoding = "utf-8" } = options;
    this.source =
      rows === undefined
        ? new LineBlocks(range, bytesMax, this, startsLine)
        : new RowBlocks(range, bytesMax, this, rows);
    this.#bytesMax = bytesMax;
    this.#sink = sink;
    this.#options = options;
    this.#decoder = encoding === "utf-8" ? undefined : decoderOf(encoding);
  }

  /** Computed on demand, because few callers ask, and finding the lines in the bytes too would double the work. */
  get offset(): number {
    const text = this.#multibyte;
    if (text === undefined) return this.#knownOffset + this.lineAt;
    for (; this.#knownAt < this.lineAt; this.#knownAt++) {
      const code = text.charCodeAt(this.#knownAt);
      this.#knownOffset += code < 0x80 ? 1 : code < 0x800 || code >> 11 === 0xd800 >> 11 ? 2 : 3;
    }
    return this.#knownOffset;
  }

  lines(bytes: Uint8Array, from: number, to: number, offset: number): void {
    for (let at = from; at < to;) {
      const end = bytes.indexOf(NEWLINE, Math.min(at + BLOCK_BYTES, to - 1)) + 1;
      this.#block(bytes.subarray(at, end), offset + at - from);
      at = end;
    }
  }

  #block(bytes: Uint8Array, offset: number): void {
    const text = bytes.length > this.#bytesMax ? undefined : this.#decode(bytes, offset);
    if (text === undefined) {
      // Some line may be too long or not UTF-8, but the others are valid.
      for (let at = 0; at < bytes.length;) {
        const end = bytes.indexOf(NEWLINE, at);
        this.line(bytes.subarray(at, end), offset + at);
        at = end + 1;
      }
      return;
    }
    const isMultibyte = text.length < bytes.length;
    const markBytes = offset === 0 && isMultibyte ? bytes.length - utf8(text).length : 0; // of a byte order mark
    this.#moveTo(offset + markBytes, isMultibyte ? text : undefined);
    if (this.#options.onBlock?.(text, bytes.subarray(markBytes)) === true) return;
    currentLine.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#deliverLines(text, text.length === bytes.length && this.#decoder === undefined);
    currentLine.text = undefined; // the page is reused
  }

  #deliverLines(text: string, isAscii: boolean): void {
    const sink = this.#sink;
    const dropsReturn = this.#options.dropsReturn === true && text.includes("\r");
    for (let at = 0; at < text.length; this.lineAt = at) {
      const end = text.indexOf("\n", at);
      const line = text.slice(at, dropsReturn && text.charCodeAt(end - 1) === RETURN ? end - 1 : end);
      if (isAscii) {
        currentLine.text = line;
        currentLine.from = at;
      }
      sink.record(line);
      at = end + 1;
    }
  }

  #moveTo(offset: number, multibyte?: string): void {
    this.#knownOffset = offset;
    this.#multibyte = multibyte;
    this.#knownAt = 0;
    this.lineAt = 0;
  }

  #decode(bytes: Uint8Array, offset: number): string | undefined {
    return this.#decoder?.(bytes) ?? (offset === 0 ? textOfFile(bytes) : fromValidUtf8(bytes));
  }

  line(line: Uint8Array, offset: number): void {
    if (line.length > this.#bytesMax) return this.tooLong(line, line.length, offset);
    this.#moveTo(offset);
    const text = this.#decode(line, offset);
    if (text !== undefined) return this.#deliver(text);
    // A CSV row may have several lines. Each counts, so `badRecords.max` bounds the number of skipped lines.
    for (let at = 0; at < line.length;) {
      const newline = line.indexOf(NEWLINE, at);
      const end = newline === -1 ? line.length : newline;
      if (end > at) this.#sink.bad(NOT_UTF8, excerptOf(line.subarray(at, end)));
      at = end + 1;
    }
  }

  tooLong(beginning: Uint8Array, length: number, offset: number): void {
    this.#moveTo(offset);
    this.#sink.bad(`a line of ${length} bytes is longer than ${this.#bytesMax}`, excerptOf(beginning));
  }

  #deliver(line: string): void {
    this.#sink.record(this.#options.dropsReturn === true && line.endsWith("\r") ? line.slice(0, -1) : line);
  }
}
