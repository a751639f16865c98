/**
 * Writes an incoming snapshot to the engine, under a storage id of its own. Until a checkpoint makes these rows the
 * tablet's state, a range tombstone covers them: after a crash they are deleted as garbage, and the old copy is still
 * complete (tablet-store/old-copy-stays).
 *
 * Example: this replica of tablet 1000 has its rows under storage id 7. It lags so far behind that the leader sends a
 * snapshot.
 *   1. A range tombstone for the new storage id 9 is written, then the rows of the snapshot under id 9.
 *   2. The next checkpoint writes the tablet's head with id 9, removes the tombstone of id 9, and writes one for the
 *      old rows under id 7.
 * After a crash before step 2, the head still names id 7 with all old rows, and the tombstone causes the rows under id
 * 9 to be deleted. If the snapshot were written over the old rows, such a crash would leave a mixture of both states.
 *
 * The first versions become entries, so a small tablet has no segments. The others, and all provisional runs, become
 * segments. After a crash before step 2 no head lists these, so they are deleted too.
 */
import { EMPTY_BYTES, equalBytes } from "../base/bytes.ts";
import { putTimestamp, TIMESTAMP_BYTES, TIMESTAMP_ZERO, type Timestamp } from "../base/timestamp.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { EngineWrite } from "../storage/engine/engine.ts";
import type { KeyRange } from "./key-range.ts";
import { RowKind } from "./runs/block.ts";
import { type CompactionLimits, KEY_VERSIONS_MAX } from "./runs/compaction-limits.ts";
import { EMPTY_MANIFEST, type Manifest, withRun } from "./runs/manifest.ts";
import type { ProvisionalRun } from "./runs/provisional-run.ts";
import { SegmentSink } from "./runs/segment-sink.ts";
import type { SharedEngine } from "./shared-engine.ts";
import type { TabletKeys } from "./stored-keys.ts";
import { isOlderDeletion, olderVersionOf, versionBytes } from "./stored-version.ts";
import type { StateRow, TabletSink } from "./tablet-stream.ts";
import type { VersionRow } from "./tablet-view.ts";

const INSTALL_BYTES = 4 * 1024 * 1024;
const INSTALL_WRITES = 8_192;

export class SnapshotInstallation implements TabletSink {
  readonly segments: SegmentSink;
  range: KeyRange = { from: EMPTY_BYTES, to: undefined };
  horizon: Timestamp = TIMESTAMP_ZERO;
  manifest: Manifest = EMPTY_MANIFEST;
  /** The newest timestamp and the size of the entries. */
  newest: Timestamp = TIMESTAMP_ZERO;
  bytes = 0;
  readonly #keys: TabletKeys;
  readonly #engine: SharedEngine;
  readonly #limits: CompactionLimits;
  #writes: EngineWrite[] = [];
  #writeBytes = 0;
  #key: Uint8Array | undefined;
  /** The versions of `#key` that may still become rows of a segment. Undefined: they become entries. */
  #held: VersionRow[] | undefined;
  /** The run whose rows arrive. Undefined: versions arrive. */
  #run: ProvisionalRun | undefined;

  constructor(keys: TabletKeys, engine: SharedEngine, kernels: Kernels, limits: CompactionLimits) {
    this.#keys = keys;
    this.#engine = engine;
    this.#limits = limits;
    this.segments = new SegmentSink(engine.segments, kernels, limits);
  }

  async begin(range: KeyRange, horizon: Timestamp): Promise<void> {
    this.range = range;
    this.horizon = horizon;
  }

  row(row: StateRow): Promise<void> | undefined {
    if (row.type === "version") this.#version(row);
    else if (row.type === "run-row") this.segments.add(row.key, row.bytes, row.kind, row.sequence, row.tag);
    else if (row.type === "run") this.#beginRun(row.run);
    else this.#put(this.#keys.row(row.type, row.key), row.bytes);
    const isFull = this.#writeBytes > INSTALL_BYTES || this.#writes.length > INSTALL_WRITES;
    return isFull || this.segments.hasUnsaved ? this.#flush() : undefined;
  }

  /** Called after the last row. */
  finish(): Promise<void> {
    this.#beginRun(undefined);
    return this.#flush();
  }

  /** Ends the versions, or the previous run. */
  #beginRun(next: ProvisionalRun | undefined): void {
    this.#endKey();
    const segments = this.segments.take();
    const run = this.#run;
    this.manifest =
      run === undefined ? { ...this.manifest, committed: segments } : withRun(this.manifest, { ...run, segments });
    this.#run = next;
  }

  #version(row: VersionRow): void {
    const isNewest = this.#key === undefined || !equalBytes(this.#key, row.key);
    if (isNewest) {
      this.#endKey();
      this.#key = row.key;
      if (this.bytes >= this.#limits.foldBytesMin) this.#held = [];
    }
    const held = this.#held;
    if (held === undefined) return this.#entry(row, isNewest);
    if (held.push(row) <= KEY_VERSIONS_MAX) return;
    this.#held = undefined;
    for (const [i, version] of held.entries()) this.#entry(version, i === 0);
  }

  #endKey(): void {
    for (const { key, timestamp, stored } of this.#held ?? []) {
      const { value } = olderVersionOf(stored, timestamp);
      this.segments.add(key, value, value === undefined ? RowKind.delete : RowKind.put, timestamp, 0);
    }
    this.#held = undefined;
  }

  #entry({ key, timestamp, stored }: VersionRow, isNewest: boolean): void {
    if (timestamp > this.newest) this.newest = timestamp;
    this.bytes += versionBytes(key, stored);
    if (!isNewest || isOlderDeletion(stored)) this.#put(this.#keys.older(key, timestamp), stored);
    if (!isNewest) return;
    const value = new Uint8Array(TIMESTAMP_BYTES + stored.length);
    putTimestamp(value, 0, timestamp);
    value.set(stored, TIMESTAMP_BYTES);
    this.#put(this.#keys.newest(key), value);
  }

  #put(key: Uint8Array, value: Uint8Array): void {
    this.#writes.push({ type: "put", key, value });
    this.#writeBytes += key.length + value.length;
  }

  async #flush(): Promise<void> {
    const writes = this.#writes;
    this.#writes = [];
    this.#writeBytes = 0;
    if (writes.length > 0) await this.#engine.write(writes);
    if (this.segments.hasUnsaved) await this.segments.save();
  }
}
