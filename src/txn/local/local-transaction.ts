/**
 * The synchronous side of a transaction whose gateway is in the process of its tablets' leaders: `LocalCalls`, and
 * the commit in one step. It works on the same state as the general steps, so a transaction can alternate between both.
 * Owns    the running local statement, and what becomes of a local commit.
 * Leaves  every wait for a lock or a writer to the general steps, and with it timeouts, deadlocks and new leaders; the
 *         leader's half to `local-tablet.ts`; proofs to `unconfirmed-work.ts`.
 * Source  PostgreSQL's documentation, section 13.2; design/transactions.md#local-transactions.
 *
 * local-txn/no-trace. A statement that is left has no effect on the transaction: its writes, its locks and its snapshot
 *     are gone. So the general steps can run it from its start.
 * local-txn/locked-snapshot. A statement that has a snapshot never continues with a row that is newer. READ COMMITTED
 *     keeps the lock and runs the statement again, and the higher levels leave it.
 * local-txn/snapshot-after-locks. At READ COMMITTED, a snapshot has every commit of the transactions that held a row
 *     before the statement locked it. So a statement that deletes a parent sees all its children.
 */
import type { AlthingError } from "../../base/errors.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { isEmptyRange, type KeyRange, singleKeyRange } from "../../keyspace/key-range.ts";
import type { Transaction, TransactionEffect } from "../gateway/transaction.ts";
import type { TransactionState } from "../gateway/transaction-state.ts";
import type { ProposalOutcome } from "../tablet/leader-events.ts";
import type { DrawRequest, LockStrength, Tickets, Write } from "../tablet-protocol.ts";
import type {
  IsolationLevel,
  LeaseUse,
  LocalCalls,
  LocalValue,
  Resume,
  Resumption,
  Row,
  Statement,
  StepResult,
  Stop,
  TransactionOutcome,
} from "../transaction-service.ts";
import { LEADER_DISK_FULL } from "../txn-limits.ts";
import type { LocalCommit } from "./local-commit.ts";
import { commitInTablets } from "./local-coordinator.ts";
import { coveredRange } from "./local-scan.ts";
import type { LocalTablet, LockRule } from "./local-tablet.ts";
import type { SharedCommits } from "./shared-commits.ts";
import { UnconfirmedWork } from "./unconfirmed-work.ts";

/** What a local transaction needs of its gateway. */
export interface LocalGateway {
  readonly sharedCommits: SharedCommits;
  nowMs(): number;
  /** The leader of the key's tablet, if it is in this process and serving. Without a key: any such leader. */
  localTablet(key?: Uint8Array): LocalTablet | undefined;
  /** gateway/bounded-scans. False: no further scan may run in this event-loop iteration. */
  spendRows(rows: number): boolean;
  /** A snapshot is confirmed, or a commit applied. */
  noteTimestamp(at: Timestamp): void;
}

/** The transaction's driver: `../gateway/gateway-transaction.ts`. */
export interface LocalOwner {
  /** undefined: the transaction has no id yet. */
  readonly machine: Transaction | undefined;
  /** It accepts calls, and has none. */
  readonly isIdle: boolean;
  register(start: Timestamp): Transaction;
  runEffects(effects: readonly TransactionEffect[]): void;
  /** A general step. With `follows` it does not wait for `admitsGeneral`. */
  waitFor(step: Statement, follows: boolean, done: (result: StepResult | AlthingError) => void): void;
  commitThen(done: (outcome: TransactionOutcome | AlthingError) => void): void;
  /** Continues the commit on the general path. */
  commitAgain(): void;
  /** Ends the transaction and its current call. */
  fail(outcome: TransactionOutcome): void;
}

/** One step of the leader locks, checks or scans no more than this. */
const ROWS_MAX = 256;
const BYTES_MAX = 256 * 1024;
const NO_ROWS: readonly Row[] = [];
const NO_WRITES: readonly Write[] = [];
const LOST: TransactionOutcome = { type: "retry", why: "unavailable" };

export class LocalTransaction implements LocalCalls {
  readonly #owner: LocalOwner;
  readonly #gateway: LocalGateway;
  readonly #isReadCommitted: boolean;
  readonly #unconfirmed = new UnconfirmedWork();
  /** The tablet of the last call. */
  #tablet: LocalTablet | undefined;
  /** Set once, because a second local attempt would fail for the same reason. */
  #commit: LocalCommit | undefined;
  /** After an attempt to share a commit, it commits alone. */
  #wasOffered = false;
  /** Waits for `finish`. */
  #resume: Resume | undefined;

  // The running statement

