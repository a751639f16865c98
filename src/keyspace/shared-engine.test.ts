/** The queue of writes, storage ids, range tombstones, and damage. */
import { expect, test } from "vitest";
import { equalBytes, utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { groupId } from "../base/ids.ts";
import { TIMESTAMP_MAX, timestamp } from "../base/timestamp.ts";
import { MapEngine } from "../coordination/testing/map-engine.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import type { EngineWrite } from "../storage/engine/engine.ts";
import { EVERY_KEY } from "./key-range.ts";
import { SharedEngine } from "./shared-engine.ts";
import { headKey, segmentKey, tombstoneKey } from "./stored-keys.ts";
import { TabletStore } from "./tablet-store.ts";

const all = { from: new Uint8Array(0), to: undefined };
const put = (key: string, value = key): EngineWrite => ({ type: "put", key: utf8(key), value: utf8(value) });
const open = (sharedEngine: SharedEngine, tablet = 1): TabletStore =>
  new TabletStore({
    tablet: groupId(tablet),
    range: EVERY_KEY,
    sharedEngine,
    kernels: nodeKernels,
    clock: new ManualClock(),
  });

test("SharedEngine.write() merges waiting batches into one write, in order (shared-engine/batch-order)", async () => {
  const engine = new MapEngine(nodeKernels);
  const sharedEngine = new SharedEngine(engine);
  const order: number[] = [];
  const writes = [1, 2, 3].map((i) =>
    sharedEngine.write([put("same", String(i)), put(`key${i}`)]).then(() => order.push(i)),
  );
  await Promise.all(writes);
  expect([order, engine.writes]).toEqual([[1, 2, 3], 1]);
  expect(engine.get(utf8("same"))).toEqual(utf8("3"));
  let release = (): void => undefined;
  engine.gate = new Promise((resolve) => {
    release = resolve;
  });
  const first = sharedEngine.write([put("same", "4")]);
  await Promise.resolve();
  await Promise.resolve();
  const rest = [5, 6].map((i) => sharedEngine.write([put("same", String(i))]));
  expect(sharedEngine.waitingCount).toBe(3);
  engine.gate = undefined;
  release();
  await Promise.all([first, ...rest]);
  expect(engine.writes).toBe(3);
  expect(engine.get(utf8("same"))).toEqual(utf8("6"));
});

test("SharedEngine.write() limits the size of a merged write", async () => {
  const engine = new MapEngine(nodeKernels);
  const sharedEngine = new SharedEngine(engine);
  const large = Array.from({ length: 10_000 }, (_, i) => put(`key${i}`));
  await Promise.all([sharedEngine.write(large), sharedEngine.write(large), sharedEngine.write([put("a")])]);
  expect(engine.writes).toBe(2);
});

test("SharedEngine.write() fails for all batches of a failed write, and continues with the next ones", async () => {
  const engine = new MapEngine(nodeKernels);
  const sharedEngine = new SharedEngine(engine);
  engine.gate = Promise.reject(new AlthingError("DISK_FULL", "Cannot write: the disk is full"));
  engine.gate.catch(() => undefined);
  const outcomes = await Promise.allSettled([sharedEngine.write([put("a")]), sharedEngine.write([put("b")])]);
  expect(outcomes.map(({ status }) => status)).toEqual(["rejected", "rejected"]);
  engine.gate = undefined;
  await sharedEngine.write([put("c")]);
  expect([...engine.range(all)]).toHaveLength(1);
});

test("SharedEngine does not give out a storage id that a head or a tombstone has (shared-engine/unique-storage-id)", async () => {
  const engine = new MapEngine(nodeKernels);
  const sharedEngine = new SharedEngine(engine);
  const store = open(sharedEngine);
  store.putVersion(utf8("a"), { timestamp: timestamp(1), value: utf8("a") });
  await store.durable.checkpoint(utf8("m"));
  const held = sharedEngine.tablets().map(({ storageId }) => storageId);
  const again = new SharedEngine(engine);
  const next = again.newStorageId();
  expect(held).not.toContain(next);
  await again.write(again.createStorageTombstone(next).writes);
  expect(new SharedEngine(engine).newStorageId()).toBeGreaterThan(next);
});

test("SharedEngine.gcStep() deletes the rows of a destroyed tablet in bounded steps, also after a crash, and no others (shared-engine/tombstone-last)", async () => {
  const engine = new MapEngine(nodeKernels);
  let sharedEngine = new SharedEngine(engine);
  const [gone, kept] = [open(sharedEngine, 1), open(sharedEngine, 2)];
  for (let i = 1; i <= 2_500; i++) gone.setRow("intent", utf8(`k${i}`), utf8("v"));
  gone.setRow("record", utf8("r"), utf8("r"));
  kept.putVersion(utf8("k1"), { timestamp: timestamp(1), value: utf8("v") });
  kept.setRow("record", utf8("r"), utf8("r"));
  await Promise.all([gone, kept].map((store) => store.durable.checkpoint(utf8("m"))));
  await gone.destroy();
  expect(() => gone.putVersion(utf8("a"), { timestamp: timestamp(9_999), value: undefined })).toThrow(
    "while it is ready",
  );
  const before = [...engine.range(all)].length;
  expect(await sharedEngine.gcStep()).toBe(true);
  expect(before - [...engine.range(all)].length).toBe(1_024);
  sharedEngine = new SharedEngine(engine);
  expect(sharedEngine.tablets().map(({ tablet }) => tablet)).toEqual([2]);
  while (await sharedEngine.gcStep());
  expect([...engine.range(all)]).toHaveLength(5);
  expect(open(sharedEngine, 2).latest(utf8("k1"))?.timestamp).toBe(1);
});

test("SharedEngine reports damage once, and each read of it fails", async () => {
  const engine = new MapEngine(nodeKernels);
  const told: AlthingError[] = [];
  const sharedEngine = new SharedEngine(engine, (error) => told.push(error));
  const store = open(sharedEngine);
  store.putVersion(utf8("a"), { timestamp: timestamp(1), value: utf8("a") });
  await store.durable.checkpoint(utf8("m"));
  engine.isDamaged = (key) => equalBytes(key, segmentKey(1));
  for (let i = 0; i < 2; i++) expect(() => store.latest(utf8("a"))).toThrow("checksum");
  expect(() => [...store.scan(EVERY_KEY, { at: TIMESTAMP_MAX })]).toThrow("checksum");
  await expect(store.digest()).rejects.toMatchObject({ code: "DATA_CORRUPT" });
  expect(told).toHaveLength(1);
  expect(sharedEngine.damage).toBe(told[0]);
});

test("a damaged head or tombstone is DATA_CORRUPT, a newer head is DATA_NEWER", async () => {
  const bytes = (...list: number[]): Uint8Array => Uint8Array.from(list);
  for (const [key, value, code] of [
    [headKey(groupId(5)), bytes(1, 2), "DATA_CORRUPT"],
    [headKey(groupId(5)), bytes(0), "DATA_CORRUPT"],
    [headKey(groupId(5)), bytes(9), "DATA_NEWER"],
    [tombstoneKey(1), bytes(1, 4, 0), "DATA_CORRUPT"],
    [tombstoneKey(1), bytes(0, 1), "DATA_CORRUPT"],
  ] as const) {
    const engine = new MapEngine(nodeKernels);
    await engine.write([{ type: "put", key, value }]);
    expect(() => new SharedEngine(engine)).toThrow(expect.objectContaining({ code }));
  }
});
