/**
 * The leader's part of a tablet: it evaluates requests against the tablet's state and its own memory, proposes
 * log entries, and queues blocked requests. One evaluation is one synchronous step, so nothing can change in the middle
 * of it.
 * Owns    the timestamp cache, entries in flight, waiting requests. All of it is lost with the leader.
 * Leaves  reads to `leader-reads.ts`, row locks to `row-locks.ts`, watches to `leader-watches.ts`, finding conflicting
 *         writes to `write-conflicts.ts`, validation against the replicated state to `validation.ts`. Its driver
 *         `tablet-server.ts` proves leadership, and proposes the entries that this class returns (`leader-events.ts`).
 * Source  the leader's half of basic timestamp ordering (Bernstein & Goodman 1981, section 4) over replicated versions.
 *         "Trap 5" is a section of docs/internals/two-phase-commit.md: a mistake that is easy to make here.
 *
 * tablet-leader/no-write-below-read. A key is never written at or below a timestamp at which it was read. A new leader
 *     does not know which reads earlier leaders have served, so it treats every key as read up to a fresh timestamp of
 *     the oracle (trap 5).
 * tablet-leader/in-flight-intents. From the moment the leader accepts a request until its log entry is applied, its
 *     writes count as intents (trap 7).
 * tablet-leader/short-waits. A commit or prepare waits only for entries in flight that finish soon without outside
 *     help: a one-phase commit, or a `decide` or `resolve` of another transaction. It never waits for an undecided
 *     transaction. A `validate` may wait for one, but holds nothing that others wait for. So only locks can cause a
 *     deadlock.
 * tablet-leader/wait-die. A large transaction validates after it has sealed its runs, which readers wait for. So it
 *     waits only for the sealed runs of younger transactions, and is rejected by those of older ones.
 * tablet-leader/read-waits. A read is served only when no other transaction's intent at or below its timestamp is left
 *     in the range. It raises the timestamp cache for the whole range, including the gaps between keys.
 * tablet-leader/one-response. Every request gets one response, also when the leader stops. If its log entry may still
 *     be applied, the response is `unknown`.
 * tablet-leader/stays-rejected. A one-phase commit that was rejected is never executed later, even if the network
 *     delivers the request again.
 * tablet-leader/sealed. A tablet that is being merged into its left neighbour is sealed: it reads, locks and proposes
 *     nothing, because the neighbour may own its keys already.
 *
 * tablet-leader/no-write-below-read: a transaction takes commit timestamp 90, and its request is slow. Meanwhile a
 * reader at 100 sees a=old. If the leader now wrote a=new at 90, the snapshot at 100 should have contained a=new, but
 * the reader saw a=old. So it returns `write-too-old, after 100`, and the transaction commits at 101.
 * tablet-leader/in-flight-intents: a=new at 100 is proposed, and applied 3 ms later. During these 3 ms a read with
 * timestamp 110 arrives. The state still says a=old, but the reader has to wait: a=new will be below its timestamp.
 * tablet-leader/short-waits: T1 has prepared a and T2 has prepared b; now T1 requests b and T2 requests a. If prepares
 * waited, they would deadlock.
 * Both are rejected instead.
 */

