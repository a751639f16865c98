/**
 * The text and CSV formats of COPY, in both directions.
 * Source  PostgreSQL's documentation of COPY, section "File Formats".
 *
 * Input arrives in chunks of any size. `copy-fields.ts` splits its lines.
 */
import { mapChunks, replaceEach } from "../budget/long-strings.ts";
import { PIECE_LENGTH } from "../budget/steps.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlType } from "../values/sql-type.ts";
import {
  type CopyField,
  type CopyFormat,
  carriageReturn,
  DEFAULT_FIELD,
  FIELDS_MAX,
  isEscaped,
  LineFields,
  lineFeed,
} from "./copy-fields.ts";

/** In characters. Only the header has to be one string, so a longer one indicates an unclosed quote. */
const HEADER_MAX = 8 * 1024 * 1024;

const written: Readonly<Record<string, string>> = {
  "\b": "\\b",
  "\f": "\\f",
  "\n": "\\n",
  "\r": "\\r",
  "\t": "\\t",
  "\v": "\\v",
  "\\": "\\\\",
};

const NEEDS_ESCAPE = /[\b\f\n\r\t\v\\]/;
const ESCAPED = new RegExp(NEEDS_ESCAPE, "g");

export function formatLine(values: readonly (string | null)[], names: readonly string[], format: CopyFormat): string {
  const { delimiter } = format;
  return `${values.map((value, i) => (format.isCsv ? csvField(value, names[i] ?? "", format, values.length) : textField(value, format))).join(delimiter)}\n`;
}

/** `formatLine` for long values, each of which is a function that returns its pieces. */
export function* linePieces(
  values: readonly ((() => Iterable<string>) | null)[],
  names: readonly string[],
  format: CopyFormat,
): Iterable<string> {
  for (const [i, pieces] of values.entries()) {
    if (i > 0) yield format.delimiter;
    if (pieces === null) yield format.null;
    else if (!format.isCsv) for (const piece of pieces()) yield textField(piece, format);
    else {
      let [start, isQuoted] = ["", false];
      for (const piece of pieces()) {
        if (start.length <= format.null.length + 2) start += piece;
        if ((isQuoted = hasSpecial(piece, format))) break;
        yield ""; // lets the caller pause
      }
      isQuoted ||= needsQuotes(start, names[i] ?? "", format, values.length);
      if (isQuoted) yield format.quote;
      for (const piece of pieces()) yield isQuoted ? csvEscaped(piece, format) : piece;
      if (isQuoted) yield format.quote;
    }
  }
  yield "\n";
}

function textField(value: string | null, format: CopyFormat): string {
  if (value === null) return format.null;
  const { delimiter } = format;
  const escaped = NEEDS_ESCAPE.test(value) ? replaceEach(value, ESCAPED, (found) => written[found] ?? found) : value;
  if (!escaped.includes(delimiter)) return escaped;
  return mapChunks(escaped, (chunk) => chunk.split(delimiter).join(`\\${delimiter}`));
}

const hasSpecial = (text: string, { delimiter, quote }: CopyFormat): boolean =>
  text.includes(delimiter) || text.includes(quote) || /[\n\r]/.test(text);

const needsQuotes = (value: string, name: string, format: CopyFormat, count: number): boolean =>
  format.forceQuote === "all" ||
  format.forceQuote.has(name) ||
  value === format.null ||
  // A line that is only `\.` ends the data in old clients.
  (count === 1 && value === "\\.") ||
  hasSpecial(value, format);

function csvEscaped(text: string, { quote, escape }: CopyFormat): string {
  // Not `replaceAll`, which treats `$` in the replacement specially.
  const inner = text.split(escape).join(escape + escape);
  return quote === escape ? inner : inner.split(quote).join(escape + quote);
}

function csvField(value: string | null, name: string, format: CopyFormat, count: number): string {
  if (value === null) return format.null;
  if (!needsQuotes(value, name, format, count)) return value;
  return format.quote + mapChunks(value, (chunk) => csvEscaped(chunk, format)) + format.quote;
}

