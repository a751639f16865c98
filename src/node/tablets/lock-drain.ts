/**
 * Drains the row locks that a planned change of a tablet would have to hand over (tablet-control/drain-locks).
 * Owns    when the tablet's `LockGate` is closed.
 * Leaves  the change, and its maximum wait, to the controller.
 *
 * A busy tablet is never free of locks on its own. So for up to a second only transactions that already hold a lock
 * there get new ones. This is not attempted while a long transaction holds one of the locks, because all others would
 * wait in vain. Advisory locks survive the change, so it does not wait for their row locks.
 *
 * Example: a tablet is to be split at "m".
 *     0.00 s  T1 holds a lock on "p". It may be a long transaction, so nothing happens.
 *     2.00 s  T1 has ended, and T2 holds "q". The gate closes for all but T2. T3 requests "r", and has to retry.
 *     2.05 s  T2 has committed. The gate closes for all, and the tablet is split. T3 gets its lock from the new tablet.
 */
import type { Clock } from "../../ports/clock.ts";
import { isAdvisoryHint, isLeaseGate } from "../../sql/contract/lock-keys.ts";
import type { TabletServer } from "../../txn/tablet/tablet-server.ts";
import type { TransactionId } from "../../txn/tablet-protocol.ts";

/** A transaction that holds locks at two checks this far apart counts as long. */
const LONG_MS = 2_000;
const DRAIN_MS = 1_000;
/** The backoff after a failed attempt, so that writers are blocked for at most a tenth of the time. */
const PAUSE_MS = 10_000;
/** The change takes a few round trips. If it has not happened by then, locks are granted again. */
const CHANGE_MS = 1_000;
/** Short transactions that did not end in any attempt are not waited for after this time. */
const SHORT_WAIT_MS = 60_000;

/**
 * `proceed`: make the change now. `draining`: check again soon. `locked`: a holder's next request wakes the controller.
 */
export type DrainVerdict = "proceed" | "draining" | "locked";

interface Wait {
  readonly sinceMs: number;
  /** The lock holders at the last check. */
  seen: ReadonlySet<TransactionId>;
  seenMs: number;
  triedMs: number;
}

export class LockDrain {
  readonly #server: Pick<TabletServer, "lockHolders" | "lockGate">;
  readonly #clock: Clock;
  #wait: Wait | undefined;

  constructor(server: Pick<TabletServer, "lockHolders" | "lockGate">, clock: Clock) {
    this.#server = server;
    this.#clock = clock;
  }

  /** How long the current change has waited. */
  get waitedMs(): number {
    return this.#wait === undefined ? 0 : this.#clock.monotonicMs() - this.#wait.sinceMs;
  }

  /** `from`: only locks from this key on would be lost. */
  step(from?: Uint8Array): DrainVerdict {
    const server = this.#server;
    const nowMs = this.#clock.monotonicMs();
    const holders = new Set(server.lockHolders(from, isAdvisoryHint));
    if (holders.size === 0) return this.#proceed();
    const wait = (this.#wait ??= { sinceMs: nowMs, seen: holders, seenMs: nowMs, triedMs: Number.NEGATIVE_INFINITY });
    if (nowMs - wait.triedMs < DRAIN_MS) return "draining";
    if (nowMs - wait.seenMs < LONG_MS) return "locked";
    const hasLong = [...holders].some((holder) => wait.seen.has(holder));
    [wait.seen, wait.seenMs] = [holders, nowMs];
    if (hasLong || nowMs - wait.triedMs < PAUSE_MS) return "locked";
    if (nowMs - wait.sinceMs >= SHORT_WAIT_MS && wait.triedMs > nowMs - 2 * PAUSE_MS) return this.#proceed();
    wait.triedMs = nowMs;
    // Holders of other keys may continue too: the transactions being drained may wait for them.
    server.lockGate.close(new Set(server.lockHolders()), nowMs + DRAIN_MS, isLeaseGate);
    return "draining";
  }

  /** For a change that is not urgent. True: nothing is locked, and nothing will be while the change is made. */
  closeIfFree(): boolean {
    const [holder] = this.#server.lockHolders();
    return holder === undefined && this.#proceed() === "proceed";
  }

  /** Call when the change is complete or no longer needed. */
  forget(): void {
    this.#wait = undefined;
  }

  #proceed(): "proceed" {
    this.forget();
    this.#server.lockGate.close(new Set(), this.#clock.monotonicMs() + CHANGE_MS);
    return "proceed";
  }
}
