/** Tablets of format 14, written row by row. `test/e2e/releases` opens the directory of a real release. */
import { expect, test } from "vitest";
import { ByteWriter, concatBytes, utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { groupId } from "../base/ids.ts";
import { putTimestamp, putTimestampDescending, timestamp } from "../base/timestamp.ts";
import { MapEngine } from "../coordination/testing/map-engine.ts";
import { nodeKernels as kernels } from "../host/node-kernels.ts";
import type { ObservedEvent } from "../ports/observer.ts";
import type { EngineWrite } from "../storage/engine/engine.ts";
import { convertTablets, openWithoutConversion } from "./format-14.ts";
import { EVERY_KEY, encodeRange, type KeyRange } from "./key-range.ts";
import { memcomparableSize, putMemcomparable } from "./memcomparable.ts";
import { RowKind } from "./runs/block.ts";
import { EMPTY_MANIFEST, withParts } from "./runs/manifest.ts";
import { partsOf } from "./runs/segment-list.ts";
import { SegmentWriter } from "./runs/segment-writer.ts";
import { SharedEngine } from "./shared-engine.ts";
import { headKey, storageIdOf, TabletKeys } from "./stored-keys.ts";
import { storeVersion } from "./stored-version.ts";
import { headSegments } from "./tablet-head.ts";
import { TabletStore, type TabletStoreOptions } from "./tablet-store.ts";
import { NaiveTablet } from "./testing/naive-tablet.ts";
import { fuzzClock as clock } from "./testing/store-fuzzer.ts";

const limits = { segmentBytes: 1, blockBytes: 1, keyBytesMax: 1, mergeWidth: 2, levelWidth: 2 };
const horizon = timestamp(15);
const versionKey = (storageId: number, space: number, rest: Uint8Array): Uint8Array =>
  concatBytes([Uint8Array.of(0, 0, 0, 0, 0, storageId, space), rest]);

/** Tablets 1 and 2 were split at "m" and share storage id 1. Tablet 2 has merged the keys from "t" on, under id 2. */
async function oldNode(): Promise<{ engine: MapEngine; twins: NaiveTablet[] }> {
  const engine = new MapEngine(kernels);
  const ranges: KeyRange[] = [
    { from: utf8(""), to: utf8("m") },
    { from: utf8("m"), to: undefined },
  ];
  const twins = ranges.map((range) => new NaiveTablet(range));
  const twinOf = (name: string): NaiveTablet => twins[name < "m" ? 0 : 1] ?? expect.unreachable();
  const writes: EngineWrite[] = [];
  const put = (key: Uint8Array, value: Uint8Array): void => void writes.push({ type: "put", key, value });

  const writer = new SegmentWriter({ kernels });
  for (const name of ["a", "b", "c", "n"]) {
    writer.add(utf8(name), utf8("in a segment"), RowKind.put, 20);
    twinOf(name).putVersion(utf8(name), { timestamp: timestamp(20), value: utf8("in a segment") });
  }
  const { segments } = new SharedEngine(engine);
  const segment = segments.create(writer.finish(), kernels);
  await segments.savePinned(segment);

  const histories = { a: [20, 10], b: [-30, 25], "b\0": [-12, 5], n: [40, -30, 10, 5], u: [21], "a long key": [9, 8] };
  for (const [name, stamps] of Object.entries(histories)) {
    const [key, storageId] = [utf8(name), name < "t" ? 1 : 2];
    for (const [i, stamp] of stamps.entries()) {
      const version = {
        timestamp: timestamp(Math.abs(stamp)),
        value: stamp < 0 ? undefined : utf8(`${name}@${stamp}`),
      };
      twinOf(name).putVersion(key, version);
      const [newest, older] = [new Uint8Array(8), new Uint8Array(memcomparableSize(key.length) + 8)];
      putTimestamp(newest, 0, version.timestamp);
      putTimestampDescending(older, putMemcomparable(older, 0, key), version.timestamp);
      if (i === 0) put(versionKey(storageId, 1, key), concatBytes([newest, storeVersion(version.value)]));
      if (i > 0 || stamp < 0) put(versionKey(storageId, 2, older), storeVersion(version.value));
    }
    put(new TabletKeys(storageId, groupId(1)).row("intent", key), key);
    twinOf(name).setRow("intent", key, key);
  }

  for (const [i, twin] of twins.entries()) {
    const tablet = groupId(1 + i);
    twin.raiseHorizon(horizon);
    for (const space of ["record", "rejection"] as const) {
      put(new TabletKeys(1, tablet).row(space, utf8("r")), utf8(`${space} of ${tablet}`));
      twin.setRow(space, utf8("r"), utf8(`${space} of ${tablet}`));
    }
    const parts = partsOf(segment, twin.range, { firstSequence: 0, level: 7, commit: undefined });
    const out = new ByteWriter().u8(3).varint(1).varint(i);
    if (i === 1) out.bytes(utf8("t")).varint(2);
    encodeRange(out, twin.range);
    out
      .u53(horizon)
      .u53(40)
      .u53(1_000)
      .bytes(headSegments(withParts(EMPTY_MANIFEST, parts)).manifest);
    put(
      headKey(tablet),
      out
        .varint(1)
        .varint(segment.id)
        .raw(utf8(`meta ${tablet}`))
        .finish(),
    );
  }
  await engine.write(writes);
  return { engine, twins };
}

const optionsOf = (sharedEngine: SharedEngine, i: number): TabletStoreOptions => {
  return { tablet: groupId(1 + i), range: EVERY_KEY, sharedEngine, kernels, clock, compaction: limits };
};

async function convert(engine: MapEngine, events: ObservedEvent[] = []): Promise<SharedEngine> {
  const shared = new SharedEngine(engine, undefined, undefined, () => true);
  await convertTablets(
    engine,
    shared,
    { kernels, clock, observer: { observe: (event) => events.push(event) } },
    limits,
  );
  return shared;
}

async function expectConverted(engine: MapEngine, twins: readonly NaiveTablet[]): Promise<void> {
  const shared = await convert(engine);
  while (await shared.gcStep());
  for (const [i, twin] of twins.entries()) {
    const store = new TabletStore(optionsOf(shared, i));
    expect([store.pack(), await store.durable.load()]).toEqual([twin.pack(), utf8(`meta ${1 + i}`)]);
    while (await store.gcStep());
    expect(store.pack()).toEqual(twin.pack());
  }
  while (await shared.gcStep());
  expect([...engine.range(EVERY_KEY)].filter(([key]) => [1, 2].includes(storageIdOf(key)))).toEqual([]);
  expect(shared.segments.count).toBe(new Set(shared.tablets().flatMap(({ segments }) => segments)).size);
}

test("the conversion keeps every row, reports progress, and runs once (format-14/tree-above-segments)", async () => {
  const { engine, twins } = await oldNode();
  expect(() => new TabletStore(optionsOf(new SharedEngine(engine), 0))).toThrow("format-14/converted-first");
  const events: ObservedEvent[] = [];
  for (let starts = 0; starts < 2; starts++) await convert(engine, events);
  expect(events).toMatchObject([
    { type: "tablets-converting", converted: 0, tablets: 2 },
    { type: "tablets-converted", converted: 2, versions: 13 },
  ]);
  await expectConverted(engine, twins);
});

test("a conversion that ends at any write is completed by the next start (format-14/head-last)", async () => {
  for (let allowed = 0; ; allowed++) {
    const { engine, twins } = await oldNode();
    const write = engine.write.bind(engine);
    let left = allowed;
    engine.write = (writes) => (left-- > 0 ? write(writes) : Promise.reject(new AlthingError("DISK_FULL", "full")));
    const failure = await convert(engine).then(() => undefined, String);
    if (failure === undefined) return expect(allowed).toBeGreaterThan(15);
    expect(failure).toContain("no data was lost; free some space");
    engine.write = write;
    await expectConverted(engine, twins);
  }
});

test("openWithoutConversion() reads the same rows, and writes nothing", async () => {
  const { engine, twins } = await oldNode();
  const [shared, writes] = [new SharedEngine(engine), engine.writes];
  const packed = twins.map((_, i) => openWithoutConversion(engine, optionsOf(shared, i)).pack());
  expect([packed, engine.writes]).toEqual([twins.map((twin) => twin.pack()), writes]);
});

test("an older version without a newest one is damage", async () => {
  const { engine } = await oldNode();
  await engine.write([{ type: "delete", key: versionKey(1, 1, utf8("a")) }]);
  await expect(convert(engine)).rejects.toMatchObject({ code: "DATA_CORRUPT" });
});
