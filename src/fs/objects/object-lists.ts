/**
 * Pages of objects and of versions.
 * Source  "ListObjectsV2" and "ListObjectVersions" of the Amazon S3 API reference.
 */
import { comparePaths, pathAfter } from "../namespace/name-order.ts";
import type { NameTree } from "../namespace/name-tree.ts";
import type { RowReader } from "../namespace/transaction-rows.ts";
import { listTree, type TreeListEntry, type TreeListOptions } from "../namespace/tree-list.ts";
import type { BucketRow } from "./bucket-table.ts";
import { afterVersion } from "./object-keys.ts";
import { decodeObject, decodeObjectValue, infoOf } from "./object-row.ts";
import type { ListRequest, ObjectPage, ObjectStore, VersionPage } from "./object-store.ts";
import { numberOf, rowsOf } from "./object-versions.ts";
import { foldersOfSnapshots, pathInBucket, snapshotAt } from "./snapshots.ts";

/** Lists objects. Also lists a snapshot if the prefix leads into one, or the folder of snapshots. */
export async function listObjects(
  names: NameTree,
  reader: RowReader,
  bucket: BucketRow,
  request: ListRequest,
): Promise<ObjectPage> {
  const { prefix = "", delimiter = "", after, continuation, limit } = request;
  if (bucket.snapshots === undefined) return await listFolder(names, reader, bucket.id, request);
  const snapshot = snapshotAt(bucket, prefix);
  if (snapshot === undefined) {
    const page = await listFolder(names, reader, bucket.id, request);
    const from = continuation ?? (after === undefined ? "" : `${after}\0`);
    const all = delimiter === "/" && limit > 0 ? foldersOfSnapshots(bucket, prefix) : [];
    const folders = all.filter((folder) => comparePaths(folder, from) >= 0);
    return folders.length === 0 ? page : withFolders(page, folders, limit);
  }
  const base = pathInBucket(snapshot, "");
  if (after !== undefined && !after.startsWith(base) && comparePaths(after, base) > 0) {
    return { objects: [], prefixes: [], next: undefined };
  }
  const rows = rowsOf(reader, { bucket, key: "", snapshot });
  const page = await listFolder(names, rows, snapshot.roots[0] ?? bucket.id, {
    limit,
    delimiter,
    prefix: prefix.slice(base.length),
    ...(after?.startsWith(base) === true && { after: after.slice(base.length) }),
    ...(continuation !== undefined && { continuation: continuation.slice(base.length) }),
  });
  return {
    objects: page.objects.map((object) => ({ ...object, key: base + object.key })),
    prefixes: page.prefixes.map((path) => base + path),
    next: page.next === undefined ? undefined : base + page.next,
  };
}

/** Merges the folders of snapshots into a page of the objects that clients have stored. */
function withFolders({ objects, prefixes, next }: ObjectPage, folders: readonly string[], limit: number): ObjectPage {
  const isBefore = (path: string, end: string | undefined): boolean => end === undefined || comparePaths(path, end) < 0;
  const groups = [...new Set([...prefixes, ...folders.filter((folder) => isBefore(folder, next))])].sort(comparePaths);
  const end = [...objects.map(({ key }) => key), ...groups].sort(comparePaths)[limit] ?? next;
  return {
    objects: objects.filter(({ key }) => isBefore(key, end)),
    prefixes: groups.filter((group) => isBefore(group, end)),
    next: end,
  };
}

async function listFolder(
  names: NameTree,
  reader: RowReader,
  root: string,
  { prefix = "", delimiter = "", after, continuation, limit }: Omit<ListRequest, "bucket">,
): Promise<ObjectPage> {
  const from = continuation ?? (after === undefined ? "" : behind(after, prefix, delimiter));
  if (from === undefined || limit === 0) return { objects: [], prefixes: [], next: undefined };
  const { files, groups, next } = await listTree(names, reader, root, { prefix, delimiter, from, limit });
  return {
    objects: files.map(({ path, value }) => infoOf(path, decodeObjectValue(value))),
    prefixes: groups,
    next,
  };
}

/** The first path after a key, if any. The key's group is skipped: clients resume after a page's last group. */
export function behind(key: string, prefix: string, delimiter: string): string | undefined {
  const cut = delimiter === "" || !key.startsWith(prefix) ? -1 : key.indexOf(delimiter, prefix.length);
  return cut < 0 ? `${key}\0` : pathAfter(key.slice(0, cut + delimiter.length));
}

export async function listVersions(
  names: NameTree,
  reader: RowReader,
  bucket: BucketRow,
  { prefix = "", delimiter = "", from, limit }: Parameters<ObjectStore["listVersions"]>[0],
): Promise<VersionPage> {
  const start = from === undefined ? { from: "" } : await startOf(names, reader, bucket, from, { prefix, delimiter });
  if (start === undefined || limit === 0) return { versions: [], prefixes: [], next: undefined };
  const options = { prefix, delimiter, limit, everything: {}, ...start };
  const { files, groups, next } = await listTree(names, reader, bucket.id, options);
  const versions = files.map(({ path, value, suffix }) => {
    const row = decodeObjectValue(value);
    return { ...infoOf(path, row), isLatest: suffix.length === 0, isDeleteMarker: row.isDeleteMarker };
  });
  if (next === undefined) return { versions, prefixes: groups, next };
  const [lastVersion, lastGroup] = [versions.at(-1), groups.at(-1)];
  const isGroupLast =
    lastGroup !== undefined && (lastVersion === undefined || comparePaths(lastGroup, lastVersion.key) > 0);
  const lastFile = files.at(-1);
  const last = isGroupLast ? { key: lastGroup, versionId: undefined } : lastFile && markerOf(lastFile);
  return { versions, prefixes: groups, next: last };
}

/** The id `null` has no number. Without one, a page would repeat the newer versions once that version is gone. */
function markerOf({ path, value, suffix }: TreeListEntry): VersionPage["next"] {
  const { versionId, number } = decodeObjectValue(value);
  return { key: path, versionId: versionId ?? (suffix.length === 0 ? null : `${number.toString(36)}-null`) };
}

type Start = Pick<TreeListOptions, "from" | "everything">;

/** Where the next page of versions starts. A version deleted since the last page does not hide its successors. */
export async function startOf(
  names: NameTree,
  reader: RowReader,
  bucket: Pick<BucketRow, "id">,
  { key, versionId }: NonNullable<VersionPage["next"]>,
  { prefix, delimiter }: { readonly prefix: string; readonly delimiter: string },
): Promise<Start | undefined> {
  const from = behind(key, prefix, delimiter);
  if (versionId === undefined) return from === undefined ? undefined : { from };
  const location = await names.find(reader, bucket.id, key);
  const stored = location === undefined ? undefined : await reader.get(location.key);
  if (stored === undefined) return from === undefined ? undefined : { from };
  const number = numberOf(versionId, decodeObject(stored));
  return number === undefined ? { from: key } : { from: key, everything: { behind: afterVersion(number) } };
}
