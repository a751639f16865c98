/**
 * The file system's contract for protocols: buckets and versioned objects, as S3 defines them. `protocols/s3` and the
 * native API are built on it. Contains the types and the rejection reasons.
 * Source  "Operations" and "Error responses" of the Amazon S3 API reference.
 *
 * An upload has two steps. The protocol writes the bytes with `contents.write()`, while it computes the digests that
 * the client has declared. If they match, it calls `put`, which makes the object visible in one transaction. So a body
 * that is truncated, or has a wrong digest, never becomes an object.
 */
import { AlthingError, type ErrorCode } from "../../base/errors.ts";
import type { Content } from "../contents/content-store.ts";
import type { EncryptedContents, EncryptionKey } from "../encryption/encrypted-contents.ts";
import type { EtagDecoder, ObjectEncryption } from "../encryption/object-encryption.ts";
import type { ErasureLayout } from "../erasure/shard-layout.ts";
import type { PosixFields } from "./posix-fields.ts";
import type { BucketLock, Retention, VersionLock } from "./retention.ts";

/** The parts of a multipart upload, as in S3. */
export const PARTS_MAX = 10_000;
/** The size of a part, or of an object that one request writes, as in S3. */
export const PUT_BYTES_MAX: number = 5 * 1024 ** 3;
/** The size of an object, as in S3. */
export const OBJECT_BYTES_MAX: number = 5 * 1024 ** 4;

export type ObjectStoreErrorReason =
  | "no-such-bucket"
  | "no-such-object"
  | "no-such-version"
  | "no-such-upload"
  | "is-delete-marker"
  | "bucket-exists"
  | "bucket-owned-by-you"
  | "bucket-not-empty"
  | "bucket-in-use"
  | "too-many-buckets"
  | "invalid-bucket-name"
  | "invalid-key"
  | "key-too-long"
  | "object-too-large"
  | "precondition-failed"
  | "not-modified"
  | "invalid-part"
  | "invalid-part-order"
  | "part-too-small"
  | "wrong-checksum"
  | "quota-exceeded"
  | "space-pending"
  | "locked"
  | "no-object-lock"
  | "invalid-bucket-state"
  | "invalid-retention"
  | "time-unknown"
  | "read-only"
  | "access-denied";

/** The error code that applications see for each reason. `protocols/s3` maps the reasons to S3's codes. */
export const errorCodes: {
  readonly [Reason in ObjectStoreErrorReason]: ErrorCode;
} = {
  "no-such-bucket": "NOT_FOUND",
  "no-such-object": "NOT_FOUND",
  "no-such-version": "NOT_FOUND",
  "no-such-upload": "NOT_FOUND",
  /** The newest version is a delete marker. */
  "is-delete-marker": "NOT_FOUND",
  "bucket-exists": "ALREADY_EXISTS",
  "bucket-owned-by-you": "ALREADY_EXISTS",
  "bucket-not-empty": "CONFLICT",
  "bucket-in-use": "CONFLICT",
  "too-many-buckets": "REQUEST_INVALID",
  "invalid-bucket-name": "REQUEST_INVALID",
  "invalid-key": "REQUEST_INVALID",
  "key-too-long": "REQUEST_TOO_LARGE",
  "object-too-large": "REQUEST_TOO_LARGE",
  /** A condition such as `ifMatch` is not true. */
  "precondition-failed": "CHECK_FAILED",
  /** The client's copy is up to date: `ifNoneMatch`, `ifModifiedSinceMs` of a read. */
  "not-modified": "CHECK_FAILED",
  "invalid-part": "REQUEST_INVALID",
  "invalid-part-order": "REQUEST_INVALID",
  "part-too-small": "REQUEST_INVALID",
  "wrong-checksum": "REQUEST_INVALID",
  "quota-exceeded": "QUOTA_EXCEEDED",
  /** The write fits into the quota once deleted bytes are freed. */
  "space-pending": "GROUP_OVERLOADED",
  /** A retention or a legal hold protects the version. */
  locked: "ACCESS_DENIED",
  "no-object-lock": "REQUEST_INVALID",
  "invalid-bucket-state": "CONFLICT",
  "invalid-retention": "REQUEST_INVALID",
  "time-unknown": "GROUP_NO_LEADER",
  /** The path leads into a snapshot. */
  "read-only": "ACCESS_DENIED",
  /** The ACL or the tags that allowed a request have changed before it was executed. */
  "access-denied": "ACCESS_DENIED",
};

