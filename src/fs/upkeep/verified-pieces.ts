/**
 * Reads the copies and shards on which a deletion relies. A node knows of damage only after a read or a scrub, which
 * may be two weeks ago.
 *
 * blob-upkeep/verify-before-delete. A node deletes a surplus copy or shard only after the pieces that remain have just
 *     passed their checksums. Otherwise lowering the replication factor could delete the only intact copy.
 */
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { READ_BYTES_MAX } from "../contents/blob-nodes.ts";

export interface VerifyingNodes {
  /** The indexes of the pieces that the node has read without an error. Fails if it does not respond. */
  verify(node: NodeId, ids: readonly BlobId[]): Promise<readonly number[]>;
}

export interface PlacedPiece {
  readonly node: NodeId;
  readonly id: BlobId;
  readonly bytes: number;
}

/** A hard disk reads this within the timeout of a call. */
const REQUEST_BYTES_MAX = 32 * 1024 * 1024;
/** A seek takes as long as reading this. */
const SEEK_BYTES = 512 * 1024;

/** blob-upkeep/verify-before-delete. Returns the intact pieces. Those of a node that does not respond are not. */
export async function verified<Piece extends PlacedPiece>(
  nodes: VerifyingNodes,
  pieces: readonly Piece[],
): Promise<ReadonlySet<Piece>> {
  const intact = new Set<Piece>();
  const ask = async ([node, own]: readonly [NodeId, readonly Piece[]]): Promise<void> => {
    try {
      for (const some of batchesOf(own)) {
        const indexes = new Set(
          await nodes.verify(
            node,
            some.map(({ id }) => id),
          ),
        );
        for (const [at, piece] of some.entries()) if (indexes.has(at)) intact.add(piece);
      }
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
    }
  };
  await Promise.all([...Map.groupBy(pieces, ({ node }) => node)].map(ask));
  return intact;
}

function* batchesOf<Piece extends PlacedPiece>(pieces: readonly Piece[]): Generator<readonly Piece[], void, undefined> {
  let [from, bytes] = [0, 0];
  for (const [at, piece] of pieces.entries()) {
    bytes += piece.bytes + SEEK_BYTES;
    if (bytes < REQUEST_BYTES_MAX && at < pieces.length - 1) continue;
    yield pieces.slice(from, at + 1);
    [from, bytes] = [at + 1, 0];
  }
}

/** The indexes of the pieces that can be read to their end. `read` returns the length of a part. */
export async function readableAmong(
  ids: readonly BlobId[],
  read: (id: BlobId, from: number, to: number) => Promise<number>,
): Promise<readonly number[]> {
  const readable: number[] = [];
  for (const [at, id] of ids.entries()) {
    try {
      let from = 0;
      while ((await read(id, from, from + READ_BYTES_MAX)) === READ_BYTES_MAX) from += READ_BYTES_MAX;
      readable.push(at);
    } catch (error) {
      if (!(error instanceof AlthingError) || (error.code !== "NOT_FOUND" && error.code !== "DATA_CORRUPT"))
        throw error;
    }
  }
  return readable;
}
