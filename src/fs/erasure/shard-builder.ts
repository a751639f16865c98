/** Stores one shard on this node: a copy of another node's if it moves, or else computed from the whole blob. */
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Observer } from "../../ports/observer.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import type { NewBlob } from "../../storage/blobs/blob-store.ts";
import { READ_BYTES_MAX } from "../contents/blob-nodes.ts";
import type { FetchResult } from "../contents/copy-fetcher.ts";
import type { LocalPieces } from "./local-pieces.ts";
import type { Combine } from "./reed-solomon.ts";
import { encodeShard } from "./shard-format.ts";
import { blobOfPiece, type Shard, slotOfPiece, tagOfPiece } from "./shard-ids.ts";
import type { ShardNodes } from "./shard-nodes.ts";

export interface ShardBuilderOptions {
  readonly ports: { readonly clock: Pick<Clock, "laterIteration">; readonly observer: Observer };
  readonly nodes: Pick<ShardNodes, "read">;
  readonly pieces: Pick<LocalPieces, "noteTag">;
  /** A whole blob, from its copies or its shards. */
  readonly readBlob: (id: BlobId) => AsyncIterable<Uint8Array>;
  readonly recycle: (part: Uint8Array) => void;
  /** Puts a blob on this node's disk. */
  readonly put: (blob: NewBlob) => Promise<void>;
  readonly combine: Combine;
}

/** Rows that are encoded in one event-loop iteration: at most 3 MiB, or about a millisecond. */
const STEP_ROWS = 4;

/** `source` is a node that had this shard. */
export async function buildShard(
  options: ShardBuilderOptions,
  id: BlobId,
  shard: Shard,
  source: NodeId | undefined,
): Promise<FetchResult> {
  const { observer } = options.ports;
  try {
    const moved = source === undefined ? undefined : await copyFrom(options, id, source);
    const parts = moved ?? [await compute(options, id, shard)];
    options.pieces.noteTag(tagOfPiece(id));
    await options.put({ id, slot: slotOfPiece(id), parts, replaces: true });
    observer.observe({ type: "shard-stored", blob: blobIdText(blobOfPiece(id)), index: shard.index });
    return "fetched";
  } catch (error) {
    if (!(error instanceof AlthingError)) throw error;
    observer.observe({ type: "shard-not-stored", blob: blobIdText(blobOfPiece(id)), why: error.message });
    if (hasCode(error, "NOT_FOUND")) return "not-found";
    return hasCode(error, "DATA_CORRUPT") ? "damaged" : "retry";
  }
}

/** Undefined: that node does not deliver it. */
async function copyFrom(
  { nodes }: ShardBuilderOptions,
  id: BlobId,
  source: NodeId,
): Promise<readonly Uint8Array[] | undefined> {
  const parts: Uint8Array[] = [];
  try {
    for (let from = 0; ; from += READ_BYTES_MAX) {
      const part = await nodes.read(source, id, from, from + READ_BYTES_MAX);
      parts.push(part);
      if (part.length < READ_BYTES_MAX) return parts;
    }
  } catch (error) {
    if (!(error instanceof AlthingError)) throw error;
    return undefined;
  }
}

async function compute(options: ShardBuilderOptions, id: BlobId, shard: Shard): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  for await (const part of options.readBlob(blobOfPiece(id))) parts.push(part);
  const rows = encodeShard(parts, shard, options.combine);
  for (let count = 1; ; count++) {
    const { done, value } = rows.next();
    if (done === true) {
      for (const part of parts) options.recycle(part);
      return value;
    }
    if (count % STEP_ROWS === 0) await new Promise<void>((resolve) => options.ports.clock.laterIteration(resolve));
  }
}
