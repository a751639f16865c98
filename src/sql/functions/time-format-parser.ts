/**
 * to_date and to_timestamp with a pattern.
 * Source  PostgreSQL 15, section 9.8, and DCH_from_char() and do_to_timestamp() in src/backend/utils/adt/formatting.c.
 */
import { type CivilDate, civilOfDays, daysInMonth, daysOfCivil } from "../../base/civil-days.ts";
import { SqlError } from "../sql-error.ts";
import { asciiLower, isSpace, skipSpaces } from "../values/ascii.ts";
import { JULIAN_2000 } from "../values/date-time.ts";
import { dayNames, monthNames, timeError } from "../values/date-time-tokens.ts";
import { type FieldToken, type FormatToken, formatTokens, isSeparator, romanMonths } from "./format-tokens.ts";
import { isoYearStart } from "./time-parts.ts";

export interface FormattedTime {
  /** Days since 2000-01-01. */
  readonly days: number;
  /** Since midnight. */
  readonly micros: number;
  /** Undefined: the session's zone. */
  readonly eastSeconds: number | undefined;
  /** Fractional digits to keep, from FF1 to FF6; -1 for all. */
  readonly precision: number;
}

/** The values that the fields of a pattern set. As in PostgreSQL, 0 means that the input did not have the value. */
const noValues = {
  ...{ year: 0, century: 0, bc: 0, month: 0, day: 0, dayOfYear: 0, weekday: 0, week: 0, weekOfMonth: 0, julian: 0 },
  ...{ hour: 0, pm: 0, minute: 0, second: 0, secondOfDay: 0, millis: 0, micros: 0, zoneHour: 0, zoneMinute: 0 },
} as const;
type Slot = keyof typeof noValues;

/** The value that each numeric field sets, and its width where no separator follows. */
const numberFields = new Map<string, readonly [Slot | undefined, number]>([
  ...["YYYY", "YYY", "YY", "Y", "IYYY", "IYY", "IY", "I"].map((name) => [name, ["year", name.length]] as const),
  ...[1, 2, 3, 4, 5, 6].map((digits) => [`FF${digits}`, ["micros", digits]] as const),
  ...Object.entries({
    ...({
      CC: ["century", 2],
      MM: ["month", 2],
      DD: ["day", 2],
      DDD: ["dayOfYear", 3],
      IDDD: ["dayOfYear", 3],
    } as const),
    ...({ D: ["weekday", 1], ID: ["weekday", 1], WW: ["week", 2], IW: ["week", 2], W: ["weekOfMonth", 1] } as const),
    ...({ J: ["julian", 1], Q: [undefined, 1], HH: ["hour", 2], HH12: ["hour", 2], HH24: ["hour", 2] } as const),
    ...({ MI: ["minute", 2], SS: ["second", 2], SSSS: ["secondOfDay", 4], SSSSS: ["secondOfDay", 5] } as const),
    ...({ MS: ["millis", 3], US: ["micros", 6], TZM: ["zoneMinute", 2] } as const),
  }),
]);

const abbreviated = (names: readonly string[]): readonly string[] => names.map((name) => name.slice(0, 3));

/** For each textual field: the value that it sets, its words, and the number of the first word. */
const wordFields = new Map<string, readonly [Slot, readonly string[], number]>([
  ["MONTH", ["month", monthNames, 1]],
  ["MON", ["month", abbreviated(monthNames), 1]],
  ["RM", ["month", romanMonths, 1]],
  ["DAY", ["weekday", dayNames, 1]],
  ["DY", ["weekday", abbreviated(dayNames), 1]],
  ...["AM", "PM"].map((name) => [name, ["pm", ["am", "pm"], 0]] as const),
  ...["A.M.", "P.M."].map((name) => [name, ["pm", ["a.m.", "p.m."], 0]] as const),
  ...["AD", "BC"].map((name) => [name, ["bc", ["ad", "bc"], 0]] as const),
  ...["A.D.", "B.C."].map((name) => [name, ["bc", ["a.d.", "b.c."], 0]] as const),
]);

const gregorianField = /^(D+|MM|MON|MONTH|RM|W+|Y.*)$/;
const integer = /[ \t-\r]*[+-]?\d+/y;

const invalid = (value: string, field: string, detail: string): SqlError =>
  new SqlError("22007", `invalid value "${value}" for "${field}"`, { detail });

