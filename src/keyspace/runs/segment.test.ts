import * as fc from "fast-check";
import { describe, expect, test, vi } from "vitest";
import { compareBytes, utf8 } from "../../base/bytes.ts";
import { nodeKernels as kernels } from "../../host/node-kernels.ts";
import { containsKey, EVERY_KEY } from "../key-range.ts";
import { remainingRows } from "../testing/run-commands.ts";
import { RowKind, TAG_MAX } from "./block.ts";
import { BlockCache, SCANNED_INDEXES_MAX } from "./block-cache.ts";
import { affects, includes, NO_DISCARDS, withDiscard } from "./discards.ts";
import { KeyRows, RowMerge, segmentCursor } from "./row-merge.ts";
import { isIntactSegment, openSegment } from "./segment.ts";
import { partsOf } from "./segment-list.ts";
import { SegmentStore } from "./segment-store.ts";
import { SegmentWriter } from "./segment-writer.ts";

const key = fc
  .tuple(fc.constantFrom(0, 5, 100), fc.array(fc.constantFrom(0, 1, 255), { maxLength: 4 }))
  .map(([prefix, suffix]) => Uint8Array.from([...Array<number>(prefix).fill(7), ...suffix]));
const row = fc.record({
  key,
  kind: fc.constantFrom(...Object.values(RowKind)),
  tag: fc.constantFrom(0, TAG_MAX),
  stamp: fc.constantFrom(0, 1, 255, 256, 2 ** 32, Number.MAX_SAFE_INTEGER),
  value: fc.constantFrom(0, 0, 3, 3, 60, 60, 60, 60, 66_000).map((length) => new Uint8Array(length).fill(length)),
});

function segmentOf(names: readonly string[], blockBytes: number): Uint8Array {
  const writer = new SegmentWriter({ kernels, blockBytes });
  for (const name of names) writer.add(utf8(name), utf8(`value of ${name}`), RowKind.put);
  return writer.finish();
}

const asText = (rows: unknown[]): string =>
  JSON.stringify(rows, (_, value: unknown) =>
    value instanceof Uint8Array ? `${value.length}:${kernels.crc32(value)}` : value,
  );

describe("a segment", () => {
  test("returns the rows of any range, forwards, backwards and after a seek", async () => {
    const rows = fc.uniqueArray(row, {
      minLength: 1,
      maxLength: 60,
      size: "max",
      selector: (r) => `${r.key.join()} ${r.stamp}`,
    });
    const property = fc.property(
      rows,
      fc.constantFrom(1, 100, 8_192),
      key,
      key,
      key,
      (all, blockBytes, from, to, target) => {
        all.sort((a, b) => b.stamp - a.stamp).sort((a, b) => compareBytes(a.key, b.key));
        const writer = new SegmentWriter({ kernels, blockBytes });
        for (const each of all) writer.add(each.key, each.value, each.kind, each.stamp, each.tag);
        const segment = openSegment(writer.finish(), kernels);
        const range = { from, to: compareBytes(from, to) < 0 ? to : undefined };
        const within = all.filter((each) => containsKey(range, each.key));
        const expected = (some: typeof all): string =>
          asText(some.map((r) => [r.key, r.kind, r.tag, r.stamp, r.value]));
        const cursor = segmentCursor(segment, range);
        expect(asText(remainingRows(cursor))).toBe(expected(within));
        cursor.seek(target);
        expect(asText(remainingRows(cursor))).toBe(
          expected(within.filter((each) => compareBytes(each.key, target) >= 0)),
        );
        const backwards = within.toSorted((a, b) => compareBytes(b.key, a.key));
        expect(asText(remainingRows(segmentCursor(segment, range, true)))).toBe(expected(backwards));
        expect(segment.summary.rows).toBe(all.length);
      },
    );
    await fc.assert(property, { numRuns: 150, seed: 1 });
  });

  test("has one span for each table", () => {
    const { spans } = openSegment(segmentOf(["alpha1", "alpha2", "gamma1", "gamma5"], 8_192), kernels).summary;
    expect(spans).toEqual([
      { from: utf8("alpha1"), to: utf8("alpha2\0") },
      { from: utf8("gamma1"), to: utf8("gamma5\0") },
    ]);
  });

  test("rejects rows that are out of order", () => {
    expect(() => segmentOf(["b", "a"], 1)).toThrow("the keys of a segment ascend");
    expect(() => segmentOf(["a", "a"], 1)).toThrow("the stamps of a key descend");
  });

  test("with any changed byte, or cut off anywhere, is detected (segment/checksummed-blocks)", () => {
    const bytes = segmentOf(["a", "b", "ü"], 1);
    expect(isIntactSegment(bytes, kernels)).toBe(true);
    for (let at = 0; at < bytes.length; at++) {
      expect(isIntactSegment(bytes.with(at, (bytes[at] ?? 0) ^ (1 << (at % 8))), kernels)).toBe(false);
      expect(isIntactSegment(bytes.subarray(0, at), kernels)).toBe(false);
    }
  });
});

