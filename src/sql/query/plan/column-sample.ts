/**
 * Estimates a predicate on one column by evaluating it on the column's most common values and histogram bounds. The
 * predicate's own operator does the comparison, so the other operand may have any type.
 * Source  PostgreSQL 15, src/backend/utils/adt/selfuncs.c: mcv_selectivity() and ineq_histogram_selectivity().
 */
import type { ColumnStatistics } from "../../catalog/relation.ts";
import { findCast } from "../../functions/casts.ts";
import { folded } from "../../values/folding.ts";
import type { SqlEnvironment } from "../../values/sql-environment.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { sizeOf } from "../../values/value-size.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { canSpare, spend } from "../bound/planning-steps.ts";

/** Larger operands are not estimated, because each is compared with 200 values while planning blocks the node. */
const OPERAND_BYTES_MAX = 256;
/** The character comparisons of LIKE that count as one planning step. */
const COMPARISONS_PER_STEP = 32;

export interface ColumnSample {
  readonly type: SqlType;
  readonly frequent: readonly { readonly value: SqlValue; readonly share: number }[];
  readonly histogram: readonly SqlValue[];
  /** The fraction of rows that are neither null nor among the frequent values. */
  readonly restShare: number;
  /** The total size of the values. */
  readonly size: number;
}

const samples = new WeakMap<ColumnStatistics, ColumnSample | undefined>();

/** Returns undefined if the statistics have no values, or values of another type. */
export function sampleOf(
  statistics: ColumnStatistics,
  type: SqlType,
  environment: SqlEnvironment,
): ColumnSample | undefined {
  if (!samples.has(statistics)) {
    let sample: ColumnSample | undefined;
    folded(environment.budget, [], () => {
      const parse = (text: string): SqlValue => type.parse(text, -1, environment);
      const frequent = statistics.frequent.map(({ value, share }) => ({ value: parse(value), share }));
      const restShare = frequent.reduce((left, { share }) => left - share, 1 - statistics.nullShare);
      const histogram = statistics.histogram.map(parse);
      const values = [...frequent.map(({ value }) => value), ...histogram];
      const size = values.reduce((sum: number, value) => sum + sizeOf(value), 0);
      sample = { type, frequent, histogram, restShare: Math.max(0, restShare), size };
      return null;
    });
    samples.set(
      statistics,
      sample !== undefined && sample.frequent.length + sample.histogram.length > 0 ? sample : undefined,
    );
  }
  const sample = samples.get(statistics);
  return sample?.type.oid === type.oid ? sample : undefined;
}

/**
 * The value that an expression has now, if it reads no column or parameter. `now()` counts: an estimate need not hold
 * for later executions. Returns undefined also if it fails or is large.
 */
export function valueNow(e: Expression, environment: SqlEnvironment): SqlValue | undefined {
  spend();
  if (e.type === "constant") return sizeOf(e.value) > OPERAND_BYTES_MAX ? undefined : e.value;
  if (e.type === "relabel" || e.type === "apply-typmod") return valueNow(e.argument, environment);
  if (e.type !== "cast" && (e.type !== "call" || e.call.volatility === "volatile" || !isCheap(e))) return undefined;
  const args = (e.type === "cast" ? [e.argument] : e.args).map((arg) => valueNow(arg, environment));
  if (!args.every((arg) => arg !== undefined)) return undefined;
  if (args.includes(null)) return undefined;
  return folded(environment.budget, args, () =>
    e.type === "cast"
      ? e.cast.convert(environment, args[0] ?? null, e.typmod, e.isExplicit)
      : e.call.evaluate(environment, ...args),
  );
}

/** The binder has folded what it could. Of the rest, only date and time arithmetic is known to be cheap. */
const isCheap = ({ dataType }: Expression): boolean => dataType.category === "D" || dataType.category === "T";

/** Returns undefined if `compute` fails, or takes too many steps: statistics must not make a statement too complex. */
function attempt(environment: SqlEnvironment, steps: number, compute: () => number): number | undefined {
  if (!canSpare(steps)) return undefined;
  spend(steps);
  return folded(environment.budget, [], compute) as number | undefined; // it returns what `compute` does
}

type Test = (value: SqlValue) => boolean;

const frequentShare = ({ frequent }: ColumnSample, test: Test): number =>
  frequent.reduce((sum, { value, share }) => sum + (test(value) ? share : 0), 0);

/** The fraction of rows that equal a constant. `distinct`: the column's number of distinct values. */
export function equalShare(
  sample: ColumnSample,
  test: Test,
  distinct: number,
  environment: SqlEnvironment,
): number | undefined {
  return attempt(environment, sample.frequent.length >> 2, () => {
    const share = frequentShare(sample, test);
    return share > 0 ? share : sample.restShare / Math.max(1, distinct - sample.frequent.length);
  });
}

/** The fraction of rows that pass a LIKE test, which may compare each character with all of `pattern`. */
export function matchShare(
  sample: ColumnSample,
  test: Test,
  pattern: SqlValue,
  environment: SqlEnvironment,
): number | undefined {
  const { frequent, histogram, restShare } = sample;
  const comparisons = sample.size * sizeOf(pattern);
  return attempt(
    environment,
    Math.max(4 * (frequent.length + histogram.length), Math.ceil(comparisons / COMPARISONS_PER_STEP)),
    () => frequentShare(sample, test) + (restShare * (histogram.filter(test).length + 0.25)) / (histogram.length + 0.5),
  );
}

/**
 * The fraction of rows on one side of `bound`. `isLower`: `test` holds for the values above it. `hasOtherOrder`: it
 * follows a locale, for which the histogram is only a sample.
 */
export function boundShare(
  sample: ColumnSample,
  test: Test,
  bound: {
    readonly value: SqlValue;
    readonly type: SqlType;
    readonly isLower: boolean;
    readonly hasOtherOrder?: boolean;
  },
  environment: SqlEnvironment,
): number | undefined {
  const { frequent, histogram, restShare } = sample;
  return attempt(environment, (frequent.length + histogram.length) >> 2, () => {
    if (bound.hasOtherOrder === true)
      return frequentShare(sample, test) + (restShare * (histogram.filter(test).length + 0.5)) / (histogram.length + 1);
    const above = histogram.findIndex((value) => test(value) === bound.isLower);
    const [low, high] = [histogram[above - 1], histogram[above]];
    let below = histogram.length === 0 ? 0.5 : above < 0 ? 1 : 0;
    if (low !== undefined && high !== undefined)
      below = (above - 1 + positionBetween(low, high, sample.type, bound, environment)) / (histogram.length - 1);
    return frequentShare(sample, test) + restShare * (bound.isLower ? 1 - below : below);
  });
}

/** Interpolates within a bucket, from 0 to 1. Values without a distance count as its middle. */
function positionBetween(
  low: SqlValue,
  high: SqlValue,
  type: SqlType,
  bound: { readonly value: SqlValue; readonly type: SqlType },
  environment: SqlEnvironment,
): number {
  const scalar = (value: SqlValue, from: SqlType): number => {
    if (from.category === "N" && from.name !== "money") return Number(from.textOf(value, environment));
    const cast = from.oid === type.oid ? undefined : findCast(from, type, "assignment");
    const same = cast === undefined ? value : cast.convert(environment, value, -1, false);
    return typeof same === "number" || typeof same === "bigint" ? Number(same) : Number.NaN;
  };
  const start = scalar(low, type);
  const position = (scalar(bound.value, bound.type) - start) / (scalar(high, type) - start);
  return Number.isNaN(position) ? 0.5 : Math.min(1, Math.max(0, position));
}
