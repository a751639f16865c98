/** How far garbage collection may go, from the responses of tablets. Under faults: `test/sim/txn/seeds.test.ts`. */
import { describe, expect, test } from "vitest";
import { assert } from "../base/assert.ts";
import { utf8 } from "../base/bytes.ts";
import { groupId } from "../base/ids.ts";
import { TIMESTAMP_ZERO, type Timestamp, timestamp } from "../base/timestamp.ts";
import { GcSafePoint, SAMPLES_MAX, type SettledKeys } from "./gc-safe-point.ts";
import { TabletRig, writeOf } from "./testing/tablet-rig.ts";

const keys = (from: string, to: string | undefined, settled: number): SettledKeys => ({
  range: { from: utf8(from), to: to === undefined ? undefined : utf8(to) },
  settled: timestamp(settled),
});

/** The `forget` timestamp after these rounds of responses. */
function forgetAfter(...rounds: readonly (readonly SettledKeys[])[]): number | undefined {
  const safePoint = new GcSafePoint(0);
  for (const responses of rounds) {
    safePoint.next(timestamp(1_000), 0);
    safePoint.onResponses(responses);
  }
  return safePoint.next(timestamp(1_000), 0)?.forget;
}

describe("safe-point/covers-all-keys: a record is deleted when its transaction has no intent on any key", () => {
  test("up to the lowest response of all tablets, in any order", () => {
    expect(forgetAfter()).toBe(0);
    expect(forgetAfter([keys("m", undefined, 30), keys("", "c", 50), keys("c", "m", 40)])).toBe(30);
  });

  test("not while some keys are missing in the responses: at the beginning, in the middle or at the end", () => {
    expect(forgetAfter([])).toBe(0);
    expect(forgetAfter([keys("c", undefined, 30)])).toBe(0);
    expect(forgetAfter([keys("", "c", 30), keys("m", undefined, 30)])).toBe(0);
    expect(forgetAfter([keys("", "c", 30), keys("c", "m", 30)])).toBe(0);
  });

  test("of two responses for the same keys the lower one counts, and the result never goes back", () => {
    const whole = [keys("", undefined, 40)];
    expect(forgetAfter([keys("", "t", 40), keys("c", "m", 20), keys("m", undefined, 30)])).toBe(20);
    expect(forgetAfter(whole, [keys("", undefined, 10)])).toBe(40);
    expect(forgetAfter(whole, [keys("", "c", 90)])).toBe(40);
  });
});

test("safe-point/history-by-clock: the horizon is what the oracle said `historyMs` ago, however fast the timestamps rise", () => {
  const safePoint = new GcSafePoint(1_000);
  const horizons = [0, 500, 1_000, 1_500, 2_400].map((nowMs, i) => safePoint.next(timestamp(10 ** i), nowMs)?.horizon);
  expect(horizons).toEqual([undefined, undefined, 1, 10, 100]);
});

test("safe-point/held-snapshot: the horizon does not pass a snapshot that is held", () => {
  const safePoint = new GcSafePoint(0);
  const horizons = [undefined, 25, 25, undefined].map((held, i) => {
    const given = held === undefined ? undefined : timestamp(held);
    return safePoint.next(timestamp(10 * (i + 1)), i, given)?.horizon;
  });
  expect(horizons).toEqual([10, 20, 25, 40]);
});

describe("safe-point/open-runs: while the keys from t on do not respond", () => {
  const run = (from: string, to: string | undefined, start: number): SettledKeys => ({
    ...keys(from, to, 0),
    oldestRun: timestamp(start),
  });
  /** The horizon after each of these rounds. */
  const horizons = (rounds: readonly (readonly SettledKeys[])[], safePoint = new GcSafePoint(0)) =>
    rounds.map((responses) => {
      safePoint.onResponses(responses);
      return safePoint.next(timestamp(1_000), 0)?.horizon;
    });

  test("a run counts until its tablet responds without it", () => {
    const [left, right] = [keys("", "m", 0), keys("m", "t", 0)];
    expect(horizons([[run("", "m", 50), run("m", "t", 70)], [], [left], [right]])).toEqual([49, 49, 69, 1_000]);
  });

  test("after a split it counts until both halves have responded, and after a merge until the merged tablet has", () => {
    const split = [[run("", "t", 50)], [keys("", "c", 0), keys("m", "t", 0)], [keys("c", "m", 0)]];
    expect(horizons(split)).toEqual([49, 49, 1_000]);
    const merge = [
      [run("m", "t", 50)],
      [keys("", "m", 0)],
      [run("", "t", 50)],
      [keys("m", "t", 0)],
      [keys("", "t", 0)],
    ];
    expect(horizons(merge)).toEqual([49, 49, 49, 49, 1_000]);
  });

  test("a run on those keys stays, and so does one that another controller has seen", () => {
    const rounds = [[keys("", "t", 0)], [keys("t", undefined, 0)]];
    expect(horizons([[run("t", undefined, 50)], ...rounds])).toEqual([49, 49, 1_000]);
    const before = new GcSafePoint(0);
    horizons([[run("", "t", 50)]], before);
    expect(horizons(rounds, new GcSafePoint(0, before.state))).toEqual([49, 1_000]);
  });
});

test("a long history keeps a bounded number of samples, and the horizon follows closely", () => {
  const historyMs = 1_000;
  let safePoint = new GcSafePoint(historyMs);
  for (let nowMs = 1; nowMs < 3 * historyMs; nowMs++) {
    const horizon = safePoint.next(timestamp(nowMs), nowMs)?.horizon;
    if (nowMs % 100 !== 0) continue;
    expect(safePoint.state.samples.length).toBeLessThanOrEqual(SAMPLES_MAX);
    if (nowMs > historyMs)
      expect(nowMs - (horizon ?? 0)).toSatisfy((age) => age >= historyMs && age < 1.02 * historyMs);
    safePoint = new GcSafePoint(historyMs, safePoint.state);
  }
});

describe("safe-point/settled: a tablet's response for its keys stays true", () => {
  const collect = (rig: TabletRig, horizon: Timestamp): SettledKeys => {
    const result = rig.execute({ type: "collect", horizon, forget: TIMESTAMP_ZERO });
    assert(result.type === "collected", "a tablet answers", result);
    return result;
  };

  test("no older transaction can prepare later, so a replica that is behind may respond too", () => {
    const rig = new TabletRig();
    const [early, later] = [rig.begin(), rig.begin()];
    rig.prepare(early, { writes: [writeOf("a", "1")] });
    rig.applyAll();
    const began = rig.now();
    const { settled } = collect(rig, rig.now());
    expect(settled).toBeLessThan(began);
    rig.call({ type: "resolve", transaction: early, decision: { type: "aborted" }, keys: [utf8("a")] });
    const horizon = rig.now();
    expect(collect(rig, horizon).settled).toBe(horizon);
    const refused = rig.prepare(later, { writes: [writeOf("a", "2")] });
    expect(rig.response(refused)).toMatchObject({ type: "no" });
  });

  test("after a split a tablet responds for its own half", () => {
    const rig = new TabletRig();
    expect(collect(rig, rig.now()).range).toEqual({ from: utf8(""), to: undefined });
    rig.execute({ type: "split", at: utf8("m"), child: groupId(2), epoch: 2, meta: utf8("") });
    expect(collect(rig, rig.now()).range).toEqual({ from: utf8(""), to: utf8("m") });
  });
});
