import { BLOCK_BYTES } from "./segment-writer.ts";

/** The sizes with which a replica writes segments. Replicas need not agree on them. */
export interface CompactionLimits {
  /** A compaction or the installation of a snapshot ends a segment after the key with which it reaches this size. */
  readonly segmentBytes: number;
  readonly blockBytes: number;
  /** The versions of one key that a segment may have (compaction/bounded-history). */
  readonly keyBytesMax: number;
  /** This many overlapping layers of a provisional run are merged. At least 2. */
  readonly mergeWidth: number;
  /** This many committed levels of similar sizes are merged, and any once twice as many overlap. At least 2. */
  readonly levelWidth: number;
}

/** The limits for a tablet that writes a checkpoint after `dirtyBytesMax` bytes of changes. */
export function compactionLimitsFor(dirtyBytesMax: number): CompactionLimits {
  return {
    segmentBytes: Math.ceil(dirtyBytesMax / 2),
    blockBytes: Math.min(BLOCK_BYTES, Math.ceil(dirtyBytesMax / 512)),
    keyBytesMax: 2 * dirtyBytesMax,
    mergeWidth: 6,
    levelWidth: 4,
  };
}
