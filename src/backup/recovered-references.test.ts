/** Recovers files whose reference counts are lost, or whose tablets end at different times. */
import { describe, expect, test } from "vitest";
import { compareBytes, utf8 } from "../base/bytes.ts";
import { Prng } from "../base/prng.ts";
import type { Database } from "../database/database.ts";
import { FIRST_RUN } from "../fs/contents/content-blobs.ts";
import { storedRows } from "../fs/namespace/transaction-rows.ts";
import { isFolderRow } from "../fs/namespace/tree-rows.ts";
import { decodeRetained, encodeRetained } from "../fs/namespace/tree-snapshots.ts";
import { encodeGarbage } from "../fs/objects/garbage-rows.ts";
import { encode } from "../fs/objects/layout-rows.ts";
import { FILES, garbageKey, VERSION } from "../fs/objects/object-keys.ts";
import { decodeObject, encodeObject } from "../fs/objects/object-row.ts";
import type { ObjectStore } from "../fs/objects/object-store.ts";
import { decodePart, encodePart } from "../fs/objects/part-rows.ts";
import { GROUP_BLOBS } from "../fs/objects/shared-blobs.ts";
import { InodeWorld } from "../fs/testing/inode-world.ts";
import { MemoryContents } from "../fs/testing/memory-contents.ts";
import { ObjectWorld } from "../fs/testing/object-world.ts";
import { RandomRequests } from "../fs/testing/random-requests.ts";
import { referenceCounts } from "../fs/testing/reference-counts.ts";
import { decodeTuple, encodeTuple, type Tuple } from "../keyspace/tuple.ts";
import { configOf } from "../sim/testing/group-scenario.ts";
import { type KeyspaceRows, measureKeyspace } from "./keyspace-rows.ts";
import { RecoveredReferences } from "./recovered-references.ts";
import { recovered, type Site, World } from "./testing/recovery-world.ts";

type Row = readonly [key: Tuple, value: Uint8Array];

const BLOB_BYTES = 4;
const NO_ATTRIBUTES = { headers: {}, metadata: {}, tags: {} };
const nameOf = (key: string) => ({ bucket: "photos", key });

async function collect<T>(items: AsyncIterable<T>): Promise<readonly T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

async function rowsIn(database: Database): Promise<readonly Row[]> {
  return await collect(database.withValues(storedRows, "reserved").scan<Tuple>({ prefix: FILES }));
}

async function replaceRows(database: Database, rows: readonly Row[]): Promise<void> {
  const before = await rowsIn(database);
  await database.withValues(storedRows, "reserved").transaction((tx) => {
    for (const [key] of before) tx.delete(key);
    for (const [key, value] of rows) tx.put(key, value);
  });
}

/** The rows as they are if the tablet of the keys that `lags` selects ends at `earlier`. */
const mixed = (earlier: readonly Row[], later: readonly Row[], lags: (key: Tuple) => boolean): readonly Row[] => [
  ...earlier.filter(([key]) => lags(key)),
  ...later.filter(([key]) => !lags(key)),
];

async function recoveredRows(rows: readonly Row[]): Promise<readonly Row[]> {
  const sorted = rows.map(([key, value]) => ({ key: encodeTuple(key), value }));
  sorted.sort((a, b) => compareBytes(a.key, b.key));
  const source: KeyspaceRows = async function* (visitor) {
    for (const { key, value } of sorted) visitor(key, key.length, value, 0, value.length);
    yield;
  };
  const references = new RecoveredReferences(BLOB_BYTES);
  await measureKeyspace(references.observing(source));
  const result: Row[] = [];
  await collect(
    references.rowsOf(source)((key, keyLength, bytes, start, end) => {
      result.push([decodeTuple(key.subarray(0, keyLength)), bytes.slice(start, end)]);
    }),
  );
  expect(result).toHaveLength(rows.length + references.addedKeys);
  return result;
}

