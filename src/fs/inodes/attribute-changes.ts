/**
 * Changes of attributes. They update a row in place, also in a versioned bucket, like S3's tags.
 *
 * inode/lasting-directory. A directory whose entries a POSIX request changes gets a marker, so it still exists when it
 *     is empty.
 */
import { EMPTY_BYTES, utf8 } from "../../base/bytes.ts";
import { rootDirectoryKey } from "../objects/object-keys.ts";
import type { ObjectRow } from "../objects/object-row.ts";
import { ObjectStoreError } from "../objects/object-store.ts";
import { type NewVersion, NO_ATTRIBUTES } from "../objects/object-versions.ts";
import { numbered, type PosixFields, timeOf } from "../objects/posix-fields.ts";
import { encodeRoot, type Inode } from "./inode-finder.ts";
import { check, checkBase64, decodedBytes, NAME_BYTES_MAX, XATTR_BYTES_MAX } from "./inode-requests.ts";
import { errnoError, type InodeCalls } from "./inode-service.ts";
import type { InodeWork } from "./inode-work.ts";

/** The MD5 of no bytes. */
const EMPTY_ETAG = "d41d8cd98f00b204e9800998ecf8427e";

export const emptyVersion = ({ parts }: InodeWork, posix: PosixFields): NewVersion => ({
  etag: EMPTY_ETAG,
  attributes: NO_ATTRIBUTES,
  content: { type: "inline", bytes: EMPTY_BYTES },
  isShared: false,
  modifiedMs: parts.clock.wallMs(),
  posix,
});

export const posixOf = (inode: Inode): PosixFields =>
  (inode.isDirectory ? inode.posix : inode.found.newest.posix) ?? {};

/** Also sets the change time. The caller's `inode` is out of date afterwards. */
export async function changeAttributes(work: InodeWork, inode: Inode, fields: PosixFields): Promise<void> {
  const { versions } = work.parts;
  const old = inode.isDirectory ? inode.posix : numbered(inode.found.location, inode.found.newest);
  const posix = { ...old, ...fields, changed: work.now };
  if (inode.path === "") work.rows.put(rootDirectoryKey(work.name), encodeRoot(posix));
  else if (inode.isDirectory && inode.marker === undefined) {
    const before = timeOf(inode.target.bucket.createdMs); // what `stat` has reported so far
    await versions.add(work.change, inode.target, emptyVersion(work, { accessed: before, modified: before, ...posix }));
  } else {
    const others = inode.isDirectory ? [] : await versions.links.others(work.change, inode);
    for (const { target } of [inode, ...others]) {
      const changed = (row: ObjectRow): ObjectRow => ({ ...row, posix }); // hard-link/same-inode
      await versions.change(work.change, target, undefined, changed, { isSilent: false });
    }
  }
}

/** inode/lasting-directory. A marker that exceeds a quota is omitted, so that files can still be deleted. */
export async function touchDirectory(work: InodeWork, path: string): Promise<void> {
  const rollBack = work.change.savepoint();
  const target = { bucket: await work.bucket(), key: `${path}/` };
  try {
    const directory = await work.directoryAt(path);
    if (directory !== undefined) await changeAttributes(work, directory, { modified: work.now });
    // In a versioned bucket it has just become invisible.
    else await work.parts.versions.add(work.change, target, emptyVersion(work, {}));
  } catch (error) {
    if (!(error instanceof ObjectStoreError) || error.reason !== "quota-exceeded") throw error;
    rollBack();
  }
}

/** Returns the extended attributes after the request. */
export function xattrsAfter(
  { xattrs = [] }: PosixFields,
  { name, value, only, file }: InodeCalls["setxattr"]["request"],
): PosixFields["xattrs"] {
  const action = `Cannot change the extended attribute of ${file.path}`;
  const isName = name !== "" && name.isWellFormed() && !name.includes("\0") && name.length <= NAME_BYTES_MAX;
  check(isName, "name of an attribute", `it must have 1 to ${NAME_BYTES_MAX} characters, and no NUL`);
  const others = xattrs.filter(([other]) => other !== name);
  const exists = others.length < xattrs.length;
  if (exists && only === "create") throw errnoError("EEXIST", `${action}: ${name} exists`);
  if (!exists && (only === "replace" || value === null))
    throw errnoError("ENODATA", `${action}: ${name} does not exist`);
  if (value === null) return others.length === 0 ? undefined : others;
  const all = [...others, [name, value] as const];
  if (all.reduce((sum, [one, text]) => sum + utf8(one).length + decodedBytes(text), 0) > XATTR_BYTES_MAX) {
    throw errnoError("E2BIG", `${action}: names and values would have more than ${XATTR_BYTES_MAX} bytes`);
  }
  checkBase64(value, "value");
  return all;
}
