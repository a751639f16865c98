/**
 * The time of the last heartbeat from each transaction's gateway, on the tablet leader's monotonic clock. This only
 * decides when recovery may begin, never how a transaction ends. So when the table is full, old entries are dropped.
 * Source  Chandra & Toueg 1996: a failure detector that may be wrong, under a protocol that is safe regardless.
 *
 * For an unknown transaction the timeout starts at the first status request, because its first heartbeat may still
 * be in flight, or this leader may be new.
 */
import type { TransactionId } from "../tablet-protocol.ts";

/** Each lock request counts as a heartbeat, and a transaction sends several in quick succession. */
const PRECISION_MS = 5;

export class TransactionHeartbeats {
  readonly #max: number;
  /** Ordered by last heartbeat, oldest first. */
  readonly #heardMs = new Map<TransactionId, number>();

  constructor(max: number) {
    this.#max = max;
  }

  get size(): number {
    return this.#heardMs.size;
  }

  heard(transaction: TransactionId, nowMs: number): void {
    if (nowMs - (this.#heardMs.get(transaction) ?? Number.NEGATIVE_INFINITY) < PRECISION_MS) return;
    this.#heardMs.delete(transaction);
    this.#heardMs.set(transaction, nowMs);
    if (this.#heardMs.size <= this.#max) return;
    // Evicts half of the entries in one batch: finding the first entry of a map is slow after many removals.
    let left = this.#max >> 1;
    for (const oldest of this.#heardMs.keys()) {
      if (left-- <= 0) return;
      this.#heardMs.delete(oldest);
    }
  }

  silentMs(transaction: TransactionId, nowMs: number): number {
    const heardMs = this.#heardMs.get(transaction);
    if (heardMs !== undefined) return Math.max(0, nowMs - heardMs);
    this.heard(transaction, nowMs);
    return 0;
  }

  /** Forgets heartbeats that are older than `beforeMs`. */
  forgetExpired(beforeMs: number): void {
    for (const [transaction, heardMs] of this.#heardMs) {
      if (heardMs >= beforeMs) return;
      this.#heardMs.delete(transaction);
    }
  }

  forget(transaction: TransactionId): void {
    this.#heardMs.delete(transaction);
  }
}
