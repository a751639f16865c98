/**
 * The sequence numbers of a provisional run that were rolled back. Discarding is one change of this list, however many
 * rows it affects.
 * Source  the ignored sequence numbers of CockroachDB's savepoints (Taft et al. 2020).
 */
import { type ByteReader, BytesError, type ByteWriter } from "../../base/bytes.ts";

/** Ascending bounds of disjoint intervals: from, to, from, to, … The upper bounds are exclusive. */
type Intervals = readonly number[];

export interface Discards {
  /** These rows no longer exist. */
  readonly removed: Intervals;
  /** These rows count only as locks, unless they are removed. */
  readonly demoted: Intervals;
}

export const NO_DISCARDS: Discards = { removed: [], demoted: [] };

export function withDiscard(
  { removed, demoted }: Discards,
  { from, to, keepsLocks }: { readonly from: number; readonly to: number; readonly keepsLocks: boolean },
): Discards {
  return keepsLocks ? { removed, demoted: union(demoted, from, to) } : { removed: union(removed, from, to), demoted };
}

function union(intervals: Intervals, from: number, to: number): Intervals {
  if (from >= to) return intervals;
  const below = boundsUpTo(intervals, from - 1);
  const upTo = boundsUpTo(intervals, to);
  const bounds = [...(below % 2 === 0 ? [from] : []), ...(upTo % 2 === 0 ? [to] : [])];
  return intervals.toSpliced(below, upTo - below, ...bounds);
}

/** The number of bounds that are at most `sequence`. It is odd if an interval contains `sequence`. */
function boundsUpTo(intervals: Intervals, sequence: number): number {
  let low = 0;
  for (let high = intervals.length; low < high;) {
    const middle = (low + high) >>> 1;
    if ((intervals[middle] as number) <= sequence) low = middle + 1;
    else high = middle;
  }
  return low;
}

export const includes = (intervals: Intervals, sequence: number): boolean => boundsUpTo(intervals, sequence) % 2 === 1;

/** Whether a sequence number from `lowest` to `highest`, both inclusive, was discarded. */
export function affects({ removed, demoted }: Discards, lowest: number, highest: number): boolean {
  const overlaps = (intervals: Intervals): boolean =>
    includes(intervals, lowest) || boundsUpTo(intervals, highest) > boundsUpTo(intervals, lowest);
  return overlaps(removed) || overlaps(demoted);
}

export function encodeDiscards(out: ByteWriter, { removed, demoted }: Discards): void {
  for (const intervals of [removed, demoted]) {
    out.varint(intervals.length / 2);
    for (const bound of intervals) out.varint(bound);
  }
}

/** Throws `BytesError`. */
export function decodeDiscards(input: ByteReader): Discards {
  return { removed: decodeIntervals(input), demoted: decodeIntervals(input) };
}

function decodeIntervals(input: ByteReader): Intervals {
  const bounds: number[] = [];
  for (let left = 2 * input.varint(); left > 0; left--) {
    const bound = input.varint();
    if (bound <= (bounds.at(-1) ?? -1)) throw new BytesError("intervals out of order");
    bounds.push(bound);
  }
  return bounds;
}
