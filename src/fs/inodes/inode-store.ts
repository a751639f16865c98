/**
 * The contract between the inodes of a node and the layer that adds sessions, locks and permissions. Types only.
 */
import type { Tuple } from "../../keyspace/tuple.ts";
import type { QueuedChange } from "../objects/change-queue.ts";
import type { PinnedBucket } from "../objects/pinned-bucket.ts";
import type { Found, InodeCallName, InodeCalls, InodeRead, InodeWrite, Sequenced } from "./inode-service.ts";

export type StoreCallName = Exclude<
  InodeCallName,
  "open-session" | "heartbeat" | "end-session" | "cancel" | "lock" | "unlock" | "test-lock"
>;

/** Wraps each `Sequenced` change in its transaction. */
export interface ChangeGuard {
  /** The rows that `run` reads. They are prefetched with those of the change. */
  keys(request: Sequenced): readonly Tuple[];
  /**
   * Calls `change`, or returns the response of an earlier attempt. Responses are JSON. If it fails with an errno,
   * SESSION_EXPIRED, ACCESS_DENIED or REQUEST_INVALID, its writes are undone and the rest of the batch commits. A
   * request may be run again after `change` has failed, so a failure must be passed on and not be stored.
   */
  run<R>(work: QueuedChange, request: Sequenced, change: () => Promise<R>): Promise<R>;
}

/**
 * `stat` reveals attributes, `list` the entries of a directory, and `read` contents and extended attributes. `tag`
 * gives a name the tags of an existing object, and `customer-key` contents that are encrypted with SSE-C.
 */
export type InodeAction = "stat" | "list" | "read" | "write" | "delete" | "tag" | "customer-key";

export interface InodeOptions {
  readonly guard?: ChangeGuard | undefined;
  /** Who makes the change (file-write/version-id). */
  readonly user?: string;
  /**
   * Throws ACCESS_DENIED. It is called in the transaction, with the current object key of each name that the request
   * uses. The key of a directory ends in `/`, and that of the root is empty. A kept inode has its last key,
   * and `isKept`. `movedFrom` is the old key of a renamed directory. Returns what the decision has relied on, which
   * the transaction verifies (`pinned-bucket.ts`).
   */
  readonly authorize?:
    | ((key: string, action: InodeAction, isKept?: boolean, movedFrom?: string) => Promise<readonly PinnedBucket[]>)
    | undefined;
  /** The caller is probably not permitted, so a write stores its bytes only after `authorize` has passed. */
  readonly isDoubtful?: boolean;
}

/** Like `InodeService`. It validates the values of a request; the caller has checked their types. */
export interface InodeStore {
  call<Name extends StoreCallName>(
    name: Name,
    request: InodeCalls[Name]["request"],
    options?: InodeOptions,
  ): Promise<InodeCalls[Name]["response"]>;
  write(
    request: InodeWrite,
    bytes: Uint8Array,
    options?: InodeOptions,
  ): Promise<Found & { readonly previousEtag: string }>;
  read(request: InodeRead, options?: InodeOptions): Promise<Found & { readonly bytes: AsyncIterable<Uint8Array> }>;
  /** Deletes the inodes that a session has kept. Call it after the session is fenced. Idempotent. */
  releaseKept(bucket: string, session: string): Promise<void>;
  /** Ends the background compaction. */
  close(): Promise<void>;
}
