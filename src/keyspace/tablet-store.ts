/**
 * One replica's copy of a tablet. Its changes since the last checkpoint are in memory; everything before is in the
 * storage engine that all tablets of the node share. A commit writes nothing here, because the group's log has it:
 * checkpoints write in large batches.
 * Owns    the state, its checkpoints and snapshots; splitting it, merging a neighbour into it, and destroying it.
 * Leaves  the timing of these operations to the group and to the tablet's state machine; the pieces to
 *         `tablet-pieces.ts`, GC to `tablet-gc.ts`, segments to `runs/`.
 * Source  a split without a copy follows Bigtable (Chang et al. 2006, section 5.3), where both halves share their
 *         parent's files. The layout of versions is our own (`stored-keys.ts`).
 *
 * tablet-store/no-partial-write. No read sees a partial write: a memtable is dropped only after the engine shows what
 *     it contained, and a time-sliced write becomes visible after its last slice.
 * tablet-store/exact-checkpoint. A checkpoint contains exactly the state at its call, with the group's metadata, in one
 *     atomic write.
 * tablet-store/disjoint-ranges. Tablets that share a storage id have disjoint key ranges, on disk too. The batch that
 *     takes the keys of a child from its parent also writes the child's head, and the child is not opened before this
 *     batch is durable (`tablet-split.ts` has an example).
 * tablet-store/old-copy-stays. While a snapshot is installed, the old copy stays complete on disk. The checkpoint that
 *     follows replaces it by the new one (`snapshot-installation.ts` has an example).
 * tablet-store/merged-piece. The keys that come with a merge become a piece under a storage id of its own
 *     (`tablet-piece.ts`). Each key comes with all its versions in one checkpoint, so that what GC has learned about a
 *     key stays true.
 */
import { assert } from "../base/assert.ts";
import { ByteReader, compareBytes } from "../base/bytes.ts";
import { hasCode } from "../base/errors.ts";
import type { GroupId } from "../base/ids.ts";
import type { Steps } from "../base/slices.ts";
import { TIMESTAMP_BYTES, TIMESTAMP_ZERO, type Timestamp, timestamp } from "../base/timestamp.ts";
import { defaultLimits } from "../config/limits.ts";
import type { DurableState, MachineSnapshot } from "../group/state-machine.ts";
import type { Clock } from "../ports/clock.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { EngineReader } from "../storage/engine/engine.ts";
import { type CheckpointBatch, checkpointWrites } from "./checkpoint-writes.ts";
import { type ExportedRange, type ExportRequest, packRange } from "./exported-range.ts";
import { containsKey, containsRange, isEmptyRange, type KeyRange } from "./key-range.ts";
import type { MemtableView } from "./memtable.ts";
import { type CompactionLimits, compactionLimitsFor } from "./runs/compaction-limits.ts";
import { LayeredView } from "./runs/layered-view.ts";
import {
  affectsVersions,
  bytesOf,
  clippedManifest,
  decodeManifest,
  EMPTY_MANIFEST,
  type Manifest,
  newestIn,
  segmentsOf,
} from "./runs/manifest.ts";
import type { KeyCursor, ProvisionalRun, RunAddition, RunWriter } from "./runs/provisional-run.ts";
import { TabletCompaction } from "./runs/tablet-compaction.ts";
import { runCursorOf, stateViewOf, TabletManifests } from "./runs/tablet-manifests.ts";
import { WriteTurns } from "./runs/write-turns.ts";
import type { RangeTombstone, SharedEngine } from "./shared-engine.ts";
import { SizeEstimate } from "./size-estimate.ts";
import { SnapshotInstallation } from "./snapshot-installation.ts";
import { type EngineSpan, headKey, STORED_KEY_BYTES_MAX, STORED_NAME_BYTES_MAX, TabletKeys } from "./stored-keys.ts";
import { versionBytes } from "./stored-version.ts";
import { TabletGc } from "./tablet-gc.ts";
import { encodeHead, headSegments } from "./tablet-head.ts";
import { TabletPiece } from "./tablet-piece.ts";
import { TabletPieces } from "./tablet-pieces.ts";
import { type PendingSplit, type TabletSplit, writeChild } from "./tablet-split.ts";
import type { MergeableTablet, MergedRow, RowSpace, Version, VersionScanOptions } from "./tablet-state.ts";
import { digestSteps, type Measure, measureOf, type TabletDigest } from "./tablet-statistics.ts";
import {
  contentBytesOf,
  decodeTablet,
  encodeTablet,
  packTablet,
  type StateView,
  unpackTablet,
} from "./tablet-stream.ts";
import type { ContentView } from "./tablet-view.ts";

