/**
 * What a transaction has taken from leaders in its own process on trust: that they still lead, and that its
 * predecessors commit.
 * Source  execute first, and hold back the output: Nightingale et al. 2006, "Rethink the sync", section 2.
 *
 * local-txn/confirmed-before-visible. Before a client sees a value, an error or a missing row, each leader that has
 *     served the transaction since the last confirmation proves that it still leads, and each predecessor has
 *     committed. A snapshot is confirmed by its own statement. A local commit confirms its own tablet.
 * local-txn/witnesses. If a general step follows, the locks that are not confirmed become its witnesses
 *     (locked-read/witness-validated).
 */
import { setWitness } from "../gateway/locked-read.ts";
import type { TransactionState } from "../gateway/transaction-state.ts";
import type { LocalCommit } from "./local-commit.ts";
import type { LocalTablet } from "./local-tablet.ts";

/** `unproved`: a leader could not prove its leadership. `lost`: a predecessor has failed. */
export type Confirmation = "confirmed" | "unproved" | "lost";

interface Predecessor {
  readonly tablet: LocalTablet;
  readonly commit: LocalCommit;
}

const NO_COMMITS: readonly LocalCommit[] = [];

export class UnconfirmedWork {
  /** Tickets have no lock that a commit elsewhere could check. */
  hasTickets = false;
  readonly #tablets: LocalTablet[] = [];
  #lockedKeys: Uint8Array[] | undefined;
  #predecessors: Predecessor[] | undefined;

  served(tablet: LocalTablet): void {
    if (!this.#tablets.includes(tablet)) this.#tablets.push(tablet);
  }

  locked(key: Uint8Array): void {
    (this.#lockedKeys ??= []).push(key);
  }

  follows(tablet: LocalTablet, commit: LocalCommit): void {
    this.#predecessors ??= [];
    if (!this.#predecessors.some((known) => known.commit === commit)) this.#predecessors.push({ tablet, commit });
  }

  /** Marks the predecessors so far, for `forgetPredecessors`. */
  get position(): number {
    return this.#predecessors?.length ?? 0;
  }

  forgetPredecessors(position: number): void {
    if (this.#predecessors !== undefined) this.#predecessors.length = position;
  }

  get hasCommittedPredecessors(): boolean {
    return this.#predecessors === undefined || this.#predecessors.every(({ commit }) => commit.isApplied === true);
  }

  /** True if no leader needs a message for its proof. */
  proveNow(): boolean {
    for (const tablet of this.#tablets) if (!tablet.isCurrent || !tablet.proofs.isConfirmedNow()) return false;
    this.#proved();
    return true;
  }

  #proved(): void {
    while (this.#tablets.pop() !== undefined); // setting `length` is a call into V8's runtime
    this.#lockedKeys = undefined;
    this.hasTickets = false;
  }

  /** Waits for the predecessors, and with `proves` for the leaders. `done` is never called synchronously. */
  confirm(proves: boolean, done: (confirmation: Confirmation) => void): void {
    let left = 1;
    let isProved = true;
    const ended = (): void => {
      if (--left > 0) return;
      if (proves && isProved) this.#proved();
      done(this.hasCommittedPredecessors ? (isProved ? "confirmed" : "unproved") : "lost");
    };
    for (const tablet of proves ? this.#tablets : []) {
      left++;
      tablet.proofs.whenConfirmed(tablet.proofs.moment(), (isConfirmed) => {
        isProved &&= isConfirmed && tablet.isCurrent;
        ended();
      });
    }
    for (const { commit } of this.#predecessors ?? []) {
      if (commit.isApplied !== undefined) continue;
      left++;
      commit.whenEnded(ended);
    }
    queueMicrotask(ended);
  }

  /** The predecessors that a local commit in this tablet names. undefined: its entry would not confirm everything. */
  namedIn(tablet: LocalTablet): readonly Pick<LocalCommit, "key" | "at">[] | undefined {
    if (this.hasTickets && this.#tablets.some((other) => other !== tablet) && !this.proveNow()) return undefined;
    if (this.#predecessors === undefined) return NO_COMMITS;
    const open = this.#predecessors.filter(({ commit }) => commit.isApplied !== true);
    const isNamable = open.every((each) => each.tablet === tablet && each.commit.isApplied === undefined);
    if (!isNamable) return undefined;
    // Recovery may resolve the intents of a voted commit one by one.
    return open.flatMap(({ commit }) => commit.voted?.keys.map((key) => ({ key, at: commit.at })) ?? commit);
  }

  /** Whether prepares in these tablets confirm everything (local-coordinator/follows-voted). */
  isConfirmedByPrepares(tablets: readonly LocalTablet[]): boolean {
    if (this.hasTickets && this.#tablets.some((other) => !tablets.includes(other)) && !this.proveNow()) return false;
    return this.#predecessors?.every(({ commit }) => commit.isApplied ?? commit.voted !== undefined) !== false;
  }

  /** local-txn/witnesses. There are no tickets. */
  leaveTo(state: TransactionState): void {
    for (const key of this.#lockedKeys ?? []) {
      const lock = state.locks.granted(key);
      if (lock !== undefined) setWitness(lock, false, state);
    }
    this.#proved();
  }
}
