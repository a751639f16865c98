import { crc32 } from "node:zlib";
import { expect, test } from "vitest";
import { decodeEntry, encodeIndex, entryRange } from "./run-index.ts";

const attempt = "map-00000.0.1.0";
const part = (partition: number, offset: number) => ({ partition, offset, byteCount: 10 + partition, recordCount: 1 });
const runs = [
  { file: "", name: `${attempt}/run-0`, parts: [part(0, 0), part(2, 2 ** 40)] },
  { file: "", name: `${attempt}/run-1`, parts: [part(2, 0)] },
  { file: "", name: `${attempt}/run-2`, parts: [] },
];
const kept = { attempt, runs: runs.map(({ name }) => name) };

test("run-index/detects-corruption (SPARK-8029) a partition has its own entry, and no other one is mistaken for it", () => {
  const index = encodeIndex(crc32, attempt, runs, 4);
  const entry = (partition: number): Uint8Array => {
    const { from, to } = entryRange(partition, runs.length);
    return index.slice(from, to);
  };
  expect(index).toHaveLength(entryRange(3, runs.length).to);
  for (let partition = 0; partition < 4; partition++) {
    const expected = runs.map(({ parts }) => parts.find((one) => one.partition === partition));
    expect(decodeEntry(crc32, kept, partition, entry(partition))).toEqual(expected);
  }
  const damaged = { code: "DATA_CORRUPT", details: { name: attempt } };
  const read =
    (partition: number, bytes: Uint8Array, of = kept) =>
    () =>
      decodeEntry(crc32, of, partition, bytes);
  expect(read(1, entry(2))).toThrow(expect.objectContaining(damaged));
  expect(read(0, entry(0).subarray(1))).toThrow(expect.objectContaining(damaged));
  expect(read(9, index.slice(entryRange(9, runs.length).from))).toThrow(expect.objectContaining(damaged));
  expect(read(0, entry(0), { ...kept, attempt: "map-00000.0.1.1" })).toThrow(/index is damaged/);
  for (let at = 0; at < entry(2).length; at++) {
    const flipped = entry(2);
    flipped[at] = (flipped[at] ?? 0) ^ 1;
    expect(read(2, flipped)).toThrow(expect.objectContaining(damaged));
  }
});
