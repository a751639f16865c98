/**
 * The text and CSV formats of COPY, in both directions.
 * Source  PostgreSQL's documentation of COPY, section "File Formats"; CopyReadAttributesText() and
 *         CopyReadAttributesCSV() in copyfromparse.c.
 *
 * Input arrives in chunks of any size. A value is a string or null.
 */
import { mapChunks, replaceEach, TextBuilder } from "../budget/long-strings.ts";
import { SqlError } from "../sql-error.ts";
import { textOfBytes } from "../values/text-types.ts";

export interface CopyFormat {
  readonly isCsv: boolean;
  readonly delimiter: string;
  readonly null: string;
  readonly quote: string;
  readonly escape: string;
  readonly hasHeader: boolean;
  /** HEADER MATCH: the header must match the column names. */
  readonly isHeaderMatched?: boolean;
  /** CSV: the columns of FORCE_QUOTE, FORCE_NOT_NULL, and FORCE_NULL (a quoted null string is still null). */
  readonly forceQuote: ReadonlySet<string> | "all";
  readonly forceNotNull: ReadonlySet<string>;
  readonly forceNull: ReadonlySet<string>;
}

/** In characters. A fully escaped 1 MiB row needs half of this, so a longer line indicates an unclosed quote. */
const LINE_MAX = 8 * 1024 * 1024;

/** More columns than any table has. The rest of a longer line is not split, because the line is an error anyway. */
const FIELDS_MAX = 2_000;

const escapes: Readonly<Record<string, string>> = { b: "\b", f: "\f", n: "\n", r: "\r", t: "\t", v: "\v" };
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

export function formatLine(values: readonly (string | null)[], names: readonly string[], format: CopyFormat): string {
  const { delimiter } = format;
  return `${values.map((value, i) => (format.isCsv ? csvField(value, names[i] ?? "", format, values.length) : textField(value, format))).join(delimiter)}\n`;
}

function textField(value: string | null, format: CopyFormat): string {
  if (value === null) return format.null;
  const { delimiter } = format;
  if (!NEEDS_ESCAPE.test(value) && !value.includes(delimiter)) return value;
  const out = new TextBuilder();
  for (const character of value)
    out.add(written[character] ?? (character === delimiter ? `\\${character}` : character));
  return out.finish();
}

function csvField(value: string | null, name: string, format: CopyFormat, count: number): string {
  const { quote, escape, delimiter, forceQuote } = format;
  if (value === null) return format.null;
  const needs =
    forceQuote === "all" ||
    forceQuote.has(name) ||
    value === format.null ||
    // A line that is only `\.` ends the data in old clients.
    (count === 1 && value === "\\.") ||
    value.includes(delimiter) ||
    value.includes(quote) ||
    /[\n\r]/.test(value);
  if (!needs) return value;
  const escaped = (chunk: string): string => {
    // Not `replaceAll`, which treats `$` in the replacement specially.
    const inner = chunk.split(escape).join(escape + escape);
    return quote === escape ? inner : inner.split(quote).join(escape + quote);
  };
  return quote + mapChunks(value, escaped) + quote;
}

/** Splits a text stream into rows. */
export class CopyParser {
  readonly #format: CopyFormat;
  readonly #names: readonly string[];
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

  constructor(format: CopyFormat, names: readonly string[]) {
    this.#format = format;
    this.#names = names;
    this.#isHeaderRead = !format.hasHeader;
  }

  /** The length of the incomplete line. */
  get pendingLength(): number {
    return this.#head.length + this.#rest.length;
  }

  /** True if the next character begins the line of a row. */
  get expectsRow(): boolean {
    return this.#isHeaderRead && !this.#isEnded && this.pendingLength === 0;
  }

