/**
 * The numeric representation of dates and times: limits, infinities and fields.
 *
 * | | unit | −infinity, infinity |
 * |---|---|---|
 * | date | days since 2000-01-01 | −2^31, 2^31 − 1 |
 * | timestamp, timestamptz | µs since 2000-01-01 | −2^63, 2^63 − 1 |
 */
import { type CivilDate, civilOfDays } from "../../base/civil-days.ts";
import { SqlError } from "../sql-error.ts";

export const DATE_INFINITY = 2_147_483_647;
export const DATE_NEGATIVE_INFINITY = -2_147_483_648;
export const TIMESTAMP_INFINITY = 9_223_372_036_854_775_807n;
export const TIMESTAMP_NEGATIVE_INFINITY = -9_223_372_036_854_775_808n;

export const MICROS_PER_SECOND = 1_000_000;
export const SECONDS_PER_DAY = 86_400;
export const MICROS_PER_DAY = 86_400_000_000;
const DAY = 86_400_000_000n;

/** 4714-11-24 BC, the first day of the Julian calendar's count. */
const DATE_MIN = -2_451_545;
/** 5874897-12-31. */
export const DATE_MAX = 2_145_031_948;
const TIMESTAMP_MIN = -211_813_488_000_000_000n;
/** 294277-01-01 00:00, the exclusive upper bound. */
export const TIMESTAMP_END = 9_223_371_331_200_000_000n;
/** Julian day of 2000-01-01. */
export const JULIAN_2000 = 2_451_545;

export const isFiniteDate = (date: number): boolean => date !== DATE_INFINITY && date !== DATE_NEGATIVE_INFINITY;
export const isFiniteTimestamp = (at: bigint): boolean =>
  at !== TIMESTAMP_INFINITY && at !== TIMESTAMP_NEGATIVE_INFINITY;

export const isDateInRange = (days: number): boolean => days >= DATE_MIN && days <= DATE_MAX;
export const isTimestampInRange = (at: bigint): boolean => at >= TIMESTAMP_MIN && at < TIMESTAMP_END;

export function checkedTimestamp(at: bigint): bigint {
  if (!isTimestampInRange(at)) throw new SqlError("22008", "timestamp out of range");
  return at;
}

export function checkedDate(days: number): number {
  if (!isDateInRange(days)) throw new SqlError("22008", "date out of range");
  return days;
}

export interface LocalTime extends CivilDate {
  /** Days since 2000-01-01. */
  readonly days: number;
  /** Microseconds since midnight. */
  readonly micros: number;
}

/** The day and the time of day of a finite timestamp. Both are safe integers, for fast arithmetic. */
export function splitTimestamp(at: bigint): { readonly days: number; readonly micros: number } {
  let days = at / DAY;
  let micros = at - days * DAY;
  if (micros < 0n) {
    days -= 1n;
    micros += DAY;
  }
  return { days: Number(days), micros: Number(micros) };
}

export function localTimeOf(at: bigint): LocalTime {
  const { days, micros } = splitTimestamp(at);
  const { year, month, day } = civilOfDays(days);
  return { year, month, day, days, micros };
}

export function joinTimestamp(days: number, micros: number): bigint {
  return BigInt(days) * DAY + BigInt(micros);
}

export function timestampOfDate(days: number): bigint {
  if (days === DATE_INFINITY) return TIMESTAMP_INFINITY;
  if (days === DATE_NEGATIVE_INFINITY) return TIMESTAMP_NEGATIVE_INFINITY;
  const at = joinTimestamp(days, 0);
  if (!isTimestampInRange(at)) throw new SqlError("22008", "date out of range for timestamp");
  return at;
}

/** 0 for Sunday. */
export const weekdayOf = (days: number): number => (((days + 6) % 7) + 7) % 7;

export const PRECISION_MAX = 6;

/** Rounds microseconds to `precision` fractional digits, with ties away from zero. */
export function roundMicros(micros: bigint, precision: number): bigint {
  if (precision < 0 || precision >= PRECISION_MAX) return micros;
  const unit = 10n ** BigInt(PRECISION_MAX - precision);
  const half = unit / 2n;
  return micros >= 0n ? ((micros + half) / unit) * unit : -((-micros + half) / unit) * unit;
}

/** Whole seconds since 2000-01-01 of a finite timestamp, rounded down. */
export function secondsOfTimestamp(at: bigint): number {
  const { days, micros } = splitTimestamp(at);
  return days * SECONDS_PER_DAY + Math.floor(micros / MICROS_PER_SECOND);
}

/** Like `checkedTimestamp`, but the infinities are valid. */
export const checkedOrInfinite = (at: bigint): bigint => (isFiniteTimestamp(at) ? checkedTimestamp(at) : at);
