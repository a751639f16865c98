/**
 * The requests that add, remove and move names.
 * Source  POSIX.1-2024: `link`, `mkdir`, `rename`, `rmdir` and `unlink`, with the errors that Linux chooses.
 *
 * inode/atomic-rename. One transaction removes the target and moves the source. No reader finds the target missing.
 */
import { isCustomerMark, MANAGED_MARK } from "../encryption/object-encryption.ts";
import { moveFolder, moveObject, newVersionOf, shareVersion } from "../objects/copies.ts";
import { InodeIndex } from "../objects/inode-index.ts";
import { ObjectStoreError } from "../objects/object-store.ts";
import { inodeOf, type PosixFields } from "../objects/posix-fields.ts";
import { byteCountOf } from "../objects/stored-content.ts";
import { hasTrash, moveToTrash } from "../objects/trash.ts";
import { changeAttributes, emptyVersion, touchDirectory } from "./attribute-changes.ts";
import { foundOf } from "./inode-attributes.ts";
import { type DirectoryInode, type Inode, keyOfDirectory } from "./inode-finder.ts";
import { existing } from "./inode-reads.ts";
import {
  attributesIn,
  check,
  checkBase64,
  checkBelow,
  decodedBytes,
  LINKS_MAX,
  PATH_BYTES_MAX,
  pathIn,
  TARGET_BYTES_MAX,
} from "./inode-requests.ts";
import { errnoError, type Found, type InodeCalls, type InodeRef } from "./inode-service.ts";
import type { InodeAction } from "./inode-store.ts";
import { checkWritable, type FoundEntry, type InodeWork } from "./inode-work.ts";
import { keeping } from "./kept-inodes.ts";

type Request<Name extends keyof InodeCalls> = InodeCalls[Name]["request"];

const SET_GROUP_ID = 0o2000;
const TYPES = ["file", "directory", "symlink", "fifo", "socket", "block-device", "character-device"];
/** Limits the row with the names of an inode, if their paths are long. */
const PLACES_CHARACTERS_MAX = 128 * 1024;

function checkFree({ parent, path, inode }: FoundEntry): void {
  if (inode !== undefined) throw errnoError("EEXIST", `Cannot create ${path}: it exists`);
  checkWritable(parent);
}

export async function create(work: InodeWork, request: Request<"create">): Promise<Found> {
  const { now, parts } = work;
  const isDirectory = request.type === "directory";
  const own = isDirectory ? {} : { ...specialFields(request), inode: inodeOf(parts.newId()) };
  const posix = { accessed: now, modified: now, changed: now, ...attributesIn(request), ...own };
  const entry = await work.entry(request, ["write"], isDirectory);
  checkFree(entry);
  const { parent, path } = entry;
  const { bucket } = parent.target;
  const isDraft = request.type === "file" && bucket.settings.versioning === "enabled";
  const draft = isDraft ? ([parts.clock.wallMs(), work.user] as const) : undefined;
  const empty = emptyVersion(work, { ...posix, draft, ...inherited(parent, request) });
  const isEncrypted = request.type === "file" && bucket.settings.isEncrypted === true;
  const version = isEncrypted ? { ...empty, attributes: { ...empty.attributes, encryption: MANAGED_MARK } } : empty;
  await parts.versions.add(work.change, { bucket, key: isDirectory ? keyOfDirectory(path) : path }, version);
  await touchDirectory(work, parent.path);
  const found = foundOf(existing(await work.at(path), path));
  return isDirectory ? { path, attributes: { ...found.attributes, links: 2 } } : found;
}

function specialFields({ type, target, device }: Request<"create">): PosixFields {
  check(TYPES.includes(type), "type", `it must be one of ${TYPES.join(", ")}`);
  check((type === "symlink") === (target !== undefined), "target", "a symbolic link has one, and nothing else");
  checkBelow(device, 2 ** 32, "device number");
  if (target !== undefined && decodedBytes(target) > TARGET_BYTES_MAX) {
    throw errnoError("ENAMETOOLONG", `Cannot create the link: its target has more than ${TARGET_BYTES_MAX} bytes`);
  }
  if (target !== undefined) checkBase64(target, "target");
  return type === "file" ? {} : { type, target, device };
}

