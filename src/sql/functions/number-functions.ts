/** Functions and operators of numeric, float4 and float8. */
import { partitionPoint } from "../../base/partition-point.ts";
import { SqlError } from "../sql-error.ts";
import { Numeric } from "../values/numeric.ts";
import {
  absNumeric,
  addNumeric,
  ceilNumeric,
  compareNumeric,
  divideNumeric,
  divisionByZero,
  floorNumeric,
  multiplyNumeric,
  negateNumeric,
  numericOf,
  remainderNumeric,
  roundNumeric,
  signOf,
  subtractNumeric,
  truncateNumeric,
  truncateQuotient,
  withoutTrailingZeros,
} from "../values/numeric-arithmetic.ts";
import { expNumeric, lnNumeric, logNumeric, powerNumeric, sqrtNumeric } from "../values/numeric-roots.ts";
import { checkedNumeric, rescale } from "../values/numeric-text.ts";
import { roundEven } from "../values/round-even.ts";
import type { SqlArray } from "../values/sql-value.ts";
import { checkedInteger } from "./casts.ts";
import { type FunctionDefinition, fn, generic, operator } from "./define-function.ts";
import { gcd } from "./integer-functions.ts";

type Binary = (a: number, b: number) => number;

const overflow = (): SqlError => new SqlError("22003", "value out of range: overflow");
const underflow = (): SqlError => new SqlError("22003", "value out of range: underflow");

const isInfinite = (value: number): boolean => value === Number.POSITIVE_INFINITY || value === Number.NEGATIVE_INFINITY;

/** Overflow to infinity and underflow to zero are errors. */
const multiply: Binary = (a, b) => {
  const result = a * b;
  if (isInfinite(result) && !isInfinite(a) && !isInfinite(b)) throw overflow();
  if (result === 0 && a !== 0 && b !== 0) throw underflow();
  return result;
};
const divide: Binary = (a, b) => {
  if (b === 0 && !Number.isNaN(a)) throw divisionByZero();
  const result = a / b;
  if (isInfinite(result) && !isInfinite(a)) throw overflow();
  if (result === 0 && a !== 0 && !isInfinite(b)) throw underflow();
  return result;
};
const add: Binary = (a, b) => {
  const result = a + b;
  if (isInfinite(result) && !isInfinite(a) && !isInfinite(b)) throw overflow();
  return result;
};
const subtract: Binary = (a, b) => add(a, -b);

/** Computes in float4, rounding after each step. */
const single =
  (calculate: Binary): Binary =>
  (a, b) => {
    const double = calculate(a, b);
    const result = Math.fround(double);
    if (isInfinite(result) && !isInfinite(double)) throw overflow();
    if (result === 0 && double !== 0) throw underflow();
    return result;
  };

const floatOperators = Object.entries({ "+": add, "-": subtract, "*": multiply, "/": divide }).flatMap(
  ([symbol, code]) => {
    const short = single(code);
    return [
      operator(`float8 ${symbol} float8 float8`, (_, a: number, b: number) => code(a, b)),
      operator(`float4 ${symbol} float8 float8`, (_, a: number, b: number) => code(a, b)),
      operator(`float8 ${symbol} float4 float8`, (_, a: number, b: number) => code(a, b)),
      operator(`float4 ${symbol} float4 float4`, (_, a: number, b: number) => short(a, b)),
    ];
  },
);

function power(base: number, exponent: number): number {
  if (base === 0 && exponent < 0) throw new SqlError("2201F", "zero raised to a negative power is undefined");
  if (base < 0 && Number.isFinite(exponent) && !Number.isInteger(exponent)) {
    throw new SqlError("2201F", "a negative number raised to a non-integer power yields a complex result");
  }
  if (base === 1) return 1; // also to the power of NaN, as in C
  if (base === -1 && isInfinite(exponent)) return 1;
  const result = base ** exponent;
  if (isInfinite(result) && !isInfinite(base) && !isInfinite(exponent)) throw overflow();
  if (result === 0 && base !== 0 && !isInfinite(base) && !isInfinite(exponent)) throw underflow();
  return result;
}

function logarithm(value: number, compute: (value: number) => number): number {
  if (value === 0) throw new SqlError("2201E", "cannot take logarithm of zero");
  if (value < 0) throw new SqlError("2201E", "cannot take logarithm of a negative number");
  return compute(value);
}

