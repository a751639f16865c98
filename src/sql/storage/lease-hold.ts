/** How a SQL transaction relies on a catalog lease. Types only; `catalog/catalog-lease.ts` implements them. */
import type { Lease } from "../../txn/transaction-service.ts";

export interface HeldLease {
  /** The leased catalog version. */
  readonly version: number;
  /**
   * Registers a transaction, unless the lease is being returned. `transfer` is its `PlainTransaction.transferLocks`,
   * and is called at most once.
   */
  hold(transfer: () => Promise<boolean>): LeaseHold | undefined;
}

/** One transaction's use of a lease. */
export interface LeaseHold extends Lease {
  readonly of: HeldLease;
  /** The transaction has ordinary locks now, and the lease has lasted until then. So it no longer needs the lease. */
  readonly isTransferred: boolean;
  /** Called when the transaction has an outcome, even `unknown`. It can no longer take a commit timestamp. */
  end(): void;
}
