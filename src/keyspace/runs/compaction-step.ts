/**
 * One step of a compaction: reads the first keys of a job from the last checkpoint, and encodes them as one segment.
 *
 * compaction/durable-input. A compaction reads only the state of the last checkpoint, with that checkpoint's horizon.
 *     So its output is valid for that state, from which the log is replayed after a crash, and for every later one.
 * compaction/bounded-history. A step holds its output in memory. So a key with more than `keyBytesMax` of versions gets
 *     a step of its own, which merges only its newest parts, or only those that the horizon has passed.
 *
 * Example for compaction/durable-input: the last checkpoint is at log index 50 with horizon 5. Entry 60 reads "a" at
 * 15, entry 70 raises the horizon to 25. If a step dropped a@10 now, a crash would make this replica apply entry 60
 * again without a@10, and its state would differ from the other replicas'.
 */
import { compareBytes } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { containsKey, type KeyRange, singleKeyRange } from "../key-range.ts";
import type { CompactionLimits } from "./compaction-limits.ts";
import type { FoldJob, MergeJob } from "./compaction-plan.ts";
import type { Manifest, ManifestEdit, StoredRun } from "./manifest.ts";
import type { CursorRow } from "./provisional-run.ts";
import { RowMerge } from "./row-merge.ts";
import { newestOf, type SegmentPart } from "./segment-list.ts";
import { SegmentWriter } from "./segment-writer.ts";
import { VersionMerge } from "./version-merge.ts";

/** Work between two yields to the event loop, in rows: about a millisecond. */
const SLICE_ROWS = 4_096;
/** This many bytes cost as much as a row. */
const ROW_BYTES = 256;
/** A step ends after this much work, even if it has found only garbage. */
const STEP_ROWS = 64 * SLICE_ROWS;

/** `range` is the beginning of the job's range that the step has covered. Without `inputs` nothing changes there. */
export interface StepOutput extends Omit<ManifestEdit, "output"> {
  /** Undefined: nothing in the range has to be kept. */
  readonly bytes: Uint8Array | undefined;
}

export interface StepContext {
  readonly kernels: Pick<Kernels, "crc32">;
  readonly limits: CompactionLimits;
}

interface SavedVersions {
  readonly manifest: Manifest;
  readonly horizon: Timestamp;
}

/** Yields where the caller may pause. */
export type StepWork = Generator<void, StepOutput, void>;

export function* foldStep({ range, lowest, highest }: FoldJob, saved: SavedVersions, context: StepContext): StepWork {
  const isInput = ({ level }: SegmentPart): boolean => lowest <= level && level <= highest;
  const level = Math.min(highest, saved.manifest.committed.topLevel); // manifest/levels
  const output = yield* fold(range, { isInput, level, keyBytesMax: context.limits.keyBytesMax }, saved, context);
  if (output.range.to === undefined || compareBytes(output.range.to, range.from) > 0) return output;
  // compaction/bounded-history
  const key = singleKeyRange(range.from);
  const all = saved.manifest.committed.layersIn(key).flat().filter(isInput);
  const parts = boundedInputs(all, range.from, saved.horizon, context.limits);
  const top = Math.max(0, ...parts.map((part) => part.level));
  return yield* fold(
    key,
    { isInput: (part) => parts.includes(part), level: top, keyBytesMax: Infinity },
    saved,
    context,
  );
}

/** The parts of a key with a long history that one step can merge. They are neighbours in the order of levels. */
function boundedInputs(
  all: readonly SegmentPart[],
  key: Uint8Array,
  horizon: Timestamp,
  { keyBytesMax }: CompactionLimits,
): readonly SegmentPart[] {
  const parts = all.toSorted((a, b) => (a.level === b.level ? newestOf(a) - newestOf(b) : a.level - b.level));
  const bytesOf = ({ segment }: SegmentPart): number => segment.continuedBytes(segment.blockOf(key));
  const live = parts.findIndex((part) => newestOf(part) > horizon);
  const passed = live < 0 ? parts : parts.slice(0, live);
  if (passed.length > 2 || passed.some((part) => bytesOf(part) > 0)) return passed;
  let bytes = 0;
  const newest = parts.slice(parts.findLastIndex((part) => (bytes += bytesOf(part)) > keyBytesMax) + 1);
  return newest.length > 1 ? newest : [];
}

