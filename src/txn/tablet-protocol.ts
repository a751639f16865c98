/**
 * The requests that gateways send to tablets, and the responses. Types only: `gateway/coordinator.ts` and
 * `tablet/participant.ts` are the two sides.
 *
 * A transaction lives at its gateway until it commits: writes are buffered there, and row locks exist only in the
 * memory of the tablets' leaders. A large one moves both to the tablets earlier (`RunRequest`).
 *
 * Each request names a key, never a tablet's id, because tablets split, merge and move:
 * the request goes to whichever tablet holds the key now.
 *
 * Source  Gray & Lamport 2006, "Consensus on Transaction Commit", section 4 (each participant's vote is chosen by a
 *         consensus group); Bernstein & Goodman 1983 (versions with timestamps).
 */

import type { Account } from "../base/ledger.ts";
import type { Timestamp } from "../base/timestamp.ts";
import type { KeyRange } from "../keyspace/key-range.ts";

declare const brand: unique symbol;
/** 32 hexadecimal digits: the start timestamp (8 bytes), the gateway's process (5 bytes), a counter (3 bytes). */
export type TransactionId = string & { readonly [brand]: "TransactionId" };

/** PostgreSQL's four row locks, weakest first. Each conflicts with everything that a weaker one conflicts with. */
export const rowLockStrengths = ["key-share", "share", "no-key-update", "update"] as const;
export type RowLockStrength = (typeof rowLockStrengths)[number];

/** Row locks, and the other modes of LOCK TABLE. The position is a byte in logs and messages: never reorder them. */
export const lockStrengths = [
  "key-share",
  "share",
  "no-key-update",
  "update",
  "access-share",
  "row-share",
  "table-share",
  "share-row-exclusive",
  "exclusive",
] as const;
export type LockStrength = (typeof lockStrengths)[number];

export interface Write {
  readonly key: Uint8Array;
  /** Undefined: the key is deleted. */
  readonly value: Uint8Array | undefined;
  /** `no-key-update` does not conflict with `key-share` locks of other transactions (foreign keys). */
  readonly strength: "no-key-update" | "update";
}

/** A locked key, and the version that the transaction saw under the lock. The commit checks that both still hold. */
export interface LockedKey {
  readonly key: Uint8Array;
  readonly strength: LockStrength;
  /** The timestamp of the newest version at that time, which may be a deletion; 0: there was no version. */
  readonly seen: Timestamp;
  /** The lock must have been held continuously since the grant with this number. Absent: `seen` is enough. */
  readonly grant?: number;
}

/** How often a transaction has released locks without ending (lock-table/unlock-epoch). Absent: 0. */
export type LockEpoch = number;

export interface PartialUnlock {
  /** Locks that were requested in this epoch or a later one are not affected. */
  readonly epoch: LockEpoch;
  /** The locks are downgraded to this strength. undefined: they are released. */
  readonly keep: LockStrength | undefined;
}

export type GrantedLock = Required<LockedKey>;

/** A lock, and the newest version of its key. `grant` is unique in its tablet, across all leaders. */
export interface LockGrant {
  readonly seen: Timestamp;
  readonly value: Uint8Array | undefined;
  readonly grant: number;
}

