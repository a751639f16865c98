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
 * Versions and provisional runs become segments. After a crash before step 2 no head lists these, so they are deleted
 * too.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../base/timestamp.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { EngineWrite } from "../storage/engine/engine.ts";
import type { KeyRange } from "./key-range.ts";
import type { CompactionLimits } from "./runs/compaction-limits.ts";
import { EMPTY_MANIFEST, type Manifest, withParts, withRun } from "./runs/manifest.ts";
import type { ProvisionalRun } from "./runs/provisional-run.ts";
import type { Segment } from "./runs/segment.ts";
import { SegmentList } from "./runs/segment-list.ts";
import { SegmentSink, type SinkOptions } from "./runs/segment-sink.ts";
import type { SharedEngine } from "./shared-engine.ts";
import type { TabletKeys } from "./stored-keys.ts";
import { storedRow } from "./stored-version.ts";
import type { StateRow, TabletSink } from "./tablet-stream.ts";

const INSTALL_BYTES = 4 * 1024 * 1024;
const INSTALL_WRITES = 8_192;
/** The rows of a run arrive merged, so they are not merged again with each few flushes. */
const RUN_LEVEL = 2;

export class SnapshotInstallation implements TabletSink {
  /** All segments that were written. */
  readonly pinned: Segment[] = [];
  range: KeyRange = { from: EMPTY_BYTES, to: undefined };
  horizon: Timestamp = TIMESTAMP_ZERO;
  manifest: Manifest = EMPTY_MANIFEST;
  readonly #keys: TabletKeys;
  readonly #engine: SharedEngine;
  readonly #options: Omit<SinkOptions, "level">;
  #sink: SegmentSink;
  #writes: EngineWrite[] = [];
  #writeBytes = 0;
  /** The run whose rows arrive. Undefined: versions arrive. */
  #run: ProvisionalRun | undefined;

  constructor(keys: TabletKeys, engine: SharedEngine, kernels: Kernels, limits: CompactionLimits) {
    this.#keys = keys;
    this.#engine = engine;
    this.#options = { store: engine.segments, kernels, limits };
    this.#sink = new SegmentSink({ ...this.#options, level: 0 });
  }

  async begin(range: KeyRange, horizon: Timestamp): Promise<void> {
    this.range = range;
    this.horizon = horizon;
  }

  row(row: StateRow): Promise<void> | undefined {
    const { key } = row;
    if (row.type === "run") return this.#beginRun(row.run);
    if (row.type === "version") this.#sink.add(key, key.length, storedRow(row.stored, row.timestamp));
    else if (row.type === "run-row") {
      const { kind, tag, sequence: stamp, bytes } = row;
      this.#sink.add(key, key.length, { kind, tag, stamp, bytes, start: 0, end: bytes.length });
    } else {
      this.#writes.push({ type: "put", key: this.#keys.row(row.type, key), value: row.bytes });
      this.#writeBytes += key.length + row.bytes.length;
    }
    const isFull = this.#writeBytes > INSTALL_BYTES || this.#writes.length > INSTALL_WRITES;
    return isFull || this.#sink.hasUnsaved ? this.#flush() : undefined;
  }

  /** Called after the last row. */
  finish(): Promise<void> {
    return this.#beginRun(undefined);
  }

  /** Ends the versions, or the previous run. */
  async #beginRun(next: ProvisionalRun | undefined): Promise<void> {
    const [run, parts] = [this.#run, this.#sink.finish()];
    this.manifest =
      run === undefined
        ? withParts(this.manifest, parts)
        : withRun(this.manifest, { ...run, segments: new SegmentList(parts) });
    await this.#flush();
    this.#run = next;
    this.#sink = new SegmentSink({ ...this.#options, level: RUN_LEVEL, isRun: true });
  }

  async #flush(): Promise<void> {
    const writes = this.#writes;
    this.#writes = [];
    this.#writeBytes = 0;
    if (writes.length > 0) await this.#engine.write(writes);
    await this.#sink.save(this.pinned);
  }
}