/** A directory with the set-group-ID bit passes on its group, and to directories also the bit. */
function inherited({ posix = {} }: DirectoryInode, { type, mode }: Request<"create">): PosixFields {
  if (((posix.mode ?? 0) & SET_GROUP_ID) === 0) return {};
  const isPassedOn = type === "directory" && mode !== undefined;
  return { ...(posix.gid !== undefined && { gid: posix.gid }), ...(isPassedOn && { mode: mode | SET_GROUP_ID }) };
}

/** What a new name of this inode needs. */
function actionsToName(inode: Inode): readonly InodeAction[] {
  const hasCustomerKey = !inode.isDirectory && isCustomerMark(inode.found.newest.attributes.encryption);
  return hasCustomerKey ? ["write", "tag", "customer-key"] : ["write", "tag"];
}

export async function link(work: InodeWork, request: Request<"link">): Promise<Found> {
  const { versions } = work.parts;
  const source = await work.open(request.file, "read", "write");
  const entry = await work.entry(request, actionsToName(source));
  checkFree(entry);
  checkWritable(source);
  const action = `Cannot link ${entry.path} to ${request.file.path}`;
  if (source.isDirectory) throw errnoError("EPERM", `${action}: that is a directory`);
  const { inode, target, found } = source;
  if (found.newest.posix?.keptAs !== undefined) throw errnoError("ENOENT", `${action}: that was deleted`);
  const places = await new InodeIndex(work.rows, target.bucket.id).places(inode);
  if (places.length >= LINKS_MAX || JSON.stringify(places).length > PLACES_CHARACTERS_MAX) {
    throw errnoError("EMLINK", `${action}: that has ${places.length} names already`);
  }
  if (found.newest.posix?.isIndexed !== true) {
    await changeAttributes(work, source, { isIndexed: true });
    await versions.links.attach(work.change, target, found.location, inode);
  }
  const row = await versions.get(work.rows, target);
  const isShared = await shareVersion(versions, work.change, target, undefined, row);
  const { acl: _, ...attributes } = row.attributes; // as for a copy, publishing a name needs a permission of its own
  const version = { ...newVersionOf(row), attributes, isShared, posix: row.posix };
  work.change.cause = "link";
  await versions.add(work.change, { ...target, key: entry.path }, version);
  await touchDirectory(work, entry.parent.path);
  return foundOf(existing(await work.fileAt(entry.path), entry.path));
}

/** `isDiskFull`: it leaves the parent's times alone, because only deletions can commit. */
export async function unlink(
  work: InodeWork,
  request: Request<"unlink">,
  isDiskFull: boolean,
): Promise<{ readonly kept?: InodeRef }> {
  const { versions, clock } = work.parts;
  const { parent, path, inode } = await work.entry(request, ["delete"]);
  const file = existing(inode, path);
  checkWritable(parent, file);
  if (file.isDirectory) throw errnoError("EISDIR", `Cannot unlink ${path}: it is a directory`);
  work.change.cause = "delete";
  const result = await keeping(work, file, request, async () => {
    const found = hasTrash(file.target.bucket) ? await versions.find(work.rows, file.target) : undefined;
    if (found === undefined) await versions.delete(work.change, file.target, clock.wallMs());
    else await moveToTrash(work.parts, work.change, file.target, found);
  });
  if (!isDiskFull) await touchDirectory(work, parent.path);
  return result;
}

export async function rmdir(work: InodeWork, request: Request<"rmdir">, isDiskFull: boolean): Promise<object> {
  const { parent, path, inode } = await work.entry(request, ["delete"], true);
  const directory = existing(inode, path);
  checkWritable(parent, directory);
  await removeDirectory(work, directory);
  if (!isDiskFull) await touchDirectory(work, parent.path);
  return {};
}

async function removeDirectory(work: InodeWork, inode: Inode): Promise<void> {
  const { versions, clock } = work.parts;
  if (!inode.isDirectory) throw errnoError("ENOTDIR", `Cannot remove ${inode.path}: it is not a directory`);
  if (await work.hasEntries(inode.target, inode.folder?.id ?? "")) {
    throw errnoError("ENOTEMPTY", `Cannot remove the directory ${inode.path}: it is not empty`);
  }
  // S3 accepts data under the name `a/`, which no listing of a directory shows.
  if (inode.marker !== undefined && byteCountOf(inode.marker.content) > 0) {
    throw errnoError("ENOTEMPTY", `Cannot remove the directory ${inode.path}: the object ${inode.path}/ has data`);
  }
  await versions.delete(work.change, inode.target, clock.wallMs());
}

