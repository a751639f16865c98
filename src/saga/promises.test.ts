/** What `docs/guide/sagas.md` promises for when something fails, as far as no other test has it. */
import { describe, expect, it } from "vitest";
import { attemptScope } from "../host/attempt-scope.ts";
import type { Saga, SagaContext, StandardSchema } from "./context.ts";
import { SagaAbort } from "./failure.ts";
import type { Journal } from "./journal.ts";
import { saga } from "./saga.ts";
import { SagaRig } from "./testing/saga-rig.ts";

describe("a deadline", () => {
  const open = async (isPaid: boolean) => {
    const rig = new SagaRig();
    const done: string[] = [];
    const order = saga("order", { deadlineMs: 10_000 }, async (ctx) => {
      await ctx.step("hold", () => void done.push("hold"), { compensate: () => void done.push("release") });
      if (isPaid) await ctx.pivot("pay", () => void done.push("pay"));
      await ctx.signal("end", { timeoutMs: 20_000 });
    });
    const first = await rig.engine([order]);
    const { id } = await rig.until(first.start(order, undefined));
    const beganMs = rig.clock.monotonicMs();
    await rig.clock.advance(6_000);
    await rig.until(first.close());
    const second = await rig.engine([order]);
    const end = await rig.until(
      second
        .run(id)
        .result()
        .then(
          () => "completed",
          (error: unknown) => error,
        ),
    );
    return { done, end, tookMs: rig.clock.monotonicMs() - beganMs };
  };
  it("is that of the run, also if another process continues: then everything is undone", async () => {
    const { done, end, tookMs } = await open(false);
    expect(end).toMatchObject({ code: "SAGA_ABORTED", message: expect.stringContaining("a deadline of 10000 ms") });
    expect(done).toEqual(["hold", "release"]);
    expect(tookMs).toBeLessThan(12_000);
  });
  it("does nothing after the pivot", async () => {
    const { done, end, tookMs } = await open(true);
    expect([end, done]).toEqual(["completed", ["hold", "pay"]]);
    expect(tookMs).toBeGreaterThan(19_000);
  });
});

it("a compensation that fails is repeated without end, and after ten attempts an operator is notified", async () => {
  const rig = new SagaRig();
  let attempts = 0;
  const trip = saga("trip", async (ctx) => {
    const undo = () => (++attempts < 12 ? Promise.reject(new Error("the airline is closed")) : undefined);
    await ctx.step("flight", () => "saga-service/signed-only", { compensate: undo });
    await ctx.signal("never");
  });
  const engine = await rig.engine([trip]);
  const run = await rig.until(engine.start(trip, undefined));
  await rig.clock.advance(100);
  await rig.until(run.cancel());
  while (attempts < 10) await rig.clock.advance(100);
  await rig.clock.advance(100);
  const reason = expect.stringContaining('the compensation of "flight" failed 10 times: the airline is closed');
  expect(await rig.until(run.status())).toMatchObject({ status: "stuck", note: reason });
  expect(rig.events).toContainEqual({ type: "run-stuck", run: run.id, saga: "trip", reason });
  expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_ABORTED" });
  expect(attempts).toBe(12);
  expect(rig.events.filter(({ type }) => type === "run-stuck")).toHaveLength(1);
});

describe("a run that is paused", () => {
  const open = async () => {
    const rig = new SagaRig();
    const done: string[] = [];
    const order = saga("order", async (ctx) => {
      await ctx.step("hold", () => void done.push("hold"), { compensate: () => void done.push("release") });
      await ctx.signal("end");
    });
    // Writes take 20 ms.
    const slow = (journal: Journal): Journal =>
      new Proxy(journal, {
        get: (target, name) => {
          const member: unknown = Reflect.get(target, name);
          if (typeof member !== "function") return member;
          return async (...given: readonly unknown[]) => {
            if (name === "write") await new Promise<void>((resolve) => void rig.clock.timer(20, resolve));
            return (await member.apply(target, given)) as unknown;
          };
        },
      });
    const engine = await rig.engine([order], { queues: { one: { concurrency: 1 } } }, slow);
    return { rig, done, order, engine };
  };
  it.each([0, 10, 30, 1_000])("and cancelled %i ms later is undone", async (ms) => {
    const { rig, done, order, engine } = await open();
    const run = await rig.until(engine.start(order, undefined));
    await rig.clock.advance(1_000);
    await rig.until(run.pause());
    if (ms > 0) await rig.clock.advance(ms);
    await rig.until(run.cancel());
    expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_ABORTED" });
    expect(done).toEqual(["hold", "release"]);
  });
  it("and cancelled before it begins is undone", async () => {
    const { rig, done, order, engine } = await open();
    for (const id of ["1", "2"]) await rig.until(engine.start(order, undefined, { id, queue: "one" }));
    await rig.clock.advance(1_000);
    await rig.until(engine.run("2").pause());
    await rig.until(engine.run("2").cancel());
    expect(await rig.failureOf(engine.run("2").result())).toMatchObject({ code: "SAGA_ABORTED" });
    expect(done).toEqual(["hold"]);
  });
  it.each([0, 10, 1_000])("and again %i ms later is resumed once", async (ms) => {
    const { rig, order, engine } = await open();
    const run = await rig.until(engine.start(order, undefined));
    await rig.clock.advance(1_000);
    await rig.until(run.pause());
    if (ms > 0) await rig.clock.advance(ms);
    await rig.until(run.pause());
    await rig.clock.advance(1_000);
    await rig.until(run.resume());
    await rig.clock.advance(1_000);
    expect(await rig.until(run.status())).toMatchObject({ status: "running" });
  });
});

