/** The items that the jsonpath method `.datetime()` and its typed variants produce. */
import { isInputError, SqlError } from "../sql-error.ts";
import { orders } from "../values/comparison.ts";
import {
  checkedDate,
  checkedTimestamp,
  isFiniteDate,
  isFiniteTimestamp,
  joinTimestamp,
  roundMicros,
  splitTimestamp,
} from "../values/date-time.ts";
import { dateText, timestampText, timestamptzText, timeText } from "../values/date-time-text.ts";
import { instantOf, localOf } from "../values/date-types.ts";
import type { TimeMethod } from "../values/jsonpath-tree.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { builtinNameOf, type SqlType } from "../values/sql-type.ts";
import { type SqlValue, TimeWithZone } from "../values/sql-value.ts";
import { defaultValueSettings } from "../values/value-environment.ts";
import { formatTokens } from "./format-tokens.ts";
import { parseFormattedTime } from "./time-format-parser.ts";

const typeNames = {
  date: "date",
  time: "time without time zone",
  timetz: "time with time zone",
  timestamp: "timestamp without time zone",
  timestamptz: "timestamp with time zone",
} as const;

export class PathTime {
  readonly type: keyof typeof typeNames;
  /** The local time, in microseconds since 2000-01-01 or since midnight. */
  readonly local: bigint;
  readonly eastSeconds: number;

  constructor(type: PathTime["type"], local: bigint, eastSeconds: number) {
    this.type = type;
    this.local = local;
    this.eastSeconds = eastSeconds;
  }

  get typeName(): string {
    return typeNames[this.type];
  }

  /** ISO 8601, with the offset of the input. */
  get text(): string {
    const { type, local, eastSeconds } = this;
    if (type === "date") return dateText(Number(local / joinTimestamp(1, 0)), defaultValueSettings);
    const offset = type.endsWith("tz")
      ? (eastSeconds < 0 ? "-" : "+") + timeText(Math.abs(eastSeconds) * 1_000_000).slice(0, 5)
      : "";
    if (type === "time" || type === "timetz") return timeText(Number(local)) + offset;
    const [date, time = "", era] = timestampText(local, defaultValueSettings).split(" ");
    return `${date}T${time}${offset}${era === undefined ? "" : " BC"}`;
  }
}

/** An error here is not suppressed, unlike one in the input. */
export function checkTemplate(template: string): void {
  for (const token of formatTokens(template.replace(/"(?:[^"\\]|\\[^])*"?/g, " "))) {
    if (token.type !== "field" && !"-./,':; ".includes(token.text))
      throw new SqlError("22007", `invalid datetime format separator: "${token.text}"`);
  }
}

/** The ISO format that the text appears to have. */
export function templateOf(text: string): string {
  const clock = text.indexOf(":");
  if (clock < 0) return "yyyy-mm-dd";
  const [before, rest] = [text.slice(0, clock), text.slice(clock).trimEnd()];
  const date = /\d-/.test(before) ? `yyyy-mm-dd${before.includes("T") ? '"T"' : " "}` : "";
  const offset = rest.search(/[-+ ]/);
  const zone = offset < 0 ? "" : rest.includes(":", offset) ? "TZH:TZM" : "TZH";
  return `${date}HH24:MI:SS${rest.includes(".") ? ".US" : ""}${zone}`;
}

export function parsePathTime(text: string, template: string): PathTime {
  const { days, micros, eastSeconds, precision } = parseFormattedTime(text, template, "standard");
  const fields = formatTokens(template).flatMap((token) => (token.type === "field" ? token.field : []));
  const isZone = (field: string): boolean => /^(TZ|OF)/.test(field);
  const isClock = (field: string): boolean => /^(HH|MI|SS|MS|US|FF|[AP]\.?M)/.test(field);
  const [hasZone, hasTime] = [fields.some(isZone), fields.some(isClock)];
  const hasDate = fields.some((field) => !isZone(field) && !isClock(field) && field !== "FX");
  if (!hasTime && !hasDate) throw new SqlError("22007", "datetime format is not dated and not timed");
  if (!hasTime && hasZone) throw new SqlError("22007", "datetime format is zoned but not timed");
  if (!hasTime) return new PathTime("date", joinTimestamp(checkedDate(days), 0), 0);
  const exact = hasDate ? checkedTimestamp(joinTimestamp(days, micros)) : BigInt(micros);
  const type = `${hasDate ? "timestamp" : "time"}${hasZone ? "tz" : ""}` as const;
  return new PathTime(type, precision < 0 ? exact : roundMicros(exact, precision), eastSeconds ?? 0);
}