/** In the `standard` mode of jsonpath, the text must match the whole pattern character by character. */
export function parseFormattedTime(text: string, pattern: string, mode?: "standard"): FormattedTime {
  const reader = new FormatReader(text);
  if (mode === "standard") reader.readExactly(formatTokens(pattern));
  else reader.read(formatTokens(pattern));
  const { values, zoneSign, precision } = reader;
  const outOfRange = (): SqlError => timeError("overflow", text, "timestamp");
  const micros = microsOf(reader);
  const days = daysOf(reader, outOfRange);
  if (micros === undefined) throw outOfRange();
  const { zoneHour, zoneMinute } = values;
  if (zoneHour < 0 || zoneHour > 15 || zoneMinute < 0 || zoneMinute > 59) {
    throw timeError("zone-overflow", text, "timestamp");
  }
  const eastSeconds = zoneSign === undefined ? undefined : zoneSign * (zoneHour * 3_600 + zoneMinute * 60);
  return { days, micros, eastSeconds, precision };
}

class FormatReader {
  readonly values: Record<Slot, number> = { ...noValues };
  isIsoWeek: boolean | undefined;
  is12Hour = false;
  yearDigits = 0;
  zoneSign: 1 | -1 | undefined;
  precision = -1;
  readonly #text: string;
  #at = 0;
  /** FX: white space is not skipped, and each pattern character consumes exactly one input character. */
  #isFixed = false;
  /** Separators skipped in the input since the last field, minus those in the pattern. */
  #skipped = 0;

  constructor(text: string) {
    this.#text = text;
  }

