/** Cases that the random runs of `tablet-store.test.ts` seldom reach, and what compaction achieves. */
import { describe, expect, test } from "vitest";
import { ByteReader, fromUtf8, utf8 } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import { groupId } from "../../base/ids.ts";
import { Prng } from "../../base/prng.ts";
import { TIMESTAMP_MAX, timestamp } from "../../base/timestamp.ts";
import { MapEngine } from "../../coordination/testing/map-engine.ts";
import { nodeKernels as kernels } from "../../host/node-kernels.ts";
import { openExportedRange } from "../exported-range.ts";
import { EVERY_KEY } from "../key-range.ts";
import { SharedEngine } from "../shared-engine.ts";
import { segmentKey, storageSpan } from "../stored-keys.ts";
import { TabletStore } from "../tablet-store.ts";
import { remainingRows } from "../testing/run-commands.ts";
import { fuzzClock } from "../testing/store-fuzzer.ts";
import { RowKind } from "./block.ts";
import { decodeManifest } from "./manifest.ts";
import { SegmentWriter } from "./segment-writer.ts";

const meta = utf8("meta");
const compaction = { segmentBytes: 4_000, blockBytes: 400, foldBytesMin: 1, mergeWidth: 4 };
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

  get entries(): number {
    return [...this.engine.range(storageSpan(1))].length;
  }

  get manifest(): ReturnType<typeof decodeManifest> {
    const bytes = this.shared.head(groupId(1))?.manifest ?? meta;
    return decodeManifest(new ByteReader(bytes), (id, length) => this.shared.segments.open(id, length, kernels));
  }
}

describe("compaction", () => {
  test("folds cold entries, and leaves recent ones", async () => {
    const node = new Node();
    for (const name of names(500)) node.put(name, 10, "v");
    await node.clean();
    expect([node.entries, node.shared.segments.count]).toEqual([500, 0]);
    await node.clean(10);
    expect([node.entries, node.manifest.committed.layers.length, node.rows().length]).toEqual([0, 1, 500]);
  });

  test("rewrites a segment only when a tenth of its rows has changed", async () => {
    const node = new Node();
    node.commit(names(200), 10, "old");
    for (const name of names(10)) node.put(name, 20, "new");
    await node.clean(20);
    expect([node.entries, node.shared.segments.compacted.steps]).toEqual([10, 0]);
    for (const name of names(30)) node.put(name, 30, "new");
    await node.clean(30);
    expect([node.entries, node.rows().filter((row) => row.endsWith("new")).length]).toEqual([0, 30]);
  });

  test("leaves a key with many versions in the tree", async () => {
    const node = new Node();
    for (const name of names(50)) node.put(name, 10, "v");
    for (let at = 11; at <= 30; at++) node.put("table10007", at, `${at}`);
    await node.clean(10);
    expect([node.entries, node.rows().length]).toEqual([21, 50]);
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
    expect([node.entries, node.shared.segments.count, node.manifest.cleared, node.rows()]).toEqual([0, 0, [], []]);
  });

  test("removes only garbage while disk space is low (compaction/spares-low-disk)", async () => {
    const node = new Node();
    node.isSpaceLow = true;
    for (const name of names(200)) node.put(`a ${name}`, 5, "v");
    node.commit(names(200), 6, "old");
    node.commit(names(200), 7, "new");
    await node.clean(10);
    expect([node.entries, node.manifest.committed.layers.length]).toEqual([200, 1]);
    node.isSpaceLow = false;
    await node.clean(11);
    expect([node.entries, node.rows().length]).toEqual([0, 400]);
  });

  test("frees the rows of segments that small transactions have deleted while disk space is low", async () => {
    const node = new Node();
    node.commit(names(1_000), 5, "a value of some length");
    await node.clean(5);
    const before = node.manifest.committed.bytes;
    node.isSpaceLow = true;
    for (const name of names(800)) node.put(name, 20, undefined);
    await node.clean(10);
    expect(node.manifest.committed.bytes).toBe(before); // snapshots can still read the rows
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
    node.put("b", 5, "cold");
    await node.save(5);
    node.store.raiseHorizon(timestamp(20));
    while (await node.store.gcStep());
    node.restart();
    expect([node.entries, node.store.get(utf8("a"), timestamp(10))?.timestamp]).toEqual([0, 5]);
  });

  test("shows no deleted row before the entries are gone, or if their deletion fails (compaction/entries-last)", async () => {
    const node = new Node();
    node.put("a", 5, "deleted later");
    node.commit(["a"], 10, undefined);
    node.commit(["b"], 11, "v");
    await node.save(20);
    const { gate, done } = await node.stopAtWrite(2);
    expect(node.rows()).toEqual(["b=v"]);
    gate.reject(new AlthingError("DISK_FULL", "full"));
    await expect(done).rejects.toMatchObject({ code: "DISK_FULL" });
    while (await node.shared.gcStep());
    expect(node.rows()).toEqual(["b=v"]);
    await node.clean(21);
    node.restart();
    expect([node.rows(), node.entries]).toEqual([["b=v"], 0]);
  });

  test("does not delete what a checkpoint writes meanwhile (compaction/excludes-checkpoints)", async () => {
    const node = new Node();
    node.put("a", 5, "old");
    await node.save(5);
    const { gate, done } = await node.stopAtWrite(1);
    node.put("a", 10, "new");
    const saved = node.save();
    gate.resolve();
    await Promise.all([done, saved]);
    expect(node.rows()).toEqual(["a=new"]);
    node.restart();
    expect([node.rows(), node.store.get(utf8("a"), timestamp(5))?.timestamp]).toEqual([["a=new"], 5]);
  });

  test("is abandoned by a split (compaction/same-generation)", async () => {
    const node = new Node();
    for (const name of ["a", "z"]) node.put(name, 5, "v");
    await node.save(5);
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
    const node = new Node();
    node.put("a", 5, "v");
    await node.save(5);
    const exported = node.store.exportRange({ range: EVERY_KEY, at: timestamp(9), unflushedKeysMax: 1 });
    await node.clean();
    expect([node.entries, exported?.isStillValid()]).toEqual([0, false]);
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
    expect([node.entries, node.rows()]).toEqual([0, []]);
  });

  test("is visible to readers between the slices of a write", async () => {
    const node = new Node();
    node.put("a", 5, "v");
    await node.save(5);
    const write = node.store.asOneWrite(
      (function* () {
        node.commit(["b"], 10, "v");
        yield;
      })(),
    );
    write.next();
    while (await node.store.gcStep());
    expect([node.entries, node.rows()]).toEqual([0, ["a=v"]]);
    write.next();
    expect(node.rows()).toEqual(["a=v", "b=v"]);
  });
});

describe("a deletion", () => {
  test.each(["before", "after"])(
    "hides the row of a segment, with a checkpoint %s the horizon passes (layered-view/markers-hide)",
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

describe("a scrub", () => {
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

test("measure() finds the middle of segments and entries from the indexes", async () => {
  const node = new Node();
  node.commit(names(1_000), 5, "a value of some length");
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
  node.commit(["tableA", "tableB", "tableD"], 5, "v");
  node.store.raiseHorizon(timestamp(6));
  node.store.clearRange({ from: utf8("tableB"), to: utf8("tableB\0") });
  expect((await node.store.measure()).splitKey).toEqual(utf8("tableB"));
});
