/**
 * Comma-separated values (RFC 4180), read as Python's `csv` module does in strict mode: a quote is special only at the
 * start of a field, and a row ends with LF, CR LF or CR. Blank lines are skipped. A quoted field may contain newlines,
 * so a large file is scanned once before the maps start (`quoted-rows.ts`); `quotedNewlines: false` avoids the scan.
 *
 * Each line of a malformed row counts as a bad record, because an unmatched quote can enclose many valid rows. A
 * malformed header fails the job.
 */
import { FormatError } from "../format-error.ts";
import { type RecordMaker, recordOfFields } from "../record-maker.ts";
import { LineReader } from "./line-reader.ts";
import { type Range, type RecordReader, type RecordSink, WHOLE_FILE } from "./record-reader.ts";
import type { Encoding } from "./transcode.ts";

/** The header row must end within this many bytes. */
export const CSV_HEAD_BYTES: number = 64 * 1024;

export interface CsvReaderOptions {
  readonly path: string;
  readonly recordBytesMax: number;
  /** The first `CSV_HEAD_BYTES` of the file, if it has a header and the range does not start at 0. */
  readonly head: Uint8Array;
  /** Whether the first row names the columns. If so, a record is an object, and otherwise an array. */
  readonly header: boolean;
  /** Whether an empty field without quotes is null, as in PostgreSQL. Otherwise it is the empty string. */
  readonly isEmptyNull?: boolean;
  /** Called for each blank line. */
  readonly onBlank?: () => void;
  readonly separator: string;
  readonly quotedNewlines: boolean;
  readonly encoding?: Encoding;
}

export class CsvReader implements RecordReader {
  readonly #lines: LineReader;
  readonly #sink: RecordSink<unknown>;
  readonly #options: CsvReaderOptions;
  #columns: readonly string[] | undefined;
  #make: RecordMaker<readonly unknown[]> | undefined;