/** inode/atomic-rename */
export async function rename(work: InodeWork, request: Request<"rename">): Promise<{ readonly kept?: InodeRef }> {
  const isExchange = request.mode === "exchange";
  const from = await work.entry(request.from, ["read", "delete"]);
  const source = existing(from.inode, from.path);
  const to = await work.entry(request.to, isExchange ? ["read", "delete"] : ["write"], source.isDirectory);
  const target = isExchange ? existing(to.inode, to.path) : to.inode;
  await authorizeMove(work, source, to.path);
  if (isExchange && target !== undefined) await authorizeMove(work, target, from.path);
  checkWritable(from.parent, to.parent, source, target);
  const action = `Cannot rename ${from.path} to ${to.path}`;
  if (target !== undefined && request.mode === "no-replace") throw errnoError("EEXIST", `${action}: that exists`);
  if (target?.inode === source.inode) return {};
  if (to.path.startsWith(`${from.path}/`)) throw errnoError("EINVAL", `${action}: that is inside it`);
  if (from.path.startsWith(`${to.path}/`)) {
    throw errnoError(isExchange ? "EINVAL" : "ENOTEMPTY", `${action}: that contains it`);
  }
  if (!isExchange && target !== undefined && target.isDirectory !== source.isDirectory) {
    if (target.isDirectory) throw errnoError("EISDIR", `${action}: that is a directory`);
    throw errnoError("ENOTDIR", `${action}: that is not a directory`);
  }
  await touchDirectory(work, to.parent.path); // first, so that it is not pruned with the target
  const moveSource = (): Promise<void> => move(work, source, from.path, to.path);
  let result = {};
  if (target === undefined) await moveSource();
  else if (isExchange) await exchange(work, from.parent, source, target);
  else if (target.isDirectory) await replaceDirectory(work, target).then(moveSource);
  else result = await keeping(work, target, request, moveSource);
  if (from.parent.inode !== to.parent.inode) await touchDirectory(work, from.parent.path);
  return result;
}

function authorizeMove(work: InodeWork, inode: Inode, path: string): Promise<void> {
  if (!inode.isDirectory) return work.authorize(path, actionsToName(inode));
  return work.authorize(keyOfDirectory(path), actionsToName(inode), false, keyOfDirectory(inode.path));
}

async function replaceDirectory(work: InodeWork, directory: DirectoryInode): Promise<void> {
  const { emptied } = work.change;
  const { length } = emptied;
  await removeDirectory(work, directory);
  await work.parts.names.prune(work.rows, emptied.slice(length));
}

async function exchange(work: InodeWork, parent: DirectoryInode, a: Inode, b: Inode): Promise<void> {
  const isVersioned = parent.target.bucket.settings.versioning !== "never";
  check(!isVersioned, "mode of a rename", "a versioned bucket cannot exchange names");
  const [directory, file] = a.isDirectory ? [a, b] : [b, a];
  if (directory.isDirectory && !file.isDirectory && (await work.fileAt(directory.path)) !== undefined) {
    // inode/directory-wins
    const why = `that would replace an object that the directory ${directory.path} hides; move the directory`;
    throw errnoError("EEXIST", `Cannot exchange ${a.path} and ${b.path}: ${why}`);
  }
  const aside = pathIn(parent.path, work.parts.newId());
  work.change.unreported = aside;
  await move(work, a, a.path, aside);
  await move(work, b, b.path, a.path);
  await move(work, a, aside, b.path);
}

async function move(work: InodeWork, { isDirectory }: Inode, from: string, to: string): Promise<void> {
  const { parts, change } = work;
  if (!isDirectory) {
    const bucket = await work.bucket();
    return await moveObject(parts, change, { bucket, key: from }, { bucket, key: to });
  }
  try {
    await moveFolder(parts, change, work.name, { from: `${from}/`, to: `${to}/`, pathBytesMax: PATH_BYTES_MAX });
  } catch (error) {
    if (error instanceof ObjectStoreError && error.reason === "key-too-long")
      throw errnoError("ENAMETOOLONG", error.message);
    const isCopyable = error instanceof ObjectStoreError && ["precondition-failed", "locked"].includes(error.reason);
    throw isCopyable ? errnoError("EXDEV", error.message) : error;
  }
  // Without a marker it has no change time of its own.
  const moved = await work.directoryAt(to);
  if (moved?.marker !== undefined) await changeAttributes(work, moved, {});
}
