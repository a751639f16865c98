/** Lists the blobs that the files in a saved keyspace reference. */
import type { RestoreSource } from "../database/restore-source.ts";
import { blobCount } from "../fs/contents/content-blobs.ts";
import type { Extent } from "../fs/contents/content-store.ts";
import { REFERENCING } from "../fs/objects/object-keys.ts";
import { RowReferences } from "../fs/objects/row-references.ts";
import type { KeyRange } from "../keyspace/key-range.ts";
import { decodeTuple, encodeTuple } from "../keyspace/tuple.ts";
import { BLOB_BYTES_MAX } from "../storage/blobs/blob-format.ts";
import type { BlobId } from "../storage/blobs/blob-id.ts";

export interface ReferencedBlob {
  readonly id: BlobId;
  /** The length that this file requires. The blob may be longer if other files use the rest. */
  readonly bytesMin: number;
}

/** The rows that can refer to blobs. */
export const referencingRows: KeyRange = { from: encodeTuple(REFERENCING.from), to: encodeTuple(REFERENCING.to) };

/** Passes the blobs to `visit`, in the order of the rows. */
export async function eachReferencedBlob(
  source: RestoreSource,
  visit: (blob: ReferencedBlob) => Promise<void> | void,
): Promise<void> {
  const references = new RowReferences();
  for await (const page of source.pages(referencingRows)) {
    const extents = page.flatMap(([key, value]) => references.of(decodeTuple(key), value).extents);
    for (const extent of extents) for (const blob of blobsIn(extent, BLOB_BYTES_MAX)) await visit(blob);
  }
}

export function* blobsIn(extent: Extent, blobBytes: number): Generator<ReferencedBlob, void, undefined> {
  const { session, first, skip = 0, byteCount } = extent;
  for (let i = 0; i < blobCount(extent, blobBytes); i++)
    yield { id: { session, counter: first + i }, bytesMin: Math.min(blobBytes, skip + byteCount - i * blobBytes) };
}
