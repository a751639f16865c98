/** Runs that begin with the first part of another one's history. The command line: `src/cli/commands/saga.test.ts`. */
import { describe, expect, it } from "vitest";
import type { SagaContext } from "../context.ts";
import { SagaAbort } from "../failure.ts";
import { RECORDED_LOCKS_MAX } from "../run/held-locks.ts";
import { saga } from "../saga.ts";
import { endedBefore } from "../testing/ended-before.ts";
import { intercepted, journalKinds, SagaRig } from "../testing/saga-rig.ts";

it("saga-fork/entry-numbers: a fork of a run with a checkpoint keeps what it does, when another process continues", async () => {
  const rig = new SagaRig("database");
  const done: string[] = [];
  const subscription = saga("subscription", async (ctx, month: number) => {
    await ctx.step("charge", ({ key }) => void done.push(key));
    if (month < 3) return await ctx.checkpoint(month + 1);
    await ctx.sleep(10_000);
    await ctx.step("bye", ({ key }) => void done.push(key));
    await ctx.sleep(10_000);
    return month;
  });
  const first = await rig.engine([subscription]);
  await rig.until(first.start(subscription, 1, { id: "a" }));
  await rig.clock.advance(3_000);
  await rig.until(first.run("a").pause());
  await rig.clock.advance(3_000);
  await rig.until(first.fork("a", { id: "b" }));
  await rig.clock.advance(12_000);
  expect(done.at(-1)).toMatch(/^b\/.*bye$/);
  const before = [...done];
  await rig.until(first.close());
  const second = await rig.engine([subscription]);
  expect(await rig.until(second.run("b").result())).toBe(3);
  expect(done).toEqual(before);
});

it("a fork ignores a failure before the last checkpoint", async () => {
  const rig = new SagaRig();
  // As in a real event loop, the failure and the checkpoint are written in one row.
  rig.clock.afterIteration = (callback) => void rig.clock.timer(0, callback);
  const charged: string[] = [];
  const subscription = saga("subscription", async (ctx, month: number) => {
    await ctx.step("charge", () => void charged.push(`${ctx.run} ${month}`));
    await ctx.step("mail", () => Promise.reject(new SagaAbort("bounced"))).catch(() => undefined);
    return month < 3 ? await ctx.checkpoint(month + 1) : month;
  });
  const engine = await rig.engine([subscription]);
  await rig.until((await rig.until(engine.start(subscription, 1, { id: "a" }))).result());
  await rig.clock.advance(1_000);
  expect(await rig.until((await rig.until(engine.fork("a", { id: "b" }))).result())).toBe(3);
  expect(charged).toEqual(["a 1", "a 2", "a 3"]);
});

