/** Delays, priorities and keys. Queues without them: `engine/locks.test.ts`. With crashes: `test/sim/saga-waits.test.ts`. */
// @slow
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { assert } from "../../base/assert.ts";
import { DatabaseTransaction, type ScanOptions } from "../../database/database-transaction.ts";
import { sleep } from "../../ports/clock.ts";
import type { QueueOptions, StartRunOptions } from "../engine/engine-options.ts";
import { checkQueues } from "../engine/queues.ts";
import { saga } from "../saga.ts";
import { type JournalKind, journalKinds, SagaRig } from "../testing/saga-rig.ts";
import { Admitter } from "./admitter.ts";
import { COMMON, dueRow } from "./due-list.ts";

async function open(kind: JournalKind, queue?: QueueOptions) {
  const rig = new SagaRig(kind);
  rig.sizes = { page: 2, moved: 2, written: 2 };
  const begun = new Map<string, number>();
  const work = saga("work", async (ctx, waits: boolean) => {
    await ctx.step("begin", () => void begun.set(ctx.run, rig.clock.wallMs()));
    if (waits) await ctx.signal("end");
  });
  const settings = queue === undefined ? {} : { queues: { q: queue } };
  const engine = await rig.engine([work], settings);
  await rig.engine([work], settings);
  const order = async (afterMs = 2_500): Promise<string> => {
    await rig.clock.advance(afterMs);
    return [...begun.keys()].join(" ");
  };
  const start = (id: string, options: StartRunOptions, waits = true) =>
    rig.until(engine.start(work, waits, { id, ...(queue && { queue: "q" }), ...options }));
  const end = (id: string) => rig.until(engine.run(id).signal("end"));
  const rows = async (): Promise<readonly string[]> => {
    const journal = rig.openJournal();
    const prefixes = ["due/", "key/", "ticket/", "queue/", "active/"];
    const found = await rig.until(journal.share((all) => Promise.all(prefixes.map((prefix) => all.scan(prefix, 9)))));
    return found.flat().map(([key]) => key);
  };
  return { rig, engine, work, begun, order, start, end, rows };
}

describe.each(journalKinds)("on the %s journal", (kind) => {
  it("saga-key/in-order: without a queue, a key's runs execute one at a time, and leave no row", async () => {
    const { rig, engine, order, start, end, rows } = await open(kind);
    const key = `küche/${"🍳".repeat(1_000)}`;
    for (const id of ["d", "c", "b", "a"]) await start(id, { key });
    await start("other", { key: "other" }, false);
    expect(await order(1_000)).toBe("d other");
    await rig.until(engine.run("c").cancel());
    await rig.until(engine.run("d").pause());
    expect(await order(1_000), "saga-key/concurrency: a paused run keeps its key").toBe("d other");
    await rig.until(engine.run("d").resume());
    await end("d");
    expect(await order()).toBe("d other b");
    for (const id of ["b", "a"]) await end(id);
    expect([await order(), await rows()]).toEqual(["d other b a", []]);
  });

  it("saga-queue/order: a queue admits by priority, then by time, and a key's runs in order", async () => {
    const { order, start, end, rows } = await open(kind, { concurrency: 1 });
    await start("first", {});
    await order(1_500);
    const waiting = { low: { priority: -1 }, z: {}, k1: { key: "k" }, y: {}, k2: { key: "k", priority: 9 } };
    for (const [id, options] of Object.entries({ ...waiting, high: { priority: 1_000 } }))
      await start(id, options, false);
    await end("first");
    expect([await order(8_000), await rows()]).toEqual(["first high z k1 k2 y low", []]);
  });

  it("saga-delay/not-early: a delayed run starts at its time, in its key's order, unless it is cancelled", async () => {
    const { rig, engine, begun, order, start, rows } = await open(kind);
    const startAt = Math.ceil(rig.clock.wallMs()) + 3_000;
    for (const id of ["c", "b", "a"]) await start(id, { startAt: new Date(startAt), key: "k" }, false);
    await start("cancelled", { delayMs: 86_400_000 });
    await start("signaled", { startAt: startAt + 2_500 });
    await rig.until(Promise.all([engine.run("signaled").signal("end"), engine.run("cancelled").cancel()]));
    expect(await order(6_500)).toBe("c b a signaled");
    expect(begun.get("c")).toBeGreaterThanOrEqual(startAt);
    expect(begun.get("signaled")).toBeGreaterThanOrEqual(startAt + 2_500);
    expect((await rig.until(engine.list({ from: "c" }))).map(({ status }) => status)).toEqual(["aborted", "completed"]);
    expect(await rows()).toEqual([]);
  });
});

