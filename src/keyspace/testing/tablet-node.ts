/**
 * A node with several tablets on one engine, for tests. Each tablet has a log, a store that applies it, and a naive
 * twin that never removes anything. After a crash the stores open from the engine and replay their logs from their last
 * checkpoints.
 */
import { assert } from "../../base/assert.ts";
import { ByteReader, ByteWriter, equalBytes } from "../../base/bytes.ts";
import { hasCode } from "../../base/errors.ts";
import { type GroupId, groupId } from "../../base/ids.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Engine } from "../../storage/engine/engine.ts";
import { EVERY_KEY } from "../key-range.ts";
import type { CompactionLimits } from "../runs/compaction-limits.ts";
import { SharedEngine } from "../shared-engine.ts";
import type { RowSpace, TabletState, Version } from "../tablet-state.ts";
import { TabletStore } from "../tablet-store.ts";
import { NaiveTablet } from "./naive-tablet.ts";

export type Command =
  | { readonly type: "put"; readonly key: Uint8Array; readonly version: Version }
  | { readonly type: "row"; readonly space: RowSpace; readonly key: Uint8Array; readonly bytes: Uint8Array | undefined }
  | { readonly type: "collect"; readonly horizon: Timestamp }
  | { readonly type: "split"; readonly at: Uint8Array; readonly child: GroupId }
  | { readonly type: "join"; readonly packed: Uint8Array }
  /** A change of a provisional run, or a cleared range. */
  | { readonly type: "change"; readonly apply: (state: TabletState) => void }
  /** A command whose result depends on the state. Each time that it is applied it must get the same result. */
  | { readonly type: "read"; readonly key: Uint8Array; readonly at: Timestamp; readonly found: Timestamp | undefined };

export interface Replica {
  readonly tablet: GroupId;
  readonly naive: NaiveTablet;
  readonly log: Command[];
  /** undefined: it was split off, and the split is not durable yet. */
  store: TabletStore | undefined;
  applied: number;
  /** The log position of the last checkpoint that was reported durable. */
  durable: number;
  checkpoint: Promise<void> | undefined;
}

const metaOf = (position: number): Uint8Array => new ByteWriter(8).varint(position).finish();
const positionOf = (meta: Uint8Array): number => new ByteReader(meta).varint();

/** Resolves with undefined if `work` fails with DISK_FULL. */
export const unlessFull = <T>(work: Promise<T>): Promise<T | undefined> =>
  work.catch((error: unknown) => (hasCode(error, "DISK_FULL") ? undefined : Promise.reject(error)));

const succeeds = async (work: Promise<void>): Promise<boolean> => (await unlessFull(work.then(() => true))) === true;

export class TabletNode {
  readonly replicas: Replica[] = [];
  /** Merged into their neighbours, and not destroyed yet. */
  readonly #merged: Replica[] = [];
  readonly #kernels: Kernels;
  readonly #clock: Clock;
  readonly #compaction: CompactionLimits | undefined;
  #engine: Engine;
  sharedEngine: SharedEngine;
  /** Counts what happened, so that a test can check that it did. */
  readonly seen = { checkpoints: 0, replayed: 0, splits: 0, joins: 0, removed: 0, committedRuns: 0, compactions: 0 };

  constructor(
    engine: Engine,
    options: { readonly kernels: Kernels; readonly clock: Clock; readonly compaction?: CompactionLimits | undefined },
  ) {
    this.#compaction = options.compaction;
    this.#kernels = options.kernels;
    this.#clock = options.clock;
    this.#engine = engine;
    this.sharedEngine = new SharedEngine(engine);
    const first = this.#newReplica(groupId(1), new NaiveTablet());
    first.store = this.#open(first.tablet);
  }

  get engine(): Engine {
    return this.#engine;
  }