export interface TabletStoreOptions {
  readonly tablet: GroupId;
  /** The initial range, if the node has no data of the tablet yet. Otherwise the range on disk is used. */
  readonly range: KeyRange;
  readonly sharedEngine: SharedEngine;
  readonly kernels: Kernels;
  readonly clock: Clock;
  /** Default: those for the default `dirtyBytesMax`. */
  readonly compaction?: CompactionLimits | undefined;
}

/** The store can be read and written only while it is `ready`. */
type Phase = "ready" | "installing" | "destroyed";

/** A snapshot that no checkpoint contains yet. */
interface Installed {
  /** Covers the snapshot's own rows until the checkpoint. */
  readonly tombstone: RangeTombstone;
  readonly oldSpans: readonly EngineSpan[];
}

type LayersOf = (piece: TabletPiece) => readonly MemtableView[];

interface SlicedWrite {
  view: ContentView;
  layersOf: LayersOf;
  /** Releases the segments that its cursors may read. */
  readonly release: () => void;
}

export class TabletStore implements MergeableTablet {
  readonly tablet: GroupId;
  readonly #engine: SharedEngine;
  readonly #kernels: Kernels;
  readonly #latin1: (bytes: Uint8Array) => string;
  readonly #pause: () => Promise<void>;
  readonly #gc: TabletGc;
  readonly #limits: CompactionLimits;
  readonly #manifests: TabletManifests;
  readonly #compaction: TabletCompaction;
  readonly #turns = new WriteTurns();
  #phase: Phase = "ready";
  #horizon: Timestamp;
  #pieces: TabletPieces;
  #view: ContentView;
  /** The state before the time-sliced write in progress. */
  #sliced: SlicedWrite | undefined;
  /** The same; set only between its slices. */
  #before: SlicedWrite | undefined;
  /** The names of the first key and of the end. */
  #from = "";
  #to: string | undefined;
  #size: SizeEstimate;
  /** The last checkpoint; `spans` undefined: there is none. */
  #saved: { readonly horizon: Timestamp; readonly spans: readonly EngineSpan[] | undefined };
  /** The metadata of the last checkpoint, until the group has loaded it. */
  #meta: Uint8Array | undefined;
  #installed: Installed | undefined;
  #splits: PendingSplit[] = [];
  #isDiskFull = false;
  /** Children that this replica has split off and that may not be opened yet. */
  readonly #pendingChildren = new Set<GroupId>();

