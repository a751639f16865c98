/**
 * The contract between the application file API (`files.ts`) and a node: metadata requests as plain data, and bytes.
 * Types only. `stored-files.ts` serves them on the node itself. `client/http-files.ts` sends the same requests over
 * HTTP, and `embedded/file-calls.ts` to the thread of an embedded node.
 *
 * A path is `bucket/key`, as in `photos/2024/cat.jpg`.
 */

import type { ErasureLayout } from "../erasure/shard-layout.ts";
import type { DefaultRetention } from "../objects/retention.ts";
import type { FilesReport } from "../upkeep/upkeep-nodes.ts";
import type { CorsRule, UrlGrant } from "./browser-access.ts";

export interface FileInfo {
  readonly path: string;
  /** In bytes. */
  readonly size: number;
  /** When it was written, in milliseconds since 1970. */
  readonly modifiedMs: number;
  /** Changes with the contents. S3 shows the same one. */
  readonly etag: string;
  readonly contentType?: string;
  /** S3 shows these as `x-amz-meta-…`. */
  readonly metadata: Readonly<Record<string, string>>;
  /** The sizes of the parts that were uploaded. Absent: it was written in one piece. */
  readonly partSizes?: readonly number[];
  /** A symbolic link of a mount, which reads as an empty file. */
  readonly isSymbolicLink?: true;
}

/** A part of a file, from `from` up to `to`, and the ids of the nodes that have it on their disks. */
export interface BlockLocation {
  readonly from: number;
  readonly to: number;
  /** Empty: every node gets these bytes equally fast. */
  readonly nodes: readonly number[];
}

export interface Usage {
  readonly bytes: number;
  readonly files: number;
  /**
   * Deleted bytes that a backup or a download still retains on disk. They count in the bucket's quota in addition to
   * `bytes`. Absent if there are none, and for a part of a bucket.
   */
  readonly pendingBytes?: number;
}

/** The limits of a bucket or a folder. Null: no limit. */
export interface Quota {
  readonly bytes: number | null;
  readonly files: number | null;
}

/** A read-only snapshot of a bucket or a folder. Its files are read below `files`. */
export interface SnapshotEntry {
  readonly name: string;
  /** The bucket or folder that it was taken of. */
  readonly path: string;
  /** `photos/2024/.snapshot/monday/` */
  readonly files: string;
  readonly createdMs: number;
}

/** A deleted file that can be restored. */
export interface TrashedFile {
  readonly path: string;
  readonly size: number;
  readonly modifiedMs: number;
  /** In milliseconds since 1970. */
  readonly untilMs: number;
}

/** The object lock of a bucket. */
export interface ObjectLock {
  /** Once it is enabled, it cannot be disabled, and the bucket keeps every version. */
  readonly enabled: boolean;
  /** Every new file is retained for this long. Null: only if its S3 upload asks for it. */
  readonly defaultRetention: DefaultRetention | null;
}

export interface BucketEntry {
  readonly name: string;
  readonly createdMs: number;
  /** Absent: its files are replicated. */
  readonly erasure?: ErasureLayout;
}

export interface UploadEntry {
  readonly path: string;
  readonly upload: string;
  readonly startedMs: number;
}

export interface UploadedPart {
  /** Starts at 1. */
  readonly part: number;
  readonly size: number;
  readonly etag: string;
}

/** All given conditions must be true. */
export interface WriteChecks {
  /** The file must have this etag. */
  readonly ifMatch?: string;
  /** There must be no file. */
  readonly createNew?: boolean;
}

export interface Traced {
  /** The run whose step makes the change (`traced-service.ts`). */
  readonly origin?: string;
}

export interface FileAttributes {
  readonly contentType?: string;
  readonly metadata?: Readonly<Record<string, string>>;
}

export interface FilePage {
  readonly files: readonly FileInfo[];
  /** Paths that end in the delimiter. */
  readonly folders: readonly string[];
  /** Send it with the next request. Absent on the last page. */
  readonly next?: string;
}

