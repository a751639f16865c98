/** Lexemes in the text and binary formats of tsvector and tsquery. */
import { utf8 } from "../../../base/bytes.ts";
import { SqlError } from "../../sql-error.ts";
import { textOfBytes } from "../text-types.ts";

/** A lexeme has fewer bytes than this. */
export const LEXEME_BYTES_END = 2_047;
/** The limit for all lexemes of a value. */
export const LEXEMES_BYTES_MAX = 1_048_575;

export function byteLength(text: string): number {
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) > 0x7f) return utf8(text).length;
  return text.length;
}

/** Unicode white space, without the spaces that do not break. */
export const SPACES = "\\t-\\r \\u1680\\u2000-\\u2006\\u2008-\\u200a\\u2028\\u2029\\u205f\\u3000";
const SPACE = new RegExp(`[${SPACES}]`);

export const isBlank = (character: string | undefined): boolean => character !== undefined && SPACE.test(character);

export const quotedLexeme = (lexeme: string): string => `'${lexeme.replaceAll(/['\\]/g, "$&$&")}'`;

/** A position in the text of a tsvector or tsquery. */
export class LexemeReader {
  readonly text: string;
  at = 0;
  readonly #typeName: string;

  constructor(text: string, typeName: "tsvector" | "tsquery") {
    this.text = text;
    this.#typeName = typeName;
  }

  error(message = `syntax error in ${this.#typeName}`): SqlError {
    return new SqlError("42601", `${message}: "${this.text}"`);
  }

  /** Returns the next character that is not white space, without consuming it. */
  peek(): string | undefined {
    while (isBlank(this.text[this.at])) this.at++;
    return this.text[this.at];
  }

  /** Consumes a match of a sticky pattern. */
  take(pattern: RegExp): RegExpExecArray | undefined {
    pattern.lastIndex = this.at;
    const match = pattern.exec(this.text) ?? undefined;
    this.at += match?.[0].length ?? 0;
    return match;
  }

  /** A quoted lexeme, or one that ends at white space, a colon or one of `delimiters`. */
  lexeme(delimiters: string): string {
    const { text } = this;
    const isQuoted = text[this.at] === "'";
    if (isQuoted) this.at++;
    let lexeme = "";
    for (; ; this.at++) {
      const next = text[this.at];
      if (next === "\\") {
        if (++this.at === text.length) throw this.error("there is no escaped character");
        lexeme += text[this.at];
        continue;
      }
      if (next === undefined && isQuoted) throw this.error();
      if (next === undefined) break;
      if (isQuoted ? next === "'" && text[++this.at] !== "'" : isEnd(next, lexeme, delimiters)) break;
      lexeme += next;
    }
    if (lexeme === "") throw this.error();
    return lexeme;
  }
}

const isEnd = (next: string, lexeme: string, delimiters: string): boolean =>
  isBlank(next) || delimiters.includes(next) || (next === ":" && lexeme !== "");

/** Reads the protocol's big-endian integers and terminated strings. */
export class BinaryInput {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  unsigned(size: number): number {
    if (this.#at + size > this.#bytes.length) throw new SqlError("08P01", "insufficient data left in message");
    let value = 0;
    for (let i = 0; i < size; i++) value = value * 256 + (this.#bytes[this.#at++] as number); // in bounds
    return value;
  }

  string(): string {
    const end = this.#bytes.indexOf(0, this.#at);
    if (end < 0) throw new SqlError("08P01", "invalid string in message");
    const text = textOfBytes(this.#bytes.subarray(this.#at, end));
    this.#at = end + 1;
    return text;
  }

  end(): void {
    if (this.#at < this.#bytes.length) throw new SqlError("22P03", "incorrect binary data format");
  }
}

export function putUnsigned(out: { u8(value: number): unknown }, value: number, size: number): void {
  for (let i = size - 1; i >= 0; i--) out.u8((value >>> (8 * i)) & 0xff);
}

/** PostgreSQL's "legacy" CRC-32: the table of the reflected algorithm, applied without reflection. */
export function legacyCrc(bytes: Uint8Array): number {
  let crc = -1;
  for (const byte of bytes) {
    let entry = (crc >>> 24) ^ byte;
    for (let bit = 0; bit < 8; bit++) entry = (entry >>> 1) ^ (-(entry & 1) & 0xedb88320);
    crc = entry ^ (crc << 8);
  }
  return ~crc;
}