describe("recover/references-counted", () => {
  const copy = (store: ObjectStore): Promise<unknown> => store.copy(nameOf("a"), nameOf("b"), {});
  const rename = (store: ObjectStore): Promise<unknown> => store.rename("photos", "a", "b", {});

  test.each([
    ["the counts lag behind a copy", copy, (key: Tuple) => key[1] === "e"],
    ["the source lags behind its copy", copy, (key: Tuple) => key[3] === "a"],
    ["the old name lags behind a rename", rename, (key: Tuple) => key[3] === "a"],
  ])("deleting a file retains the contents of another one if %s", async (_, change, lags) => {
    const world = new World(3);
    const filesOf = ({ node }: Site) => node.files ?? expect.unreachable();
    const old = await world.start(configOf(1, 1));
    const database = old.node.keyspace?.database ?? expect.unreachable();
    const { objects, contents } = filesOf(old);
    await world.settled(objects.createBucket("photos", { owner: "ada" }));
    const bytes = new Uint8Array(5_000).fill(7);
    const writer = contents.write();
    const content = await world.settled(writer.write(bytes).then(() => writer.finish()));
    await world.settled(objects.put({ ...nameOf("a"), ...NO_ATTRIBUTES, content, etag: "e" }));
    const earlier = await world.settled(rowsIn(database));
    await world.settled(change(objects));
    await world.settled(replaceRows(database, mixed(earlier, await world.settled(rowsIn(database)), lags)));
    await world.stop(old);

    const { disk } = await recovered(old.disk);
    for (const [path, file] of old.disk.files) if (path.startsWith("blobs/")) disk.files.set(path, file);
    const site = await world.start(old.config, disk);
    await world.settled(filesOf(site).objects.delete(nameOf("a")));
    await world.clock.advance(5_000);
    const left = await world.settled(filesOf(site).objects.get(nameOf("b")));
    const parts = await world.settled(collect(filesOf(site).contents.read(left.content, 0, bytes.length)));
    expect(parts.flatMap((part) => [...part])).toEqual([...bytes]);
    await world.stop(site);
  });

  /** Removes the counts of blobs and lineages and all flags, and leaves each layout one user. */
  function withoutCounts([key, value]: Row): readonly Row[] {
    const unflagged = (row: Uint8Array): Uint8Array =>
      isFolderRow(row) ? row : encodeObject({ ...decodeObject(row), isShared: false });
    if (key[1] === "d" || key[1] === "e") return [];
    if (key[1] === "l" && key.length === 3) return [[key, encode({ users: 1 })]];
    if (key[1] === "n" && (key.length === 4 || key[4] === VERSION)) return [[key, unflagged(value)]];
    if (key[1] === "u" && key.length === 4) return [[key, encodePart({ ...decodePart(0, value), isShared: false })]];
    if (key[1] !== "o") return [[key, value]];
    const retained = decodeRetained(value);
    return [[key, encodeRetained({ ...retained, value: unflagged(retained.value) })]];
  }

  test.each([1, 2, 3, 4, 5, 6])("correct counts do not change, and lost ones are restored, seed %i", async (seed) => {
    const prng = new Prng(seed);
    const contents = new MemoryContents({ first: seed % 2 === 0 ? 1 : FIRST_RUN + GROUP_BLOBS - 20 });
    const tuning = { blobBytes: BLOB_BYTES, partBytesMin: 1, extentsMax: 1 + (seed % 3), rowExtents: 2 };
    const world = new ObjectWorld({ tuning, contents });
    const { store, cluster } = world;
    const requests = new RandomRequests({
      bucket: "photos",
      below: (bound) => prng.below(bound),
      write: async (_, inline) => contents.store(utf8("·".repeat(1 + prng.below(12))), inline),
    });
    await world.bucket();
    const settings = seed > 3 ? ({ versioning: "enabled" } as const) : { trashDays: 1 };
    await world.until(store.changeBucket("photos", (old) => ({ ...old, ...settings })));
    for (let i = 0; i < 80; i++) await world.until(requests.send(store));
    await cluster.pass(30_000);
    const rows = await world.until(rowsIn(cluster.db));
    expect(await recoveredRows(rows)).toEqual(rows);

    const restored = await recoveredRows(rows.flatMap(withoutCounts));
    const countsIn = (all: readonly Row[]) => all.filter(([key]) => key[1] === "e" || key[1] === "l");
    expect(countsIn(restored)).toEqual(countsIn(rows));
    await world.until(replaceRows(cluster.db, restored));
    expect((await world.until(referenceCounts(cluster.db, BLOB_BYTES))).problems).toEqual([]);
    await world.until(requests.removeAll(store));
    await cluster.pass(30_000);
    expect([...contents.blobs.keys()]).toEqual([]);
  });

  /** Starts an upload of a, whose 7 parts need a layout. Returns the function that completes it. */
  async function uploading(world: ObjectWorld): Promise<() => Promise<unknown>> {
    const { store, contents } = world;
    await world.bucket();
    const uploadId = await world.until(store.startUpload(nameOf("a"), { ...NO_ATTRIBUTES, owner: "ada" }));
    const parts = [1, 2, 3, 4, 5, 6, 7].map((partNumber) => ({ partNumber, etag: "e" }));
    for (const part of parts) {
      const content = contents.store(utf8("part."));
      await world.until(store.putPart({ ...nameOf("a"), uploadId }, { ...part, content }));
    }
    return () => world.until(store.completeUpload({ ...nameOf("a"), uploadId }, parts));
  }

  test("aborting an upload that lags behind its completion retains the contents of the file", async () => {
    const world = new ObjectWorld();
    const { store, cluster } = world;
    const complete = await uploading(world);
    const earlier = await world.until(rowsIn(cluster.db));
    await complete();
    await cluster.pass(30_000);
    const rows = mixed(earlier, await world.until(rowsIn(cluster.db)), (key) => key[1] === "p" || key[1] === "u");
    await world.until(replaceRows(cluster.db, await recoveredRows(rows)));
    const { uploads } = await world.until(store.listUploads({ bucket: "photos", limit: 9 }));
    await world.until(store.abortUpload({ bucket: "photos", ...(uploads[0] ?? expect.unreachable()) }));
    await cluster.pass(30_000);
    expect(await world.text("a")).toBe("part.".repeat(7));
  });

  test("a layout whose file lags behind its deletion is no garbage", async () => {
    const world = new ObjectWorld();
    await (await uploading(world))();
    await world.cluster.pass(30_000);
    const rows = await world.until(rowsIn(world.cluster.db));
    const [head] = rows.find(([key]) => key[1] === "l") ?? expect.unreachable();
    const entry: Row = [garbageKey(head[2] as string), encodeGarbage({ type: "layout", bucket: "photos" })];
    expect(await recoveredRows([...rows.filter(([key]) => key !== head), entry])).toEqual(rows);
  });

  /** The file a has lost its layout, and b is intact. Nothing is cached. */
  async function withLostLayout(recover: typeof recoveredRows): Promise<InodeWorld> {
    const world = new InodeWorld({ blobBytes: BLOB_BYTES, partBytesMin: 5, extentsMax: 6 });
    await (await uploading(world))();
    await world.until(world.put("b", "intact"));
    await world.cluster.pass(30_000);
    const rows = (await world.until(rowsIn(world.cluster.db))).filter(([key]) => key[1] !== "l");
    await world.until(replaceRows(world.cluster.db, await recover(rows)));
    return world;
  }

  const corrupt = { status: "rejected", reason: { code: "DATA_CORRUPT" } };

  test("a file whose layout is lost fails its own reads and writes, and can be deleted", async () => {
    const world = await withLostLayout(recoveredRows);
    const { store, paths, cluster } = world;
    const done = { status: "fulfilled" };
    const settled = (...requests: readonly Promise<unknown>[]) => world.until(Promise.allSettled(requests));
    expect(await settled(store.get(nameOf("a")), store.get(nameOf("b")))).toMatchObject([corrupt, done]);
    expect(await settled(paths.read("a"), paths.read("b"))).toMatchObject([corrupt, done]);
    expect(await settled(paths.write("a", [1, "x"]), paths.write("b", [1, "x"]))).toMatchObject([corrupt, done]);
    await world.until(store.delete(nameOf("a")));
    await cluster.pass(30_000);
    await expect(world.text("a")).rejects.toMatchObject({ code: "NOT_FOUND" });
    expect((await world.until(rowsIn(cluster.db))).filter(([key]) => key[1] === "l")).toEqual([]);
  });

  test("a change that needs a user count which was not recovered fails alone", async () => {
    const world = await withLostLayout((rows) => Promise.resolve(rows));
    const changes = Promise.allSettled([world.store.delete(nameOf("a")), world.put("c", "new")]);
    expect(await world.until(changes)).toMatchObject([corrupt, { status: "fulfilled" }]);
  });
});