  /** Opens what the engine has of the tablet, or an empty one. Throws DATA_CORRUPT, DATA_NEWER. */
  constructor({ tablet, range, sharedEngine, kernels, clock, compaction }: TabletStoreOptions) {
    assert(!isEmptyRange(range), "a tablet holds some keys");
    this.tablet = tablet;
    this.#engine = sharedEngine;
    this.#kernels = kernels;
    this.#latin1 = (bytes) => kernels.latin1(bytes);
    this.#pause = () => new Promise((resolve) => clock.afterIteration(resolve));
    this.#gc = new TabletGc(sharedEngine, this.#latin1, compaction?.gcVersions);
    const head = sharedEngine.head(tablet);
    const empty = { tablet, range, more: [], horizon: TIMESTAMP_ZERO, newest: TIMESTAMP_ZERO, sizeBytes: 0 };
    const { horizon, sizeBytes, ...pieces } = head ?? { ...empty, storageId: sharedEngine.newStorageId() };
    this.#pieces = TabletPieces.fromHead(pieces);
    this.#horizon = horizon;
    this.#size = new SizeEstimate(sizeBytes);
    this.#saved = { horizon, spans: head === undefined ? undefined : this.#pieces.spans() };
    this.#meta = head?.meta;
    const store = sharedEngine.segments;
    const manifest =
      head && decodeManifest(new ByteReader(head.manifest), (id, bytes) => store.open(id, bytes, kernels));
    this.#manifests = new TabletManifests(manifest ?? EMPTY_MANIFEST, {
      store,
      kernels,
      range: () => this.range,
      horizon: () => this.#horizon,
      requireReady: () => this.#requireReady(),
      changed: () => this.#renewViews(),
    });
    this.#limits = compaction ?? compactionLimitsFor(defaultLimits.dirtyBytesMax);
    this.#compaction = new TabletCompaction(head && manifest && { head, manifest, generation: 0 }, {
      engine: sharedEngine,
      manifests: this.#manifests,
      turns: this.#turns,
      kernels,
      limits: this.#limits,
      pause: this.#pause,
      onFolded: (entryBytes) => {
        this.#size.add(-entryBytes);
        this.#gc.restart();
      },
    });
    this.#view = this.#newView();
  }

  // Reads and writes

  get range(): KeyRange {
    return this.#view.range;
  }

  get horizon(): Timestamp {
    return this.#horizon;
  }

  /** An estimate of the size of keys and values, garbage and provisional runs included. */
  get sizeBytes(): number {
    return this.#size.bytes + bytesOf(this.#manifests.live);
  }

  /** No version is later. */
  get newest(): Timestamp {
    return timestamp(Math.max(this.#pieces.head().newest, newestIn(this.#manifests.live)));
  }

  /** True if the last checkpoint failed because the disk is full. */
  get isDiskFull(): boolean {
    return this.#isDiskFull;
  }

  /** False while a snapshot is being installed, and after `destroy`: then the tablet is neither read nor written. */
  get isReady(): boolean {
    return this.#phase === "ready";
  }

  get #visible(): ContentView {
    return this.#before?.view ?? this.#view;
  }

  get #visibleManifest(): Manifest {
    return (this.#before && this.#manifests.beforeWrite) ?? this.#manifests.live;
  }

  get(key: Uint8Array, at: Timestamp): Version | undefined {
    return this.#visible.get(key, at);
  }

  latest(key: Uint8Array, from?: Timestamp): Version | undefined {
    return this.#visible.latest(key, from);
  }

  scan(range: KeyRange, options: VersionScanOptions): Iterable<readonly [key: Uint8Array, version: Version]> {
    return this.#visible.scan(range, options);
  }

  changed(range: KeyRange, after: Timestamp, upTo: Timestamp, keysMax?: number): Uint8Array | undefined {
    return this.#visible.changed(range, after, upTo, keysMax);
  }

  row(space: RowSpace, key: Uint8Array): Uint8Array | undefined {
    return this.#visible.row(space, key);
  }

  rows(space: RowSpace, range?: KeyRange): Iterable<readonly [key: Uint8Array, bytes: Uint8Array]> {
    return this.#visible.rows(space, range);
  }

  get runs(): readonly ProvisionalRun[] {
    return this.#visibleManifest.runs;
  }

  runCursor(owner: string, range: KeyRange, reverse?: boolean): KeyCursor {
    return runCursorOf(this.#visibleManifest, owner, range, reverse);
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
    assert(key.length <= STORED_KEY_BYTES_MAX, "a key within the limit", { length: key.length });
    this.#pieces.at(key).live.putVersion(this.#nameOf(key), key, version);
    this.#size.add(key.length + TIMESTAMP_BYTES + 1 + (version.value?.length ?? 0));
  }

  setRow(space: RowSpace, key: Uint8Array, bytes: Uint8Array | undefined): void {
    this.#requireReady();
    const bytesMax = space === "intent" ? STORED_KEY_BYTES_MAX : STORED_NAME_BYTES_MAX;
    assert(key.length <= bytesMax, "a row's name within the limit", { space, length: key.length });
    const isKeyed = space === "intent";
    const piece = isKeyed ? this.#pieces.at(key) : this.#pieces.first;
    const name = isKeyed ? this.#nameOf(key) : this.#latin1(key);
    if (isKeyed && bytes === undefined) {
      // Most intents are resolved before a checkpoint. Their deletion markers would slow down every scan until then.
      piece.live.dropRow(space, name);
      if (this.#view.row(space, key) === undefined) return;
    }
    piece.live.setRow(space, name, key, bytes);
  }

  /**
   * Runs `steps`, which read and write versions and rows. They see their own writes; between them other readers see the
   * state before the first (tablet-store/no-partial-write). No checkpoint may begin meanwhile, and only `restore` may
   * end them early.
   */
  *asOneWrite<T>(steps: Steps<T>): Steps<T> {
    const layersOf = this.#frozenLayers();
    const { live } = this.#manifests;
    const sliced = { view: this.#viewOf(live, layersOf), layersOf, release: this.#engine.segments.hold() };
    this.#sliced = sliced;
    this.#manifests.beforeWrite = live;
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
    this.#sliced?.release();
    this.#sliced = undefined;
    this.#before = undefined;
    this.#manifests.beforeWrite = undefined;
  }

  /** Returns immutable views of the current memtables. */
  #frozenLayers(): LayersOf {
    const views = new Map(this.#pieces.all.map((piece) => [piece, piece.layers.map((layer) => layer.view())]));
    return (piece) => views.get(piece) ?? [];
  }

  #requireReady(): void {
    assert(this.#phase === "ready", "a tablet is used while it is ready", { tablet: this.tablet, phase: this.#phase });
  }

  /** The key's name in the memtables. Asserts that the key is this tablet's (tablet-state/within-range). */
  #nameOf(key: Uint8Array): string {
    const name = this.#latin1(key);
    assert(
      name >= this.#from && (this.#to === undefined || name < this.#to),
      "tablet-state/within-range: a key of another tablet",
    );
    return name;
  }

  #viewOf(
    manifest: Manifest,
    layersOf: LayersOf,
    engine: EngineReader = this.#engine,
    horizon = this.#horizon,
  ): ContentView {
    const latin1 = this.#latin1;
    if (!affectsVersions(manifest)) return this.#pieces.view({ horizon, latin1, engine, layersOf });
    return new LayeredView(this.#pieces.view({ horizon: TIMESTAMP_ZERO, latin1, engine, layersOf }), manifest, horizon);
  }

  #newView(): ContentView {
    const view = this.#viewOf(this.#manifests.live, ({ layers }) => layers);
    this.#from = this.#latin1(view.range.from);
    this.#to = view.range.to === undefined ? undefined : this.#latin1(view.range.to);
    return view;
  }

  #renewViews(): void {
    this.#view = this.#newView();
    const { beforeWrite } = this.#manifests;
    if (this.#sliced && beforeWrite) this.#sliced.view = this.#viewOf(beforeWrite, this.#sliced.layersOf);
  }

  /** A frozen view of the current state, for reads that span several event-loop iterations. */
  #freeze(
    manifest = this.#visibleManifest,
    horizon?: Timestamp,
  ): { readonly view: ContentView; readonly close: () => void } {
    this.#requireReady();
    const engine = this.#engine.snapshot();
    const release = this.#engine.segments.hold();
    const close = (): void => {
      release();
      engine.close();
    };
    return { view: this.#viewOf(manifest, this.#before?.layersOf ?? this.#frozenLayers(), engine, horizon), close };
  }

  /**
   * Packs a range for a reader thread. undefined: this replica cannot serve the range at that timestamp. The range may
   * include part of a time-sliced write, but never a visible one: the leader blocks a read behind any write in flight
   * at or below its timestamp.
   */
  exportRange(request: ExportRequest): ExportedRange | undefined {
    const pieces = this.#pieces; // a snapshot replaces the pieces
    const isStillValid = (): boolean =>
      this.isReady &&
      this.#pieces === pieces &&
      (request.history?.after ?? request.at) >= this.#horizon &&
      containsRange(this.range, request.range);
    if (!isStillValid()) return undefined;
    const packed = packRange(pieces.at(request.range.from), this.#manifests.live, request, this.#latin1);
    const isRewritten = this.#manifests.watchRewrites(packed.range);
    return { ...packed, isStillValid: () => isStillValid() && !isRewritten() };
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
        : this.#pieces.all.reduce((sum, { bytes }) => sum + bytes, this.#manifests.dirtyBytes),
    reusableBytes: () => this.#engine.reusableBytes(),
  };

  get #isSaving(): boolean {
    return this.#pieces.first.frozen !== undefined;
  }

  async #checkpoint(meta: Uint8Array): Promise<void> {
    this.#requireReady();
    assert(!this.#isSaving, "one checkpoint at a time");
    assert(this.#before === undefined, "tablet-store/exact-checkpoint: no checkpoint has a part of a write");
    const splits = this.#splits;
    const installed = this.#installed;
    const saved = { horizon: this.#horizon, spans: this.#pieces.spans() };
    const { range, horizon } = this;
    const fields = { ...this.#pieces.head(), tablet: this.tablet, range, horizon, sizeBytes: this.#size.bytes, meta };
    const manifests = this.#manifests;
    const { generation, dirtyBytes } = manifests;
    manifests.saving = manifests.live;
    const turn = this.#turns.enter(); // compaction/excludes-checkpoints
    const oldCopy = installed === undefined ? undefined : this.#engine.createTombstone(installed.oldSpans);
    const detached = this.#pieces.takeDetached();
    const pieces = [...this.#pieces.all, ...detached];
    const frozen = pieces.map((piece) => ({
      memtable: piece.freeze(),
      keys: piece.keys,
      range: detached.includes(piece) ? undefined : piece.range,
    }));
    this.#splits = [];
    this.#view = this.#newView();
    const batch: CheckpointBatch = { writes: [], retainedBytes: 0, removedBytes: 0 };
    if (turn.ready !== undefined) await turn.ready;
    const manifest = manifests.saving;
    manifests.saving = undefined;
    const head = { ...fields, ...headSegments(manifest) };
    const segments = new Set(
      [manifest, ...splits.flatMap((split) => split.manifest ?? [])].flatMap((m) => [...segmentsOf(m)]),
    );
    try {
      const { writes } = batch;
      const port = { engine: this.#engine, pause: this.#pause, horizon, segments: manifest.committed };
      for (const { memtable, ...piece } of frozen) await checkpointWrites(batch, memtable, { ...piece, ...port });
      head.sizeBytes = Math.max(0, head.sizeBytes - batch.removedBytes);
      for (const write of this.#engine.segments.writesOf(segments)) writes.push(write);
      writes.push({ type: "put", key: headKey(this.tablet), value: encodeHead(head) });
      if (installed !== undefined && oldCopy !== undefined) {
        writes.push(this.#engine.tombstoneRemoval(installed.tombstone));
        for (const write of oldCopy.writes) writes.push(write);
      }
      await this.#engine.writeCheckpoint(batch);
    } catch (error) {
      this.#isDiskFull = hasCode(error, "DISK_FULL");
      for (const piece of pieces) piece.unfreeze({ isSaved: false });
      this.#pieces.restoreDetached(detached);
      this.#splits = [...splits, ...this.#splits];
      this.#view = this.#newView();
      throw error;
    } finally {
      turn.leave();
    }
    const store = this.#engine.segments;
    store.markSaved(segments);
    store.setUsed(this.tablet, head.segments);
    for (const split of splits) if (split.manifest) store.setUsed(split.tablet, headSegments(split.manifest).segments);
    manifests.unpin();
    manifests.dirtyBytes -= dirtyBytes;
    this.#compaction.saved = { head, manifest, generation };
    if (dirtyBytes > 0) store.onWork?.();
    // tablet-store/no-partial-write: the batch is visible in the engine before the memtables are dropped.
    for (const piece of pieces) piece.unfreeze({ isSaved: true });
    if (this.#sliced !== undefined) {
      // Its readers drop them too. Otherwise they would find rows there whose deletions a fold has removed since.
      const { layersOf } = this.#sliced;
      this.#sliced.layersOf = (piece) => layersOf(piece).slice(0, pieces.includes(piece) ? -1 : undefined);
    }
    this.#renewViews();
    this.#saved = saved;
    this.#isDiskFull = false;
    this.#size.add(-batch.removedBytes);
    if (oldCopy !== undefined) {
      this.#engine.scheduleDeletion(oldCopy);
      this.#installed = undefined;
    }
    for (const { tablet, tombstone, onDurable } of splits) {
      if (tombstone !== undefined) this.#engine.scheduleDeletion(tombstone);
      this.#pendingChildren.delete(tablet);
      onDurable?.();
    }
  }

  // Snapshots

  /** The replicated state as it is now. The caller closes it. Throws GROUP_OVERLOADED if too many are open. */
  freezeState(): { readonly state: StateView; readonly close: () => void } {
    const { view, close } = this.#freeze();
    return { state: stateViewOf(view, this.#visibleManifest), close };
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
    if (this.#installed !== undefined) engine.scheduleDeletion(this.#installed.tombstone);
    const keys = new TabletKeys(engine.newStorageId(), this.tablet);
    const tombstone = engine.createStorageTombstone(keys.storageId);
    await engine.write(tombstone.writes);
    const oldSpans = this.#installed?.oldSpans ?? this.#saved.spans ?? [];
    const install = new SnapshotInstallation(keys, engine, this.#kernels, this.#limits);
    try {
      await decodeTablet(chunks, install, this.#kernels);
      await install.finish();
    } catch (error) {
      engine.segments.unpin(install.segments.pinned);
      engine.scheduleDeletion(tombstone);
      throw error;
    }
    this.#installed = { tombstone, oldSpans };
    this.#pieces = new TabletPieces(new TabletPiece(keys, install.range, install.newest));
    this.#horizon = install.horizon;
    this.#size = new SizeEstimate(install.bytes);
    this.#splits = [];
    this.#pendingChildren.clear();
    this.#gc.reset();
    this.#saved = { horizon: TIMESTAMP_ZERO, spans: this.#saved.spans };
    this.#phase = "ready";
    this.#manifests.unpin();
    this.#manifests.keepPinned(install.segments.pinned);
    this.#manifests.replace(install.manifest);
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
    const pending = writeChild(child, this, {
      engine: this.#engine,
      pieces: this.#pieces,
      range,
      sizeBytes: this.#size.split(),
      manifest: clippedManifest(this.#manifests.live, range),
    });
    this.#gc.restart(); // a write of the current step precedes all writes of the child
    this.#splits.push(pending);
    if (pending.onDurable !== undefined) this.#pendingChildren.add(tablet);
    this.#manifests.noteRewrite(range); // a merge may bring these keys back, in another piece
    this.#manifests.replace(clippedManifest(this.#manifests.live, { from, to: range.from }));
  }

  contentBytes(bytesMax: number): number {
    return contentBytesOf(stateViewOf(this.#view, this.#manifests.live), bytesMax);
  }

  pack(): Uint8Array {
    return packTablet(stateViewOf(this.#view, this.#manifests.live), this.#kernels);
  }

  /** tablet-store/merged-piece */
  mergeRight(packed: Uint8Array): readonly MergedRow[] | undefined {
    this.#requireReady();
    const content = unpackTablet(packed, this.#kernels);
    const { to } = this.range;
    if (content === undefined || content.horizon !== this.#horizon) return undefined;
    if (to === undefined || compareBytes(to, content.range.from) !== 0) return undefined;
    const keys = new TabletKeys(this.#engine.newStorageId(), this.tablet);
    const piece = new TabletPiece(keys, content.range, TIMESTAMP_ZERO);
    const others = piece.fill(content.rows, this.#latin1);
    for (const row of content.rows) if (row.type === "version") this.#size.add(versionBytes(row.key, row.stored));
    this.#pieces.append(piece);
    this.#view = this.#newView();
    return others;
  }

  /** Destroys this node's copy durably; GC deletes the rows later. Not allowed during a checkpoint. */
  async destroy(): Promise<void> {
    assert(!this.#isSaving, "a tablet is not destroyed during a checkpoint");
    this.#phase = "destroyed";
    await this.#stopCompaction();
    const { spans } = this.#saved;
    const installed = this.#installed;
    this.#installed = undefined;
    if (installed !== undefined) this.#engine.scheduleDeletion(installed.tombstone);
    if (spans === undefined) return this.#manifests.unpin();
    const tombstone = this.#engine.createTombstone(installed?.oldSpans ?? spans);
    await this.#engine.write([{ type: "delete", key: headKey(this.tablet) }, ...tombstone.writes]);
    this.#engine.scheduleDeletion(tombstone);
    this.#engine.segments.setUsed(this.tablet, []);
    this.#manifests.unpin();
  }

  // Garbage collection

  raiseHorizon(horizon: Timestamp): void {
    this.#requireReady();
    if (horizon <= this.#horizon) return;
    this.#horizon = horizon;
    this.#view = this.#newView();
  }

  /** One bounded step of compaction or GC. Returns true if there is more to do now. One call at a time. */
  async gcStep(): Promise<boolean> {
    this.#requireReady();
    const compacting = this.#compaction.step();
    if (compacting !== undefined && (await compacting)) return this.#phase === "ready";
    if (this.#phase !== "ready") return false;
    const { committed } = this.#compaction.saved?.manifest ?? EMPTY_MANIFEST;
    const { removedBytes, hasMore } = await this.#gc.step(this.#pieces.all, this.#saved.horizon, committed);
    this.#size.add(-removedBytes);
    const bytesMax = !hasMore && this.#phase === "ready" ? this.#size.beginCheck() : undefined;
    if (bytesMax !== undefined) await this.#measure(EMPTY_MANIFEST, bytesMax);
    return hasMore && this.#phase === "ready";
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

  /** Measures the content and finds its middle key. Corrects `sizeBytes`. */
  measure(): Promise<Measure> {
    return this.#measure(this.#visibleManifest, Number.POSITIVE_INFINITY);
  }

  async #measure(manifest: Manifest, entryBytesMax: number): Promise<Measure> {
    const { view, close } = this.#freeze(EMPTY_MANIFEST, TIMESTAMP_ZERO); // garbage counts until it is removed
    const correct = this.#size.beginMeasurement(entryBytesMax);
    const isWhole = this.#before === undefined; // the view omits the time-sliced write in progress
    const { generation } = this.#manifests;
    try {
      const { entryBytes, ...measure } = await measureOf(view, manifest, this.#pause, entryBytesMax);
      if (isWhole && this.#phase === "ready" && this.#manifests.generation === generation) correct(entryBytes);
      return measure;
    } finally {
      close();
    }
  }
}
