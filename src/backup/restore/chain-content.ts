/** The initial state of a new cluster, from a chain of backups. */
import { createHash } from "node:crypto";
import { describeSnapshotFile, type SnapshotSummary } from "../../coordination/snapshot-file.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { EVERY_KEY } from "../../keyspace/key-range.ts";
import { blobIdText } from "../../storage/blobs/blob-id.ts";
import type { BackupChain } from "../format/backup-chain.ts";
import { BlobTable } from "../format/blob-table.ts";
import { damaged } from "../format/frames.ts";
import { type KeyspaceRows, type KeyspaceSize, measureKeyspace, withChanges } from "../keyspace-rows.ts";
import { eachReferencedBlob } from "../referenced-blobs.ts";
import type { SavedBlobs } from "../restored-blobs.ts";
import type { ClusterContent } from "../restored-node.ts";
import { ChainRows } from "./chain-rows.ts";
import { cleanUpJobs } from "./interrupted-restores.ts";

/** What a restore will contain. `bytes` and `digest` cover all of it. */
export interface ContentSummary extends SnapshotSummary {
  /** Undefined for a snapshot of the key-value store alone. */
  readonly keyspace: KeyspaceSize | undefined;
  readonly blobs: { readonly blobs: number; readonly bytes: number } | undefined;
  /** True for an etcd snapshot with users. They are not restored. */
  readonly hadEtcdUsers?: boolean;
}

export interface CheckedContent {
  readonly content: ClusterContent;
  readonly summary: ContentSummary;
}

/** Reads everything once, so that damage is found before a directory is written. Fails as the chain does. */
export async function chainContent(chain: BackupChain, onProgress: (bytes: number) => void): Promise<CheckedContent> {
  const source = new ChainRows(chain);
  const blobs: SavedBlobs = async (visit) => {
    const seen = new BlobTable();
    await eachReferencedBlob(source, async ({ id, bytesMin }) => {
      if (seen.get(id) !== undefined) return;
      seen.set(id);
      const body = await chain.readBlob(id);
      if (body.length < bytesMin) throw damaged(`backup ${chain.last.id}`, `blob ${blobIdText(id)} is too short`);
      await visit({ id, body });
    });
  };
  const saved: KeyspaceRows = (visitor) => source.visit(EVERY_KEY, visitor);
  const rows = withChanges(saved, await cleanUpJobs(source, Math.floor(chain.at / 1_000)));
  const snapshot = await describeSnapshotFile(chain.metaSnapshot(), nodeKernels);
  const keyspace = await measureKeyspace(rows, { onProgress: ({ bytes }) => onProgress(bytes) });
  const files = { blobs: 0, bytes: 0 };
  await blobs(({ body }) => {
    files.blobs++;
    files.bytes += body.length;
    onProgress(keyspace.bytes + files.bytes);
  });
  const digest = createHash("sha256").update(snapshot.digest).update(`${chain.last.id} ${chain.at}`).digest();
  return {
    content: { snapshot: () => chain.metaSnapshot(), rows, blobs },
    summary: { ...snapshot, bytes: snapshot.bytes + keyspace.bytes + files.bytes, digest, keyspace, blobs: files },
  };
}
