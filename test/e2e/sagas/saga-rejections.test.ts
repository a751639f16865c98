/** Promises that a saga derives from its calls and does not await, in a process with the default handling of Node.js. */
import { spawnSync } from "node:child_process";
import { expect, it } from "vitest";

const sourceOf = (path: string): string => JSON.stringify(new URL(`../../../src/${path}`, import.meta.url).href);

/** Executes a run of each function, one after the other, and prints how it ended. */
function execute(functions: string) {
  const program = `
    import { SagaAbort, openEngine, saga } from ${sourceOf("saga.ts")};
    import { memoryDatabase } from ${sourceOf("saga-testing.ts")};
    const fail = (ctx, name) => ctx.step(name, () => Promise.reject(new SagaAbort("nö")));
    const wait = async (ctx) => void (await ctx.signal("später"));
    const sagas = Object.entries(${functions}).map(([name, run]) => saga(name, run));
    const engine = await openEngine({ db: memoryDatabase() }, { sagas });
    for (const one of sagas) {
      const run = await engine.start(one, undefined);
      if (one.name === "cancelled") setTimeout(() => void run.cancel(), 50);
      console.log(one.name, await run.result().catch((error) => error.code));
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    await engine.close();
    console.log("listeners", process.listenerCount("unhandledRejection"));`;
  const options = { encoding: "utf8", timeout: 60_000 } as const;
  return spawnSync(process.execPath, ["--input-type=module", "--eval", program], options);
}

it("a cancellation or failure that reaches a derived promise does not end the process", () => {
  const { status, stdout, stderr } = execute(`{
    compensated: async (ctx) => { ctx.sleep(1e6).then(() => 1); await fail(ctx, "a"); },
    cancelled: async (ctx) => { const later = wait(ctx); await ctx.sleep(1e6); await later; },
    loser: async (ctx) => (await ctx.race({ a: (c) => c.sleep(5), b: (c) => (wait(c), c.sleep(1e6)) })).branch,
    wrapped: async (ctx) => { wait(ctx).catch((cause) => { throw new Error("x", { cause }); }); await fail(ctx, "a"); },
    any: async (ctx) => { Promise.any([wait(ctx), ctx.sleep(1e6)]); await fail(ctx, "a"); },
    branch: async (ctx) => { ctx.any({ a: (c) => fail(c, "a") }).then(() => 1); await ctx.sleep(50); return 1; },
    scope: async (ctx) => { ctx.scope("s", (c) => fail(c, "a")).then(() => 1); await ctx.sleep(50); return 2; },
    late: async (ctx) => { const later = fail(ctx, "a").then(() => 1); await ctx.sleep(50); await later; },
  }`);
  expect([status, stdout.trim().split("\n")], stderr).toEqual([
    0,
    [
      "compensated SAGA_ABORTED",
      "cancelled SAGA_ABORTED",
      "loser a",
      "wrapped SAGA_ABORTED",
      "any SAGA_ABORTED",
      "branch 1",
      "scope 2",
      "late SAGA_ABORTED",
      "listeners 0",
    ],
  ]);
});

it("another unhandled rejection at the same moment still ends the process", () => {
  const { status, stderr } = execute(`{
    buggy: async (ctx) => { wait(ctx).catch(() => { throw new TypeError("größe fehlt"); }); await fail(ctx, "a"); },
  }`);
  expect([status, stderr]).toEqual([1, expect.stringContaining("TypeError: größe fehlt")]);
});
