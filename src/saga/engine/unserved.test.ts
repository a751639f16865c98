/** Runs of a saga or of a version that no process has registered. */
import { describe, expect, it } from "vitest";
import { saga } from "../saga.ts";
import { endedBefore } from "../testing/ended-before.ts";
import { intercepted, journalKinds, SagaRig } from "../testing/saga-rig.ts";
import { workerTimings } from "./engine-options.ts";

const first = saga("order", (ctx) => ctx.signal<string>("paid"));
const second = saga("order", { version: 2 }, (ctx) => ctx.step("ship", () => "2"));
const misspelled = { ...second, name: "odrer" };
const aborted = { code: "SAGA_ABORTED", details: { reason: "a typo" } };
const parked = (reason: string) => ({ status: "parked", note: expect.stringContaining(reason) });
const onlySecond = "no process has registered order, version 1, only version 2; start one that has it";

describe.each(journalKinds)("on the %s journal", (kind) => {
  it("saga-unserved/computed: a run is parked when the last process with its version has gone, and continues when one comes", async () => {
    const rig = new SagaRig(kind);
    const timings = { ...workerTimings, purgeMs: 2_000 };
    const old = await rig.engine([first], { timings });
    const next = await rig.engine([second], { timings });
    const run = next.run((await rig.until(old.start(first, undefined))).id);
    await rig.clock.advance(100);
    old.kill();
    await rig.clock.advance(15_000);
    expect(await rig.until(run.status())).toMatchObject(parked(onlySecond));
    expect(await rig.until(next.list())).toMatchObject([parked(onlySecond)]);
    const told = { type: "run-unserved", run: run.id, reason: expect.stringContaining(onlySecond) };
    expect(rig.events, "once, although no caller waits for it").toMatchObject([{ type: "worker-lost" }, told]);
    for (const work of [() => run.resume(), () => run.retry()]) {
      expect(await rig.failureOf(work())).toMatchObject({ code: "CONFLICT", message: told.reason });
    }
    await rig.until(run.signal("paid", "yes"));
    await rig.engine([first, second], { timings });
    expect(await rig.until(run.result())).toBe("yes");
  });

  it("a run is not parked while a process with its version has no capacity", async () => {
    const rig = new SagaRig(kind);
    const engine = await rig.engine([first], { maxRuns: 1 });
    await rig.until(engine.start(first, undefined));
    const run = await rig.until(engine.start(first, undefined));
    expect(await rig.until(run.status())).toMatchObject({ status: "running", owner: "" });
  });

  it.each([{ queue: "q" }, { queue: "q", key: "k" }])(
    "saga-journal/cancel-unstarted: a cancelled run of an unknown saga ends, and releases %o",
    async (place) => {
      const rig = new SagaRig(kind);
      const engine = await rig.engine([second], { queues: { q: { concurrency: 1 } }, retentionMs: 600_000 });
      const active = await rig.until(engine.start(misspelled, undefined, place));
      const waiting = await rig.until(engine.start(misspelled, undefined, place));
      const delayed = await rig.until(engine.start(misspelled, undefined, { ...place, delayMs: 3_600_000 }));
      const next = await rig.until(engine.start(second, undefined, place));
      const failure = active.result().catch((error: unknown) => error);
      await rig.clock.advance(2_000);
      expect(await rig.until(next.status())).toMatchObject({ status: "queued" });
      for (const run of [delayed, waiting, active]) {
        await rig.until(run.cancel("a typo"));
        expect(await rig.until(run.status())).toMatchObject({ status: "aborted", note: "a typo" });
        expect(await rig.until(run.entries())).toMatchObject([{ type: "unwinding" }, { type: "ended" }]);
      }
      expect(await rig.until(failure, 2_000)).toMatchObject(aborted);
      expect(await rig.until(next.result(), 5_000)).toBe("2");
      await rig.clock.advance(2_000);
      const journal = rig.openJournal();
      for (const prefix of ["queue/", "active/", "key/", "ticket/", "due/"])
        expect(await rig.until(journal.share((rows) => rows.scan(prefix, 10))), prefix).toEqual([]);
      expect(await rig.until(journal.waiting())).toEqual([]);
      while (await rig.until(journal.purge(endedBefore(rig.clock.wallMs()), 10)));
      expect(await rig.until(engine.list())).toEqual([]);
    },
  );

  it("a parent learns that its child of an unknown saga was cancelled, and can be cancelled itself", async () => {
    const rig = new SagaRig(kind);
    const parent = saga("parent", (ctx) => ctx.child("child", misspelled, undefined));
    const engine = await rig.engine([parent], { evictAfterMs: 100 });
    const one = await rig.until(engine.start(parent, undefined));
    const other = await rig.until(engine.start(parent, undefined));
    await rig.when(async () => (await one.status()).wakeMs !== undefined);
    await rig.until(Promise.all([engine.run(`${one.id}/child`).cancel("a typo"), other.cancel("a typo")]));
    expect(await rig.failureOf(one.result({ timeoutMs: 5_000 }))).toMatchObject({ code: "SAGA_ABORTED" });
    expect(await rig.failureOf(other.result({ timeoutMs: 5_000 }))).toMatchObject(aborted);
  });

  it("a repeated cancellation that has ended its run succeeds, and another one fails", async () => {
    const rig = new SagaRig(kind);
    const twice = intercepted(async (name, call) => (name === "send" ? await call().then(call) : await call()));
    const run = await rig.until((await rig.engine([], {}, twice)).start(misspelled, undefined));
    await rig.until(run.cancel());
    expect(await rig.failureOf(run.cancel())).toMatchObject({ code: "CONFLICT" });
  });

  it("a cancelled run with a history waits for its saga, also after a checkpoint", async () => {
    const rig = new SagaRig(kind);
    const undone: string[] = [];
    const monthly = saga("monthly", async (ctx, month: number) => {
      await ctx.step("charge", () => month, { compensate: () => undone.push(`month ${month}`) });
      return month < 3 ? await ctx.checkpoint(month + 1) : await ctx.signal("never");
    });
    const client = await rig.engine([]);
    const run = await rig.until(client.start(monthly, 1));
    for (let worker = 0; worker < 2; worker++) {
      const engine = await rig.engine([monthly]);
      await rig.clock.advance(1_000);
      await rig.until(engine.close());
    }
    await rig.until(run.cancel("a typo"));
    expect(await rig.until(run.status())).toMatchObject(parked("no process has registered"));
    await rig.engine([monthly]);
    expect(await rig.failureOf(run.result())).toMatchObject(aborted);
    expect(undone).toEqual(["month 3"]);
  });

  it("either a claim or a concurrent cancellation gets a run", async () => {
    const rig = new SagaRig(kind);
    const client = await rig.engine([]);
    const journal = rig.openJournal();
    await rig.until(journal.join("w"));
    const winners = new Set<string>();
    for (let reads = -4; reads < 12; reads++) {
      const run = await rig.until(client.start(first, undefined));
      const after = async <T>(count: number, work: () => Promise<T>): Promise<T> => {
        for (let read = 0; read < count; read++) await journal.views([run.id]);
        return await work();
      };
      const claim = after(reads, () => journal.claim("w", [run.id]));
      const [claimed] = await rig.until(Promise.all([claim, after(-reads, () => run.cancel())]));
      const { status, owner } = await rig.until(run.status());
      expect([status, owner]).toEqual(claimed.length === 0 ? ["aborted", ""] : ["running", "w"]);
      expect(await rig.until(journal.inbox("w", run.id))).toMatchObject([{ type: "cancel" }]);
      winners.add(status);
    }
    expect(winners.size).toBe(2);
  });
});