/** A precondition: this is the newest value of the key, and no transaction is committing another one. */
export interface Guard {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Everything that a transaction did in one tablet, for the tablet to validate. */
export interface TabletWork {
  /** Sorted by key; each key once. */
  readonly writes: readonly Write[];
  /** Sorted by key. A written key without a lock is a blind write: any version may have been written in between. */
  readonly locks: readonly LockedKey[];
  /** Keys that must not exist when the transaction commits: conditional puts, unique indexes. */
  readonly absent: readonly Uint8Array[];
  /** SERIALIZABLE: what was read at `snapshot`, and must not have changed up to the commit timestamp. */
  readonly reads: readonly KeyRange[];
  readonly snapshot: Timestamp;
}

/** Counts from 1. A commit that needs a newer timestamp prepares another attempt. A decision names its attempt. */
export type Attempt = number;

/** One range of a request with many, and the maximum number of its rows. */
export interface RangeScan {
  readonly range: KeyRange;
  readonly limit: number;
}

/** `more`: where the next request starts (inclusive; with `reverse`, its exclusive upper end), if rows remain. */
export interface VersionPage {
  readonly rows: readonly (readonly [key: Uint8Array, value: VersionedValue])[];
  readonly more: Uint8Array | undefined;
}

export interface RequestedLock {
  readonly key: Uint8Array;
  readonly strength: LockStrength;
}

/** The sequence numbers in [from, to). With `keepsLocks` their rows stay locked. */
export interface Discard {
  readonly from: number;
  readonly to: number;
  readonly keepsLocks: boolean;
}

/** Adds rows to the transaction's run, in key order, up to the first key that another transaction holds. */
export interface FlushRequest {
  readonly type: "flush";
  readonly transaction: TransactionId;
  /** Rises after each `discard`, which rejects the flushes that were sent before it. */
  readonly attempt: Attempt;
  /** A key of the tablet that decides. */
  readonly anchor: Uint8Array;
  /** The tags of its rows are rules (`runs/run-rows.ts`). */
  readonly segment: Uint8Array;
  /** The sequence number of a row is this number plus its stamp. */
  readonly firstSequence: number;
  /** The snapshot for rows that must be unchanged. */
  readonly since: Timestamp;
  /** True: a row that has changed is locked and reported. False: it fails the request. */
  readonly reportsChanged: boolean;
  /** False if the rows only delete and lock. */
  readonly addsData: boolean;
}

interface SpanRequest {
  readonly transaction: TransactionId;
  /** A part of the keys that the transaction has flushed. The request applies to the tablet's whole run. */
  readonly range: KeyRange;
}

/**
 * The first step of PREPARE TRANSACTION (`runs/prepared-runs.ts`). Validates the reads, makes the run hold those in
 * `protects`, and rejects flushes up to `attempt`. The response is a vote.
 */
export interface PrepareRunRequest extends SpanRequest {
  readonly type: "prepare-run";
  readonly attempt: Attempt;
  readonly anchor: Uint8Array;
  readonly snapshot: Timestamp;
  /** Ascending, and within `range`. */
  readonly reads: readonly KeyRange[];
  /** Ascending, and each has an end. */
  readonly protects: readonly KeyRange[];
}

/** The record of a transaction that only COMMIT PREPARED or ROLLBACK PREPARED may decide. */
export interface PreparedState {
  readonly type: "prepared";
  /** Ascending. They cover all runs of the transaction. */
  readonly spans: readonly KeyRange[];
  /** Belongs to the caller. */
  readonly description: Uint8Array;
}

/** A run that has passed `prepare-run`. `key`: its first key in the requested range. */
export interface PreparedRun {
  readonly transaction: TransactionId;
  readonly anchor: Uint8Array;
  readonly key: Uint8Array;
}

/**
 * The requests of a large transaction (design/storage.md#segments, design/transactions.md#large-transactions). Each is
 * idempotent, and is for one tablet.
 */
export type RunRequest =
  | FlushRequest
  /** Rolls rows back, and rejects later flushes up to `attempt`. The response is `done`. */
  | (SpanRequest & { readonly type: "discard"; readonly attempt: Attempt; readonly discards: readonly Discard[] })
  /** From now on readers of the run's rows wait, and flushes up to `attempt` are rejected. The response is a vote. */
  | (SpanRequest & { readonly type: "seal-run"; readonly attempt: Attempt })
  | PrepareRunRequest
  /** Writes the record PREPARED, unless there is a record. `range` is the anchor alone. The response is `state`. */
  | (SpanRequest & { readonly type: "mark-prepared"; readonly record: PreparedState })
  /** Gives the run its timestamp or deletes it, and rejects all later flushes. The response is `done`. */
  | (SpanRequest & { readonly type: "resolve-run"; readonly decision: Decision });

export type FlushResponse =
  /** The rows before `busy` are in the run; undefined: all are. Those in `changed` are there only as locks. */
  | { readonly type: "flushed"; readonly changed: readonly Uint8Array[]; readonly busy: Uint8Array | undefined }
  /** A key that must be absent has a value. Nothing was added. */
  | { readonly type: "exists"; readonly key: Uint8Array };

/** A read also sees the writes in its transaction's provisional run with a lower number (`runs/own-run.ts`). */
export type Sequence = number;

/** Limits how long a read waits for undecided writes. The response is then `undecided`. */
export interface ReadWait {
  readonly waitMs: number;
  /** The read takes the versions before the undecided writes with these timestamps (undecided/skipped). */
  readonly ignored: readonly Timestamp[];
}

/** Identifies a draw of tickets. */
export interface Receipt {
  readonly version: Timestamp;
  readonly draw: number;
}

/** Takes the next tickets of the key's newest version (`tablet/ticket-counters.ts`). No log entry. */
export interface DrawRequest {
  readonly type: "draw";
  readonly key: Uint8Array;
  readonly count: number;
  /** Returns the tickets of an earlier draw, from the ticket `from` on, before the new ones are taken. */
  readonly unused: (Receipt & { readonly from: number }) | undefined;
}

export interface Tickets {
  readonly type: "tickets";
  readonly value: Uint8Array | undefined;
  /** undefined: this version has no tickets. The next one will, unless the leader changes. */
  readonly first: number | undefined;
  readonly receipt: Receipt;
}

export type TabletRequest =
  | RunRequest
  | DrawRequest
  /** Waits for intents at or below `at`, and records the read in the timestamp cache, for absent keys too. */
  | {
      readonly type: "read";
      readonly at: Timestamp;
      readonly keys: readonly Uint8Array[];
      readonly transaction: TransactionId | undefined;
      readonly sequence?: Sequence;
      readonly wait?: ReadWait | undefined;
    }
  | {
      readonly type: "scan";
      readonly at: Timestamp;
      readonly range: KeyRange;
      readonly limit: number;
      readonly reverse: boolean;
      readonly transaction: TransactionId | undefined;
      readonly sequence?: Sequence;
      readonly wait?: ReadWait | undefined;
    }
  /** Scans the ranges in order, until the response has `rowsMax` rows or is full (`gateway/range-batch.ts`). */
  | {
      readonly type: "scan-ranges";
      readonly at: Timestamp;
      readonly scans: readonly RangeScan[];
      readonly reverse: boolean;
      readonly rowsMax: number;
      readonly transaction: TransactionId | undefined;
      readonly sequence?: Sequence;
      readonly wait?: ReadWait | undefined;
    }
  /**
   * A scan whose rows are processed by a pushed-down program at the tablet (`tablet/row-programs.ts`). `limit` applies
   * to the rows of the response. The response is `computed`, or `done` if the program did not run. An empty program
   * only settles the range: after `done`, its content at `at` is final (`tablet/closed-timestamp.ts`).
   */
  | {
      readonly type: "compute";
      readonly at: Timestamp;
      readonly range: KeyRange;
      readonly limit: number;
      readonly program: Uint8Array;
      readonly transaction: TransactionId | undefined;
      readonly sequence?: Sequence;
      readonly wait?: ReadWait | undefined;
    }
  /** Waits in the key's FIFO queue for at most `waitMs` (0: NOWAIT). The grant carries the newest version. */
  | {
      readonly type: "lock";
      readonly transaction: TransactionId;
      readonly key: Uint8Array;
      readonly strength: LockStrength;
      readonly waitMs: number;
      readonly epoch?: LockEpoch;
      readonly terms?: LockTerms;
      /** The lock is needed only if the key has no value. The request may be rejected with `exists`. */
      readonly isArbiter?: boolean;
      /** Later requests pass it until its first blockers have ended. It then waits at most this long. Above 0. */
      readonly turnMs?: number;
    }
  /** Takes the locks in order, up to the first one that is not free in this tablet. Never waits. */
  | {
      readonly type: "try-locks";
      readonly transaction: TransactionId;
      readonly locks: readonly RequestedLock[];
      readonly epoch?: LockEpoch;
      readonly terms?: LockTerms;
    }
  /**
   * Locks `shared` (`key-share`), and `keys` up to the first one that is not free, without waiting
   * (`gateway/locked-read.ts`). The response is `locked-values`, or `done` if nothing was locked.
   */
  | {
      readonly type: "locked-read";
      readonly transaction: TransactionId;
      /** Both are undefined if the gateway has a lease for them. */
      readonly guard: Guard | undefined;
      readonly shared: Uint8Array | undefined;
      /** The request succeeds only if all these keys exist. */
      readonly keys: readonly Uint8Array[];
      readonly strength: LockStrength;
      /** The request succeeds only if this leader granted this lock and the transaction still holds it. */
      readonly witness: Pick<GrantedLock, "key" | "grant"> | undefined;
      /** The leader tries to prove its leadership before it responds, even if that takes a round of heartbeats. */
      readonly needsProof: boolean;
      readonly epoch?: LockEpoch;
      readonly terms?: LockTerms;
    }
  /** Releases locks after a rollback to a savepoint, or at the end of a transaction that does not commit. */
  | {
      readonly type: "unlock";
      readonly transaction: TransactionId;
      readonly keys: readonly Uint8Array[];
      /** Absent: the transaction has ended. */
      readonly partial?: PartialUnlock;
    }
  /** Grants the transaction's waiting request for this key if no holder conflicts with it (deadlock/soft-edge). */
  | { readonly type: "overtake"; readonly transaction: TransactionId; readonly key: Uint8Array }
  /** For a tablet without writes: `work` still holds at `at`, and no later write may change that. No log entry. */
  | {
      readonly type: "validate";
      readonly transaction: TransactionId;
      readonly at: Timestamp;
      readonly work: TabletWork;
      /** The transaction has sealed runs, so it does not wait for those of an older one (tablet-leader/wait-die). */
      readonly isSealed?: true;
    }
  /** All writes of the transaction are in this tablet: it validates and writes them in one log entry. */
  | {
      readonly type: "one-phase-commit";
      readonly transaction: TransactionId;
      readonly at: Timestamp;
      readonly work: TabletWork;
    }
  | {
      readonly type: "prepare";
      readonly transaction: TransactionId;
      readonly attempt: Attempt;
      readonly at: Timestamp;
      /** A key of the tablet that decides: one that the transaction writes, usually the first. */
      readonly anchor: Uint8Array;
      readonly work: TabletWork;
    }
  /** The anchor's prepare, with the record STAGING. It is committed once all `keys` are prepared at `at`. */
  | {
      readonly type: "stage";
      readonly transaction: TransactionId;
      readonly attempt: Attempt;
      readonly at: Timestamp;
      readonly anchor: Uint8Array;
      /** Every key that the transaction writes, in all tablets, sorted. */
      readonly keys: readonly Uint8Array[];
      readonly work: TabletWork;
    }
  /** Records a decision at the anchor. The response is the final decision, which may be an earlier one. */
  | {
      readonly type: "decide";
      readonly transaction: TransactionId;
      readonly anchor: Uint8Array;
      readonly decision: Decision;
      /**
       * Decide only if the record is STAGING with this attempt; for 0, if there is no record; for `RUN_ATTEMPT`, if it
       * is PREPARED.
       */
      readonly ifAttempt: Attempt | undefined;
    }
  /** Turns intents into versions (committed), or removes them (aborted). Idempotent. */
  | {
      readonly type: "resolve";
      readonly transaction: TransactionId;
      readonly decision: Decision;
      readonly keys: readonly Uint8Array[];
    }
  /** Has this attempt prepared every key at `at`? If not, it and all earlier attempts are rejected permanently. */
  | {
      readonly type: "forbid";
      readonly transaction: TransactionId;
      readonly attempt: Attempt;
      readonly at: Timestamp;
      readonly keys: readonly Uint8Array[];
    }
  /** Removes all versions of the range, if the GC horizon has reached `horizon` (`gateway/clear-range.ts`). */
  | { readonly type: "clear-range"; readonly range: KeyRange; readonly horizon: Timestamp }
  /** Queries the anchor's record, and the time since the anchor's leader last received a message from the gateway. */
  | { readonly type: "inquire"; readonly transaction: TransactionId; readonly anchor: Uint8Array }
  /** Lists the prepared runs that hold a key of the range. The response is `prepared-runs`. */
  | { readonly type: "find-prepared"; readonly range: KeyRange }
  /** The gateway is alive. The leader of the tablet with this key remembers it in memory. */
  | { readonly type: "heartbeat"; readonly transaction: TransactionId; readonly anchor: Uint8Array }
  /** Waits until one of the keys changes (`tablet/key-watches.ts`). `watcher`: a random number. */
  | { readonly type: "watch"; readonly watcher: number; readonly keys: readonly WatchedKey[] };

export interface WatchedKey {
  readonly key: Uint8Array;
  /** Watches for new keys from `key` up to this one, and reports them as `key`. Only in the gateway's process. */
  readonly to?: Uint8Array;
  /** The watcher reads at a later timestamp, so it needs no notification for versions up to this one. */
  readonly after: Timestamp;
}

export type Decision =
  { readonly type: "committed"; readonly attempt: Attempt; readonly at: Timestamp } | { readonly type: "aborted" };

/** The reason why a tablet rejected a transaction's work. The tablet has written nothing. */
export type Rejection =
  /** A key that was read, locked or expected to be absent has changed. The transaction must be retried. */
  | { readonly type: "changed"; readonly key: Uint8Array }
  /** Another transaction has prepared a write of the key, or holds a lock on it. */
  | { readonly type: "intent"; readonly key: Uint8Array; readonly holder: TransactionId }
  /** Recovery has already aborted the transaction, or it began before the garbage collection horizon. */
  | { readonly type: "forbidden" };

export type TabletResponse =
  | FlushResponse
  | Tickets
  /** The values of the first keys, at least one. If they are large, the other keys need another request. */
  | { readonly type: "values"; readonly values: readonly (VersionedValue | undefined)[] }
  | ({ readonly type: "rows" } & VersionPage)
  /** One page for each of the first ranges, at least one. */
  | { readonly type: "pages"; readonly pages: readonly VersionPage[] }
  /** The program's output for the rows before `more`. */
  | {
      readonly type: "computed";
      readonly rows: readonly (readonly [key: Uint8Array, value: Uint8Array])[];
      readonly more: Uint8Array | undefined;
    }
  | ({ readonly type: "locked" } & LockGrant)
  /** One grant for each of the first locks of `try-locks`. There may be none. */
  | { readonly type: "grants"; readonly grants: readonly LockGrant[] }
  /** `rows`: one per key, undefined if its lock is not free. `isProved`: leadership was confirmed. */
  | {
      readonly type: "locked-values";
      readonly shared: LockGrant | undefined;
      readonly rows: readonly (LockGrant | undefined)[];
      readonly isProved: boolean;
    }
  | {
      readonly type: "lock-rejected";
      readonly why: "timeout" | "exists";
      readonly holders: readonly TransactionId[];
    }
  /** Validated, prepared, staged or committed, at exactly the timestamp of the request. What was written is durable. */
  | { readonly type: "yes" }
  /** Nothing was written. The same request would pass with a timestamp above `after`. */
  | { readonly type: "write-too-old"; readonly after: Timestamp }
  | { readonly type: "no"; readonly rejection: Rejection }
  | { readonly type: "decided"; readonly decision: Decision }
  | { readonly type: "prepared" }
  | { readonly type: "forbidden" }
  | { readonly type: "state"; readonly state: RecordState; readonly heartbeatAgeMs: number }
  | { readonly type: "prepared-runs"; readonly runs: readonly PreparedRun[] }
  /** These keys have changed, or are about to. Empty: the wait timed out, or a newer request has replaced it. */
  | { readonly type: "changed"; readonly keys: readonly Uint8Array[] }
  /** Nothing was read. `at`: the timestamps of the blocking writes, except those of large transactions. */
  | { readonly type: "undecided"; readonly at: readonly Timestamp[] }
  | { readonly type: "done" }
  /** Nothing was done, because the key is in another tablet now: the gateway refreshes its map and retries. */
  | { readonly type: "wrong-tablet"; readonly range: KeyRange; readonly epoch: number }
  /** Nothing was done: no leader, too many requests, disk full. */
  | { readonly type: "unavailable"; readonly why: string }
  /** The request may have been executed, or may still be. The caller must not treat it as success or as failure. */
  | { readonly type: "unknown" };

export interface VersionedValue {
  readonly timestamp: Timestamp;
  readonly value: Uint8Array;
}

/** The state of a transaction's record at its anchor. */
export type RecordState =
  | { readonly type: "none" }
  | {
      readonly type: "staging";
      readonly attempt: Attempt;
      readonly at: Timestamp;
      readonly keys: readonly Uint8Array[];
    }
  | PreparedState
  | Decision;

/** Optional parts of a request for locks. They need the feature `safe-defaults`. */
export interface LockTerms {
  /** lock-table/user-share */
  readonly account: Account | undefined;
  /** The granted values have to include every commit up to this timestamp (tablet-server/proved-grant). */
  readonly asOf: Timestamp | undefined;
}

export type RequestOf<Type extends TabletRequest["type"]> = Extract<TabletRequest, { readonly type: Type }>;

export type CommitRequest = RequestOf<"one-phase-commit" | "prepare" | "stage">;
export type ComputeRequest = RequestOf<"compute">;

/** A request that a tablet's leader can often serve from memory. */
export type ReadRequest = RequestOf<"read" | "scan" | "scan-ranges">;
export type RowLockRequest = RequestOf<"lock">;
export type LockedReadRequest = RequestOf<"locked-read">;
/** A request for locks, which a tablet's leader can often grant immediately. */
export type LockingRequest = RowLockRequest | LockedReadRequest | RequestOf<"try-locks">;

export const isLocking = (request: TabletRequest): request is LockingRequest =>
  request.type === "lock" || request.type === "locked-read" || request.type === "try-locks";

/** True for a request that returns rows, or what a program has computed from them. */
export const isRead = (request: TabletRequest): request is ReadRequest | ComputeRequest =>
  request.type === "read" || request.type === "scan" || request.type === "scan-ranges" || request.type === "compute";
