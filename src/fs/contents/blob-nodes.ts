/**
 * What the contents of files need of the cluster: nodes that keep copies, and the rule that says which. `node/files/` implements both
 * over the connections between nodes; a simulator or a thread of its own can stand behind them too. Types, and the slot of a blob.
 */
import type { NodeId } from "../../base/ids.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import type { NewBlob } from "../../storage/blobs/blob-store.ts";

export interface BlobNodes {
  readonly self: NodeId;
  /**
   * Resolves when the blob is durable on the node. Fails with DISK_FULL, GROUP_OVERLOADED, UNREACHABLE, TIMEOUT, OUTCOME_UNKNOWN, ABORTED,
   * CLOSED. The blob may be there after a failure; putting it again does no harm.
   */
  put(node: NodeId, blob: NewBlob, signal: AbortSignal): Promise<void>;
  /** At most `READ_BYTES_MAX`. Fails with NOT_FOUND, DATA_CORRUPT, UNREACHABLE, TIMEOUT, OUTCOME_UNKNOWN, CLOSED. */
  read(node: NodeId, id: BlobId, from: number, to: number): Promise<Uint8Array>;
  /** Resolves when the blobs cannot come back on the node. Fails as `read` does. */
  delete(node: NodeId, runs: readonly BlobRun[]): Promise<void>;
  /** Which of the contents are being read by clients of a node, as indexes into `ids`. Each id is that of any blob of the content. */
  beingRead(node: NodeId, ids: readonly BlobId[]): Promise<readonly number[]>;
  /** Asks a node to get copies that it should have. Nobody learns what becomes of it. Fails if the node cannot be asked now. */
  fetch(node: NodeId, ids: readonly BlobId[]): Promise<void>;
}

/** Blobs `first`, `first + 1`, … of a session. */
export interface BlobRun {
  readonly session: number;
  readonly first: number;
  readonly count: number;
}

/** I4 of `blob-ids.ts`. The blobs of a session that can still get their first name: open runs, and ids that are not given out yet. */
export interface SessionProgress {
  readonly session: number;
  readonly nextSingle: number;
  readonly nextRun: number;
  readonly open: readonly number[];
}

export interface BlobPlacement {
  /** The nodes that should have the blobs of a slot, the first one first. Empty: the cluster has no slot table yet. */
  owners(slot: number): readonly NodeId[];
  /** The nodes that take copies while owners cannot, in order. */
  substitutes(slot: number): readonly NodeId[];
  /** The copies with which a blob counts as stored: a majority of the replicas that this cluster can have. */
  readonly copiesNeeded: number;
  /** All nodes that may have blobs, also those that are being drained. */
  readonly everybody: readonly NodeId[];
}

/** Runs and ids in one request. */
export const BLOBS_A_REQUEST = 1_000;
/** The part of a blob that one request may ask for. */
export const READ_BYTES_MAX: number = 1024 * 1024;
/** As many as the slot table has. */
export const BLOB_SLOTS = 1_024;
/** So many blobs, one after the other, share a slot: 64 MiB of a file are on the same nodes, for a job that reads them together. */
const BLOBS_A_CHUNK = 8;

/** The slot of a blob follows from its id for ever, so metadata need not name nodes. */
export function slotOfBlob({ session, counter }: BlobId): number {
  const chunk = Math.floor(counter / BLOBS_A_CHUNK);
  let h = mix(session >>> 0); // ToUint32 takes the value modulo 2^32
  h = mix(h ^ Math.floor(session / 0x1_0000_0000));
  h = mix(h ^ (chunk >>> 0));
  return (mix(h ^ Math.floor(chunk / 0x1_0000_0000)) >>> 0) % BLOB_SLOTS;
}

/** The finalizer of MurmurHash3. */
function mix(value: number): number {
  let h = value + 0x9e3779b9;
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return h ^ (h >>> 16);
}
