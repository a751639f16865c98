/**
 * A backup file: the snapshot file of etcd's keys (`coordination/snapshot-file.ts`), a copy of the keyspace (`keyspace-rows.ts`), and the contents
 * of files (`saved-blobs.ts`). Each part has its own digest.
 *
 *     "ALTBAK02"  u53 length of the snapshot file  u53 length of the copy  the three parts; the last one goes up to the end of the file
 *     "ALTBAK01"  u53 length of the snapshot file                          the first two parts, of an earlier version
 *
 * A file without such a header is a plain snapshot file. It has no keyspace. `etcdctl snapshot save` writes one with a database of etcd, also on an
 * Althing cluster (`etcd-file.ts`).
 * Source  PostgreSQL's custom dump format: a header gives the size of what follows, so a truncated file is noticed.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { ByteReader, ByteWriter, equalBytes, utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { beginsLikeEtcd, describeSnapshotFile, type SnapshotSummary } from "../coordination/snapshot-file.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { openEtcdFile } from "./etcd-file.ts";
import { describeKeyspace, type KeyspaceRows, type KeyspaceSummary, readKeyspaceCopy } from "./keyspace-rows.ts";
import { type BlobsSummary, checkBlobs } from "./saved-blobs.ts";

const MAGIC = utf8("ALTBAK02");
const EARLIER_MAGIC = utf8("ALTBAK01");
const LENGTH_BYTES = 8;
const HEAD_BYTES = MAGIC.length + 2 * LENGTH_BYTES;
const EARLIER_HEAD_BYTES = MAGIC.length + LENGTH_BYTES;
const READ_BYTES = 256 * 1024;
/** Two such lengths can be added. */
const LENGTH_MAX = 2n ** 51n;

/** `bytes` and `digest` are those of the whole file. */
export interface BackupSummary extends SnapshotSummary {
  /** Undefined: the file has no copy of the keyspace. */
  readonly keyspace: KeyspaceSummary | undefined;
  /** Undefined: the file does not have the contents of files. */
  readonly blobs: BlobsSummary | undefined;
  /** The file is from an etcd with users, which are not taken over. */
  readonly hadEtcdUsers?: boolean;
}

type Part = () => AsyncIterable<Uint8Array>;

/** The contents of a backup's parts. Each can be read any number of times. */
export interface BackupParts {
  readonly snapshot: Part;
  readonly keyspace: Part | undefined;
  readonly blobs: Part | undefined;
  readonly hadEtcdUsers?: boolean;
}

/** Fails with DATA_CORRUPT if the file ends within its header, or if it is a damaged one of etcd, and with errors of the file system. */
export async function openBackup(file: string): Promise<BackupParts> {
  const pieces = (start: number, end?: number): AsyncIterable<Uint8Array> =>
    createReadStream(file, { start, highWaterMark: READ_BYTES, ...(end === undefined ? {} : { end: end - 1 }) });
  const head = new Uint8Array(HEAD_BYTES);
  const handle = await open(file, "r");
  try {
    await handle.read(head, 0, HEAD_BYTES, 0); // a short file leaves zeros, which are no lengths
  } finally {
    await handle.close();
  }
  const magic = head.subarray(0, MAGIC.length);
  if (beginsLikeEtcd(head)) {
    const etcd = await openEtcdFile(file);
    return { snapshot: () => etcd.snapshot(), keyspace: undefined, blobs: undefined, hadEtcdUsers: etcd.hasUsers };
  }
  const isEarlier = equalBytes(magic, EARLIER_MAGIC);
  if (!isEarlier && !equalBytes(magic, MAGIC)) {
    return { snapshot: () => pieces(0), keyspace: undefined, blobs: undefined };
  }
  const start = isEarlier ? EARLIER_HEAD_BYTES : HEAD_BYTES;
  const middle = start + lengthAt(head, MAGIC.length);
  const snapshot: Part = () => pieces(start, middle);
  if (isEarlier) return { snapshot, keyspace: () => pieces(middle), blobs: undefined };
  const end = middle + lengthAt(head, MAGIC.length + LENGTH_BYTES);
  return { snapshot, keyspace: () => pieces(middle, end), blobs: () => pieces(end) };
}

/** The rows of a copy of the keyspace. */
export const rowsIn =
  (copy: Part): KeyspaceRows =>
  (take) =>
    readKeyspaceCopy(copy(), take);

/**
 * Reads a whole file and checks all parts. Fails as `openBackup`, `describeSnapshotFile`, `readKeyspaceCopy` and `checkBlobs` do.
 */
export async function describeBackup(file: string): Promise<BackupSummary> {
  const { snapshot: snapshotPart, keyspace: copy, blobs, hadEtcdUsers = false } = await openBackup(file);
  const snapshot = await describeSnapshotFile(snapshotPart(), nodeKernels);
  if (copy === undefined) return { ...snapshot, keyspace: undefined, blobs: undefined, hadEtcdUsers };
  const keyspace = await describeKeyspace(copy());
  return summaryOf(snapshot, keyspace, blobs && (await checkBlobs(fileRowsIn(copy, keyspace), blobs())));
}

/** The rows, if there are any of files among them. Otherwise none, without reading them. */
export const fileRowsIn = (copy: Part, { fileKeys }: Pick<KeyspaceSummary, "fileKeys">): KeyspaceRows =>
  fileKeys === 0 ? () => Promise.resolve() : rowsIn(copy);

/** Writes the header, still without lengths: a file that stays like this is incomplete. */
export async function beginBackup(handle: FileHandle): Promise<void> {
  await handle.writeFile(new ByteWriter(HEAD_BYTES).raw(MAGIC).u53(0).u53(0).finish());
}

/** Records the length of the snapshot file, which has been written; the copy of the keyspace follows it. */
export async function noteSnapshot(handle: FileHandle, { bytes }: SnapshotSummary): Promise<void> {
  await handle.write(new ByteWriter(8).u53(bytes).finish(), 0, LENGTH_BYTES, MAGIC.length);
}

/** The same for the copy of the keyspace. The contents of files follow it. */
export async function noteKeyspace(handle: FileHandle, { copy }: KeyspaceSummary): Promise<void> {
  await handle.write(new ByteWriter(8).u53(copy.length).finish(), 0, LENGTH_BYTES, MAGIC.length + LENGTH_BYTES);
}

/** The summary of a file that has a keyspace. */
export function summaryOf(
  snapshot: SnapshotSummary,
  keyspace: KeyspaceSummary,
  blobs: BlobsSummary | undefined,
): BackupSummary {
  const { copy } = keyspace;
  const hash = createHash("sha256").update(snapshot.digest).update(copy.digest);
  const head = blobs === undefined ? EARLIER_HEAD_BYTES : HEAD_BYTES;
  const bytes = head + snapshot.bytes + copy.length + (blobs?.length ?? 0);
  const digest = (blobs === undefined ? hash : hash.update(blobs.digest)).digest();
  return { ...snapshot, bytes, digest, keyspace, blobs };
}

/** Fails with DATA_CORRUPT. 0: the part was not finished. */
function lengthAt(head: Uint8Array, at: number): number {
  const length = new ByteReader(head, at).u64();
  if (length > 0n && length <= LENGTH_MAX) return Number(length);
  throw new AlthingError("DATA_CORRUPT", "Cannot read the backup: the file is incomplete");
}