  read(tokens: readonly FormatToken[]): void {
    for (const [i, token] of tokens.entries()) {
      if (this.#at >= this.#text.length) return;
      if (token.type === "field" ? token.field !== "FX" : i === 0) this.#skipSpaces();
      if (token.type !== "field") {
        this.#skipLiteral(token.type === "separator");
        continue;
      }
      this.#readField(token, tokens[i + 1]);
      this.#skipped = 0;
      this.#skipSpaces();
    }
  }

  readExactly(tokens: readonly FormatToken[]): void {
    this.#isFixed = true;
    for (const [i, token] of tokens.entries()) {
      if (this.#at >= this.#text.length) throw new SqlError("22007", "input string is too short for datetime format");
      if (token.type === "field") this.#readField(token, tokens[i + 1]);
      else if (this.#text.startsWith(token.text, this.#at)) this.#at += token.text.length;
      else
        throw new SqlError(
          "22007",
          `unmatched format ${token.type === "text" ? "character" : "separator"} "${token.text}"`,
        );
    }
    if (skipSpaces(this.#text, this.#at) < this.#text.length)
      throw new SqlError("22007", "trailing characters remain in input string after datetime format");
  }

  #skipSpaces(): void {
    if (this.#isFixed) return;
    const end = skipSpaces(this.#text, this.#at);
    this.#skipped += end - this.#at;
    this.#at = end;
  }

  #skipCharacter(): void {
    this.#at += (this.#text.codePointAt(this.#at) ?? 0) > 0xffff ? 2 : 1;
  }

  /** A separator of the pattern matches any one separator, or none. Other text matches any character. */
  #skipLiteral(isPatternSeparator: boolean): void {
    if (this.#isFixed) this.#skipCharacter();
    else if (isPatternSeparator) {
      if (isSeparator(this.#text.charAt(this.#at))) this.#at++;
      else this.#skipped--;
    } else if (this.#skipped > 0) this.#skipped--;
    else this.#skipCharacter();
  }

  #readField(token: FieldToken, next: FormatToken | undefined): void {
    const { field } = token;
    if (field.startsWith("I") || gregorianField.test(field)) this.#setConvention(field.startsWith("I"));
    this.is12Hour ||= field === "HH" || field === "HH12" || wordFields.get(field)?.[0] === "pm";
    const words = wordFields.get(field);
    const number = numberFields.get(field);
    if (words !== undefined) this.#readWord(token, ...words);
    else if (field === "FX") this.#isFixed = true;
    else if (field === "TZH" || field === "OF") {
      const sign = this.#text.charAt(this.#at);
      // In `10:15 -07` read by `HH24:MI TZH`, the pattern's separator may have taken the minus.
      const wasSkipped = this.#skipped > 0 && this.#text.charAt(this.#at - 1) === "-";
      const hasSign = sign === "+" || sign === "-" || sign === " ";
      this.zoneSign = (hasSign ? sign === "-" : wasSkipped) ? -1 : 1;
      if (hasSign) this.#at++;
      this.#set("zoneHour", this.#integer(token, next, 2), token);
      if (field === "OF" && this.#text.charAt(this.#at) === ":") {
        this.#at++;
        this.#set("zoneMinute", this.#integer(token, next, 2), token);
      }
    } else if (number !== undefined) this.#readNumber(token, next, ...number);
    else if (field === "Y,YYY") this.#readYearWithComma(token);
    else throw new SqlError("0A000", `formatting field "${token.spelling}" is only supported in to_char`);
    if (token.ordinal === undefined || words !== undefined || /^(FX|TZ|OF)/.test(field)) return;
    this.#skipCharacter();
    this.#skipCharacter();
  }

  #setConvention(isIsoWeek: boolean): void {
    this.isIsoWeek ??= isIsoWeek;
    if (this.isIsoWeek === isIsoWeek) return;
    throw new SqlError("22007", "invalid combination of date conventions", {
      hint: "Do not mix Gregorian and ISO week date conventions in a formatting template.",
    });
  }

  #set(slot: Slot, value: number, { spelling }: FieldToken): void {
    if (this.values[slot] !== 0 && this.values[slot] !== value) {
      throw new SqlError("22007", `conflicting values for "${spelling}" field in formatting string`, {
        detail: "This value contradicts a previous setting for the same field type.",
      });
    }
    this.values[slot] = value;
  }

  #readWord(token: FieldToken, slot: Slot, words: readonly string[], first: number): void {
    const rest = asciiLower(this.#text.slice(this.#at, this.#at + 9));
    // The longest word wins: VIII, not V.
    const word = words.reduce((best, each) => (rest.startsWith(each) && each.length > best.length ? each : best), "");
    if (word === "") {
      let end = this.#at;
      while (end < this.#text.length && !isSpace(this.#text.charCodeAt(end))) end++;
      const detail = "The given value did not match any of the allowed values for this field.";
      throw invalid(this.#text.slice(this.#at, end), token.spelling, detail);
    }
    this.#at += word.length;
    this.#set(slot, words.indexOf(word) + first, token);
  }

  #readNumber(token: FieldToken, next: FormatToken | undefined, slot: Slot | undefined, width: number): void {
    const start = this.#at;
    const value = this.#integer(token, next, width);
    const length = this.#at - start;
    if (slot === undefined) return;
    this.#set(slot, value, token);
    if (slot === "millis" || slot === "micros") {
      this.values[slot] *= 10 ** Math.max(0, (slot === "millis" ? 3 : 6) - length);
      if (token.field.startsWith("FF")) this.precision = width;
    } else if (slot === "year") {
      this.yearDigits = width;
      if (width < 4 && length < 4) this.values.year = yearNear2020(value);
    } else if (slot === "zoneMinute") this.zoneSign ??= 1;
    else if (token.field === "ID") this.values.weekday = value >= 7 ? 1 : value + 1;
  }

  #readYearWithComma(token: FieldToken): void {
    const match = /^[ \t-\r]*([+-]?\d+),[ \t-\r]*([+-]\d\d?|\d{1,3})/.exec(this.#text.slice(this.#at));
    if (match === null) throw new SqlError("22007", 'invalid input string for "Y,YYY"');
    this.#set("year", Number(match[1]) * 1_000 + Number(match[2]), token);
    this.yearDigits = 4;
    this.#at += match[0].length;
  }

  /** Reads exactly `width` characters if digits follow in the pattern, and otherwise all digits. */
  #integer({ spelling, isFillMode, ordinal }: FieldToken, next: FormatToken | undefined, width: number): number {
    const areDigitsNext =
      next?.type === "field" ? numberFields.has(next.field) || next.field === "Y,YYY" : /^\d/.test(next?.text ?? "");
    const isExact = areDigitsNext && !isFillMode && ordinal === undefined;
    this.#at = skipSpaces(this.#text, this.#at);
    const part = this.#text.slice(this.#at, this.#at + width);
    if (isExact && part.length < width) {
      throw new SqlError("22007", `source string too short for "${spelling}" formatting field`, {
        detail: `Field requires ${width} characters, but only ${part.length} remain.`,
        hint: 'If your source string is not fixed-width, try using the "FM" modifier.',
      });
    }
    integer.lastIndex = isExact ? 0 : this.#at;
    const digits = integer.exec(isExact ? part : this.#text)?.[0];
    if (digits === undefined) throw invalid(part, spelling, "Value must be an integer.");
    if (isExact && digits.length < width) {
      throw invalid(part, spelling, `Field requires ${width} characters, but only ${digits.length} could be parsed.`);
    }
    this.#at += digits.length;
    const value = Number(digits);
    if (value !== (value | 0)) throw new SqlError("22008", `value for "${spelling}" in source string is out of range`);
    return value | 0;
  }
}

/** 70 is 1970, 69 is 2069, 519 is 2519, and 520 is 1520. */
function yearNear2020(value: number): number {
  if (value < 70) return value + 2_000;
  if (value < 100) return value + 1_900;
  return value < 520 ? value + 2_000 : value < 1_000 ? value + 1_000 : value;
}

const orDefault = (value: number, fallback: number): number => (value === 0 ? fallback : value);

/** Undefined: a field is out of range. */
function microsOf({ values, is12Hour }: FormatReader): number | undefined {
  const { secondOfDay } = values;
  let hour = orDefault(values.hour, Math.trunc(secondOfDay / 3_600));
  const minute = orDefault(values.minute, Math.trunc(secondOfDay / 60) % 60);
  const second = orDefault(values.second, secondOfDay % 60);
  if (is12Hour) {
    if (hour < 1 || hour > 12) {
      throw new SqlError("22007", `hour "${hour}" is invalid for the 12-hour clock`, {
        hint: "Use the 24-hour clock, or give an hour between 1 and 12.",
      });
    }
    hour = (hour % 12) + 12 * values.pm;
  }
  const fraction = values.millis * 1_000 + values.micros;
  if (Math.min(hour, minute, second, fraction) < 0 || hour > 23 || minute > 59 || second > 59 || fraction > 999_999) {
    return undefined;
  }
  return ((hour * 60 + minute) * 60 + second) * 1_000_000 + fraction;
}

/** Year 0 is 1 BC. */
function yearOf({ values: { year, century: number, bc }, yearDigits }: FormatReader): number {
  const century = bc === 1 ? -number : number;
  if (year === 0) return century === 0 ? 0 : (century > 0 ? century - 1 : century) * 100 + 1;
  if (century === 0 || yearDigits > 2) {
    const signed = bc === 1 ? -year : year;
    return signed < 0 ? signed + 1 : signed;
  }
  const rest = year % 100;
  if (rest === 0) return century > 0 ? century * 100 : century * 100 + 1;
  return century > 0 ? (century - 1) * 100 + rest : (century + 1) * 100 - rest + 1;
}

function daysOf(reader: FormatReader, outOfRange: () => SqlError): number {
  const { values, isIsoWeek } = reader;
  if (values.julian < 0) throw outOfRange();
  let date: CivilDate =
    values.julian === 0 ? { year: yearOf(reader), month: 1, day: 1 } : civilOfDays(values.julian - JULIAN_2000);
  let { dayOfYear } = values;
  if (values.week !== 0 && isIsoWeek === true) {
    const weekday = values.weekday === 0 ? 0 : values.weekday > 1 ? values.weekday - 2 : 6;
    date = civilOfDays(isoYearStart(date.year) + (values.week - 1) * 7 + weekday);
  } else if (values.week !== 0) dayOfYear = (values.week - 1) * 7 + 1;
  let { year } = date;
  let month = orDefault(values.month, date.month);
  let day = values.weekOfMonth === 0 ? orDefault(values.day, date.day) : (values.weekOfMonth - 1) * 7 + 1;
  if (dayOfYear !== 0 && (month <= 1 || day <= 1)) {
    if (year === 0 && values.bc === 0) {
      throw new SqlError("22007", "cannot calculate day of year without year information");
    }
    const found = civilOfDays((isIsoWeek === true ? isoYearStart(year) : daysOfCivil(year, 1, 1)) + dayOfYear - 1);
    if (isIsoWeek === true) ({ year, month, day } = found);
    else if (found.year !== year) throw outOfRange();
    else [month, day] = [month <= 1 ? found.month : month, day <= 1 ? found.day : day];
  }
  if (month < 1 || month > 12 || day < 1 || day > daysInMonth(year, month)) throw outOfRange();
  return daysOfCivil(year, month, day);
}
