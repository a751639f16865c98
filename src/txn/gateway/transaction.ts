/**
 * A transaction at its gateway, from its first statement to its end, as a state machine. It does one thing at a time.
 * Owns    whether the transaction is open, failed, committing or ended; savepoints; heartbeats for its locks.
 * Leaves  a statement to `statement-machine.ts`, what has been read, written and locked to `transaction-state.ts`, the
 *         commit to `coordinator.ts`, flushes and the commit of a large transaction to `../runs/`, deadlocks to
 *         `deadlock.ts`, and retrying the transaction to the client.
 * Source  Berenson et al. 1995 (isolation levels; snapshot isolation: the first to commit wins); PostgreSQL's
 *         documentation, chapter 13 (what each level shows).
 *
 * isolation/one-timestamp. A statement reads at one timestamp, and also sees what its own transaction wrote. READ
 *     COMMITTED takes a new timestamp for each statement. The higher levels take one at the first statement that reads
 *     or writes, and keep it.
 * isolation/no-lost-update. REPEATABLE READ never overwrites a version that is newer than its snapshot. SERIALIZABLE
 *     validates what it read instead, so it may overwrite a newer version of a key that it never read.
 * isolation/reads-validated. SERIALIZABLE validates every key and range that a statement read, including what was
 *     rolled back to a savepoint.
 * isolation/buffered-writes. Until the commit, writes stay at the gateway: tablets only get reads and lock requests. A
 *     full buffer is flushed before the next statement, to provisional runs that no other transaction reads. So a
 *     transaction that fails before its commit has changed nothing.
 * isolation/locked-value. READ COMMITTED returns a value that came with a lock only if the transaction keeps that lock
 *     until its end. A leader that was deposed, and does not know it yet, still grants locks and returns stale values;
 *     the commit detects that when it checks the lock. A client may never commit, so a locking read also has the leader
 *     prove its leadership (tablet-server/proved-grant). Under a savepoint the lock may be released before, so the
 *     statement reads the value.
 * isolation/key-exists. READ COMMITTED reports that a key locked for an insert exists only after it has read all keys
 *     that were locked since the last savepoint, and none has changed. In SQL that result is an error, so no commit
 *     checks these locks.
 * isolation/no-retry. READ COMMITTED never has to retry because of other transactions, if it locks the keys that it
 *     writes, waits for locks without a limit, and loses none of them. That is how SQL uses it.
 *
 * Without isolation/key-exists: an upsert of T1 locks the primary key 1, which is absent. The lock is lost with its
 * leader, and T2 inserts the row. T1 proceeds with the insert, finds T2's entry in another unique index, and reports a
 * duplicate instead of retrying.
 *
 * Why isolation/reads-validated includes what was rolled back: T1 sets a savepoint, reads a=1, and rolls back to the
 * savepoint. The application still knows that a was 1, and writes b because of it. If T2 changes a before T1 commits,
 * T1 must be retried.
 */
