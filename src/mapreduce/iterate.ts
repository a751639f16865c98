/** Repeats a job as the stages of a pipeline, for algorithms such as PageRank and connected components. */
import { AlthingError } from "../base/errors.ts";
import { checkKnownOptions } from "../base/known-options.ts";
import type { Job } from "./job.ts";

export interface IterateOptions {
  /** The number of rounds, at most 1,000. */
  readonly rounds: number;
  /** Skips the remaining rounds after one that has not incremented this counter. */
  readonly whileCounted?: string;
}

const ROUNDS_MAX = 1_000;

/**
 * Returns one stage for each round. Each reads the output of the previous one.
 *
 * ```ts
 * export default [prepare, ...iterate(propagate, { rounds: 50, whileCounted: "changed" }), report];
 * ```
 */
export function iterate<R, K, V, S>(
  round: Job<R, K, V, S> | ((index: number) => Job<R, K, V, S>),
  options: IterateOptions,
): readonly Job<R, K, V, S>[] {
  checkKnownOptions("iterate the job", options, ["rounds", "whileCounted"]);
  const { rounds, whileCounted } = options;
  if (!(Number.isInteger(rounds) && rounds >= 1 && rounds <= ROUNDS_MAX))
    throw invalid(`\`rounds\` must be an integer from 1 to ${ROUNDS_MAX}, and is ${rounds}`);
  if (whileCounted !== undefined && typeof whileCounted !== "string")
    throw invalid("`whileCounted` must be the name of a counter");
  return Array.from({ length: rounds }, (_, index) => {
    const stage = typeof round === "function" ? round(index) : index < rounds - 1 ? withoutOutputPath(round) : round;
    if (stage.input.every(({ paths }) => paths.length > 0))
      throw invalid("all its inputs name files, so no round would read the previous one; remove the path of one");
    return index === 0 || whileCounted === undefined ? stage : Object.freeze({ ...stage, ifCounted: whileCounted });
  });
}

/** The path is for the result of the last round. A pipeline rejects it on any other stage. */
const withoutOutputPath = <R, K, V, S>(job: Job<R, K, V, S>): Job<R, K, V, S> =>
  Object.freeze({ ...job, output: { ...job.output, path: undefined } });

const invalid = (reason: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot iterate the job: ${reason}`);