describe.each([{}, { concurrency: 3 }])("in a queue with the limits %j", (limits) => {
  it("saga-key/concurrency: a busy key neither exceeds its limit nor blocks other keys", async () => {
    const { begun, order, start, end } = await open("memory", { ...limits, perKey: { concurrency: 2 } });
    for (const id of ["a1", "a2", "a3", "a4", "b1"]) await start(id, { key: id.slice(0, 1) });
    await order();
    expect([...begun.keys()].toSorted()).toEqual(["a1", "a2", "b1"]);
    await end("a2");
    expect(await order()).toMatch(/^\w+ \w+ \w+ a3$/);
  });

  it("saga-key/rate: each key has its own rate, whose row is deleted after the period", async () => {
    const { begun, order, start, rows } = await open("memory", {
      ...limits,
      perKey: { rate: { count: 3, perMs: 4_000 } },
    });
    for (let index = 0; index < 7; index++) for (const key of "ab") await start(key + index, { key }, false);
    await order(2_000);
    expect(begun.size).toBe(6);
    await order(13_000);
    for (const key of "ab") {
      // A step begins a poll after its run was admitted, at the latest
      for (const index of [3, 4, 5, 6])
        expect(Number(begun.get(key + index)) - Number(begun.get(key + (index - 3)))).toBeGreaterThanOrEqual(3_700);
    }
    expect(await rows()).toEqual([]);
  });
});

it("saga-key/in-order: concurrent starts of one process keep the order of their calls", async () => {
  const { rig, engine, work, order } = await open("database");
  const ids = ["e", "d", "c", "b", "a"];
  await rig.until(Promise.all(ids.map((id) => engine.start(work, false, { id, key: "k" }))));
  expect(await order()).toBe(ids.join(" "));
});

it("a key's waiters are admitted after a deployment has removed its concurrency", async () => {
  const rig = new SagaRig();
  const begun: string[] = [];
  const work = saga("work", async (ctx) => {
    await ctx.step("begin", () => void begun.push(ctx.run));
    await ctx.signal("end");
  });
  const deploy = (perKey: NonNullable<QueueOptions["perKey"]>) =>
    rig.engine([work], { queues: { q: { concurrency: 10, perKey } } });
  const old = await deploy({ concurrency: 1 });
  await rig.until(old.start(work, undefined, { id: "a", queue: "q", key: "k" }));
  await rig.clock.advance(3_000);
  old.kill();
  const engine = await deploy({ rate: { count: 100, perMs: 60_000 } });
  for (const id of "bcd") {
    await rig.until(engine.start(work, undefined, { id, queue: "q", key: "k" }));
    await rig.clock.advance(3_000);
  }
  expect(begun.join("")).toBe("abcd");
});

it("saga-due/postponed: runs in a tablet without a quorum do not stop other timers, and wake up later", async () => {
  const rig = new SagaRig("database");
  rig.sizes = { page: 3, moved: 3, written: 3 };
  const woken: string[] = [];
  const nap = saga("nap", async (ctx, ms: number) => {
    await ctx.sleep(ms);
    await ctx.step("woken", () => void woken.push(ctx.run));
  });
  const engine = await rig.engine([nap], { evictAfterMs: 500 });
  // The first page has two such runs and another one. The three of them would then fill a page.
  const naps = { stuck1: 8_000, a: 8_000, stuck2: 8_000, stuck3: 8_500, b: 9_000, c: 30_000 };
  await rig.until(Promise.all(Object.entries(naps).map(([id, ms]) => engine.start(nap, ms, { id }))));
  await rig.clock.advance(5_000);
  const link = rig.cluster?.link;
  assert(link !== undefined, "the journal is in a cluster");
  const isStuck = (key: Uint8Array): boolean => /run\0.stuck/su.test(String.fromCharCode(...key));
  link.onSend = (request) => (request.type === "read" && request.keys.some(isStuck) ? "lost" : undefined);
  await rig.clock.advance(20_000);
  expect(woken.toSorted()).toEqual(["a", "b"]);
  await rig.clock.advance(60_000);
  expect(woken.toSorted()).toEqual(["a", "b", "c"]);
  expect(rig.events.map(({ type }) => type)).toContain("journal-failed");
  link.onSend = () => undefined;
  await rig.clock.advance(20_000);
  expect(woken.toSorted()).toEqual(Object.keys(naps).toSorted());
  expect(await rig.until(rig.openJournal().share((rows) => rows.scan("due/", 9)))).toEqual([]);
});

