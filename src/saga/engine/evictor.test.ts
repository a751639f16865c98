/** Waiting runs leave memory, and wake up. With crashes: `test/sim/saga-waits.test.ts`. */
// @slow
import { describe, expect, it } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { sleep } from "../../ports/clock.ts";
import type { SagaContext } from "../context.ts";
import type { JournalChange } from "../journal.ts";
import { saga } from "../saga.ts";
import { intercepted, journalKinds, SagaRig } from "../testing/saga-rig.ts";
import type { SagaEngine } from "./saga-engine.ts";

const settings = { evictAfterMs: 500 };
const child = saga("child", (ctx) => ctx.signal<string>("end"));
const holder = saga("holder", (ctx) => ctx.lock("käse").then(() => ctx.signal("end")));

const evicted = (rig: SagaRig, engine: SagaEngine, ...ids: readonly string[]): Promise<void> =>
  rig.when(async () => {
    const views = await engine.list();
    return ids.every((id) => views.find((view) => view.id === id)?.wakeMs !== undefined);
  }, 20_000);

describe.each(journalKinds)("on the %s journal", (kind) => {
  it("saga-evict/no-lost-wake-up: each kind of wait leaves its worker, and continues in the next one", async () => {
    const rig = new SagaRig(kind);
    let calls = 0;
    const flaky = ({ number }: { readonly number: number }): number => {
      calls++;
      if (number === 1) throw new Error("later");
      return number;
    };
    const waits: Readonly<Record<string, (ctx: SagaContext) => Promise<unknown>>> = {
      sleep: (ctx) => ctx.sleep(9_000),
      signal: (ctx) => ctx.signal("go"),
      approval: async (ctx) => (await ctx.approve("boss", { timeoutMs: 3_600_000 })).ok,
      child: (ctx) => ctx.child("c", child, undefined),
      backoff: (ctx) => ctx.step("flaky", flaky, { retry: { initialDelayMs: 3_600_000, maxDelayMs: 3_600_000 } }),
      lock: (ctx) => ctx.lock("käse"),
      impatient: (ctx) => ctx.lock("käse", { timeoutMs: 6_000 }).catch(() => "gave up"),
    };
    const waiter = saga("waiter", async (ctx) => await waits[ctx.run]?.(ctx));
    const sagas = [waiter, child, holder];
    const first = await rig.engine(sagas, settings);
    await rig.until(first.start(holder, undefined, { id: "holder" }));
    await evicted(rig, first, "holder");
    const ids = Object.keys(waits);
    const beganMs = rig.clock.wallMs();
    for (const id of ids) await rig.until(first.start(waiter, undefined, { id }));
    await evicted(rig, first, ...ids, "child/c");
    first.kill();
    const engine = await rig.engine(sagas, settings);
    const result = (id: string) => rig.until(engine.run(id).result(), 20_000);
    await rig.until(engine.run("signal").signal("go", 7));
    await rig.until(engine.run("approval").approve("boss"));
    await rig.until(engine.run("child/c").signal("end", "ü"));
    await rig.until(engine.run("backoff").retry());
    for (const [id, value] of Object.entries({ signal: 7, approval: true, child: "ü", backoff: 2 }))
      expect(await result(id), id).toBe(value);
    expect([await result("impatient"), calls]).toEqual(["gave up", 2]);
    await result("sleep");
    expect(rig.clock.wallMs() - beganMs).toBeGreaterThanOrEqual(9_000);
    await evicted(rig, engine, "lock");
    await rig.until(engine.run("holder").signal("end"));
    await result("lock"); // saga-lock/wake-next
    expect(rig.events.filter(({ type }) => type !== "run-ended" && type !== "worker-lost")).toEqual([]);
  });

  it("saga-evict/hidden-wait: a run that awaits I/O outside a step while a signal is pending continues", async () => {
    const rig = new SagaRig(kind);
    let executions = 0;
    const careless = saga("careless", async (ctx) => {
      executions++;
      const io = new Promise<void>((resolve) => rig.clock.timer(3_000, resolve));
      return await Promise.race([ctx.signal("stop"), io.then(() => ctx.step("work", () => 7))]);
    });
    const run = await rig.until((await rig.engine([careless], settings)).start(careless, undefined));
    expect([await rig.until(run.result(), 20_000), executions]).toEqual([7, 2]);
  });
});

