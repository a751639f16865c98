import { describe, expect, test } from "vitest";
import { LeaseGuard } from "./lease-guard.ts";

function rig(leaseMs: number, shortestLeaseMs = Number.POSITIVE_INFINITY) {
  const time = { monotonic: 1_000, wall: 5_000_000 };
  const clock = { monotonicMs: () => time.monotonic, wallMs: () => time.wall };
  const guard = new LeaseGuard(clock, leaseMs, { shortestLeaseMs });
  /** Both clocks advance, and the guard is read. */
  const after = (monotonicMs: number, wallMs = monotonicMs): number => {
    time.monotonic += monotonicMs;
    time.wall += wallMs;
    return guard.nowMs();
  };
  return after;
}

describe("LeaseGuard.nowMs()", () => {
  test("ends all leases that began before a suspension (lease-guard/wall-clock)", () => {
    const after = rig(100);
    expect(after(10)).toBe(1_010);
    expect(after(1, 60_000)).toBe(Number.POSITIVE_INFINITY);
    expect(after(99)).toBe(Number.POSITIVE_INFINITY);
    expect(after(1)).toBe(1_111);
  });

  test("adds up short suspensions", () => {
    const after = rig(100);
    expect([after(1, 7), after(1, 7)]).toEqual([1_001, Number.POSITIVE_INFINITY]);
  });

  test("detects a suspension after the wall clock was set back", () => {
    const after = rig(100);
    expect([after(1, -3_600_000), after(1, 500)]).toEqual([1_001, Number.POSITIVE_INFINITY]);
  });

  test("shortens the lease to that of the other nodes (lease-guard/shortest-lease)", () => {
    expect([rig(100, 300)(0), rig(100, 40)(0), rig(100, 0)(0)]).toEqual([1_000, 1_060, 1_100]);
  });
});
