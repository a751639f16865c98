/** Sagas as their authors see them. Crashes: `test/sim/sagas.test.ts`. */
import { describe, expect, it } from "vitest";
import { Cancelled, SagaAbort } from "./failure.ts";
import { saga } from "./saga.ts";
import { endedBefore } from "./testing/ended-before.ts";
import { journalKinds, SagaRig, withoutInstance } from "./testing/saga-rig.ts";

describe.each(journalKinds)("a saga on the %s journal", (kind) => {
  it("returns its result, and does each step once", async () => {
    const rig = new SagaRig(kind);
    const done: string[] = [];
    const order = saga("order", async (ctx, input: { readonly item: string }) => {
      const id = await ctx.step("reserve", ({ key }) => {
        done.push(key);
        return { held: input.item };
      });
      await ctx.step("ship", ({ key }) => void done.push(key));
      return id.held;
    });
    const engine = await rig.engine([order]);
    const run = await rig.until(engine.start(order, { item: "chair" }, { id: "o1" }));
    expect(await rig.until(run.result())).toBe("chair");
    expect(done.map(withoutInstance)).toEqual(["o1/reserve", "o1/ship"]);
    expect((await rig.until(run.entries())).map(({ type }) => type)).toEqual(["step", "done", "step", "done", "ended"]);
    const again = await rig.until(engine.start(order, { item: "chair" }, { id: "o1" }));
    expect(await rig.until(again.result())).toBe("chair");
    expect(done).toHaveLength(2);
    await rig.until(engine.close());
  });

  it("compensates every step that was started, in reverse order, and also the one that failed", async () => {
    const rig = new SagaRig(kind);
    const done: string[] = [];
    const trip = saga("trip", async (ctx) => {
      for (const name of ["flight", "hotel", "car"]) {
        await ctx.step(
          name,
          () => {
            done.push(name);
            if (name === "car") throw new SagaAbort("no car is left", { city: "Reykjavik" });
            return `${name}-1`;
          },
          { compensate: (_, { output, reason }) => void done.push(`undo ${name} ${output ?? "?"}: ${reason}`) },
        );
      }
    });
    const engine = await rig.engine([trip]);
    const run = await rig.until(engine.start(trip, undefined));
    const error = await rig.failureOf(run.result());
    expect(error).toMatchObject({
      code: "SAGA_ABORTED",
      details: { reason: "no car is left", details: { city: "Reykjavik" } },
    });
    expect(done).toEqual([
      "flight",
      "hotel",
      "car",
      "undo car ?: no car is left",
      "undo hotel hotel-1: no car is left",
      "undo flight flight-1: no car is left",
    ]);
    await rig.until(engine.close());
  });

  it("continues in another process when its own dies, and repeats only what may not have happened", async () => {
    const rig = new SagaRig(kind);
    const done: string[] = [];
    let hang = true;
    const order = saga("order", async (ctx) => {
      const a = await ctx.step("a", ({ key }) => void done.push(key));
      await ctx.step("b", ({ key }) => {
        done.push(key);
        return hang ? new Promise<void>(() => undefined) : undefined;
      });
      return a ?? "end";
    });
    const first = await rig.engine([order], {}, (journal) => dying(journal, () => hang === false));
    const run = await rig.until(first.start(order, undefined, { id: "r" }));
    await rig.clock.advance(1_000);
    expect(done.map(withoutInstance)).toEqual(["r/a", "r/b"]);
    hang = false; // the first process cannot reach the journal any more
    const diedMs = rig.clock.monotonicMs();
    const second = await rig.engine([order]);
    expect(await rig.until(second.run(run.id).result())).toBe("end");
    expect(rig.clock.monotonicMs() - diedMs).toBeLessThan(5_000);
    expect(done).toEqual([done[0], done[1], done[1]]);
  });

  it("writes many long inputs and results that come at the same time", async () => {
    const rig = new SagaRig(kind);
    const copy = saga("copy", (ctx, text: string) => ctx.step("copy", () => text));
    const engine = await rig.engine([copy]);
    const text = "x".repeat(1_900_000);
    const runs = await rig.until(Promise.all(Array.from({ length: 10 }, () => engine.start(copy, text))));
    for (const run of runs) expect((await rig.until(run.result())).length).toBe(text.length);
  });

  it("distinguishes a signal without data from the timeout", async () => {
    const rig = new SagaRig(kind);
    const waiting = saga("waiting", async (ctx) => {
      const first = await ctx.signal("paid", { timeoutMs: 3_600_000 });
      const second = await ctx.signal("paid", { timeoutMs: 1_000 });
      return [String(first), String(second)];
    });
    const run = await rig.until((await rig.engine([waiting])).start(waiting, undefined));
    await rig.until(run.signal("paid"));
    expect(await rig.until(run.result())).toEqual(["null", "undefined"]);
  });

  it("shows the error of a failed step after its compensation", async () => {
    const rig = new SagaRig(kind);
    const failing = saga("failing", (ctx) =>
      ctx.step("reserve", () => Promise.reject(new SagaAbort("sold out")), { compensate: () => undefined }),
    );
    const run = await rig.until((await rig.engine([failing])).start(failing, undefined));
    await rig.failureOf(run.result());
    expect(await rig.until(run.timeline())).toMatchObject([{ state: "failed", undo: "done", reason: "sold out" }]);
  });

  it("receives a signal once, whether it comes before or after it is waited for", async () => {
    const rig = new SagaRig(kind);
    const chat = saga("chat", async (ctx) => {
      const first = await ctx.signal<string>("word");
      const second = await ctx.signal<string>("word");
      const none = await ctx.signal<string>("never", { timeoutMs: 5_000 });
      return [first, second, none ?? "nothing"];
    });
    const engine = await rig.engine([chat]);
    const client = await rig.engine([]);
    const run = await rig.until(engine.start(chat, undefined));
    const elsewhere = client.run(run.id);
    await rig.until(elsewhere.signal("word", "one", { id: "m1" }));
    await rig.until(elsewhere.signal("word", "one", { id: "m1" }));
    await rig.clock.advance(1_000);
    await rig.until(elsewhere.signal("word", "one", { id: "m1" }));
    await rig.until(elsewhere.signal("word", "two", { id: "m2" }));
    expect(await rig.until(elsewhere.result())).toEqual(["one", "two", "nothing"]);
    expect(await rig.failureOf(elsewhere.signal("word", "late"))).toMatchObject({ code: "CONFLICT" });
    expect(await rig.failureOf(client.run("nobody").signal("word"))).toMatchObject({ code: "NOT_FOUND" });
  });

  it("cancels after the attempt in flight has ended, and then compensates", async () => {
    const rig = new SagaRig(kind);
    const done: string[] = [];
    const slow = saga("slow", async (ctx) => {
      try {
        await ctx.step(
          "charge",
          async () => {
            await new Promise<void>((resolve) => void rig.clock.timer(10_000, resolve));
            done.push("charged");
          },
          { compensate: () => void done.push("refunded") },
        );
      } catch (error) {
        done.push(error instanceof Cancelled ? "cancelled" : "another error");
        throw error;
      }
    });
    const engine = await rig.engine([slow]);
    const run = await rig.until(engine.start(slow, undefined));
    await rig.clock.advance(1_000);
    await rig.until(run.cancel("the customer left"));
    expect(await rig.failureOf(run.result())).toMatchObject({ details: { reason: "the customer left" } });
    expect(done).toEqual(["cancelled", "charged", "refunded"]);
  });
});

