/** Asks all nodes which pieces they have of some blobs, and decides whether a blob has its full redundancy. */
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { slotOfBlob } from "../contents/blob-nodes.ts";
import { COPY, shardOfTag, tagOf } from "./shard-ids.ts";
import type { ErasureLayout } from "./shard-layout.ts";
import type { Piece, ShardNodes, ShardPlacement } from "./shard-nodes.ts";

export interface HeldPiece extends Piece {
  readonly node: NodeId;
  /** Of that node's slot table. */
  readonly version: number;
}

/** The intact pieces of each blob, on the nodes that respond. At most `BLOBS_PER_REQUEST` blobs. */
export async function takeCensus(
  nodes: Pick<ShardNodes, "pieces">,
  placement: Pick<ShardPlacement, "allNodes">,
  blobs: readonly BlobId[],
  onSilent?: (node: NodeId) => void,
): Promise<readonly (readonly HeldPiece[])[]> {
  const held = blobs.map((): HeldPiece[] => []);
  const ask = async (node: NodeId): Promise<void> => {
    try {
      const { version, pieces } = await nodes.pieces(node, blobs);
      pieces.forEach((some, at) => {
        for (const { tag, bytes, state } of some)
          if (state !== "damaged") held[at]?.push({ tag, bytes, state, node, version });
      });
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      onSilent?.(node);
    }
  };
  await Promise.all(placement.allNodes.map(ask));
  return held;
}

/** The layouts of all shards on the nodes that respond. */
export async function storedLayouts(
  nodes: Pick<ShardNodes, "shardTags">,
  placement: Pick<ShardPlacement, "allNodes">,
): Promise<readonly ErasureLayout[]> {
  const ask = (node: NodeId): Promise<readonly number[]> =>
    nodes.shardTags(node).catch((error: unknown) => {
      if (!(error instanceof AlthingError)) throw error;
      return [];
    });
  const tags = (await Promise.all(placement.allNodes.map(ask))).flat();
  return [...new Set(tags.flatMap((tag) => shardOfTag(tag)?.layout ?? []))];
}

/** Whether every owner has its piece of a blob. `layout` undefined: its copy. */
export function isComplete(
  placement: ShardPlacement,
  blob: BlobId,
  layout: ErasureLayout | undefined,
  held: readonly HeldPiece[],
): boolean {
  const slot = slotOfBlob(blob);
  const owners = layout === undefined ? placement.owners(slot) : placement.shardOwners(slot, layout);
  if (owners.length < (layout === undefined ? placement.copiesNeeded : 1)) return false;
  return owners.every((owner, index) => {
    const wanted = layout === undefined ? COPY : tagOf(layout, index);
    return held.some(({ node, tag }) => node === owner && tag === wanted);
  });
}
