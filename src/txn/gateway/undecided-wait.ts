/**
 * Limits how long the reads of one statement wait for *undecided* writes: intents and entries in flight, whose outcome
 * may depend on a tablet without a quorum. Their transaction holds the rows, so such a wait is a wait for a lock.
 * Leaves  the wait itself to the tablet's leader, which responds `undecided` after the time that a read allows.
 * Source  lock timeouts: Gray & Reuter 1993, chapter 7; SKIP LOCKED: PostgreSQL's documentation of SELECT.
 *
 * undecided/deadline. A statement with a lock timeout fails with it when one read has waited that long. Only the time
 *     that a leader reports counts, so a slow or unavailable tablet is no lock timeout.
 * undecided/skipped. With SKIP LOCKED, a read may take the version before an undecided write. If that write has
 *     committed by the time its row is locked, the row counts as changed, although the write is below the snapshot.
 *
 * Without undecided/skipped: T1's write state=done of a job has the timestamp 90, and is undecided. T2 reads state=new
 * at 100. T1 commits, T2 gets the lock, finds no version above 100, and runs the job again.
 */
import type { Timestamp } from "../../base/timestamp.ts";
import type { SendEffect } from "../retried-request.ts";
import { isRead, type TabletResponse } from "../tablet-protocol.ts";
import type { Statement } from "../transaction-service.ts";
import type { TransactionState } from "./transaction-state.ts";

/** Well below the timeout of a request. */
const REQUEST_WAIT_MS = 1_000;
/** An ordinary commit ends within this time, and its row may then be free. */
const SKIP_AFTER_MS = 100;
const RETRY: TabletResponse = { type: "unavailable", why: "another transaction is committing the row" };
const NONE: readonly Timestamp[] = [];

/** undecided/skipped: whether reads at `snapshot` have ignored the version with the timestamp `version`. */
export const wasIgnored = ({ ignored }: TransactionState, snapshot: Timestamp, version: Timestamp): boolean =>
  ignored?.get(snapshot)?.includes(version) === true;

export class UndecidedWait {
  readonly #state: TransactionState;
  readonly #limitMs: number;
  readonly #skips: boolean;
  /** The ids of its reads. A response to another one belongs to an earlier statement. */
  readonly #pending = new Set<number>();
  /** When the read that is blocked began to wait. */
  #sinceMs: number | undefined;
  #leftMs: number;

  /** undefined: the statement's reads have no limit of their own. */
  static of(statement: Statement, state: TransactionState): UndecidedWait | undefined {
    const { lockMs, statementMs, features, level } = state.options;
    const lock = "lock" in statement ? statement.lock : undefined;
    const waitMs =
      ("waitMs" in statement ? statement.waitMs : undefined) ?? (lock === undefined ? statementMs : lockMs);
    // As with NOWAIT in SQL, an ordinary commit is outwaited.
    const limitMs = statement.undecidedMs ?? Math.max(waitMs, REQUEST_WAIT_MS);
    const skips = statement.skipsUndecided === true && level === "read-committed";
    if ((limitMs >= statementMs && !skips) || features?.isActive("safe-defaults") === false) return undefined;
    return new UndecidedWait(state, limitMs, skips);
  }

  private constructor(state: TransactionState, limitMs: number, skips: boolean) {
    this.#state = state;
    this.#limitMs = limitMs;
    this.#leftMs = limitMs;
    this.#skips = skips;
  }

  get #waitMs(): number {
    return Math.min(this.#leftMs, this.#skips && this.#sinceMs === undefined ? SKIP_AFTER_MS : REQUEST_WAIT_MS);
  }

  limited(send: SendEffect): SendEffect {
    const { request } = send;
    if (!isRead(request)) return send;
    this.#pending.add(send.id);
    // A program runs on the versions alone, so it cannot ignore a write.
    const ignored = this.#skips && request.type !== "compute" ? this.#state.ignored?.get(request.at) : undefined;
    return { ...send, request: { ...request, wait: { waitMs: this.#waitMs, ignored: ignored ?? NONE } } };
  }

  /** Returns the response as the statement should see it. `snapshot`: the timestamp of its reads. */
  onResponse(id: number, response: TabletResponse, snapshot: Timestamp, nowMs: number): TabletResponse | "timeout" {
    if (!this.#pending.delete(id)) return response;
    if (response.type === "values" || response.type === "rows")
      [this.#sinceMs, this.#leftMs] = [undefined, this.#limitMs];
    if (response.type !== "undecided") return response;
    if (this.#skips && response.at.length > 0) {
      const ignored = (this.#state.ignored ??= new Map<Timestamp, readonly Timestamp[]>());
      ignored.set(snapshot, [...new Set([...(ignored.get(snapshot) ?? NONE), ...response.at])]);
      return RETRY;
    }
    // undecided/deadline
    this.#sinceMs ??= nowMs - this.#waitMs;
    this.#leftMs = this.#sinceMs + this.#limitMs - nowMs;
    return this.#leftMs < 1 ? "timeout" : RETRY;
  }
}
