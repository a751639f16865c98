import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { TIMESTAMP_ZERO, timestamp } from "../../base/timestamp.ts";
import { containsKey, containsRange, type KeyRange } from "../../keyspace/key-range.ts";
import { PlainRouting } from "../testing/plain-routing.ts";
import { transactionId } from "../transaction-id.ts";
import { splitRange, splitWork } from "./commit-work.ts";

const key = fc.stringMatching(/^[a-cé]{1,2}$/);
const transaction = transactionId({ start: timestamp(5), process: 1, counter: 1 });

describe("splitWork()", () => {
  it("puts every key and every piece of a range into exactly one part, and has one anchor", async () => {
    await fc.assert(
      fc.property(
        fc.array(key, { maxLength: 4 }),
        fc.uniqueArray(key, { maxLength: 6 }),
        fc.uniqueArray(key, { maxLength: 6 }),
        fc.array(fc.tuple(key, fc.option(key, { nil: undefined })), { maxLength: 3 }),
        (splits, written, locked, spans) => {
          const routing = new PlainRouting(splits);
          const reads = spans.map(
            ([from, to]): KeyRange => ({ from: utf8(from), to: to === undefined ? undefined : utf8(to) }),
          );
          const [first] = written;
          const parts = splitWork(
            {
              transaction,
              anchor: first === undefined ? undefined : utf8(first),
              writes: written.toSorted().map((each) => ({ key: utf8(each), value: undefined, strength: "update" })),
              locks: locked.toSorted().map((each) => ({ key: utf8(each), strength: "update", seen: TIMESTAMP_ZERO })),
              absent: locked.map(utf8),
              reads,
              snapshot: TIMESTAMP_ZERO,
            },
            routing,
          );
          const keysOf = (which: "writes" | "locks"): string[] =>
            parts.flatMap(({ work }) => work[which].map((each) => fromUtf8(each.key)));
          expect(keysOf("writes")).toEqual(written.toSorted());
          expect(keysOf("locks")).toEqual(locked.toSorted());
          expect(parts.flatMap(({ work }) => work.absent).length).toBe(locked.length);
          expect(parts.filter(({ isAnchor }) => isAnchor).length).toBe(first === undefined ? 0 : 1);
          for (const { key: address, work } of parts) {
            const { range } = routing.at(address);
            for (const each of [...work.writes, ...work.locks]) expect(containsKey(range, each.key)).toBe(true);
            for (const read of work.reads) expect(containsRange(range, read)).toBe(true);
          }
          // Keys that are one byte longer than any split or range show whether a point is covered.
          for (const probe of ["a", "aa", "ab", "b", "ba", "bb0", "c", "cc", "d", "dd", "ddd"].map(utf8)) {
            const wanted = reads.filter((range) => containsKey(range, probe)).length;
            const got = parts.flatMap(({ work }) => work.reads).filter((range) => containsKey(range, probe)).length;
            expect(got).toBe(wanted);
          }
        },
      ),
      { numRuns: 300 },
    );
  });

  it("divides a range without an end among all following tablets", () => {
    const pieces = splitRange({ from: utf8("b"), to: undefined }, new PlainRouting(["c", "d"]));
    expect(pieces.map(({ range }) => fromUtf8(range.from))).toEqual(["b", "c", "d"]);
    expect(pieces.at(-1)?.range.to).toBeUndefined();
  });
});
