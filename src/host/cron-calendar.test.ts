import { expect, it } from "vitest";
import { cronCalendar } from "./cron-calendar.ts";

it.each([
  // The pattern includes a day that February lacks.
  ["0 0 1,15,30 * *", "UTC", "2027-02-20T00:00:00Z", ["2027-03-01T00:00:00Z", "2027-03-15T00:00:00Z"]],
  ["0 0 */5 * *", "UTC", "2027-02-26T00:00:00Z", ["2027-03-01T00:00:00Z", "2027-03-06T00:00:00Z"]],
  ["0 0 1 * mon", "UTC", "2026-02-23T00:00:00Z", ["2026-03-01T00:00:00Z", "2026-03-02T00:00:00Z"]],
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
