/**
 * Generated code for operators, functions and casts. Each has the result of its closure in `functions/`, or bails out
 * (loops/bail-out).
 *
 * loops/exact-integers. Integers and the coefficients of numerics are doubles below 2^53 in magnitude. A sum or product
 *     of such values is exact if the rounded result is below 2^53 too, so one comparison detects every loss of digits.
 */
import { MICROS_PER_DAY } from "../../values/date-time.ts";
import type { SqlType } from "../../values/sql-type.ts";
import { SCALE_MAX } from "./loop-helpers.ts";
import { BAIL, type LoopSource, type Operand, partsOf, scalar } from "./loop-source.ts";

/** The operands have the kinds of the types that the code is registered for. */
export type OperatorCode = (source: LoopSource, a: Operand, b: Operand, c: Operand) => Operand;

/** Dates from the year 1 to about 3970. Others, and the infinities, bail out. */
export const COMMON_DAYS = 720_000;

const INTEGERS = ["int2", "int4", "int8"] as const;
const INTEGER_MAX = { int2: "32767", int4: "2147483647", int8: "SAFE" } as const;
type IntegerName = (typeof INTEGERS)[number];

const codes = new Map<string, OperatorCode>();

/** The name of a built-in type. A user may create an enum called `text`. */
export const nameOf = ({ schema, name }: SqlType): string =>
  schema !== "pg_catalog" ? "?" : name === "varchar" ? "text" : name;

export const callCode = (name: string, types: readonly SqlType[]): OperatorCode | undefined =>
  codes.get(`${name}(${types.map(nameOf).join()})`);

export const castCode = (from: SqlType, to: SqlType): OperatorCode | undefined =>
  codes.get(`${nameOf(from)}::${nameOf(to)}`);

const eitherNull = (source: LoopSource, a: Operand, b: Operand): string => source.local(`${a.isNull} || ${b.isNull}`);

export const booleanOf = (source: LoopSource, isNull: string, value: string): Operand =>
  scalar("boolean", isNull, source.local(`!${isNull} && (${value})`));

/** loops/exact-integers */
export function exact(source: LoopSource, expression: string, max = "SAFE"): string {
  const value = source.local(expression);
  source.bailIf(`${value} > ${max} || ${value} < -${max}`);
  return value;
}

export const withoutPadding = (source: LoopSource, text: Operand): Operand => ({
  ...text,
  end: source.local(`unpadded(${partsOf(text)})`),
});

/**
 * The coefficients of two numerics at the larger of their scales. One may be inexact, but only if it is larger in
 * magnitude than the other, so they can be compared.
 */
export function aligned(source: LoopSource, a: Operand, b: Operand): readonly [string, string] {
  const scaled = (one: Operand, other: Operand): string =>
    source.local(`${one.scale} < ${other.scale} ? ${one.value} * POWERS[${other.scale} - ${one.scale}] : ${one.value}`);
  return [scaled(a, b), scaled(b, a)];
}

export function numericSum(source: LoopSource, a: Operand, sign: "+" | "-", b: Operand): Operand {
  const [left, right] = aligned(source, a, b);
  source.bailIf(`${a.scale} !== ${b.scale} && (Math.abs(${left}) > SAFE || Math.abs(${right}) > SAFE)`);
  const isNull = eitherNull(source, a, b);
  const scale = source.local(`${a.scale} > ${b.scale} ? ${a.scale} : ${b.scale}`);
  return scalar("numeric", isNull, exact(source, `${isNull} ? 0 : ${left} ${sign} ${right}`), scale);
}

// Comparisons

const COMPARISONS = { "=": "===", "<>": "!==", "<": "<", "<=": "<=", ">": ">", ">=": ">=" } as const;

for (const [name, symbol] of Object.entries(COMPARISONS)) {
  const define = (left: string, right: string, test: (source: LoopSource, a: Operand, b: Operand) => string): void => {
    codes.set(`${name}(${left},${right})`, (source, a, b) =>
      booleanOf(source, eitherNull(source, a, b), test(source, a, b)),
    );
  };
  const numbers = (_: LoopSource, a: Operand, b: Operand): string => `${a.value} ${symbol} ${b.value}`;
  const strings = (_: LoopSource, a: Operand, b: Operand): string =>
    name === "=" || name === "<>"
      ? `isEqual(${partsOf(a)}, ${partsOf(b)}) ${symbol} true`
      : `compare(${partsOf(a)}, ${partsOf(b)}) ${symbol} 0`;
  for (const family of [INTEGERS, ["float4", "float8"]])
    for (const left of family) for (const right of family) define(left, right, numbers);
  for (const type of ["bool", "oid", "date", "time", "timestamp", "timestamptz"]) define(type, type, numbers);
  // As in `aligned`, an inexact product is beyond every timestamp that generated code has.
  define("date", "timestamp", (_, a, b) => `${a.value} * ${MICROS_PER_DAY} ${symbol} ${b.value}`);
  define("timestamp", "date", (_, a, b) => `${a.value} ${symbol} ${b.value} * ${MICROS_PER_DAY}`);
  define("numeric", "numeric", (source, a, b) => aligned(source, a, b).join(` ${symbol} `));
  for (const type of ["text", "uuid", "bytea"]) define(type, type, strings);
  define("bpchar", "bpchar", (source, a, b) => strings(source, withoutPadding(source, a), withoutPadding(source, b)));
}

// Integers. `+ 0` turns −0 into 0.

