/** Functions and operators of dates, times and intervals. */
import { daysInMonth, daysOfCivil } from "../../base/civil-days.ts";
import { SqlError } from "../sql-error.ts";
import {
  checkedDate,
  checkedOrInfinite,
  checkedTimestamp,
  isFiniteDate,
  isFiniteTimestamp,
  joinTimestamp,
  MICROS_PER_DAY,
  roundMicros,
  splitTimestamp,
  TIMESTAMP_INFINITY,
  TIMESTAMP_NEGATIVE_INFINITY,
  timestampOfDate,
} from "../values/date-time.ts";
import { TimeFailure, zoneOffsetOf } from "../values/date-time-tokens.ts";
import { instantOf, localOf } from "../values/date-types.ts";
import { floatOfNumeric } from "../values/numeric-arithmetic.ts";
import { roundEven } from "../values/round-even.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { admittedInterval, infinityOf } from "../values/infinite-interval.ts";
import { Interval, type SqlValue, TimeWithZone } from "../values/sql-value.ts";
import { findAbbreviation, fixedZone, type Zone, zoneOf } from "../values/time-zone.ts";
import { type FunctionDefinition, fn, operator, stable } from "./define-function.ts";
import {
  addIntervals,
  addToDate,
  addToInstant,
  addToTimestamp,
  ageBetween,
  binOf,
  checkedInterval,
  divideInterval,
  intervalOutOfRange,
  justify,
  negateInterval,
  negateUnchecked,
  scaleInterval,
  subtractIntervals,
  subtractTimestamps,
} from "./interval-arithmetic.ts";
import {
  isLongUnit,
  partOfDate,
  partOfInterval,
  partOfTimeOfDay,
  partOfTimestamp,
  truncateInterval,
  truncateTimestamp,
} from "./time-parts.ts";

const DAY = BigInt(MICROS_PER_DAY);

/** A time of day wraps around: 23:00 + 2 hours is 01:00. */
function addToTime(time: number, by: Interval): number {
  if (infinityOf(by) !== 0) throw new SqlError("22008", "cannot add infinite interval to time");
  return Number((((BigInt(time) + by.micros) % DAY) + DAY) % DAY);
}

const addDays = (date: number, days: number): number => (isFiniteDate(date) ? checkedDate(date + days) : date);

function daysBetween(a: number, b: number): number {
  if (!isFiniteDate(a) || !isFiniteDate(b)) throw new SqlError("22008", "cannot subtract infinite dates");
  return a - b;
}

/** The UTC offset of the session's zone at an instant. */
const offsetAt = (at: bigint, environment: SqlEnvironment): number =>
  isFiniteTimestamp(at) ? Number((localOf(at, environment) - at) / 1_000_000n) : 0;

const namedZone = ({ timeZones }: SqlEnvironment, text: string): Zone =>
  findAbbreviation(timeZones, text) ?? zoneOf(timeZones, text);

/** For make_timestamptz, where `+02` is an ISO 8601 offset. Everywhere else it is POSIX notation. */
function offsetOrNamedZone(environment: SqlEnvironment, text: string): Zone {
  if (/^\d/.test(text)) throw new SqlError("22023", `invalid input syntax for type numeric time zone: "${text}"`);
  try {
    return fixedZone(zoneOffsetOf(text));
  } catch (error) {
    if (!(error instanceof TimeFailure)) throw error;
    if (error.failure === "syntax") return namedZone(environment, text);
    throw new SqlError("22023", `numeric time zone "${text}" out of range`);
  }
}

const zoneOfInterval = ({ months, days, micros }: Interval): bigint => {
  if (months !== 0 || days !== 0) {
    throw new SqlError("22023", "interval time zone must not include months or days");
  }
  return (micros / 1_000_000n) * 1_000_000n;
};

function makeDate(year: number, month: number, day: number): number {
  const civil = year < 0 ? year + 1 : year;
  const isValid = year !== 0 && month >= 1 && month <= 12 && day >= 1 && day <= daysInMonth(civil, month);
  if (!isValid) {
    throw new SqlError("22008", `date field value out of range: ${year}-${pad2(month)}-${pad2(day)}`);
  }
  return checkedDate(daysOfCivil(civil, month, day));
}

const pad2 = (value: number): string => String(value).padStart(2, "0");

