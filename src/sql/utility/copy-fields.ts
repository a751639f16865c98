/**
 * Splits one line of COPY into its fields. A long line is added in parts, and is never one string.
 * Source  CopyReadAttributesText() and CopyReadAttributesCSV() in PostgreSQL's copyfromparse.c.
 */
import { TextBuilder } from "../budget/long-strings.ts";
import { SqlError } from "../sql-error.ts";
import { LongInput } from "../values/long-input.ts";
import type { SqlType } from "../values/sql-type.ts";
import { textOfBytes, textType } from "../values/text-types.ts";

export interface CopyFormat {
  readonly isCsv: boolean;
  /** The other options then have no meaning (`copy-binary.ts`). */
  readonly isBinary?: boolean;
  readonly delimiter: string;
  readonly null: string;
  /** The option DEFAULT: the string that stands for the default of the column. */
  readonly default?: string | undefined;
  readonly quote: string;
  readonly escape: string;
  readonly hasHeader: boolean;
  /** HEADER MATCH: the header must match the column names. */
  readonly isHeaderMatched?: boolean;
  /** A line with only `\.` is data, as in the CSV files of PostgreSQL 18. */
  readonly hasNoEndMarker?: boolean;
  /** CSV: the columns of FORCE_QUOTE, FORCE_NOT_NULL, and FORCE_NULL (a quoted null string is still null). */
  readonly forceQuote: ReadonlySet<string> | "all";
  readonly forceNotNull: ReadonlySet<string>;
  readonly forceNull: ReadonlySet<string>;
}

export const DEFAULT_FIELD: unique symbol = Symbol("DEFAULT");

export type CopyField = string | null | LongInput | typeof DEFAULT_FIELD;

/** More columns than any table has. The rest of a longer line is not split, because the line is an error anyway. */
export const FIELDS_MAX = 2_000;
/** This much of an incomplete field stays undecoded. It has space for the byte escapes of two characters. */
const TAIL_LENGTH = 32;

const [RETURN, BACKSLASH] = [0x0d, 0x5c];
const escapes = new Map(Object.entries({ b: "\b", f: "\f", n: "\n", r: "\r", t: "\t", v: "\v" }));

export class LineFields {
  readonly fields: CopyField[] = [];
  readonly #format: CopyFormat;
  readonly #names: readonly string[];
  readonly #types: readonly SqlType[];
  /** The end of the last part, whose meaning depends on the next one. */
  #rest = "";
  /** The current field: its start, if it is long, and what follows. In the text format that still has its escapes. */
  #input: LongInput | undefined;
  #value = "";
  #isQuoted = false;
  #wasQuoted = false;

  constructor(format: CopyFormat, names: readonly string[], types: readonly SqlType[]) {
    this.#format = format;
    this.#names = names;
    this.#types = types;
  }