function squareRoot(value: number): number {
  if (value < 0) throw new SqlError("2201F", "cannot take square root of a negative number");
  return Math.sqrt(value);
}

function exponential(value: number): number {
  const result = Math.exp(value);
  if (isInfinite(result) && !isInfinite(value)) throw overflow();
  if (result === 0 && !isInfinite(value)) throw underflow();
  return result;
}

const RADIANS = Math.PI / 180;
const outOfRange = (): SqlError => new SqlError("22003", "input is out of range");

/** Defined from −1 to 1. */
const inUnit =
  (compute: (value: number) => number) =>
  (value: number): number => {
    if (value < -1 || value > 1) throw outOfRange();
    return compute(value);
  };
/** Not defined for infinities. */
const finite =
  (compute: (value: number) => number) =>
  (value: number): number => {
    if (isInfinite(value)) throw outOfRange();
    return compute(value);
  };

// In degrees, results are scaled by the value at a round angle, so that they are exact there: sind(30) is 0.5.
const smallSine = (degrees: number): number => Math.sin(degrees * RADIANS) / Math.sin(30 * RADIANS) / 2;
const smallCosine = (degrees: number): number =>
  1 - (1 - Math.cos(degrees * RADIANS)) / (1 - Math.cos(60 * RADIANS)) / 2;

function sineAndCosine(degrees: number): readonly [number, number] {
  const reduced = Math.abs(degrees % 360);
  const half = reduced > 180 ? 360 - reduced : reduced;
  const angle = half > 90 ? 180 - half : half;
  const sine = angle <= 30 ? smallSine(angle) : smallCosine(90 - angle);
  const cosine = angle <= 60 ? smallCosine(angle) : smallSine(90 - angle);
  const sign = (degrees % 360 < 0 ? -1 : 1) * (reduced > 180 ? -1 : 1);
  return [sign * (degrees % 360 === 0 ? degrees % 360 : sine), half > 90 ? -cosine : cosine];
}

function tangentOfDegrees(degrees: number, isInverse: boolean): number {
  const [sine, cosine] = sineAndCosine(degrees);
  return (isInverse ? cosine / sine : sine / cosine) + 0;
}

const smallArcSine = (value: number): number => (Math.asin(value) / Math.asin(0.5)) * 30;
const smallArcCosine = (value: number): number => (Math.acos(value) / Math.acos(0.5)) * 60;
const arcSineInDegrees = (value: number): number =>
  Math.abs(value) <= 0.5 ? smallArcSine(value) : Math.sign(value) * (90 - smallArcCosine(Math.abs(value)));
const arcTangentInDegrees = (radians: number): number => (radians / Math.atan(1)) * 45;

const oneArgument: Readonly<Record<string, (value: number) => number>> = {
  sin: finite(Math.sin),
  cos: finite(Math.cos),
  tan: finite(Math.tan),
  cot: finite((value) => 1 / Math.tan(value)),
  asin: inUnit(Math.asin),
  acos: inUnit(Math.acos),
  atan: Math.atan,
  sinh: Math.sinh,
  cosh: Math.cosh,
  tanh: Math.tanh,
  asinh: Math.asinh,
  acosh: (value) => {
    if (value < 1) throw outOfRange();
    return Math.acosh(value);
  },
  atanh: inUnit(Math.atanh),
  sind: finite((value) => sineAndCosine(value)[0]),
  cosd: finite((value) => sineAndCosine(value)[1]),
  tand: finite((value) => tangentOfDegrees(value, false)),
  cotd: finite((value) => tangentOfDegrees(value, true)),
  asind: inUnit(arcSineInDegrees),
  acosd: inUnit((value) => (value > 0.5 ? smallArcCosine(value) : 90 - arcSineInDegrees(value))),
  atand: (value) => arcTangentInDegrees(Math.atan(value)),
  degrees: (value) => divide(value, RADIANS),
  radians: (value) => multiply(value, RADIANS),
  exp: exponential,
  ln: (value) => logarithm(value, Math.log),
  log: (value) => logarithm(value, Math.log10),
  log10: (value) => logarithm(value, Math.log10),
  sqrt: squareRoot,
  cbrt: Math.cbrt,
  ceil: Math.ceil,
  ceiling: Math.ceil,
  floor: Math.floor,
  round: roundEven,
  trunc: Math.trunc,
  sign: (value) => (value > 0 ? 1 : value < 0 ? -1 : 0),
};