/** Undefined if only one of them has a date. `environment`: undefined if the session's zone must not be used. */
export function comparePathTimes(
  a: PathTime,
  b: PathTime,
  environment: SqlEnvironment | undefined,
): number | undefined {
  const [isClock, isOtherClock] = [a, b].map(({ type }) => type === "time" || type === "timetz");
  if (isClock !== isOtherClock) return undefined;
  const zoned = [a, b].find(({ type }) => type.endsWith("tz"));
  if (zoned === undefined) return orders.bigint.compare(a.local, b.local);
  const eastOf = ({ type, local, eastSeconds }: PathTime): bigint => {
    if (type === zoned.type) return BigInt(eastSeconds) * 1_000_000n;
    if (environment === undefined) throw needsTimeZone(type, zoned.type);
    const now = environment.transactionTimestamp;
    if (type === "time") return localOf(now, environment) - now;
    // The offset of a date beyond all timestamps does not change its order.
    return BigInt.asIntN(63, local) === local ? local - instantOf(local, environment) : 0n;
  };
  if (isClock !== true) return orders.bigint.compare(a.local - eastOf(a), b.local - eastOf(b));
  const withZone = (time: PathTime): TimeWithZone =>
    new TimeWithZone(Number(time.local), -Number(eastOf(time) / 1_000_000n));
  return orders["time-with-zone"].compare(withZone(a), withZone(b));
}

const needsTimeZone = (from: string, to: string): SqlError =>
  new SqlError("0A000", `cannot convert value from ${from} to ${to} without time zone usage`, {
    hint: "Use *_tz() function for time zone support.",
  });

const inSessionZone = (at: bigint, environment: SqlEnvironment): PathTime => {
  const local = localOf(at, environment);
  return new PathTime("timestamptz", local, Number((local - at) / 1_000_000n));
};

const instantOfItem = ({ local, eastSeconds }: PathTime): bigint => local - BigInt(eastSeconds) * 1_000_000n;

/** `.date()`, `.time_tz(3)` and so on. */
export function convertTime(
  method: TimeMethod,
  precision: number | undefined,
  text: string,
  usesTimeZone: boolean,
  environment: SqlEnvironment,
): PathTime {
  const unrecognized = (): SqlError => new SqlError("22031", `${method} format is not recognized: "${text}"`);
  let given: PathTime;
  try {
    given = parsePathTime(text, templateOf(text));
  } catch (error) {
    throw isInputError(error) ? unrecognized() : error;
  }
  const [from, to] = [given.type, method.replace("_", "") as PathTime["type"]]; // the names differ only by that
  const [isClock, wantsClock] = [from, to].map((type) => type === "time" || type === "timetz");
  if (isClock ? !wantsClock : (wantsClock && from === "date") || (from === "timestamp" && to === "timetz"))
    throw unrecognized();
  if (from.endsWith("tz") !== to.endsWith("tz") && !usesTimeZone) throw needsTimeZone(from, to);
  if (from === "timestamptz" && to !== from) given = inSessionZone(instantOfItem(given), environment);
  let { local, eastSeconds } = given;
  if (!from.endsWith("tz") && to.endsWith("tz")) {
    const at = isClock ? environment.transactionTimestamp : instantOf(local, environment);
    const zoned = inSessionZone(at, environment);
    [local, eastSeconds] = [isClock ? local : zoned.local, zoned.eastSeconds];
  }
  const { days, micros } = splitTimestamp(local);
  if (to === "date") return new PathTime(to, joinTimestamp(days, 0), 0);
  if (wantsClock && !isClock) local = BigInt(micros);
  return new PathTime(to, roundMicros(local, Math.min(precision ?? 6, 6)), to.endsWith("tz") ? eastSeconds : 0);
}

/** Undefined unless it is a finite date or time. */
export function pathTimeOf(value: SqlValue, type: SqlType): PathTime | undefined {
  const name = builtinNameOf(type.base ?? type);
  if (value instanceof TimeWithZone) return new PathTime("timetz", BigInt(value.micros), -value.zoneWest);
  if (typeof value === "number" && name === "time") return new PathTime(name, BigInt(value), 0);
  if (typeof value === "number" && name === "date" && isFiniteDate(value))
    return new PathTime(name, joinTimestamp(value, 0), 0);
  if (typeof value !== "bigint" || !isFiniteTimestamp(value)) return undefined;
  return name === "timestamp" || name === "timestamptz" ? new PathTime(name, value, 0) : undefined;
}

/** The text of the item as a value of its SQL type. */
export function sqlTextOf(item: PathTime, environment: SqlEnvironment): string {
  const { type, local } = item;
  if (type === "timestamptz") return timestamptzText(instantOfItem(item), environment);
  if (type === "timestamp") return timestampText(local, environment.settings);
  if (type === "date") return dateText(splitTimestamp(local).days, environment.settings);
  return type === "time" ? item.text : item.text.replace(/:00$/, "");
}
