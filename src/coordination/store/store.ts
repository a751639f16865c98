/**
 * The state machine of the meta group: it applies the commands of `command.ts` to keys, leases, alarms, timestamps and
 * the directory, and serves reads on this replica.
 *
 * kv-store/deterministic. The result of `apply` depends only on the state, the command and its position in the log. A
 *     command that cannot be executed returns an error as its result and changes nothing.
 * kv-store/publish-after-entry. Watchers see a revision only after the whole log entry that contains it was applied
 *     (`entryApplied`).
 * kv-store/exact-checkpoint. A checkpoint contains exactly the state as of its call. Changes that are applied while it
 *     is written belong to the next one.
 * kv-store/no-read-in-install. While a snapshot is being installed (`isComplete` is false), nothing reads the state,
 *     and no listener is called. Only the directory can be read at any time: until the installation is complete, it is
 *     the previous one.
 * kv-store/stop-if-corrupt. Once this copy is found to be corrupt (`damage` is set), it applies no command, serves no
 *     read and writes no checkpoint. `node/store-damage.ts` decides how the node gets an intact copy.
 * kv-store/sliced-command. A command that touches many keys is executed in slices. Until it ends, reads see the state
 *     before it (kv-mvcc/sliced-txn), and no checkpoint, snapshot or checksum begins.
 */
import { assert } from "../../base/assert.ts";
import { BytesError } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { LogIndex } from "../../base/ids.ts";
import { runToEnd, type SliceMeter, type Steps, unlimited } from "../../base/slices.ts";
import type { ApplyPoint, Codec, DurableState, MachineSnapshot, StateMachine } from "../../group/state-machine.ts";
import { BackgroundLane } from "../../ports/background-lane.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { noopObserver, type Observer } from "../../ports/observer.ts";
import type { Engine, EngineWrite } from "../../storage/engine/engine.ts";
import { ReaderLane } from "../../storage/engine/reader-lane.ts";
import type { AlarmMember, RangeRequest, TxnRequest } from "../messages.ts";
import { planChecksum } from "../reader/history-work.ts";
import type { Planning } from "../reader/reader-plan.ts";
import { freezeSnapshot, type SnapshotFormat } from "../reader/snapshot-work.ts";
import { installSnapshot, loadCheckpoint, writeCheckpoint } from "./checkpoint.ts";
import { checksum, type HashResult, hashOf } from "./checksum.ts";
import type { DirectoryState } from "./directory-state.ts";
import { type FolderPage, folderPage } from "./folder-page.ts";
import { isLarge, largeCommand } from "./large-commands.ts";
import type { LeaseTable } from "./lease-table.ts";
import { FIRST_REVISION, type Mvcc } from "./mvcc.ts";
import { type RangeResult, range, rangeInSlices } from "./range.ts";
import type { HistoryRecord } from "./record.ts";
import { smallCommand } from "./small-commands.ts";
import { StoreData } from "./store-data.ts";
import { type StoreResult, storeResultCodec } from "./store-result.ts";
import { readTxn, readTxnInSlices, type TxnResult } from "./txn.ts";

export type StoreQuery =
  { readonly type: "range"; readonly request: RangeRequest } | { readonly type: "txn"; readonly request: TxnRequest };

export type StoreQueryResult = RangeResult | TxnResult;

export interface StoreOptions {
  /** Nothing but the store may write to it. */
  readonly engine: Engine;
  readonly kernels: Kernels;
  readonly clock: Clock;
  /** The node's lane for work that grows with the data. Default: a new one. */
  readonly lane?: BackgroundLane;
  /** Notified when a reader thread is lost. Default: none. */
  readonly observer?: Observer;
  /** Memory for values that were read from disk. Default 16 MiB. */
  readonly cacheBytesMax?: number;
  /** The number of keys that one compaction step examines. Tests set it low, so that little data needs many steps. */
  readonly compactionKeys?: number;
}

/** Notified of what this replica has applied, after each whole log entry. */
export interface StoreListener {
  /** The revisions from `from` to `to`, inclusive, are new. */
  published(from: number, to: number): void;
  /** A snapshot has replaced the whole state by a later one. */
  replaced(): void;
  /** A compaction was applied: `compactStep` has old records to delete. */
  compacting?(): void;
  directoryChanged?(): void;
  /** kv-store/stop-if-corrupt. Called once, after the event-loop iteration that found the corruption. */
  damaged?(error: AlthingError): void;
}

