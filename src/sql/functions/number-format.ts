/**
 * to_char for numbers: `to_char(1234.5, 'FM9,999.00')`.
 * Source  PostgreSQL 15, src/backend/utils/adt/formatting.c, NUMDesc_prepare(), NUM_processor() and
 *         NUM_numpart_to_char(). The names below are those of its fields, because the rules depend on each other in
 *         ways that only that code explains.
 */
import { SqlError } from "../sql-error.ts";
import { exactNumeric } from "../values/float-text.ts";
import { Numeric } from "../values/numeric.ts";
import { integerOfNumeric, multiplyNumeric, numericOf, roundNumeric } from "../values/numeric-arithmetic.ts";
import { numericText } from "../values/numeric-text.ts";
import { pow10 } from "../values/powers-of-ten.ts";
import { roundEven } from "../values/round-even.ts";
import { trimTrailing } from "../values/text-order.ts";
import { checkedInteger } from "./casts.ts";
import { ordinalOf } from "./time-format.ts";

export interface Pattern {
  readonly tokens: readonly Token[];
  /** Digits before and after the point. */
  readonly pre: number;
  readonly post: number;
  /** Digits after V: the number is multiplied by that power of ten. */
  readonly multi: number;
  /** Position of the first 0, and of the last. Undefined: there is none. */
  readonly zeroStart: number | undefined;
  readonly zeroEnd: number;
  readonly hasPoint: boolean;
  readonly hasMulti: boolean;
  readonly isFill: boolean;
  readonly hasBracket: boolean;
  readonly hasMinus: boolean;
  readonly hasPlus: boolean;
  /** Whether the sign S precedes or follows the digits. */
  readonly sign: "before" | "after" | undefined;
  readonly isRoman: boolean;
  readonly isScientific: boolean;
}

/** A keyword is all upper case or all lower case. */
const keyword =
  /(EEEE|FM|MI|PL|PR|RN|SG|SP|TH|eeee|fm|mi|pl|pr|rn|sg|sp|th|[,.09BCDGLSVbcdglsv])|"((?:[^"\\]|\\.?)*)"?|\\(")|(.)/gsu;

interface Token {
  /** In upper case. Empty for literal text. */
  readonly name: string;
  readonly text: string;
}

const tokensOf = (pattern: string): readonly Token[] =>
  Array.from(pattern.matchAll(keyword), ([, name = "", quoted, quote, other]) => ({
    name: name.toUpperCase(),
    text: quoted?.replace(/\\(.)/gs, "$1") ?? quote ?? other ?? name,
  }));

