/** Tracks each segment's live bytes: its blobs, and its marks while their target exists. The rest is garbage. */
import { recordBytes, SECTOR_BYTES } from "./blob-format.ts";
import type { BlobLocation } from "./blob-index.ts";

const MARK_BYTES = 8;
/** A segment with more than this fraction of garbage is worth compacting. */
const GARBAGE_SHARE = 0.3;
/** The threshold for an idle store. */
const IDLE_GARBAGE_SHARE = 0.1;

interface Segment {
  endBytes: number;
  liveBytes: number;
  /** How many marks point to each other segment. */
  readonly marks: Map<number, number>;
}

export class SegmentTable {
  readonly #segments = new Map<number, Segment>();
  /**
   * The segments with enough garbage, judging by their blobs. Each deletion searches for the worst segment, and a 10 TB
   * disk has 160,000: checking all of them each time would block the event loop.
   */
  readonly #sparse = new Set<number>();
  #liveBytes = 0;
  #bytes = 0;

  get count(): number {
    return this.#segments.size;
  }

  /** The size of all blobs that can be read. */
  get liveBytes(): number {
    return this.#liveBytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  has(segment: number): boolean {
    return this.#segments.has(segment);
  }

  /** Records a new segment, or its new end. */
  grow(segment: number, endBytes: number): void {
    const one = this.#at(segment);
    this.#bytes += endBytes - one.endBytes;
    one.endBytes = endBytes;
    this.#sort(segment, one);
  }

  addBlob(segment: number, bodyBytes: number): void {
    this.#addLive(segment, recordBytes(bodyBytes));
  }

  removeBlob(segment: number, bodyBytes: number): void {
    this.#addLive(segment, -recordBytes(bodyBytes));
  }

  addMarks(segment: number, marks: readonly BlobLocation[]): void {
    const { marks: counts } = this.#at(segment);
    for (const mark of marks) counts.set(mark.segment, (counts.get(mark.segment) ?? 0) + 1);
  }

  delete(segment: number): void {
    this.#bytes -= this.#segments.get(segment)?.endBytes ?? 0;
    this.#segments.delete(segment);
    this.#sparse.delete(segment);
  }

  /** The size of the records of its blobs. */
  liveBytesOf(segment: number): number {
    return this.#segments.get(segment)?.liveBytes ?? 0;
  }

  /** The bytes that must be copied before the segment can be removed. */
  neededBytes(segment: number): number {
    const one = this.#segments.get(segment);
    if (one === undefined) return 0;
    let bytes = one.liveBytes;
    for (const [target, count] of one.marks) {
      if (target !== segment && this.#segments.has(target)) bytes += MARK_BYTES * count;
    }
    return bytes;
  }

  garbageBytes(segment: number): number {
    return (this.#segments.get(segment)?.endBytes ?? 0) - this.neededBytes(segment);
  }

  /**
   * Returns the best segment to compact: the one with the largest fraction of garbage or, without `hasSpace`, the one
   * with the least to copy, because that frees space for the next. Returns undefined if there is too little garbage.
   *
   * Copies also need padding at the start of each batch. Without counting it, a segment of small batches would be
   * compacted forever.
   */
  worst(
    isEligible: (segment: number) => boolean,
    {
      hasSpace,
      copyBytes,
      isIdle = false,
    }: { readonly hasSpace: boolean; readonly copyBytes: number; readonly isIdle?: boolean },
  ): number | undefined {
    let worst: number | undefined;
    let worstRank = Number.NEGATIVE_INFINITY;
    const shareMin = isIdle ? IDLE_GARBAGE_SHARE : GARBAGE_SHARE;
    for (const segment of isIdle ? this.#segments.keys() : this.#sparse) {
      if (!isEligible(segment)) continue;
      const { endBytes } = this.#at(segment);
      const neededBytes = this.neededBytes(segment);
      const batchesBytes = SECTOR_BYTES * (2 + neededBytes / copyBytes);
      const share = neededBytes === 0 ? 1 : 1 - (neededBytes + batchesBytes) / endBytes;
      const rank = hasSpace ? share : -neededBytes;
      if (share < shareMin || rank <= worstRank) continue;
      worst = segment;
      worstRank = rank;
    }
    return worst;
  }

  #addLive(segment: number, bytes: number): void {
    const one = this.#at(segment);
    one.liveBytes += bytes;
    this.#liveBytes += bytes;
    this.#sort(segment, one);
  }

  #sort(segment: number, { liveBytes, endBytes }: Segment): void {
    if (liveBytes <= (1 - GARBAGE_SHARE) * endBytes) this.#sparse.add(segment);
    else this.#sparse.delete(segment);
  }

  #at(segment: number): Segment {
    return this.#segments.getOrInsertComputed(segment, () => ({ endBytes: 0, liveBytes: 0, marks: new Map() }));
  }
}
