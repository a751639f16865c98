import { Cron } from "croner";
import { expect, it } from "vitest";
import { cronCalendar } from "./cron-calendar.ts";

it.each([
  // The pattern includes a day that February lacks.
  ["0 0 1,15,30 * *", "UTC", "2027-02-20T00:00:00Z", ["2027-03-01T00:00:00Z", "2027-03-15T00:00:00Z"]],
  ["0 0 */5 * *", "UTC", "2027-02-26T00:00:00Z", ["2027-03-01T00:00:00Z", "2027-03-06T00:00:00Z"]],
  ["0 0 1 * mon", "UTC", "2026-02-23T00:00:00Z", ["2026-03-01T00:00:00Z", "2026-03-02T00:00:00Z"]],
  // A range from Sunday to Sunday is one day. Other ranges that end on Sunday reach the end of the week.
  ["0 0 * * SUN-SUN", "UTC", "2027-01-04T00:00:00Z", ["2027-01-10T00:00:00Z", "2027-01-17T00:00:00Z"]],
  ["0 0 * * fri,0-sun", "Europe/London", "2027-01-04T00:00:00Z", ["2027-01-08T00:00:00Z", "2027-01-10T00:00:00Z"]],
  ["0 0 * * SAT-SUN", "UTC", "2027-01-04T00:00:00Z", ["2027-01-09T00:00:00Z", "2027-01-10T00:00:00Z"]],
  // The clock skips 02:30, repeats 01:30, and repeats an hour.
  ["30 2 * * *", "America/New_York", "2026-03-08T00:00:00Z", ["2026-03-08T07:00:00Z", "2026-03-09T06:30:00Z"]],
  ["30 1 * * *", "America/New_York", "2026-11-01T00:00:00Z", ["2026-11-01T05:30:00Z", "2026-11-02T06:30:00Z"]],
  // The same for a list of times.
  ["30 2,14 * * *", "America/New_York", "2026-03-08T00:00:00Z", ["2026-03-08T07:00:00Z", "2026-03-08T18:30:00Z"]],
  ["30 1,13 * * *", "America/New_York", "2026-11-01T00:00:00Z", ["2026-11-01T05:30:00Z", "2026-11-01T18:30:00Z"]],
  ["0 * * * *", "America/New_York", "2026-11-01T05:00:00Z", ["2026-11-01T06:00:00Z", "2026-11-01T07:00:00Z"]],
])("cronCalendar.next() finds the times of %s in %s after %s", (pattern, zone, after, expected) => {
  const first = cronCalendar.next(pattern, zone, Date.parse(after)) ?? 0;
  const second = cronCalendar.next(pattern, zone, first) ?? 0;
  expect([first, second].map(cronCalendar.format)).toEqual(expected);
});

it.each([
  ["* * 2 * 3 0#2", "America/New_York"],
  ["* * 2 * 3 0L", "Europe/Berlin"],
  ["0-59 0-59 23 24-30 3 +6", "America/Nuuk"],
])("finds no time for %s in %s, where the clock skips all of them", (pattern, zone) => {
  expect(cronCalendar.next(pattern, zone, Date.parse("2027-01-01"))).toBeUndefined();
});

it("skips gaps with the same results as croner's search", () => {
  const changes = {
    "America/New_York": ["2027-03-14T07:00Z", "2027-11-07T06:00Z"],
    "Europe/Berlin": ["2027-03-28T01:00Z", "2027-10-31T01:00Z"],
    "America/Nuuk": ["2027-03-28T01:00Z"],
    "Australia/Lord_Howe": ["2027-10-02T15:30Z"],
  };
  const patterns = [
    "*/20 2 * * *",
    "*/20 2,3 * * *",
    "*/20 2 * 3,10 0L",
    "10 2 * * *",
    "30 23 * * *",
    "*/20 2 * 3 0#4",
  ];
  for (const [timezone, times] of Object.entries(changes)) {
    for (const pattern of patterns) {
      const cron = new Cron(pattern, { timezone, paused: true, fixedTimeRule: "no-wildcard" });
      for (const ms of times.flatMap((time) => [-600, -10, 0, 10].map((min) => Date.parse(time) + min * 60_000))) {
        const context = `${pattern} in ${timezone} after ${ms}`;
        expect(cronCalendar.next(pattern, timezone, ms), context).toBe(cron.nextRun(new Date(ms))?.getTime());
      }
    }
  }
});
