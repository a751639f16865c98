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
 *     (design/sql.md#catalog-leases). That begins with a `key-share` lock of the leases' own key. So while the gate
 *     waits for holders, such a request makes its transaction one of them. No other request does, or a busy tablet
 *     would never be drained.
 */
import { keyName } from "../key-name.ts";
import type { RowLockRequest, TransactionId } from "../tablet-protocol.ts";
import type { KeyFilter } from "./lock-table.ts";

interface Closure {
  readonly except: Set<TransactionId>;
  readonly untilMs: number;
  readonly isLeaseKey: KeyFilter | undefined;
}

export class LockGate {
  #closed: Closure | undefined;
  #transfers = 0;

  close(except: Set<TransactionId>, untilMs: number, isLeaseKey?: KeyFilter): void {
    this.#closed = { except, untilMs, isLeaseKey };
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
  exemptIfLease({ transaction, key, strength }: RowLockRequest, nowMs: number): void {
    const closed = this.#closed;
    if (closed === undefined || nowMs >= closed.untilMs || closed.except.size === 0) return;
    if (strength === "key-share" && closed.isLeaseKey?.(keyName(key)) === true) closed.except.add(transaction);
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
