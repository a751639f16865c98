/**
 * Finds the number and string literals of a SQL string without parsing it.
 * Source  PostgreSQL's documentation, section 4.1 (lexical structure).
 *
 * statement-shape/same-tokens. Two strings with the same shape have the same tokens, apart from the values of their
 *     literals. So anything that this scanner does not fully understand has no shape: comments, dollar signs, escape
 *     strings and other prefixed strings, and numbers with an exponent, a radix or underscores.
 */

/** The type that the binder gives a literal. `other`: it depends on more than the digits, such as on the sign. */
export type LiteralType = "int4" | "int8" | "numeric" | "unknown" | "other";

export interface Literal {
  /** The offset of its first character, in UTF-16 code units. */
  readonly start: number;
  readonly type: LiteralType;
  /** The digits, or the string without its quotes. */
  readonly value: string;
}

export interface StatementShape {
  /** The SQL string with the type of each literal in its place. */
  readonly key: string;
  readonly literals: readonly Literal[];
}

const MARKERS: Readonly<Record<LiteralType, string>> = {
  int4: "\0i",
  int8: "\0l",
  numeric: "\0n",
  unknown: "\0s",
  other: "\0o",
};
const INT4_MAX = 2 ** 31 - 1;
const INT8_MAX = "9223372036854775807";

const code = (character: string): number => character.charCodeAt(0);
const QUOTE = code("'");
const DOUBLE_QUOTE = code('"');
const DOLLAR = code("$");
const AMPERSAND = code("&");
const MINUS = code("-");
const SLASH = code("/");
const STAR = code("*");
const DOT = code(".");

const isDigit = (unit: number): boolean => unit >= 0x30 && unit <= 0x39;
/** Letters, digits, the underscore and all non-ASCII characters. */
const isWordPart = (unit: number): boolean =>
  ((unit | 0x20) >= 0x61 && (unit | 0x20) <= 0x7a) || isDigit(unit) || unit === 0x5f || unit >= 0x80;

/** Returns undefined for a string without literals, or with syntax that statement-shape/same-tokens excludes. */
export function statementShape(text: string): StatementShape | undefined {
  if (text.includes("\0") || !text.isWellFormed()) return undefined;
  const literals: Literal[] = [];
  let key = "";
  let copied = 0;
  let before = 0;
  for (let at = 0; at < text.length; before = text.charCodeAt(at - 1)) {
    const unit = text.charCodeAt(at);
    if (unit === DOLLAR || (unit === MINUS && before === MINUS) || (unit === STAR && before === SLASH))
      return undefined;
    if (unit === QUOTE || (isDigit(unit) && !isWordPart(before))) {
      const end = unit === QUOTE ? endOfString(text, at, before) : endOfNumber(text, at, before);
      if (end === undefined) return undefined;
      const value = unit === QUOTE ? text.slice(at + 1, end - 1).replaceAll("''", "'") : text.slice(at, end);
      const type = unit === QUOTE ? "unknown" : typeOfNumber(value);
      literals.push({ start: at, type, value });
      key += text.slice(copied, at) + MARKERS[type];
      at = end;
      copied = end;
    } else if (unit === DOUBLE_QUOTE) {
      at = text.indexOf('"', at + 1) + 1;
      if (at === 0) return undefined;
    } else at++;
  }
  return literals.length === 0 ? undefined : { key: key + text.slice(copied), literals };
}

function endOfString(text: string, start: number, before: number): number | undefined {
  if (isWordPart(before) || before === AMPERSAND) return undefined;
  for (let at = start; ;) {
    at = text.indexOf("'", at + 1) + 1;
    if (at === 0) return undefined;
    if (text.charCodeAt(at) !== QUOTE) return at;
  }
}

function endOfNumber(text: string, start: number, before: number): number | undefined {
  let at = start;
  while (isDigit(text.charCodeAt(at))) at++;
  if (text.charCodeAt(at) === DOT && isDigit(text.charCodeAt(at + 1))) {
    at++;
    while (isDigit(text.charCodeAt(at))) at++;
  }
  const after = at < text.length ? text.charCodeAt(at) : 0;
  return before === DOT || after === DOT || isWordPart(after) ? undefined : at;
}

/** As `bindConstant`. 2147483648 is a bigint, but its negation is an integer. */
function typeOfNumber(digits: string): LiteralType {
  if (digits.includes(".")) return "numeric";
  const value = Number(digits);
  if (value <= INT4_MAX) return "int4";
  const fits = digits.length < INT8_MAX.length || (digits.length === INT8_MAX.length && digits <= INT8_MAX);
  return fits && value > INT4_MAX + 1 ? "int8" : "other";
}