it("ended runs are deleted after `retentionMs`, and others stay", async () => {
  const rig = new SagaRig();
  const wait = saga("wait", (ctx, ms: number) => ctx.sleep(ms));
  const engine = await rig.engine([wait], { retentionMs: 60_000 });
  const short = await rig.until(engine.start(wait, 10));
  const long = await rig.until(engine.start(wait, 3_600_000));
  await rig.clock.advance(30_000);
  expect(await rig.until(short.status())).toMatchObject({ status: "completed" });
  await rig.clock.advance(200_000);
  expect(await rig.failureOf(short.status())).toMatchObject({ code: "NOT_FOUND" });
  expect(await rig.until(long.status())).toMatchObject({ status: "running" });
});

describe("what no journal can hold does not keep the other runs of the process waiting", () => {
  const open = async (bad: Saga<number, unknown>) => {
    const rig = new SagaRig("database");
    const good = saga("good", (ctx) => ctx.step("step", () => "good"));
    const engine = await rig.engine([good, bad]);
    const run = await rig.until(engine.start(bad, 9));
    await rig.clock.advance(2_000);
    const other = await rig.until(engine.start(good, undefined));
    expect(await rig.until(other.result(), 10_000)).toBe("good");
    return { rig, run };
  };
  it("when the details of an abort are endless", async () => {
    const page = { page: "x".repeat(9_000_000) };
    const { rig, run } = await open(
      saga("bad", (ctx) => ctx.step("no", () => Promise.reject(new SagaAbort("no", page)))),
    );
    expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_ABORTED", details: { reason: "no" } });
  });
  it("when the id of a child of a child of a child becomes too long", async () => {
    const tree: Saga<number, unknown> = saga("tree", async (ctx, depth: number) =>
      depth === 0 ? "leaf" : await ctx.child("long name ".repeat(12), tree, depth - 1),
    );
    const { rig } = await open(tree);
    const reason = expect.stringContaining("Cannot start the saga tree as a child");
    expect(rig.events).toContainEqual(expect.objectContaining({ type: "run-parked", reason }));
  });
});

it("a process that can take no more runs says so once", async () => {
  const rig = new SagaRig();
  const wait = saga("wait", (ctx) => ctx.signal("end"));
  const engine = await rig.engine([wait], { maxRuns: 2, evictAfterMs: Number.POSITIVE_INFINITY });
  const runs = [];
  for (let i = 0; i < 3; i++) runs.push(await rig.until(engine.start(wait, undefined)));
  await rig.clock.advance(5_000);
  expect(rig.events.filter(({ type }) => type === "worker-full")).toEqual([{ type: "worker-full", runs: 2 }]);
  for (const run of runs) await rig.until(run.signal("end"));
  for (const run of runs) await rig.until(run.result());
});

it("a run does not begin with a wrong input, or under the id of another saga's run", async () => {
  const rig = new SagaRig();
  const validate = (value: unknown) =>
    typeof value === "number" ? { value } : { issues: [{ message: "it must be a number" }] };
  const schema: StandardSchema<number> = { "~standard": { version: 1, vendor: "test", validate } };
  const count = saga("count", { input: schema }, (_, from: number) => Promise.resolve(from));
  const other = saga("other", () => Promise.resolve(1));
  const engine = await rig.engine([count, other]);
  const untyped: unknown = "seven";
  expect(await rig.failureOf(engine.start(count, untyped as number, { id: "c" }))).toMatchObject({
    code: "REQUEST_INVALID",
    message: "Cannot start the saga count: its input is wrong: it must be a number",
  });
  expect(await rig.failureOf(engine.run("c").status())).toMatchObject({ code: "NOT_FOUND" });
  await rig.until((await rig.until(engine.start(count, 7, { id: "c" }))).result());
  expect(await rig.failureOf(engine.start(other, undefined, { id: "c" }))).toMatchObject({ code: "CONFLICT" });
});

