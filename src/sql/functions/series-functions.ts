/** generate_series, which produces its values lazily. */
import { SqlError } from "../sql-error.ts";
import { intervalMicros } from "../values/comparison.ts";
import { infinityOf } from "../values/infinite-interval.ts";
import { Numeric } from "../values/numeric.ts";
import { compareNumeric, numericOf, signOf } from "../values/numeric-arithmetic.ts";
import { rescale } from "../values/numeric-text.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { Interval } from "../values/sql-value.ts";
import { type FunctionDefinition, setOf, stable } from "./define-function.ts";
import { addToInstant, addToTimestamp } from "./interval-arithmetic.ts";

const zeroStep = (): SqlError => new SqlError("22023", "step size cannot equal zero");

function* numbers(from: number, to: number, step: number): Iterable<number> {
  if (step === 0) throw zeroStep();
  for (let value = from; step > 0 ? value <= to : value >= to; value += step) yield value;
}

function* bigints(from: bigint, to: bigint, step: bigint): Iterable<bigint> {
  if (step === 0n) throw zeroStep();
  for (let value = from; step > 0n ? value <= to : value >= to; value += step) yield value;
}

function* numerics(from: Numeric, to: Numeric, step: Numeric): Iterable<Numeric> {
  for (const [name, value] of Object.entries({ "start value": from, "stop value": to, "step size": step })) {
    if (value.kind === "nan") throw new SqlError("22023", `${name} cannot be NaN`);
    if (value.kind !== "finite") throw new SqlError("22023", `${name} cannot be infinity`);
  }
  const direction = signOf(step);
  if (direction === 0) throw zeroStep();
  // The value after the last one may be beyond the limits of numeric, so the sum is not checked.
  const scale = Math.max(from.scale, step.scale);
  for (let value = from; compareNumeric(value, to) * direction <= 0;) {
    yield value;
    value = new Numeric(rescale(value, scale) + rescale(step, scale), scale);
  }
}

type Add = (at: bigint, step: Interval, environment: SqlEnvironment) => bigint;

function* timestamps(
  from: bigint,
  to: bigint,
  step: Interval,
  add: Add,
  environment: SqlEnvironment,
): Iterable<bigint> {
  const direction = intervalMicros(step);
  if (direction === 0n) throw zeroStep();
  if (infinityOf(step) !== 0) throw new SqlError("22023", "step size cannot be infinite");
  let value = from;
  while (direction > 0n ? value <= to : value >= to) {
    yield value;
    value = add(value, step, environment);
  }
}

export const instants = (environment: SqlEnvironment, from: bigint, to: bigint, step: Interval): Iterable<bigint> =>
  timestamps(from, to, step, addToInstant, environment);

// The signatures guarantee the types of the optional steps.
export const seriesFunctions: readonly FunctionDefinition[] = [
  setOf(
    "generate_series(int4, int4, int4=) int4",
    () =>
      (_, from: number, to: number, step = 1) =>
        numbers(from, to, step as number),
  ),
  setOf(
    "generate_series(int8, int8, int8=) int8",
    () =>
      (_, from: bigint, to: bigint, step = 1n) =>
        bigints(from, to, step as bigint),
  ),
  setOf(
    "generate_series(numeric, numeric, numeric=) numeric",
    () =>
      (_, from: Numeric, to: Numeric, step = numericOf(1)) =>
        numerics(from, to, step as Numeric),
  ),
  setOf(
    "generate_series(timestamp, timestamp, interval) timestamp",
    () => (env, from: bigint, to: bigint, step: Interval) => timestamps(from, to, step, addToTimestamp, env),
  ),
  setOf("generate_series(timestamptz, timestamptz, interval) timestamptz", () => instants, stable),
];
