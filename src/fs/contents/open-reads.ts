/**
 * Tracks the reads of this node's clients, so that a deletion can wait for them.
 *
 * Example: a client has received half of a film when another client deletes it. The deletion commits immediately, and
 * the film can no longer be opened. Its blobs remain until the first client has the other half.
 */
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { runOf } from "./content-blobs.ts";
import type { Extent } from "./content-store.ts";
import { inSteps, type StepClock } from "./extent-steps.ts";

const runOfExtent = ({ session, first }: Extent): string => runOf({ session, counter: first });

export class OpenReads {
  /** The number of reads for each run of blobs. */
  readonly #reads = new Map<string, number>();
  /** extent-steps/bounded-step. The runs of each read with many extents, so that it ends in one step. */
  readonly #fragmented = new Set<ReadonlySet<string>>();

  /** For at most `STEP_EXTENTS` extents. Returns the function that ends the read. */
  begin(extents: readonly Extent[]): () => void {
    const runs = new Set(extents.map(runOfExtent));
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

  /** As `begin`, for any number of extents. */
  async beginInSteps(clock: StepClock, extents: readonly Extent[]): Promise<() => void> {
    const runs = new Set<string>();
    this.#fragmented.add(runs);
    await inSteps(clock, extents, (some) => {
      for (const extent of some) runs.add(runOfExtent(extent));
    });
    return () => void this.#fragmented.delete(runs);
  }

  /** Returns the indexes of the blobs that belong to a run with an open read. */
  among(ids: readonly BlobId[]): readonly number[] {
    const sets = [this.#reads, ...this.#fragmented];
    return ids.map(runOf).flatMap((run, index) => (sets.some((runs) => runs.has(run)) ? [index] : []));
  }
}
