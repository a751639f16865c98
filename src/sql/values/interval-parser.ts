/**
 * Parses intervals.
 * Source  PostgreSQL 15, section 8.5.4, and DecodeInterval() and DecodeISO8601Interval() in
 *         src/backend/utils/adt/datetime.c.
 *
 *     1 year 2 mons 3 days 04:05:06   @ 1 day ago   1-2   1.5 hours   P1Y2M3DT4H5M6S   P0001-02-03T04:05:06
 */
import { SqlError } from "../sql-error.ts";
import { MICROS_PER_DAY } from "./date-time.ts";
import { fail, fractionOf, parseTimeFields, TimeFailure, timeTokens } from "./date-time-tokens.ts";
import { roundEven } from "./round-even.ts";
import { Interval } from "./sql-value.ts";

const unitNames = {
  microsecond: "microsecon us usec usecond useconds usecs",
  millisecond: "millisecon ms msec mseconds msecond msecs",
  second: "second seconds s sec secs",
  minute: "minute minutes m min mins",
  hour: "hour hours h hr hrs",
  day: "day days d",
  week: "week weeks w",
  month: "month months mon mons",
  year: "year years y yr yrs",
  decade: "decade decades dec decs",
  century: "century centuries c cent",
  millennium: "millennium millennia mil mils",
} as const;

export type Unit = keyof typeof unitNames;

const units = new Map<string, Unit>(
  Object.entries(unitNames).flatMap(([unit, names]) =>
    names.split(" ").map((name): [string, Unit] => [name, unit as Unit]),
  ),
);

/** The unit that a lower-case word names. Only its first ten letters count. Also used by date_trunc and extract. */
export const unitOf = (text: string): Unit | undefined => units.get(text.slice(0, 10));

const sizes: Readonly<Record<Unit, readonly ["micros" | "days" | "months" | "years", number]>> = {
  microsecond: ["micros", 1],
  millisecond: ["micros", 1_000],
  second: ["micros", 1_000_000],
  minute: ["micros", 60_000_000],
  hour: ["micros", 3_600_000_000],
  day: ["days", 1],
  week: ["days", 7],
  month: ["months", 1],
  year: ["years", 1],
  decade: ["years", 10],
  century: ["years", 100],
  millennium: ["years", 1_000],
};

const int4 = (value: number): number => (value === (value | 0) ? value | 0 : fail("overflow"));
const int8 = (value: bigint): bigint => (BigInt.asIntN(64, value) === value ? value : fail("overflow"));

class IntervalParts {
  years = 0;
  months = 0;
  days = 0;
  micros = 0n;

  /** A fraction carries down: that of a year to whole months, of a month to 30 days, of a day to 24 hours. */
  add(integer: bigint, fraction: number, unit: Unit): void {
    const [field, size] = sizes[unit];
    if (field === "micros") {
      this.micros = int8(this.micros + int8(integer * BigInt(size)));
      this.#addMicros(fraction * size);
      return;
    }
    this[field] = int4(this[field] + int4(Number(integer) * size));
    if (field === "years") this.months = int4(this.months + roundEven(fraction * size * 12));
    else {
      const days = fraction * (field === "months" ? 30 : size);
      this.days = int4(this.days + Math.trunc(days));
      this.#addMicros((days % 1) * MICROS_PER_DAY);
    }
  }

  /** Halves are rounded toward zero. */
  #addMicros(micros: number): void {
    const rounded = Math.trunc(micros) + (Math.abs(micros % 1) > 0.5 ? Math.sign(micros) : 0);
    this.micros = int8(this.micros + BigInt(rounded));
  }

  finish(sign: 1 | -1): Interval {
    const months = int4(sign * this.years) * 12 + int4(sign * this.months);
    const [days, micros] = [int4(sign * this.days), int8(BigInt(sign) * this.micros)];
    if (months !== (months | 0)) throw new SqlError("22008", "interval out of range");
    return new Interval(months, days, micros);
  }
}

export interface IntervalSyntax {
  /** The unit of a last number without one: seconds, or what `interval '1' day` says. */
  readonly defaultUnit: Unit;
  /** With MINUTE TO SECOND, `7:30` is minutes and seconds. */
  readonly isMinuteToSecond: boolean;
  /** With IntervalStyle sql_standard, a leading minus applies to all fields unless another field has a sign. */
  readonly isSqlStandard: boolean;
}

export function parseInterval(text: string, syntax: IntervalSyntax): Interval {
  try {
    return text.startsWith("P") ? parseIso(text) : parseFields(text, syntax);
  } catch (error) {
    if (!(error instanceof TimeFailure)) throw error;
    throw error.failure === "syntax"
      ? new SqlError("22007", `invalid input syntax for type interval: "${text}"`)
      : new SqlError("22015", `interval field value out of range: "${text}"`);
  }
}

const secondUnits: readonly Unit[] = ["second", "millisecond", "microsecond"];

