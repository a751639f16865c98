/**
 * Charges every call of a function, operator, cast or aggregate to the budget. Resolution wraps the code of each call
 * here, so a new function is covered without doing anything: its work is assumed to be the product of the sizes of its
 * two largest arguments. The lists below only name functions that are cheaper or more expensive than that.
 *
 * Calls on values of a fixed size, such as `int4 + int4`, are not wrapped and cost nothing more.
 */

import { BATCH_BYTES, type Budget, BYTE_WORK, LONG_WORK } from "../budget/budget.ts";
import { checkLength } from "../budget/size-limits.ts";
import { FORMAT_WORK } from "../values/metered-types.ts";
import { Numeric } from "../values/numeric.ts";
import { floatOfNumeric } from "../values/numeric-arithmetic.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { checked, digitsOf, sizeOf } from "../values/value-size.ts";
import type { AggregateBody } from "./define-function.ts";
import type { Evaluate, ResolvedCast, ResolvedSetCall } from "./resolved-call.ts";

export interface CallInfo {
  readonly name: string;
  readonly argumentTypes: readonly SqlType[];
  readonly resultType: SqlType;
  readonly isLinear?: boolean | undefined;
}

interface Cost {
  /** Work of each call, of each byte of the arguments, and of each pair of bytes of the two largest arguments. */
  readonly call: number;
  readonly byte: number;
  readonly pair: number;
  /** Work of each byte of the result. */
  readonly result: number;
}

const namesOf = (list: string): ReadonlySet<string> => new Set(list.split(" "));

/** Functions that read only a header or one element. */
const constant = namesOf(
  "cardinality array_length array_lower array_upper array_ndims array_dims get_byte get_bit jsonb_array_length jsonb_typeof pg_typeof unnest generate_subscripts",
);
/** Functions that need one fast pass over strings and bytes. */
const linear = namesOf(
  "= <> < <= > >= || ^@ starts_with length char_length character_length octet_length substr left right md5 sha224 sha256 sha384 sha512 digest hmac concat lower upper",
);
/** Series expansions are slow even for short arguments. */
const transcendental = namesOf("exp ln log log10 pow power ^ sqrt factorial");
const integers = namesOf("int2 int4 int8");
const isRegularExpression = ({ name, argumentTypes }: CallInfo): boolean =>
  /^(!?~\*?|regexp_\w+)$/.test(name) || (name === "substring" && argumentTypes[1]?.category === "S");

const CALL_WORK = 100;
/** Arithmetic on numbers with thousands of digits is not linear. */
const DIGIT_WORK = 1_000;
/** The base charge per row covers calls with less work and a shorter result. */
const SHORT_WORK = 20_000;
const SHORT_BYTES = 100;

export const isVariableSize = ({ length, representation }: SqlType): boolean => length < 0 || representation === "text";
const isFlat = (type: SqlType): boolean => !isVariableSize(type) || type.category === "S" || type.name === "bytea";

function costOf(call: CallInfo): Cost {
  const { name, argumentTypes, resultType } = call;
  if (constant.has(name)) return { call: CALL_WORK, byte: 0, pair: 0, result: BYTE_WORK };
  if (call.isLinear === true) return { call: CALL_WORK, byte: BYTE_WORK, pair: 0, result: BYTE_WORK };
  if (resultType.name === "numeric" || argumentTypes.some((type) => type.name === "numeric")) {
    const isSeries = transcendental.has(name);
    const digit = isSeries ? 20 * DIGIT_WORK : DIGIT_WORK;
    return { call: isSeries ? 50_000 : CALL_WORK, byte: digit, pair: 0, result: digit };
  }
  if (linear.has(name)) {
    return { call: CALL_WORK, byte: argumentTypes.every(isFlat) ? BYTE_WORK : FORMAT_WORK, pair: 0, result: BYTE_WORK };
  }
  return { call: CALL_WORK, byte: FORMAT_WORK, pair: 4, result: BYTE_WORK };
}

let lastPattern = "";
let lastPatternWork = 0;

/** Work for each character of the subject. A bound such as {200} multiplies the size of the automaton. */
function patternWork(pattern: string): number {
  if (pattern.length > LONG_WORK / 1_000) return LONG_WORK;
  if (pattern === lastPattern) return lastPatternWork;
  let copies = 1;
  for (const [, bound] of pattern.matchAll(/(\d{1,4}),?\s*\}/g)) copies *= Math.max(1, Number(bound));
  [lastPattern, lastPatternWork] = [pattern, 10 * pattern.length * Math.min(copies, 1_000)];
  return lastPatternWork;
}

function estimator(call: CallInfo): (args: readonly SqlValue[]) => number {
  const cost = costOf(call);
  const hasPattern = isRegularExpression(call);
  return (args) => {
    let [sum, largest, second] = [0, 0, 0];
    for (const arg of args) {
      const size = sizeOf(arg);
      sum += size;
      second = Math.max(second, Math.min(size, largest));
      largest = Math.max(largest, size);
    }
    const work = cost.call + sum * cost.byte + largest * second * cost.pair;
    const [subject, pattern] = [args[0], args[1]];
    return hasPattern && typeof pattern === "string" ? work + (sizeOf(subject) + 16) * patternWork(pattern) : work;
  };
}

