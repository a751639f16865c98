/**
 * The contract for POSIX access to a bucket: what the mount and the file handles of the file API need from a node.
 * Types, and the error that carries an errno.
 * Source  POSIX.1-2024, "File System Cache" and the ERRORS section of each call; RFC 8881, section 2.10.6 (exactly-once
 *         semantics).
 *
 * A path is an object key without a trailing slash. The root is the empty path. Modes and owners are stored, but not
 * enforced here: the kernel of the client checks them, and the cluster checks the user's permissions on the bucket.
 */
import { AlthingError, type ErrorCode } from "../../base/errors.ts";
import type { Call, FileCallOptions } from "../files/file-service.ts";

const errnoCodes = {
  ENOENT: "NOT_FOUND",
  /** The inode has been deleted or replaced by another client. */
  ESTALE: "NOT_FOUND",
  ENODATA: "NOT_FOUND",
  EEXIST: "ALREADY_EXISTS",
  ENOTEMPTY: "CONFLICT",
  ENOTDIR: "CONFLICT",
  EISDIR: "CONFLICT",
  /** A directory cannot be renamed in one step. `mv` then copies it. */
  EXDEV: "CONFLICT",
  EINVAL: "REQUEST_INVALID",
  EMLINK: "REQUEST_INVALID",
  ENAMETOOLONG: "REQUEST_TOO_LARGE",
  EFBIG: "REQUEST_TOO_LARGE",
  E2BIG: "REQUEST_TOO_LARGE",
  /** A file or a session has too many locks. */
  ENOLCK: "REQUEST_TOO_LARGE",
  /** Object lock, or a hard link to a directory. */
  EPERM: "ACCESS_DENIED",
  EROFS: "ACCESS_DENIED",
} as const;

export type Errno = keyof typeof errnoCodes;

/** `details.errno` survives the transport to a client. `text` reads `Cannot <do what>: <why>`. */
export function errnoError(errno: Errno, text: string): AlthingError {
  const code: ErrorCode = errnoCodes[errno];
  return new AlthingError(code, text, { details: { errno } });
}

export type InodeType = "file" | "directory" | "symlink" | "fifo" | "socket" | "block-device" | "character-device";

/** Seconds since 1970, and nanoseconds. */
export type InodeTime = readonly [seconds: number, nanoseconds: number];

/** Before and after 1970: the range of `Date`. */
export const TIME_SECONDS_MAX = 8.64e12;

export interface InodeAttributes {
  /** A 64-bit number in decimal. It is the same through every node, and does not change with a rename or a write. */
  readonly inode: string;
  readonly type: InodeType;
  /** In bytes. */
  readonly size: number;
  /** The bytes outside holes. */
  readonly storedBytes: number;
  readonly links: number;
  /** Twelve permission bits. This and the owner are absent if only S3 has written the object. */
  readonly mode?: number;
  readonly uid?: number;
  readonly gid?: number;
  readonly device?: number;
  readonly accessed: InodeTime;
  readonly modified: InodeTime;
  readonly changed: InodeTime;
  /** Changes with the contents. A cache of the contents is valid while it stays the same. */
  readonly etag: string;
  /** The target of a symbolic link, in base64. */
  readonly target?: string;
  /** Absent: it has no extended attributes. */
  readonly hasXattrs?: boolean;
  /** The bucket has subscribers or the version is a draft, so a client that has changed the file sends `isClosing`. */
  readonly isWatched?: boolean;
}

/** `path` is where the client last saw the inode. If another client has renamed it, the node finds it by its number. */
export interface InodeRef {
  readonly path: string;
  readonly inode: string;
  /**
   * The numbers of at most `ANCESTORS_MAX` directories above it, from its parent upward. Without them, it is not found
   * after a rename of one of these. A list from any earlier time will do, so a client need not update it.
   */
  readonly ancestors?: readonly string[];
}

export const ANCESTORS_MAX = 256;
/** The inodes in the `keep` of one request. */
export const KEEP_MAX = 1_000;

/** The `ancestors` of the entries of a directory. */
export const ancestorsIn = ({ inode, ancestors = [] }: InodeRef): readonly string[] =>
  [inode, ...ancestors].slice(0, ANCESTORS_MAX);

/** `parent`: the directory in which the request has found or created it. */
export const refOf = ({ path, attributes, ancestors }: Found, parent?: InodeRef): InodeRef => ({
  path,
  inode: attributes.inode,
  ancestors: ancestors ?? (parent === undefined ? [] : ancestorsIn(parent)),
});

