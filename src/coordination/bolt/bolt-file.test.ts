/**
 * The writer and the reader of bbolt files against each other. `backup/etcd-file.test.ts` compares both with etcd's
 * tools.
 */
// @slow
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { BytesError, ByteWriter, concatBytes } from "../../base/bytes.ts";
import { SliceMeter, unlimited } from "../../base/slices.ts";
import { type BoltEntry, encodeMeta, PageType } from "./bolt-page.ts";
import { BoltFile } from "./bolt-reader.ts";
import { type BoltBucket, boltFile } from "./bolt-writer.ts";

/** Rising keys of eight bytes. */
const entry = (number: number, valueBytes: number): BoltEntry => {
  const key = new Uint8Array(8);
  new DataView(key.buffer).setUint32(4, number);
  return [key, new Uint8Array(valueBytes).fill(number)];
};

const bucket = (name: string, sizes: readonly number[]): BoltBucket => ({
  name,
  entries: () => sizes.map((size, i) => entry(i, size)),
});

function written(buckets: readonly BoltBucket[], meter: SliceMeter = unlimited): Uint8Array {
  return concatBytes([...boltFile(buckets, meter)].filter((piece) => piece !== undefined));
}

const readerOf = (file: Uint8Array): BoltFile => new BoltFile((at, length) => file.subarray(at, at + length));
const plain = (entries: Iterable<BoltEntry | undefined>): readonly unknown[] =>
  Array.from(entries, (one) => one && `${(one[0]).toHex()}=${one[1].length}*${one[1][0] ?? 0}`);

describe("boltFile() and BoltFile", () => {
  it("returns what was written: empty buckets, leaves of several pages, and trees with several levels", async () => {
    const sizes = fc.array(fc.oneof(fc.nat(200), fc.nat(20_000)), { maxLength: 60 });
    await fc.assert(
      fc.property(sizes, sizes, (a, z) => {
        const buckets = [bucket("z", z), bucket("empty", []), bucket("a", a)];
        const file = written(buckets);
        expect(file.length % 4_096).toBe(0);
        const back = readerOf(file);
        for (const { name, entries } of buckets) expect(plain(back.entries(name))).toEqual(plain(entries()));
        expect(back.lastKey("a")).toEqual([...(buckets[2]?.entries() ?? [])].at(-1)?.[0]);
        expect(plain(back.entries("none"))).toEqual([]);
      }),
      { numRuns: 50 },
    );
    const many = bucket(
      "many",
      Array.from({ length: 15_000 }, () => 4_000),
    ); // one for each leaf: 120 of them fill a branch
    const back = readerOf(written([many]));
    expect(plain(back.entries("many"))).toEqual(plain(many.entries()));
    expect(back.lastKey("many")).toEqual(entry(14_999, 0)[0]);
  });

  it("bolt/deterministic: the same bytes, however short the slices are", () => {
    const buckets = [
      bucket(
        "a",
        Array.from({ length: 300 }, (_, i) => i * 7),
      ),
    ];
    const meter = new SliceMeter(1);
    const pieces = [...boltFile(buckets, meter)];
    expect(pieces.filter((piece) => piece === undefined).length).toBeGreaterThan(10);
    expect(Buffer.compare(written(buckets, new SliceMeter(1)), written(buckets))).toBe(0);
  });

  it("bolt/corruption-detected: damage ends in an error or changes an entry, and never ends in a loop", () => {
    const file = written([
      bucket(
        "a",
        Array.from({ length: 400 }, () => 100),
      ),
    ]);
    let rejected = 0;
    for (let at = 0; at < file.length; at += 13) {
      const bad = file.slice();
      bad[at] = (bad[at] ?? 0) ^ 0x11;
      try {
        const back = readerOf(bad);
        expect([...back.entries("a")].length).toBeLessThanOrEqual(400);
        back.lastKey("a");
      } catch (error) {
        if (!(error instanceof BytesError)) throw error;
        rejected++;
      }
    }
    expect(rejected).toBeGreaterThan(50);
    for (const length of [0, 10, 4_096, 8_192, file.length - 4_096]) {
      expect(() => [...readerOf(file.subarray(0, length)).entries("a")], `${length} bytes`).toThrow(BytesError);
    }
  });

  it("bolt/corruption-detected: a crafted file costs no more than its size", () => {
    const PAGE = 4_096;
    const ROOT = 4 * PAGE; // of the only bucket
    const made = (pages: number, claimed: number): Uint8Array => {
      const file = new Uint8Array(pages * PAGE);
      file.set(written([bucket("a", [1, 1, 1])]));
      const meta = { pageBytes: PAGE, root: 3, freelist: 2, pages: claimed, transaction: 1 };
      for (const page of [0, 1]) file.set(encodeMeta(meta), page * PAGE + 16);
      return file;
    };
    expect([...readerOf(made(5, 5)).entries("a")]).toHaveLength(3);
    for (const claimed of [6, 2 ** 40])
      expect(() => readerOf(made(5, claimed)), `${claimed} pages`).toThrow(BytesError);

    const overlapping = made(5, 5);
    const view = new DataView(overlapping.buffer);
    for (const i of [0, 1, 2]) view.setUint32(ROOT + 16 + i * 16 + 12, 3_000, true); // the length of a value
    expect(() => [...readerOf(overlapping).entries("a")]).toThrow(BytesError);

    // 200 times the same long page, which is empty, so that its keys are in order.
    const repeated = made(60, 60);
    const branch = new ByteWriter().u53(4).u16(PageType.branch).u16(200).u32(0);
    for (let i = 0; i < 200; i++) branch.u32(16).u32(0).u53(5);
    repeated.set(branch.finish(), ROOT);
    repeated.set(new ByteWriter().u53(5).u16(PageType.leaf).u16(0).u32(54).finish(), 5 * PAGE);
    let bytes = 0;
    const counted = new BoltFile((at, length) => {
      const part = repeated.subarray(at, at + length);
      bytes += part.length;
      return part;
    });
    expect(() => [...counted.entries("a")]).toThrow(BytesError);
    expect(bytes).toBeLessThan(3 * repeated.length);
  });
});
