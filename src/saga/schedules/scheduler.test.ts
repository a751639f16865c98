/** Schedules in virtual time, with the real calendar. */
import { describe, expect, it } from "vitest";
import { cronCalendar } from "../../host/cron-calendar.ts";
import type { StandardSchema } from "../context.ts";
import { saga } from "../saga.ts";
import { SagaRig } from "../testing/saga-rig.ts";
import { readSchedule, writeSchedule } from "./schedule-rows.ts";

const report = saga("report", (ctx, to: string) => ctx.step("send", () => to));

it("saga-schedule/one-run, saga-schedule/catch-up: each time gives one run, with two processes, and after a short absence", async () => {
  const rig = new SagaRig();
  const cron = "*/20 * * * * *";
  const schedules = [{ id: "often", cron, saga: report, input: "boss", catchupWindowMs: 30_000 }];
  const open = () => rig.engine([report], { schedules });
  const expected: string[] = [];
  const due = (fromMs: number): void => {
    const nowMs = rig.clock.wallMs();
    for (let next = cronCalendar.next(cron, "UTC", fromMs); next !== undefined && next <= nowMs;) {
      expected.push(`often@${cronCalendar.format(next)}`);
      next = cronCalendar.next(cron, "UTC", next);
    }
  };
  const openedMs = rig.clock.wallMs();
  const first = await open();
  const second = await open();
  await rig.clock.advance(70_000);
  due(openedMs - 30_000);
  const runs = await rig.until(first.list());
  expect(runs.map(({ id }) => id)).toEqual(expected);
  expect(runs[0]).toMatchObject({ input: '"boss"' });
  await rig.until(first.close());
  await rig.until(second.close());

  await rig.clock.advance(100_000); // most of these times are too long ago when the next process comes
  const third = await open();
  await rig.clock.advance(100);
  due(rig.clock.wallMs() - 30_100);
  expect((await rig.until(third.list())).map(({ id }) => id)).toEqual([...new Set(expected)]);
  await rig.until(third.close());
});

it("saga-schedule/one-run: rejects to make up for times whose runs may have been deleted", async () => {
  const schedules = [{ id: "monthly", cron: "0 8 1 * *", saga: report, catchupWindowMs: 30 * 86_400_000 }];
  const open = (retentionMs: number) => new SagaRig().engine([report], { schedules, retentionMs });
  await expect(open(7 * 86_400_000)).rejects.toMatchObject({ code: "REQUEST_INVALID" });
  await (await open(30 * 86_400_000)).close();
});

describe("a schedule whose input is wrong", () => {
  const everySecond = "* * * * * *";
  it("is rejected when the engine is opened", async () => {
    const schema = { "~standard": { version: 1, vendor: "test", validate: () => ({ issues: [{ message: "no" }] }) } };
    const strict = saga("strict", { input: schema as StandardSchema<string> }, () => Promise.resolve());
    for (const [of, input, code] of [
      [strict, "x", "REQUEST_INVALID"],
      [report, "x".repeat(2_100_000), "REQUEST_TOO_LARGE"],
    ] as const) {
      const schedules = [{ id: "x", cron: everySecond, saga: of, input }];
      await expect(new SagaRig().engine([of], { schedules })).rejects.toMatchObject({ code });
    }
  });
  it("saga-schedule/skip-invalid: is reported once for each time, if it is wrong only later", async () => {
    const rig = new SagaRig();
    let isOpen = false;
    const validate = (value: unknown) => (isOpen ? { issues: [{ message: "no" }] } : { value: value as string });
    const schema: StandardSchema<string> = { "~standard": { version: 1, vendor: "test", validate } };
    const strict = saga("strict", { input: schema }, () => Promise.resolve());
    const schedules = [{ id: "x", cron: everySecond, saga: strict, input: "x", catchupWindowMs: 0 }];
    const engine = await rig.engine([strict], { schedules });
    isOpen = true;
    await rig.clock.advance(5_000);
    const failed = rig.events.filter(({ type }) => type === "schedule-failed");
    expect(failed).toHaveLength(5);
    expect(failed[0]).toMatchObject({ reason: expect.stringContaining("its input is wrong: no") });
    await engine.close();
  });
});

