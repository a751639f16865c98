/** date, time, timestamp, timestamptz and interval. */
import { SqlError } from "../sql-error.ts";
import {
  checkedDate,
  checkedOrInfinite,
  checkedTimestamp,
  DATE_INFINITY,
  DATE_NEGATIVE_INFINITY,
  isDateInRange,
  isFiniteDate,
  isFiniteTimestamp,
  isTimestampInRange,
  joinTimestamp,
  MICROS_PER_DAY,
  PRECISION_MAX,
  roundMicros,
  secondsOfTimestamp,
  splitTimestamp,
  TIMESTAMP_INFINITY,
  TIMESTAMP_NEGATIVE_INFINITY,
} from "./date-time.ts";
import { parseTimeOfDay, parseTimestamp } from "./date-time-parser.ts";
import { dateText, timestampText, timestamptzText, timeText } from "./date-time-text.ts";
import { binaryView, defineType, fixedBytes } from "./define-type.ts";
import { admittedInterval } from "./infinite-interval.ts";
import { intervalText } from "./interval-text.ts";
import { fitInterval, intervalBytes, intervalModifier, intervalTypmod, parseIntervalAs } from "./interval-typmod.ts";
import type { SqlType } from "./sql-type.ts";
import { Interval, TimeWithZone } from "./sql-value.ts";
import { offsetOfLocal, offsetText, type Zone, zoneOf } from "./time-zone.ts";
import type { ValueEnvironment } from "./value-environment.ts";

const precisionTypmod =
  (typeName: string) =>
  (modifiers: readonly string[]): number => {
    const precision = Number(modifiers[0]);
    if (modifiers.length !== 1) throw new SqlError("22023", "invalid type modifier");
    if (precision < 0) throw new SqlError("22023", `${typeName} precision must not be negative`);
    return Math.min(precision, PRECISION_MAX);
  };
const precisionText = (typmod: number): string => `(${typmod})`;

const EPOCH = -946_684_800_000_000n;
const specials = { infinity: TIMESTAMP_INFINITY, "-infinity": TIMESTAMP_NEGATIVE_INFINITY, epoch: EPOCH } as const;

export const sessionZone = ({ timeZones, settings }: ValueEnvironment): Zone => zoneOf(timeZones, settings.timeZone);

const toInstant = (local: bigint, zone: Zone): bigint =>
  local - BigInt(offsetOfLocal(zone, secondsOfTimestamp(local))) * 1_000_000n;

/** The instant of a local time in `zone`, by default the session's. The caller checks the range. */
export function instantOf(local: bigint, environment: ValueEnvironment, zone?: Zone): bigint {
  return isFiniteTimestamp(local) ? toInstant(local, zone ?? sessionZone(environment)) : local;
}

/** The local time of an instant in `zone`, by default the session's. The caller checks the range. */
export function localOf(at: bigint, environment: ValueEnvironment, zone?: Zone): bigint {
  if (!isFiniteTimestamp(at)) return at;
  return at + BigInt((zone ?? sessionZone(environment)).at(secondsOfTimestamp(at)).eastSeconds) * 1_000_000n;
}

function readTimestamp(text: string, typmod: number, environment: ValueEnvironment, hasZone: boolean): bigint {
  const parsed = parseTimestamp(text, hasZone ? "timestamp with time zone" : "timestamp", environment);
  if (parsed.type !== "fields") return specials[parsed.type];
  const local = joinTimestamp(parsed.days, parsed.micros);
  const value = hasZone ? toInstant(local, parsed.zone ?? sessionZone(environment)) : local;
  if (!isTimestampInRange(value)) throw new SqlError("22008", `timestamp out of range: "${text}"`);
  return fitTimestamp(value, typmod);
}

export const dateType: SqlType = defineType({
  oid: 1082,
  name: "date",
  representation: "integer",
  category: "D",
  length: 4,
  arrayOid: 1182,
  textOf: (value: number, { settings }) => dateText(value, settings),
  parse(text, _typmod, environment) {
    const parsed = parseTimestamp(text, "date", environment);
    if (parsed.type === "infinity") return DATE_INFINITY;
    if (parsed.type === "-infinity") return DATE_NEGATIVE_INFINITY;
    const { days } = parsed.type === "fields" ? parsed : splitTimestamp(EPOCH);
    if (!isDateInRange(days)) throw new SqlError("22008", `date out of range: "${text}"`);
    return days;
  },
  binaryOf: (value: number) => fixedBytes(4, (view) => view.setInt32(0, value)),
  readBinary(bytes) {
    const days = binaryView(bytes, 4).getInt32(0);
    return isFiniteDate(days) ? checkedDate(days) : days;
  },
});

