/** Reads and writes numeric: text, the protocol's binary format, and the modifier of `numeric(p,s)`. */
import { SqlError } from "../sql-error.ts";
import { trimSpaces } from "./ascii.ts";
import { Numeric } from "./numeric.ts";
import { digitCount, divideRounded, pow10 } from "./powers-of-ten.ts";

/** Digits before the point that PostgreSQL's format can hold. */
const INTEGER_DIGITS_MAX = 131_072;
const NUMERIC_SCALE_MAX = 16_383;
const EXPONENT_MAX = 1_073_741_823;

const FINITE = /^([+-]?)(\d*)(?:\.(\d*))?(?:[eE]([+-]?\d+))?$/;

export function numericOverflow(): SqlError {
  return new SqlError("22003", "value overflows numeric format");
}

/** Builds a numeric, or fails if it exceeds the format. Every operation that can lengthen a number ends here. */
export function checkedNumeric(coefficient: bigint, scale: number): Numeric {
  if (scale > NUMERIC_SCALE_MAX) throw numericOverflow();
  // A digit is at least three bits, so only numbers with many bits need the exact count.
  if (coefficient > LONG || coefficient < NEGATIVE_LONG) {
    if (digitCount(coefficient) - scale > INTEGER_DIGITS_MAX) throw numericOverflow();
  }
  return new Numeric(coefficient, scale);
}
const LONG = 1n << 400_000n;
const NEGATIVE_LONG = -LONG; // computed once, because it takes 50 kB

/** Undefined for text that is not a number. */
export function parseNumeric(text: string): Numeric | undefined {
  const trimmed = trimSpaces(text);
  const match = FINITE.exec(trimmed);
  if (match === null) return parseSpecial(trimmed);
  const [, sign = "", integer = "", fraction = "", exponentText] = match;
  if (integer === "" && fraction === "") return undefined;
  const digits = integer + fraction;
  let scale = fraction.length;
  let coefficient: bigint;
  if (exponentText === undefined) coefficient = BigInt(digits);
  else {
    const exponent = Number(exponentText);
    if (Math.abs(exponent) >= EXPONENT_MAX) throw numericOverflow();
    coefficient = BigInt(digits);
    scale -= exponent;
    if (scale < 0) {
      if (coefficient !== 0n && digitCount(coefficient) - scale > INTEGER_DIGITS_MAX) throw numericOverflow();
      coefficient = coefficient === 0n ? 0n : coefficient * pow10(-scale);
      scale = 0;
    }
  }
  return checkedNumeric(sign === "-" ? -coefficient : coefficient, scale);
}

function parseSpecial(text: string): Numeric | undefined {
  switch (text.length > "+infinity".length ? "" : text.toLowerCase()) {
    case "nan":
      return Numeric.NAN;
    case "infinity":
    case "+infinity":
    case "inf":
    case "+inf":
      return Numeric.INFINITY;
    case "-infinity":
    case "-inf":
      return Numeric.NEGATIVE_INFINITY;
    default:
      return undefined;
  }
}

const specialNames = { nan: "NaN", infinity: "Infinity", "-infinity": "-Infinity" } as const;

export function numericText(value: Numeric): string {
  const { coefficient, scale, kind } = value;
  if (kind !== "finite") return specialNames[kind];
  if (scale === 0) return coefficient.toString();
  const isNegative = coefficient < 0n;
  const digits = (isNegative ? -coefficient : coefficient).toString().padStart(scale + 1, "0");
  const point = digits.length - scale;
  return `${isNegative ? "-" : ""}${digits.slice(0, point)}.${digits.slice(point)}`;
}

const DIGITS_PER_GROUP = 4;
const SIGN = { positive: 0x0000, negative: 0x4000, nan: 0xc000, infinity: 0xd000, "-infinity": 0xf000 } as const;

/** Groups of four digits: their count, the power of 10000 of the first, sign, scale, groups. */
export function numericBytes(value: Numeric): Uint8Array {
  // PostgreSQL sends infinities with a scale of 32, which means nothing.
  if (value.kind !== "finite") return shorts([0, 0, SIGN[value.kind], value.kind === "nan" ? 0 : 32]);
  const { scale } = value;
  const isNegative = value.coefficient < 0n;
  const padding = (DIGITS_PER_GROUP - (scale % DIGITS_PER_GROUP)) % DIGITS_PER_GROUP;
  let digits = (isNegative ? -value.coefficient : value.coefficient).toString() + "0".repeat(padding);
  digits = digits.padStart(Math.ceil(digits.length / DIGITS_PER_GROUP) * DIGITS_PER_GROUP, "0");
  const groups: number[] = [];
  for (let i = 0; i < digits.length; i += DIGITS_PER_GROUP) groups.push(Number(digits.slice(i, i + DIGITS_PER_GROUP)));
  const weight = groups.length - (scale + padding) / DIGITS_PER_GROUP - 1;
  const first = Math.max(
    0,
    groups.findIndex((group) => group !== 0),
  );
  const significant = groups.slice(first, groups.findLastIndex((group) => group !== 0) + 1);
  const sign = isNegative ? SIGN.negative : SIGN.positive;
  return shorts([significant.length, significant.length === 0 ? 0 : weight - first, sign, scale, ...significant]);
}

