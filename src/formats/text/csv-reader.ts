/**
 * Comma-separated values (RFC 4180), read as Python's `csv` module does in strict mode: a quote is special only at the
 * start of a field, and a row ends with LF, CR LF or CR. A quoted field may contain newlines,
 * so a large file is scanned once before the maps start (`quoted-rows.ts`); `quotedNewlines: false` avoids the scan.
 *
 * Each line of a malformed row counts as a bad record, because an unmatched quote can enclose many valid rows.
 */
import { type CsvRow, CsvScanner, type MarkedColumns, type ScanOptions } from "./csv-scanner.ts";
import type { Encoding } from "./encoding.ts";
import { LineReader } from "./line-reader.ts";
import { LayeredReader, type Range } from "./record-reader.ts";
import { SCANNED_BYTES } from "./scanner.ts";

export type { CsvRow };

export interface RowSink {
  /** Returns the reason if it rejects the row. */
  readonly row: (fields: CsvRow) => string | undefined;
  /** Is offered a well-formed line before its fields are strings. If it returns false, `row` gets them. */
  readonly take?: ((row: CsvScanner) => boolean) | undefined;
  /** For `take`. It is read for each block. */
  readonly marked?: MarkedColumns | undefined;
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
}

export class CsvReader extends LayeredReader {
  protected readonly source: LineReader;
  readonly #sink: RowSink;
  readonly #options: CsvReaderOptions;
  /** The first line of the current row. */
  line: number;

  constructor(range: Range, sink: RowSink, options: CsvReaderOptions) {
    super();
    this.#sink = sink;
    this.#options = options;
    this.line = options.line ?? 1;
    const { delimiter, isPadded, isEmptyNull, encoding = "utf-8" } = options;
    const mayScan = !isPadded && /^\p{ASCII}$/u.test(delimiter);
    const empty = isEmptyNull === true ? null : "";
    const scan: ScanOptions = { separator: delimiter.charCodeAt(0), empty, isUtf8: encoding === "utf-8" };
    const onBlock = (text: string, bytes: Uint8Array): boolean => {
      if (!mayScan || bytes.length > SCANNED_BYTES) return false;
      this.#scan(text, new CsvScanner(text, bytes, scan, sink.marked));
      return true;
    };
    const target = {
      record: (row: string) => this.#line(row),
      bad: (reason: string, raw: string) => {
        sink.bad(reason, raw);
        this.line++;
      },
    };
    this.source = new LineReader(range, options.recordBytesMax, target, {
      rows: options.quotedNewlines === false ? undefined : options,
      encoding,
      startsLine: options.line !== undefined,
      onBlock,
    });
  }

  get offset(): number {
    return this.source.offset;
  }

  /** Lines that the scanner does not split are left to `#line`. */
  #scan(text: string, row: CsvScanner): void {
    const sink = this.#sink;
    try {
      for (let start = 0; row.next(); this.source.lineAt = start = row.end + 1) {
        if (row.count < 0) this.#line(text.slice(start, row.end));
        else {
          const problem = sink.take?.(row) === true ? undefined : sink.row(row.fields());
          if (problem !== undefined) this.#reject(problem, text.slice(start, row.end));
          this.line++;
        }
      }
    } finally {
      row.close();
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
    for (let at = 0; at < text.length;) {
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
