/**
 * Roots, powers, exponentials and logarithms of numeric values, in fixed-point arithmetic with more digits than the
 * result shows.
 * Source  PostgreSQL 15, src/backend/utils/adt/numeric.c, for the scales of results and the special cases.
 */
import { SqlError } from "../sql-error.ts";
import { Numeric } from "./numeric.ts";
import {
  absNumeric,
  boundedScale,
  checkDigits,
  compareNumeric,
  DISPLAY_SCALE_MAX,
  divisionByZero,
  floatOfNumeric,
  GROUP,
  SIGNIFICANT_DIGITS_MIN,
  signOf,
} from "./numeric-arithmetic.ts";
import { checkedNumeric, numericOverflow, rescale } from "./numeric-text.ts";
import { digitCount, divideRounded, pow10 } from "./powers-of-ten.ts";

/** Guard digits, so that accumulated rounding errors do not reach the result. */
const GUARD = 12;
const LOG10_E = 0.434294481903252;
/** Above this, e^x always has more digits than can be shown, and PostgreSQL reports overflow or returns zero. */
const EXPONENT_MAX = 6_000;

/** The power of 10000 of the first group of digits. */
function weightOf(value: Numeric): number {
  return Math.floor((digitCount(value.coefficient) - value.scale - 1) / GROUP);
}

export function sqrtNumeric(value: Numeric): Numeric {
  if (value.kind === "nan" || value.kind === "infinity") return value;
  if (signOf(value) < 0) throw new SqlError("2201F", "cannot take square root of a negative number");
  const weight = value.coefficient === 0n ? 0 : weightOf(value);
  const digits = weight >= 0 ? Math.trunc((weight * GROUP) / 2) + 1 : 1 - Math.trunc((1 - weight * GROUP) / 2);
  const scale = boundedScale(SIGNIFICANT_DIGITS_MIN - digits, value.scale);
  return rootToScale(value, scale);
}

/** One digit more than shown, then rounded: the root of a decimal never lies exactly between two of them. */
export function rootToScale(value: Numeric, scale: number): Numeric {
  const shift = 2 * (scale + 1) - value.scale;
  const shifted = shift >= 0 ? value.coefficient * pow10(shift) : value.coefficient / pow10(-shift);
  return new Numeric(divideRounded(integerRoot(shifted), 10n), scale);
}

/** The greatest integer whose square is not greater. Newton's method from above. */
function integerRoot(value: bigint): bigint {
  if (value < 2n) return value;
  let guess = 1n << BigInt(Math.ceil((value.toString(16).length * 4) / 2));
  for (;;) {
    const next = (guess + value / guess) >> 1n;
    if (next >= guess) return guess;
    guess = next;
  }
}

interface FixedConstant {
  readonly digits: number;
  readonly value: bigint;
}
let lnTwo: FixedConstant = { digits: 0, value: 0n };

/** ln 2 = 2·atanh(1/3), with this many decimals. */
function lnOfTwo(digits: number): bigint {
  if (lnTwo.digits < digits)
    lnTwo = { digits: digits + GUARD, value: 2n * atanh(pow10(digits + GUARD) / 3n, pow10(digits + GUARD)) };
  return lnTwo.value / pow10(lnTwo.digits - digits);
}

/** z + z³/3 + z⁵/5 + … for small z; `one` is the fixed-point 1. */
function atanh(z: bigint, one: bigint): bigint {
  const square = (z * z) / one;
  let power = z;
  let sum = z;
  for (let n = 3n; power !== 0n; n += 2n) {
    power = (power * square) / one;
    sum += power / n;
  }
  return sum;
}

