/**
 * A map from blob ids to integers, for all blobs of a backup. A `Map` would take several hundred bytes of heap for each
 * blob, and holds at most 2^24 entries.
 */
import { UNIT_BYTES } from "../../storage/blobs/blob-format.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { BlobIndex } from "../../storage/blobs/blob-index.ts";

/** Each is from 0 to 2^32 - 2. */
export type BlobNumbers = readonly [first: number, second: number, third: number];

export class BlobTable {
  readonly #index = new BlobIndex();

  get(id: BlobId): BlobNumbers | undefined {
    const entry = this.#index.get(id);
    return entry && [entry.segment - 1, entry.offset / UNIT_BYTES, entry.bodyBytes];
  }

  set(id: BlobId, first = 0, second = 0, third = 0): void {
    this.#index.set({ id, segment: first + 1, offset: second * UNIT_BYTES, bodyBytes: third, slot: 0 });
  }

  delete(id: BlobId): void {
    this.#index.delete(id);
  }
}
