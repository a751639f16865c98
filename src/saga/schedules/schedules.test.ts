/** Schedules that are created at run time. Declared ones: `scheduler.test.ts`. */
// @slow
import { describe, expect, it } from "vitest";
import type { StandardSchema } from "../context.ts";
import type { SagaEngine } from "../engine/saga-engine.ts";
import { saga } from "../saga.ts";
import { intercepted, journalKinds, SagaRig } from "../testing/saga-rig.ts";

const report = saga("report", (ctx, to: string) => ctx.step("send", () => to));
const slow = saga("slow", (ctx) => ctx.signal("end"));
const every = (seconds: number): string => `*/${seconds} * * * * *`;

/** Lets time pass until half a second after the next multiple of the period. */
const passNext = (rig: SagaRig, periodMs: number, times = 1): Promise<void> =>
  rig.clock.advance(times * periodMs - (rig.clock.wallMs() % periodMs) + 500);
const runsOf = async (rig: SagaRig, engine: SagaEngine, field: "status" | "data"): Promise<readonly unknown[]> =>
  (await rig.until(engine.list())).map((run) => run[field]);
const missedIn = ({ events }: SagaRig) => events.filter((event) => event.type === "schedule-missed");

it.each(journalKinds)(
  "saga-schedule/one-entry: is created, changed, paused and deleted, on the %s journal",
  async (kind) => {
    const rig = new SagaRig(kind);
    await rig.engine([report]);
    await rig.engine([report]);
    const client = await rig.engine([]);
    const { schedules } = client;
    const results = async (): Promise<readonly unknown[]> => {
      await passNext(rig, 4_000);
      await rig.clock.advance(1_000);
      return await runsOf(rig, client, "data");
    };
    await passNext(rig, 4_000);
    const created = { id: "täglich", cron: every(4), saga: "report", input: "a" };
    await rig.until(schedules.create(created));
    await rig.until(schedules.create(created));
    await rig.until(schedules.create({ id: "zuletzt", cron: "0 0 1 1 *", saga: report, input: "z", paused: true }));
    expect(await results()).toEqual(['"a"']);
    await rig.until(schedules.update("täglich", { input: "b" }));
    expect(await results()).toEqual(['"a"', '"b"']);
    expect(await rig.until(schedules.pause("täglich"))).toMatchObject({ paused: true, nextMs: undefined });
    expect(await results()).toHaveLength(2);
    await rig.until(schedules.resume("täglich"));
    expect(await results()).toHaveLength(3);
    const lastRun = (await rig.until(client.list())).at(-1)?.id;
    expect(await rig.until(schedules.list({ limit: 1 }))).toMatchObject([{ id: "täglich", lastRun, missed: 0 }]);
    expect(await rig.until(schedules.list({ from: "täglich" }))).toMatchObject([{ id: "zuletzt" }]);
    expect([await rig.until(schedules.delete("täglich")), await rig.until(schedules.delete("täglich"))]).toEqual([
      true,
      false,
    ]);
    expect(await rig.until(rig.openJournal().share((rows) => rows.scan("due/", 9)))).toEqual([]);
    expect(rig.events.filter(({ type }) => type !== "run-ended")).toEqual([]);
  },
);

it.each([
  ["allow", ["running", "running", "running"], 0],
  ["skip", ["running"], 2],
  ["buffer", ["running", "queued", "queued"], 0],
  ["cancel", ["aborted", "aborted", "running"], 0],
] as const)("the overlap policy %s leaves the runs %j", async (overlap, statuses, missed) => {
  const rig = new SagaRig();
  const engine = await rig.engine([slow]);
  await rig.engine([slow]);
  await passNext(rig, 2_000);
  await rig.until(engine.schedules.create({ id: "s", cron: every(2), saga: slow, overlap }));
  await passNext(rig, 2_000, 3);
  expect(await runsOf(rig, engine, "status")).toEqual(statuses);
  expect(missedIn(rig).map(({ cause }) => cause)).toEqual(Array(missed).fill("overlap"));
  if (overlap !== "skip") return;
  await rig.until(engine.run((await rig.until(engine.schedules.get("s"))).lastRun ?? "").signal("end"));
  await passNext(rig, 2_000);
  expect(await runsOf(rig, engine, "status")).toEqual(["completed", "running"]);
});

