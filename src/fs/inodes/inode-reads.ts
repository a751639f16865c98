/** The requests that change nothing. */

import { type Content } from "../contents/content-store.ts";
import { keyForRow } from "../encryption/encrypted-writes.ts";
import { comparePaths } from "../namespace/name-order.ts";
import { LAST } from "../namespace/name-tree.ts";
import { allRows } from "../namespace/transaction-rows.ts";
import { listTree } from "../namespace/tree-list.ts";
import { countedIn } from "../objects/bucket-counts.ts";
import { decodeObjectValue } from "../objects/object-row.ts";
import { foldersOfSnapshots } from "../objects/snapshots.ts";
import { byteCountOf } from "../objects/stored-content.ts";
import { attributesOfFile, foundOf } from "./inode-attributes.ts";
import {
  ancestorsOf,
  type DirectoryInode,
  type FileInode,
  type Inode,
  keyOf,
  keyOfDirectory,
  numberOfFile,
} from "./inode-finder.ts";
import { check, isPosixName, pathIn } from "./inode-requests.ts";
import { errnoError, type Found, type InodeCalls } from "./inode-service.ts";
import { checkWritable, type InodeView } from "./inode-work.ts";
import type { LayoutPages } from "./layout-pages.ts";

type Page = InodeCalls["readdir"]["response"];

/** The space for files in the cluster. */
export interface Capacity {
  readonly bytes: number;
  readonly freeBytes: number;
}

/** The subdirectories of a directory are counted if it has at most this many rows. S3 keeps no count. */
const COUNTED_ROWS_MAX = 8;
const PAGE_ENTRIES_MAX = 1_024;

export function existing(inode: Inode | undefined, path: string): Inode {
  if (inode === undefined) throw errnoError("ENOENT", `Cannot find ${path}: it does not exist`);
  return inode;
}

export function regularFile(inode: Inode): FileInode {
  if (inode.isDirectory) throw errnoError("EISDIR", `Cannot use the contents of ${inode.path}: it is a directory`);
  if (inode.found.newest.posix?.type === undefined) return inode;
  throw errnoError("EINVAL", `Cannot use the contents of ${inode.path}: it is not a regular file`);
}

/** Like `foundOf`, with the links of a small directory. */
export async function stat(view: InodeView, inode: Inode): Promise<Found> {
  const found = foundOf(inode);
  if (!inode.isDirectory || inode.folder === undefined || inode.target.snapshot !== undefined) return found;
  const { names } = view.parts;
  const from = [...names.space, inode.folder.id];
  const limit = COUNTED_ROWS_MAX + 1;
  const rows = await allRows(view.rows, { from, to: [...from, LAST], limit, pageRows: limit });
  const folders = rows.flatMap(([key, value]) => names.folderOfRow(key, value) ?? []);
  // The key of a folder ends in its name.
  const isPlain = folders.every(({ key, mayHide }) => !mayHide && isPosixName((key.at(-1) as string).slice(0, -1)));
  if (rows.length === limit || !isPlain) return found;
  return { ...found, attributes: { ...found.attributes, links: 2 + folders.length } };
}

export async function resolve(view: InodeView, path: string): Promise<Found> {
  const inode = await view.at(path);
  await view.authorize(inode === undefined ? path : keyOf(inode), ["stat"]);
  const found = existing(inode, path);
  return { ...(await stat(view, found)), ancestors: ancestorsOf(found) };
}

export async function getattr(view: InodeView, request: InodeCalls["getattr"]["request"]): Promise<Found> {
  if (request.forWriting !== true) return await stat(view, await view.open(request.file, "stat"));
  const file = regularFile(await view.open(request.file, "stat", "write"));
  checkWritable(file);
  keyForRow(file.target.bucket, file.found.newest, file.path); // fails for a customer's key
  return foundOf(file);
}

