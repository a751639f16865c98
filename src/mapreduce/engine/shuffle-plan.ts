/** What the engine knows of a job between map and reduce: how records travel, which are one group, and how they are combined. */
import { AlthingError } from "../../base/errors.ts";
import type { Aggregate } from "../aggregates.ts";
import { type Codec, f64, type KeyCodec } from "../codecs.ts";
import type { AnyJob } from "../job.ts";

/** Sums have a name, because adding is much faster than a call. */
export type NumberMerge = "sum" | ((a: number, b: number) => number);

export interface ShufflePlan {
  readonly key: KeyCodec<unknown>;
  readonly value: Codec<unknown>;
  /** Records whose keys are equal in so many elements are one group. Undefined: in the whole key. */
  readonly groupBy: number | undefined;
  /** Makes what travels out of an emitted value. Undefined: it travels as it is. */
  readonly start: ((value: unknown) => unknown) | undefined;
  /** Makes one value of those with the same key. */
  readonly combine: ((values: Iterable<unknown>, key: unknown) => unknown) | undefined;
  /** Whether `combine` looks at the key, which then has to be decoded for each group. */
  readonly needsKey: boolean;
  /** The same for two numbers: then partial results are kept in a table. */
  readonly mergeNumbers: NumberMerge | undefined;
  /** Makes the result out of what has travelled, if an aggregate is the job's reduce. */
  readonly aggregate: Aggregate<unknown, unknown> | undefined;
}

export function shufflePlan(job: AnyJob): ShufflePlan {
  const { key, value, groupBy, combine, reduce } = job;
  const reducer = reduce !== undefined && "tag" in reduce ? reduce : undefined;
  const combiner = combine !== undefined && "tag" in combine ? combine : undefined;
  if (combiner !== undefined && !combiner.isValue && combiner.tag !== reducer?.tag) {
    throw new AlthingError(
      "REQUEST_INVALID",
      `Cannot combine with ${combiner.tag}(): its result has another type than its input. Use it only as reduce; the engine combines automatically`,
    );
  }
  // An aggregate knows its partial results. A combine of another kind works on the job's own values, and the aggregate comes last.
  if (reducer !== undefined && (combine === undefined || combiner?.tag === reducer.tag)) {
    return {
      key,
      value: reducer.state,
      groupBy,
      start: reducer.isValue ? undefined : (item) => reducer.start(item),
      // A group may span several keys. Each key has its own partial result, and `merge` joins them in order.
      combine: (states) => mergeAll(reducer, states),
      needsKey: false,
      mergeNumbers: reducer.isNumber ? numberMerge(reducer) : undefined,
      aggregate: reducer,
    };
  }
  // The table writes numbers as `f64` does, so another codec for the values goes without it.
  const mergeNumbers = combiner?.isNumber === true && value === f64 ? numberMerge(combiner) : undefined;
  const needsKey = combine !== undefined && combiner === undefined;
  return { key, value, groupBy, start: undefined, combine, needsKey, mergeNumbers, aggregate: undefined };
}

function numberMerge(aggregate: Aggregate<unknown, unknown>): NumberMerge {
  if (aggregate.tag === "sum" || aggregate.tag === "count") return "sum";
  return (a, b) => aggregate.merge(a, b) as number; // it has `isNumber`
}

export function mergeAll(aggregate: Aggregate<unknown, unknown>, states: Iterable<unknown>): unknown {
  let all: { readonly state: unknown } | undefined;
  for (const state of states) all = { state: all === undefined ? state : aggregate.merge(all.state, state) };
  return all?.state;
}
