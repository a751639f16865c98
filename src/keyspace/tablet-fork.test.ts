// @slow
import { expect, test } from "vitest";
import { ByteReader, EMPTY_BYTES } from "../base/bytes.ts";
import { Prng } from "../base/prng.ts";
import { timestamp } from "../base/timestamp.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { MemoryEngine } from "../storage/engine/memory-engine.ts";
import { CrashDisk } from "../storage/wal/testing/crash-disk.ts";
import { firstTabletOf } from "./branch-ids.ts";
import { openExportedRange } from "./exported-range.ts";
import { containsKey, EVERY_KEY, singleKeyRange } from "./key-range.ts";
import type { CompactionLimits } from "./runs/compaction-limits.ts";
import { TabletStore } from "./tablet-store.ts";
import { NaiveTablet } from "./testing/naive-tablet.ts";
import { compare, fuzzClock, keys, StoreFuzzer, tinyLimits } from "./testing/store-fuzzer.ts";
import { type Replica, TabletNode } from "./testing/tablet-node.ts";

type Twins = Pick<Replica, "tablet" | "naive">;

/** A node whose tablets are forked. The forks are opened from the engine for each use. */
class Forks {
  readonly all: Twins[] = [];
  readonly node: TabletNode;
  readonly reopen: () => Promise<MemoryEngine>;
  readonly #prng: Prng;
  readonly #compaction: CompactionLimits;

  static async open(prng: Prng, compaction: CompactionLimits): Promise<Forks> {
    const disk = new CrashDisk();
    const open = () => MemoryEngine.open({ disk: disk.boot(), kernels: nodeKernels }, "data");
    const node = new TabletNode(await open(), { kernels: nodeKernels, clock: fuzzClock, compaction });
    return new Forks(node, prng, compaction, () => {
      disk.crash(prng);
      return open();
    });
  }

  private constructor(node: TabletNode, prng: Prng, compaction: CompactionLimits, reopen: Forks["reopen"]) {
    this.node = node;
    this.reopen = reopen;
    this.#prng = prng;
    this.#compaction = compaction;
  }

