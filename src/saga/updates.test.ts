/** Attributes, published state and progress, and filtered listings, on every journal. */
import { describe, expect, test } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { attemptScope } from "../host/attempt-scope.ts";
import { sleep } from "../ports/clock.ts";
import type { SagaContext } from "./context.ts";
import type { Run } from "./engine/run-handle.ts";
import type { RunUpdate, StreamOptions } from "./engine/run-stream.ts";
import { saga } from "./saga.ts";
import { endedBefore } from "./testing/ended-before.ts";
import { intercepted, journalKinds, SagaRig } from "./testing/saga-rig.ts";
import { UPDATE_CHARS_MAX, UPDATES_RETAINED } from "./updates.ts";

async function streamOf(run: Run, options?: StreamOptions): Promise<readonly RunUpdate[]> {
  const updates: RunUpdate[] = [];
  for await (const update of run.stream(options)) updates.push(update);
  return updates;
}

const order = saga("order", async (ctx, round: number) => {
  if (round === 0) ctx.setAttributes({ customer: "Þóra", draft: true });
  ctx.setState({ round, phase: "new" });
  await ctx.map([0, 1], async (branch, item) => {
    await branch.sleep(10 + 100 * item);
    branch.progress(`${round}.${item}`);
  });
  await ctx.step("charge", () => undefined);
  ctx.setAttributes({ round, draft: null });
  ctx.setState({ round, at: new Date(0) });
  return round === 0 ? await ctx.checkpoint(1) : "done";
});
const published = [0, 1]
  .flatMap((round) => [
    { type: "state", data: { round, phase: "new" } },
    ...[0, 1].map((item) => ({ type: "progress", data: `${round}.${item}` })),
    { type: "state", data: { round, at: new Date(0) } },
  ])
  .map((update, index) => ({ id: index + 1, ...update }));

