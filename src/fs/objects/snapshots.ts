/**
 * Snapshots of buckets and folders. Creating one only changes the bucket's row, regardless of the folder's size.
 * `tree-snapshots.ts` explains how its rows are retained.
 * Source  `.snapshot` folders as in HDFS ("HDFS Snapshots"), so that every client can read them.
 *
 * A snapshot is read-only, and appears below the folder that it was taken of:
 *
 *     snapshot of 2024/, named monday     2024/.snapshot/monday/cat.jpg is 2024/cat.jpg as it was
 *
 * fs-snapshot/retains-blobs. The blobs of a file are retained while a snapshot contains it, and are released after the
 *     last one is removed. If a live row references some of them too, both rows hold a reference (`shared-blobs.ts`).
 * fs-snapshot/usage. A bucket counts bytes that only its snapshots have until they are released. Folders count only
 *     their live contents. Bytes that a snapshot shares with a file that was modified in place count once, even after
 *     that file is deleted (`lineages.ts`).
 */
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { Clock } from "../../ports/clock.ts";
import { comparePaths } from "../namespace/name-order.ts";
import { LAST, type NameTree } from "../namespace/name-tree.ts";
import type { RowReader, TransactionRows } from "../namespace/transaction-rows.ts";
import { isFolderRow } from "../namespace/tree-rows.ts";
import { decodeRetained, type TreeSnapshot, type TreeSnapshots } from "../namespace/tree-snapshots.ts";
import { type Amount, difference, NOTHING } from "./bucket-counts.ts";
import { type BucketRow, type BucketSnapshot, bucketIn, encodeBucket } from "./bucket-table.ts";
import type { QueuedChange } from "./change-queue.ts";
import type { RetainedRows } from "./garbage-rows.ts";
import { dropRetained } from "./lineages.ts";
import { bucketKey, RETAINED } from "./object-keys.ts";
import { decodeObject } from "./object-row.ts";
import { type ObjectName, ObjectStoreError, type SnapshotInfo } from "./object-store.ts";
import type { Layouts } from "./stored-content.ts";

/** An object of a bucket, or of one of its snapshots. */
export interface Source {
  readonly bucket: BucketRow;
  readonly key: string;
  /** If set, `key` is relative to the snapshot's folder. */
  readonly snapshot?: BucketSnapshot;
}

const SNAPSHOTS = ".snapshot/";
/** Snapshots are stored in the bucket's row, which every change reads. */
const SNAPSHOTS_MAX = 256;
const NAME_BYTES_MAX = 100;
/** The limit on moved-out folders that a snapshot tracks. Beyond it, it retains changed rows in the whole bucket. */
const ROOTS_MAX = 50;

const pathOf = ({ folder, name }: Pick<SnapshotInfo, "folder" | "name">): string => `${folder}${SNAPSHOTS}${name}/`;

/** Undefined: the bucket never had snapshots. */
export const snapshotsOf = ({ id, snapshots = [], snapshotNumber: last = 0 }: BucketRow): TreeSnapshots | undefined =>
  last === 0 ? undefined : { space: [...RETAINED, id], last, all: snapshots };

/** Resolves an object for a read. Fails with `no-such-bucket`. */
export async function sourceIn(reader: RowReader, { bucket, bucketId, key }: ObjectName): Promise<Source> {
  const row = await bucketIn(reader, bucket, bucketId);
  const snapshot = snapshotAt(row, key);
  return snapshot === undefined
    ? { bucket: row, key }
    : { bucket: row, key: key.slice(pathOf(snapshot).length), snapshot };
}

/** The snapshot that a path leads into. */
export const snapshotAt = ({ snapshots = [] }: BucketRow, path: string): BucketSnapshot | undefined =>
  snapshots.find((snapshot) => path.startsWith(pathOf(snapshot)));

/** The folders of snapshots whose paths begin with `prefix`, as groups of a listing. */
export const foldersOfSnapshots = ({ snapshots = [] }: BucketRow, prefix: string): readonly string[] =>
  prefix.endsWith(SNAPSHOTS)
    ? snapshots
        .map(pathOf)
        .filter((path) => path.startsWith(prefix))
        .sort(comparePaths)
    : [];

/** Converts a path within the snapshot to the path that clients read. */
export const pathInBucket = (snapshot: SnapshotInfo, path: string): string => pathOf(snapshot) + path;

/**
 * For a path that may lead into a snapshot, returns the paths that the file could have had when the snapshot was taken.
 * Usually there is one, but a client may also have stored a folder named `.snapshot/`. Returns at most `limit`.
 */
export function pathsOutsideSnapshots(path: string, limit = 1): readonly string[] {
  if (!path.includes(SNAPSHOTS)) return []; // fast path: every object read calls this
  const paths: string[] = [];
  for (const { index, 1: folders = "" } of path.matchAll(/(?<=^|\/)(?=(\.snapshot\/[^/]+\/))/g))
    if (paths.push(path.slice(0, index) + path.slice(index + folders.length)) === limit) break;
  return paths;
}

