// Reservations and windows: single cases, and random histories of leaders, clocks and lost results.
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../base/assert.ts";
import { TIMESTAMP_MAX } from "../../base/timestamp.ts";
import {
  CLOCK_MAX_US,
  PACE_MS,
  RENEW_US,
  RESERVED_MAX_US,
  RESTORE_GAP_US,
  reserve,
  restoredBound,
  TAIL_US,
  TIMESTAMPS_PER_REQUEST_MAX,
  TimestampWindow,
  WINDOW_US,
} from "./timestamp-window.ts";

const NOW_US = 1_800_000_000_000_000;

describe("reserve()", () => {
  test("begins above the bound and ends where it should", () => {
    expect(reserve(NOW_US, NOW_US + 5)).toEqual({ after: NOW_US, upTo: NOW_US + 5 });
  });
  test("is empty below the bound", () => {
    expect(reserve(NOW_US, NOW_US - 1)).toEqual({ after: NOW_US, upTo: NOW_US });
    expect(reserve(NOW_US, NOW_US)).toEqual({ after: NOW_US, upTo: NOW_US });
  });
  test("gives no more than its limit, except for the first one of a cluster", () => {
    expect(reserve(NOW_US, 2 * NOW_US).upTo).toBe(NOW_US + RESERVED_MAX_US);
    expect(reserve(0, NOW_US)).toEqual({ after: NOW_US - RESERVED_MAX_US, upTo: NOW_US });
  });
  test("limits the clock of the first one to the year 2112, and stops before the last integer", () => {
    expect(reserve(0, Number.MAX_SAFE_INTEGER).upTo).toBe(CLOCK_MAX_US + WINDOW_US);
    const last = TIMESTAMP_MAX - 1;
    expect(reserve(last - 1, last + 1)).toEqual({ after: last - 1, upTo: last });
    expect(reserve(last, last + 1)).toEqual({ after: last, upTo: last });
  });
});

test("restoredBound() is an hour after the clock and the backup", () => {
  expect(restoredBound(NOW_US, NOW_US + 7)).toBe(NOW_US + 7 + RESTORE_GAP_US);
  expect(restoredBound(NOW_US, 0)).toBe(NOW_US + RESTORE_GAP_US);
  expect(restoredBound(0, NOW_US)).toBe(NOW_US + RESTORE_GAP_US);
  expect(restoredBound(NOW_US, Number.MAX_SAFE_INTEGER)).toBe(CLOCK_MAX_US + RESTORE_GAP_US);
});

/** One leader with its own bound. */
class Leader {
  readonly window = new TimestampWindow();
  bound: number;
  wallUs = NOW_US;
  nowMs = 0;
  reservations = 0;

  constructor(bound = 0) {
    this.bound = bound;
  }

  renew(missing = 0): boolean {
    const { bound, wallUs, nowMs } = this;
    const upTo = this.window.nextReservation({ bound, wallUs, nowMs, missing });
    if (upTo === undefined) return false;
    const reservation = reserve(bound, upTo);
    this.bound = reservation.upTo;
    this.window.add(reservation);
    this.reservations++;
    return true;
  }

  take(count = 1): number {
    let first = this.window.take(count, this.wallUs);
    if (first === undefined) {
      this.renew(count);
      first = this.window.take(count, this.wallUs);
    } else this.renew();
    if (first === undefined) throw new Error("nothing was reserved");
    return first;
  }

  pass(ms: number): void {
    this.nowMs += ms;
    this.wallUs += ms * 1_000;
  }
}

