/**
 * The ids of shards. A node stores a shard like any other blob, so checksums, the scrubber and compaction apply to it.
 * A *piece* of a blob is a copy or a shard.
 *
 * Each shard of each layout has a *tag* from 1 to 418, and a copy has the tag 0. The tag is added to the upper bits of
 * the blob's counter and of its slot. So the id determines the content, and the store counts the shards of each slot.
 *
 * Example: shard 0 of 2+1 has the tag 1. For blob 7-40 in slot 5 it is stored as 7-(2^44 + 40) in slot 1,029.
 * Tags are stored, so never renumber them.
 */
import { assert } from "../../base/assert.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { BLOB_SLOTS, slotOfBlob } from "../contents/blob-nodes.ts";
import { DATA_SHARDS_MAX, DATA_SHARDS_MIN, type ErasureLayout, PARITY_SHARDS_MAX, shardCount } from "./shard-layout.ts";

export interface Shard {
  /** The same object for all shards of a layout. */
  readonly layout: ErasureLayout;
  /** Data shards come first. */
  readonly index: number;
}

export const COPY = 0;
/** Above the counters of blobs: a session would have to write 250 million contents of more than 8 MiB in a day. */
const TAG_UNIT: number = 2 ** 44;

const shards: (Shard | undefined)[] = [undefined];
const firstTags = new Map<number, number>();
const keyOf = ({ dataShards, parityShards }: ErasureLayout): number => dataShards * 256 + parityShards;
for (let dataShards = DATA_SHARDS_MIN; dataShards <= DATA_SHARDS_MAX; dataShards++) {
  for (let parityShards = 1; parityShards <= PARITY_SHARDS_MAX; parityShards++) {
    const layout = { dataShards, parityShards };
    firstTags.set(keyOf(layout), shards.length);
    for (let index = 0; index < shardCount(layout); index++) shards.push({ layout, index });
  }
}

export function tagOf(layout: ErasureLayout, index: number): number {
  const first = firstTags.get(keyOf(layout));
  assert(first !== undefined, "the layout was validated", { ...layout });
  return first + index;
}

/** Undefined: a copy. */
export const shardOfTag = (tag: number): Shard | undefined => shards[tag];

export const tagOfPiece = ({ counter }: BlobId): number => Math.floor(counter / TAG_UNIT);

export const pieceId = ({ session, counter }: BlobId, tag: number): BlobId => ({
  session,
  counter: counter + tag * TAG_UNIT,
});

export const blobOfPiece = (id: BlobId): BlobId =>
  id.counter < TAG_UNIT ? id : { session: id.session, counter: id.counter % TAG_UNIT };

/** The slot under which a node stores and counts a piece. */
export const slotOfPiece = (id: BlobId): number => slotOfBlob(blobOfPiece(id)) + tagOfPiece(id) * BLOB_SLOTS;

export const tagOfSlot = (slot: number): number => Math.floor(slot / BLOB_SLOTS);
