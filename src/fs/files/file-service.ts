/**
 * The contract between the file API for programs (`files.ts`) and a node: requests about names as plain data, and bytes. Types only.
 * `stored-files.ts` answers on the node itself. `client/http-files.ts` carries the same requests over HTTP, and `embedded/file-calls.ts` to the
 * thread of an embedded node.
 *
 * A path is `bucket/key`, as in `photos/2024/cat.jpg`.
 */

import type { FilesReport } from "../upkeep/upkeep-nodes.ts";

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
   * Deleted bytes that a backup or a download still keeps on the disks. They count in the bucket's quota in addition to
   * `bytes`. Absent if there are none, and for a part of a bucket.
   */
  readonly pendingBytes?: number;
}

/** What a bucket or a folder may hold. Null: no limit. */
export interface Quota {
  readonly bytes: number | null;
  readonly files: number | null;
}

/** A bucket or a folder as it was. Its files are read below `files`, and cannot be changed. */
export interface SnapshotEntry {
  readonly name: string;
  /** Of what it is. */
  readonly path: string;
  /** `photos/2024/.snapshot/monday/` */
  readonly files: string;
  readonly createdMs: number;
}

/** A deleted file that can be brought back. */
export interface TrashedFile {
  readonly path: string;
  readonly size: number;
  readonly modifiedMs: number;
  /** In milliseconds since 1970. */
  readonly untilMs: number;
}

export interface BucketEntry {
  readonly name: string;
  readonly createdMs: number;
}

export interface UploadEntry {
  readonly path: string;
  readonly upload: string;
  readonly startedMs: number;
}

export interface UploadedPart {
  /** From 1 on. */
  readonly part: number;
  readonly size: number;
  readonly etag: string;
}

/** All that are given must be true. */
export interface WriteChecks {
  /** The file must have this etag. */
  readonly ifMatch?: string;
  /** There must be no file. */
  readonly createNew?: boolean;
}

export interface FileAttributes {
  readonly contentType?: string;
  readonly metadata?: Readonly<Record<string, string>>;
}

export interface FilePage {
  readonly files: readonly FileInfo[];
  /** Paths that end in the delimiter. */
  readonly folders: readonly string[];
  /** To be sent with the next request. Absent: this was all. */
  readonly next?: string;
}

/** Requests about names, each with its answer. */
export interface FileCalls {
  readonly buckets: Call<object, { readonly buckets: readonly BucketEntry[] }>;
  readonly "create-bucket": Call<{ readonly bucket: string }, object>;
  readonly "remove-bucket": Call<{ readonly bucket: string }, object>;
  readonly stat: Call<{ readonly path: string }, FileInfo>;
  /** Files whose path begins with `path`, in the order of their bytes. */
  readonly list: Call<
    { readonly path: string; readonly delimiter?: string; readonly next?: string; readonly limit?: number },
    FilePage
  >;
  readonly copy: Call<{ readonly from: string; readonly to: string } & WriteChecks, { readonly etag: string }>;
  /** Within a bucket. Paths of folders end in `/`. */
  readonly rename: Call<{ readonly from: string; readonly to: string; readonly replace?: boolean }, object>;
  /** Files that are not there are left out without an error. */
  readonly remove: Call<{ readonly paths: readonly string[] }, object>;
  readonly usage: Call<{ readonly path: string }, Usage>;
  /** Of a bucket or a folder. With `bytes` or `files` it also changes them. */
  readonly quota: Call<{ readonly path: string } & Partial<Quota>, Quota>;
  /** Those of the folders whose paths begin with `path`. */
  readonly quotas: Call<{ readonly path: string }, { readonly quotas: readonly (Quota & { readonly path: string })[] }>;
  /** Those of a bucket or folder, and of what is in it. */
  readonly snapshots: Call<{ readonly path: string }, { readonly snapshots: readonly SnapshotEntry[] }>;
  readonly "make-snapshot": Call<{ readonly path: string; readonly name: string }, object>;
  readonly "remove-snapshot": Call<{ readonly path: string; readonly name: string }, object>;
  /** For how many days deleted files can be brought back; null: not at all. With `days` it also changes this. */
  readonly "trash-days": Call<
    { readonly bucket: string; readonly days?: number | null },
    { readonly days: number | null }
  >;
  /** Deleted files whose path begins with `path`; of equal ones the last deleted first. */
  readonly trash: Call<
    { readonly path: string; readonly next?: string },
    { readonly files: readonly TrashedFile[]; readonly next?: string }
  >;
  readonly restore: Call<{ readonly path: string; readonly replace?: boolean }, object>;
  /** Removes some of them for good. To be repeated with `next`. */
  readonly "empty-trash": Call<
    { readonly path: string; readonly next?: string },
    { readonly removed: number; readonly next?: string }
  >;
  readonly locate: Call<
    { readonly path: string },
    { readonly file: FileInfo; readonly blocks: readonly BlockLocation[] }
  >;
  /** Whether every file has all its copies. */
  readonly health: Call<object, FilesReport>;
  readonly uploads: Call<{ readonly path: string }, { readonly uploads: readonly UploadEntry[] }>;
  readonly "start-upload": Call<{ readonly path: string } & FileAttributes, { readonly upload: string }>;
  readonly parts: Call<UploadRef, { readonly parts: readonly UploadedPart[] }>;
  readonly "complete-upload": Call<
    UploadRef & { readonly parts: readonly Pick<UploadedPart, "part" | "etag">[] } & WriteChecks,
    { readonly etag: string }
  >;
  readonly "abort-upload": Call<UploadRef, object>;
}

