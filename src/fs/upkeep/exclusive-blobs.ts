/**
 * Estimates, during an audit's scans, the bytes of the blobs that only one branch references. The estimate is never
 * too high: it misses about one blob in a hundred, and those beyond `OWNED_MAX`.
 */
import { blobIdText } from "../../storage/blobs/blob-id.ts";
import { blobCount } from "../contents/content-blobs.ts";
import type { Extent } from "../contents/content-store.ts";
import { ReferenceFilter } from "./reference-filter.ts";

const FILTER_BLOBS_MIN = 25_000;
/** Blobs that `main` does not reference: up to 1.5 TB. */
const OWNED_MAX = 200_000;

export class ExclusiveBlobs<Branch> {
  readonly #blobBytes: number;
  /** The blobs of `main`, whose number is not known in advance. Each filter has four times the size of the last. */
  readonly #filters: ReferenceFilter[] = [];
  #room = 0;
  /** The owner is undefined if several branches reference the blob. */
  readonly #owned = new Map<string, { owner: Branch | undefined; bytes: number }>();

  constructor(blobBytes: number) {
    this.#blobBytes = blobBytes;
  }

  /** `main`, whose `branch` is undefined, comes first. */
  add(branch: Branch | undefined, extents: readonly Extent[]): void {
    for (const extent of extents) {
      const end = (extent.skip ?? 0) + extent.byteCount;
      for (let i = 0, count = blobCount(extent, this.#blobBytes); i < count; i++) {
        const id = { session: extent.session, counter: extent.first + i };
        if (branch === undefined) this.#nextFilter().add(id);
        else if (!this.#filters.some((filter) => filter.has(id)))
          this.#own(blobIdText(id), branch, Math.min(this.#blobBytes, end - i * this.#blobBytes));
      }
    }
  }

  #nextFilter(): ReferenceFilter {
    const last = this.#filters.at(-1);
    if (last !== undefined && this.#room-- > 0) return last;
    this.#room = FILTER_BLOBS_MIN * 4 ** this.#filters.length;
    const filter = new ReferenceFilter(this.#room, 0);
    this.#filters.push(filter);
    return filter;
  }

  #own(blob: string, owner: Branch, bytes: number): void {
    const known = this.#owned.get(blob);
    if (known !== undefined) {
      known.bytes = Math.max(known.bytes, bytes);
      if (known.owner !== owner) known.owner = undefined;
    } else if (this.#owned.size < OWNED_MAX) this.#owned.set(blob, { owner, bytes });
  }

  bytesByBranch(): ReadonlyMap<Branch, number> {
    const sums = new Map<Branch, number>();
    for (const { owner, bytes } of this.#owned.values())
      if (owner !== undefined) sums.set(owner, (sums.get(owner) ?? 0) + bytes);
    return sums;
  }
}