describe.each(journalKinds)("on the %s journal", (kind) => {
  test("a wait for the result or for updates fails when the credentials are revoked", async () => {
    const rig = new SagaRig(kind);
    let isRevoked = false;
    const error = new AlthingError("UNAUTHENTICATED", "Cannot read: the token was revoked");
    const revocable = intercepted((_, call) => (isRevoked ? Promise.reject(error) : call()));
    const run = await rig.until((await rig.engine([], {}, revocable)).start(order, 0));
    isRevoked = true;
    await expect(rig.until(run.result({ timeoutMs: 10_000 }))).rejects.toMatchObject({ code: "TIMEOUT" });
    await rig.clock.advance(60_000); // an old denial does not shorten the next wait
    await expect(rig.until(run.result({ timeoutMs: 10_000 }))).rejects.toMatchObject({ code: "TIMEOUT" });
    await expect(rig.until(run.result())).rejects.toBe(error);
    await expect(rig.until(streamOf(run))).rejects.toBe(error);
  });

  test("saga-publish/once, saga-updates/numbered: a crash after every write changes nothing for readers", async () => {
    const rig = new SagaRig(kind);
    const client = await rig.engine([]);
    const run = await rig.until(client.start(order, 0));
    const live = streamOf(run);
    let crashes = 0;
    for (let status = "running"; status !== "completed"; crashes++) {
      expect(crashes, "each write must advance the run").toBeLessThan(50);
      const { promise: crashed, resolve } = Promise.withResolvers<void>();
      let id = "";
      const crashing = intercepted(async (name, call, [first]) => {
        const result = await call();
        if (name !== "write") return result;
        id = String(first);
        resolve();
        return await new Promise(() => undefined);
      });
      const worker = await rig.engine([order], {}, crashing);
      await rig.until(crashed);
      worker.kill();
      await rig.until(rig.openJournal().end(id));
      ({ status } = await rig.until(run.status()));
    }
    expect(crashes).toBeGreaterThan(6);
    expect(await rig.until(live)).toEqual(published);
    expect(await rig.until(streamOf(run, { after: 5 }))).toEqual(published.slice(5));
    expect(await rig.until(run.state())).toEqual({ round: 1, at: new Date(0) });
    expect((await rig.until(run.status())).attributes).toEqual({ customer: "Þóra", round: 1 });
  });

  test("attributes outlast waiting, pausing and compensation, and listings filter by them", async () => {
    const rig = new SagaRig(kind);
    const waits = saga("waits", async (ctx, customer: number) => {
      ctx.setAttributes({ customer, 地域: customer % 2 === 0 ? "東" : "西" });
      await ctx.signal("go");
    });
    const engine = await rig.engine([waits, order]);
    const idOf = (i: number): string => `r${String(i).padStart(3, "0")}`;
    await rig.until(Promise.all(Array.from({ length: 120 }, (_, i) => engine.start(waits, i, { id: idOf(i) }))));
    await rig.clock.advance(100);
    const sinceMs = rig.clock.wallMs();
    await rig.until((await rig.until(engine.start(order, 0, { id: "z" }))).result());
    const found = async (filter: Parameters<typeof engine.list>[0]): Promise<readonly string[]> =>
      (await rig.until(engine.list(filter))).map(({ id }) => id);
    const run = engine.run("r117");
    for (const [change, status] of [
      [() => run.pause(), "paused"],
      [() => run.resume(), "running"],
      [() => sleep(rig.clock, 15_000), "running"],
      [() => run.cancel(), "aborted"],
    ] as const) {
      await rig.until(change());
      await rig.when(async () => (await run.status()).status === status);
      expect(await found({ status, attributes: { customer: "117" } }), status).toEqual(["r117"]);
    }
    expect(await found({ attributes: { 地域: "西" }, from: "r096", limit: 3 })).toEqual(["r097", "r099", "r101"]);
    expect(await found({ status: ["aborted", "completed"] })).toEqual(["r117", "z"]);
    expect(await found({ saga: "order" })).toEqual(["z"]);
    expect(await found({ sinceMs })).toEqual(["z"]);
    expect(await found({ untilMs: sinceMs, from: "r118" })).toEqual(["r119"]);
    expect(await found({ attributes: { constructor: String(Object) } })).toEqual([]);
  });

  test("saga-updates/bounded, saga-stream/no-silent-gap: old updates are deleted, and all with their run", async () => {
    const rig = new SagaRig(kind);
    const talks = saga("talks", async (ctx) => {
      ctx.setState("first");
      await ctx.step("first", () => undefined);
      for (let i = 0; i < UPDATES_RETAINED + 2; i++) ctx.progress(i);
    });
    const engine = await rig.engine([talks]);
    const run = await rig.until(engine.start(talks, undefined));
    await rig.until(run.result());
    expect(await rig.until(run.state())).toBe("first");
    expect((await rig.until(run.stream().next())).value).toEqual({ id: 4, type: "progress", data: 2 });
    expect(await rig.failureOf(streamOf(run, { after: 2 }))).toMatchObject({ code: "SNAPSHOT_TOO_OLD" });
    expect(await rig.until(streamOf(run, { after: UPDATES_RETAINED - 100 }))).toHaveLength(103);
    const journal = rig.openJournal();
    while (await rig.until(journal.purge(endedBefore(Number.MAX_SAFE_INTEGER), 500)));
    expect(await rig.until(journal.updates(run.id, 0))).toEqual([]);
    expect(await rig.until(journal.updates(run.id, "state"))).toEqual([]);
    expect(await rig.failureOf(streamOf(run))).toMatchObject({ code: "NOT_FOUND" });
  });

  test("a start whose id is taken publishes nothing for the other run", async () => {
    const rig = new SagaRig(kind);
    const says = saga("says", async (ctx, count: number) => {
      for (let i = 0; i < count; i++) ctx.setState(count);
      await Promise.resolve();
    });
    const engine = await rig.engine([says]);
    const run = await rig.until(engine.start(says, 1, { id: "one" }));
    await rig.until(run.result());
    expect(await rig.failureOf(engine.start(says, 2, { id: "one" }))).toMatchObject({ code: "CONFLICT" });
    expect(await rig.until(streamOf(run))).toEqual([{ id: 1, type: "state", data: 1 }]);
  });
});

test("saga-stream/complete: an update that is written with the end, between two reads, is received", async () => {
  const rig = new SagaRig();
  const late = saga("late", async (ctx) => ctx.progress(await ctx.signal("go")));
  const run = await rig.until((await rig.engine([late])).start(late, undefined));
  let isFirst = true;
  const overtaken = intercepted(async (name, call) => {
    const result = await call();
    if (name !== "updates" || !isFirst) return result;
    isFirst = false;
    await run.signal("go", "last");
    await run.result();
    return result;
  });
  const client = await rig.engine([], {}, overtaken);
  expect(await rig.until(streamOf(client.run(run.id)))).toEqual([{ id: 1, type: "progress", data: "last" }]);
});

test("saga-stream/same-run: a slow reader receives no update of a later run with the same id", async () => {
  const rig = new SagaRig();
  const says = saga("says", async (ctx, words: readonly string[]) => {
    for (const word of words) ctx.progress(word);
    await Promise.resolve();
  });
  const engine = await rig.engine([says]);
  await rig.until((await rig.until(engine.start(says, ["old"], { id: "r" }))).result());
  const stream = engine.run("r").stream();
  expect((await rig.until(stream.next())).value).toMatchObject({ data: "old" });
  await rig.until(rig.openJournal().purge(endedBefore(Number.MAX_SAFE_INTEGER), 100));
  await rig.until((await rig.until(engine.start(says, ["new", "new"], { id: "r" }))).result());
  expect(await rig.failureOf(stream.next())).toMatchObject({ code: "NOT_FOUND" });
});

