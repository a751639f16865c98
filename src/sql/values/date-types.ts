/** date, time, timestamp, timestamptz and interval. */
import { SqlError } from "../sql-error.ts";
import {
  checkedTimestamp,
  DATE_INFINITY,
  DATE_NEGATIVE_INFINITY,
  isDateInRange,
  isFiniteDate,
  isFiniteTimestamp,
  isTimestampInRange,
  joinTimestamp,
  MICROS_PER_DAY,
  roundMicros,
  splitTimestamp,
  TIMESTAMP_INFINITY,
  TIMESTAMP_NEGATIVE_INFINITY,
} from "./date-time.ts";
import { type ParsedTime, type ParsedZone, parseTime, timeError } from "./date-time-parser.ts";
import { clockText, dateText, timestampText, timestamptzText } from "./date-time-text.ts";
import { binaryView, defineType, fixedBytes } from "./define-type.ts";
import { intervalBytes, intervalModifier, intervalTypmod, fitInterval, parseIntervalAs } from "./interval-typmod.ts";
import { intervalText } from "./interval-text.ts";
import { roundEven } from "./round-even.ts";
import type { SqlType } from "./sql-type.ts";
import { Interval, TimeWithZone } from "./sql-value.ts";
import { offsetOfLocal, offsetText, zoneOf } from "./time-zone.ts";
import type { ValueEnvironment } from "./value-environment.ts";

const PRECISION_MAX = 6;

const precisionTypmod =
  (typeName: string) =>
  (modifiers: readonly string[]): number => {
    const precision = Number(modifiers[0]);
    if (modifiers.length !== 1) throw new SqlError("22023", "invalid type modifier");
    if (precision < 0) throw new SqlError("22023", `${typeName} precision must not be negative`);
    return Math.min(precision, PRECISION_MAX);
  };
const precisionText = (typmod: number): string => `(${typmod})`;

/** Seconds since 2000 that the session's clocks show now. */
function localNow(environment: ValueEnvironment, zone?: ParsedZone): bigint {
  const at = environment.transactionTimestamp;
  const { days, micros } = splitTimestamp(at);
  const seconds = days * 86_400 + Math.floor(micros / 1_000_000);
  const offset =
    zone !== undefined && "eastSeconds" in zone
      ? zone.eastSeconds
      : (zone?.zone ?? zoneOf(environment.timeZones, environment.settings.timeZone)).at(seconds).eastSeconds;
  return at + BigInt(offset) * 1_000_000n;
}

const EPOCH = -946_684_800_000_000n;

/** The wall clock's time that a text means: for timestamp, which ignores zones. */
function localTimestamp(parsed: ParsedTime, environment: ValueEnvironment, fail: () => never): bigint {
  switch (parsed.type) {
    case "infinity":
      return TIMESTAMP_INFINITY;
    case "-infinity":
      return TIMESTAMP_NEGATIVE_INFINITY;
    case "epoch":
      return EPOCH;
    case "current": {
      const now = localNow(environment);
      if (parsed.days === undefined) return now;
      return joinTimestamp(splitTimestamp(now).days + parsed.days, parsed.micros);
    }
    case "fields":
      if (parsed.days === undefined) return fail();
      return joinTimestamp(parsed.days, parsed.micros ?? 0);
  }
}

/** The instant at which clocks in the session's zone, or in the one that the text names, show a time. */
export function instantOf(local: bigint, environment: ValueEnvironment, zone?: ParsedZone): bigint {
  if (!isFiniteTimestamp(local)) return local;
  if (zone !== undefined && "eastSeconds" in zone) return local - BigInt(zone.eastSeconds) * 1_000_000n;
  const named = zone?.zone ?? zoneOf(environment.timeZones, environment.settings.timeZone);
  const { days, micros } = splitTimestamp(local);
  const offset = offsetOfLocal(named, days * 86_400 + Math.floor(micros / 1_000_000));
  return local - BigInt(offset) * 1_000_000n;
}

/** What clocks in the session's zone show at an instant. */
export function localOf(at: bigint, environment: ValueEnvironment): bigint {
  if (!isFiniteTimestamp(at)) return at;
  const { days, micros } = splitTimestamp(at);
  const zone = zoneOf(environment.timeZones, environment.settings.timeZone);
  return at + BigInt(zone.at(days * 86_400 + Math.floor(micros / 1_000_000)).eastSeconds) * 1_000_000n;
}

const readTime = (text: string, typeName: string, { settings, timeZones }: ValueEnvironment): ParsedTime =>
  parseTime(text, typeName, settings, timeZones);