/** About how many digits exp, power or factorial computes. NaN for special values, which counts as long. */
function resultDigits(name: string, args: readonly SqlValue[]): number {
  const [x = 0, y = 0] = args.map((arg) => Math.abs(arg instanceof Numeric ? floatOfNumeric(arg) : Number(arg)));
  if (name === "exp" || name === "factorial") return x;
  return x > 0 && ["^", "pow", "power"].includes(name) ? Math.abs(y * Math.log10(x)) : 0;
}

const totalSize = (args: readonly SqlValue[]): number => args.reduce<number>((sum, arg) => sum + sizeOf(arg), 0);

export function meteredCall(call: CallInfo, evaluate: Evaluate): Evaluate {
  if (!isVariableSize(call.resultType) && !call.argumentTypes.some(isVariableSize)) return evaluate;
  if (call.argumentTypes.length === 2 && call.argumentTypes.every(({ name }) => name === "numeric")) {
    if (call.resultType.name === "bool") return meteredComparison(evaluate);
    if (["+", "-", "*"].includes(call.name)) return meteredArithmetic(evaluate);
  }
  const cost = costOf(call);
  const charge = (budget: Budget, work: number, value: SqlValue): SqlValue => {
    const size = sizeOf(value);
    if (size <= SHORT_BYTES && work <= SHORT_WORK) return value;
    if (size > BATCH_BYTES) checked(value);
    budget.created(size, work + size * cost.result);
    return value;
  };
  const runWatched = (environment: SqlEnvironment, args: readonly SqlValue[], work: number): SqlValue => {
    const { budget } = environment;
    const value = budget.watched(totalSize(args), () => checked(evaluate(environment, ...args)), work);
    return charge(budget, 0, value);
  };
  if (call.resultType.name === "numeric" && transcendental.has(call.name)) {
    return (environment, ...args) => {
      const work = cost.call + (totalSize(args) + resultDigits(call.name, args)) * cost.byte;
      return work < LONG_WORK
        ? charge(environment.budget, work, evaluate(environment, ...args))
        : runWatched(environment, args, work);
    };
  }
  // The common cases allocate no argument array.
  if (call.argumentTypes.length === 1) {
    return (environment, a: SqlValue) => {
      const work = cost.call + sizeOf(a) * cost.byte;
      return work < LONG_WORK
        ? charge(environment.budget, work, evaluate(environment, a))
        : runWatched(environment, [a], work);
    };
  }
  if (call.argumentTypes.length === 2 && !isRegularExpression(call)) {
    const isPredicate = call.resultType.name === "bool";
    return (environment, a: SqlValue, b: SqlValue) => {
      const left = sizeOf(a);
      const right = sizeOf(b);
      if (isPredicate && left + right <= SHORT_BYTES) return evaluate(environment, a, b);
      const work = cost.call + (left + right) * cost.byte + left * right * cost.pair;
      return work < LONG_WORK
        ? charge(environment.budget, work, evaluate(environment, a, b))
        : runWatched(environment, [a, b], work);
    };
  }
  const workOf = estimator(call);
  return (environment, ...args) => {
    const work = workOf(args);
    return work < LONG_WORK
      ? charge(environment.budget, work, evaluate(environment, ...args))
      : runWatched(environment, args, work);
  };
}

/** Measuring both operands would cost as much as adding them, so the work is derived from the result. */
const meteredArithmetic =
  (evaluate: Evaluate): Evaluate =>
  (environment, a: Numeric, b: Numeric) => {
    const value = evaluate(environment, a, b) as Numeric; // as declared
    const digits = digitsOf(value);
    if (digits > SHORT_BYTES) environment.budget.created(digits, digits * DIGIT_WORK);
    return value;
  };

/** Only aligning the scales takes time. */
const meteredComparison =
  (evaluate: Evaluate): Evaluate =>
  (environment, a: Numeric, b: Numeric) => {
    if (a.scale + b.scale > SHORT_BYTES) environment.budget.spend((a.scale + b.scale) * DIGIT_WORK);
    return evaluate(environment, a, b);
  };

export function meteredCast(from: SqlType, to: SqlType, convert: ResolvedCast["convert"]): ResolvedCast["convert"] {
  if (!isVariableSize(from) && !isVariableSize(to)) return convert;
  if (to.name === "numeric" && integers.has(from.name)) return convert; // at most 1,000 digits, with a type modifier
  const byteWork = isFlat(from) && isFlat(to) ? BYTE_WORK : FORMAT_WORK;
  return (environment, value, typmod, isExplicit) => {
    const { budget } = environment;
    const size = sizeOf(value);
    const isShort = size * byteWork < LONG_WORK;
    const converted = isShort
      ? convert(environment, value, typmod, isExplicit)
      : budget.watched(size, () => convert(environment, value, typmod, isExplicit), size * byteWork);
    const createdBytes = converted === value ? 0 : sizeOf(converted);
    checkLength(createdBytes);
    budget.created(createdBytes, isShort ? (size + createdBytes) * byteWork : createdBytes * BYTE_WORK);
    return converted;
  };
}

