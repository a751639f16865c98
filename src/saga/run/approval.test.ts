import { describe, expect, it } from "vitest";
import type { InboxMessage } from "../journal.ts";
import { saga } from "../saga.ts";
import { intercepted, journalKinds, SagaRig } from "../testing/saga-rig.ts";

const refunds = saga("refunds", async (ctx, given: { euros: number[]; paid: number[]; checkpoints: boolean }) => {
  const paid = [...given.paid];
  for (const [at, euros] of given.euros.entries()) {
    if (at > 0 && given.checkpoints) return await ctx.checkpoint({ ...given, euros: given.euros.slice(at), paid });
    if ((await ctx.approve("manager", { question: `refund ${euros}?`, timeoutMs: 3_000 })).ok) paid.push(euros);
  }
  return paid;
});

describe.each([false, true])("saga-approval/named-request, with checkpoints: %s", (checkpoints) => {
  const input = { euros: [10, 10_000], paid: [], checkpoints };

  it.each(journalKinds)("a late decision is rejected, on the %s journal", async (kind) => {
    const rig = new SagaRig(kind);
    const run = await rig.until((await rig.engine([refunds])).start(refunds, input));
    await rig.clock.advance(4_000);
    const request = (await rig.until(run.timeline())).at(-1)?.path ?? "";
    const unnamed = { code: "CONFLICT", message: expect.stringContaining(`${request} (refund 10000?)`) };
    expect(await rig.failureOf(run.approve("manager"))).toMatchObject(unnamed);
    expect(await rig.failureOf(run.signal("manager", { ok: true }))).toMatchObject(unnamed);
    expect(await rig.failureOf(run.approve("manager", { request: "manager" }))).toMatchObject({ code: "CONFLICT" });
    await rig.until(checkpoints ? run.approve("manager", { request }) : run.signal("manager", { ok: true, request }));
    expect(await rig.until(run.result())).toEqual([10_000]);
  });

  it.each([
    ["a decision", undefined],
    ["a plain signal", "true"],
    ["a signal that names the first request", '{"ok":true,"request":"manager"}'],
  ])("%s that arrives after the timeout is dropped", async (_, data) => {
    const rig = new SagaRig();
    const delayed = intercepted(async (name, call, [run, message]) => {
      if (name !== "send") return await call();
      await new Promise<void>((resolve) => rig.clock.timer(3_000, resolve));
      const sent = message as InboxMessage;
      return await rig.openJournal().send(String(run), data === undefined ? sent : { ...sent, id: "plain", data });
    });
    const { id } = await rig.until((await rig.engine([refunds])).start(refunds, input));
    const run = (await rig.engine([], {}, delayed)).run(id);
    await rig.clock.advance(1_000);
    await rig.until(run.approve("manager"));
    expect(await rig.until(run.result())).toEqual([]);
    expect(rig.events.filter(({ type }) => type === "decision-dropped")).toHaveLength(1);
  });
});

it("a name that is new after a checkpoint needs no request", async () => {
  const rig = new SagaRig();
  const each = saga("each", async (ctx, round: number): Promise<boolean> => {
    const { ok } = await ctx.approve(`manager-${round}`);
    return round === 1 ? ok : await ctx.checkpoint(1);
  });
  const run = await rig.until((await rig.engine([each])).start(each, 0));
  for (const round of [0, 1]) {
    await rig.clock.advance(1_000);
    await rig.until(run.approve(`manager-${round}`));
  }
  expect(await rig.until(run.result())).toBe(true);
});
