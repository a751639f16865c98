/** Histories that may need too many steps. If the steps are limited, the verdict must be `unknown`, never `ok`. */
// @slow
import { describe, expect, it } from "vitest";
import { Prng } from "../../base/prng.ts";
import { checkLinearizability } from "./linearizability.ts";
import { registerModel } from "./models.ts";
import { busyHistory } from "./testing/linear-histories.ts";

describe("checkLinearizability() with five values that are written again and again", () => {
  it("decides 10,000 operations of 8 clients, 5 % of them unknown", () => {
    const operations = busyHistory(new Prng(1), 10_000, 8, 0.05, 5);
    expect(checkLinearizability(registerModel, operations).type).toBe("ok");
  });

  it("returns unknown for 32 clients, not ok, if its steps are limited", () => {
    const operations = busyHistory(new Prng(1), 10_000, 32, 0.05, 5);
    const result = checkLinearizability(registerModel, operations, { maxSteps: 200_000 });
    expect(result).toMatchObject({ type: "unknown", why: "steps", partition: "x" });
  });
});

describe("checkLinearizability() with limits", () => {
  it("distinguishes an interrupted search from a result", () => {
    // Sixty concurrent clients with repeated values: there are too many orders to try them all.
    const stuck = busyHistory(new Prng(2), 5_000, 60, 0.05, 4);
    expect(checkLinearizability(registerModel, stuck, { maxSteps: 1_000 })).toMatchObject({
      type: "unknown",
      why: "steps",
    });
    let asked = 0;
    const isOver = (): boolean => ++asked > 1;
    expect(checkLinearizability(registerModel, stuck, { isOver })).toMatchObject({ type: "unknown", why: "time" });
  });
});
