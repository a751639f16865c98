/**
 * Finds the inodes of a bucket by path or by number, in one transaction or snapshot.
 *
 * inode/directory-wins. If S3 has stored both `foo` and `foo/…`, the path `foo` is the directory.
 * inode/visible-directory. A directory exists while it has a marker or an entry that is not a delete marker.
 * inode/found-by-number. A reference finds its inode or fails with ESTALE. It never finds another inode that has the
 *     same path now.
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { TreeLocation } from "../namespace/name-tree.ts";
import type { RowReader, TransactionRows } from "../namespace/transaction-rows.ts";
import { listTree } from "../namespace/tree-list.ts";
import { type BucketRow, bucketIn, firstSettings, keptOf } from "../objects/bucket-table.ts";
import type { Link } from "../objects/hard-links.ts";
import { InodeIndex, placeOf } from "../objects/inode-index.ts";
import { rootDirectoryKey } from "../objects/object-keys.ts";
import { decodeObject, type ObjectRow } from "../objects/object-row.ts";
import { rowsOf } from "../objects/object-versions.ts";
import {
  decodePosix,
  type Entry,
  encodePosix,
  entryAt,
  inodeOf,
  inodeOfFile,
  type PosixFields,
  type StoredPosix,
} from "../objects/posix-fields.ts";
import { foldersOfSnapshots, pathInBucket, type Source, snapshotAt } from "../objects/snapshots.ts";
import type { StoreParts } from "../objects/store-parts.ts";
import { ANCESTORS_MAX, errnoError, type InodeRef } from "./inode-service.ts";

interface AnyInode {
  readonly path: string;
  readonly inode: string;
  /** Its object: for a directory, the marker. */
  readonly target: Source;
}

/** Any inode but a directory. */
export interface FileInode extends AnyInode, Link {
  readonly isDirectory: false;
  readonly target: Source;
}

export interface DirectoryInode extends AnyInode {
  readonly isDirectory: true;
  /** The id of its folder, and the location of its marker. Undefined: it is the `.snapshot` of a folder. */
  readonly folder: { readonly id: string; readonly location: TreeLocation } | undefined;
  readonly marker: ObjectRow | undefined;
  readonly posix: PosixFields | undefined;
}

export type Inode = FileInode | DirectoryInode;

export const keyOfDirectory = (path: string): string => (path === "" ? "" : `${path}/`);

/** The root directory has no marker, because the empty key is not an object. */
export const encodeRoot = (fields: PosixFields): Uint8Array => utf8(JSON.stringify(encodePosix(fields)));
const decodeRoot = (stored: Uint8Array | undefined): PosixFields | undefined =>
  stored === undefined ? undefined : decodePosix(JSON.parse(fromUtf8(stored)) as StoredPosix); // written above

/** A snapshot has its own numbers, so that a client can cache its files next to the live ones. */
const numberIn = ({ snapshot }: Source, inode: string): string =>
  snapshot === undefined ? inode : inodeOf(`${inode}@${snapshot.number}`);

/** In a snapshot it ignores the generation: `giveUpNumber` changes that in rows that snapshots contain. */
export function numberOfFile(source: Source, entry: Entry, row: ObjectRow): string {
  if (source.snapshot === undefined) return inodeOfFile(entry, row);
  const generation = -1; // no stored number was derived with it
  return numberIn(source, inodeOfFile(entry, { ...row, posix: { ...row.posix, generation } }));
}

/** For `InodeRef.ancestors`. Empty in a snapshot. */
export function ancestorsOf(inode: Inode): readonly string[] {
  const location = inode.isDirectory ? inode.folder?.location : inode.found.location;
  if (location === undefined || inode.target.snapshot !== undefined) return [];
  const directories = placeOf(location).folders.filter(([, name]) => name.endsWith("/")); // not pieces of long names
  if (inode.isDirectory) directories.pop();
  return directories
    .slice(-ANCESTORS_MAX)
    .map(([id]) => inodeOf(id))
    .toReversed();
}

/** The key to which permissions apply. */
export const keyOf = (inode: Inode): string =>
  inode.isDirectory ? keyOfDirectory(inode.path) : (inode.found.newest.posix?.keptAs ?? inode.path);

/** The tree of kept inodes, as an unversioned bucket that shares the quota and the default encryption. */
export function keptBucket({ id, createdMs, owner, settings, quotaNumber }: BucketRow): BucketRow {
  const { quota, isEncrypted } = settings;
  const own = { ...firstSettings, ...(quota !== undefined && { quota }), ...(isEncrypted === true && { isEncrypted }) };
  return { id: keptOf(id), partOf: id, createdMs, owner, settings: own, quotaNumber };
}

export class InodeFinder {
  readonly rows: TransactionRows;
  /** The name of the bucket. */
  readonly name: string;
  readonly #parts: Pick<StoreParts, "names" | "versions">;