  #newReplica(tablet: GroupId, naive: NaiveTablet): Replica {
    const replica: Replica = {
      tablet,
      naive,
      log: [],
      store: undefined,
      applied: 0,
      durable: 0,
      checkpoint: undefined,
    };
    this.replicas.push(replica);
    return replica;
  }

  #open(tablet: GroupId, sharedEngine = this.sharedEngine): TabletStore {
    return new TabletStore({
      tablet,
      range: EVERY_KEY,
      sharedEngine,
      kernels: this.#kernels,
      clock: this.#clock,
      compaction: this.#compaction,
    });
  }

  /** Applies a committed command: to the twin immediately, to the store if it is open. */
  execute(replica: Replica, command: Command): void {
    const { naive } = replica;
    if (command.type === "split") {
      this.#newReplica(command.child, naive.split(command.at));
      this.seen.splits++;
    } else if (command.type === "join") {
      for (const { space, key, bytes } of naive.mergeRight(command.packed) ?? []) naive.setRow(space, key, bytes);
    } else if (command.type === "put") naive.putVersion(command.key, command.version);
    else if (command.type === "row") naive.setRow(command.space, command.key, command.bytes);
    else if (command.type === "collect") naive.raiseHorizon(command.horizon);
    else if (command.type === "change") command.apply(naive);
    replica.log.push(command);
    this.#catchUp(replica);
  }

  /**
   * Merges the right neighbour into `left`, regardless of how much this node's replica of it has applied. That replica
   * is destroyed later.
   */
  join(left: Replica, right: Replica): void {
    this.execute(left, { type: "join", packed: right.naive.pack() });
    this.replicas.splice(this.replicas.indexOf(right), 1);
    this.#merged.push(right);
    this.seen.joins++;
  }

  /** Destroys a replica whose tablet was merged into its neighbour. */
  async destroyMerged(): Promise<void> {
    const [replica] = this.#merged;
    if (replica === undefined) return;
    await replica.checkpoint;
    this.#merged.shift(); // not earlier: its parent may apply the split meanwhile, and looks for it
    // A split that is not durable yet will open it first.
    if (replica.store === undefined) this.#merged.push(replica);
    else if (!(await succeeds(replica.store.destroy()))) this.#merged.push(replica);
  }

  #catchUp(replica: Replica): void {
    const { store } = replica;
    if (store === undefined) return;
    for (; replica.applied < replica.log.length; replica.applied++) {
      const command = replica.log[replica.applied];
      assert(command !== undefined, "an index of the log");
      this.#apply(store, command);
    }
  }

  #apply(store: TabletStore, command: Command): void {
    switch (command.type) {
      case "put":
        return store.putVersion(command.key, command.version);
      case "row":
        return store.setRow(command.space, command.key, command.bytes);
      case "collect":
        return store.raiseHorizon(command.horizon);
      case "change":
        return command.apply(store);
      case "read": {
        const found = store.get(command.key, command.at)?.timestamp;
        return assert(found === command.found, "a command finds what it found before", {
          found,
          expected: command.found,
        });
      }
      case "join":
        for (const { space, key, bytes } of store.mergeRight(command.packed) ?? []) store.setRow(space, key, bytes);
        return;
      case "split": {
        const { at, child: tablet } = command;
        const child = [...this.replicas, ...this.#merged].find((replica) => replica.tablet === tablet);
        assert(child !== undefined && child.store === undefined, "a child is not opened before its split is durable");
        const durable = (): void => this.#openChild(child);
        return store.split({ at, tablet, meta: metaOf(0), side: () => "both", isKnown: false, onDurable: durable });
      }
    }
  }

  #openChild(replica: Replica): void {
    replica.store = this.#open(replica.tablet);
    replica.applied = 0;
    this.#catchUp(replica);
  }

  /** Begins a checkpoint, or returns the one in progress. */
  checkpoint(replica: Replica): Promise<void> {
    const { store, applied } = replica;
    if (store === undefined) return Promise.resolve();
    replica.checkpoint ??= succeeds(store.durable.checkpoint(metaOf(applied))).then((isSaved) => {
      if (replica.store !== store) return; // the process that began it has crashed
      replica.checkpoint = undefined;
      if (!isSaved) return;
      replica.durable = applied;
      this.seen.checkpoints++;
    });
    return replica.checkpoint;
  }

  /**
   * Installs the replica's own state from a snapshot, cut into other chunks. Then it writes a checkpoint, or crashes.
   * On a full disk it makes two attempts, with garbage collection after each.
   */
  async reinstall(replica: Replica, options: { readonly cut: number; readonly isSaved: boolean }): Promise<void> {
    const { store } = replica;
    if (store === undefined) return;
    await replica.checkpoint;
    const snapshot = store.snapshot();
    const chunks: Uint8Array[] = [];
    for await (const chunk of snapshot.chunks()) {
      assert(chunk.length <= 256 * 1024, "a chunk of a snapshot");
      for (let at = 0; at < chunk.length; at += options.cut) chunks.push(chunk.slice(at, at + options.cut));
    }
    snapshot.close();
    let isInstalled = false;
    for (let left = 2; left > 0 && !isInstalled; left--) {
      isInstalled = await succeeds(store.restore(streamOf(chunks)));
      if (!isInstalled) while ((await unlessFull(this.sharedEngine.gcStep())) === true);
    }
    if (isInstalled && options.isSaved) await this.checkpoint(replica);
    else await this.crash(() => Promise.resolve(this.#engine));
  }

  /** Loses everything in memory. `reopen` returns the engine as it is after the crash. */
  async crash(reopen: () => Promise<Engine>): Promise<void> {
    const all = [...this.replicas, ...this.#merged];
    for (const replica of all) {
      replica.checkpoint?.catch(() => undefined);
      replica.checkpoint = undefined;
      replica.store = undefined;
    }
    this.seen.compactions += this.sharedEngine.segments.compacted.steps;
    this.#engine = await reopen();
    this.sharedEngine = new SharedEngine(this.#engine);
    const onDisk = new Set(this.sharedEngine.tablets().map(({ tablet }) => tablet));
    for (const replica of all) {
      if (onDisk.has(replica.tablet) || replica === this.replicas[0]) replica.store = this.#open(replica.tablet);
    }
    for (const replica of all) {
      if (replica.store === undefined) continue;
      const meta = await replica.store.durable.load();
      replica.applied = meta === undefined ? 0 : positionOf(meta);
      assert(replica.applied >= replica.durable, "a checkpoint that was reported is there", replica.durable);
      this.seen.replayed += replica.log.length - replica.applied;
      this.#catchUp(replica);
    }
  }

  /** Asserts that a crash now loses nothing: each checkpoint and the rest of its log give the twin's state. */
  assertRecoverable(): void {
    const shared = new SharedEngine(this.#engine);
    for (const { tablet, log, naive, durable } of this.replicas) {
      const head = shared.head(tablet);
      assert(head !== undefined || durable === 0, "a checkpoint that was reported is there");
      if (head === undefined) continue;
      const store = this.#open(tablet, shared);
      assert(positionOf(head.meta) >= durable, "no head replaces a newer one");
      for (const command of log.slice(positionOf(head.meta))) this.#apply(store, command);
      assert(equalBytes(store.pack(), naive.pack()), "a crash after this write leaves the state", { tablet });
    }
  }

  /** Collects garbage until there is none. */
  async clean(): Promise<void> {
    for (const replica of this.replicas) {
      await replica.checkpoint;
      await this.checkpoint(replica);
    }
    for (let left = this.#merged.length; left > 0; left--) await this.destroyMerged();
    for (const { store } of this.replicas) while ((await store?.gcStep()) === true) this.seen.removed++;
    while (await this.sharedEngine.gcStep()) this.seen.removed++;
    this.seen.compactions += this.sharedEngine.segments.compacted.steps;
  }
}

export async function* streamOf(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  for (const chunk of chunks) yield chunk;
}
