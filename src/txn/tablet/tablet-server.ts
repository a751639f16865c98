/**
 * The server of one tablet replica: it serves the requests of gateways while it leads the tablet.
 * Owns    the duties of the driver around `TabletLeader` (`leader-events.ts`): proof of leadership before reads,
 *         proposals and their outcomes, timers.
 * Leaves  the lifetime of the in-memory leader to `leader-lifecycle.ts`; abandoned transactions to
 *         `stuck-transactions.ts` and `recovery-driver.ts`; splits, garbage collection and members to the callers of
 *         `propose`.
 * Source  reads after a round of heartbeats: Ongaro 2014, section 6.4.
 *
 * tablet-server/proof-then-read. A read is evaluated in the event-loop iteration in which the proof of leadership
 *     succeeds. The proof began after the request arrived, and the leader object is still the same.
 * tablet-server/own-proposals. The outcome of a proposal goes to the leader that proposed it. A leader is not notified
 *     of entries that another leader evaluated: they were rejected, and its own entry of the same transaction may still
 *     come.
 * tablet-server/one-response. Every caller gets one response, which is `unknown` if it times out.
 * tablet-server/paced-flushes. The response to a flush waits while checkpoints lag, for up to half of its timeout. Rows
 *     stay in memory until a checkpoint has saved them, and the log is faster than that.
 * tablet-server/quiescent. An idle tablet has no timer, and nothing here keeps its group from becoming quiescent.
 * tablet-server/read-then-proof. For a synchronous read, leadership is proved afterwards: with a lease that holds
 *     *after* the read, or because this replica is the only voter. Its timestamp was taken before. A locked read may
 *     also be proved by a round of heartbeats that starts after it.
 * tablet-server/follower-confirms. A follower's request carries its term. If that is the leader's term and the two are
 *     a quorum, the request is its own proof: one of the two would have voted for a later leader. Such a leader is
 *     elected after the request was sent, so its low-water mark is above the request's timestamp.
 * tablet-server/proved-timestamp. A proof that began after a timestamp was issued holds for all reads at or below that
 *     timestamp in the same term, because every later leader writes only above it. So a snapshot needs one proof per
 *     tablet. A validation of locks, and a read of the transaction's own run, always need a new proof. So does a read
 *     of the transaction's own run, to which a later leader may have added rows.
 * tablet-server/proved-grant. The grants of a request with `asOf` are returned only with a proof that holds for that
 *     timestamp. Without one the response is `unknown`, because the locks are held.
 *
 * What tablet-server/proof-then-read prevents: n1 leads, and is suspended for a minute. n2 is elected, and commits
 * a=new. n1 wakes up with a read of a in its queue, and still believes that it leads. The round of heartbeats, which
 * starts only now, fails, and the stale value is not returned.
 */

import type { AlthingError } from "../../base/errors.ts";
import { freeIfLarge } from "../../base/exclusive-memory.ts";
import type { GroupId, NodeId, Term } from "../../base/ids.ts";
import { cachedLatin1 } from "../../base/latin1-cache.ts";
import { ROW_UNITS } from "../../base/slices.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { CallOptions, GroupHandle, TermConfirmation } from "../../group/handle.ts";
import type { Outcome } from "../../group/outcome.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Observer } from "../../ports/observer.ts";
import { BLOCKED_MS } from "../deadlock.ts";
import { keyName, keyOfName } from "../key-name.ts";
import type { LocalDriver } from "../local/local-driver.ts";
import { LocalTablet } from "../local/local-tablet.ts";
import { RecoveryDriver } from "../recovery/recovery-driver.ts";
import type { TabletLink } from "../tablet-link.ts";
import type {
  Decision,
  DrawRequest,
  LockingRequest,
  ReadRequest,
  TabletRequest,
  TabletResponse,
  TabletWork,
  TransactionId,
  Write,
} from "../tablet-protocol.ts";
import { isLocking, isRead } from "../tablet-protocol.ts";
import { processOf, transactionId } from "../transaction-id.ts";
import { defaultTxnLimits, type TxnLimits } from "../txn-limits.ts";
import type { LeaderEffect, LeaderEvent } from "./leader-events.ts";
import { type FreshTimestamps, LeaderLifecycle } from "./leader-lifecycle.ts";
import { STOPPED, UNKNOWN } from "./leader-responses.ts";
import type { LocalProofs } from "./local-proofs.ts";
import { LockGate } from "./lock-gate.ts";
import { LockHandover } from "./lock-handover.ts";
import type { KeyFilter } from "./lock-table.ts";
import { type PendingRequest, PendingRequests } from "./pending-requests.ts";
import { StuckTransactions } from "./stuck-transactions.ts";
import { addsData, type TabletCommand, type TabletResult } from "./tablet-command.ts";
import { encodeAhead, encodeCommand } from "./tablet-command-codec.ts";
import { TabletLeader } from "./tablet-leader.ts";
import type { TabletMachine, TabletQuery, TabletReport } from "./tablet-machine.ts";
import { LOCAL_COMMIT, TabletProposals, URGENT_COMMIT } from "./tablet-proposals.ts";
import { TicketCounters } from "./ticket-counters.ts";
import { listTransactions, type TabletTransactions, type TransactionSummary } from "./transaction-list.ts";
import { ABORTED } from "./transaction-records.ts";
import { rowsOfWork } from "./validation.ts";

