/**
 * EXTRACT, date_part and date_trunc.
 * Source  PostgreSQL 15, src/backend/utils/adt/timestamp.c and date.c.
 */
import { civilOfDays, daysOfCivil } from "../../base/civil-days.ts";
import { SqlError } from "../sql-error.ts";
import { asciiLower } from "../values/ascii.ts";
import {
  isFiniteDate,
  isFiniteTimestamp,
  JULIAN_2000,
  joinTimestamp,
  localTimeOf,
  MICROS_PER_DAY,
  TIMESTAMP_INFINITY,
  timestampOfDate,
  weekdayOf,
} from "../values/date-time.ts";
import { infinityOf } from "../values/infinite-interval.ts";
import { unitOf } from "../values/interval-parser.ts";
import { Numeric } from "../values/numeric.ts";
import { addNumeric, divideNumeric, numericOf } from "../values/numeric-arithmetic.ts";
import { Interval } from "../values/sql-value.ts";
import { nameOfText } from "../values/text-types.ts";

const HOUR = 3_600_000_000;
const MINUTE = 60_000_000;
const EPOCH_MICROS = 946_684_800_000_000n;

/** The ISO week, which belongs to the year that contains its Thursday. */
export function isoWeekOf(days: number): { readonly year: number; readonly week: number } {
  const thursday = days - ((weekdayOf(days) + 6) % 7) + 3;
  const { year } = civilOfDays(thursday);
  return { year, week: Math.floor((thursday - daysOfCivil(year, 1, 1)) / 7) + 1 };
}

/** The Monday on which the ISO year begins. */
export function isoYearStart(year: number): number {
  const fourth = daysOfCivil(year, 1, 4);
  return fourth - ((weekdayOf(fourth) + 6) % 7);
}

/** There is no year 0: it is 1 BC, which is −1. */
export const eraYear = (year: number): number => (year > 0 ? year : year - 1);

const floorYears = (year: number, size: number): number =>
  year > 0 ? Math.floor((year + size - 1) / size) : -Math.floor((size - 1 - (year - 1)) / size);

/** As in PostgreSQL, a unit is truncated like a name. So a huge one costs no more than a short one. */
const lowerUnit = (unit: string): string => asciiLower(nameOfText(unit));

const unknownUnit = (unit: string, typeName: string): SqlError =>
  new SqlError("22023", `unit "${lowerUnit(unit)}" not recognized for type ${typeName}`);
const unsupportedUnit = (unit: string, typeName: string): SqlError =>
  new SqlError("0A000", `unit "${lowerUnit(unit)}" not supported for type ${typeName}`);

const scaled = (micros: number | bigint, scale: number): Numeric => new Numeric(BigInt(micros), scale);

function partOfTime(unit: string, micros: number): Numeric | undefined {
  switch (unit) {
    case "microsecond":
      return numericOf(micros % MINUTE);
    case "millisecond":
      return scaled(micros % MINUTE, 3);
    case "second":
      return scaled(micros % MINUTE, 6);
    case "minute":
      return numericOf(Math.floor(micros / MINUTE) % 60);
    case "hour":
      return numericOf(Math.floor(micros / HOUR));
    default:
      return undefined;
  }
}

const monotonicUnits = new Set(["year", "decade", "century", "millennium", "julian", "isoyear", "epoch"]);
const extraUnits = new Set(
  "quarter dow isodow doy isoyear julian epoch timezone timezone_hour timezone_minute".split(" "),
);
const isKnownUnit = (unit: string): boolean => unitOf(unit) !== undefined || extraUnits.has(unit);

/** Only the first ten letters of a word count. */
const unitAliases = new Map(
  Object.entries({ qtr: "quarter", timezone_h: "timezone_hour", timezone_m: "timezone_minute" }),
);
/** Date and time input keywords that extract accepts and date_trunc does not. */
const inputWords = new Map(Object.entries({ mm: "minute", j: "julian", jd: "julian" }));

function truncationUnit(text: string): string {
  const lower = lowerUnit(text);
  return unitOf(lower) ?? unitAliases.get(lower.slice(0, 10)) ?? lower;
}

const canonical = (text: string): string => inputWords.get(lowerUnit(text)) ?? truncationUnit(text);

