/**
 * Downloads a backup of a running cluster into a file. The data is written to a temporary file, verified as it arrives,
 * synced, and then renamed, so a file under the final name is always complete.
 *
 * The copy of the keyspace is opened before the snapshot of the key-value store is taken, so the snapshot is newer. A
 * transaction in the copy may depend on an etcd key, for example on the revision of a lock. That key is then in the
 * backup too.
 *
 * The contents of files are downloaded last. A hold prevents their deletion from before the copy until then
 * (`fs/upkeep/holds.ts`).
 */

import { type FileHandle, open, rename, rm } from "node:fs/promises";
import path from "node:path";
import { assert } from "../base/assert.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { kv, maintenance } from "../client/etcd/api.ts";
import type { GrpcClient } from "../client/grpc/client.ts";
import { GrpcError } from "../client/grpc/status.ts";
import { grpcCode } from "../coordination/grpc-code.ts";
import { describeSnapshotFile, type SnapshotSummary } from "../coordination/snapshot-file.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { syncDirectory } from "../host/sync-directory.ts";
import {
  type BackupSummary,
  beginBackup,
  fileRowsIn,
  openBackup,
  summaryOf,
  writeKeyspaceLength,
  writeSnapshotLength,
} from "./backup-file.ts";
import { BlobDownload } from "./blob-download.ts";
import { type KeyspaceCopy, openKeyspaceCopy } from "./keyspace-download.ts";
import { describeKeyspace } from "./keyspace-rows.ts";

export interface DownloadOptions {
  readonly signal: AbortSignal;
  /** Called with the number of bytes received so far. */
  readonly onProgress: (bytes: number) => void;
}

/**
 * Fails with `GrpcError`, `AlthingError` or a file system error. DATA_CORRUPT and DATA_FOREIGN mean that the received
 * data is not a complete Althing backup. No file remains after a failure.
 */
export async function downloadBackup(
  client: GrpcClient,
  file: string,
  options: DownloadOptions,
): Promise<BackupSummary> {
  const { signal } = options;
  const { credentials, timeoutMs } = client;
  let copy: KeyspaceCopy | undefined;
  let blobs: BlobDownload | undefined;
  const partial = `${file}.part`;
  try {
    await revisionOf(client, signal); // a linearizable read, so the node knows of a recently created keyspace
    blobs = await BlobDownload.open(client.endpoint, { signal, credentials });
    copy = await openKeyspaceCopy(client.endpoint, { signal, credentials, timeoutMs });
    const handle = await open(partial, "w", 0o600); // readable by the owner only: a backup holds every value
    let summary: BackupSummary;
    try {
      summary = await download(client, { file: partial, handle }, { copy, blobs }, options);
      await handle.sync();
    } finally {
      await handle.close();
    }
    await rename(partial, file);
    await syncDirectory(path.dirname(file));
    return summary;
  } catch (error) {
    await rm(partial, { force: true });
    throw error instanceof GrpcError ? GrpcError.ofRead(error) : error;
  } finally {
    copy?.close();
    blobs?.close();
  }
}

async function download(
  client: GrpcClient,
  { file, handle }: { readonly file: string; readonly handle: FileHandle },
  { copy, blobs }: { readonly copy: KeyspaceCopy | undefined; readonly blobs: BlobDownload },
  { signal, onProgress }: DownloadOptions,
): Promise<BackupSummary> {
  await beginBackup(handle);
  const snapshot = await downloadSnapshot(client, handle, { signal, onProgress });
  if (copy === undefined) {
    throw new AlthingError(
      "UNREACHABLE",
      `Cannot back up ${client.endpoint}: this endpoint does not serve the keyspace`,
      { details: { next: "use the endpoint of another node" } },
    );
  }
  await writeSnapshotLength(handle, snapshot);
  const chunks = writing(handle, copy.chunks, (bytes) => onProgress(snapshot.bytes + bytes));
  const keyspace = await describeKeyspace(chunks);
  await writeKeyspaceLength(handle, keyspace);
  const { keyspace: saved } = await openBackup(file);
  assert(saved !== undefined, "the keyspace was just written");
  const before = snapshot.bytes + keyspace.copy.length;
  const contents = await blobs.save(fileRowsIn(saved, keyspace), {
    write: (bytes) => writeAll(handle, bytes),
    onProgress: (bytes) => onProgress(before + bytes),
  });
  return summaryOf(snapshot, keyspace, contents);
}

async function downloadSnapshot(
  client: GrpcClient,
  handle: FileHandle,
  { signal, onProgress }: DownloadOptions,
): Promise<SnapshotSummary> {
  // The read is linearizable, so a later snapshot from this node contains every write acknowledged before it.
  const least = await revisionOf(client, signal);
  const chunks = writing(handle, blobs(client, signal), onProgress);
  const summary = await describeSnapshotFile(chunks, nodeKernels).catch((error: unknown) => {
    if (!hasCode(error, "DATA_FOREIGN")) throw error;
    throw new AlthingError(
      "DATA_FOREIGN",
      `Cannot back up ${client.endpoint}: it sent a snapshot of etcd (bbolt), not of Althing`,
      { details: { next: "save it with etcdctl snapshot save; althing restore reads that file" }, cause: error },
    );
  });
  if (summary.revision >= least) return summary;
  throw new AlthingError(
    "CONFLICT",
    `Cannot use the snapshot of ${client.endpoint}: it ends at revision ${summary.revision}, the cluster was at ${least}`,
    { details: { next: "retry, or use the endpoint of another node" } },
  );
}

async function revisionOf(client: GrpcClient, signal: AbortSignal): Promise<number> {
  const { header } = await client.unary(kv.range, { key: Uint8Array.of(0), countOnly: true }, { signal });
  return header?.revision ?? 0;
}

async function* blobs(client: GrpcClient, signal: AbortSignal): AsyncGenerator<Uint8Array, void, undefined> {
  const idle = new AbortController();
  const onAbort = (): void => idle.abort();
  signal.addEventListener("abort", onAbort, { once: true });
  const timer = setTimeout(onAbort, client.timeoutMs);
  try {
    const stream = await client.stream(maintenance.snapshot, { signal: idle.signal });
    stream.send({ own: true });
    stream.finish();
    for await (const { blob } of stream) {
      timer.refresh(); // the timeout applies to each chunk, because the total time depends on the size
      yield blob;
    }
    if (!idle.signal.aborted) return;
    const reason = signal.aborted ? "the call was cancelled" : `no data for ${client.timeoutMs} ms`;
    throw new GrpcError(signal.aborted ? grpcCode.cancelled : grpcCode.deadlineExceeded, reason, {
      progress: "lost",
      endpoint: client.endpoint,
    });
  } finally {
    clearTimeout(timer);
    signal.removeEventListener("abort", onAbort);
  }
}

async function* writing(
  handle: FileHandle,
  chunks: AsyncIterable<Uint8Array>,
  onProgress: (bytes: number) => void,
): AsyncGenerator<Uint8Array, void, undefined> {
  let bytes = 0;
  for await (const chunk of chunks) {
    await writeAll(handle, chunk);
    bytes += chunk.length;
    onProgress(bytes);
    yield chunk;
  }
}

async function writeAll(handle: FileHandle, bytes: Uint8Array): Promise<void> {
  for (let at = 0; at < bytes.length; ) at += (await handle.write(bytes, at)).bytesWritten;
}
