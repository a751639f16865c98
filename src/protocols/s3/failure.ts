/** Maps the failure of a request to an S3 error. */
import { MalformedPolicy } from "../../access/policy/malformed-policy.ts";
import { AssertionError } from "../../base/assert.ts";
import { type ErrorCode, isCoreError, messageOf } from "../../base/errors.ts";
import { ObjectStoreError, type ObjectStoreErrorReason } from "../../fs/objects/object-store.ts";
import type { Observer } from "../../ports/observer.ts";
import { S3Error, type S3ErrorCode } from "../../wire/aws/s3-error.ts";

const codeOfReason: { readonly [Reason in ObjectStoreErrorReason]: S3ErrorCode } = {
  "no-such-bucket": "NoSuchBucket",
  "no-such-object": "NoSuchKey",
  "no-such-version": "NoSuchVersion",
  "no-such-upload": "NoSuchUpload",
  "is-delete-marker": "NoSuchKey",
  "bucket-exists": "BucketAlreadyExists",
  "bucket-owned-by-you": "BucketAlreadyOwnedByYou",
  "bucket-not-empty": "BucketNotEmpty",
  "bucket-in-use": "BucketNotEmpty",
  "too-many-buckets": "TooManyBuckets",
  "invalid-bucket-name": "InvalidBucketName",
  "invalid-key": "InvalidURI",
  "key-too-long": "KeyTooLongError",
  "object-too-large": "EntityTooLarge",
  "precondition-failed": "PreconditionFailed",
  "not-modified": "NotModified",
  "invalid-part": "InvalidPart",
  "invalid-part-order": "InvalidPartOrder",
  "part-too-small": "EntityTooSmall",
  "wrong-checksum": "BadDigest",
  "quota-exceeded": "QuotaExceeded",
  "space-pending": "SlowDown",
  locked: "AccessDenied",
  "no-object-lock": "InvalidRequest",
  "invalid-bucket-state": "InvalidBucketState",
  "invalid-retention": "InvalidRetentionPeriod",
  "time-unknown": "ServiceUnavailable",
  "read-only": "AccessDenied",
  "access-denied": "AccessDenied",
};

/**
 * Complete for every `ErrorCode`: a new code does not compile without an entry here. SDKs automatically retry after
 * InternalError, ServiceUnavailable and SlowDown. That is intended: every S3 request may be retried, even after an
 * unknown outcome.
 */
const codeOfError: Readonly<Record<ErrorCode, S3ErrorCode>> = {
  GROUP_NO_LEADER: "ServiceUnavailable",
  GROUP_OVERLOADED: "SlowDown",
  GROUP_DAMAGED: "InternalError",
  OUTCOME_UNKNOWN: "InternalError",
  SESSION_EXPIRED: "InternalError",
  TIMEOUT: "ServiceUnavailable",
  ABORTED: "InternalError",
  CLOSED: "ServiceUnavailable",
  NOT_LEADER: "ServiceUnavailable",
  MEMBERSHIP_REJECTED: "InvalidRequest",
  REQUEST_INVALID: "InvalidRequest",
  REQUEST_TOO_LARGE: "EntityTooLarge",
  VALUE_TOO_DEEP: "InvalidRequest",
  UNAUTHENTICATED: "AccessDenied",
  ACCESS_DENIED: "AccessDenied",
  NOT_FOUND: "NoSuchKey",
  CONFLICT: "ConditionalRequestConflict",
  ALREADY_EXISTS: "ConditionalRequestConflict",
  CHECK_FAILED: "PreconditionFailed",
  TXN_RETRY: "ServiceUnavailable",
  TXN_DEADLOCK: "ServiceUnavailable",
  TXN_LOCK_TIMEOUT: "ServiceUnavailable",
  TXN_TIMEOUT: "ServiceUnavailable",
  SNAPSHOT_TOO_OLD: "InvalidRequest",
  CONFIG_INVALID: "InvalidRequest",
  DISK_FULL: "InsufficientCapacity",
  QUOTA_EXCEEDED: "QuotaExceeded",
  DISK_FAILED: "InternalError",
  DATA_LOCKED: "InternalError",
  DATA_OLDER: "InternalError",
  DATA_NEWER: "InternalError",
  DATA_FOREIGN: "InternalError",
  DATA_CORRUPT: "InternalError",
  SAGA_ABORTED: "InternalError",
  SAGA_PARKED: "InternalError",
  JOB_FAILED: "InternalError",
  ADDRESS_IN_USE: "InternalError",
  ADDRESS_UNSAFE: "InternalError",
  UNREACHABLE: "ServiceUnavailable",
};

/** Rethrows a failed assertion, which stops the node. Details of other unexpected errors go only to the Observer. */
export function s3Failure(
  error: unknown,
  options: { readonly path: string; readonly hasVersion: boolean; readonly observer: Observer },
): S3Error {
  if (error instanceof AssertionError) throw error;
  if (error instanceof S3Error) return error;
  if (error instanceof MalformedPolicy) return new S3Error("MalformedPolicy", error.message);
  if (error instanceof ObjectStoreError) return storeError(error, options.hasVersion);
  const message = messageOf(error);
  if (isCoreError(error)) {
    const code = codeOfError[error.code];
    return new S3Error(code, code === "InternalError" ? undefined : message);
  }
  options.observer.observe({ type: "request-handler-failed", level: "error", path: options.path, message });
  return new S3Error("InternalError");
}

/** Errors whose own message is more specific than S3's, for example by naming the limit. */
const ownMessages: ReadonlySet<ObjectStoreErrorReason> = new Set([
  "quota-exceeded",
  "space-pending",
  "read-only",
  "locked",
  "no-object-lock",
  "invalid-bucket-state",
  "invalid-retention",
  "time-unknown",
]);

function storeError({ reason, details, message }: ObjectStoreError, hasVersion: boolean): S3Error {
  const headers: Record<string, string> = {};
  const { etag, versionId } = details;
  if (typeof etag === "string") headers["etag"] = `"${etag}"`;
  if (versionId === null || typeof versionId === "string") headers["x-amz-version-id"] = versionId ?? "null";
  if (reason === "is-delete-marker") {
    headers["x-amz-delete-marker"] = "true";
    if (hasVersion) return new S3Error("MethodNotAllowed", undefined, { ...headers, allow: "DELETE" });
  }
  return new S3Error(codeOfReason[reason], ownMessages.has(reason) ? message : undefined, headers);
}