it("saga-due/passed-over: delayed starts in a tablet without a quorum stop no timer, and keep their order", async () => {
  const rig = new SagaRig("database");
  rig.sizes = { page: 2, moved: 2, written: 2 };
  const woken: string[] = [];
  const nap = saga("nap", async (ctx, ms: number) => {
    await ctx.sleep(ms);
    await ctx.step("woken", () => void woken.push(ctx.run));
  });
  const engine = await rig.engine([nap], { evictAfterMs: 500 });
  const delayed = ["stuck1", "stuck2", "stuck3", "last"];
  for (const id of delayed) await rig.until(engine.start(nap, 0, { id, key: "k", delayMs: 8_000 }));
  await rig.until(engine.start(nap, 9_000, { id: "timer" }));
  await rig.clock.advance(5_000);
  const link = rig.cluster?.link;
  assert(link !== undefined, "the journal is in a cluster");
  const isStuck = (key: Uint8Array): boolean => /run\0.stuck/su.test(String.fromCharCode(...key));
  link.onSend = (request) => (request.type === "read" && request.keys.some(isStuck) ? "lost" : undefined);
  await rig.clock.advance(12_000);
  expect(woken).toEqual(["timer"]);
  await rig.clock.advance(60_000);
  link.onSend = () => undefined;
  await rig.clock.advance(20_000);
  expect(woken).toEqual(["timer", ...delayed]);
});

it("a deadline counts from the start time", async () => {
  const rig = new SagaRig();
  const quick = saga("quick", { deadlineMs: 1_000 }, (ctx) => ctx.sleep(100).then(() => 1));
  const engine = await rig.engine([quick]);
  expect(await rig.until((await rig.until(engine.start(quick, undefined, { delayMs: 2_000 }))).result())).toBe(1);
});

it("rejects wrong options, and starts nothing", async () => {
  const { rig, engine, start } = await open("memory");
  const wrong: readonly (readonly [StartRunOptions, string])[] = [
    [{ priority: 1 }, "name a queue"],
    [{ queue: "q", priority: 0.5 }, "priority must be an integer"],
    [{ key: "" }, "key must be a string"],
    [{ key: "x".repeat(2_049) }, "key must be a string"],
    [{ delayMs: -1 }, "delayMs must be"],
    [{ delayMs: Number.POSITIVE_INFINITY }, "delayMs must be"],
    [{ startAt: new Date(Number.NaN) }, "startAt must be"],
    [{ delayMs: 1, startAt: 1 }, "not both"],
  ];
  for (const [options, reason] of wrong) await expect(start("r", options)).rejects.toThrow(reason);
  expect(await rig.until(engine.list())).toEqual([]);
  expect(() => checkQueues({ q: { perKey: { concurrency: 0 } } })).toThrow("perKey: concurrency must be");
});

it("a key's runs are admitted while further runs keep starting on it", async () => {
  const { rig, engine, work, begun, start, end } = await open("database");
  await start("first", { key: "k" });
  await start("second", { key: "k" }, false);
  // A start arrives during every scan of the key's rows
  const scan = Reflect.get(DatabaseTransaction.prototype, "scan") as DatabaseTransaction<unknown>["scan"];
  async function* racing(this: DatabaseTransaction<unknown>, span?: ScanOptions) {
    yield* scan.call(this, span);
    if (!JSON.stringify(span?.from ?? "").includes('"key/')) return;
    await Promise.race([engine.start(work, false, { key: "k" }).catch(() => undefined), sleep(rig.clock, 100)]);
  }
  vi.spyOn(DatabaseTransaction.prototype, "scan").mockImplementation(racing);
  onTestFinished(() => void vi.restoreAllMocks());
  await end("first");
  await rig.clock.advance(10_000);
  expect(begun.has("second")).toBe(true);
});

it("saga-due/postponed: work that is only slow ends, although its entry has moved", async () => {
  const rig = new SagaRig("database");
  const { clock, random } = rig;
  const journal = rig.openJournal();
  await rig.until(journal.share(async (rows) => rows.put(dueRow(COMMON, 0, "locks", "run"), "")));
  const releaseLocks = vi.fn(() => sleep(clock, 5_000));
  const handlers = { releaseLocks, fireSchedule: () => expect.unreachable() };
  const options = { queue: undefined, limits: {}, handlers, emit: () => undefined, onWork: () => undefined };
  const admitter = new Admitter({ journal, clock, random }, options);
  await rig.until(admitter.round(true));
  await clock.advance(60_000);
  expect(await rig.until(admitter.round(true))).toBe(Number.POSITIVE_INFINITY);
  expect(releaseLocks).toHaveBeenCalledOnce();
});