it("more sleeping runs than maxRuns block no new run, and their handles cause no polls", async () => {
  const rig = new SagaRig();
  const trial = saga("trial", (ctx) => ctx.sleep(86_400_000));
  const short = saga("short", (ctx) => ctx.step("work", () => 1));
  const parent = saga("parent", (ctx) => ctx.child("c", trial, undefined));
  let reads = 0;
  const counting = intercepted((name, call) => {
    if (name === "views") reads++;
    return call();
  });
  const engine = await rig.engine([trial, short, parent], { maxRuns: 4 }, counting);
  const ids = Array.from({ length: 20 }, (_, index) => `t${index}`);
  for (const id of ids) await rig.until(engine.start(id < "t2" ? trial : parent, undefined, { id }));
  expect(await rig.until((await rig.until(engine.start(short, undefined))).result(), 5_000)).toBe(1);
  await evicted(rig, engine, ...ids);
  reads = 0;
  await rig.clock.advance(15_000);
  expect(reads).toBe(0);
});

it("saga-evict/no-lost-wake-up: a signal that the worker reads while it writes the eviction is not lost", async () => {
  const rig = new SagaRig();
  const [writing, read] = [new Deferred<void>(), new Deferred<void>()];
  const delaying = intercepted(async (name, call, given) => {
    if (name === "inbox") return await call().finally(() => read.resolve());
    if (name === "write" && (given[1] as JournalChange[]).some(({ eviction }) => eviction)) {
      writing.resolve();
      await read.promise;
    }
    return await call();
  });
  const engine = await rig.engine([child], settings, delaying);
  const run = await rig.until(engine.start(child, undefined));
  await rig.until(writing.promise);
  await rig.until(run.signal("end", "ü"));
  expect(await rig.until(run.result(), 5_000)).toBe("ü");
});

it("saga-evict/no-lost-wake-up: a parent stays if its child ends after the wait was confirmed", async () => {
  const rig = new SagaRig();
  const parent = saga("parent", (ctx) => ctx.child("c", child, undefined));
  await rig.engine([child], { evictAfterMs: Number.POSITIVE_INFINITY });
  const [confirming, woken] = [new Deferred<void>(), new Deferred<void>()];
  let isStale = false;
  // The worker's reads of the child return the same old state until the wake-up has been delivered and dropped.
  const stale = intercepted(async (name, call, given) => {
    const response = await call();
    if (name === "write" && (given[1] as JournalChange[]).some(({ received }) => received.length > 0)) woken.resolve();
    if (name !== "views" || !isStale) return response;
    confirming.resolve();
    return await woken.promise.then(() => response);
  });
  const engine = await rig.engine([parent], { evictAfterMs: 3_000 }, stale);
  const client = await rig.engine([]);
  await rig.until(engine.start(parent, undefined, { id: "p" }));
  await rig.clock.advance(2_000);
  isStale = true;
  await rig.until(confirming.promise);
  await rig.clock.advance(3_000);
  await rig.until(client.run("p/c").signal("end", "ü"));
  expect(await rig.until(client.run("p").result(), 10_000)).toBe("ü");
});

describe("saga-evict/no-lost-wake-up: a child wakes a parent that is in memory but not owned", () => {
  function family() {
    const rig = new SagaRig();
    const end = new Deferred<string>();
    const slow = saga("slow", (ctx) => ctx.step("work", () => end.promise));
    const parent = saga("parent", (ctx) => ctx.child("c", slow, undefined));
    const endChild = async (): Promise<void> => {
      end.resolve("ü");
      await sleep(rig.clock, 50);
    };
    return { rig, parent, sagas: [parent, slow], endChild };
  }

  it("during a duplicate start of the evicted parent", async () => {
    const { rig, parent, sagas, endChild } = family();
    let isEvicted = false;
    const delaying = intercepted(async (name, call) => {
      if (name === "write" && isEvicted) await endChild();
      return await call();
    });
    const engine = await rig.engine(sagas, settings, delaying);
    await rig.until(engine.start(parent, undefined, { id: "p" }));
    await evicted(rig, engine, "p");
    isEvicted = true;
    const run = await rig.until(engine.start(parent, undefined, { id: "p" }));
    expect(await rig.until(run.result(), 20_000)).toBe("ü");
  });

  it("while the parent is being paused, if another worker evicts it before the child's end is durable", async () => {
    const { rig, parent, sagas, endChild } = family();
    const moved = new Deferred<void>();
    const delaying = intercepted(async (name, call, given) => {
      const statuses = name === "write" ? (given[1] as JournalChange[]).map(({ status }) => status?.status) : [];
      if (statuses.includes("paused")) await endChild();
      if (statuses.includes("completed") || name === "claim") await moved.promise;
      return await call();
    });
    const first = await rig.engine(sagas, {}, delaying);
    await rig.until(first.start(parent, undefined, { id: "p" }));
    const second = await rig.engine([parent], settings);
    const run = second.run("p");
    await rig.clock.advance(500);
    await rig.until(run.pause());
    await rig.when(async () => (await run.status()).status === "paused");
    await rig.until(run.resume());
    await evicted(rig, second, "p");
    moved.resolve();
    expect(await rig.until(run.result(), 20_000)).toBe("ü");
  });
});