interface FoldInputs {
  readonly isInput: (part: SegmentPart) => boolean;
  /** Of the output. */
  readonly level: number;
  /** The fold ends before a key that has more. */
  readonly keyBytesMax: number;
}

function* fold(
  range: KeyRange,
  { isInput, level, keyBytesMax }: FoldInputs,
  { manifest: { committed, cleared }, horizon }: SavedVersions,
  { kernels, limits }: StepContext,
): StepWork {
  const all = committed.layersIn(range);
  const layers = all.map((layer) => layer.filter(isInput));
  const retention = { horizon, cleared, others: all.map((layer) => layer.filter((part) => !isInput(part))) };
  const merge = new VersionMerge([], layers, range, { isTransient: true });
  // The buffers that a growing writer discards would cause full garbage collections.
  const inputBytes = layers.flat().reduce((sum, { segment }) => sum + segment.length, 0);
  const capacity = Math.ceil(1.125 * Math.min(inputBytes, limits.segmentBytes)) + 256;
  const writer = new SegmentWriter({ kernels, blockBytes: limits.blockBytes, isLocal: true, capacity });
  let { to } = range;
  for (let rows = 0, pauseAt = SLICE_ROWS; merge.next();) {
    const isFull = rows > 0 && (writer.bytes >= limits.segmentBytes || rows + writer.bytes / ROW_BYTES >= STEP_ROWS);
    // A cleared range stays in the manifest until a fold has read all its parts.
    if (
      isFull ||
      (merge.stored.continuedBytes > keyBytesMax && !cleared.some((each) => containsKey(each, merge.key())))
    ) {
      to = new Uint8Array(merge.key());
      break;
    }
    for (let isLast = false; !isLast;) {
      const row = merge.nextRetained(retention);
      isLast = row === undefined;
      if (row !== undefined) writer.addRow(merge.keyBytes, merge.keyLength, row);
      const work = ++rows + writer.bytes / ROW_BYTES;
      if (work < pauseAt) continue;
      pauseAt = work + SLICE_ROWS;
      yield;
    }
  }
  const covered = { from: range.from, to };
  const parts = committed.layersIn(covered).flat();
  const bytes = writer.rows === 0 ? undefined : writer.finish();
  return {
    type: parts.every(isInput) ? "full-fold" : "fold",
    range: covered,
    inputs: new Set(parts.filter(isInput).map(({ segment }) => segment)),
    bytes: bytes !== undefined && 2 * bytes.length < capacity ? bytes.slice() : bytes, // an engine in memory keeps them
    level,
  };
}

export function* mergeStep(
  { range, inputs, level }: MergeJob,
  { segments, discards }: StoredRun,
  { kernels, limits }: StepContext,
): StepWork {
  const layers = segments.layersIn(range).map((layer) => layer.filter(({ segment }) => inputs.has(segment)));
  const merge = new RowMerge(layers, range, { discards, isTransient: true });
  const writer = new SegmentWriter({ kernels, blockBytes: limits.blockBytes });
  for (let rows = 0, pauseAt = SLICE_ROWS; merge.isValid; merge.next()) {
    const work = rows + writer.bytes / ROW_BYTES;
    if (rows > 0 && (writer.bytes >= limits.segmentBytes || work >= STEP_ROWS)) break;
    const { keyBytes, keyLength, count } = merge;
    for (let i = 0; i < count; i++) writer.addRow(keyBytes, keyLength, merge.rows[i] as CursorRow); // below `count`
    rows += count + 1;
    if (work < pauseAt) continue;
    pauseAt = work + SLICE_ROWS;
    yield;
  }
  return {
    type: "merge",
    range: { from: range.from, to: merge.isValid ? new Uint8Array(merge.key()) : range.to },
    // Not all of the job's inputs: its run may have been committed, and this one may only have the same owner.
    inputs: new Set(layers.flat().map(({ segment }) => segment)),
    bytes: writer.rows === 0 ? undefined : writer.finish(),
    level,
  };
}
