/**
 * The storage contract for runs: their entries, inboxes and owners. It is implemented for Althing's keyspace, for
 * PostgreSQL and for tests.
 * Source  Gray & Cheriton 1989 (Leases); Kleppmann 2016: a holder may be paused, so the storage must check a fence.
 *
 * A process that executes runs is a **worker**. It joins under a unique id and sends heartbeats. Any worker that sees
 * no heartbeat from it for a whole lease ends it. An ended worker is fenced, whether or not it knows:
 *
 * saga-journal/fenced. `write` checks in its transaction that the worker was not ended, so each run has one writer.
 * saga-journal/stable-owner. A worker loses a run only after the worker has been ended, or by releasing the run itself.
 * saga-journal/atomic-write. A write is atomic for each run, and idempotent.
 * saga-journal/signal-once. A signal is removed from the inbox by the write that records it. So it is received once.
 * saga-journal/wake. An evicted run is not claimable until a message or `admit` wakes it. An eviction that has not seen
 *     every message of the inbox leaves the run claimable instead.
 * saga-journal/cancel-unstarted. A cancellation ends a run that has no owner and no entries, so it needs no worker that
 *     has the saga. A concurrent claim either finds that the run has ended, or gets the run with the cancellation.
 * saga-journal/children-first. A run is deleted no earlier than its children and their descendants. A new run with its
 *     id would otherwise take them for its own.
 */
import type { DatabaseTransaction } from "../database/database-transaction.ts";
import type { JsonCompatible } from "../database/value-codec.ts";
import type { Attributes } from "./attributes.ts";
import type { JsonValue } from "./entry.ts";
import type { RunStatus } from "./run/run-events.ts";
import type { SharedRows } from "./shared-rows.ts";
import type { StoredUpdate, UpdatesQuery } from "./updates.ts";

/** The immutable fields of a run. */
export interface RunHeader {
  readonly id: string;
  readonly saga: string;
  readonly version: number;
  readonly input: JsonValue;
  /** Differs between two runs with the same id. See `randomPartOf` and `instanceOf`. */
  readonly seed: string;
  readonly createdMs: number;
  /** The queue that must admit the run before it starts. */
  readonly queue?: string | undefined;
  /** Runs with one key start in order, under the key's limits. Without a queue: one at a time, for each saga. */
  readonly key?: string | undefined;
  /** Its queue admits runs with a higher priority first. Absent: 0. */
  readonly priority?: number | undefined;
  /** The wall time before which the run does not start. */
  readonly startMs?: number | undefined;
  /** The run that waits for this one as its child. */
  readonly parent?: string | undefined;
  /** Its place in a chain of runs, if a SQL step has started it or its parent (`chain-depth.ts`). */
  readonly depth?: number | undefined;
  /** The user who started the run through a node. Absent: a worker or an embedded node started it. */
  readonly startedBy?: string | undefined;
  /** The trace context of its start (`tracing.ts`). */
  readonly traceparent?: string | undefined;
  /** The starter has not validated the input, so the worker does (`run/unchecked-input.ts`). Only in the keyspace. */
  readonly isUnchecked?: true | undefined;
}

/** The version of a run whose starter has named none. The first worker that claims it sets its own highest one. */
export const LATEST_VERSION = 0;

export const SEED_MARK = "~";
/** The part of the seed that `ctx.random()` uses. A fork inherits it, and appends its own suffix. */
export const randomPartOf = (seed: string): string => seed.split(SEED_MARK, 1)[0] ?? seed;

/**
 * Distinguishes two runs that have the same id, one after the other. A child run has the instance of its parent.
 */
export const instanceOf = (seed: string): string => seed.slice(seed.lastIndexOf(SEED_MARK) + 1);

/** The idempotency key of a step. The key of its compensation appends `UNDO_SUFFIX`. */
export const stepKey = ({ id, seed }: Pick<RunHeader, "id" | "seed">, path: string): string =>
  `${id}/${instanceOf(seed)}/${path}`;
export const UNDO_SUFFIX = "/undo";

