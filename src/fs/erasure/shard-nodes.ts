/** The cluster interface of erasure coding, which `node/files/` implements. Types only. */
import type { NodeId } from "../../base/ids.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import type { BlobNodes, BlobPlacement } from "../contents/blob-nodes.ts";
import type { ErasureLayout } from "./shard-layout.ts";

/** A copy or a shard on one node. */
export interface Piece {
  readonly tag: number;
  readonly bytes: number;
  /** `leaving`: it is intact, but its node may be about to delete it. */
  readonly state: "kept" | "leaving" | "damaged";
}

export interface NodePieces {
  /** Of the node's slot table. */
  readonly version: number;
  /** For each requested blob. */
  readonly pieces: readonly (readonly Piece[])[];
}

export interface ShardNodes extends Pick<BlobNodes, "self" | "read"> {
  /** At most `BLOBS_PER_REQUEST` ids. Fails if the node does not respond. */
  pieces(node: NodeId, ids: readonly BlobId[]): Promise<NodePieces>;
  /** The tags of which a node has at least one shard. Fails if it does not respond. */
  shardTags(node: NodeId): Promise<readonly number[]>;
  /** Makes a node read the policies now. Fails if it does not respond. */
  recheck(node: NodeId): Promise<void>;
}

export interface ShardPlacement extends BlobPlacement {
  readonly version: number;
  /** The node of each shard, all different. Empty: the cluster has too few nodes. */
  shardOwners(slot: number, layout: ErasureLayout): readonly NodeId[];
  /** The nodes among which `shardOwners` chooses. */
  shardNodes(layout: ErasureLayout): readonly NodeId[];
  /** The zone of each of these nodes, once the slot table has lost the drained nodes and `without`. */
  shardZones(layout: ErasureLayout, without?: NodeId): readonly string[];
  /** The members that store data and are not drained. */
  readonly eligible: readonly { readonly id: NodeId; readonly zone: string; readonly isDead: boolean }[];
}

/** The erasure coding of a bucket. */
export interface BucketPolicy {
  readonly bucket: string;
  readonly layout: ErasureLayout;
}
