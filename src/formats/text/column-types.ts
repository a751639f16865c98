/**
 * Infers the type of a column of text. Each value has a list of the types that accept it, by their names in SQL, and a
 * column gets the narrowest type that is in all its lists.
 * Source  DuckDB's documentation, "CSV Auto Detection".
 *
 * text-file/no-silent-text. A few other values do not turn a column of numbers or dates into text, where 9.5 is greater
 *     than 100. The column keeps its type, so reading such a value is an error.
 */
import { UnclearError } from "./file-options.ts";
import type { ValueStyle } from "./value-styles.ts";

/** The types that accept all values so far, narrowest first. Undefined: there were only NULLs. */
export type Candidates = readonly string[] | undefined;

export const commonTypes = (known: Candidates, types: readonly string[]): readonly string[] =>
  known === types ? types : (known?.filter((type) => types.includes(type)) ?? types);

export const narrowest = (known: Candidates): string => known?.[0] ?? "text";

export const isTimeType = (type: string): boolean => type === "date" || type.startsWith("timestamp");
export const isNumberType = (type: string): boolean => /^(?:int[248]|float[48]|numeric)$/.test(type);

/** Matches a number with more than 17 significant digits. No `float8` is printed with so many. */
const WIDE_NUMBER = /^[^1-9e]*[1-9](?:\.?\d){16}[0.]*[1-9]/i;
/** Longer ones are out of range, or nearly. */
const LONG_INTEGER = /^\s*(-?\d{16,308})(?:\.0*)?\s*$/;

/** Matches a number that may have more than the 15 digits that every normal `float8` keeps, or may be subnormal. */
const DOUBTFUL_NUMBER = /[\d.]{16}|e-0*3\d\d/i;

/** The significant digits of a number, without leading and trailing zeros. */
const digitsOf = (text: string): string => /^[^1-9e]*([1-9](?:\d*[1-9])?)/i.exec(text.replace(".", ""))?.[1] ?? "";

/**
 * Whether a `float8` loses digits. 0.10000000000000001 loses none, because that is how the nearest one is printed with
 * 17 digits. 99999999999999.99 does: the nearest one is printed as 99999999999999.98.
 */
export function isRounded(text: string): boolean {
  if (!DOUBTFUL_NUMBER.test(text)) return false;
  if (WIDE_NUMBER.test(text)) return true;
  const integer = LONG_INTEGER.exec(text)?.[1];
  const float = Number(text);
  if (integer !== undefined) return BigInt(float) !== BigInt(integer) && String(float) !== integer;
  const digits = digitsOf(text);
  if (digits === "" || !Number.isFinite(float)) return false;
  const printed = (count?: number): string => digitsOf(float.toPrecision(count));
  // The last case is a tie, which C's printf may round down, and JavaScript never does.
  return printed() !== digits && printed(digits.length) !== digits && printed(digits.length + 10) !== `${digits}5`;
}

const NONE: readonly string[] = [];
const INTEGER = ["int8", "float8", "numeric"];
const FLOAT = ["float8", "numeric"];
const BOOLEAN = ["bool"];
const DATE = ["date", "timestamp", "timestamptz"];
const TIMESTAMP = ["timestamp", "timestamptz"];
const ISO_TIME =
  /^(\d{4})-(\d\d)-(\d\d)(?:[T ](\d\d:[0-5]\d(?::(?:[0-5]\d|60)(?:\.\d{1,30})?)?)(Z|[+-](?:0\d|1[0-5])(?::?[0-5]\d)?)?)?$/;
/** After the end of the day. */
const LATE_TIME = /^(?:[3-9]|2[5-9]|24.*[1-9]|23:59:60\..*[1-9])/;

/** The types other than `text` that accept it. A number with a leading zero, such as a postal code, has none. */
export function typesOfText(text: string): readonly string[] {
  if (text.length > 400) return NONE;
  if (/^-?(?:0|[1-9]\d*)$/.test(text)) {
    if (text.length < 16) return INTEGER;
    if (BigInt.asIntN(64, BigInt(text)) !== BigInt(text)) return ["numeric"];
    return isRounded(text) ? ["int8", "numeric"] : INTEGER;
  }
  if (/^-?(?:(?:0|[1-9]\d*)(?:\.\d*)?|\.\d+)(?:e[+-]?\d{1,3})?$/i.test(text)) {
    const float = Number(text);
    return Number.isFinite(float) && (float !== 0 || digitsOf(text) === "") && !isRounded(text) ? FLOAT : ["numeric"];
  }
  if (/^(?:true|false|t|f)$/i.test(text)) return BOOLEAN;
  const [, year, month, day, time, zone] = ISO_TIME.exec(text) ?? [];
  if (year === undefined || !isDay(Number(year), Number(month), Number(day))) return NONE;
  if (time === undefined) return DATE;
  return LATE_TIME.test(time) ? NONE : zone === undefined ? TIMESTAMP : ["timestamptz"];
}

