/**
 * A branch is another keyspace with the same keys, whose tablets are forked from its parent's at one timestamp. These
 * are the types of `AlthingNode.branches`. `main` is the keyspace that a cluster begins with; it has no record.
 * Source  design/storage.md#branches.
 */
import type { NodeId } from "../../base/ids.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { Database } from "../../database/database.ts";
import type { BranchId, TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";

export const MAIN_NAME = "main";

/** What may change during the life of a branch. A creation and a reset copy it from the parent. */
export interface BranchState {
  /** The roles that were created in a branch, by name. The values are JSON, and belong to `access/`. */
  readonly roles: Readonly<Record<string, unknown>>;
}

/** The directory's record of a branch. Immutable. */
export interface Branch extends BranchState {
  /** Identifies the keyspace. A reset gives the branch a new one, and none is used twice. */
  readonly id: BranchId;
  readonly name: string;
  /** Identifies the branch: it survives a reset, and differs after the name was deleted and created again. */
  readonly generation: string;
  /** The name of the parent, which may have been deleted since. */
  readonly parent: string;
  /** The branch began as the parent's snapshot at this timestamp. Its own commits are later. */
  readonly at: Timestamp;
  /** Milliseconds since 1970. A reset changes neither. */
  readonly createdMs: number;
  readonly expiresMs: number | undefined;
  /** False: it has inherited no buckets and files. */
  readonly hasFiles: boolean;
  /** Whether the saga runs that were unfinished at `at` continue here, with the parent's idempotency keys. */
  readonly resumesRuns: boolean;
  /** Whether the schedules that existed at `at` start runs here. */
  readonly resumesSchedules: boolean;
  /** The user that has created it. */
  readonly owner: string | undefined;
}

export interface BranchOptions extends Partial<Pick<Branch, "resumesRuns" | "resumesSchedules">> {
  /** The name of the parent. Default `main`. */
  readonly from?: string | undefined;
  /** If set, the parent must have this generation. */
  readonly fromGeneration?: string | undefined;
  /** A past time: a duration such as `-5m`, an ISO 8601 time, or a timestamp of the oracle. Default: now. */
  readonly at?: string | number | undefined;
  /** A duration such as `7d`. Default: the branch does not expire. */
  readonly ttl?: string | undefined;
  /** Default true, and false if the parent has no files. */
  readonly files?: boolean | undefined;
  readonly owner?: string | undefined;
}

/** The keyspace of `main` or of a branch, on this node. `Keyspace` is that of `main`. */
export interface BranchKeyspace {
  readonly service: TransactionService;
  readonly database: Database;
  /** In key order, as far as this node knows. */
  readonly descriptors: readonly TabletDescriptor[];
  readonly tabletCount: number;
  /** The nodes of the tablet that holds `key`. */
  replicasAt(key: Uint8Array): readonly NodeId[];
  /** Aborted when the branch is deleted, reset or expired (the reason is NOT_FOUND), or the node closes (CLOSED). */
  readonly ended: AbortSignal;
}

/** How the file system keeps the contents that a new branch refers to. */
export interface BranchFiles {
  /**
   * Called before the timestamp of a branch with files is chosen; `past` is the one that the user asked for. Until the
   * result is disposed, no blob is deleted that the parent refers to at that timestamp. It is disposed only when the
   * attempt has failed, or the branch is in the directory. Fails with SNAPSHOT_TOO_OLD if such blobs may be gone.
   */
  hold(parent: BranchId, past: Timestamp | undefined): Promise<AsyncDisposable>;
}

/**
 * Every change also fails as `Directory.update` does. A call with a `generation` fails with NOT_FOUND if the branch has
 * another one.
 */
export interface Branches {
  /** Sorted by name, as far as this node knows. Cheap. An expired branch is listed until it is deleted, soon after. */
  list(): readonly Branch[];
  /** As far as this node knows. Cheap. Undefined for `main` too. */
  get(name: string): Branch | undefined;
  byId(id: BranchId): Branch | undefined;
  /** Resolves when this node knows every change that was acknowledged before the call. */
  refresh(): Promise<void>;
  /** `get` after `refresh`. Fails with NOT_FOUND for an unknown or expired name, and REQUEST_INVALID for `main`. */
  find(name: string, generation?: string): Promise<Branch>;
  /** Calls `listener` after a record was added, changed or removed. Returns a function that removes it. */
  onChange(listener: () => void): () => void;
  /**
   * Fails with REQUEST_INVALID (name, time or ttl), ALREADY_EXISTS, NOT_FOUND (parent), SNAPSHOT_TOO_OLD,
   * QUOTA_EXCEEDED (too many branches or tablets), DISK_FULL, and CONFLICT (the upgrade is not finalized).
   */
  create(name: string, options?: BranchOptions): Promise<Branch>;
  /** Replaces the contents by the parent's, under a new id. Fails as `find` and `create` do. */
  reset(
    name: string,
    options?: Pick<BranchOptions, "at"> & { readonly generation?: string | undefined },
  ): Promise<Branch>;
  /** Fails as `find` does. The branches of this branch stay whole. */
  delete(name: string, generation?: string): Promise<void>;
  /** Changes the record atomically. `change` may be called again, and may throw. Fails with NOT_FOUND. */
  update(id: BranchId, change: (branch: Branch) => Partial<BranchState>): Promise<Branch>;
  /** The bytes of rows that only that branch uses, in one copy of each tablet. Asks the other nodes. */
  exclusiveBytes(): Promise<ReadonlyMap<BranchId, number>>;
  /**
   * Opened on first use; the same object until it has ended. `MAIN_BRANCH` gives `node.keyspace`. Throws NOT_FOUND for
   * an id that is not listed.
   */
  keyspaceOf(id: BranchId): BranchKeyspace;
  /** Called once, by the file system of this node. */
  useFiles(files: BranchFiles): void;
}