/** ln of a positive number with this many decimals. */
function lnFixed(value: Numeric, digits: number): bigint {
  // value = m · 2^k with 2/3 < m < 4/3, so that (m − 1)/(m + 1) is at most a fifth.
  const work = digits + GUARD;
  const one = pow10(work);
  const bits = (digitCount(value.coefficient) - value.scale) * 3.321928094887362;
  let k = Math.round(bits);
  const scaled = (): bigint => {
    const numerator = value.coefficient * one;
    const denominator = pow10(value.scale);
    return k >= 0 ? numerator / (denominator << BigInt(k)) : (numerator << BigInt(-k)) / denominator;
  };
  let m = scaled();
  while (m * 3n < one * 2n) {
    k--;
    m = scaled();
  }
  while (m * 3n > one * 4n) {
    k++;
    m = scaled();
  }
  const sum = 2n * atanh(((m - one) * one) / (m + one), one) + BigInt(k) * lnOfTwo(work);
  return divideRounded(sum, pow10(GUARD));
}

/** The approximate decimal exponent of ln(value): its number of digits before the point. */
function lnWeight(value: Numeric): number {
  const one = new Numeric(1n, 0);
  if (compareNumeric(value, new Numeric(9n, 1)) >= 0 && compareNumeric(value, new Numeric(11n, 1)) <= 0) {
    const difference = value.coefficient - rescale(one, value.scale);
    if (difference === 0n) return 0;
    return digitCount(difference) - value.scale - 1;
  }
  const digits = digitCount(value.coefficient);
  const leadingDigits = Math.min(digits, 8);
  const leading = Number(value.coefficient / pow10(digits - leadingDigits));
  const ln = Math.log(leading) + (digits - leadingDigits - value.scale) * 2.302585092994046;
  return Math.trunc(Math.log10(Math.abs(ln)));
}

function checkLogarithm(value: Numeric): void {
  if (value.kind === "nan") return;
  if (signOf(value) < 0) throw new SqlError("2201E", "cannot take logarithm of a negative number");
  if (signOf(value) === 0) throw new SqlError("2201E", "cannot take logarithm of zero");
}

export function lnNumeric(value: Numeric): Numeric {
  checkLogarithm(value);
  if (value.kind !== "finite") return value;
  const scale = boundedScale(SIGNIFICANT_DIGITS_MIN - lnWeight(value), value.scale);
  return new Numeric(lnFixed(value, scale), scale);
}

export function logNumeric(base: Numeric, value: Numeric): Numeric {
  if (base.kind === "nan" || value.kind === "nan") return Numeric.NAN;
  checkLogarithm(base);
  checkLogarithm(value);
  if (base.kind !== "finite") return value.kind === "finite" ? Numeric.ZERO : Numeric.NAN;
  if (value.kind !== "finite") return value;
  const baseWeight = lnWeight(base);
  const weight = lnWeight(value) - baseWeight;
  const scale = boundedScale(SIGNIFICANT_DIGITS_MIN - weight, base.scale, value.scale);
  const digits = scale + Math.max(weight, 0) + Math.max(-baseWeight, 0) * 2 + GUARD;
  const divisor = lnFixed(base, digits);
  if (divisor === 0n) throw divisionByZero();
  return checkedNumeric(divideRounded(lnFixed(value, digits) * pow10(scale), divisor), scale);
}

/** e^x for a fixed-point x with `digits` decimals; the result has as many. */
function expFixed(x: bigint, digits: number): bigint {
  // x = k·ln 2 + r, and e^r = (e^(r/256))^256. Each of the eight squarings may cost a bit.
  const size = Math.max(0, Math.ceil(Number(x / pow10(digits)) * LOG10_E));
  const work = digits + size + GUARD;
  const one = pow10(work);
  const wide = x * pow10(work - digits);
  const two = lnOfTwo(work);
  const k = divideRounded(wide, two);
  const r = (wide - k * two) / 256n;
  let term = one;
  let sum = one;
  for (let n = 1n; term !== 0n; n++) {
    term = (term * r) / (one * n);
    sum += term;
  }
  for (let i = 0; i < 8; i++) sum = (sum * sum) / one;
  const result = k >= 0n ? sum << k : sum >> -k;
  return divideRounded(result, pow10(work - digits));
}

