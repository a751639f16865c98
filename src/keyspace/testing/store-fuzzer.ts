/**
 * Random operations on a node with tablets: commands, checkpoints and snapshots at random moments, crashes, splits,
 * merges, provisional runs, cleared ranges, compaction and garbage collection. Commands also run while a step of
 * compaction is in progress. After many operations each store is compared with its naive twin, and after every write
 * to the engine so is the store that a crash would leave.
 */
import { assert } from "../../base/assert.ts";
import { ByteReader, compareBytes, concatBytes } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { groupId } from "../../base/ids.ts";
import { Prng } from "../../base/prng.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import type { Clock } from "../../ports/clock.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import { MemoryEngine } from "../../storage/engine/memory-engine.ts";
import { CrashDisk } from "../../storage/wal/testing/crash-disk.ts";
import { type ExportedRange, openExportedRange } from "../exported-range.ts";
import { containsKey, EVERY_KEY, equalRanges, singleKeyRange } from "../key-range.ts";
import type { CompactionLimits } from "../runs/compaction-limits.ts";
import type { RowBatch } from "../runs/row-batch.ts";
import { STORED_KEY_BYTES_MAX, segmentListSpan } from "../stored-keys.ts";
import type { RowSpace, TabletState, Version } from "../tablet-state.ts";
import { checkHistory } from "./exported-history.ts";
import { RunCommands, readRuns } from "./run-commands.ts";
import { type Replica, TabletNode, unlessFull } from "./tablet-node.ts";

const STEPS = 150;
/**
 * Rolls that are more frequent in a GC-heavy run: the horizon, a checkpoint that is not awaited, garbage collection,
 * a crash.
 */
const gcHeavyRolls = [64, 64, 75, 75, 75, 90, 90, 90, 90, 98] as const;

/** Short keys that are prefixes of one another, and keys whose lengths are around the groups of eight bytes. */
export const keys: readonly Uint8Array[] = [
  ..."|a|a\0|a\0\0|ab|abc|abcdefg|abcdefgh|abcdefgh\0|abcdefghi|b|b\xff|c|d"
    .split("|")
    .map((text) => Buffer.from(text, "latin1")),
  new Uint8Array(STORED_KEY_BYTES_MAX).fill(0xff),
].map((key) => new Uint8Array(key));
const spaces: readonly RowSpace[] = ["intent", "record", "rejection"];

/** A pause of the store lasts a few microtasks, so that a run does not depend on the event loop. */
export const fuzzClock: Clock = Object.assign(new ManualClock(), { afterIteration: queueMicrotask });

const valueOf = (prng: Prng): Uint8Array => new Uint8Array(prng.pick([0, 1, 20, 20, 300])).fill(prng.below(256));

/** Limits with which a few rows are compacted, down to one row per block and per segment. */
export function tinyLimits(prng: Prng): CompactionLimits {
  return {
    segmentBytes: prng.pick([1, 200, 20_000]),
    blockBytes: prng.pick([1, 100, 8_192]),
    keyBytesMax: prng.pick([1, 400, 20_000]),
    mergeWidth: prng.between(2, 4),
    levelWidth: prng.between(2, 4),
  };
}

const textOf = (rows: Iterable<readonly [Uint8Array, Version]>): string =>
  [...rows]
    .filter(([, { value }]) => value !== undefined)
    .map(([key, { timestamp: at }]) => `${(key).toHex()}@${at} `)
    .join("");

interface Exported {
  readonly exported: ExportedRange;
  readonly at: Timestamp;
  readonly rows: string;
  readonly checkHistory: (() => void) | undefined;
}

/** A random sequence of operations on one node. */
export class StoreFuzzer {
  readonly node: TabletNode;
  /** The current step continues after a write has failed with DISK_FULL. */
  mayFail = false;
  readonly #prng: Prng;
  readonly #reopen: () => Promise<Engine>;
  /** True if the run mostly collects garbage and crashes during collection. */
  readonly #isGcHeavy: boolean;
  /** Undefined: this run has no provisional runs and clears no ranges. */
  readonly #runs: RunCommands | undefined;
  /** Timestamps are unique, so nothing else is written at these. */
  readonly #runCommits = new Set<number>();
  /** Most writes go to two keys of each tablet. */
  readonly #hasHotKeys: boolean;
  #now = 100;
  #tablets = 1;
  /** Ranges that were exported, and that their thread has not read yet. */
  #exported: Exported[] = [];

