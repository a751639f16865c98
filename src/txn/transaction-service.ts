/**
 * The contract of transactions: everything above `txn/` uses this file and nothing below it. Keys and values are bytes.
 * Types only.
 *
 * Two things implement `TransactionService`: the gateway of this process (`gateway/gateway.ts`), and a client whose
 * gateway is in another process (`database/remote/`).
 *
 * The caller buffers writes. They travel with the next step or with the commit, and are applied before it. So a write
 * costs no round trip, and a transaction that only writes is one call.
 *
 * A transaction has no size limit. When the gateway holds many writes or row locks, it moves them to the tablets before
 * the next step (design/storage.md#segments). That step may then wait for other transactions, and fail as the commit
 * would have.
 *
 * Source  statements that read, lock and write records: Gray & Reuter 1993, chapter 7; isolation levels: Berenson et
 *         al. 1995; calls that do not wait for earlier responses: Liskov & Shrira 1988, "Promises"; outcomes:
 *         PostgreSQL's documentation, appendix A.
 */
import type { AlthingError } from "../base/errors.ts";
import type { Account } from "../base/ledger.ts";
import type { Timestamp } from "../base/timestamp.ts";
import type { KeyRange } from "../keyspace/key-range.ts";
import type {
  Decision,
  DrawRequest,
  Guard,
  LockStrength,
  PreparedRun,
  PreparedState,
  PrepareRunRequest,
  RangeScan,
  RowLockStrength,
  Tickets,
  TransactionId,
  WatchedKey,
  Write,
} from "./tablet-protocol.ts";
import type { TxnLimits } from "./txn-limits.ts";

export interface TransactionService {
  /** Larger requests are rejected, so callers check first. `transactionBytesMax` limits the writes of one call. */
  readonly limits: Pick<TxnLimits, "keyBytesMax" | "valueBytesMax" | "transactionBytesMax"> & {
    /** Maximum rows that a caller requests in one page of a scan. Default: the caller's own limit. */
    readonly pageRowsMax?: number;
  };
  /** True if a commit checks `isNew` of its writes. */
  readonly checksNewKeys?: boolean;
  /**
   * Costs nothing before the first call. `account` is charged for the row locks; a remote gateway chooses it itself.
   */
  begin(options: PlainTransactionOptions, account?: Account): PlainTransaction;
  /**
   * One linearizable read at READ COMMITTED, without a transaction and without waiting. undefined: the tablet or the
   * timestamp oracle is led by another node, or another transaction is writing there; the read must then run in a
   * transaction. Absent: every read must.
   */
  readNow?(read: PlainRead): ReadResponse | undefined;
  /**
   * As `readNow` for a few keys, on any node: it may wait for other nodes, but retries nothing. undefined: the read
   * must run in a transaction. Fails with the errors of the timestamp oracle.
   */
  readOnce?(keys: readonly Uint8Array[], at?: Timestamp): Promise<ReadResponse | undefined>;
  /**
   * Waits until a key has a version above its `after`, or a transaction is about to write one. Resolves with these
   * keys; with no keys after some seconds, or when the same watcher waits in another call; with undefined if the result
   * is unknown, and the caller should retry. An AlthingError means the same as undefined. Absent: watches are not
   * supported.
   */
  watch?(call: KeyWatchCall, signal?: AbortSignal): Promise<readonly Uint8Array[] | undefined>;
  /** Absent: every read takes a new timestamp. */
  readonly staleSnapshots?: StaleSnapshots;
  /**
   * Removes all keys of a range that no transaction has used since it wrote the key `marker`, and none will use again.
   * Works on a full disk. False: the caller should retry later, because a snapshot from before that write is still
   * readable, or a tablet did not respond. Fails with an error of the timestamp oracle. Absent in remote clients.
   */
  clearRange?(range: KeyRange, marker: Uint8Array): Promise<boolean>;
  /** True while new rows are rejected for lack of space, in the tablet of `key` or in any. Absent: it is unknown. */
  isFull?(key?: Uint8Array): boolean;
  /**
   * Takes `count` consecutive timestamps from the oracle, at most 1,000,000, and resolves with the first. Fails with
   * AlthingError. Absent in clients of a remote gateway.
   */
  takeTimestamps?(count: number): Promise<Timestamp>;
  /**
   * Takes tickets from the leader of the key's tablet, in one linearizable step. Needs the feature `safe-defaults`. It
   * retries nothing and never fails. undefined: the tickets may be lost, and the caller should retry. Absent in clients
   * of a remote gateway.
   */
  drawTickets?(request: DrawRequest): Tickets | undefined | Promise<Tickets | undefined>;
  /** Absent in clients of a remote gateway. */
  readonly prepared?: PreparedTransactions;
}

