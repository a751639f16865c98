import * as fc from "fast-check";
import { expect, test } from "vitest";
import { AckRing } from "./ack-ring.ts";

fc.configureGlobal({ seed: 2001 });

test("AckRing keeps the same masks as a naive map, over any mix of push(), mark() and shift()", async () => {
  const step = fc.oneof(
    fc.record({ type: fc.constant("push" as const), count: fc.integer({ min: 1, max: 40 }) }),
    fc.record({
      type: fc.constant("mark" as const),
      from: fc.integer({ min: 0, max: 400 }),
      length: fc.integer({ min: 0, max: 60 }),
      bit: fc.integer({ min: 0, max: 29 }),
    }),
    fc.record({ type: fc.constant("shift" as const), count: fc.integer({ min: 1, max: 30 }) }),
  );
  await fc.assert(
    // Long lists: the ring has to grow more than once, also with its first slot in the middle.
    fc.property(fc.array(step, { maxLength: 60, size: "max" }), (steps) => {
      const ring = new AckRing(7);
      const twin = new Map<number, number>();
      let first = 7;
      let end = 7;
      for (const s of steps) {
        if (s.type === "push") {
          for (let i = 0; i < s.count; i++) {
            ring.push();
            twin.set(end++, 0);
          }
        } else if (s.type === "shift") {
          for (let i = 0; i < s.count && first < end; i++) {
            ring.shift();
            twin.delete(first++);
          }
        } else {
          ring.mark(s.from, s.from + s.length, s.bit);
          for (let i = s.from; i <= s.from + s.length; i++) {
            if (twin.has(i)) twin.set(i, (twin.get(i) ?? 0) | (1 << s.bit));
          }
        }
        expect([ring.first, ring.end]).toEqual([first, end]);
      }
      expect([...twin.keys()].map((slot) => ring.at(slot))).toEqual([...twin.values()]);
    }),
  );
});

test("AckRing.at() throws outside the open slots", () => {
  const ring = new AckRing(3);
  ring.push();
  expect(ring.at(3)).toBe(0);
  expect(() => ring.at(4)).toThrow();
  expect(() => ring.at(2)).toThrow();
});

test("a new slot in a used place of the ring begins without acknowledgements", () => {
  const ring = new AckRing(1);
  for (let slot = 1; slot <= 200; slot++) {
    ring.push();
    expect(ring.at(slot)).toBe(0);
    ring.mark(slot, slot, slot % 5);
    expect(ring.at(slot)).toBe(1 << (slot % 5));
    ring.shift();
  }
});
