// @slow
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { type FileHandle, open as openFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Worker } from "node:worker_threads";
import * as fc from "fast-check";
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from "vitest";
import { constantDelay } from "../../base/backoff.ts";
import { compareBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import type { Engine, EngineRange, EngineReader, EngineWrite } from "../../storage/engine/engine.ts";
import { packBatch, unpackBatch } from "./lmdb-batch.ts";
import { LmdbEngine, lmdbOpener } from "./lmdb-engine.ts";
import { lmdbError, lmdbWriteError } from "./lmdb-error.ts";
import { LmdbWriter, type WriterRequest } from "./lmdb-writer.ts";
import { newWriteGate } from "./write-gate.ts";

let root = "";
beforeAll(() => {
  root = mkdtempSync(join(tmpdir(), "althing-lmdb-"));
});
afterAll(() => rmSync(root, { recursive: true, force: true }));

const opened: Engine[] = [];
afterEach(async () => {
  for (const engine of opened.splice(0)) await engine.close();
});

async function open(directory: string): Promise<LmdbEngine> {
  const engine = await LmdbEngine.open(join(root, directory));
  opened.push(engine);
  return engine;
}

const put = (key: string, value: string): EngineWrite => ({ type: "put", key: utf8(key), value: utf8(value) });
const remove = (key: string): EngineWrite => ({ type: "delete", key: utf8(key) });
const removeRange = (from: string, to: string): EngineWrite => ({
  type: "delete-range",
  from: utf8(from),
  to: utf8(to),
});

function text(reader: EngineReader, range: Partial<EngineRange> = {}): string[] {
  const all = reader.range({ from: new Uint8Array(0), to: undefined, ...range });
  return [...all].map(([key, value]) => `${fromUtf8(key)}=${fromUtf8(value)}`);
}

test("open() syncs a new file, whose meta pages LMDB only writes", async () => {
  await using handle = await openFile(join(root, "any"), "w");
  const synced: number[] = [];
  using _spy = vi.spyOn(Object.getPrototypeOf(handle) as FileHandle, "sync").mockImplementation(async function (
    this: FileHandle,
  ) {
    synced.push((await this.stat()).ino);
  });
  await open("new");
  expect(synced).toContain(statSync(join(root, "new", "data.mdb")).ino);
});

describe("LmdbEngine against a naive twin", () => {
  const alphabet = fc.uint8Array({ minLength: 1, maxLength: 3, max: 3 });
  const bound = fc.uint8Array({ maxLength: 3, max: 4 });
  const write: fc.Arbitrary<EngineWrite> = fc.oneof(
    { weight: 5, arbitrary: fc.record({ type: fc.constant("put" as const), key: alphabet, value: fc.uint8Array() }) },
    { weight: 2, arbitrary: fc.record({ type: fc.constant("delete" as const), key: alphabet }) },
    { weight: 1, arbitrary: fc.record({ type: fc.constant("delete-range" as const), from: bound, to: bound }) },
  );
  const range: fc.Arbitrary<EngineRange> = fc.record(
    { from: bound, to: fc.option(bound, { nil: undefined }), reverse: fc.boolean(), limit: fc.nat({ max: 6 }) },
    { requiredKeys: ["from", "to"] },
  );

  test("write(), get(), range() and snapshot() agree with a sorted map", async () => {
    const engine = await open("twin");
    const twin = new Map<string, { readonly key: Uint8Array; readonly value: Uint8Array }>();
    const name = (key: Uint8Array): string => Buffer.from(key).toString("hex");
    const sorted = () => [...twin.values()].sort((a, b) => compareBytes(a.key, b.key));
    const plain = (entries: Iterable<readonly [Uint8Array, Uint8Array]>) =>
      [...entries].map(([key, value]) => `${name(key)}:${name(value)}`);
    await fc.assert(
      fc.property(
        fc.array(write, { maxLength: 25, size: "max" }),
        fc.array(range, { maxLength: 8 }),
        async (writes, ranges) => {
          const before = sorted();
          const snapshot = engine.snapshot();
          await engine.write(writes);
          for (const w of writes) {
            if (w.type === "put") twin.set(name(w.key), w);
            else if (w.type === "delete") twin.delete(name(w.key));
            else {
              for (const { key } of sorted()) {
                if (compareBytes(key, w.from) >= 0 && compareBytes(key, w.to) < 0) twin.delete(name(key));
              }
            }
          }
          const expected = (entries: ReturnType<typeof sorted>, r: EngineRange): string[] => {
            const inside = entries.filter(
              ({ key }) => compareBytes(key, r.from) >= 0 && (r.to === undefined || compareBytes(key, r.to) < 0),
            );
            if (r.reverse === true) inside.reverse();
            return plain(inside.slice(0, r.limit ?? inside.length).map(({ key, value }) => [key, value] as const));
          };
          for (const r of ranges) {
            expect(plain(engine.range(r))).toEqual(expected(sorted(), r));
            expect(plain(snapshot.range(r))).toEqual(expected(before, r));
          }
          for (const { key, value } of sorted()) expect(name(engine.get(key) ?? utf8("?"))).toBe(name(value));
          for (const w of writes) {
            if (w.type !== "delete-range") expect(engine.get(w.key) === undefined).toBe(!twin.has(name(w.key)));
          }
          snapshot.close();
        },
      ),
      { numRuns: 60 },
    );
  });
});

describe("LmdbEngine", () => {
  test("write() carries out its writes in order", async () => {
    const engine = await open("order");
    await engine.write([put("a", "1"), removeRange("a", "c"), put("b", "2"), remove("b"), put("b", "3")]);
    expect(text(engine)).toEqual(["b=3"]);
  });

  test("values of any size persist when the engine is reopened, and belong to the caller", async () => {
    const engine = await open("sizes");
    const sizes = [0, 1, 2_000, 5_000, 70_000, 3_000_000];
    const value = (size: number): Uint8Array => new Uint8Array(size).map((_, i) => i * 11 + size);
    await engine.write(sizes.map((size) => ({ type: "put", key: utf8(`k${size}`), value: value(size) })));
    await engine.close();
    const again = await open("sizes");
    const kept = sizes.map((size) => again.get(utf8(`k${size}`)) ?? utf8("missing"));
    const ranged = new Map([...again.range({ from: utf8("k"), to: undefined })].map(([k, v]) => [fromUtf8(k), v]));
    for (const [i, size] of sizes.entries()) {
      expect(Buffer.compare(kept[i] ?? utf8("?"), value(size))).toBe(0);
      expect(Buffer.compare(ranged.get(`k${size}`) ?? utf8("?"), value(size))).toBe(0);
      expect(kept[i]?.constructor).toBe(Uint8Array);
    }
    kept[4]?.fill(0);
    expect(Buffer.compare(again.get(utf8("k70000")) ?? utf8("?"), value(70_000))).toBe(0);
  });

  test("keys may have 1 to 4,000 bytes", async () => {
    const engine = await open("keys");
    const longest = new Uint8Array(4_000).fill(255);
    await engine.write([
      { type: "put", key: longest, value: utf8("long") },
      { type: "put", key: Uint8Array.of(0), value: utf8("short") },
    ]);
    expect(fromUtf8(engine.get(longest) ?? utf8("?"))).toBe("long");
    expect([...engine.range({ from: new Uint8Array(0), to: undefined })]).toHaveLength(2);
    expect([...engine.range({ from: longest, to: undefined, reverse: true })]).toHaveLength(1);
    for (const length of [0, 4_001]) {
      const key = new Uint8Array(length);
      expect(() => engine.get(key)).toThrow("not a key");
      await expect(engine.write([{ type: "put", key, value: key }])).rejects.toThrow("not a key");
    }
    await engine.write([put("after", "a bug")]); // the rejected write left nothing behind
  });

  test("an open range does not change while the engine is written, and may be left half-way", async () => {
    const engine = await open("iterator");
    await engine.write(Array.from({ length: 500 }, (_, i) => put(`k${1_000 + i}`, "old")));
    const kept = engine.range({ from: utf8("k"), to: undefined })[Symbol.iterator]();
    const first = kept.next();
    expect(first.done).toBe(false);
    for (let round = 0; round < 5; round++) {
      await engine.write([removeRange("k", "l"), put(`n${round}`, "new")]);
      for (const _ of engine.range({ from: utf8("n"), to: undefined })) break;
    }
    let count = 1;
    for (let next = kept.next(); next.done !== true; next = kept.next()) {
      expect(fromUtf8(next.value[1])).toBe("old");
      count++;
    }
    expect(count).toBe(500);
    expect(text(engine)).toEqual(["n0=new", "n1=new", "n2=new", "n3=new", "n4=new"]);
  });

  test("reads see a write when it has completed, and not earlier", async () => {
    const engine = await open("visibility");
    await engine.write([put("a", "0")]);
    for (let i = 1; i <= 30; i++) {
      let done = false;
      const writing = engine.write([put("a", String(i))]).then(() => {
        done = true;
      });
      while (!done) {
        expect(fromUtf8(engine.get(utf8("a")) ?? utf8("?"))).toBe(String(i - 1));
        await new Promise((resolve) => setImmediate(resolve));
      }
      await writing;
      expect(fromUtf8(engine.get(utf8("a")) ?? utf8("?"))).toBe(String(i));
    }
  });

  test("snapshots do not change with later writes, and cannot be used after the engine was closed", async () => {
    const engine = await open("snapshots");
    await engine.write([put("a", "0")]);
    const snapshots = [];
    for (let i = 1; i <= 40; i++) {
      snapshots.push(engine.snapshot());
      await engine.write([put("a", String(i)), put(`b${i}`, "x".repeat(500))]);
    }
    for (const [i, snapshot] of snapshots.entries()) {
      expect(fromUtf8(snapshot.get(utf8("a")) ?? utf8("?"))).toBe(String(i));
      expect(text(snapshot)).toHaveLength(i + 1);
    }
    const [first, second] = snapshots;
    second?.close();
    second?.close();
    const iterator = first?.range({ from: utf8("a"), to: undefined })[Symbol.iterator]();
    iterator?.next();
    await engine.close();
    expect(() => first?.get(utf8("a"))).toThrow("a closed snapshot is not used");
    expect(() => iterator?.next()).toThrow("closed");
    expect(() => engine.get(utf8("a"))).toThrow("a closed engine is not used");
  });

  test("the number of snapshots is limited, and writes continue at the limit (lmdb/reader-slots)", async () => {
    const engine = await open("views");
    const held = [];
    const refusals: unknown[] = [];
    for (let i = 0; i < 600; i++) {
      await engine.write([put("a", String(i))]);
      try {
        held.push(engine.snapshot());
      } catch (error) {
        refusals.push(error);
      }
    }
    expect(held.length).toBeGreaterThan(200);
    expect(refusals[0]).toMatchObject({ code: "GROUP_OVERLOADED" });
    for (const snapshot of held) snapshot.close();
    engine.snapshot().close();
  });

  test("a closed snapshot releases its slot although a range of it was left open (lmdb/reader-slots)", async () => {
    const engine = await open("cursors");
    const ranges = [];
    for (let i = 0; i < 600; i++) {
      await engine.write([put("a", String(i)), put("b", "")]);
      const snapshot = engine.snapshot();
      const range = snapshot.range({ from: new Uint8Array(), to: undefined })[Symbol.iterator]();
      ranges.push(range);
      expect(range.next().done).toBe(false);
      snapshot.close();
    }
    for (const range of ranges) range.return?.();
  });

  test("close() waits for the write under way, and size() returns the sizes of file and data", async () => {
    const engine = await open("closing");
    await engine.write([put("a", "x".repeat(100_000))]);
    const { fileBytes, usedBytes } = engine.size();
    expect(usedBytes).toBeGreaterThan(100_000);
    expect(fileBytes).toBeGreaterThanOrEqual(usedBytes);
    const writing = engine.write([put("b", "2")]);
    await engine.close();
    await writing;
    expect(text(await open("closing"), { from: utf8("b") })).toEqual(["b=2"]);
  });

  test("delete-range removes more keys than one chunk, and the file's space is used again", async () => {
    const engine = await open("many");
    const many = Array.from({ length: 3_500 }, (_, i) => put(`k${10_000 + i}`, "v".repeat(100)));
    await engine.write(many);
    const { fileBytes } = engine.size();
    for (let round = 0; round < 4; round++) {
      await engine.write([removeRange("k", "l")]);
      expect(text(engine)).toEqual([]);
      await engine.write(many);
    }
    expect(text(engine)).toHaveLength(3_500);
    expect(engine.size().fileBytes).toBeLessThan(fileBytes * 3);
  });

  test("reusableBytes(): deleted data frees space in the file, and new data does not make it longer", async () => {
    const engine = await open("reused");
    const values = Array.from({ length: 40 }, (_, i) => put(`k${i}`, "v".repeat(100_000)));
    await engine.write(values);
    expect(engine.reusableBytes()).toBeLessThan(100_000);
    await engine.write([removeRange("k", "l")]);
    await engine.write([put("other", "1")]); // LMDB keeps the pages for one more transaction
    const { fileBytes } = engine.size();
    expect(engine.reusableBytes()).toBeGreaterThan(2_900_000);
    await engine.write(values.slice(0, 28));
    expect(engine.size().fileBytes).toBe(fileBytes);
    expect(engine.reusableBytes()).toBeLessThan(1_200_000);
  });

  test("lmdbOpener() discards a directory", async () => {
    const opener = lmdbOpener(root);
    const engine = await opener.open("discarded/deep");
    await engine.write([put("a", "1")]);
    await engine.close();
    await opener.discard("discarded/deep");
    await opener.discard("discarded/deep");
    expect(existsSync(join(root, "discarded/deep"))).toBe(false);
    const again = await opener.open("discarded/deep");
    expect(again.get(utf8("a"))).toBeUndefined();
    await again.close();
  });

  test("a directory that cannot be created is DISK_FAILED, and a file of another format is DATA_CORRUPT", async () => {
    writeFileSync(join(root, "plain"), "");
    await expect(LmdbEngine.open(join(root, "plain", "x"))).rejects.toMatchObject({ code: "DISK_FAILED" });
    const opener = lmdbOpener(root);
    await (await opener.open("foreign")).close();
    for (const content of ["no such thing ".repeat(1_000), "short", "\0".repeat(40_000)]) {
      writeFileSync(join(root, "foreign", "data.mdb"), content);
      await expect(opener.open("foreign")).rejects.toMatchObject({ code: "DATA_CORRUPT" });
    }
  });

  test("lmdbError() maps return codes", () => {
    const withCode = (code: number): Error => Object.assign(new Error("x"), { code });
    expect(lmdbError("write", withCode(28)).code).toBe("DISK_FULL");
    expect(lmdbError("write", withCode(-30792)).code).toBe("DISK_FULL");
    expect(lmdbError("write", withCode(5)).code).toBe("DISK_FAILED");
    expect(lmdbError("write", withCode(-30796)).code).toBe("DATA_CORRUPT");
    expect(lmdbWriteError("write", withCode(5), 4_096).code).toBe("DISK_FULL"); // a write cut short
    expect(lmdbWriteError("write", withCode(5), 1e9).code).toBe("DISK_FAILED");
    expect(lmdbWriteError("write", withCode(-30796), 0).code).toBe("DATA_CORRUPT");
  });
});

describe("LmdbWriter", () => {
  test("write() tries again to open the environment if that has failed before", async () => {
    writeFileSync(join(root, "late"), "");
    const writer = new LmdbWriter(join(root, "late", "engine"), { ...constantDelay(1), maxAttempts: 1 });
    await expect(writer.write(packBatch([put("a", "1")]))).rejects.toMatchObject({ code: "DISK_FAILED" });
    rmSync(join(root, "late"));
    await writer.write(packBatch([put("a", "2")]));
    await writer.close();
    expect(text(await open("late/engine"))).toEqual(["a=2"]);
  });

  test("write() waits if the environment cannot be opened at the moment", async () => {
    writeFileSync(join(root, "busy"), "");
    const onRetry = (_: unknown, attempt: number): void => {
      if (attempt === 2) rmSync(join(root, "busy"));
    };
    const writer = new LmdbWriter(join(root, "busy", "engine"), { ...constantDelay(1), maxAttempts: 3, onRetry });
    await writer.write(packBatch([put("a", "1")]));
    await writer.close();
    expect(text(await open("busy/engine"))).toEqual(["a=1"]);
  });

  test("the thread frees each batch after it has written it", async () => {
    const thread = new Worker(new URL("lmdb-writer-thread.ts", import.meta.url), {
      execArgv: [],
      workerData: newWriteGate(),
    });
    const request = async (message: WriterRequest, memory: readonly ArrayBuffer[] = []): Promise<void> => {
      const answered = once(thread, "message");
      thread.postMessage(message, memory);
      expect(await answered).toEqual([{ type: "done" }]);
    };
    const megabytes = async (): Promise<number> => (await thread.getHeapStatistics()).external_memory / 1e6;
    await request({ type: "open", directory: join(root, "freed") });
    const before = await megabytes();
    for (let i = 0; i < 10; i++) {
      const batch = new Uint8Array(4e6); // V8 would collect automatically at 64 MB
      const packed = packBatch([put("a", String(i))]);
      batch.set(packed);
      await request({ type: "write", batch: batch.subarray(0, packed.length) }, [batch.buffer]);
    }
    expect((await megabytes()) - before).toBeLessThan(4);
    await request({ type: "close" });
    await thread.terminate();
    expect(text(await open("freed"))).toEqual(["a=9"]);
  });
});

describe("packBatch()", () => {
  test("unpackBatch() returns every write", () => {
    const writes = [put("key", "value"), remove("gone"), removeRange("", "z"), put("k", "")];
    const unpacked = [...unpackBatch(Buffer.from(packBatch(writes).buffer))].map((write) =>
      write.type === "put"
        ? put(write.key.toString(), write.stored.subarray(4).toString())
        : write.type === "delete"
          ? remove(write.key.toString())
          : removeRange(write.from.toString(), write.to.toString()),
    );
    expect(unpacked).toEqual(writes);
  });
});
