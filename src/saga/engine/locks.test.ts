/** Locks and queues of several processes. What each journal must do for them: `journals/shared-rows.test.ts`. */
import { describe, expect, it } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { SagaAbort } from "../failure.ts";
import type { Journal } from "../journal.ts";
import { saga } from "../saga.ts";
import { enqueue } from "../shared-rows.ts";
import { intercepted, journalKinds, SagaRig } from "../testing/saga-rig.ts";
import type { QueueOptions } from "./engine-options.ts";
import { Locks } from "./locks.ts";
import { checkQueues } from "./queues.ts";

const locksOf = (rig: SagaRig, journal: Journal): Locks =>
  new Locks(
    { journal, clock: rig.clock, random: rig.random },
    (work) => journal.share(work),
    () => undefined,
    () => undefined,
  );

describe("ctx.lock()", () => {
  it("saga-lock/owned-by-run: lets one run at a time change a customer, in order of arrival, until it is compensated", async () => {
    const rig = new SagaRig();
    const done: string[] = [];
    const change = saga("change", async (ctx, name: string) => {
      await ctx.lock("customer");
      await ctx.step("work", () => void done.push(name), { compensate: () => void done.push(`undo ${name}`) });
      await ctx.sleep(500);
      if (name === "b") throw new SagaAbort("no");
    });
    const engines = [await rig.engine([change]), await rig.engine([change])];
    const runs = [];
    for (const [index, name] of ["c", "b", "a"].entries()) {
      const engine = engines[index % 2] ?? engines[0];
      runs.push(await rig.until(engine?.start(change, name, { id: name }) ?? Promise.reject(new Error("no engine"))));
      await rig.clock.advance(100);
    }
    for (const run of runs) await rig.until(run.result().catch(() => undefined));
    expect(done).toEqual(["c", "b", "undo b", "a"]);
  });

  it("stores a bounded row for a run that requests its lock again and again", async () => {
    const rig = new SagaRig();
    const again = saga("again", async (ctx) => {
      for (let i = 0; i < 250; i++) await ctx.lock("x");
      await ctx.step("read", async () => {
        const stored = await rig.openJournal().share((rows) => rows.get("owner/a/x"));
        count = (JSON.parse(stored ?? "[]") as readonly string[]).length;
      });
    });
    let count = 0;
    const engine = await rig.engine([again]);
    await rig.until((await rig.until(engine.start(again, undefined, { id: "a" }))).result(), 600_000);
    expect(count).toSatisfy((it: number) => it > 0 && it <= 100);
  });

  it("saga-lock/ended-run: a lock ends with its run, also if it was not released", async () => {
    const rig = new SagaRig();
    const hold = saga("hold", (ctx) => ctx.lock("x"));
    const engine = await rig.engine([hold]);
    await rig.until((await rig.until(engine.start(hold, undefined, { id: "ended" }))).result());
    await rig.clock.advance(1_000);
    await rig.until(rig.openJournal().share((rows) => enqueue(rows, "lock/x", "ended")));
    await rig.until((await rig.until(engine.start(hold, undefined))).result());
  });

  it("saga-lock/ended-run: a process that has lost its run withdraws a request made after the run's end", async () => {
    const rig = new SagaRig();
    const journal = rig.openJournal();
    const wait = { step: "", signal: AbortSignal.abort(new Error("lost")), untilMs: undefined };
    await journal.create({ id: "open", saga: "a", version: 1, input: undefined, seed: "s", createdMs: 0 });
    for (const run of ["ended", "open"])
      await expect(rig.until(locksOf(rig, journal).acquire("x", run, wait))).rejects.toThrow("lost");
    const owners = await rig.until(journal.share((rows) => rows.scan("owner/", 10)));
    expect(owners.map(([key]) => key)).toEqual(["owner/open/x"]);
  });
});