function makeTime(hour: number, minute: number, second: number): number {
  const micros = roundEven(second * 1_000_000);
  const total = hour * 3_600_000_000 + minute * 60_000_000 + micros;
  const isValid = hour >= 0 && minute >= 0 && minute <= 59 && second >= 0 && second <= 60 && total <= MICROS_PER_DAY;
  if (!isValid) throw new SqlError("22008", `time field value out of range: ${hour}:${pad2(minute)}:${pad2(second)}`);
  return total;
}

function instantOfSeconds(seconds: number): bigint {
  if (Number.isNaN(seconds)) throw new SqlError("22008", "timestamp cannot be NaN");
  if (!Number.isFinite(seconds)) return seconds > 0 ? TIMESTAMP_INFINITY : TIMESTAMP_NEGATIVE_INFINITY;
  const micros = roundEven((seconds - 946_684_800) * 1_000_000);
  if (Math.abs(micros) > 9.3e18) throw new SqlError("22008", `timestamp out of range: "${seconds}"`);
  return checkedTimestamp(BigInt(micros));
}

function microsOfSeconds(seconds: number): bigint {
  const micros = roundEven(seconds * 1_000_000);
  if (!Number.isFinite(micros)) throw intervalOutOfRange();
  return BigInt(micros);
}

const int = (value: SqlValue | undefined): number => (value as number | undefined) ?? 0; // declared as a number

type Period = readonly (bigint | null)[];

/** The ends of a period may be in either order. If only one is known, it is the start, and the result may be null. */
function overlap(first: Period, second: Period): boolean | null {
  const sorted = (period: Period): readonly bigint[] =>
    period.filter((at) => at !== null).sort((a, b) => Number(a - b));
  const [[start, end], [otherStart, otherEnd]] = [sorted(first), sorted(second)];
  if (start === undefined || otherStart === undefined) return null;
  if (start > otherStart) return overlap(second, first);
  if (start < otherStart && end !== undefined && otherStart < end) return true;
  return end === undefined || otherEnd === undefined ? null : start === otherStart;
}

type AddTo = (at: bigint, interval: Interval, environment: SqlEnvironment) => bigint;
const overlaps = (type: string, add: AddTo, volatility: "immutable" | "stable"): readonly FunctionDefinition[] =>
  [type, "interval"].flatMap((first) =>
    [type, "interval"].map((second) =>
      fn(
        `overlaps(${type}, ${first}, ${type}, ${second}) bool`,
        (environment, a, b, c, d) => {
          // Times are numbers or bigints
          const at = (value: SqlValue): bigint | null => (value === null ? null : BigInt(value as number));
          const end = (start: bigint | null, other: SqlValue): bigint | null =>
            other instanceof Interval ? (start === null ? null : add(start, other, environment)) : at(other);
          return overlap([at(a), end(at(a), b)], [at(c), end(at(c), d)]);
        },
        { volatility: first === type && second === type ? "immutable" : volatility, isStrict: false },
      ),
    ),
  );

const parts: readonly FunctionDefinition[] = (["extract", "date_part"] as const).flatMap((name) => {
  const result = name === "extract" ? "numeric" : "float8";
  const asResult = (part: ReturnType<typeof partOfTimestamp>): SqlValue =>
    part === null || name === "extract" ? part : floatOfNumeric(part);
  return [
    fn(`${name}(text, date) ${result}`, (_, unit: string, date: number) =>
      name === "extract"
        ? partOfDate(unit, date)
        : asResult(partOfTimestamp(unit, timestampOfDate(date), "timestamp without time zone")),
    ),
    fn(`${name}(text, timestamp) ${result}`, (_, unit: string, at: bigint) =>
      asResult(partOfTimestamp(unit, at, "timestamp without time zone")),
    ),
    fn(
      `${name}(text, timestamptz) ${result}`,
      (env, unit: string, at: bigint) =>
        asResult(
          partOfTimestamp(unit, localOf(at, env), "timestamp with time zone", { eastSeconds: offsetAt(at, env) }),
        ),
      stable,
    ),
    fn(`${name}(text, time) ${result}`, (_, unit: string, time: number) => asResult(partOfTimeOfDay(unit, time))),
    fn(`${name}(text, timetz) ${result}`, (_, unit: string, { micros, zoneWest }: TimeWithZone) =>
      asResult(partOfTimeOfDay(unit, micros, 0 - zoneWest)),
    ),
    fn(`${name}(text, interval) ${result}`, (_, unit: string, interval: Interval) =>
      asResult(partOfInterval(unit, interval)),
    ),
  ];
});

const localNow = (env: SqlEnvironment): bigint => localOf(env.transactionTimestamp, env);

