/** jumpHash() against the paper's figure in BigInt, and against numbers that other implementations publish. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { Jump, jumpHash } from "./jump.ts";
import { someNodes } from "./testing/placements.ts";

function figure1(key: bigint, buckets: number): number {
  let b = -1;
  let j = 0;
  while (j < buckets) {
    b = j;
    key = BigInt.asUintN(64, key * 2_862_933_555_777_941_757n + 1n);
    j = Math.floor((b + 1) * (2 ** 31 / Number((key >> 33n) + 1n)));
  }
  return b;
}

describe("jumpHash()", () => {
  it.each([
    [1, 1, 0],
    [42, 57, 43],
    [0xdead10cc, 1, 0],
    [0xdead10cc, 666, 361],
    [256, 1024, 520],
  ])("puts key %i of %i buckets into bucket %i, as published", (key, buckets, bucket) => {
    expect(jumpHash(0, key, buckets)).toBe(bucket);
  });
  it("is figure 1 of the paper for any 64-bit key", async () => {
    const half = fc.integer({ min: 0, max: 2 ** 32 - 1 });
    await fc.assert(
      fc.property(half, half, fc.integer({ min: 1, max: 100_000 }), (high, low, buckets) => {
        expect(jumpHash(high, low, buckets)).toBe(figure1((BigInt(high) << 32n) | BigInt(low), buckets));
      }),
      { seed: 1, numRuns: 2_000, examples: [[2 ** 32 - 1, 2 ** 32 - 1, 7]] },
    );
  });
});

describe("Jump.with()", () => {
  it("does not remove any node but the last, and weights", () => {
    const jump = new Jump({ nodes: someNodes(3) });
    expect(() => jump.with({ type: "remove", id: "node-0" })).toThrow("only the last node can be removed");
    expect(() => jump.with({ type: "reweight", id: "node-0", weight: 2 })).toThrow("no weights");
    expect(jump.with({ type: "remove", id: "node-2" }, { type: "remove", id: "node-1" }).nodes).toHaveLength(1);
  });
});