  /** Returns the rows of the complete lines. `isLast`: this is the last chunk. */
  push(text: string, isLast: boolean): (readonly (string | null)[])[] {
    const rows: (readonly (string | null)[])[] = [];
    if (this.#isEnded) return rows;
    this.#rest += text;
    let at = 0;
    while (!this.#isEnded) {
      const end = this.#lineEnd();
      if (end < 0 && (!isLast || at >= this.pendingLength)) break;
      this.line++;
      if (end < 0 && this.#isQuoted) throw new SqlError("22P04", "unterminated CSV quoted field");
      const stop = end < 0 ? this.#rest.length : end;
      const rawLine = this.#head + this.#rest.slice(at, stop);
      const line = rawLine.endsWith("\r") ? rawLine.slice(0, -1) : rawLine;
      this.#head = "";
      at = stop + 1;
      if (line === "\\.") this.#isEnded = true;
      else if (!this.#isHeaderRead) this.#readHeader(line);
      else if (line === "" && this.#names.length === 0) rows.push([]);
      else rows.push(this.#format.isCsv ? this.#csvFields(line) : this.#textFields(line));
      if (end < 0) break;
    }
    // Keep a trailing backslash, because it escapes the first character of the next chunk.
    const cut = Math.max(at, this.#rest.length - Number(isEscaped(this.#rest, this.#rest.length)));
    this.#head += this.#rest.slice(at, cut);
    this.#rest = this.#rest.slice(cut);
    this.#scanned = Math.max(0, this.#scanned - cut);
    if (this.#isEnded || this.pendingLength <= LINE_MAX) return rows;
    this.line++;
    throw new SqlError("54000", `a line of COPY is longer than ${LINE_MAX} characters`);
  }

  #readHeader(line: string): void {
    this.#isHeaderRead = true;
    const { isCsv, isHeaderMatched } = this.#format;
    // If lines end with a carriage return alone, this one has all the data, which must not be skipped.
    if (isHeaderMatched !== true && !line.includes("\r")) return;
    const fields = isCsv ? this.#csvFields(line) : this.#textFields(line);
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
    for (; i < text.length; i++) {
      const character = text[i];
      if (this.#isQuoted && character === escape && escape !== quote) i++;
      else if (character === quote) this.#isQuoted = !this.#isQuoted;
      else if (character === "\n" && !this.#isQuoted) {
        this.#scanned = i + 1;
        return i;
      }
    }
    this.#scanned = i; // one past the end after an escape whose character has not arrived yet
    return -1;
  }

  #textFields(line: string): readonly (string | null)[] {
    const { delimiter } = this.#format;
    if (!line.includes("\\") && !line.includes("\r"))
      return line.split(delimiter, FIELDS_MAX).map((field) => (field === this.#format.null ? null : field));
    const fields: string[] = [];
    let from = 0;
    for (let i = 0; i < line.length && fields.length < FIELDS_MAX; i++) {
      if (line[i] === "\\") {
        if (line[++i] === ".") throw new SqlError("22P04", "end-of-copy marker corrupt");
      } else if (line[i] === "\r") throw carriageReturn("literal", 'Use "\\r" to represent a carriage return.');
      else if (line[i] === delimiter) {
        fields.push(line.slice(from, i));
        from = i + 1;
      }
    }
    fields.push(line.slice(from));
    return fields.map((field) => (field === this.#format.null ? null : unescaped(field)));
  }

  #csvFields(line: string): readonly (string | null)[] {
    const { delimiter, quote, escape, forceNotNull, forceNull } = this.#format;
    const fields: (string | null)[] = [];
    let value = "";
    let isQuoted = false;
    let wasQuoted = false;
    const push = (): void => {
      const name = this.#names[fields.length] ?? "";
      const isNull = value === this.#format.null && (wasQuoted ? forceNull.has(name) : !forceNotNull.has(name));
      fields.push(isNull ? null : value);
      value = "";
      wasQuoted = false;
    };
    // Data is appended in runs. A string built character by character takes 32 bytes for each.
    let from = 0;
    const skip = (at: number): void => {
      value += line.slice(from, at);
      from = at + 1;
    };
    for (let i = 0; i < line.length && fields.length < FIELDS_MAX; i++) {
      const character = line[i];
      if (isQuoted && character === escape && (line[i + 1] === quote || line[i + 1] === escape)) skip(i++);
      else if (character === quote) {
        skip(i);
        isQuoted = !isQuoted;
        wasQuoted = true;
      } else if (!isQuoted && character === delimiter) {
        skip(i);
        push();
      } else if (!isQuoted && character === "\r") throw carriageReturn("unquoted", "Quote a value that has one.");
    }
    skip(line.length);
    push();
    return fields;
  }
}

const carriageReturn = (kind: string, hint: string): SqlError =>
  new SqlError("22P04", `${kind} carriage return found in data`, { hint: `${hint} End lines with LF or CRLF.` });

/** A line break after a backslash belongs to the value. Two backslashes are one literal backslash. */
function isEscaped(text: string, at: number): boolean {
  let from = at;
  while (text[from - 1] === "\\") from--;
  return (at - from) % 2 === 1;
}

/** Decodes `\t`, `\\`, and octal and hexadecimal byte escapes: `\303\251` is é. */
export function unescaped(field: string): string {
  if (!field.includes("\\")) return field;
  return replaceEach(
    field,
    /((?:\\(?:x[0-9a-fA-F]{1,2}|[0-7]{1,3}))+)|\\([^]?)/g,
    (_, bytes: string | undefined, code: string) => {
      if (bytes === undefined) return escapes[code] ?? code;
      const numbers = bytes.slice(1).split("\\");
      return textOfBytes(
        Uint8Array.from(numbers, (number) =>
          number.startsWith("x") ? Number.parseInt(number.slice(1), 16) : Number.parseInt(number, 8),
        ),
      );
    },
  );
}
