/**
 * Arithmetic on timestamps and intervals. The months of an interval are applied first, then its days, then its time: 31
 * January + 1 month is the last day of February.
 * Source  PostgreSQL 17, src/backend/utils/adt/timestamp.c.
 */
import { daysInMonth, daysOfCivil } from "../../base/civil-days.ts";
import { SqlError } from "../sql-error.ts";
import {
  checkedTimestamp,
  isFiniteTimestamp,
  joinTimestamp,
  localTimeOf,
  MICROS_PER_DAY,
  TIMESTAMP_INFINITY,
  TIMESTAMP_NEGATIVE_INFINITY,
  timestampOfDate,
} from "../values/date-time.ts";
import { instantOf, localOf } from "../values/date-types.ts";
import { infiniteInterval, infinityOf } from "../values/infinite-interval.ts";
import { intervalMicros } from "../values/comparison.ts";
import { divisionByZero } from "../values/numeric-arithmetic.ts";
import { roundEven } from "../values/round-even.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { Interval } from "../values/sql-value.ts";

const DAY = 86_400_000_000n;

export function intervalOutOfRange(): SqlError {
  return new SqlError("22008", "interval out of range");
}

export function checkedInterval(months: number, days: number, micros: bigint): Interval {
  const fits = months === (months | 0) && days === (days | 0) && BigInt.asIntN(64, micros) === micros;
  const interval = new Interval(months + 0, days + 0, micros);
  if (!fits || infinityOf(interval) !== 0) throw intervalOutOfRange();
  return interval;
}

/** As `infinityOf`. */
const infinityOfTimestamp = (at: bigint): number => (isFiniteTimestamp(at) ? 0 : at > 0n ? 1 : -1);

/** The sum of two terms of which at least one is infinite, given as by `infinityOf`. */
function infiniteSum(a: number, b: number): Interval {
  if (a + b === 0) throw intervalOutOfRange();
  return infiniteInterval(a + b);
}

function addInfinity(at: bigint, sign: number): bigint {
  if (infinityOfTimestamp(at) === -sign) throw new SqlError("22008", "timestamp out of range");
  return sign > 0 ? TIMESTAMP_INFINITY : TIMESTAMP_NEGATIVE_INFINITY;
}

/** Adds months and days to a local time. */
function addDate(local: bigint, months: number, days: number): bigint {
  if (months === 0 && days === 0) return local;
  const { year, month, day, micros } = localTimeOf(local);
  const count = year * 12 + month - 1 + months;
  const [newYear, newMonth] = [Math.floor(count / 12), (((count % 12) + 12) % 12) + 1];
  const newDay = months === 0 ? day : Math.min(day, daysInMonth(newYear, newMonth));
  return checkedTimestamp(joinTimestamp(daysOfCivil(newYear, newMonth, newDay) + days, micros));
}

export function addToTimestamp(at: bigint, interval: Interval): bigint {
  if (infinityOf(interval) !== 0) return addInfinity(at, infinityOf(interval));
  if (!isFiniteTimestamp(at)) return at;
  const { months, days, micros } = interval;
  return checkedTimestamp(addDate(at, months, days) + micros);
}

/** Adds months and days in the session's local time, so the time of day stays the same across a DST change. */
export function addToInstant(at: bigint, interval: Interval, environment: SqlEnvironment): bigint {
  if (infinityOf(interval) !== 0) return addInfinity(at, infinityOf(interval));
  if (!isFiniteTimestamp(at)) return at;
  const { months, days, micros } = interval;
  // Two steps: if the months lead into a gap of daylight saving time, the days count from the shifted time.
  if (months !== 0) at = instantOf(addDate(localOf(at, environment), months, 0), environment);
  if (days !== 0) at = instantOf(addDate(localOf(at, environment), 0, days), environment);
  return checkedTimestamp(at + micros);
}

export const addToDate = (date: number, interval: Interval): bigint => addToTimestamp(timestampOfDate(date), interval);

export function negateInterval(a: Interval): Interval {
  return infinityOf(a) === 0 ? checkedInterval(-a.months, -a.days, -a.micros) : infiniteInterval(-a.months);
}

/** Negates an interval without a range check, for subtraction from a timestamp. */
export const negateUnchecked = (a: Interval): Interval =>
  infinityOf(a) === 0 ? new Interval(0 - a.months, 0 - a.days, -a.micros) : infiniteInterval(-a.months);

export function addIntervals(a: Interval, b: Interval): Interval {
  if (infinityOf(a) !== 0 || infinityOf(b) !== 0) return infiniteSum(infinityOf(a), infinityOf(b));
  return checkedInterval(a.months + b.months, a.days + b.days, a.micros + b.micros);
}

export function subtractIntervals(a: Interval, b: Interval): Interval {
  if (infinityOf(a) !== 0 || infinityOf(b) !== 0) return infiniteSum(infinityOf(a), -infinityOf(b));
  return checkedInterval(a.months - b.months, a.days - b.days, a.micros - b.micros);
}

