/** Every function that takes options rejects those it does not know, and does nothing. */

import { expect, it } from "vitest";
import { type WaitOptions } from "../ports/deadline.ts";
import { openEngine } from "../saga.ts";
import { mysqlBarrier, participant, pgBarrier } from "../saga-participant.ts";
import { memoryDatabase, rehearse } from "../saga-testing.ts";
import type { Saga, SagaContext } from "./context.ts";
import type { SagaEngine } from "./engine/saga-engine.ts";
import { rehearse as rehearseWith } from "./rehearsal/rehearse.ts";
import { saga } from "./saga.ts";
import { intercepted, journalKinds, SagaRig } from "./testing/saga-rig.ts";

const unknown = { größe: 1 } as never;
const also = <T extends object>(options: T): T => ({ ...options, größe: 1 });
const nothing = (): undefined => undefined;
const pool = { connect: () => Promise.reject(new Error("it must not connect")) };
const waits = saga("waits", (ctx) => ctx.signal("never"));
const REASON = "there is no option größe";

it.each(["another saga", "itself"])("a rehearsal fails if the run starts %s as a child", async (which) => {
  const parent: Saga<unknown, unknown> = saga("parent", (ctx) =>
    ctx.child("a", which === "itself" ? parent : waits, undefined),
  );
  await expect(rehearse(parent, undefined)).rejects.toThrow(/^Cannot rehearse parent: it starts the child/);
});

it("a rehearsal fails if every attempt outlasts its real time, but not if the run makes progress", async () => {
  const endless = saga("slow", (ctx) => ctx.step("a", () => new Promise<never>(nothing)));
  let nowMs = 0;
  const real = {
    newDatabase: memoryDatabase,
    tick: () => new Promise<void>((resolve) => setImmediate(resolve)),
    afterMicrotasks: (callback: () => void) => void setImmediate(callback),
    nowMs: () => (nowMs += 50),
  };
  await expect(rehearseWith(endless, undefined, {}, real)).rejects.toThrow("more than 100 ms of real time");

  const watching = saga("watching", async (ctx) => {
    const { promise, resolve } = Promise.withResolvers<undefined>();
    const watch = ctx.step("watch", () => promise, { timeoutMs: 3_600_000 });
    for (let i = 0; i < 200; i++) await ctx.sleep(1_000);
    resolve(undefined);
    await watch;
  });
  expect(await rehearseWith(watching, undefined, {}, real)).toMatchObject({ status: "completed" });
});

it("engine.start rejects the name of a saga", async () => {
  const engine = await new SagaRig().engine([waits]);
  await expect(engine.start("waits" as never, undefined)).rejects.toThrow("the result of saga()");
});

it.each<[string, (ctx: SagaContext) => Promise<unknown>, string?]>([
  ["step", (ctx) => ctx.step("a", nothing, unknown)],
  ["step: retry", (ctx) => ctx.step("a", nothing, { retry: unknown })],
  ["step: compensate", (ctx) => ctx.step("a", nothing, { compensate: "/undo" as never }), "must be a function"],
  ["tx", (ctx) => ctx.tx("a", nothing, unknown)],
  ["tx with a pool", (ctx) => ctx.tx("a", pool, nothing, unknown)],
  ["http", (ctx) => ctx.http("a", "https://example.org", unknown)],
  ["child", (ctx) => ctx.child("a", waits, undefined, unknown)],
  ["child: timeoutMs", (ctx) => ctx.child("a", waits, undefined, { timeoutMs: 1 } as never), "no option timeoutMs"],
  ["pivot", (ctx) => ctx.pivot("a", nothing, unknown)],
  ["pivot: compensate", (ctx) => ctx.pivot("a", nothing, { compensate: nothing } as never), "no option compensate"],
  ["lock", (ctx) => ctx.lock("a", unknown)],
  ["lock: a long name", (ctx) => ctx.lock("a".repeat(124)), "at most 123 characters"],
  ["signal", (ctx) => ctx.signal("a", unknown)],
  ["approve", (ctx) => ctx.approve("a", unknown)],
  ["map", (ctx) => ctx.map([1], (c) => c.sleep(1), unknown)],
])("ctx.%s parks the run before it begins anything", async (_, program, expected = REASON) => {
  const { status, reason, entries } = await rehearse(saga("tested", program), undefined);
  expect([status, entries.map(({ type }) => type)]).toEqual(["parked", ["parked"]]);
  expect(reason).toContain(expected);
});