/** A name in a directory. */
export interface EntryRef {
  readonly parent: InodeRef;
  readonly name: string;
}

export interface AttributeChange {
  readonly mode?: number;
  readonly uid?: number;
  readonly gid?: number;
  readonly accessed?: InodeTime;
  readonly modified?: InodeTime;
}

export interface InBucket {
  readonly bucket: string;
}

/**
 * Makes a change exactly-once and fenced. The transaction fails with SESSION_EXPIRED unless the session is open, and
 * stores the response in the session's slot. A retry with the same `slot` and `sequence` returns that response. A slot
 * has one request at a time, with increasing sequence numbers.
 */
export interface Sequenced extends InBucket {
  readonly session: string;
  /** Below `SESSION_SLOTS`. */
  readonly slot: number;
  readonly sequence: number;
}

export const SESSION_SLOTS = 64;
export const LOCK_WAIT_MS_MAX = 5_000;

/** `details.reason` of the SESSION_EXPIRED that means the client's session. A node has internal sessions too. */
export const SESSION_ENDED = "client-session-ended";

export const isSessionEnded = (error: unknown): boolean =>
  error instanceof AlthingError && error.details["reason"] === SESSION_ENDED;

/** Whether the error of a `Sequenced` request is stored in its slot, so that none of its attempts takes effect. */
export const isFinalRejection = (error: unknown): boolean =>
  error instanceof AlthingError && (error.details["errno"] !== undefined || error.code === "QUOTA_EXCEEDED");

export interface Found {
  /** The current path, which differs from the request's after a rename by another client. */
  readonly path: string;
  readonly attributes: InodeAttributes;
  /** Only from `resolve`: see `InodeRef`. */
  readonly ancestors?: readonly string[];
}

export interface FileLock {
  readonly kind: "flock" | "posix";
  readonly type: "read" | "write";
  /** Identifies the holder within its session. */
  readonly owner: string;
  readonly from: number;
  /** Exclusive. Absent: to the end of the file, however it grows. */
  readonly to?: number;
  readonly pid: number;
}

/** The metadata requests, each with its response. Reads are linearizable. */
export interface InodeCalls {
  /** Resolves a whole path, without following symbolic links. The path may lead into a snapshot. */
  readonly resolve: Call<InBucket & { readonly path: string }, Found>;
  readonly lookup: Call<InBucket & EntryRef, Found>;
  /** `forWriting`: fails as a write would without the permission, in a snapshot, or with a customer's key. */
  readonly getattr: Call<InBucket & { readonly file: InodeRef; readonly forWriting?: boolean }, Found>;
  /** Send `next` with the next request. It is absent on the last page. */
  readonly readdir: Call<
    InBucket & { readonly directory: InodeRef; readonly next?: string; readonly limit: number },
    {
      readonly entries: readonly { readonly name: string; readonly attributes: InodeAttributes }[];
      readonly next?: string;
    }
  >;
  /** Values are in base64. */
  readonly xattrs: Call<InBucket & { readonly file: InodeRef }, { readonly xattrs: Readonly<Record<string, string>> }>;
  /** The ranges outside holes from `from` on, in order; at most `limit`. */
  readonly "data-ranges": Call<
    InBucket & { readonly file: InodeRef; readonly from: number; readonly limit: number },
    { readonly ranges: readonly { readonly from: number; readonly to: number }[] }
  >;
  /** The limits are the tightest quota that applies to `path`, or else the capacity of the cluster. */
  readonly statfs: Call<
    InBucket & { readonly path: string },
    { readonly bytes: number; readonly freeBytes: number; readonly files: number; readonly freeFiles?: number }
  >;

