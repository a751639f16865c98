/**
 * Keeps transactions from getting their first lock in a tablet, shortly before a change that would move it.
 * Leaves  the timing to `node/tablets/lock-drain.ts`. Safety does not depend on it: the commit checks each lock
 *         (row-lock/lost-lock).
 * Source  new transactions wait while the active ones end, as before a commit consistent checkpoint: Bernstein,
 *         Hadzilacos & Goodman 1987, chapter 6.
 *
 * The gate reopens automatically at its deadline. A rejected request has no effect, and its gateway retries it after a
 * delay.
 *
 * lock-gate/closed-during-transfer. No lock is granted while a planned leadership transfer runs, however long it takes.
 * lock-gate/leases-pass. A holder's commit may wait for the renewal of its catalog lease, which is a new transaction
 *     (design/sql.md#catalog-leases). That begins with a `key-share` lock without a wait. So while the gate waits for
 *     holders, such a request makes its transaction one of them.
 */
import type { RowLockRequest, TransactionId } from "../tablet-protocol.ts";

export class LockGate {
  #closed: { readonly except: Set<TransactionId>; readonly untilMs: number } | undefined;
  #transfers = 0;

  close(except: Set<TransactionId>, untilMs: number): void {
    this.#closed = { except, untilMs };
  }

  open(): void {
    this.#closed = undefined;
  }

  /** lock-gate/closed-during-transfer. Opens the gate afterwards. */
  async closeDuring<T>(transfer: () => Promise<T>): Promise<T> {
    this.#transfers++;
    try {
      return await transfer();
    } finally {
      this.#transfers--;
      this.open();
    }
  }

  /** lock-gate/leases-pass. Call before `admits`. */
  exemptIfLease({ transaction, strength, waitMs }: RowLockRequest, nowMs: number): void {
    const closed = this.#closed;
    if (closed === undefined || nowMs >= closed.untilMs || closed.except.size === 0) return;
    if (strength === "key-share" && waitMs === 0) closed.except.add(transaction);
  }

  /** True if every transaction is admitted, whatever the time is. */
  get isOpen(): boolean {
    return this.#transfers === 0 && this.#closed === undefined;
  }

  admits(transaction: TransactionId, nowMs: number): boolean {
    if (this.#transfers > 0) return false;
    const closed = this.#closed;
    return closed === undefined || nowMs >= closed.untilMs || closed.except.has(transaction);
  }
}
