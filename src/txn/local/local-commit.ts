/**
 * A commit that a transaction has proposed at its tablet's leader, as the transactions after it see it.
 * Source  locks that are released when the commit is in the log: DeWitt et al. 1984, section 5.2 (pre-committed
 *         transactions).
 *
 * local-commit/early-release. The locks of a proposed commit are released as soon as another transaction wants one.
 *     Until the entry has ended, only local transactions get the keys that it writes. They read its values, and it
 *     becomes their *predecessor*.
 * local-commit/follows-predecessors. A transaction commits only if its predecessors have. Its entry names those that
 *     have not ended, and does nothing if one of them is missing. It waits for them before its client sees a value, and
 *     before it sends anything but a lock request.
 * local-commit/no-second-attempt. A commit that has released its locks and was not applied is not sent again.
 *
 * Without local-commit/follows-predecessors: T1 proposes balance=50, and T2 reads 50 and proposes 40. The group rejects
 * T1's entry, and its client is told to retry. If T2's entry were applied, the retry would withdraw the money twice.
 */
import type { Timestamp } from "../../base/timestamp.ts";

/** Has the entries that end a transaction proposed without further delay. */
export interface Hurried {
  hurry(): void;
}

export class LocalCommit {
  readonly at: Timestamp;
  /** A key that it writes. */
  readonly key: Uint8Array;
  /** Set if it is a part of a commit over several tablets, which have all voted yes (voted/locks-pass-on). */
  readonly voted: { readonly coordinator: Hurried; readonly keys: readonly Uint8Array[] } | undefined;
  /** local-commit/early-release */
  isReleased = false;
  /** The group has not reported the entry's outcome, so no further transaction follows it. */
  isAbandoned = false;
  /** undefined: not known yet. False also if that stays unknown. */
  isApplied: boolean | undefined;
  #listeners: (() => void)[] | undefined;

  constructor(at: Timestamp, key: Uint8Array, voted?: LocalCommit["voted"]) {
    this.at = at;
    this.key = key;
    this.voted = voted;
  }

  /** While `isApplied` is undefined. */
  whenEnded(listener: () => void): void {
    (this.#listeners ??= []).push(listener);
    this.voted?.coordinator.hurry();
  }

  /** Only the first call counts. */
  end(isApplied: boolean): void {
    if (this.isApplied !== undefined) return;
    this.isApplied = isApplied;
    if (this.#listeners !== undefined) for (const listener of this.#listeners) queueMicrotask(listener);
  }
}
