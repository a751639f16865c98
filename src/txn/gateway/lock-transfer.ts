/**
 * Requests the leased locks of a transaction from their tablets, so that the lease can be returned
 * (design/sql.md#catalog-leases). It runs concurrent with the transaction's statements, which may be waiting for other
 * locks.
 * Leaves  the check that the lease has lasted until the last grant to the holder of the lease.
 * Source  intention locks: Gray, Lorie, Putzolu & Traiger 1976; PostgreSQL's fast-path locks, which move to the shared
 *         lock table when a strong lock is requested (src/backend/storage/lmgr/README).
 *
 * lock-transfer/all-granted. A transfer succeeds only if a tablet has granted every leased lock that the transaction
 *     still has. The commit then checks these grants like any other.
 */
import { RetriedRequest, type SendEffect } from "../retried-request.ts";
import type { TabletResponse } from "../tablet-protocol.ts";
import type { TransactionState } from "./transaction-state.ts";

export class LockTransfer {
  readonly #state: TransactionState;
  #calls: readonly RetriedRequest[];
  #isRejected = false;

  constructor(state: TransactionState) {
    const { id: transaction, lockEpoch: epoch, locks, ids, options } = state;
    this.#state = state;
    this.#calls = locks.leasedKeys.map((key) => {
      // No conflicting lock can exist while the lease lasts, so there is nothing to wait for.
      const request = { type: "lock", transaction, key, strength: "key-share", waitMs: 0, epoch } as const;
      return new RetriedRequest({ key, request }, ids, options);
    });
  }

  /** undefined: requests are pending. */
  get isGranted(): boolean | undefined {
    return this.#calls.length > 0 ? undefined : !this.#isRejected;
  }

  /** Keys whose grants may be in flight. */
  get keys(): readonly Uint8Array[] {
    return this.#calls.map(({ target }) => target.key);
  }

  start(): readonly SendEffect[] {
    return this.#calls.map((call) => call.send());
  }

  has(id: number): boolean {
    return this.#calls.some((call) => call.has(id));
  }

  onResponse(id: number, response: TabletResponse, nowMs: number): void {
    const call = this.#calls.find((one) => one.has(id));
    const final = call?.onResponse(id, response, nowMs);
    if (call === undefined || final === undefined) return;
    this.#calls = this.#calls.filter((other) => other !== call);
    const { key } = call.target;
    const { locks } = this.#state;
    if (!locks.isLeased(key)) return; // rolled back to a savepoint
    if (final.type === "locked") locks.add(key, "key-share", final);
    else this.#isRejected = true;
  }

  tick(nowMs: number): readonly SendEffect[] {
    this.#calls = this.#calls.filter(({ target }) => this.#state.locks.isLeased(target.key));
    return this.#calls.flatMap((call) => call.tick(nowMs));
  }
}
