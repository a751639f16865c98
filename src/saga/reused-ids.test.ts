/** A run that has the id of a deleted run must not be mistaken for it, and a restarted child run must be. */
import { describe, expect, it } from "vitest";
import { utf8 } from "../base/bytes.ts";
import type { Attempt } from "./context.ts";
import { SagaAbort } from "./failure.ts";
import { type BranchOp, branchHeaders } from "./http/branch-protocol.ts";
import { stepKey, UNDO_SUFFIX } from "./journal.ts";
import { responseOf } from "./participant/participant.ts";
import { MemoryBarrier } from "./participant/testing/memory-barrier.ts";
import { saga } from "./saga.ts";
import { endedBefore } from "./testing/ended-before.ts";
import { intercepted, journalKinds, SagaRig } from "./testing/saga-rig.ts";

const id = "größe-𝄞";

async function deleteEndedRuns(rig: SagaRig): Promise<void> {
  const journal = rig.openJournal();
  while (await rig.until(journal.purge(endedBefore(Math.ceil(rig.clock.wallMs()) + 1), 100)));
}

describe.each(journalKinds)("on the %s journal", (kind) => {
  it("steps, compensations, children and forks of a reused id have new idempotency keys", async () => {
    const rig = new SagaRig(kind);
    const keys: string[] = [];
    const call = ({ key }: Attempt): void => void keys.push(key);
    const inner = saga("inner", (ctx) => ctx.step("undo", call)); // its path equals that of the parent's compensation
    const order = saga("order", async (ctx) => {
      await ctx.step("zahlung €", call, { compensate: call });
      await ctx.child("inner", inner, undefined, { compensate: call });
      throw new SagaAbort("no");
    });
    const engine = await rig.engine([order, inner]);
    for (let round = 0; round < 2; round++) {
      await rig.failureOf((await rig.until(engine.start(order, undefined, { id }))).result());
      await rig.failureOf((await rig.until(engine.fork(id, { id: "fork" }))).result());
      await deleteEndedRuns(rig);
    }
    expect([keys.length, new Set(keys).size]).toEqual([16, 16]);
  });

  it("a child run that is deleted before its parent has recorded the result keeps its keys", async () => {
    const rig = new SagaRig(kind);
    const keys: string[] = [];
    const inner = saga("inner", (ctx) => ctx.step("zahlung €", ({ key }) => void keys.push(key)));
    const outer = saga("outer", (ctx) => ctx.child("inner", inner, undefined));
    let isCutOff = false;
    const cutOff = intercepted((_, call) => (isCutOff ? new Promise(() => undefined) : call()));
    const first = await rig.engine([outer], {}, cutOff);
    await rig.until(first.start(outer, undefined, { id }));
    await rig.clock.advance(1_000);
    isCutOff = true;
    first.kill();
    await rig.until((await rig.engine([inner])).run(`${id}/inner`).result());
    await deleteEndedRuns(rig);
    await rig.until((await rig.engine([outer])).run(id).result());
    expect(keys).toEqual([keys[0], keys[0]]);
  });

  it("saga-child/expired: a parent that outlasts the retention of its child is parked, and repeats it if resumed", async () => {
    const rig = new SagaRig(kind);
    let payments = 0;
    const inner = saga("inner", async (ctx) => {
      await ctx.sleep(5_000);
      await ctx.step("pay", () => ++payments);
    });
    const outer = saga("outer", (ctx) => ctx.child("inner", inner, undefined));
    const engine = await rig.engine([outer, inner], { retentionMs: 10_000 });
    const run = await rig.until(engine.start(outer, undefined, { id }));
    await rig.clock.advance(1_000);
    await rig.until(run.pause());
    await rig.clock.advance(20_000);
    await deleteEndedRuns(rig);
    await rig.until(run.resume());
    const message = expect.stringContaining("may have ended and been deleted");
    expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_PARKED", message });
    expect(payments).toBe(1);
    await rig.until(run.resume());
    await rig.until(run.result());
    expect(payments).toBe(2);
  });

  it("saga-child/expired: so is a parent that stays in memory, and misses the end between two attempts", async () => {
    const rig = new SagaRig(kind);
    let [payments, isFixed] = [0, false];
    const inner = saga("inner", async (ctx) => {
      await ctx.step("pay", () => ++payments);
      if (!isFixed) throw new TypeError("a bug");
    });
    const outer = saga("outer", (ctx) => ctx.child("inner", inner, undefined));
    const engine = await rig.engine([outer, inner], { retentionMs: 1_000, evictAfterMs: Number.POSITIVE_INFINITY });
    const run = await rig.until(engine.start(outer, undefined, { id }));
    await rig.when(async () => (await run.status()).status === "stuck");
    isFixed = true;
    await rig.until(engine.run(`${id}/inner`).resume());
    await rig.clock.advance(3_000);
    await deleteEndedRuns(rig);
    const message = expect.stringContaining("every missing child");
    expect(await rig.failureOf(run.result())).toMatchObject({ code: "SAGA_PARKED", message });
    expect(payments).toBe(1);
  });
});

it("the barrier of a participant separates two runs that have the same id", async () => {
  const barrier = new MemoryBarrier();
  const send = async (seed: string, op: BranchOp): Promise<number> => {
    const key = stepKey({ id, seed }, "zahlung €") + (op === "action" ? "" : UNDO_SUFFIX);
    const headers = branchHeaders({ run: id, branch: "zahlung €", op }, key, 1_000);
    const handler = (_: unknown, db: string[]): void => void db.push(`${seed} ${op}`);
    const request = { method: "POST", target: "/", headers, body: utf8("") };
    return (await responseOf(request, { barrier }, { action: handler, compensate: handler }, 0)).status;
  };
  for (const seed of ["a", "b"]) for (const op of ["action", "action", "compensate"] as const) await send(seed, op);
  expect([await send("c", "compensate"), await send("c", "action")]).toEqual([204, 409]);
  expect(barrier.committed).toEqual(["a action", "a compensate", "b action", "b compensate"]);
});