/** Midnight of the current day in the session's zone, the reference point of `age(x)`. */
const today = (env: SqlEnvironment): bigint => joinTimestamp(splitTimestamp(localNow(env)).days, 0);

function truncateInstant(unit: string, at: bigint, environment: SqlEnvironment, zone?: Zone): bigint {
  const local = localOf(at, environment, zone);
  const truncated = truncateTimestamp(unit, local, "timestamp with time zone");
  return checkedOrInfinite(isLongUnit(unit) ? instantOf(truncated, environment, zone) : at - (local - truncated));
}

/** CURRENT_TIMESTAMP and related values, which the grammar treats as keywords instead of functions. */
const currentTimeFunctions: readonly FunctionDefinition[] = [
  ...["now()", "transaction_timestamp()"].map((name) =>
    fn(`${name} timestamptz`, (env) => env.transactionTimestamp, stable),
  ),
  fn("statement_timestamp() timestamptz", (env) => env.statementTimestamp, stable),
  fn("clock_timestamp() timestamptz", (env) => env.clock(), { volatility: "volatile" }),
  fn("current_timestamp(int4=) timestamptz", (env, p = -1) => roundMicros(env.transactionTimestamp, int(p)), stable),
  fn("localtimestamp(int4=) timestamp", (env, p = -1) => roundMicros(localNow(env), int(p)), stable),
  fn("current_date() date", (env) => splitTimestamp(localNow(env)).days, stable),
  fn(
    "localtime(int4=) time",
    (env, p = -1) => Number(roundMicros(BigInt(splitTimestamp(localNow(env)).micros), int(p))),
    stable,
  ),
];

const operators: readonly FunctionDefinition[] = [
  operator("date + int4 date", (_, date: number, days: number) => addDays(date, days)),
  operator("int4 + date date", (_, days: number, date: number) => addDays(date, days)),
  operator("date - int4 date", (_, date: number, days: number) => addDays(date, -days)),
  operator("date - date int4", (_, a: number, b: number) => daysBetween(a, b)),
  operator("date + interval timestamp", (_, date: number, by: Interval) => addToDate(date, by)),
  operator("interval + date timestamp", (_, by: Interval, date: number) => addToDate(date, by)),
  operator("date - interval timestamp", (_, date: number, by: Interval) => addToDate(date, negateUnchecked(by))),
  operator("date + time timestamp", (_, date: number, time: number) => dateAndTime(date, time)),
  fn("timestamp(date, time) timestamp", (_, date: number, time: number) => dateAndTime(date, time)),
  operator("time + date timestamp", (_, time: number, date: number) => dateAndTime(date, time)),
  operator("timestamp + interval timestamp", (_, at: bigint, by: Interval) => addToTimestamp(at, by)),
  operator("interval + timestamp timestamp", (_, by: Interval, at: bigint) => addToTimestamp(at, by)),
  operator("timestamp - interval timestamp", (_, at: bigint, by: Interval) => addToTimestamp(at, negateUnchecked(by))),
  operator("timestamp - timestamp interval", (env, a: bigint, b: bigint) =>
    admittedInterval(env, subtractTimestamps(a, b)),
  ),
  operator("timestamptz + interval timestamptz", (env, at: bigint, by: Interval) => addToInstant(at, by, env), stable),
  operator("interval + timestamptz timestamptz", (env, by: Interval, at: bigint) => addToInstant(at, by, env), stable),
  operator(
    "timestamptz - interval timestamptz",
    (env, at: bigint, by: Interval) => addToInstant(at, negateUnchecked(by), env),
    stable,
  ),
  operator("timestamptz - timestamptz interval", (env, a: bigint, b: bigint) =>
    admittedInterval(env, subtractTimestamps(a, b)),
  ),
  operator("time + interval time", (_, time: number, by: Interval) => addToTime(time, by)),
  operator("interval + time time", (_, by: Interval, time: number) => addToTime(time, by)),
  operator("time - interval time", (_, time: number, by: Interval) => addToTime(time, negateUnchecked(by))),
  operator("time - time interval", (_, a: number, b: number) => new Interval(0, 0, BigInt(a - b))),
  operator("interval + interval interval", (_, a: Interval, b: Interval) => addIntervals(a, b)),
  operator("interval - interval interval", (_, a: Interval, b: Interval) => subtractIntervals(a, b)),
  operator("- interval interval", (_, a: Interval) => negateInterval(a)),
  operator("interval * float8 interval", (env, a: Interval, factor: number) =>
    admittedInterval(env, scaleInterval(a, factor)),
  ),
  operator("float8 * interval interval", (env, factor: number, a: Interval) =>
    admittedInterval(env, scaleInterval(a, factor)),
  ),
  operator("interval / float8 interval", (_, a: Interval, by: number) => divideInterval(a, by)),
];