export const timeType: SqlType = defineType({
  oid: 1083,
  name: "time",
  sqlName: "time without time zone",
  representation: "integer",
  category: "D",
  length: 8,
  arrayOid: 1183,
  textOf: (value: number) => timeText(value),
  parse(text, typmod, environment) {
    return Number(roundMicros(BigInt(parseTimeOfDay(text, "time", environment).micros), typmod));
  },
  binaryOf: (value: number) => fixedBytes(8, (view) => view.setBigInt64(0, BigInt(value))),
  readBinary(bytes, typmod) {
    const micros = binaryView(bytes, 8).getBigInt64(0);
    if (micros < 0n || micros > BigInt(MICROS_PER_DAY)) throw new SqlError("22008", "time out of range");
    return Number(roundMicros(micros, typmod));
  },
  coerce: (value: number, typmod) => Number(roundMicros(BigInt(value), typmod)),
  typmodOf: precisionTypmod("TIME"),
  modifierText: precisionText,
});

export const timetzType: SqlType = defineType({
  oid: 1266,
  name: "timetz",
  sqlName: "time with time zone",
  representation: "time-with-zone",
  category: "D",
  length: 12,
  arrayOid: 1270,
  textOf: (value: TimeWithZone) => timeText(value.micros) + offsetText(-value.zoneWest),
  parse(text, typmod, environment) {
    const parsed = parseTimeOfDay(text, "time with time zone", environment);
    const local = secondsOfTimestamp(joinTimestamp(parsed.days, parsed.micros));
    const offset = offsetOfLocal(parsed.zone ?? sessionZone(environment), local);
    return new TimeWithZone(Number(roundMicros(BigInt(parsed.micros), typmod)), 0 - offset); // never -0
  },
  binaryOf: (value: TimeWithZone) =>
    fixedBytes(12, (view) => {
      view.setBigInt64(0, BigInt(value.micros));
      view.setInt32(8, value.zoneWest);
    }),
  readBinary(bytes, typmod) {
    const view = binaryView(bytes, 12);
    const micros = view.getBigInt64(0);
    const zoneWest = view.getInt32(8);
    if (micros < 0n || micros > BigInt(MICROS_PER_DAY)) throw new SqlError("22008", "time out of range");
    if (Math.abs(zoneWest) >= 57_600) throw new SqlError("22009", "time zone displacement out of range");
    return new TimeWithZone(Number(roundMicros(micros, typmod)), zoneWest);
  },
  coerce: (value: TimeWithZone, typmod) =>
    new TimeWithZone(Number(roundMicros(BigInt(value.micros), typmod)), value.zoneWest),
  typmodOf: precisionTypmod("TIME"),
  modifierText: precisionText,
});

function fitTimestamp(value: bigint, typmod: number): bigint {
  if (typmod < 0 || !isFiniteTimestamp(value)) return value;
  return checkedTimestamp(roundMicros(value, typmod));
}

const timestampBinary = {
  representation: "bigint",
  category: "D",
  length: 8,
  binaryOf: (value: bigint) => fixedBytes(8, (view) => view.setBigInt64(0, value)),
  readBinary(bytes: Uint8Array, typmod: number) {
    return fitTimestamp(checkedOrInfinite(binaryView(bytes, 8).getBigInt64(0)), typmod);
  },
  coerce: (value: bigint, typmod: number) => fitTimestamp(value, typmod),
  typmodOf: precisionTypmod("TIMESTAMP"),
  modifierText: precisionText,
} as const;

export const timestampType: SqlType = defineType({
  ...timestampBinary,
  oid: 1114,
  name: "timestamp",
  sqlName: "timestamp without time zone",
  arrayOid: 1115,
  textOf: (value: bigint, { settings }) => timestampText(value, settings),
  parse: (text, typmod, environment) => readTimestamp(text, typmod, environment, false),
});

export const timestamptzType: SqlType = defineType({
  ...timestampBinary,
  oid: 1184,
  name: "timestamptz",
  sqlName: "timestamp with time zone",
  isPreferred: true,
  arrayOid: 1185,
  textOf: (value: bigint, environment) => timestamptzText(value, environment),
  parse: (text, typmod, environment) => readTimestamp(text, typmod, environment, true),
});

export const intervalType: SqlType = defineType({
  oid: 1186,
  name: "interval",
  representation: "interval",
  category: "T",
  isPreferred: true,
  length: 16,
  arrayOid: 1187,
  textOf: (value: Interval, { settings }) => intervalText(value, settings.intervalStyle),
  parse: (text, typmod, environment) =>
    admittedInterval(environment, parseIntervalAs(text, typmod, environment.settings)),
  binaryOf: (value: Interval) => intervalBytes(value),
  readBinary(bytes, typmod, environment) {
    const view = binaryView(bytes, 16);
    const interval = new Interval(view.getInt32(12), view.getInt32(8), view.getBigInt64(0));
    return fitInterval(admittedInterval(environment, interval), typmod);
  },
  coerce: (value: Interval, typmod) => fitInterval(value, typmod),
  typmodOf: intervalTypmod,
  modifierText: intervalModifier,
});