  #isRunning = false;
  /** A write could not be buffered. */
  #isIncomplete = false;
  /** The positions of the writes, the locks and the predecessors before it. */
  #writes = 0;
  #locks = 0;
  #predecessors = 0;
  #snapshot: Timestamp | undefined;
  /** The statement has taken the snapshot, and nothing has confirmed it. */
  #isSnapshotNew = false;
  /** Keys that `reserve` has found. Unless they are locked later, the response depends on their values. */
  #found: Uint8Array[] | undefined;
  /** The general step that waits for whatever has stopped the last call. undefined: it only needs a new snapshot. */
  #blockedOn: Extract<Statement, { readonly type: "lock" | "read" | "scan" }> | undefined;

  constructor(owner: LocalOwner, gateway: LocalGateway, level: IsolationLevel) {
    this.#owner = owner;
    this.#gateway = gateway;
    this.#isReadCommitted = level === "read-committed";
  }

  get isWaiting(): boolean {
    return this.#resume !== undefined;
  }

  begin(): boolean {
    const { machine, isIdle } = this.#owner;
    const state = machine?.state;
    if (!isIdle || this.#resume !== undefined) return false;
    if (state !== undefined && (!isSmall(state) || state.isUnproved || state.hasSpareLocks)) return false;
    if (this.#tablet?.isServing !== true) this.#tablet = this.#gateway.localTablet();
    if (this.#tablet === undefined) return false;
    this.#writes = state?.buffer.position ?? 0;
    this.#locks = state?.locks.position ?? 0;
    this.#predecessors = this.#unconfirmed.position;
    this.#isIncomplete = false;
    this.#isSnapshotNew = false;
    this.#snapshot = undefined;
    this.#found = undefined;
    this.#isRunning = true;
    // isolation/one-timestamp
    if (!this.#isReadCommitted && this.snapshot() === "general") this.#isRunning = false;
    return this.#isRunning;
  }

  /** undefined: the transaction has ended, or can get no id now. */
  #state(): TransactionState | undefined {
    const owner = this.#owner;
    const { machine } = owner;
    if (machine !== undefined) return machine.isOpen ? machine.state : undefined;
    const start = owner.isIdle ? (this.#snapshot ?? this.#tablet?.proofs.readTimestamp()) : undefined;
    return start === undefined ? undefined : owner.register(start).state;
  }

  #tabletOf(key: Uint8Array): LocalTablet | undefined {
    let tablet = this.#tablet;
    if (tablet === undefined || !tablet.has(key) || !tablet.isServing) {
      tablet = this.#gateway.localTablet(key);
      if (tablet?.has(key) !== true) return undefined;
      this.#tablet = tablet;
    }
    tablet.noteUse(key);
    return tablet;
  }

  useLease(use: LeaseUse): boolean {
    return this.#state()?.useLease(use) === true;
  }

  snapshot(): Timestamp | "general" {
    const tablet = this.#tablet;
    if (tablet === undefined) return "general";
    this.#unconfirmed.served(tablet);
    if (this.#snapshot !== undefined) return this.#snapshot;
    const fixed = this.#isReadCommitted ? TIMESTAMP_ZERO : (this.#owner.machine?.state.snapshot ?? TIMESTAMP_ZERO);
    if (fixed !== TIMESTAMP_ZERO) return (this.#snapshot = fixed);
    const at = tablet.proofs.readTimestamp();
    if (at === undefined) return "general";
    this.#snapshot = at;
    this.#isSnapshotNew = true;
    if (this.#isReadCommitted) return at;
    const state = this.#state();
    if (state !== undefined) state.snapshot = at;
    return state === undefined ? "general" : at;
  }

  read(key: Uint8Array): LocalValue {
    const state = this.#owner.machine?.state;
    const own = state?.buffer.get(key);
    if (own !== undefined) return own.value;
    const tablet = this.#tabletOf(key);
    const at = this.snapshot();
    if (tablet === undefined || at === "general") return "general";
    const keys = [key];
    const response = tablet.read({ type: "read", at, keys, transaction: undefined });
    if (response === "written") this.#blockedOn = { type: "read", keys };
    if (typeof response === "string") return response;
    if (response.type !== "values") return "general";
    if (!this.#isReadCommitted) state?.noteRead(singleKeyRange(key));
    return response.values[0]?.value;
  }

  scan(range: KeyRange, reverse: boolean, limit: number): readonly Row[] | Stop {
    if (limit < 1 || isEmptyRange(range)) return NO_ROWS;
    const tablet = limit <= ROWS_MAX && this.#gateway.spendRows(0) ? this.#tabletOf(range.from) : undefined;
    const at = this.snapshot();
    if (tablet?.hasRange(range) !== true || at === "general") return "general";
    const state = this.#owner.machine?.state;
    const scan = { type: "scan", range, reverse, limit } as const;
    const rows = tablet.scan(scan, at, state?.buffer.within(range) ?? NO_WRITES);
    if (rows instanceof Uint8Array) {
      this.#blockedOn = { type: "read", keys: [rows] };
      return "written";
    }
    if (rows === "written") this.#blockedOn = scan;
    if (typeof rows === "string") return rows;
    this.#gateway.spendRows(rows.length + 1);
    if (!this.#isReadCommitted) state?.noteRead(coveredRange(scan, rows));
    return rows;
  }

  lockRow(key: Uint8Array, strength: LockStrength): LocalValue {
    return this.#lock(key, strength, "row");
  }

  lockKey(key: Uint8Array, strength: LockStrength): LocalValue {
    const value = this.#lock(key, strength, "key");
    // The first snapshot of a transaction is newer than the tables that it has waited for.
    return value === "locked" && this.#isSnapshotNew && !this.#isReadCommitted ? "general" : value;
  }

  reserve(key: Uint8Array): LocalValue {
    return this.#lock(key, "no-key-update", "reserve");
  }

  #lock(key: Uint8Array, strength: LockStrength, rule: LockRule): LocalValue {
    const tablet = this.#tabletOf(key);
    const state = tablet && this.#state();
    if (tablet === undefined || state === undefined) return "general";
    const own = state.buffer.get(key);
    if (own !== undefined) {
      const needsNoLock = rule === (own.value === undefined ? "row" : "reserve");
      if (needsNoLock || state.locks.covers(key, strength)) return own.value;
    }
    // local-txn/snapshot-after-locks: others may have locked the row since the snapshot of the last wait.
    const isLate = this.#snapshot !== undefined && !this.#isSnapshotNew && !state.holds(key, strength);
    const found = tablet.lock(state, key, strength, own === undefined ? rule : "key");
    // row-lock/lost-lock. A wait requests no lock that the transaction believes it has, so it would repeat forever.
    if (found === "locked" && state.locks.covers(key, strength)) return "general";
    if (found === "locked") this.#blockedOn = { type: "lock", keys: [key], strength };
    if (typeof found === "string") return found;
    const { value, seen, grant, predecessor } = found;
    const unconfirmed = this.#unconfirmed;
    unconfirmed.served(tablet);
    if (predecessor !== undefined) unconfirmed.follows(tablet, predecessor);
    if (grant > 0) {
      if (state.locks.add(key, strength, found)) return "general"; // held-locks/first-grant
      unconfirmed.locked(key);
    } else if (rule === "reserve") (this.#found ??= []).push(key);
    // local-txn/locked-snapshot. The higher levels read, because only that raises the timestamp cache.
    const isNewer = this.#snapshot !== undefined && seen > this.#snapshot;
    if (!this.#isReadCommitted) return isNewer ? "general" : this.read(key);
    const isOutdated = isNewer || (isLate && grant > 0);
    if (isOutdated && rule === "row" && (strength !== "key-share" || value === undefined)) return this.#outdated();
    if (own !== undefined) return own.value;
    if (value !== undefined || rule !== "row") return value;
    const missing = this.read(key); // locked-read/existing-rows
    return missing === undefined || typeof missing === "string" ? missing : "general";
  }

  #outdated(): Stop {
    // Only a deposed oracle issues a timestamp below an existing version, and would do so again.
    if (this.#isSnapshotNew) return "general";
    this.#blockedOn = undefined;
    return "written";
  }

  draw(request: DrawRequest): Tickets | undefined {
    const tablet = this.#tabletOf(request.key);
    const tickets = tablet?.draw(request);
    if (tablet === undefined || tickets === undefined) return undefined;
    this.#unconfirmed.served(tablet);
    this.#unconfirmed.hasTickets = true;
    return tickets;
  }

  proveTickets(resume: Resume): boolean {
    const unconfirmed = this.#unconfirmed;
    if (!unconfirmed.hasTickets || unconfirmed.proveNow()) return true;
    this.#confirm(true, resume, (isProved) => {
      unconfirmed.hasTickets = false;
      resume(isProved ? "ready" : "general");
    });
    return false;
  }

  put(key: Uint8Array, value: Uint8Array | undefined, strength: Write["strength"], isNew?: boolean): void {
    const state = this.#state();
    if (state === undefined) this.#isIncomplete = true;
    else state.put({ key, value, strength }, isNew === true);
  }

  wait(waitMs: number, resume: Resume): void {
    const blockedOn = this.#blockedOn;
    const tablet = this.#tablet;
    const state = this.#state();
    if (tablet === undefined || state === undefined || !isSmall(state)) return this.#leaveThen(resume);
    // A read is a general step, which must not follow unproved tickets.
    if (blockedOn?.type !== "lock" && this.#unconfirmed.hasTickets && !this.#unconfirmed.proveNow())
      return this.#confirm(true, resume, (isProved) =>
        isProved ? this.wait(waitMs, resume) : this.#leaveThen(resume),
      );
    const isKept = !this.#isSnapshotNew || this.#unconfirmed.proveNow();
    if (isKept && this.#snapshot !== undefined) this.#gateway.noteTimestamp(this.#snapshot);
    // A commit that blocks this snapshot ends, while a hot row may block each later one.
    const at = isKept && this.#isReadCommitted ? this.#snapshot : undefined;
    this.#undo(state, isKept);
    const again = (result: StepResult | AlthingError | undefined): void => {
      tablet.setFollowing(state.id, false);
      queueMicrotask(() => this.#waited(result, resume));
    };
    if (blockedOn === undefined) return again(undefined);
    if (blockedOn.type !== "lock")
      return this.#owner.waitFor(at === undefined ? blockedOn : { ...blockedOn, at }, false, again);
    this.#owner.runEffects(state.releaseSpareLocks()); // lock-order/spare-locks
    tablet.setFollowing(state.id, true);
    this.#owner.waitFor({ ...blockedOn, waitMs }, true, again);
  }

  #waited(result: StepResult | AlthingError | undefined, resume: Resume): void {
    if (result instanceof Error || result?.type === "failed") {
      this.#isRunning = false;
      return resume(result instanceof Error ? result : result.outcome);
    }
    const state = this.#state();
    const isRead = result?.type === "values" || result?.type === "rows";
    if (isRead) this.#snapshot = result.at;
    const hasWaited = isRead || result === undefined || result.type === "locked";
    if (state === undefined || !hasWaited || (!this.#isReadCommitted && this.snapshot() === "general")) {
      this.leave();
      return resume("general");
    }
    if (this.#isReadCommitted) state.abandonLocks(this.#locks);
    resume("ready");
  }

  #undo(state: TransactionState | undefined, keepsSnapshot: boolean): void {
    state?.undoWrites({ writes: this.#writes, sequence: this.#writes, locks: undefined });
    if (state !== undefined && this.#isSnapshotNew && !keepsSnapshot && !this.#isReadCommitted)
      state.snapshot = TIMESTAMP_ZERO;
    this.#isSnapshotNew = false;
    this.#snapshot = undefined;
    this.#found = undefined;
  }

  /** local-txn/no-trace */
  leave(): void {
    if (!this.#isRunning) return;
    this.#isRunning = false;
    const { machine } = this.#owner;
    const state = machine?.isEnded === false ? machine.state : undefined;
    this.#undo(state, false);
    this.#unconfirmed.forgetPredecessors(this.#predecessors);
    if (state !== undefined) this.#owner.runEffects(state.dropLocks(this.#locks));
  }

  #leaveThen(resume: Resume): void {
    this.leave();
    queueMicrotask(() => resume("general"));
  }

  finish(showsValues: boolean, resume: Resume): boolean {
    if (this.#isIncomplete) {
      this.#leaveThen(resume);
      return false;
    }
    const unconfirmed = this.#unconfirmed;
    const isProved = unconfirmed.proveNow();
    const isConfirmed = isProved && unconfirmed.hasCommittedPredecessors;
    if (isConfirmed || !(showsValues || unconfirmed.hasTickets || this.#dependsOnReads())) {
      this.#finished();
      return true;
    }
    this.#confirm(!isProved, resume, (isConfirmed) => {
      if (isConfirmed) this.#finished();
      else this.leave();
      resume(isConfirmed ? "ready" : "general");
    });
    return false;
  }

  /** Calls `then`, unless the transaction ends first, which calls `resume`. */
  #confirm(proves: boolean, resume: Resume, then: (isConfirmed: boolean) => void): void {
    this.#resume = resume;
    this.#unconfirmed.confirm(proves, (confirmation) => {
      if (this.#resume !== resume) return;
      if (confirmation === "lost") return this.#owner.fail(LOST);
      this.#resume = undefined;
      then(confirmation === "confirmed");
    });
  }

  /** Whether the statement has relied on more than locks that the commit will check (isolation/locked-value). */
  #dependsOnReads(): boolean {
    const state = this.#owner.machine?.state;
    if (this.#snapshot !== undefined || state?.usesLockedValues === false) return true;
    return this.#found?.some((key) => state?.locks.covers(key, "share") !== true) === true;
  }

  #finished(): void {
    this.#isRunning = false;
    if (this.#isSnapshotNew && this.#snapshot !== undefined) this.#gateway.noteTimestamp(this.#snapshot);
    const state = this.#owner.machine?.state;
    if (state?.hasSpareLocks === true) this.#owner.runEffects(state.releaseSpareLocks());
  }

  commit(done: Resume): void {
    if (this.#isRunning) {
      // Only an entry of the transaction confirms its tickets, and the values of its locks.
      const hasEntry = (this.#owner.machine?.state.buffer.size ?? 0) > 0;
      const finished = (end: Resumption): void => (end === "ready" ? this.#owner.commitThen(done) : done(end));
      if (hasEntry && !this.#isIncomplete && !this.#dependsOnReads()) this.#finished();
      else if (!this.finish(true, finished)) return;
    }
    this.#owner.commitThen(done);
  }

  // For the owner

  /** Whether a general step or commit may start. Otherwise `start` is called later, or the transaction fails. */
  admitsGeneral(state: TransactionState, start: () => void): boolean {
    const unconfirmed = this.#unconfirmed;
    const proves = !unconfirmed.proveNow() && unconfirmed.hasTickets;
    if (!proves && unconfirmed.hasCommittedPredecessors) {
      unconfirmed.leaveTo(state);
      return true;
    }
    unconfirmed.confirm(proves, (confirmation) => (confirmation === "confirmed" ? start() : this.#owner.fail(LOST)));
    return false;
  }

  /**
   * Proposes the commit, if the transaction is small and has used only tablets that it writes, and that are led here.
   */
  propose(machine: Transaction): boolean {
    const { state } = machine;
    const key = this.#commit === undefined && machine.mayPropose && isSmall(state) ? state.buffer.first : undefined;
    const tablet = key && this.#tabletOf(key);
    if (tablet === undefined) return false;
    const [work, unconfirmed] = [state.commitWork(), this.#unconfirmed];
    if (work.writes.length > 1 && !work.writes.every((write) => tablet.has(write.key))) {
      const transaction = { machine, owner: this.#owner, gateway: this.#gateway, unconfirmed };
      const isFirst = !this.#wasOffered;
      this.#wasOffered = true;
      return (isFirst && this.#gateway.sharedCommits.offer(transaction, work)) || commitInTablets(transaction, work);
    }
    const predecessors = unconfirmed.namedIn(tablet);
    if (predecessors === undefined) return false;
    this.#commit = tablet.commit(work, predecessors, (commit, outcome) =>
      this.#proposalEnded(machine, commit, outcome),
    );
    if (this.#commit !== undefined) machine.proposed();
    return this.#commit !== undefined;
  }

  #proposalEnded(machine: Transaction, commit: LocalCommit, outcome: ProposalOutcome): void {
    const owner = this.#owner;
    const unconfirmed = this.#unconfirmed;
    const { at, key } = commit;
    const isApplied = outcome.type === "committed" && outcome.result.type === "yes";
    if (isApplied) this.#gateway.noteTimestamp(at);
    if (outcome.type !== "unknown") commit.end(isApplied);
    if (!machine.isProposed) return; // its client has stopped waiting
    if (isApplied) return owner.runEffects(machine.applied(at));
    if (outcome.type === "unknown") {
      const mayRetry = !commit.isReleased && unconfirmed.hasCommittedPredecessors && !unconfirmed.hasTickets;
      return owner.runEffects(machine.probe({ at, key, mayRetry }, this.#gateway.nowMs()));
    }
    // local-commit/no-second-attempt
    const isDiskFull = outcome.type === "rejected" && outcome.why === LEADER_DISK_FULL;
    if (commit.isReleased) return owner.fail(isDiskFull ? { type: "retry", why: "disk-full" } : LOST);
    machine.reopen();
    owner.commitAgain();
  }

  /** The transaction has its outcome, or has been closed with this error. */
  ended(end: TransactionOutcome | AlthingError): void {
    const commit = this.#commit;
    const resume = this.#resume;
    commit?.end(!(end instanceof Error) && end.type === "committed" && end.at === commit.at);
    if (resume === undefined) return;
    this.#resume = undefined;
    this.#isRunning = false;
    queueMicrotask(() => resume(end));
  }
}

function isSmall({ runs, buffer, locks, isBufferFull }: TransactionState): boolean {
  return (
    runs === undefined && !isBufferFull && Math.max(buffer.size, locks.count) <= ROWS_MAX && buffer.bytes <= BYTES_MAX
  );
}