export interface RunState {
  readonly status: RunStatus;
  /** The result of a completed run, or the failure of an aborted one. */
  readonly data: JsonValue;
  /** The reason why the run is parked, stuck or being compensated. */
  readonly note: string | undefined;
  /** The worker that owns the run, or "" if there is none. */
  readonly owner: string;
  /** The run only waits, and was evicted from its worker. It wakes up at this wall time, or with a message. */
  readonly wakeMs?: number | undefined;
  /** Workers that crashed while they owned the run, since its last status change. Absent: 0. */
  readonly crashes?: number | undefined;
  /** The level at which the run executes as a suspect of those crashes (`engine/crash-recovery.ts`). Absent: 0. */
  readonly isolation?: number | undefined;
  /** What the run has set with `ctx.setAttributes`. Absent: none. Only its owner changes them. */
  readonly attributes?: Attributes | undefined;
}

export interface RunView extends RunHeader, RunState {}

export interface InboxMessage {
  readonly id: string;
  /**
   * `signal` is for the program, `corrupt` is unreadable, and `wake` only ends an eviction. The rest are commands;
   * `retry` skips the backoff.
   */
  readonly type: "signal" | "cancel" | "skip" | "pause" | "retry" | "wake" | "corrupt";
  /** The signal's name, the reason, or the path of the step. */
  readonly name: string;
  readonly data: JsonValue;
  readonly sentMs: number;
  /** The sender, as a node has authenticated it. Absent: the message did not pass through a node's API. */
  readonly user?: string | undefined;
}

export interface ClaimedRun extends RunView {
  /** Strings from `joinEntries`, in order. */
  readonly entries: readonly string[];
  readonly messages: readonly InboxMessage[];
}

/** A worker's update to one run. */
export interface JournalChange {
  readonly id: string;
  /** Set if this write creates the run. The run and all its changes are rejected if another run has the id. */
  readonly header?: RunHeader | undefined;
  /** The id was generated randomly for this run, so it is unique. */
  readonly isNewId?: boolean | undefined;
  /** The number of the first entry. The numbers of a run have no gaps. */
  readonly from: number;
  /** A string from `joinEntries`, or "" for no entries. */
  readonly entries: string;
  readonly received: readonly string[];
  readonly status?: Omit<RunState, "owner"> | undefined;
  /** The updates that these entries record. */
  readonly updates?: readonly StoredUpdate[] | undefined;
  /** The wall time at which the run ended. */
  readonly endedMs: number | undefined;
  /** With `endedMs`: the wall time from which the run may be deleted. Absent: `Purge.endedMs` decides. */
  readonly expiresMs?: number | undefined;
  /** The worker releases the run: it has ended, waits for an operator, or is evicted. */
  readonly releases: boolean;
  /** Shared rows that change with the status. */
  readonly writes?: readonly RowWrite[] | undefined;
  /** Requires `status` and `releases`. */
  readonly eviction?: Eviction | undefined;
}

/** Without a value, the row is deleted. */
export interface RowWrite {
  readonly key: string;
  readonly value?: string;
}

export interface Eviction {
  /** From `storedTime`. The journal adds a timer to the due list, unless it is `TIME_MS_MAX`. */
  readonly wakeMs: number;
  /** Ids of the messages that the run has seen and has left in its inbox. */
  readonly seen: readonly string[];
}

/** Runs to make claimable. Those in another state are skipped. */
export interface Admission {
  /** `queued` runs. */
  readonly begun?: readonly string[];
  /** Evicted runs whose `wakeMs` is at most `nowMs`. */
  readonly woken?: readonly string[];
  readonly nowMs?: number;
  /** Notifies the workers even if no run becomes claimable, because a due list has a new entry. */
  readonly notifies?: boolean;
}

/** An ended run that a purge is about to delete. */
export interface DueRun extends Pick<RunHeader, "id" | "saga" | "seed" | "parent"> {
  readonly hasExpiry: boolean;
}

/** Which ended runs to delete. The times are whole numbers. */
export interface Purge {
  /** Runs that expire before this time are due. */
  readonly nowMs: number;
  /** So are runs without an expiry that ended before this time. */
  readonly endedMs: number;
  /** The new expiry of a due run that has children (saga-journal/children-first). */
  readonly recheckMs: number;
  /** Resolves with a new expiry for a due run that must stay. Like `recheckMs`, it is not before `nowMs`. */
  keepsUntil(run: DueRun): Promise<number | undefined>;
}