it("an evicted run can be cancelled and paused, meets its deadline, and ignores other signals", async () => {
  const rig = new SagaRig();
  const undone: string[] = [];
  const order = saga("order", { deadlineMs: 12_000 }, async (ctx) => {
    await ctx.step("reserve", () => 1, { compensate: () => void undone.push(ctx.run) });
    await ctx.signal("paid");
  });
  const engine = await rig.engine([order], settings);
  for (const id of ["cancelled", "paused", "late"]) await rig.until(engine.start(order, undefined, { id }));
  await evicted(rig, engine, "cancelled", "paused", "late");
  await rig.until(Promise.all([engine.run("cancelled").cancel(), engine.run("paused").pause()]));
  await rig.until(engine.run("late").signal("other"));
  await evicted(rig, engine, "late");
  expect((await rig.until(engine.list())).map(({ status }) => status)).toEqual(["aborted", "running", "paused"]);
  await rig.clock.advance(12_000);
  expect(undone).toEqual(["cancelled", "late"]);
});

it("saga-lock/wake-next: the evicted victim of a deadlock is woken", async () => {
  const rig = new SagaRig();
  const both = saga("both", async (ctx, [a, b]: readonly [string, string]) => {
    await ctx.lock(a);
    await ctx.signal("go");
    await ctx.lock(b);
  });
  const engine = await rig.engine([both], settings);
  const one = await rig.until(engine.start(both, ["x", "y"], { id: "1" }));
  const two = await rig.until(engine.start(both, ["y", "x"], { id: "2" }));
  await rig.clock.advance(500);
  await rig.until(two.signal("go"));
  await evicted(rig, engine, "2");
  await rig.until(one.signal("go"));
  expect(await rig.failureOf(two.result())).toMatchObject({ details: { reason: expect.stringContaining("deadlock") } });
  await rig.until(one.result(), 10_000);
});

it.each(journalKinds)("saga-lock/wake-next: so are those of cycles that a new holder closes (%s)", async (kind) => {
  const rig = new SagaRig(kind);
  const others = ["x", "y"];
  const locker = saga("locker", (ctx, name: string) => ctx.lock(name));
  const parent = saga("parent", async (ctx) => {
    await Promise.all(["käse", ...others].map((name) => ctx.child(name, locker, name)));
  });
  const both = saga("both", async (ctx) => {
    await ctx.lock(ctx.run);
    await ctx.signal("go");
    await ctx.lock("käse");
  });
  const engine = await rig.engine([holder, locker, parent, both], settings);
  const first = await rig.until(engine.start(holder, undefined, { id: "holder" }));
  for (const id of others) await rig.until(engine.start(both, undefined, { id }));
  await evicted(rig, engine, "holder", ...others);
  const survivor = await rig.until(engine.start(parent, undefined, { id: "a" }));
  await evicted(rig, engine, "a/käse", "a/x", "a/y");
  for (const id of others) await rig.until(engine.run(id).signal("go"));
  await rig.clock.advance(5_000);
  await evicted(rig, engine, ...others);
  await rig.until(first.signal("end"));
  const details = { reason: expect.stringContaining("deadlock") };
  for (const id of others) expect(await rig.failureOf(engine.run(id).result())).toMatchObject({ details });
  await rig.until(survivor.result(), 10_000);
});

const crossing = saga("crossing", async (ctx, name: string) => {
  await ctx.lock(name);
  await ctx.signal("go");
  await ctx.lock("käse");
});