/** The metadata requests, each with its response. */
export interface FileCalls {
  readonly buckets: Call<object, { readonly buckets: readonly BucketEntry[] }>;
  readonly "create-bucket": Call<{ readonly bucket: string }, object>;
  readonly "remove-bucket": Call<{ readonly bucket: string }, object>;
  readonly stat: Call<{ readonly path: string }, FileInfo>;
  /** Files whose path begins with `path`, in byte order. */
  readonly list: Call<
    { readonly path: string; readonly delimiter?: string; readonly next?: string; readonly limit?: number },
    FilePage
  >;
  readonly copy: Call<{ readonly from: string; readonly to: string } & WriteChecks & Traced, { readonly etag: string }>;
  /** Within a bucket. Paths of folders end in `/`. */
  readonly rename: Call<{ readonly from: string; readonly to: string; readonly replace?: boolean } & Traced, object>;
  /** Files that do not exist are ignored, and counted as `missing`. With `ifMatch` each must exist, with that etag. */
  readonly remove: Call<
    { readonly paths: readonly string[] } & Pick<WriteChecks, "ifMatch"> & Traced,
    { readonly missing?: number }
  >;
  readonly usage: Call<{ readonly path: string }, Usage>;
  /** The quota of a bucket or a folder. With `bytes` or `files` it also sets them. */
  readonly quota: Call<{ readonly path: string } & Partial<Quota>, Quota>;
  /** The quotas of the folders whose paths begin with `path`. */
  readonly quotas: Call<{ readonly path: string }, { readonly quotas: readonly (Quota & { readonly path: string })[] }>;
  /** The snapshots of a bucket or folder, and of its subfolders. */
  readonly snapshots: Call<{ readonly path: string }, { readonly snapshots: readonly SnapshotEntry[] }>;
  readonly "make-snapshot": Call<{ readonly path: string; readonly name: string }, object>;
  readonly "remove-snapshot": Call<{ readonly path: string; readonly name: string }, object>;
  /** The erasure coding of a bucket; null: its files are replicated. With `layout` it also sets this. */
  readonly erasure: Call<
    { readonly bucket: string; readonly layout?: ErasureLayout | null },
    { readonly layout: ErasureLayout | null }
  >;
  /** For how many days deleted files can be restored; null: no trash. With `days` it also sets this. */
  readonly "trash-days": Call<
    { readonly bucket: string; readonly days?: number | null },
    { readonly days: number | null }
  >;
  /** With `rules` it also replaces them. */
  readonly cors: Call<
    { readonly bucket: string; readonly rules?: readonly CorsRule[] },
    { readonly rules: readonly CorsRule[] }
  >;
  /** `target`: the path and the query of the URL. `endpoint`: the URL of a node. Absent if it has no port. */
  readonly presign: Call<UrlGrant, { readonly target: string; readonly endpoint?: string }>;
  /** With `defaultRetention`, even null, it enables versioning and object lock, and sets that. */
  readonly "object-lock": Call<
    { readonly bucket: string; readonly defaultRetention?: DefaultRetention | null },
    ObjectLock
  >;
  /** Deleted files whose path begins with `path`; within a path the most recently deleted first. */
  readonly trash: Call<
    { readonly path: string; readonly next?: string },
    { readonly files: readonly TrashedFile[]; readonly next?: string }
  >;
  readonly restore: Call<{ readonly path: string; readonly replace?: boolean }, object>;
  /** Permanently removes some deleted files. Call it again with `next`. */
  readonly "empty-trash": Call<
    { readonly path: string; readonly next?: string },
    { readonly removed: number; readonly next?: string }
  >;
  readonly locate: Call<
    { readonly path: string },
    { readonly file: FileInfo; readonly blocks: readonly BlockLocation[] }
  >;
  /** Whether every file has all its replicas. */
  readonly health: Call<object, FilesReport>;
  readonly uploads: Call<{ readonly path: string }, { readonly uploads: readonly UploadEntry[] }>;
  readonly "start-upload": Call<{ readonly path: string } & FileAttributes, { readonly upload: string }>;
  /** `isResumable`: its file would get no ACL, tags or lock, and the same encryption as that of a new upload. */
  readonly parts: Call<UploadRef, { readonly parts: readonly UploadedPart[]; readonly isResumable: boolean }>;
  readonly "complete-upload": Call<
    UploadRef & { readonly parts: readonly Pick<UploadedPart, "part" | "etag">[] } & WriteChecks & Traced,
    { readonly etag: string }
  >;
  readonly "abort-upload": Call<UploadRef, object>;
}

export interface Call<Request, Response> {
  readonly request: Request;
  readonly response: Response;
}

export type FileCallName = keyof FileCalls;

export interface UploadRef {
  readonly path: string;
  readonly upload: string;
}

/** The destination of a write. */
export type WriteTarget =
  /** The bytes become the whole file. */
  | ({ readonly type: "file"; readonly path: string } & FileAttributes & WriteChecks & Traced)
  /** A part of an upload. All parts but the last have at least 5 MiB. Uploading it again replaces it. */
  | ({ readonly type: "part"; readonly part: number } & UploadRef)
  /** The bytes are appended to the file. A retry with the same token changes nothing, and returns the same offset. */
  | ({ readonly type: "append"; readonly path: string; readonly token: string } & Traced);

export interface Written {
  readonly etag: string;
  /** Where appended bytes begin. */
  readonly offset?: number;
}

export interface ReadRequest {
  readonly path: string;
  /** The first byte. Default 0. */
  readonly from?: number;
  /** The exclusive end. Default: the end of the file. */
  readonly to?: number;
  /** Fails with CHECK_FAILED if the file has another etag. */
  readonly ifMatch?: string;
}

export interface OpenedFile {
  readonly file: Pick<FileInfo, "size" | "etag" | "modifiedMs" | "contentType">;
  /** Iterate once, or close with `return()`. Fetched on demand. */
  readonly bytes: AsyncIterable<Uint8Array>;
}

export interface FileCallOptions {
  readonly signal?: AbortSignal;
}

/**
 * Methods fail with AlthingError. NOT_FOUND: there is no such bucket, file or upload. CHECK_FAILED and ALREADY_EXISTS:
 * a condition is not true. DISK_FULL and QUOTA_EXCEEDED: there is no space. REQUEST_INVALID and REQUEST_TOO_LARGE: the
 * request is wrong. GROUP_NO_LEADER, UNREACHABLE, TIMEOUT: the cluster is unavailable. OUTCOME_UNKNOWN: the change may
 * have happened. ABORTED: by the signal.
 */
export interface FileService {
  call<Name extends FileCallName>(
    name: Name,
    request: FileCalls[Name]["request"],
    options?: FileCallOptions,
  ): Promise<FileCalls[Name]["response"]>;
  /** `md5` is the digest of the bytes. The receiver verifies it before anything becomes visible. */
  write(target: WriteTarget, bytes: Uint8Array, md5: Uint8Array, options?: FileCallOptions): Promise<Written>;
  open(request: ReadRequest, options?: FileCallOptions): Promise<OpenedFile>;
  /** Closes idle connections. Absent: there are none. */
  close?(): void;
}
