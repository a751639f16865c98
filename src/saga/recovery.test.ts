/**
 * Two rare things at a time: a run changes its process while it fails, is cancelled, is stuck, or has signals waiting.
 */
import { describe, expect, it } from "vitest";
import type { SagaContext } from "./context.ts";
import { SagaAbort } from "./failure.ts";
import { type AnySaga, saga } from "./saga.ts";
import { journalKinds, SagaRig } from "./testing/saga-rig.ts";

/** A run that has had `forMs` in a process, and a handle that outlives this process. */
async function begin(sagas: readonly [AnySaga, ...AnySaga[]], rig = new SagaRig(), forMs = 1_000) {
  const client = await rig.engine([]);
  let engine = await rig.engine(sagas);
  const run = await rig.until(client.start(sagas[0], undefined, { id: "r" }));
  await rig.clock.advance(forMs);
  /** The process ends, `meanwhile` happens, and another one continues. */
  const restart = async (meanwhile = (): Promise<unknown> => Promise.resolve()): Promise<void> => {
    await rig.until(engine.close());
    await rig.until(meanwhile());
    engine = await rig.engine(sagas);
    await rig.clock.advance(1_000);
  };
  const status = async (id = "r") => (await rig.until(client.run(id).status())).status;
  return { rig, run, restart, status };
}

const closed = (): Promise<never> => Promise.reject(new Error("it is closed"));

describe("saga-branch/replay-all: a map with more items than its concurrency", () => {
  const mapOf = (ctx: SagaContext, undone: number[], first: (c: SagaContext) => Promise<unknown>) =>
    ctx.map(
      [0, 1, 2, 3, 4],
      (c, item) => (item === 0 ? first(c) : c.step("book", () => item, { compensate: () => void undone.push(item) })),
      { concurrency: 2 },
    );

  it("is undone if it was cancelled while it had no process", async () => {
    const undone: number[] = [];
    const { rig, run, restart } = await begin([saga("trip", (ctx) => mapOf(ctx, undone, (c) => c.signal("never")))]);
    await restart(() => run.cancel());
    expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_ABORTED" });
    expect(undone).toEqual([4, 3, 2, 1]);
  });

  it("is replayed to its end, although its first item has failed", async () => {
    const late = (c: SagaContext) => c.sleep(300).then(() => Promise.reject(new SagaAbort("no")));
    const trip = saga("trip", async (ctx) => {
      await mapOf(ctx, [], late).catch(() => undefined);
      return await ctx.signal("end");
    });
    const { rig, run, restart } = await begin([trip]);
    await restart(() => run.signal("end", "well"));
    expect(await rig.until(run.result())).toBe("well");
  });
});

describe("saga/await-child: a child is cancelled and compensated first", () => {
  const open = async () => {
    const undone: string[] = [];
    const hotel = saga("hotel", async (ctx) => {
      await ctx.step("room", () => 1, { compensate: () => void undone.push("room") });
      await ctx.signal("never");
    });
    const trip = saga("trip", async (ctx) => {
      await ctx.step("flight", () => 1, { compensate: () => void undone.push("flight") });
      await ctx.child("hotel", hotel, undefined);
    });
    return { undone, ...(await begin([trip, hotel])) };
  };
  it.each(["had no process", "was paused"])("if its parent %s when it was cancelled", async (state) => {
    const { rig, run, restart, status, undone } = await open();
    if (state === "was paused") {
      await rig.until(run.pause());
      await rig.clock.advance(1_000);
      await rig.until(run.cancel());
    } else await restart(() => run.cancel());
    expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_ABORTED" });
    expect([await status("r/hotel"), undone]).toEqual(["aborted", ["room", "flight"]]);
  });
});

it("what a race inside of a failed all() has to undo is undone before the saga continues", async () => {
  const rig = new SagaRig();
  const done: string[] = [];
  const slowly = (what: string) => () =>
    new Promise((resolve) => void rig.clock.timer(100, () => resolve(done.push(what))));
  const slow = async (c: SagaContext): Promise<void> => {
    for (const name of ["one", "two"]) await c.step(name, () => 1, { compensate: slowly(`undo ${name}`) });
    await c.signal("never");
  };
  const trip = saga("trip", async (ctx) => {
    const courier = (c: SagaContext) => c.race({ slow, fast: (inner) => inner.sleep(10) });
    const check = (c: SagaContext) => c.sleep(50).then(() => Promise.reject(new SagaAbort("no")));
    await ctx.all({ courier, check }).catch(() => ctx.step("plan b", () => done.push("plan b")));
  });
  await begin([trip], rig);
  expect(done).toEqual(["undo two", "undo one", "plan b"]);
});