/** Omits the names that POSIX does not allow, so a page may be short, or empty, before the last one. */
export async function readdir(view: InodeView, request: InodeCalls["readdir"]["request"]): Promise<Page> {
  const { next: from = "\0" } = request;
  check(Number.isInteger(request.limit) && request.limit > 0, "limit", "it must be a positive integer");
  check(from.isWellFormed() && from.length <= 2 * PAGE_ENTRIES_MAX, "position", "readdir has not returned it");
  const limit = Math.min(request.limit, PAGE_ENTRIES_MAX);
  const directory = await view.open(request.directory, "list");
  if (!directory.isDirectory) throw errnoError("ENOTDIR", `Cannot list ${directory.path}: it is not a directory`);
  const { folder, target } = directory;
  if (folder === undefined) return await listSnapshots(view, directory, from, limit);
  const options = { from, delimiter: "/", limit, pageRows: limit + 1 };
  const { files, groups, next } = await listTree(view.parts.names, view.readerOf(target), folder.id, options);
  const plain = files.filter(({ path }) => isPosixName(path));
  // inode/directory-wins. The directory of that name may be on a later page.
  const later = plain.map(({ path }) => `${path}/`).filter((key) => next !== undefined && comparePaths(key, next) >= 0);
  const directories = await directoriesIn(view, directory, [...groups, ...later]);
  const hidden = new Set(directories.map(({ name }) => name));
  const entries = plain
    .filter(({ path }) => !hidden.has(path))
    .map(({ path: name, value }) => {
      const row = decodeObjectValue(value);
      const inode = numberOfFile(target, { directory: folder.id, name }, row);
      return { name, attributes: attributesOfFile(target.bucket, inode, row) };
    });
  const own = directories.filter(({ name }) => !later.includes(`${name}/`));
  return { entries: [...entries, ...own], ...(next !== undefined && { next }) };
}

/** The entries for those of the keys, each a name and a slash, that are directories. */
async function directoriesIn(
  view: InodeView,
  parent: DirectoryInode,
  keys: readonly string[],
): Promise<Page["entries"]> {
  const names = keys.map((key) => key.slice(0, -1)).filter(isPosixName);
  const { folder, target } = parent;
  if (folder !== undefined && target.snapshot === undefined) {
    const paths = names.map((name) => ({ root: folder.id, path: `${name}/` }));
    await view.parts.names.load(view.rows, paths);
  }
  const found = await Promise.all(names.map((name) => view.directoryAt(pathIn(parent.path, name))));
  return names.flatMap((name, i) =>
    found[i] === undefined ? [] : [{ name, attributes: foundOf(found[i]).attributes }],
  );
}

async function listSnapshots(view: InodeView, directory: DirectoryInode, from: string, limit: number): Promise<Page> {
  const { bucket, key } = directory.target;
  const keys = foldersOfSnapshots(bucket, key)
    .map((path) => path.slice(key.length))
    .filter((name) => comparePaths(name, from) >= 0);
  const next = keys[limit];
  return { entries: await directoriesIn(view, directory, keys.slice(0, limit)), ...(next !== undefined && { next }) };
}

/** The content of a range, which ends at the end of the file at the latest. */
export async function contentIn(
  { rows }: InodeView,
  pages: LayoutPages,
  { found }: FileInode,
  range: { readonly from: number; readonly to: number },
): Promise<Content> {
  const { content } = found.newest;
  const to = Math.min(range.to, byteCountOf(content));
  const from = Math.min(range.from, to);
  if (content.type === "inline") return { type: "inline", bytes: content.bytes.subarray(from, to) };
  return { type: "blobs", byteCount: to - from, extents: await pages.allExtentsIn(rows, content, { from, to }) };
}

export async function dataRanges(
  view: InodeView,
  pages: LayoutPages,
  { file, from, limit }: InodeCalls["data-ranges"]["request"],
): Promise<InodeCalls["data-ranges"]["response"]> {
  const { content } = regularFile(await view.open(file, "read")).found.newest;
  if (content.type === "blobs")
    return { ranges: await pages.dataRanges(view.rows, content, from, Math.min(limit, PAGE_ENTRIES_MAX)) };
  return { ranges: from < content.bytes.length && limit > 0 ? [{ from, to: content.bytes.length }] : [] };
}

/** `files` counts the objects below the tightest limit on their number, or else those of the bucket. */
export async function statfs(
  view: InodeView,
  path: string,
  capacity: Capacity,
): Promise<InodeCalls["statfs"]["response"]> {
  const key = keyOfDirectory(path);
  await view.authorize(key, ["stat"]);
  const bucket = await view.bucket();
  const own = { limits: bucket.settings.quota ?? {}, used: await countedIn(view.rows, bucket.id) };
  let bytes: Capacity | undefined;
  let files: { readonly files: number; readonly freeFiles?: number } = { files: own.used.objects };
  for (const { limits, used } of [own, ...(await view.parts.quotas.above(view.rows, bucket, key))]) {
    const freeBytes = Math.max(0, (limits.bytes ?? 0) - used.bytes);
    if (limits.bytes !== undefined && freeBytes < (bytes?.freeBytes ?? Number.POSITIVE_INFINITY)) {
      bytes = { bytes: limits.bytes, freeBytes };
    }
    const freeFiles = Math.max(0, (limits.objects ?? 0) - used.objects);
    if (limits.objects !== undefined && freeFiles < (files.freeFiles ?? Number.POSITIVE_INFINITY)) {
      files = { files: used.objects, freeFiles };
    }
  }
  return { ...(bytes === undefined || capacity.freeBytes < bytes.freeBytes ? capacity : bytes), ...files };
}
