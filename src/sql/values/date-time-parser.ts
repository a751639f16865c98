/**
 * Parses dates, times and timestamps in all the forms that PostgreSQL accepts.
 * Source  PostgreSQL 15, appendix B.1, and DecodeDateTime() and DecodeTimeOnly() in src/backend/utils/adt/datetime.c.
 *
 *     1999-01-08   January 8, 1999   8-Jan-1999   1/8/1999 (by DateStyle)   19990108   990108   1999.008   J2451187
 *     04:05:06.789   040506   04:05 PM   04:05:06+02   2003-04-12 04:05:06 America/New_York   infinity   now
 */
import { civilOfDays, daysInMonth, daysOfCivil } from "../../base/civil-days.ts";
import { JULIAN_2000, MICROS_PER_DAY, MICROS_PER_SECOND, secondsOfTimestamp, splitTimestamp } from "./date-time.ts";
import {
  fail,
  fractionOf,
  int4Of,
  parseTimeFields,
  TimeFailure,
  type TimeKeyword,
  type TimeToken,
  timeError,
  timeKeyword,
  timeTokens,
  zoneOffsetOf,
} from "./date-time-tokens.ts";
import { roundEven } from "./round-even.ts";
import { findAbbreviation, findZone, fixedZone, hasOneOffset, type Zone, zoneOf } from "./time-zone.ts";
import type { ValueEnvironment } from "./value-environment.ts";

export type ParsedTime = { readonly type: "infinity" | "-infinity" | "epoch" } | ParsedFields;

/** A local time, before its zone is applied. */
export interface ParsedFields {
  readonly type: "fields";
  /** Days since 2000-01-01. For a time without a date, the current day. */
  readonly days: number;
  /** Since midnight. A whole day for 24:00. */
  readonly micros: number;
  /** Undefined: the session's zone. */
  readonly zone: Zone | undefined;
}

/** Parses a date or a timestamp. `typeName` is for error messages. */
export function parseTimestamp(text: string, typeName: string, environment: ValueEnvironment): ParsedTime {
  return reporting(text, typeName, () => new TimeParser(text, environment, false).timestamp());
}

export function parseTimeOfDay(text: string, typeName: string, environment: ValueEnvironment): ParsedFields {
  return reporting(text, typeName, () => new TimeParser(text, environment, true).timeOfDay());
}

function reporting<T>(text: string, typeName: string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    throw error instanceof TimeFailure ? timeError(error.failure, text, typeName) : error;
  }
}

// Each field may be given once. These are the bits of `#seen`.
const YEAR = 1;
const MONTH = 2;
const DAY = 4;
const HOUR = 8;
const MINUTE = 16;
const SECOND = 32;
const ZONE = 64;
const DAY_OF_YEAR = 128;
const WEEKDAY = 256;
const MERIDIEM = 512;
const ERA = 1_024;
const SPECIAL = 2_048;
const DAYLIGHT = 4_096;
const DATE = YEAR | MONTH | DAY;
const TIME = HOUR | MINUTE | SECOND;

const isDigit = (text: string): boolean => text.charAt(0) >= "0" && text.charAt(0) <= "9";

class TimeParser {
  readonly #environment: ValueEnvironment;
  readonly #tokens: readonly TimeToken[];
  /** For the types time and timetz: 040506 is a time, not a date. */
  readonly #isTimeOnly: boolean;
  #seen = 0;
  #year = 0;
  #month = 0;
  #day = 0;
  #dayOfYear = 0;
  #hour = 0;
  #minute = 0;
  #second = 0;
  #fraction = 0;
  #zone: Zone | undefined;
  #isZoneName = false;
  #isShortYear = false;
  /** The year comes from a day number, so BC and the rule for two digits do not apply. */
  #isYearFinal = false;
  #hasMonthName = false;
  #isBc = false;
  #isPm: boolean | undefined;
  /** The word that announced the next number: `J2451187`, `T040506`. */
  #label: string | undefined;
  #special: "infinity" | "-infinity" | "epoch" | undefined;

  constructor(text: string, environment: ValueEnvironment, isTimeOnly: boolean) {
    this.#environment = environment;
    this.#tokens = timeTokens(text) ?? fail("syntax");
    this.#isTimeOnly = isTimeOnly;
  }

