/**
 * `saga()`: a business process as an async function with named steps.
 * Source  Garcia-Molina & Salem 1987 (Sagas).
 */

import { checkKnownOptions, isAtLeast, isPositive } from "../base/known-options.ts";
import { DEPTH_MAX } from "./chain-depth.ts";
import type { Saga, SagaFunction, StandardSchema } from "./context.ts";
import type { ErrorClass } from "./error-record.ts";
import { type CommittedEvent, type EventLimits, type EventSource, resolvedSource } from "./event-source.ts";
import { invalid } from "./failure.ts";
import { checkName, NAME_MAX } from "./names.ts";
import { retryOf } from "./run/retry-rule.ts";
import { functionOf, type ListedStep, type StepResults } from "./step-list.ts";

export { checkName, NAME_MAX };

export interface SagaOptions<I> {
  /**
   * Increment this when the function requests different steps, or the same steps in a different order. A run keeps the
   * version that it started with, so that version must stay registered. Default 1.
   */
  readonly version?: number;
  /** Validates the input when a run starts. */
  readonly input?: StandardSchema<I>;
  /** The time in milliseconds after which a run is cancelled, unless it has passed its pivot. Default: none. */
  readonly deadlineMs?: number;
  /**
   * Starts a run for each change of a table's rows or a bucket's files, with a `TableEvent` or a `FileEvent` as its
   * input. The subscription begins when an engine with this saga first opens, and lasts until it is removed.
   */
  readonly on?: EventSource;
  /**
   * The longest chain of runs in which a SQL step of each has started the next, for example through a trigger. A run
   * beyond it is parked. Default 16; it may be `Infinity`.
   */
  readonly maxDepth?: number;
  /**
   * Error classes that `instanceof` must recognize in errors that come from the journal. They are matched by their
   * names, and restored without calling their constructors.
   */
  readonly errors?: readonly ErrorClass[];
}

/** Any saga, where its types do not matter. */
// oxlint-disable-next-line typescript/no-explicit-any -- a list of sagas with different inputs has no other type
export type AnySaga = Saga<any, unknown>;

/** PostgreSQL's `integer`. */
export const VERSION_MAX: number = 2 ** 31 - 1;
const options = [
  "version",
  "input",
  "deadlineMs",
  "errors",
  "on",
  "maxDepth",
] as const satisfies readonly (keyof SagaOptions<unknown>)[];

/**
 * Defines a durable workflow. After a crash the function is replayed from the beginning, and completed steps return
 * their recorded results. Put side effects and anything nondeterministic in a step.
 *
 * A list of steps may be given instead of a function. They run in order, and the result contains their results by name.
 * Throws `AlthingError` REQUEST_INVALID for an invalid name or option.
 *
 * ```ts
 * const order = saga("order", async (ctx, order: Order) => {
 *   await ctx.step("pay", (attempt) => pay(order, attempt.key), { compensate: (attempt) => refund(attempt.key) });
 *   await ctx.step("ship", (attempt) => ship(order, attempt.key));
 * });
 * ```
 */
export function saga<I, O>(name: string, run: SagaFunction<I, O>): Saga<I, O>;
export function saga<I, O>(name: string, options: SagaOptions<I>, run: SagaFunction<I, O>): Saga<I, O>;
export function saga<I>(name: string, steps: readonly ListedStep<I>[]): Saga<I, StepResults>;
export function saga<I>(name: string, options: SagaOptions<I>, steps: readonly ListedStep<I>[]): Saga<I, StepResults>;
export function saga<I>(
  name: string,
  given: SagaOptions<I> | SagaFunction<I, unknown> | readonly ListedStep<I>[],
  run?: SagaFunction<I, unknown> | readonly ListedStep<I>[],
): Saga<I, unknown> {
  const isShort = typeof given === "function" || isList(given);
  const chosen = isShort ? {} : given;
  const process = isShort ? given : run;
  const doing = `define the saga ${name}`;
  checkName(doing, name);
  if (isShort && run !== undefined) throw invalid(doing, "its options must come before the function or the steps");
  const program = isList(process) ? listed(doing, process) : process;
  if (typeof program !== "function") throw invalid(doing, "its last argument must be the function, or a list of steps");
  checkKnownOptions(doing, chosen, options);
  const { version = 1, input, deadlineMs, errors = [], on, maxDepth = DEPTH_MAX } = chosen;
  if (!Number.isInteger(version) || version < 1 || version > VERSION_MAX) {
    throw invalid(doing, `version must be an integer from 1 to ${VERSION_MAX}`);
  }
  if (deadlineMs !== undefined && !isPositive(deadlineMs)) throw invalid(doing, "deadlineMs must be a number above 0");
  if (!isAtLeast(maxDepth, 1)) throw invalid(doing, "maxDepth must be a number of at least 1");
  if (!Array.isArray(errors) || !errors.every(isErrorClass)) throw invalid(doing, "errors must list classes of Error");
  if (new Set(errors.map((one: ErrorClass) => one.name)).size < new Set(errors).size)
    throw invalid(doing, "two classes in errors have the same name");
  const defined = { name, version, errors, deadlineMs, maxDepth, schema: input, run: program };
  if (on === undefined) return defined;
  return { ...defined, on: resolvedSource(doing, on), schema: withDepthLimit(input, on) };
}

const isErrorClass = (given: unknown): boolean => typeof given === "function" && given.prototype instanceof Error;
const isList = (given: unknown): given is readonly ListedStep<never>[] => Array.isArray(given);

function listed<I>(doing: string, steps: readonly ListedStep<I>[]): SagaFunction<I, StepResults> {
  if (steps.length === 0) throw invalid(doing, "the list of steps is empty");
  for (const step of steps) {
    checkName(doing, step.name);
    checkKnownOptions(`${doing}: step ${step.name}`, step, ["name", "action", "compensate", "retry", "timeoutMs"]);
    retryOf(`${doing}: step ${step.name}`, step);
  }
  const names = steps.map(({ name }) => name);
  const duplicate = names.find((name, index) => names.indexOf(name) < index);
  if (duplicate !== undefined) throw invalid(doing, `two steps have the name ${duplicate}`);
  return functionOf(steps);
}

/** Fails with AlthingError REQUEST_INVALID. */
export async function checkedInput<I>(saga: Saga<I, unknown>, input: I): Promise<I> {
  if (saga.schema === undefined) return input;
  const result = await saga.schema["~standard"].validate(input);
  if (result.issues === undefined) return result.value;
  const reason = result.issues.map((issue) => issue.message).join("; ");
  throw invalid(`start the saga ${saga.name}`, `its input is wrong: ${reason}`);
}

/** saga-event/bounded-depth. A worker parks a run whose input this schema rejects. */
function withDepthLimit<I>(
  schema: StandardSchema<I> | undefined,
  { maxDepth = DEPTH_MAX }: EventLimits,
): StandardSchema<I> {
  return {
    "~standard": {
      version: 1,
      vendor: "althing",
      validate: (input: unknown) => {
        const { depth = 1 }: Partial<CommittedEvent> = input ?? {};
        // Without a schema, the input is what the saga's author declares.
        if (!(depth > maxDepth)) return schema?.["~standard"].validate(input) ?? { value: input as I };
        const cause = `a chain of ${depth - 1} runs has caused its event, so a saga probably triggers itself in a loop`;
        return { issues: [{ message: `${cause}; cancel the run, or raise on.maxDepth and resume it` }] };
      },
    },
  };
}
