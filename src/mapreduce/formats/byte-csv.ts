/**
 * CSV as bytes, for jobs in which an object of strings per row would cost more than the work itself. Several tasks read
 * a file, so a quoted field cannot contain newlines here: such a row is a bad record. `csv()` reads those files.
 *
 * Only the positions of separators, quotes and newlines are examined. `marks` finds them, 16 bytes at a time.
 */
import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { layoutOf } from "../../formats/text/csv-layout.ts";
import { distinctNames } from "../../formats/text/csv-reader.ts";
import { shown, UnclearError } from "../../formats/text/file-options.ts";
import { LineBlocks, type LineTarget } from "../../formats/text/line-blocks.ts";
import {
  excerptOf,
  LayeredReader,
  type Range,
  type RecordReader,
  type RecordSink,
} from "../../formats/text/record-reader.ts";
import { emptyReader, TextFile } from "../../formats/text/text-file.ts";
import type { Input } from "../job.ts";
import { MARKED_BYTES } from "../kernel/key-table.ts";
import { textWords } from "../kernel/text-words.ts";
import { inputPaths } from "../paths.ts";
import { Slice } from "../slice.ts";
import { type Format, hasHeaderRow, isCsvOutput, type ReadOptions } from "./format.ts";
import { explained } from "./text-options.ts";

const NEWLINE = 10;
const RETURN = 13;
const QUOTE = 34;
/** The first row must end within this many bytes: every split needs it, for the column names or the field count. */
const HEAD_BYTES = 64 * 1024;

/** A row. It and its fields are valid until the map returns. */
export interface ByteRow {
  /** Returns a field without its quotes, by column name, or by index if the file has no header. */
  field(column: string | number): Slice;
}

export interface ByteCsvOptions {
  /** Whether the first row names the columns. */
  readonly header?: boolean;
  /** One character, a comma by default. Without it, a file that has another one fails the job. */
  readonly separator?: string;
  /** The number of lines above the table. By default, a title is detected. */
  readonly skip?: number;
}

/** Rows as bytes: several times as fast as `csv()`. */
export function byteCsv(paths: string | readonly string[] = [], options: ByteCsvOptions = {}): Input<ByteRow> {
  checkKnownOptions("read CSV", options, ["header", "separator", "skip"]);
  const { header = true, separator = ",", skip = 0 } = options;
  if (!/^[\0-\x7f]$/.test(separator) || '"\r\n'.includes(separator)) {
    throw new AlthingError(
      "REQUEST_INVALID",
      "Cannot read CSV: `separator` must be one ASCII character, and no quote or line end",
    );
  }
  if (!Number.isSafeInteger(skip) || skip < 0)
    throw new AlthingError("REQUEST_INVALID", "Cannot read CSV: `skip` must be a number of lines");
  const format: Format<ByteRow> = {
    canSplit: true,
    hasHeader: header,
    hasByteRecords: true,
    reusesRecord: true,
    headBytes: HEAD_BYTES,
    open: (range, sink, read) => explained(read.path, () => openTable(range, sink, read, options)),
  };
  return { format, paths: inputPaths("byteCsv", paths) };
}

/** Finds the table as `csv()` does. Another separator often comes with decimal commas, so the job must name it. */
function openTable(range: Range, sink: RecordSink<ByteRow>, read: ReadOptions, options: ByteCsvOptions): RecordReader {
  const { path } = read;
  const { separator = ",", skip } = options;
  const [header, isRaw] = [hasHeaderRow(path, options), isCsvOutput(path)];
  return new TextFile(range, { head: read.head, headBytes: HEAD_BYTES }, (head, { start, end }) => {
    const table = layoutOf(head, { path, header, skip, isRaw, delimiter: isRaw ? separator : options.separator });
    if (table.delimiter !== separator)
      throw new UnclearError(
        `its separator seems to be ${shown(table.delimiter)}`,
        (spell) =>
          `Pass ${spell("delimiter", table.delimiter)}, or use \`csv()\`, which also converts numbers and dates`,
        table.line,
      );
    if (end <= table.start) return emptyReader({ start, end });
    const rest = { ...read, head: head.bytes.subarray(table.start) };
    const dialect = { header, separator, hasFirstRow: start <= table.start };
    return new ByteCsvReader({ start: Math.max(start, table.start), end }, sink, rest, dialect);
  });
}