export interface TabletServerOptions {
  readonly tablet: GroupId;
  readonly group: GroupHandle<TabletResult, TabletQuery, TabletReport>;
  readonly machine: TabletMachine;
  readonly timestamps: FreshTimestamps;
  readonly link: TabletLink;
  readonly clock: Clock;
  readonly kernels: Kernels;
  readonly observer: Observer;
  readonly limits?: TxnLimits;
  /** Absent: every feature is active. */
  readonly features?: FeatureGates;
  /** Shared by all tablets of the node. Default: this tablet has its own. */
  readonly recoveries?: RecoveryDriver;
  /**
   * For transactions in this process. Absent: they send requests. `sample` gets each key that they use, and `prepared`
   * is called for each prepare that this leader has proposed, for any gateway.
   */
  readonly local?: { readonly proofs: LocalProofs; sample(key: Uint8Array): void; prepared?(): void };
  /** Gets the errors of reads. Returns true if the replica is damaged and will be rebuilt. Otherwise they propagate. */
  readonly contains?: (error: unknown) => boolean;
}

/** Commands that no leader has to evaluate: they may be applied in any term. */
export type FreeCommand = Exclude<TabletCommand<Write>, { readonly term: Term }>;

export interface TabletStatus {
  readonly leader: NodeId | undefined;
  /** Keys that are locked or waited for. This and the next two are known only at the leader. */
  readonly locks: number;
  readonly waiting: number;
  readonly inFlight: number;
  /** Writes that are prepared and not resolved, up to the limit of `transaction-list.ts`. */
  readonly intents: number;
  /** How many of their transactions have a record here that says STAGING. */
  readonly staging: number;
  /** The oldest transaction with an intent here. */
  readonly oldest: TransactionSummary | undefined;
}

/** How often a response to a flush checks whether the checkpoint has ended. */
const PACING_MS = 5;
/** Tick interval while requests wait, or the outcome of a write is unknown. */
const BUSY_TICK_MS = 25;
/** Tick interval while locks are held or keys are watched, to find holders without heartbeats and to expire watches. */
const LOCK_TICK_MS = 500;
/** A leader that holds nothing is stopped after this time without a request. */
const IDLE_MS = 30_000;
/** How often lock waits are reported to gateways. */
const REPORT_MS = 100;
/** The timeout of a proof for grants. That of their request includes the wait for the lock. */
const PROOF_MS = 1_000;

const NOT_LEADING: TabletResponse = { type: "unavailable", why: "this node does not lead the tablet" };
const CLOSED: TabletResponse = { type: "unavailable", why: "the tablet is closed on this node" };
const BUSY: TabletResponse = { type: "unavailable", why: "too many requests wait for the tablet's new leader" };
const NOT_BEGUN: TabletResponse = { type: "unavailable", why: "the tablet's new leader was not ready in time" };
const GATE_CLOSED: TabletResponse = { type: "unavailable", why: "the tablet is about to be split, merged or moved" };
/** Work that needs more than this many time slices counts as large. */
const LARGE_SLICES = 8;
/** An id that belongs to no transaction. */
const NO_TRANSACTION: TransactionId = transactionId({ start: TIMESTAMP_ZERO, process: 0, counter: 0 });

