/** The state of its replicas that a node reports to other nodes and to operators. Types only. */
import type { NodeId } from "../../base/ids.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import type { SessionProgress } from "../contents/blob-nodes.ts";
import type { ErasureLayout } from "../erasure/shard-layout.ts";
import type { VerifyingNodes } from "./verified-pieces.ts";

export interface UpkeepNodes extends VerifyingNodes {
  /** blob-upkeep/surplus. Fails if the node does not respond. */
  keeps(node: NodeId, ids: readonly BlobId[], version: number): Promise<readonly number[]>;
  state(node: NodeId): Promise<UpkeepState>;
  /** blob-id/open-runs. Fails if the node does not respond. */
  progress(node: NodeId): Promise<readonly SessionProgress[]>;
}

/** The replicas of one node. In a healthy cluster `damaged`, `missing`, `lost`, `orphanBytes` and `surplus` are 0. */
export interface UpkeepState {
  /** Copies and shards. The counts of problems below include shards too. */
  readonly blobs: number;
  readonly shards: number;
  /** Shards to build, and pieces to delete, while blobs change their form or move. No redundancy is lacking. */
  readonly converting: number;
  readonly bytes: number;
  /** Replicas with wrong checksums that have not been replaced yet. */
  readonly damaged: number;
  /** Disks of `blobDirs` that have failed or are not mounted. No other count includes their blobs. */
  readonly absentDisks: number;
  /** Blobs that this node should have but still lacks, and held ones (`held-repair.ts`) that their owners lack. */
  readonly missing: number;
  /** Blobs that files need and no node has intact. */
  readonly lost: number;
  /**
   * Bytes that no file needs and that are not deleted yet, usually because of a reader or a backup: contents that this
   * node has released, or orphans that its audit has found, whichever is more.
   */
  readonly orphanBytes: number;
  /** Bytes of deleted blobs that compaction has not freed yet. */
  readonly garbageBytes: number;
  /** Replicas that other nodes should have instead. */
  readonly surplus: number;
  /** The version of the slot table for which the last audit was complete. 0: there was none. */
  readonly auditedVersion: number;
  /** -1: there was none. */
  readonly auditedMsAgo: number;
}

/** The replicas of one node by slot, for the replication report. */
export interface SlotCopies extends Pick<UpkeepState, "auditedVersion" | "damaged" | "lost"> {
  /**
   * The blobs that the node has, and those that its last audit found missing. Slots with neither are omitted.
   * Shards have their own slots (`erasure/shard-ids.ts`). A damaged copy or shard counts as missing.
   */
  readonly slots: ReadonlyMap<number, { readonly held: number; readonly missing: number }>;
}

export interface NodeCopies {
  readonly node: NodeId;
  /** Undefined: the node does not respond. */
  readonly state: UpkeepState | undefined;
}

export interface PolicyReport extends ErasureLayout {
  readonly bucket: string;
  /** Why the cluster can no longer place the layout. */
  readonly problem?: string;
}

export interface FilesReport {
  /** True: every blob has all its replicas, according to the last audits, and all nodes respond. */
  readonly healthy: boolean;
  readonly nodes: readonly NodeCopies[];
  /** The erasure-coded buckets. */
  readonly erasure: readonly PolicyReport[];
  /** The problems and their consequences. */
  readonly problems: readonly string[];
}
