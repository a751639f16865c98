/**
 * Takes the locks of one statement, in the order of its keys.
 * Owns    the lock requests in flight, and the grants that cannot be used yet.
 * Leaves  what a grant means, and timeouts, to `statement-machine.ts`.
 * Source  deadlock prevention by ordering resources: Havender 1968; PostgreSQL's documentation, section 13.3.4.
 *
 * lock-order/no-later-locks. While a statement waits for a lock, it holds none of the locks that come later in its
 *     order.
 * lock-order/spare-locks. That includes the locks of its earlier attempts. When a SQL statement restarts, they become
 *     spare: the gateway forgets them, and the tablets keep them, so that the rows do not change again. The new attempt
 *     reclaims those that it needs. The others are released before the transaction waits for a lock, and when the
 *     statement ends.
 * lock-order/on-conflict. ON CONFLICT holds none of a row's unique keys while it waits for another one, and stops at
 *     the first key that has a value. Its wait for such a key never aborts a transaction (row-lock/arbiter).
 *
 * A round trip for each key would be too slow. So a round requests several keys without waiting, in one request per
 * tablet. If one is busy, the locks after it are released, and the next round waits for that key alone.
 *
 * Without lock-order/no-later-locks: T1 holds a, and will lock b next. T2 locks a and b in one statement, gets b and
 * waits for a. Both lock in the same order, and yet they deadlock.
 * Without lock-order/spare-locks: T1 locks the matching row b, finds it changed, and restarts. Now a matches too. T2
 * has locked a and waits for b, while T1 waits for a.
 */
import type { Timestamp } from "../../base/timestamp.ts";
import { RetriedRequest, type SendEffect } from "../retried-request.ts";
import type { LockGrant, LockingRequest, RequestedLock } from "../tablet-protocol.ts";
import type { TransactionState } from "./transaction-state.ts";

interface RoundLock extends RequestedLock {
  /** undefined: no response yet, or the key is busy. */
  grant: LockGrant | undefined;
  /** The tablet may have granted the lock in a response that was lost. */
  isInDoubt: boolean;
  /** The tablet had no capacity for it. */
  isPostponed?: boolean;
}

/** One request, for one lock or for several of one tablet. */
export interface LockCall {
  readonly locks: readonly [RoundLock, ...RoundLock[]];
  readonly call: RetriedRequest;
}

export interface LockSequenceOptions {
  /** Maximum keys per round. */
  readonly windowMax: number | undefined;
  /** lock-order/on-conflict */
  readonly isArbiter: boolean;
  /** No round waits, so the caller stops after one that leaves keys. */
  readonly neverWaits: boolean;
  /** lock-table/yields */
  readonly turnMs?: number | undefined;
  /** tablet-server/proved-grant */
  readonly asOf?: Timestamp | undefined;
}

export class LockSequence {
  readonly #state: TransactionState;
  /** Locks without a usable grant yet, including those of the current round. */
  #left: readonly RequestedLock[];
  /** Maximum keys in the next round. */
  #window: number;
  readonly #windowMax: number;
  #round: readonly RoundLock[] = [];
  #open: LockCall[] = [];
  #isTryLock = false;
  /** The key that the last round found busy. The next round waits for it. */
  #busy: RequestedLock | undefined;
  readonly #isArbiter: boolean;
  readonly #neverWaits: boolean;
  readonly #turnMs: number | undefined;
  readonly #asOf: Timestamp | undefined;

  constructor(state: TransactionState, requested: readonly RequestedLock[], options: LockSequenceOptions) {
    const windowMax = (options.isArbiter ? undefined : options.windowMax) ?? Number.POSITIVE_INFINITY;
    this.#isArbiter = options.isArbiter;
    this.#neverWaits = options.neverWaits;
    this.#turnMs = options.turnMs;
    this.#asOf = options.asOf;
    this.#window = windowMax;
    this.#windowMax = windowMax;
    this.#state = state;
    this.#left = requested;
  }

  get isDone(): boolean {
    return this.#left.length === 0;
  }

  /** The statement would wait, but the requests of this round do not. So a busy key is not a failure. */
  get isTryLock(): boolean {
    return this.#isTryLock;
  }

  /** Pending requests. */
  get open(): readonly LockCall[] {
    return this.#open;
  }

  /** Keys that a tablet may have locked in this round. */
  get keys(): readonly Uint8Array[] {
    return this.#round.map(({ key }) => key);
  }

