/**
 * The default text search parser, which splits a document into typed tokens. Apart from the compound ones (a URL and a
 * hyphenated word, each followed by its parts), the tokens add up to the document.
 * Source  PostgreSQL's documentation, "Parsers"; PostgreSQL 15, src/backend/tsearch/wparser_def.c, for the grammar.
 *
 * Letters and white space are those of a UTF-8 locale.
 */
import { SPACES } from "../../values/text-search/lexeme-text.ts";

/** The number of a type is its position, counted from 1. */
export const tokenTypes = {
  asciiword: "Word, all ASCII",
  word: "Word, all letters",
  numword: "Word, letters and digits",
  email: "Email address",
  url: "URL",
  host: "Host",
  sfloat: "Scientific notation",
  version: "Version number",
  hword_numpart: "Hyphenated word part, letters and digits",
  hword_part: "Hyphenated word part, all letters",
  hword_asciipart: "Hyphenated word part, all ASCII",
  blank: "Space symbols",
  tag: "XML tag",
  protocol: "Protocol head",
  numhword: "Hyphenated word, letters and digits",
  asciihword: "Hyphenated word, all ASCII",
  hword: "Hyphenated word, all letters",
  url_path: "URL path",
  file: "File or path name",
  float: "Decimal notation",
  int: "Signed integer",
  uint: "Unsigned integer",
  entity: "XML entity",
} as const;

export type TokenType = keyof typeof tokenTypes;

export const tokenTypeNames = Object.keys(tokenTypes) as readonly TokenType[]; // these are its keys

export interface Token {
  readonly type: TokenType;
  readonly text: string;
}

const ALNUM = "\\p{Alphabetic}\\p{Nd}";
/** Combining marks continue a word, but do not begin one. */
const IN_WORD = `${ALNUM}\\p{M}`;
const ATTRIBUTES = `(?:[\\w=#/:.&?%~${SPACES}-]|'(?:\\\\[^]|[^'\\\\])*'|"(?:\\\\[^]|[^"\\\\])*")*>`;

/** The patterns are compiled on first use. */
function grammar() {
  const sticky = (source: string): RegExp => new RegExp(source, "uy");
  return {
    word: sticky(`[${ALNUM}][${IN_WORD}]*`),
    /** A part has something other than digits. */
    laterPart: sticky(`-(?:[0-9]+(?![0-9])[${IN_WORD}]|(?![0-9])[${ALNUM}])[${IN_WORD}]*`),
    laterHyphen: sticky(`-(?=[${IN_WORD}])`),
    blank: sticky(`[^][^${ALNUM}<+&/-]*`),
    hidden: sticky("[^][^<]*"),
    tag: sticky(
      `<(?:(?:/[A-Za-z]|[A-Za-z:_])[${ALNUM}:_.-]*(?:/?>|[${SPACES}]${ATTRIBUTES})|(?:![Dd]|\\?x)${ATTRIBUTES})`,
    ),
    hidingTag: new RegExp(`</?(?:script|style)[>${SPACES}]`, "iy"),
    entity: sticky(`&(?:[A-Za-z:_][${ALNUM}:_.-]*|#[xX][0-9A-Fa-f]+|#[0-9]+);`),
    space: sticky(`[${SPACES}]`),
  };
}

let patterns: ReturnType<typeof grammar> | undefined;