it.each([
  ["attemptsMax", "maxAttempts"],
  ["pauseMs", "initialDelayMs"],
  ["pauseMsMax", "maxDelayMs"],
])("retry.%s is rejected with the hint %s", (given, hint) => {
  const steps = [{ name: "a", action: nothing, retry: { [given]: 1 } }];
  expect(() => saga("a", steps)).toThrow(`there is no option ${given} (did you mean ${hint}?)`);
});

it.each([null, "", "60000"] as never[])("%j is not taken for a number", async (value) => {
  expect(() => saga("a", { deadlineMs: value }, () => Promise.resolve())).toThrow("deadlineMs must be");
  for (const name of ["maxAttempts", "initialDelayMs", "maxDelayMs"])
    expect(() => saga("a", [{ name: "a", action: nothing, retry: { [name]: value } }])).toThrow(name);
  const db = memoryDatabase();
  for (const name of ["retentionMs", "shutdownTimeoutMs", "maxRuns"])
    await expect(openEngine({ db }, { [name]: value })).rejects.toThrow(`${name} must be`);
  const queues = { mail: { rate: { count: 10, perMs: value } } };
  await expect(openEngine({ db }, { queues })).rejects.toThrow("rate.perMs must be");
});

it("a step with maxAttempts aborts its run after the last attempt", async () => {
  let attempts = 0;
  const fail = (): Promise<never> => Promise.reject(new Error(`attempt ${++attempts}`));
  const limited = saga("limited", (ctx) => ctx.step("a", fail, { retry: { maxAttempts: 3 } }));
  expect([(await rehearse(limited, undefined)).status, attempts]).toEqual(["aborted", 3]);
});

it("a step after the pivot rejects a limit of attempts, which it would ignore", async () => {
  const order = saga("order", async (ctx) => {
    await (await ctx.pivot("pay", nothing)).step("mail", nothing, { retry: { maxAttempts: 1 } as never });
  });
  expect((await rehearse(order, undefined)).reason).toContain("remove retry.maxAttempts");
});

