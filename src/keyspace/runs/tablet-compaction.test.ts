/** Cases that the random runs of `tablet-store.test.ts` seldom reach, and what compaction achieves. */
import { describe, expect, test, vi } from "vitest";
import { ByteReader, fromUtf8, utf8 } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import type { AlthingError } from "../../base/errors.ts";
import { groupId } from "../../base/ids.ts";
import { Prng } from "../../base/prng.ts";
import { TIMESTAMP_MAX, timestamp } from "../../base/timestamp.ts";
import { MapEngine } from "../../coordination/testing/map-engine.ts";
import { nodeKernels as kernels } from "../../host/node-kernels.ts";
import { openExportedRange } from "../exported-range.ts";
import { EVERY_KEY, singleKeyRange } from "../key-range.ts";
import { SharedEngine } from "../shared-engine.ts";
import { segmentKey } from "../stored-keys.ts";
import { TabletStore } from "../tablet-store.ts";
import { remainingRows } from "../testing/run-commands.ts";
import { fuzzClock } from "../testing/store-fuzzer.ts";
import { RowKind } from "./block.ts";
import { decodeManifest } from "./manifest.ts";
import { SegmentWriter } from "./segment-writer.ts";

const meta = utf8("meta");
const compaction = { segmentBytes: 4_000, blockBytes: 400, keyBytesMax: 16_000, mergeWidth: 4, levelWidth: 4 };
const names = (count: number): string[] => Array.from({ length: count }, (_, i) => `table${10_000 + i}`);

class Node {
  readonly engine = new MapEngine(kernels);
  readonly damage: AlthingError[] = [];
  hasSpace = true;
  isSpaceLow = false;
  shared!: SharedEngine;
  store!: TabletStore;
  #sequence = 0;

  constructor() {
    this.restart();
  }

  restart(): void {
    this.shared = new SharedEngine(
      this.engine,
      (error) => this.damage.push(error),
      (_, freesMore) => this.hasSpace || freesMore === true,
      () => this.isSpaceLow,
    );
    this.store = this.open(1);
  }

  open(tablet: number): TabletStore {
    return new TabletStore({
      tablet: groupId(tablet),
      range: EVERY_KEY,
      sharedEngine: this.shared,
      kernels,
      clock: fuzzClock,
      compaction,
    });
  }

  put(name: string, at: number, value: string | undefined): void {
    this.store.putVersion(utf8(name), {
      timestamp: timestamp(at),
      value: value === undefined ? undefined : utf8(value),
    });
  }

