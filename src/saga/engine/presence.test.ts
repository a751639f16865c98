/** Workers that have nothing to do. Crashes at every write: `test/sim/sagas.test.ts`. */
import { describe, expect, it } from "vitest";
import type { Journal } from "../journal.ts";
import { saga } from "../saga.ts";
import { journalKinds, SagaRig } from "../testing/saga-rig.ts";
import { IDLE_AFTER_MS } from "./presence.ts";

const work = saga("work", (ctx) => ctx.step("work", () => "done"));
const wait = saga("wait", (ctx) => ctx.signal<string>("go"));

/** Counts the calls of a journal, by name. */
function counting(calls: Map<string, number>) {
  return (journal: Journal): Journal =>
    new Proxy(journal, {
      get: (target, name) => {
        const member: unknown = Reflect.get(target, name);
        if (typeof member !== "function") return member;
        return (...given: readonly unknown[]) => {
          calls.set(String(name), (calls.get(String(name)) ?? 0) + 1);
          return member.apply(target, given) as unknown;
        };
      },
    });
}

describe.each(journalKinds)("processes without runs, on the %s journal", (kind) => {
  it("saga-worker/idle-heartbeat: rest, and begin immediately when there is work", async () => {
    const rig = new SagaRig(kind);
    const calls = new Map<string, number>();
    const idle = await rig.engine([work, wait], {}, counting(calls));
    const other = await rig.engine([work], {}, counting(calls));
    await rig.clock.advance(IDLE_AFTER_MS + 5_000);
    calls.clear();
    await rig.clock.advance(60_000);
    expect(calls.get("beat") ?? 0).toBeLessThanOrEqual(4);
    if (kind !== "memory") expect(calls.get("poll")).toBeLessThan(16); // it announces work
    const client = await rig.engine([]);
    const beganMs = rig.clock.monotonicMs();
    const run = await rig.until(client.start(wait, undefined));
    await rig.until(run.signal("go", "now"));
    expect(await rig.until(run.result())).toBe("now");
    expect(rig.clock.monotonicMs() - beganMs).toBeLessThan(1_500);
    expect(rig.events).toEqual([expect.objectContaining({ type: "run-ended" })]);
    await rig.until(Promise.all([idle.close(), other.close()]));
  });

  it("saga-worker/idle-heartbeat: are watched again before they own a run, so that it continues elsewhere when they die", async () => {
    const rig = new SagaRig(kind);
    const first = await rig.engine([wait]);
    const second = await rig.engine([wait]);
    await rig.clock.advance(IDLE_AFTER_MS + 5_000);
    const { id } = await rig.until(first.start(wait, undefined));
    first.kill();
    const diedMs = rig.clock.monotonicMs();
    await rig.until(second.run(id).signal("go", "on"));
    expect(await rig.until(second.run(id).result())).toBe("on");
    expect(rig.clock.monotonicMs() - diedMs).toBeLessThan(5_000);
    await rig.until(second.close());
  });
});
