import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { civilOfDays, daysInMonth, daysOfCivil } from "./civil-days.ts";

const DAY_MS = 86_400_000;
const epoch = Date.UTC(2000, 0, 1);

describe("civilOfDays()", () => {
  it("agrees with the engine's dates, and daysOfCivil() turns them back", async () => {
    await fc.assert(
      fc.property(fc.integer({ min: -50_000_000, max: 50_000_000 }), (days) => {
        const { year, month, day } = civilOfDays(days);
        const date = new Date(epoch + days * DAY_MS);
        expect([year, month, day]).toEqual([date.getUTCFullYear(), date.getUTCMonth() + 1, date.getUTCDate()]);
        expect(daysOfCivil(year, month, day)).toBe(days);
        expect(day).toBeLessThanOrEqual(daysInMonth(year, month));
      }),
    );
  });
});