/** The arguments of `PlainTransaction.prepare`. */
export interface Preparation {
  /** Stored with the transaction until it is finished. */
  readonly description: Uint8Array;
  /** SERIALIZABLE: what was read in these ranges stays locked. Other reads are only validated. */
  readonly protects: PrepareRunRequest["protects"];
}

export interface PreparedTransaction extends Omit<PreparedState, "type"> {
  readonly transaction: TransactionId;
  readonly anchor: Uint8Array;
}

/**
 * The prepared transactions of the cluster (design/transactions.md#prepared-transactions). They are found by a key that
 * they have locked, their name.
 */
export interface PreparedTransactions {
  /** Includes transactions that are about to be prepared, or were just finished. Fails with UNREACHABLE or CLOSED. */
  holders(names: KeyRange, signal?: AbortSignal): Promise<readonly PreparedRun[]>;
  /** undefined: the transaction is not prepared. Fails as `holders` does. */
  read(holder: PreparedRun, signal?: AbortSignal): Promise<PreparedTransaction | undefined>;
  /**
   * The prepared transaction with this name. Waits for one that is about to be prepared, so undefined is final even
   * after an unknown outcome of `prepare`. Fails as `holders` does.
   */
  find(name: Uint8Array, signal?: AbortSignal): Promise<PreparedTransaction | undefined>;
  /** Resolves with the final decision, which may be that of another caller. undefined: the outcome is unknown. */
  finish(
    prepared: PreparedTransaction,
    action: "commit" | "abort",
    signal?: AbortSignal,
  ): Promise<Decision | undefined>;
}

/**
 * A promise that the caller holds up to a timestamp: no other transaction changes certain keys, or takes a lock on them
 * that conflicts with `key-share`. While it lasts, a transaction needs no request to read or lock them
 * (design/sql.md#catalog-leases).
 */
export interface Lease {
  /** False once `transferLocks` may have been called for it. */
  readonly isOpen: boolean;
  /** Whether the transaction may commit at this timestamp. `lapsed`: not now, but the lease may be extended. */
  check(at: Timestamp): "valid" | "lapsed" | "lost";
}

/** The transaction relies on the lease, in place of a `key-share` lock of one key and a validated read of another. */
export interface LeaseUse {
  readonly lease: Lease;
  readonly lock?: Uint8Array | undefined;
  readonly read?: Uint8Array | undefined;
}

/** Follower reads. A read at such a snapshot (its `at`) is usually served by this node's replica, without a message. */
export interface StaleSnapshots {
  /**
   * A timestamp of at least `notBefore` that includes every commit acknowledged more than `maxAgeMs` milliseconds ago.
   * `notBefore` comes from `newest`. undefined: there is none at the moment, and the caller takes a new timestamp.
   */
  within(maxAgeMs: number, notBefore: Timestamp): Timestamp | undefined;
  /** A timestamp that includes all snapshots and commits of this gateway so far. */
  newest(): Timestamp;
}

/** `at`: the timestamp of an earlier read of the same statement. Default: a new one. */
export type PlainRead =
  | { readonly type: "read"; readonly keys: readonly Uint8Array[]; readonly at?: Timestamp | undefined }
  | {
      readonly type: "scan";
      readonly range: KeyRange;
      readonly reverse: boolean;
      readonly limit: number;
      readonly at?: Timestamp | undefined;
    }
  | ({ readonly type: "scan-ranges"; readonly at?: Timestamp | undefined } & RangeScans);

/** The first page of many ranges. The tablets return about `rowsMax` rows in total, so later ranges may get no page. */
export interface RangeScans {
  readonly scans: readonly RangeScan[];
  readonly reverse: boolean;
  readonly rowsMax: number;
}

/** One page for each range. undefined: it was not read. The transaction's own writes may add to a page's `limit`. */
export interface RangePages {
  readonly type: "pages";
  readonly pages: readonly (RowPage | undefined)[];
  readonly at: Timestamp;
  readonly written?: number;
}