it("run.result() stops waiting at its timeout or signal, and the run continues", async () => {
  const end = await rehearse(waits, undefined, {
    interact: async (run) => {
      await expect(run.result({ timeoutMs: 5_000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      await expect(run.result({ signal: AbortSignal.abort() })).rejects.toMatchObject({ code: "ABORTED" });
      await run.signal("never", 7);
    },
  });
  expect(end).toMatchObject({ status: "completed", output: 7 });
});

it.each<[string, (engine: SagaEngine, options: WaitOptions) => Promise<unknown>]>([
  ["engine.start", (engine, options) => engine.start(waits, undefined, options)],
  ["engine.fork", (engine, options) => engine.fork("r", options)],
  ["engine.list", (engine, options) => engine.list(options)],
  ["run.signal", (engine, options) => engine.run("r").signal("a", 1, options)],
  ["run.approve", (engine, options) => engine.run("r").approve("a", { by: "ann", ...options })],
  ["run.reject", (engine, options) => engine.run("r").reject("a", options)],
  ["run.cancel", (engine, options) => engine.run("r").cancel(undefined, options)],
  ["run.pause", (engine, options) => engine.run("r").pause(undefined, options)],
  ["run.retry", (engine, options) => engine.run("r").retry(options)],
  ["run.skip", (engine, options) => engine.run("r").skip("a", options)],
  ["run.resume", (engine, options) => engine.run("r").resume(options)],
  ["run.status", (engine, options) => engine.run("r").status(options)],
  ["run.entries", (engine, options) => engine.run("r").entries(options)],
  ["run.timeline", (engine, options) => engine.run("r").timeline(options)],
])("%s stops waiting for an unresponsive journal at its timeout or signal", async (_, call) => {
  const rig = new SagaRig();
  const engine = await rig.engine(
    [],
    {},
    intercepted(() => new Promise(nothing)),
  );
  expect(await rig.failureOf(call(engine, { timeoutMs: 50 }))).toMatchObject({ code: "TIMEOUT" });
  const stop = new AbortController();
  const called = call(engine, { signal: stop.signal });
  stop.abort();
  expect(await rig.failureOf(called)).toMatchObject({ code: "ABORTED" });
});

it.each(["cancel", "pause"] as const)("run.%s rejects options in place of its reason", async (method) => {
  const end = await rehearse(waits, undefined, {
    interact: async (run) => {
      await expect(run[method]({ timeoutMs: 5_000 } as never)).rejects.toThrow("the reason must be a string");
      await run.signal("never", 7);
    },
  });
  expect(end).toMatchObject({ status: "completed", output: 7 });
});

it("an engine whose openEngine was aborted executes no run", async () => {
  const db = memoryDatabase();
  const stop = new AbortController();
  const opening = openEngine({ db }, { sagas: [waits], signal: stop.signal });
  stop.abort();
  await expect(opening).rejects.toMatchObject({ code: "ABORTED" });
  await using engine = await openEngine({ db }, { timeoutMs: 60_000 });
  const run = await engine.start(waits, undefined);
  await expect(run.result({ timeoutMs: 300 })).rejects.toMatchObject({ code: "TIMEOUT" });
  await expect.poll(async () => (await run.status()).note).toContain("no process has registered");
});

it("openEngine rejects a source without a database", async () => {
  await expect(openEngine({} as never)).rejects.toThrow("pass a node, a client or a postgres:// URL");
});

const open = (options: Parameters<typeof openEngine>[1]) => openEngine({ db: memoryDatabase() }, options);

it.each<[string, (engine: SagaEngine) => unknown]>([
  ["saga", () => saga("a", unknown, waits.run)],
  ["saga: a listed step", () => saga("a", [also({ name: "a", action: nothing })])],
  ["saga: its retry", () => saga("a", [{ name: "a", action: nothing, retry: unknown }])],
  ["openEngine", () => open(unknown)],
  ["openEngine: http", () => open({ http: unknown })],
  ["openEngine: a queue", () => open({ queues: { a: unknown } })],
  ["openEngine: a rate", () => open({ queues: { a: { rate: also({ count: 1, perMs: 1 }) } } })],
  ["openEngine: a schedule", () => open({ schedules: [also({ id: "a", cron: "* * * * *", saga: waits })] })],
  ["engine.start", (engine) => engine.start(waits, undefined, unknown)],
  ["engine.fork", (engine) => engine.fork("r", unknown)],
  ["engine.list", (engine) => engine.list(unknown)],
  ["run.signal", (engine) => engine.run("r").signal("a", 1, unknown)],
  ["run.approve", (engine) => engine.run("r").approve("a", unknown)],
  ["run.reject", (engine) => engine.run("r").reject("a", unknown)],
  ["rehearse", () => rehearse(waits, undefined, unknown)],
  ["participant", () => participant(unknown, { action: nothing })],
  ["participant: handlers", () => participant({}, also({ action: nothing }))],
  ["pgBarrier", () => pgBarrier(pool, unknown)],
  ["mysqlBarrier", () => mysqlBarrier({ getConnection: pool.connect }, unknown)],
])("%s fails with REQUEST_INVALID", async (_, call) => {
  const engine = await new SagaRig().engine([]);
  const called = Promise.resolve(engine).then(call);
  await expect(called).rejects.toMatchObject({ code: "REQUEST_INVALID", message: expect.stringContaining(REASON) });
  expect(await engine.list()).toEqual([]);
});

it.each(journalKinds)("starts of one id with different inputs have one winner, on the %s journal", async (kind) => {
  const rig = new SagaRig(kind);
  const echo = saga("echo", (ctx, input: object) => ctx.step("echo", () => input));
  const engines = [await rig.engine([echo], { queues: { q: {} } }), await rig.engine([echo]), await rig.engine([])];
  for (const options of [{ id: "plain" }, { id: "queued", queue: "q" }]) {
    const starts = [...engines, ...engines].map((engine, index) => engine.start(echo, { index, ü: 1 }, options));
    const ends = await rig.until(Promise.allSettled(starts));
    const index = ends.findIndex(({ status }) => status === "fulfilled");
    expect(ends.toSpliced(index, 1)).toMatchObject(Array(5).fill({ reason: { code: "CONFLICT" } }));
    for (const engine of engines) {
      const again = await rig.until(engine.start(echo, { ü: 1, index }, options));
      expect(await rig.until(again.result())).toEqual({ index, ü: 1 });
    }
  }
});
