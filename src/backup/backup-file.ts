/**
 * The backup file. It has a header and three parts, each with its own digest: the snapshot of the key-value store
 * (`coordination/snapshot-file.ts`), a copy of the keyspace (`keyspace-rows.ts`), and the contents of files
 * (`saved-blobs.ts`). The last part extends to the end of the file.
 *
 *     "ALTBAK"  version "03"  u53 length of the snapshot  u53 length of the keyspace copy  the three parts
 *
 * A file without this header is a plain snapshot and has no keyspace. `etcdctl snapshot save` writes one in etcd's
 * format, also when it is run against Althing (`etcd-file.ts`).
 * Source  PostgreSQL's custom dump format: the header gives the size of what follows, so truncation is detected.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { ByteReader, ByteWriter, utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { beginsLikeEtcd, describeSnapshotFile, type SnapshotSummary } from "../coordination/snapshot-file.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { openEtcdFile } from "./etcd-file.ts";
import { describeKeyspace, type KeyspaceRows, type KeyspaceSummary, readKeyspaceCopy } from "./keyspace-rows.ts";
import { type BlobsSummary, checkBlobs } from "./saved-blobs.ts";

const PREFIX = "ALTBAK";
/** The parts contain stored rows, so a change of their format raises this version as well as `DATA_FORMAT`. */
const VERSION = "05";
const MAGIC = utf8(`${PREFIX}${VERSION}`);
const LENGTH_BYTES = 8;
const HEAD_BYTES = MAGIC.length + 2 * LENGTH_BYTES;
const READ_BYTES = 256 * 1024;
/** The sum of two lengths up to this limit is a safe integer. */
const LENGTH_MAX = 2n ** 51n;

/** `bytes` and `digest` cover the whole file. */
export interface BackupSummary extends SnapshotSummary {
  /** Undefined for a plain snapshot. */
  readonly keyspace: KeyspaceSummary | undefined;
  /** Undefined for a plain snapshot. */
  readonly blobs: BlobsSummary | undefined;
  /** True for an etcd snapshot with users. They are not restored. */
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

/**
 * Fails with DATA_OLDER or DATA_NEWER if the format version is not supported, with DATA_CORRUPT if the header is
 * incomplete or an etcd snapshot is damaged, and with file system errors.
 */
export async function openBackup(file: string): Promise<BackupParts> {
  const chunks = (start: number, end?: number): AsyncIterable<Uint8Array> =>
    createReadStream(file, { start, highWaterMark: READ_BYTES, ...(end === undefined ? {} : { end: end - 1 }) });
  const head = new Uint8Array(HEAD_BYTES);
  await using handle = await open(file, "r");
  await handle.read(head, 0, HEAD_BYTES, 0); // a short file leaves zeros, which are not valid lengths
  if (beginsLikeEtcd(head)) {
    const etcd = await openEtcdFile(file);
    return { snapshot: () => etcd.snapshot(), keyspace: undefined, blobs: undefined, hadEtcdUsers: etcd.hasUsers };
  }
  const magic = String.fromCharCode(...head.subarray(0, MAGIC.length));
  if (!magic.startsWith(PREFIX)) return { snapshot: () => chunks(0), keyspace: undefined, blobs: undefined };
  checkVersion(file, magic.slice(PREFIX.length));
  const middle = HEAD_BYTES + lengthAt(head, MAGIC.length);
  const snapshot: Part = () => chunks(HEAD_BYTES, middle);
  const end = middle + lengthAt(head, MAGIC.length + LENGTH_BYTES);
  return { snapshot, keyspace: () => chunks(middle, end), blobs: () => chunks(end) };
}

function checkVersion(file: string, version: string): void {
  if (version === VERSION) return;
  if (!/^\d\d$/.test(version)) throw new AlthingError("DATA_CORRUPT", "Cannot read the backup: its header is damaged");
  const message = `Cannot read the backup ${file}: it has format version ${Number(version)}, and this build reads only version ${Number(VERSION)}; nothing was changed`;
  const [code, next] =
    version > VERSION
      ? (["DATA_NEWER", "restore it with the version of althing that wrote it"] as const)
      : (["DATA_OLDER", "a pre-release build wrote it; restore it with that build, or create a new backup"] as const);
  throw new AlthingError(code, message, { details: { next } });
}

export const rowsIn =
  (copy: Part): KeyspaceRows =>
  (visit) =>
    readKeyspaceCopy(copy(), visit);

/** Checks a whole file. Fails as `openBackup`, `describeSnapshotFile`, `readKeyspaceCopy` and `checkBlobs` do. */
export async function describeBackup(file: string): Promise<BackupSummary> {
  const { snapshot: snapshotPart, keyspace: copy, blobs, hadEtcdUsers = false } = await openBackup(file);
  const snapshot = await describeSnapshotFile(snapshotPart(), nodeKernels);
  if (copy === undefined || blobs === undefined)
    return { ...snapshot, keyspace: undefined, blobs: undefined, hadEtcdUsers };
  const keyspace = await describeKeyspace(copy());
  return summaryOf(snapshot, keyspace, await checkBlobs(fileRowsIn(copy, keyspace), blobs()));
}

/** Like `rowsIn`, but skips reading the copy if it has no file metadata. */
export const fileRowsIn = (copy: Part, { fileKeys }: Pick<KeyspaceSummary, "fileKeys">): KeyspaceRows =>
  fileKeys === 0 ? () => Promise.resolve() : rowsIn(copy);

/** Writes the header with zero lengths, which mark the file as incomplete. */
export async function beginBackup(handle: FileHandle): Promise<void> {
  await handle.writeFile(new ByteWriter(HEAD_BYTES).raw(MAGIC).u53(0).u53(0).finish());
}

export async function writeSnapshotLength(handle: FileHandle, { bytes }: SnapshotSummary): Promise<void> {
  await handle.write(new ByteWriter(8).u53(bytes).finish(), 0, LENGTH_BYTES, MAGIC.length);
}

export async function writeKeyspaceLength(handle: FileHandle, { copy }: KeyspaceSummary): Promise<void> {
  await handle.write(new ByteWriter(8).u53(copy.length).finish(), 0, LENGTH_BYTES, MAGIC.length + LENGTH_BYTES);
}

export function summaryOf(snapshot: SnapshotSummary, keyspace: KeyspaceSummary, blobs: BlobsSummary): BackupSummary {
  const { copy } = keyspace;
  const digest = createHash("sha256").update(snapshot.digest).update(copy.digest).update(blobs.digest).digest();
  const bytes = HEAD_BYTES + snapshot.bytes + copy.length + blobs.length;
  return { ...snapshot, bytes, digest, keyspace, blobs };
}

/** Fails with DATA_CORRUPT if the length is out of range. 0 means that the part was not finished. */
function lengthAt(head: Uint8Array, at: number): number {
  const length = new ByteReader(head, at).u64();
  if (length > 0n && length <= LENGTH_MAX) return Number(length);
  throw new AlthingError("DATA_CORRUPT", "Cannot read the backup: the file is incomplete");
}
