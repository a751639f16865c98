/**
 * Comma-separated values (RFC 4180), read as Python's `csv` module does in strict mode: a quote is special only at the
 * start of a field, and a row ends with LF, CR LF or CR. A quoted field may contain newlines,
 * so a large file is scanned once before the maps start (`quoted-rows.ts`); `quotedNewlines: false` avoids the scan.
 *
 * Each line of a malformed row counts as a bad record, because an unmatched quote can enclose many valid rows.
 */
import type { Encoding } from "./encoding.ts";
import { LineReader } from "./line-reader.ts";
import { LayeredReader, type Range } from "./record-reader.ts";

export type CsvRow = (string | null)[];

/** Only the first fields have a bit in `numbers`, which so stays a small integer for V8. */
export const bitOf = (field: number): number => (field < 30 ? 1 << field : 0);

/** Up to this many characters for each field, a loop over the bytes is faster than searches. */
const SHORT_FIELD = 14;
const NEWLINE = 10;
const RETURN = 13;
const QUOTE = 34;
const POINT = 46;

export interface RowSink {
  /**
   * Returns the reason if it rejects the row. If bit `i` of `numbers` is set, field `i` is known to be empty, or to
   * begin with a digit and have only digits and at most one point.
   */
  readonly row: (fields: CsvRow, numbers: number) => string | undefined;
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

export class CsvReader extends LayeredReader {
  protected readonly source: LineReader;
  readonly #sink: RowSink;
  readonly #options: CsvReaderOptions;
  /** The fields of the current block in rows without an escaped quote. */
  #simpleFields = 0;
  /** The first line of the current row. */
  line: number;

  constructor(range: Range, sink: RowSink, options: CsvReaderOptions) {
    super();
    this.#sink = sink;
    this.#options = options;
    this.line = options.line ?? 1;
    const mayScan = !options.isPadded && /^[^\d.\P{ASCII}]$/u.test(options.delimiter);
    let wereShort = false;
    const onBlock = (text: string, bytes: Uint8Array | undefined): void => {
      this.#simpleFields = 0;
      if (wereShort && bytes !== undefined) this.#scan(text, bytes);
      else this.#search(text, mayScan && bytes?.length === text.length ? bytes : undefined);
      wereShort = mayScan && this.#simpleFields * SHORT_FIELD >= text.length;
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
      encoding: options.encoding,
      startsLine: options.line !== undefined,
      onBlock,
    });
  }

  get offset(): number {
    return this.source.offset;
  }

