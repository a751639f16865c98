/** The format of backups, with data that is written by hand. `test/sim/backup.test.ts` backs up real tablets. */
// @slow
import { randomBytes } from "node:crypto";
import { describe, expect, test, vi } from "vitest";
import { ByteWriter, concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { timestamp } from "../../base/timestamp.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { EVERY_KEY, type KeyRange } from "../../keyspace/key-range.ts";
import { RowKind } from "../../keyspace/runs/block.ts";
import { type RowMerge, rowAt, segmentCursor } from "../../keyspace/runs/row-merge.ts";
import { SegmentWriter } from "../../keyspace/runs/segment-writer.ts";
import { startOfKey } from "../../keyspace/version-export.ts";
import { DATA_FORMAT } from "../../node/data-directory.ts";
import { MemoryTarget, type TargetFault } from "../testing/memory-target.ts";
import type { BackupChain } from "./backup-chain.ts";
import { BackupCollection } from "./backup-collection.ts";
import { blobLabel, DataFileWriter, spanLabel } from "./data-file.ts";
import { FileFrames } from "./frames.ts";
import { contentsName, MARKER_FILE, type Manifest, manifestName, positionJson } from "./manifest.ts";
import { nodeCodec } from "./node-backends.ts";

const OWNER = { cluster: "orders", clusterId: "c1" };
const KEY = new Uint8Array(32).fill(7);
const BLOB = { session: 7, counter: 41 };
const blob = new Uint8Array(randomBytes(300));
const idOf = (number: number): string => `20260101T00000${number}Z-000000`;

type Row = readonly [key: string, at: number, value: string];

/** Writes a backup with one row per frame, so that the versions of a key are in several segments. */
async function add(collection: BackupCollection, number: number, rows: readonly Row[], more: Partial<Manifest>) {
  const id = idOf(number);
  const file = new DataFileWriter(collection.access, id, "rows");
  const first = startOfKey(utf8(""));
  let from = first;
  for (const [i, [key, at, value]] of rows.entries()) {
    const segment = new SegmentWriter({ kernels: nodeKernels });
    segment.add(utf8(key), utf8(value), RowKind.put, at);
    const next = rows[i + 1]?.[0];
    const to = next === key ? { key: utf8(key), upTo: timestamp(at - 1) } : startOfKey(utf8(next ?? "z"));
    await file.add(spanLabel({ from, to }), segment.finish());
    from = to;
  }
  const blobs = new DataFileWriter(collection.access, id, "blobs");
  if (number === 1)
    for (const part of [blob.subarray(0, 100), blob.subarray(100)]) await blobs.add(blobLabel(BLOB), part);
  const meta = new DataFileWriter(collection.access, id, "meta");
  await meta.add(utf8(""), utf8(`meta ${number}`));
  const counts = { clusterVersion: 1, takenAtMs: 0, bytes: 0, rawBytes: 0, rows: 0, blobs: 0, revision: 0 };
  const interval = { parent: null, from: timestamp(0), to: timestamp(0) };
  await collection.publish(
    { id, cluster: "orders", dataFormat: DATA_FORMAT, schedule: null, ...interval, ...counts, ...more },
    {
      rows: [{ ...(await file.finish(rows.length)), from: positionJson(first), to: positionJson(from) }],
      blobs: [await blobs.finish(1)],
      meta: [await meta.finish(0)],
      dropped: number === 2 ? [{ from: "YQ==", to: "Yg==", at: 25 }] : [],
    },
  );
}

async function threeBackups(key?: Uint8Array) {
  const target = new MemoryTarget();
  const collection = await BackupCollection.create({ target, codec: nodeCodec, key }, OWNER);
  const [t10, t30, t40] = [timestamp(10), timestamp(30), timestamp(40)];
  const full: Row[] = [
    ["a", 5, "secret ".repeat(50)],
    ["b", 6, "b6"],
  ];
  await add(collection, 1, full, { from: t10, to: t10 });
  const changes: Row[] = [
    ["b", 30, "b30"],
    ["b", 20, "b20"],
    ["b", 12, "b12"],
    ["c", 21, "c21"],
  ];
  await add(collection, 2, changes, { parent: idOf(1), from: t10, to: t30 });
  await add(collection, 3, [["c", 35, "c35"]], { parent: idOf(2), from: t30, to: t40 });
  return { target, collection };
}

/** The newest value of each key in each backup, the oldest backup first. */
async function valuesOf({ backups, at }: BackupChain, keys: KeyRange = EVERY_KEY): Promise<string[]> {
  const values: string[] = [];
  for (const backup of backups) {
    for await (const { range, segment } of backup.segments(keys, at)) {
      for (const cursor = segmentCursor(segment, range) as RowMerge; cursor.isValid; cursor.next()) {
        const row = rowAt(cursor, at);
        if (row !== undefined) values.push(fromUtf8(row.bytes.subarray(row.start, row.end)).slice(0, 6));
      }
    }
  }
  return values;
}

async function metaOf(chain: BackupChain): Promise<string> {
  let text = "";
  for await (const part of chain.metaSnapshot()) text += fromUtf8(part);
  return text;
}

async function readAll(collection: BackupCollection): Promise<void> {
  for (const at of [10, 12, 20, 30, 40]) {
    const chain = await collection.chainFor({ at: timestamp(at) });
    await valuesOf(chain);
    await chain.readBlob(BLOB);
    await metaOf(chain);
  }
}

describe.each([
  ["without a key", undefined],
  ["with a key", KEY],
])("a collection %s", (_, key) => {
  test("returns one version of each key from each backup (backup-chain/one-segment-per-key)", async () => {
    const { collection } = await threeBackups(key);
    const at = async (time: number, range?: KeyRange) =>
      await valuesOf(await collection.chainFor({ at: timestamp(time) }), range);
    expect(await at(11)).toEqual(["secret", "b6"]);
    expect(await at(19)).toEqual(["secret", "b6", "b12"]);
    expect(await at(20)).toEqual(["secret", "b6", "b20"]);
    expect(await at(29)).toEqual(["secret", "b6", "b20", "c21"]);
    expect(await at(40, { from: utf8("b"), to: utf8("c") })).toEqual(["b6", "b30"]);
  });

  test("reads an index and a segment once for consecutive ranges in them", async () => {
    const { target, collection } = await threeBackups(key);
    const chain = await collection.chainFor({ at: timestamp(10) });
    const get = vi.spyOn(target, "get");
    const between = (from: string, to: string) => valuesOf(chain, { from: utf8(from), to: utf8(to) });
    expect(await between("a", "a1")).toEqual(["secret"]);
    expect(await between("a1", "a2")).toEqual([]);
    expect(await between("a2", "b1")).toEqual(["b6"]);
    expect(await between("b1", "b2")).toEqual([]);
    expect(get).toHaveBeenCalledTimes(3);
    expect(await between("a", "c")).toEqual(["secret", "b6"]);
  });

  test("returns blobs of ancestors, the last snapshot, and the ranges dropped by then", async () => {
    const { collection } = await threeBackups(key);
    const chain = await collection.chainFor({});
    expect([chain.at, chain.backups.map(({ id }) => id)]).toEqual([40, [idOf(1), idOf(2), idOf(3)]]);
    expect(await chain.readBlob(BLOB)).toEqual(blob);
    await expect(chain.readBlob({ session: 1, counter: 1 })).rejects.toThrow("it lacks blob 1-1");
    expect(await metaOf(chain)).toBe("meta 3");
    expect(chain.dropped()).toEqual([{ from: utf8("a"), to: utf8("b") }]);
    expect((await collection.chainFor({ at: timestamp(24) })).dropped()).toEqual([]);
  });

  test("detects a changed byte, a truncated file and swapped files (backup-frame/bound-to-place)", async () => {
    const { target, collection } = await threeBackups(key);
    await readAll(collection);
    for (const [name, bytes] of [...target.files].filter(([one]) => one !== MARKER_FILE)) {
      const other = [...target.files].find(([one]) => one !== name && one.at(24) === name.at(24))?.[1] ?? blob;
      const flipped = (at: number) => bytes.with(at, (bytes.at(at) ?? 0) ^ 1);
      for (const changed of [flipped(0), flipped(-1), bytes.subarray(0, -1), other]) {
        target.files.set(name, changed);
        expect(await readAll(collection).catch((error: unknown) => error), name).toMatchObject({
          code: "DATA_CORRUPT",
        });
      }
      target.files.set(name, bytes);
    }
  });
});

test("an encrypted backup has no plain text, and a frame with a recomputed checksum is rejected", async () => {
  const { target, collection } = await threeBackups(KEY);
  for (const bytes of target.files.values()) expect(Buffer.from(bytes).includes("secret")).toBe(false);
  const name = `backups/${idOf(3)}`;
  const forged = Buffer.from(target.files.get(name) ?? []);
  forged.writeUInt8(forged.readUInt8(20) ^ 1, 20);
  const crc = nodeKernels.crc32(forged.subarray(0, -4), nodeKernels.crc32(utf8(`${name}@0`)));
  forged.writeUInt32LE(crc, forged.length - 4);
  target.files.set(name, new Uint8Array(forged));
  await expect(collection.chainFor({})).rejects.toThrow("was modified, or was not encrypted with this key");
});

test("a wrong, missing or needless key is rejected (backup-collection/no-downgrade)", async () => {
  const { target } = await threeBackups(KEY);
  const open = (key?: Uint8Array) => BackupCollection.open({ target, codec: nodeCodec, key });
  await expect(open(new Uint8Array(32))).rejects.toThrow(/encrypted with key \w{16}, and key \w{16} was given/);
  await expect(open()).rejects.toThrow("and no key was given");
  const plain = await threeBackups();
  await expect(BackupCollection.open({ ...plain.collection.access, key: KEY })).rejects.toThrow("are not encrypted");
});

test("a target belongs to one cluster and one format (backup-collection/one-cluster-one-key)", async () => {
  const { target, collection } = await threeBackups();
  const create = (clusterId: string) => BackupCollection.create(collection.access, { ...OWNER, clusterId });
  await expect(create("c2")).rejects.toMatchObject({ code: "DATA_FOREIGN" });
  await add(collection, 4, [["a", 1, ""]], { from: timestamp(50), to: timestamp(50), dataFormat: DATA_FORMAT + 1 });
  await expect(collection.chainFor({})).rejects.toMatchObject({ code: "DATA_NEWER" });
  await add(collection, 5, [["a", 1, ""]], { from: timestamp(60), to: timestamp(60), clusterVersion: 1_000 });
  await expect(collection.chainFor({})).rejects.toThrow("it has cluster version 1000, and this build supports only");
  target.files.set(MARKER_FILE, utf8('{"format":2}'));
  await expect(create("c1")).rejects.toMatchObject({ code: "DATA_NEWER" });
  target.files.delete(MARKER_FILE);
  await expect(create("c1")).rejects.toThrow("it is not empty, and has no backups");
  await expect(BackupCollection.open(collection.access)).rejects.toMatchObject({ code: "NOT_FOUND" });
});

test("backup-collection/first-marker-stays: a late initialization does not take the target over", async () => {
  const [arrived, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const files = new Map<string, Uint8Array>();
  const fault: TargetFault = (operation) => {
    if (operation !== "put") return undefined;
    arrived.resolve();
    return resumed.promise;
  };
  const slow = { target: new MemoryTarget({ files, fault }), codec: nodeCodec };
  const late = BackupCollection.create(slow, { ...OWNER, clusterId: "c2" });
  await arrived.promise;
  const first = await BackupCollection.create({ target: new MemoryTarget({ files }), codec: nodeCodec }, OWNER);
  await add(first, 1, [["a", 1, ""]], {});
  resumed.resolve();
  await expect(late).rejects.toMatchObject({ code: "DATA_FOREIGN" });
});

test("backup-collection/first-marker-stays: after a replaced marker, nothing is published or removed", async () => {
  const { target, collection } = await threeBackups();
  await target.put(MARKER_FILE, utf8(JSON.stringify({ ...collection.marker, clusterId: "c2" })));
  await expect(add(collection, 4, [["a", 1, ""]], {})).rejects.toMatchObject({ code: "DATA_FOREIGN" });
  await expect(collection.remove(idOf(3))).rejects.toMatchObject({ code: "DATA_FOREIGN" });
  expect((await collection.list()).manifests).toHaveLength(3);
});

test("a full backup within the time of a later increment leaves no gap in the covered times", async () => {
  const collection = await BackupCollection.create({ target: new MemoryTarget(), codec: nodeCodec }, OWNER);
  const [first, second, third] = [timestamp(1_000), timestamp(2_000), timestamp(3_000)];
  await add(collection, 1, [["a", 1, ""]], { from: first, to: first });
  await add(collection, 2, [["a", 1, ""]], { from: second, to: second });
  await add(collection, 3, [["a", 2_500, ""]], { parent: idOf(1), from: first, to: third });
  await expect(collection.chainFor({ at: timestamp(9_000) })).rejects.toThrow(/cover \S+\.001Z to \S+\.003Z$/);
});

test("a missing increment and an uncovered time are named (backup-collection/unbroken-chain)", async () => {
  const { target, collection } = await threeBackups();
  await expect(collection.chainFor({ at: timestamp(41) })).rejects.toThrow("its backups cover 1970-01-01T");
  await expect(collection.chainFor({ id: idOf(9) })).rejects.toMatchObject({ code: "NOT_FOUND" });
  await collection.remove(idOf(2));
  expect([...target.files.keys()].filter((name) => name.includes(idOf(2)))).toEqual([]);
  await expect(collection.chainFor({})).rejects.toThrow(`it depends on backup ${idOf(2)}, which is missing`);
  expect(await valuesOf(await collection.chainFor({ id: idOf(1) }))).toEqual(["secret", "b6"]);
});

test("no manifest is written while a data file is missing (backup/manifest-last)", async () => {
  const target: MemoryTarget = new MemoryTarget({
    fault: (operation, folder) => {
      if (operation !== "list" || folder === "") return;
      for (const name of target.files.keys()) if (name.includes("/rows-")) target.files.delete(name);
    },
  });
  const collection = await BackupCollection.create({ target, codec: nodeCodec }, OWNER);
  await expect(add(collection, 1, [["a", 1, ""]], {})).rejects.toThrow("was written, but is missing");
  expect((await collection.list()).manifests).toEqual([]);
});

test("a point in time has a warning if the timestamps did not follow the clocks", async () => {
  const { collection } = await threeBackups();
  await add(collection, 4, [["a", 1, ""]], { from: timestamp(50), to: timestamp(60), takenAtMs: 90_000 });
  const warningsAt = async (at: number) => (await collection.chainFor({ at: timestamp(at) })).warnings();
  expect(await Promise.all([35, 55, 60].map(warningsAt))).toEqual([[], [expect.stringContaining("90 s behind")], []]);
});

test("removeIncomplete() keeps a backup that has a manifest (backup-job/published-stays)", async () => {
  const { collection } = await threeBackups();
  await collection.removeIncomplete(idOf(2));
  expect((await collection.chainFor({})).backups).toHaveLength(3);
});

test("a manifest that arrives at any step of a removal is not listed (backup/late-manifest)", async () => {
  for (let steps = 2; steps <= 5; steps++) {
    const { target, collection } = await threeBackups();
    const name = manifestName(idOf(3));
    const manifest = target.files.get(name) ?? expect.unreachable();
    let stepsLeft = steps;
    const fault: TargetFault = (operation) => {
      if (operation === "delete" && stepsLeft-- === 0) throw new Error("crash");
    };
    const access = { ...collection.access, target: new MemoryTarget({ files: target.files, fault }) };
    const interrupted = await BackupCollection.open(access);
    await Promise.allSettled([interrupted.remove(idOf(3))]);
    await target.put(name, manifest);
    expect(await collection.list()).toMatchObject({ manifests: { length: 2 }, damaged: [{ id: idOf(3) }] });
    expect(await collection.allManifests()).toHaveLength(3); // for retention
    await collection.removeIncomplete(idOf(3));
    expect([...target.files.keys()].filter((file) => file.includes(idOf(3)))).toEqual([]);
  }
});

test("nor is it listed if another former leader writes the list of files (backup/late-manifest)", async () => {
  for (let steps = 3; steps <= 5; steps++) {
    const { target, collection } = await threeBackups();
    const late = [...target.files].filter(([name]) => [contentsName(idOf(3)), manifestName(idOf(3))].includes(name));
    let stepsLeft = steps;
    const fault: TargetFault = (operation) => {
      if (operation === "delete" && stepsLeft-- === 0) throw new Error("crash");
    };
    const access = { ...collection.access, target: new MemoryTarget({ files: target.files, fault }) };
    const interrupted = await BackupCollection.open(access);
    await Promise.allSettled([interrupted.remove(idOf(3))]);
    for (const [name, bytes] of late) await target.put(name, bytes);
    expect(await collection.list()).toMatchObject({ manifests: { length: 2 }, damaged: [{ id: idOf(3) }] });
  }
});

test("backup-target/bounded-reads: a frame that declares a huge content is not decompressed", async () => {
  const body = new ByteWriter()
    .u32(2 ** 31)
    .u32(0)
    .finish();
  const crc = new ByteWriter().u32(nodeKernels.crc32(body, nodeKernels.crc32(utf8("f@0")))).finish();
  const decoded = new FileFrames(nodeCodec, "f", undefined).decode(concatBytes([body, crc]), 0);
  await expect(decoded).rejects.toThrow("declares 2147483648 bytes");
});

describe("backup-collection/small-documents", () => {
  /** Still valid JSON, so that only its size is wrong. */
  const padded = (json: string): Uint8Array => utf8(json.padEnd(1024 * 1024));

  test("a large marker is not parsed, although no key authenticates it", async () => {
    const { target, collection } = await threeBackups(KEY);
    await target.put(MARKER_FILE, padded(JSON.stringify(collection.marker)));
    const error = { code: "DATA_CORRUPT", message: expect.stringContaining("more than 65536 bytes") };
    await expect(BackupCollection.open(collection.access)).rejects.toMatchObject(error);
    await expect(BackupCollection.create(collection.access, OWNER)).rejects.toMatchObject(error);
  });

  test("a large file among the manifests is not read whole", async () => {
    const { target, collection } = await threeBackups(KEY);
    await target.put(manifestName(idOf(4)), padded(""));
    const get = vi.spyOn(target, "get");
    expect(await collection.list()).toMatchObject({ manifests: { length: 3 }, damaged: [{ id: idOf(4) }] });
    const read = get.mock.settledResults.map((result) => (result.type === "fulfilled" ? result.value?.length : 0));
    expect(Math.max(...read.map((length) => length ?? 0))).toBe(65_537);
  });

  test("a small manifest with a large content is not decompressed", async () => {
    const { target, collection } = await threeBackups();
    const name = manifestName(idOf(3));
    const content = padded(JSON.stringify(await collection.manifest(idOf(3))));
    await target.put(name, ...(await new FileFrames(nodeCodec, name, undefined).encode(content, 0)));
    await expect(collection.manifest(idOf(3))).rejects.toThrow("declares 1048576 bytes");
  });
});

test("backup-target/bounded-reads: an endless list of files, and a huge list of contents, are rejected", async () => {
  const target = new MemoryTarget();
  const collection = await BackupCollection.create({ target, codec: nodeCodec, key: undefined }, OWNER);
  await add(collection, 1, [], {});
  const name = contentsName(idOf(1));
  const forged = utf8(`{"rows":[${"{},".repeat(3_000_000)}{}]}`);
  await target.put(name, ...(await new FileFrames(nodeCodec, name, undefined).encode(forged, 0)));
  await expect(collection.chainFor({})).rejects.toThrow("it has too many entries");

  const file = { name: `backups/${"x".repeat(100_000)}`, bytes: 1 };
  vi.spyOn(target, "list").mockImplementation(async function* () {
    for (;;) yield file;
  });
  await expect(collection.list()).rejects.toThrow("it has too many files");
});
