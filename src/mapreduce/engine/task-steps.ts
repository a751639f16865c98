/**
 * Lets a task wait for a job's promises. A task is a generator, so a job without async functions runs synchronously.
 *
 * job-hooks/teardown-once. If `setup` has returned, `teardown` runs once, after the last record or the first failure.
 *     The task's output is complete only after it.
 */
import type { AnyJob, TaskContext } from "../job.ts";
import { functionError, loadEncoders } from "./task.ts";

/** Yields a promise to wait for it, and receives its rejection as an exception. */
export type TaskSteps<T> = Generator<Promise<unknown> | undefined, T, void>;

export async function runAwaiting<T>(steps: TaskSteps<T>): Promise<T> {
  let step = steps.next();
  while (step.done !== true) {
    step =
      step.value === undefined
        ? steps.next()
        : await step.value.then(
            () => steps.next(),
            (error: unknown) => steps.throw(error),
          );
  }
  return step.value;
}

/** job-hooks/teardown-once. `body` receives the context with the result of `setup`. */
export function* withHooks<T>(
  job: AnyJob,
  initial: TaskContext,
  body: (context: TaskContext) => TaskSteps<T>,
): TaskSteps<T> {
  yield loadEncoders([job.output, ...Object.values(job.outputs)]);
  const state = yield* hook(`set up the ${initial.phase} task`, () => job.setup?.(initial));
  const context = { ...initial, state };
  const teardown = (): TaskSteps<unknown> => hook(`tear down the ${initial.phase} task`, () => job.teardown?.(context));
  let result: T;
  try {
    result = yield* body(context);
  } catch (error) {
    try {
      yield* teardown();
    } catch {
      // The first error is the cause, and must not be replaced.
    }
    throw error;
  }
  yield* teardown();
  return result;
}

const retriableErrors = new WeakSet<Error>();

/** Marks an error of a built-in `setup`, so that it fails the attempt and not the job. */
export function retriable(error: Error): Error {
  retriableErrors.add(error);
  return error;
}

function* hook(doing: string, call: () => unknown): TaskSteps<unknown> {
  try {
    let result = call();
    if (isThenable(result)) yield Promise.resolve(result).then((value) => (result = value));
    return result;
  } catch (error) {
    throw error instanceof Error && retriableErrors.has(error) ? error : functionError(doing, error);
  }
}

const isThenable = (value: unknown): value is PromiseLike<unknown> =>
  typeof value === "object" && value !== null && "then" in value && typeof value.then === "function";
