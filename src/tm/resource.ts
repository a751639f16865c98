/**
 * The contract between the transaction manager and a resource: a database or service that takes part in transactions.
 * Source  X/Open XA 1991, chapter 5; the witness row is design/transactions.md#transaction-managers.
 *
 *     begin → the application's work → prepare → commit | rollback
 *                                    → commitOnePhase → (after a failure) rollback, which reports what happened
 *                                    → rollback
 *
 * `commit`, `rollback` and `recover` are also called by other processes, at any time, repeatedly and concurrently.
 */
import type { Xid } from "./xid.ts";

type MaybePromise<T> = T | PromiseLike<T>;

/** The options of every call to a resource. */
export interface CallOptions {
  /** Aborts when the manager no longer waits for the call. */
  readonly signal: AbortSignal;
}

/** The options of `Resource.begin`. */
export interface BeginOptions extends CallOptions {
  /** The time until the transaction's deadline. Lock waits, and a branch that is never prepared, must end by then. */
  readonly timeoutMs: number;
}

/** `read-only`: the branch has changed nothing and has ended, so it needs no second phase. */
export type Vote = "prepared" | "read-only";

/**
 * How a branch has ended.
 * - `committed`: it was prepared, and then committed.
 * - `committed-one-phase`: `commitOnePhase` has committed it.
 * - `rolled-back`: nothing of it is committed. For a resource with witness rows: it is neither prepared nor witnessed.
 * - `mixed`, `unknown`: the resource has ended it on its own, in part or with a result that it cannot determine.
 */
export type BranchState = "committed" | "committed-one-phase" | "rolled-back" | "mixed" | "unknown";

/** A branch that `Resource.recover` has found. */
export interface PreparedBranch {
  readonly xid: string;
  /** Milliseconds since 1970, for display. */
  readonly preparedAtMs?: number | undefined;
}

/** The xids from `from`, inclusive, to `to`, exclusive, compared bytewise. */
export interface XidRange {
  readonly from: string;
  readonly to: string;
}

/** A participant of transactions. `Client` is what `tx.use` returns. Only four methods are required. */
export interface Resource<Client = unknown> {
  /** For display, such as `postgres`. Default `custom`. */
  readonly kind?: string;
  /**
   * Checks the configuration, and returns the identity of the database: at most 200 characters, equal in all processes
   * and after a restart, and different for different databases. It is called before any other method, and retried
   * until it succeeds. An `AlthingError` CONFIG_INVALID fails the opening of the manager. Default: the resource's name.
   */
  identify?(options: CallOptions): MaybePromise<string>;
  /** Starts a branch. If it fails or is late, `rollback` follows. Without this method `tx.use` returns the xid. */
  begin?(xid: Xid, options: BeginOptions): MaybePromise<Client>;
  /**
   * Whether the branch has changed nothing so far. It is asked after the work, in transactions with several branches,
   * to find out whether a single writer remains. False is always safe, so avoid a round trip.
   */
  isReadOnly?(xid: Xid, options: CallOptions): MaybePromise<boolean>;
  /** Makes the branch durable, so that it can commit after a crash. No result means `prepared`. Throw to vote no. */
  prepare(xid: Xid, options: CallOptions): MaybePromise<Vote | undefined> | MaybePromise<void>;
  /**
   * Commits a prepared branch. If it is no longer prepared, returns how it has ended. No result means `committed`.
   * Throw if the result is uncertain: the call is retried until it succeeds.
   */
  commit(xid: Xid, options: CallOptions): MaybePromise<BranchState | undefined> | MaybePromise<void>;
  /**
   * Rolls back a branch in any state: in use by the application, with a call in flight, prepared, ended, or never
   * begun. If it has ended, returns how. No result means `rolled-back`. Throw if the result is uncertain.
   */
  rollback(xid: Xid, options: CallOptions): MaybePromise<BranchState | undefined> | MaybePromise<void>;
  /** Lists the prepared branches. It may include those of other managers, which are left alone. */
  recover(options: CallOptions): MaybePromise<Iterable<string | PreparedBranch>>;
  /**
   * Commits a branch that is not prepared. This requires a witness: in any process, `rollback` must afterwards return
   * `committed-one-phase`, and once `rollback` has returned `rolled-back`, this call must fail. It requires `identify`.
   */
  commitOnePhase?(xid: Xid, options: CallOptions): MaybePromise<void>;
  /**
   * Frees what this process holds for a branch, such as a connection, because its end is delayed or left to other
   * managers. A prepared branch must stay prepared. `commit` or `rollback` may still follow.
   */
  detach?(xid: Xid): void;
  /** Deletes the witnesses in a range. The manager no longer asks about these branches. */
  prune?(range: XidRange, options: CallOptions): MaybePromise<void>;
}

/** The resources of a manager, by name. */
export type Resources = Readonly<Record<string, Resource>>;

/** The type that `tx.use` returns for a resource. */
export type ClientOf<R> = "begin" extends keyof R
  ? R extends { begin?(xid: Xid, options: BeginOptions): infer Client }
    ? Awaited<Client>
    : never
  : Xid;
