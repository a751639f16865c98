/**
 * Decides what a replica compacts next. Every decision is a heuristic: it affects speed and disk space, but no result.
 * Source  tiered merging for recent rows and open runs, and leveled merging for rows that the horizon has passed: Luo &
 *         Carey 2020, "LSM-based storage techniques: a survey", section 2.2.
 */
import { compareBytes } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { compareEnds, EVERY_KEY, intersectRanges, isOneKey, type KeyRange } from "../key-range.ts";
import type { CompactionLimits } from "./compaction-limits.ts";
import { affects } from "./discards.ts";
import type { Manifest, StoredRun } from "./manifest.ts";
import type { Segment } from "./segment.ts";
import { clipped, firstEndingAbove, newestOf, SegmentList, type SegmentPart } from "./segment-list.ts";

/** Rewrites the committed parts of the levels [lowest, highest] in a range, without garbage and without overlaps. */
export interface FoldJob {
  readonly type: "fold";
  readonly range: KeyRange;
  readonly lowest: number;
  readonly highest: number;
}

/** Merges some segments of an open run. */
export interface MergeJob {
  readonly type: "merge";
  readonly range: KeyRange;
  readonly owner: string;
  readonly inputs: ReadonlySet<Segment>;
  readonly level: number;
}

export type CompactionJob = FoldJob | MergeJob;

/** A range is rewritten when one in this many of its rows has changed or is garbage. */
const CHANGED_ONE_IN = 10;
/** The same for garbage while disk space is low. */
const SCARCE_ONE_IN = 100;
/** A level is merged with newer ones only if it is at most this many times as large as they are together. */
const SIZE_RATIO = 2;
/** Intervals that one step inspects. */
const INSPECTED_INTERVALS = 16;
/** This many small neighbours are joined. */
const SMALL_SEGMENTS = 8;
const INTERVAL_STEPS_MAX = 64;

const isSmall = (bytes: number, { segmentBytes }: CompactionLimits): boolean => bytes < segmentBytes / 16;
const inputsOf = (parts: readonly SegmentPart[]): Set<Segment> => new Set(parts.map(({ segment }) => segment));

/** Work that does not wait for a pass over the tablet: cleared ranges, and runs that are becoming slow to read. */
export function urgentJob(
  { cleared, runs }: Manifest,
  limits: CompactionLimits,
  isSpaceLow: boolean,
): CompactionJob | undefined {
  if (cleared[0] !== undefined) return { type: "fold", range: cleared[0], lowest: 0, highest: Infinity };
  for (const run of isSpaceLow ? [] : runs) {
    const job = overlappingSegments(run, limits) ?? smallSegments(run, limits);
    if (job !== undefined) return job;
  }
  return undefined;
}

function overlappingSegments({ owner, segments }: StoredRun, limits: CompactionLimits): CompactionJob | undefined {
  if (segments.layers.length < limits.mergeWidth) return undefined;
  const levels = Map.groupBy(segments.parts, ({ level }) => level);
  for (const [level, parts] of [...levels].sort(([a], [b]) => a - b)) {
    const deep = connected(parts).find((group) => new SegmentList(group).layers.length >= limits.mergeWidth);
    if (deep !== undefined) return mergeOf(owner, deep, level + 1);
  }
  return undefined;
}

/** Divides sorted parts where none of them spans the gap. */
function connected(parts: readonly SegmentPart[]): SegmentPart[][] {
  const groups: SegmentPart[][] = [];
  let end: Uint8Array | undefined;
  for (const part of parts) {
    if (end === undefined || compareBytes(end, part.from) <= 0) groups.push([]);
    groups.at(-1)?.push(part);
    if (end === undefined || compareBytes(end, part.to) < 0) end = part.to;
  }
  return groups;
}

function smallSegments({ owner, segments }: StoredRun, limits: CompactionLimits): CompactionJob | undefined {
  let parts: SegmentPart[] = [];
  for (const part of segments.parts) {
    if (isSmall(part.segment.length, limits)) parts.push(part);
    else parts = [];
    if (parts.length >= 4 * SMALL_SEGMENTS && inputsOf(parts).size >= 4 * SMALL_SEGMENTS)
      return mergeOf(owner, parts, Math.max(...parts.map(({ level }) => level)));
  }
  return undefined;
}

function rangeOf(parts: readonly SegmentPart[]): KeyRange {
  const from = parts.map((part) => part.from).reduce((a, b) => (compareBytes(a, b) <= 0 ? a : b));
  return { from, to: parts.map((part) => part.to).reduce((a, b) => (compareBytes(a, b) >= 0 ? a : b)) };
}

function mergeOf(owner: string, parts: readonly SegmentPart[], level: number): CompactionJob {
  return { type: "merge", range: rangeOf(parts), owner, inputs: inputsOf(parts), level };
}