class ByteCsvReader extends LayeredReader implements LineTarget, ByteRow {
  protected readonly source: LineBlocks;
  readonly #sink: RecordSink<ByteRow>;
  readonly #path: string;
  readonly #separator: number;
  readonly #hasNames: boolean;
  #columns: ReadonlyMap<string, number> | undefined;
  #bytes: Uint8Array = new Uint8Array(0);
  #from = 0;
  #to = 0;
  /** Where each of its fields ends. */
  #ends = new Int32Array(64);
  readonly #words = textWords();
  readonly #positions = new Int32Array(MARKED_BYTES);
  /** The field count of the first row, which all rows must match. */
  #width = 0;
  #hasQuotes = false;
  /** Whether the first row is being read for a split that does not contain it. It is then not a record. */
  #isHead = false;
  /** One for each column, reused for every row. */
  readonly #fields: Slice[] = [];
  offset = 0;

  constructor(
    range: Range,
    sink: RecordSink<ByteRow>,
    { path, recordBytesMax, head }: ReadOptions,
    { header, separator, hasFirstRow }: { header: boolean; separator: string; hasFirstRow: boolean },
  ) {
    super();
    this.source = new LineBlocks(range, recordBytesMax, this, hasFirstRow);
    this.#sink = sink;
    this.#path = path;
    this.#separator = separator.charCodeAt(0);
    this.#hasNames = header;
    if (!hasFirstRow) this.#readHead(head);
  }

  line(line: Uint8Array, offset: number): void {
    this.lines(line, 0, line.length, offset);
  }

