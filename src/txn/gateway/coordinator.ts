/**
 * Commits one transaction, at its gateway: two-phase commit over the tablets that the transaction touched.
 * Owns    the order of the requests (validate, prepare, decide, resolve), and the outcome that is reported to the
 *         client.
 * Leaves  validation to the tablets, statements to `statement-machine.ts`, transactions of dead gateways to
 *         `recovery.ts`.
 * Source  Gray 1978 (two phases); Gray & Lamport 2006, section 4 (a consensus group chooses each vote, so the outcome
 *         can be found without the coordinator). The traps are in docs/internals/two-phase-commit.md.
 *
 * commit/validate-first. Tablets without a write validate first, at the commit timestamp. Only when all have voted yes
 *     is anything prepared or staged, because a validation leaves nothing in a log that recovery could query (trap 1).
 * commit/one-attempt. A new attempt begins only when every request of the last one has a conclusive response, and none
 *     is a final `no`. In the staged form its record is durable before any of its other prepares is sent (trap 3). In
 *     the plain form a blocking commit needs no conclusive response: only its own decision commits, and that names the
 *     attempt.
 * commit/commit-point. `committed` is reported when COMMITTED is durable at the anchor, when the only written tablet
 *     has voted yes, or, in the staged form, when all have voted yes at one timestamp. `retry` is reported only if the
 *     transaction can never be committed. A transaction without writes is committed once it is validated. Everything
 *     else is `unknown` (trap 6).
 * commit/durable-decision. An intent is resolved only by a decision that is durable at the anchor.
 * commit/one-outcome. The client gets one outcome. Everything after it is cleanup.
 * commit/probe-before-retry. A one-phase commit without a response is retried only after a probe has shown that it can
 *     never apply. The probe is a read at the commit timestamp: it validates that a written key has no version with
 *     exactly that timestamp.
 * commit/within-lease. A transaction that relies on a lease uses only commit timestamps that the lease allows.
 * commit/contained-outage. In the staged form, a new commit does not block keys in healthy tablets for as long as
 *     another tablet is unavailable. If the anchor has recently failed, the record is written before any intent. If a
 *     vote is still missing well after the deadline, the gateway proposes ABORTED, which recovery could not do without
 *     that tablet. It may, because it has not reported `committed`, and the first decision at the anchor is final.
 *
 * One written tablet: a one-phase commit. One log entry validates and writes everything, without intents and without a
 * record.
 * Plain form: prepare in every written tablet, write COMMITTED into the anchor's log, report. Two consensus rounds, one
 * after the other.
 * Staged form: one round, as in CockroachDB's parallel commits. The anchor's prepare carries the record STAGING, which
 * lists every written key. The transaction is committed as soon as all these keys are prepared at the record's
 * timestamp, though no log says COMMITTED yet. Only its own gateway can still abort it (commit/contained-outage).
 *
 * Example: the transaction writes a (tablet A, the anchor) and m (tablet M), and its commit timestamp is 100.
 *
 *   to A  stage    intent a@100, record STAGING(attempt 1, at 100, keys a and m)
 *   to M  prepare  intent m@100
 *   Both are sent concurrently, and both vote yes: report `committed`. Then write COMMITTED into A's log, and resolve
 *   both intents.
 *
 * If the gateway dies before COMMITTED is in A's log, recovery reads the record at A and asks M whether m is prepared
 * at 100. If so, it writes COMMITTED. If not, M permanently rejects that prepare, and recovery writes ABORTED.
 *
 * What commit/validate-first prevents: the transaction has also read r in tablet R. If A and M prepared while R still
 * validates, and the gateway died, recovery would find everything prepared and commit, although R would have returned
 * "changed".
 *
 * What commit/one-attempt prevents: the transaction also writes x in tablet X, which responds to attempt 1 with
 * `unavailable`.
 * Violating commit/one-attempt, the gateway sends M the prepare of attempt 2 (at 130) before A has its record, and
 * dies.
 *   1. Recovery reads attempt 1 at A, and M says: prepared at 100.
 *   2. Attempt 2 reaches M and moves the intent to 130. A reader at 110 sees the old m.
 *   3. The network delivers attempt 1 to X once more, and X prepares.
 *   4. Recovery queries X, receives yes, and commits at 100. The reader has missed a committed write.
 *
 * Example for commit/probe-before-retry: the one-phase commit of a@100 is sent, and the tablet's leader dies. The next
 * leader gets the probe.
 *   "a has changed at 100"  Timestamps are unique, so that version is ours: report `committed`.
 *   "yes, unchanged"        Now a counts as read at 100, and no write at 100 is accepted any more
 *     (tablet-leader/no-write-below-read), however late the first request comes. Commit at a new timestamp.
 */