/** The result of `inSlices` if a snapshot has replaced the state in between. */
export const REPLACED: unique symbol = Symbol("replaced");

const CACHE_BYTES_MAX = 16 * 1024 * 1024;
const COMPACTION_KEYS = 256;
/**
 * How much the engine's file grows for each record that is deleted and compacted, until the checkpoint after it: one
 * batch deletes all of them, and each page that it touches is copied. Measured: 130 to 150 bytes with values of 100
 * bytes.
 */
const DELETION_BYTES = 200;

export class Store implements StateMachine<StoreResult, StoreQuery, StoreQueryResult> {
  readonly results: Codec<StoreResult> = storeResultCodec;
  readonly leases: LeaseTable;
  readonly mvcc: Mvcc;
  /** Runs work that grows with the data, also for the services above. */
  readonly lane: BackgroundLane;
  /** The thread that reads the engine. Undefined: it has none. */
  readonly readers: ReaderLane | undefined;
  readonly #engine: Engine;
  readonly #kernels: Kernels;
  readonly #clock: Clock;
  readonly #data: StoreData;
  readonly #listeners = new Set<StoreListener>();
  /** The directory version that listeners were last notified of. */
  #publishedDirectory = 0;
  #published: number = FIRST_REVISION;
  #isComplete = true;
  #era = 0;
  #damage: AlthingError | undefined;