  /** The size of the fields so far. */
  get bytes(): number {
    const sizeOf = (field: CopyField | undefined): number =>
      field instanceof LongInput ? field.memoryBytes : typeof field === "string" ? field.length : 0;
    return this.fields.reduce((sum, field) => sum + sizeOf(field), sizeOf(this.#input) + this.#value.length);
  }

  /** Adds a part that is not the last. */
  add(part: string): void {
    const text = this.#rest + part;
    this.#rest = text.slice(this.#scan(text, text.length - 1));
    if (this.fields.length >= FIELDS_MAX) this.#rest = "";
    const value = this.#value;
    const { null: nullText, default: defaultText = "" } = this.#format;
    if (value.length <= nullText.length + defaultText.length + TAIL_LENGTH) return; // it may still be one of them
    const end = this.#format.isCsv ? value.length : escapeBoundary(value, value.length - TAIL_LENGTH);
    (this.#input ??= new LongInput(this.#types[this.fields.length] ?? textType)).add(
      this.#decoded(value.slice(0, end)),
    );
    this.#value = value.slice(end);
  }

  /** Adds the last part, without the line feed. */
  finish(part: string): readonly CopyField[] {
    const whole = this.#rest + part;
    const isCrLf = whole.endsWith("\r") && (this.#format.isCsv || !isEscaped(whole, whole.length - 1));
    const text = isCrLf ? whole.slice(0, -1) : whole;
    this.#scan(text, text.length);
    this.#endField();
    return this.fields;
  }

  /** Processes the characters before `end`, and maybe one more. Returns the offset of the rest. */
  #scan(text: string, end: number): number {
    const { isCsv, delimiter, quote, escape } = this.#format;
    const { fields } = this;
    // Data is appended in runs. A string built character by character takes 32 bytes for each.
    let from = 0;
    const skip = (at: number): void => {
      this.#value += text.slice(from, at);
      from = at + 1;
    };
    let isQuoted = this.#isQuoted;
    let i = 0;
    const [delimiterCode, quoteCode, escapeCode] = [delimiter.charCodeAt(0), quote.charCodeAt(0), escape.charCodeAt(0)];
    for (; i < end && fields.length < FIELDS_MAX; i++) {
      const code = text.charCodeAt(i); // `text[i]` allocates a string for each character outside Latin-1
      if (!isCsv && code === BACKSLASH) {
        if (text[i + 1] === ".") throw new SqlError("22P04", "end-of-copy marker corrupt");
        i++;
      } else if (isQuoted && code === escapeCode && (text[i + 1] === quote || text[i + 1] === escape)) skip(i++);
      else if (isCsv && code === quoteCode) {
        skip(i);
        isQuoted = !isQuoted;
        this.#wasQuoted = true;
      } else if (!isQuoted && code === delimiterCode) {
        skip(i);
        this.#endField();
      } else if (!isQuoted && code === RETURN) throw carriageReturn(isCsv);
    }
    this.#isQuoted = isQuoted;
    skip(i);
    return i;
  }

  #endField(): void {
    const { forceNotNull, forceNull } = this.#format;
    const [value, input] = [this.#value, this.#input];
    if (input !== undefined) {
      input.add(this.#decoded(value));
      this.fields.push(input);
    } else if (value === this.#format.default && !this.#wasQuoted) this.fields.push(DEFAULT_FIELD);
    else {
      const name = this.#names[this.fields.length] ?? "";
      const isNull = value === this.#format.null && (this.#wasQuoted ? forceNull.has(name) : !forceNotNull.has(name));
      this.fields.push(isNull ? null : this.#decoded(value));
    }
    this.#input = undefined;
    this.#value = "";
    this.#wasQuoted = false;
  }

  #decoded(text: string): string {
    return this.#format.isCsv ? text : unescaped(text);
  }
}

export function carriageReturn(isCsv: boolean): SqlError {
  const hint = isCsv ? "Quote a value that has one." : 'Use "\\r" to represent a carriage return.';
  const message = `${isCsv ? "unquoted" : "literal"} carriage return found in data`;
  return new SqlError("22P04", message, { hint: `${hint} End all lines with LF, or all with CRLF.` });
}

export function lineFeed(isCsv: boolean): SqlError {
  const hint = isCsv ? "Quote a value that has one." : 'Use "\\n" to represent a newline.';
  const message = `${isCsv ? "unquoted" : "literal"} newline found in data`;
  return new SqlError("22P04", message, { hint: `${hint} The first line ends with CRLF, so all lines have to.` });
}

/** A line break after a backslash belongs to the value. Two backslashes are one literal backslash. */
export function isEscaped(text: string, at: number): boolean {
  let from = at;
  while (from > 0 && text.charCodeAt(from - 1) === BACKSLASH) from--;
  return (at - from) % 2 === 1;
}

/** The escape of a byte that continues a UTF-8 character. */
const CONTINUATION = /^\\(x[89abAB][\da-fA-F]|[26][0-7]{2})/;

/** An offset shortly after `from` that splits neither an escape nor the escaped bytes of a character. */
function escapeBoundary(text: string, from: number): number {
  for (let at = from; at < from + TAIL_LENGTH / 2; at++) {
    const isBoundary =
      text[at] === "\\"
        ? !isEscaped(text, at) && !CONTINUATION.test(text.slice(at, at + 4))
        : !text.slice(Math.max(0, at - 3), at).includes("\\");
    if (isBoundary) return at;
  }
  return from; // the bytes are not valid UTF-8, so decoding fails anyway
}

const BYTE_ESCAPES = /(?:\\(?:x[0-9a-fA-F]{1,2}|[0-7]{1,3}))+/y;

/** The length at which decoded code units become a string. A string for each escape would be slow. */
const UNITS_MAX = 4_096;

/** Decodes `\t`, `\\`, and octal and hexadecimal byte escapes: `\303\251` is é. */
export function unescaped(field: string): string {
  if (!field.includes("\\")) return field;
  const out = new TextBuilder();
  const units: number[] = [];
  const flush = (): void => out.add(String.fromCharCode(...units.splice(0)));
  for (let at = 0; at < field.length; at++) {
    if (units.length === UNITS_MAX) flush();
    const unit = field.charCodeAt(at);
    if (unit !== BACKSLASH) {
      units.push(unit);
      continue;
    }
    const code = field[at + 1] ?? "";
    BYTE_ESCAPES.lastIndex = at;
    const bytes = code === "x" || (code >= "0" && code <= "7") ? BYTE_ESCAPES.exec(field)?.[0] : undefined;
    if (bytes !== undefined) {
      flush();
      out.add(decodedBytes(bytes));
    } else if (code !== "") units.push((escapes.get(code) ?? code).charCodeAt(0));
    at += (bytes?.length ?? 2) - 1;
  }
  flush();
  return out.finish();
}

function decodedBytes(escaped: string): string {
  const byteOf = (digits: string): number =>
    digits.startsWith("x") ? Number.parseInt(digits.slice(1), 16) : Number.parseInt(digits, 8);
  return textOfBytes(Uint8Array.from(escaped.slice(1).split("\\"), byteOf));
}
