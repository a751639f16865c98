/** count, sum, avg, min, max and related aggregates. States can be merged, so each tablet aggregates its rows. */

import { SqlError } from "../sql-error.ts";
import type { Numeric } from "../values/numeric.ts";
import { addNumeric, divideNumeric, numericOf } from "../values/numeric-arithmetic.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { Interval, SqlValue } from "../values/sql-value.ts";
import { checkedBigint } from "./casts.ts";
import { type AggregateBody, aggregate, type FunctionDefinition, lax } from "./define-function.ts";
import { addIntervals, divideInterval } from "./interval-arithmetic.ts";

/** An aggregate whose state is an SQL value, NULL until the first row. Only `combine` creates other states. */
export function folding(
  combine: (a: SqlValue, b: SqlValue) => SqlValue,
  finish = (state: SqlValue): SqlValue => state,
): AggregateBody {
  const merge = (a: unknown, b: unknown): unknown => {
    if (a === null || b === null) return a ?? b;
    return combine(a as SqlValue, b as SqlValue);
  };
  return {
    start: () => null,
    add: (state, _, value) => (state === null ? value : combine(state as SqlValue, value as SqlValue)),
    merge,
    finish: (state) => finish(state as SqlValue),
  };
}

const exact = (body: AggregateBody): AggregateBody => ({ ...body, isAssociative: true });

/** Uses a number while the sum is exact, then a bigint, which sums of int4 rarely need. */
function addExact(a: SqlValue, b: SqlValue): SqlValue {
  if (typeof a === "number" && typeof b === "number") {
    const sum = a + b;
    return Number.isSafeInteger(sum) ? sum : BigInt(a) + BigInt(b);
  }
  return BigInt(a as number | bigint) + BigInt(b as number | bigint);
}

const toBigint = (state: SqlValue): bigint => BigInt(state as number | bigint);

/** The state of `avg`. */
export class Average<T> {
  count: number;
  sum: T | undefined;

  constructor(count: number, sum: T | undefined) {
    this.count = count;
    this.sum = sum;
  }
}

/** The sum and the count. The state changes in place, because there is one for each group and millions of rows. */
function averaging<T extends SqlValue>(
  add: (a: T, b: T) => T,
  divide: (sum: T, count: number) => SqlValue,
): AggregateBody {
  return {
    start: (): Average<T> => new Average<T>(0, undefined),
    add(state, _, value) {
      const average = state as Average<T>; // created by `start`, here and below
      average.count++;
      average.sum = average.sum === undefined ? (value as T) : add(average.sum, value as T);
      return average;
    },
    merge(left, right) {
      const [a, b] = [left as Average<T>, right as Average<T>];
      if (a.sum === undefined || b.sum === undefined) return a.sum === undefined ? b : a;
      return new Average(a.count + b.count, add(a.sum, b.sum));
    },
    finish(state) {
      const { count, sum } = state as Average<T>;
      return sum === undefined ? null : divide(sum, count);
    },
  };
}

const sumOfSmallIntegers = exact(folding(addExact, (sum) => (sum === null ? null : checkedBigint(toBigint(sum)))));

const averageOfIntegers = exact(
  averaging<SqlValue>(addExact, (sum, count) => divideNumeric(numericOf(toBigint(sum)), numericOf(count))),
);

function checkedSum(a: number, b: number, sum: number): number {
  const isOverflow = !Number.isFinite(sum) && Number.isFinite(a) && Number.isFinite(b);
  if (isOverflow) throw new SqlError("22003", "value out of range: overflow");
  return sum;
}

const addFloats = (a: number, b: number): number => checkedSum(a, b, a + b);
const addSingles = (a: number, b: number): number => checkedSum(a, b, Math.fround(a + b));

const counting: AggregateBody = {
  start: () => 0,
  add: (state) => (state as number) + 1, // `start` returns a number, here and below
  merge: (left, right) => (left as number) + (right as number),
  isAssociative: true,
  finish: (state) => BigInt(state as number),
};