export type ReadResponse =
  | RangePages
  | { readonly type: "values"; readonly values: readonly (Uint8Array | undefined)[]; readonly at: Timestamp }
  /** `rest` is the remaining range. There may be fewer than `limit` rows, or none, even if a range remains. */
  | {
      readonly type: "rows";
      readonly rows: readonly Row[];
      readonly rest: KeyRange | undefined;
      readonly at: Timestamp;
    };

export interface KeyWatchCall {
  /** A random number. */
  readonly watcher: number;
  readonly keys: readonly WatchedKey[];
}

export type IsolationLevel = "read-committed" | "repeatable-read" | "serializable";

export interface PlainTransactionOptions {
  readonly level: IsolationLevel;
  /** The caller makes one step, a read without a lock. So a remote client need not end the transaction. */
  readonly isSingleRead?: boolean;
  /** Default timeout for one lock, in milliseconds. A statement may override it. */
  readonly lockMs?: number;
  /** How long the commit waits for unresponsive tablets before it may be `unknown`. A remote gateway ignores it. */
  readonly commitMs?: number;
  /** It shares no commit (`local/shared-commits.ts`). A remote gateway ignores it. */
  readonly hasOwnTimestamp?: boolean;
  /** For a serializable transaction whose only call is its commit: it counts as having read these keys. */
  readonly readBefore?: GuessedReads;
}

/** The reads of an earlier transaction. They need not be repeated: the commit fails if the keys have changed. */
export interface ReadBefore {
  readonly at: Timestamp;
  readonly keys: readonly Uint8Array[];
}

export interface GuessedReads extends ReadBefore {
  /** Only with `checksNewKeys`: keys that were neither read nor written. The commit fails if one exists. */
  readonly absent?: readonly Uint8Array[];
}

export interface PlainTransaction {
  /** Synchronous calls to leaders in this process. They may alternate with steps. Absent in remote clients. */
  readonly local?: LocalCalls | undefined;
  /**
   * Steps run one after the other, in the order of the calls. Fails with AlthingError, and has then done nothing:
   * CLOSED, REQUEST_INVALID (the transaction had ended already), or an error of the timestamp oracle. After a malformed
   * request it fails with REQUEST_INVALID or REQUEST_TOO_LARGE, and the transaction has been rolled back.
   */
  run(writes: readonly PlainWrite[], step: TransactionStep): Promise<StepResult>;
  /** Like `run`, but returns a promise only if the step waits or fails. Absent in clients of a remote gateway. */
  runMaybeSync?(writes: readonly PlainWrite[], step: TransactionStep): StepResult | Promise<StepResult>;
  /** Once, as the last call. Fails as `run` does, and with REQUEST_TOO_LARGE. */
  commit(writes: readonly PlainWrite[]): Promise<TransactionOutcome>;
  /**
   * In place of `commit`, once the transaction has locked its name. The outcome `committed` means that it is prepared:
   * it keeps its writes and locks without this gateway, until `PreparedTransactions.finish`. Absent in remote clients.
   */
  prepare?(writes: readonly PlainWrite[], preparation: Preparation): Promise<TransactionOutcome>;
  /** SERIALIZABLE: the ranges that were read, ascending. Absent in clients of a remote gateway. */
  readRanges?(): readonly KeyRange[];
  /** At any time: rolls back an open transaction, or resolves a commit in progress with its outcome, even `unknown`. */
  abort(): void;
  /**
   * The running statement fails as if it had timed out, so the transaction can roll back to a savepoint. Does nothing
   * between statements and during the commit. Absent in clients of a remote gateway.
   */
  cancel?(): void;
  /** For monitoring. undefined: it has no id yet. Absent in clients of a remote gateway. */
  lockStatus?(): LockStatus | undefined;
  /** Marks the locks that the transaction has now, for `abandonLocks`. Absent in clients of a remote gateway. */
  lockPosition?(): number;
  /**
   * The caller has discarded everything that it did under the locks since `position`, and restarts. Locks that are
   * stronger than `key-share` count only if it locks their keys again (lock-order/spare-locks).
   */
  abandonLocks?(position: number): void;
  /** The caller's last attempt has ended. Releases the abandoned locks that it has not taken again. */
  releaseSpareLocks?(): void;
  /**
   * At any time, once per lease: replaces what the transaction has under its lease by ordinary locks and reads.
   * Resolves with false if a lock was not granted, or the commit has begun: then it may still rely on the lease.
   * Absent: the transaction must not be given a lease.
   */
  transferLocks?(): Promise<boolean>;
}

