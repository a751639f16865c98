/**
 * The states of aggregates in generated code. For each group and aggregate, three doubles hold the number of values,
 * their sum or extreme, and its scale.
 *
 * accumulators/fold-in-order. Before closures add a row to a group, its accumulators are merged into the ordinary
 *     states of its aggregates (`functions/aggregates.ts`) and start again. So a sum that outgrows 2^53 continues as a
 *     bigint, and values are combined in row order. A floating-point sum stays in its accumulator instead, because
 *     merging would change its rounding.
 */
import { utf8 } from "../../../base/bytes.ts";
import { Average } from "../../functions/aggregates.ts";
import type { ResolvedAggregate } from "../../functions/resolved-call.ts";
import { Numeric } from "../../values/numeric.ts";
import { trimTrailing } from "../../values/text-order.ts";
import type { AggregateCall, Expression } from "../bound/bound-tree.ts";
import type { ExpressionCode } from "./expression-code.ts";
import { STRING_BYTES_MAX } from "./loop-constants.ts";
import { type Kind, kindOf, type LoopSource, type Operand, partsOf, scalar } from "./loop-source.ts";
import { aligned, exact, nameOf, numericSum, withoutPadding } from "./operator-code.ts";

export type Call = Pick<AggregateCall, "aggregate" | "args" | "filter">;

export const SLOTS = 3;

export interface Accumulator {
  readonly operation: "count" | "sum" | "avg" | "min" | "max";
  readonly kind: Exclude<Kind, "bytes">;
  readonly isBigint: boolean;
}

const operations: ReadonlyMap<string, Accumulator["operation"]> = new Map([
  ["sum", "sum"],
  ["avg", "avg"],
  ["min", "min"],
  ["max", "max"],
  ["bool_and", "min"],
  ["every", "min"],
  ["bool_or", "max"],
]);

/** Undefined if only closures compute the aggregate. */
export function accumulatorOf({ name, argumentTypes: [type] }: ResolvedAggregate): Accumulator | undefined {
  if (name === "count") return { operation: "count", kind: "integer", isBigint: false };
  const [operation, kind] = [operations.get(name), type && kindOf(type)];
  if (operation === undefined || type === undefined || kind === undefined || kind === "bytes") return undefined;
  // It is rounded to single precision after each addition.
  if (operation === "sum" && nameOf(type) === "float4") return undefined;
  return { operation, kind, isBigint: type.representation === "bigint" };
}

export const isFloatSum = ({ operation, kind }: Accumulator): boolean =>
  kind === "float" && (operation === "sum" || operation === "avg");

/**
 * `min` or `max` of strings. Generated code only compares a value with the stored bytes of the best one so far, and
 * leaves a better one to the closures.
 */
export const isStringExtreme = ({ name, argumentTypes: [type] }: ResolvedAggregate): boolean =>
  (name === "min" || name === "max") && type !== undefined && kindOf(type) === "bytes";

function bailIfBetter(
  source: LoopSource,
  code: ExpressionCode,
  { aggregate }: Call,
  argument: Expression,
  number: number,
): void {
  const isPadded = argument.dataType.representation === "padded-text";
  const value = isPadded ? withoutPadding(source, code.value(argument)) : code.value(argument);
  const best = source.local(`extremes[at / ${SLOTS} + ${number}]`);
  const isBetter = `compare(${partsOf(value)}, ${best}, 0, ${best}.length) ${aggregate.name === "min" ? "<" : ">"} 0`;
  source.bailIf(`!${value.isNull} && (${best} === undefined || ${isBetter})`);
}

/** The bytes that `bailIfBetter` compares with. Undefined: every value goes to the closures. */
export function extremeOf(state: unknown, { argumentTypes: [type] }: ResolvedAggregate): Uint8Array | undefined {
  if (typeof state !== "string" || state.length > STRING_BYTES_MAX) return undefined;
  return utf8(type?.representation === "padded-text" ? trimTrailing(state, " ") : state);
}