it("names the path of a step after a checkpoint, and claims no compensation of earlier steps", async () => {
  const rig = new SagaRig();
  const subscription = saga("subscription", async (ctx, month: number) => {
    await ctx.step("charge", () => month, { compensate: () => undefined });
    if (month === 2) throw new SagaAbort("declined");
    return await ctx.checkpoint(month + 1);
  });
  const engine = await rig.engine([subscription]);
  const run = await rig.until(engine.start(subscription, 1, { id: "a" }));
  await expect(rig.until(run.result())).rejects.toThrow(/: declined; its compensation is complete$/);
  await rig.clock.advance(1_000);
  await expect(rig.until(engine.fork("a", { before: "charge" }))).rejects.toThrow(/such as #\d+\/charge$/);
});

describe("saga-fork/redo-undone: a fork before a given step", () => {
  const decline = (): never => {
    throw new SagaAbort("declined");
  };

  it("keeps the failures and compensations that the run had handled by then", async () => {
    const rig = new SagaRig();
    const done: string[] = [];
    const order = saga("order", async (ctx) => {
      await ctx
        .scope("card", (c) => c.step("charge", decline, { compensate: () => void done.push("refund") }))
        .catch(() => ctx.step("invoice", () => void done.push("invoice")));
      await ctx.step("mail", () => void done.push("mail"));
    });
    const engine = await rig.engine([order]);
    await rig.until((await rig.until(engine.start(order, undefined, { id: "a" }))).result());
    await rig.until((await rig.until(engine.fork("a", { before: "mail" }))).result());
    expect(done).toEqual(["refund", "invoice", "mail", "mail"]);
  });

  it("starts earlier if a step before it was compensated afterwards", async () => {
    const rig = new SagaRig();
    const done: string[] = [];
    const order = saga("order", async (ctx) => {
      await ctx.step("check", () => void done.push("check"));
      await ctx.step("reserve", () => void done.push("reserve"), { compensate: () => void done.push("release") });
      await ctx.step("ship", () => (ctx.run === "a" ? decline() : void done.push("ship")));
    });
    const engine = await rig.engine([order]);
    await rig.failureOf((await rig.until(engine.start(order, undefined, { id: "a" }))).result());
    await rig.until((await rig.until(engine.fork("a", { before: "ship" }))).result());
    expect(done).toEqual(["check", "reserve", "release", "reserve", "ship"]);
  });
});

it("saga-fork/no-compensation: a fork compensates a step that was in progress, because it has executed it", async () => {
  const rig = new SagaRig();
  const done: string[] = [];
  const trip = saga("trip", async (ctx) => {
    const book = (name: string): Promise<void> =>
      ctx.step(name, () => void done.push(`${ctx.run}: book ${name}`), {
        compensate: () => void done.push(`${ctx.run}: cancel ${name}`),
      });
    await book("flight");
    await Promise.all([book("hotel"), book("car")]);
    if (ctx.run === "b") throw new SagaAbort("too expensive");
  });
  const engine = await rig.engine([trip]);
  await rig.until((await rig.until(engine.start(trip, undefined, { id: "a" }))).result());
  await rig.failureOf((await rig.until(engine.fork("a", { id: "b", before: "car" }))).result());
  expect(done.slice(3)).toEqual(["b: book hotel", "b: book car", "b: cancel car", "b: cancel hotel"]);
});

it.each([
  ["run", ""],
  ["scope", "part/"],
])(
  "saga-fork/pending-undo: a fork does not keep a step that a paused %s has yet to compensate",
  async (what, prefix) => {
    const rig = new SagaRig();
    const done: string[] = [];
    let isBankUp = false;
    const work = async (ctx: SagaContext): Promise<void> => {
      const record = (name: string) => () => void done.push(`${ctx.run}: ${name}`);
      const refund = () => (isBankUp ? record("refund")() : Promise.reject(new Error("no response")));
      await ctx.step("reserve", record("reserve"), { compensate: record("release") });
      await ctx.step("charge", record("charge"), { compensate: refund });
      await ctx.step("ship", () => (ctx.run === "a" ? Promise.reject(new SagaAbort("no")) : record("ship")()));
    };
    const order = saga("order", (ctx) => (what === "run" ? work(ctx) : ctx.scope("part", work)));
    const engine = await rig.engine([order]);
    const run = await rig.until(engine.start(order, undefined, { id: "a" }));
    await rig.clock.advance(3_000);
    await rig.until(run.pause());
    await rig.clock.advance(3_000);
    for (const options of [{}, { before: `${prefix}charge` }]) {
      const conflict = { code: "CONFLICT", message: expect.stringContaining(`fork before ${prefix}reserve`) };
      expect(await rig.failureOf(engine.fork("a", options))).toMatchObject(conflict);
    }
    await rig.until((await rig.until(engine.fork("a", { id: "b", before: `${prefix}reserve` }))).result());
    isBankUp = true;
    await rig.until(run.resume());
    await rig.failureOf(run.result());
    await rig.until((await rig.until(engine.fork("a", { id: "c" }))).result());
    const all = (id: string) => [`${id}: reserve`, `${id}: charge`, `${id}: ship`];
    expect(done).toEqual(["a: reserve", "a: charge", ...all("b"), "a: refund", "a: release", ...all("c")]);
  },
);

describe.each(journalKinds)("a fork on the %s journal", (kind) => {
  it("is rejected under the id of a run, also of one that began with the same history", async () => {
    const rig = new SagaRig(kind);
    const wait = saga("wait", async (ctx) => {
      await ctx.step("one", () => 1);
      await ctx.signal("end");
      return "done";
    });
    const engine = await rig.engine([wait]);
    const run = await rig.until(engine.start(wait, undefined, { id: "a" }));
    await rig.until(run.signal("end"));
    await rig.until(run.result());
    await rig.until((await rig.until(engine.fork("a", { id: "b", before: "one" }))).signal("end"));
    expect(await rig.until(engine.run("b").result())).toBe("done");
    for (const id of ["a", "b"]) {
      expect(await rig.failureOf(engine.fork("a", { id, before: "one" }))).toMatchObject({ code: "CONFLICT" });
      expect(await rig.until(engine.run(id).status())).toMatchObject({ status: "completed" });
    }
    const twice = [1, 2].map(() => engine.fork("a", { id: "c", before: "one" }).then(() => "made", String));
    expect((await rig.until(Promise.all(twice))).toSorted()).toEqual([
      expect.stringContaining("exists already"),
      "made",
    ]);
  });
});

describe("saga-fork/whole-history: a fork fails if its source", () => {
  const long = saga("long", async (ctx) => {
    for (let i = 0; i < 30; i++) await ctx.step("pay", () => i);
  });

  it.each(["is deleted", "is replaced", "is partly deleted"])("%s before its history is read", async (what) => {
    const rig = new SagaRig("database");
    const engine = await rig.engine([long]);
    const execute = async (): Promise<void> => await (await engine.start(long, undefined, { id: "a" })).result();
    await rig.until(execute());
    const overtaken = intercepted(async (name, call) => {
      if (name !== "entries") return await call();
      await rig.openJournal().purge(endedBefore(Number.MAX_SAFE_INTEGER), what === "is partly deleted" ? 1 : 100);
      if (what === "is replaced") await execute();
      return await call();
    });
    const client = await rig.engine([], {}, overtaken);
    expect(await rig.failureOf(client.fork("a", { id: "b" }))).toMatchObject({ code: "NOT_FOUND" });
    expect(await rig.failureOf(client.run("b").status())).toMatchObject({ code: "NOT_FOUND" });
  });
});

it("saga-fork/locks: a fork executes no step until it holds the locks that it has copied", async () => {
  const rig = new SagaRig();
  const done: string[] = [];
  const order = saga("order", async (ctx) => {
    await ctx.lock("customer");
    await ctx.step("ship", () => void done.push(ctx.run));
    await ctx.sleep(5_000);
  });
  const engine = await rig.engine([order]);
  await rig.until((await rig.until(engine.start(order, undefined, { id: "a" }))).result());
  await rig.until(engine.start(order, undefined, { id: "holder" }));
  await rig.clock.advance(1_000);
  const fork = await rig.until(engine.fork("a", { id: "fork", before: "ship" }));
  await rig.clock.advance(1_000);
  const next = await rig.until(engine.start(order, undefined, { id: "next" }));
  await rig.clock.advance(1_000);
  expect(done).toEqual(["a", "holder"]);
  await rig.clock.advance(5_000);
  expect(done).toEqual(["a", "holder", "fork"]);
  await rig.until(Promise.all([fork.result(), next.result()]));
});

describe("saga-lock/recorded", () => {
  const inner = saga("inner", (ctx) => ctx.lock("customer"));
  const outer = saga("outer", (ctx) => ctx.child("inner", inner, undefined));
  const holder = saga("holder", async (ctx) => {
    await ctx.lock("customer");
    await ctx.signal("end");
  });

  it.each([
    ["in a grandchild", true, 0],
    ["before two checkpoints", false, 2],
    ["in a grandchild before a checkpoint", true, 1],
  ])("a fork waits for a lock that the original has acquired %s", async (_, isInChild, checkpoints) => {
    const rig = new SagaRig();
    const done: string[] = [];
    const order = saga("order", async (ctx, round: number) => {
      if (round === 0) await (isInChild ? ctx.child("outer", outer, undefined) : ctx.lock("customer"));
      if (round < checkpoints) await ctx.checkpoint(round + 1);
      await ctx.step("ship", () => {
        if (ctx.run === "a") throw new SagaAbort("sold out");
        done.push(ctx.run);
      });
    });
    const engine = await rig.engine([order, outer, inner, holder]);
    await rig.failureOf((await rig.until(engine.start(order, 0, { id: "a" }))).result());
    const other = await rig.until(engine.start(holder, undefined));
    await rig.clock.advance(1_000);
    const fork = await rig.until(engine.fork("a", { id: "fork" }));
    await rig.clock.advance(5_000);
    expect(done).toEqual([]);
    await rig.until(other.signal("end"));
    await rig.until(fork.result());
    expect(done).toEqual(["fork"]);
  });

  it("a run with more locks than a checkpoint names cannot be forked", async () => {
    const rig = new SagaRig();
    const many = saga("many", async (ctx, count: number) => {
      for (let i = 0; i < count; i++) await ctx.lock(`item ${i}`);
      if (count > 0) await ctx.checkpoint(0);
    });
    const engine = await rig.engine([many]);
    await rig.until((await rig.until(engine.start(many, RECORDED_LOCKS_MAX + 1, { id: "a" }))).result());
    expect(await rig.failureOf(engine.fork("a", {}))).toMatchObject({ code: "CONFLICT" });
  });
});
