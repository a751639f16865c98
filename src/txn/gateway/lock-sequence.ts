/**
 * Takes the locks of one statement, in the order of its keys.
 * Owns    the lock requests in flight, and the grants that cannot be used yet.
 * Leaves  what a grant means, and timeouts, to `statement-run.ts`.
 * Source  deadlock prevention by ordering resources: Havender 1968; PostgreSQL's documentation, section 13.3.4.
 *
 * M9. While a statement waits for a lock, it holds none of the locks that come later in its order.
 *
 * A round trip for each key would be too slow. So a round requests several keys at once, without waiting. If one is
 * busy, the locks after it are released, and the next round waits for that key alone.
 *
 * Without M9: T1 holds a, and will lock b next. T2 locks a and b in one statement, gets b and waits for a. Both lock
 * in the same order, and yet they deadlock.
 */
import { RetriedRequest, type SendEffect } from "../retried-request.ts";
import type { LockGrant, LockStrength } from "../tablet-protocol.ts";
import type { TransactionState } from "./transaction-state.ts";

export interface WantedLock {
  readonly key: Uint8Array;
  readonly strength: LockStrength;
}

export interface LockCall extends WantedLock {
  readonly call: RetriedRequest;
  /** undefined: there is no answer yet, or the key is busy. */
  grant: LockGrant | undefined;
}

export class LockSequence {
  readonly #state: TransactionState;
  /** What has no usable grant yet, including the present round. */
  #left: readonly WantedLock[];
  /** The most keys of the next round. */
  #window: number;
  readonly #windowMax: number;
  #round: readonly LockCall[] = [];
  #open: LockCall[] = [];
  #isTrial = false;

  constructor(state: TransactionState, wanted: readonly WantedLock[], windowMax: number = Number.POSITIVE_INFINITY) {
    this.#window = windowMax;
    this.#windowMax = windowMax;
    this.#state = state;
    this.#left = wanted;
  }

  get isDone(): boolean {
    return this.#left.length === 0;
  }

  /** The statement would wait, but the requests of this round do not. So a busy key is not a failure. */
  get isTrial(): boolean {
    return this.#isTrial;
  }

  /** Requests without an answer. */
  get open(): readonly LockCall[] {
    return this.#open;
  }

  /** Keys that a tablet may have locked in this round. */
  get keys(): readonly Uint8Array[] {
    return this.#round.map(({ key }) => key);
  }

  startRound(longestMs: number): readonly SendEffect[] {
    const { id: transaction, ids, options, lockEpoch: epoch } = this.#state;
    const wanted = this.#left.length <= this.#window ? this.#left : this.#left.slice(0, this.#window);
    this.#isTrial = longestMs > 0 && wanted.length > 1;
    const waitMs = this.#isTrial ? 0 : longestMs;
    this.#round = wanted.map(({ key, strength }) => {
      const first = { type: "lock", transaction, key, strength, waitMs } as const;
      const request = epoch === 0 ? first : { ...first, epoch };
      return { key, strength, call: new RetriedRequest({ key, request }, ids, options), grant: undefined };
    });
    this.#open = [...this.#round];
    return this.#round.map(({ call }) => call.send());
  }

  answered(lock: LockCall, grant: LockGrant | undefined): void {
    lock.grant = grant;
    this.#open.splice(this.#open.indexOf(lock), 1);
  }

  /** After the last answer of a round. `settled`: locked, or skipped as busy. `early`: granted out of order (M9). */
  endRound(): { readonly settled: readonly LockCall[]; readonly early: readonly Uint8Array[] } {
    const round = this.#round;
    const busy = this.#isTrial ? round.findIndex(({ grant }) => grant === undefined) : -1;
    const settled = busy < 0 ? round : round.slice(0, busy);
    this.#round = [];
    this.#left = this.#left.slice(settled.length);
    this.#window = busy < 0 ? Math.min(4 * round.length, this.#windowMax) : 1;
    return {
      settled,
      early: round.slice(settled.length).flatMap(({ key, grant }) => (grant === undefined ? [] : [key])),
    };
  }
}
