/** The external sort against `Array.sort`, with buffers down to one record. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { compareBytes } from "../../base/bytes.ts";
import { ExternalSort, type SortedRecords } from "./external-sort.ts";
import { SpillFiles } from "./spill-files.ts";

const isLong = process.env["ALTHING_LONG"] === "1";
/** Few distinct bytes, so that keys repeat and are prefixes of each other. */
const key = fc.array(fc.constantFrom(0, 1, 0xff), { maxLength: 5 });

test("external-sort/stable: returns all records in order, again, and frees its files", async () => {
  const sizes = fc.record({ sortBytes: fc.constantFrom(1, 100, 1e6), sortFanIn: fc.constantFrom(1, 3, 128) });
  const keys = fc.array(key, { maxLength: 300, size: "max" });
  await fc.assert(
    fc.property(keys, key, sizes, async (suffixes, prefix, batchSizes) => {
      let heldBytes = 0;
      const files = new SpillFiles(undefined, (bytes) => (heldBytes += bytes));
      const sort = new ExternalSort({ files, batchSizes, pause: () => Promise.resolve() });
      const records = suffixes.map((suffix, i) => ({
        tag: i % 256,
        key: Uint8Array.from([...prefix, ...suffix]),
        value: new Uint8Array(i === 7 ? 70_000 : i % 50).map((_, at) => i + at), // one is longer than a chunk
      }));
      for (const record of records) {
        sort.buffer.add(record.tag, record.key, 0, record.key.length, record.value, 0, record.value.length);
        await sort.spillIfFull();
      }
      const text = ({ tag, key: bytes, value }: Pick<SortedRecords, "tag" | "key" | "value">): string =>
        `${tag} ${bytes.join()} ${value.length} ${value.subarray(-50).join()}`;
      const expected = records.toSorted((a, b) => compareBytes(a.key, b.key)).map(text);
      for (let pass = 0; pass < 2; pass++) {
        const found: string[] = [];
        for (const sorted = await sort.sorted(); await sorted.next();) found.push(text(sorted));
        expect(found).toEqual(expected);
      }
      sort.close();
      await expect.poll(() => heldBytes, { interval: 1 }).toBe(0);
    }),
    { numRuns: isLong ? 2_000 : 25 },
  );
});

test("spill() frees its buffer, unless sorted() has returned records from it", async () => {
  const files = new SpillFiles(undefined, () => undefined);
  const sort = new ExternalSort({
    files,
    batchSizes: { sortBytes: 1, sortFanIn: 128 },
    pause: () => Promise.resolve(),
  });
  const value = new Uint8Array(300_000).fill(7);
  sort.buffer.add(0, Uint8Array.of(2), 0, 1, value, 0, value.length);
  const { bytes } = sort.buffer;
  await sort.spill();
  expect(bytes.length).toBe(0);
  sort.buffer.add(0, Uint8Array.of(1), 0, 1, value, 0, value.length);
  const records = await sort.sorted();
  await sort.spill();
  const found: number[][] = [];
  while (await records.next()) found.push([...records.key, records.value.length]);
  expect(found).toEqual([1, 2].map((first) => [first, value.length]));
});