export class TabletServer {
  readonly tablet: GroupId;
  readonly lockGate: LockGate = new LockGate();
  readonly #options: TabletServerOptions;
  readonly #limits: TxnLimits;
  readonly #lifecycle: LeaderLifecycle;
  readonly #handover: LockHandover;
  readonly #stuck: StuckTransactions;
  readonly #recoveries: RecoveryDriver;
  readonly #stopListening: () => void;
  readonly #calls = new PendingRequests();
  /** Calls that wait for a leader, in arrival order. */
  readonly #queue = new Set<PendingRequest>();
  /** Calls queued behind a large call that is not checked yet. undefined: there is no such call. */
  #behindLarge: PendingRequest[] | undefined;
  readonly #proposals: TabletProposals;
  /** The fence that this node has sent: see `#proposeFence`. */
  #fence: number | undefined;
  /** The term in which this replica leads and is ready. */
  #term: Term | undefined;
  /** tablet-server/proved-timestamp */
  #proved: { readonly term: number; readonly at: Timestamp } | undefined;
  /** tickets/one-leader. They outlast an idle leader, so that a pause skips no values of a sequence. */
  #tickets: { readonly term: Term; readonly counters: TicketCounters } | undefined;
  #local: { readonly leader: TabletLeader; readonly tablet: LocalTablet } | undefined;
  #lastRequestMs = 0;
  /** A local transaction has made a call since the last tick. */
  #wasUsedLocally = false;
  #reportedMs = 0;
  #tick: { readonly timer: Timer; readonly atMs: number } | undefined;
  #isClosed = false;