  startRound(longestMs: number): readonly SendEffect[] {
    const state = this.#state;
    const next = this.#left.length <= this.#window ? this.#left : this.#left.slice(0, this.#window);
    const requested = this.#busy === undefined ? next : [this.#busy];
    const waitsLater = longestMs > 0 && this.#busy === undefined && (requested.length > 1 || state.hasSpareLocks);
    this.#isTryLock = this.#neverWaits || waitsLater;
    const waitMs = this.#isTryLock ? 0 : longestMs;
    const unlocks = waitMs > 0 && state.hasSpareLocks ? state.releaseSpareLocks() : undefined; // lock-order/spare-locks
    const { id: transaction, ids, options } = state;
    this.#round = requested.map(({ key, strength }) => ({ key, strength, grant: undefined, isInDoubt: false }));
    this.#open = this.#groups().map((locks) => {
      const [{ key, strength }] = locks;
      const plain: LockingRequest =
        locks.length > 1
          ? { type: "try-locks", transaction, locks: locks.map((lock) => ({ key: lock.key, strength: lock.strength })) }
          : { type: "lock", transaction, key, strength, waitMs, ...(this.#isArbiter ? { isArbiter: true } : {}) };
      const yielding = this.#turnMs === undefined ? plain : { ...plain, turnMs: this.#turnMs };
      const request = state.withLockFields(yielding, this.#asOf);
      return { locks, call: new RetriedRequest({ key, request }, ids, options) };
    });
    const sends = this.#open.map(({ call }) => call.send());
    return unlocks === undefined ? sends : [...unlocks, ...sends];
  }

  /** Divides the round into requests. NOWAIT, SKIP LOCKED and ON CONFLICT need a response for each key. */
  #groups(): readonly LockCall["locks"][] {
    if (!this.#isTryLock || this.#isArbiter) return this.#round.map((lock) => [lock]);
    const groups = new Map<string, [RoundLock, ...RoundLock[]]>();
    for (const lock of this.#round) {
      const { tablet } = this.#state.routing.at(lock.key);
      if (groups.get(tablet)?.push(lock) === undefined) groups.set(tablet, [lock]);
    }
    return [...groups.values()];
  }

  /** `grants`: those of the first locks of the call. */
  onResponse(call: LockCall, grants: readonly LockGrant[]): void {
    for (const [i, lock] of call.locks.entries()) lock.grant = grants[i];
    this.#open.splice(this.#open.indexOf(call), 1);
  }

  /**
   * Ends a call for several locks that got no grants, as if its first key were busy. A request for that key alone
   * handles retries and changes of the tablet map.
   */
  onFailure(call: LockCall): void {
    for (const lock of call.locks) lock.isInDoubt = true;
    this.onResponse(call, []);
  }

  /**
   * Ends a call that the tablet had no capacity for, so that the grants before it are settled. The next round requests
   * its key alone. False: the call has to be retried.
   */
  postpone(call: LockCall): boolean {
    if (this.#round.length === 1 || this.#isArbiter) return false;
    call.locks[0].isPostponed = true;
    this.onFailure(call);
    return true;
  }

  /**
   * Called after the last response of a round. `settled`: locked, or skipped as busy. `early`: granted out of order
   * (lock-order/no-later-locks).
   */
  endRound(): { readonly settled: readonly RoundLock[]; readonly early: readonly Uint8Array[] } {
    const round = this.#round;
    const busy = round.findIndex(({ grant, isPostponed }) => (this.#isTryLock ? grant === undefined : isPostponed));
    const settled = busy < 0 ? round : round.slice(0, busy);
    this.#round = [];
    this.#busy = round[busy];
    if (this.#isArbiter) return this.#endArbiterRound(round, settled);
    this.#left = this.#left.slice(settled.length);
    this.#window = Math.min(4 * round.length, this.#windowMax);
    return { settled, early: grantedKeys(round.slice(settled.length)) };
  }

  /**
   * lock-order/on-conflict: each round without waiting requests all keys, including the one that the round before has
   * waited for.
   */
  #endArbiterRound(round: readonly RoundLock[], settled: readonly RoundLock[]): ReturnType<LockSequence["endRound"]> {
    const isFound = settled.some(({ grant }) => grant === undefined || grant.value !== undefined);
    if (!isFound && settled.length < this.#left.length)
      return { settled: [], early: this.#isTryLock ? grantedKeys(round) : [] };
    this.#left = [];
    return { settled, early: grantedKeys(round.slice(settled.length)) };
  }
}

const grantedKeys = (locks: readonly RoundLock[]): readonly Uint8Array[] =>
  locks.flatMap(({ key, grant, isInDoubt }) => (grant === undefined && !isInDoubt ? [] : [key]));
