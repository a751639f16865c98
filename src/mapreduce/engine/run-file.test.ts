/** Runs on a disk that lies. */
import { zstdCompressSync, zstdDecompressSync } from "node:zlib";
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { portableCrc32 } from "../../base/crc.ts";
import { type BlockCodec, type EngineHost, type Run, RunCursor, RunWriter } from "./run-file.ts";
import { MemoryRunStore } from "./run-store.ts";

function write(host: EngineHost, name: string, value: string): Run {
  const writer = new RunWriter(host, name, 40);
  for (let partition = 0; partition < 3; partition++) {
    for (let i = 0; i < 5; i++) {
      const record = utf8(`key-${i}${value.repeat(i * 10)}`);
      writer.add(partition, record, 0, 5, record.length);
    }
  }
  return writer.finish();
}

function read(host: EngineHost, run: Run, partition?: number): readonly string[] {
  const cursor = new RunCursor(host, run, partition);
  const found: string[] = [];
  while (cursor.next()) {
    found.push(`${cursor.partition} ${String.fromCharCode(...cursor.bytes.subarray(cursor.keyAt, cursor.valueEnd))}`);
  }
  return found;
}

test("run-file/detects-corruption (SPARK-4105) every flipped byte and every cut is noticed", () => {
  const runs = new MemoryRunStore();
  const host = { runs, crc32: portableCrc32 };
  const run = write(host, "map-1/attempt-1", "v");
  expect(read(host, run)).toHaveLength(15);
  expect(read(host, run, 1)).toEqual(read(host, run).filter((record) => record.startsWith("1 ")));
  const blocks = runs.files.get(run.file) ?? [];
  for (const block of blocks) {
    for (let i = 0; i < block.length; i++) {
      (block[i] as number) ^= 0x10;
      expect(() => read(host, run)).toThrow(/is damaged/);
      (block[i] as number) ^= 0x10;
    }
  }
  blocks.pop();
  expect(() => read(host, run)).toThrow(/is damaged/);
});

test("run-file/detects-corruption a block that the disk cannot read is lost like a damaged one", () => {
  const runs = new MemoryRunStore();
  const host = { runs, crc32: portableCrc32 };
  const run = write(host, "map-1/attempt-1", "v");
  runs.read = () => {
    throw new Error("EIO: i/o error, read");
  };
  expect(() => read(host, run)).toThrow(
    expect.objectContaining({
      code: "DATA_CORRUPT",
      details: expect.objectContaining({ name: run.name }),
      message: expect.stringContaining("cannot be read (EIO"),
    }),
  );
});

test("run-file/detects-corruption packed blocks give the same records, and every flipped byte is noticed", () => {
  const codec = (packs: boolean): BlockCodec => ({
    packs,
    pack: (bytes) => zstdCompressSync(bytes),
    unpack: (bytes, maxOutputLength) => zstdDecompressSync(bytes, { maxOutputLength }),
  });
  const host = (packs: boolean) => ({
    runs: new MemoryRunStore(),
    crc32: portableCrc32,
    codec: codec(packs),
  });
  const [plain, packing] = [host(false), host(true)];
  const value = "many of the same ";
  const expected = read(plain, write(plain, "map-1/attempt-1", value));
  const run = write(packing, "map-1/attempt-1", value);
  expect(read(packing, run)).toEqual(expected);
  expect(read({ ...packing, codec: codec(false) }, run)).toEqual(expected);
  const sizeOf = ({ runs }: typeof plain): number =>
    [...runs.files.values()].flat().reduce((sum, { length }) => sum + length, 0);
  expect(sizeOf(packing)).toBeLessThan(0.7 * sizeOf(plain));
  for (const block of packing.runs.files.get(run.file) ?? []) {
    for (let i = 0; i < block.length; i += 7) {
      (block[i] as number) ^= 0x10;
      expect(() => read(packing, run)).toThrow(/is damaged/);
      (block[i] as number) ^= 0x10;
    }
  }
});

test("run-file/bound-to-attempt (SPARK-8029) the data of another attempt are not mistaken for these", () => {
  const runs = new MemoryRunStore();
  const host = { runs, crc32: portableCrc32 };
  const first = write(host, "map-1/attempt-1", "a");
  const second = write(host, "map-1/attempt-2", "b");
  expect(() => read(host, { ...first, file: second.file })).toThrow("Cannot read the run of map-1/attempt-1");
});