export class ObjectStoreError extends AlthingError {
  readonly reason: ObjectStoreErrorReason;

  /** `text` reads `Cannot <do what>: <why>`. Protocols read `etag`, `versionId`, `isDeleteMarker` in `details`. */
  constructor(reason: ObjectStoreErrorReason, text: string, details: Readonly<Record<string, unknown>> = {}) {
    super(errorCodes[reason], text, { details: { ...details, reason } });
    this.reason = reason;
  }
}

/** Whether the error says that an object or version does not exist. */
export function isMissing(error: unknown): boolean {
  return (
    error instanceof ObjectStoreError &&
    ["no-such-object", "no-such-version", "is-delete-marker"].includes(error.reason)
  );
}

// ---------------------------------------------------------------- buckets

export interface BucketInfo {
  readonly name: string;
  readonly createdMs: number;
  /** A user name; empty if the bucket was created without credentials. */
  readonly owner: string;
  /** In the list of buckets: as in `BucketSettings`. */
  readonly erasure?: ErasureLayout;
}

export interface BucketIdentity {
  readonly name: string;
  /** A bucket that is created again with the same name has another id. */
  readonly id: string;
}

export interface BucketSettings {
  readonly versioning: "never" | "enabled" | "suspended";
  readonly tags: Readonly<Record<string, string>>;
  /** Default encryption: writers use SSE-S3 unless their client names a key. */
  readonly isEncrypted?: boolean;
  readonly quota?: QuotaLimits;
  /** How long deleted objects can be restored. Absent: no trash. A versioned bucket does not need it. */
  readonly trashDays?: number;
  /** Large blobs are erasure-coded in this layout. Absent: they are replicated. */
  readonly erasure?: ErasureLayout;
  readonly lifecycle: readonly LifecycleRule[];
  /** Absent: versions cannot be locked. */
  readonly objectLock?: BucketLock;
  /** Protocol documents that the file system only stores, by name: policy, cors, acl. */
  readonly documents: Readonly<Record<string, string>>;
}

/** Hard limits on bytes and objects, including older versions. */
export interface QuotaLimits {
  readonly bytes?: number;
  readonly objects?: number;
}

export interface FolderQuota extends QuotaLimits {
  /** Ends in `/`. */
  readonly folder: string;
}

export interface SnapshotInfo {
  readonly name: string;
  /** Ends in `/`. Empty: the whole bucket. */
  readonly folder: string;
  readonly createdMs: number;
}

/** Point-in-time snapshots of folders. Their objects are read below `folder/.snapshot/name/`. */
export interface SnapshotStore {
  /** Creates a snapshot instantly, regardless of the folder's size. Fails with ALREADY_EXISTS. */
  create(bucket: string, folder: string, name: string): Promise<void>;
  /** Lists the snapshots of a bucket, oldest first. */
  list(bucket: string): Promise<readonly SnapshotInfo[]>;
  remove(bucket: string, folder: string, name: string): Promise<void>;
}

export interface TrashedObject {
  readonly key: string;
  readonly byteCount: number;
  readonly modifiedMs: number;
  /** The object can be restored until this time. */
  readonly untilMs: number;
  readonly versionId: string | null;
}

