import { expect, test } from "vitest";
import { httpDate } from "./http-date.ts";

test("writes what toUTCString writes", () => {
  const midnight = Date.UTC(2026, 11, 24);
  const times = [0, -1, midnight - 1, midnight, ...Array.from({ length: 500 }, (_, i) => midnight + i * 1_234_567)];
  expect(times.map(httpDate)).toEqual(times.map((ms) => new Date(ms).toUTCString()));
});