export function expNumeric(value: Numeric): Numeric {
  if (value.kind === "-infinity") return Numeric.ZERO;
  if (value.kind !== "finite") return value;
  const approximate = floatOfNumeric(value);
  const decimals = Math.max(-2_000, Math.min(2_000, approximate * LOG10_E));
  const scale = boundedScale(SIGNIFICANT_DIGITS_MIN - Math.trunc(decimals), value.scale);
  return expTo(value, approximate, scale);
}

function expTo(value: Numeric, approximate: number, scale: number): Numeric {
  if (Math.abs(approximate) >= EXPONENT_MAX) {
    if (approximate > 0) throw numericOverflow();
    return new Numeric(0n, scale);
  }
  const digits = Math.max(scale, value.scale);
  const result = expFixed(rescale(value, digits + GUARD), digits + GUARD);
  return checkedNumeric(divideRounded(result, pow10(digits + GUARD - scale)), scale);
}

export function powerNumeric(base: Numeric, exponent: Numeric): Numeric {
  if (base.kind !== "finite" || exponent.kind !== "finite") return specialPower(base, exponent);
  const isInteger = checkPower(base, exponent);
  if (isInteger) {
    const integer = exponent.coefficient / pow10(exponent.scale);
    if (integer >= -2_147_483_648n && integer <= 2_147_483_647n) return integerPower(base, Number(integer));
  }
  if (base.coefficient === 0n) return new Numeric(0n, SIGNIFICANT_DIGITS_MIN);
  return realPower(base, exponent, isInteger);
}

/** Fails with 2201F if the power is undefined or complex. Returns whether the exponent is an integer. */
function checkPower(base: Numeric, exponent: Numeric): boolean {
  const isInteger = exponent.coefficient % pow10(exponent.scale) === 0n;
  if (signOf(base) === 0 && signOf(exponent) < 0) {
    throw new SqlError("2201F", "zero raised to a negative power is undefined");
  }
  if (signOf(base) < 0 && !isInteger) {
    throw new SqlError("2201F", "a negative number raised to a non-integer power yields a complex result");
  }
  return isInteger;
}

function realPower(base: Numeric, exponent: Numeric, isInteger: boolean): Numeric {
  const size = signOf(base) < 0 ? new Numeric(-base.coefficient, base.scale) : base;
  const isNegative = signOf(base) < 0 && isInteger && (exponent.coefficient / pow10(exponent.scale)) % 2n !== 0n;
  // To about eight digits, as PostgreSQL estimates it: the scale of the result follows from it.
  const estimateScale = Math.max(0, 8 - lnWeight(size));
  const estimate = divideRounded(lnFixed(size, estimateScale) * exponent.coefficient, pow10(exponent.scale));
  const approximate = floatOfNumeric(new Numeric(estimate, estimateScale));
  if (Math.abs(approximate) > 6_020) {
    if (approximate > 0) throw numericOverflow();
    return new Numeric(0n, DISPLAY_SCALE_MAX);
  }
  const scale = boundedScale(SIGNIFICANT_DIGITS_MIN - Math.trunc(approximate * LOG10_E), base.scale, exponent.scale);
  // An error in ln(base) grows by the exponent and by the result.
  const digits = scale + Math.max(0, Math.ceil(approximate * LOG10_E)) + digitCount(exponent.coefficient) + GUARD;
  const ln = (lnFixed(size, digits) * exponent.coefficient) / pow10(exponent.scale);
  const result = divideRounded(expFixed(ln, digits), pow10(digits - scale));
  return checkedNumeric(isNegative ? -result : result, scale);
}

/**
 * The scale is that of PostgreSQL 15. Version 16 chooses another, but indexes on expressions and generated columns
 * have stored the rounded results.
 */
