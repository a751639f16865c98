/** What backup and restore jobs use of their node. `node-backups.ts` provides it. */
import type { NodeId } from "../base/ids.ts";
import type { SnapshotResponse } from "../coordination/messages.ts";
import type { RestoredBuckets } from "../fs/objects/bucket-restore.ts";
import type { Keyspace } from "../node/tablets/keyspace.ts";
import type { Ports } from "../ports/ports.ts";
import type { SqlRestorer } from "../sql/contract/sql-restore.ts";
import type { BlobId } from "../storage/blobs/blob-id.ts";
import type { Pacer } from "./create/pacer.ts";
import type { BackupCodec } from "./format/frames.ts";
import type { OpenTarget } from "./format/target.ts";
import type { ClusterTime } from "./jobs/cluster-time.ts";
import type { HistoryHolds } from "./jobs/history-holds.ts";
import type { BackupRows } from "./jobs/job-rows.ts";

export interface BackupLimits {
  /** The size of a frame of rows, and of a data file, before compression. */
  readonly pageBytes: number;
  readonly fileBytes: number;
  /** As `FilesTuning.blobBytes`. */
  readonly blobBytes: number;
  /** A job fails after this long with errors and without progress. */
  readonly retryMs: number;
}

export interface RestoreDestinations {
  readonly sql: () => Promise<SqlRestorer>;
  readonly buckets: RestoredBuckets;
}

export interface BackupEnvironment {
  readonly ports: Pick<Ports, "clock" | "observer">;
  readonly time: ClusterTime;
  readonly cluster: string;
  readonly clusterVersion: () => number;
  readonly keyspace: Keyspace;
  /** The members that store data. */
  readonly nodes: () => readonly NodeId[];
  readonly readBlob: (id: BlobId) => AsyncIterable<Uint8Array>;
  readonly metaSnapshot: (signal: AbortSignal) => AsyncIterable<SnapshotResponse>;
  readonly rows: BackupRows;
  readonly holds: HistoryHolds;
  readonly backends: () => Promise<{ readonly openTarget: OpenTarget; readonly codec: BackupCodec }>;
  readonly limits: BackupLimits;
  readonly pacer: Pacer;
  /** Undefined: the node runs no restores. */
  readonly destinations: RestoreDestinations | undefined;
  readonly counts: { writtenBytes: number };
  /** Aborts when the node closes. */
  readonly closing: AbortSignal;
}
