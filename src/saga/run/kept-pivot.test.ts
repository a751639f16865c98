import { describe, expect, it } from "vitest";
import { SagaAbort } from "../failure.ts";
import { saga } from "../saga.ts";
import { SagaRig } from "../testing/saga-rig.ts";

describe.each([false, true])("saga-checkpoint/keeps-pivot, with a takeover: %s", (isTakenOver) => {
  /** Pays in round 0, only sends mail in rounds 1 and 2, and then does `last`. */
  async function cancelledAfterPivot(last: "return" | "throw" | "pivot" | "compensate") {
    const rig = new SagaRig();
    const done: string[] = [];
    const note = (what: string) => () => void done.push(what);
    const payout = saga("payout", async (ctx, round: number): Promise<void> => {
      if (round === 0) await ctx.pivot("pay", note("pay"));
      else if (round < 3) await ctx.step("mail", note("mail"));
      else if (last === "throw") throw new SagaAbort("no");
      else if (last === "pivot") await ctx.pivot("pay", note("pay"));
      else if (last === "compensate") await ctx.step("hold", note("hold"), { compensate: note("release") });
      if (round === 3) return;
      await ctx.sleep(1_000);
      return await ctx.checkpoint(round + 1);
    });
    const first = await rig.engine([payout]);
    const run = (await rig.engine([])).run((await rig.until(first.start(payout, 0))).id);
    await rig.clock.advance(500);
    await rig.until(run.cancel());
    await rig.clock.advance(2_000);
    if (isTakenOver) await rig.until(first.close());
    await rig.engine([payout]);
    await rig.until(run.result().catch(() => undefined));
    expect(done).toEqual(["pay", "mail", "mail"]);
    return (await rig.until(run.status())).status;
  }

  it.each([
    ["return", "completed"],
    ["throw", "parked"],
    ["pivot", "aborted"],
    ["compensate", "aborted"],
  ] as const)("a cancelled run continues up to its %s, and is then %s", async (last, status) => {
    expect(await cancelledAfterPivot(last)).toBe(status);
  });
});