export interface Call<Request, Answer> {
  readonly request: Request;
  readonly answer: Answer;
}

export type FileCallName = keyof FileCalls;

export interface UploadRef {
  readonly path: string;
  readonly upload: string;
}

/** Where bytes go. */
export type WriteTarget =
  /** They become the whole file. */
  | ({ readonly type: "file"; readonly path: string } & FileAttributes & WriteChecks)
  /** A part of an upload. All parts but the last have at least 5 MiB. Uploading it again replaces it. */
  | ({ readonly type: "part"; readonly part: number } & UploadRef)
  /** They are added at the end of the file. A second call with the same token changes nothing, and returns the same offset. */
  | { readonly type: "append"; readonly path: string; readonly token: string };

export interface Written {
  readonly etag: string;
  /** Where appended bytes begin. */
  readonly offset?: number;
}

export interface ReadRequest {
  readonly path: string;
  /** The first byte. Default 0. */
  readonly from?: number;
  /** The end, which is not included. Default: that of the file. */
  readonly to?: number;
  /** Fails with CHECK_FAILED if the file has another etag. */
  readonly ifMatch?: string;
}

export interface OpenedFile {
  readonly file: Pick<FileInfo, "size" | "etag" | "modifiedMs" | "contentType">;
  /** Read once, or closed with `return()`. Fetched as the reader goes on. */
  readonly bytes: AsyncIterable<Uint8Array>;
}

export interface FileCallOptions {
  readonly signal?: AbortSignal;
}

/**
 * Methods fail with AlthingError. NOT_FOUND: there is no such bucket, file or upload. CHECK_FAILED and ALREADY_EXISTS: a condition is not true.
 * DISK_FULL and QUOTA_EXCEEDED: there is no space. REQUEST_INVALID and REQUEST_TOO_LARGE: the request is wrong. GROUP_NO_LEADER, UNREACHABLE, TIMEOUT: the
 * cluster cannot answer now. OUTCOME_UNKNOWN: the change may have happened. ABORTED: by the signal.
 */
export interface FileService {
  call<Name extends FileCallName>(
    name: Name,
    request: FileCalls[Name]["request"],
    options?: FileCallOptions,
  ): Promise<FileCalls[Name]["answer"]>;
  /** `md5` is that of the bytes. They are checked against it where they arrive, before anything becomes visible. */
  write(target: WriteTarget, bytes: Uint8Array, md5: Uint8Array, options?: FileCallOptions): Promise<Written>;
  open(request: ReadRequest, options?: FileCallOptions): Promise<OpenedFile>;
  /** Closes idle connections. Absent: there are none. */
  close?(): void;
}