function dateAndTime(date: number, time: number): bigint {
  const at = timestampOfDate(date);
  return isFiniteTimestamp(at) ? checkedTimestamp(at + BigInt(time)) : at;
}

const zones: readonly FunctionDefinition[] = [
  fn("timezone(text, timestamptz) timestamp", (env, zone: string, at: bigint) =>
    isFiniteTimestamp(at) ? checkedTimestamp(localOf(at, env, namedZone(env, zone))) : at,
  ),
  fn("timezone(text, timestamp) timestamptz", (env, zone: string, at: bigint) =>
    isFiniteTimestamp(at) ? checkedTimestamp(instantOf(at, env, namedZone(env, zone))) : at,
  ),
  fn("timezone(interval, timestamptz) timestamp", (_, zone: Interval, at: bigint) =>
    isFiniteTimestamp(at) ? checkedTimestamp(at + zoneOfInterval(zone)) : at,
  ),
  fn("timezone(interval, timestamp) timestamptz", (_, zone: Interval, at: bigint) =>
    isFiniteTimestamp(at) ? checkedTimestamp(at - zoneOfInterval(zone)) : at,
  ),
];

const addToZoned = ({ micros, zoneWest }: TimeWithZone, by: Interval): TimeWithZone =>
  new TimeWithZone(addToTime(micros, by), zoneWest);

function inZone({ micros, zoneWest }: TimeWithZone, eastMicros: bigint): TimeWithZone {
  const west = Number(-eastMicros / 1_000_000n);
  if (Math.abs(west) >= 2 ** 31) throw new SqlError("22009", "time zone displacement out of range"); // as it is stored
  return addToZoned(new TimeWithZone(micros, west), new Interval(0, 0, BigInt(zoneWest * 1e6) + eastMicros));
}

const dateAndZoned = (date: number, { micros, zoneWest }: TimeWithZone): bigint =>
  dateAndTime(date, micros + zoneWest * 1e6);

const zonedTimes: readonly FunctionDefinition[] = [
  operator("timetz + interval timetz", (_, time: TimeWithZone, by: Interval) => addToZoned(time, by)),
  operator("interval + timetz timetz", (_, by: Interval, time: TimeWithZone) => addToZoned(time, by)),
  operator("timetz - interval timetz", (_, time: TimeWithZone, by: Interval) => addToZoned(time, negateUnchecked(by))),
  operator("date + timetz timestamptz", (_, date: number, time: TimeWithZone) => dateAndZoned(date, time)),
  fn(
    "timestamptz(date, time) timestamptz",
    (env, date: number, time: number) => {
      const local = dateAndTime(date, time);
      return isFiniteTimestamp(local) ? checkedTimestamp(instantOf(local, env)) : local;
    },
    stable,
  ),
  fn("timestamptz(date, timetz) timestamptz", (_, date: number, time: TimeWithZone) => dateAndZoned(date, time)),
  operator("timetz + date timestamptz", (_, time: TimeWithZone, date: number) => dateAndZoned(date, time)),
  fn("timezone(interval, timetz) timetz", (_, zone: Interval, time: TimeWithZone) =>
    inZone(time, zoneOfInterval(zone)),
  ),
  fn(
    "timezone(text, timetz) timetz",
    (env, zone: string, time: TimeWithZone) =>
      inZone(time, localOf(env.transactionTimestamp, env, namedZone(env, zone)) - env.transactionTimestamp),
    stable,
  ),
];

