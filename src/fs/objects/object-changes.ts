/** A put and a delete as changes, for `change-queue.ts` and for `joined-writes.ts`. */
import { isStagingName } from "./bucket-names.ts";
import type { Change } from "./change-queue.ts";
import { checkDelete } from "./conditions.ts";
import { requireObjectLock } from "./object-lock.ts";
import type {
  DeleteResult,
  LockOptions,
  NewObject,
  ObjectName,
  Origin,
  WriteConditions,
  WriteResult,
} from "./object-store.ts";
import { resultOf, targetIn } from "./object-versions.ts";
import type { StoreParts } from "./store-parts.ts";
import { hasTrash, moveToTrash } from "./trash.ts";

/** The digests of an encrypted object must be sealed already. `partSizes`: its content was written in parts. */
export function putChange(
  { versions, clock }: StoreParts,
  object: NewObject,
  partSizes?: readonly number[],
): Change<WriteResult> {
  const { key, content, etag, checksum, conditions, headers, metadata, tags, acl, lock } = object;
  const given = acl === undefined ? { headers, metadata, tags } : { headers, metadata, tags, acl };
  const attributes = object.encryption === undefined ? given : { ...given, encryption: object.encryption };
  return {
    objects: [object],
    contents: [content],
    isPredictable: true,
    origin: object.origin,
    run: async (work) => {
      const target = await targetIn(work.rows, object);
      if (lock !== undefined && !isStagingName(object.bucket)) requireObjectLock(target.bucket.settings, key);
      const plain = { etag, attributes, content, lock, isShared: false, modifiedMs: clock.wallMs() };
      const whole = checksum === undefined ? plain : { ...plain, checksum };
      const version = partSizes === undefined ? whole : { ...whole, partSizes };
      const { posix } = object;
      const added = posix === undefined ? version : await versions.links.restored(work, target, { ...version, posix });
      return resultOf(target.bucket, await versions.add(work, target, added, conditions, object));
    },
  };
}

export function deleteChange(
  parts: StoreParts,
  name: ObjectName,
  { versionId, bypassGovernance, origin }: LockOptions & Origin = {},
  conditions?: WriteConditions,
): Change<DeleteResult> {
  const { versions, clock } = parts;
  return {
    objects: [name],
    cause: "delete",
    origin,
    run: async (work) => {
      const target = await targetIn(work.rows, name);
      // Tools that delete what ListObjectVersions returns name the version `null`. That must not bypass the trash.
      if (versionId !== undefined && (versionId !== null || !hasTrash(target.bucket))) {
        return await versions.deleteVersion(work, { ...target, bypassGovernance }, versionId, conditions);
      }
      if (!hasTrash(target.bucket)) return await versions.delete(work, target, clock.wallMs(), conditions);
      const found = await versions.find(work.rows, target);
      checkDelete(conditions ?? {}, found?.newest, name.key);
      if (found !== undefined) await moveToTrash(parts, work, target, found);
      return { versionId: undefined, isDeleteMarker: false };
    },
  };
}