function parseFields(text: string, { defaultUnit, isMinuteToSecond, isSqlStandard }: IntervalSyntax): Interval {
  const tokens = timeTokens(text) ?? fail("syntax");
  const isAllNegative =
    isSqlStandard && tokens.every((token, i) => (i === 0 ? token.text.startsWith("-") : !/^[+-]/.test(token.text)));
  const parts = new IntervalParts();
  const seen = new Set<Unit>();
  const mark = (parsedUnits: readonly Unit[]): void => {
    for (const each of parsedUnits) seen.add(seen.has(each) ? fail("syntax") : each);
  };
  let isAgo = false;
  // From the right, because a unit follows its number. A number before a time or before hours counts days.
  let unit: Unit | undefined = defaultUnit;
  let needsNumber = false;
  for (const { type, text: field } of tokens.toReversed()) {
    if (type === "word" || type === "special") {
      if (needsNumber) fail("syntax");
      needsNumber = field !== "ago";
      isAgo ||= field === "ago";
      unit = field === "ago" ? undefined : (unitOf(field) ?? fail("syntax"));
      continue;
    }
    needsNumber = false;
    const isNegative = isAllNegative || field.startsWith("-");
    const sign = isNegative ? -1n : 1n;
    const unsigned = type === "signed" ? field.slice(1) : field;
    if (type === "time" || (type === "signed" && field.includes(":"))) {
      parts.micros = timeMicros(sign, unsigned, isMinuteToSecond, type === "signed");
      mark(["hour", "minute", ...secondUnits]);
      unit = "day";
      continue;
    }
    const [, digits = "", months, decimals, rest] = /^(\d*)(?:-(-?\d*)|\.(\d*))?(.*)$/.exec(unsigned) ?? [];
    let integer = int8(sign * BigInt(digits));
    if (months !== undefined) {
      if (Number(months) < 0 || Number(months) > 11) fail("overflow");
      integer = int8(integer * 12n + sign * BigInt(months === "-" ? fail("syntax") : months));
      unit = "month";
    }
    if (rest !== "" || unit === undefined) return fail("syntax");
    const fraction = fractionOf(decimals);
    parts.add(integer, isNegative ? -fraction : fraction, unit);
    mark(unit === "second" && fraction !== 0 ? secondUnits : [unit]);
    if (unit === "hour") unit = "day";
  }
  return seen.size === 0 || needsNumber ? fail("syntax") : parts.finish(isAgo ? -1 : 1);
}

function timeMicros(sign: bigint, text: string, isMinuteToSecond: boolean, isSigned: boolean): bigint {
  try {
    const { hours, minutes, seconds, micros } = parseTimeFields(text, isMinuteToSecond);
    return int8(sign * (BigInt(hours) * 3_600_000_000n + BigInt((minutes * 60 + seconds) * 1_000_000 + micros)));
  } catch (error) {
    // PostgreSQL retries a signed field as a number, so it reports a syntax error.
    if (isSigned && error instanceof TimeFailure) fail("syntax");
    throw error;
  }
}

const ISO_NUMBER = /-?(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?/y;

/** The date and the time of an ISO 8601 duration each have three forms: `1Y2M3D`, `0001-02-03` and `00010203`. */
interface IsoSection {
  readonly letters: ReadonlyMap<string, Unit>;
  readonly positions: readonly [Unit, Unit, Unit];
  readonly separator: string;
  readonly compact: RegExp;
  readonly compactFraction: Unit;
}

const isoDate: IsoSection = {
  letters: new Map(Object.entries({ Y: "year", M: "month", W: "week", D: "day" } as const)),
  positions: ["year", "month", "day"],
  separator: "-",
  compact: /^-?\d{8}(\.\d*)?$/,
  compactFraction: "day",
};
const isoTime: IsoSection = {
  letters: new Map(Object.entries({ H: "hour", M: "minute", S: "second" } as const)),
  positions: ["hour", "minute", "second"],
  separator: ":",
  compact: /^-?\d{6}(\.\d*)?$/,
  compactFraction: "microsecond",
};

function parseIso(text: string): Interval {
  if (text.length < 2 || /[\d.]T/.test(text.slice(text.indexOf("T")))) fail("syntax");
  const parts = new IntervalParts();
  for (const [i, section] of text.slice(1).split("T").entries()) readIso(section, i === 0 ? isoDate : isoTime, parts);
  return parts.finish(1);
}

function readIso(text: string, section: IsoSection, parts: IntervalParts): void {
  const add = (value: number, unit: Unit): void => parts.add(BigInt(Math.trunc(value)), value % 1, unit);
  if (section.compact.test(text)) {
    const value = Number(text);
    for (const [i, unit] of section.positions.entries()) {
      add(Math.trunc(value / 100 ** (2 - i)) % (i === 0 ? 10_000 : 100), unit);
    }
    add(value % 1, section.compactFraction);
    return;
  }
  let isPositional: boolean | undefined;
  for (let at = 0, count = 0; at < text.length; count++) {
    ISO_NUMBER.lastIndex = at;
    const number = ISO_NUMBER.exec(text)?.[0] ?? fail("syntax");
    const value = Number(number);
    if (Math.abs(value) > 1e15) fail(Number.isFinite(value) ? "overflow" : "syntax");
    const next = text.charAt(at + number.length);
    at += number.length + 1;
    isPositional ??= !section.letters.has(next);
    if (isPositional && next !== "" && (next !== section.separator || at === text.length)) fail("syntax");
    add(value, (isPositional ? section.positions[count] : section.letters.get(next)) ?? fail("syntax"));
  }
}
