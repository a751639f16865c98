import { expect, test } from "vitest";
import { showTime } from "./show.ts";

test("showTime() shows a time that it cannot format as a number", () => {
  expect([0, 9e15, 8e15, Number.NaN].map(showTime)).toEqual([
    "1970-01-01 00:00:00",
    "9000000000000000",
    "8000000000000000",
    "NaN",
  ]);
});