  constructor(parts: Pick<StoreParts, "names" | "versions">, rows: TransactionRows, name: string) {
    this.#parts = parts;
    this.rows = rows;
    this.name = name;
  }

  /** Not cached, because the rename of a folder may change the row. */
  bucket(): Promise<BucketRow> {
    return bucketIn(this.rows, this.name);
  }

  /** inode/directory-wins */
  async at(path: string): Promise<Inode | undefined> {
    return (await this.directoryAt(path)) ?? (await this.fileAt(path)) ?? (await this.#snapshotsAt(path));
  }

  /** inode/found-by-number */
  async find(ref: InodeRef): Promise<Inode> {
    const found = (await this.#numbered(ref.path, ref.inode)) ?? (await this.#moved(ref));
    if (found !== undefined) return found;
    throw errnoError("ESTALE", `Cannot find ${ref.path}: it was deleted or replaced`);
  }

  async fileAt(path: string): Promise<FileInode | undefined> {
    const bucket = await this.bucket();
    const target = path.startsWith("/") ? { bucket: keptBucket(bucket), key: path.slice(1) } : sourceOf(bucket, path);
    const found = path === "" ? undefined : await this.#parts.versions.find(this.rows, target);
    if (found === undefined || found.newest.isDeleteMarker) return undefined;
    const inode = numberOfFile(target, entryAt(found.location), found.newest);
    return { isDirectory: false, path, inode, target, found };
  }

  /** inode/visible-directory */
  async directoryAt(path: string): Promise<DirectoryInode | undefined> {
    if (path.startsWith("/")) return undefined;
    const target = sourceOf(await this.bucket(), keyOfDirectory(path));
    const root = target.snapshot?.roots[0] ?? target.bucket.id;
    const location = await this.#parts.names.find(this.readerOf(target), root, target.key);
    if (location === undefined) return undefined;
    const { id = root, mayHide = false } = location.folders.at(-1) ?? {};
    const isRoot = id === target.bucket.id;
    const stored = isRoot ? undefined : await this.readerOf(target).get(location.key);
    const row = stored === undefined ? undefined : decodeObject(stored);
    const marker = row?.isDeleteMarker === false ? row : undefined;
    if (mayHide && marker === undefined && !(await this.hasEntries(target, id))) return undefined;
    const posix = isRoot ? decodeRoot(await this.rows.get(rootDirectoryKey(this.name))) : marker?.posix;
    const inode = numberIn(target, inodeOf(id));
    return { isDirectory: true, path, inode, target, folder: { id, location }, marker, posix };
  }

  /** Whether a folder has a visible entry besides its marker. */
  async hasEntries(source: Source, id: string): Promise<boolean> {
    const options = { from: "\0", delimiter: "/", limit: 0, pageRows: 2 };
    return (await listTree(this.#parts.names, this.readerOf(source), id, options)).next !== undefined;
  }

  readerOf(source: Source): RowReader {
    return source.snapshot === undefined ? this.rows : rowsOf(this.rows, source);
  }

  async #snapshotsAt(path: string): Promise<DirectoryInode | undefined> {
    const target = { bucket: await this.bucket(), key: keyOfDirectory(path) };
    if (foldersOfSnapshots(target.bucket, target.key).length === 0) return undefined;
    const inode = inodeOf(`${target.bucket.id}/${path}`);
    return { isDirectory: true, path, inode, target, folder: undefined, marker: undefined, posix: { mode: 0o555 } };
  }

  /** A file stays usable by number if a directory hides it. */
  async #numbered(path: string, inode: string): Promise<Inode | undefined> {
    const file = await this.fileAt(path);
    if (file?.inode === inode) return file;
    const directory = (await this.directoryAt(path)) ?? (await this.#snapshotsAt(path));
    return directory?.inode === inode ? directory : undefined;
  }

  /** Searches the index for the inode, and then for its nearest renamed ancestor. No name below that has changed. */
  async #moved({ path, inode, ancestors = [] }: InodeRef): Promise<Inode | undefined> {
    const { id: root } = await this.bucket();
    const index = new InodeIndex(this.rows, root);
    const [place] = await index.places(inode);
    if (place !== undefined) {
      const now = (await index.pathOf(place)).replace(/\/$/, "");
      return await this.#numbered(place.root === root ? now : `/${now}`, inode);
    }
    const renamed = await index.firstRenamed(ancestors);
    if (renamed === undefined) return undefined;
    const below = path.split("/").slice(-1 - renamed.at);
    return await this.#numbered(renamed.path + below.join("/"), inode);
  }
}

function sourceOf(bucket: BucketRow, key: string): Source {
  const snapshot = snapshotAt(bucket, key);
  if (snapshot === undefined) return { bucket, key };
  return { bucket, key: key.slice(pathInBucket(snapshot, "").length), snapshot };
}