it("saga-signal/one-per-turn: signals that have waited are not lost to the losers of a race", async () => {
  const cart = saga("cart", async (ctx) => {
    const seen: unknown[] = [];
    while (seen.length < 4) {
      const { value } = await ctx.race({ add: (c) => c.signal("add"), remove: (c) => c.signal("remove") });
      seen.push(value);
    }
    return seen;
  });
  const { rig, run, restart } = await begin([cart]);
  await restart(async () => {
    for (const [index, name] of ["remove", "add", "add", "remove"].entries()) await run.signal(name, index);
  });
  expect(await rig.until(run.result(), 10_000)).toEqual([0, 1, 2, 3]);
});

it.each(journalKinds)("signals of one millisecond keep their order on the %s journal", async (kind) => {
  const numbers = [0, 1, 2, 3, 4, 5];
  const reader = saga("reader", async (ctx) => {
    const seen = [await ctx.signal("n")];
    while (seen.length < numbers.length) seen.push(await ctx.signal("n", { timeoutMs: 0 }));
    return seen;
  });
  const { rig, run, restart } = await begin([reader], new SagaRig(kind), 0);
  await restart(() => Promise.all(numbers.map((number) => run.signal("n", number))));
  expect(await rig.until(run.result())).toEqual(numbers);
});

it("a wait without end has none in the next process either", async () => {
  const patient = saga("patient", (ctx) => ctx.approve("boss", { timeoutMs: Number.POSITIVE_INFINITY }));
  const { restart, status } = await begin([patient]);
  await restart();
  expect(await status()).toBe("running");
});

describe("skip()", () => {
  const tripWith = (compensate: () => unknown) =>
    saga("trip", async (ctx) => {
      await ctx.step("flight", () => 1, { compensate, timeoutMs: 5_000 });
      await ctx.signal("never");
    });

  it("counts also while an attempt of the compensation hangs", async () => {
    const { rig, run, status } = await begin([tripWith(() => new Promise(() => undefined))]);
    await rig.until(run.cancel());
    await rig.clock.advance(1_000);
    await rig.until(run.skip("flight"));
    await rig.clock.advance(6_000);
    expect(await status()).toBe("aborted");
  });

  it("is rejected for a step that is not being compensated, so it is not skipped some day", async () => {
    let isUndone = false;
    const { rig, run, restart } = await begin([tripWith(() => (isUndone ? undefined : closed()))]);
    expect(await rig.failureOf(run.skip("flight"))).toMatchObject({ code: "CONFLICT" });
    expect(await rig.failureOf(run.skip("fligth"))).toMatchObject({ code: "NOT_FOUND" });
    await rig.until(run.cancel());
    await rig.clock.advance(1_000);
    await restart();
    isUndone = true;
    await rig.failureOf(run.result());
    expect(await rig.until(run.timeline())).toMatchObject([{ undo: "done" }, { state: "cancelled" }]);
  });
});

it("a run is no longer stuck when another process has made the compensation", async () => {
  let isOpen = false;
  const trip = saga("trip", async (ctx) => {
    const byTrain = async (c: SagaContext): Promise<void> => {
      await c.step("train", () => 1, { compensate: () => (isOpen ? undefined : closed()) });
      throw new SagaAbort("no");
    };
    await ctx.scope("by train", byTrain).catch(() => ctx.signal("never"));
  });
  const { rig, restart, status } = await begin([trip], new SagaRig(), 120_000);
  expect(await status()).toBe("stuck");
  await restart(() => Promise.resolve((isOpen = true)));
  await rig.clock.advance(60_000); // it was evicted until its next attempt
  expect(await status()).toBe("running");
});

it("a run that was paused while it compensated says so again when it is resumed", async () => {
  const trip = saga("trip", async (ctx) => {
    await ctx.step("flight", () => Promise.reject(new SagaAbort("no")), { compensate: closed });
  });
  const { rig, run, restart, status } = await begin([trip]);
  await rig.until(run.pause());
  await rig.clock.advance(1_000);
  await restart(() => run.resume());
  expect(await status()).toBe("compensating");
});