describe("TimestampWindow", () => {
  test("hands out nothing before a reservation", () => {
    expect(new TimestampWindow().take(1, NOW_US)).toBeUndefined();
  });

  test("follows the clock, and counts by ones while the clock shows the same time", () => {
    const leader = new Leader();
    expect([leader.take(), leader.take(), leader.take(5), leader.take()]).toEqual([0, 1, 2, 7].map((n) => NOW_US + n));
    leader.pass(1);
    expect(leader.take()).toBe(NOW_US + 1_000);
  });

  test("counts by ones while the clock is behind", () => {
    const leader = new Leader();
    const first = leader.take();
    leader.wallUs = 0;
    for (let i = 1; i <= 30; i++)
      expect(leader.take(TIMESTAMPS_PER_REQUEST_MAX)).toBe(first + 1 + (i - 1) * TIMESTAMPS_PER_REQUEST_MAX);
    expect(leader.take()).toBeLessThan(leader.bound);
  });

  test("works with a clock before 1970", () => {
    const leader = new Leader();
    leader.wallUs = -5_000_000;
    expect([leader.take(), leader.take()]).toEqual([1, 2]);
  });

  test("a clock that has jumped ahead moves the timestamps by one reservation every half second", () => {
    const leader = new Leader();
    let last = leader.take();
    leader.wallUs += 1_000_000_000_000;
    let moved = 0;
    for (let i = 0; i < 4_000; i++) {
      leader.nowMs += PACE_MS / 100;
      const next = leader.take(10);
      expect(next - last).toBeLessThanOrEqual(RESERVED_MAX_US);
      if (next - last > 1_000) moved++;
      last = next;
    }
    expect(moved).toBeGreaterThan(30);
    expect(moved).toBeLessThanOrEqual(42);
  });

  test("a wrong clock does not move them faster while many timestamps are used", () => {
    const leader = new Leader();
    const begun = leader.take();
    leader.wallUs += 1_000_000_000_000;
    const counts = 200;
    for (let i = 0; i < counts; i++) leader.take(TIMESTAMPS_PER_REQUEST_MAX);
    expect(leader.take() - begun).toBeLessThanOrEqual(RESERVED_MAX_US + counts * TIMESTAMPS_PER_REQUEST_MAX + 1);
  });

  test("a new leader goes at most one reservation above the old bound", () => {
    const leader = new Leader(NOW_US - 3_600_000_000);
    const first = leader.take();
    expect(first).toBeGreaterThan(NOW_US - 3_600_000_000);
    expect(first).toBeLessThanOrEqual(NOW_US - 3_600_000_000 + RESERVED_MAX_US);
  });

  test("with a correct clock it reserves every two seconds, before the window is used up", () => {
    const leader = new Leader();
    leader.take();
    for (let ms = 0; ms < 60_000; ms += 5) {
      leader.pass(5);
      const wanted = leader.wallUs;
      const first = leader.window.take(1, leader.wallUs);
      expect(first).toBe(wanted);
      leader.renew();
      expect(leader.bound - leader.wallUs).toBeGreaterThanOrEqual(TAIL_US + RENEW_US - 5_000);
    }
    expect(leader.reservations).toBeGreaterThan(15);
    expect(leader.reservations).toBeLessThan(45);
  });

  test("after a pause it responds immediately from the old window", () => {
    const leader = new Leader();
    leader.take();
    leader.pass(60_000);
    expect(leader.window.take(TIMESTAMPS_PER_REQUEST_MAX, leader.wallUs)).toBeDefined();
  });

  test("skips the timestamps of a reservation without a result", () => {
    const window = new TimestampWindow();
    window.add({ after: 10, upTo: 20 });
    expect(window.take(2, 0)).toBe(11);
    window.add({ after: 30, upTo: 40 });
    expect(window.take(10, 0)).toBe(31);
    expect(window.take(1, 0)).toBeUndefined();
  });

  test("oracle/disjoint-reservations: overlapping reservations fail an assertion", () => {
    const window = new TimestampWindow();
    window.add({ after: 10, upTo: 20 });
    expect(() => window.add({ after: 19, upTo: 30 })).toThrow(AssertionError);
  });

  test("a request over the limit fails an assertion", () => {
    const window = new TimestampWindow();
    for (const count of [0, -1, 1.5, TIMESTAMPS_PER_REQUEST_MAX + 1])
      expect(() => window.take(count, 0)).toThrow(AssertionError);
  });
});

// Random histories

type Step =
  | { readonly type: "lead" }
  /** The present leader or a former one reserves more. The command is applied now, or later with a `late` step. */
  | { readonly type: "reserve"; readonly by: number; readonly isLate: boolean; readonly isLost: boolean }
  | { readonly type: "late" }
  | { readonly type: "take"; readonly by: number; readonly count: number }
  | { readonly type: "time"; readonly ms: number }
  | { readonly type: "clock"; readonly jumpUs: number };

