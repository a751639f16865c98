/** A backup's summary, as text and as JSON. */
import { showBytes } from "../parse.ts";
import type { BackupSummary } from "../../backup/backup-file.ts";

export function summaryText({ revision, keys, changes, leases, bytes, keyspace, blobs }: BackupSummary): string {
  const contents = blobs === undefined || blobs.blobs === 0 ? "" : `, with ${showBytes(blobs.bytes)} of files`;
  const etcd = `${count(keys, "key")}, ${count(changes, "change")}, ${count(leases, "lease")}`;
  if (keyspace === undefined || keyspace.keys === 0) return `revision ${revision} (${etcd}, ${showBytes(bytes)})`;
  return `revision ${revision} (${etcd}) and ${count(keyspace.keys, "key")} of the keyspace${contents} (${showBytes(bytes)} in total)`;
}

export function summaryJson(summary: BackupSummary): Readonly<Record<string, unknown>> {
  const { revision, compactRevision, keys, changes, leases, bytes, digest, keyspace, blobs } = summary;
  return {
    revision,
    compactRevision: compactRevision < 0 ? undefined : compactRevision,
    keys,
    changes,
    leases,
    bytes,
    keyspace: keyspace === undefined ? undefined : { keys: keyspace.keys, bytes: keyspace.bytes },
    files: blobs === undefined ? undefined : { blobs: blobs.blobs, bytes: blobs.bytes },
    sha256: Buffer.from(digest).toString("hex"),
  };
}

function count(number: number, what: string): string {
  return `${number} ${what}${number === 1 ? "" : "s"}`;
}
