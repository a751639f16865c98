/**
 * Copies and renames: rows change, and no bytes move.
 * Source  "CopyObject" of the Amazon S3 API reference.
 */
import { hasCode } from "../../base/errors.ts";
import type { FolderMove } from "../namespace/name-tree.ts";
import { checkObjectKey, OBJECT_KEY_BYTES_MAX } from "./bucket-names.ts";
import type { QueuedChange } from "./change-queue.ts";
import { checkRead } from "./conditions.ts";
import type { Link } from "./hard-links.ts";
import { InodeIndex } from "./inode-index.ts";
import { locked, requireObjectLock } from "./object-lock.ts";
import type { ObjectRow } from "./object-row.ts";
import {
  type CopyOptions,
  type CopySource,
  type ObjectName,
  ObjectStoreError,
  type RenameOptions,
  type WriteResult,
} from "./object-store.ts";
import { type FoundObject, type NewVersion, resultOf, type Target, targetIn } from "./object-versions.ts";
import { detached, numbered, ofCopy, timeOf } from "./posix-fields.ts";
import { followFolder, hidesFiles, type Source, snapshotsOf, sourceIn } from "./snapshots.ts";
import type { StoreParts } from "./store-parts.ts";

/** Copies an object by sharing its blobs. A copy onto itself only changes attributes: so rclone sets times. */
export async function copy(
  { changes, versions, clock }: StoreParts,
  source: CopySource,
  target: ObjectName,
  { replace, conditions, checksum, lock, origin, keepsEncryption }: CopyOptions,
): Promise<WriteResult> {
  checkObjectKey(target.key);
  return await changes.submit({
    objects: [source, target],
    cause: "copy",
    origin,
    run: async (work) => {
      const from = await sourceIn(work.rows, source);
      const to = await targetIn(work.rows, target);
      if (lock !== undefined) requireObjectLock(to.bucket.settings, target.key);
      const row = await versions.get(work.rows, from, source.versionId);
      checkRead(source.conditions ?? {}, row, source.key);
      if (replace !== undefined && replace.encryption !== row.attributes.encryption) {
        throw new ObjectStoreError("precondition-failed", `Cannot copy ${source.key}: its encryption has changed`);
      }
      const isSelf = source.bucket === target.bucket && source.key === target.key;
      const isReplaced = isSelf && row.versionId === null && to.bucket.settings.versioning !== "enabled";
      const newest = isReplaced ? (await versions.find(work.rows, to))?.newest : undefined;
      const inheritsBlobs = newest !== undefined && newest.number === row.number;
      const { acl: _, ...attributes } = row.attributes; // publishing a copy needs a permission of its own
      const version: NewVersion = {
        ...newVersionOf(row),
        modifiedMs: clock.wallMs(),
        isShared: inheritsBlobs ? row.isShared : await shareVersion(versions, work, from, source.versionId, row),
        inheritsBlobs,
        posix: ofCopy(row.posix),
        lock,
        attributes: replace ?? attributes,
        ...(checksum !== undefined && { checksum }),
      };
      return resultOf(to.bucket, await versions.add(work, to, version, conditions, { keepsEncryption }));
    },
  });
}

/** Shares the blobs with another row. Returns whether the new row must be marked as shared. */
export async function shareVersion(
  versions: StoreParts["versions"],
  work: QueuedChange,
  from: Source,
  versionId: string | null | undefined,
  row: ObjectRow,
): Promise<boolean> {
  const isShared = (await versions.layouts.share(work.rows, row.content)) || row.isShared;
  if (isShared && !row.isShared) {
    await versions.change(work, from, versionId, (found) => ({ ...found, isShared }));
  }
  return isShared;
}

/**
 * Adds a version that continues the inode of the newest one, and returns it. `produce` takes over new references to the
 * old content.
 */
export async function addSharingVersion(
  versions: StoreParts["versions"],
  work: QueuedChange,
  { target, found: { newest } }: Link,
  produce: (old: Pick<ObjectRow, "content" | "isShared">) => Promise<ObjectRow>,
): Promise<ObjectRow> {
  const isShared = await shareVersion(versions, work, target, undefined, newest);
  await giveUpNumber(versions, work, target, newest);
  const row = await produce({ content: newest.content, isShared });
  return await versions.add(work, target, { ...row, lineage: undefined, lock: undefined });
}

export function newVersionOf(row: ObjectRow): NewVersion {
  const { etag, checksum, attributes, content, partSizes, partChecksums, isShared, modifiedMs } = row;
  return {
    etag,
    ...(checksum !== undefined && { checksum }),
    attributes,
    content,
    ...(partSizes !== undefined && { partSizes }),
    ...(partChecksums !== undefined && { partChecksums }),
    isShared,
    modifiedMs,
    posix: detached(row.posix), // inode/number-stays-live
  };
}

