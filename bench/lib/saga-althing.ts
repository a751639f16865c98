/** Althing's sagas for `npm run bench saga`. */
import { existsSync } from "node:fs";
import { type PeerOptions, type SagaPeer, STEP, TOGETHER } from "./saga-peer.ts";

/** As built for the package if it is there, because a program does not start from TypeScript: removing types takes longer than everything else. */
const built = new URL("../../dist/bundle/saga.js", import.meta.url);
const isBuilt = existsSync(built);
const { connect } = (await import(
  isBuilt ? new URL("client.js", built).href : "../../src/client.ts"
)) as typeof import("../../src/client.ts");
const { SagaAbort, openEngine, saga } = (await import(
  isBuilt ? built.href : "../../src/saga.ts"
)) as typeof import("../../src/saga.ts");

export async function openAlthing({ url, isHanging, stepped, woken, hanging }: PeerOptions): Promise<SagaPeer> {
  const undone = new Map<string, number>();
  const steps = saga("steps", async (ctx, count: number) => {
    let done = 0;
    for (let i = 0; i < count; i++) done += await ctx.step(STEP, () => 1);
    return done;
  });
  const undo = saga("undo", async (ctx) => {
    const compensate = (): void => void undone.set(ctx.run, (undone.get(ctx.run) ?? 0) + 1);
    for (let i = 0; i < 5; i++) await ctx.step(STEP, () => i, { compensate });
    throw new SagaAbort("it is full");
  });
  const fan = saga("fan", async (ctx, count: number) => {
    const items = Array.from({ length: count }, (_, i) => i);
    return (await ctx.map(items, (c, i) => c.step(STEP, () => i), { concurrency: count })).length;
  });
  const long = saga("long", async (ctx, { alone, together }: { readonly alone: number; readonly together: number }) => {
    let done = 0;
    const one = (): number => {
      stepped();
      return 1;
    };
    const page = Array.from({ length: TOGETHER }, () => 1);
    for (let i = 0; i < alone; i++) done += await ctx.step("first", one);
    for (let i = 0; i < together; i += TOGETHER) done += (await ctx.map(page, (c) => c.step(STEP, one))).length;
    for (let i = 0; i < alone; i++) done += await ctx.step("last", one);
    return done;
  });
  const sleep = saga("sleep", async (ctx, untilMs: number) => {
    await ctx.step(STEP, () => 1);
    await ctx.sleep(untilMs - ctx.now());
    woken(Date.now() - untilMs);
  });
  const half = saga("half", async (ctx) => {
    const first = await ctx.step("first", () => 1);
    const second = await ctx.step("second", () => {
      if (!isHanging) return 1;
      hanging();
      return new Promise<number>(() => undefined);
    });
    return first + second;
  });
  const isPostgres = url.startsWith("postgres:");
  const client = isPostgres ? undefined : await connect(url);
  const engine = await openEngine(client ?? url, { sagas: [steps, undo, fan, long, sleep, half] });
  let rows = 0;
  return {
    commits: async (count) => {
      for (let i = 0; i < count; i++) await client?.db.put(["floor", process.pid, rows++], STEP);
    },
    steps: async (count) => await (await engine.start(steps, count)).result(),
    fan: async (count) => await (await engine.start(fan, count)).result(),
    long: async (alone, together) => await (await engine.start(long, { alone, together })).result(),
    undo: async () => {
      const run = await engine.start(undo, undefined);
      await run.result().catch(() => undefined);
      return undone.get(run.id) ?? 0;
    },
    sleep: async (id, untilMs) => {
      await engine.start(sleep, untilMs, { id });
    },
    half: async (id) => {
      await engine.start(half, undefined, { id });
    },
    end: async (id) => (await engine.run(id).result()) as number,
    close: async () => {
      await engine.close();
      await client?.close();
    },
  };
}
