/**
 * One replica's copy of a tablet. Its changes since the last checkpoint are in memory. Older versions are in segments,
 * and the rows of transactions in the engine that all tablets of the node share. A commit writes nothing here, because
 * the group's log has it: a checkpoint writes the memtable as one segment.
 * Owns    the state, its checkpoints and snapshots; splitting it, merging a neighbour into it, and destroying it.
 * Leaves  the timing of these operations to the group and to the tablet's state machine; reads to `tablet-view.ts` and
 *         `transaction-rows.ts`; segments and garbage to `runs/`.
 * Source  Chang et al. 2006 (Bigtable), section 5.3, where both halves of a split share their parent's files.
 *
 * tablet-store/no-partial-write. No read sees a partial write: a memtable is dropped only together with adding its
 *     segment, and a time-sliced write becomes visible after its last slice.
 * tablet-store/exact-checkpoint. A checkpoint contains exactly the state at its call, with the group's metadata, in one
 *     atomic write.
 * tablet-store/disjoint-ranges. A parent and its child have disjoint key ranges, on disk too. The batch that
 *     takes the keys of a child from its parent also writes the child's head, and the child is not opened before this
 *     batch is durable (`tablet-split.ts` has an example).
 * tablet-store/old-copy-stays. While a snapshot is installed, the old copy stays complete on disk. The checkpoint that
 *     follows replaces it by the new one (`snapshot-installation.ts` has an example).
 * tablet-store/own-keys-only. A split removes the child's keys from the memtables and the manifest, also from those of
 *     a checkpoint in progress when it ends. A merge may bring these keys back without the deletions that hid them.
 * tablet-store/merged-history. A merge puts all versions of the neighbour into the memtable.
 */
import { assert } from "../base/assert.ts";
import { ByteReader, compareBytes } from "../base/bytes.ts";
import { hasCode } from "../base/errors.ts";
import type { GroupId } from "../base/ids.ts";
import { cachedLatin1 } from "../base/latin1-cache.ts";
import { runToEnd, type Steps } from "../base/slices.ts";
import { TIMESTAMP_ZERO, type Timestamp, timestamp } from "../base/timestamp.ts";
import { defaultLimits } from "../config/limits.ts";
import type { DurableState, MachineSnapshot } from "../group/state-machine.ts";
import type { Clock } from "../ports/clock.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { EngineReader, EngineWrite } from "../storage/engine/engine.ts";
import { type ExportedRange, type ExportRequest, packRange } from "./exported-range.ts";
import { containsKey, containsRange, EVERY_KEY, intersectRanges, isEmptyRange, type KeyRange } from "./key-range.ts";
import { Memtable } from "./memtable.ts";
import { flushSteps } from "./memtable-flush.ts";
import { type CompactionLimits, compactionLimitsFor } from "./runs/compaction-limits.ts";
import {
  bytesOf,
  clippedManifest,
  decodeManifest,
  EMPTY_MANIFEST,
  type Manifest,
  segmentsOf,
  withParts,
} from "./runs/manifest.ts";
import type { KeyCursor, ProvisionalRun, RunAddition, RunWriter } from "./runs/provisional-run.ts";
import { clipped, type SegmentPart } from "./runs/segment-list.ts";
import type { SegmentHold } from "./runs/segment-store.ts";
import { TabletCompaction } from "./runs/tablet-compaction.ts";
import { runCursorOf, stateViewOf, TabletManifests } from "./runs/tablet-manifests.ts";
import { WriteTurns } from "./runs/write-turns.ts";
import type { RangeTombstone, SharedEngine } from "./shared-engine.ts";
import { SnapshotInstallation } from "./snapshot-installation.ts";
import { STORED_KEY_BYTES_MAX, STORED_NAME_BYTES_MAX, TabletKeys } from "./stored-keys.ts";
import { storedValue } from "./stored-version.ts";
import { type TabletFork, writeFork } from "./tablet-fork.ts";
import { headRemoval, headSegments, headWrites, type TabletHead } from "./tablet-head.ts";
import { type PendingSplit, type TabletSplit, writeChild } from "./tablet-split.ts";
import type {
  MergeableTablet,
  MergedRow,
  RowSpace,
  ShortRows,
  ShortScanOptions,
  Version,
  VersionScanOptions,
} from "./tablet-state.ts";
import { digestSteps, type Measure, measureOf, type TabletDigest } from "./tablet-statistics.ts";
import {
  contentBytesOf,
  decodeTablet,
  encodeTablet,
  packTablet,
  type StateView,
  unpackTablet,
} from "./tablet-stream.ts";
import { TabletView } from "./tablet-view.ts";
import { RowChanges, RowView } from "./transaction-rows.ts";

