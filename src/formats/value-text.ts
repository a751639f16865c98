/** Decimals, dates and times between text (`columns.ts`) and integers. Parsers return undefined for other text. */
import { civilOfDays, daysInMonth, daysOfCivil } from "../base/civil-days.ts";

const DAY_SECONDS = 86_400;
/** From 1970 to the epoch of `civil-days.ts`. */
const DAYS_TO_2000 = 10_957;
/** The infinities, as DuckDB and PostgreSQL store them. */
const DATE_MAX = 2 ** 31 - 1;
export const TIMESTAMP_MAX: bigint = 2n ** 63n - 1n;
/** Beyond every finite timestamp, in nanoseconds. */
export const INFINITE_NANOS: bigint = 10n ** 40n;

const pad = (number: number, width: number): string => String(number).padStart(width, "0");

/** Returns it in lower case. */
export const parseUuid = (text: string): string | undefined =>
  /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i.test(text) ? text.toLowerCase() : undefined;

export function decimalText(unscaled: number | bigint, scale: number): string {
  if (scale === 0) return String(unscaled);
  const digits = String(unscaled < 0 ? -unscaled : unscaled).padStart(scale + 1, "0");
  return `${unscaled < 0 ? "-" : ""}${digits.slice(0, -scale)}.${digits.slice(-scale)}`;
}

/** Undefined also if digits would be lost. */
export function parseDecimal(text: string, scale: number): bigint | undefined {
  const [, sign, whole = "", fraction = "", exponent = "0"] =
    /^([+-]?)(?=\.?\d)(\d{0,1000})(?:\.(\d{0,1000}))?(?:e([+-]?\d{1,3}))?$/i.exec(text) ?? [];
  if (sign === undefined) return undefined;
  const digits = BigInt(sign + whole + fraction);
  const shift = scale - fraction.length + Number(exponent);
  const factor = 10n ** BigInt(Math.abs(shift));
  if (shift >= 0) return digits * factor;
  return digits % factor === 0n ? digits / factor : undefined;
}

export function dateText(days: number): string {
  if (Math.abs(days) === DATE_MAX) return days < 0 ? "-infinity" : "infinity";
  return dayText(days, "");
}

function dayText(days: number, time: string): string {
  const { year, month, day } = civilOfDays(days - DAYS_TO_2000);
  return `${pad(year > 0 ? year : 1 - year, 4)}-${pad(month, 2)}-${pad(day, 2)}${time}${year > 0 ? "" : " BC"}`;
}

/** `ticks` have `digits` decimal places of a second. */
export function timeText(ticks: number, digits: number): string {
  const seconds = Math.floor(ticks / 10 ** digits);
  const fraction = ticks - seconds * 10 ** digits;
  const clock = `${pad(Math.floor(seconds / 3_600), 2)}:${pad(Math.floor(seconds / 60) % 60, 2)}:${pad(seconds % 60, 2)}`;
  return fraction === 0 ? clock : `${clock}.${pad(fraction, digits).replace(/0+$/, "")}`;
}

export function timestampText(ticks: number | bigint, digits: number, isUtc: boolean): string {
  if (ticks === TIMESTAMP_MAX || ticks === -TIMESTAMP_MAX) return ticks < 0 ? "-infinity" : "infinity";
  const perDay = DAY_SECONDS * 10 ** digits;
  const rest = typeof ticks === "number" ? ticks % perDay : Number(ticks % BigInt(perDay));
  const days = typeof ticks === "number" ? (ticks - rest) / perDay : Number(ticks / BigInt(perDay));
  return dayText(
    rest < 0 ? days - 1 : days,
    `T${timeText(rest < 0 ? rest + perDay : rest, digits)}${isUtc ? "Z" : ""}`,
  );
}

/** Days since 1970. */
export function parseDate(text: string): number | undefined {
  if (/^-?infinity$/.test(text)) return text === "infinity" ? DATE_MAX : -DATE_MAX;
  const [, digits, month = "", day = "", era] = /^(\d{4,7})-(\d\d)-(\d\d)( BC)?$/.exec(text) ?? [];
  if (digits === undefined) return undefined;
  const [y, m, d] = [era === undefined ? Number(digits) : 1 - Number(digits), Number(month), Number(day)];
  if (m < 1 || m > 12 || d < 1 || d > daysInMonth(y, m)) return undefined;
  const days = daysOfCivil(y, m, d) + DAYS_TO_2000;
  return Math.abs(days) < DATE_MAX ? days : undefined;
}

/** Nanoseconds since midnight. */
export function parseTime(text: string): number | undefined {
  const [, hours, minutes = "", seconds = "0", fraction = ""] =
    /^(\d\d):([0-5]\d)(?::([0-5]\d)(?:\.(\d{1,9}))?)?$/.exec(text) ?? [];
  if (hours === undefined) return undefined;
  const nanos = ((Number(hours) * 60 + Number(minutes)) * 60 + Number(seconds)) * 1e9 + Number(fraction.padEnd(9, "0"));
  return nanos <= DAY_SECONDS * 1e9 ? nanos : undefined;
}

/** Nanoseconds since 1970. Text without an offset is UTC. */
export function parseTimestamp(text: string): bigint | undefined {
  if (/^-?infinity$/.test(text)) return text === "infinity" ? INFINITE_NANOS : -INFINITE_NANOS;
  const [, date = "", time = "00:00", sign, hours = "0", minutes = "0", seconds = "0", era = ""] =
    /^([\d-]{10,13})(?:[T ]([\d:.]{5,18})(?:Z|([+-])(\d\d)(?::?(\d\d)(?::(\d\d))?)?)?)?( BC)?$/.exec(text) ?? [];
  const [days, nanos] = [parseDate(date + era), parseTime(time)];
  if (days === undefined || nanos === undefined) return undefined;
  const offset = (sign === "-" ? -1 : 1) * ((Number(hours) * 60 + Number(minutes)) * 60 + Number(seconds));
  return BigInt(days * DAY_SECONDS - offset) * 1_000_000_000n + BigInt(nanos);
}