export interface LockStatus {
  readonly id: TransactionId;
  /** A tablet reports a wait only after `BLOCKED_MS`. `holders` may be requests that are ahead in the queue. */
  readonly waits: readonly {
    readonly key: Uint8Array;
    readonly strength: LockStrength;
    readonly holders: readonly TransactionId[];
  }[];
}

export interface PlainWrite {
  readonly key: Uint8Array;
  /** undefined deletes the key. */
  readonly value: Uint8Array | undefined;
  /** Default `update`. Clients of a remote gateway always have the default. */
  readonly strength?: Write["strength"];
  /** Only in the gateway's process: a generated key. Nothing is read or locked; if it exists, the commit fails. */
  readonly isNew?: boolean;
}

/** The caller numbers its savepoints; a later savepoint has a higher number. */
export type TransactionStep =
  | Statement
  | Ingest
  /**
   * Undoes the writes from position `written` on, so that a statement can restart. All locks are kept, and rows that
   * were ingested stay locked. `written` is from the statement's first read, and is not before the last savepoint.
   * Only in the process of the gateway.
   */
  | { readonly type: "undo-writes"; readonly written: number }
  /** The result is `locked`, or `declined`: then the caller locks or reads as usual. Only in the gateway's process. */
  | ({ readonly type: "lease" } & LeaseUse)
  | { readonly type: "savepoint"; readonly number: number }
  /** Releases this savepoint and all later ones. Changes made since are kept. */
  | { readonly type: "release"; readonly number: number }
  /** Undoes everything since the savepoint, including a failure. The savepoint remains valid. */
  | { readonly type: "roll-back-to"; readonly number: number };

/**
 * Writes and locks a batch of sorted rows at their tablets, after all earlier writes of the transaction. It waits for
 * rows that other transactions hold, and needs no lock requests before. A read with an earlier `written` does not see
 * the rows. The caller may prepare the next batch meanwhile, and should have at most two pending. The results:
 *
 * - `ingested`: every row is locked. All are written, except those in `changed`.
 * - `exists`: a row with `isAbsent` has a value, committed or of this transaction. Nothing of the batch is written.
 * - `declined`: only with `ifFree`. Nothing of the batch is written or locked.
 * - `failed`: as for other statements. Above READ COMMITTED also if a row with `isUnchanged` has changed.
 *
 * Only in the process of the gateway.
 */
export interface Ingest {
  readonly type: "ingest";
  readonly batch: IngestBatch;
  /**
   * The snapshot at which the statement has read the rows. At READ COMMITTED and with `isLatest`, it is required if a
   * row has `isUnchanged`. Otherwise that rule refers to the transaction's snapshot.
   */
  readonly at?: Timestamp | undefined;
  /** The snapshot is the statement's own, so changed rows are reported at every level. */
  readonly isLatest?: boolean;
  /** It declines if a row is busy or has changed, instead of waiting. `test` keeps no row in any case. */
  readonly ifFree?: "keep" | "test";
  /** For each row that is locked by another transaction; default: the transaction's `lockMs`. */
  readonly waitMs?: number;
}

/** From `ingest-writer.ts`. Plain data, so another thread may build it. */
export interface IngestBatch {
  readonly segment: Uint8Array;
  /** False if it only deletes and locks: then it is accepted on a full disk. */
  readonly addsData: boolean;
}

export type StepResult = StatementResult | { readonly type: "done" };

export interface WriteStatement extends PlainWrite {
  /** Waits for the row's lock now, so that the commit cannot fail because of it. Default: the first commit wins. */
  readonly locks?: boolean;
  /** Only if the key does not exist: otherwise the whole statement writes nothing and returns `exists`. */
  readonly ifAbsent?: boolean;
}

/**
 * `isLatest`: the statement sees rows as they are now, as if it belonged to a transaction at READ COMMITTED, and the
 * snapshot of its own transaction stays. A caller that writes these rows must lock them first: then the commit compares
 * with the version under the lock, and not with the snapshot.
 * Only in the process of the gateway.
 */
