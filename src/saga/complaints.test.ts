/**
 * What users of other engines for durable functions have reported, each as a test of ours. The names are those of the
 * reports on GitHub.
 */
import { expect, it } from "vitest";
import { attemptScope } from "../host/attempt-scope.ts";
import { SagaAbort } from "./failure.ts";
import type { Journal } from "./journal.ts";
import { saga } from "./saga.ts";
import { SagaRig } from "./testing/saga-rig.ts";

/** The same journal, with something around each call. */
function around(
  journal: Journal,
  call: (name: string, go: () => Promise<unknown>, given: readonly unknown[]) => Promise<unknown>,
): Journal {
  return new Proxy(journal, {
    get: (target, name) => {
      const member: unknown = Reflect.get(target, name);
      if (typeof member !== "function") return member;
      return (...given: readonly unknown[]) =>
        call(String(name), () => member.apply(target, given) as Promise<unknown>, given);
    },
  });
}

it("parallel steps may end in another order in the replay (vercel/workflow 2737)", async () => {
  const rig = new SagaRig();
  const done: string[] = [];
  let isSecond = false;
  const wait = (ms: number): Promise<void> => new Promise((resolve) => void rig.clock.timer(ms, resolve));
  const order = saga("order", async (ctx) => {
    const prices = await ctx.all({
      a: async (c) => {
        await c.step("ask", () => wait(isSecond ? 500 : 10).then(() => void done.push("a")));
        return await c.step("price", () => wait(isSecond ? 500 : 2_000).then(() => 1));
      },
      b: async (c) => {
        await c.step("ask", () => wait(isSecond ? 10 : 500).then(() => void done.push("b")));
        return await c.step("price", () => wait(isSecond ? 10 : 2_000).then(() => 2));
      },
    });
    return await ctx.step("sum", () => prices.a * 10 + prices.b);
  });
  const first = await rig.engine([order]);
  const run = await rig.until(first.start(order, undefined));
  await rig.clock.advance(1_000);
  await rig.until(first.close());
  isSecond = true;
  const second = await rig.engine([order]);
  expect(await rig.until(second.run(run.id).result())).toBe(12);
  expect(done).toEqual(["a", "b"]);
});

it("an upgrade strands no waiting run, and neither does a changed line of code (czpython/druks 619)", async () => {
  const rig = new SagaRig();
  const old = saga("order", (ctx) => ctx.signal<string>("paid"));
  const edited = saga("order", async (ctx) => {
    const paid = await ctx.signal<string>("paid"); // a comment, and another form
    return paid;
  });
  const next = saga("order", { version: 2 }, (ctx) => ctx.step("another beginning", () => "2"));
  const first = await rig.engine([old]);
  const run = await rig.until(first.start(old, undefined));
  await rig.clock.advance(500);
  await rig.until(first.close());
  const onlyNew = await rig.engine([next]);
  await rig.clock.advance(5_000);
  expect(await rig.until(onlyNew.run(run.id).status())).toMatchObject({ status: "parked", owner: "" });
  const both = await rig.engine([edited, next]);
  await rig.until(both.run(run.id).signal("paid", "yes"));
  expect(await rig.until(both.run(run.id).result())).toBe("yes");
});

it("a database that is away during a recovery costs time, and no run (dbos-transact-py 716)", async () => {
  const rig = new SagaRig();
  const work = saga("work", async (ctx, index: number) => {
    await ctx.sleep(1_000);
    return await ctx.step("work", () => index);
  });
  const first = await rig.engine([work]);
  const runs = [];
  for (let index = 0; index < 20; index++) runs.push(await rig.until(first.start(work, index)));
  first.kill();
  let isAway = false;
  const second = await rig.engine([work], {}, (journal) =>
    around(journal, (_, go) => (isAway ? Promise.reject(new Error("the database restarts")) : go())),
  );
  for (let restart = 0; restart < 5; restart++) {
    isAway = !isAway;
    await rig.clock.advance(900);
  }
  isAway = false;
  const results = [];
  for (const run of runs) results.push(await rig.until(second.run(run.id).result()));
  expect(results).toEqual(runs.map((_, index) => index));
});

it("two processes that recover at the same time do not execute one run (dbos-transact-py 742)", async () => {
  const rig = new SagaRig();
  const done: string[] = [];
  const pay = saga("pay", async (ctx, name: string) => {
    await ctx.sleep(100);
    await ctx.step("pay", () => void done.push(name));
    await ctx.sleep(100);
    await ctx.step("mail", () => void done.push(name));
  });
  const first = await rig.engine([pay]);
  const names = Array.from({ length: 20 }, (_, index) => `r${index}`);
  for (const name of names) await rig.until(first.start(pay, name, { id: name }));
  first.kill();
  const others = [await rig.engine([pay]), await rig.engine([pay]), await rig.engine([pay])];
  for (const name of names) await rig.until(others[0]?.run(name).result() ?? Promise.reject(new Error("no engine")));
  expect(done.toSorted()).toEqual([...names, ...names].toSorted());
});