import { assert } from "../../base/assert.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import { singleKeyRange } from "../../keyspace/key-range.ts";
import { Recovery, type RecoveryEffect } from "../recovery/recovery.ts";
import {
  keysByTablet,
  type RequestIds,
  RetriedKeysRequest,
  RetriedRequest,
  type RetryBackoff,
  retryDelayMs,
  type SendEffect,
} from "../retried-request.ts";
import type { Routing } from "../tablet-link.ts";
import type { Attempt, Decision, Rejection, TabletRequest, TabletResponse } from "../tablet-protocol.ts";
import { processOf, transactionId } from "../transaction-id.ts";
import type { TransactionOutcome } from "../transaction-service.ts";
import { type CommitWork, splitWork, type WorkPart } from "./commit-work.ts";
import { count, countResponse, isYes, needsRetry, type Tally, tallyOf } from "./response-tally.ts";
import { RetriedPrepares } from "./retried-prepares.ts";

export interface CoordinatorOptions extends RetryBackoff {
  readonly form: "plain" | "staged";
  /**
   * Maximum number of new timestamps after `write-too-old` responses. Beyond it, the whole transaction must be retried.
   */
  readonly restartsMax: number;
  /**
   * For clients that do not retry (isolation/no-retry). Only `commitMs` limits new timestamps, the commit waits a
   * few seconds for the intents of other transactions, and it retries a prepare that got no response.
   */
  readonly isBlocking?: boolean;
  readonly heartbeatMs: number;
  /** Commit timeout. When it expires, the client gets the outcome as far as it is known. */
  readonly commitMs: number;
  /** Additional time for cleanup. Recovery handles any remaining work. */
  readonly cleanupMs: number;
}

export const defaultCoordinatorOptions: CoordinatorOptions = {
  form: "plain",
  restartsMax: 5,
  heartbeatMs: 250,
  commitMs: 5_000,
  cleanupMs: 5_000,
  retryMs: 10,
  retryMsMax: 500,
};

/** A one-phase commit at `at` whose outcome is unknown. `key` is one of its written keys. */
export interface SentCommit {
  readonly at: Timestamp;
  readonly key: Uint8Array;
  /** False: local-commit/no-second-attempt. */
  readonly mayRetry: boolean;
}

/** The first attempt of the staged form, which `../local/local-coordinator.ts` has made and cannot end. */
export interface StagedCommit {
  readonly at: Timestamp;
  /** One of each written tablet. */
  readonly votes: readonly TabletResponse[];
  /** False: only this attempt confirms what the transaction has taken on trust. */
  readonly mayRetry: boolean;
  readonly isReported: boolean;
}

export type CoordinatorEvent =
  | { readonly type: "start"; readonly nowMs: number; readonly sent?: SentCommit }
  /** Result of a `timestamp` effect, taken from the oracle after the effect was emitted. */
  | { readonly type: "timestamp"; readonly at: Timestamp; readonly nowMs: number }
  | { readonly type: "response"; readonly id: number; readonly response: TabletResponse; readonly nowMs: number }
  /** The client has stopped waiting. */
  | { readonly type: "abort"; readonly nowMs: number }
  | { readonly type: "tick"; readonly nowMs: number };

export type CoordinatorEffect =
  | SendEffect
  | { readonly type: "timestamp" }
  | { readonly type: "outcome"; readonly outcome: TransactionOutcome }
  /** Everything is done. No effect comes after it. */
  | { readonly type: "ended" };