export function partOfDate(unitText: string, date: number): Numeric | null {
  const unit = canonical(unitText);
  if (partOfTime(unit, 0) !== undefined || (extraUnits.has(unit) && unit.startsWith("timezone"))) {
    throw unsupportedUnit(unitText, "date");
  }
  const at = isFiniteDate(date) ? joinTimestamp(date, 0) : timestampOfDate(date);
  return partOfTimestamp(unitText, at, "date", { isDate: true });
}

/** `eastSeconds`: the time zone fields of a timestamptz. `isDate`: no time fields, and no decimals in the epoch. */
export function partOfTimestamp(
  unitText: string,
  at: bigint,
  typeName: string,
  { eastSeconds, isDate = false }: { readonly eastSeconds?: number; readonly isDate?: boolean } = {},
): Numeric | null {
  const unit = canonical(unitText);
  if (!isFiniteTimestamp(at)) {
    if (monotonicUnits.has(unit)) return at === TIMESTAMP_INFINITY ? Numeric.INFINITY : Numeric.NEGATIVE_INFINITY;
    if (isKnownUnit(unit)) return null;
    throw unknownUnit(unitText, typeName);
  }
  const { year, month, day, days, micros } = localTimeOf(at);
  const part = partOfTime(unit, micros);
  if (part !== undefined) return part;
  switch (unit) {
    case "day":
      return numericOf(day);
    case "month":
      return numericOf(month);
    case "quarter":
      return numericOf(Math.floor((month - 1) / 3) + 1);
    case "week":
      return numericOf(isoWeekOf(days).week);
    case "year":
      return numericOf(eraYear(year));
    case "isoyear":
      return numericOf(eraYear(isoWeekOf(days).year));
    case "decade":
      return numericOf(year >= 0 ? Math.floor(year / 10) : -Math.floor((8 - (year - 1)) / 10));
    case "century":
      return numericOf(floorYears(year, 100));
    case "millennium":
      return numericOf(floorYears(year, 1_000));
    case "dow":
      return numericOf(weekdayOf(days));
    case "isodow":
      return numericOf(weekdayOf(days) === 0 ? 7 : weekdayOf(days));
    case "doy":
      return numericOf(days - daysOfCivil(year, 1, 1) + 1);
    case "julian":
      return isDate ? numericOf(days + JULIAN_2000) : julian(days, micros);
    case "epoch": {
      const utc = at + EPOCH_MICROS - BigInt(eastSeconds ?? 0) * 1_000_000n;
      return isDate ? numericOf(utc / 1_000_000n) : scaled(utc, 6);
    }
    case "timezone":
    case "timezone_hour":
    case "timezone_minute": {
      if (eastSeconds === undefined) throw unsupportedUnit(unitText, typeName);
      return partOfZone(unit, eastSeconds);
    }
    default:
      throw unknownUnit(unitText, typeName);
  }
}

function partOfZone(unit: string, eastSeconds: number): Numeric {
  if (unit === "timezone") return numericOf(eastSeconds);
  return numericOf(Math.trunc(unit === "timezone_hour" ? eastSeconds / 3_600 : (eastSeconds % 3_600) / 60) + 0);
}

/** The Julian day, including the elapsed fraction of the day. */
const julian = (days: number, micros: number): Numeric =>
  addNumeric(numericOf(days + JULIAN_2000), divideNumeric(numericOf(micros), numericOf(MICROS_PER_DAY)));

/** `eastSeconds`: the zone of a timetz. */
export function partOfTimeOfDay(unitText: string, micros: number, eastSeconds?: number): Numeric {
  const unit = canonical(unitText);
  const part = partOfTime(unit, micros);
  if (part !== undefined) return part;
  if (unit === "epoch") return scaled(micros - (eastSeconds ?? 0) * 1e6, 6);
  if (eastSeconds !== undefined && isKnownUnit(unit) && unit.startsWith("timezone"))
    return partOfZone(unit, eastSeconds);
  const typeName = `time ${eastSeconds === undefined ? "without" : "with"} time zone`;
  throw (isKnownUnit(unit) ? unsupportedUnit : unknownUnit)(unitText, typeName);
}