describe("ctx.lock()", () => {
  it("saga-lock/deadlock-victim: ends a deadlock while other locks are released all the time", async () => {
    const rig = new SagaRig();
    const journal = rig.openJournal();
    const locks = locksOf(rig, journal);
    const wait = { step: "", signal: new AbortController().signal, untilMs: undefined };
    for (const id of ["1", "2"]) {
      await journal.create({ id, saga: "a", version: 1, input: undefined, seed: id, createdMs: 0 });
      await rig.until(locks.acquire(id, id, wait));
    }
    let failure: unknown;
    void locks.acquire("2", "1", wait);
    locks.acquire("1", "2", wait).catch((error: unknown) => {
      failure = error;
    });
    // The ended runs are from other processes: a request in this one would trigger a search.
    for (let i = 0; i < 100; i++) {
      await journal.share((rows) => Promise.resolve(rows.put("owner/ended/x", "[]")));
      await locks.release("ended");
      await rig.clock.advance(20);
    }
    expect(failure).toMatchObject({ message: expect.stringContaining("deadlock") });
  });

  it("saga-lock/deadlock-victim: ends a deadlock: one of the two is compensated, the other continues", async () => {
    const rig = new SagaRig();
    const both = saga("both", async (ctx, [a, b]: readonly [string, string]) => {
      await ctx.lock(a);
      await ctx.sleep(100);
      await ctx.lock(b);
    });
    const engine = await rig.engine([both]);
    const one = await rig.until(engine.start(both, ["x", "y"], { id: "1" }));
    const two = await rig.until(engine.start(both, ["y", "x"], { id: "2" }));
    expect(await rig.failureOf(two.result())).toMatchObject({
      details: { reason: expect.stringContaining("deadlock") },
    });
    await rig.until(one.result());
  });

  it("ends a deadlock of runs with many locks", async () => {
    const rig = new SagaRig();
    let ready = 0;
    const batch = saga("batch", async (ctx, [own, other]: readonly [string, string]) => {
      for (let index = 0; index < 101; index++) await ctx.lock(`${own} ${index}`);
      await ctx.step("ready", () => {
        ready++;
      });
      await ctx.signal("go");
      await ctx.lock(`${other} 0`);
    });
    const engine = await rig.engine([batch]);
    const one = await rig.until(engine.start(batch, ["x", "y"], { id: "1" }));
    const two = await rig.until(engine.start(batch, ["y", "x"], { id: "2" }));
    await rig.when(() => ready === 2);
    await rig.until(Promise.all([one.signal("go"), two.signal("go")]));
    expect(await rig.failureOf(two.result())).toMatchObject({
      details: { reason: expect.stringContaining("deadlock") },
    });
    await rig.until(one.result());
  });

  it("can give up, and shares its locks with its children", async () => {
    const rig = new SagaRig();
    const child = saga("child", (ctx) => ctx.lock("x"));
    const parent = saga("parent", async (ctx) => {
      await ctx.lock("x");
      await ctx.child("child", child, undefined);
      await ctx.sleep(60_000);
    });
    const hasty = saga("hasty", (ctx) => ctx.lock("x", { timeoutMs: 5_000 }));
    const engine = await rig.engine([child, parent, hasty]);
    await rig.until(engine.start(parent, undefined, { id: "p" }));
    await rig.clock.advance(1_000);
    expect(await rig.until(engine.run("p/child").status())).toMatchObject({ status: "completed" });
    const late = await rig.until(engine.start(hasty, undefined));
    expect(await rig.failureOf(late.result())).toMatchObject({
      details: { reason: "x was locked by the run p for too long" },
    });
  });
});

it("saga-lock/shared-wait: a branch that gives up takes the lock from no other branch of its run", async () => {
  const rig = new SagaRig();
  const hold = saga("hold", async (ctx) => {
    await ctx.lock("x");
    await ctx.sleep(5_000);
  });
  const both = saga("both", async (ctx) => {
    const { branch } = await ctx.any({
      hasty: (c) => c.lock("x", { timeoutMs: 1_000 }),
      patient: (c) => c.lock("x"),
    });
    await ctx.sleep(10_000);
    return branch;
  });
  const engine = await rig.engine([hold, both]);
  await rig.until(engine.start(hold, undefined));
  await rig.clock.advance(1_000);
  const run = await rig.until(engine.start(both, undefined));
  await rig.clock.advance(10_000);
  const next = await rig.until(engine.start(hold, undefined));
  await rig.clock.advance(1_000);
  expect(await rig.until(next.timeline())).toMatchObject([{ path: "lock x" }]); // it waits
  expect(await rig.until(run.result())).toBe("patient");
  await rig.until(next.result());
});

it.each([
  ["in memory", Number.POSITIVE_INFINITY],
  ["evicted", 1_000],
])("saga-lock/withdrawn: a cancelled child that is %s leaves no request behind", async (_, evictAfterMs) => {
  const rig = new SagaRig();
  const hold = saga("hold", (ctx) => ctx.lock("x").then(() => ctx.signal("end")));
  const take = saga("take", (ctx) => ctx.lock("x"));
  const parent = saga("parent", async (ctx) => {
    await ctx.race({ child: (c) => c.child("take", take, undefined), timeout: (c) => c.sleep(10_000) });
    await ctx.signal("never");
  });
  const engine = await rig.engine([hold, take, parent], { evictAfterMs });
  const holder = await rig.until(engine.start(hold, undefined));
  await rig.clock.advance(1_000);
  await rig.until(engine.start(parent, undefined));
  await rig.clock.advance(15_000);
  await rig.until(holder.signal("end"));
  await rig.until((await rig.until(engine.start(take, undefined))).result());
});