function bucketOf(value: Numeric, low: Numeric, high: Numeric, count: number): number {
  if (count <= 0) throw new SqlError("2201G", "count must be greater than zero");
  if ([value, low, high].some(({ kind }) => kind === "nan")) {
    throw new SqlError("2201G", "operand, lower bound, and upper bound cannot be NaN");
  }
  if (low.kind !== "finite" || high.kind !== "finite")
    throw new SqlError("2201G", "lower and upper bounds must be finite");
  const direction = compareNumeric(high, low);
  if (direction === 0) throw new SqlError("2201G", "lower bound cannot equal upper bound");
  const offset = compareNumeric(value, low) * Math.sign(direction);
  if (offset < 0) return 0;
  if (compareNumeric(value, high) * Math.sign(direction) >= 0) return checkedInteger(count + 1, "integer");
  const scale = Math.max(value.scale, low.scale, high.scale);
  const from = rescale(low, scale);
  return Number(((rescale(value, scale) - from) * BigInt(count)) / (rescale(high, scale) - from)) + 1;
}

function floatBucketOf(value: number, low: number, high: number, count: number): number {
  if (count <= 0) throw new SqlError("2201G", "count must be greater than zero");
  if ([value, low, high].some(Number.isNaN)) {
    throw new SqlError("2201G", "operand, lower bound, and upper bound cannot be NaN");
  }
  if (isInfinite(low) || isInfinite(high)) throw new SqlError("2201G", "lower and upper bounds must be finite");
  if (low === high) throw new SqlError("2201G", "lower bound cannot equal upper bound");
  const isAscending = low < high;
  if (isAscending ? value < low : value > low) return 0;
  if (isAscending ? value >= high : value <= high) return checkedInteger(count + 1, "integer");
  return checkedInteger(Math.floor((count * (value - low)) / (high - low)) + 1, "integer");
}