  /** Creates an inode of any type. Fails with EEXIST. */
  readonly create: Call<
    Sequenced &
      EntryRef &
      AttributeChange & { readonly type: InodeType; readonly target?: string; readonly device?: number },
    Found
  >;
  /**
   * `isGrowing`: a file that is larger than `size` keeps its bytes. `isClosing`: ends the draft, and reports to
   * subscribers that the file is complete. It has no other field.
   */
  readonly setattr: Call<
    Sequenced &
      AttributeChange & {
        readonly file: InodeRef;
        readonly size?: number;
        readonly isGrowing?: boolean;
        readonly isClosing?: boolean;
      },
    Found
  >;
  readonly link: Call<Sequenced & EntryRef & { readonly file: InodeRef }, Found>;
  /** `keep`: the inodes that the session has open. If one loses its last name, it exists until `release`. */
  readonly unlink: Call<Sequenced & EntryRef & { readonly keep?: readonly string[] }, { readonly kept?: InodeRef }>;
  readonly rmdir: Call<Sequenced & EntryRef, object>;
  /** Atomic. By default it replaces the target, to which `keep` applies. */
  readonly rename: Call<
    Sequenced & {
      readonly from: EntryRef;
      readonly to: EntryRef;
      readonly mode?: "no-replace" | "exchange";
      readonly keep?: readonly string[];
    },
    { readonly kept?: InodeRef }
  >;
  /** Deletes an inode that the session has kept. The end of the session does that too. */
  readonly release: Call<Sequenced & { readonly file: InodeRef }, object>;
  /** `value` is in base64; null removes the attribute. */
  readonly setxattr: Call<
    Sequenced & {
      readonly file: InodeRef;
      readonly name: string;
      readonly value: string | null;
      readonly only?: "create" | "replace";
    },
    Found
  >;
  /** Replaces a range with a hole. The size does not change. */
  readonly "punch-hole": Call<
    Sequenced & { readonly file: InodeRef; readonly from: number; readonly to: number },
    Found
  >;

  /** Opens a liveness session, which belongs to the caller and the bucket (replay/own-session). */
  readonly "open-session": Call<
    InBucket & { readonly client: string },
    { readonly session: string; readonly ttlMs: number; readonly heartbeatMs: number }
  >;
  readonly heartbeat: Call<InBucket & { readonly session: string; readonly beat: number }, object>;
  /** Releases the session's locks and kept inodes. */
  readonly "end-session": Call<InBucket & { readonly session: string }, object>;
  /** Ensures that the slot's request with this sequence number, whose outcome is unknown, is not executed later. */
  readonly cancel: Call<Sequenced, object>;
  /** Acquires or converts a lock, or returns a conflicting one. */
  readonly lock: Call<
    Sequenced & { readonly file: InodeRef; readonly lock: FileLock },
    { readonly conflict?: FileLock }
  >;
  readonly unlock: Call<Sequenced & { readonly file: InodeRef; readonly lock: Omit<FileLock, "type" | "pid"> }, object>;
  /** Returns a conflicting lock. `waitMs`: how long the node waits until there is none; at most `LOCK_WAIT_MS_MAX`. */
  readonly "test-lock": Call<
    InBucket & { readonly session: string; readonly file: InodeRef; readonly lock: FileLock; readonly waitMs?: number },
    { readonly conflict?: FileLock }
  >;
}

export type InodeCallName = keyof InodeCalls;

/** One transaction: it writes the ranges in order, and then applies the attributes. */
export interface InodeWrite extends Sequenced, AttributeChange {
  readonly file: InodeRef;
  /** The bytes of the request are those of these ranges, concatenated. `end` appends to the file. */
  readonly ranges: readonly { readonly offset: number | "end"; readonly byteCount: number }[];
}

export const WRITE_BYTES_MAX: number = 16 * 1024 * 1024;
export const WRITE_RANGES_MAX = 1_024;

export interface InodeRead extends InBucket {
  readonly file: InodeRef;
  readonly from: number;
  /** Exclusive. The response ends earlier at the end of the file. */
  readonly to: number;
}

/**
 * Methods fail with an AlthingError: one of `errnoError`, SESSION_EXPIRED, ACCESS_DENIED, QUOTA_EXCEEDED, DISK_FULL, or
 * one that means that the cluster is unavailable. Every request but `open-session` can be retried through any node.
 */
export interface InodeService {
  call<Name extends InodeCallName>(
    name: Name,
    request: InodeCalls[Name]["request"],
    options?: FileCallOptions,
  ): Promise<InodeCalls[Name]["response"]>;
  /** Durable when it resolves. `previousEtag` tells a caching client whether another one has written meanwhile. */
  write(
    request: InodeWrite,
    bytes: Uint8Array,
    options?: FileCallOptions,
  ): Promise<Found & { readonly previousEtag: string }>;
  /** Reads one version of the file. Holes read as zeros. Iterate once, or close with `return()`. */
  read(request: InodeRead, options?: FileCallOptions): Promise<Found & { readonly bytes: AsyncIterable<Uint8Array> }>;
  /** Closes idle connections. Absent: there are none. */
  close?(): void;
}