/** The difference between two timestamps, in days of 24 hours. */
export function subtractTimestamps(a: bigint, b: bigint): Interval {
  if (!isFiniteTimestamp(a) || !isFiniteTimestamp(b))
    return infiniteSum(infinityOfTimestamp(a), -infinityOfTimestamp(b));
  const micros = a - b;
  return checkedInterval(0, Number(micros / DAY), micros % DAY);
}

const micro = (seconds: number): number => roundEven(seconds * 1_000_000) / 1_000_000;

export function scaleInterval(interval: Interval, factor: number): Interval {
  if (Number.isNaN(factor)) throw intervalOutOfRange();
  if (infinityOf(interval) !== 0 || !Number.isFinite(factor))
    return infiniteSum(Math.sign(Number(intervalMicros(interval))) * Math.sign(factor), 0);
  return withCarries(interval.months * factor, interval.days * factor, Number(interval.micros) * factor);
}

export function divideInterval(interval: Interval, by: number): Interval {
  if (by === 0) throw divisionByZero();
  if (Number.isNaN(by)) throw intervalOutOfRange();
  if (infinityOf(interval) !== 0) return infiniteSum(Number.isFinite(by) ? infinityOf(interval) * Math.sign(by) : 0, 0);
  return withCarries(interval.months / by, interval.days / by, Number(interval.micros) / by);
}

/** Fractions carry into smaller units: half a month is 15 days, half a day 12 hours. */
function withCarries(months: number, days: number, micros: number): Interval {
  const wholeMonths = Math.trunc(months);
  const wholeDays = Math.trunc(days);
  const moreDays = micro((months - wholeMonths) * 30);
  let seconds = micro((days - wholeDays + moreDays - Math.trunc(moreDays)) * 86_400);
  let total = wholeDays;
  if (Math.abs(seconds) >= 86_400) {
    total += Math.trunc(seconds / 86_400);
    seconds -= Math.trunc(seconds / 86_400) * 86_400;
  }
  const time = roundEven(micros + seconds * 1_000_000);
  if (!Number.isFinite(time)) throw intervalOutOfRange();
  return checkedInterval(wholeMonths, total + Math.trunc(moreDays), BigInt(time));
}

/** The difference in calendar years, months and days: from 31 January to 1 March is a month and a day. */
export function ageBetween(a: bigint, b: bigint): Interval {
  if (!isFiniteTimestamp(a) || !isFiniteTimestamp(b)) return subtractTimestamps(a, b);
  const isNegative = a < b;
  const [later, earlier] = isNegative ? [localTimeOf(b), localTimeOf(a)] : [localTimeOf(a), localTimeOf(b)];
  let micros = later.micros - earlier.micros;
  let days = later.day - earlier.day;
  let months = (later.year - earlier.year) * 12 + later.month - earlier.month;
  if (micros < 0) {
    micros += MICROS_PER_DAY;
    days--;
  }
  while (days < 0) {
    days += daysInMonth(earlier.year, earlier.month);
    months--;
  }
  const sign = isNegative ? -1 : 1;
  return new Interval(sign * months + 0, sign * days + 0, BigInt(sign * micros));
}

/** 30 days become a month, 24 hours a day, and all fields get the same sign. */
export function justify(interval: Interval, areHours: boolean, areDays: boolean): Interval {
  if (infinityOf(interval) !== 0) return interval;
  let { months, days, micros } = interval;
  if (areHours) {
    days += Number(micros / DAY);
    micros %= DAY;
  }
  if (areDays) {
    months += Math.trunc(days / 30);
    days %= 30;
  }
  if (areDays && months > 0 && (days < 0 || (areHours && days === 0 && micros < 0n))) {
    days += 30;
    months--;
  } else if (areDays && months < 0 && (days > 0 || (areHours && days === 0 && micros > 0n))) {
    days -= 30;
    months++;
  }
  if (areHours && days > 0 && micros < 0n) {
    micros += DAY;
    days--;
  } else if (areHours && days < 0 && micros > 0n) {
    micros -= DAY;
    days++;
  }
  return checkedInterval(months, days, micros);
}

/** The start of the bin that contains the timestamp. */
export function binOf(stride: Interval, at: bigint, origin: bigint): bigint {
  if (!isFiniteTimestamp(at)) return at;
  if (!isFiniteTimestamp(origin)) throw new SqlError("22008", "origin out of range");
  if (infinityOf(stride) !== 0) throw new SqlError("22008", "timestamps cannot be binned into infinite intervals");
  if (stride.months !== 0) {
    throw new SqlError("0A000", "timestamps cannot be binned into intervals containing months or years");
  }
  const size = BigInt(stride.days) * DAY + stride.micros;
  if (size <= 0n) throw new SqlError("22008", "stride must be greater than zero");
  const offset = at - origin;
  if (BigInt.asIntN(64, size) !== size || BigInt.asIntN(64, offset) !== offset) throw intervalOutOfRange();
  const rest = ((offset % size) + size) % size;
  return checkedTimestamp(at - rest);
}