/** Adds a snapshot to the row of its bucket. */
export async function createSnapshot(
  rows: TransactionRows,
  names: NameTree,
  { bucket, folder, name }: { readonly bucket: string } & Pick<SnapshotInfo, "folder" | "name">,
  clock: Pick<Clock, "wallMs">,
): Promise<void> {
  const rejection = (code: "REQUEST_INVALID" | "ALREADY_EXISTS", why: string): AlthingError =>
    new AlthingError(code, `Cannot create the snapshot ${name} of ${bucket}/${folder}: ${why}`);
  if (name === "" || name.includes("/") || !name.isWellFormed() || utf8(name).length > NAME_BYTES_MAX) {
    throw rejection("REQUEST_INVALID", `a name has 1 to ${NAME_BYTES_MAX} bytes, and no /`);
  }
  if (folder !== "" && !folder.endsWith("/")) throw rejection("REQUEST_INVALID", "the path of a folder ends in /");
  const row = await bucketIn(rows, bucket);
  const { snapshots = [], snapshotNumber = 0 } = row;
  const path = pathOf({ folder, name });
  const isTaken = snapshots.some((one) => pathOf(one) === path) || (await names.find(rows, row.id, path)) !== undefined;
  if (isTaken) throw rejection("ALREADY_EXISTS", `there is ${path} already`);
  if (snapshots.length >= SNAPSHOTS_MAX) {
    throw rejection("REQUEST_INVALID", `the bucket has ${SNAPSHOTS_MAX} snapshots; remove one first`);
  }
  const location = await names.find(rows, row.id, folder);
  if (location === undefined) {
    throw new ObjectStoreError(
      "no-such-object",
      `Cannot create a snapshot of ${bucket}/${folder}: there is no such folder`,
    );
  }
  const number = snapshotNumber + 1;
  const roots = [location.folders.at(-1)?.id ?? row.id];
  const created: BucketSnapshot = { name, folder, createdMs: clock.wallMs(), number, roots };
  rows.put(bucketKey(bucket), encodeBucket({ ...row, snapshots: [...snapshots, created], snapshotNumber: number }));
}

/** Whether the renamed `folder` has files at the path of a snapshot, whose own folder may have moved earlier. */
export async function hidesFiles(
  rows: TransactionRows,
  names: NameTree,
  { id, snapshots = [] }: BucketRow,
  folder: string,
): Promise<boolean> {
  for (const path of snapshots.map(pathOf)) {
    if (path.startsWith(folder) && (await names.find(rows, id, path)) !== undefined) return true;
  }
  return false;
}

/** Removes a snapshot from the row of its bucket. Its retained rows are garbage now. Returns the bucket's id. */
export async function dropSnapshot(
  rows: TransactionRows,
  { bucket, folder, name }: { readonly bucket: string } & Pick<SnapshotInfo, "folder" | "name">,
): Promise<string> {
  const row = await bucketIn(rows, bucket);
  const { snapshots = [] } = row;
  const left = snapshots.filter((one) => one.folder !== folder || one.name !== name);
  if (left.length === snapshots.length) {
    throw new ObjectStoreError(
      "no-such-object",
      `Cannot remove the snapshot ${name} of ${bucket}/${folder}: it does not exist`,
    );
  }
  rows.put(bucketKey(bucket), encodeBucket({ ...row, snapshots: left }));
  return row.id;
}

/** Records that a folder was moved out of the folders of some snapshots. */
export function followFolder(
  rows: TransactionRows,
  name: string,
  bucket: BucketRow,
  id: string,
  left: readonly number[],
): void {
  if (left.length === 0) return;
  const snapshots = bucket.snapshots?.map((one): BucketSnapshot => {
    if (!left.includes(one.number)) return one;
    const roots = one.roots.length < ROOTS_MAX ? [...one.roots, id] : [one.roots[0] ?? id, bucket.id];
    return { ...one, roots };
  });
  rows.put(bucketKey(name), encodeBucket({ ...bucket, ...(snapshots !== undefined && { snapshots }) }));
}

/**
 * Removes the rows after `after` that no snapshot contains any more, and releases their blobs
 * (fs-snapshot/retains-blobs). Returns where to resume, and the change in the bucket's usage.
 */
export async function removeRetained(
  work: QueuedChange,
  layouts: Layouts,
  { bucketId, after }: RetainedRows,
  { all, limit }: { readonly all: readonly TreeSnapshot[]; readonly limit: number },
): Promise<{ readonly next: Tuple | undefined; readonly counted: Amount }> {
  const { rows } = work;
  const live = new Set(all.map(({ number }) => number));
  const space = [...RETAINED, bucketId];
  let last: Tuple | undefined;
  let count = 0;
  let counted = NOTHING;
  for await (const [key, value] of rows.scan({ from: after ?? space, to: [...space, LAST], limit })) {
    count++;
    last = key;
    const { snapshots, value: row } = decodeRetained(value);
    if (snapshots.some((number) => live.has(number))) continue;
    rows.delete(key);
    if (isFolderRow(row)) continue;
    const object = decodeObject(row);
    await layouts.drop(work, object.content, object.isShared);
    counted = difference(counted, await dropRetained(rows, object));
  }
  const next = count < limit || last === undefined ? undefined : [...last, null];
  return { next, counted };
}
