/** Aggregates as functions, and that partial results do not change them. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type Aggregate, collect, count, distinct, first, max, mean, min, sum, topK } from "./aggregates.ts";
import { Arena, ArenaCursor } from "./engine/arena.ts";

const all: readonly (readonly [Aggregate<number, unknown>, (values: readonly number[]) => unknown])[] = [
  [sum(), (values) => values.reduce((a, b) => a + b)],
  [count(), (values) => values.length],
  [min(), (values) => Math.min(...values)],
  [max(), (values) => Math.max(...values)],
  [mean(), (values) => values.reduce((a, b) => a + b) / values.length],
  [
    topK(3),
    (values) =>
      [...values.filter((a) => !Number.isNaN(a)).sort((a, b) => b - a), ...values.filter(Number.isNaN)].slice(0, 3),
  ],
  [first(), (values) => values[0]],
  [collect(), (values) => values],
  [distinct(), (values) => new Set(values).size],
];

test.each(all.map(([aggregate, naive]) => [aggregate.tag, aggregate, naive] as const))(
  "job-aggregate/associative %s gives the same however the values are cut",
  async (_, aggregate, naive) => {
    const nonFinite = fc.constantFrom(Number.NaN, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY);
    const number = fc.oneof({ arbitrary: fc.integer({ min: -50, max: 50 }), weight: 9 }, nonFinite);
    const parts = fc.array(fc.array(number, { minLength: 1 }), {
      minLength: 1,
      maxLength: 5,
    });
    await fc.assert(
      fc.property(parts, (lists) => {
        const expected = naive(lists.flat());
        expect(aggregate(lists.flat())).toEqual(expected);
        const states = lists.map((list) =>
          list.map((value) => aggregate.start(value)).reduce((a, b) => aggregate.merge(a, b)),
        );
        // As it travels: written and read again.
        const sent = states.map((state) => {
          const out = new Arena(1);
          aggregate.state.write(out, state, true);
          return aggregate.state.read(new ArenaCursor(out.bytes, 0, out.length), true);
        });
        expect(aggregate.finish(sent.reduce((a, b) => aggregate.merge(a, b)))).toEqual(expected);
      }),
    );
  },
);

test("the state of collect() keeps non-finite numbers, bytes and strings at any depth", async () => {
  const { value } = fc.letrec((tie) => ({
    value: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom<unknown>(null, Number.NaN, Number.NEGATIVE_INFINITY, 1.5, "nNaN", "!", "", "größe 𝄞", "null"),
      fc.uint8Array({ maxLength: 3 }),
      fc.array(tie("value"), { maxLength: 3 }),
      fc.dictionary(fc.constantFrom("0", "語", "__proto__"), tie("value"), { noNullPrototype: true }),
    ),
  }));
  const { state } = collect();
  const property = fc.property(value, (given) => {
    const out = new Arena(1);
    state.write(out, [given], false);
    expect(state.read(new ArenaCursor(out.bytes, 0, out.length), false)).toEqual([given]);
  });
  await fc.assert(property, { seed: 1, numRuns: 500 });
});

test("distinct() estimates large numbers", () => {
  const values = Array.from({ length: 20_000 }, (_, i) => `value ${i % 10_000}`);
  const estimated = distinct()(values);
  expect(Math.abs(estimated - 10_000)).toBeLessThan(600); // 1.6 % is the typical error
});

test("distinct() ignores the order of properties", () => {
  expect(distinct()([[{ a: 1, b: 2 }], [{ b: 2, a: 1 }], [{ a: 2, b: 1 }]])).toBe(2);
});

test("topK() ranks a value as it was emitted, although its stored form differs", () => {
  const latest = topK(1, (at: Date) => Number(at));
  const [a, b] = [1, 2].map((ms) => {
    const arena = new Arena(1);
    latest.state.write(arena, latest.start(new Date(ms)), true);
    return latest.state.read(new ArenaCursor(arena.bytes, 0, arena.length), true);
  });
  expect(latest.finish(latest.merge(a, b))).toEqual(["1970-01-01T00:00:00.002Z"]);
});

test("an aggregate of nothing is an error", () => {
  expect(() => sum()([])).toThrow(/Cannot compute sum/);
});