export const dateFunctions: readonly FunctionDefinition[] = [
  ...currentTimeFunctions,
  ...operators,
  ...zones,
  ...zonedTimes,
  ...parts,
  fn("date_trunc(text, timestamp) timestamp", (_, unit: string, at: bigint) =>
    checkedOrInfinite(truncateTimestamp(unit, at, "timestamp without time zone")),
  ),
  fn(
    "date_trunc(text, timestamptz) timestamptz",
    (env, unit: string, at: bigint) => truncateInstant(unit, at, env),
    stable,
  ),
  fn(
    "date_trunc(text, timestamptz, text) timestamptz",
    (env, unit: string, at: bigint, zone: string) =>
      isFiniteTimestamp(at) ? truncateInstant(unit, at, env, namedZone(env, zone)) : at,
    stable,
  ),
  fn("date_trunc(text, interval) interval", (_, unit: string, interval: Interval) => truncateInterval(unit, interval)),
  fn("date_bin(interval, timestamp, timestamp) timestamp", (_, stride: Interval, at: bigint, origin: bigint) =>
    binOf(stride, at, origin),
  ),
  fn("date_bin(interval, timestamptz, timestamptz) timestamptz", (_, stride: Interval, at: bigint, origin: bigint) =>
    binOf(stride, at, origin),
  ),
  fn("age(timestamp, timestamp) interval", (env, a: bigint, b: bigint) => admittedInterval(env, ageBetween(a, b))),
  fn(
    "age(timestamptz, timestamptz) interval",
    (env, a: bigint, b: bigint) => admittedInterval(env, ageBetween(localOf(a, env), localOf(b, env))),
    { readsSettings: true },
  ),
  fn("age(timestamp) interval", (env, at: bigint) => admittedInterval(env, ageBetween(today(env), at)), stable),
  fn(
    "age(timestamptz) interval",
    (env, at: bigint) => admittedInterval(env, ageBetween(today(env), localOf(at, env))),
    stable,
  ),
  fn("isfinite(date) bool", (_, date: number) => isFiniteDate(date)),
  ...["timestamp", "timestamptz"].map((type) => fn(`isfinite(${type}) bool`, (_, at: bigint) => isFiniteTimestamp(at))),
  fn("isfinite(interval) bool", (_, interval: Interval) => infinityOf(interval) === 0),
  fn("justify_days(interval) interval", (_, interval: Interval) => justify(interval, false, true)),
  fn("justify_hours(interval) interval", (_, interval: Interval) => justify(interval, true, false)),
  fn("justify_interval(interval) interval", (_, interval: Interval) => justify(interval, true, true)),
  fn("make_date(year int4, month int4, day int4) date", (_, year: number, month: number, day: number) =>
    makeDate(year, month, day),
  ),
  fn("make_time(hour int4, min int4, sec float8) time", (_, hour: number, minute: number, second: number) =>
    makeTime(hour, minute, second),
  ),
  fn(
    "make_timestamp(year int4, month int4, mday int4, hour int4, min int4, sec float8) timestamp",
    (_, year: number, month: number, day: number, hour: number, minute: number, second: number) =>
      checkedTimestamp(joinTimestamp(makeDate(year, month, day), makeTime(hour, minute, second))),
  ),
  fn(
    "make_timestamptz(year int4, month int4, mday int4, hour int4, min int4, sec float8, timezone text=) timestamptz",
    (env, year: number, month: number, day: number, hour: number, minute: number, second: number, zone) =>
      checkedTimestamp(
        instantOf(
          checkedTimestamp(joinTimestamp(makeDate(year, month, day), makeTime(hour, minute, second))),
          env,
          typeof zone === "string" ? offsetOrNamedZone(env, zone) : undefined,
        ),
      ),
    stable,
  ),
  fn(
    "make_interval(years int4=, months int4=, weeks int4=, days int4=, hours int4=, mins int4=, secs float8=) interval",
    (_, years, months, weeks, days, hours, minutes, seconds) =>
      checkedInterval(
        int(years) * 12 + int(months),
        int(weeks) * 7 + int(days),
        BigInt(int(hours)) * 3_600_000_000n + BigInt(int(minutes)) * 60_000_000n + microsOfSeconds(int(seconds)),
      ),
  ),
  fn("to_timestamp(float8) timestamptz", (_, seconds: number) => instantOfSeconds(seconds)),
  ...overlaps("timestamp", (at, by) => addToTimestamp(at, by), "immutable"),
  ...overlaps("timestamptz", addToInstant, "stable"),
  ...overlaps("time", (at, by) => BigInt(addToTime(Number(at), by)), "immutable"),
];

/** `AT LOCAL` */
export const localTimeFunctions = (): readonly FunctionDefinition[] => [
  fn("timezone(timestamptz) timestamp", (env, at: bigint) => checkedOrInfinite(localOf(at, env)), stable),
  fn("timezone(timestamp) timestamptz", (env, at: bigint) => checkedOrInfinite(instantOf(at, env)), stable),
  fn(
    "timezone(timetz) timetz",
    (env, time: TimeWithZone) => inZone(time, localOf(env.transactionTimestamp, env) - env.transactionTimestamp),
    stable,
  ),
];
