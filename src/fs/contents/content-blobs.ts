/**
 * Maps a content to its blobs and their byte ranges. `content-store.ts` describes extents.
 *
 * The counters of a session are allocated so that a blob's id shows with which other blobs it was written:
 *
 *     0, 1, 2, …                contents of one blob
 *     2^40, 2^40 + 65,536, …    first blobs of larger contents. A content of more than 512 GiB takes several runs
 */
import { assert } from "../../base/assert.ts";
import { BLOB_BYTES_MAX } from "../../storage/blobs/blob-format.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { type BlobRun, slotOfBlob } from "./blob-nodes.ts";
import type { Extent } from "./content-store.ts";

export const FIRST_RUN: number = 2 ** 40;
export const RUN_BLOBS = 65_536;

/** Returns a key that is the same for all blobs that were written in one run. */
export function runOf({ session, counter }: BlobId): string {
  return `${session}-${runStart(counter)}`;
}

export const runStart = (counter: number): number => (counter < FIRST_RUN ? counter : counter - (counter % RUN_BLOBS));

/** A hole has no blobs, and reads as zeros. No writer has session 0. */
export const isHole = ({ session }: Pick<Extent, "session">): boolean => session === 0;
export const holeOf = (byteCount: number): Extent => ({ session: 0, first: 0, byteCount });

export const bytesIn = (extents: readonly Extent[]): number =>
  extents.reduce((sum, { byteCount }) => sum + byteCount, 0);

/** Bytes `from` up to `to` of a blob. */
export interface BlobPart {
  readonly id: BlobId;
  readonly from: number;
  readonly to: number;
}

/** The number of blobs that an extent uses. `blobBytes`: tests have small ones. */
export const blobCount = ({ session, skip = 0, byteCount }: Extent, blobBytes: number = BLOB_BYTES_MAX): number =>
  isHole({ session }) ? 0 : Math.ceil((skip + byteCount) / blobBytes);

export const blobRun = (extent: Extent, blobBytes: number): BlobRun => ({
  session: extent.session,
  first: extent.first,
  count: blobCount(extent, blobBytes),
});

/** The ranges of a content by slot, in order. Adjacent blobs in one slot form one range. A hole has no slot. */
export function slotRanges(
  extents: readonly Extent[],
  blobBytes: number,
): readonly { readonly from: number; readonly to: number; readonly slot: number | undefined }[] {
  const ranges: { from: number; to: number; slot: number | undefined }[] = [];
  let at = 0;
  for (const extent of extents) {
    const { session, first, skip = 0, byteCount } = extent;
    const end = at + byteCount;
    if (isHole(extent)) {
      ranges.push({ from: at, to: end, slot: undefined });
      at = end;
    }
    for (let i = 0; i < blobCount(extent, blobBytes); i++) {
      const slot = slotOfBlob({ session, counter: first + i });
      const to = Math.min(end, at + blobBytes - (i === 0 ? skip : 0));
      const last = ranges.at(-1);
      if (last?.slot === slot) last.to = to;
      else ranges.push({ from: at, to, slot });
      at = to;
    }
  }
  return ranges;
}

/**
 * Cuts the bytes from `from` up to `to` of a content into parts of at most `partBytes`, each in one blob or hole.
 *
 * Example, with blobs of 8 and parts of 4 bytes: the bytes 6 to 14 of the extent { first: 40, skip: 1, byteCount: 15 }
 *     7 to 8 of blob 40, 0 to 4 of blob 41, 4 to 7 of blob 41
 */
export function* partsOf(
  extents: readonly Extent[],
  range: { readonly from: number; readonly to: number },
  { partBytes, blobBytes }: { readonly partBytes: number; readonly blobBytes: number },
): Generator<BlobPart, void, undefined> {
  let extentStart = 0;
  for (const { session, first, skip = 0, byteCount } of extents) {
    assert(skip < blobBytes, "an extent begins in its first blob", { skip });
    const end = Math.min(range.to, extentStart + byteCount);
    for (let at = Math.max(range.from, extentStart); at < end;) {
      const inExtent = at - extentStart + skip;
      const blob = Math.floor(inExtent / blobBytes);
      const from = inExtent % blobBytes;
      // parts end at multiples of their size, so that no block of a blob is read twice
      const to = Math.min(from + end - at, blobBytes, (Math.floor(from / partBytes) + 1) * partBytes);
      yield { id: { session, counter: first + blob }, from, to };
      at += to - from;
    }
    extentStart += byteCount;
    if (extentStart >= range.to) return;
  }
}