import { assert } from "../../base/assert.ts";
import type { Term } from "../../base/ids.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { containsKey, containsKeys, containsRange } from "../../keyspace/key-range.ts";
import type { TabletState } from "../../keyspace/tablet-state.ts";
import type { LocalCommit } from "../local/local-commit.ts";
import { LeaderRuns } from "../runs/leader-runs.ts";
import { findPrepared } from "../runs/prepared-runs.ts";
import { type Checksums, portableChecksums } from "../runs/run-rows.ts";
import type {
  CommitRequest,
  DrawRequest,
  FlushRequest,
  LockingRequest,
  ReadRequest,
  Rejection,
  RequestOf,
  TabletRequest,
  TabletResponse,
  TransactionId,
  Write,
} from "../tablet-protocol.ts";
import { transactionId } from "../transaction-id.ts";
import { MALFORMED, type TxnLimits } from "../txn-limits.ts";
import { CommitPriority } from "./commit-priority.ts";
import { DeletedRanges } from "./deleted-ranges.ts";
import { type InFlightEntry, type InFlightWrite, InFlightWrites } from "./in-flight-writes.ts";
import type { LeaderEffect, LeaderEvent, LocalOutcome, ProposalOutcome } from "./leader-events.ts";
import { evaluateRead, isBeingCommitted, isBlocked, type LeaderMemory, recordReads } from "./leader-reads.ts";
import { changesLocks, commandOf, isCommit, isEnd, ReadDeadlines, type WaitingRequest } from "./leader-requests.ts";
import {
  BEING_WRITTEN,
  BUSY,
  DONE,
  FORBIDDEN,
  responseFor,
  SEALED,
  STOPPED,
  SUSPENDED,
  TOO_EARLY,
  UNKNOWN,
  YES,
  YIELDING,
} from "./leader-responses.ts";
import { LeaderWatches } from "./leader-watches.ts";
import type { HeldLock, KeyFilter, WaitEdge } from "./lock-table.ts";
import { type RightMerge, rightMergeOf } from "./merge-records.ts";
import { requestError } from "./request-check.ts";
import { RowLocks } from "./row-locks.ts";
import { strengthOfWrite } from "./stored-value.ts";
import { addsData, type MergeCommand, type TabletCommand, type TabletResult } from "./tablet-command.ts";
import { encodeCommand } from "./tablet-command-codec.ts";
import { TicketCounters } from "./ticket-counters.ts";
import { TimestampCache } from "./timestamp-cache.ts";
import { intentOn, metadataOf, recordOf } from "./transaction-records.ts";
import { TransactionWaitQueue } from "./transaction-wait-queue.ts";
import { isWithin, lacksRecord, validate, wrongTablet } from "./validation.ts";
import { hasIntent, VotedCommits } from "./voted-commits.ts";
import { type Blocker, WriteConflicts } from "./write-conflicts.ts";

export interface TabletLeaderOptions {
  readonly state: TabletState;
  readonly term: Term;
  /** Taken from the oracle after the election (tablet-leader/no-write-below-read). */
  readonly low: Timestamp;
  readonly limits: TxnLimits;
  /** Converts a key to a string with one character per byte: `kernels.latin1`. */
  readonly latin1: (bytes: Uint8Array) => string;
  readonly kernels?: Checksums;
  /** Those of the earlier leaders of this term. */
  readonly tickets?: TicketCounters;
  /** lock-handover/suspended. Absent: it never is. */
  readonly handover?: { readonly isSuspended: boolean };
}

interface Pending {
  readonly transaction: TransactionId;
  readonly request: TabletRequest;
  readonly sequence: number;
}

/** The owner of an entry that belongs to no transaction. Counters of real ids start at 1. */
const NO_TRANSACTION = transactionId({ start: TIMESTAMP_ZERO, process: 0, counter: 0 });
const NOTHING: readonly LeaderEffect[] = [];

export class TabletLeader {
  /** Shared with `../local/local-tablet.ts`. */
  readonly memory: LeaderMemory;
  readonly #state: TabletState;
  readonly #term: Term;
  readonly #limits: TxnLimits;
  readonly #latin1: (bytes: Uint8Array) => string;
  readonly #locks: RowLocks;
  readonly #runs: LeaderRuns;
  readonly #tickets: TicketCounters;
  readonly #handover: { readonly isSuspended: boolean };
  readonly #timestampCache: TimestampCache;
  readonly #inFlight = new InFlightWrites();
  readonly #conflicts: WriteConflicts;
  readonly #deleted: DeletedRanges;
  readonly #waiting = new TransactionWaitQueue<WaitingRequest>();
  readonly #deadlines = new ReadDeadlines();
  readonly #watches: LeaderWatches;
  readonly #voted: VotedCommits;
  /** Proposals whose outcome is not known yet. */
  readonly #pending = new Map<number, Pending>();
  /** tablet-leader/short-waits: how many entries in flight decide or resolve each transaction. */
  readonly #endsInFlight = new Map<TransactionId, number>();
  readonly #priority = new CommitPriority();
  #proposals = 0;
  #localProposals = 0;
  /** local-tablet/validated-once: the numbers of the last `prepare-run`, and of the last proposal that was applied. */
  #lastPrepareRun = 0;
  #lastApplied = 0;
  /** local-tablet/newest-timestamp */
  #newestWrite: Timestamp;
  /** tablet-leader/sealed */
  #phase: RightMerge["type"];
  #effects: LeaderEffect[] = [];