function isDay(year: number, month: number, day: number): boolean {
  const isLeap = year % 4 === 0 && (year % 100 !== 0 || year % 400 === 0);
  const days = month === 2 ? (isLeap ? 29 : 28) : [4, 6, 9, 11].includes(month) ? 30 : 31;
  return year > 0 && month >= 1 && month <= 12 && day >= 1 && day <= days;
}

/** As `typesOfText`, for a number or a date in any style. One that is ambiguous has the types of its readings. */
export function typesOfValue(field: string, style: ValueStyle): readonly string[] {
  const text = field.trim();
  if (style.isPlainNumber(text)) return typesOfText(text);
  let unclear = FLOAT;
  try {
    const number = style.number(text);
    unclear = text.includes(":") ? TIMESTAMP : DATE;
    return typesOfText(number ?? (style.isPlainDate(text) ? text : (style.date(text) ?? text)));
  } catch (error) {
    if (error instanceof UnclearError) return unclear;
    throw error;
  }
}

export const NOT_FINITE: RegExp = /^\s*(?:nan|[+-]?inf(?:inity)?)\s*$/i;
/** What people and spreadsheets write for a missing value. */
export const PLACEHOLDER: RegExp = /^\s*(?:n\/?a|n\.a\.|null|nil|none|nan|nat|\\N|[-–—?.]+|#[A-Z/0]+[!?]?)\s*$/i;
/** Such as `12a`, `007` or `+4930`. Among integers, it shows that they are names too. */
export const CODE: RegExp = /^(?=.*\d)\+?[\w./-]{1,100}$/;
export const EXPONENT: RegExp = /e[-+\d]/i;
const WITH_UNIT = /^\s*[-+]?(?:[$€£¥] ?-?\d[\d.,]{0,30}|\d[\d.,]{0,30}(?:\s?[$€£¥%]|\s[a-zA-Z]{1,3}))\s*$/;
/** After this many words, a column is text unless it has had more numbers or dates. */
const WORDS_MAX = 20;

/** Collects the values of one column. */
export class TypeEvidence {
  readonly #style: ValueStyle;
  #types: Candidates;
  readonly #counts = { typed: 0, notFinite: 0, placeholders: 0, units: 0, codes: 0, words: 0 };
  #isText = false;
  /** Whether a value has an exponent or is not finite, as no amount of money does. */
  isScientific = false;

  constructor(style: ValueStyle) {
    this.#style = style;
  }

  add(text: string): void {
    if (this.#isText || text.trim() === "") return;
    const counts = this.#counts;
    const types = typesOfValue(text, this.#style);
    if (types.length > 0) {
      counts.typed++;
      if (types === FLOAT) this.isScientific ||= EXPONENT.test(text);
      this.#types = commonTypes(this.#types, types);
      this.#isText = this.#types.length === 0;
    } else if (NOT_FINITE.test(text)) {
      counts.notFinite++;
      this.isScientific = true;
    } else if (PLACEHOLDER.test(text)) counts.placeholders++;
    else if (WITH_UNIT.test(text)) counts.units++;
    else if (CODE.test(text.trim())) counts.codes++;
    else counts.words++;
    this.#isText ||= counts.words + counts.codes > WORDS_MAX + counts.typed + counts.units;
  }

  /** text-file/no-silent-text */
  get candidates(): Candidates {
    const { typed, notFinite, placeholders, units, codes, words } = this.#counts;
    const types = this.#types;
    if (this.#isText) return NONE;
    if (notFinite + placeholders + units + codes + words === 0) return types;
    if (types === undefined) return units > 0 && codes + words === 0 ? FLOAT : NONE;
    if (types.includes("bool") || codes + words >= typed + units) return NONE;
    if (codes > 0 && types.includes("int8")) return NONE;
    return notFinite > 0 && types.includes("int8") ? types.slice(1) : types;
  }
}