/** 0 is the present leader, 1 the one before it, and so on. */
const leaderAge = fc.constantFrom(0, 0, 0, 0, 1, 2, 3);

const steps = fc.array(
  fc.oneof(
    { weight: 1, arbitrary: fc.constant<Step>({ type: "lead" }) },
    {
      weight: 4,
      arbitrary: fc.record({
        type: fc.constant("reserve" as const),
        by: leaderAge,
        isLate: fc.boolean(),
        isLost: fc.constantFrom(false, false, false, true),
      }),
    },
    { weight: 2, arbitrary: fc.constant<Step>({ type: "late" }) },
    {
      weight: 8,
      arbitrary: fc.record({
        type: fc.constant("take" as const),
        by: leaderAge,
        count: fc.oneof(fc.integer({ min: 1, max: 9 }), fc.integer({ min: 1, max: TIMESTAMPS_PER_REQUEST_MAX })),
      }),
    },
    { weight: 3, arbitrary: fc.record({ type: fc.constant("time" as const), ms: fc.nat(3_000) }) },
    {
      weight: 1,
      arbitrary: fc.record({
        type: fc.constant("clock" as const),
        jumpUs: fc.constantFrom(-1e15, -60_000_000, -1, 1_000, 60_000_000, 1e12, 4e15),
      }),
    },
  ),
  { minLength: 50, maxLength: 120, size: "max" },
);

test("no history of leaders, clocks and lost results repeats a timestamp, or gives a later leader an earlier one", async () => {
  let taken = 0;
  let late = 0;
  await fc.assert(
    fc.property(steps, (history) => {
      let bound = 0;
      let wallUs = NOW_US;
      let nowMs = 0;
      const leaders = [new TimestampWindow()];
      const underWay: { readonly by: TimestampWindow; readonly upTo: number; readonly isLost: boolean }[] = [];
      const given: { readonly first: number; readonly last: number; readonly leader: number }[] = [];
      const apply = (command: (typeof underWay)[number]): void => {
        const reservation = reserve(bound, command.upTo);
        expect(reservation.upTo).toBeGreaterThanOrEqual(bound); // oracle/disjoint-reservations
        expect(reservation.after).toBeGreaterThanOrEqual(bound);
        // Commands of former leaders do nothing (oracle/reserve-in-term).
        if (command.by !== leaders.at(-1)) return;
        bound = reservation.upTo;
        if (!command.isLost) command.by.add(reservation);
      };
      const pick = (by: number): number => Math.max(0, leaders.length - 1 - by);
      for (const step of history) {
        switch (step.type) {
          case "lead":
            leaders.push(new TimestampWindow());
            break;
          case "reserve": {
            const by = leaders[pick(step.by)] as TimestampWindow;
            const upTo = by.nextReservation({ bound, wallUs, nowMs, missing: 0 });
            if (upTo === undefined) break;
            const command = { by, upTo, isLost: step.isLost };
            if (step.isLate) underWay.push(command);
            else apply(command);
            break;
          }
          case "late": {
            const command = underWay.shift();
            if (command === undefined) break;
            late++;
            apply(command);
            break;
          }
          case "take": {
            const leader = pick(step.by);
            const first = (leaders[leader] as TimestampWindow).take(step.count, wallUs);
            if (first === undefined) break;
            taken++;
            const last = first + step.count - 1;
            expect(last).toBeLessThanOrEqual(bound);
            for (const before of given) {
              expect(first > before.last || last < before.first).toBe(true); // unique
              if (before.leader <= leader) expect(first).toBeGreaterThan(before.last); // oracle/issue-once, oracle/own-reservation
            }
            given.push({ first, last, leader });
            break;
          }
          case "time":
            nowMs += step.ms;
            wallUs += step.ms * 1_000;
            break;
          case "clock":
            wallUs += step.jumpUs;
            break;
        }
      }
    }),
    { numRuns: 120, seed: 4 },
  );
  expect(taken).toBeGreaterThan(1_000); // the histories are long enough to find bugs
  expect(late).toBeGreaterThan(200);
});