/** Deleted objects of unversioned buckets whose settings have a retention period. */
export interface TrashStore {
  /** Lists by key, and within a key the most recently deleted first. `next` of a page leads to the next one. */
  list(
    bucket: string,
    request: { readonly prefix?: string; readonly next?: string; readonly limit: number },
  ): Promise<{ readonly objects: readonly TrashedObject[]; readonly next: string | undefined }>;
  /** Restores the last deleted object with this name. Rejected if a new one exists, unless `replace` is set. */
  restore(name: ObjectName, options?: { readonly replace?: boolean }): Promise<void>;
  /** Permanently removes some objects; with `dueMs`, only those expired by then. Call it again with `next`. */
  removeSome(
    bucket: string,
    request: {
      readonly prefix?: string;
      /** `prefix` is the whole name. */
      readonly isWholeName?: boolean;
      readonly next?: string;
      readonly dueMs?: number;
      /** Receives the error of a failed removal. The call then resolves, so that the caller can skip the page. */
      readonly onError?: (error: unknown) => void;
    },
  ): Promise<{ readonly removed: number; readonly next: string | undefined }>;
}

export interface LifecycleRule {
  readonly id: string;
  readonly isEnabled: boolean;
  readonly prefix: string;
  readonly tags: Readonly<Record<string, string>>;
  /** The rule was written without a `Filter`. Clients compare what they read with what they wrote. */
  readonly hasBarePrefix?: boolean;
  readonly bytesOver?: number;
  readonly bytesUnder?: number;
  readonly expireAfterDays?: number;
  /** UTC midnight, in milliseconds since 1970. */
  readonly expireAtMs?: number;
  readonly removeLoneDeleteMarkers?: boolean;
  readonly expireNoncurrentAfterDays?: number;
  readonly keepNoncurrent?: number;
  readonly abortUploadsAfterDays?: number;
}

// ---------------------------------------------------------------- objects

export interface ObjectName {
  readonly bucket: string;
  /** pinned-bucket/same-bucket: a bucket with another id counts as missing. */
  readonly bucketId?: string | undefined;
  readonly key: string;
  /** They run first in the transaction that reads or changes the object. */
  readonly checks?: readonly ObjectCheck[] | undefined;
}

export interface ObjectCheck {
  readonly versionId?: string | null | undefined;
  /** Fails with `ObjectStoreError`. Undefined: there is no such object. Encrypted digests are still sealed. */
  readonly verify: (info: ObjectInfo | undefined) => void;
}

export interface RenameOptions extends Origin {
  readonly replace?: boolean;
  /** As in `ObjectName`. */
  readonly bucketId?: string | undefined;
  /** `ObjectName.checks`, by key. */
  readonly checks?: ReadonlyMap<string, readonly ObjectCheck[]> | undefined;
}

export interface ObjectAttributes {
  /** By lowercase name: content-type, -disposition, -encoding and -language, cache-control, expires. */
  readonly headers: Readonly<Record<string, string>>;
  /** S3's `x-amz-meta-…` headers, by name without the prefix. */
  readonly metadata: Readonly<Record<string, string>>;
  readonly tags: Readonly<Record<string, string>>;
  /** A document of the protocol, such as a canned ACL. */
  readonly acl?: string;
  /** The kind of key that encrypts the object (`encryption/object-encryption.ts`). Absent: it is not encrypted. */
  readonly encryption?: string;
}

export type ChecksumAlgorithm = "crc32" | "crc32c" | "crc64nvme" | "sha1" | "sha256";

export interface Checksum {
  readonly algorithm: ChecksumAlgorithm;
  /** In base64; a composite one ends in `-` and the number of parts. */
  readonly value: string;
  readonly type: "full-object" | "composite";
}

export interface ObjectInfo extends ObjectAttributes {
  readonly key: string;
  readonly byteCount: number;
  readonly modifiedMs: number;
  /** Unquoted. Without a `-` it is the content's MD5, which clients verify, so appended objects have one. */
  readonly etag: string;
  /** `null` for S3's version "null": written while versioning was not enabled. */
  readonly versionId: string | null;
  readonly checksum?: Checksum;
  /** The sizes of the parts of a multipart upload. */
  readonly partSizes?: readonly number[];
  /** The checksums of those parts as `algorithm:base64`, if the upload had a checksum. Not in listings. */
  readonly partChecksums?: readonly string[];
  readonly lock?: VersionLock;
  readonly isSymbolicLink?: true;
}

