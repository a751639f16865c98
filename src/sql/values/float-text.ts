/**
 * Parses and formats float8 and float4, using the fewest digits that round-trip.
 * Source  PostgreSQL 15, src/backend/utils/adt/float.c and src/common/d2s.c, for the format.
 */
import { SqlError } from "../sql-error.ts";
import { trimSpaces } from "./ascii.ts";
import { Numeric } from "./numeric.ts";
import { parseNumeric } from "./numeric-text.ts";
import { pow10 } from "./powers-of-ten.ts";

const special = (value: number): string => (Number.isNaN(value) ? "NaN" : value > 0 ? "Infinity" : "-Infinity");

export function float8Text(value: number, extraDigits = 1): string {
  if (!Number.isFinite(value)) return special(value);
  if (value === 0) return Object.is(value, -0) ? "-0" : "0";
  if (extraDigits > 0) return formatDecimal(shortest8(value), 15);
  return withDigits(value, Math.max(1, 15 + extraDigits));
}

export function float4Text(value: number, extraDigits = 1): string {
  if (!Number.isFinite(value)) return special(value);
  if (value === 0) return Object.is(value, -0) ? "-0" : "0";
  if (extraDigits <= 0) return withDigits(value, Math.max(1, 6 + extraDigits));
  // The gap above a power of two is twice that below it, so the nearest decimal may miss where the next one fits.
  const middle = Number.isInteger(Math.log2(Math.abs(value))) ? value * (1 + 2 ** -26) : undefined;
  for (let digits = 1; digits < 9; digits++) {
    const nearest = roundedToEven(value, digits);
    if (identifies4(nearest, value)) return formatDecimal(nearest, 6);
    const other = middle?.toExponential(digits - 1);
    if (other !== undefined && identifies4(other, value)) return formatDecimal(other, 6);
  }
  return formatDecimal(value.toExponential(8), 6);
}

/** Whether the decimal is strictly closer to `value` than to any other float4. */
function identifies4(text: string, value: number): boolean {
  const decimal = Number(text);
  const mirrored = 2 * decimal - value;
  if (decimal === value || Math.fround(mirrored) !== mirrored) return Math.fround(decimal) === value;
  const isHalfway = Math.fround(decimal) === value || Math.fround(decimal) === mirrored;
  // 7.038531e-26 is halfway only after it has been rounded to float8.
  const exact = isHalfway ? parseNumeric(text) : undefined;
  return exact !== undefined && sideOf(exact, decimal) === Math.sign(value - decimal);
}

/** Like toExponential, but rounds ties to even instead of up. */
export function roundedToEven(value: number, digits: number): string {
  const text = value.toExponential(digits - 1);
  const [mantissa = "", exponent = "0"] = text.split("e");
  const last = Number(mantissa.at(-1));
  if (last % 2 === 0 || !value.toExponential(digits).includes("5e")) return text;
  const exact = value.toExponential(EXACT_DIGITS).split("e")[0]?.replace(/\D/g, "") ?? "";
  const isTie = /^50*$/.test(exact.slice(digits)) && exact.charAt(digits - 1) !== "9";
  return isTie ? `${mantissa.slice(0, -1)}${last - 1}e${exponent}` : text;
}
/** A float that lies halfway between two decimals of up to 17 digits has fewer digits than this. */
const EXACT_DIGITS = 40;

function shortest8(value: number): string {
  const text = value.toExponential();
  if (!isHalfway8(value, text)) return text;
  for (let digits = text.split("e")[0]?.replace(/\D/g, "").length ?? 16; digits < 16; digits++) {
    const longer = value.toExponential(digits);
    if (Number(longer) === value && !isHalfway8(value, longer)) return longer;
  }
  return value.toExponential(16);
}

/**
 * Whether V8's shortest decimal lies exactly between two floats. It round-trips because ties go to even, but PostgreSQL
 * does not rely on that. This only happens for integers above 2^53.
 */
