import * as fc from "fast-check";
import { expect, test } from "vitest";
import { blobIdText } from "./blob-id.ts";
import { BlobIndex, INDEX_PARTS, type IndexEntry } from "./blob-index.ts";

/** Few ids, so that they meet again, and some beyond 32 bits. */
const id = fc.record({
  session: fc.constantFrom(0, 1, 0xffff_ffff, 0x1_0000_0000, Number.MAX_SAFE_INTEGER),
  counter: fc.oneof(fc.nat({ max: 5_000 }), fc.constant(0x1_0000_0001)),
});
const entry = fc.record({
  id,
  segment: fc.integer({ min: 1, max: 0xffff_ffff }),
  offset: fc.nat({ max: 0xffff }).map((unit) => unit * 8),
  bodyBytes: fc.nat({ max: 8 * 1024 * 1024 }),
  slot: fc.nat({ max: 16_383 }),
});

test("BlobIndex equals a map, also when its parts have grown many times", async () => {
  const step = fc.oneof({ weight: 3, arbitrary: entry }, { weight: 2, arbitrary: id });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 6_000, size: "max" }), (steps) => {
      const index = new BlobIndex();
      const model = new Map<string, IndexEntry>();
      for (const one of steps) {
        if ("id" in one) {
          index.set(one);
          model.set(blobIdText(one.id), one);
        } else expect(index.delete(one)).toBe(model.delete(blobIdText(one)));
      }
      expect(index.size).toBe(model.size);
      for (const one of model.values()) expect(index.get(one.id)).toEqual(one);
      let count = 0;
      for (let part = 0; part < INDEX_PARTS; part++) {
        for (const one of index.entriesOf(part)) {
          expect(model.get(blobIdText(one.id))).toEqual(one);
          count++;
        }
      }
      expect(count).toBe(model.size);
    }),
    { numRuns: 8, seed: 1 },
  );
});