test("many writes of one key in several segments are merged without moving rows, and without duplicates", () => {
  const layerOf = (stamps: readonly number[], firstSequence: number): ReturnType<typeof partsOf> => {
    const writer = new SegmentWriter({ kernels });
    for (const stamp of stamps) writer.add(utf8("counter"), utf8(String(firstSequence + stamp)), RowKind.put, stamp);
    return partsOf(openSegment(writer.finish(), kernels), EVERY_KEY, { firstSequence, level: 0, commit: undefined });
  };
  const descending = (count: number): number[] => Array.from({ length: count }, (_, i) => count - 1 - i);
  const layers = [layerOf(descending(30), 0), layerOf([90, ...descending(30)], 20), layerOf(descending(60), 50)];
  const insert = vi.spyOn(KeyRows.prototype, "insert");
  const { rows, count } = new RowMerge(layers, EVERY_KEY);
  const inserted = insert.mock.calls.map(([stamp]) => stamp);
  insert.mockRestore();
  expect(inserted).toEqual(inserted.toSorted((a, b) => b - a));
  const found = rows.slice(0, count).map(({ stamp, bytes, start, end }) => [stamp, bytes.slice(start, end)]);
  expect(found).toEqual(descending(111).map((stamp) => [stamp, utf8(String(stamp))]));
});

test("discarded intervals contain exactly the sequence numbers that were discarded", async () => {
  const interval = fc.record({ from: fc.nat(20), to: fc.nat(20), keepsLocks: fc.constant(false) });
  const property = fc.property(fc.array(interval, { maxLength: 6 }), fc.nat(20), fc.nat(5), (all, lowest, length) => {
    const discards = all.reduce(withDiscard, NO_DISCARDS);
    const numbers = Array.from({ length: length + 1 }, (_, i) => lowest + i);
    const expected = numbers.map((n) => all.some(({ from, to }) => from <= n && n < to));
    expect(numbers.map((n) => includes(discards.removed, n))).toEqual(expected);
    expect(affects(discards, lowest, lowest + length)).toBe(expected.includes(true));
  });
  await fc.assert(property, { numRuns: 300, seed: 2 });
});

test("the block cache stays within its size, and admits a block that is read often", () => {
  const block = openSegment(segmentOf(["a"], 1), kernels).block(0);
  const cache = new BlockCache(100_000);
  const read = (segment: number): boolean => {
    const blocks = cache.of(Math.floor(segment / 100), 100);
    if (blocks.get(segment % 100) !== undefined) return true;
    cache.offer(blocks, segment % 100, block);
    return false;
  };
  let hits = 0;
  for (let i = 1; i <= 100_000; i++) {
    read(i);
    if (i % 1_001 === 0 && read(0)) hits++;
  }
  expect(cache.bytes).toBeLessThanOrEqual(100_000 + 256 * 1024);
  expect(hits).toBeGreaterThan(50);
});

test("a saved segment keeps a long index only if a lookup has used it, and otherwise reads it again", async () => {
  const names = Array.from({ length: 100 }, (_, i) => `k${100 + i}`);
  const bytes = segmentOf(names, 1);
  const readPart = vi.fn((_: Uint8Array, offset: number, length: number) => bytes.slice(offset, offset + length));
  const store = new SegmentStore(
    { range: () => [], readPart, write: () => Promise.resolve(), corrupted: (e) => e },
    [],
  );
  const [used, unused] = [store.create(bytes.slice(), kernels), store.create(bytes.slice(), kernels)];
  used.block(0);
  const { spans } = unused.summary;
  for (const segment of [used, unused]) await store.savePinned(segment);
  expect([unused.summary.rows, unused.summary.spans, used.blockOf(utf8("k150"))]).toEqual([100, spans, 50]);
  expect(readPart).not.toHaveBeenCalled();
  expect(unused.blockOf(utf8("k150"))).toBe(50);
  expect(readPart).toHaveBeenCalledTimes(2);

  for (let i = 0; i < SCANNED_INDEXES_MAX; i++) {
    const other = store.create(bytes.slice(), kernels);
    await store.savePinned(other);
    other.blocks(0, 1);
  }
  readPart.mockClear();
  expect([unused.sizeOf(EVERY_KEY), unused.rowsIn(EVERY_KEY)]).toEqual([used.sizeOf(EVERY_KEY), 100]);
  expect(readPart, "a whole segment needs no index").not.toHaveBeenCalled();
  expect(unused.blockOf(utf8("k150"))).toBe(50);
  expect(readPart, "scans of other segments have displaced it").toHaveBeenCalledTimes(2);
});

test("the blocks of a deleted segment leave the cache, and those of others stay", async () => {
  const bytes = segmentOf(["a", "b"], 1);
  const store = new SegmentStore(
    {
      range: () => [],
      readPart: (_, offset, length) => bytes.slice(offset, offset + length),
      write: () => Promise.resolve(),
      corrupted: (error) => error,
    },
    [],
  );
  const [deleted, kept] = [store.create(bytes.slice(), kernels), store.create(bytes.slice(), kernels)];
  for (const segment of [deleted, kept]) await store.savePinned(segment);
  const block = kept.block(1);
  const keptBytes = store.blockCache.bytes;
  for (const number of [0, 1]) deleted.block(number);
  expect(store.blockCache.bytes).toBeGreaterThan(keptBytes);
  const hold = store.hold();
  store.unpin([deleted]);
  expect(await store.sweep(), "a reader holds the segment").toBe(false);
  let requests = 0;
  store.onWork = () => requests++;
  store.hold().release();
  hold.release();
  expect(requests, "only the end of the older hold requests another sweep").toBe(1);
  await store.sweep();
  expect(store.blockCache.bytes).toBe(keptBytes);
  expect(kept.block(1)).toBe(block);
});
