/** What a transaction has read, against a plain list of all its ranges. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compareBytes } from "../../base/bytes.ts";
import { containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import { ReadSet } from "./read-set.ts";

const at = (byte: number): Uint8Array => new Uint8Array([byte]);
/** Mostly short ones, so that many stay apart. */
const range = fc
  .record({ from: fc.nat(250), length: fc.nat(3), isOpen: fc.nat(99).map((dice) => dice === 0) })
  .map(({ from, length, isOpen }): KeyRange => ({ from: at(from), to: isOpen ? undefined : at(from + length) }));
const keys = Array.from({ length: 256 }, (_, byte) => at(byte));

test("read-set/covers-all: covers every key that was read, in few ranges that do not touch, however many there were", async () => {
  const ranges = fc.array(range, { maxLength: 40, size: "max" });
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 9 }), ranges, (spansMax, list) => {
      const set = new ReadSet(spansMax);
      for (const each of list) set.add(each);
      const spans = set.spans();
      expect(spans.length).toBeLessThanOrEqual(spansMax);
      for (const [i, { from }] of spans.entries()) {
        const before = spans[i - 1];
        if (before !== undefined) expect(before.to !== undefined && compareBytes(before.to, from) < 0).toBe(true);
      }
      const read = keys.filter((each) => list.some((one) => containsKey(one, each)));
      expect(read.filter((each) => !spans.some((span) => containsKey(span, each)))).toEqual([]);
    }),
    { seed: 5, numRuns: 200 },
  );
});