describe("saga-lock/late-abort: a process that is paused while it gives up a request", () => {
  /** Stalls all calls from the first one that would delete `row`, until `resumed` resolves. */
  function pausedBefore(row: string, resumed: Deferred<void>) {
    let isPaused = false;
    return (journal: Journal): Journal => {
      const share: Journal["share"] = async (work) => {
        const attempt = journal.share(async (rows) => {
          const remove = (key: string): void => {
            if (key !== row || isPaused) return rows.delete(key);
            isPaused = true;
            throw new Error("paused");
          };
          return await work({
            get: (key) => rows.get(key),
            put: (key, value) => rows.put(key, value),
            scan: (...range) => rows.scan(...range),
            delete: remove,
          });
        });
        return await attempt.catch(() => resumed.promise.then(() => journal.share(work)));
      };
      return intercepted(async (name, call, [work]) => {
        if (isPaused) await resumed.promise;
        return await (name === "share" ? share(work as Parameters<typeof share>[0]) : call());
      })(journal);
    };
  }

  it("does not release the lock that its successor has acquired", async () => {
    const rig = new SagaRig();
    const holders: string[] = [];
    const hold = saga("hold", async (ctx, { name, ...options }: { name: string; timeoutMs?: number }) => {
      await ctx.lock("x", options);
      await ctx.step("work", () => void holders.push(name));
      await ctx.signal("end");
    });
    const resumed = new Deferred<void>();
    const engine = await rig.engine([hold]);
    const first = await rig.until(engine.start(hold, { name: "first" }));
    await rig.when(() => holders.length === 1);
    const paused = await rig.engine([hold], {}, pausedBefore("owner/hasty/x", resumed));
    await rig.until(paused.start(hold, { name: "hasty", timeoutMs: 1_000 }, { id: "hasty" }));
    await rig.clock.advance(2_500);
    await rig.until(first.signal("end"));
    await rig.when(() => holders.length === 2);
    await rig.until(engine.start(hold, { name: "last" }));
    resumed.resolve();
    await rig.clock.advance(10_000);
    expect(holders).toEqual(["first", "hasty"]);
  });

  it("does not leave its successor waiting for a request that is gone", async () => {
    const rig = new SagaRig();
    const both = saga("both", async (ctx, [a, b]: readonly [string, string]) => {
      await ctx.lock(a);
      await ctx.sleep(500);
      await ctx.lock(b, a === "x" ? { timeoutMs: 1_000 } : {}).catch((error: unknown) => {
        if (a !== "x") throw error;
      });
      await ctx.signal("end");
    });
    const resumed = new Deferred<void>();
    const engine = await rig.engine([both], { evictAfterMs: Number.POSITIVE_INFINITY });
    const paused = await rig.engine([both], {}, pausedBefore("owner/2/x", resumed));
    const one = await rig.until(engine.start(both, ["x", "y"], { id: "1" }));
    await rig.until(paused.start(both, ["y", "x"], { id: "2" }));
    await rig.clock.advance(60_000); // the deadlock has ended, and the successor waits for x
    resumed.resolve();
    await rig.clock.advance(5_000);
    for (const run of [one, engine.run("2")]) await rig.until(run.signal("end").catch(() => undefined));
    await rig.clock.advance(30_000);
    expect(await rig.until(engine.run("2").status())).toMatchObject({ status: "aborted" });
  });
});

