/** The administration of branches, as the routes, an embedded node and the clients share it. Types only. */
import type { BranchSecrets } from "../access/branch-name.ts";
import type { BucketDiff } from "../fs/objects/bucket-diff.ts";
import type { DatabaseDiff } from "../sql/contract/sql-diff.ts";

/** Times are in milliseconds since 1970. */
export interface BranchInfo {
  readonly name: string;
  /** It survives a reset, and differs from that of every other branch that has had this name. */
  readonly generation: string;
  /** It may have been deleted since. */
  readonly parent: string;
  /** The time of the parent's snapshot with which the branch began, at its creation or its last reset. */
  readonly atMs: number;
  readonly createdMs: number;
  /** Null: it does not expire. */
  readonly expiresMs: number | null;
  /** The user who has created it. Null: the node's own application or token. */
  readonly owner: string | null;
  readonly hasFiles: boolean;
  readonly resumesRuns: boolean;
  readonly resumesSchedules: boolean;
  /** The rows and file contents that only this branch uses, in one copy. Null: it could not be measured now. */
  readonly exclusiveBytes: number | null;
}

export interface NewBranch {
  /** The parent. Default `main`, or the branch whose `branches` is called. */
  readonly from?: string;
  /** A past time: a duration such as `-5m`, an ISO 8601 time, or a timestamp of the cluster. Default: now. */
  readonly at?: string | number;
  /** The branch is deleted after this time: a duration such as `7d`. Default: never. */
  readonly ttl?: string;
  /** False: the branch has no files, so `at` may be older than the setting `gc.file_history`. Default true. */
  readonly files?: boolean;
  /** Continues the parent's unfinished saga runs, with their idempotency keys. Default false: they are paused. */
  readonly resumeRuns?: boolean;
  /** Lets schedules start runs. Default false: they are paused. */
  readonly resumeSchedules?: boolean;
}

/** What turns one branch into another. It lists only what differs. */
export interface BranchDiff {
  readonly databases: readonly DatabaseDiff[];
  readonly buckets: readonly BucketDiff[];
}

export interface DiffProgress {
  /** The table or bucket that is being compared. Empty before the first. */
  readonly current: string;
  /** The rows of both branches that were read, and the files that were compared. */
  readonly rows: number;
  readonly files: number;
}

export interface DiffRequest {
  readonly from: string;
  readonly to: string;
  /** Chosen at random by the client, which repeats the request until it has the result. */
  readonly id: string;
}

export interface DiffState {
  readonly progress: DiffProgress;
  /** Null: it has not ended within a second. */
  readonly result: BranchDiff | null;
}

/**
 * What the routes do, for a node's handlers and for the application that embeds it. With a generation, a call fails
 * with NOT_FOUND if the branch has another one (branches/one-generation).
 */
export interface BranchAdmin {
  list(): Promise<readonly BranchInfo[]>;
  /** Fails with NOT_FOUND, as do the last four. */
  show(name: string): Promise<BranchInfo>;
  create(name: string, options: NewBranch & { readonly fromGeneration?: string }, owner?: string): Promise<BranchInfo>;
  reset(name: string, options: Pick<NewBranch, "at"> & { readonly generation?: string }): Promise<BranchInfo>;
  delete(name: string, generation?: string): Promise<void>;
  /** `endpoint`: the node that has responded to a remote client. */
  credentials(name: string, generation?: string): Promise<BranchSecrets & { readonly endpoint?: string }>;
  diff(request: DiffRequest): Promise<DiffState>;
}