export type Statement = ByteLimit &
  UndecidedLimit &
  (
    | {
        readonly type: "read";
        readonly keys: readonly Uint8Array[];
        /** READ COMMITTED: the timestamp of an earlier read, because one SQL statement makes several calls. */
        readonly at?: Timestamp;
        /** How many of its own writes the read sees, for cursors; default: all. Only in the gateway's process. */
        readonly written?: number;
        readonly isLatest?: boolean;
        readonly lock?: LockStrength;
        /**
         * If one of the keys has a value, the locks that this read has taken are released. At READ COMMITTED the result
         * may be `declined`: then no lock is kept either, and the caller reads again (lock-order/on-conflict).
         * Only in the process of the gateway.
         */
        readonly unlocksIfFound?: boolean;
        /**
         * The read does not wait for a lock. The result is `declined`, and no new lock is kept, unless one request to
         * each tablet grants them all. Only in the process of the gateway.
         */
        readonly isIfFree?: boolean;
        /** For each lock; default: the transaction's `lockMs`. */
        readonly waitMs?: number;
      }
    | {
        readonly type: "scan";
        readonly range: KeyRange;
        readonly reverse: boolean;
        readonly limit: number;
        /** READ COMMITTED: the timestamp of the scan's first page, for its next pages. */
        readonly at?: Timestamp;
        /** As for `read`. */
        readonly written?: number;
        readonly isLatest?: boolean;
        readonly lock?: LockStrength;
        readonly waitMs?: number;
        /**
         * The result has `timestamps`. Only in the gateway's process, without `lock`, and for a range in which the
         * transaction has not written.
         */
        readonly withTimestamps?: boolean;
      }
    /** `at` and `written`: as for `read`. Only in the gateway's process. */
    | (RangeScans & {
        readonly type: "scan-ranges";
        readonly at?: Timestamp;
        readonly written?: number;
        readonly isLatest?: boolean;
      })
    /**
     * The next part of a scan, processed by a pushed-down program at the tablet (`tablet/row-programs.ts`). `at` and
     * `written` come from an earlier page. Only in the gateway's process.
     */
    | {
        readonly type: "compute";
        readonly range: KeyRange;
        readonly program: Uint8Array;
        readonly at: Timestamp;
        readonly written: number;
        readonly isLatest?: boolean;
      }
    /** Locks without taking a snapshot. As the first statement it ensures that the snapshot is newer than the locks. */
    | {
        readonly type: "lock";
        readonly keys: readonly Uint8Array[];
        readonly strength: LockStrength;
        readonly waitMs?: number;
        /** As for `read`. Only in the process of the gateway. */
        readonly isIfFree?: boolean;
        /** lock-table/yields, in whole milliseconds. Only in the process of the gateway. */
        readonly turnMs?: number;
      }
    /**
     * Locks rows that were read, and says what happened to each. At the higher levels a row that has changed fails the
     * transaction.
     * Only in the process of the gateway.
     */
    | {
        readonly type: "lock-rows";
        readonly keys: readonly Uint8Array[];
        readonly strength: LockStrength;
        readonly waitMs: number;
        /** READ COMMITTED: the snapshot of the statement that has read the rows. */
        readonly at: Timestamp;
        /** SKIP LOCKED: a row that another transaction has locked is `busy`, and does not fail the statement. */
        readonly skipsLocked: boolean;
        readonly isLatest?: boolean;
        /** With `key-share`: a row is `changed` only by a write of strength `update`, such as a deletion. */
        readonly ignoresWeakWrites?: boolean;
        /** One more key, which is locked `key-share` before the others. Its state comes last. */
        readonly shared?: Uint8Array | undefined;
      }
    /**
     * READ COMMITTED: the newest values of rows that are locked in the same step, or written by this transaction. It
     * needs no snapshot (`gateway/locked-read.ts`). The result is `values`, or `declined`: then the caller reads and
     * locks as usual. Only in the process of the gateway.
     */
    | {
        readonly type: "locked-read";
        /** Each key once. */
        readonly keys: readonly Uint8Array[];
        /** The precondition. The tablet of the rows checks it, if it has the key. */
        readonly guard: Guard;
        /**
         * Covers the guard and `shared`, so the rows may be in any one tablet. If the result has `at`, the caller must
         * check the lease at that timestamp before the client sees the values.
         */
        readonly lease?: Lease | undefined;
        /** `shared` is one more key, locked `key-share`. Undefined: only the transaction's own writes are read. */
        readonly lock: { readonly shared: Uint8Array; readonly strength: RowLockStrength } | undefined;
        /** 0: the result is `declined` if a row is locked by another transaction. */
        readonly waitMs: number;
        /** True if the client sees the values, or data derived from them, before the commit. */
        readonly isClientVisible: boolean;
      }
    | {
        readonly type: "write";
        readonly writes: readonly WriteStatement[];
        /** Only in the process of the gateway. */
        readonly waitMs?: number;
      }
  );

