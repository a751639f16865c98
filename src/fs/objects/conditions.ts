/**
 * Conditional requests.
 * Source  RFC 9110, section 13.2.2 (precedence of preconditions); "Conditional requests" of the Amazon S3 User Guide.
 */
import { comparedEtag } from "../encryption/object-encryption.ts";
import type { ObjectRow } from "./object-row.ts";
import { ObjectStoreError, type ReadConditions, type WriteConditions } from "./object-store.ts";
import { byteCountOf } from "./stored-content.ts";

const ANY = "*";
const matches = (etags: readonly string[], etag: string): boolean => etags.includes(ANY) || etags.includes(etag);

/** Fails with CHECK_FAILED: `precondition-failed`, `not-modified`. */
export function checkRead(conditions: ReadConditions, row: ObjectRow, key: string): void {
  const { ifMatch, ifNoneMatch, ifModifiedSinceMs, ifUnmodifiedSinceMs } = conditions;
  if ((ifMatch ?? ifNoneMatch ?? ifModifiedSinceMs ?? ifUnmodifiedSinceMs) === undefined) return;
  const { modifiedMs, versionId } = row;
  const etag = comparedEtag(conditions, row.etag, key);
  const details = { etag, modifiedMs, versionId };
  const isChanged = ifMatch === undefined ? isNewer(modifiedMs, ifUnmodifiedSinceMs) : !matches(ifMatch, etag);
  if (isChanged) throw new ObjectStoreError("precondition-failed", `Cannot read ${key}: it has changed`, details);
  const isSame =
    ifNoneMatch === undefined
      ? ifModifiedSinceMs !== undefined && seconds(modifiedMs) <= seconds(ifModifiedSinceMs)
      : matches(ifNoneMatch, etag);
  if (isSame) throw new ObjectStoreError("not-modified", `Cannot read ${key}: it has not changed`, details);
}

/** HTTP dates have a resolution of one second. */
const seconds = (ms: number): number => Math.floor(ms / 1_000);
const isNewer = (ms: number, thanMs: number | undefined): boolean =>
  thanMs !== undefined && seconds(ms) > seconds(thanMs);

/**
 * Fails with `precondition-failed`, and with `no-such-object` if there is nothing that could match. The error has no
 * ETag, because a writer may lack the permission to read.
 */
export function checkWrite(conditions: WriteConditions, newest: ObjectRow | undefined, key: string): void {
  const { ifMatch, ifNoneMatch, ifUnmodifiedSinceMs, ifByteCount, ifModifiedAtMs } = conditions;
  if ((ifMatch ?? ifNoneMatch ?? ifUnmodifiedSinceMs ?? ifByteCount ?? ifModifiedAtMs) === undefined) return;
  const object =
    newest === undefined || newest.isDeleteMarker
      ? undefined
      : { ...newest, etag: comparedEtag(conditions, newest.etag, key) };
  if (ifNoneMatch !== undefined && object !== undefined) {
    throw new ObjectStoreError("precondition-failed", `Cannot write ${key}: it exists`);
  }
  if (object === undefined) {
    if ((ifMatch ?? ifByteCount ?? ifModifiedAtMs) !== undefined)
      throw new ObjectStoreError("no-such-object", `Cannot write ${key}: it does not exist`);
  } else if (
    (ifMatch === undefined ? isNewer(object.modifiedMs, ifUnmodifiedSinceMs) : !matches([ifMatch], object.etag)) ||
    (ifByteCount !== undefined && ifByteCount !== byteCountOf(object.content)) ||
    (ifModifiedAtMs !== undefined && seconds(ifModifiedAtMs) !== seconds(object.modifiedMs))
  ) {
    throw new ObjectStoreError("precondition-failed", `Cannot write ${key}: it has changed`);
  }
}

/** As `checkWrite`, but only `ifMatch` requires that the object exists. So one of two such deletes fails, as in S3. */
export function checkDelete(conditions: WriteConditions, newest: ObjectRow | undefined, key: string): void {
  if (newest !== undefined && !newest.isDeleteMarker) return checkWrite(conditions, newest, key);
  if (conditions.ifMatch === undefined) return;
  const reason = newest === undefined ? "no-such-object" : "precondition-failed";
  throw new ObjectStoreError(reason, `Cannot delete ${key}: it does not exist`);
}