  /**
   * Lines with quotes or an inner CR are left to `#line`. No search is repeated, so the time is linear. `bytes`: one
   * for each character. Reading a number in them costs less than a search for its end, and also checks it.
   */
  #search(text: string, bytes: Uint8Array | undefined): void {
    const { delimiter, isPadded, reusesRow = false } = this.#options;
    const sink = this.#sink;
    const empty = this.#options.isEmptyNull === true ? null : "";
    const { length } = text;
    let [nextQuote, nextReturn, nextDelimiter] = [-1, -1, -1];
    let fields: CsvRow = [];
    const separator = delimiter.charCodeAt(0);
    for (let start = 0; start < length; this.source.lineAt = start) {
      const newline = text.indexOf("\n", start);
      if (nextQuote < start) nextQuote = indexOrEnd(text, '"', start);
      if (nextReturn < start) nextReturn = indexOrEnd(text, "\r", start);
      const end = nextReturn === newline - 1 ? nextReturn : newline;
      if (nextQuote < end || nextReturn < end || isPadded) this.#line(text.slice(start, newline));
      else if (end > start) {
        if (!reusesRow) fields = new Array<string | null>(fields.length);
        let count = 0;
        let numbers = 0;
        for (let at = start; at <= end;) {
          let to = bytes === undefined ? -1 : numberEnd(bytes, at);
          if (to === end || bytes?.[to] === separator) numbers |= bitOf(count);
          else {
            if (nextDelimiter < at) nextDelimiter = indexOrEnd(text, delimiter, at);
            to = Math.min(nextDelimiter, end);
          }
          fields[count++] = to === at ? empty : text.slice(at, to);
          at = to + 1;
        }
        if (count < fields.length) fields.length = count;
        this.#simpleFields += count;
        const problem = sink.row(fields, numbers);
        if (problem !== undefined) sink.bad(problem, text.slice(start, end));
        this.line++;
      } else this.#blank();
      start = newline + 1;
    }
  }

  /** As `#search`, but it reads each byte, and also fields with quotes only at their ends. */
  #scan(text: string, bytes: Uint8Array): void {
    const { delimiter, reusesRow = false } = this.#options;
    const sink = this.#sink;
    const empty = this.#options.isEmptyNull === true ? null : "";
    const separator = delimiter.charCodeAt(0);
    const isMultibyte = text.length < bytes.length;
    let fields: CsvRow = [];
    let shift = 0; // `bytes[at]` is `text[at - shift]`
    for (let at = 0; at < bytes.length; this.source.lineAt = at - shift) {
      const start = at - shift;
      if (!reusesRow) fields = new Array<string | null>(fields.length);
      let count = 0;
      let numbers = 0;
      let specials = 0;
      let end = start;
      for (let byte = 0; byte !== NEWLINE; at++) {
        const isQuoted = bytes[at] === QUOTE;
        if (isQuoted) at++;
        const from = at - shift;
        at = numberEnd(bytes, at);
        const digitsEnd = at - shift;
        const stop = isQuoted ? QUOTE : separator;
        // The block ends with a newline, so all indexes are in range.
        for (byte = bytes[at] as number; byte !== stop && byte !== NEWLINE; byte = bytes[++at] as number) {
          if (byte === QUOTE || byte === RETURN) specials++;
          // A continuation byte has no code unit, and the first of four bytes has two.
          else if (byte >= 0x80 && isMultibyte) shift += byte < 0xc0 ? 1 : byte < 0xf0 ? 0 : -1;
        }
        let to = (end = at - shift);
        if (isQuoted) {
          const next = byte === QUOTE ? at + (bytes[at + 1] === RETURN && bytes[at + 2] === NEWLINE ? 2 : 1) : -1;
          if (next === -1 || (bytes[next] !== separator && bytes[next] !== NEWLINE)) specials++;
          else {
            at = next;
            byte = bytes[at] as number;
            end++;
          }
        } else if (specials > 0 && byte === NEWLINE && bytes[at - 1] === RETURN) {
          specials--;
          to = --end;
        }
        if (to === digitsEnd) numbers |= bitOf(count);
        fields[count++] = to > from ? text.slice(from, to) : isQuoted ? "" : empty;
      }
      if (specials > 0) this.#line(text.slice(start, at - shift - 1));
      else if (end > start) {
        if (count < fields.length) fields.length = count;
        this.#simpleFields += count;
        const problem = sink.row(fields, numbers);
        if (problem !== undefined) sink.bad(problem, text.slice(start, end));
        this.line++;
      } else this.#blank();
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
    let hasEscape = false;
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
        hasEscape ||= quote !== first;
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
    if (!hasEscape) this.#simpleFields += fields.length;
    if (at === start) this.#sink.blank();
    else problem ??= this.#sink.row(fields, 0);
    if (problem !== undefined) this.#reject(problem, text.slice(start, at));
    return at;
  }

  #reject(reason: string, row: string): void {
    for (const [line] of row.matchAll(/[^\r\n]+/g)) this.#sink.bad(reason, line);
  }
}

/** The index after the digits at `from`, and after their fraction. The bytes end with a newline. */
function numberEnd(bytes: Uint8Array, from: number): number {
  let at = from;
  while (((bytes[at] as number) ^ 48) < 10) at++;
  if (bytes[at] === POINT && at > from) while (((bytes[++at] as number) ^ 48) < 10);
  return at;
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
