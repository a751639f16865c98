/**
 * The staged form of two-phase commit (`../gateway/coordinator.ts`), for a small transaction whose tablets are all
 * written, and led by this process. It needs no requests, and its second phase no entries of its own.
 * Owns    the first attempt, and its cleanup while nothing fails.
 * Leaves  each tablet to `local-participant.ts`; all other cases to the general coordinator, which takes over.
 * Source  Gray & Lamport 2006, section 4; design/transactions.md#local-transactions.
 *
 * local-coordinator/all-or-none. Every tablet is checked before the first prepare is proposed, all in one step.
 * local-coordinator/one-term. The timestamp is valid if the anchor applies its entry in the current term
 *     (`LocalProofs.commitTimestamp`). So no prepare is sent again: after an unknown vote, recovery decides.
 * local-coordinator/follows-voted. A prepare names no predecessors. So it follows only a voted commit, which cannot
 *     fail, and whose intents make a replica reject the prepare if they are still there.
 *
 * Example: T1 and T2 write a hot row of tablet A, and a row of B.
 *     log of A   stage T1 | decide T1, stage T2 | decide T2, …
 *     log of B   prepare T1 | prepare T2 | resolve T1, …
 * T2 gets the hot row with T1's last vote. T1's `resolve` waits for its durable decision (commit/durable-decision).
 */
import { assert } from "../../base/assert.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { type CommitWork, splitWork } from "../gateway/commit-work.ts";
import { Coordinator, type CoordinatorEffect, type CoordinatorEvent } from "../gateway/coordinator.ts";
import type { Committer, Transaction, TransactionEffect } from "../gateway/transaction.ts";
import { UNKNOWN } from "../tablet/leader-responses.ts";
import type { Decision } from "../tablet-protocol.ts";
import type { TransactionOutcome } from "../transaction-service.ts";
import type { Hurried } from "./local-commit.ts";
import type { LocalParticipant, SharedPart } from "./local-participant.ts";
import type { LocalTablet } from "./local-tablet.ts";
import type { UnconfirmedWork } from "./unconfirmed-work.ts";

export interface CoordinatedTransaction {
  readonly machine: Transaction;
  /** As `LocalOwner` and `LocalGateway` of `local-transaction.ts`. */
  readonly owner: { runEffects(effects: readonly TransactionEffect[]): void };
  readonly gateway: {
    nowMs(): number;
    localTablet(key: Uint8Array): LocalTablet | undefined;
    noteTimestamp(at: Timestamp): void;
  };
}

export interface StagedTransaction extends CoordinatedTransaction {
  readonly unconfirmed: UnconfirmedWork;
}

/** A part for each tablet, in the order of keys. */
export interface LocalParts {
  readonly tablets: readonly LocalTablet[];
  readonly parts: readonly LocalParticipant[];
}

interface CheckedParts {
  readonly parts: readonly LocalParticipant[];
  readonly anchor: LocalParticipant;
  readonly at: Timestamp;
  /** Whether the general coordinator may make a second attempt. */
  readonly mayRetry: boolean;
}

const NOTHING: readonly CoordinatorEffect[] = [];
const ENDED: readonly CoordinatorEffect[] = [{ type: "ended" }];

/** undefined: the transaction needs the general coordinator. */
export function localParts(transaction: StagedTransaction, work: CommitWork): LocalParts | undefined {
  const { machine, gateway, unconfirmed } = transaction;
  const { routing } = machine.state;
  if (machine.commitOptions.form !== "staged") return undefined;
  const parts: LocalParticipant[] = [];
  const tablets: LocalTablet[] = [];
  for (const { key, work: own } of splitWork(work, routing)) {
    const tablet = own.writes.length > 0 ? gateway.localTablet(key) : undefined; // commit/validate-first
    if (tablet === undefined || routing.isUnresponsive?.(key) === true) return undefined; // commit/contained-outage
    if (tablets.includes(tablet)) return undefined; // the map is outdated
    tablet.noteUse(key);
    tablets.push(tablet);
    parts.push(tablet.participant(work.transaction, key, own));
  }
  return unconfirmed.isConfirmedByPrepares(tablets) ? { tablets, parts } : undefined;
}

/** False: nothing was done. */
export function commitInTablets(transaction: StagedTransaction, work: CommitWork): boolean {
  const found = localParts(transaction, work);
  if (found === undefined) return false;
  const { tablets, parts } = found;
  const anchor = parts.reduce((best, part) => (isBetterAnchor(part, best) ? part : best));
  const at = tablets[parts.indexOf(anchor)]?.proofs.commitTimestamp();
  // commit/within-lease
  if (at === undefined || (work.lease !== undefined && work.lease.check(at) !== "valid")) return false;
  if (!parts.every((part) => part.check(at))) return false; // local-coordinator/all-or-none
  const mayRetry = !transaction.unconfirmed.hasTickets;
  transaction.machine.committing(new LocalCoordinator(transaction, work, { parts, anchor, at, mayRetry }));
  return true;
}

