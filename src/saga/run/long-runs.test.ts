/** Runs that live longer than the program that began them: checkpoints, patches, approvals. In virtual time. */
import { describe, expect, it } from "vitest";
import { sleep } from "../../ports/clock.ts";
import { crashEverywhere, rehearse } from "../../saga-testing.ts";
import type { SagaContext } from "../context.ts";
import { SagaAbort } from "../failure.ts";
import { saga } from "../saga.ts";
import { journalKinds, SagaRig, withoutInstance } from "../testing/saga-rig.ts";

const DAY_MS = 86_400_000;

describe("ctx.checkpoint()", () => {
  interface Month {
    readonly number: number;
    readonly paid: readonly string[];
  }
  const subscription = (charges: Set<string>) =>
    saga("subscription", async (ctx, { number, paid }: Month) => {
      await ctx.step("charge", ({ key }) => void charges.add(key), { compensate: () => void charges.add("refund") });
      const word = await ctx.signal<string>("word", { timeoutMs: 30 * DAY_MS });
      if (number === 3) return paid;
      return await ctx.checkpoint({ number: number + 1, paid: [...paid, word ?? "silence"] });
    });
  const first: Month = { number: 1, paid: [] };

  it("saga-checkpoint/fresh-paths: restarts with another input, and its steps have new keys, wherever the process dies", async () => {
    await crashEverywhere(async (run) => {
      const charges = new Set<string>();
      const end = await run(subscription(charges), first);
      expect(end).toMatchObject({ status: "completed", output: ["silence", "silence"] });
      expect([...charges].map(withoutInstance)).toEqual([
        "rehearsal/charge",
        expect.stringMatching(/^rehearsal\/#\d+\/charge$/),
        expect.stringMatching(/^rehearsal\/#\d+\/charge$/),
      ]);
    });
  });

  it("saga-checkpoint/signals: a signal that came before it is received after it, and none twice", async () => {
    const end = await rehearse(subscription(new Set()), first, {
      interact: async (run, wait) => {
        await wait(1_000);
        await run.signal("word", "one", { id: "1" });
        await run.signal("word", "two", { id: "2" });
      },
    });
    expect(end.output).toEqual(["one", "two"]);
    const repeated = await rehearse(subscription(new Set()), first, {
      interact: async (run, wait) => {
        await wait(1_000);
        await run.signal("word", "one", { id: "1" });
        await wait(1_000);
        await run.signal("word", "one", { id: "1" });
      },
    });
    expect(repeated.output).toEqual(["one", "silence"]);
  });

  it.each([{}, { timeoutMs: 2_000 }])(
    "saga-checkpoint/signals: a losing wait (%o) takes no signal while the checkpoint waits for a losing step",
    async (options) => {
      const rig = new SagaRig();
      const polling = saga("polling", async (ctx, isFirst: boolean) => {
        if (!isFirst) return await ctx.signal("stop", { timeoutMs: 1_000 });
        await Promise.race([
          ctx.signal("stop", options),
          ctx.step("poll", () => sleep(rig.clock, 5_000)),
          ctx.sleep(100),
        ]);
        return await ctx.checkpoint(false);
      });
      const run = await rig.until((await rig.engine([polling])).start(polling, true));
      await rig.clock.advance(1_000);
      await rig.until(run.signal("stop", "now"));
      expect(await rig.until(run.result())).toBe("now");
    },
  );

  describe.each(["stays in memory", "is evicted", "is taken over"])(
    "while it waits for a child, and the run %s",
    (how) => {
      const ship = saga("ship", (ctx) => ctx.sleep(20_000));

      it.each([
        { timer: "timeout", wait: (ctx: SagaContext<boolean>) => ctx.signal("paid", { timeoutMs: 10_000 }) },
        { timer: "sleep", wait: (ctx: SagaContext<boolean>) => Promise.race([ctx.signal("paid"), ctx.sleep(10_000)]) },
      ])("saga-checkpoint/signals: a $timer does not overtake a signal that arrived in time", async ({ wait }) => {
        const rig = new SagaRig();
        let voided = 0;
        const order = saga("order", async (ctx, isFirst: boolean) => {
          if (!isFirst) return await ctx.signal("paid", { timeoutMs: 1_000 });
          void wait(ctx).then((paid) => paid ?? ctx.step("void-order", () => ++voided));
          void ctx.child("ship", ship, undefined);
          return await ctx.checkpoint(false);
        });
        const settings = { evictAfterMs: how === "is evicted" ? 100 : Number.POSITIVE_INFINITY };
        let engine = await rig.engine([order, ship], settings);
        const run = await rig.until(engine.start(order, true));
        await rig.clock.advance(1_000);
        await rig.until(run.signal("paid", "in time"));
        await rig.clock.advance(12_000);
        if (how === "is taken over") {
          await rig.until(engine.close());
          engine = await rig.engine([order, ship], settings);
        }
        expect(await rig.until(engine.run(run.id).result())).toBe("in time");
        expect(voided).toBe(0);
      });
    },
  );

  it("a timer still ends the race of a child that it waits for", async () => {
    const never = saga("never", (ctx) => ctx.signal("never"));
    const order = saga("order", async (ctx, isFirst: boolean) => {
      if (!isFirst) return "restarted";
      void ctx.race({ child: (c) => c.child("ship", never, undefined), timeout: (c) => c.sleep(10_000) });
      return await ctx.checkpoint(false);
    });
    const rig = new SagaRig();
    const run = await rig.until((await rig.engine([order, never])).start(order, true));
    await rig.clock.advance(1_000);
    await rig.until(run.signal("not awaited"));
    expect(await rig.until(run.result())).toBe("restarted");
  });

  describe("saga-checkpoint/races: while it waits for a race that was not awaited", () => {
    type Context = SagaContext<boolean>;
    const never = saga("never", (ctx) => ctx.signal("never"));
    const child = (c: Context) => c.child("ship", never, undefined);
    const stop = (c: Context) => c.signal("stop");
    const timeout = (c: Context) => c.sleep(10_000);
    const slow = saga("slow", (ctx, ms: number) => ctx.sleep(ms));
    const slowChild = (c: Context) => c.child("pack", slow, 20_000);

    const cases: readonly { what: string; begin: (ctx: Context) => unknown; next: string }[] = [
      { what: "a signal ends it", begin: (ctx) => ctx.race({ child, stop }), next: "second" },
      { what: "a signal ends ctx.any", begin: (ctx) => ctx.any({ child, stop, timeout }), next: "second" },
      {
        what: "a signal ends it from a nested race",
        begin: (ctx) => ctx.race({ child, inner: (c) => c.race({ stop, timeout }) }),
        next: "second",
      },
      {
        what: "an earlier wait outside of it does not hold back its signal",
        begin: (ctx) => [stop(ctx), ctx.race({ child, stop })],
        next: "second",
      },
      {
        what: "its timer fires although a signal is pending for a wait outside of it",
        begin: (ctx) => [stop(ctx), ctx.race({ child, timeout })],
        next: "first",
      },
      {
        what: "its timer fires when its step begins later",
        begin: (ctx) => {
          const picked = ctx.child("pick", slow, 15_000);
          return [stop(ctx), slowChild(ctx), ctx.race({ late: (c) => picked.then(() => child(c)), timeout })];
        },
        next: "first",
      },
      {
        what: "it takes no signal if it has no step to cancel",
        begin: (ctx) => [slowChild(ctx), ctx.race({ stop, timeout })],
        next: "first",
      },
      {
        what: "it takes no signal for a step in the same branch",
        begin: (ctx) => ctx.race({ both: (c) => Promise.all([stop(c), slowChild(c)]) }),
        next: "first",
      },
      {
        what: "a scope that is named like a race takes no signal",
        begin: (ctx) => ctx.scope("race", (c) => Promise.all([slowChild(c), c.scope("wait", stop)])),
        next: "first",
      },
      {
        what: "a branch that is named like a race takes no signal",
        begin: (ctx) => ctx.all({ any: (c) => Promise.all([slowChild(c), c.all({ stop })]) }),
        next: "first",
      },
      {
        what: "a signal ends it from a scope within ctx.all",
        begin: (ctx) => ctx.race({ child, inner: (c) => c.all({ wait: (d) => d.scope("wait", stop) }) }),
        next: "second",
      },
    ];
    const orderOf = (begin: (ctx: Context) => unknown) =>
      saga("order", async (ctx, isFirst: boolean) => {
        if (!isFirst) return await ctx.signal("stop");
        begin(ctx);
        return await ctx.checkpoint(false);
      });

    describe.each(["stays in memory", "is evicted", "is taken over"])("and the run %s", (how) => {
      it.each(cases)("$what", async ({ begin, next }) => {
        const rig = new SagaRig();
        const order = orderOf(begin);
        const settings = { evictAfterMs: how === "is evicted" ? 100 : Number.POSITIVE_INFINITY };
        const engine = await rig.engine([order, never, slow], settings);
        const { id } = await rig.until(engine.start(order, true));
        const run = (await rig.engine([])).run(id);
        await rig.clock.advance(1_000);
        if (how === "is taken over") await rig.until(engine.close());
        await rig.until(run.signal("stop", "first"));
        await rig.until(run.signal("stop", "second"));
        if (how === "is taken over") await rig.engine([order, never, slow], settings);
        expect(await rig.until(run.result())).toBe(next);
      });
    });

    it("the signal is received once and the loser is compensated, wherever the process dies", async () => {
      await crashEverywhere(async (run) => {
        const undone = new Set<string>();
        const compensate = () => void undone.add("hold");
        const failing = () => Promise.reject(new Error("not yet"));
        const ship = (c: Context) => Promise.all([c.step("hold", () => 1, { compensate }), c.step("poll", failing)]);
        const order = orderOf((ctx) => ctx.race({ ship, stop }));
        const end = await run(order, true, {
          interact: async (handle, wait) => {
            await wait(1_000);
            await handle.signal("stop", "first", { id: "1" });
            await handle.signal("stop", "second", { id: "2" });
          },
        });
        expect([end.output, ...undone]).toEqual(["second", "hold"]);
      });
    });
  });

  it("deletes what came before from the journal, and another process continues", async () => {
    const rig = new SagaRig();
    const counter = saga("counter", async (ctx, count: number) => {
      for (let i = 0; i < 5; i++) await ctx.step("step", () => i);
      if (count === 20) await ctx.signal("go on");
      return count === 25 ? count : await ctx.checkpoint(count + 1);
    });
    const engine = await rig.engine([counter]);
    const run = await rig.until(engine.start(counter, 0, { id: "c" }));
    const isWaiting = async (): Promise<boolean> => {
      const entries = await rig.until(run.entries());
      return entries.at(-1)?.type === "signal";
    };
    while (!(await isWaiting())) await rig.clock.advance(100);
    await rig.clock.advance(2_000);
    expect((await rig.until(run.entries())).length).toBeLessThan(40); // of 220
    await rig.until(engine.close());
    const second = await rig.engine([counter]);
    await rig.until(second.run("c").signal("go on"));
    expect(await rig.until(second.run("c").result())).toBe(25);
  });

  it("does not belong into a branch", async () => {
    const wrong = saga("wrong", (ctx) => ctx.all({ a: (c) => c.checkpoint(undefined) }));
    expect(await rehearse(wrong, undefined)).toMatchObject({
      status: "parked",
      reason: expect.stringContaining("not into a branch"),
    });
  });
});

describe("ctx.patched()", () => {
  /**
   * Runs `before` until it sleeps for the second time, or the first, and then `after`, with a replay in the middle of
   * it too.
   */
  async function changed(sleeps: number): Promise<{ readonly output: unknown; readonly done: readonly string[] }> {
    const rig = new SagaRig();
    const done: string[] = [];
    const step = (ctx: SagaContext, name: string) => ctx.step(name, () => void done.push(name));
    const version = (isNew: boolean) =>
      saga("order", async (ctx) => {
        await step(ctx, "reserve");
        await ctx.sleep(10_000);
        if (isNew && ctx.patched("check")) await step(ctx, "check");
        await step(ctx, "charge");
        await ctx.sleep(10_000);
        return isNew && ctx.patched("check") ? "new way" : "old way";
      });
    const first = await rig.engine([version(false)]);
    const run = await rig.until(first.start(version(false), undefined));
    await rig.clock.advance(10_000 * (sleeps - 1) + 1_000);
    await rig.until(first.close());
    for (let restart = 0; restart < 2; restart++) {
      const next = await rig.engine([version(true)]);
      await rig.clock.advance(10_000);
      await rig.until(next.close());
    }
    const last = await rig.engine([version(true)]);
    return { output: await rig.until(last.run(run.id).result()), done };
  }
  it("is true for a run that had not come so far, and false for one that had", async () => {
    expect(await changed(1)).toEqual({ output: "new way", done: ["reserve", "check", "charge"] });
    expect(await changed(2)).toEqual({ output: "old way", done: ["reserve", "charge"] });
  });
});

describe("ctx.approve()", () => {
  const payout = saga("payout", async (ctx, cents: number) => {
    const { ok, timedOut, by } = await ctx.approve("manager", {
      question: `pay out ${cents} cents?`,
      timeoutMs: 2 * DAY_MS,
    });
    if (!ok) throw new SagaAbort(timedOut ? "nobody has decided" : `${by ?? "somebody"} said no`);
    return by;
  });
  it("waits for a person, and not forever", async () => {
    const answered = (ok: boolean) =>
      rehearse(payout, 5, {
        interact: async (run, wait) => {
          await wait(DAY_MS);
          expect(await run.timeline()).toMatchObject([{ path: "manager", reason: "pay out 5 cents?" }]);
          await (ok ? run.approve("manager", { by: "Ann" }) : run.reject("manager", { by: "Ann" }));
        },
      });
    expect(await answered(true)).toMatchObject({ status: "completed", output: "Ann" });
    expect(await answered(false)).toMatchObject({ status: "aborted", reason: "Ann said no" });
    const late = await rehearse(payout, 5);
    expect(late).toMatchObject({ status: "aborted", reason: "nobody has decided", durationMs: 2 * DAY_MS });
  });

  const refunds = (hasCheckpoints: boolean) =>
    saga("refunds", async (ctx, before: readonly boolean[]): Promise<readonly boolean[]> => {
      const results = [...before];
      while (results.length < 3) {
        if (results.length > 0) await ctx.sleep(DAY_MS);
        results.push((await ctx.approve("manager", { timeoutMs: DAY_MS })).ok);
        if (hasCheckpoints) return await ctx.checkpoint(results);
      }
      return results;
    });

  it.each([false, true])("saga-approval/one-per-request, with checkpoints: %s", async (hasCheckpoints) => {
    const outcomes: unknown[] = [];
    const end = await rehearse(refunds(hasCheckpoints), [], {
      interact: async (run, wait) => {
        const approve = (): Promise<unknown> => run.approve("manager").catch((error: unknown) => error);
        outcomes.push(...(await Promise.all([approve(), approve()])));
        await wait(DAY_MS / 2);
        outcomes.push(await approve()); // already decided
        await wait(2 * DAY_MS);
        outcomes.push(await approve()); // the second request has timed out
        await wait(DAY_MS);
        await run.reject("manager", { request: (await run.timeline()).at(-1)?.path ?? "" });
      },
    });
    expect(end).toMatchObject({ output: [true, false, false], durationMs: 3.5 * DAY_MS });
    expect(outcomes).toMatchObject([undefined, { code: "CONFLICT" }, { code: "CONFLICT" }, { code: "CONFLICT" }]);
  });

  const two = saga("two", async (ctx) => (await ctx.map([0, 1], (one) => one.approve("manager"))).map(({ ok }) => ok));

  it.each(journalKinds)("a second decision fails while the first is in the inbox of the %s journal", async (kind) => {
    const rig = new SagaRig(kind);
    const worker = await rig.engine([two]);
    const run = (await rig.engine([])).run((await rig.until(worker.start(two, undefined))).id);
    await rig.clock.advance(1_000);
    await rig.until(worker.close());
    const note = "x".repeat(400_000); // stored in chunks
    const request = "map/0/manager";
    await rig.until(run.approve("manager", { request, note }));
    for (let i = 0; i < 2; i++) await rig.until(run.signal("other", 1, { id: "decision:1" }));
    expect(await rig.failureOf(run.approve("manager", { request }))).toMatchObject({ code: "CONFLICT" });
    expect(await rig.failureOf(run.reject("manager", { request, note }))).toMatchObject({ code: "CONFLICT" });
    await rig.engine([two]);
    await rig.clock.advance(60_000);
    await rig.until(run.reject("manager", { request: "map/1/manager" }));
    expect(await rig.until(run.result())).toEqual([true, false]);
  });
});

it.each<[string, (ctx: SagaContext<number>) => unknown]>([
  ["nothing", () => undefined],
  ["a value", (ctx) => ctx.now()],
  ["a patch", (ctx) => ctx.patched("a")],
  ["a sleep that is not awaited", (ctx) => void ctx.sleep(DAY_MS)],
  ["a wait that is not awaited", (ctx) => void ctx.signal("a")],
  ["an empty scope", (ctx) => ctx.scope("a", async () => undefined)],
  ["a step", (ctx) => ctx.step("a", () => undefined, { compensate: () => undefined })],
])("saga-checkpoint/yields: a timer fires during a loop of checkpoints with %s", async (_, body) => {
  const rig = new SagaRig();
  let hasFired = false;
  const count = saga("count", async (ctx, i: number): Promise<number> => {
    if (i === 0) rig.clock.timer(0, () => (hasFired = true));
    await body(ctx);
    return hasFired || i === 1_000 ? i : await ctx.checkpoint(i + 1);
  });
  const run = await rig.until((await rig.engine([count])).start(count, 0));
  expect(await rig.until(run.result())).toBeLessThan(3);
});

describe("what a person can do to a run", () => {
  const HOUR_MS = 3_600_000;

  it("retry() ends the pause before the next attempt, of a step and of a compensation, and no sleep", async () => {
    const failures = new Map([
      ["call", 2],
      ["undo", 2],
    ]);
    const fail = (what: string): void => {
      const left = failures.get(what) ?? 0;
      failures.set(what, left - 1);
      if (left > 0) throw new Error("503");
    };
    const retry = { initialDelayMs: HOUR_MS, maxDelayMs: HOUR_MS };
    const slow = saga("slow", async (ctx) => {
      await ctx.all({
        call: (c) => c.step("call", () => fail("call"), { compensate: () => fail("undo"), retry }),
        nap: (c) => c.sleep(20_000),
      });
      throw new SagaAbort("no");
    });
    const end = await rehearse(slow, undefined, {
      interact: async (run, wait) => {
        for (let i = 0; i < 3; i++) {
          await wait(1_000);
          await run.retry();
        }
      },
    });
    expect(end).toMatchObject({ status: "aborted", reason: "no" });
    expect(end.durationMs).toBeGreaterThanOrEqual(20_000);
    expect(end.durationMs).toBeLessThan(60_000);
  });

  it("cancel() also undoes a run that was paused, and pause() begins nothing new", async () => {
    const done: string[] = [];
    const order = saga("order", async (ctx) => {
      await ctx.step("reserve", () => void done.push("reserve"), { compensate: () => void done.push("release") });
      await ctx.sleep(60_000);
      await ctx.step("ship", () => void done.push("ship"));
    });
    const end = await rehearse(order, undefined, {
      interact: async (run, wait) => {
        await wait(1_000);
        await run.pause("stocktaking");
        await wait(HOUR_MS);
        expect(await run.status()).toMatchObject({ status: "paused", note: "stocktaking" });
        await run.cancel("the customer left");
      },
    });
    expect(end).toMatchObject({ status: "aborted", reason: "the customer left" });
    expect(end.durationMs).toBeLessThan(2 * HOUR_MS);
    expect(done).toEqual(["reserve", "release"]);
  });
});