/** Which runs a worker can execute. */
export interface Served {
  readonly saga: string;
  readonly version: number;
}

/** An unowned run. */
export interface Waiting extends Served {
  readonly id: string;
}

export interface WorkerView {
  readonly id: string;
  /** Changes with each heartbeat. Negative: the worker owns no run, and sends heartbeats rarely. */
  readonly beat: number;
  readonly isEnded: boolean;
}

export interface PollResult {
  readonly workers: readonly WorkerView[];
  /** This worker's runs that have new inbox messages. */
  readonly signaled: readonly string[];
  /** Runs without an owner that this worker could execute. */
  readonly free: readonly string[];
}

/** A notification from the journal. It is a hint and may be lost, so listeners also poll, at a lower rate. */
export type JournalNotification =
  /** There are unowned runs or new inbox messages. */
  | { readonly type: "work" }
  /** The run may have ended or been parked. Sent once for each `await`. */
  | { readonly type: "ended"; readonly run: string }
  /** The journal has skipped a row that it cannot read. */
  | { readonly type: "corrupt"; readonly what: string }
  /** Notifications may have been lost. */
  | { readonly type: "gap" };

/** Makes a suspended run `running` or `queued`, atomically with shared rows. It may be retried, or throw to abort. */
export interface Resumption {
  (rows: SharedRows, status: RunStatus, header: RunHeader): Promise<Omit<RunState, "owner">>;
  /** Identifies the function, so that a node can execute it for a client. */
  readonly reason?: "operator" | "cancel";
}

/** The part of a journal that the handle of a run uses. */
export type RunStore = Pick<Journal, "payloadMax" | "views" | "entries" | "updates" | "deployed" | "send" | "resume">;