/** A fold of `parts`, and of the levels between theirs. */
function foldOf(parts: readonly SegmentPart[], range: KeyRange = rangeOf(parts)): FoldJob {
  const lowest = parts.reduce((least, { level }) => Math.min(least, level), Infinity);
  return { type: "fold", range, lowest, highest: parts.reduce((most, { level }) => Math.max(most, level), 0) };
}

/** The last checkpoint of a tablet, and the state of its node. */
export interface PlanContext {
  readonly committed: SegmentList;
  readonly range: KeyRange;
  readonly horizon: Timestamp;
  readonly limits: CompactionLimits;
  readonly isSpaceLow: boolean;
  /** The ids of the segments that other tablets use. */
  readonly sharedSegments: () => ReadonlySet<number>;
}

/** One pass over the committed parts. The caller runs each job before it asks for the next. Undefined is a pause. */
export function* passJobs(current: () => PlanContext): Generator<FoldJob | undefined, void, undefined> {
  let topLevel = -1;
  for (let rest: KeyRange | undefined = EVERY_KEY, inspected = 1; rest !== undefined; inspected++) {
    // Checkpoints add levels while a long pass runs, and reads cannot wait for its end.
    if (current().committed.topLevel > topLevel) {
      topLevel = current().committed.topLevel;
      yield* levelJobs(current());
    }
    const context = current();
    const within = intersectRanges(rest, context.range);
    if (within === undefined) break;
    const interval = firstInterval(context.committed, within, context.limits);
    const isCandidate = garbageJob(interval, context, estimatedRows) !== undefined;
    const job =
      (isCandidate ? garbageJob(interval, context, exactRows) : undefined) ??
      smallSegmentsJob(interval, context.limits);
    if (job !== undefined || isCandidate || inspected % INSPECTED_INTERVALS === 0) yield job;
    rest = interval.range.to && { from: interval.range.to, to: undefined };
  }
  yield* wasteJobs(current());
}

/** Bounds the number of parts that a read consults. */
function levelJobs({ committed, limits }: PlanContext): FoldJob[] {
  if (committed.layers.length < limits.levelWidth) return [];
  // The history of a hot key cannot always be merged (compaction/bounded-history), so it is planned apart.
  const byKey = Map.groupBy(committed.parts.filter(isOneKey), ({ from }) => from.toHex());
  const histories = [...byKey.values()].filter((parts) => parts.length >= limits.levelWidth);
  const apart = new Set(histories.flat());
  const groups = connected(committed.parts.filter((part) => !apart.has(part)));
  return [...histories.map((parts) => foldOf(parts)), ...groups.flatMap((group) => similarLevels(group, limits))];
}

/** Merges neighbouring levels of similar sizes, so that a row is rewritten a logarithmic number of times. */
function similarLevels(group: readonly SegmentPart[], { levelWidth }: CompactionLimits): FoldJob[] {
  const depth = group.length < levelWidth ? 0 : new SegmentList(group).layers.length;
  if (depth < levelWidth) return [];
  const levels = [...Map.groupBy(group, ({ level }) => level)].sort(([a], [b]) => b - a).map(([, parts]) => parts);
  const sizes = levels.map(bytesOf);
  let cheapest = { first: 0, bytes: Infinity };
  for (let first = 0; first + levelWidth <= levels.length; first++) {
    let end = first + 1;
    for (let sum = sizes[first] ?? 0; (sizes[end] ?? Infinity) <= SIZE_RATIO * sum; end++) sum += sizes[end] ?? 0;
    const jobs = end - first >= levelWidth ? overlapsOf(levels.slice(first, end).flat()) : [];
    if (jobs.length > 0) return jobs;
    const window = levels.slice(first, first + levelWidth).flat();
    if (bytesOf(window) < cheapest.bytes && new SegmentList(window).layers.length > 1)
      cheapest = { first, bytes: bytesOf(window) };
  }
  return depth < 2 * levelWidth ? [] : overlapsOf(levels.slice(cheapest.first, cheapest.first + levelWidth).flat());
}

/** Folds only where parts overlap. The batches of a load are levels of similar sizes too, but lie side by side. */
function overlapsOf(parts: readonly SegmentPart[]): FoldJob[] {
  const groups = connected(parts.toSorted((a, b) => compareBytes(a.from, b.from)));
  return groups.filter((group) => group.length > 1).map((group) => foldOf(group));
}

const bytesOf = (parts: readonly SegmentPart[]): number => parts.reduce((sum, { bytes }) => sum + bytes, 0);