  storeOf({ tablet }: Twins): TabletStore {
    const { sharedEngine } = this.node;
    const options = { sharedEngine, kernels: nodeKernels, clock: fuzzClock, compaction: this.#compaction };
    return new TabletStore({ tablet, range: EVERY_KEY, ...options });
  }

  async fork(store: TabletStore, parent: NaiveTablet, time: number, cut?: Uint8Array): Promise<Twins> {
    const [at, { range }] = [timestamp(time), parent];
    const cuts = cut === undefined ? [] : [singleKeyRange(cut)];
    const twins = { tablet: firstTabletOf(this.all.length + 1), naive: new NaiveTablet(range) };
    for (const [key, version] of parent.scan(range, { at }))
      if (!cuts.some((each) => containsKey(each, key))) twins.naive.putVersion(key, version);
    twins.naive.raiseHorizon(at);
    await store.fork({ tablet: twins.tablet, range, at, cuts, meta: EMPTY_BYTES });
    this.all.push(twins);
    return twins;
  }

  /** Writes some keys, saves them, and compacts. */
  async change(twins: Twins): Promise<void> {
    const [store, prng] = [this.storeOf(twins), this.#prng];
    const at = timestamp(Math.max(store.newest, store.horizon) + 1);
    for (const key of keys.filter((each) => containsKey(store.range, each) && prng.chance(0.3))) {
      const version = { timestamp: at, value: prng.chance(0.3) ? undefined : new Uint8Array(8).fill(at) };
      for (const state of [store, twins.naive]) state.putVersion(key, version);
    }
    if (prng.chance(0.5)) for (const state of [store, twins.naive]) state.raiseHorizon(at);
    await store.durable.checkpoint(EMPTY_BYTES);
    while (await store.gcStep());
  }

  check(twins: Twins): void {
    const [store, { naive }] = [this.storeOf(twins), twins];
    compare({ ...twins, store, log: [], applied: 0, durable: 0, checkpoint: undefined }, this.#prng);
    expect(store.pack().toHex()).toBe(naive.pack().toHex());
    const at = timestamp(naive.horizon + 1_000);
    const bytes = store.exportRange({ range: store.range, at, unflushedKeysMax: 1 })?.bytes ?? EMPTY_BYTES;
    const batched: string[] = [];
    for (const batch of openExportedRange(new ByteReader(bytes), this.node.engine, nodeKernels).batches())
      for (let i = 0; i < batch.count; i++)
        batched.push(`${batch.key(i).toHex()} ${batch.bytes.slice(batch.valueStarts[i], batch.valueEnds[i]).toHex()}`);
    const rows = [...naive.scan(naive.range, { at })];
    expect(batched).toEqual(rows.map(([key, { value }]) => `${key.toHex()} ${value?.toHex()}`));
  }
}

test("tablet-fork/same-state, tablet-fork/ceiling: a fork stays its parent's snapshot, whatever either does", async () => {
  let count = 0;
  for (let seed = 1; seed <= 15; seed++) {
    const prng = new Prng(seed);
    const forks = await Forks.open(prng, tinyLimits(prng));
    const { node, all } = forks;
    const fuzzer = new StoreFuzzer(node, prng, forks.reopen);
    for (let step = 1; step <= 150; step++) {
      await fuzzer.step();
      if (step % 15 !== 0) continue;
      const replica = prng.pick(node.replicas);
      await replica.checkpoint;
      await node.checkpoint(replica);
      const twins = all.length > 0 && prng.chance(0.3) ? prng.pick(all) : undefined;
      const [store, naive] = twins ? [forks.storeOf(twins), twins.naive] : [replica.store, replica.naive];
      if (store === undefined) continue;
      const at = prng.between(store.horizon, Math.max(store.horizon, store.newest));
      await forks.fork(store, naive, at, prng.chance(0.3) ? prng.pick(keys) : undefined);
      await forks.change(prng.pick(all));
      forks.check(prng.pick(all));
    }
    await node.clean();
    for (const twins of all) forks.check(twins);
    for (const twins of all) await forks.storeOf(twins).destroy();
    await node.clean();
    const listed = new Set(node.sharedEngine.tablets().flatMap(({ segments }) => segments));
    expect(node.sharedEngine.segments.count).toBe(listed.size);
    count += all.length;
  }
  expect(count).toBeGreaterThan(120);
});

const limits = { segmentBytes: 20_000, blockBytes: 8_192, keyBytesMax: 20_000, mergeWidth: 6, levelWidth: 4 };

/** One checkpoint for each time, in which every key, or every second one, gets a version. */
async function withVersions(times: readonly number[], isInterleaved = false) {
  const forks = await Forks.open(new Prng(1), limits);
  const { node } = forks;
  const [replica] = node.replicas as [Replica];
  for (const [round, time] of times.entries()) {
    for (let i = isInterleaved ? round : 0; i < 100; i += isInterleaved ? 2 : 1) {
      const version = { timestamp: timestamp(time), value: new Uint8Array(20).fill(time) };
      node.execute(replica, { type: "put", key: Uint8Array.of(0x61, i), version });
    }
    if (!isInterleaved) await node.checkpoint(replica);
  }
  await node.checkpoint(replica);
  return { forks, node, replica, store: replica.store as TabletStore };
}

test("tablet-fork/ceiling: a block of single versions is not returned whole", async () => {
  const { forks, replica, store } = await withVersions([10, 20], true);
  const twins = await forks.fork(store, replica.naive, 15);
  forks.check(twins);
  expect(forks.storeOf(twins).get(Uint8Array.of(0x61, 1), timestamp(30))).toBeUndefined();
});

test("compaction/keeps-shared, tablet-fork/keeps-segments: a fork copies nothing until its parent lets go", async () => {
  const { forks, node, replica, store } = await withVersions([10, 20, 30]);
  const { segments } = node.sharedEngine;
  const twins = await forks.fork(store, replica.naive, 30);
  const compact = async (): Promise<number> => {
    const fork = forks.storeOf(twins);
    while (await fork.gcStep());
    return segments.exclusiveBytes().get(twins.tablet) ?? 0;
  };
  expect(await compact()).toBe(0);
  expect(segments.compacted.steps).toBe(0);
  node.execute(replica, { type: "collect", horizon: timestamp(40) });
  await node.clean();
  const inherited = segments.exclusiveBytes().get(twins.tablet) ?? 0;
  forks.check(twins);
  expect(inherited).toBeGreaterThan(3 * 100 * 20);
  expect(await compact()).toBeLessThan(inherited / 2);
  forks.check(twins);
});
