/**
 * The typmod of interval: its fields, and the precision of its seconds.
 * Source  PostgreSQL 15, src/backend/utils/adt/timestamp.c, intervaltypmodin() and AdjustIntervalForTypmod().
 *
 * The upper half is a bit mask of fields (year is 4, month is 2), or 0x7fff for all. The lower half is the precision,
 * or 0xffff for all six digits.
 */
import { SqlError } from "../sql-error.ts";
import { PRECISION_MAX, roundMicros } from "./date-time.ts";
import { infiniteInterval, infinityOf } from "./infinite-interval.ts";
import { parseInterval, type Unit } from "./interval-parser.ts";
import { Interval } from "./sql-value.ts";
import type { ValueSettings } from "./value-environment.ts";

const MONTH = 1 << 1;
const YEAR = 1 << 2;
const DAY = 1 << 3;
const HOUR = 1 << 10;
const MINUTE = 1 << 11;
const SECOND = 1 << 12;
const ALL_FIELDS = 0x7fff;
const FULL_PRECISION = 0xffff;

const ranges: ReadonlyMap<number, string> = new Map([
  [YEAR, "year"],
  [MONTH, "month"],
  [DAY, "day"],
  [HOUR, "hour"],
  [MINUTE, "minute"],
  [SECOND, "second"],
  [YEAR | MONTH, "year to month"],
  [DAY | HOUR, "day to hour"],
  [DAY | HOUR | MINUTE, "day to minute"],
  [DAY | HOUR | MINUTE | SECOND, "day to second"],
  [HOUR | MINUTE, "hour to minute"],
  [HOUR | MINUTE | SECOND, "hour to second"],
  [MINUTE | SECOND, "minute to second"],
]);

const rangeOf = (typmod: number): number => (typmod < 0 ? ALL_FIELDS : (typmod >> 16) & ALL_FIELDS);
const precisionOf = (typmod: number): number => (typmod < 0 ? FULL_PRECISION : typmod & 0xffff);

/** The parser passes the field mask, followed by the precision. */
export function intervalTypmod(modifiers: readonly string[]): number {
  const [range = ALL_FIELDS, precision = FULL_PRECISION] = modifiers.map(Number);
  if (modifiers.length > 2 || (range !== ALL_FIELDS && !ranges.has(range))) {
    throw new SqlError("22023", "invalid INTERVAL type modifier");
  }
  if (precision < 0) throw new SqlError("22023", `INTERVAL(${precision}) precision must not be negative`);
  const clamped = precision === FULL_PRECISION ? precision : Math.min(precision, PRECISION_MAX);
  return (range << 16) | clamped;
}

export function intervalModifier(typmod: number): string {
  const fields = ranges.get(rangeOf(typmod));
  const precision = precisionOf(typmod);
  return `${fields === undefined ? "" : ` ${fields}`}${precision === FULL_PRECISION ? "" : `(${precision})`}`;
}

/** A number without a unit is in the smallest field of the range: interval '90' minute is an hour and a half. */
export function parseIntervalAs(text: string, typmod: number, settings: ValueSettings): Interval {
  if (/^\s*(?:[+-]\s*)?infinity\s*$/i.test(text)) return infiniteInterval(text.includes("-") ? -1 : 1);
  const range = rangeOf(typmod);
  const smallest = [SECOND, MINUTE, HOUR, DAY, MONTH].find((field) => (range & field) !== 0) ?? YEAR;
  const unit = ranges.get(smallest) as Unit; // the range of one field is named after its unit
  const isMinuteToSecond = range === (MINUTE | SECOND);
  const isSqlStandard = settings.intervalStyle === "sql_standard";
  return fitInterval(parseInterval(text, { defaultUnit: unit, isMinuteToSecond, isSqlStandard }), typmod);
}

/** Truncates the fields below the range, and rounds the seconds. Fields above the range are unchanged. */
export function fitInterval(value: Interval, typmod: number): Interval {
  if (infinityOf(value) !== 0) return value;
  const range = rangeOf(typmod);
  const precision = precisionOf(typmod);
  let { months, days, micros } = value;
  if (range !== ALL_FIELDS) {
    if (range === YEAR) months -= months % 12;
    if ((range & ~(YEAR | MONTH)) === 0) {
      days = 0;
      micros = 0n;
    } else if (range === DAY) micros = 0n;
    else if ((range & (MINUTE | SECOND)) === 0) micros -= micros % 3_600_000_000n;
    else if ((range & SECOND) === 0) micros -= micros % 60_000_000n;
  }
  if (precision !== FULL_PRECISION) micros = roundMicros(micros, precision);
  if (BigInt.asIntN(64, micros) !== micros) throw new SqlError("22008", "interval out of range");
  return months === value.months && days === value.days && micros === value.micros
    ? value
    : new Interval(months + 0, days, micros);
}

export function intervalBytes({ months, days, micros }: Interval): Uint8Array {
  const bytes = new Uint8Array(16);
  const view = new DataView(bytes.buffer);
  view.setBigInt64(0, micros);
  view.setInt32(8, days);
  view.setInt32(12, months);
  return bytes;
}