export interface StoredObject {
  readonly info: ObjectInfo;
  readonly content: Content;
  readonly posix?: PosixFields | undefined;
}

/** All given conditions must be true. ETags are without quotes; `*` matches any object. */
export interface ReadConditions extends EtagDecoder {
  readonly ifMatch?: readonly string[];
  readonly ifNoneMatch?: readonly string[];
  readonly ifModifiedSinceMs?: number;
  readonly ifUnmodifiedSinceMs?: number;
}

export interface WriteConditions extends EtagDecoder {
  readonly ifMatch?: string;
  /** Only `*`: there must be no object. */
  readonly ifNoneMatch?: "*";
  /** Ignored if `ifMatch` is given, or if there is no object. */
  readonly ifUnmodifiedSinceMs?: number;
  /** The object must have this size. */
  readonly ifByteCount?: number;
  /** The object must have been written in this second. */
  readonly ifModifiedAtMs?: number;
}

export interface Origin {
  /** The run of a saga whose step makes the change. Its events record it. */
  readonly origin?: string | undefined;
}

/** Identifies a change in all attempts of its request (`receipts.ts`). */
export interface RequestToken {
  readonly token: string;
  /** The position among the changes of the request. Default 0. */
  readonly index?: number;
  /** The token of an earlier request that has no attempt in flight, and will get none. */
  readonly released?: string | undefined;
}

/** With a token, only one attempt takes effect. The results of the others describe no version. */
export interface Retried {
  readonly request?: RequestToken | undefined;
}

export interface Replacement extends Origin {
  /** encryption/stays-encrypted. Set by the file API. In S3 each request chooses its encryption. */
  readonly keepsEncryption?: boolean | undefined;
}

export interface NewObject extends ObjectName, ObjectAttributes, Replacement, Retried {
  /** Only for a restore, and for a copy with another key. */
  readonly posix?: PosixFields | undefined;
  readonly content: Content;
  /** With SSE-C: encrypts the checksum. It is not stored. */
  readonly customerKey?: Uint8Array;
  readonly etag: string;
  readonly checksum?: Checksum;
  readonly conditions?: WriteConditions;
  readonly lock?: VersionLock | undefined;
}

export interface CopySource extends ObjectName {
  readonly versionId?: string | null;
  readonly conditions?: ReadConditions;
}

export interface WriteResult {
  readonly etag: string;
  readonly modifiedMs: number;
  /** Undefined: the bucket never had versioning. */
  readonly versionId: string | null | undefined;
}

export interface DeleteResult {
  readonly versionId: string | null | undefined;
  readonly isDeleteMarker: boolean;
}

export interface ListRequest {
  readonly bucket: string;
  /** As in `ObjectName`. */
  readonly bucketId?: string | undefined;
  readonly prefix?: string;
  readonly delimiter?: string;
  /** Only keys after this one. */
  readonly after?: string;
  /** `next` of the last page. */
  readonly continuation?: string;
  readonly limit: number;
}

export interface ObjectPage {
  readonly objects: readonly ObjectInfo[];
  readonly prefixes: readonly string[];
  readonly next: string | undefined;
}

export interface ObjectVersion extends ObjectInfo {
  readonly isLatest: boolean;
  readonly isDeleteMarker: boolean;
}

export interface VersionPage {
  readonly versions: readonly ObjectVersion[];
  readonly prefixes: readonly string[];
  /** Where the next page starts: after this version of this key. */
  readonly next: { readonly key: string; readonly versionId: string | null | undefined } | undefined;
}

// ---------------------------------------------------------------- multipart uploads

export interface UploadInfo {
  readonly key: string;
  readonly uploadId: string;
  readonly startedMs: number;
  readonly owner: string;
  readonly checksum?: Pick<Checksum, "algorithm" | "type">;
  /** As in `ObjectAttributes`. Not in listings of uploads. */
  readonly encryption?: string;
}