export const numberFunctions: readonly FunctionDefinition[] = [
  operator("numeric + numeric numeric", (_, a: Numeric, b: Numeric) => addNumeric(a, b)),
  operator("numeric - numeric numeric", (_, a: Numeric, b: Numeric) => subtractNumeric(a, b)),
  operator("numeric * numeric numeric", (_, a: Numeric, b: Numeric) => multiplyNumeric(a, b)),
  operator("numeric / numeric numeric", (_, a: Numeric, b: Numeric) => divideNumeric(a, b)),
  operator("numeric % numeric numeric", (_, a: Numeric, b: Numeric) => remainderNumeric(a, b)),
  operator("numeric ^ numeric numeric", (_, a: Numeric, b: Numeric) => powerNumeric(a, b)),
  operator("- numeric numeric", (_, a: Numeric) => negateNumeric(a)),
  operator("+ numeric numeric", (_, a: Numeric) => a),
  operator("@ numeric numeric", (_, a: Numeric) => absNumeric(a)),
  fn("abs(numeric) numeric", (_, a: Numeric) => absNumeric(a)),
  fn("mod(numeric, numeric) numeric", (_, a: Numeric, b: Numeric) => remainderNumeric(a, b)),
  fn("div(numeric, numeric) numeric", (_, a: Numeric, b: Numeric) => truncateQuotient(a, b)),
  fn("power(numeric, numeric) numeric", (_, a: Numeric, b: Numeric) => powerNumeric(a, b)),
  fn("pow(numeric, numeric) numeric", (_, a: Numeric, b: Numeric) => powerNumeric(a, b)),
  fn("sqrt(numeric) numeric", (_, a: Numeric) => sqrtNumeric(a)),
  fn("exp(numeric) numeric", (_, a: Numeric) => expNumeric(a)),
  fn("ln(numeric) numeric", (_, a: Numeric) => lnNumeric(a)),
  fn("log(numeric) numeric", (_, a: Numeric) => logNumeric(numericOf(10), a)),
  fn("log10(numeric) numeric", (_, a: Numeric) => logNumeric(numericOf(10), a)),
  fn("log(numeric, numeric) numeric", (_, base: Numeric, a: Numeric) => logNumeric(base, a)),
  fn("round(numeric, int4=) numeric", (_, a: Numeric, scale = 0) => roundNumeric(a, scale as number)), // int4
  fn("trunc(numeric, int4=) numeric", (_, a: Numeric, scale = 0) => truncateNumeric(a, scale as number)), // int4
  fn("ceil(numeric) numeric", (_, a: Numeric) => ceilNumeric(a)),
  fn("ceiling(numeric) numeric", (_, a: Numeric) => ceilNumeric(a)),
  fn("floor(numeric) numeric", (_, a: Numeric) => floorNumeric(a)),
  fn("sign(numeric) numeric", (_, a: Numeric) => (a.kind === "nan" ? a : numericOf(signOf(a)))),
  fn("scale(numeric) int4", (_, a: Numeric) => (a.kind === "finite" ? a.scale : null)),
  fn("min_scale(numeric) int4", (_, a: Numeric) => (a.kind === "finite" ? withoutTrailingZeros(a).scale : null)),
  fn("trim_scale(numeric) numeric", (_, a: Numeric) => withoutTrailingZeros(a)),
  fn("gcd(numeric, numeric) numeric", (_, a: Numeric, b: Numeric) => gcdNumeric(a, b)),
  fn("lcm(numeric, numeric) numeric", (_, a: Numeric, b: Numeric) => lcmNumeric(a, b)),
  fn(
    "width_bucket(numeric, numeric, numeric, int4) int4",
    (_, a: Numeric, low: Numeric, high: Numeric, count: number) => bucketOf(a, low, high, count),
  ),
  fn("width_bucket(float8, float8, float8, int4) int4", (_, a: number, low: number, high: number, count: number) =>
    floatBucketOf(a, low, high, count),
  ),
  generic("width_bucket(anycompatible, anycompatiblearray) int4", ({ typeOf }) => {
    const type = typeOf(0);
    return (_, value, thresholds: SqlArray) => {
      const { items, lengths } = thresholds;
      if (lengths.length > 1) throw new SqlError("2202E", "thresholds must be one-dimensional array");
      if (items.includes(null)) throw new SqlError("22004", "thresholds array must not contain NULLs");
      return partitionPoint(0, items.length, (i) => type.compare(value, items[i] ?? null) >= 0);
    };
  }),
  ...floatOperators,
  operator("float8 ^ float8 float8", (_, a: number, b: number) => power(a, b)),
  operator("|/ float8 float8", (_, a: number) => squareRoot(a)),
  operator("||/ float8 float8", (_, a: number) => Math.cbrt(a)),
  ...["float4", "float8"].flatMap((type) => [
    operator(`- ${type} ${type}`, (_, a: number) => -a),
    operator(`+ ${type} ${type}`, (_, a: number) => a),
    operator(`@ ${type} ${type}`, (_, a: number) => Math.abs(a)),
    fn(`abs(${type}) ${type}`, (_, a: number) => Math.abs(a)),
  ]),
  ...Object.entries(oneArgument).map(([name, compute]) => fn(`${name}(float8) float8`, (_, a: number) => compute(a))),
  fn("power(float8, float8) float8", (_, a: number, b: number) => power(a, b)),
  fn("pow(float8, float8) float8", (_, a: number, b: number) => power(a, b)),
  fn("atan2(float8, float8) float8", (_, y: number, x: number) => Math.atan2(y, x)),
  fn("atan2d(float8, float8) float8", (_, y: number, x: number) => arcTangentInDegrees(Math.atan2(y, x))),
  fn("pi() float8", () => Math.PI),
  fn("random() float8", ({ random, seededRandom }) => seededRandom?.() ?? random.unit(), { volatility: "volatile" }),
];

function lcmNumeric(a: Numeric, b: Numeric): Numeric {
  const divisor = gcdNumeric(a, b);
  if (divisor.coefficient === 0n) return divisor; // also NaN
  const { coefficient, scale } = divisor;
  return absNumeric(checkedNumeric((rescale(a, scale) / coefficient) * rescale(b, scale), scale));
}

function gcdNumeric(a: Numeric, b: Numeric): Numeric {
  if (a.kind !== "finite" || b.kind !== "finite") return Numeric.NAN;
  const scale = Math.max(a.scale, b.scale);
  return new Numeric(gcd(rescale(a, scale), rescale(b, scale)), scale);
}