export function partOfInterval(unitText: string, interval: Interval): Numeric | null {
  const unit = canonical(unitText);
  if (infinityOf(interval) !== 0 && /^(hour|day|year|decade|century|millennium|epoch)$/.test(unit))
    return interval.months > 0 ? Numeric.INFINITY : Numeric.NEGATIVE_INFINITY;
  if (infinityOf(interval) !== 0 && /^(\w*second|minute|month|quarter)$/.test(unit)) return null;
  const { months, days, micros } = interval;
  const years = Math.trunc(months / 12);
  const rest = micros % BigInt(HOUR);
  switch (unit) {
    case "microsecond":
      return numericOf(micros % BigInt(MINUTE));
    case "millisecond":
      return scaled(micros % BigInt(MINUTE), 3);
    case "second":
      return scaled(micros % BigInt(MINUTE), 6);
    case "minute":
      return numericOf(rest / BigInt(MINUTE));
    case "hour":
      return numericOf(micros / BigInt(HOUR));
    case "day":
      return numericOf(days);
    case "month":
      return numericOf((months % 12) + 0);
    case "quarter":
      return numericOf(Math.trunc((months % 12) / 3) + 1);
    case "year":
      return numericOf(years + 0);
    case "decade":
      return numericOf(Math.trunc(years / 10) + 0);
    case "century":
      return numericOf(Math.trunc(years / 100) + 0);
    case "millennium":
      return numericOf(Math.trunc(years / 1_000) + 0);
    case "epoch": {
      // A year counts 365.25 days here, a month 30.
      const seconds =
        (BigInt(years) * 1_461n * 21_600n + BigInt(months % 12) * 2_592_000n + BigInt(days) * 86_400n) * 1_000_000n;
      return scaled(seconds + micros, 6);
    }
    default:
      throw (isKnownUnit(unit) ? unsupportedUnit : unknownUnit)(unitText, "interval");
  }
}

const yearsOf = { year: 1, decade: 10, century: 100, millennium: 1_000 } as const;

/** The units that are shorter than a day. */
const microsOf: ReadonlyMap<string, number> = new Map(
  Object.entries({ microsecond: 1, millisecond: 1_000, second: 1_000_000, minute: MINUTE, hour: HOUR }),
);

/** Whether the unit is a day or longer. A timestamptz then needs the UTC offset in effect at the result. */
export const isLongUnit = (unitText: string): boolean => !microsOf.has(canonical(unitText));

export function truncateTimestamp(unitText: string, at: bigint, typeName: string): bigint {
  const unit = truncationUnit(unitText);
  if (!isFiniteTimestamp(at)) return at;
  const { year, month, day, days, micros } = localTimeOf(at);
  const start = (y: number, m = 1, d = 1): bigint => joinTimestamp(daysOfCivil(y, m, d), 0);
  const size = microsOf.get(unit);
  if (size !== undefined) return joinTimestamp(days, micros - (micros % size));
  switch (unit) {
    case "day":
      return start(year, month, day);
    case "week":
      return joinTimestamp(days - ((weekdayOf(days) + 6) % 7), 0);
    case "month":
      return start(year, month);
    case "quarter":
      return start(year, month - ((month - 1) % 3));
    case "year":
      return start(year);
    case "decade":
      return start(year > 0 ? Math.floor(year / 10) * 10 : -Math.floor((8 - (year - 1)) / 10) * 10);
    case "century":
    case "millennium": {
      // 2000 is the last year of its century.
      const years = yearsOf[unit];
      return start((floorYears(year, years) - (year > 0 ? 1 : 0)) * years + 1);
    }
    default:
      if (unit.startsWith("timezone")) throw unsupportedUnit(unitText, typeName);
      throw unknownUnit(unitText, typeName);
  }
}

export function truncateInterval(unitText: string, interval: Interval): Interval {
  const truncated = truncateFields(unitText, interval); // fails for a wrong unit
  return infinityOf(interval) === 0 ? truncated : interval;
}

function truncateFields(unitText: string, { months, days, micros }: Interval): Interval {
  const unit = truncationUnit(unitText);
  const size = microsOf.get(unit);
  if (size !== undefined) return new Interval(months, days, micros - (micros % BigInt(size)));
  switch (unit) {
    case "day":
      return new Interval(months, days, 0n);
    case "month":
      return new Interval(months, 0, 0n);
    case "quarter":
      return new Interval(months - (months % 3) + 0, 0, 0n);
    case "year":
    case "decade":
    case "century":
    case "millennium":
      return new Interval(months - (months % (12 * yearsOf[unit])) + 0, 0, 0n);
    case "week":
      throw new SqlError("0A000", `unit "week" not supported for type interval`, {
        detail: "Months usually have fractional weeks.",
      });
    default:
      if (unit.startsWith("timezone")) throw unsupportedUnit(unitText, "interval");
      throw unknownUnit(unitText, "interval");
  }
}