test("return() ends a stream whose next() waits for an update", async () => {
  const rig = new SagaRig();
  const waits = saga("waits", (ctx) => ctx.signal("go"));
  const engine = await rig.engine([waits]);
  const stream = (await rig.until(engine.start(waits, undefined))).stream();
  const ends = await rig.until(Promise.all([stream.next(), stream.return()]));
  expect(ends).toMatchObject([{ done: true }, { done: true }]);
});

test("each attempt of a step reports its progress, and new calls in a deployment leave the others alone", async () => {
  const rig = new SagaRig();
  rig.services = { attempts: attemptScope };
  const version = (isNew: boolean) =>
    saga("import", async (ctx) => {
      if (!isNew) ctx.progress("removed");
      await ctx.step("load", async ({ number }) => {
        await Promise.resolve();
        ctx.progress(`attempt ${number}`);
        if (number === 1) throw new Error("again");
      });
      ctx.progress("loaded");
      await ctx.signal("go");
      ctx.progress("last");
    });
  const old = await rig.engine([version(false)]);
  const { id } = await rig.until(old.start(version(false), undefined));
  await rig.clock.advance(1_000);
  await rig.until(old.close());
  const run = (await rig.engine([version(true)])).run(id);
  await rig.until(run.signal("go"));
  const reports = (await rig.until(streamOf(run))).map(({ data }) => data);
  expect(reports).toEqual(["removed", "attempt 1", "attempt 2", "loaded", "last"]);
});

test("a fork publishes the copied part again, for its own readers", async () => {
  const rig = new SagaRig();
  const engine = await rig.engine([order]);
  const run = await rig.until(engine.start(order, 1));
  await rig.until(run.result());
  const fork = await rig.until(engine.fork(run.id, { before: "charge" }));
  expect(await rig.until(streamOf(fork))).toEqual(await rig.until(streamOf(run)));
});

test("saga-updates/numbered: the updates of a fork count from 1, also after a checkpoint", async () => {
  const rig = new SagaRig();
  const monthly = saga("monthly", async (ctx, month: number) => {
    ctx.progress(month);
    if (month < 3) await ctx.checkpoint(month + 1);
  });
  const engine = await rig.engine([monthly]);
  const run = await rig.until(engine.start(monthly, 1));
  await rig.until(run.result());
  const fork = await rig.until(engine.fork(run.id));
  expect(await rig.until(streamOf(fork, { after: 0 }))).toEqual([{ id: 1, type: "progress", data: 3 }]);
});

test("a stream ends with its signal, its timeout and its engine", async () => {
  const rig = new SagaRig();
  const waits = saga("waits", (ctx) => ctx.signal("never"));
  const engine = await rig.engine([waits]);
  const run = await rig.until(engine.start(waits, undefined));
  expect(await rig.failureOf(streamOf(run, { timeoutMs: 2_000 }))).toMatchObject({ code: "TIMEOUT" });
  expect(await rig.failureOf(streamOf(run, { signal: AbortSignal.abort() }))).toMatchObject({ code: "ABORTED" });
  expect(await rig.failureOf(streamOf(run, { after: -1 }))).toMatchObject({ code: "REQUEST_INVALID" });
  expect(await rig.failureOf(engine.list({ status: "done" as never }))).toMatchObject({ code: "REQUEST_INVALID" });
  const open = streamOf(run);
  engine.kill();
  expect(await rig.failureOf(open)).toMatchObject({ code: "CLOSED" });
});

test.each<readonly [string, (ctx: SagaContext) => unknown]>([
  ["must be a name whose value is", (ctx) => ctx.setAttributes({ nested: {} as never })],
  ["must be a name whose value is", (ctx) => ctx.setAttributes({ text: "a\0" })],
  ["at most 4096 are allowed", (ctx) => ctx.setAttributes({ text: "a".repeat(5_000) })],
  ["at most 65536 are allowed", (ctx) => ctx.progress("a".repeat(UPDATE_CHARS_MAX))],
  ["the state cannot be stored", (ctx) => ctx.setState(new Map())],
  ["a step cannot set them", (ctx) => ctx.step("set", () => ctx.setAttributes({ a: 1 }))],
])("a wrong call parks the run, and publishes nothing: %s", async (note, call) => {
  const rig = new SagaRig();
  rig.services = { attempts: attemptScope };
  const wrong = saga("wrong", async (ctx) => await call(ctx));
  const run = await rig.until((await rig.engine([wrong])).start(wrong, undefined));
  expect(await rig.failureOf(run.result())).toMatchObject({
    code: "SAGA_PARKED",
    message: expect.stringContaining(note),
  });
  expect([(await rig.until(run.status())).attributes, await rig.until(run.state())]).toEqual([undefined, undefined]);
});
