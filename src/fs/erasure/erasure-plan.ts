/**
 * Decides which blobs should be erasure-coded, and in which layout, from the policies of the buckets that reference
 * them. Each node does this for itself before an audit. Nothing is stored, so a change of a policy needs no migration.
 *
 * erasure/strongest-policy. A blob that several buckets share gets the form that survives the most losses. Among equal
 *     ones it gets the smallest. Copies are the form of a bucket without a policy.
 * erasure/main-decides. The buckets of a branch have the policies of `main`. They decide only about blobs that `main`
 *     does not reference.
 *
 * Example, with three copies: a file of a 2+1 bucket is copied to a bucket without a policy, and returns to three
 * copies, which survive two losses. A file of a 4+2 bucket survives two as well, and stays erasure-coded.
 */
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { BlobIndex, INDEX_PARTS } from "../../storage/blobs/blob-index.ts";
import { blobCount } from "../contents/content-blobs.ts";
import type { Extent } from "../contents/content-store.ts";
import { shardOfTag, tagOf } from "./shard-ids.ts";
import { DATA_SHARDS_MAX, type ErasureLayout } from "./shard-layout.ts";

export interface PlannedBucket {
  /** Undefined: copies. */
  readonly layout: ErasureLayout | undefined;
  /** What each row of the bucket references. */
  readonly rows: () => AsyncIterable<{ readonly extents: readonly Extent[]; readonly isShared: boolean }>;
}

export interface PlanOptions {
  /** The number of lost nodes that copies survive. */
  readonly copiesSurvive: number;
  /** Whether this node has, or may have to get, a piece of the blob. */
  readonly isRelevant: (id: BlobId) => boolean;
  readonly blobBytes: number;
  /** Smaller blobs stay copies. */
  readonly codedBytesMin: number;
  /** Yields to the event loop now and then. */
  readonly pace: (blobs: number) => Promise<void>;
}

/** Decoding a row costs as much as this many blobs. */
const ROW = 4;

export class ErasurePlan {
  /** It takes 32 bytes a blob. `slot` is the tag of the layout's first shard, and the location is unused. */
  readonly #blobs = new BlobIndex();

  /** The buckets override `plan`, which is changed. */
  static async of(
    buckets: readonly PlannedBucket[],
    options: PlanOptions,
    plan: ErasurePlan = new ErasurePlan(),
  ): Promise<ErasurePlan> {
    const { copiesSurvive, isRelevant, blobBytes, codedBytesMin, pace } = options;
    const blobs = plan.#blobs;
    const survives = ({ layout }: PlannedBucket): number => layout?.parityShards ?? copiesSurvive;
    const width = ({ layout }: PlannedBucket): number => layout?.dataShards ?? 1;
    const rank = (bucket: PlannedBucket): number => survives(bucket) * DATA_SHARDS_MAX + width(bucket);
    let hasShared = blobs.size > 0; // erasure/main-decides
    // erasure/strongest-policy: later buckets override earlier ones
    for (const { layout, rows } of buckets.toSorted((a, b) => rank(a) - rank(b))) {
      if (layout === undefined && !hasShared) continue;
      for await (const { extents, isShared } of rows()) {
        await pace(ROW);
        for (const extent of extents) {
          const end = (extent.skip ?? 0) + extent.byteCount;
          for (let i = 0, count = blobCount(extent, blobBytes); i < count; i++) {
            const id = { session: extent.session, counter: extent.first + i };
            const isLarge = end - i * blobBytes >= codedBytesMin;
            if (layout === undefined) blobs.delete(id);
            else if (isLarge ? isRelevant(id) : blobs.get(id) !== undefined) {
              blobs.set({ id, slot: tagOf(layout, 0), segment: 1, offset: 0, bodyBytes: 0 });
              hasShared ||= isShared;
            }
            await pace(1);
          }
        }
      }
    }
    return plan;
  }

  /** Undefined: copies. */
  layoutOf(id: BlobId): ErasureLayout | undefined {
    const entry = this.#blobs.get(id);
    return entry && shardOfTag(entry.slot)?.layout;
  }

  *[Symbol.iterator](): Generator<readonly [BlobId, ErasureLayout], void, undefined> {
    for (let part = 0; part < INDEX_PARTS; part++) {
      for (const { id, slot } of this.#blobs.entriesOf(part)) {
        const shard = shardOfTag(slot);
        if (shard !== undefined) yield [id, shard.layout];
      }
    }
  }
}