export function prepare(text: string, isInput = false): Pattern {
  const tokens = tokensOf(text);
  const invalid = (message: string): SqlError => new SqlError("42601", message);
  let [pre, post, multi, zeroEnd, signAt] = [0, 0, 0, 0, -1];
  let zeroStart: number | undefined;
  let sign: Pattern["sign"];
  const has = {
    point: false,
    v: false,
    bracket: false,
    minus: false,
    plus: false,
    roman: false,
    scientific: false,
    fill: false,
    blank: false,
  };
  for (const { name } of tokens) {
    if (has.scientific && name !== "") throw invalid('"EEEE" must be the last pattern used');
    if (name === "9" || name === "0") {
      if (has.bracket) throw invalid(`"${name}" must be ahead of "PR"`);
      if (name === "9" && has.v) multi++;
      else {
        if (name === "0" && !has.point) zeroStart ??= pre;
        if (has.point) post++;
        else pre++;
        if (name === "0") zeroEnd = pre + post;
      }
    } else if (name === "." || name === "D") {
      if (has.point) throw invalid("multiple decimal points");
      if (has.v) throw invalid('cannot use "V" and decimal point together');
      has.point = true;
    } else if (name === "FM") has.fill = true;
    else if (name === "S") {
      if (sign !== undefined) throw invalid('cannot use "S" twice');
      if (has.plus || has.minus || has.bracket) throw invalid('cannot use "S" and "PL"/"MI"/"SG"/"PR" together');
      sign = has.point ? "after" : "before";
      signAt = has.point ? -1 : pre;
    } else if (name === "MI" || name === "PL" || name === "SG" || name === "PR") {
      if (sign !== undefined) throw invalid(`cannot use "S" and "${name}" together`);
      if (name === "PR" && (has.plus || has.minus)) throw invalid('cannot use "PR" and "S"/"PL"/"MI"/"SG" together');
      if (name === "PR") has.bracket = true;
      else {
        has.minus ||= name !== "PL";
        has.plus ||= name !== "MI";
      }
    } else if (name === "V") {
      if (has.point) throw invalid('cannot use "V" and decimal point together');
      has.v = true;
    } else if (name === "RN") has.roman = true;
    else if (name === "B") has.blank ||= pre + post === 0;
    else if (name === "EEEE") {
      if (sign !== undefined || Object.values({ ...has, point: false }).includes(true)) {
        throw invalid('"EEEE" is incompatible with other formats');
      }
      has.scientific = true;
    }
  }
  if (sign === "before" && signAt === pre + multi && !isInput) sign = "after";
  return {
    tokens,
    pre,
    post,
    multi,
    zeroStart,
    zeroEnd,
    sign,
    hasPoint: has.point,
    hasMulti: has.v,
    isFill: has.fill,
    hasBracket: has.bracket,
    hasMinus: has.minus,
    hasPlus: has.plus,
    isRoman: has.roman,
    isScientific: has.scientific,
  };
}

/** Rounds ties to even, like C's printf(). */
function roundToEven(value: Numeric, scale: number): Numeric {
  const rounded = roundNumeric(value, scale);
  if (value.kind !== "finite" || value.scale <= scale) return rounded;
  const unit = pow10(value.scale - scale);
  const rest = value.coefficient % unit;
  const isHalf = (rest < 0n ? -rest : rest) * 2n === unit;
  const isOdd = rounded.coefficient % 2n !== 0n;
  return isHalf && isOdd ? new Numeric(value.coefficient / unit, scale) : rounded;
}

type Rounding = typeof roundNumeric;

export const formatNumeric = (value: Numeric, text: string): string => formatExact(value, prepare(text), roundNumeric);

export const formatInteger = (value: number | bigint, text: string): string =>
  formatExact(numericOf(value), prepare(text), roundToEven);

function formatExact(value: Numeric, pattern: Pattern, round: Rounding): string {
  if (pattern.isRoman) return roman(checkedInteger(Number(integerOfNumeric(value, "integer")), "integer"), pattern);
  if (pattern.isScientific) return scientific(value, pattern, round);
  const scaled = pattern.multi === 0 ? value : multiplyNumeric(value, numericOf(pow10(pattern.multi)));
  return write(numericText(round(scaled, pattern.post)), pattern);
}

/** Decimals beyond the `precision` of the type are omitted. */
export function formatFloat(value: number, text: string, precision: 6 | 15): string {
  const pattern = prepare(text);
  if (pattern.isRoman) return roman(roundEven(value), pattern);
  const sign = value < 0 || Object.is(value, -0) ? "-" : "";
  if (pattern.isScientific) {
    if (!Number.isFinite(value)) return scientific(Numeric.NAN, pattern, roundToEven);
    return scientific(exactNumeric(Math.abs(value)), pattern, roundToEven).replace(" ", sign === "" ? " " : sign);
  }
  const scaled = Math.abs(value) * 10 ** pattern.multi;
  const size = precision === 6 ? Math.fround(scaled) : scaled;
  const digits = (scale: number): string =>
    Number.isFinite(size) ? numericText(roundToEven(exactNumeric(size), scale)) : String(size);
  const post = Math.max(0, Math.min(pattern.post, precision - digits(0).length));
  return write(sign + digits(post), { ...pattern, post });
}

