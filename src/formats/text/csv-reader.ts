/**
 * Comma-separated values (RFC 4180), read as Python's `csv` module does in strict mode: a quote is special only at the
 * start of a field, and a row ends with LF, CR LF or CR. A quoted field may contain newlines,
 * so a large file is scanned once before the maps start (`quoted-rows.ts`); `quotedNewlines: false` avoids the scan.
 *
 * Each line of a malformed row counts as a bad record, because an unmatched quote can enclose many valid rows.
 */
import type { Encoding } from "./encoding.ts";
import { LineReader } from "./line-reader.ts";
import type { Range, RecordReader } from "./record-reader.ts";

export type CsvRow = (string | null)[];

export interface RowSink {
  /** Returns the reason if it rejects the row. */
  readonly row: (fields: CsvRow) => string | undefined;
  readonly bad: (reason: string, raw: string) => void;
  readonly blank: () => void;
}

export interface CsvReaderOptions {
  readonly path: string;
  readonly recordBytesMax: number;
  readonly delimiter: string;
  /** Whether spaces around fields, outside their quotes, are dropped. */
  readonly isPadded: boolean;
  /** Whether an empty field without quotes is null, as in PostgreSQL. Otherwise it is the empty string. */
  readonly isEmptyNull?: boolean | undefined;
  /** Default true. */
  readonly quotedNewlines?: boolean | undefined;
  readonly encoding?: Encoding | undefined;
  /** Set if the range starts with a line whose number is known. */
  readonly line?: number | undefined;
  /** Whether the array of a row may be overwritten by the next one. */
  readonly reusesRow?: boolean | undefined;
}

export class CsvReader implements RecordReader {
  readonly #lines: LineReader;
  readonly #sink: RowSink;
  readonly #options: CsvReaderOptions;
  /** The first line of the current row. */
  line: number;

  constructor(range: Range, sink: RowSink, options: CsvReaderOptions) {
    this.#sink = sink;
    this.#options = options;
    this.line = options.line ?? 1;
    const target = {
      record: (row: string) => this.#line(row),
      bad: (reason: string, raw: string) => {
        sink.bad(reason, raw);
        this.line++;
      },
    };
    this.#lines = new LineReader(range, options.recordBytesMax, target, {
      rows: options.quotedNewlines === false ? undefined : options,
      encoding: options.encoding,
      startsLine: options.line !== undefined,
      onBlock: (text) => this.#block(text),
    });
  }

  get from(): number {
    return this.#lines.from;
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

  /** Lines with quotes or an inner CR are left to `#line`. No search is repeated, so the time is linear. */
  #block(text: string): void {
    const { delimiter, isPadded, reusesRow = false } = this.#options;
    const sink = this.#sink;
    const empty = this.#options.isEmptyNull === true ? null : "";
    const { length } = text;
    let [nextQuote, nextReturn, nextDelimiter] = [-1, -1, -1];
    let fields: CsvRow = [];
    for (let start = 0; start < length; this.#lines.lineAt = start) {
      const newline = text.indexOf("\n", start);
      if (nextQuote < start) nextQuote = indexOrEnd(text, '"', start);
      if (nextReturn < start) nextReturn = indexOrEnd(text, "\r", start);
      const end = nextReturn === newline - 1 ? nextReturn : newline;
      if (nextQuote < end || nextReturn < end || isPadded) this.#line(text.slice(start, newline));
      else if (end > start) {
        if (!reusesRow) fields = new Array<string | null>(fields.length);
        let count = 0;
        for (let at = start; at <= end; ) {
          if (nextDelimiter < at) nextDelimiter = indexOrEnd(text, delimiter, at);
          const to = Math.min(nextDelimiter, end);
          fields[count++] = to === at ? empty : text.slice(at, to);
          at = to + 1;
        }
        if (count < fields.length) fields.length = count;
        const problem = sink.row(fields);
        if (problem !== undefined) sink.bad(problem, text.slice(start, end));
        this.line++;
      } else this.#blank();
      start = newline + 1;
    }
  }

  #blank(): void {
    this.#sink.blank();
    this.line++;
  }

  #line(line: string): void {
    const text = line.endsWith("\r") ? line.slice(0, -1) : line;
    if (text === "") this.#blank();
    const hasReturn = text.includes("\r");
    const hasNewline = text.includes("\n");
    for (let at = 0; at < text.length; ) {
      const end = this.#parseRow(text, at, hasReturn);
      this.line += hasNewline || hasReturn ? text.slice(at, end).split(/\r\n?|\n/).length : 1;
      at = end + 1;
    }
  }

  /** Delivers the row that starts at `text[start]`, and returns its end: an unquoted CR, or the end of `text`. */
  #parseRow(text: string, start: number, hasReturn: boolean): number {
    const { delimiter, isPadded, quotedNewlines } = this.#options;
    const fields: CsvRow = [];
    let problem: string | undefined;
    let at = start;
    for (; ; at++) {
      if (isPadded) while (text[at] === " ") at++;
      const isQuoted = text[at] === '"';
      if (isQuoted) {
        let quote = text.indexOf('"', at + 1);
        const first = quote;
        while (quote !== -1 && text[quote + 1] === '"') quote = text.indexOf('"', quote + 2);
        if (quote === -1) {
          const where = quotedNewlines === false ? "line" : "file";
          this.#reject(`a quoted field is not closed at the end of the ${where}`, text.slice(start));
          return text.length;
        }
        const field = text.slice(at + 1, quote);
        fields.push(quote === first ? field : field.replaceAll('""', '"'));
        at = quote + 1;
      }
      const from = at;
      if (hasReturn) while (at < text.length && text[at] !== delimiter && text[at] !== "\r") at++;
      else if (text[at] !== delimiter) at = indexOrEnd(text, delimiter, at);
      let to = at;
      if (isPadded) while (to > from && text[to - 1] === " ") to--;
      if (!isQuoted) fields.push(to === from && this.#options.isEmptyNull === true ? null : text.slice(from, to));
      else if (to > from) problem = "text follows a quoted field";
      if (text[at] !== delimiter) break;
    }
    if (at === start) this.#sink.blank();
    else problem ??= this.#sink.row(fields);
    if (problem !== undefined) this.#reject(problem, text.slice(start, at));
    return at;
  }

  #reject(reason: string, row: string): void {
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