function isHalfway8(value: number, text: string): boolean {
  if (Math.abs(value) <= Number.MAX_SAFE_INTEGER || Math.abs(value) > 1e30) return false;
  const [mantissa = "", exponent = "0"] = text.split("e");
  const digits = mantissa.replace(".", "");
  const decimal = BigInt(digits) * 10n ** BigInt(Number(exponent) + 1 - digits.replace("-", "").length);
  const exact = BigInt(value);
  const mirrored = 2n * decimal - exact;
  return decimal !== exact && BigInt(Number(mirrored)) === mirrored;
}

/** As C's %.*g. */
function withDigits(value: number, digits: number): string {
  const [mantissa = "", exponent = "0"] = roundedToEven(value, digits).split("e");
  const short = mantissa.includes(".") ? mantissa.replace(/\.?0+$/, "") : mantissa;
  return formatDecimal(`${short}e${exponent}`, digits);
}

/** Converts 1.5e-7 to PostgreSQL's form: an exponent of two or more digits, only below 10^−4 and from 10^limit. */
function formatDecimal(text: string, limit: number): string {
  const [mantissa = "0", exponentText = "0"] = text.split("e");
  const exponent = Number(exponentText);
  const isNegative = mantissa.startsWith("-");
  const sign = isNegative ? "-" : "";
  const digits = mantissa.replace(/[-.]/g, "");
  if (exponent < -4 || exponent >= limit) {
    const size = String(Math.abs(exponent)).padStart(2, "0");
    const fraction = digits.length > 1 ? `.${digits.slice(1)}` : "";
    return `${sign}${digits.charAt(0)}${fraction}e${exponent < 0 ? "-" : "+"}${size}`;
  }
  if (exponent < 0) return `${sign}0.${"0".repeat(-exponent - 1)}${digits}`;
  if (digits.length <= exponent + 1) return sign + digits.padEnd(exponent + 1, "0");
  return `${sign}${digits.slice(0, exponent + 1)}.${digits.slice(exponent + 1)}`;
}

const finite = /^[ \t\n\r\v\f]*[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?[ \t\n\r\v\f]*$/;
const infinite = /^([+-]?)inf(?:inity)?$/i;

export function parseFloatText(text: string, typeName: "double precision" | "real"): number {
  if (finite.test(text)) {
    const exact = Number(text);
    const value = typeName === "real" ? nearestFloat4(exact, () => parseNumeric(text)) : exact;
    const isOutOfRange = !Number.isFinite(value) || (value === 0 && /[1-9]/.test(text.split(/e/i)[0] ?? ""));
    if (isOutOfRange) throw new SqlError("22003", `"${trimSpaces(text)}" is out of range for type ${typeName}`);
    return value;
  }
  const trimmed = trimSpaces(text);
  const infinity = infinite.exec(trimmed);
  if (infinity !== null) return infinity[1] === "-" ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
  if (/^[+-]?nan$/i.test(trimmed)) return Number.NaN;
  throw new SqlError("22P02", `invalid input syntax for type ${typeName}: "${text}"`);
}

/** The exact value of a finite float. */
export function exactNumeric(value: number): Numeric {
  let scale = 0;
  for (; !Number.isInteger(value); scale++) value *= 2;
  return new Numeric(BigInt(value) * 5n ** BigInt(scale), scale);
}

/**
 * Rounds a float8 to float4 without double rounding: if it lies exactly between two float4 values, the number that it
 * was rounded from decides. `original` returns undefined if there is none.
 */
export function nearestFloat4(double: number, original: () => Numeric | undefined): number {
  const near = Math.fround(double);
  const other = 2 * double - near;
  const exact = near !== double && Number.isFinite(other) && Math.fround(other) === other ? original() : undefined;
  if (exact === undefined) return near;
  const side = sideOf(exact, double);
  return side === 0 ? near : side > 0 ? Math.max(near, other) : Math.min(near, other);
}

/** The sign of `exact - double`. */
function sideOf(exact: Numeric, double: number): number {
  const middle = exactNumeric(double);
  const difference = exact.coefficient * pow10(middle.scale) - middle.coefficient * pow10(exact.scale);
  return difference === 0n ? 0 : difference > 0n ? 1 : -1;
}
