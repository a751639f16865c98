import { describe, expect, it } from "vitest";
import type { Clock } from "../../ports/clock.ts";
import { saga } from "../saga.ts";
import { journalKinds, SagaRig } from "../testing/saga-rig.ts";
import { RETENTION_MS, workerTimings } from "./engine-options.ts";

const timings = { ...workerTimings, purgeMs: 1_000 };
const brief = { retentionMs: 1_000, timings };
const mail = saga("mail", () => Promise.resolve());

async function idsIn(rig: SagaRig): Promise<readonly string[]> {
  return (await rig.until(rig.openJournal().list({ limit: 100 }))).map(({ id }) => id);
}

const shifted = (clock: Clock, byMs: number): Clock =>
  new Proxy(clock, {
    get: (target, name) => {
      if (name === "wallMs") return () => target.wallMs() + byMs;
      const member: unknown = Reflect.get(target, name);
      return typeof member === "function" ? (member.bind(target) as unknown) : member;
    },
  });

describe.each(journalKinds)("on the %s journal", (kind) => {
  it("saga-retention/own: a worker with a short retention deletes only its own runs", async () => {
    const rig = new SagaRig(kind);
    const order = saga("order", () => Promise.resolve());
    const [shop, other] = [await rig.engine([order]), await rig.engine([mail], brief)];
    await rig.until((await rig.until(other.start(order, undefined, { id: "ended" }))).result());
    await rig.until((await rig.until(shop.start(mail, undefined, { id: "mail" }))).result());
    for (const one of [order, mail])
      await rig.until((await rig.until(shop.start(one, undefined, { id: `no-${one.name}`, delayMs: 1e9 }))).cancel());
    await rig.clock.advance(5_000);
    expect(await idsIn(rig)).toEqual(["ended", "no-order"]);
  });

  it("saga-retention/awaited: a child stays while its parent is paused, and goes once it is recorded", async () => {
    const rig = new SagaRig(kind);
    let payments = 0;
    const pay = saga("pay", async (ctx) => {
      await ctx.sleep(2_000);
      return await ctx.step("pay", () => ++payments);
    });
    const order = saga("order", async (ctx, isFirst: boolean): Promise<unknown> => {
      if (isFirst) return await ctx.checkpoint(false);
      return [await ctx.child("größe", pay, undefined), await ctx.signal("end")];
    });
    const engine = await rig.engine([order, pay], brief);
    const run = await rig.until(engine.start(order, true, { id: "o" }));
    await rig.clock.advance(1_000);
    await rig.until(run.pause());
    await rig.clock.advance(7_000);
    expect(await idsIn(rig)).toEqual(["o", "o/#0/größe"]);
    await rig.until(run.resume());
    await rig.clock.advance(5_000);
    expect(await idsIn(rig)).toEqual(["o"]);
    await rig.until(run.signal("end", true));
    expect([await rig.until(run.result()), payments]).toEqual([[1, true], 1]);
  });

  it("saga-journal/children-first: an id is not free while a descendant of its run exists", async () => {
    const rig = new SagaRig(kind);
    const leaf = saga("leaf", () => Promise.resolve());
    const middle = saga("middle", (ctx) => ctx.child("leaf", leaf, undefined));
    const root = saga("root", (ctx) => ctx.child("middle", middle, undefined));
    await rig.engine([leaf], { retentionMs: 8_000, timings });
    const engine = await rig.engine([root, middle, mail], brief);
    await rig.until((await rig.until(engine.start(root, undefined, { id: "r1" }))).result());
    await rig.until((await rig.until(engine.start(mail, undefined, { id: "r" }))).result());
    await rig.clock.advance(4_000);
    expect(await idsIn(rig)).toEqual(["r1", "r1/middle", "r1/middle/leaf"]);
    await rig.when(async () => (await idsIn(rig)).length === 0, 20_000);
  });
});

describe.each(journalKinds.filter((kind) => kind !== "memory"))("on the %s journal", (kind) => {
  it.each([2 * RETENTION_MS, -2 * RETENTION_MS])("saga-retention/two-clocks: a clock is off by %d ms", async (byMs) => {
    const rig = new SagaRig(kind);
    const order = saga("order", () => Promise.resolve());
    const right = await rig.engine([order], { timings });
    const wrong = rig.newEngine([mail], shifted(rig.clock, byMs), (journal) => journal, { timings });
    await rig.until(wrong.open());
    await rig.until((await rig.until(right.start(order, undefined, { id: "a" }))).result());
    await rig.until((await rig.until(wrong.start(mail, undefined, { id: "b" }))).result());
    await rig.clock.advance(4_000);
    expect(await idsIn(rig)).toEqual(["a", "b"]);
  });
});