/** A long call of a set-returning function produces at most this many rows under one watchdog. */
const WATCHED_ROWS = 4_096;

export function meteredRows(call: CallInfo, rows: ResolvedSetCall["rows"]): ResolvedSetCall["rows"] {
  if (!call.argumentTypes.some(isVariableSize)) return rows;
  const workOf = estimator(call);
  const { result } = costOf(call);
  return function* (environment, ...args) {
    const { budget } = environment;
    const work = workOf(args);
    if (work < LONG_WORK) budget.spend(work);
    const all = (): Iterable<SqlValue> => rows(environment, ...args);
    for (const value of work < LONG_WORK ? all() : watchedRows(budget, totalSize(args), all, work)) {
      const size = sizeOf(value);
      checkLength(size);
      budget.created(size, size * result);
      yield value;
    }
  };
}

function* watchedRows(budget: Budget, bytes: number, all: () => Iterable<SqlValue>, work: number): Iterable<SqlValue> {
  let iterator: Iterator<SqlValue> | undefined;
  for (let isFirst = true, isDone = false; !isDone; isFirst = false) {
    let attempts = 0;
    yield* budget.watched(
      bytes,
      () => {
        // Most functions do their work before the first row. After that, an interrupted iterator cannot be resumed.
        if (isFirst) iterator = all()[Symbol.iterator]();
        else if (attempts++ > 0) throw budget.stepTooLong();
        const values: SqlValue[] = [];
        for (let size = 0; values.length < WATCHED_ROWS && size < BATCH_BYTES / 16;) {
          const next = (iterator as Iterator<SqlValue>).next(); // created in the first round
          isDone = next.done === true;
          if (next.done === true) break;
          values.push(next.value);
          size += sizeOf(next.value);
        }
        return values;
      },
      work,
    );
  }
}

/** `add` changes its state, so it cannot run under the watchdog; it takes at most one pass over its arguments. */
export function meteredAggregate(call: CallInfo, body: AggregateBody): AggregateBody {
  // count(x) does not read its argument
  if (call.name === "count" || !call.argumentTypes.some(isVariableSize)) return withFinish(call, body);
  const { add } = body;
  const isNumeric = call.resultType.name === "numeric";
  if (call.name === "sum" && isNumeric) {
    // As in `meteredArithmetic`: the state is the sum so far, and its size shows how long the addition took.
    const addToSum: AggregateBody["add"] = (state, environment, value) => {
      const sum = add(state, environment, value);
      const digits = digitsOf(sum as Numeric); // its only type of variable size
      if (digits > SHORT_BYTES) environment.budget.spend(digits * DIGIT_WORK);
      return sum;
    };
    return withFinish(call, { ...body, add: addToSum });
  }
  if (call.name === "avg" && isNumeric) {
    // Even a short value is slow to add if the running sum has a large scale, so the clock is read often.
    const addNumber: AggregateBody["add"] = (state, environment, value) => {
      environment.budget.spend((5 + digitsOf(value as Numeric)) * DIGIT_WORK); // its only type of variable size
      return add(state, environment, value);
    };
    return withFinish(call, { ...body, add: addNumber });
  }
  const digit = isNumeric ? DIGIT_WORK : 0;
  const keepsValue = call.name === "min" || call.name === "max";
  return withFinish(call, {
    ...body,
    ...(keepsValue ? { bytesOf: (state: unknown) => sizeOf(state as SqlValue) } : {}), // the best value so far
    add:
      call.argumentTypes.length === 1
        ? (state, environment, value: SqlValue) => {
            environment.budget.spend(sizeOf(value) * (digit + BYTE_WORK));
            return add(state, environment, value);
          }
        : (state, environment, ...args) => {
            environment.budget.spend(totalSize(args) * (digit + BYTE_WORK));
            return add(state, environment, ...args);
          },
  });
}

function withFinish({ resultType }: CallInfo, body: AggregateBody): AggregateBody {
  if (!isVariableSize(resultType)) return body;
  const { finish, bytesOf } = body;
  const byteWork = resultType.name === "numeric" ? DIGIT_WORK : BYTE_WORK;
  return {
    ...body,
    finish: (state, environment, ...direct) => {
      const { budget } = environment;
      const bytes = (bytesOf?.(state) ?? 0) + totalSize(direct);
      const compute = (): SqlValue => checked(finish(state, environment, ...direct));
      const work = bytes * 10 * BYTE_WORK;
      const value = work < LONG_WORK ? compute() : budget.watched(0, compute, work);
      const size = sizeOf(value);
      budget.created(size, size * byteWork);
      return value;
    },
  };
}
