/** Schedules in virtual time, with the real calendar. */
import { describe, expect, it } from "vitest";
import { cronCalendar } from "../../host/cron-calendar.ts";
import type { StandardSchema } from "../context.ts";
import { saga } from "../saga.ts";
import { SagaRig } from "../testing/saga-rig.ts";

const report = saga("report", (ctx, to: string) => ctx.step("send", () => to));

it("saga-schedule/one-run, saga-schedule/catch-up: each time gives one run, with two processes, and after a short absence", async () => {
  const rig = new SagaRig();
  const cron = "*/20 * * * * *";
  const schedules = [{ id: "often", cron, saga: report, input: "boss", catchupWindowMs: 30_000 }];
  const open = () => rig.engine([report], { schedules });
  const expected: string[] = [];
  const due = (fromMs: number): void => {
    const nowMs = rig.clock.wallMs();
    for (let next = cronCalendar.next(cron, "UTC", fromMs); next !== undefined && next <= nowMs; ) {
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