it("time zones have their clock changes, and a wrong pattern is rejected immediately", async () => {
  const march = Date.parse("2026-03-28T12:00:00Z");
  const berlin = cronCalendar.next("0 8 * * *", "Europe/Berlin", march);
  expect(cronCalendar.format(berlin ?? 0)).toBe("2026-03-29T06:00:00Z");
  const schedules = [{ id: "x", cron: "61 * * * *", saga: report }];
  await expect(new SagaRig().engine([report], { schedules })).rejects.toMatchObject({ code: "REQUEST_INVALID" });
  expect(() => cronCalendar.next("0 8 * * *", "Europe/Nowhere", march)).toThrow(
    /^Cannot use the time zone Europe\/Nowhere/,
  );
});

describe("a declared schedule", () => {
  const declared = (cron: string, catchupWindowMs: number) => ({
    schedules: [{ id: "s", cron, saga: report, input: "a", catchupWindowMs }],
  });
  /** Lets time pass until this many seconds after the next full minute. */
  const passMinute = (rig: SagaRig, seconds: number): Promise<void> =>
    rig.clock.advance(60_000 - (rig.clock.wallMs() % 60_000) + seconds * 1_000);
  const secondsOf = (runs: readonly { readonly id: string }[]): readonly string[] =>
    runs.map(({ id }) => id.slice(-3, -1)).toSorted();

  it("saga-schedule/one-run: serves the due occurrences of its former times, and no earlier new ones", async () => {
    const rig = new SagaRig();
    await passMinute(rig, 1);
    await rig.until((await rig.engine([report], declared("10,20,30 * * * * *", 0))).close());
    await rig.clock.advance(35_000);
    const engine = await rig.engine([report], declared("25,35,45 * * * * *", 20_000));
    await rig.clock.advance(10_000);
    expect(secondsOf(await rig.until(engine.list()))).toEqual(["20", "30", "45"]);
    expect(await rig.until(engine.schedules.get("s"))).toMatchObject({ cron: "25,35,45 * * * * *", missed: 1 });
  });

  it("stops serving its former times when the opening of the engine is cancelled", async () => {
    const rig = new SagaRig();
    await passMinute(rig, 1);
    await rig.until((await rig.engine([report], declared("10-59 * * * * *", 0))).close());
    await rig.clock.advance(30_000);
    const cancel = new AbortController();
    // The oldest occurrences are late, and are reported before the next one starts.
    const settings = { ...declared("0 * * * * *", 10_000), onEvent: () => cancel.abort(new Error("cancelled")) };
    const engine = rig.newEngine([report], rig.clock, (journal) => journal, settings);
    expect(await rig.failureOf(engine.open(cancel.signal))).toMatchObject({ message: "cancelled" });
    expect(await rig.until(engine.list())).toHaveLength(1);
  });

  it.each([
    ["starts a decided run late", 60_000, 1, 0],
    ["does not start a decided run that may have been deleted", 10_000, 0, 1],
  ])("saga-schedule/one-run: %s", async (_, retentionMs, runs, missed) => {
    const rig = new SagaRig();
    await passMinute(rig, 1);
    const settings = { ...declared("10 * * * * *", 0), retentionMs };
    await rig.until((await rig.engine([report], settings)).close());
    // The row as a process leaves it if it dies before or after it starts the run.
    const decide = rig.openJournal().share(async (rows) => {
      const before = await readSchedule(rows, "s");
      if (before?.nextMs === undefined) throw new Error("the schedule has no next occurrence");
      writeSchedule(rows, "s", before, { ...before, pendingMs: before.nextMs, nextMs: before.nextMs + 60_000 });
    });
    await rig.until(decide);
    await rig.clock.advance(40_000);
    const engine = await rig.engine([report], settings);
    await rig.clock.advance(1_000);
    expect(rig.events.filter(({ type }) => type === "run-ended")).toHaveLength(runs);
    expect(await rig.until(engine.schedules.get("s"))).toMatchObject({ missed });
  });

  it("does not catch up its pause when it returns after a deletion", async () => {
    const rig = new SagaRig();
    await passMinute(rig, 1);
    const engine = await rig.engine([report], declared("40,45,50 * * * * *", 10_000));
    await rig.until(engine.schedules.pause("s"));
    await rig.clock.advance(46_000);
    await rig.until(engine.schedules.delete("s"));
    await rig.clock.advance(5_000);
    expect(secondsOf(await rig.until(engine.list()))).toEqual(["50"]);
  });

  it("saga-schedule/catch-up: is stored intact if its window begins before 1970", async () => {
    const rig = new SagaRig();
    const settings = { ...declared("0 0 1 1 *", 100 * 365 * 86_400_000), retentionMs: Number.POSITIVE_INFINITY };
    const engine = await rig.engine([report], settings);
    expect(await rig.until(engine.schedules.list())).toHaveLength(1);
    await rig.until(engine.close());
  });
});