/** Methods fail with AlthingError SESSION_EXPIRED when the calling worker has been ended. */
export interface Journal {
  /** The size limit of an input, result or signal, in characters. */
  readonly payloadMax: number;
  /** `served`: the saga versions that the worker has registered. Default: none. */
  join(worker: string, served?: readonly Served[]): Promise<void>;
  /** Returns the versions registered by workers that were not ended. */
  deployed(): Promise<readonly Served[]>;
  /** Returns one run for each saga version that has unowned runs. */
  waiting(): Promise<readonly Waiting[]>;
  /** `wasIdle`: the worker was idle, and other workers must monitor it again. */
  beat(worker: string, beat: number, wasIdle?: boolean): Promise<void>;
  poll(worker: string, served: readonly Served[], limit: number): Promise<PollResult>;
  /**
   * Ends a worker: the caller itself, or an expired one. It keeps its runs until `release`. With `beat`, it is ended
   * only if that is still its last heartbeat: a stalled worker may just have sent another. Resolves with whether it has
   * ended. An end with `beat` is a crash, which `release` counts for each run; one without is a graceful shutdown.
   */
  end(worker: string, beat?: number): Promise<boolean>;
  /**
   * Releases up to `limit` runs of an ended worker, and deletes the worker with the last. Resolves with true if nothing
   * is left to release. That includes a live worker: a repeated `join` can revive one that was deleted.
   */
  release(worker: string, limit: number): Promise<boolean>;
  /**
   * Assigns to the worker those runs that are still unowned. Thousands of histories could exhaust memory, so one call
   * returns only about `charsMax` characters at most (default `CLAIMED_CHARS_MAX`). The worker calls again for the
   * rest, until the result is empty. Fails with `HomeUnavailable` if the worker now owns some of the runs, but none of
   * their histories can be read.
   */
  claim(worker: string, runs: readonly string[], charsMax?: number): Promise<readonly ClaimedRun[]>;
  /** Resolves with the ids of new runs whose id is taken. `isRetry`: a retry after an unknown outcome. */
  write(worker: string, changes: readonly JournalChange[], isRetry?: boolean): Promise<readonly string[]>;
  /** Creates an unowned run, together with its rows in a queue if it must wait. False: its id is taken. */
  create(header: RunHeader): Promise<boolean>;
  /** Like `create`. If present, the engine starts every run with it. */
  readonly start?: (header: RunHeader) => Promise<boolean>;
  /** Starts a run if `tx` commits. Resolves with the run that has its id, if any. Absent: it is not in a keyspace. */
  startIn?(tx: DatabaseTransaction<unknown>, header: RunHeader, isNewId: boolean): Promise<RunHeader | undefined>;
  /**
   * Keeps a pending message with the same id. Fails with AlthingError NOT_FOUND, or CONFLICT if the run has ended,
   * except for the retry of a cancellation, which may have ended it (saga-journal/cancel-unstarted). Also
   * fails with CONFLICT if the message is a decision, and differs from the pending one (saga-approval/one-per-request),
   * and with QUOTA_EXCEEDED (saga-inbox/bounded).
   */
  send(run: string, message: InboxMessage): Promise<void>;
  /** New messages of a run that the worker owns. */
  inbox(worker: string, run: string): Promise<readonly InboxMessage[]>;
  /** The names of the signals that the run has not received, in send order. It changes nothing. */
  pendingSignals(run: string): Promise<readonly string[]>;
  /** One view for each id, or undefined if there is no such run. `isBrief`: long inputs and results may be omitted. */
  views(runs: readonly string[], isBrief?: boolean): Promise<readonly (RunView | undefined)[]>;
  /**
   * Commits the writes of `work` in the journal's own database, together with its result. A second call for the same
   * path returns that result. `signal` rolls it back. Absent: the journal has no database for programs.
   */
  once?(
    worker: string,
    run: string,
    path: string,
    work: (tx: DatabaseTransaction<JsonCompatible>) => unknown,
    signal?: AbortSignal,
  ): Promise<unknown>;
  /** A transaction on rows that all processes share: for locks and queues. */
  share<T>(work: (rows: SharedRows) => Promise<T>): Promise<T>;
  /** Like `share`, and makes the runs that `work` returns claimable in the same transaction. */
  admit(work: (rows: SharedRows) => Promise<Admission>): Promise<void>;
  /** Deletes entries made obsolete by the checkpoint at entry number `before`. Some may remain. */
  trim(run: string, before: number): Promise<void>;
  /**
   * Deletes or postpones one batch of runs that are due. Resolves with whether there may be more. Fails with
   * `HomeUnavailable` when only runs that cannot be read are left.
   */
  purge(purge: Purge, limit: number): Promise<boolean>;
  /** Reads the clock of the journal's database, in milliseconds since 1970. Absent: it has none. */
  now?(): Promise<number>;
  /** The time of a restore whose hold is not released yet (`journals/restore-mark.ts`), or 0. */
  restoredMs?(): Promise<number>;
  /** Whether new schedules begin paused (saga-branch/paused-schedules). Absent: they do not. */
  pausesSchedules?(): Promise<boolean>;
  /** The whole journal of a run, in order. */
  entries(run: string): Promise<readonly string[]>;
  /** One page of the updates that a run has published, in order. Empty if there is no such run. */
  updates(run: string, query: UpdatesQuery): Promise<readonly StoredUpdate[]>;
  /** Makes a suspended run claimable, or applies `decide`. Fails with NOT_FOUND, or CONFLICT for another status. */
  resume(run: string, decide?: Resumption): Promise<void>;
  /** Lists runs in id order, after `from`. Only the last page is short. Long inputs and results may be omitted. */
  list(options: { readonly from?: string; readonly limit: number }): Promise<readonly RunView[]>;
  /** Subscribes to notifications. If absent, callers must poll. */
  listen?(listener: (notification: JournalNotification) => void): void;
  /** True if work notifications are sent since the last poll, so workers poll less often. Default false. */
  readonly notifiesOfWork?: boolean;
  /** Requests a notification when each of these runs ends. Resolves with false if the caller must poll. */
  await?(runs: readonly string[]): Promise<boolean>;
  stopAwaiting?(run: string): void;
  /** Called by the engine that was given the journal. */
  close?(): Promise<void>;
}
