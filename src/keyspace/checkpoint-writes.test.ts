/** Deleted rows in a checkpoint. All else is compared with a naive tablet in `tablet-store.test.ts`. */
import { expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { groupId } from "../base/ids.ts";
import { timestamp } from "../base/timestamp.ts";
import { MapEngine } from "../coordination/testing/map-engine.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { EVERY_KEY } from "./key-range.ts";
import { SharedEngine } from "./shared-engine.ts";
import { TabletStore } from "./tablet-store.ts";

const meta = utf8("meta");
const value = new Uint8Array(1_000);

/** The keys a and z were written at 10 and 20, are in the engine, and were deleted at 30. */
async function withDeletions(
  spaceBytes: number,
): Promise<{ store: TabletStore; open: (id: number) => TabletStore; rows: () => number }> {
  const engine = new MapEngine(nodeKernels);
  const sharedEngine = new SharedEngine(engine, undefined, (bytes) => bytes <= spaceBytes);
  const ports = { sharedEngine, kernels: nodeKernels, clock: new ManualClock() };
  const open = (id: number): TabletStore => new TabletStore({ tablet: groupId(id), range: EVERY_KEY, ...ports });
  const store = open(1);
  const keys = [utf8("a"), utf8("z")];
  for (const at of [10, 20]) for (const key of keys) store.putVersion(key, { timestamp: timestamp(at), value });
  await store.durable.checkpoint(meta);
  for (const key of keys) store.putVersion(key, { timestamp: timestamp(30), value: undefined });
  return { store, open, rows: () => [...engine.range(EVERY_KEY)].length };
}

test("a checkpoint without space for the old versions of deleted rows waits for the horizon, and then removes them", async () => {
  const { store, rows } = await withDeletions(3_000);
  const before = rows();
  await expect(store.durable.checkpoint(meta)).rejects.toMatchObject({ code: "DISK_FULL" });
  expect([store.isDiskFull, rows(), store.get(utf8("a"), timestamp(25))?.timestamp]).toEqual([true, before, 20]);
  store.raiseHorizon(timestamp(30));
  await store.durable.checkpoint(meta);
  expect([store.isDiskFull, rows(), store.latest(utf8("a"))]).toEqual([false, before - 4, undefined]);
});

test("deleted rows of a child stay, although the horizon of its parent has passed them since the split", async () => {
  const { store, open } = await withDeletions(0);
  const child = { tablet: groupId(2), at: utf8("m"), meta, isKnown: false, onDurable: () => undefined };
  store.split({ ...child, side: () => "parent" });
  store.raiseHorizon(timestamp(30));
  await store.durable.checkpoint(meta);
  expect(open(2).get(utf8("z"), timestamp(25))?.timestamp).toBe(20);
});

test("deleted rows of a child stay, although its keys have come back by a merge before the checkpoint", async () => {
  const { store, open } = await withDeletions(0);
  const child = { tablet: groupId(2), at: utf8("m"), meta, isKnown: false, onDurable: () => undefined };
  store.split({ ...child, side: () => "parent" });
  const elsewhere = await withDeletions(Number.POSITIVE_INFINITY); // a node that is ahead of this one
  elsewhere.store.split({ ...child, side: () => "parent" });
  await elsewhere.store.durable.checkpoint(meta);
  const right = elsewhere.open(2);
  for (const tablet of [store, right]) tablet.raiseHorizon(timestamp(30));
  expect(store.mergeRight(right.pack())).toEqual([]);
  await store.durable.checkpoint(meta);
  expect(open(2).get(utf8("z"), timestamp(25))?.timestamp).toBe(20); // this replica has its whole log to apply
});