export const dateType: SqlType = defineType({
  oid: 1082,
  name: "date",
  representation: "integer",
  category: "D",
  length: 4,
  arrayOid: 1182,
  textOf: (value: number, { settings }) => dateText(value, settings),
  parse(text, _typmod, environment) {
    const parsed = readTime(text, "date", environment);
    if (parsed.type === "infinity") return DATE_INFINITY;
    if (parsed.type === "-infinity") return DATE_NEGATIVE_INFINITY;
    const local = (): never => {
      throw timeError("syntax", text, "date");
    };
    const days =
      parsed.type === "fields"
        ? (parsed.days ?? local())
        : splitTimestamp(localTimestamp(parsed, environment, local)).days;
    if (!isDateInRange(days)) throw new SqlError("22008", `date out of range: "${text}"`);
    return days;
  },
  binaryOf: (value: number) => fixedBytes(4, (view) => view.setInt32(0, value)),
  readBinary(bytes) {
    const days = binaryView(bytes, 4).getInt32(0);
    if (isFiniteDate(days) && !isDateInRange(days)) throw new SqlError("22008", "date out of range");
    return days;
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
  textOf: (value: number) => clockText(value),
  parse(text, typmod, environment) {
    const parsed = readTime(text, "time", environment);
    if (parsed.type === "current") {
      const micros = parsed.days === undefined ? splitTimestamp(localNow(environment)).micros : parsed.micros;
      return Number(roundMicros(BigInt(micros), typmod));
    }
    if (parsed.type !== "fields" || parsed.micros === undefined) throw timeError("syntax", text, "time");
    return Number(roundMicros(BigInt(parsed.micros), typmod));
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
  textOf: (value: TimeWithZone) => clockText(value.micros) + offsetText(-value.zoneWest),
  parse(text, typmod, environment) {
    const parsed = readTime(text, "time with time zone", environment);
    const now = localNow(environment);
    const east = Number((now - environment.transactionTimestamp) / 1_000_000n);
    if (parsed.type === "current" && parsed.days === undefined) {
      return new TimeWithZone(Number(roundMicros(BigInt(splitTimestamp(now).micros), typmod)), 0 - east);
    }
    if (parsed.type !== "fields" || parsed.micros === undefined) throw timeError("syntax", text, "time with time zone");
    const { zone } = parsed;
    const local = joinTimestamp(parsed.days ?? splitTimestamp(now).days, parsed.micros);
    const offset = Number((local - instantOf(local, environment, zone)) / 1_000_000n);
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
    const value = binaryView(bytes, 8).getBigInt64(0);
    return fitTimestamp(isFiniteTimestamp(value) ? checkedTimestamp(value) : value, typmod);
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
  parse(text, typmod, environment) {
    const value = localTimestamp(readTime(text, "timestamp", environment), environment, () => {
      throw timeError("syntax", text, "timestamp");
    });
    if (isFiniteTimestamp(value) && !isTimestampInRange(value)) {
      throw new SqlError("22008", `timestamp out of range: "${text}"`);
    }
    return fitTimestamp(value, typmod);
  },
});

export const timestamptzType: SqlType = defineType({
  ...timestampBinary,
  oid: 1184,
  name: "timestamptz",
  sqlName: "timestamp with time zone",
  isPreferred: true,
  arrayOid: 1185,
  textOf: (value: bigint, environment) => timestamptzText(value, environment),
  parse(text, typmod, environment) {
    const parsed = readTime(text, "timestamp with time zone", environment);
    if (parsed.type === "current" && parsed.days === undefined)
      return fitTimestamp(environment.transactionTimestamp, typmod);
    if (parsed.type === "epoch") return EPOCH;
    const zone = "zone" in parsed ? parsed.zone : undefined;
    const local = localTimestamp(parsed, environment, () => {
      throw timeError("syntax", text, "timestamp with time zone");
    });
    const value = instantOf(local, environment, zone);
    if (isFiniteTimestamp(value) && !isTimestampInRange(value)) {
      throw new SqlError("22008", `timestamp out of range: "${text}"`);
    }
    return fitTimestamp(value, typmod);
  },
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
  parse: (text, typmod, { settings }) => parseIntervalAs(text, typmod, settings),
  binaryOf: (value: Interval) => intervalBytes(value),
  readBinary(bytes, typmod) {
    const view = binaryView(bytes, 16);
    return fitInterval(new Interval(view.getInt32(12), view.getInt32(8), view.getBigInt64(0)), typmod);
  },
  coerce: (value: Interval, typmod) => fitInterval(value, typmod),
  typmodOf: intervalTypmod,
  modifierText: intervalModifier,
});

/** Seconds as a float to microseconds, as C's rint() does it. */
export const microsOfSeconds = (seconds: number): number => roundEven(seconds * 1_000_000);