/**
 * A folder moves with everything in it, including older versions. For an object only the newest version moves: in a
 * versioned bucket the old name gets a delete marker and keeps the older versions.
 */
export async function rename(
  parts: StoreParts,
  bucket: string,
  {
    from,
    to,
    replace = false,
    origin,
    bucketId,
    checks,
  }: RenameOptions & { readonly from: string; readonly to: string },
): Promise<void> {
  const { changes, versions } = parts;
  checkObjectKey(from);
  checkObjectKey(to);
  const source = { bucket, bucketId, key: from, checks: checks?.get(from) };
  const target = { bucket, bucketId, key: to, checks: checks?.get(to) };
  if (from.endsWith("/") || to.endsWith("/")) {
    const move = { from, to, bucketId, pathBytesMax: OBJECT_KEY_BYTES_MAX };
    await changes.alone({ objects: [], origin, run: (work) => moveFolder(parts, work, bucket, move) });
    return;
  }
  await changes.submit({
    objects: [source, target],
    origin,
    run: async (work) => {
      const [old, location] = [await targetIn(work.rows, source), await targetIn(work.rows, target)];
      await versions.get(work.rows, old);
      if (from === to) return;
      const existing = await versions.find(work.rows, location);
      if (existing !== undefined && !existing.newest.isDeleteMarker && !replace) {
        throw new ObjectStoreError(
          "precondition-failed",
          `Cannot rename ${from} to ${to}: there is an object with this name`,
        );
      }
      await moveObject(parts, work, old, location);
    },
  });
}

export async function moveFolder(
  { names, quotas, versions }: StoreParts,
  work: QueuedChange,
  bucket: string,
  { from, to, bucketId, pathBytesMax }: FolderMove & Pick<ObjectName, "bucketId">,
): Promise<void> {
  const { rows, emptied } = work;
  const row = (await targetIn(rows, { bucket, bucketId, key: from })).bucket;
  await targetIn(rows, { bucket, key: to });
  if (row.settings.objectLock !== undefined) {
    // object-lock/write-once. Finding out whether any of its versions is locked could take any time.
    throw locked(`rename ${from}`, "its bucket has object lock", "copy its files, and delete the old ones");
  }
  const change = { from, to, pathBytesMax, snapshots: snapshotsOf(row) };
  const { old, location, id, left } = await names.renameFolder(rows, row.id, change).catch(asStoreError);
  if (await hidesFiles(rows, names, row, to)) {
    const why = "a snapshot has the path of files in it, which would become unreachable";
    throw new ObjectStoreError("precondition-failed", `Cannot rename ${from} to ${to}: ${why}`);
  }
  emptied.push(old);
  followFolder(rows, bucket, row, id, left);
  await quotas.move(rows, row, from, to);
  if (from !== to) await new InodeIndex(rows, row.id).placeFolder(id, location);
  await versions.events.reportFolder(work, names, row, { from, to });
}

/** inode/stable-number. Moves an existing object, and replaces the target. */
export async function moveObject(
  { versions, clock }: StoreParts,
  work: QueuedChange,
  old: Target,
  location: Target,
): Promise<void> {
  const found = (await versions.find(work.rows, old)) as FoundObject; // the caller has found it
  const { newest: row } = found;
  work.cause = "rename";
  const own = { isIndexed: true as const, draft: undefined, changed: timeOf(clock.wallMs()) };
  const moved = { ...newVersionOf(row), posix: { ...numbered(found.location, row), ...own } };
  if (old.bucket.settings.versioning === "never") {
    const sharing = await versions.removeNewest(work, old, found, "object");
    await versions.add(work, location, { ...moved, ...sharing });
    return;
  }
  const isShared = await shareVersion(versions, work, old, undefined, row);
  await giveUpNumber(versions, work, old, row);
  await versions.add(work, location, { ...moved, isShared });
  await versions.delete(work, old, clock.wallMs());
}

/** inode/number-stays-live. Call before a version passes on a derived number. */
export async function giveUpNumber(
  versions: StoreParts["versions"],
  work: QueuedChange,
  target: Target,
  { posix }: ObjectRow,
): Promise<void> {
  if (posix?.inode !== undefined) return;
  const generation = (posix?.generation ?? 0) + 1;
  await versions.change(work, target, undefined, (row) => ({ ...row, posix: { ...posix, generation } }));
}

function asStoreError(error: unknown): never {
  if (hasCode(error, "NOT_FOUND")) throw new ObjectStoreError("no-such-object", error.message);
  if (hasCode(error, "REQUEST_TOO_LARGE")) throw new ObjectStoreError("key-too-long", error.message);
  if (hasCode(error, "ALREADY_EXISTS")) throw new ObjectStoreError("precondition-failed", error.message);
  throw error;
}