/** For the rows that a statement reads while their writer's outcome is not known. Only in the gateway's process. */
export interface UndecidedLimit {
  /** A longer wait for such a row is a lock timeout. Default: as for the statement's locks, if it takes any. */
  readonly undecidedMs?: number | undefined;
  /** READ COMMITTED: after a short wait it reads the version before. The row is then `busy` or `changed` if locked. */
  readonly skipsUndecided?: boolean | undefined;
}

export interface ByteLimit {
  /**
   * Bounds the values that the statement loads into the gateway. A scan ends after the row that exceeds it
   * (`isTruncated`).
   * Other statements are rejected with `TOO_MANY_BYTES`, and keep their locks. Only in the process of the gateway.
   */
  readonly bytesMax?: number;
}

/** `changed`: the row was written or deleted after the snapshot. It is locked now, so it cannot change again. */
export type RowLockState = "locked" | "changed" | "busy";

export type Row = readonly [key: Uint8Array, value: Uint8Array];

export interface RowPage {
  readonly rows: readonly Row[];
  /** The remaining range. */
  readonly rest: KeyRange | undefined;
}

export type StatementResult =
  /** One value for each key of the statement. */
  | {
      readonly type: "values";
      readonly values: readonly (Uint8Array | undefined)[];
      /** The snapshot timestamp, for the next calls of the same statement. */
      readonly at?: Timestamp;
      /** Number of writes that the transaction had made. Absent: none. */
      readonly written?: number;
    }
  /** `at`: the snapshot timestamp of the rows, for the next page. `written`: as for values. */
  | {
      readonly type: "rows";
      readonly rows: readonly Row[];
      readonly at: Timestamp;
      readonly written?: number;
      /** `bytesMax` has ended the page, so the range may have more rows although there are fewer than `limit`. */
      readonly isTruncated?: true;
      /** The commit timestamp of each row, if the scan has `withTimestamps`. */
      readonly timestamps?: readonly Timestamp[];
    }
  | RangePages
  /** `page` undefined: the program did not run, and the caller scans the rows themselves. */
  | { readonly type: "computed"; readonly page: RowPage | undefined }
  | { readonly type: "locked" }
  | { readonly type: "declined" }
  /** One for each key of `lock-rows`, and for `shared`. */
  | { readonly type: "row-locks"; readonly states: readonly RowLockState[] }
  | { readonly type: "written" }
  /** `changed`: in key order, the rows with `isUnchanged` that were written or deleted after `at`. */
  | { readonly type: "ingested"; readonly changed: readonly Uint8Array[] }
  | { readonly type: "exists"; readonly key: Uint8Array }
  /** Nothing was done, and the transaction continues. */
  | { readonly type: "rejected"; readonly why: string }
  /** The transaction has failed. It has ended unless `isRecoverable`, by a rollback to the last savepoint. */
  | { readonly type: "failed"; readonly outcome: TransactionOutcome; readonly isRecoverable: boolean };

/** The reason why a transaction must be retried. */
export type RetryReason =
  /** A key that it read, locked or wrote has changed. */
  | "changed"
  /** Another transaction was about to write there. */
  | "intent"
  /**
   * Another node ended it because its gateway was unresponsive, or it began before the horizon of garbage collection.
   */
  | "forbidden"
  /** It repeatedly lost conflicts with other transactions. */
  | "contention"
  /** A tablet did not accept its work in time. */
  | "unavailable"
  /** A tablet's leader has no free disk space for its writes. An immediate retry does not help. */
  | "disk-full";

export type AbortReason =
  | { readonly type: "deadlock"; readonly with: readonly TransactionId[] }
  | { readonly type: "lock-timeout"; readonly holders: readonly TransactionId[] }
  | { readonly type: "statement-timeout" }
  | { readonly type: "rollback" };

/**
 * How a transaction ends, as reported to its client: `retry` has certainly not happened and never will; `unknown` may
 * or may not have happened. PostgreSQL distinguishes the same two cases, as 40001 and 40003.
 */