  constructor(options: TabletServerOptions) {
    const { tablet, group, machine, timestamps, clock, kernels, limits = defaultTxnLimits, recoveries } = options;
    this.tablet = tablet;
    this.#options = options;
    this.#limits = limits;
    this.#recoveries = recoveries ?? new RecoveryDriver(options);
    this.#stuck = new StuckTransactions({ machine, suspect: (suspicion) => this.#recoveries.suspect(suspicion) });
    const onUnknown = (): void => this.#tickWithin(BUSY_TICK_MS, clock.monotonicMs());
    this.#proposals = new TabletProposals({ group, clock, onUnknown });
    const convert = (bytes: Uint8Array): string => kernels.latin1(bytes);
    const latin1 = (key: Uint8Array): string => cachedLatin1(key, convert);
    const handover = new LockHandover({
      state: machine.state,
      group,
      clock,
      features: options.features,
      leader: () => this.#lifecycle.leader,
      tickets: (term) => this.#ticketsOf(term),
      suspend: () => {
        this.#proposals.flush();
        const { leader } = this.#lifecycle;
        if (leader !== undefined) this.#step(leader, { type: "suspend" });
      },
    });
    this.#handover = handover;
    this.#lifecycle = new LeaderLifecycle(
      {
        group,
        timestamps,
        clock,
        create: (term, low) => {
          const tickets = this.#ticketsOf(term);
          return new TabletLeader({ state: machine.state, term, low, limits, latin1, kernels, tickets, handover });
        },
      },
      {
        isNeeded: () => this.#queue.size > 0,
        started: (leader) => this.#leaderStarted(leader),
        stopped: (leader) => this.#step(leader, { type: "stop" }),
      },
    );
    machine.listener = (command, result) => this.#applied(command, result);
    this.#stopListening = group.onChange(() => this.#onGroupChange());
    this.#onGroupChange();
  }

  /** The node that leads the tablet, as far as this replica knows. All others return `unavailable`. */
  get leader(): NodeId | undefined {
    return this.#options.group.leader;
  }

  /** As `TabletLink.localTablet`. */
  get local(): LocalTablet | undefined {
    const { leader } = this.#lifecycle;
    const { local, features } = this.#options;
    if (leader === undefined || local === undefined) return undefined;
    if (this.#local?.leader !== leader && features?.isActive("safe-defaults") !== false)
      this.#local = { leader, tablet: new LocalTablet(leader, this.#driverOf(leader, local)) };
    return this.#local?.tablet;
  }

  #driverOf(leader: TabletLeader, local: NonNullable<TabletServerOptions["local"]>): LocalDriver {
    const { clock } = this.#options;
    return {
      proofs: local.proofs,
      isCurrent: () => this.#lifecycle.isCurrent(leader),
      isFree: () => this.#behindLarge === undefined,
      noteUse: (key) => {
        this.#wasUsedLocally = true;
        local.sample(key);
      },
      admits: (transaction) => this.lockGate.isOpen || this.lockGate.admits(transaction, clock.monotonicMs()),
      step: (event) => this.#step(leader, event),
      submit: (command, isUrgent, done) =>
        this.#proposals.submit(command, isUrgent ? URGENT_COMMIT : LOCAL_COMMIT, done),
      deferred: this.#proposals,
      contain: (error) => this.#contain(error),
    };
  }

  /** As `TabletLink.send`. After a call of the returned function, `done` is not called. */
  handle(
    request: TabletRequest,
    timeoutMs: number,
    done: (response: TabletResponse) => void,
    confirmation?: TermConfirmation,
  ): () => void {
    const nowMs = this.#options.clock.monotonicMs();
    const call = this.#calls.open(request, timeoutMs, done, nowMs);
    call.confirmation = confirmation;
    this.#lastRequestMs = nowMs;
    this.#accept(call, nowMs);
    return () => this.#cancel(call);
  }

  #accept(call: PendingRequest, nowMs: number): void {
    const { request } = call;
    const largeUnits = LARGE_SLICES * this.#options.clock.sliceUnits;
    if (this.#behindLarge !== undefined) this.#behindLarge.push(call);
    else if ("work" in request && rowsOfWork(request.work) * ROW_UNITS > largeUnits)
      this.#dispatchInSteps(call, request.work);
    else this.#dispatch(call, nowMs);
  }

  #dispatch(call: PendingRequest, nowMs: number): void {
    const { leader } = this.#lifecycle;
    if (leader === undefined) this.#queueForLeader(call);
    else this.#evaluate(leader, call, nowMs);
  }

  /**
   * Spreads large work over three event-loop iterations: this one has gathered or decoded it, the next encodes it for
   * the log, and the third checks it. The rest of the node runs in between, but not this tablet: a read with a newer
   * timestamp would restart the commit every time.
   */
  #dispatchInSteps(call: PendingRequest, work: TabletWork): void {
    const { clock } = this.#options;
    const behind: PendingRequest[] = [];
    this.#behindLarge = behind;
    clock.laterIteration(() => {
      encodeAhead(work);
      clock.laterIteration(() => {
        const nowMs = clock.monotonicMs();
        this.#behindLarge = undefined;
        if (!call.isCancelled) this.#dispatch(call, nowMs);
        for (const next of behind) if (!next.isCancelled) this.#accept(next, nowMs);
      });
    });
  }

  /** tablet-server/read-then-proof */
  readNow(request: ReadRequest): TabletResponse | undefined {
    const { group } = this.#options;
    if (request.sequence === undefined && this.#isProvedAt(request.at)) return this.readInTerm(request, group.term);
    if (!group.mayReadNow()) return undefined; // a read that is discarded would still raise the timestamp cache
    const response = this.readInTerm(request, group.term);
    if (response === undefined || !this.#options.group.mayReadNow()) return undefined;
    return response;
  }

  /** A synchronous read for a caller that proves the leadership in `term` itself. Undefined: it has to wait. */
  readInTerm(request: ReadRequest, term: number): TabletResponse | undefined {
    const { leader } = this.#lifecycle;
    if (this.#behindLarge !== undefined || leader?.term !== term) return undefined;
    this.#lastRequestMs = this.#options.clock.monotonicMs();
    try {
      return leader.readNow(request);
    } catch (error) {
      this.#contain(error);
      return undefined;
    }
  }

  /** tablet-server/proved-timestamp: a proof of leadership in `term` has succeeded, and began after `at` was issued. */
  recordProof(term: number, at: Timestamp): void {
    if (term === this.#options.group.term && !this.#isProvedAt(at)) this.#proved = { term, at };
  }

  #isProvedAt(at: Timestamp): boolean {
    return this.#proved !== undefined && at <= this.#proved.at && this.#proved.term === this.#options.group.term;
  }

  /** tablet-server/follower-confirms */
  #isConfirmed(confirmation: TermConfirmation | undefined): boolean {
    return confirmation !== undefined && this.#options.group.isConfirmedBy?.(confirmation) === true;
  }

  /** Grants a free lock synchronously. Only its value may need a proof, because the commit checks the lock. */
  lockNow(request: LockingRequest): TabletResponse | undefined {
    if (this.#behindLarge !== undefined) return undefined;
    const nowMs = this.#options.clock.monotonicMs();
    if (!this.lockGate.admits(request.transaction, nowMs)) return undefined;
    if (request.type === "locked-read" && request.needsProof && !this.#options.group.mayReadNow()) return undefined;
    if (!this.#isGrantProved(request)) return undefined;
    let response: TabletResponse | undefined;
    try {
      response = this.#lifecycle.leader?.lockNow(request, nowMs);
    } catch (error) {
      this.#contain(error);
    }
    if (response === undefined) return undefined;
    this.#lastRequestMs = nowMs;
    this.#tickWithin(LOCK_TICK_MS, nowMs);
    return this.#isGrantProved(request) ? this.#withProof(response) : UNKNOWN;
  }

  /** tablet-server/proved-grant */
  #isGrantProved({ terms }: LockingRequest, confirmation?: TermConfirmation): boolean {
    const asOf = terms?.asOf;
    if (asOf === undefined || this.#isProvedAt(asOf)) return true;
    return this.#isConfirmed(confirmation) || this.#options.group.mayReadNow();
  }

  /** Draws tickets synchronously, if leadership needs no message (tablet-server/read-then-proof). */
  drawNow(request: DrawRequest): TabletResponse | undefined {
    const { group, clock } = this.#options;
    if (this.#behindLarge !== undefined || !group.mayReadNow()) return undefined;
    this.#lastRequestMs = clock.monotonicMs();
    try {
      const response = this.#lifecycle.leader?.drawNow(request);
      return group.mayReadNow() ? response : undefined;
    } catch (error) {
      this.#contain(error);
      return undefined;
    }
  }

  /** tablet-server/read-then-proof, in the event-loop iteration in which the values were read. */
  #withProof(response: TabletResponse, confirmation?: TermConfirmation): TabletResponse {
    return response.type === "locked-values" && (this.#isConfirmed(confirmation) || this.#options.group.mayReadNow())
      ? { ...response, isProved: true }
      : response;
  }

  /** As `RecoveryDriver.settle`, without waiting until the intents are old. `keys`: some keys with an intent. */
  settle(transaction: TransactionId, anchor: Uint8Array, keys: readonly Uint8Array[]): Promise<Decision | undefined> {
    return this.#recoveries.settle({ transaction, anchor, keys });
  }

  /** For tablet controllers. Rejected unless this replica leads. If it steps down, the next leader takes over. */
  async propose(command: FreeCommand, options?: CallOptions): Promise<Outcome<TabletResult>> {
    const { group } = this.#options;
    if (!group.isReadyLeader) return { type: "rejected", reason: "no-leader", leader: group.leader };
    const propose = (): Promise<Outcome<TabletResult>> =>
      group.propose(encodeCommand(command), { ...options, urgent: !addsData(command) });
    return await (command.type === "split" || command.type === "seal" ? this.#handover.during(propose) : propose());
  }

  /** Runs a planned change of the leader or its term. The next leader adopts the row locks (`lock-handover.ts`). */
  transferring<T>(transfer: () => Promise<T>): Promise<T> {
    return this.lockGate.closeDuring(() => this.#handover.during(transfer));
  }

  status(): TabletStatus {
    const { locks, waiting, inFlight } = this.#lifecycle.leader?.status() ?? { locks: 0, waiting: 0, inFlight: 0 };
    const { intents, transactions } = this.#summary();
    const prepared = transactions.filter(({ anchor }) => anchor !== undefined);
    const staging = prepared.filter(({ state }) => state === "staging").length;
    const { leader } = this;
    return { leader, locks, waiting: waiting + this.#queue.size, inFlight, intents, staging, oldest: prepared[0] };
  }

  /** Transactions that hold a row lock here, or wait for one. With `from`, those that hold one from this key on. */
  lockHolders(from?: Uint8Array, isIgnored?: KeyFilter): Iterable<TransactionId> {
    return this.#lifecycle.leader?.lockHolders(from, isIgnored) ?? [];
  }

  /** Transactions that have prepared here or wait for a lock, oldest first. */
  transactions(limit: number): readonly TransactionSummary[] {
    return this.#summary().transactions.slice(0, limit);
  }

  /**
   * Whether `transactions` has any. A leader without locks or known intents (stuck-txn/intents-checked) reads no row.
   */
  get hasTransactions(): boolean {
    const hasNoIntent = this.#term !== undefined && this.#stuck.dueMs === undefined && !this.#hasRuns;
    if (hasNoIntent && (this.#lifecycle.leader?.status().locks ?? 0) === 0) return false;
    return this.transactions(1).length > 0;
  }

  /** Responds to all waiting calls. Proposals in flight end when the group reports their outcome. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#stopListening();
    this.#tick?.timer.cancel();
    this.#lifecycle.close();
    this.#handover.close();
    this.#proposals.close();
    this.#rejectQueue(CLOSED);
    this.#options.machine.listener = undefined;
    if (this.#options.recoveries === undefined) this.#recoveries.close();
  }

  /** Closes the server of a damaged replica. Every caller gets its response now, and can turn to the next leader. */
  abort(): void {
    this.close();
    for (const call of this.#calls.all()) this.#calls.respond(call, isRead(call.request) ? CLOSED : UNKNOWN);
  }

  #contain(error: unknown): void {
    if (this.#options.contains?.(error) !== true) throw error;
  }

  // Requests

  #evaluate(leader: TabletLeader, call: PendingRequest, nowMs: number): void {
    const { id, request } = call;
    const { type } = request;
    const locks = isLocking(request);
    if (type === "lock") this.lockGate.exemptIfLease(request, nowMs);
    if (locks && !this.lockGate.admits(request.transaction, nowMs)) return this.#calls.respond(call, GATE_CLOSED);
    if (locks || type === "watch" || type === "flush" || type === "prepare-run") this.#tickWithin(LOCK_TICK_MS, nowMs);
    if (type === "watch") this.#calls.wait(call); // so that the leader is notified when the caller times out
    // A watch is only a hint, and a proof for each would keep the group from becoming quiescent. A watcher at a deposed
    // leader learns of the change as soon as that leader does.
    if (isRead(request) || type === "validate" || type === "draw") this.#prove(leader, call);
    else if (type === "find-prepared" || type === "inquire")
      this.#prove(leader, call); // prepared/always-found
    else this.#step(leader, { type: "request", id, request, nowMs });
  }

  /** tablet-server/proof-then-read: all reads of one event-loop iteration share one heartbeat round of the group. */
  #prove(leader: TabletLeader, call: PendingRequest): void {
    const { group, clock } = this.#options;
    const { id, request, timeoutMs, confirmation } = call;
    const at = isRead(request) && request.sequence === undefined ? request.at : undefined;
    const proved = (error: AlthingError | undefined): void => {
      if (this.#calls.get(id) === undefined) return; // cancelled
      if (error !== undefined) this.#calls.respond(call, { type: "unavailable", why: error.message });
      // If another node leads by now, the proof was about that node.
      else if (!this.#lifecycle.isCurrent(leader)) this.#calls.respond(call, STOPPED);
      else {
        if (at !== undefined) this.recordProof(leader.term, at);
        this.#step(leader, { type: "request", id, request, nowMs: clock.monotonicMs() });
      }
    };
    if (this.#isConfirmed(confirmation)) proved(undefined);
    // Not synchronously: the pages of a local scan would follow each other without yielding to the event loop.
    else if (at !== undefined && this.#isProvedAt(at)) clock.afterIteration(() => proved(undefined));
    else group.whenReadable("lease", proved, { timeoutMs });
  }

  /** No leader in memory: the call waits for one if this replica leads. */
  #queueForLeader(call: PendingRequest): void {
    if (this.#isClosed) return this.#calls.respond(call, CLOSED);
    if (!this.#options.group.isLeader) return this.#calls.respond(call, NOT_LEADING);
    if (this.#queue.size >= this.#limits.waitingMax) return this.#calls.respond(call, BUSY);
    this.#queue.add(call);
    this.#calls.wait(call);
    this.#tickWithin(BUSY_TICK_MS, this.#lastRequestMs);
    this.#lifecycle.update();
  }

  #rejectQueue(response: TabletResponse): void {
    for (const call of this.#queue) this.#calls.respond(call, response);
    this.#queue.clear();
  }

  #cancel(call: PendingRequest): void {
    if (this.#calls.cancel(call)) this.#abandon(call);
  }

  #abandon(call: PendingRequest): void {
    const { leader } = this.#lifecycle;
    const hasWaited = this.#stopWaiting(call.id);
    if (this.#queue.delete(call) || !hasWaited || leader === undefined) return;
    this.#step(leader, { type: "cancel", id: call.id });
  }

  /** The request no longer waits for writes or locks. */
  #stopWaiting(id: number): boolean {
    if (!this.#calls.stopWaiting(id)) return false;
    this.#stuck.freed(id);
    return true;
  }

  // The leader

  #onGroupChange(): void {
    const { group, clock } = this.#options;
    const term = group.isReadyLeader ? group.term : undefined;
    this.#lifecycle.update();
    if (!group.isLeader) this.#rejectQueue(NOT_LEADING);
    if (term === this.#term) return;
    this.#term = term;
    const nowMs = clock.monotonicMs();
    this.#stuck.end();
    try {
      if (term !== undefined) this.#stuck.begin(nowMs);
    } catch (error) {
      this.#contain(error);
    }
    this.#tickForStuck(nowMs);
  }

  #leaderStarted(leader: TabletLeader): void {
    const nowMs = this.#options.clock.monotonicMs();
    const calls = [...this.#queue];
    this.#tickWithin(this.#hasRuns ? LOCK_TICK_MS : IDLE_MS, nowMs); // rearmed until the leader is stopped
    this.#queue.clear();
    this.#adopt(leader);
    for (const call of calls) {
      this.#calls.stopWaiting(call.id);
      this.#evaluate(leader, call, nowMs);
    }
  }

  #adopt(leader: TabletLeader): void {
    try {
      if (this.#handover.adopt(leader)) this.#tickWithin(LOCK_TICK_MS, this.#options.clock.monotonicMs());
    } catch (error) {
      this.#contain(error);
    }
  }

  #ticketsOf(term: Term): TicketCounters {
    if (this.#tickets?.term !== term) this.#tickets = { term, counters: new TicketCounters() };
    return this.#tickets.counters;
  }

  #step(leader: TabletLeader, event: LeaderEvent): void {
    try {
      for (const effect of leader.step(event)) this.#runEffect(leader, effect);
    } catch (error) {
      this.#contain(error);
    }
  }

  #runEffect(leader: TabletLeader, effect: LeaderEffect): void {
    switch (effect.type) {
      case "response": {
        const call = this.#calls.get(effect.id);
        if (call === undefined) return;
        this.#stopWaiting(call.id);
        if (effect.response.type === "flushed") return this.#respondWhenSaved(call, effect.response);
        return this.#respondWithProof(leader, call, this.#withProof(effect.response, call.confirmation));
      }
      case "propose":
        this.#stopWaiting(effect.id);
        return this.#propose(leader, effect);
      case "suspect":
        return this.#recoveries.suspect(effect.suspicion);
      case "blocked": {
        const call = this.#calls.get(effect.id);
        if (call === undefined) return;
        const nowMs = this.#options.clock.monotonicMs();
        this.#calls.wait(call);
        this.#stuck.blocked(call.id, effect.by, nowMs);
        return this.#tickWithin(BUSY_TICK_MS, nowMs);
      }
    }
  }

  /** tablet-server/paced-flushes */
  #respondWhenSaved(call: PendingRequest, response: TabletResponse): void {
    const { clock, machine } = this.#options;
    const hasTime = clock.monotonicMs() < call.deadlineMs - call.timeoutMs / 2;
    if (!hasTime || !machine.isBehind) return this.#calls.respond(call, response);
    clock.timer(PACING_MS, () => this.#calls.get(call.id) && this.#respondWhenSaved(call, response));
  }

  /** tablet-server/read-then-proof. Without a proof a locked read still gets its locks, and validates one of them. */
  #respondWithProof(leader: TabletLeader, call: PendingRequest, response: TabletResponse): void {
    const { id, request, timeoutMs } = call;
    if (!isLocking(request) || !this.#needsProof(request, response, call)) return this.#calls.respond(call, response);
    const proved = (error: AlthingError | undefined): void => {
      const isProved = error === undefined && this.#lifecycle.isCurrent(leader);
      if (this.#calls.get(id) === undefined) return;
      if (response.type === "locked-values") this.#calls.respond(call, { ...response, isProved });
      else this.#calls.respond(call, isProved ? response : UNKNOWN);
    };
    this.#options.group.whenReadable("lease", proved, { timeoutMs: Math.min(timeoutMs / 2, PROOF_MS) });
  }

  #needsProof(request: LockingRequest, response: TabletResponse, { confirmation }: PendingRequest): boolean {
    if (response.type === "locked" || response.type === "grants") return !this.#isGrantProved(request, confirmation);
    const isRequested = request.type === "locked-read" && request.needsProof;
    return isRequested && response.type === "locked-values" && !response.isProved && !response.rows.includes(undefined);
  }

  /** tablet-server/own-proposals */
  #propose(leader: TabletLeader, { id, command, isUrgent }: Extract<LeaderEffect, { readonly type: "propose" }>): void {
    const call = this.#calls.get(id);
    const options = { urgent: isUrgent, ...(call === undefined ? {} : { timeoutMs: call.timeoutMs }) };
    this.#proposals.submit(command, options, (outcome) => {
      // The log has a copy. Left to V8, the segments of a bulk load would cause full collections.
      if (outcome.type === "committed") freeIfLarge(command);
      if (id === this.#fence) this.#fence = undefined;
      this.#step(leader, { type: "proposed", id, outcome, nowMs: this.#options.clock.monotonicMs() });
    });
  }

  #applied(command: TabletCommand, result: TabletResult): void {
    if (command.type === "commit") return; // its leader learns of it from the proposal
    const { leader } = this.#lifecycle;
    const isOurs = !("term" in command) || command.term === leader?.term; // tablet-server/own-proposals
    if (leader !== undefined && isOurs) this.#step(leader, { type: "applied", command, result });
    if (leader !== undefined && (command.type === "commit-merge" || command.type === "unseal")) this.#adopt(leader);
    if (command.type === "split" && result.type === "done") this.#tickets?.counters.forgetFrom(keyName(command.at));
    if (command.type !== "prepare" && command.type !== "commit-merge") return;
    if (command.type === "prepare" && isOurs) this.#options.local?.prepared?.();
    if (this.#term === undefined || this.#stuck.dueMs !== undefined) return;
    const nowMs = this.#options.clock.monotonicMs();
    this.#stuck.prepared(nowMs);
    this.#tickForStuck(nowMs);
  }

  // Timers

  #tickWithin(delayMs: number, nowMs: number): void {
    const { clock } = this.#options;
    const atMs = nowMs + delayMs;
    if (this.#isClosed || (this.#tick !== undefined && this.#tick.atMs <= atMs)) return;
    this.#tick?.timer.cancel();
    const timer = clock.timer(delayMs, () => {
      this.#tick = undefined;
      try {
        this.#ticked(clock.monotonicMs());
      } catch (error) {
        this.#contain(error);
      }
    });
    this.#tick = { timer, atMs };
  }

  /** leader-runs/abandoned */
  get #hasRuns(): boolean {
    return this.#options.machine.state.runs.length > 0;
  }

  #tickForStuck(nowMs: number): void {
    const { dueMs } = this.#stuck;
    if (dueMs !== undefined) this.#tickWithin(Math.max(0, dueMs - nowMs), nowMs);
  }

  #ticked(nowMs: number): void {
    for (const call of this.#calls.expired(nowMs)) {
      const hasBegun = !this.#queue.has(call);
      this.#abandon(call);
      this.#calls.respond(call, hasBegun ? UNKNOWN : NOT_BEGUN);
    }
    this.#stuck.suspectBlockers(nowMs);
    this.#stuck.sweep(nowMs);
    this.#tickForStuck(nowMs);
    if (this.#queue.size > 0) this.#tickWithin(BUSY_TICK_MS, nowMs);
    const { leader } = this.#lifecycle;
    if (leader === undefined) return;
    this.#step(leader, { type: "tick", nowMs });
    this.#report(leader, nowMs);
    const { locks, waiting, abandoned } = leader.status();
    if (abandoned > 0) this.#proposeFence(leader, nowMs);
    if (this.#wasUsedLocally) this.#lastRequestMs = nowMs;
    this.#wasUsedLocally = false;
    const idleMs = nowMs - this.#lastRequestMs;
    if (waiting + abandoned > 0) this.#tickWithin(BUSY_TICK_MS, nowMs);
    else if (locks + this.#proposals.pending + this.#calls.size > 0 || this.#hasRuns)
      this.#tickWithin(LOCK_TICK_MS, nowMs);
    else if (idleMs < IDLE_MS) this.#tickWithin(IDLE_MS - idleMs, nowMs);
    else this.#lifecycle.stopIdle(); // tablet-server/quiescent
  }

  /** Reports waiting transactions to their gateways: deadlock detection starts there. */
  #report(leader: TabletLeader, nowMs: number): void {
    if (nowMs - this.#reportedMs < REPORT_MS) return;
    this.#reportedMs = nowMs;
    const { link } = this.#options;
    for (const { transaction, holders, name, isQueued } of leader.lockWaits(nowMs - BLOCKED_MS)) {
      link.notify(processOf(transaction), {
        type: "blocked",
        transaction,
        key: keyOfName(name),
        holders,
        ...(isQueued ? { isQueued } : {}),
      });
    }
  }

  /** Once the fence is applied, no earlier proposal of unknown outcome can be, so the readers behind one continue. */
  #proposeFence(leader: TabletLeader, nowMs: number): void {
    if (this.#fence !== undefined) return;
    const id = this.#calls.nextId();
    this.#fence = id;
    const request = { type: "resolve", transaction: NO_TRANSACTION, decision: ABORTED, keys: [] } as const;
    this.#step(leader, { type: "request", id, request, nowMs });
  }

  #summary(): TabletTransactions {
    const edges = this.#lifecycle.leader?.lockWaits(this.#options.clock.monotonicMs()) ?? [];
    return listTransactions(this.#options.machine, edges);
  }
}