type Phase =
  | { readonly type: "idle" }
  | { readonly type: "timing" }
  | { readonly type: "pausing"; readonly untilMs: number }
  | { readonly type: "validating"; readonly round: Round; readonly tally: Tally }
  /** `key` is one of the written keys. */
  | { readonly type: "one-phase"; readonly at: Timestamp; readonly key: Uint8Array; readonly id: number }
  | { readonly type: "probing"; readonly at: Timestamp; readonly call: RetriedRequest }
  /** A later attempt writes its record, before its prepares (commit/one-attempt). */
  | ({ readonly type: "restaging" } & PrepareRound)
  | ({ readonly type: "preparing" } & PrepareRound)
  | {
      readonly type: "deciding";
      readonly proposed: Decision;
      readonly fallback: TransactionOutcome;
      readonly call: RetriedRequest;
    }
  | { readonly type: "recovering"; readonly recovery: Recovery }
  | { readonly type: "resolving"; readonly call: RetriedKeysRequest }
  | { readonly type: "ended" };

type PhaseOf<Type> = Extract<Phase, { readonly type: Type }>;

/** The work of one attempt, partitioned by the current tablet boundaries. */
interface Round {
  readonly at: Timestamp;
  readonly written: readonly WorkPart[];
  readonly unwritten: readonly WorkPart[];
}

interface PrepareRound {
  readonly round: Round;
  readonly tally: Tally;
  readonly sends: readonly SendEffect[];
  /** Set when the first request gets no response. */
  retries?: RetriedPrepares;
}

/** Maximum rounds that a blocking commit retries because of intents: two commits may wait for each other's. */
const INTENT_ROUNDS_MAX = 10;
const NOTHING: readonly CoordinatorEffect[] = [];
const ABORTED: Decision = { type: "aborted" };
const UNAVAILABLE: TransactionOutcome = { type: "retry", why: "unavailable" };

export class Coordinator {
  readonly #work: CommitWork;
  readonly #keys: readonly Uint8Array[];
  readonly #routing: Routing;
  readonly #options: CoordinatorOptions;
  readonly #ids: RequestIds;
  #phase: Phase = { type: "idle" };
  /** 0: nothing was prepared, so there is nothing to undo. */
  #attempt: Attempt = 0;
  #restarts = 0;
  #intentRounds = 0;
  #pauses = 0;
  #deadlineMs = 0;
  #heartbeatAtMs = 0;
  /** commit/commit-point: recovery, or a request still in flight, may commit the transaction. */
  #mayCommit = false;
  /** A prepare was sent twice. A rejection of the retry does not show that the original was rejected. */
  #hasRetriedPrepare = false;
  #isReported = false;
  #hasProposed = false;
  #mayRetry = true;

  constructor(work: CommitWork, routing: Routing, options: CoordinatorOptions, ids: RequestIds) {
    this.#work = work;
    this.#keys = work.writes.map(({ key }) => key);
    this.#routing = routing;
    this.#options = options;
    this.#ids = ids;
  }

  get phase(): Phase["type"] {
    return this.#phase.type;
  }

  step(event: CoordinatorEvent): readonly CoordinatorEffect[] {
    switch (event.type) {
      case "start":
        return this.#start(event.nowMs, event.sent);
      case "timestamp":
        return this.#startRound(event.at, event.nowMs);
      case "response":
        return this.#onResponse(event.id, event.response, event.nowMs);
      case "abort":
        return this.#isReported ? NOTHING : this.#timedOut(event.nowMs);
      case "tick":
        return this.#tick(event.nowMs);
    }
  }

  #start(nowMs: number, sent: SentCommit | undefined): readonly CoordinatorEffect[] {
    assert(this.#phase.type === "idle", "a commit starts once");
    this.#deadlineMs = nowMs + this.#options.commitMs;
    this.#heartbeatAtMs = nowMs + this.#options.heartbeatMs;
    if (sent !== undefined) {
      this.#mayRetry = sent.mayRetry;
      return this.#probe(sent.at, sent.key);
    }
    const { writes, locks, snapshot, anchor } = this.#work;
    // A read-only transaction commits at its snapshot, unless it has to check that it held its row locks continuously.
    const reliesOnLocks = this.#work.lease !== undefined || locks.some(({ grant }) => grant !== undefined);
    if (writes.length === 0 && !reliesOnLocks) return this.#end({ type: "committed", at: snapshot });
    assert(writes.length === 0 || anchor !== undefined, "a transaction with writes has an anchor");
    return this.#requestTimestamp();
  }