  constructor(node: TabletNode, prng: Prng, reopen: () => Promise<Engine>) {
    this.#isGcHeavy = prng.chance(0.5);
    this.#hasHotKeys = prng.chance(0.3);
    this.#runs = prng.chance(0.7) ? new RunCommands(prng, keys, () => valueOf(prng)) : undefined;
    this.node = node;
    this.#prng = prng;
    this.#reopen = reopen;
  }

  async step(): Promise<void> {
    const prng = this.#prng;
    const replica = prng.pick(this.node.replicas);
    const roll = this.#isGcHeavy && prng.chance(0.4) ? prng.pick(gcHeavyRolls) : prng.below(100);
    this.mayFail = true;
    if (roll < 49) this.#write(replica);
    else if (roll < 64) this.#setRow(replica);
    else if (roll < 67) this.node.execute(replica, { type: "collect", horizon: this.#horizon(replica) });
    else if (roll < 70) this.#split(replica);
    else if (roll < 74) this.#merge(replica);
    else if (roll < 75) await this.node.destroyMerged();
    else if (roll < 81) void this.node.checkpoint(replica);
    else if (roll < 85) await this.node.checkpoint(replica);
    else if (roll < 90) await this.#waitMicrotasks(prng.below(6));
    else if (roll < 94) await this.#gcStep(replica);
    else if (roll < 96) await unlessFull(this.node.sharedEngine.gcStep());
    else if (roll < 98) {
      const { sharedEngine } = this.node;
      await this.node.reinstall(replica, { cut: prng.between(1, 4_000), isSaved: prng.chance(0.7) });
      if (this.node.sharedEngine !== sharedEngine) this.#exported = []; // it has crashed
    } else if (roll < 99) {
      this.#exported = [];
      await this.node.crash(this.#reopen);
    }
    this.mayFail = false;
    if (prng.chance(0.4)) compare(replica, prng);
    this.#exportRange(replica);
  }

  /**
   * handed-range/same-view, handed-range/revalidated: whenever the thread reads, it finds what the tablet had, or its
   * result is discarded.
   */
  #exportRange({ store, naive }: Replica): void {
    this.#exported = this.#exported.filter(({ exported }) => exported.isStillValid()).slice(-4);
    this.#exported[0]?.checkHistory?.();
    for (const { exported, rows } of this.#exported) {
      const opened = openExportedRange(new ByteReader(exported.bytes), this.node.engine, nodeKernels);
      const seen = textOf(opened.rows());
      assert(seen === rows, "a reader thread sees what the tablet would return", { seen, rows });
      assertSame(
        rowsOfBatches(opened.batches()),
        [...opened.rows()].flatMap(([key, { value }]) => (value ? [[key, value]] : [])),
      );
    }
    if (store === undefined || this.#now % 3 !== 0) return;
    const at = timestamp(Math.max(naive.horizon, this.#now - (this.#now % 4)));
    const exported = store.exportRange({ range: store.range, at, unflushedKeysMax: 1 + (this.#now % 7) });
    if (exported === undefined) return;
    const rows = textOf(naive.scan(exported.range, { at }));
    const history = { after: timestamp(Math.max(naive.horizon, at - (this.#now % 23))), withBase: this.#now % 5 < 2 };
    const request = { at, history, pageBytes: this.#now % 7 < 2 ? 1 : 400 };
    const check = this.#now % 2 === 0 ? checkHistory(store, naive, this.node.engine, request) : undefined;
    this.#exported.push({ exported, at, rows, checkHistory: check });
  }

  /** A checkpoint ends, and compaction and GC run, between two slices of a write. */
  async sliceWrite(): Promise<void> {
    const replica = this.#prng.pick(this.node.replicas);
    if (replica.store === undefined) return;
    await replica.checkpoint;
    const checkpoint = this.node.checkpoint(replica);
    const write = replica.store.asOneWrite(
      (function* () {
        yield;
      })(),
    );
    write.next();
    await checkpoint;
    for (let steps = 0; steps < 4; steps++, await replica.store.gcStep()) compare(replica, this.#prng);
    await replica.store.measure();
    write.next();
  }

  /** Makes all old versions garbage, and collects it while writes may fail. */
  async collectAll(): Promise<void> {
    for (const replica of this.node.replicas) {
      this.node.execute(replica, { type: "collect", horizon: timestamp(this.#now) });
      await replica.checkpoint;
      await this.node.checkpoint(replica);
      this.mayFail = true;
      for (let i = 0; i < 200 && replica.store !== undefined; i++)
        if ((await unlessFull(replica.store.gcStep())) === false) break;
      this.mayFail = false;
    }
  }

  /** Some steps, with commands, checkpoints and reads at random points within each. */
  async #gcStep(replica: Replica): Promise<void> {
    const prng = this.#prng;
    for (let steps = prng.between(1, 6); steps > 0 && replica.store !== undefined; steps--) {
      let isRunning = true;
      const step = unlessFull(replica.store.gcStep()).finally(() => {
        isRunning = false;
      });
      for (let left = prng.below(6); left > 0 && isRunning; left--) {
        const roll = prng.below(10);
        if (roll < 4) this.#write(prng.chance(0.7) ? replica : prng.pick(this.node.replicas));
        else if (roll < 6) void this.node.checkpoint(replica);
        else if (roll < 7 && prng.chance(0.3)) this.#split(replica);
        compare(replica, prng);
        await this.#waitMicrotasks(prng.below(25));
      }
      if ((await step) === false) return;
    }
  }

  #write(replica: Replica): void {
    const runs = this.#runs;
    if (runs === undefined || this.#prng.chance(0.5)) return this.#put(replica);
    if (this.#prng.chance(0.05)) {
      const range = runs.range();
      return this.node.execute(replica, { type: "change", apply: (state) => state.clearRange(range) });
    }
    const apply = runs.next(replica.naive, () => {
      this.#runCommits.add(++this.#now);
      this.node.seen.committedRuns++;
      return this.#now;
    });
    this.node.execute(replica, { type: "change", apply });
  }

  #put(replica: Replica): void {
    const prng = this.#prng;
    const { naive } = replica;
    const held = keys.filter((key) => naive.range.to === undefined || compareBytes(key, naive.range.to) < 0);
    const own = held.filter((each) => compareBytes(each, naive.range.from) >= 0);
    const key = prng.pick(this.#hasHotKeys ? own.slice(0, 2) : own);
    const at = prng.chance(0.8) ? ++this.#now : Math.max(naive.horizon + 1, this.#now - prng.below(15));
    if (at > this.#now) this.#now = at;
    if (this.#runCommits.has(at)) return;
    if (prng.chance(0.3)) {
      const time = timestamp(naive.horizon + prng.below(20));
      this.node.execute(replica, { type: "read", key, at: time, found: naive.get(key, time)?.timestamp });
    }
    const version: Version = { timestamp: timestamp(at), value: prng.chance(0.3) ? undefined : valueOf(prng) };
    this.#exported = this.#exported.filter((one) => one.at < at); // a leader writes nothing below a read
    this.node.execute(replica, { type: "put", key, version });
  }

  #setRow(replica: Replica): void {
    const prng = this.#prng;
    const space = prng.pick(spaces);
    const key = prng.pick(keys);
    const { range } = replica.naive;
    if (
      space === "intent" &&
      (compareBytes(key, range.from) < 0 || (range.to !== undefined && compareBytes(key, range.to) >= 0))
    )
      return;
    this.node.execute(replica, { type: "row", space, key, bytes: prng.chance(0.4) ? undefined : valueOf(prng) });
  }

  #split(replica: Replica): void {
    if (this.node.replicas.length >= 4) return;
    const at = this.#prng.pick(keys);
    const { from, to } = replica.naive.range;
    if (compareBytes(at, from) <= 0 || (to !== undefined && compareBytes(at, to) >= 0)) return;
    // Both halves have a key from the pool.
    this.node.execute(replica, { type: "split", at, child: groupId(++this.#tablets) });
  }

  /** Merges a tablet with its right neighbour, after both have the same horizon. */
  #merge(left: Replica): void {
    const { to } = left.naive.range;
    const right = this.node.replicas.find(({ naive }) => to !== undefined && compareBytes(naive.range.from, to) === 0);
    if (right === undefined) return;
    for (const { owner } of right.naive.runs)
      this.node.execute(right, { type: "change", apply: (state) => state.abortRun(owner) });
    const horizon = timestamp(Math.max(left.naive.horizon, right.naive.horizon));
    for (const replica of [left, right]) this.node.execute(replica, { type: "collect", horizon });
    this.node.join(left, right);
  }

  #horizon(replica: Replica): Timestamp {
    return timestamp(Math.max(replica.naive.horizon, this.#now - this.#prng.below(20)));
  }

  async #waitMicrotasks(count: number): Promise<void> {
    for (let i = 0; i < count; i++) await Promise.resolve();
  }
}

/** Compares every kind of read on the store and on its twin. */
export function compare({ store, naive }: Replica, prng: Prng): void {
  if (store === undefined) return;
  assert(equalRanges(store.range, naive.range), "the twins hold the same keys");
  assert(store.horizon === naive.horizon, "the twins have one horizon");
  const at = timestamp(naive.horizon + prng.below(30));
  const upTo = timestamp(at + prng.below(10));
  const from = prng.pick(keys);
  const to = prng.chance(0.3) ? undefined : prng.pick(keys);
  const range = prng.chance(0.3) ? EVERY_KEY : { from, to };
  const seekKey = prng.pick(keys);
  const [first, bounded] = [naive.changed(range, at, upTo), store.changed(range, at, upTo, prng.below(3))];
  const isNotLater = first === undefined || (bounded !== undefined && compareBytes(bounded, first) <= 0);
  assert(isNotLater, "a bounded search passes no changed key");
  const query = (state: TabletState): unknown => [
    [...state.scan(range, { at })],
    [...state.scan(range, { at, reverse: true, limit: 3 })],
    ...[false, true].map((reverse) =>
      state.shortScan(range, { at, reverse, limit: 5, valueOffset: 0, gapKeysMax: Infinity, bytesMax: Infinity }),
    ),
    state.changed(range, at, upTo),
    state.changed(singleKeyRange(from), at, upTo),
    [...state.rows("intent", range)],
    [...state.rows("record")],
    [...state.rows("rejection", range)],
    readRuns(state, range, seekKey),
  ];
  assertSame(query(store), query(naive));
  for (const key of keys) {
    if (
      compareBytes(key, naive.range.from) < 0 ||
      (naive.range.to !== undefined && compareBytes(key, naive.range.to) >= 0)
    )
      continue;
    const one = (state: TabletState): unknown => [state.get(key, at), state.latest(key), state.row("intent", key)];
    assertSame(one(store), one(naive));
    const newest = naive.latest(key);
    if (newest !== undefined) assertSame(store.latest(key, newest.timestamp), newest);
  }
}

/** The rows of a scan in batches. Each batch must resume after its last row. */
function rowsOfBatches(batches: Iterable<RowBatch>): Uint8Array[][] {
  const rows: Uint8Array[][] = [];
  let resumeKey: Uint8Array = new Uint8Array(0);
  for (const batch of batches) {
    for (let i = 0; i < batch.count; i++) {
      const key = batch.key(i);
      assert(compareBytes(resumeKey, key) <= 0 && compareBytes(key, batch.resumeKey()) < 0, "a row within its batch");
      rows.push([key, batch.bytes.slice(batch.valueStarts[i], batch.valueEnds[i])]);
    }
    resumeKey = batch.resumeKey();
  }
  return rows;
}

function assertSame(found: unknown, expected: unknown): void {
  const [a, b] = [asText(found), asText(expected)];
  assert(a === b, "the store returns what its twin does", { found: a, expected: b });
}

/** Serializes a value so that equal content gives equal strings, even if the array types differ. */
const asText = (value: unknown): string =>
  JSON.stringify(value, (_, inner: unknown) => {
    if (inner instanceof Uint8Array) return Buffer.from(inner).toString("latin1");
    const isPlain = typeof inner === "object" && inner !== null && !Array.isArray(inner);
    return isPlain ? Object.fromEntries(Object.entries(inner).sort(([a], [b]) => (a < b ? -1 : 1))) : inner;
  });

/** After everything was collected, the engine has nothing but what can be read. */
export async function assertClean(node: TabletNode): Promise<void> {
  for (const replica of node.replicas) {
    node.execute(replica, { type: "collect", horizon: timestamp(replica.naive.horizon + 5) });
  }
  await node.clean();
  let rows = 0;
  for (const { store, naive } of node.replicas) {
    if (store === undefined) continue;
    const snapshot = store.snapshot();
    const chunks: Uint8Array[] = [];
    for await (const chunk of snapshot.chunks()) chunks.push(chunk);
    snapshot.close();
    assertSame(concatBytes(chunks), naive.pack());
    rows += 2 + spaces.flatMap((space) => [...naive.rows(space)]).length; // with the head and the manifest
  }
  const stored = (): number => [...node.engine.range({ from: new Uint8Array(0), to: undefined })].length;
  assert(node.sharedEngine.tombstoneCount === 0, "the ranges of all tombstones are deleted");
  const used = new Set(node.sharedEngine.tablets().flatMap(({ segments }) => segments));
  assert([...node.engine.range(segmentListSpan)].length === used.size, "every segment belongs to a tablet");
  assert(stored() === rows + 2 * used.size, "nothing is left but what can be read", { stored: stored(), rows });
}

/** After all runs have ended and all keys are deleted or cleared, no version and no segment is left in the engine. */
async function assertEmptiable(node: TabletNode, prng: Prng): Promise<void> {
  const at = timestamp(Math.max(...node.replicas.map(({ store }) => store?.newest ?? 0)) + 1_000);
  for (const replica of node.replicas) {
    const isCleared = prng.chance(0.5);
    const apply = (state: TabletState): void => {
      for (const { owner } of state.runs) state.abortRun(owner);
      for (const key of isCleared ? [] : keys.filter((each) => containsKey(state.range, each)))
        state.putVersion(key, { timestamp: at, value: undefined });
      state.raiseHorizon(at);
      if (isCleared) state.clearRange(EVERY_KEY);
    };
    node.execute(replica, { type: "change", apply });
  }
  await node.clean();
  await assertClean(node);
  assert(node.sharedEngine.segments.count === 0, "no segment is left");
}

/**
 * One random run on the memory engine, with power failures. Returns what happened in it. `fullRate` is the share of the
 * writes that fail with DISK_FULL. Such a run also has time-sliced writes.
 */
export async function fuzzOnce(seed: number, fullRate = 0): Promise<TabletNode["seen"]> {
  const prng = new Prng(seed);
  const disk = new CrashDisk();
  const open = async (): Promise<Engine> => {
    const engine = await MemoryEngine.open({ disk: disk.boot(), kernels: nodeKernels }, "data");
    const write = engine.write.bind(engine);
    engine.write = async (writes) => {
      if (fullRate > 0 && fuzzer.mayFail && prng.chance(fullRate))
        throw new AlthingError("DISK_FULL", "Cannot write: the disk is full");
      await write(writes);
      if (engine === node.engine) node.assertRecoverable();
    };
    return engine;
  };
  const compaction = prng.chance(0.8) ? tinyLimits(prng) : undefined;
  const node = new TabletNode(await open(), { kernels: nodeKernels, clock: fuzzClock, compaction });
  const fuzzer = new StoreFuzzer(node, prng, () => {
    disk.crash(prng);
    return open();
  });
  for (let i = 0; i < STEPS; i++) {
    await fuzzer.step();
    if (fullRate > 0 && prng.chance(0.05)) await fuzzer.sliceWrite();
  }
  if (fullRate > 0) await fuzzer.collectAll();
  await assertClean(node);
  for (const replica of node.replicas) compare(replica, prng);
  await assertEmptiable(node, prng);
  return node.seen;
}