  constructor(options: StoreOptions) {
    const { engine, kernels, clock, lane, observer = noopObserver } = options;
    const { cacheBytesMax = CACHE_BYTES_MAX, compactionKeys = COMPACTION_KEYS } = options;
    this.#engine = engine;
    this.#kernels = kernels;
    this.#clock = clock;
    this.lane = lane ?? new BackgroundLane(clock);
    const startReader = engine.startReader;
    this.readers = startReader && new ReaderLane(startReader, { clock, observer });
    this.#data = new StoreData({
      engine,
      latin1: (bytes) => kernels.latin1(bytes),
      cacheBytesMax,
      compactionKeys,
      onDamage: (error) => this.#setDamaged(error),
    });
    this.leases = this.#data.leases;
    this.mvcc = this.#data.mvcc;
  }

  // Can be read at any time

  /** False during the installation of a snapshot, and after a failed one (kv-store/no-read-in-install). */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** The DATA_CORRUPT error that was found in this copy, if any (kv-store/stop-if-corrupt). */
  get damage(): AlthingError | undefined {
    return this.#damage;
  }

  /** How often a snapshot has begun to replace the state. */
  get era(): number {
    return this.#era;
  }

  get revision(): number {
    return this.mvcc.revision;
  }

  /** The last revision that listeners were notified of. Equal to `revision` except during `apply` and `restore`. */
  get publishedRevision(): number {
    return this.#published;
  }

  /** Reads at a lower revision are rejected. −1: nothing was compacted yet. */
  get compactRevision(): number {
    return this.mvcc.compactRevision;
  }

  /** No timestamp above this was ever issued. */
  get timestampBound(): number {
    return this.#data.timestampBound;
  }

  /** kv-store/no-read-in-install: the installation of a snapshot replaces the object, so do not cache it. */
  get directory(): Pick<DirectoryState, "version" | "get" | "list"> {
    return this.#data.directory;
  }

  /** While a snapshot is being installed: the keys received so far. */
  get keyCount(): number {
    return this.mvcc.keyCount;
  }

  get alarms(): readonly AlarmMember[] {
    return this.#data.alarms.all;
  }

  // Needs a complete and intact state

  /** Throws if the copy is corrupt. Reading during an installation is a bug of the caller. */
  #checkReadable(): void {
    if (this.#damage !== undefined) throw this.#damage;
    assert(this.#isComplete, "kv-store/no-read-in-install: the state is not read while a snapshot is being installed");
  }

  range(request: RangeRequest): RangeResult {
    this.#checkReadable();
    return range(this.mvcc, request);
  }

  /** Lists one level of the keys as a tree, for browsing. */
  folder(request: Parameters<typeof folderPage>[1]): FolderPage {
    this.#checkReadable();
    return folderPage((from, to) => this.mvcc.entries(from, to), request);
  }

  readTxn(request: TxnRequest): TxnResult {
    this.#checkReadable();
    return readTxn(this.mvcc, request);
  }

  /**
   * kv-store/no-read-in-install for a sliced read. Returns REPLACED if a snapshot began to replace the state before the
   * read ended. The caller must then restart it, once the new state is complete.
   */
  *inSlices<T>(begin: () => Steps<T>): Steps<T | typeof REPLACED> {
    if (!this.#isComplete) return REPLACED;
    this.#checkReadable();
    const era = this.#era;
    const steps = begin();
    try {
      for (;;) {
        const step = steps.next();
        if (step.done === true) return step.value;
        yield;
        if (this.#damage !== undefined) throw this.#damage; // kv-store/stop-if-corrupt
        if (this.#era !== era) return REPLACED;
      }
    } finally {
      steps.return(undefined as T); // releases its resources, if it has not finished
    }
  }

  rangeInSlices(request: RangeRequest): Steps<RangeResult> {
    return rangeInSlices(this.mvcc, request, this.lane.meter);
  }

  readTxnInSlices(request: TxnRequest): Steps<TxnResult> {
    return readTxnInSlices(this.mvcc, request, this.lane.meter);
  }

  listen(listener: StoreListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Deletes some of the records that compactions made obsolete. True if more are left. */
  compactStep(): boolean {
    return this.#damage === undefined && this.mvcc.compactStep();
  }

  /** Bytes of the engine's file, and how many of them hold data. */
  size(): { readonly fileBytes: number; readonly usedBytes: number } {
    return this.#engine.size();
  }

  /**
   * A checksum of the history up to `revision` (0: the newest). Replicas with the same compacted revision return the
   * same value. Reads the whole history without yielding, so only tests call it; services use `hashInSlices`.
   */
  hash(revision: number, everything = false): HashResult {
    this.#checkReadable();
    this.mvcc.releaseAll();
    return runToEnd(checksum(this.#data, this.#kernels, { revision, everything }, unlimited));
  }

  /** A checksum of the whole replicated state, including leases, alarms and the directory. Also for tests. */
  hashAll(): number {
    return hashOf(this.hash(0, true));
  }

  /** `everything`: covers the whole replicated state. */
  hashInSlices(revision: number, everything = false): Steps<HashResult> {
    return checksum(this.#data, this.#kernels, { revision, everything }, this.lane.meter);
  }

  /** Plans the checksum of `hashInSlices` for the reader thread. */
  planHash(revision: number, everything = false): Planning<HashResult> {
    return planChecksum(this.#data, this.#kernels, { revision, everything }, this.lane.meter);
  }

  // StateMachine

  apply(bytes: Uint8Array, point: ApplyPoint): StoreResult {
    if (this.#damage !== undefined) return { type: "error", error: "CORRUPT" }; // kv-store/stop-if-corrupt
    if (bytes.length === 0) return { type: "error", error: "REQUEST_MALFORMED" };
    const body = new Uint8Array(bytes.buffer, bytes.byteOffset + 1, bytes.length - 1);
    try {
      const tag = bytes[0] ?? 0;
      if (isLarge(tag)) return runToEnd(largeCommand(this.#data, tag, body, point, unlimited));
      return smallCommand(this.#data, this.#kernels, tag, body, point);
    } catch (error) {
      return this.#failed(error);
    }
  }

  #failed(error: unknown): StoreResult {
    if (error instanceof BytesError) return { type: "error", error: "REQUEST_MALFORMED" };
    if (this.#damage === undefined || !hasCode(error, "DATA_CORRUPT")) throw error;
    // The other replicas execute the command, so kv-store/deterministic no longer holds on this one.
    // kv-store/stop-if-corrupt makes that harmless.
    return { type: "error", error: "CORRUPT" };
  }

  /** kv-store/sliced-command. Commands that may touch any number of keys. */
  applyInSlices(bytes: Uint8Array, point: ApplyPoint, meter: SliceMeter): Steps<StoreResult> | undefined {
    const tag = bytes[0];
    if (tag === undefined || !isLarge(tag) || this.#damage !== undefined) return undefined;
    return this.#suspendable(largeCommand(this.#data, tag, bytes.subarray(1), point, meter));
  }

  *#suspendable(steps: Steps<StoreResult>): Steps<StoreResult> {
    for (;;) {
      try {
        const step = steps.next();
        if (step.done === true) return step.value;
      } catch (error) {
        return this.#failed(error);
      }
      this.mvcc.isSuspended = true;
      yield;
      // kv-store/stop-if-corrupt: it stays suspended
      if (this.#damage !== undefined) return { type: "error", error: "CORRUPT" };
      this.mvcc.isSuspended = false;
    }
  }

  entryApplied(_index: LogIndex): void {
    if (this.#damage !== undefined) return;
    if (this.mvcc.compactionPending) {
      this.mvcc.compactStep(); // one step per entry, so that it also makes progress under load
      if (this.mvcc.compactionPending) for (const listener of this.#listeners) listener.compacting?.();
    }
    if (this.directory.version !== this.#publishedDirectory) {
      this.#publishedDirectory = this.directory.version;
      for (const listener of this.#listeners) listener.directoryChanged?.();
    }
    const to = this.revision;
    if (to === this.#published) return;
    const from = this.#published + 1;
    this.#published = to;
    for (const listener of this.#listeners) listener.published(from, to);
  }

  query(query: StoreQuery): StoreQueryResult {
    return query.type === "range" ? this.range(query.request) : this.readTxn(query.request);
  }

  // Snapshots and checkpoints

  snapshot(format?: SnapshotFormat): MachineSnapshot {
    this.#checkReadable();
    // Replicas delete old records at different times. Equal states must give equal bytes, so delete all of them now.
    if (this.mvcc.isSuspended || !this.mvcc.finishCompaction()) {
      // kv-store/sliced-command
      throw new AlthingError("GROUP_OVERLOADED", "Cannot open a snapshot now: a large change or read is under way");
    }
    const { lane, readers, era } = this;
    const parts = { kernels: this.#kernels, lane, readers, sliceUnits: this.#clock.sliceUnits };
    return freezeSnapshot(this.#data, { ...parts, isReplaced: () => this.#era !== era }, format);
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    if (this.#damage !== undefined) throw this.#damage; // an intact state must not go into a corrupt file
    this.#isComplete = false;
    this.#era++;
    this.#data.directory = await installSnapshot(this.#data, chunks, this.#write, this.#kernels);
    this.#isComplete = true;
    this.#stateLoaded();
    for (const listener of this.#listeners) listener.replaced();
  }

  /** Makes `revision` the newest and only readable one. For a restored state, before any node runs on it. */
  endHistory(revision: number): void {
    this.mvcc.endHistory(revision);
    this.#published = revision;
    while (this.mvcc.compactStep());
  }

  readonly durable: DurableState = {
    load: async () => {
      const meta = await loadCheckpoint(this.#data, this.#engine, () => this.lane.pause("load the store"));
      if (meta !== undefined) this.#stateLoaded();
      return meta;
    },
    checkpoint: async (meta) => {
      // kv-store/stop-if-corrupt: the log must keep the commands, because this copy cannot be trusted
      this.#checkReadable();
      assert(!this.mvcc.isSuspended, "kv-store/sliced-command: a checkpoint has whole commands only");
      await writeCheckpoint(this.#data, meta, this.#write, () => this.lane.pause("checkpoint"));
    },
    dirtyBytes: () => this.#data.dirtyBytes,
    reusableBytes: () => this.#engine.reusableBytes(),
    deletionBytes: () => DELETION_BYTES * (this.mvcc.recordCount + this.#data.history.dropCount),
  };

  #stateLoaded(): void {
    this.#published = this.revision;
    this.#publishedDirectory = this.directory.version;
    this.leases.announceReset();
  }

  /** A write can find corruption too, because it reads the pages that it reuses. */
  readonly #write = async (writes: readonly EngineWrite[]): Promise<void> => {
    try {
      await this.#engine.write(writes);
    } catch (error) {
      if (hasCode(error, "DATA_CORRUPT")) this.#setDamaged(error);
      throw error;
    }
  };

  #setDamaged(error: AlthingError): void {
    if (this.#damage !== undefined) return;
    this.#damage = error;
    this.#clock.afterIteration(() => {
      for (const listener of this.#listeners) listener.damaged?.(error);
    });
  }

  /** The changes of the revisions `from` to `to`, inclusive, without the first `fromSub` changes of `from`. */
  changes(from: number, to: number, fromSub = 0): Generator<HistoryRecord, void, undefined> {
    this.#checkReadable();
    return this.mvcc.changes(from, to, fromSub);
  }
}