export interface UploadName extends ObjectName {
  readonly uploadId: string;
  /** The key of an upload with SSE-C. Its parts need it, and so do its checksums. */
  readonly customerKey?: Uint8Array | undefined;
}

export interface PartInfo {
  /** 1 to 10,000. */
  readonly partNumber: number;
  readonly byteCount: number;
  readonly modifiedMs: number;
  readonly etag: string;
  readonly checksum?: Checksum;
}

/** A part listed in `completeUpload`. The parts must be in order, and match what was uploaded. */
export interface ChosenPart {
  readonly partNumber: number;
  readonly etag: string;
  readonly checksum?: string;
}

// ---------------------------------------------------------------- the store

/**
 * Methods fail with `ObjectStoreError`, and with the errors of the database: GROUP_NO_LEADER, TIMEOUT, OUTCOME_UNKNOWN,
 * DISK_FULL and the like. A failed call has changed nothing, unless its outcome is unknown. After a failed `put` or
 * `putPart` the content is abandoned by the store.
 */
export interface ObjectStore {
  readonly contents: EncryptedContents;
  readonly encryption: ObjectEncryption;
  readonly snapshots: SnapshotStore;
  readonly trash: TrashStore;

  createBucket(
    name: string,
    options: { readonly owner: string; readonly settings?: Partial<BucketSettings> },
  ): Promise<void>;
  /** Rejected while there are objects, versions or delete markers. Open uploads are aborted. */
  deleteBucket(name: string): Promise<void>;
  listBuckets(): Promise<readonly BucketInfo[]>;
  /** Cached for at most a second, so each request can call it. Changes through this node are visible immediately. */
  bucket(name: string): Promise<BucketInfo & BucketIdentity & { readonly settings: BucketSettings }>;
  /** Fails with `no-such-bucket` unless the bucket has this id. It is not cached. */
  requireBucket(bucket: BucketIdentity): Promise<void>;
  /** `id`: as `ObjectName.bucketId`. */
  changeBucket(name: string, change: (settings: BucketSettings) => BucketSettings, id?: string): Promise<void>;

  /** Makes the object visible, in one transaction. */
  put(object: NewObject): Promise<WriteResult>;
  /** The checksums of an encrypted object stay encrypted until `encryption.unlock`. */
  get(
    name: ObjectName,
    options?: { readonly versionId?: string | null; readonly conditions?: ReadConditions },
  ): Promise<StoredObject>;
  /** Deleting a missing object succeeds, as in S3, unless `ifMatch` is given without a version. */
  delete(
    name: ObjectName,
    options?: LockOptions & Origin & Retried & { readonly conditions?: WriteConditions },
  ): Promise<DeleteResult>;
  /** The blobs are shared, not copied. `replace`: the new attributes; absent: those of the source, except its ACL. */
  copy(source: CopySource, target: ObjectName, options: CopyOptions): Promise<WriteResult>;
  /** Changes tags or the ACL of a version; nothing else of an object can change. */
  setAttributes(
    name: ObjectName,
    change: { readonly tags?: Readonly<Record<string, string>>; readonly acl?: string },
    options?: { readonly versionId?: string | null; readonly conditions?: WriteConditions },
  ): Promise<{ readonly versionId: string | null | undefined }>;
  /** Sets the retention of a version (null removes it), or its legal hold. */
  setLock(
    name: ObjectName,
    change: { readonly retention: Retention | null } | { readonly legalHold: boolean },
    options?: LockOptions,
  ): Promise<{ readonly versionId: string | null }>;
  list(request: ListRequest): Promise<ObjectPage>;
  listVersions(
    request: Omit<ListRequest, "continuation" | "after"> & { readonly from?: VersionPage["next"] },
  ): Promise<VersionPage>;

