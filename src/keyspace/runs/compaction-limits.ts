import { BLOCK_BYTES } from "./segment-writer.ts";

/** The sizes with which a replica writes segments. Replicas need not agree on them. */
export interface CompactionLimits {
  /** A compaction or the installation of a snapshot ends a segment at this size. */
  readonly segmentBytes: number;
  readonly blockBytes: number;
  /** Cold entries are folded into a segment once a range has this many bytes of them. */
  readonly foldBytesMin: number;
  /** This many overlapping layers are merged. At least 2. */
  readonly mergeWidth: number;
  /** The versions that a step of GC reads. Tests lower it. */
  readonly gcVersions?: number;
}

/** The limits for a tablet that writes a checkpoint after `dirtyBytesMax` bytes of changes. */
export function compactionLimitsFor(dirtyBytesMax: number): CompactionLimits {
  return {
    segmentBytes: Math.ceil(dirtyBytesMax / 2),
    blockBytes: Math.min(BLOCK_BYTES, Math.ceil(dirtyBytesMax / 512)),
    foldBytesMin: Math.ceil(dirtyBytesMax / 16),
    mergeWidth: 6,
  };
}

/** A key with more versions stays in the engine's tree, where a read seeks the one that it needs. */
export const KEY_VERSIONS_MAX = 8;