/** For types that JavaScript compares as SQL does. */
const smaller = exact(folding((a, b) => ((b as number) < (a as number) ? b : a)));
const greater = exact(folding((a, b) => ((b as number) > (a as number) ? b : a)));

/** max (1) or min (−1) by the type's `compare`. */
export function extremeOf(type: SqlType, sign: 1 | -1): AggregateBody {
  // Among equal values such as 1.0 and 1.00, PostgreSQL returns the last, except for padded strings.
  const prefersLast = type.name !== "bpchar";
  return exact(
    folding((a, b) => {
      const order = sign * type.compare(b, a);
      return order > 0 || (order === 0 && prefersLast) ? b : a;
    }),
  );
}

export const extremesOf = (type: string): readonly FunctionDefinition[] => [
  aggregate(`min(${type}) ${type}`, ({ typeOf }) => extremeOf(typeOf(0), -1)),
  aggregate(`max(${type}) ${type}`, ({ typeOf }) => extremeOf(typeOf(0), 1)),
];

const extremes: readonly FunctionDefinition[] = [
  ..."int2 int4 int8 oid date time timestamp timestamptz"
    .split(" ")
    .flatMap((type) => [
      aggregate(`min(${type}) ${type}`, () => smaller),
      aggregate(`max(${type}) ${type}`, () => greater),
    ]),
  ..."float4 float8 numeric text bpchar interval timetz anyarray anyenum".split(" ").flatMap(extremesOf),
];

const bits = {
  bit_and: (a: bigint, b: bigint) => a & b,
  bit_or: (a: bigint, b: bigint) => a | b,
  bit_xor: (a: bigint, b: bigint) => a ^ b,
};

export const aggregates: readonly FunctionDefinition[] = [
  aggregate("count() int8", () => counting, lax),
  aggregate("count(any) int8", () => counting),
  ...["int2", "int4"].map((type) => aggregate(`sum(${type}) int8`, () => sumOfSmallIntegers)),
  aggregate("sum(int8) numeric", () =>
    exact(folding(addExact, (sum) => (sum === null ? null : numericOf(toBigint(sum))))),
  ),
  aggregate("sum(numeric) numeric", () => exact(folding((a, b) => addNumeric(a as Numeric, b as Numeric)))),
  aggregate("sum(float4) float4", () => folding((a, b) => addSingles(a as number, b as number))),
  aggregate("sum(float8) float8", () => folding((a, b) => addFloats(a as number, b as number))),
  aggregate("sum(interval) interval", () => exact(folding((a, b) => addIntervals(a as Interval, b as Interval)))),
  ...["int2", "int4", "int8"].map((type) => aggregate(`avg(${type}) numeric`, () => averageOfIntegers)),
  aggregate("avg(numeric) numeric", () =>
    exact(averaging<Numeric>(addNumeric, (sum, count) => divideNumeric(sum, numericOf(count)))),
  ),
  ...["float4", "float8"].map((type) =>
    aggregate(`avg(${type}) float8`, () => averaging<number>(addFloats, (sum, count) => sum / count)),
  ),
  aggregate("avg(interval) interval", () => exact(averaging<Interval>(addIntervals, divideInterval))),
  ...extremes,
  aggregate("bool_and(bool) bool", () => exact(folding((a, b) => a === true && b === true))),
  aggregate("every(bool) bool", () => exact(folding((a, b) => a === true && b === true))),
  aggregate("bool_or(bool) bool", () => exact(folding((a, b) => a === true || b === true))),
  ...Object.entries(bits).flatMap(([name, combine]) => [
    ...["int2", "int4"].map((type) =>
      aggregate(`${name}(${type}) ${type}`, () =>
        folding((a, b) => Number(combine(BigInt(a as number), BigInt(b as number)))),
      ),
    ),
    aggregate(`${name}(int8) int8`, () => folding((a, b) => combine(a as bigint, b as bigint))),
  ]),
];
