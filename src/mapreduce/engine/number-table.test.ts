import * as fc from "fast-check";
import { expect, test } from "vitest";
import { max, sum } from "../aggregates.ts";
import { lines, words } from "../formats/lines.ts";
import { runInline } from "../inline.ts";
import { job } from "../job.ts";

test("number-table/one-record-per-key the numbers of a repeated key are merged in their order", async () => {
  const key = fc.constantFrom("a", "b", "a_key_that_is_stored_outside_its_row");
  const numbers = fc.array(fc.constantFrom(1, -3, 0.1, 1e16), { minLength: 1, maxLength: 9 });
  await fc.assert(
    fc.property(fc.array(fc.tuple(key, fc.boolean(), numbers), { maxLength: 8 }), (runs) => {
      const pairs = runs.flatMap(([name, isWord, all]) => all.map((number) => ({ name, isWord, number })));
      const expected = (merge: (a: number, b: number) => number): unknown =>
        [...Map.groupBy(pairs, ({ name }) => name)]
          .map(([name, all]) => [name, all.map(({ number }) => number).reduce((a, b) => merge(a, b))] as const)
          .sort(([a], [b]) => (a < b ? -1 : 1));
      const resultOf = (reduce: ReturnType<typeof sum>): unknown => {
        const map = (_: string, emit: (name: string, number: number) => void): void => {
          for (const { name, isWord, number } of pairs) emit(isWord ? (words(name)[0] ?? "") : name, number);
        };
        return runInline(job({ input: lines(), map, reduce }), { input: "x" }).records;
      };
      expect(resultOf(sum())).toEqual(expected((a, b) => a + b));
      expect(resultOf(max())).toEqual(expected(Math.max));
    }),
    { numRuns: 200, seed: 1 },
  );
});