it("the thousandth step writes as much as the tenth, and reads nothing (vercel/workflow 3026)", async () => {
  const rig = new SagaRig();
  const sizes: number[] = [];
  const reads: string[] = [];
  const long = saga("long", async (ctx) => {
    for (let i = 0; i < 1_010; i++) await ctx.step("step", () => "x");
  });
  const engine = await rig.engine([long], {}, (journal) =>
    around(journal, (name, go, given) => {
      if (name === "write") sizes.push(JSON.stringify(given[1]).length);
      else if (name === "entries" || name === "claim") reads.push(name);
      return go();
    }),
  );
  await rig.until((await rig.until(engine.start(long, undefined))).result());
  const digits = 20; // numbers of steps are longer
  expect(sizes[1_000]).toBeLessThan((sizes[10] ?? 0) + digits);
  expect(reads).toEqual([]);
});

it("undoing needs no code besides the steps' own (temporal-contract 413)", async () => {
  const rig = new SagaRig();
  const left = new Set<string>();
  const trip = saga("trip", async (ctx) => {
    for (const name of ["flight", "hotel", "car"]) {
      await ctx.step(name, () => void left.add(name), { compensate: () => void left.delete(name) });
    }
    throw new SagaAbort("the customer is ill");
  });
  const engine = await rig.engine([trip]);
  const run = await rig.until(engine.start(trip, undefined));
  await rig.failureOf(run.result());
  expect([...left]).toEqual([]);
});

it("a thousand who wait for results ask one question at a time (dbos-transact-ts 1267)", async () => {
  const rig = new SagaRig();
  const slow = saga("slow", (ctx) => ctx.sleep(5_000));
  const worker = await rig.engine([slow]);
  let open = 0;
  let most = 0;
  let looks = 0;
  const client = await rig.engine([], {}, (journal) =>
    around(journal, async (name, go) => {
      if (name !== "views") return await go();
      looks++;
      most = Math.max(most, ++open);
      try {
        return await go();
      } finally {
        open--;
      }
    }),
  );
  const run = await rig.until(worker.start(slow, undefined));
  const before = looks;
  const results = Array.from({ length: 1_000 }, () => client.run(run.id).result());
  await rig.clock.advance(1);
  most = 0; // each of them has looked once whether there is such a run
  await rig.until(Promise.all(results));
  expect(most).toBe(1);
  expect(looks - before - 1_000).toBeLessThan(20);
});

it("an operator is notified when the attempts of a step are over, and why (restate 5079)", async () => {
  const rig = new SagaRig();
  const call = saga("call", (ctx) =>
    ctx.step("call", () => Promise.reject(new Error("503")), { retry: { maxAttempts: 3 } }),
  );
  const engine = await rig.engine([call]);
  const run = await rig.until(engine.start(call, undefined));
  await rig.failureOf(run.result());
  const reason = 'the step "call" failed 3 times: 503';
  expect(rig.events).toContainEqual({ type: "run-ended", run: run.id, saga: "call", status: "aborted", reason });
});

it("a step that waits for its own run gets an error, and the run is parked (restate 5196)", async () => {
  const rig = new SagaRig();
  const selfish = saga("selfish", (ctx) => ctx.step("wait", () => engine.run(ctx.run).result()));
  rig.services = { attempts: attemptScope };
  const engine = await rig.engine([selfish]);
  const run = await rig.until(engine.start(selfish, undefined));
  expect(await rig.failureOf(run.result())).toMatchObject({
    code: "SAGA_PARKED",
    message: expect.stringContaining("waits for the result of its own run"),
  });
});

it("no more runs are in memory than `maxRuns`, and those that have ended leave (temporalio/sdk-typescript 2227)", async () => {
  const rig = new SagaRig();
  let now = 0;
  let most = 0;
  const work = saga("work", async (ctx) => {
    most = Math.max(most, ++now);
    await ctx.sleep(200);
    now--;
  });
  const engine = await rig.engine([work], { maxRuns: 5 });
  const runs = [];
  for (let i = 0; i < 40; i++) runs.push(await rig.until(engine.start(work, undefined)));
  for (const run of runs) await rig.until(run.result());
  expect(most).toBeLessThanOrEqual(5);
});
