/**
 * One step of a compaction: reads the first keys of a job from the last checkpoint, and encodes them as one segment.
 *
 * compaction/durable-input. A compaction reads only the state of the last checkpoint, with that checkpoint's horizon.
 *     So its output is valid for that state, from which the log is replayed after a crash, and for every later one.
 * compaction/entries-last. The output replaces the input segments before the folded entries are deleted, and is correct
 *     both with and without these entries. So a deletion in a segment is kept while it hides an entry.
 *
 * Example for compaction/entries-last: an entry has a@5, a segment deletes a at 10, and the horizon is 20. If the
 * output omitted the deletion, a@5 would be visible from the change of the manifest until the entries are deleted.
 */
import type { Timestamp } from "../../base/timestamp.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { type KeyRange, rangesOverlap, successor } from "../key-range.ts";
import type { ContentView } from "../tablet-view.ts";
import { type CompactionLimits, KEY_VERSIONS_MAX } from "./compaction-limits.ts";
import type { CompactionJob } from "./compaction-plan.ts";
import type { Manifest, StoredRun } from "./manifest.ts";
import type { KeyCursor } from "./provisional-run.ts";
import { type MergedRow, RowMerge } from "./row-merge.ts";
import type { Segment } from "./segment.ts";
import { SegmentWriter } from "./segment-writer.ts";
import { ENTRY_RANK, VersionMerge } from "./version-merge.ts";

/** Work between two yields to the event loop, in rows of segments: about a millisecond. */
const SLICE_ROWS = 4_096;
/** An entry costs as much as this many rows of a segment, and so do this many bytes. */
const ENTRY_ROWS = 16;
const ROW_BYTES = 256;
/** A step ends after this much work, even if it has found only garbage. */
const STEP_ROWS = 64 * SLICE_ROWS;

export interface StepOutput {
  /** The beginning of the job's range that the step has covered. */
  readonly range: KeyRange;
  readonly inputs: ReadonlySet<Segment>;
  /** Undefined: nothing in the range has to be kept. */
  readonly bytes: Uint8Array | undefined;
  /** The ranges whose entries are in the output or are garbage. */
  readonly folded: readonly KeyRange[];
  readonly entryBytes: number;
}

export interface StepContext {
  readonly kernels: Pick<Kernels, "crc32">;
  readonly limits: CompactionLimits;
}

/** Yields where the caller may pause. */
export type StepWork = Generator<void, StepOutput, void>;

/** `entries`: a view of the checkpoint's entries, without a horizon. */
export function* foldStep(
  range: KeyRange,
  saved: { readonly entries: ContentView; readonly manifest: Manifest; readonly horizon: Timestamp },
  { kernels, limits }: StepContext,
): StepWork {
  const merge = new VersionMerge({ ...saved, range, keepsMarkersOverEntries: true });
  const writer = new SegmentWriter({ kernels, blockBytes: limits.blockBytes });
  const isCleared = saved.manifest.cleared.some((cleared) => rangesOverlap(cleared, range));
  const folded: KeyRange[] = [];
  let { from, to } = range;
  let entryBytes = 0;
  try {
    for (let rows = 0, pauseAt = SLICE_ROWS, counted = 0; merge.next(); rows += merge.count + 1) {
      const work = rows + ENTRY_ROWS * merge.entryCount + writer.bytes / ROW_BYTES;
      if (rows > 0 && (writer.bytes >= limits.segmentBytes || work >= STEP_ROWS)) {
        to = new Uint8Array(merge.key());
        break;
      }
      const keepsEntries = merge.count > KEY_VERSIONS_MAX && merge.entryBytes > counted && !isCleared;
      if (keepsEntries) {
        folded.push({ from, to: merge.key() });
        from = successor(merge.key());
      } else entryBytes += merge.entryBytes - counted;
      counted = merge.entryBytes;
      for (let i = 0; i < merge.count; i++) {
        const row = merge.rows[i] as MergedRow; // below `count`
        if (!keepsEntries || row.rank !== ENTRY_RANK) addRow(writer, merge, row, 0);
      }
      if (work < pauseAt) continue;
      pauseAt = work + SLICE_ROWS;
      yield;
    }
  } finally {
    merge.close();
  }
  const covered = { from: range.from, to };
  const parts = saved.manifest.committed.layersIn(covered).flat();
  return {
    range: covered,
    inputs: new Set(parts.map(({ segment }) => segment)),
    bytes: writer.rows === 0 ? undefined : writer.finish(),
    folded: merge.entryCount === 0 ? [] : [...folded, { from, to }],
    entryBytes,
  };
}

export function* mergeStep(
  { range, inputs }: Extract<CompactionJob, { readonly type: "merge" }>,
  { segments, discards }: StoredRun,
  { kernels, limits }: StepContext,
): StepWork {
  const layers = segments.layersIn(range).map((layer) => layer.filter(({ segment }) => inputs.has(segment)));
  const merge = new RowMerge(layers, range, { discards, isTransient: true });
  const writer = new SegmentWriter({ kernels, blockBytes: limits.blockBytes });
  for (let rows = 0, pauseAt = SLICE_ROWS; merge.isValid; merge.next()) {
    const work = rows + writer.bytes / ROW_BYTES;
    if (rows > 0 && (writer.bytes >= limits.segmentBytes || work >= STEP_ROWS)) break;
    for (let i = 0; i < merge.count; i++) {
      const row = merge.rows[i] as MergedRow; // below `count`
      addRow(writer, merge, row, row.tag);
    }
    rows += merge.count + 1;
    if (work < pauseAt) continue;
    pauseAt = work + SLICE_ROWS;
    yield;
  }
  return {
    range: { from: range.from, to: merge.isValid ? new Uint8Array(merge.key()) : range.to },
    // Not all of the job's inputs: its run may have been committed, and this one may only have the same owner.
    inputs: new Set(layers.flat().map(({ segment }) => segment)),
    bytes: writer.rows === 0 ? undefined : writer.finish(),
    folded: [],
    entryBytes: 0,
  };
}

function addRow(
  writer: SegmentWriter,
  key: Pick<KeyCursor, "keyBytes" | "keyLength">,
  row: MergedRow,
  tag: number,
): void {
  writer.addKey(key.keyBytes, 0, key.keyLength);
  writer.addValue(row.bytes, row.start, row.end);
  writer.endRow(row.kind, row.stamp, tag);
}
