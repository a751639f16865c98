/** The blobs that a backup has yet to copy, in the order of their first reference. */
import { BLOB_BYTES_MAX } from "../../storage/blobs/blob-format.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import type { NeededBlob } from "../backup-references.ts";
import { BlobTable } from "../format/blob-table.ts";

const BLOBS_PER_FILE_MAX = 1_000;
const PAGE_BLOBS = 10_000;

/** The blobs of one data file. */
export interface BlobBatch {
  /** The session and the counter of each blob. */
  readonly ids: number[];
  bytes: number;
  bytesMax: number;
}

export class MissingBlobs {
  /** `bytesMin`, and 1 if the blob is shared. */
  readonly #table = new BlobTable();
  /** As `BlobBatch.ids`, and including the deleted ones. In pages, because the length of an array is limited too. */
  readonly #pages: number[][] = [];

  get isEmpty(): boolean {
    return this.#pages.length === 0;
  }

  /** Of several references to a blob, the longest counts. */
  add(blob: NeededBlob): void {
    const [known] = this.#table.get(blob) ?? [];
    if (blob.bytesMin <= (known ?? 0)) return;
    this.#table.set(blob, blob.bytesMin, Number(blob.isShared));
    if (known !== undefined) return;
    const page = this.#pages.at(-1);
    if (page !== undefined && page.length < 2 * PAGE_BLOBS) page.push(blob.session, blob.counter);
    else this.#pages.push([blob.session, blob.counter]);
  }

  delete(id: BlobId): void {
    this.#table.delete(id);
  }

  /** Divides the blobs into files of about `fileBytes`. It can be called once. `pause` yields to the event loop. */
  async takeBatches(fileBytes: number, pause: () => Promise<void>): Promise<readonly BlobBatch[]> {
    const batches: BlobBatch[] = [];
    for (let page = this.#pages.shift(); page !== undefined; page = this.#pages.shift()) {
      for (const { session, counter, bytesMin, isShared } of this.blobsOf(page)) {
        let batch = batches.at(-1);
        if (batch === undefined || batch.bytesMax >= fileBytes || batch.ids.length === 2 * BLOBS_PER_FILE_MAX) {
          batch = { ids: [], bytes: 0, bytesMax: 0 };
          batches.push(batch);
        }
        batch.ids.push(session, counter);
        batch.bytes += bytesMin;
        batch.bytesMax += isShared ? BLOB_BYTES_MAX : bytesMin;
      }
      if (!this.isEmpty) await pause();
    }
    return batches;
  }

  /** `ids`: as in a `BlobBatch`. */
  blobsOf(ids: readonly number[]): readonly NeededBlob[] {
    const blobs: NeededBlob[] = [];
    for (let at = 0; at < ids.length; at += 2) {
      const id = { session: ids[at] ?? 0, counter: ids[at + 1] ?? 0 };
      const found = this.#table.get(id);
      if (found !== undefined) blobs.push({ ...id, bytesMin: found[0], isShared: found[1] === 1 });
    }
    return blobs;
  }
}