function write(formatted: string, pattern: Pattern): string {
  const pre = pattern.pre + pattern.multi;
  const isNegative = formatted.startsWith("-");
  let digits = isNegative ? formatted.slice(1) : formatted;
  const length = digits.split(".")[0]?.length ?? 0;
  if (length > pre) digits = `${"#".repeat(pre)}.${"#".repeat(pattern.post)}`;
  const out = new NumberWriter({ ...pattern, pre }, digits, isNegative ? "-" : "+", Math.max(0, pre - length)).write();
  return out.split(END, 1)[0] ?? "";
}

/** Marks a position for which there is no digit. The output ends there. */
const END = "\0";

class NumberWriter {
  readonly #pattern: Pattern;
  readonly #digits: string;
  readonly #sign: "+" | "-";
  /** The number of pattern positions before the first digit. */
  readonly #spaces: number;
  readonly #hasBracket: boolean;
  /** With FM, the last fractional digit that is printed. Trailing zeros are omitted. */
  readonly #lastRelevant: number | undefined;
  readonly #count: number;
  #isSignWritten: boolean;
  #hasDigit = false;
  #position = 0;
  #at = 0;
  #out = "";

  constructor(pattern: Pattern, digits: string, sign: "+" | "-", spaces: number) {
    this.#pattern = pattern;
    this.#digits = digits;
    this.#sign = sign;
    this.#spaces = spaces;
    const { isFill, hasPlus, hasMinus, hasBracket } = pattern;
    const isSeparate = hasPlus || hasMinus;
    this.#hasBracket = hasBracket && !(!isSeparate && sign === "+" && isFill);
    if (isSeparate) this.#isSignWritten = hasMinus;
    else this.#isSignWritten = sign === "+" && isFill && pattern.sign === undefined;
    if (isFill && pattern.hasPoint && digits.includes(".")) {
      const trimmed = trimTrailing(digits, "0").length - 1;
      const needed = pattern.zeroEnd > spaces ? Math.min(digits.length - 1, pattern.zeroEnd - spaces) : 0;
      this.#lastRelevant = Math.max(trimmed, needed);
    }
    this.#count = pattern.post + pattern.pre - 1 + (!this.#isSignWritten && spaces === 0 ? 1 : 0);
  }