function shorts(values: readonly number[]): Uint8Array {
  const bytes = new Uint8Array(values.length * 2);
  for (const [i, value] of values.entries()) {
    bytes[2 * i] = value >> 8;
    bytes[2 * i + 1] = value;
  }
  return bytes;
}

/** `viewOf` returns `size` bytes, and fails if there are fewer, or with `isAll` more. Fails with 22P03. */
export function readNumeric(viewOf: (size: number, isAll: boolean) => DataView): Numeric {
  const head = viewOf(8, false);
  const count = head.getUint16(0);
  const weight = head.getInt16(2);
  const sign = head.getUint16(4);
  const scale = head.getUint16(6);
  const invalid = (part: string): SqlError => new SqlError("22P03", `invalid ${part} in external "numeric" value`);
  if (!Object.values<number>(SIGN).includes(sign)) throw invalid("sign");
  if (scale > NUMERIC_SCALE_MAX) throw invalid("scale");
  const view = viewOf(8 + 2 * count, true);
  if (sign === SIGN.nan) return Numeric.NAN;
  if (sign === SIGN.infinity) return Numeric.INFINITY;
  if (sign === SIGN["-infinity"]) return Numeric.NEGATIVE_INFINITY;
  let digits = "";
  for (let i = 0; i < count; i++) {
    const group = view.getUint16(8 + 2 * i);
    if (group >= 10_000) throw invalid("digit");
    digits += String(group).padStart(DIGITS_PER_GROUP, "0");
  }
  // The value is digits · 10^shift. Digits beyond the scale are truncated, as in numeric_recv.
  const shift = (weight + 1 - count) * DIGITS_PER_GROUP + scale;
  const integer = digits === "" ? 0n : BigInt(digits);
  const coefficient = shift >= 0 ? integer * pow10(shift) : integer / pow10(-shift);
  return checkedNumeric(sign === SIGN.negative ? -coefficient : coefficient, scale);
}

const HEADER = 4;

/** `numeric(p, s)`; a scale may be negative since PostgreSQL 15. */
export function numericTypmod(modifiers: readonly string[]): number {
  const [precision = Number.NaN, scale = 0, ...rest] = modifiers.map(Number);
  if (rest.length > 0) throw new SqlError("22023", "invalid NUMERIC type modifier");
  if (!(precision >= 1 && precision <= 1000)) {
    throw new SqlError("22023", `NUMERIC precision ${modifiers[0] ?? ""} must be between 1 and 1000`);
  }
  if (!(scale >= -1000 && scale <= 1000)) {
    throw new SqlError("22023", `NUMERIC scale ${scale} must be between -1000 and 1000`);
  }
  return ((precision << 16) | (scale & 0x7ff)) + HEADER;
}

export function precisionAndScale(typmod: number): { readonly precision: number; readonly scale: number } {
  const packed = typmod - HEADER;
  return { precision: (packed >> 16) & 0xffff, scale: ((packed & 0x7ff) ^ 1024) - 1024 };
}

/** Rounds to the scale, and rejects a result that has too many digits. */
export function fitNumeric(value: Numeric, typmod: number): Numeric {
  if (typmod < HEADER || value.kind === "nan") return value;
  const { precision, scale } = precisionAndScale(typmod);
  if (value.kind !== "finite") {
    throw new SqlError("22003", "numeric field overflow", {
      detail: `A field with precision ${precision}, scale ${scale} cannot hold an infinite value.`,
    });
  }
  const resultScale = Math.max(scale, 0);
  const coefficient = rescale(value, scale);
  if (digitCount(coefficient) > precision) {
    const integer = precision - scale;
    throw new SqlError("22003", "numeric field overflow", {
      detail: `A field with precision ${precision}, scale ${scale} must round to an absolute value less than ${integer === 0 ? "1" : `10^${integer}`}.`,
    });
  }
  if (value.scale === resultScale && scale >= 0) return value;
  return new Numeric(scale < 0 ? coefficient * pow10(-scale) : coefficient, resultScale);
}

/** The coefficient that the value has with another scale, rounded. */
export function rescale(value: Numeric, scale: number): bigint {
  const shift = scale - value.scale;
  if (shift === 0) return value.coefficient;
  if (shift > 0) return value.coefficient * pow10(shift);
  return divideRounded(value.coefficient, pow10(-shift));
}