/** Rewrites the parts of segments that are mostly unused, which frees these segments. */
function wasteJobs({ committed, isSpaceLow, sharedSegments }: PlanContext): FoldJob[] {
  let shared: ReadonlySet<number> | undefined;
  return [...Map.groupBy(committed.parts, ({ segment }) => segment)].flatMap(([segment, parts]) => {
    // Sizes count whole blocks, so a small segment looks used even if its parts lie between its rows.
    const isEmpty = segment.blockCount <= 2 * parts.length && parts.every((part) => exactRows(part) === 0);
    const used = isEmpty ? 0 : bytesOf(parts) / segment.sizeOf(EVERY_KEY).bytes;
    if (used > (isSpaceLow ? 1 - 1 / CHANGED_ONE_IN : 1 / 2)) return [];
    // While another tablet has the segment, a copy only takes more space.
    const isShared = (shared ??= sharedSegments()).has(segment.id);
    return isShared && (isSpaceLow || used > 1 / 3) ? [] : [foldOf(parts)];
  });
}

/** A range that is folded as a whole or not at all, and the parts in it. */
interface Interval {
  readonly range: KeyRange;
  readonly parts: readonly SegmentPart[];
}

/** The first interval of `rest`: a gap between segments, or about one segment's worth of rows. */
function firstInterval(committed: SegmentList, rest: KeyRange, limits: CompactionLimits): Interval {
  const { from } = rest;
  let interval: Interval = { range: rest, parts: [] };
  let bytes = 0;
  for (let at = from, steps = 0; steps < INTERVAL_STEPS_MAX && bytes < limits.segmentBytes / 2; steps++) {
    const next = committed.layers.flatMap((layer) => layer[firstEndingAbove(layer, at)] ?? []);
    const first = next.toSorted((a, b) => compareBytes(a.from, b.from))[0];
    if (first === undefined) break;
    const isGap = compareBytes(first.from, at) > 0;
    if (isGap && steps === 0) return { range: { from, to: first.from }, parts: [] };
    if (isGap && !(isSmall(bytes / steps, limits) && isSmall(first.bytes, limits))) break;
    at = next.map(({ to }) => to).reduce((a, b) => (compareBytes(a, b) <= 0 ? a : b));
    const range = { from, to: at };
    interval = { range, parts: committed.layersIn(range).flatMap((layer) => layer.flatMap((p) => clipped(p, range))) };
    bytes = interval.parts.reduce((sum, part) => sum + part.bytes, 0);
    if (compareEnds(at, rest.to) >= 0) break;
  }
  return interval;
}

/** Counts the rows of a part. */
type RowCount = (part: SegmentPart) => number;

/** By whole blocks, which overestimates a part that is spread thinly over many intervals. */
const estimatedRows: RowCount = (part) => part.segment.sizeOf(part).rows;
const exactRows: RowCount = (part) => part.segment.rowsIn(part);

/** Folds an interval in which enough rows overlap or are garbage. */
function garbageJob(
  { range, parts }: Interval,
  { horizon, isSpaceLow }: PlanContext,
  rows: RowCount,
): FoldJob | undefined {
  // Until the horizon has passed, a fold would have to keep the overwritten versions, and be repeated.
  const recent = parts.reduce(
    (least, part) => (newestOf(part) > horizon ? Math.min(least, part.level) : least),
    Infinity,
  );
  const passed = parts.filter(({ level }) => level < recent);
  if (isChanged(passed, rows, isSpaceLow ? SCARCE_ONE_IN : CHANGED_ONE_IN)) return foldOf(passed, range);
  // The layers of one committed run hide nothing that a read can see.
  for (const [commit, own] of Map.groupBy(parts, (part) => part.commit))
    if (commit !== undefined && own.length > 1 && isChanged(own, rows, 0)) return foldOf(own, range);
  return undefined;
}

function isChanged(parts: readonly SegmentPart[], rowsOf: RowCount, obsoleteOneIn: number): boolean {
  let [rows, largestLayer, obsolete] = [0, 0, 0];
  for (const layer of new SegmentList(parts).layers) {
    const before = rows;
    for (const part of layer) {
      const count = rowsOf(part);
      rows += count;
      obsolete += count * obsoleteShareOf(part);
    }
    largestLayer = Math.max(largestLayer, rows - before);
  }
  return parts.length > 0 && CHANGED_ONE_IN * (rows - largestLayer) + obsoleteOneIn * obsolete >= rows;
}

/** Joins small segments that lie side by side. */
function smallSegmentsJob({ range, parts }: Interval, limits: CompactionLimits): FoldJob | undefined {
  const small = parts.filter(({ segment }) => isSmall(segment.length, limits));
  const isMany =
    small.length > SMALL_SEGMENTS && inputsOf(small).size >= SMALL_SEGMENTS + new SegmentList(small).layers.length;
  return isMany ? foldOf(small, range) : undefined;
}

function obsoleteShareOf({ commit, lowestStamp, highestStamp, segment }: SegmentPart): number {
  const isDiscarded = commit !== undefined && affects(commit.discards, lowestStamp, highestStamp);
  return isDiscarded ? 1 : segment.summary.obsoleteRows / segment.summary.rows;
}