it("the overlap policy cancel does not cancel the run of an occurrence that a late clock repeats", async () => {
  const rig = new SagaRig();
  const engine = await rig.engine([slow]);
  await passNext(rig, 10_000);
  await rig.until(engine.schedules.create({ id: "s", cron: every(10), saga: slow, overlap: "cancel" }));
  await passNext(rig, 10_000);
  rig.clock.wallOffsetMs -= 2_000;
  await rig.until(engine.schedules.pause("s"));
  await rig.until(engine.schedules.resume("s"));
  await rig.clock.advance(5_000);
  expect(await runsOf(rig, engine, "status")).toEqual(["running"]);
});

it.each([
  ["an earlier occurrence that a late client repeats cancels nothing", -15_000, 0, ["aborted", "running"]],
  ["the run of a clock that was ahead is cancelled", -3_600_000, -3_600_000, ["aborted", "aborted", "running"]],
])("with the overlap policy cancel, %s", async (_, clientOffsetMs, workerOffsetMs, statuses) => {
  const rig = new SagaRig();
  const engine = await rig.engine([slow]);
  await passNext(rig, 10_000);
  await rig.until(engine.schedules.create({ id: "s", cron: every(10), saga: slow, overlap: "cancel" }));
  await passNext(rig, 10_000, 2);
  await rig.until(engine.schedules.pause("s"));
  rig.clock.wallOffsetMs += clientOffsetMs;
  await rig.until(engine.schedules.resume("s"));
  rig.clock.wallOffsetMs += workerOffsetMs - clientOffsetMs;
  await rig.clock.advance(workerOffsetMs === 0 ? 8_000 : 15_000);
  expect((await runsOf(rig, engine, "status")).map(String).toSorted()).toEqual(statuses);
});

it.each([
  ["had a run", 2, ["aborted", "running"], ["aborted", "aborted", "running"]],
  ["had no run", 1, ["aborted", "running"], ["aborted", "aborted", "running"]],
])("a worker whose clock is set back to an occurrence that %s leaves a run active", async (_, count, during, after) => {
  const rig = new SagaRig();
  const engine = await rig.engine([slow]);
  const statuses = async () => (await runsOf(rig, engine, "status")).map(String).toSorted();
  await passNext(rig, 10_000);
  await rig.until(engine.schedules.create({ id: "s", cron: every(10), saga: slow, overlap: "cancel" }));
  await passNext(rig, 10_000, count);
  rig.clock.wallOffsetMs -= 15_000;
  await rig.until(engine.schedules.pause("s"));
  await rig.until(engine.schedules.resume("s"));
  for (const expected of [during, during, after]) {
    await rig.clock.advance(10_000);
    expect(await statuses()).toEqual(expected);
  }
});

it.each([
  ["retains a due occurrence", "10,50 * * * * *", ["10"], 0],
  ["catches up no occurrence that only they have, and counts the dropped one", "20,50 * * * * *", [], 1],
])("an update to new times %s", async (_, cron, seconds, missed) => {
  const rig = new SagaRig();
  const client = await rig.engine([]);
  await passNext(rig, 60_000);
  await rig.until(client.schedules.create({ id: "s", cron: "10 * * * * *", saga: report, input: "a" }));
  await rig.clock.advance(30_000);
  expect(await rig.until(client.schedules.update("s", { cron }))).toMatchObject({ missed });
  await rig.engine([report]);
  await rig.clock.advance(5_000);
  expect((await rig.until(client.list())).map(({ id }) => id.slice(-3, -1))).toEqual(seconds);
});

describe("saga-schedule/missed: after a time without workers", () => {
  const after = async (seconds: number) => {
    const rig = new SagaRig();
    const client = await rig.engine([]);
    await passNext(rig, 1_000);
    await rig.until(client.schedules.create({ id: "s", cron: every(1), saga: report, catchupWindowMs: 3_000 }));
    await rig.clock.advance(seconds * 1_000);
    await Promise.all([rig.engine([report]), rig.engine([report])]);
    await rig.clock.advance(300);
    const started = (await rig.until(client.list())).map(({ id }) => id);
    return { missed: missedIn(rig), started, view: await rig.until(client.schedules.get("s")) };
  };

  it("each occurrence has a run or one event", async () => {
    const { missed, started, view } = await after(70);
    expect([missed.length, started.length, view.missed]).toEqual([67, 3, 67]);
    expect(new Set([...missed.map(({ run }) => run), ...started]).size).toBe(70);
    expect(missed[0]).toMatchObject({ schedule: "s", saga: "report", cause: "late" });
  });

  it("the number of events is bounded", async () => {
    const { missed, started } = await after(86_400);
    expect([missed.length, started.length]).toEqual([1_000, 3]);
    expect(missed.at(-1)?.reason).toContain("nor the later occurrences");
  });
});

