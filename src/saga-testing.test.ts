import { describe, expect, it } from "vitest";
import { SagaAbort, saga } from "./saga.ts";
import { crashEverywhere, memoryDatabase, rehearse, replay } from "./saga-testing.ts";

const DAY_MS = 86_400_000;

/** Does what a key asks for once, unless it forgets to look at the key. */
class FakeBank {
  readonly done: string[] = [];
  readonly #keys = new Set<string>();
  readonly #looksAtKeys: boolean;

  constructor(looksAtKeys = true) {
    this.#looksAtKeys = looksAtKeys;
  }

  do(what: string, key: string): void {
    if (!this.#looksAtKeys || !this.#keys.has(key)) this.done.push(what);
    this.#keys.add(key);
  }
}

const subscription = (bank: FakeBank) =>
  saga("subscription", async (ctx, months: number) => {
    for (let month = 0; month < months; month++) {
      await ctx.step("charge", ({ key }) => bank.do("charge", key), {
        compensate: ({ key }) => bank.do("refund", key),
      });
      const stop = await ctx.signal<string>("stop", { timeoutMs: 30 * DAY_MS });
      if (stop !== undefined) throw new SagaAbort(stop);
    }
    return months;
  });

describe("rehearse()", () => {
  it("lets months pass in one step", async () => {
    const end = await rehearse(subscription(new FakeBank()), 12);
    expect(end).toMatchObject({ status: "completed", output: 12, reason: undefined });
    expect(end.durationMs).toBeGreaterThanOrEqual(12 * 30 * DAY_MS);
  });
  it("lets another worker send signals in the middle", async () => {
    const bank = new FakeBank();
    const end = await rehearse(subscription(bank), 12, {
      interact: async (run, wait) => {
        await wait(45 * DAY_MS);
        await run.signal("stop", "too dear");
      },
    });
    expect(end).toMatchObject({ status: "aborted", reason: "too dear" });
    expect(bank.done).toEqual(["charge", "charge", "refund", "refund"]);
  });
  it("says that a saga was parked, and why", async () => {
    const broken = saga("broken", () => Promise.reject(new TypeError("no")));
    expect(await rehearse(broken, undefined)).toMatchObject({
      status: "parked",
      reason: expect.stringContaining("TypeError: no"),
    });
  });
  it("waits for real work, and does not wait forever", async () => {
    const slow = saga("slow", (ctx) =>
      ctx.step(
        "ask",
        ({ number }) => new Promise<number>((resolve) => (number === 1 ? undefined : setTimeout(resolve, 20, number))),
      ),
    );
    expect(await rehearse(slow, undefined)).toMatchObject({ output: 2, durationMs: expect.any(Number) });
  });
});

describe("ctx.tx() in a rehearsal", () => {
  const booking = saga("booking", async (ctx, seats: number) => {
    const left = await ctx.tx("take", async (tx) => {
      const free = (await tx.get<number>("seats")) ?? 0;
      if (free < seats) throw new SagaAbort("it is full");
      tx.put("seats", free - seats);
      return free - seats;
    });
    await ctx.sleep(DAY_MS);
    return left;
  });
  it("happens once, wherever the process dies", async () => {
    await crashEverywhere(async (run) => {
      const db = memoryDatabase();
      await db.put("seats", 3);
      expect(await run(booking, 2, { db })).toMatchObject({ output: 1 });
      expect(await db.get("seats")).toBe(1);
    });
  });
  it("can reject a request, and needs no database of the test", async () => {
    expect(await rehearse(booking, 2)).toMatchObject({ status: "aborted", reason: "it is full" });
  });
});

describe("crashEverywhere()", () => {
  it("passes when every effect happens once wherever the process dies", async () => {
    let runs = 0;
    await crashEverywhere(async (run) => {
      runs++;
      const bank = new FakeBank();
      expect(await run(subscription(bank), 2)).toMatchObject({ status: "completed", output: 2 });
      expect(bank.done).toEqual(["charge", "charge"]);
    });
    expect(runs).toBeGreaterThan(8);
  });
  it("finds a service that does not look at the idempotency key, and says where the process died", async () => {
    const careless = crashEverywhere(async (run) => {
      const bank = new FakeBank(false);
      await run(subscription(bank), 1);
      expect(bank.done).toEqual(["charge"]);
    });
    await expect(careless).rejects.toThrow(/^the process died at point \d+ of \d+: /);
  });
  it("finds a program that decides by chance", async () => {
    let coin = false;
    const chance = saga("chance", async (ctx) => {
      coin = !coin;
      await ctx.step(coin ? "heads" : "tails", () => undefined);
      await ctx.step("end", () => undefined);
    });
    const careless = crashEverywhere(async (run) => {
      expect(await run(chance, undefined)).toMatchObject({ status: "completed" });
    });
    await expect(careless).rejects.toThrow(/^the process died at point/);
  });
});

describe("a rehearsal that cannot end", () => {
  it("fails if its signal is never sent", async () => {
    const waits = saga("waits", (ctx) => ctx.signal("paid"));
    await expect(rehearse(waits, undefined)).rejects.toThrow("a signal that is never sent");
  });

  it("fails with the error of a step that never succeeds", async () => {
    const fails = saga("fails", (ctx) => ctx.step("charge", () => Promise.reject(new Error("bank is undefined"))));
    await expect(rehearse(fails, undefined)).rejects.toThrow(/stays stuck .*bank is undefined/);
  });
});

it("a time that has passed and steps without results do not park a run, and an ended run rejects signals", async () => {
  const late = saga("late", async (ctx) => {
    await ctx.sleep(-1);
    return await ctx.map([1, 2], (c) => c.step("send", () => undefined));
  });
  const { promise: handle, resolve } = Promise.withResolvers<{ signal(name: string): Promise<unknown> }>();
  const end = await rehearse(late, undefined, { interact: async (run) => resolve(run) });
  expect(end.output).toStrictEqual([undefined, undefined]);
  await expect((await handle).signal("more")).rejects.toMatchObject({ code: "CONFLICT", retry: "never" });
});

describe("replay()", () => {
  const sagas = [saga("order", (ctx) => ctx.step("ship", () => 1))];
  const unclaimed = { run: "r", saga: "order", version: 0, seed: "", createdMs: 0, entries: [] };

  it("accepts a run that has no version yet, also if it was cancelled", async () => {
    expect((await replay(sagas, unclaimed)).difference).toBeUndefined();
    const entries = [{ type: "unwinding", failure: { type: "abort", message: "a typo" } }, { type: "ended" }] as const;
    expect((await replay(sagas, { ...unclaimed, entries })).difference).toBeUndefined();
  });

  it("reports a version that is missing", async () => {
    expect((await replay(sagas, { ...unclaimed, version: 2 })).difference).toBe(
      "there is no saga order with version 2",
    );
  });
});
