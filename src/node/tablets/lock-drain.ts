/**
 * Brings about a moment in which a tablet has no row locks that a planned change would lose (S5 of `tablet-controller.ts`).
 * Owns    when the tablet's `LockGate` is closed.
 * Leaves  the change, and how long it may wait at most, to the controller.
 *
 * A tablet in use has no such moment by itself. So for up to a second only those transactions get locks that have one there already.
 * That is not tried while a long transaction has one of the locks, because all others would wait in vain.
 *
 * Example: a tablet is to be split at "m".
 *     0.00 s  T1 has a lock of "p". It may be a long transaction, so nothing happens.
 *     2.00 s  T1 has ended, and T2 has a lock of "q". The gate closes for all but T2. T3 asks for "r", and is told to ask again.
 *     2.05 s  T2 has committed. The gate closes for all, and the tablet is split. T3 gets its lock from the new tablet.
 */
import type { Clock } from "../../ports/clock.ts";
import type { TabletServer } from "../../txn/tablet/tablet-server.ts";
import type { TransactionId } from "../../txn/tablet-protocol.ts";

/** A transaction that has locks at two looks so far apart is long. */
const LONG_MS = 2_000;
const DRAIN_MS = 1_000;
/** After a try that has failed. So writers wait for a tenth of the time at most. */
const PAUSE_MS = 10_000;
/** The change takes some rounds between the nodes. If it has not happened by then, locks are granted again. */
const CHANGE_MS = 1_000;
/** Short transactions that did not end in any try lose their locks after this time. */
const SHORT_WAIT_MS = 60_000;

/**
 * `go`: make the change now. `draining`: ask again soon. `locked`: ask again within seconds; heartbeats and the commit of a holder are requests, which wake the
 * controller.
 */
export type DrainVerdict = "go" | "draining" | "locked";

interface Wait {
  readonly sinceMs: number;
  /** Who had locks at the last look. */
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

  /** How long the present change has waited. */
  get waitedMs(): number {
    return this.#wait === undefined ? 0 : this.#clock.monotonicMs() - this.#wait.sinceMs;
  }

  /** `from`: only locks from this key on would be lost. */
  step(from?: Uint8Array): DrainVerdict {
    const server = this.#server;
    const nowMs = this.#clock.monotonicMs();
    const holders = new Set(server.lockHolders(from));
    if (holders.size === 0) return this.#go();
    const wait = (this.#wait ??= { sinceMs: nowMs, seen: holders, seenMs: nowMs, triedMs: Number.NEGATIVE_INFINITY });
    if (nowMs - wait.triedMs < DRAIN_MS) return "draining";
    if (nowMs - wait.seenMs < LONG_MS) return "locked";
    const hasLong = [...holders].some((holder) => wait.seen.has(holder));
    [wait.seen, wait.seenMs] = [holders, nowMs];
    if (hasLong || nowMs - wait.triedMs < PAUSE_MS) return "locked";
    if (nowMs - wait.sinceMs >= SHORT_WAIT_MS && wait.triedMs > nowMs - 2 * PAUSE_MS) return this.#go();
    wait.triedMs = nowMs;
    // Also holders of other keys may go on: those that are waited for may wait for them.
    server.lockGate.close(new Set(server.lockHolders()), nowMs + DRAIN_MS);
    return "draining";
  }

  /** For a change that has no hurry. True: nothing is locked, and nothing will be while the change is made. */
  closeIfFree(): boolean {
    const [holder] = this.#server.lockHolders();
    return holder === undefined && this.#go() === "go";
  }

  /** The change is over, or no longer wanted. */
  forget(): void {
    this.#wait = undefined;
  }

  #go(): "go" {
    this.forget();
    this.#server.lockGate.close(new Set(), this.#clock.monotonicMs() + CHANGE_MS);
    return "go";
  }
}
