import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { assert } from "../../base/assert.ts";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { timestamp } from "../../base/timestamp.ts";
import { containsKey, containsRange, type KeyRange } from "../../keyspace/key-range.ts";
import { RequestIds, type SendEffect } from "../retried-request.ts";
import type { TabletResponse } from "../tablet-protocol.ts";
import { PlainRouting } from "../testing/plain-routing.ts";
import { transactionId } from "../transaction-id.ts";
import { ScanCursor } from "./scan-cursor.ts";
import { WriteBuffer } from "./write-buffer.ts";

const AT = timestamp(9);
const transaction = transactionId({ start: timestamp(5), process: 1, counter: 1 });
const key = fc.stringMatching(/^[a-cé]{1,3}$/);
const backoff = { retryMs: 1, retryMsMax: 1 };

/** A tablet's response to a scan of what `store` holds. */
function respond({ request }: SendEffect, store: ReadonlyMap<string, string>, routing: PlainRouting): TabletResponse {
  assert(request.type === "scan", "a cursor scans");
  const { range, limit, reverse } = request;
  const tablet = routing.at(range.from).range;
  if (!containsRange(tablet, range)) return { type: "wrong-tablet", range: tablet, epoch: 1 };
  const keys = [...store.keys()].filter((each) => containsKey(range, utf8(each))).sort();
  if (reverse) keys.reverse();
  const rows = keys.slice(0, limit).map((each) => {
    return [utf8(each), { timestamp: AT, value: utf8(store.get(each) ?? "") }] as const;
  });
  const [next, last] = [keys[limit], rows.at(-1)?.[0]];
  if (next === undefined) return { type: "rows", rows, more: undefined };
  return { type: "rows", rows, more: reverse ? last : utf8(next) };
}

describe("ScanCursor", () => {
  it("returns the same as a plain map, over any tablets, in both directions, with own writes (scan-cursor/key-order, scan-cursor/exact-coverage)", async () => {
    await fc.assert(
      fc.property(
        fc.record({
          store: fc.dictionary(key, fc.string({ maxLength: 2 }), { maxKeys: 12 }),
          own: fc.array(fc.tuple(key, fc.option(fc.string({ maxLength: 2 }), { nil: undefined })), { maxLength: 6 }),
          splits: fc.array(key, { maxLength: 4 }),
          later: fc.array(key, { maxLength: 4 }),
          from: fc.oneof(fc.constant(""), key),
          to: fc.option(key, { nil: undefined }),
          reverse: fc.boolean(),
          limit: fc.integer({ min: 0, max: 8 }),
          pageRowsMax: fc.integer({ min: 1, max: 3 }),
          splitAfter: fc.integer({ min: 0, max: 3 }),
        }),
        ({ store, own, splits, later, from, to, reverse, limit, pageRowsMax, splitAfter }) => {
          const there = new Map(Object.entries(store));
          const buffer = new WriteBuffer();
          for (const [each, value] of own) {
            buffer.put({ key: utf8(each), value: value === undefined ? undefined : utf8(value), strength: "update" });
          }
          // The expected rows.
          const model = new Map(there);
          for (const [each, value] of own) {
            if (value === undefined) model.delete(each);
            else model.set(each, value);
          }
          const range: KeyRange = { from: utf8(from), to: to === undefined ? undefined : utf8(to) };
          const wanted = [...model.keys()].filter((each) => containsKey(range, utf8(each))).sort();
          if (reverse) wanted.reverse();

          const known = new PlainRouting(splits);
          const real = new PlainRouting(splits);
          const plan = { transaction, range, at: AT, reverse, limit, pageRowsMax };
          const cursor = new ScanCursor(plan, buffer, known, new RequestIds(), backoff);
          let nowMs = 0;
          let open: readonly SendEffect[] = cursor.start();
          for (let round = 0; !cursor.isDone; round++) {
            assert(round < 200, "a scan ends");
            if (round === splitAfter) real.become([...splits, ...later]);
            const [effect] = open;
            if (effect === undefined) {
              open = cursor.tick((nowMs += 10));
              continue;
            }
            const reply = respond(effect, there, real);
            if (reply.type === "wrong-tablet") known.become([...splits, ...later]);
            open = cursor.onResponse(effect.id, reply, nowMs);
          }
          expect(cursor.rows.map(([each]) => fromUtf8(each))).toEqual(wanted.slice(0, limit));
          for (const [each, value] of cursor.rows) expect(fromUtf8(value)).toBe(model.get(fromUtf8(each)));
          // scan-cursor/exact-coverage: all rows are inside the covered range, and everything else in the scanned range
          // is outside of it.
          const { covered } = cursor;
          if (covered === undefined) return;
          expect(containsRange(range, covered)).toBe(true);
          const inside = wanted.filter((each) => containsKey(covered, utf8(each)));
          expect(inside).toEqual(wanted.slice(0, limit));
          if (wanted.length < limit) expect(containsRange(covered, range)).toBe(true);
        },
      ),
      { numRuns: 400 },
    );
  });

  it("reports that the snapshot is too old for a tablet", () => {
    const plan = {
      transaction,
      range: { from: utf8(""), to: undefined },
      at: AT,
      reverse: false,
      limit: 5,
      pageRowsMax: 5,
    };
    const cursor = new ScanCursor(plan, new WriteBuffer(), new PlainRouting([]), new RequestIds(), backoff);
    const [effect] = cursor.start();
    cursor.onResponse(effect?.id ?? 0, { type: "no", rejection: { type: "forbidden" } }, 0);
    expect(cursor.isDone).toBe(true);
    expect(cursor.rejection).toEqual({ type: "forbidden" });
  });
});