/** Changed rows that a checkpoint encodes between two yields to the event loop. */
const SLICE_ROWS = 4_096;
/** Of provisional runs, including those that a checkpoint is writing. */
const UNSAVED_RUN_BYTES_MAX = 12 * 1024 * 1024;

export interface TabletStoreOptions {
  readonly tablet: GroupId;
  /** The initial range, if the node has no data of the tablet yet. Otherwise the range on disk is used. */
  readonly range: KeyRange;
  readonly sharedEngine: SharedEngine;
  readonly kernels: Kernels;
  readonly clock: Clock;
  /** Default: those for the default `dirtyBytesMax`. */
  readonly compaction?: CompactionLimits | undefined;
  /** Used instead of the head in the engine (`format-14.ts`). Such a store writes no checkpoint. */
  readonly converted?: { readonly head: TabletHead; readonly manifest: Manifest };
}

/** The store can be read and written only while it is `ready`. */
type Phase = "ready" | "installing" | "destroyed";

/** The changes that one checkpoint writes. */
interface Changes {
  readonly versions: Memtable;
  readonly rows: RowChanges;
}

/** The changes of the checkpoint in progress, as far as a split has left them to this tablet. */
interface Frozen extends Changes {
  readonly range: KeyRange;
}

interface Views {
  readonly versions: TabletView;
  readonly rows: RowView;
}

/** Views that later writes do not affect. */
interface FrozenViews extends Views {
  readonly hold: SegmentHold;
}

const noChanges = (): Changes => ({ versions: new Memtable(), rows: new RowChanges() });

export class TabletStore implements MergeableTablet {
  readonly tablet: GroupId;
  readonly #engine: SharedEngine;
  readonly #kernels: Kernels;
  readonly #latin1: (bytes: Uint8Array) => string;
  readonly #pause: () => Promise<void>;
  readonly #limits: CompactionLimits;
  readonly #manifests: TabletManifests;
  readonly #compaction: TabletCompaction;
  readonly #turns = new WriteTurns();
  #phase: Phase = "ready";
  #horizon: Timestamp;
  #range: KeyRange;
  #keys: TabletKeys;
  #live: Changes = noChanges();
  #frozen: Frozen | undefined;
  #views: Views;
  /** The state before the time-sliced write in progress. */
  #sliced: FrozenViews | undefined;
  /** The same; set only between its slices. */
  #before: FrozenViews | undefined;
  /** Of the last checkpoint; undefined: there is none. */
  #savedStorageId: number | undefined;
  /** The metadata of the last checkpoint, until the group has loaded it. */
  #meta: Uint8Array | undefined;
  /** Covers the rows of a snapshot that no checkpoint contains yet. */
  #installed: RangeTombstone | undefined;
  #splits: PendingSplit[] = [];
  #isDiskFull = false;
  /** Children that this replica has split off and that may not be opened yet. */
  readonly #pendingChildren = new Set<GroupId>();

