/**
 * Decides what a replica compacts next. Every decision is a heuristic: it affects speed and disk space, but no result.
 * Source  tiered merging for the segments of an open run, and leveled merging for committed rows: Luo & Carey 2020,
 *         "LSM-based storage techniques: a survey", section 2.2.
 */
import { compareBytes } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { compareEnds, type KeyRange } from "../key-range.ts";
import type { CompactionLimits } from "./compaction-limits.ts";
import { affects } from "./discards.ts";
import type { Manifest, StoredRun } from "./manifest.ts";
import type { Segment } from "./segment.ts";
import { clipped, firstEndingAbove, newestOf, SegmentList, type SegmentPart } from "./segment-list.ts";

export type CompactionJob =
  /** Rewrites all committed versions of the range, from entries and segments, as segments that do not overlap. */
  | { readonly type: "fold"; readonly range: KeyRange }
  /** Merges some segments of an open run. */
  | {
      readonly type: "merge";
      readonly range: KeyRange;
      readonly owner: string;
      readonly inputs: ReadonlySet<Segment>;
      readonly level: number;
    };

/** A range is rewritten when one in this many of its rows has changed or is garbage. */
export const CHANGED_ONE_IN = 10;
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
  if (cleared[0] !== undefined) return { type: "fold", range: cleared[0] };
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

function mergeOf(owner: string, parts: readonly SegmentPart[], level: number): CompactionJob {
  const from = parts.map((part) => part.from).reduce((a, b) => (compareBytes(a, b) <= 0 ? a : b));
  const to = parts.map((part) => part.to).reduce((a, b) => (compareBytes(a, b) >= 0 ? a : b));
  return { type: "merge", range: { from, to }, owner, inputs: inputsOf(parts), level };
}

/** A range that is folded as a whole or not at all, and the parts in it. */
export interface Interval {
  readonly range: KeyRange;
  readonly parts: readonly SegmentPart[];
}

/** The first interval of `rest`: a gap between segments, or about one segment's worth of rows. */
export function firstInterval(committed: SegmentList, rest: KeyRange, limits: CompactionLimits): Interval {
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

export const rowsOf = (parts: readonly SegmentPart[]): number =>
  parts.reduce((sum, part) => sum + part.segment.sizeOf(part).rows, 0);

export interface FoldContext {
  readonly horizon: Timestamp;
  readonly limits: CompactionLimits;
  /** How many bytes of each segment the tablet uses. */
  readonly usedBytes: ReadonlyMap<Segment, number>;
}

/** Whether the segments of an interval are worth a fold by themselves, without regard to its entries. */
export function needsFold({ parts }: Interval, { horizon, limits, usedBytes }: FoldContext): boolean {
  if (parts.length === 0) return false;
  const { layers } = new SegmentList(parts);
  if (layers.length >= limits.mergeWidth || inputsOf(parts).size > SMALL_SEGMENTS) return true;
  if (parts.some(({ segment }) => 3 * (usedBytes.get(segment) ?? segment.length) < segment.length)) return true;
  const rows = rowsOf(parts);
  // Until the horizon has passed, a fold would have to keep the overwritten versions, and be repeated.
  const isFinal = parts.every((part) => newestOf(part) <= horizon) || new Set(parts.map((p) => p.commit)).size === 1;
  const overlapping = isFinal ? rows - Math.max(...layers.map(rowsOf)) : 0;
  const obsolete = parts.reduce((sum, part) => sum + (newestOf(part) <= horizon ? obsoleteRowsOf(part) : 0), 0);
  return CHANGED_ONE_IN * (overlapping + obsolete) >= rows;
}

function obsoleteRowsOf(part: SegmentPart): number {
  const { commit, lowestStamp, highestStamp, segment } = part;
  const isDiscarded = commit !== undefined && affects(commit.discards, lowestStamp, highestStamp);
  return rowsOf([part]) * (isDiscarded ? 1 : segment.summary.obsoleteRows / segment.summary.rows);
}
