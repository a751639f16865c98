import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { containsKey } from "../../keyspace/key-range.ts";
import { ReadSet } from "./read-set.ts";
import { WriteBuffer } from "./write-buffer.ts";

const key = fc.stringMatching(/^[abé]{1,2}$/);

type Op =
  | { readonly type: "put"; readonly key: string; readonly value: string | undefined; readonly isWeak: boolean }
  | { readonly type: "mark" }
  | { readonly type: "back"; readonly to: number };

const op: fc.Arbitrary<Op> = fc.oneof(
  fc.record({
    type: fc.constant("put" as const),
    key,
    value: fc.option(fc.string({ maxLength: 3 }), { nil: undefined }),
    isWeak: fc.boolean(),
  }),
  fc.record({ type: fc.constant("mark" as const) }),
  fc.record({ type: fc.constant("back" as const), to: fc.nat(5) }),
);

describe("WriteBuffer", () => {
  it("is what it was after rolling back to a position, and shows what it was at an earlier one (write-buffer/rollback, write-buffer/stable-position)", async () => {
    await fc.assert(
      fc.property(fc.array(op, { maxLength: 40, size: "max" }), (ops) => {
        const buffer = new WriteBuffer();
        let log: Extract<Op, { readonly type: "put" }>[] = [];
        const marks: number[] = [0];
        for (const each of ops) {
          if (each.type === "put") {
            const { value, isWeak } = each;
            log.push(each);
            buffer.put({
              key: utf8(each.key),
              value: value === undefined ? undefined : utf8(value),
              strength: isWeak ? "no-key-update" : "update",
            });
          } else if (each.type === "mark") marks.push(buffer.position);
          else {
            marks.length = Math.min(marks.length, each.to + 1);
            const position = marks.at(-1) ?? 0;
            buffer.rollBackTo(position);
            log = log.slice(0, position);
          }
          const last = new Map(log.map((put) => [put.key, put.value]));
          const got = buffer.writes().map((write) => [fromUtf8(write.key), write.value && fromUtf8(write.value)]);
          expect(got).toEqual([...last].sort(([a], [b]) => (a < b ? -1 : 1)));
          for (const write of buffer.writes()) {
            const puts = log.filter((put) => put.key === fromUtf8(write.key));
            expect(write.strength).toBe(puts.some(({ isWeak }) => !isWeak) ? "update" : "no-key-update");
          }
          expect(buffer.bytes).toBe(
            log.reduce((sum, put) => sum + utf8(put.key).length + utf8(put.value ?? "").length, 0),
          );
          const within = buffer.within({ from: utf8("b"), to: utf8("c") }).map((write) => fromUtf8(write.key));
          expect(within).toEqual([...last.keys()].filter((name) => name >= "b" && name < "c").sort());
          const position = marks[marks.length >> 1] ?? 0;
          const then = new Map(log.slice(0, position).map((put) => [put.key, put.value]));
          const shown = buffer.within({ from: utf8(""), to: undefined }, position);
          expect(shown.map((write) => [fromUtf8(write.key), write.value && fromUtf8(write.value)])).toEqual(
            [...then].sort(([a], [b]) => (a < b ? -1 : 1)),
          );
          for (const name of last.keys()) {
            const write = buffer.get(utf8(name), position);
            expect([write !== undefined, write?.value && fromUtf8(write.value)]).toEqual([
              then.has(name),
              then.get(name),
            ]);
          }
          expect(buffer.first && fromUtf8(buffer.first)).toBe(log[0]?.key);
        }
      }),
      { numRuns: 100 },
    );
  });
});

describe("ReadSet", () => {
  it("covers everything that was added, in order, and stays within its limit (read-set/covers-all)", async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.tuple(key, fc.option(key, { nil: undefined })), { maxLength: 40, size: "max" }),
        fc.integer({ min: 1, max: 6 }),
        (ranges, max) => {
          const set = new ReadSet(max);
          for (const [from, to] of ranges) set.add({ from: utf8(from), to: to === undefined ? undefined : utf8(to) });
          const spans = set.spans();
          expect(spans.length).toBeLessThanOrEqual(max);
          for (const [from, to] of ranges) {
            for (const probe of ["a", "ab", "b", "bb", "bc0", "c", "cc"].map(utf8)) {
              const isIn = containsKey({ from: utf8(from), to: to === undefined ? undefined : utf8(to) }, probe);
              if (isIn) expect(spans.some((span) => containsKey(span, probe))).toBe(true);
            }
          }
          // If there is space for all ranges, they cover only what was read.
          if (ranges.length >= max) return;
          for (const probe of ["a", "ab", "b", "bb", "bc0", "c", "cc"].map(utf8)) {
            const wanted = ranges.some(([from, to]) => {
              return containsKey({ from: utf8(from), to: to === undefined ? undefined : utf8(to) }, probe);
            });
            expect(spans.some((span) => containsKey(span, probe))).toBe(wanted);
          }
        },
      ),
      { numRuns: 150 },
    );
  });
});