  constructor(range: Range, sink: RecordSink<unknown>, options: CsvReaderOptions) {
    this.#sink = sink;
    this.#options = options;
    const { recordBytesMax, quotedNewlines, header, head, path, separator } = options;
    const target = {
      record: (row: string) => this.#line(row),
      bad: (reason: string, raw: string) => this.#reject(reason, raw),
    };
    this.#lines = new LineReader(range, recordBytesMax, target, {
      rows: quotedNewlines ? { path, separator } : undefined,
      encoding: options.encoding,
      onBlock: (text, from) => this.#block(text, from),
    });
    if (header && range.start > 0) this.#readNames(head, path);
  }

  get from(): number {
    return this.#lines.from;
  }

  /** The names of the columns, once the header has been read. */
  get columns(): readonly string[] | undefined {
    return this.#columns;
  }

  get offset(): number {
    return this.#lines.offset;
  }

  push(bytes: Uint8Array): boolean {
    return this.#lines.push(bytes);
  }

  end(): void {
    this.#lines.end();
  }

  /** Reads the same header row as the first split does. */
  #readNames(head: Uint8Array, path: string): void {
    const discard = { record: () => undefined, bad: () => undefined };
    const first = new CsvReader(WHOLE_FILE, discard, this.#options);
    first.push(head);
    if (head.length < CSV_HEAD_BYTES)
      first.end(); // it is the whole file
    else if (first.#columns === undefined)
      throw new FormatError(`Cannot read ${path}: its first row is not within ${CSV_HEAD_BYTES} bytes`);
    this.#columns = first.#columns;
  }

  /** Lines with quotes or an inner CR are left to `#line`. No search is repeated, so the time is linear. */
  #block(text: string, from: number): void {
    const { separator } = this.#options;
    const empty = this.#options.isEmptyNull === true ? null : "";
    const { length } = text;
    let [nextQuote, nextReturn, nextSeparator] = [-1, -1, -1];
    for (let start = from; start < length; this.#lines.lineAt = start) {
      const newline = text.indexOf("\n", start);
      if (nextQuote < start) nextQuote = indexOrEnd(text, '"', start);
      if (nextReturn < start) nextReturn = indexOrEnd(text, "\r", start);
      const end = nextReturn === newline - 1 ? nextReturn : newline;
      if (nextQuote < end || nextReturn < end) this.#line(text.slice(start, newline));
      else if (end > start) {
        const fields = new Array<string | null>(this.#columns?.length ?? 0);
        let count = 0;
        for (let at = start; at <= end; ) {
          if (nextSeparator < at) nextSeparator = indexOrEnd(text, separator, at);
          const to = Math.min(nextSeparator, end);
          fields[count++] = to === at ? empty : text.slice(at, to);
          at = to + 1;
        }
        if (count < fields.length) fields.length = count;
        this.#row(fields, text, start, end);
      } else this.#options.onBlank?.();
      start = newline + 1;
    }
  }

  #line(line: string): void {
    const text = line.endsWith("\r") ? line.slice(0, -1) : line;
    if (text === "") this.#options.onBlank?.();
    const hasReturn = text.includes("\r");
    for (let at = 0; at < text.length; ) at = this.#parseRow(text, at, hasReturn) + 1;
  }

  /** Delivers the row that starts at `text[start]`, and returns its end: an unquoted CR, or the end of `text`. */
  #parseRow(text: string, start: number, hasReturn: boolean): number {
    const { separator, quotedNewlines } = this.#options;
    const fields: (string | null)[] = [];
    let problem: string | undefined;
    let at = start;
    for (; ; at++) {
      const isQuoted = text[at] === '"';
      if (isQuoted) {
        let quote = text.indexOf('"', at + 1);
        const first = quote;
        while (quote !== -1 && text[quote + 1] === '"') quote = text.indexOf('"', quote + 2);
        if (quote === -1) {
          const where = quotedNewlines ? "file" : "line";
          this.#reject(`a quoted field is not closed at the end of the ${where}`, text.slice(start));
          return text.length;
        }
        const field = text.slice(at + 1, quote);
        fields.push(quote === first ? field : field.replaceAll('""', '"'));
        at = quote + 1;
      }
      const from = at;
      if (hasReturn) while (at < text.length && text[at] !== separator && text[at] !== "\r") at++;
      else if (text[at] !== separator) at = indexOrEnd(text, separator, at);
      if (!isQuoted) fields.push(at === from && this.#options.isEmptyNull === true ? null : text.slice(from, at));
      else if (at > from) problem = "text follows a quoted field";
      if (text[at] !== separator) break;
    }
    if (problem !== undefined) this.#reject(problem, text.slice(start, at));
    else if (at > start) this.#row(fields, text, start, at);
    return at;
  }

  #row(fields: readonly (string | null)[], text: string, from: number, to: number): void {
    if (!this.#options.header) {
      this.#sink.record(fields);
    } else if (this.#columns === undefined) {
      this.#columns = distinctNames(fields.map((name) => name ?? ""));
    } else if (fields.length !== this.#columns.length) {
      this.#reject(`it has ${fields.length} fields, and the header has ${this.#columns.length}`, text.slice(from, to));
    } else {
      this.#make ??= recordOfFields(this.#columns);
      this.#sink.record(this.#make(fields, 0));
    }
  }

  #reject(reason: string, row: string): void {
    const { header, path } = this.#options;
    if (header && this.#columns === undefined) throw new FormatError(`Cannot read the header of ${path}: ${reason}`);
    for (const [line] of row.matchAll(/[^\r\n]+/g)) this.#sink.bad(reason, line);
  }
}

function indexOrEnd(text: string, character: string, from: number): number {
  const at = text.indexOf(character, from);
  return at === -1 ? text.length : at;
}

/** Column names in which a repeated name gets a suffix (`a`, `a_1`, `a_2`), so that no column hides another. */
export function distinctNames(names: readonly string[]): readonly string[] {
  const taken = new Set(names);
  const suffixes = new Map<string, number>();
  return names.map((name) => {
    let suffix = suffixes.get(name) ?? 0;
    while (suffix > 0 && taken.has(`${name}_${suffix}`)) suffix++;
    suffixes.set(name, suffix + 1);
    return suffix === 0 ? name : `${name}_${suffix}`;
  });
}
