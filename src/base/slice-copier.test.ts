import { expect, test } from "vitest";
import { Prng } from "./prng.ts";
import { SliceCopier } from "./slice-copier.ts";

test("SliceCopier.copy() writes what `set` does, whether or not the arrays change", () => {
  const random = new Prng(1);
  const arrays = (): Uint8Array[] =>
    [1, 2].map((at) => Uint8Array.from({ length: 700 }, () => random.below(256)).subarray(at));
  const [sources, targets, copier] = [arrays(), arrays(), new SliceCopier()];
  for (let length = 0; length <= 300; length++) {
    const [source, target] = [random.pick(sources), random.pick(targets)];
    const expected = target.slice();
    for (let repeats = random.between(1, 6); repeats > 0; repeats--) {
      const [from, at] = [random.below(300), random.below(300)];
      expected.set(source.subarray(from, from + length), at);
      copier.copy(source, from, from + length, target, at);
    }
    expect(target.join()).toBe(expected.join());
  }
});