  startUpload(
    name: ObjectName,
    options: ObjectAttributes &
      Pick<NewObject, "lock"> & { readonly owner: string; readonly checksum?: UploadInfo["checksum"] },
  ): Promise<string>;
  putPart(
    upload: UploadName,
    part: {
      readonly partNumber: number;
      readonly content: Content;
      readonly etag: string;
      readonly checksum?: Checksum;
      /** The key that the content was written with. */
      readonly encryption?: EncryptionKey | undefined;
    },
  ): Promise<PartInfo>;
  /** Copies a range of an existing object as a part of an upload. */
  copyPart(
    source: CopySource & {
      readonly range?: { readonly from: number; readonly to: number };
      readonly customerKey?: Uint8Array | undefined;
    },
    upload: UploadName & { readonly partNumber: number },
  ): Promise<PartInfo & Pick<UploadInfo, "encryption">>;
  /** Idempotent: a retry after success returns the same result, as long as the object has not been replaced. */
  completeUpload(
    upload: UploadName,
    parts: readonly ChosenPart[],
    options?: Replacement & { readonly conditions?: WriteConditions; readonly checksum?: Checksum },
  ): Promise<WriteResult & Pick<ObjectInfo, "checksum" | "encryption">>;
  abortUpload(upload: UploadName): Promise<void>;
  listUploads(request: {
    readonly bucket: string;
    readonly prefix?: string;
    readonly delimiter?: string;
    readonly after?: { readonly key: string; readonly uploadId?: string };
    readonly limit: number;
  }): Promise<{
    readonly uploads: readonly UploadInfo[];
    readonly prefixes: readonly string[];
    readonly isTruncated: boolean;
  }>;
  listParts(
    upload: UploadName,
    options: { readonly after?: number; readonly limit: number },
  ): Promise<{
    readonly upload: UploadInfo;
    readonly acl?: string | undefined;
    readonly hasTagsOrLock: boolean;
    readonly parts: readonly PartInfo[];
    readonly isTruncated: boolean;
  }>;

  // extensions to S3, for the native API

  /** Moves an object, or a folder (names end in `/`) with all its objects and versions, in one transaction. */
  rename(bucket: string, from: string, to: string, options?: RenameOptions): Promise<void>;
  /**
   * Appends bytes to an object, which is created if it is missing. Any number of writers may append concurrently; each
   * append is atomic and applied once. `token`: a retry with the same token changes nothing and returns the first
   * result.
   */
  append(
    name: ObjectName,
    content: Content,
    options?: AppendOptions,
  ): Promise<{ readonly offset: number; readonly etag: string }>;
  /**
   * Sets the limits of a folder, whose name ends in `/`. Empty limits remove the quota. The first quota of a folder
   * scans the rows of all its objects.
   */
  changeFolderQuota(bucket: string, folder: string, change: (limits: QuotaLimits) => QuotaLimits): Promise<void>;
  /** Lists the quotas of the folders whose names start with `prefix`, at most `limit`. */
  folderQuotas(bucket: string, prefix: string, limit: number): Promise<readonly FolderQuota[]>;
  /** The bytes and objects below a prefix. A whole bucket has `pendingBytes` while `pending-space.ts` counts any. */
  usage(
    bucket: string,
    prefix?: string,
    options?: { readonly signal?: AbortSignal },
  ): Promise<{ readonly bytes: number; readonly objects: number; readonly pendingBytes?: number }>;
}

export interface LockOptions {
  readonly versionId?: string | null;
  /** The caller has the permission to bypass governance retention, and has asked for it. */
  readonly bypassGovernance?: boolean;
}

export interface AppendOptions extends Origin {
  readonly token?: string;
  /** inode/all-names-writable. Is called with the key of each other hard link, and fails with ACCESS_DENIED. */
  readonly authorizeLink?: ((key: string) => Promise<void>) | undefined;
}

export interface CopyOptions extends Replacement {
  /** The lock of the source is never copied. */
  readonly lock?: VersionLock | undefined;
  /** The copy shares the bytes, so `encryption` must be that of the source. */
  readonly replace?: ObjectAttributes;
  readonly conditions?: WriteConditions;
  /** The checksum of the copy, if its algorithm differs from the source's. The protocol computes it. */
  readonly checksum?: Checksum;
}