it("saga-schedule/missed: a pause that overtakes the decision about an occurrence stands, and counts nothing", async () => {
  const rig = new SagaRig();
  const client = await rig.engine([]);
  // The overlap policy reads the previous run between the read of the schedule and its write.
  const pausing = intercepted(async (name, call) => {
    if (name === "views") await client.schedules.pause("s");
    return await call();
  });
  await rig.engine([slow], {}, pausing);
  await rig.until(client.schedules.create({ id: "s", cron: every(1), saga: slow, overlap: "skip" }));
  await passNext(rig, 1_000, 3);
  expect(await rig.until(client.schedules.get("s"))).toMatchObject({ paused: true, missed: 0 });
  expect([await runsOf(rig, client, "status"), missedIn(rig)]).toEqual([["running"], []]);
});

it("a run gets the highest registered version, which checks the input", async () => {
  const rig = new SagaRig();
  const input = { "~standard": { version: 1, vendor: "test", validate: () => ({ issues: [{ message: "no" }] }) } };
  const strict = saga("report", { version: 2, input: input as StandardSchema<string> }, () => Promise.resolve());
  const engine = await rig.engine([report, strict]);
  await rig.until(engine.schedules.create({ id: "s", cron: every(1), saga: report, input: "a" }));
  await passNext(rig, 1_000);
  expect((await rig.until(engine.list()))[0]).toMatchObject({ version: 2, status: "parked" });
});

it("a declared schedule is listed and can be paused, but not changed", async () => {
  const rig = new SagaRig();
  await passNext(rig, 2_000);
  const schedules = [{ id: "s", cron: every(2), saga: report, input: "a", catchupWindowMs: 0 }];
  const first = await rig.engine([report], { schedules });
  expect(await rig.failureOf(first.schedules.update("s", { input: "b" }))).toMatchObject({ code: "CONFLICT" });
  expect(await rig.until(first.schedules.pause("s"))).toMatchObject({ declared: true });
  await rig.until(first.close());
  const engine = await rig.engine([report], { schedules });
  await passNext(rig, 2_000, 2);
  await rig.until(engine.schedules.resume("s"));
  await passNext(rig, 2_000);
  expect([await runsOf(rig, engine, "data"), missedIn(rig)]).toEqual([['"a"'], []]);
});

it("rejects a wrong definition, and changes nothing", async () => {
  const rig = new SagaRig();
  const { schedules } = await rig.engine([report]);
  const valid = { id: "s", cron: "0 8 1 1 *", saga: "report" };
  const before = await rig.until(schedules.create(valid));
  for (const [wrong, code] of [
    [{ cron: "61 * * * *" }, "REQUEST_INVALID"],
    [{ cron: "0 8 31 2 *" }, "REQUEST_INVALID"],
    [{ timeZone: "Europe/Nowhere" }, "REQUEST_INVALID"],
    [{ timeZone: "" }, "REQUEST_INVALID"],
    [{ overlap: "never" as "skip" }, "REQUEST_INVALID"],
    [{ saga: "reprot" }, "NOT_FOUND"],
    [{ input: "x".repeat(40_000) }, "REQUEST_TOO_LARGE"],
  ] as const) {
    expect(await rig.failureOf(schedules.create({ ...valid, id: "new", ...wrong }))).toMatchObject({ code });
    expect(await rig.failureOf(schedules.update("s", wrong))).toMatchObject({ code });
  }
  expect(await rig.failureOf(schedules.create({ ...valid, input: 1 }))).toMatchObject({ code: "CONFLICT" });
  expect(await rig.failureOf(schedules.pause("none"))).toMatchObject({ code: "NOT_FOUND" });
  expect(await rig.until(schedules.list())).toEqual([before]);
});

it("stores the input as it was at the call, if the caller reuses it", async () => {
  const rig = new SagaRig("memory");
  const echo = saga("echo", (_, input: { readonly tenant: string }) => Promise.resolve(input.tenant));
  const engine = await rig.engine([echo]);
  const input = Object.assign(Object.create(null) as object, { tenant: "" });
  const creating = ["a", "b"].map((tenant) =>
    engine.schedules.create({ id: tenant, cron: every(4), saga: echo, input: Object.assign(input, { tenant }) }),
  );
  await rig.until(Promise.all(creating));
  await passNext(rig, 4_000);
  await rig.clock.advance(1_000);
  expect(new Set(await runsOf(rig, engine, "data"))).toEqual(new Set(['"a"', '"b"']));
});