describe("saga-lock/ended-run: a process that is paused", () => {
  const holding = (holders: string[]) =>
    saga("hold", async (ctx, name: string) => {
      await ctx.lock("x");
      await ctx.step("work", () => void holders.push(name));
      await ctx.signal("end");
    });

  it("before it requests a lock for a run that has ended since does not block an evicted waiter", async () => {
    const rig = new SagaRig();
    const holders: string[] = [];
    const hold = holding(holders);
    const engine = await rig.engine([hold], { evictAfterMs: 1_000 });
    const ended = await rig.until(engine.start(hold, "ended", { id: "ended" }));
    await rig.until(ended.signal("end"));
    await rig.until(ended.result());
    const first = await rig.until(engine.start(hold, "first"));
    await rig.clock.advance(5_000);
    const signal = AbortSignal.abort(new Error("another process has the run"));
    await rig.failureOf(
      locksOf(rig, rig.openJournal()).acquire("x", "ended", { step: "", signal, untilMs: undefined }),
    );
    await rig.until(engine.start(hold, "last"));
    await rig.clock.advance(10_000);
    await rig.until(first.signal("end"));
    await rig.clock.advance(60_000);
    expect(holders).toEqual(["ended", "first", "last"]);
  });

  it("before it releases the locks of a purged run leaves those of a new run with that id", async () => {
    const rig = new SagaRig();
    const holders: string[] = [];
    const hold = holding(holders);
    const engine = await rig.engine([hold]);
    const resumed = new Deferred<void>();
    const paused = intercepted(async (name, call) => {
      const result = await call();
      if (name === "views") await resumed.promise;
      return result;
    })(rig.openJournal());
    await rig.until(paused.share((rows) => Promise.resolve(rows.put("owner/reused/x", '["purged"]'))));
    const releasing = locksOf(rig, paused).release("reused");
    await rig.clock.advance(100);
    await rig.until(engine.start(hold, "reused", { id: "reused" }));
    await rig.when(() => holders.length === 1);
    await rig.until(engine.start(hold, "last"));
    resumed.resolve();
    await rig.until(releasing);
    await rig.clock.advance(10_000);
    expect(holders).toEqual(["reused"]);
  });
});

describe("a queue", () => {
  it.each([
    [{ concurrency: 0 }, "concurrency must be a number of at least 1"],
    [{ rate: { count: 1, perMs: Number.NaN } }, "rate.perMs must be a number of at least 1"],
    [{ concurency: 1 } as QueueOptions, "there is no option concurency (did you mean concurrency?)"],
  ])("is rejected with %j, because it would never let a run in", (options, reason) => {
    expect(() => checkQueues({ mails: options })).toThrow(`Cannot serve the queue mails: ${reason}`);
  });

  it.each(journalKinds)("saga-queue/lent-slot: resumes a run whose lock all slots wait for, on %s", async (kind) => {
    const rig = new SagaRig(kind);
    const order: string[] = [];
    const edit = saga("edit", async (ctx, isFirst: boolean) => {
      if (ctx.run !== "unrelated") await ctx.lock("customer");
      if (isFirst) await ctx.signal("go");
      await ctx.step("edit", () => void order.push(ctx.run));
    });
    const engine = await rig.engine([edit], { queues: { edits: { concurrency: 1 } } });
    const start = (id: string) => rig.until(engine.start(edit, id === "holder", { id, queue: "edits" }));
    const holder = await start("holder");
    await rig.clock.advance(2_000);
    await rig.until(holder.pause());
    for (const id of ["waiter", "unrelated"]) await start(id);
    await rig.clock.advance(3_000);
    await rig.until(holder.signal("go").then(() => holder.resume()));
    await rig.clock.advance(10_000);
    expect(order).toEqual(["holder", "waiter", "unrelated"]);
  });

  it("saga-queue/concurrency: lets so many runs in at a time, in order of arrival, in all processes together", async () => {
    const rig = new SagaRig();
    const begun: string[] = [];
    let now = 0;
    let most = 0;
    const mail = saga("mail", async (ctx, name: string) => {
      await ctx.step("send", async () => {
        begun.push(name);
        most = Math.max(most, ++now);
        await new Promise<void>((resolve) => void rig.clock.timer(300, resolve));
        now--;
      });
    });
    const queues = { mails: { concurrency: 2 } };
    const engines = [await rig.engine([mail], { queues }), await rig.engine([mail], { queues })];
    const starter = await rig.engine([]);
    const names = ["h", "g", "f", "e", "d", "c", "b", "a"];
    for (const name of names) await rig.until(starter.start(mail, name, { id: name, queue: "mails" }));
    await rig.until(starter.start(mail, "a", { id: "a", queue: "mails" })); // the same run
    for (const name of names) await rig.until(starter.run(name).result());
    expect(most).toBe(2);
    expect(begun.toSorted()).toEqual(names.toSorted());
    expect(begun.slice(0, 2).toSorted()).toEqual(["g", "h"]);
    expect(begun.slice(-2).toSorted()).toEqual(["a", "b"]);
    for (const engine of engines) await rig.until(engine.close());
  });
});