describe("a step that begins another step", () => {
  it("gets an error, because no replay would request it after a crash", async () => {
    const rig = new SagaRig();
    rig.services = { attempts: attemptScope };
    const nested = saga("nested", (ctx) => ctx.step("outer", () => ctx.step("inner", () => 1)));
    const engine = await rig.engine([nested]);
    const run = await rig.until(engine.start(nested, undefined));
    const message = expect.stringContaining('Cannot begin "inner" inside of another step');
    expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_PARKED", message });
  });
  it.each<readonly [string, (ctx: SagaContext) => Promise<unknown>]>([
    ["map", (ctx) => ctx.map([1], (_, item) => Promise.resolve(item))],
    ["all", (ctx) => ctx.all({ one: () => Promise.resolve(1) })],
    ["inner", (ctx) => ctx.scope("inner", () => Promise.resolve(1))],
    ["checkpoint", (ctx) => ctx.checkpoint(undefined)],
  ])("gets it also from %s, which would shift later paths or never return", async (name, call) => {
    const rig = new SagaRig();
    rig.services = { attempts: attemptScope };
    const nested = saga("nested", (ctx) => ctx.step("outer", () => call(ctx)));
    const engine = await rig.engine([nested]);
    const run = await rig.until(engine.start(nested, undefined));
    const message = expect.stringContaining(`Cannot begin "${name}" inside of another step`);
    expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_PARKED", message });
  });
  it.each(["uuid", "random"] as const)("gets an error from ctx.%s, which would shift later values", async (name) => {
    const rig = new SagaRig();
    rig.services = { attempts: attemptScope };
    const drawing = saga("drawing", (ctx) => ctx.step("draw", () => ctx[name]()));
    const engine = await rig.engine([drawing]);
    const run = await rig.until(engine.start(drawing, undefined));
    const message = expect.stringContaining(`Cannot call ctx.${name}() inside a step`);
    expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_PARKED", message });
  });
  it("may read ctx.now, which leaves the times of the saga function the same in a replay", async () => {
    const rig = new SagaRig();
    rig.services = { attempts: attemptScope };
    const seen: number[] = [];
    const stamped = saga("stamped", async (ctx) => {
      const first = await ctx.step("stamp", () => ctx.now());
      await ctx.sleep(1_000);
      const second = ctx.now();
      seen.push(second);
      await ctx.signal("end");
      return second - first;
    });
    const first = await rig.engine([stamped]);
    await rig.until(first.start(stamped, undefined, { id: "a" }));
    await rig.clock.advance(3_000);
    await rig.until(first.close());
    const run = (await rig.engine([stamped])).run("a");
    await rig.until(run.signal("end"));
    expect(await rig.until(run.result())).toBeGreaterThanOrEqual(1_000);
    expect(seen).toEqual([seen[0], seen[0]]);
  });
  it("may do so in another run, and in the same one after a checkpoint", async () => {
    const rig = new SagaRig();
    rig.services = { attempts: attemptScope };
    const other = saga("other", (ctx) => ctx.step("work", () => "done"));
    const months = saga("months", async (ctx, month: number): Promise<string> => {
      const result = await ctx.step("other", async () => await (await engine.start(other, undefined)).result());
      return month === 3 ? result : await ctx.checkpoint(month + 1);
    });
    const engine = await rig.engine([other, months]);
    expect(await rig.until((await rig.until(engine.start(months, 1))).result())).toBe("done");
  });
});

it("a caller that waits for a run that no process has capacity for is notified why, once", async () => {
  const rig = new SagaRig();
  const known = saga("known", (ctx) => ctx.signal("never"));
  const engine = await rig.engine([known], { maxRuns: 1, evictAfterMs: Number.POSITIVE_INFINITY });
  await rig.until(engine.start(known, undefined));
  const run = await rig.until(engine.start(known, undefined));
  run.result().catch(() => undefined); // when the test ends
  await rig.clock.advance(90_000);
  const reason = "no process that has registered known, version 1 has capacity for it";
  expect(rig.events).toEqual([
    { type: "worker-full", runs: 1 },
    { type: "run-unserved", run: run.id, saga: "known", reason },
  ]);
});
