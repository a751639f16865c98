/**
 * Copies and renames: rows change, and no bytes move.
 * Source  "CopyObject" of the Amazon S3 API reference.
 */
import { hasCode } from "../../base/errors.ts";
import { checkObjectKey } from "./bucket-names.ts";
import type { QueuedChange } from "./change-queue.ts";
import { checkRead } from "./conditions.ts";
import { locked, requireObjectLock } from "./object-lock.ts";
import type { ObjectRow } from "./object-row.ts";
import {
  type CopyOptions,
  type CopySource,
  type ObjectName,
  ObjectStoreError,
  type WriteResult,
} from "./object-store.ts";
import { type FoundObject, type NewVersion, resultOf, targetIn } from "./object-versions.ts";
import { followFolder, hidesFiles, type Source, snapshotsOf, sourceIn } from "./snapshots.ts";
import type { StoreParts } from "./store-parts.ts";

/** Copies an object by sharing its blobs. A copy onto itself only changes attributes: so rclone sets times. */
export async function copy(
  { changes, versions, clock }: StoreParts,
  source: CopySource,
  target: ObjectName,
  { replace, conditions, checksum, lock }: CopyOptions,
): Promise<WriteResult> {
  checkObjectKey(target.key);
  return await changes.submit({
    objects: [source, target],
    run: async (work) => {
      const from = await sourceIn(work.rows, source);
      const to = await targetIn(work.rows, target);
      if (lock !== undefined) requireObjectLock(to.bucket.settings, target.key);
      const row = await versions.get(work.rows, from, source.versionId);
      checkRead(source.conditions ?? {}, row, source.key);
      const isSelf = source.bucket === target.bucket && source.key === target.key;
      const isReplaced = isSelf && row.versionId === null && to.bucket.settings.versioning !== "enabled";
      const newest = isReplaced ? (await versions.find(work.rows, to))?.newest : undefined;
      const inheritsBlobs = newest !== undefined && newest.number === row.number;
      const { acl: _, ...attributes } = row.attributes; // publishing a copy needs a permission of its own
      const version: NewVersion = {
        ...newVersionOf(row),
        modifiedMs: clock.wallMs(),
        isShared: inheritsBlobs ? row.isShared : await share(versions, work, from, source.versionId, row),
        inheritsBlobs,
        lock,
        attributes: replace ?? attributes,
        ...(checksum !== undefined && { checksum }),
      };
      return resultOf(to.bucket, await versions.add(work, to, version, conditions));
    },
  });
}

/** Shares the blobs with another row. Returns whether the new row must be marked as shared. */
async function share(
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
  };
}

/**
 * A folder moves with everything in it, including older versions. For an object only the newest version moves: in a
 * versioned bucket the old name gets a delete marker and keeps the older versions.
 */
export async function rename(
  { changes, names, versions, quotas, clock }: StoreParts,
  bucket: string,
  { from, to, replace = false }: { readonly from: string; readonly to: string; readonly replace?: boolean },
): Promise<void> {
  checkObjectKey(from);
  checkObjectKey(to);
  const source = { bucket, key: from };
  const target = { bucket, key: to };
  if (from.endsWith("/") || to.endsWith("/")) {
    await changes.alone({
      objects: [],
      run: async ({ rows, emptied }) => {
        const row = (await targetIn(rows, source)).bucket;
        await targetIn(rows, target);
        if (row.settings.objectLock !== undefined) {
          // object-lock/write-once. Finding out whether any of its versions is locked could take any time.
          throw locked(`rename ${from}`, "its bucket has object lock", "copy its files, and delete the old ones");
        }
        const change = { from, to, snapshots: snapshotsOf(row) };
        const { old, id, left } = await names.renameFolder(rows, row.id, change).catch(asStoreError);
        if (await hidesFiles(rows, names, row, to)) {
          const why = "a snapshot has the path of files in it, which would become unreachable";
          throw new ObjectStoreError("precondition-failed", `Cannot rename ${from} to ${to}: ${why}`);
        }
        emptied.push(old);
        followFolder(rows, bucket, row, id, left);
        await quotas.move(rows, row, from, to);
      },
    });
    return;
  }
  await changes.submit({
    objects: [source, target],
    run: async (work) => {
      const [old, location] = [await targetIn(work.rows, source), await targetIn(work.rows, target)];
      const row = await versions.get(work.rows, old);
      if (from === to) return;
      const existing = await versions.find(work.rows, location);
      if (existing !== undefined && !existing.newest.isDeleteMarker && !replace) {
        throw new ObjectStoreError(
          "precondition-failed",
          `Cannot rename ${from} to ${to}: there is an object with this name`,
        );
      }
      if (old.bucket.settings.versioning === "never") {
        const found = (await versions.find(work.rows, old)) as FoundObject; // `get` has found it
        const sharing = await versions.removeNewest(work, old, found, "object");
        await versions.add(work, location, { ...newVersionOf(row), ...sharing });
        return;
      }
      const isShared = await share(versions, work, old, undefined, row);
      await versions.add(work, location, { ...newVersionOf(row), isShared });
      await versions.delete(work, old, clock.wallMs());
    },
  });
}

function asStoreError(error: unknown): never {
  if (hasCode(error, "NOT_FOUND")) throw new ObjectStoreError("no-such-object", error.message);
  if (hasCode(error, "ALREADY_EXISTS")) throw new ObjectStoreError("precondition-failed", error.message);
  throw error;
}