function defineIntegers(left: IntegerName, right: IntegerName): void {
  const max = INTEGER_MAX[left > right ? left : right];
  const define = (name: string, result: (a: string, b: string) => string, divides = false): void => {
    codes.set(`${name}(${left},${right})`, (source, a, b) => {
      const isNull = eitherNull(source, a, b);
      if (divides) source.bailIf(`${b.value} === 0 && !${isNull}`);
      return scalar("integer", isNull, exact(source, `${isNull} ? 0 : ${result(a.value, b.value)}`, max));
    });
  };
  define("+", (a, b) => `${a} + ${b}`);
  define("-", (a, b) => `${a} - ${b}`);
  define("*", (a, b) => `${a} * ${b} + 0`);
  define("/", (a, b) => `(${a} - remainder(${a}, ${b})) / ${b} + 0`, true);
  for (const name of ["%", "mod"]) define(name, (a, b) => `remainder(${a}, ${b})`, true);
  codes.set(`${left}::${right}`, (source, a) => ({ ...a, value: exact(source, a.value, INTEGER_MAX[right]) }));
}

for (const type of INTEGERS) {
  for (const other of INTEGERS) defineIntegers(type, other);
  const max = INTEGER_MAX[type];
  codes.set(`-(${type})`, (source, a) => ({ ...a, value: exact(source, `0 - ${a.value}`, max) }));
  codes.set(`abs(${type})`, (source, a) => ({ ...a, value: exact(source, `Math.abs(${a.value})`, max) }));
  codes.set(`${type}::numeric`, (_, a) => ({ ...a, kind: "numeric" }));
  codes.set(`${type}::float8`, (_, a) => ({ ...a, kind: "float" }));
}

// Numerics

codes.set("+(numeric,numeric)", (source, a, b) => numericSum(source, a, "+", b));
codes.set("-(numeric,numeric)", (source, a, b) => numericSum(source, a, "-", b));
codes.set("*(numeric,numeric)", (source, a, b) => {
  const scale = source.local(`${a.scale} + ${b.scale}`);
  source.bailIf(`${scale} > ${SCALE_MAX}`);
  return scalar("numeric", eitherNull(source, a, b), exact(source, `${a.value} * ${b.value} + 0`), scale);
});
codes.set("-(numeric)", (source, a) => ({ ...a, value: source.local(`0 - ${a.value}`) }));
codes.set("abs(numeric)", (source, a) => ({ ...a, value: source.local(`Math.abs(${a.value})`) }));
codes.set("trim_scale(numeric)", (source, a) => {
  const result = source.declare("numeric");
  const { value, scale } = result;
  source.assign(result, a);
  source.line(`while (${scale} > 0 && remainder(${value}, 10) === 0) { ${value} /= 10; ${scale}--; }`);
  return result;
});
// The quotient of two exact doubles is rounded correctly.
codes.set("numeric::float8", (source, a) => scalar("float", a.isNull, source.local(`${a.value} / POWERS[${a.scale}]`)));

// Floats

for (const symbol of ["+", "-", "*", "/"]) {
  for (const types of ["float8,float8", "float4,float8", "float8,float4"]) {
    codes.set(`${symbol}(${types})`, (source, a, b) => {
      const isNull = eitherNull(source, a, b);
      const value = source.local(`${isNull} ? 0 : ${a.value} ${symbol} ${b.value}`);
      source.bailIf(`${value} - ${value} !== 0`);
      // Underflow is an error too.
      if (symbol === "*" || symbol === "/") source.bailIf(`${value} === 0 && ${a.value} !== 0 && ${b.value} !== 0`);
      return scalar("float", isNull, value);
    });
  }
}
codes.set("float4::float8", (_, a) => a);

// Dates

function dateArithmetic(source: LoopSource, a: Operand, sign: "+" | "-", b: Operand): Operand {
  source.bailIf(`Math.abs(${a.value}) > ${COMMON_DAYS} || Math.abs(${b.value}) > ${COMMON_DAYS}`);
  const isNull = eitherNull(source, a, b);
  return scalar("integer", isNull, source.local(`${isNull} ? 0 : ${a.value} ${sign} ${b.value}`));
}

for (const types of ["date,int4", "int4,date"])
  codes.set(`+(${types})`, (source, a, b) => dateArithmetic(source, a, "+", b));
for (const types of ["date,int4", "date,date"])
  codes.set(`-(${types})`, (source, a, b) => dateArithmetic(source, a, "-", b));
codes.set("date::timestamp", (source, a) => ({ ...a, value: exact(source, `${a.value} * ${MICROS_PER_DAY}`) }));

/** The quotient is below 2^17, so rounding cannot reach the next integer. */
export const dayOf = (source: LoopSource, timestamp: Operand): Operand => ({
  ...timestamp,
  value: source.local(`Math.floor(${timestamp.value} / ${MICROS_PER_DAY})`),
});
codes.set("timestamp::date", dayOf);

// Strings

codes.set("bpchar::text", withoutPadding);

for (const name of ["substr", "substring"]) {
  codes.set(`${name}(text,int4,int4)`, (source, text, first, count) => {
    source.line(`if (${first.value} < 1 || ${count.value} < 0 || ${count.isNull}) ${BAIL}`);
    const start = source.local(`skip(${partsOf(text)}, ${first.value} - 1)`);
    return { ...text, start, end: source.local(`skip(${text.value}, ${start}, ${text.end}, ${count.value})`) };
  });
}
