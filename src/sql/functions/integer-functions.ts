/** Arithmetic on int2, int4 and int8. Overflow is an error and never wraps around. */
import { SqlError } from "../sql-error.ts";
import { divisionByZero, numericOf } from "../values/numeric-arithmetic.ts";
import { bigintOf, checkedBigint, outOfRange } from "./casts.ts";
import { type FunctionDefinition, fn, operator } from "./define-function.ts";

const INT2_MAX = 32_767;
const INT4_MAX = 2_147_483_647;

const int2 = (value: number): number => {
  if (value > INT2_MAX || value < -INT2_MAX - 1) throw outOfRange("smallint");
  return value;
};
const int4 = (value: number): number => {
  if (value > INT4_MAX || value < -INT4_MAX - 1) throw outOfRange("integer");
  return value;
};
const int8 = checkedBigint;

/** The product of two int4 may lose its last bits, but then it is out of range anyway. */
const small = (type: "int2" | "int4", check: (value: number) => number): readonly FunctionDefinition[] => {
  const divide = (a: number, b: number): number => {
    if (b === 0) throw divisionByZero();
    return check(Math.trunc(a / b) + 0); // + 0 turns −0 into 0, here and below
  };
  const remainder = (a: number, b: number): number => {
    if (b === 0) throw divisionByZero();
    return (a % b) + 0;
  };
  const pairs = type === "int2" ? ["int2 int2"] : ["int4 int4", "int2 int4", "int4 int2"];
  return [
    ...pairs.flatMap((pair) => {
      const [left, right] = pair.split(" ");
      return [
        operator(`${left} + ${right} ${type}`, (_, a: number, b: number) => check(a + b)),
        operator(`${left} - ${right} ${type}`, (_, a: number, b: number) => check(a - b)),
        operator(`${left} * ${right} ${type}`, (_, a: number, b: number) => check(a * b + 0)),
        operator(`${left} / ${right} ${type}`, (_, a: number, b: number) => divide(a, b)),
      ];
    }),
    operator(`${type} % ${type} ${type}`, (_, a: number, b: number) => remainder(a, b)),
    fn(`mod(${type}, ${type}) ${type}`, (_, a: number, b: number) => remainder(a, b)),
    operator(`- ${type} ${type}`, (_, a: number) => check(0 - a)),
    operator(`+ ${type} ${type}`, (_, a: number) => a),
    operator(`@ ${type} ${type}`, (_, a: number) => check(Math.abs(a))),
    fn(`abs(${type}) ${type}`, (_, a: number) => check(Math.abs(a))),
    operator(`${type} & ${type} ${type}`, (_, a: number, b: number) => a & b),
    operator(`${type} | ${type} ${type}`, (_, a: number, b: number) => a | b),
    operator(`${type} # ${type} ${type}`, (_, a: number, b: number) => a ^ b),
    operator(`~ ${type} ${type}`, (_, a: number) => ~a),
    operator(`${type} << int4 ${type}`, (_, a: number, b: number) =>
      type === "int2" ? ((a << (b & 31)) << 16) >> 16 : a << b,
    ),
    operator(`${type} >> int4 ${type}`, (_, a: number, b: number) => a >> b),
  ];
};

const wide = (value: bigint | number): bigint => (typeof value === "bigint" ? value : bigintOf(value));

const divideBig = (a: bigint, b: bigint): bigint => {
  if (b === 0n) throw divisionByZero();
  return int8(a / b);
};
const remainderBig = (a: bigint, b: bigint): bigint => {
  if (b === 0n) throw divisionByZero();
  return a % b;
};

const big: readonly FunctionDefinition[] = [
  ...["int8 int8", "int8 int4", "int8 int2", "int4 int8", "int2 int8"].flatMap((pair) => {
    const [left, right] = pair.split(" ");
    return [
      operator(`${left} + ${right} int8`, (_, a: bigint, b: bigint) => int8(wide(a) + wide(b))),
      operator(`${left} - ${right} int8`, (_, a: bigint, b: bigint) => int8(wide(a) - wide(b))),
      operator(`${left} * ${right} int8`, (_, a: bigint, b: bigint) => int8(wide(a) * wide(b))),
      operator(`${left} / ${right} int8`, (_, a: bigint, b: bigint) => divideBig(wide(a), wide(b))),
    ];
  }),
  operator("int8 % int8 int8", (_, a: bigint, b: bigint) => remainderBig(a, b)),
  fn("mod(int8, int8) int8", (_, a: bigint, b: bigint) => remainderBig(a, b)),
  operator("- int8 int8", (_, a: bigint) => int8(-a)),
  operator("+ int8 int8", (_, a: bigint) => a),
  operator("@ int8 int8", (_, a: bigint) => int8(a < 0n ? -a : a)),
  fn("abs(int8) int8", (_, a: bigint) => int8(a < 0n ? -a : a)),
  operator("int8 & int8 int8", (_, a: bigint, b: bigint) => a & b),
  operator("int8 | int8 int8", (_, a: bigint, b: bigint) => a | b),
  operator("int8 # int8 int8", (_, a: bigint, b: bigint) => a ^ b),
  operator("~ int8 int8", (_, a: bigint) => ~a),
  operator("int8 << int4 int8", (_, a: bigint, b: number) => BigInt.asIntN(64, a << BigInt(b & 63))),
  operator("int8 >> int4 int8", (_, a: bigint, b: number) => a >> BigInt(b & 63)),
];

export function gcd(a: bigint, b: bigint): bigint {
  while (b !== 0n) [a, b] = [b, a % b];
  return a < 0n ? -a : a;
}

function lcm(a: bigint, b: bigint): bigint {
  if (a === 0n || b === 0n) return 0n;
  const product = (a / gcd(a, b)) * b;
  return product < 0n ? -product : product;
}

/** 32,178! is the first factorial that numeric cannot hold. */
const FACTORIAL_MAX = 32_177n;

function factorial(n: bigint): bigint {
  if (n < 0n) throw new SqlError("22003", "factorial of a negative number is undefined");
  if (n > FACTORIAL_MAX) throw new SqlError("22003", "value overflows numeric format");
  let product = 1n;
  for (let i = 2n; i <= n; i++) product *= i;
  return product;
}

export const integerFunctions: readonly FunctionDefinition[] = [
  ...small("int2", int2),
  ...small("int4", int4),
  ...big,
  fn("gcd(int4, int4) int4", (_, a: number, b: number) => int4(Number(gcd(BigInt(a), BigInt(b))))),
  fn("gcd(int8, int8) int8", (_, a: bigint, b: bigint) => int8(gcd(a, b))),
  fn("lcm(int4, int4) int4", (_, a: number, b: number) => int4(Number(lcm(BigInt(a), BigInt(b))))),
  fn("lcm(int8, int8) int8", (_, a: bigint, b: bigint) => int8(lcm(a, b))),
  fn("factorial(int8) numeric", (_, n: bigint) => numericOf(factorial(n))),
  fn("to_hex(int4) text", (_, a: number) => (a >>> 0).toString(16)),
  fn("to_hex(int8) text", (_, a: bigint) => BigInt.asUintN(64, a).toString(16)),
];