  constructor(options: TabletLeaderOptions) {
    const { state, term, low, limits, latin1, kernels = portableChecksums, tickets = new TicketCounters() } = options;
    this.#tickets = tickets;
    this.#handover = options.handover ?? { isSuspended: false };
    this.#runs = new LeaderRuns(state, kernels, limits.runTtlMs);
    this.#state = state;
    this.#term = term;
    this.#limits = limits;
    this.#latin1 = latin1;
    this.#conflicts = new WriteConflicts(state, this.#inFlight, latin1);
    this.#deleted = new DeletedRanges(state, this.#conflicts, limits);
    const { read } = metadataOf(state);
    // `low` may have been taken before a merge with a neighbour that had served reads up to `read`.
    const served = read > low ? read : low;
    this.#newestWrite = served;
    this.#locks = new RowLocks({
      state,
      inFlight: this.#inFlight,
      limits,
      low: served,
      latin1,
      runHolders: (name, except) => this.#runs.holders(name, except),
      respond: (id, response) => this.#respond(id, response),
      blocked: (id, transaction, by) => this.#blocked(id, transaction, by),
    });
    this.#phase = rightMergeOf(state).type;
    const timestampCache = new TimestampCache(served, { slotsMax: limits.readSlotsMax, spansMax: limits.readSpansMax });
    this.#timestampCache = timestampCache;
    const [locks, conflicts, deleted] = [this.#locks, this.#conflicts, this.#deleted];
    this.memory = { state, limits, locks, timestampCache, conflicts, deleted, inFlight: this.#inFlight, latin1 };
    this.#watches = new LeaderWatches(this.memory, (id, response) => this.#respond(id, response));
    this.#voted = new VotedCommits(this.memory, {
      isAwaited: (transaction) => this.#waiting.hasBlocker(transaction),
      wake: (transaction) => this.#wake(transaction),
    });
  }

  get term(): Term {
    return this.#term;
  }

  /** Counts for metrics and tests. */
  status(): Readonly<Record<"locks" | "waiting" | "inFlight" | "abandoned", number>> {
    const waiting = this.#waiting.size + this.#locks.waiting;
    const inFlight = this.#inFlight.size + this.#runs.inFlight;
    return { locks: this.#locks.size, waiting, inFlight, abandoned: this.#inFlight.abandoned + this.#runs.abandoned };
  }

  lockHolders(from?: Uint8Array, isIgnored?: KeyFilter): Iterable<TransactionId> {
    return this.#locks.transactions(from, isIgnored);
  }

  get isProposing(): boolean {
    return this.#pending.size + this.#localProposals + this.#voted.size > 0;
  }

  heldLocks(): ReturnType<RowLocks["held"]> {
    return this.#locks.held();
  }

  adoptLock(name: string, lock: HeldLock, nowMs: number): void {
    this.#locks.adopt(name, lock, nowMs);
  }

  /** Returns the wait-for edges of transactions that have waited for a lock since `sinceMs` or longer. */
  lockWaits(sinceMs: number): readonly WaitEdge[] {
    return this.#locks.edges(sinceMs);
  }

  /** Treats every key as read up to `at`. Tests provoke `write-too-old` with it. */
  close(at: Timestamp): void {
    this.#timestampCache.raiseLow(at);
  }

  step(event: LeaderEvent): readonly LeaderEffect[] {
    switch (event.type) {
      case "request":
        this.#request(event.id, event.request, event.nowMs);
        break;
      case "applied":
        this.#applied(event.command, event.result);
        break;
      case "proposed":
        this.#proposalEnded(event.id, event.outcome, event.nowMs);
        break;
      case "committed-locally":
      case "prepared-locally":
        this.#localProposalEnded(event);
        break;
      case "voted":
      case "ending":
      case "ended":
        this.#voted.step(event);
        break;
      case "release":
        this.#locks.free(event.transaction);
        break;
      case "tick":
        this.#locks.tick(event.nowMs);
        for (const [id, response] of this.#deadlines.expire(this.#waiting, event.nowMs)) this.#respond(id, response);
        for (const suspicion of this.#runs.tick(event.nowMs)) this.#effects.push({ type: "suspect", suspicion });
        this.#watches.tick(event.nowMs);
        break;
      case "cancel":
        this.#waiting.take(event.id);
        this.#locks.cancel(event.id);
        this.#watches.cancel(event.id);
        break;
      case "suspend":
        this.#locks.stop(SUSPENDED);
        break;
      case "stop":
        this.#stop();
        break;
    }
    if (this.#effects.length === 0) return NOTHING;
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  #request(id: number, request: TabletRequest, nowMs: number): void {
    const error = requestError(request, this.#limits);
    if (error !== undefined) return this.#respond(id, { type: "unavailable", why: MALFORMED + error });
    if (this.#phase !== "open") return this.#reject(id, request, this.#closedResponse());
    if (this.#handover.isSuspended && changesLocks(request)) return this.#respond(id, SUSPENDED);
    if (!this.#priority.admits(request, nowMs)) return this.#reject(id, request, YIELDING);
    switch (request.type) {
      case "read":
      case "scan":
      case "scan-ranges":
      case "compute":
      case "validate":
      case "one-phase-commit":
      case "prepare":
      case "stage":
        return this.#evaluate(id, request);
      case "lock":
        if (!containsKey(this.#state.range, request.key)) return this.#respond(id, this.#wrongTablet());
        return this.#locks.request(id, request, nowMs);
      case "locked-read":
        return this.#respond(id, this.#locks.lockAndRead(request, nowMs));
      case "try-locks":
        return this.#respond(id, this.#locks.tryLocks(request, nowMs));
      case "unlock":
        this.#locks.unlock(request.transaction, request.keys, request.partial);
        return this.#respond(id, containsKeys(this.#state.range, request.keys) ? DONE : this.#wrongTablet());
      case "overtake":
        this.#locks.overtake(request.transaction, request.key);
        return this.#respond(id, DONE);
      case "decide":
        if (!containsKey(this.#state.range, request.anchor)) return this.#respond(id, this.#wrongTablet());
        return this.#propose(id, request, request);
      case "resolve":
        return this.#resolve(id, request);
      case "forbid":
        if (!containsKeys(this.#state.range, request.keys)) return this.#respond(id, this.#wrongTablet());
        return this.#propose(id, request, request);
      case "flush":
        return this.#flush(id, request, nowMs);
      case "discard":
      case "seal-run":
      case "mark-prepared":
      case "resolve-run":
        if (!containsRange(this.#state.range, request.range)) return this.#respond(id, this.#wrongTablet());
        return this.#propose(id, request, request);
      case "prepare-run":
        return this.#prepareRun(id, request);
      case "find-prepared":
        if (!containsRange(this.#state.range, request.range)) return this.#respond(id, this.#wrongTablet());
        return this.#respond(id, { type: "prepared-runs", runs: findPrepared(this.#state, request.range) });
      case "clear-range":
        if (!containsRange(this.#state.range, request.range)) return this.#respond(id, this.#wrongTablet());
        // clear-range/after-horizon
        if (this.#state.horizon < request.horizon) return this.#respond(id, TOO_EARLY);
        return this.#propose(id, request, request);
      case "inquire":
        return this.#respond(id, this.#recordResponse(request.transaction, request.anchor, nowMs));
      case "heartbeat":
        if (!containsKey(this.#state.range, request.anchor)) return this.#respond(id, this.#wrongTablet());
        this.#locks.heartbeat(request.transaction, nowMs);
        this.#runs.heartbeat(request.transaction, nowMs);
        return this.#respond(id, DONE);
      case "watch":
        return this.#watches.watch(id, request, nowMs);
      case "draw":
        return this.#respond(id, this.#draw(request));
    }
  }

  #evaluate(id: number, request: WaitingRequest): void {
    if (isCommit(request)) return this.#commit(id, request);
    const found = evaluateRead(this.memory, request);
    if (isBlocked(found)) this.#wait(id, request, request.transaction, found);
    else this.#respond(id, found);
  }

  get #isGranting(): boolean {
    return this.#phase === "open" && !this.#handover.isSuspended;
  }

  get servesLocally(): boolean {
    return this.#isGranting && !this.#priority.isGranted;
  }

  /** Grants a free lock synchronously. undefined: the caller must send a request. */
  lockNow(request: LockingRequest, nowMs: number): TabletResponse | undefined {
    if (!this.#isGranting || requestError(request, this.#limits) !== undefined) return undefined;
    if (request.type === "locked-read") return this.#locks.lockAndRead(request, nowMs);
    if (request.type === "try-locks") return this.#locks.tryLocks(request, nowMs);
    return containsKey(this.#state.range, request.key) ? this.#locks.requestNow(request, nowMs) : undefined;
  }

  /** Draws tickets synchronously. undefined: the caller must send a request. */
  drawNow(request: DrawRequest): TabletResponse | undefined {
    return this.#isGranting && requestError(request, this.#limits) === undefined ? this.#draw(request) : undefined;
  }

  #draw(request: DrawRequest): TabletResponse {
    const { key } = request;
    if (!containsKey(this.#state.range, key)) return this.#wrongTablet();
    if (isBeingCommitted(this.#state, key)) return BEING_WRITTEN;
    return this.#tickets.draw(this.#latin1(key), this.#state.latest(key), request);
  }

  // Reading

  /** Serves a read synchronously. Returns undefined if it has to wait. */
  readNow(request: ReadRequest | RequestOf<"compute">): TabletResponse | undefined {
    if (this.#priority.isGranted) return undefined;
    if (this.#phase !== "open" || requestError(request, this.#limits) !== undefined) return undefined;
    const found = evaluateRead(this.memory, request);
    return isBlocked(found) ? undefined : found;
  }

  // Committing

  #commit(id: number, request: CommitRequest): void {
    const { transaction, at, work } = request;
    const state = this.#state;
    if (!isWithin(state.range, work)) return this.#respond(id, this.#wrongTablet());
    if (request.type === "stage" && !containsKey(state.range, request.anchor))
      return this.#respond(id, this.#wrongTablet());
    const own = this.#inFlight.ofTransaction(transaction);
    if (own !== undefined) {
      const [first] = own.writes;
      assert(first !== undefined, "an entry in flight writes something");
      return this.#wait(id, request, transaction, [{ transaction, key: first.key, anchor: undefined }]);
    }
    const writes: InFlightWrite[] = [];
    for (const write of work.writes) {
      const { key, value } = write;
      writes.push({ key, name: this.#latin1(key), strength: strengthOfWrite(write), value });
    }
    const conflict = this.#conflicts.findInFlight(request, writes);
    if (conflict !== undefined) {
      // tablet-leader/short-waits
      if (conflict.isOnePhase) return this.#wait(id, request, transaction, [conflict.blocker]);
      const { transaction: holder, key } = conflict.blocker;
      return this.#rejectOrWait(id, request, { type: "intent", key, holder });
    }
    const attempt = request.type === "one-phase-commit" ? undefined : request.attempt;
    const verdict = validate(state, { transaction, attempt, at, work });
    const exists = verdict?.type === "yes" && !(request.type === "stage" && lacksRecord(state, request));
    if (exists) return this.#respond(id, YES);
    // Only now, because an earlier delivery of the request may have been accepted.
    if (this.#handover.isSuspended && verdict?.type !== "forgotten") return this.#reject(id, request, SUSPENDED);
    if (verdict?.type === "no") return this.#rejectOrWait(id, request, verdict.rejection);
    if (verdict !== undefined && verdict.type !== "yes") return this.#reject(id, request, responseFor(verdict));
    if (verdict === undefined) {
      const rejection =
        this.#locks.rejectionOf(transaction, work) ?? this.#locks.rejectionOfWrites(transaction, writes);
      if (rejection !== undefined) return this.#rejectOrWait(id, request, rejection);
      for (const { key } of writes) {
        if (!this.#timestampCache.isReadAt(key, at)) continue;
        this.#priority.overtaken(request);
        // tablet-leader/no-write-below-read
        return this.#reject(id, request, { type: "write-too-old", after: this.#timestampCache.readAt(key) });
      }
    }
    recordReads(this.#timestampCache, work, at);
    const type = attempt === undefined ? "one-phase-commit" : "prepare";
    this.#accept({ sequence: this.#proposals + 1, transaction, type, at, writes });
    this.#locks.wrote(transaction, writes);
    this.#propose(id, request, commandOf(request, this.#term));
  }

  #accept(flight: InFlightEntry): void {
    this.#inFlight.add(flight);
    if (flight.at > this.#newestWrite) this.#newestWrite = flight.at;
    for (const { key } of flight.writes) this.#deleted.willWrite(key);
  }

  /** local-tablet/newest-timestamp. The locks of a `prepare-run` are known only once it is applied. */
  mayCommitLocally(at: Timestamp): boolean {
    return at > this.#newestWrite && this.#lastPrepareRun <= this.#lastApplied;
  }

  /** Returns the number of the proposal. The caller proposes it immediately, and reports `committed-locally`. */
  acceptLocal(transaction: TransactionId, writes: readonly InFlightWrite[], local: LocalCommit): number {
    const sequence = ++this.#proposals;
    this.#localProposals++;
    this.#accept({ sequence, transaction, type: "one-phase-commit", at: local.at, writes, local });
    return sequence;
  }

  /** As `acceptLocal`. The caller reports `prepared-locally`. */
  acceptPrepare(transaction: TransactionId, writes: readonly InFlightWrite[], at: Timestamp): number {
    const sequence = ++this.#proposals;
    this.#localProposals++;
    this.#accept({ sequence, transaction, type: "prepare", at, writes });
    this.#locks.wrote(transaction, writes);
    return sequence;
  }

  #localProposalEnded({ type, transaction, sequence, outcome }: LocalOutcome): void {
    this.#localProposals--;
    this.#sequenceEnded(sequence, outcome);
    if (outcome.type === "unknown") return this.#inFlight.abandon(transaction, sequence);
    if (type === "prepared-locally") return outcome.type === "rejected" ? this.#leftFlight(transaction) : undefined;
    this.#removeInFlight(transaction);
    if (outcome.type === "committed" && outcome.result.type === "yes") this.#locks.free(transaction);
    this.#wake(transaction);
  }

  /** tablet-leader/short-waits: waits only for a transaction whose decision is in the log, or is about to be. */
  #rejectOrWait(id: number, request: CommitRequest, rejection: Rejection): void {
    const isEnding = (holder: TransactionId): boolean => this.#endsInFlight.has(holder) || this.#voted.has(holder);
    if (rejection.type !== "intent" || !isEnding(rejection.holder))
      return this.#reject(id, request, { type: "no", rejection });
    const { holder: transaction, key } = rejection;
    this.#wait(id, request, request.transaction, [{ transaction, key, anchor: undefined }]);
  }

  /** tablet-leader/stays-rejected: marks the keys as read at `at`, so that a second delivery is rejected too. */
  #reject(id: number, request: TabletRequest, response: TabletResponse): void {
    const mayBeApplied = response.type === "yes" || response.type === "unknown";
    if (request.type === "one-phase-commit" && !mayBeApplied) {
      for (const { key } of request.work.writes) this.#timestampCache.raise(key, request.at);
    }
    this.#respond(id, response);
  }

  #resolve(id: number, request: RequestOf<"resolve">): void {
    const { transaction, decision, keys } = request;
    if (!containsKeys(this.#state.range, keys)) return this.#respond(id, this.#wrongTablet());
    if (this.#inFlight.ofTransaction(transaction) === undefined) {
      let exists = false;
      for (const key of keys) {
        const intent = intentOn(this.#state, key);
        if (intent === undefined || intent.transaction !== transaction) continue;
        exists = true;
        if (decision.type === "aborted" || (intent.attempt === decision.attempt && intent.at === decision.at)) continue;
        // In the log, this wrong decision would stop every replica (participant/version-origin).
        const why = `${MALFORMED}the decision is about another attempt than the prepared one`;
        return this.#respond(id, { type: "unavailable", why });
      }
      // A resolve without keys changes nothing, and always goes into the log. Once it is applied, every entry that was
      // proposed before it has been applied or never will be.
      if (!exists && keys.length > 0) {
        this.#locks.free(transaction);
        return this.#respond(id, DONE);
      }
    }
    this.#propose(id, request, request);
  }

  #flush(id: number, request: FlushRequest, nowMs: number): void {
    this.#runs.heartbeat(request.transaction, nowMs);
    const verdict = this.#runs.admit(request, this.#proposals + 1, (own, span) => this.#locks.heldByOthers(own, span));
    if (verdict.type !== "admitted") this.#respond(id, verdict);
    else this.#propose(id, request, { ...request, term: this.#term, busy: verdict.busy });
  }

  #prepareRun(id: number, request: RequestOf<"prepare-run">): void {
    if (!containsRange(this.#state.range, request.range)) return this.#respond(id, this.#wrongTablet());
    const rejection = this.#runs.lockedRead(request, (own, span) => this.#locks.heldByOthers(own, span));
    if (rejection !== undefined) return this.#respond(id, rejection);
    this.#propose(id, request, request);
    this.#lastPrepareRun = this.#proposals;
  }

  // The log

  #propose(id: number, request: TabletRequest, command: TabletCommand<Write>): void {
    const transaction = "transaction" in command ? command.transaction : NO_TRANSACTION;
    this.#pending.set(id, { transaction, request, sequence: ++this.#proposals });
    if (isEnd(request)) this.#endsInFlight.set(transaction, (this.#endsInFlight.get(transaction) ?? 0) + 1);
    this.#effects.push({ type: "propose", id, command: encodeCommand(command), isUrgent: !addsData(command) });
  }

  #applied(command: TabletCommand, result: TabletResult): void {
    if ("merge" in command) return this.#afterMergeCommand(command);
    switch (command.type) {
      case "one-phase-commit":
      case "prepare":
        this.#removeInFlight(command.transaction);
        if (result.type === "yes") this.#watches.written(command.work.writes);
        if (command.type === "one-phase-commit" && result.type === "yes") this.#locks.free(command.transaction);
        break;
      case "decide":
        if (result.type !== "decided") break;
        this.#voted.resolved(command.transaction);
        this.#locks.decided(command.transaction); // participant/local-resolve
        if (result.decision.type === "committed") this.#locks.free(command.transaction);
        break;
      case "resolve":
        if (result.type !== "done") break;
        this.#voted.resolved(command.transaction);
        for (const key of command.keys) this.#unpin(command.transaction, key, this.#latin1(key));
        this.#locks.free(command.transaction);
        break;
      case "discard":
        return this.#locks.runsReleased();
      case "seal-run":
        return this.#watches.runSealed();
      case "resolve-run":
        if (result.type === "done") this.#afterRun(command);
        break;
      case "split":
        if (result.type === "done") this.#afterSplit();
        return;
      case "commit":
      case "flush":
      case "prepare-run":
      case "mark-prepared":
      case "forbid":
      case "collect":
      case "scrub":
      case "park":
      case "unpark":
      case "clear-range":
        return;
    }
    this.#wake(command.transaction);
  }

  #afterRun({ transaction, decision }: RequestOf<"resolve-run">): void {
    if (decision.type === "committed") {
      this.#deleted.forget(); // tablet-leader/deleted-ranges
      // The keys that the run has only locked count as read at its timestamp, as in `recordReads`.
      this.#timestampCache.raiseLow(decision.at);
    }
    this.#locks.free(transaction);
    this.#locks.runsReleased();
  }

  /** The entry has ended. Keys on which it left an intent stay pinned. */
  #removeInFlight(transaction: TransactionId): void {
    const flight = this.#inFlight.remove(transaction);
    if (flight === undefined) return;
    if (flight.local === undefined) {
      for (const { key, name } of flight.writes) this.#unpin(transaction, key, name);
      return;
    }
    for (const { name } of flight.writes) this.#locks.writerEnded(name);
    // tablet-watch/no-missed-commit. The entry may have been applied even if its outcome is unknown.
    this.#watches.written(flight.writes);
  }

  #leftFlight(transaction: TransactionId): void {
    this.#removeInFlight(transaction);
    this.#wake(transaction);
  }

  #unpin(transaction: TransactionId, key: Uint8Array, name: string): void {
    if (!this.#locks.has(name)) return; // only locked keys are pinned
    if (hasIntent(this.memory, transaction, key)) return;
    this.#locks.unpin(transaction, name);
  }

  #wake(transaction: TransactionId): void {
    for (const [id, request] of this.#waiting.takeBlockedBy(transaction)) this.#evaluate(id, request);
  }

  /** After a command that belongs to a merge with a neighbour. */
  #afterMergeCommand({ type }: MergeCommand): void {
    this.#deleted.forget();
    if (type === "commit-merge") {
      const { read } = metadataOf(this.#state); // until then the neighbour may have served its keys
      this.#timestampCache.raiseLow(read); // tablet-leader/no-write-below-read
      this.#locks.raiseLow(read);
    }
    const { type: phase } = rightMergeOf(this.#state);
    if (phase === this.#phase) return;
    this.#phase = phase;
    if (phase === "open") return;
    // tablet-leader/sealed: locks are dropped, and were parked before. Entries in flight are rejected when applied.
    const closed = this.#closedResponse();
    this.#locks.forget(() => true, closed);
    this.#watches.endAll(closed);
    for (const [id, request] of this.#waiting.takeAll()) this.#reject(id, request, closed);
  }

  #closedResponse(): TabletResponse {
    return this.#phase === "sealed" ? SEALED : wrongTablet(this.#state, true);
  }

  /** The tablet was split, and a part of its keys belongs to the new tablet. */
  #afterSplit(): void {
    const end = this.#state.range.to;
    assert(end !== undefined, "after a split a tablet ends where the new one begins");
    const from = this.#latin1(end);
    this.#deleted.forget();
    this.#locks.forget((name) => name >= from, this.#wrongTablet());
    this.#voted.afterSplit();
    this.#watches.endAll(this.#wrongTablet());
    for (const [id, request] of this.#waiting.takeAll()) this.#evaluate(id, request);
  }

  #proposalEnded(id: number, outcome: ProposalOutcome, nowMs: number): void {
    const pending = this.#pending.get(id);
    assert(pending !== undefined, "a proposal ends once", { id });
    this.#pending.delete(id);
    const { transaction, request, sequence } = pending;
    this.#sequenceEnded(sequence, outcome);
    if (isEnd(request)) this.#endApplied(transaction);
    switch (outcome.type) {
      case "committed":
        if (outcome.result.type === "undecided" && request.type === "decide")
          return this.#respond(id, this.#recordResponse(transaction, request.anchor, nowMs));
        if (outcome.result.type === "undecided" && request.type === "mark-prepared")
          return this.#respond(id, this.#recordResponse(transaction, request.range.from, nowMs));
        if (outcome.result.type === "forgotten" && request.type === "mark-prepared")
          return this.#respond(id, FORBIDDEN);
        // The record is permanently deleted. After `unknown` the caller would retry indefinitely.
        if (outcome.result.type === "forgotten" && request.type === "decide") return this.#respond(id, FORBIDDEN);
        return this.#reject(id, request, responseFor(outcome.result));
      case "rejected":
        this.#reject(id, request, { type: "unavailable", why: outcome.why });
        if (this.#inFlight.ofTransaction(transaction)?.sequence === sequence) this.#leftFlight(transaction);
        return;
      case "unknown":
        this.#inFlight.abandon(transaction, sequence);
        return this.#respond(id, UNKNOWN);
    }
  }

  /** in-flight/until-applied */
  #sequenceEnded(sequence: number, { type }: ProposalOutcome): void {
    if (this.#runs.proposalEnded(sequence, type)) this.#locks.runsReleased();
    if (type !== "committed") return;
    this.#lastApplied = sequence;
    for (const lost of this.#inFlight.overtaken(sequence)) this.#leftFlight(lost.transaction);
  }

  /** tablet-leader/short-waits: waiting requests are evaluated again, however the entry has ended. */
  #endApplied(transaction: TransactionId): void {
    const left = (this.#endsInFlight.get(transaction) ?? 1) - 1;
    if (left > 0) this.#endsInFlight.set(transaction, left);
    else this.#endsInFlight.delete(transaction);
    this.#wake(transaction);
  }

  /** tablet-leader/one-response. Proposals in flight end later, when their entries are applied or rejected. */
  #stop(): void {
    for (const [id, request] of this.#waiting.takeAll()) {
      // A second delivery of a request that is in flight: the entry may still be applied.
      const isDuplicate = isCommit(request) && this.#inFlight.ofTransaction(request.transaction) !== undefined;
      this.#respond(id, isDuplicate ? UNKNOWN : STOPPED);
    }
    this.#locks.stop(STOPPED);
    this.#watches.endAll(STOPPED);
  }

  #wait(id: number, request: WaitingRequest, transaction: TransactionId | undefined, by: readonly Blocker[]): void {
    if (this.#waiting.size >= this.#limits.waitingMax) return this.#reject(id, request, BUSY);
    this.#waiting.add(id, request, new Set(by.map((blocker) => blocker.transaction)));
    this.#deadlines.waits(id, request, by);
    this.#blocked(id, transaction, by);
  }

  #blocked(id: number, transaction: TransactionId | undefined, by: readonly Blocker[]): void {
    this.#effects.push({ type: "blocked", id, transaction, by });
    this.#voted.hurry(by);
  }

  #wrongTablet(): TabletResponse {
    return wrongTablet(this.#state);
  }

  #recordResponse(transaction: TransactionId, anchor: Uint8Array, nowMs: number): TabletResponse {
    if (!containsKey(this.#state.range, anchor)) return this.#wrongTablet();
    const state = recordOf(this.#state, transaction)?.state ?? { type: "none" };
    return { type: "state", state, heartbeatAgeMs: this.#locks.heartbeatAgeMs(transaction, nowMs) };
  }

  #respond(id: number, response: TabletResponse): void {
    this.#effects.push({ type: "response", id, response });
  }
}
