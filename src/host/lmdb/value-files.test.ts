import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import type { EngineWrite } from "../../storage/engine/engine.ts";
import { LmdbEngine } from "./lmdb-engine.ts";
import { LmdbWriter } from "./lmdb-writer.ts";
import { ValueFiles } from "./value-files.ts";

const [A, B] = [Uint8Array.of(0xa), Uint8Array.of(0xb)];
const value = Uint8Array.from({ length: 100_000 }, (_, i) => i % 251);
const put = (key: Uint8Array, length = value.length): EngineWrite => ({
  type: "put",
  key,
  value: value.subarray(0, length),
  isLarge: true,
});
const corrupt: unknown = expect.objectContaining({ code: "DATA_CORRUPT" });

let directory = "";
let engine: LmdbEngine;
const files = (): string[] => readdirSync(join(directory, "segments"));

/** Leaves free pages in the tree, and little space on the disk. */
async function fillDisk(): Promise<void> {
  const key = Uint8Array.of(0xf);
  await engine.write([{ type: "put", key, value: new Uint8Array(1_000_000) }]);
  await engine.write([{ type: "delete", key }]);
  vi.spyOn(ValueFiles.prototype, "freeBytes").mockResolvedValue(1_000_000);
}

/** As the engine and a snapshot read them. */
function lastBytesOf(key: Uint8Array): readonly Uint8Array[] {
  const snapshot = engine.snapshot();
  const parts = [engine, snapshot].map((reader) => reader.readPart(key, value.length - 3, 3));
  snapshot.close();
  return parts;
}

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "althing-values-"));
  engine = await LmdbEngine.open(directory);
});
afterEach(async () => {
  vi.restoreAllMocks();
  await engine.close();
  rmSync(directory, { recursive: true, force: true });
});

test("a large value is a file until it is deleted, and a small one stays in the tree", async () => {
  await engine.write([put(A), put(B, 1_000)]);
  expect(files()).toEqual(["0a"]);
  for (const key of [A, B]) expect(engine.readPart(key, 500, 10)).toEqual(value.subarray(500, 510));
  expect(engine.size().fileBytes).toBe(statSync(join(directory, "data.mdb")).size + value.length);
  await engine.write([A, B].map((key) => ({ type: "delete", key, isLarge: true })));
  expect(files()).toEqual([]);
  for (const key of [A, B]) expect(() => engine.readPart(key, 0, 1)).toThrow(corrupt);
});

test("a file without its transaction is removed (value-files/file-first)", async () => {
  await engine.write([put(A)]);
  vi.spyOn(LmdbWriter.prototype, "write").mockRejectedValueOnce(new AlthingError("DISK_FULL", "full"));
  await expect(engine.write([put(B)])).rejects.toMatchObject({ code: "DISK_FULL" });
  expect(files()).toEqual(["0a"]);
  await engine.close();
  writeFileSync(join(directory, "segments", "0b"), "left by a crash");
  engine = await LmdbEngine.open(directory);
  expect([files(), engine.readPart(A, 99_999, 1)]).toEqual([["0a"], value.subarray(99_999)]);
});

test.for([0x00, 0xff])("a key that is misread as %i costs no file (value-files/verified-absence)", async (byte) => {
  const keys = Array.from({ length: 24 }, (_, i) => Buffer.from(`key ${String.fromCharCode(65 + i)}`.padEnd(400, ".")));
  const short = keys.map((key) => key.subarray(0, 5));
  await engine.write([...short.map((key) => put(key)), ...keys.map((key) => put(key, 1_000))]); // several leaves
  await engine.close();
  const path = join(directory, "data.mdb");
  const intact = readFileSync(path);
  let hidden = 0;
  for (let at = intact.indexOf("key "); at >= 0; at = intact.indexOf("key ", at + 1)) {
    writeFileSync(path, intact.with(at + 4, byte));
    const opened = await LmdbEngine.open(directory, { verifyBytesMax: 0 });
    if (short.some((key) => opened.get(key) === undefined)) hidden++;
    await opened.close();
    expect(files(), `offset ${at}`).toHaveLength(short.length);
  }
  expect(hidden).toBeGreaterThanOrEqual(short.length);
  writeFileSync(path, intact);
  engine = await LmdbEngine.open(directory);
  for (const key of short) expect(engine.readPart(key, 7, 3)).toEqual(value.subarray(7, 10));
});

test("a file that cannot be written fails its whole batch (value-files/file-first)", async () => {
  vi.spyOn(ValueFiles.prototype, "write").mockRejectedValueOnce(new AlthingError("DISK_FULL", "full"));
  await expect(engine.write([put(A), put(B, 10)])).rejects.toMatchObject({ code: "DISK_FULL" });
  await engine.close();
  engine = await LmdbEngine.open(directory);
  expect([engine.get(A), engine.get(B)]).toEqual([undefined, undefined]);
});

test("a truncated or missing file is DATA_CORRUPT", async () => {
  await engine.write([put(A), put(B)]);
  truncateSync(join(directory, "segments", "0a"), 50_000);
  rmSync(join(directory, "segments", "0b"));
  for (const key of [A, B]) expect(() => engine.readPart(key, 49_999, 2)).toThrow(corrupt);
});

test("on a nearly full disk a large value uses the free pages of the tree", async () => {
  await fillDisk();
  await engine.write([put(A)]);
  expect([engine.get(A)?.length, engine.readPart(A, 7, 3)]).toEqual([value.length, value.subarray(7, 10)]);
});

test("a file whose removal a crash has undone does not hide the value in the tree (value-files/one-place)", async () => {
  await engine.write([put(B)]);
  await fillDisk();
  await engine.write([put(A)]);
  await engine.close();
  writeFileSync(join(directory, "segments", "0a"), value.subarray(0, 100));
  engine = await LmdbEngine.open(directory);
  expect(lastBytesOf(A)).toEqual([value.subarray(-3), value.subarray(-3)]);
  expect(files()).toEqual(["0b"]);
});

test("a file that cannot be removed does not hide the value of a retry (value-files/one-place)", async () => {
  const path = join(directory, "segments", "0a");
  vi.spyOn(LmdbWriter.prototype, "write").mockImplementationOnce(() => {
    rmSync(path);
    mkdirSync(path); // so that the removal fails
    return Promise.reject(new AlthingError("DISK_FULL", "full"));
  });
  await expect(engine.write([put(A)])).rejects.toMatchObject({ code: "DISK_FULL" });
  rmSync(path, { recursive: true });
  writeFileSync(path, value.subarray(0, 100));
  await fillDisk();
  await engine.write([put(A)]);
  expect(lastBytesOf(A)).toEqual([value.subarray(-3), value.subarray(-3)]);
});

test("more files are read than stay open", async () => {
  const keys = Array.from({ length: 140 }, (_, i) => Uint8Array.of(1, i));
  await engine.write([put(A)]);
  await engine.write(keys.map((key) => ({ type: "put", key, value: new Uint8Array(0) })));
  await engine.close();
  for (const key of keys) writeFileSync(join(directory, "segments", Buffer.from(key).toString("hex")), key);
  engine = await LmdbEngine.open(directory);
  for (const key of [...keys, ...keys]) expect(engine.readPart(key, 0, 2)).toEqual(key);
});