import { assert } from "../../base/assert.ts";
import { equalBytes } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { defaultLimits } from "../../config/limits.ts";
import { containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import type { OwnLocks } from "../deadlock.ts";
import { keysByTablet } from "../retried-request.ts";
import { FlushRun } from "../runs/flush-run.ts";
import { RunCoordinator } from "../runs/run-coordinator.ts";
import { portableChecksums } from "../runs/run-rows.ts";
import type { Routing } from "../tablet-link.ts";
import type { LockStrength, TabletResponse, TransactionId, Write } from "../tablet-protocol.ts";
import type {
  Ingest,
  LeaseUse,
  Preparation,
  Statement,
  StatementResult,
  TransactionOutcome,
} from "../transaction-service.ts";
import { defaultTxnLimits } from "../txn-limits.ts";
import {
  Coordinator,
  type CoordinatorEffect,
  type CoordinatorEvent,
  type CoordinatorOptions,
  defaultCoordinatorOptions,
  type SentCommit,
} from "./coordinator.ts";
import { LockTransfer } from "./lock-transfer.ts";
import { statementError } from "./statement-check.ts";
import type { StatementEffect } from "./statement-effects.ts";
import { StatementMachine } from "./statement-machine.ts";
import { type Savepoint, type StatementOptions, TransactionState } from "./transaction-state.ts";

export interface TransactionOptions extends StatementOptions {
  readonly commit: CoordinatorOptions;
  /** The heartbeat interval for tablets where it holds or requests locks. Several fit into their `lockTtlMs`. */
  readonly heartbeatMs: number;
  /** As in `PlainTransactionOptions`. */
  readonly hasOwnTimestamp?: boolean;
}

export const defaultTransactionOptions: TransactionOptions = {
  level: "serializable",
  lockMs: 5_000,
  statementMs: 30_000,
  commit: defaultCoordinatorOptions,
  limits: defaultTxnLimits,
  pageRowsMax: 1_024,
  readSpansMax: 1_000,
  heartbeatMs: 750,
  restartsMax: 16,
  bufferRowsMax: defaultLimits.writeBufferRowsMax,
  bufferBytesMax: defaultLimits.transactionBytesMax / 4,
  flushBytes: 1024 * 1024,
  kernels: portableChecksums,
  retryMs: 10,
  retryMsMax: 500,
};

export type TransactionEvent =
  | { readonly type: "statement"; readonly id: number; readonly statement: Statement | Ingest; readonly nowMs: number }
  /** With `preparation`, the commit ends after its first phase (PREPARE TRANSACTION). */
  | { readonly type: "commit"; readonly preparation?: Preparation | undefined; readonly nowMs: number }
  | { readonly type: "rollback" }
  /** Ends the running statement, and not the transaction. */
  | { readonly type: "cancel" }
  /** The client has stopped waiting: roll back, or during a commit report what is known, and still clean up. */
  | { readonly type: "abort"; readonly nowMs: number }
  /** Result of a `timestamp` effect, taken from the oracle after the effect was emitted. */
  | { readonly type: "timestamp"; readonly at: Timestamp; readonly nowMs: number }
  | { readonly type: "response"; readonly id: number; readonly response: TabletResponse; readonly nowMs: number }
  /** Replaces the locks under a lease by those of tablets. One `transferred` effect follows. */
  | { readonly type: "transfer" }
  | { readonly type: "stale-lock"; readonly key: Uint8Array }
  | { readonly type: "deadlock"; readonly cycle: readonly TransactionId[] }
  | { readonly type: "tick"; readonly nowMs: number };

export type TransactionEffect =
  | CoordinatorEffect
  | { readonly type: "transferred"; readonly isGranted: boolean }
  | { readonly type: "result"; readonly id: number; readonly result: StatementResult }
  /** The transaction no longer waits for the lock of this key: for `deadlock.ts`. */
  | { readonly type: "unblocked"; readonly key: Uint8Array };

/** `next`: what has waited for this flush. */
interface Running {
  readonly type: "running";
  readonly run: StatementMachine | FlushRun;
  readonly next: Statement | Ingest | StatementMachine | "commit" | undefined;
}

/** One of the coordinators. */
export interface Committer {
  readonly phase: string;
  step(event: CoordinatorEvent): readonly CoordinatorEffect[];
}

type Phase =
  | { readonly type: "open" }
  | Running
  /** Only a rollback to a savepoint can recover the transaction. */
  | { readonly type: "failed"; readonly outcome: TransactionOutcome }
  /** Its local commit is in the log of a tablet, or is part of a shared commit. */
  | { readonly type: "proposed" }
  | { readonly type: "committing"; readonly coordinator: Committer }
  | { readonly type: "ended"; readonly outcome: TransactionOutcome };

const NOTHING: readonly TransactionEffect[] = [];
const ENDED: readonly TransactionEffect[] = [{ type: "ended" }];
const OPEN: Phase = { type: "open" };
const PROPOSED: Phase = { type: "proposed" };

export class Transaction implements OwnLocks {
  readonly id: TransactionId;
  readonly #options: TransactionOptions;
  readonly #state: TransactionState;
  #phase: Phase = OPEN;
  /** Set by the first tick. A lock request counts as a heartbeat, so a short transaction sends none. */
  #heartbeatAtMs: number | undefined;
  #outcome: TransactionOutcome | undefined;
  #transfer: LockTransfer | undefined;
  #releasesSpare = false;
  /** The unanswered heartbeats to the tablet where a statement waits for a lock, and when the first was sent. */
  #unanswered: { readonly ids: Set<number>; readonly sinceMs: number } | undefined;
  /** The time of the last event that had one. */
  #nowMs = 0;
  /** Set while a transaction that has its outcome resolves its runs. After this time recovery does. */
  #cleanupUntilMs: number | undefined;

  constructor(id: TransactionId, routing: Routing, options: TransactionOptions = defaultTransactionOptions) {
    this.id = id;
    this.#options = options;
    this.#state = new TransactionState(id, routing, options);
    if (options.readBefore !== undefined) this.#state.readBefore(options.readBefore);
  }

  get isEnded(): boolean {
    return this.#phase.type === "ended" && this.#cleanupUntilMs === undefined;
  }

  /** True after the last flush, until the end of the commit. */
  get isCommitting(): boolean {
    return this.#phase.type === "committing" || this.#phase.type === "proposed";
  }

  /** Between statements, and not failed. */
  get isOpen(): boolean {
    return this.#phase.type === "open";
  }

  /** True once the transaction has begun to flush. */
  get isLarge(): boolean {
    return this.#state.runs !== undefined;
  }

  get phase(): string {
    const phase = this.#phase;
    if (phase.type === "running") return phase.run.stage;
    return phase.type === "committing" ? phase.coordinator.phase : phase.type;
  }

  get state(): TransactionState {
    return this.#state;
  }

  get readRanges(): readonly KeyRange[] {
    return this.#state.readRanges;
  }

  /** Returns the buffered writes, in key order. */
  written(): readonly Write[] {
    return this.#state.buffer.writes();
  }

  /** READ COMMITTED: records that the client has read at this timestamp, so a statement may continue at it. */
  hasRead(at: Timestamp): void {
    if (at > this.#state.newestSnapshot) this.#state.newestSnapshot = at;
  }

  useLease(use: LeaseUse): boolean {
    assert(this.#phase.type === "open", "a lease is used between statements", { phase: this.#phase.type });
    return this.#state.useLease(use);
  }

  /** True if the request belongs to no statement, and continues when one fails. */
  isTransfer(id: number): boolean {
    return this.#transfer?.has(id) === true;
  }

  savepoint(): Savepoint {
    assert(this.#phase.type === "open", "a savepoint is taken between statements", { phase: this.#phase.type });
    const savepoint = this.#state.savepoint();
    this.#state.savepoints.push(savepoint);
    return savepoint;
  }

  get lockPosition(): number {
    return this.#state.locks.position;
  }

  requestedLock(key: Uint8Array): LockStrength | undefined {
    return this.#phase.type === "running" ? this.#phase.run.requestedLock(key) : undefined;
  }

  /** deadlock/confirmed-edge. A commit also holds the keys that it writes. */
  conflict(key: Uint8Array, strength: LockStrength): "held" | "requested" | "none" {
    const phase = this.#phase;
    if (this.isCommitting || phase.type === "ended" || this.#state.blocks(key, strength)) return "held";
    const pending = phase.type === "running" ? phase.run.pendingLocks : [];
    if (pending.some((other) => equalBytes(other, key))) return "requested";
    // The gateway does not know which keys its runs hold.
    return this.#state.runs?.spans.some((span) => containsKey(span, key)) === true ? "held" : "none";
  }

  /** lock-order/spare-locks */
  abandonLocks(position: number): void {
    const saved = this.#state.savepoints.at(-1)?.locks ?? 0;
    if (this.#phase.type === "open" || this.#phase.type === "running")
      this.#state.abandonLocks(Math.max(position, saved));
  }

  /** lock-order/spare-locks. A running statement may be requesting one of them, so they go when it is done. */
  releaseSpareLocks(): readonly TransactionEffect[] {
    this.#releasesSpare = this.#phase.type === "running";
    return this.#phase.type === "open" ? this.#state.releaseSpareLocks() : NOTHING;
  }

  /** Releases the savepoint and all later ones. Changes made since are kept. */
  release(savepoint: Savepoint): void {
    this.#state.savepoints.length = this.#indexOf(savepoint);
  }

  /** Undoes the changes and releases the locks since the savepoint. The savepoint remains valid. */
  rollBackTo(savepoint: Savepoint): readonly TransactionEffect[] {
    const { type } = this.#phase;
    assert(type === "open" || type === "failed", "rolling back to a savepoint is done between statements", { type });
    this.#state.savepoints.length = this.#indexOf(savepoint) + 1;
    this.#phase = OPEN;
    return [...this.#state.undoWrites(savepoint), ...this.#state.dropLocks(savepoint.locks)];
  }

  /** Undoes the writes from a position on, and keeps all locks. undefined: it is not after the last savepoint. */
  undoWrites(writes: number): readonly TransactionEffect[] | undefined {
    assert(this.#phase.type === "open", "writes are undone between statements", { phase: this.#phase.type });
    const { savepoints, buffer, runs } = this.#state;
    if (!(writes >= (savepoints.at(-1)?.writes ?? 0) && writes <= buffer.position)) return undefined;
    return this.#state.undoWrites({ writes, sequence: runs?.sequenceOf(writes) ?? writes, locks: undefined });
  }

  step(event: TransactionEvent): readonly TransactionEffect[] {
    const phase = this.#phase;
    if ("nowMs" in event) this.#nowMs = event.nowMs;
    switch (event.type) {
      case "statement":
        return this.#statement(event.id, event.statement, event.nowMs);
      case "commit":
        this.#state.preparation = event.preparation;
        return this.#commit(event.nowMs);
      case "rollback":
        return this.#rollback();
      case "cancel":
        return phase.type === "running" && phase.next !== "commit" ? this.#ran(phase, phase.run.cancel()) : NOTHING;
      case "abort":
        if (phase.type === "proposed") return this.#end({ type: "unknown" });
        return phase.type === "committing" ? this.coordinated(phase.coordinator.step(event)) : this.#rollback();
      case "timestamp":
        if (phase.type === "committing") return this.coordinated(phase.coordinator.step(event));
        return phase.type === "running" ? this.#ran(phase, phase.run.timestamp(event.at, event.nowMs)) : NOTHING;
      case "response": {
        if (this.#unanswered?.ids.delete(event.id) === true && event.response.type === "done")
          this.#unanswered = undefined;
        if (this.#state.onUnlockResponse(event.id, event.response)) return NOTHING;
        const sends = this.#state.runs?.onResponse(event.id, event.response, event.nowMs);
        if (sends !== undefined) return [...sends, ...this.#afterRunRequest()];
        if (this.isTransfer(event.id)) {
          this.#transfer?.onResponse(event.id, event.response, event.nowMs);
          return this.#afterTransfer(NOTHING);
        }
        if (phase.type === "committing") return this.coordinated(phase.coordinator.step(event));
        const { id, response, nowMs } = event;
        return phase.type === "running" ? this.#ran(phase, phase.run.onResponse(id, response, nowMs)) : NOTHING;
      }
      case "transfer":
        return this.#startTransfer();
      case "stale-lock":
        return this.#state.restoreLocks([event.key]);
      case "deadlock":
        return this.#deadlock(event.cycle);
      case "tick":
        if (phase.type !== "committing") return this.#tick(event.nowMs);
        // A blocking commit may take longer than its tablets keep the locks of an unresponsive transaction.
        if (!this.isLarge && (this.#options.commit.isBlocking !== true || this.#outcome !== undefined))
          return this.coordinated(phase.coordinator.step(event));
        return [...this.#tick(event.nowMs), ...this.coordinated(phase.coordinator.step(event))];
    }
  }

  // Statements

  #statement(id: number, statement: Statement | Ingest, nowMs: number): readonly TransactionEffect[] {
    const phase = this.#phase;
    if (phase.type === "failed" || phase.type === "ended") {
      const isRecoverable = phase.type === "failed";
      return [{ type: "result", id, result: { type: "failed", outcome: phase.outcome, isRecoverable } }];
    }
    assert(phase.type === "open", "one statement at a time", { phase: phase.type });
    const state = this.#state;
    const why = statement.type === "ingest" ? undefined : statementError(statement, this.#options.limits);
    if (why !== undefined) return [{ type: "result", id, result: { type: "rejected", why } }];
    const flushes = statement.type === "ingest" ? state.hasUnflushed : state.isBufferFull;
    if (!flushes && state.runs?.isSettled !== false) return this.#start(id, statement);
    return this.#run(new FlushRun(id, { type: flushes ? "buffer" : "settle" }, state, nowMs), statement);
  }

  #start(id: number, statement: Statement | Ingest): readonly TransactionEffect[] {
    const [state, nowMs] = [this.#state, this.#nowMs];
    const run =
      statement.type === "ingest"
        ? new FlushRun(id, statement, state, nowMs)
        : new StatementMachine(id, statement, state, nowMs);
    return this.#run(run, undefined);
  }

  #run(run: Running["run"], next: Running["next"]): readonly TransactionEffect[] {
    const running: Running = { type: "running", run, next };
    this.#phase = running;
    this.#unanswered = undefined;
    return this.#ran(running, run.start(this.#nowMs));
  }

  #ran(running: Running, effects: readonly StatementEffect[]): readonly TransactionEffect[] {
    const { run, next } = running;
    const { runs } = this.#state;
    const all: TransactionEffect[] = [];
    for (const effect of effects) {
      if (effect.type === "done") {
        this.#phase = OPEN;
        if (this.#releasesSpare) all.push(...this.releaseSpareLocks());
        if (next === undefined) all.push({ type: "result", id: run.id, result: effect.result });
        else if (next instanceof StatementMachine) for (const each of this.#run(next, undefined)) all.push(each);
        else
          for (const each of next === "commit" ? this.#commit(this.#nowMs) : this.#start(run.id, next)) all.push(each);
      } else if (effect.type === "flush") {
        assert(run instanceof StatementMachine, "only a statement is interrupted by a flush");
        const flush = new FlushRun(run.id, { type: "buffer" }, this.#state, this.#nowMs);
        for (const each of this.#run(flush, run)) all.push(each);
      } else if (effect.type === "failed") for (const each of this.#fail(running, effect.outcome)) all.push(each);
      else if (effect.type !== "send") all.push(effect);
      else {
        const send = run instanceof StatementMachine ? run.limited(effect) : effect;
        all.push(runs === undefined ? send : runs.withOwnRows(send, run.visibleWrites));
      }
    }
    return all;
  }

  /** A discard or a resolve has a response. */
  #afterRunRequest(): readonly TransactionEffect[] {
    const phase = this.#phase;
    if (phase.type === "running" && phase.run instanceof FlushRun)
      return this.#ran(phase, phase.run.start(this.#nowMs));
    return this.#cleanupUntilMs === undefined ? NOTHING : this.#cleanUp();
  }

  #fail({ run, next }: Running, outcome: TransactionOutcome): readonly TransactionEffect[] {
    if (next === "commit") return this.#end(outcome, run.pendingLocks);
    const savepoint = this.#state.savepoints.at(-1);
    const isRecoverable = outcome.type === "aborted" && savepoint !== undefined;
    const result: StatementResult = { type: "failed", outcome, isRecoverable };
    const failed: TransactionEffect = { type: "result", id: run.id, result };
    if (!isRecoverable) return [failed, ...this.#end(outcome, run.pendingLocks)];
    const cancelled = run.cancelLockRequests();
    this.#phase = { type: "failed", outcome };
    // Only a rollback can follow, and other transactions may wait for the flushed rows.
    const discards = this.isLarge ? this.#state.undoWrites(savepoint) : NOTHING;
    return [...cancelled, failed, ...discards, ...this.#state.dropLocks(savepoint.locks)];
  }

  #deadlock(cycle: readonly TransactionId[]): readonly TransactionEffect[] {
    const phase = this.#phase;
    // If it no longer waits for a lock, the cycle is broken already.
    if (phase.type !== "running" || phase.run.stage !== "locking") return NOTHING;
    const others = cycle.filter((id) => id !== this.id);
    return this.#fail(phase, { type: "aborted", why: { type: "deadlock", with: others } });
  }

  #tick(nowMs: number): readonly TransactionEffect[] {
    const phase = this.#phase;
    const retries = this.#state.runs?.tick(nowMs) ?? NOTHING;
    if (this.#cleanupUntilMs !== undefined) return [...retries, ...this.#cleanUp()];
    this.#heartbeatAtMs ??= nowMs + this.#options.heartbeatMs;
    const heartbeats = nowMs >= this.#heartbeatAtMs ? this.#sendHeartbeats(nowMs) : NOTHING;
    const transfer = this.#transfer === undefined ? NOTHING : this.#afterTransfer(this.#transfer.tick(nowMs));
    const sends =
      phase.type === "ended" ? heartbeats : [...this.#state.retryLostUnlocks(), ...retries, ...transfer, ...heartbeats];
    if (phase.type !== "running") return sends;
    if (phase.run.stage !== "locking") this.#unanswered = undefined;
    // A wait for a lock may be long, but not one for a tablet that does not respond.
    const isSilent = nowMs - (this.#unanswered?.sinceMs ?? nowMs) >= this.#options.statementMs;
    return [...sends, ...this.#ran(phase, isSilent ? phase.run.cancel() : phase.run.tick(nowMs))];
  }

  /** Without heartbeats a tablet considers the gateway dead and releases the transaction's locks. */
  #sendHeartbeats(nowMs: number): readonly TransactionEffect[] {
    this.#heartbeatAtMs = nowMs + this.#options.heartbeatMs;
    const phase = this.#phase;
    const { locks, spareKeys, runs, routing, ids } = this.#state;
    const pending = phase.type === "running" ? phase.run.pendingLocks : [];
    const keys = [...locks.keys, ...spareKeys, ...pending, ...(runs?.heartbeatKeys() ?? [])];
    const awaited = pending[0] && routing.at(pending[0]).tablet;
    return keysByTablet(keys, routing).map(([anchor]) => {
      const [id, request] = [ids.next(), { type: "heartbeat", transaction: this.id, anchor } as const];
      if (routing.at(anchor).tablet === awaited) (this.#unanswered ??= { ids: new Set(), sinceMs: nowMs }).ids.add(id);
      return { type: "send", id, key: anchor, request };
    });
  }

  // Leased locks

  #startTransfer(): readonly TransactionEffect[] {
    const { type } = this.#phase;
    if (this.isCommitting || type === "ended" || this.#transfer !== undefined)
      return [{ type: "transferred", isGranted: type === "ended" }];
    this.#state.transferRead();
    this.#transfer = new LockTransfer(this.#state);
    return this.#afterTransfer(this.#transfer.start());
  }

  #afterTransfer(sends: readonly TransactionEffect[]): readonly TransactionEffect[] {
    const isGranted = this.#transfer?.isGranted;
    if (isGranted === undefined) return sends;
    this.#transfer = undefined;
    return [...sends, { type: "transferred", isGranted }];
  }

  /** The transaction commits under its lease, or needs no locks any more. Grants in flight are released. */
  #stopTransfer(): readonly TransactionEffect[] {
    const keys = this.#transfer?.keys;
    if (keys === undefined) return NOTHING;
    this.#transfer = undefined;
    return [...this.#state.releaseLeased(keys), { type: "transferred", isGranted: this.isEnded }];
  }

  // A local commit (`../local/local-transaction.ts`)

  /** True if the end of one entry leaves nothing to release. */
  get mayPropose(): boolean {
    return this.#phase.type === "open" && this.#transfer === undefined && !this.#state.hasSpareLocks;
  }

  get isProposed(): boolean {
    return this.#phase.type === "proposed";
  }

  proposed(): void {
    this.#phase = PROPOSED;
  }

  /** The tablet has released the locks. */
  applied(at: Timestamp): readonly TransactionEffect[] {
    const outcome = { type: "committed", at } as const;
    this.#phase = { type: "ended", outcome };
    return [{ type: "outcome", outcome }, { type: "ended" }];
  }

  /** The entry will never be applied. */
  reopen(): void {
    this.#phase = OPEN;
  }

  /** commit/probe-before-retry */
  probe(sent: SentCommit, nowMs: number): readonly TransactionEffect[] {
    const state = this.#state;
    const coordinator = new Coordinator(state.commitWork(), state.routing, this.#options.commit, state.ids);
    this.#phase = { type: "committing", coordinator };
    return this.coordinated(coordinator.step({ type: "start", nowMs, sent }));
  }

  get hasOwnTimestamp(): boolean {
    return this.#options.hasOwnTimestamp === true;
  }

  get commitOptions(): CoordinatorOptions {
    return this.#options.commit;
  }

  /** The coordinator has started. Its later effects go through `coordinated`. */
  committing(coordinator: Committer): void {
    this.#phase = { type: "committing", coordinator };
  }

  /** Ends a transaction that has nothing in any log. */
  fail(outcome: TransactionOutcome): readonly TransactionEffect[] {
    const phase = this.#phase;
    return phase.type === "ended"
      ? NOTHING
      : this.#end(outcome, phase.type === "running" ? phase.run.pendingLocks : []);
  }

  // Commit and rollback

  #commit(nowMs: number): readonly TransactionEffect[] {
    const phase = this.#phase;
    if (phase.type === "failed") return this.#end(phase.outcome);
    if (phase.type === "ended") return NOTHING;
    assert(phase.type === "open", "a commit comes after the last statement", { phase: phase.type });
    const state = this.#state;
    const { routing, ids, runs, buffer, preparation } = state;
    const isLarge = runs?.anchor !== undefined;
    const flushesAll = isLarge || state.isBufferFull || preparation !== undefined;
    if ((flushesAll && state.hasUnflushed) || runs?.isSettled === false)
      return this.#run(new FlushRun(0, { type: "buffer" }, state, nowMs), "commit");
    assert(isLarge || preparation === undefined, "a transaction locks its name before it prepares");
    // Without writes, SERIALIZABLE commits at its snapshot, and does not depend on its locks.
    if (isLarge && buffer.position === 0 && this.#options.level === "serializable" && preparation === undefined)
      return this.#end({ type: "committed", at: state.snapshot });
    const options = this.#options.commit;
    const coordinator = isLarge
      ? new RunCoordinator(state.commitWork(), runs, { routing, ids, options }, preparation)
      : new Coordinator(state.commitWork(), routing, options, ids);
    this.#phase = { type: "committing", coordinator };
    let started = this.coordinated(coordinator.step({ type: "start", nowMs }));
    if (this.#transfer !== undefined) started = [...this.#stopTransfer(), ...started];
    return this.#state.hasSpareLocks ? [...this.#state.releaseSpareLocks(), ...started] : started;
  }

  coordinated(effects: readonly CoordinatorEffect[]): readonly TransactionEffect[] {
    for (const effect of effects) if (effect.type === "outcome") this.#outcome = effect.outcome;
    if (effects.at(-1)?.type === "ended") {
      const outcome = this.#outcome;
      assert(outcome !== undefined, "a commit ends with an outcome");
      this.#phase = { type: "ended", outcome };
      if (this.isLarge) return [...effects.slice(0, -1), ...this.#cleanUp()];
    }
    return effects;
  }

  /** Ends a transaction that has its outcome, as soon as its runs are resolved. */
  #cleanUp(): readonly TransactionEffect[] {
    const untilMs = this.#cleanupUntilMs ?? this.#nowMs + this.#options.commit.cleanupMs;
    const isDone = this.#state.runs?.isSettled !== false || this.#nowMs >= untilMs;
    this.#cleanupUntilMs = isDone ? undefined : untilMs;
    return isDone ? ENDED : NOTHING;
  }

  #rollback(): readonly TransactionEffect[] {
    const phase = this.#phase;
    if (phase.type === "ended" || this.isCommitting) return NOTHING;
    if (phase.type === "failed") return this.#end(phase.outcome);
    const requested = phase.type === "running" ? phase.run.pendingLocks : [];
    return this.#end({ type: "aborted", why: { type: "rollback" } }, requested);
  }

  /** isolation/buffered-writes: nothing has changed, so only locks and runs are left to release. */
  #end(outcome: TransactionOutcome, requested: readonly Uint8Array[] = []): readonly TransactionEffect[] {
    this.#phase = { type: "ended", outcome };
    return [
      ...this.#stopTransfer(),
      ...this.#state.releaseLocks(requested),
      ...(this.#state.runs?.resolve({ type: "aborted" }) ?? NOTHING),
      { type: "outcome", outcome },
      ...this.#cleanUp(),
    ];
  }

  #indexOf(savepoint: Savepoint): number {
    const at = this.#state.savepoints.indexOf(savepoint);
    assert(at >= 0, "a savepoint is used while it exists");
    return at;
  }
}
