/** A saga file for tests of `althing saga run`. */
import { SagaAbort, saga } from "../../saga.ts";

export const greet = saga("greet", (ctx, name: string) => ctx.step("greet", () => `Hello ${name}`));

export const refuse = saga("refuse", () => Promise.reject(new SagaAbort("not today")));

/** Like `trip` of the tests, without its hotel. */
export const shorter = saga("trip", async (ctx) => {
  await ctx.step("flight", () => "A1", { compensate: () => undefined });
  return await ctx.signal<string>("approval");
});