const PLAIN_WORD = /[A-Za-z]+(?=[ ,;!?\n]|$)/y;
const LABEL = /[A-Za-z0-9]+/y;
const TOP_LEVEL = /\.[A-Za-z]{2,}(?![A-Za-z0-9])/y;
const PORT = /:[0-9]+/y;
const URL_PATH = /\/[!#-;=?-[\]_a-z~]+/y;
const SCIENTIFIC = /[+-]?[0-9]+(?:\.[0-9]+)?[eE][+-]?[0-9]+/y;
const SCIENTIFIC_INTEGER = /[0-9]+[eE][+-]?[0-9]/y;
const VERSION = /[0-9]+(?:\.[0-9]+){2,}/y;
const DECIMAL = /[+-]?[0-9]+\.[0-9]+/y;
const SIGNED = /[+-][0-9]+/y;
const FILE_NAME = /\w[\w-]*(?:\.\w[\w-]*)*/y;

/** `types`: for ASCII letters, for other letters, and for a word with digits. */
const classify = <T>(word: string, ...types: readonly [T, T, T]): T =>
  /[0-9]/.test(word) ? types[2] : /^[A-Za-z-]+$/.test(word) ? types[0] : types[1];

class Tokenizer {
  readonly tokens: Token[] = [];
  readonly #text: string;
  readonly #grammar = (patterns ??= grammar());
  #at = 0;
  /** Inside `<script>` or `<style>`. */
  #isHidden = false;
  // Failed searches are remembered, because repeating them for each token would take quadratic time.
  #noHostBefore = 0;
  #noPathBefore = 0;
  #hasCommentEnd = true;

  constructor(text: string) {
    this.#text = text;
    while (this.#at < text.length) {
      if (!this.#token()) this.#take("blank", this.#isHidden ? this.#grammar.hidden : this.#grammar.blank);
    }
  }

  /** The end of a match, or −1. */
  #end(pattern: RegExp, at: number = this.#at): number {
    pattern.lastIndex = at;
    return pattern.test(this.#text) ? pattern.lastIndex : -1;
  }

  /** Emits the text up to `end`, unless that is −1. */
  #emit(type: TokenType, end: number): boolean {
    if (end < 0) return false;
    this.tokens.push({ type, text: this.#text.slice(this.#at, end) });
    this.#at = end;
    return true;
  }

  #take(type: TokenType, pattern: RegExp): boolean {
    return this.#emit(type, this.#end(pattern));
  }

  #token(): boolean {
    const first = this.#text[this.#at];
    if (first === "<") return this.#tag();
    if (this.#isHidden || first === " ") return false;
    switch (first) {
      case "&":
        return this.#take("entity", this.#grammar.entity);
      case "+":
      case "-":
        if (this.#end(VERSION, this.#at + 1) >= 0) return this.#emit("blank", this.#at + 1);
        return this.#take("sfloat", SCIENTIFIC) || this.#take("float", DECIMAL) || this.#take("int", SIGNED);
      case "/":
      case "~":
      case ".":
        return this.#emit("file", this.#pathEnd(this.#at));
      default:
        return this.#take("asciiword", PLAIN_WORD) || this.#address() || this.#number() || this.#word();
    }
  }

  #tag(): boolean {
    const [text, at] = [this.#text, this.#at];
    if (this.#end(this.#grammar.hidingTag) >= 0) this.#isHidden = text[at + 1] !== "/";
    if (!text.startsWith("<!--", at)) return this.#take("tag", this.#grammar.tag);
    const end = this.#hasCommentEnd ? text.indexOf("-->", at + 4) : -1;
    this.#hasCommentEnd = end >= 0;
    return end >= 0 && this.#emit("tag", end + 3);
  }

  #number(): boolean {
    return this.#take("version", VERSION) || this.#take("sfloat", SCIENTIFIC) || this.#take("float", DECIMAL);
  }

  /** Scans labels that are joined by `.`, `-` or `_`. `host`: the end of the longest host name among them, or −1. */
  #labels(from: number): { readonly end: number; readonly host: number } {
    let end = this.#end(SCIENTIFIC_INTEGER, from) < 0 ? this.#end(LABEL, from) : -1;
    let host = -1;
    while (end >= 0 && /[._-]/.test(this.#text[end] ?? "")) {
      const next = this.#end(LABEL, end + 1);
      if (next < 0) break;
      if (this.#end(TOP_LEVEL, end) === next) host = next;
      end = next;
    }
    return { end, host: host < 0 ? host : Math.max(host, this.#end(PORT, host)) };
  }

  /** The end of an address whose local part ends at `at`, or −1. */
  #emailEnd(at: number): number {
    return this.#text[at] === "@" ? this.#labels(at + 1).host : -1;
  }

  #address(): boolean {
    if (this.#at < this.#noHostBefore) return false;
    const { end, host } = this.#labels(this.#at);
    if (this.#emit("email", this.#emailEnd(end))) return true;
    if (host < 0) {
      this.#noHostBefore = end;
      return false;
    }
    const url = this.#end(URL_PATH, host);
    if (url >= 0) this.tokens.push({ type: "url", text: this.#text.slice(this.#at, url) });
    this.#emit("host", host);
    this.#emit("url_path", url);
    return true;
  }

  #word(): boolean {
    const end = this.#end(this.#grammar.word);
    if (end < 0) return false;
    const text = this.#text;
    const word = text.slice(this.#at, end);
    const type = /^[0-9]+$/.test(word) ? "uint" : classify<TokenType>(word, "asciiword", "word", "numword");
    const isName = type === "asciiword" || type === "numword";
    const next = text[end];
    if (next === "-" && type !== "uint" && this.#hyphenated(end)) return true;
    if (next === "/" && type !== "word" && this.#emit("file", this.#pathEnd(end))) return true;
    if (next === "." && isName && this.#end(FILE_NAME, end + 1) >= 0) return this.#emit("file", this.#pathEnd(end + 1));
    if (type === "asciiword" && text.startsWith("://", end)) return this.#emit("protocol", end + 3);
    return (type === "numword" && this.#emit("email", this.#emailEnd(end))) || this.#emit(type, end);
  }

  /** `firstEnd`: the end of the first part. */
  #hyphenated(firstEnd: number): boolean {
    const { laterPart, laterHyphen } = this.#grammar;
    const ends: number[] = [];
    for (let end = firstEnd; end >= 0; end = this.#end(laterPart, end)) ends.push(end);
    if (ends.length === 1) return false;
    const whole = this.#text.slice(this.#at, ends.at(-1));
    this.tokens.push({ type: classify<TokenType>(whole, "asciihword", "hword", "numhword"), text: whole });
    for (const end of ends) {
      const part = this.#text.slice(this.#at, end);
      this.#emit(classify<TokenType>(part, "hword_asciipart", "hword_part", "hword_numpart"), end);
      this.#take("blank", laterHyphen); // also before a number, which then has no sign
    }
    return true;
  }

  /** The end of the longest path from `from`, or −1. A path ends in a name or in `..`. */
  #pathEnd(from: number): number {
    const text = this.#text;
    if (from < this.#noPathBefore && /[/.~]/.test(text[from] ?? "")) return -1;
    let found = -1;
    let at = from;
    for (let isFirst = true; ; isFirst = false, at++) {
      const start = at;
      if (text.startsWith("..", at)) {
        at += 2;
        if (at === text.length || text[at] === "/" || this.#end(this.#grammar.space, at) >= 0) found = at;
      } else {
        if (text[at] === "~" || text[at] === ".") at++;
        const end = isFirst && text[start] === "." ? -1 : this.#end(FILE_NAME, at);
        if (end >= 0) found = at = end;
      }
      if (text[at] !== "/" || (at === start && !isFirst)) break;
    }
    if (found < 0) this.#noPathBefore = at - 3;
    return found;
  }
}

export const tokensOf = (text: string): readonly Token[] => new Tokenizer(text).tokens;
