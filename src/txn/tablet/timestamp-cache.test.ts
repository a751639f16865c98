/** The timestamp cache against a list of all reads. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { timestamp } from "../../base/timestamp.ts";
import { containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import { TimestampCache } from "./timestamp-cache.ts";

const keyOf = (number: number): Uint8Array => utf8(`key-${String(number).padStart(4, "0")}`);
const rangeOf = (from: number, to: number): KeyRange => ({ from: keyOf(from), to: keyOf(to) });

describe("TimestampCache", () => {
  test("starts at the low-water mark, without memory for slots", () => {
    const stamps = new TimestampCache(timestamp(50), { slotsMax: 256, spansMax: 4 });
    expect(stamps.readAt(keyOf(1))).toBe(50);
    expect(stamps.slots).toBe(0);
    expect(stamps.isReadAt(keyOf(1), timestamp(50))).toBe(true);
    expect(stamps.isReadAt(keyOf(1), timestamp(51))).toBe(false);
    stamps.raise(keyOf(1), timestamp(40));
    expect(stamps.slots).toBe(0);
  });

  test("a read of one key does not affect others", () => {
    const stamps = new TimestampCache(timestamp(1), { slotsMax: 16_384, spansMax: 4 });
    stamps.raise(keyOf(1), timestamp(100));
    expect(stamps.readAt(keyOf(1))).toBe(100);
    const clean = Array.from({ length: 200 }, (_, i) => stamps.readAt(keyOf(i + 2))).filter((stamp) => stamp === 1);
    expect(clean.length).toBeGreaterThan(190);
  });

  test("slots grow with use and keep their timestamps", () => {
    const stamps = new TimestampCache(timestamp(1), { slotsMax: 1_024, spansMax: 4 });
    for (let i = 0; i < 3_000; i++) stamps.raise(keyOf(i), timestamp(10 + i));
    expect(stamps.slots).toBe(1_024);
    for (let i = 0; i < 3_000; i++) expect(stamps.readAt(keyOf(i))).toBeGreaterThanOrEqual(10 + i);
  });

  test("a repeated scan is one range in the list, and the list stays within its limit", () => {
    const stamps = new TimestampCache(timestamp(1), { slotsMax: 256, spansMax: 4 });
    for (let i = 0; i < 20; i++) stamps.raiseRange(rangeOf(0, 10), timestamp(100 + i));
    expect(stamps.spans).toBe(1);
    for (let i = 0; i < 20; i++) stamps.raiseRange(rangeOf(i * 10, i * 10 + 5), timestamp(200 + i));
    expect(stamps.spans).toBeLessThanOrEqual(4);
    expect(stamps.readAt(keyOf(191))).toBe(219);
    expect(stamps.low).toBeGreaterThan(1);
    expect(stamps.low).toBeLessThan(219);
  });

  test("timestamp-cache/never-forgets, timestamp-cache/monotonic: never below what was read, whatever was dropped", async () => {
    const step = fc.oneof(
      fc.record({ type: fc.constant("key" as const), key: fc.nat(20).map((n) => n * 3), at: fc.nat(200) }),
      fc.record({
        type: fc.constant("range" as const),
        from: fc.nat(20).map((n) => n * 3),
        length: fc.nat(20),
        at: fc.nat(200),
      }),
      fc.record({ type: fc.constant("open" as const), from: fc.nat(20).map((n) => n * 3), at: fc.nat(200) }),
      fc.record({ type: fc.constant("low" as const), at: fc.nat(60) }),
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40, size: "max" }), (steps) => {
        const stamps = new TimestampCache(timestamp(5), { slotsMax: 256, spansMax: 3 });
        const reads: { range: KeyRange; at: number }[] = [{ range: { from: new Uint8Array(0), to: undefined }, at: 5 }];
        const before = new Map<number, number>();
        for (const each of steps) {
          if (each.type === "key") {
            stamps.raise(keyOf(each.key), timestamp(each.at));
            reads.push({ range: rangeOf(each.key, each.key + 1), at: each.at });
          } else if (each.type === "range" || each.type === "open") {
            const to = each.type === "open" ? undefined : keyOf(each.from + each.length);
            stamps.raiseRange({ from: keyOf(each.from), to }, timestamp(each.at));
            reads.push({ range: { from: keyOf(each.from), to }, at: each.at });
          } else stamps.raiseLow(timestamp(each.at));
          for (let i = 0; i <= 60; i += 3) {
            const key = keyOf(i);
            let least = before.get(i) ?? 0;
            for (const { range, at } of reads) if (at > least && containsKey(range, key)) least = at;
            const stamp = stamps.readAt(key);
            before.set(i, stamp);
            const isRight = [stamp - 1, stamp, stamp + 1].every(
              (at) => stamps.isReadAt(key, timestamp(at)) === stamp >= at,
            );
            if (stamp < least || !isRight) expect({ i, stamp, least, isRight }).toBe("timestamp-cache/never-forgets");
          }
        }
      }),
      { seed: 3, numRuns: 120 },
    );
  });
});
