/**
 * Formats intervals in the four styles of IntervalStyle.
 * Source  PostgreSQL 15, src/backend/utils/adt/datetime.c, EncodeInterval().
 */
import { fractionText } from "./date-time-text.ts";
import { infinityOf } from "./infinite-interval.ts";
import type { Interval } from "./sql-value.ts";
import type { ValueSettings } from "./value-environment.ts";

const SECOND = 1_000_000;

interface Fields {
  readonly years: number;
  readonly months: number;
  readonly days: number;
  readonly isNegativeTime: boolean;
  readonly hours: bigint;
  readonly minutes: number;
  readonly seconds: number;
  readonly fraction: number;
}

function fieldsOf({ months, days, micros }: Interval): Fields {
  const size = micros < 0n ? -micros : micros;
  const rest = Number(size % 3_600_000_000n);
  return {
    years: Math.trunc(months / 12),
    months: months % 12,
    days,
    isNegativeTime: micros < 0n,
    hours: size / 3_600_000_000n,
    minutes: Math.floor(rest / 60_000_000),
    seconds: Math.floor(rest / SECOND) % 60,
    fraction: rest % SECOND,
  };
}

const pad2 = (value: number | bigint): string => String(value).padStart(2, "0");
const secondsText = ({ seconds, fraction }: Fields): string =>
  fraction === 0 ? String(seconds) : `${seconds}.${fractionText(fraction)}`;
const timeText = (fields: Fields): string => {
  const fraction = fields.fraction === 0 ? "" : `.${fractionText(fields.fraction)}`;
  return `${pad2(fields.hours)}:${pad2(fields.minutes)}:${pad2(fields.seconds)}${fraction}`;
};

export function intervalText(value: Interval, style: ValueSettings["intervalStyle"] = "postgres"): string {
  if (infinityOf(value) !== 0) return value.months > 0 ? "infinity" : "-infinity";
  const fields = fieldsOf(value);
  switch (style) {
    case "postgres":
      return postgresText(value, fields);
    case "postgres_verbose":
      return verboseText(fields);
    case "iso_8601":
      return isoText(value, fields);
    case "sql_standard":
      return standardText(value, fields);
  }
}

function postgresText(value: Interval, fields: Fields): string {
  const parts: string[] = [];
  let isAfterNegative = false;
  for (const [count, unit] of [
    [fields.years, "year"],
    [fields.months, "mon"],
    [fields.days, "day"],
  ] as const) {
    if (count === 0) continue;
    parts.push(`${isAfterNegative && count > 0 ? "+" : ""}${count} ${unit}${count === 1 ? "" : "s"}`);
    isAfterNegative = count < 0;
  }
  if (parts.length === 0 || value.micros !== 0n) {
    parts.push(`${fields.isNegativeTime ? "-" : isAfterNegative ? "+" : ""}${timeText(fields)}`);
  }
  return parts.join(" ");
}

function verboseText(fields: Fields): string {
  let text = "@";
  let isAgo: boolean | undefined;
  const add = (count: number | bigint, unit: string): void => {
    if (count === 0 || count === 0n) return;
    isAgo ??= count < 0;
    const amount = isAgo ? -count : count;
    text += ` ${amount} ${unit}${amount === 1 || amount === 1n ? "" : "s"}`;
  };
  const sign = fields.isNegativeTime ? -1 : 1;
  add(fields.years, "year");
  add(fields.months, "mon");
  add(fields.days, "day");
  add(fields.isNegativeTime ? -fields.hours : fields.hours, "hour");
  add(sign * fields.minutes, "min");
  if (fields.seconds !== 0 || fields.fraction !== 0) {
    isAgo ??= fields.isNegativeTime;
    const isOne = fields.seconds === 1 && fields.fraction === 0;
    text += ` ${isAgo === fields.isNegativeTime ? "" : "-"}${secondsText(fields)} sec${isOne ? "" : "s"}`;
  }
  if (isAgo === undefined) return "@ 0";
  return isAgo ? `${text} ago` : text;
}

function isoText(value: Interval, fields: Fields): string {
  if (value.months === 0 && value.days === 0 && value.micros === 0n) return "PT0S";
  const part = (count: number | bigint, letter: string): string =>
    count === 0 || count === 0n ? "" : `${count}${letter}`;
  let text = `P${part(fields.years, "Y")}${part(fields.months, "M")}${part(fields.days, "D")}`;
  if (value.micros === 0n) return text;
  const sign = fields.isNegativeTime ? "-" : "";
  text += "T";
  if (fields.hours !== 0n) text += `${sign}${fields.hours}H`;
  if (fields.minutes !== 0) text += `${sign}${fields.minutes}M`;
  if (fields.seconds !== 0 || fields.fraction !== 0) text += `${sign}${secondsText(fields)}S`;
  return text;
}

function standardText({ months, days, micros }: Interval, fields: Fields): string {
  const isNegative = months < 0 || days < 0 || micros < 0n;
  const isPositive = months > 0 || days > 0 || micros > 0n;
  if (!isNegative && !isPositive) return "0";
  const time = `${fields.hours}${timeText(fields).replace(/^\d+/, "")}`;
  const absoluteYears = `${Math.abs(fields.years)}-${Math.abs(fields.months)}`;
  const hasDayTime = days !== 0 || micros !== 0n;
  if ((isNegative && isPositive) || (months !== 0 && hasDayTime)) {
    const sign = (negative: boolean): string => (negative ? "-" : "+");
    return `${sign(months < 0)}${absoluteYears} ${sign(days < 0)}${Math.abs(days)} ${sign(micros < 0n)}${time}`;
  }
  const sign = isNegative ? "-" : "";
  if (months !== 0) return `${sign}${absoluteYears}`;
  return days !== 0 ? `${sign}${Math.abs(days)} ${time}` : `${sign}${time}`;
}
