/**
 * A tablet of a stopped node, with the tail of its log applied in memory. Nothing is written to disk.
 * Owns    splits during recovery: the tablet's range ends at the split key, but the rows after it stay readable.
 *
 * In a running node the child of a split is readable only after the next checkpoint (tablet-store/disjoint-ranges).
 * Recovery takes no checkpoint: the last log entries may never have been committed, so the node's files must not
 * contain their effects.
 *
 * After a split the horizon of `store` stays fixed. The store gets no later writes of the child's keys, so with a later
 * horizon they would count as deleted (recover/newest-version-wins), even if the node has the child from a snapshot.
 */
import type { Timestamp } from "../../base/timestamp.ts";
import type { DurableState, MachineSnapshot } from "../../group/state-machine.ts";
import { compareEnds, intersectRanges, type KeyRange, rangesOverlap } from "../../keyspace/key-range.ts";
import type { KeyCursor, ProvisionalRun, RunAddition, RunWriter } from "../../keyspace/runs/provisional-run.ts";
import type { TabletSplit } from "../../keyspace/tablet-split.ts";
import type {
  MergedRow,
  RowSpace,
  ShortRows,
  ShortScanOptions,
  Version,
  VersionScanOptions,
} from "../../keyspace/tablet-state.ts";
import type { TabletStore } from "../../keyspace/tablet-store.ts";
import type { TabletBackend } from "../../txn/tablet/tablet-machine.ts";

export class SurvivingTablet implements TabletBackend {
  /** Holds all rows, including those after a split key. */
  readonly store: TabletStore;
  readonly durable: DurableState;
  #range: KeyRange;
  #horizon: Timestamp;

  constructor(store: TabletStore) {
    this.store = store;
    this.durable = store.durable;
    this.#range = store.range;
    this.#horizon = store.horizon;
  }

  get range(): KeyRange {
    return this.#range;
  }

  get horizon(): Timestamp {
    return this.#horizon;
  }

  get #isSplit(): boolean {
    return compareEnds(this.#range.to, this.store.range.to) !== 0;
  }

  /** Later entries see the shortened range. No rows are moved. */
  split({ at }: TabletSplit): void {
    this.#range = { from: this.#range.from, to: at.slice() };
  }

  /** A merge that follows such a split is skipped, because the right tablet still has its rows. */
  mergeRight(packed: Uint8Array): readonly MergedRow[] | undefined {
    if (this.#isSplit) return undefined;
    const rows = this.store.mergeRight(packed);
    this.#range = this.store.range;
    return rows;
  }

  get(key: Uint8Array, at: Timestamp): Version | undefined {
    return this.store.get(key, at);
  }

  latest(key: Uint8Array): Version | undefined {
    return this.store.latest(key);
  }

  scan(range: KeyRange, options: VersionScanOptions): Iterable<readonly [key: Uint8Array, version: Version]> {
    return this.store.scan(range, options);
  }

  shortScan(range: KeyRange, options: ShortScanOptions): ShortRows | undefined {
    return this.store.shortScan(range, options);
  }

  changed(range: KeyRange, after: Timestamp, upTo: Timestamp): Uint8Array | undefined {
    return this.store.changed(range, after, upTo);
  }

  row(space: RowSpace, key: Uint8Array): Uint8Array | undefined {
    return this.store.row(space, key);
  }

  rows(space: RowSpace, range?: KeyRange): Iterable<readonly [key: Uint8Array, bytes: Uint8Array]> {
    return this.store.rows(space, range);
  }

  putVersion(key: Uint8Array, version: Version): void {
    this.store.putVersion(key, version);
  }

  setRow(space: RowSpace, key: Uint8Array, bytes: Uint8Array | undefined): void {
    this.store.setRow(space, key, bytes);
  }

  raiseHorizon(horizon: Timestamp): void {
    if (horizon > this.#horizon) this.#horizon = horizon;
    if (!this.#isSplit) this.store.raiseHorizon(horizon);
  }

  clearRange(range: KeyRange): void {
    const within = intersectRanges(range, this.#range);
    if (within !== undefined) this.store.clearRange(within);
  }

  get runs(): readonly ProvisionalRun[] {
    return this.store.runs.filter(({ span }) => rangesOverlap(span, this.#range));
  }

  runCursor(owner: string, range: KeyRange, reverse?: boolean): KeyCursor {
    return this.store.runCursor(owner, intersectRanges(range, this.#range) ?? { ...range, to: range.from }, reverse);
  }

  addToRun(owner: string, addition: RunAddition): boolean {
    const range = intersectRanges(addition.range, this.#range);
    return range !== undefined && this.store.addToRun(owner, { ...addition, range });
  }

  setRunMeta(owner: string, meta: Uint8Array): void {
    this.store.setRunMeta(owner, meta);
  }

  widenRun(owner: string, span: ProvisionalRun["span"], meta: Uint8Array): void {
    this.store.widenRun(owner, span, meta);
  }

  discardFromRun(owner: string, discard: Parameters<RunWriter["discardFromRun"]>[1]): void {
    this.store.discardFromRun(owner, discard);
  }

  commitRun(owner: string, at: Timestamp): void {
    this.store.commitRun(owner, at);
  }

  abortRun(owner: string): void {
    this.store.abortRun(owner);
  }

  contentBytes(bytesMax: number): number {
    return this.store.contentBytes(bytesMax);
  }

  pack(): Uint8Array {
    return this.store.pack();
  }

  snapshot(): MachineSnapshot {
    return this.store.snapshot();
  }

  restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    return this.store.restore(chunks);
  }
}
