/** Lists the blobs that the files in a saved keyspace reference. */

import { blobCount } from "../fs/contents/content-blobs.ts";
import { REFERENCING } from "../fs/objects/object-keys.ts";
import { RowReferences } from "../fs/objects/row-references.ts";
import { containsKey, type KeyRange } from "../keyspace/key-range.ts";
import { decodeTuple, encodeTuple, type Tuple } from "../keyspace/tuple.ts";
import { BLOB_BYTES_MAX } from "../storage/blobs/blob-format.ts";
import type { BlobId } from "../storage/blobs/blob-id.ts";
import type { KeyspaceRows } from "./keyspace-rows.ts";

export interface ReferencedBlob {
  readonly id: BlobId;
  /** The length that this file requires. The blob may be longer if other files use the rest. */
  readonly bytesMin: number;
}

const naming: KeyRange = { from: encodeTuple(REFERENCING.from), to: encodeTuple(REFERENCING.to) };

/** Passes the blobs to `visit`, in the order of the rows. */
export async function eachReferencedBlob(
  rows: KeyspaceRows,
  visit: (blob: ReferencedBlob) => Promise<void> | void,
): Promise<void> {
  const references = new RowReferences();
  await eachRow(rows, naming, async (key, value) => {
    const { extents } = references.of(key, value);
    for (const extent of extents) {
      const { session, first, skip = 0, byteCount } = extent;
      for (let i = 0; i < blobCount(extent); i++) {
        const bytesMin = Math.min(BLOB_BYTES_MAX, skip + byteCount - i * BLOB_BYTES_MAX);
        await visit({ id: { session, counter: first + i }, bytesMin });
      }
    }
  });
}

async function eachRow(
  rows: KeyspaceRows,
  range: KeyRange,
  visit: (key: Tuple, value: Uint8Array) => Promise<void> | void,
): Promise<void> {
  await rows(async (page) => {
    for (const { key, value } of page) if (containsKey(range, key)) await visit(decodeTuple(key), value);
  });
}
