/** Parsers of flags and arguments. Each fails with commander's error type, because commander adds the flag's name. */
import { InvalidArgumentError } from "commander";
import { showTime } from "./show.ts";

/** Returns a parser of integers in [min, max]. */
export function integerIn(min: number, max: number = Number.MAX_SAFE_INTEGER): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!/^-?\d+$/.test(text) || !Number.isSafeInteger(value) || value < min || value > max) {
      const range = max === Number.MAX_SAFE_INTEGER ? `from ${min}` : `from ${min} to ${max}`;
      throw new InvalidArgumentError(`It must be an integer ${range}.`);
    }
    return value;
  };
}

/** The parser of a flag that may be repeated. */
export const collect = (value: string, before: readonly string[] = []): readonly string[] => [...before, value];

export function positiveNumber(text: string): number {
  const value = Number(text);
  if (!/^\d+(\.\d+)?$/.test(text) || value <= 0) throw new InvalidArgumentError("It must be a number above 0.");
  return value;
}

const unitMs: Readonly<Record<string, number>> = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** The milliseconds of `500ms`, `5s`, `2m`, `1h` or `7d`; a number without a unit means seconds. */
export function duration(text: string): number {
  const match = /^(\d+(?:\.\d+)?)(ms|s|m|h|d)?$/.exec(text);
  const ms = match === null ? Number.NaN : Number(match[1]) * (unitMs[match[2] ?? "s"] ?? Number.NaN);
  if (!Number.isFinite(ms) || ms < 1) throw new InvalidArgumentError("It must be a duration like 500ms, 5s or 2m.");
  return Math.round(ms);
}

/** As `duration`, in whole seconds, for a lease. */
export const seconds = (text: string): number => Math.ceil(duration(text) / 1_000);

/** As `duration`, for a retention or a lifetime. It needs a unit, because `7` could mean days as well as seconds. */
export function period(text: string): number {
  if (!/[a-z]$/.test(text)) throw new InvalidArgumentError("It must have a unit, like 30m, 12h or 7d.");
  return duration(text);
}

const unitBytes: Readonly<Record<string, number>> = { "": 1, K: 2 ** 10, M: 2 ** 20, G: 2 ** 30, T: 2 ** 40 };

/** The bytes of `500`, `64K`, `10GiB`; or `none`. Not null, which commander replaces with "" in an option. */
export function byteLimit(text: string): number | "none" {
  if (text === "none") return text;
  const match = /^(\d+(?:\.\d+)?)([KMGT]?)(?:i?B)?$/i.exec(text);
  const bytes =
    match === null ? Number.NaN : Number(match[1]) * (unitBytes[(match[2] ?? "").toUpperCase()] ?? Number.NaN);
  if (!Number.isFinite(bytes)) throw new InvalidArgumentError("It must be a size like 500MB or 10GB, or none.");
  return Math.floor(bytes);
}

/** Parses a hexadecimal id as etcd's tools print it, with or without `0x`. */
export function hexId(text: string): bigint {
  const match = /^(?:0x)?([0-9a-f]{1,16})$/i.exec(text);
  if (match === null) throw new InvalidArgumentError("It must be a hexadecimal id, as the list command prints it.");
  return BigInt(`0x${match[1]}`);
}

/** Parses what `formatMemberId` prints. */
export function memberId(text: string): bigint {
  if (/^\d{1,9}$/.test(text)) return BigInt(text);
  if (/^(0x[0-9a-f]{1,16}|[0-9a-f]{8,16})$/i.test(text)) return hexId(text);
  throw new InvalidArgumentError("It must be a member's id, as `althing member list` prints it.");
}

/** A flag that may be repeated, or have several values separated by commas. */
export function commaList(text: string, previous: readonly string[] = []): readonly string[] {
  return [...previous, ...text.split(",").map((one) => one.trim())];
}

/** Returns milliseconds since 1970. A time without an offset is in UTC, as `showTime` prints it. */
export function pointInTime(text: string): number {
  const [, day, time, hours, minutes = "00"] =
    /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(?:Z|UTC|([+-]\d\d)(?::?(\d\d))?)?$/.exec(text) ?? [];
  const ms = Date.parse(`${day ?? ""}T${time ?? ""}${hours === undefined ? "Z" : `${hours}:${minutes}`}`);
  // February 30 would be a day in March.
  if (ms >= 0 && ms < 2 ** 43 && showTime(Date.parse(day ?? "")).startsWith(day ?? "")) return ms;
  throw new InvalidArgumentError('Expected a time such as "2026-03-01 09:30:00" (UTC) or 2026-03-01T10:30:00+01:00.');
}
