/**
 * Tracks the reads of this node's clients, so that a deletion can wait for them.
 *
 * Example: a client has received half of a film when another client deletes it. The deletion commits immediately, and
 * the film can no longer be opened. Its blobs remain until the first client has the other half.
 */
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { runOf } from "./content-blobs.ts";
import type { Extent } from "./content-store.ts";

export class OpenReads {
  /** The number of reads for each run of blobs. */
  readonly #reads = new Map<string, number>();

  /** Returns the function that ends the read. */
  begin(extents: readonly Extent[], range: { readonly from: number; readonly to: number }): () => void {
    const runs = new Set<string>();
    let at = 0;
    for (const { session, first, byteCount } of extents) {
      if (at + byteCount > range.from) runs.add(runOf({ session, counter: first }));
      at += byteCount;
      if (at >= range.to) break;
    }
    for (const run of runs) this.#reads.set(run, (this.#reads.get(run) ?? 0) + 1);
    return () => {
      for (const run of runs) {
        const left = (this.#reads.get(run) ?? 0) - 1;
        if (left > 0) this.#reads.set(run, left);
        else this.#reads.delete(run);
      }
      runs.clear();
    };
  }

  /** Returns the indexes of the blobs that belong to a run with an open read. */
  among(ids: readonly BlobId[]): readonly number[] {
    return ids.flatMap((id, index) => (this.#reads.has(runOf(id)) ? [index] : []));
  }
}
