/**
 * to_number: each element of the pattern takes at most one character of the input.
 * Source  PostgreSQL 15, section 9.8, and NUM_numpart_from_char() in src/backend/utils/adt/formatting.c.
 */
import { listOf } from "../budget/long-strings.ts";
import { SqlError } from "../sql-error.ts";
import { Numeric } from "../values/numeric.ts";
import { multiplyNumeric } from "../values/numeric-arithmetic.ts";
import { fitNumeric, parseNumeric } from "../values/numeric-text.ts";
import { type Pattern, prepare } from "./number-format.ts";

export function parseFormattedNumber(text: string, patternText: string): Numeric | null {
  if (patternText === "") return null;
  const pattern = prepare(patternText, true);
  if (pattern.isScientific) throw new SqlError("0A000", '"EEEE" not supported for input');
  if (pattern.isRoman) throw new SqlError("0A000", '"RN" not supported for input');
  const digits = new NumberReader(text, pattern).read();
  const parsed = parseNumeric(digits);
  if (parsed === undefined) throw new SqlError("22P02", `invalid input syntax for type numeric: "${digits}"`);
  const precision = pattern.pre + pattern.multi + parsed.scale;
  const value = fitNumeric(parsed, ((precision << 16) | parsed.scale) + 4);
  // Ten to the power of −multi, with PostgreSQL's 16 significant digits.
  return pattern.hasMulti ? multiplyNumeric(value, new Numeric(10n ** 16n, 16 + pattern.multi)) : value;
}

const isDigit = (character: string): boolean => character >= "0" && character <= "9";
const isSign = (character: string): boolean => character === "+" || character === "-";

class NumberReader {
  readonly #characters: readonly string[];
  readonly #pattern: Pattern;
  #at = 0;
  #sign = " ";
  #integerPart = "";
  /** Undefined before the decimal point. */
  #decimals: string | undefined;

  constructor(text: string, pattern: Pattern) {
    this.#characters = listOf(text);
    this.#pattern = pattern;
  }

  /** Returns the sign and the digits. */
  read(): string {
    const { tokens, isFill, hasPoint } = this.#pattern;
    for (const { name, text } of tokens) {
      const next = this.#peek();
      if (next === "") break;
      if (name === "") this.#at += Array.from(text).length;
      else if (["9", "0", ".", "D"].includes(name)) this.#readDigit(isDigit(name));
      else if (name === "," || name === "G") this.#at += next === "," && !isFill ? 1 : 0;
      else if (name === "L") this.#skipOther(1);
      else if (name === "TH") this.#skipOther(hasPoint ? 0 : 2);
      else if (name === "MI" || name === "PL" || name === "SG") {
        if (isSign(next) && next !== (name === "MI" ? "+" : name === "PL" ? "-" : "")) this.#consumeSign(next);
        else this.#skipOther(1);
      }
    }
    return this.#sign + this.#integerPart + (this.#decimals === undefined ? "" : `.${this.#decimals}`);
  }

  #peek(): string {
    return this.#characters[this.#at] ?? "";
  }

  #consumeSign(sign: string): void {
    this.#sign = sign;
    this.#at++;
  }

  /** Skips up to `count` characters that cannot belong to a number. */
  #skipOther(count: number): void {
    for (let i = 0; i < count && /[^\d.,+-]/.test(this.#peek()); i++) this.#at++;
  }

  get #hasDigits(): boolean {
    return this.#integerPart !== "" || (this.#decimals ?? "") !== "";
  }

  /** A digit or the point, with a space and a sign before it, or a sign after it. */
  #readDigit(isDigitToken: boolean): void {
    const { sign, hasBracket, hasPoint, hasPlus, hasMinus, post } = this.#pattern;
    if (this.#peek() === " ") this.#at++;
    if (this.#sign === " " && isDigitToken && !this.#hasDigits) {
      if (isSign(this.#peek())) this.#consumeSign(this.#peek());
      else if (hasBracket && this.#peek() === "<") this.#consumeSign("-");
    }
    const next = this.#peek();
    const isPoint = next === "." && hasPoint && this.#decimals === undefined;
    this.#at++;
    if (isPoint) this.#decimals = "";
    else if (isDigit(next)) {
      if (this.#decimals === undefined) this.#integerPart += next;
      else if (this.#decimals.length < post) this.#decimals += next;
      else return;
    }
    if (this.#sign !== " " || !this.#hasDigits) return;
    if (sign === undefined) {
      if ((hasPlus || hasMinus) && isSign(next)) this.#sign = next;
    } else if ((isPoint || isDigit(next)) && isSign(this.#peek())) this.#consumeSign(this.#peek());
  }
}