it("a caller that waits for a run of an unknown saga is notified soon, and gets an error after a minute", async () => {
  const rig = new SagaRig();
  const engine = await rig.engine([]);
  await rig.engine([first], { onEvent: () => undefined });
  const run = await rig.until(engine.start({ ...first, name: "odrer" }, undefined));
  const result = run.result();
  result.catch(() => undefined); // looked at below
  await rig.clock.advance(10_000);
  const reason = expect.stringContaining("no process has registered odrer, version 1, only order; start one");
  expect(rig.events).toEqual([{ type: "run-unserved", run: run.id, saga: "odrer", reason }]);
  expect(await rig.failureOf(result)).toMatchObject({ code: "SAGA_PARKED", message: reason });
  expect(rig.clock.monotonicMs()).toBeGreaterThan(60_000);
  expect(rig.events).toHaveLength(1);
});

it("a caller that waits for a run does not notice deployments that stop all processes for a while", async () => {
  const rig = new SagaRig();
  const client = await rig.engine([]);
  const run = await rig.until(client.start(first, undefined));
  const result = run.result();
  for (let deployment = 0; deployment < 2; deployment++) {
    await rig.clock.advance(50_000);
    const engine = await rig.engine([first]);
    await rig.clock.advance(3_000);
    await rig.until(engine.close());
  }
  await rig.until(run.signal("paid", "yes"));
  await rig.engine([first]);
  expect(await rig.until(result)).toBe("yes");
});

it("a run that was cancelled or paused without a process is so when one comes", async () => {
  const rig = new SagaRig();
  const client = await rig.engine([]);
  const [one, other] = [
    await rig.until(client.start(first, undefined)),
    await rig.until(client.start(first, undefined)),
  ];
  await rig.until(Promise.all([one.cancel(), other.pause()]));
  await rig.engine([first]);
  expect(await rig.failureOf(one.result())).toMatchObject({ code: "SAGA_ABORTED" });
  expect(await rig.until(other.status())).toMatchObject({ status: "paused" });
});
