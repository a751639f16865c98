/** A saga without branches as a list of steps. It becomes an ordinary function, so its journal is the same. */
import type { Attempt, SagaFunction, StepOptions } from "./context.ts";

/** The results of the steps so far, by name. */
export type StepResults = Readonly<Record<string, unknown>>;

export interface ListedStep<I> extends StepOptions<unknown, I> {
  readonly name: string;
  readonly action: (attempt: Attempt, context: { readonly input: I; readonly results: StepResults }) => unknown;
}

export function functionOf<I>(steps: readonly ListedStep<I>[]): SagaFunction<I, StepResults> {
  return async (ctx, input) => {
    let results: StepResults = {};
    for (const { name, action, ...options } of steps) {
      const context = { input, results };
      const result = await ctx.step(name, (attempt) => action(attempt, context), options);
      results = { ...results, [name]: result }; // an assignment would drop `__proto__`
    }
    return results;
  };
}