  /** Opens what the engine has of the tablet, or an empty one. Throws DATA_CORRUPT, DATA_NEWER. */
  constructor({ tablet, range, sharedEngine, kernels, clock, compaction, converted }: TabletStoreOptions) {
    assert(!isEmptyRange(range), "a tablet holds some keys");
    this.tablet = tablet;
    this.#engine = sharedEngine;
    this.#kernels = kernels;
    this.#latin1 = (bytes) => kernels.latin1(bytes);
    this.#pause = () => new Promise((resolve) => clock.afterIteration(resolve));
    const head = converted?.head ?? sharedEngine.head(tablet);
    assert(head?.pieces === undefined, "format-14/converted-first: a tablet is opened after its conversion", {
      tablet,
    });
    this.#range = head?.range ?? range;
    this.#horizon = head?.horizon ?? TIMESTAMP_ZERO;
    this.#keys = new TabletKeys(head?.storageId ?? sharedEngine.newStorageId(), tablet);
    this.#savedStorageId = head?.storageId;
    this.#meta = head?.meta;
    const store = sharedEngine.segments;
    const manifest =
      converted?.manifest ??
      (head && decodeManifest(new ByteReader(head.manifest), (id, bytes) => store.open(id, bytes, kernels)));
    this.#manifests = new TabletManifests(manifest ?? EMPTY_MANIFEST, {
      store,
      kernels,
      range: () => this.#range,
      horizon: () => this.#horizon,
      requireReady: () => this.#requireReady(),
      changed: () => this.#renewVersions(),
    });
    this.#limits = compaction ?? compactionLimitsFor(defaultLimits.dirtyBytesMax);
    this.#compaction = new TabletCompaction(head && manifest && { head, manifest, generation: 0 }, {
      engine: sharedEngine,
      manifests: this.#manifests,
      turns: this.#turns,
      kernels,
      limits: this.#limits,
      pause: this.#pause,
    });
    this.#views = this.#liveViews();
  }

  // Reads and writes

  get range(): KeyRange {
    return this.#range;
  }

  get horizon(): Timestamp {
    return this.#horizon;
  }

  /** An estimate of the size of keys and values, garbage and provisional runs included. */
  get sizeBytes(): number {
    return this.memtableBytes + bytesOf(this.#manifests.live);
  }

  /** The part of `sizeBytes` that is in no segment yet. */
  get memtableBytes(): number {
    return this.#changes.reduce((sum, { versions }) => sum + versions.dataBytes, 0);
  }

  /** No version is later. */
  get newest(): Timestamp {
    const stored = this.#manifests.live.committed.newest;
    return timestamp(Math.max(stored, ...this.#changes.map(({ versions }) => versions.newest)));
  }

  /** True if the last checkpoint failed because the disk is full. */
  get isDiskFull(): boolean {
    return this.#isDiskFull;
  }

  /** False while a snapshot is being installed, and after `destroy`: then the tablet is neither read nor written. */
  get isReady(): boolean {
    return this.#phase === "ready";
  }

  get(key: Uint8Array, at: Timestamp): Version | undefined {
    return (this.#before ?? this.#views).versions.get(key, at);
  }

  latest(key: Uint8Array, from?: Timestamp): Version | undefined {
    return (this.#before ?? this.#views).versions.latest(key, from);
  }

  scan(range: KeyRange, options: VersionScanOptions): Iterable<readonly [key: Uint8Array, version: Version]> {
    return (this.#before ?? this.#views).versions.scan(range, options);
  }

  shortScan(range: KeyRange, options: ShortScanOptions): ShortRows | undefined {
    return (this.#before ?? this.#views).versions.shortScan(range, options);
  }

  changed(range: KeyRange, after: Timestamp, upTo: Timestamp, keysMax?: number): Uint8Array | undefined {
    return (this.#before ?? this.#views).versions.changed(range, after, upTo, keysMax);
  }

  row(space: RowSpace, key: Uint8Array): Uint8Array | undefined {
    if (space === "intent") this.#requireOwn(key);
    return (this.#before ?? this.#views).rows.row(space, key);
  }

  rows(space: RowSpace, range?: KeyRange): Iterable<readonly [key: Uint8Array, bytes: Uint8Array]> {
    return (this.#before ?? this.#views).rows.rows(space, range);
  }

  get runs(): readonly ProvisionalRun[] {
    return (this.#before ?? this.#views).versions.manifest.runs;
  }

  runCursor(owner: string, range: KeyRange, reverse?: boolean): KeyCursor {
    return runCursorOf((this.#before ?? this.#views).versions.manifest, owner, range, reverse);
  }

  addToRun(owner: string, addition: RunAddition): boolean {
    return this.#manifests.addToRun(owner, addition);
  }

  setRunMeta(owner: string, meta: Uint8Array): void {
    this.#manifests.setRunMeta(owner, meta);
  }

  widenRun(owner: string, span: ProvisionalRun["span"], meta: Uint8Array): void {
    this.#manifests.widenRun(owner, span, meta);
  }

  discardFromRun(owner: string, discard: Parameters<RunWriter["discardFromRun"]>[1]): void {
    this.#manifests.discardFromRun(owner, discard);
  }

  commitRun(owner: string, at: Timestamp): void {
    this.#manifests.commitRun(owner, at);
  }

  abortRun(owner: string): void {
    this.#manifests.abortRun(owner);
  }

  clearRange(range: KeyRange): void {
    this.#manifests.clearRange(range);
  }

  putVersion(key: Uint8Array, version: Version): void {
    this.#requireReady();
    assert(
      version.timestamp > this.#horizon,
      "tablet-state/above-horizon: nothing is put at or below the horizon",
      version.timestamp,
    );
    assert(key.length <= STORED_KEY_BYTES_MAX, "a key within the limit", key.length);
    this.#requireOwn(key);
    this.#live.versions.put(key, version.timestamp, version.value);
  }

  setRow(space: RowSpace, key: Uint8Array, bytes: Uint8Array | undefined): void {
    this.#requireReady();
    const bytesMax = space === "intent" ? STORED_KEY_BYTES_MAX : STORED_NAME_BYTES_MAX;
    assert(key.length <= bytesMax, "a row's name within the limit", { space, length: key.length });
    const { rows } = this.#live;
    const name = cachedLatin1(key, this.#latin1);
    if (space === "intent") this.#requireOwn(key);
    if (space === "intent" && bytes === undefined) {
      // Most intents are resolved before a checkpoint. Their deletion markers would slow down every scan until then.
      rows.drop(space, name);
      if (this.#views.rows.row(space, key) === undefined) return;
    }
    rows.set(space, name, key, bytes);
  }

  /**
   * Runs `steps`, which read and write versions and rows. They see their own writes; between them other readers see the
   * state before the first (tablet-store/no-partial-write). No checkpoint may begin meanwhile, and only `restore` may
   * end them early.
   */
  *asOneWrite<T>(steps: Steps<T>): Steps<T> {
    const sliced = this.#freezeViews(this.#engine);
    this.#sliced = sliced;
    for (;;) {
      this.#before = undefined;
      const step = steps.next();
      if (step.done === true) {
        this.#endSlicedWrite();
        return step.value;
      }
      this.#before = sliced;
      yield;
    }
  }

  #endSlicedWrite(): void {
    this.#sliced?.hold.release();
    this.#sliced = undefined;
    this.#before = undefined;
  }

  #requireReady(): void {
    if (this.#phase !== "ready") assert(false, "a tablet is used while it is ready", [this.tablet, this.#phase]);
  }

  #requireOwn(key: Uint8Array): void {
    assert(containsKey(this.#range, key), "tablet-state/within-range: a key of another tablet");
  }

  /** The newest first. */
  get #changes(): readonly Changes[] {
    return this.#frozen === undefined ? [this.#live] : [this.#live, this.#frozen];
  }

  #liveViews(): Views {
    const changes = this.#changes;
    const memtables = changes.map(({ versions }) => versions.live);
    return {
      versions: new TabletView(this.#range, this.#horizon, memtables, this.#manifests.live),
      rows: new RowView(
        changes.map(({ rows }) => rows),
        this.#engine,
        this.#keys,
        this.#latin1,
      ),
    };
  }

  /** For a change of the manifest or the horizon, after which the cached intents are still valid. */
  #renewVersions(): void {
    this.#views = { versions: this.#liveViews().versions, rows: this.#views.rows };
  }

  /** `engine` must not show the rows of a checkpoint that begins later. */
  #freezeViews(engine: EngineReader): FrozenViews {
    const hold = this.#engine.segments.hold();
    const changes = this.#changes;
    const memtables = changes.map(({ versions }) => versions.view());
    return {
      versions: new TabletView(this.#range, this.#horizon, memtables, this.#manifests.live),
      rows: new RowView(
        changes.map(({ rows }) => rows.view()),
        engine,
        this.#keys,
        this.#latin1,
      ),
      hold,
    };
  }

  /** A frozen view of the visible state, for reads that span several event-loop iterations. */
  #freeze(): Views & { readonly close: () => void } {
    this.#requireReady();
    const engine = this.#engine.snapshot();
    const before = this.#before;
    const views = before === undefined ? this.#freezeViews(engine) : { ...before, rows: before.rows.on(engine) };
    // The segments of a time-sliced write's readers may have become unused since it began.
    const hold = before === undefined ? views.hold : this.#engine.segments.hold(before.hold);
    const close = (): void => {
      hold.release();
      engine.close();
    };
    return { ...views, close };
  }

  /**
   * Packs a range for a reader thread. undefined: this replica cannot serve the range at that timestamp. The range may
   * include part of a time-sliced write, but never a visible one: the leader blocks a read behind any write in flight
   * at or below its timestamp.
   */
  exportRange(request: ExportRequest): ExportedRange | undefined {
    const keys = this.#keys; // a snapshot replaces them
    const canServe = (): boolean =>
      this.isReady &&
      this.#keys === keys &&
      (request.history?.after ?? request.at) >= this.#horizon &&
      containsRange(this.#range, request.range);
    if (!canServe()) return undefined;
    const { stored, ...packed } = packRange(this.#views.versions, request, this.#kernels);
    return { ...packed, isStillValid: () => canServe() && stored.every((id) => this.#engine.segments.isUsed(id)) };
  }

  // Checkpoints

  readonly durable: DurableState = {
    load: async () => {
      const meta = this.#meta;
      this.#meta = undefined;
      return meta;
    },
    checkpoint: (meta) => this.#checkpoint(meta),
    // A child waits for the next checkpoint (tablet-store/disjoint-ranges), so one is due immediately.
    dirtyBytes: () =>
      this.#splits.length > 0
        ? Number.MAX_SAFE_INTEGER
        : this.#changes.reduce(
            (sum, { versions, rows }) => sum + versions.memoryBytes + rows.bytes,
            this.#manifests.dirtyBytes,
          ),
    reusableBytes: () => this.#engine.reusableBytes(),
  };

  get isBehind(): boolean {
    return this.#isSaving && this.#manifests.dirtyBytes > UNSAVED_RUN_BYTES_MAX;
  }

  get #isSaving(): boolean {
    return this.#frozen !== undefined;
  }

  async #checkpoint(meta: Uint8Array): Promise<void> {
    this.#requireReady();
    assert(!this.#isSaving, "one checkpoint at a time");
    assert(this.#before === undefined, "tablet-store/exact-checkpoint: no checkpoint has a part of a write");
    const [engine, manifests, splits, installed] = [this.#engine, this.#manifests, this.#splits, this.#installed];
    const { tablet, range, horizon } = this;
    const { generation, dirtyBytes } = manifests;
    const { storageId } = this.#keys;
    const replaced = this.#savedStorageId === storageId ? undefined : this.#savedStorageId;
    const oldCopy = replaced === undefined ? undefined : engine.createStorageTombstone(replaced);
    const encoding = this.#encodeChanges(this.#views.versions, this.#live.rows);
    manifests.saving = manifests.live;
    const turn = this.#turns.enter(); // compaction/excludes-checkpoints
    this.#frozen = { ...this.#live, range };
    this.#live = noChanges();
    this.#splits = [];
    this.#views = this.#liveViews();
    try {
      let step = encoding.next();
      for (; step.done !== true; step = encoding.next()) await this.#pause();
      const { parts, writes } = step.value;
      if (turn.ready !== undefined) await turn.ready;
      const manifest = withParts(manifests.saving, parts);
      const head = { tablet, storageId, range, horizon, meta, ...headSegments(manifest) };
      const listed = [manifest, ...splits.flatMap(({ child }) => child?.manifest ?? [])];
      const segments = new Set(listed.flatMap((each) => [...segmentsOf(each)]));
      await engine.write([
        ...writes,
        ...splits.flatMap((split) => split.writes),
        ...engine.segments.writesOf(segments),
        ...headWrites(head, this.#compaction.saved?.head),
        ...(installed === undefined ? [] : [engine.tombstoneRemoval(installed)]),
        ...(oldCopy?.writes ?? []),
      ]);
      engine.segments.markSaved(segments);
      engine.segments.setUsed(tablet, head.segments);
      for (const { tablet: id, child } of splits)
        if (child) engine.segments.setUsed(id, headSegments(child.manifest).segments);
      this.#compaction.saved = { head, manifest, generation };
      // tablet-store/no-partial-write, tablet-store/own-keys-only
      const own = this.#frozen.range;
      manifests.live = withParts(
        manifests.live,
        parts.flatMap((part) => clipped(part, own)),
      );
    } catch (error) {
      this.#isDiskFull = hasCode(error, "DISK_FULL");
      const { versions, rows } = this.#frozen;
      versions.putAll(this.#live.versions, EVERY_KEY);
      rows.putAll(this.#live.rows);
      this.#live = { versions, rows };
      this.#splits = [...splits, ...this.#splits];
      throw error;
    } finally {
      manifests.saving = undefined;
      this.#frozen = undefined;
      this.#views = this.#liveViews();
      turn.leave();
    }
    manifests.unpin();
    manifests.dirtyBytes -= dirtyBytes;
    if (dirtyBytes > 0) engine.segments.onWork?.();
    this.#savedStorageId = storageId;
    this.#installed = undefined;
    this.#isDiskFull = false;
    if (oldCopy !== undefined) engine.scheduleDeletion(oldCopy);
    for (const { tablet: id, child } of splits) {
      this.#pendingChildren.delete(id);
      child?.onDurable();
    }
  }

  *#encodeChanges(view: TabletView, rows: RowChanges): Steps<{ parts: readonly SegmentPart[]; writes: EngineWrite[] }> {
    const parts = yield* this.#flushSteps(view, view.range);
    const writes: EngineWrite[] = [];
    for (const write of rows.writes(this.#keys)) if (writes.push(write) % SLICE_ROWS === 0) yield;
    return { parts, writes };
  }

  #flushSteps(view: TabletView, range: KeyRange): Steps<readonly SegmentPart[]> {
    return flushSteps(view, range, { store: this.#engine.segments, kernels: this.#kernels, limits: this.#limits });
  }

  // Snapshots

  /** The replicated state as it is now. The caller closes it. Throws GROUP_OVERLOADED if too many are open. */
  freezeState(): { readonly state: StateView; readonly close: () => void } {
    const { versions, rows, close } = this.#freeze();
    return { state: stateViewOf(versions, rows), close };
  }

  /** A frozen state. The caller closes it. */
  snapshot(): MachineSnapshot {
    const { state, close } = this.freezeState();
    return { chunks: () => encodeTablet(state, this.#kernels, this.#pause), close };
  }

  /** Installs a snapshot. If that fails half-way, this replica is unusable until another call has succeeded. */
  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    assert(this.#phase !== "destroyed" && !this.#isSaving, "a snapshot is not installed during a checkpoint");
    this.#phase = "installing";
    await this.#stopCompaction();
    const engine = this.#engine;
    // No checkpoint contains the earlier snapshot, and this one replaces it.
    if (this.#installed !== undefined) engine.scheduleDeletion(this.#installed);
    const keys = new TabletKeys(engine.newStorageId(), this.tablet);
    const tombstone = engine.createStorageTombstone(keys.storageId);
    await engine.write(tombstone.writes);
    const install = new SnapshotInstallation(keys, engine, this.#kernels, this.#limits);
    try {
      await decodeTablet(chunks, install, this.#kernels);
      await install.finish();
    } catch (error) {
      engine.segments.unpin(install.pinned);
      engine.scheduleDeletion(tombstone);
      throw error;
    }
    this.#installed = tombstone;
    this.#keys = keys;
    this.#range = install.range;
    this.#horizon = install.horizon;
    this.#live = noChanges();
    this.#splits = [];
    this.#pendingChildren.clear();
    this.#phase = "ready";
    this.#manifests.unpin();
    this.#manifests.keepPinned(install.pinned);
    this.#manifests.replace(install.manifest);
    this.#views = this.#liveViews();
  }

  /** Abandons a compaction step, and waits for it if it is writing a head. Also abandons a time-sliced write. */
  async #stopCompaction(): Promise<void> {
    this.#manifests.generation++;
    this.#endSlicedWrite();
    const turn = this.#turns.enter();
    await turn.ready;
    turn.leave();
  }

  // Split, merge and destroy

  /** A child was split off here and is not durable yet: it would be lost with this replica. */
  get hasPendingSplits(): boolean {
    return this.#pendingChildren.size > 0;
  }

  /** Whether `tablet` was split off here and may be opened after the next checkpoint (tablet-store/disjoint-ranges). */
  isPendingChild(tablet: GroupId): boolean {
    return this.#pendingChildren.has(tablet);
  }

  /** Splits off the keys from `at` on, immediately. The child may be opened after the next checkpoint. */
  split(child: TabletSplit): void {
    this.#requireReady();
    const { at, tablet } = child;
    const { from, to } = this.range;
    assert(containsKey(this.range, at) && compareBytes(at, from) > 0, "a tablet is split between its keys");
    assert(tablet !== this.tablet, "a child has another id than its parent", { tablet });
    const range: KeyRange = { from: at.slice(), to };
    const own: KeyRange = { from, to: range.from };
    const manifestOf = (): Manifest =>
      withParts(clippedManifest(this.#manifests.live, range), runToEnd(this.#flushSteps(this.#views.versions, range)));
    const pending = writeChild(child, this, { engine: this.#engine, range, manifestOf });
    this.#splits.push(pending);
    if (pending.child !== undefined) this.#pendingChildren.add(tablet);
    // tablet-store/own-keys-only
    this.#range = own;
    this.#live = withinRange(this.#live, own);
    if (this.#frozen !== undefined) {
      const range = intersectRanges(this.#frozen.range, own) ?? own; // both begin at `from`
      this.#frozen = { ...withinRange(this.#frozen, own), range };
    }
    this.#manifests.replace(clippedManifest(this.#manifests.live, own));
  }

  /** As `writeFork`. A checkpoint must have saved the versions up to `child.at`. */
  fork(child: TabletFork): Promise<void> {
    this.#requireReady();
    const isReadable = child.at >= this.#horizon && containsRange(this.#range, child.range);
    assert(isReadable, "tablet-fork/same-state: the parent has the snapshot", { tablet: child.tablet });
    return writeFork(this.#engine, this.#manifests.live, child);
  }

  contentBytes(bytesMax: number): number {
    return contentBytesOf(stateViewOf(this.#views.versions, this.#views.rows), bytesMax);
  }

  pack(): Uint8Array {
    return packTablet(stateViewOf(this.#views.versions, this.#views.rows), this.#kernels);
  }

  /** tablet-store/merged-history */
  mergeRight(packed: Uint8Array): readonly MergedRow[] | undefined {
    this.#requireReady();
    const content = unpackTablet(packed, this.#kernels);
    const { to } = this.range;
    if (content === undefined || content.horizon !== this.#horizon) return undefined;
    if (to === undefined || compareBytes(to, content.range.from) !== 0) return undefined;
    this.#range = { from: this.#range.from, to: content.range.to };
    this.#renewVersions();
    const others: MergedRow[] = [];
    // The oldest version of a key first, because a memtable copies the links of later ones.
    for (const row of content.rows.toReversed())
      if (row.type === "version") this.#live.versions.put(row.key, row.timestamp, storedValue(row.stored));
    for (const row of content.rows) {
      if (row.type === "intent") this.setRow("intent", row.key, row.bytes);
      else if (row.type !== "version") others.push({ space: row.type, key: row.key, bytes: row.bytes });
    }
    return others;
  }

  /** Destroys this node's copy durably; GC deletes the rows later. Not allowed during a checkpoint. */
  async destroy(): Promise<void> {
    assert(!this.#isSaving, "a tablet is not destroyed during a checkpoint");
    this.#phase = "destroyed";
    await this.#stopCompaction();
    const storageId = this.#savedStorageId;
    const installed = this.#installed;
    this.#installed = undefined;
    if (installed !== undefined) this.#engine.scheduleDeletion(installed);
    if (storageId === undefined) return this.#manifests.unpin();
    const tombstone = this.#engine.createStorageTombstone(storageId);
    await this.#engine.write([...headRemoval(this.tablet), ...tombstone.writes]);
    this.#engine.scheduleDeletion(tombstone);
    this.#engine.segments.setUsed(this.tablet, []);
    this.#manifests.unpin();
  }

  // Garbage collection

  raiseHorizon(horizon: Timestamp): void {
    this.#requireReady();
    if (horizon <= this.#horizon) return;
    this.#horizon = horizon;
    this.#renewVersions();
  }

  /** One bounded step of compaction. Returns true if there may be more to do now. One call at a time. */
  async gcStep(): Promise<boolean> {
    this.#requireReady();
    return (await this.#compaction.step()) && this.isReady;
  }

  // Statistics

  /** A checksum of the replicated state, or of the versions and intents in `range`. Equal for equal states. */
  async digest(range?: KeyRange): Promise<TabletDigest> {
    const { state, close } = this.freezeState();
    try {
      for (const steps = digestSteps(state, range, this.#kernels); ; await this.#pause()) {
        const step = steps.next();
        if (step.done === true) return step.value;
      }
    } finally {
      close();
    }
  }

  /** Measures the content and finds its middle key. */
  async measure(): Promise<Measure> {
    const { versions, close } = this.#freeze();
    try {
      return await measureOf(versions, this.#pause);
    } finally {
      close();
    }
  }
}

/** The same changes, with only the versions in `range`. */
function withinRange({ versions: all, rows }: Changes, range: KeyRange): Changes {
  const versions = new Memtable();
  versions.putAll(all, range);
  return { versions, rows };
}
