/**
 * The tokens of a PL/pgSQL body, which are those of SQL.
 * Source  PostgreSQL 15, section 4.1 of its documentation.
 */
import { NAME_BYTES_MAX } from "../../name-limit.ts";
import { SqlError } from "../../sql-error.ts";
import { as, firstTarget } from "../node-tag.ts";
import { parseStatements } from "../parse-statement.ts";

export interface Token {
  readonly type: "word" | "quoted" | "string" | "number" | "symbol" | "end";
  /** A word in lower case, a quoted name without its quotes, and otherwise as written. */
  readonly value: string;
  readonly from: number;
  readonly to: number;
  readonly line: number;
}

const blank = /[ \t-\r]+|--[^\n\r]*/y;
const word = /[a-z_\u0080-\uffff][\w$\u0080-\uffff]*|\$\d+/iy;
const number = /(?:\d+(?:\.(?!\.)\d*)?|\.\d+)(?:e[-+]?\d+)?/iy;
const dollarTag = /\$(?:[a-z_\u0080-\uffff][\w\u0080-\uffff]*)?\$/iy;
const quoteStart = /(?:[ebxn]|u&)?'|(?:u&)?"/iy;
const symbol = /:=|::|\.\.|<<|>>|=>|[<>!]=|<>|[^]/y;

export class Tokens {
  readonly source: string;
  /** Tokens that were scanned ahead, from the index `#first` on. `shift` would copy a long list for each token. */
  #ahead: Token[] = [];
  #first = 0;
  #at = 0;
  #line = 1;
  /** The last token that was consumed. */
  last: Token = { type: "end", value: "", from: 0, to: 0, line: 1 };

  constructor(source: string) {
    this.source = source;
  }

  peek(distance = 0): Token {
    while (this.#ahead.length <= this.#first + distance) this.#ahead.push(this.#scan());
    return this.#ahead[this.#first + distance] as Token; // just scanned
  }

  next(): Token {
    this.last = this.peek();
    if (++this.#first === this.#ahead.length) [this.#ahead, this.#first] = [[], 0];
    return this.last;
  }

  /** Whether the next token is one of these keywords or symbols. */
  is(...values: readonly string[]): boolean {
    return isOneOf(this.peek(), values);
  }

  /** Consumes and returns the next token if it is one of these. */
  accept(...values: readonly string[]): string | undefined {
    return this.is(...values) ? this.next().value : undefined;
  }

  skip(...values: readonly string[]): boolean {
    return this.accept(...values) !== undefined;
  }

  expect(...values: readonly string[]): string {
    if (!this.is(...values)) throw this.unexpected();
    return this.next().value;
  }

  name(): string {
    if (!isName(this.peek())) throw this.unexpected();
    return this.next().value;
  }

  /** The value of a string constant. */
  string(): string {
    if (this.peek().type !== "string") throw this.unexpected();
    let { value, to } = this.next();
    // Constants on separate lines are one constant.
    while (this.peek().type === "string" && this.peek().line > this.last.line) {
      value += this.source.slice(to, this.peek().to);
      ({ to } = this.next());
    }
    if (/^'[^']*'$/.test(value)) return value.slice(1, -1);
    return as(firstTarget(parseStatements(`SELECT ${value}`)[0]?.node), "A_Const")?.sval?.sval ?? "";
  }

  unexpected(problem = "syntax error", token: Token = this.peek()): SqlError {
    const near = token.type === "end" ? "end of input" : `or near "${this.source.slice(token.from, token.to)}"`;
    return this.error("42601", `${problem} at ${near}`, token);
  }

  /** The position refers to the body. */
  error(sqlState: string, message: string, { from }: Pick<Token, "from">, hint?: string): SqlError {
    return new SqlError(sqlState, message, { position: positionAt(this.source, from), hint });
  }

  #match(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#at;
    return pattern.exec(this.source)?.[0];
  }

  #advance(to: number): void {
    for (; this.#at < to; this.#at++) if (this.source.charCodeAt(this.#at) === 10) this.#line++;
  }

  #scan(): Token {
    const { source } = this;
    for (;;) {
      const skipped = source.startsWith("/*", this.#at) ? this.#commentLength() : this.#match(blank)?.length;
      if (skipped === undefined) break;
      this.#advance(this.#at + skipped);
    }
    const [from, line] = [this.#at, this.#line];
    const [type, length] = this.#classify();
    this.#advance(from + length);
    const text = source.slice(from, this.#at);
    if (type === "word") return { type, value: truncated(text.replace(/[A-Z]+/g, lower)), from, to: this.#at, line };
    const value = type === "quoted" ? truncated(text.slice(text.indexOf('"') + 1, -1).replaceAll('""', '"')) : text;
    return { type, value, from, to: this.#at, line };
  }

  #classify(): readonly [Token["type"], length: number] {
    if (this.#at >= this.source.length) return ["end", 0];
    const start = this.#match(quoteStart);
    if (start !== undefined) return [start.endsWith("'") ? "string" : "quoted", this.#quotedLength(start)];
    const tag = this.#match(dollarTag);
    if (tag !== undefined) {
      const end = this.source.indexOf(tag, this.#at + tag.length);
      if (end < 0) throw this.#unterminated("dollar-quoted string");
      return ["string", end + tag.length - this.#at];
    }
    const name = this.#match(word);
    if (name !== undefined) return ["word", name.length];
    const digits = this.#match(number);
    return digits === undefined ? ["symbol", this.#match(symbol)?.length ?? 1] : ["number", digits.length];
  }

  #quotedLength(start: string): number {
    const { source } = this;
    const [quote, hasEscapes] = [start.at(-1), /^e/i.test(start)];
    for (let at = this.#at + start.length; at < source.length; at++) {
      if (hasEscapes && source[at] === "\\") at++;
      else if (source[at] === quote && source[++at] !== quote) return at - this.#at;
    }
    throw this.#unterminated(quote === "'" ? "quoted string" : "quoted identifier");
  }

  #commentLength(): number {
    const { source } = this;
    for (let [at, depth] = [this.#at, 0]; at < source.length; at++) {
      const step = source.startsWith("/*", at) ? 1 : source.startsWith("*/", at) ? -1 : 0;
      if (step === 0) continue;
      at++;
      if ((depth += step) === 0) return at + 1 - this.#at;
    }
    throw this.#unterminated("/* comment");
  }

  #unterminated(what: string): SqlError {
    const token = { type: "string", value: "", from: this.#at, to: this.source.length, line: this.#line } as const;
    return this.unexpected(`unterminated ${what}`, token);
  }
}

export const isName = ({ type }: Token): boolean => type === "word" || type === "quoted";

export const isOneOf = ({ type, value }: Token, values: readonly string[]): boolean =>
  (type === "word" || type === "symbol") && values.includes(value);

/** The one-based position in characters of an offset in UTF-16 code units. */
export const positionAt = (text: string, offset: number): number =>
  offset + 1 - (text.slice(0, offset).match(/[\ud800-\udbff]/g)?.length ?? 0);

const lower = (letters: string): string => letters.toLowerCase();

function truncated(name: string): string {
  if (3 * name.length <= NAME_BYTES_MAX) return name;
  return name.slice(0, new TextEncoder().encodeInto(name, new Uint8Array(NAME_BYTES_MAX)).read);
}