describe("a queue", () => {
  it("saga-queue/rate: begins no more runs in a period than its rate allows", async () => {
    const rig = new SagaRig();
    const begunMs: number[] = [];
    const call = saga("call", (ctx) => ctx.step("call", () => void begunMs.push(rig.clock.monotonicMs())));
    const queues = { calls: { rate: { count: 3, perMs: 10_000 } } };
    const engine = await rig.engine([call], { queues });
    const runs = [];
    for (let i = 0; i < 8; i++) runs.push(await rig.until(engine.start(call, undefined, { queue: "calls" })));
    for (const run of runs) await rig.until(run.result());
    for (const [index, ms] of begunMs.entries()) {
      const before = begunMs[index - 3];
      // The first one began a moment after it was let in
      if (before !== undefined) expect(ms - before).toBeGreaterThanOrEqual(9_900);
    }
    expect((begunMs.at(-1) ?? 0) - (begunMs[0] ?? 0)).toBeLessThan(25_000);
  });
  it("saga-queue/slot-with-status: a run begins although the process died that let it in, and a paused one gives its place away", async () => {
    const rig = new SagaRig();
    const work = saga("work", (ctx) => ctx.signal("end", { timeoutMs: 3_600_000 }));
    const queues = { one: { concurrency: 1 } };
    const starter = await rig.engine([], { queues });
    await rig.until(starter.start(work, undefined, { id: "1", queue: "one" }));
    await rig.until(starter.start(work, undefined, { id: "2", queue: "one" }));
    await rig.clock.advance(1_000);
    starter.kill();
    const engine = await rig.engine([work], { queues });
    await rig.clock.advance(2_000);
    expect((await rig.until(engine.list())).map(({ status }) => status)).toEqual(["running", "queued"]);
    await rig.until(engine.run("1").pause());
    await rig.clock.advance(2_000);
    expect((await rig.until(engine.list())).map(({ status }) => status)).toEqual(["paused", "running"]);
  });
});

describe.each(journalKinds)("a run of a queue that was paused, on the %s journal", (kind) => {
  const work = saga("work", (ctx) => ctx.signal("end", { timeoutMs: 3_600_000 }));
  const open = async () => {
    const rig = new SagaRig(kind);
    const queues = { one: { concurrency: 1 } };
    const engine = await rig.engine([work], { queues });
    await rig.engine([work], { queues });
    for (const id of ["1", "2", "3"]) await rig.until(engine.start(work, undefined, { id, queue: "one" }));
    const statuses = async (): Promise<readonly string[]> => {
      await rig.clock.advance(4_000);
      return (await rig.until(engine.list())).map(({ status }) => status);
    };
    await statuses();
    return { rig, engine, statuses };
  };

  it("saga-queue/concurrency: waits for a place when it is resumed, and is the next one", async () => {
    const { rig, engine, statuses } = await open();
    await rig.until(engine.run("1").pause());
    expect(await statuses()).toEqual(["paused", "running", "queued"]);
    await rig.until(engine.run("1").resume());
    expect(await statuses()).toEqual(["queued", "running", "queued"]);
    expect(await rig.failureOf(engine.run("1").resume())).toMatchObject({ code: "CONFLICT" });
    await rig.until(engine.run("2").signal("end"));
    expect(await statuses()).toEqual(["running", "completed", "queued"]);
  });

  it("saga-queue/concurrency: exceeds no limit if it is resumed immediately", async () => {
    const { rig, engine, statuses } = await open();
    await rig.until(engine.run("1").pause());
    while ((await rig.until(engine.run("1").status())).status !== "paused") await rig.clock.advance(1);
    await rig.until(engine.run("1").resume());
    expect((await statuses()).filter((status) => status === "running")).toHaveLength(1);
  });

  it("saga-queue/concurrency: is not admitted if it was cancelled after a process had read the queue", async () => {
    const rig = new SagaRig(kind);
    const client = await rig.engine([work]);
    for (const id of ["1", "2"]) await rig.until(client.start(work, undefined, { id, queue: "one" }));
    let isCancelled = false;
    const cancelling = intercepted(async (name, call) => {
      if (name !== "admit" || isCancelled) return await call();
      isCancelled = true;
      await client.run("1").cancel();
      await client
        .run("1")
        .result()
        .catch(() => undefined);
      return await call();
    });
    const server = await rig.engine([], { queues: { one: { concurrency: 1 } } }, cancelling);
    await rig.clock.advance(4_000);
    expect((await rig.until(client.list())).map(({ status }) => status)).toEqual(["aborted", "running"]);
    await rig.until(server.close());
  });

  it("needs no slot when it is cancelled", async () => {
    const { rig, engine, statuses } = await open();
    await rig.until(engine.run("1").pause());
    await statuses();
    for (const id of ["1", "3"]) await rig.until(engine.run(id).cancel());
    expect(await statuses()).toEqual(["aborted", "running", "aborted"]);
  });
});