/** Commits the checked parts of other transactions (`shared-commits.ts`). `at` is from the first tablet. */
export function commitCarrier(carrier: CoordinatedTransaction, shared: readonly SharedPart[], at: Timestamp): void {
  const { machine } = carrier;
  const parts = shared.map((part) => part.participant(machine.id));
  const [anchor] = parts;
  assert(anchor !== undefined, "a carrier has members");
  const work = { ...machine.state.commitWork(), writes: parts.flatMap((part) => part.work.writes) };
  machine.committing(new LocalCoordinator(carrier, work, { parts, anchor, at, mayRetry: false }));
}

/** voted/locks-pass-on: the anchor's keys are free one round before the others. */
function isBetterAnchor(part: LocalParticipant, best: LocalParticipant): boolean {
  const isContended = part.isContended;
  return isContended === best.isContended ? part.keys.length > best.keys.length : isContended;
}

class LocalCoordinator implements Committer, Hurried {
  readonly #transaction: CoordinatedTransaction;
  readonly #work: CommitWork;
  readonly #parts: readonly LocalParticipant[];
  readonly #anchor: LocalParticipant;
  readonly #at: Timestamp;
  readonly #mayRetry: boolean;
  #phase: "preparing" | "deciding" | "resolving" | "ended" = "preparing";
  /** The entries of this phase that have no outcome yet. */
  #left: number;
  #isReported = false;
  /** Another transaction waits for this one. */
  #isUrgent = false;
  #general: Coordinator | undefined;

  constructor(transaction: CoordinatedTransaction, work: CommitWork, { parts, anchor, at, mayRetry }: CheckedParts) {
    this.#mayRetry = mayRetry;
    this.#transaction = transaction;
    this.#work = work;
    this.#parts = parts;
    this.#anchor = anchor;
    this.#at = at;
    this.#left = parts.length;
    const keys = work.writes.map(({ key }) => key);
    const voted = (): void => (--this.#left === 0 ? this.#allVoted() : undefined);
    for (const part of parts) part.prepare(at, anchor.key, part === anchor ? keys : undefined, voted);
  }

  get phase(): string {
    return this.#general?.phase ?? this.#phase;
  }

  /** Each entry has an outcome within seconds, so it needs no ticks. */
  step(event: CoordinatorEvent): readonly CoordinatorEffect[] {
    if (this.#general !== undefined) return this.#general.step(event);
    return event.type === "abort" ? this.#report({ type: "unknown" }) : NOTHING;
  }

  hurry(): void {
    this.#isUrgent = true;
    for (const part of this.#parts) part.flush();
  }

  /** commit/commit-point */
  #allVoted(): void {
    const parts = this.#parts;
    const anchor = this.#anchor;
    const at = this.#at;
    if (!parts.every(({ vote }) => vote?.type === "yes")) return this.#handOver();
    this.#transaction.gateway.noteTimestamp(at);
    if (!anchor.mayEnd || !parts.every(({ isServing }) => isServing)) return this.#handOver();
    this.#phase = "deciding";
    const { transaction } = this.#work;
    const decision: Decision = { type: "committed", attempt: 1, at };
    const decide = { type: "decide", transaction, anchor: anchor.key, decision, ifAttempt: undefined } as const;
    anchor.end(decide, at, this, (isResolved) => (isResolved ? this.#decided(decision) : this.#handOver()));
    for (const part of parts) if (part !== anchor) part.voted(this);
    this.#emit(this.#report({ type: "committed", at }));
  }

  /** commit/durable-decision */
  #decided(decision: Decision): void {
    const { transaction } = this.#work;
    const others = this.#parts.filter((part) => part !== this.#anchor);
    if (!others.every(({ mayEnd }) => mayEnd)) return this.#handOver();
    this.#phase = "resolving";
    this.#left = others.length;
    let isComplete = true;
    const resolved = (isResolved: boolean): void => {
      isComplete &&= isResolved;
      if (--this.#left > 0) return;
      if (!isComplete) return this.#handOver();
      this.#phase = "ended";
      this.#emit(ENDED);
    };
    for (const part of others) {
      const resolve = { type: "resolve", transaction, decision, keys: part.keys } as const;
      part.end(resolve, this.#at, this, resolved);
    }
    if (this.#isUrgent) this.hurry();
  }

  /** No entry of this coordinator is pending. */
  #handOver(): void {
    const { machine, gateway } = this.#transaction;
    for (const part of this.#parts) part.leave(this);
    const work = { ...this.#work, anchor: this.#anchor.key };
    const general = new Coordinator(work, machine.state.routing, machine.commitOptions, machine.state.ids);
    this.#general = general;
    const votes = this.#parts.map(({ vote }) => vote ?? UNKNOWN);
    const staged = { at: this.#at, votes, mayRetry: this.#mayRetry, isReported: this.#isReported };
    this.#emit(general.takeOver(staged, gateway.nowMs()));
  }

  /** commit/one-outcome */
  #report(outcome: TransactionOutcome): readonly CoordinatorEffect[] {
    if (this.#isReported) return NOTHING;
    this.#isReported = true;
    return [{ type: "outcome", outcome }];
  }

  #emit(effects: readonly CoordinatorEffect[]): void {
    const { owner, machine } = this.#transaction;
    owner.runEffects(machine.coordinated(effects));
  }
}