  flush(keys: readonly string[], value: string | undefined): void {
    const writer = new SegmentWriter({ kernels, blockBytes: compaction.blockBytes });
    const kind = value === undefined ? RowKind.delete : RowKind.put;
    for (const key of keys.toSorted()) writer.add(utf8(key), utf8(value ?? ""), kind);
    this.store.addToRun("t", { segment: writer.finish(), range: EVERY_KEY, firstSequence: ++this.#sequence, meta });
  }

  commit(keys: readonly string[], at: number, value: string | undefined): void {
    this.flush(keys, value);
    this.store.commitRun("t", timestamp(at));
  }

  async save(horizon = 0): Promise<void> {
    this.store.raiseHorizon(timestamp(horizon));
    await this.store.durable.checkpoint(meta);
  }

  async clean(horizon = 0): Promise<void> {
    await this.save(horizon);
    while (await this.store.gcStep());
    while (await this.shared.gcStep());
  }

  /** Runs compaction until its write number `count` has been submitted. That write waits for the returned gate. */
  async stopAtWrite(count: number): Promise<{ gate: Deferred<void>; done: Promise<void> }> {
    const gate = new Deferred<void>();
    const reached = new Deferred<void>();
    const { engine } = this;
    const write = engine.write.bind(engine);
    let left = count;
    engine.write = async (writes) => {
      if (--left === 0) {
        reached.resolve();
        await gate.promise;
      }
      await write(writes);
    };
    const done = (async () => {
      while (left > 0) expect(await this.store.gcStep()).toBe(true);
    })();
    await Promise.race([reached.promise, done]);
    return { gate, done };
  }

  rows(store = this.store): string[] {
    return [...store.scan(EVERY_KEY, { at: TIMESTAMP_MAX })].map(
      ([key, { value }]) => `${fromUtf8(key)}=${fromUtf8(value ?? key)}`,
    );
  }

  /** The rows of the durable segments, with garbage. */
  get storedRows(): number {
    return this.manifest.committed.parts.reduce((sum, part) => sum + part.segment.sizeOf(part).rows, 0);
  }

  get manifest(): ReturnType<typeof decodeManifest> {
    const bytes = this.shared.head(groupId(1))?.manifest ?? meta;
    return decodeManifest(new ByteReader(bytes), (id, length) => this.shared.segments.open(id, length, kernels));
  }
}

/** The keys a and z, with versions that the next step drops. */
async function withGarbage(): Promise<Node> {
  const node = new Node();
  for (const at of [4, 5]) {
    for (const name of ["a", "z"]) node.put(name, at, "v");
    await node.save();
  }
  await node.save(5);
  return node;
}

describe("compaction", () => {
  test("rewrites a segment only when a tenth of its rows has changed, and the horizon has passed that", async () => {
    const node = new Node();
    node.commit(names(200), 10, "old");
    for (const name of names(10)) node.put(name, 20, "new");
    await node.clean(20);
    for (const name of names(30)) node.put(name, 30, "new");
    await node.clean(20);
    expect(node.shared.segments.compacted.steps).toBe(0);
    await node.clean(30);
    expect([node.manifest.committed.layers.length, node.rows().filter((row) => row.endsWith("new")).length]).toEqual([
      1, 30,
    ]);
  });

  test.for([0, 20, Infinity])(
    "bounds layers, rewrites and garbage under random updates, with a history of %d checkpoints",
    async (history) => {
      const node = new Node();
      const [prng, keys, value] = [new Prng(1), names(4_000), "a value of some length"];
      node.commit(keys, 1, value);
      await node.save();
      let [layers, written] = [0, 0];
      for (let at = 2; at < 150; at++) {
        for (let i = 0; i < 60; i++) node.put(prng.pick(keys), at, value);
        written += node.store.sizeBytes - node.manifest.committed.bytes;
        await node.clean(Math.max(0, at - history));
        layers = Math.max(layers, node.manifest.committed.layers.length);
      }
      expect(layers).toBeLessThanOrEqual(2 * compaction.levelWidth);
      expect(node.shared.segments.compacted.bytes).toBeLessThan(16 * written); // ten for the oldest level
      expect(node.storedRows).toBeLessThan(1.5 * (keys.length + 60 * Math.min(history, 150)));
    },
  );

  test("does not rewrite the batches of a load that only a few scattered updates overlap", async () => {
    const node = new Node();
    const [keys, value] = [names(4_000), "a value of some length"];
    for (let batch = 0; batch < 20; batch++) {
      if (batch === 0) node.commit(keys.slice(0, 200), 1, value); // so that two of the similar levels overlap
      node.commit(keys.slice(200 * batch, 200 * batch + 200), 2 + batch, value);
      await node.clean();
    }
    let layers = 0;
    for (let at = 2_000; at < 2_020; at++) {
      for (const name of [keys[0], keys.at(-1)]) node.put(name ?? "", at, "new");
      await node.clean();
      layers = Math.max(layers, node.manifest.committed.layers.length);
    }
    expect(layers).toBeLessThanOrEqual(2 * compaction.levelWidth);
    expect(node.shared.segments.compacted.bytes).toBeLessThan(node.manifest.committed.bytes / 4);
  });

  test("does not rewrite rows that are appended", async () => {
    const node = new Node();
    for (const [i, name] of names(2_000).entries()) {
      node.put(name, 1 + i, "a value of some length");
      if (i % 100 === 99) await node.clean(i);
    }
    expect([node.shared.segments.compacted.steps, node.manifest.committed.layers.length]).toEqual([0, 1]);
  });

  test("keeps the segments of a hot key small, and drops them with its history (compaction/bounded-history)", async () => {
    const node = new Node();
    const [hot, valueAt] = ["table10007", (at: number): string => `${at}`.padEnd(40)];
    let largest = 0;
    for (let at = 1; at <= 6_000; at++) {
      node.put(hot, at, valueAt(at));
      if (at % 100 !== 0) continue;
      for (const name of names(20)) node.put(name, at, valueAt(at));
      await node.clean();
      largest = Math.max(largest, ...node.manifest.committed.parts.map(({ segment }) => segment.length));
    }
    expect(largest).toBeLessThan(2 * compaction.keyBytesMax);
    const overlapping = (name: string): number => node.manifest.committed.layersIn(singleKeyRange(utf8(name))).length;
    expect(overlapping(hot)).toBeLessThan(35);
    expect(overlapping("table10008")).toBeLessThanOrEqual(2 * compaction.levelWidth);
    for (const at of [1, 777, 3_000, 6_000]) {
      node.restart();
      const reads = vi.spyOn(node.engine, "readPart").mockClear();
      expect(node.store.get(utf8(hot), timestamp(at))?.value).toEqual(utf8(valueAt(at)));
      expect(reads.mock.calls.reduce((sum, [, , length]) => sum + length, 0)).toBeLessThan(5_000);
    }
    await node.clean(3_000);
    expect(node.storedRows).toBeLessThan(5_000);
    await node.clean(6_000);
    expect([node.rows().length, node.store.sizeBytes < 3_000]).toEqual([20, true]);
  });

  test("keeps an open run with random keys shallow, and rewrites each row only a few times", async () => {
    const node = new Node();
    const prng = new Prng(1);
    const keys = names(64 * 50)
      .map((name) => ({ name, order: prng.below(2 ** 30) }))
      .sort((a, b) => a.order - b.order);
    let layers = 0;
    for (let i = 0; i < 64; i++) {
      node.flush(
        keys.slice(50 * i, 50 * i + 50).map(({ name }) => name),
        "v",
      );
      await node.clean();
      layers = Math.max(layers, node.manifest.runs[0]?.segments.layers.length ?? 0);
    }
    expect(layers).toBeLessThanOrEqual(10);
    expect(node.shared.segments.compacted.bytes).toBeLessThan(4 * node.store.sizeBytes);
    expect(remainingRows(node.store.runCursor("t", EVERY_KEY)).length).toBe(keys.length);
    node.store.commitRun("t", timestamp(10));
    await node.clean();
    expect([node.manifest.committed.layers.length, node.rows().length]).toEqual([1, keys.length]);
  });

  test("does not continue the merge of a committed run with a later run of the same owner", async () => {
    const node = new Node();
    for (let i = 0; i < compaction.mergeWidth; i++) node.flush(names(500), "v");
    await node.save();
    await node.store.gcStep();
    node.store.commitRun("t", timestamp(10));
    node.flush(["later"], "w");
    await node.clean();
    expect(node.rows().length).toBe(500);
  });

  test("does not rewrite a load in key order", async () => {
    const node = new Node();
    for (let i = 0; i < 20; i++) node.flush(names(2_000).slice(100 * i, 100 * i + 100), "a value of some length");
    node.store.commitRun("t", timestamp(10));
    await node.clean(10);
    expect([node.shared.segments.compacted.steps, node.rows().length]).toEqual([0, 2_000]);
  });

  test("joins the segments of many small transactions", async () => {
    const node = new Node();
    for (const [i, name] of names(100).entries()) node.commit([name], 10 + i, "v");
    await node.clean();
    expect(node.shared.segments.count).toBeLessThanOrEqual(8);
  });

  test("frees a cleared range and an aborted run on a full disk (manifest/cleared-range)", async () => {
    const node = new Node();
    node.commit(names(500), 10, "v");
    for (const name of names(500)) node.put(`${name}x`, 10, "v");
    node.flush(names(500), "w");
    await node.save(10);
    node.hasSpace = false;
    node.store.abortRun("t");
    node.store.clearRange(EVERY_KEY);
    expect(node.rows()).toEqual([]);
    await node.clean();
    expect([node.shared.segments.count, node.manifest.cleared, node.rows()]).toEqual([0, [], []]);
  });

  test("frees a few deleted rows only while disk space is low", async () => {
    const node = new Node();
    node.commit(names(200), 5, "v");
    for (const name of names(5)) node.put(name, 6, undefined);
    await node.clean(10);
    expect(node.storedRows).toBe(205);
    node.isSpaceLow = true;
    await node.clean(10);
    expect([node.manifest.committed.layers.length, node.rows().length]).toEqual([1, 195]);
  });

  test("writes deletions to a full disk without copying the rows that they hide", async () => {
    const node = new Node();
    for (const name of names(100)) node.put(name, 5, "v".repeat(1_000));
    await node.save();
    const before = node.engine.size().usedBytes;
    [node.hasSpace, node.isSpaceLow] = [false, true];
    for (const name of names(100)) node.put(name, 10, undefined);
    await node.clean(5);
    expect(node.engine.size().usedBytes - before).toBeLessThan(2_000);
    await node.clean(10);
    expect(node.shared.segments.count).toBe(0);
  });

  test("frees the rows of segments that small transactions have deleted while disk space is low", async () => {
    const node = new Node();
    node.commit(names(1_000), 5, "a value of some length");
    await node.clean(5);
    const before = node.manifest.committed.bytes;
    node.isSpaceLow = true;
    for (const name of names(800)) node.put(name, 20, undefined);
    await node.clean(10);
    expect(node.manifest.committed.bytes).toBeGreaterThan(before); // snapshots can still read the rows
    await node.save(20);
    node.hasSpace = false;
    await node.clean(20);
    expect(node.manifest.committed.bytes).toBeLessThan(before / 3);
    expect(node.rows().length).toBe(200);
  });

  test("keeps what commands read again after a crash (compaction/durable-input)", async () => {
    const node = new Node();
    node.put("a", 5, "old");
    node.put("a", 15, "new");
    await node.save(5);
    for (let at = 16; at < 19; at++) {
      node.put("a", at, "new");
      await node.save(5);
    }
    node.store.raiseHorizon(timestamp(20));
    while (await node.store.gcStep());
    expect(node.shared.segments.compacted.steps).toBe(1);
    node.restart();
    expect(node.store.get(utf8("a"), timestamp(10))?.timestamp).toBe(5);
  });

  test("keeps a deletion above a level that it does not merge (tablet-view/markers-hide)", async () => {
    const node = new Node();
    node.commit(names(2_000), 5, "v");
    node.put("table10001", 10, undefined);
    for (let at = 11; at < 15; at++) {
      for (const name of ["table10000", "table10002"]) node.put(name, at, "w");
      await node.clean(at);
    }
    expect([node.shared.segments.compacted.steps, node.rows().length]).toEqual([1, 1_999]);
  });

  test("does not replace the head that a checkpoint writes meanwhile (compaction/excludes-checkpoints)", async () => {
    const node = await withGarbage();
    const { gate, done } = await node.stopAtWrite(1);
    node.put("a", 10, "new");
    const saved = node.save();
    gate.resolve();
    await Promise.all([done, saved]);
    node.restart();
    expect(node.rows()).toEqual(["a=new", "z=v"]);
  });

  test("is abandoned by a split (compaction/same-generation)", async () => {
    const node = await withGarbage();
    const { gate, done } = await node.stopAtWrite(1);
    node.store.split({
      tablet: groupId(2),
      at: utf8("m"),
      meta,
      side: () => "both",
      isKnown: false,
      onDurable: () => undefined,
    });
    gate.resolve();
    await done;
    await node.save();
    expect([node.rows(), node.rows(node.open(2))]).toEqual([["a=v"], ["z=v"]]);
  });

  test("invalidates a range that was exported before (handed-range/revalidated)", async () => {
    const node = await withGarbage();
    const exported = node.store.exportRange({ range: EVERY_KEY, at: timestamp(9), unflushedKeysMax: 1 });
    expect(exported?.isStillValid()).toBe(true);
    await node.clean();
    expect(exported?.isStillValid()).toBe(false);
  });

  test("brings no cleared row back for the readers of a sliced write that outlasts a checkpoint", async () => {
    const node = new Node();
    node.put("a", 5, "v");
    node.store.raiseHorizon(timestamp(10));
    node.store.clearRange(EVERY_KEY);
    const saving = node.save(10);
    const write = node.store.asOneWrite(
      (function* () {
        yield;
      })(),
    );
    write.next();
    await saving;
    while (await node.store.gcStep());
    expect(node.rows()).toEqual([]);
  });

  test("leaves their segments to the readers between the slices of a write", async () => {
    const node = await withGarbage();
    const write = node.store.asOneWrite(
      (function* () {
        node.commit(["b"], 10, "v");
        yield;
      })(),
    );
    write.next();
    while (await node.store.gcStep());
    while (await node.shared.gcStep());
    expect(node.rows()).toEqual(["a=v", "z=v"]);
    const snapshot = node.store.snapshot();
    write.next();
    while (await node.shared.gcStep());
    const copy = new Node();
    await copy.store.restore(snapshot.chunks());
    expect([copy.rows(), node.rows()]).toEqual([
      ["a=v", "z=v"],
      ["a=v", "b=v", "z=v"],
    ]);
  });
});

describe("a deletion", () => {
  test.each(["before", "after"])(
    "hides the row of a segment, with a checkpoint %s the horizon passes (tablet-view/markers-hide)",
    async (when) => {
      const node = new Node();
      node.commit(names(200), 5, "v");
      node.put("table10000", 10, undefined);
      if (when === "before") await node.save();
      await node.clean(20);
      expect([node.rows().length, node.shared.segments.compacted.steps]).toEqual([199, 0]);
    },
  );
});

describe("a segment (segment-store/unused-only)", () => {
  test("stays until both tablets of a split have released it", async () => {
    const node = new Node();
    node.commit(["a", "z"], 5, "v");
    node.store.split({
      tablet: groupId(2),
      at: utf8("m"),
      meta,
      side: () => "both",
      isKnown: false,
      onDurable: () => undefined,
    });
    await node.save();
    await node.store.destroy();
    while (await node.shared.gcStep());
    const child = node.open(2);
    expect(node.rows(child)).toEqual(["z=v"]);
    await child.destroy();
    while (await node.shared.gcStep());
    expect(node.engine.size().usedBytes).toBe(0);
  });

  test("stays while a snapshot that began before its removal is open", async () => {
    const node = new Node();
    node.flush(names(10), "v");
    await node.save();
    const snapshot = node.store.snapshot();
    node.store.abortRun("t");
    await node.clean();
    const copy = new Node();
    await copy.store.restore(snapshot.chunks());
    expect(remainingRows(copy.store.runCursor("t", EVERY_KEY)).length).toBe(10);
    snapshot.close();
    await node.clean();
    expect(node.shared.segments.count).toBe(0);
  });

  test("of a snapshot is deleted after a crash before the checkpoint", async () => {
    const [node, copy] = [new Node(), new Node()];
    node.commit(names(500), 5, "v");
    await copy.store.restore(node.store.snapshot().chunks());
    while (await copy.shared.gcStep());
    expect(copy.rows().length).toBe(500);
    copy.restart();
    while (await copy.shared.gcStep());
    expect(copy.engine.size().usedBytes).toBe(0);
  });
});

test("a corrupt block is reported as damage of the engine (segment/checksummed-blocks)", async () => {
  const node = new Node();
  node.commit(names(100), 5, "v");
  await node.save();
  const value = node.engine.get(segmentKey(1))?.with(3, 0) ?? meta;
  await node.engine.write([{ type: "put", key: segmentKey(1), value }]);
  expect(() => node.rows()).toThrow("block 0 fails its checksum");
  expect(node.damage).toMatchObject([{ code: "DATA_CORRUPT" }]);
});

test("a block is cached at its second point read, and the value of the first one stays intact", async () => {
  const node = new Node();
  for (const name of names(500)) node.put(name, 5, name.repeat(50));
  await node.save();
  const { blockCache } = node.shared.segments;
  const read = (name: string) => node.store.latest(utf8(name))?.value;
  const [first = "", last = ""] = [names(500)[0], names(500)[499]];
  const values = [read(first), read(last)];
  expect(values).toEqual([utf8(first.repeat(50)), utf8(last.repeat(50))]);
  expect([blockCache.misses, blockCache.hits]).toEqual([2, 0]);
  expect([read(first), read(first)]).toEqual([values[0], values[0]]);
  expect([blockCache.misses, blockCache.hits]).toEqual([3, 1]);
});

describe("the filter of a segment", () => {
  async function withFilter(): Promise<Node> {
    const node = new Node();
    for (const name of names(500)) node.put(name, 5, "v");
    await node.save();
    return node;
  }

  test("spares absent keys their blocks, and accepts all others (key-filter/no-false-negative)", async () => {
    const { store, shared } = await withFilter();
    const { blockCache } = shared.segments;
    for (const name of names(500)) expect(store.latest(utf8(`${name}x`))).toBeUndefined();
    expect(blockCache.hits + blockCache.misses).toBeLessThan(15);
    expect(names(500).filter((name) => store.latest(utf8(name)) === undefined)).toEqual([]);
  });

  test.for(["lookup", "scrub"])("is verified by a %s (segment/checksummed-blocks)", async (reader) => {
    const node = await withFilter();
    const at = node.manifest.committed.bytes;
    const value = node.engine.get(segmentKey(1))?.fill(0, at, at + 64) ?? meta;
    await node.engine.write([{ type: "put", key: segmentKey(1), value }]);
    if (reader === "scrub") expect([...node.shared.segments.scrub(kernels)]).toContainEqual([1, 0]);
    else expect(() => node.store.latest(utf8("table10001"))).toThrow("its filter fails its checksum");
    expect(node.damage).toMatchObject([{ code: "DATA_CORRUPT" }]);
  });
});

describe("a scrub", () => {
  test("finds a changed block behind the cache with a digest", async () => {
    const node = new Node();
    node.put("a", 5, "v");
    await node.save();
    node.store.latest(utf8("a"));
    await node.engine.write([
      { type: "put", key: segmentKey(1), value: node.engine.get(segmentKey(1))?.with(0, 0) ?? meta },
    ]);
    await expect(node.store.digest()).rejects.toMatchObject({ code: "DATA_CORRUPT" });
  });

  test.each([
    ["a changed block", (bytes: Uint8Array) => bytes.with(bytes.length >> 1, ~(bytes[bytes.length >> 1] ?? 0))],
    ["a changed index", (bytes: Uint8Array) => bytes.with(-12, ~(bytes.at(-12) ?? 0))],
    ["a truncated segment", (bytes: Uint8Array) => bytes.subarray(0, -1)],
    ["a lost segment", () => new Uint8Array(0)],
  ])("finds %s that no query reads, also behind the cache and after a restart", async (_, damage) => {
    const node = new Node();
    node.commit(names(5_000), 5, "v");
    await node.save();
    node.store.get(utf8("table12500"), TIMESTAMP_MAX);
    expect([[...node.shared.segments.scrub(kernels)].length > 2, node.damage]).toEqual([true, []]);
    const value = damage(node.engine.get(segmentKey(1)) ?? meta);
    await node.engine.write([{ type: "put", key: segmentKey(1), value }]);
    for (let starts = 1; starts <= 2; starts++, node.restart()) {
      expect([...node.shared.segments.scrub(kernels)]).toContainEqual([1, 0]);
      expect(node.damage).toMatchObject(Array(starts).fill({ code: "DATA_CORRUPT" }));
    }
  });

  test("skips segments that are deleted meanwhile (segment-store/scrubs-used-only)", async () => {
    const node = new Node();
    for (const value of ["a", "b"]) node.flush(names(5_000), value);
    await node.save();
    const scrub = node.shared.segments.scrub(kernels);
    scrub.next();
    node.store.abortRun("t");
    await node.clean();
    expect([node.shared.segments.count, [...scrub], node.damage]).toEqual([0, [], []]);
  });
});

test("a scan in batches reads blocks in place, also between changed rows", async () => {
  const node = new Node();
  node.commit(names(1_000), 5, "v");
  for (const name of names(1_000).filter((_, i) => i % 100 === 0)) node.put(name, 10, "w");
  await node.save();
  const { bytes } = node.store.exportRange({ range: EVERY_KEY, at: timestamp(10), unflushedKeysMax: 1 }) ?? {
    bytes: meta,
  };
  const rows = { all: 0, inPlace: 0 };
  for (const { count, keyPrefix } of openExportedRange(new ByteReader(bytes), node.engine, kernels).batches()) {
    rows.all += count;
    if (keyPrefix.length > 0) rows.inPlace += count;
  }
  expect(rows.all).toBe(1_000);
  expect(rows.inPlace).toBeGreaterThan(900);
});

test("measure() finds the middle of large segments from their indexes", async () => {
  const node = new Node();
  node.commit(names(1_000), 5, "v".repeat(1_100));
  node.put("a", 6, "v");
  const { bytes, splitKey } = await node.store.measure();
  expect(bytes / node.store.sizeBytes).toBeCloseTo(1, 1);
  expect(
    Math.abs(
      Number(
        fromUtf8(splitKey ?? meta)
          .slice(5)
          .padEnd(5, "0"),
      ) - 10_500,
    ),
  ).toBeLessThan(30);
});

test("measure() never returns a key that is longer than those of the tablet", async () => {
  const node = new Node();
  node.flush(["tableA", "tableB", "tableD"], "v".repeat(200_000));
  node.flush(["tableA", "tableB", "tableD"], "v".repeat(200_000));
  node.store.commitRun("t", timestamp(5));
  node.store.raiseHorizon(timestamp(6));
  node.store.clearRange({ from: utf8("tableB"), to: utf8("tableB\0") });
  expect((await node.store.measure()).splitKey).toEqual(utf8("tableB"));
});

test("a store is behind only while it saves many flushed rows", async () => {
  const node = new Node();
  for (const [megabytes, isBehind] of [
    [1, false],
    [13, true],
  ] as const) {
    for (let i = 0; i < megabytes; i++) node.flush([`k${i}`], "x".repeat(2 ** 20));
    expect(node.store.isBehind).toBe(false);
    const saved = node.store.durable.checkpoint(meta);
    expect(node.store.isBehind).toBe(isBehind);
    await saved;
  }
});
