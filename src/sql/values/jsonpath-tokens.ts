/** The lexical structure of jsonpath, which follows that of JavaScript. */
import { SqlError } from "../sql-error.ts";

export interface PathToken {
  readonly type: "symbol" | "word" | "string" | "variable" | "integer" | "decimal" | "end";
  /** Without quotes and escapes. */
  readonly value: string;
  /** What an error at this token quotes. Empty at the end of the input. */
  readonly near: string;
}

export const pathSyntaxError = (near: string, problem = "syntax error"): SqlError =>
  new SqlError(
    "42601",
    near === "" ? `${problem} at end of jsonpath input` : `${problem} at or near "${near}" of jsonpath input`,
  );

const ORDINARY = String.raw`[^?%$.[\]{}()|&!=<>@#,*:\-+/\\" \t\n\r\f]`;
const patterns = {
  blank: /[ \t\n\r\f]+/y,
  symbol: /&&|\|\||\*\*|<[=>]?|[>!=]=?|[?%$.[\]{}()|&@#,*:\-+/]/y,
  number: /((?:0|[1-9]\d*)(?:\.\d*)?|\.\d+)([eE][-+]?\d+)?/y,
  word: new RegExp(`${ORDINARY}+`, "y"),
  quoted: /[^\\"]+/y,
  unicode: /\\u(?:([\da-fA-F]{4})|\{([\da-fA-F]{1,6})\})/y,
  partialEscape: /\\u(?:\{[\da-fA-F]{0,6}|[\da-fA-F]{0,3})|\\x[\da-fA-F]{0,2}/y,
};

const escapes: ReadonlyMap<string, string> = new Map(
  Object.entries({ b: "\b", f: "\f", n: "\n", r: "\r", t: "\t", v: "\v" }),
);

const invalidUnicode = (detail: string): SqlError =>
  new SqlError("22P02", "invalid input syntax for type jsonpath", { detail });

export class PathScanner {
  readonly #text: string;
  #at = 0;

  constructor(text: string) {
    this.#text = text;
  }

  #peek(pattern: RegExp, at: number = this.#at): RegExpExecArray | null {
    pattern.lastIndex = at;
    return pattern.exec(this.#text);
  }

  #take(pattern: RegExp): string | undefined {
    const text = this.#peek(pattern)?.[0];
    this.#at += text?.length ?? 0;
    return text;
  }

  next(): PathToken {
    for (this.#take(patterns.blank); this.#text.startsWith("/*", this.#at); this.#take(patterns.blank)) {
      this.#at = this.#text.indexOf("*/", this.#at + 2) + 2;
      if (this.#at === 1) throw pathSyntaxError("", "unexpected end of comment");
    }
    if (this.#at >= this.#text.length) return { type: "end", value: "", near: "" };
    const number = this.#number();
    if (number !== undefined) return number;
    if (this.#text[this.#at] === '"') return { type: "string", value: this.#quoted(), near: '"' };
    const symbol = this.#take(patterns.symbol);
    if (symbol === "$" && this.#text[this.#at] === '"') return { type: "variable", value: this.#quoted(), near: '"' };
    const name = symbol === "$" ? this.#take(patterns.word) : undefined;
    if (name !== undefined) return { type: "variable", value: name, near: `$${name}` };
    if (symbol !== undefined) return { type: "symbol", value: symbol === "<>" ? "!=" : symbol, near: symbol };
    const value = this.#characters(patterns.word);
    return { type: "word", value, near: this.#peek(patterns.blank)?.[0] ?? "" };
  }

  /** The longest match decides: `1a` is a malformed number, but `1ab` is a word. */
  #number(): PathToken | undefined {
    const [text, digits = "", exponent] = this.#peek(patterns.number) ?? [];
    if (text === undefined) return undefined;
    const end = this.#at + text.length;
    if (exponent === undefined && /^[eE][-+]$/.test(this.#text.slice(end, end + 2)))
      throw pathSyntaxError(this.#text.slice(this.#at, end + 2), "invalid numeric literal");
    const junk = this.#peek(patterns.word, end)?.[0];
    if (junk !== undefined && junk.length > 1 && !/[.+-]/.test(text)) return undefined;
    if (junk !== undefined)
      throw pathSyntaxError(text + (Array.from(junk.slice(0, 2))[0] ?? ""), "trailing junk after numeric literal");
    this.#at = end;
    return { type: exponent === undefined && !digits.includes(".") ? "integer" : "decimal", value: text, near: text };
  }

  #quoted(): string {
    this.#at++;
    const value = this.#characters(patterns.quoted);
    if (this.#at++ >= this.#text.length) throw pathSyntaxError("", "unexpected end of quoted string");
    return value;
  }

  /** Runs of `plain`, and escapes. */
  #characters(plain: RegExp): string {
    let value = this.#take(plain) ?? "";
    while (this.#text[this.#at] === "\\") value += this.#escape() + (this.#take(plain) ?? "");
    return value;
  }

  #escape(): string {
    if (this.#peek(patterns.unicode) !== null) return this.#codePoint();
    const partial = this.#take(patterns.partialEscape);
    if (partial?.startsWith("\\u") === true) throw pathSyntaxError(partial, "invalid unicode sequence");
    if (partial?.length === 4) return characterOf(Number.parseInt(partial.slice(2), 16));
    if (partial !== undefined) throw pathSyntaxError(partial, "invalid hex character sequence");
    const character = this.#text[this.#at + 1];
    if (character === undefined || character === "\n") throw pathSyntaxError("\\", "unexpected end after backslash");
    this.#at += 2;
    return escapes.get(character) ?? character;
  }

  #codePoint(): string {
    const unit = (): number => Number.parseInt(this.#take(patterns.unicode)?.replace(/[\\u{}]/g, "") ?? "0", 16);
    const first = unit();
    if (first < 0xd800 || first > 0xdfff) return characterOf(first);
    const second = first < 0xdc00 ? unit() : 0;
    if (second >= 0xdc00 && second <= 0xdfff) return String.fromCharCode(first, second);
    if (second >= 0xd800 && second < 0xdc00)
      throw invalidUnicode("Unicode high surrogate must not follow a high surrogate.");
    throw invalidUnicode("Unicode low surrogate must follow a high surrogate.");
  }
}

function characterOf(code: number): string {
  if (code === 0)
    throw new SqlError("22P05", "unsupported Unicode escape sequence", {
      detail: "\\u0000 cannot be converted to text.",
    });
  if (code > 0x10ffff) throw new SqlError("42601", "invalid Unicode code point");
  return String.fromCodePoint(code);
}