  timestamp(): ParsedTime {
    this.#readAll();
    if (this.#special !== undefined)
      return (this.#seen & (DATE | TIME)) === 0 ? { type: this.#special } : fail("syntax");
    if (!this.#has(DATE)) fail("syntax");
    return this.#fields(daysOfCivil(this.#year, this.#month, this.#day));
  }

  timeOfDay(): ParsedFields {
    this.#readAll();
    this.#checkTime();
    if (!this.#has(TIME)) fail("syntax");
    if (this.#has(DATE)) return this.#fields(daysOfCivil(this.#year, this.#month, this.#day));
    // The offset of a zone depends on the date. Only the session's zone and abbreviations may use the current one.
    if (this.#zone !== undefined && this.#isZoneName && !hasOneOffset(this.#zone)) fail("syntax");
    if ((this.#seen & DATE) !== 0 && (this.#zone === undefined || this.#zone.isAbbreviation === true)) fail("syntax");
    return this.#fields(this.#now().days);
  }

  #fields(days: number): ParsedFields {
    if (this.#has(DAYLIGHT) && (this.#zone === undefined || this.#isZoneName)) fail("syntax");
    return { type: "fields", days, micros: this.#micros, zone: this.#zone };
  }

  get #micros(): number {
    return ((this.#hour * 60 + this.#minute) * 60 + this.#second) * MICROS_PER_SECOND + this.#fraction;
  }

  #has(fields: number): boolean {
    return (this.#seen & fields) === fields;
  }

  #mark(fields: number): void {
    if ((this.#seen & fields) !== 0) fail("syntax");
    this.#seen |= fields;
  }

  #readAll(): void {
    for (const [i, { type, text }] of this.#tokens.entries()) {
      if (type === "time") this.#readTime(text);
      else if (type === "date") this.#readDateToken(text, i);
      else if (type === "number") this.#readNumberToken(text, i);
      else if (type === "signed") this.#setZone(fixedZone(zoneOffsetOf(text)));
      else this.#readKeyword(text, i);
    }
    this.#checkDate();
    if (this.#isPm === undefined) return;
    if (this.#hour > 12) fail("overflow");
    this.#hour = (this.#hour % 12) + (this.#isPm ? 12 : 0);
  }

  #checkDate(): void {
    if (this.#has(YEAR) && !this.#isYearFinal) {
      if (this.#isShortYear && !this.#isBc) this.#year += this.#year < 70 ? 2_000 : 1_900;
      else if (this.#year <= 0) fail("overflow");
      else if (this.#isBc) this.#year = 1 - this.#year;
    }
    if (this.#has(DAY_OF_YEAR)) this.#setDays(daysOfCivil(this.#year, 1, this.#dayOfYear));
    if (this.#has(MONTH) && (this.#month < 1 || this.#month > 12)) fail("month-or-day");
    if (this.#has(DAY) && (this.#day < 1 || this.#day > 31)) fail("month-or-day");
    if (this.#has(DATE) && this.#day > daysInMonth(this.#year, this.#month)) fail("overflow");
  }

  #checkTime(): void {
    if (this.#minute > 59 || this.#second > 60 || this.#micros > MICROS_PER_DAY) fail("overflow");
  }

  #setDays(days: number): void {
    ({ year: this.#year, month: this.#month, day: this.#day } = civilOfDays(days));
    this.#isYearFinal = true;
  }

  #setMicros(micros: number): void {
    const seconds = Math.floor(micros / MICROS_PER_SECOND);
    this.#hour = Math.floor(seconds / 3_600);
    this.#minute = Math.floor(seconds / 60) % 60;
    this.#second = seconds % 60;
    this.#fraction = micros % MICROS_PER_SECOND;
  }

  #setZone(zone: Zone, isName = false): void {
    this.#mark(ZONE);
    this.#zone = zone;
    this.#isZoneName = isName;
  }

  #now(): { readonly days: number; readonly micros: number; readonly eastSeconds: number } {
    const { timeZones, settings, transactionTimestamp: at } = this.#environment;
    const { eastSeconds } = zoneOf(timeZones, settings.timeZone).at(secondsOfTimestamp(at));
    return { ...splitTimestamp(at + BigInt(eastSeconds) * 1_000_000n), eastSeconds };
  }

  #readTime(text: string): void {
    if (!this.#isTimeOnly) {
      if (this.#label !== undefined && this.#label !== "t") fail("syntax");
      this.#label = undefined;
    }
    const time = parseTimeFields(text);
    this.#hour = int4Of(time.hours);
    this.#minute = time.minutes;
    this.#second = time.seconds;
    this.#fraction = time.micros;
    if (!this.#isTimeOnly) this.#checkTime();
    this.#mark(TIME);
  }

  /** A token with separators: a date, the name of a zone, or a time with an offset (`040506-08`). */
  #readDateToken(text: string, i: number): void {
    const label = this.#isTimeOnly ? undefined : this.#label;
    const isDate = this.#isTimeOnly
      ? i === 0 && this.#tokens.length > 1 && (this.#tokens.at(-1)?.type === "date" || this.#tokens[1]?.type === "time")
      : label === undefined && !this.#has(MONTH | DAY);
    if (isDate) this.#readDate(text);
    else if (label === "j") {
      const digits = /^\d*/.exec(text)?.[0] ?? "";
      this.#setDays(int4Of(digits) - JULIAN_2000);
      this.#setZone(fixedZone(zoneOffsetOf(text.slice(digits.length))));
      this.#mark(DATE | TIME);
    } else if (label !== undefined || isDigit(text)) {
      const at = text.indexOf("-");
      if ((label !== undefined && label !== "t") || at < 0 || this.#has(TIME)) fail("syntax");
      this.#setZone(fixedZone(zoneOffsetOf(text.slice(at))));
      this.#readConcatenated(text.slice(0, at), this.#isTimeOnly);
    } else this.#setZone(zoneOf(this.#environment.timeZones, text), true);
    if (label !== undefined) this.#label = undefined;
  }

  /** 1999-jan-08 and similar forms. The month name is read first, because it decides what the numbers are. */
  #readDate(text: string): void {
    if (/[^a-z\d]{2}$/.test(text)) fail("syntax");
    const parts = Array.from(text.matchAll(/(\d+|[a-z]+).?/g), ([, part = ""]) => part);
    let hasMonthName = false;
    for (const part of parts) {
      if (isDigit(part)) continue;
      const word = timeKeyword(part);
      this.#month = word?.type === "month" ? word.month : fail("syntax");
      this.#mark(MONTH);
      hasMonthName = true;
    }
    for (const part of parts) if (isDigit(part)) this.#readDatePart(part, hasMonthName);
    if ((this.#seen & ~(DAY_OF_YEAR | ZONE)) !== DATE) fail("syntax");
  }

  #readNumberToken(text: string, i: number): void {
    const point = text.indexOf(".");
    if (this.#label !== undefined) this.#readLabelled(this.#label, text);
    else if (this.#isTimeOnly) {
      if (point >= 0 && i === 0 && this.#tokens.at(-1)?.type === "date") this.#readDate(text);
      else this.#readConcatenated(text, true);
    } else if (point >= 0 && (this.#seen & DATE) === 0)
      this.#readDate(text); // 1999.008
    else if (point > 2 || (text.length >= 6 && ((this.#seen & DATE) === 0 || (this.#seen & TIME) === 0))) {
      this.#readConcatenated(text, false);
    } else this.#readDatePart(text, this.#hasMonthName);
  }

  #readLabelled(label: string, text: string): void {
    this.#label = undefined;
    const [integer = "", decimals] = text.split(".");
    const value = int4Of(integer);
    if (decimals !== undefined && !["j", "t", "s"].includes(label)) fail("syntax");
    const fraction = fractionOf(decimals);
    if (label === "t") this.#readConcatenated(text, true);
    else if (label === "j") {
      this.#mark(decimals === undefined ? DATE : DATE | TIME);
      this.#setDays(value - JULIAN_2000);
      if (decimals !== undefined) this.#setMicros(Math.trunc(fraction * MICROS_PER_DAY));
    } else if (label === "y") this.#setField(YEAR, value);
    else if (label === "m") this.#setField(this.#has(MONTH | HOUR) ? MINUTE : MONTH, value);
    else if (label === "d") this.#setField(DAY, value);
    else if (label === "h") this.#setField(HOUR, value);
    else if (label === "mm") this.#setField(MINUTE, value);
    else {
      this.#setField(SECOND, value);
      this.#fraction = roundEven(fraction * MICROS_PER_SECOND);
    }
  }

  #setField(field: number, value: number): void {
    this.#mark(field);
    if (field === YEAR) this.#year = value;
    else if (field === MONTH) this.#month = value;
    else if (field === DAY) this.#day = value;
    else if (field === HOUR) this.#hour = value;
    else if (field === MINUTE) this.#minute = value;
    else this.#second = value;
  }

  /** Digits without separators: a date of at least six digits, or a time of four or six. */
  #readConcatenated(text: string, isTime: boolean): void {
    const [integer = "", decimals] = text.split(".");
    if (!/^\d*$/.test(integer)) fail("syntax");
    if (decimals === undefined && !isTime && !this.#has(DATE) && integer.length >= 6) {
      this.#setField(DAY, Number(integer.slice(-2)));
      this.#setField(MONTH, Number(integer.slice(-4, -2)));
      this.#setField(YEAR, int4Of(integer.slice(0, -4)));
      this.#isShortYear = integer.length === 6;
      return;
    }
    if (integer.length !== 6 && integer.length !== 4) fail("syntax");
    this.#setField(HOUR, Number(integer.slice(0, 2)));
    this.#setField(MINUTE, Number(integer.slice(2, 4)));
    this.#setField(SECOND, Number(integer.slice(4)));
    if (decimals !== undefined) this.#fraction = roundEven(fractionOf(decimals) * MICROS_PER_SECOND);
  }

  /** Which field a number is depends on the fields before it, on its length and on DateStyle. */
  #readDatePart(text: string, hasMonthName: boolean): void {
    const point = text.indexOf(".");
    if (point === 0) fail("syntax");
    const value = int4Of(point < 0 ? text : text.slice(0, point));
    if (point > 0) this.#fraction = roundEven(fractionOf(text.slice(point + 1)) * MICROS_PER_SECOND);
    const known = this.#seen & DATE;
    const { dateOrder } = this.#environment.settings;
    const isLong = text.length >= 3;
    if (known === DATE) this.#readConcatenated(text, true);
    else if (known === YEAR && text.length === 3 && value >= 1 && value <= 366) {
      this.#mark(DAY_OF_YEAR | MONTH | DAY);
      this.#dayOfYear = value;
    } else if (known === (YEAR | MONTH) && hasMonthName && isLong && this.#isShortYear) {
      // 08-jan-1999 where years come first: the first number was the day.
      this.#setField(DAY, this.#year);
      this.#year = value;
      this.#isShortYear = false;
    } else {
      const canBeYear = known === 0 || (known === MONTH && hasMonthName);
      if (known === (MONTH | DAY) || (canBeYear && (isLong || dateOrder === "YMD"))) {
        this.#setField(YEAR, value);
        this.#isShortYear = !isLong;
      } else if (known === 0) this.#setField(dateOrder === "DMY" ? DAY : MONTH, value);
      else this.#setField(this.#has(MONTH) ? DAY : MONTH, value);
    }
  }

  #readKeyword(text: string, i: number): void {
    const { timeZones } = this.#environment;
    const word = timeKeyword(text);
    if (word === undefined) {
      const abbreviation = findAbbreviation(timeZones, text);
      this.#setZone(abbreviation ?? findZone(timeZones, text) ?? fail("syntax"), abbreviation === undefined);
    } else if (word.type === "label") {
      const next = this.#tokens[i + 1]?.type;
      const isBeforeTime = next === "number" || next === "time" || next === "date";
      if (word.label === "t" && !(isBeforeTime && (this.#isTimeOnly || this.#has(DATE)))) fail("syntax");
      this.#label = word.label;
    } else if (word.type === "meridiem") {
      this.#mark(MERIDIEM);
      this.#isPm = word.isPm;
    } else if (word.type === "era") {
      this.#mark(ERA);
      this.#isBc = word.isBc;
    } else if (word.type === "dst") {
      this.#mark(DAYLIGHT);
      this.#zone &&= fixedZone(this.#zone.at(0).eastSeconds + 3_600);
    } else if (word.type === "allballs") {
      this.#mark(TIME);
      this.#setZone(fixedZone(0));
    } else if (word.type === "now") this.#readNow();
    else if (word.type !== "ignored") this.#readDateKeyword(word);
  }

  #readNow(): void {
    const { days, micros, eastSeconds } = this.#now();
    this.#mark(TIME);
    this.#setMicros(micros);
    if (this.#isTimeOnly) return;
    this.#mark(DATE);
    this.#setDays(days);
    this.#setZone(fixedZone(eastSeconds));
  }

  #readDateKeyword(word: TimeKeyword): void {
    if (this.#isTimeOnly) fail("syntax");
    if (word.type === "weekday") this.#mark(WEEKDAY);
    else if (word.type === "relative-day") {
      this.#mark(DATE);
      this.#setDays(this.#now().days + word.days);
    } else if (word.type === "month") {
      // In "8 jan 1999" the 8 was read as a month.
      const wasDay = this.#has(MONTH) && !this.#hasMonthName && this.#month >= 1 && this.#month <= 31;
      if (wasDay) this.#setField(DAY, this.#month);
      else this.#mark(MONTH);
      this.#month = word.month;
      this.#hasMonthName = true;
    } else if (word.type === "special") {
      this.#mark(SPECIAL);
      this.#special = word.value;
    }
  }
}
