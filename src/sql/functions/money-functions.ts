/** The operators and aggregates of `money`. Division by an integer truncates; a float factor rounds to even. */
import { checkedCents } from "../values/money-type.ts";
import { divisionByZero } from "../values/numeric-arithmetic.ts";
import { roundEven } from "../values/round-even.ts";
import { extremesOf, folding } from "./aggregates.ts";
import { comparisonsOf } from "./comparison-operators.ts";
import { aggregate, type FunctionDefinition, operator } from "./define-function.ts";

const rounded = (cents: number): bigint => checkedCents(Number.isFinite(cents) ? BigInt(roundEven(cents)) : 2n ** 63n);

function nonZero<T extends number | bigint>(divisor: T): T {
  if (Number(divisor) === 0) throw divisionByZero();
  return divisor;
}

export const moneyFunctions = (): readonly FunctionDefinition[] => [
  ...comparisonsOf("money"),
  ...extremesOf("money"),
  aggregate("sum(money) money", () => folding((a, b) => checkedCents((a as bigint) + (b as bigint)))), // as declared
  operator("money + money money", (_, a: bigint, b: bigint) => checkedCents(a + b)),
  operator("money - money money", (_, a: bigint, b: bigint) => checkedCents(a - b)),
  operator("money / money float8", (_, a: bigint, b: bigint) => Number(a) / Number(nonZero(b))),
  ...["int2", "int4", "int8"].flatMap((type) => [
    operator(`money * ${type} money`, (_, a: bigint, b: bigint) => checkedCents(a * BigInt(b))),
    operator(`${type} * money money`, (_, a: bigint, b: bigint) => checkedCents(BigInt(a) * b)),
    operator(`money / ${type} money`, (_, a: bigint, b: bigint) => checkedCents(a / BigInt(nonZero(b)))),
  ]),
  ...["float4", "float8"].flatMap((type) => [
    operator(`money * ${type} money`, (_, a: bigint, b: number) => rounded(Number(a) * b)),
    operator(`${type} * money money`, (_, a: number, b: bigint) => rounded(a * Number(b))),
    operator(`money / ${type} money`, (_, a: bigint, b: number) => rounded(Number(a) / nonZero(b))),
  ]),
];