/** Adds the current row to the accumulators from `sums[at]` on. All are written after the last bail-out. */
export function accumulate(source: LoopSource, code: ExpressionCode, calls: readonly Call[]): void {
  const updates = calls.map((call, number) => {
    const {
      aggregate,
      args: [argument],
      filter,
    } = call;
    const accumulator = accumulatorOf(aggregate);
    const slot = (offset: number): string => `sums[at + ${SLOTS * number + offset}]`;
    const next = source.declare(accumulator?.kind ?? "integer");
    const compute = (): void => {
      if (argument !== undefined && isStringExtreme(aggregate)) bailIfBetter(source, code, call, argument, number);
      else if (accumulator === undefined) source.bail("integer");
      else if (argument === undefined) source.line(`${next.isNull} = false;`);
      else if (accumulator.operation === "count") source.line(`${next.isNull} = ${code.isNull(argument)};`);
      else {
        const operand = code.value(argument);
        const state = scalar(
          operand.kind,
          "false",
          source.local(slot(1)),
          operand.kind === "numeric" ? source.local(`${slot(2)} | 0`) : "0",
        );
        source.assign(next, {
          ...combined(source, accumulator, state, `${slot(0)} === 0`, operand),
          isNull: operand.isNull,
        });
      }
    };
    if (filter === undefined) compute();
    else source.block(`if (${code.value(filter).value})`, compute);
    const value = accumulator?.operation === "count" ? "" : `${slot(1)} = +${next.value};`;
    return `if (!${next.isNull}) { ${slot(0)}++; ${value} ${next.kind === "numeric" ? `${slot(2)} = ${next.scale};` : ""} }`;
  });
  for (const update of updates) source.line(update);
}

function combined(
  source: LoopSource,
  { operation, kind }: Accumulator,
  state: Operand,
  isEmpty: string,
  operand: Operand,
): Operand {
  if (operation === "min" || operation === "max") {
    const [old, added] = kind === "numeric" ? aligned(source, state, operand) : [state.value, operand.value];
    // Among equal values, such as 1.0 and 1.00, the last one wins.
    const wins = source.local(`${isEmpty} || ${added} ${operation === "min" ? "<=" : ">="} ${old}`);
    return scalar(
      kind,
      "false",
      `${wins} ? ${operand.value} : ${state.value}`,
      `${wins} ? ${operand.scale} : ${state.scale}`,
    );
  }
  if (kind === "numeric") return numericSum(source, state, "+", operand);
  if (kind === "integer") return scalar(kind, "false", exact(source, `${state.value} + ${operand.value}`));
  // The sum of −0 alone is −0.
  const sum = source.local(`${isEmpty} ? ${operand.value} : ${state.value} + ${operand.value}`);
  source.bailIf(`${sum} - ${sum} !== 0`);
  return scalar(kind, "false", sum);
}

/** accumulators/fold-in-order. Empties an accumulator that has values, and returns them as a state. */
export function takeState({ operation, kind, isBigint }: Accumulator, sums: Float64Array, at: number): unknown {
  const count = sums[at] as number; // in bounds, here and below
  const number = sums[at + 1] as number;
  const scale = sums[at + 2] as number;
  sums[at] = 0;
  sums[at + 1] = 0;
  sums[at + 2] = 0;
  if (operation === "count") return count;
  if (kind === "boolean") return number === 1;
  const value = kind === "numeric" ? new Numeric(BigInt(number), scale) : number;
  if (operation === "avg") return new Average(count, value);
  return isBigint ? BigInt(number) : value;
}

/** The inverse of `takeState`, for a floating-point sum or average. */
export function putFloatState(state: unknown, sums: Float64Array, at: number): void {
  const { count, sum } =
    state instanceof Average ? (state as Average<number>) : { count: state === null ? 0 : 1, sum: state };
  sums[at] = count;
  sums[at + 1] = typeof sum === "number" ? sum : 0;
}
