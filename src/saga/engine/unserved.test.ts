/** Runs of a saga or of a version that no process has registered. */
import { describe, expect, it } from "vitest";
import { saga } from "../saga.ts";
import { journalKinds, SagaRig } from "../testing/saga-rig.ts";
import { workerTimings } from "./engine-options.ts";

const first = saga("order", (ctx) => ctx.signal<string>("paid"));
const second = saga("order", { version: 2 }, (ctx) => ctx.step("ship", () => "2"));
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