it("a program that catches its cancellation and tries again does not stop its process", async () => {
  let tries = 0;
  const stubborn = saga("stubborn", async (ctx) => {
    await ctx.step("hold", () => 1, { compensate: () => undefined });
    while (++tries < 100_000) await ctx.signal("never").catch(() => undefined);
  });
  const { rig, run } = await begin([stubborn]);
  await rig.until(run.cancel());
  expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_ABORTED" });
  expect(tries).toBeLessThan(100_000);
});

describe("saga/pivot: a pivot", () => {
  const hotel = saga("hotel", (ctx) => ctx.sleep(100).then(() => Promise.reject(new SagaAbort("full"))));

  it("that is in flight is waited for when a step concurrent with it fails", async () => {
    const rig = new SagaRig();
    const undone: string[] = [];
    const pay = () => new Promise<void>((resolve) => void rig.clock.timer(300, resolve));
    const order = saga("order", async (ctx) => {
      await ctx.step("hold", () => 1, { compensate: () => void undone.push("hold") });
      await Promise.all([ctx.pivot("pay", pay), ctx.step("check", () => Promise.reject(new SagaAbort("no")))]);
    });
    const { status } = await begin([order], rig);
    expect([await status(), undone]).toEqual(["parked", []]);
  });

  it("is rejected in a branch, which could be undone after it", async () => {
    let isPaid = false;
    const pay = (c: SagaContext) => c.pivot("pay", () => (isPaid = true));
    const { rig, run } = await begin([
      saga("order", (ctx) => ctx.race({ pay, late: (c) => c.sleep(9) }).then(() => 1)),
    ]);
    expect(await rig.failureOf(run.result())).toMatchObject({
      code: "SAGA_PARKED",
      message: expect.stringContaining("whole saga"),
    });
    expect(isPaid).toBe(false);
  });

  it.each(["before", "after"])("does not retry an aborted child that has begun %s it", async (when) => {
    const trip = saga("trip", async (ctx) => {
      const pivot = ctx.pivot("pay", () => 1);
      if (when === "after") await pivot;
      const reason = await ctx.child("hotel", hotel, undefined).catch((error: SagaAbort) => error.message);
      await ctx.signal("end");
      return reason;
    });
    const { rig, run, restart } = await begin([trip, hotel]);
    await restart(() => run.signal("end"));
    expect(await rig.until(run.result())).toBe("hotel: full");
  });

  it.each([
    ["a deadlock", {}, "deadlock with another run"],
    ["a timeout", { timeoutMs: 0 }, "for too long"],
  ])("does not retry a lock request after %s, and parks a run that does not catch it", async (_, options, reason) => {
    const undone: string[] = [];
    const both = saga("both", async (ctx) => {
      await ctx.lock(ctx.run);
      await ctx.step("hold", () => 1, { compensate: () => void undone.push("hold") });
      await ctx.pivot("pay", () => 1);
      await ctx.sleep(2_000);
      await (ctx.run === "r" ? ctx.lock("a", options) : ctx.sleep(500).then(() => ctx.lock("r")));
    });
    const { rig, run } = await begin([both]);
    await rig.until((await rig.engine([])).start(both, undefined, { id: "a" }));
    const message = expect.stringMatching(`after its pivot .*${reason}`);
    expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_PARKED", message });
    expect(undone).toEqual([]);
  });

  it.each(["scope", "race", "any"] as const)("lets a concurrent %s compensate only its own steps", async (kind) => {
    const undone: string[] = [];
    let isOpen = false;
    const room = async (c: SagaContext): Promise<void> => {
      await c.step("room", () => 1, { compensate: () => (isOpen ? void undone.push("room") : closed()) });
      await c.sleep(500);
      await c.child("hotel", hotel, undefined);
    };
    const trip = saga("trip", async (ctx) => {
      await ctx.step("flight", () => 1, { compensate: () => void undone.push("flight") });
      const late = (c: SagaContext) => c.sleep(550);
      const stay = kind === "scope" ? ctx.scope("stay", room) : ctx[kind]({ room, late });
      await ctx.pivot("pay", () => 1);
      await stay.catch(() => undefined);
    });
    const { rig, run, restart } = await begin([trip, hotel], undefined, 120_000);
    expect(await rig.until(run.status())).toMatchObject({ status: "stuck", note: expect.stringMatching(/skip it$/) });
    await restart(() => Promise.resolve((isOpen = true)));
    await rig.until(run.result());
    expect(undone).toEqual(["room"]);
  });

  it.each([
    ["has succeeded", "receipt", 0],
    ["is in flight", "receipt", 900],
    ["has succeeded", "lock account", 0], // the path of `ctx.lock("account")`
  ])("that %s keeps a failed `all` from cancelling the step %s, but not a signal", async (_, name, payMs) => {
    const rig = new SagaRig();
    let [isOpen, sent] = [false, 0];
    const trip = saga("trip", async (ctx) => {
      const pivot = ctx.pivot("pay", () => new Promise<void>((resolve) => void rig.clock.timer(payMs, resolve)));
      if (payMs === 0) await pivot;
      const all = ctx.all({
        a: (c) => c.child("hotel", hotel, undefined),
        b: (c) => c.step(name, () => (isOpen ? ++sent : closed())),
        c: (c) => c.signal("never"),
      });
      const end = await all.catch((error: SagaAbort) => [error.message, sent]);
      await ctx.signal("end");
      return end;
    });
    const { run, restart, status } = await begin([trip, hotel], rig, 120_000);
    expect(await status()).toBe("stuck");
    await restart(() => Promise.resolve((isOpen = true)));
    await rig.clock.advance(120_000);
    await restart(() => run.signal("end"));
    expect(await rig.until(run.result())).toEqual(["hotel: full", 1]);
  });

  it("does not let branches with overlapping steps delay a failed `all` forever", async () => {
    const rig = new SagaRig();
    const loop = (stepMs: number) => async (c: SagaContext) => {
      for (;;) await c.step("work", () => new Promise<void>((resolve) => void rig.clock.timer(stepMs, resolve)));
    };
    const trip = saga("trip", async (ctx) => {
      await ctx.pivot("pay", () => 1);
      const all = ctx.all({ a: (c) => c.child("hotel", hotel, undefined), b: loop(1_009), c: loop(1_499) });
      return await all.catch((error: SagaAbort) => error.message);
    });
    const { status } = await begin([trip, hotel], rig, 10_000);
    expect(await status()).toBe("completed");
  });

  it("replays a branch that continued while a failed `all` held its step", async () => {
    const rig = new SagaRig();
    let quotes = 0;
    const trip = saga("trip", async (ctx) => {
      await ctx.pivot("pay", () => 1);
      const all = ctx.all({
        a: (c) => c.child("hotel", hotel, undefined),
        b: (c) => c.step("slow", () => new Promise<void>((resolve) => void rig.clock.timer(5_000, resolve))),
        c: async (c) => {
          await c.sleep(3_000);
          await Promise.race([c.step("quote", () => ++quotes), c.sleep(100)]);
          await c.signal("never");
        },
      });
      await all.catch(() => undefined);
      await ctx.signal("end");
    });
    const { run, restart, status } = await begin([trip, hotel], rig, 10_000);
    await restart(() => run.signal("end"));
    expect([await status(), quotes]).toEqual(["completed", 0]);
  });

  it("that is stuck does not suggest a cancellation, which would wait for it", async () => {
    const { rig, run } = await begin([saga("order", (ctx) => ctx.pivot("pay", closed))], undefined, 90_000);
    const note = expect.stringMatching(/fix the cause$/);
    expect(await rig.until(run.status())).toMatchObject({ status: "stuck", note });
  });
});

describe("saga-run/undo-after-replay: a compensation that another process continues", () => {
  it.each(["run", "scope"])("sees the variables that the function had set, in a %s", async (kind) => {
    const seen: string[] = [];
    const book = async (ctx: SagaContext): Promise<void> => {
      const ids: string[] = [];
      const compensate = (): Promise<void> => (seen.push(ids.join()) < 5 ? closed() : Promise.resolve());
      ids.push(await ctx.step("book", () => "seat", { compensate }));
      ids.push(await ctx.step("print", () => "ticket"));
      await ctx.step("pay", () => Promise.reject(new SagaAbort("declined")));
    };
    const { rig, run, restart } = await begin([saga("trip", kind === "run" ? book : (ctx) => ctx.scope("s", book))]);
    expect(seen.length).toBeLessThan(5);
    await restart();
    expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_ABORTED" });
    expect(seen).toEqual(Array(5).fill("seat,ticket"));
  });
});
