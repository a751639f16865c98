/**
 * The transactions of this process that have committed in several tablets, because all have voted yes, and still have
 * intents at this leader.
 * Owns    when their locks pass on, and when their delayed `decide` or `resolve` has to hurry.
 * Leaves  the order of these entries to `../local/local-coordinator.ts`.
 * Source  locks that are released before the second phase is durable: DeWitt et al. 1984, section 5.2.
 *
 * voted/locks-pass-on. With the last vote a transaction releases the keys that it has not written. The others pass on
 *     as soon as the entry that resolves them has its place in the log. Until then the intents stand for a local commit
 *     in flight (local-commit/early-release). So the anchor's keys are free with the last vote, and those of other
 *     tablets when the decision is durable.
 * voted/until-resolved. Such a commit stays in flight until its intents are gone, whatever becomes of that entry. Its
 *     followers may hold locks on them, so they cannot be pinned again.
 */
import { RenewedMap } from "../../base/renewed-map.ts";
import { containsKey } from "../../keyspace/key-range.ts";
import type { Hurried, LocalCommit } from "../local/local-commit.ts";
import type { TransactionId } from "../tablet-protocol.ts";
import type { InFlightWrite } from "./in-flight-writes.ts";
import type { LeaderMemory } from "./leader-reads.ts";
import { hasIntentOf } from "./transaction-records.ts";
import type { Blocker } from "./write-conflicts.ts";

export type VoteEvent = {
  readonly transaction: TransactionId;
  readonly coordinator: Hurried;
} /** For all tablets but the anchor, which gets `ending` immediately. */ & (
  | { readonly type: "voted" }
  /** The entry that resolves these writes precedes all later proposals. Each has its intent (`hasIntent`). */
  | { readonly type: "ending"; readonly writes: readonly InFlightWrite[]; readonly commit: LocalCommit }
  /** The coordinator has done what it can without requests. */
  | { readonly type: "ended" }
);

/** The requests that wait for a transaction's writes. */
interface Waiters {
  isAwaited(transaction: TransactionId): boolean;
  wake(transaction: TransactionId): void;
}

/** Whether the key is in the tablet, with an intent of the transaction. */
export const hasIntent = ({ state }: LeaderMemory, transaction: TransactionId, key: Uint8Array): boolean =>
  containsKey(state.range, key) && hasIntentOf(state, transaction, key);

export class VotedCommits {
  readonly #memory: LeaderMemory;
  readonly #waiters: Waiters;
  readonly #coordinators = new RenewedMap<TransactionId, Hurried>();
  /** voted/until-resolved: the transactions that are in flight although their coordinator has ended. */
  readonly #unresolved = new Set<TransactionId>();

  constructor(memory: LeaderMemory, waiters: Waiters) {
    this.#memory = memory;
    this.#waiters = waiters;
  }

  get size(): number {
    return this.#coordinators.size;
  }

  has(transaction: TransactionId): boolean {
    return this.#coordinators.has(transaction);
  }

  step(event: VoteEvent): void {
    const { transaction } = event;
    const { locks, inFlight } = this.#memory;
    switch (event.type) {
      case "voted":
        this.#coordinators.set(transaction, event.coordinator);
        locks.free(transaction); // voted/locks-pass-on
        if (this.#waiters.isAwaited(transaction) || locks.isAwaited(transaction)) event.coordinator.hurry();
        return;
      case "ending": {
        const { writes, commit, coordinator } = event;
        inFlight.add({ sequence: 0, transaction, type: "one-phase-commit", at: commit.at, writes, local: commit });
        this.#coordinators.set(transaction, coordinator);
        for (const { name } of writes) locks.unpin(transaction, name);
        locks.free(transaction);
        if (this.#waiters.isAwaited(transaction) || locks.hasGeneralWaiters) coordinator.hurry();
        return;
      }
      case "ended": {
        this.#coordinators.delete(transaction);
        const commit = inFlight.ofTransaction(transaction)?.local;
        if (commit !== undefined) {
          commit.isAbandoned = true;
          this.#unresolved.add(transaction);
        }
        return this.#waiters.wake(transaction); // tablet-leader/short-waits
      }
    }
  }

  /** A request waits for these transactions. */
  hurry(blockers: readonly Blocker[]): void {
    if (this.#coordinators.size > 0)
      for (const { transaction } of blockers) this.#coordinators.get(transaction)?.hurry();
  }

  /** voted/until-resolved. A `decide` or `resolve` was applied. The caller wakes the requests that wait. */
  resolved(transaction: TransactionId): void {
    const memory = this.#memory;
    const flight = memory.inFlight.ofTransaction(transaction);
    if (flight?.local?.voted === undefined) return;
    flight.local.isAbandoned = true; // a key without its intent may get newer versions
    if (flight.writes.some(({ key }) => hasIntent(memory, transaction, key))) return;
    this.#unresolved.delete(transaction);
    memory.inFlight.remove(transaction);
    for (const { name } of flight.writes) memory.locks.writerEnded(name);
  }

  /** The last intents of a transaction may belong to the new tablet. */
  afterSplit(): void {
    for (const transaction of this.#unresolved) this.resolved(transaction);
  }
}