  /** In place of the event `start`. No prepare is sent again (local-coordinator/one-term). */
  takeOver({ at, votes, mayRetry, isReported }: StagedCommit, nowMs: number): readonly CoordinatorEffect[] {
    this.#deadlineMs = nowMs + this.#options.commitMs;
    this.#attempt = 1;
    this.#mayCommit = true;
    this.#isReported = isReported;
    const tally = tallyOf([]);
    for (const vote of votes) countResponse(tally, vote);
    const heartbeat = this.#sendHeartbeat(nowMs);
    if (isYes(tally)) return [...heartbeat, ...this.#allPrepared({ at })];
    if (mayRetry || tally.isUnknown) return [...heartbeat, ...this.#afterRejection(tally, nowMs)];
    return this.#abort(tally.isDiskFull ? { type: "retry", why: "disk-full" } : UNAVAILABLE, nowMs);
  }

  #requestTimestamp(): readonly CoordinatorEffect[] {
    this.#phase = { type: "timing" };
    return [{ type: "timestamp" }];
  }

  /** Starts a round at timestamp `at`. The work is divided again each time, because tablets may have been split. */
  #startRound(at: Timestamp, nowMs: number): readonly CoordinatorEffect[] {
    if (this.#phase.type !== "timing") return NOTHING; // the client has aborted in the meantime
    const lease = this.#work.lease?.check(at); // commit/within-lease
    if (lease === "lapsed") return this.#pause(nowMs);
    if (lease === "lost") return this.#abort({ type: "retry", why: "forbidden" }, nowMs);
    const parts = this.#parts();
    const round: Round = {
      at,
      written: parts.filter(({ work }) => work.writes.length > 0),
      unwritten: parts.filter(({ work }) => work.writes.length === 0),
    };
    if (round.unwritten.length === 0) return this.#validated(round, nowMs);
    const sends = round.unwritten.map(({ key, work }) =>
      this.#send(key, { type: "validate", transaction: this.#work.transaction, at, work }),
    );
    this.#phase = { type: "validating", round, tally: tallyOf(sends) };
    return sends;
  }

  #parts(): readonly WorkPart[] {
    const { writes, locks, absent, reads } = this.#work;
    const [only] = writes;
    // A single write without reads or locks is in one tablet, even if the tablet map is out of date.
    const isSingle = writes.length === 1 && locks.length + absent.length + reads.length === 0;
    if (only === undefined || !isSingle) return splitWork(this.#work, this.#routing);
    return [{ key: only.key, isAnchor: true, work: this.#work }];
  }

  #validated(round: Round, nowMs: number): readonly CoordinatorEffect[] {
    const only = round.written[0];
    if (only === undefined) return this.#end({ type: "committed", at: round.at });
    if (round.written.length === 1 && this.#attempt === 0) return this.#commitInOnePhase(round.at, only);
    this.#attempt++;
    if (this.#options.form === "plain") return this.#prepare(round, round.written);
    this.#mayCommit = true;
    // commit/contained-outage
    const { anchor } = this.#work;
    const isDoubtful = anchor !== undefined && this.#routing.isUnresponsive?.(anchor) === true;
    if (this.#attempt === 1 && !isDoubtful) return this.#prepare(round, round.written);
    const sends = round.written.filter(({ isAnchor }) => isAnchor).map((part) => this.#stage(part, round.at));
    assert(sends.length === 1, "one tablet holds the anchor", { sends: sends.length });
    this.#phase = { type: "restaging", round, tally: tallyOf(sends), sends }; // commit/one-attempt
    return [...sends, ...this.#sendHeartbeat(nowMs)];
  }

  #prepare(round: Round, parts: readonly WorkPart[]): readonly CoordinatorEffect[] {
    const { transaction, anchor } = this.#work;
    assert(anchor !== undefined, "a transaction that prepares has an anchor");
    const isStaged = this.#options.form === "staged";
    const prepare = { type: "prepare", transaction, attempt: this.#attempt, at: round.at, anchor } as const;
    const sends = parts.map((part) =>
      isStaged && part.isAnchor ? this.#stage(part, round.at) : this.#send(part.key, { ...prepare, work: part.work }),
    );
    this.#phase = { type: "preparing", round, tally: tallyOf(sends), sends };
    return sends;
  }

  #stage({ work }: WorkPart, at: Timestamp): SendEffect {
    const { transaction, anchor } = this.#work;
    assert(anchor !== undefined, "a transaction that is staged has an anchor");
    const keys = this.#keys;
    return this.#send(anchor, { type: "stage", transaction, attempt: this.#attempt, at, anchor, keys, work });
  }

  #commitInOnePhase(at: Timestamp, { key, work }: WorkPart): readonly CoordinatorEffect[] {
    const { transaction } = this.#work;
    const send = this.#send(key, { type: "one-phase-commit", transaction, at, work });
    this.#phase = { type: "one-phase", at, key, id: send.id };
    return [send];
  }

  #onResponse(id: number, response: TabletResponse, nowMs: number): readonly CoordinatorEffect[] {
    const phase = this.#phase;
    switch (phase.type) {
      case "validating":
        return count(phase.tally, id, response) ? this.#afterValidation(phase, nowMs) : NOTHING;
      case "restaging":
        return this.#count(phase, id, response, nowMs) ? this.#afterStage(phase, nowMs) : NOTHING;
      case "preparing":
        return this.#count(phase, id, response, nowMs) ? this.#afterPrepare(phase, nowMs) : NOTHING;
      case "one-phase":
        return id === phase.id ? this.#afterOnePhase(phase, response, nowMs) : NOTHING;
      case "probing":
        return phase.call.has(id) ? this.#afterProbe(phase, id, response, nowMs) : NOTHING;
      case "deciding":
        return phase.call.has(id) ? this.#afterDecision(phase, id, response, nowMs) : NOTHING;
      case "recovering":
        return this.#recovered(phase.recovery.step({ type: "response", id, response, nowMs }));
      case "resolving": {
        const { sends } = phase.call.onResponse(id, response, nowMs);
        return phase.call.isDone ? this.#ended() : sends;
      }
      case "idle":
      case "timing":
      case "pausing":
      case "ended":
        return NOTHING; // the response to a heartbeat or an unlock
    }
  }

  #count(phase: PrepareRound, id: number, response: TabletResponse, nowMs: number): boolean {
    const options = this.#options;
    if (response.type === "unknown" && options.isBlocking === true && options.form === "staged") {
      phase.retries ??= new RetriedPrepares(phase.sends, phase.tally, this.#ids, options);
      this.#hasRetriedPrepare = true;
    }
    return phase.retries?.count(id, response, nowMs) ?? count(phase.tally, id, response);
  }

  #afterValidation({ round, tally }: PhaseOf<"validating">, nowMs: number): readonly CoordinatorEffect[] {
    const { rejection } = tally;
    if (this.#waitsForIntent(tally)) return this.#pause(nowMs);
    // Another transaction's intent is resolved soon, so a retry can succeed. But only a transaction without intents of
    // its own may wait here: otherwise two transactions could deadlock.
    const isBlocked =
      rejection?.type === "intent" && this.#attempt === 0 && ++this.#restarts <= this.#options.restartsMax;
    if (rejection !== undefined && !isBlocked) return this.#abort(this.#retryOf(rejection), nowMs);
    // Validation writes nothing, so it is safe to retry after `unknown`.
    if (isBlocked || tally.isUnavailable || tally.isUnknown) return this.#pause(nowMs);
    return needsRetry(tally) ? this.#retry(tally, nowMs) : this.#validated(round, nowMs);
  }

  #afterStage({ round, tally }: PrepareRound, nowMs: number): readonly CoordinatorEffect[] {
    if (!isYes(tally)) return this.#afterRejection(tally, nowMs);
    const rest = round.written.filter(({ isAnchor }) => !isAnchor);
    return rest.length === 0 ? this.#allPrepared(round) : this.#prepare(round, rest);
  }

  #afterPrepare({ round, tally }: PrepareRound, nowMs: number): readonly CoordinatorEffect[] {
    return isYes(tally) ? this.#allPrepared(round) : this.#afterRejection(tally, nowMs);
  }

  #allPrepared({ at }: Pick<Round, "at">): readonly CoordinatorEffect[] {
    const decision: Decision = { type: "committed", attempt: this.#attempt, at };
    const report = this.#options.form === "staged" ? this.#report({ type: "committed", at }) : NOTHING;
    this.#mayCommit = true;
    return [...report, ...this.#decide(decision, { type: "retry", why: "forbidden" })];
  }

  /** commit/one-attempt, commit/commit-point: handles a round in which not every tablet voted yes. */
  #afterRejection(tally: Tally, nowMs: number): readonly CoordinatorEffect[] {
    const { decision, rejection } = tally;
    if (decision !== undefined) return this.#decided(decision, { type: "retry", why: "forbidden" });
    if (!tally.isUnknown && this.#waitsForIntent(tally)) return this.#pause(nowMs);
    if (rejection !== undefined) return this.#abort(this.#retryOf(rejection), nowMs);
    if (!tally.isUnknown) return this.#retry(tally, nowMs);
    if (this.#options.form === "staged") return this.#recover(nowMs);
    return this.#options.isBlocking === true ? this.#pause(nowMs) : this.#abort(UNAVAILABLE, nowMs);
  }

  /**
   * A row lock is released when its tablet has resolved the holder's intents. Another tablet may still have the intent
   * of an index entry of that row, which the next holder writes without a lock. The rejecting tablet has written
   * nothing, as if it were unavailable.
   */
  #waitsForIntent({ rejection }: Tally): boolean {
    return (
      this.#options.isBlocking === true && rejection?.type === "intent" && ++this.#intentRounds <= INTENT_ROUNDS_MAX
    );
  }

  /** Takes a newer timestamp, after a pause if a tablet was not available or had moved. */
  #retry(tally: Tally, nowMs: number): readonly CoordinatorEffect[] {
    if (tally.isTooOld && this.#options.isBlocking !== true && ++this.#restarts > this.#options.restartsMax) {
      return this.#abort({ type: "retry", why: "contention" }, nowMs);
    }
    // Do not abort at the first rejection: the log may be about to free disk space.
    const hasWaited = retryDelayMs(this.#options, this.#pauses + 1) >= this.#options.retryMsMax;
    if (tally.isDiskFull && hasWaited) return this.#abort({ type: "retry", why: "disk-full" }, nowMs);
    return tally.isUnavailable || tally.isWrongTablet ? this.#pause(nowMs) : this.#requestTimestamp();
  }

  #pause(nowMs: number): readonly CoordinatorEffect[] {
    this.#phase = { type: "pausing", untilMs: nowMs + retryDelayMs(this.#options, ++this.#pauses) };
    return NOTHING;
  }

  #afterOnePhase(
    { at, key }: PhaseOf<"one-phase">,
    response: TabletResponse,
    nowMs: number,
  ): readonly CoordinatorEffect[] {
    if (response.type === "yes") return this.#end({ type: "committed", at });
    if (response.type === "unknown") return this.#probe(at, key);
    const tally = tallyOf([]);
    countResponse(tally, response);
    if (this.#waitsForIntent(tally)) return this.#pause(nowMs);
    if (tally.rejection !== undefined) return this.#abort(this.#retryOf(tally.rejection), nowMs);
    return this.#retry(tally, nowMs);
  }

  /** commit/probe-before-retry: the probe has its own id, as a transaction does not wait for its own writes. */
  #probe(at: Timestamp, key: Uint8Array): readonly CoordinatorEffect[] {
    const transaction = transactionId({ start: at, process: processOf(this.#work.transaction), counter: 0 });
    const work = { writes: [], locks: [], absent: [], reads: [singleKeyRange(key)], snapshot: timestamp(at - 1) };
    const request = { type: "validate", transaction, at, work } as const;
    const call = new RetriedRequest({ key, request }, this.#ids, this.#options);
    this.#phase = { type: "probing", at, call };
    return [call.send()];
  }

  #afterProbe(
    { at, call }: PhaseOf<"probing">,
    id: number,
    response: TabletResponse,
    nowMs: number,
  ): readonly CoordinatorEffect[] {
    const final = call.onResponse(id, response, nowMs);
    if (final === undefined) return NOTHING;
    // The commit was not applied, and never will be at this timestamp.
    if (final.type === "yes") return this.#mayRetry ? this.#pause(nowMs) : this.#end(UNAVAILABLE);
    const isApplied = final.type === "no" && final.rejection.type === "changed";
    return this.#end(isApplied ? { type: "committed", at } : { type: "unknown" });
  }

  #abort(outcome: TransactionOutcome, nowMs: number): readonly CoordinatorEffect[] {
    if (this.#attempt === 0) return this.#end(outcome);
    return [...this.#sendHeartbeat(nowMs), ...this.#decide(ABORTED, outcome)];
  }

  #decide(proposed: Decision, fallback: TransactionOutcome): readonly CoordinatorEffect[] {
    const { transaction, anchor } = this.#work;
    assert(anchor !== undefined, "a transaction that is decided has an anchor");
    const request = { type: "decide", transaction, anchor, decision: proposed, ifAttempt: undefined } as const;
    const call = new RetriedRequest({ key: anchor, request }, this.#ids, this.#options);
    this.#phase = { type: "deciding", proposed, fallback, call };
    this.#hasProposed = true;
    return [call.send()];
  }

  #afterDecision(
    { proposed, fallback, call }: PhaseOf<"deciding">,
    id: number,
    response: TabletResponse,
    nowMs: number,
  ): readonly CoordinatorEffect[] {
    const final = call.onResponse(id, response, nowMs);
    if (final === undefined) return NOTHING;
    if (final.type === "decided") return this.#decided(final.decision, fallback);
    // commit/commit-point: the transaction began before the GC horizon, so the anchor may have deleted its record. But
    // a tablet rejected its only prepare for the same reason, so it never committed.
    const isTooOld = proposed.type === "aborted" && fallback.type === "retry" && fallback.why === "forbidden";
    if (final.type === "no" && isTooOld && this.#attempt === 1 && !this.#hasRetriedPrepare) return this.#end(fallback);
    // The anchor has deleted the record, or has a record of another attempt. Only the logs determine the outcome.
    return this.#recover(nowMs);
  }

  /** commit/durable-decision: `decision` is durable. */
  #decided(decision: Decision, fallback: TransactionOutcome): readonly CoordinatorEffect[] {
    const outcome: TransactionOutcome =
      decision.type === "committed" ? { type: "committed", at: decision.at } : fallback;
    const { transaction } = this.#work;
    const call = new RetriedKeysRequest(
      { keys: this.#keys, request: (keys) => ({ type: "resolve", transaction, decision, keys }) },
      this.#routing,
      this.#ids,
      this.#options,
    );
    const report = this.#report(outcome);
    this.#phase = { type: "resolving", call };
    return [...report, ...call.send()];
  }

  #recover(nowMs: number): readonly CoordinatorEffect[] {
    const { transaction, anchor } = this.#work;
    assert(anchor !== undefined, "a transaction that is recovered has an anchor");
    this.#mayCommit = true;
    const suspicion = { transaction, anchor, keys: this.#keys };
    const recovery = new Recovery(suspicion, this.#routing, { ...this.#options, heartbeatTimeoutMs: 0 }, this.#ids);
    this.#phase = { type: "recovering", recovery };
    return this.#recovered(recovery.step({ type: "start", nowMs }));
  }

  #recovered(effects: readonly RecoveryEffect[]): readonly CoordinatorEffect[] {
    return effects.flatMap((effect): readonly CoordinatorEffect[] => {
      switch (effect.type) {
        case "send":
          return [effect];
        case "decided": {
          const { decision } = effect;
          if (decision.type === "committed") return this.#report({ type: "committed", at: decision.at });
          return this.#report({ type: "retry", why: "forbidden" });
        }
        case "ended":
          if (effect.how === "forgotten" && !this.#isReported)
            return [...this.#report({ type: "unknown" }), ...this.#ended()];
          return this.#ended();
      }
    });
  }

  #tick(nowMs: number): readonly CoordinatorEffect[] {
    const phase = this.#phase;
    if (phase.type === "idle" || phase.type === "ended") return NOTHING;
    // After a suspension past both deadlines, this tick only reports the outcome, and the next one ends the cleanup.
    if (this.#isReported && nowMs >= this.#deadlineMs + this.#options.cleanupMs) return this.#ended();
    if (this.#isReported && nowMs >= this.#deadlineMs + this.#options.cleanupMs / 2 && this.#lacksVote())
      return this.#abort({ type: "unknown" }, nowMs); // commit/contained-outage
    const late = nowMs >= this.#deadlineMs && !this.#isReported ? this.#timedOut(nowMs) : NOTHING;
    return [...late, ...this.#heartbeatIfDue(nowMs), ...this.#tickPhase(nowMs)];
  }

  /** Whether a staged attempt is undecided, as far as this gateway knows. */
  #lacksVote(): boolean {
    const phase = this.#phase;
    if (!this.#mayCommit || this.#hasProposed || phase.type === "resolving") return false;
    return phase.type !== "recovering" || phase.recovery.phase === "forbidding";
  }

  #tickPhase(nowMs: number): readonly CoordinatorEffect[] {
    const phase = this.#phase;
    switch (phase.type) {
      case "pausing":
        return nowMs >= phase.untilMs ? this.#requestTimestamp() : NOTHING;
      case "probing":
      case "deciding":
      case "resolving":
        return phase.call.tick(nowMs);
      case "recovering":
        return this.#recovered(phase.recovery.step({ type: "tick", nowMs }));
      case "restaging":
      case "preparing":
        return phase.retries?.tick(nowMs) ?? NOTHING;
      case "idle":
      case "timing":
      case "one-phase":
      case "validating":
      case "ended":
        return NOTHING;
    }
  }

  /** Reports the outcome as far as it is known now. */
  #timedOut(nowMs: number): readonly CoordinatorEffect[] {
    const phase = this.#phase;
    // The log entry may still be applied.
    if (phase.type === "one-phase" || phase.type === "probing") return this.#end({ type: "unknown" });
    if (this.#mayCommit) return this.#report({ type: "unknown" });
    // commit/commit-point: only this coordinator could commit the transaction, and from now on it will not.
    const outcome = phase.type === "deciding" ? phase.fallback : UNAVAILABLE;
    const report = this.#report(outcome);
    return [...report, ...(phase.type === "deciding" ? NOTHING : this.#abort(outcome, nowMs))];
  }

  /** Ends a commit that has prepared nothing, so there is nothing to resolve. */
  #end(outcome: TransactionOutcome): readonly CoordinatorEffect[] {
    return [...this.#report(outcome), ...this.#ended()];
  }

  #ended(): readonly CoordinatorEffect[] {
    if (this.#phase.type === "ended") return NOTHING;
    this.#phase = { type: "ended" };
    return [{ type: "ended" }];
  }

  /** commit/one-outcome: also releases the locks that no log entry of this transaction releases. */
  #report(outcome: TransactionOutcome): readonly CoordinatorEffect[] {
    if (this.#isReported) return NOTHING;
    this.#isReported = true;
    return [{ type: "outcome", outcome }, ...this.#unlock(outcome)];
  }

  #unlock(outcome: TransactionOutcome): readonly SendEffect[] {
    const { transaction, locks } = this.#work;
    if (locks.length === 0) return [];
    // A tablet that applies the commit releases the transaction's locks itself.
    const freed = new Set(outcome.type === "committed" ? this.#keys.map((key) => this.#routing.at(key).tablet) : []);
    const keys = locks.map(({ key }) => key).filter((key) => !freed.has(this.#routing.at(key).tablet));
    const parts = keysByTablet(keys, this.#routing);
    return parts.map((part) => this.#send(part[0], { type: "unlock", transaction, keys: part }));
  }

  /** Heartbeats run from the first prepare until the end. Without them, recovery would abort the transaction. */
  #heartbeatIfDue(nowMs: number): readonly SendEffect[] {
    return this.#attempt > 0 && nowMs >= this.#heartbeatAtMs ? this.#sendHeartbeat(nowMs) : [];
  }

  #sendHeartbeat(nowMs: number): readonly SendEffect[] {
    const { transaction, anchor } = this.#work;
    if (anchor === undefined) return [];
    this.#heartbeatAtMs = nowMs + this.#options.heartbeatMs;
    return [this.#send(anchor, { type: "heartbeat", transaction, anchor })];
  }

  #retryOf(rejection: Rejection): TransactionOutcome {
    const isDuplicate =
      this.#options.isBlocking === true &&
      rejection.type === "changed" &&
      this.#work.isInsert?.(rejection.key) === true;
    return isDuplicate ? { type: "retry", why: "changed", isDuplicate } : { type: "retry", why: rejection.type };
  }

  #send(key: Uint8Array, request: TabletRequest): SendEffect {
    return { type: "send", id: this.#ids.next(), key, request };
  }
}
