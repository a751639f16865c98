/**
 * Keeps readers from starving a writer. A commit whose timestamp is below a read of one of its keys has to take a new
 * one (tablet-leader/no-write-below-read). If a key is read more often than once per round trip, every attempt fails
 * that way.
 * Source  cyclic restarts in timestamp ordering: Bernstein & Goodman 1981, section 4.
 *
 * tablet-leader/commit-priority. After reads have overtaken a commit `OVERTAKEN_MAX` times, the leader rejects the
 *     requests of other transactions that raise the timestamp cache, until the next attempt arrives or `PRIORITY_MS`
 *     have passed. A commit that has been overtaken for `SLOW_MICROS` gets priority earlier, or it would time out
 *     first. For such a commit, and for one that is overtaken again, the priority lasts four times as long.
 *     The commits of older transactions are not rejected.
 *
 * That covers all keys of the tablet, because keys share slots of the timestamp cache. A rejected request has done
 * nothing, and its gateway retries it. Safety does not depend on any of this.
 */
import type { Timestamp } from "../../base/timestamp.ts";
import type { CommitRequest, TabletRequest, TransactionId } from "../tablet-protocol.ts";
import { compareAges } from "../transaction-id.ts";

export const OVERTAKEN_MAX = 4;
export const PRIORITY_MS = 500;
/** Measured between the timestamps of the attempts. */
export const SLOW_MICROS = 250_000;
/** Maximum number of transactions whose count is tracked. */
const COUNTS_MAX = 1_024;

export class CommitPriority {
  readonly #counts = new Map<TransactionId, { readonly count: number; readonly firstAt: Timestamp }>();
  /** `untilMs` is set by the first request that is rejected. */
  #granted: { readonly transaction: TransactionId; readonly forMs: number; untilMs?: number } | undefined;

  get isGranted(): boolean {
    return this.#granted !== undefined;
  }

  overtaken({ type, transaction, work, at }: CommitRequest): void {
    // If such a transaction aborted, no message would notify this tablet.
    if (type === "one-phase-commit" && work.locks.length === 0) return;
    const earlier = this.#counts.get(transaction);
    const [count, firstAt] = [(earlier?.count ?? 0) + 1, earlier?.firstAt ?? at];
    if (count === 1 && this.#counts.size >= COUNTS_MAX) this.#counts.clear();
    this.#counts.set(transaction, { count, firstAt });
    const isSlow = at - firstAt >= SLOW_MICROS;
    const forMs = isSlow || count > OVERTAKEN_MAX ? 4 * PRIORITY_MS : PRIORITY_MS;
    if (isSlow || count >= OVERTAKEN_MAX) this.#granted ??= { transaction, forMs };
  }

  admits(request: TabletRequest, nowMs: number): boolean {
    const granted = this.#granted;
    if (granted === undefined || request.type === "watch" || request.type === "heartbeat") return true;
    const isOwn = "transaction" in request && request.transaction === granted.transaction;
    if (isOwn || nowMs >= (granted.untilMs ??= nowMs + granted.forMs)) {
      this.#granted = undefined;
      return true;
    }
    // Two commits with priority in different tablets would otherwise block each other until their time is over.
    if ("work" in request && compareAges(request.transaction, granted.transaction) < 0) return true;
    const { type } = request;
    return !("work" in request || type === "read" || type === "scan" || type === "scan-ranges" || type === "compute");
  }
}
