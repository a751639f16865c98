/**
 * The POSIX attributes in the row of an object, and inode numbers (design/files.md#inodes).
 *
 * An object that only S3 has written has no such fields. Its inode number is derived from its name and version, and is
 * stored by the first change that would alter it.
 *
 * inode/stable-number. A file keeps its number through renames, writes and appends. A put creates a new inode.
 * inode/keeps-access. An object without these fields takes the mode and the owner of the file that it replaces, as
 *     with `cp`. Otherwise a private file would become readable in every mount.
 * inode/number-stays-live. A row that becomes an older version, a copy or trash gives up its number, so that it cannot
 *     reappear in addition to another name of that inode.
 */
import { mix32 } from "../../base/murmur.ts";
import type { InodeTime, InodeType } from "../inodes/inode-service.ts";
import type { TreeLocation } from "../namespace/name-tree.ts";

export interface PosixFields {
  /** Absent: it is derived. */
  readonly inode?: string | undefined;
  /** How often this row has given up a number. It is part of the next derived one. */
  readonly generation?: number | undefined;
  /** Absent: a regular file, or the marker of a directory. */
  readonly type?: InodeType | undefined;
  readonly mode?: number | undefined;
  readonly uid?: number | undefined;
  readonly gid?: number | undefined;
  readonly device?: number | undefined;
  /** The three times default to the row's `modifiedMs`. */
  readonly accessed?: InodeTime | undefined;
  readonly modified?: InodeTime | undefined;
  readonly changed?: InodeTime | undefined;
  /** In base64. */
  readonly target?: string | undefined;
  /** Names, and values in base64. */
  readonly xattrs?: readonly (readonly [name: string, value: string])[] | undefined;
  /** `inode-index.ts` lists this name. */
  readonly isIndexed?: true | undefined;
  /** Absent: one. */
  readonly links?: number | undefined;
  /** When and by whom this version was begun, if further writes may replace it (`inodes/file-contents.ts`). */
  readonly draft?: readonly [beganMs: number, user: string] | undefined;
  /** Only in a kept inode: its last key. */
  readonly keptAs?: string | undefined;
  /** Only in a kept inode: the folder quotas that count it (folder-quota/counts-kept). */
  readonly keptIn?: readonly (readonly [folder: string, id: string])[] | undefined;
}

const shortNames: Readonly<Record<keyof PosixFields, string>> = {
  inode: "i",
  generation: "e",
  type: "t",
  mode: "p",
  uid: "u",
  gid: "g",
  device: "d",
  accessed: "a",
  modified: "m",
  changed: "c",
  target: "s",
  xattrs: "x",
  isIndexed: "n",
  links: "l",
  draft: "v",
  keptAs: "k",
  keptIn: "q",
};
const fieldNames = Object.entries(shortNames);

/** The fields under the short names that rows use. */
export type StoredPosix = Readonly<Record<string, unknown>>;

export function encodePosix(fields: PosixFields): StoredPosix {
  const stored: Record<string, unknown> = {};
  for (const [name, short] of fieldNames) stored[short] = fields[name as keyof PosixFields]; // JSON omits undefined
  return stored;
}

export function decodePosix(stored: StoredPosix): PosixFields {
  const fields: Record<string, unknown> = {};
  for (const [name, short] of fieldNames) if (stored[short] !== undefined) fields[name] = stored[short];
  return fields;
}

/** inode/number-stays-live */
export function detached(fields: PosixFields | undefined): PosixFields | undefined {
  if (fields === undefined) return undefined;
  const generation = fields.inode === undefined ? fields.generation : (fields.generation ?? 0) + 1;
  const { inode: _, isIndexed: __, links: ___, draft: ____, keptAs: _____, keptIn: ______, ...rest } = fields;
  return { ...rest, generation };
}

/** The fields of a file whose contents an S3 request has just set. */
export const withoutTimes = (fields: PosixFields): PosixFields => ({
  ...fields,
  modified: undefined,
  changed: undefined,
});

/** inode/keeps-access. A file loses set-user-ID and set-group-ID with its contents. */
export function accessOf({ type, mode, uid, gid }: PosixFields, key: string): PosixFields | undefined {
  if (type !== undefined || (mode ?? uid ?? gid) === undefined) return undefined;
  return { mode: mode === undefined || key.endsWith("/") ? mode : mode & ~0o6000, uid, gid };
}

/** The fields of a copy, which is a new inode. */
export const ofCopy = (fields: PosixFields | undefined): PosixFields | undefined =>
  fields && detached(withoutTimes(fields));

export const timeOf = (ms: number): InodeTime => [Math.floor(ms / 1_000), Math.floor((ms % 1_000) * 1e6)];

/** Hashes a string to a number of 63 bits that is at least 2: FUSE reserves 0 and 1. */
export function inodeOf(text: string): string {
  let [high, low] = [0x243f6a88, 0x13198a2e];
  for (let i = 0; i < text.length; i++) {
    low = mix32(low ^ text.charCodeAt(i));
    high = mix32(high + low);
    low ^= high >>> 7;
  }
  return ((BigInt(high >>> 1) << 32n) + BigInt(mix32(low) >>> 0) + 2n).toString();
}

/** A name in a directory, which has the id of its folder. */
export interface Entry {
  readonly directory: string;
  readonly name: string;
}

/** Joins the pieces of a long name (`name-path.ts`). The keys of the tree end in the folder's id and the name. */
export function entryAt({ folders, key }: TreeLocation): Entry {
  let [directory, name] = key.slice(-2) as [string, string];
  for (let depth = folders.length - 1; folders[depth]?.key.at(-1) === ""; depth--) {
    const [parent, piece] = (folders[depth]?.key ?? []).slice(-3) as [string, string];
    directory = parent;
    name = piece + name;
  }
  return { directory, name };
}

/** The fields of an `ObjectRow` that determine its inode number. */
interface Version {
  readonly posix?: PosixFields | undefined;
  readonly number: number;
  readonly etag: string;
  readonly modifiedMs: number;
}

export function inodeOfFile({ directory, name }: Entry, { posix, number, etag, modifiedMs }: Version): string {
  return posix?.inode ?? inodeOf(`${directory}/${name}/${number} ${etag} ${modifiedMs} ${posix?.generation ?? 0}`);
}

/** inode/stable-number. The fields of a file with its number stored. */
export const numbered = (location: TreeLocation, row: Version): PosixFields & { readonly inode: string } => ({
  ...row.posix,
  inode: inodeOfFile(entryAt(location), row),
});