it("waits for a result although the journal cannot be read for a while, and not for a run that does not exist", async () => {
  const rig = new SagaRig();
  const quick = saga("quick", () => Promise.resolve("done"));
  const worker = await rig.engine([quick]);
  const run = await rig.until(worker.start(quick, undefined));
  let failures = 3;
  const client = await rig.engine([], {}, (journal) =>
    Object.assign(Object.create(journal) as typeof journal, {
      payloadMax: journal.payloadMax,
      views: (runs: readonly string[]) =>
        failures-- > 0 ? Promise.reject(new Error("no leader")) : journal.views(runs),
    }),
  );
  expect(await rig.until(client.run(run.id).result())).toBe("done");
  expect(await rig.failureOf(client.run("nobody").result())).toMatchObject({ code: "NOT_FOUND" });
});

describe("ctx.child()", () => {
  const pay = saga("pay", async (ctx, cents: number) => {
    await ctx.step("charge", () => undefined, { compensate: () => undefined });
    if (cents > 100) throw new SagaAbort("too much");
    await ctx.signal("paid");
    return { cents };
  });
  const order = saga("order", async (ctx, cents: number) => {
    const paid = await ctx.child("pay", pay, cents);
    return paid.cents;
  });
  it("waits for another saga, fails with it, and cancels it", async () => {
    const rig = new SagaRig();
    const engine = await rig.engine([order, pay]);
    const run = await rig.until(engine.start(order, 7, { id: "o" }));
    await rig.clock.advance(1_000);
    await rig.until(engine.run("o/pay").signal("paid"));
    expect(await rig.until(run.result())).toBe(7);

    const dear = await rig.until(engine.start(order, 700));
    expect(await rig.failureOf(dear.result())).toMatchObject({ details: { reason: "pay: too much" } });

    const left = await rig.until(engine.start(order, 8, { id: "left" }));
    await rig.clock.advance(1_000);
    await rig.until(left.cancel());
    expect(await rig.failureOf(left.result())).toMatchObject({ code: "SAGA_ABORTED" });
    expect(await rig.until(engine.run("left/pay").status())).toMatchObject({ status: "aborted" });
  });
  it("continues to wait in another process", async () => {
    const rig = new SagaRig();
    const first = await rig.engine([order, pay]);
    const run = await rig.until(first.start(order, 7, { id: "o" }));
    await rig.clock.advance(1_000);
    await rig.until(first.close());
    const second = await rig.engine([order, pay]);
    await rig.until(second.run("o/pay").signal("paid"));
    expect(await rig.until(second.run(run.id).result())).toBe(7);
  });
});