function integerPower(base: Numeric, exponent: number): Numeric {
  const digits = digitCount(base.coefficient);
  const leadingDigits = Math.min(digits, 17);
  const leading = Math.abs(Number(base.coefficient / pow10(digits - leadingDigits)));
  const weight = digits === 0 ? 0 : exponent * (Math.log10(leading) + digits - leadingDigits - base.scale);
  if (weight > 131_072) throw numericOverflow();
  const scale = boundedScale(SIGNIFICANT_DIGITS_MIN, base.scale);
  if (weight + 1 < -DISPLAY_SCALE_MAX) return new Numeric(0n, scale);
  if (exponent === 0) return new Numeric(pow10(scale), scale);
  if (digits === 0) return new Numeric(0n, scale);
  checkDigits(Math.ceil(weight));

  // Only the digits that can reach the result are kept, so that 1.00001 to the power of a million stays small.
  const precision = Math.max(1, Math.ceil(weight) + scale) + GUARD + 10;
  let factor: Scaled = toPrecision({ coefficient: base.coefficient, exponent: -base.scale }, precision);
  let result: Scaled = { coefficient: 1n, exponent: 0 };
  for (let rest = Math.abs(exponent); ;) {
    if (rest % 2 === 1) result = toPrecision(times(result, factor), precision);
    rest = Math.floor(rest / 2);
    if (rest === 0) break;
    factor = toPrecision(times(factor, factor), precision);
  }
  return checkedNumeric(exponent > 0 ? toScale(result, scale) : reciprocal(result, scale), scale);
}

/** coefficient · 10^exponent. */
interface Scaled {
  readonly coefficient: bigint;
  readonly exponent: number;
}

const times = (a: Scaled, b: Scaled): Scaled => ({
  coefficient: a.coefficient * b.coefficient,
  exponent: a.exponent + b.exponent,
});

function toPrecision(value: Scaled, precision: number): Scaled {
  const excess = digitCount(value.coefficient) - precision;
  if (excess <= 0) return value;
  return { coefficient: divideRounded(value.coefficient, pow10(excess)), exponent: value.exponent + excess };
}

function toScale({ coefficient, exponent }: Scaled, scale: number): bigint {
  const shift = exponent + scale;
  return shift >= 0 ? coefficient * pow10(shift) : divideRounded(coefficient, pow10(-shift));
}

function reciprocal({ coefficient, exponent }: Scaled, scale: number): bigint {
  const shift = scale - exponent;
  return shift >= 0 ? divideRounded(pow10(shift), coefficient) : 0n;
}

/** As POSIX's pow() for NaN and infinities. */
function specialPower(base: Numeric, exponent: Numeric): Numeric {
  const isOne = base.kind === "finite" && base.coefficient === pow10(base.scale);
  if (base.kind === "nan") return exponent.kind === "finite" && exponent.coefficient === 0n ? new Numeric(1n, 0) : base;
  if (exponent.kind === "nan") return isOne ? new Numeric(1n, 0) : exponent;
  if (isOne || (exponent.kind === "finite" && exponent.coefficient === 0n)) return new Numeric(1n, 0);
  if (signOf(base) === 0) {
    checkPower(base, exponent);
    return Numeric.ZERO;
  }
  if (exponent.kind === "finite") {
    checkPower(base, exponent);
    if (signOf(exponent) < 0) return Numeric.ZERO;
    const isOdd = (exponent.coefficient / pow10(exponent.scale)) % 2n !== 0n;
    return signOf(base) < 0 && isOdd ? Numeric.NEGATIVE_INFINITY : Numeric.INFINITY;
  }
  const size = compareNumeric(absNumeric(base), new Numeric(1n, 0));
  if (size === 0) return new Numeric(1n, 0);
  const grows = size > 0 || base.kind !== "finite";
  return grows === signOf(exponent) > 0 ? Numeric.INFINITY : Numeric.ZERO;
}
