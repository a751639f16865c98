/**
 * A backup target: a flat store of immutable files, such as a directory or a prefix in an S3 bucket.
 *
 * backup-target/atomic-put. A file is visible with all its bytes or not at all, and is durable when `put` resolves.
 * backup-target/outside-data. No backup is started in the data directory of a node, or in one of its `blobDirs`. It
 *     would be deleted with that directory, as when the node is removed or its disk is replaced.
 * backup-target/bounded-reads. Others may write to a target, so no size in it is trusted: one read, and the content of
 *     one frame, have at most `READ_BYTES_MAX`. Node.js aborts the process at a read of 2 GiB. Lists of
 *     files and of frames have limits too, so that they fit into the heap.
 */
import { AlthingError, type ErrorCode } from "../../base/errors.ts";
import type { S3Access, S3Source } from "../../client/s3-client.ts";

/** backup-target/bounded-reads. A longer JSON document would not fit into a string, and frames are much smaller. */
export const READ_BYTES_MAX: number = 512 * 1024 * 1024;

export interface TargetSpec {
  /** An absolute directory, or `s3://BUCKET/PREFIX`. */
  readonly url: string;
  readonly s3?: TargetS3 | undefined;
  /** Replaces the endpoint, the region and the credentials of `s3`, and renews them. */
  readonly source?: S3Source | undefined;
}

export interface TargetS3 extends S3Access {
  /** The certificates that verify the server, in PEM. */
  readonly ca?: string | undefined;
  /** Each node finds the endpoint, the region and the credentials in its own environment. Excludes the other fields. */
  readonly nodeCredentials?: boolean | undefined;
}

export interface TargetFile {
  readonly name: string;
  readonly bytes: number;
}

/**
 * Names are relative paths with `/`. Methods fail with QUOTA_EXCEEDED (the target is full), REQUEST_INVALID (it rejects
 * the request), TIMEOUT or UNREACHABLE (it may recover), or ABORTED.
 */
export interface BackupTarget {
  /** Contains no credentials. */
  readonly url: string;
  /** backup-target/atomic-put. The parts are no longer in use when it resolves. */
  put(name: string, ...parts: readonly Uint8Array[]): Promise<void>;
  /** As `put`, but leaves an existing file unchanged. A target without conditional writes replaces it. */
  putIfAbsent(name: string, bytes: Uint8Array): Promise<void>;
  /** Makes a file durable that is visible although its `put` has not resolved. Does not write or create the file. */
  sync(name: string): Promise<void>;
  /**
   * The file, or a part of it, which is shorter if the file ends earlier. The caller owns the bytes. Undefined: there
   * is no such file. May fail with DATA_CORRUPT (backup-target/bounded-reads).
   */
  get(name: string, part?: { readonly offset: number; readonly length: number }): Promise<Uint8Array | undefined>;
  /** The files below `folder`, which is empty or ends with `/`, in any order. */
  list(folder: string): AsyncIterable<TargetFile>;
  /** Succeeds if there is no such file. */
  delete(name: string): Promise<void>;
  /** backup-target/outside-data. Absent: the target is not on the node's machine. */
  checkLocation?(): Promise<void>;
  close(): void;
}

export type OpenTarget = (spec: TargetSpec, signal?: AbortSignal) => BackupTarget;

/** An error with advice for the operator. */
export const backupError = (code: ErrorCode, message: string, next: string, cause?: unknown): AlthingError =>
  new AlthingError(code, message, { details: { next }, cause });
