import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compareBytes } from "../../base/bytes.ts";
import { rangePartitioner } from "./partitioner.ts";

test("the range of a key is the number of bounds that are not behind it", async () => {
  const key = fc.array(fc.constantFrom(0, 1, 255), { maxLength: 6 }).map((bytes) => Uint8Array.from(bytes));
  await fc.assert(
    fc.property(fc.array(key, { maxLength: 12 }), key, (bounds, one) => {
      const partitioner = rangePartitioner(bounds.toSorted(compareBytes));
      const expected = bounds.filter((bound) => compareBytes(bound, one) <= 0).length;
      expect(partitioner.partitionOf(Uint8Array.of(9, ...one, 9), 1, one.length + 1, undefined)).toBe(expected);
    }),
    { numRuns: 500 },
  );
});
