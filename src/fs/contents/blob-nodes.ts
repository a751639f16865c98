/**
 * The cluster interface of file contents: the nodes that store replicas, and the placement rule. `node/files/`
 * implements both over the connections between nodes; a simulator or a worker thread can too. Contains the types, and
 * the slot of a blob.
 */
import type { NodeId } from "../../base/ids.ts";
import { mix32 } from "../../base/murmur.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import type { NewBlob } from "../../storage/blobs/blob-store.ts";

export interface BlobNodes {
  readonly self: NodeId;
  /**
   * Resolves when the blob is durable on the node. Fails with DISK_FULL, GROUP_OVERLOADED, UNREACHABLE, TIMEOUT,
   * OUTCOME_UNKNOWN, ABORTED, CLOSED. The blob may be stored despite a failure; a retry is harmless.
   */
  put(node: NodeId, blob: NewBlob, signal: AbortSignal): Promise<void>;
  /** At most `READ_BYTES_MAX`. Fails with NOT_FOUND, DATA_CORRUPT, UNREACHABLE, TIMEOUT, OUTCOME_UNKNOWN, CLOSED. */
  read(node: NodeId, id: BlobId, from: number, to: number): Promise<Uint8Array>;
  /** Resolves when the deletion is durable on the node. Fails as `read` does. */
  delete(node: NodeId, runs: readonly BlobRun[]): Promise<void>;
  /** The indexes into `ids` of the contents that a node's clients are reading. Any blob identifies its content. */
  beingRead(node: NodeId, ids: readonly BlobId[]): Promise<readonly number[]>;
  /** Requests that a node fetch its copies or shards, without reporting the outcome. Fails if it cannot be sent now. */
  fetch(node: NodeId, ids: readonly BlobId[]): Promise<void>;
}

/** Blobs `first`, `first + 1`, … of a session. */
export interface BlobRun {
  readonly session: number;
  readonly first: number;
  readonly count: number;
}

/** blob-id/open-runs. The blobs of a session that can still get a first reference: open runs and unused ids. */
export interface SessionProgress {
  readonly session: number;
  readonly nextSingle: number;
  readonly nextRun: number;
  readonly open: readonly number[];
}

export interface BlobPlacement {
  /** The nodes that should have the blobs of a slot, in order. Empty: the cluster has no slot table yet. */
  owners(slot: number): readonly NodeId[];
  /** The nodes that take replicas while owners cannot, in order. */
  substitutes(slot: number): readonly NodeId[];
  /** The write quorum: a majority of the replicas that this cluster can have. */
  readonly copiesNeeded: number;
  /** All nodes that may have blobs, including those that are being drained. */
  readonly allNodes: readonly NodeId[];
}

/** Maximum number of runs or ids per request. */
export const BLOBS_PER_REQUEST = 1_000;
export const READ_BYTES_MAX: number = 1024 * 1024;
export const BLOB_SLOTS = 1_024;
/** This many consecutive blobs share a slot, so a job finds 64 MiB of a file on the same nodes. */
const BLOBS_PER_CHUNK = 8;

/** A blob's id permanently determines its slot, so metadata need not list nodes. */
export function slotOfBlob({ session, counter }: BlobId): number {
  const chunk = Math.floor(counter / BLOBS_PER_CHUNK);
  let h = mix(session >>> 0); // ToUint32 takes the value modulo 2^32
  h = mix(h ^ Math.floor(session / 0x1_0000_0000));
  h = mix(h ^ (chunk >>> 0));
  return (mix(h ^ Math.floor(chunk / 0x1_0000_0000)) >>> 0) % BLOB_SLOTS;
}

const mix = (value: number): number => mix32(value + 0x9e3779b9);