it("saga-lock/wake-next: a waiter that is too busy to be evicted wakes the victim", async () => {
  const rig = new SagaRig();
  const busy = saga("busy", async (ctx) => {
    await ctx.lock("käse");
    await ctx.signal("go");
    await ctx.race({
      lock: (c) => c.lock("z"),
      poll: async (c) => {
        for (;;) await c.sleep(500);
      },
    });
  });
  const engine = await rig.engine([busy, crossing], settings);
  const survivor = await rig.until(engine.start(busy, undefined, { id: "a" }));
  await evicted(rig, engine, "a");
  const victim = await rig.until(engine.start(crossing, "z", { id: "z" }));
  await rig.until(victim.signal("go"));
  await evicted(rig, engine, "z");
  await rig.until(survivor.signal("go"));
  await rig.until(survivor.result(), 60_000);
});

describe("runs return before their timers", () => {
  function sleepers(kind?: (typeof journalKinds)[number]) {
    const rig = new SagaRig(kind);
    const untilMs = rig.clock.wallMs() + 60_000;
    const [replays, lateMs] = [[] as number[], [] as number[]];
    const sleeper = saga("sleeper", async (ctx, spreadMs: number) => {
      if (rig.clock.wallMs() > untilMs - 35_000) replays.push(untilMs - rig.clock.wallMs());
      await ctx.sleep(untilMs + spreadMs - ctx.now());
      lateMs.push(rig.clock.wallMs() - untilMs - spreadMs);
    });
    const slowClaims = intercepted(async (name, call) => {
      if (name === "claim") await sleep(rig.clock, 300);
      return await call();
    });
    const fill = async (engine: SagaEngine, count: number): Promise<void> => {
      const ids = Array.from({ length: count }, (_, index) => `s${index}`);
      for (const [index, id] of ids.entries()) await rig.until(engine.start(sleeper, index, { id }));
      await evicted(rig, engine, ...ids);
    };
    return { rig, sleeper, replays, lateMs, slowClaims, fill };
  }

  it.each(journalKinds)("saga-evict/short-waits: so a slow claim delays no timer (%s)", async (kind) => {
    const { rig, sleeper, replays, lateMs, slowClaims, fill } = sleepers(kind);
    await fill(await rig.engine([sleeper], { maxRuns: 10 }, slowClaims), 9);
    await rig.when(() => lateMs.length === 9, 70_000);
    expect([replays.length, Math.min(...replays) > 25_000]).toEqual([9, true]);
    expect([Math.min(...lateMs) >= 0, Math.max(...lateMs) < 100]).toEqual([true, true]);
  });

  it("saga-early/spare-room: new runs still start, and the other timers fire when they are due", async () => {
    const { rig, sleeper, replays, lateMs, fill } = sleepers();
    const short = saga("short", (ctx) => ctx.step("work", () => 1));
    const engine = await rig.engine([sleeper, short], { maxRuns: 10 });
    await fill(engine, 30);
    await rig.when(() => replays.length >= 9, 70_000);
    await rig.clock.advance(1_000);
    expect(replays.length).toBe(9);
    expect(await rig.until((await rig.until(engine.start(short, undefined))).result(), 500)).toBe(1);
    await rig.when(() => lateMs.length === 30, 40_000);
    expect(Math.min(...lateMs)).toBeGreaterThanOrEqual(0);
  });

  it("saga-early/spare-room: imminent timers take all but a hundredth of the slots, and are on time", async () => {
    const { rig, sleeper, replays, lateMs, slowClaims, fill } = sleepers("memory");
    await fill(await rig.engine([sleeper], { maxRuns: 100 }, slowClaims), 99);
    await rig.when(() => lateMs.length === 99, 70_000);
    expect([replays.length, replays.filter((aheadMs) => aheadMs > 4_000).length]).toEqual([99, 90]);
    expect([Math.min(...lateMs) >= 0, Math.max(...lateMs) < 100]).toEqual([true, true]);
  });

  it("saga-early/once: a worker that lacks the saga does not keep waking the runs of one that lacks room", async () => {
    const { rig, sleeper, replays, lateMs, fill } = sleepers();
    await rig.engine([child]);
    await fill(await rig.engine([sleeper], { maxRuns: 2 }), 6);
    await rig.when(() => lateMs.length === 6, 70_000);
    expect(replays.length).toBeLessThanOrEqual(3 * 6);
  });
});