  write(): string {
    const { isFill } = this.#pattern;
    for (const { name, text } of this.#pattern.tokens) {
      switch (name) {
        case "9":
        case "0":
        case ".":
        case "D":
          this.#digit(name);
          break;
        case ",":
        case "G":
          if (this.#hasDigit) this.#out += ",";
          else if (!isFill) this.#out += " ";
          break;
        case "MI":
          this.#out += this.#sign === "-" ? "-" : isFill ? "" : " ";
          break;
        case "PL":
          this.#out += this.#sign === "+" ? "+" : isFill ? "" : " ";
          break;
        case "SG":
          this.#out += this.#sign;
          break;
        case "TH":
          if (this.#sign === "+" && !this.#digits.startsWith("#") && !this.#pattern.hasPoint) {
            if (!/\d$/.test(this.#digits)) throw new SqlError("22P02", `"${this.#digits}" is not a number`);
            this.#out += ordinalOf(this.#digits, text === "TH" ? "TH" : "th");
          }
          break;
        case "L":
          this.#out += " ";
          break;
        default:
          if (name === "") this.#out += text;
      }
    }
    return this.#out;
  }

  /** In "9.9" the 0 of 0.1 is a space. */
  get #isHiddenZero(): boolean {
    return (
      this.#pattern.zeroStart === undefined &&
      this.#at === 0 &&
      this.#digits.startsWith("0") &&
      this.#pattern.post !== 0
    );
  }

  #writeSign(): void {
    const { sign, isFill } = this.#pattern;
    if (sign !== undefined) {
      if (sign === "after") return;
      this.#out += this.#sign;
    } else if (this.#hasBracket) this.#out += this.#sign === "+" ? " " : "<";
    else if (this.#sign === "-") this.#out += "-";
    else if (!isFill) this.#out += " ";
    this.#isSignWritten = true;
  }

  #digit(name: string): void {
    const { zeroStart, isFill, hasPoint, sign } = this.#pattern;
    const relevant = this.#lastRelevant;
    const endsAtPoint = relevant !== undefined && this.#digits.charAt(relevant) === ".";
    this.#hasDigit = false;
    const hasStarted = this.#position >= this.#spaces || zeroStart === this.#position;
    if (!this.#isSignWritten && hasStarted && (!this.#isHiddenZero || endsAtPoint)) this.#writeSign();
    if (this.#position < this.#spaces && (zeroStart === undefined || zeroStart > this.#position)) {
      if (!isFill) this.#out += " ";
    } else if (this.#position < this.#spaces) {
      this.#out += "0";
      this.#hasDigit = true;
    } else {
      const digit = this.#digits.charAt(this.#at);
      if (digit === ".") this.#out += ".";
      else if (relevant !== undefined && this.#at > relevant && name !== "0") {
        // A trailing zero, which FM omits.
      } else if (this.#isHiddenZero) {
        if (!isFill) this.#out += " ";
        else if (endsAtPoint) this.#out += "0";
      } else {
        this.#out += digit === "" ? END : digit;
        this.#hasDigit = true;
      }
      if (digit !== "") this.#at++;
    }
    let end = this.#count + (this.#spaces > 0 ? 1 : 0) + (hasPoint ? 1 : 0);
    if (relevant !== undefined && relevant === this.#at) end = this.#position;
    if (this.#position + 1 === end) {
      if (this.#isSignWritten && this.#hasBracket) this.#out += this.#sign === "+" ? " " : ">";
      else if (sign === "after") this.#out += this.#sign;
    }
    this.#position++;
  }
}

const romanDigits: readonly (readonly [number, string])[] = [
  [1000, "M"],
  [900, "CM"],
  [500, "D"],
  [400, "CD"],
  [100, "C"],
  [90, "XC"],
  [50, "L"],
  [40, "XL"],
  [10, "X"],
  [9, "IX"],
  [5, "V"],
  [4, "IV"],
  [1, "I"],
];

function roman(rest: number, { isFill, tokens }: Pattern): string {
  let text = "";
  if (!(rest >= 1 && rest <= 3_999)) text = "#".repeat(15);
  else {
    for (const [size, letters] of romanDigits) {
      while (rest >= size) {
        text += letters;
        rest -= size;
      }
    }
  }
  const formatted = isFill ? text : text.padStart(15);
  const numeral = (spelling: string): string => (spelling === "rn" ? formatted.toLowerCase() : formatted);
  return tokens
    .map((token) => (token.name === "RN" ? numeral(token.text) : token.name === "" ? token.text : ""))
    .join("");
}

function scientific(value: Numeric, { post, pre }: Pattern, round: Rounding): string {
  if (value.kind !== "finite") return ` ${"#".repeat(pre)}.${"#".repeat(post + 4)}`;
  const isNegative = value.coefficient < 0n;
  const digits = (isNegative ? -value.coefficient : value.coefficient).toString();
  let exponent = value.coefficient === 0n ? 0 : digits.length - value.scale - 1;
  let rounded = round(new Numeric(BigInt(digits), digits.length - 1), post);
  // PostgreSQL leaves 10.00e+02 for numeric.
  if (round === roundToEven && numericText(rounded).startsWith("10")) {
    exponent++;
    rounded = round(new Numeric(BigInt(digits), digits.length), post);
  }
  const size = String(Math.abs(exponent)).padStart(2, "0");
  return `${isNegative ? "-" : " "}${numericText(rounded)}e${exponent < 0 ? "-" : "+"}${size}`;
}