describe("ctx.tx()", () => {
  it("writes data and its own record together, so a process that dies afterwards repeats nothing", async () => {
    const rig = new SagaRig("database");
    const book = saga("book", async (ctx) => {
      const seat = await ctx.tx("seat", async (tx) => {
        const taken = ((await tx.get<number>("seats")) ?? 0) + 1;
        tx.put("seats", taken);
        return taken;
      });
      await ctx.sleep(100);
      return seat;
    });
    let isDead = false;
    // It dies with the transaction: the journal never learns of its end.
    const first = await rig.engine([book], { onAttempt: (at) => void (isDead ||= at === "end") }, (journal) =>
      dying(journal, () => isDead),
    );
    const run = await rig.until(first.start(book, undefined, { id: "b" }));
    await rig.clock.advance(500);
    expect(isDead).toBe(true);
    const second = await rig.engine([book]);
    expect(await rig.until(second.run(run.id).result())).toBe(1);
  });
});

describe.each(journalKinds)("old runs on the %s journal", (kind) => {
  it("are deleted, and those that have not ended stay", async () => {
    const rig = new SagaRig(kind);
    const short = saga("short", async (ctx, ms: number) => {
      for (let i = 0; i < 3; i++) await ctx.step("step", () => i);
      await ctx.sleep(ms);
    });
    const engine = await rig.engine([short]);
    const old = await rig.until(engine.start(short, 0));
    const young = await rig.until(engine.start(short, 3_600_000));
    await rig.until(old.result());
    const journal = rig.openJournal();
    expect(await rig.until(journal.purge(endedBefore(rig.clock.wallMs() - 10_000), 1))).toBe(false);
    expect(await rig.until(engine.list())).toHaveLength(2);
    while (await rig.until(journal.purge(endedBefore(rig.clock.wallMs() + 10_000), 1))); // in pieces of one row
    expect(await rig.failureOf(old.status())).toMatchObject({ code: "NOT_FOUND" });
    expect(await rig.until(old.entries())).toEqual([]);
    expect((await rig.until(engine.list())).map(({ id }) => id)).toEqual([young.id]);

    for (let i = 0; i < 30; i++) await rig.until((await rig.until(engine.start(short, 0))).result());
    let calls = 0;
    while (await rig.until(journal.purge(endedBefore(rig.clock.wallMs() + 10_000), 100))) calls++;
    expect(calls).toBeLessThan(3); // in pages, else runs would end faster than they are deleted
    expect(await rig.until(engine.list())).toHaveLength(1);
  });
});

/** The process behind it dies when `isDead` turns true: none of its calls has a response any more. */
function dying<T extends object>(target: T, isDead: () => boolean): T {
  return new Proxy(target, {
    get: (on, name) => {
      const value: unknown = Reflect.get(on, name);
      if (typeof value !== "function") return value;
      return (...given: readonly unknown[]) =>
        isDead() ? new Promise(() => undefined) : (value.apply(on, given) as unknown);
    },
  });
}
