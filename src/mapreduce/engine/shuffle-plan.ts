/** The engine's plan for a job's shuffle: how records are encoded, grouped and combined. */
import { AlthingError } from "../../base/errors.ts";
import type { Aggregate } from "../aggregates.ts";
import { type Codec, f64, type KeyCodec } from "../codecs.ts";
import type { AnyJob } from "../job.ts";

/** Sums are a special case, because an inline addition is much faster than a call. */
export type NumberMerge = "sum" | ((a: number, b: number) => number);

export interface ShufflePlan {
  readonly key: KeyCodec<unknown>;
  readonly value: Codec<unknown>;
  /** Records whose keys agree in this many leading elements form a group. Undefined: the whole key. */
  readonly groupBy: number | undefined;
  /** Converts an emitted value to its shuffled form. Undefined: no conversion. */
  readonly start: ((value: unknown) => unknown) | undefined;
  /** Combines the values of one key. */
  readonly combine: ((values: Iterable<unknown>, key: unknown) => unknown) | undefined;
  /** Whether `combine` uses the key, which must then be decoded for each group. */
  readonly needsKey: boolean;
  /** Combines two numbers. If set, partial results are stored in a hash table. */
  readonly mergeNumbers: NumberMerge | undefined;
  /** Computes the result from the shuffled states, if the job's reduce is an aggregate. */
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
  if (reducer !== undefined) {
    if (combine !== undefined && combiner?.tag !== reducer.tag) {
      const next = "Remove `combine`, or write `reduce` as a function";
      const why = `the aggregate ${reducer.tag}() in \`reduce\` combines values itself`;
      throw new AlthingError("REQUEST_INVALID", `Cannot use another combiner: ${why}. ${next}`);
    }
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
  // The table writes numbers as `f64` does, so it cannot be used with another value codec.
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