export type TransactionOutcome =
  /** `at`: the timestamp of all its writes; for a read-only transaction, its snapshot. */
  | { readonly type: "committed"; readonly at: Timestamp }
  /** `isDuplicate`, for SQL: another transaction inserted a key that this one wrote `ifAbsent` without a lock. */
  | { readonly type: "retry"; readonly why: RetryReason; readonly isDuplicate?: boolean }
  | { readonly type: "aborted"; readonly why: AbortReason }
  | { readonly type: "unknown" };

/**
 * `locked`: another transaction has a conflicting lock. The caller may `wait`, `leave`, or skip the row and continue.
 * `written`: another transaction is committing a row that is read. The caller may `wait` or `leave`.
 * `general`: the caller must `leave`.
 */
export type Stop = "locked" | "written" | "general";

/** undefined: the key has no value. The bytes are shared and must not be modified. */
export type LocalValue = Uint8Array | undefined | Stop;

/**
 * `ready`: the caller continues. `general`: the statement was undone, as by `leave`. An outcome: the transaction has
 * ended, or failed as after a step. An error: as from `PlainTransaction.run` and `commit`.
 */
export type Resumption = "ready" | "general" | TransactionOutcome | AlthingError;

/** Never called synchronously by the method that it is passed to. */
export type Resume = (resumption: Resumption) => void;

/**
 * A transaction at its tablets' leader, in the process of its client (`local/`). A statement calls `begin`, then reads,
 * locks and puts, all synchronously, and ends with `finish`, `commit` or `leave`. A call that cannot be served returns
 * a `Stop`. The transaction has then not failed.
 */
export interface LocalCalls {
  /** Begins a statement. False: the caller runs it through the steps of `PlainTransaction`. */
  begin(): boolean;
  /** As the step `lease`. False: the caller locks the key itself, or leaves. */
  useLease(use: LeaseUse): boolean;
  /** The statement's snapshot, which is taken if there is none. `finish` proves it. */
  snapshot(): Timestamp | "general";
  /** The value at the snapshot. All calls see every earlier `put`, also those of the running statement. */
  read(key: Uint8Array): LocalValue;
  /** The first `limit` rows at the snapshot. Fewer: the range has no more. */
  scan(range: KeyRange, reverse: boolean, limit: number): readonly Row[] | Stop;
  /**
   * Locks a row and returns its newest value, which is also that of the snapshot if there is one, unless the strength
   * is `key-share`. A missing row is read and not locked.
   */
  lockRow(key: Uint8Array, strength: LockStrength): LocalValue;
  /** Locks a key whether it has a value or not, and returns its newest value. */
  lockKey(key: Uint8Array, strength: LockStrength): LocalValue;
  /** Locks a key for an insert. If it has a value, returns that and takes no lock. */
  reserve(key: Uint8Array): LocalValue;
  /** As `TransactionService.drawTickets`. `finish` or `commit` proves them. undefined: the caller leaves. */
  draw(request: DrawRequest): Tickets | undefined;
  /**
   * Proves the tickets of a statement that was undone, for its next run. True: they are proved. Otherwise `resume` is
   * called, with `general` if the caller has to forget them.
   */
  proveTickets(resume: Resume): boolean;
  /** Buffers a write; undefined deletes. `isNew`: as in `PlainWrite`. The caller has checked the sizes. */
  put(key: Uint8Array, value: Uint8Array | undefined, strength: Write["strength"], isNew?: boolean): void;
  /**
   * After `locked` or `written`: undoes the statement's writes and waits, for a lock at most `waitMs`. After `ready`
   * the caller runs the statement again, without `begin`, and gets a new snapshot at READ COMMITTED. Its locks are
   * kept, unless that run ends or waits without having requested them.
   */
  wait(waitMs: number, resume: Resume): void;
  /** Undoes the statement's writes and locks. The caller may run it through the steps of `PlainTransaction`. */
  leave(): void;
  /**
   * Ends a statement. True: its client may get the response now. Otherwise `resume` is called.
   * `showsValues` is false only if the response says no more than that rows were found, locked and written. An error
   * that a value may have caused shows values.
   */
  finish(showsValues: boolean, resume: Resume): boolean;
  /**
   * Commits, between statements or in place of `finish`. `general` is possible only in place of `finish`, and then the
   * transaction is still open. `done` is never called synchronously, and never with `ready`.
   */
  commit(done: Resume): void;
}