/** Splits a text stream into rows. */
export class CopyParser {
  readonly #format: CopyFormat;
  readonly #names: readonly string[];
  readonly #types: readonly SqlType[];
  readonly #pieceLength: number;
  /** Set once the incomplete line is long. It has the text before `#head`. */
  #long: LineFields | undefined;
  /** The scanned start of the incomplete line. Reading from it would copy all of it again for each new chunk. */
  #head = "";
  #rest = "";
  /** The offset up to which no line break was found, and whether a CSV quote is open there. */
  #scanned = 0;
  #isQuoted = false;
  #isHeaderRead: boolean;
  #isEnded = false;
  /** The number of complete lines. After an error, it includes the line that has failed. */
  line = 0;
  /** Whether lines end with CRLF, as the first one decides. Undefined: it has not ended. */
  isCrLf: boolean | undefined;

  /** A line is split into fields while it arrives, whenever `pieceLength` more characters are pending. */
  constructor(
    format: CopyFormat,
    names: readonly string[],
    types: readonly SqlType[] = [],
    pieceLength: number = PIECE_LENGTH,
  ) {
    this.#types = types;
    this.#pieceLength = pieceLength;
    this.#format = format;
    this.#names = names;
    this.#isHeaderRead = !format.hasHeader;
  }

  get #pendingLength(): number {
    return this.#head.length + this.#rest.length;
  }

  /** The memory of the incomplete line. */
  get pendingBytes(): number {
    return 2 * this.#pendingLength + (this.#long?.bytes ?? 0);
  }

  /** True if the next character begins the line of a row. */
  get expectsRow(): boolean {
    return this.#isHeaderRead && !this.#isEnded && this.#pendingLength === 0 && this.#long === undefined;
  }

  /** Returns the rows of the complete lines. `isLast`: this is the last chunk. */
  push(text: string, isLast: boolean): (readonly CopyField[])[] {
    const rows: (readonly CopyField[])[] = [];
    if (this.#isEnded) return rows;
    this.#rest += text;
    let at = 0;
    while (!this.#isEnded) {
      const end = this.#lineEnd();
      if (end < 0 && (!isLast || (at >= this.#pendingLength && this.#long === undefined))) break;
      this.line++;
      if (end < 0 && this.#isQuoted) throw new SqlError("22P04", "unterminated CSV quoted field");
      const stop = end < 0 ? this.#rest.length : end;
      const rawLine = this.#head + this.#rest.slice(at, stop);
      const line = rawLine.endsWith("\r") ? rawLine.slice(0, -1) : rawLine;
      this.#head = "";
      at = stop + 1;
      const long = this.#long;
      this.#long = undefined;
      const { isCsv, hasNoEndMarker = false } = this.#format;
      const isMarker = long === undefined && line === "\\." && !hasNoEndMarker && (end >= 0 || !isCsv);
      this.#checkEnding(rawLine, end >= 0, isMarker);
      if (long !== undefined) rows.push(long.finish(rawLine));
      else if (isMarker) this.#end();
      else if (!this.#isHeaderRead) this.#readHeader(rawLine, line);
      else if (line === "" && this.#names.length === 0) rows.push([]);
      else rows.push(this.#fields(rawLine, line));
      if (end < 0) break;
    }
    // Keep a trailing carriage return, which may begin a line ending, and a backslash that escapes the next character.
    const last = this.#rest.length - Number(this.#rest.endsWith("\r"));
    const cut = Math.max(at, last - Number(isEscaped(this.#rest, last)));
    this.#head += this.#rest.slice(at, cut);
    this.#rest = this.#rest.slice(cut);
    this.#scanned = Math.max(0, this.#scanned - cut);
    this.line++; // for an error in the incomplete line
    if (!this.#isHeaderRead && this.#pendingLength > HEADER_MAX)
      throw new SqlError("54000", `the header line of COPY is longer than ${HEADER_MAX} characters`);
    // The end marker with a carriage return has three characters.
    if (this.#isHeaderRead && !this.#isEnded && this.#head.length > Math.max(3, this.#pieceLength)) {
      (this.#long ??= this.#newLine()).add(this.#head);
      this.#head = "";
    }
    this.line--;
    return rows;
  }

  /** Another ending than that of the first line indicates a value with a line break that is not quoted or escaped. */
  #checkEnding(rawLine: string, hasLineFeed: boolean, isMarker: boolean): void {
    const { isCsv } = this.#format;
    const isCrLf = rawLine.endsWith("\r") && (isCsv || !isEscaped(rawLine, rawLine.length - 1));
    if ((!hasLineFeed && !isCrLf) || isCrLf === (this.isCrLf ??= isCrLf)) return;
    if (isMarker && (isCrLf || !isCsv))
      throw new SqlError("22P04", "end-of-copy marker does not match previous newline style");
    throw isCrLf ? carriageReturn(isCsv) : lineFeed(isCsv);
  }

  /** The end marker is not counted, so that `line` is that of the last row. */
  #end(): void {
    this.#isEnded = true;
    this.line--;
  }

  #readHeader(rawLine: string, line: string): void {
    this.#isHeaderRead = true;
    const { isHeaderMatched } = this.#format;
    // If lines end with a carriage return alone, this one has all the data, which must not be skipped.
    if (isHeaderMatched !== true && !line.includes("\r")) return;
    const fields = this.#fields(rawLine, line).map((it) =>
      it === DEFAULT_FIELD ? this.#format.default : it,
    ) as readonly (string | null)[]; // only a line in parts has others
    if (isHeaderMatched !== true) return;
    const { length } = this.#names;
    if (fields.length !== length)
      throw new SqlError("22P04", `wrong number of fields in header line: got ${fields.length}, expected ${length}`);
    for (const [i, name] of this.#names.entries()) {
      const field = fields[i] ?? null;
      if (field === name) continue;
      const got = field === null ? `null value ("${this.#format.null}")` : `"${field}"`;
      throw new SqlError("22P04", `column name mismatch in header line field ${i + 1}: got ${got}, expected "${name}"`);
    }
  }

  /** The offset of the next line terminator, or −1. Never rescans, so an unclosed quote costs only memory. */
  #lineEnd(): number {
    const { isCsv, quote, escape } = this.#format;
    const text = this.#rest;
    if (!isCsv) {
      let end = text.indexOf("\n", this.#scanned);
      while (end >= 0 && isEscaped(text, end)) end = text.indexOf("\n", end + 1);
      this.#scanned = end < 0 ? text.length : end + 1;
      return end;
    }
    let i = this.#scanned;
    const [quoteCode, escapeCode, newline] = [quote.charCodeAt(0), escape.charCodeAt(0), 0x0a];
    for (; i < text.length; i++) {
      const code = text.charCodeAt(i);
      if (this.#isQuoted && code === escapeCode && escapeCode !== quoteCode) i++;
      else if (code === quoteCode) this.#isQuoted = !this.#isQuoted;
      else if (code === newline && !this.#isQuoted) {
        this.#scanned = i + 1;
        return i;
      }
    }
    this.#scanned = i; // one past the end after an escape whose character has not arrived yet
    return -1;
  }

  #fields(rawLine: string, line: string): readonly CopyField[] {
    const { isCsv, delimiter } = this.#format;
    if (isCsv || this.#format.default !== undefined || line.includes("\\") || line.includes("\r"))
      return this.#newLine().finish(rawLine);
    return line.split(delimiter, FIELDS_MAX).map((field) => (field === this.#format.null ? null : field));
  }

  #newLine(): LineFields {
    return new LineFields(this.#format, this.#names, this.#types);
  }
}