  tooLong(beginning: Uint8Array, length: number, offset: number): void {
    if (this.#hasNames && this.#width === 0)
      throw new AlthingError("JOB_FAILED", `Cannot read the header of ${this.#path}: it has ${length} bytes`);
    this.offset = offset;
    this.#sink.bad(`a line of ${length} bytes is too long`, excerptOf(beginning));
  }

  field(column: string | number): Slice {
    const index = typeof column === "number" ? column : this.#columns?.get(column);
    const field = this.#fields[index ?? -1];
    if (index === undefined || field === undefined) {
      const known = this.#columns === undefined ? `0 to ${this.#width - 1}` : [...this.#columns.keys()].join(", ");
      throw new RangeError(`Cannot read the column ${column}: there is ${known}`);
    }
    field.bytes = this.#bytes;
    field.from = index === 0 ? this.#from : (this.#ends[index - 1] as number) + 1; // each field of the row has its end
    field.to = this.#ends[index] as number;
    if (this.#hasQuotes && field.bytes[field.from] === QUOTE) this.#unquote(field);
    return field;
  }

  /** Reads the same row as the first split does: the first one that is not blank. */
  #readHead(head: Uint8Array): void {
    this.#isHead = true;
    for (let at = 0; this.#width === 0;) {
      const end = head.indexOf(NEWLINE, at);
      if (end === -1)
        throw new AlthingError(
          "JOB_FAILED",
          `Cannot read ${this.#path}: its first row is not within ${HEAD_BYTES} bytes`,
        );
      this.lines(head, at, end, at);
      at = end + 1;
    }
    this.#isHead = false;
  }

  /** `bytes[from, to)` are lines. The last one may be unterminated. */
  lines(bytes: Uint8Array, from: number, to: number, offset: number): void {
    if (offset === 0 && bytes[from] === 0xef && bytes[from + 1] === 0xbb && bytes[from + 2] === 0xbf) {
      from += 3; // the UTF-8 byte order mark
      offset = 3;
    }
    const separator = this.#separator;
    const kinds = separator | (NEWLINE << 8) | (QUOTE << 16);
    const positions = this.#positions;
    let ends = this.#ends;
    let count = 0;
    let start = from;
    for (let at = from; at < to; at += MARKED_BYTES) {
      const marks = this.#words.marks(bytes, at, to, kinds, positions);
      for (let mark = 0; mark < marks; mark++) {
        const i = positions[mark] as number; // below their count
        if (i < start) continue; // it is in a row with quotes
        const byte = bytes[i];
        if (byte === separator) {
          if (count + 1 === ends.length) ends = this.#growEnds();
          ends[count++] = i;
        } else if (byte === NEWLINE) {
          ends[count++] = i;
          this.#row(bytes, start, i, count, offset + start - from);
          start = i + 1;
          count = 0;
        } else {
          // From here on field by field, until the end of the line.
          const end = bytes.indexOf(NEWLINE, i);
          const lineEnd = end === -1 || end > to ? to : end;
          this.#quotedRow(bytes, start, lineEnd, offset + start - from);
          ends = this.#ends;
          start = lineEnd + 1;
          count = 0;
        }
      }
    }
    if (start >= to) return;
    ends[count++] = to;
    this.#row(bytes, start, to, count, offset + start - from);
  }

  #growEnds(): Int32Array<ArrayBuffer> {
    const ends = new Int32Array(this.#ends.length * 2);
    ends.set(this.#ends);
    this.#ends = ends;
    return ends;
  }

  #quotedRow(bytes: Uint8Array, from: number, lineEnd: number, offset: number): void {
    const to = lineEnd > from && bytes[lineEnd - 1] === RETURN ? lineEnd - 1 : lineEnd;
    let count = 0;
    for (let at = from; ;) {
      let end = at;
      if (bytes[at] === QUOTE) {
        let isClosed = false;
        for (end = at + 1; end < to && !isClosed; end++) {
          if (bytes[end] !== QUOTE) continue;
          if (end + 1 < to && bytes[end + 1] === QUOTE)
            end++; // a quote inside is doubled
          else isClosed = true;
        }
        if (!isClosed || (end < to && bytes[end] !== this.#separator)) {
          const reason = isClosed
            ? "text follows a quoted field"
            : "a quoted field is not closed at the end of the line";
          if (this.#hasNames && this.#width === 0)
            throw new AlthingError("JOB_FAILED", `Cannot read ${this.#path}: in the row of names ${reason}`);
          if (this.#isHead) return;
          this.offset = offset;
          this.#sink.bad(reason, excerptOf(bytes.subarray(from, to)));
          return;
        }
      } else while (end < to && bytes[end] !== this.#separator) end++;
      if (count + 1 === this.#ends.length) this.#growEnds();
      this.#ends[count++] = end;
      if (end === to) break;
      at = end + 1;
    }
    this.#hasQuotes = true;
    this.#row(bytes, from, to, count, offset);
    this.#hasQuotes = false;
  }

  /** `#ends` has its fields. */
  #row(bytes: Uint8Array, from: number, lineEnd: number, count: number, offset: number): void {
    const to = lineEnd > from && bytes[lineEnd - 1] === RETURN ? lineEnd - 1 : lineEnd;
    if (to === from) return;
    this.#ends[count - 1] = to;
    this.#bytes = bytes;
    this.#from = from;
    this.#to = to;
    this.offset = offset;
    if (this.#width === 0) {
      // A file whose rows end with CR alone would otherwise be read as one header and no rows.
      if (bytes.subarray(from, to).includes(RETURN))
        throw new AlthingError("JOB_FAILED", `Cannot read ${this.#path}: its first row contains a CR; use csv()`);
      this.#width = count;
      for (let i = 0; i < count; i++) this.#fields.push(new Slice());
      if (this.#hasNames) {
        const names = distinctNames(Array.from({ length: count }, (_, i) => this.field(i).toString()));
        this.#columns = new Map(names.map((name, i) => [name, i]));
        return;
      }
    }
    if (this.#isHead) return;
    if (count === this.#width) this.#sink.record(this);
    else
      this.#sink.bad(
        `it has ${count} fields, and the first row has ${this.#width}`,
        excerptOf(bytes.subarray(from, to)),
      );
  }

  /** The bytes are not decoded, because they may not be valid text. */
  #unquote(field: Slice): void {
    const { bytes } = field;
    const [from, to] = [field.from + 1, field.to - 1];
    field.from = from;
    field.to = to;
    if (bytes.indexOf(QUOTE, from) === to) return; // the closing quote
    const plain = new Uint8Array(to - from);
    let length = 0;
    for (let i = from; i < to; i++) {
      plain[length++] = bytes[i] as number; // in range by the loop's bound
      if (bytes[i] === QUOTE) i++;
    }
    field.bytes = plain;
    field.from = 0;
    field.to = length;
  }

  /** For messages and JSON. */
  toJSON(): string {
    return excerptOf(this.#bytes.subarray(this.#from, this.#to));
  }
}
